#include "cli/keys/undo_print.h"

#include <inttypes.h>

#include "cli/cli.h"
#include "cli/keys/undo_problems.h"
#include "cli/terminal.h"
#include "codec/json.h"
#include "plan/kubernetes_undo.h"

/* A list has at most this many of the keys that will be re-created, or that Kubernetes' undo can't bring back. Steps
   that discard data or skip a key are always listed. */
#define LISTED_KEYS_MAX 20u
/* The line for a kind of Kubernetes object names at most this many namespaces or objects. */
#define NAMES_IN_LINE_MAX 8u

static const struct {
    const char *word, *json;
} actions[UNDO_ACTION_COUNT] = {
    [UNDO_RECREATE] = {"recreate", "recreate"},
    [UNDO_OVERWRITE] = {"overwrite", "overwrite"},
    [UNDO_DELETE] = {"delete", "delete"},
    [UNDO_LEASE_EXPIRED] = {"leave", "lease_expired"},
    [UNDO_LEASE_HELD] = {"leave", "lease_held"},
    [UNDO_LEASE_RELEASED] = {"leave", "lease_released"},
    [UNDO_CONFLICT] = {"leave", "conflict"},
    [UNDO_TOO_LARGE] = {"leave", "too_large"},
    [UNDO_LEFT_OUT] = {"leave", "left_out"},
    [UNDO_OTHER_UID] = {"leave", "other_uid"},
    [UNDO_UNREADABLE] = {"leave", "unreadable"},
    [UNDO_VANISHED_VOLUME] = {"leave", "vanished_volume"},
    [UNDO_MARKED_VOLUME] = {"leave", "marked_volume"},
    [UNDO_WAS_BEING_DELETED] = {"leave", "was_being_deleted"},
    [UNDO_TOO_NEW] = {"leave", "too_new"},
    [UNDO_OUTSIDE] = {"leave", "outside"},
};

const char *undo_action_name(enum undo_action action)
{
    return actions[action].json;
}

void undo_count_actions(const struct key_plan *plan, size_t end, uint64_t counts[static UNDO_ACTION_COUNT])
{
    memset(counts, 0, UNDO_ACTION_COUNT * sizeof *counts);
    for (size_t i = 0; i < end; i++) counts[plan->steps[i].action]++;
}

const char *undo_format_name(enum kubernetes_format format)
{
    return format == KUBERNETES_ENCRYPTED ? "encrypted" : format == KUBERNETES_CBOR ? "CBOR" : "in an unknown format";
}

void undo_append_step(const struct key_step *step, struct buffer *out)
{
    buffer_append_format(out, "%-10s", actions[step->action].word);
    terminal_append_name(out, step->key);
    if (step->action == UNDO_UNREADABLE) {
        buffer_append_format(out, "  (%s)", undo_format_name(step->format));
    } else if (step->claim_key.size > 0) {
        buffer_append_string(out, "  (the volume of ");
        terminal_append_name(out, step->claim_key);
        buffer_append_byte(out, ')');
    } else if (step->action == UNDO_OVERWRITE) {
        buffer_append_format(out, "  (changed at revision %" PRId64 ")", step->revision);
    } else if (step->action == UNDO_DELETE) {
        buffer_append_format(out, "  (new, written at revision %" PRId64 "%s)", step->revision,
                             step->lease != 0 ? "; has a lease, so a client may be using it" : "");
    } else if (step->action == UNDO_LEASE_EXPIRED) {
        buffer_append_format(out, "  (its lease %016" PRIx64 " has expired or was revoked)", (uint64_t)step->lease);
    } else if (step->action == UNDO_LEASE_HELD) {
        buffer_append_format(out, "  (has lease %016" PRIx64 "; may be a lock that is held)", (uint64_t)step->lease);
    } else if (step->action == UNDO_LEASE_RELEASED) {
        buffer_append_format(out, "  (had lease %016" PRIx64 "; may be a lock that was released)",
                             (uint64_t)step->lease);
    } else if (step->action == UNDO_TOO_LARGE) {
        buffer_append_string(out, "  (too large for a transaction; raise the cluster's --max-request-bytes)");
    } else if (step->action == UNDO_CONFLICT) {
        buffer_append_string(out, "  (modified by another client after planning)");
    }
    buffer_append_byte(out, '\n');
}

static void undo_append_steps(const struct key_plan *plan, struct buffer *out)
{
    uint64_t recreated = 0;
    for (size_t i = 0; i < plan->count; i++) {
        if (plan->steps[i].action != UNDO_RECREATE || ++recreated <= LISTED_KEYS_MAX)
            undo_append_step(&plan->steps[i], out);
    }
    if (recreated > LISTED_KEYS_MAX) {
        buffer_append_format(out, "recreate  %" PRIu64 " more; --dry-run --json lists all\n",
                             recreated - LISTED_KEYS_MAX);
    }
}

