#include "replog/core/health.h"

#include <sys/param.h>

#include "base/check.h"

#define SHORT_PEAK_COUNT 8u
#define USUAL_RANK 4u
#define HIGH_RANK 2u
#define BURST_COUNT 3u
/* On a busy host, any process waits nearly this long for the CPU now and then. */
#define BURST_FLOOR (50 * TIME_NS_PER_MS)

#define WORSE_FACTOR 4
#define LINK_FLOOR (25 * TIME_NS_PER_MS)
#define BROKEN_LINK_FLOOR (500 * TIME_NS_PER_MS)
#define DISK_FLOOR (100 * TIME_NS_PER_MS)
#define LAG_FLOOR TIME_NS_PER_S
#define SATURATED_LOAD (8 * TIME_NS_PER_MS)

/* ---- windows ---- */

void health_window_add(struct health_window *window, time_ns now, time_ns value)
{
    int64_t period = now / HEALTH_PEAK_PERIOD;
    CHECK(period >= window->period);
    value = MIN(value, HEALTH_DOWN);
    size_t passed = (size_t)MIN(period - window->period, HEALTH_PEAK_COUNT);
    memmove(window->peaks + passed, window->peaks, (HEALTH_PEAK_COUNT - passed) * sizeof window->peaks[0]);
    for (size_t i = 0; i < passed; i++) window->peaks[i] = value;
    window->peaks[0] = MAX(window->peaks[0], value);
    window->period = period;
}

/* Returns the highest time that `rank` of the last `count` peaks reach. */
static time_ns peak_of_rank(const struct health_window *window, uint32_t count, uint32_t rank)
{
    CHECK(rank >= 1 && rank <= USUAL_RANK);
    time_ns highest[USUAL_RANK] = {0}; /* in descending order */
    for (uint32_t age = 0; age < count; age++) {
        time_ns peak = window->peaks[age];
        if (peak <= highest[rank - 1]) continue;
        uint32_t slot = rank - 1;
        for (; slot > 0 && peak > highest[slot - 1]; slot--) highest[slot] = highest[slot - 1];
        highest[slot] = peak;
    }
    return highest[rank - 1];
}

/* A burst has two peaks in a row that reach the time. Only a clearly better peak separates it from the next. */
static uint32_t count_bursts(const struct health_window *window, time_ns time)
{
    uint32_t count = 0;
    bool is_in_burst = false;
    for (uint32_t age = 1; age < HEALTH_PEAK_COUNT; age++) {
        time_ns lower = MIN(window->peaks[age - 1], window->peaks[age]);
        count += !is_in_burst && lower >= time;
        is_in_burst = (is_in_burst ? WORSE_FACTOR : 1) * lower >= time;
    }
    return count;
}

struct health_figure health_window_figure(const struct health_window *window, enum health_span span)
{
    if (span == HEALTH_SHORT) {
        return (struct health_figure){.usual = peak_of_rank(window, SHORT_PEAK_COUNT, USUAL_RANK),
                                      .high = peak_of_rank(window, SHORT_PEAK_COUNT, HIGH_RANK)};
    }
    struct health_figure figure = {.high = peak_of_rank(window, HEALTH_PEAK_COUNT, HIGH_RANK)};
    time_ns lowest = HEALTH_DOWN;
    for (uint32_t i = 0; i < HEALTH_PEAK_COUNT; i++) lowest = MIN(lowest, window->peaks[i]);
    if (figure.high <= MAX(BURST_FLOOR, WORSE_FACTOR * lowest)) return figure;

    for (uint32_t i = 1; i < HEALTH_PEAK_COUNT; i++) {
        time_ns time = MIN(window->peaks[i - 1], window->peaks[i]);
        bool may_matter = time > MAX(figure.usual, BURST_FLOOR);
        if (may_matter && count_bursts(window, time) >= BURST_COUNT) figure.usual = time;
    }
    return figure;
}

time_ns health_window_highest(const struct health_window *window, enum health_span span)
{
    return peak_of_rank(window, span == HEALTH_SHORT ? SHORT_PEAK_COUNT : HEALTH_PEAK_COUNT, 1);
}

time_ns health_window_recent(const struct health_window *window)
{
    return peak_of_rank(window, 3, 1);
}

bool health_is_saturated(const struct health_window *load)
{
    return health_window_recent(load) >= SATURATED_LOAD;
}

/* ---- comparing ---- */

