/* Watch: the messages of streams, and when they are deferred. test/compat/etcd/differential compares the responses with
   etcd's. */
#include <stdio.h>

#include "../unit.h"
#include "api/etcd/watch_service.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "base/work.h"
#include "fake_transport.h"
#include "fixture.h"
#include "proto/etcd/rpc.pb-c.h"
#include "test/sim/checks/sim_check_store.h"

#define WATCH "/etcdserverpb.Watch/Watch"
#define MINUTE (60 * TIME_NS_PER_S)

static struct fixture fixture;
static struct fake_transport first, second;

/* Does the host's work of one iteration. */
static void pump(void)
{
    watch_iteration_begin(kv_watch_registry(fixture.kv));
    etcd_watch_pump(&fixture.api);
}

static int open_calls(void **state)
{
    (void)state;
    fixture_open(&fixture);
    fixture.host.watch_progress_interval = 10 * MINUTE;
    fake_transport_open(&first, &fixture.api, WATCH);
    fake_transport_open(&second, &fixture.api, WATCH);
    return 0;
}

static int close_calls(void **state)
{
    (void)state;
    fake_transport_close(&first);
    fake_transport_close(&second);
    assert_int_equal(fixture.host.watch_streams, 0);
    assert_int_equal(watch_watcher_count(kv_watch_registry(fixture.kv)), 0);
    fixture_close(&fixture);
    return 0;
}

static void put(const char *key, const char *value)
{
    fixture_put(&fixture, bytes_of_string(key), bytes_of_string(value));
}

/* ---- what the client sends ---- */

struct create_options {
    const char *key;
    store_revision start_revision;
    int64_t id;
    bool fragments, notifies;
};

static void create(struct fake_transport *transport, struct create_options create_options)
{
    struct buffer request = {0}, message = {0};
    protobuf_append_bytes(&request, 1, bytes_of_string(create_options.key));
    protobuf_append_bytes(&request, 2, bytes_of("\0", 1)); /* and every key after it */
    protobuf_append_number(&request, 3, (uint64_t)create_options.start_revision);
    protobuf_append_number(&request, 4, create_options.notifies);
    protobuf_append_number(&request, 7, (uint64_t)create_options.id);
    protobuf_append_number(&request, 8, create_options.fragments);
    protobuf_append_bytes_present(&message, 1, buffer_bytes(&request));
    buffer_free(&request);
    fake_transport_send(transport, &message);
}

static void request_progress(struct fake_transport *transport)
{
    struct buffer message = {0};
    protobuf_append_bytes_present(&message, 3, bytes_of(NULL, 0));
    fake_transport_send(transport, &message);
}

/* ---- what the client receives ---- */

static const Etcdserverpb__WatchResponse *take(struct fake_transport *transport)
{
    return (const Etcdserverpb__WatchResponse *)fake_transport_take(transport);
}

/* Returns the next response as text: "created 0", "0: a=1 b=2", "progress to 7", "cancelled 0, compacted to 5". */
static const char *next(struct fake_transport *transport)
{
    static struct buffer text;
    buffer_free(&text);
    const Etcdserverpb__WatchResponse *response = take(transport);
    if (response == NULL) return "nothing";
    long long id = response->watch_id, revision = response->header->revision;
    if (response->n_events > 0) {
        buffer_append_format(&text, "%lld:", id);
        for (size_t i = 0; i < response->n_events; i++) {
            const Mvccpb__KeyValue *kv = response->events[i]->kv;
            bool is_put = response->events[i]->type == MVCCPB__EVENT__EVENT_TYPE__PUT;
            buffer_append_format(&text, " %.*s%s%.*s", (int)kv->key.len, (const char *)kv->key.data, is_put ? "=" : "-",
                                 (int)kv->value.len, (const char *)kv->value.data);
        }
    } else if (response->created) {
        buffer_append_format(&text, "created %lld%s%s", id, response->canceled ? ", cancelled: " : "",
                             response->cancel_reason);
    } else if (response->canceled) {
        buffer_append_format(&text, "cancelled %lld, compacted to %lld", id, (long long)response->compact_revision);
    } else {
        buffer_append_format(&text, "%lld: progress to %lld", id, revision);
    }
    buffer_append_byte(&text, 0);
    return (const char *)text.data;
}

