/*
 * Thousands of short random runs of a cluster, event by event. Messages are lost, repeated, delayed and reordered,
 * crashes lose any work in progress, logs are corrupt and wiped, and snapshots are made. The harness checks the cluster
 * all the time. At the end everything is healed. A leader must then be elected, and all members must have the same
 * state.
 *
 * CORACLE_LOG_SEED=N runs that seed alone and prints its trace; CORACLE_LOG_RUNS=N changes the number of runs.
 */
#include <stdio.h>
#include <stdlib.h>

#include "../harness/harness.h"
#include "../quick.h"
#include "../unit.h"

#define RUNS 500
#define OPERATIONS 500
#define TRACE_LINES_SHOWN 80

typedef unsigned long long ull;

struct run {
    struct harness *harness;
    struct random random;
    uint32_t faults;     /* per mille of operations that are faults */
    bool stable_leaders; /* time passes in small steps, so leaders stay longer */
};

struct totals {
    uint64_t applied, elections, installed;
};

static member_id any_member(struct run *run)
{
    return 1 + random_below(&run->random, run->harness->options.count);
}

static struct harness_member *any_up(struct run *run)
{
    struct harness_member *member = &run->harness->members[any_member(run)];
    return member->replog == NULL ? NULL : member;
}

static void request_something(struct run *run)
{
    struct harness_member *member = any_up(run);
    if (member == NULL) return;
    uint32_t key = (uint32_t)random_below(&run->random, HARNESS_KEYS);
    uint64_t choice = random_below(&run->random, 100);
    if (choice < 35) {
        harness_put(run->harness, member->id, key);
    } else if (choice < 42) {
        harness_delete(run->harness, member->id, key);
    } else if (choice < 88) {
        harness_read(run->harness, member->id, key);
    } else {
        harness_want_snapshot(run->harness, member->id);
    }
}

static void pass_time(struct run *run)
{
    struct harness *harness = run->harness;
    time_ns duration = (time_ns)random_below(&run->random, run->stable_leaders ? 150 : 800) * TIME_NS_PER_MS;
    if (random_chance(&run->random, 700)) {
        harness_pass(harness, duration);
    } else {
        harness->now += duration; /* no member runs during this time */
    }
    for (member_id id = 1; id <= harness->options.count; id++) {
        const struct replog *replog = harness->members[id].replog;
        /* Some members are ticked late, as if their processes had been paused. */
        if (replog == NULL || replog_deadline(replog) > harness->now) continue;
        if (random_chance(&run->random, 800)) harness_tick(harness, id);
    }
}

/* ---- faults ---- */

static void disturb_message(struct run *run)
{
    struct harness *harness = run->harness;
    if (harness->network_count == 0) return;
    uint32_t position = (uint32_t)random_below(&run->random, harness->network_count);
    if (random_chance(&run->random, 500)) {
        harness_duplicate(harness, position);
    } else {
        harness_drop(harness, position);
    }
}

/* Corrupts only one disk at a time. Otherwise some entries could be lost on all members. */
static void spoil_disk(struct run *run, const struct harness_member *member)
{
    struct harness *harness = run->harness;
    const struct log_disk *disk = &member->disk;
    if (harness->options.count < 3) return;
    for (member_id id = 1; id <= harness->options.count; id++) {
        if (harness->members[id].disk.recovering || harness->members[id].corrupt) return;
    }
    if (random_chance(&run->random, 400)) {
        harness_disk_wipe(harness, member->id);
    } else if (disk->last_index > disk->snapshot_index) {
        raft_index lost = random_between(&run->random, disk->snapshot_index + 1, disk->last_index);
        harness_disk_corruption(harness, member->id, lost, random_chance(&run->random, 600));
    }
}

static void crash(struct run *run)
{
    struct harness_member *member = any_up(run);
    if (member == NULL) return;
    /* Writes in progress may have reached the disk or not. */
    if (random_chance(&run->random, 300)) harness_complete_save(run->harness, member->id, false);
    if (random_chance(&run->random, 300)) harness_complete_write(run->harness, member->id, false);
    harness_crash(run->harness, member->id, random_chance(&run->random, 600));
    if (random_chance(&run->random, 250)) spoil_disk(run, member);
}

