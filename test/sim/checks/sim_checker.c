#include "test/sim/checks/sim_checker.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "replog/files/raft_state.h"
#include "replog/files/snapshot_format.h"
#include "replog/log/wal_format.h"
#include "test/sim/ports/sim_corruption.h"

struct sim_known_entry {
    raft_term term;
    uint32_t chain;
    uint32_t older; /* the next older entry with this index, counted from 1 */
    uint8_t node;   /* the node that had it first */
};

struct sim_committed_in {
    raft_term term;
    raft_index index;
};

struct sim_known_members {
    raft_index index;
    uint64_t ids;                        /* a sum over the members' ids and roles */
    member_id data_members[MEMBERS_MAX]; /* 0 for a witness */
};

void sim_checker_init(struct sim_checker *checker, struct sim_world *world, unsigned node_count)
{
    *checker = (struct sim_checker){.world = world,
                                    .node_count = node_count,
                                    .log_prefix = "/data/log/log-",
                                    .state_file = "/data/state",
                                    .snapshot_directory = "/data/snapshot"};
}

void sim_checker_free(struct sim_checker *checker)
{
    mem_free(checker->leaders);
    mem_free(checker->hashes);
    mem_free(checker->hash_from);
    mem_free(checker->entries);
    mem_free(checker->entry_of);
    mem_free(checker->committed);
    mem_free(checker->committed_in);
    mem_free(checker->members);
    for (unsigned i = 0; i < SIM_NODES_MAX; i++) mem_free(checker->nodes[i].chains);
}

static void *copy_of(const void *array, size_t bytes)
{
    if (array == NULL) return NULL;
    void *copy = mem_alloc(bytes);
    memcpy(copy, array, bytes);
    return copy;
}

void sim_checker_copy(struct sim_checker *out, const struct sim_checker *checker)
{
    *out = *checker;
    out->leaders = copy_of(checker->leaders, checker->leader_capacity * sizeof *checker->leaders);
    out->hashes = copy_of(checker->hashes, checker->hash_capacity * sizeof *checker->hashes);
    out->hash_from = copy_of(checker->hash_from, checker->hash_capacity * sizeof *checker->hash_from);
    out->entries = copy_of(checker->entries, checker->entry_capacity * sizeof *checker->entries);
    out->entry_of = copy_of(checker->entry_of, checker->entry_of_capacity * sizeof *checker->entry_of);
    out->committed = copy_of(checker->committed, checker->committed_capacity * sizeof *checker->committed);
    out->committed_in = copy_of(checker->committed_in, checker->committed_in_capacity * sizeof *checker->committed_in);
    out->members = copy_of(checker->members, checker->members_capacity * sizeof *checker->members);
    for (unsigned i = 0; i < SIM_NODES_MAX; i++) {
        struct sim_checked_node *node = &out->nodes[i];
        node->chains = copy_of(node->chains, node->chain_capacity * sizeof *node->chains);
    }
}

__attribute__((format(printf, 3, 0))) static void record_violation(struct sim_checker *checker,
                                                                   enum sim_failure_class failure_class,
                                                                   const char *format, va_list arguments)
{
    if (checker->violated) return;
    checker->violated = true;
    checker->failure_class = failure_class;
    vsnprintf(checker->text, sizeof checker->text, format, arguments);
    sim_world_note(checker->world, SIM_NO_PROCESS, "VIOLATION: %s", checker->text);
}

void sim_checker_failed(struct sim_checker *checker, enum sim_failure_class failure_class, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    record_violation(checker, failure_class, format, arguments);
    va_end(arguments);
}

void sim_checker_violated(struct sim_checker *checker, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    record_violation(checker, SIM_FAILURE_DATA, format, arguments);
    va_end(arguments);
}

static unsigned long long number(uint64_t value)
{
    return (unsigned long long)value;
}

/* Grows an array so that `index` fits. An element has `size` bytes. New elements are zero. */
static void *grow_array(void *array, size_t *capacity, uint64_t index, size_t size)
{
    if (index < *capacity) return array;
    size_t larger = *capacity == 0 ? 1024 : *capacity;
    while (larger <= index) larger *= 2;
    array = mem_realloc(array, larger * size);
    memset((uint8_t *)array + *capacity * size, 0, (larger - *capacity) * size);
    *capacity = larger;
    return array;
}

/* ---- term and vote on the device ---- */

/* Reads the term and vote that the node may have relied on. This is the older of the readable slots, because a save is
   complete only if both slots hold it. */
static bool read_saved(const struct sim_checker *checker, unsigned node, raft_term *term, member_id *vote)
{
    if (checker->view.disk == NULL) return false;
    uint8_t slots[SLOT_COUNT * SLOT_BYTES];
    const struct sim_disk *disk = checker->view.disk(checker->user, node);
    if (sim_disk_read_durable(disk, checker->state_file, 0, slots, sizeof slots) != sizeof slots) return false;
    uint64_t oldest = UINT64_MAX;
    for (unsigned i = 0; i < SLOT_COUNT; i++) {
        uint8_t alone[sizeof slots] = {0};
        memcpy(alone + (size_t)i * SLOT_BYTES, slots + (size_t)i * SLOT_BYTES, SLOT_BYTES);
        struct raft_state state;
        uint64_t generation;
        char corruption[SLOT_CORRUPTION_BYTES];
        if (raft_state_decode(bytes_of(alone, sizeof alone), &state, &generation, corruption) != ERR_OK) continue;
        if (generation >= oldest) continue;
        oldest = generation;
        *term = state.term;
        *vote = state.vote;
    }
    return oldest != UINT64_MAX;
}

/* Maps a bit mask of nodes to the set of their members. Also includes members that no longer have a node: their votes
   and acknowledgments from before the wipe count, and the fault budget allowed the loss. */
