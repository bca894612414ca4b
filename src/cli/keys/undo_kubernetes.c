#include "cli/keys/undo_kubernetes.h"

#include <stdio.h>

#include "backup/key_pages.h"
#include "base/mem.h"
#include "cli/progress.h"
#include "codec/kubernetes_object.h"

#define OPENSHIFT_FIRST_PREFIX "/kubernetes.io/"
#define OPENSHIFT_SECOND_PREFIX "/openshift.io/"
/* An API server's prefix is looked for only among this many leading segments of PREFIX. */
#define PREFIX_SEGMENTS_MAX 8u
#define PAUSE_POLL_INTERVAL (250 * TIME_NS_PER_MS)

/* ---- reading single keys ---- */

/* One key at one revision. */
struct object_version {
    bool exists;
    store_revision mod_revision;
    struct kubernetes_metadata metadata;
};

static struct bytes join_key(struct undo_plan *plan, struct bytes prefix, const char *path, const char *name)
{
    struct buffer key = {0};
    buffer_append(&key, prefix.data, prefix.size);
    buffer_append_format(&key, "%s%s", path, name);
    struct bytes joined = undo_plan_copy(plan, buffer_bytes(&key));
    buffer_free(&key);
    return joined;
}

/* Reads a key at a past revision, or the current version if `revision` is 0. */
static bool read_version(const struct undo_plan *plan, struct session *session, struct bytes key,
                         store_revision revision, struct object_version *out)
{
    struct key_pages pages = key_pages_of_key(session, key, revision);
    if (revision != 0) pages.archived = plan->archived;
    const Mvccpb__KeyValue *found = key_pages_peek(&pages);

    *out = (struct object_version){.exists = found != NULL};
    if (found != NULL) {
        out->mod_revision = found->mod_revision;
        out->metadata = kubernetes_read_metadata(proto_bytes(found->value));
    }
    bool good = !pages.failed;
    key_pages_free(&pages);
    return good;
}

/* Reads the namespace kube-system below `prefix`. For a user who may not read it, it doesn't exist. */
static bool read_system_namespace(struct undo_plan *plan, struct session *session, struct bytes prefix,
                                  struct object_version *then, struct object_version *now)
{
    struct bytes key = join_key(plan, prefix, KUBERNETES_SYSTEM_NAMESPACE, "");
    *then = (struct object_version){.exists = false};
    if (!read_version(plan, session, key, 0, now)) return session_error(session) == ERR_DENIED;
    return read_version(plan, session, key, plan->then, then);
}

/* ---- recognizing Kubernetes ---- */

bool undo_kubernetes_find(struct undo_plan *plan, struct session *session)
{
    struct bytes prefix = plan->prefix;
    if (plan->namespace_name != NULL) plan->api_prefix = prefix;
    if (plan->namespace_name != NULL || !bytes_has_prefix(prefix, bytes_of_string("/"))) return true;

    for (size_t i = 0, segment_count = 0; i < prefix.size && segment_count < PREFIX_SEGMENTS_MAX; i++) {
        if (prefix.data[i] != '/') continue;
        segment_count++;

        struct object_version then, now;
        if (!read_system_namespace(plan, session, bytes_of(prefix.data, i + 1), &then, &now)) return false;
        if (then.exists || now.exists) {
            plan->api_prefix = bytes_of(prefix.data, i + 1);
            break;
        }
    }
    return true;
}

/* `is_missing` says that kube-system doesn't exist below the prefix that --namespace was given. */
static bool inspect_for_openshift(struct undo_plan *plan, struct session *session, bool is_missing, bool *out)
{
    struct bytes first = bytes_of_string(OPENSHIFT_FIRST_PREFIX), second = bytes_of_string(OPENSHIFT_SECOND_PREFIX);
    if (!is_missing && !bytes_equal(plan->api_prefix, first) && !bytes_has_prefix(plan->prefix, second)) return true;

    struct object_version then, now;
    if (!read_system_namespace(plan, session, first, &then, &now)) return false;
    if (!now.exists) return true;

    bool good = true;
    const store_revision revisions[] = {0, plan->then};
    for (size_t i = 0; good && i < ARRAY_COUNT(revisions); i++) {
        struct key_pages pages = key_pages_of(session, second, revisions[i]);
        if (revisions[i] != 0) pages.archived = plan->archived;
        *out = *out || key_pages_peek(&pages) != NULL;
        good = !pages.failed || session_error(session) == ERR_DENIED;
        key_pages_free(&pages);
    }
    return good;
}

