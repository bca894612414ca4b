/*
 * wal.h - the write-ahead log: durable storage for a member's Raft entries.
 *
 * The WAL appends batches to preallocated segments (wal_format.h), with one write and one fsync per batch. It reads
 * entries back for lagging peers, removes segments that a snapshot covers, and recovers itself at startup (wal_scan.h).
 *
 * SEGMENT SIZES. The first segment is small (WAL_FIRST_SEGMENT_BYTES), so that a new node starts quickly. Each later
 * one is four times the size of its predecessor and fits a batch of WAL_BATCH_RECORD_BYTES_TARGET, capped at
 * config.segment_bytes. A segment exceeds the cap if a single batch requires it.
 *
 * SEGMENTS IN USE. The WAL switches to a new segment in three steps, each durable before the next: it writes the
 * header, lists the segment in the metadata, and only then appends to it. So if the last listed segment is missing or
 * has no header, entries may be lost, while a later file is a spare that nothing depends on.
 *
 * The loss of an earlier segment shows in the header of its successor. An unlisted file counts as in use if a checksum
 * proves that this WAL wrote to it (wal_survey.h), so outdated metadata alone hides no entries. A switch needs no free
 * space: it overwrites the spare and the metadata in place. It checks only the spare's size and first blocks. So if the
 * rest was corrupted since the spare was prepared, that later counts as corruption of a segment in use.
 *
 * PREALLOCATION. One spare is always prepared in the background, in steps that don't delay appends. It is a recycled
 * file if possible, and otherwise a new, zero-filled one. A spare that turns out to be missing or not blank is
 * replaced. Up to WAL_RECYCLED_FILES_MAX obsolete files are kept for recycling from one removal to the next while there
 * is free space. Corrupt files and files from an earlier process are never recycled.
 *
 * Writing the zeros spares each later sync an update of the file system's journal, but writes the segment twice. That
 * pays only for small batches. While they average WAL_LARGE_BATCH_BYTES or more, a new spare is only allocated.
 *
 * COMPRESSION. With config.compresses, a batch of large records is compressed as a whole, because neighboring records
 * are often similar. Space is reserved for the uncompressed batch, so no decision depends on the result. Only this
 * module knows a batch's stored size, which depends on the values of several users: it reports uncompressed sizes, and
 * the sizes of entire segments.
 *
 * FULL DISK. If there is no space for a spare, the `full` callback fires, and the owner keeps the rest of the current
 * segment for deletes and elections (host/disk_reserve.h). If that is used up, the next append tries a small segment.
 * wal_tick retries, and `full` fires with false once a spare of the usual size exists.
 *
 * ERRORS. A failed write or fsync is fatal: `failed` fires once, and nothing more is written (durability rule 7 in
 * raft.h). Corrupt segments are never deleted. They are quarantined (disk_quarantine) once a snapshot covers them.
 *
 * LIVE COPIES. A member can start from a copy of its files that was made while it ran, as `cp -r` and `kubeadm upgrade`
 * do. While another process may be copying (disk_is_being_copied), no segment or snapshot is deleted, renamed or recycled.
 * Files are only added or appended to, and appends never wait. So the copy has everything that was acknowledged before
 * copying began, and possibly some later writes:
 *
 *    raft state, metadata   At least one slot is good. It may be older or newer than the other files.
 *    snapshots              The one that was current when copying began is complete. If the metadata names a newer
 *                           one that is missing or incomplete, the older one is used.
 *    WAL                    It is complete from that snapshot to some entry written after copying began. Beyond that
 *                           there may be gaps: missing batches, a segment without a header, missing segments.
 *
 * A crash never leaves gaps, because a batch is written only after its predecessor is durable. So a gap normally makes
 * the WAL uncertain, and the member fetches the missing entries from its peers before it votes (raft.h, 'Recovering').
 * But a copy may have no peer to fetch from. Its WAL is truncated at the first gap instead, provided that:
 *
 * - The raft state shows that the files are a live copy (raft_state.h, file identity).
 * - The batches are missing or torn. Copying doesn't explain corruption.
 * - No later batch continues the log. If one does, the missing entries were replaced, or are in the snapshot.
 * - At most one later segment was copied. When the directory was listed, one segment was in use and there was at most
 *   one spare. All earlier segments were complete.
 * - No segment file is missing between the snapshot and the copy's newest segment.
 *
 * If the copy's newest file has no header, it was the spare when it was copied, whatever the copied metadata says. The
 * data after the gap is moved to files named *.incomplete-<n>.
 *
 * Files are deleted despite a copy if it takes too long or the disk is nearly full, because the member must keep
 * serving. The copy is still usable if each file was copied before its deletion, even if the copied metadata no longer
 * lists it. Otherwise `cp` fails and must be repeated. The member rejects such a copy if it can detect the loss. It
 * can't if only the newest segments are missing, since those might have been created after the listing.
 */