static member_set members_at(const struct sim_checker *checker, const struct configuration *members, unsigned nodes)
{
    member_set set = 0, there = 0;
    for (unsigned node = 0; node < checker->node_count; node++) {
        member_set own = configuration_set_of(members, checker->nodes[node].self);
        there |= own;
        if (nodes >> node & 1) set |= own;
    }
    return set | ~there;
}

/* Checks a new leader: a quorum must have saved a vote for it, or must have moved on to a later term. */
static void check_votes(struct sim_checker *checker, unsigned leader, const struct raft_status *status, member_id self)
{
    if (checker->view.disk == NULL) return;
    unsigned votes = 0;
    char where[SIM_NODES_MAX * 32] = "";
    size_t at = 0;
    for (unsigned node = 0; node < checker->node_count; node++) {
        raft_term term;
        member_id vote;
        /* A node that lost a write has less on its disk than it saved. */
        bool excused = checker->nodes[node].state_corrupt;
        if (excused || !read_saved(checker, node, &term, &vote)) {
            votes |= (unsigned)excused << node;
            at += (size_t)snprintf(where + at, sizeof where - at, " none");
            continue;
        }
        bool voted = term > status->term || (term == status->term && vote == self);
        votes |= (unsigned)voted << node;
        at += (size_t)snprintf(where + at, sizeof where - at, " %s%llu", voted ? "" : "not ", number(term));
    }
    const struct configuration *members = checker->view.members(checker->user, leader);
    if (configuration_is_quorum(members, members_at(checker, members, votes))) return;
    sim_checker_violated(checker, "node-%u leads term %llu without a quorum of durable votes; saved terms by node:%s",
                         leader + 1, number(status->term), where);
}

/* ---- logs ---- */

static uint32_t chain_of(const struct sim_checked_node *checked, raft_index index)
{
    return index < checked->chain_capacity ? checked->chains[index] : 0;
}

static uint32_t committed_chain(const struct sim_checker *checker, raft_index index)
{
    return index < checker->committed_capacity ? checker->committed[index] : 0;
}

/* Checks log matching for one entry that a node has appended. */
static void check_entry(struct sim_checker *checker, unsigned node, raft_index index, raft_term term, uint32_t chain)
{
    checker->entries_compared++;
    checker->entry_of = grow_array(checker->entry_of, &checker->entry_of_capacity, index, sizeof *checker->entry_of);
    for (uint32_t i = checker->entry_of[index]; i != 0; i = checker->entries[i - 1].older) {
        const struct sim_known_entry *entry = &checker->entries[i - 1];
        if (entry->term != term) continue;
        if (entry->chain != chain) {
            sim_checker_violated(
                checker, "node-%u and node-%u both have an entry %llu of term %llu, but their logs differ up to it",
                entry->node + 1u, node + 1, number(index), number(term));
        }
        return;
    }
    checker->entries =
        grow_array(checker->entries, &checker->entry_capacity, checker->entry_count, sizeof *checker->entries);
    checker->entries[checker->entry_count++] = (struct sim_known_entry){
        .term = term, .chain = chain, .older = checker->entry_of[index], .node = (uint8_t)node};
    checker->entry_of[index] = (uint32_t)checker->entry_count;
}

/* Returns the highest index that leaders of earlier terms committed. */
static raft_index committed_before(const struct sim_checker *checker, raft_term term)
{
    raft_index index = 0;
    for (size_t i = checker->committed_in_count; i-- > 0;) {
        const struct sim_committed_in *in = &checker->committed_in[i];
        if (in->term < term && in->index > index) index = in->index;
        if (in->term + 16 < term) break; /* earlier terms committed less */
    }
    return index;
}

/* Checks an entry that differs from the one at the last check. */
static void check_replaced(struct sim_checker *checker, unsigned node, const struct raft_status *raft, bool restarted,
                           raft_index index, uint32_t chain)
{
    const struct sim_checked_node *checked = &checker->nodes[node];
    uint32_t before = checked->chains[index], committed = committed_chain(checker, index);
    if (before == 0 || before == chain) return;
    if (checked->stale_undetected) return; /* it may have its older entries again */
    /* A recovering member that lost its entries, and possibly its term, may accept entries of a deposed leader for a
       while. */
    if (raft->recovering && checked->corrupt && checked->first_corrupt != 0 && index >= checked->first_corrupt) return;
    /* An entry that was only in memory is lost in a restart. The disk may have an older entry at its index. */
    if (restarted && index > checked->durable_last) return;
    /* An entry that was committed in a later term may be on a member that doesn't know that term and wasn't counted for
       it. The deposed leader of the member's own term may still replace the entry. The member may learn of the later
       term in the same loop iteration, so use the lower of its two terms. */
    raft_term term = checked->last.term < raft->term ? checked->last.term : raft->term;
    if (before == committed && index <= committed_before(checker, term + 1)) {
        sim_checker_violated(checker, "node-%u replaced entry %llu, which was committed", node + 1, number(index));
    } else if (restarted && chain != committed) { /* otherwise a snapshot installed before the crash refutes its log */
        sim_checker_violated(checker, "node-%u had made entry %llu durable, but has a different one after its restart",
                             node + 1, number(index));
    }
}

/* Entries are replaced only by entries of another term. So the log may become shorter, but then its last entry must be
   a new one. */
static void check_shorter(struct sim_checker *checker, unsigned node, const struct raft_status *raft)
{
    const struct sim_checked_node *checked = &checker->nodes[node];
    raft_term term;
    uint32_t chain, before = chain_of(checked, raft->last_index);
    if (raft->last_index >= checked->durable_last || before == 0) return;
    if (!checker->view.entry(checker->user, node, raft->last_index, &term, &chain) || chain != before) return;
    sim_checker_violated(checker, "node-%u had entries up to %llu durable, and dropped those after %llu", node + 1,
                         number(checked->durable_last), number(raft->last_index));
}

