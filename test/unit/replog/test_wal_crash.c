/*
 * A member goes through many crashes, with batches, conflicts, snapshots, removed segments and installs in between.
 * Each crash keeps any part of the write in progress. Then the log is recovered, and the member continues by the rules
 * of wal_scan.h. In runs with corruption, recovery must never treat an acknowledged entry as absent, however often a crash
 * interrupts the repair.
 */
#include <stdio.h>
#include <stdlib.h>

#include "../quick.h"
#include "../unit.h"
#include "base/mem.h"
#include "log_fixture.h"
#include "replog/log/wal_scan.h"

#define SEGMENT_BYTES (24u * 1024)
#define PAYLOAD_MAX 700

struct member {
    struct fixture fixture;   /* its log is the one on disk, or the one being written */
    struct fixture_log truth; /* all acknowledged entries; the peers have them */
    struct fixture_base base;
    uint64_t last_segment_known; /* according to the metadata */
    uint32_t segment_of[4096];   /* index in fixture.segments for each entry */
    bool uncertain;
    bool endless;
    uint32_t corruptions;
    /* Every entry that was ever durable. */
    struct fixture_base *history;
    size_t history_count;
};

static struct fixture *fixture_of(struct member *member)
{
    return &member->fixture;
}

static void forget_batches(struct fixture *fixture)
{
    for (uint32_t i = 0; i < fixture->batch_count; i++) fixture_log_free(&fixture->batches[i].after);
    fixture->batch_count = 0;
}

static void remember(struct member *member, const struct fixture_log *log)
{
    size_t most = member->history_count + log->count + 1;
    member->history = mem_realloc(member->history, most * sizeof *member->history);
    for (raft_index i = log->count; i > 0; i--) {
        struct fixture_base entry = fixture_base_at(log, i);
        bool known = false;
        for (size_t h = member->history_count; h-- > 0 && !known;) {
            known = member->history[h].index == entry.index && member->history[h].chain == entry.chain;
        }
        /* The chain identifies all earlier entries, so they are known too. */
        if (known) break;
        member->history[member->history_count++] = entry;
    }
}

static void set_truth(struct member *member)
{
    fixture_log_free(&member->truth);
    member->truth = fixture_log_copy(&member->fixture.log, member->fixture.log.count);
    remember(member, &member->truth);
}

static bool was_written(const struct member *member, const struct entry *entry)
{
    for (size_t h = 0; h < member->history_count; h++) {
        if (member->history[h].index == entry_index(entry) && member->history[h].chain == entry_chain(entry)) {
            return true;
        }
    }
    return false;
}

/* Returns the last index up to which the log on disk equals the acknowledged one. */
static raft_index common(const struct member *member)
{
    const struct fixture_log *log = &member->fixture.log;
    raft_index index = log->count < member->truth.count ? log->count : member->truth.count;
    while (index > 0 && fixture_chain(log, index) != fixture_chain(&member->truth, index)) index--;
    return index;
}

static void begin_segment(struct member *member, const struct wal_scan_result *after)
{
    struct fixture *fixture = fixture_of(member);
    struct fixture_segment *segment = fixture_add_segment(fixture, SEGMENT_BYTES);
    if (after == NULL) return;
    segment->file.number = after->next_segment_number;
    fixture->next_number = after->next_batch_number;
    struct wal_segment_header header;
    wal_scan_next_header(after, &header);
    header.log_id = FIXTURE_LOG_ID;
    header.file = segment->file;
    header.size_bytes = segment->size;
    /* The header is written with the first batch, and only kept in memory until then. */
    wal_segment_header_encode(&header, segment->data);
    fixture->uncertainty = header;
}

static void ensure_capacity(struct member *member, size_t record_bytes)
{
    struct fixture *fixture = fixture_of(member);
    if (fixture->segment_count == 0 || fixture->end_offset + wal_batch_file_bytes(record_bytes) > SEGMENT_BYTES) {
        begin_segment(member, NULL);
    }
}

static struct fixture_batch *written(struct member *member, struct fixture_batch *batch)
{
    assert_true(batch->last_index < ARRAY_COUNT(member->segment_of));
    for (raft_index i = batch->first_index; i <= batch->last_index; i++) member->segment_of[i] = batch->segment;
    return batch;
}

