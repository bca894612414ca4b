/*
 * point_in_time.h - point-in-time recovery: rebuilds the keys, leases and users at a recovery target from a base backup
 * and the changes after it.
 *
 * The same archive and recovery target always produce the same bytes, even after the archive has grown. Members that
 * are restored one at a time therefore form one cluster.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_POINT_IN_TIME_H
#define CORACLE_BACKUP_ARCHIVE_POINT_IN_TIME_H

#include "backup/archive/archive.h"
#include "backup/restore/snapshot_file.h"
#include "client/blocking/key_pages.h"
#include "client/methods.h"

/* The point to restore: a revision, or a Unix time in seconds (backup/timestamp.h). If neither is set, the newest state
   is restored. */
struct recovery_target {
    store_revision revision;
    int64_t time_s;
    bool has_time;
    uint64_t timeline; /* 0 selects the timeline that contains the revision or time, or else the newest one */
    /* Take the users of the base backup, even if they changed before the target (archived_users.h). For callers that need
       only the keys, and for --allow-old-users. */
    bool allows_old_users;
    /* Only the keys with this prefix get their values, which saves time and memory. All keys are still loaded and
       validated. Unless the prefix is empty, the state must not be written or visited. Borrowed for the call. */
    struct bytes value_prefix;
};

struct archive_state;

/* Rebuilds the state at the recovery target. On failure, returns NULL and appends lines to `problem` with the reason
   and the nearest restorable point, or the choices if the target is ambiguous. Progress and warnings go to the
   archive's observer. The caller frees the state, which may outlive the archive. */
struct archive_state *archive_state_load(struct archive *archive, struct recovery_target target_point,
                                         struct buffer *problem);
/* Loads a snapshot instead of an archive: a file from `etcdctl snapshot save` or `coracle backup`. It has the revisions
   since the last compaction, no times, and only timeline 1. Fails like archive_state_load, also if the file is corrupt,
   or is an etcd database without a checksum. The state is only for reading: it must not be written, visited or jumped. */
struct archive_state *archive_state_load_snapshot(const char *path, struct recovery_target target_point,
                                                  struct buffer *problem);
/* Estimates the size of the newest state: its uncompressed base backup, plus some growth for later changes. */
uint64_t archive_state_input_bytes(const struct archive *archive);
/* Accepts NULL. */
void archive_state_free(struct archive_state *state);

/* The point in the archive's history to which a state was restored. For a snapshot, cluster_id and time_ms are 0, and
   both timelines are 1. */
struct archive_point {
    uint64_t cluster_id;                /* the id of the cluster that had this state */
    uint64_t timeline, newest_timeline; /* the timeline of this state, and the newest timeline in the archive */
    store_revision revision;
    uint64_t time_ms; /* the state includes every change from before this Unix time */
};
struct archive_point archive_state_point(const struct archive_state *state);
/* Warns if the state's leases might differ from those at the recovery target. */
void archive_state_warn(const struct archive_state *state, const struct observer *observer);
/* Serves a range request at the request's revision, or at the state's if the request has none. Returns NULL if that
   revision is after the state's, or the state's history doesn't reach back to it. A snapshot keeps its history, but a
   state from an archive usually has none. The response is valid until the next archive_state_range. A request for
   values must lie within the recovery target's value_prefix. */
const Etcdserverpb__RangeResponse *archive_state_range(struct archive_state *state,
                                                       const Etcdserverpb__RangeRequest *request);
/* Returns true if the state has the values of all keys with this prefix. */
bool archive_state_has_values(const struct archive_state *state, struct bytes prefix);
/* Returns these two functions, for code that reads either a cluster or an archive. Borrowed from the state; NULL for NULL. */
struct archived_keys *archive_state_keys(struct archive_state *state);
/* Returns the state's store, borrowed. That of a snapshot also has the revisions after the recovery target. Outside of the
   target's value_prefix, its values are empty. */
const struct store *archive_state_store(const struct archive_state *state);
/* Passes the state to `consume` as snapshot chunks. Returns ERR_IO if `consume` returns false. */
enum error archive_state_write(struct archive_state *state, snapshot_chunk_consumer *consume, void *user,
                               struct snapshot_summary *out);
/* Passes each version of each key to `visit`. The records are valid until the state jumps or is freed. */
void archive_state_visit(struct archive_state *state, void (*visit)(void *user, const struct store_record *record),
                         void *user);
/* Does what a restored Coracle does before it serves (store_jump), for an etcd, which wouldn't. The new revision is also
   above all that the archive has, in any timeline. Returns false if it is ahead of the clock. */
bool archive_state_jump(struct archive_state *state, time_ns wall_clock);

#endif
