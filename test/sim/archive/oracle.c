#include "oracle.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "backup/archive/archive.h"
#include "base/check.h"
#include "base/mem.h"
#include "world.h"

#define CLOCKS_MAX 64u
/* The longest downtime, including a heartbeat, after which a chain continues. */
#define SHORT_DOWNTIME_MS 360000
/* How many claims are rechecked after the simulator has destroyed an object. The others are dropped. */
#define SURVIVORS_MAX 12u
/* The time allowed for detecting tampering: an audit, a read-back and a standby's polling period, plus slack. A scrub
   adds one interval per object. */
#define NOTICE_INTERVALS 40u
/* A reader retries only a few times if the archive keeps changing. */
#define READER_PAUSES_MAX 2u

struct claim {
    uint64_t timeline, revision;
    const struct cluster *cluster;
};

/* The oracle's records for one volume. */
struct ledger {
    struct claim *claims;
    size_t count, capacity;
    struct claim newest; /* of the highest timeline; all zero if there is none */
    bool is_restorable;
    bool has_lost_boundary;    /* an object was destroyed after a job verified it, so retention may have relied on it */
    struct change_header head; /* the highest change file; all zero after corruption */
    uint64_t checked_removal_count, corruption_count;
};

/* The result of a restore. */
struct restored {
    bool has_state;
    uint64_t timeline, revision;
    uint64_t users;       /* see cluster_users_of_state */
    uint32_t cluster_set; /* a bit for each cluster that had the state */
    uint32_t warning_count;
    char problem[400];
};

static struct ledger ledgers[VOLUMES_MAX];
static uint64_t keep_ms = UINT64_MAX, released_timeline; /* the most aggressive retention of any archiver */
static int64_t clock_errors_ms[CLOCKS_MAX];
static size_t clock_count = 1;
static size_t object_count_max;
static struct volume_client inspector = {.name = "oracle", .is_instant = true};

static struct ledger *ledger_of(const struct volume *volume)
{
    return &ledgers[volume_index(volume)];
}

void oracle_free(void)
{
    for (size_t i = 0; i < VOLUMES_MAX; i++) mem_free(ledgers[i].claims);
}

/* ---- restoring ---- */

static void count_warning(void *user, const char *text)
{
    struct restored *restored = user;
    restored->warning_count += strstr(text, "changes may be missing") != NULL;
    if (strstr(text, "looking for an older base backup") != NULL) PROBE(RESTORED_FROM_OLDER_BACKUP);
}

static void load_state(struct archive *archive, struct recovery_target target_point, struct restored *out)
{
    struct buffer problem = {0};
    struct archive_state *state = archive_state_load(archive, target_point, &problem);
    for (size_t i = 0; i < problem.size && i + 1 < sizeof out->problem; i++) {
        out->problem[i] = problem.data[i] == '\n' ? ' ' : (char)problem.data[i];
    }
    buffer_free(&problem);
    if (state == NULL) return;

    out->has_state = true;
    out->timeline = archive_state_point(state).timeline;
    out->revision = (uint64_t)archive_state_point(state).revision;
    for (size_t i = 0; i < cluster_count; i++)
        out->cluster_set |= (uint32_t)cluster_had_state(&clusters[i], state) << i;
    if (!target_point.allows_old_users) out->users = cluster_users_of_state(state);
    archive_state_free(state);

    if (out->cluster_set == 0) {
        world_fail("exact", "the state restored for revision %" PRIu64 " of timeline %" PRIu64 " matches no cluster",
                   out->revision, out->timeline);
    }
    if ((target_point.revision != 0 && out->revision != (uint64_t)target_point.revision) ||
        (target_point.timeline != 0 && out->timeline != target_point.timeline)) {
        world_fail("exact", "revision %" PRId64 " of timeline %" PRIu64 " restores %" PRIu64 " of %" PRIu64,
                   target_point.revision, target_point.timeline, out->revision, out->timeline);
    }
}

