/*
 * audit.h - the audit log: decides what is logged, and passes the lines to a sink (base/audit_sink.h).
 * docs/OPERATIONS.md describes their fields.
 *
 * Each member logs the requests that it received. A line has one of two sources:
 *
 * - A proposal is tracked independently of its call, until it is applied or rejected. So it gets exactly one line, even
 *   if its client has disconnected or timed out. The outcome is "unknown" if an installed snapshot covers the entry, or
 *   if the node stops first. Entries proposed before a restart aren't logged. Commands that the leader proposes on its
 *   own, such as lease expirations, are logged by that leader.
 * - A call that proposes nothing is logged when it is rejected, or when its response starts.
 *
 * If a key list doesn't fit into its line, lines with the action "continued" follow with the complete list.
 *
 * Rejected requests are cheap to send, so their lines are rate-limited per sender. Rejections above the limit are only
 * counted.
 */
#ifndef CORACLE_API_AUDIT_AUDIT_H
#define CORACLE_API_AUDIT_AUDIT_H

#include <protobuf-c/protobuf-c.h>

#include "api/credentials.h"
#include "base/audit_sink.h"
#include "http/grpc.h"
#include "http/http1.h"
#include "kv/kv.h"

struct audit;

/* All arguments are borrowed. Registers itself as the observer of `kv`. If `logs_reads` is set, read-only requests are
   logged, too. */
struct audit *audit_new(struct audit_sink *sink, struct kv *kv, bool logs_reads, struct logger *logger);
/* Logs the outstanding proposals as "unknown". All calls must be freed first, and the replog must not be stepped
   afterwards. */
void audit_free(struct audit *audit); /* may be NULL */
/* Call it at the end of each loop iteration. `log` is NULL while the node has no replog. Does its work, and returns
   true, once a second. */
bool audit_iteration_end(struct audit *audit, const struct replog *log, time_ns now);

/* What a member logs. The numbers are sent in member reports. */
enum audit_level { AUDIT_OFF = 0, AUDIT_CHANGES = 1, AUDIT_READS = 2 };
/* Records the audit level of the data member at index `position` in `members`. Logs when that level drops below this
   member's, since requests to that member then go unaudited, and when it recovers. */
void audit_note_member(struct audit *audit, const struct configuration *members, uint32_t position, uint64_t level);

struct audit_status {
    struct audit_sink_state sink;
    uint64_t rejections_left_out;
    enum audit_level level;
};
struct audit_status audit_status(const struct audit *audit);
/* See recent_writers_append. */
void audit_append_writers(const struct audit *audit, store_revision from, store_revision to, struct buffer *out);

/* ---- calls ---- */

/* Where a call comes from. All fields are borrowed. */
struct audit_client {
    const char *address;
    const char *common_name; /* of its certificate; NULL if there is none */
    struct credentials credentials;
};

/* Both set caller->audit, which the owner of the call frees with audit_call_free. */
void audit_begin_http(struct audit *audit, const struct audit_client *client, const struct http1_request *request,
                      struct caller *caller);
void audit_begin_grpc(struct audit *audit, const struct audit_client *client, const char *path, struct caller *caller);
/* Logs a request that was rejected before it could be parsed. `origin` is as in struct caller. */
void audit_unreadable(struct audit *audit, const struct audit_client *client, uint64_t origin, enum error error);

/* The following functions do nothing if `call` is NULL. */
/* Frees the call. If it has no line yet but may still take effect, like a leadership transfer, logs it as "unknown". */
void audit_call_free(struct audit_call *call);
/* These two record the call's subject: an etcd request, or a read-only transaction. */
void audit_note_message(struct audit_call *call, const ProtobufCMessageDescriptor *type, struct bytes message);
void audit_note_txn(struct audit_call *call, const struct txn *txn);
/* Like audit_responded, for a read-only transaction. Logs all of its keys. */
void audit_responded_txn(struct audit_call *call, const struct txn *txn);
/* Call this when the response, or a part of it, is sent. Only the first part is logged. */
void audit_responded(struct audit_call *call);
/* Logs that the call failed. Only the first error is logged. After a partial response, only authentication and
   permission errors are. */
void audit_rejected(struct audit_call *call, enum error error);
/* Like audit_rejected, for a gRPC status. Does nothing for GRPC_OK. */
void audit_rejected_grpc(struct audit_call *call, enum grpc_status status, struct bytes text);
/* Logs one watch creation. A stream may have many. */
void audit_watch(struct audit_call *call, struct bytes key, struct bytes range_end, enum error error);

/* ---- proposals ---- */

/* Starts tracking a proposal of the call, before it is authorized. `request` is its request number in the replog. */
void audit_proposed(struct audit_call *call, uint64_t request, const struct entry *entry);
/* Logs that a proposal was rejected before it reached the replog. Does nothing for other requests, or if `audit` is
   NULL. */
void audit_not_proposed(struct audit *audit, uint64_t request, enum error error);

#endif
