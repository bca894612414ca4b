/*
 * lease_requests.c - tracks lease renewals and time-to-live requests while they are in flight. lessor.h has the
 * overview.
 *
 * A member forwards its own clients' requests to the leader. After a request arrives, the leader confirms with a quorum
 * that it is still the leader (a *read barrier*), and only then serves the request. Both kinds of request are
 * idempotent, so one that may have been lost is resent until a reply arrives or its deadline passes. While there is no
 * leader, requests wait for one to be elected.
 */
#include <sys/param.h>

#include "base/probe.h"
#include "kv/kv_internal.h"

/* Indexes into the `values` of struct peer_machine_request, and of struct peer_machine_reply. */
enum { REQUEST_LEASE, REQUEST_RENEW /* 0 for time-to-live */, REQUEST_TIMEOUT_MS };
enum { RESPONSE_TTL, RESPONSE_GRANTED_TTL };

static struct lease_request *lease_request_find(struct lease_requests *requests, uint64_t sequence)
{
    if (sequence < requests->first_sequence + requests->head) return NULL;
    if (sequence >= requests->first_sequence + requests->count) return NULL;
    struct lease_request *request = &requests->items[sequence - requests->first_sequence];
    return request->state == LEASE_DONE ? NULL : request;
}

static uint64_t lease_request_sequence(const struct lease_requests *requests, const struct lease_request *request)
{
    return requests->first_sequence + (uint64_t)(request - requests->items);
}

static bool lease_request_awaits_apply(enum lease_request_state state)
{
    return state == LEASE_UNTIL_APPLIED || state == LEASE_UNTIL_RESET || state == LEASE_UNTIL_REVOKED;
}

static void lease_request_set_state(struct lease_requests *requests, struct lease_request *request,
                                    enum lease_request_state state)
{
    requests->awaiting_apply_count += lease_request_awaits_apply(state);
    requests->awaiting_apply_count -= lease_request_awaits_apply(request->state);
    request->state = state;
}

static void lease_requests_reserve(struct lease_requests *requests)
{
    bool is_full = requests->count == requests->capacity;
    if (requests->head == requests->count || (is_full && 2 * requests->head >= requests->count)) {
        uint32_t kept = requests->count - requests->head;
        if (kept > 0) {
            memmove(requests->items, requests->items + requests->head, kept * sizeof requests->items[0]);
        }
        requests->first_sequence += requests->head;
        requests->head = 0;
        requests->count = kept;
    }
    MEM_GROW(requests->items, requests->count, requests->capacity);
}

static struct lease_request *lease_request_insert(struct lease_requests *requests, const struct lease_request *request)
{
    bool empty = requests->own_count + requests->peer_count == 0;
    lease_requests_reserve(requests);
    if (empty || request->deadline < requests->deadline) requests->deadline = request->deadline;
    if (request->from == 0) {
        shares_charge(&requests->shares, request->owner, 1);
        requests->own_count++;
    } else {
        requests->peer_count++;
    }
    requests->items[requests->count] = *request;
    return &requests->items[requests->count++];
}

static void lease_request_remove(struct lease_requests *requests, struct lease_request *request)
{
    if (request->from == 0) {
        shares_release(&requests->shares, request->owner, 1);
        requests->own_count--;
    } else {
        requests->peer_count--;
    }
    lease_request_set_state(requests, request, LEASE_DONE);
    while (requests->head < requests->count && requests->items[requests->head].state == LEASE_DONE) requests->head++;
}

/* ---- responses ---- */

/* `rejected` is true if the request failed before it was served; `error` is then the reason. */
static void lease_request_reply_to_peer(struct kv *kv, const struct lease_request *request, bool rejected,
                                        enum error error, struct replog_effects *effects)
{
    struct raft_status status = replog_consensus(kv->replog);
    struct peer_message message = {.type = PEER_MACHINE_REPLY,
                                   .from = kv->replog_config->raft.self,
                                   .to = request->from,
                                   .machine_reply = {.incarnation = request->incarnation,
                                                     .sequence = request->peer_sequence,
                                                     .rejected = rejected,
                                                     .error = error}};
    if (!rejected) {
        message.term = status.term;
        message.machine_reply.applied = kv->time->applied;
        message.machine_reply.commit = status.commit;
        message.machine_reply.values[RESPONSE_TTL] = (uint64_t)request->ttl_s;
        message.machine_reply.values[RESPONSE_GRANTED_TTL] = (uint64_t)request->granted_ttl_s;
    }
    raft_effects_add_message(&effects->raft, &message);
}

