/* The invariant checker, with fake nodes. For each rule, one case obeys it and one breaks it. */
#include "test/sim/checks/sim_checker.h"

#include "../unit.h"
#include "base/mem.h"
#include "base/release.h"
#include "replog/files/raft_state.h"
#include "replog/files/snapshot_format.h"

enum { NODES = 3, ENTRIES_MAX = 64 };

struct fake_entry {
    raft_term term;
    uint32_t chain;
};

struct fake_node {
    bool up;
    raft_index in_memory; /* the first index that is in memory */
    struct fake_entry log[ENTRIES_MAX];
    struct replog_status status;
    struct sim_disk disk;
};

static struct fixture {
    struct sim_world world;
    struct sim_checker checker;
    struct fake_node nodes[NODES];
    struct configuration members;
} f;

static bool fake_status(void *user, unsigned node, struct replog_status *out)
{
    (void)user;
    *out = f.nodes[node].status;
    return f.nodes[node].up;
}

static bool fake_entry(void *user, unsigned node, raft_index index, raft_term *term, uint32_t *chain)
{
    (void)user;
    const struct fake_node *fake = &f.nodes[node];
    if (index > fake->status.raft.last_index || index + 1 < fake->in_memory) return false;
    *term = fake->log[index].term;
    *chain = fake->log[index].chain;
    return true;
}

static uint32_t fake_applied_chain(void *user, unsigned node)
{
    (void)user;
    return f.nodes[node].log[f.nodes[node].status.raft.applied].chain;
}

static const struct configuration *fake_members(void *user, unsigned node)
{
    (void)user;
    (void)node;
    return &f.members;
}

static const struct sim_disk *fake_disk(void *user, unsigned node)
{
    (void)user;
    return &f.nodes[node].disk;
}

static void check_node(unsigned node)
{
    sim_checker_check(&f.checker, node - 1);
}

static struct raft_status *raft_of(unsigned node)
{
    return &f.nodes[node - 1].status.raft;
}

/* Creates three followers in term 1, with empty logs. */
static void begin(void)
{
    memset(&f, 0, sizeof f);
    sim_world_init(&f.world, 1);
    sim_checker_init(&f.checker, &f.world, NODES);
    f.checker.view = (struct sim_checker_view){
        .status = fake_status, .entry = fake_entry, .applied_chain = fake_applied_chain, .members = fake_members};
    f.members.count = NODES;
    for (unsigned i = 0; i < NODES; i++) f.members.items[i].id = i + 1;
    for (unsigned i = 0; i < NODES; i++) {
        sim_disk_init(&f.nodes[i].disk, &f.world, i);
        f.nodes[i].up = true;
        f.nodes[i].in_memory = 1;
        f.nodes[i].status.self = i + 1;
        f.nodes[i].status.members = &f.members;
        f.nodes[i].status.raft.term = 1;
        sim_checker_started(&f.checker, i);
    }
}

static bool clean(void)
{
    for (unsigned i = 0; i < NODES; i++) sim_checker_check(&f.checker, i);
    bool violated = f.checker.violated;
    assert_int_equal(violated, f.checker.text[0] != 0);
    sim_checker_free(&f.checker);
    for (unsigned i = 0; i < NODES; i++) sim_disk_free(&f.nodes[i].disk);
    sim_world_free(&f.world);
    return !violated;
}

/* Checks that exactly one violation was found, and that its text matches. */
static void assert_found(const char *text)
{
    for (unsigned i = 0; i < NODES; i++) sim_checker_check(&f.checker, i);
    if (strstr(f.checker.text, text) == NULL) fail_msg("found \"%s\" and not \"%s\"", f.checker.text, text);
    assert_false(clean());
}

/* Combines the same things as the chain in replog/entry/entry.h: the previous chain, the term, and the payload. */
static uint32_t chain_after(uint32_t before, raft_term term, uint32_t payload)
{
    return (uint32_t)random_mix(before ^ term << 32 ^ (uint64_t)payload << 48) | 1;
}

