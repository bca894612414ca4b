/*
 * health_statement.h - the report that voters exchange about their health, and its encoding.
 *
 * Encode a new field at the end. Older members ignore it, and don't send it.
 */
#ifndef CORACLE_REPLOG_CORE_HEALTH_STATEMENT_H
#define CORACLE_REPLOG_CORE_HEALTH_STATEMENT_H

#include "replog/core/health.h"

/* What speaks against a member as the next leader. Each outweighs all that precede it. Members send each other these. */
enum penalty {
    PENALTY_TIGHT_MEMORY = 1 << 0,
    PENALTY_BEHIND = 1 << 1,   /* it lacks entries that are an election timeout old */
    PENALTY_BAD_LINK = 1 << 2, /* to a member that the leader reaches, which includes a slow leader itself */
    PENALTY_SLOW = 1 << 3,
    PENALTY_FULL_MEMORY = 1 << 4,
    PENALTY_FULL_DISK = 1 << 5,
    PENALTY_SILENT = 1 << 6, /* it doesn't respond, or waits for a snapshot */
    PENALTY_UNABLE = 1 << 7, /* it has diverged, is recovering, or has stopped */
    PENALTIES_ALL = 0xff,
};

struct stated_link {
    member_id id;
    struct health_figure time[HEALTH_SPAN_COUNT];
    bool must_shed; /* counts only in the leader's statement */
};

/* What a voter says in PEER_HEALTH. Unlike struct health_report, it doesn't depend on the receiver's configuration. */
struct health_statement {
    bool is_settled, has_leader, sheds;
    bool is_pausing;   /* it would replace the leader, but has done so too recently */
    uint8_t penalties; /* those that it knows itself */
    member_id against; /* the leader that it wants to depose, or 0 */
    time_ns hanging;   /* the age of its write in flight, if that is unusually old; otherwise 0 */
    struct health_figure disk[HEALTH_SPAN_COUNT], lag[HEALTH_SPAN_COUNT], pause[HEALTH_SPAN_COUNT];
    time_ns load[HEALTH_SPAN_COUNT];
    struct stated_link links[MEMBERS_MAX];
    uint32_t link_count;
};

void health_statement_encode(const struct health_statement *from, struct buffer *out);
/* Returns false if the data is malformed. */
bool health_statement_decode(struct bytes data, struct health_statement *out);

#endif
