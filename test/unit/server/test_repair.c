/* Files in a simulated cluster are corrupted while the nodes serve, or while a node is down. Everything is repaired,
   and nothing is lost. */
// suite: nightly
#include <stdio.h>
#include <stdlib.h>

#include "../quick.h"
#include "../unit.h"
#include "api/api.h"
#include "base/mem.h"
#include "replog/files/slots.h"
#include "replog/host/member_internal.h"
#include "replog/log/wal_format.h"
#include "test/sim/clients/sim_recover.h"
#include "test/sim/clients/sim_workload.h"
#include "test/sim/ports/sim_corruption.h"
#include "test/sim/sim_cluster.h"

#define STATE "/data/state"
#define LOG "/data/log/"
#define LOG_METADATA "/data/log/metadata"
#define SNAPSHOTS "/data/snapshot/"
#define SNAPSHOT_METADATA "/data/snapshot/metadata"

#define RECOVERY_FINISHED "recovery finished: the log has caught up with the leader"

/* ---- the cluster and its clients ---- */

struct scene {
    struct sim_world world;
    struct sim_net network;
    struct sim_cluster cluster;
    struct sim_workload workload;
    struct sim_log_counts marks;
};

static struct scene *scene;
static uint64_t snapshot_log_bytes = 256 * 1024;

static void begin(uint64_t seed, unsigned node_count, time_ns scrub_interval)
{
    scene = mem_alloc_zero(sizeof *scene);
    sim_world_init(&scene->world, seed);
    sim_net_init(&scene->network, &scene->world);
    struct server_config config;
    server_config_defaults(&config);
    config.member.election_timeout = 300 * TIME_NS_PER_MS;
    config.member.heartbeat_interval = 50 * TIME_NS_PER_MS;
    config.member.segment_bytes = 64 * 1024;
    config.member.snapshot_log_bytes_min = snapshot_log_bytes;
    config.member.cache_bytes_max = 1024;
    config.member.log_tail_bytes = 128 * 1024;
    config.member.scrub_interval = scrub_interval;
    config.member.scrub_bytes_per_second = 64ull * 1024 * 1024;
    sim_cluster_init(&scene->cluster, &scene->world, &scene->network, &config, node_count, &scene->marks);
    struct client_endpoint endpoints[SIM_NODES_MAX];
    for (unsigned i = 0; i < node_count; i++) {
        snprintf(endpoints[i].host, sizeof endpoints[i].host, "node-%u", i + 1);
        endpoints[i].port = SIM_API_PORT;
    }
    struct sim_workload_options load = {.client_count = 4,
                                        .rate = 1000,
                                        .put_weight = 8,
                                        .get_weight = 2,
                                        .delete_weight = 1,
                                        .window_keys = 8,
                                        .operations_per_key = 30,
                                        .value_bytes_max = 2000,
                                        .timeout = 3 * TIME_NS_PER_S};
    sim_workload_init(&scene->workload, &scene->world, &scene->network, &load, endpoints, node_count);
    for (unsigned i = 0; i < node_count; i++) sim_cluster_start(&scene->cluster, i);
}

static void end(void)
{
    sim_cluster_free(&scene->cluster);
    sim_workload_free(&scene->workload);
    sim_net_free(&scene->network);
    sim_world_free(&scene->world);
    mem_free(scene);
}

static struct sim_node *node(unsigned number)
{
    return &scene->cluster.nodes[number];
}

static unsigned count_logged(const char *event)
{
    for (unsigned i = 0; i < scene->marks.count; i++) {
        if (strcmp(scene->marks.entries[i].event, event) == 0) return (unsigned)scene->marks.entries[i].count;
    }
    return 0;
}

static void run_for(time_ns time)
{
    time_ns until = scene->world.now + time;
    while (sim_world_step(&scene->world, until)) {
        if (scene->cluster.checker.violated) fail_msg("%s", scene->cluster.checker.text);
        if (scene->workload.violated) fail_msg("%s", scene->workload.text);
    }
}

static bool run_until(bool (*condition)(void), time_ns limit)
{
    time_ns limit_at = scene->world.now + limit;
    while (scene->world.now < limit_at) {
        if (condition()) return true;
        run_for(20 * TIME_NS_PER_MS);
    }
    return condition();
}

static bool has_leader(void)
{
    return sim_cluster_leader(&scene->cluster) < scene->cluster.node_count;
}

static unsigned leader(void)
{
    assert_true(run_until(has_leader, 30 * TIME_NS_PER_S));
    return sim_cluster_leader(&scene->cluster);
}

static uint64_t wanted_writes;

static bool has_written(void)
{
    return scene->workload.puts_done + scene->workload.deletes_done >= wanted_writes;
}

static bool is_quiet(void)
{
    return sim_workload_is_quiet(&scene->workload);
}

