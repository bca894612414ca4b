/*
 * restore.c - rewrites a backup as the first snapshot of a new cluster.
 *
 * All members that are restored from one file form one new cluster. So everything that they must agree on is derived
 * only from the file, the members' names and the cluster token: the new cluster id, and the bytes of the snapshot,
 * which contains that id. The log is empty, and starts after the snapshot.
 *
 * Clients remember revisions of the old cluster that are newer than the backup. If the new cluster simply continued
 * after the backup's revision, it would reuse those revisions for other changes. A resumed watch would silently miss
 * changes, a comparison could succeed by accident, and the next holder of a lock would get a smaller fencing token than
 * the last one. So all earlier revisions are compacted, and requests for them fail, as after etcdutl's --bump-revision
 * and --mark-compacted. Keys keep their mod revisions. The file can't say which revisions an earlier restore has used,
 * so the snapshot makes the new cluster jump to a revision from its clock before it serves (kv_awaits_jump).
 *
 * If nothing was written after the backup, as in a migration from etcd, clients can resume where they were. With
 * RESTORE_HISTORY, the new cluster keeps the backup's history, and continues with the next revision.
 */
#include "backup/restore/restore.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>

#include "backup/etcd_import/etcd_data.h"
#include "backup/restore/restored_users.h"
#include "backup/restore/slots_file.h"
#include "backup/restore/snapshot_file.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/release.h"
#include "kv/kv_snapshot.h"
#include "node/data_dir.h"
#include "os/disk.h"
#include "os/loop.h"
#include "replog/files/disk_tools.h"
#include "replog/files/raft_state.h"
#include "replog/log/wal_format.h"
#include "store/backup_items.h"

#define EPOCH 1u
/* No bump may go beyond this revision, which leaves headroom for years of changes below 2^53. */
#define BUMPED_REVISION_MAX INT64_C(9000000000000000)

struct restore {
    const struct restore_request *request;
    struct configuration cluster; /* the new cluster's members, and the oldest Coracle release that may read the data */
    struct snapshot_summary summary; /* describes the backup that is being restored */
    uint64_t written_key_count;      /* counted only when restoring from an archive */
    struct restored_users users;
    struct disk *disk;
    struct disk_file *file; /* the new snapshot */
    uint64_t size_bytes;
    uint64_t cluster_id;
    uint64_t snapshot_id;
    store_revision revision; /* of the new snapshot */
    bool has_bump_deletion;  /* write_bump_deletion was called */
    uint32_t bump_key;       /* selects the nonexistent key that write_bump_deletion deletes */
    struct snapshot_writer writer;
    struct buffer encoded;
};

/* ---- rewriting the snapshot ---- */

/* Derives the new cluster id and snapshot id. They depend only on the backup, the member list, the cluster token,
   the restore flags and a new root password, so every restored member computes the same ids. */
static void derive_ids(struct restore *restore, uint64_t backup_id)
{
    const char *token = restore->request->config->server.member.cluster_token;
    uint64_t members = restore->cluster.count;
    for (uint32_t i = 0; i < restore->cluster.count; i++) {
        members += random_mix(restore->cluster.items[i].id); /* a sum, so that their order doesn't matter */
    }
    if (token != NULL && token[0] != '\0') members += random_mix(name_hash(token));
    members += restore->request->what; /* members restored with other flags must not join this cluster */
    if ((restore->request->what & RESTORE_HISTORY) == 0) members += random_mix(restore->request->bump + 1);
    if (restore->users.creates_root) members += random_mix(~restore->users.password_tag);
    restore->cluster_id = random_mix(backup_id ^ random_mix(members)) | 1;
    restore->snapshot_id = random_mix(restore->cluster_id) | 1;
}

static int compare_member_ids(const void *a, const void *b)
{
    const struct configured_member *left = a;
    const struct configured_member *right = b;
    return left->id < right->id ? -1 : left->id > right->id;
}