/* ---- the tests ---- */

TEST_WITH(test_two_streams, open_calls, close_calls)
{
    put("a", "1");                                                /* this is revision 2 */
    create(&first, (struct create_options){.key = "a"});          /* watcher 0, from the current revision on */
    create(&first, (struct create_options){.key = "b", .id = 1}); /* watcher 1 */
    create(&first, (struct create_options){.key = "a"});          /* 1 is taken, so this is watcher 2 */
    create(&second, (struct create_options){.key = "a", .start_revision = 2});
    assert_string_equal(next(&first), "created 0");
    assert_string_equal(next(&first), "created 1");
    assert_string_equal(next(&first), "created 2");
    assert_string_equal(next(&second), "created 0");
    put("a", "2");
    put("b", "3");
    pump();
    assert_string_equal(next(&first), "0: a=2 b=3");
    assert_string_equal(next(&first), "2: a=2 b=3");
    assert_string_equal(next(&first), "1: b=3");
    assert_string_equal(next(&first), "nothing");
    assert_string_equal(next(&second), "0: a=1 a=2 b=3");
    assert_int_equal(fixture.host.watch_events, 2 + 2 + 1 + 3);
    assert_int_equal(fixture.host.watch_streams, 2);
}

TEST_WITH(test_slow_client, open_calls, close_calls)
{
    static char value[50000];
    memset(value, 'v', sizeof value - 1);
    create(&first, (struct create_options){.key = "a"});
    create(&second, (struct create_options){.key = "a"});
    for (char key[2] = "a"; key[0] <= 'z'; key[0]++) {
        put(key, value);
        pump();
        while (take(&second) != NULL) continue;
    }
    /* One response exceeds the limit, and no further one is built. */
    assert_in_range(first.message_count, CLIENT_WINDOW_BYTES_MAX / sizeof value, 7);
    assert_true(first.held);
    assert_int_equal(watch_behind_count(kv_watch_registry(fixture.kv)), 1);
    assert_false(watch_has_work(kv_watch_registry(fixture.kv))); /* the watcher has no work until its client reads */

    assert_string_equal(next(&first), "created 0");
    char expected = 'a';
    for (unsigned iterations = 0; expected <= 'z'; iterations++) {
        assert_true(iterations < 30);
        for (const Etcdserverpb__WatchResponse *response; (response = take(&first)) != NULL;) {
            for (size_t i = 0; i < response->n_events; i++) {
                assert_int_equal(response->events[i]->kv->key.data[0], expected++);
            }
        }
        assert_false(first.held);
        pump();
    }
    assert_int_equal(watch_behind_count(kv_watch_registry(fixture.kv)), 0);
}

TEST_WITH(test_fragments, open_calls, close_calls)
{
    fixture.host.value_bytes_max = 1000;
    create(&first, (struct create_options){.key = "a", .fragments = true});
    create(&second, (struct create_options){.key = "a"});
    next(&first);
    next(&second);
    static const uint16_t sizes[] = {300, 300, 300, 300, 2000, 10};
    store_begin(fixture_store(&fixture));
    for (size_t i = 0; i < ARRAY_COUNT(sizes); i++) {
        uint8_t key = (uint8_t)('a' + i), *value = mem_alloc_zero(sizes[i]);
        store_put(fixture_store(&fixture), bytes_of(&key, 1), bytes_of(value, sizes[i]), 0, NULL);
        mem_free(value);
    }
    store_end(fixture_store(&fixture));
    pump();
    static const struct {
        size_t events;
        bool goes_on;
    } expected[] = {{3, true}, {1, true}, {1, true}, {1, false}};
    for (size_t i = 0; i < ARRAY_COUNT(expected); i++) {
        const Etcdserverpb__WatchResponse *response = take(&first);
        assert_int_equal(response->n_events, expected[i].events);
        assert_int_equal(response->fragment, expected[i].goes_on);
        assert_int_equal(response->header->revision, 2);
    }
    assert_null(take(&first));
    assert_int_equal(take(&second)->n_events, ARRAY_COUNT(sizes)); /* responses are only fragmented on request */
}

