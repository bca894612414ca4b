/*
 * observer.h - callbacks for the progress and warnings of long-running operations, which print nothing themselves.
 *
 * Callbacks run on the thread that started the operation, or on a thread for which it is waiting. They never overlap.
 * Strings are borrowed for the call.
 */
#ifndef CORACLE_CLIENT_BLOCKING_OBSERVER_H
#define CORACLE_CLIENT_BLOCKING_OBSERVER_H

#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

enum progress_unit { PROGRESS_BYTES, PROGRESS_KEYS, PROGRESS_REVISIONS, PROGRESS_ENTRIES };

struct observer_progress {
    const char *phase; /* such as "downloading"; a different string starts a new phase */
    enum progress_unit unit;
    uint64_t done, total; /* total is 0 if it is unknown */
};

/* Either callback may be NULL. */
struct observer {
    /* May be called very often. `progress` is NULL when the operation has finished or failed. */
    void (*progress)(void *user, const struct observer_progress *progress);
    /* `text` is one sentence without a trailing newline. */
    void (*warn)(void *user, const char *text);
    void *user;
};

/* The following functions accept a NULL observer. */
static inline void observer_progress(const struct observer *observer, const char *phase, enum progress_unit unit,
                                     uint64_t done, uint64_t total)
{
    if (observer == NULL || observer->progress == NULL) return;
    observer->progress(observer->user,
                       &(struct observer_progress){.phase = phase, .unit = unit, .done = done, .total = total});
}

static inline void observer_progress_end(const struct observer *observer)
{
    if (observer != NULL && observer->progress != NULL) observer->progress(observer->user, NULL);
}

__attribute__((format(printf, 2, 3))) static inline void observer_warn(const struct observer *observer,
                                                                       const char *format, ...)
{
    if (observer == NULL || observer->warn == NULL) return;

    char text[2048];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    observer->warn(observer->user, text);
}

#endif
