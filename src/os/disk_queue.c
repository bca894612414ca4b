#include "os/disk_queue.h"

#include <errno.h>
#include <liburing.h>
#include <pthread.h>
#include <sys/stat.h>
#include <sys/uio.h>

#include "base/check.h"
#include "base/mem.h"
#include "os/thread.h"

/* ---- io_uring writes ---- */

struct background_write {
    struct os_loop *loop;
    void (*completed)(void *user, int64_t result);
    void *user;
    struct io_uring ring;
    uv_poll_t ring_poll; /* readable when the write has completed */
    bool active;
    /* A submission failed, and its request may still be in the ring, so the ring is no longer used. */
    bool submit_failed;
};

static void complete_background_write(struct background_write *write, struct io_uring_cqe *completion)
{
    int result = completion->res;
    io_uring_cqe_seen(&write->ring, completion);
    write->active = false;
    write->completed(write->user, result);
}

static void ring_ready(uv_poll_t *poll, int status, int events)
{
    (void)status, (void)events;
    struct background_write *write = poll->data;
    struct io_uring_cqe *completion;
    if (io_uring_peek_cqe(&write->ring, &completion) != 0) return;
    os_loop_note_event(write->loop);
    complete_background_write(write, completion);
}

struct background_write *background_write_new(struct os_loop *loop, void (*completed)(void *user, int64_t result),
                                              void *user)
{
    struct background_write *write = mem_alloc_zero(sizeof *write);
    if (io_uring_queue_init(1, &write->ring, 0) != 0) {
        mem_free(write);
        return NULL;
    }
    /* Some versions of gVisor create a ring that can't be polled. */
    if (uv_poll_init(os_loop_uv(loop), &write->ring_poll, write->ring.ring_fd) != 0) {
        io_uring_queue_exit(&write->ring);
        mem_free(write);
        return NULL;
    }

    write->loop = loop;
    write->completed = completed;
    write->user = user;
    write->ring_poll.data = write;
    CHECK(uv_poll_start(&write->ring_poll, UV_READABLE, ring_ready) == 0);
    return write;
}

static void ring_poll_closed(uv_handle_t *handle)
{
    struct background_write *write = handle->data;
    io_uring_queue_exit(&write->ring);
    mem_free(write);
}

void background_write_free(struct background_write *write)
{
    if (write == NULL) return;
    CHECK(!write->active);
    uv_close((uv_handle_t *)&write->ring_poll, ring_poll_closed);
}

/* Starts a write that is durable on completion, provided that the file system honors RWF_DSYNC. `data` must stay valid
   until then. Only one write may be in flight. Returns false if the write can't be submitted. */
static bool background_write_begin(struct background_write *write, int fd, uint64_t offset, const void *data,
                                   size_t size)
{
    CHECK(!write->active && size <= INT32_MAX);
    if (write->submit_failed) return false;
    struct io_uring_sqe *request = io_uring_get_sqe(&write->ring);
    CHECK(request != NULL);
    io_uring_prep_write(request, fd, data, (unsigned)size, offset);
    request->rw_flags = RWF_DSYNC;
    /* IOSQE_ASYNC passes the write to a kernel worker. Otherwise the kernel would start it on this thread, which some
       file systems would block while they wait for their journal. */
    io_uring_sqe_set_flags(request, IOSQE_ASYNC);
    write->active = io_uring_submit(&write->ring) == 1;
    write->submit_failed = !write->active;
    return write->active;
}

/* Waits for the write in flight, if any, and calls `completed`. */
static void background_write_finish(struct background_write *write)
{
    if (!write->active) return;
    struct io_uring_cqe *completion;
    int result;
    do {
        result = io_uring_wait_cqe(&write->ring, &completion);
    } while (result == -EINTR);
    CHECK(result == 0);
    complete_background_write(write, completion);
}

/* ---- the writer thread ---- */

#define MEASURE_INTERVAL (2 * TIME_NS_PER_S)

struct os_disk_queue {
    struct disk_queue port;
    struct os_loop *loop;
    struct os_disk *disk;
    uv_async_t finished_async;
    struct background_write *background; /* NULL if io_uring is unavailable */
    struct disk_job *writing;            /* the job whose io_uring write is in flight, or NULL */
    struct disk_jobs deferred;           /* jobs for the writer thread, deferred while an io_uring write is in flight */
    size_t writer_job_count;             /* jobs passed to the writer thread whose `done` callback hasn't run yet */
    pthread_t writer;

    pthread_mutex_t mutex; /* protects all that follows */
    pthread_cond_t submitted;
    struct disk_jobs urgent;
    struct disk_jobs ordinary;
    struct disk_jobs finished;
    bool writer_waits; /* the writer thread is idle; if it is busy, submitting a job needn't signal it */
    bool stopping;
    const char *log_directory, *snapshot_directory; /* NULL unless free space is monitored */
    time_ns measure_at;
    struct disk_space space;
};

