/*
 * follower.h - follows a cluster for the archiver: one watch of all keys, whose events it collects with their times.
 *
 * Twice a second the follower makes a linearizable read. Once the watch has reached that read's revision, no change
 * from before the read is missing. This says until when the archive is good, also if nothing changes, and it shows
 * a node that hangs. The follower writes nothing to the cluster, and needs nothing that an etcd lacks.
 *
 * The follower works while the session waits. Other threads may call all functions but new and free.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_FOLLOWER_H
#define CORACLE_BACKUP_ARCHIVE_FOLLOWER_H

#include "backup/archive/change_file.h"
#include "base/logger.h"
#include "session/session.h"

/* If more bytes wait to be taken, the watch pauses, and goes on from the cluster's history. */
#define FOLLOWER_BYTES_MAX (64u << 20)

struct follower;

struct follower_news {
    /* How far the records go. The revision is 0 if a new line hasn't begun yet. */
    struct archive_position position;
    uint64_t revision_before;        /* the records follow this revision */
    enum line_cause broken;          /* why no more records will come; LINE_FIRST if they will */
    struct archive_position cluster; /* the last answer of the cluster, without digest and cut_ms */
    uint64_t error_count;
};

/* The arguments are borrowed. The follower only asks for the revision until follower_follow is called. */
struct follower *follower_new(struct session *session, struct logger *logger);
void follower_free(struct follower *follower);

/* Drops all records, and goes on after `position`. If its revision is 0, begins a line at the cluster's revision. If
   `position` is NULL, stops following. */
void follower_follow(struct follower *follower, const struct archive_position *position);
/* Sets what the follower tells the cluster's nodes, for `coracle doctor`. `safe_ms` is 0 if nothing can be restored. */
void follower_report(struct follower *follower, uint64_t safe_ms, uint64_t size_bytes, uint64_t error_count);
/* If `records` isn't NULL, it must be empty, and gets the records (change_file.h) that were collected since the last
   such call. That may wait briefly for the TTLs of leases. */
struct follower_news follower_take(struct follower *follower, struct buffer *records);

#endif
