#include "kv/backup_chunks.h"

#include "base/mem.h"
#include "kv/kv_chunks.h"

void kv_snapshot_write_backup_chunk(struct snapshot_writer *writer, const struct snapshot_header *header,
                                    const struct snapshot_chunk *chunk, bool has_users, struct buffer *out)
{
    writer->snapshot_id = header->snapshot_id;
    if (chunk->type == SNAPSHOT_CHUNK_END) {
        snapshot_write_end(writer, out);
    } else if (chunk->type == KV_CHUNK_TOKEN_SECRET) {
        uint8_t *zeros = mem_alloc_zero(chunk->payload.size + 1);
        snapshot_write_chunk(writer, chunk->type, bytes_of(zeros, chunk->payload.size), out);
        mem_free(zeros);
    } else if (chunk->type == KV_CHUNK_USERS && !has_users) {
        snapshot_write_chunk(writer, chunk->type, bytes_of(NULL, 0), out);
    } else {
        snapshot_write_copy(writer, chunk, out);
    }
}