static struct restored restore(struct volume *volume, struct volume_client *client, struct recovery_target target_point)
{
    struct restored restored = {0};
    struct observer observer = {.warn = count_warning, .user = &restored};
    struct archive *archive = archive_new(WORLD_LOCATION, volume_open(volume, client), &observer);
    if (archive_scan(archive) != ERR_OK) {
        snprintf(restored.problem, sizeof restored.problem, "%.399s", archive->text);
    } else if (archive->last_number == 0) {
        snprintf(restored.problem, sizeof restored.problem, "the archive is empty");
    } else {
        load_state(archive, target_point, &restored);
    }
    if (restored.has_state && archive->has_changed && !volume->is_tampered) PROBE(RESTORE_BESIDE_REMOVAL);
    archive_close(archive);
    return restored;
}

static struct recovery_target recovery_target_of(const struct claim *claim)
{
    return (struct recovery_target){
        .revision = (store_revision)claim->revision, .timeline = claim->timeline, .allows_old_users = true};
}

static bool is_state_of(const struct restored *restored, const struct cluster *cluster)
{
    return (restored->cluster_set >> (cluster - clusters) & 1) != 0;
}

struct archive *oracle_scan(struct volume *volume)
{
    struct archive *archive = archive_new(WORLD_LOCATION, volume_open(volume, &inspector), NULL);
    if (archive_scan(archive) == ERR_OK) return archive;
    archive_close(archive);
    return NULL;
}

bool oracle_restores_newest(const struct cluster *cluster, uint64_t revision)
{
    struct restored restored = restore(volumes.mounted, &inspector, (struct recovery_target){0});
    return is_state_of(&restored, cluster) && restored.revision >= revision;
}

/* ---- times ---- */

/* Returns true if the state was a cluster's newest one at some time in this range. */
static bool was_current(const struct restored *restored, uint64_t from_ms, uint64_t to_ms)
{
    for (const struct cluster *cluster = clusters; cluster < clusters + cluster_count; cluster++) {
        if (is_state_of(restored, cluster) && cluster->revisions[restored->revision].finished_ms < to_ms &&
            from_ms <= cluster_superseded_ms(cluster, restored->revision)) {
            return true;
        }
    }
    return false;
}

/* An archive has only the timestamps of its archivers' clocks, so a time may refer to the reading of any of them. If
   one archiver continues another's chain, a small skew between their clocks resembles a short downtime. A time may then
   also refer to any point between the two readings. */
static bool is_state_at(const struct restored *restored, uint64_t time_ms)
{
    uint64_t unobserved_ms = restored->warning_count > 0 ? ARCHIVE_UNOBSERVED_MS_MAX : ARCHIVE_EXACT_MS;
    int64_t skew_ms_max = SHORT_DOWNTIME_MS + 2 * (int64_t)world.interval_ms;
    for (const int64_t *ahead = clock_errors_ms; ahead < clock_errors_ms + clock_count; ahead++) {
        for (const int64_t *behind = clock_errors_ms; behind < clock_errors_ms + clock_count; behind++) {
            if (*ahead >= *behind && *ahead - *behind <= skew_ms_max &&
                was_current(restored, time_ms - (uint64_t)*ahead - unobserved_ms, time_ms - (uint64_t)*behind)) {
                return true;
            }
        }
    }
    return false;
}

static void check_time(const struct restored *restored, int64_t time_s)
{
    if (strstr(restored->problem, "ambiguous") != NULL) PROBE(TIME_AMBIGUOUS);
    if (!restored->has_state) return;

    if (!is_state_at(restored, (uint64_t)time_s * 1000)) {
        world_fail("exact", "the time %" PRId64 " s restores revision %" PRIu64 " of timeline %" PRIu64,
                   time_s - (int64_t)(WORLD_START_MS / 1000), restored->revision, restored->timeline);
    }
    clock_count > 1 ? PROBE(RESTORED_BY_WRONG_CLOCK) : PROBE(RESTORED_BY_TIME);
}

/* ---- claims ---- */

