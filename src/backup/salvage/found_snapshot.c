#include "backup/salvage/found_snapshot.h"

#include "backup/restore/slots_file.h"
#include "base/mem.h"
#include "kv/kv.h"
#include "kv/kv_snapshot.h"
#include "replog/core/dedup.h"
#include "replog/files/disk_tools.h"
#include "replog/recovery/own_files.h"
#include "store/store_snapshot.h"

#define READ_BLOCK_BYTES (1024u * 1024)
#define CHUNK_BYTES_MAX (SNAPSHOT_CHUNK_HEADER_BYTES + SNAPSHOT_CHUNK_PAYLOAD_BYTES_MAX)
#define WINDOW_BYTES (4 * CHUNK_BYTES_MAX)

/* ---- scanning a snapshot for intact chunks ---- */

struct chunk_scanner {
    struct disk *disk;
    struct disk_file *file;
    const struct observer *observer;
    const char *phase;
    uint64_t size_bytes;
    uint8_t *block;
    uint64_t offset; /* the file offset of the next read */
    bool at_end;
    struct buffer window;
    size_t front; /* bytes at the start of `window` that were already consumed */
    uint64_t snapshot_id;
    uint32_t next_number;
    bool ended; /* the snapshot's last chunk was returned */
    bool lost;  /* chunks are missing directly before the last one that was returned */
};

static enum error chunks_open(struct chunk_scanner *chunks, struct disk *disk, const char *path,
                              const struct observer *observer, const char *phase)
{
    *chunks = (struct chunk_scanner){.disk = disk, .observer = observer, .phase = phase};
    enum error error = disk_open(disk, path, DISK_READ, &chunks->file);
    if (error != ERR_OK) return error;
    disk_size(disk, chunks->file, &chunks->size_bytes); /* only for progress reports */
    chunks->block = mem_alloc_aligned(DISK_ALIGNMENT, READ_BLOCK_BYTES);
    return ERR_OK;
}

static void chunks_close(struct chunk_scanner *chunks)
{
    disk_close(chunks->disk, chunks->file);
    mem_free(chunks->block);
    buffer_free(&chunks->window);
}

/* Fills the window with enough bytes for a chunk of the maximum size, or up to the end of the file. */
static void fill_window(struct chunk_scanner *chunks)
{
    if (chunks->at_end || chunks->window.size - chunks->front >= CHUNK_BYTES_MAX) return;
    buffer_consume(&chunks->window, chunks->front);
    chunks->front = 0;
    while (!chunks->at_end && chunks->window.size < WINDOW_BYTES) {
        struct disk_unreadable unreadable = {0};
        size_t got = 0;
        enum error error = disk_read_tolerant(chunks->disk, chunks->file, chunks->offset, chunks->block,
                                              READ_BLOCK_BYTES, &got, &unreadable);
        chunks->at_end = error != ERR_OK || got < READ_BLOCK_BYTES;
        if (error == ERR_OK) buffer_append(&chunks->window, chunks->block, got);
        chunks->offset += got;
        observer_progress(chunks->observer, chunks->phase, PROGRESS_BYTES, chunks->offset, chunks->size_bytes);
    }
}

/* Finds the next intact chunk, and sets `lost` if chunks were skipped. Returns false if there is none; `lost` is then
   set if the end chunk is missing. */
static bool chunks_next(struct chunk_scanner *chunks, struct snapshot_chunk *out)
{
    chunks->lost = false;
    while (!chunks->ended) {
        fill_window(chunks);
        struct bytes window = bytes_of(chunks->window.data + chunks->front, chunks->window.size - chunks->front);
        uint32_t number;
        size_t at;
        if (snapshot_find_chunk(window, chunks->snapshot_id, chunks->next_number, out, &number, &at)) {
            chunks->lost = number != chunks->next_number;
            chunks->next_number = number + 1;
            chunks->front += at + SNAPSHOT_CHUNK_HEADER_BYTES + out->payload.size;
            chunks->ended = out->type == SNAPSHOT_CHUNK_END;
            return true;
        }
        chunks->lost = chunks->at_end;
        if (chunks->at_end) return false;
        chunks->front = chunks->window.size - CHUNK_BYTES_MAX + 1;
    }
    return false;
}

/* Prepares to scan the chunks after the header. The scan restarts at offset 0, because the search for the header reads
   the entire file if the header is corrupt. The scan won't return the header chunk: that chunk's checksum is computed
   with snapshot id 0, not `snapshot_id`. */
static void begin_after_header(struct chunk_scanner *chunks, uint64_t snapshot_id)
{
    chunks->offset = 0;
    chunks->at_end = chunks->ended = false;
    chunks->front = chunks->window.size = 0;
    chunks->next_number = 1;
    chunks->snapshot_id = snapshot_id;
}

