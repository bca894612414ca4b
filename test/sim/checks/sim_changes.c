#include "test/sim/checks/sim_changes.h"

#include <string.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "test/sim/checks/sim_contents.h"

#define BATCH_RECORDS 64

void sim_changes_free(struct sim_changes *changes)
{
    mem_free(changes->list);
    mem_free(changes->gaps);
    *changes = (struct sim_changes){0};
}

uint64_t sim_value_hash(struct bytes value)
{
    return (uint64_t)crc32c(0, value.data, value.size) << 32 | (uint32_t)value.size;
}

bool sim_change_is_within(const struct sim_change *change, struct bytes first, struct bytes range_end)
{
    struct bytes key = sim_change_key(change);
    if (range_end.size == 0) return bytes_equal(key, first);
    bool to_the_last = range_end.size == 1 && range_end.data[0] == 0;
    return bytes_compare(first, key) <= 0 && (to_the_last || bytes_compare(key, range_end) < 0);
}

bool sim_version_is(const struct sim_version *version, const Mvccpb__KeyValue *received, bool keys_only)
{
    bool has_value = version->version > 0 && !keys_only; /* a deletion has no value */
    return received->mod_revision == version->revision && received->create_revision == version->create_revision &&
           received->version == version->version && (uint64_t)received->lease == version->lease &&
           (has_value ? sim_value_hash(proto_bytes(received->value)) == version->value_hash : received->value.len == 0);
}

static struct sim_version version_of(const struct store_record *record)
{
    if (store_record_is_tombstone(record)) return (struct sim_version){.revision = record->mod_revision};
    struct buffer scratch = {0};
    uint64_t value_hash = sim_value_hash(store_record_value(record, &scratch));
    buffer_free(&scratch);
    return (struct sim_version){.revision = record->mod_revision,
                                .create_revision = store_record_create_revision(record),
                                .version = store_record_version(record),
                                .lease = store_record_lease(record),
                                .value_hash = value_hash};
}

static void append_change(struct sim_changes *changes, const struct store_record *record)
{
    MEM_GROW(changes->list, changes->count, changes->capacity);
    struct sim_change *change = &changes->list[changes->count++];
    *change = (struct sim_change){.now = version_of(record), .key_bytes = (uint8_t)record->key_bytes};
    CHECK(record->key_bytes <= SIM_CHANGE_KEY_BYTES_MAX);
    memcpy(change->key, store_record_key(record).data, record->key_bytes);
    if (store_record_previous(record) != NULL && !store_record_is_tombstone(store_record_previous(record))) {
        change->before = version_of(store_record_previous(record));
    }
    if (changes->made != NULL) changes->made(changes->user, change);
}

void sim_changes_collect(struct sim_changes *changes, const struct store *store)
{
    store_revision compacted = store_compacted_revision(store);
    if (compacted > changes->compacted) changes->compacted = compacted;
    if (store_current_revision(store) <= changes->revision) return;
    if (compacted > changes->revision) {
        MEM_GROW(changes->gaps, changes->gap_count, changes->gap_capacity);
        changes->gaps[changes->gap_count++] = (struct sim_changes_gap){changes->revision + 1, compacted};
        changes->complete_from = compacted + 1;
    }
    const struct store_record *records[BATCH_RECORDS];
    uint64_t position = 0;
    size_t count;
    while ((count = store_history_next(store, changes->revision, &position, records, BATCH_RECORDS)) > 0) {
        for (size_t i = 0; i < count; i++) append_change(changes, records[i]);
    }
    changes->revision = store_current_revision(store);
}

void sim_changes_follow_fork(struct sim_changes *changes, const struct store *store)
{
    changes->count = changes->gap_count = 0;
    changes->complete_from = 0;
    changes->fork_revision = changes->revision = changes->compacted = store_compacted_revision(store);
    changes->state_from = store_current_revision(store);

    size_t count;
    const struct store_record **records = sim_contents_by_revision(store, &count);
    for (size_t i = 0; i < count && records[i]->mod_revision <= changes->fork_revision; i++)
        append_change(changes, records[i]);
    mem_free(records);
    sim_changes_collect(changes, store);
}

bool sim_changes_is_in_gap(const struct sim_changes *changes, store_revision revision)
{
    for (uint32_t i = 0; i < changes->gap_count; i++) {
        if (changes->gaps[i].first <= revision && revision <= changes->gaps[i].last) return true;
    }
    return false;
}

uint32_t sim_changes_from(const struct sim_changes *changes, store_revision revision)
{
    uint32_t low = 0, high = changes->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (changes->list[middle].now.revision < revision) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}
