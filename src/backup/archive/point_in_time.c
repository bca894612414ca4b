#include "backup/archive/point_in_time.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "backup/archive/archived_users.h"
#include "backup/archive/base_backup.h"
#include "backup/etcd_import/etcd_data.h"
#include "backup/timestamp.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/random.h"
#include "kv/kv_snapshot.h"
#include "store/range_evaluation.h"
#include "store/store_snapshot.h"

/* The TTL given to a lease that expired before the archiver could query it. */
#define LEASE_TTL_S_UNKNOWN 60
#define COMPACTION_REVISIONS 4096u
/* Maximum attempts of a load while an archiver is modifying the archive. */
#define ATTEMPTS_MAX 3u

struct archive_state {
    struct archived_keys keys;
    struct snapshot_header header;
    uint64_t cluster_id, timeline, newest_timeline;
    uint64_t highest_revision; /* in the entire archive */
    /* The recovery target in a snapshot, whose store also has the later revisions. 0 if this is from an archive. */
    store_revision snapshot_revision;
    struct store *store;
    struct store_loader *loader;
    struct buffer value_prefix; /* of the recovery target */
    /* These two stores hold only leases. The TTLs are from all files that were read, even from after the target. */
    struct store *archived_ttls;
    struct store *later_leases; /* those that aren't in the base backup, but that a replayed change refers to */
    struct buffer dedup;        /* the payload of SNAPSHOT_CHUNK_DEDUP */
    struct buffer scrub;        /* the payload of KV_CHUNK_CONTENT_SCRUB */
    struct archived_users users;
    uint64_t guessed_lease_count; /* leases that have keys, and whose TTL is unknown */
    uint64_t complete_until_ms;   /* the store has all changes from before this time */
    struct arena response;        /* holds the last range response */
};

/* Why the replay after a base backup stopped. */
enum replay_end {
    REPLAY_REACHED,
    REPLAY_GAP, /* the chain of change files ends, or has expired */
    REPLAY_TIMELINE_END,
    REPLAY_ARCHIVE_END, /* there is no newer file */
    REPLAY_CORRUPTION,
};

struct replay {
    struct archive *archive;
    struct archive_state *state;
    uint64_t revision_max, before_ms; /* the revision or time at which the replay stops; UINT64_MAX means no limit */
    uint64_t timeline, chain;         /* the timeline and chain to restore from; 0 means any */
    bool allows_unlisted_backup;      /* see can_start_from_backup */
    struct bytes value_prefix;
    uint64_t revision;
    uint64_t next_ms; /* when the first unapplied change was observed; 0 if unknown */
    enum replay_end end;
    const struct base_backup *backup; /* the one from which the replay has started */
    uint64_t file;                    /* the last change file that was replayed; 0 if there is none */
    uint64_t after_ms, seen_ms;       /* `revision` was committed between these times, if it was replayed */
    bool has_skipped_backup;          /* a newer base backup is corrupt or missing */
};

/* ---- loading the base backup ---- */

static bool load_base_backup_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct archive_state *state = user;
    switch (chunk->type) {
    case SNAPSHOT_CHUNK_HEADER:
        if ((uint64_t)header->position > ARCHIVE_REVISION_MAX) return false; /* a jump would overflow */
        state->header = *header;
        state->loader = store_loader_new(state->store, header->position, header->floor);
        store_loader_restrict_values(state->loader, buffer_bytes(&state->value_prefix));
        return true;
    case SNAPSHOT_CHUNK_DEDUP:
        buffer_append(&state->dedup, chunk->payload.data, chunk->payload.size);
        return true;
    case KV_CHUNK_LEASES:
        return store_leases_decode(state->store, chunk->payload) == ERR_OK;
    case KV_CHUNK_KEYS:
        return store_loader_feed(state->loader, chunk->payload) == ERR_OK;
    case KV_CHUNK_USERS:
    case KV_CHUNK_PREFIX_QUOTAS:
        archived_users_load_chunk(&state->users, chunk);
        return true;
    case KV_CHUNK_CONTENT_SCRUB:
        buffer_set(&state->scrub, chunk->payload);
        return true;
    case SNAPSHOT_CHUNK_END: {
        struct store_loader *loader = state->loader;
        state->loader = NULL;
        return store_loader_finish(loader) == ERR_OK;
    }
    default: /* drop alarms and revision timestamps, which were valid only at the time of the backup */
        return true;
    }
}

void archive_state_free(struct archive_state *state)
{
    if (state == NULL) return;
    if (state->loader != NULL) store_loader_free(state->loader);
    store_free(state->store);
    store_free(state->archived_ttls);
    store_free(state->later_leases);
    buffer_free(&state->value_prefix);
    buffer_free(&state->dedup);
    buffer_free(&state->scrub);
    archived_users_free(&state->users);
    arena_free(&state->response);
    mem_free(state);
}

/* ---- replaying changes ---- */

static void compact_all_history(struct store *store)
{
    store_compact(store, store_current_revision(store));
    while (store_compact_step(store, SIZE_MAX)) continue;
}

