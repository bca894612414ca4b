/* snapshot_recovery.c - opens the snapshot store: loads the newest valid snapshot at startup, and cleans up after a
   crash. */
#include <inttypes.h>
#include <sys/param.h>

#include "base/mem.h"
#include "replog/snapshot/snapshot_store_internal.h"

/* Bytes per read. Reads can be large because nothing else uses the disk during startup. */
#define RECOVERY_READ_BYTES (1024u * 1024)

struct snapshot_recovery {
    struct snapshot_store *store;
    enum error metadata_error;
    /* The highest epoch (file number) of any snapshot that was ever current; UINT64_MAX if unknown. */
    uint64_t last_current_epoch;
    uint64_t *epochs; /* ascending, as the directory lists them */
    uint32_t epoch_count, epoch_capacity;
    bool *corrupt; /* for each of the epochs */
};

static void collect_snapshot_file(void *user, const char *name)
{
    struct snapshot_recovery *found = user;
    uint64_t epoch;
    if (!snapshot_name_parse(name, &epoch)) return;
    MEM_GROW(found->epochs, found->epoch_count, found->epoch_capacity);
    found->epochs[found->epoch_count++] = epoch;
}

static enum error load_chunks(struct replog *replog, struct snapshot_reader *reader, bool *begun,
                              const struct snapshot_metadata *expected, const char *path,
                              char text[static ERROR_TEXT_BYTES])
{
    struct snapshot_chunk chunk;
    enum error error;
    while ((error = snapshot_reader_next(reader, &chunk)) == ERR_OK) {
        const struct snapshot_header *header = snapshot_reader_header(reader);
        if (chunk.type == SNAPSHOT_CHUNK_END) continue;
        if (chunk.type != SNAPSHOT_CHUNK_HEADER) {
            error = replog_load_chunk(replog, chunk.type, chunk.payload);
        } else if (expected != NULL && (header->index != expected->index || header->term != expected->term ||
                                        header->snapshot_id != expected->snapshot_id)) {
            error = ERR_CORRUPT_FILE;
        } else {
            *begun = true;
            mem_expect_bulk(expected != NULL ? expected->size_bytes : 0);
            error = replog_load_begin(replog, header);
        }
        if (error != ERR_OK) {
            return error_format(text, error, "%s: offset %" PRIu64 ": cannot load the chunk: %s", path, chunk.offset,
                                error_text(error));
        }
    }
    if (error == ERR_NOT_READY) return ERR_OK;
    return error_format(text, error, "%s: offset %" PRIu64 ": %s", path, snapshot_reader_offset(reader),
                        snapshot_reader_corruption(reader));
}

/* Loads one file into the replog. If this fails, the replog and *out are unchanged. */
static enum error load_snapshot_file(struct snapshot_store *store, struct replog *replog, uint64_t epoch,
                                     const struct snapshot_metadata *expected, struct snapshot_metadata *out,
                                     char text[static ERROR_TEXT_BYTES])
{
    struct disk *disk = store->config.disk;
    char *path = snapshot_path(store, epoch);
    uint8_t *slice = mem_alloc_aligned(DISK_ALIGNMENT, RECOVERY_READ_BYTES);
    struct snapshot_reader *reader = snapshot_reader_new();
    bool begun = false;
    uint64_t offset = 0;

    struct disk_unreadable unreadable = {0};
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_READ | DISK_UNCACHED, &file);
    if (error != ERR_OK) disk_text_copy(text, disk->error_text);
    if (error == ERR_OK) {
        size_t got = RECOVERY_READ_BYTES;
        while (error == ERR_OK && got == RECOVERY_READ_BYTES) {
            error = disk_read_tolerant(disk, file, offset, slice, RECOVERY_READ_BYTES, &got, &unreadable);
            if (error != ERR_OK) {
                disk_text_copy(text, disk->error_text);
                break;
            }
            offset += got;
            if (store->callbacks.loading != NULL)
                store->callbacks.loading(store->user, offset, expected != NULL ? expected->size_bytes : 0);
            snapshot_reader_feed(reader, bytes_of(slice, got));
            error = load_chunks(replog, reader, &begun, expected, path, text);
            if (error == ERR_CORRUPT_FILE && unreadable.bytes > 0) {
                disk_text_format(text, "%s: cannot read offset %" PRIu64 " (%.200s)", path, unreadable.first_offset,
                                 unreadable.text);
            }
        }
        disk_close(disk, file);
    }
    if (error == ERR_IO) error = ERR_CORRUPT_FILE; /* treat an unreadable file as corrupt */
    if (error == ERR_OK &&
        (!snapshot_reader_complete(reader) || (expected != NULL && offset != expected->size_bytes))) {
        disk_text_format(text, "%s: offset %" PRIu64 ": unexpected end of file", path, offset);
        error = ERR_CORRUPT_FILE;
    }
    if (error == ERR_OK) {
        error = replog_load_finish(replog);
        if (error != ERR_OK) disk_text_format(text, "%s: cannot load the snapshot: %s", path, error_text(error));
    }
    if (error == ERR_OK) {
        const struct snapshot_header *header = snapshot_reader_header(reader);
        *out = (struct snapshot_metadata){.epoch = epoch,
                                          .index = header->index,
                                          .term = header->term,
                                          .size_bytes = offset,
                                          .snapshot_id = header->snapshot_id};
    }
    if (error != ERR_OK && begun) replog_load_abort(replog);
    snapshot_reader_free(reader);
    mem_free(slice);
    mem_free(path);
    return error;
}