struct evidence {
    const struct configuration *members;
    const struct health_report *reports;
    uint32_t leader;
    member_set comparable; /* the voters whose reports are fresh and settled */
};

static struct evidence evidence_of(const struct configuration *members, uint32_t leader,
                                   const struct health_report *reports)
{
    CHECK(leader < members->count);
    struct evidence evidence = {.members = members, .reports = reports, .leader = leader};
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->items[i].role == MEMBER_VOTER && reports[i].is_fresh && reports[i].is_settled)
            evidence.comparable |= 1u << i;
    }
    return evidence;
}

static bool is_clearly_worse(time_ns time, time_ns reference, time_ns floor)
{
    return time > floor && time > WORSE_FACTOR * reference;
}

/* Returns the worse of what the two ends have measured. */
static struct health_figure link_between(const struct evidence *evidence, uint32_t a, uint32_t b)
{
    const struct health_report *one = &evidence->reports[a], *other = &evidence->reports[b];
    if (a == b) return (struct health_figure){0, 0};
    if (!one->is_fresh && !other->is_fresh) return (struct health_figure){HEALTH_DOWN, HEALTH_DOWN};
    struct health_figure there = one->is_fresh ? one->links[b] : other->links[a];
    struct health_figure back = other->is_fresh ? other->links[a] : there;
    return (struct health_figure){MAX(there.usual, back.usual), MAX(there.high, back.high)};
}

/* Returns the times within which a quorum of the members in `among` stays, or HEALTH_DOWN if they are no quorum. */
static struct health_figure quorum_figure(const struct evidence *evidence, member_set among,
                                          const struct health_figure times[static MEMBERS_MAX])
{
    const struct configuration *members = evidence->members;
    struct health_figure best = {HEALTH_DOWN, HEALTH_DOWN};
    for (uint32_t i = 0; i < members->count; i++) {
        member_set within_usual = 0, within_high = 0;
        for (uint32_t j = 0; j < members->count; j++) {
            within_usual |= (member_set)(times[j].usual <= times[i].usual) << j;
            within_high |= (member_set)(times[j].high <= times[i].high) << j;
        }
        if (configuration_is_quorum(members, within_usual & among)) best.usual = MIN(best.usual, times[i].usual);
        if (configuration_is_quorum(members, within_high & among)) best.high = MIN(best.high, times[i].high);
    }
    return best;
}

/* Returns the member's link to its nearest quorum within `among`. */
static struct health_figure quorum_link(const struct evidence *evidence, uint32_t member, member_set among)
{
    struct health_figure links[MEMBERS_MAX];
    for (uint32_t i = 0; i < evidence->members->count; i++) links[i] = link_between(evidence, member, i);
    return quorum_figure(evidence, among, links);
}

static bool may_lead(const struct evidence *evidence, uint32_t member)
{
    return configuration_may_lead(evidence->members, evidence->members->items[member].id);
}

/* Returns the best quorum_link that a leader from `among` would have. */
static time_ns best_quorum_link(const struct evidence *evidence, member_set among)
{
    time_ns best = HEALTH_DOWN;
    for (uint32_t i = 0; i < evidence->members->count; i++) {
        if ((among >> i & 1) && may_lead(evidence, i)) best = MIN(best, quorum_link(evidence, i, among).high);
    }
    return best;
}

/* ---- verdicts ---- */

static struct health_verdict judge_member(const struct evidence *evidence, uint32_t member)
{
    const struct health_report *report = &evidence->reports[member];
    member_set others = evidence->comparable & ~(1u << member);
    bool leads = member == evidence->leader;
    if (evidence->members->items[member].role != MEMBER_VOTER || !report->is_settled) return (struct health_verdict){0};

    struct health_figure disks[MEMBERS_MAX], lags[MEMBERS_MAX], pauses[MEMBERS_MAX];
    for (uint32_t i = 0; i < evidence->members->count; i++) {
        disks[i] = evidence->reports[i].disk;
        lags[i] = evidence->reports[i].lag;
        pauses[i] = evidence->reports[i].pause;
    }

