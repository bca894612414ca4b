/*
 * wal_format.h - the on-disk format of the write-ahead log (WAL).
 *
 * This module has no I/O. wal.h does the writing, and wal_scan.h explains how recovery interprets what it reads.
 *
 * TERMS
 *
 *    segment   One file of the WAL. Segments are numbered from 1, and a number is never reused.
 *    spare     A preallocated segment that isn't in use yet.
 *    batch     The entries of one write and one fsync. It is the unit of atomicity.
 *    block     WAL_BLOCK_BYTES, the size of a disk sector. It is the unit of checksumming.
 *    tag       A small number in each block that tells successive uses of a recycled file apart.
 *
 * A segment file is extended with zeros to its full size and synced before its first use, so that appends need no
 * new space. The file of an obsolete segment is recycled: it is renamed, and a later segment overwrites its
 * blocks. A file is named `log-<number>.seg` in its first use, and `log-<number>-<created as>.seg` afterward, where
 * <created as> is the first segment that it held. Both numbers have 16 hex digits. All integers are little-endian.
 *
 * SEGMENT
 *
 *      0        512      4096            8192 or a later multiple of 4096
 *      ┌────────┬────────┬───┬───┬───────┬───┬───┬───┬───────┬───────────────────┐
 *      │ header │  zero  │ batch │padding│   batch   │padding│ unwritten blocks  │
 *      └────────┴────────┴───┴───┴───────┴───┴───┴───┴───────┴───────────────────┘
 *
 * Each batch starts at a multiple of WAL_BATCH_ALIGNMENT. An append therefore never rewrites a page that holds synced
 * data, and a torn write can't corrupt an earlier batch.
 *
 * SEGMENT HEADER
 *
 *      offset  size  field
 *           0     1  tag
 *           1     3  zero
 *           4     4  CRC-32C of the block's other bytes
 *           8     4  magic "CLSG"
 *          12     4  format version (WAL_VERSION)
 *          16     8  log ID: random for each WAL; also stored in the raft state and in the WAL metadata
 *          24     8  segment number
 *          32     8  segment size in bytes
 *          40     8  index of the segment's first entry
 *          48     8  term of the entry before it
 *          56     4  chain value of the entry before it (entry.h)
 *          60     4  zero
 *          64     8  number of the segment's first batch
 *          72     8  known last index  } 0 unless the WAL is uncertain. Otherwise the highest entry, ordered by
 *          80     8  known last term   } (term, index), that this member is known to have had
 *          88     1  flags: 1 = the WAL is uncertain (wal_scan.h): entries up to the known last one may be missing
 *                           2 = the extent is unknown: later entries may be missing, too
 *          89     7  zero
 *          96     8  created as
 *         104     …  zero
 *         510     2  end marker
 *
 * The header of a spare is zero, or left over from an earlier use of the file. A segment's header is written and synced
 * before its first batch. Release 0.8 wrote both at once, so after a crash, a segment of that release may lack its
 * header.
 *
 * The uncertainty fields survive a crash during a repair. Without them, a member that had fetched only half of its
 * missing entries would restart with a clean WAL, and vote as if it had never had the other half.
 *
 * BLOCK OF A BATCH
 *
 *           0     1  tag
 *           1     1  low nibble: bits 16 to 19 of the block's number in the batch; high nibble: those of the count
 *           2     2  bytes used in the content area
 *           4     4  CRC-32C of log ID (8), created as (8), block number in the file (4), and the block's other bytes
 *           8     4  batch number, low 32 bits; consecutive across the WAL
 *          12     2  the block's number in the batch, low 16 bits
 *          14     2  count of blocks in the batch, low 16 bits
 *          16     8  index of the batch's last entry   } in every block, so that any one surviving block
 *          24     8  term of the batch's last entry    } tells recovery how far the batch reached
 *          32   478  content area; unused bytes are zero
 *         510     2  end marker
 *
 * The checksum covers the block's location, so it also detects a misdirected write and a block from another WAL.
 *
 * The tag is derived from the segment number, and a file is never recycled for a tag that it had before. A block with a
 * valid checksum and another tag is therefore left over from an earlier use, and counts as unwritten.
 *
 * The end marker is derived from the tag. If a write stops inside a block, the block starts with the new tag (zero for
 * padding) and still ends with zeros or an older marker. Such a block is called partial. Bit flips are unlikely to
 * imitate it: markers are codewords of the 16-bit first-order Reed-Muller code, so any two differ in at least eight
 * bits, and no marker in use has a zero byte.
 *
 * CONTENT OF A BATCH (the content areas of its blocks, concatenated)
 *
 *           0     8  first index
 *           8     8  commit index at the time of writing; recovery may apply entries up to it
 *          16     4  entry count, at least 1
 *          20     4  total bytes of the records
 *          24     …  the records (entry.h), with consecutive indexes
 *
 * A compressed batch has the same header with bit 31 of the entry count set, and holds the records as one LZ4 block:
 *
 *          20     4  bytes that follow this field
 *          24     4  total bytes of the records, at most WAL_BATCH_RECORD_BYTES_TARGET
 *          28     …  the LZ4 block, which refers to nothing outside this batch
 *
 * Each member decides for each batch whether to compress it, and reads both kinds. Release 0.4 wrote no compressed
 * batches. Checksums of blocks cover the stored bytes, and chain values cover the uncompressed records.
 *
 * If a batch's first index is at or below the last index so far, the batch replaces the entries from that index on.
 * This is how a Raft conflict truncates the log: one fsync makes both the truncation and the new entries durable. A
 * committed entry may only be replaced by an identical one.
 *
 * A batch is valid if and only if all its blocks are good, its number follows the previous batch's (or matches the
 * header, for a segment's first batch), and its first record continues the chain of the entry before it.
 *
 * A WAL with another WAL_VERSION is rejected with ERR_BAD_VERSION and left unchanged. No release wrote version 1 or 2.
 */
