/*
 * server.c - one node: a cluster member (replog/host/member.h), the key-value store on its replicated log, and the
 * clients.
 *
 * The path of a write: connections.c (parse, call the API) -> awaited_requests.c -> server_on_submit -> member_step ->
 * server_on_iteration_end -> server_run_effects -> ... -> the store applies it -> connections_deliver_results ->
 * connections_flush.
 */
#include "server/server.h"

#include "api/audit/audit.h"
#include "api/etcd/queue_index.h"
#include "api/etcd/watch_service.h"
#include "api/status/cluster_status.h"
#include "api/status/load_report.h"
#include "api/status/usage_report.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/work.h"
#include "kv/kv.h"
#include "kv/lessor.h"
#include "replog/host/member.h"
#include "server/authenticator.h"
#include "server/connections.h"
#include "server/peer_questions.h"
#include "server/server_config.h"
#include "server/snapshot_download.h"
#include "server/wait_for_ready.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/timer.h"

/* How long a graceful shutdown may take to transfer leadership and finish requests. Requests that remain are then
   rejected, and their clients get STOP_SENDING_TIME to receive the error. */
#define STOP_GRACE_PERIOD (5 * TIME_NS_PER_S)
#define STOP_SENDING_TIME (1 * TIME_NS_PER_S)
/* The maximum number of rounds of server_run_effects per loop iteration. Without this limit, one busy connection could
   starve the others. */
#define ITERATION_ROUNDS_MAX 64
/* The work budget for sending watch events in one loop iteration (base/work.h). */
#define EVENTS_WORK_MAX (4u * WORK_STEP_MAX)

/* The minimum interval between reads of operating system stats. A read takes about a millisecond if there are many
   connections. */
#define REFRESH_INTERVAL (100 * TIME_NS_PER_MS)

/* The minimum interval between log lines about denied permissions. A line describes the last denial, and counts all
   denials since the previous line. */
#define REJECTIONS_LOG_INTERVAL TIME_NS_PER_S

/* The number of the node's own request. Until the node has caught up, that is its read barrier (request_startup_read).
   Afterwards, it is its proposal to enable authentication. */
#define OWN_REQUEST AWAITED_REQUESTS_UNUSED_NUMBER

/* The pause after a failed attempt to enable authentication. */
#define ROOT_RETRY_PAUSE TIME_NS_PER_S

enum server_phase {
    SERVER_NEW,
    SERVER_RUNNING,
    SERVER_STOPPING, /* transfers leadership, and finishes the requests in flight */
    SERVER_CLOSING,  /* waits for disk jobs */
    SERVER_ENDED,
};

/* What the node is doing with config.root_password. */
enum root_state {
    ROOT_IDLE,
    ROOT_HASHING,
    ROOT_HASHED,
    ROOT_PROPOSING,
    ROOT_PAUSED,   /* an attempt has failed */
    ROOT_CHECKING, /* authentication is on, and the password is being compared with root's */
    ROOT_CHECKED,
    ROOT_REJECTED, /* authentication is off, and the password is ambiguous */
};

struct server {
    struct server_config config;
    struct server_ports ports;
    struct server_ports client_ports; /* a copy of `ports` whose `net` is client_net */
    const struct server_handler *handler;
    void *user;
    enum server_phase phase;

    struct kv *kv;
    struct member *member; /* its state machine is `kv` */
    struct kv_results results;
    struct peer_questions questions;
    struct connections *clients;
    struct authenticator *authenticator;
    struct timer refresh_pause; /* the operating system's stats aren't read again while it runs */
    struct timer denial_log_pause;
    uint64_t logins_logged; /* host.logins_failed when failed logins were last logged */
    struct api api;
    struct snapshot_downloads downloads;
    struct api_host host;
    struct largest_prefixes largest_prefixes;
    uint64_t events_work;   /* in this iteration */
    bool awaits_read_index; /* the read barrier after startup is in flight */
    bool was_deferring;     /* when the last iteration ended, the store was released or authentication was awaited */

    enum root_state root_state;
    char root_hash[PASSWORD_HASH_BYTES]; /* in ROOT_HASHED */
    struct timer root_retry;             /* in ROOT_PAUSED */

    time_ns stop_deadline;
    bool was_leader;             /* this member was the leader when shutdown began */
    struct timer transfer_pause; /* between attempts to transfer leadership */
    bool rejects;                /* the grace period is over; remaining requests are rejected */
    bool announced;              /* the "ready" line was logged */
    bool announced_closed;       /* the log says that remote clients are rejected, and they still are */
    bool announced_waiting;      /* handler->waits was called */
    time_ns stuck_since;         /* when the node was last able to catch up; announce_waiting measures from here */
};

static time_ns now_of(const struct server *server)
{
    return loop_now(server->ports.loop);
}

/* ---- clients ---- */

