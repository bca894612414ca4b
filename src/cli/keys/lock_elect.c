/*
 * lock_elect.c - `coracle lock` and `coracle elect`. A lock or a leadership is held by one client at a time, for as
 * long as its lease is kept alive.
 */
#include <inttypes.h>
#include <limits.h>
#include <unistd.h>

#include "api/etcd/wait_queue.h"
#include "base/mem.h"
#include "base/types.h"
#include "cli/call.h"
#include "cli/cli.h"
#include "cli/keys/keep_alive.h"
#include "cli/keys/subprocess.h"
#include "cli/remote.h"

static bool listens;

/* ==== the lease ==== */

/*
 * The lease is renewed in the background, while the client session waits for the responses to other requests. The client
 * never overestimates how long it lasts (keep_alive.h). So a holder that stops at LEASE_LOSING never overlaps with the next.
 */

enum lock_lease_state {
    LEASE_KEPT,
    LEASE_LOSING, /* three quarters of the TTL have passed without a renewal */
    LEASE_LOST,   /* the lease has expired or was revoked */
};

struct lock_lease {
    struct session *session;
    struct keep_alive renewal;
    enum lock_lease_state state;
};

/* Returns when the child process gets SIGTERM, unless the lease is renewed. */
static time_ns lock_lease_stop_at(const struct lock_lease *lease)
{
    return lease->renewal.renewed_at + lease->renewal.ttl / 4 * 3;
}

/* Returns when it gets SIGKILL, shortly before the lease can expire. */
static time_ns lock_lease_kill_at(const struct lock_lease *lease)
{
    return lease->renewal.renewed_at + lease->renewal.ttl / 20 * 19;
}

/* Advances the lease's state toward LEASE_LOST; the state never moves back. If it changes, aborts the request that the
   client session is waiting for, such as a lock request. */
static void lock_lease_set_state(struct lock_lease *lease, enum lock_lease_state state)
{
    if (state <= lease->state) return;
    lease->state = state;
    session_abort_call(lease->session, ERR_LEASE_NOT_FOUND);
}

static time_ns lock_lease_tick(void *user)
{
    struct lock_lease *lease = user;
    struct keep_alive *renewal = &lease->renewal;
    time_ns now = session_now(lease->session);
    keep_alive_receive(renewal);
    if (renewal->is_gone || now >= renewal->renewed_at + renewal->ttl) lock_lease_set_state(lease, LEASE_LOST);
    if (now >= lock_lease_stop_at(lease)) lock_lease_set_state(lease, LEASE_LOSING);
    if (lease->state != LEASE_KEPT) return TIME_NS_NEVER;

    time_ns next = keep_alive_send(renewal);
    return MIN(next, lock_lease_stop_at(lease));
}

/* Sends a lease grant or revoke, and retries while the outcome is unknown, for example after a leader change. Retrying
   is safe: a duplicate lease expires unused, and a duplicate revoke fails with "not found". */
static void *retry_while_outcome_unknown(struct session *session, enum client_method method,
                                         const ProtobufCMessage *request, time_ns until)
{
    time_ns end = session_now(session) + session_timeout(session);
    if (until < end) end = until;
    for (;;) {
        time_ns left = end - session_now(session);
        void *response = session_call(session, method, request, left > 0 ? left : 1);
        enum error error = session_error(session);
        bool unknown = response == NULL && (error == ERR_TIMEOUT || error == ERR_LEADER_CHANGED);
        if (!unknown || session_signal(session) != 0 || session_now(session) >= end) return response;
    }
}

/* Grants a lease of at least `ttl_s` seconds, and starts renewing it. Returns NULL on failure, or if `until` passes
   first; remote_fail prints the reason. */