TEST_WITH(test_progress_requests, open_calls, close_calls)
{
    request_progress(&first); /* there is no watcher to report on */
    create(&first, (struct create_options){.key = "a"});
    create(&first, (struct create_options){.key = "a", .start_revision = 3});
    next(&first);
    next(&first);
    request_progress(&first); /* one of the watchers hasn't begun */
    assert_string_equal(next(&first), "nothing");
    put("0", "nobody watches this");
    put("0", "nor this");
    pump();
    request_progress(&first);
    assert_string_equal(next(&first), "-1: progress to 3");
    create(&first, (struct create_options){.key = "a", .start_revision = 2});
    next(&first);
    request_progress(&first); /* the watcher hasn't caught up with the history */
    assert_string_equal(next(&first), "nothing");
    pump();
    request_progress(&first);
    assert_string_equal(next(&first), "-1: progress to 3");
}

TEST_WITH(test_progress_before_a_stream_is_sent_away, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a"});
    create(&first, (struct create_options){.key = "a", .start_revision = 9});
    next(&first);
    next(&first);
    put("0", "nobody watches this");
    pump();
    first.stream->caller.takes_progress = true;
    etcd_stream_send_away(first.stream, ETCD_ERROR_ELSEWHERE);
    assert_string_equal(next(&first), "0: progress to 2");
    assert_string_equal(next(&first), "nothing");
}

/* Events that were applied in this iteration are sent at its end, so a progress report must not include them before. */
TEST_WITH(test_progress_within_an_iteration, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a"});
    next(&first);
    put("a", "1");
    request_progress(&first);
    assert_string_equal(next(&first), "-1: progress to 1");
    pump();
    assert_string_equal(next(&first), "0: a=1");
    request_progress(&first);
    assert_string_equal(next(&first), "-1: progress to 2");
}

/* If the changes are too large for one call of pump, only some watchers have received them. */
TEST_WITH(test_progress_within_a_batch, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a"});
    create(&second, (struct create_options){.key = "a"});
    next(&first), next(&second);
    struct buffer value = {0};
    while (value.size <= ETCD_WATCH_PUMP_BYTES_MAX) buffer_append_byte(&value, 'v');
    buffer_append_byte(&value, '\0');
    put("a", (const char *)value.data);
    buffer_free(&value);
    assert_true(etcd_watch_pump(&fixture.api));
    struct fake_transport *served = first.first_message < first.message_count ? &first : &second;
    assert_int_equal(take(served)->n_events, 1);
    request_progress(served);
    assert_string_equal(next(served), "nothing");
    while (etcd_watch_pump(&fixture.api)) continue;
    request_progress(served);
    assert_string_equal(next(served), "-1: progress to 2");
}

TEST_WITH(test_progress_notifications, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a", .notifies = true});
    create(&first, (struct create_options){.key = "b"});
    create(&first, (struct create_options){.key = "c", .notifies = true});
    for (int i = 0; i < 3; i++) next(&first);
    etcd_stream_tick(first.stream, MINUTE);
    etcd_stream_tick(first.stream, 10 * MINUTE);
    assert_string_equal(next(&first), "nothing");
    put("b", "1");
    pump();
    assert_string_equal(next(&first), "0: b=1");
    assert_string_equal(next(&first), "1: b=1");
    etcd_stream_tick(first.stream, 12 * MINUTE + 1);
    assert_string_equal(next(&first), "2: progress to 2"); /* watcher 0 knows the revision from its event */
    assert_string_equal(next(&first), "nothing");
    etcd_stream_tick(first.stream, 24 * MINUTE);
    assert_int_equal(first.message_count - first.first_message, 2);
}

/* ---- eager streams ---- */

#define MS TIME_NS_PER_MS

static void end_iteration(time_ns now)
{
    pump();
    etcd_watch_notify_eager(&fixture.api, now);
}

static void put_unwatched(time_ns now)
{
    put("0", "nobody watches this");
    end_iteration(now);
}

static void skip_responses(struct fake_transport *transport)
{
    while (take(transport) != NULL) continue;
}

