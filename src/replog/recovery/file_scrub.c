#include "replog/recovery/file_scrub.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/timer.h"
#include "replog/log/wal_format.h"

_Static_assert(SCRUB_READ_BYTES % WAL_BATCH_ALIGNMENT == 0, "a read ends at a batch boundary");
_Static_assert(SCRUB_READ_BYTES >= SLOT_COUNT * SLOT_BYTES, "a two-slot file fits in one read");

/* A disk job that reads and verifies one buffer of one file. */
struct scrub_job {
    struct disk_job job;
    bool active;
    /* Used by the writer thread while the job runs: */
    enum corrupt_file file;
    char *path;
    uint64_t offset;
    size_t bytes;
    uint8_t *data; /* SCRUB_READ_BYTES, aligned */
    size_t got;
    /* For a two-slot file, the expected values: */
    uint32_t magic, version;
    uint64_t generation_min;
    /* For a WAL segment: */
    struct wal_scrub verify;
    bool last; /* this is the file's last buffer */
    /* For a snapshot: */
    struct snapshot_reader *reader;
    uint64_t total;
    /* The result: */
    enum error error; /* ERR_CORRUPT_FILE, detailed below, or an error from opening or reading the file */
    unsigned bad_slot;
    uint64_t bad_offset;
    char text[ERROR_TEXT_BYTES];
};

struct scrub {
    struct scrub_config config;
    struct scrub_handler handler;
    void *user;
    bool started, stopped;
    time_ns now;
    struct timer next_read, next_pass;
    bool running;
    time_ns began;

    enum corrupt_file file; /* the file that the pass is checking */
    uint64_t segment;       /* the current segment number; 0 before the first */
    struct wal_segment_view view;
    uint64_t epoch; /* the epoch (file number) of the snapshot being read; 0 if none */
    uint64_t offset;

    bool suspected; /* an on-demand snapshot scrub was requested */
    bool checking;  /* an on-demand snapshot scrub is in progress */
    struct timer next_on_demand;

    struct scrub_job job;
    uint64_t passes, bytes;
    time_ns last_pass;
};

struct scrub *scrub_new(const struct scrub_config *config, const struct scrub_handler *handler, void *user)
{
    struct scrub *scrub = mem_alloc_zero(sizeof *scrub);
    scrub->config = *config;
    scrub->handler = *handler;
    scrub->user = user;
    return scrub;
}

void scrub_free(struct scrub *scrub)
{
    if (scrub == NULL) return;
    mem_free(scrub->job.path);
    mem_free(scrub->job.data);
    if (scrub->job.reader != NULL) snapshot_reader_free(scrub->job.reader);
    mem_free(scrub);
}

/* ---- On the writer thread ---- */

static enum error record_scrub_failure(struct scrub_job *job, uint64_t offset, const char *what)
{
    job->bad_offset = offset;
    disk_text_copy(job->text, what);
    return ERR_CORRUPT_FILE;
}

static enum error scrub_slots(struct scrub_job *job)
{
    struct slot_content content;
    char corruption[SLOT_CORRUPTION_BYTES] = "";
    struct bytes file = bytes_of(job->data, job->got);
    enum error error = slot_choose(job->magic, job->version, file, &content, corruption);
    if (error == ERR_BAD_VERSION) return ERR_OK; /* another format version isn't corruption */
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        if (error == ERR_OK && content.slot_good[slot]) continue;
        job->bad_slot = slot;
        return record_scrub_failure(job, slot * SLOT_BYTES, error == ERR_NO_FILE ? "both slots are empty" : corruption);
    }
    if (content.generation < job->generation_min) {
        job->bad_slot = 0;
        return record_scrub_failure(job, 0, "both slots are older than the last save");
    }
    if (memcmp(job->data, job->data + SLOT_BYTES, SLOT_BYTES) == 0) return ERR_OK;
    job->bad_slot = (size_t)(content.payload.data - job->data) < SLOT_BYTES ? 1 : 0;
    return record_scrub_failure(job, job->bad_slot * SLOT_BYTES, "the slot is older than the other one");
}

static enum error scrub_segment(struct scrub_job *job)
{
    uint64_t offset;
    if (job->got < job->bytes) return record_scrub_failure(job, job->offset + job->got, "unexpected end of file");
    enum error error = wal_scrub_feed(&job->verify, job->data, job->bytes, &offset);
    if (error == ERR_OK && job->last) error = wal_scrub_end(&job->verify, &offset);
    return error == ERR_OK ? ERR_OK : record_scrub_failure(job, offset, "the block failed verification");
}

