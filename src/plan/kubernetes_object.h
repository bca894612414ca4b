/*
 * kubernetes_object.h - reads those fields of a stored Kubernetes object that decide whether it lasts, and edits the
 * reclaim policy of a PersistentVolume. Both work on protobuf and on JSON (kubernetes_value.h). No I/O.
 */
#ifndef CORACLE_PLAN_KUBERNETES_OBJECT_H
#define CORACLE_PLAN_KUBERNETES_OBJECT_H

#include "plan/kubernetes_keys.h"
#include "plan/kubernetes_value.h"

/* The annotation of a volume that has the policy which was replaced with Retain. The guide uses it, too. */
#define KUBERNETES_OLD_POLICY "coracle/old-reclaim-policy"

struct kubernetes_volume {
    struct bytes policy;
    struct bytes old_policy; /* KUBERNETES_OLD_POLICY; `data` is NULL if there is no such annotation */
    /* The claim that it is bound to, or was before it was released. Without a UID, the volume is only reserved. */
    struct bytes claim_namespace, claim_name, claim_uid;
};

/* What only one Service can have, as text: its cluster IPs, and its node ports, such as "30080". */
struct kubernetes_service {
    struct bytes *addresses;
    size_t address_count;
};

struct kubernetes_stateful_set {
    int64_t first_ordinal, replica_count;
    bool deletes_claims_when_scaled;
    struct bytes *claim_templates; /* their names */
    size_t claim_template_count;
};

struct kubernetes_lease {
    struct bytes holder;
    int64_t renewed_s, duration_s;
};

/* A field that the object lacks is empty or 0. */
struct kubernetes_object {
    enum kubernetes_format format;
    /* False if the value is encrypted, CBOR or malformed, or has no UID. The fields below are then all zero. */
    bool is_readable;
    /* The object has a deletionTimestamp: its deletion has begun, and waits for finalizers. */
    bool is_marked;
    int64_t deletion_s; /* that timestamp, as a Unix time */
    struct bytes uid;
    bool has_namespace;
    struct kubernetes_owner *owners;
    size_t owner_count;

    union { /* by the kind that the object was read as */
        struct kubernetes_volume volume;
        struct bytes volume_name; /* of a claim */
        struct kubernetes_service service;
        struct kubernetes_stateful_set stateful_set;
        struct kubernetes_lease lease;
    };
};

/* Accepts any bytes. `kind` is that of the key's path. The result, and all that it points to, is in `arena`. */
const struct kubernetes_object *kubernetes_read_object(struct bytes kind, struct bytes value, struct arena *arena);

/* Accepts any bytes. Returns true if an API server may have stored the value as a namespace, in any of its formats. */
bool kubernetes_may_be_namespace(struct bytes value);

/* Returns true if Kubernetes would erase the volume once its claim is gone, as with the policies Delete and Recycle. */
bool kubernetes_volume_is_exposed(const struct kubernetes_volume *volume);

/*
 * Appends a readable volume with the policy Retain, and with `old_policy` as its annotation KUBERNETES_OLD_POLICY. If
 * old_policy.data is NULL, it has no such annotation. All other fields are kept, including unknown ones. The result has
 * the same format, but no frame. Returns false, and appends nothing, if the value can't be edited.
 */
bool kubernetes_retain_volume(struct bytes value, struct bytes old_policy, struct buffer *out);

#endif
