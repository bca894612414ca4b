/*
 * command_sessions.h - remembers which commands were applied already, in a window of repeats. The window is replicated
 * state.
 *
 * A command carries the identity (origin, incarnation, sequence). For each member, only its newest incarnation counts,
 * with the last SESSION_WINDOW sequences of that incarnation. Each sequence is admitted once. A sequence that is older
 * than the window counts as a repeat. A member has at most half a window of commands under way, so in practice a late
 * command isn't taken for a repeat. If that happens anyway, the command isn't applied, and its client was told that the
 * outcome is unknown.
 *
 * Payload of SNAPSHOT_CHUNK_SESSIONS:
 *     0  4  version (1)      4  4  count of sessions     8  8  the machine's number (the history budget in bytes)
 *     then for each: u64 member, u64 incarnation, u64 highest sequence, SESSION_WINDOW / 8 bytes of window bits
 */
#ifndef CORACLE_REPLOG_COMMAND_SESSIONS_H
#define CORACLE_REPLOG_COMMAND_SESSIONS_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "replog/cluster/configuration.h"

#define SESSION_WINDOW 16384u
#define SESSIONS_MAX (2u * MEMBERS_MAX)

struct session {
    member_id member;
    uint64_t incarnation;
    uint64_t highest;
    uint64_t window[SESSION_WINDOW / 64]; /* bit (sequence % SESSION_WINDOW), for the last SESSION_WINDOW sequences */
};

struct sessions {
    struct session *slots; /* SESSIONS_MAX */
    uint32_t count;
    uint64_t machine_number;
};

void sessions_init(struct sessions *sessions, uint64_t machine_number);
void sessions_free(struct sessions *sessions);

/* Forgets the nodes that aren't members any more. */
void sessions_retain(struct sessions *sessions, const struct configuration *members);
/* Makes room for one more member. Forgets the nodes that aren't members any more if there is no room. */
void sessions_reserve_slot(struct sessions *sessions, const struct configuration *members);
/* Returns true, and remembers the identity, if the command wasn't admitted before. Call it after sessions_reserve_slot. */
bool sessions_admit(struct sessions *sessions, member_id member, uint64_t incarnation, uint64_t sequence);
/* Returns true if the command was admitted, or if it is too old to tell. */
bool sessions_contains(const struct sessions *sessions, member_id member, uint64_t incarnation, uint64_t sequence);

/* Returns the newest known incarnation of the member, or 0 if there is none. */
uint64_t sessions_incarnation(const struct sessions *sessions, member_id member);

/* Returns a digest for comparison between members. Digests are equal if all the replicated state in `sessions` is
   equal. */
uint64_t sessions_digest(const struct sessions *sessions);

void sessions_encode(const struct sessions *sessions, struct buffer *out);
/* Replaces the contents. Errors: ERR_CORRUPT_FILE, ERR_BAD_VERSION. */
enum error sessions_decode(struct sessions *sessions, struct bytes payload);

#endif