/* A revision is inside --keep if it was the newest one at some time within it. */
static bool is_inside_keep(const struct claim *claim)
{
    const struct cluster *cluster = claim->cluster;
    if (claim->timeline <= released_timeline)
        return cluster->revisions[claim->revision].finished_ms + keep_ms > world.now_ms;

    for (const struct cluster *other = clusters; other < clusters + cluster_count; other++) {
        if (other->id == cluster->id && cluster_shares_revision(other, cluster, claim->revision) &&
            cluster_superseded_ms(other, claim->revision) + keep_ms <= world.now_ms) {
            return false;
        }
    }
    return true;
}

static bool must_be_kept(const struct ledger *ledger, const struct claim *claim)
{
    return (claim->timeline < ledger->newest.timeline && claim->timeline > released_timeline) || is_inside_keep(claim);
}

static void drop_expired_claims(struct ledger *ledger)
{
    size_t kept = 0;
    for (size_t i = 0; i < ledger->count; i++) {
        if (must_be_kept(ledger, &ledger->claims[i])) ledger->claims[kept++] = ledger->claims[i];
    }
    ledger->count = kept;
}

static void append_claim(struct ledger *ledger, struct claim claim)
{
    MEM_GROW(ledger->claims, ledger->count, ledger->capacity);
    ledger->claims[ledger->count++] = claim;
}

static void record_claim(struct ledger *ledger, struct claim claim)
{
    const struct claim *newest = &ledger->newest;
    if (claim.timeline == newest->timeline &&
        !cluster_shares_revision(claim.cluster, newest->cluster, MIN(claim.revision, newest->revision))) {
        world_fail("one cluster",
                   "revisions %" PRIu64 " and %" PRIu64 " of timeline %" PRIu64 " belong to different histories",
                   newest->revision, claim.revision, claim.timeline);
    }
    ledger->is_restorable = true;
    if (claim.timeline < newest->timeline ||
        (claim.timeline == newest->timeline && claim.revision <= newest->revision)) {
        return;
    }
    if (claim.timeline > newest->timeline) drop_expired_claims(ledger);
    ledger->newest = claim;
    append_claim(ledger, claim);
}

static void check_claim(struct volume *volume, const struct claim *claim)
{
    struct restored restored = restore(volume, &inspector, recovery_target_of(claim));
    if (!is_state_of(&restored, claim->cluster)) {
        world_fail("kept", "revision %" PRIu64 " of timeline %" PRIu64 " was safe on volume %zu, but now: %s",
                   claim->revision, claim->timeline, volume_index(volume),
                   restored.has_state ? "it has another cluster's state" : restored.problem);
    }
    if (!is_inside_keep(claim)) PROBE(OLD_TIMELINE_RESTORED);
}

/* ---- notifications from the simulator ---- */

void oracle_note_options(const struct archiver_options *options)
{
    const struct retention *retention = &options->retention;
    keep_ms = MIN(keep_ms, retention->spans[0].count * retention->spans[0].unit_ms);
    released_timeline = MAX(released_timeline, retention->released_timeline);
}

void oracle_note_clock(int64_t error_ms)
{
    for (size_t i = 0; i < clock_count; i++) {
        if (clock_errors_ms[i] == error_ms) return;
    }
    CHECK(clock_count < CLOCKS_MAX);
    clock_errors_ms[clock_count++] = error_ms;
}

void oracle_note_clone(const struct volume *source, const struct volume *clone)
{
    const struct ledger *from = ledger_of(source);
    struct ledger *to = ledger_of(clone);
    *to = (struct ledger){.newest = from->newest, .is_restorable = from->is_restorable, .head = from->head};
    for (size_t i = 0; i < from->count; i++) append_claim(to, from->claims[i]);
}

void oracle_note_misled(struct process *process)
{
    process->is_misled = true;
    process->client.troubled_ms = world.now_ms;
    process->checked_revision = 0;
}

