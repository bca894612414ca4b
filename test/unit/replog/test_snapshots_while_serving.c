/* A member's snapshots: created at one index while it serves, and loaded at startup or installed. */

#include "../harness/harness.h"
#include "../quick.h"
#include "../unit.h"
#include "base/mem.h"
#include "replog/core/dedup.h"
#include "test/sim/checks/sim_check_store.h"

static void end(struct harness *harness)
{
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    harness_check_end(harness);
    assert_string_equal(harness->violation, "");
    harness_free(harness);
}

/* All keys are overwritten and deleted while the snapshot is being written. The file contains the state at the
   beginning. */
TEST(test_the_state_at_its_index)
{
    struct harness_options options = {.count = 3, .seed = 3, .value_bytes = 100000, .log_tail = 1000};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness);
    for (uint32_t key = 0; key < HARNESS_KEYS; key++) harness_put(harness, leader, key);
    harness_stabilize(harness);
    struct harness_member *member = &harness->members[leader];
    struct replog_status at_begin = replog_status(member->replog);
    store_revision revision = store_current_revision(kv_store(member->kv));
    assert_int_equal(harness_snapshot_begin(harness, leader), ERR_OK);
    assert_int_equal(harness_snapshot_begin(harness, leader), ERR_NOT_READY);
    uint32_t slices = 1;
    for (uint32_t key = 0; !harness_snapshot_step(harness, leader); key++, slices++) {
        if (key % 3 == 0) harness_delete(harness, leader, (key * 7 + 1) % HARNESS_KEYS);
        harness_put(harness, leader, (key * 7) % HARNESS_KEYS);
        harness_stabilize(harness);
    }
    assert_true(slices > 5);
    assert_int_equal(member->disk.snapshot_index, at_begin.raft.applied);

    struct kv *loaded_kv = harness_kv(&harness->members[1]);
    struct replog *loaded = replog_new(&member->config, &kv_machine, loaded_kv, &logger_none);
    assert_int_equal(harness_load(loaded, buffer_bytes(&member->disk.snapshot)), ERR_OK);
    assert_int_equal(replog_load_finish(loaded), ERR_OK);
    struct raft_boot boot = {.term = 1};
    replog_boot(loaded, &boot);
    struct replog_status status = replog_status(loaded);
    assert_int_equal(status.raft.applied, at_begin.raft.applied);
    assert_int_equal(store_current_revision(kv_store(loaded_kv)), revision);
    assert_true(status.apply_hash == at_begin.apply_hash);
    store_verify(kv_store(loaded_kv));
    for (uint32_t key = 0; key < HARNESS_KEYS; key++) {
        char text[64];
        const struct store_record *old, *copy;
        harness_key_text(key, text);
        struct bytes name = bytes_of(text, strlen(text));
        enum error error = store_get(kv_store(member->kv), name, revision, &old);
        assert_int_equal(store_get(kv_store(loaded_kv), name, revision, &copy), error);
        if (error != ERR_OK) continue;
        assert_int_equal(store_record_compare_values(old, copy), 0);
    }
    replog_free(loaded);
    kv_free(loaded_kv);
    end(harness);
}

/* A file that is truncated at any byte, or has a changed byte, is rejected. The replog can then be freed. */
TEST(test_a_bad_file_is_rejected)
{
    struct harness_options options = {.count = 1, .seed = 4};
    struct harness *harness = harness_new(&options);
    harness_elect(harness);
    for (uint32_t key = 0; key < 4; key++) harness_put(harness, 1, key);
    harness_stabilize(harness);
    assert_int_equal(harness_snapshot_begin(harness, 1), ERR_OK);
    while (!harness_snapshot_step(harness, 1)) {}
    const struct buffer *file = &harness->members[1].disk.snapshot;
    for (size_t at = 0; at < file->size; at += quick_step(5)) {
        for (int change = 0; change < 2; change++) {
            uint8_t *copy = mem_alloc(file->size);
            memcpy(copy, file->data, file->size);
            if (change == 1) copy[at] ^= (uint8_t)(1u << at % 8);
            struct kv *kv = harness_kv(&harness->members[1]);
            struct replog *loaded = replog_new(&harness->members[1].config, &kv_machine, kv, &logger_none);
            assert_int_not_equal(harness_load(loaded, bytes_of(copy, change == 1 ? file->size : at)), ERR_OK);
            replog_free(loaded);
            kv_free(kv);
            mem_free(copy);
        }
    }
    end(harness);
}

