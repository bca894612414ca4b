/* Starting a member from its files: the raft state exists, is new, or is lost. */
#include "kv/kv.h"
#include "replog/join/membership.h"
#include "replog/recovery/startup_recovery.h"

#include <stdio.h>
#include <stdlib.h>

#include "../unit.h"
#include "base/mem.h"
#include "disk_fixture.h"
#include "replog/log/wal_format.h"
#include "test/sim/ports/sim_keys.h"

#define STATE "/data/state"
#define LOG "/data/log"
#define LOG_METADATA "/data/log/metadata"
#define SNAPSHOTS "/data/snapshot"
#define CLUSTER 0xabcdefull
#define ENTRIES 9

/* ---- one member's files, on a disk fixture ---- */

struct member {
    struct disk_fixture disk_fixture;
    struct loop loop;
    struct random random;
    time_ns wall_clock;
    struct member_config config;
    struct member_ports ports;
    struct raft_state state;
    struct corruption_counts corruption;
    struct startup startup;
    struct replog *replog;
    char text[ERROR_TEXT_BYTES];
    unsigned written;
};

static struct member m;

static time_ns loop_zero(struct loop *loop)
{
    (void)loop;
    return 0;
}

static time_ns loop_clock(struct loop *loop)
{
    (void)loop;
    return m.wall_clock;
}

static void loop_random(struct loop *loop, void *data, size_t size)
{
    (void)loop;
    for (size_t i = 0; i < size; i++) ((uint8_t *)data)[i] = (uint8_t)random_u64(&m.random);
}

static const struct loop_operations loop_operations = {
    .now = loop_zero, .wall_clock = loop_clock, .entropy = loop_random};

static void on_written(void *user, uint64_t number, uint64_t file_bytes)
{
    (void)user;
    (void)number;
    (void)file_bytes;
    m.written++;
}

static void on_full(void *user, bool full)
{
    (void)user;
    (void)full;
}

static void on_failed(void *user, const char *text)
{
    (void)user;
    fail_msg("%s", text);
}

static void on_saved(void *user, uint64_t number)
{
    (void)user;
    (void)number;
}

static const struct wal_callbacks log_handler = {.written = on_written, .full = on_full, .failed = on_failed};
static const struct state_file_handler state_handler = {.saved = on_saved, .failed = on_failed};
static const struct snapshot_store_callbacks snapshot_store_callbacks = {.failed = on_failed};

static void open_files(void)
{
    m.state = (struct raft_state){0};
    m.startup.state_file = state_file_new(STATE, &m.disk_fixture.disk.disk, &m.disk_fixture.queue,
                                          &m.disk_fixture.logger, &state_handler, NULL);
    struct wal_config log = {.directory = LOG,
                             .fill_bytes = 1024 * 1024,
                             .buffer_bytes = WAL_BUFFER_BYTES_MAX,
                             .metadata_file = LOG_METADATA,
                             .identity = &m.state,
                             .segment_bytes = 64 * 1024,
                             .disk = &m.disk_fixture.disk.disk,
                             .queue = &m.disk_fixture.queue,
                             .logger = &m.disk_fixture.logger};
    m.startup.wal = wal_new(&log, &log_handler, NULL);
    struct snapshot_store_config snapshots = {.directory = SNAPSHOTS,
                                              .disk = &m.disk_fixture.disk.disk,
                                              .queue = &m.disk_fixture.queue,
                                              .logger = &m.disk_fixture.logger,
                                              .self = &m.state.member};
    m.startup.snapshots = snapshot_store_new(&snapshots, &snapshot_store_callbacks, NULL);
}

static void close_files(void)
{
    replog_free(m.replog);
    kv_free(m.startup.machine);
    m.startup.machine = NULL;
    m.replog = NULL;
    snapshot_store_free(m.startup.snapshots);
    wal_free(m.startup.wal);
    state_file_free(m.startup.state_file);
}

static void restart(void)
{
    close_files();
    disk_fixture_restart(&m.disk_fixture, true);
    open_files();
}

