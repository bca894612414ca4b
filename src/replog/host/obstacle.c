#include "replog/host/obstacle.h"

enum log_timing { LOG_DELAYED, LOG_AT_ONCE };

#define OBSTACLE_REASON_ROW(name, code, level, timing, sentence)                                                       \
    [name] = {code, sentence, LOGGER_LEVEL_##level, LOG_##timing},
static const struct {
    const char *code, *sentence;
    enum logger_level level;
    enum log_timing timing;
} reasons[] = {OBSTACLE_REASONS(OBSTACLE_REASON_ROW)};

/* tools/interface.py reads this table for docs/reference/errors.md, so it holds only string literals. */
// clang-format off
static const struct obstacle_advice advice[OBSTACLE_REASON_COUNT] = {
    [OBSTACLE_STANDING_BY] = {
        .meaning = "It was removed, or the cluster's size doesn't include it.",
        .remedy = "The pod's log says what to change. "
                  "See 'A node waits for others' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_BOOTSTRAPPING] = {
        .meaning = "This node has no data, and a new cluster needs all its members to begin.",
        .remedy = "If the cluster is new, start the missing members, and open the peer port between them. "
                  "See 'A node waits for others' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_LISTENING] = {
        .meaning = "This node has no data, or only a copy, and listens for five seconds.",
        .remedy = "No action is needed.",
    },
    [OBSTACLE_LISTED] = {
        .meaning = "A member of a running cluster has dialed this node's peer address. So this node creates no "
                   "cluster of its own, until it is restarted while no such member runs.",
        .remedy = "See 'A node waits for others' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_STATE_LOST] = {
        .meaning = "This node has lost the record of its votes, so it can't continue from its own files.",
        .remedy = "Start the other members with their data.",
    },
    [OBSTACLE_NO_CONTACT] = {
        .meaning = "No member responds at the peer addresses in this node's settings.",
        .remedy = "Check that a member runs at one of them, and that its peer port is open. In Kubernetes, the log of "
                  "pod 0 says whether all volumes are lost.",
    },
    [OBSTACLE_NOT_ADDED] = {
        .meaning = "This node has reached the cluster, but only a leader can add it.",
        .remedy = "Run `coracle doctor` against the members. "
                  "See 'A node waits for others' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_NOT_A_MEMBER] = {
        .remedy = "If it should be a member, add it again. "
                  "See 'A node isn't admitted' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_UNTRUSTED_CLUSTER] = {
        .remedy = "Check the members' addresses, and this node's cluster secret or join token. "
                  "See 'A node isn't admitted' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_IN_USE] = {
        .remedy = "Compare this node's settings with `coracle member list`. "
                  "See 'A node isn't admitted' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_NO_CREDENTIAL] = {
        .remedy = "Give it the cluster secret, or add it again. "
                  "See 'A node isn't admitted' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_WRONG_ADDRESS] = {
        .meaning = "The members don't find this node at the peer address that they have for it.",
        .remedy = "See 'A node has moved' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_UNRESOLVED] = {
        .meaning = "The missing members may be healthy.",
        .remedy = "The log says which name fails, and where. See 'DNS fails' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_DISPUTE] = {
        .meaning = "A removed member may still be running.",
        .remedy = "See 'A node isn't admitted' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_SPLIT] = {
        .meaning = "The two sides exchange no data, and each may accept writes.",
        .remedy = "See 'The cluster has split' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_FORKED] = {
        .meaning = "This node's files are unchanged, and may have writes that the fork lacks.",
        .remedy = "See 'The cluster has split' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_SECOND_CLUSTER] = {
        .meaning = "Its disk may have been wiped or rolled back. Its files are unchanged, and may have writes that "
                   "the others lack.",
        .remedy = "First stop it, and save its data with `coracle backup FILE --data-dir=DIR`. "
                  "To rejoin the others, move its data directory away, and restart it with settings that name them. "
                  "To keep this data instead, stop the others, and restart it once with --force-new-cluster. "
                  "See 'A node became a second cluster' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_ADDRESSES_CHANGED] = {
        .meaning = "This node's settings have other addresses than its list of members. The others may have a leader.",
        .remedy = "See 'If the addresses of a majority have changed' in docs/guides/lost-quorum.md.",
    },
    [OBSTACLE_NO_LEADER] = {
        .meaning = "An election may be in progress.",
        .remedy = "See 'No leader is elected' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_NO_QUORUM] = {
        .meaning = "This node can't tell whether the missing members are down, or only cut off from it and still "
                   "serving.",
        .remedy = "If they come back with their data, nothing is lost. "
                  "See 'A quorum is lost' in docs/guides/lost-quorum.md.",
    },
    [OBSTACLE_DATA_LOST] = {
        .remedy = "Keep all nodes running, and keep their files. "
                  "See 'A quorum is lost' in docs/guides/lost-quorum.md.",
    },
    [OBSTACLE_AWAITING_MEMBERS] = {
        .meaning = "The cluster serves meanwhile.",
        .remedy = "Start the missing members. See 'A node is wiped' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_FILES_DELETED] = {
        .meaning = "Its memory may hold the only copy of its data, so keep it running. It still serves reads and "
                   "backups.",
        .remedy = "See 'Files were deleted' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_DIVERGED] = {
        .remedy = "Keep its files, since they may have writes that the others lack. "
                  "See 'A node has diverged' in docs/guides/troubleshooting.md.",
    },
    [OBSTACLE_REMOVED] = {
        .remedy = "If it should be a member, add it again. "
                  "See 'A node isn't admitted' in docs/guides/troubleshooting.md.",
    },
};
// clang-format on

const char *obstacle_code(enum obstacle_reason reason)
{
    return reasons[reason].code;
}

const char *obstacle_sentence(enum obstacle_reason reason)
{
    return reasons[reason].sentence;
}

struct obstacle_advice obstacle_advice(enum obstacle_reason reason)
{
    return advice[reason];
}

enum logger_level obstacle_log_level(enum obstacle_reason reason)
{
    return reasons[reason].level;
}

bool obstacle_log_is_delayed(enum obstacle_reason reason)
{
    return reasons[reason].timing == LOG_DELAYED;
}