static struct lock_lease *lock_lease_new(struct session *session, uint64_t ttl_s, time_ns until)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.ttl = (int64_t)ttl_s;
    time_ns requested_at = session_now(session);
    Etcdserverpb__LeaseGrantResponse *response =
        retry_while_outcome_unknown(session, ETCD_LEASE_GRANT, &request.base, until);
    if (response == NULL) return NULL;
    struct lock_lease *lease = mem_alloc_zero(sizeof *lease);
    lease->session = session;
    keep_alive_begin(&lease->renewal, session, response->id, response->ttl, requested_at);
    session_set_background_work(session, lock_lease_tick, lease);
    return lease;
}

/* Revokes the lease, which deletes its keys, and frees it. Returns false if the revoke failed; the lease then expires. */
static bool lock_lease_free(struct lock_lease *lease)
{
    if (lease == NULL) return true;
    session_set_background_work(lease->session, NULL, NULL);
    keep_alive_end(&lease->renewal);

    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = lease->renewal.id;
    bool gone = lease->state == LEASE_LOST ||
                retry_while_outcome_unknown(lease->session, ETCD_LEASE_REVOKE, &request.base, TIME_NS_NEVER) != NULL ||
                session_error(lease->session) == ERR_LEASE_NOT_FOUND;
    mem_free(lease);
    return gone;
}

/* ==== the campaign ==== */

/* One invocation of `lock` or `elect`. The command waits until it has acquired the lock or the leadership, and then
   holds it for as long as the lease is kept alive. */
struct campaign {
    struct call_run *run;
    uint64_t ttl_s, wait_s; /* wait_s 0 means no limit */
    const char *what;       /* for messages: "the lock" or "the leadership" */

    time_ns until; /* the deadline for acquiring the lock or the leadership */
    struct session *session;
    struct lock_lease *lease;
    struct buffer key; /* the key that represents the acquired lock or leadership */
    /* The create revision of `key`, which serves as a fencing token. Every later holder has a larger one, so the
       resource that the lock protects can reject requests from earlier holders. */
    int64_t revision;
};

/* ==== holding the lock ==== */

/*
 * The lock is a key attached to a lease. If the lease is about to expire, or the key is deleted, the child process and
 * its descendants get SIGTERM. They get SIGKILL before the lease can expire. A separate supervisor process sends these
 * signals, so they arrive even if `coracle` itself is killed or paused.
 *
 * Renewing the lease says nothing about the key, so the holder also watches the key. That watch is never resumed at an
 * old revision: while the client was disconnected, the deletion may have been compacted, or a restore may have replaced
 * the history. Instead, each new watch starts at the present, and the holder then reads the lock's queue. The read
 * shows what happened before the watch was created, and the watch shows what happens afterward.
 */

struct holder {
    const struct campaign *campaign;
    struct session_stream *watch; /* a watch for the deletion of the lock's key */
    struct session_stream *read;  /* the read of the queue that is in flight, or NULL */
    struct subprocess child;
    const char *loss; /* why the lock was lost; NULL while it is held */
    char error[SESSION_EXPLANATION_BYTES];
    time_ns kill_at; /* the SIGKILL deadline that was last sent to the child's supervisor process */
};

#define KEY_DELETED "its key was deleted"

/* Opens a new watch, which replaces any earlier one. */
static void holder_watch_key(struct holder *run)
{
    session_stream_free(run->watch);
    session_stream_free(run->read);
    run->read = NULL;

    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest__FilterType no_puts = ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    create.key = proto_binary(buffer_bytes(&run->campaign->key));
    create.n_filters = 1;
    create.filters = &no_puts;
    Etcdserverpb__WatchRequest request = client_watch_request(&create);
    run->watch = session_stream_open(run->campaign->session, ETCD_WATCH, &request.base);
}

/* Asks for the first key in the queue. A lock has the same queue as an election, so Leader serves both. A range request
   would also return all other keys below the lock's name. This doesn't wait for the response, because the child's
   deadlines must keep advancing meanwhile. */
