/*
 * health_monitor.c - measures this member, exchanges the measurements with the other voters, and acts on what health.h
 * makes of them. Every voter judges all, so a new leader continues where the last one stopped.
 *
 * Ten times a second, a voter sends two messages to each other one. PEER_PING queues behind bulk data. PEER_HEALTH
 * overtakes that, and carries a report. It also echoes the oldest ping that has arrived since the last one, and says how
 * long it has held that, which gives the round trip.
 *
 * - The leader says in its report who sheds clients, so that there is one decision, made on the healthy side.
 * - A leader transfers leadership if its disk is slow, or if another member reaches more (leadership_transfer.c).
 * - Otherwise a slow leader can't be relied on to do that, so the followers depose it. Each says in its report that it
 *   is against the leader. Once a quorum is, they ignore the leader for an election timeout, and elect another.
 */
#include <inttypes.h>
#include <sys/param.h>

#include "base/probe.h"
#include "base/random.h"
#include "replog/core/replog_internal.h"

#define REPORT_INTERVAL (100 * TIME_NS_PER_MS)
/* Each interval differs by up to this much. The timer is late only by the rest of a pause, so it has to expire at all
   points of one. With less jitter, it falls in step with pauses of about 100 ms, which a CPU limit causes. It then hardly
   notices them, and they count against the disk or the links. */
#define REPORT_JITTER (REPORT_INTERVAL / 2)
/* On a healthy link, at most this much time passes between two echoes: an interval of each end, and the way. */
#define ECHO_GAP_MAX (2 * (REPORT_INTERVAL + REPORT_JITTER) + 10 * TIME_NS_PER_MS)
#define FRESH_TIME TIME_NS_PER_S
/* By this time after a member has caught up, its peers have forgotten that it was down. */
#define SETTLING_TIME (6 * HEALTH_PEAK_PERIOD)
/* A member counts as slow, and sheds clients, for this long after the last evidence. */
#define RECOVERY_TIME (10 * TIME_NS_PER_S)
/* If one reason has kept a slow member in place for this long, it is logged. */
#define MOVE_TIME (3 * TIME_NS_PER_S)
/* A snapshot shares the disk with the log. While one is written, only a write that takes this long counts
   against this member. Each counts as a reference for the others, or the first to finish its snapshot would be slow. */
#define HANGING_TIME (2 * TIME_NS_PER_S)
/* The least time between two changes of leader that this member takes part in. If they keep coming for the same cause,
   they don't help, as when all links lose packets. Then it doubles, until no leader has been slow for SERIES_GAP. */
#define HANDOVER_PAUSE (4 * TIME_NS_PER_S)
#define HANDOVER_DOUBLINGS_MAX 5u
#define SERIES_GAP (45 * TIME_NS_PER_S)
/* More than a jumbo frame, so that a link which drops large packets is found out. */
#define PADDING_BYTES_MIN (16u * 1024)
/* A link that stays good under padding gets it only for this many reports out of so many: 5 s of each 2 minutes. */
#define PADDED_REPORTS 50u
#define PADDING_CYCLE_REPORTS 1200u

/* ---- measuring ---- */

static bool monitor_exchanges_with(const struct replog *replog, member_id id)
{
    const struct configuration *members = raft_members(replog->raft);
    return configuration_is_voter(members, replog->config.raft.self) && configuration_is_voter(members, id);
}

static struct member_health *monitor_member(struct replog *replog, member_id id)
{
    struct peer_view *peer_view = replog_peer_view(replog, id);
    return peer_view != NULL ? &peer_view->health : &replog->health.own;
}

static time_ns monitor_write_age(const struct replog *replog)
{
    return replog->log_write_began != 0 ? replog->current.now - replog->log_write_began : 0;
}

void monitor_measure_disk(struct replog *replog)
{
    time_ns age = monitor_write_age(replog);
    bool is_shared = replog->snapshot_active || replog->log_bytes_at_begin > 0 || replog->loading;
    is_shared |= health_is_saturated(&replog->health.load);
    health_window_add(&replog->health.disk, replog->current.now, age);
    health_window_add(&replog->health.unshared_disk, replog->current.now, is_shared && age < HANGING_TIME ? 0 : age);
}

void replog_report_load(struct replog *replog, uint64_t work)
{
    health_window_add(&replog->health.load, replog->current.now, (time_ns)work);
}

