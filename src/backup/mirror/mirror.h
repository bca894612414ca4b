/*
 * mirror.h - continuously copies keys and values from a source cluster to a destination cluster. Either may be an etcd.
 * The source is only read. Leases aren't copied: when a lease expires, the deletion of its keys is copied.
 *
 * The mirror runs as a series of attempts. Each attempt starts from the position that is stored in the destination
 * (position.h), and ends at the first failure. Invariants:
 *
 * 1. Every transaction writes the position, on the condition that it is unchanged. So a delayed request or a second
 *    mirror can't restore old values.
 * 2. Nothing is written to a destination that is neither new nor a mirror.
 * 3. Data is written only if the source's history was verified on the connection that delivered the data. A new
 *    connection may reach a wiped or different cluster, even in the middle of a full sync.
 * 4. A key that another client has written or deleted in the destination, such as after a failover, is changed only if
 *    the operator requests it. The keys of a batch are looked up and checked first, and its transaction has the
 *    condition that all are still as they were then.
 */
#ifndef CORACLE_BACKUP_MIRROR_MIRROR_H
#define CORACLE_BACKUP_MIRROR_MIRROR_H

#include "base/logger.h"
#include "client/blocking/observer.h"
#include "client/blocking/session.h"

#define MIRROR_ACCEPT_TOKEN_BYTES 17u

/* All pointers are borrowed. The sessions must not handle signals. */
struct mirror_options {
    struct session *source, *destination;
    /* Start with a full sync, which overwrites keys that other clients wrote to the destination. The source's history
       is still verified. */
    bool copies_again;
    const char *accept_token; /* mirror_outcome.token of an earlier run, or NULL */
    const struct observer *observer;
    struct logger *logger;
};

struct mirror_outcome {
    struct session *failed; /* for MIRROR_REQUEST_FAILED; session_error has the reason */
    bool has_begun;     /* for MIRROR_REQUEST_FAILED: the destination has a position, from which a later run resumes */
    struct buffer text; /* for other outcomes, the error message; not NUL-terminated; the caller frees it */
    /* For MIRROR_OTHER_HISTORY: a token that the operator can pass as accept_token, to let one run overwrite the
       destination from this source. It is derived from the stored position, so any write by the mirror invalidates
       it. */
    char token[MIRROR_ACCEPT_TOKEN_BYTES];
};

enum mirror_end {
    MIRROR_REQUEST_FAILED,    /* a request failed with an error that a retry can't fix */
    MIRROR_WRONG_DESTINATION, /* the destination is unsuitable, and nothing was written to it */
    MIRROR_OTHER_HISTORY,     /* the source's history differs from what was mirrored; none of it was copied */
    MIRROR_OTHER_WRITER,      /* the mirror would have overwritten a key that another client wrote (invariant 4) */
    MIRROR_KEY_TOO_LARGE,
};

/* Runs until a fatal error. Both clusters must be reachable at startup; later outages are retried. */
enum mirror_end mirror_run(const struct mirror_options *options, struct mirror_outcome *out);

#endif
