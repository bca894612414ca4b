#include "plan/result_judge.h"

#include <stdlib.h>

#include "base/mem.h"
#include "plan/kubernetes_rules.h"
#include "plan/object_lifetime.h"

struct judge {
    const struct object_table *table;
    struct object_lifetimes *lifetimes;
    struct undo_verdict *verdict;
};

enum problem_weight problem_weight_of(enum problem_type type)
{
    if (type >= PROBLEM_STAYS_RELEASED) return PROBLEM_NOTE;
    return type >= PROBLEM_VANISHED_VOLUME ? PROBLEM_SHORTFALL : PROBLEM_REJECTION;
}

static void add_problem(const struct judge *judge, struct undo_problem problem)
{
    MEM_APPEND(judge->verdict->problems, judge->verdict->count, judge->verdict->capacity, problem);
}

static void add_pair(const struct judge *judge, enum problem_type type, const struct undo_object *subject,
                     const struct undo_object *other)
{
    add_problem(judge, (struct undo_problem){.type = type, .subject = subject, .other = other});
}

/* Returns true for a chosen object that was alive at the target revision, and of a kind that returns. */
static bool is_wanted(const struct judge *judge, const struct undo_object *object)
{
    if (!object->is_chosen || object->fate == FATE_NEW || object->fate == FATE_WAS_BEING_DELETED) return false;
    return judge->table->plan->is_exact || kubernetes_reason_to_leave_out(&object->path) == NULL;
}

/* Returns true if the key was written with its old value, or created again with its old UID. Only an undo does that. */
static bool has_returned(const struct judge *judge, const struct undo_object *object)
{
    const Mvccpb__KeyValue *then = object->then.stored, *now = object->now.stored;
    if (!is_wanted(judge, object)) return false;
    if (object->fate == FATE_UNCHANGED) return now->mod_revision != then->mod_revision;
    return object->fate == FATE_CHANGED && now->create_revision != then->create_revision;
}

static bool has_same_uid(const struct kubernetes_object *object, struct bytes uid)
{
    return object != NULL && (!object->is_readable || bytes_equal(object->uid, uid));
}

/* Returns true unless the object that existed at the target revision is known to be gone afterward. */
static bool is_old_object(const struct undo_object *object)
{
    const struct kubernetes_object *then = object->then.object;
    return then->is_readable ? has_same_uid(object->final, then->uid) : object->final != NULL;
}

/* Unlike FATE_UNREADABLE, this includes an object whose container was being deleted. */
static bool has_unreadable_change(const struct undo_object *object)
{
    const struct kubernetes_object *then = object->then.object, *now = object->now.object;
    return then != NULL && now != NULL && !object->has_same_value && !(then->is_readable && now->is_readable);
}

/* Returns true if the chosen objects may need this container, claim or volume. Only for a single key is that known. */
static bool may_be_needed(const struct judge *judge, const struct undo_object *object)
{
    const struct object_table *table = judge->table;
    if (!table->plan->is_exact || object->is_chosen) return true;
    const struct undo_object *chosen = object_table_find_key(table, table->plan->prefix);
    if (chosen == NULL || chosen->final == NULL) return false;

    if (kubernetes_has_kind(&object->path, KUBERNETES_VOLUMES) && kubernetes_has_kind(&chosen->path, KUBERNETES_CLAIMS))
        return !chosen->final->is_readable || bytes_equal(chosen->final->volume_name, object->path.name);
    if (kubernetes_has_kind(&object->path, KUBERNETES_DEFINITIONS) && chosen->final->owner_count > 0) return true;
    return object == object_table_namespace_of(table, chosen) || object == object_table_definition_of(table, chosen);
}

/* ---- will it last? ---- */

static void judge_lifetime(const struct judge *judge, const struct undo_object *object)
{
    struct object_lifetime lifetime = object_lifetime_of(judge->lifetimes, object);
    static const enum problem_type types[] = {[LIFETIME_MARKED] = PROBLEM_MARKED,
                                              [LIFETIME_NO_CONTAINER] = PROBLEM_NO_CONTAINER,
                                              [LIFETIME_NO_OWNER] = PROBLEM_NO_OWNER,
                                              [LIFETIME_SCALED_AWAY] = PROBLEM_SCALED_AWAY};
    if (lifetime.end == LIFETIME_LASTS || lifetime.end == LIFETIME_WITH_POD) return;

    add_problem(judge, (struct undo_problem){.type = types[lifetime.end],
                                             .subject = object,
                                             .other = lifetime.cause,
                                             .owner = lifetime.owner,
                                             .dependent = lifetime.dependent});
}