/* Returns the deadline to pass to the replog. Returns 0, which selects the default timeout, if the client set no
   deadline, or if its deadline exceeds a configured maximum (api_timeout_is_limit). */
static time_ns deadline_of(const struct server *server, time_ns wanted)
{
    bool too_late = server->config.api_timeout_is_limit && wanted > now_of(server) + server->config.api_timeout;
    return too_late || wanted == TIME_NS_NEVER ? 0 : wanted;
}

static void deliver_password_result(void *user, uint64_t number, enum error error, const char *hash, time_ns cpu_time)
{
    struct server *server = user;
    struct password_result result = {.request = number, .error = error, .hash = hash, .cpu_time = cpu_time};
    connections_deliver_password_result(server->clients, &result);
}

static void server_on_password(void *user, uint64_t number, enum error error, const char *hash, time_ns cpu_time)
{
    struct server *server = user;
    if (error == ERR_BAD_PASSWORD) server->host.logins_failed++;
    deliver_password_result(server, number, error, hash, cpu_time);
}

static enum error send_to_passwords(struct server *server, uint64_t number, const struct awaited_request *request)
{
    if (server->ports.passwords == NULL) return ERR_UNSUPPORTED;

    struct password_request question = {
        .origin = request->caller.origin, .done = server_on_password, .user = server, .number = number};
    if (request->wait == API_HASH_PASSWORD) {
        question.password = request->hash_password.password;
    } else {
        CHECK(request->check_password.hash.size > 0); /* without a hash, any password would pass */
        question.password = request->check_password.password;
        question.hash = request->check_password.hash;
        if (request->check_password.is_counted) question.done = deliver_password_result;
    }
    return passwords_submit(server->ports.passwords, &question);
}

/* Submits an awaited request that has passed authorization. */
static enum error server_on_submit(void *user, uint64_t number, const struct awaited_request *request)
{
    static const enum replog_event_type types[] = {
        [API_PROPOSE] = REPLOG_PROPOSE,
        [API_READ] = REPLOG_READ,
        [API_SNAPSHOT] = REPLOG_WANT_SNAPSHOT,
        [API_LEASE_RENEW] = REPLOG_MACHINE_REQUEST,
        [API_LEASE_TIME] = REPLOG_MACHINE_REQUEST,
        [API_MOVE_LEADER] = REPLOG_MOVE_LEADER,
    };
    struct server *server = user;
    if (server->phase == SERVER_ENDED) {
        /* Closing a call might submit a cleanup command. */
        if (request->wait == API_PROPOSE) entry_unref(request->propose.command);
        return ERR_SHUTTING_DOWN;
    }
    /* A witness allows only read barriers, which its health checks need. */
    if (server->host.is_witness && request->wait != API_READ) {
        if (request->wait == API_PROPOSE) entry_unref(request->propose.command);
        return ERR_WITNESS;
    }
    if (request->wait == API_HASH_PASSWORD || request->wait == API_CHECK_PASSWORD) {
        return send_to_passwords(server, number, request);
    }
    if (request->wait == API_ASK_PEERS) {
        peer_questions_add(&server->questions, number, request->ask_peers.question, now_of(server));
        return ERR_OK;
    }
    enum error unavailable = replog_unavailable_error(server->api.replog);
    if (unavailable != ERR_OK && !(request->caller.waits_for_ready && wait_for_ready_applies(&server->api))) {
        if (request->wait == API_PROPOSE) entry_unref(request->propose.command);
        return unavailable;
    }
    /* As in etcd, a long deadline doesn't keep a client at a member that is cut off. 0 is the default timeout. */
    bool waits_too_long = unavailable != ERR_OK && request->deadline > now_of(server) + server->config.api_timeout;
    time_ns deadline = waits_too_long ? 0 : deadline_of(server, request->deadline);

    struct kv_lease_request lease;
    struct replog_event event = {types[request->wait], .request = {.id = number,
                                                                   .deadline = deadline,
                                                                   .waits_for_ready = request->caller.waits_for_ready,
                                                                   .owner = caller_owner(&request->caller),
                                                                   .requester = kv_requester(&request->caller)}};
    if (request->wait == API_PROPOSE) {
        event.request.proposal.entry = request->propose.command;
        event.request.proposal.work = request->propose.work;
    } else if (request->wait == API_LEASE_RENEW) {
        lease = (struct kv_lease_request){.lease = request->lease_renew.id, .renew = true};
        event.request.payload = &lease;
    } else if (request->wait == API_LEASE_TIME) {
        lease = (struct kv_lease_request){.lease = request->lease_time.id, .renew = false};
        event.request.payload = &lease;
    } else if (request->wait == API_MOVE_LEADER) {
        event.request.target = request->move_leader.target;
    }
    member_step(server->member, &event);
    return ERR_OK;
}

