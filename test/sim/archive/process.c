#include "process.h"

#include <inttypes.h>
#include <stdio.h>

#include "backup/storage/storage.h"
#include "base/mem.h"
#include "world.h"

static uint64_t monotonic_ms(const struct process *process)
{
    return world.now_ms - process->machine->booted_ms;
}

static struct archiver_clocks process_read_clocks(struct archiver_port *port)
{
    const struct process *process = (struct process *)port;
    return (struct archiver_clocks){world.now_ms + (uint64_t)process->machine->clock_error_ms, monotonic_ms(process)};
}

static enum error process_download_snapshot(struct archiver_port *port, uint64_t cluster_id, struct scratch_file *out,
                                            char text[static ERROR_TEXT_BYTES])
{
    struct process *process = (struct process *)port;
    struct site *site = &sites[process->feed_client.site];
    if (!process->client.is_dead) world.block(false);
    if (process->client.is_dead || world.now_ms < site->unreachable_until_ms || site->rejects_snapshots) {
        return error_format(text, ERR_NETWORK, "the cluster is unreachable");
    }
    if (site->cluster->id != cluster_id) return error_format(text, ERR_WRONG_CLUSTER, "it is another cluster");

    struct buffer snapshot = {0};
    cluster_encode_snapshot(site->cluster, &snapshot);
    enum error error = scratch_file_append(out, buffer_bytes(&snapshot), text);
    buffer_free(&snapshot);
    site->snapshot_count++;
    if (volumes.outage_after_download_ms != 0) {
        volumes.outage = ERR_IO;
        volumes.outage_until_ms = world.now_ms + volumes.outage_after_download_ms;
    }
    world.block(false);
    return error;
}

static uint64_t process_random(struct archiver_port *port)
{
    (void)port;
    return random_u64(&world.random);
}

static void process_reset_feed(struct archiver_port *port, enum feed_mode mode, const struct archive_position *position)
{
    struct model_feed_client *feed_client = &((struct process *)port)->feed_client;
    change_feed_reset(&feed_client->feed, mode, position);
    model_feed_client_disconnect(feed_client);
    /* To resume, the archiver must compare the histories again: the cluster may have been replaced. */
    if (mode == FEED_RESUME) feed_client->failed_start_revision = 0;
}

static void process_set_clock_offset(struct archiver_port *port, int64_t offset_ms)
{
    ((struct process *)port)->feed_client.feed.clock_offset_ms = offset_ms;
}

static struct feed_status process_take_feed(struct archiver_port *port, struct buffer *records)
{
    struct process *process = (struct process *)port;
    return change_feed_take(&process->feed_client.feed, records, monotonic_ms(process));
}

static bool process_start_job(struct archiver_port *port, struct archive_job *job)
{
    struct process *process = (struct process *)port;
    if (world_chance(volumes.error_rate)) {
        process->client.troubled_ms = world.now_ms;
        return false;
    }
    process->waiting_jobs[job->kind] = job;
    if (job->kind == JOB_MAINTENANCE) process->maintenance = job;
    return true;
}

static void process_log(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    const struct process *process = CONTAINER_OF(logger, struct process, logger);
    if (process->client.is_dead) return;
    if (strstr(event, "an older one is kept") != NULL) PROBE(CORRUPT_BOUNDARY);
    world_trace(process->client.name, "%s: %s %s", logger_level_name(level), event, fields);
}

struct process *process_start(const char *name, const struct archiver_options *options, const struct machine *machine,
                              enum site_name site)
{
    struct process *process = mem_alloc(sizeof *process);
    *process = (struct process){
        .port = {.read_clocks = process_read_clocks,
                 .download_snapshot = process_download_snapshot,
                 .random = process_random,
                 .reset_feed = process_reset_feed,
                 .set_clock_offset = process_set_clock_offset,
                 .read_feed = process_take_feed,
                 .start_job = process_start_job},
        .logger = {LOGGER_LEVEL_INFO, process_log},
        .options = *options,
        .machine = machine,
        .client.timeline_max = options->new_timeline,
        .feed_client = {.site = site,
                        .feed.limits = {.buffer_bytes = world_chance(300) ? 300 : SIZE_MAX,
                                        .revision_bytes = CLUSTER_REVISION_BYTES_MAX}},
        .started_ms = world.now_ms,
    };
    struct volume_client *client = &process->client;
    snprintf(client->name, sizeof client->name, "%s", name);
    struct archiver_targets targets = {volume_open(NULL, client), volume_open(NULL, client), volume_open(NULL, client)};
    process->archiver = archiver_new(&process->options, targets, &process->port, &process->logger);
    return process;
}

