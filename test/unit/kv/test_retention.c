/* How long history is kept: by age, by number of revisions, and by budget. A new leader continues the same rule. */

#include "../commands.h"
#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../unit.h"
#include "kv/retention.h"

static const struct store *store_of(const struct harness *harness, member_id id)
{
    return kv_store(harness->members[id].kv);
}

static store_revision compacted(const struct harness *harness)
{
    return store_compacted_revision(store_of(harness, harness_leader(harness)));
}

static store_revision current(const struct harness *harness)
{
    return store_current_revision(store_of(harness, harness_leader(harness)));
}

static void put(struct harness *harness, uint32_t key)
{
    uint64_t number = harness_put(harness, harness_leader(harness), key);
    harness_stabilize(harness);
    requests_assert_done(harness, number, ERR_OK);
}

/* Puts at a steady rate, and stores the newest revision of each second in `newest`. Compaction must follow with a delay
   of at least `age_s`, and at most `late_s` more. Returns the number of compactions. */
static int follow(struct harness *harness, store_revision *newest, int from_s, int to_s, int age_s, int late_s)
{
    int count = 0;
    for (int s = from_s; s < to_s; s++) {
        store_revision before = compacted(harness);
        for (int i = 0; i < 5; i++) {
            put(harness, 1);
            harness_run(harness, TIME_NS_PER_S / 5);
            if (s >= age_s) assert_true(compacted(harness) <= newest[s - age_s + 1]);
        }
        newest[s + 1] = current(harness);
        if (s >= age_s + late_s) assert_true(compacted(harness) >= newest[s - age_s - late_s]);
        count += compacted(harness) != before;
    }
    return count;
}

TEST(test_by_age)
{
    struct harness_options options = {.count = 3, .seed = 41};
    struct harness *harness = harness_new(&options);
    for (member_id id = 1; id <= 3; id++) harness->members[id].kv_config.history_age = 10 * TIME_NS_PER_S;
    static store_revision newest[100];
    member_id first = harness_elect(harness);
    assert_in_range(follow(harness, newest, 0, 35, 10, 11), 2, 3); /* once in each period, as in etcd */
    assert_true(compacted(harness) > 50);

    /* Followers measure the age of revisions, too, so the next leader continues where this one stopped. */
    harness_crash(harness, first, true);
    harness_run(harness, 5 * HARNESS_ELECTION_TIMEOUT);
    assert_int_not_equal(harness_leader(harness), first);
    harness_run(harness, 9 * TIME_NS_PER_S);
    assert_true(compacted(harness) >= newest[33]);

    /* Without changes, the last revision stays readable. */
    harness_run(harness, 30 * TIME_NS_PER_S);
    assert_int_equal(compacted(harness), current(harness));
    assert_int_equal(harness->members[harness_leader(harness)].kv_status.early_compactions, 0);
    harness_start(harness, first);
    requests_end(harness);
}

/* A member that has just started doesn't know the age of its revisions, and treats none as older than its start. */
TEST(test_a_start_makes_nothing_older)
{
    struct harness_options options = {.count = 1, .seed = 42};
    struct harness *harness = harness_new(&options);
    harness->members[1].kv_config.history_age = 10 * TIME_NS_PER_S;
    harness_elect(harness);
    for (int i = 0; i < 10; i++) put(harness, 1);
    harness_run(harness, 5 * TIME_NS_PER_S);
    harness_crash(harness, 1, true);
    harness_elect(harness);
    harness_run(harness, 9 * TIME_NS_PER_S);
    assert_int_equal(compacted(harness), 0);
    harness_run(harness, 14 * TIME_NS_PER_S);
    assert_int_equal(compacted(harness), current(harness));
    requests_end(harness);
}

TEST(test_by_number)
{
    struct harness_options options = {.count = 3, .seed = 43};
    struct harness *harness = harness_new(&options);
    for (member_id id = 1; id <= 3; id++) harness->members[id].kv_config.history_revisions = 20;
    harness_elect(harness);
    for (int i = 0; i < 10; i++) put(harness, 1);
    harness_run(harness, RETENTION_REVISIONS_INTERVAL + TIME_NS_PER_S);
    assert_int_equal(compacted(harness), 0); /* there aren't enough revisions yet */
    for (int i = 0; i < 50; i++) put(harness, 1);
    assert_int_equal(compacted(harness), 0);
    harness_run(harness, RETENTION_REVISIONS_INTERVAL);
    assert_int_equal(compacted(harness), current(harness) - 20);
    requests_end(harness);
}

