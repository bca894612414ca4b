/*
 * wal_internal.h - the WAL's state, private to this directory. Each file calls only the files below it:
 *
 *      wal.c                       construction and destruction
 *      wal_recovery.c              recovery at startup
 *      wal_read.c, wal_append.c    reading and writing batches
 *      wal_segments.c              the segment list, and background maintenance
 */
#ifndef CORACLE_REPLOG_LOG_WAL_INTERNAL_H
#define CORACLE_REPLOG_LOG_WAL_INTERNAL_H

#include <sys/queue.h>

#include "replog/files/slot_file.h"
#include "replog/log/wal.h"
#include "replog/log/wal_format.h"

/* Locates a batch in its segment file. These structs form the in-memory batch index. The batch number isn't stored,
   since it can be read from the batch's first block. */
struct wal_batch_ref {
    raft_index first_index;
    uint32_t offset_units; /* in units of WAL_BATCH_ALIGNMENT */
    uint32_t size_units;
};
_Static_assert(sizeof(struct wal_batch_ref) == 16, "the index of the log is compact");

/* A live segment. The list is sorted by segment number, and appends go to the last one. */
struct wal_segment {
    struct wal_file file;
    /* A bit set of the block tags (wal_format.h) used in this file so far. A recycled file must not get the same tag
       twice. 0 means that the tags are unknown, in which case the file isn't recycled. */
    uint32_t tags;
    uint64_t size_bytes;
    uint64_t used_bytes; /* written and synced; only rises, and never beyond size_bytes (wal_append_done) */
    uint64_t identity;   /* see wal_segment_view */
    bool corrupt;        /* once a snapshot covers a corrupt segment, its file is quarantined instead of deleted */
    bool headless;       /* a crash left the header unwritten or partial */
    bool unread; /* startup recovery skipped this segment because a snapshot covers it, so its content is unknown */
    /* The segment's batches, sorted by first index (wal_index_add), also across segments. A log entry is stored in the
       last batch whose first index is at or below the entry's index. */
    struct wal_batch_ref *batches;
    uint32_t batch_count, batch_capacity;
};

/* The next segment, which is being prepared or is ready for use. */
struct wal_spare {
    struct wal_file file; /* file.number is 0 if there is no spare segment */
    uint32_t tags;
    uint64_t filled_bytes; /* bytes preallocated so far; durable once `ready` is set */
    uint64_t target_bytes; /* 0 if preallocation hasn't started */
    bool ready;            /* the file durably exists, with `filled_bytes` */
};

/* An obsolete segment whose file is waiting to be recycled or deleted. */
struct wal_retired {
    struct wal_file file;
    uint32_t tags;
    uint64_t size_bytes;
    uint64_t checked_bytes; /* bytes verified so far in preparation for recycling */
    bool corrupt;
    bool kept; /* kept for recycling; if it is still unused when more segments become obsolete, it is deleted */
};

enum wal_maintenance_kind {
    WAL_PREALLOCATE,
    WAL_VERIFY_RETIRED, /* verifies part of a file before it is recycled */
    WAL_RECYCLE,
    WAL_CLEAN_UP,
    WAL_SWITCH_SEGMENT, /* turns the spare into the current segment */
    WAL_RESET,          /* does the same, and drops all earlier segments */
};

/* A background job: any disk work of the WAL other than reading and writing batches. Only one runs at a time, so an
   older metadata write can never overtake a newer one. */
struct wal_maintenance {
    struct disk_job job;
    bool active;
    enum wal_maintenance_kind kind;
    /* Used by the writer thread while the job runs: */
    const char *directory;
    char *path;     /* the spare segment's file, or the file to verify, rename or delete */
    char *new_path; /* the new name of a recycled file */
    bool gone;      /* the file is missing or unusable */
    struct wal_file checked_file;
    uint64_t log_id;
    bool bad;        /* the file failed verification */
    uint8_t *data;   /* the zeros to write, or a buffer for reading; NULL if space is only allocated */
    uint64_t offset; /* for a job that writes to the spare: its size so far */
    size_t bytes;
    uint64_t space_needed;
    bool begins; /* first preallocation step */
    bool ends;   /* last preallocation step, which also syncs the directory */
    bool syncs;  /* sync the file after this step */
    /* Nonzero if the job is enlarging a spare segment that was already usable: the spare's size before this job. If the
       disk fills up, the file is truncated back to this size. */
    uint64_t ready_bytes;
    bool out_of_space;
    struct wal_segment_header header; /* of the segment that the job starts */
    bool removes, corrupt;            /* delete the file at `path`, or quarantine it if it is corrupt */
    bool saves;
    struct slot_save save;
    struct wal_metadata metadata; /* the content of `save` */
    struct disk_outcome outcome;
};

