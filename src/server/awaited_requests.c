#include "server/awaited_requests.h"

#include "api/audit/audit.h"
#include "base/check.h"
#include "base/mem.h"

/* A request number has the slot index in its low bits, and the slot's generation above them. Generations start at 1,
   so the number is never 0. RECHECK_BIT marks the read barrier after which a request is authorized again (struct
   recheck). */
#define SLOT_BITS 31u
#define SLOT_MASK ((1u << SLOT_BITS) - 1)
#define GENERATION_MASK ((1ull << (63 - SLOT_BITS)) - 1)
#define RECHECK_BIT (UINT64_C(1) << 63)
#define NONE UINT32_MAX

/* The memory limit for requests that wait to be authorized again (struct recheck). It is divided among the clients
   (base/shares.h). If a client has used up its share, its denied requests fail without the second check. */
#define RECHECK_BYTES_MAX (16u * 1024 * 1024)

/* The memory limit for delayed proposals. Beyond it, a proposal is submitted at once. */
#define DELAYED_BYTES_MAX (4u * 1024 * 1024)

struct request_slot {
    struct pending *pending; /* NULL if the slot is free */
    uint64_t generation;     /* starts at 1 */
    uint32_t next_free;
};

/* A request that will be authorized again after a read barrier, when this node's copy of the users is up to date. */
struct recheck {
    TAILQ_ENTRY(recheck) in_requests;
    uint64_t number;
    struct awaited_request request;
};

/* A proposal with `follows_previous`. It outlives its call, as does the proposal that it waits for. */
struct follower {
    TAILQ_ENTRY(follower) in_requests;
    uint64_t number, previous_number;
    struct buffer user_name; /* see permissions_note_user */
    struct awaited_request request;
};

/* A proposal with `is_delayed`. It outlives its call. */
struct delayed_proposal {
    TAILQ_ENTRY(delayed_proposal) in_requests;
    uint64_t number;
    time_ns due_at;
    size_t bytes;
    struct buffer user_name; /* see permissions_note_user */
    struct awaited_request request;
};

/* A password that is being hashed for a client that has left. Without this record, a client that gives up and retries
   would cause load without showing in `coracle top`. */
struct abandoned_hash {
    LIST_ENTRY(abandoned_hash) in_requests;
    uint64_t number;
    struct load_client *client;
};

void awaited_requests_init(struct awaited_requests *requests, struct api *api, awaited_requests_handler submit,
                           void *user)
{
    *requests = (struct awaited_requests){.api = api, .submit = submit, .user = user, .first_free = NONE};
    TAILQ_INIT(&requests->rechecks);
    TAILQ_INIT(&requests->followers);
    TAILQ_INIT(&requests->delayed);
    TAILQ_INIT(&requests->sleepers);
    scheduler_init(&requests->scheduler);
}

/* ---- sleeping ---- */

/* Clients tend to wait equally long, so the search from the end is usually over at once. */
static void begin_sleep(struct awaited_requests *requests, struct pending *pending, time_ns time)
{
    timer_set(&pending->wakeup, loop_now(requests->loop) + time);
    struct pending *earlier = TAILQ_LAST(&requests->sleepers, sleepers);
    for (; earlier != NULL && earlier->wakeup.at > pending->wakeup.at; work_add(WORK_KEY_VISIT))
        earlier = TAILQ_PREV(earlier, sleepers, in_sleepers);

    if (earlier != NULL) {
        TAILQ_INSERT_AFTER(&requests->sleepers, earlier, pending, in_sleepers);
    } else {
        TAILQ_INSERT_HEAD(&requests->sleepers, pending, in_sleepers);
    }
}

static void end_sleep(struct awaited_requests *requests, struct pending *pending)
{
    TAILQ_REMOVE(&requests->sleepers, pending, in_sleepers);
    timer_stop(&pending->wakeup);
}

