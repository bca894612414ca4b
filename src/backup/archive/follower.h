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
#define FEED_CLIENT_BYTES_MAX (64u << 20)

struct feed_client;

/* The feed's monotonic clock. Unlike clock_now, it also counts while the machine is suspended. */
uint64_t feed_client_monotonic_ms(void);

/* The arguments are borrowed. */
struct feed_client *feed_client_new(struct session *session, struct logger *logger);
void feed_client_free(struct feed_client *feed_client);

/* These do what the feed's functions do. Taking records may wait briefly for the TTLs of leases. */
void feed_client_reset(struct feed_client *feed_client, enum feed_mode mode, const struct archive_position *position);
void feed_client_set_clock_offset(struct feed_client *feed_client, int64_t offset_ms);
struct feed_status feed_client_read(struct feed_client *feed_client, struct buffer *records);

/* Sets what the follower tells the cluster from now on. */
void feed_client_report(struct feed_client *feed_client, const struct backup_report *report);
/* Also sends it at once, and waits for the outcome. Only for the session's thread. */
void feed_client_report_now(struct feed_client *feed_client, const struct backup_report *report, time_ns timeout);

uint64_t feed_client_error_count(struct feed_client *feed_client);
/* Returns true, with the reason in `text`, if the cluster has been rejecting the archiver's credentials or permissions
   for SESSION_PERMANENT_ERROR_GRACE. */
bool feed_client_has_failed(struct feed_client *feed_client, char text[static ERROR_TEXT_BYTES]);

#endif