static void set_up(uint64_t seed, uint32_t member_count)
{
    memset(&m, 0, sizeof m);
    disk_fixture_init(&m.disk_fixture, seed);
    random_seed(&m.random, seed);
    m.loop.operations = &loop_operations;
    m.wall_clock = 1000000 * TIME_NS_PER_S;
    member_config_defaults(&m.config);
    snprintf(m.config.node_id, sizeof m.config.node_id, "node-1");
    m.config.members.count = member_count;
    for (uint32_t i = 0; i < member_count; i++) {
        struct configured_member *member = &m.config.members.items[i];
        char node_id[16];
        snprintf(node_id, sizeof node_id, "node-%u", i + 1);
        configured_member_set_name(member, node_id);
        char host[32];
        snprintf(host, sizeof host, "10.0.0.%u", i + 1);
        member->peer_urls = member_urls_of(host, 6666);
    }
    m.config.log_directory = LOG;
    m.config.log_metadata_file = LOG_METADATA;
    m.config.raft_state_file = STATE;
    m.config.snapshot_directory = SNAPSHOTS;
    m.ports = (struct member_ports){.keys = &sim_keys,
                                    .disk = &m.disk_fixture.disk.disk,
                                    .disk_queue = &m.disk_fixture.queue,
                                    .loop = &m.loop,
                                    .logger = &m.disk_fixture.logger};
    m.startup.config = &m.config;
    m.startup.members = &m.config.members;
    m.startup.ports = &m.ports;
    m.startup.corruption = &m.corruption;
    assert_int_equal(disk_make_directories(m.ports.disk, LOG), ERR_OK);
    assert_int_equal(disk_make_directories(m.ports.disk, SNAPSHOTS), ERR_OK);
    open_files();
}

static void tear_down(void)
{
    close_files();
    disk_fixture_free(&m.disk_fixture);
}

static void write_entries(void)
{
    struct raft_write write = {.number = 1, .first_index = 1, .entry_count = ENTRIES};
    write.entries = mem_alloc(ENTRIES * sizeof *write.entries);
    uint32_t chain = 0;
    for (unsigned i = 0; i < ENTRIES; i++) {
        write.entries[i] = entry_new(ENTRY_EMPTY, 0);
        entry_seal(write.entries[i], i + 1, 6, chain);
        chain = entry_chain(write.entries[i]);
    }
    wal_append(m.startup.wal, &write);
    mem_free(write.entries);
    disk_fixture_run(&m.disk_fixture);
    assert_int_equal(m.written, 1);
}

static enum error load_state(void)
{
    return startup_recover_state(&m.startup, &m.state, m.text);
}

static void load_replog(void)
{
    m.startup.functions = &kv_machine;
    m.startup.machine = kv_new(&(struct kv_config){.quota_bytes = 0}, &logger_none);
    assert_int_equal(startup_recover_log(&m.startup, &m.state, &m.replog, m.text), ERR_OK);
}

static struct replog_status status(void)
{
    struct replog_status out = replog_status(m.replog);
    return out;
}

/* Creates a bootstrapped member whose log has entries of term 6, and returns its raft state. */
static struct raft_state begin(uint64_t seed, uint32_t member_count)
{
    set_up(seed, member_count);
    assert_int_equal(load_state(), ERR_OK);
    assert_int_equal(m.state.cluster_id != 0, member_count == 1);
    if (member_count > 1) m.state.cluster_id = CLUSTER;
    raft_state_record_initial_members(&m.config.members, &m.state);
    assert_int_equal(state_file_save_now(m.startup.state_file, &m.state, m.text), ERR_OK);
    load_replog();
    assert_false(status().raft.recovering);
    m.state.term = 6;
    m.state.vote = 99;
    assert_int_equal(state_file_save_now(m.startup.state_file, &m.state, m.text), ERR_OK);
    write_entries();
    struct raft_state kept = m.state;
    sim_disk_sync_all(&m.disk_fixture.disk);
    restart();
    return kept;
}

enum loss { LOSS_FLIPPED, LOSS_ZEROED, LOSS_UNREADABLE, LOSS_SHORT, LOSS_REMOVED, LOSS_COUNT };