/* Returns how long the peer's next echo is overdue. */
static time_ns monitor_silence(const struct replog *replog, const struct peer_view *peer_view)
{
    time_ns connected_since = raft_peer_status(replog->raft, peer_view->id).connected_since;
    if (connected_since == TIME_NS_NEVER) return HEALTH_DOWN;
    return MAX(replog->current.now - MAX(peer_view->health.echoed_at, connected_since) - ECHO_GAP_MAX, 0);
}

/* Updates this member's own statement, except for what depends on the judgment. */
static void monitor_measure(struct replog *replog)
{
    struct health_monitor *monitor = &replog->health;
    time_ns now = replog->current.now, caught_up_at = replog->availability.first_served_at;
    monitor_measure_disk(replog);
    health_window_add(&monitor->lag, now, now - replog->availability.mark_at);
    health_window_add(&monitor->pause, now, monitor->report_timer.is_set ? now - monitor->report_timer.at : 0);

    struct health_statement *own = &monitor->own.statement;
    monitor->own.received_at = now;
    *own =
        (struct health_statement){.is_settled = caught_up_at != 0 && now >= caught_up_at + SETTLING_TIME,
                                  .has_leader = replog->current.leader != 0,
                                  .sheds = replog->current.sheds,
                                  .penalties = leadership_own_penalties(replog),
                                  .against = own->against,
                                  .hanging = monitor_write_age(replog) >= HANGING_TIME ? monitor_write_age(replog) : 0};
    for (enum health_span span = 0; span < HEALTH_SPAN_COUNT; span++) {
        own->disk[span].usual = health_window_figure(&monitor->unshared_disk, span).usual;
        own->disk[span].high = health_window_figure(&monitor->disk, span).high;
        own->lag[span] = health_window_figure(&monitor->lag, span);
        own->pause[span] = health_window_figure(&monitor->pause, span);
        own->load[span] = health_window_highest(&monitor->load, span);
    }
    replog->current.pause = own->pause[HEALTH_SHORT].high;

    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        struct peer_view *peer_view = &replog->peer_views[i];
        if (!monitor_exchanges_with(replog, peer_view->id)) continue;
        health_window_add(&peer_view->health.link, now, monitor_silence(replog, peer_view));
        struct stated_link *link = &own->links[own->link_count++];
        link->id = peer_view->id;
        for (enum health_span span = 0; span < HEALTH_SPAN_COUNT; span++)
            link->time[span] = health_window_figure(&peer_view->health.link, span);
    }
}

/* ---- judging ---- */

static bool monitor_is_fresh(const struct replog *replog, const struct member_health *member)
{
    return member->received_at != 0 && replog->current.now < member->received_at + FRESH_TIME;
}

static void monitor_gather(struct replog *replog, enum health_span span, struct health_report out[static MEMBERS_MAX])
{
    const struct configuration *members = raft_members(replog->raft);
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member_health *member = monitor_member(replog, members->items[i].id);
        const struct health_statement *statement = &member->statement;
        out[i] = (struct health_report){.is_settled = statement->is_settled,
                                        .is_fresh = monitor_is_fresh(replog, member),
                                        .disk = statement->disk[span],
                                        .lag = statement->lag[span],
                                        .pause = statement->pause[span],
                                        .load = statement->load[span]};
        const struct peer_view *peer_view = replog_peer_view(replog, members->items[i].id);
        if (peer_view != NULL) out[i].silence = monitor_silence(replog, peer_view);
        for (uint32_t j = 0; j < members->count; j++)
            out[i].links[j] = (struct health_figure){HEALTH_DOWN, HEALTH_DOWN};
        for (uint32_t j = 0; j < statement->link_count; j++) {
            uint32_t slot = configuration_slot(members, statement->links[j].id);
            if (slot < members->count) out[i].links[slot] = statement->links[j].time[span];
        }
    }
}

/* A member that is down has a verdict, so that it sheds clients if it returns with a bad link. It isn't called slow. */
static bool monitor_is_reported(const struct replog *replog, const struct member_health *member)
{
    return member->verdict.cause != HEALTH_OK && member->received_at > member->slow_since &&
           replog->current.now < member->received_at + RECOVERY_TIME;
}

