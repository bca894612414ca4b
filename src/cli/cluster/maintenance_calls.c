/*
 * maintenance_calls.c - hashes of the nodes' contents, alarms, and who leads.
 */
#include "cli/call.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cli/cli.h"
#include "cli/keys/key_requests.h"

#define FOLLOW_PAUSE (20 * TIME_NS_PER_MS)

static uint64_t revision;

/* ---- hashkv ---- */

/* One node's own answer. */
struct node_hash {
    char endpoint[CLIENT_ENDPOINT_TEXT_BYTES];
    uint32_t hash;
    int64_t revision, compacted;
};

/* Prints the hash of the node to which the session belongs. With `follow`, the revision is the newest one of another node,
   which this node may have to wait for. Returns an exit code. */
static int query_node_hash(struct call_run *run, struct node_hash *node, bool follow, bool has_others)
{
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    struct session *session = run->session;
    time_ns end = session_now(session) + session_timeout(session);
    const Etcdserverpb__HashKVResponse *response;
    request.revision = (int64_t)revision;
    while ((response = session_call(session, ETCD_HASH_KV, &request.base, 0)) == NULL && follow &&
           session_error(session) == ERR_FUTURE_REVISION && session_now(session) < end) {
        session_wait(session, session_now(session) + FOLLOW_PAUSE);
    }
    if (response == NULL && session_error(session) == ERR_WITNESS && has_others) {
        fprintf(stderr, "%s is a witness, which has no contents\n", node->endpoint);
        return CLI_OK;
    }
    if (response == NULL) return remote_fail(session, NULL);
    node->hash = response->hash;
    node->revision = response->hash_revision != 0 ? response->hash_revision : response->header->revision;
    node->compacted = response->compact_revision;
    if (call_print_response(run, ETCD_HASH_KV, &response->base)) return CLI_OK;
    printf("%s  %08" PRIx32 "  at revision %" PRId64 ", ", node->endpoint, node->hash, node->revision);
    printf(node->compacted > 0 ? "compacted at %" PRId64 "\n" : "never compacted\n", node->compacted);
    return CLI_OK;
}

static int run_hashkv(struct call_run *run)
{
    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    uint32_t endpoint_count = remote_endpoints(&run->remote, endpoints);
    struct node_hash first = {0};
    bool follow = revision == 0;
    remote_keep_scheme(&run->remote);
    run->exit_code = endpoint_count == 0 ? CLI_USAGE : CLI_OK;
    for (uint32_t i = 0; i < endpoint_count; i++) {
        struct node_hash node = {0};
        client_endpoint_text(&endpoints[i], node.endpoint);
        run->remote.endpoints = node.endpoint;
        run->session = remote_connect(&run->remote, false);
        int exit_code = run->session != NULL ? query_node_hash(run, &node, follow, endpoint_count > 1) : CLI_USAGE;
        session_free(run->session);
        run->session = NULL;
        if (exit_code != CLI_OK) {
            if (run->exit_code != CLI_FAILED) run->exit_code = exit_code;
            continue;
        }
        if (node.revision == 0) continue; /* a witness */
        if (revision == 0) revision = (uint64_t)node.revision;
        if (first.revision == 0) first = node;
        if (node.hash != first.hash && node.compacted == first.compacted)
            run->exit_code = cli_fail(CLI_FAILED, "%s and %s differ", first.endpoint, node.endpoint);
    }
    return run->exit_code;
}

/* ---- alarms ---- */

static void print_alarms(struct call_run *run, const void *response, struct buffer *out)
{
    static const char *const names[] = {"none", "NOSPACE", "CORRUPT"};
    const Etcdserverpb__AlarmResponse *list = response;
    for (size_t i = 0; i < list->n_alarms; i++) {
        unsigned number = (unsigned)list->alarms[i]->alarm;
        const char *name = number < ARRAY_COUNT(names) ? names[number] : "unknown";
        if (run->as_etcdctl) {
            buffer_append_format(out, "memberID:%" PRIu64 " alarm:%s\n", list->alarms[i]->memberid, name);
        } else {
            buffer_append_format(out, "%016" PRIx64 "  %s\n", list->alarms[i]->memberid, name);
        }
    }
}

/* Disarms the alarms one by one, and prints those that it disarmed. */
static int run_alarm_disarm(struct call_run *run)
{
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    const Etcdserverpb__AlarmResponse *list = call_request(run, ETCD_ALARM, &request.base);
    if (list == NULL) return run->exit_code;
    Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    Etcdserverpb__AlarmResponse disarmed = ETCDSERVERPB__ALARM_RESPONSE__INIT;
    size_t count = list->n_alarms;
    Etcdserverpb__AlarmMember *alarms = arena_alloc(&run->arena, count * sizeof *alarms);
    disarmed.alarms = arena_alloc(&run->arena, count * sizeof *disarmed.alarms);
    /* The alarms are copied, since the next answer replaces the list. */
    for (size_t i = 0; i < count; i++) alarms[i] = *list->alarms[i];
    request.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    for (size_t i = 0; i < count; i++) {
        request.memberid = alarms[i].memberid;
        request.alarm = alarms[i].alarm;
        list = call_request(run, ETCD_ALARM, &request.base);
        if (list == NULL) return run->exit_code;
        if (list->n_alarms > 0) disarmed.alarms[disarmed.n_alarms++] = &alarms[i];
    }
    if (run->format == CALL_FIELDS) disarmed.header = &header; /* etcdctl prints a header of zeros there */
    struct buffer out = {0};
    if (!call_print_response(run, ETCD_ALARM, &disarmed.base)) print_alarms(run, &disarmed, &out);
    cli_print_and_free(&out);
    return run->exit_code;
}