/* A leader with too many unapplied entries rejects the compaction, and proposes it again as soon as it can. */
TEST(test_a_rejected_compaction_is_repeated)
{
    struct harness_options options = {.count = 1, .seed = 48, .value_bytes = 3000, .unapplied_bytes_max = 1000};
    struct harness *harness = harness_new(&options);
    harness->members[1].kv_config.history_revisions = 20;
    member_id leader = harness_elect(harness);
    for (int i = 0; i < 50; i++) put(harness, 1);
    harness_run(harness, RETENTION_REVISIONS_INTERVAL - TIME_NS_PER_S);
    assert_int_equal(compacted(harness), 0);
    harness->now += 2 * TIME_NS_PER_S;
    harness_put(harness, leader, 1);
    harness_flush(harness, leader);
    assert_int_equal(compacted(harness), 0);
    harness_run(harness, TIME_NS_PER_S);
    assert_int_equal(compacted(harness), current(harness) - 20);
    requests_end(harness);
}

/* Without a configured rule, little history is kept at any age, and much history is halved whenever it has doubled. */
TEST(test_by_itself)
{
    enum { VALUE_BYTES = 10000, LIMIT = 256 * VALUE_BYTES };
    struct harness_options options = {
        .count = 1, .seed = 44, .value_bytes = VALUE_BYTES, .history_bytes_budget = LIMIT};
    struct harness *harness = harness_new(&options);
    harness_elect(harness);
    uint32_t enough = LIMIT / RETENTION_LARGE_SHARE / VALUE_BYTES + 2;
    for (uint32_t i = 0; i < enough - 4; i++) put(harness, 1);
    store_revision old = current(harness);
    harness_run(harness, 2 * RETENTION_AGE_DEFAULT);
    assert_int_equal(compacted(harness), 0);
    for (uint32_t i = 0; i < 4; i++) put(harness, 1);
    assert_in_range(compacted(harness), enough / 2 - 2, enough / 2 + 2);

    /* The last twelve minutes stay, however large they are. */
    for (uint32_t i = 0; i < 2 * enough; i++) put(harness, 1);
    harness_run(harness, RETENTION_AGE_DEFAULT - 20 * TIME_NS_PER_S);
    assert_int_equal(compacted(harness), old);

    /* One compaction follows. What it leaves is large and old, but hasn't doubled. */
    harness_run(harness, 60 * TIME_NS_PER_S);
    store_revision last = compacted(harness);
    assert_in_range(last, old + 1, current(harness) - enough);
    for (uint32_t i = 0; i < 10; i++) put(harness, 1);
    harness_run(harness, 2 * RETENTION_AGE_DEFAULT);
    assert_int_equal(compacted(harness), last);
    assert_int_equal(harness->members[1].kv_status.early_compactions, 0);
    requests_end(harness);
}

static enum error compact(struct harness *harness, member_id id, store_revision revision)
{
    uint64_t number = harness_command(harness, id, command_compact(revision));
    harness_stabilize(harness);
    assert_true(requests_done(harness, number));
    return harness_request(harness, number)->error;
}

/* Starts a cluster, and writes until it has compacted by itself. */
static struct harness *start_and_exceed_the_budget(void)
{
    struct harness *harness = harness_new(&(struct harness_options){
        .count = 3, .any_commands = true, .value_bytes = 1000, .history_bytes_budget = 10000});
    harness_elect(harness);
    for (int i = 0; i < 30; i++) put(harness, 1);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_true(compacted(harness) > 10);
    return harness;
}

static void restart_from_snapshots(struct harness *harness)
{
    for (member_id id = 1; id <= 3; id++) {
        assert_int_equal(harness_snapshot_begin(harness, id), ERR_OK);
        while (!harness_snapshot_step(harness, id)) continue;
    }
    for (member_id id = 1; id <= 3; id++) harness_crash(harness, id, true);
    harness_elect(harness);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
}