/* Completes a request, with a result for a local client or a reply to the member that forwarded it. */
static void lease_request_finish(struct kv *kv, struct lease_request *request, bool rejected, enum error error,
                                 struct replog_effects *effects)
{
    if (rejected || error != ERR_OK) request->ttl_s = request->granted_ttl_s = 0;
    if (request->from == 0) {
        struct kv_result result = {.request = request->request,
                                   .error = error,
                                   .revision = store_current_revision(kv->store),
                                   .ttl_s = request->ttl_s,
                                   .granted_ttl_s = request->granted_ttl_s};
        kv_add_result(kv, &result);
    } else {
        lease_request_reply_to_peer(kv, request, rejected, error, effects);
    }
    lease_request_remove(&kv->lease_requests, request);
}

/* Completes a request whose lease was looked up. `error` is ERR_OK or ERR_LEASE_NOT_FOUND. */
static void lease_request_respond(struct kv *kv, struct lease_request *request, enum error error,
                                  struct replog_effects *effects)
{
    lease_request_finish(kv, request, false, error, effects);
}

static void lease_request_reject(struct kv *kv, struct lease_request *request, enum error error,
                                 struct replog_effects *effects)
{
    lease_request_finish(kv, request, true, error, effects);
}

/* ---- serving requests on the leader ---- */

static enum error lease_request_authorize(const struct kv *kv, const struct lease_request *request,
                                          const struct lease *lease)
{
    if (!request->renew || request->requester == 0) return ERR_OK;
    struct caller caller = kv_caller_of(request->requester);
    return permissions_check_lease_write(kv->users, &caller, lease);
}

static void lease_request_serve(struct kv *kv, struct lease_request *request, struct replog_effects *effects)
{
    struct lease *lease = store_lease_find(kv->store, request->lease);
    if (lease == NULL) {
        lease_request_respond(kv, request, ERR_LEASE_NOT_FOUND, effects);
        return;
    }
    enum error rejected = lease_request_authorize(kv, request, lease);
    if (rejected != ERR_OK) {
        lease_request_reject(kv, request, rejected, effects);
        return;
    }
    request->granted_ttl_s = lease->ttl_s;
    if (!request->renew) {
        request->ttl_s = lessor_left_s(kv, lease);
        lease_request_respond(kv, request, ERR_OK, effects);
        return;
    }
    request->ttl_s = lease->ttl_s;
    if (lessor_has_expired(kv, lease)) {
        PROBE(LEASE_RENEWED_TOO_LATE);
        lease_request_set_state(&kv->lease_requests, request, LEASE_UNTIL_REVOKED);
        return;
    }
    lessor_extend(kv, lease);
    if (lessor_needs_reset(kv, lease, &request->index)) {
        lease_request_set_state(&kv->lease_requests, request, LEASE_UNTIL_RESET);
        return;
    }
    kv->lessor.renewed++;
    lease_request_respond(kv, request, ERR_OK, effects);
}

/* Extends the lease as soon as a renewal arrives, before this member's leadership is confirmed. The renewal arrived in
   time, so the lease must not expire during the wait for that confirmation. */
static void lease_request_extend_early(struct kv *kv, const struct lease_request *request)
{
    if (!request->renew || !kv->lessor.leads) return;
    struct lease *lease = store_lease_find(kv->store, request->lease);
    if (lease == NULL || lessor_has_expired(kv, lease) || lease_request_authorize(kv, request, lease) != ERR_OK) return;
    lessor_extend(kv, lease);
}

/* ---- sending ---- */