/* Makes the entry the last one of the node's log. The entry is also durable. */
static void append(unsigned node, raft_index index, raft_term term, uint32_t payload)
{
    struct fake_node *fake = &f.nodes[node - 1];
    fake->log[index] = (struct fake_entry){term, chain_after(fake->log[index - 1].chain, term, payload)};
    fake->status.raft.last_index = index;
    fake->status.raft.last_term = term;
    fake->status.raft.durable_index = index;
    check_node(node);
}

static void append_all(raft_index index, raft_term term, uint32_t payload)
{
    for (unsigned node = 1; node <= NODES; node++) append(node, index, term, payload);
}

static void commit(unsigned node, raft_index index)
{
    struct replog_status *status = &f.nodes[node - 1].status;
    status->raft.commit = index;
    status->raft.applied = index;
    status->apply_hash = index;
    check_node(node);
}

static void step_into(unsigned node, raft_term term)
{
    raft_of(node)->term = term;
    raft_of(node)->vote = 0;
    raft_of(node)->role = RAFT_FOLLOWER;
}

static void lead(unsigned node, raft_term term)
{
    step_into(node, term);
    raft_of(node)->vote = node;
    raft_of(node)->role = RAFT_LEADER;
    check_node(node);
}

static void restart(unsigned node)
{
    sim_checker_stopped(&f.checker, node - 1);
    raft_of(node)->role = RAFT_FOLLOWER;
    sim_checker_started(&f.checker, node - 1);
}

TEST(test_a_run_without_violations)
{
    begin();
    lead(1, 2);
    append_all(1, 2, 1);
    commit(1, 1);
    append(1, 2, 2, 2); /* only the leader has this entry */
    commit(2, 1);
    lead(2, 3);
    append(2, 2, 3, 0);
    append(3, 2, 3, 0);
    commit(2, 2);
    append(1, 2, 3, 0); /* the old leader's entry is replaced */
    commit(1, 2);
    commit(3, 2);
    restart(3);
    assert_true(clean());
}

TEST(test_one_leader_in_a_term)
{
    begin();
    lead(1, 2);
    lead(2, 3);
    lead(1, 4);
    assert_true(clean());
    begin();
    lead(1, 2);
    lead(2, 2);
    assert_found("node-1 and node-2 are both leader in term 2");
}

TEST(test_logs_match)
{
    begin();
    append(1, 1, 2, 1);
    append(2, 1, 3, 2); /* a different term, so the entry may differ */
    assert_true(clean());
    begin();
    append(1, 1, 2, 1);
    append(2, 1, 2, 2);
    assert_found("have an entry 1 of term 2");
    /* The same entry follows different ones. */
    begin();
    append(1, 1, 2, 1);
    append(2, 1, 3, 1);
    append(1, 2, 4, 7);
    append(2, 2, 4, 7);
    assert_found("have an entry 2 of term 4");
    /* Several entries at once. The wrong one is in the middle. */
    begin();
    for (raft_index i = 1; i <= 5; i++) append(1, i, 2, (uint32_t)i);
    raft_of(2)->last_index = 5;
    for (raft_index i = 1; i <= 5; i++) {
        uint32_t chain = f.nodes[0].log[i].chain;
        f.nodes[1].log[i] = (struct fake_entry){2, i == 3 ? chain + 2 : chain};
    }
    assert_found("have an entry 3 of term 2");
}

TEST(test_a_leader_has_what_is_committed)
{
    begin();
    lead(1, 2);
    append(1, 1, 2, 1);
    append(2, 1, 2, 1);
    commit(1, 1);
    lead(3, 3); /* this leader lacks the entry */
    assert_found("lacks 1, which is committed");
    begin();
    lead(1, 2);
    append(1, 1, 2, 1);
    append(2, 1, 2, 1);
    commit(1, 1);
    append(3, 1, 1, 9); /* another entry at this index */
    lead(3, 3);
    assert_found("lacks 1, which is committed");
    /* A leader of an earlier term that learns of the commit late may lack the entry. */
    begin();
    lead(1, 4);
    append(1, 1, 4, 1);
    append(2, 1, 4, 1);
    commit(1, 1);
    lead(3, 3);
    assert_true(clean());
}