static enum error scrub_snapshot(struct scrub_job *job)
{
    struct snapshot_chunk chunk;
    snapshot_reader_feed(job->reader, bytes_of(job->data, job->got));
    enum error error;
    do {
        error = snapshot_reader_next(job->reader, &chunk);
    } while (error == ERR_OK);
    if (error == ERR_CORRUPT_FILE) {
        return record_scrub_failure(job, snapshot_reader_offset(job->reader), snapshot_reader_corruption(job->reader));
    }
    if (error != ERR_NOT_READY) return ERR_OK; /* another format version isn't corruption */
    if (job->got < job->bytes) return record_scrub_failure(job, job->offset + job->got, "unexpected end of file");
    if (job->last && !snapshot_reader_complete(job->reader))
        return record_scrub_failure(job, job->total, "the end chunk is missing");
    return ERR_OK;
}

static void scrub_job_run(struct disk_job *disk_job, struct disk *disk)
{
    struct scrub_job *job = CONTAINER_OF(disk_job, struct scrub_job, job);
    struct disk_file *file;
    job->got = 0;
    job->error = disk_open(disk, job->path, DISK_READ | DISK_UNCACHED, &file);
    if (job->error != ERR_OK) {
        disk_text_copy(job->text, disk->error_text);
        return;
    }
    struct disk_unreadable unreadable = {0};
    size_t size = (job->bytes + DISK_ALIGNMENT - 1) / DISK_ALIGNMENT * DISK_ALIGNMENT;
    job->error = disk_read_tolerant(disk, file, job->offset, job->data, size, &job->got, &unreadable);
    disk_close(disk, file);
    if (job->error != ERR_OK) {
        disk_text_copy(job->text, disk->error_text);
        return;
    }
    if (job->got > job->bytes) job->got = job->bytes; /* the file may be longer than the part in use */
    switch (job->file) {
    case CORRUPT_LOG:
        job->error = scrub_segment(job);
        break;
    case CORRUPT_SNAPSHOT:
        job->error = scrub_snapshot(job);
        break;
    default:
        job->error = scrub_slots(job);
        break;
    }
    if (job->error != ERR_OK && unreadable.bytes > 0) disk_text_copy(job->text, unreadable.text);
}

/* ---- Advancing a pass ---- */

static void scrub_job_done(struct disk_job *disk_job);

static void submit_scrub_job(struct scrub *scrub, enum corrupt_file file, char *path, uint64_t offset, uint64_t left)
{
    struct scrub_job *job = &scrub->job;
    CHECK(!job->active && !scrub->stopped && left > 0);
    if (job->data == NULL) job->data = mem_alloc_aligned(DISK_ALIGNMENT, SCRUB_READ_BYTES);
    mem_free(job->path);
    job->path = path;
    job->file = file;
    job->offset = offset;
    job->bytes = left < SCRUB_READ_BYTES ? (size_t)left : SCRUB_READ_BYTES;
    job->last = job->bytes == left;
    job->text[0] = 0;
    job->active = true;
    job->job = (struct disk_job){.run = scrub_job_run, .done = scrub_job_done};
    disk_submit(scrub->config.queue, &job->job);
}

static const struct slot_file *slots_of(const struct scrub *scrub, enum corrupt_file file)
{
    switch (file) {
    case CORRUPT_RAFT_STATE:
        return state_file_slots(scrub->config.state_file);
    case CORRUPT_LOG_METADATA:
        return wal_metadata_file(scrub->config.wal);
    default:
        return snapshot_store_metadata_file(scrub->config.snapshots);
    }
}

/* Submits a job that verifies a two-slot file (slots.h). The job expects to find at least the generation of the last
   save that was started. That save completes before the job reads the file, because the job has low priority and jobs
   run in order. */
static void submit_slots_scrub(struct scrub *scrub, const struct slot_file *slots)
{
    struct scrub_job *job = &scrub->job;
    job->magic = slots->magic;
    job->version = slots->version;
    job->generation_min = slots->generation;
    submit_scrub_job(scrub, scrub->file, mem_copy_string(slots->path), 0, SLOT_COUNT * SLOT_BYTES);
}

static void advance_to_next_file(struct scrub *scrub)
{
    scrub->file++;
    scrub->segment = 0;
    scrub->offset = 0;
    scrub->epoch = 0;
}