static time_ns next_wakeup(const struct awaited_requests *requests)
{
    return TAILQ_EMPTY(&requests->sleepers) ? TIME_NS_NEVER : TAILQ_FIRST(&requests->sleepers)->wakeup.at;
}

static void wake_sleepers(struct awaited_requests *requests, time_ns now)
{
    while (next_wakeup(requests) <= now) {
        struct pending *pending = TAILQ_FIRST(&requests->sleepers);
        end_sleep(requests, pending);
        scheduler_postpone(&requests->scheduler, pending->flow, &(struct kv_result){.request = pending->number});
    }
}

/* ---- numbers ---- */

static void grow_request_slots(struct awaited_requests *requests)
{
    uint32_t old = requests->capacity, capacity = old == 0 ? 64 : 2 * old;
    CHECK(capacity <= SLOT_MASK);
    requests->slots = mem_realloc(requests->slots, capacity * sizeof requests->slots[0]);
    for (uint32_t i = old; i < capacity; i++) {
        requests->slots[i] = (struct request_slot){.next_free = i + 1 < capacity ? i + 1 : NONE};
    }
    requests->capacity = capacity;
    requests->first_free = old;
}

static uint64_t allocate_request_number(struct awaited_requests *requests, struct pending *pending)
{
    if (requests->count == requests->capacity) grow_request_slots(requests);
    uint32_t number = requests->first_free;
    struct request_slot *slot = &requests->slots[number];
    requests->first_free = slot->next_free;
    requests->count++;
    slot->pending = pending;
    slot->generation = slot->generation == GENERATION_MASK ? 1 : slot->generation + 1;
    return slot->generation << SLOT_BITS | number;
}

static void cancel_hash(struct awaited_requests *requests, struct pending *pending)
{
    if (requests->passwords != NULL && passwords_cancel(requests->passwords, pending->number)) {
        api_count_rejection(requests->api, pending->load, LIMIT_LOGINS);
        if (pending->hashed_for != NULL) load_client_unref(pending->hashed_for);
    } else if (pending->hashed_for != NULL) {
        struct abandoned_hash *hash = mem_alloc(sizeof *hash);
        *hash = (struct abandoned_hash){.number = pending->number, .client = pending->hashed_for};
        LIST_INSERT_HEAD(&requests->abandoned_hashes, hash, in_requests);
    }
    pending->hashed_for = NULL;
    pending->hash_out = NULL;
}

static void free_abandoned_hash(struct abandoned_hash *hash)
{
    LIST_REMOVE(hash, in_requests);
    load_client_unref(hash->client);
    mem_free(hash);
}

void awaited_requests_cancel(struct awaited_requests *requests, struct pending *pending)
{
    if (pending->number == 0) return;
    uint32_t number = (uint32_t)(pending->number & SLOT_MASK);
    struct request_slot *slot = &requests->slots[number];
    CHECK(slot->pending == pending);
    if (pending->is_password) cancel_hash(requests, pending);
    if (pending->wakeup.is_set) end_sleep(requests, pending);
    slot->pending = NULL;
    slot->next_free = requests->first_free;
    requests->first_free = number;
    requests->count--;
    pending->number = 0;
}

static struct pending *find_pending_request(const struct awaited_requests *requests, uint64_t number)
{
    uint32_t slot = (uint32_t)(number & SLOT_MASK);
    struct pending *pending = slot < requests->capacity ? requests->slots[slot].pending : NULL;
    return pending != NULL && pending->number == number ? pending : NULL;
}

/* ---- permissions ---- */

/* Authorizes the request. Reads always pass, because they are authorized when the response is built. For a proposal,
   replaces the command with an entry that also identifies the caller. If `quiet` is set, a denial isn't logged. */