static void monitor_record_verdict(struct replog *replog, const struct configured_member *entry,
                                   const struct health_verdict *verdict)
{
    struct member_health *member = monitor_member(replog, entry->id);
    time_ns now = replog->current.now;
    if (verdict->cause != HEALTH_OK) {
        if (member->verdict.cause == HEALTH_OK) member->slow_since = now;
        member->verdict = *verdict;
        timer_set(&member->slow_timer, now + RECOVERY_TIME);
        member->has_led |= entry->id == replog->current.leader;
    } else if (!timer_is_running(member->slow_timer, now) || !member->statement.is_settled) {
        if (member->is_logged) logger_info(replog->logger, "a member is no longer slow", "node=%s", entry->node_id);
        member->verdict.cause = HEALTH_OK;
        member->has_led = member->is_logged = false;
        member->logged_holds = 0;
    }
    if (member->is_logged || !monitor_is_reported(replog, member)) return;

    struct buffer text = {0};
    health_describe(entry->node_id, &member->verdict, member->statement.hanging, &text);
    logger_warn(replog->logger, "a member is slow", "node=%s cause=%s what=\"%s\"", entry->node_id,
                health_cause_code(member->verdict.cause), buffer_string(&text));
    buffer_free(&text);
    member->is_logged = true;
}

/* ---- acting ---- */

/* Returns why the leader is slow, or HEALTH_OK. */
static enum health_cause monitor_leader_cause(struct replog *replog)
{
    return monitor_member(replog, replog->current.leader)->verdict.cause;
}

/* Returns how long this member still refrains from replacing the leader. */
static time_ns monitor_pause_left(struct replog *replog)
{
    const struct handover_series *series = &replog->health.series;
    if (series->last_at == 0) return 0;
    uint32_t count = series->counts[monitor_leader_cause(replog)];
    time_ns pause = HANDOVER_PAUSE << (count > 0 ? MIN(count - 1, HANDOVER_DOUBLINGS_MAX) : 0);
    return MAX(series->last_at + pause - replog->current.now, 0);
}

static void monitor_pause_handovers(struct replog *replog)
{
    struct handover_series *series = &replog->health.series;
    CHECK(replog->current.leader != 0);
    series->counts[monitor_leader_cause(replog)]++;
    series->last_at = replog->current.now;
    timer_set(&series->end, replog->current.now + SERIES_GAP);
}

static void monitor_count_handover(struct replog *replog)
{
    CHECK(replog->config.avoids_slow_members);
    replog->health.handover_count++;
    monitor_pause_handovers(replog);
}

static bool monitor_is_opposed(const struct replog *replog)
{
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        const struct member_health *peer = &replog->peer_views[i].health;
        if (monitor_is_fresh(replog, peer) && peer->statement.against == replog->config.raft.self) return true;
    }
    return false;
}

void monitor_lose_leadership(struct replog *replog)
{
    /* A deposed leader pauses like those who deposed it. Otherwise its pause would stay shorter than theirs. */
    enum health_cause cause = monitor_leader_cause(replog);
    if (!health_cause_allows_transfer(cause)) monitor_pause_handovers(replog);

    /* A member that looks well again as a follower can still be too slow to lead. The followers may depose it before it
       has a verdict of its own. */
    bool was_slow = cause != HEALTH_OK || monitor_is_opposed(replog);
    if (was_slow && replog->config.avoids_slow_members) leadership_suspend_priority(replog);
}

static void monitor_set_shedding(struct replog *replog, bool sheds)
{
    sheds &= replog->config.avoids_slow_members;
    if (sheds) timer_set(&replog->health.shedding_timer, replog->current.now + RECOVERY_TIME);
    if (sheds == replog->current.sheds) return;
    replog->current.sheds = sheds;
    if (sheds) PROBE(CLIENTS_SHED);
    logger_info(replog->logger,
                sheds ? "this member is slow, and sheds the clients that have other endpoints"
                      : "this member no longer sheds clients",
                "");
}

static member_set monitor_choose_shedders(struct replog *replog, uint32_t leader, member_set slow)
{
    const struct configuration *members = raft_members(replog->raft);
    member_set present = 0, recently_slow = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member_health *member = monitor_member(replog, members->items[i].id);
        present |= (member_set)monitor_is_fresh(replog, member) << i;
        recently_slow |= (member_set)(member->verdict.cause != HEALTH_OK) << i;
    }
    return health_choose_shedders(members, leader, present, slow, recently_slow);
}

