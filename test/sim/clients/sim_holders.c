#include "test/sim/clients/sim_holders.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "test/sim/clients/sim_kv_client.h"

#define TIMEOUT (3 * TIME_NS_PER_S)
/* The rates of two clocks differ by at most 2 * SIM_DRIFT_PPM_MAX. */
#define DRIFT_SHARE 500
#define LOCK_KEYS_MAX 3u
/* The longest time that a lease is renewed, in TTLs. */
#define TTLS_HELD_MAX 8u
/* Share of the runs with holders in which they use REST. */
#define REST_PER_MILLE 500u
/* The name of a lock at /v1/locks is this prefix and its number. */
#define QUEUE_PREFIX SIM_HOLDERS_PREFIX "queue"

/* ---- invariants ---- */

static void check_lease_may_expire(struct sim_holder *holder, const char *how)
{
    time_ns now = holder->all->world->now;
    if (now >= holder->protected_until) return;
    sim_checker_violated(holder->all->checker,
                         "lease %016llx of client-%u was gone at %.6f s (%s), but was guaranteed until %.6f s",
                         (unsigned long long)holder->lease, holder->caller.process - SIM_NODES_MAX + 1,
                         (double)now / 1e9, how, (double)holder->protected_until / 1e9);
}

/* Returns true if the holder was told that it has the lock, and its lease can't have expired. */
static bool must_have_lock(const struct sim_holder *holder)
{
    return holder->has_lock && holder->all->world->now < holder->protected_until;
}

static void check_mutual_exclusion(const struct sim_holder *holder)
{
    const struct sim_holders *all = holder->all;
    if (!must_have_lock(holder)) return;
    for (unsigned i = 0; i < all->count; i++) {
        const struct sim_holder *other = &all->holders[i];
        if (other == holder || other->lock != holder->lock || !must_have_lock(other)) continue;
        sim_checker_violated(all->checker, "client-%u and client-%u hold lock %u at the same time",
                             holder->caller.process - SIM_NODES_MAX + 1, other->caller.process - SIM_NODES_MAX + 1,
                             holder->lock);
    }
}

static void lock_violated(const struct sim_holder *holder, const char *what)
{
    sim_checker_violated(holder->all->checker,
                         "client-%u holds lock %u with lease %016" PRIx64 " and create revision %" PRId64 ", but %s",
                         holder->caller.process - SIM_NODES_MAX + 1, holder->lock, holder->lease, holder->fence, what);
}

static void check_key_stays(const struct sim_holder *holder)
{
    if (must_have_lock(holder) && holder->removed >= holder->fence) lock_violated(holder, "its key was removed");
}

void sim_holders_check_change(struct sim_holders *holders, const struct sim_change *change)
{
    if (!sim_change_deletes(change) || change->before.lease == 0) return;
    bool is_in_queue = memcmp(change->key, QUEUE_PREFIX, strlen(QUEUE_PREFIX)) == 0;
    for (unsigned i = 0; i < holders->count; i++) {
        struct sim_holder *holder = &holders->holders[i];
        if (holder->lease != change->before.lease) continue;
        if (is_in_queue) {
            holder->removed = change->before.create_revision;
            check_key_stays(holder);
        } else {
            check_lease_may_expire(holder, "its keys were deleted");
        }
    }
}

/* Extends the time until which the lease must exist. `since` is when the acknowledged grant or renewal was sent. */
static void extend_guarantee(struct sim_holder *holder, time_ns since)
{
    time_ns ttl = holder->ttl_s * TIME_NS_PER_S;
    time_ns until = since + ttl - ttl / DRIFT_SHARE;
    if (until > holder->protected_until) holder->protected_until = until;
    check_mutual_exclusion(holder);
}

static void begin_lease(struct sim_holder *holder, uint64_t lease, int64_t ttl_s)
{
    holder->all->granted++;
    holder->lease = lease;
    holder->ttl_s = ttl_s;
    holder->protected_until = 0;
    extend_guarantee(holder, holder->sent_at);
    uint64_t hold_max = TTLS_HELD_MAX * (uint64_t)ttl_s * TIME_NS_PER_S;
    holder->ends_at = holder->all->world->now + (time_ns)random_below(&holder->caller.random, hold_max);
}

static void lost_lease(struct sim_holder *holder, const char *how)
{
    check_lease_may_expire(holder, how);
    holder->lease = 0;
    holder->has_lock = false;
}

/* ---- REST ---- */

