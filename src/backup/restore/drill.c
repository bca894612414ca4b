#include "backup/restore/drill.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "backup/archive/archive.h"
#include "backup/archive/scratch_file.h"
#include "backup/restore/drill_budget.h"
#include "backup/restore/restore.h"
#include "backup/salvage/node_data.h"
#include "backup/storage/target.h"
#include "base/mem.h"
#include "client/blocking/key_pages.h"
#include "kv/kv_snapshot.h"
#include "node/config.h"
#include "node/join.h"
#include "os/file.h"
#include "os/limits.h"
#include "os/loop.h"
#include "replog/files/disk_tools.h"
#include "replog/files/snapshot_format.h"
#include "store/store_leases.h"
#include "store/store_snapshot.h"

/* ---- the temporary directory ---- */

/*
 * The drill restores into a private temporary directory.
 *
 * The keys go to an unlinked file, which disappears with the process. The directory holds only a symbolic link to that
 * file, and the node's metadata files. The directory is locked while in use, so that a later drill can recognize and
 * remove an abandoned one.
 */

struct drill_directory {
    char *path;             /* NULL once it is removed */
    char snapshot_path[32]; /* a /proc path that opens the unlinked file in this process */
    int lock_fd, snapshot_fd;
};

/* The name prefix of a restore drill's temporary directory. Abandoned directories with this prefix are removed
   automatically, so it must be one that no user would choose. */
#define NAME_PREFIX ".coracle-drill-"
#define NAME_TEMPLATE NAME_PREFIX "XXXXXX"
/* Creation is retried, because another drill's cleanup may remove a new directory before it is locked. */
#define CREATE_ATTEMPTS 3
#define WALK_DESCRIPTORS_MAX 8

/* Returns a descriptor that holds the lock, or -1 if the directory is in use, missing, or owned by another user. */
static int lock_own_directory(const char *path)
{
    struct stat status;
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) return -1;
    bool is_own = fstat(fd, &status) == 0 && status.st_uid == geteuid();
    if (is_own && flock(fd, LOCK_EX | LOCK_NB) == 0 && access(path, F_OK) == 0) return fd;
    close(fd);
    return -1;
}

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *position)
{
    (void)status, (void)kind, (void)position;
    remove(path);
    return 0;
}

static void remove_and_unlock(const char *path, int lock_fd)
{
    nftw(path, remove_entry, WALK_DESCRIPTORS_MAX, FTW_DEPTH | FTW_PHYS);
    close(lock_fd);
}

/* Creates and unlinks a file, since not every file system supports O_TMPFILE. Returns -1 and sets errno on failure. */
static int open_unnamed_file(const char *directory)
{
    char *path = path_join(directory, "snapshot");
    int fd = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd >= 0) unlink(path);
    mem_free(path);
    return fd;
}

/* Removes the temporary directory and its files. Idempotent. */
static void drill_directory_remove(struct drill_directory *directory)
{
    if (directory->snapshot_fd >= 0) close(directory->snapshot_fd);
    if (directory->lock_fd >= 0) remove_and_unlock(directory->path, directory->lock_fd);
    mem_free(directory->path);
    *directory = (struct drill_directory){.lock_fd = -1, .snapshot_fd = -1};
}

/* Returns false, with a message in `text`, on failure. Nothing needs cleaning up then. */
static bool drill_directory_create(struct drill_directory *out, char text[static ERROR_TEXT_BYTES])
{
    *out = (struct drill_directory){.lock_fd = -1, .snapshot_fd = -1};
    for (int attempt = 0; attempt < CREATE_ATTEMPTS && out->lock_fd < 0; attempt++) {
        mem_free(out->path);
        out->path = path_join(scratch_directory(), NAME_TEMPLATE);
        if (mkdtemp(out->path) == NULL) break;
        out->lock_fd = lock_own_directory(out->path);
        if (out->lock_fd < 0) rmdir(out->path);
    }
    if (out->lock_fd >= 0) out->snapshot_fd = open_unnamed_file(out->path);
    if (out->snapshot_fd >= 0) {
        snprintf(out->snapshot_path, sizeof out->snapshot_path, "/proc/self/fd/%d", out->snapshot_fd);
        return true;
    }

    disk_text_format(text, "can't create a directory in %s: %s; set TMPDIR to another one", scratch_directory(),
                     strerror(errno));
    drill_directory_remove(out);
    return false;
}