static void lose(const char *path, enum loss loss)
{
    uint8_t zeros[2 * SLOT_BYTES] = {0};
    struct disk_file *file;
    switch (loss) {
    case LOSS_FLIPPED:
        disk_fixture_flip(&m.disk_fixture, path, 60, 1);
        disk_fixture_flip(&m.disk_fixture, path, SLOT_BYTES + 4000, 1);
        break;
    case LOSS_ZEROED:
        disk_fixture_write(&m.disk_fixture, path, 0, zeros, sizeof zeros);
        break;
    case LOSS_UNREADABLE:
        disk_fixture_unreadable(&m.disk_fixture, path, SLOT_BYTES - 1, 2);
        break;
    case LOSS_SHORT:
        assert_int_equal(disk_open(m.ports.disk, path, DISK_WRITE, &file), ERR_OK);
        assert_int_equal(disk_truncate(m.ports.disk, file, 100), ERR_OK);
        disk_close(m.ports.disk, file);
        sim_disk_sync_all(&m.disk_fixture.disk);
        break;
    default:
        disk_fixture_remove(&m.disk_fixture, path);
        break;
    }
}

/* ---- tests ---- */

TEST(test_a_first_start_and_a_second)
{
    set_up(1, 3);
    assert_int_equal(load_state(), ERR_OK);
    struct raft_state first = m.state;
    assert_int_equal(first.cluster_id, 0);
    assert_true(first.bootstrap_nonce != 0 && first.log_id != 0);
    assert_false(first.recovering);
    restart();
    assert_int_equal(load_state(), ERR_OK);
    assert_true(m.state.bootstrap_nonce == first.bootstrap_nonce);
    assert_true(m.state.incarnation > first.incarnation);
    tear_down();
}

/* If the log's metadata exist, the member keeps its log and its identity. But it neither votes nor counts for a
   quorum. */
static void assert_kept(const struct raft_state *before)
{
    assert_true(raft_state_same_identity(&m.state, before));
    assert_true(m.state.recovering);
    assert_int_equal(m.state.no_vote_before_term, 1);
    assert_int_equal(m.state.vote, 0);
    assert_true(m.state.term >= 1);
    assert_true(m.state.incarnation > before->incarnation);
}

/* A member that had lost its votes promised not to vote before a certain term. The promise ends when that term comes.
   Otherwise, later corruption of the log would look like lost votes. */
TEST(test_a_promise_ends_with_its_term)
{
    for (raft_term promised = 5; promised <= 7; promised++) {
        for (int recovering = 0; recovering <= 1; recovering++) {
            begin(promised, 3);
            assert_int_equal(load_state(), ERR_OK);
            assert_int_equal(m.state.term, 6);
            m.state.no_vote_before_term = promised;
            m.state.recovering = recovering;
            assert_int_equal(state_file_save_now(m.startup.state_file, &m.state, m.text), ERR_OK);
            restart();
            assert_int_equal(load_state(), ERR_OK);
            assert_int_equal(m.state.no_vote_before_term, promised > 6 || recovering ? promised : 0);
            tear_down();
        }
    }
}

TEST(test_a_lost_state_leaves_the_log)
{
    for (enum loss loss = 0; loss < LOSS_COUNT; loss++) {
        struct raft_state before = begin(loss, 3);
        m.wall_clock -= (time_ns)(loss % 2) * 500000 * TIME_NS_PER_S; /* a clock that went back has no effect */
        lose(STATE, loss);
        assert_int_equal(load_state(), ERR_OK);
        assert_kept(&before);
        assert_true(disk_fixture_logged(&m.disk_fixture, "the raft state is missing or corrupt"));
        assert_true(disk_fixture_logged(&m.disk_fixture, STATE));
        /* The corrupt file is kept, so that an operator can examine it. */
        assert_int_equal(disk_fixture_count(&m.disk_fixture, "/data", "state.damaged-1"), loss != LOSS_REMOVED);
        disk_fixture_readable(&m.disk_fixture);
        load_replog();
        struct replog_status now = status();
        assert_int_equal(now.raft.last_index, ENTRIES);
        assert_int_equal(now.raft.term, 6);
        assert_true(now.raft.recovering);
        struct raft_state second = m.state;
        restart();
        assert_int_equal(load_state(), ERR_OK);
        assert_kept(&second);
        tear_down();
    }
}

/* A leader's snapshot is saved before the log is reset. If the snapshot is then lost, its entries are missing, although
   the log is complete. */
