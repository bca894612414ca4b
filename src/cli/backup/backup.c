/*
 * backup.c - `coracle backup`: saves a running cluster, a node's data directory, or a point in time of an archive to
 * one file, and checks backup files.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "api/status/backup_status.h"
#include "backup/etcd_import/etcd_data.h"
#include "backup/restore/snapshot_file.h"
#include "backup/salvage/node_data.h"
#include "backup/storage/free_space.h"
#include "backup/timestamp.h"
#include "base/digest.h"
#include "base/mem.h"
#include "cli/backup/archive.h"
#include "cli/backup/backup.h"
#include "cli/backup/backup_file.h"
#include "cli/call.h"
#include "cli/cli.h"
#include "cli/progress.h"
#include "cli/remote.h"
#include "codec/json.h"
#include "etcd_files/etcd_db.h"
#include "kv/kv_snapshot.h"
#include "node/config.h"
#include "node/data_dir.h"
#include "os/disk.h"
#include "os/loop.h"
#include "os/overflow.h"

struct snapshot_saver {
    struct session *session;
    struct snapshot_fetch download;
};

static bool append_piece(void *user, struct bytes piece)
{
    return new_file_append(user, piece);
}

static int download_into(void *user, struct new_file *file)
{
    struct snapshot_saver *save = user;
    save->download.user = file;
    enum error error = snapshot_download(save->session, &save->download);
    file->has_verified_digest = error == ERR_OK;
    if (error == ERR_OK) return CLI_OK;
    if (save->download.text[0] != '\0') return remote_fail_with(save->session, error, save->download.text);
    return session_signal(save->session) != 0 ? remote_fail(save->session, NULL) : CLI_FAILED;
}

/* Reports the new backup to the cluster. Failures are ignored: at worst, `coracle doctor` warns too early that the last
   backup is old. */
static void report_backup(struct session *session)
{
    struct buffer fields = {0};
    backup_report_encode(&(struct backup_report){.kind = BACKUP_REPORT_BACKUP_SAVED}, &fields);
    Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    session_call_extended(session, ETCD_BACKUP_REPORT, &request.base, buffer_bytes(&fields), 0);
    buffer_free(&fields);
}

static void warn_of_omitted_quotas(size_t count)
{
    if (count == 0) return;
    fprintf(stderr,
            "coracle: warning: etcd's format can't hold prefix quotas, so this file omits %zu quota%s; "
            "`coracle backup` without --format=etcd keeps them\n",
            count, cli_plural(count));
}

int snapshot_save(struct session *session, bool json, const char *path, bool as_etcd, bool accepts_stale,
                  struct snapshot_summary *summary, char version[static SNAPSHOT_VERSION_BYTES])
{
    struct snapshot_saver save = {
        .session = session,
        .download = {.as_etcd = as_etcd,
                     .accepts_stale = accepts_stale,
                     .observer = cli_observer(),
                     .write = append_piece},
    };
    int exit_code = backup_file_save(
        &(struct backup_file){.path = path, .json = json, .write = download_into, .user = &save, .summary = summary});
    if (exit_code == CLI_OK) {
        warn_of_omitted_quotas(save.download.omitted_quota_count);
        if (save.download.is_stale) {
            fputs("coracle: warning: the node has no quorum, so this snapshot may lack the newest writes\n", stderr);
        } else {
            report_backup(session);
        }
    }
    memcpy(version, save.download.version, SNAPSHOT_VERSION_BYTES);
    return exit_code;
}

/* The node settings that locate its files. */
enum node_path { DATA_DIR, SETTINGS_FILE, LOG, LOG_METADATA, RAFT_STATE, SNAPSHOTS, NODE_PATH_COUNT };
static const char *const path_flag_names[NODE_PATH_COUNT] = {"data-dir",          "config-file",     "log-entry-path",
                                                             "log-metadata-path", "raft-state-path", "snapshot-path"};

/* Each is NULL, 0 or false if its flag isn't given. */
struct backup_archive_flags {
    const char *location, *key_file, *at;
    uint64_t revision, timeline;
    bool keeps_revisions, allows_old_users;
};