struct wal_write {
    bool active;  /* an append is in progress */
    bool waiting; /* the append is blocked until a large enough segment has been started */
    uint64_t number;
    raft_index commit;
    struct entry **entries; /* the entries and the array are owned */
    uint32_t entry_count, entry_capacity;
    uint64_t uncompressed_bytes; /* written so far; see wal_callbacks.written */
    raft_term previous_term;     /* term of the entry that precedes the next batch */
    uint32_t previous_chain;
    struct disk_job job;
    bool submitted;
    /* Used by the job, which writes entries [batch_begin, batch_end) as one batch. */
    uint32_t batch_begin, batch_end;
    size_t batch_bytes;  /* the batch's on-disk size if it isn't compressed; this much space is reserved for it */
    bool compresses;     /* try to compress the batch */
    size_t stored_bytes; /* the batch's actual on-disk size, set when it is encoded */
    struct wal_batch_location location;
    uint64_t file_number;     /* the segment whose file is open or will be opened */
    uint64_t file_identity;   /* disk_identity of the open file */
    char *path;               /* set if the job must open the segment's file first, else NULL */
    struct disk_write target; /* target.file stays open from one batch to the next */
    uint8_t *buffer;          /* aligned; a batch, and scratch space if `compresses` is set */
    size_t buffer_bytes;
};

/* The batch in which a read last stopped because of its bytes_max. A lagging peer gets a batch of 4 MiB in messages of
   512 KiB, and each would otherwise read, verify and decompress the entire batch again. These entries can't become
   stale: a segment number is never reused, and no offset in a segment is written twice. */
struct wal_kept_batch {
    uint64_t file_number, offset;
    struct wal_batch decoded; /* has no entries if no batch is kept */
};

struct wal {
    struct wal_config config;
    struct wal_callbacks callbacks;
    void *user;
    uint64_t log_id;
    bool expects_gap; /* see wal_expect_gap */
    bool failed;
    bool full;  /* there is no disk space for a spare, and callbacks.full has been called */
    bool retry; /* try to preallocate even though the disk was full */
    struct slot_file metadata_file;
    struct wal_metadata metadata; /* the content of the last completed save */

    struct wal_segment *segments;
    uint32_t segment_count, segment_capacity;
    bool roll;             /* the next batch must start a new segment */
    raft_index last_index; /* the last durable entry */
    raft_term last_term;
    uint32_t last_chain;
    uint64_t next_batch_number;
    uint64_t written_bytes;       /* see wal_written_bytes */
    uint64_t next_number;         /* the next unused segment number */
    bool uncertain, extent_known; /* these two fields and known_last_* are copied into new segment headers */
    raft_index known_last_index;
    raft_term known_last_term;
    bool clearing; /* `uncertain` has become false, but no durable segment header records that yet */

    struct wal_spare spare;
    struct wal_retired *retired;
    uint32_t retired_count, retired_capacity;
    struct wal_maintenance task;
    struct wal_write write;
    /* Points to wal_submit_batch, so that wal_segments.c doesn't depend on wal_append.c. */
    void (*begin_batch)(struct wal *wal);

    bool is_stalled; /* see wal_callbacks.missing */
    bool is_paused;  /* see wal_set_paused */
    bool resave;     /* the metadata must be rewritten, for example because a slot is corrupt */

    bool resetting;
    void (*reset_done)(void *user);
    void *reset_user;

    LIST_HEAD(, wal_read) reads;
    struct wal_kept_batch kept;
};

/* ---- wal_segments.c ---- */

/* Appends an empty segment to the list. The returned pointer is valid until another segment is added or removed. */
struct wal_segment *wal_add_segment(struct wal *wal, struct wal_file file);
/* Returns the bit in wal_segment.tags that stands for the tag of segment `number`. */
static inline uint32_t wal_tag_bit(uint64_t number)
{
    return UINT32_C(1) << number % WAL_TAGS;
}
/* Writes and syncs the header at the start of an existing file. Blocks the calling thread. */
enum error wal_write_segment_header(struct disk *disk, const char *path, const struct wal_segment_header *header);
/* Turns the spare, whose header is durable, into the current segment. */
void wal_activate_spare(struct wal *wal);
/* Adds a batch to the segment's in-memory batch index. */
void wal_index_add(struct wal_segment *segment, raft_index first_index, uint64_t offset, uint64_t file_bytes);
/* Removes all batches that start at or after `first_index` from the in-memory batch index. */
void wal_index_truncate(struct wal *wal, raft_index first_index);

/* Starts the next maintenance job, if one is due and none is in flight. Call it after every relevant state change. */
void wal_schedule_maintenance(struct wal *wal);
void wal_maintenance_free(struct wal *wal);
/* Returns the size in bytes to preallocate for the next spare segment. */
uint64_t wal_spare_size(const struct wal *wal);
/* Copies the member's current raft state (config.identity), if there is one, into `metadata`. */
void wal_copy_identity(const struct wal *wal, struct wal_metadata *metadata);
/* Permanently stops all writes to the WAL. Calls callbacks.failed, unless the WAL has already failed. */
void wal_fail(struct wal *wal, const char *text);

/* Marks the segment corrupt. Unless it was already marked, logs an error and calls callbacks.corrupt. */
void wal_segment_mark_corrupt(struct wal *wal, struct wal_segment *segment, uint64_t offset, const char *why);

/* ---- wal_read.c ---- */

void wal_reads_free(struct wal *wal);

/* ---- wal_append.c ---- */

/* Chooses where the next batch of the current append goes, and submits the disk write. If the batch needs a new
   segment, sets write.waiting instead. */
void wal_submit_batch(struct wal *wal);
void wal_write_free(struct wal *wal);

#endif