static enum error authorize_request(const struct api *api, struct awaited_request *request, bool quiet)
{
    if (api->kv == NULL) return ERR_OK;
    struct users *users = kv_users(api->kv);
    struct caller caller = request->caller;
    caller.quiet = quiet;
    switch (request->wait) {
    case API_PROPOSE:
        return kv_prepare_proposal(api->kv, &caller, &request->propose.command, &request->propose.work);
    case API_SNAPSHOT:
        return permissions_check_read_all(users, &caller);
    case API_MOVE_LEADER:
        return permissions_check_admin(users, &caller);
    case API_LEASE_RENEW: {
        const struct lease *lease = store_lease_find(kv_store(api->kv), request->lease_renew.id);
        return permissions_check_lease_write(users, &caller, lease);
    }
    case API_LEASE_TIME:
        return permissions_identify(users, &caller);
    default:
        return ERR_OK;
    }
}

static size_t bytes_of_recheck(const struct recheck *recheck)
{
    if (recheck->request.wait != API_PROPOSE) return sizeof *recheck;
    return sizeof *recheck + entry_payload_bytes(recheck->request.propose.command).size;
}

/* Removes and frees the recheck. Returns its request. */
static struct awaited_request end_recheck(struct awaited_requests *requests, struct recheck *recheck)
{
    struct awaited_request request = recheck->request;
    TAILQ_REMOVE(&requests->rechecks, recheck, in_requests);
    shares_release(&requests->recheck_shares, caller_owner(&request.caller), bytes_of_recheck(recheck));
    mem_free(recheck);
    return request;
}

static enum error reject_awaited_request(const struct awaited_request *request, enum error error)
{
    if (request->wait == API_PROPOSE) entry_unref(request->propose.command);
    return error;
}

static enum error begin_recheck(struct awaited_requests *requests, uint64_t number,
                                const struct awaited_request *request)
{
    struct recheck *recheck = mem_alloc_zero(sizeof *recheck);
    recheck->number = number;
    recheck->request = *request;
    shares_charge(&requests->recheck_shares, caller_owner(&request->caller), bytes_of_recheck(recheck));
    TAILQ_INSERT_TAIL(&requests->rechecks, recheck, in_requests);
    struct awaited_request barrier = {.wait = API_READ, .caller = request->caller, .deadline = request->deadline};
    enum error error = requests->submit(requests->user, number | RECHECK_BIT, &barrier);
    if (error == ERR_OK) return ERR_OK;
    end_recheck(requests, recheck);
    return reject_awaited_request(request, error);
}

/* Authorizes a request again after its read barrier has completed. On entry, *result is the barrier's result. Returns
   false if the request was submitted. Returns true if the request failed; *result then has the request's error. */
static bool finish_recheck(struct awaited_requests *requests, struct kv_result *result)
{
    struct recheck *recheck;
    result->request &= ~RECHECK_BIT;
    TAILQ_FOREACH (recheck, &requests->rechecks, in_requests) {
        if (recheck->number == result->request) break;
    }
    CHECK(recheck != NULL);
    struct awaited_request request = end_recheck(requests, recheck);
    if (result->error == ERR_OK) result->error = authorize_request(requests->api, &request, false);
    if (result->error != ERR_OK) {
        reject_awaited_request(&request, result->error);
    } else {
        result->error = requests->submit(requests->user, result->request, &request);
    }
    if (result->error != ERR_OK) audit_not_proposed(requests->api->audit, result->request, result->error);
    return result->error != ERR_OK;
}

/* ---- submitting and completing requests ---- */

/* Authorizes a request and submits it, possibly after a read barrier. Returns an error if the request is rejected
   immediately. */
static enum error check_and_submit(struct awaited_requests *requests, uint64_t number, struct awaited_request *request)
{
    bool is_carried_out_here = request->wait == API_SNAPSHOT || request->wait == API_MOVE_LEADER;
    enum error error = authorize_request(requests->api, request, true);
    if (error == ERR_OK && !is_carried_out_here) return requests->submit(requests->user, number, request);
    uint64_t owner = caller_owner(&request->caller);
    if (error == ERR_OK ||
        (error == ERR_DENIED && shares_allow(&requests->recheck_shares, owner, 0, RECHECK_BYTES_MAX))) {
        return begin_recheck(requests, number, request);
    }
    /* Reject now, instead of authorizing again after a read barrier. Unauthenticated callers must not be able to
       trigger a barrier, and other callers may have only their share of requests waiting for one. */
    return reject_awaited_request(request, error);
}