static void holder_read_queue(struct holder *run)
{
    V3electionpb__LeaderRequest request = V3ELECTIONPB__LEADER_REQUEST__INIT;
    request.name = proto_binary(bytes_of_string(run->campaign->run->arguments[0]));
    session_stream_free(run->read);
    run->read = session_stream_open(run->campaign->session, ETCD_LEADER, &request.base);
}

/* Returns NULL if the campaign's key is still the first in the queue, and otherwise why the lock is lost. Its existence
   isn't enough, since a restore may have brought back the key of an earlier holder. */
static const char *find_loss_in_queue(const struct campaign *campaign, const Mvccpb__KeyValue *first)
{
    if (first == NULL) return KEY_DELETED;
    if (first->create_revision < campaign->revision) return "the key of an earlier holder is back, as after a restore";
    bool is_own = bytes_equal(proto_bytes(first->key), buffer_bytes(&campaign->key));
    return is_own && first->create_revision == campaign->revision ? NULL : KEY_DELETED;
}

/* A holder that would no longer notice the deletion of its key must assume that it has lost the lock. */
static const char *holder_explain_error(struct holder *run)
{
    return session_explain_error(run->campaign->session, "its key can't be watched", run->error);
}

/* Starts over if `stream` has broken. If a retry can't help, returns why the lock is lost; otherwise NULL. */
static const char *holder_handle_end(struct holder *run, const struct session_stream *stream)
{
    if (!session_stream_ended(stream)) return NULL;
    if (!session_stream_is_resumable(stream)) return holder_explain_error(run);
    holder_watch_key(run);
    return NULL;
}

/* Handles the responses to the watch. Returns why the lock is lost, or NULL. */
static const char *holder_poll_watch(struct holder *run)
{
    const struct campaign *campaign = run->campaign;
    const Etcdserverpb__WatchResponse *response;
    while ((response = session_stream_poll(run->watch)) != NULL) {
        /* A node that lags may still report that a canceled request deleted the key, before it was created again. */
        for (size_t i = 0; i < response->n_events; i++) {
            if (response->events[i]->kv->mod_revision > campaign->revision) return KEY_DELETED;
        }
        if (response->canceled) {
            bool may_retry = response->compact_revision != 0 ||
                             session_record_cancellation(campaign->session, ETCD_WATCH, NULL, response->cancel_reason);
            if (!may_retry) return holder_explain_error(run);
            holder_watch_key(run);
        } else if (response->created) {
            holder_read_queue(run);
        }
    }
    return holder_handle_end(run, run->watch);
}

/* Handles the response to the read of the queue. Returns why the lock is lost, or NULL. */
static const char *holder_poll_read(struct holder *run)
{
    if (run->read == NULL) return NULL;
    const V3electionpb__LeaderResponse *first = session_stream_poll(run->read);
    if (first == NULL) {
        bool is_empty = session_stream_ended(run->read) && session_error(run->campaign->session) == ERR_KEY_MISSING;
        return is_empty ? KEY_DELETED : holder_handle_end(run, run->read);
    }

    const char *loss = find_loss_in_queue(run->campaign, first->kv);
    session_stream_free(run->read);
    run->read = NULL;
    return loss;
}

/* Returns true if the lock has been lost since the last call, and then prints why. */
static bool holder_detect_loss(struct holder *run)
{
    const struct campaign *campaign = run->campaign;
    if (run->loss != NULL) return false;
    if (campaign->lease->state != LEASE_KEPT) run->loss = "its lease couldn't be renewed";
    if (run->loss == NULL) run->loss = holder_poll_watch(run);
    if (run->loss == NULL) run->loss = holder_poll_read(run);
    if (run->loss == NULL) return false;

    if (campaign->run->child != NULL) {
        cli_fail(CLI_FAILED, "%s was lost; terminating %s: %s", campaign->what, campaign->run->child[0], run->loss);
    } else {
        cli_fail(CLI_FAILED, "%s was lost: %s", campaign->what, run->loss);
    }
    return true;
}