TEST(test_only_a_requested_compaction_fails_another)
{
    struct harness *harness = start_and_exceed_the_budget();
    store_revision own = compacted(harness);
    assert_int_equal(compact(harness, 1, 5), ERR_OK);
    assert_int_equal(compact(harness, 2, 5), ERR_COMPACTED);
    assert_int_equal(compact(harness, 3, 4), ERR_COMPACTED);
    assert_int_equal(compact(harness, 1, current(harness) + 1), ERR_FUTURE_REVISION);

    restart_from_snapshots(harness);
    assert_int_equal(compact(harness, 2, 5), ERR_COMPACTED);
    assert_int_equal(compact(harness, 2, 6), ERR_OK);

    for (member_id id = 1; id <= 3; id++) {
        if (id != harness_leader(harness))
            harness_step(harness, id, &(struct replog_event){.type = REPLOG_DISK_FULL, .full = true});
    }
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(compact(harness, 3, own), ERR_OK);
    assert_int_equal(compact(harness, 1, own), ERR_COMPACTED);
    assert_int_equal(compacted(harness), own);
    requests_end(harness);
}

/* etcd makes this compaction, too. */
TEST(test_a_configured_compaction_counts_as_requested)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 1, .any_commands = true});
    harness->members[1].kv_config.history_revisions = 20;
    harness_elect(harness);
    for (int i = 0; i < 30; i++) put(harness, 1);
    harness_run(harness, RETENTION_REVISIONS_INTERVAL + TIME_NS_PER_S);
    assert_int_equal(compact(harness, 1, current(harness) - 20), ERR_COMPACTED);
    requests_end(harness);
}

static void assert_budget(struct harness *harness, uint64_t bytes)
{
    harness_run(harness, 2 * TIME_NS_PER_S);
    for (member_id id = 1; id <= harness->options.count; id++) {
        if (harness->members[id].replog != NULL) {
            assert_int_equal(harness->members[id].kv_status.history_bytes_budget, bytes);
        }
    }
}

TEST(test_the_smallest_member_budget_applies)
{
    struct harness_options options = {.count = 3, .seed = 45};
    struct harness *harness = harness_new(&options);
    for (member_id id = 1; id <= 3; id++) harness->members[id].config.memory_budget = 10000 * id;
    harness->members[2].config.memory_budget =
        0; /* an older release reports no budget, and wouldn't understand the command */
    harness_elect(harness);
    assert_budget(harness, KV_HISTORY_BYTES_BUDGET);

    harness_crash(harness, 2, true);
    harness->members[2].config.memory_budget = 20000;
    assert_budget(harness, KV_HISTORY_BYTES_BUDGET); /* the member may still come back with its old version */
    harness_start(harness, 2);
    assert_budget(harness, 10000);

    /* The budget stays while the member with the smallest budget is down, under any leader. It grows when that member
       reports a larger one. */
    harness_crash(harness, 1, true);
    harness_run(harness, 5 * HARNESS_ELECTION_TIMEOUT);
    assert_budget(harness, 10000);
    harness->members[1].config.memory_budget = 50000;
    harness_start(harness, 1);
    assert_budget(harness, 20000);
    /* The command isn't proposed repeatedly. */
    raft_index last = harness->members[1].status.raft.last_index;
    harness_run(harness, 10 * TIME_NS_PER_S);
    assert_int_equal(harness->members[1].status.raft.last_index, last);
    requests_end(harness);
}

TEST(test_the_budget_cuts_in)
{
    enum { VALUE_BYTES = 1000, BUDGET = 50000 };
    struct harness_options options = {
        .count = 3, .seed = 46, .value_bytes = VALUE_BYTES, .history_bytes_budget = BUDGET};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness);
    for (int i = 0; i < 40; i++) put(harness, 1);
    assert_int_equal(compacted(harness), 0);
    for (int i = 0; i < 200; i++) {
        put(harness, 1);
        /* The newest history stays, and uses most of the budget. */
        if (i > 20)
            assert_in_range(store_history_bytes(store_of(harness, leader)), BUDGET * 3 / 4, BUDGET + 2 * VALUE_BYTES);
    }
    assert_in_range(harness->members[leader].kv_status.early_compactions, 10, 50);
    requests_end(harness);
}