/* A follower that returns after the log was removed gets a snapshot, while writes continue. */
TEST(test_a_follower_far_behind)
{
    struct harness_options options = {.count = 3, .seed = 5, .snapshot_log_bytes_min = 2000, .make_snapshots = true};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), away = harness_follower(harness);
    harness_crash(harness, away, true);
    for (uint32_t i = 0; i < 200; i++) {
        harness_put(harness, leader, i % HARNESS_KEYS);
        harness_run(harness, HARNESS_HEARTBEAT / 10);
    }
    assert_true(harness->members[leader].snapshots_made > 1);
    harness_start(harness, away);
    for (member_id id = 1; id <= 3; id++) {
        if (id != away) harness_connect(harness, away, id);
    }
    for (uint32_t i = 0; i < 50; i++) {
        harness_put(harness, leader, i % HARNESS_KEYS);
        harness_run(harness, HARNESS_HEARTBEAT / 10);
    }
    assert_true(harness->members[away].snapshots_installed > 0);
    end(harness);
}

/* A requested snapshot is created even if little was written. The request completes when the snapshot is saved. */
TEST(test_wanted)
{
    struct harness_options options = {.count = 3, .seed = 6, .make_snapshots = true};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    harness_put(harness, leader, 1);
    harness_stabilize(harness);
    for (int on_leader = 0; on_leader <= 1; on_leader++) {
        member_id id = on_leader == 1 ? leader : follower;
        struct harness_member *member = &harness->members[id];
        harness_put(harness, leader, 2);
        harness_stabilize(harness);
        uint64_t first = harness_want_snapshot(harness, id), second = harness_want_snapshot(harness, id);
        assert_false(harness_request(harness, first)->done);
        harness_stabilize(harness);
        assert_true(harness_request(harness, first)->done && harness_request(harness, second)->done);
        assert_int_equal(harness_request(harness, first)->error, ERR_OK);
        assert_int_equal(member->snapshots_made, 1);
        /* Nothing has changed, so the same snapshot is used at once. */
        uint64_t third = harness_want_snapshot(harness, id);
        harness_stabilize(harness);
        assert_int_equal(harness_request(harness, third)->error, ERR_OK);
        assert_int_equal(harness_request(harness, third)->revision, harness_request(harness, first)->revision);
        assert_int_equal(member->snapshots_made, 1);
    }
    end(harness);
}

TEST(test_wanted_in_vain)
{
    struct harness_options options = {.count = 3, .seed = 7, .requests_max = 3};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness);
    harness_put(harness, leader, 1);
    harness_stabilize(harness);
    /* Making the snapshot fails. */
    uint64_t want = harness_want_snapshot(harness, leader);
    harness_stabilize(harness);
    assert_false(harness_request(harness, want)->done);
    assert_true(harness->members[leader].due);
    assert_int_equal(harness_snapshot_begin(harness, leader), ERR_OK);
    harness_snapshot_fail(harness, leader);
    harness_stabilize(harness);
    assert_int_equal(harness_request(harness, want)->error, ERR_NOT_READY);
    /* On a full disk, the log behind an older snapshot is removed. This doesn't cause another attempt. */
    struct replog_event removed = {REPLOG_RAFT, .raft = {RAFT_LOG_REMOVED, .index = 1}};
    harness_step(harness, leader, &removed);
    harness_stabilize(harness);
    assert_false(harness->members[leader].due);
    /* These requests count toward the limit of pending requests. */
    for (int i = 0; i < 3; i++) harness_want_snapshot(harness, leader);
    harness_stabilize(harness);
    want = harness_want_snapshot(harness, leader);
    harness_flush(harness, leader);
    assert_int_equal(harness_request(harness, want)->error, ERR_OVERLOADED);
    assert_int_equal(harness_snapshot_begin(harness, leader), ERR_OK);
    while (!harness_snapshot_step(harness, leader)) {}
    harness_stabilize(harness);
    /* The snapshot must include all acknowledged writes, and no quorum can confirm this. */
    harness_put(harness, leader, 2);
    harness_isolate(harness, leader);
    want = harness_want_snapshot(harness, leader);
    harness_run(harness, 5 * HARNESS_ELECTION_TIMEOUT);
    assert_true(harness_request(harness, want)->done);
    assert_int_not_equal(harness_request(harness, want)->error, ERR_OK);
    harness_heal(harness);
    harness_run(harness, 5 * HARNESS_ELECTION_TIMEOUT);
    end(harness);
}

/* A member that lost its disk creates no snapshot until it has received the terms of all members. Snapshot requests
   don't block reads. */
