#include "scenario.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "oracle.h"
#include "world.h"

#define HOST_COUNT 3u
#define BLOCKED_ACTORS_MAX 3u
#define READER_BLOCK_RATE 50u
/* Only one in this many seeds tests a full catalog, since that takes seconds. */
#define FULL_CATALOG_SEEDS 500u
#define CLOCK_FAULTS_MAX 20u
#define DAY_MS UINT64_C(86400000)
/* Below the longest pause that still counts as uptime. */
#define TICK_MS_MAX 50000u
/* Covers the longest pauses between retries, and the wait for another archiver's heartbeat. */
#define RECOVERY_MS 600000u
#define RECOVERY_INTERVALS 100u
/* While nothing is restorable, a base backup is attempted at least this often. */
#define URGENT_RETRY_MS 10000u

enum fault {
    FAULT_KILL,
    FAULT_PAUSE,
    FAULT_CLOCK,
    FAULT_OPTIONS,
    FAULT_PARTITION,
    FAULT_COMPACTION,
    FAULT_LARGE_CHANGE,
    FAULT_USERS,
    FAULT_RESTORE,
    FAULT_STAGING,
    FAULT_OUTAGE,
    FAULT_FULL,
    FAULT_SWAP,
    FAULT_CORRUPTION,
    FAULT_STRAY,
    FAULT_COUNT
};

/* A host with a supervisor that restarts its archiver. */
struct host {
    struct machine machine;
    enum site_name site;
    struct archiver_options options;
    struct process *process; /* NULL while none runs */
    uint64_t start_at_ms;
    unsigned start_count;
};

static struct host hosts[HOST_COUNT];

static struct {
    enum fault faults[FAULT_COUNT]; /* those that this seed has enabled */
    size_t fault_count;
    bool has_faults;
    bool reuses_ids; /* restored clusters may keep their id, as in etcd */
    bool has_wrong_clocks;
    unsigned write_rate, block_rate; /* probability per tick and per call, in thousandths */
    uint64_t fault_at_ms, restore_at_ms, idle_until_ms, full_until_ms;
    unsigned blocked_count, clock_fault_count;
    bool is_restoring;
} run;

/* ---- operators ---- */

static void set_keep(struct archiver_options *options, uint64_t keep_ms)
{
    options->retention.spans[0] = (struct retention_span){keep_ms / 1000, 1000};
    options->retention.spans[1] = (struct retention_span){3, keep_ms};
}

static void choose_options(struct archiver_options *options)
{
    options->location = WORLD_LOCATION;
    options->interval_ms = world.interval_ms * (world_chance(150) ? 2 : 1);
    options->copy_interval_ms = world_intervals_ms(4, 25);
    options->merge_file_count = (uint32_t)world_between(2, 12);
    options->retention.span_count = world_chance(250) ? 2 : 1;
    set_keep(options, world_intervals_ms(5, 40));
}

static void set_clock(struct host *host)
{
    static const uint64_t scales_ms[] = {1500, 12000, 60000, 400000, DAY_MS, 3650 * DAY_MS};
    if (run.clock_fault_count++ >= CLOCK_FAULTS_MAX) return;
    int64_t error_ms = (int64_t)world_between(0, scales_ms[world_between(0, ARRAY_COUNT(scales_ms) - 1)]);
    host->machine.clock_error_ms = world_chance(300) ? 0 : world_chance(500) ? error_ms : -error_ms;
    oracle_note_clock(host->machine.clock_error_ms);
    world_trace("fault", "the clock of host %td is off by %" PRId64 " ms", host - hosts, host->machine.clock_error_ms);
}

