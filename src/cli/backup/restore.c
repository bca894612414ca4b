/*
 * restore.c - `coracle restore`: makes a node's first data from a backup.
 *
 * All members that are restored from one file form one new cluster. So everything that they must agree on follows from
 * the file, the members' names and the cluster's token alone: the new cluster's id, and the bytes of the snapshot,
 * which contains that id. The log is empty and begins after the snapshot.
 *
 * Clients remember revisions of the old cluster that the backup doesn't have. If the new cluster continued with the
 * next revision after the backup's, it would use those revisions again, for other changes. A client that continues a
 * watch at such a revision would miss changes and never know. A comparison with such a revision could succeed by
 * accident. The next holder of a lock would have a smaller fencing token than the last one. So the new cluster begins
 * REVISIONS_LEAPT later, and everything before that is compacted: clients that ask for it get an error. Keys keep the
 * revisions of their last changes. (etcdutl does this with --bump-revision and --mark-compacted.)
 *
 * If nothing was written after the backup, as when data move from an etcd, clients can go on where they were. Then the
 * new cluster has all that the backup has, and continues with the next revision (RESTORE_HISTORY).
 */
#define _GNU_SOURCE 1
#include "cli/backup/restore.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "backup/archive/archive.h"
#include "backup/archive/archive_state.h"
#include "backup/moment.h"
#include "backup/restore/slots_file.h"
#include "backup/restore/snapshot_file.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/release.h"
#include "base/version.h"
#include "cli/backup/archive_load.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/progress.h"
#include "kv/kv_chunks.h"
#include "node/config.h"
#include "node/config_check.h"
#include "node/config_read.h"
#include "node/join.h"
#include "node/places.h"
#include "os/disk.h"
#include "replog/files/disk_tools.h"
#include "replog/files/raft_state.h"
#include "replog/log/log_format.h"
#include "replog/log/log_metadata.h"

#define EPOCH 1u

/* More revisions than any cluster makes after its last backup: at 100,000 changes a second this takes 116 days. With a
   power of ten, people can still recognize the old revision. 9,000 restores of restores stay below 2^53, up to which
   every reader of JSON is exact. */
#define REVISIONS_LEAPT 1000000000000

static const char usage[] =
    "Usage: coracle restore FILE --id=NAME --data-dir=DIR [--cluster-config-path=PATH] [flags]\n\n"
    "Makes the data of node NAME from FILE, in an empty directory. FILE comes from `coracle backup` or\n"
    "`etcdctl snapshot save`, or is the data directory of a stopped etcd. Do this for every member of the new\n"
    "cluster, with the same FILE and the same cluster configuration; then start them. They form a new cluster,\n"
    "which refuses members and logs of the old one.\n\n"
    "FILE may also be the TARGET of `coracle archive`. Then the cluster is as it was at the moment that --at or\n"
    "--revision names, or at the newest one. Give the same moment for all members.\n\n"
    "Revisions jump far ahead, so that clients notice that the data may be older, and read them anew. With\n"
    "--keep-revisions, clients go on where they were: use it only if nothing was written after FILE was saved.\n\n"
    "If you restore the same FILE again, give all members a new --initial-cluster-token. Otherwise a\n"
    "member of the first attempt that is still running is taken for one of the second, and stops it.\n\n"
    "Flags, besides those that the node will be started with (`coracle serve --help`):\n"
    "  --at=TIME\n"
    "      Restore an archive with the changes that were made before this second:\n"
    "      " MOMENT_EXAMPLES ".\n"
    "  --revision=N\n"
    "      Restore an archive with the changes up to this revision.\n"
    "  --key-file=PATH\n"
    "      The key with which the archive is encrypted. Beside the node's --cert-file, call it --archive-key-file.\n"
    "  --keep-revisions\n"
    "      Keep the revisions and the older versions of keys, so that watches resume and conditions on revisions\n"
    "      still hold. Give it for all members alike.\n"
    "  --without-users\n"
    "      Drop all users and roles, and switch authentication off, for example if root's password is lost. Give it\n"
    "      for all members alike.\n\n"
    "Examples:\n"
    "  coracle restore monday.snap --id=one --data-dir=one.coracle\n"
    "  coracle restore monday.snap --config-file=/etc/coracle/coracle.json\n"
    "  coracle restore s3://backups/coracle --at=14:02:17 --config-file=/etc/coracle/coracle.json\n"
    "  etcdctl snapshot save last.db && coracle restore last.db --keep-revisions --id=one --data-dir=one.coracle\n";

