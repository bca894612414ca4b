/*
 * audit.h - the audit log: decides what is logged, and passes the lines to a sink (base/audit_sink.h).
 * docs/guides/audit-log.md describes the fields of a line.
 *
 * Each member logs the requests that it received. A line has one of two sources:
 *
 * - A proposal is tracked until it is applied or rejected, independently of the client call that caused it. So a
 *   proposal gets exactly one line, even if its client has disconnected or timed out. The outcome is "unknown" if an
 *   installed snapshot covers the entry, or if the node stops first. Entries proposed before a restart aren't logged.
 *   Commands that the leader proposes on its own, such as lease expirations, are logged by that leader.
 * - A client call that proposes nothing is logged when it is rejected, or when its response starts.
 *
 * If a key list doesn't fit into its line, lines with the action "continued" follow with the complete list.
 *
 * An attacker could flood the audit log with rejected requests, so their lines are rate-limited per sender. Rejections
 * above the limit are only counted.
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
void audit_free(struct audit *audit); /* `audit` may be NULL */
/* Call this at the end of each loop iteration. Once a second, it does the audit log's periodic work and returns true;
   otherwise it returns false. `log` is NULL while the node has no replog. */
bool audit_iteration_end(struct audit *audit, const struct replog *log, time_ns now);

/* Which requests a member audits. The numeric values are sent in member reports. */
enum audit_level { AUDIT_OFF = 0, AUDIT_CHANGES = 1, AUDIT_READS = 2 };
/* Records the audit level of the data member at index `position` in `members`. Writes a line when that level drops
   below this node's level, because some requests then go unaudited. Writes another line when the level recovers. */
void audit_note_member(struct audit *audit, const struct configuration *members, uint32_t position, uint64_t level);

struct audit_status {
    struct audit_sink_state sink;
    uint64_t rejections_omitted;
    enum audit_level level;
};
struct audit_status audit_status(const struct audit *audit);
/* Adds the authors from before this node's restart, if the sink has read them by now. The store must have caught up with
   the cluster since the restart. */
void audit_poll_authors(struct audit *audit);
/* Appends the JSON field "changes": who wrote the revisions `from` to `to`. See recent_writers_append. */
void audit_append_writers(const struct audit *audit, store_revision from, store_revision to, struct buffer *out);

/* ---- calls ---- */

/* Where a client call comes from. All fields are borrowed. */
struct audit_client {
    const char *address;
    const char *proxy;       /* the trusted proxy that has reported `address`; NULL for a direct connection */
    const char *common_name; /* from the client's certificate; NULL if there is none */
    struct credentials credentials;
};

/* These two functions start auditing a client call. They set caller->audit, which must be freed with
   audit_call_free. */
void audit_begin_http(struct audit *audit, const struct audit_client *client, const struct http1_request *request,
                      struct caller *caller);
void audit_begin_grpc(struct audit *audit, const struct audit_client *client, const char *path, struct caller *caller);
/* Logs a request that was rejected before it could be parsed. `origin` is as in struct caller. */
void audit_unreadable(struct audit *audit, const struct audit_client *client, uint64_t origin, enum error error);

/* The following functions do nothing if `call` is NULL. */
/* Frees the call. Some calls, such as a leadership transfer, may still take effect afterwards. If such a call hasn't
   been logged yet, it is logged with the outcome "unknown". */
void audit_call_free(struct audit_call *call);
/* Frees a call that has had no effect, and logs nothing. */
void audit_call_discard(struct audit_call *call);
/* These two functions record what the call accesses, such as its keys. They read that from an encoded etcd request, or
   from a read-only transaction. */
void audit_note_message(struct audit_call *call, const ProtobufCMessageDescriptor *type, struct bytes message);
void audit_note_txn(struct audit_call *call, const struct txn *txn);
/* Records the lease that a REST call is about. */
void audit_note_lease(struct audit_call *call, uint64_t id);
/* Like audit_responded, for a read-only transaction. Logs all of its keys. */
void audit_responded_txn(struct audit_call *call, const struct txn *txn);
/* Call this whenever the response, or a part of it, is sent. Only the first call writes an audit line. */
void audit_responded(struct audit_call *call);
/* Logs that the call failed. Only the first error is logged. If part of the response was already sent, only
   authentication and permission errors are logged. */
void audit_rejected(struct audit_call *call, enum error error);
/* Like audit_rejected, for a gRPC status. Does nothing for GRPC_OK. */
void audit_rejected_grpc(struct audit_call *call, enum grpc_status status, struct bytes text);
/* Logs the creation of one watch. One Watch stream may create many watches. */
void audit_watch(struct audit_call *call, struct bytes key, struct bytes range_end, enum error error);

/* ---- proposals ---- */

/* Starts tracking a proposal of the call. Call this before the proposal is authorized. `request` is the proposal's
   request number in the replog. */
void audit_proposed(struct audit_call *call, uint64_t request, const struct entry *entry);
/* Logs that a proposal was rejected before it reached the replog. Does nothing if `request` isn't a tracked proposal,
   or if `audit` is NULL. */
void audit_not_proposed(struct audit *audit, uint64_t request, enum error error);

#endif