static void change_links(struct run *run)
{
    struct harness *harness = run->harness;
    member_id a = any_member(run), b = any_member(run);
    if (a == b) return;
    switch (random_below(&run->random, 4)) {
    case 0:
        harness_disconnect(harness, a, b);
        break;
    case 1:
        harness_connect(harness, a, b);
        break;
    case 2:
        harness->members[a].cuts[b] = true;
        break;
    default:
        harness->members[a].cuts[b] = false;
        break;
    }
}

static void cause_fault(struct run *run)
{
    struct harness *harness = run->harness;
    member_id id = any_member(run);
    switch (random_below(&run->random, 8)) {
    case 0:
        crash(run);
        break;
    case 1:
    case 2:
        if (harness->members[id].replog == NULL) harness_start(harness, id);
        break;
    case 3:
        change_links(run);
        break;
    case 4: {
        struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_TRANSFER, .target = random_below(&run->random, 4)}};
        if (harness_leader(harness) != 0) harness_step(harness, harness_leader(harness), &event);
        break;
    }
    default:
        disturb_message(run);
        break;
    }
}

/* ---- one operation ---- */

/* Completes some work of a random member. */
static void complete_something(struct run *run)
{
    struct harness *harness = run->harness;
    member_id first = any_member(run);
    bool save_first = random_chance(&run->random, 500);
    bool log_is_gone = random_chance(&run->random, 50);
    for (uint32_t i = 0; i < harness->options.count; i++) {
        member_id id = (first + i) % harness->options.count + 1;
        if (save_first && harness_complete_save(harness, id, true)) return;
        if (harness_complete_write(harness, id, true) || harness_complete_save(harness, id, true)) return;
        if (harness_complete_install(harness, id) || harness_complete_log_read(harness, id, log_is_gone)) return;
        if (!harness->members[id].making.active) continue;
        harness_snapshot_step(harness, id);
        return;
    }
}

static void flush_something(struct run *run)
{
    member_id first = any_member(run);
    for (uint32_t i = 0; i < run->harness->options.count; i++) {
        member_id id = (first + i) % run->harness->options.count + 1;
        if (!run->harness->members[id].touched) continue;
        harness_flush(run->harness, id);
        return;
    }
}

static void operate(struct run *run)
{
    struct harness *harness = run->harness;
    if (random_chance(&run->random, run->faults)) {
        cause_fault(run);
        return;
    }
    uint64_t choice = random_below(&run->random, 100);
    if (choice < 45) {
        /* Mostly in order, as on a connection, but any message may overtake any other. */
        uint32_t first = random_chance(&run->random, 700) ? 1 : harness->network_count;
        if (harness->network_count > 0) harness_deliver(harness, (uint32_t)random_below(&run->random, first));
    } else if (choice < 65) {
        complete_something(run);
    } else if (choice < 77) {
        flush_something(run);
    } else if (choice < 92) {
        request_something(run);
    } else {
        pass_time(run);
    }
}

/* ---- a run ---- */

/* Heals everything, and checks that the cluster serves. */
static void recover(struct run *run)
{
    struct harness *harness = run->harness;
    harness_print(harness, "---- healed ----");
    harness_heal(harness);
    harness_start_all(harness);
    harness_heal(harness);
    harness_run(harness, 6 * HARNESS_ELECTION_TIMEOUT);
    member_id leader = harness_leader(harness);
    if (leader == 0) {
        harness_breach(harness, "no leader was elected");
        return;
    }
    uint64_t last = harness_put(harness, leader, 1);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    if (!harness_is_applied(harness, last)) harness_breach(harness, "the last put was not applied");
    harness_check_end(harness);
    for (member_id id = 1; id <= harness->options.count; id++) {
        const struct raft_status *status = &harness->members[id].status.raft;
        if (status->recovering || status->leader != leader || status->durable_index != status->last_index) {
            harness_breach(harness, "%llu is unhealthy at the end", (ull)id);
        }
    }
    if (harness->open_reads + harness->open_writes > 0) harness_breach(harness, "a request never got a response");
}