/* Checks the new entries of the node's log. Scans backward from the end to the first known entry: equal chain values
   imply equal prefixes. */
static void scan_log(struct sim_checker *checker, unsigned node, const struct raft_status *raft, bool restarted)
{
    struct sim_checked_node *checked = &checker->nodes[node];
    checked->chains = grow_array(checked->chains, &checked->chain_capacity, raft->last_index, sizeof *checked->chains);
    if (!restarted) check_shorter(checker, node, raft);
    raft_index index = raft->last_index, durable_last = checked->durable_last;
    if (restarted && checked->corrupt && durable_last > checked->had_before_corruption)
        checked->had_before_corruption = durable_last;
    if (restarted && checked->corrupt && raft->recovering)
        checked->before_loss = sim_checker_acknowledged(checker, node);
    for (;; index--) {
        raft_term term;
        uint32_t chain;
        if (!checker->view.entry(checker->user, node, index, &term, &chain)) break;
        uint32_t before = checked->chains[index];
        if (before == chain && index <= checked->seen_last) break;
        check_replaced(checker, node, raft, restarted, index, chain);
        if (before != chain && durable_last >= index) durable_last = index - 1;
        checked->chains[index] = chain;
        if (index == 0) break;
        check_entry(checker, node, index, term, chain);
    }
    if (durable_last > raft->last_index) durable_last = raft->last_index; /* corrupt, or check_shorter reports it */
    checked->durable_last = durable_last;
    /* After a restart, an entry that was only in memory may be replaced by any other, even by one from a deposed
       leader. */
    for (index = raft->last_index + 1; restarted && index <= checked->seen_last; index++) checked->chains[index] = 0;
    checked->seen_last = raft->last_index;
    if (!raft->recovering && raft->durable_index > checked->durable_last) checked->durable_last = raft->durable_index;
}

static void record_commit(struct sim_checker *checker, raft_term term, raft_index index)
{
    size_t last = checker->committed_in_count;
    if (last == 0 || checker->committed_in[last - 1].term != term) {
        checker->committed_in =
            grow_array(checker->committed_in, &checker->committed_in_capacity, last, sizeof *checker->committed_in);
        checker->committed_in[checker->committed_in_count++] = (struct sim_committed_in){.term = term};
    }
    checker->committed_in[checker->committed_in_count - 1].index = index;
}

/* Checks that committed entries are durable on a majority now. */
static void check_quorum(struct sim_checker *checker, unsigned by)
{
    unsigned durable = 0;
    char where[SIM_NODES_MAX * 24] = "";
    size_t at = 0;
    uint32_t chain = committed_chain(checker, checker->commit);
    for (unsigned node = 0; node < checker->node_count; node++) {
        struct sim_checked_node *checked = &checker->nodes[node];
        struct replog_status status;
        /* The last check of this node may be long ago. */
        if (node != by && checked->running && checker->view.status(checker->user, node, &status)) {
            scan_log(checker, node, &status.raft, checker->nodes[node].restarted);
        }
        bool has = checked->durable_last >= checker->commit && chain_of(checked, checker->commit) == chain;
        has &= !checked->lacks_files || checked->kept_last >= checker->commit;
        /* The node acknowledged this entry before its disk was corrupted, and the leader rightly counted it. */
        bool taken = checked->corrupt && checked->first_corrupt != 0 && checker->commit >= checked->first_corrupt &&
                     checker->commit <= checked->had_before_corruption;
        durable |= (unsigned)(has || taken) << node;
        at += (size_t)snprintf(where + at, sizeof where - at, " %s%llu", has ? "" : "not ",
                               number(checked->durable_last));
    }
    struct replog_status leader;
    if (!checker->view.status(checker->user, by, &leader)) return;
    const struct configuration *newest = checker->view.members(checker->user, by), *before = leader.members;
    /* A follower may have learned a newer configuration. */
    if (newest->index > 0 && leader.raft.role != RAFT_LEADER) return;
    bool held = configuration_is_quorum(newest, members_at(checker, newest, durable));
    /* The newest configuration may have been appended after the entry was committed. */
    if (newest->index > checker->commit) held |= configuration_is_quorum(before, members_at(checker, before, durable));
    if (!held) {
        sim_checker_violated(
            checker, "node-%u has index %llu committed, but it isn't durable on a quorum; durable indexes by node:%s",
            by + 1, number(checker->commit), where);
    }
}

static void check_commit(struct sim_checker *checker, unsigned node, const struct raft_status *raft)
{
    const struct sim_checked_node *checked = &checker->nodes[node];
    raft_index known = raft->commit < checker->commit ? raft->commit : checker->commit;
    uint32_t own = chain_of(checked, known), committed = committed_chain(checker, known);
    if (own != 0 && committed != 0 && own != committed) {
        sim_checker_violated(checker, "node-%u committed a different entry %llu than other nodes", node + 1,
                             number(known));
    }
    committed = committed_chain(checker, raft->applied);
    if (raft->applied <= checker->commit && committed != 0 &&
        checker->view.applied_chain(checker->user, node) != committed) {
        sim_checker_violated(checker, "node-%u applied an entry %llu that differs from the committed one", node + 1,
                             number(raft->applied));
    }
    if (raft->commit <= checker->commit) return;
    checker->committed =
        grow_array(checker->committed, &checker->committed_capacity, raft->commit, sizeof *checker->committed);
    for (raft_index index = checker->commit + 1; index <= raft->commit; index++) {
        checker->committed[index] = chain_of(checked, index);
    }
    checker->commit = raft->commit;
    record_commit(checker, raft->term, raft->commit);
    check_quorum(checker, node);
}

