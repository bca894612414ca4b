#include "log_disk.h"

#include "base/check.h"
#include "base/mem.h"

struct entry *log_disk_entry(const struct log_disk *disk, raft_index index)
{
    CHECK(index > disk->base_index && index <= disk->last_index);
    return disk->entries[index - disk->base_index - 1];
}

raft_term log_disk_term_at(const struct log_disk *disk, raft_index index)
{
    if (index == disk->base_index) return disk->base_term;
    if (index < disk->base_index || index > disk->last_index) return 0;
    return entry_term(log_disk_entry(disk, index));
}

uint32_t log_disk_chain_at(const struct log_disk *disk, raft_index index)
{
    return index == disk->base_index ? disk->base_chain : entry_chain(log_disk_entry(disk, index));
}

void log_disk_truncate(struct log_disk *disk, raft_index index)
{
    while (disk->last_index >= index && disk->last_index > disk->base_index) {
        entry_unref(log_disk_entry(disk, disk->last_index));
        disk->last_index--;
    }
}

static void push(struct log_disk *disk, struct entry *entry)
{
    size_t count = (size_t)(disk->last_index - disk->base_index);
    MEM_GROW(disk->entries, count, disk->capacity);
    disk->entries[count] = entry;
    disk->last_index++;
}

void log_disk_append(struct log_disk *disk, struct entry *entry, raft_term term)
{
    entry_seal(entry, disk->last_index + 1, term, log_disk_chain_at(disk, disk->last_index));
    push(disk, entry);
}

void log_disk_rebase(struct log_disk *disk, raft_index index)
{
    if (index <= disk->base_index) return;
    raft_term term = log_disk_term_at(disk, index);
    uint32_t chain = log_disk_chain_at(disk, index);
    size_t dropped = (size_t)(index - disk->base_index), count = (size_t)(disk->last_index - disk->base_index);
    for (size_t i = 0; i < dropped; i++) entry_unref(disk->entries[i]);
    memmove(disk->entries, disk->entries + dropped, (count - dropped) * sizeof disk->entries[0]);
    disk->base_index = index;
    disk->base_term = term;
    disk->base_chain = chain;
}

void log_disk_restart(struct log_disk *disk)
{
    log_disk_truncate(disk, disk->base_index + 1);
    disk->base_index = disk->last_index = disk->snapshot_index;
    disk->base_term = disk->snapshot_term;
    disk->base_chain = disk->snapshot_chain;
}

void log_disk_free(struct log_disk *disk)
{
    log_disk_truncate(disk, disk->base_index + 1);
    mem_free(disk->entries);
    buffer_free(&disk->snapshot);
}

/* ---- completed work of a member ---- */

void log_disk_save(struct log_disk *disk, const struct raft_save *save)
{
    disk->term = save->term;
    disk->vote = save->vote;
    disk->no_vote_before_term = save->no_vote_before_term;
    disk->recovering = save->recovering;
    disk->suspected = save->suspected;
}

bool log_disk_fits(const struct log_disk *disk, const struct raft_write *write)
{
    raft_index before = write->first_index - 1;
    return before >= disk->base_index && before <= disk->last_index &&
           log_disk_term_at(disk, before) == write->previous_term &&
           log_disk_chain_at(disk, before) == write->previous_chain;
}

uint64_t log_disk_write(struct log_disk *disk, struct raft_write *write)
{
    log_disk_truncate(disk, write->first_index);
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < write->entry_count; i++) {
        bytes += write->entries[i]->record_bytes;
        push(disk, entry_ref(write->entries[i]));
    }
    if (write->commit > disk->commit) disk->commit = write->commit;
    log_disk_drop_write(write);
    return bytes;
}

void log_disk_drop_write(struct raft_write *write)
{
    for (uint32_t i = 0; i < write->entry_count; i++) entry_unref(write->entries[i]);
    mem_free(write->entries);
    *write = (struct raft_write){0};
}

uint32_t log_disk_read(const struct log_disk *disk, const struct raft_read_log *read, struct entry *const **entries)
{
    if (read->first_index <= disk->base_index || read->first_index > disk->last_index) return 0;
    *entries = disk->entries + (read->first_index - disk->base_index - 1);
    uint32_t count = 0;
    uint64_t bytes = 0;
    for (raft_index index = read->first_index; index <= read->last_index && index <= disk->last_index; index++) {
        bytes += log_disk_entry(disk, index)->record_bytes;
        if (count > 0 && bytes > read->bytes_max) break;
        count++;
    }
    return count;
}