static void start_archiver(struct host *host)
{
    const struct archiver_options *options = &host->options;
    char name[16];
    snprintf(name, sizeof name, "archiver%u.%u", (unsigned)(host - hosts) % HOST_COUNT, ++host->start_count % 10000);
    if (world_chance(300)) host->machine.booted_ms = world.now_ms - world_between(1, 30000);
    if (run.has_faults && run.has_wrong_clocks && world_chance(300)) set_clock(host);
    if (options->retention.released_timeline != 0) PROBE(TIMELINE_RELEASED);

    world_trace(name,
                "starts at site %d: --interval=%" PRIu64 "ms --keep=%" PRIu64 "s --new-timeline=%" PRIu64
                " --expire-timeline=%" PRIu64 ", a copy every %" PRIu64 " ms, merges %" PRIu32 " files",
                host->site, options->interval_ms, options->retention.spans[0].count, options->new_timeline,
                options->retention.released_timeline, options->copy_interval_ms, options->merge_file_count);
    oracle_note_options(options);
    host->process = process_start(name, options, &host->machine, host->site);
}

static void mount_volume(struct volume *volume)
{
    world_trace("fault", "volume %zu is mounted", volume_index(volume));
    volumes.mounted = volume;
    for (struct host *host = hosts; host < hosts + HOST_COUNT; host++) {
        if (host->process != NULL) oracle_note_misled(host->process);
    }
}

/* Acts as an operator who follows the advice in a failed archiver's error message. While faults are active, the
   operator may also do nothing. */
static void follow_advice(struct host *host, const char *problem)
{
    const char *flag = strstr(problem, "--new-timeline=");
    if (strstr(problem, "restored or wiped") != NULL) PROBE(SAME_ID_REJECTED);
    if (strstr(problem, "endpoints are cluster") != NULL) PROBE(CLUSTER_REJECTED);
    if (strstr(problem, error_text(ERR_NO_PERMISSION)) != NULL) PROBE(PERMANENT_ERROR);
    if (run.has_faults && world_chance(host->site == SITE_PRODUCTION ? 300 : 700)) return;

    if (flag != NULL) host->options.new_timeline = strtoull(strchr(flag, '=') + 1, NULL, 10);
    if (strstr(problem, "--expire-timeline") != NULL) host->options.retention.released_timeline = 0;
    bool is_lost = strstr(problem, "no intact change file") != NULL || strstr(problem, "another archive than") != NULL;
    if (is_lost && volumes.mounted->is_tampered && run.blocked_count == 0 &&
        volumes.count < VOLUMES_MAX - run.has_faults)
        mount_volume(volume_new(NULL));
}

static void delay_start(struct host *host, uint64_t delay_ms)
{
    host->start_at_ms = MAX(host->start_at_ms, world.now_ms + delay_ms);
}

/* Acts as an operator who gives up on the archive that an archiver is waiting for. */
static void start_new_archive(struct host *host)
{
    const char *problem = host->process->status.problem;
    if (strstr(problem, "archive forget") != NULL) {
        PROBE(ARCHIVE_FORGOTTEN);
        sites[host->site].cluster->has_archive = false;
    } else if (strstr(problem, "restart the archiver") != NULL) {
        host->process->client.is_dead = true;
    }
}

static void supervise(struct host *host)
{
    struct process *process = host->process;
    if (process != NULL && process->status.awaits_archive && world_chance(run.has_faults ? 30 : 300))
        start_new_archive(host);
    if (process != NULL && process->client.is_dead && !process_is_busy(process)) {
        if (process->status.state == ARCHIVER_FAILED) follow_advice(host, process->status.problem);
        process_free(process);
        host->process = NULL;
        delay_start(host, world_intervals_ms(0, 4));
    }
    if (host->process == NULL && world.now_ms >= host->start_at_ms) start_archiver(host);
}

static void kill_archiver(struct host *host)
{
    if (host->process == NULL) return;
    world_trace("fault", "%s is killed", host->process->client.name);
    host->process->client.is_dead = true;
}

/* ---- faults ---- */

static uint64_t fault_duration_ms(void)
{
    return world_intervals_ms(0, world_chance(700) ? 8 : 60);
}

