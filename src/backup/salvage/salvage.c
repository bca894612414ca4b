#include "backup/salvage/salvage.h"

#include <inttypes.h>

#include "backup/salvage/log_remains.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/release.h"
#include "kv/kv_snapshot.h"

struct salvage {
    const struct observer *observer;
    struct inspection inspection;
    struct raft_state identity;
    struct log_verdict verdict;
    struct offline_log log;

    snapshot_chunk_consumer *consume;
    void *user;
    uint64_t emitted_bytes;
    /* Chunks that have yet to be added to those of the state. */
    bool adds_missing_users, adds_jump;
};

/* ---- the inspection ---- */

static void show_loading(void *user, uint64_t read_bytes, uint64_t size_bytes)
{
    const struct salvage *salvage = user;
    observer_progress(salvage->observer, "loading", PROGRESS_BYTES, read_bytes, size_bytes);
}

static void show_replaying(void *user, raft_index last_index)
{
    const struct salvage *salvage = user;
    observer_progress(salvage->observer, "replaying", PROGRESS_ENTRIES,
                      last_index - salvage->verdict.snapshot.loaded.index, 0);
}

/* The readers get no disk queue, since nothing is ever written. */
static struct salvage *salvage_new(const struct member_files *files, const struct observer *observer)
{
    struct salvage *salvage = mem_alloc_zero(sizeof *salvage);
    struct snapshot_store_config snapshots = {
        .directory = files->snapshot_directory, .disk = files->disk, .logger = &logger_none};
    salvage->observer = observer;
    salvage->inspection = inspection_open(files);
    salvage->inspection.snapshots =
        snapshot_store_new(&snapshots, &(struct snapshot_store_callbacks){.loading = show_loading}, salvage);
    salvage->inspection.replayed = show_replaying;
    salvage->inspection.user = salvage;
    return salvage;
}

static void salvage_free(struct salvage *salvage)
{
    log_verdict_free(&salvage->verdict);
    offline_log_close(&salvage->log);
    snapshot_store_free(salvage->inspection.snapshots);
    inspection_close(&salvage->inspection);
    mem_free(salvage);
}

/* Leaves the identity all zero if the files don't say to which cluster they belong. */
static enum error read_identity(struct salvage *salvage, char text[static ERROR_TEXT_BYTES])
{
    struct raft_state *identity = &salvage->identity;
    struct identity_verdict verdict;
    enum error error = inspect_identity(&salvage->inspection, identity, &verdict, text);

    /* A node exits if its disk can't read that file. The salvage goes on, and must still recognize a witness. */
    char ignored[ERROR_TEXT_BYTES];
    bool has_identity =
        error == ERR_OK || (error == ERR_IO && wal_load_identity(salvage->inspection.wal, identity, ignored) == ERR_OK);

    /* A node that has lost its identity saves a state without a cluster ID at its start. Its log has the old log ID. */
    if (!has_identity || identity->cluster_id == 0 || identity->members.count == 0) *identity = (struct raft_state){0};
    if (identity->members.release <= release_of(version_string())) return error;

    /* The replay would skip the commands that this release doesn't know. */
    char release[RELEASE_TEXT_BYTES];
    release_format(identity->members.release, release);
    return error_format(text, ERR_BAD_VERSION,
                        "these files are of release %s; read them with that release or a later one", release);
}

static bool is_witness(const struct raft_state *identity)
{
    return identity->base.index > 0 || configuration_is_witness(&identity->members, identity->member);
}

/* ---- the end of the log ---- */

static enum error judge_log_end(struct salvage *salvage, struct log_end *out, char text[static ERROR_TEXT_BYTES])
{
    const struct raft_state *identity = &salvage->identity;
    const struct log_verdict *verdict = &salvage->verdict;
    const char *directory = salvage->inspection.files.log_directory;
    enum error error = read_identity(salvage, text);
    if (error != ERR_OK) return error;
    if (identity->cluster_id == 0) {
        return error_format(text, ERR_NO_FILE, "no data of a member can be read in %.500s; check the path",
                            salvage->inspection.files.raft_state_file);
    }