/* Makes the snapshot that was loaded at startup durable: syncs its file and its directory. If `saved` is true, the
   metadata file already describes this snapshot and is only synced. Otherwise the metadata file is rewritten. */
static enum error sync_recovered_snapshot(struct snapshot_store *store, const struct snapshot_metadata *snapshot,
                                          bool saved)
{
    struct disk *disk = store->config.disk;
    char *path = snapshot_path(store, snapshot->epoch);
    enum error error = disk_sync_path(disk, path);
    if (error == ERR_OK) error = disk_sync_directory(disk, store->config.directory);
    if (error == ERR_OK && !saved) {
        struct slot_save *save = mem_alloc_zero(sizeof *save);
        snapshot_metadata_encode(snapshot, slot_file_begin(&store->metadata_file, save), save->slot);
        error = slot_save_run(save, disk);
        if (error == ERR_OK) slot_file_saved(&store->metadata_file);
        mem_free(save);
    } else if (error == ERR_OK) {
        error = slot_file_make_durable(&store->metadata_file, disk);
    }
    mem_free(path);
    return error;
}

static enum error load_snapshot_metadata(struct snapshot_store *store, struct snapshot_metadata *out,
                                         char text[static ERROR_TEXT_BYTES])
{
    uint8_t *data = slot_file_buffer();
    struct bytes content;
    enum error error = slot_file_load(&store->metadata_file, store->config.disk, data, &content, text);
    if (error == ERR_OK) {
        char corruption[256] = "";
        uint64_t generation;
        error = snapshot_metadata_decode(content, out, &generation, corruption);
        if (error != ERR_OK) disk_text_format(text, "%s: %s", store->metadata_file.path, corruption);
    }
    mem_free(data);
    return error;
}

static enum error quarantine_snapshot(struct snapshot_store *store, uint64_t epoch, const char *why)
{
    char *path = snapshot_path(store, epoch);
    char *quarantined;
    logger_error(store->config.logger, "snapshot is corrupt", "cause=\"%s\"", why);
    enum error error = disk_quarantine(store->config.disk, path, "damaged", &quarantined);
    if (error == ERR_OK) logger_error(store->config.logger, "quarantined corrupt snapshot", "file=%s", quarantined);
    mem_free(quarantined);
    mem_free(path);
    return error;
}