TEST_WITH(test_a_progress_request_makes_its_stream_eager_for_a_while, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a", .id = 1, .notifies = true});
    create(&first, (struct create_options){.key = "a", .id = 2});
    create(&first, (struct create_options){.key = "a", .id = 3, .notifies = true, .start_revision = 99});
    create(&second, (struct create_options){.key = "a", .notifies = true}); /* it never requests progress */
    skip_responses(&first), skip_responses(&second);
    request_progress(&first);
    skip_responses(&first);
    end_iteration(1000 * MS);
    end_iteration(1010 * MS);
    assert_string_equal(next(&first), "nothing");
    assert_true(etcd_watch_eager_deadline(&fixture.api) == TIME_NS_NEVER);

    put_unwatched(1020 * MS);
    assert_string_equal(next(&first), "1: progress to 2");
    put_unwatched(1100 * MS);
    assert_string_equal(next(&first), "1: progress to 3");
    put_unwatched(1200 * MS);
    assert_string_equal(next(&first), "nothing");
    assert_string_equal(next(&second), "nothing");
}

TEST_WITH(test_eager_streams_share_a_rate_limit, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a", .notifies = true});
    create(&second, (struct create_options){.key = "a", .notifies = true});
    request_progress(&first), request_progress(&second);
    skip_responses(&first), skip_responses(&second);
    put_unwatched(1000 * MS);
    skip_responses(&first), skip_responses(&second);
    for (int i = 1; i <= 10; i++) put_unwatched((1000 + i) * MS);
    assert_string_equal(next(&first), "nothing");

    /* The last revision is announced without another write. */
    time_ns deadline = etcd_watch_eager_deadline(&fixture.api);
    assert_true(deadline > 1010 * MS && deadline < 1050 * MS);
    end_iteration(deadline);
    assert_string_equal(next(&first), "0: progress to 12");
    assert_string_equal(next(&second), "0: progress to 12");
    assert_string_equal(next(&first), "nothing");
    assert_true(etcd_watch_eager_deadline(&fixture.api) == TIME_NS_NEVER);
}

TEST_WITH(test_an_eager_watcher_gets_its_events_first, open_calls, close_calls)
{
    put("a", "1");
    pump();
    create(&first, (struct create_options){.key = "a", .notifies = true, .start_revision = 2});
    request_progress(&first);
    assert_string_equal(next(&first), "created 0");
    put("0", "nobody watches this");
    etcd_watch_pump(&fixture.api); /* without a budget for catching up */
    etcd_watch_notify_eager(&fixture.api, 1000 * MS);
    pump();
    assert_string_equal(next(&first), "0: a=1");
}

TEST_WITH(test_nothing_is_queued_for_an_eager_stream_that_reads_slowly, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a", .notifies = true});
    request_progress(&first);
    skip_responses(&first);
    for (int i = 0; i < 5; i++) put_unwatched((1000 + 20 * i) * MS);
    assert_string_equal(next(&first), "0: progress to 2");
    assert_string_equal(next(&first), "nothing");
}

TEST_WITH(test_a_stream_with_many_watches_is_not_eager, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a", .notifies = true});
    request_progress(&first); /* before it has many */
    for (int i = 0; i < 100; i++) {
        create(&first, (struct create_options){.key = "a", .notifies = true});
        create(&second, (struct create_options){.key = "a", .notifies = true});
    }
    request_progress(&second);
    skip_responses(&first), skip_responses(&second);
    put_unwatched(1000 * MS);
    assert_string_equal(next(&first), "nothing");
    assert_string_equal(next(&second), "nothing");
}

/* The host ticks at a divisor of the interval, a little late each time. */
TEST_WITH(test_periodic_notifications_keep_their_interval, open_calls, close_calls)
{
    fixture.host.watch_progress_interval = 5 * TIME_NS_PER_S;
    create(&first, (struct create_options){.key = "a", .notifies = true});
    next(&first);
    for (int tick = 0; tick <= 50; tick++) {
        etcd_stream_tick(first.stream, MINUTE + tick * (TIME_NS_PER_S + MS));
        assert_string_equal(next(&first), tick > 0 && tick % 5 == 0 ? "0: progress to 1" : "nothing");
    }
}