static void monitor_depose_if_agreed(struct replog *replog, struct replog_effects *effects)
{
    struct health_monitor *monitor = &replog->health;
    const struct configuration *members = raft_members(replog->raft);
    member_id leader = replog->current.leader;
    if (leader == 0 || monitor->own.statement.against != leader || monitor_pause_left(replog) > 0) return;

    member_set against = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member_health *member = monitor_member(replog, members->items[i].id);
        against |= (member_set)(monitor_is_fresh(replog, member) && member->statement.against == leader) << i;
    }
    if (!configuration_is_quorum(members, against)) return;

    PROBE(SLOW_LEADER_DEPOSED);
    logger_warn(replog->logger, "a majority finds the leader slow; electing another one", "leader=%016" PRIx64, leader);
    monitor_count_handover(replog);
    monitor->deposed_term = raft_current_term(replog->raft);
    timer_set(&monitor->deposed_timer, replog->current.now + replog->config.raft.election_timeout);
    replog_step_raft(replog, &(struct raft_event){RAFT_DEPOSE, .target = monitor->successor}, effects);
}

static void monitor_yield(struct replog *replog, enum health_cause cause, struct replog_effects *effects)
{
    struct raft_status status = raft_status(replog->raft);
    if (!status.may_serve || status.is_transferring || replog->move_request != 0) return;
    PROBE(LEADER_YIELDED);
    logger_warn(replog->logger,
                cause == HEALTH_OK ? "a link is broken; transferring leadership to a member that reaches more"
                                   : "the disk is much slower than the other members' disks; transferring leadership",
                "member=%016" PRIx64, replog->health.successor);
    leadership_transfer(replog, replog->health.successor, effects);
    monitor_count_handover(replog);
}

static member_id monitor_choose_successor(struct replog *replog, member_set successors)
{
    /* These aren't slow now, but may have been just before. */
    uint8_t tolerated = PENALTY_TIGHT_MEMORY | PENALTY_BEHIND | PENALTY_BAD_LINK | PENALTY_SLOW;
    tolerated |= leadership_penalties(replog, replog->current.leader) & (PENALTY_FULL_MEMORY | PENALTY_FULL_DISK);
    return leadership_choose_successor(replog, successors, tolerated);
}

static void monitor_act(struct replog *replog, uint32_t self, uint32_t leader, const struct health_judgment *judgment,
                        struct replog_effects *effects)
{
    struct health_monitor *monitor = &replog->health;
    enum health_cause cause = judgment->verdicts[leader].cause;
    if (timer_has_expired(monitor->series.end, replog->current.now)) monitor->series = (struct handover_series){0};
    if (judgment->successors != 0) timer_set(&monitor->series.end, replog->current.now + SERIES_GAP);

    monitor->successor = monitor_choose_successor(replog, judgment->successors);
    bool is_my_move =
        health_cause_allows_transfer(cause) ? self == leader : self != leader && !(judgment->slow >> self & 1);
    if (monitor->successor == 0 || !is_my_move) return;

    if (monitor_pause_left(replog) > 0) {
        monitor->own.statement.is_pausing = true;
    } else if (self == leader) {
        monitor_yield(replog, cause, effects);
    } else {
        monitor->own.statement.against = replog->current.leader;
        monitor_depose_if_agreed(replog, effects);
    }
}

/* ---- why nothing moves ---- */

static enum health_hold monitor_leader_hold(const struct replog *replog, enum health_cause cause, member_set successors)
{
    if (cause == HEALTH_OK) return HOLD_WELL_AGAIN;
    if (successors == 0) return HOLD_NO_QUORUM;
    if (replog->health.successor == 0) return HOLD_NO_SUCCESSOR;
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        const struct member_health *peer = &replog->peer_views[i].health;
        if (monitor_is_fresh(replog, peer) && peer->statement.is_pausing) return HOLD_PAUSED;
    }
    return replog->health.own.statement.is_pausing ? HOLD_PAUSED : HOLD_PENDING;
}

/* Logs each reason once while the member is slow. */
static void monitor_record_hold(struct replog *replog, const struct configured_member *entry, enum health_hold hold)
{
    struct member_health *member = monitor_member(replog, entry->id);
    if (!replog->config.avoids_slow_members) hold = HOLD_DISABLED;
    bool stays =
        monitor_is_reported(replog, member) && !member->statement.sheds && !entry->witness && hold != HOLD_WELL_AGAIN;
    if (!stays || hold != member->hold) timer_set(&member->hold_timer, replog->current.now + MOVE_TIME);
    member->hold = hold;
    if (!timer_has_expired(member->hold_timer, replog->current.now) || (member->logged_holds >> hold & 1)) return;

    member->logged_holds |= 1u << member->hold;
    logger_info(replog->logger,
                entry->id == replog->current.leader ? "a slow leader stays" : "a slow member keeps its clients",
                "node=%s reason=\"%s\"", entry->node_id, health_hold_text(member->hold));
}