/* Submits a cleanup that has waited, during which its user may have got another password. */
static enum error submit_cleanup(struct awaited_requests *requests, uint64_t number, struct awaited_request *request,
                                 const struct buffer *user_name)
{
    permissions_follow_user(kv_users(requests->api->kv), buffer_bytes(user_name), &request->caller);
    return check_and_submit(requests, number, request);
}

/* Returns false if the proposal can't be delayed. Otherwise takes ownership of its command. */
static bool delay_proposal(struct awaited_requests *requests, uint64_t number, const struct awaited_request *request)
{
    size_t bytes = sizeof(struct delayed_proposal) + entry_payload_bytes(request->propose.command).size;
    if (requests->api->host->shutting_down || requests->delayed_bytes + bytes > DELAYED_BYTES_MAX) return false;

    struct delayed_proposal *delayed = mem_alloc(sizeof *delayed);
    *delayed = (struct delayed_proposal){
        .number = number, .due_at = loop_now(requests->loop) + API_PROPOSAL_DELAY, .bytes = bytes, .request = *request};
    permissions_note_user(kv_users(requests->api->kv), &request->caller, &delayed->user_name);
    TAILQ_INSERT_TAIL(&requests->delayed, delayed, in_requests);
    requests->delayed_bytes += bytes;
    return true;
}

static void submit_first_delayed(struct awaited_requests *requests)
{
    struct delayed_proposal *delayed = TAILQ_FIRST(&requests->delayed);
    TAILQ_REMOVE(&requests->delayed, delayed, in_requests);
    requests->delayed_bytes -= delayed->bytes;

    enum error error = submit_cleanup(requests, delayed->number, &delayed->request, &delayed->user_name);
    if (error != ERR_OK) audit_not_proposed(requests->api->audit, delayed->number, error);
    buffer_free(&delayed->user_name);
    mem_free(delayed);
}

static time_ns next_delayed_at(const struct awaited_requests *requests)
{
    return TAILQ_EMPTY(&requests->delayed) ? TIME_NS_NEVER : TAILQ_FIRST(&requests->delayed)->due_at;
}

time_ns awaited_requests_deadline(const struct awaited_requests *requests)
{
    return time_earlier(next_wakeup(requests), next_delayed_at(requests));
}

void awaited_requests_wake(struct awaited_requests *requests, time_ns now)
{
    wake_sleepers(requests, now);
    while (next_delayed_at(requests) <= now) submit_first_delayed(requests);
}

void awaited_requests_end_delays(struct awaited_requests *requests)
{
    while (!TAILQ_EMPTY(&requests->delayed)) submit_first_delayed(requests);
}

/* Like check_and_submit, for a proposal. Keeps `last` up to date, unless that is NULL. */
static enum error submit_proposal(struct awaited_requests *requests, uint64_t number, struct awaited_request *request,
                                  struct last_proposal *last)
{
    if (request->propose.is_delayed && delay_proposal(requests, number, request)) return ERR_OK;
    if (last == NULL) return check_and_submit(requests, number, request);
    if (request->propose.follows_previous && last->number != 0) {
        struct follower *follower = mem_alloc(sizeof *follower);
        *follower = (struct follower){.number = number, .previous_number = last->number, .request = *request};
        permissions_note_user(kv_users(requests->api->kv), &request->caller, &follower->user_name);
        TAILQ_INSERT_TAIL(&requests->followers, follower, in_requests);
        return ERR_OK;
    }
    if (request->propose.follows_previous && !last->has_succeeded)
        return reject_awaited_request(request, ERR_PRECONDITION);
    if (request->propose.follows_previous) api_follow_revision(request, last->revision);

