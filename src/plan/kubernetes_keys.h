/*
 * kubernetes_keys.h - how Kubernetes' API server names its keys. Below its prefix, which is usually /registry/, they are:
 *
 *      namespaces/shop                     an object that belongs to no namespace, here a Namespace itself
 *      secrets/shop/db                     an object of a built-in kind, in the namespace shop
 *      services/specs/shop/web             a Service; its Endpoints are in services/endpoints/
 *      example.org/widgets/shop/first      an object of a kind from another API group, whose name has a dot
 *
 * A *path* is a key without that prefix.
 */
#ifndef CORACLE_PLAN_KUBERNETES_KEYS_H
#define CORACLE_PLAN_KUBERNETES_KEYS_H

#include "base/bytes.h"

/* The default of kube-apiserver's --etcd-prefix. */
#define KUBERNETES_DEFAULT_PREFIX "/registry/"

#define KUBERNETES_NAMESPACES "namespaces/"
#define KUBERNETES_CLAIMS "persistentvolumeclaims/"
#define KUBERNETES_VOLUMES "persistentvolumes/"
#define KUBERNETES_NODES "minions/"
#define KUBERNETES_PODS "pods/"
#define KUBERNETES_LEASES "leases/"
#define KUBERNETES_SERVICES "services/specs/"
#define KUBERNETES_STATEFUL_SETS "statefulsets/"
#define KUBERNETES_DEFINITIONS "apiextensions.k8s.io/customresourcedefinitions/"

/* Every cluster has this object, and can't delete it. So its key shows where Kubernetes' keys are, and its UID
   identifies the cluster. */
#define KUBERNETES_SYSTEM_NAMESPACE KUBERNETES_NAMESPACES "kube-system"
/* The Lease that the active kube-controller-manager renews. */
#define KUBERNETES_CONTROLLERS_LEASE KUBERNETES_LEASES "kube-system/kube-controller-manager"

/* The parts of a path. They point into it. */
struct kubernetes_path {
    struct bytes kind;      /* with its last slash, such as "secrets/"; empty if the path is no object's */
    struct bytes namespace; /* empty if the object belongs to none */
    struct bytes name;
};
struct kubernetes_path kubernetes_split_path(struct bytes path);
/* Appends the key for a path. */
void kubernetes_append_key(struct buffer *out, struct bytes api_prefix, const struct kubernetes_path *path);

static inline bool kubernetes_has_kind(const struct kubernetes_path *path, const char *kind)
{
    return bytes_equal(path->kind, bytes_of_string(kind));
}

/* Returns true if the path is the Namespace with this name, or an object in it. */
bool kubernetes_is_in_namespace(const struct kubernetes_path *path, struct bytes name);
/* Returns true for a Namespace or a CustomResourceDefinition. Kubernetes deletes the objects of one that is marked. */
bool kubernetes_is_container(const struct kubernetes_path *path);
/* Returns true for the kinds whose deletion takes data with it: containers, claims and volumes. */
bool kubernetes_holds_data(const struct kubernetes_path *path);
/* Appends the name of the CustomResourceDefinition that would define the object's kind, such as "widgets.example.org".
   Returns false if the kind has no API group in its path. */
bool kubernetes_append_definition_name(struct buffer *out, const struct kubernetes_path *path);

/* An entry of metadata.ownerReferences. The owner is in the same namespace as its dependent, or in none. */
struct kubernetes_owner {
    struct bytes api_version, kind, name, uid;
};
/* Appends a key that the owner may have; `variant` is below KUBERNETES_OWNER_KEY_COUNT. A reference doesn't say whether
   the owner is in a namespace, nor whether its kind is built in. The kind's plural follows Kubernetes' convention. */
#define KUBERNETES_OWNER_KEY_COUNT 4u
void kubernetes_append_owner_key(struct buffer *out, struct bytes api_prefix, struct bytes namespace,
                                 const struct kubernetes_owner *owner, unsigned variant);

/* Splits the name of a StatefulSet's pod, such as "db-2". Returns false for any other name. */
bool kubernetes_split_ordinal(struct bytes pod_name, struct bytes *set_name, int64_t *ordinal);

bool kubernetes_is_namespace_name(const char *name);

#endif