/* ---- move-leader ---- */

/* Finds a member by its name, or by its id in hexadecimal, as in etcdctl. Returns 0 after printing the members'
   names. */
static uint64_t find_transferee(const Etcdserverpb__MemberListResponse *list, const char *wanted)
{
    struct buffer names = {0};
    char *end;
    uint64_t id = strtoull(wanted, &end, 16), found = 0;
    for (size_t i = 0; i < list->n_members; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        if (strcmp(member->name, wanted) == 0) found = member->id;
        if (found == 0 && *end == '\0' && member->id == id) found = id;
        buffer_append_format(&names, "%s%s", i == 0 ? "" : ", ", member->name);
    }
    if (found == 0) {
        cli_fail(CLI_NOT_FOUND, "there is no member \"%s\"; the members are %.*s", wanted, (int)names.size,
                 (char *)names.data);
    }
    buffer_free(&names);
    return found;
}

/* Hands leadership to a member. Only the leader can do that, so it has to be among the endpoints. */
static int run_move_leader(struct call_run *run)
{
    const char *wanted = run->arguments[0];
    Etcdserverpb__MemberListRequest list_request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    Etcdserverpb__MoveLeaderRequest request = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT;
    const Etcdserverpb__MemberListResponse *list = call_request(run, ETCD_MEMBER_LIST, &list_request.base);
    if (list == NULL) return run->exit_code;
    request.targetid = find_transferee(list, wanted);
    if (request.targetid == 0) return CLI_NOT_FOUND;
    const void *response = call_try_request(run, ETCD_MOVE_LEADER, &request.base);
    if (response == NULL && session_error(run->session) == ERR_NO_LEADER) {
        return remote_fail_with(run->session, ERR_NO_LEADER,
                                "only the leader can hand leadership over, and the endpoints don't include it");
    }
    if (response == NULL && strstr(session_error_text(run->session), "bad leader transferee") != NULL) {
        return remote_fail_with(run->session, ERR_BAD_REQUEST,
                                "a witness or a learner can't lead; name a member that has the data and votes");
    }
    if (response == NULL) return call_fail(run);
    if (!call_print_response(run, ETCD_MOVE_LEADER, response)) printf("%s leads\n", wanted);
    return run->exit_code;
}

/* ---- the rows ---- */

static const struct option_row hashkv_flags[] = {
    REVISION_ROW("rev", &revision, "Hash the state at this revision. 0 means the current one of the first node."),
};

const struct call node_calls[] = {
    {.usage = "hashkv",
     .summary = "compare the nodes' contents by their hashes",
     .description = "Prints a hash of each endpoint's contents. Members have the same hash if they are at the same\n"
                    "revision, and were compacted at the same revision. Exit code 1: the hashes differ.\n",
     .examples = "  coracle hashkv --endpoints=10.0.0.1:7777,10.0.0.2:7777,10.0.0.3:7777\n",
     .own_flags = CALL_FLAGS(hashkv_flags),
     .run = run_hashkv},
    {.usage = "move-leader NODE",
     .summary = "hand leadership to another node",
     .description =
         "Hands leadership to NODE, given by its name or id. It takes milliseconds, and loses no write. The\n"
         "endpoints have to include the leader. A node that is stopped with SIGTERM hands over by itself.\n"
         "If the old leader has a higher --priority, it takes over again after ten minutes, or a restart.\n",
     .examples = "  coracle move-leader node-2\n",
     .run = run_move_leader},
    {0},
};

const struct call alarm_calls[] = {
    {.usage = "alarm list",
     .summary = "list the active alarms",
     .description = "Prints the alarms that are on, with the member's id: NOSPACE (its disk is full or the quota was\n"
                    "exceeded, and puts are refused) or CORRUPT (its data differ from the others').\n",
     CALL_REQUEST(ETCD_ALARM, etcdserverpb__alarm_request),
     .print = print_alarms},
    {.usage = "alarm disarm",
     .summary = "disarm all alarms",
     .description =
         "Disarms the alarms that don't end by themselves, such as NOSPACE of a store above its quota, and\n"
         "prints them. Delete keys first, or raise --quota-bytes on all nodes. The alarm of a full disk ends\n"
         "by itself when there is space again.\n",
     .run = run_alarm_disarm},
    {0},
};
