/*
 * health.h - decides which voters are slow, who should lead instead, and who should shed clients. No other module
 * compares times. Pure: health_monitor.c measures and acts. docs/design/recovery.md has the promise and its limits.
 *
 * To Raft, a slow member is alive. Yet every request waits for a slow leader, and a slow follower delays its
 * clients. Members are compared with each other, because moving leadership or clients helps only if a quorum is faster.
 *
 * Each voter measures five kinds of time, and reports them to all others:
 *
 *      link     the round trip to each other voter, behind whatever data is queued for it
 *      disk     a write and sync of the log, or the age of one that hangs
 *      lag      on a follower, from learning of a commit to applying it; on the leader, since its last commit
 *      pause    how late its timer fires. That tells a slow CPU from a slow network: both delay the links.
 *      load     the work for clients in one loop iteration (base/work.h). It would delay any other member just as much.
 *
 * It keeps the peak of each half second. A member's *usual* time is compared with the others' *high* time, which is the
 * second highest peak. That is done over two spans:
 *
 *      span           the usual time is reached by                      which finds
 *      the last 4 s   four peaks                                        a fault that has lasted for two seconds
 *      the last 20 s  three separate bursts of two peaks above 50 ms    one that comes and goes, such as throttling
 *
 * So single hiccups don't count, nor does a change that reaches all members within a second.
 *
 * A time is *clearly worse* than a reference if it is more than four times as long, and above a floor:
 *
 *      a member is slow if its                 is clearly worse than                             floor
 *      follower: link to the leader            the leader's link to its nearest quorum           25 ms
 *      leader: link to its nearest quorum      that of the best other member, without it         25 ms
 *      disk                                    the disks of a quorum without it, and its pause   100 ms
 *      follower: lag                           the lag of a quorum without it                    1 s
 *      leader: lag                             the links, disks and lag of a quorum without it   1 s
 *
 * A link must also be clearly worse than two iterations of the member's highest load, and than the pauses of a quorum
 * of the others.
 *
 * For example, node-1 leads, and its links take 200 ms, while node-2 and node-3 reach each other in 1 ms: node-1 is slow.
 * If that link takes 60 ms too, or if node-3 is down, nobody is. Learners and members that have just started are neither
 * judged nor compared with. A witness may be far away, so only its disk and lag are judged.
 *
 * A slow leader gives way, if the members that aren't slow are a quorum. Slow followers shed clients, as long as the
 * others are a quorum.
 *
 * A healthy leader gives way if another member reaches all that it reaches, and one more, to which the leader's link
 * is broken: it usually takes over 500 ms, and an echo is overdue by that much right now. Less isn't enough. If a
 * member loses packets, its links take turns at looking best, and the leader's recovers last, since it carries the data.
 *
 * A new measurement must be taken continuously, since any verdict moves clients or leadership. It needs a window in
 * health_monitor.c, a field in struct health_statement (health_statement.h) and struct health_report, a rule in
 * health_judge, and a cause with its row in health.c. docs/openapi.yaml and the help of the metrics list the causes.
 */
#ifndef CORACLE_REPLOG_CORE_HEALTH_H
#define CORACLE_REPLOG_CORE_HEALTH_H

#include "replog/configuration/configuration.h"

#define HEALTH_PEAK_COUNT 40u
#define HEALTH_PEAK_PERIOD (500 * TIME_NS_PER_MS)
/* The time of a link that is down. It is also the longest time that a report can hold. */
#define HEALTH_DOWN (3600 * TIME_NS_PER_S)

/* The recent peaks of one measurement. Zero-initialize it. */
struct health_window {
    time_ns peaks[HEALTH_PEAK_COUNT]; /* the latest first */
    int64_t period;                   /* the number of the latest period */
};
struct health_figure {
    time_ns usual, high;
};
enum health_span { HEALTH_SHORT, HEALTH_LONG, HEALTH_SPAN_COUNT };

