/*
 * load_report.h - GET /v1/load: the load of the whole cluster. docs/openapi.yaml has the fields.
 *
 * The member that gets the request asks the others. Each merges the periods in question (load.h) into one report, and
 * the first member merges the reports. No quorum is needed.
 */
#ifndef CORACLE_API_STATUS_LOAD_REPORT_H
#define CORACLE_API_STATUS_LOAD_REPORT_H

#include "api/api.h"

/* Appends this member's LoadReport for a LoadQuery (proto/coracle.proto). Appends nothing if the query is invalid. */
void load_report_encode(struct api *api, struct bytes encoded_query, struct buffer *out);

/* One member's encoded report, which is untrusted. It is empty if the member hasn't responded. */
struct load_report {
    const char *node_id;
    struct bytes encoded;
};
/* Appends the JSON response for at most MEMBERS_MAX reports. The query must be valid. */
void load_report_write_json(struct bytes encoded_query, const struct load_report *reports, uint32_t count,
                            struct buffer *out);

#endif