/* Returns false, with disk->error_text set, if the bump is too large. */
static bool write_restored_header(struct restore *restore, const struct snapshot_header *from)
{
    uint64_t bump = MAX(restore->request->bump, 1), bump_max = (uint64_t)MAX(BUMPED_REVISION_MAX - from->position, 1);
    if (bump > bump_max) {
        error_format(restore->disk->error_text, ERR_IO,
                     "--bump-revision: use at most %" PRIu64 ", so that revisions stay exact in JSON", bump_max);
        return false;
    }

    struct snapshot_header *header = mem_alloc(sizeof *header);
    *header = *from;
    derive_ids(restore, from->snapshot_id);
    header->cluster_id = restore->cluster_id;
    header->snapshot_id = restore->snapshot_id;
    /* Record this binary's release or the release that wrote the backup, whichever is newer. A binary older than the
       recorded release might not understand all of the data, so it must fail to start. */
    uint32_t own = release_of(version_string()), written = from->members.release;
    restore->cluster.release = written > own ? written : own;
    if ((restore->request->what & RESTORE_HISTORY) == 0)
        header->position = header->floor = from->position + (store_revision)bump;
    restore->revision = header->position;
    header->members = restore->cluster;
    qsort(header->members.items, header->members.count, sizeof header->members.items[0], compare_member_ids);
    restore->writer = (struct snapshot_writer){.snapshot_id = restore->snapshot_id};
    snapshot_write_header(&restore->writer, header, &restore->encoded);
    mem_free(header);
    return true;
}

/* Writes a dummy change for the new cluster's first revision: the deletion of a nonexistent key. It is needed because
   the store requires a change in every revision from the compacted revision onward (store/store_snapshot.h). */
static void write_bump_deletion(struct restore *restore)
{
    struct buffer payload = {0};
    snapshot_append_absent_key(&payload, restore->bump_key, restore->revision, 0);
    snapshot_write_chunk(&restore->writer, KV_CHUNK_KEYS, buffer_bytes(&payload), &restore->encoded);
    restore->has_bump_deletion = true;
    buffer_free(&payload);
}

/* If the operator has chosen the bump, the jump adds no more to it than it must. */
static void write_jump(struct restore *restore)
{
    if (!restore->has_bump_deletion) write_bump_deletion(restore);
    kv_snapshot_write_jump(&restore->writer, restore->request->bump != 0 ? 2 : STORE_RESTORE_DISTANCE,
                           &restore->encoded);
}

static void flush_kept_keys(struct restore *restore, struct backup_items *items, struct buffer *kept)
{
    if (kept->size > 0) snapshot_write_chunk(&restore->writer, KV_CHUNK_KEYS, buffer_bytes(kept), &restore->encoded);
    buffer_clear(kept);
    backup_items_end(items);
}

/* Without RESTORE_HISTORY, writes only the key versions that are live at the backup's revision, since the new cluster
   starts with its history compacted. A value that is dropped here, or was compacted before the backup, doesn't survive
   as a base. */
static void write_keys(struct restore *restore, struct bytes payload)
{
    bool keeps_history = (restore->request->what & RESTORE_HISTORY) != 0;
    struct buffer kept = {0};
    struct backup_items items = {0};
    struct snapshot_item_reader reader;
    snapshot_item_reader_open(&reader, payload);
    reader.keeps_compressed = true;
    struct snapshot_item item;
    while (snapshot_item_next(&reader, &item)) {
        if (!keeps_history && !snapshot_item_exists(&item)) continue;
        if (!keeps_history && !restore->has_bump_deletion &&
            snapshot_absent_key_is_next(&restore->bump_key, item.key)) {
            flush_kept_keys(restore, &items, &kept);
            write_bump_deletion(restore);
        }
        /* The values may compress less well than before. */
        if (kept.size > 2 * SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET) flush_kept_keys(restore, &items, &kept);
        backup_items_append(&items, &kept, &item);
    }
    snapshot_item_reader_close(&reader);
    flush_kept_keys(restore, &items, &kept);
    buffer_free(&kept);
}

/* Rewrites the chunk that holds each member's state for deduplicating commands (replog/core/dedup.h). That state
   belongs to the old cluster's members, and is dropped. The chunk also stores the history size limit, which is kept.
   Returns false, with disk->error_text set, if the chunk's format is unknown. */