struct disk_check {
    struct sim_checker *checker;
    unsigned node;
    raft_index durable;
};

bool sim_checker_segment_begun(const struct sim_disk *disk, const char *path)
{
    uint8_t block[SIM_SECTOR_BYTES];
    struct wal_file file;
    struct wal_segment_header header;
    if (!sim_corruption_read_cached(disk, path, 0, block) || wal_block_is_zero(block)) return false;
    if (!wal_segment_name_parse(strrchr(path, '/') + 1, &file)) return true;
    return wal_segment_header_decode(block, &header) != ERR_OK || header.file.number == file.number;
}

static void check_file(void *user, const char *path)
{
    const struct disk_check *context = user;
    const struct sim_disk *disk = context->checker->view.disk(context->checker->user, context->node);
    if (sim_disk_file_is_durable(disk, path)) return;
    /* A spare that is being prepared isn't in use. */
    if (!sim_checker_segment_begun(disk, path)) return;
    sim_checker_violated(context->checker, "node-%u reports that entry %llu is durable, but %s isn't synced",
                         context->node + 1, number(context->durable), path);
}

static void check_disk(struct sim_checker *checker, unsigned node, const struct raft_status *raft)
{
    if (checker->view.disk == NULL) return;
    struct disk_check context = {.checker = checker, .node = node, .durable = raft->durable_index};
    sim_disk_each_file(checker->view.disk(checker->user, node), checker->log_prefix, check_file, &context);
}

#define SNAPSHOT_PATH_BYTES 128

/* Reads the durable snapshot metadata, and returns the path of the snapshot that it names. */
static bool read_snapshot_metadata(const struct sim_checker *checker, const struct sim_disk *disk,
                                   struct snapshot_metadata *metadata, char path[static SNAPSHOT_PATH_BYTES])
{
    uint8_t slots[SLOT_COUNT * SLOT_BYTES];
    char name[SNAPSHOT_NAME_BYTES], corruption[SLOT_CORRUPTION_BYTES];
    uint64_t generation;
    snprintf(path, SNAPSHOT_PATH_BYTES, "%s/metadata", checker->snapshot_directory);
    size_t size = sim_disk_read_durable(disk, path, 0, slots, sizeof slots);
    if (snapshot_metadata_decode(bytes_of(slots, size), metadata, &generation, corruption) != ERR_OK) return false;
    snapshot_name(metadata->epoch, name);
    snprintf(path, SNAPSHOT_PATH_BYTES, "%s/%s", checker->snapshot_directory, name);
    return true;
}

/* Checks durability rule 5 for the snapshot that the metadata on the device names. */
static void check_snapshot(struct sim_checker *checker, unsigned node, raft_index index)
{
    if (checker->view.disk == NULL || checker->nodes[node].corrupt || index == 0) return;
    const struct sim_disk *disk = checker->view.disk(checker->user, node);
    char path[SNAPSHOT_PATH_BYTES];
    struct snapshot_metadata metadata;
    if (!read_snapshot_metadata(checker, disk, &metadata, path)) return;
    if (metadata.index != index) return; /* a newer snapshot is about to become current */
    if (sim_disk_find(disk, path) != NULL && sim_disk_file_is_durable(disk, path)) return;
    sim_checker_violated(checker,
                         "node-%u has a current snapshot of entry %llu, but %s or its directory entry isn't synced",
                         node + 1, number(index), path);
}

/* ---- a witness ---- */

/* Returns false if a node runs as this member and has never had its log durable up to `index`. Sets *node to that
   node. */
static bool has_had(const struct sim_checker *checker, member_id id, raft_index index, unsigned *node)
{
    for (*node = 0; *node < checker->node_count; ++*node) {
        const struct sim_checked_node *checked = &checker->nodes[*node];
        if (checked->self == id) return checked->ever_durable >= index;
    }
    return true;
}

static void check_base(struct sim_checker *checker, unsigned witness, struct log_position base)
{
    uint32_t chain = committed_chain(checker, base.index);
    if (base.index > checker->commit || (chain != 0 && chain != base.chain)) {
        sim_checker_violated(checker, "node-%u, a witness, has entry %llu as its base, which isn't committed",
                             witness + 1, number(base.index));
    }
    size_t at = checker->members_count;
    while (at > 0 && checker->members[at - 1].index > base.index) at--;
    for (unsigned i = 0, node; at > 0 && i < MEMBERS_MAX; i++) {
        member_id id = checker->members[at - 1].data_members[i];
        if (id == 0 || configuration_find(&checker->newest_members, id) == NULL) continue;
        if (has_had(checker, id, base.index, &node)) continue;
        sim_checker_violated(checker, "node-%u, a witness, has entry %llu as its base, and node-%u has only had %llu",
                             witness + 1, number(base.index), node + 1, number(checker->nodes[node].ever_durable));
    }
}

static void check_witness_snapshot(struct sim_checker *checker, unsigned node, const struct snapshot_metadata *kept,
                                   const char *path)
{
    uint8_t *file = mem_alloc(kept->size_bytes);
    size_t size = sim_disk_read_durable(checker->view.disk(checker->user, node), path, 0, file, kept->size_bytes);
    struct snapshot_reader *reader = snapshot_reader_new();
    struct snapshot_chunk chunk;
    snapshot_reader_feed(reader, bytes_of(file, size));
    while (snapshot_reader_next(reader, &chunk) == ERR_OK) {}
    uint64_t hash = kept->index < checker->hash_capacity ? checker->hashes[kept->index] : 0;
    if (!snapshot_reader_complete(reader)) {
        sim_checker_violated(checker, "node-%u, a witness, keeps a snapshot of entry %llu, but %s isn't complete",
                             node + 1, number(kept->index), path);
    } else if (hash > 1 && hash != snapshot_reader_header(reader)->apply_hash) {
        sim_checker_violated(checker, "node-%u, a witness, keeps a snapshot of entry %llu that no data member made",
                             node + 1, number(kept->index));
    }
    snapshot_reader_free(reader);
    mem_free(file);
}