TEST_WITH(test_compacted, open_calls, close_calls)
{
    static char value[CLIENT_WINDOW_BYTES_MAX];
    memset(value, 'v', sizeof value - 1);
    create(&first, (struct create_options){.key = "a", .id = 7});
    put("a", value);
    pump();
    assert_true(first.held);
    for (int i = 0; i < 5; i++) put("a", "missed"); /* revisions 3 to 7 */
    pump();
    assert_int_equal(store_compact(fixture_store(&fixture), 5), ERR_OK);
    assert_string_equal(next(&first), "created 7");
    take(&first);
    pump();
    assert_string_equal(next(&first), "cancelled 7, compacted to 5");
    /* The watcher is gone, so another one may take its ID. */
    create(&first, (struct create_options){.key = "a", .id = 7, .start_revision = 5});
    assert_string_equal(next(&first), "created 7");
    pump();
    assert_string_equal(next(&first), "7: a=missed a=missed a=missed");
}

/* The client disconnects while its events are being sent. Another call has ended, but isn't closed yet. */
TEST_WITH(test_closed_within_an_iteration, open_calls, close_calls)
{
    struct watch_registry *registry = kv_watch_registry(fixture.kv);
    static struct fake_transport third;
    fake_transport_open(&third, &fixture.api, WATCH);
    for (int i = 0; i < 3; i++) {
        create(&third, (struct create_options){.key = "a"});
        create(&second, (struct create_options){.key = "a"});
        create(&first, (struct create_options){.key = "a"});
    }
    for (int i = 0; i < 3; i++) next(&first);
    etcd_stream_finish(second.stream, GRPC_DEADLINE_EXCEEDED, "");
    put("a", "1");
    struct watch_delivery delivery;
    watch_iteration_begin(registry);
    assert_true(watch_next(registry, &delivery));
    fake_transport_close(&third);
    pump();
    assert_string_equal(next(&first), "0: a=1");
    assert_string_equal(next(&first), "1: a=1");
    assert_string_equal(next(&first), "2: a=1");
    assert_string_equal(next(&first), "nothing");
    assert_int_equal(second.message_count, 3);
    watch_verify(registry);
}

/* The deletion of all keys is reported in one message, like in etcd, although it takes several iterations to build. */
/* A client may resume after the header's revision, or take one that doesn't grow for a restored cluster. */
TEST_WITH(test_the_headers_of_a_backlog_claim_only_what_was_sent, open_calls, close_calls)
{
    enum { CHANGES = 2500 };
    store_revision start = store_current_revision(fixture_store(&fixture)) + 1;
    for (unsigned i = 0; i < CHANGES; i++) put("b", "v");
    put("a", "isn't watched");
    create(&first, (struct create_options){.key = "b", .start_revision = start});
    assert_string_equal(next(&first), "created 0");

    unsigned parts = 0;
    for (size_t left = CHANGES, pumps = 0; left > 0; pumps++) {
        assert_true(pumps < 100);
        pump();
        fake_transport_read(&first);
        const Etcdserverpb__WatchResponse *response = take(&first);
        if (response == NULL) continue;
        parts++;
        left -= response->n_events;
        store_revision last = response->events[response->n_events - 1]->kv->mod_revision;
        assert_int_equal(response->header->revision, left > 0 ? last : start + CHANGES);
    }
    assert_true(parts > 1);
}