TEST(test_committed_entries_stay)
{
    begin();
    lead(1, 2);
    append_all(1, 2, 1);
    commit(1, 1);
    raft_of(3)->term = 3;
    sim_checker_check(&f.checker, 2);
    append(3, 1, 3, 9);
    assert_found("node-3 replaced entry 1, which was committed");
    /* The other nodes committed the entry in a term that node 3 doesn't know. Node 3's own copy didn't count. */
    begin();
    append_all(1, 1, 1);
    lead(1, 3);
    commit(1, 1);
    raft_of(3)->term = 2;
    append(3, 1, 2, 9);
    assert_true(clean());
    begin();
    lead(1, 2);
    append(1, 1, 2, 1);
    append(2, 1, 2, 1);
    commit(1, 1);
    append(3, 1, 3, 9);
    commit(3, 1);
    assert_found("node-3 committed a different entry 1");
}

TEST(test_what_was_in_memory_only_may_be_replaced_after_a_restart)
{
    begin();
    append_all(1, 2, 1);
    append_all(2, 3, 2);
    f.checker.nodes[2].durable_last = f.checker.nodes[2].last.durable_index = 1;
    commit(1, 2);
    raft_of(3)->last_index = raft_of(3)->durable_index = 1;
    restart(3);
    append(3, 2, 2, 9); /* from a leader that doesn't know that it was deposed */
    assert_true(clean());
}

TEST(test_what_is_applied_is_what_is_committed)
{
    begin();
    append_all(1, 2, 1);
    append_all(2, 2, 2);
    commit(1, 2);
    f.nodes[1].in_memory = 4; /* the checker can't read this node's log any more */
    f.nodes[1].log[2].chain += 2;
    commit(2, 2);
    assert_found("node-2 applied an entry 2 that differs from the committed one");
    begin();
    append_all(1, 2, 1);
    commit(1, 1);
    f.nodes[1].status.apply_hash = 77;
    raft_of(2)->commit = raft_of(2)->applied = 1;
    assert_found("after index 1, node-2 has apply hash");
    begin();
    append_all(1, 2, 1);
    raft_of(1)->applied = 1;
    assert_found("inconsistent indexes: applied 1, commit 0, durable 1, last 1");
    begin();
    append_all(1, 2, 1);
    raft_of(1)->commit = 2;
    assert_found("inconsistent indexes: applied 0, commit 2, durable 1, last 1");
    begin();
    f.nodes[0].status.diverged = true;
    assert_found("reports that its state has diverged");
}

TEST(test_committed_is_durable_on_a_majority)
{
    begin();
    append(1, 1, 2, 1);
    append(2, 1, 2, 1);
    raft_of(2)->durable_index = 0; /* node 2 drops the entry before the next check */
    f.checker.nodes[1].durable_last = 0;
    commit(1, 1);
    assert_found(
        "node-1 has index 1 committed, but it isn't durable on a quorum; durable indexes by node: 1 not 0 not 0");
    /* A different durable entry at this index doesn't count. */
    begin();
    append(1, 1, 2, 1);
    append(2, 1, 1, 9);
    append(3, 1, 1, 9);
    commit(1, 1);
    assert_found("node-1 has index 1 committed");
    /* A stopped node still counts with the entries that it had. */
    begin();
    append(1, 1, 2, 1);
    append(3, 1, 2, 1);
    sim_checker_stopped(&f.checker, 2);
    f.nodes[2].up = false;
    commit(1, 1);
    assert_true(clean());
    /* A recovering node doesn't count. */
    begin();
    append(1, 1, 2, 1);
    sim_checker_corrupt(&f.checker, 2, 1, false);
    raft_of(3)->recovering = true;
    restart(3);
    append(3, 1, 2, 1);
    commit(1, 1);
    assert_found("node-1 has index 1 committed");
}