static bool inspect_namespace(struct undo_plan *plan, struct session *session, struct undo_kubernetes_facts *out)
{
    struct bytes key = join_key(plan, plan->api_prefix, KUBERNETES_NAMESPACES, plan->namespace_name);
    struct object_version version;
    if (!read_version(plan, session, key, plan->then, &version)) return false;
    if (!version.exists) out->namespace_state = NAMESPACE_DID_NOT_EXIST;
    if (!version.metadata.is_marked) return true;

    out->namespace_state = NAMESPACE_WAS_TERMINATING;
    out->deletion_s = version.metadata.deletion_s;
    /* Go back from version to version. The history may end before the mark does. */
    for (store_revision before = plan->then + 1; version.metadata.is_marked;) {
        if (version.mod_revision <= 1 || version.mod_revision > before) return true;
        before = version.mod_revision - 1;
        if (!read_version(plan, session, key, before, &version)) return true;
        if (version.exists && !version.metadata.is_marked) out->last_good_revision = before;
    }
    return true;
}

bool undo_kubernetes_inspect(struct undo_plan *plan, struct session *session, struct undo_kubernetes_facts *out)
{
    *out = (struct undo_kubernetes_facts){.namespace_state = NAMESPACE_EXISTED};
    if (plan->api_prefix.size == 0) return inspect_for_openshift(plan, session, false, &out->is_openshift);

    struct object_version then, now;
    if (!read_system_namespace(plan, session, plan->api_prefix, &then, &now)) return false;
    bool has_uids = then.metadata.is_readable && now.metadata.is_readable;
    out->is_other_cluster = then.exists != now.exists || (has_uids && strcmp(then.metadata.uid, now.metadata.uid) != 0);
    out->is_before_cluster = now.exists && !then.exists;

    if (!inspect_for_openshift(plan, session, !now.exists, &out->is_openshift)) return false;
    return plan->namespace_name == NULL || inspect_namespace(plan, session, out);
}

/* ---- the pause ---- */

bool undo_kubernetes_await_pause(struct undo_plan *plan, struct session *session, enum undo_pause *out)
{
    struct object_version lease;
    plan->guard_key = join_key(plan, plan->api_prefix, KUBERNETES_CONTROLLERS_LEASE, "");
    if (!read_version(plan, session, plan->guard_key, 0, &lease)) return false;
    plan->guard_revision = lease.mod_revision;
    *out = lease.exists ? UNDO_PAUSE_HOLDS : UNDO_PAUSE_UNKNOWN;
    if (!lease.exists) return true;

    fprintf(stderr, "Checking for %d s that Kubernetes' controllers are paused.\n", UNDO_PAUSE_S);
    time_ns end = session_now(session) + UNDO_PAUSE_S * TIME_NS_PER_S;
    while (*out == UNDO_PAUSE_HOLDS && session_now(session) < end) {
        session_wait(session, session_now(session) + PAUSE_POLL_INTERVAL);
        if (!read_version(plan, session, plan->guard_key, 0, &lease)) return false;
        if (lease.mod_revision != plan->guard_revision) *out = UNDO_PAUSE_LACKING;
    }
    return true;
}

/* ---- the plan ---- */

#define DESCRIBES_PRESENT "they only describe the present"
#define WEBHOOK_NEEDS_PODS "use --exact once the webhook's pods run"

/* The values of undo_step.danger. Each continues a sentence that begins with the key. */
#define DANGER_NEW_CLAIM                                                                                               \
    "is a new claim, so its pod doesn't get the old volume. See 'What doesn't return' in " UNDO_KUBERNETES_GUIDE
#define DANGER_NEW_OBJECT                                                                                              \
    "wasn't written, since it is a new object now, which others may depend on. See 'What doesn't return' "             \
    "in " UNDO_KUBERNETES_GUIDE
#define DANGER_UNREADABLE                                                                                              \
    "has changed, but can't be read, so it may still be marked for deletion. Check it with kubectl before you "        \
    "resume the controllers. --exact brings its old version back"
#define DANGER_TOO_LATE "was already being deleted then. Go back further"
#define DANGER_NO_CLAIM                                                                                                \
    "wasn't written, since Kubernetes may erase a volume without its old claim. Bring back the claim and its "         \
    "namespace first"
#define DANGER_RELEASED                                                                                                \
    "wasn't written, since it had already lost its claim then, so Kubernetes would erase it. Go back further"
#define DANGER_TAKEN                                                                                                   \
    "wasn't written, since it is bound to another claim now. See 'What doesn't return' in " UNDO_KUBERNETES_GUIDE
#define DANGER_LOST_OWNER                                                                                              \
    "doesn't return with its old UID, but owns a claim, so Kubernetes would delete that claim. Keep the controllers "  \
    "paused, and see 'What doesn't return' in " UNDO_KUBERNETES_GUIDE
#define DANGER_UNKNOWN_CLAIM                                                                                           \
    "has its old reclaim policy again, and its claim can't be checked because of encryption. Set it to Retain with "   \
    "kubectl now"