/* Submits the next read of the WAL. Returns false if all segments have been verified. */
static bool submit_wal_scrub(struct scrub *scrub)
{
    const struct wal *wal = scrub->config.wal;
    struct wal_segment_view *view = &scrub->view;
    while (scrub->segment == 0 || scrub->offset >= view->used_bytes) {
        if (!wal_next_segment(wal, scrub->segment, view)) return false;
        scrub->segment = view->file.number;
        scrub->offset = view->corrupt ? view->used_bytes : 0; /* skip a segment that is already known to be corrupt */
        wal_scrub_begin(&scrub->job.verify, view->log_id, view->file, view->headless);
        scrub->job.verify.blockwise = view->unread;
    }
    char *path = wal_segment_path(wal, view->file);
    submit_scrub_job(scrub, CORRUPT_LOG, path, scrub->offset, view->used_bytes - scrub->offset);
    return true;
}

/* Submits the next read of the snapshot. Returns false if it has been verified completely, or if there is none to
   verify. */
static bool submit_snapshot_scrub(struct scrub *scrub)
{
    const struct snapshot_store *snapshots = scrub->config.snapshots;
    const struct snapshot_metadata *current = snapshot_store_current(snapshots);
    if (current->epoch == 0 || snapshot_store_needs_replacement(snapshots)) return false;
    if (scrub->epoch != current->epoch) { /* start, or restart if the snapshot was replaced */
        if (scrub->job.reader != NULL) snapshot_reader_free(scrub->job.reader);
        scrub->job.reader = snapshot_reader_new();
        scrub->job.total = current->size_bytes;
        scrub->epoch = current->epoch;
        scrub->offset = 0;
    }
    if (scrub->offset >= current->size_bytes) return false;
    char *path = snapshot_store_current_path(snapshots);
    submit_scrub_job(scrub, CORRUPT_SNAPSHOT, path, scrub->offset, current->size_bytes - scrub->offset);
    return true;
}

static void end_snapshot_scrub(struct scrub *scrub)
{
    if (scrub->job.reader != NULL) snapshot_reader_free(scrub->job.reader);
    scrub->job.reader = NULL;
    scrub->epoch = 0;
    scrub->offset = 0;
    scrub->checking = false;
}

static void end_scrub_pass(struct scrub *scrub)
{
    scrub->running = false;
    scrub->passes++;
    scrub->last_pass = scrub->now;
    timer_set(&scrub->next_pass, scrub->began + scrub->config.interval);
    mem_free(scrub->job.data);
    scrub->job.data = NULL;
    logger_debug(scrub->config.logger, "scrub pass finished", "passes=%" PRIu64 " bytes=%" PRIu64, scrub->passes,
                 scrub->bytes);
}

/* Submits the next read, or finishes the pass. */
static void scrub_step(struct scrub *scrub)
{
    if (scrub->job.active || scrub->stopped) return;
    if (scrub->suspected) {
        scrub->suspected = false;
        end_snapshot_scrub(scrub);
        scrub->checking = true;
    }
    if (scrub->checking) {
        if (submit_snapshot_scrub(scrub)) return;
        end_snapshot_scrub(scrub);
        scrub->segment = 0; /* an interrupted pass over the WAL restarts at the oldest segment */
        if (!scrub->running) return;
    }
    while (scrub->file < CORRUPT_LOG) {
        const struct slot_file *slots = slots_of(scrub, scrub->file);
        if (slots->exists) {
            submit_slots_scrub(scrub, slots);
            return;
        }
        advance_to_next_file(scrub);
    }
    if (scrub->file == CORRUPT_LOG) {
        if (submit_wal_scrub(scrub)) return;
        advance_to_next_file(scrub);
    }
    if (scrub->file == CORRUPT_SNAPSHOT && submit_snapshot_scrub(scrub)) return;
    end_snapshot_scrub(scrub);
    end_scrub_pass(scrub);
}

/* Returns false if the file was removed or replaced while the job was in flight. */
static bool scrubbed_file_is_in_use(const struct scrub *scrub)
{
    struct wal_segment_view view;
    switch (scrub->job.file) {
    case CORRUPT_LOG:
        return wal_next_segment(scrub->config.wal, scrub->view.file.number - 1, &view) &&
               view.file.number == scrub->view.file.number;
    case CORRUPT_SNAPSHOT:
        return snapshot_store_current(scrub->config.snapshots)->epoch == scrub->epoch;
    default:
        return true;
    }
}

