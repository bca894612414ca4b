/*
 * mirror.h - keeps the keys and values of one cluster, the source, in another one, the destination. Either may be an etcd.
 * The source is only read. Keys are copied without their leases: when a lease expires, the deletion of its keys is copied.
 *
 * The work is a series of attempts. Each one begins with the position that the destination has (position.h), and ends at
 * the first failure. Invariants:
 *
 * 1. Every transaction writes the position, on the condition that it is unchanged. So a late request or a second mirror
 *    can't bring old values back.
 * 2. Nothing is written to a destination that is neither new nor a mirror.
 * 3. Nothing is written unless the source has proven its history (history.h) on the connection from which the data came. A
 *    new connection may lead to a wiped or another cluster, also in the middle of a full copy.
 * 4. A key that another client has written to the destination, as after a failover, is overwritten or deleted only on
 *    request. The check precedes each transaction, so it misses a write that arrives between the two.
 */
#ifndef CORACLE_BACKUP_MIRROR_MIRROR_H
#define CORACLE_BACKUP_MIRROR_MIRROR_H

#include "backup/observer.h"
#include "base/logger.h"
#include "session/session.h"

#define MIRROR_ACCEPT_TOKEN_BYTES 17u

/* All pointers are borrowed. The sessions must not handle signals. */
struct mirror_options {
    struct session *source, *destination;
    bool copies_again;        /* begin with a full copy, also over other clients' keys. Invariant 3 still holds */
    const char *accept_token; /* mirror_outcome.token of an earlier run, or NULL */
    const struct observer *observer;
    struct logger *logger;
};

struct mirror_outcome {
    struct session *failed; /* for MIRROR_REQUEST_FAILED; session_error says why */
    struct buffer text;     /* for the others: a sentence, without a zero byte. The caller frees it */
    /* For MIRROR_OTHER_HISTORY: lets one run overwrite the destination with this source. It is derived from the position,
       so it is void once the mirror has written anything. */
    char token[MIRROR_ACCEPT_TOKEN_BYTES];
};

enum mirror_end {
    MIRROR_REQUEST_FAILED,    /* and retrying doesn't help */
    MIRROR_WRONG_DESTINATION, /* nothing was written */
    MIRROR_OTHER_HISTORY,     /* nothing was written since the source changed */
    MIRROR_OTHER_WRITER,      /* invariant 4 */
    MIRROR_KEY_TOO_LARGE,
};

/* Runs until it can't go on. Both clusters must respond at the start; later it waits for them. */
enum mirror_end mirror_run(const struct mirror_options *options, struct mirror_outcome *out);

#endif