TEST(test_terms_and_indexes_are_monotonic)
{
    begin();
    step_into(1, 5);
    check_node(1);
    raft_of(1)->term = 4;
    assert_found("node-1 went back from term 5 to 4");
    begin();
    append_all(1, 1, 1);
    append_all(2, 1, 2);
    commit(1, 2);
    raft_of(1)->commit = raft_of(1)->applied = 1;
    f.nodes[0].status.apply_hash = 1;
    assert_found("node-1's commit index went back from 2 to 1");
    begin();
    append_all(1, 1, 1);
    append_all(2, 1, 2);
    commit(1, 2);
    raft_of(1)->applied = 1;
    f.nodes[0].status.apply_hash = 1;
    assert_found("node-1's applied index went back from 2 to 1");
    begin();
    raft_of(1)->vote = 2;
    check_node(1);
    raft_of(1)->vote = 3;
    assert_found("node-1 voted twice in term 1");
}

TEST(test_restarts_keep_what_was_durable)
{
    begin();
    append_all(1, 1, 1);
    append(2, 2, 1, 2);
    raft_of(2)->durable_index = 1; /* the last entry wasn't durable */
    f.checker.nodes[1].last.durable_index = 1;
    raft_of(2)->last_index = 1;
    restart(2);
    assert_true(clean());
    begin();
    append_all(1, 1, 1);
    append_all(2, 1, 2);
    raft_of(2)->durable_index = raft_of(2)->last_index = 1;
    restart(2);
    assert_found("node-2 had made index 2 durable, and has only 1 after its restart");
    begin();
    append_all(1, 1, 1);
    raft_of(2)->recovering = true;
    restart(2);
    assert_found("node-2 is recovering after a crash");
}

TEST(test_corruption_excuses_only_affected_entries)
{
    for (unsigned variant = 0; variant < 4; variant++) {
        begin();
        append_all(1, 1, 1);
        append_all(2, 1, 2);
        append_all(3, 1, 3);
        sim_checker_corrupt(&f.checker, 1, variant == 1 ? 3 : 2, false);
        raft_of(2)->durable_index = raft_of(2)->last_index = 1;
        raft_of(2)->recovering = variant != 2;
        restart(2);
        if (variant == 0) assert_true(clean());
        if (variant == 1) assert_found("node-2 had made index 3 durable, and has only 1"); /* more is lost than that */
        if (variant == 2) assert_found("node-2 lost the entries from 2 to 3, but isn't recovering");
        if (variant < 3) continue;
        /* After it has recovered, the node may not lose anything again. */
        raft_of(2)->recovering = false;
        append(2, 2, 1, 2);
        append(2, 3, 1, 3);
        restart(2);
        raft_of(2)->recovering = true;
        restart(2);
        assert_found("node-2 is recovering after a crash");
    }
}

static void save_slots(unsigned node, raft_term newer, raft_term older, member_id vote, bool sync)
{
    struct sim_disk *disk = &f.nodes[node - 1].disk;
    struct disk_file *file;
    uint8_t *slot = mem_alloc(SLOT_BYTES);
    assert_int_equal(disk_make_directories(&disk->disk, "/data"), ERR_OK);
    assert_int_equal(disk_open(&disk->disk, "/data/state", DISK_WRITE | DISK_CREATE, &file), ERR_OK);
    for (unsigned i = 0; i < SLOT_COUNT; i++) {
        struct raft_state state = {.cluster_id = 1, .member = node, .log_id = 1, .node_id = "n", .vote = vote};
        state.term = i == 0 ? newer : older;
        raft_state_encode(&state, state.term, slot);
        assert_int_equal(disk_write(&disk->disk, file, i * SLOT_BYTES, slot, SLOT_BYTES), ERR_OK);
    }
    if (sync) sim_disk_sync_all(disk);
    disk_close(&disk->disk, file);
    mem_free(slot);
}