/* Returns true if mkdtemp could have made this name from NAME_TEMPLATE. */
static bool is_drill_directory_name(const char *name)
{
    static const char characters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
    if (strlen(name) != strlen(NAME_TEMPLATE) || strncmp(name, NAME_PREFIX, strlen(NAME_PREFIX)) != 0) return false;
    const char *random = name + strlen(NAME_PREFIX);
    return random[strspn(random, characters)] == '\0';
}

/* Removes this user's abandoned drill directories. */
static void drill_directory_sweep(void)
{
    DIR *parent = opendir(scratch_directory());
    if (parent == NULL) return;
    for (const struct dirent *entry; (entry = readdir(parent)) != NULL;) {
        if (!is_drill_directory_name(entry->d_name)) continue;

        char *path = path_join(scratch_directory(), entry->d_name);
        int lock_fd = lock_own_directory(path);
        if (lock_fd >= 0) remove_and_unlock(path, lock_fd);
        mem_free(path);
    }
    closedir(parent);
}

/* ---- comparing with the cluster ---- */

/*
 * The comparison checks a restored snapshot against a live Coracle or etcd, key by key: values, create and mod
 * revisions, versions, leases, and the TTLs of leases that still exist.
 *
 * The cluster is read at the snapshot's original revision, one page at a time. To limit the load, each page is followed
 * by a pause as long as the request took. If that revision is compacted, the remaining keys are read at the current
 * revision. That still verifies every unchanged key, and finds every missing key that still exists. The other keys are
 * counted as skipped.
 */

#define THROTTLE_PAUSE_MAX TIME_NS_PER_S
#define EXAMPLE_KEY_BYTES_MAX 48u

struct drill_comparison {
    struct session *session;
    store_revision revision;
    struct drill_stats *tally;
    struct key_pages live;
    struct store *leases;         /* the snapshot's leases, without keys */
    struct store *queried_leases; /* used as a set of lease ids */
};

static void record_drill_difference(struct drill_comparison *comparison, struct bytes key, const char *what)
{
    uint64_t index = comparison->tally->difference_count++;
    if (index >= DRILL_EXAMPLES_MAX) return;

    struct buffer quoted = {0};
    buffer_append_quoted(&quoted, bytes_of(key.data, MIN(key.size, EXAMPLE_KEY_BYTES_MAX)));
    snprintf(comparison->tally->examples[index], DRILL_EXAMPLE_BYTES, "%.*s%s: %s", (int)quoted.size,
             (const char *)quoted.data, key.size > EXAMPLE_KEY_BYTES_MAX ? "..." : "", what);
    buffer_free(&quoted);
}

/* Returns the cluster's next key without consuming it, or NULL at the end or after a failure. */
static const Mvccpb__KeyValue *peek_live(struct drill_comparison *comparison)
{
    struct key_pages *live = &comparison->live;
    if (!key_pages_needs_page(live)) return key_pages_peek(live);

    struct session *session = comparison->session;
    time_ns requested_at = session_now(session);
    const Mvccpb__KeyValue *next = key_pages_peek(live);
    if (live->failed && session_error(session) == ERR_COMPACTED) {
        live->failed = false;
        live->revision = 0;
        next = key_pages_peek(live);
    }

    time_ns now = session_now(session), pause_until = now + MIN(now - requested_at, THROTTLE_PAUSE_MAX);
    while (!live->failed && session_now(session) < pause_until) session_wait(session, pause_until);
    return next;
}