#ifndef CORACLE_REPLOG_LOG_WAL_FORMAT_H
#define CORACLE_REPLOG_LOG_WAL_FORMAT_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "replog/entry/entry.h"
#include "replog/files/raft_state.h"

#define WAL_VERSION 3u
#define WAL_BLOCK_BYTES 512u
#define WAL_BLOCK_CONTENT_OFFSET 32u
#define WAL_BLOCK_CONTENT_BYTES 478u
#define WAL_BATCH_ALIGNMENT 4096u
#define WAL_SEGMENT_HEADER_BYTES 4096u
/* The smallest segment: its header and one aligned batch. */
#define WAL_SEGMENT_BYTES_MIN (WAL_SEGMENT_HEADER_BYTES + WAL_BATCH_ALIGNMENT)
/* The writer splits an append into batches of at most this many record bytes. A single larger record gets a batch of
   its own. */
#define WAL_BATCH_RECORD_BYTES_TARGET (4u * 1024 * 1024)
#define WAL_BATCH_RECORD_BYTES_MAX (ENTRY_HEADER_BYTES + ENTRY_PAYLOAD_BYTES_MAX)
#define WAL_BATCH_HEADER_BYTES 24u
#define WAL_BATCH_BLOCKS_MAX                                                                                           \
    ((WAL_BATCH_RECORD_BYTES_MAX + WAL_BATCH_HEADER_BYTES + WAL_BLOCK_CONTENT_BYTES - 1) / WAL_BLOCK_CONTENT_BYTES)
_Static_assert(WAL_BATCH_BLOCKS_MAX < 1u << 20, "a batch's blocks are counted in 20 bits");
_Static_assert(WAL_BATCH_RECORD_BYTES_MAX >= WAL_BATCH_RECORD_BYTES_TARGET, "several short records fit, too");

/* Identifies a segment and the file that stores it. */
struct wal_file {
    uint64_t number;     /* the segment number */
    uint64_t created_as; /* the first segment that this file held; equals `number` unless the file was recycled */
};

/* The number of distinct block tags. Each use of a segment file needs a different tag, so this limits how often a file
   can be recycled. A segment's tag is chosen by its number modulo WAL_TAGS. WAL_TAGS is prime, so that a file that is
   reused at a fixed interval of segment numbers gets every tag before one repeats. */
#define WAL_TAGS 23u

struct wal_segment_header {
    uint64_t log_id;
    struct wal_file file;
    uint64_t size_bytes;
    raft_index first_index;
    raft_term previous_term;
    uint32_t previous_chain;
    uint64_t first_batch_number;
    bool uncertain; /* entries might be missing (see SEGMENT HEADER); if false, the fields below are zero */
    bool extent_known;
    raft_index known_last_index;
    raft_term known_last_term;
};

/* Encodes the header, with its checksum, into the WAL_BLOCK_BYTES at `block`. */
void wal_segment_header_encode(const struct wal_segment_header *header, uint8_t *block);
/* Verifies and decodes a header block. Errors: ERR_NO_FILE if the block is all zero, which means that the segment is
   preallocated but not in use yet; ERR_CORRUPT_FILE; ERR_BAD_VERSION. */
enum error wal_segment_header_decode(const uint8_t *block, struct wal_segment_header *out);
/* Returns true if the header is left over from an earlier use of a recycled file. The segment is then a spare: it is
   preallocated, but not in use yet. */
