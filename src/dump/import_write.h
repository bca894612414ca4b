/*
 * import_write.h - writes the plan of an import as one revision, unless another client has put or deleted a key without a
 * lease below the prefix since the plan was made.
 *
 * The conditions of the transaction can't always ensure that (import_txn.h). Then the keys are read again just before
 * it is sent, and afterward at the revision before its own. So a change in between doesn't stop the import, but is always
 * reported. Neither read is needed if the cluster has made no other revision.
 *
 * If only keys with a lease break the conditions, as a new one does, the plan is made again. If that keeps happening, the
 * conditions are narrowed to the keys that change.
 */
#ifndef CORACLE_DUMP_IMPORT_WRITE_H
#define CORACLE_DUMP_IMPORT_WRITE_H

#include "dump/import_plan.h"

enum import_outcome {
    IMPORT_WRITTEN,
    IMPORT_OVERTAKEN,      /* written, but another client had just changed plan->conflict_key */
    IMPORT_UNVERIFIED,     /* written, but that can't be ruled out; session_error has the reason */
    IMPORT_TOO_LARGE,      /* nothing was written; session_error has the reason if the cluster has said so */
    IMPORT_CONFLICT,       /* nothing was written, since another client has changed plan->conflict_key */
    IMPORT_BUSY,           /* nothing was written, since keys with a lease have broken the conditions again and again */
    IMPORT_UNKNOWN,        /* a response was lost, and the keys differ from the source, or couldn't be read */
    IMPORT_OTHER_CLUSTER,  /* the transaction went to another cluster */
    IMPORT_REQUEST_FAILED, /* nothing was written; session_error has the reason */
};

/* For all these functions, the plan has at least one step. */

/* Writes all steps in one transaction. May replace the steps; see above. */
enum import_outcome import_plan_write(struct import_plan *plan, struct session *session);

/* Checks that the keys are still those of the plan, but writes nothing. This is for a plan that is applied in batches.
   May replace the steps. If it returns false, it sets *out. */
bool import_plan_is_current(struct import_plan *plan, struct session *session, enum import_outcome *out);

/* Asks the cluster whether the transaction is within its limits, and changes nothing. The user needs no permission to
   write. Returns IMPORT_WRITTEN if it is, and otherwise IMPORT_TOO_LARGE or IMPORT_REQUEST_FAILED. */
enum import_outcome import_plan_rehearse(const struct import_plan *plan, struct session *session);
/* Returns a step that is too large even for a request of its own, or NULL. */
struct key_step *import_plan_find_unfit_step(const struct import_plan *plan, struct session *session);

#endif