/* The quota limits live data. History is compacted to make space, and doesn't stop writes. */
TEST(test_history_is_compacted_to_make_space)
{
    enum { VALUE_BYTES = 1000, QUOTA = 100000 };
    struct harness_options options = {.count = 3, .seed = 47, .value_bytes = VALUE_BYTES};
    struct harness *harness = harness_new(&options);
    for (member_id id = 1; id <= 3; id++) harness->members[id].kv_config.quota_bytes = QUOTA;
    member_id leader = harness_elect(harness);
    for (uint32_t i = 0; i < 500; i++) {
        put(harness, i % HARNESS_KEYS);
        assert_true(store_used_bytes(store_of(harness, leader)) <= QUOTA);
    }
    assert_false(alarms_any(kv_alarms(harness->members[leader].kv), ALARM_NO_SPACE));
    assert_true(store_history_bytes(store_of(harness, leader)) > QUOTA / 3);
    requests_end(harness);
}

static void set_disk(struct harness *harness, member_id id, uint64_t state_bytes_max)
{
    harness_step(harness, id, &(struct replog_event){.type = REPLOG_DISK_FULL, .state_bytes_max = state_bytes_max});
}

/* One follower has the small disk, and all of the history is seconds old. */
TEST(test_the_smallest_disk_limits_the_history)
{
    enum { VALUE_BYTES = 100000, DISK = 60 * VALUE_BYTES };
    struct harness *harness =
        harness_new(&(struct harness_options){.count = 3, .seed = 49, .value_bytes = VALUE_BYTES});
    member_id leader = harness_elect(harness), small = harness_follower(harness);
    set_disk(harness, leader, 100 * DISK);
    set_disk(harness, small, DISK);
    for (int i = 0; i < 60; i++) {
        put(harness, 1);
        harness_run(harness, HARNESS_HEARTBEAT);
        if (i > 30)
            assert_in_range(store_history_bytes(store_of(harness, small)), DISK * 2 / 5, DISK / 2 + VALUE_BYTES);
    }
    assert_in_range(harness->members[small].kv_status.early_compactions, 5, 10);
    assert_int_equal(harness->members[small].kv_status.early_bound, HISTORY_BOUND_DISK);
    assert_int_equal(harness->members[leader].kv_status.early_compactions, 0);

    /* Once the history is old enough, reaching the limit halves it. */
    set_disk(harness, small, DISK + 4 * VALUE_BYTES);
    harness_run(harness, RETENTION_AGE_DEFAULT + 30 * TIME_NS_PER_S);
    for (store_revision before = compacted(harness); compacted(harness) == before;) {
        put(harness, 1);
        harness_run(harness, HARNESS_HEARTBEAT);
    }
    assert_in_range(store_history_bytes(store_of(harness, small)), DISK / 5, DISK * 3 / 10);
    requests_end(harness);
}

/* Another program fills the disks of the followers, one after the other. */
TEST(test_a_full_disk_limits_the_history_only_if_the_quorum_needs_it)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .seed = 51, .value_bytes = 100000});
    member_id leader = harness_elect(harness), first = harness_follower(harness), second = 6 - leader - first;
    struct replog_event full = {.type = REPLOG_DISK_FULL, .full = true, .state_bytes_max = 1};
    harness_step(harness, first, &full);
    for (int i = 0; i < 30; i++) put(harness, 1);
    harness_run(harness, 5 * HARNESS_HEARTBEAT);
    assert_int_equal(compacted(harness), 0);

    harness_step(harness, second, &full);
    harness_run(harness, 5 * HARNESS_HEARTBEAT);
    assert_int_not_equal(compacted(harness), 0);
    requests_end(harness);
}

TEST(test_a_disk_without_space_leaves_a_small_history_alone)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 1, .seed = 50, .value_bytes = 1000});
    set_disk(harness, harness_elect(harness), 1);
    for (int i = 0; i < 50; i++) put(harness, 1);
    assert_int_equal(compacted(harness), 0);
    requests_end(harness);
}