/* ---- Kubernetes ---- */

/* What an undo of Kubernetes' keys can't bring back, with the most urgent first. */
static const struct {
    enum undo_action action;
    bool is_grouped;
    const char *heading;
} shortfalls[] = {
    {UNDO_MARKED_VOLUME, false,
     "Volumes that are being deleted. If a volume's disk still exists, --exact keeps the volume:"},
    {UNDO_VANISHED_VOLUME, false,
     "Volumes that have vanished. If a volume's disk still exists, --exact brings the volume back:"},
    {UNDO_OTHER_UID, false, "Objects that were created again, and have another UID now. The new objects stay:"},
    {UNDO_UNREADABLE, false,
     "Unchecked objects, which have changed, but can't be read. They may be new, or marked for deletion. --exact "
     "brings the "
     "old version back, except that of a volume:"},
    {UNDO_WAS_BEING_DELETED, true, "Objects that were already being deleted. To get them back, go back further:"},
    {UNDO_TOO_NEW, true, "Objects that are being deleted, but didn't exist yet. To keep them, use a later revision:"},
    {UNDO_OUTSIDE, true,
     "Lost objects outside the chosen keys. An undo of the whole prefix includes them, except Nodes and volumes:"},
};

static bool is_in_group(const struct key_step *step, const struct key_step *model)
{
    return step->action == model->action && step->cancels_deletion == model->cancels_deletion;
}

/* Returns the index after the steps that have the same kind as the one at `first`. A key without a kind stands alone. */
static size_t end_of_kind(const struct key_plan *plan, size_t first)
{
    struct bytes kind = undo_kubernetes_path(plan, plan->steps[first].key).kind;
    size_t end = first + 1;
    while (kind.size > 0 && end < plan->count &&
           bytes_equal(undo_kubernetes_path(plan, plan->steps[end].key).kind, kind))
        end++;
    return end;
}

/* Appends the objects of one kind and group, as "2 in shop, 1 in staging". Objects without a namespace are named. */
static void append_group_members(const struct key_plan *plan, size_t first, size_t end, struct buffer *out)
{
    size_t name_count = 0, unnamed_count = 0;
    for (size_t i = first, next; i < end; i = next) {
        struct kubernetes_path path = undo_kubernetes_path(plan, plan->steps[i].key);
        size_t count = is_in_group(&plan->steps[i], &plan->steps[first]);
        for (next = i + 1; next < end && path.namespace.size > 0; next++) {
            if (!bytes_equal(undo_kubernetes_path(plan, plan->steps[next].key).namespace, path.namespace)) break;
            count += is_in_group(&plan->steps[next], &plan->steps[first]);
        }
        if (count == 0) continue;
        if (name_count == NAMES_IN_LINE_MAX) {
            unnamed_count += count;
            continue;
        }

        if (name_count++ > 0) buffer_append_string(out, ", ");
        if (path.namespace.size > 0) buffer_append_format(out, "%zu in ", count);
        terminal_append_name(out, path.namespace.size > 0 ? path.namespace : path.name);
    }
    if (unnamed_count > 0) buffer_append_format(out, ", and %zu more", unnamed_count);
}

/* Appends one line for the steps from `first` to `end` that are in the group of `model`, if there are any. */
static void append_group(const struct key_plan *plan, size_t first, size_t end, const struct key_step *model,
                         struct buffer *out)
{
    while (first < end && !is_in_group(&plan->steps[first], model)) first++;
    if (first == end) return;

    const struct key_step *step = &plan->steps[first];
    struct bytes kind = undo_kubernetes_path(plan, step->key).kind;
    if (kind.size == 0) {
        undo_append_step(step, out);
        return;
    }

    buffer_append_format(out, "%-10s", actions[step->action].word);
    terminal_append_name(out, bytes_of(step->key.data, plan->api_prefix.size + kind.size));
    buffer_append_string(out, "  (");
    append_group_members(plan, first, end, out);
    if (step->cancels_deletion) buffer_append_string(out, "; cancels the deletion");
    if (step->reason != NULL) buffer_append_format(out, "; %s", step->reason);
    buffer_append_string(out, ")\n");
}

/* Appends one line for each kind of object that returns or is left out, and one for each other change. */
static void append_kinds(const struct key_plan *plan, struct buffer *out)
{
    for (size_t first = 0, end; first < plan->count; first = end) {
        end = end_of_kind(plan, first);
        append_group(plan, first, end, &(struct key_step){.action = UNDO_RECREATE}, out);
        append_group(plan, first, end, &(struct key_step){.action = UNDO_OVERWRITE, .cancels_deletion = true}, out);
        append_group(plan, first, end, &(struct key_step){.action = UNDO_LEFT_OUT}, out);

        for (size_t i = first; i < end; i++) {
            const struct key_step *step = &plan->steps[i];
            bool is_grouped =
                step->action == UNDO_RECREATE || (step->action == UNDO_OVERWRITE && step->cancels_deletion);
            if (!is_grouped && step->action < UNDO_LEFT_OUT) undo_append_step(step, out);
        }
    }
}

