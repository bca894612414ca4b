/*
 * point_in_time.h - the keys, leases and users that an archive has for a moment: a full copy, and the changes after it.
 *
 * The same archive and moment give the same bytes, also after the archive has grown. So members that are restored one
 * by one form one cluster.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_POINT_IN_TIME_H
#define CORACLE_BACKUP_ARCHIVE_POINT_IN_TIME_H

#include "backup/archive/archive.h"
#include "backup/restore/snapshot_file.h"
#include "client/methods.h"

/* A revision, or a time in seconds since 1970 (backup/timestamp.h). With neither, the newest state is meant. */
struct recovery_target {
    store_revision revision;
    int64_t time_s;
    bool has_time;
    uint64_t timeline; /* 0 for the newest timeline that has the point */
};

struct archive_state;

/* Returns NULL after appending lines to `problem` that say why the archive doesn't have this point, and which one it
   has. Progress and warnings go to the archive's observer. The state doesn't borrow the archive. */
struct archive_state *archive_state_load(struct archive *archive, struct recovery_target target_point,
                                         struct buffer *problem);
/* Returns an estimate of the newest state's size: that of its full copy, uncompressed, and some growth if changes
   follow. */
uint64_t archive_state_input_bytes(const struct archive *archive);
/* Accepts NULL. */
void archive_state_free(struct archive_state *state);

/* Returns the id of the cluster that had this state. */
uint64_t archive_state_cluster_id(const struct archive_state *state);
uint64_t archive_state_timeline(const struct archive_state *state);
/* Returns the number of the archive's newest timeline. */
uint64_t archive_state_newest_timeline(const struct archive_state *state);
store_revision archive_state_revision(const struct archive_state *state);
/* Returns the time since 1970 until which the state has all changes. */
uint64_t archive_state_time_ms(const struct archive_state *state);
/* Warns if users or leases of the state may not be those of the moment. */
void archive_state_warn(const struct archive_state *state, const struct observer *observer);
/* Responds as the cluster would have at that point, whatever revision the request names. The response is valid until the next
   one. */
const Etcdserverpb__RangeResponse *archive_state_range(struct archive_state *state,
                                                       const Etcdserverpb__RangeRequest *request);
/* Passes the state to `take` as the chunks of a snapshot. Returns ERR_IO if `take` returned false. */
enum error archive_state_write(struct archive_state *state, snapshot_taker *consume, void *user,
                               struct snapshot_summary *out);

#endif
