#include "cli/cluster/survey.h"

#include <string.h>

#include "client/blocking/response_check.h"
#include "replog/host/obstacle.h"

#define SIDES_SECTION "'If the endpoints belong to different clusters' in docs/guides/monitoring.md"
#define ENDPOINT_SECTION "'If an endpoint needs attention' in docs/guides/monitoring.md"

/* Moves the text into the arena. */
static const char *survey_keep_text(struct arena *arena, struct buffer *text)
{
    const char *kept = arena_copy(arena, text->data, text->size);
    buffer_free(text);
    return kept;
}

/* ---- reading the responses ---- */

enum survey_request { REQUEST_VIEW, REQUEST_REPORT, REQUEST_READ, REQUEST_COUNT };

/* Returns the code of the endpoint's obstacle, or "" if it has reported none. */
static const char *survey_obstacle(const struct surveyed_endpoint *endpoint)
{
    return json_get_text(json_object_get(endpoint->report, "obstacle"), "reason");
}

static bool has_obstacle(const struct surveyed_endpoint *endpoint, enum obstacle_reason reason)
{
    return strcmp(survey_obstacle(endpoint), obstacle_code(reason)) == 0;
}

/* All other obstacles mean that the node has no leader, or isn't a member. */
static bool report_admits_leader(const struct surveyed_endpoint *endpoint)
{
    return survey_obstacle(endpoint)[0] == '\0' || has_obstacle(endpoint, OBSTACLE_SPLIT) ||
           has_obstacle(endpoint, OBSTACLE_AWAITING_MEMBERS);
}

static void survey_read_endpoint(const struct node_response *view, const struct node_response *report,
                                 const struct node_response *read, struct arena *arena, struct surveyed_endpoint *out)
{
    out->address = arena_copy(arena, view->endpoint, strlen(view->endpoint));
    if (view->error == ERR_OK && node_view_read(view->text, &out->view))
        out->view_text = arena_copy(arena, view->text, strlen(view->text));
    const json_t *root = report->error == ERR_OK ? response_parse_json(report->text, arena) : NULL;
    if (json_is_array(json_object_get(root, "findings"))) out->report = root;
    out->serves = read->error == ERR_OK && report_admits_leader(out);
    if (out->report != NULL && out->view_text != NULL) return;

    const struct node_response *failed = out->report == NULL ? report : view;
    out->is_untrusted = failed->is_untrusted;
    out->error = failed->error != ERR_OK ? failed->error : ERR_INTERNAL;
    out->error_text = failed->error != ERR_OK ? arena_copy(arena, failed->text, strlen(failed->text))
                                              : "invalid response; check the endpoint, and any proxy in between";
    /* Some other web server may respond with 200 to every path. */
    if (failed->error == ERR_OK && out->view_text == NULL) out->serves = false;
}

/* ---- choosing the endpoint that knows most ---- */

static uint32_t count_reachable_members(const struct node_view *view)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->member_count; i++) count += view->members[i].reachable;
    return count;
}

/* A node that was removed, or whose cluster has forked, reports only on itself. A member knows more. */
static bool reports_on_cluster(const struct surveyed_endpoint *endpoint)
{
    return survey_obstacle(endpoint)[0] == '\0' || has_obstacle(endpoint, OBSTACLE_NO_LEADER) ||
           has_obstacle(endpoint, OBSTACLE_NO_QUORUM) || has_obstacle(endpoint, OBSTACLE_UNRESOLVED) ||
           has_obstacle(endpoint, OBSTACLE_DATA_LOST);
}

/* What speaks for an endpoint, the most important first. Each field is one byte, so memcmp compares two ranks. */
struct endpoint_rank {
    /* A node that lacks a quorum advises on a lost quorum, which is wrong if any other node has one. */
    bool serves, knows_leader;
    bool has_report, has_view, reports_on_cluster;
    /* One member's better report must not hide what another member sees. */
    bool reports_problem, reports_bad_problem;
    uint8_t reachable_member_count;
    bool stores_data, is_reachable, is_in_time;
};