/* A downtime of all archivers is cheap to simulate, so it may be long. */
static void stop_archivers(struct host *host)
{
    if (world_chance(100) && run.blocked_count == 0) {
        for (size_t i = 0; i < HOST_COUNT; i++) kill_archiver(&hosts[i]);
        world.now_ms += world_between(0, world_chance(500) ? 900000 : 30 * DAY_MS);
    } else if (world_chance(300) && host->process != NULL) {
        world_trace("fault", "%s receives a stop signal", host->process->client.name);
        archiver_stop(host->process->archiver);
    } else {
        kill_archiver(host);
        delay_start(host, fault_duration_ms());
    }
}

static void change_options(struct host *host)
{
    struct archive *archive = oracle_scan(volumes.mounted);
    uint64_t timeline = archive != NULL ? archive->newest.timeline : 0;
    archive_close(archive);

    kill_archiver(host);
    if (world_chance(500)) choose_options(&host->options);
    if (world_chance(300)) host->options.new_timeline = world_between(0, timeline + 2);
    if (timeline > 1 && world_chance(500)) host->options.retention.released_timeline = world_between(1, timeline);
}

static void restore_cluster(enum site_name site)
{
    const struct cluster *source = sites[SITE_PRODUCTION].cluster;
    if (cluster_count == CLUSTERS_MAX) return;
    uint64_t lost_max = world_chance(500) ? 3 : 50, lost = world_between(0, MIN(source->revision - 1, lost_max));
    uint64_t id = run.reuses_ids && world_chance(700) ? source->id : random_u64(&world.random) | 1;
    cluster_start(site, id, world_chance(200) ? NULL : source, source->revision - lost);

    sites[site].unreachable_until_ms = world.now_ms + (world_chance(500) ? 0 : world_intervals_ms(0, 3));
    for (uint64_t count = world_chance(500) ? world_between(0, 2 * lost) : 0; count > 0; count--) {
        cluster_write(sites[site].cluster, run.reuses_ids);
    }
    if (site == SITE_STAGING) hosts[HOST_COUNT - 1].start_at_ms = world.now_ms;
}

/* A bucket can't be pinned, so it is replaced only between the calls of its clients. */
static void swap_volume(void)
{
    if (volumes.is_bucket && run.blocked_count > 0) return;
    if (volumes.count < VOLUMES_MAX - 2 && world_chance(volumes.count == 1 ? 1000 : 400)) {
        struct volume *source = world_chance(600) ? volumes.mounted : NULL;
        struct volume *volume = volume_new(source);
        if (source != NULL) oracle_note_clone(source, volume);
        world_trace("fault", "volume %zu is made %s", volume_index(volume), source != NULL ? "as a snapshot" : "empty");
        if (source == NULL) mount_volume(volume);
    } else {
        mount_volume(&volumes.items[world_between(0, volumes.count - 1)]);
    }
}

static bool may_be_boundary(const struct stored_object *object)
{
    for (const struct host *host = hosts; host < hosts + HOST_COUNT; host++) {
        const struct archive_job *job = host->process != NULL ? host->process->maintenance : NULL;
        if (job != NULL && job->maintenance.boundary >= object->object.first) return true;
    }
    return false;
}

static void corruption_volume(void)
{
    struct volume *volume = volumes.mounted;
    if (volume->count == 0) return;
    size_t index = world_between(0, volume->count - 1);
    for (unsigned tries = world_chance(400) ? 20 : 0; tries > 0; tries--) {
        if (volume->objects[index]->object.kind != OBJECT_BASE_BACKUP) index = world_between(0, volume->count - 1);
    }
    struct stored_object *object = volume->objects[index];
    bool may_be_relied_on = (object->object.kind == OBJECT_MERGED && run.blocked_count > 0) ||
                            (object->object.kind == OBJECT_BASE_BACKUP && may_be_boundary(object));
    const struct volume *other = &volumes.items[world_between(0, volumes.count - 1)];

    if (other != volume && other->count > 0 && world_chance(200)) {
        const struct stored_object *foreign = other->objects[world_between(0, other->count - 1)];
        world_trace("fault", "%s is copied from volume %zu", foreign->name, volume_index(other));
        volume_put(volume, foreign->name, buffer_bytes(&foreign->content));
        may_be_relied_on = true;
    } else if (world_chance(50) && run.blocked_count == 0) {
        world_trace("fault", "the volume is emptied");
        while (volume->count > 0) volume_delete(volume, volume->count - 1);
    } else if (world_chance(400)) {
        world_trace("fault", "%s is deleted", object->name);
        volume_delete(volume, index);
    } else {
        world_trace("fault", "%s is corrupted", object->name);
        volume_corrupt(volume, object);
    }
    volume->is_tampered = true;
    oracle_note_corruption(volume, may_be_relied_on);
    for (struct host *host = hosts; host < hosts + HOST_COUNT; host++) {
        if (host->process != NULL) oracle_note_misled(host->process);
    }
}