/* Compares the TTL of the lease of a key that is equal on both sides. Returns false if a request failed. */
static bool compare_lease(struct drill_comparison *comparison, const struct snapshot_item *item)
{
    if (store_lease_count(comparison->queried_leases) >= DRILL_LEASES_MAX) return true;
    if (store_lease_grant(comparison->queried_leases, item->lease, 1) != ERR_OK) return true;

    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    request.id = (int64_t)item->lease;
    const Etcdserverpb__LeaseTimeToLiveResponse *live =
        session_call(comparison->session, ETCD_LEASE_TIME_TO_LIVE, &request.base, 0);
    if (live == NULL) return false;
    if (live->ttl < 0) return true;

    comparison->tally->lease_count++;
    const struct lease *restored = store_lease_find(comparison->leases, item->lease);
    if (restored != NULL && restored->ttl_s == live->grantedttl) return true;

    /* The TTLs differ. That is legitimate if, since the snapshot, the lease was revoked and granted again with the same
       id. But revoking the lease would have deleted the key. So report a difference only if the cluster still has the
       key unchanged. */
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = proto_binary(item->key);
    range.keys_only = true;
    const Etcdserverpb__RangeResponse *now = session_call(comparison->session, ETCD_RANGE, &range.base, 0);
    if (now != NULL && now->n_kvs > 0 && now->kvs[0]->mod_revision == item->mod_revision) {
        record_drill_difference(comparison, item->key, "its lease has a different TTL");
    }
    return now != NULL;
}

/* Returns false if a request failed. */
static bool compare_key_versions(struct drill_comparison *comparison, const struct snapshot_item *item,
                                 const Mvccpb__KeyValue *live)
{
    bool has_changed_since = live->mod_revision > comparison->revision;
    bool is_recreated = live->create_revision > comparison->revision;
    bool continues = live->create_revision == item->create_revision && live->version > item->version;
    bool has_same_revisions = live->create_revision == item->create_revision &&
                              live->mod_revision == item->mod_revision && live->version == item->version;

    if (has_changed_since && (is_recreated || continues)) {
        comparison->tally->skipped_count++;
    } else if (!has_changed_since && !bytes_equal(item->value, proto_bytes(live->value))) {
        record_drill_difference(comparison, item->key, "the values differ");
    } else if (!has_same_revisions) {
        record_drill_difference(comparison, item->key, "the revisions or versions differ");
    } else if (item->lease != (uint64_t)live->lease) {
        record_drill_difference(comparison, item->key, "the leases differ");
    } else if (item->lease != 0) {
        return compare_lease(comparison, item);
    }
    return true;
}

/* Consumes the cluster's keys that sort before `key`, or all remaining keys if `key` is NULL. The restored snapshot
   lacks these keys, so each one that already existed at its revision is reported as a difference. Returns the cluster's
   next key, or NULL. */
static const Mvccpb__KeyValue *skip_missing_keys(struct drill_comparison *comparison, const struct bytes *key)
{
    const Mvccpb__KeyValue *live;
    while ((live = peek_live(comparison)) != NULL && (key == NULL || bytes_compare(proto_bytes(live->key), *key) < 0)) {
        if (live->create_revision <= comparison->revision) {
            record_drill_difference(comparison, proto_bytes(live->key), "missing from the archive");
        }
        key_pages_advance(&comparison->live);
    }
    return live;
}

/* Returns false if a request failed. */
static bool compare_restored_key(struct drill_comparison *comparison, const struct snapshot_item *item)
{
    const Mvccpb__KeyValue *live = skip_missing_keys(comparison, &item->key);
    if (comparison->live.failed) return false;

    comparison->tally->key_count++;
    if (live != NULL && bytes_equal(proto_bytes(live->key), item->key)) {
        key_pages_advance(&comparison->live);
        return compare_key_versions(comparison, item, live);
    }
    if (comparison->live.revision == comparison->revision) {
        record_drill_difference(comparison, item->key, "only in the archive");
    } else {
        comparison->tally->skipped_count++;
    }
    return true;
}

/* Compares the next chunk of a valid snapshot. The stats are complete after the end chunk. Returns false if the cluster
   can't be read; session_error has the reason. */
static bool drill_comparison_feed(struct drill_comparison *comparison, const struct snapshot_chunk *chunk)
{
    if (chunk->type == KV_CHUNK_LEASES) store_leases_decode(comparison->leases, chunk->payload);
    if (chunk->type == SNAPSHOT_CHUNK_END) skip_missing_keys(comparison, NULL);
    if (chunk->type != KV_CHUNK_KEYS) return !comparison->live.failed;

    struct snapshot_item_reader reader;
    snapshot_item_reader_open(&reader, chunk->payload);
    struct snapshot_item item;
    bool is_readable = true;
    while (is_readable && snapshot_item_next(&reader, &item)) {
        if (snapshot_item_exists(&item)) is_readable = compare_restored_key(comparison, &item);
    }
    snapshot_item_reader_close(&reader);
    return is_readable;
}

