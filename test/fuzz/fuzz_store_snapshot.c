/*
 * Loads any bytes as the store's part of a snapshot. With or without compression, an accepted input must give a valid
 * store that writes the same items again, and stays valid after changes and a compaction. A load that omits values must
 * accept the same inputs.
 *
 * Input: 1 byte revision, 1 byte compacted revision, then the payload.
 */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/mem.h"
#include "store/store_snapshot.h"
#include "test/sim/checks/sim_check_store.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns NULL if the payload is rejected. */
static struct store *load(const uint8_t *revisions, struct bytes payload, bool compresses, const char *value_prefix)
{
    struct store *store = store_new();
    store_set_compression(store, compresses);
    struct store_loader *loader = store_loader_new(store, revisions[0], revisions[1]);
    store_loader_restrict_values(loader, bytes_of_string(value_prefix));
    store_loader_feed(loader, payload);
    if (store_loader_finish(loader) != ERR_OK) {
        store_free(store);
        return NULL;
    }
    store_verify(store);
    return store;
}

/* Appends the items with their values decompressed. */
static void append_uncompressed(struct bytes payload, struct buffer *out)
{
    struct snapshot_item_reader reader;
    snapshot_item_reader_open(&reader, payload);
    for (struct snapshot_item item; snapshot_item_next(&reader, &item);) {
        snapshot_item_append(out, &item);
        if (!item.is_compressed) continue;

        /* Comparisons decompress only a prefix, which must succeed for every block that was accepted. */
        size_t size = 1 + out->size % item.value.size;
        uint8_t *prefix = mem_alloc(size);
        CHECK(value_decompress(&item.compressed, prefix, size) && memcmp(prefix, item.value.data, size) == 0);
        mem_free(prefix);
    }
    CHECK(snapshot_item_reader_close(&reader));
}

static void check_writes_the_same(struct store *store, struct bytes payload)
{
    struct buffer expected = {0}, written = {0}, chunk = {0};
    append_uncompressed(payload, &expected);
    struct store_snapshot_writer writer;
    store_snapshot_begin(store, &writer);
    while (!writer.done) {
        buffer_clear(&chunk);
        store_snapshot_next(store, &writer, 100, &chunk);
        append_uncompressed(buffer_bytes(&chunk), &written);
    }
    store_snapshot_end(store, &writer);
    CHECK(bytes_equal(buffer_bytes(&written), buffer_bytes(&expected)));
    buffer_free(&expected);
    buffer_free(&written);
    buffer_free(&chunk);
}

static void change_and_compact(struct store *store)
{
    store_begin(store);
    store_put(store, bytes_of_string("a"), bytes_of_string("value"), 1, NULL);
    store_delete_range(store, bytes_of_string("b"), bytes_of(NULL, 0));
    store_revision revision = store_end(store);
    store_verify(store);
    CHECK(store_compact(store, revision) == ERR_OK);
    CHECK(store_history_bytes(store) == 0);
    while (store_compact_step(store, 3)) continue;
    store_verify(store);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) return 0;
    struct bytes payload = bytes_of(data + 2, size - 2);
    struct store *stores[] = {load(data, payload, true, ""), load(data, payload, false, "")};
    CHECK((stores[0] == NULL) == (stores[1] == NULL));

    struct store *restricted = load(data, payload, true, "b");
    CHECK((restricted == NULL) == (stores[0] == NULL));
    store_free(restricted);

    for (size_t i = 0; i < ARRAY_COUNT(stores) && stores[i] != NULL; i++) {
        check_writes_the_same(stores[i], payload);
        change_and_compact(stores[i]);
        store_free(stores[i]);
    }
    return 0;
}
