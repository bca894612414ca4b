#include "wal_fixture.h"

#include <stdio.h>
#include <stdlib.h>

#include "../unit.h"
#include "base/mem.h"

static void on_written(void *user, uint64_t number, uint64_t file_bytes)
{
    struct wal_fixture *fixture = user;
    assert_int_equal(number, fixture->write_number);
    assert_int_equal(fixture->failed_count, 0);
    assert_true(file_bytes > 0 && file_bytes % WAL_BATCH_ALIGNMENT == 0);
    fixture->written_count++;
    fixture->written_bytes = file_bytes;
    fixture->log = fixture->next;
}

static void on_full(void *user, bool full)
{
    struct wal_fixture *fixture = user;
    if (full) {
        fixture->full_count++;
    } else {
        fixture->not_full_count++;
    }
}

static void on_failed(void *user, const char *text)
{
    struct wal_fixture *fixture = user;
    fixture->failed_count++;
    snprintf(fixture->failed_text, sizeof fixture->failed_text, "%s", text);
}

static void on_corrupt(void *user)
{
    struct wal_fixture *fixture = user;
    fixture->corrupt_count++;
}

static const struct wal_callbacks handler = {
    .written = on_written, .full = on_full, .failed = on_failed, .corrupt = on_corrupt};

static void open_manager(struct wal_fixture *fixture)
{
    /* Filling a segment takes several steps. */
    size_t fill_bytes = fixture->segment_bytes < 4096 * 1024 ? (size_t)fixture->segment_bytes / 4 : 1024 * 1024;
    struct wal_config config = {.directory = LOG_DIRECTORY,
                                .fill_bytes = fill_bytes,
                                .buffer_bytes = WAL_BUFFER_BYTES_MAX,
                                .metadata_file = LOG_METADATA,
                                .segment_bytes = fixture->segment_bytes,
                                .compresses = fixture->compresses,
                                .disk = &fixture->disk_fixture.disk.disk,
                                .queue = &fixture->disk_fixture.queue,
                                .logger = &fixture->disk_fixture.logger};
    fixture->manager = wal_new(&config, &handler, fixture);
}

void wal_fixture_init(struct wal_fixture *fixture, uint64_t seed, uint64_t segment_bytes)
{
    memset(fixture, 0, sizeof *fixture);
    disk_fixture_init(&fixture->disk_fixture, seed);
    random_seed(&fixture->random, seed);
    fixture->segment_bytes = segment_bytes;
    fixture->term = 1;
    open_manager(fixture);
}

void wal_fixture_free(struct wal_fixture *fixture)
{
    wal_free(fixture->manager);
    disk_fixture_free(&fixture->disk_fixture);
}

void wal_fixture_restart(struct wal_fixture *fixture, bool power_loss)
{
    wal_free(fixture->manager);
    disk_fixture_restart(&fixture->disk_fixture, power_loss);
    fixture->failed_count = 0;
    open_manager(fixture);
}

static void on_entry(void *user, struct entry *entry)
{
    struct wal_fixture *fixture = user;
    struct model_log *found = &fixture->found;
    raft_index index = entry_index(entry);
    assert_in_range(index, fixture->found_commit + 1, found->last_index + 1);
    assert_true(entry_follows(entry, found->entries[index - 1].chain));
    assert_true(entry_term(entry) >= found->entries[index - 1].term);
    found->entries[index] = (struct model_entry){.term = entry_term(entry), .chain = entry_chain(entry)};
    found->last_index = index;
    entry_unref(entry);
}

static void on_commit(void *user, raft_index commit, uint64_t file_bytes)
{
    struct wal_fixture *fixture = user;
    assert_true(file_bytes > 0 && file_bytes % WAL_BATCH_ALIGNMENT == 0);
    assert_true(commit <= fixture->found.last_index);
    assert_true(commit >= fixture->found_commit);
    fixture->found_commit = commit;
    fixture->replayed_bytes += file_bytes;
}