static void lease_request_forward(struct kv *kv, struct lease_request *request, member_id leader,
                                  struct replog_effects *effects)
{
    time_ns latest = kv->time->now + kv->replog_config->forward_timeout;
    if (kv->replog_config->forward_timeout != 0 && request->deadline > latest) request->deadline = latest;
    if (request->deadline < kv->lease_requests.deadline) kv->lease_requests.deadline = request->deadline;
    time_ns left = request->deadline - kv->time->now, left_ms = left > 0 ? left / TIME_NS_PER_MS + 1 : 1;
    struct peer_message message = {
        .type = PEER_MACHINE_REQUEST,
        .from = kv->replog_config->raft.self,
        .to = leader,
        .machine_request = {
            .incarnation = kv->replog_config->incarnation,
            .sequence = lease_request_sequence(&kv->lease_requests, request),
            .requester = request->requester,
            .values = {request->lease, request->renew, left_ms < UINT32_MAX ? (uint32_t)left_ms : UINT32_MAX}}};
    raft_effects_add_message(&effects->raft, &message);
    lease_request_set_state(&kv->lease_requests, request, LEASE_FORWARDED);
}

static void lease_request_await_leader(struct kv *kv, struct lease_request *request)
{
    time_ns retry_at = kv->time->now + kv->replog_config->raft.heartbeat_interval;
    lease_request_set_state(&kv->lease_requests, request, LEASE_UNSENT);
    if (retry_at < timer_deadline(kv->lease_requests.retry)) timer_set(&kv->lease_requests.retry, retry_at);
}

static void lease_request_dispatch(struct kv *kv, struct lease_request *request, struct replog_effects *effects)
{
    struct raft_status status = replog_consensus(kv->replog);
    if (status.role == RAFT_LEADER) {
        lease_request_extend_early(kv, request);
        lease_request_set_state(&kv->lease_requests, request, LEASE_CONFIRMING);
        replog_check_leadership(kv->replog, lease_request_sequence(&kv->lease_requests, request), request->deadline);
    } else if (request->from != 0) {
        lease_request_reject(kv, request, ERR_NO_LEADER, effects);
    } else if (status.leader != 0) {
        lease_request_forward(kv, request, status.leader, effects);
    } else {
        lease_request_await_leader(kv, request);
    }
}

void lease_requests_add(void *machine, const struct replog_request *submitted, struct replog_effects *effects)
{
    struct kv *kv = machine;
    const struct kv_lease_request *payload = submitted->payload;
    const struct lease_requests *requests = &kv->lease_requests;
    uint32_t max = kv->replog_config->requests_max;
    if (requests->own_count >= max || !shares_allow(&requests->shares, submitted->owner, 1, max)) {
        kv_add_result(kv, &(struct kv_result){.request = submitted->id, .error = ERR_OVERLOADED});
        return;
    }
    struct lease_request request = {.state = LEASE_UNSENT,
                                    .renew = payload->renew,
                                    .waits_for_ready = submitted->waits_for_ready,
                                    .request = submitted->id,
                                    .owner = submitted->owner,
                                    .lease = payload->lease,
                                    .requester = submitted->requester,
                                    .deadline = submitted->deadline};
    lease_request_dispatch(kv, lease_request_insert(&kv->lease_requests, &request), effects);
}

void lease_requests_on_message(struct kv *kv, const struct peer_message *message, struct replog_effects *effects)
{
    const struct peer_machine_request *received = &message->machine_request;
    time_ns timeout = (time_ns)(uint32_t)received->values[REQUEST_TIMEOUT_MS] * TIME_NS_PER_MS;
    if (timeout > kv->replog_config->request_timeout) timeout = kv->replog_config->request_timeout;
    struct lease_request request = {.state = LEASE_UNSENT,
                                    .renew = received->values[REQUEST_RENEW] != 0,
                                    .from = message->from,
                                    .peer_sequence = received->sequence,
                                    .incarnation = received->incarnation,
                                    .lease = received->values[REQUEST_LEASE],
                                    .requester = received->requester,
                                    .deadline = kv->time->now + timeout};
    bool too_many = kv->lease_requests.peer_count >= kv->replog_config->requests_max;
    if (too_many || kv->time->diverged) {
        /* After ERR_NO_LEADER, the request waits on its own member, within its client's share, and is sent again. */
        lease_request_reply_to_peer(kv, &request, true, kv->time->diverged ? ERR_DIVERGED : ERR_NO_LEADER, effects);
        return;
    }
    lease_request_dispatch(kv, lease_request_insert(&kv->lease_requests, &request), effects);
}