/* The kinds that only --exact brings back, apart from Nodes and volumes. */
static const struct {
    const char *kind, *reason;
} left_out_kinds[] = {
    {"pods/", "their controllers create new pods, and other pods stay gone"},
    {"mutatingwebhookconfigurations/", WEBHOOK_NEEDS_PODS},
    {"validatingwebhookconfigurations/", WEBHOOK_NEEDS_PODS},
    {"events/", "events expire anyway"},
    {"endpointslices/", "Services with a selector get new ones"},
    {"services/endpoints/", "Services with a selector get new ones"},
    {"csistoragecapacities/", DESCRIBES_PRESENT},
    {"ipaddresses/", DESCRIBES_PRESENT},
    {"leasecandidates/", DESCRIBES_PRESENT},
    {"leases/", DESCRIBES_PRESENT},
    {"masterleases/", DESCRIBES_PRESENT},
    {"peerserverleases/", DESCRIBES_PRESENT},
    {"podcertificaterequests/", DESCRIBES_PRESENT},
    {"ranges/", DESCRIBES_PRESENT}, /* the addresses and ports that Services have */
    {"resourceslices/", DESCRIBES_PRESENT},
    {"volumeattachments/", DESCRIBES_PRESENT},
    {"cilium.io/ciliumendpoints/", DESCRIBES_PRESENT},
    {"cilium.io/ciliumendpointslices/", DESCRIBES_PRESENT},
    {"cilium.io/ciliumidentities/", DESCRIBES_PRESENT},
    {"cilium.io/ciliumnodes/", DESCRIBES_PRESENT},
    {"crd.projectcalico.org/blockaffinities/", DESCRIBES_PRESENT},
    {"crd.projectcalico.org/ipamblocks/", DESCRIBES_PRESENT},
    {"crd.projectcalico.org/ipamhandles/", DESCRIBES_PRESENT},
};

/* The values of undo_step.phase. */
enum { PHASE_MARKED_DEFINITIONS = -2, PHASE_MARKED_OBJECTS = -1, PHASE_OTHERS = 0, PHASE_VOLUMES, PHASE_NAMESPACES };

/* What has happened to an object since the target revision. */
enum object_fate {
    FATE_NEW, /* it didn't exist then */
    FATE_WAS_BEING_DELETED,
    FATE_UNCHANGED,
    FATE_CHANGED,    /* it is the same object, and isn't being deleted */
    FATE_UNREADABLE, /* it has changed, and may have any of the fates below */
    FATE_REPLACED,   /* another object has its name */
    FATE_MARKED,
    FATE_MISSING,
};

/* A key at the target revision and now. A version is NULL if the key doesn't exist there. */
struct object_pair {
    const Mvccpb__KeyValue *then, *now;
    struct bytes key;
    struct kubernetes_path path;
    struct kubernetes_metadata old_metadata;
    enum object_fate fate;
};

/* A PersistentVolumeClaim that existed at the target revision. */
struct old_claim {
    char uid[KUBERNETES_UID_BYTES];
    struct bytes key, namespace;
    bool is_chosen;
    bool has_stayed;          /* its key was never deleted, and has the same UID */
    bool will_stay;           /* after the undo it has its old UID, and neither it nor its namespace is being deleted */
    struct bytes final_value; /* the value after the undo, if it is chosen and will stay */
};

/* An object that existed at the target revision, and whose UID will be gone, or going, after the undo. */
struct gone_object {
    char uid[KUBERNETES_UID_BYTES];
    struct bytes key, namespace;
};

struct byte_strings {
    struct bytes *items;
    size_t count, capacity;
};

struct kubernetes_planner {
    struct undo_plan *plan;
    /* The names of the Namespaces and CustomResourceDefinitions that were marked at the target revision. */
    struct byte_strings marked_namespaces, marked_definitions;
    struct byte_strings doomed_namespaces; /* the names of those that may be missing or marked after the undo */
    struct byte_strings other_containers;  /* keys that go into plan->containers only if they have chosen objects */
    struct kubernetes_path *chosen_groups; /* one path for each kind and namespace that has chosen objects */
    size_t chosen_group_count, chosen_group_capacity;
    struct old_claim *claims; /* their keys sort before those of the volumes */
    size_t claim_count, claim_capacity;
    bool has_unreadable_claim;
    struct gone_object *gone_objects; /* only of kinds that may own a claim for good */
    size_t gone_object_count, gone_object_capacity;
    struct byte_strings current_encryption_headers;
};

struct kubernetes_path undo_kubernetes_path(const struct undo_plan *plan, struct bytes key)
{
    size_t size = plan->api_prefix.size;
    if (!bytes_has_prefix(key, plan->api_prefix)) return (struct kubernetes_path){.name = key};
    return kubernetes_split_path(bytes_of(key.data + size, key.size - size));
}

static bool byte_strings_contain(const struct byte_strings *strings, struct bytes wanted)
{
    for (size_t i = 0; i < strings->count; i++) {
        if (bytes_equal(strings->items[i], wanted)) return true;
    }
    return false;
}

static void byte_strings_add(struct byte_strings *strings, struct undo_plan *plan, struct bytes added)
{
    if (byte_strings_contain(strings, added)) return;
    struct bytes copy = undo_plan_copy(plan, added);
    MEM_APPEND(strings->items, strings->count, strings->capacity, copy);
}