__attribute__((format(printf, 5, 6))) static void
rest_send(struct sim_holder *holder, sim_rest_done *done, time_ns timeout, const char *method, const char *format, ...)
{
    char path[96];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(path, sizeof path, format, arguments);
    va_end(arguments);

    holder->in_flight = true;
    holder->sent_at = holder->all->world->now;
    sim_world_note(holder->all->world, holder->caller.process, "%s %s", method, path);
    sim_rest_send(&holder->requests, method, bytes_of_string(path), bytes_of(NULL, 0), timeout, done, holder);
}

/* Like outcome_of, below. */
static enum sim_operation_outcome rest_outcome_of(const struct sim_holder *holder, const char *what,
                                                  enum error expected, const struct sim_rest_response *response)
{
    enum sim_operation_outcome result;
    int size = (int)(response->body.size < 200 ? response->body.size : 200);
    const char *text = size > 0 ? (const char *)response->body.data : "";
    bool has_old_login = holder->all->password_is_reset &&
                         (response->error == ERR_BAD_AUTH_TOKEN || response->error == ERR_BAD_PASSWORD);
    if (!sim_outcome_of_error(response->error, &result) && response->error != expected && !has_old_login &&
        response->error != ERR_LEASE_NOT_FOUND) {
        sim_checker_failed(holder->all->checker, SIM_FAILURE_OUTAGE, "a client got HTTP status %d for %s: %.*s",
                           response->status, what, size, text);
    }
    sim_world_fold(holder->all->world, (uint64_t)result << 32 | (uint64_t)response->status);
    sim_world_note(holder->all->world, holder->caller.process, "%s, lease %016" PRIx64 ": %s (%s)", what, holder->lease,
                   error_code(response->error), response->endpoint->host);
    return result;
}

/* Ends the request in flight. Returns true if the holder still has the lease with which it was sent. */
static bool rest_finish(struct sim_holder *holder, const char *what, enum error expected,
                        const struct sim_rest_response *response)
{
    holder->in_flight = false;
    rest_outcome_of(holder, what, expected, response);
    if (holder->lease != 0 && response->error == ERR_LEASE_NOT_FOUND) lost_lease(holder, what);
    return holder->lease != 0;
}

/* Returns the number that follows `name` in the body, or 0. */
static int64_t rest_number(const struct sim_rest_response *response, const char *name)
{
    int64_t number;
    return sim_read_json_number(response->body, name, &number) ? number : 0;
}

static void on_rest_grant(void *user, const struct sim_rest_response *response)
{
    struct sim_holder *holder = user;
    rest_finish(holder, "a lease", ERR_OK, response);
    if (response->error != ERR_OK) return;

    begin_lease(holder, (uint64_t)rest_number(response, "\"lease\":\""), rest_number(response, "\"ttl\":"));
    holder->lock = (unsigned)random_below(&holder->caller.random, holder->all->lock_count);
    holder->removed = 0;
}

static void on_rest_renewal(void *user, const struct sim_rest_response *response)
{
    struct sim_holder *holder = user;
    rest_outcome_of(holder, "a renewal", ERR_OK, response);
    if (holder->lease != holder->renewed_lease || holder->silent) return;

    if (response->error == ERR_LEASE_NOT_FOUND) lost_lease(holder, "reported by a renewal");
    if (response->error != ERR_OK) return;
    if (rest_number(response, "\"ttl\":") != holder->ttl_s)
        sim_checker_violated(holder->all->checker, "invalid response to a renewal of lease %016" PRIx64, holder->lease);
    holder->all->renewed++;
    extend_guarantee(holder, holder->renewals[0]);
}

static void rest_renew(struct sim_holder *holder)
{
    if (holder->keepalives.done != NULL) return;

    char path[64];
    snprintf(path, sizeof path, "/v1/leases/%" PRIu64 "/keepalive", holder->lease);
    holder->renewed_lease = holder->lease;
    holder->renewals[0] = holder->all->world->now;
    sim_rest_send(&holder->keepalives, "POST", bytes_of_string(path), bytes_of(NULL, 0), TIMEOUT, on_rest_renewal,
                  holder);
}

/* For a request whose response only tells whether the lease exists. */
static void on_rest_lease_use(void *user, const struct sim_rest_response *response)
{
    rest_finish(user, "a use of the lease", ERR_OK, response);
}

static void rest_acquire(struct sim_holder *holder);

