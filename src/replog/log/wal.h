/*
 * wal.h - the only interface to the log's segments and their metadata. (WriteAheadLogManager, EntryPersistence,
 * MetadataPersistence)
 *
 * Appends batches, one write and one sync each, to zero-filled segments (replog/log/wal_format.h); prepares the next
 * segment ahead, in slices that don't hold up an append; reads entries back for peers that lag; removes segments that a
 * snapshot covers. Recovers the log at the start.
 *
 * The first segment of a log is small (WAL_FIRST_SEGMENT_BYTES), so that a fresh node starts quickly. Each later
 * segment is four times as large as the one before it, and has room for a batch of WAL_BATCH_RECORD_BYTES_TARGET, up to
 * config.segment_bytes; it is larger if a batch needs more room.
 *
 * One spare is always prepared ahead. Once it is ready, the metadata name it as the last segment. So beginning a
 * segment needs no save of the metadata, and recovery notices if a segment is missing. The spare is the renamed file of
 * a segment that a snapshot covers or, if there is none, a new file, zero-filled and synced. Some files (at most
 * WAL_RECYCLED_FILES_MAX) are kept for this from one removal to the next while there is room, but no damaged ones and none of an
 * earlier process.
 *
 * If there is no room for a spare, `full` is called and the owner refuses proposals; the room that is left in the
 * current segment and in the spare is kept for elections. Once there is room again, the spare is made and `full` is
 * called with false. wal_tick looks for room every WAL_SPACE_RETRY.
 *
 * A failed write or sync of the log is final: `failed` is called once, and nothing is written any more (contract rule
 * 7).
 *
 * Files: log-<number>.seg, or log-<number>-<made as>.seg if the file is used again (wal_format.h). Damaged files of no
 * further use (a snapshot covers them) are renamed to *.damaged-<n>, never deleted. Damage that recovery finds is
 * reported with file and offset. Recovery reads past the page cache (DISK_UNCACHED), and makes what it keeps durable
 * again: it syncs every segment that it reads, and a new segment begins unless the log ended cleanly. Segments that the
 * snapshot covers aren't read (log_start.h).
 */
#ifndef CORACLE_REPLOG_LOG_WAL_H
#define CORACLE_REPLOG_LOG_WAL_H

#include "base/logger.h"
#include "port/disk.h"
#include "replog/files/raft_state.h"
#include "replog/files/slot_file.h"
#include "replog/log/wal_scan.h"
#include "replog/replog.h"

#define WAL_FIRST_SEGMENT_BYTES (1024u * 1024)
#define WAL_SPACE_RETRY (1 * TIME_NS_PER_S)
#define WAL_RECYCLED_FILES_MAX 32u

struct wal;

struct wal_config {
    const char *directory; /* borrowed, like all pointers below, as long as the manager lives */
    const char *metadata_file;
    /* The present state of this member, of which the metadata keep a copy. NULL if they should keep none. If no other
       member votes, recovery of an uncertain log changes nothing. */
    const struct raft_state *identity;
    uint64_t segment_bytes;
    size_t fill_bytes; /* zeros that are written to the next segment at a time; a write may have to wait for them */
    struct disk *disk; /* used by wal_recover, and by wal_free to close files */
    struct disk_queue *queue;
    struct logger *logger;
};

struct wal_callbacks {
    /* The write `number` is durable; `file_bytes` were written. */
    void (*written)(void *user, uint64_t number, uint64_t file_bytes);
    void (*full)(void *user, bool full);
    void (*failed)(void *user, const char *text);
    /* A segment was found damaged while the member serves. Called once for each; see wal_corrupt_segments. */
    void (*corrupt)(void *user);
};

/* Receives what recovery reads. The entry is moved. After each batch, `commit` reports the commit index known by then
   and the bytes that the batch takes in the file. An entry at or below a reported commit index isn't given again. */
struct wal_replay_sink {
    void (*entry)(void *user, struct entry *entry);
    void (*commit)(void *user, raft_index commit, uint64_t file_bytes);
};

struct wal *wal_new(const struct wal_config *config, const struct wal_callbacks *callbacks, void *user);
/* Closes files through config.disk. No job may be running (wal_idle), unless the writer has ended. */
void wal_free(struct wal *wal);

/*
 * Reads from the metadata who this member is, with an old term and vote. For use before wal_recover if the raft
 * state is lost. Changes no file. Errors: ERR_NO_FILE if there are no metadata; ERR_CORRUPT_FILE, ERR_BAD_VERSION, ERR_IO
 * with `text`.
 */
enum error wal_load_identity(struct wal *wal, struct raft_state *out, char text[static ERROR_TEXT_BYTES]);

/*
 * Reads the log after the entry (base_index, base_term, base_chain), feeds the sink, and makes the log ready for
 * writing, all before it returns (on the core thread, at the start only). `log_id` comes from the raft state. `fresh`
 * means that the raft state's term is 0: nothing in the log was ever acknowledged, and the log may not have been
 * created yet. Errors, with `text`: ERR_IO, ERR_BAD_VERSION (no file is changed), ERR_NO_SPACE, ERR_NO_PERMISSION. The
 * sink may have been fed before an error is returned.
 *
 * Damage isn't an error: *result says if it made the log uncertain. The log then records this, also over crashes, until
 * wal_clear_uncertainty is called. If the metadata are lost, nothing shows whether a last segment is missing, too.
 * The log is then uncertain and its extent isn't known, unless it is fresh, or an unused spare right after the last
 * segment shows that there was no later one.
 */