/* ---- results ---- */

/* How often the parent process checks the host's free resources, and the worker process reports its progress. */
#define TICK_MS 50
/* If the cluster has compacted the archive's revision, most keys might be unverifiable. The drill then tries again,
   since the archive might have advanced past the compacted revision in the meantime. */
#define ATTEMPTS_MAX 2u

/* Returns false, so that a step can `return drill_stop(…)`. */
__attribute__((format(printf, 4, 5))) static bool drill_stop(struct drill_result *result, enum drill_outcome outcome,
                                                             enum error error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(result->problem, sizeof result->problem, format, arguments);
    va_end(arguments);
    result->outcome = outcome;
    result->error = error;
    return false;
}

/* ---- messages from the worker to the supervisor, through a pipe ---- */

struct drill_message {
    enum { MESSAGE_PROGRESS, MESSAGE_WARNING, MESSAGE_RESULT } kind;
    union {
        struct {
            char phase[48];
            enum progress_unit unit;
            uint64_t done, total;
        } progress;
        char warning[SESSION_EXPLANATION_BYTES];
        struct drill_result result;
    };
};

static void message_send(int fd, const struct drill_message *message)
{
    if (!os_write_all(fd, bytes_of(message, sizeof *message))) _exit(1);
}

/* Returns false if the worker has exited. */
static bool message_receive(int fd, struct drill_message *out)
{
    for (size_t received = 0; received < sizeof *out;) {
        ssize_t count = read(fd, (char *)out + received, sizeof *out - received);
        if (count == 0 || (count < 0 && errno != EINTR)) return false;
        if (count > 0) received += (size_t)count;
    }
    return true;
}

/* ---- the worker ---- */

struct worker {
    const struct drill_options *options;
    int pipe_fd;
    struct observer observer; /* forwards progress and warnings to the supervisor */
    time_ns progress_due_at;
    struct session *session;
    struct drill_result result;
    uint64_t began_ms;    /* Unix time at which result.cluster_revision was read */
    uint64_t interval_ms; /* the archiver's --interval */
    struct drill_directory directory;
    struct config config; /* of the temporary node in `directory` */
    struct restore_result restored;
    struct drill_comparison comparison;
};

static void worker_send_progress(void *user, const struct observer_progress *progress)
{
    struct worker *worker = user;
    if (progress == NULL || clock_now() < worker->progress_due_at) return;
    worker->progress_due_at = clock_now() + TICK_MS * TIME_NS_PER_MS;

    struct drill_message message = {
        .kind = MESSAGE_PROGRESS,
        .progress = {.unit = progress->unit, .done = progress->done, .total = progress->total}};
    snprintf(message.progress.phase, sizeof message.progress.phase, "%s", progress->phase);
    message_send(worker->pipe_fd, &message);
}

static void worker_send_warning(void *user, const char *text)
{
    const struct worker *worker = user;
    struct drill_message message = {.kind = MESSAGE_WARNING};
    snprintf(message.warning, sizeof message.warning, "%s", text);
    message_send(worker->pipe_fd, &message);
}

static bool worker_fail_request(struct worker *worker)
{
    char text[SESSION_EXPLANATION_BYTES];
    return drill_stop(&worker->result, DRILL_INCOMPLETE, session_error(worker->session), "%s",
                      session_explain_error(worker->session, "the cluster can't be read", text));
}

/* Performs a linearizable read, and returns the response header, which is valid until the next request. On failure,
   returns NULL and sets worker->result. */
static const Etcdserverpb__ResponseHeader *worker_read_cluster_header(struct worker *worker)
{
    /* The range covers all keys, so that the drill fails early if the user may not read all of them. */
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = request.range_end = proto_binary(bytes_of("", 1));
    request.limit = 1;
    request.keys_only = true;
    const Etcdserverpb__RangeResponse *response = session_call(worker->session, ETCD_RANGE, &request.base, 0);
    if (response == NULL) worker_fail_request(worker);
    return response != NULL ? response->header : NULL;
}