TEST(test_votes_are_on_the_device)
{
    /* By variant: node 2's vote is durable; it isn't; it is in only one slot; it is for another node; node 2 is in a
       later term. */
    for (unsigned variant = 0; variant < 5; variant++) {
        begin();
        f.checker.view.disk = fake_disk;
        save_slots(1, 5, 5, 1, true);
        if (variant == 1) save_slots(2, 4, 4, 1, true);
        save_slots(2, variant == 4 ? 6 : 5, variant == 2 ? 4 : 5,
                   variant == 3   ? 2
                   : variant == 4 ? 0
                                  : 1,
                   variant != 1);
        save_slots(3, 4, 4, 0, true);
        if (variant == 4) save_slots(2, 6, 6, 0, true);
        lead(1, 5);
        if (variant == 0 || variant == 4) {
            assert_true(clean());
        } else {
            assert_found("node-1 leads term 5 without a quorum of durable votes");
        }
    }
}

TEST(test_term_and_vote_outlive_restarts)
{
    for (unsigned variant = 0; variant < 7; variant++) {
        begin();
        f.checker.view.disk = fake_disk;
        raft_of(1)->term = 5;
        raft_of(1)->vote = 2;
        check_node(1);
        save_slots(1, 5, 5, 2, true);
        sim_checker_stopped(&f.checker, 0);
        if (variant == 1) raft_of(1)->term = 4;
        if (variant >= 2) raft_of(1)->vote = 3;
        if (variant == 4) raft_of(1)->term = 6;
        /* The node lost its raft state, so it must know that it may not vote again in these terms. */
        if (variant == 3 || variant >= 5) sim_checker_corrupt(&f.checker, 0, 0, true);
        if (variant == 3) raft_of(1)->recovering = true;
        if (variant == 5) raft_of(1)->no_vote_before_term = 6;
        sim_checker_started(&f.checker, 0);
        if (variant == 0 || (variant >= 3 && variant <= 5)) assert_true(clean());
        if (variant == 6)
            assert_found("node-1 can vote again in term 5, in which it voted before it lost its raft state");
        if (variant == 1) assert_found("node-1 was in term 5, and is in term 4 after its restart");
        if (variant == 2) assert_found("node-1 forgot its vote in term 5");
    }
}

TEST(test_durable_means_synced)
{
    /* By variant: the file and its directory are synced; the file isn't; the directory isn't; the file is a spare with
       only zeros. */
    for (unsigned variant = 0; variant < 4; variant++) {
        begin();
        f.checker.view.disk = fake_disk;
        struct sim_disk *disk = &f.nodes[0].disk;
        struct disk_file *file;
        assert_int_equal(disk_make_directories(&disk->disk, "/data/log"), ERR_OK);
        assert_int_equal(disk_open(&disk->disk, "/data/log/log-1.seg", DISK_WRITE | DISK_CREATE, &file), ERR_OK);
        uint8_t byte = variant == 3 ? 0 : 1;
        assert_int_equal(disk_write(&disk->disk, file, 0, &byte, 1), ERR_OK);
        if (variant != 1) assert_int_equal(disk_sync(&disk->disk, file), ERR_OK);
        if (variant != 2) assert_int_equal(disk_sync_directory(&disk->disk, "/data/log"), ERR_OK);
        disk_close(&disk->disk, file);
        append(1, 1, 1, 1);
        if (variant == 0 || variant == 3) {
            assert_true(clean());
        } else {
            assert_found("node-1 reports that entry 1 is durable, but /data/log/log-1.seg isn't synced");
        }
    }
}