static void on_rest_acquire(void *user, const struct sim_rest_response *response)
{
    struct sim_holder *holder = user;
    struct sim_holders *all = holder->all;
    if (!rest_finish(holder, "taking a lock", ERR_LOCK_HELD, response)) return;

    store_revision fence = rest_number(response, "\"create_revision\":");
    if (response->error == ERR_TIMEOUT) {
        if (all->active && random_chance(&holder->caller.random, 800)) rest_acquire(holder);
    } else if (holder->has_lock) {
        if (response->error == ERR_LOCK_HELD || (response->error == ERR_OK && fence != holder->fence))
            lock_violated(holder, "a repeated request got another result");
    } else if (response->error == ERR_OK) {
        all->locks_taken++;
        holder->has_lock = true;
        holder->fence = fence;
        check_key_stays(holder); /* it may have been removed while the response was on its way */
        check_mutual_exclusion(holder);
        if (fence > all->fences[holder->lock]) {
            all->fences[holder->lock] = fence;
        } else if (must_have_lock(holder)) {
            lock_violated(holder, "an earlier holder's revision wasn't lower");
        }
    }
}

static void rest_acquire(struct sim_holder *holder)
{
    static const char *const waits[] = {"", "&wait=0", "&wait=100ms", "&wait=1"};
    struct random *random = &holder->caller.random;
    const char *wait = waits[random_below(random, ARRAY_COUNT(waits))];
    /* A client that hangs up early leaves a request behind, which races with its next ones. */
    time_ns timeout = random_chance(random, 400) ? sim_up_to(random, TIMEOUT / 10) : TIMEOUT;
    rest_send(holder, on_rest_acquire, timeout, "POST", "/v1/locks/" QUEUE_PREFIX "%u?lease=%" PRIu64 "%s",
              holder->lock, holder->lease, wait);
}

static void on_rest_show(void *user, const struct sim_rest_response *response)
{
    struct sim_holder *holder = user;
    if (!rest_finish(holder, "showing a lock", ERR_NOT_FOUND, response) || !must_have_lock(holder)) return;

    bool is_own = (uint64_t)rest_number(response, "\"lease\":\"") == holder->lease &&
                  rest_number(response, "\"create_revision\":") == holder->fence;
    if (response->error == ERR_NOT_FOUND || (response->error == ERR_OK && !is_own))
        lock_violated(holder, "a GET doesn't show that");
}

static void on_rest_release(void *user, const struct sim_rest_response *response)
{
    struct sim_holder *holder = user;
    /* A release with an unknown outcome could still remove the lease's next key. */
    if (rest_finish(holder, "releasing a lock", ERR_OK, response) && response->error != ERR_OK) holder->silent = true;
}

/* Sends some request with the holder's lease. A client that doesn't hold the lock releases it to leave the queue. */
static void rest_use_lease(struct sim_holder *holder)
{
    uint64_t choice = random_below(&holder->caller.random, 10);
    if (choice == 0) {
        rest_send(holder, on_rest_lease_use, TIMEOUT, "GET", "/v1/leases/%" PRIu64, holder->lease);
    } else if (choice == 1) {
        rest_send(holder, on_rest_lease_use, TIMEOUT, "PUT", "/v1/data/" SIM_HOLDERS_PREFIX "%u?lease=%" PRIu64,
                  holder->caller.process, holder->lease);
    } else if (choice == 2) {
        rest_send(holder, on_rest_show, TIMEOUT, "GET", "/v1/locks/" QUEUE_PREFIX "%u", holder->lock);
    } else if (choice < (holder->has_lock ? 7 : 4)) {
        holder->has_lock = false;
        rest_send(holder, on_rest_release, TIMEOUT, "DELETE", "/v1/locks/" QUEUE_PREFIX "%u?lease=%" PRIu64,
                  holder->lock, holder->lease);
    } else {
        rest_acquire(holder);
    }
}

static time_ns rest_poll(struct sim_caller *caller)
{
    struct sim_holder *holder = CONTAINER_OF(caller, struct sim_holder, caller);
    time_ns request = sim_rest_process(&holder->requests), renewal = sim_rest_process(&holder->keepalives);
    return request < renewal ? request : renewal;
}

/* ---- renewals with the etcd API ---- */