    enum error error = check_and_submit(requests, number, request);
    *last = (struct last_proposal){.number = error == ERR_OK ? number : 0};
    return error;
}

/* Submits or drops the proposal that waits for this result, if there is one. */
static void release_follower(struct awaited_requests *requests, const struct kv_result *result)
{
    struct follower *follower = TAILQ_FIRST(&requests->followers);
    while (follower != NULL && follower->previous_number != result->request)
        follower = TAILQ_NEXT(follower, in_requests);
    if (follower == NULL) return;

    TAILQ_REMOVE(&requests->followers, follower, in_requests);
    if (result->error == ERR_OK) api_follow_revision(&follower->request, result->revision);
    enum error error = result->error == ERR_OK
                           ? submit_cleanup(requests, follower->number, &follower->request, &follower->user_name)
                           : reject_awaited_request(&follower->request, ERR_PRECONDITION);
    if (error != ERR_OK) audit_not_proposed(requests->api->audit, follower->number, error);
    buffer_free(&follower->user_name);
    mem_free(follower);
}

/* Counts what an accepted request costs outside its call. */
static void count_submitted(const struct awaited_requests *requests, struct pending *pending,
                            const struct awaited_request *request, uint64_t entry_bytes)
{
    struct load_call *load = pending->load;
    if (load == NULL || request->wait == API_YIELD) return;
    if (pending->is_password) {
        pending->hashed_for = load_client_ref(load->client);
        return;
    }
    if (request->wait == API_PROPOSE) {
        load_count_write(load, entry_bytes, request->propose.work);
    } else {
        load_count(load, LOAD_ROUNDS, 1);
    }
    load_enter_phase(load, LOAD_IN_CONSENSUS, loop_now(requests->loop));
}

void awaited_requests_submit(struct awaited_requests *requests, struct pending *pending,
                             const struct awaited_request *request)
{
    CHECK(pending->number == 0 && pending->on_result != NULL);
    CHECK(request->wait != API_DONE && request->wait != API_STREAM);
    uint64_t number = pending->number = allocate_request_number(requests, pending);
    pending->key = request->wait == API_READ ? request->read.prefetch_key : bytes_of(NULL, 0);
    pending->load = request->caller.load;
    pending->is_password = request->wait == API_HASH_PASSWORD || request->wait == API_CHECK_PASSWORD;
    if (request->wait == API_HASH_PASSWORD) pending->hash_out = request->hash_password.hash_out;
    pending->needs_store = !pending->is_password && request->wait != API_LEASE_RENEW;
    if (request->wait == API_SLEEP) {
        begin_sleep(requests, pending, request->sleep.time);
        return;
    }

    struct kv_result now = {.request = number};
    struct awaited_request own = *request;
    own.caller.audit = NULL; /* the request might outlive the client call, which these three belong to */
    own.caller.load = NULL;
    own.caller.common_name = NULL;
    uint64_t entry_bytes = 0;
    if (request->wait == API_PROPOSE) {
        entry_bytes = request->propose.command->record_bytes; /* the log may free the entry at once */
        audit_proposed(request->caller.audit, number, request->propose.command);
        now.error = submit_proposal(requests, number, &own, pending->last_proposal);
    } else if (request->wait != API_YIELD) {
        now.error = check_and_submit(requests, number, &own);
    }
    if (now.error == ERR_OK) count_submitted(requests, pending, &own, entry_bytes);
    if (now.error != ERR_OK) audit_not_proposed(requests->api->audit, number, now.error);
    if (request->wait == API_YIELD || now.error != ERR_OK) {
        scheduler_postpone(&requests->scheduler, pending->flow, &now);
    }
}

