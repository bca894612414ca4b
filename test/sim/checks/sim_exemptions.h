/*
 * sim_exemptions.h - the table of all cases in which the simulator demands less than it otherwise does.
 *
 * An exemption from a check is a limit of the product. So each one names its rule in docs/reference/limits.md,
 * "Limits of fault tolerance", which tells users what can happen; test_runner.py checks that. Code that
 * waives a check, or withholds a fault that the product can't survive, calls sim_cluster_exempt. Every report shows how
 * often that happened.
 *
 * Don't add a row to make a seed pass. A cluster that is stuck has a bug, unless no design could tell its state from
 * one in which serving loses data.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_EXEMPTIONS_H
#define CORACLE_SIM_CHECKS_SIM_EXEMPTIONS_H

/* The titles of the rules in the manual. */
#define SIM_RULE_MAJORITY "The cluster needs a majority with intact data"
#define SIM_RULE_FORK "A fork is safe only if all other nodes are stopped and erased"
#define SIM_RULE_COPY "Never run a copy of a member"
#define SIM_RULE_WAITS "A member that may have lost data waits for all others"
#define SIM_RULE_DISKS "Disks must keep what was synced"
#define SIM_RULE_ADDRESS "A member runs at its listed address"
#define SIM_RULE_KEYS "A member that has lost its key or missed changes needs an operator"
#define SIM_RULE_SLOWEST "A majority is as fast as its slowest member"
#define SIM_RULE_LINKS "Bad links can't always be avoided"

/* X(NAME, "name in reports", its rule) */
#define SIM_EXEMPTIONS(X)                                                                                              \
    X(LOST_MAJORITY, "lost-majority", SIM_RULE_MAJORITY)                                                               \
    X(WRONG_FORK, "wrong-fork", SIM_RULE_FORK)                                                                         \
    X(UNNOTICED_FORK, "unnoticed-fork", SIM_RULE_FORK)                                                                 \
    X(CORRUPT_FORK, "corrupt-fork", SIM_RULE_MAJORITY)                                                                 \
    X(JOIN_BEFORE_FORK, "join-before-fork", SIM_RULE_FORK)                                                             \
    X(CLAIMED_FORK, "claimed-fork", SIM_RULE_FORK)                                                                     \
    X(UNKNOWN_VOTES, "unknown-votes", SIM_RULE_WAITS)                                                                  \
    X(HIDDEN_LOSS, "hidden-loss", SIM_RULE_DISKS)                                                                      \
    X(DELETED_FILES, "deleted-files", SIM_RULE_DISKS)                                                                  \
    X(UNUSABLE_DIRECTORY, "unusable-directory", SIM_RULE_KEYS)                                                         \
    X(UNLISTED_ADDRESS, "unlisted-address", SIM_RULE_ADDRESS)                                                          \
    X(MISJUDGED_MOVE, "misjudged-move", SIM_RULE_ADDRESS)                                                              \
    X(COPIED_QUORUM, "copied-quorum", SIM_RULE_COPY)                                                                   \
    X(MISSED_REPLACEMENT, "missed-replacement", SIM_RULE_KEYS)                                                         \
    X(MISSED_REMOVAL, "missed-removal", SIM_RULE_KEYS)                                                                 \
    X(SLOW_DISKS, "slow-disks", SIM_RULE_SLOWEST)                                                                      \
    X(UNEVEN_LINKS, "uneven-links", SIM_RULE_LINKS)

#define SIM_EXEMPTION_ENUM(name, word, text) SIM_EXEMPT_##name,
enum sim_exemption { SIM_EXEMPTIONS(SIM_EXEMPTION_ENUM) SIM_EXEMPTION_COUNT };
#undef SIM_EXEMPTION_ENUM

static inline const char *sim_exemption_name(enum sim_exemption exemption)
{
#define SIM_EXEMPTION_NAME(name, word, text) word,
    return (const char *const[]){SIM_EXEMPTIONS(SIM_EXEMPTION_NAME)}[exemption];
#undef SIM_EXEMPTION_NAME
}

static inline const char *sim_exemption_text(enum sim_exemption exemption)
{
#define SIM_EXEMPTION_TEXT(name, word, text) text,
    return (const char *const[]){SIM_EXEMPTIONS(SIM_EXEMPTION_TEXT)}[exemption];
#undef SIM_EXEMPTION_TEXT
}

#endif