static void report_scrub_failure(struct scrub *scrub)
{
    struct scrub_job *job = &scrub->job;
    CHECK(job->error == ERR_CORRUPT_FILE || job->error == ERR_NO_FILE); /* a failure to read proves no corruption */
    if (!scrubbed_file_is_in_use(scrub)) return;
    char text[ERROR_TEXT_BYTES];
    disk_text_format(text, "%s: offset %" PRIu64 ": %.200s", job->path, job->bad_offset, job->text);
    switch (job->file) {
    case CORRUPT_LOG:
        scrub->handler.bad_segment(scrub->user, scrub->view.file.number, job->bad_offset, job->text);
        break;
    case CORRUPT_SNAPSHOT:
        scrub->handler.bad_snapshot(scrub->user, scrub->epoch, text);
        break;
    default:
        scrub->handler.bad_slot(scrub->user, job->file, job->bad_slot, text);
        break;
    }
}

static void scrub_job_done(struct disk_job *disk_job)
{
    struct scrub *scrub = CONTAINER_OF(disk_job, struct scrub, job.job);
    struct scrub_job *job = &scrub->job;
    CHECK(job->active);
    job->active = false;
    if (scrub->stopped) return;
    scrub->bytes += job->got;
    bool good = job->error == ERR_OK;
    if (job->error == ERR_NO_FILE) job->bad_offset = 0;
    if (job->error == ERR_CORRUPT_FILE || (job->error == ERR_NO_FILE && scrub->checking)) {
        report_scrub_failure(scrub);
    } else if (!good && job->error != ERR_NO_FILE) {
        logger_warn(scrub->config.logger, "cannot scrub a file", "%s", job->text);
    }
    switch (job->file) {
    case CORRUPT_LOG:
        scrub->offset = good ? job->offset + job->bytes : scrub->view.used_bytes;
        break;
    case CORRUPT_SNAPSHOT:
        scrub->offset = good ? job->offset + job->bytes : job->total;
        break;
    default:
        advance_to_next_file(scrub);
        break;
    }
    time_ns pause = (time_ns)(job->bytes * (uint64_t)TIME_NS_PER_S / scrub->config.bytes_per_second);
    timer_set(&scrub->next_read, scrub->checking || scrub->suspected ? scrub->now : scrub->now + pause);
}

/* ---- Scheduling ---- */

void scrub_start(struct scrub *scrub, time_ns now)
{
    CHECK(scrub->config.bytes_per_second > 0);
    scrub->started = true;
    timer_set(&scrub->next_read, now);
    scrub->now = now;
    scrub->began = now;
    time_ns delay = scrub->config.interval / SCRUB_FIRST_PASS_DIVISOR;
    if (delay > SCRUB_FIRST_PASS_DELAY_MAX) delay = SCRUB_FIRST_PASS_DELAY_MAX;
    if (scrub->config.interval > 0) timer_set(&scrub->next_pass, now + delay);
}

void scrub_stop(struct scrub *scrub)
{
    scrub->stopped = true;
}

void scrub_suspect_snapshot(struct scrub *scrub, time_ns now)
{
    if (!scrub->started || scrub->stopped || scrub->checking || scrub->suspected ||
        timer_is_running(scrub->next_on_demand, now))
        return;
    timer_set(&scrub->next_on_demand, now + SCRUB_ON_DEMAND_INTERVAL);
    scrub->suspected = true;
    timer_set(&scrub->next_read, now);
}

time_ns scrub_deadline(const struct scrub *scrub)
{
    if (!scrub->started || scrub->stopped || scrub->job.active) return TIME_NS_NEVER;
    return timer_deadline(scrub->running || scrub->suspected || scrub->checking ? scrub->next_read : scrub->next_pass);
}

void scrub_tick(struct scrub *scrub, time_ns now)
{
    scrub->now = now;
    if (now < scrub_deadline(scrub)) return;
    if (!scrub->running && timer_has_expired(scrub->next_pass, now)) {
        scrub->running = true;
        scrub->began = now;
        scrub->file = CORRUPT_RAFT_STATE;
        scrub->segment = 0;
        scrub->offset = 0;
    }
    scrub_step(scrub);
}

bool scrub_idle(const struct scrub *scrub)
{
    return !scrub->job.active;
}

struct scrub_status scrub_status(const struct scrub *scrub)
{
    return (struct scrub_status){
        .passes = scrub->passes, .bytes = scrub->bytes, .last_pass = scrub->last_pass, .running = scrub->running};
}