/* Submits the linearizable read that tells when the node has caught up after startup. If the read times out, a new one
   is submitted. So however long startup took, the node starts serving with users and permissions that are at most one
   request timeout old. A restored node hasn't caught up before its revision has jumped. */
static void request_startup_read(struct server *server)
{
    if (server->api.replog == NULL || server->api.caught_up || server->awaits_read_index) return;
    if (kv_awaits_jump(server->kv) || server->host.is_out_of_service) return;
    server->awaits_read_index = true;
    member_step(server->member, &(struct replog_event){REPLOG_READ, .request = {.id = OWN_REQUEST}});
}

static void on_startup_read(struct server *server, enum error error)
{
    server->awaits_read_index = false;
    if (error != ERR_OK || kv_awaits_jump(server->kv) || server->host.is_out_of_service) return;
    server->api.caught_up = true;
    server->was_deferring = api_awaits_auth(&server->api);
    connections_serve(server->clients);
}

/* Starts the requests that were deferred while a snapshot was being loaded, or authentication was being enabled. */
static void serve_deferred_requests(struct server *server)
{
    bool defers = server->api.kv != NULL && (!api_has_store(&server->api) || api_awaits_auth(&server->api));
    if (server->was_deferring && !defers) connections_serve(server->clients);
    server->was_deferring = defers;
}

/*
 * ---- the root password ----
 *
 * Every member that has one proposes to enable authentication, not only the leader, which may not have the setting yet
 * during a rolling restart. The first proposal takes effect, and the others change nothing.
 */

static void pause_enabling_auth(struct server *server, enum error error)
{
    logger_warn(server->ports.logger, "can't enable authentication yet; no data is served until it is on",
                "error=\"%s\"", error_text(error));
    server->root_state = ROOT_PAUSED;
    timer_set(&server->root_retry, now_of(server) + ROOT_RETRY_PAUSE);
}

static void on_root_password(void *user, uint64_t number, enum error error, const char *hash, time_ns cpu_time)
{
    struct server *server = user;
    (void)number;
    (void)cpu_time;
    if (server->root_state == ROOT_CHECKING) {
        server->root_state = ROOT_CHECKED;
        if (error != ERR_BAD_PASSWORD) return;
        logger_warn(server->ports.logger,
                    "root's password is not the one in root_password_file, which is used only to enable "
                    "authentication; put root's password into the file, or change it with `coracle user passwd root`",
                    "node=%s", server->config.member.node_id);
    } else if (error != ERR_OK) {
        pause_enabling_auth(server, error);
    } else {
        text_format(server->root_hash, sizeof server->root_hash, "%s", hash);
        server->root_state = ROOT_HASHED;
    }
}

/* Hashes the root password if `hash` is empty, and otherwise compares the two. */
static void submit_root_password(struct server *server, struct bytes hash)
{
    const struct password_request request = {.password = bytes_of_string(server->config.root_password),
                                             .hash = hash,
                                             .done = on_root_password,
                                             .user = server};
    server->root_state = hash.size == 0 ? ROOT_HASHING : ROOT_CHECKING;
    enum error error = passwords_submit(server->ports.passwords, &request);
    if (error != ERR_OK) on_root_password(server, 0, error, "", 0);
}

static void propose_enabling_auth(struct server *server)
{
    const struct command command = {COMMAND_USERS,
                                    .users = {USERS_ENABLE_WITH_ROOT, .name = bytes_of_string(USERS_ROOT),
                                              .secret = bytes_of_string(server->root_hash)}};
    server->root_state = ROOT_PROPOSING;
    const struct awaited_request request = {.wait = API_PROPOSE, .propose.command = command_encode(&command)};
    enum error error = server_on_submit(server, OWN_REQUEST, &request);
    if (error != ERR_OK) pause_enabling_auth(server, error);
}

static void on_auth_proposal(struct server *server, enum error error)
{
    server->root_state = ROOT_IDLE;
    if (error == ERR_OK) {
        logger_info(server->ports.logger, "authentication enabled with root_password_file", "user=%s", USERS_ROOT);
    } else if (api_awaits_auth(&server->api)) {
        pause_enabling_auth(server, error);
    }
}

/* Enables authentication whenever it is off. Once it is on, warns if root has another password. */
static void enforce_root_password(struct server *server)
{
    if (!server->host.requires_auth || !server->api.caught_up || !api_has_store(&server->api)) return;
    if (server->root_state == ROOT_PAUSED && timer_has_expired(server->root_retry, now_of(server)))
        server->root_state = ROOT_IDLE;

    const struct users *users = kv_users(server->kv);
    enum root_state state = server->root_state;
    if (users->enabled) {
        if (state == ROOT_IDLE || state == ROOT_HASHED || state == ROOT_REJECTED)
            submit_root_password(server, user_password_hash(users_find(users, bytes_of_string(USERS_ROOT))));
    } else if ((state == ROOT_IDLE || state == ROOT_CHECKED) &&
               users_password_is_ambiguous(server->config.root_password)) {
        server->root_state = ROOT_REJECTED;
        logger_error(
            server->ports.logger,
            "can't enable authentication with root_password_file, so no data is served: " USERS_AMBIGUOUS_PASSWORD_TEXT
            ", and restart the node",
            "node=%s", server->config.member.node_id);
    } else if (state == ROOT_IDLE || state == ROOT_CHECKED) {
        submit_root_password(server, bytes_of(NULL, 0));
    } else if (state == ROOT_HASHED) {
        propose_enabling_auth(server);
    }
}