/* Checks a witness's base and snapshot when they reach the device, and that it has dropped nothing else. */
static void check_witness_files(struct sim_checker *checker, unsigned node, const struct raft_status *raft)
{
    struct sim_checked_node *checked = &checker->nodes[node];
    const struct sim_disk *disk = checker->view.disk(checker->user, node);
    if (checked->syncs != disk->counters.syncs) {
        checked->syncs = disk->counters.syncs;
        uint8_t slots[SLOT_COUNT * SLOT_BYTES];
        char path[SNAPSHOT_PATH_BYTES], corruption[SLOT_CORRUPTION_BYTES];
        struct raft_state state;
        struct snapshot_metadata kept;
        uint64_t generation;
        size_t size = sim_disk_read_durable(disk, checker->state_file, 0, slots, sizeof slots);
        if (raft_state_decode(bytes_of(slots, size), &state, &generation, corruption) == ERR_OK) {
            if (state.base.index > checked->base_index) check_base(checker, node, state.base);
            checked->base_index = state.base.index;
        }
        if (read_snapshot_metadata(checker, disk, &kept, path)) {
            if (kept.snapshot_id != checked->kept_id && !checked->corrupt)
                check_witness_snapshot(checker, node, &kept, path);
            checked->kept_id = kept.snapshot_id;
            checked->kept_index = kept.index;
        }
    }
    if (checked->corrupt || raft->first_index <= MAX(checked->base_index, checked->kept_index) + 1) return;
    sim_checker_violated(checker, "node-%u, a witness, dropped entry %llu, but its base is %llu and its snapshot %llu",
                         node + 1, number(raft->first_index - 1), number(checked->base_index),
                         number(checked->kept_index));
}

/* Checks a leader that has just started a leadership transfer. */
static void check_transfer(struct sim_checker *checker, unsigned leader, const struct raft_status *raft)
{
    unsigned node;
    if (configuration_is_witness(checker->view.members(checker->user, leader), raft->handed_to)) {
        sim_checker_failed(checker, SIM_FAILURE_OUTAGE, "node-%u transfers leadership of term %llu to a witness",
                           leader + 1, number(raft->term));
    } else if (checker->nodes[leader].witness && !has_had(checker, raft->handed_to, raft->last_index, &node)) {
        sim_checker_violated(checker, "node-%u, a witness, transfers leadership to node-%u, which lacks entry %llu",
                             leader + 1, node + 1, number(raft->last_index));
    }
}

/* ---- leaders, restarts and membership ---- */

static void check_leader(struct sim_checker *checker, unsigned node, const struct replog_status *replog_state)
{
    const struct raft_status *status = &replog_state->raft;
    if (status->role != RAFT_LEADER) return;
    CHECK(status->term < 1u << 24); /* terms must not grow without limit */
    checker->leaders = grow_array(checker->leaders, &checker->leader_capacity, status->term, sizeof *checker->leaders);
    unsigned known = checker->leaders[status->term];
    if (known == node + 1) return;
    if (known != 0) {
        sim_checker_violated(checker, "node-%u and node-%u are both leader in term %llu", known, node + 1,
                             number(status->term));
        return;
    }
    checker->leaders[status->term] = node + 1;
    checker->elections++;
    check_votes(checker, node, status, replog_state->self);
    raft_index committed = committed_before(checker, status->term);
    uint32_t own = chain_of(&checker->nodes[node], committed), chain = committed_chain(checker, committed);
    if (status->last_index < committed || (own != 0 && chain != 0 && own != chain)) {
        sim_checker_violated(checker,
                             "node-%u leads term %llu with a log up to %llu, and lacks %llu, which is committed",
                             node + 1, number(status->term), number(status->last_index), number(committed));
    }
}

static void check_hash(struct sim_checker *checker, unsigned node, const struct replog_status *status)
{
    raft_index applied = status->raft.applied;
    size_t capacity = checker->hash_capacity;
    checker->hash_from = grow_array(checker->hash_from, &capacity, applied, sizeof *checker->hash_from);
    checker->hashes = grow_array(checker->hashes, &checker->hash_capacity, applied, sizeof *checker->hashes);
    uint64_t hash = status->apply_hash == 0 ? 1 : status->apply_hash;
    if (checker->hashes[applied] == 0) {
        checker->hashes[applied] = hash;
        checker->hash_from[applied] = (uint8_t)node;
    } else if (checker->hashes[applied] != hash) {
        sim_checker_violated(checker, "after index %llu, node-%u has apply hash %016llx, and node-%u had %016llx",
                             number(applied), node + 1, number(hash), checker->hash_from[applied] + 1u,
                             number(checker->hashes[applied]));
    }
}

static void check_monotone(struct sim_checker *checker, unsigned node, const struct raft_status *last,
                           const struct raft_status *status)
{
    if (status->term < last->term) {
        sim_checker_violated(checker, "node-%u went back from term %llu to %llu", node + 1, number(last->term),
                             number(status->term));
    }
    if (status->commit < last->commit) {
        sim_checker_violated(checker, "node-%u's commit index went back from %llu to %llu", node + 1,
                             number(last->commit), number(status->commit));
    }
    if (status->applied < last->applied) {
        sim_checker_violated(checker, "node-%u's applied index went back from %llu to %llu", node + 1,
                             number(last->applied), number(status->applied));
    }
    if (status->term == last->term && last->vote != 0 && status->vote != last->vote) {
        sim_checker_violated(checker, "node-%u voted twice in term %llu", node + 1, number(status->term));
    }
}

