/*
 * member.h - one explored member: the production Raft code, its disk, and its disk I/O in flight.
 *
 * A step is one loop iteration of the host: an input, then RAFT_FLUSH, then applying the committed entries. The
 * member's clock advances only for the two inputs that fire timers. A step checks the rules that concern this member
 * alone.
 */
#ifndef CORACLE_TEST_EXPLORE_MEMBER_H
#define CORACLE_TEST_EXPLORE_MEMBER_H

#include "bounds.h"
#include "replog/raft/raft.h"

enum input_kind {
    INPUT_TIMEOUT,   /* every timer expires */
    INPUT_HEARTBEAT, /* only a leader's heartbeat is due */
    INPUT_MESSAGE,   /* argument: its number in the catalog */
    INPUT_SAVED,     /* the save in flight completes */
    INPUT_WRITTEN,   /* the log write in flight completes */
    INPUT_LOG_READ,  /* a leader's log read completes */
    INPUT_PROPOSE,
    INPUT_READ,     /* argument: the read's number, from 1 */
    INPUT_TRANSFER, /* argument: the next leader */
    INPUT_CHANGE,   /* argument: a voter that is removed, a learner that is promoted, or a node that is added */
    INPUT_RESTART,  /* argument: the kind of disk corruption. I/O in flight is lost */
    INPUT_HELLO,    /* argument: HELLO. The peer connects or reconnects */
};

enum corruption { CORRUPTION_NONE, CORRUPTION_LAST_ENTRY, CORRUPTION_UNKNOWN_END, CORRUPTION_WIPED };

#define HELLO(peer, term, restarted) ((uint32_t)((peer) | (restarted) << 3 | (term) << 4))
#define HELLO_PEER(argument) ((argument) % 8u)

struct input {
    uint32_t kind : 4;
    uint32_t argument : 28;
};

/* A set of nodes: bit N stands for the node with the id N. */
typedef uint8_t node_set;

/* Index 0 of the arrays isn't used. */
struct log_view {
    uint8_t last_index;
    uint8_t terms[EXPLORE_LOG_MAX + 1];
    uint32_t chains[EXPLORE_LOG_MAX + 1];
};

/* All that the other parts of the explorer know about a member. */
struct member_view {
    uint8_t role, term, commit, disk_term;
    bool recovering, saves, writes, reads_log, may_propose;
    node_set voters;     /* by its own configuration */
    node_set may_change; /* the arguments that INPUT_CHANGE may have now */
    node_set learners;
    struct log_view log, disk;
};

struct step_result {
    struct raft_effects effects; /* the caller only needs to handle `messages` and `reads` */
    rule_set broken;
    bool beyond_bounds; /* the member must not be used any more, except by member_free */
};

struct member;

/* Returns a member that has just started on an empty disk, and has no connections. `bounds` is borrowed. */
struct member *member_new(const struct bounds *bounds, member_id id);
/* A member and its copies share entries, so they must stay in one thread. */
struct member *member_copy(const struct member *member);
void member_free(struct member *member);

/* `message` is borrowed, and NULL unless the input is INPUT_MESSAGE. `result` is zeroed, or comes from an earlier step.
   The caller frees its effects after the last step. */
void member_step(struct member *member, struct input input, const struct peer_message *message,
                 struct step_result *result);

void member_inspect(const struct member *member, struct member_view *out);
/* Like raft_digest, but includes the disk. */
uint64_t member_digest(const struct member *member, const member_id *names);

/* Calls the function. Returns false if a CHECK fails in it, in which case its allocations leak. */
bool survives(void (*function)(void *argument), void *argument);

#endif
