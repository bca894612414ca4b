#include "test/sim/clients/sim_holders.h"

#include <stdio.h>
#include <string.h>

#include "test/sim/clients/sim_kv_client.h"

#define TIMEOUT (3 * TIME_NS_PER_S)
/* The rates of two clocks differ by at most 2 * SIM_DRIFT_PPM_MAX. */
#define DRIFT_SHARE 500
#define LOCK_KEYS_MAX 3u
/* The longest time that a lease is renewed, in TTLs. */
#define TTLS_HELD_MAX 8u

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

static void check_mutual_exclusion(const struct sim_holder *holder)
{
    const struct sim_holders *all = holder->all;
    time_ns now = all->world->now;
    if (!holder->has_lock || holder->protected_until <= now) return;
    for (unsigned i = 0; i < all->count; i++) {
        const struct sim_holder *other = &all->holders[i];
        if (other == holder || !other->has_lock || other->lock != holder->lock || other->protected_until <= now)
            continue;
        sim_checker_violated(all->checker, "client-%u and client-%u hold lock %u at the same time",
                             holder->caller.process - SIM_NODES_MAX + 1, other->caller.process - SIM_NODES_MAX + 1,
                             holder->lock);
    }
}

void sim_holders_check_change(struct sim_holders *holders, const struct sim_change *change)
{
    if (!sim_change_deletes(change) || change->before.lease == 0) return;
    for (unsigned i = 0; i < holders->count; i++) {
        if (holders->holders[i].lease == change->before.lease) {
            check_lease_may_expire(&holders->holders[i], "its keys were deleted");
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

/* ---- renewals ---- */

static void lost_lease(struct sim_holder *holder, const char *how)
{
    check_lease_may_expire(holder, how);
    holder->lease = 0;
    holder->has_lock = false;
}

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

/* ---- requests ---- */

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
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = (int64_t)holder->lease;
    send_request(holder, ETCD_LEASE_REVOKE, &request.base, on_revoke_response);
}

static void on_grant_response(void *user, const ProtobufCMessage *message, const struct client_outcome *outcome)
{
    struct sim_holder *holder = user;
    const Etcdserverpb__LeaseGrantResponse *response = (const Etcdserverpb__LeaseGrantResponse *)message;
    if (outcome_of(holder, "a lease", ERR_OK, message, outcome) != SIM_DONE || response == NULL) return;
    holder->all->granted++;
    holder->lease = (uint64_t)response->id;
    holder->ttl_s = response->ttl;
    holder->protected_until = 0;
    extend_guarantee(holder, holder->sent_at);
    uint64_t hold_max = TTLS_HELD_MAX * (uint64_t)response->ttl * TIME_NS_PER_S;
    holder->ends_at = holder->all->world->now + (time_ns)random_below(&holder->caller.random, hold_max);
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
    send_request(holder, ETCD_LEASE_GRANT, &request.base, on_grant_response);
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
    *holders = (struct sim_holders){.world = world, .checker = checker, .count = count};
    for (unsigned i = 0; i < count; i++) {
        struct sim_holder *holder = &holders->holders[i];
        holder->all = holders;
        sim_caller_init(&holder->caller, world, network, process + i, endpoints, endpoint_count, holder_step);
    }
    holders->lock_count = count / 2 + 1;
}

void sim_holders_free(struct sim_holders *holders)
{
    for (unsigned i = 0; i < holders->count; i++) {
        sim_caller_free(&holders->holders[i].caller);
        arena_free(&holders->holders[i].arena);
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