static void run_seed(uint64_t seed, struct buffer *trace, struct totals *totals, char problem[512])
{
    struct run run = {0};
    random_seed(&run.random, seed);
    static const uint32_t sizes[] = {1, 2, 3, 3, 3, 3, 4, 5, 5, 5};
    struct harness_options options = {
        .count = sizes[random_below(&run.random, ARRAY_COUNT(sizes))],
        .seed = seed,
        .append_bytes_max = random_between(&run.random, 1, 700),
        .inflight_bytes_max = random_between(&run.random, 1, 1400),
        .write_bytes_max = seed % 2 == 0 ? 200 : 0,
        .cache_bytes_max = random_between(&run.random, 1, 1000),
        .unapplied_bytes_max = random_between(&run.random, 500, 9000),
        .history_bytes_budget = random_between(&run.random, 1000, 100000),
        .snapshot_log_bytes_min = random_between(&run.random, 200, 6000),
        .log_tail = random_below(&run.random, 4),
        .make_snapshots = true,
        .duplicates = true,
    };
    struct harness *harness = run.harness = harness_new(&options);
    harness->trace = trace;
    run.faults = (uint32_t)random_below(&run.random, 4) * 60;
    run.stable_leaders = random_chance(&run.random, 600);
    harness_start_all(harness);
    if (random_chance(&run.random, 800)) harness_run(harness, 2 * HARNESS_ELECTION_TIMEOUT);
    for (int i = 0; i < OPERATIONS && harness->violation[0] == 0; i++) operate(&run);
    if (harness->violation[0] == 0) recover(&run);
    snprintf(problem, sizeof harness->violation, "%s", harness->violation);
    totals->applied += harness->applied;
    totals->elections += harness->checker.elections;
    for (member_id id = 1; id <= options.count; id++) totals->installed += harness->members[id].snapshots_installed;
    harness_free(harness);
}

static void print_end_of_trace(const struct buffer *trace, bool all)
{
    size_t from = trace->size;
    for (int lines = 0; from > 0 && (all || lines <= TRACE_LINES_SHOWN); from--) {
        if (trace->data[from - 1] == '\n') lines++;
    }
    fwrite(trace->data + from, 1, trace->size - from, stderr);
}

static void fail_seed(uint64_t seed)
{
    struct totals totals = {0};
    struct buffer trace = {0};
    char problem[512];
    run_seed(seed, &trace, &totals, problem);
    print_end_of_trace(&trace, getenv("CORACLE_LOG_SEED") != NULL);
    buffer_free(&trace);
    if (problem[0] != 0) fail_msg("CORACLE_LOG_SEED=%llu: %s", (ull)seed, problem);
}

TEST(test_random_runs)
{
    const char *one = getenv("CORACLE_LOG_SEED");
    if (one != NULL) {
        fail_seed(strtoull(one, NULL, 10));
        return;
    }
    const char *runs_text = getenv("CORACLE_LOG_RUNS");
    uint64_t runs = runs_text == NULL ? RUNS / quick_step(5) : strtoull(runs_text, NULL, 10);
    struct totals totals = {0};
    for (uint64_t seed = 1; seed <= runs; seed++) {
        char problem[512];
        run_seed(seed, NULL, &totals, problem);
        if (problem[0] != 0) fail_seed(seed);
    }
    printf("%llu runs: %llu elections, %llu entries applied, %llu snapshots installed\n", (ull)runs,
           (ull)totals.elections, (ull)totals.applied, (ull)totals.installed);
    /* The test proves nothing if too little happens. */
    assert_true(totals.applied > runs * 10);
    assert_true(totals.elections > runs + runs / 2);
    assert_true(totals.installed > runs / 20);
}