/* Records a measurement, which also stands for all periods that have passed without one. `now` must not go back. */
void health_window_add(struct health_window *window, time_ns now, time_ns value);
struct health_figure health_window_figure(const struct health_window *window, enum health_span span);
time_ns health_window_highest(const struct health_window *window, enum health_span span);
/* Returns the highest of the last three peaks. */
time_ns health_window_recent(const struct health_window *window);
/* Returns true if clients have recently filled whole loop iterations. The disk then looks slow, since a large write
   takes many of them. */
bool health_is_saturated(const struct health_window *load);

/* What is known about one member, over one span. All zero if nothing is. Sets and arrays are indexed like the configuration. */
struct health_report {
    bool is_settled; /* it caught up with a leader some seconds ago, at least once since it started */
    bool is_fresh;   /* the report is current. An older one only names the cause of a slow link. */
    struct health_figure disk, lag, pause, links[MEMBERS_MAX];
    time_ns load;
    time_ns silence; /* how long its next echo is overdue, at the member that judges. This isn't part of a statement. */
};

/* Members send each other these numbers, so only append. */
enum health_cause { HEALTH_OK, HEALTH_NETWORK, HEALTH_CPU, HEALTH_LAG, HEALTH_DISK, HEALTH_CAUSE_COUNT };

/* Why a slow member keeps its leadership or its clients. Members send each other these numbers, too. */
enum health_hold {
    HOLD_PENDING,
    HOLD_DISABLED,
    HOLD_NO_QUORUM,
    HOLD_NO_SUCCESSOR,
    HOLD_PAUSED,
    HOLD_WELL_AGAIN,
    HOLD_COUNT,
};

struct health_verdict {
    enum health_cause cause;
    time_ns time, reference; /* what was compared, unless the cause is HEALTH_OK */
};

struct health_judgment {
    struct health_verdict verdicts[MEMBERS_MAX];
    member_set slow;       /* over the short span. Others may have a verdict from the long one. */
    member_set unfit;      /* slow, or can't reach a member that the leader reaches */
    member_set successors; /* if not empty, one of these should lead instead */
};

/* Judges all members. `leader` is an index into `members`, and into the reports of each span. */
struct health_judgment health_judge(const struct configuration *members, uint32_t leader,
                                    const struct health_report reports[static MEMBERS_MAX],
                                    const struct health_report long_reports[static MEMBERS_MAX]);

/* Returns who should shed clients: followers from `slow`, and then from `recently_slow`, for as long as the rest of
   `present` is a quorum. */
member_set health_choose_shedders(const struct configuration *members, uint32_t leader, member_set present,
                                  member_set slow, member_set recently_slow);

/*
 * Only the leader's links carry data, so under load, an idle link between two followers looks better than it is.
 * Returns true if the follower `self` must therefore load its link to `peer`, because the leader's link to one of the two
 * is in question, and leadership may move. `recent` is health_window_recent of that link; the load stops once it has shown to be no better.
 */
bool health_link_needs_load(const struct configuration *members, uint32_t leader,
                            const struct health_report reports[static MEMBERS_MAX], uint32_t self, uint32_t peer,
                            time_ns recent);

/* Returns "network", "cpu", "lag", "disk" or "none". Scripts may depend on these. */
const char *health_cause_code(enum health_cause cause);
/* Returns a sentence that tells the operator what to check. */
const char *health_cause_advice(enum health_cause cause);
/* Returns true if a leader with this cause can still hand over leadership itself. Otherwise the others depose it. */
bool health_cause_allows_transfer(enum health_cause cause);
/* Returns the reason as a clause that can follow "because". */
const char *health_hold_text(enum health_hold hold);
/* Appends a sentence without a final period, such as "node-2's disk takes 210 ms for a sync; the others take 2 ms".
   `hanging` is the age of the member's write in flight, or 0. */
void health_describe(const char *name, const struct health_verdict *verdict, time_ns hanging, struct buffer *out);

#endif
