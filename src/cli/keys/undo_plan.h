/*
 * undo_plan.h - what must change so that the keys below a prefix are as they were at a revision, and the transactions that
 * do it. Uses only the etcd interface.
 *
 * Each step has a condition: its key must still be as it was when the plan was made. So no change that the plan doesn't
 * show is lost, and a transaction whose answer was lost can be sent again.
 *
 * A key with a lease is a claim of a running process: a lock, a candidacy, a registration. Putting it back would give a
 * released lock to a process that doesn't know of it, and that may keep the lease alive for ever. Deleting or overwriting it
 * would let a second process in. Any key can serve as a lock, so all leased keys are left alone unless the caller asks.
 */
#ifndef CORACLE_CLI_KEYS_UNDO_PLAN_H
#define CORACLE_CLI_KEYS_UNDO_PLAN_H

#include "backup/archive/point_in_time.h"
#include "cli/remote.h"

enum undo_action {
    UNDO_PUT_BACK,       /* the key was deleted since */
    UNDO_OVERWRITE,      /* the key has another value or lease now */
    UNDO_DELETE,         /* the key was created since */
    UNDO_LEASE_EXPIRED,  /* the old version's lease has ended, so the key is left as it is */
    UNDO_LEASE_HELD,     /* the present version has a lease, so the key is left as it is */
    UNDO_LEASE_RELEASED, /* the old version may be a lock that was released, so the key is left as it is */
    UNDO_CONFLICT,       /* somebody changed the key after the plan was made, so it is left as it is */
    UNDO_TOO_LARGE,      /* the cluster rejects the old value together with the step's condition */
    UNDO_ACTION_COUNT
};

struct undo_step {
    enum undo_action action;
    struct bytes key, value;
    int64_t lease;           /* of the old version; for UNDO_DELETE and UNDO_LEASE_HELD, of the present one */
    store_revision revision; /* of the key's present version; 0 if there is none */
};

struct undo_plan {
    /* Set by the caller; everything else begins as zero. */
    struct bytes prefix;
    store_revision then;
    struct archive_state *archived; /* has the keys at `then`; NULL if the cluster has them; borrowed */
    bool only_deleted;              /* keys that exist now stay as they are */
    bool includes_leased;           /* keys with a lease are changed like others */
    bool drops_leases;              /* keys whose lease has ended are put back without a lease */

    store_revision now;      /* at which the plan was made */
    struct undo_step *steps; /* in the order of their keys */
    size_t count, capacity;
    uint64_t unchanged_count;
    size_t done;        /* the steps before this one were carried out, or are left out */
    struct arena arena; /* keys and values */
};

/* Both return false if a request has failed; session_error says why. */
bool undo_plan_build(struct undo_plan *plan, struct session *session);
/* Carries out the next steps, with about one transaction, and advances plan->done. */
bool undo_plan_step(struct undo_plan *plan, struct session *session);

void undo_plan_free(struct undo_plan *plan);

#endif