/* Computes from the lease when the child must get SIGTERM and SIGKILL, and sends both deadlines to the child's
   supervisor process. If the lock was just lost, SIGTERM is due now. */
static void holder_update_deadlines(struct holder *run, bool just_lost)
{
    const struct lock_lease *lease = run->campaign->lease;
    /* Unless the lease is renewed, the child must begin to stop at stop_at, and must have exited by kill_at. */
    time_ns stop_at = lock_lease_stop_at(lease);
    time_ns kill_at = lock_lease_kill_at(lease);
    if (just_lost) {
        time_ns now = session_now(lease->session);
        if (now + kill_at - stop_at < kill_at) kill_at = now + kill_at - stop_at;
        stop_at = now;
    }
    if (!just_lost && kill_at == run->kill_at) return;
    run->kill_at = kill_at;
    os_process_set_deadlines(run->child.process, stop_at, kill_at);
}

static void holder_supervise_child(struct holder *run)
{
    const struct campaign *campaign = run->campaign;
    struct subprocess *child = &run->child;
    for (;;) {
        bool just_lost = holder_detect_loss(run);
        if (child->exited) break;
        if (just_lost || run->loss == NULL) holder_update_deadlines(run, just_lost);
        subprocess_forward_signal(child);
        session_wait(campaign->session, TIME_NS_NEVER);
    }
    os_process_free(child->process);
}

/*
 * Holds the lock until the child process exits. Without a child process, holds it until a signal arrives or the lock is
 * lost. Returns the child's exit code. If the child couldn't start or the lock was lost, prints that and returns a
 * failure code. The caller must still release the lock.
 *
 * `variables` is NULL-terminated, and is added to the child's environment.
 */
static int holder_run(const struct campaign *campaign, char *const *variables)
{
    struct holder run = {.campaign = campaign};
    /* The child has its deadlines from the start, since this process might be paused before it can send any. */
    const struct lock_lease *lease = campaign->lease;
    time_ns stop_at = lock_lease_stop_at(lease);
    time_ns kill_at = lock_lease_kill_at(lease);
    if (campaign->run->child != NULL &&
        !subprocess_start(&run.child, campaign->session, campaign->run->child, variables, stop_at, kill_at)) {
        return CLI_FAILED;
    }
    holder_watch_key(&run);
    if (campaign->run->child != NULL) {
        holder_supervise_child(&run);
    } else {
        while (session_signal(campaign->session) == 0 && !holder_detect_loss(&run))
            session_wait(campaign->session, TIME_NS_NEVER);
    }
    session_stream_free(run.watch);
    session_stream_free(run.read);
    return run.loss != NULL && run.child.exit_code == 0 ? CLI_FAILED : run.child.exit_code;
}

/* ==== acquiring the lock ==== */

static int campaign_start(struct campaign *campaign)
{
    campaign->session = remote_connect(&campaign->run->remote, true);
    if (campaign->session == NULL) return CLI_USAGE;
    campaign->until = TIME_NS_NEVER;
    if (campaign->wait_s > 0) {
        campaign->until = session_now(campaign->session) + (time_ns)campaign->wait_s * TIME_NS_PER_S;
    }
    campaign->lease = lock_lease_new(campaign->session, campaign->ttl_s, campaign->until);
    return campaign->lease != NULL ? CLI_OK : remote_fail(campaign->session, "can't grant a lease");
}

/* How long a command waits to learn who holds the lock. */
#define HOLDER_QUERY_TIMEOUT (2 * TIME_NS_PER_S)

static const V3electionpb__LeaderResponse *campaign_read_holder(const struct campaign *campaign)
{
    V3electionpb__LeaderRequest request = V3ELECTIONPB__LEADER_REQUEST__INIT;
    request.name = proto_binary(bytes_of_string(campaign->run->arguments[0]));
    return session_call(campaign->session, ETCD_LEADER, &request.base, HOLDER_QUERY_TIMEOUT);
}

