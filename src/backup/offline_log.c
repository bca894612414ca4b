#include "backup/offline_log.h"

#include "base/mem.h"
#include "base/random.h"
#include "kv/kv_snapshot.h"

/* The number of entries that are applied at once. */
#define APPLY_COUNT 1000u

void offline_log_open_member(struct offline_log *log, uint64_t cluster_id, const struct configuration *members,
                             bool is_witness)
{
    struct replog_config *config = mem_alloc_zero(sizeof *config);
    config->raft = (struct raft_config){.self = members->items[0].id,
                                        .members = members,
                                        .witness = is_witness,
                                        .election_timeout = TIME_NS_PER_S,
                                        .heartbeat_interval = TIME_NS_PER_S / 10,
                                        .seed = 1};
    config->cluster_id = cluster_id;
    config->memory_budget = KV_HISTORY_BYTES_BUDGET;
    config->apply_work_max = KV_APPLY_VISITS_MAX;
    config->requests_max = REPLOG_REQUESTS_LIMIT;
    struct kv_config kv = {.compresses = true, .content_scrub = CONTENT_SCRUB_LIMITS_DEFAULT};
    log->kv = kv_new(&kv, &logger_none);
    log->replog = replog_new(config, &kv_machine, log->kv, &logger_none);
    mem_free(config);
}

void offline_log_open(struct offline_log *log, const struct snapshot_header *header)
{
    offline_log_open_member(log, header->cluster_id, &header->members, false);
}

void offline_log_begin(struct offline_log *log, const struct snapshot_header *header)
{
    replog_boot(log->replog, &(struct raft_boot){.term = 0});
    log->next_index = header->index + 1;
    log->term = header->term;
    log->chain = replog_applied_chain(log->replog);
}

static void apply_pending_entries(struct offline_log *log)
{
    replog_recover_commit(log->replog, log->next_index - 1, 0);
}

void offline_log_continue(struct offline_log *log)
{
    struct raft_status status = replog_consensus(log->replog);
    log->next_index = status.last_index + 1;
    log->term = status.last_term;
    apply_pending_entries(log);
    log->chain = replog_applied_chain(log->replog);
}

void offline_log_apply(struct offline_log *log, struct entry *entry, raft_term term)
{
    if (term > log->term) log->term = term;
    entry_seal(entry, log->next_index++, log->term, log->chain);
    log->chain = entry_chain(entry);
    replog_recover_entry(log->replog, entry);
    if (log->next_index % APPLY_COUNT == 0) apply_pending_entries(log);
}

void offline_log_apply_command(struct offline_log *log, const struct command *command)
{
    struct entry *entry = command_encode(command);
    /* Name a nonexistent member as the entry's origin. Entries are deduplicated per origin, so with a real member's id,
       this one could be skipped as a duplicate. */
    uint64_t self = replog_settings(log->replog)->raft.self;
    struct entry_identity identity = {.origin = random_mix(self) | 1, .incarnation = 1, .sequence = log->next_index};
    entry_set_identity(entry, &identity);
    offline_log_apply(log, entry, 0);
}

store_revision offline_log_revision(struct offline_log *log)
{
    apply_pending_entries(log);
    return store_current_revision(kv_store(log->kv));
}

enum error offline_log_write(struct offline_log *log, uint64_t snapshot_id, snapshot_chunk_consumer *consume,
                             void *user)
{
    apply_pending_entries(log);
    struct buffer out = {0};
    struct kv_backup *backup =
        kv_backup_open(log->kv, &(struct kv_backup_options){.snapshot_id = snapshot_id, .has_users = true}, &out);
    struct snapshot_reader *reader = snapshot_reader_new();

    bool accepted = true;
    for (bool done = false; accepted && !done; buffer_clear(&out)) {
        done = kv_backup_next(backup, &out);
        snapshot_reader_feed(reader, buffer_bytes(&out));
        for (struct snapshot_chunk chunk; accepted && snapshot_reader_next(reader, &chunk) == ERR_OK;)
            accepted = consume(user, snapshot_reader_header(reader), &chunk);
    }

    snapshot_reader_free(reader);
    kv_backup_close(backup);
    buffer_free(&out);
    return accepted ? ERR_OK : ERR_IO;
}

void offline_log_close(struct offline_log *log)
{
    if (log->replog != NULL) replog_free(log->replog);
    if (log->kv != NULL) kv_free(log->kv);
    *log = (struct offline_log){.kv = NULL};
}