void lease_requests_on_reply(struct kv *kv, const struct peer_message *message, struct replog_effects *effects)
{
    const struct peer_machine_reply *reply = &message->machine_reply;
    struct lease_requests *requests = &kv->lease_requests;
    struct lease_request *request = lease_request_find(requests, reply->sequence);
    if (request == NULL || request->from != 0 || reply->incarnation != kv->replog_config->incarnation) return;
    if (request->state != LEASE_FORWARDED && request->state != LEASE_UNSENT) return;
    enum error reason = reply->error < ERROR_COUNT ? reply->error : ERR_INTERNAL;
    if (reply->rejected) {
        /* ERR_NO_LEADER means that the member that received the request isn't the leader. Retry once a leader is
           known. */
        if (reason == ERR_NO_LEADER) {
            lease_request_await_leader(kv, request);
        } else {
            lease_request_reject(kv, request, reason == ERR_OK ? ERR_INTERNAL : reason, effects);
        }
        return;
    }
    request->error = reason == ERR_OK || reason == ERR_LEASE_NOT_FOUND ? reason : ERR_INTERNAL;
    request->ttl_s = (int64_t)reply->values[RESPONSE_TTL];
    request->granted_ttl_s = (int64_t)reply->values[RESPONSE_GRANTED_TTL];
    request->index = reply->applied;
    /* A successful renewal doesn't wait for entries, which may be stuck behind a slow link. */
    if (request->index <= kv->time->applied || (request->renew && request->error == ERR_OK)) {
        lease_request_respond(kv, request, request->error, effects);
    } else {
        lease_request_set_state(requests, request, LEASE_UNTIL_APPLIED);
    }
}

void lease_requests_leadership_checked(void *machine, uint64_t sequence, bool leads, struct replog_effects *effects)
{
    struct kv *kv = machine;
    struct lease_request *request = lease_request_find(&kv->lease_requests, sequence);
    if (request == NULL || request->state != LEASE_CONFIRMING) return;
    if (leads) {
        struct raft_status status = replog_consensus(kv->replog);
        lease_requests_track_leadership(kv, &status, effects);
    }
    if (leads && kv->lessor.leads) {
        lease_request_serve(kv, request, effects);
    } else {
        lease_request_dispatch(kv, request, effects);
    }
}

/* ---- events that affect all pending requests ---- */

static void lease_requests_dispatch_all(struct kv *kv, enum lease_request_state a, enum lease_request_state b,
                                        struct replog_effects *effects)
{
    struct lease_requests *requests = &kv->lease_requests;
    for (uint32_t i = requests->head; i < requests->count; i++) {
        struct lease_request *request = &requests->items[i];
        if (request->state == a || request->state == b) lease_request_dispatch(kv, request, effects);
    }
}

void lease_requests_resend(void *machine, struct replog_effects *effects)
{
    struct kv *kv = machine;
    lease_requests_dispatch_all(kv, LEASE_FORWARDED, LEASE_UNSENT, effects);
}

void lease_requests_deposed(void *machine, struct replog_effects *effects)
{
    struct kv *kv = machine;
    if (!kv->lessor.leads) return;
    lessor_stop(kv);
    lease_requests_dispatch_all(kv, LEASE_UNTIL_RESET, LEASE_UNTIL_REVOKED, effects);
}

void lease_requests_track_leadership(struct kv *kv, const struct raft_status *status, struct replog_effects *effects)
{
    if (lessor_is_deposed(kv, status)) lease_requests_deposed(kv, effects);
    lessor_try_start(kv, status);
}

void lease_requests_propose_resets(struct kv *kv, struct replog_effects *effects)
{
    struct lease_requests *requests = &kv->lease_requests;
    enum error error;
    if (!lessor_propose_resets(kv, &error, effects)) return;
    for (uint32_t i = requests->head; i < requests->count; i++) {
        struct lease_request *request = &requests->items[i];
        if (request->state != LEASE_UNTIL_RESET || request->index != 0) continue;
        if (error == ERR_OK) {
            request->index = kv->lessor.reset_index;
        } else if (error == ERR_NO_LEADER || error == ERR_OVERLOADED) { /* a leadership transfer, or a full log */
            lease_request_await_leader(kv, request);
        } else {
            lease_request_reject(kv, request, error, effects);
        }
    }
}

