/*
 * snapshot_format.h - a snapshot file: the state at an applied index. (SnapshotPersistence, SnapshotMetadataPersistence)
 *
 * A codec of chunks with checksums. The state machine defines the payload of its chunks. The same bytes are stored on
 * disk and sent to peers.
 *
 * File `snapshot-<epoch>.snap` (16 hex digits; the epoch counts the snapshots of this member):
 *
 *     chunk 0:       SNAPSHOT_CHUNK_HEADER
 *     chunk 1:       SNAPSHOT_CHUNK_SESSIONS (replog/command_sessions.h)
 *     chunks 2..n-2: chunks of the state machine, in an order that it defines
 *     chunk n-1:     SNAPSHOT_CHUNK_END
 *
 * A chunk:
 *
 *          0  4   crc32c of the snapshot id (8 bytes), then bytes 4.. to the payload's end
 *          4  4   payload bytes, at most SNAPSHOT_CHUNK_PAYLOAD_BYTES_MAX
 *          8  4   chunk number, from 0
 *         12  1   type (enum snapshot_chunk_type)
 *         13  3   zero
 *         16  …   payload
 *
 * The snapshot id is random. Chunk 0, which has the id in its payload, is checked with id 0. All later chunks are
 * checked with the id, so that chunks of two snapshots are never mixed.
 *
 * Payload of SNAPSHOT_CHUNK_HEADER:
 *
 *          0  4   magic "CSNP"
 *          4  4   format version
 *          8  8   snapshot id
 *         16  8   cluster id
 *         24  8   index of the last entry that the snapshot covers
 *         32  8   that entry's term
 *         40  4   that entry's chain value
 *         44  4   zero
 *         48  8   the machine's position
 *         56  8   the machine's floor
 *         64  8   apply hash at the index
 *         72  …   the members at that entry (replog/cluster/configuration.h)
 *
 * Payload of SNAPSHOT_CHUNK_END: u32 number of earlier chunks, u32 crc32c over the crc fields of all earlier chunks.
 *
 * A file is valid if and only if every chunk is good, their numbers are 0, 1, 2, …, and the file ends right after an
 * END chunk that matches.
 *
 * A saved copy, as `coracle backup` receives it, consists of the file, zeros up to the next multiple of
 * SNAPSHOT_COPY_ALIGNMENT bytes, and the SHA-256 of both. etcd's own tools recognise a complete copy by its size.
 */
#ifndef CORACLE_REPLOG_SNAPSHOT_SNAPSHOT_FORMAT_H
#define CORACLE_REPLOG_SNAPSHOT_SNAPSHOT_FORMAT_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "replog/cluster/configuration.h"
#include "replog/files/slots.h"
#include "replog/log/entry.h"

#define SNAPSHOT_MAGIC 0x504e5343u /* "CSNP" */
#define SNAPSHOT_VERSION 5u
#define SNAPSHOT_CHUNK_HEADER_BYTES 16u
/* The payload size that a writer aims at. A single large value may make a chunk longer, up to the limit below. */
#define SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET (256u * 1024)
#define SNAPSHOT_CHUNK_PAYLOAD_BYTES_MAX (ENTRY_PAYLOAD_BYTES_MAX + 1024u * 1024)

enum snapshot_chunk_type {
    SNAPSHOT_CHUNK_HEADER = 1,
    SNAPSHOT_CHUNK_SESSIONS = 2,
    /* 3 to 254 are the machine's own (kv/kv_snapshot.h). */
    SNAPSHOT_CHUNK_END = 255,
};

struct snapshot_header {
    uint64_t snapshot_id;
    uint64_t cluster_id;
    raft_index index;
    raft_term term;
    uint32_t chain;
    int64_t position; /* the state machine's position at the index, in its own count */
    int64_t floor;    /* the oldest position that the state still has */
    uint64_t apply_hash;
    struct configuration members;
};

/* Writes chunks, which are appended to `out`. A new writer is all zero except for the id. */
struct snapshot_writer {
    uint64_t snapshot_id;
    uint32_t chunk_count;
    uint32_t digest;
};