static void renewal_message(void *user, struct bytes message)
{
    struct sim_holder *holder = user;
    struct sim_holders *all = holder->all;
    if (holder->lease == 0 || holder->silent) return;
    arena_reset(&holder->arena);
    const Etcdserverpb__LeaseKeepAliveResponse *response = (const Etcdserverpb__LeaseKeepAliveResponse *)client_unpack(
        client_method_row(ETCD_LEASE_KEEP_ALIVE)->response, message, &holder->arena);
    if (response == NULL || holder->first_renewal == holder->next_renewal || (uint64_t)response->id != holder->lease ||
        (response->ttl != 0 && response->ttl != holder->ttl_s)) {
        sim_checker_violated(all->checker, "invalid response to a renewal of lease %016llx",
                             (unsigned long long)holder->lease);
        return;
    }
    time_ns sent_at = holder->renewals[holder->first_renewal++ % SIM_RENEWALS_MAX];
    sim_world_fold(all->world, (uint64_t)response->ttl);
    sim_world_note(all->world, holder->caller.process, "renewed lease %016llx, requested at %.6f s: TTL %lld",
                   (unsigned long long)holder->lease, (double)sent_at / 1e9, (long long)response->ttl);
    if (response->ttl != 0) {
        all->renewed++;
        extend_guarantee(holder, sent_at);
    } else {
        lost_lease(holder, "reported by a renewal");
    }
}

static void renewal_closed(void *user, const struct client_outcome *outcome)
{
    struct sim_holder *holder = user;
    holder->renewing = NULL;
    holder->switch_endpoint = outcome->error != ERR_OK;
}

static const struct client_handler renewal_handler = {.message = renewal_message, .closed = renewal_closed};

static void stop_renewing(struct sim_holder *holder)
{
    if (holder->renewing != NULL) client_cancel(holder->renewing);
    holder->renewing = NULL;
}

static void renew(struct sim_holder *holder)
{
    if (holder->all->use_rest) {
        rest_renew(holder);
        return;
    }

    struct client *client = holder->caller.client;
    /* Too many renewals have no response, so try another node. */
    if (holder->renewing != NULL && holder->next_renewal - holder->first_renewal == SIM_RENEWALS_MAX) {
        stop_renewing(holder);
        holder->switch_endpoint = true;
    }
    if (holder->switch_endpoint) client_next_endpoint(client);
    holder->switch_endpoint = false;
    if (holder->renewing == NULL) {
        holder->first_renewal = holder->next_renewal = 0;
        holder->renewing = client_open(client, &(struct client_request){
                                                   .path = client_method_row(ETCD_LEASE_KEEP_ALIVE)->path,
                                                   .handler = &renewal_handler,
                                                   .user = holder,
                                                   .timeout = TIME_NS_NEVER,
                                                   .idempotent = true,
                                                   .has_leader = true,
                                               });
    }
    holder->renewals[holder->next_renewal++ % SIM_RENEWALS_MAX] = holder->all->world->now;
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = (int64_t)holder->lease;
    struct buffer packed = {0};
    protobuf_pack(&request.base, &packed);
    client_send(holder->renewing, buffer_bytes(&packed));
    buffer_free(&packed);
}

/* ---- requests with the etcd API ---- */

static void send_request(struct sim_holder *holder, enum client_method method, const ProtobufCMessage *request,
                         sim_call_done *done)
{
    holder->in_flight = true;
    holder->sent_at = holder->all->world->now;
    sim_call_send(&holder->caller.call, holder->caller.client, method, request, TIMEOUT, done, holder);
}

/* Returns the outcome of a call. `expected` is an additional error that is allowed. Any unexpected error is a
   violation. */
static enum sim_operation_outcome outcome_of(struct sim_holder *holder, const char *what, enum error expected,
                                             const ProtobufCMessage *response, const struct client_outcome *outcome)
{
    enum sim_operation_outcome result;
    holder->in_flight = false;
    bool good = sim_outcome_of_error(outcome->error, &result) || outcome->error == expected;
    if (!good || (result == SIM_DONE && response == NULL)) {
        sim_checker_failed(holder->all->checker, SIM_FAILURE_OUTAGE, "a client got gRPC status %d for %s: %.*s",
                           (int)outcome->status, what, (int)(outcome->text.size < 200 ? outcome->text.size : 200),
                           (const char *)outcome->text.data);
    }
    sim_world_fold(holder->all->world, (uint64_t)result << 32 | (uint64_t)outcome->status);
    sim_world_note(holder->all->world, holder->caller.process, "%s, lease %016llx: %s (%s)", what,
                   (unsigned long long)holder->lease, error_code(outcome->error), outcome->endpoint->host);
    return result;
}