/* Writes until `count` more writes are acknowledged. */
static void write_more(unsigned count)
{
    wanted_writes = scene->workload.puts_done + scene->workload.deletes_done + count;
    sim_workload_run(&scene->workload);
    assert_true(run_until(has_written, 120 * TIME_NS_PER_S));
    sim_workload_quiet(&scene->workload);
    assert_true(run_until(is_quiet, 30 * TIME_NS_PER_S));
}

static bool agrees(void)
{
    struct replog_status first = {0};
    for (unsigned i = 0; i < scene->cluster.node_count; i++) {
        struct replog_status status;
        if (!sim_cluster_status(&scene->cluster, i, &status) || status.recovering) return false;
        if (status.raft.applied != status.raft.last_index) return false;
        if (i == 0) first = status;
        if (status.raft.applied != first.raft.applied || status.apply_hash != first.apply_hash) return false;
    }
    return true;
}

static bool has_read_all(void)
{
    return sim_workload_has_read_all(&scene->workload);
}

static void assert_nothing_is_lost(void)
{
    sim_workload_read_all(&scene->workload);
    assert_true(run_until(has_read_all, 120 * TIME_NS_PER_S));
    sim_workload_quiet(&scene->workload);
    assert_true(run_until(is_quiet, 30 * TIME_NS_PER_S));
    struct sim_verdict verdict;
    sim_history_check(&scene->workload.history, &verdict);
    if (verdict.violated) fail_msg("%s", verdict.text);
    assert_int_equal(verdict.keys_undecided, 0);
}

/* Checks that all nodes run and agree, that none is recovering, and that all acknowledged writes can be read. */
static void assert_healthy(void)
{
    assert_true(run_until(agrees, 60 * TIME_NS_PER_S));
    assert_nothing_is_lost();
}

static void take_down(unsigned number)
{
    node(number)->stay_down = true;
    sim_cluster_crash(&scene->cluster, number, true, 0);
    assert_int_equal(node(number)->state, SIM_NODE_DOWN);
}

/* ---- corruption ---- */

static void flip(unsigned number, const char *path, uint64_t offset)
{
    uint8_t sector[SIM_SECTOR_BYTES];
    struct sim_disk *disk = &node(number)->disk;
    assert_true(sim_corruption_read(disk, path, offset / SIM_SECTOR_BYTES, sector));
    sector[offset % SIM_SECTOR_BYTES] ^= 0x10;
    sim_corruption_write(disk, path, offset / SIM_SECTOR_BYTES, sector, false);
}

static void flip_both_slots(unsigned number, const char *path)
{
    flip(number, path, 100);
    flip(number, path, SLOT_BYTES + 100);
}

struct search {
    const char *end;
    unsigned skip; /* skip this number of matches */
    char path[128];
    unsigned count;
};

static void inspect_file(void *user, const char *path)
{
    struct search *search = user;
    size_t size = strlen(path), end = strlen(search->end);
    if (size < end || strcmp(path + size - end, search->end) != 0) return;
    if (search->count++ == search->skip) snprintf(search->path, sizeof search->path, "%s", path);
}

static const char *find_file(unsigned number, const char *prefix, const char *end, unsigned skip)
{
    static struct search search;
    search = (struct search){.end = end, .skip = skip};
    sim_disk_each_file(&node(number)->disk, prefix, inspect_file, &search);
    assert_true(search.path[0] != 0);
    return search.path;
}

static unsigned count_files(unsigned number, const char *prefix, const char *end)
{
    struct search search = {.end = end, .skip = UINT32_MAX};
    sim_disk_each_file(&node(number)->disk, prefix, inspect_file, &search);
    return search.count;
}

/* Returns the segment that is being written: the last one in use. */
static const char *current_segment(unsigned number)
{
    unsigned used = 0;
    for (unsigned i = 0, count = count_files(number, LOG, ".seg"); i < count; i++) {
        if (sim_checker_segment_begun(&node(number)->disk, find_file(number, LOG, ".seg", i))) used = i;
    }
    return find_file(number, LOG, ".seg", used);
}

/* Returns the first segment that the log needs. Earlier files are kept for later use. */
static const char *oldest_segment(unsigned number)
{
    uint8_t slots[SLOT_COUNT * SLOT_BYTES];
    struct wal_metadata metadata;
    uint64_t generation;
    char corrupt_file[SLOT_CORRUPTION_BYTES];
    size_t size = sim_disk_read_durable(&node(number)->disk, "/data/log/metadata", 0, slots, sizeof slots);
    assert_int_equal(wal_metadata_decode(bytes_of(slots, size), &metadata, &generation, corrupt_file), ERR_OK);
    for (unsigned i = 0;; i++) {
        const char *path = find_file(number, LOG, ".seg", i);
        struct wal_file file;
        assert_true(wal_segment_name_parse(strrchr(path, '/') + 1, &file));
        if (file.number >= metadata.first_segment) return path;
    }
}

