#include "backup/archive/archiver_service.h"

#include <errno.h>
#include <stdio.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "backup/archive/follower.h"
#include "backup/archive/jobs.h"
#include "backup/snapshot_download.h"
#include "backup/storage/storage.h"
#include "backup/target_name.h"
#include "base/check.h"
#include "base/mem.h"
#include "os/thread.h"

#define STEP_PAUSE_US 20000u
#define WAIT_INTERVAL (100 * TIME_NS_PER_MS)
#define METRICS_INTERVAL TIME_NS_PER_S
/* After a signal, the core has this long to write its final change file. */
#define STOP_TIME (5 * TIME_NS_PER_S)
#define LAST_REPORT_TIMEOUT (2 * TIME_NS_PER_S)
#define CLOCK_READING_MS_MAX 10u

struct job_thread {
    struct archive_job *job; /* NULL if no thread waits to be joined */
    pthread_t thread;
};

struct archiver_service {
    struct archiver_port port;
    const struct archiver_service_options *options;
    struct session *session, *backup_session;
    struct feed_client *feed_client;
    struct archiver *archiver;
    struct job_thread jobs[JOB_MAINTENANCE + 1];
    uint64_t started_ms;
    char target_name[BACKUP_TARGET_BYTES];

    atomic_bool must_stop, has_ended;
    pthread_mutex_t status_lock;
    struct archiver_status status;
};

/* ---- the port ---- */

static struct archiver_clocks service_read_clocks(struct archiver_port *port)
{
    (void)port;
    /* Retry if the thread was descheduled between the two readings, which would be mistaken for a clock step. */
    for (;;) {
        struct timespec wall;
        uint64_t monotonic_ms = feed_client_monotonic_ms();
        clock_gettime(CLOCK_REALTIME, &wall);
        if (feed_client_monotonic_ms() - monotonic_ms > CLOCK_READING_MS_MAX) continue;
        uint64_t wall_ms = wall.tv_sec < 0 ? 0 : (uint64_t)wall.tv_sec * 1000 + (uint64_t)wall.tv_nsec / 1000000;
        return (struct archiver_clocks){wall_ms, monotonic_ms};
    }
}

static enum error fail_for_session(struct session *session, const char *reason, char *text)
{
    return storage_fail(text, session_failed_permanently(session) ? ERR_NO_PERMISSION : ERR_NETWORK, "%s", reason);
}

/* The read is linearizable, so it also waits until the node has caught up. */
static enum error check_cluster_id(struct session *session, uint64_t cluster_id, char *text)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(bytes_of_string("any"));
    request.count_only = true;
    const Etcdserverpb__RangeResponse *response = session_call(session, ETCD_RANGE, &request.base, 0);
    if (response == NULL) return fail_for_session(session, session_error_text(session), text);
    if (response->header->cluster_id == cluster_id) return ERR_OK;
    session_use_next_node(session);
    return storage_fail(text, ERR_WRONG_CLUSTER, "%s belongs to another cluster", session_endpoint(session));
}

struct scratch_writer {
    struct scratch_file *file;
    char *text;
};

static bool append_to_scratch(void *user, struct bytes piece)
{
    struct scratch_writer *writer = user;
    return scratch_file_append(writer->file, piece, writer->text) == ERR_OK;
}

static enum error service_download_snapshot(struct archiver_port *port, uint64_t cluster_id, struct scratch_file *out,
                                            char text[static ERROR_TEXT_BYTES])
{
    struct session *session = CONTAINER_OF(port, struct archiver_service, port)->backup_session;
    struct scratch_writer writer = {out, text};
    struct snapshot_download download = {.write = append_to_scratch, .user = &writer};
    enum error error = check_cluster_id(session, cluster_id, text);
    if (error != ERR_OK) return error;

    if (snapshot_download(session, &download) != ERR_OK) {
        return download.text[0] != '\0' ? fail_for_session(session, download.text, text) : ERR_IO;
    }
    /* The client may have switched endpoints during the download. */
    return check_cluster_id(session, cluster_id, text);
}

static uint64_t service_random(struct archiver_port *port)
{
    (void)port;
    uint64_t number;
    CHECK(getrandom(&number, sizeof number, 0) == sizeof number);
    return number;
}

static void service_reset_feed(struct archiver_port *port, enum feed_mode mode, const struct archive_position *position)
{
    feed_client_reset(CONTAINER_OF(port, struct archiver_service, port)->feed_client, mode, position);
}

static void service_set_clock_offset(struct archiver_port *port, int64_t offset_ms)
{
    feed_client_set_clock_offset(CONTAINER_OF(port, struct archiver_service, port)->feed_client, offset_ms);
}

static struct feed_status service_read_feed(struct archiver_port *port, struct buffer *records)
{
    return feed_client_read(CONTAINER_OF(port, struct archiver_service, port)->feed_client, records);
}

