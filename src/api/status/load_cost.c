#include "api/status/load_cost.h"

#include <sys/param.h>

/* About twice what a wake-up costs on an overloaded virtual machine. */
#define WAKEUP_MAX_NS 400000u
/* What accepting and closing a connection cost, and what timers and heartbeats cost, in wake-ups. */
#define CONNECTION_WAKEUPS 3u
#define IDLE_WAKEUPS_PER_S 100u

struct load_usage load_usage_of(const uint64_t counts[static LOAD_COUNTER_COUNT])
{
    return (struct load_usage){.work = counts[LOAD_WORK],
                               .apply_work = counts[LOAD_APPLY_WORK],
                               .wakeup_count = counts[LOAD_REQUESTS] + counts[LOAD_CONNECTIONS] * CONNECTION_WAKEUPS,
                               .round_count = counts[LOAD_ROUNDS]};
}

uint64_t load_set_prices(const struct load_member *members, uint32_t count, struct load_price *prices)
{
    uint64_t round_count = 0, apply_work = 0;
    for (uint32_t i = 0; i < count; i++) {
        round_count += members[i].usage.round_count;
        apply_work += members[i].usage.apply_work;
    }

    uint64_t all_ns = 0, round_ns = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct load_usage *own = &members[i].usage;
        uint64_t modeled_ns = own->work + (apply_work - own->apply_work);
        uint64_t member_ns = MAX(members[i].cpu_ns, modeled_ns);
        uint64_t wakeup_count = own->wakeup_count + round_count + members[i].seconds * IDLE_WAKEUPS_PER_S;

        prices[i].wakeup_ns = MIN((member_ns - modeled_ns) / MAX(wakeup_count, 1), WAKEUP_MAX_NS);
        prices[i].other_member_count = count - 1;
        round_ns += prices[i].wakeup_ns;
        all_ns += member_ns;
    }

    for (uint32_t i = 0; i < count; i++) prices[i].round_ns = round_ns;
    return all_ns;
}

uint64_t load_cost_of(struct load_usage usage, struct load_price price)
{
    return usage.work + usage.apply_work * price.other_member_count + usage.wakeup_count * price.wakeup_ns +
           usage.round_count * price.round_ns;
}

uint64_t load_cost_max(struct load_usage usage)
{
    return usage.work + (usage.wakeup_count + usage.round_count) * WAKEUP_MAX_NS;
}

void load_apply_price(struct load_summary *summary, struct load_price price)
{
    summary->totals[LOAD_WORK] = load_cost_of(load_usage_of(summary->totals), price);
    for (struct load_table *table = summary->tables; table < summary->tables + LOAD_GROUPING_COUNT; table++) {
        for (struct load_row *row = table->rows; row < table->rows + table->count; row++)
            row->counts[LOAD_WORK] = load_cost_of(load_usage_of(row->counts), price);
    }
}