TEST_WITH(test_many_events, open_calls, close_calls)
{
    enum { KEYS = 60000 };
    struct store *store = fixture_store(&fixture);
    store_begin(store);
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%05u", i);
        store_put(store, bytes_of_string(key), bytes_of_string("v"), 0, NULL);
    }
    store_end(store);
    create(&first, (struct create_options){.key = "a"});
    create(&second, (struct create_options){.key = "a"});
    create(&second, (struct create_options){.key = "a"});
    next(&first), next(&second), next(&second);
    store_begin(store);
    assert_int_equal(store_delete_range(store, bytes_of_string("a"), bytes_of(NULL, 0)), KEYS);
    store_end(store);
    unsigned pumps = 0;
    for (int i = 0; i < 2; i++) {
        while (second.first_message == second.message_count) {
            watch_iteration_begin(kv_watch_registry(fixture.kv));
            uint64_t begun = work_done();
            etcd_watch_pump(&fixture.api);
            assert_true(work_done() - begun < 3 * WORK_STEP_MAX);
            fake_transport_read(&second);
            /* One client disconnects in the middle. */
            if (++pumps == 5) etcd_stream_finish(first.stream, GRPC_CANCELLED, "");
        }
        const Etcdserverpb__WatchResponse *response = take(&second);
        assert_int_equal(response->n_events, KEYS);
        for (uint32_t event = 0; event < KEYS; event++) {
            char key[16];
            snprintf(key, sizeof key, "k%05u", event);
            assert_int_equal(response->events[event]->type, MVCCPB__EVENT__EVENT_TYPE__DELETE);
            assert_memory_equal(response->events[event]->kv->key.data, key, 6);
        }
    }
    assert_true(pumps > 5);
    assert_string_equal(next(&second), "nothing");
    assert_int_equal(fixture.host.watch_events, 2 * KEYS);
}

static void set_client_memory(uint64_t bytes)
{
    client_memory_set_limit(&fixture.api.memory, (struct client_memory_limit){.configured_bytes = bytes});
}

enum { LARGE_KEYS = 40, LARGE_VALUE_BYTES = 70000 };

/* Writes one revision that needs several times the memory that all clients together may have. */
static void put_large_revision(void)
{
    static const uint8_t value[LARGE_VALUE_BYTES];
    set_client_memory(400000);
    struct store *store = fixture_store(&fixture);
    store_begin(store);
    for (unsigned i = 0; i < LARGE_KEYS; i++) {
        uint8_t key[] = {'a', (uint8_t)i};
        store_put(store, bytes_of(key, sizeof key), bytes_of(value, sizeof value), 0, NULL);
    }
    store_end(store);
}

/* Reads until a message is complete. The server never has more than a little output queued. */
static const Etcdserverpb__WatchResponse *take_in_parts(struct fake_transport *transport)
{
    for (unsigned reads = 0; transport->first_message == transport->message_count; reads++) {
        assert_true(reads < 1000 && !transport->finished);
        assert_true(transport->sent_bytes - transport->read_bytes <= CLIENT_WINDOW_BYTES_MAX);
        fake_transport_read(transport);
    }
    return take(transport);
}

TEST_WITH(test_a_large_revision, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a"});
    create(&second, (struct create_options){.key = "a", .fragments = true});
    next(&first), next(&second);
    put_large_revision();
    pump();
    put("b", "later");
    pump();

    assert_int_equal(take_in_parts(&first)->n_events, LARGE_KEYS);
    for (unsigned i = 0; i < LARGE_KEYS; i++) {
        const Etcdserverpb__WatchResponse *fragment = take_in_parts(&second);
        assert_int_equal(fragment->n_events, 1);
        assert_int_equal(fragment->events[0]->kv->key.data[1], i);
        assert_int_equal(fragment->events[0]->kv->value.len, LARGE_VALUE_BYTES);
        assert_int_equal(fragment->fragment, i + 1 < LARGE_KEYS);
    }
    pump();
    assert_string_equal(next(&first), "0: b=later");
    assert_string_equal(next(&second), "0: b=later");
}

/* Another response would land in the middle of the message, and a progress report would claim events that the client
   doesn't have. */
TEST_WITH(test_nothing_interrupts_a_large_revision, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "z", .notifies = true});
    create(&first, (struct create_options){.key = "a"});
    next(&first), next(&first);
    etcd_stream_tick(first.stream, MINUTE);
    put_large_revision();
    pump();

    assert_true(first.held);
    etcd_stream_tick(first.stream, 60 * MINUTE);
    assert_int_equal(take_in_parts(&first)->n_events, LARGE_KEYS);
    assert_string_equal(next(&first), "nothing");
    assert_false(first.held);
}

/* A compaction doesn't cut the response short. */
TEST_WITH(test_a_large_revision_is_compacted, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a"});
    next(&first);
    put_large_revision();
    pump();
    etcd_stream_tick(first.stream, MINUTE);

    put_large_revision();
    pump();
    assert_int_equal(store_compact(fixture_store(&fixture), 3), ERR_OK);
    while (store_compact_step(fixture_store(&fixture), 1000)) continue;
    etcd_stream_tick(first.stream, 2 * MINUTE);
    assert_int_equal(take_in_parts(&first)->n_events, LARGE_KEYS);
}