static void *run_job_thread(void *job)
{
    archive_job_run(job);
    return NULL;
}

static bool service_start_job(struct archiver_port *port, struct archive_job *job)
{
    struct job_thread *slot = &CONTAINER_OF(port, struct archiver_service, port)->jobs[job->kind];
    if (slot->job != NULL) pthread_join(slot->thread, NULL);
    bool has_started =
        os_thread_start(job->kind == JOB_BASE_BACKUP ? "copy" : "maintenance", run_job_thread, job, &slot->thread);
    slot->job = has_started ? job : NULL;
    return has_started;
}

static void *run_core_thread(void *user)
{
    struct archiver_service *service = user;
    for (;; usleep(STEP_PAUSE_US)) {
        if (service->must_stop) archiver_stop(service->archiver);
        const struct archiver_status *status = archiver_step(service->archiver);
        pthread_mutex_lock(&service->status_lock);
        service->status = *status;
        pthread_mutex_unlock(&service->status_lock);
        if (status->state == ARCHIVER_STOPPED || status->state == ARCHIVER_FAILED) break;
    }
    service->has_ended = true;
    return NULL;
}

/* ---- publishing the status ---- */

static struct archiver_status read_service_status(struct archiver_service *service)
{
    pthread_mutex_lock(&service->status_lock);
    struct archiver_status status = service->status;
    pthread_mutex_unlock(&service->status_lock);
    status.error_count += feed_client_error_count(service->feed_client);
    return status;
}

/* Without a safe point, the age is the time since startup, so that one alert rule covers both cases. */
static uint64_t safe_age_ms(const struct archiver_service *service, const struct archiver_status *status,
                            uint64_t monotonic_ms)
{
    int64_t since_ms = status->safe_revision != 0 ? status->safe_monotonic_ms : (int64_t)service->started_ms;
    return (int64_t)monotonic_ms > since_ms ? (uint64_t)((int64_t)monotonic_ms - since_ms) : 0;
}

static struct backup_report build_backup_report(const struct archiver_service *service,
                                                const struct archiver_status *status)
{
    struct backup_report report = {
        .kind = status->safety,
        .is_writer = status->is_writer,
        .safe_age_ms = safe_age_ms(service, status, feed_client_monotonic_ms()),
        .safe_revision = status->safe_revision,
        .interval_ms =
            service->options->archiver.interval_ms * (status->is_writer ? 1 : 2 * ARCHIVER_STANDBY_INTERVALS),
        .size_bytes = status->size_bytes,
        .error_count = status->error_count,
    };
    memcpy(report.target, service->target_name, sizeof report.target);
    snprintf(report.problem, sizeof report.problem, "%.*s", (int)sizeof report.problem - 1, status->problem);
    return report;
}

static void write_archive_metrics(struct archiver_service *service, const struct archiver_status *status)
{
    struct archiver_clocks now = service_read_clocks(&service->port);
    double age_s = (double)safe_age_ms(service, status, now.monotonic_ms) / 1000;
    const struct {
        const char *name, *help;
        double value;
    } rows[] = {
        {"safe_age_seconds", "Age of the newest point in time that can be restored.", age_s},
        {"safe_timestamp_seconds", "That point, since 1970; 0 if there is none.",
         status->safe_revision != 0 ? (double)now.wall_ms / 1000 - age_s : 0},
        {"safe_revision", "The newest revision that can be restored; 0 if there is none.",
         (double)status->safe_revision},
        {"copy_timestamp_seconds", "When the full copy for that revision was made.", (double)status->backup_ms / 1000},
        {"size_bytes", "Size of all files.", (double)status->size_bytes},
        {"writing", "1 if this archiver writes, 0 if it stands by.", status->is_writer},
        {"errors_total", "Failed calls to the cluster and the target.", (double)status->error_count},
    };
    const char *path = service->options->metrics_file;
    char unfinished[4096];
    snprintf(unfinished, sizeof unfinished, "%s.tmp", path);
    FILE *file = fopen(unfinished, "we");
    for (size_t i = 0; file != NULL && i < ARRAY_COUNT(rows); i++) {
        const char *name = rows[i].name, *type = strstr(name, "_total") != NULL ? "counter" : "gauge";
        fprintf(file, "# HELP coracle_archive_%s %s\n# TYPE coracle_archive_%s %s\ncoracle_archive_%s %.16g\n", name,
                rows[i].help, name, type, name, rows[i].value);
    }
    if (file == NULL || fclose(file) != 0 || rename(unfinished, path) != 0) {
        logger_warn(service->options->logger, "the metrics can't be written", "file=%s reason=\"%s\"", path,
                    strerror(errno));
    }
}