void oracle_note_corruption(struct volume *volume, bool may_be_relied_on)
{
    struct ledger *ledger = ledger_of(volume);
    drop_expired_claims(ledger);
    size_t kept = 0;
    for (size_t i = 0; i < ledger->count && !may_be_relied_on; i++) {
        const struct claim *claim = &ledger->claims[i];
        if (i % (1 + ledger->count / SURVIVORS_MAX) != 0 && i + 1 < ledger->count) continue;
        struct restored restored = restore(volume, &inspector, recovery_target_of(claim));
        if (is_state_of(&restored, claim->cluster)) ledger->claims[kept++] = *claim;
    }
    ledger->count = kept;
    ledger->newest = kept > 0 ? ledger->claims[kept - 1] : (struct claim){0};
    ledger->is_restorable = kept > 0;
    ledger->head = (struct change_header){0};
    ledger->corruption_count++;
    ledger->has_lost_boundary |= may_be_relied_on;
}

static void count_chain(enum chain_cause cause)
{
    if (cause == CHAIN_COMPACTED) PROBE(CHAIN_AFTER_COMPACTION);
    if (cause == CHAIN_OTHER_CLUSTER) PROBE(NEW_TIMELINE);
    if (cause == CHAIN_CORRUPTION) PROBE(CHAIN_AFTER_CORRUPTION);
    if (cause == CHAIN_TOO_LARGE) PROBE(CHAIN_AFTER_LARGE_CHANGE);
    if (cause == CHAIN_CLOCK) PROBE(CHAIN_AFTER_CLOCK_STEP);
    if (cause == CHAIN_DOWNTIME) PROBE(CHAIN_AFTER_DOWNTIME);
}

void oracle_note_create(struct volume *volume, const struct stored_object *object, uint64_t timeline_max)
{
    object_count_max = MAX(object_count_max, volume->count);
    if (object->object.kind == OBJECT_MERGED) PROBE(MERGED);
    if (object->object.kind != OBJECT_CHANGES) return;

    struct buffer content = {0};
    struct change_file file;
    CHECK(change_pack_decode(buffer_bytes(&object->content), CHANGE_FILE_BYTES_MAX, &content) == NULL);
    struct reader reader = reader_of(buffer_bytes(&content));
    CHECK(change_file_decode(&reader, &file) == NULL);
    buffer_free(&content);

    const struct change_header *head = &file.head;
    struct change_header *previous = &ledger_of(volume)->head;
    world_trace(
        "", "file %" PRIu64 ": timeline %" PRIu64 ", chain %" PRIu64 ", revision %" PRIu64 ", uptime %" PRIu64 " ms",
        head->number, head->timeline, head->chain, head->position.revision, head->uptime_ms);
    if (head->number <= previous->number) {
        PROBE(STALE_FILE);
        return;
    }
    if (head->chain == head->number) count_chain((enum chain_cause)head->cause);

    bool is_told = head->timeline > previous->timeline && head->timeline == timeline_max;
    bool continues = head->timeline == previous->timeline && head->position.cluster_id == previous->position.cluster_id;
    if (previous->number != 0 && !is_told && !continues) {
        world_fail("one cluster", "%s of cluster %016" PRIx64 " follows a file of cluster %016" PRIx64, object->name,
                   head->position.cluster_id, previous->position.cluster_id);
    }
    *previous = *head;
}

/* ---- an archiver's status ---- */

static bool was_followed(const struct process *process, const struct cluster *cluster)
{
    return cluster->site == process->feed_client.site && cluster->ended_ms >= process->started_ms;
}

/* The process may have been paused for longer than --keep, and then reports an old point with its true age. */
static bool has_aged_out(const struct process *process, struct claim claim)
{
    for (claim.cluster = clusters; claim.cluster < clusters + cluster_count; claim.cluster++) {
        if (was_followed(process, claim.cluster) && claim.revision <= claim.cluster->revision &&
            !is_inside_keep(&claim))
            return true;
    }
    return false;
}

