/*
 * s3_retry.h - decides whether a failed S3 request is sent again, when, and with which timeout. Deterministic.
 *
 * Pauses double up to S3_PAUSE_MS_MAX. They have jitter, so that the threads of a restore don't all return at once to
 * a server that has just throttled them.
 *
 * The first timeout is short, because a new connection is the quickest fix for a dead one. But a healthy server can
 * need minutes, for example to list a bucket with millions of delete markers. So each timeout triples the next one.
 */
#ifndef CORACLE_BACKUP_STORAGE_S3_RETRY_H
#define CORACLE_BACKUP_STORAGE_S3_RETRY_H

#include <stdbool.h>
#include <stdint.h>

#define S3_PAUSE_MS_MAX 10000
#define S3_FIRST_TIMEOUT_MS 10000
#define S3_TIMEOUT_MS_MAX 300000
/* A request gets this many attempts even if its caller allows no time for retries, unless they take minutes. */
#define S3_ATTEMPTS_MIN 5u
/* The longest time for which S3_FAILURE_NO_SERVER is retried. */
#define S3_NO_SERVER_MS_MAX 10000

enum s3_failure {
    S3_FAILURE_TRANSIENT, /* throttling, a server error, or a broken connection */
    S3_FAILURE_NO_SERVER, /* no S3 server has ever responded at this endpoint, which may be mistyped */
    S3_FAILURE_LASTING,   /* waiting for minutes won't help, as with a daily cap; gets only S3_ATTEMPTS_MIN */
};

/* The state of one request. Set the first two fields, and zero the others. Times are on a monotonic clock. */
struct s3_retry {
    int64_t duration_ms; /* how long to retry, counted from the first failure */
    int64_t timeout_ms;  /* for the next attempt */

    unsigned failure_count;
    int64_t first_failure_ms;
    int64_t pause_ms;   /* before the next attempt */
    int64_t give_up_ms; /* a failure from this time on is the last one */
};

/* Records a failed attempt that ended at `now_ms`. Returns true if another one should follow. */
bool s3_retry_record_failure(struct s3_retry *retry, enum s3_failure failure, bool has_timed_out, int64_t now_ms,
                             uint32_t random);

/* Starts over after an attempt that made progress, so that a long download survives any number of interruptions. */
void s3_retry_record_progress(struct s3_retry *retry);

#endif