#ifndef CORACLE_REPLOG_LOG_WAL_H
#define CORACLE_REPLOG_LOG_WAL_H

#include "base/logger.h"
#include "port/disk.h"
#include "replog/entry/entry.h"
#include "replog/files/raft_state.h"
#include "replog/files/slot_file.h"
#include "replog/log/wal_scan.h"

#define WAL_FIRST_SEGMENT_BYTES (1024u * 1024)

/* The largest useful wal_config.buffer_bytes. */
#define WAL_BUFFER_BYTES_MAX (4u * 1024 * 1024)

#define WAL_LARGE_BATCH_BYTES (64u * 1024)
#define WAL_SPACE_RETRY (1 * TIME_NS_PER_S)
#define WAL_RECYCLED_FILES_MAX 32u

struct wal;

struct wal_config {
    const char *directory; /* borrowed for the lifetime of the WAL, like every pointer in this struct */
    const char *metadata_file;
    /* The member's current raft state, or NULL. The WAL metadata stores a copy of it. */
    const struct raft_state *identity;
    uint64_t segment_bytes;
    size_t fill_bytes; /* bytes of a segment to preallocate per disk job; an append may have to wait for one such job */
    /* The memory for a step of maintenance that an append waits for. A multiple of DISK_ALIGNMENT. */
    size_t buffer_bytes;
    bool compresses;   /* compress new batches where that pays; compressed batches are read in either case */
    struct disk *disk; /* used at startup, and by wal_free to close files */
    struct disk_queue *queue;
    struct logger *logger;
};

struct wal_callbacks {
    /* The append identified by `number` is durable. `uncompressed_bytes` is how much it wrote to disk, or would have
       written without compression. */
    void (*written)(void *user, uint64_t number, uint64_t uncompressed_bytes);
    void (*full)(void *user, bool full);
    void (*failed)(void *user, const char *text);
    /* A segment was found corrupt at run time. Fires once per segment; see wal_corrupt_segments. */
    void (*corrupt)(void *user);
    /* Maintenance has found the directory or the metadata missing, and does nothing until the next wal_set_paused with
       false. An append may wait for that. If this is NULL, the WAL fails instead. */
    void (*missing)(void *user);
};

/* Callbacks through which wal_inspect replays the WAL. `entry` receives each entry and takes ownership of it. `commit`
   is called after each batch, with the highest commit index so far and the batch's on-disk size without compression.
   Once a commit index has been reported, no entry at or below it is replayed again. */
struct wal_replay_sink {
    void (*entry)(void *user, struct entry *entry);
    void (*commit)(void *user, raft_index commit, uint64_t uncompressed_bytes);
};

/* Creates a WAL object without touching the disk. Copies `config` and `callbacks`. Call wal_inspect and
   wal_recover before appending. */
struct wal *wal_new(const struct wal_config *config, const struct wal_callbacks *callbacks, void *user);
/* Closes the files through config.disk. No job may be in flight (wal_idle), unless the writer thread has exited. */
void wal_free(struct wal *wal);

/*
 * Reads the copy of the raft state from the WAL metadata. The member's identity in that copy is valid, but the term and
 * vote are stale. If the raft state file is lost, call this function before wal_inspect. Changes no file. Errors:
 * ERR_NO_FILE if there is no metadata file; ERR_CORRUPT_FILE, ERR_BAD_VERSION or ERR_IO, described in `text`.
 */
enum error wal_load_identity(struct wal *wal, struct raft_state *out, char text[static ERROR_TEXT_BYTES]);

/* What wal_inspect has found out about the files. */
struct wal_recovery;

/*
 * Replays the entries after `base` into the sink, and judges whether the WAL is complete. Runs synchronously, bypasses
 * the page cache, and changes no file. Call it once. The caller frees *recovery, also after an error.
 *
 * `log_id` comes from the raft state. `fresh` means that the raft state's term is 0: no entry was ever acknowledged,
 * and the WAL may not exist yet. Errors, described in `text`: ERR_IO, ERR_NO_PERMISSION, ERR_BAD_VERSION. The sink may
 * have received entries before an error.
 *
 * Corruption isn't an error: *result reports whether it made the WAL uncertain. That state persists across crashes
 * until wal_clear_uncertainty has ended it. If the metadata is lost, the last segment could be missing unnoticed. The
 * WAL is then uncertain with an unknown extent, unless it is fresh.
 */