static void on_lock_response(void *user, const ProtobufCMessage *message, const struct client_outcome *outcome)
{
    struct sim_holder *holder = user;
    enum sim_operation_outcome result = outcome_of(holder, "taking a lock", ERR_LEASE_NOT_FOUND, message, outcome);
    if (holder->lease == 0 || holder->silent) return;
    if (outcome->error == ERR_LEASE_NOT_FOUND) {
        lost_lease(holder, "reported by a put");
    } else if (result == SIM_UNKNOWN) {
        holder->silent = true; /* it can't know whether it has the lock */
    } else if (result == SIM_DONE && ((const Etcdserverpb__TxnResponse *)message)->succeeded) {
        holder->all->locks_taken++;
        holder->has_lock = true;
        check_mutual_exclusion(holder);
    }
}

/* Creates the lock's first key if it doesn't exist, and possibly some more. */
static void take_lock(struct sim_holder *holder)
{
    char keys[LOCK_KEYS_MAX][SIM_CHANGE_KEY_BYTES_MAX], value[24];
    Etcdserverpb__PutRequest puts[LOCK_KEYS_MAX];
    Etcdserverpb__RequestOp operations[LOCK_KEYS_MAX], *success[LOCK_KEYS_MAX];
    holder->lock = (unsigned)random_below(&holder->caller.random, holder->all->lock_count);
    size_t count = (size_t)random_between(&holder->caller.random, 1, LOCK_KEYS_MAX);
    snprintf(value, sizeof value, "%016llx", (unsigned long long)holder->lease);
    for (size_t i = 0; i < count; i++) {
        snprintf(keys[i], sizeof keys[i], i == 0 ? SIM_HOLDERS_PREFIX "%u" : SIM_HOLDERS_PREFIX "%u/%zu", holder->lock,
                 i);
        puts[i] = (Etcdserverpb__PutRequest)ETCDSERVERPB__PUT_REQUEST__INIT;
        puts[i].key = proto_binary(bytes_of_string(keys[i]));
        puts[i].value = proto_binary(bytes_of_string(value));
        puts[i].lease = (int64_t)holder->lease;
        operations[i] = (Etcdserverpb__RequestOp)ETCDSERVERPB__REQUEST_OP__INIT;
        operations[i].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        operations[i].request_put = &puts[i];
        success[i] = &operations[i];
    }
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT, *compares = &compare;
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
    compare.key = puts[0].key;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.n_compare = 1;
    txn.compare = &compares;
    txn.n_success = count;
    txn.success = success;
    send_request(holder, ETCD_TXN, &txn.base, on_lock_response);
}

static void on_revoke_response(void *user, const ProtobufCMessage *message, const struct client_outcome *outcome)
{
    outcome_of(user, "revoking", ERR_LEASE_NOT_FOUND, message, outcome);
}

static void release_lease(struct sim_holder *holder)
{
    stop_renewing(holder);
    holder->silent = true;
    if (random_chance(&holder->caller.random, 600)) return;
    holder->protected_until = 0;
    if (holder->all->use_rest) {
        rest_send(holder, on_rest_lease_use, TIMEOUT, "DELETE", "/v1/leases/%" PRIu64, holder->lease);
        return;
    }

    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = (int64_t)holder->lease;
    send_request(holder, ETCD_LEASE_REVOKE, &request.base, on_revoke_response);
}

static void on_grant_response(void *user, const ProtobufCMessage *message, const struct client_outcome *outcome)
{
    struct sim_holder *holder = user;
    const Etcdserverpb__LeaseGrantResponse *response = (const Etcdserverpb__LeaseGrantResponse *)message;
    if (outcome_of(holder, "a lease", ERR_OK, message, outcome) != SIM_DONE || response == NULL) return;
    begin_lease(holder, (uint64_t)response->id, response->ttl);
}

static void request_lease(struct sim_holder *holder)
{
    struct random *random = &holder->caller.random;
    stop_renewing(holder);
    holder->lease = 0;
    holder->silent = holder->has_lock = false;
    holder->lazy = random_chance(random, 400);
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    /* Longer leases have their remaining time checkpointed. */
    request.ttl = random_chance(random, 300) ? (int64_t)random_between(random, 10, SIM_HOLDERS_TTL_MAX_S)
                                             : (int64_t)random_between(random, 1, 5);
    if (holder->all->use_rest) {
        rest_send(holder, on_rest_grant, TIMEOUT, "POST", "/v1/leases?ttl=%" PRId64, request.ttl);
    } else {
        send_request(holder, ETCD_LEASE_GRANT, &request.base, on_grant_response);
    }
}