/* ---- finding snapshots ---- */

struct snapshot_search {
    struct disk *disk;
    const char *directory;
    const struct observer *observer;
    struct snapshot_metadata metadata; /* epoch is 0 if the metadata can't be read */
    uint64_t cluster_id;               /* 0 if unknown */
    struct found_snapshot *intact, *corrupt;
};

static void read_metadata(struct snapshot_search *search)
{
    char *path = path_join(search->directory, "metadata");
    struct buffer file = {0};
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    slots_file_read(search->disk, path, &file);
    if (snapshot_metadata_decode(buffer_bytes(&file), &search->metadata, &generation, corruption) != ERR_OK)
        search->metadata = (struct snapshot_metadata){.epoch = 0};
    buffer_free(&file);
    mem_free(path);
}

static void infer_revision_from_keys(struct bytes payload, struct snapshot_header *header)
{
    struct snapshot_item_reader reader;
    snapshot_item_reader_open(&reader, payload);
    struct snapshot_item item;
    while (snapshot_item_next(&reader, &item)) {
        if (item.mod_revision > header->position) header->position = item.mod_revision;
    }
    snapshot_item_reader_close(&reader);
}

/* Reads the entire file to determine whether it is intact. If its header is corrupt, the metadata file is used instead.
   Returns false if the snapshot is unusable. */
static bool examine_snapshot(const struct snapshot_search *search, uint64_t epoch, struct found_snapshot *snapshot)
{
    struct chunk_scanner chunks;
    struct snapshot_chunk chunk;
    const struct snapshot_metadata *metadata = &search->metadata;
    if (chunks_open(&chunks, search->disk, snapshot->path, search->observer, "checking") != ERR_OK) return false;
    bool has_header = chunks_next(&chunks, &chunk) && snapshot_header_decode(chunk.payload, &snapshot->header);
    bool known = has_header || metadata->epoch == epoch;
    if (!has_header) {
        snapshot->header = (struct snapshot_header){
            .snapshot_id = metadata->snapshot_id, .index = metadata->index, .term = metadata->term};
    }
    snapshot->intact = has_header;
    if (known) begin_after_header(&chunks, snapshot->header.snapshot_id);
    while (known && chunks_next(&chunks, &chunk)) {
        snapshot->intact = snapshot->intact && !chunks.lost;
        if (!has_header && chunk.type == KV_CHUNK_KEYS) infer_revision_from_keys(chunk.payload, &snapshot->header);
    }
    snapshot->intact = snapshot->intact && chunks.ended;
    chunks_close(&chunks);
    return known;
}

void found_snapshot_free(struct found_snapshot *snapshot)
{
    mem_free(snapshot->path);
    *snapshot = (struct found_snapshot){.path = NULL};
}

static void keep_if_newer(struct found_snapshot *slot, struct found_snapshot *found)
{
    if (slot->path != NULL && slot->header.index >= found->header.index) return;
    found_snapshot_free(slot);
    *slot = *found;
    found->path = NULL;
}

/* Also accepts files that startup recovery has quarantined by adding a suffix to their name. */
static void visit_snapshot(void *user, const char *name)
{
    struct snapshot_search *search = user;
    char *original = own_files_original_name(name);
    uint64_t epoch;
    bool is_snapshot = snapshot_name_parse(original, &epoch), is_quarantined = strcmp(original, name) != 0;
    mem_free(original);
    if (!is_snapshot) return;

    struct found_snapshot found = {.path = path_join(search->directory, name)};
    bool known = examine_snapshot(search, epoch, &found);
    /* The node would never load a quarantined file, which may even be from before a restore. */
    if (is_quarantined) found.intact = false;
    bool is_foreign =
        search->cluster_id != 0 && found.header.cluster_id != 0 && found.header.cluster_id != search->cluster_id;
    /* If a snapshot is incomplete and is newer than the one that the metadata file names, the node stopped while
       writing it. Ignore that snapshot: the WAL still has all entries that it would cover. */
    bool is_unfinished = !found.intact && search->metadata.epoch > 0 && epoch > search->metadata.epoch;
    if (known && !is_foreign && !is_unfinished) keep_if_newer(found.intact ? search->intact : search->corrupt, &found);
    found_snapshot_free(&found);
}

void found_snapshot_search(struct disk *disk, const char *directory, uint64_t cluster_id,
                           const struct observer *observer, struct found_snapshot *intact,
                           struct found_snapshot *corrupt)
{
    struct snapshot_search search = {.disk = disk,
                                     .directory = directory,
                                     .observer = observer,
                                     .cluster_id = cluster_id,
                                     .intact = intact,
                                     .corrupt = corrupt};
    *intact = *corrupt = (struct found_snapshot){.path = NULL};
    read_metadata(&search);
    disk_list(disk, directory, visit_snapshot, &search);
    bool outdated = intact->path != NULL && intact->header.index >= corrupt->header.index;
    if (outdated) found_snapshot_free(corrupt);
}

