/* harness.c - the members: their steps, effects, starts and crashes, and the passing of time. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "harness_internal.h"

/* Far more than any test needs. The limit stops a self-sustaining message storm. */
#define STABILIZE_ROUNDS_MAX 5000

void harness_breach(struct harness *harness, const char *format, ...)
{
    if (harness->violation[0] != 0) return;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(harness->violation, sizeof harness->violation, format, arguments);
    va_end(arguments);
    harness_print(harness, "BREACH: %s", harness->violation);
}

static void fill_in(struct harness_options *options)
{
    if (options->requests_max == 0) options->requests_max = 1000;
    if (options->request_timeout == 0) options->request_timeout = 2000 * TIME_NS_PER_MS;
    if (options->forward_timeout == 0) options->forward_timeout = 1500 * TIME_NS_PER_MS;
    if (options->snapshot_log_bytes_min == 0) options->snapshot_log_bytes_min = 1 << 20;
    if (options->snapshot_state_percent == 0) options->snapshot_state_percent = 50;
    if (options->append_bytes_max == 0) options->append_bytes_max = 1 << 20;
    if (options->inflight_bytes_max == 0) options->inflight_bytes_max = 4 << 20;
    if (options->write_bytes_max == 0) options->write_bytes_max = 4 << 20;
    if (options->cache_bytes_max == 0) options->cache_bytes_max = 1 << 20;
    if (options->unapplied_bytes_max == 0) options->unapplied_bytes_max = 4 << 20;
    /* Scrubs often, but few keys at a time, so that a scrub is nearly always in progress. */
    if (options->content_scrub.interval == 0) {
        options->content_scrub = (struct content_scrub_limits){.interval = 3, .keys_max = 5, .bytes_max = 64};
    }
    if (options->apply_cost_max == 0) options->apply_cost_max = KV_APPLY_VISITS_MAX;
    if (options->history_bytes_budget == 0) options->history_bytes_budget = KV_HISTORY_BYTES_BUDGET;
}

static void configure(struct harness *harness, struct harness_member *member)
{
    const struct harness_options *options = &harness->options;
    member->config = (struct replog_config){
        .raft = {.self = member->id,
                 .members = &member->initial_members,
                 .election_timeout = HARNESS_ELECTION_TIMEOUT,
                 .heartbeat_interval = HARNESS_HEARTBEAT,
                 .append_bytes_max = options->append_bytes_max,
                 .inflight_bytes_max = options->inflight_bytes_max,
                 .write_bytes_max = options->write_bytes_max,
                 .cache_bytes_max = options->cache_bytes_max,
                 .unapplied_bytes_max = options->unapplied_bytes_max},
        .cluster_id = HARNESS_CLUSTER_ID,
        .snapshot_log_bytes_min = options->snapshot_log_bytes_min,
        .snapshot_state_percent = options->snapshot_state_percent,
        .apply_work_max = options->apply_cost_max,
        .memory_budget = options->history_bytes_budget,
        .requests_max = options->requests_max,
        .request_timeout = options->request_timeout,
        .forward_timeout = options->forward_timeout,
        .learners_max = MEMBERS_MAX,
        .priority_pause = HARNESS_PRIORITY_PAUSE,
        .avoids_slow_members = options->compares_health,
    };
    member->config.raft.witness = member->id == options->witness;
    member->kv_config = (struct kv_config){.content_scrub = options->content_scrub};
    member->logger = (struct harness_logger){.base = {.write = harness_log}, .harness = harness, .id = member->id};
    member->initial_members.release = options->release;
    member->initial_members.count = options->initial_members == 0 ? options->count : options->initial_members;
    for (uint32_t i = 0; i < member->initial_members.count; i++) {
        struct configured_member *named = &member->initial_members.items[i];
        named->id = i + 1;
        named->witness = named->id == options->witness;
        if (i + options->learners >= member->initial_members.count) named->role = MEMBER_LEARNER;
        snprintf(named->node_id, sizeof named->node_id, "node-%u", i + 1);
        char host[16];
        snprintf(host, sizeof host, "host-%u", i + 1);
        named->peer_urls = member_urls_of(host, 1);
    }
}

struct harness *harness_new(const struct harness_options *options)
{
    CHECK(options->count >= 1 && options->count <= VOTERS_MAX);
    struct harness *harness = mem_alloc_zero(sizeof *harness);
    harness->options = *options;
    fill_in(&harness->options);
    harness->now = 1000 * TIME_NS_PER_MS;
    harness->revision = 1;
    sim_world_init(&harness->world, options->seed);
    sim_checker_init(&harness->checker, &harness->world, options->count);
    harness->checker.view = harness_checker_view;
    harness->checker.user = harness;
    for (member_id id = 1; id <= options->count; id++) {
        harness->members[id].id = id;
        configure(harness, &harness->members[id]);
    }
    return harness;
}