static struct endpoint_rank rank_endpoint(const struct surveyed_endpoint *endpoint)
{
    const struct node_view *view = &endpoint->view;
    const char *level = json_get_text(endpoint->report, "level");
    return (struct endpoint_rank){
        .serves = endpoint->serves,
        .knows_leader = view->leader[0] != '\0' && report_admits_leader(endpoint),
        .has_report = endpoint->report != NULL,
        .has_view = endpoint->view_text != NULL,
        .reports_on_cluster = reports_on_cluster(endpoint),
        .reports_problem = endpoint->report != NULL && strcmp(level, "note") != 0,
        .reports_bad_problem = strcmp(level, "bad") == 0,
        .reachable_member_count = (uint8_t)count_reachable_members(view),
        .stores_data = !view->is_witness,
        .is_reachable = endpoint->error != ERR_NETWORK,
        .is_in_time = endpoint->error != ERR_TIMEOUT,
    };
}

static const struct surveyed_endpoint *survey_choose_best(const struct survey *survey)
{
    const struct surveyed_endpoint *best = &survey->endpoints[0];
    for (uint32_t i = 1; i < survey->endpoint_count; i++) {
        struct endpoint_rank rank = rank_endpoint(&survey->endpoints[i]), best_rank = rank_endpoint(best);
        if (memcmp(&rank, &best_rank, sizeof rank) > 0) best = &survey->endpoints[i];
    }
    return best;
}

/* ---- different clusters or forks ---- */

static const struct member_view *find_listed_member(const struct node_view *view, const char *id)
{
    for (uint32_t i = 0; i < view->member_count; i++) {
        if (strcmp(view->members[i].member_id, id) == 0) return &view->members[i];
    }
    return NULL;
}

static bool follows_unlisted_leader(const struct node_view *view, const struct node_view *other)
{
    for (uint32_t i = 0; i < view->member_count; i++) {
        if (view->members[i].leads) return find_listed_member(other, view->members[i].member_id) == NULL;
    }
    return false;
}

static bool are_copies_of_one_member(const struct node_view *a, const struct node_view *b)
{
    const struct member_view *in_a = find_listed_member(a, a->member_id), *in_b = find_listed_member(b, b->member_id);
    return strcmp(a->member_id, b->member_id) == 0 && in_a != NULL && in_b != NULL &&
           strcmp(in_a->api_address, in_b->api_address) != 0;
}

/* The IDs don't always tell, because two restores of one backup share them. But two nodes that both serve are up to
   date, so in one cluster they would agree on the leader, and on where a member runs. */
static bool serve_separately(const struct surveyed_endpoint *a, const struct surveyed_endpoint *b)
{
    return a->serves && b->serves &&
           (follows_unlisted_leader(&a->view, &b->view) || follows_unlisted_leader(&b->view, &a->view) ||
            are_copies_of_one_member(&a->view, &b->view));
}

static bool is_on_same_side(const struct surveyed_endpoint *a, const struct surveyed_endpoint *b)
{
    return !node_views_are_divided(&a->view, &b->view) && !serve_separately(a, b);
}

/* Appends a sentence with endpoints[first] and the later endpoints on its side, unless they are listed already. */
static void append_side(const struct survey *survey, uint32_t first, bool is_listed[], struct buffer *out)
{
    const struct surveyed_endpoint *side = &survey->endpoints[first];
    if (is_listed[first]) return;

    buffer_append_format(out, "Cluster %s, fork %u", side->view.cluster_id, side->view.fork_id);
    for (uint32_t i = first; i < survey->endpoint_count; i++) {
        const struct surveyed_endpoint *endpoint = &survey->endpoints[i];
        if (i != first && (is_listed[i] || !is_on_same_side(endpoint, side))) continue;
        is_listed[i] = true;
        buffer_append_format(out, "%s %s (%s, %s)", i == first ? ":" : ",", endpoint->address, endpoint->view.node_id,
                             endpoint->serves ? "serves" : "doesn't serve");
        if (!side->serves) side = endpoint; /* only an endpoint that serves can tell sides with the same IDs apart */
    }
    buffer_append_string(out, ". ");
}

