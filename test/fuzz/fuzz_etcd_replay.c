/* Replays any bytes as the requests in etcd's WAL. Each request is a byte for its size, and then its data. The replay
   must either reach the last entry, or name the entry at which it fails. */
#include <stddef.h>
#include <stdint.h>

#include "backup/etcd_import/etcd_replay.h"
#include "base/check.h"
#include "base/mem.h"
#include "etcd_files/bolt.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct buffer empty_database(void)
{
    struct bolt_writer writer = {.out = NULL};
    struct buffer database = {.data = NULL};
    for (unsigned pass = 0; pass < 2; pass++) {
        if (pass == 1) bolt_writer_begin_writing(&writer, &database);
        bolt_writer_end_bucket(&writer, "key");
        bolt_writer_end(&writer);
    }
    bolt_writer_free(&writer);
    return database;
}

static bool note_index(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    (void)chunk;
    *(raft_index *)user = header->index;
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct etcd_wal wal = {.entries = NULL};
    struct reader input = reader_of(bytes_of(data, size));
    while (reader_left(&input) > 0) {
        size_t request_bytes = reader_u8(&input);
        struct bytes request = reader_bytes(&input, min_u64(request_bytes, reader_left(&input)));
        struct etcd_wal_entry entry = {.index = wal.count + 2, .term = 1, .data = request};
        MEM_APPEND(wal.entries, wal.count, wal.capacity, entry);
    }

    char text[ERROR_TEXT_BYTES];
    struct buffer database = empty_database();
    raft_index last_index = 0;
    uint64_t rejected_count;
    enum error error = etcd_replay(buffer_bytes(&database), &wal, note_index, &last_index, &rejected_count, text);
    CHECK(error == ERR_OK ? last_index == wal.count + 1 : error == ERR_BAD_VERSION && strstr(text, "entry ") == text);
    CHECK(rejected_count <= wal.count);

    buffer_free(&database);
    etcd_wal_free(&wal);
    return 0;
}
