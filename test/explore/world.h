/*
 * world.h - one state of the entire cluster (a "world"), its successors, and the rules that concern several members.
 *
 * The network is a set of messages. Any of them may arrive next, or never, so loss and reordering need no events of
 * their own. With bounds.repeats, a message stays in the set after it has arrived.
 *
 * A step is one event at one member, or a new connection. If more disks are busy afterward than the bounds allow, one
 * of them completes its I/O in the same step. If too many messages are in flight, some are lost. Each such choice
 * yields another successor. With bounds.prompt, a step also includes the entire PreVote round that it starts.
 */
#ifndef CORACLE_TEST_EXPLORE_WORLD_H
#define CORACLE_TEST_EXPLORE_WORLD_H

#include "catalog.h"

/* The arrays of members are indexed by id - 1. */
struct world {
    uint32_t members[EXPLORE_NODES_MAX]; /* numbers in the catalog */
    /* The nodes whose current incarnation this member hasn't connected to. No message passes between the two until they
       connect. */
    node_set unmet[EXPLORE_NODES_MAX];
    /* The history, as far as the rules and the bounds need it. */
    struct {
        uint8_t crashes, corruptions, reads;
        uint8_t led_terms;                      /* bit N: term N has had a leader */
        uint8_t read_floors[EXPLORE_READS_MAX]; /* the commit index at the time when a waiting read began */
        uint8_t commit;                         /* the highest commit index that any member has had */
        uint8_t owed;                           /* `commit` at the time when members began to recover */
        uint8_t terms[EXPLORE_LOG_MAX + 1];     /* of the committed entries */
        uint8_t committed_in[EXPLORE_LOG_MAX + 1];
    } past;
    uint8_t message_count;
    uint32_t messages[EXPLORE_MESSAGES_MAX + 3 * OUTCOME_MESSAGES_MAX]; /* exceeds bounds.messages only within a step */
};

/* Returns how many bytes of a world must be kept between steps. */
size_t world_bytes(const struct bounds *bounds);

#define STEP_MOVES_MAX 24u

struct move {
    uint32_t id;
    uint32_t before; /* the member's number in the catalog */
    struct input input;
};

/* The transition from one world to the next. */
struct step {
    struct world world; /* after the step */
    rule_set broken;
    bool is_last; /* the step broke a rule and went beyond the bounds, so `world` isn't valid */
    uint32_t move_count;
    struct move moves[STEP_MOVES_MAX];
};

/* The per-thread state for generating successors. */
struct explorer {
    const struct bounds *bounds;
    struct catalog *catalog;
    struct catalog_reader *reader;
    void (*on_step)(void *user, const struct step *step);
    void *user;
};

/* Creates the step that connects all nodes of a new cluster. */
void world_begin(const struct explorer *explorer, struct step *out);
/* Calls explorer.on_step for each step that is possible, always in the same order. */
void world_expand(const struct explorer *explorer, const struct world *world);
/* Finds the step with this position in that order. Returns the number of steps. explorer.on_step isn't called. */
uint32_t world_step(const struct explorer *explorer, const struct world *world, uint32_t position, struct step *out);

/* Returns true if member IDs don't affect behavior within these bounds (see raft_digest). */
bool world_is_symmetric(const struct bounds *bounds);
/* Returns a hash of the world. If `symmetric`, worlds that differ only by the names of members have the same hash. */
uint64_t world_hash(const struct explorer *explorer, const struct world *world, bool symmetric);

#endif