static void survey_check_sides(struct survey *survey, struct arena *arena)
{
    bool has_two_clusters = false, is_listed[CLIENT_ENDPOINTS_MAX] = {0};
    struct buffer why = {0};
    for (uint32_t i = 0; i < survey->endpoint_count; i++) {
        const struct node_view *view = &survey->endpoints[i].view;
        if (view->cluster_id[0] == '\0') continue;
        append_side(survey, i, is_listed, &why);
        for (uint32_t j = 0; j < i; j++) {
            const struct node_view *earlier = &survey->endpoints[j].view;
            if (earlier->cluster_id[0] == '\0') continue;
            has_two_clusters |= strcmp(view->cluster_id, earlier->cluster_id) != 0;
            survey->is_divided |=
                node_views_are_divided(view, earlier) || serve_separately(&survey->endpoints[i], &survey->endpoints[j]);
        }
    }

    if (survey->is_divided) {
        buffer_append_string(&why, "The sides exchange no data, so what a client reads depends on the endpoint that it "
                                   "reaches. See " SIDES_SECTION ".");
        survey->diagnostics[survey->diagnostic_count++] = (struct survey_diagnostic){
            .level = "bad",
            .what = has_two_clusters ? "The endpoints belong to different clusters"
                                     : "The endpoints belong to different forks of a cluster",
            .why = survey_keep_text(arena, &why),
        };
    }
    buffer_free(&why);
}

/* ---- endpoints that need attention ---- */

static bool all_members_responded(const struct survey *survey)
{
    const struct node_view *view = &survey->best->view;
    for (uint32_t i = 0; i < view->member_count; i++) {
        bool responded = false;
        for (uint32_t j = 0; j < survey->endpoint_count; j++)
            responded |= strcmp(survey->endpoints[j].view.node_id, view->members[i].node_id) == 0;
        if (!responded) return false;
    }
    return view->member_count > 0;
}

/* The Helm chart lists all pods that a StatefulSet may ever have. Those beyond the cluster's size stand by, or don't
   exist. Any other silent endpoint is a warning, because it might be a fork that only this host can't reach. */
static bool is_spare_pod(const struct survey *survey, const struct surveyed_endpoint *endpoint)
{
    if (has_obstacle(endpoint, OBSTACLE_STANDING_BY)) return true;
    return survey->options->stateful_set != NULL && endpoint->error == ERR_NETWORK && all_members_responded(survey);
}

static void survey_check_endpoint(struct survey *survey, const struct surveyed_endpoint *endpoint, struct arena *arena)
{
    const char *obstacle = survey_obstacle(endpoint);
    /* A node without a log has an obstacle instead of a view, and a witness has a view instead of a report. */
    bool has_failed = endpoint->error != ERR_OK && obstacle[0] == '\0' &&
                      !(endpoint->error == ERR_WITNESS && endpoint->view.is_witness);
    if (endpoint->serves && !has_failed && obstacle[0] == '\0') return;

    struct buffer what = {0}, why = {0};
    buffer_append_format(&what, "The endpoint %s", endpoint->address);
    if (endpoint->view.node_id[0] != '\0') buffer_append_format(&what, " (%s)", endpoint->view.node_id);
    if (has_failed) {
        bool is_silent = endpoint->error == ERR_NETWORK || endpoint->error == ERR_TIMEOUT;
        buffer_append_string(&what, is_silent ? " doesn't respond" : " responds with an error");
        buffer_append_format(&why, "%s%s. ", is_silent ? "" : "It says: ", endpoint->error_text);
    } else if (obstacle[0] != '\0') {
        /* The node's advice is left out, because it rests on that node's view alone. */
        buffer_append_format(&what, " reports %s", obstacle);
        buffer_append_format(&why, "It says: %s. ",
                             json_get_text(json_object_get(endpoint->report, "obstacle"), "what"));
    } else {
        buffer_append_string(&what, " doesn't serve");
        buffer_append_string(&why, "It didn't complete a linearizable read, so it is cut off, or too far behind. ");
    }
    buffer_append_string(&why, "See " ENDPOINT_SECTION ".");

    survey->diagnostics[survey->diagnostic_count++] = (struct survey_diagnostic){
        .level = is_spare_pod(survey, endpoint) ? "note" : "warning",
        .what = survey_keep_text(arena, &what),
        .why = survey_keep_text(arena, &why),
        .endpoint = endpoint,
    };
}