void harness_free(struct harness *harness)
{
    if (harness == NULL) return;
    for (member_id id = 1; id <= harness->options.count; id++) {
        struct harness_member *member = &harness->members[id];
        replog_free(member->replog);
        kv_free(member->kv);
        replog_effects_free(&member->effects);
        kv_results_free(&member->responses);
        log_disk_drop_write(&member->write);
        harness_drop_making(member);
        harness_drop_receive(member);
        log_disk_free(&member->disk);
    }
    for (uint32_t i = 0; i < harness->network_count; i++) mem_free(harness->network[i].bytes);
    for (uint64_t number = 1; number <= harness->request_count; number++) {
        kv_outcome_free(harness->requests[number].outcome);
    }
    mem_free(harness->network);
    mem_free(harness->requests);
    sim_checker_free(&harness->checker);
    sim_world_free(&harness->world);
    sim_history_free(&harness->history);
    mem_free(harness);
}

struct harness_member *harness_member(struct harness *harness, member_id id)
{
    CHECK(id >= 1 && id <= harness->options.count);
    return &harness->members[id];
}

struct kv *harness_kv(const struct harness_member *member)
{
    return kv_new(&member->kv_config, &logger_none);
}

static void note_status(struct harness_member *member)
{
    member->status = replog_status(member->replog);
    member->kv_status = kv_status(member->kv);
    member->revision = store_current_revision(kv_store(member->kv));
}

/* ---- steps and their effects ---- */

static void carry_out(struct harness *harness, struct harness_member *member)
{
    struct replog_effects *effects = &member->effects;
    for (uint32_t i = 0; i < effects->raft.message_count; i++)
        harness_send(harness, member, &effects->raft.messages[i]);
    harness_print_disk_work(harness, member);
    if (effects->raft.save.number != 0) {
        CHECK(member->save.number == 0);
        member->save = effects->raft.save;
    }
    harness_begin_write(member);
    for (uint32_t i = 0; i < effects->raft.log_read_count; i++) {
        CHECK(member->log_read_count < HARNESS_LOG_READS_MAX);
        member->log_reads[member->log_read_count++] = effects->raft.log_reads[i];
    }
    for (uint32_t i = 0; i < effects->raft.snapshot_peer_count; i++) {
        harness_send_snapshot(harness, member, effects->raft.snapshot_peers[i]);
    }
    kv_drain_results(member->kv, &member->responses);
    for (uint32_t i = 0; i < member->responses.count; i++) {
        struct kv_result *result = &member->responses.items[i];
        /* Like the server, a client can't complete its read while the store is released (server/awaited_requests.c). */
        bool is_read =
            result->request <= harness->request_count && harness->requests[result->request].kind == HARNESS_READ;
        if (is_read && result->error == ERR_OK && replog_current(member->replog)->released) result->error = ERR_TIMEOUT;
        harness_check_result(harness, member, result);
        if (!harness->options.any_commands) continue;
        harness->requests[result->request].outcome = result->outcome;
        result->outcome = NULL;
    }
    member->due = effects->snapshot_due;
    bool make = member->due && harness->options.make_snapshots && !member->making.active;
    replog_effects_clear(effects);
    if (make) harness_snapshot_begin(harness, member->id);
}

void harness_step(struct harness *harness, member_id id, struct replog_event *event)
{
    struct harness_member *member = harness_member(harness, id);
    if (member->replog == NULL) {
        if (event->type == REPLOG_PROPOSE) entry_unref(event->request.proposal.entry);
        return;
    }
    event->now = harness->now + member->ahead;
    replog_step(member->replog, event, &member->effects);
    replog_check_invariants(member->replog);
    if (!member->tampered) kv_check_invariants(member->kv);
    member->touched = true;
}

void harness_tick(struct harness *harness, member_id id)
{
    struct replog_event event = {.type = REPLOG_TICK};
    harness_step(harness, id, &event);
}

void harness_flush(struct harness *harness, member_id id)
{
    struct harness_member *member = harness_member(harness, id);
    if (member->replog == NULL) return;
    struct replog_event event = {.type = REPLOG_FLUSH};
    harness_step(harness, id, &event);
    member->touched = false;
    struct raft_status old = member->status.raft;
    note_status(member);
    harness_print_changes(harness, member, &old);
    if (old.recovering && !member->status.raft.recovering) member->corrupt = false;
    harness_check_member(harness, member);
    carry_out(harness, member);
}

void harness_flush_all(struct harness *harness)
{
    for (member_id id = 1; id <= harness->options.count; id++) {
        if (harness->members[id].touched) harness_flush(harness, id);
    }
}

