/*
 * wal_scan.h - recovery of the log, as steps over blocks. (WriteAheadLogManager's reading half)
 *
 * The caller feeds the segments in the order of their numbers, each from offset 0 in slices, and takes batches out. The
 * scan keeps at most one batch in memory and makes no system call. Segments that a snapshot covers may be left out
 * (log_start.h).
 *
 *     wal_scan_new
 *     for each segment: wal_scan_segment, then wal_scan_feed for each slice
 *         after each feed: while wal_scan_next_batch …
 *     wal_scan_finish
 *
 * The three outcomes:
 *
 *   clean      Every batch is good, and all blocks after the last batch are untouched.
 *   torn       A crash interrupted a write, and nothing of the log is lost. After the last good batch there are only
 *              good, cut and untouched blocks of one more batch, which is incomplete. Its sync never returned, so it
 *              was never acknowledged, and the log ends before it. The outcome is torn in these cases, too:
 *              - The first batch of a segment is there, but the header written with it isn't. (The batch is kept if
 *                it is complete.)
 *              - Several crashes left several such ends, each in a segment of its own.
 *              - The log ends before the snapshot, or was refuted by it, because an install was interrupted before it
 *                began the log anew.
 *   uncertain  Anything else: from last_index + 1 on, entries that this member acknowledged may be missing. The last
 *              entry that it is known to have had is (known_last_index, known_last_term): the greatest one, in the
 *              order of (term, index), that later blocks and headers name. extent_known says if it is an upper bound.
 *
 * Damage is harmless, and is only reported, if a later good batch continues the proven log: the batch has then replaced
 * everything that was damaged, or the damage is below the base (log_proof.h says why). Damage in blocks that hold
 * nothing is harmless, too.
 *
 * A writer must keep these rules, so that the next scan finds the right outcome:
 *
 *   - The writer writes one batch at a time: the next one only after the sync of the last one has returned.
 *   - After a clean end, the writer continues at end_offset of last_segment_number, or in a new segment. After a torn
 *     or uncertain end, it begins a NEW segment and never writes to an older one again: good blocks after a torn end in
 *     the same segment would count as damage. wal_scan_next_header fills in the new segment's header: where the log
 *     continues, a batch number above all that were ever used, and if the log is uncertain.
 *   - While the member is recovering (raft.h), every segment that it begins says that the log is uncertain, as the
 *     first one did. Once the member has recovered, its next batch begins a new segment, which doesn't say that any
 *     more. If a crash comes before this segment is durable, the member is recovering again. If the extent was known
 *     and the log has reached it, the scan sees by itself that nothing is missing any more.
 *   - A segment may be removed if a snapshot covers all of the log's entries in it. (It isn't enough that the next
 *     segment's header begins at or below these entries: that segment's first batch may have been torn, and then it
 *     replaced nothing.)
 *   - The metadata's last segment is saved before anything in that segment is acknowledged.
 *   - An untouched segment (wal_scan_segment_unwritten) may be used as a spare if its number is above
 *     last_segment_number.
 *   - The file of a removed segment may be used again if it holds only good and zero blocks and never had the new
 *     segment's tag. First the metadata's first segment is set above the file's old segment, then the file gets its new
 *     name, durably, and only then is it written to.
 */
#ifndef CORACLE_REPLOG_LOG_WAL_SCAN_H
#define CORACLE_REPLOG_LOG_WAL_SCAN_H

#include "replog/log/wal_format.h"

enum wal_outcome { WAL_CLEAN, WAL_TORN, WAL_UNCERTAIN };

/* Where the log of a copy ends, because something is missing there (log_copy.h). */
struct wal_gap {
    uint64_t segment_number; /* 0 if there is no gap */
    uint64_t offset;         /* in the file; 0 if nothing in the segment belongs to the log */
};