/* Appends who is ahead of this client, or why that is unknown. The server checks that the user may read it. */
static void campaign_describe_holder(const struct campaign *campaign, struct buffer *out)
{
    const V3electionpb__LeaderResponse *first = campaign_read_holder(campaign);
    if (first == NULL && session_error(campaign->session) != ERR_KEY_MISSING) {
        char reason[SESSION_EXPLANATION_BYTES];
        buffer_append_string(out, session_explain_error(campaign->session, "its holder is unknown", reason));
        return;
    }

    const Mvccpb__KeyValue *holder = first != NULL ? first->kv : NULL;
    if (holder == NULL || (campaign->lease != NULL && holder->lease == campaign->lease->renewal.id)) {
        buffer_append_string(out, "no other client holds it now");
        return;
    }
    char lease[24];
    text_format(lease, sizeof lease, "%016" PRIx64, (uint64_t)holder->lease);
    wait_queue_describe_holder(proto_bytes(holder->key), holder->lease != 0 ? lease : NULL, proto_bytes(holder->value),
                               out);
}

/* Says so if the holder is a key that never expires. A failure is left for the campaign to report. */
static void campaign_report_blocker(const struct campaign *campaign)
{
    const V3electionpb__LeaderResponse *first = campaign_read_holder(campaign);
    if (first == NULL || first->kv == NULL || first->kv->lease != 0) return;

    struct buffer text = {0};
    wait_queue_describe_holder(proto_bytes(first->kv->key), NULL, proto_bytes(first->kv->value), &text);
    cli_error("waiting for %s: %s", campaign->what, buffer_string(&text));
    buffer_free(&text);
}

/* Prints why the campaign failed, and returns the exit code. */
static int campaign_fail(const struct campaign *campaign, const char *what)
{
    if (campaign->wait_s == 0 || session_error(campaign->session) != ERR_TIMEOUT)
        return remote_fail(campaign->session, what);

    struct buffer text = {0};
    buffer_append_format(&text, "timed out waiting for %s: ", campaign->what);
    campaign_describe_holder(campaign, &text);
    remote_fail_with(campaign->session, ERR_TIMEOUT, buffer_string(&text));
    buffer_free(&text);
    return CLI_FAILED; /* the code that --wait promises, instead of CLI_UNAVAILABLE */
}

/* Releases the lock by revoking its lease, and frees the campaign. Returns `exit_code`. If the release fails and
   `exit_code` is CLI_OK, returns CLI_FAILED instead. */
static int campaign_release(struct campaign *campaign, int exit_code)
{
    if (campaign->session != NULL) session_clear_signal(campaign->session);
    if (!lock_lease_free(campaign->lease)) {
        remote_fail(campaign->session, "can't release the lock or leadership; it stays held until its lease expires");
        if (exit_code == CLI_OK) exit_code = CLI_FAILED;
    }
    session_free(campaign->session);
    buffer_free(&campaign->key);
    return exit_code;
}

/*
 * Sends `request`, and waits until the lock or leadership is acquired. If the lease is lost meanwhile, for example
 * during an outage, gets a new lease and sends the request again, which puts this client last among the waiters.
 * `lease` points to the lease ID field of `request`. Returns the response, or NULL on failure.
 */
static void *campaign_wait_for_win(struct campaign *campaign, enum client_method method,
                                   const ProtobufCMessage *request, int64_t *lease)
{
    if (campaign->wait_s == 0 && !campaign->run->as_etcdctl) campaign_report_blocker(campaign);
    for (;;) {
        time_ns left = campaign->until;
        if (left != TIME_NS_NEVER) left -= session_now(campaign->session);
        *lease = campaign->lease->renewal.id;
        void *response = NULL;
        if (campaign->lease->state == LEASE_KEPT)
            response = session_call(campaign->session, method, request, left > 0 ? left : 1);
        bool lost = campaign->lease->state != LEASE_KEPT;
        if (response != NULL || !lost || session_signal(campaign->session) != 0) return response;
        lock_lease_free(campaign->lease);
        campaign->lease = lock_lease_new(campaign->session, campaign->ttl_s, campaign->until);
        if (campaign->lease == NULL) return NULL;
    }
}

