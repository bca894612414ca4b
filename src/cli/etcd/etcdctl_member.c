/*
 * etcdctl_member.c - `etcdctl member`, `etcdctl downgrade` and `etcdctl snapshot save`. `coracle member` is in
 * cluster/member.c.
 */
#include "cli/call.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cli/backup/backup.h"
#include "cli/cli.h"
#include "client/response_text.h"

static bool learner;
static const char *peer_urls, *consistency = "l";

/* ---- members ---- */

static int ctl_member_list(struct call_run *run)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    request.linearizable = strcmp(consistency, "l") == 0;
    if (!request.linearizable && strcmp(consistency, "s") != 0) {
        return cli_fail(CTL_BAD_FORMAT, "--consistency: unknown value \"%s\"; use l or s", consistency);
    }
    enum client_method method = request.linearizable ? ETCD_MEMBER_LIST : ETCD_MEMBER_LIST_SERIALIZABLE;
    const Etcdserverpb__MemberListResponse *list = call_request(run, method, &request.base);
    if (list == NULL) return run->exit_code;
    if (run->format != CALL_TABLE && call_print_response(run, ETCD_MEMBER_LIST, &list->base)) return run->exit_code;
    struct buffer table = {0};
    buffer_append_format(&table, "ID\tSTATUS\tNAME\tPEER ADDRS\tCLIENT ADDRS\tIS LEARNER\n");
    for (size_t i = 0; i < list->n_members; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        buffer_append_format(&table, "%" PRIx64 "\t%s\t%s\t", member->id,
                             member->name[0] != '\0' ? "started" : "unstarted", member->name);
        for (size_t j = 0; j < member->n_peerurls; j++)
            buffer_append_format(&table, "%s%s", j == 0 ? "" : ",", member->peerurls[j]);
        buffer_append_byte(&table, '\t');
        for (size_t j = 0; j < member->n_clienturls; j++)
            buffer_append_format(&table, "%s%s", j == 0 ? "" : ",", member->clienturls[j]);
        buffer_append_format(&table, "\t%s\n", member->islearner ? "true" : "false");
    }
    cli_print_table(&table, run->format == CALL_TABLE ? TABLE_BOXED : TABLE_COMMAS);
    return CTL_OK;
}

/* Parses the first argument as a member ID. Records a usage error if it is invalid. */
static uint64_t parse_member_id_argument(struct call_run *run)
{
    const char *text = run->arguments[0];
    size_t size = strlen(text);
    if (size > 0 && size <= 16 && strspn(text, "0123456789abcdefABCDEF") == size) return strtoull(text, NULL, 16);
    call_reject(run, CTL_BAD_ARGUMENTS, "invalid member ID \"%s\"; use up to 16 hexadecimal digits", text);
    return 0;
}

/* Splits --peer-urls for a request, and returns the number of URLs. */
static size_t split_urls(struct call_run *run, char ***out)
{
    if (peer_urls == NULL || peer_urls[0] == '\0') {
        call_reject(run, CTL_BAD_ARGUMENTS, "member peer urls not provided; add --peer-urls=http://HOST:PORT");
        return 0;
    }
    size_t size = strlen(peer_urls) + 1, count = 1;
    char *text = arena_copy(&run->arena, peer_urls, size);
    for (size_t i = 0; i < size; i++) count += text[i] == ',';
    *out = arena_alloc(&run->arena, count * sizeof **out);
    for (size_t i = 0; i < count; i++) (*out)[i] = strsep(&text, ",");
    return count;
}

static void fill_add(struct call_run *run, void *message)
{
    Etcdserverpb__MemberAddRequest *request = message;
    request->n_peerurls = split_urls(run, &request->peerurls);
    request->islearner = learner;
}

/* Escapes the text for use inside a shell's double quotes. Scripts pass the output of `member add` to a shell, and the
   names and URLs in that output come from the server. */
static void append_in_double_quotes(const char *text, struct buffer *out)
{
    for (; *text != '\0'; text++) {
        if (strchr("\"\\$`", *text) != NULL) buffer_append_byte(out, '\\');
        buffer_append_byte(out, (uint8_t)*text);
    }
}

static void print_add(struct call_run *run, const void *message, struct buffer *out)
{
    const Etcdserverpb__MemberAddResponse *response = message;
    const char *name = run->arguments[0], *comma = "";
    buffer_append_format(out,
                         "Member %16" PRIx64 " added%s to cluster %16" PRIx64 "\n\nETCD_NAME=", response->member->id,
                         response->member->islearner ? " as learner" : "", response->header->cluster_id);
    response_text_quote(bytes_of_string(name), out);
    buffer_append_string(out, "\nETCD_INITIAL_CLUSTER=\"");
    for (size_t i = 0; i < response->n_members; i++) {
        const Etcdserverpb__Member *member = response->members[i];
        for (size_t j = 0; j < member->n_peerurls; j++, comma = ",") {
            buffer_append_string(out, comma);
            append_in_double_quotes(member->id == response->member->id ? name : member->name, out);
            buffer_append_byte(out, '=');
            append_in_double_quotes(member->peerurls[j], out);
        }
    }
    buffer_append_format(out, "\"\nETCD_INITIAL_ADVERTISE_PEER_URLS=\"%s\"\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
                         peer_urls);
}

static void fill_update(struct call_run *run, void *message)
{
    Etcdserverpb__MemberUpdateRequest *request = message;
    request->id = parse_member_id_argument(run);
    request->n_peerurls = split_urls(run, &request->peerurls);
}

