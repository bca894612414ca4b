/*
 * undo_kubernetes.h - plans an undo of Kubernetes' keys. It never calls the API server, and copies values unchanged.
 *
 * **The controllers must be paused.** They see each key at once, and no order of writing is safe from them. The garbage
 * collector deletes a claim whose StatefulSet isn't back yet, and a StatefulSet that is back before its claim creates an
 * empty one. kube-controller-manager renews its Lease every two seconds, and exits 12 s after it last could. So once the
 * Lease's key has been unchanged for UNDO_PAUSE_S, no controller runs, and the next one starts with empty caches. Each
 * write is conditional on that key, because a manager changes it before it starts to work.
 *
 * **The rule** of --only-deleted and --namespace: an object is *lost* if it existed at the target revision and wasn't
 * being deleted, and is now missing or marked for deletion. Each lost object is brought back. An object that
 * can't be read (kubernetes_object.h) returns only if it is missing. An object counts as being deleted if its namespace
 * or its CustomResourceDefinition was, because it would return without them.
 *
 * **No undo overwrites an object that has another UID now.** That would delete the new object past its finalizers, and
 * Kubernetes would then delete what belongs to it, such as a new claim's volume. The exception is a container that
 * --exact names: its objects refer to it by name, and deleting it first would delete them.
 *
 * **Some kinds stay out,** unless --exact names a key:
 *
 * - Pods. A kubelet isn't paused, and would run them at once: a storage driver would erase released volumes before their
 *   claims are back.
 * - The configurations of admission webhooks. Until a webhook's pods run, it would reject the writes of all namespaces,
 *   possibly even the one that ends the pause.
 * - Kinds that only describe the present, such as Leases and the addresses of pods.
 * - Nodes and PersistentVolumes. They stand for a machine or a disk, which may be gone. A volume would also return with
 *   its old reclaim policy, so Kubernetes might erase it. The deletion of a Node is still canceled. So is that of a
 *   volume whose claim has existed all along, since a driver erases only a volume without a claim. No volume is
 *   written, even with --exact, if its claim will be missing, marked or replaced, or in a namespace that is marked, or
 *   if another claim has bound it.
 *
 * Without that rule, an undo deletes new objects, too. But only --exact deletes a claim or a container.
 *
 * **A container** is a Namespace or a CustomResourceDefinition. Kubernetes deletes the objects of a marked container,
 * so an undo has succeeded only if the containers of the chosen objects exist and aren't marked.
 *
 * **Owners** aren't read. But a chosen claim is searched for the UIDs of the objects that don't return, because Kubernetes
 * deletes a claim whose owner is gone.
 *
 * **The order** matters only for what isn't paused. The API server itself deletes the objects of a marked
 * CustomResourceDefinition, so those are written first. It rejects each create in a missing namespace, which keeps
 * operators out until the namespace is complete, so a missing Namespace is written last.
 */
#ifndef CORACLE_CLI_KEYS_UNDO_KUBERNETES_H
#define CORACLE_CLI_KEYS_UNDO_KUBERNETES_H

#include "cli/keys/kubernetes_keys.h"
#include "cli/keys/undo_plan.h"

#define UNDO_PAUSE_S 20

#define UNDO_KUBERNETES_GUIDE "docs/guides/kubernetes-undo.md"

/* The functions that return a bool return false if a request has failed; see session_error. They all need
   plan->api_prefix, except the first. */

/* Sets plan->api_prefix to the shortest API server's prefix that plan->prefix lies within. If the API server's prefix
   is the longer one, undo_plan_build notices it instead. */
bool undo_kubernetes_find(struct undo_plan *plan, struct session *session);

/* What is checked before anybody has to wait for the pause. */
struct undo_kubernetes_facts {
    /* The chosen keys are OpenShift's, which keeps some objects of each namespace under a second prefix. */
    bool is_openshift;
    /* The namespace kube-system has another UID than at the target revision, or exists only at one of the two. */
    bool is_other_cluster;
    bool is_before_cluster; /* kube-system exists now, but didn't at the target revision */

    /* With plan->namespace_name. */
    enum { NAMESPACE_EXISTED, NAMESPACE_DID_NOT_EXIST, NAMESPACE_WAS_TERMINATING } namespace_state;
    int64_t deletion_s;                /* if it was terminating: when that began, by the API server's clock */
    store_revision last_good_revision; /* and the revision before that, or 0 if it is unknown */
};
/* May be called without plan->api_prefix, and then only recognizes OpenShift's second prefix. */
bool undo_kubernetes_inspect(struct undo_plan *plan, struct session *session, struct undo_kubernetes_facts *out);

enum undo_pause {
    UNDO_PAUSE_HOLDS,
    UNDO_PAUSE_LACKING, /* the Lease has changed, so the controllers run */
    UNDO_PAUSE_UNKNOWN, /* there is no Lease, as with --leader-elect=false */
};
/* Watches the controllers' Lease for UNDO_PAUSE_S, or until it changes. Sets plan->guard_key and guard_revision. */
bool undo_kubernetes_await_pause(struct undo_plan *plan, struct session *session, enum undo_pause *out);

/* Computes the steps, like undo_plan_build. It reads all of Kubernetes' keys, to list what else is lost. */
bool undo_kubernetes_build(struct undo_plan *plan, struct session *session);

/* Reads plan->containers as they are now. Sets *out to the first key that is missing or marked, or else to nothing. */
bool undo_kubernetes_find_lost_container(const struct undo_plan *plan, struct session *session, struct bytes *out);

/* Returns the parts of a key below plan->api_prefix. For another key, `kind` is empty. */
struct kubernetes_path undo_kubernetes_path(const struct undo_plan *plan, struct bytes key);

#endif
