#include "cli/config/import_print.h"

#include <inttypes.h>

#include "base/utf8.h"
#include "cli/cli.h"
#include "cli/config/text_diff.h"
#include "cli/keys/undo_print.h"
#include "codec/json.h"

/* A long plan is printed in parts of this size. */
#define PART_BYTES (64u * 1024)

/* The plan names this many of the files that were left out. JSON has all. */
#define OMISSIONS_NAMED_MAX 20u

static const struct {
    const char *code, *text;
} litter_names[] = {
    [LITTER_IGNORED] = {"ignored", "Git ignores it"},
    [LITTER_GIT] = {"git", "Git's own file"},
    [LITTER_EDITOR] = {"editor", "from an editor"},
    [LITTER_DESKTOP] = {"desktop", "from Finder or Explorer"},
};

/* Returns the size of the first character, or 0 if it must be escaped. */
static size_t plain_character_bytes(struct bytes text)
{
    const uint8_t *at = text.data;
    size_t size = utf8_character_bytes(text);
    if (size == 1) return at[0] >= ' ' && at[0] != 0x7f && at[0] != '"' && at[0] != '\\';
    if (size == 2 && at[0] == 0xc2 && at[1] < 0xa0) return 0; /* the C1 controls */

    /* U+2028 to U+202E and U+2066 to U+2069 end a line, or change the direction of the text. */
    bool moves_text =
        size == 3 && at[0] == 0xe2 &&
        ((at[1] == 0x80 && at[2] >= 0xa8 && at[2] <= 0xae) || (at[1] == 0x81 && at[2] >= 0xa6 && at[2] <= 0xa9));
    return moves_text ? 0 : size;
}

/* Quotes an unusual name as Git does with core.quotePath=false. A plan is read in the log of a CI job, where the name of
   a file could otherwise add lines, or hide them. */
static void append_plan_name(struct buffer *out, struct bytes name)
{
    static const char special[] = "\a\b\t\n\v\f\r\"\\", letters[] = "abtnvfr\"\\";
    size_t begin = out->size;
    buffer_append_byte(out, '"');
    for (size_t at = 0; at < name.size;) {
        size_t size = plain_character_bytes(bytes_of(name.data + at, name.size - at));
        const char *known = memchr(special, name.data[at], sizeof special - 1);
        if (size > 0) {
            buffer_append(out, name.data + at, size);
        } else if (known != NULL) {
            buffer_append_format(out, "\\%c", letters[known - special]);
        } else {
            buffer_append_format(out, "\\%03o", name.data[at]);
        }
        at += size > 0 ? size : 1;
    }

    if (out->size - begin > name.size + 1) {
        buffer_append_byte(out, '"');
    } else {
        buffer_truncate(out, begin);
        buffer_append(out, name.data, name.size);
    }
}

static void print_if_long(struct buffer *out)
{
    if (out->size < PART_BYTES) return;
    cli_print(buffer_bytes(out));
    buffer_clear(out);
}

static bool is_text_change(const struct key_step *step)
{
    return text_diff_is_text(step->present_value) && text_diff_is_text(step->value);
}

static void append_diff_header(const char *marker, struct bytes key, bool exists, struct buffer *out)
{
    buffer_append_string(out, marker);
    append_plan_name(out, exists ? key : bytes_of_string("/dev/null"));
    buffer_append_byte(out, '\n');
}

/* Appends nothing for a binary or empty value, or without `diff`. */
static void append_diff(const struct key_step *step, struct buffer *out)
{
    if (!is_text_change(step) || step->present_value.size + step->value.size == 0) return;

    size_t begin = out->size;
    append_diff_header("--- ", step->key, step->action != UNDO_RECREATE, out);
    append_diff_header("+++ ", step->key, step->action != UNDO_DELETE, out);
    if (!text_diff_append(step->present_value, step->value, out)) buffer_truncate(out, begin);
}

static void append_step(const struct key_step *step, bool shows_values, struct buffer *out)
{
    buffer_append_string(out, step->action == UNDO_RECREATE ? "create    "
                              : step->action == UNDO_DELETE ? "delete    "
                                                            : "overwrite ");
    append_plan_name(out, step->key);
    if (shows_values && !is_text_change(step)) {
        buffer_append_format(out, "  (binary; %zu bytes now, %zu afterward)", step->present_value.size,
                             step->value.size);
    }
    buffer_append_byte(out, '\n');
    if (shows_values) append_diff(step, out);
}

static void append_count(const char *what, uint64_t count, const char *remark, struct buffer *out)
{
    if (count > 0) buffer_append_format(out, "%s: %" PRIu64 ". %s\n", what, count, remark);
}

static void append_omissions(const struct dump *source, struct buffer *out)
{
    for (size_t i = 0; i < source->omission_count && i < OMISSIONS_NAMED_MAX; i++) {
        buffer_append_string(out, "Left out: ");
        append_plan_name(out, bytes_of_string(source->omissions[i].path));
        buffer_append_format(out, " (%s)\n", litter_names[source->omissions[i].kind].text);
    }
    append_count("Files and directories that were left out", source->omission_count,
                 source->omission_count > OMISSIONS_NAMED_MAX ? "--json names all, and --all-files imports them."
                                                              : "--all-files imports them.",
                 out);
}