/* Lists keys one by one. */
static void append_keys_with_action(const struct key_plan *plan, enum undo_action action, struct buffer *out)
{
    size_t listed_count = 0, unlisted_count = 0;
    for (size_t i = 0; i < plan->count; i++) {
        const struct key_step *step = &plan->steps[i];
        if (step->action != action) continue;
        if (listed_count < LISTED_KEYS_MAX) {
            undo_append_step(step, out);
            listed_count++;
        } else {
            unlisted_count++;
        }
    }
    if (unlisted_count > 0)
        buffer_append_format(out, "leave     %zu more; --dry-run --json lists all\n", unlisted_count);
}

static uint64_t count_shortfalls(const uint64_t counts[static UNDO_ACTION_COUNT])
{
    uint64_t count = 0;
    for (size_t i = 0; i < ARRAY_COUNT(shortfalls); i++) count += counts[shortfalls[i].action];
    return count;
}

static void append_shortfalls(const struct key_plan *plan, const uint64_t counts[static UNDO_ACTION_COUNT],
                              struct buffer *out)
{
    if (count_shortfalls(counts) == 0) return;
    buffer_append_format(out, "%sThis undo doesn't bring back:\n", out->size > 0 ? "\n" : "");

    for (size_t i = 0; i < ARRAY_COUNT(shortfalls); i++) {
        struct key_step model = {.action = shortfalls[i].action};
        if (counts[model.action] == 0) continue;
        buffer_append_format(out, "\n%s\n", shortfalls[i].heading);
        if (!shortfalls[i].is_grouped) append_keys_with_action(plan, model.action, out);

        for (size_t first = 0, end; shortfalls[i].is_grouped && first < plan->count; first = end) {
            end = end_of_kind(plan, first);
            append_group(plan, first, end, &model, out);
        }
    }
}

/* Lists the objects that return although the judge couldn't read them. */
static void append_unchecked(const struct key_plan *plan, struct buffer *out)
{
    size_t count = 0;
    for (size_t i = 0; i < plan->count; i++) {
        const struct key_step *step = &plan->steps[i];
        if (!step->is_unchecked || !key_step_writes(step) || ++count > LISTED_KEYS_MAX) continue;
        if (count == 1)
            buffer_append_string(
                out, "\nThese objects return unchecked, since they can't be read. Their owners may be missing:\n");
        buffer_append_string(out, "  ");
        terminal_append_name(out, step->key);
        buffer_append_format(out, "  (%s)\n", undo_format_name(step->format));
    }
    if (count > LISTED_KEYS_MAX)
        buffer_append_format(out, "  %zu more; --dry-run --json lists all\n", count - LISTED_KEYS_MAX);
}

static void append_released_volumes(const struct key_plan *plan, const struct undo_verdict *verdict, struct buffer *out)
{
    if (!undo_verdict_has(verdict, PROBLEM_NOTE)) return;
    buffer_append_string(
        out,
        "\nThese volumes stay Released, since their claims don't return. If you need one, go back to before its claim "
        "was deleted:\n");
    undo_append_problems(plan, verdict, PROBLEM_NOTE, out);
}

static void append_kubernetes_warnings(const struct key_plan *plan, struct buffer *out)
{
    const struct key_step *encrypted = NULL;
    size_t encrypted_count = 0;
    for (size_t i = 0; i < plan->count; i++) {
        const struct key_step *step = &plan->steps[i];
        if (!key_step_writes(step)) continue;
        if (step->has_unknown_encryption_key && encrypted_count++ == 0) encrypted = step;
    }

    if (plan->kept_change_count > 0) {
        buffer_append_format(out,
                             "Objects that were only changed stay as they are: %" PRIu64
                             ". If such a change caused the\ndeletion, revert it with --exact before you resume the "
                             "controllers.\n",
                             plan->kept_change_count);
    }
    if (encrypted != NULL) {
        buffer_append_format(out, "Warning: %zu of the old values %s encrypted with a key that no current value uses: ",
                             encrypted_count, encrypted_count == 1 ? "is" : "are");
        terminal_append_name(out, kubernetes_encryption_header(encrypted->value));
        buffer_append_string(out, "\nIf the API server no longer has that key, put it back into its encryption "
                                  "configuration first.\nOne object that it can't decrypt makes every list of that "
                                  "kind fail.\n");
    }
    if (key_plan_change_count(plan) > 0) {
        buffer_append_string(
            out,
            "These writes bypass Kubernetes' admission control and its audit log. Follow " UNDO_KUBERNETES_GUIDE ".\n");
        terminal_note_pages(bytes_of_string(UNDO_KUBERNETES_GUIDE));
    }
}

