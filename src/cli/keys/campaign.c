#include "cli/keys/campaign.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/types.h"
#include "cli/cli.h"

static int campaign_start(struct campaign *campaign)
{
    campaign->session = remote_connect(campaign->remote, true);
    if (campaign->session == NULL) return CLI_USAGE;
    campaign->until = TIME_NS_NEVER;
    if (campaign->wait_s > 0) {
        campaign->until = session_now(campaign->session) + (time_ns)campaign->wait_s * TIME_NS_PER_S;
    }
    campaign->keep_alive = keep_alive_new(campaign->session, campaign->ttl_s, campaign->until);
    return campaign->keep_alive != NULL ? CLI_OK : remote_fail(campaign->session, "no lease was granted");
}

/* Prints why the contest wasn't won, and returns the exit code. */
static int campaign_fail(const struct campaign *campaign, const char *what)
{
    if (campaign->wait_s == 0 || session_error(campaign->session) != ERR_TIMEOUT)
        return remote_fail(campaign->session, what);
    remote_fail_with(campaign->session, ERR_TIMEOUT, "another client has it");
    return CLI_FAILED; /* nodes answer, so it isn't CLI_UNAVAILABLE */
}

/* Gives back what was held. Returns `exit_code`, or a failure if it was CLI_OK and giving back failed. */
static int campaign_release(struct campaign *campaign, int exit_code)
{
    if (campaign->session != NULL) session_clear_signal(campaign->session);
    if (!keep_alive_free(campaign->keep_alive)) {
        remote_fail(campaign->session, "it couldn't be given back, and stays taken until its lease ends");
        if (exit_code == CLI_OK) exit_code = CLI_FAILED;
    }
    session_free(campaign->session);
    buffer_free(&campaign->key);
    return exit_code;
}

/*
 * Waits until the contest is won. If the lease is lost meanwhile, for instance while no node could be reached, a new
 * lease replaces it, and the wait begins anew at the end of the queue. `lease` points to the lease's id in `request`.
 */
static void *campaign_wait_for_win(struct campaign *campaign, enum client_method method,
                                   const ProtobufCMessage *request, int64_t *lease)
{
    for (;;) {
        time_ns left = campaign->until;
        if (left != TIME_NS_NEVER) left -= session_now(campaign->session);
        *lease = keep_alive_lease_id(campaign->keep_alive);
        void *response = session_call(campaign->session, method, request, left > 0 ? left : 1);
        bool lost = keep_alive_state(campaign->keep_alive) != LEASE_KEPT;
        if (response != NULL || !lost || session_signal(campaign->session) != 0) return response;
        keep_alive_free(campaign->keep_alive);
        campaign->keep_alive = keep_alive_new(campaign->session, campaign->ttl_s, campaign->until);
        if (campaign->keep_alive == NULL) return NULL;
    }
}

/* Runs the command, or waits for a signal if there is none. */
static int campaign_hold(struct campaign *campaign, const char *what, char **command)
{
    /* Includes etcdctl's names, for scripts that were written for it. */
    static const char *const names[] = {"CORACLE_LOCK_KEY", "CORACLE_LOCK_REVISION", "ETCD_LOCK_KEY", "ETCD_LOCK_REV"};
    struct buffer texts[ARRAY_COUNT(names)] = {0};
    char *variables[ARRAY_COUNT(names) + 1] = {0};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        buffer_append_format(&texts[i], "%s=", names[i]);
        if (i % 2 == 0) {
            buffer_append(&texts[i], campaign->key.data, campaign->key.size);
        } else {
            buffer_append_format(&texts[i], "%" PRId64, campaign->revision);
        }
        buffer_append_byte(&texts[i], '\0');
        variables[i] = (char *)texts[i].data;
    }
    struct holding holding = {
        .session = campaign->session,
        .keep_alive = campaign->keep_alive,
        .what = what,
        .key = buffer_bytes(&campaign->key),
        .revision = campaign->revision,
        .command = command,
        .variables = variables,
    };
    int exit_code = holding_run(&holding);
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) buffer_free(&texts[i]);
    return exit_code;
}