static void collect_lease_ttls(struct archive_state *state, struct bytes records)
{
    struct reader reader = reader_of(records);
    for (uint64_t id, ttl_s; change_next_lease(&reader, &id, &ttl_s);) {
        store_lease_grant(state->archived_ttls, id, (int64_t)ttl_s);
        store_lease_find(state->archived_ttls, id)->ttl_s = (int64_t)ttl_s;
    }
}

/* Returns false if the change is inconsistent with the store, such as a put whose version isn't the next one. */
static bool replay_change(struct archive_state *state, const struct archive_change *change)
{
    const struct store_record *previous;
    if (change->key.size > STORE_KEY_BYTES_MAX) return false;
    if (change->is_deletion) return store_delete(state->store, change->key, &previous);
    if (change->lease != 0 && store_lease_grant(state->store, change->lease, LEASE_TTL_S_UNKNOWN) == ERR_OK) {
        store_lease_grant(state->later_leases, change->lease, 0);
    }
    struct bytes value = archive_state_has_values(state, change->key) ? change->value : bytes_of(NULL, 0);
    store_put(state->store, change->key, value, change->lease, &previous);
    return change->version == (previous == NULL ? 0 : (uint64_t)store_record_version(previous)) + 1;
}

/* Replays archive->file up to the recovery target. Returns false if the file is inconsistent with the state, which is
   then unusable. */
static bool replay_change_file(struct replay *replay)
{
    struct store *store = replay->state->store;
    struct reader reader = reader_of(replay->archive->file.records);
    struct archive_change change = {0};
    collect_lease_ttls(replay->state, replay->archive->file.records);
    bool fits = replay->archive->file.head.revision_before <= replay->revision, more = change_next(&reader, &change);
    while (more && change.revision <= replay->revision) more = change_next(&reader, &change);
    while (fits && more && change.revision <= replay->revision_max && change.seen_ms < replay->before_ms) {
        replay->revision++;
        replay->after_ms = change.after_ms;
        replay->seen_ms = change.seen_ms;
        store_begin(store);
        for (; fits && more && change.revision == replay->revision; more = change_next(&reader, &change)) {
            fits = replay_change(replay->state, &change);
        }
        store_end(store);
        if (replay->revision % COMPACTION_REVISIONS == 0) compact_all_history(store);
    }
    const struct archive_position *position = &replay->archive->file.head.position;
    uint64_t complete_until_ms = more ? change.after_ms : position->complete_until_ms;
    if (complete_until_ms > replay->state->complete_until_ms) replay->state->complete_until_ms = complete_until_ms;
    replay->next_ms = more ? change.seen_ms : 0;
    if (more || replay->revision == replay->revision_max || position->complete_until_ms >= replay->before_ms) {
        replay->end = REPLAY_REACHED;
    }
    return fits;
}

/* Sets the restored leases' TTLs, and revokes leases that have probably expired. A watch reports neither expiry nor
   renewal, so every lease restarts with its full TTL. A lease granted after the base backup is known only from the keys
   attached to it, so it is revoked if none of those keys is left. */
static void finalize_leases(struct archive_state *state)
{
    struct buffer expired_ids = {0};
    for (size_t i = 0; i < store_lease_count(state->store); i++) {
        struct lease *lease = store_lease_at(state->store, i);
        const struct lease *archived = store_lease_find(state->archived_ttls, lease->id);
        bool has_ttl = archived != NULL && archived->ttl_s > 0;
        bool is_later = store_lease_find(state->later_leases, lease->id) != NULL;
        lease->remaining_s = 0;
        if (has_ttl) lease->ttl_s = archived->ttl_s;
        state->guessed_lease_count += is_later && !has_ttl && lease->key_count > 0;
        if (lease->key_count == 0 && (is_later || lease->is_key_bound)) buffer_append_u64(&expired_ids, lease->id);
    }
    for (uint64_t at = 0, deleted; at < expired_ids.size; at += sizeof(uint64_t)) {
        store_lease_revoke(state->store, get_u64(expired_ids.data + at), &deleted);
    }
    buffer_free(&expired_ids);
}

/* Returns a hash of the leases' IDs and TTLs, in any order. It is 0 if there is no lease. */
static uint64_t hash_of_leases(struct store *store)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < store_lease_count(store); i++) {
        const struct lease *lease = store_lease_at(store, i);
        hash += random_mix(lease->id ^ random_mix((uint64_t)lease->ttl_s));
    }
    return hash;
}

static const char *format_time_ms(uint64_t time_ms, char out[static CALENDAR_TEXT_BYTES])
{
    return timestamp_format((int64_t)(time_ms / 1000), out);
}

/* Called when archive->file starts a new chain of change files. Returns true if the replay can continue: no revision
   may be missing between the chains, and the restore must not be by time. */