/* Checks that there are enough resources for the restore, and sets process limits in case the estimate is wrong. */
static bool worker_claim_resources(struct worker *worker, uint64_t input_bytes)
{
    struct drill_resources resources;
    struct drill_budget budget = {0};
    char text[ERROR_TEXT_BYTES];
    bool fits = drill_resources_measure(scratch_directory(), &resources, text) &&
                drill_budget_plan(&resources, input_bytes, &budget, text);
    worker->result.memory_estimate_bytes = budget.memory_needed_bytes;
    if (!fits) return drill_stop(&worker->result, DRILL_INCOMPLETE, ERR_NO_SPACE, "%s", text);

    /* Create and remove a directory, only to check that $TMPDIR is writable. Otherwise the download of the base backup
       would fail there, and the drill would blame the archive. */
    if (!drill_directory_create(&worker->directory, text)) {
        return drill_stop(&worker->result, DRILL_INCOMPLETE, ERR_IO, "%s", text);
    }
    drill_directory_remove(&worker->directory);

    if (os_limit_growth(budget.heap_max_bytes, budget.file_max_bytes)) return true;
    return drill_stop(&worker->result, DRILL_INCOMPLETE, ERR_IO, "can't set the drill's memory limit: %s",
                      strerror(errno));
}

/* Returns NULL on failure, with worker->result set. */
static struct archive_state *worker_load_state(struct worker *worker, bool is_first_attempt)
{
    char text[ERROR_TEXT_BYTES];
    struct archive *archive =
        archive_open_to_read(worker->options->location, worker->options->key_file, &worker->observer, text);
    if (archive == NULL) {
        drill_stop(&worker->result, DRILL_FAILED, ERR_IO, "%s", text);
        return NULL;
    }

    worker->interval_ms = archive->newest.interval_ms;

    /* Check for free resources only in the first attempt. A later attempt reuses the memory that this process already
       holds, which a second check wouldn't count as free. */
    struct archive_state *state = NULL;
    if (!is_first_attempt || worker_claim_resources(worker, archive_state_input_bytes(archive))) {
        struct buffer problem = {0};
        state = archive_state_load(archive, (struct recovery_target){.allows_old_users = true}, &problem);
        const char *lines = buffer_string(&problem);
        if (state == NULL)
            drill_stop(&worker->result, DRILL_FAILED, ERR_CORRUPT_FILE, "%.*s", (int)strcspn(lines, "\n"), lines);
        buffer_free(&problem);
    }
    archive_close(archive);
    return state;
}

/* Checks that the restored state belongs to this cluster, and is recent. */
static bool worker_check_origin(struct worker *worker, struct archive_point point)
{
    struct drill_result *result = &worker->result;
    result->revision = point.revision;
    result->time_ms = point.time_ms;
    const Etcdserverpb__ResponseHeader *live = worker_read_cluster_header(worker);
    if (live == NULL) return false;

    if (point.cluster_id != live->cluster_id) {
        return drill_stop(result, DRILL_FAILED, ERR_WRONG_CLUSTER,
                          "the archive belongs to cluster %016" PRIx64 ", but this is cluster %016" PRIx64
                          "; check the target and --endpoints",
                          point.cluster_id, live->cluster_id);
    }
    if (result->revision > live->revision) {
        return drill_stop(result, DRILL_FAILED, ERR_FUTURE_REVISION,
                          "the archive is at revision %" PRId64 ", but the cluster only at %" PRId64
                          ": the cluster has lost data, or was rolled back",
                          result->revision, live->revision);
    }
    if (result->revision < result->cluster_revision &&
        result->time_ms + worker->interval_ms + DRILL_LAG_MS_MAX < worker->began_ms) {
        return drill_stop(result, DRILL_FAILED, ERR_PRECONDITION,
                          "the archive is %" PRIu64 " minutes behind: it ends at revision %" PRId64
                          ", and the cluster is at %" PRId64 "; check that `coracle archive` is running",
                          (worker->began_ms - result->time_ms) / 60000, result->revision, result->cluster_revision);
    }
    return true;
}

