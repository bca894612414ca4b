/*
 * bounds.h - which histories the explorer tries, and the rules that it checks in them. docs/contributing/tests.md
 * explains both.
 */
#ifndef CORACLE_TEST_EXPLORE_BOUNDS_H
#define CORACLE_TEST_EXPLORE_BOUNDS_H

#include <stdbool.h>
#include <stdint.h>

#define EXPLORE_NODES_MAX 4u
#define EXPLORE_TERMS_MAX 6u
#define EXPLORE_PROPOSALS_MAX 3u
#define EXPLORE_CHANGES_MAX 2u
#define EXPLORE_READS_MAX 2u
#define EXPLORE_MESSAGES_MAX 12u
/* Each leader adds one entry of its own. */
#define EXPLORE_LOG_MAX (EXPLORE_TERMS_MAX + EXPLORE_PROPOSALS_MAX + EXPLORE_CHANGES_MAX)

/* main.c has a help text for each field. */
struct bounds {
    uint64_t nodes, spare, learners;
    uint64_t terms, proposals, changes, reads;
    uint64_t crashes, corruptions, slow_disks, messages;
    bool witness, repeats, prompt, transfers, single_entries;
    /* Raft's invariants belong to the rule "no-error". In a search for another rule, they would end paths too soon. */
    bool skips_invariants;
};

/* X(NAME, "its name for --rule", "what went wrong") */
#define RULES(X)                                                                                                       \
    X(ELECTION_SAFETY, "election-safety", "a term had two leaders")                                                    \
    X(LEADER_APPEND_ONLY, "leader-append-only", "a leader replaced or removed an entry of its own log")                \
    X(LOG_MATCHING, "log-matching", "two logs have an entry of the same index and term, and differ up to there")       \
    X(LEADER_COMPLETENESS, "leader-completeness", "a leader lacks an entry that was committed in an earlier term")     \
    X(STATE_MACHINE_SAFETY, "state-machine-safety", "two different entries were committed at the same index")          \
    X(DURABLE_VOTE, "durable-vote", "a message revealed a term or a vote that isn't on the disk (durability rule 1)")  \
    X(DURABLE_ACK, "durable-ack", "a member acknowledged an entry that isn't on its disk (durability rule 2)")         \
    X(DURABLE_COMMIT, "durable-commit", "a leader committed an entry that isn't on a quorum of disks (rule 3)")        \
    X(RECOVERING, "recovering", "a recovering member campaigned, voted wrongly or was counted toward a quorum")        \
    X(FRESH_READ, "fresh-read", "a read was allowed to miss an entry that was committed before the read began")        \
    X(NO_ERROR, "no-error", "an assertion failed, or a member logged an error")

#define RULE_ENUM(name, flag, text) RULE_##name,
enum rule { RULES(RULE_ENUM) RULE_COUNT };
#undef RULE_ENUM

/* Bit N stands for rule N. */
typedef uint16_t rule_set;
#define RULE(name) ((rule_set)(1u << RULE_##name))

#endif