/* Deletes or quarantines the snapshots that aren't current. */
static enum error remove_other_snapshots(const struct snapshot_recovery *found, const char *corruption)
{
    struct snapshot_store *store = found->store;
    struct disk *disk = store->config.disk;
    enum error error = ERR_OK;
    bool changed = false;
    for (uint32_t i = 0; i < found->epoch_count && error == ERR_OK; i++) {
        if (found->epochs[i] == store->current.epoch) continue;
        /* If no snapshot was loaded, keep the files that are newer than the last snapshot known to have been current.
           Such a file might be a complete snapshot whose metadata an operator deleted. If the file is merely
           unfinished, the next snapshot overwrites it. */
        if (store->current.epoch == 0 && found->epochs[i] > found->last_current_epoch) continue;
        changed = true;
        if (found->corrupt[i]) {
            error = quarantine_snapshot(store, found->epochs[i], corruption);
        } else {
            char *path = snapshot_path(store, found->epochs[i]);
            error = disk_remove(disk, path);
            mem_free(path);
        }
    }
    if (error == ERR_OK && changed) error = disk_sync_directory(disk, store->config.directory);
    return error;
}

/* Loads the snapshot that the metadata names, falling back to the others from newest to oldest. Returns ERR_OK with
   verdict->loaded.epoch 0 if none is valid. */
static enum error load_newest_snapshot(struct snapshot_recovery *found, struct replog *replog,
                                       struct snapshot_verdict *verdict, char text[static ERROR_TEXT_BYTES])
{
    struct snapshot_store *store = found->store;
    const struct snapshot_metadata *named = &verdict->named;
    struct snapshot_metadata *out = &verdict->loaded;
    for (int others = named->epoch == 0; others <= 1; others++) {
        for (uint32_t i = found->epoch_count; i-- > 0;) {
            if ((found->epochs[i] == named->epoch) == (others == 1)) continue;
            const struct snapshot_metadata *expected = others == 1 ? NULL : named;
            enum error error = load_snapshot_file(store, replog, found->epochs[i], expected, out, text);
            /* A file that was never current is unfinished, or came from a leader and couldn't be loaded. The member's
               other files don't depend on it. */
            bool was_current = found->epochs[i] <= found->last_current_epoch;
            if (!was_current && (error == ERR_CORRUPT_FILE || error == ERR_BAD_VERSION)) continue;
            /* Retry once, in case the read error was transient. */
            if (error == ERR_CORRUPT_FILE) {
                logger_warn(store->config.logger, "snapshot appears to be corrupt; reading it again", "cause=\"%s\"",
                            text);
                error = load_snapshot_file(store, replog, found->epochs[i], expected, out, text);
            }
            if (error != ERR_CORRUPT_FILE) return error;
            if (verdict->corruption[0] == 0) disk_text_copy(verdict->corruption, text);
            found->corrupt[i] = true;
        }
    }
    return ERR_OK;
}

static void record_lost_snapshot(const struct snapshot_recovery *found, struct snapshot_verdict *verdict)
{
    const struct snapshot_metadata *named = &verdict->named;
    uint64_t epoch = verdict->loaded.epoch;
    if (found->metadata_error == ERR_OK) {
        verdict->lost = (struct snapshot_lost){
            .any = epoch != named->epoch, .extent_known = true, .index = named->index, .term = named->term};
    } else if (found->metadata_error == ERR_CORRUPT_FILE) {
        verdict->lost.any = epoch == 0;
        for (uint32_t i = 0; i < found->epoch_count; i++)
            verdict->lost.any |= found->corrupt[i] && found->epochs[i] > epoch;
    }
    if (verdict->lost.any && verdict->corruption[0] == 0) {
        disk_text_format(verdict->corruption, "%s: refers to snapshot %016" PRIx64 ", which is missing",
                         found->store->metadata_file.path, named->epoch);
    }
}

enum error snapshot_store_inspect(struct snapshot_store *store, struct replog *replog, struct snapshot_verdict *out,
                                  struct snapshot_recovery **recovery, char text[static ERROR_TEXT_BYTES])
{
    struct disk *disk = store->config.disk;
    struct snapshot_recovery *found = *recovery = mem_alloc_zero(sizeof *found);
    found->store = store;
    *out = (struct snapshot_verdict){0};
    enum error error = disk_list(disk, store->config.directory, collect_snapshot_file, found);
    if (error != ERR_OK && error != ERR_NO_FILE) return error_format(text, error, "%s", disk->error_text);