enum location {
    STATE_SLOT_0,
    STATE_SLOT_1,
    LOG_METADATA_SLOT,
    SNAPSHOT_METADATA_SLOT,
    OLDEST_SEGMENT,
    CURRENT_SEGMENT,
    SNAPSHOT_BEGIN,
    SNAPSHOT_END,
    SNAPSHOT_UNREADABLE,
    SEGMENT_UNREADABLE,
    LOCATION_COUNT,
    MIDDLE_SEGMENT = LOCATION_COUNT,
    MIDDLE_SEGMENT_UNREADABLE,
};

static void corrupt_file(unsigned number, enum location location)
{
    struct sim_disk *disk = &node(number)->disk;
    const char *path;
    switch (location) {
    case STATE_SLOT_0:
        flip(number, STATE, 77);
        break;
    case STATE_SLOT_1:
        flip(number, STATE, SLOT_BYTES + 4000);
        break;
    case LOG_METADATA_SLOT:
        flip(number, LOG_METADATA, SLOT_BYTES + 30);
        break;
    case SNAPSHOT_METADATA_SLOT:
        flip(number, SNAPSHOT_METADATA, 30);
        break;
    case OLDEST_SEGMENT:
        flip(number, oldest_segment(number), WAL_SEGMENT_HEADER_BYTES + 700);
        break;
    case CURRENT_SEGMENT:
        flip(number, current_segment(number), WAL_SEGMENT_HEADER_BYTES + 60);
        break;
    case SNAPSHOT_BEGIN:
        flip(number, find_file(number, SNAPSHOTS, ".snap", 0), 40);
        break;
    case SNAPSHOT_END:
        path = find_file(number, SNAPSHOTS, ".snap", 0);
        flip(number, path, (sim_corruption_sectors(disk, path) - 2) * SIM_SECTOR_BYTES);
        break;
    case SNAPSHOT_UNREADABLE:
        sim_corruption_make_unreadable(disk, find_file(number, SNAPSHOTS, ".snap", 0), 100);
        break;
    case SEGMENT_UNREADABLE:
        sim_corruption_make_unreadable(disk, oldest_segment(number), 10);
        break;
    case MIDDLE_SEGMENT:
        flip(number, find_file(number, LOG, ".seg", 5), WAL_SEGMENT_HEADER_BYTES + 60);
        break;
    case MIDDLE_SEGMENT_UNREADABLE:
        sim_corruption_make_unreadable(disk, find_file(number, LOG, ".seg", 5),
                                       WAL_SEGMENT_HEADER_BYTES / SIM_SECTOR_BYTES);
        break;
    default:
        fail();
    }
}

/* ---- corruption on running nodes ---- */

/* The scrub finds corruption, and repairs it in place, on a leader or a follower, with or without concurrent writes. A
   later restart finds nothing. */
TEST(test_found_by_the_scrub)
{
    for (enum location location = 0; location < LOCATION_COUNT; location++) {
        for (unsigned variant = location % quick_step(4); variant < 4; variant += quick_step(4)) {
            begin(location * 10 + variant, 3, TIME_NS_PER_S);
            leader();
            write_more(600);
            run_for(2 * TIME_NS_PER_S);
            assert_true(count_logged("snapshot saved") >= 3);
            assert_int_equal(count_logged("repaired corruption"), 0);
            unsigned number = variant & 1 ? leader() : (leader() + 1) % 3;
            corrupt_file(number, location);
            if (variant & 2) write_more(150);
            run_for(4 * TIME_NS_PER_S);
            /* With concurrent writes, the corrupt data may be overwritten or removed before it is read. */
            unsigned repaired = count_logged("repaired corruption");
            assert_in_range(repaired, variant & 2 ? 0 : 1, 1);
            bool file = location >= OLDEST_SEGMENT;
            /* A corrupt segment that was removed is also set aside, instead of being reused. */
            unsigned aside = count_files(number, "/data/", ".damaged-1");
            assert_in_range(aside, file && repaired > 0, file);

            for (unsigned i = 0; i < 3; i++) take_down(i);
            for (unsigned i = 0; i < 3; i++) sim_cluster_start(&scene->cluster, i);
            assert_healthy();
            assert_int_equal(count_logged(RECOVERY_FINISHED), 0); /* no node was recovering */
            assert_int_equal(count_logged("two slots is corrupt"), 0);
            run_for(3 * TIME_NS_PER_S);
            assert_int_equal(count_logged("repaired corruption"), repaired);
            end();
        }
    }
}

/* A single node can't get the data from another one. */
TEST(test_found_by_the_scrub_alone)
{
    for (enum location location = 0; location < LOCATION_COUNT; location++) {
        begin(location, 1, TIME_NS_PER_S);
        write_more(600);
        run_for(2 * TIME_NS_PER_S);
        corrupt_file(0, location);
        run_for(4 * TIME_NS_PER_S);
        assert_int_equal(count_logged("repaired corruption"), 1);
        take_down(0);
        sim_cluster_start(&scene->cluster, 0);
        assert_healthy();
        end();
    }
}

