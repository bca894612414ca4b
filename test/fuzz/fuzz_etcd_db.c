/*
 * Reads any bytes as the database of an etcd. If it is accepted, a store must be able to load its content. Also reads
 * them as one mvccpb.KeyValue, and compares the result with protobuf-c's.
 */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "etcd_files/etcd_db.h"
#include "etcd_files/etcd_wal.h"
#include "etcd_files/key_value.h"
#include "kv/kv_snapshot.h"
#include "proto/binary.h"
#include "proto/etcd_files.pb-c.h"
#include "store/store_snapshot.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct content {
    unsigned last_type;
    int64_t revision;
    struct store *store;
    struct store_loader *loader;
};

static bool collect_content(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct content *content = user;
    CHECK(header->floor <= header->position && content->last_type != SNAPSHOT_CHUNK_END);
    content->last_type = chunk->type;
    content->revision = header->position;
    if (content->loader == NULL) content->loader = store_loader_new(content->store, header->position, header->floor);
    if (chunk->type == KV_CHUNK_KEYS) CHECK(store_loader_feed(content->loader, chunk->payload) == ERR_OK);
    return true;
}

static void compare_key_value(struct bytes message)
{
    struct arena arena = {0};
    const Mvccpb__KeyValue *expected = etcd_record_unpack(&mvccpb__key_value__descriptor, message, &arena);
    struct etcd_key_value kv;
    CHECK((etcd_key_value_read(message, &kv) && !kv.has_wrong_wire_type) == (expected != NULL));
    if (expected != NULL) {
        CHECK(bytes_equal(kv.key, proto_bytes(expected->key)) && bytes_equal(kv.value, proto_bytes(expected->value)));
        CHECK((int64_t)kv.create_revision == expected->create_revision && (int64_t)kv.version == expected->version);
        CHECK((int64_t)kv.mod_revision == expected->mod_revision && (int64_t)kv.lease == expected->lease);
    }
    arena_free(&arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char text[ERROR_TEXT_BYTES];
    struct content content = {.store = store_new()};
    etcd_db_read_facts(bytes_of(data, size), &(struct etcd_db_facts){0}, text);
    enum error error = etcd_db_read(bytes_of(data, size), collect_content, &content, text);
    CHECK((error == ERR_OK) == (content.last_type == SNAPSHOT_CHUNK_END));
    CHECK((error == ERR_OK) == (text[0] == '\0'));
    enum error loaded = content.loader != NULL ? store_loader_finish(content.loader) : ERR_CORRUPT_FILE;
    CHECK(error != ERR_OK || loaded == ERR_OK);
    store_free(content.store);

    int64_t revision;
    enum error revision_error = etcd_db_read_revision(bytes_of(data, size), &revision, text);
    CHECK(error != ERR_OK || (revision_error == ERR_OK && revision == content.revision));

    compare_key_value(bytes_of(data, size));
    return 0;
}