/* Returns true if the log's last entry differs from the one seen at that index before, and is committed. Then all the
   old entries after it were in conflict too. */
static bool refuted_by_snapshot(const struct sim_checker *checker, unsigned node, raft_index last_index)
{
    uint32_t before = chain_of(&checker->nodes[node], last_index), chain;
    raft_term term;
    return before != 0 && checker->view.entry(checker->user, node, last_index, &term, &chain) && chain != before &&
           chain == committed_chain(checker, last_index);
}

/* Checks the first status after a restart. Entries that weren't durable may be gone. */
static void check_restart(struct sim_checker *checker, unsigned node, const struct raft_status *raft)
{
    struct sim_checked_node *checked = &checker->nodes[node];
    /* A late initial member may find the cluster already bootstrapped. It then starts in recovery. */
    bool late = !checked->known && raft->last_index == 0;
    if (raft->recovering && !late && !checked->was_recovering && !checked->corrupt) {
        sim_checker_failed(checker, SIM_FAILURE_OUTAGE,
                           "node-%u is recovering after a crash that can't have corrupted anything", node + 1);
    }
    if (checked->known && raft->last_index < checked->last.durable_index) {
        bool excused =
            checked->corrupt && checked->first_corrupt != 0 && raft->last_index + 1 >= checked->first_corrupt;
        if (refuted_by_snapshot(checker, node, raft->last_index)) {
            /* The crash came after the snapshot was durable, but before the log was reset. */
        } else if (!excused) {
            sim_checker_violated(checker, "node-%u had made index %llu durable, and has only %llu after its restart",
                                 node + 1, number(checked->last.durable_index), number(raft->last_index));
        } else if (!raft->recovering && !checked->stale_undetected) {
            sim_checker_violated(checker, "node-%u lost the entries from %llu to %llu, but isn't recovering", node + 1,
                                 number(raft->last_index + 1), number(checked->last.durable_index));
        }
    }
    if (checked->has_saved && !checked->state_corrupt) {
        if (raft->term < checked->saved_term) {
            sim_checker_violated(checker, "node-%u was in term %llu, and is in term %llu after its restart", node + 1,
                                 number(checked->saved_term), number(raft->term));
        } else if (raft->term == checked->saved_term && checked->saved_vote != 0 && raft->vote != checked->saved_vote) {
            sim_checker_violated(checker, "node-%u forgot its vote in term %llu over a restart", node + 1,
                                 number(raft->term));
        }
    }
    if (raft->recovering) {
        checked->was_recovering = true;
        return;
    }
    if (checked->stale_undetected) return;
    checked->was_recovering = false;
    checked->before_loss = (struct log_position){0};
    checked->corrupt = false;
    checked->state_corrupt = false;
}

/* Checks that the read index that ended the recovery was confirmed after the restart. */
static void check_caught_up(struct sim_checker *checker, unsigned node, const struct raft_status *raft)
{
    struct sim_checked_node *checked = &checker->nodes[node];
    if (raft->recovering || !checked->must_catch_up || checked->stale_undetected) return;
    checked->must_catch_up = false;
    /* The entry is compared only if the node still has it: a snapshot may have replaced it since the last check. */
    raft_term term;
    uint32_t own, chain = committed_chain(checker, checked->catch_up_index);
    bool has_entry = checker->view.entry(checker->user, node, checked->catch_up_index, &term, &own);
    if (raft->durable_index >= checked->catch_up_index && (!has_entry || chain == 0 || own == chain)) return;
    sim_checker_violated(checker,
                         "node-%u left recovery with a log up to %llu, but %llu was committed before its restart",
                         node + 1, number(raft->durable_index), number(checked->catch_up_index));
}

/* Checks that the node can't vote again in a term in which it voted before it lost its vote. */
static void check_lost_vote(struct sim_checker *checker, unsigned node, const struct raft_status *raft)
{
    const struct sim_checked_node *checked = &checker->nodes[node];
    if (checked->stale_undetected) return;
    if (raft->recovering || raft->term > checked->voted_term || raft->no_vote_before_term > checked->voted_term) return;
    if (raft->term == checked->voted_term && raft->vote == checked->voted_for) return;
    sim_checker_violated(checker,
                         "node-%u can vote again in term %llu, in which it voted before it lost its raft state",
                         node + 1, number(checked->voted_term));
}

static uint64_t sum_of_members(const struct configuration *members)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < members->count; i++) sum += members->items[i].id * (1 + members->items[i].role);
    return sum;
}

struct last_header {
    const struct sim_disk *disk;
    struct wal_segment_header header;
};

static void read_durable_header(void *user, const char *path)
{
    struct last_header *last = user;
    uint8_t block[WAL_BLOCK_BYTES];
    struct wal_segment_header header;
    if (sim_disk_read_durable(last->disk, path, 0, block, sizeof block) != sizeof block) return;
    if (wal_segment_header_decode(block, &header) == ERR_OK && header.file.number > last->header.file.number)
        last->header = header;
}

/* Checks a member that the leader of `term` has just promoted. It may have lost data again since its last reply, but then
   it hasn't finished recovering with this leader. */
