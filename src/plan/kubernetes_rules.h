/*
 * kubernetes_rules.h - decides which of Kubernetes' objects an undo writes. Whether they will then last is left to the
 * judge (result_judge.h). No I/O.
 *
 * **The rule** of --only-deleted and --namespace: an object is *lost* if it existed at the target revision and wasn't
 * being deleted, and is now missing or marked for deletion. Each lost object is brought back. An object that can't be read
 * returns only if it is missing. Without that rule, an undo also reverts changes, and deletes new objects. But only
 * --exact deletes a claim, a volume or a *container*, which is a Namespace or a CustomResourceDefinition.
 *
 * **No undo overwrites an object that has another UID now.** That would delete the new object past its finalizers, and
 * Kubernetes would then delete what belongs to it. The exception is a container that --exact names: its objects refer to
 * it by name, and deleting it first would delete them.
 *
 * **A volume is written with the policy Retain, or not at all.** A missing one records its old policy in the annotation
 * KUBERNETES_OLD_POLICY. An existing one keeps the annotation that it has now, or its lack of one. All other values are
 * copied unchanged.
 *
 * **Some kinds stay out,** unless --exact names a key:
 *
 * - Pods. A kubelet isn't paused, and would run them at once, before the rest is back.
 * - The configurations of admission webhooks. Until a webhook's pods run, it would reject the writes of all namespaces,
 *   possibly even the one that ends the pause.
 * - Kinds that only describe the present, such as Leases and the addresses of pods.
 * - Nodes and volumes. They stand for a machine or a disk, which may be gone. The deletion of a Node is still canceled.
 *   So is that of a volume whose claim has existed all along, since a driver erases only a volume without a claim.
 *
 * **The order** matters only for what isn't paused. The API server itself deletes the objects of a marked
 * CustomResourceDefinition, so those are written first. It rejects each create in a missing namespace, which keeps
 * operators out until the namespace is complete, so a missing Namespace is written last.
 */
#ifndef CORACLE_PLAN_KUBERNETES_RULES_H
#define CORACLE_PLAN_KUBERNETES_RULES_H

#include "plan/object_table.h"

/* Adds the steps for all objects to the table's plan, in the order of their keys. It also lists what else is lost. */
void kubernetes_plan_objects(struct key_plan *plan, const struct object_table *table);

/* Returns why only --exact brings back an object of this kind, as a static string. Returns NULL for the other kinds, and
   for Nodes and volumes. */
const char *kubernetes_reason_to_leave_out(const struct kubernetes_path *path);

#endif