static bool enter_next_chain(struct replay *replay)
{
    const struct change_header *head = &replay->archive->file.head;
    if (replay->before_ms == UINT64_MAX && change_header_continues_revisions(head)) {
        replay->state->complete_until_ms = 0; /* the previous chain's timestamps came from another clock */
        return true;
    }
    replay->end = head->cause == CHAIN_OTHER_CLUSTER ? REPLAY_TIMELINE_END : REPLAY_GAP;
    return false;
}

static enum error replay_changes(struct replay *replay, const struct base_backup *backup)
{
    struct archive *archive = replay->archive;
    const struct change_header *head = &archive->file.head;
    uint64_t start_bytes = archive->read_bytes,
             total_bytes = archive_listed_bytes(archive, backup->first_file, backup->kept_to);
    uint8_t previous[ARCHIVE_CHECKSUM_BYTES];
    archive->read_ahead_to = archive->last_number;
    replay->end = REPLAY_ARCHIVE_END;
    for (uint64_t number = backup->first_file; number <= archive->last_number && replay->end == REPLAY_ARCHIVE_END;
         number++) {
        if (catalog_next_kept(&archive->catalog, number) != number) {
            replay->end = REPLAY_GAP;
            break;
        }
        enum error error = archive_read(archive, number, number > backup->first_file ? previous : NULL);
        if (error == ERR_CORRUPT_FILE) replay->end = REPLAY_CORRUPTION;
        if (error != ERR_OK) return error == ERR_CORRUPT_FILE ? ERR_OK : error;

        observer_progress(archive->observer, "replaying", PROGRESS_BYTES,
                          MIN(archive->read_bytes - start_bytes, total_bytes), total_bytes);
        memcpy(previous, head->checksum, sizeof previous);
        if (head->chain == number && !enter_next_chain(replay)) break;
        if (!replay_change_file(replay)) {
            char problem[80];
            snprintf(problem, sizeof problem, "revision %" PRIu64 " is inconsistent with the base backup",
                     replay->revision);
            return archive_fail_object(archive, archive_object_of(OBJECT_CHANGES, number), problem);
        }
        replay->state->cluster_id = head->position.cluster_id;
        replay->file = number;
    }
    return ERR_OK;
}

static uint64_t highest_archived_revision(const struct archive *archive)
{
    uint64_t highest = archive->newest.position.revision;
    for (size_t i = 0; i < archive->catalog.count; i++)
        highest = MAX(highest, archive->catalog.backups[i].until_revision);
    return highest;
}

/* Loads the base backup, and replays changes toward the recovery target. Returns ERR_CORRUPT_FILE if the backup is
   unusable. */
static enum error replay_from(struct replay *replay, const struct base_backup *backup)
{
    archive_state_free(replay->state);
    struct archive_state *state = replay->state = mem_alloc(sizeof *state);
    *state = (struct archive_state){
        .cluster_id = backup->cluster_id,
        .timeline = backup->timeline,
        .newest_timeline = replay->archive->newest.timeline,
        .highest_revision = highest_archived_revision(replay->archive),
        .store = store_new(),
        .archived_ttls = store_new(),
        .later_leases = store_new(),
        .complete_until_ms = backup->started_at_ms,
    };
    buffer_set(&state->value_prefix, replay->value_prefix);
    enum error error = base_backup_load(replay->archive, backup, load_base_backup_chunk, state);
    if (error != ERR_OK) return error;

    replay->revision = (uint64_t)store_current_revision(state->store);
    replay->backup = backup;
    replay->next_ms = replay->file = 0;
    if ((error = replay_changes(replay, backup)) != ERR_OK) return error;

    if (replay->revision == replay->revision_max) replay->end = REPLAY_REACHED;
    if (replay->revision > backup->revision) compact_all_history(state->store);
    finalize_leases(state);
    /* The ID of a restored cluster follows from this one, so restores with different results can't form one cluster. A
       TTL may be in a later file than its revision, which only some restores to that revision read. */
    state->header.snapshot_id =
        random_mix((backup->id + hash_of_leases(state->store)) ^ random_mix(replay->revision)) | 1;
    return ERR_OK;
}

/* ---- choosing the timeline, the chain and the base backup ---- */

/*
 * Returns true if the replay is allowed to start from this base backup.
 *
 * Normally, the backup must have entered the catalog before the point to restore. Without that rule, two restores to
 * the same point could use different backups, and so differ, if an upload finished between them.
 *
 * If no older backup can be used, it is enough that this backup's snapshot was taken before that point. That is the
 * case for the first backup of a chain (layout.h), and when the older backups are expired or corrupt.
 */
static bool can_start_from_backup(const struct replay *replay, size_t index)
{
    const struct base_backup *backup = &replay->archive->catalog.backups[index];
    if ((replay->timeline != 0 && backup->timeline != replay->timeline) ||
        (replay->chain != 0 && backup->chain != replay->chain))
        return false;
    if (replay->allows_unlisted_backup || index == 0 || backup[-1].chain != backup->chain ||
        backup[-1].kept_from == 0) {
        return backup->revision <= replay->revision_max && backup->finished_ms < replay->before_ms;
    }
    return backup->listed_revision <= replay->revision_max && backup->listed_ms < replay->before_ms;
}