/* Collects the names of the objects of one kind that were marked at the target revision. */
static bool collect_marked_names(struct undo_plan *plan, struct session *session, const char *kind,
                                 struct byte_strings *out)
{
    struct key_pages pages = key_pages_of(session, join_key(plan, plan->api_prefix, kind, ""), plan->then);
    pages.archived = plan->archived;
    for (const Mvccpb__KeyValue *version; (version = key_pages_peek(&pages)) != NULL; key_pages_advance(&pages)) {
        if (kubernetes_read_metadata(proto_bytes(version->value)).is_marked)
            byte_strings_add(out, plan, undo_kubernetes_path(plan, proto_bytes(version->key)).name);
    }
    bool good = !pages.failed;
    key_pages_free(&pages);
    return good;
}

static bool was_being_deleted(const struct kubernetes_planner *planner, const struct object_pair *pair)
{
    if (pair->old_metadata.is_marked) return true;
    if (planner->plan->is_exact) return false;

    for (size_t i = 0; i < planner->marked_definitions.count; i++) {
        if (kubernetes_is_defined_by(&pair->path, planner->marked_definitions.items[i])) return true;
    }
    return byte_strings_contain(&planner->marked_namespaces, pair->path.namespace);
}

static bool has_same_value(const struct object_pair *pair)
{
    return pair->then != NULL && pair->now != NULL &&
           bytes_equal(proto_bytes(pair->then->value), proto_bytes(pair->now->value));
}

static enum object_fate fate_of(const struct kubernetes_planner *planner, const struct object_pair *pair)
{
    if (pair->then == NULL) return FATE_NEW;
    if (was_being_deleted(planner, pair)) return FATE_WAS_BEING_DELETED;
    if (pair->now == NULL) return FATE_MISSING;
    if (has_same_value(pair)) return FATE_UNCHANGED;

    struct kubernetes_metadata current = kubernetes_read_metadata(proto_bytes(pair->now->value));
    if (!pair->old_metadata.is_readable || !current.is_readable) return FATE_UNREADABLE;
    if (strcmp(pair->old_metadata.uid, current.uid) != 0) return FATE_REPLACED;
    return current.is_marked ? FATE_MARKED : FATE_CHANGED;
}

static bool is_lost(const struct object_pair *pair)
{
    return pair->fate == FATE_MISSING || pair->fate == FATE_MARKED;
}

static bool is_chosen(const struct undo_plan *plan, const struct object_pair *pair)
{
    if (plan->namespace_name != NULL)
        return kubernetes_is_in_namespace(&pair->path, bytes_of_string(plan->namespace_name));
    return (plan->is_exact ? bytes_equal : bytes_has_prefix)(pair->key, plan->prefix);
}

/* Returns NULL unless the kind is in left_out_kinds. */
static const char *reason_to_leave_out(const struct kubernetes_path *path)
{
    for (size_t i = 0; i < ARRAY_COUNT(left_out_kinds); i++) {
        if (kubernetes_has_kind(path, left_out_kinds[i].kind)) return left_out_kinds[i].reason;
    }
    return NULL;
}

static bool is_container(const struct kubernetes_path *path)
{
    return kubernetes_has_kind(path, KUBERNETES_NAMESPACES) || kubernetes_has_kind(path, KUBERNETES_DEFINITIONS);
}

/* Returns true if the plan gives the object its old value, unless its kind has a rule against that. */
static bool is_reverted(const struct undo_plan *plan, const struct object_pair *pair)
{
    if (!is_chosen(plan, pair)) return false;
    if (is_lost(pair)) return true;
    if (plan->only_deleted) return false;
    if (pair->fate == FATE_REPLACED) return plan->is_exact && is_container(&pair->path);
    return pair->fate == FATE_CHANGED || pair->fate == FATE_UNREADABLE;
}

/* ---- containers ---- */

static void remember_container(struct kubernetes_planner *planner, const struct object_pair *pair)
{
    struct undo_plan *plan = planner->plan;
    if (is_reverted(plan, pair)) return;

    bool is_doomed = pair->now == NULL || pair->fate == FATE_UNREADABLE ||
                     kubernetes_read_metadata(proto_bytes(pair->now->value)).is_marked;
    if (is_doomed && kubernetes_has_kind(&pair->path, KUBERNETES_NAMESPACES))
        byte_strings_add(&planner->doomed_namespaces, plan, pair->path.name);

    if (is_chosen(plan, pair) && pair->fate != FATE_WAS_BEING_DELETED) {
        struct bytes key = undo_plan_copy(plan, pair->key);
        MEM_APPEND(plan->containers, plan->container_count, plan->container_capacity, key);
    } else {
        byte_strings_add(&planner->other_containers, plan, pair->key);
    }
}

