/*
 * wal_scan.h - the recovery scan, which reads the WAL at startup and tells a torn write from corruption.
 *
 * THE PROBLEM
 *
 * A bad checksum near the end of a log has two possible causes, which need opposite responses. If a crash interrupted
 * the write, its entries were never acknowledged, and truncating them is safe. If the disk corrupted them after their
 * fsync, they may be committed. A member that silently truncated those could help elect a leader that lacks them.
 * Alagappan et al. describe this problem, and the remedy of repairing a corrupt log from other replicas, in
 * "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018). Their design stores entry identifiers apart from
 * the entries. Coracle instead repeats the batch's last index and term in every block (wal_format.h).
 *
 * TERMS
 *
 * Each block is in one of four states:
 *
 *    good        Its checksum is valid, and it has this segment's tag.
 *    unwritten   It is all zero, or intact but left over from an earlier use of a recycled file.
 *    partial     A write stopped inside it: it has the new start and the old end marker.
 *    corrupt     Anything else, including an unreadable sector.
 *
 * The base is the snapshot's last entry, after which the scan starts. The extent is the term and index of the last
 * entry that the member ever had.
 *
 * OUTCOMES (G good, P partial, X corrupt, . unwritten)
 *
 *    clean       [GGG] [GG] ........      Every batch is valid, and only unwritten blocks follow.
 *    torn        [GGG] [G.P.G] .....      One incomplete batch follows, without corrupt blocks. It is discarded.
 *    uncertain   [GGG] [GXG] .......      A block is corrupt, even if only in the last batch.
 *                [GGG] [G.G] [GG] ..      An incomplete batch has a successor, so it was synced once.
 *
 * These cases are also reported as torn, since they lose nothing:
 *
 * - A segment's first batch is present, but its header isn't. Release 0.8 wrote both at once. The batch is kept if it
 *   is complete.
 * - Several crashes left several torn tails, each in its own segment.
 * - The WAL ends before the snapshot or conflicts with it, because a crash interrupted an install before the reset.
 *
 * Everything else is uncertain, including a missing segment: acknowledged entries from last_index + 1 on may be lost.
 * The scan then reports the highest (term, index) in any later block or header as the known last entry. That is the
 * true extent only if no unreadable data follows it, which extent_known reports.
 *
 * Corruption is harmless, and only logged, if it is in a block without data or if a later valid batch continues the
 * verified log. In the second case the corrupt entries were either replaced or at or below the base.
 *
 * WHY THIS IS SAFE
 *
 * Only one batch is in flight at a time, it goes to unwritten blocks, and a synced block is never rewritten while its
 * segment is live. A crash can therefore only leave good, partial and unwritten blocks of a single batch after the last
 * valid one. Any other pattern is due to the disk, and is never truncated silently. One case is undecidable: if the
 * disk reverts blocks of the last batch to their previous content, the result is identical to a torn write.
 *
 * RULES FOR THE WRITER
 *
 * The lines that keep them cite them as "WAL rule N".
 *
 * 1. Write a batch only after the fsync of the previous one has returned.
 * 2. After a clean end, continue at end_offset of last_segment_number, or in a new segment. After a torn or uncertain
 *    end, start a new segment and never write to an older one again, since good blocks after a torn tail would look
 *    like corruption. wal_scan_next_header supplies the header, with a batch number above any that was used.
 * 3. While the member is recovering (raft.h), mark every new segment header uncertain. Once it has recovered, start a
 *    segment without that mark at once, directly after the last entry. Its header alone ends the uncertainty, since
 *    an idle cluster may not send another entry for a long time.
 * 4. Remove a segment only if a snapshot covers all its entries. The next segment's header doesn't prove that: if its
 *    first batch was torn, it replaced nothing.
 * 5. Sync a segment's header, then save its number in the metadata, and only then write a batch to it.
 * 6. Use a file as a spare only if all its blocks are unwritten, and its number is above every segment in use.
 * 7. Recycle a file only if it has no corrupt or partial block and never had the new segment's tag. First raise the
 *    metadata's first segment above the file's old number, then rename the file durably, and only then write to it.
 *
 * USAGE
 *
 * The scan makes no system calls, and buffers at most one batch. Feed the segments in use in ascending order, each
 * from offset 0. Segments that the snapshot covers may be skipped (wal_header_allows_scan_start).
 *
 *      wal_scan_new
 *      for each segment: wal_scan_segment
 *          for each buffer: wal_scan_feed, then wal_scan_next_batch until it returns false
 *      wal_scan_finish
 */
#ifndef CORACLE_REPLOG_LOG_WAL_SCAN_H
#define CORACLE_REPLOG_LOG_WAL_SCAN_H

#include "replog/log/wal_format.h"

enum wal_outcome { WAL_CLEAN, WAL_TORN, WAL_UNCERTAIN };

/* Where data is first missing from a WAL that was copied from a running member (wal.h, LIVE COPIES). The WAL is
   truncated there. */
struct wal_gap {
    uint64_t segment_number; /* 0 if there is no gap */
    uint64_t offset;         /* file offset; 0 if the whole segment is discarded */
};