void process_free(struct process *process)
{
    archiver_free(process->archiver);
    model_feed_client_disconnect(&process->feed_client);
    change_feed_free(&process->feed_client.feed);
    mem_free(process);
}

bool process_is_busy(const struct process *process)
{
    return process->is_stepping || process->running_job_count > 0;
}

static bool can_run(struct process *process)
{
    if (world.now_ms < process->paused_until_ms) process->client.troubled_ms = world.now_ms;
    return !process->client.is_dead && world.now_ms >= process->paused_until_ms;
}

static void trace_status(const struct process *process, const struct archiver_status *status)
{
    static const char *const states[] = {
        [ARCHIVER_OPENING] = "opening",
        [ARCHIVER_VERIFYING] = "verifying",
        [ARCHIVER_STANDBY] = "standing by",
        [ARCHIVER_TAKING_OVER] = "taking over",
        [ARCHIVER_NEW_CHAIN] = "starting a chain",
        [ARCHIVER_WRITING] = "writing",
        [ARCHIVER_DIVERGED] = "diverged",
        [ARCHIVER_STOPPED] = "stopped",
        [ARCHIVER_FAILED] = "failed",
    };
    static const char *const safeties[] = {[BACKUP_REPORT_VERIFYING] = "unverified",
                                           [BACKUP_REPORT_SAFE] = "safe",
                                           [BACKUP_REPORT_UNRESTORABLE] = "unsafe"};
    const struct archiver_status *before = &process->status;
    if (status->state == before->state && status->safety == before->safety &&
        status->safe_revision == before->safe_revision) {
        return;
    }
    world_trace(process->client.name, "is %s; %s: timeline %" PRIu64 ", revision %" PRIu64 " %s", states[status->state],
                safeties[status->safety], status->safe_timeline, status->safe_revision, status->problem);
}

static void report_to_cluster(const struct process *process)
{
    const struct archiver_status *status = &process->status;
    bool is_recorded = status->is_writer || status->safety == BACKUP_REPORT_SAFE;
    if (process->feed_client.connected != NULL && is_recorded && status->size_bytes > 0)
        sites[process->feed_client.site].cluster->has_archive = true;
}

bool process_step(struct process *process, bool has_faults)
{
    if (!can_run(process)) return false;
    model_feed_client_tick(&process->feed_client, monotonic_ms(process), has_faults);
    if (process->is_stepping) return false;

    bool knows_record = process->feed_client.feed.status.target_record == TARGET_RECORD_HAS_ARCHIVE;
    process->is_stepping = true;
    const struct archiver_status *status = archiver_step(process->archiver);
    process->is_stepping = false;
    if (process->client.is_dead) return false;

    if (status->is_writer && !process->status.is_writer && process->status.safety == BACKUP_REPORT_SAFE)
        PROBE(TAKEOVER);
    if (knows_record && process->status.state == ARCHIVER_OPENING && status->state == ARCHIVER_NEW_CHAIN)
        world_fail("waits", "%s begins a new archive, although the cluster has a record", process->client.name);
    if (process->status.awaits_archive && archiver_state_verifies(status->state)) PROBE(ARCHIVE_BACK);
    trace_status(process, status);
    world_digest(status->safe_revision << 8 | status->state);
    process->status = *status;
    report_to_cluster(process);
    process->client.is_dead = archiver_state_is_final(status->state);
    return true;
}

void process_run_jobs(struct process *process, bool has_faults)
{
    for (enum job_kind kind = JOB_BASE_BACKUP; kind <= JOB_MAINTENANCE; kind++) {
        struct archive_job *job = process->waiting_jobs[kind];
        if (job == NULL || !can_run(process) || (has_faults && world_chance(400))) continue;

        process->waiting_jobs[kind] = NULL;
        process->running_job_count++;
        archive_job_run(job);
        process->running_job_count--;
    }
}