void import_print_plan(const struct import_plan *plan, bool shows_values)
{
    const struct key_plan *changes = &plan->changes;
    struct buffer out = {0};
    for (size_t i = 0; i < changes->count; i++) {
        append_step(&changes->steps[i], shows_values, &out);
        print_if_long(&out);
    }

    uint64_t counts[UNDO_ACTION_COUNT];
    undo_count_actions(changes, changes->count, counts);
    buffer_append_format(&out,
                         "%sPlan: %" PRIu64 " to create, %" PRIu64 " to overwrite, %" PRIu64 " to delete, %" PRIu64
                         " unchanged.\n",
                         changes->count > 0 ? "\n" : "", counts[UNDO_RECREATE], counts[UNDO_OVERWRITE],
                         counts[UNDO_DELETE], changes->unchanged_count);
    buffer_append_format(&out, "Compared with revision %" PRId64 ".\n", changes->now);
    append_count("Keys that the source lacks", plan->kept_count, "They stay, unless you add --delete.", &out);
    append_count("Keys with a lease in the cluster", plan->leased_count, "They stay as they are.", &out);
    append_count("Keys with a lease in the source", plan->source->leased_count, "They aren't copied.", &out);
    append_count("Consul's locks", plan->source->lock_count, "They aren't copied.", &out);
    append_count("Consul's folders", plan->source->folder_count, "They have no value, and need no key.", &out);
    append_count("Keys with Consul's flags", plan->source->flagged_count, "Only their values are copied.", &out);
    append_omissions(plan->source, &out);
    cli_print_and_free(&out);
}

void import_print_outcome(const struct import_plan *plan)
{
    const struct key_plan *changes = &plan->changes;
    struct buffer out = {0}, name = {0};
    for (size_t i = 0; i < changes->count; i++) {
        struct key_step step = changes->steps[i];
        if (key_step_writes(&step)) continue;

        buffer_clear(&name);
        append_plan_name(&name, step.key);
        step.key = buffer_bytes(&name);
        undo_append_step(&step, &out);
    }
    buffer_free(&name);

    uint64_t counts[UNDO_ACTION_COUNT];
    undo_count_actions(changes, changes->done, counts);
    buffer_append_format(&out, "%s %" PRIu64 " created, %" PRIu64 " overwritten, %" PRIu64 " deleted",
                         changes->done == changes->count ? "Done:" : "So far:", counts[UNDO_RECREATE],
                         counts[UNDO_OVERWRITE], counts[UNDO_DELETE]);
    uint64_t skipped_count = counts[UNDO_CONFLICT] + counts[UNDO_TOO_LARGE];
    if (skipped_count > 0) buffer_append_format(&out, ", %" PRIu64 " skipped", skipped_count);
    if (plan->written_revision != 0) buffer_append_format(&out, ", as revision %" PRId64, plan->written_revision);
    buffer_append_string(&out, ".\n");
    cli_print_and_free(&out);
}

static void append_omissions_as_json(const struct dump *source, struct buffer *out)
{
    json_append_format(out, ",'left_out':[");
    for (size_t i = 0; i < source->omission_count; i++) {
        json_append_format(out, ",{");
        json_append_data(out, "path", bytes_of_string(source->omissions[i].path));
        json_append_format(out, ",'reason':%s}", litter_names[source->omissions[i].kind].code);
    }
    json_append_format(out, "]");
}

void import_print_json(const struct import_plan *plan, bool shows_values)
{
    const struct key_plan *changes = &plan->changes;
    struct buffer out = {0}, diff = {0};
    json_append_format(&out, "{'from_revision':%ld", changes->now);
    if (plan->written_revision != 0) json_append_format(&out, ",'revision':%ld", plan->written_revision);
    json_append_format(&out, ",'done':%hhd,'unchanged':%lu,'kept':%lu,'leased':%lu,'leased_in_source':%lu",
                       (bool)(changes->done == changes->count && key_plan_change_count(changes) == changes->count),
                       changes->unchanged_count, plan->kept_count, plan->leased_count,
                       plan->source->leased_count + plan->source->lock_count);
    json_append_format(&out, ",'dropped_folders':%lu,'dropped_flags':%lu", plan->source->folder_count,
                       plan->source->flagged_count);
    append_omissions_as_json(plan->source, &out);
    json_append_format(&out, ",'keys':[");

    for (size_t i = 0; i < changes->count; i++) {
        const struct key_step *step = &changes->steps[i];
        print_if_long(&out);
        buffer_append_string(&out, i > 0 ? ",{" : "{");
        json_append_data(&out, "k", step->key);
        json_append_format(&out, ",'action':%s",
                           step->action == UNDO_RECREATE ? "create" : undo_action_name(step->action));
        if (step->revision != 0) json_append_format(&out, ",'revision':%ld", step->revision);

        buffer_clear(&diff);
        if (shows_values && key_step_writes(step)) append_diff(step, &diff);
        if (diff.size > 0) json_append_data(&out, "diff", buffer_bytes(&diff));
        buffer_append_byte(&out, '}');
    }
    buffer_append_string(&out, "]}\n");
    buffer_free(&diff);
    cli_print_and_free(&out);
}
