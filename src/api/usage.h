/*
 * usage.h - what fills the store (store/prefix_usage.h), as GET /v1/usage and as metrics of the largest folders.
 *
 * /metrics never waits for a scan. It shows the result of the last one, and begins the next one if that result is old.
 * The host carries this scan on, a slice in each turn. So a node whose metrics nobody reads scans nothing.
 *
 * The metrics show the folders of the top level. If one of them holds nearly everything, as "/registry/" does for
 * Kubernetes, they show the folders in it instead.
 */
#ifndef CORACLE_API_USAGE_H
#define CORACLE_API_USAGE_H

#include "api/api.h"
#include "store/prefix_usage.h"

/* The names of all metrics that have a folder's name in a label begin with this. */
#define USAGE_METRICS "coracle_folder_"

/* All zero at the start. */
struct largest_prefixes {
    struct usage_scan shown; /* complete */
    struct usage_scan above; /* complete; the level above `running` */
    struct usage_scan running;
    unsigned depth; /* of `running`, from 1; 0 if no scan is under way */
    uint64_t work;  /* of the scans for the next result, or for the last one */
    time_ns ended;  /* when the last result was complete, since 1970 */
};

/* Returns true for /metrics?folders. The host looks at the credentials of no other request for metrics, since that may
   take a quorum. */
bool api_wants_prefix_metrics(const struct http1_request *request);
/* Appends the metrics if the caller may read all keys, since the names of folders are parts of keys. Otherwise appends
   nothing, and returns an error of kv/users.h if the request asks for them. */
enum error api_write_prefix_metrics(const struct api_call *call, const struct http1_request *request,
                                    struct buffer *out);
/* Does a slice of the metrics' scan, if one is under way. Returns true if there is more to do. */
bool api_scan_prefixes(struct api *api);
void largest_prefixes_free(struct largest_prefixes *prefixes);

/* Frees call->usage, which may be NULL. */
void api_usage_end(struct api_call *call);

#endif
