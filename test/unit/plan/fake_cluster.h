/*
 * fake_cluster.h - the keys of a Kubernetes cluster at two revisions, for tests of the undo's rules and its judge.
 *
 * A test creates objects, calls cluster_set_target, causes an accident, and plans an undo. There is one cluster at a
 * time. No controller runs in it.
 */
#ifndef CORACLE_TEST_FAKE_CLUSTER_H
#define CORACLE_TEST_FAKE_CLUSTER_H

#include "fake_object.h"
#include "plan/result_judge.h"

#define CLUSTER_KEYS_MAX 16u

/* The objects of cluster_start_shop. */
#define SHOP "namespaces/shop"
#define SET "statefulsets/shop/db"
#define POD "pods/shop/db-1"
#define CLAIM "persistentvolumeclaims/shop/data-db-1"
#define VOLUME "persistentvolumes/pvc-claim-1" /* named after its claim's UID, as a provisioned one is */
#define SERVICE "services/specs/shop/web"
#define SECRET "secrets/shop/password"
#define DEFINITION "apiextensions.k8s.io/customresourcedefinitions/widgets.example.org"
#define WIDGET "example.org/widgets/shop/first"

#define OWNED_BY_SET ((struct fake_owner){"apps/v1", "StatefulSet", "db", "set-1"})
#define OWNED_BY_POD ((struct fake_owner){"v1", "Pod", "db-1", "pod-1"})
#define OWNED_BY_WIDGET ((struct fake_owner){"example.org/v1", "Widget", "first", "widget-1"})

struct fake_version {
    store_revision create_revision, mod_revision; /* 0 if the key doesn't exist */
    struct fake_object object;
    struct bytes value; /* empty until it is needed */
};

struct fake_key {
    const char *path;
    struct fake_version then, now;
};

struct fake_cluster {
    struct fake_key keys[CLUSTER_KEYS_MAX];
    size_t count;
    store_revision revision;

    /* Of the last cluster_plan. */
    struct key_plan plan;
    struct object_table table;
    struct undo_verdict verdict;
    bool is_archived;

    struct arena arena;
};
extern struct fake_cluster cluster;

/* Replaces the cluster with one that has the objects above. Only the pod has an owner. The StatefulSet has two replicas,
   and the volume is bound to the claim, with the policy Delete. */
void cluster_start_shop(void);

/* These return the current version, which the caller may change until the next cluster_plan. */
struct fake_object *cluster_create(struct fake_object object);
struct fake_object *cluster_change(const char *path);
/* Deletes the object, and creates it again with another UID. */
struct fake_object *cluster_replace(const char *path);
void cluster_mark(const char *path);
void cluster_delete(const char *path);
/* Deletes the namespace shop and all that is in it. */
void cluster_delete_shop(void);

/* Makes the present the target revision. */
void cluster_set_target(void);
struct fake_key *cluster_key(const char *path);

/* The arguments of `coracle undo`. */
struct fake_command {
    const char *namespace_name, *exact, *prefix; /* at most one, and paths for keys; without any, all keys are chosen */
    bool only_deleted, is_archived;
};
#define cluster_plan(...) cluster_plan_command((struct fake_command){__VA_ARGS__})
/* Plans and judges an undo. */
void cluster_plan_command(struct fake_command command);
/* Writes the plan's steps. */
void cluster_apply(void);
/* Judges the last plan by what the cluster has now. */
void cluster_recheck(void);

/* Returns the last plan's step for a key, or NULL. */
const struct key_step *cluster_step(const char *path);
/* Returns true if the verdict has neither a rejection nor a shortfall. */
bool cluster_undo_succeeds(void);

#endif