/* ---- sending and receiving ---- */

/* Returns the padding that loads a link twice as much as the leader's link to this member. */
static uint64_t monitor_padding_bytes(const struct replog *replog, const struct peer_view *peer_view)
{
    if (monitor_silence(replog, peer_view) > ECHO_GAP_MAX) return 0; /* it would only pile up */
    bool is_witness = configuration_is_witness(raft_members(replog->raft), peer_view->id);
    uint64_t bytes_max = replog->config.raft.inflight_bytes_max / (is_witness ? 4 : 1);
    return MIN(MAX(2 * replog->health.leader_bytes, PADDING_BYTES_MIN), bytes_max);
}

/* `loaded` are the peers whose pings get padding. */
static void monitor_send(struct replog *replog, member_set loaded, struct replog_effects *effects)
{
    struct health_monitor *monitor = &replog->health;
    time_ns now = replog->current.now;
    buffer_clear(&monitor->encoded);
    health_statement_encode(&monitor->own.statement, &monitor->encoded);

    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        struct peer_view *peer_view = &replog->peer_views[i];
        if (!monitor_exchanges_with(replog, peer_view->id)) continue;
        struct member_health *peer = &peer_view->health;
        struct peer_message report = {
            .type = PEER_HEALTH,
            .from = replog->config.raft.self,
            .to = peer_view->id,
            .health = {.ping_sent_at = peer->ping_sent_at,
                       .ping_held_for = peer->ping_sent_at != 0 ? now - peer->ping_arrived_at : 0,
                       .report = buffer_bytes(&monitor->encoded)}};
        raft_effects_add_message(&effects->raft, &report);
        peer->ping_sent_at = 0;

        struct peer_message ping = {.type = PEER_PING, .from = report.from, .to = report.to, .ping = {.sent_at = now}};
        if ((loaded & configuration_set_of(raft_members(replog->raft), peer_view->id)) != 0)
            ping.ping.padding_bytes = monitor_padding_bytes(replog, peer_view);
        raft_effects_add_message(&effects->raft, &ping);
    }
    monitor->leader_bytes = 0;
}

/* Judges and acts. Returns the peers whose links must be loaded. */
static member_set monitor_judge(struct replog *replog, struct replog_effects *effects)
{
    const struct configuration *members = raft_members(replog->raft);
    uint32_t self = configuration_slot(members, replog->config.raft.self);
    uint32_t leader = configuration_slot(members, replog->current.leader);
    struct health_report reports[MEMBERS_MAX], long_reports[MEMBERS_MAX];
    struct health_judgment judgment = {0};
    monitor_gather(replog, HEALTH_SHORT, reports);
    monitor_gather(replog, HEALTH_LONG, long_reports);
    if (leader < members->count) judgment = health_judge(members, leader, reports, long_reports);
    for (uint32_t i = 0; i < members->count; i++) {
        monitor_record_verdict(replog, &members->items[i], &judgment.verdicts[i]);
        monitor_member(replog, members->items[i].id)->is_unfit = judgment.unfit >> i & 1;
    }
    if (!timer_is_running(replog->health.deposed_timer, replog->current.now)) replog->health.own.statement.against = 0;
    if (leader >= members->count) return 0;

    if (replog->config.avoids_slow_members) monitor_act(replog, self, leader, &judgment, effects);
    member_set shedders = monitor_choose_shedders(replog, leader, judgment.slow);
    for (uint32_t i = 0; i < members->count; i++) {
        enum health_hold hold = (shedders >> i & 1) || !reports[leader].is_fresh ? HOLD_PENDING : HOLD_NO_QUORUM;
        if (i == leader) hold = monitor_leader_hold(replog, judgment.verdicts[i].cause, judgment.successors);
        monitor_record_hold(replog, &members->items[i], hold);
    }
    if (!replog->config.avoids_slow_members) return 0;

    struct health_statement *own = &replog->health.own.statement;
    for (uint32_t i = 0; i < own->link_count && self == leader; i++)
        own->links[i].must_shed = (shedders & configuration_set_of(members, own->links[i].id)) != 0;

    member_set loaded = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        struct member_health *peer = monitor_member(replog, members->items[i].id);
        bool needs_load = health_link_needs_load(members, leader, reports, self, i, health_window_recent(&peer->link));
        loaded |= (member_set)(needs_load && peer->load_count < PADDED_REPORTS) << i;
        peer->load_count = needs_load ? (peer->load_count + 1) % PADDING_CYCLE_REPORTS : 0;
    }
    return loaded;
}