static void print_holder(struct call_run *run, const Etcdserverpb__RangeResponse *response)
{
    struct key_style style = call_key_style(run);
    struct buffer out = {0};
    if (call_print_response(run, ETCD_RANGE, &response->base)) return;
    bool is_lock = run->argument_count == 1 && !listens;
    if ((is_lock || response->kvs[0]->value.len == 0) && !run->as_etcdctl) style.parts = KEY_ONLY;
    key_print_all(&style, response->kvs, response->n_kvs, &out);
    cli_print_and_free(&out);
}

/* Reads the create revision of the lock or election key that was just acquired. Then holds that key until the child
   command exits or, without a child command, until a signal arrives. */
static int campaign_hold_key(struct campaign *campaign, ProtobufCBinaryData key)
{
    buffer_append(&campaign->key, key.data, key.len); /* copied, since the next request invalidates the response */
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(buffer_bytes(&campaign->key));
    Etcdserverpb__RangeResponse *response = session_call(campaign->session, ETCD_RANGE, &request.base, 0);
    if (response == NULL) return remote_fail(campaign->session, NULL);
    if (response->n_kvs == 0)
        return remote_fail_with(campaign->session, ERR_LEASE_NOT_FOUND,
                                "the lock or leadership was lost right after it was acquired");
    campaign->revision = response->kvs[0]->create_revision;
    if (campaign->run->child == NULL) print_holder(campaign->run, response);

    const char *name = buffer_string(&campaign->key);
    /* The ETCD_ variables are for scripts that were written for etcdctl. */
    char *variables[] = {
        mem_format("CORACLE_LOCK_KEY=%s", name), mem_format("CORACLE_LOCK_REVISION=%" PRId64, campaign->revision),
        mem_format("ETCD_LOCK_KEY=%s", name), mem_format("ETCD_LOCK_REV=%" PRId64, campaign->revision), NULL};
    /* Runs the child command while holding the lock or leadership. Without a child command, waits for a signal. */
    int exit_code = holder_run(campaign, variables);
    for (size_t i = 0; i < ARRAY_COUNT(variables); i++) mem_free(variables[i]);
    return exit_code;
}

/* Acquires the lock and holds it; campaign_start must have succeeded. Prints any error, and returns the exit code.
   campaign_elect does the same for an election. */
static int campaign_lock(struct campaign *campaign, const char *name)
{
    V3lockpb__LockRequest request = V3LOCKPB__LOCK_REQUEST__INIT;
    request.name = proto_binary(bytes_of_string(name));
    V3lockpb__LockResponse *response = campaign_wait_for_win(campaign, ETCD_LOCK, &request.base, &request.lease);
    return response != NULL ? campaign_hold_key(campaign, response->key)
                            : campaign_fail(campaign, "can't acquire the lock");
}

static int campaign_elect(struct campaign *campaign, const char *name, const char *value, const char *failure)
{
    V3electionpb__CampaignRequest request = V3ELECTIONPB__CAMPAIGN_REQUEST__INIT;
    request.name = proto_binary(bytes_of_string(name));
    request.value = proto_binary(bytes_of_string(value));
    V3electionpb__CampaignResponse *response =
        campaign_wait_for_win(campaign, ETCD_CAMPAIGN, &request.base, &request.lease);
    return response != NULL ? campaign_hold_key(campaign, response->leader->key) : campaign_fail(campaign, failure);
}

/* A lock has the same queue as an election, so a campaign can leave a value that tells others who is ahead of them. */
static int campaign_lock_by_name(struct campaign *campaign, const char *name)
{
    char host[HOST_NAME_MAX + 1] = "", value[sizeof host + 32];
    gethostname(host, sizeof host - 1);
    text_format(value, sizeof value, "process %d on %s", (int)getpid(), host);
    return campaign_elect(campaign, name, value, "can't acquire the lock");
}