/* Writes one batch: new entries, a conflict, or entries that a peer sends again because the member lacks them. */
static struct fixture_batch *write_batch(struct member *member)
{
    struct fixture *fixture = fixture_of(member);
    struct random *random = &fixture->random;
    uint32_t count = (uint32_t)random_between(random, 1, 5);
    ensure_capacity(member, count * (ENTRY_HEADER_BYTES + PAYLOAD_MAX));
    raft_index good = common(member);
    if (member->uncertain && good < member->truth.count) {
        if (count > member->truth.count - good) count = (uint32_t)(member->truth.count - good);
        struct entry *entries[5];
        for (uint32_t i = 0; i < count; i++) entries[i] = entry_ref(member->truth.entries[good + i]);
        return written(member, fixture_write_entries(fixture, entries, count));
    }
    raft_index first = fixture->log.count + 1;
    if (!member->uncertain && fixture->log.count > fixture->commit + 1 && random_chance(random, 200)) {
        first = random_between(random, fixture->commit + 1, fixture->log.count);
    }
    return written(member, fixture_write_batch(fixture, first, count, PAYLOAD_MAX));
}

/* Handles the end of the write's sync. */
static void acknowledge(struct member *member)
{
    struct fixture *fixture = fixture_of(member);
    member->last_segment_known = fixture->segments[fixture->segment_count - 1].file.number;
    if (member->uncertain && common(member) < member->truth.count) return; /* the repair isn't complete yet */
    if (member->uncertain) {
        member->uncertain = false;
        fixture->uncertainty = (struct wal_segment_header){0};
        /* The member didn't know how many entries it lacked. It has now learned that from a leader, and the next
           segment records this. */
        if (member->endless) begin_segment(member, NULL);
        member->endless = false;
    }
    set_truth(member);
    if (random_chance(&fixture->random, 400)) {
        fixture->commit = random_between(&fixture->random, fixture->commit, fixture->log.count);
    }
}

/* The crash keeps any subset of the write's sectors. */
static void tear(struct member *member, const struct fixture_batch *batch)
{
    struct fixture *fixture = fixture_of(member);
    struct random *random = &fixture->random;
    const struct fixture_segment *segment = &fixture->segments[batch->segment];
    uint32_t style = (uint32_t)random_below(random, 4);
    uint32_t written = (uint32_t)(batch->file_bytes / WAL_BLOCK_BYTES); /* including the padding */
    for (uint32_t b = 0; b < written; b++) {
        uint8_t *block = fixture_block(fixture, batch, b);
        if (style == 0 || (style < 3 && random_chance(random, 400))) fixture_unwrite(segment, block, 1);
    }
    if (style == 2) {
        uint8_t *block = fixture_block(fixture, batch, (uint32_t)random_below(random, written));
        size_t cut = random_chance(random, 100) ? 511 : (size_t)random_below(random, WAL_BLOCK_BYTES);
        memcpy(block + cut, segment->before + (block - segment->data) + cut, WAL_BLOCK_BYTES - cut);
    }
    if (batch->begins_segment && random_chance(random, 500)) {
        uint8_t *header = fixture_header(fixture, batch->segment);
        size_t cut = random_chance(random, 500) ? 0 : (size_t)random_below(random, WAL_BLOCK_BYTES);
        memcpy(header + cut, segment->before + cut, WAL_BLOCK_BYTES - cut);
    }
}

/* Drops the segments before the first one with an entry above the base. The header's index isn't enough, because its
   batch may have been torn. */
static void drop_segments(struct member *member)
{
    struct fixture *fixture = fixture_of(member);
    uint32_t keep = fixture->segment_count - 1;
    for (raft_index i = member->base.index + 1; i <= fixture->log.count; i++) {
        if (member->segment_of[i] < keep) keep = member->segment_of[i];
    }
    for (uint32_t s = 0; s < keep; s++) fixture->segments[s].missing = true;
}