/* ---- the whole plan ---- */

void undo_append_plan(const struct key_plan *plan, const struct undo_verdict *verdict, const char *time,
                      struct buffer *out)
{
    uint64_t counts[UNDO_ACTION_COUNT];
    undo_count_actions(plan, plan->count, counts);
    bool is_kubernetes = plan->api_prefix.size > 0;
    (is_kubernetes ? append_kinds : undo_append_steps)(plan, out);
    append_unchecked(plan, out);
    append_shortfalls(plan, counts, out);
    append_released_volumes(plan, verdict, out);

    buffer_append_string(out, out->size > 0 ? "\nReverting to " : "Reverting to ");
    if (time != NULL) buffer_append_format(out, "%s, ", time);
    buffer_append_format(out,
                         "revision %" PRId64 ": %" PRIu64 " to recreate, %" PRIu64 " to overwrite, %" PRIu64
                         " to delete, %" PRIu64 " unchanged.\n",
                         plan->then, counts[UNDO_RECREATE], counts[UNDO_OVERWRITE], counts[UNDO_DELETE],
                         plan->unchanged_count);

    bool may_follow_deletion = counts[UNDO_RECREATE] > 0 || (is_kubernetes && !plan->is_exact);
    if (!plan->only_deleted && counts[UNDO_OVERWRITE] + counts[UNDO_DELETE] > 0 && may_follow_deletion)
        buffer_append_string(out, "To keep the newer keys and values, add --only-deleted.\n");
    if (counts[UNDO_LEASE_EXPIRED] > 0) {
        buffer_append_format(out,
                             "Keys whose lease is gone: %" PRIu64
                             ". --drop-leases recreates them without a lease, so they never expire.\n",
                             counts[UNDO_LEASE_EXPIRED]);
    }
    if (counts[UNDO_LEASE_HELD] + counts[UNDO_LEASE_RELEASED] > 0) {
        buffer_append_format(out,
                             "Skipped keys with a lease: %" PRIu64
                             ". If none is a lock or an election key, add --include-leased.\n",
                             counts[UNDO_LEASE_HELD] + counts[UNDO_LEASE_RELEASED]);
    }
    if (is_kubernetes) append_kubernetes_warnings(plan, out);
}

void undo_append_outcome(const struct key_plan *plan, struct buffer *out)
{
    uint64_t counts[UNDO_ACTION_COUNT];
    undo_count_actions(plan, plan->done, counts);
    buffer_append_format(out, "%s %" PRIu64 " recreated, %" PRIu64 " overwritten, %" PRIu64 " deleted",
                         plan->done == plan->count ? "Done:" : "So far:", counts[UNDO_RECREATE], counts[UNDO_OVERWRITE],
                         counts[UNDO_DELETE]);

    uint64_t shortfall_count = count_shortfalls(counts);
    uint64_t skipped_count =
        plan->done - counts[UNDO_RECREATE] - counts[UNDO_OVERWRITE] - counts[UNDO_DELETE] - shortfall_count;
    if (skipped_count > 0) buffer_append_format(out, ", %" PRIu64 " skipped", skipped_count);
    if (shortfall_count > 0) buffer_append_format(out, ", %" PRIu64 " not brought back (see above)", shortfall_count);
    buffer_append_string(out, ".\n");
}

void undo_append_json(const struct key_plan *plan, const struct undo_verdict *verdict, uint64_t protected_count,
                      struct buffer *out)
{
    json_append_format(out, "{'to_revision':%ld,'from_revision':%ld,'done':%hhd,'unchanged':%lu,'keys':[", plan->then,
                       plan->now, (bool)(plan->done == plan->count), plan->unchanged_count);
    for (size_t i = 0; i < plan->count; i++) {
        const struct key_step *step = &plan->steps[i];
        json_append_format(out, ",{");
        json_append_data(out, "k", step->key);
        json_append_format(out, ",'action':%s", actions[step->action].json);
        if (step->revision != 0) json_append_format(out, ",'revision':%ld", step->revision);
        if (step->lease != 0) json_append_format(out, ",'lease':'%ld'", step->lease);
        if (step->claim_key.size > 0) json_append_data(out, "claim", step->claim_key);
        if (step->has_unknown_encryption_key) json_append_format(out, ",'unknown_encryption_key':true");
        if (step->is_unchecked) json_append_format(out, ",'unchecked':%s", undo_format_name(step->format));
        json_append_format(out, "}");
    }
    json_append_format(out, "]");
    if (plan->api_prefix.size > 0) {
        json_append_format(out, ",'protected_volumes':%lu", protected_count);
        undo_append_problems_json(plan, verdict, out);
    }
    json_append_format(out, "}\n");
}
