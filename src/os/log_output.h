/*
 * log_output.h - the logger of real processes, which writes one line per event.
 *
 *     2026-11-24T13:00:00.123Z WARN slow fsync file=/d/log/3 ms=12
 *     {"time":"2026-11-24T13:00:00.123Z","level":"warn","event":"slow fsync","file":"/d/log/3","ms":12}
 *
 * etcd's formats are also supported, for tools that parse etcd's log. `caller` is a constant:
 *
 *     {"level":"warn","ts":"2026-11-24T13:00:00.123456Z","caller":"coracle","msg":"slow fsync","ms":12}
 *     2026-11-24T13:00:00.123456Z<tab>warn<tab>coracle<tab>slow fsync<tab>{"ms":12}
 *
 * `fields` is split into pairs (base/logger.h). A value that contains a space, a quote or a control character is
 * quoted, and escaped with \", \\ and \x0a. In JSON the pairs become members, and decimal integers become numbers. Data
 * from a peer or client can't inject a new line.
 *
 * A line that names a page of the manual gets the field `manual`, which says where that is (os/manual.h).
 *
 * A warning or error is suppressed if the same event and fields were logged less than 10 s ago. The count
 * ("repeated=12") is added to the next occurrence. If none follows within 10 s, the count is logged on its own, before
 * the next line of any kind or when the logger is freed. No timer is used.
 *
 * Logging never blocks on the log's reader. If the pipe is full, lines are dropped, and a warning with their number is
 * logged once it drains. (A terminal that accepts only part of a line may still block.)
 *
 * Any thread may log.
 */
#ifndef CORACLE_OS_LOG_OUTPUT_H
#define CORACLE_OS_LOG_OUTPUT_H

#include "base/logger.h"
#include "base/types.h"

enum os_log_format { OS_LOG_TEXT, OS_LOG_JSON, OS_LOG_ETCD, OS_LOG_ETCD_CONSOLE };

struct os_logger_options {
    enum logger_level level;
    enum os_log_format format;
    int fd; /* borrowed; 2 is stderr */
    /* Returns Unix time in nanoseconds. NULL selects the system clock. */
    time_ns (*clock)(void);
};

/* Free the logger with os_logger_free. */
struct logger *os_logger_new(const struct os_logger_options *options);

/* Logs the pending repeat counts, if that is possible without blocking, and frees the logger. */
void os_logger_free(struct logger *base);

#endif