struct restore {
    const struct config *config;
    struct configuration *cluster;
    struct archive_state *archived; /* NULL if the data come from a file */
    struct disk *disk;
    struct disk_file *file; /* the new snapshot */
    uint64_t size_bytes;
    uint64_t cluster_id;
    uint64_t snapshot_id;
    unsigned what;           /* enum restore_what */
    store_revision revision; /* at which the new cluster begins */
    bool has_leapt;          /* write_leap was called */
    uint32_t leap_key;       /* the number of the key that write_leap deletes */
    struct snapshot_writer writer;
    struct buffer encoded;
};

/* ---- rewriting the snapshot ---- */

/* Derives all ids from the backup, the members and the cluster's token, and from nothing else. */
static void derive_ids(struct restore *restore, uint64_t backup_id)
{
    const char *token = config_text(restore->config, SETTING_CLUSTER_TOKEN);
    uint64_t members = restore->cluster->count;
    for (uint32_t i = 0; i < restore->cluster->count; i++) {
        members += random_mix(restore->cluster->items[i].id); /* a sum, so that their order doesn't matter */
    }
    if (token != NULL && token[0] != '\0') members += random_mix(name_hash(token));
    members += restore->what; /* members with other contents must not join this cluster */
    restore->cluster_id = random_mix(backup_id ^ random_mix(members)) | 1;
    restore->snapshot_id = random_mix(restore->cluster_id) | 1;
}

static int by_id(const void *a, const void *b)
{
    const struct configured_member *left = a;
    const struct configured_member *right = b;
    return left->id < right->id ? -1 : left->id > right->id;
}

static void write_header(struct restore *restore, const struct snapshot_header *from)
{
    struct snapshot_header *header = mem_alloc(sizeof *header);
    *header = *from;
    derive_ids(restore, from->snapshot_id);
    header->cluster_id = restore->cluster_id;
    header->snapshot_id = restore->snapshot_id;
    /* An older program than the one that wrote the backup can't read everything in it, and refuses to start. */
    uint32_t own = release_of(version_string()), written = from->members.release;
    restore->cluster->release = written > own ? written : own;
    if ((restore->what & RESTORE_HISTORY) == 0) header->position = header->floor = from->position + REVISIONS_LEAPT;
    restore->revision = header->position;
    header->members = *restore->cluster;
    qsort(header->members.items, header->members.count, sizeof header->members.items[0], by_id);
    restore->writer = (struct snapshot_writer){.snapshot_id = restore->snapshot_id};
    snapshot_write_header(&restore->writer, header, &restore->encoded);
    mem_free(header);
}

/* Each revision from the compacted one on needs a change (store/store_snapshot.h). So the first change is the deletion
   of a key that doesn't exist. */
static void write_leap(struct restore *restore)
{
    struct buffer payload = {0};
    snapshot_append_absent_key(&payload, restore->leap_key, restore->revision, 0);
    snapshot_write_chunk(&restore->writer, KV_CHUNK_KEYS, buffer_bytes(&payload), &restore->encoded);
    restore->has_leapt = true;
    buffer_free(&payload);
}

static void write_kept(struct restore *restore, struct buffer *kept)
{
    if (kept->size == 0) return;
    snapshot_write_chunk(&restore->writer, KV_CHUNK_KEYS, buffer_bytes(kept), &restore->encoded);
    buffer_clear(kept);
}

/* Writes only what exists at the backup's revision, since the rest is compacted. */
static void write_keys(struct restore *restore, struct bytes payload)
{
    struct buffer kept = {0};
    struct reader reader = reader_of(payload);
    struct snapshot_item item;
    while (snapshot_item_next(&reader, &item)) {
        if (!snapshot_item_exists(&item)) continue;
        if (!restore->has_leapt && snapshot_absent_key_is_next(&restore->leap_key, item.key)) {
            write_kept(restore, &kept);
            write_leap(restore);
        }
        buffer_append(&kept, item.bytes.data, item.bytes.size);
    }
    write_kept(restore, &kept);
    buffer_free(&kept);
}

