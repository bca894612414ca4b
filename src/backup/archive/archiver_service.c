#include "backup/archive/archiver_service.h"

#include <errno.h>
#include <math.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "api/status/backup_status.h"
#include "backup/archive/feed_client.h"
#include "backup/archive/jobs.h"
#include "backup/snapshot_download.h"
#include "backup/storage/target.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/kv.h"
#include "os/file.h"
#include "os/heap.h"
#include "os/loop.h"
#include "os/notify.h"
#include "os/thread.h"

#define STEP_PAUSE_US 20000u
#define WAIT_INTERVAL (100 * TIME_NS_PER_MS)
#define METRICS_INTERVAL TIME_NS_PER_S
/* After a signal, the archiver has this long to write its final change file. */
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

    atomic_bool must_stop, has_ended;
    pthread_mutex_t status_lock; /* guards the remaining fields */
    struct archiver_status status;
    char retry_problem[ERROR_TEXT_BYTES]; /* why a request to the target is being retried; or "" */
    uint64_t retry_count;
};

/* ---- the port ---- */

static struct archiver_clocks service_read_clocks(struct archiver_port *port)
{
    (void)port;
    /* Retry if the thread was descheduled between reading the two clocks. The delay would be mistaken for a step of the
       wall clock. */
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
    return error_format(text, session_failed_permanently(session) ? ERR_NO_PERMISSION : ERR_NETWORK, "%s", reason);
}

/* Checks that the node belongs to cluster `cluster_id`. The read is linearizable, so it also waits until the node has
   caught up. */
static enum error check_cluster_id(struct session *session, uint64_t cluster_id, char *text)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(bytes_of_string("any"));
    request.count_only = true;
    const Etcdserverpb__RangeResponse *response = session_call(session, ETCD_RANGE, &request.base, 0);
    if (response == NULL) return fail_for_session(session, session_error_text(session), text);
    if (response->header->cluster_id == cluster_id) return ERR_OK;
    session_use_next_node(session);
    return error_format(text, ERR_WRONG_CLUSTER, "%s belongs to another cluster", session_endpoint(session));
}

/* Fails if the node's database wouldn't fit into the scratch file, so that the node isn't asked for a snapshot in vain.
   If the node doesn't tell its size, the first piece of the snapshot will. */
static enum error check_scratch_space(struct session *session, struct scratch_file *file, char *text)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    const Etcdserverpb__StatusResponse *response = session_call(session, ETCD_STATUS, &request.base, 0);
    return scratch_file_expect(file, response != NULL ? (uint64_t)MAX(response->dbsize, 0) : 0, text);
}

struct scratch_download {
    struct snapshot_fetch fetch;
    struct session *session;
    uint64_t checked_connection; /* the session_connection_number on which the cluster id was checked */
    struct scratch_file *file;
    enum error error;
    char *text;
};

static bool append_to_scratch(void *user, struct bytes piece)
{
    struct scratch_download *download = user;
    struct scratch_file *file = download->file;

    /* A stream stays on its connection once it has begun. So if the first piece comes from the node that was checked,
       the complete download needs no further read, which could fail. */
    if (file->writer.offset == 0 && session_connection_number(download->session) != download->checked_connection) {
        download->error = error_format(download->text, ERR_NETWORK, "the connection changed before the snapshot began");
        return false;
    }
    file->writer.expected_bytes = download->fetch.total_bytes;
    download->error = scratch_file_append(file, piece, download->text);
    return download->error == ERR_OK;
}

static enum error service_download_snapshot(struct archiver_port *port, uint64_t cluster_id, struct scratch_file *out,
                                            char text[static ERROR_TEXT_BYTES])
{
    struct session *session = CONTAINER_OF(port, struct archiver_service, port)->backup_session;
    enum error error = check_cluster_id(session, cluster_id, text);
    if (error != ERR_OK) return error;

    struct scratch_download download = {.fetch = {.write = append_to_scratch, .user = &download},
                                        .session = session,
                                        .checked_connection = session_connection_number(session),
                                        .file = out,
                                        .text = text};
    if ((error = check_scratch_space(session, out, text)) != ERR_OK) return error;
    if (snapshot_download(session, &download.fetch) == ERR_OK) return ERR_OK;
    return download.error != ERR_OK ? download.error : fail_for_session(session, download.fetch.text, text);
}

static uint64_t service_random(struct archiver_port *port)
{
    (void)port;
    uint64_t number;
    os_random(&number, sizeof number);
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
        if (archiver_state_is_final(status->state)) break;
    }
    service->has_ended = true;
    return NULL;
}

/* ---- publishing the status ---- */

/* A request to the target can block its thread for minutes. The archiver learns nothing until the request returns, so
   the service publishes the failed attempts meanwhile. */
static void report_target_retry(void *user, const char *text)
{
    struct archiver_service *service = user;
    if (text != NULL) logger_warn(service->options->logger, "a request to the target failed", "reason=\"%s\"", text);

    pthread_mutex_lock(&service->status_lock);
    snprintf(service->retry_problem, sizeof service->retry_problem, "%s", text != NULL ? text : "");
    service->retry_count += text != NULL;
    pthread_mutex_unlock(&service->status_lock);
}

static struct archiver_status read_service_status(struct archiver_service *service)
{
    pthread_mutex_lock(&service->status_lock);
    struct archiver_status status = service->status;
    status.error_count += service->retry_count;
    if (status.problem[0] == '\0') memcpy(status.problem, service->retry_problem, sizeof status.problem);
    pthread_mutex_unlock(&service->status_lock);