void awaited_requests_prefetch(const struct awaited_requests *requests, const struct kv_result *results, uint32_t count)
{
    struct bytes keys[STORE_PREFETCH_MAX];
    unsigned key_count = 0;
    CHECK(count <= STORE_PREFETCH_MAX);
    for (uint32_t i = 0; i < count; i++) {
        const struct pending *pending = find_pending_request(requests, results[i].request);
        if (pending != NULL && pending->key.size > 0) keys[key_count++] = pending->key;
        if (pending != NULL && pending->load != NULL) load_call_prefetch(pending->load);
    }
    if (key_count > 1) store_prefetch(kv_store(requests->api->kv), keys, key_count);
}

static void count_if_at_limit(const struct api *api, const struct pending *pending, enum error error)
{
    const struct load_call *sender = pending->load;
    if (error == ERR_OVERLOADED) api_count_rejection(api, sender, pending->is_password ? LIMIT_LOGINS : LIMIT_REQUESTS);
    if (error == ERR_TOO_MANY_LEASES) api_count_rejection(api, sender, LIMIT_LEASES);
    if (error == ERR_QUOTA) api_count_rejection(api, sender, LIMIT_QUOTA);
    if (error == ERR_PREFIX_QUOTA) api_count_rejection(api, sender, LIMIT_PREFIX_QUOTA);
    if (error == ERR_NO_MEMORY) api_count_rejection(api, sender, LIMIT_MEMORY_FULL);
    if (error == ERR_NO_SPACE) api_count_rejection(api, sender, LIMIT_DISK_FULL);
}

static void deliver_pending_result(struct awaited_requests *requests, struct pending *pending,
                                   const struct kv_result *result)
{
    struct flow *flow = pending->flow;
    uint64_t begun = scheduler_work(&requests->scheduler);
    work_add(WORK_REQUEST);
    /* A call continues after a success by reading the store, so it must fail if the store has been released. The error
       is a timeout, because the call's command may have been applied. */
    const struct kv_result timeout = {.request = result->request, .error = ERR_TIMEOUT};
    const struct api *api = requests->api;
    if (result->error == ERR_OK && pending->needs_store && api->kv != NULL && !api_has_store(api)) result = &timeout;
    if (result->error != ERR_OK) count_if_at_limit(api, pending, result->error);
    awaited_requests_cancel(requests, pending);
    pending->on_result(pending, result);
    scheduler_charge(&requests->scheduler, flow, begun);
}

static void count_hash_time(struct awaited_requests *requests, uint64_t number, time_ns cpu_time)
{
    struct pending *pending = find_pending_request(requests, number);
    if (pending != NULL && pending->hashed_for != NULL) {
        load_count_cpu(requests->api->load, pending->hashed_for, LOAD_PASSWORD, cpu_time);
        load_client_unref(pending->hashed_for);
        pending->hashed_for = NULL;
        return;
    }

    struct abandoned_hash *hash = LIST_FIRST(&requests->abandoned_hashes);
    while (hash != NULL && hash->number != number) hash = LIST_NEXT(hash, in_requests);
    if (hash == NULL) return;
    load_count_cpu(requests->api->load, hash->client, LOAD_PASSWORD, cpu_time);
    free_abandoned_hash(hash);
}

void awaited_requests_complete(struct awaited_requests *requests, struct kv_result *result)
{
    if (result->request & RECHECK_BIT && !finish_recheck(requests, result)) return;
    struct pending *pending = find_pending_request(requests, result->request);
    if (pending == NULL) {
        release_follower(requests, result);
        return;
    }
    if (pending->last_proposal != NULL && pending->last_proposal->number == result->request)
        *pending->last_proposal =
            (struct last_proposal){.has_succeeded = result->error == ERR_OK, .revision = result->revision};
    if (pending->load != NULL) load_enter_phase(pending->load, LOAD_IN_QUEUE, loop_now(requests->loop));
    load_count(pending->load, LOAD_KEYS_VISITED, result->count); /* those that a write replaced or deleted */
    if (scheduler_budget(&requests->scheduler, pending->flow) == 0) {
        scheduler_postpone(&requests->scheduler, pending->flow, result);
    } else {
        deliver_pending_result(requests, pending, result);
    }
}

