/*
 * log_disk.h - the disk of a simulated member: its term and vote, its log, and its current snapshot.
 *
 * The disk holds only completed writes. Writes in progress belong to the test that drives the member, and a crash loses
 * them.
 */
#ifndef CORACLE_TEST_LOG_DISK_H
#define CORACLE_TEST_LOG_DISK_H

#include "base/bytes.h"
#include "replog/raft/raft.h"

struct log_disk {
    raft_term term;
    member_id vote;
    raft_term no_vote_before_term;
    bool recovering, suspected;
    raft_index base_index; /* index of the entry before the log's first one */
    raft_term base_term;
    uint32_t base_chain;
    raft_index snapshot_index; /* at least base_index */
    raft_term snapshot_term;
    uint32_t snapshot_chain;
    struct buffer snapshot; /* the bytes of the snapshot's file; empty if there is no snapshot */
    struct entry **entries; /* from base_index + 1 to last_index */
    size_t capacity;
    raft_index last_index;
    raft_index commit;
};

/* Returns the entry, which must exist. The caller borrows it. */
struct entry *log_disk_entry(const struct log_disk *disk, raft_index index);
/* Returns the entry's term or chain, also for the base index. Returns 0 if the entry isn't there. */
raft_term log_disk_term_at(const struct log_disk *disk, raft_index index);
uint32_t log_disk_chain_at(const struct log_disk *disk, raft_index index);

/* Appends an entry (moved) to the log, as a leader of this term would do. */
void log_disk_append(struct log_disk *disk, struct entry *entry, raft_term term);
/* Removes the entries from `index` on. */
void log_disk_truncate(struct log_disk *disk, raft_index index);
/* Removes the entries up to and including `index`. */
void log_disk_rebase(struct log_disk *disk, raft_index index);
/* Empties the log, which then begins after the snapshot. */
void log_disk_restart(struct log_disk *disk);
void log_disk_free(struct log_disk *disk);

/* ---- completed work of a member ---- */

void log_disk_save(struct log_disk *disk, const struct raft_save *save);
/* Returns true if the write's first entry follows an existing entry directly, or replaces one. */
bool log_disk_fits(const struct log_disk *disk, const struct raft_write *write);
/* Writes the entries, releases the write, and returns the size of its records in bytes. */
uint64_t log_disk_write(struct log_disk *disk, struct raft_write *write);
void log_disk_drop_write(struct raft_write *write);
/* Returns the number of entries, and stores the first of them in *entries. Returns 0 if the entries are gone. */
uint32_t log_disk_read(const struct log_disk *disk, const struct raft_read_log *read, struct entry *const **entries);

#endif