TEST(test_what_is_durable_is_replaced_or_stays)
{
    /* By variant: a conflict replaces the end of the log with a shorter one; the end is only dropped. */
    for (unsigned variant = 0; variant < 2; variant++) {
        begin();
        for (raft_index i = 1; i <= 3; i++) append(2, i, 1, (uint32_t)i);
        if (variant == 0) {
            append(2, 2, 2, 7);
            assert_true(clean());
        } else {
            raft_of(2)->last_index = raft_of(2)->durable_index = 2;
            assert_found("node-2 had entries up to 3 durable, and dropped those after 2");
        }
    }
    /* By variant, after a restart: the same entry; another entry where none was durable; another entry where one was
       durable; another entry after corruption that the node knows of. */
    for (unsigned variant = 0; variant < 4; variant++) {
        begin();
        append(2, 1, 1, 1);
        append(2, 2, 1, 2);
        if (variant == 1) f.checker.nodes[1].durable_last = f.checker.nodes[1].last.durable_index = 1;
        if (variant > 0) f.nodes[1].log[2] = (struct fake_entry){2, 77};
        if (variant == 3) sim_checker_corrupt(&f.checker, 1, 2, false);
        raft_of(2)->recovering = variant == 3;
        restart(2);
        if (variant != 2) {
            assert_true(clean());
        } else {
            assert_found("node-2 had made entry 2 durable, but has a different one after its restart");
        }
    }
}

TEST(test_a_snapshot_refutes_a_log_over_a_crash)
{
    /* By variant: the new entry at this index is committed; it isn't. */
    for (unsigned variant = 0; variant < 2; variant++) {
        begin();
        for (raft_index i = 1; i <= 3; i++) append(3, i, 1, (uint32_t)i);
        lead(1, 2);
        append(1, 1, 2, 7);
        append(2, 1, 2, 7);
        if (variant == 0) commit(1, 1);
        f.nodes[2].log[1] = f.nodes[0].log[1];
        f.nodes[2].in_memory = 2;
        raft_of(3)->last_index = raft_of(3)->durable_index = 1;
        restart(3);
        if (variant == 0) {
            assert_true(clean());
        } else {
            assert_found("node-3 had made index 3 durable, and has only 1 after its restart");
        }
    }
}

TEST(test_a_recovered_member_has_everything_committed_before_its_restart)
{
    /* By variant: the node has all entries; it lacks one; it lacks one that was committed later; it lacks one, and
       isn't recovering after a restart. */
    for (unsigned variant = 0; variant < 4; variant++) {
        begin();
        lead(1, 2);
        append_all(1, 2, 1);
        append(1, 2, 2, 2);
        append(2, 2, 2, 2);
        if (variant != 2) commit(1, 2);
        sim_checker_corrupt(&f.checker, 2, 1, false);
        raft_of(3)->recovering = true;
        restart(3);
        assert_false(f.checker.violated);
        if (variant == 2) commit(1, 2);
        if (variant == 0) append(3, 2, 2, 2);
        raft_of(3)->recovering = false;
        if (variant == 3) restart(3);
        check_node(3);
        if (variant == 0 || variant == 2) {
            assert_true(clean());
        } else {
            assert_found("node-3 left recovery with a log up to 1, but 2 was committed before its restart");
        }
    }
}

static void write_file(struct sim_disk *disk, const char *path, struct bytes bytes)
{
    struct disk_file *file;
    assert_int_equal(disk_open(&disk->disk, path, DISK_WRITE | DISK_CREATE, &file), ERR_OK);
    assert_int_equal(disk_write(&disk->disk, file, 0, bytes.data, bytes.size), ERR_OK);
    disk_close(&disk->disk, file);
}

