/* Scenarios with locks and elections: clients call, wait and lose leases, and the next client takes over. */
#include <stdio.h>

#include "../commands.h"
#include "../unit.h"
#include "api/etcd/etcd.h"
#include "api/etcd/queue_index.h"
#include "api/etcd/wait_queue.h"
#include "api/etcd/watch_service.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "base/random.h"
#include "base/work.h"
#include "fake_transport.h"
#include "fixture.h"
#include "proto/etcd/v3election.pb-c.h"
#include "proto/etcd/v3lock.pb-c.h"

#define CALLS 4u

static struct fixture fixture;
static struct fake_transport calls[CALLS];
static struct fake_transport *const first = &calls[0], *const second = &calls[1], *const third = &calls[2],
                                    *const observer = &calls[3];
static store_revision entered_at[CALLS];

static int open_fixture(void **state)
{
    (void)state;
    fixture_open(&fixture);
    memset(calls, 0, sizeof calls);
    return 0;
}

static int close_fixture(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < CALLS; i++) fake_transport_close(&calls[i]);
    fixture_close(&fixture);
    return 0;
}

/* ---- the log's part ---- */

static struct kv_result execute(const struct awaited_request *awaited_request)
{
    if (awaited_request->wait == API_PROPOSE) return fixture_apply(&fixture, awaited_request->propose.command);
    if (awaited_request->wait == API_YIELD) return (struct kv_result){.error = ERR_OK};
    assert_int_equal(awaited_request->wait, API_READ);
    return (struct kv_result){.error = fixture.error, .revision = store_current_revision(fixture_store(&fixture))};
}

/* Applies the call's put, but doesn't deliver the result. */
static void enter_unconfirmed(struct fake_transport *call)
{
    entered_at[call - calls] = execute(&call->requests[0]).revision;
}

/* Runs loop iterations until no call has a pending request. */
static void settle(void)
{
    for (bool busy = true; busy;) {
        busy = false;
        etcd_watch_pump(&fixture.api);
        for (uint32_t i = 0; i < CALLS; i++) {
            struct fake_transport *call = &calls[i];
            if (call->first_request == call->request_count) continue;
            struct kv_result result = execute(&call->requests[call->first_request]);
            fake_transport_complete(call, &result);
            busy = true;
        }
    }
}

static void apply(struct entry *command)
{
    assert_int_equal(fixture_apply(&fixture, command).error, ERR_OK);
    entry_unref(command);
}

static void grant(uint64_t lease)
{
    apply(command_lease_grant(lease, 60));
}

static void expire(uint64_t lease)
{
    apply(command_lease_revoke(lease));
    settle();
}

/* Closes the call as if its client had disconnected, and applies the resulting cleanup commands. */
static void disconnect(struct fake_transport *call)
{
    uint32_t requested = call->request_count;
    etcd_stream_free(call->stream);
    call->stream = NULL;
    for (; call->first_request < call->request_count; call->first_request++) {
        struct awaited_request *awaited_request = &call->requests[call->first_request];
        if (awaited_request->wait == API_PROPOSE && awaited_request->propose.follows_previous)
            api_follow_revision(awaited_request, entered_at[call - calls]);
        if (call->first_request >= requested) execute(awaited_request);
        api_drop_awaited_request(awaited_request);
    }
    settle();
}

/* ---- what clients do ---- */

static void call_with(struct fake_transport *call, const char *path, const char *name, uint64_t lease,
                      const char *value)
{
    fake_transport_open(call, &fixture.api, path);
    struct buffer message = {0};
    protobuf_append_bytes(&message, 1, bytes_of_string(name));
    protobuf_append_number(&message, 2, lease);
    protobuf_append_bytes(&message, 3, bytes_of_string(value));
    fake_transport_send(call, &message);
}

static void lock_named(struct fake_transport *call, const char *name, uint64_t lease)
{
    call_with(call, "/v3lockpb.Lock/Lock", name, lease, "");
    settle();
}

static void lock(struct fake_transport *call, uint64_t lease)
{
    lock_named(call, "door", lease);
}

static void campaign(struct fake_transport *call, uint64_t lease, const char *value)
{
    call_with(call, "/v3electionpb.Election/Campaign", "throne", lease, value);
    settle();
}