/* Restores a single-node cluster. Ignores the environment, which may hold the settings of a real node. */
static bool worker_restore(struct worker *worker, struct archive_state *state)
{
    char text[ERROR_TEXT_BYTES], listen_host[ADDRESS_BYTES_MAX + 1];
    if (!drill_directory_create(&worker->directory, text)) {
        return drill_stop(&worker->result, DRILL_INCOMPLETE, ERR_IO, "%s", text);
    }

    char id_flag[] = "--id=drill", directory_flag[] = "--data-dir";
    char *arguments[] = {id_flag, directory_flag, worker->directory.path}, *no_environment[] = {NULL};
    struct configuration cluster;
    struct buffer problems = {0};
    enum error error = ERR_CONFIG;
    if (config_load(&worker->config, ARRAY_COUNT(arguments), arguments, no_environment, &problems) &&
        join_resolve(&worker->config, &cluster, listen_host, &problems)) {
        const struct restore_request request = {
            .source = worker->options->location,
            .archived = state,
            .what = RESTORE_STATE,
            .is_drill = true,
            .config = &worker->config,
            .cluster = &cluster,
            .snapshot_target = worker->directory.snapshot_path,
            .observer = &worker->observer,
        };
        error = restore_run(&request, &worker->restored, text);
    } else {
        snprintf(text, sizeof text, "%.*s", (int)problems.size - 1, (const char *)problems.data);
    }
    buffer_free(&problems);
    return error == ERR_OK ||
           drill_stop(&worker->result, DRILL_INCOMPLETE, error, "the temporary node can't be written: %s", text);
}

static bool worker_compare_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    (void)header;
    struct worker *worker = user;
    /* node_data_read has loaded all files before it passes the first chunk, so they can be removed now. */
    drill_directory_remove(&worker->directory);
    observer_progress(&worker->observer, "comparing", PROGRESS_KEYS, worker->result.tally.key_count,
                      worker->restored.key_count);
    return drill_comparison_feed(&worker->comparison, chunk);
}

/* Forwards progress only while the files are loading. The comparison runs during node_data_read's "saving" phase and
   reports its own progress, so that phase is hidden. */
static void worker_send_loading_progress(void *user, const struct observer_progress *progress)
{
    const struct worker *worker = user;
    if (worker->directory.path != NULL) worker_send_progress(user, progress);
}

static bool worker_load_and_compare(struct worker *worker)
{
    struct drill_result *result = &worker->result;
    const struct drill_stats *tally = &result->tally;
    const struct observer loading = {.progress = worker_send_loading_progress, .user = worker};
    struct salvage_report report;
    char text[ERROR_TEXT_BYTES];
    result->tally = (struct drill_stats){0};
    worker->comparison = (struct drill_comparison){
        .session = worker->session,
        .revision = result->revision,
        .tally = &result->tally,
        .live = key_pages_of(worker->session, bytes_of(NULL, 0), result->revision),
        .leases = store_new(),
        .queried_leases = store_new(),
    };
    enum error error = node_data_read(&worker->config, worker_compare_chunk, worker, &loading, &report, text);
    key_pages_free(&worker->comparison.live);
    store_free(worker->comparison.leases);
    store_free(worker->comparison.queried_leases);

    bool is_intact = report.missing.size == 0 && report.revision == worker->restored.revision &&
                     report.cluster_id == worker->restored.cluster_id;
    buffer_free(&report.missing);
    if (!is_intact || (error != ERR_OK && text[0] != '\0')) {
        return drill_stop(result, DRILL_FAILED, ERR_CORRUPT_FILE, "a node can't load the restored data%s%s",
                          text[0] != '\0' ? ": " : "", text);
    }
    if (tally->difference_count > 0) {
        return drill_stop(result, DRILL_FAILED, ERR_DIVERGED,
                          "the archive differs from the cluster at revision %" PRId64 ", in %" PRIu64
                          " key%s; keep this archive, and start a new one in another directory or bucket",
                          result->revision, tally->difference_count, tally->difference_count == 1 ? "" : "s");
    }
    if (error != ERR_OK) return worker_fail_request(worker);
    if (tally->skipped_count > tally->key_count / 2) {
        return drill_stop(result, DRILL_INCOMPLETE, ERR_COMPACTED,
                          "the cluster has compacted revision %" PRId64 ", and has changed %" PRIu64 " of %" PRIu64
                          " keys since; check that `coracle archive` is running, or keep more history",
                          result->revision, tally->skipped_count, tally->key_count);
    }
    return true;
}