/* Removes and returns the first job, or returns NULL if there is none. */
static struct disk_job *pop_disk_job(struct disk_jobs *jobs)
{
    struct disk_job *job = STAILQ_FIRST(jobs);
    if (job != NULL) STAILQ_REMOVE_HEAD(jobs, in_queue);
    return job;
}

/* Measures the free disk space. The caller holds the mutex. This function releases the mutex during the measurement,
   because a file system may hang. */
static void measure_space(struct os_disk_queue *queue)
{
    const char *log = queue->log_directory, *snapshots = queue->snapshot_directory;
    pthread_mutex_unlock(&queue->mutex);
    struct disk *disk = &queue->disk->port;
    struct disk_space space = {0};
    struct stat of_log, of_snapshots;
    space.is_known = disk_free_space(disk, log, &space.log_free_bytes) == ERR_OK &&
                     disk_free_space(disk, snapshots, &space.snapshot_free_bytes) == ERR_OK &&
                     space.log_free_bytes != DISK_SPACE_UNKNOWN && space.snapshot_free_bytes != DISK_SPACE_UNKNOWN &&
                     stat(log, &of_log) == 0 && stat(snapshots, &of_snapshots) == 0;
    /* Rounded down to whole MiB, because the size of compressed files can reveal secrets (docs/design/security.md). */
    space.log_free_bytes = space.log_free_bytes >> 20 << 20;
    space.snapshot_free_bytes = space.snapshot_free_bytes >> 20 << 20;
    space.lacks_inodes = disk_lacks_inodes(disk, log) || disk_lacks_inodes(disk, snapshots);
    space.is_shared = space.is_known && of_log.st_dev == of_snapshots.st_dev;
    pthread_mutex_lock(&queue->mutex);
    queue->space = space;
    queue->measure_at = clock_now() + MEASURE_INTERVAL;
}

/* Waits for a job, or until the next measurement of free space is due. The caller holds the mutex. */
static void wait_for_work(struct os_disk_queue *queue)
{
    queue->writer_waits = true;
    if (queue->log_directory == NULL) {
        pthread_cond_wait(&queue->submitted, &queue->mutex);
    } else {
        struct timespec end = {.tv_sec = queue->measure_at / TIME_NS_PER_S,
                               .tv_nsec = queue->measure_at % TIME_NS_PER_S};
        pthread_cond_timedwait(&queue->submitted, &queue->mutex, &end);
    }
    queue->writer_waits = false;
}

static void *disk_writer_main(void *user)
{
    struct os_disk_queue *queue = user;
    pthread_mutex_lock(&queue->mutex);
    for (;;) {
        if (queue->log_directory != NULL && clock_now() >= queue->measure_at) measure_space(queue);
        struct disk_job *job = pop_disk_job(&queue->urgent);
        if (job == NULL) job = pop_disk_job(&queue->ordinary);
        if (job == NULL) {
            if (queue->stopping) break;
            wait_for_work(queue);
            continue;
        }
        pthread_mutex_unlock(&queue->mutex);
        job->run(job, &queue->disk->port);
        pthread_mutex_lock(&queue->mutex);
        /* The core thread collects all finished jobs at once, so wake it only for the first job in the list. */
        bool wake = STAILQ_EMPTY(&queue->finished);
        STAILQ_INSERT_TAIL(&queue->finished, job, in_queue);
        if (!wake) continue;
        /* Release the mutex before waking the core thread, which would otherwise block on it immediately. */
        pthread_mutex_unlock(&queue->mutex);
        CHECK(uv_async_send(&queue->finished_async) == 0);
        pthread_mutex_lock(&queue->mutex);
    }
    pthread_mutex_unlock(&queue->mutex);
    return NULL;
}

/* Calls `done` for all finished jobs. Returns false if there were none. */
static bool complete_finished_jobs(struct os_disk_queue *queue)
{
    struct disk_jobs finished = STAILQ_HEAD_INITIALIZER(finished);
    pthread_mutex_lock(&queue->mutex);
    STAILQ_CONCAT(&finished, &queue->finished);
    pthread_mutex_unlock(&queue->mutex);
    if (STAILQ_EMPTY(&finished)) return false;
    os_loop_note_event(queue->loop);
    for (struct disk_job *job; (job = pop_disk_job(&finished)) != NULL;) {
        queue->writer_job_count--;
        job->done(job); /* this may free or submit the job */
    }
    return true;
}

static void finished_arrived(uv_async_t *async)
{
    complete_finished_jobs(async->data);
}

/* Moves all deferred jobs to the writer thread's queues. The mutex is held throughout, so that the thread can't start
   an ordinary job before the urgent ones are queued. */
static void submit_to_writer(struct os_disk_queue *queue)
{
    pthread_mutex_lock(&queue->mutex);
    for (struct disk_job *job; (job = pop_disk_job(&queue->deferred)) != NULL;) {
        struct disk_jobs *jobs = job->urgent ? &queue->urgent : &queue->ordinary;
        STAILQ_INSERT_TAIL(jobs, job, in_queue);
        queue->writer_job_count++;
    }
    bool wake = queue->writer_waits;
    /* The writer is being woken, so further submissions needn't signal it. */
    queue->writer_waits = false;
    pthread_mutex_unlock(&queue->mutex);
    if (wake) pthread_cond_signal(&queue->submitted);
}

