/*
 * sim_faults.h - a table of the kinds of faults, with their names, groups and texts, and a parser for lists of them.
 *
 * Each kind has one row, with the name that `--faults` takes. sim_nemesis.c implements the faults.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_FAULTS_H
#define CORACLE_SIM_FAULTS_SIM_FAULTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define SIM_FAULT_GROUPS(X)                                                                                            \
    X(CRASHES, "crashes")                                                                                              \
    X(NETWORK, "network")                                                                                              \
    X(SLOW, "slow")                                                                                                    \
    X(DISK, "disk") X(CLOCK, "clock") X(PROCESS, "process") X(SCENARIO, "scenario") X(OPERATOR, "operator")

#define SIM_FAULTS(X)                                                                                                  \
    X(KILL_ONE, "kill", CRASHES, "one node killed")                                                                    \
    X(POWER_ONE, "power", CRASHES, "one node without power")                                                           \
    X(KILL_ALL, "kill-all", CRASHES, "all nodes killed at once")                                                       \
    X(POWER_ALL, "power-all", CRASHES, "all nodes without power at once")                                              \
    X(CRASH_AT_WRITE, "crash-at-write", CRASHES, "power lost at a disk operation")                                     \
    X(CRASH_POINT, "crash-point", CRASHES, "a crash right after a critical step")                                      \
    X(ALTERNATE_OUTAGE, "alternate-outage", CRASHES, "with a witness: some data members down, then the others")        \
    X(ABSENCE, "absence", CRASHES, "one node down for a long time")                                                    \
    X(MAJORITY_ONLY, "majority", CRASHES, "all nodes down but an intact majority, which must serve")                   \
    X(ISOLATE, "isolate", NETWORK, "one node partitioned from the others")                                             \
    X(ONE_WAY, "one-way", NETWORK, "a link blocked one way")                                                           \
    X(BRIDGE, "bridge", NETWORK, "two nodes that reach each other only through others")                                \
    X(CLOG, "clog", NETWORK, "a link clogged")                                                                         \
    X(RESET, "reset", NETWORK, "connections reset")                                                                    \
    X(ISOLATE_CLIENTS, "isolate-clients", NETWORK, "a node partitioned from clients")                                  \
    X(PARTITION, "partition", NETWORK, "the nodes partitioned into two groups")                                        \
    X(CLOG_ALL, "clog-all", NETWORK, "all links clogged, each by a different delay")                                   \
    X(HALF_OPEN, "half-open", NETWORK, "connections half open")                                                        \
    X(HANG, "hang", NETWORK, "attempts to connect hang")                                                               \
    X(DNS, "dns", NETWORK, "names that don't resolve, on one node or on all")                                          \
    X(SLOW_READER, "slow-reader", NETWORK, "a host that reads slowly")                                                 \
    X(TAMPER, "tamper", NETWORK, "frames between members dropped, duplicated, delayed or swapped")                     \
    X(CANCEL, "cancel", NETWORK, "clients abandon their requests")                                                     \
    X(DISK_ERROR, "disk-error", DISK, "a disk operation failed")                                                       \
    X(DISK_SLOW, "disk-slow", DISK, "a disk slow for a while")                                                         \
    X(ALL_DISKS_SLOW, "disks-slow", DISK, "all disks of that majority very slow")                                      \
    X(DISK_STALL, "disk-stall", DISK, "a disk stalled")                                                                \
    X(DISK_FULL, "disk-full", DISK, "a disk full for a while")                                                         \
    X(FULL_AT_STEP, "full-at-step", DISK, "a disk full during a backup, a start or a membership change")               \
    X(DELETED, "deleted", DISK, "a running node's segment or snapshot deleted")                                        \
    X(READ_ERROR, "read-error", DISK, "a read-only disk operation failed")                                             \
    X(BIT_FLIP, "bit-flip", DISK, "bits flipped on a disk")                                                            \
    X(ZEROED, "zeroed", DISK, "sectors of a disk zeroed")                                                              \
    X(MISPLACED, "misplaced", DISK, "sectors of a disk overwritten by others")                                         \
    X(UNREADABLE, "unreadable", DISK, "sectors of a disk unreadable")                                                  \
    X(LOST_WRITE, "lost-write", DISK, "a synced write lost or misdirected")                                            \
    X(MISREAD, "misread", DISK, "a read misdirected")                                                                  \
    X(STATE_LOST, "state-lost", DISK, "a node's term and vote corrupted")                                              \
    X(CORRUPT_ALL, "corrupt-all", DISK, "all replicas corrupted")                                                      \
    X(LOST_MAJORITY, "lost-disks", DISK, "the disks of a majority destroyed")                                          \
    X(CLOCK_JUMP, "clock-jump", CLOCK, "a wall clock jumped")                                                          \
    X(STOP, "stop", PROCESS, "one node shut down gracefully")                                                          \
    X(PAUSE, "pause", PROCESS, "a process paused")                                                                     \
    X(WIPE, "wipe", PROCESS, "a node with an empty disk")                                                              \
    X(STALE_DISK, "stale-disk", PROCESS, "a node's disk rolled back")                                                  \
    X(COPY, "copy", PROCESS, "clones of one, several or all members")                                                  \
    X(COPY_ALL, "copy-all", PROCESS, "all directories copied to new storage after a crash")                            \
    X(OTHER_VERSION, "version", PROCESS, "a node restarted with another version of the protocol")                      \
    X(LEADER_CHURN, "leader-churn", SCENARIO, "each new leader soon deposed, the previous one reconnected")            \
    X(FRAME_DELAY, "frame-delay", SCENARIO, "individual frames between members delayed")                               \
    X(SNAPSHOT_RACE, "snapshot-race", SCENARIO, "a snapshot overtaken by the next leader's log")                       \
    X(SLOW_ONE, "slow-one", SLOW, "one node with a slow disk, CPU or network")                                         \
    X(SLOW_ALL, "slow-all", SLOW, "all nodes slow alike")                                                              \
    X(SLOW_ONLY, "slow-only", SLOW, "slowness and no other fault, while latency is checked")                           \
    X(ATTACKER, "attacker", NETWORK, "a connection between a node and an attacker")                                    \
    X(INSIDER, "insider", NETWORK, "a forgery with the key of a learner or of a removed member")                       \
    X(RENAME, "rename", OPERATOR, "one or all members renamed")                                                        \
    X(MOVE, "move", OPERATOR, "a member moved to another address")                                                     \
    X(MOVE_ALL, "move-all", OPERATOR, "all members moved to other addresses")                                          \
    X(SWAP, "swap", OPERATOR, "two members swapped their addresses")                                                   \
    X(LIST, "list", OPERATOR, "a node restarted with a partial or outdated member list")                               \
    X(MEMBERS, "members", OPERATOR, "a member that joined, or was removed")                                            \
    X(PANIC, "panic", OPERATOR, "a fork: interrupted, of the wrong member, or after a renumbering")                    \
    X(FIRST_MEMBER, "first-member", PROCESS, "a first member wiped, or rolled back to when it was alone")              \
    X(CROWD, "crowd", PROCESS, "a crowd of clients, beside one whose writes expire in the log")

#define SIM_FAULT_ENUM(name, word, group, text) SIM_FAULT_##name,
enum sim_fault { SIM_FAULTS(SIM_FAULT_ENUM) SIM_FAULT_COUNT };
#undef SIM_FAULT_ENUM
#define SIM_FAULT_GROUP_ENUM(name, word) SIM_FAULTS_##name,
enum sim_fault_group { SIM_FAULT_GROUPS(SIM_FAULT_GROUP_ENUM) SIM_FAULT_GROUP_COUNT };
#undef SIM_FAULT_GROUP_ENUM

/* A set of kinds, with one bit for each. */
typedef unsigned __int128 sim_fault_set;
_Static_assert(SIM_FAULT_COUNT < 128, "a set has one bit for each kind");
#define SIM_FAULTS_ALL (((sim_fault_set)1 << SIM_FAULT_COUNT) - 1)

static inline bool sim_faults_have(sim_fault_set set, enum sim_fault fault)
{
    return set >> fault & 1;
}

const char *sim_fault_name(enum sim_fault fault);
const char *sim_fault_text(enum sim_fault fault);
enum sim_fault_group sim_fault_group(enum sim_fault fault);
const char *sim_fault_group_name(enum sim_fault_group group);
sim_fault_set sim_fault_group_set(enum sim_fault_group group);

/*
 * Parses a list such as "crashes,network", "all,-disk,disk-full" or "none". An item is the name of a kind or a group,
 * "all" or "none"; a minus removes it. If the first item has a minus, the list starts with all kinds. Returns false if
 * a word is unknown, and copies that word to *unknown, cut to unknown_bytes.
 */
bool sim_faults_parse(const char *text, sim_fault_set *out, char *unknown, size_t unknown_bytes);

#endif
