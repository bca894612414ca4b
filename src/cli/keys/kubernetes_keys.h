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
#ifndef CORACLE_CLI_KEYS_KUBERNETES_KEYS_H
#define CORACLE_CLI_KEYS_KUBERNETES_KEYS_H

#include "base/bytes.h"

/* The default of kube-apiserver's --etcd-prefix. */
#define KUBERNETES_DEFAULT_PREFIX "/registry/"

#define KUBERNETES_NAMESPACES "namespaces/"
#define KUBERNETES_CLAIMS "persistentvolumeclaims/"
#define KUBERNETES_VOLUMES "persistentvolumes/"
#define KUBERNETES_NODES "minions/"
#define KUBERNETES_DEFINITIONS "apiextensions.k8s.io/customresourcedefinitions/"

/* Every cluster has this object, and can't delete it. So its key shows where Kubernetes' keys are, and its UID
   identifies the cluster. */
#define KUBERNETES_SYSTEM_NAMESPACE KUBERNETES_NAMESPACES "kube-system"
/* The Lease that the active kube-controller-manager renews. */
#define KUBERNETES_CONTROLLERS_LEASE "leases/kube-system/kube-controller-manager"

/* The parts of a path. They point into it. */
struct kubernetes_path {
    struct bytes kind;      /* with its last slash, such as "secrets/"; empty if the path is no object's */
    struct bytes namespace; /* empty if the object belongs to none */
    struct bytes name;
};
struct kubernetes_path kubernetes_split_path(struct bytes path);

static inline bool kubernetes_has_kind(const struct kubernetes_path *path, const char *kind)
{
    return bytes_equal(path->kind, bytes_of_string(kind));
}

/* Returns true if the path is the Namespace with this name, or an object in it. */
bool kubernetes_is_in_namespace(const struct kubernetes_path *path, struct bytes name);
/* Returns true if the object is of the kind that a CustomResourceDefinition with this name defines, such as
   "widgets.example.org". */
bool kubernetes_is_defined_by(const struct kubernetes_path *path, struct bytes name);

bool kubernetes_is_namespace_name(const char *name);

#endif