struct backup {
    struct call_run *run;
    const char *path, *format;
    const char *paths[NODE_PATH_COUNT]; /* NULL if not given */
    bool only_check, allows_corrupt;
    struct backup_archive_flags archive;
    struct archive_state *archived;
    struct config config; /* the settings of the node whose files are read */
    struct salvage_report report;
    struct snapshot_summary summary; /* of the file, once it is verified */
    struct new_file *file;
    struct snapshot_writer writer;
    struct buffer encoded;
};

/* ---- the summary ---- */

static void print_backup_json(const struct backup *backup, const struct snapshot_summary *summary)
{
    const struct snapshot_header *header = &summary->header;
    const struct salvage_report *report = &backup->report;
    char cluster_id[17], snapshot_id[17];
    snprintf(cluster_id, sizeof cluster_id, "%016" PRIx64, header->cluster_id);
    snprintf(snapshot_id, sizeof snapshot_id, "%016" PRIx64, header->snapshot_id);
    struct buffer out = {0};
    json_append_format(&out,
                       "{'index': %" PRIu64 ", 'term': %" PRIu64 ", 'revision': %" PRId64 ", 'keys': %" PRIu64
                       ", 'bytes': %" PRIu64 ", 'cluster_id': %s, 'snapshot_id': %s",
                       header->index, header->term, header->position, summary->key_count, summary->size_bytes,
                       cluster_id, snapshot_id);
    char time[CALENDAR_TEXT_BYTES];
    if (summary->last_write_s != 0)
        json_append_format(&out, ", 'last_write': %s", calendar_format(summary->last_write_s, time));
    if (summary->lacks_users) json_append_format(&out, ", 'lacks_users': true");
    if (backup->allows_corrupt) {
        json_append_format(&out,
                           ", 'entries_lost': %" PRIu64 ", 'last_index': %" PRIu64 ", 'committed_index': %" PRIu64
                           ", 'missing': ",
                           report->entries_lost, report->last_index, report->commit_index);
        json_append_lines(&out, buffer_bytes(&report->missing));
    }
    json_append_format(&out, "}\n");
    cli_print_and_free(&out);
}

static void print_losses(const struct salvage_report *report)
{
    uint64_t entry_count = report->last_index + 1 - report->first_index;
    if (report->snapshot_index > 0) printf("  from a snapshot of index %" PRIu64 "\n", report->snapshot_index);
    if (report->last_index >= report->first_index) {
        printf("  from %" PRIu64 " of %" PRIu64 " log entries, up to index %" PRIu64 "\n",
               entry_count > report->entries_lost ? entry_count - report->entries_lost : 0, entry_count,
               report->last_index);
    }
    if (report->missing.size == 0) {
        printf("nothing is known to be missing\n");
    } else {
        printf("missing:\n%.*s", (int)report->missing.size, (const char *)report->missing.data);
        printf("a transaction whose conditions depended on missing data may have taken the other branch\n");
    }
}

static void print_summary(const struct backup *backup)
{
    const struct snapshot_summary *summary = &backup->summary;
    if (backup->run->remote.json) {
        print_backup_json(backup, summary);
        return;
    }
    printf("%s: good, %" PRIu64 " bytes in %" PRIu64 " chunk%s\n", backup->path, summary->size_bytes,
           summary->chunk_count, cli_plural(summary->chunk_count));
    printf("  keys %" PRIu64 "   revision %" PRId64 "   index %" PRIu64 "   term %" PRIu64 "\n", summary->key_count,
           summary->header.position, summary->header.index, summary->header.term);
    char time[CALENDAR_TEXT_BYTES];
    if (summary->last_write_s != 0)
        printf("  its last write was at %s\n", timestamp_format(summary->last_write_s, time));
    if (summary->lacks_users)
        puts("  without users and roles, so a restore needs --root-password-file or --without-users");
    if (backup->report.is_live_copy)
        puts("  from a copy of a running or crashed node, so without any writes from after the copying began");
    if (backup->report.commit_index < backup->report.last_index) {
        printf("  possibly uncommitted: entries after index %" PRIu64
               " may be writes that were never acknowledged, or that the other nodes have overwritten\n",
               backup->report.commit_index);
    }
    if (backup->allows_corrupt) print_losses(&backup->report);
}

/* ---- writing the file ---- */