    error = found->metadata_error = load_snapshot_metadata(store, &out->named, text);
    if (error == ERR_OK) {
        slot_file_report(&store->metadata_file, store->config.logger);
    } else if (error == ERR_CORRUPT_FILE) {
        logger_error(store->config.logger, "snapshot metadata is corrupt", "cause=\"%s\"", text);
        disk_text_copy(out->corruption, text);
        out->named = (struct snapshot_metadata){0};
    } else if (error != ERR_NO_FILE) {
        return error;
    }

    found->last_current_epoch = error == ERR_CORRUPT_FILE ? UINT64_MAX : out->named.epoch;
    found->corrupt = mem_alloc_zero(found->epoch_count + 1);
    error = load_newest_snapshot(found, replog, out, text);
    if (error != ERR_OK) return error;

    record_lost_snapshot(found, out);
    text[0] = 0;
    return ERR_OK;
}

enum error snapshot_store_recover(const struct snapshot_recovery *found, const struct snapshot_verdict *verdict,
                                  char text[static ERROR_TEXT_BYTES])
{
    struct snapshot_store *store = found->store;
    struct disk *disk = store->config.disk;
    store->current = verdict->loaded;
    store->lost = verdict->lost;
    store->next_epoch = MAX(store->current.epoch, verdict->named.epoch) + 1;
    /* Even if the WAL has all entries, each start would find this corruption again until there is a new snapshot. */
    store->needs_replacement = snapshot_verdict_has_none_left(verdict);

    enum error error = disk_make_directory(disk, store->config.directory);
    if (error == ERR_OK && store->current.epoch != 0) {
        if (found->metadata_error == ERR_NO_FILE) {
            logger_warn(store->config.logger, "snapshot metadata is missing; using the newest complete snapshot",
                        "file=%s epoch=%" PRIu64, store->metadata_file.path, store->current.epoch);
        }
        bool saved = store->current.epoch == verdict->named.epoch && !store->metadata_file.slots_differ;
        error = sync_recovered_snapshot(store, &store->current, saved);
    }
    if (error == ERR_OK) error = remove_other_snapshots(found, verdict->corruption);
    return error == ERR_OK ? ERR_OK : error_format(text, error, "%s", disk->error_text);
}

void snapshot_recovery_free(struct snapshot_recovery *recovery)
{
    if (recovery == NULL) return;
    mem_free(recovery->epochs);
    mem_free(recovery->corrupt);
    mem_free(recovery);
}

const struct snapshot_lost *snapshot_store_lost(const struct snapshot_store *store)
{
    return &store->lost;
}

/* ---- Corruption found at run time ---- */

void snapshot_store_mark_bad(struct snapshot_store *store, uint64_t epoch, bool corrupt)
{
    if (store->failed || epoch != store->current.epoch) return;
    store->needs_replacement = true;
    if (!corrupt) return;
    store->corrupt = true;
    snapshot_senders_reject(store);
}

bool snapshot_store_needs_replacement(const struct snapshot_store *store)
{
    return store->needs_replacement;
}

/* ---- Construction and destruction ---- */

struct snapshot_store *snapshot_store_new(const struct snapshot_store_config *config,
                                          const struct snapshot_store_callbacks *callbacks, void *user)
{
    struct snapshot_store *store = mem_alloc_zero(sizeof *store);
    store->config = *config;
    store->callbacks = *callbacks;
    store->user = user;
    store->next_epoch = 1;
    store->create_finished = snapshot_receive_proceed;
    char *path = path_join(config->directory, "metadata");
    slot_file_init(&store->metadata_file, path, SNAPSHOT_METADATA_MAGIC, SNAPSHOT_METADATA_VERSION);
    mem_free(path);
    return store;
}

void snapshot_store_stop(struct snapshot_store *store)
{
    store->failed = true;
}

void snapshot_store_free(struct snapshot_store *store)
{
    if (store == NULL) return;
    snapshot_create_free(store);
    snapshot_receive_free(store);
    snapshot_senders_free(store);
    mem_free(store->removal.path);
    mem_free(store->olds);
    slot_file_free(&store->metadata_file);
    mem_free(store);
}

bool snapshot_store_idle(const struct snapshot_store *store)
{
    return !store->create.task.active && !store->receive.task.active && !store->removal.active &&
           snapshot_senders_idle(store);
}