static uint64_t chain_end_ms(const struct archive *archive, const struct base_backup *backup)
{
    return backup->chain == archive->newest.chain ? archive->newest.position.cutoff_ms : backup->until_ms;
}

/* Returns true if the replay may start from this base backup, but from no later one of the same chain. */
static bool is_best_of_chain(const struct replay *replay, size_t index)
{
    const struct catalog *catalog = &replay->archive->catalog;
    for (size_t i = index + 1; i < catalog->count && catalog->backups[i].chain == catalog->backups[index].chain; i++) {
        if (can_start_from_backup(replay, i)) return false;
    }
    return can_start_from_backup(replay, index);
}

/* Returns true if the archiver's clock was wrong at some point, and may have been so during this backup's chain. */
static bool has_doubtful_clock(const struct replay *replay, const struct base_backup *backup)
{
    for (const struct base_backup *earlier = replay->archive->catalog.backups; earlier->chain != backup->chain;
         earlier++) {
        bool is_considered = replay->timeline == 0 || earlier->timeline == replay->timeline;
        if (is_considered && earlier->until_ms > replay->before_ms + ARCHIVE_UNOBSERVED_MS_MAX) return true;
    }
    return backup->ends_with_clock_step;
}

/* Chooses the chain of change files that covers the requested time, or else the one that ends closest before it.
   Timestamps aren't ordered across chains: after a clock step, two chains may cover the same time, and a later chain may
   have earlier times. So each chain is checked separately. Returns how many cover the time. */
static size_t choose_chain_by_time(struct replay *replay)
{
    const struct archive *archive = replay->archive;
    uint64_t chosen = 0, chosen_end_ms = 0;
    size_t count = 0;
    for (size_t i = 0; i < archive->catalog.count; i++) {
        const struct base_backup *backup = &archive->catalog.backups[i];
        uint64_t end_ms = chain_end_ms(archive, backup);
        if (!is_best_of_chain(replay, i)) continue;

        count += end_ms >= replay->before_ms;
        if (end_ms < chosen_end_ms) continue;
        chosen = backup->chain;
        chosen_end_ms = end_ms;
    }
    replay->chain = count <= 1 ? chosen : 0;
    return count;
}

/* Chooses the timeline (the history of one cluster, see layout.h) that contains the requested revision. Returns false,
   with the choices in `problem`, if several do. */
static bool choose_timeline_by_revision(struct replay *replay, struct buffer *problem)
{
    const struct archive *archive = replay->archive;
    uint64_t chosen = 0, timeline = archive->newest.timeline, last_revision = archive->newest.position.revision;
    struct buffer choices = {0};
    size_t count = 0;
    for (size_t i = archive->catalog.count; i > 0; i--) {
        const struct base_backup *backup = &archive->catalog.backups[i - 1];
        if (backup->timeline != timeline) last_revision = backup->until_revision;
        timeline = backup->timeline;
        if (timeline == chosen || replay->revision_max > last_revision || !can_start_from_backup(replay, i - 1))
            continue;

        char time[CALENDAR_TEXT_BYTES];
        buffer_append_format(&choices, "  --timeline=%" PRIu64 ", in which it follows the base backup of %s\n",
                             timeline, format_time_ms(backup->finished_ms, time));
        chosen = timeline;
        count++;
    }
    if (count > 1) {
        buffer_append_format(problem,
                             "revision %" PRIu64 " is ambiguous, since the cluster was restored or replaced, and has "
                             "used it again. Add one of these flags:\n%s",
                             replay->revision_max, buffer_string(&choices));
    }
    buffer_free(&choices);
    replay->timeline = chosen != 0 ? chosen : archive->newest.timeline;
    return count <= 1;
}

/* Returns true if the replay has reached the recovery target. Otherwise appends the reason to `problem`. */
static bool check_target_reached(const struct replay *replay, struct buffer *problem)
{
    const struct archive *archive = replay->archive;
    char good[CALENDAR_TEXT_BYTES], next[CALENDAR_TEXT_BYTES];
    bool by_time = replay->before_ms != UINT64_MAX, by_revision = replay->revision_max != UINT64_MAX;
    uint64_t complete_until_ms = replay->state->complete_until_ms,
             unobserved_ms = replay->before_ms - MIN(replay->before_ms, complete_until_ms);
    format_time_ms(complete_until_ms, good);
    if (replay->end == REPLAY_CORRUPTION) {
        buffer_append_format(problem, "%s\n", archive->text);
    } else if (replay->end == REPLAY_ARCHIVE_END &&
               (by_revision || (by_time && archive->newest.position.cutoff_ms < replay->before_ms))) {
        buffer_append_format(problem, "%s ends before the recovery target\n", archive->location);
    } else if (by_time && unobserved_ms > ARCHIVE_UNOBSERVED_MS_MAX && replay->next_ms != 0) {
        buffer_append_format(
            problem,
            "no archiver was connected to the cluster from %s to %s. The archive has the changes of that period, "
            "but not their times; choose a revision instead\n",
            good, format_time_ms(replay->next_ms, next));
    } else if (by_time ? unobserved_ms > ARCHIVE_UNOBSERVED_MS_MAX : by_revision && replay->end != REPLAY_REACHED) {
        buffer_append_format(
            problem, "%s has a gap at the recovery target; `coracle archive check` lists the restorable ranges\n",
            archive->location);
    } else if (!by_time && replay->end == REPLAY_GAP) {
        buffer_append_format(problem,
                             "the newest changes in %s can't be restored, since they have no intact base backup\n",
                             archive->location);
    } else {
        if (by_time && unobserved_ms > ARCHIVE_EXACT_MS) {
            observer_warn(archive->observer,
                          "no archiver was connected to the cluster after %s, so later changes may be missing", good);
        }
        return true;
    }
    return buffer_fail(problem, "the newest restorable point before it is %s, which is revision %" PRIu64 "\n", good,
                       replay->revision);
}