/* Makes a unary call, and discards the response. */
static void call_unary(const char *path, struct buffer *message, enum grpc_status status, const char *text)
{
    struct etcd_call call = {.method = NULL};
    struct buffer out = {0};
    enum api_wait wait =
        etcd_begin(&fixture.api, &call, etcd_method_of(bytes_of_string(path)), buffer_bytes(message), &out);
    if (wait != API_DONE) {
        struct kv_result result = execute(&call.awaited_request);
        etcd_finish(&call, &result, &out);
    }
    assert_string_equal(call.text, text);
    assert_int_equal(call.status, status);
    buffer_free(&out);
    buffer_free(message);
    etcd_call_free(&call);
    settle();
}

static void unlock(const char *key)
{
    struct buffer message = {0};
    protobuf_append_bytes(&message, 1, bytes_of_string(key));
    call_unary("/v3lockpb.Lock/Unlock", &message, GRPC_OK, "");
}

static struct buffer leader_message(const char *key, store_revision created, uint64_t lease)
{
    struct buffer leader = {0}, message = {0};
    protobuf_append_bytes(&leader, 2, bytes_of_string(key));
    protobuf_append_number(&leader, 3, (uint64_t)created);
    protobuf_append_number(&leader, 4, lease);
    protobuf_append_bytes(&message, 1, buffer_bytes(&leader));
    buffer_free(&leader);
    return message;
}

/* ---- what clients see ---- */

static void assert_waits(struct fake_transport *call)
{
    assert_false(call->finished);
    assert_null(fake_transport_take(call));
}

static void assert_failed(const struct fake_transport *call, const char *text)
{
    assert_true(call->finished);
    assert_string_equal(call->text, text);
    assert_int_equal(call->status, GRPC_UNKNOWN);
    assert_int_equal(call->message_count, 0);
}

/* Returns the revision that the response carries. */
static store_revision assert_locked(struct fake_transport *call, const char *key)
{
    const V3lockpb__LockResponse *response = (const V3lockpb__LockResponse *)fake_transport_take(call);
    assert_non_null(response);
    assert_true(call->finished);
    assert_int_equal(call->status, GRPC_OK);
    assert_int_equal(response->key.len, strlen(key));
    assert_memory_equal(response->key.data, key, strlen(key));
    return response->header->revision;
}

static store_revision assert_elected(struct fake_transport *call, const char *key, uint64_t lease)
{
    const V3electionpb__CampaignResponse *response = (const V3electionpb__CampaignResponse *)fake_transport_take(call);
    assert_non_null(response);
    assert_true(call->finished);
    const V3electionpb__LeaderKey *leader = response->leader;
    assert_int_equal(leader->name.len, strlen("throne"));
    assert_int_equal(leader->key.len, strlen(key));
    assert_memory_equal(leader->key.data, key, strlen(key));
    assert_int_equal(leader->lease, lease);
    return leader->rev;
}

static void assert_observed(const char *value)
{
    const V3electionpb__LeaderResponse *response = (const V3electionpb__LeaderResponse *)fake_transport_take(observer);
    assert_non_null(response);
    assert_int_equal(response->kv->value.len, strlen(value));
    assert_memory_equal(response->kv->value.data, value, strlen(value));
}

static uint64_t keys(void)
{
    return store_key_count(fixture_store(&fixture));
}

/* ---- elections ---- */

TEST_WITH(test_three_campaign, open_fixture, close_fixture)
{
    call_with(observer, "/v3electionpb.Election/Observe", "throne", 0, "");
    settle();
    assert_waits(observer);
    for (uint64_t lease = 0xa1; lease <= 0xa3; lease++) grant(lease);
    campaign(first, 0xa1, "first");
    campaign(second, 0xa2, "second");
    campaign(third, 0xa3, "third");
    store_revision created = assert_elected(first, "throne/a1", 0xa1);
    assert_observed("first");
    assert_waits(second);
    assert_waits(third);

    struct buffer proclaimed = leader_message("throne/a1", created, 0xa1),
                  resigned = leader_message("throne/a1", created, 0xa1);
    protobuf_append_bytes(&proclaimed, 2, bytes_of_string("still first"));
    call_unary("/v3electionpb.Election/Proclaim", &proclaimed, GRPC_OK, "");
    assert_observed("still first");
    call_unary("/v3electionpb.Election/Resign", &resigned, GRPC_OK, "");
    store_revision next = assert_elected(second, "throne/a2", 0xa2);
    assert_true(next > created);
    assert_observed("second");
    assert_waits(third);

    /* A candidate that has resigned can't change the leader's value. */
    proclaimed = leader_message("throne/a1", created, 0xa1);
    call_unary("/v3electionpb.Election/Proclaim", &proclaimed, GRPC_UNKNOWN, "election: not leader");

    expire(0xa2);
    assert_true(assert_elected(third, "throne/a3", 0xa3) > next);
    assert_observed("third");
    expire(0xa3);
    assert_waits(observer); /* there is no leader */
    struct buffer name = {0};
    protobuf_append_bytes(&name, 1, bytes_of_string("throne"));
    call_unary("/v3electionpb.Election/Leader", &name, GRPC_UNKNOWN, "election: no leader");
}