static void check_promoted(struct sim_checker *checker, member_id id, raft_term term)
{
    for (unsigned node = 0; node < checker->node_count && checker->view.disk != NULL; node++) {
        const struct sim_checked_node *checked = &checker->nodes[node];
        if (checked->self != id || !checked->running || checked->last.recovering || checked->last.term != term)
            continue;

        struct last_header last = {.disk = checker->view.disk(checker->user, node)};
        sim_disk_each_file(last.disk, checker->log_prefix, read_durable_header, &last);
        if (!last.header.uncertain) continue;
        sim_checker_failed(checker, SIM_FAILURE_OUTAGE, "node-%u is promoted, but would be recovering after a crash",
                           node + 1);
    }
}

static bool is_second_of_term(const struct sim_checker *checker, unsigned node, raft_index index, raft_term term)
{
    raft_term earlier;
    uint32_t chain;
    return index >= 2 && (!checker->view.entry(checker->user, node, index - 2, &earlier, &chain) || earlier < term);
}

/* Checks that a leader changes the members only after the previous change and an entry of its own term are
   committed. */
static void check_change(struct sim_checker *checker, unsigned node, const struct replog_status *status)
{
    const struct raft_status *raft = &status->raft;
    struct sim_checked_node *checked = &checker->nodes[node];
    const struct configuration *members = checker->view.members(checker->user, node);
    raft_index before = checked->members_index, newest = members->index;
    if (newest == before && sum_of_members(members) == checked->members_sum) return;

    bool has_same_members = sum_of_members(members) == checked->members_sum;
    member_id nonvoters[MEMBERS_MAX];
    memcpy(nonvoters, checked->nonvoters, sizeof nonvoters);
    checked->members_index = newest;
    checked->members_sum = sum_of_members(members);
    for (uint32_t i = 0; i < MEMBERS_MAX; i++)
        checked->nonvoters[i] = i < members->count && members->items[i].role != MEMBER_VOTER ? members->items[i].id : 0;

    raft_term term;
    uint32_t chain;
    /* The leader may also have learned a committed configuration from a peer. */
    if (raft->role != RAFT_LEADER || newest <= before || newest == status->members->index ||
        !checker->view.entry(checker->user, node, newest, &term, &chain) || term != raft->term)
        return;
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        if (configuration_is_voter(members, nonvoters[i])) check_promoted(checker, nonvoters[i], term);
    }
    /* A jump repeats the configuration, right after the empty entry of a new leader (raft.h, 'Suspected'). */
    bool is_jump =
        has_same_members && checked->last.role != RAFT_LEADER && is_second_of_term(checker, node, newest, term);
    if (!is_jump && (raft->commit < before || !raft->may_serve)) {
        sim_checker_violated(
            checker,
            "node-%u changed the membership at index %llu too early: commit index %llu, previous change at %llu",
            node + 1, number(newest), number(raft->commit), number(before));
    }
}

/* Nodes that have committed the same entries must have the same configuration. */
static void check_members(struct sim_checker *checker, unsigned node, const struct replog_status *status)
{
    const struct configuration *members = status->members;
    size_t at = checker->members_count;
    while (at > 0 && checker->members[at - 1].index > members->index) at--;
    bool known = at > 0 && checker->members[at - 1].index == members->index;
    raft_index next = at < checker->members_count ? checker->members[at].index : UINT64_MAX;
    uint64_t ids = sum_of_members(members);
    if (status->raft.commit >= next || (known && checker->members[at - 1].ids != ids)) {
        sim_checker_violated(checker, "node-%u has %llu committed, but its configuration differs from other nodes'",
                             node + 1, number(status->raft.commit));
    }
    if (known) return;
    for (uint32_t i = 0; i < members->removed_count; i++) {
        if (configuration_find(members, members->removed[i]) == NULL) continue;
        sim_checker_violated(checker, "node-%u's configuration at index %llu contains a removed member", node + 1,
                             number(members->index));
    }
    if (at == checker->members_count) checker->newest_members = *members;
    checker->members =
        grow_array(checker->members, &checker->members_capacity, checker->members_count, sizeof *checker->members);
    memmove(checker->members + at + 1, checker->members + at,
            (checker->members_count++ - at) * sizeof *checker->members);
    checker->members[at] = (struct sim_known_members){.index = members->index, .ids = ids};
    for (uint32_t i = 0; i < members->count; i++) {
        if (!members->items[i].witness) checker->members[at].data_members[i] = members->items[i].id;
    }
}