/* Returns true if an archiver has begun a chain that has no base backup yet. */
static bool awaits_base_backup(struct volume *volume)
{
    struct archive *archive = oracle_scan(volume);
    bool awaits = catalog_newest(&archive->catalog)->chain != archive->newest.chain;
    archive_close(archive);
    return awaits;
}

/* Restores a recent revision from before the safe time. Two clusters or clocks would make its users ambiguous. */
static void check_users(const struct process *process)
{
    const struct cluster *cluster = process->checked_cluster;
    if (cluster_count > 1 || clock_count > 1 || process->is_misled) return;

    uint64_t safe_ms = process->machine->booted_ms + (uint64_t)process->status.safe_monotonic_ms;
    uint64_t last = MIN(cluster_revision_before(cluster, safe_ms), process->checked_revision);
    uint64_t revision = world_between(last - MIN(last - 1, 10), last), users = cluster->revisions[revision].users;
    struct restored restored =
        restore(volumes.mounted, &inspector, (struct recovery_target){.revision = (store_revision)revision});
    if (!restored.has_state) return;

    if (restored.users == users) PROBE(USERS_RESTORED);
    if (restored.users < users)
        world_fail("users", "revision %" PRIu64 " has the user %" PRIu64 ", who was deleted", revision, restored.users);
}

static void check_new_claim(struct process *process)
{
    struct claim claim = {process->status.safe_timeline, process->status.safe_revision, NULL};
    struct restored restored = restore(volumes.mounted, &inspector, recovery_target_of(&claim));
    for (const struct cluster *cluster = clusters; cluster < clusters + cluster_count; cluster++) {
        if (was_followed(process, cluster) && is_state_of(&restored, cluster)) claim.cluster = cluster;
    }
    process->checked_timeline = claim.timeline;
    process->checked_revision = claim.revision;
    process->checked_cluster = claim.cluster;
    process->has_false_claim = claim.cluster == NULL && !has_aged_out(process, claim);
    if (process->has_false_claim && !process->is_misled) {
        world_fail("safe", "%s reports revision %" PRIu64 " of timeline %" PRIu64 " as safe, but: %s",
                   process->client.name, claim.revision, claim.timeline,
                   restored.has_state ? "it has another cluster's state" : restored.problem);
    }
    if (claim.cluster == NULL) return;

    /* Also check the common case: a restore without a recovery target. */
    bool is_newest_timeline = ledger_of(volumes.mounted)->head.timeline == claim.timeline;
    if (is_newest_timeline && !process->is_misled && !volumes.mounted->is_tampered && world_chance(200)) {
        restored = restore(volumes.mounted, &inspector, (struct recovery_target){.allows_old_users = true});
        bool names_revision = strstr(restored.problem, "they have no intact base backup") != NULL;
        if (restored.revision < claim.revision && !(names_revision && awaits_base_backup(volumes.mounted))) {
            world_fail("safe",
                       "%s reports revision %" PRIu64 " as safe, but the newest state is revision %" PRIu64 ": %s",
                       process->client.name, claim.revision, restored.revision, restored.problem);
        }
    }
    if (clusters[0].users > clusters[0].revisions[1].users && world_chance(300)) check_users(process);
    PROBE(CLAIM_RESTORED);
    if (!process->status.is_writer) PROBE(STANDBY_CLAIM);
    struct ledger *ledger = ledger_of(volumes.mounted);
    ledger->has_lost_boundary &= process->is_misled;
    if (!ledger->has_lost_boundary) record_claim(ledger, claim);
}