/* Tries the eligible base backups, newest first. Returns false with the reason in `problem`. */
static bool replay_best_backup(struct replay *replay, struct buffer *problem)
{
    struct archive *archive = replay->archive;
    for (size_t i = archive->catalog.count; i > 0; i--) {
        if (!can_start_from_backup(replay, i - 1)) continue;
        enum error error = replay_from(replay, &archive->catalog.backups[i - 1]);
        observer_progress_end(archive->observer);
        if (error == ERR_OK) return check_target_reached(replay, problem);
        if (error != ERR_CORRUPT_FILE) {
            return buffer_fail(problem, "%s\n", archive->text);
        }
        replay->has_skipped_backup = true;
        observer_warn(archive->observer, "%s; looking for an older base backup", archive->text);
    }

    const struct base_backup *oldest = archive->catalog.count > 0 ? &archive->catalog.backups[0] : NULL;
    if (oldest != NULL && !replay->has_skipped_backup &&
        (oldest->finished_ms >= replay->before_ms || oldest->revision > replay->revision_max)) {
        char time[CALENDAR_TEXT_BYTES];
        buffer_append_format(problem, "%s begins after the recovery target, at %s with revision %" PRIu64,
                             archive->location, format_time_ms(oldest->finished_ms, time), oldest->revision);
    } else {
        buffer_append_format(problem, "%s has no intact base backup from before the recovery target",
                             archive->location);
    }
    return buffer_fail(problem, "; `coracle archive check` lists the restorable ranges\n");
}

/* Appends a line with the flags that select the state of a finished replay. */
static void append_choice(const struct replay *replay, struct buffer *problem)
{
    buffer_append_format(problem, "  --revision=%" PRIu64, replay->revision);
    if (replay->archive->newest.timeline > 1)
        buffer_append_format(problem, " --timeline=%" PRIu64, replay->state->timeline);
    buffer_append_byte(problem, '\n');
}

/* Replays each chain that covers the requested time, to name its revision. */
static void reject_repeated_time(const struct replay *request, struct buffer *problem)
{
    const struct archive *archive = request->archive;
    buffer_append_string(problem, "that time is ambiguous, since the archiver's clock has shown it more than once. "
                                  "Instead of the time, pass one of these:\n");
    for (size_t i = 0; i < archive->catalog.count; i++) {
        const struct base_backup *backup = &archive->catalog.backups[i];
        if (chain_end_ms(archive, backup) < request->before_ms || !is_best_of_chain(request, i)) continue;

        struct replay replay = *request;
        replay.chain = backup->chain;
        if (replay_best_backup(&replay, problem)) append_choice(&replay, problem);
        archive_state_free(replay.state);
    }
}

/* Returns false with the reason in `problem`. */
static bool replay_to_time(struct replay *replay, struct buffer *problem)
{
    if (choose_chain_by_time(replay) > 1) {
        reject_repeated_time(replay, problem);
        return false;
    }
    if (!replay_best_backup(replay, problem)) return false;
    if (!has_doubtful_clock(replay, replay->backup)) return true;

    buffer_append_string(problem,
                         "that time is ambiguous, since the archiver's clock was stepped, and was wrong either "
                         "before or after the step. If it was right at that time, pass this instead:\n");
    append_choice(replay, problem);
    return buffer_fail(problem, "otherwise choose a revision from `coracle history --archive`\n");
}