/* ---- lifecycle ---- */

static void holder_step(struct sim_caller *caller)
{
    struct sim_holder *holder = CONTAINER_OF(caller, struct sim_holder, caller);
    time_ns now = holder->all->world->now;
    if (!holder->all->active) return;
    time_ns pause = holder->lease != 0 ? holder->ttl_s * TIME_NS_PER_S / 2 : TIME_NS_PER_S;
    if (holder->in_flight) {
        pause = TIME_NS_PER_S / 2;
    } else if (holder->lease == 0) {
        request_lease(holder);
        pause = TIME_NS_PER_S / 5;
    } else if (holder->silent) {
        holder->ends_at = 0;
        if (now >= holder->protected_until) request_lease(holder);
    } else if (now >= holder->ends_at) {
        release_lease(holder);
    } else if (holder->all->use_rest) {
        rest_use_lease(holder);
        if (!holder->lazy) pause = TIME_NS_PER_S / 10;
    } else if (!holder->has_lock) {
        take_lock(holder);
    }
    if (holder->lease != 0 && !holder->silent) renew(holder);
    /* Some holders renew in time. Others renew late, or just when the lease expires. */
    if (holder->lazy && holder->lease != 0 && !holder->silent && random_chance(&caller->random, 300)) {
        time_ns around = sim_up_to(&caller->random, 40 * TIME_NS_PER_MS);
        sim_caller_schedule(caller, holder->ttl_s * TIME_NS_PER_S + around);
        return;
    }
    if (holder->lazy) pause += pause / 2;
    sim_caller_schedule(caller, pause / 5 + (time_ns)random_below(&caller->random, (uint64_t)pause));
}

void sim_holders_init(struct sim_holders *holders, struct sim_world *world, struct sim_net *network,
                      struct sim_checker *checker, unsigned process, unsigned count,
                      const struct client_endpoint *endpoints, uint32_t endpoint_count)
{
    struct random random;
    sim_world_random(world, "holders with REST", 0, &random);
    *holders = (struct sim_holders){
        .world = world, .checker = checker, .count = count, .use_rest = random_chance(&random, REST_PER_MILLE)};
    for (unsigned i = 0; i < count; i++) {
        struct sim_holder *holder = &holders->holders[i];
        holder->all = holders;
        sim_caller_init(&holder->caller, world, network, process + i, endpoints, endpoint_count, holder_step);
        struct sim_caller *caller = &holder->caller;
        uint32_t first = (uint32_t)random_below(&random, endpoint_count);
        sim_rest_init(&holder->requests, caller->net, &caller->loop.loop, endpoints, endpoint_count, first);
        sim_rest_init(&holder->keepalives, caller->net, &caller->loop.loop, endpoints, endpoint_count, first);
        if (holders->use_rest) caller->poll = rest_poll;
    }
    holders->lock_count = count / 2 + 1;
}

void sim_holders_free(struct sim_holders *holders)
{
    for (unsigned i = 0; i < holders->count; i++) {
        sim_rest_free(&holders->holders[i].requests);
        sim_rest_free(&holders->holders[i].keepalives);
        sim_caller_free(&holders->holders[i].caller);
        arena_free(&holders->holders[i].arena);
    }
}

void sim_holders_set_user(struct sim_holders *holders, const char *name, const char *password)
{
    for (unsigned i = 0; i < holders->count; i++) {
        client_set_user(holders->holders[i].caller.client, name, password);
        sim_rest_set_user(&holders->holders[i].requests, name, password);
        sim_rest_set_user(&holders->holders[i].keepalives, name, password);
    }
}

void sim_holders_run(struct sim_holders *holders)
{
    holders->active = true;
    for (unsigned i = 0; i < holders->count; i++) sim_caller_schedule(&holders->holders[i].caller, 0);
}

void sim_holders_quiet(struct sim_holders *holders)
{
    holders->active = false;
    for (unsigned i = 0; i < holders->count; i++) stop_renewing(&holders->holders[i]);
}

void sim_holders_restart(struct sim_holders *holders)
{
    for (unsigned i = 0; i < holders->count; i++) {
        holders->holders[i].lease = 0;
        holders->holders[i].has_lock = false;
    }
}