enum error wal_inspect(struct wal *wal, uint64_t log_id, bool fresh, struct log_position base,
                       const struct wal_replay_sink *sink, void *sink_user, struct wal_scan_result *result,
                       struct wal_recovery **recovery, char text[static ERROR_TEXT_BYTES]);

/* Prepares an inspected WAL for appends, synchronously. It syncs every segment that was read, and switches to a new
   segment unless the WAL ended cleanly. Errors, described in `text`: ERR_IO, ERR_NO_SPACE, ERR_NO_PERMISSION. */
enum error wal_recover(struct wal_recovery *recovery, const struct wal_scan_result *result,
                       char text[static ERROR_TEXT_BYTES]);
/* Accepts NULL. */
void wal_recovery_free(struct wal_recovery *recovery);

/* Declares that this member's files were copied from a running member, and that it is suspected (raft/raft.h). Such a copy
   may lack some batches, so wal_recover may truncate the WAL at the first missing one (see LIVE COPIES above). Call this
   function before wal_inspect. */
void wal_expect_gap(struct wal *wal);

/* Tells the WAL that this member has finished recovering lost entries from its peers. If the WAL was marked uncertain
   (possibly missing entries), it starts a new segment whose header doesn't have that mark. That happens in the
   background, even if nothing is appended. On a full disk, it waits for space. */
void wal_clear_uncertainty(struct wal *wal);
/* Returns true if wal_inspect has found the WAL uncertain, until that new segment is durable. */
bool wal_is_uncertain(const struct wal *wal);

/* Starts an append and takes ownership of its entries, unless the WAL has failed. Only one append may be in flight. An
   append larger than WAL_BATCH_RECORD_BYTES_TARGET is written as several batches in sequence. If it needs a new segment
   and the disk is full, it waits. */
void wal_append(struct wal *wal, struct raft_write *from);

/* Reads entries from first_index up to last_index asynchronously, limited to about bytes_max bytes. `done` borrows the
   entries. It receives none if the entry at first_index has been removed, if that entry's segment can't be opened, or
   if its batch is corrupt or unreadable. A bad batch also marks the segment corrupt. Several reads may be in flight. */
void wal_read(struct wal *wal, raft_index first_index, raft_index last_index, uint64_t bytes_max,
              void (*done)(void *user, uint64_t request_id, struct entry *const *entries, uint32_t count), void *user,
              uint64_t request_id);

/* Discards all entries and restarts the WAL after (index, term, chain), the last entry of an installed snapshot. This
   is needed if the log doesn't match that snapshot. `done` fires once the new segment is durable. No append may be in
   flight. If no spare segment is ready, all old segments but the last are removed first, and the reset waits for free
   space. */
void wal_reset(struct wal *wal, raft_index index, raft_term term, uint32_t chain, void (*done)(void *user), void *user);

/* Removes segments whose entries are all at or below `index`, oldest first, but retains at least `tail_bytes` of log. A
   corrupt segment and its predecessors are removed regardless of `tail_bytes`. The metadata is updated durably before a
   file is deleted. Returns the first index that remains, or 0 if a reset is in progress. */
raft_index wal_remove_before(struct wal *wal, raft_index index, uint64_t tail_bytes);

/* Returns the index that a snapshot must cover so that wal_remove_before can remove the oldest segment, assuming that
   `tail_bytes` is 0. Returns 0 if that segment can't be removed now, for example because it is the only one. */
raft_index wal_oldest_segment_end(const struct wal *wal);

/* Frees disk space by deleting the obsolete segment files that were kept for recycling. */
void wal_release_space(struct wal *wal);
/* Returns true if obsolete files are still to be recycled or deleted. */
bool wal_has_obsolete_files(const struct wal *wal);
/* Returns true if there is no space for a spare. */
bool wal_is_full(const struct wal *wal);
/* Returns true if there is no space for a spare, and an append or a reset waits for one. */
bool wal_is_blocked(const struct wal *wal);
/* Returns how much can be appended without allocating space. */
uint64_t wal_unused_bytes(const struct wal *wal);
/* Returns the file size of the segments before the current one, which a snapshot could make obsolete. */
uint64_t wal_complete_segment_bytes(const struct wal *wal);

