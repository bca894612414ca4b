#include "replog/recovery/inspection.h"

#include "base/mem.h"
#include "replog/configuration/incarnation.h"
#include "replog/files/disk_tools.h"
#include "replog/recovery/own_files.h"

struct inspection inspection_open(const struct member_files *files)
{
    struct wal_config wal = {.directory = files->log_directory,
                             .metadata_file = files->log_metadata_file,
                             .buffer_bytes = DISK_ALIGNMENT,
                             .disk = files->disk,
                             .logger = &logger_none};
    return (struct inspection){.files = *files,
                               .state_file = state_file_new(files->raft_state_file, files->disk, NULL, &logger_none,
                                                            &(struct state_file_handler){0}, NULL),
                               .wal = wal_new(&wal, &(struct wal_callbacks){0}, NULL)};
}

void inspection_close(struct inspection *inspection)
{
    wal_free(inspection->wal);
    state_file_free(inspection->state_file);
}

bool inspection_is_sole_voter(const struct inspection *inspection, const struct raft_state *state)
{
    if (state->members.count == 0) return inspection->is_configured_alone;
    return configuration_is_sole_voter(&state->members, state->member);
}

/* ---- whose files are these? ---- */

static void note_data_file(void *user, const char *name)
{
    *(bool *)user |= own_files_is_data(name);
}

/* Searches for a segment or a snapshot, which would prove that this isn't the first start. */
static enum error find_data_file(const struct member_files *files, bool *found, char text[static ERROR_TEXT_BYTES])
{
    const char *directories[] = {files->log_directory, files->snapshot_directory};
    *found = false;
    for (size_t i = 0; i < ARRAY_COUNT(directories) && !*found; i++) {
        enum error error = disk_list(files->disk, directories[i], note_data_file, found);
        if (error != ERR_OK && error != ERR_NO_FILE) return error_format(text, error, "%s", files->disk->error_text);
    }
    return ERR_OK;
}

/* Turns the WAL metadata's copy of the raft state into a usable raft state. The member's identity survives, but its
   term and vote are lost. */
static void forget_votes(const struct inspection *inspection, struct raft_state *state)
{
    state->vote = 0;
    state->suspected = false;
    /* Drop the peers' incarnations, because the WAL metadata's records of them are out of date. If a peer has entered
       recovery since that metadata was saved, it wouldn't recognize its old incarnation when this member reports it. */
    state->other_count = 0;
    if (state->term == 0) state->term = 1; /* a WAL exists, so this isn't the first start */
    /* A sole voter never voted for another member, so losing its vote is harmless. */
    state->recovering = !inspection_is_sole_voter(inspection, state);
    if (state->recovering && state->no_vote_before_term == 0) state->no_vote_before_term = 1;
}

/* Called if there is no readable raft state (see the decisions in startup_recovery.h). */
static enum error inspect_remains(const struct inspection *inspection, struct raft_state *state,
                                  struct identity_verdict *out, char text[static ERROR_TEXT_BYTES])
{
    bool has_data;
    enum error error = find_data_file(&inspection->files, &has_data, text);
    if (error != ERR_OK) return error;

    error = wal_load_identity(inspection->wal, state, out->metadata_problem);
    if (error == ERR_OK) {
        out->source = IDENTITY_LOG_METADATA;
        forget_votes(inspection, state);
        return ERR_OK;
    }
    if (error != ERR_NO_FILE && error != ERR_CORRUPT_FILE)
        return error_format(text, error, "%s", out->metadata_problem);

    bool has_files = has_data || out->is_state_corrupt || error == ERR_CORRUPT_FILE;
    out->source = has_files ? IDENTITY_LOST : IDENTITY_NEVER_SAVED;
    *state = (struct raft_state){0};
    return ERR_OK;
}

static void note_marker(void *user, const char *name)
{
    *(bool *)user |= strcmp(name, ROLLBACK_MARKER_FILE) == 0;
}

