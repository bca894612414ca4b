/*
 * status.c - `coracle status`: prints the cluster as one of its nodes and its leader see it. survey.h chooses that node.
 */
#include "cli/call.h"
#include "cli/cli.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "cli/client_context.h"
#include "cli/cluster/survey.h"
#include "cli/remote.h"
#include "cli/terminal.h"

/* A short timeout, since the members' advertised addresses might be unreachable from this host. */
#define MEMBERS_TIMEOUT_MS 1000u

/* Returns true if `own` is the view of that member of `cluster`. If this command reaches the cluster through a tunnel, a
   member's advertised address might lead to a node of another cluster. After a fork, it might lead to the other side. */
static bool is_view_of_member(const struct node_view *own, const struct node_view *cluster, uint32_t member)
{
    return strcmp(own->node_id, cluster->members[member].node_id) == 0 && !node_views_are_divided(own, cluster);
}

/*
 * Gets the status of each member that the best endpoint lists: from the survey, or else from the member, within what is
 * left of the timeout. `out` is all zero, and indexed like these members. An entry keeps its empty node_id if the member
 * didn't respond, or if node_view_may_query excluded it.
 */
static void query_member_views(const struct survey *survey, struct node_view out[MEMBERS_MAX])
{
    const struct node_view *view = &survey->best->view;
    struct buffer endpoints = {0};
    uint32_t members[MEMBERS_MAX], count = 0;
    for (uint32_t i = 0; i < view->member_count; i++) {
        for (uint32_t j = 0; j < survey->endpoint_count; j++) {
            if (is_view_of_member(&survey->endpoints[j].view, view, i)) out[i] = survey->endpoints[j].view;
        }
        if (out[i].node_id[0] != '\0' || !node_view_may_query(survey->options, &view->members[i])) continue;
        buffer_append_format(&endpoints, "%s%s", count > 0 ? "," : "", view->members[i].api_address);
        members[count++] = i;
    }

    struct remote_options to_members = *survey->options;
    remote_keep_scheme(&to_members);
    to_members.endpoints = buffer_string(&endpoints);
    to_members.timeout_ms = MIN(survey->timeout_left_ms, MEMBERS_TIMEOUT_MS);
    struct node_response responses[CLIENT_ENDPOINTS_MAX];
    count = count > 0 && to_members.timeout_ms > 0 ? query_nodes(&to_members, NODE_VIEW_PATH, responses) : 0;
    for (uint32_t i = 0; i < count; i++) {
        struct node_view own;
        bool responded = responses[i].error == ERR_OK && node_view_read(responses[i].text, &own);
        if (responded && is_view_of_member(&own, view, members[i])) out[members[i]] = own;
    }
    node_responses_free(responses, count);
    buffer_free(&endpoints);
}

static const char *version_of(const struct node_view views[MEMBERS_MAX], const char *node_id)
{
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        if (strcmp(views[i].node_id, node_id) == 0 && views[i].version[0] != '\0') return views[i].version;
    }
    return "-";
}

/* Prints the member table. Uses the leader's view if there is one, since only the leader knows how far the others
   lag. */
static void print_status_table(const struct node_view *view, const struct node_view views[MEMBERS_MAX])
{
    bool has_priorities = false;
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        if (strcmp(views[i].role, "leader") == 0 && views[i].term >= view->term) view = &views[i];
    }
    for (uint32_t i = 0; i < view->member_count; i++) has_priorities |= view->members[i].priority > 0;

    struct buffer table = {0};
    buffer_append_format(&table, "\nNODE\tAPI\tVERSION\t%-8s\tREACHABLE\t%sBEHIND\n", "ROLE",
                         has_priorities ? "PRIORITY\t" : "");
    for (uint32_t i = 0; i < view->member_count; i++) {
        const struct member_view *member = &view->members[i];
        char behind[32] = "-";
        if (member->behind_known) {
            snprintf(behind, sizeof behind, "%" PRIu64, member->entries_behind);
        } else if (member->match_known && view->leader[0] != '\0') {
            /* The leader hasn't reported entries_behind yet, so compute the lag from the match index. Without a leader,
               the commit index may be far too low. */
            uint64_t entries = view->commit_index > member->match_index ? view->commit_index - member->match_index : 0;
            snprintf(behind, sizeof behind, "%" PRIu64, entries);
        }
        char priority[32] = "-\t";
        if (member->priority_known) snprintf(priority, sizeof priority, "%" PRIu64 "\t", member->priority);
        buffer_append_format(&table, "%s\t%s\t%s\t%s\t%s\t%s%s\n", member->node_id,
                             member->api_address[0] != 0 ? member->api_address : "-",
                             version_of(views, member->node_id),
                             member->is_witness ? "witness"
                             : member->leads    ? "leader"
                             : member->learns   ? "learner"
                                                : "follower",
                             member->reachable ? "yes" : "no", has_priorities ? priority : "", behind);
    }
    cli_print_table(&table, TABLE_PLAIN);
}

