/*
 * load_cost.h - turns what the members have counted for a client into the CPU time that it costs the whole cluster.
 *
 * A member counts only the requests that it receives, with a model (load.h). Two costs are missing from that:
 *
 * - Every other member applies a write, too. So the modeled work of a write counts once for each member.
 * - System calls, messages to peers and fsync cost almost nothing per request if thousands share a batch, but many
 *   times the modeled work if requests come one at a time. They also differ twentyfold between machines. So this
 *   overhead is measured: it is the CPU time of a member that the modeled work doesn't explain.
 *
 * The overhead is divided equally among the member's wake-ups: those for its own requests and connections, those for
 * the rounds of all members, and those of an idle member, which count for nobody. The cost of a wake-up has a ceiling.
 * Otherwise, the only client of a member would be blamed for a snapshot or a compaction.
 *
 * All of this happens when a report is made, so it adds nothing to the cost of a request. Counts may come from other
 * members, and be anything: an overflow gives a wrong result, but no undefined behavior.
 */
#ifndef CORACLE_API_STATUS_LOAD_COST_H
#define CORACLE_API_STATUS_LOAD_COST_H

#include "api/status/load_summary.h"

/* The counters of a row, or of a member's totals, on which its cost depends. */
struct load_usage {
    uint64_t work, apply_work;
    uint64_t wakeup_count; /* only of the member that serves the client */
    uint64_t round_count;  /* each wakes all members */
};
struct load_usage load_usage_of(const uint64_t counts[static LOAD_COUNTER_COUNT]);

/* What a member has done in `seconds`. `cpu_ns` is 0 if it isn't known. */
struct load_member {
    struct load_usage usage;
    uint64_t cpu_ns, seconds;
};

/* What a request that one member has received costs the cluster, besides the work that this member has counted. */
struct load_price {
    uint64_t wakeup_ns;
    uint64_t round_ns; /* for all members together */
    uint32_t other_member_count;
};

/* Sets the price for each of `count` members. Returns what shares are parts of: the sum of the members' CPU time, or
   for a member whose modeled work is more, of that work. */
uint64_t load_set_prices(const struct load_member *members, uint32_t count, struct load_price *prices);

/* Returns nanoseconds of CPU time. */
uint64_t load_cost_of(struct load_usage usage, struct load_price price);
/* Returns the most that the usage can cost one member. */
uint64_t load_cost_max(struct load_usage usage);

/* Replaces LOAD_WORK with the cost, in the totals and the tables of one member's summary. */
void load_apply_price(struct load_summary *summary, struct load_price price);

#endif