    offline_log_open_member(&salvage->log, identity->cluster_id, &identity->members, is_witness(identity));
    error = inspect_log(&salvage->inspection, identity, salvage->log.replog, &salvage->verdict, text);
    if (error != ERR_OK) return error;
    if (verdict->losses != 0 || verdict->is_suspected) {
        const char *cause = verdict->snapshot.lost.any ? verdict->snapshot.corruption : verdict->scan.corruption;
        return error_format(
            text, ERR_CORRUPT_FILE,
            "the log in %.500s is incomplete or corrupt, or the member hadn't caught up after a loss or a "
            "copy, so its end is unknown%s%s; `coracle backup --allow-corrupt` lists what is missing",
            directory, cause[0] != '\0' ? ": " : "", cause);
    }
    if (verdict->is_fork_interrupted) {
        return error_format(
            text, ERR_NOT_READY,
            "the node of %.500s was stopped in the middle of a fork; start it until it has a leader, and "
            "try again",
            directory);
    }

    struct raft_status status = replog_consensus(salvage->log.replog);
    *out = (struct log_end){.cluster_id = identity->cluster_id,
                            .fork_id = identity->members.fork_id,
                            .term = status.last_term,
                            .index = status.last_index};
    return ERR_OK;
}

enum error salvage_log_end(const struct member_files *files, struct log_end *out, struct configuration *members,
                           char text[static ERROR_TEXT_BYTES])
{
    struct salvage *salvage = salvage_new(files, NULL);
    enum error error = judge_log_end(salvage, out, text);
    if (error == ERR_OK && members != NULL) *members = *replog_members(salvage->log.replog);
    salvage_free(salvage);
    return error;
}

/* ---- loading the state ---- */

/* Loads the files as a data member would. For a witness, that includes the entries before its base. */
static enum error inspect_data(struct salvage *salvage, char text[static ERROR_TEXT_BYTES])
{
    struct raft_state state = salvage->identity;
    if (state.cluster_id == 0) return error_format(text, ERR_NO_FILE, "the node's identity can't be read");

    /* A node cuts a live copy off at its first gap, because its revision then jumps. A backup can't tell that gap from
       something that the disk or the copying has lost. */
    if (state.suspected) state.suspected = state.recovering = false;
    state.base = (struct log_position){0};
    offline_log_open_member(&salvage->log, state.cluster_id, &state.members, false);
    return inspect_log(&salvage->inspection, &state, salvage->log.replog, &salvage->verdict, text);
}

static bool is_log_complete(const struct log_verdict *verdict)
{
    return (verdict->losses & (LOSS_IN_WAL | LOSS_WITH_SNAPSHOT)) == 0;
}

static void keep_inspected_state(struct salvage *salvage, struct salvage_report *report)
{
    struct raft_status status = replog_consensus(salvage->log.replog);
    report->snapshot_index = salvage->verdict.snapshot.loaded.index;
    report->first_index = report->snapshot_index + 1;
    report->last_index = status.last_index;
    report->commit_index = status.commit;
    offline_log_continue(&salvage->log);
}

/* `failure` says why there is no verdict, and is NULL if there is one. Adds at least one line to the report. */
static void load_remains(struct salvage *salvage, const char *failure, struct salvage_report *report)
{
    const struct log_verdict *verdict = &salvage->verdict;
    offline_log_close(&salvage->log);
    log_remains_load(&salvage->inspection.files, &salvage->identity, salvage->observer, &salvage->log, report);

    struct buffer *missing = &report->missing;
    size_t size_without_tail = missing->size;
    if (failure != NULL) {
        buffer_append_format(missing, "log: entries after %" PRIu64 ", if there were any (%s)\n", report->last_index,
                             failure);
    } else if (!verdict->scan.extent_known || (verdict->snapshot.lost.any && !verdict->snapshot.lost.extent_known) ||
               verdict->extent.known_last_index > report->last_index) {
        buffer_append_format(missing, "log: entries after %" PRIu64 ", if there were any\n", report->last_index);
    } else if (missing->size == 0) {
        buffer_append_format(missing, "log: possibly entries after %" PRIu64 " (%s)\n", verdict->scan.last_index,
                             verdict->snapshot.lost.any ? verdict->snapshot.corruption : verdict->scan.corruption);
    }
    report->may_lack_auth |= missing->size > size_without_tail;
}

/* Returns true if the node was a witness that dropped log entries without a snapshot of them. Replaying the remaining
   entries produces a state that never existed. */