bool wal_segment_header_is_stale(const struct wal_segment_header *header, uint64_t log_id, struct wal_file file);

/* Where a batch is stored, and its number. */
struct wal_batch_location {
    uint64_t log_id;
    struct wal_file file;
    uint64_t offset; /* file offset; a multiple of WAL_BATCH_ALIGNMENT */
    uint64_t batch_number;
};

/* Returns the on-disk size of a batch with `record_bytes` bytes of records, including its padding. */
size_t wal_batch_file_bytes(size_t record_bytes);

/* Encodes a batch into `out`, which must hold wal_batch_file_bytes. The entries are borrowed. There must be at least
   one, their indexes must be consecutive, and their records must not exceed WAL_BATCH_RECORD_BYTES_MAX. */
void wal_batch_encode(const struct wal_batch_location *location, raft_index commit, struct entry *const *entries,
                      uint32_t entry_count, uint8_t *out);

/* Returns true if it is worth trying to compress these entries as one batch: most of their bytes are in large records
   that don't look random. It reads only a few bytes of each large record. */
bool wal_batch_looks_compressible(struct entry *const *entries, uint32_t entry_count);

/* Like wal_batch_encode, but compresses the records, which must not exceed WAL_BATCH_RECORD_BYTES_TARGET. Encodes
   the batch uncompressed if it wouldn't be smaller on disk, or if its records average 16 KiB or more and a sample of
   them doesn't shrink to a quarter. `scratch` and `out` must each hold
   wal_batch_file_bytes of the uncompressed records. Returns the on-disk size of the batch. Allocates nothing. */
size_t wal_batch_encode_compressed(const struct wal_batch_location *location, raft_index commit,
                                   struct entry *const *entries, uint32_t entry_count, uint8_t *scratch, uint8_t *out);

/* The state of a block, determined from its bytes and its location alone. */
enum wal_block_state {
    WAL_BLOCK_GOOD,
    WAL_BLOCK_UNWRITTEN, /* all zero, or intact but left over from an earlier use of the file */
    WAL_BLOCK_PARTIAL,   /* a write stopped inside the block, which still has its old end marker */
    WAL_BLOCK_CORRUPT,
};

struct wal_block_header {
    uint32_t batch_number;
    uint32_t number;
    uint32_t count;
    uint16_t used_bytes;
    raft_index last_index;
    raft_term last_term;
};

/* Returns true if the block looks like the result of a write to segment `segment_number` that stopped inside it. */
bool wal_block_is_partial(uint64_t segment_number, const uint8_t *block);
bool wal_block_is_zero(const uint8_t *block);
/* Returns true if the block's first byte is a nonzero tag, and its last two bytes are the end marker for that tag. */
bool wal_block_has_end_marker(const uint8_t *block);

/* Finishes the `count` blocks of a batch by writing the tag, the end marker and the checksum into each. All other bytes
   must already be in place. */
void wal_blocks_seal(const struct wal_batch_location *location, uint8_t *blocks, size_t count);
/* Verifies the checksum of a batch's block and classifies the block. `block_number` is its file offset divided by
   WAL_BLOCK_BYTES. *out is valid only if the result is WAL_BLOCK_GOOD. */
enum wal_block_state wal_block_verify(uint64_t log_id, struct wal_file file, uint32_t block_number,
                                      const uint8_t *block, struct wal_block_header *out);
/* Decodes a block's header without verifying the block. */
void wal_block_header_decode(const uint8_t *block, struct wal_block_header *out);

const char *wal_block_state_name(enum wal_block_state state);

/* Writes "log-%016x.seg" or "log-%016x-%016x.seg" to `out`, which must hold WAL_SEGMENT_NAME_BYTES. */
#define WAL_SEGMENT_NAME_BYTES 42
void wal_segment_name(struct wal_file file, char *out);
/* Returns false if `name` isn't a valid segment file name. */
bool wal_segment_name_parse(const char *name, struct wal_file *out);

/* ---- Decoding batches ---- */

struct wal_batch {
    raft_index first_index;
    raft_index last_index;
    raft_term last_term;
    raft_index commit;
    uint32_t record_bytes; /* uncompressed */
    struct entry **entries;
    uint32_t entry_count;
    uint32_t entry_capacity;
};

/*
 * Parses `content`, the concatenated content areas of a batch's blocks, into `batch`. The entry array is reused and
 * grows as needed. The caller owns the entries. Decompressing takes at most WAL_BATCH_RECORD_BYTES_TARGET of memory.
 *
 * Validates the batch in isolation: sizes, consecutive indexes, non-decreasing terms, the chain values after the first
 * record, and that the last record matches `header`. The caller checks how the first record connects to the log. On
 * failure, returns ERR_CORRUPT_FILE, sets *reason to a static string, and leaves `batch` empty.
 */
