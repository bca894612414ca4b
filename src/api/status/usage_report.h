/*
 * usage_report.h - store usage by key prefix (store/prefix_usage.h), for GET /v1/usage and for the metrics of the
 * largest prefixes.
 *
 * /metrics never waits for a scan. It shows the last result, and starts a new scan if that result is old. The server
 * advances the scan by one step per loop iteration. So a node whose metrics aren't scraped never scans.
 *
 * The metrics cover the top-level prefixes. If one of them has nearly all data, like "/registry/" in Kubernetes, they
 * cover the prefixes below it instead.
 */
#ifndef CORACLE_API_STATUS_USAGE_REPORT_H
#define CORACLE_API_STATUS_USAGE_REPORT_H

#include "api/api.h"
#include "store/prefix_usage.h"

/* The label of all metrics that reveal a key prefix. It is their only one. */
#define USAGE_METRICS_LABEL "prefix"

/* The state of the background scan that finds the largest key prefixes for /metrics. Starts zero-initialized. */
struct largest_prefixes {
    struct usage_scan shown; /* the last complete result */
    struct usage_scan above; /* the finished scan of the level above the one that `running` scans */
    struct usage_scan running;
    unsigned depth; /* the level that `running` scans, starting at 1; 0 if no scan is in progress */
    uint64_t work;  /* the cost of the current scan, or else of the last one */
    time_ns ended;  /* Unix time when the last scan finished */
};

/* Returns true if the request explicitly asks for the prefix metrics. Only such metrics requests are authenticated,
   because authentication may need a quorum. */
bool api_wants_prefix_metrics(const struct http1_request *request);
/* Appends the per-prefix metrics, for the largest prefixes and those in `fullest`. Prefixes reveal parts of keys, so
   this requires permission to read all keys. Without that permission, appends nothing; if the request explicitly asked
   for these metrics, also returns an error from kv/users.h. */
enum error api_write_prefix_metrics(const struct api_call *call, const struct http1_request *request,
                                    const struct prefix_survey *fullest, struct buffer *out);
/* Runs one step of the metrics scan, if one is in progress. Returns true if work remains. */
bool api_scan_prefixes(struct api *api);
void largest_prefixes_free(struct largest_prefixes *prefixes);

/* Frees call->usage, which may be NULL. */
void api_usage_end(struct api_call *call);

#endif