TEST_WITH(test_a_permission_ends_within_a_large_revision, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a"});
    next(&first);
    put_large_revision();
    pump();

    size_t sent_bytes = first.sent_bytes;
    fixture_enable_auth(&fixture);
    fake_transport_read(&first);
    assert_int_equal(first.status, GRPC_UNAVAILABLE);
    assert_int_equal(first.sent_bytes, sent_bytes);
}

/* After a change of users, an old JSON Web Token can't start a watch. A watch that it started before continues as long
   as the user has the permission. */
TEST_WITH(test_permissions_of_a_token, open_calls, close_calls)
{
    first.stream->caller = fixture_enable_auth(&fixture);
    first.stream->caller.token_revision = kv_users(fixture.kv)->revision;
    create(&first, (struct create_options){.key = "a"});
    assert_string_equal(next(&first), "created 0");

    fixture_change_users(&fixture, &(struct users_change){.kind = ROLE_ADD, .name = bytes_of_string("other")});
    put("a", "1");
    pump();
    assert_string_equal(next(&first), "0: a=1");
    create(&first, (struct create_options){.key = "a"});
    assert_non_null(strstr(next(&first), "revision of auth store is old"));

    fixture_change_users(&fixture, &(struct users_change){.kind = ROLE_DELETE, .name = bytes_of_string("all")});
    put("a", "2");
    pump();
    const Etcdserverpb__WatchResponse *response = take(&first);
    assert_true(response->canceled);
    assert_non_null(strstr(response->cancel_reason, "permission denied"));
    assert_string_equal(next(&first), "nothing");
}

/* The client's certificate may name a new user by now, but only a new stream is authenticated again. */
TEST_WITH(test_a_stream_outlives_its_user, open_calls, close_calls)
{
    first.stream->caller = fixture_enable_auth(&fixture);
    fixture_change_users(&fixture, &(struct users_change){.kind = USER_DELETE, .name = bytes_of_string("ann")});
    create(&first, (struct create_options){.key = "a"});
    assert_int_equal(first.status, GRPC_UNAVAILABLE);
}

/* A denial is final only after a read barrier, since this member may not know the newest roles. */
TEST_WITH(test_a_new_role, open_calls, close_calls)
{
    struct bytes ann = bytes_of_string("ann"), all = bytes_of_string("all");
    first.stream->caller = fixture_enable_auth(&fixture);
    fixture_change_users(&fixture, &(struct users_change){.kind = USER_REVOKE, .name = ann, .role = all});
    create(&first, (struct create_options){.key = "a"});
    assert_true(first.held);
    assert_string_equal(next(&first), "nothing");
    fixture_change_users(&fixture, &(struct users_change){.kind = USER_GRANT, .name = ann, .role = all});
    fake_transport_complete(&first, &(struct kv_result){.error = ERR_OK});
    assert_false(first.held);
    assert_string_equal(next(&first), "created 0");

    fixture_change_users(&fixture, &(struct users_change){.kind = USER_REVOKE, .name = ann, .role = all});
    create(&first, (struct create_options){.key = "a"});
    fake_transport_complete(&first, &(struct kv_result){.error = ERR_OK});
    assert_non_null(strstr(next(&first), "permission denied"));
    assert_false(first.held);
}

/* A client that logged in while authentication was off has to reconnect, with all of its watches. */
TEST_WITH(test_authentication_is_switched_on, open_calls, close_calls)
{
    first.stream->caller = (struct caller){.unchecked = true};
    for (int i = 0; i < 3; i++) create(&first, (struct create_options){.key = "a"});
    fixture_enable_auth(&fixture);
    put("a", "1");
    pump();
    assert_true(first.finished);
    assert_int_equal(first.status, GRPC_UNAVAILABLE);
    for (int i = 0; i < 3; i++) assert_true(take(&first)->created);
    assert_string_equal(next(&first), "nothing");
}