enum error wal_fixture_recover(struct wal_fixture *fixture)
{
    struct wal_replay_sink sink = {.entry = on_entry, .commit = on_commit};
    raft_index base = fixture->log.base_index;
    fixture->found.base_index = base;
    fixture->found.last_index = base;
    fixture->found.entries[base] = fixture->log.entries[base];
    fixture->found_commit = base;
    fixture->replayed_bytes = 0;
    bool fresh = fixture->log.last_index == 0 && fixture->next.last_index == 0;
    struct log_position position = {base, fixture->log.entries[base].term, fixture->log.entries[base].chain};
    struct wal_recovery *recovery;
    uint64_t operation_count = fixture->disk_fixture.disk.counters.operations;
    enum error error = wal_inspect(fixture->manager, LOG_ID, fresh, position, &sink, fixture, &fixture->result,
                                   &recovery, fixture->text);
    assert_int_equal(fixture->disk_fixture.disk.counters.operations, operation_count);
    bool start_fails = fixture->is_sole_voter && fixture->result.outcome == WAL_UNCERTAIN;
    if (error == ERR_OK && !start_fails) error = wal_recover(recovery, &fixture->result, fixture->text);
    wal_recovery_free(recovery);
    assert_int_equal(error != ERR_OK, fixture->text[0] != 0);
    if (error == ERR_OK) {
        assert_int_equal(fixture->result.last_index, fixture->found.last_index);
        assert_int_equal(fixture->result.last_chain, fixture->found.entries[fixture->found.last_index].chain);
    }
    return error;
}

static bool same_log(const struct model_log *a, const struct model_log *b)
{
    if (a->last_index != b->last_index || a->base_index != b->base_index) return false;
    for (raft_index i = a->base_index; i <= a->last_index; i++) {
        if (a->entries[i].chain != b->entries[i].chain || a->entries[i].term != b->entries[i].term) return false;
    }
    return true;
}

void wal_fixture_recover_ok(struct wal_fixture *fixture, enum wal_outcome outcome)
{
    enum error error = wal_fixture_recover(fixture);
    if (error != ERR_OK) print_message("recover: %s\n", fixture->text);
    assert_int_equal(error, ERR_OK);
    if (fixture->result.outcome > outcome) {
        print_message("seed %llu: %s, not %s: known up to %llu: %s\n",
                      (unsigned long long)fixture->disk_fixture.world.seed, wal_outcome_name(fixture->result.outcome),
                      wal_outcome_name(outcome), (unsigned long long)fixture->result.known_last_index,
                      fixture->result.corruption);
    }
    /* After a crash, the log may be clean where a torn end was expected. No other difference is allowed. */
    assert_true(fixture->result.outcome <= outcome);
    if (!same_log(&fixture->found, &fixture->log) && !same_log(&fixture->found, &fixture->next)) {
        print_message("found up to %llu, acknowledged %llu, begun %llu: %s\n",
                      (unsigned long long)fixture->found.last_index, (unsigned long long)fixture->log.last_index,
                      (unsigned long long)fixture->next.last_index, fixture->result.corruption);
        fail();
    }
    fixture->log = fixture->found;
    fixture->next = fixture->found;
}

static struct entry *make_entry(struct wal_fixture *fixture, raft_index index, uint32_t previous_chain,
                                size_t payload_bytes)
{
    struct entry *entry = entry_new(ENTRY_COMMAND, payload_bytes);
    uint8_t *payload = entry_payload(entry);
    uint64_t noise = random_u64(&fixture->random);
    /* Each 64 bytes repeat a pattern of their own, so the payload compresses to about a fifth. */
    for (size_t i = 0; i < payload_bytes; i++) payload[i] = (uint8_t)(random_mix(noise + i / 64) >> (i % 8 * 8)) % 64;
    entry_seal(entry, index, fixture->term, previous_chain);
    return entry;
}