/* A stray object must be harmless, so no invariant is relaxed. */
static void add_stray_object(void)
{
    struct volume *volume = volumes.mounted;
    uint64_t newest = 1;
    for (size_t i = 0; i < volume->count; i++) {
        const struct stored_object *object = volume->objects[i];
        if (object->object.kind == OBJECT_CHANGES && object->content.size > 16) newest = object->object.first;
    }
    uint64_t number = world_chance(200) ? world_between(1, ARCHIVE_NUMBER_MAX - 20)
                                        : world_between(newest - MIN(newest - 1, 15), newest + 15);
    struct archive_object stray =
        archive_object_of((enum object_kind)world_between(OBJECT_CHANGES, OBJECT_MERGED), number);
    if (stray.kind == OBJECT_MERGED) stray.last += world_between(0, 20);
    if (stray.kind == OBJECT_BASE_BACKUP) stray.backup_id = random_u64(&world.random);

    char name[TARGET_NAME_BYTES];
    world_trace("fault", "a stray %s appears", archive_object_name(stray, name));
    volume_put(volume, name, bytes_of_string(world_chance(500) ? "" : "garbage"));
    volume->is_tampered = true;
}

static void inject_fault(enum fault fault)
{
    struct host *host = &hosts[world_between(0, HOST_COUNT - 1)];
    if (host->process == NULL && host->start_at_ms == WORLD_NEVER) host = &hosts[0];
    struct site *site = &sites[host->site];
    switch (fault) {
    case FAULT_KILL:
        stop_archivers(host);
        break;
    case FAULT_PAUSE:
        if (host->process == NULL) break;
        world_trace("fault", "%s is paused", host->process->client.name);
        host->process->paused_until_ms = world.now_ms + fault_duration_ms();
        break;
    case FAULT_CLOCK:
        set_clock(host);
        break;
    case FAULT_OPTIONS:
        change_options(host);
        break;
    case FAULT_PARTITION:
        world_trace("fault", "site %d is unreachable", host->site);
        site->unreachable_until_ms = world.now_ms + fault_duration_ms();
        break;
    case FAULT_COMPACTION:
        /* After a compaction, two histories with the same id are indistinguishable (change_feed.h). */
        if (run.reuses_ids) break;
        for (uint64_t count = world_between(0, 3); count > 0; count--) cluster_write(site->cluster, false);
        site->cluster->compacted = site->cluster->revision;
        world_trace("fault", "site %d compacts revision %" PRIu64, host->site, site->cluster->compacted);
        break;
    case FAULT_LARGE_CHANGE:
        /* Like a compaction, it leaves a gap, across which histories can't be compared. */
        if (run.reuses_ids) break;
        cluster_write_large(site->cluster);
        world_trace("fault", "revision %" PRIu64 " of site %d is too large", site->cluster->revision, host->site);
        break;
    case FAULT_USERS:
        site->cluster->users += 2;
        break;
    case FAULT_RESTORE:
    case FAULT_STAGING:
        if (world_chance(500)) restore_cluster(fault == FAULT_RESTORE ? SITE_PRODUCTION : SITE_STAGING);
        break;
    case FAULT_OUTAGE:
        volumes.outage = world_chance(300) ? ERR_NO_PERMISSION : ERR_IO;
        volumes.outage_until_ms = world.now_ms + fault_duration_ms();
        world_trace("fault", "the target fails: %s", error_text(volumes.outage));
        break;
    case FAULT_FULL:
        world_trace("fault", "the target is almost full");
        volumes.mounted->capacity_bytes = volumes.mounted->used_bytes + world_between(0, 2000);
        run.full_until_ms = world.now_ms + 2 * fault_duration_ms();
        break;
    case FAULT_SWAP:
        swap_volume();
        break;
    case FAULT_CORRUPTION:
        corruption_volume();
        break;
    case FAULT_STRAY:
        add_stray_object();
        break;
    case FAULT_COUNT:
        break;
    }
}