/* Lists the directory, since root may have created a file that this user can't open. */
static enum error find_marker(const struct member_files *files, bool *found, char text[static ERROR_TEXT_BYTES])
{
    char *directory = path_directory(files->raft_state_file);
    enum error error = disk_list(files->disk, directory, note_marker, found);
    mem_free(directory);
    if (error == ERR_OK || error == ERR_NO_FILE) return ERR_OK;
    return error_format(text, error, "%s", files->disk->error_text);
}

/* A copy of a running member's files may lack its later votes and acknowledged entries. A copy made after a clean
   shutdown is complete. If the original ran again after that shutdown, the peers detect it (stale_disk.h). */
static void detect_copy(const struct member_files *files, struct raft_state *state, struct identity_verdict *out)
{
    uint64_t identity = disk_identity(files->disk, files->raft_state_file);
    out->is_other_file = identity != 0 && state->file_identity != 0 && identity != state->file_identity;
    out->is_live_copy = (out->has_marker || (out->is_other_file && !state->stopped)) && state->cluster_id != 0;
    if (!out->is_live_copy) return;

    if (!state->recovering) state->suspected = true;
    state->recovering = true;
    if (state->no_vote_before_term == 0) state->no_vote_before_term = 1;
}

enum error inspect_identity(const struct inspection *inspection, struct raft_state *state, struct identity_verdict *out,
                            char text[static ERROR_TEXT_BYTES])
{
    *out = (struct identity_verdict){.source = IDENTITY_RAFT_STATE};
    enum error error = state_file_load(inspection->state_file, state, out->state_problem);
    out->is_state_corrupt = error == ERR_CORRUPT_FILE;
    if (error == ERR_NO_FILE || error == ERR_CORRUPT_FILE) {
        error = inspect_remains(inspection, state, out, text);
    } else if (error != ERR_OK) {
        disk_text_copy(text, out->state_problem);
    } else if (!raft_state_has_key(state)) {
        /* Each start saves a key, so only a restore leaves none. Without its snapshot, the files would look like those of
           a new cluster. Later starts notice the gap before the first segment. */
        bool has_data;
        error = find_data_file(&inspection->files, &has_data, text);
        out->lacks_restored_snapshot = !has_data;
    }
    if (error == ERR_OK) error = find_marker(&inspection->files, &out->has_marker, text);
    if (error != ERR_OK) return error;

    /* no_vote_before_term forbids voting in earlier terms after this member lost its record of votes. Clear it once
       that term is reached. If it stayed set and the WAL later turned out to be corrupt, recovery would wrongly
       conclude that the votes are lost, too. */
    if (!state->recovering && state->term >= state->no_vote_before_term) state->no_vote_before_term = 0;
    detect_copy(&inspection->files, state, out);
    return ERR_OK;
}

enum error inspect_identity_only(const struct member_files *files, struct raft_state *state,
                                 struct identity_verdict *out, char text[static ERROR_TEXT_BYTES])
{
    struct inspection inspection = inspection_open(files);
    enum error error = inspect_identity(&inspection, state, out, text);
    inspection_close(&inspection);
    return error;
}

/* ---- what do they hold? ---- */

struct replay {
    const struct inspection *inspection;
    struct replog *replog;
    raft_index last_index;
};

static void replay_entry(void *user, struct entry *entry)
{
    struct replay *replay = user;
    replay->last_index = entry_index(entry);
    replog_recover_entry(replay->replog, entry);
}

static void replay_commit(void *user, raft_index commit, uint64_t uncompressed_bytes)
{
    const struct replay *replay = user;
    const struct inspection *inspection = replay->inspection;
    replog_recover_commit(replay->replog, commit, uncompressed_bytes);
    if (inspection->replayed != NULL) inspection->replayed(inspection->user, replay->last_index);
}

/* Returns true if a lost snapshot may have covered entries that the WAL doesn't have. A member that has got its snapshot
   from the leader, or from a restore, can have such a WAL without any gap in it. */
