#include "plan/object_lifetime.h"

#include <stdlib.h>

#include "base/mem.h"

/* Bounds the recursion. An owner further up than this counts as living; real chains have a handful of links. */
#define OWNER_DEPTH_MAX 200u

struct known_uid {
    struct bytes uid;
    const struct undo_object *object;
};

struct object_lifetimes {
    const struct object_table *table;
    struct known_uid *uids; /* sorted; of all versions */
    size_t uid_count, uid_capacity;
    struct remembered_lifetime {
        bool is_visited;
        struct object_lifetime
            lifetime; /* LIFETIME_LASTS during the visit, since a cycle of owners keeps itself alive */
    } * remembered;   /* for each object of the table */
    unsigned depth;
};

static int compare_uids(const void *a, const void *b)
{
    return bytes_compare(((const struct known_uid *)a)->uid, ((const struct known_uid *)b)->uid);
}

struct object_lifetimes *object_lifetimes_new(const struct object_table *table)
{
    struct object_lifetimes *lifetimes = mem_alloc_zero(sizeof *lifetimes);
    lifetimes->table = table;
    lifetimes->remembered = mem_alloc_zero((table->count + 1) * sizeof *lifetimes->remembered);
    for (const struct undo_object *object = table->objects; object < table->objects + table->count; object++) {
        const struct kubernetes_object *versions[] = {object->then.object, object->now.object, object->final};
        for (size_t i = 0; i < ARRAY_COUNT(versions); i++) {
            if (versions[i] == NULL || !versions[i]->is_readable || (i > 0 && versions[i] == versions[i - 1])) continue;
            MEM_APPEND(lifetimes->uids, lifetimes->uid_count, lifetimes->uid_capacity,
                       ((struct known_uid){versions[i]->uid, object}));
        }
    }
    if (lifetimes->uid_count > 0) qsort(lifetimes->uids, lifetimes->uid_count, sizeof *lifetimes->uids, compare_uids);
    return lifetimes;
}

void object_lifetimes_free(struct object_lifetimes *lifetimes)
{
    mem_free(lifetimes->uids);
    mem_free(lifetimes->remembered);
    mem_free(lifetimes);
}

/* ---- pods and StatefulSets ---- */

static bool is_pod(const struct kubernetes_owner *owner)
{
    return bytes_equal(owner->kind, bytes_of_string("Pod"));
}

/* A StatefulSet calls its claim TEMPLATE-POD, whereas a pod calls the claim of an ephemeral volume POD-VOLUME. */
static bool is_stateful_claim_of(const struct undo_object *object, const struct kubernetes_owner *pod)
{
    struct bytes name = object->path.name, set_name;
    int64_t ordinal;
    if (!kubernetes_has_kind(&object->path, KUBERNETES_CLAIMS) || name.size <= pod->name.size) return false;
    if (!kubernetes_split_ordinal(pod->name, &set_name, &ordinal)) return false;

    size_t at = name.size - pod->name.size;
    return name.data[at - 1] == '-' && bytes_equal(bytes_of(name.data + at, pod->name.size), pod->name);
}

bool object_goes_with_pod(const struct undo_object *object, const struct kubernetes_object *version)
{
    for (size_t i = 0; version != NULL && i < version->owner_count; i++) {
        if (is_pod(&version->owners[i]) && !is_stateful_claim_of(object, &version->owners[i])) return true;
    }
    return false;
}

/* Returns the StatefulSet whose pod would have this name, if it will exist, and won't want that pod. */
static const struct undo_object *set_without_pod(const struct object_table *table, struct bytes namespace,
                                                 struct bytes pod_name)
{
    struct bytes set_name;
    int64_t ordinal;
    if (!kubernetes_split_ordinal(pod_name, &set_name, &ordinal)) return NULL;

    const struct undo_object *set = object_table_find(table, KUBERNETES_STATEFUL_SETS, namespace, set_name);
    if (set == NULL || set->final == NULL || !set->final->is_readable) return NULL;
    const struct kubernetes_stateful_set *spec = &set->final->stateful_set;
    return ordinal < spec->first_ordinal || ordinal >= spec->first_ordinal + spec->replica_count ? set : NULL;
}

static bool has_claim_template(const struct kubernetes_stateful_set *set, struct bytes name)
{
    for (size_t i = 0; i < set->claim_template_count; i++) {
        if (bytes_equal(set->claim_templates[i], name)) return true;
    }
    return false;
}

/* The controller makes a pod that it no longer wants the owner of that pod's claims. It has done so already, and would do
   it again after an undo, or it will as long as the pod exists. */
static const struct undo_object *set_without_claim(const struct object_table *table, const struct undo_object *claim)
{
    const struct kubernetes_object *now = claim->now.object;
    struct bytes namespace = claim->path.namespace, name = claim->path.name;
    for (size_t i = 0; now != NULL && i < now->owner_count; i++) {
        const struct kubernetes_owner *owner = &now->owners[i];
        if (is_pod(owner) && is_stateful_claim_of(claim, owner)) return set_without_pod(table, namespace, owner->name);
    }

    for (size_t at = 0; at < name.size; at++) {
        if (name.data[at] != '-') continue;
        struct bytes pod_name = bytes_of(name.data + at + 1, name.size - at - 1);
        const struct undo_object *pod = object_table_find(table, KUBERNETES_PODS, namespace, pod_name);
        const struct undo_object *set =
            pod != NULL && pod->final != NULL ? set_without_pod(table, namespace, pod_name) : NULL;
        if (set != NULL && set->final->stateful_set.deletes_claims_when_scaled &&
            has_claim_template(&set->final->stateful_set, bytes_of(name.data, at)))
            return set;
    }
    return NULL;
}