/* Implements `elect --listen`: prints each new leader of the election until a signal arrives. This client isn't a
   candidate. */
static int campaign_print_leaders(struct campaign *campaign, const char *name)
{
    campaign->session = remote_connect(&campaign->run->remote, true);
    if (campaign->session == NULL) return CLI_USAGE;
    if (!session_can_serve(campaign->session)) return remote_fail(campaign->session, NULL);
    V3electionpb__LeaderRequest request = V3ELECTIONPB__LEADER_REQUEST__INIT;
    request.name = proto_binary(bytes_of_string(name));
    struct buffer printed = {0}, current = {0}; /* leaders, as encoded key-value pairs */
    int exit_code = CLI_OK;
    while (exit_code == CLI_OK && session_signal(campaign->session) == 0) {
        struct session_stream *stream = session_stream_open(campaign->session, ETCD_OBSERVE, &request.base);
        V3electionpb__LeaderResponse *leader;
        while ((leader = session_stream_next(stream)) != NULL) {
            if (leader->kv == NULL) continue;

            /* Each new stream begins with the current leader, which may have been printed already. Its revision
               doesn't tell, because a restored cluster may use the same revision for another leader. */
            buffer_clear(&current);
            protobuf_pack(&leader->kv->base, &current);
            if (bytes_equal(buffer_bytes(&current), buffer_bytes(&printed))) continue;
            buffer_set(&printed, buffer_bytes(&current));

            Etcdserverpb__RangeResponse response = ETCDSERVERPB__RANGE_RESPONSE__INIT;
            response.header = leader->header;
            response.kvs = &leader->kv;
            response.n_kvs = 1;
            print_holder(campaign->run, &response);
        }
        if (session_stream_ended(stream) && !session_stream_is_resumable(stream))
            exit_code = remote_fail(campaign->session, NULL);
        session_stream_free(stream);
    }
    buffer_free(&printed);
    buffer_free(&current);
    return exit_code;
}

/* ==== the commands ==== */

#define CTL_ELECTION_TTL_S 60u

static uint64_t ttl_s = 10, wait_s;

/* Returns the exit code of `lock` or `elect`, which is normally `exit_code`. When running as etcdctl without a child
   process, every failure becomes CTL_FAILED instead, as in etcdctl. An interruption by a signal (an exit code above
   128) counts as a failure. */
static int lock_exit_code(const struct call_run *run, int exit_code)
{
    if (!run->as_etcdctl || run->child != NULL || exit_code == CLI_OK) return exit_code;
    return exit_code > 128 ? cli_fail(CTL_FAILED, "context canceled") : CTL_FAILED;
}

static int run_lock(struct call_run *run)
{
    if ((int64_t)ttl_s <= 0) ttl_s = CTL_ELECTION_TTL_S; /* only etcdctl accepts that, and takes a session's default */
    struct campaign campaign = {.run = run, .ttl_s = ttl_s, .wait_s = wait_s, .what = "the lock"};
    int exit_code = campaign_start(&campaign);
    if (exit_code == CLI_OK)
        exit_code = (run->as_etcdctl ? campaign_lock : campaign_lock_by_name)(&campaign, run->arguments[0]);
    return lock_exit_code(run, campaign_release(&campaign, exit_code));
}

static int run_elect(struct call_run *run)
{
    struct campaign campaign = {
        .run = run, .ttl_s = run->as_etcdctl ? CTL_ELECTION_TTL_S : ttl_s, .wait_s = wait_s, .what = "the leadership"};
    if (listens != (run->argument_count == 1)) {
        call_reject(run, CTL_BAD_ARGUMENTS, "specify either a VALUE to campaign with, or --listen");
        call_connect(run, false);
        return run->exit_code;
    }
    int exit_code = listens ? campaign_print_leaders(&campaign, run->arguments[0]) : campaign_start(&campaign);
    if (!listens && exit_code == CLI_OK)
        exit_code = campaign_elect(&campaign, run->arguments[0], run->arguments[1], "can't win the election");
    return lock_exit_code(run, campaign_release(&campaign, exit_code));
}