/* ---- results and events ---- */

/* Delivers the store's results to the calls that await them. */
static void deliver_kv_results(struct server *server)
{
    kv_drain_results(server->kv, &server->results);
    for (uint32_t i = 0; i < server->results.count; i++) {
        const struct kv_result *result = &server->results.items[i];
        if (result->request != OWN_REQUEST) continue;
        if (server->awaits_read_index) {
            on_startup_read(server, result->error);
        } else {
            on_auth_proposal(server, result->error);
        }
    }
    connections_deliver_results(server->clients, &server->results);
}

static void deliver_peer_responses(struct server *server)
{
    struct kv_result result;
    while (peer_questions_poll(&server->questions, now_of(server), &result)) {
        connections_deliver_results(server->clients, &(struct kv_results){.items = &result, .count = 1});
        kv_outcome_free(result.outcome);
    }
}

/* Sends watch events and all buffered responses. Events beyond EVENTS_WORK_MAX are sent in the next iteration. */
static void flush_clients(struct server *server)
{
    bool more = true;
    while (more) {
        bool pumps = api_has_store(&server->api) && member_failure(server->member) == NULL &&
                     server->events_work < EVENTS_WORK_MAX;
        uint64_t begun = work_done();
        more = pumps && connections_pump_events(server->clients);
        server->events_work += work_done() - begun;
        connections_flush(server->clients);
    }
}

/* Sends missed events to watchers that are behind. */
static void catch_up_watchers(struct server *server)
{
    if (!api_has_store(&server->api) || !watch_has_work(kv_watch_registry(server->kv))) return;
    watch_iteration_begin(kv_watch_registry(server->kv));
    flush_clients(server);
}

/* ---- the member ---- */

static void connect_api(struct server *server)
{
    server->api.replog = member_replog(server->member);
    server->api.kv = server->kv;
    server->api.caught_up = server->host.is_witness;
}

static void server_on_joined(void *user)
{
    struct server *server = user;
    connect_api(server);
    connections_serve(server->clients);
}

static void server_on_worked(void *user, uint64_t work)
{
    struct server *server = user;
    connections_charge_work(server->clients, work);
}

static bool server_has_users(void *user)
{
    const struct server *server = user;
    return kv_users(server->kv)->enabled;
}

static void server_on_report(void *user, struct buffer *out)
{
    struct server *server = user;
    if (server->api.kv != NULL) api_report_member(&server->api, out);
}

static uint32_t server_ask_peers(void *user, uint64_t number, struct bytes question, member_id *asked)
{
    struct server *server = user;
    return member_ask_peers(server->member, number, question, asked);
}

static void server_on_question(void *user, struct bytes question, struct buffer *out)
{
    struct server *server = user;
    load_report_encode(&server->api, question, out);
}

static void server_on_response(void *user, uint64_t number, member_id from, struct bytes response)
{
    struct server *server = user;
    peer_questions_receive(&server->questions, number, from, response);
}

static const struct member_handler member_handler = {.report = server_on_report,
                                                     .has_users = server_has_users,
                                                     .joined = server_on_joined,
                                                     .worked = server_on_worked,
                                                     .respond = server_on_question,
                                                     .responded = server_on_response};

/* ---- shutdown ---- */

/* Transfers leadership to the best successor. Does nothing if this member isn't the leader. */
static void server_transfer_leadership(struct server *server)
{
    timer_set(&server->transfer_pause, now_of(server) + 2 * server->config.member.election_timeout);
    member_transfer_leadership(server->member);
}

static bool server_may_close(struct server *server)
{
    if (now_of(server) >= server->stop_deadline) {
        if (server->rejects || server->api.replog == NULL) return true;
        server->rejects = true;
        server->stop_deadline = now_of(server) + STOP_SENDING_TIME;
        struct replog_event stop = {.type = REPLOG_STOP};
        member_step(server->member, &stop);
        return false;
    }
    if (!connections_idle(server->clients)) return false;
    /* If no other member can take over, there is nothing to wait for. */
    if (server->api.replog == NULL || !member_can_transfer_leadership(server->member)) return true;
    struct replog_status status = replog_status(server->api.replog);
    /* Wait until this member is no longer the leader, and until its proposals have completed. Canceled calls might have
       proposed cleanup commands, such as deleting a lock key that other clients wait for. */
    if (status.raft.role == RAFT_LEADER || status.proposals_pending > 0) return false;
    if (member_was_removed(server->member)) return true; /* a removed member never learns of the new leader */
    /* If this member was the leader, wait until a new leader is elected, because the candidate might need this member's
       vote. For example, in a cluster of three, the remaining member might still be starting. */
    return !server->was_leader || status.raft.leader != 0;
}