/* Gives the state the users of the recovery target. Returns false with the reason in `problem`. */
static bool choose_users(const struct replay *replay, bool allows_old_users, struct buffer *problem)
{
    struct archive_state *state = replay->state;
    if (replay->file == 0) return true; /* only the base backup is left, and it is the target */

    struct users_target target = {.backup = replay->backup, .revision = replay->revision, .file = replay->file};
    if (replay->revision_max != UINT64_MAX) {
        target.is_revision = true;
        target.from_ms = replay->after_ms;
        target.to_ms = replay->seen_ms;
    } else if (replay->before_ms != UINT64_MAX) {
        target.from_ms = target.to_ms = replay->before_ms;
    } else {
        target.from_ms = state->complete_until_ms;
        target.to_ms = UINT64_MAX / 2; /* after everything that the archive has */
    }

    if (allows_old_users) {
        archived_users_keep_old(replay->archive, &target, &state->users);
        return true;
    }

    /* As with the leases in replay_from, restores with different users must not form one cluster. */
    const struct buffer *users = &state->users.users, *quotas = &state->users.quotas;
    uint32_t before = crc32c(crc32c(0, users->data, users->size), quotas->data, quotas->size);
    if (!archived_users_choose(replay->archive, &target, &state->users, problem)) return false;
    uint32_t after = crc32c(crc32c(0, users->data, users->size), quotas->data, quotas->size);
    if (after != before) state->header.snapshot_id = random_mix(state->header.snapshot_id ^ after) | 1;
    return true;
}

static struct replay replay_of(struct archive *archive, struct recovery_target target_point,
                               bool allows_unlisted_backup)
{
    return (struct replay){
        .archive = archive,
        .revision_max = target_point.revision > 0 ? (uint64_t)target_point.revision : UINT64_MAX,
        .before_ms = target_point.has_time ? (uint64_t)MAX(target_point.time_s, 0) * 1000 : UINT64_MAX,
        .timeline = target_point.timeline,
        .allows_unlisted_backup = allows_unlisted_backup,
        .value_prefix = target_point.value_prefix,
    };
}

/* Returns true if the recovery target is after a base backup was taken, but before it entered the catalog. */
static bool is_during_upload(struct archive *archive, struct recovery_target target_point)
{
    struct replay listed = replay_of(archive, target_point, false), any = replay_of(archive, target_point, true);
    for (size_t i = 0; i < archive->catalog.count; i++) {
        if (can_start_from_backup(&any, i) && !can_start_from_backup(&listed, i)) return true;
    }
    return false;
}

static struct archive_state *load_state_once(struct archive *archive, struct recovery_target target_point,
                                             bool allows_unlisted_backup, struct buffer *problem)
{
    struct replay replay = replay_of(archive, target_point, allows_unlisted_backup);
    if (target_point.timeline > archive->newest.timeline) {
        buffer_append_format(problem, "%s has no timeline %" PRIu64 "; its newest one is %" PRIu64 "\n",
                             archive->location, target_point.timeline, archive->newest.timeline);
        return NULL;
    }
    if (!target_point.has_time && target_point.timeline == 0) {
        if (target_point.revision > 0 && !choose_timeline_by_revision(&replay, problem)) return NULL;
        if (target_point.revision <= 0) replay.timeline = archive->newest.timeline;
    }
    bool has_state = target_point.has_time ? replay_to_time(&replay, problem) : replay_best_backup(&replay, problem);
    if (!has_state || !choose_users(&replay, target_point.allows_old_users, problem)) {
        archive_state_free(replay.state);
        return NULL;
    }

    if (target_point.timeline == 0 && replay.state->timeline != archive->newest.timeline) {
        observer_warn(archive->observer,
                      "this is the state of timeline %" PRIu64 ", from before the cluster was restored or replaced",
                      replay.state->timeline);
    }
    return replay.state;
}

struct archive_state *archive_state_load(struct archive *archive, struct recovery_target target_point,
                                         struct buffer *problem)
{
    size_t problem_size = problem->size;
    for (uint32_t attempt = 1;; attempt++) {
        struct change_header before = archive->newest;
        struct archive_state *state = load_state_once(archive, target_point, false, problem);
        if (state == NULL && is_during_upload(archive, target_point)) {
            buffer_truncate(problem, problem_size);
            state = load_state_once(archive, target_point, true, problem);
        }
        if (state != NULL || !archive->has_changed || attempt == ATTEMPTS_MAX) return state;
        if (archive_scan(archive) != ERR_OK || archive->newest.number == 0) return NULL;
        if (memcmp(before.checksum, archive->newest.checksum, sizeof before.checksum) == 0) return NULL;
        buffer_truncate(problem, problem_size);
    }
}

uint64_t archive_state_input_bytes(const struct archive *archive)
{
    const struct base_backup *backup = catalog_newest(&archive->catalog);
    if (backup == NULL) return 0;

    /* Cap the contribution of the change files. Most changes overwrite existing keys, so the restored data grows much
       less than those files do. */
    uint64_t backup_bytes = MAX(backup->plain_bytes, backup->size_bytes);
    return backup_bytes +
           MIN(archive_listed_bytes(archive, backup->first_file, archive->last_number), backup_bytes / 2 + (64u << 20));
}

/* ---- loading a snapshot ---- */

/* Returns false with the reason in `problem`. */
static bool read_snapshot_into_state(const char *path, struct archive_state *state, struct buffer *problem)
{
    char text[ERROR_TEXT_BYTES], *database = etcd_data_find(path);
    struct snapshot_summary summary;
    enum error error = database != NULL ? etcd_data_read_backup(database, load_base_backup_chunk, state, text)
                                        : snapshot_file_read(path, load_base_backup_chunk, state, &summary, text);
    mem_free(database);
    if (error == ERR_OK) return true;

    if (text[0] == '\0') return buffer_fail(problem, "%s: the keys or leases are inconsistent\n", path);
    return buffer_fail(problem, "%s\n", text);
}

