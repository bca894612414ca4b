/* move_leader.c - `coracle move-leader`: transfers leadership to another member. */
#include <stdio.h>
#include <stdlib.h>

#include "cli/call.h"
#include "cli/cli.h"

/* Returns the ID of the member with this name or hexadecimal ID. If there is none, prints an error that lists the
   members, and returns 0. */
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
        cli_fail(CLI_NOT_FOUND, "member \"%s\" not found; the members are %.*s", wanted, (int)names.size,
                 (char *)names.data);
    }
    buffer_free(&names);
    return found;
}

/* Only the leader can transfer leadership, so it must be among the endpoints. */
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
                                "only the leader can transfer leadership; add it to --endpoints");
    }
    if (response == NULL && strstr(session_error_text(run->session), "bad leader transferee") != NULL) {
        return remote_fail_with(run->session, ERR_BAD_REQUEST,
                                "can't transfer leadership to a witness or a learner; choose a voting data member");
    }
    if (response == NULL) return call_fail(run);
    if (!call_print_response(run, ETCD_MOVE_LEADER, response)) printf("%s is the leader\n", wanted);
    return run->exit_code;
}

const struct call move_leader_calls[] = {
    {.usage = "move-leader NODE",
     .summary = "transfer leadership to another node",
     .description =
         "Transfers leadership to NODE, given by name or ID. This takes milliseconds, and loses no writes. The\n"
         "endpoints must include the leader. You don't need this command before you stop a node, because a\n"
         "leader transfers leadership by itself when it gets SIGTERM.\n\n"
         "If the old leader has a higher --priority than NODE, it gets leadership back after ten minutes.\n"
         "Restarting the old leader ends that wait early.\n",
     .examples = "  coracle move-leader node-2\n",
     .run = run_move_leader},
    {0},
};