TEST(test_wanted_of_a_recovering_member)
{
    struct harness_options options = {.count = 5, .seed = 8, .requests_max = 3};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), wiped = leader % 5 + 1, away = wiped % 5 + 1;
    harness_put(harness, leader, 1);
    harness_stabilize(harness);
    harness_crash(harness, away, true);
    harness_crash(harness, wiped, true);
    harness_disk_wipe(harness, wiped);
    harness_start(harness, wiped);
    harness_run(harness, 5 * HARNESS_ELECTION_TIMEOUT);
    assert_true(harness->members[wiped].status.raft.recovering);
    struct raft_peer_status peers[MEMBERS_MAX];
    for (uint32_t i = replog_peers(harness->members[wiped].replog, peers); i-- > 0;) {
        assert_int_equal(peers[i].awaited, peers[i].id == away);
    }
    for (int i = 0; i < 5; i++) {
        uint64_t want = harness_want_snapshot(harness, wiped);
        harness_stabilize(harness);
        assert_true(harness_request(harness, want)->done);
        assert_int_equal(harness_request(harness, want)->error, ERR_NOT_READY);
    }

    harness_start(harness, away);
    harness_run(harness, 2 * HARNESS_ELECTION_TIMEOUT);
    assert_false(harness->members[wiped].status.raft.recovering);
    uint64_t wants[3];
    for (int i = 0; i < 3; i++) wants[i] = harness_want_snapshot(harness, wiped);
    harness_stabilize(harness);
    uint64_t read = harness_read(harness, wiped, 1);
    harness_stabilize(harness);
    assert_int_equal(harness_request(harness, read)->error, ERR_OK);
    assert_int_equal(harness_snapshot_begin(harness, wiped), ERR_OK);
    while (!harness_snapshot_step(harness, wiped)) {}
    harness_stabilize(harness);
    for (int i = 0; i < 3; i++) assert_int_equal(harness_request(harness, wants[i])->error, ERR_OK);
    end(harness);
}

/* After a restore by an older release, the table of command dedup is full of members of other clusters. */
TEST(test_sessions_of_foreign_members_are_evicted)
{
    struct harness_options options = {.count = 3, .seed = 12};
    struct harness *harness = harness_new(&options);
    harness_elect(harness);
    struct dedup_table dedup;
    dedup_init(&dedup, harness->options.history_bytes_budget);
    for (member_id foreign_member = 101; dedup.count < DEDUP_MEMBERS_MAX; foreign_member++) {
        assert_true(dedup_record(&dedup, foreign_member, 1, 1));
    }
    struct buffer payload = {0};
    dedup_encode(&dedup, &payload);
    dedup_free(&dedup);
    harness_run(harness, HARNESS_HEARTBEAT);
    for (member_id id = 1; id <= 3; id++) {
        assert_int_equal(harness_snapshot_begin(harness, id), ERR_OK);
        while (!harness_snapshot_step(harness, id)) continue;
        harness_crash(harness, id, true);
        struct buffer *file = &harness->members[id].disk.snapshot, copy = {0};
        struct bytes window = buffer_bytes(&payload);
        harness_copy_snapshot(buffer_bytes(file), SNAPSHOT_CHUNK_DEDUP, &window, 1, &copy);
        buffer_free(file);
        *file = copy;
    }
    buffer_free(&payload);
    harness_elect(harness);
    for (uint32_t i = 0; i < 9; i++) {
        uint64_t put = harness_put(harness, 1 + i % 3, i);
        harness_stabilize(harness);
        assert_int_equal(harness_request(harness, put)->error, ERR_OK);
    }
    end(harness);
}

static enum error load_copy(const struct harness_member *member, uint64_t cluster_id, unsigned dedup_chunks)
{
    struct buffer copy = {0};
    harness_copy_snapshot(buffer_bytes(&member->disk.snapshot), SNAPSHOT_CHUNK_DEDUP, NULL, dedup_chunks, &copy);
    struct replog_config config = member->config;
    config.cluster_id = cluster_id;
    struct kv *kv = harness_kv(member);
    struct replog *replog = replog_new(&config, &kv_machine, kv, &logger_none);
    enum error error = harness_load(replog, buffer_bytes(&copy));
    if (error == ERR_OK) error = replog_load_finish(replog);
    replog_free(replog);
    kv_free(kv);
    buffer_free(&copy);
    return error;
}

/* Without its table of duplicates, a member would apply commands that the others drop. */
TEST(test_a_foreign_or_incomplete_snapshot_is_not_loaded)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 1, .seed = 1});
    const struct harness_member *member = &harness->members[harness_elect(harness)];
    assert_int_equal(harness_snapshot_begin(harness, 1), ERR_OK);
    while (!harness_snapshot_step(harness, 1)) continue;
    assert_int_equal(load_copy(member, HARNESS_CLUSTER_ID, 1), ERR_OK);
    assert_int_equal(load_copy(member, HARNESS_CLUSTER_ID + 1, 1), ERR_WRONG_CLUSTER);
    assert_int_equal(load_copy(member, HARNESS_CLUSTER_ID, 0), ERR_CORRUPT_FILE);
    assert_int_equal(load_copy(member, HARNESS_CLUSTER_ID, 2), ERR_CORRUPT_FILE);
    end(harness);
}
