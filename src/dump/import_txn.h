/*
 * import_txn.h - the one transaction that writes the plan of an import.
 *
 * A transaction may have 128 operations, but each may be a transaction. So the steps become the leaves of a tree. Only
 * its root has conditions, since a nested condition that fails would drop only its own branch.
 *
 * That leaves about a hundred conditions, which can't always say "nothing has changed since the plan". A condition for a
 * range misses a deletion, and can't exempt the keys with a lease in it, which running programs may rewrite all the time.
 */
#ifndef CORACLE_DUMP_IMPORT_TXN_H
#define CORACLE_DUMP_IMPORT_TXN_H

#include "dump/import_plan.h"

/* What the conditions notice, from the most to the least. The last two cover only as many steps as fit. */
enum import_guard {
    IMPORT_GUARD_ALL,    /* any put or deletion below the prefix, except of the plan's keys with a lease */
    IMPORT_GUARD_PUTS,   /* the same puts, but no deletion */
    IMPORT_GUARD_RANGES, /* a put from one step to the next, unless the plan has a key with a lease between them */
    IMPORT_GUARD_KEYS,   /* a put or deletion of a step's own key */
};

enum import_txn_kind {
    IMPORT_TXN_WRITE,
    IMPORT_TXN_REHEARSAL,  /* at least as large, but has none of the values, and its conditions can't hold */
    IMPORT_TXN_CONDITIONS, /* without the steps, so a user who may only read can send it */
};

/* Returns the first guard whose conditions fit. */
enum import_guard import_txn_widest_guard(const struct import_plan *plan);

/* `guard` is that one, or a later one. Returns the result of session_call. */
const Etcdserverpb__TxnResponse *import_txn_send(const struct import_plan *plan, struct session *session,
                                                 enum import_guard guard, enum import_txn_kind kind);

#endif