static bool write_empty_dedup(struct restore *restore, struct bytes payload)
{
    struct buffer kept = {0};
    struct reader reader = reader_of(payload);
    uint32_t version = reader_u32(&reader);
    reader_u32(&reader); /* the number of windows */
    uint64_t history_bytes_budget = reader_u64(&reader);
    if (reader.failed || version != 1) {
        disk_text_copy(
            restore->disk->error_text,
            "this version of Coracle can't read the backup's format; restore it with the version that wrote it");
        return false;
    }
    buffer_append_u32(&kept, version);
    buffer_append_u32(&kept, 0);
    buffer_append_u64(&kept, history_bytes_budget);
    snapshot_write_chunk(&restore->writer, SNAPSHOT_CHUNK_DEDUP, buffer_bytes(&kept), &restore->encoded);
    buffer_free(&kept);
    return true;
}

static bool is_copied(const struct restore *restore, uint8_t type)
{
    switch (type) {
    case KV_CHUNK_USERS:
        return !restore->users.replaces_chunks;
    case KV_CHUNK_TIMES:
    case KV_CHUNK_JUMP:
    case KV_CHUNK_REQUESTED_COMPACTION:
        return (restore->request->what & RESTORE_HISTORY) != 0;
    case KV_CHUNK_BACKUPS: /* the old cluster's archives and backups don't protect the new cluster */
    case KV_CHUNK_TOKEN_SECRET:
        return false;
    default:
        return true;
    }
}

static void write_new_users(struct restore *restore)
{
    struct buffer *left = &restore->users.payload;
    while (left->size > 0) {
        size_t size = MIN(left->size, SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET);
        snapshot_write_chunk(&restore->writer, KV_CHUNK_USERS, bytes_of(left->data, size), &restore->encoded);
        buffer_consume(left, size);
    }
}

/* Returns false, with disk->error_text set, if the chunk can't be written. */
static bool rewrite_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct restore *restore = user;
    buffer_clear(&restore->encoded);
    if (chunk->type > KV_CHUNK_USERS) write_new_users(restore);

    if (chunk->type == SNAPSHOT_CHUNK_HEADER) {
        if (!write_restored_header(restore, header)) return false;
    } else if (chunk->type == SNAPSHOT_CHUNK_DEDUP) {
        if (!write_empty_dedup(restore, chunk->payload)) return false;
    } else if (chunk->type == KV_CHUNK_KEYS) {
        write_keys(restore, chunk->payload);
    } else if (chunk->type == SNAPSHOT_CHUNK_END) {
        if ((restore->request->what & RESTORE_HISTORY) == 0) write_jump(restore);
        snapshot_write_end(&restore->writer, &restore->encoded);
    } else if (is_copied(restore, chunk->type)) {
        snapshot_write_chunk(&restore->writer, chunk->type, chunk->payload, &restore->encoded);
    }
    enum error error =
        disk_write(restore->disk, restore->file, restore->size_bytes, restore->encoded.data, restore->encoded.size);
    restore->size_bytes += restore->encoded.size;
    return error == ERR_OK;
}

static bool rewrite_archived_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct restore *restore = user;
    if (chunk->type == KV_CHUNK_KEYS) snapshot_count_keys(&restore->written_key_count, chunk->payload);
    observer_progress(restore->request->observer, "restoring", PROGRESS_KEYS, restore->written_key_count,
                      restore->summary.key_count);
    return rewrite_chunk(restore, header, chunk);
}

static enum error create_snapshot_file(struct restore *restore, const char *path)
{
    const char *target = restore->request->snapshot_target;
    if (target == NULL)
        return disk_open(restore->disk, path, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, &restore->file);
    if (symlink(target, path) == 0) return disk_open(restore->disk, path, DISK_WRITE, &restore->file);
    return error_format(restore->disk->error_text, ERR_IO, "%s: %s", path, strerror(errno));
}

/* Rewrites the source as the new cluster's snapshot at `path`, durably. */
static enum error write_snapshot(struct restore *restore, const char *path, char text[static ERROR_TEXT_BYTES])
{
    const struct restore_request *request = restore->request;
    struct disk *disk = restore->disk;
    enum error error = create_snapshot_file(restore, path);
    if (error == ERR_OK) {
        if (request->archived != NULL) {
            error = archive_state_write(request->archived, rewrite_archived_chunk, restore, &restore->summary);
            observer_progress_end(request->observer);
        } else {
            error = snapshot_file_read_observed(request->source, rewrite_chunk, restore, request->observer, "restoring",
                                                &restore->summary, text);
        }
        if (error == ERR_OK) error = disk_sync(disk, restore->file);
        disk_close(disk, restore->file);
    }
    if (error == ERR_OK) error = disk_sync_directory(disk, request->config->snapshot_directory);
    buffer_free(&restore->encoded);
    return error;
}

