#include "cli/keys/undo_problems.h"

#include <inttypes.h>

#include "cli/terminal.h"
#include "codec/json.h"
#include "plan/kubernetes_undo.h"

#define SEE_GUIDE "see 'What doesn't return' in " UNDO_KUBERNETES_GUIDE

static const char *const problem_names[PROBLEM_TYPE_COUNT] = {
    [PROBLEM_MARKED] = "marked",
    [PROBLEM_WAS_BEING_DELETED] = "was_being_deleted",
    [PROBLEM_DELETED_AGAIN] = "deleted_again",
    [PROBLEM_NO_CONTAINER] = "no_container",
    [PROBLEM_NO_OWNER] = "no_owner",
    [PROBLEM_SCALED_AWAY] = "scaled_away",
    [PROBLEM_VOLUME_TAKEN] = "volume_taken",
    [PROBLEM_NEWER_CLAIM] = "newer_claim",
    [PROBLEM_ADDRESS_TAKEN] = "address_taken",
    [PROBLEM_VANISHED_VOLUME] = "vanished_volume",
    [PROBLEM_MARKED_VOLUME] = "marked_volume",
    [PROBLEM_REPLACED] = "other_uid",
    [PROBLEM_TOO_LATE] = "too_late",
    [PROBLEM_UNREADABLE] = "unreadable",
    [PROBLEM_NOTHING_LOST] = "nothing_lost",
    [PROBLEM_STAYS_RELEASED] = "stays_released",
};

/* Appends `before`, a name from the cluster, and `after`. */
static void append_named(struct buffer *out, const char *before, struct bytes name, const char *after)
{
    buffer_append_string(out, before);
    terminal_append_name(out, name);
    buffer_append_string(out, after);
}

static void append_claim_of(const struct kubernetes_object *volume, struct buffer *out)
{
    append_named(out, "", volume->volume.claim_namespace, "/");
    terminal_append_name(out, volume->volume.claim_name);
}

static void append_earlier_source(const struct undo_problem *problem, struct buffer *out)
{
    if (problem->better_revision != 0) {
        buffer_append_format(out, "Go back to --rev=%" PRId64 " or earlier", problem->better_revision);
    } else {
        buffer_append_string(out, "Go back further, with an older snapshot if this history doesn't reach far enough");
    }
}

static bool was_alive(const struct undo_object *object)
{
    return object != NULL && object->then.object != NULL && !object->then.object->is_marked;
}

static void append_marked(const struct undo_problem *problem, struct buffer *out)
{
    const struct undo_object *object = problem->other;
    if (object->fate == FATE_WAS_BEING_DELETED) {
        buffer_append_string(out, " was already being deleted at that revision. ");
        append_earlier_source(problem, out);
    } else if (object->fate == FATE_NEW) {
        buffer_append_format(out, " is being deleted, and is newer than that revision. Use --rev=%" PRId64 " or later",
                             object->now.stored->create_revision);
    } else if (object->fate == FATE_REPLACED && kubernetes_is_container(&object->path)) {
        buffer_append_string(out,
                             " was created again, and is being deleted. Bring the old one back with --exact first");
    } else if (object->fate == FATE_REPLACED) {
        buffer_append_string(
            out, " was created again, and is being deleted. Remove its finalizers, so that the old one can return");
    } else {
        buffer_append_string(out,
                             " has been marked for deletion meanwhile. Stop whoever does that, and repeat the undo");
    }
}

static void append_no_container(const struct undo_problem *problem, struct buffer *out)
{
    const struct undo_object *container = problem->other;
    if (container == NULL) {
        append_named(out, " has no namespace, since ", problem->subject->path.namespace, " doesn't exist. ");
    } else {
        append_named(out, " won't last, since ", container->key, " is missing or being deleted. ");
    }

    if (was_alive(container)) {
        buffer_append_string(out, "Bring that key back with --exact first");
    } else {
        append_earlier_source(problem, out);
    }
}