static bool lacks_state(const struct raft_state *identity, const struct salvage_report *report)
{
    bool reaches_base = report->last_index >= identity->base.index || report->snapshot_index >= identity->base.index;
    return is_witness(identity) && (report->first_index > report->snapshot_index + 1 || !reaches_base);
}

static enum error load_state(struct salvage *salvage, struct salvage_report *report, char text[static ERROR_TEXT_BYTES])
{
    const struct member_files *files = &salvage->inspection.files;
    const struct raft_state *identity = &salvage->identity;
    enum error error = read_identity(salvage, text);
    if (error == ERR_OK) error = inspect_data(salvage, text);
    if (error == ERR_BAD_VERSION || error == ERR_NO_PERMISSION) return error;

    if (error == ERR_OK && is_log_complete(&salvage->verdict)) {
        keep_inspected_state(salvage, report);
    } else {
        load_remains(salvage, error != ERR_OK ? text : NULL, report);
    }
    if ((salvage->verdict.losses & LOSS_UNREPAIRED) != 0) {
        buffer_append_string(&report->missing,
                             "log: entries that this member had lost, if any, and hadn't fetched from "
                             "the others yet\n");
        report->may_lack_auth = true;
    }
    report->cluster_id = identity->cluster_id;
    report->is_live_copy = identity->suspected;
    if (identity->members.count == 1) report->commit_index = report->last_index; /* nobody could overwrite them */

    if (lacks_state(identity, report)) {
        return error_format(
            text, ERR_WITNESS,
            "these are the files of a witness that has dropped part of its log, so they don't contain the "
            "data. Use the files of a data member, a backup or an archive");
    }
    if (salvage->log.next_index == 1) {
        return error_format(text, ERR_NO_FILE, "neither a snapshot in %s nor a log in %s can be read; check --data-dir",
                            files->snapshot_directory, files->log_directory);
    }
    text[0] = '\0';
    return ERR_OK;
}

/* ---- writing the state ---- */

static bool forward_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct salvage *salvage = user;
    salvage->emitted_bytes += chunk->payload.size;
    observer_progress(salvage->observer, "saving", PROGRESS_BYTES, salvage->emitted_bytes, 0);
    if (salvage->adds_missing_users && chunk->type >= KV_CHUNK_USERS) {
        salvage->adds_missing_users = false;
        if (!salvage->consume(salvage->user, header, &(struct snapshot_chunk){.type = KV_CHUNK_USERS})) return false;
    }
    if (salvage->adds_jump && chunk->type >= KV_CHUNK_JUMP) {
        salvage->adds_jump = false;
        uint8_t distance[8];
        put_u64(distance, STORE_RECOVERY_DISTANCE);
        struct snapshot_chunk jump = {.type = KV_CHUNK_JUMP, .payload = bytes_of(distance, sizeof distance)};
        if (!salvage->consume(salvage->user, header, &jump)) return false;
    }
    return salvage->consume(salvage->user, header, chunk);
}

static enum error write_state(struct salvage *salvage)
{
    /* `coracle restore` derives the new cluster's id from this snapshot id. */
    struct offline_log *log = &salvage->log;
    uint64_t id = random_mix(log->chain ^ random_mix(salvage->identity.log_id ^ log->next_index)) | 1;
    return offline_log_write(log, id, forward_chunk, salvage);
}

enum error salvage_read(const struct member_files *files, snapshot_chunk_consumer *consume, void *user,
                        const struct observer *observer, struct salvage_report *report,
                        char text[static ERROR_TEXT_BYTES])
{
    struct salvage *salvage = salvage_new(files, observer);
    salvage->consume = consume;
    salvage->user = user;
    *report = (struct salvage_report){0};

    enum error error = load_state(salvage, report, text);
    if (error == ERR_OK) {
        report->revision = offline_log_revision(&salvage->log);
        report->may_lack_auth &= !kv_users(salvage->log.kv)->enabled;
        salvage->adds_missing_users = report->may_lack_auth;
        salvage->adds_jump = salvage->verdict.is_fork_interrupted && !kv_awaits_jump(salvage->log.kv);
        error = write_state(salvage);
    }
    observer_progress_end(observer);
    salvage_free(salvage);
    return error;
}