void awaited_requests_complete_password(struct awaited_requests *requests, const struct password_result *result)
{
    count_hash_time(requests, result->request, result->cpu_time);

    /* Copy the hash now, because the scheduler might postpone the result. */
    const struct pending *pending = find_pending_request(requests, result->request);
    if (pending != NULL && pending->hash_out != NULL && result->error == ERR_OK)
        buffer_set(pending->hash_out, bytes_of_string(result->hash));

    awaited_requests_complete(requests, &(struct kv_result){.request = result->request, .error = result->error});
}

bool awaited_requests_complete_postponed(struct awaited_requests *requests)
{
    struct flow *flow;
    struct kv_result result;
    if (!scheduler_next(&requests->scheduler, &flow, &result)) return false;
    struct pending *pending = find_pending_request(requests, result.request);
    if (pending != NULL) deliver_pending_result(requests, pending, &result);
    kv_outcome_free(result.outcome);
    return true;
}

void awaited_requests_free(struct awaited_requests *requests)
{
    while (!TAILQ_EMPTY(&requests->rechecks)) {
        struct awaited_request request = end_recheck(requests, TAILQ_FIRST(&requests->rechecks));
        api_drop_awaited_request(&request);
    }
    for (struct follower *follower; (follower = TAILQ_FIRST(&requests->followers)) != NULL; mem_free(follower)) {
        TAILQ_REMOVE(&requests->followers, follower, in_requests);
        api_drop_awaited_request(&follower->request);
        buffer_free(&follower->user_name);
    }
    for (struct delayed_proposal *delayed; (delayed = TAILQ_FIRST(&requests->delayed)) != NULL; mem_free(delayed)) {
        TAILQ_REMOVE(&requests->delayed, delayed, in_requests);
        api_drop_awaited_request(&delayed->request);
        buffer_free(&delayed->user_name);
    }
    while (!LIST_EMPTY(&requests->abandoned_hashes)) free_abandoned_hash(LIST_FIRST(&requests->abandoned_hashes));
    shares_free(&requests->recheck_shares);
    mem_free(requests->slots);
    requests->slots = NULL;
}

/* ---- groups ---- */

struct grouped_request {
    struct pending pending;
    struct request_group *group;
    uint64_t tag;
    LIST_ENTRY(grouped_request) in_group;
};

static void leave_group(struct grouped_request *grouped)
{
    LIST_REMOVE(grouped, in_group);
    mem_free(grouped);
}

static void request_group_on_result(struct pending *pending, const struct kv_result *result)
{
    struct grouped_request *grouped = CONTAINER_OF(pending, struct grouped_request, pending);
    struct request_group *group = grouped->group;
    uint64_t tag = grouped->tag;
    leave_group(grouped);
    group->on_result(group->user, tag, result); /* this might free the group */
}

void request_group_submit(struct request_group *group, const struct awaited_request *request)
{
    struct grouped_request *grouped = mem_alloc_zero(sizeof *grouped);
    grouped->pending.on_result = request_group_on_result;
    grouped->pending.flow = group->flow;
    grouped->pending.last_proposal = &group->last_proposal;
    grouped->group = group;
    grouped->tag = request->tag;
    LIST_INSERT_HEAD(&group->in_flight, grouped, in_group);
    awaited_requests_submit(group->requests, &grouped->pending, request);
}

void request_group_cancel(struct request_group *group)
{
    while (!LIST_EMPTY(&group->in_flight)) {
        struct grouped_request *grouped = LIST_FIRST(&group->in_flight);
        awaited_requests_cancel(group->requests, &grouped->pending);
        leave_group(grouped);
    }
}