/* Sets the member ID of a MemberRemoveRequest, or of a MemberPromoteRequest, which has the same layout. */
static void fill_id(struct call_run *run, void *message)
{
    Etcdserverpb__MemberRemoveRequest *request = message;
    request->id = parse_member_id_argument(run);
}

/* Prints the result of `member remove`, `update` or `promote`. All three responses are read as a MemberRemoveResponse.
   That is safe because only the header is used, which is the first field of each. */
static void print_change(struct call_run *run, const void *message, struct buffer *out)
{
    const Etcdserverpb__MemberRemoveResponse *response = message;
    buffer_append_format(out, "Member %16" PRIx64 " %s cluster %16" PRIx64 "\n", parse_member_id_argument(run),
                         run->call->ctl_done, response->header->cluster_id);
}

/* ---- downgrades, snapshots ---- */

static void fill_downgrade(struct call_run *run, void *message)
{
    /* Indexed by the values of etcd's protobuf enum. */
    static const char *const actions[] = {"validate", "enable", "cancel"};
    Etcdserverpb__DowngradeRequest *request = message;
    request->action = text_find(run->call->ctl_done, actions, ARRAY_COUNT(actions));
    if (run->argument_count > 0) request->version = (char *)run->arguments[0];
}

static void print_downgrade(struct call_run *run, const void *message, struct buffer *out)
{
    const Etcdserverpb__DowngradeResponse *response = message;
    buffer_append_format(out, "Downgrade %s success, cluster version %s\n", run->call->ctl_done, response->version);
}

/* Implements `snapshot save`. The timeout applies only to finding a node that can serve requests. The download has no
   time limit. */
static int ctl_snapshot_save(struct call_run *run)
{
    const char *path = run->arguments[0];
    char server[SNAPSHOT_VERSION_BYTES];
    if (!call_connect(run, true)) return CTL_BAD_ARGUMENTS;
    /* Prefer a node that has a quorum. */
    bool serves = session_can_serve(run->session);
    if (!serves && session_error(run->session) != ERR_NETWORK) serves = session_can_serve_stale(run->session);
    if (!serves) return cli_fail(CTL_INTERRUPTED, "%s", call_ctl_error(run));
    if (snapshot_save(run->session, false, path, true, true, NULL, server) != CLI_OK) return CTL_INTERRUPTED;
    printf("Snapshot saved at %s\n", path);
    if (server[0] != '\0') printf("Server version %s\n", server);
    return CTL_OK;
}

/* ---- flags and help ---- */

static const struct option_row urls_flags[] = {
    OPT_TEXT("peer-urls", &peer_urls, "URL,…", "The member's peer URLs."),
    OPT_SWITCH("learner", &learner, "Add a learner, which doesn't vote until it is promoted."),
};
static const struct option_row list_flags[] = {
    OPT_TEXT("consistency", &consistency, "l|s",
             "l: linearizable; s: serializable, which needs no quorum but may be stale."),
};

const struct call ctl_member_calls[] = {
    {.usage = "member list",
     .summary = "list the members",
     .run = ctl_member_list,
     .ignores_more = true,
     .ctl_flags = CALL_FLAGS(list_flags)},
    {.usage = "member add NAME --peer-urls=URL",
     .summary = "add a member, before it is started",
     .ctl_flags = CALL_FLAGS(urls_flags),
     CALL_REQUEST(ETCD_MEMBER_ADD, etcdserverpb__member_add_request),
     .fill = fill_add,
     .print = print_add},
    {.usage = "member remove ID",
     .summary = "remove a member",
     CALL_REQUEST(ETCD_MEMBER_REMOVE, etcdserverpb__member_remove_request),
     .fill = fill_id,
     .print = print_change,
     .ctl_done = "removed from"},
    {.usage = "member update ID --peer-urls=URL",
     .summary = "change a member's peer URLs",
     .ctl_flags = {urls_flags, 1},
     CALL_REQUEST(ETCD_MEMBER_UPDATE, etcdserverpb__member_update_request),
     .fill = fill_update,
     .print = print_change,
     .ctl_done = "updated in"},
    {.usage = "member promote ID",
     .summary = "promote a learner to a voter",
     CALL_REQUEST(ETCD_MEMBER_PROMOTE, etcdserverpb__member_promote_request),
     .fill = fill_id,
     .print = print_change,
     .ctl_done = "promoted in"},
    {.usage = "snapshot save FILE", .summary = "save the cluster's state to a file", .run = ctl_snapshot_save},
    {.usage = "downgrade validate VERSION",
     .summary = "check whether a downgrade is possible",
     CALL_REQUEST(ETCD_DOWNGRADE, etcdserverpb__downgrade_request),
     .fill = fill_downgrade,
     .print = print_downgrade,
     .ctl_done = "validate"},
    {.usage = "downgrade enable VERSION",
     .summary = "begin a downgrade",
     CALL_REQUEST(ETCD_DOWNGRADE, etcdserverpb__downgrade_request),
     .fill = fill_downgrade,
     .print = print_downgrade,
     .ctl_done = "enable"},
    {.usage = "downgrade cancel",
     .ignores_more = true,
     .summary = "cancel a downgrade",
     CALL_REQUEST(ETCD_DOWNGRADE, etcdserverpb__downgrade_request),
     .fill = fill_downgrade,
     .print = print_downgrade,
     .ctl_done = "cancel"},
    {0},
};