/* A wanted object that needs no writing still needs its containers. */
static void judge_containers(const struct judge *judge, const struct undo_object *object)
{
    struct object_lifetime lifetime = object_lifetime_of(judge->lifetimes, object);
    bool is_marked_container = lifetime.end == LIFETIME_MARKED && kubernetes_is_container(&object->path);
    if (lifetime.end == LIFETIME_NO_CONTAINER || is_marked_container) judge_lifetime(judge, object);
}

/* ---- claims and volumes ---- */

static bool is_for_other_claim(const struct kubernetes_volume *volume, struct bytes namespace, struct bytes name,
                               struct bytes uid)
{
    if (volume->claim_name.size == 0) return false;
    if (volume->claim_uid.size > 0) return !bytes_equal(volume->claim_uid, uid);
    return !bytes_equal(volume->claim_namespace, namespace) || !bytes_equal(volume->claim_name, name);
}

/* `uid` is the claim's. `volume` is NULL if it exists at neither revision. */
static void judge_binding(const struct judge *judge, const struct undo_object *claim, struct bytes uid,
                          const struct undo_object *volume)
{
    /* A claim that had lost its volume before, and is left alone, isn't the undo's business. */
    bool is_brought_back = claim->is_written || has_returned(judge, claim);
    if (!is_brought_back && (volume == NULL || volume->has_same_value)) return;

    if (volume == NULL || volume->final == NULL) {
        add_pair(judge, PROBLEM_VANISHED_VOLUME, claim, volume);
    } else if (is_for_other_claim(&volume->final->volume, claim->path.namespace, claim->path.name, uid)) {
        add_pair(judge, PROBLEM_VOLUME_TAKEN, claim, volume);
    } else if (volume->final->is_marked && (volume->fate == FATE_MARKED || is_brought_back)) {
        add_pair(judge, PROBLEM_MARKED_VOLUME, claim, volume);
    }
}

static void judge_chosen_claim(const struct judge *judge, const struct undo_object *claim)
{
    if (object_goes_with_pod(claim, claim->then.object) || object_goes_with_pod(claim, claim->final)) return;

    if (claim->fate == FATE_WAS_BEING_DELETED && !is_old_object(claim)) {
        add_pair(judge, PROBLEM_WAS_BEING_DELETED, claim, claim);
        return;
    }
    if (claim->final == NULL) {
        bool has_gone_meanwhile = claim->fate != FATE_NEW && claim->now.object != NULL;
        if (has_gone_meanwhile) add_pair(judge, PROBLEM_DELETED_AGAIN, claim, claim);
        return;
    }

    judge_lifetime(judge, claim);
    struct bytes name = claim->final->volume_name;
    if (claim->fate == FATE_REPLACED) {
        add_pair(judge, PROBLEM_REPLACED, claim, claim);
    } else if (name.size > 0) {
        judge_binding(judge, claim, claim->final->uid,
                      object_table_find(judge->table, KUBERNETES_VOLUMES, bytes_of(NULL, 0), name));
    }
}

/* A claim doesn't name its volume if it can't be read, or was still being bound. But the volume's old version names it. */
static void judge_unnamed_binding(const struct judge *judge, const struct undo_object *volume)
{
    const struct undo_object *claim = object_table_claim_of(judge->table, volume->then.object);
    if (claim == NULL || !claim->is_chosen || object_goes_with_pod(claim, claim->final)) return;

    struct bytes uid = volume->then.object->volume.claim_uid;
    if (uid.size > 0 && has_same_uid(claim->final, uid) && claim->final->volume_name.size == 0)
        judge_binding(judge, claim, uid, volume);
}

static bool is_claim_chosen(const struct judge *judge, const struct kubernetes_volume *volume)
{
    const struct key_plan *plan = judge->table->plan;
    struct kubernetes_path path = {bytes_of_string(KUBERNETES_CLAIMS), volume->claim_namespace, volume->claim_name};
    struct buffer key = {0};
    kubernetes_append_key(&key, plan->api_prefix, &path);
    bool is_chosen = undo_kubernetes_is_chosen(plan, buffer_bytes(&key));
    buffer_free(&key);
    return is_chosen;
}

/* Judges a volume that won't have the claim that it is bound to. */
static void judge_released_volume(const struct judge *judge, const struct undo_object *volume)
{
    const struct kubernetes_volume *final = &volume->final->volume;
    const struct undo_object *claim = object_table_claim_of(judge->table, volume->final);
    if (final->claim_uid.size == 0 || (claim != NULL && has_same_uid(claim->final, final->claim_uid))) return;

    /* If an older claim returns under that name, the user has chosen between the two. */
    bool is_chosen = is_claim_chosen(judge, final);
    bool was_released =
        volume->then.object != NULL && bytes_equal(volume->then.object->volume.claim_uid, final->claim_uid);
    bool is_newer = claim == NULL || (claim->fate == FATE_NEW && !has_same_uid(claim->now.object, final->claim_uid));
    if (is_chosen && is_newer && !was_released) {
        add_pair(judge, PROBLEM_NEWER_CLAIM, volume, volume);
    } else if (is_chosen || volume->is_chosen) {
        add_pair(judge, PROBLEM_STAYS_RELEASED, volume, volume);
    }
}