    time_ns link = leads ? quorum_link(evidence, member, MEMBERS_ALL).usual
                         : link_between(evidence, evidence->leader, member).usual;
    time_ns others_link =
        leads ? best_quorum_link(evidence, others) : quorum_link(evidence, evidence->leader, others).high;
    /* Members that pause in step measure a short round trip to each other, but are no faster. */
    time_ns others_pause = quorum_figure(evidence, others, pauses).high;
    time_ns expected_link = MAX(others_link, MAX(others_pause, 2 * report->load));
    if (may_lead(evidence, member) && is_clearly_worse(link, expected_link, LINK_FLOOR)) {
        bool is_paused = WORSE_FACTOR * report->pause.high >= link;
        return (struct health_verdict){is_paused ? HEALTH_CPU : HEALTH_NETWORK, link, others_link};
    }
    if (!report->is_fresh) return (struct health_verdict){0};

    time_ns others_disk = quorum_figure(evidence, others, disks).high;
    /* A write seems to take longer if the process is paused when it completes. */
    if (is_clearly_worse(report->disk.usual, MAX(others_disk, report->pause.high), DISK_FLOOR))
        return (struct health_verdict){HEALTH_DISK, report->disk.usual, others_disk};

    time_ns others_lag = quorum_figure(evidence, others, lags).high;
    if (leads) others_lag = MAX(others_lag, MAX(others_link, others_disk));
    if (is_clearly_worse(report->lag.usual, others_lag, LAG_FLOOR))
        return (struct health_verdict){HEALTH_LAG, report->lag.usual, others_lag};
    return (struct health_verdict){0};
}

/* Returns the voters with data to which the member's link isn't clearly worse than `reference`. It takes the high time
   to show that a link is good, and the usual time to show that it is bad. */
static member_set reached_by(const struct evidence *evidence, uint32_t member, time_ns reference, bool is_proven)
{
    member_set reached = 0;
    for (uint32_t i = 0; i < evidence->members->count; i++) {
        struct health_figure link = link_between(evidence, member, i);
        if (may_lead(evidence, i) && !is_clearly_worse(is_proven ? link.high : link.usual, reference, LINK_FLOOR))
            reached |= 1u << i;
    }
    return reached;
}

struct health_judgment health_judge(const struct configuration *members, uint32_t leader,
                                    const struct health_report reports[static MEMBERS_MAX],
                                    const struct health_report long_reports[static MEMBERS_MAX])
{
    struct evidence evidence = evidence_of(members, leader, reports);
    struct evidence long_evidence = evidence_of(members, leader, long_reports);
    struct health_judgment judgment = {0};
    for (uint32_t i = 0; i < members->count; i++) {
        struct health_verdict verdict = judge_member(&evidence, i);
        judgment.verdicts[i] = verdict.cause != HEALTH_OK ? verdict : judge_member(&long_evidence, i);
        if (verdict.cause != HEALTH_OK) judgment.slow |= 1u << i;
        if (judgment.verdicts[i].cause != HEALTH_OK) judgment.unfit |= 1u << i;
    }

    /* A member that is slow now and then is still better than a leader that is slow all the time. */
    member_set healthy = evidence.comparable & ~(judgment.slow >> leader & 1 ? judgment.slow : judgment.unfit);
    time_ns reference = best_quorum_link(&evidence, healthy);
    member_set leader_reaches = reached_by(&evidence, leader, reference, false);
    member_set cut_off = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        bool has_been_broken = link_between(&evidence, leader, i).usual > BROKEN_LINK_FLOOR;
        if (has_been_broken && reports[i].silence > BROKEN_LINK_FLOOR) cut_off |= 1u << i;
    }
    for (uint32_t i = 0; i < members->count && reference < HEALTH_DOWN; i++) {
        if (i == leader || !(healthy >> i & 1) || !may_lead(&evidence, i)) continue;
        if ((leader_reaches & ~reached_by(&evidence, i, reference, false)) != 0) judgment.unfit |= 1u << i;
        if (is_clearly_worse(quorum_link(&evidence, i, healthy).high, reference, LINK_FLOOR)) continue;

        member_set reaches = reached_by(&evidence, i, reference, true);
        bool reaches_more =
            (leader_reaches & ~reaches) == 0 && (reaches & ~leader_reaches & cut_off & judgment.slow) != 0;
        if (judgment.verdicts[leader].cause != HEALTH_OK || reaches_more) judgment.successors |= 1u << i;
    }
    return judgment;
}