static void corruption_something(struct member *member)
{
    struct fixture *fixture = fixture_of(member);
    struct random *random = &fixture->random;
    struct fixture_segment *segment = &fixture->segments[random_below(random, fixture->segment_count)];
    if (segment->missing) return;
    uint64_t at = random_below(random, segment->size);
    switch (random_below(random, 3)) {
    case 0:
        segment->data[at] ^= (uint8_t)(1u << random_below(random, 8));
        break;
    case 1:
        /* A lost sector somewhere before the end. At the end, a lost sector looks like the result of a crash, and can't
           be distinguished from it. The end may include two segments while the first write of the last one is in
           progress. */
        if (segment + 2 >= &fixture->segments[fixture->segment_count]) return;
        if (segment - fixture->segments >= (long)member->segment_of[member->truth.count]) return;
        fixture_unwrite(segment, segment->data + at / WAL_BLOCK_BYTES * WAL_BLOCK_BYTES, 1);
        break;
    default: {
        uint64_t from = random_below(random, segment->size);
        memmove(segment->data + at / WAL_BLOCK_BYTES * WAL_BLOCK_BYTES,
                segment->data + from / WAL_BLOCK_BYTES * WAL_BLOCK_BYTES, WAL_BLOCK_BYTES);
        /* Here too, a block that looks unwritten or partial would look like the result of a crash during the last
           write. */
        uint32_t block = (uint32_t)(at / WAL_BLOCK_BYTES);
        uint8_t *changed = segment->data + (size_t)block * WAL_BLOCK_BYTES;
        struct wal_block_header header;
        enum wal_block_state state = wal_block_verify(FIXTURE_LOG_ID, segment->file, block, changed, &header);
        if (state == WAL_BLOCK_UNWRITTEN || state == WAL_BLOCK_PARTIAL) changed[511] = 7;
        break;
    }
    }
    member->corruptions++;
}

static bool reaches(raft_term term_a, raft_index index_a, raft_term term_b, raft_index index_b)
{
    return term_a != term_b ? term_a > term_b : index_a >= index_b;
}

static void recover(struct member *member, uint64_t seed, int cycle, bool in_flight)
{
    struct fixture *fixture = fixture_of(member);
    struct fixture_found found = fixture_scan(fixture, member->base, member->last_segment_known);
    const struct wal_scan_result *result = &found.result;
    const struct fixture_log *truth = &member->truth;

    /* Everything that was found must be acknowledged, or part of the write in progress. */
    raft_index whole = found.base + found.log.count;
    bool is_new = in_flight && fixture_found_is(&found, &fixture->log);
    bool wrong = false;
    for (uint32_t i = 0; i < found.log.count && !is_new; i++) {
        raft_index index = found.base + i + 1;
        const struct entry *entry = found.log.entries[i];
        if (index <= truth->count && entry_chain(entry) == fixture_chain(truth, index)) continue;
        /* If a batch is lost, the entries that it had replaced may reappear. But they must never replace an entry that
           is known to be committed. */
        bool old = result->outcome == WAL_UNCERTAIN && index > found.commit && was_written(member, entry);
        wrong = wrong || !old;
    }
    bool lacks = !is_new && whole < truth->count;
    if (result->outcome != WAL_UNCERTAIN) wrong = wrong || lacks;
    if (result->outcome == WAL_UNCERTAIN && result->extent_known && !is_new) {
        wrong = wrong || !reaches(result->known_last_term, result->known_last_index, fixture_term(truth, truth->count),
                                  truth->count);
    }
    /* Crashes without corruption never make a log uncertain. */
    if (member->corruptions == 0) wrong = wrong || result->outcome == WAL_UNCERTAIN;
    if (wrong) {
        fail_msg("seed %d, cycle %d: %s, up to %d of %d, known %d, extent %d, base %d (%s)", (int)seed, cycle,
                 wal_outcome_name(result->outcome), (int)whole, (int)truth->count, (int)result->known_last_index,
                 result->extent_known, (int)member->base.index, result->corruption);
    }

    /* The member continues with the recovered log. The snapshot replaces all entries below it. */
    struct fixture_log now = fixture_log_copy(truth, (uint32_t)found.base);
    now.entries = mem_realloc(now.entries, (now.count + found.log.count + 1) * sizeof(struct entry *));
    for (uint32_t i = 0; i < found.log.count; i++) now.entries[now.count++] = entry_ref(found.log.entries[i]);
    forget_batches(fixture);
    fixture_log_free(&fixture->log);
    fixture->log = now;
    for (uint32_t i = 0; i < found.log.count; i++) {
        for (uint32_t s = 0; s < fixture->segment_count; s++) {
            if (fixture->segments[s].file.number == found.segment_numbers[i])
                member->segment_of[found.base + i + 1] = s;
        }
    }
    fixture->uncertainty = (struct wal_segment_header){0};
    member->uncertain = result->outcome == WAL_UNCERTAIN;
    member->endless = member->uncertain && !result->extent_known;
    remember(member, &fixture->log);
    if (is_new && !member->uncertain) set_truth(member);
    if (fixture->commit < found.base) fixture->commit = found.base;
    if (result->outcome == WAL_CLEAN) {
        while (fixture->segment_count > 0 &&
               fixture->segments[fixture->segment_count - 1].file.number > result->last_segment_number) {
            fixture->segment_count--;
            mem_free(fixture->segments[fixture->segment_count].data);
            mem_free(fixture->segments[fixture->segment_count].before);
        }
        if (fixture->segment_count > 0) {
            assert_true(fixture->segments[fixture->segment_count - 1].file.number == result->last_segment_number);
        }
        fixture->end_offset = result->end_offset;
        fixture->next_number = result->next_batch_number;
    } else {
        begin_segment(member, result);
    }
    fixture_found_free(&found);
}