static void server_exit(struct server *server, int exit_code, const char *text)
{
    server->phase = SERVER_ENDED;
    loop_set_timer(server->ports.loop, TIME_NS_NEVER);
    server->handler->ended(server->user, exit_code, text);
}

/* ---- loop iterations ---- */

static void server_set_timer(struct server *server, bool at_once)
{
    time_ns deadline = member_deadline(server->member), clients = connections_deadline(server->clients);
    if (clients < deadline) deadline = clients;
    deadline = time_earlier(deadline, MAX(etcd_watch_eager_deadline(&server->api), now_of(server)));
    deadline = time_earlier(deadline, MAX(peer_questions_deadline(&server->questions), now_of(server)));
    if (server->phase == SERVER_STOPPING && server->stop_deadline < deadline) deadline = server->stop_deadline;
    if (timer_is_running(server->root_retry, now_of(server))) deadline = MIN(deadline, server->root_retry.at);
    loop_set_timer(server->ports.loop, at_once ? now_of(server) : deadline);
}

/* A starting node calls handler->waits once it has been unable to catch up for this many election timeouts. */
#define LEADER_WAIT_TIMEOUTS 5

/* Reports once that the node is waiting for other members or for an operator. A rolling start or restart should
   continue with the next host only after this node has reported that it is waiting or ready. */
static void announce_waiting(struct server *server)
{
    const struct replog *replog = server->api.replog;
    if (server->announced || server->announced_waiting || server->phase != SERVER_RUNNING) return;
    time_ns now = now_of(server);
    const struct replog_current *state = replog != NULL ? replog_current(replog) : NULL;
    bool can_catch_up = state != NULL && state->leader != 0 && !state->disk_full && !state->diverged;
    if (server->stuck_since == 0 || can_catch_up) server->stuck_since = now;
    if (now < server->stuck_since + LEADER_WAIT_TIMEOUTS * server->config.member.election_timeout) return;
    server->announced_waiting = true;
    if (server->handler->waits != NULL) server->handler->waits(server->user);
}

/* Logs each time that the node begins to reject clients because authentication is off. */
static void announce_closed(struct server *server)
{
    const struct api *api = &server->api;
    if (api->host->login_need == API_LOGIN_NEEDED_BY_NONE || !api->caught_up || !api_has_store(api)) return;

    bool rejects = !kv_users(server->kv)->enabled && !api->host->requires_auth;
    if (rejects && !server->announced_closed) {
        logger_error(server->ports.logger,
                     api->host->login_need == API_LOGIN_NEEDED_BY_FORWARDED
                         ? "authentication is off, so this node rejects the clients that its proxies forward"
                         : "authentication is off, so this node rejects remote clients, and isn't ready",
                     "remedy=\"%s\"", API_CLOSED_REMEDY);
    }
    server->announced_closed = rejects;
}

/* Logs once that the node is ready. As with etcd, tools that start a node wait for this line. */
static void announce_ready(struct server *server)
{
    if (server->announced || server->phase != SERVER_RUNNING || !server->api.caught_up) return;
    if (api_awaits_auth(&server->api) || api_rejects_all_remote_clients(&server->api)) return;
    struct replog_status status = replog_status(server->api.replog);
    /* Wait until this member has published its name. That is the last step of joining, and other members treat a named
       member as started. etcd also waits for it. */
    const struct configured_member *self = configuration_find(status.members, status.self);
    if (status.raft.leader == 0 || status.raft.recovering || self == NULL || self->node_id[0] == 0) return;
    /* Wait until the log entry of the current cluster configuration is durable and applied on this member. A new member
       learns the configuration as soon as it joins, but receives that entry only after all earlier entries. */
    raft_index index = status.members->index;
    if (status.raft.applied < index || status.raft.durable_index < index) return;
    server->announced = true;
    const struct server_config *config = &server->config;
    char clients[ADDRESS_TEXT_BYTES], peers[ADDRESS_TEXT_BYTES];
    address_format(clients, sizeof clients, config->listen.items[0].host, config->listen.items[0].port);
    address_format(peers, sizeof peers, config->member.listen.items[0].host, config->member.listen.items[0].port);
    logger_info(server->ports.logger, "ready to serve client requests", "node=%s clients=%s peers=%s state=%s",
                config->member.node_id, clients, peers, config->member.raft_state_file);
    connections_log_addresses(server->clients);
    if (server->handler->ready != NULL) server->handler->ready(server->user);
}

