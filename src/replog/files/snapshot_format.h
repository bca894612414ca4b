/*
 * snapshot_format.h - the format of a snapshot, which holds the replicated state as of an applied index.
 *
 * A snapshot is a sequence of checksummed chunks, most of whose payloads are defined by the state machine. The same
 * bytes are stored on disk and sent to peers. This module does no I/O; see snapshot_store.h.
 *
 * The file is named `snapshot-<epoch>.snap`. The epoch, 16 hex digits, is a sequence number local to the member.
 *
 *      chunk 0:       SNAPSHOT_CHUNK_HEADER
 *      chunk 1:       SNAPSHOT_CHUNK_DEDUP (replog/core/dedup.h)
 *      chunks 2..n-2: the state machine's chunks, in non-decreasing order of type
 *      chunk n-1:     SNAPSHOT_CHUNK_END
 *
 * A chunk:
 *
 *           0  4   CRC-32C of the snapshot ID (8 bytes) and the rest of the chunk
 *           4  4   payload bytes, at most SNAPSHOT_CHUNK_PAYLOAD_BYTES_MAX
 *           8  4   chunk number, from 0
 *          12  1   type (enum snapshot_chunk_type)
 *          13  3   zero
 *          16  …   payload
 *
 * The snapshot ID is random. Including it in the checksums prevents chunks of two snapshots from being mixed. Chunk 0
 * contains the ID, so its checksum uses 0 instead.
 *
 * Payload of SNAPSHOT_CHUNK_HEADER:
 *
 *           0  4   magic "CSNP"
 *           4  4   format version
 *           8  8   snapshot ID
 *          16  8   cluster ID
 *          24  8   index of the last entry that the snapshot covers
 *          32  8   that entry's term
 *          40  4   that entry's chain value
 *          44  4   zero
 *          48  8   the state machine's position
 *          56  8   the state machine's floor
 *          64  8   apply hash at the index
 *          72  …   the configuration at the index (replog/configuration/configuration.h)
 *
 * Payload of SNAPSHOT_CHUNK_END: u32 count of preceding chunks, u32 CRC-32C over their checksum fields.
 *
 * A file is valid if and only if every checksum matches, the chunks are numbered consecutively, and the file ends
 * directly after a matching END chunk.
 *
 * A backup, as `coracle backup` receives it, is the file, zero-padded to a multiple of SNAPSHOT_COPY_ALIGNMENT bytes
 * and followed by the SHA-256 of both. etcd's tools recognize a complete backup by its size.
 */
#ifndef CORACLE_REPLOG_FILES_SNAPSHOT_FORMAT_H
#define CORACLE_REPLOG_FILES_SNAPSHOT_FORMAT_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "replog/configuration/configuration.h"
#include "replog/entry/entry.h"
#include "replog/files/slots.h"

#define SNAPSHOT_MAGIC 0x504e5343u /* "CSNP" */
#define SNAPSHOT_VERSION 5u
#define SNAPSHOT_CHUNK_HEADER_BYTES 16u
/* The usual maximum size of a chunk's payload. A single large value may make a chunk larger, up to
   SNAPSHOT_CHUNK_PAYLOAD_BYTES_MAX. */
#define SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET (256u * 1024)
#define SNAPSHOT_CHUNK_PAYLOAD_BYTES_MAX (ENTRY_PAYLOAD_BYTES_MAX + 1024u * 1024)

enum snapshot_chunk_type {
    SNAPSHOT_CHUNK_HEADER = 1,
    SNAPSHOT_CHUNK_DEDUP = 2,
    /* The state machine defines types 3 to 254 (kv/kv_snapshot.h). */
    SNAPSHOT_CHUNK_END = 255,
};

struct snapshot_header {
    uint64_t snapshot_id;
    uint64_t cluster_id;
    raft_index index;
    raft_term term;
    uint32_t chain;
    int64_t position; /* the state machine's own version counter; for kv, the revision */
    int64_t floor;    /* the oldest position that is still readable; for kv, the compacted revision */
    uint64_t apply_hash;
    struct configuration members;
};