/* If a candidate that already waits calls again, its key gets the new value. */
TEST_WITH(test_campaigns_again, open_fixture, close_fixture)
{
    call_with(observer, "/v3electionpb.Election/Observe", "throne", 0, "");
    grant(0xa1);
    campaign(first, 0xa1, "once");
    store_revision created = assert_elected(first, "throne/a1", 0xa1);
    campaign(second, 0xa1, "again");
    assert_int_equal(assert_elected(second, "throne/a1", 0xa1), created);
    assert_observed("once");
    assert_observed("again");
    assert_int_equal(keys(), 1);
}

/* A call that waits doesn't keep its large value in memory. */
TEST_WITH(test_a_large_value, open_fixture, close_fixture)
{
    static char value[1000001];
    memset(value, 'v', 1000000);
    grant(0xa1);
    grant(0xa2);
    campaign(first, 0xa1, value);
    assert_elected(first, "throne/a1", 0xa1);
    call_with(second, "/v3electionpb.Election/Campaign", "throne", 0xa2, value);
    uint64_t with_value_bytes = mem_used_bytes() - store_memory_bytes(fixture_store(&fixture));
    settle();
    assert_waits(second);
    assert_true(mem_used_bytes() - store_memory_bytes(fixture_store(&fixture)) < with_value_bytes - 900000);
}

/* ---- locks ---- */

TEST_WITH(test_waiters_get_the_lock_in_order, open_fixture, close_fixture)
{
    for (uint64_t lease = 1; lease <= 3; lease++) grant(lease);
    lock(first, 1);
    lock(second, 2);
    lock(third, 3);
    store_revision fence = assert_locked(first, "door/1");
    assert_waits(second);
    unlock("door/1");
    store_revision next = assert_locked(second, "door/2");
    assert_true(next > fence);
    assert_waits(third);
    expire(2);
    assert_true(assert_locked(third, "door/3") > next);
}

/* The locks door and door/a are independent. Another key below the name isn't in the queue either. */
TEST_WITH(test_names_within_names, open_fixture, close_fixture)
{
    fixture_put(&fixture, bytes_of_string("door/notes"), bytes_of_string("oak"));
    for (uint64_t lease = 1; lease <= 4; lease++) grant(lease);
    lock_named(first, "door/a", 1);
    assert_locked(first, "door/a/1");
    lock_named(second, "door", 2);
    assert_locked(second, "door/2");
    lock_named(third, "door", 3);
    assert_waits(third);
    fake_transport_close(second);
    lock_named(second, "door/a", 4);
    assert_waits(second);
    unlock("door/2");
    assert_locked(third, "door/3");
    assert_waits(second);
    unlock("door/a/1");
    assert_locked(second, "door/a/4");
}

/* An election whose name is a prefix of another one's. */
TEST_WITH(test_leaders_within_names, open_fixture, close_fixture)
{
    grant(1), grant(2);
    call_with(first, "/v3electionpb.Election/Campaign", "throne/north", 1, "jon");
    settle();
    call_with(observer, "/v3electionpb.Election/Observe", "throne", 0, "");
    settle();
    assert_waits(observer);
    campaign(second, 2, "cersei");
    assert_elected(second, "throne/2", 2);
    assert_observed("cersei");
}