/* ---- metadata files ---- */

static uint64_t random_nonzero_u64(void)
{
    uint64_t number = 0;
    while (number == 0) os_random(&number, sizeof number);
    return number;
}

/* Writes the raft state file last, since its presence marks the node as initialized. */
static enum error write_metadata_files(struct restore *restore, const struct snapshot_header *header)
{
    const struct config *config = restore->request->config;
    uint8_t *slot = mem_alloc(SLOT_BYTES);
    struct snapshot_metadata snapshot = {
        .epoch = EPOCH,
        .index = header->index,
        .term = header->term,
        .size_bytes = restore->size_bytes,
        .snapshot_id = restore->snapshot_id,
    };
    struct wal_metadata log = {.log_id = random_nonzero_u64(), .first_segment = 1};
    struct raft_state state = {
        .cluster_id = restore->cluster_id,
        .member = name_hash(config->node_id),
        .bootstrap_nonce = random_nonzero_u64(),
        .log_id = log.log_id,
        .term = header->term,
        /* A forgotten --force-new-cluster would fork this member before the others know its key. They would then
           serve beside it for good. */
        .had_force_flag = restore->cluster.count > 1,
        /* Derive the incarnation number from the clock. If this member is restored a second time, its new incarnation
           number must exceed every one that it has already used in the restored cluster (raft_state.h). */
        .incarnation = incarnation_next(0, (uint64_t)time(NULL), random_nonzero_u64()),
    };
    snprintf(state.node_id, sizeof state.node_id, "%s", config->node_id);

    /* Store the initial members, so that they don't depend on the flags that the node is started with. */
    state.members = restore->cluster;
    log.identity = state;
    char *path = path_join(config->snapshot_directory, "metadata");
    snapshot_metadata_encode(&snapshot, 1, slot);
    enum error error = slots_file_create(restore->disk, path, slot);
    if (error == ERR_OK) {
        wal_metadata_encode(&log, 1, slot);
        error = slots_file_create(restore->disk, config->log_metadata_file, slot);
    }
    if (error == ERR_OK) {
        raft_state_encode(&state, 1, slot);
        error = slots_file_create(restore->disk, config->raft_state_file, slot);
    }
    mem_free(path);
    mem_free(slot);
    return error;
}

/* Removes the files of a failed restore, so that the command can be rerun. The raft state file is removed first, since
   no node starts without it. */
static void remove_restored_files(const struct config *config, struct disk *disk, const char *snapshot)
{
    char *metadata = path_join(config->snapshot_directory, "metadata");
    const char *const paths[] = {config->raft_state_file, config->log_metadata_file, metadata, snapshot};
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) disk_remove(disk, paths[i]);
    mem_free(metadata);
}

/* ---- the directories ---- */

static enum error restore_check_destination(const struct config *config, char text[static ERROR_TEXT_BYTES])
{
    enum start_decision decision = data_dir_decide(config, NULL, REQUEST_RESTORE, text);
    if (decision == START_RESTORE) return ERR_OK;
    if (decision == REJECT_UNREADABLE) return ERR_IO;

    return error_format(text, ERR_EXISTS,
                        "a node's data already exists (%s, %s, %s); use another --data-dir, or follow "
                        "'Restore a cluster' in docs/guides/backup.md, which keeps that data",
                        config->raft_state_file, config->log_directory, config->snapshot_directory);
}

/* Creates the node's directories, and takes its lock, which excludes nodes and other restores. */
static enum error lock_destination(const struct config *config, struct disk *disk, struct disk_lock **lock,
                                   char text[static ERROR_TEXT_BYTES])
{
    enum error error = restore_check_destination(config, text);
    if (error != ERR_OK) return error;

    error = data_dir_create(config, disk);
    if (error == ERR_OK) error = disk_lock(disk, config->lock_file, lock);
    if (error != ERR_OK) {
        disk_text_copy(text, disk->error_text);
        return error;
    }

    error = restore_check_destination(config, text); /* again, now that nobody else writes */
    if (error != ERR_OK) disk_unlock(disk, *lock);
    return error;
}