static void append_no_owner(const struct undo_problem *problem, struct buffer *out)
{
    const struct undo_object *owner = problem->other, *dependent = problem->dependent;
    buffer_append_string(out, " would be deleted with its owner, ");
    if (dependent != problem->subject) append_named(out, "", dependent->key, ", which belongs to ");
    append_named(out, "the ", problem->owner->kind, " ");
    append_named(out, "", problem->owner->name, ". ");

    bool had_this_uid = was_alive(owner) &&
                        (!owner->then.object->is_readable || bytes_equal(owner->then.object->uid, problem->owner->uid));
    bool is_pod = bytes_equal(problem->owner->kind, bytes_of_string("Pod"));
    bool is_newer = dependent->fate == FATE_NEW || (dependent->fate == FATE_REPLACED && !dependent->is_written);
    if (is_newer && !had_this_uid) {
        append_named(out, "", dependent->key, " is newer than that revision. ");
        buffer_append_string(out, "Delete it first, or use a later revision if you need it; " SEE_GUIDE);
    } else if (dependent->fate == FATE_CHANGED && !dependent->is_written && (is_pod || !had_this_uid)) {
        append_named(out, "Revert ", dependent->key, " with --exact first, or remove its metadata.ownerReferences");
    } else if (!had_this_uid || is_pod) {
        append_earlier_source(problem, out);
    } else if (owner->fate == FATE_REPLACED) {
        append_named(out, "That doesn't return with its old UID, since ", owner->key, " was created again; " SEE_GUIDE);
    } else {
        append_named(out, "Bring back ", owner->key, " with --exact first, or choose keys that include it");
    }
}

static void append_scaled_away(const struct undo_problem *problem, struct buffer *out)
{
    append_named(out, " would be deleted, since ", problem->other->key, " is scaled down. ");
    if (problem->other->fate == FATE_CHANGED) {
        buffer_append_string(out, "Revert that key with --exact first");
    } else {
        buffer_append_string(out, "Scale it up first, or go back to before the scale-down");
    }
}

static void append_lost_volume(const struct undo_problem *problem, struct buffer *out)
{
    bool is_missing = problem->type == PROBLEM_VANISHED_VOLUME;
    if (problem->other != problem->subject) {
        struct bytes volume = problem->other != NULL ? problem->other->key : problem->subject->final->volume_name;
        append_named(out, " needs the volume ", volume, ", which");
    }
    buffer_append_string(out, is_missing ? " has vanished. " : " is being deleted. ");
    if (was_alive(problem->other)) {
        buffer_append_string(out, "If its disk still exists, bring the volume back with --exact. ");
    } else {
        buffer_append_string(out,
                             "If its disk still exists, go back further, and bring the volume back with --exact. ");
    }
    buffer_append_string(out, "Otherwise its contents need another backup");
}

static void append_unreadable(const struct key_plan *plan, const struct undo_object *object, struct buffer *out)
{
    if (!kubernetes_has_kind(&object->path, KUBERNETES_VOLUMES)) {
        buffer_append_string(out,
                             " has changed, but can't be read, so it may still be marked for deletion. Check it with "
                             "kubectl before you resume the controllers. --exact brings its old version back");
    } else if (object->final == NULL || (plan->is_exact && object->is_chosen)) {
        buffer_append_string(out,
                             " isn't brought back, since it can't be read, and might return with the policy Delete. If "
                             "it is missing, but its disk exists, create it with kubectl");
    } else {
        buffer_append_string(out,
                             " has changed, but can't be read. Check with kubectl that it is bound to its claim, and "
                             "isn't being deleted");
    }
}