/* The state of the encoder, whose functions append chunks to `out`. Initialize it to zero, except for snapshot_id. */
struct snapshot_writer {
    uint64_t snapshot_id;
    uint32_t chunk_count;
    uint32_t digest;
};

void snapshot_write_header(struct snapshot_writer *writer, const struct snapshot_header *header, struct buffer *out);
void snapshot_write_chunk(struct snapshot_writer *writer, uint8_t type, struct bytes payload, struct buffer *out);
void snapshot_write_end(struct snapshot_writer *writer, struct buffer *out);

/* A streaming decoder that verifies each chunk. The bytes passed to snapshot_reader_feed are borrowed until
   snapshot_reader_next returns something other than ERR_OK. Only then may more bytes be fed. */
struct snapshot_reader;
struct snapshot_reader *snapshot_reader_new(void);
void snapshot_reader_free(struct snapshot_reader *reader);
void snapshot_reader_feed(struct snapshot_reader *reader, struct bytes bytes);

struct snapshot_chunk {
    uint8_t type;
    struct bytes payload; /* valid until the reader is fed or read again */
    uint64_t offset;      /* file offset of the chunk */
};
/* Called for each chunk of a snapshot, in order. To stop the iteration, the callback returns false. It must then report
   the reason itself. */
typedef bool snapshot_chunk_consumer(void *user, const struct snapshot_header *header,
                                     const struct snapshot_chunk *chunk);

/*
 * Returns the next chunk in *out, or ERR_NOT_READY if more input is needed. The errors ERR_CORRUPT_FILE and
 * ERR_BAD_VERSION are permanent; snapshot_reader_offset and snapshot_reader_corruption then give the location and the
 * cause. The decoded header chunk is available from snapshot_reader_header.
 */
enum error snapshot_reader_next(struct snapshot_reader *reader, struct snapshot_chunk *out);
/* Returns the header, or NULL before the header chunk was returned. */
const struct snapshot_header *snapshot_reader_header(const struct snapshot_reader *reader);
/* Returns true if the END chunk has been returned and no input follows it. */
bool snapshot_reader_complete(const struct snapshot_reader *reader);
uint64_t snapshot_reader_offset(const struct snapshot_reader *reader);
const char *snapshot_reader_corruption(const struct snapshot_reader *reader);

/*
 * Searches `bytes`, a part of a corrupt file, for the first intact chunk whose number is at least `number_min`.
 * `snapshot_id` comes from the header chunk or the metadata; pass 0 to find the header chunk. Sets *number, and *offset
 * relative to `bytes`. Returns false if `bytes` contains no complete such chunk.
 */
bool snapshot_find_chunk(struct bytes bytes, uint64_t snapshot_id, uint32_t number_min, struct snapshot_chunk *out,
                         uint32_t *number, size_t *offset);
/* Returns true if the file begins like a snapshot. That says nothing about whether it is intact. */
bool snapshot_has_magic(struct bytes file);
/* Decodes the payload of a header chunk. Returns false if it is malformed. */
bool snapshot_header_decode(struct bytes payload, struct snapshot_header *out);

/* A backup is padded with zeros to a multiple of this many bytes, before its SHA-256 checksum is appended. */
#define SNAPSHOT_COPY_ALIGNMENT 512u

/* The size of a file name, "snapshot-%016x.snap", with its terminating NUL. */
#define SNAPSHOT_NAME_BYTES 31
void snapshot_name(uint64_t epoch, char *out);
bool snapshot_name_parse(const char *name, uint64_t *epoch);

/*
 * The snapshot metadata identifies the current snapshot. It is the two-slot file (slots.h) `metadata`, with magic
 * "CSMD" and version 1:
 *
 *           0  8   epoch      8  8  index     16  8  term      24  8  size in bytes    32  8  snapshot ID
 *
 * It is saved only after the snapshot and its directory are synced and the file has been read back and verified. Only
 * then may the entries that the snapshot covers be removed from the WAL.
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
