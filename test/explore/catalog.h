/*
 * catalog.h - assigns a number to each member state and each message, and caches the result of each input.
 *
 * A billion cluster states consist of far fewer member states. So Raft is stepped only once for each pair of member
 * state and input, and a cluster state is only a few numbers. States with equal digests get the same number.
 *
 * The catalog doesn't store the members, which are large. It stores the input that first led to each one, and rebuilds
 * the member on demand. All threads share the catalog, and each has its own reader.
 */
#ifndef CORACLE_TEST_EXPLORE_CATALOG_H
#define CORACLE_TEST_EXPLORE_CATALOG_H

#include "member.h"

/* The permutations of three member IDs. With four nodes, the fourth keeps its ID. */
#define NAMINGS 6u
extern const member_id namings[NAMINGS][EXPLORE_NODES_MAX + 1];

struct known_member {
    uint64_t digests[NAMINGS];
    struct member_view view;
    uint32_t parent; /* 0 for a new member; then the input's argument is its id */
    struct input input;
};

struct known_message {
    uint64_t digests[NAMINGS];
    uint8_t type, from, to;
    struct buffer frame; /* encoded as between real members (peer_codec.h) */
};

#define OUTCOME_MESSAGES_MAX 12u
#define READ_WAITS UINT8_MAX
#define READ_FAILED (UINT8_MAX - 1)

struct outcome {
    uint32_t member; /* 0 if it is beyond the bounds */
    rule_set broken;
    bool completes_read;                     /* a read succeeded, and got its index */
    uint8_t read_indexes[EXPLORE_READS_MAX]; /* or READ_WAITS, READ_FAILED */
    uint32_t message_count;
    uint32_t messages[OUTCOME_MESSAGES_MAX];
};

struct catalog;
struct catalog_reader;

/* The member with the id N, before its first input, has the number N. `bounds` is borrowed. */
struct catalog *catalog_new(const struct bounds *bounds);
void catalog_free(struct catalog *catalog);
uint32_t catalog_member_count(const struct catalog *catalog);
/* The results are valid as long as the catalog. */
const struct known_member *catalog_member(const struct catalog *catalog, uint32_t number);
const struct known_message *catalog_message(const struct catalog *catalog, uint32_t number);

struct catalog_reader *catalog_reader_new(struct catalog *catalog);
void catalog_reader_free(struct catalog_reader *reader);
/* Returns the result of applying the input to the member with this number. Valid until the reader's next call. */
const struct outcome *catalog_step(struct catalog_reader *reader, uint32_t number, struct input input);
/* Steps this member without using the cache, and fills in `out`. `number` must be the member's number, or the catalog
   becomes inconsistent. */
void catalog_step_member(struct catalog_reader *reader, struct member *member, uint32_t number, struct input input,
                         struct outcome *out);

#endif