/* Starts the job as an io_uring write. Returns false if the job must go to the writer thread instead. While that thread
   has unfinished jobs, it gets all new jobs too, so that none overtakes an earlier one. */
static bool begin_background_write(struct os_disk_queue *queue, struct disk_job *job)
{
    const struct disk_write *write = job->write;
    if (write == NULL || queue->background == NULL || queue->writer_job_count > 0) return false;
    int fd = os_disk_background_fd(write);
    if (fd < 0 || !background_write_begin(queue->background, fd, write->offset, write->data, write->size)) return false;
    queue->writing = job;
    return true;
}

static void disk_queue_port_submit(struct disk_queue *port, struct disk_job *job)
{
    struct os_disk_queue *queue = CONTAINER_OF(port, struct os_disk_queue, port);
    if (queue->writing == NULL && begin_background_write(queue, job)) return;
    STAILQ_INSERT_TAIL(&queue->deferred, job, in_queue);
    if (queue->writing == NULL) submit_to_writer(queue);
}

static void background_write_ended(void *user, int64_t result)
{
    struct os_disk_queue *queue = user;
    struct disk_job *job = queue->writing;
    queue->writing = NULL;
    bool ended = os_disk_background_ended(job->write, result);
    if (!ended) STAILQ_INSERT_HEAD(&queue->deferred, job, in_queue);
    if (!STAILQ_EMPTY(&queue->deferred)) submit_to_writer(queue);
    if (ended) job->done(job);
}

static const struct disk_queue_operations operations = {.submit = disk_queue_port_submit};

struct os_disk_queue *os_disk_queue_new(struct os_loop *loop, struct os_disk *disk)
{
    struct os_disk_queue *queue = mem_alloc_zero(sizeof *queue);
    queue->port.operations = &operations;
    queue->loop = loop;
    queue->disk = disk;
    disk->avoid_read_ahead = true;
    STAILQ_INIT(&queue->urgent);
    STAILQ_INIT(&queue->ordinary);
    STAILQ_INIT(&queue->finished);
    STAILQ_INIT(&queue->deferred);
    CHECK(pthread_mutex_init(&queue->mutex, NULL) == 0);
    pthread_condattr_t monotonic;
    CHECK(pthread_condattr_init(&monotonic) == 0 && pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC) == 0);
    CHECK(pthread_cond_init(&queue->submitted, &monotonic) == 0);
    pthread_condattr_destroy(&monotonic);
    if (!os_thread_start("disk", disk_writer_main, queue, &queue->writer)) {
        mem_free(queue);
        return NULL;
    }
    queue->background = background_write_new(loop, background_write_ended, queue);
    CHECK(uv_async_init(os_loop_uv(loop), &queue->finished_async, finished_arrived) == 0);
    queue->finished_async.data = queue;
    return queue;
}

struct disk_queue *os_disk_queue_port(struct os_disk_queue *queue)
{
    return &queue->port;
}

void os_disk_queue_watch_space(struct os_disk_queue *queue, const char *log_directory, const char *snapshot_directory)
{
    pthread_mutex_lock(&queue->mutex);
    queue->log_directory = log_directory;
    queue->snapshot_directory = snapshot_directory;
    pthread_mutex_unlock(&queue->mutex);
    pthread_cond_signal(&queue->submitted);
}

struct disk_space os_disk_queue_space(struct os_disk_queue *queue)
{
    pthread_mutex_lock(&queue->mutex);
    struct disk_space space = queue->space;
    pthread_mutex_unlock(&queue->mutex);
    return space;
}

void os_disk_queue_free(struct os_disk_queue *queue)
{
    while (queue->writing != NULL) background_write_finish(queue->background);
    background_write_free(queue->background);
    queue->background = NULL;
    pthread_mutex_lock(&queue->mutex);
    queue->stopping = true;
    pthread_mutex_unlock(&queue->mutex);
    queue->disk->waits_for_files = false;
    pthread_cond_signal(&queue->submitted);
    CHECK(pthread_join(queue->writer, NULL) == 0);

    /* The writer thread has exited, but `done` callbacks may still submit jobs. Run those on this thread, urgent ones
       first. */
    for (;;) {
        if (complete_finished_jobs(queue)) continue;
        struct disk_job *job = pop_disk_job(&queue->urgent);
        if (job == NULL) job = pop_disk_job(&queue->ordinary);
        if (job == NULL) break;
        job->run(job, &queue->disk->port);
        STAILQ_INSERT_TAIL(&queue->finished, job, in_queue);
    }
    pthread_mutex_destroy(&queue->mutex);
    pthread_cond_destroy(&queue->submitted);
    uv_close((uv_handle_t *)&queue->finished_async, os_free_handle_data);
}
