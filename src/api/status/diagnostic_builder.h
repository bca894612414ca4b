/* diagnostic_builder.h - how the rules of diagnostics.c report a problem: the sorted list, one sentence for several
   members, and commands that fit the platform. A returned diagnostic is borrowed from `out` until the next is added. */
#ifndef CORACLE_API_STATUS_DIAGNOSTIC_BUILDER_H
#define CORACLE_API_STATUS_DIAGNOSTIC_BUILDER_H

#include "api/status/diagnostic_types.h"

/* A problem that members can have, and how to say that several have it: `before`, their names, `after`. */
struct symptom {
    enum diagnostic_level level;
    const char *before, *after;
    const char *unit; /* follows each member's value; NULL if the problem has no measure */
    bool is_lower_worse;
};

/* Inserts an empty diagnostic, keeping the list sorted with the most severe first. Diagnostics of the same level stay in
   the order in which they were inserted. */
struct diagnostic *diagnostic_insert(struct diagnostics *out, enum diagnostic_level level);
/* Adds a diagnostic about the cluster. The caller fills in `why` and `command`. */
__attribute__((format(printf, 3, 4))) struct diagnostic *
diagnostic_add(struct diagnostics *out, enum diagnostic_level level, const char *format, ...);
/* Adds the member to the diagnostic of this symptom, which must be static. `format` is the sentence to use if no other
   member has the symptom. The caller fills in `why` and `command`, for all members that the diagnostic has so far. */
__attribute__((format(printf, 5, 6))) struct diagnostic *symptom_add(struct diagnostics *out,
                                                                     const struct symptom *symptom,
                                                                     const struct member_state *state, uint64_t value,
                                                                     const char *format, ...);

#define WHY(diagnostic, ...) text_format((diagnostic)->why, sizeof(diagnostic)->why, __VA_ARGS__)
#define COMMAND(diagnostic, ...) text_format((diagnostic)->command, sizeof(diagnostic)->command, __VA_ARGS__)

static inline const char *member_label(const struct member_state *state)
{
    return state->member->node_id[0] != '\0' ? state->member->node_id : "an unstarted member";
}

/* Returns true if the name is safe to use unquoted in a shell command. An unstarted member has no name, and release 0.4
   accepted any name. */
static inline bool has_plain_name(const struct member_state *state)
{
    return node_id_is_valid(bytes_of_string(state->member->node_id));
}

/* ---- commands that fit the platform ---- */

static inline bool is_kubernetes(const struct cluster_state *cluster)
{
    return cluster->platform.kind == PLATFORM_KUBERNETES;
}

static inline bool is_systemd(const struct cluster_state *cluster)
{
    return cluster->platform.kind == PLATFORM_SYSTEMD;
}

/* Returns the name of the diagnostic's worst member whose name is safe in a command, or NULL. */
const char *diagnostic_worst_name(const struct diagnostic *diagnostic);
/* Suggests kubectl with these arguments, in the namespace of the pods. */
__attribute__((format(printf, 3, 4))) void
diagnostic_suggest_kubectl(const struct cluster_state *cluster, struct diagnostic *diagnostic, const char *format, ...);
/* The operator of a Kubernetes may have neither the binary nor a route to the pods. So commands of `coracle` run in
   this member's pod, which is known to be up. */
void diagnostic_move_commands_into_pod(const struct cluster_state *cluster, struct diagnostics *out);
void diagnostic_suggest_starting(const struct cluster_state *cluster, struct diagnostic *diagnostic);
void diagnostic_suggest_backup(const struct cluster_state *cluster, struct diagnostic *diagnostic);
void diagnostic_suggest_audit_warnings(const struct cluster_state *cluster, struct diagnostic *diagnostic);

#endif
