/* harness_disk.c - disks, and writes in progress. */
#include <inttypes.h>

#include "base/check.h"
#include "base/mem.h"
#include "harness_internal.h"

void harness_keep_snapshot(struct log_disk *disk, const struct snapshot_header *header, struct bytes file)
{
    buffer_clear(&disk->snapshot);
    buffer_append(&disk->snapshot, file.data, file.size);
    disk->snapshot_index = header->index;
    disk->snapshot_term = header->term;
    disk->snapshot_chain = header->chain;
}

/* ---- writes in progress ---- */

void harness_begin_write(struct harness_member *member)
{
    struct raft_write *write = &member->effects.raft.write;
    if (write->entry_count == 0) return;
    CHECK(member->write.entry_count == 0 && !member->receive.installing);
    member->write = *write;
    write->entries = NULL;
    write->entry_count = 0;
}

bool harness_complete_save(struct harness *harness, member_id id, bool report)
{
    struct harness_member *member = harness_member(harness, id);
    if (member->replog == NULL || member->save.number == 0) return false;
    log_disk_save(&member->disk, &member->save);
    uint64_t number = member->save.number;
    harness_print(harness, "%" PRIu64 " save %" PRIu64 " is done", id, number);
    member->save = (struct raft_save){0};
    member->incarnation = replog_incarnation(member->replog);
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_STATE_SAVED, .number = number},
                                 .saved_incarnation = member->incarnation};
    if (report) harness_step(harness, id, &event);
    return true;
}

bool harness_complete_write(struct harness *harness, member_id id, bool report)
{
    struct harness_member *member = harness_member(harness, id);
    struct raft_write *write = &member->write;
    if (member->replog == NULL || write->entry_count == 0) return false;
    CHECK(log_disk_fits(&member->disk, write));
    harness_print(harness, "%" PRIu64 " write %" PRIu64 " is done", id, write->number);
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_LOG_WRITTEN, .number = write->number}};
    event.written_bytes = log_disk_write(&member->disk, write);
    if (report) harness_step(harness, id, &event);
    return true;
}

bool harness_complete_log_read(struct harness *harness, member_id id, bool gone)
{
    struct harness_member *member = harness_member(harness, id);
    if (member->replog == NULL || member->log_read_count == 0) return false;
    struct raft_read_log read = member->log_reads[0];
    member->log_read_count--;
    memmove(member->log_reads, member->log_reads + 1, member->log_read_count * sizeof member->log_reads[0]);
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_LOG_READ, .log_read = {.peer = read.peer}}};
    if (!gone) event.raft.log_read.entry_count = log_disk_read(&member->disk, &read, &event.raft.log_read.entries);
    harness_print(harness, "%" PRIu64 " has read %u entries from %" PRIu64, id, event.raft.log_read.entry_count,
                  read.first_index);
    harness_step(harness, id, &event);
    return true;
}

/* ---- corruption ---- */

void harness_disk_corruption(struct harness *harness, member_id id, raft_index index, bool extent_known)
{
    struct harness_member *member = harness_member(harness, id);
    struct log_disk *disk = &member->disk;
    CHECK(member->replog == NULL && index > disk->snapshot_index);
    member->corrupt = true;
    member->uncertainty = (struct raft_uncertainty){.extent_known = extent_known};
    if (extent_known) {
        member->uncertainty.known_last_index = disk->last_index;
        member->uncertainty.known_last_term = log_disk_term_at(disk, disk->last_index);
    }
    log_disk_truncate(disk, index);
    if (disk->commit >= index) disk->commit = index - 1;
    sim_checker_corrupt(&harness->checker, (unsigned)id - 1, index, false);
}

void harness_disk_wipe(struct harness *harness, member_id id)
{
    struct harness_member *member = harness_member(harness, id);
    CHECK(member->replog == NULL);
    log_disk_free(&member->disk);
    member->disk = (struct log_disk){.recovering = true, .no_vote_before_term = 1};
    member->corrupt = false;
    sim_checker_corrupt(&harness->checker, (unsigned)id - 1, 1, true);
}

void harness_disk_suspect(struct harness *harness, member_id id)
{
    struct harness_member *member = harness_member(harness, id);
    CHECK(member->replog == NULL);
    member->disk.recovering = member->disk.suspected = true;
    member->disk.no_vote_before_term = 1;
    sim_checker_corrupt(&harness->checker, (unsigned)id - 1, 0, false);
}
