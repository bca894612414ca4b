/* Clients download backups from the memory of a node that has no disk. */
#include "server/snapshot_download.h"

#include <stdio.h>

#include "../api/fixture.h"
#include "../unit.h"
#include "base/digest.h"
#include "base/mem.h"
#include "etcd_files/etcd_db.h"
#include "kv/kv_internal.h"
#include "kv/kv_snapshot.h"

#define KEY_COUNT 3000u
#define LEASE_COUNT 20000u

static const struct api_snapshots *const functions = &snapshot_downloads_functions;
static struct fixture fixture;
static struct snapshot_downloads downloads;

static void fill_with_ones(void *user, void *data, size_t size)
{
    (void)user;
    memset(data, 1, size);
}

/* Sets all values to this letter, and compacts the old ones. */
static void rewrite_keys(char letter)
{
    char key[16], value[500];
    memset(value, letter, sizeof value);
    for (unsigned i = 0; i < KEY_COUNT; i++) {
        snprintf(key, sizeof key, "key-%u", i);
        fixture_put(&fixture, bytes_of_string(key), bytes_of(value, sizeof value));
    }
    struct store *store = fixture_store(&fixture);
    store_compact(store, store_current_revision(store));
    while (store_compact_step(store, SIZE_MAX)) continue;
    fixture_end_iteration(&fixture);
}

static void begin(void)
{
    fixture_open(&fixture);
    fixture.api.entropy = fill_with_ones;
    downloads = (struct snapshot_downloads){.api = &fixture.api, .logger = &logger_none};
    rewrite_keys('a');
}

static struct snapshot_download *open_download(bool own_format)
{
    return functions->open(&downloads, (struct api_snapshot_kind){.own_format = own_format, .has_users = true});
}

struct content {
    size_t key_count, lease_count;
};

static bool count_content(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct content *content = user;
    assert_int_equal(header->position, KEY_COUNT + 1);
    if (chunk->type == KV_CHUNK_LEASES) content->lease_count += chunk->payload.size / STORE_LEASE_ITEM_BYTES;
    if (chunk->type != KV_CHUNK_KEYS) return true;
    struct snapshot_item_reader reader;
    snapshot_item_reader_open(&reader, chunk->payload);
    for (struct snapshot_item item; snapshot_item_next(&reader, &item); content->key_count++)
        assert_true(item.value.size == 500 && item.value.data[499] == 'a');
    return snapshot_item_reader_close(&reader);
}

static struct content read_backup(struct bytes file, bool own_format)
{
    struct content content = {0};
    uint8_t digest[SHA256_BYTES];
    char text[ERROR_TEXT_BYTES];
    assert_int_equal(file.size % SNAPSHOT_COPY_ALIGNMENT, SHA256_BYTES);
    assert_int_equal(etcd_db_check_digest(&file, digest, text), ERR_OK);
    if (!own_format) {
        assert_int_equal(etcd_db_read(file, count_content, &content, text), ERR_OK);
        return content;
    }

    struct snapshot_reader *reader = snapshot_reader_new();
    snapshot_reader_feed(reader, file);
    for (struct snapshot_chunk chunk = {0}; chunk.type != SNAPSHOT_CHUNK_END;) {
        assert_int_equal(snapshot_reader_next(reader, &chunk), ERR_OK);
        assert_true(count_content(&content, snapshot_reader_header(reader), &chunk));
    }
    snapshot_reader_free(reader);
    return content;
}

TEST(test_writes_and_compactions_between_the_steps_do_not_show)
{
    for (int own_format = 0; own_format <= 1; own_format++) {
        begin();
        for (uint64_t id = 1; id <= LEASE_COUNT; id++) store_lease_grant(fixture_store(&fixture), id, 60);
        struct snapshot_download *download = open_download(own_format);
        struct buffer file = {0};
        struct api_snapshot_chunk chunk = {0};
        for (unsigned step = 0; !chunk.is_digest; step++) {
            if (step % 4 == 0) rewrite_keys('b');
            bool was_complete = step > 0 && chunk.left_bytes == 0;
            assert_int_equal(functions->next(download, &chunk), ERR_OK);
            assert_int_equal(chunk.is_digest, was_complete);
            assert_true(chunk.data.size <= 2 * SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET);
            buffer_append(&file, chunk.data.data, chunk.data.size);
        }
        functions->close(download);
        assert_false(fixture_has_view(&fixture));

        struct content content = read_backup(buffer_bytes(&file), own_format);
        assert_int_equal(content.key_count, KEY_COUNT);
        assert_int_equal(content.lease_count, LEASE_COUNT);
        buffer_free(&file);
        fixture_close(&fixture);
    }
}

TEST(test_a_stalled_download_ends_only_when_memory_runs_out)
{
    begin();
    fixture.kv->memory.measured.limit_bytes = 3 * store_memory_bytes(fixture_store(&fixture));
    struct api_snapshot_chunk chunk;
    struct snapshot_download *download = open_download(false);
    rewrite_keys('b');
    assert_int_equal(functions->next(download, &chunk), ERR_OK);

    rewrite_keys('c');
    rewrite_keys('d');
    assert_false(fixture_has_view(&fixture));
    assert_int_equal(functions->next(download, &chunk), ERR_NO_MEMORY);
    functions->close(download);
    fixture_close(&fixture);
}

TEST(test_the_store_is_released_during_a_download)
{
    begin();
    struct api_snapshot_chunk chunk;
    struct snapshot_download *download = open_download(false);
    assert_int_equal(functions->next(download, &chunk), ERR_OK);
    lessor_stop(fixture.kv);
    while (!kv_machine.restore.release(fixture.kv)) continue;
    assert_int_equal(functions->next(download, &chunk), ERR_NOT_READY);
    functions->close(download);
    fixture_close(&fixture);
}

TEST(test_any_number_may_run_and_the_largest_counts_as_the_store)
{
    begin();
    struct snapshot_download *running[20];
    struct api_snapshot_chunk chunk;
    uint64_t before_bytes = mem_used_bytes();
    for (size_t i = 0; i < ARRAY_COUNT(running); i++) {
        running[i] = open_download(false);
        assert_int_equal(functions->next(running[i], &chunk), ERR_OK);
    }
    uint64_t each_bytes = (mem_used_bytes() - before_bytes) / ARRAY_COUNT(running);
    assert_in_range(fixture.api.memory.backup_bytes, each_bytes / 4, each_bytes);

    for (size_t i = 0; i < ARRAY_COUNT(running); i++) functions->close(running[i]);
    assert_int_equal(fixture.api.memory.backup_bytes, 0);
    fixture_close(&fixture);
}