/* The window of repeats (replog/command_sessions.h) belongs to the old cluster's members, whose commands are over. Only the
   replicated limit in it is kept. Returns false, with the disk's text, if the format isn't known. */
static bool write_sessions(struct restore *restore, struct bytes payload)
{
    struct buffer kept = {0};
    struct reader reader = reader_of(payload);
    uint32_t version = reader_u32(&reader);
    reader_u32(&reader); /* the number of sessions */
    uint64_t history_bytes_budget = reader_u64(&reader);
    if (reader.failed || version != 1) {
        disk_text_copy(restore->disk->error_text, "the backup has sessions in a format that this version doesn't know");
        return false;
    }
    buffer_append_u32(&kept, version);
    buffer_append_u32(&kept, 0);
    buffer_append_u64(&kept, history_bytes_budget);
    snapshot_write_chunk(&restore->writer, SNAPSHOT_CHUNK_SESSIONS, buffer_bytes(&kept), &restore->encoded);
    buffer_free(&kept);
    return true;
}

/* Returns false, with the disk's text, if the chunk can't be written. */
static bool rewrite_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct restore *restore = user;
    buffer_clear(&restore->encoded);
    if (chunk->type == SNAPSHOT_CHUNK_HEADER) {
        write_header(restore, header);
    } else if (chunk->type == SNAPSHOT_CHUNK_SESSIONS) {
        if (!write_sessions(restore, chunk->payload)) return false;
    } else if (chunk->type == KV_CHUNK_KEYS && (restore->what & RESTORE_HISTORY) == 0) {
        write_keys(restore, chunk->payload);
    } else if (chunk->type == SNAPSHOT_CHUNK_END) {
        if (!restore->has_leapt && (restore->what & RESTORE_HISTORY) == 0) write_leap(restore);
        snapshot_write_end(&restore->writer, &restore->encoded);
    } else if (chunk->type == KV_CHUNK_USERS && (restore->what & RESTORE_WITHOUT_USERS) != 0) {
        return true;
    } else if (chunk->type == KV_CHUNK_TIMES && (restore->what & RESTORE_HISTORY) == 0) {
        return true;
    } else if (chunk->type != KV_CHUNK_TOKEN_SECRET) { /* the one in a member's own file belongs to the old cluster */
        snapshot_write_chunk(&restore->writer, chunk->type, chunk->payload, &restore->encoded);
    }
    enum error error =
        disk_write(restore->disk, restore->file, restore->size_bytes, restore->encoded.data, restore->encoded.size);
    restore->size_bytes += restore->encoded.size;
    return error == ERR_OK;
}

/* Rewrites `backup` as the new cluster's snapshot at `path`, durably. */
static enum error write_snapshot(struct restore *restore, const char *backup, const char *path,
                                 struct snapshot_summary *summary, char text[static ERROR_TEXT_BYTES])
{
    struct disk *disk = restore->disk;
    enum error error = disk_open(disk, path, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, &restore->file);
    if (error == ERR_OK) {
        error = restore->archived != NULL ? archive_state_write(restore->archived, rewrite_chunk, restore, summary)
                                          : snapshot_file_read(backup, rewrite_chunk, restore, summary, text);
        if (error == ERR_OK) error = disk_sync(disk, restore->file);
        disk_close(disk, restore->file);
    }
    if (error == ERR_OK) error = disk_sync_directory(disk, restore->config->snapshot_directory);
    buffer_free(&restore->encoded);
    return error;
}

/* ---- the small files ---- */

static uint64_t random_number(void)
{
    uint64_t number = 0;
    while (number == 0) {
        if (getrandom(&number, sizeof number, 0) != sizeof number) number = (uint64_t)time(NULL);
    }
    return number;
}