static void print_node_status(const struct surveyed_endpoint *endpoint)
{
    const struct node_view *view = &endpoint->view;
    const char *health = node_view_health(view);
    if (!endpoint->serves && strcmp(health, "ok") == 0) health = "quorum not confirmed";
    printf("%s (%s): %s\n", view->node_id, endpoint->address, health);
    printf("version   %s\n", view->version[0] != '\0' ? view->version : "unknown");
    printf("release   %s (the data format that the cluster writes)\n", view->cluster_release);
    printf("leader    %s\n", view->leader[0] != '\0' ? view->leader : "none known");
    printf("term      %" PRIu64 "\n", view->term);
    printf("committed %" PRIu64 "\n", view->commit_index);
    if (view->is_witness) {
        printf("data      none, since this node is a witness\n");
    } else {
        printf("applied   %" PRIu64 "\n", view->applied_index);
        printf("revision  %" PRIu64 "\n", view->revision);
    }
    if (view->is_exposed) printf("warning   this node accepts remote connections without TLS\n");
}

static void print_client_status(const struct remote_options *options, const struct node_view *view)
{
    struct buffer user = {0};
    const char *proof = remote_append_identity(options, &user);
    if (options->context != NULL) printf("context   %s\n", options->context->path);
    if (proof == NULL) {
        printf("user      none; you send no credentials\n");
    } else if (user.size == 0) {
        printf("user      that of your %s\n", proof);
    } else {
        printf("user      %s, by %s\n", buffer_string(&user), proof);
    }
    if (proof != NULL && view->has_auth_off) printf("auth      off, so no permission is enforced\n");
    buffer_free(&user);
}

static void print_members(const struct survey *survey)
{
    const struct node_view *view = &survey->best->view;
    struct node_view views[MEMBERS_MAX] = {0};
    query_member_views(survey, views);
    print_status_table(view, views);
    for (uint32_t i = 0; i < view->member_count; i++) {
        const char *health = node_view_health(&views[i]);
        bool is_other = views[i].node_id[0] != '\0' && strcmp(views[i].node_id, view->node_id) != 0;
        if (is_other && strcmp(health, "ok") != 0) printf("warning   %s: %s\n", views[i].node_id, health);
        const struct member_view *member = &view->members[i];
        if (member->slow_what[0] != '\0')
            printf("warning   %s.\n          %s\n", member->slow_what, member->slow_action);
    }
}

static void print_status_text(const struct survey *survey)
{
    if (survey->is_divided) {
        printf("%s.\n%s\n\n", survey->diagnostics[0].what, survey->diagnostics[0].why);
        terminal_note_pages(bytes_of_string(survey->diagnostics[0].why));
    }
    if (survey->best->view_text != NULL) {
        print_node_status(survey->best);
        print_client_status(survey->options, &survey->best->view);
        print_members(survey);
    }
    for (uint32_t i = 0; i < survey->diagnostic_count; i++) {
        const struct survey_diagnostic *diagnostic = &survey->diagnostics[i];
        if (diagnostic->endpoint == NULL) continue;
        terminal_note_pages(bytes_of_string(diagnostic->why));
        printf("\n%-10s%s.\n          %s\n", diagnostic->level, diagnostic->what, diagnostic->why);
    }
}

/* Prints the survey's diagnostics, and then the fields of the best endpoint's response, as one object. */
static void print_status_json(const struct survey *survey)
{
    struct buffer out = {0}, view = {0}, user = {0};
    const char *proof = remote_append_identity(survey->options, &user);
    json_append_format(&out, "{'client': {'user': %s, 'credential': %s}, 'findings': [",
                       user.size > 0 ? buffer_string(&user) : NULL, proof);
    buffer_free(&user);
    for (uint32_t i = 0; i < survey->diagnostic_count; i++) survey_append_json(&survey->diagnostics[i], &out);
    if (survey->best->view_text != NULL) {
        node_view_json(survey->best->view_text, survey->best->address, &view);
        buffer_append_format(&out, "], %s\n", buffer_string(&view) + strlen("{"));
    } else {
        buffer_append_string(&out, "]}\n");
    }
    buffer_free(&view);
    cli_print_and_free(&out);
}

static int run_status(struct call_run *run)
{
    const struct survey *survey = survey_take(&run->remote, &run->arena);
    if (survey == NULL) return CLI_USAGE;
    if (survey->best->view_text == NULL && !survey->is_divided) return survey_fail(survey);

    if (run->remote.json) {
        print_status_json(survey);
    } else {
        print_status_text(survey);
    }
    if (survey->is_divided) return CLI_FAILED;
    return survey->best->serves ? CLI_OK : CLI_UNAVAILABLE;
}

const struct call status_calls[] = {
    {.usage = "status",
     .summary = "show the members, the leader and the replication lag",
     .description =
         "Prints the members, their versions and the leader, which members the leader can reach, and how many\n"
         "entries each member is behind. \"-\" means that a node wasn't queried, or didn't respond. The\n"
         "PRIORITY column appears if any member was started with --priority. The line \"user\" says as whom you\n"
         "act while authentication is on.\n\n"
         "The command queries all endpoints at once. It warns first if they belong to different clusters, or\n"
         "to different forks of one cluster (see `coracle recover`). It also warns about each slow member, and\n"
         "each endpoint that can't serve requests or doesn't respond. --json prints one node's response, and\n"
         "lists the endpoints' problems in the field \"findings\". Exit code 1: the endpoints belong to\n"
         "different clusters or forks; 4: no endpoint has a leader with a quorum.\n",
     .examples = "  coracle status\n"
                 "  coracle status --endpoints=10.0.0.1:7777,10.0.0.2:7777 --json\n",
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_status},
    {0},
};
