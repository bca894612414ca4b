/*
 * archiver_state.h - the archiver's states, and the transitions between them. The *head* is the newest change file.
 *
 *   OPENING      --> NEW_CHAIN      the target is empty, and a new archive may begin there (archiver.h)
 *                --> TAKING_OVER    no other archiver seems to be writing, or this one has just started
 *                --> VERIFYING      otherwise
 *
 *   VERIFYING    --> STANDBY        the cluster continues the head
 *                --> DIVERGED       it doesn't
 *
 *   STANDBY      --> TAKING_OVER    a change file is overdue, or the other archiver has stopped
 *                --> VERIFYING      periodically, if there is a new head
 *
 *   TAKING_OVER  --> WRITING        the cluster continues the head
 *                --> NEW_CHAIN      it does, but a later file is corrupt, or the clock disagrees with the head
 *                --> DIVERGED       it doesn't
 *
 *   NEW_CHAIN    --> WRITING        the chain's first file was read back
 *                --> NEW_CHAIN      the clock was stepped, or the feed broke off while the target is still empty
 *                --> VERIFYING      another archiver has written a file
 *                --> DIVERGED       the cluster no longer continues the head
 *
 *   WRITING      --> NEW_CHAIN      the clock was stepped
 *                --> VERIFYING      another archiver has written a file
 *                --> DIVERGED       the cluster no longer continues the head
 *
 *   DIVERGED     --> NEW_CHAIN      no other archiver is writing, and this cluster may continue the archive
 *                --> VERIFYING      another archiver has written a file that may fit this cluster
 *
 * Each of these states may also lead to STOPPED or FAILED, which are final. Each but OPENING leads to OPENING if the
 * target has unexpected content.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVER_STATE_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVER_STATE_H

#include <stdbool.h>

enum archiver_state {
    ARCHIVER_OPENING,     /* scans the target, and discards all earlier knowledge of the archive */
    ARCHIVER_VERIFYING,   /* waits for the change feed to compare the cluster with the head */
    ARCHIVER_STANDBY,     /* follows the archive that another archiver writes */
    ARCHIVER_TAKING_OVER, /* like VERIFYING, but writes afterward */
    ARCHIVER_NEW_CHAIN,   /* writes the first change file of a chain */
    ARCHIVER_WRITING,     /* appends change files to the head's chain */
    ARCHIVER_DIVERGED,    /* the cluster has other changes than the head, or the next ones are unavailable */
    ARCHIVER_STOPPED,
    ARCHIVER_FAILED,
};

/* The only function that changes an archiver's state. CHECKs that the transition is one of those above. */
void archiver_state_change(enum archiver_state *state, enum archiver_state next);

static inline bool archiver_state_verifies(enum archiver_state state)
{
    return state == ARCHIVER_VERIFYING || state == ARCHIVER_TAKING_OVER;
}

static inline bool archiver_state_writes(enum archiver_state state)
{
    return state == ARCHIVER_NEW_CHAIN || state == ARCHIVER_WRITING;
}

static inline bool archiver_state_is_final(enum archiver_state state)
{
    return state == ARCHIVER_STOPPED || state == ARCHIVER_FAILED;
}

#endif