static void encode_chunk(struct backup *backup, const struct snapshot_header *header,
                         const struct snapshot_chunk *chunk)
{
    if (chunk->type == SNAPSHOT_CHUNK_HEADER) {
        struct snapshot_header saved = *header;
        /* A base backup of etcd has no cluster ID, without which this file could never replace an earlier one. */
        if (saved.cluster_id == 0 && backup->archived != NULL)
            saved.cluster_id = archive_state_point(backup->archived).cluster_id;
        backup->writer.snapshot_id = saved.snapshot_id;
        snapshot_write_header(&backup->writer, &saved, &backup->encoded);
    } else if (chunk->type == SNAPSHOT_CHUNK_END) {
        snapshot_write_end(&backup->writer, &backup->encoded);
    } else {
        snapshot_write_chunk(&backup->writer, chunk->type, chunk->payload, &backup->encoded);
    }
}

static bool append_encoded_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct backup *backup = user;
    buffer_clear(&backup->encoded);
    encode_chunk(backup, header, chunk);
    return new_file_append(backup->file, buffer_bytes(&backup->encoded));
}

/* Writes the database and its SHA-256. `source_disk` is NULL if the writer's source is a store. */
static int write_etcd_snapshot(struct etcd_db_writer *writer, struct disk *source_disk, struct new_file *file)
{
    struct buffer out = {0};
    struct digest *sha = digest_new_sha256();
    uint8_t digest[SHA256_BYTES];
    char text[ERROR_TEXT_BYTES];
    enum error error = ERR_OK;
    bool written = true;
    while (error == ERR_OK && written && !etcd_db_writer_done(writer)) {
        error = etcd_db_writer_step(writer, source_disk, &out, text);
        digest_add(sha, buffer_bytes(&out));
        written = new_file_append(file, buffer_bytes(&out));
        buffer_clear(&out);
        uint64_t total_bytes = file->size_bytes > 0 ? etcd_db_writer_file_bytes(writer) : 0;
        observer_progress(cli_observer(), total_bytes > 0 ? "converting" : "sorting", PROGRESS_BYTES, file->size_bytes,
                          total_bytes);
    }
    observer_progress_end(cli_observer());
    digest_get(sha, digest, sizeof digest);
    digest_free(sha);
    if (error == ERR_OK && written) warn_of_omitted_quotas(etcd_db_writer_omitted_quota_count(writer));
    buffer_free(&out);
    if (error != ERR_OK) return cli_fail_with(file->json, error, "%s", text);
    file->has_verified_digest = true;
    return written && new_file_append(file, bytes_of(digest, sizeof digest)) ? CLI_OK : CLI_FAILED;
}

/* Converts a backup to etcd's snapshot format. `user` is its path. */
static int write_as_etcd(void *user, struct new_file *file)
{
    struct etcd_db_writer *writer = etcd_db_writer_new(user);
    int exit_code = write_etcd_snapshot(writer, file->disk, file);
    etcd_db_writer_free(writer);
    return exit_code;
}

static int save_file(struct backup *backup, new_file_writer *write, void *user)
{
    return backup_file_save(&(struct backup_file){.path = backup->path,
                                                  .json = backup->run->remote.json,
                                                  .write = write,
                                                  .user = user,
                                                  .losses = &backup->report.missing,
                                                  .is_from_archive = backup->archive.location != NULL,
                                                  .has_jumped = backup->archive.location != NULL &&
                                                                strcmp(backup->format, "etcd") == 0 &&
                                                                !backup->archive.keeps_revisions,
                                                  .summary = &backup->summary});
}

/* Saves what `write` produces, which is in Coracle's format. A failed conversion leaves an older file at the path as it
   was. */
static int save_in_format(struct backup *backup, new_file_writer *write, bool as_etcd)
{
    bool json = backup->run->remote.json;
    if (!as_etcd) return save_file(backup, write, backup);

    char *unconverted = mem_format("%s.unconverted-%ld", backup->path, (long)getpid());
    int exit_code = new_file_create(unconverted, json, write, backup);
    if (exit_code == CLI_OK) {
        exit_code = save_file(backup, write_as_etcd, unconverted);
        unlink(unconverted);
    }
    mem_free(unconverted);
    return exit_code;
}

