/* Snapshot: sends a file in pieces, no faster than the client reads them. */

#include "../unit.h"
#include "base/mem.h"
#include "fake_transport.h"
#include "fixture.h"
#include "proto/etcd/rpc.pb-c.h"

#define METHOD "/etcdserverpb.Maintenance/Snapshot"
#define READ_BYTES 100000u /* deliberately not a round number */
#define FILE_BYTES (20 * READ_BYTES + 77)
#define DIGEST "0123456789abcdef0123456789abcdef"

/* A host with one file. Each byte of the file depends on its position. */
struct snapshot_download {
    uint64_t at;
    enum error error;
    bool closed;
};

static struct fixture fixture;
static struct fake_transport transport;
static struct snapshot_download host;

static struct snapshot_download *open_download(void *user, struct api_snapshot_kind kind)
{
    assert_false(kind.own_format);
    struct snapshot_download *copy = user;
    *copy = (struct snapshot_download){0};
    return copy;
}

static void close_download(struct snapshot_download *copy)
{
    assert_false(copy->closed);
    copy->closed = true;
}

static uint8_t byte_at(uint64_t at)
{
    return (uint8_t)(at * 31 >> 8 ^ at);
}

static enum error read_next(struct snapshot_download *copy, struct api_snapshot_chunk *out)
{
    assert_false(copy->closed);
    static uint8_t chunk[READ_BYTES];
    size_t size = FILE_BYTES - copy->at < READ_BYTES ? FILE_BYTES - copy->at : READ_BYTES;
    for (size_t i = 0; i < size; i++) chunk[i] = byte_at(copy->at + i);
    copy->at += size;
    *out = (struct api_snapshot_chunk){.data = size > 0 ? bytes_of(chunk, size) : bytes_of_string(DIGEST),
                                       .left_bytes = FILE_BYTES - copy->at,
                                       .is_digest = size == 0};
    return copy->error;
}

static const struct api_snapshots snapshots = {.open = open_download, .next = read_next, .close = close_download};

static bool wants_step(void)
{
    return !transport.finished && transport.first_request < transport.request_count;
}

/* Gives the call its next time slice. */
static void deliver(void)
{
    fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
}

static void begin(void)
{
    fixture_open(&fixture);
    fixture.api.snapshots = &snapshots;
    fixture.api.snapshots_host = &host;
    fake_transport_open(&transport, &fixture.api, METHOD);
    fake_transport_send(&transport, &(struct buffer){.data = NULL});
    assert_int_equal(transport.request_count, 1);
    assert_int_equal(transport.requests[0].wait, API_READ);
}

static void end(void)
{
    fake_transport_close(&transport);
    fixture_close(&fixture);
}

static size_t waiting_bytes(void)
{
    return etcd_stream_waiting_bytes(transport.stream);
}

/* The client reads nothing until the server stops sending, and then reads one message at a time. */
TEST(test_pieces_for_a_slow_client)
{
    begin();
    fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
    uint64_t at = 0;
    const Etcdserverpb__SnapshotResponse *piece;
    for (;;) {
        while (wants_step()) {
            deliver();
            assert_true(waiting_bytes() <= CLIENT_WINDOW_BYTES_MAX);
        }
        piece = (const Etcdserverpb__SnapshotResponse *)fake_transport_take(&transport);
        assert_non_null(piece);
        assert_string_equal(piece->version, "3.7.0");
        if (at == FILE_BYTES) break;
        assert_in_range(piece->blob.len, 1, 32 * 1024);
        for (size_t i = 0; i < piece->blob.len; i++) assert_int_equal(piece->blob.data[i], byte_at(at + i));
        at += piece->blob.len;
        assert_int_equal(piece->remaining_bytes, FILE_BYTES - at);
    }
    assert_int_equal(piece->remaining_bytes, 0);
    assert_int_equal(piece->blob.len, 32);
    assert_memory_equal(piece->blob.data, DIGEST, 32);
    assert_null(fake_transport_take(&transport));
    assert_true(transport.finished && transport.status == GRPC_OK);
    end();
    assert_true(host.closed);
}

/* Lets the client read `pieces` pieces of 32 KiB per second. Returns the seconds until the server aborted or finished
   the download. */
static uint32_t seconds_until_the_end(uint32_t pieces)
{
    begin();
    fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
    uint32_t seconds = 0;
    for (; !transport.finished && seconds < 1000; seconds++) {
        for (uint32_t i = 0; i < pieces; i++) {
            while (wants_step()) deliver();
            fake_transport_take(&transport);
        }
        while (wants_step()) deliver();
        etcd_stream_tick(transport.stream, (1000 + seconds) * TIME_NS_PER_S);
    }
    return seconds;
}

TEST(test_a_client_that_is_too_slow)
{
    assert_in_range(seconds_until_the_end(0), 10, 12);
    assert_true(transport.status == GRPC_RESOURCE_EXHAUSTED);
    assert_true(host.closed); /* the file is closed before the call is */
    end();
    assert_in_range(seconds_until_the_end(1), 12, 20);
    assert_true(transport.status == GRPC_RESOURCE_EXHAUSTED);
    end();
    seconds_until_the_end(5);
    assert_true(transport.status == GRPC_OK);
    end();
}

TEST(test_etcds_format_needs_the_root_role)
{
    begin();
    transport.stream->caller = fixture_enable_auth(&fixture);
    deliver();
    assert_true(transport.finished);
    assert_int_equal(transport.status, GRPC_PERMISSION_DENIED);
    end();
}

/* The role is revoked while its user downloads a snapshot. */
TEST(test_a_lost_role)
{
    struct users_change change = {.kind = USER_GRANT, .name = bytes_of_string("ann"), .role = bytes_of_string("root")};
    begin();
    transport.stream->caller = fixture_enable_auth(&fixture);
    fixture_change_users(&fixture, &change);
    fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
    assert_false(transport.finished);
    change.kind = USER_REVOKE;
    fixture_change_users(&fixture, &change);
    while (fake_transport_take(&transport) != NULL) continue;
    deliver();
    assert_null(fake_transport_take(&transport));
    assert_true(transport.finished);
    assert_int_equal(transport.status, GRPC_PERMISSION_DENIED);
    assert_false(wants_step());
    end();
    assert_true(host.closed);
}

TEST(test_failures)
{
    begin();
    fake_transport_complete(&transport, &(struct kv_result){.error = ERR_NO_LEADER});
    assert_string_equal(transport.text, "etcdserver: no leader");
    end();

    begin();
    fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
    host.error = ERR_NO_MEMORY;
    fake_transport_read(&transport);
    deliver();
    assert_int_equal(transport.status, GRPC_RESOURCE_EXHAUSTED);
    end();
    assert_true(host.closed);

    /* The client disconnects between two steps. */
    begin();
    fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
    end();
    assert_true(host.closed);
}
