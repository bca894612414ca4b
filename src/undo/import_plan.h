/*
 * import_plan.h - plans the changes that make the keys under a prefix equal to a dump, and writes them as one revision.
 *
 * The steps are those of an undo (undo_plan.h), with the dump in the place of the old revision. So undo_plan_run can
 * apply a change that is too large for one request.
 *
 * A transaction may have 128 operations, but each may be a transaction. So the steps become the leaves of a tree. Only
 * its root has conditions, since a nested condition that fails would drop only its own branch. They say that no key
 * below the prefix is newer than the plan. A deleted key leaves no revision to compare, so a deletion goes unnoticed.
 *
 * Keys with a lease belong to running programs, which may rewrite them all the time. They are never written or deleted,
 * and only have to keep a lease. If such a key still breaks a condition, as a new one does, the plan is made again.
 */
#ifndef CORACLE_UNDO_IMPORT_PLAN_H
#define CORACLE_UNDO_IMPORT_PLAN_H

#include "dump/dump.h"
#include "undo/undo_plan.h"

/* Neighboring keys with a lease. Neither the cluster nor the dump has another key between them. */
struct leased_run {
    struct bytes first, last;
    store_revision revision; /* of the newest write among them */
};

struct import_plan {
    /* Set by the caller, who zeroes the other fields. Of `changes`, it sets `prefix` and `observer`, and may set
       `keeps_present_values`. */
    struct undo_plan changes;  /* has a step UNDO_LEASE_HELD for each key of the dump that has a lease in the cluster */
    const struct dump *source; /* borrowed; all its keys begin with the prefix */
    bool deletes;              /* keys that the source lacks are deleted */

    uint64_t present_count;      /* all keys below the prefix */
    uint64_t kept_count;         /* those without a lease that the source lacks, and that stay */
    uint64_t leased_count;       /* those with a lease that the source lacks */
    struct bytes kubernetes_key; /* if not empty, a key of Kubernetes that a step would change */

    struct buffer newest_key; /* of the keys outside the runs, the one that was written last */
    store_revision newest_revision;
    struct leased_run *runs;
    size_t run_count, run_capacity;

    store_revision written_revision; /* after IMPORT_WRITTEN; 0 if the response was lost */
};

/* Computes the steps. Returns false if a request fails; see session_error. */
bool import_plan_build(struct import_plan *plan, struct session *session);
void import_plan_free(struct import_plan *plan);

/* Returns a lower bound of the size of the request. */
size_t import_plan_bytes(const struct import_plan *plan);

enum import_outcome {
    IMPORT_WRITTEN,
    IMPORT_TOO_LARGE,      /* nothing was written; session_error has the reason if the cluster has said so */
    IMPORT_CONFLICT,       /* nothing was written, since another client has written plan->newest_key */
    IMPORT_BUSY,           /* nothing was written, since keys with a lease have broken the conditions again and again */
    IMPORT_UNKNOWN,        /* a response was lost, and the keys differ from the source, or couldn't be read */
    IMPORT_OTHER_CLUSTER,  /* the transaction went to another cluster */
    IMPORT_REQUEST_FAILED, /* nothing was written; session_error has the reason */
};

/* Writes all steps, of which there is at least one, in one transaction. May replace the steps; see above. */
enum import_outcome import_plan_write(struct import_plan *plan, struct session *session);

/* Checks the same conditions, but writes nothing. This is for a plan that is applied in batches. May replace the steps.
   If it returns false, it sets *out. */
bool import_plan_is_current(struct import_plan *plan, struct session *session, enum import_outcome *out);

/* Returns false if import_plan_write would return IMPORT_TOO_LARGE. To learn the limits of the cluster for a large
   change, it sends a transaction of the same size that has none of the values, and whose conditions can't hold. */
bool import_plan_fits(const struct import_plan *plan, struct session *session);
/* Returns a step that is too large even for a request of its own, or NULL. The plan has at least one step. */
struct undo_step *import_plan_find_unfit_step(const struct import_plan *plan, struct session *session);

#endif