static void remember_chosen_group(struct kubernetes_planner *planner, const struct object_pair *pair)
{
    if (planner->chosen_group_count > 0) {
        const struct kubernetes_path *last = &planner->chosen_groups[planner->chosen_group_count - 1];
        if (bytes_equal(last->kind, pair->path.kind) && bytes_equal(last->namespace, pair->path.namespace)) return;
    }
    struct kubernetes_path path = undo_kubernetes_path(planner->plan, undo_plan_copy(planner->plan, pair->key));
    MEM_APPEND(planner->chosen_groups, planner->chosen_group_count, planner->chosen_group_capacity, path);
}

/* Adds the container to plan->containers if it has chosen objects. This must wait until all keys were seen, because
   objects may sort before their container. */
static void require_container_if_used(const struct kubernetes_planner *planner, struct bytes key)
{
    struct undo_plan *plan = planner->plan;
    struct kubernetes_path container = undo_kubernetes_path(plan, key);
    bool is_namespace = kubernetes_has_kind(&container, KUBERNETES_NAMESPACES);
    for (size_t i = 0; i < planner->chosen_group_count; i++) {
        const struct kubernetes_path *group = &planner->chosen_groups[i];
        if (is_namespace ? bytes_equal(group->namespace, container.name)
                         : kubernetes_is_defined_by(group, container.name)) {
            MEM_APPEND(plan->containers, plan->container_count, plan->container_capacity, key);
            return;
        }
    }
}

bool undo_kubernetes_find_lost_container(const struct undo_plan *plan, struct session *session, struct bytes *out)
{
    *out = bytes_of(NULL, 0);
    for (size_t i = 0; i < plan->container_count && out->size == 0; i++) {
        struct object_version now;
        if (!read_version(plan, session, plan->containers[i], 0, &now)) return false;
        if (!now.exists || now.metadata.is_marked) *out = plan->containers[i];
    }
    return true;
}

/* ---- claims and volumes ---- */

static void remember_claim(struct kubernetes_planner *planner, const struct object_pair *pair)
{
    planner->has_unreadable_claim |= !pair->old_metadata.is_readable;
    if (!pair->old_metadata.is_readable) return;

    bool is_intact = pair->fate == FATE_UNCHANGED || pair->fate == FATE_CHANGED;
    bool is_same_object = is_intact || pair->fate == FATE_MARKED;
    struct old_claim claim = {
        .key = undo_plan_copy(planner->plan, pair->key),
        .namespace = undo_plan_copy(planner->plan, pair->path.namespace),
        .is_chosen = is_chosen(planner->plan, pair),
        .has_stayed = is_same_object && pair->now->create_revision == pair->then->create_revision,
        .will_stay = (is_intact || is_reverted(planner->plan, pair)) &&
                     !byte_strings_contain(&planner->doomed_namespaces, pair->path.namespace),
    };
    memcpy(claim.uid, pair->old_metadata.uid, sizeof claim.uid);
    if (claim.is_chosen && claim.will_stay) {
        const Mvccpb__KeyValue *final = is_reverted(planner->plan, pair) ? pair->then : pair->now;
        claim.final_value = undo_plan_copy(planner->plan, proto_bytes(final->value));
    }
    MEM_APPEND(planner->claims, planner->claim_count, planner->claim_capacity, claim);
}

static bool value_contains(struct bytes value, const char *text)
{
    return value.size > 0 && memmem(value.data, value.size, text, strlen(text)) != NULL;
}

static void remember_if_gone(struct kubernetes_planner *planner, const struct object_pair *pair)
{
    bool is_gone = is_lost(pair) || pair->fate == FATE_REPLACED || pair->fate == FATE_WAS_BEING_DELETED;
    if (!is_gone || !pair->old_metadata.is_readable || is_reverted(planner->plan, pair)) return;

    struct gone_object object = {.key = undo_plan_copy(planner->plan, pair->key)};
    object.namespace = undo_kubernetes_path(planner->plan, object.key).namespace;
    memcpy(object.uid, pair->old_metadata.uid, sizeof object.uid);
    MEM_APPEND(planner->gone_objects, planner->gone_object_count, planner->gone_object_capacity, object);
}

/* Returns true if a chosen claim has the object's UID, as it does if the object owns it. An owner is in the namespace of
   its claim, or in none. */
static bool owns_chosen_claim(const struct kubernetes_planner *planner, const struct gone_object *object)
{
    for (size_t i = 0; i < planner->claim_count; i++) {
        const struct old_claim *claim = &planner->claims[i];
        if (object->namespace.size > 0 && !bytes_equal(object->namespace, claim->namespace)) continue;
        if (value_contains(claim->final_value, object->uid)) return true;
    }
    return false;
}

static void leave_out_writes(struct undo_plan *plan, const char *reason)
{
    for (size_t i = 0; i < plan->count; i++) {
        if (!undo_step_writes(&plan->steps[i])) continue;
        plan->steps[i].action = UNDO_LEFT_OUT;
        plan->steps[i].reason = reason;
    }
}

/* The garbage collector deletes a claim whose owner is gone, even if a new object has the owner's name. This must wait
   until all keys were seen, because an owner may sort before or after its claim. */