/* The node crashes at any operation after the corruption was found. With the help of the others, nothing is lost. */
TEST(test_a_crash_while_it_is_repaired)
{
    uint64_t iteration = 0;
    for (enum location location = 0; location < LOCATION_COUNT; location++) {
        for (uint64_t at = 1; at <= (location < OLDEST_SEGMENT ? 4 : 36);
             at += location < OLDEST_SEGMENT ? 1 : 1 + at / 2) {
            if (iteration++ % quick_step(9) != 0) continue;
            begin(at, 3, TIME_NS_PER_S);
            leader();
            write_more(600);
            run_for(2 * TIME_NS_PER_S);
            unsigned number = at % 2 ? leader() : (leader() + 1) % 3;
            corrupt_file(number, location);
            sim_checker_corrupt(&scene->cluster.checker, number, 1, true);
            node(number)->disk.crash_at = node(number)->disk.counters.operations + at;
            run_for(4 * TIME_NS_PER_S);
            write_more(100);
            assert_healthy();
            end();
        }
    }
}

/* Without a scrub, the corruption is found when a follower lags: in the entries that are read for it, or in the
   snapshot that it gets. */
TEST(test_found_by_a_follower_that_lags)
{
    static const enum location locations[] = {MIDDLE_SEGMENT, MIDDLE_SEGMENT_UNREADABLE, SNAPSHOT_BEGIN, SNAPSHOT_END,
                                              SNAPSHOT_UNREADABLE};
    for (size_t i = 0; i < ARRAY_COUNT(locations); i++) {
        bool snapshot = locations[i] >= SNAPSHOT_BEGIN && locations[i] <= SNAPSHOT_UNREADABLE;
        snapshot_log_bytes = snapshot ? 256 * 1024 : 64 * 1024 * 1024;
        begin(i, 3, 0);
        unsigned behind = (leader() + 1) % 3;
        write_more(10);
        take_down(behind);
        write_more(600);
        run_for(2 * TIME_NS_PER_S); /* a snapshot in progress would replace the corrupt one */
        if (!snapshot) assert_int_equal(count_logged("snapshot saved"), 0);
        corrupt_file(leader(), locations[i]);
        sim_cluster_start(&scene->cluster, behind);
        run_for(10 * TIME_NS_PER_S);
        assert_int_equal(count_logged("repaired corruption"), 1);
        assert_healthy();
        end();
    }
}

/* ---- corruption while a node is down ---- */

enum loss { LOSS_FLIPPED, LOSS_REMOVED, LOSS_UNREADABLE, LOSS_COUNT };

static void lose(unsigned number, const char *path, enum loss loss)
{
    struct sim_disk *disk = &node(number)->disk;
    if (loss == LOSS_FLIPPED) flip_both_slots(number, path);
    if (loss == LOSS_REMOVED) {
        assert_int_equal(disk_remove(&disk->disk, path), ERR_OK);
        sim_disk_sync_all(disk);
    }
    if (loss == LOSS_UNREADABLE) {
        sim_corruption_make_unreadable(disk, path, 0);
        sim_corruption_make_unreadable(disk, path, SLOT_BYTES / SIM_SECTOR_BYTES);
    }
    sim_checker_corrupt(&scene->cluster.checker, number, 1, true);
}

enum harm { HARM_LAST_SEGMENT, HARM_BLOCK, HARM_LOG_METADATA, HARM_STATE, HARM_SNAPSHOT_AND_METADATA, HARM_COUNT };

/* Starts a cluster, lets it become idle, and returns a follower that is down and has suffered this harm. */
static unsigned begin_with_harmed_follower(enum harm harm)
{
    /* The snapshot comes so early that the log stays complete. So the leader has no reason to send its own. */
    bool has_snapshot = harm == HARM_SNAPSHOT_AND_METADATA;
    snapshot_log_bytes = has_snapshot ? 32 * 1024 : 64 * 1024 * 1024;
    begin(harm, 3, 0);
    unsigned number = (leader() + 1) % 3;
    write_more(5);
    while (has_snapshot && count_files(number, SNAPSHOTS, ".snap") == 0) write_more(1);
    run_for(2 * TIME_NS_PER_S);
    snapshot_log_bytes = 256 * 1024;

    take_down(number);
    if (harm == HARM_LAST_SEGMENT) lose(number, current_segment(number), LOSS_REMOVED);
    if (harm == HARM_BLOCK) corrupt_file(number, CURRENT_SEGMENT);
    if (harm == HARM_LOG_METADATA) lose(number, LOG_METADATA, LOSS_REMOVED);
    if (harm == HARM_STATE) lose(number, STATE, LOSS_REMOVED);
    if (harm == HARM_SNAPSHOT_AND_METADATA) {
        lose(number, find_file(number, SNAPSHOTS, ".snap", 0), LOSS_REMOVED);
        lose(number, SNAPSHOT_METADATA, LOSS_FLIPPED);
    }
    sim_checker_corrupt(&scene->cluster.checker, number, 1, true);
    return number;
}