/* ---- loading a snapshot ---- */

/*
 * State for loading the readable part of a corrupt snapshot. The history is dropped: only the newest version of each
 * key is kept, and everything before the snapshot's revision counts as compacted.
 *
 * The store still requires every change of that revision itself (store/store_snapshot.h). So each lost change of that
 * revision is replaced by a deletion of a nonexistent key.
 */
struct snapshot_salvage {
    struct replog *replog;
    struct store *leases; /* a store that holds only the recovered leases */
    struct buffer *missing;
    store_revision revision;
    struct buffer kept;
    struct buffer last_key;
    /* One byte for each change (sub revision) of the snapshot's last revision: 1 if the change was recovered. */
    struct buffer subs;
    struct buffer users; /* the encoded user chunks that were recovered */
    bool has_dedup;
    bool lost;       /* chunks were lost after `last_key` */
    bool users_lost; /* chunks were lost before the first key; they might have held users */
};

static void report_key_gap(struct snapshot_salvage *salvage, const struct snapshot_item *item)
{
    if (salvage->lost) {
        buffer_append_string(salvage->missing,
                             salvage->last_key.size > 0 ? "snapshot: keys " : "snapshot: leases, or keys ");
        if (salvage->last_key.size > 0) {
            buffer_append_string(salvage->missing, "after ");
            buffer_append_quoted(salvage->missing, buffer_bytes(&salvage->last_key));
            buffer_append_string(salvage->missing, " and ");
        }
        buffer_append_string(salvage->missing, "before ");
        buffer_append_quoted(salvage->missing, item->key);
        buffer_append_byte(salvage->missing, '\n');
    }
    salvage->lost = false;
    buffer_set(&salvage->last_key, item->key);
}

static enum error salvage_keys(struct snapshot_salvage *salvage, struct bytes payload)
{
    struct snapshot_item_reader reader;
    snapshot_item_reader_open(&reader, payload);
    struct snapshot_item item;
    buffer_clear(&salvage->kept);
    while (snapshot_item_next(&reader, &item)) {
        if (item.key.size > 0) report_key_gap(salvage, &item);
        if (!snapshot_item_exists(&item)) continue;
        /* If the key's lease was lost, detach the key from it. Otherwise members could diverge when a lease with the
           same id is granted later. A member that loads a snapshot after that grant would attach the key to the new
           lease, and the other members wouldn't. */
        if (store_lease_find(salvage->leases, item.lease) == NULL) item.lease = 0;
        snapshot_item_append(&salvage->kept, &item);
        if (item.mod_revision != salvage->revision) continue;
        while (salvage->subs.size <= item.sub_revision) buffer_append_byte(&salvage->subs, 0);
        salvage->subs.data[item.sub_revision] = 1;
    }
    if (!snapshot_item_reader_close(&reader)) return ERR_CORRUPT_FILE;
    return replog_load_chunk(salvage->replog, KV_CHUNK_KEYS, buffer_bytes(&salvage->kept));
}

static enum error load_placeholders(struct snapshot_salvage *salvage)
{
    buffer_clear(&salvage->kept);
    if (salvage->subs.size == 0) buffer_append_byte(&salvage->subs, 0);
    for (size_t sub = 0; sub < salvage->subs.size; sub++) {
        if (salvage->subs.data[sub] != 0) continue;
        buffer_append_byte(&salvage->last_key, 0); /* this key sorts after all the others */
        struct snapshot_item placeholder = {.is_deletion = true,
                                            .key = buffer_bytes(&salvage->last_key),
                                            .mod_revision = salvage->revision,
                                            .sub_revision = (uint32_t)sub};
        snapshot_item_append(&salvage->kept, &placeholder);
    }
    return replog_load_chunk(salvage->replog, KV_CHUNK_KEYS, buffer_bytes(&salvage->kept));
}

static enum error load_empty_dedup(struct replog *replog)
{
    struct buffer payload = {0};
    struct dedup_table none;
    dedup_init(&none, KV_HISTORY_BYTES_BUDGET);
    dedup_encode(&none, &payload);
    enum error error = replog_load_chunk(replog, SNAPSHOT_CHUNK_DEDUP, buffer_bytes(&payload));
    dedup_free(&none);
    buffer_free(&payload);
    return error;
}

/* Loads the salvaged users, but only if none of them was lost. If any was lost, the new cluster starts without
   users. */