static void flag_lost_owners(const struct kubernetes_planner *planner)
{
    struct undo_plan *plan = planner->plan;
    size_t sorted_count = plan->count, next = 0; /* the steps and the objects are both in the order of their keys */
    for (size_t i = 0; i < planner->gone_object_count; i++) {
        const struct gone_object *object = &planner->gone_objects[i];
        if (!owns_chosen_claim(planner, object)) continue;

        while (next < sorted_count && bytes_compare(plan->steps[next].key, object->key) < 0) next++;
        bool is_listed = next < sorted_count && bytes_equal(plan->steps[next].key, object->key);
        (is_listed ? &plan->steps[next] : undo_plan_list(plan, object->key, UNDO_OUTSIDE))->danger = DANGER_LOST_OWNER;

        /* The only chosen key is that claim, and nothing ensures that the controllers are paused. */
        if (plan->is_exact) leave_out_writes(plan, "its owner isn't back");
    }
    undo_plan_sort_by_key(plan);
}

/* Returns the claim that the volume was bound to at the target revision, or NULL. A volume refers to its claim by UID.
   No other text equals a UID, so searching for it needs no knowledge of the volume's fields. */
static const struct old_claim *claim_of_volume(const struct kubernetes_planner *planner, const struct object_pair *pair)
{
    for (size_t i = 0; i < planner->claim_count; i++) {
        const struct old_claim *claim = &planner->claims[i];
        if (value_contains(proto_bytes(pair->then->value), claim->uid)) return claim;
    }
    return NULL;
}

/* Lists a volume that the user wants back, but that another claim has bound since. Writing it would give the disk to
   both. Returns false, and plans nothing, for any other volume. */
static bool plan_if_volume_is_taken(struct kubernetes_planner *planner, const struct object_pair *pair)
{
    if (pair->fate != FATE_CHANGED && pair->fate != FATE_REPLACED && pair->fate != FATE_MARKED) return false;
    struct bytes value = proto_bytes(pair->now->value);
    if (!value_contains(value, "PersistentVolumeClaim")) return false;

    struct undo_plan *plan = planner->plan;
    const struct old_claim *claim = claim_of_volume(planner, pair);
    if (claim != NULL && value_contains(value, claim->uid)) return false;
    bool is_wanted =
        (plan->is_exact && is_chosen(plan, pair)) || (claim != NULL && claim->is_chosen && claim->will_stay);
    if (!is_wanted) return false;

    struct undo_step *step = undo_plan_list(plan, pair->key, UNDO_LEFT_OUT);
    step->reason = "another claim has it now";
    step->danger = DANGER_TAKEN;
    return true;
}

static void plan_lost_volume(struct kubernetes_planner *planner, const struct object_pair *pair)
{
    struct undo_plan *plan = planner->plan;
    const struct old_claim *claim = claim_of_volume(planner, pair);
    bool is_volume_chosen = is_chosen(plan, pair);

    struct undo_step *step;
    if (pair->fate == FATE_MARKED && is_volume_chosen && claim != NULL && claim->has_stayed && claim->will_stay) {
        step = undo_plan_key(plan, pair->then, pair->now);
        step->phase = PHASE_VOLUMES;
        step->cancels_deletion = true;
    } else if (is_volume_chosen || (claim != NULL && claim->is_chosen)) {
        step = undo_plan_list(plan, pair->key, pair->fate == FATE_MISSING ? UNDO_VANISHED_VOLUME : UNDO_MARKED_VOLUME);
    } else {
        step = undo_plan_list(plan, pair->key, UNDO_OUTSIDE);
    }
    if (claim != NULL) step->claim_key = claim->key;
}

/* For a volume whose claim was already gone at the target revision: returns true if it may still refer to that claim,
   and have the policy Delete. Its driver would then erase it at once. */
static bool may_await_erasure(const struct object_pair *pair)
{
    struct bytes value = proto_bytes(pair->then->value);
    return value_contains(value, "PersistentVolumeClaim") && value_contains(value, "Delete");
}

/* The user vouches that the disk exists, so the claim may have been gone for a while. But it must be back. */
static void plan_exact_volume(struct kubernetes_planner *planner, const struct object_pair *pair)
{
    const struct old_claim *claim = claim_of_volume(planner, pair);
    bool may_hide_claim = !pair->old_metadata.is_readable || planner->has_unreadable_claim;
    struct undo_step *step;
    if (claim == NULL && !may_hide_claim && may_await_erasure(pair)) {
        step = undo_plan_list(planner->plan, pair->key, UNDO_LEFT_OUT);
        step->reason = "its claim was already gone";
        step->danger = DANGER_RELEASED;
    } else if (claim != NULL ? claim->will_stay : pair->fate != FATE_MARKED) {
        step = undo_plan_key(planner->plan, pair->then, pair->now);
        step->cancels_deletion = pair->fate == FATE_MARKED;
        if (claim == NULL && may_hide_claim) step->danger = DANGER_UNKNOWN_CLAIM;
    } else {
        step = undo_plan_list(planner->plan, pair->key, UNDO_LEFT_OUT);
        step->reason = "its claim isn't back";
        step->danger = DANGER_NO_CLAIM;
    }
    if (claim != NULL) step->claim_key = claim->key;
}