/* Under overload, a watcher catches up before the newest changes are delivered. Clients resume after the header. */
TEST_WITH(test_a_backlog_names_no_revision_that_is_still_to_come, open_calls, close_calls)
{
    struct watch_registry *registry = kv_watch_registry(fixture.kv);
    create(&first, (struct create_options){.key = "a"});
    put("a", "1");
    pump();
    watch_hold_batches(registry, true);
    create(&second, (struct create_options){.key = "a", .start_revision = 2});
    assert_true(take(&second)->created);
    put("a", "2");
    for (int i = 0; i < 3; i++) pump();

    watch_hold_batches(registry, false);
    pump();
    const Etcdserverpb__WatchResponse *backlog = take(&second);
    assert_int_equal(backlog->n_events, 1);
    assert_int_equal(backlog->header->revision, 2);
    assert_int_equal(take(&second)->header->revision, 3);
}

TEST_WITH(test_a_new_watch_waits_for_memory, open_calls, close_calls)
{
    set_client_memory(30000);
    fixture.api.memory.held_bytes = 30001;
    create(&first, (struct create_options){.key = "a"});
    for (unsigned seconds = 0; seconds < 60; seconds++) {
        etcd_stream_tick(first.stream, seconds * TIME_NS_PER_S);
        assert_string_equal(next(&first), "nothing");
        assert_true(first.held);
    }
    assert_int_equal(fixture.host.rejections.totals[LIMIT_WATCHES], 1);

    fixture.api.memory.held_bytes = 0;
    etcd_stream_tick(first.stream, MINUTE);
    assert_string_equal(next(&first), "created 0");
    assert_false(first.held);
}

TEST_WITH(test_a_duplicate_id, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "b", .id = 7});
    assert_string_equal(next(&first), "created 7");
    create(&first, (struct create_options){.key = "a", .id = 7});
    assert_string_equal(next(&first), "created -1, cancelled: mvcc: duplicate watch ID provided on the WatchStream");
    assert_int_equal(watch_watcher_count(kv_watch_registry(fixture.kv)), 1);

    put("a", "1");
    put("b", "2");
    pump();
    assert_string_equal(next(&first), "7: b=2");
    assert_string_equal(next(&first), "nothing");
}

static void cancel(struct fake_transport *transport, int64_t id)
{
    struct buffer request = {0}, message = {0};
    protobuf_append_number(&request, 1, (uint64_t)id);
    protobuf_append_bytes_present(&message, 2, buffer_bytes(&request));
    buffer_free(&request);
    fake_transport_send(transport, &message);
    assert_true(take(transport)->canceled);
}

/* Progress is reported again once the last watcher that starts at a future revision is canceled. */
TEST_WITH(test_progress_after_future_watchers_are_canceled, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a"});
    create(&first, (struct create_options){.key = "a", .id = 1, .start_revision = 100});
    create(&first, (struct create_options){.key = "a", .id = 2, .start_revision = 200});
    while (take(&first) != NULL) continue;

    cancel(&first, 2);
    request_progress(&first);
    assert_string_equal(next(&first), "nothing");
    cancel(&first, 1);
    request_progress(&first);
    assert_string_equal(next(&first), "-1: progress to 1");
}

TEST_WITH(test_a_request_that_unpacks_to_too_much_is_rejected_and_counted, open_calls, close_calls)
{
    struct buffer message = {0};
    for (int i = 0; i < 500000; i++) protobuf_append_number_present(&message, 15, 0);
    fake_transport_send(&first, &message);
    assert_string_equal(first.text, "etcdserver: request is too large");
    assert_int_equal(first.stream->api->host->rejections.totals[LIMIT_REQUEST_SIZE], 1);
}

TEST_WITH(test_the_connection_is_told_of_its_watches, open_calls, close_calls)
{
    create(&first, (struct create_options){.key = "a", .id = 1});
    int64_t one_bytes = first.stream_bytes;
    create(&first, (struct create_options){.key = "a longer key", .id = 2});
    assert_int_equal(first.stream_bytes, 2 * one_bytes + strlen(" longer key"));
    assert_string_equal(next(&first), "created 1");
    assert_string_equal(next(&first), "created 2");

    cancel(&first, 2);
    assert_int_equal(first.stream_bytes, one_bytes);
}
