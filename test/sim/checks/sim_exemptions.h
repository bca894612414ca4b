/*
 * sim_exemptions.h - the table of all cases in which the simulator demands less than it otherwise does.
 *
 * An exemption from a check is a limit of the product. So each one has a section in docs/reference/limits.md, "Limits of
 * fault tolerance", which tells users what can happen and what to do; test_runner.py checks that. Code that
 * waives a check, or withholds a fault that the product can't survive, calls sim_cluster_exempt. Every report shows how
 * often that happened.
 *
 * Don't add a row to make a seed pass. A cluster that is stuck has a bug, unless no design could tell its state from
 * one in which serving loses data.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_EXEMPTIONS_H
#define CORACLE_SIM_CHECKS_SIM_EXEMPTIONS_H

/* X(NAME, "name in reports", "the title of its section in the manual") */
#define SIM_EXEMPTIONS(X)                                                                                              \
    X(LOST_MAJORITY, "lost-majority", "No majority of the voters has intact disks")                                    \
    X(WRONG_FORK, "wrong-fork", "A member is forked while the others still serve")                                     \
    X(UNNOTICED_FORK, "unnoticed-fork", "Old members don't hear of a fork")                                            \
    X(CORRUPT_FORK, "corrupt-fork", "A fork's restart finds corrupt files")                                            \
    X(JOIN_BEFORE_FORK, "join-before-fork", "A node joins just before a fork")                                         \
    X(CLAIMED_FORK, "claimed-fork", "A split hides other problems")                                                    \
    X(UNKNOWN_VOTES, "unknown-votes", "A member can't tell how it has voted")                                          \
    X(HIDDEN_LOSS, "hidden-loss", "A disk loses data and leaves no evidence")                                          \
    X(DELETED_FILES, "deleted-files", "Files are deleted under a running member")                                      \
    X(UNUSABLE_DIRECTORY, "unusable-directory", "A member has lost its key, or can't read its files")                  \
    X(UNLISTED_ADDRESS, "unlisted-address", "A member isn't at its listed address")                                    \
    X(MISJUDGED_MOVE, "misjudged-move", "A member isn't at its listed address")                                        \
    X(COPIED_QUORUM, "copied-quorum", "A copy has its own quorum")                                                     \
    X(MISSED_REPLACEMENT, "missed-replacement", "A member was away while all others were replaced")                    \
    X(MISSED_REMOVAL, "missed-removal", "A member was away while another one was removed")                             \
    X(SLOW_DISKS, "slow-disks", "The disks of a majority are very slow")                                               \
    X(UNEVEN_LINKS, "uneven-links", "Links lose packets, or are nearly full")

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
