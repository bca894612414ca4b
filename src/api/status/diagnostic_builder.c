#include "api/status/diagnostic_builder.h"

#include <inttypes.h>
#include <stdarg.h>

#include "base/calendar.h"

struct diagnostic *diagnostic_insert(struct diagnostics *out, enum diagnostic_level level)
{
    if (out->count == DIAGNOSTICS_MAX) out->count--;
    uint32_t index = 0;
    while (index < out->count && out->items[index].level >= level) index++;
    memmove(&out->items[index + 1], &out->items[index], (out->count - index) * sizeof out->items[0]);
    out->count++;
    out->items[index] = (struct diagnostic){.level = level};
    return &out->items[index];
}

struct diagnostic *diagnostic_add(struct diagnostics *out, enum diagnostic_level level, const char *format, ...)
{
    struct diagnostic *diagnostic = diagnostic_insert(out, level);
    va_list arguments;
    va_start(arguments, format);
    text_vformat(diagnostic->what, sizeof diagnostic->what, format, arguments);
    va_end(arguments);
    return diagnostic;
}

/* The worst member comes first. Equal ones are ordered by name, with "node-9" before "node-10". */
static bool is_listed_before(const struct symptom *symptom, struct affected_member a, struct affected_member b)
{
    if (a.value != b.value) return symptom->is_lower_worse == (a.value < b.value);
    const char *name = member_label(a.state), *other = member_label(b.state);
    return strlen(name) != strlen(other) ? strlen(name) < strlen(other) : strcmp(name, other) < 0;
}

static void describe_affected_members(struct diagnostic *diagnostic)
{
    const struct symptom *symptom = diagnostic->symptom;
    struct buffer names = {0};
    for (uint32_t i = 0; i < diagnostic->member_count; i++) {
        const struct affected_member *member = &diagnostic->members[i];
        if (i > 0) buffer_append_string(&names, i + 1 < diagnostic->member_count ? ", " : " and ");
        buffer_append_string(&names, member_label(member->state));
        if (symptom->unit != NULL) buffer_append_format(&names, " (%" PRIu64 " %s)", member->value, symptom->unit);
    }
    text_format(diagnostic->what, sizeof diagnostic->what, "%s%s%s", symptom->before, buffer_string(&names),
                symptom->after);
    buffer_free(&names);
}

struct diagnostic *symptom_add(struct diagnostics *out, const struct symptom *symptom, const struct member_state *state,
                               uint64_t value, const char *format, ...)
{
    struct diagnostic *diagnostic = NULL;
    for (uint32_t i = 0; i < out->count; i++) {
        if (out->items[i].symptom == symptom) diagnostic = &out->items[i];
    }
    if (diagnostic == NULL) diagnostic = diagnostic_insert(out, symptom->level);
    diagnostic->symptom = symptom;

    struct affected_member added = {state, value};
    uint32_t index = diagnostic->member_count++;
    for (; index > 0 && is_listed_before(symptom, added, diagnostic->members[index - 1]); index--)
        diagnostic->members[index] = diagnostic->members[index - 1];
    diagnostic->members[index] = added;

    va_list arguments;
    va_start(arguments, format);
    text_vformat(diagnostic->what, sizeof diagnostic->what, format, arguments);
    va_end(arguments);
    if (diagnostic->member_count > 1) describe_affected_members(diagnostic);
    return diagnostic;
}

/* ---- commands that fit the platform ---- */

const char *diagnostic_worst_name(const struct diagnostic *diagnostic)
{
    for (uint32_t i = 0; i < diagnostic->member_count; i++) {
        if (has_plain_name(diagnostic->members[i].state)) return diagnostic->members[i].state->member->node_id;
    }
    return NULL;
}

void diagnostic_suggest_kubectl(const struct cluster_state *cluster, struct diagnostic *diagnostic, const char *format,
                                ...)
{
    char text[sizeof diagnostic->command];
    va_list arguments;
    va_start(arguments, format);
    text_vformat(text, sizeof text, format, arguments);
    va_end(arguments);
    const char *name_space = cluster->platform.k8s_namespace;
    COMMAND(diagnostic, "kubectl%s%s %s", name_space[0] != '\0' ? " -n " : "", name_space, text);
}

void diagnostic_move_commands_into_pod(const struct cluster_state *cluster, struct diagnostics *out)
{
    for (uint32_t i = 0; i < out->count; i++) {
        struct diagnostic *diagnostic = &out->items[i];
        if (memcmp(diagnostic->command, "coracle ", strlen("coracle ")) != 0) continue;
        diagnostic_suggest_kubectl(cluster, diagnostic, "exec %s -- %s", cluster->node_id, diagnostic->command);
    }
}

void diagnostic_suggest_starting(const struct cluster_state *cluster, struct diagnostic *diagnostic)
{
    const char *name = diagnostic_worst_name(diagnostic);
    COMMAND(diagnostic, "coracle status");
    if (name == NULL) return;

    switch (cluster->platform.kind) {
    case PLATFORM_UNKNOWN:
        break;
    case PLATFORM_SYSTEMD:
        COMMAND(diagnostic, "systemctl status coracle");
        break;
    case PLATFORM_KUBERNETES:
        diagnostic_suggest_kubectl(cluster, diagnostic, "describe pod %s", name);
        break;
    case PLATFORM_LOCAL_CLUSTER: /* without a name, this command starts all nodes */
        COMMAND(diagnostic, "coracle cluster start");
        if (diagnostic->member_count == 1) COMMAND(diagnostic, "coracle cluster start %s", name);
        break;
    }
}

void diagnostic_suggest_backup(const struct cluster_state *cluster, struct diagnostic *diagnostic)
{
    /* A pod has no place for a backup, and `coracle backup` needs a leader. */
    if (is_kubernetes(cluster) || !cluster->has_leader) return;

    /* With a fixed name, a cluster that has lost its data would suggest overwriting its last backup. */
    char now[CALENDAR_TEXT_BYTES];
    calendar_format(cluster->now_ms / 1000, now);
    for (char *colon; (colon = strchr(now, ':')) != NULL;) *colon = '-'; /* scp takes a colon for the end of a host */
    COMMAND(diagnostic, "coracle backup %s.snap", now);
}

void diagnostic_suggest_audit_warnings(const struct cluster_state *cluster, struct diagnostic *diagnostic)
{
    const char *name = diagnostic_worst_name(diagnostic);
    if (is_systemd(cluster)) COMMAND(diagnostic, "journalctl -u coracle -g 'audit log'");
    if (is_kubernetes(cluster) && name != NULL) diagnostic_suggest_kubectl(cluster, diagnostic, "logs %s", name);
}