void monitor_flush(struct replog *replog, struct replog_effects *effects)
{
    struct health_monitor *monitor = &replog->health;
    time_ns now = replog->current.now;
    if (timer_is_running(monitor->report_timer, now) ||
        raft_status(replog->raft).members_version != replog->members_version)
        return;
    if (timer_has_expired(monitor->shedding_timer, now) || replog->current.leader == replog->config.raft.self)
        monitor_set_shedding(replog, false);

    monitor_measure(replog);
    time_ns jitter = (time_ns)(random_mix((uint64_t)now) % (2 * REPORT_JITTER)) - REPORT_JITTER;
    timer_set(&monitor->report_timer, now + REPORT_INTERVAL + jitter);
    if (monitor->own.statement.link_count > 0) monitor_send(replog, monitor_judge(replog, effects), effects);
}

time_ns monitor_deadline(const struct replog *replog)
{
    return replog->health.own.statement.link_count > 0 ? replog->health.report_timer.at : TIME_NS_NEVER;
}

static void monitor_receive_report(struct replog *replog, struct member_health *peer,
                                   const struct peer_message *message, struct replog_effects *effects)
{
    struct health_statement statement;
    if (!health_statement_decode(message->health.report, &statement)) return;
    peer->statement = statement;
    peer->received_at = replog->current.now;

    time_ns connected_since = raft_peer_status(replog->raft, message->from).connected_since, round_trip;
    if (peer_message_round_trip(message, connected_since, replog->current.now, &round_trip)) {
        peer->echoed_at = replog->current.now;
        health_window_add(&peer->link, replog->current.now, round_trip);
    }

    for (uint32_t i = 0; i < statement.link_count && message->from == replog->current.leader; i++) {
        if (statement.links[i].id == replog->config.raft.self)
            monitor_set_shedding(replog, statement.links[i].must_shed && replog->health.own.statement.is_settled);
    }
    if (statement.against != 0) monitor_depose_if_agreed(replog, effects);
}

bool monitor_receive(struct replog *replog, const struct peer_message *message, struct replog_effects *effects)
{
    struct health_monitor *monitor = &replog->health;
    if (message->type == PEER_APPEND || message->type == PEER_SNAPSHOT) {
        monitor->leader_bytes += peer_message_payload_bytes(message);
        return timer_is_running(monitor->deposed_timer, replog->current.now) &&
               message->term == monitor->deposed_term && message->term == raft_current_term(replog->raft);
    }
    if (message->type != PEER_PING && message->type != PEER_HEALTH) return false;

    struct peer_view *peer_view = replog_peer_view(replog, message->from);
    if (peer_view == NULL || !monitor_exchanges_with(replog, message->from)) return true;
    if (message->type == PEER_HEALTH) {
        monitor_receive_report(replog, &peer_view->health, message, effects);
    } else if (peer_view->health.ping_sent_at == 0) {
        peer_view->health.ping_sent_at = message->ping.sent_at;
        peer_view->health.ping_arrived_at = replog->current.now;
    }
    return true;
}

/* ---- for others ---- */

bool monitor_peer_has_leader(const struct replog *replog)
{
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        const struct member_health *peer = &replog->peer_views[i].health;
        if (monitor_is_fresh(replog, peer) && peer->statement.has_leader) return true;
    }
    return false;
}

void replog_slow_members(const struct replog *replog, struct slow_members *out)
{
    const struct health_monitor *monitor = &replog->health;
    *out = (struct slow_members){.handover_count = monitor->handover_count, .write_age = monitor_write_age(replog)};
    for (uint32_t i = 0; i <= replog->peer_view_count; i++) {
        bool is_self = i == replog->peer_view_count;
        const struct member_health *member = is_self ? &monitor->own : &replog->peer_views[i].health;
        member_id id = is_self ? replog->config.raft.self : replog->peer_views[i].id;
        if (!monitor_is_reported(replog, member) || out->count == MEMBERS_MAX) continue;
        out->items[out->count++] =
            (struct slow_member){.id = id,
                                 .verdict = member->verdict,
                                 .hanging = member->statement.hanging,
                                 .lost_leadership = member->has_led && id != replog->current.leader,
                                 .sheds = member->statement.sheds,
                                 .hold = member->hold};
    }
}