/* Writes the raft state last, since the node exists as soon as it is there. */
static enum error write_small_files(struct restore *restore, const struct snapshot_header *header)
{
    const struct config *config = restore->config;
    uint8_t *slot = mem_alloc(SLOT_BYTES);
    struct snapshot_metadata snapshot = {
        .epoch = EPOCH,
        .index = header->index,
        .term = header->term,
        .size_bytes = restore->size_bytes,
        .snapshot_id = restore->snapshot_id,
    };
    struct log_metadata log = {.log_id = random_number(), .first_segment = 1};
    struct raft_state state = {
        .cluster_id = restore->cluster_id,
        .member = name_hash(config_text(config, SETTING_NODE_ID)),
        .founding_nonce = random_number(),
        .log_id = log.log_id,
        .term = header->term,
        /* Higher than any incarnation of this member that the new cluster knows already (raft_state.h), if the member
           is restored again. */
        .incarnation = life_after(0, (uint64_t)time(NULL), random_number()),
    };
    snprintf(state.node_id, sizeof state.node_id, "%s", config_text(config, SETTING_NODE_ID));

    state.members = *restore->cluster; /* the founders of the new cluster, whatever the node is told at its start */
    log.identity = state;
    char *path = path_join(config->snapshot_directory, "metadata");
    snapshot_metadata_encode(&snapshot, 1, slot);
    enum error error = slots_file_create(restore->disk, path, slot);
    if (error == ERR_OK) {
        log_metadata_encode(&log, 1, slot);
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

/* Removes the files that were made before something failed, so that the same command can run again. The raft state goes
   first, since no node starts without it. */
static void remove_files(const struct config *config, struct disk *disk, const char *snapshot)
{
    char *metadata = path_join(config->snapshot_directory, "metadata");
    const char *const paths[] = {config->raft_state_file, config->log_metadata_file, metadata, snapshot};
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) disk_remove(disk, paths[i]);
    mem_free(metadata);
}

/* ---- the directories ---- */

static void note_file(void *user, const char *name)
{
    uint64_t number;
    struct log_file file;
    bool *used = user;
    if (log_segment_name_parse(name, &file) || snapshot_name_parse(name, &number)) *used = true;
}

static bool place_is_free(const struct config *config, struct disk *disk)
{
    bool used = access(config->raft_state_file, F_OK) == 0 || access(config->log_metadata_file, F_OK) == 0;
    disk_list(disk, config->log_directory, note_file, &used);
    disk_list(disk, config->snapshot_directory, note_file, &used);
    if (used) {
        cli_fail(CLI_FAILED,
                 "there are data of a node already (%s, %s, %s); move them away, or give another --data-dir",
                 config->raft_state_file, config->log_directory, config->snapshot_directory);
    }
    return !used;
}

static void print_result(const struct restore *restore, const char *backup, const struct snapshot_summary *summary)
{
    uint32_t member_count = restore->cluster->count;
    printf("restored %s: %" PRIu64 " key%s at revision %" PRId64 "\n", config_text(restore->config, SETTING_NODE_ID),
           summary->key_count, cli_plural(summary->key_count), restore->revision);
    printf("  the new cluster is %016" PRIx64 ", of %u member%s\n", restore->cluster_id, member_count,
           cli_plural(member_count));
    if (summary->lacks_users) {
        fprintf(stderr,
                "warning: %s has no users and roles, since a user without the role root saved it. Create them, and run "
                "`coracle auth enable`; until then, authentication is off\n",
                backup);
    }
    if (summary->lacks_log) {
        fprintf(stderr,
                "warning: %s isn't a backup, but a member's own file without its log, so the newest writes may be "
                "missing. If you still have that member's data directory, restore from that directory\n",
                backup);
    }
}

static int restore_from(const char *backup, struct archive_state *archived, unsigned what, const struct config *config,
                        struct configuration *cluster)
{
    struct os_disk disk;
    struct snapshot_summary summary;
    struct restore restore = {
        .config = config, .cluster = cluster, .archived = archived, .disk = &disk.port, .what = what};
    char text[ERROR_TEXT_BYTES] = "", name[SNAPSHOT_NAME_BYTES];
    os_disk_init(&disk);
    char *unfinished = places_unfinished_marker(config);
    if (unfinished == NULL && !place_is_free(config, &disk.port)) return CLI_FAILED;
    snapshot_name(EPOCH, name);
    char *path = path_join(config->snapshot_directory, name);
    struct disk_lock *lock = NULL; /* keeps nodes from starting here meanwhile, and other restores from continuing */
    enum error error = places_make(config, &disk.port);
    if (error == ERR_OK) error = disk_lock(&disk.port, config->lock_file, &lock);
    /* A restore that was killed may have left files. */
    if (error == ERR_OK && unfinished != NULL) remove_files(config, &disk.port, path);
    if (error == ERR_OK) error = places_mark_unfinished(config, &disk.port);
    bool begun = error == ERR_OK;
    if (error == ERR_OK) error = write_snapshot(&restore, backup, path, &summary, text);
    if (error == ERR_OK) error = write_small_files(&restore, &summary.header);
    if (error == ERR_OK) error = places_mark_finished(config, &disk.port);
    if (error != ERR_OK && text[0] == '\0') disk_text_copy(text, disk.port.error_text);
    if (error != ERR_OK && begun) remove_files(config, &disk.port, path);
    if (lock != NULL) disk_unlock(&disk.port, lock);
    os_disk_destroy(&disk);
    mem_free(unfinished);
    mem_free(path);
    if (error != ERR_OK) return cli_fail(CLI_FAILED, "%s", text);
    print_result(&restore, backup, &summary);
    return CLI_OK;
}

int restore_node(const char *backup, unsigned what, const struct config *config, struct configuration *cluster)
{
    return restore_from(backup, NULL, what, config, cluster);
}

/* The flags for an archive; NULL if they aren't given. */
struct archive_flags {
    const char *at, *revision, *key_file;
};

static void read_moment(const struct archive_flags *flags, struct archive_moment *out, struct buffer *problems)
{
    uint64_t revision = 0;
    if (flags->at != NULL && flags->revision != NULL) {
        buffer_append_string(problems, "give only one of --at and --revision\n");
    } else if (flags->at != NULL && !moment_read(flags->at, time(NULL), &out->time_s, problems)) {
        buffer_append_string(problems, " (--at)\n");
    } else if (flags->revision != NULL &&
               (!options_read_number(flags->revision, &revision) || revision == 0 || revision > INT64_MAX)) {
        buffer_append_format(problems, "--revision: \"%s\" isn't a number above 0\n", flags->revision);
    }
    out->has_time = flags->at != NULL;
    out->revision = (store_revision)revision;
}

static int restore_archive(const char *place, const char *key_file, struct archive_moment moment, unsigned what,
                           const struct config *config, struct configuration *cluster)
{
    /* Reading an archive takes long, so the likeliest mistake is looked for first. */
    struct os_disk disk;
    os_disk_init(&disk);
    char *unfinished = places_unfinished_marker(config);
    bool is_free = unfinished != NULL || place_is_free(config, &disk.port);
    mem_free(unfinished);
    os_disk_destroy(&disk);
    if (!is_free) return CLI_FAILED;
    struct archive_state *state = cli_archive_load(place, key_file, moment);
    if (state == NULL)
        return cli_fail(CLI_FAILED, "nothing was restored; --revision=N or --at=TIME names another moment");
    store_revision revision = archive_state_revision(state);
    uint64_t time_ms = archive_state_time_ms(state);
    archive_state_warn(state, cli_observer());
    int exit_code = restore_from(place, state, what, config, cluster);
    archive_state_free(state);
    if (exit_code != CLI_OK) return exit_code;
    char text[CALENDAR_TEXT_BYTES];
    printf("  it has the archive's changes up to revision %" PRId64 ", and all from before %s\n", revision,
           archive_time(time_ms, text));
    if (cluster->count > 1 && moment.has_time) {
        printf("  restore the other members with --at=%s\n", calendar_format(moment.time_s, text));
    } else if (cluster->count > 1) {
        printf("  restore the other members with --revision=%" PRId64 "\n", revision);
    }
    return CLI_OK;
}

/* Removes a flag and its value from the arguments. Returns the value, or NULL if the flag isn't there. */
static const char *take_value(const char *name, int *argument_count, char **arguments)
{
    const char *value = NULL;
    size_t size = strlen(name);
    int kept = 0;
    for (int i = 0; i < *argument_count; i++) {
        if (strcmp(arguments[i], name) == 0) {
            value = i + 1 < *argument_count ? arguments[++i] : "";
        } else if (strncmp(arguments[i], name, size) == 0 && arguments[i][size] == '=') {
            value = arguments[i] + size + 1;
        } else {
            arguments[kept++] = arguments[i];
        }
    }
    *argument_count = kept;
    return value;
}

/* Removes a switch from the arguments. The others are flags of serve. */
static bool take_switch(const char *name, int *argument_count, char **arguments)
{
    int kept = 0;
    for (int i = 0; i < *argument_count; i++) {
        if (strcmp(arguments[i], name) != 0) arguments[kept++] = arguments[i];
    }
    bool found = kept < *argument_count;
    *argument_count = kept;
    return found;
}

/* The default directory depends on where a command is started. A node that was started elsewhere, such as the service
   of the package, would find no data, and would found an empty cluster. */
static void check_data_directory(const struct config *config, struct buffer *problems)
{
    bool given = config->values[SETTING_DATA_DIR].source != CONFIG_DEFAULT ||
                 config->values[SETTING_RAFT_STATE_PATH].source != CONFIG_DEFAULT;
    if (given) return;
    config_problem(config, problems, SETTING_DATA_DIR, "must be given, so that the node finds the new data",
                   "add it to the node's settings, or give --data-dir; the package's service uses /var/lib/coracle");
}

int restore_command(int argument_count, char **arguments)
{
    struct config config;
    struct configuration cluster;
    struct buffer problems = {0};
    char listen_host[ADDRESS_BYTES_MAX + 1];
    unsigned what = RESTORE_STATE;
    if (take_switch("--keep-revisions", &argument_count, arguments)) what |= RESTORE_HISTORY;
    if (take_switch("--without-users", &argument_count, arguments)) what |= RESTORE_WITHOUT_USERS;
    struct archive_flags flags;
    struct archive_moment moment = {0};
    flags.at = take_value("--at", &argument_count, arguments);
    flags.revision = take_value("--revision", &argument_count, arguments);
    flags.key_file = take_value("--archive-key-file", &argument_count, arguments);
    bool is_archive = flags.at != NULL || flags.revision != NULL || flags.key_file != NULL ||
                      (argument_count > 0 && archive_is_at(arguments[0]));
    bool has_certificate = false; /* then --key-file is the node's */
    for (int i = 0; i < argument_count; i++) has_certificate |= strncmp(arguments[i], "--cert-file", 11) == 0;
    if (is_archive && flags.key_file == NULL && !has_certificate) {
        flags.key_file = take_value("--key-file", &argument_count, arguments);
    }
    read_moment(&flags, &moment, &problems);
    bool has_file = argument_count > 0 && arguments[0][0] != '-';
    config_load(&config, argument_count - has_file, arguments + has_file, environ, &problems);
    if (!config.help && !has_file) {
        buffer_append_string(&problems, "FILE has to come first; usage: coracle restore FILE [flags]\n");
    } else if (!config.help) {
        join_resolve(&config, &cluster, listen_host, &problems);
        if (cluster.joins) {
            config_problem(&config, &problems, SETTING_CLUSTER_CONFIG_PATH,
                           "must name this node and all other members of the new cluster",
                           "give it in place of join; or restore only the others, and start this node without data: it "
                           "joins them");
        }
        check_data_directory(&config, &problems);
        config_check_paths(&config, &problems);
    }
    int exit_code = CLI_USAGE;
    if (config.help) {
        exit_code = CLI_OK;
        fputs(usage, stdout);
    } else if (problems.size > 0) {
        cli_print_error(buffer_bytes(&problems));
    } else if (is_archive) {
        exit_code = restore_archive(arguments[0], flags.key_file, moment, what, &config, &cluster);
    } else {
        exit_code = restore_node(arguments[0], what, &config, &cluster);
    }
    buffer_free(&problems);
    config_free(&config);
    return exit_code;
}