static bool is_ready(unsigned number)
{
    struct replog_status status;
    return sim_cluster_status(&scene->cluster, number, &status) && api_vote_problem(&status) == NULL;
}

static bool logged_recovery(unsigned number)
{
    (void)number;
    return count_logged(RECOVERY_FINISHED) > 0;
}

static bool logged_repair(unsigned number)
{
    (void)number;
    return count_logged("repaired corruption") > 0;
}

/* Cuts the power of all nodes in the instant of the announcement. The node and one other must then be a majority. */
static void assert_announcement_holds(unsigned number, bool (*has_announced)(unsigned number))
{
    time_ns limit = scene->world.now + 60 * TIME_NS_PER_S;
    while (!has_announced(number)) assert_true(sim_world_step(&scene->world, limit));
    for (unsigned i = 0; i < 3; i++) take_down(i);
    unsigned repairs = count_logged("repaired corruption");

    sim_cluster_start(&scene->cluster, number);
    sim_cluster_start(&scene->cluster, (number + 1) % 3);
    write_more(10);
    assert_false(scene->cluster.checker.nodes[number].was_recovering);

    sim_cluster_start(&scene->cluster, (number + 2) % 3);
    assert_healthy();
    run_for(2 * TIME_NS_PER_S);
    if (has_announced == logged_repair) assert_int_equal(count_logged("repaired corruption"), repairs);
}

TEST(test_a_repair_in_an_idle_cluster_is_saved_before_it_is_announced)
{
    bool (*const announcements[])(unsigned) = {is_ready, logged_recovery, logged_repair};
    for (enum harm harm = 0; harm < HARM_COUNT; harm++) {
        for (size_t i = 0; i < ARRAY_COUNT(announcements); i++) {
            unsigned number = begin_with_harmed_follower(harm);
            sim_cluster_start(&scene->cluster, number);
            assert_announcement_holds(number, announcements[i]);
            end();
        }
    }
}

/* The end of the recovery needs a new segment or a snapshot, for which there is no space at first. */
TEST(test_a_full_disk_delays_the_announcement)
{
    static const enum harm harms[] = {HARM_LOG_METADATA, HARM_SNAPSHOT_AND_METADATA};
    for (size_t i = 0; i < ARRAY_COUNT(harms); i++) {
        unsigned number = begin_with_harmed_follower(harms[i]);
        sim_cluster_start(&scene->cluster, number);
        uint64_t starts = node(number)->starts;
        node(number)->disk.capacity_bytes = 1;
        run_for(20 * TIME_NS_PER_S);

        struct replog_status status;
        assert_true(sim_cluster_status(&scene->cluster, number, &status));
        assert_int_equal(node(number)->starts, starts);
        assert_false(status.raft.recovering);
        assert_false(is_ready(number) || logged_recovery(number) || logged_repair(number));

        node(number)->disk.capacity_bytes = 0;
        assert_announcement_holds(number, is_ready);
        end();
    }
}

TEST(test_a_lost_raft_state)
{
    snapshot_log_bytes = 64 * 1024 * 1024;
    for (enum loss loss = 0; loss < LOSS_COUNT; loss++) {
        for (unsigned number = 0; number < 3; number++) {
            begin(loss * 10 + number, 3, 0);
            leader();
            write_more(200);
            take_down(number);
            lose(number, STATE, loss);
            write_more(50);
            sim_cluster_start(&scene->cluster, number);
            write_more(50);
            assert_healthy();
            assert_int_equal(count_logged(RECOVERY_FINISHED), 1);
            assert_int_equal(count_logged("sending snapshot"), 0); /* the node's log was good */
            /* The node counts as a full member again: with another one down, there is still a quorum. */
            take_down((number + 1) % 3);
            write_more(50);
            sim_cluster_start(&scene->cluster, (number + 1) % 3);
            assert_healthy();
            end();
        }
    }
}

TEST(test_a_lost_raft_state_and_identity)
{
    snapshot_log_bytes = 256 * 1024;
    for (enum loss loss = 0; loss < LOSS_COUNT; loss++) {
        for (unsigned lonely = 0; lonely <= 1; lonely++) {
            begin(loss * 10 + lonely, 3, 0);
            leader();
            write_more(600);
            take_down(0);
            lose(0, STATE, loss);
            lose(0, LOG_METADATA, loss);
            if (lonely) {
                /* With only one other node, it waits. */
                unsigned other = (leader() == 1 ? 2 : 1);
                take_down(other);
                sim_cluster_start(&scene->cluster, 0);
                run_for(10 * TIME_NS_PER_S);
                assert_true(
                    count_logged(
                        "the Raft state was lost; waiting for a majority of the other members to be in a cluster") > 0);
                assert_false(has_leader());
                sim_cluster_start(&scene->cluster, other);
            } else {
                sim_cluster_start(&scene->cluster, 0);
            }
            write_more(50);
            assert_healthy();
            assert_int_equal(count_logged("bootstrapped the cluster"), 3);
            end();
        }
    }
}

