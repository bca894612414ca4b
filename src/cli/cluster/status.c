/*
 * status.c - `coracle status`: prints the cluster as one of its nodes and its leader see it.
 */
#include "cli/call.h"
#include "cli/cli.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cli/cluster/node_view.h"
#include "cli/remote.h"

/* A short timeout, since the members' advertised addresses might be unreachable from this host. */
#define MEMBERS_TIMEOUT_MS 1000u

/*
 * Queries each member listed in `view` for its own status, in parallel. `out` is indexed like view->members. An entry
 * has an empty node_id if the member didn't respond, or if node_view_may_query excluded it.
 */
static void query_member_views(const struct remote_options *options, const struct node_view *view,
                               struct node_view out[MEMBERS_MAX])
{
    struct remote_options to_members = *options;
    remote_keep_scheme(&to_members);
    struct buffer endpoints = {0};
    uint32_t members[MEMBERS_MAX], count = 0;
    for (uint32_t i = 0; i < view->member_count; i++) {
        out[i] = (struct node_view){0};
        bool responded = strcmp(view->members[i].node_id, view->node_id) == 0;
        if (responded) out[i] = *view;
        if (responded || !node_view_may_query(options, &view->members[i])) continue;
        buffer_append_format(&endpoints, "%s%s", count > 0 ? "," : "", view->members[i].api_address);
        members[count++] = i;
    }
    to_members.endpoints = buffer_string(&endpoints);
    if (to_members.timeout_ms > MEMBERS_TIMEOUT_MS) to_members.timeout_ms = MEMBERS_TIMEOUT_MS;
    struct node_response responses[CLIENT_ENDPOINTS_MAX];
    if (count > 0) count = query_nodes(&to_members, NODE_VIEW_PATH, responses);
    for (uint32_t i = 0; i < count; i++) {
        struct node_view *member = &out[members[i]];
        bool good = responses[i].error == ERR_OK && node_view_read(responses[i].text, member);
        /* Check that the expected member responded. If this command reaches the cluster through a tunnel, a member's
           advertised address might lead to a node of another cluster. */
        good = good && strcmp(member->cluster_id, view->cluster_id) == 0 &&
               strcmp(member->node_id, view->members[members[i]].node_id) == 0;
        if (!good) *member = (struct node_view){0};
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
        if (strcmp(views[i].role, "leader") == 0) view = &views[i];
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
        } else if (member->match_known) {
            /* entries_behind is unknown if the node runs an older release, or if the leader hasn't reported it yet.
               Compute the lag from the match index instead. */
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

static int print_cluster_status(const struct remote_options *options, const char *response, const char *endpoint)
{
    struct node_view view;
    if (!node_view_read(response, &view)) {
        return cli_fail(CLI_FAILED, "invalid response from %s", endpoint);
    }
    int exit_code = view.leader[0] != '\0' ? CLI_OK : CLI_UNAVAILABLE;
    if (options->json) {
        struct buffer out = {0};
        node_view_json(response, endpoint, &out);
        buffer_append_byte(&out, '\n');
        cli_print_and_free(&out);
        return exit_code;
    }
    printf("%s (%s): %s\n", view.node_id, endpoint, node_view_health(&view));
    printf("version   %s\n", view.version[0] != '\0' ? view.version : "unknown");
    printf("release   %s (the data format that the cluster writes)\n", view.cluster_release);
    printf("leader    %s\n", view.leader[0] != '\0' ? view.leader : "none known");
    printf("term      %" PRIu64 "\n", view.term);
    printf("committed %" PRIu64 "\n", view.commit_index);
    if (view.is_witness) {
        printf("data      none, since this node is a witness\n");
    } else {
        printf("applied   %" PRIu64 "\n", view.applied_index);
        printf("revision  %" PRIu64 "\n", view.revision);
    }
    if (view.is_exposed) printf("warning   this node accepts remote connections without TLS\n");
    struct node_view views[MEMBERS_MAX] = {0};
    query_member_views(options, &view, views);
    print_status_table(&view, views);
    for (uint32_t i = 0; i < view.member_count; i++) {
        const char *health = node_view_health(&views[i]);
        bool is_other = views[i].node_id[0] != '\0' && strcmp(views[i].node_id, view.node_id) != 0;
        if (is_other && strcmp(health, "ok") != 0) printf("warning   %s: %s\n", views[i].node_id, health);
        const struct member_view *member = &view.members[i];
        if (member->slow_what[0] != '\0')
            printf("warning   %s.\n          %s\n", member->slow_what, member->slow_action);
    }
    return exit_code;
}

static int run_status(struct call_run *run)
{
    if (!call_connect(run, false)) return run->exit_code;
    const char *response = node_view_query(run->session);
    if (response == NULL) return remote_fail(run->session, NULL);
    return print_cluster_status(&run->remote, response, session_endpoint(run->session));
}

const struct call status_calls[] = {
    {.usage = "status",
     .summary = "show the members, the leader and the replication lag",
     .description = "Prints the members, their versions and the leader, which members the leader can reach, and how\n"
                    "many entries each is behind. \"-\" means that the node wasn't queried, or didn't respond.\n"
                    "A warning names each slow member, the cause, and what the cluster has done about it.\n"
                    "--json prints only the first node's response.\n"
                    "The PRIORITY column appears if any member was started with --priority.\n"
                    "Exit code 4: no node responded, or there is no leader.\n",
     .examples = "  coracle status\n"
                 "  coracle status --endpoints=10.0.0.1:7777,10.0.0.2:7777 --json\n",
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_status},
    {0},
};