static bool is_waiter_key_of_door(struct bytes key)
{
    size_t at = key.size > 5 && key.data[5] == '-' ? 6 : 5;
    bool is_waiter_key = key.size > at && memcmp(key.data, "door/", 5) == 0;
    for (size_t i = at; i < key.size; i++)
        is_waiter_key = is_waiter_key && strchr("0123456789abcdef", key.data[i]) != NULL;
    return is_waiter_key;
}

static struct bytes random_key(struct random *random, struct buffer *key)
{
    static const char *const parts[] = {"0", "a", "c/", "f", "x", "/", "-", "a/b", ".", "~", "1", "2", "3", "e"};
    buffer_set(key, bytes_of_string(random_chance(random, 900) ? "door/" : "doo"));
    for (uint64_t left = 1 + random_below(random, 3); left > 0; left--)
        buffer_append_string(key, parts[random_below(random, ARRAY_COUNT(parts))]);
    return buffer_bytes(key);
}

static void change_at_random(struct random *random, uint64_t puts_per_mille)
{
    struct buffer keys[2] = {{0}};
    struct bytes key = random_key(random, &keys[0]), other = random_key(random, &keys[1]);
    if (random_chance(random, 100) && !bytes_equal(key, other)) {
        struct txn_op puts[] = {{.kind = TXN_PUT, .put.key = key}, {.kind = TXN_PUT, .put.key = other}};
        apply(command_encode(&(struct command){COMMAND_TXN, .txn = {.success = puts, .success_count = 2}}));
    } else if (random_chance(random, puts_per_mille)) {
        fixture_put(&fixture, key, bytes_of_string(""));
    } else {
        apply(command_delete(key));
    }
    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) buffer_free(&keys[i]);
}

static void assert_found_as_by_a_scan(store_revision before, bool asks_for_first)
{
    const struct store *store = fixture_store(&fixture);
    const struct store_record *first_waiter = NULL, *last_waiter = NULL, *record;
    struct store_cursor cursor;
    store_cursor_open(&cursor, bytes_of_string("d"), bytes_of(NULL, 0), 0);
    while (!cursor.done) {
        if (store_cursor_next(store, &cursor, &record, 1) == 0 || !is_waiter_key_of_door(store_record_key(record)))
            continue;
        store_revision created = store_record_create_revision(record);
        if (first_waiter == NULL || created < store_record_create_revision(first_waiter)) first_waiter = record;
        bool is_later = last_waiter == NULL || created >= store_record_create_revision(last_waiter);
        if (created < before && is_later) last_waiter = record;
    }
    store_cursor_close(&cursor);
    if (asks_for_first) assert_ptr_equal(queue_index_first(&fixture.api, bytes_of_string("door/")), first_waiter);
    assert_ptr_equal(queue_index_before(&fixture.api, bytes_of_string("door/"), before), last_waiter);
}

static void ask_about_other_locks(uint64_t count)
{
    static uint64_t number;
    for (; count > 0; count--) {
        char prefix[32];
        snprintf(prefix, sizeof prefix, "other-%llu/", (unsigned long long)number++);
        assert_null(queue_index_first(&fixture.api, bytes_of_string(prefix)));
    }
}

/* The queue is found correctly among any other keys, while it grows and shrinks, the history is compacted, and other locks
   push its index out. */
TEST_WITH(test_waiter_keys_among_other_keys, open_fixture, close_fixture)
{
    const struct store *store = fixture_store(&fixture);
    struct random random;
    random_seed(&random, 1);
    for (int i = 0; i < 3000; i++) {
        for (uint64_t left = random_chance(&random, 20) ? 200 : random_below(&random, 4); left > 0; left--)
            change_at_random(&random, i / 500 % 2 == 0 ? 600 : 20);
        if (random_chance(&random, 20) && store_compacted_revision(store) < store_current_revision(store))
            apply(command_compact(store_current_revision(store)));
        if (random_chance(&random, 2)) ask_about_other_locks(200 * QUEUE_INDEXES_MAX);

        store_revision last = store_current_revision(store) + 1;
        store_revision any = 1 + (store_revision)random_below(&random, (uint64_t)last);
        assert_found_as_by_a_scan(random_chance(&random, 500) ? last : any, random_chance(&random, 300));
    }
}

static void put_waiter(uint64_t lease)
{
    struct buffer key = {0};
    wait_queue_key(bytes_of_string("door/"), lease, &key);
    fixture_put(&fixture, buffer_bytes(&key), bytes_of_string(""));
    buffer_free(&key);
}