void harness_pass(struct harness *harness, time_ns duration)
{
    for (time_ns end = harness->now + duration; harness->now < end;) {
        harness->now = harness->now + HARNESS_HEARTBEAT < end ? harness->now + HARNESS_HEARTBEAT : end;
        for (member_id id = 1; id <= harness->options.count; id++) harness_flush(harness, id);
    }
}

void harness_hurry(struct harness *harness, member_id id, time_ns duration)
{
    for (time_ns left = duration; left > 0; left -= HARNESS_HEARTBEAT) {
        harness_member(harness, id)->ahead += left < HARNESS_HEARTBEAT ? left : HARNESS_HEARTBEAT;
        harness_flush(harness, id);
    }
}

/* ---- starts and crashes ---- */

static void recover(struct harness *harness, struct harness_member *member)
{
    struct log_disk *disk = &member->disk;
    if (disk->snapshot.size > 0) {
        CHECK(harness_load(member->replog, buffer_bytes(&disk->snapshot)) == ERR_OK);
        CHECK(replog_load_finish(member->replog) == ERR_OK);
        /* The member crashed after it had saved a leader's snapshot, and before it reset the log. */
        if (log_disk_term_at(disk, disk->snapshot_index) != disk->snapshot_term) log_disk_restart(disk);
    } else {
        replog_set_machine_number(member->replog, harness->options.history_bytes_budget);
    }
    struct raft_boot boot = {.term = disk->term, .vote = disk->vote, .no_vote_before_term = disk->no_vote_before_term};
    replog_boot(member->replog, &boot);
    uint64_t bytes = 0;
    for (raft_index index = disk->snapshot_index + 1; index <= disk->last_index; index++) {
        struct entry *entry = log_disk_entry(disk, index);
        bytes += entry->record_bytes;
        replog_recover_entry(member->replog, entry_ref(entry));
        /* A real WAL records the commit index only once per batch, so this reports it about as rarely. */
        if (index % 7 != 0) continue;
        replog_recover_commit(member->replog, disk->commit, bytes);
        bytes = 0;
    }
    replog_recover_commit(member->replog, disk->commit, bytes);
    if (!member->corrupt && !disk->recovering) return;
    disk->suspected &= !member->corrupt;
    struct raft_uncertainty uncertainty = {.suspected = disk->suspected};
    if (!disk->recovering) uncertainty = member->uncertainty;
    replog_set_recovering(member->replog, &uncertainty);
    disk->recovering = true;
}

void harness_start(struct harness *harness, member_id id)
{
    struct harness_member *member = harness_member(harness, id);
    CHECK(member->replog == NULL);
    member->incarnation++;
    member->config.incarnation = member->incarnation;
    member->logger.base.level = harness->trace != NULL ? LOGGER_LEVEL_INFO : LOGGER_LEVEL_ERROR;
    member->config.raft.seed = random_mix(harness->options.seed * 1000 + id * 100 + member->incarnation);
    member->kv = harness_kv(member);
    member->replog = replog_new(&member->config, &kv_machine, member->kv, &member->logger.base);
    member->tampered = false;
    recover(harness, member);
    note_status(member);
    const struct raft_status *status = &member->status.raft;
    const char *doubt = "";
    if (status->recovering) doubt = status->no_vote_before_term != 0 ? " wiped" : " recovering";
    if (status->suspected) doubt = " suspected";
    harness_print(harness,
                  "%" PRIu64 " starts, term=%" PRIu64 " vote=%" PRIu64 " log=%" PRIu64 "..%" PRIu64
                  " last_term=%" PRIu64 " commit=%" PRIu64 "%s",
                  id, status->term, status->vote, status->first_index, status->last_index, status->last_term,
                  status->commit, doubt);
    sim_checker_started(&harness->checker, (unsigned)id - 1);
    harness_check_member(harness, member);
    harness_tick(harness, id);
    for (member_id peer = 1; peer <= harness->options.count; peer++) {
        if (peer != id) harness_connect(harness, id, peer);
    }
}

void harness_start_all(struct harness *harness)
{
    for (member_id id = 1; id <= harness->options.count; id++) {
        if (harness->members[id].replog == NULL) harness_start(harness, id);
    }
}