/* The metrics file outlives the process, so it must stop reporting a recent safe point. */
static void publish_failure(struct archiver_service *service)
{
    struct archiver_status status = read_service_status(service);
    struct backup_report report = build_backup_report(service, &status);
    if (status.state == ARCHIVER_FAILED) feed_client_report_now(service->feed_client, &report, LAST_REPORT_TIMEOUT);

    status.is_writer = false;
    status.safe_revision = status.backup_ms = 0;
    if (service->options->metrics_file != NULL) write_archive_metrics(service, &status);
}

/* ---- the main thread ---- */

static void run_main_thread(struct archiver_service *service, struct archiver_outcome *out)
{
    struct session *session = service->session;
    time_ns stop_at = TIME_NS_NEVER, metrics_at = 0;
    while (!service->has_ended && session_now(session) < stop_at) {
        struct archiver_status status = read_service_status(service);
        struct backup_report report = build_backup_report(service, &status);
        feed_client_report(service->feed_client, &report);
        if (service->options->metrics_file != NULL && session_now(session) >= metrics_at) {
            metrics_at = session_now(session) + METRICS_INTERVAL;
            write_archive_metrics(service, &status);
        }

        session_wait(session, session_now(session) + WAIT_INTERVAL);
        out->has_failed = out->has_failed || feed_client_has_failed(service->feed_client, out->text);
        if ((session_signal(session) != 0 || out->has_failed) && !service->must_stop) {
            stop_at = session_now(session) + STOP_TIME;
            service->must_stop = true;
        }
        session_clear_signal(session);
    }
}

static void run_threads(struct archiver_service *service, struct archiver_outcome *out)
{
    pthread_t core;
    if (!os_thread_start("archiver", run_core_thread, service, &core)) {
        *out = (struct archiver_outcome){.has_failed = true, .text = OS_THREADS_REJECTED};
        return;
    }
    run_main_thread(service, out);

    if (!service->has_ended) {
        pthread_detach(core);
        if (!out->has_failed)
            snprintf(out->text, sizeof out->text,
                     "the last changes couldn't be written; the next archiver reads them again");
        out->has_failed = out->must_exit = true;
        return;
    }
    pthread_join(core, NULL);
    for (struct job_thread *slot = service->jobs; slot < service->jobs + ARRAY_COUNT(service->jobs); slot++) {
        if (slot->job == NULL) continue;
        bool is_done = slot->job->is_done;
        if (is_done) {
            pthread_join(slot->thread, NULL);
        } else {
            pthread_detach(slot->thread);
        }
        out->must_exit |= !is_done;
    }

    struct archiver_status status = read_service_status(service);
    if (status.state != ARCHIVER_FAILED) return;
    out->has_failed = true;
    memcpy(out->text, status.problem, sizeof out->text);
}

static bool open_targets(const struct archiver_service_options *options, struct archiver_targets *out, char *text)
{
    const struct target_options target = {.key_file = options->key_file, .writes = true};
    const char *location = options->archiver.location;
    *out = (struct archiver_targets){0};
    if (target_open(location, &target, &out->changes, text) == ERR_OK &&
        target_open(location, &target, &out->backups, text) == ERR_OK &&
        target_open(location, &target, &out->maintenance, text) == ERR_OK) {
        return true;
    }
    target_close(out->changes);
    target_close(out->backups);
    return false;
}

void archiver_service_run(const struct archiver_service_options *options, struct archiver_outcome *out)
{
    *out = (struct archiver_outcome){0};
    struct archiver_service *service = mem_alloc(sizeof *service);
    *service = (struct archiver_service){
        .port = {.read_clocks = service_read_clocks,
                 .download_snapshot = service_download_snapshot,
                 .random = service_random,
                 .reset_feed = service_reset_feed,
                 .set_clock_offset = service_set_clock_offset,
                 .read_feed = service_read_feed,
                 .start_job = service_start_job},
        .options = options,
        .session = session_new(options->cluster, true, out->text),
        .started_ms = feed_client_monotonic_ms(),
        .status_lock = PTHREAD_MUTEX_INITIALIZER,
        .status.safety = BACKUP_REPORT_VERIFYING,
    };
    backup_target_name(options->archiver.location, service->target_name);
    if (service->session != NULL) service->backup_session = session_new(options->cluster, false, out->text);

    struct archiver_targets targets;
    out->has_failed = service->backup_session == NULL || !open_targets(options, &targets, out->text);
    if (!out->has_failed) {
        service->feed_client = feed_client_new(service->session, options->logger);
        service->archiver = archiver_new(&options->archiver, targets, &service->port, options->logger);
        run_threads(service, out);
        if (out->has_failed) publish_failure(service);
        if (out->must_exit) return;
        archiver_free(service->archiver);
        feed_client_free(service->feed_client);
    }
    session_free(service->backup_session);
    session_free(service->session);
    mem_free(service);
}