/* ---- time ---- */

static void write_to_clusters(void)
{
    if (run.has_faults && world_chance(2)) run.idle_until_ms = world.now_ms + fault_duration_ms();
    for (struct site *site = sites; site < sites + SITE_COUNT && world.now_ms >= run.idle_until_ms; site++) {
        if (site->cluster != NULL && world_chance(run.write_rate)) cluster_write(site->cluster, run.reuses_ids);
    }
}

/* Advances time, and runs each actor that isn't blocked. */
static void tick(void)
{
    uint64_t tick_ms = world_between(1, MIN(world.interval_ms * 2 / 5, TICK_MS_MAX));
    world.now_ms += tick_ms;
    world.result->simulated_ms += tick_ms;
    write_to_clusters();
    volume_land_late_writes();
    if (run.full_until_ms != 0 && world.now_ms >= run.full_until_ms) {
        for (size_t i = 0; i < volumes.count; i++) volumes.items[i].capacity_bytes = UINT64_MAX;
        run.full_until_ms = 0;
    }
    if (run.has_faults && run.fault_count > 0 && world.now_ms >= run.fault_at_ms) {
        inject_fault(run.faults[world_between(0, run.fault_count - 1)]);
        run.fault_at_ms = world.now_ms + world_intervals_ms(0, world_chance(400) ? 2 : 20);
    }

    for (uint64_t i = 0, first = world_between(0, HOST_COUNT - 1); i < HOST_COUNT; i++) {
        struct host *host = &hosts[(first + i) % HOST_COUNT];
        supervise(host);
        struct process *process = host->process;
        if (process == NULL) continue;
        if (process_step(process, run.has_faults)) oracle_check_status(process);
        process_run_jobs(process, run.has_faults);
        oracle_check_removals();
    }

    if (run.has_faults && !run.is_restoring && world.now_ms >= run.restore_at_ms) {
        run.is_restoring = true;
        oracle_restore_concurrently();
        run.is_restoring = false;
        run.restore_at_ms = world.now_ms + world_intervals_ms(0, 8);
    }
}

static uint64_t block_actor(bool is_reader)
{
    unsigned rate = is_reader ? READER_BLOCK_RATE : run.block_rate;
    if (!run.has_faults || run.blocked_count == BLOCKED_ACTORS_MAX || !world_chance(rate)) return 0;

    uint64_t started_at_ms = world.now_ms,
             until_ms = started_at_ms + (world_chance(is_reader ? 200 : 700) ? 1 : fault_duration_ms() / 2);
    if (world_chance(100)) run.fault_at_ms = 0;
    world_trace("", "a call blocks");
    run.blocked_count++;
    while (world.now_ms < until_ms) tick();
    run.blocked_count--;
    world_trace("", "the call that blocked at %.3f continues", (double)(started_at_ms - WORLD_START_MS) / 1000);
    return world.now_ms - started_at_ms;
}

static void run_for(uint64_t duration_ms)
{
    for (uint64_t until_ms = world.now_ms + duration_ms; world.now_ms < until_ms;) tick();
}

/* ---- after the faults ---- */

static uint64_t recovery_deadline_ms(void)
{
    return world.now_ms + RECOVERY_MS + RECOVERY_INTERVALS * world.interval_ms;
}

