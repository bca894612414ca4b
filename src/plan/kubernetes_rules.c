#include "plan/kubernetes_rules.h"

#define DESCRIBES_PRESENT "they only describe the present"
#define WEBHOOK_NEEDS_PODS "use --exact once the webhook's pods run"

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

/* The values of key_step.phase. */
enum { PHASE_MARKED_DEFINITIONS = -2, PHASE_MARKED_OBJECTS = -1, PHASE_OTHERS = 0, PHASE_VOLUMES, PHASE_NAMESPACES };

const char *kubernetes_reason_to_leave_out(const struct kubernetes_path *path)
{
    for (size_t i = 0; i < ARRAY_COUNT(left_out_kinds); i++) {
        if (kubernetes_has_kind(path, left_out_kinds[i].kind)) return left_out_kinds[i].reason;
    }
    return NULL;
}

/* Returns true if the plan gives the object its old value, unless its kind has a rule against that. */
static bool is_reverted(const struct key_plan *plan, const struct undo_object *object)
{
    if (!object->is_chosen) return false;
    if (undo_object_is_lost(object)) return true;
    if (plan->only_deleted) return false;
    if (object->fate == FATE_REPLACED) return plan->is_exact && kubernetes_is_container(&object->path);
    return object->fate == FATE_CHANGED || object->fate == FATE_UNREADABLE;
}

static struct key_step *list_unreadable(struct key_plan *plan, const struct undo_object *object)
{
    const struct kubernetes_object *then = object->then.object, *now = object->now.object;
    struct key_step *step = key_plan_list(plan, object->key, UNDO_UNREADABLE);
    step->is_unchecked = true;
    step->format = now != NULL && !now->is_readable ? now->format : then->format;
    return step;
}

/* `then` is the version to write. */
static struct key_step *plan_write(struct key_plan *plan, const struct undo_object *object,
                                   const Mvccpb__KeyValue *then)
{
    struct key_step *step = key_plan_key(plan, then, object->now.stored);
    if (step == NULL) return NULL;

    if (then != NULL && !object->then.object->is_readable) {
        step->is_unchecked = true;
        step->format = object->then.object->format;
    }
    step->cancels_deletion = object->fate == FATE_MARKED;
    if (kubernetes_has_kind(&object->path, KUBERNETES_VOLUMES)) {
        step->phase = PHASE_VOLUMES;
    } else if (step->cancels_deletion) {
        bool is_definition = kubernetes_has_kind(&object->path, KUBERNETES_DEFINITIONS);
        step->phase = is_definition ? PHASE_MARKED_DEFINITIONS : PHASE_MARKED_OBJECTS;
    } else if (object->fate == FATE_MISSING && kubernetes_has_kind(&object->path, KUBERNETES_NAMESPACES)) {
        step->phase = PHASE_NAMESPACES;
    }
    return step;
}

/* ---- volumes ---- */

static bool have_same_text(struct bytes a, struct bytes b)
{
    return (a.data == NULL) == (b.data == NULL) && bytes_equal(a, b);
}

/* Appends the value with which a volume returns. Returns false if it can't be read or edited. */
static bool append_returning_volume(const struct undo_object *object, struct buffer *out)
{
    const struct kubernetes_object *then = object->then.object, *now = object->now.object;
    if (!then->is_readable || (now != NULL && !now->is_readable)) return false;

    bool is_exposed = kubernetes_volume_is_exposed(&then->volume);
    struct bytes value = proto_bytes(object->then.stored->value);
    struct bytes old_policy = now != NULL  ? now->volume.old_policy
                              : is_exposed ? then->volume.policy
                                           : then->volume.old_policy;
    if (is_exposed || !have_same_text(old_policy, then->volume.old_policy))
        return kubernetes_retain_volume(value, old_policy, out);

    buffer_append(out, value.data, value.size);
    return true;
}

/* Returns true if a chosen volume differs from its old version only by being protected. */
static bool is_only_protected(const struct undo_object *object)
{
    struct buffer value = {0};
    bool is_same = object->fate == FATE_CHANGED && append_returning_volume(object, &value) &&
                   bytes_equal(buffer_bytes(&value), proto_bytes(object->now.stored->value));
    buffer_free(&value);
    return is_same;
}

static struct key_step *plan_volume_write(struct key_plan *plan, const struct undo_object *object)
{
    struct buffer value = {0};
    Mvccpb__KeyValue then = *object->then.stored;
    bool is_editable = append_returning_volume(object, &value);
    then.value = proto_binary(buffer_bytes(&value));
    struct key_step *step = is_editable ? plan_write(plan, object, &then) : list_unreadable(plan, object);
    buffer_free(&value);
    return step;
}

/* Returns the claim that the volume was bound to at the target revision, or NULL. */
static const struct undo_object *old_claim_of(const struct object_table *table, const struct undo_object *volume)
{
    const struct undo_object *claim = object_table_claim_of(table, volume->then.object);
    if (claim == NULL || claim->then.object == NULL) return NULL;

    const struct kubernetes_object *then = claim->then.object;
    return !then->is_readable || bytes_equal(then->uid, volume->then.object->volume.claim_uid) ? claim : NULL;
}