/* Returns the work for 100 rounds, in each of which a client queues and gives up, and the lock is handed over. Other keys
   are written and other locks are used in between. */
static uint64_t work_beside_waiters(uint64_t waiter_count)
{
    struct bytes prefix = bytes_of_string("door/");
    uint64_t begun = 0, lease = 100;
    while (lease < 100 + waiter_count) put_waiter(random_mix(lease++));
    for (int round = -1; round < 100; round++) {
        if (round == 0) begun = work_done();
        fixture_put(&fixture, bytes_of_string("elsewhere"), bytes_of_string(""));
        ask_about_other_locks(QUEUE_INDEXES_MAX);
        lock(first, 1);
        assert_waits(first);
        disconnect(first);
        fake_transport_close(first);
        memset(first, 0, sizeof *first);

        put_waiter(random_mix(lease++));
        apply(command_delete(store_record_key(queue_index_first(&fixture.api, prefix))));
        store_revision next = store_record_create_revision(queue_index_first(&fixture.api, prefix));
        assert_null(queue_index_before(&fixture.api, prefix, next));
    }
    return work_done() - begun;
}

TEST(test_entering_and_handing_over_cost_no_more_in_a_long_queue)
{
    uint64_t work[2];
    for (size_t i = 0; i < ARRAY_COUNT(work); i++) {
        open_fixture(NULL);
        grant(1);
        work[i] = work_beside_waiters(i == 0 ? 200 : 16000);
        close_fixture(NULL);
    }
    assert_in_range(work[1], 1, work[0] + work[0] / 10);
}

/* The next waiter must not get the lock just because the waiter ahead of it cancels. */
TEST_WITH(test_a_waiter_cancels, open_fixture, close_fixture)
{
    for (uint64_t lease = 1; lease <= 3; lease++) grant(lease);
    lock(first, 1);
    lock(second, 2);
    lock(third, 3);
    disconnect(second);
    assert_int_equal(keys(), 2);
    assert_waits(third);
    unlock("door/1");
    assert_locked(third, "door/3");
}

TEST_WITH(test_a_waiters_lease_expires, open_fixture, close_fixture)
{
    grant(1);
    grant(2);
    lock(first, 1);
    lock(second, 2);
    expire(2);
    assert_failed(second, "mutex: session is expired");
    lock(third, 2);
    assert_failed(third, "etcdserver: requested lease not found");
    assert_int_equal(keys(), 1);
}

/* A client of etcd's package concurrency uses the same keys directly. */
TEST_WITH(test_alongside_clients_that_use_keys_directly, open_fixture, close_fixture)
{
    grant(2);
    apply(command_put(bytes_of_string("door/77"), bytes_of(NULL, 0), 0));
    lock(first, 2);
    assert_waits(first);
    apply(command_delete(bytes_of_string("door/77")));
    settle();
    assert_locked(first, "door/2");
}

/* The key ahead in the queue is deleted, but then no leader confirms that the caller's own key still exists. */
TEST_WITH(test_not_confirmed, open_fixture, close_fixture)
{
    grant(1);
    grant(2);
    lock(first, 1);
    lock(second, 2);
    apply(command_delete(bytes_of_string("door/1")));
    fixture.error = ERR_TIMEOUT;
    settle();
    assert_failed(second, "etcdserver: request timed out");
    fixture.error = ERR_OK;
    disconnect(second);
    assert_int_equal(keys(), 0);
}

TEST_WITH(test_without_a_lease, open_fixture, close_fixture)
{
    lock(first, 0);
    assert_int_equal(store_lease_count(fixture_store(&fixture)), 1);
    const struct lease *lease = store_lease_at(fixture_store(&fixture), 0);
    assert_int_equal(lease->ttl_s, 60);
    char key[32];
    snprintf(key, sizeof key, "door/%llx", (unsigned long long)lease->id);
    assert_locked(first, key);
    lock(second, 0);
    assert_int_equal(store_lease_count(fixture_store(&fixture)), 2);
    disconnect(second);
    assert_int_equal(store_lease_count(fixture_store(&fixture)), 1);
    disconnect(first); /* it has its response, so it keeps the lock */
    assert_int_equal(keys(), 1);
}