void wal_fixture_begin_write(struct wal_fixture *fixture, raft_index previous, unsigned count, size_t payload_bytes)
{
    struct raft_write write = {.number = ++fixture->write_number,
                               .first_index = previous + 1,
                               .commit = fixture->commit,
                               .entry_count = count};
    write.entries = mem_alloc(count * sizeof *write.entries);
    fixture->next = fixture->log;
    struct model_entry before = fixture->log.entries[previous];
    write.previous_term = before.term;
    write.previous_chain = before.chain;
    uint32_t chain = before.chain;
    for (unsigned i = 0; i < count; i++) {
        raft_index index = previous + 1 + i;
        assert_true(index < MODEL_ENTRIES_MAX);
        write.entries[i] = make_entry(fixture, index, chain, payload_bytes);
        chain = entry_chain(write.entries[i]);
        fixture->next.entries[index] = (struct model_entry){.term = fixture->term, .chain = chain};
        fixture->next.last_index = index;
    }
    struct entry *first = write.entries[0];
    wal_append(fixture->manager, &write);
    if (fixture->failed_count == 0) assert_int_equal(write.entry_count, 0);
    if (write.entry_count > 0) assert_ptr_equal(write.entries[0], first); /* the write doesn't move the entries */
    for (unsigned i = 0; i < write.entry_count; i++) entry_unref(write.entries[i]);
    mem_free(write.entries);
}

void wal_fixture_write(struct wal_fixture *fixture, raft_index previous, unsigned count, size_t payload_bytes)
{
    unsigned before = fixture->written_count;
    wal_fixture_begin_write(fixture, previous, count, payload_bytes);
    disk_fixture_run(&fixture->disk_fixture);
    assert_int_equal(fixture->written_count, before + 1);
    assert_true(wal_idle(fixture->manager));
}

void wal_fixture_append(struct wal_fixture *fixture, unsigned count, size_t payload_bytes)
{
    wal_fixture_write(fixture, fixture->log.last_index, count, payload_bytes);
}

void wal_fixture_snapshot(struct wal_fixture *fixture, raft_index index)
{
    assert_in_range(index, fixture->log.base_index, fixture->log.last_index);
    fixture->log.base_index = index;
    fixture->next.base_index = index;
    if (fixture->commit < index) fixture->commit = index;
}

static void on_reset(void *user)
{
    struct wal_fixture *fixture = user;
    fixture->reset_count++;
}

void wal_fixture_begin_reset(struct wal_fixture *fixture, raft_index index)
{
    /* The snapshot is already saved, so this is the log from now on, whether or not the reset completes. */
    fixture->term++;
    fixture->log.base_index = index;
    fixture->log.last_index = index;
    fixture->log.entries[index] =
        (struct model_entry){.term = fixture->term, .chain = (uint32_t)random_u64(&fixture->random)};
    fixture->next = fixture->log;
    fixture->commit = index;
    wal_reset(fixture->manager, index, fixture->term, fixture->log.entries[index].chain, on_reset, fixture);
}

static void on_read(void *user, uint64_t token, struct entry *const *entries, uint32_t count)
{
    struct wal_fixture *fixture = user;
    fixture->read_count++;
    fixture->read_token = token;
    fixture->read_entries = count;
    for (uint32_t i = 0; i < count; i++) {
        raft_index index = fixture->read_first + i;
        assert_int_equal(entry_index(entries[i]), index);
        assert_true(index <= fixture->log.last_index);
        assert_int_equal(entry_chain(entries[i]), fixture->log.entries[index].chain);
        assert_int_equal(entry_term(entries[i]), fixture->log.entries[index].term);
    }
}

uint32_t wal_fixture_read(struct wal_fixture *fixture, raft_index first, raft_index last, uint64_t bytes_max)
{
    unsigned before = fixture->read_count;
    fixture->read_first = first;
    wal_read(fixture->manager, first, last, bytes_max, on_read, fixture, first * 3);
    disk_fixture_run(&fixture->disk_fixture);
    if (fixture->disk_fixture.disk.dead) return 0;
    assert_int_equal(fixture->read_count, before + 1);
    assert_int_equal(fixture->read_token, first * 3);
    if (fixture->read_entries > 0) assert_true(first + fixture->read_entries - 1 <= last);
    return fixture->read_entries;
}

void wal_fixture_begin_read(struct wal_fixture *fixture, raft_index first, raft_index last)
{
    wal_read(fixture->manager, first, last, UINT64_MAX, on_read, fixture, first);
}

const char *wal_fixture_segment(uint64_t number)
{
    static char path[64];
    char name[WAL_SEGMENT_NAME_BYTES];
    wal_segment_name((struct wal_file){number, number}, name);
    snprintf(path, sizeof path, "%s/%s", LOG_DIRECTORY, name);
    return path;
}