member_set health_choose_shedders(const struct configuration *members, uint32_t leader, member_set present,
                                  member_set slow, member_set recently_slow)
{
    const member_set wanted[] = {slow, recently_slow};
    member_set shedders = 0;
    for (size_t round = 0; round < ARRAY_COUNT(wanted); round++) {
        for (uint32_t i = 0; i < members->count; i++) {
            if (!(wanted[round] >> i & 1) || i == leader || members->items[i].witness) continue;
            if (configuration_is_quorum(members, present & ~shedders & ~(1u << i))) shedders |= 1u << i;
        }
    }
    return shedders;
}

bool health_link_needs_load(const struct configuration *members, uint32_t leader,
                            const struct health_report reports[static MEMBERS_MAX], uint32_t self, uint32_t peer,
                            time_ns recent)
{
    struct evidence evidence = evidence_of(members, leader, reports);
    time_ns in_question = MAX(link_between(&evidence, leader, self).high, link_between(&evidence, leader, peer).high);
    time_ns to_quorum = quorum_link(&evidence, leader, MEMBERS_ALL).high;
    bool may_move = to_quorum > LINK_FLOOR || in_question > BROKEN_LINK_FLOOR;
    if (self == leader || peer == leader || in_question <= LINK_FLOOR || !may_move) return false;

    /* This link is no better once it takes half as long as the leader's. If only one of those is in question, it is
       enough to show that this one is bad at all. */
    time_ns enough = MAX(to_quorum, WORSE_FACTOR * LINK_FLOOR);
    return 2 * recent < MIN(in_question, enough);
}

/* ---- for people ---- */

static const struct {
    const char *code;
    bool allows_transfer;
    const char *before_time, *after_time; /* for health_describe */
    const char *advice;
} causes[] = {
    [HEALTH_OK] = {"none", true, " takes ", "", ""},
    [HEALTH_NETWORK] = {"network", false, "'s network takes ", " for a round trip",
                        "Check its links for delay, packet loss, a bandwidth limit or a wrong MTU."},
    [HEALTH_CPU] = {"cpu", false, "'s process is paused or lacks CPU time, and takes ", " to respond",
                    "Check its CPU limit, swapping, and other processes on its host."},
    [HEALTH_LAG] = {"lag", false, " takes ", " to commit or apply an entry",
                    "Check its network's bandwidth, its CPU and its disk."},
    [HEALTH_DISK] = {"disk", true, "'s disk takes ", " for a sync",
                     "Check for throttling, and for other processes that use the disk."},
};
_Static_assert(ARRAY_COUNT(causes) == HEALTH_CAUSE_COUNT, "each cause has a row");

const char *health_cause_code(enum health_cause cause)
{
    return causes[cause].code;
}

const char *health_cause_advice(enum health_cause cause)
{
    return causes[cause].advice;
}

bool health_cause_allows_transfer(enum health_cause cause)
{
    return causes[cause].allows_transfer;
}

const char *health_hold_text(enum health_hold hold)
{
    static const char *const texts[HOLD_COUNT] = {
        [HOLD_PENDING] = "not enough members agree yet, or the move is in progress",
        [HOLD_DISABLED] = "avoid_slow_members is off",
        [HOLD_NO_QUORUM] = "the healthy members are no majority without it",
        [HOLD_NO_SUCCESSOR] = "each member that could lead is full, diverged or recovering",
        [HOLD_PAUSED] = "leadership has moved recently, and the pause between moves grows to 128 s if they don't help",
        [HOLD_WELL_AGAIN] = "it has been fast again for the last seconds",
    };
    return texts[hold];
}

static void append_time(struct buffer *out, time_ns time)
{
    if (time >= 10 * TIME_NS_PER_S) {
        buffer_append_format(out, "%lld s", (long long)(time / TIME_NS_PER_S));
    } else {
        buffer_append_format(out, "%lld ms", (long long)MAX((time + TIME_NS_PER_MS / 2) / TIME_NS_PER_MS, 1));
    }
}

void health_describe(const char *name, const struct health_verdict *verdict, time_ns hanging, struct buffer *out)
{
    buffer_append_string(out, name);
    if (verdict->cause == HEALTH_DISK && hanging > 0) {
        buffer_append_string(out, "'s disk hasn't finished a write for ");
        append_time(out, hanging);
    } else if (verdict->time >= HEALTH_DOWN) {
        buffer_append_string(out, "'s network loses the connection to other members");
    } else {
        buffer_append_string(out, causes[verdict->cause].before_time);
        append_time(out, verdict->time);
        buffer_append_string(out, causes[verdict->cause].after_time);
    }
    buffer_append_string(out, "; the others take ");
    append_time(out, verdict->reference);
}