static void log_denial(struct server *server, struct denial *denial)
{
    const struct user *user = users_find_id(kv_users(server->kv), denial->user);
    struct buffer fields = {0};
    buffer_append_string(&fields, "user=");
    buffer_append_quoted(&fields, user != NULL ? buffer_bytes(&user->name) : bytes_of_string("?"));
    if (denial->needs_root) {
        buffer_append_string(&fields, " needs=role_root");
    } else {
        buffer_append_string(&fields, denial->needed == PERMISSION_READ ? " needs=read key=" : " needs=write key=");
        buffer_append_quoted(&fields, buffer_bytes(&denial->key));
    }
    if (!denial->needs_root && denial->range_end.size > 0) {
        buffer_append_string(&fields, " range_end=");
        buffer_append_quoted(&fields, buffer_bytes(&denial->range_end));
    }
    logger_warn(server->ports.logger, "permission denied", "%.*s denials=%" PRIu64, (int)fields.size,
                (const char *)fields.data, denial->count);
    buffer_free(&fields);
    denial->count = 0;
}

/* Logs denied permissions, so that an administrator can grant them, and failed logins, which may indicate password
   guessing. */
static void log_rejections(struct server *server)
{
    struct denial *denial = &kv_users(server->kv)->denial;
    uint64_t logins = server->host.logins_failed - server->logins_logged;
    if (denial->count + logins == 0 || timer_is_running(server->denial_log_pause, now_of(server))) return;
    if (denial->count > 0) log_denial(server, denial);
    if (logins > 0) {
        logger_warn(server->ports.logger,
                    "failed logins: wrong password or unknown user, or a remote client's empty password",
                    "logins=%" PRIu64, logins);
    }
    server->logins_logged = server->host.logins_failed;
    timer_set(&server->denial_log_pause, now_of(server) + REJECTIONS_LOG_INTERVAL);
}

/* Executes the replog's effects (WAL writes and peer messages), and sends responses. Sending a response may unblock a
   pipelined request, which causes new effects, so the function repeats for several rounds. */
static void server_run_effects(struct server *server)
{
    bool more = true;
    for (uint32_t round = 0; more && round <= ITERATION_ROUNDS_MAX; round++) {
        more = round < ITERATION_ROUNDS_MAX && member_flush(server->member);
        if (more) deliver_kv_results(server);
        flush_clients(server);
    }
}

/* Advances a graceful shutdown. Returns true once the node has stopped. */
static bool continue_shutdown(struct server *server)
{
    if (server->phase == SERVER_STOPPING && server_may_close(server)) {
        server->phase = SERVER_CLOSING;
        member_close(server->member);
    }
    if (server->phase != SERVER_CLOSING || !member_is_closed(server->member)) return false;
    const char *text = member_was_removed(server->member) ? "removed from the cluster" : "stopped";
    server_exit(server, 0, member_wants_fork(server->member) ? "restarting as a fork" : text);
    return true;
}

/* Stops serving data, because of a fork or a dispute. This member's clients must reconnect, or their watches would wait
   here for ever. Probes, metrics and diagnostics still get responses. */
static void server_go_out_of_service(struct server *server)
{
    server->host.is_out_of_service = true;
    server->host.is_disputed = member_is_disputed(server->member);
    server->api.caught_up = server->host.is_witness;
    connections_drop_all(server->clients);
}

/* Does the work at the end of each loop iteration. The order of the steps matters. */
static void server_on_iteration_end(void *user)
{
    struct server *server = user;
    if (server->phase == SERVER_NEW || server->phase == SERVER_ENDED) return;
    /* First run everything that might submit events to the replog, so that those events share this iteration's WAL
       write and peer messages. */
    if (server->phase == SERVER_RUNNING) {
        member_prepare(server->member);
        request_startup_read(server);
        enforce_root_password(server);
    }
    serve_deferred_requests(server);
    connections_resume_postponed(server->clients);
    deliver_peer_responses(server);
    server_run_effects(server);
    const char *failure = member_failure(server->member);
    if (failure != NULL) {
        server_exit(server, 1, failure);
        return;
    }
    /* Then react to the resulting changes of the membership and of the node's state. */
    member_end_iteration(server->member);
    if (member_was_removed(server->member) || member_wants_fork(server->member)) server_stop(server);
    if (member_is_out_of_service(server->member) && !server->host.is_out_of_service) server_go_out_of_service(server);
    announce_closed(server);
    announce_ready(server);
    announce_waiting(server);
    if (server->api.kv != NULL) log_rejections(server);
    rejections_tick(&server->host.rejections, now_of(server), server->ports.logger, server->host.platform.runs_as_etcd);
    bool is_due =
        server->api.audit != NULL && audit_iteration_end(server->api.audit, server->api.replog, now_of(server));
    if (is_due && server->api.replog != NULL) api_compare_audit_levels(&server->api);
    if (is_due && server->api.caught_up && api_has_store(&server->api)) audit_poll_authors(server->api.audit);
    /* Lagging watchers come last, because catching them up might take milliseconds. */
    catch_up_watchers(server);
    if (etcd_watch_notify_eager(&server->api, now_of(server))) connections_flush(server->clients);
    if (continue_shutdown(server)) return;
    if (server->api.replog != NULL)
        replog_report_load(member_replog(server->member),
                           server->events_work + connections_iteration_work(server->clients));
    server->events_work = 0;
    /* If work is left over, start the next iteration immediately. */
    bool clients_have_work = connections_iteration_end(server->clients);
    bool watches_have_work = api_has_store(&server->api) && watch_has_work(kv_watch_registry(server->kv));
    bool scan_has_work = api_scan_prefixes(&server->api);
    server_set_timer(server,
                     member_was_stepped(server->member) || clients_have_work || watches_have_work || scan_has_work);
}

