/*
 * obstacle.h - why a node doesn't take part in its cluster, and what to do about it.
 *
 * This is the only list of such reasons. The node's log, /readyz, the status, `coracle doctor` and the console all print
 * from it. An obstacle is computed from the member's current state (member_get_obstacle), and changes nothing.
 *
 * A node may have two reasons while it serves: a split, and deleted files.
 *
 * An obstacle states facts, and leaves the conclusion to a person. To a node, a partition looks exactly like the loss of
 * the other machines, and the remedy for one destroys data in the other. So no text here tells anybody to stop, erase,
 * fork or restore something, and the suggested command only reads. The guides have the steps, and what to check first.
 */
#ifndef CORACLE_REPLOG_HOST_OBSTACLE_H
#define CORACLE_REPLOG_HOST_OBSTACLE_H

#include "base/logger.h"
#include "base/types.h"

/*
 * X(name, code, log level, timing, sentence). Scripts may depend on the codes. A reason that may pass by itself is
 * logged only after a delay. ERROR is for reasons that stop the cluster, or put data at risk.
 *
 * A new reason needs a row here, its advice in obstacle.c, and a rule in member_obstacle.c that finds it.
 * `./dev generate` then adds it to docs/reference/errors.md. An obstacle only reports: to keep a node out of its
 * cluster, see member_is_out_of_service.
 */
// clang-format off
#define OBSTACLE_REASONS(X) \
    X(OBSTACLE_NONE,              "none",                  WARN,  DELAYED, "this node takes part in its cluster") \
    /* A node without a log. */ \
    X(OBSTACLE_STANDING_BY,       "standing_by",           WARN,  DELAYED, "this pod stands by, and is not a member") \
    X(OBSTACLE_BOOTSTRAPPING,     "waiting_for_bootstrap", INFO,  DELAYED, "waiting for the other initial members to bootstrap the cluster") \
    X(OBSTACLE_LISTENING,         "listening_for_cluster", INFO,  DELAYED, "listening for an existing cluster that lists this node") \
    X(OBSTACLE_LISTED,            "listed_by_cluster",     WARN,  DELAYED, "a running cluster lists this node, which has no data; waiting to rejoin it") \
    X(OBSTACLE_STATE_LOST,        "state_lost",            WARN,  DELAYED, "the Raft state was lost; waiting for a majority of the other members to be in a cluster") \
    X(OBSTACLE_NO_CONTACT,        "waiting_to_connect",    INFO,  DELAYED, "waiting to connect to a member of the cluster to join") \
    X(OBSTACLE_NOT_ADDED,         "waiting_to_be_added",   INFO,  DELAYED, "waiting to be added to the cluster") \
    X(OBSTACLE_NOT_A_MEMBER,      "not_a_member",          WARN,  AT_ONCE, "the cluster already exists, and this node is not a member") \
    X(OBSTACLE_UNTRUSTED_CLUSTER, "untrusted_cluster",     WARN,  DELAYED, "can't authenticate the nodes at the members' addresses") \
    X(OBSTACLE_IN_USE,            "in_use",                WARN,  DELAYED, "can't join the cluster: another node has this one's name, address or role") \
    /* Any node. */ \
    X(OBSTACLE_NO_CREDENTIAL,     "no_credential",         WARN,  AT_ONCE, "the cluster rejected this node: no valid credential") \
    X(OBSTACLE_WRONG_ADDRESS,     "wrong_address",         WARN,  AT_ONCE, "the cluster rejected this node: it has moved, or is a copy of a member") \
    X(OBSTACLE_UNRESOLVED,        "unresolved_names",      ERROR, DELAYED, "can't connect to other members, because DNS doesn't resolve a host name") \
    X(OBSTACLE_DISPUTE,           "peers_disagree",        WARN,  DELAYED, "not trusting a peer, because other members contradict it") \
    /* A node with a log. */ \
    X(OBSTACLE_SPLIT,             "split",                 ERROR, AT_ONCE, "the cluster has split: a node of another fork runs at a member's address") \
    X(OBSTACLE_FORKED,            "forked",                ERROR, AT_ONCE, "another member has forked the cluster and removed this one, so it serves no requests") \
    X(OBSTACLE_SECOND_CLUSTER,    "second_cluster",        ERROR, AT_ONCE, "this node ran alone, but a cluster with other data lists it, so it serves no requests") \
    X(OBSTACLE_ADDRESSES_CHANGED, "addresses_changed",     ERROR, DELAYED, "no leader; members aren't at the addresses that the cluster lists") \
    X(OBSTACLE_NO_LEADER,         "no_leader",             ERROR, DELAYED, "no leader, although a majority of the members is connected") \
    X(OBSTACLE_NO_QUORUM,         "no_quorum",             ERROR, DELAYED, "no leader; reads and writes are blocked until a majority of the members is available") \
    X(OBSTACLE_DATA_LOST,         "data_lost",             ERROR, DELAYED, "no leader; a majority of the members may have lost data, and can't vote") \
    X(OBSTACLE_AWAITING_MEMBERS,  "waiting_for_members",   WARN,  DELAYED, "this member lost its data and can't vote; waiting for a response from every other member") \
    X(OBSTACLE_FILES_DELETED,     "files_deleted",         ERROR, AT_ONCE, "this member accepts no writes, because its files were deleted") \
    X(OBSTACLE_DIVERGED,          "diverged",              ERROR, DELAYED, "this member's data has diverged from its peers, so it serves no requests") \
    X(OBSTACLE_REMOVED,           "removed",               WARN,  AT_ONCE, "this member was removed from the cluster")
// clang-format on

#define OBSTACLE_REASON_NAME(name, ...) name,
enum obstacle_reason { OBSTACLE_REASONS(OBSTACLE_REASON_NAME) OBSTACLE_REASON_COUNT };
#undef OBSTACLE_REASON_NAME

/* Holds the IDs of all members, as hex digits with commas. */
#define OBSTACLE_NAMES_BYTES (MEMBERS_MAX * 17u + 1)

/* All zero if there is no obstacle. */
struct obstacle {
    enum obstacle_reason reason;
    /* The members that this node is missing, separated by commas. A name that is ambiguous or unfit for a shell is
       replaced by the ID. */
    char missing[OBSTACLE_NAMES_BYTES];
    char advice[640];  /* complete sentences: what else the node knows, and obstacle_advice */
    char command[576]; /* `coracle status`, or `coracle recover` without --run; for a POSIX shell */
};

/* Complete sentences. Every reason but OBSTACLE_NONE has a remedy of its own: either all that there is to do, or a text
   that ends with the section of a guide that handles this reason by its code. A test checks that. */
struct obstacle_advice {
    const char *meaning; /* NULL if the reason's sentence says it all */
    const char *remedy;
};

/* All three return static text. A sentence begins in lowercase and has no final period, as a log message. */
const char *obstacle_code(enum obstacle_reason reason);
const char *obstacle_sentence(enum obstacle_reason reason);
struct obstacle_advice obstacle_advice(enum obstacle_reason reason);
enum logger_level obstacle_log_level(enum obstacle_reason reason);
bool obstacle_log_is_delayed(enum obstacle_reason reason);

#endif