static bool is_lost_with_snapshot(const struct inspection *inspection, const struct raft_state *state,
                                  const struct log_verdict *verdict)
{
    const struct snapshot_lost *lost = &verdict->snapshot.lost;
    if (!lost->any) return false;

    /* A sole voter has made the newer snapshot from its own WAL. The metadata of a live copy may name one that was made
       after the WAL was copied. */
    bool has_older_one = verdict->snapshot.loaded.epoch != 0;
    if (has_older_one && inspection_is_sole_voter(inspection, state) && (!lost->extent_known || state->suspected))
        return false;
    return !lost->extent_known ||
           incarnation_log_is_newer(lost->term, lost->index, verdict->scan.last_term, verdict->scan.last_index);
}

/* Returns the last entry that the member had before its loss. If it was already recovering, that is unknown. */
static struct raft_uncertainty extent_of(const struct raft_state *state, const struct log_verdict *verdict)
{
    const struct wal_scan_result *scan = &verdict->scan;
    const struct snapshot_lost *lost = &verdict->snapshot.lost;
    struct raft_uncertainty extent = {.extent_known = scan->extent_known && !state->recovering,
                                      .known_last_index = scan->known_last_index,
                                      .known_last_term = scan->known_last_term,
                                      .suspected = verdict->is_suspected};
    if ((verdict->losses & LOSS_WITH_SNAPSHOT) == 0) return extent;

    extent.extent_known &= lost->extent_known;
    if (incarnation_log_is_newer(lost->term, lost->index, scan->known_last_term, scan->known_last_index)) {
        extent.known_last_index = lost->index;
        extent.known_last_term = lost->term;
    }
    return extent;
}

static void judge_log(const struct inspection *inspection, const struct raft_state *state, const struct replog *replog,
                      struct log_verdict *verdict)
{
    if (verdict->scan.outcome == WAL_UNCERTAIN) verdict->losses |= LOSS_IN_WAL;
    if (is_lost_with_snapshot(inspection, state, verdict)) verdict->losses |= LOSS_WITH_SNAPSHOT;
    if (state->recovering && !state->suspected) verdict->losses |= LOSS_UNREPAIRED;
    verdict->is_suspected = state->suspected && verdict->losses == 0;
    verdict->extent = extent_of(state, verdict);

    /* A member that is left alone by `member remove` always has that entry in its log, because nobody else could have
       committed it. */
    bool is_alone = state->members.count == 1 && state->members.items[0].id == state->member;
    verdict->is_fork_interrupted =
        is_alone && verdict->losses == 0 && state->members.index > replog_consensus(replog).last_index;
}

enum error inspect_log(const struct inspection *inspection, const struct raft_state *state, struct replog *replog,
                       struct log_verdict *out, char text[static ERROR_TEXT_BYTES])
{
    *out = (struct log_verdict){0};
    enum error error =
        snapshot_store_inspect(inspection->snapshots, replog, &out->snapshot, &out->snapshot_recovery, text);
    if (error != ERR_OK) return error;

    /* If the snapshot is lost, and old segments were already removed, the scan reports missing entries. */
    if (state->base.index > 0) replog_skip_to(replog, state->base);
    replog_boot(replog, &(struct raft_boot){.term = state->term,
                                            .vote = state->vote,
                                            .no_vote_before_term = state->no_vote_before_term});
    struct raft_status status = replog_consensus(replog);
    struct log_position base = {status.last_index, status.last_term, replog_applied_chain(replog)};

    static const struct wal_replay_sink sink = {.entry = replay_entry, .commit = replay_commit};
    struct replay replay = {.inspection = inspection, .replog = replog, .last_index = base.index};
    if (state->suspected) wal_expect_gap(inspection->wal);
    error = wal_inspect(inspection->wal, state->log_id, state->term == 0, base, &sink, &replay, &out->scan,
                        &out->wal_recovery, text);
    if (error == ERR_OK) judge_log(inspection, state, replog, out);
    return error;
}

void log_verdict_free(struct log_verdict *verdict)
{
    snapshot_recovery_free(verdict->snapshot_recovery);
    wal_recovery_free(verdict->wal_recovery);
    verdict->snapshot_recovery = NULL;
    verdict->wal_recovery = NULL;
}
