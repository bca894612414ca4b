/*
 * survey.h - asks all endpoints at once, and compares their responses, for `coracle doctor` and `coracle status`.
 *
 * One node can't judge its cluster. A node that is cut off looks to itself like the survivor of a disaster, and a fork
 * looks like a healthy cluster. So the survey finds out three things: whether the endpoints belong together, which of
 * them serve, and whose view the command should print. All other rules stay in the nodes (api/status/diagnostics.h).
 *
 * An endpoint *serves* if it completes a linearizable read, which a leader has to confirm with a quorum (Raft
 * dissertation §6.4). Knowing a leader isn't enough, since a leader that was cut off takes a while to notice.
 */
#ifndef CORACLE_CLI_CLUSTER_SURVEY_H
#define CORACLE_CLI_CLUSTER_SURVEY_H

#include "cli/cluster/node_view.h"
#include "codec/json.h"

#define SURVEY_REPORT_PATH "/v1/findings"

struct surveyed_endpoint {
    const char *address;
    const char *view_text; /* the response of GET /v1/cluster, or NULL. A node without a log has none */
    struct node_view view; /* all zero without view_text */
    const json_t *report;  /* the response of GET /v1/findings, or NULL. A witness that has a leader sends none */
    enum error error;      /* why the report is missing, or else the view; ERR_OK if neither is */
    const char *error_text;
    bool is_untrusted; /* as in struct node_response */
    bool serves;
};

/* Something that only the survey can see. It becomes a diagnostic like those of a node. */
struct survey_diagnostic {
    const char *level, *what, *why;
    const struct surveyed_endpoint *endpoint; /* NULL if it concerns all of them */
};

struct survey {
    const struct remote_options *options;
    struct surveyed_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    uint32_t endpoint_count;
    /* The endpoint whose view and report count. It serves if any endpoint does, even if it has sent neither. */
    const struct surveyed_endpoint *best;
    bool is_divided; /* the endpoints belong to different clusters or forks; diagnostics[0] lists the sides */
    struct survey_diagnostic diagnostics[1 + CLIENT_ENDPOINTS_MAX];
    uint32_t diagnostic_count;
    uint64_t timeout_left_ms; /* how much of options->timeout_ms the survey hasn't used */
};

/* Waits for one timeout at most, however many endpoints hang. The result belongs to `arena`, and borrows `options`. If
   the connection flags are invalid, prints the error and returns NULL; the command then exits with CLI_USAGE. */
const struct survey *survey_take(const struct remote_options *options, struct arena *arena);

/* Appends the diagnostic to a JSON array, as GET /v1/findings would. */
void survey_append_json(const struct survey_diagnostic *diagnostic, struct buffer *out);

/* For a command that has no response to print: prints the error of the best endpoint, or why none could be reached.
   Returns the exit code. */
int survey_fail(const struct survey *survey);

#endif
