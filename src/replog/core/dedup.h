/*
 * dedup.h - deduplicates commands, so that each is applied at most once. The table is replicated state.
 *
 * A command is identified by its origin (the member that proposed it), that member's incarnation, and a sequence
 * number. Each member has one *window*: a bitmap of which of the last DEDUP_WINDOW sequence numbers of its newest
 * incarnation were applied. Commands from an older incarnation, or older than the window, are treated as duplicates. A
 * member has at most half a window of commands in flight, so in practice a command that is only delayed isn't mistaken
 * for a duplicate. If it is, the command isn't applied, and its client is told that the outcome is unknown.
 *
 * Payload of SNAPSHOT_CHUNK_DEDUP:
 *
 *      0  4  version (1)      4  4  count of windows      8  8  machine_number (kv's history budget in bytes)
 *      then for each: u64 member, u64 incarnation, u64 highest sequence, DEDUP_WINDOW / 8 bytes of window bits
 */
#ifndef CORACLE_REPLOG_CORE_DEDUP_H
#define CORACLE_REPLOG_CORE_DEDUP_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "replog/configuration/configuration.h"

#define DEDUP_WINDOW 16384u
#define DEDUP_MEMBERS_MAX (2u * MEMBERS_MAX)

struct dedup_window {
    member_id member;
    uint64_t incarnation;
    uint64_t highest;
    /* A bitmap of the last DEDUP_WINDOW sequence numbers. Bit (sequence % DEDUP_WINDOW) is set once dedup_record
       has seen that sequence number. */
    uint64_t bits[DEDUP_WINDOW / 64];
};

struct dedup_table {
    struct dedup_window *slots; /* an array of DEDUP_MEMBERS_MAX elements */
    uint32_t count;
    uint64_t machine_number;
};

void dedup_init(struct dedup_table *table, uint64_t machine_number);
void dedup_free(struct dedup_table *table);

/* Discards the window of each node that is no longer a member. */
void dedup_retain(struct dedup_table *table, const struct configuration *members);
/* Ensures that table->slots has a free element. If all are in use, frees those of nodes that are no longer
   members. */
void dedup_reserve_slot(struct dedup_table *table, const struct configuration *members);
/* Records that the command with this identity is being applied. Returns false if the command is a duplicate. Call
   dedup_reserve_slot first. */
bool dedup_record(struct dedup_table *table, member_id member, uint64_t incarnation, uint64_t sequence);
/* Returns true if dedup_record would treat the command as a duplicate. */
bool dedup_contains(const struct dedup_table *table, member_id member, uint64_t incarnation, uint64_t sequence);
/* Returns true if the command is older than the window. */
bool dedup_is_too_old(const struct dedup_table *table, member_id member, uint64_t incarnation, uint64_t sequence);

/* Returns the member's newest incarnation from which a command was applied, or 0 if there is none. */
uint64_t dedup_incarnation(const struct dedup_table *table, member_id member);

/* Returns a digest for comparison between members. Digests are equal if all the replicated state in `table` is
   equal. */
uint64_t dedup_digest(const struct dedup_table *table);

void dedup_encode(const struct dedup_table *table, struct buffer *out);
/* Replaces the table with the decoded payload. Errors: ERR_CORRUPT_FILE, ERR_BAD_VERSION. */
enum error dedup_decode(struct dedup_table *table, struct bytes payload);

#endif