/*
 * ---- Corruption found at run time ----
 *
 * The in-memory state is unaffected, so a corrupt segment only matters for a restart. Nothing more is written to it:
 * the next append starts a new segment or, if none is pending, an empty segment is started. wal_remove_before
 * quarantines the corrupt segment once a snapshot covers its entries.
 */

/* Returns the number of live segments that are corrupt. Sets *until to the highest index that they might contain. */
uint32_t wal_corrupt_segments(const struct wal *wal, raft_index *until);
/* Returns true if a corrupt segment has been removed from the WAL, but its file isn't quarantined yet. A file that
   stays for a live copy doesn't count, since a mere `ls` keeps it for minutes, and a snapshot has its entries. */
bool wal_is_quarantining(const struct wal *wal);
/* Marks segment `number` corrupt because the scrub found a bad block at `offset`. Does nothing if the segment has been
   removed. */
void wal_mark_corrupt(struct wal *wal, uint64_t number, uint64_t offset, const char *why);
/* Repairs the WAL metadata file by rewriting both of its slots (slots.h), starting with `bad_slot`. */
void wal_resave_metadata(struct wal *wal, unsigned bad_slot);
/* Rewrites the WAL metadata to refresh its copy of the raft state (config.identity). Call it when the member's identity
   has changed. */
void wal_save_identity(struct wal *wal);
bool wal_resaving_metadata(const struct wal *wal);

/* Describes a WAL segment to the scrub, which rereads files in the background to detect corruption. */
struct wal_segment_view {
    uint64_t log_id;
    struct wal_file file;
    uint64_t size_bytes;   /* of the file */
    uint64_t used_bytes;   /* written and synced; a multiple of WAL_BATCH_ALIGNMENT */
    uint64_t identity;     /* disk_identity of the file to which this process has appended; otherwise 0 */
    raft_index next_index; /* the first entry after this segment; 0 for the last segment */
    bool corrupt;          /* already known to be corrupt */
    bool headless;         /* a crash left the header unwritten or partial */
    bool unread; /* startup recovery skipped the segment, so its used size is unknown and used_bytes is the file size */
};
/* Finds the oldest live segment whose number is above `after`. Returns false if there is none. */
bool wal_next_segment(const struct wal *wal, uint64_t after, struct wal_segment_view *out);
/* Returns the path of the segment's file, owned by the caller (mem_free). */
char *wal_segment_path(const struct wal *wal, struct wal_file file);
const struct slot_file *wal_metadata_file(const struct wal *wal);

/* Retries preallocation if the disk was full, and resumes deferred cleanup. Call it about every WAL_SPACE_RETRY. */
void wal_tick(struct wal *wal);
/* While the WAL is paused, it begins no maintenance, except for what an append or a reset is waiting for. */
void wal_set_paused(struct wal *wal, bool is_paused);

/* Returns true if no disk job is in flight. */
bool wal_idle(const struct wal *wal);

uint32_t wal_segment_count(const struct wal *wal);
uint64_t wal_bytes(const struct wal *wal); /* total file size of the live segments */
/* Returns the size of all batches that were appended since startup, as they are stored: compressed and padded. */
uint64_t wal_written_bytes(const struct wal *wal);

/*
 * ---- Skipping segments at startup ----
 *
 * Segments that a snapshot covers are retained for lagging peers (wal_remove_before), but recovery doesn't need to read
 * them. It may start at any segment S that meets these conditions:
 *
 * - The header of S is good and isn't marked uncertain, so its writer had the complete log.
 * - The first entry of S is at or below the snapshot's last entry, or directly continues it.
 * - The first batch of S is valid and matches the header. The header alone proves nothing if a crash tore that batch.
 *
 * That batch replaced everything from its first index on, so no entry after the snapshot is stored before S. Starting
 * at S is thus equivalent to having removed the earlier segments, which wal_scan.h allows. If S were marked uncertain,
 * the earlier segments might hold entries that its writer had lost track of.
 */

/* Returns true if a segment's header allows startup recovery to skip all earlier segments. These are the first two
   conditions under "Skipping segments at startup" above. Decodes the header from `block` into *out. `base` is the
   snapshot's last entry. */
bool wal_header_allows_scan_start(uint64_t log_id, struct wal_file file, struct log_position base, const uint8_t *block,
                                  struct wal_segment_header *out);

/* Returns true if the segment's first batch is valid and matches `header`. This is the third condition under "Skipping
   segments at startup" above. `data` holds the segment from offset WAL_SEGMENT_HEADER_BYTES on, and must include the
   whole batch. */
bool wal_first_batch_matches_header(const struct wal_segment_header *header, const uint8_t *data, size_t size);

#endif