/* ---- other objects ---- */

static void plan_write(struct undo_plan *plan, const struct object_pair *pair)
{
    struct undo_step *step = undo_plan_key(plan, pair->then, pair->now);
    if (step == NULL) return;

    step->cancels_deletion = pair->fate == FATE_MARKED;
    if (step->cancels_deletion) {
        bool is_definition = kubernetes_has_kind(&pair->path, KUBERNETES_DEFINITIONS);
        step->phase = is_definition ? PHASE_MARKED_DEFINITIONS : PHASE_MARKED_OBJECTS;
    } else if (pair->fate == FATE_MISSING && kubernetes_has_kind(&pair->path, KUBERNETES_NAMESPACES)) {
        step->phase = PHASE_NAMESPACES;
    }
}

/* Returns true for the kinds whose deletion takes data with it. */
static bool holds_data(const struct kubernetes_path *path)
{
    return is_container(path) || kubernetes_has_kind(path, KUBERNETES_CLAIMS) ||
           kubernetes_has_kind(path, KUBERNETES_VOLUMES);
}

/* Plans an object that stays as it is, although another one had its name at the target revision. */
static void plan_replacement(struct undo_plan *plan, const struct object_pair *pair)
{
    struct undo_step *step = undo_plan_list(plan, pair->key, UNDO_OTHER_UID);
    if (kubernetes_has_kind(&pair->path, KUBERNETES_CLAIMS)) {
        step->danger = DANGER_NEW_CLAIM;
    } else if (plan->is_exact) {
        step->danger = DANGER_NEW_OBJECT;
    }
}

/* Plans an object that isn't lost, for the rule that brings back only lost ones. */
static void plan_surviving_object(struct undo_plan *plan, const struct object_pair *pair)
{
    const struct kubernetes_path *path = &pair->path;
    if (pair->fate == FATE_UNREADABLE && path->kind.size > 0) {
        undo_plan_list(plan, pair->key, UNDO_UNREADABLE)->danger = holds_data(path) ? DANGER_UNREADABLE : NULL;
    } else if (pair->fate == FATE_NEW && kubernetes_read_metadata(proto_bytes(pair->now->value)).is_marked) {
        undo_plan_list(plan, pair->key, UNDO_TOO_NEW);
    } else {
        plan->kept_change_count += pair->fate == FATE_CHANGED;
        plan->unchanged_count++;
    }
}

static void plan_chosen_object(struct undo_plan *plan, const struct object_pair *pair)
{
    bool stands_for_hardware =
        kubernetes_has_kind(&pair->path, KUBERNETES_NODES) || kubernetes_has_kind(&pair->path, KUBERNETES_VOLUMES);
    bool needs_exact = stands_for_hardware && !plan->is_exact && pair->fate != FATE_MARKED;

    if (pair->fate == FATE_WAS_BEING_DELETED) {
        undo_plan_list(plan, pair->key, UNDO_WAS_BEING_DELETED)->danger = plan->is_exact ? DANGER_TOO_LATE : NULL;
    } else if (pair->fate == FATE_REPLACED && !is_reverted(plan, pair)) {
        plan_replacement(plan, pair);
    } else if (pair->fate == FATE_UNCHANGED || (plan->only_deleted && !is_lost(pair))) {
        plan_surviving_object(plan, pair);
    } else if (needs_exact) {
        undo_plan_list(plan, pair->key, UNDO_LEFT_OUT)->reason = "only --exact changes a Node or a volume";
    } else if (pair->fate == FATE_NEW && holds_data(&pair->path) && !plan->is_exact) {
        undo_plan_list(plan, pair->key, UNDO_LEFT_OUT)->reason = "it is new, but only --exact deletes this kind";
    } else {
        plan_write(plan, pair);
    }
}