enum error wal_recover(struct wal *wal, uint64_t log_id, bool fresh, raft_index base_index, raft_term base_term,
                       uint32_t base_chain, const struct wal_replay_sink *sink, void *sink_user,
                       struct wal_scan_result *result, char text[static ERROR_TEXT_BYTES]);

/* Says before wal_recover that the files are a copy that was made while the log was written, and that no other
   member has what they lack. Then the log may end at a gap (log_copy.h). */
void wal_expect_gap(struct wal *wal);

/* Tells the log that this member isn't recovering. If the log was uncertain, the next write begins a segment that
   doesn't say so any more. */
void wal_clear_uncertainty(struct wal *wal);

/* Begins a write. Only one may be running. The entries are moved in, and released once they are durable. A write of
   more than WAL_BATCH_RECORD_BYTES_TARGET is split into several batches, one after the other. If the write needs a new
   segment and there is no room for one, it waits. */
void wal_append(struct wal *wal, struct raft_write *write);

/* Reads entries back, in order, from first_index on. Calls `done` with those that still exist: at most about bytes_max
   bytes, and none after last_index. The count is 0 if first_index is gone, if its file can't be opened, or if its block
   is damaged or unreadable (which marks the segment as damaged). The entries are borrowed until `done` returns. Several
   reads may be running. */
void wal_read(struct wal *wal, raft_index first_index, raft_index last_index, uint64_t bytes_max,
              void (*done)(void *user, uint64_t request_id, struct entry *const *entries, uint32_t count), void *user,
              uint64_t request_id);

/* Begins the log anew after an installed snapshot up to (index, term, chain) that the log doesn't match. The new
   segment is durable before `done` is called. No write may be running. If there is no room for the segment, the old log
   except its last segment is removed first, and the reset waits for room. */
void wal_reset(struct wal *wal, raft_index index, raft_term term, uint32_t chain, void (*done)(void *user), void *user);

/* Removes segments whose entries are all at or below `index`, oldest first, but keeps at least `tail_bytes` of log. A
   damaged segment and all older ones are removed even if less is left. Returns the first index that the log has once
   the removal is done, or 0 if a reset is removing everything (its `done` reports the end). The metadata are durable
   before a file is removed. */
raft_index wal_remove_before(struct wal *wal, raft_index index, uint64_t tail_bytes);

/* Returns the index from which on wal_remove_before, without a tail, would remove the oldest segment. Returns 0 if it
   can't be removed now, for example because it is the only one. */
raft_index wal_oldest_segment_end(const struct wal *wal);

/* Removes the files that are kept for later use, because something else needs room on the disk. */
void wal_release_space(struct wal *wal);

/*
 * ---- damage found while serving ----
 *
 * The member's state holds what the log says, so only a restart depends on a damaged segment. wal_remove_before
 * sets the segment aside once a snapshot covers its entries. Nothing more is written to it: the next write begins a
 * segment or, if there is no write, the header of a new segment is written alone.
 */

/* Returns the number of segments in use that are damaged. *until is the last entry that one of them may hold. */
uint32_t wal_corrupt_segments(const struct wal *wal, raft_index *until);
/* Marks a segment as damaged, after the scrub found its block at `offset` bad. Has no effect if the segment is gone. */
void wal_mark_corrupt(struct wal *wal, uint64_t number, uint64_t offset, const char *why);
/* Saves both slots of the metadata again, the bad one first. */
void wal_resave_metadata(struct wal *wal, unsigned bad_slot);
/* Saves the metadata again, since they have a copy of the member's identity, which has changed. */
void wal_save_identity(struct wal *wal);
bool wal_resaving_metadata(const struct wal *wal);

/* For the scrub: a segment in use. */
struct wal_segment_view {
    uint64_t log_id;
    struct wal_file file;
    uint64_t used_bytes; /* written and synced; a multiple of WAL_BATCH_ALIGNMENT */
    bool corrupt;        /* known to be damaged */
    bool headless;       /* see log_verify.h */
    bool unread;         /* see log_verify.h; used_bytes is then the file's size */
};
/* Finds the oldest segment in use whose number is above `after`. Returns false if there is none. */
bool wal_next_segment(const struct wal *wal, uint64_t after, struct wal_segment_view *out);
/* Returns the path of the segment's file, owned by the caller (mem_free). */
char *wal_segment_path(const struct wal *wal, struct wal_file file);
const struct slot_file *wal_metadata_file(const struct wal *wal);

/* Looks for room again if the disk was full. Call it about every WAL_SPACE_RETRY. */
void wal_tick(struct wal *wal);

/* Returns true if no job is running. */
bool wal_idle(const struct wal *wal);

uint64_t wal_bytes(const struct wal *wal); /* of all segments in use */

#endif
