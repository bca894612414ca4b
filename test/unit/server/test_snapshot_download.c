/* Clients download the current snapshot. */
#include "server/snapshot_download.h"

#include "../replog/snapshot_fixture.h"
#include "base/digest.h"

static struct node node;
static struct snapshot_downloads *copies;

static void begin(uint64_t seed)
{
    start(&node, LEADER, seed);
    copies = snapshot_downloads_new(node.handler, &node.disk_fixture.queue, &node.disk_fixture.logger);
}

static void end(void)
{
    snapshot_downloads_free(copies);
    node_free(&node);
}

/* The part that a client has downloaded so far. */
struct reading {
    struct snapshot_download *copy;
    uint64_t size_bytes;
    struct buffer got;
    size_t last_bytes;
    enum error error;
};

static void on_read(void *user, enum error error, struct bytes data, uint64_t left_bytes)
{
    struct reading *reading = user;
    if (reading->size_bytes == 0) reading->size_bytes = data.size + left_bytes;
    if (error == ERR_OK && reading->got.size < reading->size_bytes) {
        assert_int_equal(reading->got.size + data.size + left_bytes, reading->size_bytes);
    }
    assert_int_equal(reading->error, ERR_OK);
    reading->error = error;
    reading->last_bytes = data.size;
    assert_true(data.size <= node.machine.chunk_bytes + SNAPSHOT_DOWNLOAD_READ_BYTES + KIB);
    if (data.size > 0) buffer_append(&reading->got, data.data, data.size);
}

static enum error open_download(struct reading *reading)
{
    *reading = (struct reading){.copy = NULL};
    struct api_snapshot_kind kind = {.own_format = true, .has_users = true};
    return snapshot_downloads_functions.open(copies, kind, on_read, reading, &reading->copy);
}

static void read_next(struct reading *reading)
{
    snapshot_downloads_functions.next(reading->copy);
    assert_true(STAILQ_EMPTY(&node.disk_fixture.urgent)); /* log writes have priority */
    disk_fixture_run(&node.disk_fixture);
}

static void read_all(struct reading *reading)
{
    do {
        read_next(reading);
    } while (reading->error == ERR_OK && reading->got.size < reading->size_bytes);
}

static void close_download(struct reading *reading)
{
    snapshot_downloads_functions.close(reading->copy);
    disk_fixture_run(&node.disk_fixture);
    buffer_free(&reading->got);
}

/* The download is the file, padded with zeros to a multiple of 512 bytes, and then the SHA-256 of all that. */
TEST(test_complete_downloads)
{
    begin(1);
    make(&node, 1, 1000);
    size_t overhead = (size_t)snapshot_store_current(node.handler)->size_bytes - 1000;
    node.machine.chunk_bytes = 2 * MIB;
    static const size_t sizes[] = {4096, 4097, 4096 + 511, 128 * KIB - 1, 128 * KIB, 128 * KIB + 1, MIB + 3};
    for (size_t i = 0; i < ARRAY_COUNT(sizes); i++) {
        make(&node, 10 + i, sizes[i] - overhead);
        assert_int_equal(disk_fixture_size(&node.disk_fixture, current_path(&node)), sizes[i]);
        struct reading reading;
        assert_int_equal(open_download(&reading), ERR_OK);
        read_all(&reading);
        assert_int_equal(reading.size_bytes, (sizes[i] + 511) / 512 * 512);
        assert_int_equal(reading.got.size, reading.size_bytes);
        read_next(&reading);
        assert_int_equal(reading.last_bytes, SHA256_BYTES);

        uint8_t *expected = mem_alloc_zero(reading.size_bytes);
        disk_fixture_read(&node.disk_fixture, current_path(&node), 0, expected, sizes[i]);
        assert_memory_equal(reading.got.data, expected, reading.size_bytes);
        uint8_t digest[SHA256_BYTES];
        digest_sha256(bytes_of(expected, reading.size_bytes), digest);
        assert_memory_equal(reading.got.data + reading.size_bytes, digest, SHA256_BYTES);
        mem_free(expected);
        close_download(&reading);
    }
    end();
}