static void server_on_timer(void *user)
{
    struct server *server = user;
    if (server->phase == SERVER_NEW || server->phase == SERVER_ENDED) return;
    time_ns now = now_of(server);
    kv_set_clock(server->kv, loop_wall_clock(server->ports.loop), now);
    connections_tick(server->clients, now);
    member_tick(server->member);
    bool serves = server->api.replog != NULL && member_failure(server->member) == NULL;
    if (serves && server->phase == SERVER_STOPPING && !timer_is_running(server->transfer_pause, now))
        server_transfer_leadership(server);
}

static const struct loop_handler loop_handler = {.timer = server_on_timer, .iteration_end = server_on_iteration_end};

/* ---- creation, start and stop ---- */

static bool server_reaches_quorum(void *user)
{
    const struct server *server = user;
    return member_reaches_quorum(server->member);
}

static void server_refresh_member(void *user)
{
    struct server *server = user;
    server->host.wall_clock = loop_wall_clock(server->ports.loop);
    member_get_stats(server->member, &server->host.member);
}

static void server_refresh_host(void *user)
{
    struct server *server = user;
    connections_report(server->clients, &server->host);
    server_refresh_member(server);
    if (server->api.replog != NULL) replog_slow_members(server->api.replog, &server->host.slow);
    if (server->ports.refresh_host == NULL || timer_is_running(server->refresh_pause, now_of(server))) return;
    timer_set(&server->refresh_pause, now_of(server) + REFRESH_INTERVAL);
    server->ports.refresh_host(server->ports.user, &server->host);

    /* The network port counts these, and logs their addresses. */
    struct rejections *rejections = &server->host.rejections;
    uint64_t closed = server->host.encryption[API_CLIENT_PORT].handshakes_closed;
    rejections_add(rejections, LIMIT_HANDSHAKES, NULL, closed - MIN(closed, rejections->totals[LIMIT_HANDSHAKES]));
}

static void server_entropy(void *user, void *data, size_t size)
{
    loop_entropy(((struct server *)user)->ports.loop, data, size);
}

static bool server_issue_auth_token(void *user, uint64_t number, struct buffer *out)
{
    return authenticator_issue_token(((struct server *)user)->authenticator, number, out);
}

static void refresh_log(void *user)
{
    struct server *server = user;
    server->host.log = replog_status(server->api.replog);
    server->host.log_peer_count = replog_peers(server->api.replog, server->host.log_peers);
}