/* ---- from a node's files ---- */

/* Prints the error and returns CLI_FAILED. The usual exit code for ERR_WITNESS, CLI_UNAVAILABLE, would suggest
   retrying, but reading the same witness's files again would fail again. */
static int reject_witness(bool json, const char *text)
{
    cli_fail_with(json, ERR_WITNESS, "%s", text);
    return CLI_FAILED;
}

static int write_files(void *user, struct new_file *file)
{
    struct backup *backup = user;
    struct buffer *missing = &backup->report.missing;
    char text[ERROR_TEXT_BYTES];
    backup->file = file;
    enum error error =
        node_data_read(&backup->config, append_encoded_chunk, backup, cli_observer(), &backup->report, text);
    if (error == ERR_WITNESS) return reject_witness(file->json, text);
    if (error != ERR_OK) return text[0] == '\0' ? CLI_FAILED : cli_fail_with(file->json, error, "%s", text);
    if (missing->size == 0 || backup->allows_corrupt) return CLI_OK;
    const char *lines = buffer_string(missing);
    return cli_fail_with(file->json, ERR_CORRUPT_FILE,
                         "some data is unreadable (%.*s); add --allow-corrupt to save the rest",
                         (int)strcspn(lines, "\n"), lines);
}

/* Resolves the paths of the node's files as `coracle serve` would. Its other settings aren't needed. */
static bool load_node_paths(struct backup *backup)
{
    char *arguments[NODE_PATH_COUNT + 1], *no_environment[] = {NULL};
    int argument_count = 0;
    for (unsigned i = 0; i < NODE_PATH_COUNT; i++) {
        if (backup->paths[i] == NULL) continue;
        arguments[argument_count++] = mem_format("--%s=%s", path_flag_names[i], backup->paths[i]);
    }
    if (backup->paths[SETTINGS_FILE] == NULL) arguments[argument_count++] = mem_copy_string("--id=any");
    struct buffer problems = {0};
    bool good = config_load(&backup->config, argument_count, arguments, no_environment, &problems);
    cli_print_error(buffer_bytes(&problems));
    buffer_free(&problems);
    for (int i = 0; i < argument_count; i++) mem_free(arguments[i]);
    return good;
}