/* No node may vote, so there is no leader, and each node logs this. The operator forks one, which has all writes. */
TEST(test_all_lost_their_raft_states)
{
    begin(1, 3, 0);
    leader();
    write_more(200);
    assert_true(run_until(agrees, 10 * TIME_NS_PER_S));
    for (unsigned i = 0; i < 3; i++) take_down(i);
    for (unsigned i = 0; i < 3; i++) lose(i, STATE, LOSS_FLIPPED);
    for (unsigned i = 0; i < 3; i++) sim_cluster_start(&scene->cluster, i);
    run_for(70 * TIME_NS_PER_S);
    assert_false(has_leader());
    assert_true(count_logged(obstacle_sentence(OBSTACLE_DATA_LOST)) >= 6);
    for (unsigned i = 0; i < 3; i++) take_down(i);
    scene->cluster.checker.only_observes = true;
    node(0)->has_force_flag = node(0)->may_fork = true;
    sim_cluster_start(&scene->cluster, 0);
    assert_int_equal(leader(), 0);
    write_more(50);
    assert_nothing_is_lost();
    end();
}

static enum recover_state recover_on(unsigned number)
{
    static struct sim_recover command;
    command.disk = &node(number)->disk;
    command.state_file = STATE;
    sim_recover_start(&command, "node-1,node-2,node-3");
    run_for(10 * TIME_NS_PER_S);
    assert_false(sim_recover_is_running(&command));
    return command.response.state;
}

/* A fork restarts from the files, so it would lose the acknowledged writes that this follower has only in memory. */
TEST(test_the_last_survivor_has_a_full_disk)
{
    begin(1, 3, 0);
    unsigned survivor = (leader() + 1) % 3;
    assert_int_equal(recover_on(survivor), RECOVER_HAS_QUORUM); /* this also creates the mailbox */
    node(survivor)->disk.capacity_bytes = 1;
    struct replog_status status;
    do {
        write_more(1);
        run_for(200 * TIME_NS_PER_MS);
        assert_true(sim_cluster_status(&scene->cluster, survivor, &status));
    } while (status.raft.durable_index == status.raft.last_index);

    take_down((survivor + 1) % 3);
    take_down((survivor + 2) % 3);
    run_for(2 * TIME_NS_PER_S);
    assert_int_equal(recover_on(survivor), RECOVER_NEEDS_SPACE);

    node(survivor)->disk.capacity_bytes = 0;
    scene->cluster.checker.only_observes = true;
    assert_int_equal(recover_on(survivor), RECOVER_FORKING);
    assert_int_equal(leader(), survivor);
    assert_nothing_is_lost();
    end();
}

/* Nodes that have lost even their identities don't bootstrap a new cluster, neither with each other nor with a node
   whose disk is empty. */
TEST(test_all_lost_their_identities)
{
    for (int wiped = 0; wiped <= 1; wiped++) {
        begin(1, 3, 0);
        leader();
        write_more(200);
        for (unsigned i = 0; i < 3; i++) take_down(i);
        for (unsigned i = 0; i < 3; i++) {
            if (wiped && i == 2) {
                sim_disk_wipe(&node(i)->disk);
                sim_checker_corrupt(&scene->cluster.checker, i, 1, true);
                continue;
            }
            lose(i, STATE, LOSS_FLIPPED);
            lose(i, LOG_METADATA, LOSS_FLIPPED);
        }
        for (unsigned i = 0; i < 3; i++) sim_cluster_start(&scene->cluster, i);
        run_for(60 * TIME_NS_PER_S);
        assert_false(has_leader());
        assert_int_equal(count_logged("bootstrapped the cluster"), 3);
        end();
    }
}

TEST(test_a_lost_raft_state_alone)
{
    for (enum loss loss = 0; loss < LOSS_COUNT; loss++) {
        begin(loss, 1, 0);
        write_more(150);
        take_down(0);
        lose(0, STATE, loss);
        sim_cluster_start(&scene->cluster, 0);
        write_more(100);
        assert_healthy();
        end();
    }
}

/* ---- a disk that fails ---- */

/* Lets the next write of the log fail as soon as a snapshot begins. The snapshot's own writes wait. */
static void fail_during_snapshot(void *user, unsigned number, enum logger_level level, const char *event,
                                 const char *fields)
{
    (void)user;
    (void)level;
    (void)fields;
    if (strcmp(event, "creating snapshot") != 0) return;
    node(number)->queue.normal_held_until = scene->world.now + 60 * TIME_NS_PER_S;
    node(number)->may_fail = true;
    node(number)->disk.fail_at = node(number)->disk.counters.operations + 1;
    node(number)->disk.fail_with = ERR_IO;
}

static bool has_failed(void)
{
    return count_logged("stopping after a fatal error") > 0;
}