struct server *server_new(const struct server_config *config, const struct server_ports *ports,
                          const struct server_handler *handler, void *user)
{
    struct server *server = mem_alloc_zero(sizeof *server);
    server->config = *config;
    server->config.member.request_timeout = config->api_timeout;
    server->ports = *ports;
    server->client_ports = *ports;
    if (ports->client_net != NULL) server->client_ports.net = ports->client_net;
    server->handler = handler;
    server->user = user;
    server->questions = (struct peer_questions){.send = server_ask_peers, .user = server};
    server->host = (struct api_host){.version = server->config.member.version,
                                     .node_id = server->config.member.node_id,
                                     .platform = config->platform,
                                     .member_config = &server->config.member,
                                     .value_bytes_max = config->value_bytes_max,
                                     .txn_ops_max = config->txn_ops_max,
                                     .has_console = config->has_console,
                                     .serves_as_learner = config->serves_as_learner,
                                     .is_witness = member_config_self(&server->config.member)->witness,
                                     .login_need = config->login_need,
                                     .has_peer_ca = config->has_peer_ca,
                                     .uses_jwt = ports->signer != NULL,
                                     .encrypts_members = config->encrypts_members,
                                     .client_urls = &member_config_self(&server->config.member)->client_urls,
                                     .quota_bytes = config->quota_bytes,
                                     .lease_ttl_min_s = lessor_ttl_min_s(config->member.election_timeout),
                                     .watch_progress_interval = config->watch_progress_interval,
                                     .wall_clock_start = loop_wall_clock(ports->loop)};
    server->host.requires_auth = config->root_password != NULL && !server->host.is_witness;
    CHECK(!server->host.requires_auth || ports->passwords != NULL);
    struct kv_config kv = {.snapshot_step_bytes = config->snapshot_step_bytes,
                           .quota_bytes = config->quota_bytes,
                           .compresses = config->member.compresses,
                           .history_age = config->history_age,
                           .history_revisions = config->history_revisions,
                           .memory = ports->memory,
                           .content_scrub = config->content_scrub};
    server->kv = kv_new(&kv, ports->logger);
    kv_set_clock(server->kv, loop_wall_clock(ports->loop), now_of(server));
    struct member_ports member_ports = {.disk = ports->disk,
                                        .disk_queue = ports->disk_queue,
                                        .net = ports->net,
                                        .loop = ports->loop,
                                        .keys = ports->keys,
                                        .logger = ports->logger};
    server->member =
        member_new(&server->config.member, &member_ports, &kv_machine, server->kv, &member_handler, server);
    server->api = (struct api){.host = &server->host,
                               .largest_prefixes = &server->largest_prefixes,
                               .refresh_host = server_refresh_host,
                               .refresh_member = server_refresh_member,
                               .reaches_quorum = server_reaches_quorum,
                               .refresh_log = refresh_log,
                               .entropy = server_entropy,
                               .issue_auth_token = server_issue_auth_token,
                               .user = server,
                               .snapshots = &snapshot_downloads_functions,
                               .snapshots_host = &server->downloads};
    server->downloads = (struct snapshot_downloads){.api = &server->api, .logger = ports->logger};
    if (ports->audit != NULL)
        server->api.audit = audit_new(ports->audit, server->kv, config->audits_reads, ports->logger);
    server->authenticator = authenticator_new(&server->api, ports->loop, ports->signer, config->token_ttl);
    server->clients = connections_new(&server->config, &server->client_ports, &server->api, server->authenticator,
                                      server_on_submit, server);
    loop_attach(ports->loop, &loop_handler, server);
    return server;
}

static enum error server_open(struct server *server, char text[static ERROR_TEXT_BYTES])
{
    enum error error = member_start(server->member, text);
    if (error != ERR_OK) return error;
    if (member_replog(server->member) != NULL) connect_api(server);
    server->host.is_out_of_service = member_is_out_of_service(server->member);
    server->host.is_disputed = member_is_disputed(server->member);
    const struct net *net = server->ports.net;
    error = member_listen(server->member);
    if (error == ERR_OK) {
        net = server->client_ports.net;
        error = connections_start(server->clients);
    }
    return error == ERR_OK ? ERR_OK : error_format(text, error, "%s", net->error_text);
}

enum error server_start(struct server *server, char text[static ERROR_TEXT_BYTES])
{
    enum error error = server_open(server, text);
    if (error != ERR_OK) {
        member_abandon_start(server->member);
        return error;
    }
    server->phase = SERVER_RUNNING;
    loop_set_timer(server->ports.loop, now_of(server));
    return ERR_OK;
}

void server_stop(struct server *server)
{
    if (server->phase == SERVER_NEW || server->phase >= SERVER_STOPPING) return;
    server->phase = SERVER_STOPPING;
    server->host.shutting_down = true;
    server->stop_deadline = now_of(server) + STOP_GRACE_PERIOD;
    connections_stop(server->clients);
    if (server->api.replog != NULL) {
        server->was_leader = replog_consensus(server->api.replog).role == RAFT_LEADER;
        server_transfer_leadership(server);
    }
    loop_set_timer(server->ports.loop, now_of(server));
}

void server_free(struct server *server)
{
    if (server == NULL) return;
    server->phase = SERVER_ENDED;
    connections_free(server->clients);
    authenticator_free(server->authenticator);
    largest_prefixes_free(&server->largest_prefixes);
    etcd_watch_pump_free(&server->api);
    queue_indexes_free(&server->api);
    member_free(server->member);
    audit_free(server->api.audit);
    kv_results_free(&server->results);
    peer_questions_free(&server->questions);
    kv_free(server->kv);
    mem_free(server);
}

bool server_was_removed(const struct server *server)
{
    return member_was_removed(server->member);
}

bool server_wants_fork(const struct server *server)
{
    return member_wants_fork(server->member);
}

const struct replog *server_replog(const struct server *server)
{
    return server->api.replog;
}

void server_get_obstacle(const struct server *server, struct obstacle *out)
{
    member_get_obstacle(server->member, out);
}

const struct kv *server_kv(const struct server *server)
{
    return server->kv;
}

void server_check_invariants(const struct server *server)
{
    member_check_invariants(server->member);
    connections_check_invariants(server->clients);
    if (server_replog(server) != NULL) kv_check_invariants(server->kv);
}