void harness_crash(struct harness *harness, member_id id, bool reset)
{
    struct harness_member *member = harness_member(harness, id);
    if (member->replog == NULL) return;
    harness_print(harness, "%" PRIu64 " crashes%s", id, reset ? "" : ", and no peer notices");
    sim_checker_stopped(&harness->checker, (unsigned)id - 1);
    replog_free(member->replog);
    kv_free(member->kv);
    member->replog = NULL;
    member->kv = NULL;
    replog_effects_clear(&member->effects);
    member->touched = false;
    member->due = false;
    member->save = (struct raft_save){0};
    member->log_read_count = 0;
    log_disk_drop_write(&member->write);
    harness_drop_making(member);
    harness_drop_receive(member);
    harness_lose_requests(harness, id);
    for (member_id peer = 1; peer <= harness->options.count; peer++) {
        member->links[peer] = false;
        if (peer == id) continue;
        harness_drop_between(harness, id, peer);
        if (reset) harness_lose_connection(harness, peer, id, true);
    }
}

void harness_tamper(struct harness *harness, member_id id, unsigned revisions)
{
    struct harness_member *member = harness_member(harness, id);
    struct store *store = (struct store *)kv_store(member->kv);
    for (unsigned i = 0; i < revisions; i++) {
        store_begin(store);
        store_put(store, bytes_of_string("tampered"), bytes_of(NULL, 0), 0, NULL);
        store_end(store);
    }
    member->tampered = true;
}

/* ---- longer runs ---- */

static bool deliver_waiting(struct harness *harness, member_id id)
{
    /* Messages that are sent during this loop wait for the next round. */
    bool any = false;
    uint32_t waiting = harness->network_count, position = 0;
    for (uint32_t i = 0; i < waiting && position < harness->network_count; i++) {
        if (harness->network[position].to == id) {
            harness_deliver(harness, position);
            any = true;
        } else {
            position++;
        }
    }
    return any;
}

static bool busy_round(struct harness *harness)
{
    bool any = false;
    for (member_id id = 1; id <= harness->options.count; id++) {
        struct harness_member *member = &harness->members[id];
        if (member->replog == NULL) continue;
        bool acted = !member->disk_hangs && harness_complete_save(harness, id, true);
        acted = (!member->disk_hangs && harness_complete_write(harness, id, true)) || acted;
        acted = harness_complete_install(harness, id) || acted;
        acted = harness_complete_log_read(harness, id, false) || acted;
        acted = deliver_waiting(harness, id) || acted;
        if (!harness->options.manual_ticks && replog_deadline(member->replog) <= harness->now) {
            harness_tick(harness, id);
            acted = true;
        }
        if (member->making.active && harness->options.make_snapshots &&
            member->making.header.index <= replog_consensus(member->replog).durable_index) {
            harness_snapshot_step(harness, id);
            acted = true;
        }
        acted = acted || member->touched;
        if (member->touched) harness_flush(harness, id);
        any = any || acted;
    }
    return any;
}

void harness_stabilize(struct harness *harness)
{
    harness_flush_all(harness);
    for (int rounds = 0; busy_round(harness); rounds++) {
        if (rounds == STABILIZE_ROUNDS_MAX) {
            harness_breach(harness, "the cluster doesn't stabilize");
            return;
        }
    }
}

void harness_run(struct harness *harness, time_ns duration)
{
    time_ns end = harness->now + duration;
    while (true) {
        harness_stabilize(harness);
        if (harness->violation[0] != 0) return;
        time_ns next = end;
        for (member_id id = 1; id <= harness->options.count; id++) {
            const struct replog *replog = harness->members[id].replog;
            if (replog != NULL && replog_deadline(replog) < next) next = replog_deadline(replog);
        }
        if (next >= end) break;
        if (next > harness->now) harness->now = next;
        for (member_id id = 1; id <= harness->options.count; id++) {
            const struct replog *replog = harness->members[id].replog;
            if (replog != NULL && replog_deadline(replog) <= harness->now) harness_tick(harness, id);
        }
    }
    harness->now = end;
}

member_id harness_leader(const struct harness *harness)
{
    member_id leader = 0;
    raft_term term = 0;
    for (member_id id = 1; id <= harness->options.count; id++) {
        const struct harness_member *member = &harness->members[id];
        const struct raft_status *status = &member->status.raft;
        if (member->replog == NULL || status->role != RAFT_LEADER || status->term <= term) continue;
        leader = id;
        term = status->term;
    }
    return leader;
}

member_id harness_elect(struct harness *harness)
{
    harness_start_all(harness);
    for (int i = 0; i < 200; i++) {
        harness_run(harness, 50 * TIME_NS_PER_MS);
        member_id leader = harness_leader(harness);
        if (leader != 0 && harness->members[leader].status.raft.may_serve) return leader;
    }
    harness_breach(harness, "no leader was elected");
    return 0;
}

member_id harness_follower(const struct harness *harness)
{
    member_id leader = harness_leader(harness);
    for (member_id id = 1; id <= harness->options.count; id++) {
        if (id != leader && harness->members[id].replog != NULL) return id;
    }
    return 0;
}