struct wal_scan_result {
    enum wal_outcome outcome;
    /* The last entry that the scan verified. If the outcome is WAL_UNCERTAIN, entries may be missing from last_index +
       1 on. The verified log may then also be outdated: if a lost batch had replaced conflicting entries, those old
       entries reappear. Only entries up to a batch's commit index are known to be committed. */
    raft_index last_index;
    raft_term last_term;
    uint32_t last_chain;
    /* If the outcome is WAL_UNCERTAIN, the last entry that the member is known to have had before the corruption.
       Otherwise equal to last_index and last_term. */
    raft_index known_last_index;
    raft_term known_last_term;
    bool extent_known;  /* false if entries after known_last_index may have been acknowledged */
    bool other_version; /* a segment has another format version; fail with ERR_BAD_VERSION and change no file */
    uint64_t next_batch_number;
    uint64_t last_segment_number; /* the last segment in use; 0 if there is none */
    uint64_t next_segment_number; /* higher than the number of every scanned segment */
    /* The aligned offset after the last written block of the last segment. If the WAL is clean, the next batch may go
       there. */
    uint64_t end_offset;
    uint64_t corrupt_blocks; /* includes partial blocks */
    struct wal_gap gap;
    /* A diagnostic with file name and offset. It describes the first problem that affected the outcome or, if none did,
       a harmless problem. It is empty if the scan found no problem. */
    char corruption[320];
};

struct wal_scan;

/*
 * Starts a scan after the base, the snapshot's last entry (0, 0, 0 without a snapshot). Entries up to the base are
 * verified if present, but may be missing. A segment with a log ID other than `log_id` counts as corrupt.
 */
struct wal_scan *wal_scan_new(uint64_t log_id, raft_index base_index, raft_term base_term, uint32_t base_chain);
void wal_scan_free(struct wal_scan *scan);

/*
 * Declares that the files were copied from a running member (wal.h, LIVE COPIES). The WAL then ends at its first gap,
 * and the outcome is WAL_TORN instead of WAL_UNCERTAIN. A gap before the last two files counts as corruption. So does
 * a gap before `earliest`, which must come from wal_scan_earliest_gap after an ordinary scan of the same files.
 */
void wal_scan_expect_gap(struct wal_scan *scan, uint64_t newest_file_number, struct wal_gap earliest);

/* Returns the position after the last batch so far that continued the verified log, or zeros. Whatever is missing
   before that position was replaced, or is in the snapshot. Truncating earlier would discard intact entries. */
struct wal_gap wal_scan_earliest_gap(const struct wal_scan *scan);

/* Starts the next segment, whose number must exceed the previous one's. Any of its `size_bytes` that aren't fed count
   as corrupt. */
void wal_scan_segment(struct wal_scan *scan, struct wal_file file, uint64_t size_bytes);

/* Feeds the segment's next bytes. `size` must be a multiple of WAL_BLOCK_BYTES, except at the end of the file. The
   bytes are borrowed until wal_scan_next_batch returns false, which must happen before the next feed. */
void wal_scan_feed(struct wal_scan *scan, const uint8_t *data, size_t size);

/* Returns true if every block fed so far from the current segment was unwritten. */
bool wal_scan_segment_unwritten(const struct wal_scan *scan);

/* Returns true if the current segment's header is unwritten or partial. */
bool wal_scan_segment_headless(const struct wal_scan *scan);

/* Declares that the current segment, which was fed, has lost data that it is known to have had. The scan then assumes
   that an unknown number of entries are missing. */
void wal_scan_segment_erased(struct wal_scan *scan);

/* Declares that any number of segments may be missing after those that were fed. */
void wal_scan_end_unknown(struct wal_scan *scan);

/* A valid batch. */
struct wal_scan_batch {
    raft_index first_index; /* replaces any entries at or after this index */
    raft_index commit;
    uint64_t segment_number;
    uint64_t offset; /* file offset of the batch */
    uint64_t file_bytes;
    uint32_t record_bytes; /* uncompressed */
    /* The entries are owned by the caller. The array belongs to the scan, and is valid until wal_scan_next_batch is
       called again. */
    struct entry **entries;
    uint32_t entry_count;
};

/* Stores the next valid batch in *out. Returns false if the input is exhausted. Entries that the snapshot covers are
   omitted, and a batch that has only such entries is skipped. A batch may repeat earlier entries, even committed ones,
   in which case only their location in the WAL is new. */
bool wal_scan_next_batch(struct wal_scan *scan, struct wal_scan_batch *out);

/* Finishes the scan after all segments were fed. `expected_last_segment` is the number of the last segment that the WAL
   metadata lists, or 0. If that segment's file is missing, the outcome is WAL_UNCERTAIN. */
void wal_scan_finish(struct wal_scan *scan, uint64_t expected_last_segment, struct wal_scan_result *out);

/* Fills in the header of the segment that should follow the scanned WAL. The caller sets log_id and size_bytes. */
void wal_scan_next_header(const struct wal_scan_result *result, struct wal_segment_header *out);

const char *wal_outcome_name(enum wal_outcome outcome);

#endif