static void end_faults(void)
{
    world_trace("", "the faults end");
    run.has_faults = false;
    run.idle_until_ms = volumes.outage_until_ms = volumes.error_rate = volumes.lie_rate = 0;
    run.full_until_ms = world.now_ms;
    sites[SITE_PRODUCTION].unreachable_until_ms = 0;
    for (struct host *host = hosts; host < hosts + HOST_COUNT; host++) {
        if (host->process != NULL) host->process->paused_until_ms = 0;
        if (host->site == SITE_PRODUCTION) continue;
        kill_archiver(host);
        host->start_at_ms = WORLD_NEVER;
    }
    hosts[0].start_at_ms = 0;
}

static bool is_safe(uint64_t revision)
{
    for (const struct host *host = hosts; host < hosts + HOST_COUNT; host++) {
        const struct process *process = host->process;
        if (process != NULL && !process->client.is_dead && process->status.safety == BACKUP_REPORT_SAFE &&
            process->checked_cluster == sites[SITE_PRODUCTION].cluster && process->checked_revision >= revision) {
            return oracle_restores_newest(process->checked_cluster, revision);
        }
    }
    return false;
}

static void expect_recovery(const char *situation)
{
    struct cluster *cluster = sites[SITE_PRODUCTION].cluster;
    cluster_write(cluster, true);
    for (uint64_t revision = cluster->revision, deadline_ms = recovery_deadline_ms(); !is_safe(revision); tick()) {
        if (world.now_ms > deadline_ms)
            world_fail("recovers", "revision %" PRIu64 " isn't safe %s", revision, situation);
    }
}

/* Returns the name of an object that should have been removed, or NULL. Change files up to `number` are old. */
static const char *find_leftover(uint64_t number, uint64_t timeline_from)
{
    const struct volume *volume = volumes.mounted;
    for (size_t i = 0; i < volume->count; i++) {
        const struct stored_object *stored = volume->objects[i];
        struct archive_object object = stored->object;
        bool has_changes = (object.kind == OBJECT_CHANGES || object.kind == OBJECT_MERGED) && stored->content.size > 0;
        if (has_changes && object.first >= timeline_from && object.last < number) return stored->name;
        if (object.kind == OBJECT_CHANGES && !volume->is_tampered && object.first < number) return stored->name;
    }
    return NULL;
}

static void expect_expiry(void)
{
    struct archive *archive = oracle_scan(volumes.mounted);
    uint64_t number = archive->newest.number, timeline_from = 0;
    for (size_t i = 0; i < archive->catalog.count; i++) {
        const struct base_backup *backup = &archive->catalog.backups[i];
        if (backup->timeline != archive->newest.timeline) timeline_from = backup->kept_to + 1;
    }
    archive_close(archive);

    const char *name;
    for (uint64_t deadline_ms = recovery_deadline_ms() + 100 * world.interval_ms;
         (name = find_leftover(number, timeline_from)) != NULL; run_for(world.interval_ms)) {
        if (world.now_ms > deadline_ms) world_fail("settles", "%s is neither expired nor merged", name);
    }
    PROBE(SETTLED);
}

static void restart_all(uint64_t copy_interval_ms, uint64_t keep_ms)
{
    for (struct host *host = hosts; host < hosts + HOST_COUNT; host++) {
        kill_archiver(host);
        host->options.copy_interval_ms = copy_interval_ms;
        host->options.retention.span_count = 1;
        set_keep(&host->options, keep_ms);
    }
}

static void expect_lower_keep_to_free_space(void)
{
    restart_all(5 * world.interval_ms, 1000 * world.interval_ms);
    expect_recovery("after a restart");
    run_for(30 * world.interval_ms);

    world_trace("fault", "the target is permanently full");
    volumes.mounted->capacity_bytes = volumes.mounted->used_bytes;
    run_for(world_intervals_ms(0, 10));
    restart_all(5 * world.interval_ms, 5 * world.interval_ms);
    expect_recovery("on a full target with a lower --keep");
    PROBE(FULL_TARGET_FREED);
}

