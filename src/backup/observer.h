/*
 * observer.h - how long-running backup work reports progress and warnings. The services print nothing themselves.
 *
 * Callbacks run on the thread that called the service. Texts are borrowed for the call.
 */
#ifndef CORACLE_BACKUP_OBSERVER_H
#define CORACLE_BACKUP_OBSERVER_H

#include <stddef.h>
#include <stdint.h>

enum progress_unit { PROGRESS_BYTES, PROGRESS_KEYS, PROGRESS_REVISIONS, PROGRESS_ENTRIES };

struct progress {
    const char *phase; /* such as "downloading"; another text starts a new phase */
    enum progress_unit unit;
    uint64_t done, total; /* total is 0 if it is unknown */
};

/* Either callback may be NULL. */
struct observer {
    /* May be called very often. NULL means that the work has ended, with or without success. */
    void (*progress)(void *user, const struct progress *progress);
    /* A sentence without a line end. */
    void (*warn)(void *user, const char *text);
    void *user;
};

/* These accept a NULL observer. */
void observer_progress(const struct observer *observer, const char *phase, enum progress_unit unit, uint64_t done,
                       uint64_t total);
void observer_progress_end(const struct observer *observer);
void observer_warn(const struct observer *observer, const char *format, ...) __attribute__((format(printf, 2, 3)));

#endif
