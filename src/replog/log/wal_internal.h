/*
 * wal_internal.h - the state of the log's files, shared by the files of this folder only. Each file calls only
 * those below it:
 *
 *     log_lifetime.c, wal_recovery.c
 *     wal_read.c, wal_append.c
 *     log_damage.c
 *     wal_segments.c
 *     log_segments.c
 */
#ifndef CORACLE_REPLOG_LOG_WAL_INTERNAL_H
#define CORACLE_REPLOG_LOG_WAL_INTERNAL_H

#include <sys/queue.h>

#include "replog/files/slot_file.h"
#include "replog/log/log_metadata.h"
#include "replog/log/wal.h"

/* The smallest segment: its header and one aligned batch. */
#define WAL_SEGMENT_BYTES_MIN (WAL_SEGMENT_HEADER_BYTES + WAL_BATCH_ALIGNMENT)

/* The place of a batch. Its number is read from its first block. */
struct wal_batch_ref {
    raft_index first_index;
    uint32_t offset_units; /* in units of WAL_BATCH_ALIGNMENT */
    uint32_t size_units;
};
_Static_assert(sizeof(struct wal_batch_ref) == 16, "the index of the log is compact");

/* A segment in use. The list has them in the order of their numbers; writes go to the last one. */
struct wal_segment {
    struct wal_file file;
    /* The tags that the file has had, one bit each. If they aren't known, this is 0 and the file isn't used again. */
    uint32_t tags;
    uint64_t size_bytes;
    uint64_t used_bytes;
    bool corrupt;  /* is set aside, not removed, once a snapshot covers it */
    bool headless; /* a crash left it without its header */
    bool unread;   /* not read at the start, since a snapshot covers it; its content isn't known */
    /* First indexes ascend over all segments. An entry lies in the last batch that begins at or before its index. */
    struct wal_batch_ref *batches;
    uint32_t batch_count, batch_capacity;
};

/* The next segment, which is being prepared or is ready for use. */
struct wal_spare {
    struct wal_file file; /* the number is 0 if there is none */
    uint32_t tags;
    uint64_t filled_bytes; /* bytes that are ready for use; synced once the spare is ready */
    uint64_t target_bytes; /* 0 if filling hasn't begun */
    bool ready;            /* the file is in the directory and named by the metadata, both durably */
};

/* A segment that isn't needed any more. */
struct wal_retired {
    struct wal_file file;
    uint32_t tags;
    uint64_t size_bytes;
    uint64_t checked_bytes; /* of a kept file: bytes that were found fit for reuse */
    bool corrupt;
    bool kept; /* the file is kept until it becomes the spare, or until more segments are retired */
};

enum wal_maintenance_kind {
    WAL_PREALLOCATE,
    WAL_VERIFY_RETIRED, /* reads a part of a file that may be used again */
    WAL_RECYCLE,
    WAL_CLEAN_UP,
    WAL_RESET,
    WAL_SWITCH_SEGMENT, /* begins a segment by writing its header alone, so that nothing is added to a damaged one */
};

/* All disk work of the log except writing and reading batches. One chore runs at a time, so that an older save of
   the metadata never replaces a newer one. */
struct wal_maintenance {
    struct disk_job job;
    bool active;
    enum wal_maintenance_kind kind;
    /* For the job's run: */
    const char *directory;
    char *path;     /* of the spare, or of the file to check, rename or remove */
    char *new_path; /* the new path of a file that is used again */
    bool gone;      /* the file has been removed, or can't be opened for the check */
    struct wal_file checked_file;
    uint64_t log_id;
    bool bad;      /* the file can't be used again */
    uint8_t *data; /* the bytes to write, or a buffer for reading */
    uint64_t offset;
    size_t bytes;
    uint64_t space_needed;
    bool begins; /* the spare's first slice */
    bool ends;   /* the spare's last slice: the directory is synced too */
    bool syncs;  /* the file is synced after this slice */
    /* If not 0, the spare was already usable with this size, and stays so if there is no room for more. */
    uint64_t ready_bytes;
    bool out_of_space;
    uint8_t header[WAL_BLOCK_BYTES];
    bool removes, corrupt; /* remove the file at `path`, or set it aside if it is damaged */
    bool saves;
    struct slot_save save;
    struct wal_metadata metadata; /* the content of `save` */
    struct disk_outcome outcome;
};