TEST(test_a_lost_snapshot_reached_beyond_the_log)
{
    static const struct {
        raft_index index;
        raft_term term;
        bool recovering;
    } cases[] = {{20, 6, true}, {ENTRIES + 1, 6, true}, {ENTRIES, 6, false}, {5, 6, false}, {5, 7, true}, {0, 0, true}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        begin(i, 3);
        struct snapshot_metadata metadata = {
            .epoch = 1, .index = cases[i].index, .term = cases[i].term, .size_bytes = 4096, .snapshot_id = 5};
        uint8_t slots[2 * SLOT_BYTES] = {0}; /* index 0: corrupt slots, which don't show how far the snapshot reached */
        for (size_t slot = 0; slot < 2; slot++) {
            if (metadata.index > 0) snapshot_metadata_encode(&metadata, 1, slots + slot * SLOT_BYTES);
        }
        struct disk_file *file;
        assert_int_equal(disk_open(m.ports.disk, SNAPSHOTS "/metadata", DISK_WRITE | DISK_CREATE, &file), ERR_OK);
        disk_close(m.ports.disk, file);
        disk_fixture_write(&m.disk_fixture, SNAPSHOTS "/metadata", 0, slots, sizeof slots);
        sim_disk_sync_all(&m.disk_fixture.disk);
        for (int start = 0; start < 2; start++) {
            assert_int_equal(load_state(), ERR_OK);
            load_replog();
            assert_int_equal(status().raft.last_index, ENTRIES);
            assert_int_equal(status().raft.recovering, cases[i].recovering);
            assert_int_equal(m.state.recovering, cases[i].recovering);
            restart(); /* a restart keeps this knowledge */
        }
        tear_down();
    }
}

TEST(test_incarnations_are_unique)
{
    begin(5, 3);
    uint64_t incarnations[6];
    for (unsigned i = 0; i < ARRAY_COUNT(incarnations); i++) {
        if (i % 3 == 0) lose(STATE, LOSS_FLIPPED);
        assert_int_equal(load_state(), ERR_OK);
        load_replog();
        incarnations[i] = m.state.incarnation;
        for (unsigned j = 0; j < i; j++) assert_true(incarnations[j] != incarnations[i]);
        sim_disk_sync_all(&m.disk_fixture.disk);
        restart();
    }
    tear_down();
}

TEST(test_a_crash_during_recovery)
{
    for (enum loss loss = 0; loss < LOSS_COUNT; loss++) {
        if (loss == LOSS_UNREADABLE) continue; /* a new write makes the sector readable again */
        bool crashed = true;
        for (uint64_t at = 1; crashed; at++) {
            struct raft_state before = begin(at, 3);
            lose(STATE, loss);
            m.disk_fixture.disk.crash_at = m.disk_fixture.disk.counters.operations + at;
            enum error error = load_state();
            crashed = m.disk_fixture.disk.dead;
            if (!crashed) assert_int_equal(error, ERR_OK);
            restart();
            assert_int_equal(load_state(), ERR_OK);
            assert_kept(&before);
            load_replog();
            assert_int_equal(status().raft.last_index, ENTRIES);
            assert_true(status().raft.recovering);
            tear_down();
        }
    }
}

/* Copies the files of a running member, and of one that has stopped. */
TEST(test_a_copy_of_running_files_catches_up)
{
    for (unsigned stopped = 0; stopped < 2; stopped++) {
        begin(5, 3);
        assert_int_equal(load_state(), ERR_OK); /* records the file's identity */
        m.state.stopped = stopped == 1;
        assert_int_equal(state_file_save_now(m.startup.state_file, &m.state, m.text), ERR_OK);
        uint8_t content[SLOT_COUNT * SLOT_BYTES];
        disk_fixture_read(&m.disk_fixture, STATE, 0, content, sizeof content);
        restart();
        disk_fixture_remove(&m.disk_fixture, STATE);
        struct disk_file *file;
        assert_int_equal(disk_open(&m.disk_fixture.disk.disk, STATE, DISK_WRITE | DISK_CREATE, &file), ERR_OK);
        assert_int_equal(disk_write(&m.disk_fixture.disk.disk, file, 0, content, sizeof content), ERR_OK);
        disk_close(&m.disk_fixture.disk.disk, file);
        for (unsigned start = 0; start < 2; start++) {
            assert_int_equal(load_state(), ERR_OK);
            assert_int_equal(m.state.recovering, stopped == 0);
            assert_int_equal(m.state.no_vote_before_term, stopped == 0);
            restart();
        }
        tear_down();
    }
}

