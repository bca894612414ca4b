/* Hash and HashKV: each hashes one revision, in steps, while the store changes. */
#include <stdio.h>

#include "../unit.h"
#include "base/protobuf_wire.h"
#include "fake_transport.h"
#include "fixture.h"
#include "proto/etcd/rpc.pb-c.h"

#define HASH "/etcdserverpb.Maintenance/Hash"
#define HASH_KV "/etcdserverpb.Maintenance/HashKV"
#define KEYS 20000

static struct fixture fixture;
static struct fake_transport transport;
static char value[300000];

static void put(int number, size_t value_bytes)
{
    char key[16];
    snprintf(key, sizeof key, "%06d", number);
    fixture_put(&fixture, bytes_of_string(key), bytes_of(value, value_bytes));
}

static void request_hash(const char *path, store_revision revision)
{
    struct buffer message = {0};
    protobuf_append_number(&message, 1, (uint64_t)revision);
    fake_transport_open(&transport, &fixture.api, path);
    fake_transport_send(&transport, &message);
}

static void change_the_store(unsigned iteration)
{
    struct store *store = fixture_store(&fixture);
    for (int i = 0; i < 50; i++) put((int)iteration * 997 + i * 31, 7);
    store_compact(store, store_current_revision(store));
    while (store_compact_step(store, 1000)) continue;
}

/* Returns the hash, and the number of iterations it took in *iterations. If `among_changes` is true, the store changes
   in each iteration. */
static uint32_t hash_at(const char *path, store_revision revision, bool among_changes, unsigned *iterations)
{
    request_hash(path, revision);
    for (*iterations = 0; !transport.finished; ++*iterations) {
        if (among_changes) change_the_store(*iterations);
        assert_int_equal(transport.requests[transport.first_request].wait, API_YIELD);
        fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
    }
    assert_int_equal(transport.status, GRPC_OK);
    assert_false(fixture_has_view(&fixture)); /* even though the client hasn't read the response */
    const ProtobufCMessage *response = fake_transport_take(&transport);
    uint32_t hash = path[strlen(path) - 1] == 'V' ? ((const Etcdserverpb__HashKVResponse *)response)->hash
                                                  : ((const Etcdserverpb__HashResponse *)response)->hash;
    fake_transport_close(&transport);
    return hash;
}

TEST(test_one_revision_in_steps)
{
    unsigned iterations;
    fixture_open(&fixture);
    for (int i = 0; i < KEYS; i++) put(i, 20);
    store_revision revision = store_current_revision(fixture_store(&fixture));
    uint32_t hash = hash_at(HASH, 0, false, &iterations);
    assert_true(iterations >= KEYS / 5000);
    put(1, 7);
    assert_int_equal(hash_at(HASH_KV, revision, true, &iterations), hash);
    assert_int_not_equal(hash_at(HASH_KV, 0, true, &iterations), hash);
    fixture_close(&fixture);
}

TEST(test_an_empty_store_has_a_hash)
{
    unsigned iterations;
    fixture_open(&fixture);
    uint32_t hash = hash_at(HASH, 0, false, &iterations);
    assert_int_not_equal(hash, 0);
    assert_int_equal(hash_at(HASH_KV, 0, false, &iterations), hash);
    fixture_close(&fixture);
}

/* Few keys can have large values, which take several iterations too. */
TEST(test_large_values)
{
    fixture_open(&fixture);
    unsigned iterations;
    put(1, 20);
    hash_at(HASH, 0, false, &iterations);
    assert_int_equal(iterations, 0);
    for (int i = 0; i < 40; i++) put(i, sizeof value);
    hash_at(HASH, 0, false, &iterations);
    assert_true(iterations >= 8);
    fixture_close(&fixture);
}

static void assert_failed(const char *text)
{
    assert_true(transport.finished);
    assert_int_equal(transport.status, GRPC_OUT_OF_RANGE);
    assert_string_equal(transport.text, text);
    assert_false(fixture_has_view(&fixture));
    fake_transport_close(&transport);
}

TEST(test_unavailable_revisions)
{
    fixture_open(&fixture);
    for (int i = 0; i < KEYS; i++) put(i, 20);
    request_hash(HASH_KV, KEYS + 2);
    assert_failed("etcdserver: mvcc: required revision is a future revision");
    store_compact(fixture_store(&fixture), 9);
    request_hash(HASH_KV, 8);
    assert_failed("etcdserver: mvcc: required revision has been compacted");
    /* A hash never waits for the client, but can still lose its view if the node is slow. */
    request_hash(HASH_KV, KEYS + 1);
    fixture_lose_views(&fixture);
    fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
    assert_failed("etcdserver: mvcc: required revision has been compacted");
    fixture_close(&fixture);
}