static int save_files(struct backup *backup, bool as_etcd)
{
    const struct config *config = &backup->config;
    bool json = backup->run->remote.json;
    /* A shared lock on the node's lock file keeps the node from starting during the backup. A copy of a data directory
       may lack that file. */
    int lock = open(config->lock_file, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (lock < 0 && errno == EACCES) {
        return cli_fail_with(json, ERR_NO_PERMISSION, "%s: %s; run the command as the node's user", config->lock_file,
                             strerror(errno));
    }

    const char *in_use = lock >= 0 && os_disk_is_locked(lock) ? config->lock_file : data_dir_find_marked(config);
    int exit_code =
        in_use == NULL
            ? save_in_format(backup, write_files, as_etcd)
            : cli_fail_with(json, ERR_LOCKED,
                            "a node is running on this data directory (%s is locked), so its files may lack the newest "
                            "writes; omit --data-dir and the other paths to back up the running cluster, "
                            "or see 'Back up a node without a quorum' in docs/guides/troubleshooting.md",
                            in_use);
    if (lock >= 0) close(lock);
    return exit_code;
}

/* ---- from etcd's files ---- */

static int write_etcd_files(void *user, struct new_file *file)
{
    struct backup *backup = user;
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    backup->file = file;
    enum error error = snapshot_file_read_observed(backup->paths[DATA_DIR], append_encoded_chunk, backup,
                                                   cli_observer(), "saving", &summary, text);
    if (error != ERR_OK) return text[0] == '\0' ? CLI_FAILED : cli_fail_with(file->json, error, "%s", text);
    snapshot_file_report_rejected(&summary, cli_observer());
    if (!summary.lacks_log) return CLI_OK;
    return cli_fail_with(file->json, ERR_NO_FILE, "%s: member/snap/db is a link to a file without a WAL beside it",
                         backup->paths[DATA_DIR]);
}

static int save_etcd_files(struct backup *backup, bool as_etcd)
{
    if (backup->allows_corrupt) return cli_fail(CLI_USAGE, "--allow-corrupt can't read the data of an etcd");
    return save_in_format(backup, write_etcd_files, as_etcd);
}

/* ---- from an archive ---- */

static int write_archived(void *user, struct new_file *file)
{
    struct backup *backup = user;
    struct snapshot_summary summary;
    backup->file = file;
    enum error error = archive_state_write(backup->archived, append_encoded_chunk, backup, &summary);
    return error == ERR_OK ? CLI_OK : CLI_FAILED;
}

static bool encode_all_but_keys(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    if (chunk->type != KV_CHUNK_KEYS) encode_chunk(user, header, chunk);
    return true;
}

static void export_archived_record(void *user, const struct store_record *record)
{
    etcd_db_writer_add_record(user, record);
}

/* Exports from memory, so that no intermediate file with decrypted data can be left behind. */
static int write_archived_as_etcd(void *user, struct new_file *file)
{
    struct backup *backup = user;
    if (!backup->archive.keeps_revisions && !archive_state_jump(backup->archived, clock_wall())) {
        observer_warn(cli_observer(), "revisions are ahead of this machine's clock; continue the archive after the "
                                      "restore, or a later restore may use them again");
    }

    struct snapshot_summary summary;
    archive_state_write(backup->archived, encode_all_but_keys, backup, &summary);

    char text[ERROR_TEXT_BYTES];
    struct etcd_db_writer *writer = etcd_db_writer_new(NULL);
    archive_state_visit(backup->archived, export_archived_record, writer);
    enum error error = etcd_db_writer_feed(writer, buffer_bytes(&backup->encoded), true, text);
    int exit_code =
        error == ERR_OK ? write_etcd_snapshot(writer, NULL, file) : cli_fail_with(file->json, error, "%s", text);
    etcd_db_writer_free(writer);
    return exit_code;
}

static void print_archived_point(const struct backup *backup, struct archive_point point, bool as_etcd)
{
    char text[CALENDAR_TEXT_BYTES];
    printf("  includes the archive's changes up to revision %" PRId64 ", and all changes from before %s\n",
           point.revision, timestamp_format((int64_t)(point.time_ms / 1000), text));
    if (backup->archive.keeps_revisions) {
        puts("  etcd will use the later revisions again: restart all clients, or their watches miss changes");
    } else if (as_etcd) {
        puts("  revisions jump ahead: restore all members from this file, and create a new one for a later restore");
    }
}

static int save_archived(struct backup *backup, bool as_etcd)
{
    const struct backup_archive_flags *flags = &backup->archive;
    struct call_run *run = backup->run;
    struct recovery_target target = {.revision = (store_revision)flags->revision,
                                     .has_time = flags->at != NULL,
                                     .timeline = flags->timeline,
                                     .allows_old_users = flags->allows_old_users};
    if (target.has_time && !timestamp_parse(flags->at, time(NULL), &target.time_s, &run->problem))
        return cli_fail(CLI_USAGE, "--at: %s", buffer_string(&run->problem));

    backup->archived = cli_archive_load(flags->location, flags->key_file, target);
    if (backup->archived == NULL) return CLI_FAILED;
    struct archive_point point = archive_state_point(backup->archived);
    archive_state_warn(backup->archived, cli_observer());
    int exit_code = save_file(backup, as_etcd ? write_archived_as_etcd : write_archived, backup);
    archive_state_free(backup->archived);
    if (exit_code != CLI_OK || new_file_is_stdout(backup->path)) return exit_code;

    print_summary(backup);
    if (!run->remote.json) print_archived_point(backup, point, as_etcd);
    return CLI_OK;
}

/* Returns NULL if the flags for an archive fit together, and with the other flags. */
static const char *archive_flags_problem(const struct backup *backup, bool from_files, bool as_etcd)
{
    const struct backup_archive_flags *flags = &backup->archive;
    if (flags->keeps_revisions && (flags->location == NULL || !as_etcd))
        return "--keep-revisions requires --archive and --format=etcd";
    if (flags->allows_old_users && flags->location == NULL) return "--allow-old-users requires --archive";
    if (flags->location == NULL) {
        bool has_any = flags->at != NULL || flags->revision != 0 || flags->timeline != 0 || flags->key_file != NULL;
        return has_any ? "--at, --revision, --timeline and --key-file require --archive" : NULL;
    }
    if (from_files || backup->only_check) return "--archive excludes --check, --data-dir and --config-file";
    return flags->at != NULL && flags->revision != 0 ? "--at and --revision are mutually exclusive" : NULL;
}

/* ---- the command ---- */

static int save_cluster(struct backup *backup, bool as_etcd)
{
    struct call_run *run = backup->run;
    char version[SNAPSHOT_VERSION_BYTES];
    if (!call_connect(run, true)) return run->exit_code;
    if (session_can_serve(run->session))
        return snapshot_save(run->session, run->remote.json, backup->path, as_etcd, false, &backup->summary, version);

    int exit_code = remote_fail(run->session, "nothing was saved");
    enum error error = session_error(run->session);
    if (!run->remote.json && (error == ERR_NO_LEADER || error == ERR_TIMEOUT)) {
        struct buffer flags = {0};
        remote_append_etcdctl_flags(&run->remote, session_endpoint(run->session), &flags);
        fprintf(stderr,
                "Without a quorum, keep the nodes running. `coracle etcdctl snapshot save FILE%s` saves what one node "
                "has in memory.\n"
                "See 'Back up a node without a quorum' in docs/guides/troubleshooting.md.\n",
                buffer_string(&flags));
        buffer_free(&flags);
    }
    return exit_code;
}

static int backup_dispatch(struct backup *backup)
{
    bool to_stdout = new_file_is_stdout(backup->path), as_etcd = strcmp(backup->format, "etcd") == 0;
    bool from_files = false;
    for (unsigned i = 0; i < NODE_PATH_COUNT; i++) from_files |= backup->paths[i] != NULL;
    if (to_stdout) backup->run->remote.json = false; /* stdout carries the backup, so print errors as text on stderr */
    if (!as_etcd && strcmp(backup->format, "coracle") != 0)
        return cli_fail(CLI_USAGE, "--format: unknown format \"%s\"; use coracle or etcd", backup->format);
    if (backup->allows_corrupt && !from_files)
        return cli_fail(CLI_USAGE, "--allow-corrupt requires the node's files: add --data-dir=DIR");
    if (to_stdout && (backup->only_check || backup->allows_corrupt || (from_files && as_etcd)))
        return cli_fail(CLI_USAGE, "FILE can't be \"-\" with these flags; specify a file name");
    const char *problem = archive_flags_problem(backup, from_files, as_etcd);
    if (problem != NULL) return cli_fail(CLI_USAGE, "%s", problem);
    char text[ERROR_TEXT_BYTES];
    if (snapshot_file_check_path(backup->path, text) != ERR_OK) return cli_fail(CLI_USAGE, "%s", text);

    os_overflow_enable(
        &(struct os_overflow_config){.directory = backup->path, .strict_reserve_bytes = free_space_reserve_bytes});
    if (backup->archive.location != NULL) return save_archived(backup, as_etcd);
    int exit_code;
    if (backup->only_check) {
        exit_code = backup_file_check(backup->path, backup->run->remote.json, &backup->summary);
    } else if (!from_files) {
        exit_code = save_cluster(backup, as_etcd);
    } else if (backup->paths[DATA_DIR] != NULL && etcd_data_is_directory(backup->paths[DATA_DIR])) {
        exit_code = save_etcd_files(backup, as_etcd);
    } else {
        exit_code = load_node_paths(backup) ? save_files(backup, as_etcd) : CLI_USAGE;
    }
    if (exit_code == CLI_OK && !to_stdout) print_summary(backup);
    return exit_code;
}

static struct backup given = {.format = "coracle"};

static int run_backup(struct call_run *run)
{
    struct backup backup = given;
    backup.run = run;
    backup.path = run->arguments[0];
    int exit_code = backup_dispatch(&backup);
    buffer_free(&backup.encoded);
    buffer_free(&backup.report.missing);
    config_free(&backup.config);
    return exit_code;
}

static const struct option_row backup_flags[] = {
    OPT_TEXT("data-dir", &given.paths[DATA_DIR], "DIR",
             "Back up the files of a stopped node, which works even if the cluster is down. "
             "DIR may also be the data directory of a stopped etcd."),
    OPT_TEXT("config-file", &given.paths[SETTINGS_FILE], "PATH",
             "Locate the node's files through its config file, instead of --data-dir."),
    OPT_TEXT("log-entry-path", &given.paths[LOG], "DIR", NULL),
    OPT_TEXT("log-metadata-path", &given.paths[LOG_METADATA], "PATH", NULL),
    OPT_TEXT("raft-state-path", &given.paths[RAFT_STATE], "PATH", NULL),
    OPT_TEXT("snapshot-path", &given.paths[SNAPSHOTS], "DIR", NULL),
    OPT_SWITCH("allow-corrupt", &given.allows_corrupt,
               "Save what is still readable from corrupt files, and list what is missing. A "
               "node with healthy peers doesn't need this, since it repairs itself from them.",
               .mistaken = "damaged"),
    OPT_TEXT("format", &given.format, "coracle|etcd",
             "The format of FILE. With etcd, FILE is an etcd snapshot, which `etcdutl snapshot restore` accepts. "
             "It omits prefix quotas, and requires the root role."),
    OPT_TEXT("archive", &given.archive.location, "TARGET",
             "Save a point in time of this archive (see `coracle archive`), by default the newest."),
    OPT_TEXT("at", &given.archive.at, "TIME",
             "Include the archive's changes from before this second: " TIMESTAMP_EXAMPLES "."),
    OPT_NUMBER("revision", &given.archive.revision, "N", "Include the archive's changes up to this revision.", .low = 1,
               .high = INT64_MAX),
    OPT_NUMBER("timeline", &given.archive.timeline, "N",
               "Read this timeline of the archive; `coracle archive check` lists them.", .low = 1,
               .high = ARCHIVE_NUMBER_MAX),
    OPT_SWITCH("allow-old-users", &given.archive.allows_old_users,
               "With --archive: take the users and roles from the last base backup before that point, even if they "
               "changed in between. A deleted user or an old password may then come back."),
    ARCHIVE_KEY_ROW(&given.archive.key_file),
    OPT_SWITCH("keep-revisions", &given.archive.keeps_revisions,
               "With --archive and --format=etcd: don't let the revisions jump. Watches that resume on the restored "
               "etcd then miss changes without an error."),
    OPT_SWITCH("check", &given.only_check, "Only verify FILE, which may be an etcd snapshot, and print a summary."),
};

const struct call backup_calls[] = {
    {.usage = "backup FILE",
     .summary = "save a backup of a cluster, a node's files or an archive, or check one",
     .description =
         "Saves the data of a running cluster to FILE, with every acknowledged write: keys and their older\n"
         "versions, leases, quotas, users and roles. `coracle restore` creates new nodes from FILE. If FILE is\n"
         "-, the backup goes to stdout, and is complete only if the exit code is 0.\n\n"
         "If FILE already exists, the command discards the old file only if the new backup is newer, is from\n"
         "the same cluster, and lacks no data, such as the users. Otherwise the command renames the old file\n"
         "before it saves the new one. The old file's name then contains `.kept-` and the time when that file\n"
         "was written.\n\n"
         "With --archive and --format=etcd, FILE is a snapshot with which you can restore etcd to a point in\n"
         "time. The revisions in FILE jump ahead, so that watchers get the error `compacted`, and read their\n"
         "keys again. The size of the jump depends on when FILE is created. So give all members a copy of the\n"
         "same FILE, and create a new FILE for each restore.\n\n"
         "FILE isn't encrypted, and only its owner can read it.\n",
     .examples = "  coracle backup monday.snap --endpoints=10.0.0.1:7777\n"
                 "  coracle backup - | gzip > monday.snap.gz\n"
                 "  coracle backup monday.snap --check\n"
                 "  coracle backup saved.snap --data-dir=/var/lib/coracle --allow-corrupt\n"
                 "  coracle backup restore.db --archive=/backup/etcd --at=14:02:17 --format=etcd\n",
     .flags = CALL_FLAGS(backup_flags),
     .own_json = true,
     .run = run_backup},
    {0},
};