struct wal_write {
    bool active;  /* a write was begun and isn't complete */
    bool waiting; /* for a spare that is large enough */
    uint64_t number;
    raft_index commit;
    struct entry **entries; /* the array belongs to this struct */
    uint32_t entry_count, entry_capacity;
    uint64_t file_bytes;     /* written so far */
    raft_term previous_term; /* of the entry before the next batch's first */
    uint32_t previous_chain;
    struct disk_job job;
    bool submitted;
    /* For the job's run, which writes one batch: entries [batch_begin, batch_end). */
    uint32_t batch_begin, batch_end;
    size_t batch_bytes;
    struct wal_batch_location location;
    bool begins_segment;
    struct wal_segment_header header;
    uint32_t tags;            /* of the segment that this batch begins */
    uint64_t file_number;     /* the segment whose file is open or will be opened */
    char *path;               /* of the segment's file if it must be opened, else NULL */
    struct disk_write target; /* the file stays open after the first batch */
    uint8_t *buffer;          /* room for a header, then a batch; aligned */
    size_t buffer_bytes;
};

struct wal_read;

struct wal {
    struct wal_config config;
    struct wal_callbacks callbacks;
    void *user;
    uint64_t log_id;
    bool expects_gap; /* for the recovery */
    bool failed;
    bool full;  /* no room for a spare; `full` was called */
    bool retry; /* look for room again */
    struct slot_file metadata_file;
    struct wal_metadata metadata; /* as saved */

    struct wal_segment *segments;
    uint32_t segment_count, segment_capacity;
    bool roll;             /* the next batch begins a new segment, even if the current one has room */
    bool roll_again;       /* one more new segment must follow the one that is being begun */
    raft_index last_index; /* durable */
    raft_term last_term;
    uint32_t last_chain;
    uint64_t next_batch_number;
    uint64_t next_number;         /* of the next file */
    bool uncertain, extent_known; /* as in wal_segment_header; also for the next two fields */
    raft_index known_last_index;
    raft_term known_last_term;

    struct wal_spare spare;
    struct wal_retired *retired;
    uint32_t retired_count, retired_capacity;
    struct wal_maintenance task;
    struct wal_write write;
    void (*begin_batch)(struct wal *wal); /* wal_submit_batch, for the chores, which are below it */

    bool resave; /* the metadata must be saved again: a slot is damaged, or a save that was begun wasn't written */

    bool resetting;
    void (*reset_done)(void *user);
    void *reset_user;

    LIST_HEAD(, wal_read) reads;
};

/* ---- log_segments.c ---- */

/* Adds a zeroed segment at the end of the list. The pointer is valid until the next call. */
struct wal_segment *wal_add_segment(struct wal *wal, struct wal_file file);
/* Returns the tag of a segment as one bit of wal_segment.tags. */
static inline uint32_t wal_tag_bit(uint64_t number)
{
    return UINT32_C(1) << number % WAL_TAGS;
}
/* Returns a header with log id, file, size and batch number, which also says if the log is uncertain. The caller sets
   the rest. */
struct wal_segment_header wal_next_header(const struct wal *wal, struct wal_file file, uint64_t size_bytes);
/* Adds a batch to the index. */
void wal_index_add(struct wal *wal, struct wal_segment *segment, raft_index first_index, uint64_t offset,
                   uint64_t file_bytes);
/* Removes all batches that begin at or after `first_index` from the index. */
void wal_index_truncate(struct wal *wal, raft_index first_index);
/* Returns the index of the first entry in the segments from position `segment` of the list on, or last_index + 1 if
   they have none. */
raft_index wal_index_first(const struct wal *wal, uint32_t segment);

/* ---- wal_segments.c ---- */

/* Begins the next chore if none is running. Call it whenever there may be a new one. */
void wal_schedule_maintenance(struct wal *wal);
void wal_maintenance_free(struct wal *wal);
/* Returns the size of the next spare. */
uint64_t wal_spare_size(const struct wal *wal);
/* Returns true if the spare is ready and has room for the batch that waits. */
bool wal_spare_suffices(const struct wal *wal);
/* Copies the present identity of this member into the metadata. */
void wal_copy_identity(const struct wal *wal, struct wal_metadata *metadata);
/* Ends all writing. The owner is told once. */
void wal_fail(struct wal *wal, const char *text);

/* ---- log_damage.c ---- */

/* Marks the segment as damaged. The first call for a segment logs this and tells the owner. */
void wal_segment_mark_corrupt(struct wal *wal, struct wal_segment *segment, uint64_t offset, const char *why);

/* ---- wal_read.c ---- */

void wal_reads_free(struct wal *wal);

/* ---- wal_append.c ---- */

/* Finds a place for the batch and submits it, or lets it wait until there is one. */
void wal_submit_batch(struct wal *wal);
void wal_write_free(struct wal *wal);

#endif