static void lease_request_after_reset(struct kv *kv, struct lease_request *request, struct replog_effects *effects)
{
    struct lease *lease = store_lease_find(kv->store, request->lease);
    if (lease != NULL && kv->lessor.checkpoint_applied < request->index) {
        /* The log entry that should have restored the lease's full TTL was committed, but was discarded as a duplicate.
           Retry the renewal, so that the entry is proposed again. */
        lease->checkpointed = true;
        lease_request_dispatch(kv, request, effects);
        return;
    }
    kv->lessor.renewed += lease != NULL;
    lease_request_respond(kv, request, lease == NULL ? ERR_LEASE_NOT_FOUND : ERR_OK, effects);
}

static void lease_request_after_revoke(struct kv *kv, struct lease_request *request, struct replog_effects *effects)
{
    const struct lease *lease = store_lease_find(kv->store, request->lease);
    /* Serve the request once the expired lease is gone. A lease that exists and hasn't expired is a new one that was
       granted with the same ID. */
    if (lease == NULL || !lessor_has_expired(kv, lease)) lease_request_serve(kv, request, effects);
}

void lease_requests_after_apply(struct kv *kv, struct replog_effects *effects)
{
    struct lease_requests *requests = &kv->lease_requests;
    if (requests->awaiting_apply_count == 0) return;
    for (uint32_t i = requests->head; i < requests->count; i++) {
        struct lease_request *request = &requests->items[i];
        bool applied = request->index != 0 && request->index <= kv->time->applied;
        if (request->state == LEASE_UNTIL_APPLIED && applied) {
            lease_request_respond(kv, request, request->error, effects);
        } else if (request->state == LEASE_UNTIL_RESET && applied) {
            lease_request_after_reset(kv, request, effects);
        } else if (request->state == LEASE_UNTIL_REVOKED) {
            lease_request_after_revoke(kv, request, effects);
        }
    }
}

/* Fails the requests whose deadline has passed. Requests that another member forwarded are dropped without a reply,
   because they have timed out on that member too. */
static void lease_requests_time_out(struct kv *kv, struct replog_effects *effects)
{
    struct lease_requests *requests = &kv->lease_requests;
    requests->deadline = TIME_NS_NEVER;
    for (uint32_t i = requests->head; i < requests->count; i++) {
        struct lease_request *request = &requests->items[i];
        if (request->state == LEASE_DONE) continue;
        if (request->deadline > kv->time->now) {
            if (request->deadline < requests->deadline) requests->deadline = request->deadline;
        } else if (request->from == 0) {
            lease_request_reject(kv, request, request->state == LEASE_UNSENT ? ERR_NO_LEADER : ERR_TIMEOUT, effects);
        } else {
            lease_request_remove(requests, request);
        }
    }
}

void lease_requests_expire(void *machine, struct replog_effects *effects)
{
    struct kv *kv = machine;
    struct lease_requests *requests = &kv->lease_requests;
    if (requests->own_count + requests->peer_count == 0) return;
    if (requests->deadline <= kv->time->now) lease_requests_time_out(kv, effects);
    if (!timer_has_expired(requests->retry, kv->time->now)) return;
    timer_stop(&requests->retry);
    lease_requests_dispatch_all(kv, LEASE_UNSENT, LEASE_UNSENT, effects);
}

void lease_requests_reject_all(void *machine, enum error error, struct replog_effects *effects)
{
    struct kv *kv = machine;
    struct lease_requests *requests = &kv->lease_requests;
    for (uint32_t i = requests->head; i < requests->count; i++) {
        struct lease_request *request = &requests->items[i];
        if (request->state == LEASE_DONE || replog_request_outlasts(request->waits_for_ready, error)) continue;
        lease_request_reject(kv, request, error, effects);
    }
}

time_ns lease_requests_deadline(const struct kv *kv)
{
    const struct lease_requests *requests = &kv->lease_requests;
    if (requests->own_count + requests->peer_count == 0) return TIME_NS_NEVER;
    return MIN(timer_deadline(requests->retry), requests->deadline);
}

void lease_requests_free(struct kv *kv)
{
    mem_free(kv->lease_requests.items);
    shares_free(&kv->lease_requests.shares);
}
