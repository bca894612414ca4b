/*
 * follower.h - supplies a change feed (change_feed.h) from a real cluster: one watch of all keys, a probe twice a second,
 * and the TTLs of leases. It leaves a node that hangs, writes no key to the cluster, and needs nothing that an etcd lacks.
 *
 * The follower works while the session waits. Other threads may call all functions but new and free.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_FOLLOWER_H
#define CORACLE_BACKUP_ARCHIVE_FOLLOWER_H

#include "api/backup_report.h"
#include "backup/archive/change_feed.h"
#include "base/logger.h"
#include "session/session.h"

/* If more bytes wait to be taken, the watch pauses, and later resumes from the cluster's history. */
#define FOLLOWER_BYTES_MAX (64u << 20)

struct follower;

/* The feed's monotonic clock. Unlike clock_now, it also counts while the machine is suspended. */
uint64_t follower_steady_ms(void);

/* The arguments are borrowed. */
struct follower *follower_new(struct session *session, struct logger *logger);
void follower_free(struct follower *follower);

/* These do what the feed's functions do. Taking records may wait briefly for the TTLs of leases. */
void follower_reset(struct follower *follower, enum feed_mode mode, const struct archive_position *position);
void follower_set_clock_offset(struct follower *follower, int64_t offset_ms);
struct feed_status follower_take(struct follower *follower, struct buffer *records);

/* Sets what the follower tells the cluster from now on. */
void follower_report(struct follower *follower, const struct backup_report *report);
/* Also sends it at once, and waits for the outcome. Only for the session's thread. */
void follower_report_now(struct follower *follower, const struct backup_report *report, time_ns timeout);

uint64_t follower_error_count(struct follower *follower);
/* Returns true, with the reason in `text`, if the cluster has been rejecting the archiver's credentials or permissions
   for SESSION_PERMANENT_ERROR_GRACE. */
bool follower_has_failed(struct follower *follower, char text[static ERROR_TEXT_BYTES]);

#endif