/* No scheduled base backup masks the corruption here. */
static void expect_repair(void)
{
    restart_all(10000 * world.interval_ms, 10000 * world.interval_ms);
    expect_recovery("after a restart");
    run_for(world_intervals_ms(0, 30));
    for (uint64_t count = world_between(1, 4); count > 0; count--) corruption_volume();
    expect_recovery("after the target was corrupted");
}

/* Leaves one archiver that has no base backup for the newest changes, and that the cluster gives no snapshot. */
static void lose_base_backup(void)
{
    struct site *site = &sites[SITE_PRODUCTION];
    hosts[1].start_at_ms = WORLD_NEVER;
    restart_all(10000 * world.interval_ms, 10000 * world.interval_ms);
    expect_recovery("after a restart");

    site->rejects_snapshots = true;
    cluster_write_large(site->cluster);
    run_for(world_between(5000, 150000));
}

static void expect_prompt_base_backup(void)
{
    struct site *site = &sites[SITE_PRODUCTION];
    lose_base_backup();
    site->rejects_snapshots = false;
    uint64_t snapshot_count = site->snapshot_count;
    volumes.outage_after_download_ms = world_between(1, 60000);
    run_for(URGENT_RETRY_MS + 2 * world.interval_ms);
    if (site->snapshot_count == snapshot_count)
        world_fail("recovers", "nothing is restorable, but no base backup is attempted");
    PROBE(PROMPT_RETRY);

    volumes.outage_after_download_ms = 0;
    expect_recovery("after the target failed at the end of a download");
    if (site->snapshot_count > snapshot_count + 1)
        world_fail("harmless", "a complete download was discarded, because the target failed");
    PROBE(DOWNLOAD_KEPT);
}

/* ---- a full catalog ---- */

static void put_encoded(const char *name, struct buffer *content)
{
    volume_put(volumes.mounted, name, buffer_bytes(content));
    buffer_free(content);
}

/* Taking thousands of base backups would need minutes. So timeline 1 has only their catalog entries, and timeline 2 has
   just started. */
static void forge_almost_full_catalog(void)
{
    struct catalog catalog = {0};
    while (catalog.count < CATALOG_BACKUPS_MAX - 2) {
        catalog_add(&catalog, &(struct base_backup){
                                  .chain = 1, .first_file = catalog.count + 1, .timeline = 1, .plain_bytes = 1});
    }
    struct change_header head = {
        .number = CATALOG_BACKUPS_MAX,
        .chain = CATALOG_BACKUPS_MAX,
        .cause = CHAIN_OTHER_CLUSTER,
        .is_last = true,
        .revision_before = clusters[0].revision,
        .position = {.cluster_id = clusters[0].id, .revision = clusters[0].revision, .cutoff_ms = world.now_ms},
        .archive_id = 1,
        .timeline = 2,
    };
    struct buffer content = {0}, encoded = {0};
    char name[TARGET_NAME_BYTES];
    change_file_encode(&head, &catalog, bytes_of("", 0), &content);
    change_pack_encode(buffer_bytes(&content), &encoded);
    put_encoded(archive_object_name(archive_object_of(OBJECT_CHANGES, head.number), name), &encoded);
    archive_marker_encode(&(struct archive_marker){.archive_id = head.archive_id}, &encoded);
    put_encoded(ARCHIVE_ID_NAME, &encoded);
    volumes.mounted->is_tampered = true;
    buffer_free(&content);
    catalog_free(&catalog);
}

static void run_with_full_catalog(void)
{
    struct host *host = &hosts[0];
    end_faults();
    forge_almost_full_catalog();
    hosts[1].start_at_ms = WORLD_NEVER;
    host->options.interval_ms = world.interval_ms;
    restart_all(world.interval_ms, 20 * world.interval_ms);
    expect_recovery("with an almost full catalog");
    for (uint64_t deadline_ms = recovery_deadline_ms(); !strstr(host->process->status.problem, "catalog is full");
         tick()) {
        if (world.now_ms > deadline_ms) world_fail("recovers", "the archiver doesn't report that the catalog is full");
    }
    expect_recovery("with a full catalog");
    oracle_check_all();

    /* A clock step starts a new chain, which needs a base backup. */
    host->machine.clock_error_ms = (int64_t)DAY_MS;
    oracle_note_clock(host->machine.clock_error_ms);
    run_for(world_intervals_ms(0, 3));
    host->options.retention.released_timeline = 1;
    restart_all(world.interval_ms, 5 * world.interval_ms);
    expect_recovery("after a full catalog's old timeline was released");
    PROBE(FULL_CATALOG);
}

