/*
 * The feed client supplies a change feed (change_feed.h) from a real cluster: one watch of all keys, two probes per
 * second, and the TTLs of leases. It switches to another endpoint if a node stops responding. It writes no keys, and
 * uses only etcd's API.
 *
 * The client runs as background work of the session. Any thread may call its functions, except feed_client_new,
 * feed_client_free and feed_client_report_now.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_FOLLOWER_H
#define CORACLE_BACKUP_ARCHIVE_FOLLOWER_H

#include "api/backup_report.h"
#include "backup/archive/change_feed.h"
#include "base/logger.h"
#include "session/session.h"

/* If more bytes are buffered, the watch is closed, and later resumes from the cluster's history. */
#define FEED_CLIENT_BYTES_MAX (64u << 20)

struct feed_client;

/* The feed's monotonic clock. Unlike clock_now, it keeps counting while the host is suspended. */
uint64_t feed_client_monotonic_ms(void);

/* The arguments are borrowed. */
struct feed_client *feed_client_new(struct session *session, struct logger *logger);
void feed_client_free(struct feed_client *feed_client);

/* Resets the feed, and discards the watch and the probe that are in flight. */
void feed_client_reset(struct feed_client *feed_client, enum feed_mode mode, const struct archive_position *position);
void feed_client_set_clock_offset(struct feed_client *feed_client, int64_t offset_ms);
struct feed_status feed_client_read(struct feed_client *feed_client, struct buffer *records);

/* Sets the status report that is sent to the cluster with each AuthStatus request. */
void feed_client_report(struct feed_client *feed_client, const struct backup_report *report);
/* Sends the report immediately, and waits until the request completes or times out. */
void feed_client_report_now(struct feed_client *feed_client, const struct backup_report *report, time_ns timeout);

uint64_t feed_client_error_count(struct feed_client *feed_client);
/* Returns true, with the reason in `text`, if the cluster has rejected the archiver's credentials or denied its
   requests for SESSION_PERMANENT_ERROR_GRACE. */
bool feed_client_has_failed(struct feed_client *feed_client, char text[static ERROR_TEXT_BYTES]);

#endif