/* Returns false with the reason in `problem`. A `revision` of 0 chooses the last one. */
static bool choose_snapshot_revision(const char *path, struct archive_state *state, store_revision revision,
                                     struct buffer *problem)
{
    store_revision first = MAX(store_compacted_revision(state->store), 1), last = store_current_revision(state->store);
    state->snapshot_revision = revision > 0 ? revision : last;
    if (state->snapshot_revision >= first && state->snapshot_revision <= last) return true;

    return buffer_fail(problem, "%s has only revisions %" PRId64 " to %" PRId64 ". Revision %" PRId64 " %s\n", path,
                       first, last, revision,
                       revision < first ? "was compacted before it was saved; use an older snapshot"
                                        : "is newer than the snapshot");
}

struct archive_state *archive_state_load_snapshot(const char *path, struct recovery_target target_point,
                                                  struct buffer *problem)
{
    if (target_point.has_time) {
        buffer_append_format(problem,
                             "%s is a snapshot, which has revisions but no times. List its revisions with `coracle "
                             "history`, without --at, and pass one to `get` or `undo` as --rev=N\n",
                             path);
        return NULL;
    }
    if (target_point.timeline > 1) {
        buffer_append_format(problem, "%s is a snapshot, which has only timeline 1\n", path);
        return NULL;
    }

    struct archive_state *state = mem_alloc(sizeof *state);
    *state =
        (struct archive_state){.timeline = 1, .newest_timeline = 1, .store = store_new(), .later_leases = store_new()};
    buffer_set(&state->value_prefix, target_point.value_prefix);
    if (read_snapshot_into_state(path, state, problem) &&
        choose_snapshot_revision(path, state, target_point.revision, problem)) {
        state->cluster_id = snapshot_cluster_id(&state->header);
        return state;
    }
    archive_state_free(state);
    return NULL;
}

/* ---- reading the state ---- */

struct archive_point archive_state_point(const struct archive_state *state)
{
    return (struct archive_point){
        .cluster_id = state->cluster_id,
        .timeline = state->timeline,
        .newest_timeline = state->newest_timeline,
        .revision = state->snapshot_revision != 0 ? state->snapshot_revision : store_current_revision(state->store),
        .time_ms = state->complete_until_ms,
    };
}

bool archive_state_has_values(const struct archive_state *state, struct bytes prefix)
{
    return bytes_has_prefix(prefix, buffer_bytes(&state->value_prefix));
}

static const Etcdserverpb__RangeResponse *range_of_keys(struct archived_keys *keys,
                                                        const Etcdserverpb__RangeRequest *request)
{
    return archive_state_range(CONTAINER_OF(keys, struct archive_state, keys), request);
}

static bool keys_have_values(const struct archived_keys *keys, struct bytes prefix)
{
    return archive_state_has_values(CONTAINER_OF(keys, struct archive_state, keys), prefix);
}

struct archived_keys *archive_state_keys(struct archive_state *state)
{
    if (state == NULL) return NULL;
    state->keys = (struct archived_keys){.range = range_of_keys, .has_values = keys_have_values};
    return &state->keys;
}

const struct store *archive_state_store(const struct archive_state *state)
{
    return state->store;
}

void archive_state_warn(const struct archive_state *state, const struct observer *observer)
{
    if (state->guessed_lease_count > 0) {
        observer_warn(observer, "the archive lacks the TTL of %" PRIu64 " lease%s with keys, so it is set to %d s",
                      state->guessed_lease_count, state->guessed_lease_count == 1 ? "" : "s", LEASE_TTL_S_UNKNOWN);
    }
}

const Etcdserverpb__RangeResponse *archive_state_range(struct archive_state *state,
                                                       const Etcdserverpb__RangeRequest *request)
{
    store_revision newest = archive_state_point(state).revision;
    struct range_request range = {
        .revision = request->revision > 0 ? request->revision : newest,
        .key = proto_bytes(request->key),
        .range_end = proto_bytes(request->range_end),
        .limit = request->limit,
        .order = (enum range_order)request->sort_order,
        .target = (enum range_target)request->sort_target,
        .count_only = request->count_only,
        .mod_min = request->min_mod_revision,
        .mod_max = request->max_mod_revision,
        .create_min = request->min_create_revision,
        .create_max = request->max_create_revision,
    };
    struct range_result result;
    if (range.revision > newest || range_collect(state->store, &range, &result) != ERR_OK) return NULL;

    arena_reset(&state->response);
    Etcdserverpb__RangeResponse *response = arena_alloc(&state->response, sizeof *response);
    etcdserverpb__range_response__init(response);
    response->header = arena_alloc(&state->response, sizeof *response->header);
    etcdserverpb__response_header__init(response->header);
    response->header->revision = newest;
    response->count = (int64_t)result.count;
    response->more = result.more;
    response->n_kvs = result.record_count;
    response->kvs = arena_alloc(&state->response, (response->n_kvs + 1) * sizeof *response->kvs);
    for (size_t i = 0; i < response->n_kvs; i++) {
        const struct store_record *record = result.records[i];
        Mvccpb__KeyValue *kv = response->kvs[i] = arena_alloc(&state->response, sizeof *kv);
        mvccpb__key_value__init(kv);
        kv->key = proto_binary(store_record_key(record));
        if (!request->keys_only) {
            CHECK(archive_state_has_values(state, store_record_key(record)));
            uint8_t *value = arena_alloc(&state->response, record->value_bytes + 1);
            store_record_copy_value(record, value);
            kv->value = proto_binary(bytes_of(value, record->value_bytes));
        }
        kv->create_revision = store_record_create_revision(record);
        kv->mod_revision = record->mod_revision;
        kv->version = store_record_version(record);
        kv->lease = (int64_t)store_record_lease(record);
    }
    range_result_free(&result);
    return response;
}