/* Returns the StatefulSet that has scaled the object away, or NULL. */
static const struct undo_object *scaling_set_of(const struct object_table *table, const struct undo_object *object)
{
    if (kubernetes_has_kind(&object->path, KUBERNETES_CLAIMS)) return set_without_claim(table, object);

    for (size_t i = 0; kubernetes_has_kind(&object->path, KUBERNETES_PODS) && i < object->final->owner_count; i++) {
        if (bytes_equal(object->final->owners[i].kind, bytes_of_string("StatefulSet")))
            return set_without_pod(table, object->path.namespace, object->path.name);
    }
    return NULL;
}

/* ---- owners ---- */

/* Returns the object that has or had the owner's UID. Otherwise returns the one with the owner's kind and name, or NULL. */
static const struct undo_object *find_owner(const struct object_lifetimes *lifetimes,
                                            const struct undo_object *dependent, const struct kubernetes_owner *owner)
{
    const struct known_uid *known = bsearch(&(struct known_uid){.uid = owner->uid}, lifetimes->uids,
                                            lifetimes->uid_count, sizeof *lifetimes->uids, compare_uids);
    if (known != NULL) return known->object;

    const struct object_table *table = lifetimes->table;
    const struct undo_object *found = NULL;
    struct buffer key = {0};
    for (unsigned i = 0; found == NULL && i < KUBERNETES_OWNER_KEY_COUNT; i++) {
        buffer_clear(&key);
        kubernetes_append_owner_key(&key, table->plan->api_prefix, dependent->path.namespace, owner, i);
        found = object_table_find_key(table, buffer_bytes(&key));
    }
    buffer_free(&key);
    return found;
}

static struct object_lifetime lifetime_with_owner(struct object_lifetimes *lifetimes,
                                                  const struct undo_object *dependent,
                                                  const struct kubernetes_owner *owner)
{
    const struct undo_object *found = find_owner(lifetimes, dependent, owner);
    const struct kubernetes_object *final = found != NULL ? found->final : NULL;
    if (final == NULL || final->is_marked || (final->is_readable && !bytes_equal(final->uid, owner->uid)))
        return (struct object_lifetime){LIFETIME_NO_OWNER, found, owner, dependent};
    return object_lifetime_of(lifetimes, found);
}

/* Returns the longest lifetime that any owner grants. */
static struct object_lifetime lifetime_with_owners(struct object_lifetimes *lifetimes, const struct undo_object *object)
{
    struct object_lifetime longest = {.end = LIFETIME_LASTS};
    for (size_t i = 0; i < object->final->owner_count; i++) {
        struct object_lifetime lifetime = lifetime_with_owner(lifetimes, object, &object->final->owners[i]);
        if (lifetime.end == LIFETIME_LASTS) return lifetime;
        if (i == 0 || lifetime.end == LIFETIME_WITH_POD) longest = lifetime;
    }
    return longest;
}

/* ---- the prediction ---- */

static bool is_lost_container(const struct undo_object *container)
{
    return container != NULL && (container->final == NULL || container->final->is_marked);
}

static struct object_lifetime predict_lifetime(struct object_lifetimes *lifetimes, const struct undo_object *object)
{
    const struct object_table *table = lifetimes->table;
    if (object_goes_with_pod(object, object->final)) return (struct object_lifetime){.end = LIFETIME_WITH_POD};

    const struct undo_object *namespace = object_table_namespace_of(table, object);
    const struct undo_object *definition = object_table_definition_of(table, object);
    if (is_lost_container(namespace) || (namespace == NULL && object->final->has_namespace))
        return (struct object_lifetime){LIFETIME_NO_CONTAINER, .cause = namespace};
    if (is_lost_container(definition)) return (struct object_lifetime){LIFETIME_NO_CONTAINER, .cause = definition};

    const struct undo_object *set = scaling_set_of(table, object);
    if (set != NULL) return (struct object_lifetime){LIFETIME_SCALED_AWAY, .cause = set};

    /* A mark comes last, since it is often just the effect of the other causes. */
    struct object_lifetime lifetime = lifetime_with_owners(lifetimes, object);
    if (lifetime.end != LIFETIME_LASTS || !object->final->is_marked) return lifetime;
    return (struct object_lifetime){LIFETIME_MARKED, .cause = object};
}

struct object_lifetime object_lifetime_of(struct object_lifetimes *lifetimes, const struct undo_object *object)
{
    struct remembered_lifetime *remembered = &lifetimes->remembered[object - lifetimes->table->objects];
    if (remembered->is_visited || lifetimes->depth == OWNER_DEPTH_MAX) return remembered->lifetime;

    remembered->is_visited = true;
    lifetimes->depth++;
    remembered->lifetime = predict_lifetime(lifetimes, object);
    lifetimes->depth--;
    return remembered->lifetime;
}
