/*
 * command_sessions.h - deduplicates commands, so that each is applied at most once. The sessions are replicated state.
 *
 * A command is identified by its origin (the member that proposed it), that member's incarnation (process run), and a
 * sequence number. Each member has one *session*: a bitmap of which of the last SESSION_WINDOW sequence numbers of its
 * newest incarnation were applied. Commands from an older incarnation, or older than the window, are treated as
 * duplicates. A member has at most half a window of commands in flight, so in practice a command that is only delayed
 * isn't mistaken for a duplicate. If it is, the command isn't applied, and its client is told that the outcome is
 * unknown.
 *
 * Payload of SNAPSHOT_CHUNK_SESSIONS:
 *
 *      0  4  version (1)      4  4  count of sessions     8  8  machine_number (kv's history budget in bytes)
 *      then for each: u64 member, u64 incarnation, u64 highest sequence, SESSION_WINDOW / 8 bytes of window bits
 */
#ifndef CORACLE_REPLOG_CORE_COMMAND_SESSIONS_H
#define CORACLE_REPLOG_CORE_COMMAND_SESSIONS_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "replog/configuration/configuration.h"

#define SESSION_WINDOW 16384u
#define SESSIONS_MAX (2u * MEMBERS_MAX)

struct command_session {
    member_id member;
    uint64_t incarnation;
    uint64_t highest;
    /* A bitmap of the last SESSION_WINDOW sequence numbers. Bit (sequence % SESSION_WINDOW) is set once sessions_admit
       has seen that sequence number. */
    uint64_t window[SESSION_WINDOW / 64];
};

struct sessions {
    struct command_session *slots; /* an array of SESSIONS_MAX elements */
    uint32_t count;
    uint64_t machine_number;
};

void sessions_init(struct sessions *sessions, uint64_t machine_number);
void sessions_free(struct sessions *sessions);

/* Discards the duplicate-detection state (the session) of each node that is no longer a member. */
void sessions_retain(struct sessions *sessions, const struct configuration *members);
/* Ensures that sessions->slots has a free element. If all are in use, frees those of nodes that are no longer
   members. */
void sessions_reserve_slot(struct sessions *sessions, const struct configuration *members);
/* Records that the command with this identity is being applied. Returns false if the command is a duplicate. Call
   sessions_reserve_slot first. */
bool sessions_admit(struct sessions *sessions, member_id member, uint64_t incarnation, uint64_t sequence);
/* Returns true if sessions_admit would treat the command as a duplicate. */
bool sessions_contains(const struct sessions *sessions, member_id member, uint64_t incarnation, uint64_t sequence);

/* Returns the member's newest incarnation (process run) from which a command was applied, or 0 if there is none. */
uint64_t sessions_incarnation(const struct sessions *sessions, member_id member);

/* Returns a digest for comparison between members. Digests are equal if all the replicated state in `sessions` is
   equal. */
uint64_t sessions_digest(const struct sessions *sessions);

void sessions_encode(const struct sessions *sessions, struct buffer *out);
/* Replaces the sessions with the decoded payload. Errors: ERR_CORRUPT_FILE, ERR_BAD_VERSION. */
enum error sessions_decode(struct sessions *sessions, struct bytes payload);

#endif