void undo_append_problem(const struct key_plan *plan, const struct undo_problem *problem, struct buffer *out)
{
    const struct undo_object *subject = problem->subject;
    if (subject != NULL) terminal_append_name(out, subject->key);
    if (problem->more_count > 0) buffer_append_format(out, " (and %zu more)", problem->more_count);

    switch (problem->type) {
    case PROBLEM_MARKED:
    case PROBLEM_WAS_BEING_DELETED:
    case PROBLEM_TOO_LATE:
        append_marked(problem, out);
        break;
    case PROBLEM_DELETED_AGAIN:
        buffer_append_string(out, " has been deleted again. Stop whoever does that, and repeat the undo");
        break;
    case PROBLEM_NO_CONTAINER:
        append_no_container(problem, out);
        break;
    case PROBLEM_NO_OWNER:
        append_no_owner(problem, out);
        break;
    case PROBLEM_SCALED_AWAY:
        append_scaled_away(problem, out);
        break;
    case PROBLEM_VOLUME_TAKEN:
        if (problem->other != subject) append_named(out, " needs the volume ", problem->other->key, ", which");
        buffer_append_string(out, " is bound to another claim now, ");
        append_claim_of(problem->other->is_written ? problem->other->now.object : problem->other->final, out);
        buffer_append_string(out, "; " SEE_GUIDE);
        break;
    case PROBLEM_NEWER_CLAIM:
        buffer_append_string(out, " belongs to the deleted claim ");
        append_claim_of(subject->final, out);
        buffer_append_string(out, ", which is newer than that revision, and wouldn't return. Use a newer snapshot");
        if (problem->better_revision != 0)
            buffer_append_format(out, ", and --rev=%" PRId64 " or later", problem->better_revision);
        break;
    case PROBLEM_ADDRESS_TAKEN:
        append_named(out, " needs the address or node port ", problem->address, ", ");
        append_named(out, "which ", problem->other->key, " has, too. Change or delete that Service first");
        break;
    case PROBLEM_VANISHED_VOLUME:
    case PROBLEM_MARKED_VOLUME:
        append_lost_volume(problem, out);
        break;
    case PROBLEM_REPLACED:
        buffer_append_string(
            out, kubernetes_has_kind(&subject->path, KUBERNETES_CLAIMS)
                     ? " is a new claim, so its pod doesn't get the old volume; " SEE_GUIDE
                     : " wasn't written, since it is a new object now, which others may depend on; " SEE_GUIDE);
        break;
    case PROBLEM_UNREADABLE:
        append_unreadable(plan, subject, out);
        break;
    case PROBLEM_NOTHING_LOST:
        buffer_append_format(
            out,
            "none of the chosen objects has been lost since revision %" PRId64
            ", so that doesn't reach back to the accident. Find an earlier revision with `coracle history`, "
            "or use an older snapshot",
            plan->then);
        break;
    case PROBLEM_STAYS_RELEASED:
        buffer_append_string(out, "  (its claim was ");
        append_claim_of(subject->final, out);
        buffer_append_byte(out, ')');
        break;
    case PROBLEM_TYPE_COUNT:
        break;
    }
}

void undo_append_problems(const struct key_plan *plan, const struct undo_verdict *verdict, enum problem_weight weight,
                          struct buffer *out)
{
    size_t count = 0;
    for (size_t i = 0; i < verdict->count; i++) {
        if (problem_weight_of(verdict->problems[i].type) != weight || ++count > UNDO_ADVISED_PROBLEMS_MAX) continue;
        buffer_append_string(out, "  ");
        undo_append_problem(plan, &verdict->problems[i], out);
        buffer_append_string(out, weight == PROBLEM_NOTE ? "\n" : ".\n");
    }
    if (count > UNDO_ADVISED_PROBLEMS_MAX)
        buffer_append_format(out, "  %zu more; --dry-run --json lists all\n", count - UNDO_ADVISED_PROBLEMS_MAX);
}

void undo_append_problems_json(const struct key_plan *plan, const struct undo_verdict *verdict, struct buffer *out)
{
    json_append_format(out, ",'problems':[");
    for (size_t i = 0; i < verdict->count; i++) {
        const struct undo_problem *problem = &verdict->problems[i];
        struct buffer message = {0};
        undo_append_problem(plan, problem, &message);
        json_append_format(out, ",{'problem':%s", problem_names[problem->type]);
        if (problem->subject != NULL) json_append_data(out, "k", problem->subject->key);
        if (problem->other != NULL && problem->other != problem->subject)
            json_append_data(out, "cause", problem->other->key);
        if (problem->better_revision != 0) json_append_format(out, ",'better_revision':%ld", problem->better_revision);
        json_append_data(out, "message", buffer_bytes(&message));
        json_append_format(out, "}");
        buffer_free(&message);
    }
    json_append_format(out, "]");
}