static void plan_object(struct kubernetes_planner *planner, struct object_pair *pair)
{
    struct undo_plan *plan = planner->plan;
    bool chosen = is_chosen(plan, pair), is_claim = kubernetes_has_kind(&pair->path, KUBERNETES_CLAIMS);
    const char *reason = plan->is_exact && chosen ? NULL : reason_to_leave_out(&pair->path);
    bool may_be_lost = pair->then != NULL && !has_same_value(pair);
    if (!chosen && (reason != NULL || !(may_be_lost || holds_data(&pair->path))))
        return; /* saves parsing most values */

    if (pair->then != NULL) pair->old_metadata = kubernetes_read_metadata(proto_bytes(pair->then->value));
    pair->fate = fate_of(planner, pair);
    if (pair->then != NULL && is_claim) remember_claim(planner, pair);
    if (pair->then != NULL && is_container(&pair->path)) remember_container(planner, pair);

    bool was_alive = pair->fate != FATE_NEW && pair->fate != FATE_WAS_BEING_DELETED;
    if (chosen && was_alive && reason == NULL) remember_chosen_group(planner, pair);

    /* A claim that belongs to a pod is meant to go with it. */
    bool is_volume = kubernetes_has_kind(&pair->path, KUBERNETES_VOLUMES);
    if (reason == NULL && !is_claim && !is_volume) remember_if_gone(planner, pair);
    if (is_volume && plan_if_volume_is_taken(planner, pair)) return;

    if (reason != NULL) {
        bool would_change = is_lost(pair) || (!plan->only_deleted && !has_same_value(pair));
        if (would_change) undo_plan_list(plan, pair->key, UNDO_LEFT_OUT)->reason = reason;
    } else if (is_volume && plan->is_exact && is_reverted(plan, pair)) {
        plan_exact_volume(planner, pair);
    } else if (is_volume && is_lost(pair)) {
        plan_lost_volume(planner, pair);
    } else if (chosen) {
        plan_chosen_object(plan, pair);
    } else if (is_lost(pair)) {
        undo_plan_list(plan, pair->key, UNDO_OUTSIDE);
    } else if (is_volume && pair->fate == FATE_REPLACED) {
        /* A chosen claim binds to the new volume by its name, whatever is on that disk now. */
        const struct old_claim *claim = claim_of_volume(planner, pair);
        if (claim != NULL && claim->is_chosen) undo_plan_list(plan, pair->key, UNDO_OTHER_UID)->claim_key = claim->key;
    } else if (pair->fate == FATE_UNREADABLE && holds_data(&pair->path) && !plan->is_exact) {
        /* It isn't chosen, but chosen objects may depend on it. An encrypted volume doesn't even tell its claim. */
        undo_plan_list(plan, pair->key, UNDO_UNREADABLE)->danger = DANGER_UNREADABLE;
    }
}

static void plan_any_key(struct kubernetes_planner *planner, const Mvccpb__KeyValue *then, const Mvccpb__KeyValue *now)
{
    struct undo_plan *plan = planner->plan;
    struct object_pair pair = {.then = then, .now = now, .key = proto_bytes(then != NULL ? then->key : now->key)};
    undo_plan_compare_histories(plan, then, now);
    if (!bytes_has_prefix(pair.key, plan->api_prefix)) {
        undo_plan_ordinary_key(plan, then, now);
        return;
    }

    struct bytes header = now != NULL ? kubernetes_encryption_header(proto_bytes(now->value)) : bytes_of(NULL, 0);
    if (header.size > 0) byte_strings_add(&planner->current_encryption_headers, plan, header);

    pair.path = undo_kubernetes_path(plan, pair.key);
    plan_object(planner, &pair);
}

static void flag_unknown_encryption_keys(const struct kubernetes_planner *planner)
{
    for (size_t i = 0; i < planner->plan->count; i++) {
        struct undo_step *step = &planner->plan->steps[i];
        struct bytes header = kubernetes_encryption_header(step->value);
        step->has_unknown_encryption_key =
            header.size > 0 && !byte_strings_contain(&planner->current_encryption_headers, header);
    }
}

bool undo_kubernetes_build(struct undo_plan *plan, struct session *session)
{
    struct kubernetes_planner planner = {.plan = plan};
    bool good = collect_marked_names(plan, session, KUBERNETES_NAMESPACES, &planner.marked_namespaces) &&
                collect_marked_names(plan, session, KUBERNETES_DEFINITIONS, &planner.marked_definitions);

    struct bytes wider = plan->prefix.size < plan->api_prefix.size ? plan->prefix : plan->api_prefix;
    struct key_pages then = key_pages_of(session, wider, plan->then), now = key_pages_of(session, wider, 0);
    then.archived = plan->archived;
    const Mvccpb__KeyValue *old, *present;
    while (good && key_pages_next_pair(&then, &now, &old, &present)) {
        key_pages_report(&then, &now, cli_observer(), "planning");
        plan_any_key(&planner, old, present);
    }
    observer_progress_end(cli_observer());
    plan->cluster_id = now.cluster_id;
    plan->now = now.revision;
    good = good && !then.failed && !now.failed;
    flag_unknown_encryption_keys(&planner);
    flag_lost_owners(&planner);
    for (size_t i = 0; i < planner.other_containers.count; i++)
        require_container_if_used(&planner, planner.other_containers.items[i]);

    key_pages_free(&then);
    key_pages_free(&now);
    mem_free(planner.marked_namespaces.items);
    mem_free(planner.marked_definitions.items);
    mem_free(planner.current_encryption_headers.items);
    mem_free(planner.doomed_namespaces.items);
    mem_free(planner.other_containers.items);
    mem_free(planner.chosen_groups);
    mem_free(planner.claims);
    mem_free(planner.gone_objects);
    return good && undo_plan_check_leases(plan, session);
}