static void check_safe_time(const struct process *process)
{
    uint64_t time_ms = process->machine->booted_ms + (uint64_t)process->status.safe_monotonic_ms;
    if (time_ms > world.now_ms) world_fail("honest", "%s reports a safe time in the future", process->client.name);

    const struct cluster *claimed = process->checked_cluster;
    for (const struct cluster *cluster = claimed; cluster < clusters + cluster_count; cluster++) {
        if (!was_followed(process, cluster) || time_ms <= cluster->started_at_ms || time_ms >= cluster->ended_ms)
            continue;

        /* A poll can't distinguish two histories with the same id and revision. Only the next watch can. */
        uint64_t revision = cluster_revision_before(cluster, time_ms);
        if (cluster->id == claimed->id && revision == process->checked_revision) continue;
        if (revision <= process->checked_revision &&
            cluster_shares_revision(cluster, process->checked_cluster, revision))
            continue;
        world_fail("honest",
                   "%s reports all changes up to %" PRIu64 " ms ago with revision %" PRIu64
                   ", which lacks revision %" PRIu64 " of %" PRIu64 " ms ago",
                   process->client.name, world.now_ms - time_ms, process->checked_revision, revision,
                   world.now_ms - cluster->revisions[revision].finished_ms);
    }
}

void oracle_check_status(struct process *process)
{
    const struct archiver_status *status = &process->status;
    uint64_t notice_ms = (NOTICE_INTERVALS + object_count_max) * process->options.interval_ms;
    if (process->is_misled && world.now_ms > process->client.troubled_ms + notice_ms) {
        process->is_misled = false;
        process->checked_revision = 0;
    }
    if (status->safety != BACKUP_REPORT_SAFE) {
        if (process->has_false_claim) PROBE(CLAIM_WITHDRAWN);
        process->has_false_claim = false;
        process->checked_revision = 0;
        return;
    }

    if (status->safe_revision != process->checked_revision || status->safe_timeline != process->checked_timeline) {
        check_new_claim(process);
    }
    if (process->checked_cluster != NULL && !process->is_misled) check_safe_time(process);
}

/* ---- volumes ---- */

static bool has_span_with(const struct archive_spans *spans, const struct claim *claim)
{
    for (const struct archive_span *span = spans->items; span != NULL && span < spans->items + spans->count; span++) {
        if (span->timeline == claim->timeline && span->first_revision <= claim->revision &&
            claim->revision <= span->last_revision) {
            return true;
        }
    }
    return false;
}

static void check_listed_revision(struct volume *volume, uint64_t timeline, uint64_t revision)
{
    struct restored restored =
        restore(volume, &inspector, recovery_target_of(&(struct claim){timeline, revision, NULL}));
    if (restored.has_state) return;
    world_fail("checked", "revision %" PRIu64 " of timeline %" PRIu64 " is listed, but: %s", revision, timeline,
               restored.problem);
}

/* Restores a revision and a time from one span. The time may fail: two chains may cover it, and changes that were read
   after a downtime have no times. */
static void check_some_span(struct volume *volume, const struct archive_spans *spans)
{
    const struct archive_span *span = &spans->items[world_between(0, spans->count - 1)];
    uint64_t last = world_chance(500) ? span->first_revision : span->last_revision;
    check_listed_revision(volume, span->timeline, world_between(span->first_revision, last));
    if (span->from_ms == span->to_ms) return;

    int64_t time_s = (int64_t)(world_between(span->from_ms, span->to_ms) / 1000);
    struct recovery_target target_point = {
        .time_s = time_s, .has_time = true, .timeline = span->timeline, .allows_old_users = true};
    struct restored restored = restore(volume, &inspector, target_point);
    check_time(&restored, time_s);
    if (restored.has_state || strstr(restored.problem, "ambiguous") != NULL ||
        strstr(restored.problem, "but not their times") != NULL) {
        return;
    }
    world_fail("checked", "the time %" PRId64 " s of timeline %" PRIu64 " is listed, but: %s",
               time_s - (int64_t)(WORLD_START_MS / 1000), span->timeline, restored.problem);
}

