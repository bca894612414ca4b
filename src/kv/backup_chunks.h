/*
 * backup_chunks.h - the copy of a snapshot that is given to a client.
 *
 * A backup has the same chunks as the snapshot. Only the secret that signs tokens (KV_CHUNK_TOKEN_SECRET) is replaced
 * with zeros, so that nobody can use a backup to pose as a user of the cluster. Without users, the chunks with users,
 * roles and hashes of passwords are empty.
 */
#ifndef CORACLE_KV_BACKUP_CHUNKS_H
#define CORACLE_KV_BACKUP_CHUNKS_H

#include "replog/replog.h"

/* Appends a chunk, as snapshot_reader_next returned it, to `out`. `writer` must be all zero before the first chunk. */
void kv_snapshot_write_backup_chunk(struct snapshot_writer *writer, const struct snapshot_header *header,
                                    const struct snapshot_chunk *chunk, bool has_users, struct buffer *out);

#endif
