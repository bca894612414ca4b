#include "cli/keys/campaign.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/types.h"
#include "cli/cli.h"

static int begin(struct contest *contest)
{
    contest->session = remote_connect(contest->remote, true);
    if (contest->session == NULL) return CLI_USAGE;
    contest->until = TIME_NS_NEVER;
    if (contest->wait_s > 0) {
        contest->until = session_now(contest->session) + (time_ns)contest->wait_s * TIME_NS_PER_S;
    }
    contest->keeper = lease_keeper_new(contest->session, contest->ttl_s, contest->until);
    return contest->keeper != NULL ? CLI_OK : remote_fail(contest->session, "no lease was granted");
}

/* Prints why the contest wasn't won, and returns the exit code. */
static int fail_to_win(const struct contest *contest, const char *what)
{
    if (contest->wait_s == 0 || session_error(contest->session) != ERR_TIMEOUT)
        return remote_fail(contest->session, what);
    remote_fail_with(contest->session, ERR_TIMEOUT, "another client has it");
    return CLI_FAILED; /* nodes answer, so it isn't CLI_UNAVAILABLE */
}

/* Gives back what was held. Returns `exit_code`, or a failure if it was CLI_OK and giving back failed. */
static int end(struct contest *contest, int exit_code)
{
    if (contest->session != NULL) session_forget_signal(contest->session);
    if (!lease_keeper_free(contest->keeper)) {
        remote_fail(contest->session, "it couldn't be given back, and stays taken until its lease ends");
        if (exit_code == CLI_OK) exit_code = CLI_FAILED;
    }
    session_free(contest->session);
    buffer_free(&contest->key);
    return exit_code;
}

/*
 * Waits until the contest is won. If the lease is lost meanwhile, for instance while no node could be reached, a new
 * lease replaces it, and the wait begins anew at the end of the queue. `lease` points to the lease's id in `request`.
 */
static void *win(struct contest *contest, enum client_method method, const ProtobufCMessage *request, int64_t *lease)
{
    for (;;) {
        time_ns left = contest->until;
        if (left != TIME_NS_NEVER) left -= session_now(contest->session);
        *lease = lease_keeper_id(contest->keeper);
        void *response = session_ask(contest->session, method, request, left > 0 ? left : 1);
        bool lost = lease_keeper_state(contest->keeper) != LEASE_KEPT;
        if (response != NULL || !lost || session_signal(contest->session) != 0) return response;
        lease_keeper_free(contest->keeper);
        contest->keeper = lease_keeper_new(contest->session, contest->ttl_s, contest->until);
        if (contest->keeper == NULL) return NULL;
    }
}

/* Runs the command, or waits for a signal if there is none. */
static int hold(struct contest *contest, const char *what, char **command)
{
    /* Includes etcdctl's names, for scripts that were written for it. */
    static const char *const names[] = {"CORACLE_LOCK_KEY", "CORACLE_LOCK_REVISION", "ETCD_LOCK_KEY", "ETCD_LOCK_REV"};
    struct buffer texts[ARRAY_COUNT(names)] = {0};
    char *variables[ARRAY_COUNT(names) + 1] = {0};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        buffer_append_format(&texts[i], "%s=", names[i]);
        if (i % 2 == 0) {
            buffer_append(&texts[i], contest->key.data, contest->key.size);
        } else {
            buffer_append_format(&texts[i], "%" PRId64, contest->revision);
        }
        buffer_append_byte(&texts[i], '\0');
        variables[i] = (char *)texts[i].data;
    }
    struct holding holding = {
        .session = contest->session,
        .keeper = contest->keeper,
        .what = what,
        .key = buffer_bytes(&contest->key),
        .revision = contest->revision,
        .command = command,
        .variables = variables,
    };
    int exit_code = holding_run(&holding);
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) buffer_free(&texts[i]);
    return exit_code;
}

/* Holds `key`, which was just won, until the command ends. */
static int hold_key(struct contest *contest, const char *what, ProtobufCBinaryData key, char **command)
{
    buffer_append(&contest->key, key.data, key.len); /* a copy, since the next answer replaces the last one */
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(buffer_bytes(&contest->key));
    Etcdserverpb__RangeResponse *response = session_ask(contest->session, ETCD_RANGE, &request.base, 0);
    if (response == NULL) return remote_fail(contest->session, NULL);
    if (response->n_kvs == 0)
        return remote_fail_with(contest->session, ERR_LEASE_NOT_FOUND, "it was won, but lost at once");
    contest->revision = response->kvs[0]->create_revision;
    if (command == NULL) contest->print(contest->user, response);
    return hold(contest, what, command);
}

int contest_lock(struct contest *contest, const char *name, char **command)
{
    int exit_code = begin(contest);
    if (exit_code != CLI_OK) return end(contest, exit_code);
    V3lockpb__LockRequest request = V3LOCKPB__LOCK_REQUEST__INIT;
    request.name = proto_binary(bytes_of_string(name));
    V3lockpb__LockResponse *response = win(contest, ETCD_LOCK, &request.base, &request.lease);
    exit_code = response != NULL ? hold_key(contest, "the lock", response->key, command)
                                 : fail_to_win(contest, "the lock wasn't acquired");
    return end(contest, exit_code);
}

int contest_elect(struct contest *contest, const char *name, const char *value, char **command)
{
    int exit_code = begin(contest);
    if (exit_code != CLI_OK) return end(contest, exit_code);
    V3electionpb__CampaignRequest request = V3ELECTIONPB__CAMPAIGN_REQUEST__INIT;
    request.name = proto_binary(bytes_of_string(name));
    request.value = proto_binary(bytes_of_string(value));
    V3electionpb__CampaignResponse *response = win(contest, ETCD_CAMPAIGN, &request.base, &request.lease);
    exit_code = response != NULL ? hold_key(contest, "the leadership", response->leader->key, command)
                                 : fail_to_win(contest, "the election wasn't won");
    return end(contest, exit_code);
}

static int observe(struct contest *contest, const char *name)
{
    contest->session = remote_connect(contest->remote, true);
    if (contest->session == NULL) return CLI_USAGE;
    if (!session_can_serve(contest->session)) return remote_fail(contest->session, NULL);
    V3electionpb__LeaderRequest request = V3ELECTIONPB__LEADER_REQUEST__INIT;
    request.name = proto_binary(bytes_of_string(name));
    int64_t last_revision = 0;
    int exit_code = CLI_OK;
    while (exit_code == CLI_OK && session_signal(contest->session) == 0) {
        struct session_stream *stream = session_stream_open(contest->session, ETCD_OBSERVE, &request.base);
        V3electionpb__LeaderResponse *leader;
        while ((leader = session_stream_next(stream)) != NULL) {
            if (leader->kv == NULL || leader->kv->mod_revision == last_revision) continue;
            last_revision = leader->kv->mod_revision;
            Etcdserverpb__RangeResponse response = ETCDSERVERPB__RANGE_RESPONSE__INIT;
            response.header = leader->header;
            response.kvs = &leader->kv;
            response.n_kvs = 1;
            contest->print(contest->user, &response);
        }
        if (session_stream_ended(stream) && !session_stream_broke(stream))
            exit_code = remote_fail(contest->session, NULL);
        session_stream_free(stream);
    }
    return exit_code;
}

int contest_observe(struct contest *contest, const char *name)
{
    return end(contest, observe(contest, name));
}
