/*
 * import_plan.h - plans the changes that make the keys under a prefix equal to a dump.
 *
 * The steps are those of an undo (key_plan.h), with the dump in the place of the old revision. So key_plan_run can
 * apply a change that is too large for the one transaction of import_write.h.
 *
 * Keys with a lease belong to running programs, which may rewrite them all the time. They are never written or deleted.
 */
#ifndef CORACLE_DUMP_IMPORT_PLAN_H
#define CORACLE_DUMP_IMPORT_PLAN_H

#include "dump/dump.h"
#include "plan/key_plan.h"

/* Neighboring keys with a lease. Neither the cluster nor the dump has another key between them. */
struct leased_run {
    struct bytes first, last;
    size_t next_step; /* the number of steps before them */
};

struct import_plan {
    /* Set by the caller, who zeroes the other fields. Of `changes`, it sets `prefix` and `observer`, and may set
       `keeps_present_values`. */
    struct key_plan changes;   /* has a step UNDO_LEASE_HELD for each key of the dump that has a lease in the cluster */
    const struct dump *source; /* borrowed; all its keys begin with the prefix */
    bool deletes;              /* keys that the source lacks are deleted */

    uint64_t kept_count;         /* keys without a lease that the source lacks, and that stay */
    uint64_t leased_count;       /* those with a lease that the source lacks */
    struct bytes kubernetes_key; /* if not empty, a key of Kubernetes that a step would change */

    struct bytes *keys; /* of the cluster, in order, except those of the runs */
    size_t key_count, key_capacity;
    struct bytes newest_key; /* the one among them that was written last */
    store_revision newest_revision;
    struct leased_run *runs;
    size_t run_count, run_capacity;

    struct bytes conflict_key; /* that another client has put or deleted */
    bool conflict_is_deletion;
    store_revision written_revision; /* 0 until the steps are written, or if the response was lost */
};

/* Computes the steps for the keys at `revision`; 0 means now. Returns false if a request fails; see session_error. */
bool import_plan_build(struct import_plan *plan, struct session *session, store_revision revision);
void import_plan_free(struct import_plan *plan);

/* Returns a lower bound of the size of the request. */
size_t import_plan_bytes(const struct import_plan *plan);
/* Returns the lowest key that can have the prefix. */
struct bytes import_plan_first_key(const struct import_plan *plan);
/* Copies the key. */
void import_plan_set_conflict(struct import_plan *plan, struct bytes key, bool is_deletion);

#endif