#define TTL_ROW                                                                                                        \
    OPT_DURATION("ttl", &ttl_s, "SECONDS",                                                                             \
                 "Lease TTL: how long others wait if this client fails. With etcd, the minimum TTL is 2 seconds by "   \
                 "default.",                                                                                           \
                 .unit = DURATION_S, .low = 1, .high = 86400, .is_signed = true)
#define WAIT_ROW                                                                                                       \
    OPT_DURATION("wait", &wait_s, "SECONDS", "Stop waiting after this time, with exit code 1. 0 means no limit.",      \
                 .unit = DURATION_S, .high = 1000000000)

static const struct option_row lock_flags[] = {TTL_ROW};
static const struct option_row own_lock_flags[] = {WAIT_ROW};
static const struct option_row elect_flags[] = {
    OPT_SWITCH("listen", &listens, "Print each leader's key and value until Ctrl-C, without campaigning."),
};
static const struct option_row own_elect_flags[] = {TTL_ROW, WAIT_ROW};

const struct call lock_calls[] = {
    {.usage = "lock NAME",
     .child = "[COMMAND [ARGUMENT]...]",
     .shares_context = true,
     .summary = "hold a lock while a command runs, or until Ctrl-C",
     .description =
         "Waits for a lock, runs COMMAND while holding it, and exits with COMMAND's exit code. Without a\n"
         "COMMAND, prints the lock's key and holds it until Ctrl-C.\n\n"
         "COMMAND gets these environment variables:\n"
         "  CORACLE_LOCK_KEY        the lock's key\n"
         "  CORACLE_LOCK_REVISION   a fencing token, which increases with each holder. Pass it to the\n"
         "                          protected resource, which can then reject requests with a smaller one.\n\n"
         "COMMAND is stopped if the lock is lost. The lock depends on a lease, which `coracle lock` keeps\n"
         "renewing. If the renewals fail, or `coracle lock` is killed, a helper process sends SIGTERM to\n"
         "COMMAND and its descendants, and then SIGKILL before another client can acquire the lock.\n\n"
         "The lock is also lost if its key is deleted, or if the cluster is restored from a backup in which\n"
         "another client holds the lock. COMMAND then gets SIGTERM as soon as `coracle lock` can reach the\n"
         "cluster.\n\n"
         "If COMMAND exits and leaves processes running, `coracle lock` doesn't wait for them.\n",
     .examples = "  coracle lock nightly-backup ./backup.sh --full\n"
                 "  coracle lock deploy --ttl=30 --wait=60 -- make deploy\n",
     .flags = CALL_FLAGS(lock_flags),
     .own_flags = CALL_FLAGS(own_lock_flags),
     .own_json = true,
     .run = run_lock},
    {.usage = "elect NAME [VALUE]",
     .child = "[COMMAND [ARGUMENT]...]",
     .shares_context = true,
     .summary = "campaign in a leader election, or observe one",
     .description =
         "Waits until this client is the leader of the election NAME, and then runs COMMAND, as `coracle lock`\n"
         "does. Without a COMMAND, prints the leader's key and VALUE, and stays leader until Ctrl-C.\n"
         "\n"
         "VALUE tells other clients who the leader is; an address is typical. They read it with --listen.\n",
     .examples = "  coracle elect scheduler 10.0.0.5:9000 ./scheduler\n"
                 "  coracle elect scheduler --listen\n",
     .flags = CALL_FLAGS(elect_flags),
     .own_flags = CALL_FLAGS(own_elect_flags),
     .own_json = true,
     .run = run_elect},
    {0},
};