static void run(uint64_t seed, int cycles, bool corruption)
{
    struct member member = {0};
    struct fixture *fixture = fixture_of(&member);
    fixture_init(fixture, seed);
    for (int cycle = 0; cycle < cycles && fixture->segment_count + 30 < FIXTURE_SEGMENTS_MAX; cycle++) {
        uint32_t writes = (uint32_t)random_below(&fixture->random, 12);
        for (uint32_t w = 0; w < writes; w++) {
            write_batch(&member);
            acknowledge(&member);
            /* The member creates a snapshot, and removes the segments that it covers. */
            if (!member.uncertain && random_chance(&fixture->random, 150) && fixture->commit > member.base.index) {
                member.base = fixture_base_at(&fixture->log,
                                              random_between(&fixture->random, member.base.index, fixture->commit));
                if (random_chance(&fixture->random, 700)) drop_segments(&member);
            }
        }
        bool in_flight = random_chance(&fixture->random, 800);
        if (in_flight) tear(&member, write_batch(&member));
        if (fixture->segment_count == 0) continue;
        if (!in_flight && fixture->end_offset == WAL_SEGMENT_HEADER_BYTES) {
            /* The next segment's header is written with its first batch. */
            const struct fixture_segment *segment = &fixture->segments[fixture->segment_count - 1];
            fixture_unwrite(segment, segment->data, 1);
        }
        if (corruption && random_chance(&fixture->random, 300)) corruption_something(&member);
        if (corruption && random_chance(&fixture->random, 100)) corruption_something(&member);
        recover(&member, seed, cycle, in_flight);
    }
    fixture_log_free(&member.truth);
    mem_free(member.history);
    fixture_free(fixture);
}

TEST(crashes_alone_lose_nothing_and_leave_nothing_uncertain)
{
    for (uint64_t seed = 1; seed <= 200; seed += quick_step(5)) {
        fixture_reuses = seed % 2 == 0;
        run(seed, 25, false);
    }
}

TEST(corruption_is_never_taken_for_absence)
{
    for (uint64_t seed = 1000; seed < 1800; seed += quick_step(11)) {
        fixture_reuses = seed % 2 == 0;
        run(seed, 25, true);
    }
}

int main(int argc, char **argv)
{
    if (argc == 3) {
        /* `test_replog_wal_crash SEED corruption|crash` makes a single run. */
        uint64_t seed = strtoull(argv[1], NULL, 10);
        fixture_reuses = seed % 2 == 0;
        run(seed, 25, strcmp(argv[2], "corruption") == 0);
        return 0;
    }
    return unit_run(NULL, NULL);
}
