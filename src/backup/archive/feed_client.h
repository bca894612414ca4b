/*
 * feed_client.h - supplies a change feed (change_feed.h) from a real cluster.
 *
 * The client watches all keys, sends two polls (linearizable reads) per second, and queries the TTLs of leases. It
 * switches to another endpoint if a node stops responding. Apart from its login and a rare query about users
 * (users_query.h), it sends nothing that enters etcd's Raft log.
 *
 * It runs as background work of a client session (session.h), so it makes progress only while that session waits. Any
 * thread may call its functions, except feed_client_new, feed_client_free and feed_client_report_now, which belong to
 * the session's thread. All pointer parameters are borrowed.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_FEED_CLIENT_H
#define CORACLE_BACKUP_ARCHIVE_FEED_CLIENT_H

#include "api/status/backup_status.h"
#include "backup/archive/change_feed.h"
#include "base/logger.h"
#include "client/blocking/session.h"

struct feed_client;

/* The change feed's monotonic clock. Unlike clock_now, it keeps counting while the host is suspended. */
uint64_t feed_client_monotonic_ms(void);

/* The session and the logger must outlive the client. The feed is idle until its first reset. */
struct feed_client *feed_client_new(struct session *session, struct logger *logger);
void feed_client_free(struct feed_client *feed_client);

/* Resets the feed as change_feed_reset does, and discards the watch and the poll that are in flight. */
void feed_client_reset(struct feed_client *feed_client, enum feed_mode mode, const struct archive_position *position);

/* Sets the difference between the wall clock and feed_client_monotonic_ms, for the timestamps of later changes. */
void feed_client_set_clock_offset(struct feed_client *feed_client, int64_t offset_ms);

/* Returns the feed's status, as change_feed_take does. If `records` isn't NULL, it must be empty, and the buffered
   records are moved to it, after a short wait for the TTLs of their leases and the version of the users. */
struct feed_status feed_client_read(struct feed_client *feed_client, struct buffer *records);

/* Returns how many requests to the cluster have failed. */
uint64_t feed_client_error_count(struct feed_client *feed_client);

/* Sets the status report that is sent to the cluster from now on. */
void feed_client_report(struct feed_client *feed_client, const struct backup_report *report);

/* Makes the feed idle, sends a last report immediately, and waits until that request completes or times out. */
void feed_client_report_now(struct feed_client *feed_client, const struct backup_report *report, time_ns timeout);

/* Returns true, with the reason in `text`, if the cluster has rejected the archiver's credentials or denied its
   requests for SESSION_PERMANENT_ERROR_GRACE. */
bool feed_client_has_failed(struct feed_client *feed_client, char text[static ERROR_TEXT_BYTES]);

#endif