/* ---- the public interface ---- */

const struct survey *survey_take(const struct remote_options *options, struct arena *arena)
{
    struct node_query queries[REQUEST_COUNT] = {
        [REQUEST_VIEW] = {.path = NODE_VIEW_PATH},
        [REQUEST_REPORT] = {.path = SURVEY_REPORT_PATH},
        [REQUEST_READ] = {.path = "/readyz/linearizable_read"},
    };
    uint64_t elapsed_ms;
    uint32_t count = query_nodes_at_once(options, queries, REQUEST_COUNT, &elapsed_ms);
    if (count == 0) return NULL;

    struct survey *survey = arena_alloc(arena, sizeof *survey);
    memset(survey, 0, sizeof *survey);
    survey->options = options;
    survey->endpoint_count = count;
    survey->timeout_left_ms = saturating_excess(options->timeout_ms, elapsed_ms);
    for (uint32_t i = 0; i < count; i++) {
        survey_read_endpoint(&queries[REQUEST_VIEW].responses[i], &queries[REQUEST_REPORT].responses[i],
                             &queries[REQUEST_READ].responses[i], arena, &survey->endpoints[i]);
    }
    for (size_t i = 0; i < REQUEST_COUNT; i++) node_responses_free(queries[i].responses, count);

    survey->best = survey_choose_best(survey);
    survey_check_sides(survey, arena);
    for (uint32_t i = 0; i < count; i++) survey_check_endpoint(survey, &survey->endpoints[i], arena);
    return survey;
}

void survey_append_json(const struct survey_diagnostic *diagnostic, struct buffer *out)
{
    json_append_format(out, ",{'level':%s,'what':%s,'why':%s,'members':[]}", diagnostic->level, diagnostic->what,
                       diagnostic->why);
}

int survey_fail(const struct survey *survey)
{
    const struct surveyed_endpoint *best = survey->best;
    if (best->error != ERR_NETWORK) {
        for (uint32_t i = 0; i < survey->diagnostic_count && !survey->options->json; i++) {
            const struct survey_diagnostic *diagnostic = &survey->diagnostics[i];
            if (diagnostic->endpoint != best) cli_error("%s. %s", diagnostic->what, diagnostic->why);
        }
        return remote_print_failure(survey->options, best->error, best->address, best->error_text, NULL);
    }

    /* The text of a network error names its endpoint. */
    struct buffer text = {0};
    buffer_append_string(&text, SESSION_UNREACHABLE_TEXT);
    uint32_t untrusted_count = 0;
    for (uint32_t i = 0; i < survey->endpoint_count; i++) {
        buffer_append_format(&text, "%s%s", i == 0 ? ": " : " | ", survey->endpoints[i].error_text);
        untrusted_count += survey->endpoints[i].is_untrusted;
    }
    enum error error = 2 * untrusted_count > survey->endpoint_count ? ERR_UNTRUSTED : ERR_NETWORK;
    int exit_code = remote_print_failure(survey->options, error, "", buffer_string(&text), NULL);
    buffer_free(&text);
    return exit_code;
}
