/*
 * wal_format.h - the write-ahead log on disk: blocks, batches, segments. (EntryPersistence)
 *
 * A pure codec: bytes in, bytes out. replog/log/wal.h writes and syncs.
 *
 * The log is a sequence of segments. Their numbers begin with 1, and none is used twice. A segment's file is
 * zero-filled to its full size and synced before its first use, so that a sync during use writes no file system
 * metadata. The file of a segment that isn't needed any more is used again for a later one, which writes over the old
 * blocks. So a file is called `log-<number>.seg`, or `log-<number>-<made as>.seg`, where <made as> is the number of the
 * segment for which the file was made. Both numbers have 16 hex digits. A file consists of blocks of WAL_BLOCK_BYTES,
 * the size of a disk's sector.
 *
 * Segment file:
 *
 *     offset  size            content
 *          0  512             segment header, one block (below)
 *        512  3584            zero
 *       4096  …               batches, each beginning at a multiple of WAL_BATCH_ALIGNMENT, so that a block isn't
 *                             written again after its sync has returned
 *
 * Segment header block:
 *
 *          0  1   tag (below)
 *          1  3   zero
 *          4  4   crc32c of the other bytes
 *          8  4   magic "CLSG"
 *         12  4   format version (WAL_VERSION)
 *         16  8   log id: random for each log; also in the raft state and in the metadata
 *         24  8   segment number
 *         32  8   segment size in bytes
 *         40  8   index of the first entry in the segment
 *         48  8   previous term: the term of the entry before the first one
 *         56  4   previous chain: the chain value of that entry
 *         60  4   zero
 *         64  8   first batch number
 *         72  8   known last index  } 0 unless the writer was recovering. Then this is the last entry, in the order of
 *         80  8   known last term   } (term, index), that this member is known to have had
 *         88  1   flags: 1 = the log is uncertain (wal_scan.h): entries up to the known last one may be missing,
 *                 2 = even later ones may be missing (the extent isn't known)
 *         89  7   zero
 *         96  8   number of the segment for which the file was made
 *        104  …   zero
 *        510  2   end mark (below)
 *
 * If the header is zero, or is left from an earlier use of the file, the segment is a spare: it was prepared ahead and
 * hasn't begun. The header is written together with the first batch, in the same write and sync. In a few cases it is
 * written and synced alone, for example when the log begins anew after an installed snapshot (first index, previous
 * term and previous chain then follow from the snapshot).
 *
 * The header records that the log is uncertain, so that this isn't forgotten if a crash interrupts a repair. Otherwise
 * a member that has fetched only half of its missing entries would no longer be recovering, and would vote as if it had
 * never had the other half.
 *
 * A batch is one write and one sync. Its content is spread over consecutive blocks:
 *
 *          0  1   tag (below)
 *          1  1   low 4 bits: bits 16 to 19 of this block's number in the batch; high 4 bits: those of the count
 *          2  2   used bytes of the content area
 *          4  4   crc32c of log id (8), the number of the segment for which the file was made (8), block number in the
 *                 file (4), then the other bytes; so the check fails for a block of another log, file or place
 *          8  4   batch number, low 32 bits: each batch of the log has the next number
 *         12  2   this block's number in the batch, low 16 bits
 *         14  2   count of blocks in the batch, low 16 bits
 *         16  8   index of the batch's last entry   } tell recovery how far the batch reached, even if
 *         24  8   term of the batch's last entry    } only one of its blocks can be read
 *         32  478 content; unused bytes are zero
 *        510  2   end mark (below)
 *
 * The tag is derived from the segment's number. The segments for which one file is used all have different tags. So a
 * good block with another tag is left from an earlier use of the file, and counts as untouched.
 *
 * The end mark is derived from the tag. If a write was cut inside a block, the block begins with the new tag, or with
 * zeros if it is padding, and still has its old end: zeros or another tag's mark. Damage doesn't look like this: the
 * marks are words of the first-order Reed-Muller code of 16 bits, so two marks differ in at least eight bits, and no
 * mark has a zero byte.
 *
 * The contents of a batch's blocks, concatenated:
 *
 *          0  8   first index
 *          8  8   commit index known when the batch was written; recovery may apply the entries up to it
 *         16  4   entry count (at least 1)
 *         20  4   bytes of all records
 *         24  …   the records (replog/log/entry.h), indexes consecutive
 *
 * If a batch's first index is at most the last index of the log so far, the batch first cuts the log there. This is how
 * a conflict truncates the log: one sync makes both the cut and the new entries durable. A batch is valid if and only
 * if all its blocks are good, its number is the previous batch's plus 1 (in a segment's first batch, the number that
 * the segment's header has), and its first record continues the chain of the previous entry. Entries that replace
 * others at or below the commit index of an earlier batch must be equal to them.
 *
 * Versions: a log with another WAL_VERSION is refused with ERR_BAD_VERSION, and no file is changed. (No release has
 * written versions 1 and 2.)
 */
#ifndef CORACLE_REPLOG_LOG_WAL_FORMAT_H
#define CORACLE_REPLOG_LOG_WAL_FORMAT_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "replog/log/entry.h"

