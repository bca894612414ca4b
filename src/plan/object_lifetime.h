/*
 * object_lifetime.h - predicts whether Kubernetes will delete an object by itself, given the final states of an object
 * table. It is the part of the judge that follows owners and containers (result_judge.h). No I/O.
 */
#ifndef CORACLE_PLAN_OBJECT_LIFETIME_H
#define CORACLE_PLAN_OBJECT_LIFETIME_H

#include "plan/object_table.h"

enum lifetime_end {
    LIFETIME_LASTS,
    LIFETIME_WITH_POD, /* it lasts as long as a pod, by design */
    LIFETIME_MARKED,
    LIFETIME_NO_CONTAINER,
    LIFETIME_NO_OWNER,
    LIFETIME_SCALED_AWAY,
};

/* If an object goes because its owner does, it has that owner's lifetime, so that the first cause is named. */
struct object_lifetime {
    enum lifetime_end end;
    /* The marked object, the container, the owner, or the StatefulSet. NULL if it isn't in the table. */
    const struct undo_object *cause;
    /* For LIFETIME_NO_OWNER: the reference to that owner, and who has it. */
    const struct kubernetes_owner *owner;
    const struct undo_object *dependent;
};

struct object_lifetimes;

/* The table is borrowed, and must not change. All objects together take O(n log n). */
struct object_lifetimes *object_lifetimes_new(const struct object_table *table);
void object_lifetimes_free(struct object_lifetimes *lifetimes);

/* The object must have a final state. */
struct object_lifetime object_lifetime_of(struct object_lifetimes *lifetimes, const struct undo_object *object);

/* Returns true if this version of the object belongs to a pod, and isn't a StatefulSet's claim. `version` may be NULL. */
bool object_goes_with_pod(const struct undo_object *object, const struct kubernetes_object *version);

#endif