TEST(test_the_current_snapshot_is_durable)
{
    static uint8_t slots[SLOT_COUNT * SLOT_BYTES];
    /* By variant: the snapshot is durable; its directory entry isn't; the file is missing; the metadata name another
       snapshot. */
    for (unsigned variant = 0; variant < 4; variant++) {
        begin();
        f.checker.view.disk = fake_disk;
        struct sim_disk *disk = &f.nodes[0].disk;
        struct snapshot_metadata metadata = {.epoch = 4, .index = variant == 3 ? 2 : 1, .term = 1, .snapshot_id = 9};
        char name[SNAPSHOT_NAME_BYTES], path[128];
        snapshot_name(4, name);
        snprintf(path, sizeof path, "/data/snapshot/%s", name);
        assert_int_equal(disk_make_directories(&disk->disk, "/data/snapshot"), ERR_OK);
        for (unsigned i = 0; i < SLOT_COUNT; i++)
            snapshot_metadata_encode(&metadata, 1, slots + (size_t)i * SLOT_BYTES);
        write_file(disk, "/data/snapshot/metadata", bytes_of(slots, sizeof slots));
        if (variant == 0) write_file(disk, path, bytes_of(slots, 100));
        sim_disk_sync_all(disk);
        if (variant == 1) write_file(disk, path, bytes_of(slots, 100));
        append_all(1, 1, 1);
        commit(1, 1);
        f.nodes[0].status.snapshot_index = 1;
        if (variant == 0 || variant == 3) {
            assert_true(clean());
        } else {
            assert_found("node-1 has a current snapshot of entry 1, but /data/snapshot/");
        }
    }
}

/* Makes node 3 a witness. Entries 1 and 2 are committed, and entry 3 isn't. Node 2 has the entries up to
   `last_of_2`. */
static void begin_with_witness(raft_index last_of_2)
{
    begin();
    f.members.items[2].witness = true;
    lead(1, 2);
    for (raft_index index = 1; index <= 3; index++) {
        append(1, index, 2, 1);
        append(3, index, 2, 1);
        if (index <= last_of_2) append(2, index, 2, 1);
    }
    commit(1, 2);
}

TEST(test_a_witness_drops_only_what_all_data_members_had)
{
    static const struct {
        raft_index last_of_2, base, first;
        const char *found;
    } cases[] = {{2, 2, 3, NULL},
                 {1, 2, 3, "has entry 2 as its base, and node-2 has only had 1"},
                 {3, 3, 3, "has entry 3 as its base, which isn't committed"},
                 {2, 1, 3, "dropped entry 2, but its base is 1"}};
    static uint8_t slots[SLOT_COUNT * SLOT_BYTES];
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        begin_with_witness(cases[i].last_of_2);
        f.checker.view.disk = fake_disk;
        struct raft_state saved = {.cluster_id = 1, .member = 3, .log_id = 1, .node_id = "node-3", .term = 2};
        saved.members = f.members;
        saved.members.release = release_of(version_string());
        for (unsigned node = 0; node < NODES; node++) {
            snprintf(saved.members.items[node].node_id, NODE_ID_BYTES_MAX, "node-%u", node + 1);
            saved.members.items[node].peer_urls = member_urls_of("host", (uint16_t)(node + 1));
        }
        saved.base = (struct log_position){cases[i].base, 2, f.nodes[2].log[cases[i].base].chain};
        for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
            raft_state_encode(&saved, 1, slots + (size_t)slot * SLOT_BYTES);
        assert_int_equal(disk_make_directories(&f.nodes[2].disk.disk, "/data"), ERR_OK);
        write_file(&f.nodes[2].disk, "/data/state", bytes_of(slots, sizeof slots));
        sim_disk_sync_all(&f.nodes[2].disk);
        f.nodes[2].disk.counters.syncs++;
        raft_of(3)->first_index = cases[i].first;
        if (cases[i].found == NULL) {
            assert_true(clean());
        } else {
            assert_found(cases[i].found);
        }
    }
}

TEST(test_leadership_transfers_from_and_to_a_witness)
{
    begin_with_witness(2);
    lead(3, 3);
    raft_of(3)->handed_to = 1;
    assert_true(clean());
    begin_with_witness(2);
    lead(3, 3);
    raft_of(3)->handed_to = 2;
    assert_found("node-3, a witness, transfers leadership to node-2, which lacks entry 3");
    begin_with_witness(2);
    raft_of(1)->handed_to = 3;
    assert_found("node-1 transfers leadership of term 2 to a witness");
}
