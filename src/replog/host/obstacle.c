#include "replog/host/obstacle.h"

enum log_timing { LOG_DELAYED, LOG_AT_ONCE };

#define OBSTACLE_REASON_ROW(name, code, level, timing, sentence)                                                       \
    [name] = {code, sentence, LOGGER_LEVEL_##level, LOG_##timing},
static const struct {
    const char *code, *sentence;
    enum logger_level level;
    enum log_timing timing;
} reasons[] = {OBSTACLE_REASONS(OBSTACLE_REASON_ROW)};

#define SEE_WAITING "See 'A node waits for others' in docs/guides/troubleshooting.md."
#define SEE_ADMISSION "See 'A node isn't admitted' in docs/guides/troubleshooting.md."
#define SEE_SPLIT "See 'The cluster has split' in docs/guides/troubleshooting.md."

static const char *const advice[OBSTACLE_REASON_COUNT] = {
    [OBSTACLE_NONE] = "",
    [OBSTACLE_STANDING_BY] = "It was removed, or the cluster's size doesn't include it. " SEE_WAITING,
    [OBSTACLE_BOOTSTRAPPING] = "This node has no data, and a new cluster needs all its members to begin. " SEE_WAITING,
    [OBSTACLE_LISTENING] = "This node has no data, or only a copy, and listens for five seconds. " SEE_WAITING,
    [OBSTACLE_LISTED] = "A member of a running cluster has dialed this node's peer address. So this node "
                        "creates no cluster of its own, until it is restarted while no such member runs. " SEE_WAITING,
    [OBSTACLE_STATE_LOST] = "This node can't continue from its own files. " SEE_WAITING,
    [OBSTACLE_NO_CONTACT] = "No member responds at the peer addresses in this node's settings. " SEE_WAITING,
    [OBSTACLE_NOT_ADDED] = "This node has reached the cluster, but only a leader can add it. " SEE_WAITING,
    [OBSTACLE_NOT_A_MEMBER] = SEE_ADMISSION,
    [OBSTACLE_UNTRUSTED_CLUSTER] = SEE_ADMISSION,
    [OBSTACLE_IN_USE] = SEE_ADMISSION,
    [OBSTACLE_NO_CREDENTIAL] = SEE_ADMISSION,
    [OBSTACLE_WRONG_ADDRESS] = "The members don't find this node at the peer address that they have for it. See 'A "
                               "node has moved' in docs/guides/troubleshooting.md.",
    [OBSTACLE_UNRESOLVED] = "The missing members may be healthy. The log says which name fails, and where. See 'DNS "
                            "fails' in docs/guides/troubleshooting.md.",
    [OBSTACLE_DISPUTE] = "A removed member may still be running. " SEE_ADMISSION,
    [OBSTACLE_SPLIT] = "The two sides exchange no data, and each may accept writes. " SEE_SPLIT,
    [OBSTACLE_FORKED] = "This node's files are unchanged, and may have writes that the fork lacks. " SEE_SPLIT,
    [OBSTACLE_SECOND_CLUSTER] =
        "Its disk may have been wiped or rolled back. Its files are unchanged, and may have writes that the others "
        "lack. "
        "To rejoin the others, move its data directory away, and restart it with settings that name them. "
        "To keep this data instead, stop the others, and restart it once with --force-new-cluster. "
        "See 'A node became a second cluster' in docs/guides/troubleshooting.md.",
    [OBSTACLE_ADDRESSES_CHANGED] =
        "This node's settings have other addresses than its list of members. The others may have a leader. "
        "See 'If the addresses of a majority have changed' in docs/guides/lost-quorum.md.",
    [OBSTACLE_NO_LEADER] =
        "An election may be in progress. See 'No leader is elected' in docs/guides/troubleshooting.md.",
    [OBSTACLE_NO_QUORUM] =
        "This node can't tell whether the missing members are down, or only cut off from it and still serving. If they "
        "come back with their data, nothing is lost. See 'A quorum is lost' in docs/guides/lost-quorum.md.",
    [OBSTACLE_DATA_LOST] =
        "Keep all nodes running, and keep their files. See 'A quorum is lost' in docs/guides/lost-quorum.md.",
    [OBSTACLE_AWAITING_MEMBERS] =
        "The cluster serves meanwhile. See 'A node is wiped' in docs/guides/troubleshooting.md.",
    [OBSTACLE_FILES_DELETED] =
        "Its memory may hold the only copy of its data, so keep it running. It still serves reads "
        "and backups. See 'Files were deleted' in docs/guides/troubleshooting.md.",
    [OBSTACLE_DIVERGED] = "Keep its files, since they may have writes that the others lack. See 'A node has diverged' "
                          "in docs/guides/troubleshooting.md.",
    [OBSTACLE_REMOVED] = SEE_ADMISSION,
};

const char *obstacle_code(enum obstacle_reason reason)
{
    return reasons[reason].code;
}

const char *obstacle_sentence(enum obstacle_reason reason)
{
    return reasons[reason].sentence;
}

const char *obstacle_advice(enum obstacle_reason reason)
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