/* A single member has never exchanged votes with others, so nothing is lost. */
TEST(test_alone)
{
    for (enum loss loss = 0; loss < LOSS_COUNT; loss++) {
        struct raft_state before = begin(loss, 1);
        lose(STATE, loss);
        assert_int_equal(load_state(), ERR_OK);
        assert_true(raft_state_same_identity(&m.state, &before));
        assert_false(m.state.recovering);
        assert_true(m.state.incarnation > before.incarnation);
        load_replog();
        assert_false(status().raft.recovering);
        assert_int_equal(status().raft.last_index, ENTRIES);
        assert_int_equal(replog_settings(m.replog)->raft.listen_time,
                         m.config.election_timeout); /* see docs/design/recovery.md */
        assert_int_equal(status().raft.term, 6);     /* from the log; the next term is higher than all earlier ones */
        tear_down();
    }
}

/* The log's metadata list the members that have joined since. */
TEST(test_a_single_node_cluster_that_has_grown)
{
    begin(1, 1);
    assert_int_equal(load_state(), ERR_OK);
    load_replog();
    for (uint32_t i = 2; i <= 3; i++) {
        struct configured_member *added = &m.state.members.items[m.state.members.count++];
        *added = m.state.members.items[0];
        added->id += i;
    }
    wal_save_identity(m.startup.wal);
    disk_fixture_run(&m.disk_fixture);
    restart();
    lose(STATE, LOSS_FLIPPED);
    assert_int_equal(load_state(), ERR_OK);
    assert_int_equal(m.state.members.count, 3);
    assert_true(m.state.recovering);
    tear_down();
}

/* Without the metadata, the log's cluster is unknown. */
static void assert_no_initial_member(void)
{
    assert_int_equal(m.state.cluster_id, 0);
    assert_int_equal(m.state.bootstrap_nonce, 0);
    assert_true(m.state.recovering);
    assert_int_equal(m.state.no_vote_before_term, 1);
    assert_true(m.state.log_id != 0);
    assert_true(m.state.term > 0); /* not a first start, because the log's directory has files */
}

TEST(test_both_are_lost)
{
    for (enum loss loss = 0; loss < LOSS_COUNT; loss++) {
        bool crashed = true;
        for (uint64_t at = 1; crashed; at++) {
            struct raft_state before = begin(at, 3);
            lose(STATE, loss == LOSS_UNREADABLE ? LOSS_ZEROED : loss);
            lose(LOG_METADATA, loss);
            m.disk_fixture.disk.crash_at = m.disk_fixture.disk.counters.operations + at;
            enum error error = load_state();
            crashed = m.disk_fixture.disk.dead;
            if (!crashed) assert_int_equal(error, ERR_OK);
            restart();
            assert_int_equal(load_state(), ERR_OK);
            assert_no_initial_member();
            assert_true(m.state.log_id != before.log_id);
            restart();
            assert_int_equal(load_state(), ERR_OK);
            assert_no_initial_member();
            /* The member has found its cluster. The old log is of no use to the member, but isn't deleted. */
            disk_fixture_readable(&m.disk_fixture);
            m.state.cluster_id = CLUSTER;
            raft_state_record_initial_members(&m.config.members, &m.state);
            load_replog();
            assert_int_equal(status().raft.last_index, 0);
            assert_true(status().raft.recovering);
            assert_true(disk_fixture_exists(&m.disk_fixture, "/data/log/log-0000000000000001.seg"));
            tear_down();
        }
    }
}

TEST(test_both_are_lost_and_there_is_nobody_else)
{
    for (enum loss loss = 0; loss < LOSS_COUNT; loss++) {
        begin(loss, 1);
        lose(STATE, loss == LOSS_UNREADABLE ? LOSS_ZEROED : loss);
        lose(LOG_METADATA, loss);
        uint64_t operations = m.disk_fixture.disk.counters.operations;
        assert_int_equal(load_state(), ERR_CORRUPT_FILE);
        assert_int_equal(m.disk_fixture.disk.counters.operations, operations); /* no file was touched */
        assert_non_null(strstr(m.text, STATE));
        assert_non_null(strstr(m.text, LOG_METADATA));
        tear_down();
    }
}