static void worker_attempt(struct worker *worker, bool is_first_attempt)
{
    struct drill_result *result = &worker->result;
    const Etcdserverpb__ResponseHeader *live = worker_read_cluster_header(worker);
    if (live == NULL) return;
    result->cluster_revision = live->revision;
    worker->began_ms = (uint64_t)clock_wall_ms();

    struct archive_state *state = worker_load_state(worker, is_first_attempt);
    if (state == NULL) return;
    archive_state_warn(state, &worker->observer);
    bool is_restored = worker_check_origin(worker, archive_state_point(state)) && worker_restore(worker, state);
    archive_state_free(state); /* so that only one copy of the data is in memory */

    if (is_restored && worker_load_and_compare(worker)) drill_stop(result, DRILL_PASSED, ERR_OK, "");
    drill_directory_remove(&worker->directory);
    config_free(&worker->config);
}

static _Noreturn void worker_main(const struct drill_options *options, pid_t supervisor, int pipe_fd)
{
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != supervisor) _exit(1);
    os_lower_priority();

    struct worker worker = {.options = options, .pipe_fd = pipe_fd, .directory = {.lock_fd = -1, .snapshot_fd = -1}};
    worker.observer = (struct observer){.progress = worker_send_progress, .warn = worker_send_warning, .user = &worker};
    char text[ERROR_TEXT_BYTES];
    worker.session = session_new(options->cluster, false, text);
    if (worker.session == NULL) drill_stop(&worker.result, DRILL_INCOMPLETE, ERR_CONFIG, "%s", text);
    for (unsigned attempt = 0; worker.session != NULL && attempt < ATTEMPTS_MAX; attempt++) {
        worker_attempt(&worker, attempt == 0);
        if (worker.result.error != ERR_COMPACTED) break;
    }

    message_send(pipe_fd, &(struct drill_message){.kind = MESSAGE_RESULT, .result = worker.result});
    _exit(0);
}

/* ---- the supervisor ---- */

static const int stop_signals[] = {SIGINT, SIGTERM, SIGHUP};

/* Blocks SIGINT, SIGTERM and SIGHUP, except those that the process ignores. If an ignored signal were blocked, it would
   become pending and abort the drill. */
static void block_stop_signals(sigset_t *mask_before)
{
    sigset_t signals;
    sigemptyset(&signals);
    for (size_t i = 0; i < ARRAY_COUNT(stop_signals); i++) {
        struct sigaction action;
        sigaction(stop_signals[i], NULL, &action);
        if (action.sa_handler != SIG_IGN) sigaddset(&signals, stop_signals[i]);
    }
    sigprocmask(SIG_BLOCK, &signals, mask_before);
}

/* Returns true, with the result set, if the worker has to be killed. */
static bool supervisor_must_abort(struct drill_result *result)
{
    sigset_t pending;
    sigpending(&pending);
    for (size_t i = 0; i < ARRAY_COUNT(stop_signals); i++) {
        if (!sigismember(&pending, stop_signals[i])) continue;
        drill_stop(result, DRILL_INCOMPLETE, ERR_SHUTTING_DOWN, "the drill was interrupted");
        return true;
    }

    struct drill_resources resources;
    char text[ERROR_TEXT_BYTES];
    /* If the measurement fails, don't abort: the worker process reports the same error. */
    if (!drill_resources_measure(scratch_directory(), &resources, text)) return false;
    const char *shortage = drill_resources_shortage(&resources);
    if (shortage != NULL) {
        drill_stop(result, DRILL_INCOMPLETE, ERR_NO_SPACE,
                   "%s is running low, and a node on this host may need it; run the drill on another host", shortage);
    }
    return shortage != NULL;
}

/* Forwards the worker's messages to the observer. Returns true once there is a result, or false if the worker exits
   without one. */