void snapshot_write_header(struct snapshot_writer *writer, const struct snapshot_header *header, struct buffer *out);
void snapshot_write_chunk(struct snapshot_writer *writer, uint8_t type, struct bytes payload, struct buffer *out);
void snapshot_write_end(struct snapshot_writer *writer, struct buffer *out);
struct snapshot_chunk;
/* Writes a copy of a chunk that snapshot_reader_next returned. The chunk must have the same snapshot id and the same
   number as the next one of the writer. */
void snapshot_write_copy(struct snapshot_writer *writer, const struct snapshot_chunk *chunk, struct buffer *out);

/* Reads chunks: the caller feeds bytes as they arrive, and takes out good chunks. Fed bytes are borrowed until
   snapshot_reader_next returns something other than ERR_OK, which must happen before the next feed. */
struct snapshot_reader;
struct snapshot_reader *snapshot_reader_new(void);
void snapshot_reader_free(struct snapshot_reader *reader);
void snapshot_reader_feed(struct snapshot_reader *reader, struct bytes bytes);

struct snapshot_chunk {
    uint8_t type;
    struct bytes payload; /* valid until the next call */
    uint64_t offset;      /* where the chunk begins in the file */
};
/* Takes the chunks of a snapshot in order. Returns false to stop, after reporting the reason. */
typedef bool snapshot_chunk_consumer(void *user, const struct snapshot_header *header,
                                     const struct snapshot_chunk *chunk);

/*
 * Returns the next chunk and ERR_OK, or ERR_NOT_READY if more bytes are needed. Returns ERR_CORRUPT_FILE or ERR_BAD_VERSION,
 * also from all later calls, if the file can't be read; snapshot_reader_offset then says where, and
 * snapshot_reader_corruption what is wrong. The header chunk is already decoded: see snapshot_reader_header.
 */
enum error snapshot_reader_next(struct snapshot_reader *reader, struct snapshot_chunk *out);
/* Returns the header, or NULL before the header chunk was returned. */
const struct snapshot_header *snapshot_reader_header(const struct snapshot_reader *reader);
/* Returns true once the END chunk was returned, if nothing was fed after it. */
bool snapshot_reader_complete(const struct snapshot_reader *reader);
uint64_t snapshot_reader_offset(const struct snapshot_reader *reader);
const char *snapshot_reader_corruption(const struct snapshot_reader *reader);

/*
 * Finds the first good chunk in `bytes`, a part of a damaged file, whose number is at least `number_min`. `snapshot_id`
 * is from the header chunk or from the metadata; 0 finds the header chunk. *offset is where the chunk begins. Returns
 * false if there is no such chunk, or not all of it.
 */
bool snapshot_find_chunk(struct bytes bytes, uint64_t snapshot_id, uint32_t number_min, struct snapshot_chunk *out,
                         uint32_t *number, size_t *offset);
/* Decodes the payload of a header chunk. Returns false if the payload makes no sense. */
bool snapshot_header_decode(struct bytes payload, struct snapshot_header *out);

/* The alignment of a saved copy's size, not counting its SHA-256. */
#define SNAPSHOT_COPY_ALIGNMENT 512u

/* "snapshot-%016x.snap" */
#define SNAPSHOT_NAME_BYTES 31
void snapshot_name(uint64_t epoch, char *out);
bool snapshot_name_parse(const char *name, uint64_t *epoch);

/*
 * The metadata name the snapshot that counts, in the file `metadata` with two slots (slots.h), magic "CSMD", version 1:
 *          0  8   epoch      8  8  index     16  8  term      24  8  size in bytes    32  8  snapshot id
 * The metadata are saved after the snapshot and its directory are synced and the file was read back. Only then may the
 * log that the snapshot covers be removed.
 */
#define SNAPSHOT_METADATA_MAGIC 0x444d5343u /* "CSMD" */
#define SNAPSHOT_METADATA_VERSION 1u

struct snapshot_metadata {
    uint64_t epoch;
    raft_index index;
    raft_term term;
    uint64_t size_bytes;
    uint64_t snapshot_id;
};

void snapshot_metadata_encode(const struct snapshot_metadata *metadata, uint64_t generation, uint8_t *slot);
enum error snapshot_metadata_decode(struct bytes file, struct snapshot_metadata *out, uint64_t *generation,
                                    char *corruption);

#endif
