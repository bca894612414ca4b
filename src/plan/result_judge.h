/*
 * result_judge.h - judges the state after an undo of Kubernetes' keys: are the objects back, and will they stay? One pure
 * function does that for every form of the command, before the writes and again after them.
 *
 * It follows what Kubernetes does by itself. The namespace controller empties a marked namespace, and the API server
 * deletes the objects of a marked definition. The garbage collector deletes an object once none of its owners lives, and
 * knows owners by their UIDs. A StatefulSet deletes the pods beyond its replicas, and possibly their claims.
 *
 * The *subjects* are the objects that the plan writes, those that an earlier undo has brought back, and the chosen claims.
 * What belongs to a pod is no subject, because pods don't return; a StatefulSet's claim is the exception. An object that
 * can't be read lives if its key exists.
 *
 * A *rejection* says that the result wouldn't last, so nothing should be written. A *shortfall* says that the rest can
 * return, but that the undo isn't a success. A *note* is only for the plan.
 */
#ifndef CORACLE_PLAN_RESULT_JUDGE_H
#define CORACLE_PLAN_RESULT_JUDGE_H

#include "plan/object_table.h"

enum problem_type {
    /* Rejections. `other` is the object that is missing, marked or replaced; it is the subject itself for the first three. */
    PROBLEM_MARKED,
    PROBLEM_WAS_BEING_DELETED, /* a chosen claim, which therefore doesn't return */
    PROBLEM_DELETED_AGAIN,     /* since the plan was made */
    PROBLEM_NO_CONTAINER,      /* `other` is NULL if the Namespace exists at neither revision */
    PROBLEM_NO_OWNER,          /* `other` is NULL if the owner exists at neither revision */
    PROBLEM_SCALED_AWAY,       /* `other` is the StatefulSet */
    PROBLEM_VOLUME_TAKEN,      /* `other` is the volume, which another claim has now */
    PROBLEM_NEWER_CLAIM,       /* the subject is the volume of a claim that was created and deleted since */
    PROBLEM_ADDRESS_TAKEN,     /* `other` is the Service that has `address` too */

    /* Shortfalls. */
    PROBLEM_VANISHED_VOLUME, /* `other` is the volume, if the subject is its claim and the table has it */
    PROBLEM_MARKED_VOLUME,   /* `other` is the volume */
    PROBLEM_REPLACED,        /* a chosen claim, or the key of --exact, has another UID now */
    PROBLEM_TOO_LATE,        /* the key of --exact was already being deleted */
    PROBLEM_UNREADABLE,      /* a container, claim or volume has changed, or can't be written */
    PROBLEM_NOTHING_LOST,    /* the archive or snapshot has nothing that the cluster lacks; there is no subject */

    /* Notes. */
    PROBLEM_STAYS_RELEASED, /* a chosen volume, or one that a chosen claim had, will have no claim */
    PROBLEM_TYPE_COUNT
};

enum problem_weight { PROBLEM_REJECTION, PROBLEM_SHORTFALL, PROBLEM_NOTE };
enum problem_weight problem_weight_of(enum problem_type type);

/* The pointers are into the table. */
struct undo_problem {
    enum problem_type type;
    const struct undo_object *subject, *other;
    /* For PROBLEM_NO_OWNER: the reference to `other`, and who has it. That is the subject, or one of its owners. */
    const struct kubernetes_owner *owner;
    const struct undo_object *dependent;
    struct bytes address;
    size_t more_count; /* further subjects that have the same problem because of the same object */
    /* Not set by the judge: a revision at which the cause was still absent, or 0 if none is known. */
    store_revision better_revision;
};

struct undo_verdict {
    struct undo_problem *problems; /* in the order of their types */
    size_t count, capacity;
};

/* Replaces the verdict, which starts zeroed. `is_archived` says that the old objects come from an archive or a snapshot. */
void judge_result(const struct object_table *table, bool is_archived, struct undo_verdict *verdict);

bool undo_verdict_has(const struct undo_verdict *verdict, enum problem_weight weight);
void undo_verdict_free(struct undo_verdict *verdict);

#endif