static enum error load_salvaged_users(struct snapshot_salvage *salvage)
{
    struct users *users = NULL;
    bool is_complete = users_decode(buffer_bytes(&salvage->users), &users) == ERR_OK;
    users_free(users);
    salvage->users_lost &= !is_complete;
    if (is_complete) return replog_load_chunk(salvage->replog, KV_CHUNK_USERS, buffer_bytes(&salvage->users));
    if (salvage->users_lost) {
        buffer_append_string(salvage->missing,
                             "snapshot: users and roles, if there were any; without them, authentication is off\n");
    }
    return ERR_OK;
}

static enum error salvage_chunk(struct snapshot_salvage *salvage, const struct snapshot_chunk *chunk)
{
    if (chunk->type == KV_CHUNK_KEYS) return salvage_keys(salvage, chunk->payload);
    if (chunk->type == KV_CHUNK_USERS) {
        buffer_append(&salvage->users, chunk->payload.data, chunk->payload.size);
        return ERR_OK;
    }
    /* Drop the table of revision timestamps, since part of it may be lost. With a partial table, later changes would
       appear older than they are, and `coracle undo` wouldn't revert them. */
    if (chunk->type == KV_CHUNK_TIMES) return ERR_OK;
    if (chunk->type == SNAPSHOT_CHUNK_DEDUP) salvage->has_dedup = true;
    if (chunk->type == KV_CHUNK_LEASES) {
        enum error error = store_leases_decode(salvage->leases, chunk->payload);
        if (error != ERR_OK) return error;
    }
    return replog_load_chunk(salvage->replog, chunk->type, chunk->payload);
}

static enum error load_corrupt_snapshot(struct chunk_scanner *chunks, struct snapshot_salvage *salvage)
{
    struct snapshot_chunk chunk;
    enum error error = ERR_OK;
    while (error == ERR_OK && chunks_next(chunks, &chunk)) {
        salvage->lost |= chunks->lost;
        salvage->users_lost |= chunks->lost && salvage->last_key.size == 0;
        if (chunk.type != SNAPSHOT_CHUNK_END) error = salvage_chunk(salvage, &chunk);
    }
    if (chunks->lost || salvage->lost) {
        buffer_append_string(salvage->missing, "snapshot: keys after ");
        buffer_append_quoted(salvage->missing, buffer_bytes(&salvage->last_key));
        buffer_append_byte(salvage->missing, '\n');
        salvage->users_lost |= salvage->last_key.size == 0;
    }
    /* Even if only the header was corrupt, the history is dropped. */
    if (salvage->missing->size == 0) buffer_append_string(salvage->missing, "snapshot: the older versions of keys\n");
    if (error == ERR_OK) error = load_salvaged_users(salvage);
    if (error == ERR_OK && !salvage->has_dedup) error = load_empty_dedup(salvage->replog);
    return error == ERR_OK ? load_placeholders(salvage) : error;
}

/* Fails if a chunk is missing after all: a failing disk may not return the same data twice. */
static enum error load_intact_snapshot(struct chunk_scanner *chunks, struct replog *replog)
{
    struct snapshot_chunk chunk;
    while (chunks_next(chunks, &chunk) && !chunks->lost) {
        if (chunk.type == SNAPSHOT_CHUNK_END) return ERR_OK;
        enum error error = replog_load_chunk(replog, chunk.type, chunk.payload);
        if (error != ERR_OK) return error;
    }
    return ERR_CORRUPT_FILE;
}

enum error found_snapshot_load(struct disk *disk, const struct found_snapshot *snapshot, struct replog *replog,
                               const struct observer *observer, struct buffer *missing, bool *has_lost_users)
{
    struct chunk_scanner chunks;
    struct snapshot_header header = snapshot->header;
    if (!snapshot->intact) header.floor = header.position;
    enum error error = chunks_open(&chunks, disk, snapshot->path, observer, "loading");
    if (error != ERR_OK) return error;
    begin_after_header(&chunks, header.snapshot_id);
    error = replog_load_begin(replog, &header);
    if (error == ERR_OK && snapshot->intact) {
        error = load_intact_snapshot(&chunks, replog);
    } else if (error == ERR_OK) {
        struct snapshot_salvage salvage = {
            .replog = replog, .leases = store_new(), .missing = missing, .revision = header.position};
        error = load_corrupt_snapshot(&chunks, &salvage);
        *has_lost_users = salvage.users_lost;
        store_free(salvage.leases);
        buffer_free(&salvage.kept);
        buffer_free(&salvage.last_key);
        buffer_free(&salvage.subs);
        buffer_free(&salvage.users);
    }
    chunks_close(&chunks);
    if (error == ERR_OK) error = replog_load_finish(replog);
    if (error != ERR_OK) replog_load_abort(replog);
    return error;
}