/* Newer snapshots are made meanwhile. An old one is deleted when its last reader closes it. */
TEST(test_stays_until_the_last_reader_closes)
{
    begin(1);
    make(&node, 5, MIB);
    char old[64];
    strcpy(old, current_path(&node));
    struct reading first, second;
    assert_int_equal(open_download(&first), ERR_OK);
    assert_int_equal(open_download(&second), ERR_OK);
    read_next(&first);
    make(&node, 6, 1000);
    make(&node, 7, 1000);
    assert_int_equal(disk_fixture_count(&node.disk_fixture, DIRECTORY, ".snap"), 2);
    read_all(&first);
    assert_int_equal(first.error, ERR_OK);
    assert_int_equal(first.got.size, first.size_bytes);
    close_download(&first);
    assert_true(disk_fixture_exists(&node.disk_fixture, old));
    /* Closes the download during a read. */
    snapshot_downloads_functions.next(second.copy);
    assert_false(snapshot_downloads_idle(copies));
    snapshot_downloads_functions.close(second.copy);
    assert_true(disk_fixture_exists(&node.disk_fixture, old));
    disk_fixture_run(&node.disk_fixture);
    assert_int_equal(second.got.size, 0);
    assert_false(disk_fixture_exists(&node.disk_fixture, old));
    assert_true(snapshot_store_idle(node.handler));
    end();
}

/* For any corrupt byte, the download fails before the SHA-256, so the client can't mistake it for an intact
   snapshot. */
TEST(test_corruption_is_found)
{
    static const struct {
        uint64_t at;
        bool from_end;
    } offsets[] = {{0, false}, {100, false}, {200 * KIB, false}, {1, true}, {30, true}};
    for (size_t i = 0; i < ARRAY_COUNT(offsets); i++) {
        begin(i);
        make(&node, 5, 300 * KIB);
        uint64_t size = snapshot_store_current(node.handler)->size_bytes;
        disk_fixture_flip(&node.disk_fixture, current_path(&node),
                          offsets[i].from_end ? size - offsets[i].at : offsets[i].at, 4);
        struct reading reading;
        assert_int_equal(open_download(&reading), ERR_OK);
        read_all(&reading);
        assert_int_equal(reading.error, ERR_CORRUPT_FILE);
        assert_int_equal(node.suspect_count, 1);
        assert_true(disk_fixture_logged(&node.disk_fixture, "failed to read the snapshot for a client download"));
        close_download(&reading);
        /* A snapshot that is known to be corrupt isn't offered. */
        snapshot_store_mark_bad(node.handler, snapshot_store_current(node.handler)->epoch, true);
        assert_int_equal(open_download(&reading), ERR_NOT_READY);
        end();
    }
}

TEST(test_limits)
{
    begin(1);
    struct reading readings[SNAPSHOT_DOWNLOADS_MAX + 1];
    assert_int_equal(open_download(&readings[0]), ERR_NOT_READY); /* there is no snapshot */
    make(&node, 5, 1000);
    for (size_t i = 0; i < SNAPSHOT_DOWNLOADS_MAX; i++) assert_int_equal(open_download(&readings[i]), ERR_OK);
    assert_int_equal(open_download(&readings[SNAPSHOT_DOWNLOADS_MAX]), ERR_OVERLOADED);
    close_download(&readings[3]);
    assert_int_equal(open_download(&readings[3]), ERR_OK);
    /* The node stops while clients read, and one read is in progress. */
    snapshot_downloads_functions.next(readings[0].copy);
    make(&node, 6, 1000);
    snapshot_store_stop(node.handler);
    snapshot_downloads_functions.next(readings[1].copy);
    for (size_t i = 0; i < SNAPSHOT_DOWNLOADS_MAX; i++) {
        snapshot_downloads_functions.close(readings[i].copy);
        buffer_free(&readings[i].got);
    }
    assert_int_equal(disk_fixture_waiting(&node.disk_fixture),
                     1); /* only the read; nothing was started for the old snapshot */
    end();
}