/* Judges a chosen volume that doesn't return. If its claim is chosen, that has been judged instead. */
static void judge_lost_volume(const struct judge *judge, const struct undo_object *volume)
{
    const struct kubernetes_volume *then = &volume->then.object->volume;
    const struct undo_object *claim = object_table_claim_of(judge->table, volume->then.object);
    if (then->claim_uid.size > 0) {
        bool was_bound =
            claim != NULL && has_same_uid(claim->then.object, then->claim_uid) && claim->fate != FATE_WAS_BEING_DELETED;
        if (!was_bound || object_goes_with_pod(claim, claim->then.object)) return; /* it was meant to go */
        if (claim->is_chosen && claim->fate != FATE_REPLACED) return;
    }
    add_pair(judge, volume->final == NULL ? PROBLEM_VANISHED_VOLUME : PROBLEM_MARKED_VOLUME, volume, volume);
}

static void judge_volume(const struct judge *judge, const struct undo_object *volume)
{
    const struct kubernetes_object *then = volume->then.object, *now = volume->now.object;
    bool is_back = volume->final != NULL && !volume->final->is_marked;
    if (volume->is_written && now != NULL) {
        const struct kubernetes_volume *old = &then->volume;
        if (is_for_other_claim(&now->volume, old->claim_namespace, old->claim_name, old->claim_uid))
            add_pair(judge, PROBLEM_VOLUME_TAKEN, volume, volume);
    }

    /* Nobody can tell whose an unreadable volume was. */
    if (undo_object_is_lost(volume) && !is_back) {
        if (!then->is_readable) {
            if (may_be_needed(judge, volume)) add_pair(judge, PROBLEM_UNREADABLE, volume, volume);
        } else if (volume->is_chosen) {
            judge_lost_volume(judge, volume);
        }
    }
    judge_unnamed_binding(judge, volume);
    if (volume->final != NULL) judge_released_volume(judge, volume);
}

/* ---- addresses ---- */

struct used_address {
    struct bytes address;
    const struct undo_object *service;
};

static int compare_addresses(const void *a, const void *b)
{
    const struct used_address *left = a, *right = b;
    int order = bytes_compare(left->address, right->address);
    return order != 0 ? order : bytes_compare(left->service->key, right->service->key);
}

static void judge_addresses(const struct judge *judge)
{
    struct used_address *used = NULL;
    size_t count = 0, capacity = 0;
    for (size_t i = 0; i < judge->table->count; i++) {
        const struct undo_object *object = &judge->table->objects[i];
        if (object->final == NULL || !kubernetes_has_kind(&object->path, KUBERNETES_SERVICES)) continue;
        for (size_t j = 0; j < object->final->service.address_count; j++)
            MEM_APPEND(used, count, capacity, ((struct used_address){object->final->service.addresses[j], object}));
    }
    if (count > 0) qsort(used, count, sizeof *used, compare_addresses);

    for (size_t i = 1; i < count; i++) {
        const struct undo_object *first = used[i - 1].service, *second = used[i].service;
        if (first == second || !bytes_equal(used[i - 1].address, used[i].address)) continue;

        bool is_first = first->is_written || has_returned(judge, first);
        if (!is_first && !second->is_written && !has_returned(judge, second)) continue;
        add_problem(judge, (struct undo_problem){.type = PROBLEM_ADDRESS_TAKEN,
                                                 .subject = is_first ? first : second,
                                                 .other = is_first ? second : first,
                                                 .address = used[i].address});
    }
    mem_free(used);
}

/* ---- all objects ---- */