/* The client disconnects, or the call times out, before the call knows whether its key was created. */
TEST_WITH(test_disconnect_before_the_key_is_confirmed, open_fixture, close_fixture)
{
    grant(1);
    call_with(first, "/v3lockpb.Lock/Lock", "door", 1, "");
    enter_unconfirmed(first); /* the key is created, but the response comes too late */
    disconnect(first);
    assert_int_equal(keys(), 0);

    /* The same happens while the session holds the lock from an earlier call. The session's key must stay. */
    lock(second, 1);
    assert_locked(second, "door/1");
    call_with(third, "/v3lockpb.Lock/Lock", "door", 1, "");
    enter_unconfirmed(third);
    disconnect(third);
    assert_int_equal(keys(), 1);
}

/* A client's node is partitioned, so the client retries on another node with the same lease. The first node notices
   late. */
TEST_WITH(test_another_call_owns_the_key, open_fixture, close_fixture)
{
    grant(1);
    grant(2);
    lock(first, 1);
    lock(second, 2);
    assert_waits(second);
    lock(third, 2);
    disconnect(second);
    assert_int_equal(keys(), 2);
    assert_waits(third);
    unlock("door/1");
    assert_locked(third, "door/2");

    /* The same happens when the first call doesn't know whether it created the key. */
    grant(3);
    call_with(observer, "/v3lockpb.Lock/Lock", "door", 3, "");
    enter_unconfirmed(observer);
    call_with(second, "/v3lockpb.Lock/Lock", "door", 3, "");
    struct kv_result entered = execute(&second->requests[0]);
    fake_transport_complete(second, &entered);
    disconnect(observer);
    assert_int_equal(keys(), 2);
    assert_waits(second);
}

/* Two calls have the same lease. The one that wrote the key last gives up, on a node that hasn't seen the release. */
TEST_WITH(test_a_late_withdrawal_leaves_the_lock_to_its_holder, open_fixture, close_fixture)
{
    grant(1);
    grant(2);
    lock(first, 1);
    lock(second, 2);
    lock(third, 2);
    etcd_stream_free(third->stream);
    third->stream = NULL;
    struct entry *withdrawal = third->requests[third->first_request++].propose.command;

    unlock("door/1");
    assert_locked(second, "door/2");
    apply(withdrawal);
    assert_int_equal(keys(), 1);
}

/* A slow node learns the result of a put only after the client has given up, and has locked again on another node. */
TEST_WITH(test_a_late_cleanup_leaves_a_later_key_alone, open_fixture, close_fixture)
{
    grant(1);
    call_with(first, "/v3lockpb.Lock/Lock", "door", 1, "");
    enter_unconfirmed(first);
    unlock("door/1");
    lock(second, 1);
    assert_locked(second, "door/1");

    disconnect(first);
    assert_int_equal(keys(), 1);
}

/* A call's put times out, and is lost. Its cleanup arrives after the client has retried on another node. */
TEST_WITH(test_the_cleanup_after_a_timeout, open_fixture, close_fixture)
{
    grant(1);
    grant(2);
    lock(first, 1);
    for (int is_lost = 0; is_lost <= 1; is_lost++) {
        call_with(second, "/v3lockpb.Lock/Lock", "door", 2, "");
        if (!is_lost) execute(&second->requests[0]);
        fake_transport_complete(second, &(struct kv_result){.error = ERR_TIMEOUT});
        etcd_stream_free(second->stream);
        second->stream = NULL;
        struct entry *cleanup = second->requests[second->first_request++].propose.command;

        if (is_lost) {
            unlock("door/1");
            lock(third, 2);
            assert_locked(third, "door/2");
        }
        apply(cleanup);
        assert_int_equal(keys(), 1);
        fake_transport_close(second);
    }
}

/* The role is deleted while its user waits for a lock. */
TEST_WITH(test_a_lost_role, open_fixture, close_fixture)
{
    grant(1);
    grant(2);
    lock(first, 1);
    lock(second, 2);
    assert_locked(first, "door/1");
    assert_waits(second);
    second->stream->caller = fixture_enable_auth(&fixture);
    fixture_change_users(&fixture, &(struct users_change){.kind = ROLE_DELETE, .name = bytes_of_string("all")});
    assert_int_equal(store_lease_revoke(fixture_store(&fixture), 1, NULL), ERR_OK);
    settle();
    assert_failed(second, "etcdserver: permission denied");
}