enum error wal_batch_parse(struct wal_batch *batch, struct bytes content, const struct wal_block_header *header,
                           const char **reason);

/* Returns true if `content`, the concatenated content areas of a batch's blocks, claims to be compressed. */
bool wal_content_is_compressed(struct bytes content);

/* Decompresses as much as possible of a compressed batch whose content may be cut off or corrupt. Fills the empty
   buffer `out` with the content that the batch would have if it were uncompressed, with zeros for what is lost. Returns
   how many bytes of `out` come from `start`, or 0 if it states no valid size. They are correct if `start` is. */
size_t wal_content_decompress_start(struct bytes start, struct buffer *out);

/* Releases the entries, but keeps the array for reuse. */
void wal_batch_clear(struct wal_batch *batch);
void wal_batch_free(struct wal_batch *batch);

/*
 * Verifies and decodes the batch at a known location. `data` holds `size` bytes of the file from that location on. The
 * caller owns the returned entries and their array (mem_free). On failure, returns ERR_CORRUPT_FILE and sets
 * *bad_offset to the file offset of the first bad block.
 */
enum error wal_batch_decode(const struct wal_batch_location *location, const uint8_t *data, size_t size,
                            struct entry ***entries, uint32_t *entry_count, uint64_t *bad_offset);

/*
 * ---- WAL metadata ----
 *
 * The metadata records the range of segments that are in use, and is saved whenever that range changes. It is a
 * two-slot file (slots.h) with magic "CLMD" and version 5, which was introduced with WAL version 3. The payload:
 *
 *           0     8  log ID
 *           8     8  first segment: the oldest one that is still needed
 *          16     8  last segment: the newest one in use, or 0 if there is none yet
 *          24     …  a copy of the raft state's payload (raft_state.h). If the raft state file is lost, this preserves
 *                    the member's identity. Its term and vote are stale, so it never simply replaces the raft state.
 *
 * Flag 1 of the slot says that the last segment is in use and has a header. Release 0.8 never set it, because it also
 * listed its spare (wal_survey.c).
 */

#define WAL_METADATA_MAGIC 0x444d4c43u /* "CLMD" */
#define WAL_METADATA_VERSION 5u

struct wal_metadata {
    uint64_t log_id;
    uint64_t first_segment;
    uint64_t last_segment;
    bool may_list_spare;        /* flag 1 isn't set */
    struct raft_state identity; /* a copy of the raft state; identity.member is 0 if there is no copy */
};

void wal_metadata_encode(const struct wal_metadata *metadata, uint64_t generation, uint8_t *slot);
enum error wal_metadata_decode(struct bytes file, struct wal_metadata *out, uint64_t *generation, char *corruption);

/*
 * ---- Scrubbing a segment ----
 *
 * Verifies that the used part of a segment is still as it was written: the header, then a sequence of batches, each
 * made of good blocks followed by unwritten padding. A torn tail is beyond the used part and must not be fed. Entries
 * and chain values aren't decoded, because a block's checksum already covers its offset, its file and its WAL.
 */

struct wal_scrub {
    uint64_t log_id;
    struct wal_file file;
    bool headless; /* tolerate a header that a crash left unwritten or partial */
    /* Check each block on its own, because the segment's used size is unknown; the caller sets this after
       wal_scrub_begin. */
    bool blockwise;
    uint64_t offset; /* file offset of the next byte to be fed */
    struct wal_block_header batch;
    uint32_t left; /* blocks of `batch` that are still expected */
};

/* Starts verifying a segment at offset 0. */
void wal_scrub_begin(struct wal_scrub *scrub, uint64_t log_id, struct wal_file file, bool headless);

/* Verifies the next `size` bytes, a multiple of WAL_BATCH_ALIGNMENT. On a bad block, returns ERR_CORRUPT_FILE and sets
   *bad_offset; nothing more may be fed after that. */
enum error wal_scrub_feed(struct wal_scrub *scrub, const uint8_t *data, size_t size, uint64_t *bad_offset);

/* Returns true if no block in `data` is corrupt or partially written. `data` was read from file offset `offset`. */
bool wal_blocks_are_recyclable(uint64_t log_id, struct wal_file file, uint64_t offset, const uint8_t *data,
                               size_t size);

/* Finishes verifying a segment, after all of its used bytes were fed. Returns ERR_CORRUPT_FILE if the last batch is
   incomplete. */
enum error wal_scrub_end(const struct wal_scrub *scrub, uint64_t *bad_offset);

#endif
