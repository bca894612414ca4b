/*
 * audit.h - the audit log: decides which lines there are, and hands them to a sink (base/audit_sink.h).
 * docs/OPERATIONS.md describes their fields.
 *
 * Each member logs the requests that it got. A line has one of two sources:
 *
 *   - A *proposal* is remembered apart from its call, until its fate is known: it was applied, or it was refused. So it
 *     gets one line, even if its client has gone, or was told that the request timed out. The outcome is "unknown" if
 *     a snapshot hid it, or if the node stops first. Entries of an earlier start give no line. Commands that the leader
 *     makes by itself, such as the end of a lease, are logged by that leader.
 *   - A *call* that proposes nothing gets a line when it is refused, or when its answer begins.
 *
 * A list of keys that doesn't fit its line is followed by lines with the action "continued", which have all of it.
 *
 * Refusals cost their sender nothing, so each sender has a budget for them. Refusals above it are only counted.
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

/* All arguments are borrowed. The audit observes `kv`. `logs_reads` adds requests that change nothing. */
struct audit *audit_new(struct audit_sink *sink, struct kv *kv, bool logs_reads, struct logger *logger);
/* Logs the proposals whose fate is still unknown. No call may be left, and the log must not be stepped any more. */
void audit_free(struct audit *audit); /* may be NULL */
/* Call it at the end of each turn. `log` is NULL while the node has none. Returns true once a second. */
bool audit_iteration_end(struct audit *audit, const struct replog *log, time_ns now);

/* What a member logs. The numbers are sent in member reports. */
enum audit_level { AUDIT_OFF = 0, AUDIT_CHANGES = 1, AUDIT_READS = 2 };
/* Notes the level of the data member at `position` in `members`. Logs when it falls below this member's level, and when
   it no longer is below, because requests to that member are in no log meanwhile. */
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
/* Logs a request that was refused before it could be read. `origin` is that of a struct caller. */
void audit_unreadable(struct audit *audit, const struct audit_client *client, uint64_t origin, enum error error);

/* The following functions do nothing if `call` is NULL. */
/* Logs a call that may still take effect, such as a move of the leadership, if it has no line yet. */
void audit_call_free(struct audit_call *call);
/* These two note what the call is about: a request of the etcd interface, or a transaction that only reads. */
void audit_note_message(struct audit_call *call, const ProtobufCMessageDescriptor *type, struct bytes message);
void audit_note_txn(struct audit_call *call, const struct txn *txn);
/* Like audit_responded, for a transaction that only reads. Logs all of its keys. */
void audit_responded_txn(struct audit_call *call, const struct txn *txn);
/* The call is answered, or gets a part of its answer. Only the first part counts. */
void audit_responded(struct audit_call *call);
/* The call ends with an error. Only the first one counts. After a part of the answer, only a lack of rights counts. */
void audit_rejected(struct audit_call *call, enum error error);
/* The same for an error of the etcd interface. Does nothing for GRPC_OK. */
void audit_rejected_grpc(struct audit_call *call, enum grpc_status status, struct bytes text);
/* Logs one of the many watches that a call may ask for. */
void audit_watch(struct audit_call *call, struct bytes key, struct bytes range_end, enum error error);

/* ---- proposals ---- */

/* Remembers a proposal of the call, before its rights are checked. `request` is its number for the log. */
void audit_proposed(struct audit_call *call, uint64_t request, const struct entry *entry);
/* The request didn't get to the log. Does nothing if it isn't a proposal, or if `audit` is NULL. */
void audit_not_proposed(struct audit *audit, uint64_t request, enum error error);

#endif