struct wal_scan_result {
    enum wal_outcome outcome;
    /* The last proven entry. If the log is uncertain, entries may be missing from last_index + 1 on. If an uncertain
       log lost a batch that replaced entries after a conflict, the replaced entries may be back here. These entries are
       an older log of this member. As in any log, only entries that a batch named as committed are known to be
       committed. */
    raft_index last_index;
    raft_term last_term;
    uint32_t last_chain;
    /* If uncertain, the last entry that the member is known to have had; else last_index. */
    raft_index known_last_index;
    raft_term known_last_term;
    bool extent_known;  /* false if uncertain, and entries after known_last_index may have been acknowledged */
    bool other_version; /* a segment was written by another version: refuse with ERR_BAD_VERSION, change no file */
    uint64_t next_batch_number;
    uint64_t last_segment_number; /* the last one in use; 0 if there is none */
    uint64_t next_segment_number; /* above the numbers of all segments that were fed, spares included */
    /* If clean, where the next batch may go in the last segment; else after all blocks that aren't untouched. */
    uint64_t end_offset;
    uint64_t corrupt_blocks; /* includes cut blocks */
    struct wal_gap gap;
    /* The first damage or torn end that mattered, or else the first that was harmless, for a person to read: file name,
       offset, and what was found. Empty if there was none. */
    char corruption[320];
};

struct wal_scan;

/*
 * Begins a scan after entry `base_index`, the snapshot's last one (0, 0, 0 if there is no snapshot). Entries up to it
 * are checked but needn't be there. Segments whose log id isn't `log_id` count as damaged.
 */
struct wal_scan *wal_scan_new(uint64_t log_id, raft_index base_index, raft_term base_term, uint32_t base_chain);
void wal_scan_free(struct wal_scan *scan);

/* Says that the files are a copy that was made while the log was written, and that there is no other one. So the log
   ends where something is missing, and is torn instead of uncertain (log_copy.h). */
void wal_scan_expect_gap(struct wal_scan *scan);

/* Begins the next segment. Its number, from the file's name, is above the previous one's. Bytes of it that are never
   fed count as damaged. */
void wal_scan_segment(struct wal_scan *scan, struct wal_file file, uint64_t size_bytes);

/* Feeds the segment's next bytes, a multiple of WAL_BLOCK_BYTES except at its end. These bytes are borrowed until
   wal_scan_next_batch returns false, which must happen before the next feed. */
void wal_scan_feed(struct wal_scan *scan, const uint8_t *data, size_t size);

/* Returns true if all that was fed of the current segment is untouched. If the whole segment was fed, it is a spare. */
bool wal_scan_segment_unwritten(const struct wal_scan *scan);

/* Returns true if the current segment's header is untouched or cut, as a crash in its first write leaves it. */
bool wal_scan_segment_headless(const struct wal_scan *scan);

/* One good batch. */
struct wal_scan_batch {
    raft_index first_index; /* entries from here on are replaced, which may cut the log */
    raft_index commit;
    uint64_t segment_number;
    uint64_t offset; /* where the batch begins in the file, for the index of the log */
    uint64_t file_bytes;
    /* The entries are owned by the caller. The array belongs to the scan, and is valid until the next call. */
    struct entry **entries;
    uint32_t entry_count;
};

/* Takes out the next good batch. Returns false if the fed bytes hold no more. Entries at or below base_index are left
   out; a batch with none left is skipped. A batch may repeat earlier entries, even committed ones: they are equal, and
   only their place in the log's files is new. */
bool wal_scan_next_batch(struct wal_scan *scan, struct wal_scan_batch *out);

/* Ends the scan after all segments were fed. `expected_last_segment` is the newest number in the metadata (0 if there
   is none). If its file is missing, the log is uncertain. */
void wal_scan_finish(struct wal_scan *scan, uint64_t expected_last_segment, struct wal_scan_result *out);

/* Fills in the header of the segment that continues the log after this result. The caller sets log id and size. */
void wal_scan_next_header(const struct wal_scan_result *result, struct wal_segment_header *out);

const char *wal_outcome_name(enum wal_outcome outcome);

#endif