    status.error_count += feed_client_error_count(service->feed_client);
    return status;
}

/* Returns the age of the newest restorable point, or 0 if there is none. */
static uint64_t safe_age_ms(const struct archiver_status *status, uint64_t monotonic_ms)
{
    int64_t age_ms = (int64_t)monotonic_ms - status->safe_monotonic_ms;
    return status->safe_revision != 0 && age_ms > 0 ? (uint64_t)age_ms : 0;
}

/* Every user can see this size. It is rounded up, because it depends on how well the values compress
   (docs/design/security.md). */
static uint64_t coarse_archive_bytes(const struct archiver_status *status)
{
    return roundup(status->size_bytes, KV_COMPRESSED_UNIT_BYTES);
}

static struct backup_report build_backup_report(const struct archiver_service *service,
                                                const struct archiver_status *status)
{
    struct backup_report report = {
        .kind = status->safety,
        .is_writer = status->is_writer,
        .safe_age_ms = safe_age_ms(status, feed_client_monotonic_ms()),
        .safe_revision = status->safe_revision,
        .interval_ms =
            service->options->archiver.interval_ms * (status->is_writer ? 1 : 2 * ARCHIVER_STANDBY_INTERVALS),
        .size_bytes = coarse_archive_bytes(status),
        .error_count = status->error_count,
    };
    memcpy(report.target, service->options->archiver.recorded_name, sizeof report.target);
    snprintf(report.problem, sizeof report.problem, "%.*s", (int)sizeof report.problem - 1, status->problem);
    return report;
}

static void write_archive_metrics(struct archiver_service *service, const struct archiver_status *status)
{
    struct archiver_clocks now = service_read_clocks(&service->port);
    /* An archiver that has just started doesn't know how far behind its archive is. Any finite age could look better
       than the one before the restart. */
    double age_s = status->safe_revision != 0 ? (double)safe_age_ms(status, now.monotonic_ms) / 1000 : INFINITY;
    const struct {
        const char *name, *help;
        double value;
    } rows[] = {
        {"safe_age_seconds", "Age of the newest restorable point when this file was written; +Inf if none is known.",
         age_s},
        {"safe_timestamp_seconds", "Unix time of the newest restorable point; 0 if there is none.",
         status->safe_revision != 0 ? (double)now.wall_ms / 1000 - age_s : 0},
        {"safe_revision", "The newest revision that can be restored; 0 if there is none.",
         (double)status->safe_revision},
        {"base_backup_timestamp_seconds", "Unix time of the base backup for the newest restorable revision.",
         (double)status->backup_ms / 1000},
        {"size_bytes", "Total size of the archive's files, rounded up to whole MiB.",
         (double)coarse_archive_bytes(status)},
        {"writing", "1 if this archiver is the writer, 0 if it is a standby.",
         status->is_writer && !status->awaits_archive},
        {"target_empty", "1 while the archiver waits, because the target had an archive, but is empty or missing.",
         status->awaits_archive},
        {"errors_total", "Failed requests to the cluster and to the archive's storage.", (double)status->error_count},
    };
    const char *path = service->options->metrics_file;
    struct buffer text = {0};
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++) {
        const char *name = rows[i].name, *type = strstr(name, "_total") != NULL ? "counter" : "gauge";
        buffer_append_format(&text, "# HELP coracle_archive_%s %s\n# TYPE coracle_archive_%s %s\ncoracle_archive_%s ",
                             name, rows[i].help, name, type, name);
        buffer_append_format(&text, isinf(rows[i].value) ? "+Inf\n" : "%.16g\n", rows[i].value);
    }
    /* The file is replaced by a rename, which must not hit /dev/null or the link /dev/stdout. */
    struct stat old;
    bool is_special = lstat(path, &old) == 0 && !S_ISREG(old.st_mode);
    /* The node exporter runs as another user, whom the service's umask would lock out. */
    if (is_special || !os_file_write(path, buffer_bytes(&text), 0644, OS_FILE_EXACT_MODE)) {
        logger_warn(service->options->logger, "can't write the metrics file", "file=%s reason=\"%s\"", path,
                    is_special ? "it isn't a regular file" : strerror(errno));
    }
    buffer_free(&text);
}

/* Publishes the archiver's failure. The metrics file outlives the process, so it is rewritten to show no restorable
   revision. */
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
        *out = (struct archiver_outcome){.has_failed = true, .text = OS_THREAD_START_FAILED};
        return;
    }
    run_main_thread(service, out);

    if (!service->has_ended) {
        pthread_detach(core);
        if (!out->has_failed)
            snprintf(out->text, sizeof out->text,
                     "timed out writing the last changes; the next archiver will read them from the cluster again");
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

static bool open_targets(struct archiver_service *service, struct archiver_targets *out, char *text)
{
    const struct archiver_service_options *options = service->options;
    const struct target_options target = {.key_file = options->key_file,
                                          .writes = true,
                                          .defers_creation = true,
                                          .retries = {.report = report_target_retry, .user = service}};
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
    os_ignore_sighup_as_service();
    os_keep_heap_small();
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
        .status_lock = PTHREAD_MUTEX_INITIALIZER,
        .status.safety = BACKUP_REPORT_VERIFYING,
    };
    if (service->session != NULL) service->backup_session = session_new(options->cluster, false, out->text);

    struct archiver_targets targets;
    out->has_failed = service->backup_session == NULL || !open_targets(service, &targets, out->text);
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
