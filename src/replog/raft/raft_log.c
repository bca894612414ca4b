#include "replog/raft/raft_internal.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"

static void push_run(struct raft_log *log, raft_index first_index, raft_term term)
{
    MEM_GROW(log->runs, log->run_count, log->run_capacity);
    log->runs[log->run_count++] = (struct raft_term_run){.first_index = first_index, .term = term};
}

static void raft_log_begin_after(struct raft_log *log, raft_index index, raft_term term, uint32_t chain)
{
    log->first_index = index + 1;
    log->cache_first = index + 1;
    log->last_index = index;
    log->cache_base_chain = chain;
    log->durable_index = index;
    log->unwritten_first = index + 1;
    log->run_count = 0;
    push_run(log, index, term);
}

void raft_log_init(struct raft_log *log, raft_index index, raft_term term, uint32_t chain)
{
    *log = (struct raft_log){0};
    raft_log_begin_after(log, index, term, chain);
}

static void drop_entries(struct raft_log *log)
{
    for (size_t i = 0; i < log->count; i++) entry_unref(log->entries[log->head + i]);
    log->head = 0;
    log->count = 0;
    log->cached_bytes = log->undurable_bytes = 0;
}

void raft_log_free(struct raft_log *log)
{
    drop_entries(log);
    mem_free(log->entries);
    mem_free(log->runs);
    *log = (struct raft_log){0};
}

void raft_log_reset(struct raft_log *log, raft_index index, raft_term term, uint32_t chain)
{
    drop_entries(log);
    log->write_pending = false;
    raft_log_begin_after(log, index, term, chain);
}

void raft_log_recovered(struct raft_log *log)
{
    log->durable_index = log->last_index;
    log->unwritten_first = log->last_index + 1;
    log->undurable_bytes = 0;
}

/* Returns the last run that begins at or before `index`; there must be one. */
static size_t raft_log_find_run(const struct raft_log *log, raft_index index)
{
    size_t low = 0, high = log->run_count;
    if (log->runs[high - 1].first_index <= index) return high - 1; /* the usual case */
    while (high - low > 1) {
        size_t middle = low + (high - low) / 2;
        if (log->runs[middle].first_index <= index) {
            low = middle;
        } else {
            high = middle;
        }
    }
    return low;
}

raft_term raft_log_term(const struct raft_log *log, raft_index index)
{
    if (index + 1 < log->first_index || index > log->last_index) return 0;
    return log->runs[raft_log_find_run(log, index)].term;
}

uint32_t raft_log_chain(const struct raft_log *log, raft_index index)
{
    CHECK(index + 1 >= log->cache_first && index <= log->last_index);
    if (index + 1 == log->cache_first) return log->cache_base_chain;
    return entry_chain(raft_log_entry(log, index));
}

raft_index raft_log_last_at_most(const struct raft_log *log, raft_index index, raft_term term)
{
    if (index > log->last_index) index = log->last_index;
    if (index + 1 <= log->first_index) return log->first_index - 1;
    size_t run = raft_log_find_run(log, index);
    while (run > 0 && log->runs[run].term > term) {
        index = log->runs[run].first_index - 1;
        run--;
    }
    return index;
}

struct entry *raft_log_entry(const struct raft_log *log, raft_index index)
{
    CHECK(index >= log->cache_first && index <= log->last_index);
    return log->entries[log->head + (index - log->cache_first)];
}

void raft_log_append(struct raft_log *log, struct entry *entry)
{
    CHECK(entry_index(entry) == log->last_index + 1);
    if (log->head + log->count == log->capacity && log->head > log->capacity / 2) {
        memmove(log->entries, log->entries + log->head, log->count * sizeof log->entries[0]);
        log->head = 0;
    }
    MEM_GROW(log->entries, log->head + log->count, log->capacity);
    log->entries[log->head + log->count++] = entry;
    log->cached_bytes += entry->record_bytes;
    log->undurable_bytes += entry->record_bytes;
    log->last_index++;
    if (entry_term(entry) != log->runs[log->run_count - 1].term) push_run(log, log->last_index, entry_term(entry));
}

void raft_log_truncate(struct raft_log *log, raft_index index)
{
    CHECK(index >= log->cache_first);
    while (log->last_index >= index) {
        struct entry *entry = raft_log_entry(log, log->last_index);
        log->cached_bytes -= entry->record_bytes;
        if (log->last_index > log->durable_index) log->undurable_bytes -= entry->record_bytes;
        entry_unref(entry);
        log->count--;
        log->last_index--;
    }
    while (log->run_count > 1 && log->runs[log->run_count - 1].first_index >= index) log->run_count--;
    if (log->durable_index >= index) PROBE(TRUNCATED_DURABLE);
    if (log->durable_index >= index) log->durable_index = index - 1;
    if (log->unwritten_first > index) log->unwritten_first = index;
    if (log->write_pending && log->write_last >= index) PROBE(TRUNCATED_DURING_WRITE);
    if (log->write_pending && log->write_last >= index) log->write_last = index - 1;
}

#define EVICT_PREFETCH_ENTRIES 8u

void raft_log_evict(struct raft_log *log, raft_index limit, uint64_t bytes_max)
{
    while (log->count > 0 && log->cached_bytes > bytes_max && log->cache_first <= limit) {
        struct entry *entry = log->entries[log->head];
        /* Prefetch an entry that will be evicted soon, because the oldest entries are unlikely to be in the CPU
           cache. */
        if (log->count > EVICT_PREFETCH_ENTRIES)
            __builtin_prefetch(log->entries[log->head + EVICT_PREFETCH_ENTRIES], 1);
        log->cache_base_chain = entry_chain(entry);
        log->cached_bytes -= entry->record_bytes;
        entry_unref(entry);
        log->head++;
        log->count--;
        log->cache_first++;
    }
}

void raft_log_remove_before(struct raft_log *log, raft_index index)
{
    if (index <= log->first_index) return;
    CHECK(index <= log->last_index + 1);
    if (index > log->cache_first) raft_log_evict(log, index - 1, 0);
    size_t run = raft_log_find_run(log, index - 1);
    memmove(log->runs, log->runs + run, (log->run_count - run) * sizeof log->runs[0]);
    log->run_count -= run;
    log->runs[0].first_index = index - 1;
    log->first_index = index;
}

bool raft_log_written(struct raft_log *log, uint64_t number)
{
    if (!log->write_pending || number != log->write_number) return false;
    log->write_pending = false;
    if (log->write_last <= log->durable_index) return false;
    while (log->durable_index < log->write_last) {
        log->undurable_bytes -= raft_log_entry(log, ++log->durable_index)->record_bytes;
    }
    return true;
}

uint32_t raft_log_count_that_fits(const struct raft_log *log, raft_index first, uint64_t bytes_max, uint64_t *bytes)
{
    uint32_t count = 0;
    *bytes = 0;
    for (raft_index i = first; i <= log->last_index; i++) {
        uint64_t size = raft_log_entry(log, i)->record_bytes;
        if (count > 0 && *bytes + size > bytes_max) break;
        *bytes += size;
        count++;
    }
    return count;
}