static bool has_existed_all_along(const struct undo_object *claim)
{
    return claim != NULL && claim->now.stored != NULL &&
           claim->now.stored->create_revision == claim->then.stored->create_revision;
}

/* Returns false, and plans nothing, if the rules for other objects apply. */
static bool plan_volume(struct key_plan *plan, const struct object_table *table, const struct undo_object *object)
{
    const struct undo_object *claim = old_claim_of(table, object);
    bool is_wanted = object->is_chosen || (claim != NULL && claim->is_chosen);
    bool cancels_deletion = object->fate == FATE_MARKED && object->is_chosen && has_existed_all_along(claim);

    struct key_step *step;
    if (cancels_deletion || (plan->is_exact && is_reverted(plan, object))) {
        step = plan_volume_write(plan, object);
    } else if (is_wanted && undo_object_is_lost(object)) {
        step =
            key_plan_list(plan, object->key, object->fate == FATE_MISSING ? UNDO_VANISHED_VOLUME : UNDO_MARKED_VOLUME);
    } else if (is_wanted && object->fate == FATE_REPLACED) {
        /* A claim binds to the new volume by its name, whatever is on that disk now. */
        step = key_plan_list(plan, object->key, UNDO_OTHER_UID);
    } else if (object->is_chosen &&
               (is_only_protected(object) || (plan->only_deleted && object->fate == FATE_CHANGED))) {
        plan->unchanged_count++;
        return true;
    } else {
        return false;
    }
    if (step != NULL && claim != NULL) step->claim_key = key_plan_copy(plan, claim->key);
    return true;
}

/* ---- other objects ---- */

/* Plans an object that isn't lost, for the rule that brings back only lost ones. */
static void plan_surviving_object(struct key_plan *plan, const struct undo_object *object)
{
    if (object->fate == FATE_UNREADABLE && object->path.kind.size > 0) {
        list_unreadable(plan, object);
    } else if (object->fate == FATE_NEW && object->now.object->is_marked) {
        key_plan_list(plan, object->key, UNDO_TOO_NEW);
    } else {
        plan->kept_change_count += object->fate == FATE_CHANGED;
        plan->unchanged_count++;
    }
}

static void plan_chosen_object(struct key_plan *plan, const struct undo_object *object)
{
    bool stands_for_hardware =
        kubernetes_has_kind(&object->path, KUBERNETES_NODES) || kubernetes_has_kind(&object->path, KUBERNETES_VOLUMES);
    bool needs_exact = stands_for_hardware && !plan->is_exact && object->fate != FATE_MARKED;
    bool is_new_volume = object->fate == FATE_NEW && kubernetes_has_kind(&object->path, KUBERNETES_VOLUMES);

    if (object->fate == FATE_WAS_BEING_DELETED) {
        key_plan_list(plan, object->key, UNDO_WAS_BEING_DELETED);
    } else if (object->fate == FATE_REPLACED && !is_reverted(plan, object)) {
        key_plan_list(plan, object->key, UNDO_OTHER_UID);
    } else if (object->fate == FATE_UNCHANGED || (plan->only_deleted && !undo_object_is_lost(object))) {
        plan_surviving_object(plan, object);
    } else if (needs_exact) {
        key_plan_list(plan, object->key, UNDO_LEFT_OUT)->reason = "only --exact changes a Node or a volume";
    } else if (object->fate == FATE_NEW && kubernetes_holds_data(&object->path) && !plan->is_exact) {
        key_plan_list(plan, object->key, UNDO_LEFT_OUT)->reason = "it is new, but only --exact deletes this kind";
    } else if (is_new_volume && !object->now.object->is_readable) {
        list_unreadable(plan, object);
    } else {
        plan_write(plan, object, object->then.stored);
    }
}

static void plan_object(struct key_plan *plan, const struct object_table *table, const struct undo_object *object)
{
    const char *reason = plan->is_exact && object->is_chosen ? NULL : kubernetes_reason_to_leave_out(&object->path);
    if (reason != NULL) {
        bool would_change = undo_object_is_lost(object) || (!plan->only_deleted && !object->has_same_value);
        if (object->is_chosen && would_change) key_plan_list(plan, object->key, UNDO_LEFT_OUT)->reason = reason;
        return;
    }
    if (kubernetes_has_kind(&object->path, KUBERNETES_VOLUMES) && plan_volume(plan, table, object)) return;

    if (object->is_chosen) {
        plan_chosen_object(plan, object);
    } else if (undo_object_is_lost(object)) {
        key_plan_list(plan, object->key, UNDO_OUTSIDE);
    } else if (object->fate == FATE_UNREADABLE && kubernetes_holds_data(&object->path) && !plan->is_exact) {
        list_unreadable(plan, object); /* chosen objects may depend on it */
    }
}

void kubernetes_plan_objects(struct key_plan *plan, const struct object_table *table)
{
    for (size_t i = 0; i < table->count; i++) plan_object(plan, table, &table->objects[i]);
}