static void judge_object(const struct judge *judge, const struct undo_object *object)
{
    bool is_exact_key = judge->table->plan->is_exact && object->is_chosen;
    bool is_chosen_claim = object->is_chosen && kubernetes_has_kind(&object->path, KUBERNETES_CLAIMS);
    if (object->is_written && !is_old_object(object)) {
        add_pair(judge, PROBLEM_DELETED_AGAIN, object, object);
    } else if (is_chosen_claim) {
        judge_chosen_claim(judge, object);
    } else if (object->is_written || has_returned(judge, object)) {
        if (object->final != NULL) judge_lifetime(judge, object);
    } else if (is_exact_key && object->fate == FATE_REPLACED) {
        add_pair(judge, PROBLEM_REPLACED, object, object);
    } else if (is_exact_key && object->fate == FATE_WAS_BEING_DELETED) {
        add_pair(judge, PROBLEM_TOO_LATE, object, object);
    } else if (object->final != NULL && is_wanted(judge, object)) {
        judge_containers(judge, object);
    }

    bool is_unchecked = has_unreadable_change(object) && !object->is_written;
    if (is_unchecked && kubernetes_holds_data(&object->path) && may_be_needed(judge, object))
        add_pair(judge, PROBLEM_UNREADABLE, object, object);
    if (kubernetes_has_kind(&object->path, KUBERNETES_VOLUMES)) judge_volume(judge, object);
}

/* Returns true if the source differs from the cluster in a way that an accident explains, or did before an earlier undo. */
static bool shows_accident(const struct judge *judge)
{
    for (size_t i = 0; i < judge->table->count; i++) {
        const struct undo_object *object = &judge->table->objects[i];
        bool is_deleted_by_plan = object->now.object != NULL && object->final == NULL;
        bool is_gone = is_wanted(judge, object) && (undo_object_is_lost(object) || object->fate == FATE_REPLACED);
        /* A volume that was brought back can't be told from one that was only protected. */
        bool is_exact_volume = judge->table->plan->is_exact && object->is_chosen && object->fate == FATE_CHANGED;
        if (object->is_written || is_deleted_by_plan || is_gone || is_exact_volume || has_returned(judge, object))
            return true;
    }
    return false;
}

static int compare_pointers(const void *left, const void *right)
{
    return ((uintptr_t)left > (uintptr_t)right) - ((uintptr_t)left < (uintptr_t)right);
}

/* Returns 0 for two problems with the same cause. */
static int compare_causes(const struct undo_problem *left, const struct undo_problem *right)
{
    if (left->type != right->type) return left->type < right->type ? -1 : 1;
    if (left->other != NULL || right->other != NULL) {
        int order = compare_pointers(left->other, right->other);
        return order != 0 ? order : bytes_compare(left->address, right->address);
    }
    if (left->type == PROBLEM_NO_OWNER) return bytes_compare(left->owner->uid, right->owner->uid);
    if (left->type == PROBLEM_NO_CONTAINER)
        return bytes_compare(left->subject->path.namespace, right->subject->path.namespace);
    return compare_pointers(left->subject, right->subject);
}

/* Claims go first among the subjects of one cause, since they have the data. */
static int compare_problems(const void *a, const void *b)
{
    const struct undo_problem *left = a, *right = b;
    int order = compare_causes(left, right);
    if (order != 0 || left->subject == right->subject) return order;

    order = kubernetes_has_kind(&right->subject->path, KUBERNETES_CLAIMS) -
            kubernetes_has_kind(&left->subject->path, KUBERNETES_CLAIMS);
    return order != 0 ? order : compare_pointers(left->subject, right->subject);
}

static void merge_same_causes(struct undo_verdict *verdict)
{
    if (verdict->count == 0) return;
    qsort(verdict->problems, verdict->count, sizeof *verdict->problems, compare_problems);

    size_t count = 1;
    for (size_t i = 1; i < verdict->count; i++) {
        if (compare_causes(&verdict->problems[count - 1], &verdict->problems[i]) == 0) {
            verdict->problems[count - 1].more_count++;
        } else {
            verdict->problems[count++] = verdict->problems[i];
        }
    }
    verdict->count = count;
}

void judge_result(const struct object_table *table, bool is_archived, struct undo_verdict *verdict)
{
    struct judge judge = {.table = table, .lifetimes = object_lifetimes_new(table), .verdict = verdict};
    verdict->count = 0;
    for (size_t i = 0; i < table->count; i++) judge_object(&judge, &table->objects[i]);
    judge_addresses(&judge);

    bool has_error = undo_verdict_has(verdict, PROBLEM_REJECTION) || undo_verdict_has(verdict, PROBLEM_SHORTFALL);
    if (is_archived && !has_error && key_plan_change_count(table->plan) == 0 && !shows_accident(&judge))
        add_pair(&judge, PROBLEM_NOTHING_LOST, NULL, NULL);
    merge_same_causes(verdict);
    object_lifetimes_free(judge.lifetimes);
}

bool undo_verdict_has(const struct undo_verdict *verdict, enum problem_weight weight)
{
    for (size_t i = 0; i < verdict->count; i++) {
        if (problem_weight_of(verdict->problems[i].type) == weight) return true;
    }
    return false;
}

void undo_verdict_free(struct undo_verdict *verdict)
{
    mem_free(verdict->problems);
}