/* ---- writing the state as a snapshot ---- */

bool archive_state_jump(struct archive_state *state, time_ns wall_clock)
{
    struct store *store = state->store;
    store_revision highest = MAX((store_revision)state->highest_revision, store_current_revision(store));
    bool uses_clock = false;
    /* If the clock is behind another timeline, the first jump falls short, and the second one uses the distance. */
    while (store_current_revision(store) <= highest)
        uses_clock = store_jump(store, wall_clock, highest - store_current_revision(store) + STORE_RESTORE_DISTANCE);
    return uses_clock;
}

void archive_state_visit(struct archive_state *state, void (*visit)(void *user, const struct store_record *record),
                         void *user)
{
    CHECK(state->value_prefix.size == 0);
    struct store_snapshot_writer writer = {0};
    struct buffer stays_empty = {0};
    store_snapshot_begin(state->store, &writer);
    writer.visit = visit;
    writer.user = user;
    while (!writer.done) store_snapshot_next(state->store, &writer, SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET, &stays_empty);
    store_snapshot_end(state->store, &writer);
}

/* Passes a payload to `consume` in chunks of at most `step_bytes`; in none if it is empty. */
static bool emit_in_steps(snapshot_chunk_consumer *consume, void *user, const struct snapshot_header *header,
                          uint8_t type, const struct buffer *payload, size_t step_bytes)
{
    for (size_t at = 0; at < payload->size; at += step_bytes) {
        struct snapshot_chunk chunk = {.type = type,
                                       .payload = bytes_of(payload->data + at, MIN(payload->size - at, step_bytes))};
        if (!consume(user, header, &chunk)) return false;
    }
    return true;
}

enum error archive_state_write(struct archive_state *state, snapshot_chunk_consumer *consume, void *user,
                               struct snapshot_summary *out)
{
    CHECK(state->value_prefix.size == 0);
    struct snapshot_header *header = &state->header;
    header->position = store_current_revision(state->store);
    header->floor = store_compacted_revision(state->store);
    *out = (struct snapshot_summary){
        .header = *header, .key_count = store_key_count(state->store), .lacks_users = state->users.lacks_users};
#define EMIT(kind, content) consume(user, header, &(struct snapshot_chunk){.type = (kind), .payload = (content)})
    bool accepted =
        EMIT(SNAPSHOT_CHUNK_HEADER, bytes_of("", 0)) && EMIT(SNAPSHOT_CHUNK_DEDUP, buffer_bytes(&state->dedup));
    struct buffer payload = {0};
    store_leases_encode(state->store, &payload);
    const size_t step = SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET;
    const size_t lease_step = step / STORE_LEASE_ITEM_BYTES * STORE_LEASE_ITEM_BYTES;
    accepted = accepted && emit_in_steps(consume, user, header, KV_CHUNK_LEASES, &payload, lease_step) &&
               (!state->users.lacks_users || EMIT(KV_CHUNK_USERS, bytes_of("", 0))) &&
               emit_in_steps(consume, user, header, KV_CHUNK_USERS, &state->users.users, step) &&
               emit_in_steps(consume, user, header, KV_CHUNK_PREFIX_QUOTAS, &state->users.quotas, step) &&
               emit_in_steps(consume, user, header, KV_CHUNK_CONTENT_SCRUB, &state->scrub, step);

    struct store_snapshot_writer writer = {0};
    store_snapshot_begin(state->store, &writer);
    writer.is_backup = true;
    while (accepted && !writer.done) {
        buffer_clear(&payload);
        store_snapshot_next(state->store, &writer, SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET, &payload);
        accepted = payload.size == 0 || EMIT(KV_CHUNK_KEYS, buffer_bytes(&payload));
    }
    store_snapshot_end(state->store, &writer);
    buffer_free(&payload);
    return accepted && EMIT(SNAPSHOT_CHUNK_END, bytes_of("", 0)) ? ERR_OK : ERR_IO;
#undef EMIT
}
