/*
 * object_table.h - all of a Kubernetes cluster's objects, each with its state at the target revision, now, and after the
 * plan. The rules (kubernetes_rules.h) make a plan from the first two, and the judge (result_judge.h) reads all three.
 * No I/O.
 */
#ifndef CORACLE_PLAN_OBJECT_TABLE_H
#define CORACLE_PLAN_OBJECT_TABLE_H

#include "plan/key_plan.h"
#include "plan/kubernetes_object.h"

/* What has happened to an object since the target revision. */
enum object_fate {
    FATE_NEW, /* it didn't exist then */
    /* It was marked then, or its namespace or its definition was, so it would return without them. */
    FATE_WAS_BEING_DELETED,
    FATE_UNCHANGED,
    FATE_CHANGED,    /* it is the same object, and isn't being deleted */
    FATE_UNREADABLE, /* it has changed, and may have any of the fates below */
    FATE_REPLACED,   /* another object has its name */
    FATE_MARKED,
    FATE_MISSING,
};

/* A key at one revision. It is all zero if the key doesn't exist there. */
struct object_version {
    const struct kubernetes_object *object;
    /* As it was read, except that its value is kept only if a plan may need it: for a chosen key that differs between the
       two revisions. */
    const Mvccpb__KeyValue *stored;
};

struct undo_object {
    struct bytes key;
    struct kubernetes_path path;
    bool is_chosen, has_same_value;
    enum object_fate fate;
    struct object_version then, now;

    const struct kubernetes_object *final; /* after the plan; NULL if the key won't exist */
    bool is_written;                       /* the plan puts it */
};

/* The caller sets `plan`, and zeroes the rest. */
struct object_table {
    const struct key_plan *plan; /* borrowed; says which keys are chosen */
    struct undo_object *objects; /* in the order of their keys */
    size_t count, capacity;
    struct arena arena;
};

/* Returns the parts of a key below plan->api_prefix. For another key, `kind` is empty. */
struct kubernetes_path undo_kubernetes_path(const struct key_plan *plan, struct bytes key);
/* Returns true if the user has asked for this key, whether or not it exists. */
bool undo_kubernetes_is_chosen(const struct key_plan *plan, struct bytes key);

/* Adds a key below plan->api_prefix, which follows all earlier ones. A version is NULL if the key doesn't exist at that
   revision, and is copied otherwise. */
void object_table_add(struct object_table *table, const Mvccpb__KeyValue *then, const Mvccpb__KeyValue *now);
/* Sets the fates. Call it after the last key. */
void object_table_finish(struct object_table *table);
/* Sets the final states from the plan's steps. */
void object_table_apply_plan(struct object_table *table);

/* These replace the final states with what the cluster really has: first forget all, then add each key in order, and finish.
   A key that the table lacked is added as a new object. */
void object_table_forget_finals(struct object_table *table);
void object_table_add_final(struct object_table *table, size_t old_count, const Mvccpb__KeyValue *version);
void object_table_finish_finals(struct object_table *table);

/* These return NULL if the key exists at neither revision. `namespace` may be empty. */
struct undo_object *object_table_find_key(const struct object_table *table, struct bytes key);
struct undo_object *object_table_find(const struct object_table *table, const char *kind, struct bytes namespace,
                                      struct bytes name);
/* Return the object's Namespace, and the CustomResourceDefinition of its kind. */
struct undo_object *object_table_namespace_of(const struct object_table *table, const struct undo_object *object);
struct undo_object *object_table_definition_of(const struct object_table *table, const struct undo_object *object);
/* Returns the claim with the name that a version of a volume refers to. `volume` may be NULL or unreadable. */
struct undo_object *object_table_claim_of(const struct object_table *table, const struct kubernetes_object *volume);

static inline bool undo_object_is_lost(const struct undo_object *object)
{
    return object->fate == FATE_MISSING || object->fate == FATE_MARKED;
}

void object_table_free(struct object_table *table);

#endif