/* Runs the jobs that are still queued when the node has exited, as os_disk_queue_free does. */
static void finish_jobs(void *user, unsigned number)
{
    (void)user;
    struct sim_disk_queue *queue = &node(number)->queue;
    while (has_failed() && !STAILQ_EMPTY(&queue->normal)) {
        struct disk_job *job = STAILQ_FIRST(&queue->normal);
        STAILQ_REMOVE_HEAD(&queue->normal, in_queue);
        job->run(job, &queue->disk->disk);
        job->done(job);
    }
}

TEST(test_a_failed_node_finishes_no_snapshot)
{
    static const struct sim_cluster_hooks hooks = {.logged = fail_during_snapshot, .iteration_ended = finish_jobs};
    begin(1, 1, 0);
    scene->cluster.hooks = &hooks;
    node(0)->stay_down = true;
    sim_workload_run(&scene->workload);
    assert_true(run_until(has_failed, 120 * TIME_NS_PER_S));
    assert_int_equal(count_files(0, SNAPSHOTS, "metadata"), 0);
    end();
}

/* ---- files that are deleted or replaced while the node runs ---- */

#define DELETION_EVENT "files of this node were deleted or replaced"

static void assert_accepts_no_write(void)
{
    uint64_t acknowledged = scene->workload.puts_done + scene->workload.deletes_done;
    sim_workload_run(&scene->workload);
    run_for(2 * TIME_NS_PER_S);
    sim_workload_quiet(&scene->workload);
    assert_true(run_until(is_quiet, 30 * TIME_NS_PER_S));
    assert_int_equal(scene->workload.puts_done + scene->workload.deletes_done, acknowledged);
}

static bool has_failed_or_noticed(void)
{
    return has_failed() || count_logged(DELETION_EVENT) > 0;
}

/* The node has the only copy, in its memory. It says so, and keeps serving it, but only for reads. */
TEST(test_all_files_are_deleted)
{
    begin(1, 1, TIME_NS_PER_S);
    write_more(100);
    run_for(2 * DELETED_FILES_INTERVAL);
    assert_int_equal(count_logged(DELETION_EVENT), 0);

    sim_checker_corrupt(&scene->cluster.checker, 0, 1, true);
    sim_disk_delete_directory(&node(0)->disk, "/data");
    run_for(3 * DELETED_FILES_INTERVAL);
    assert_int_equal(count_logged(DELETION_EVENT), 1);
    assert_accepts_no_write();
    assert_int_equal(count_files(0, "/data/", ""), 0);
    assert_nothing_is_lost();
    end();
}

/* The WAL needs a new segment before the regular check has run. */
TEST(test_all_files_are_deleted_during_writes)
{
    for (unsigned round = 0; round < 40; round += (unsigned)quick_step(7)) {
        begin(1 + round, 1, 0);
        write_more(100);
        sim_workload_run(&scene->workload);
        run_for((20 + 3 * round) * TIME_NS_PER_MS);

        sim_checker_corrupt(&scene->cluster.checker, 0, 1, true);
        sim_disk_delete_directory(&node(0)->disk, "/data");
        assert_true(run_until(has_failed_or_noticed, 2 * DELETED_FILES_INTERVAL));
        run_for(2 * DELETED_FILES_INTERVAL);
        assert_false(has_failed());
        assert_accepts_no_write();
        assert_nothing_is_lost();
        end();
    }
}

static void delete_log_metadata(unsigned number)
{
    sim_checker_corrupt(&scene->cluster.checker, number, 1, true);
    sim_disk_unlink(&node(number)->disk, LOG_METADATA);
}

/* Whoever leads, and whichever members are affected, reads continue. */
TEST(test_a_majority_lacks_files)
{
    for (unsigned intact = 0; intact <= 3; intact++) {
        begin(1, 3, 0);
        write_more(50);
        run_for(TIME_NS_PER_S);
        for (unsigned i = 0; i < 3; i++) {
            if (i != intact) delete_log_metadata(i);
        }
        run_for(2 * DELETED_FILES_INTERVAL);
        assert_accepts_no_write();
        assert_true(agrees()); /* no rejected write has entered a log */
        assert_nothing_is_lost();
        end();
    }
}

/* It can't even save the new term, and follows all the same. */
TEST(test_a_leader_without_files_hands_over)
{
    begin(1, 3, 0);
    write_more(50);
    run_for(TIME_NS_PER_S);
    unsigned first = leader();
    sim_checker_corrupt(&scene->cluster.checker, first, 1, true);
    sim_disk_delete_directory(&node(first)->disk, "/data");
    run_for(3 * DELETED_FILES_INTERVAL);
    assert_int_not_equal(leader(), first);
    assert_int_equal(sim_node_obstacle(node(first)).reason, OBSTACLE_FILES_DELETED);

    raft_index durable = replog_consensus(sim_node_replog(node(first))).durable_index;
    write_more(500); /* enough for new segments and snapshots */
    assert_healthy();
    assert_int_equal(replog_consensus(sim_node_replog(node(first))).durable_index, durable);
    assert_int_equal(count_files(first, "/data/", ""), 0);
    end();
}