static void run_archive_check(struct volume *volume)
{
    const struct ledger *ledger = ledger_of(volume);
    struct archive_check check = {0};
    struct archive *archive = oracle_scan(volume);
    if (archive == NULL || archive_check_run(archive, &check) != ERR_OK || check.spans.count == 0) {
        world_fail("last copy", "nothing can be restored from volume %zu any more", volume_index(volume));
    }
    for (size_t i = 0; i < ledger->count; i++) {
        const struct claim *claim = &ledger->claims[i];
        if (has_span_with(&check.spans, claim) || has_span_with(&check.untimed, claim)) continue;
        check_claim(volume, claim);
        world_fail("checked", "revision %" PRIu64 " of timeline %" PRIu64 " isn't listed", claim->revision,
                   claim->timeline);
    }
    if (check.corrupt_count > 0 && !volume->is_tampered && !volume->may_lack_objects) {
        world_fail("checked", "%.*s", (int)check.corruption.size, (const char *)check.corruption.data);
    }
    check_some_span(volume, &check.spans);
    PROBE(ARCHIVE_CHECKED);
    archive_check_free(&check);
    archive_close(archive);
}

/* Retention is most likely to hit the oldest claim of a timeline. */
static void check_volume(struct volume *volume, size_t random_count, bool runs_archive_check)
{
    struct ledger *ledger = ledger_of(volume);
    drop_expired_claims(ledger);
    for (size_t i = 0; i < ledger->count; i++) {
        const struct claim *claim = &ledger->claims[i];
        if (i == 0 || claim[-1].timeline != claim->timeline) check_claim(volume, claim);
    }
    for (size_t i = 0; i < MIN(random_count, ledger->count); i++) {
        check_claim(volume, &ledger->claims[world_between(0, ledger->count - 1)]);
    }
    if (ledger->is_restorable && (runs_archive_check || ledger->count == 0)) run_archive_check(volume);
}

void oracle_check_removals(void)
{
    for (struct volume *volume = volumes.items; volume < volumes.items + volumes.count; volume++) {
        struct ledger *ledger = ledger_of(volume);
        if (ledger->checked_removal_count == volume->removal_count) continue;
        ledger->checked_removal_count = volume->removal_count;
        check_volume(volume, 1, world_chance(250));
    }
}

void oracle_check_all(void)
{
    for (size_t i = 0; i < volumes.count; i++) check_volume(&volumes.items[i], 4, true);
}

/* ---- a restore concurrent with the archivers ---- */

static void restore_some_time(struct volume *volume, struct volume_client *reader)
{
    uint64_t true_ms = world.now_ms - world_intervals_ms(0, world_chance(700) ? 15 : 100);
    int64_t time_s = ((int64_t)true_ms + clock_errors_ms[world_between(0, clock_count - 1)]) / 1000;
    struct restored restored = restore(volume, reader, (struct recovery_target){.time_s = time_s, .has_time = true});
    check_time(&restored, time_s);
}

void oracle_restore_concurrently(void)
{
    struct volume *volume = volumes.mounted;
    struct ledger *ledger = ledger_of(volume);
    struct volume_client reader = {.name = "reader", .is_reader = true};
    drop_expired_claims(ledger);
    if (world_chance(400)) {
        restore_some_time(volume, &reader);
    } else if (ledger->count == 0 || world_chance(200)) {
        uint64_t revision = world_between(0, sites[SITE_PRODUCTION].cluster->revision);
        restore(volume, &reader, (struct recovery_target){.revision = (store_revision)revision});
    } else {
        struct claim claim = ledger->claims[world_between(0, ledger->count - 1)];
        uint64_t corruption_count = ledger->corruption_count;
        world_trace("reader", "restores revision %" PRIu64 " of timeline %" PRIu64, claim.revision, claim.timeline);
        struct restored restored = restore(volume, &reader, recovery_target_of(&claim));
        bool is_excused = reader.failure_count > 0 || reader.blocked_count > READER_PAUSES_MAX ||
                          ledger->corruption_count != corruption_count || !is_inside_keep(&claim);
        if (is_excused || is_state_of(&restored, claim.cluster)) return;
        world_fail("kept", "revision %" PRIu64 " of timeline %" PRIu64 " can't be restored while an archiver runs: %s",
                   claim.revision, claim.timeline, restored.problem);
    }
}