TEST(test_files_of_another_node)
{
    begin(1, 3);
    lose(STATE, LOSS_FLIPPED);
    snprintf(m.config.node_id, sizeof m.config.node_id, "node-2");
    uint64_t operations = m.disk_fixture.disk.counters.operations;
    assert_int_equal(load_state(), ERR_CONFIG);
    assert_int_equal(m.disk_fixture.disk.counters.operations, operations);
    assert_non_null(strstr(m.text, "node-1"));
    tear_down();
}

/* Otherwise each of the three nodes would continue as a separate cluster. */
TEST(test_single_node_data_with_three_configured_members)
{
    begin(1, 1);
    m.config.members.count = 3;
    assert_int_equal(load_state(), ERR_OK); /* etcd's --initial-cluster has no effect on a node with data */
    restart();
    m.config.names_initial_members = true;
    assert_int_equal(load_state(), ERR_CONFIG);
    assert_non_null(strstr(m.text, "lists 3 members"));
    restart();
    m.config.members.count = 1;
    assert_int_equal(load_state(), ERR_OK);
    tear_down();
}

/* Restoring a backup without a name creates data for the node "default". Hosts get renamed, too. */
TEST(test_a_new_name)
{
    for (uint32_t members = 1; members <= 3; members += 2) {
        struct raft_state before = begin(members, members);
        configured_member_set_name(&m.config.members.items[0], "other");
        snprintf(m.config.node_id, sizeof m.config.node_id, "other");
        assert_int_equal(load_state(), ERR_OK);
        assert_true(m.state.member == before.member && m.state.cluster_id == before.cluster_id);
        assert_string_equal(m.state.node_id, "other");
        tear_down();
    }
}

/* An operator has mixed up the directories of two nodes. */
TEST(test_the_name_of_another_node)
{
    begin(1, 3);
    snprintf(m.config.node_id, sizeof m.config.node_id, "node-2");
    assert_int_equal(load_state(), ERR_CONFIG); /* both are members */
    assert_non_null(strstr(m.text, "belongs to node \"node-1\", not to \"node-2\""));
    restart();
    configured_member_set_name(&m.config.members.items[1], "node-4");
    snprintf(m.config.node_id, sizeof m.config.node_id, "node-4");
    assert_int_equal(load_state(), ERR_CONFIG); /* the settings have both */
    tear_down();

    begin(2, 1); /* a copy, for a node that is to join the original */
    m.config.members.joins = true;
    configured_member_set_name(&m.config.members.items[0], "node-2");
    snprintf(m.config.node_id, sizeof m.config.node_id, "node-2");
    assert_int_equal(load_state(), ERR_CONFIG);
    tear_down();
}

/* A single node must not start empty, and later overwrite what is left of its data. */
TEST(test_only_a_snapshot_is_left)
{
    set_up(1, 1);
    struct disk_file *file;
    assert_int_equal(
        disk_open(m.ports.disk, SNAPSHOTS "/snapshot-0000000000000001.snap", DISK_WRITE | DISK_CREATE, &file), ERR_OK);
    disk_close(m.ports.disk, file);
    assert_int_equal(load_state(), ERR_CORRUPT_FILE);
    assert_false(disk_fixture_exists(&m.disk_fixture, STATE));
    tear_down();
}

/* A read that fails once isn't taken for a missing file, which would cost the member its identity. */
TEST(test_a_read_fails_while_the_state_is_rebuilt)
{
    for (uint64_t read = 1; read <= 6; read++) {
        struct raft_state before = begin(read, 3);
        lose(STATE, LOSS_REMOVED);
        m.disk_fixture.disk.fail_read_at = m.disk_fixture.disk.counters.reads + read;
        if (load_state() != ERR_OK) {
            restart();
            assert_int_equal(load_state(), ERR_OK);
        }
        assert_true(m.state.cluster_id == before.cluster_id && m.state.log_id == before.log_id);
        assert_true(m.state.recovering);
        tear_down();
    }
}