/* One mistake hits all members, which check their files at different times. A handover to a member that hasn't noticed
   yet would make that member exit, with the data in its memory. */
TEST(test_the_leader_stays_if_all_members_lack_files)
{
    for (time_ns delay = 0; delay < DELETED_FILES_INTERVAL; delay += TIME_NS_PER_S) {
        begin(1, 3, 0);
        write_more(50);
        unsigned first = leader();
        for (unsigned i = 1; i < 3; i++) {
            run_for(DELETED_FILES_INTERVAL / 3);
            sim_cluster_crash(&scene->cluster, (first + i) % 3, false, 0);
        }
        run_for(DELETED_FILES_INTERVAL + delay);
        assert_int_equal(leader(), first);

        for (unsigned i = 0; i < 3; i++) {
            sim_checker_corrupt(&scene->cluster.checker, i, 1, true);
            sim_disk_delete_directory(&node(i)->disk, "/data");
        }
        run_for(4 * DELETED_FILES_INTERVAL);
        assert_false(has_failed());
        assert_int_equal(leader(), first);
        for (unsigned i = 0; i < 3; i++) assert_int_equal(sim_node_obstacle(node(i)).reason, OBSTACLE_FILES_DELETED);
        end();
    }
}

/* A cleanup job has deleted the oldest segment on all members. No start needs it, so nothing stops. */
TEST(test_a_segment_that_the_snapshot_covers_is_deleted)
{
    begin(1, 3, 0);
    write_more(500);
    run_for(TIME_NS_PER_S);
    for (unsigned i = 0; i < 3; i++) sim_disk_unlink(&node(i)->disk, oldest_segment(i));
    run_for(2 * DELETED_FILES_INTERVAL);
    assert_int_equal(count_logged("an old WAL segment was deleted; the snapshot has its entries"), 3);
    assert_int_equal(count_logged(DELETION_EVENT), 0);
    write_more(10);

    for (unsigned i = 0; i < 3; i++) sim_cluster_crash(&scene->cluster, i, true, 0);
    assert_healthy();
    end();
}

/* An I/O error proves neither that a file is gone, nor that it is back. */
TEST(test_an_error_in_the_check_changes_nothing)
{
    begin(1, 1, 0);
    write_more(10);
    run_for(TIME_NS_PER_S);
    struct sim_disk *disk = &node(0)->disk;
    for (unsigned is_deleted = 0; is_deleted < 2; is_deleted++) {
        if (is_deleted) delete_log_metadata(0);
        run_for(2 * DELETED_FILES_INTERVAL);
        for (unsigned operation = 1; operation <= 6; operation++) {
            disk->fail_read_at = disk->counters.reads + operation;
            run_for(2 * DELETED_FILES_INTERVAL);
            assert_int_equal(count_logged(DELETION_EVENT), is_deleted);
        }
    }
    end();
}

/* Whichever disk job the deletion interrupts, the member gets everything back from the others at its next start. */
TEST(test_a_directory_is_deleted_during_writes)
{
    static const char *const directories[] = {"/data/log", "/data/snapshot"};
    for (unsigned round = 0; round < 60; round += (unsigned)quick_step(31)) {
        snapshot_log_bytes = 64 * 1024;
        begin(1 + round, 3, 0);
        write_more(100);
        sim_workload_run(&scene->workload);
        run_for((20 + round) * TIME_NS_PER_MS);

        node(0)->may_fail = node(0)->stay_down = true;
        sim_checker_corrupt(&scene->cluster.checker, 0, 1, true);
        sim_disk_delete_directory(&node(0)->disk, directories[round % 2]);
        assert_true(run_until(has_failed_or_noticed, 60 * TIME_NS_PER_S));
        write_more(20);

        sim_cluster_crash(&scene->cluster, 0, false, 0);
        sim_cluster_start(&scene->cluster, 0);
        assert_healthy();
        end();
    }
}

/* Somebody restores another member's files in place. The node exits, rather than write into them. */
TEST(test_the_raft_state_is_replaced)
{
    begin(1, 3, 0);
    write_more(10);
    run_for(TIME_NS_PER_S);
    node(0)->may_fail = node(0)->stay_down = true;
    sim_checker_corrupt(&scene->cluster.checker, 0, 1, true);
    sim_disk_unlink(&node(0)->disk, STATE);
    sim_disk_copy_part(&node(0)->disk, &node(1)->disk, STATE, 0, SLOT_COUNT * SLOT_BYTES);
    sim_disk_sync_all(&node(0)->disk);
    assert_true(run_until(has_failed, 2 * DELETED_FILES_INTERVAL));

    uint8_t files[2][SLOT_COUNT * SLOT_BYTES];
    for (unsigned i = 0; i < 2; i++)
        assert_int_equal(sim_disk_read_durable(&node(i)->disk, STATE, 0, files[i], sizeof files[i]), sizeof files[i]);
    assert_memory_equal(files[0], files[1], sizeof files[0]);
    end();
}