/* etcd's lease IDs are signed, also in the names of its keys. */
TEST_WITH(test_a_negative_lease, open_fixture, close_fixture)
{
    grant((uint64_t)-255);
    lock(first, (uint64_t)-255);
    assert_locked(first, "door/-ff");
}

TEST_WITH(test_an_observers_token_becomes_stale, open_fixture, close_fixture)
{
    grant(1);
    grant(2);
    campaign(first, 1, "old");
    campaign(second, 2, "new");
    call_with(observer, "/v3electionpb.Election/Observe", "throne", 0, "");
    observer->stream->caller = fixture_enable_auth(&fixture);
    observer->stream->caller.token_revision = kv_users(fixture.kv)->revision;
    settle();
    assert_observed("old");

    fixture_change_users(&fixture, &(struct users_change){.kind = ROLE_ADD, .name = bytes_of_string("other")});
    assert_int_equal(store_lease_revoke(fixture_store(&fixture), 1, NULL), ERR_OK);
    settle();
    assert_observed("new");
}

/* The role is deleted while its user observes an election. */
TEST_WITH(test_an_observer_loses_its_role, open_fixture, close_fixture)
{
    grant(1);
    campaign(first, 1, "public");
    call_with(observer, "/v3electionpb.Election/Observe", "throne", 0, "");
    observer->stream->caller = fixture_enable_auth(&fixture);
    settle();
    assert_observed("public");

    fixture_change_users(&fixture, &(struct users_change){.kind = ROLE_DELETE, .name = bytes_of_string("all")});
    fixture_put(&fixture, bytes_of_string("throne/1"), bytes_of_string("secret"));
    settle();
    assert_null(fake_transport_take(observer));
    assert_true(observer->finished);
    assert_string_equal(observer->text, "etcdserver: permission denied");
}

/* The server doesn't queue values without limit for an observer that stops reading, and skips none of them. */
TEST_WITH(test_a_slow_observer, open_fixture, close_fixture)
{
    static char value[50000];
    call_with(observer, "/v3electionpb.Election/Observe", "throne", 0, "");
    settle();
    for (char fill = 'a'; fill <= 'z'; fill++) {
        memset(value, fill, sizeof value - 1);
        fixture_put(&fixture, bytes_of_string("throne/1"), bytes_of_string(value));
        settle();
    }
    assert_true(etcd_stream_waiting_bytes(observer->stream) < CLIENT_WINDOW_BYTES_MAX + 2 * sizeof value);

    for (char fill = 'a'; fill <= 'z'; fill++) {
        memset(value, fill, sizeof value - 1);
        assert_observed(value);
        watch_iteration_begin(kv_watch_registry(fixture.kv));
        settle();
    }
    assert_waits(observer);
}

/* Delivers the pending watch events, and returns how many keys that has read. */
static uint32_t keys_read_for_events(void)
{
    uint32_t before = work_read_key_count;
    etcd_watch_pump(&fixture.api);
    return work_read_key_count - before;
}

/* Other clients' events would wait for these scans. */
TEST_WITH(test_no_queue_is_scanned_while_events_are_delivered, open_fixture, close_fixture)
{
    grant(1), grant(2);
    fixture_put(&fixture, bytes_of_string("throne/north/1"), bytes_of_string(""));
    call_with(observer, "/v3electionpb.Election/Observe", "throne", 0, "");
    settle();

    /* A key that isn't a candidate's doesn't even wake the observer. */
    uint32_t request_count = observer->request_count;
    fixture_put(&fixture, bytes_of_string("throne/north/2"), bytes_of_string(""));
    assert_int_equal(keys_read_for_events(), 0);
    assert_int_equal(observer->request_count, request_count);

    fixture_put(&fixture, bytes_of_string("throne/1"), bytes_of_string("old"));
    assert_int_equal(keys_read_for_events(), 0);
    campaign(second, 2, "new");
    assert_observed("old");
    assert_waits(second);

    apply(command_delete(bytes_of_string("throne/1")));
    assert_int_equal(keys_read_for_events(), 0);
    settle();
    assert_elected(second, "throne/2", 2);
    assert_observed("new");
}