enum error restore_mark_destination(const struct config *config, char text[static ERROR_TEXT_BYTES])
{
    struct os_disk disk;
    os_disk_init(&disk);
    struct disk_lock *lock;
    enum error error = lock_destination(config, &disk.port, &lock, text);
    if (error == ERR_OK) {
        error = data_dir_begin_restore(config, &disk.port);
        if (error != ERR_OK) disk_text_copy(text, disk.port.error_text);
        disk_unlock(&disk.port, lock);
    }
    os_disk_destroy(&disk);
    return error;
}

/* ---- the restore ---- */

static enum error check_source(const struct restore_request *request, char text[static ERROR_TEXT_BYTES])
{
    if (request->archived != NULL || request->skips_hash_check) return ERR_OK;

    char *database = etcd_data_find(request->source);
    bool lacks_log = database != NULL && etcd_data_lacks_log(database);
    mem_free(database);
    return lacks_log ? snapshot_file_reject_database(request->source, text) : ERR_OK;
}

static enum error choose_users(struct restore *restore, char text[static ERROR_TEXT_BYTES])
{
    const struct restore_request *request = restore->request;
    const struct restored_users_request users = {.source = request->source,
                                                 .archived = request->archived,
                                                 .config = request->config,
                                                 .drops_users = (request->what & RESTORE_WITHOUT_USERS) != 0,
                                                 .accepts_missing_users = request->is_drill};
    return restored_users_choose(&users, &restore->users, text);
}

/* The caller holds the node's lock. A source is rejected only after the marker exists, so that no empty node starts in
   place of the restored one. */
static enum error write_node_files(struct restore *restore, char text[static ERROR_TEXT_BYTES])
{
    const struct config *config = restore->request->config;
    struct disk *disk = restore->disk;
    char name[SNAPSHOT_NAME_BYTES];
    snapshot_name(EPOCH, name);
    char *path = path_join(config->snapshot_directory, name);
    if (data_dir_files(config) == FILES_PARTIAL_RESTORE) remove_restored_files(config, disk, path);

    enum error error = data_dir_begin_restore(config, disk);
    bool has_begun = error == ERR_OK;
    if (error == ERR_OK) error = check_source(restore->request, text);
    if (error == ERR_OK) error = choose_users(restore, text);
    if (error == ERR_OK) error = write_snapshot(restore, path, text);
    if (error == ERR_OK) error = write_metadata_files(restore, &restore->summary.header);
    if (error == ERR_OK) error = data_dir_finish_restore(config, disk);

    if (error != ERR_OK && text[0] == '\0') disk_text_copy(text, disk->error_text);
    if (error != ERR_OK && has_begun) remove_restored_files(config, disk, path);
    mem_free(path);
    return error;
}

enum error restore_run(const struct restore_request *request, struct restore_result *out,
                       char text[static ERROR_TEXT_BYTES])
{
    text[0] = '\0';
    struct os_disk disk;
    os_disk_init(&disk);
    struct restore restore = {.request = request, .cluster = *request->cluster, .disk = &disk.port};
    struct disk_lock *lock;
    enum error error = lock_destination(request->config, &disk.port, &lock, text);
    if (error == ERR_OK) {
        error = write_node_files(&restore, text);
        disk_unlock(&disk.port, lock);
    }
    buffer_free(&restore.users.payload);
    os_disk_destroy(&disk);
    if (error != ERR_OK) return error;

    snapshot_file_report_rejected(&restore.summary, request->observer);
    if (request->is_drill && restore.summary.lacks_users) {
        observer_warn(request->observer,
                      "%s has no users and roles, so a restore will need --root-password-file or --without-users; to "
                      "archive them, grant the root role to the archiver's user",
                      request->source);
    }
    *out = (struct restore_result){.cluster_id = restore.cluster_id,
                                   .backup_revision = restore.summary.header.position,
                                   .revision = restore.revision,
                                   .key_count = restore.summary.key_count,
                                   .has_created_root = restore.users.creates_root};
    return ERR_OK;
}