static bool supervise_worker(int pipe_fd, const struct observer *observer, struct drill_result *out)
{
    struct drill_message message, latest = {.progress = {.phase = "preparing"}};
    for (;;) {
        if (poll(&(struct pollfd){.fd = pipe_fd, .events = POLLIN}, 1, TICK_MS) > 0) {
            if (!message_receive(pipe_fd, &message)) return false;
            if (message.kind == MESSAGE_PROGRESS) latest = message;
            if (message.kind == MESSAGE_WARNING) observer_warn(observer, "%s", message.warning);
            if (message.kind == MESSAGE_RESULT) {
                *out = message.result;
                return true;
            }
        }
        if (supervisor_must_abort(out)) return true;
        observer_progress(observer, latest.progress.phase, latest.progress.unit, latest.progress.done,
                          latest.progress.total);
    }
}

static void explain_lost_worker(int status, struct drill_result *out)
{
    /* These two signals suggest a lack of memory: a failed allocation calls abort (base/mem.h), and the OOM killer
       sends SIGKILL. */
    int signal_number = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    if (signal_number == SIGABRT || signal_number == SIGKILL) {
        drill_stop(out, DRILL_INCOMPLETE, ERR_NO_SPACE,
                   "the drill was killed by signal %d, probably because it ran out of memory; run it on another host",
                   signal_number);
    } else if (signal_number != 0) {
        drill_stop(out, DRILL_INCOMPLETE, ERR_INTERNAL, "the drill was killed by signal %d (%s)", signal_number,
                   strsignal(signal_number));
    } else {
        drill_stop(out, DRILL_INCOMPLETE, ERR_INTERNAL, "the drill's worker process exited without a result");
    }
}

void drill_run(const struct drill_options *options, struct drill_result *out)
{
    *out = (struct drill_result){.outcome = DRILL_INCOMPLETE};
    int pipe_fds[2];
    if (pipe2(pipe_fds, O_CLOEXEC) != 0) {
        drill_stop(out, DRILL_INCOMPLETE, ERR_IO, "can't create a pipe: %s", strerror(errno));
        return;
    }

    sigset_t mask_before;
    block_stop_signals(&mask_before);
    pid_t supervisor = getpid(), worker = fork();
    if (worker == 0) {
        close(pipe_fds[0]);
        sigprocmask(SIG_SETMASK, &mask_before, NULL);
        worker_main(options, supervisor, pipe_fds[1]);
    }
    if (worker < 0) drill_stop(out, DRILL_INCOMPLETE, ERR_IO, "can't start a process: %s", strerror(errno));
    close(pipe_fds[1]);

    if (worker > 0) {
        bool has_result = supervise_worker(pipe_fds[0], options->observer, out);
        if (has_result) kill(worker, SIGKILL);
        int status = 0;
        struct rusage usage = {0};
        while (wait4(worker, &status, 0, &usage) < 0 && errno == EINTR) continue;
        if (!has_result) explain_lost_worker(status, out);
        out->memory_peak_bytes = (uint64_t)usage.ru_maxrss * 1024;
    }

    close(pipe_fds[0]);
    drill_directory_sweep();
    observer_progress_end(options->observer);
    sigprocmask(SIG_SETMASK, &mask_before, NULL);
}

/* ---- the report ---- */

enum error drill_report(const struct drill_options *options, const struct drill_result *result,
                        char text[static SESSION_EXPLANATION_BYTES])
{
    struct session *session = session_new(options->cluster, false, text);
    if (session == NULL) return ERR_CONFIG;

    struct backup_report report = {
        .kind = result->outcome == DRILL_PASSED ? BACKUP_REPORT_DRILL_PASSED : BACKUP_REPORT_DRILL_FAILED,
        .safe_revision = (uint64_t)result->revision,
    };
    backup_target_name(options->location, report.target);
    snprintf(report.problem, sizeof report.problem, "%s%.230s",
             result->outcome == DRILL_INCOMPLETE ? "it couldn't run: " : "", result->problem);
    struct buffer fields = {0};
    backup_report_encode(&report, &fields);

    Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    bool is_sent = session_call_extended(session, ETCD_BACKUP_REPORT, &request.base, buffer_bytes(&fields), 0) != NULL;
    enum error error = is_sent ? ERR_OK : session_error(session);
    if (!is_sent) session_explain_error(session, NULL, text);
    buffer_free(&fields);
    session_free(session);
    return error;
}