void sim_checker_check(struct sim_checker *checker, unsigned node)
{
    struct replog_status status;
    struct sim_checked_node *checked = &checker->nodes[node];
    if (checker->violated || !checked->running || !checker->view.status(checker->user, node, &status)) return;
    if (checker->only_observes) {
        checked->self = status.self;
        if (status.raft.may_serve) checker->newest_members = *status.members;
        return;
    }
    checker->checks++;
    if (checked->self != 0 && checked->self != status.self) {
        /* The node's files were beyond repair, and it has joined again as another member. Nothing depends on the old
           one. */
        sim_checker_new_node(checker, node);
        checked->running = checked->restarted = true;
    }
    checked->self = status.self;
    const struct raft_status *raft = &status.raft;
    if (raft->applied > raft->commit || raft->commit > raft->last_index || raft->durable_index > raft->last_index) {
        sim_checker_violated(
            checker, "node-%u has inconsistent indexes: applied %llu, commit %llu, durable %llu, last %llu", node + 1,
            number(raft->applied), number(raft->commit), number(raft->durable_index), number(raft->last_index));
    }
    /* A crash can undo the detection until it is durable, and only then does the node respond to a leader. */
    if (raft->recovering && raft->leader != 0) checked->stale_undetected = false;
    bool more_durable = checked->restarted || raft->durable_index > checked->last.durable_index;
    if (checked->restarted) {
        check_restart(checker, node, raft);
    } else if (checked->known) {
        check_monotone(checker, node, &checked->last, raft);
    }
    bool restarted = checked->restarted;
    bool has_reason = checked->corrupt || checked->self == checked->wiped_self;
    if (!restarted && raft->recovering && !checked->last.recovering && !has_reason) {
        sim_checker_failed(checker, SIM_FAILURE_OUTAGE, "node-%u entered recovery although its disk is intact",
                           node + 1);
    }
    checked->restarted = false;
    scan_log(checker, node, raft, restarted);
    if (!checked->lacks_files) checked->kept_last = checked->durable_last;
    checked->lacks_files = status.lacks_files;
    if (more_durable) check_disk(checker, node, raft);
    if (restarted || status.snapshot_index != checked->snapshot_index) {
        checked->snapshot_index = status.snapshot_index;
        check_snapshot(checker, node, status.snapshot_index);
    }
    if (restarted && raft->recovering) {
        checked->must_catch_up = true;
        checked->catch_up_index = checker->commit;
    }
    check_caught_up(checker, node, raft);
    check_lost_vote(checker, node, raft);
    check_leader(checker, node, &status);
    checked->witness |= configuration_is_witness(status.members, status.self);
    checked->ever_durable = MAX(checked->ever_durable, raft->durable_index);
    if (!checked->witness) check_hash(checker, node, &status);
    if (raft->handed_to != 0 && raft->handed_to != checked->last.handed_to) check_transfer(checker, node, raft);
    check_change(checker, node, &status);
    check_members(checker, node, &status);
    if (status.diverged) sim_checker_violated(checker, "node-%u reports that its state has diverged", node + 1);
    checked->last = *raft;
    checked->known = true;
    checked->was_recovering |= raft->recovering;
    check_commit(checker, node, raft);
    if (checked->witness && checker->view.disk != NULL) check_witness_files(checker, node, raft);
}

void sim_checker_started(struct sim_checker *checker, unsigned node)
{
    checker->nodes[node].running = true;
    checker->nodes[node].restarted = true;
    sim_checker_check(checker, node);
}

void sim_checker_stopped(struct sim_checker *checker, unsigned node)
{
    struct sim_checked_node *checked = &checker->nodes[node];
    checked->running = false;
    raft_term term;
    member_id vote;
    if (!read_saved(checker, node, &term, &vote)) return;
    checked->has_saved = true;
    checked->saved_term = term;
    checked->saved_vote = vote;
    bool led = term < checker->leader_capacity && checker->leaders[term] == node + 1;
    if (vote == 0 || (vote == checked->self && !led) || term < checked->voted_term) return;
    checked->voted_term = term;
    checked->voted_for = vote;
}

static const struct sim_known_entry *find_entry(const struct sim_checker *checker, raft_index index, uint32_t chain)
{
    uint32_t i = index < checker->entry_of_capacity ? checker->entry_of[index] : 0;
    while (i != 0 && checker->entries[i - 1].chain != chain) i = checker->entries[i - 1].older;
    return i != 0 ? &checker->entries[i - 1] : NULL;
}

struct log_position sim_checker_acknowledged(const struct sim_checker *checker, unsigned node)
{
    const struct sim_checked_node *checked = &checker->nodes[node];
    for (raft_index index = MIN(checked->durable_last, checker->commit); index > checked->before_loss.index; index--) {
        uint32_t chain = chain_of(checked, index);
        const struct sim_known_entry *entry = find_entry(checker, index, chain);
        if (entry != NULL && chain == committed_chain(checker, index))
            return (struct log_position){index, entry->term, chain};
    }
    return checked->before_loss;
}

bool sim_checker_knows_state(const struct sim_checker *checker, struct log_position entry, uint64_t apply_hash)
{
    bool is_committed = entry.index <= checker->commit && committed_chain(checker, entry.index) == entry.chain;
    uint64_t hash = is_committed && entry.index < checker->hash_capacity ? checker->hashes[entry.index] : 0;
    return find_entry(checker, entry.index, entry.chain) != NULL &&
           (hash <= 1 || apply_hash == 0 || hash == apply_hash);
}

void sim_checker_new_node(struct sim_checker *checker, unsigned node)
{
    struct sim_checked_node *checked = &checker->nodes[node];
    mem_free(checked->chains);
    *checked = (struct sim_checked_node){.wiped_self = checked->self != 0 ? checked->self : checked->wiped_self};
}

void sim_checker_forget_history(struct sim_checker *checker)
{
    struct sim_checker old = *checker;
    sim_checker_init(checker, old.world, old.node_count);
    checker->view = old.view;
    checker->user = old.user;
    checker->checks = old.checks;
    checker->elections = old.elections;
    for (unsigned i = 0; i < old.node_count; i++) {
        checker->nodes[i] =
            (struct sim_checked_node){.running = old.nodes[i].running, .restarted = true, .was_recovering = true};

        /* The fork may have grown since its election, so the votes can't be counted anymore. */
        struct replog_status status;
        if (!old.view.status(old.user, i, &status) || status.raft.role != RAFT_LEADER) continue;
        checker->leaders =
            grow_array(checker->leaders, &checker->leader_capacity, status.raft.term, sizeof *checker->leaders);
        checker->leaders[status.raft.term] = i + 1;
    }
    sim_checker_free(&old);
}

void sim_checker_stale_disk(struct sim_checker *checker, unsigned node)
{
    checker->nodes[node].stale_undetected = true;
}

void sim_checker_corrupt(struct sim_checker *checker, unsigned node, raft_index first_lost, bool state)
{
    struct sim_checked_node *checked = &checker->nodes[node];
    if (first_lost != 0 && (checked->first_corrupt == 0 || !checked->corrupt || first_lost < checked->first_corrupt)) {
        checked->first_corrupt = first_lost;
    }
    checked->corrupt = true;
    checked->state_corrupt |= state;
}