/* ---- a run ---- */

static void set_up(void)
{
    static const uint64_t intervals_ms[] = {1000, 1000, 1000, 1000, 1000, 1000, 2000, 10000, 60000, 900000};
    static const unsigned write_rates[] = {30, 150, 600}, block_rates[] = {0, 5, 15, 40, 80};
    world.now_ms = WORLD_START_MS;
    world.interval_ms = intervals_ms[world_between(0, ARRAY_COUNT(intervals_ms) - 1)];
    world.block = block_actor;
    run.write_rate = write_rates[world_between(0, ARRAY_COUNT(write_rates) - 1)];
    run.block_rate = block_rates[world_between(0, ARRAY_COUNT(block_rates) - 1)];
    run.reuses_ids = world_chance(300);
    run.has_faults = true;
    unsigned fault_rate = world_chance(500) ? 200 : 450;
    for (enum fault fault = 0; fault < FAULT_COUNT; fault++) {
        if (!world_chance(fault_rate)) continue;
        run.faults[run.fault_count++] = fault;
        run.has_wrong_clocks |= fault == FAULT_CLOCK;
    }

    sites[SITE_PRODUCTION].ignores_fragments = world_chance(200);
    volumes.is_bucket = world_chance(300);
    volumes.error_rate = world_chance(400) ? (unsigned)world_between(1, 20) : 0;
    volumes.lie_rate = world_chance(200) ? (unsigned)world_between(5, 50) : 0;
    volumes.on_create = oracle_note_create;
    volumes.mounted = volume_new(NULL);

    cluster_start(SITE_PRODUCTION, random_u64(&world.random) | 1, NULL, 1);
    for (uint64_t count = world_between(0, 3); count > 0; count--) cluster_write(&clusters[0], run.reuses_ids);

    choose_options(&hosts[0].options);
    for (struct host *host = hosts; host < hosts + HOST_COUNT; host++) {
        host->options = hosts[0].options;
        host->machine.booted_ms = world.now_ms - world_between(1, 100 * DAY_MS);
    }
    hosts[1].start_at_ms =
        world_chance(600) ? world.now_ms + (world_chance(300) ? 0 : fault_duration_ms()) : WORLD_NEVER;
    hosts[2].start_at_ms = WORLD_NEVER;
    hosts[2].site = SITE_STAGING;
}

static void run_with_faults(void)
{
    run_for(world_intervals_ms(40, 160));
    oracle_check_all();

    end_faults();
    expect_recovery("after the faults");
    if (world_chance(300)) expect_expiry();
    if (world_chance(150) && !volumes.mounted->is_tampered) {
        expect_lower_keep_to_free_space();
    } else if (world_chance(250) && volumes.count < VOLUMES_MAX) {
        expect_repair();
    } else if (world_chance(200) && world.interval_ms <= 2000 && !run.reuses_ids && !volumes.mounted->is_tampered) {
        expect_prompt_base_backup();
    }
}

void scenario_run(void)
{
    set_up();
    if (world.seed % FULL_CATALOG_SEEDS == 0) {
        run_with_full_catalog();
    } else {
        run_with_faults();
    }
    oracle_check_all();

    if (world.result->simulated_ms > DAY_MS) PROBE(DAYS);
    for (struct host *host = hosts; host < hosts + HOST_COUNT; host++) {
        if (host->process != NULL) process_free(host->process);
    }
    oracle_free();
    volume_free_all();
    cluster_free_all();
}