#define WAL_VERSION 3u
#define WAL_BLOCK_BYTES 512u
#define WAL_BLOCK_CONTENT_OFFSET 32u
#define WAL_BLOCK_CONTENT_BYTES 478u
#define WAL_BATCH_ALIGNMENT 4096u
#define WAL_SEGMENT_HEADER_BYTES 4096u
/* Bytes of records in one batch: the writer begins another batch before this limit is exceeded. A single longer
   record is a batch by itself. */
#define WAL_BATCH_RECORD_BYTES_TARGET (4u * 1024 * 1024)
#define WAL_BATCH_RECORD_BYTES_MAX (ENTRY_HEADER_BYTES + ENTRY_PAYLOAD_BYTES_MAX)
#define WAL_BATCH_HEADER_BYTES 24u
#define WAL_BATCH_BLOCKS_MAX                                                                                           \
    ((WAL_BATCH_RECORD_BYTES_MAX + WAL_BATCH_HEADER_BYTES + WAL_BLOCK_CONTENT_BYTES - 1) / WAL_BLOCK_CONTENT_BYTES)
_Static_assert(WAL_BATCH_BLOCKS_MAX < 1u << 20, "a batch's blocks are counted in 20 bits");
_Static_assert(WAL_BATCH_RECORD_BYTES_MAX >= WAL_BATCH_RECORD_BYTES_TARGET, "several short records fit, too");

/* A segment's number, and which file holds the segment. */
struct wal_file {
    uint64_t number;     /* of the segment */
    uint64_t created_as; /* the number of the segment for which the file was made; equal to `number` in its first use */
};

/* The number of tags, and so the most segments for which one file can be used. A prime number: if a file is used for
   every K-th segment, it gets every tag once before a tag repeats. */
#define WAL_TAGS 23u

struct wal_segment_header {
    uint64_t log_id;
    struct wal_file file;
    uint64_t size_bytes;
    raft_index first_index;
    raft_term previous_term;
    uint32_t previous_chain;
    uint64_t first_batch_number;
    bool uncertain; /* this and all fields below: see 'known last index' above; all zero if the log is certain */
    bool extent_known;
    raft_index known_last_index;
    raft_term known_last_term;
};

/* Writes WAL_BLOCK_BYTES to `block`. */
void wal_segment_header_encode(const struct wal_segment_header *header, uint8_t *block);
/* Errors: ERR_CORRUPT_FILE; ERR_BAD_VERSION; ERR_NO_FILE if the block is all zero (a spare). */
enum error wal_segment_header_decode(const uint8_t *block, struct wal_segment_header *out);
/* Returns true if the header is left from an earlier use of the file. The segment is then a spare, too. */
bool wal_segment_header_is_stale(const struct wal_segment_header *header, uint64_t log_id, struct wal_file file);

/* A batch's place in the log's files, and its number. */
struct wal_batch_location {
    uint64_t log_id;
    struct wal_file file;
    uint64_t offset; /* in the file; a multiple of WAL_BATCH_ALIGNMENT */
    uint64_t batch_number;
};

/* Returns the bytes that a batch takes in the file if its records have `record_bytes` bytes: a multiple of
   WAL_BATCH_ALIGNMENT. */
size_t wal_batch_file_bytes(size_t record_bytes);

/* Encodes the entries into `out`, which has room for wal_batch_file_bytes. The entries are borrowed and consecutive:
   at least one, and at most WAL_BATCH_RECORD_BYTES_MAX bytes of records. */
void wal_batch_encode(const struct wal_batch_location *location, raft_index commit, struct entry *const *entries,
                      uint32_t entry_count, uint8_t *out);

/* The state of one block, judged by its bytes and its place alone. */
enum wal_block_state {
    WAL_BLOCK_GOOD,
    WAL_BLOCK_UNWRITTEN, /* all zero, or good but left from an earlier use of the file */
    WAL_BLOCK_PARTIAL,   /* a write was cut inside the block, which still has its old end */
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

/* Returns true if the block, in the segment `segment_number`, looks as if a write was cut inside it. */
bool wal_block_is_partial(uint64_t segment_number, const uint8_t *block);
bool wal_block_is_zero(const uint8_t *block);
/* Returns true if the block has a tag and the end mark that belongs to it. */
bool wal_block_has_end_marker(const uint8_t *block);

enum wal_block_state wal_block_verify(uint64_t log_id, struct wal_file file, uint32_t block_number,
                                      const uint8_t *block, struct wal_block_header *out);
/* Reads the fields of a block's header, without checking the block. */
void wal_block_header_decode(const uint8_t *block, struct wal_block_header *out);

const char *wal_block_state_name(enum wal_block_state state);

/* Writes "log-%016x.seg" or "log-%016x-%016x.seg" to `out`, which has WAL_SEGMENT_NAME_BYTES. */
#define WAL_SEGMENT_NAME_BYTES 42
void wal_segment_name(struct wal_file file, char *out);
/* Returns false if `name` isn't the name of a segment's file. */
bool wal_segment_name_parse(const char *name, struct wal_file *out);

#endif
