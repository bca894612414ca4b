/*
 * chores.h - the archiver's long work: making a full copy, and removing old files. Each chore has a thread and a
 * connection to the target of its own, so that the changes are written meanwhile.
 *
 * One thread at a time calls these functions. A chore that is under way can't be ended, except with the process.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_CHORES_H
#define CORACLE_BACKUP_ARCHIVE_CHORES_H

#include <pthread.h>
#include <stdatomic.h>

#include "backup/archive/archive.h"
#include "backup/snapshot_download.h"
#include "base/logger.h"

struct chore {
    struct snapshot_download download;
    /* Set by the owner, and borrowed. Only a copy needs a session. */
    struct archive *archive;
    struct session *session;
    struct logger *logger;

    struct change_head head;  /* the newest file when the chore began */
    struct archive_copy copy; /* the result of a copy, which isn't listed yet */
    uint64_t size_bytes;      /* the result of a sweep: the size of all files that stay */
    bool succeeded;
    atomic_uint error_count;

    bool is_running; /* from the start until chore_has_ended returns true */
    atomic_bool is_done;
    pthread_t thread;
};

/* A chore with a session fetches a copy that has at least the head's revision, checks it, and tries to upload it until
   that succeeds. A chore without one sweeps: it removes the files that are obsolete by this head, the oldest first. */
void chore_start(struct chore *chore, const struct change_head *head);
/* Returns true once for each chore, after its end. Then the results may be read. */
bool chore_has_ended(struct chore *chore);
/* For the end of the process. Returns true if the chore's thread is left running. */
bool chore_abandon(struct chore *chore);

#endif