/* Holds `key`, which was just won, until the command ends. */
static int campaign_hold_key(struct campaign *campaign, const char *what, ProtobufCBinaryData key, char **command)
{
    buffer_append(&campaign->key, key.data, key.len); /* a copy, since the next answer replaces the last one */
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(buffer_bytes(&campaign->key));
    Etcdserverpb__RangeResponse *response = session_call(campaign->session, ETCD_RANGE, &request.base, 0);
    if (response == NULL) return remote_fail(campaign->session, NULL);
    if (response->n_kvs == 0)
        return remote_fail_with(campaign->session, ERR_LEASE_NOT_FOUND, "it was won, but lost at once");
    campaign->revision = response->kvs[0]->create_revision;
    if (command == NULL) campaign->print(campaign->user, response);
    return campaign_hold(campaign, what, command);
}

int campaign_lock(struct campaign *campaign, const char *name, char **command)
{
    int exit_code = campaign_start(campaign);
    if (exit_code != CLI_OK) return campaign_release(campaign, exit_code);
    V3lockpb__LockRequest request = V3LOCKPB__LOCK_REQUEST__INIT;
    request.name = proto_binary(bytes_of_string(name));
    V3lockpb__LockResponse *response = campaign_wait_for_win(campaign, ETCD_LOCK, &request.base, &request.lease);
    exit_code = response != NULL ? campaign_hold_key(campaign, "the lock", response->key, command)
                                 : campaign_fail(campaign, "the lock wasn't acquired");
    return campaign_release(campaign, exit_code);
}

int campaign_elect(struct campaign *campaign, const char *name, const char *value, char **command)
{
    int exit_code = campaign_start(campaign);
    if (exit_code != CLI_OK) return campaign_release(campaign, exit_code);
    V3electionpb__CampaignRequest request = V3ELECTIONPB__CAMPAIGN_REQUEST__INIT;
    request.name = proto_binary(bytes_of_string(name));
    request.value = proto_binary(bytes_of_string(value));
    V3electionpb__CampaignResponse *response =
        campaign_wait_for_win(campaign, ETCD_CAMPAIGN, &request.base, &request.lease);
    exit_code = response != NULL ? campaign_hold_key(campaign, "the leadership", response->leader->key, command)
                                 : campaign_fail(campaign, "the election wasn't won");
    return campaign_release(campaign, exit_code);
}

static int campaign_print_leaders(struct campaign *campaign, const char *name)
{
    campaign->session = remote_connect(campaign->remote, true);
    if (campaign->session == NULL) return CLI_USAGE;
    if (!session_can_serve(campaign->session)) return remote_fail(campaign->session, NULL);
    V3electionpb__LeaderRequest request = V3ELECTIONPB__LEADER_REQUEST__INIT;
    request.name = proto_binary(bytes_of_string(name));
    int64_t last_revision = 0;
    int exit_code = CLI_OK;
    while (exit_code == CLI_OK && session_signal(campaign->session) == 0) {
        struct session_stream *stream = session_stream_open(campaign->session, ETCD_OBSERVE, &request.base);
        V3electionpb__LeaderResponse *leader;
        while ((leader = session_stream_next(stream)) != NULL) {
            if (leader->kv == NULL || leader->kv->mod_revision == last_revision) continue;
            last_revision = leader->kv->mod_revision;
            Etcdserverpb__RangeResponse response = ETCDSERVERPB__RANGE_RESPONSE__INIT;
            response.header = leader->header;
            response.kvs = &leader->kv;
            response.n_kvs = 1;
            campaign->print(campaign->user, &response);
        }
        if (session_stream_ended(stream) && !session_stream_is_resumable(stream))
            exit_code = remote_fail(campaign->session, NULL);
        session_stream_free(stream);
    }
    return exit_code;
}

int campaign_observe(struct campaign *campaign, const char *name)
{
    return campaign_release(campaign, campaign_print_leaders(campaign, name));
}
