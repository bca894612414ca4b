#include "os/disk_queue.h"

#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>

#include "../unit.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "os/disk.h"
#include "test/unit/node/own_directory.h"

#define JOBS_MAX 20000

struct test {
    struct os_loop *loop;
    struct os_disk disk;
    struct os_disk_queue *queue;
    struct disk_queue *port;
    pthread_t core;

    /* The writer thread fills these fields. The test reads them after the next completion. */
    int ran[JOBS_MAX * 2];
    size_t ran_count;

    int done[JOBS_MAX * 2];
    size_t done_count;
    size_t stop_at; /* stop after this number of completions */
    int iterations;
    void (*on_iteration_end)(struct test *test);
    struct random random;
    size_t resubmit_left;
    size_t submitted;
};

struct numbered_job {
    struct disk_job job;
    struct test *test;
    int number;
    sem_t *begun; /* `run` posts this semaphore */
    sem_t *gate;  /* and then waits for this one */
};

static struct test test;

static void run(struct disk_job *job, struct disk *disk)
{
    struct numbered_job *numbered = (struct numbered_job *)job;
    /* Uses CHECK, because cmocka's assertions work only on the thread that runs the test. */
    CHECK(disk == &numbered->test->disk.port);
    CHECK(!pthread_equal(pthread_self(), numbered->test->core));
    if (numbered->begun != NULL) sem_post(numbered->begun);
    if (numbered->gate != NULL) {
        while (sem_wait(numbered->gate) != 0) {}
    }
    numbered->test->ran[numbered->test->ran_count++] = numbered->number;
}

static void done(struct disk_job *job)
{
    struct numbered_job *numbered = (struct numbered_job *)job;
    struct test *of = numbered->test;
    assert_true(pthread_equal(pthread_self(), of->core));
    of->done[of->done_count++] = numbered->number;
    if (of->done_count == of->stop_at) loop_stop(os_loop_port(of->loop));
    mem_free(numbered); /* a user may free the job here */
}

static struct numbered_job *new_job(int number, bool urgent)
{
    struct numbered_job *numbered = mem_alloc_zero(sizeof *numbered);
    *numbered =
        (struct numbered_job){.job = {.run = run, .done = done, .urgent = urgent}, .test = &test, .number = number};
    return numbered;
}

static void submit(int number, bool urgent)
{
    test.submitted++;
    disk_submit(test.port, &new_job(number, urgent)->job);
}

static void iteration_end(void *user)
{
    struct test *of = user;
    of->iterations++;
    if (of->on_iteration_end != NULL) of->on_iteration_end(of);
}

static const struct loop_handler handler = {.iteration_end = iteration_end};

static int begin(void **state)
{
    (void)state;
    memset(&test, 0, sizeof test);
    test.core = pthread_self();
    test.loop = os_loop_new(NULL, NULL);
    loop_attach(os_loop_port(test.loop), &handler, &test);
    os_disk_init(&test.disk);
    test.queue = os_disk_queue_new(test.loop, &test.disk);
    test.port = os_disk_queue_port(test.queue);
    return 0;
}

static int end(void **state)
{
    (void)state;
    os_loop_free(test.loop);
    return 0;
}

static void finish(void)
{
    os_disk_queue_free(test.queue);
    assert_int_equal(test.done_count, test.submitted);
    assert_int_equal(test.ran_count, test.submitted);
    assert_memory_equal(test.done, test.ran, test.ran_count * sizeof test.ran[0]);
}

TEST_WITH(jobs_run_in_order_and_urgent_ones_first, begin, end)
{
    sem_t begun, gate;
    sem_init(&begun, 0, 0);
    sem_init(&gate, 0, 0);
    struct numbered_job *first = new_job(0, false);
    first->begun = &begun;
    first->gate = &gate;
    test.submitted++;
    disk_submit(test.port, &first->job);
    while (sem_wait(&begun) != 0) {}

    /* The writer waits at the gate, so it finds all of these when it looks for its next job. */
    submit(1, false);
    submit(2, true);
    submit(3, false);
    submit(4, true);
    submit(5, true);
    submit(6, false);
    sem_post(&gate);
    test.stop_at = 7;
    os_loop_run(test.loop);
    finish();
    static const int expected[] = {0, 2, 4, 5, 1, 3, 6};
    assert_memory_equal(test.done, expected, sizeof expected);
    sem_destroy(&begun);
    sem_destroy(&gate);
}

TEST_WITH(an_idle_writer_starts_at_once_whatever_the_kind, begin, end)
{
    for (int i = 0; i < 200; i++) {
        submit(i, i % 3 == 0);
        test.stop_at = test.submitted;
        os_loop_run(test.loop);
        assert_int_equal(test.done_count, i + 1);
        assert_int_equal(test.done[i], i);
    }
    finish();
}

/* Keeps the loop's thread busy until the writer has run all jobs, so that all completions wait at once. */
static void wait_for_the_writer(struct test *of)
{
    if (of->iterations > 1) return;
    sem_t gate;
    sem_init(&gate, 0, 0);
    struct numbered_job *last = new_job(1000, false);
    for (int i = 0; i < 1000; i++) submit(i, true);
    last->gate = &gate;
    of->submitted++;
    disk_submit(of->port, &last->job);
    sem_post(&gate);
    for (;;) {
        int value;
        sem_getvalue(&gate, &value);
        if (value == 0) break; /* the last job has passed the gate */
        uv_sleep(1);
    }
    sem_destroy(&gate);
    of->stop_at = of->submitted;
}

TEST_WITH(completions_share_an_iteration, begin, end)
{
    test.on_iteration_end = wait_for_the_writer;
    os_loop_run(test.loop);
    assert_int_equal(test.done_count, 1001);
    /* One iteration for submitting, one for all completions, and perhaps one for the last job. */
    assert_in_range(test.iterations, 2, 3);
    finish();
}

static void resubmit_at_random(struct disk_job *job)
{
    struct numbered_job *numbered = (struct numbered_job *)job;
    struct test *of = numbered->test;
    of->done[of->done_count++] = numbered->number;
    if (of->resubmit_left > 0 && random_chance(&of->random, 700)) {
        of->resubmit_left--;
        numbered->number = (int)of->submitted++;
        numbered->job.urgent = random_chance(&of->random, 500);
        disk_submit(of->port, &numbered->job);
        if (random_chance(&of->random, 300)) {
            struct numbered_job *more = new_job((int)of->submitted++, random_chance(&of->random, 500));
            more->job.done = resubmit_at_random;
            disk_submit(of->port, &more->job);
        }
        return;
    }
    mem_free(numbered);
    if (of->done_count == of->submitted) loop_stop(os_loop_port(of->loop));
}

TEST_WITH(every_job_is_done_once_under_random_load, begin, end)
{
    random_seed(&test.random, 11);
    test.resubmit_left = JOBS_MAX / 2;
    for (int i = 0; i < 1000; i++) {
        struct numbered_job *job = new_job((int)test.submitted++, random_chance(&test.random, 500));
        job->job.done = resubmit_at_random;
        disk_submit(test.port, &job->job);
    }
    os_loop_run(test.loop);
    assert_true(test.submitted > JOBS_MAX / 4);
    size_t total = test.submitted;
    finish();
    static bool seen[JOBS_MAX * 2];
    memset(seen, 0, sizeof seen);
    for (size_t i = 0; i < total; i++) {
        assert_in_range(test.done[i], 0, total - 1);
        assert_false(seen[test.done[i]]);
        seen[test.done[i]] = true;
    }
}

static void chain_three(struct disk_job *job)
{
    struct numbered_job *numbered = (struct numbered_job *)job;
    struct test *of = numbered->test;
    int number = numbered->number;
    done(job);
    if (number < 3) {
        struct numbered_job *next = new_job(number + 1, number % 2 == 0);
        next->job.done = chain_three;
        of->submitted++;
        disk_submit(of->port, &next->job);
    }
}

static void run_anywhere(struct disk_job *job, struct disk *disk)
{
    (void)disk;
    struct numbered_job *numbered = (struct numbered_job *)job;
    numbered->test->ran[numbered->test->ran_count++] = numbered->number;
}

static void chain_on_any_thread(struct disk_job *job)
{
    struct numbered_job *numbered = (struct numbered_job *)job;
    struct test *of = numbered->test;
    int number = numbered->number;
    done(job);
    if (number < 3) {
        struct numbered_job *next = new_job(number + 1, number % 2 == 0);
        next->job.run = run_anywhere;
        next->job.done = chain_on_any_thread;
        of->submitted++;
        disk_submit(of->port, &next->job);
    }
}

TEST_WITH(freeing_runs_all_without_the_loop, begin, end)
{
    for (int i = 100; i < 600; i++) submit(i, i % 2 == 0);
    struct numbered_job *chained = new_job(0, false);
    chained->job.run = run_anywhere;
    chained->job.done = chain_on_any_thread;
    test.submitted++;
    disk_submit(test.port, &chained->job);
    finish();
    assert_int_equal(test.done_count, 504); /* includes the three that the chain submitted */
    assert_int_equal(test.done[503], 3);
}

TEST_WITH(freeing_an_unused_queue_is_fine, begin, end)
{
    finish();
    assert_int_equal(test.done_count, 0);
}

TEST_WITH(a_chain_makes_progress_from_completion_to_completion, begin, end)
{
    struct numbered_job *chained = new_job(0, true);
    chained->job.done = chain_three;
    test.submitted++;
    disk_submit(test.port, &chained->job);
    test.stop_at = 4;
    os_loop_run(test.loop);
    finish();
    assert_int_equal(test.done_count, 4);
}

static sigset_t writers_mask;

static void check_signal_mask(struct disk_job *job, struct disk *disk)
{
    run(job, disk);
    pthread_sigmask(SIG_SETMASK, NULL, &writers_mask);
}

TEST_WITH(the_writer_takes_no_signals, begin, end)
{
    struct numbered_job *job = new_job(0, true);
    job->job.run = check_signal_mask;
    test.submitted++;
    disk_submit(test.port, &job->job);
    finish();
    assert_int_equal(sigismember(&writers_mask, SIGTERM), 1);
    assert_int_equal(sigismember(&writers_mask, SIGINT), 1);
    sigset_t own;
    pthread_sigmask(SIG_SETMASK, NULL, &own);
    assert_int_equal(sigismember(&own, SIGTERM), 0);
}

/* ---- jobs that consist of one write ---- */

#define BLOCKS 64u
#define WRITTEN_FILE "written"

struct write_job {
    struct numbered_job numbered;
    struct disk_write write;
    uint8_t *data;
};

static struct {
    struct disk_file *file;
    int ran; /* counted by the writer */
    struct disk_outcome failure;
} writes;

/* A test holds this lock to keep a write in flight on the writer thread, if the kernel doesn't perform it. */
static pthread_mutex_t write_gate = PTHREAD_MUTEX_INITIALIZER;

static void run_write(struct disk_job *job, struct disk *disk)
{
    pthread_mutex_lock(&write_gate);
    pthread_mutex_unlock(&write_gate);
    struct disk_write *write = job->write;
    enum error error = disk_write_through(disk, write->file, write->offset, write->data, write->size);
    write->outcome.error = error;
    if (error != ERR_OK) memcpy(write->outcome.text, disk->error_text, sizeof disk->error_text);
    writes.ran++;
}

static void write_done(struct disk_job *job)
{
    struct write_job *from = (struct write_job *)job;
    if (from->write.outcome.error != ERR_OK) writes.failure = from->write.outcome;
    mem_free(from->data);
    done(job);
}

/* Writes a block in which each byte is the block's number. */
static void submit_write(uint8_t block)
{
    struct write_job *job = mem_alloc_zero(sizeof *job);
    job->data = mem_alloc_aligned(DISK_ALIGNMENT, DISK_ALIGNMENT);
    memset(job->data, block, DISK_ALIGNMENT);
    job->write = (struct disk_write){
        .file = writes.file, .offset = block * DISK_ALIGNMENT, .data = job->data, .size = DISK_ALIGNMENT};
    job->numbered =
        (struct numbered_job){.job = {.run = run_write, .done = write_done, .urgent = true, .write = &job->write},
                              .test = &test,
                              .number = block};
    test.submitted++;
    disk_submit(test.port, &job->numbered.job);
}

static int begin_writes(void **state)
{
    begin(state);
    memset(&writes, 0, sizeof writes);
    struct disk *disk = &test.disk.port;
    assert_int_equal(disk_open(disk, WRITTEN_FILE, DISK_READ | DISK_WRITE | DISK_CREATE | DISK_UNCACHED, &writes.file),
                     ERR_OK);
    static _Alignas(DISK_ALIGNMENT)
        uint8_t zeros[DISK_ALIGNMENT]; /* aligned, because a cached page would delay later writes */
    for (unsigned i = 0; i < BLOCKS; i++) {
        assert_int_equal(disk_write(disk, writes.file, i * DISK_ALIGNMENT, zeros, sizeof zeros), ERR_OK);
    }
    assert_int_equal(disk_sync(disk, writes.file), ERR_OK);
    return 0;
}

static int end_writes(void **state)
{
    disk_close(&test.disk.port, writes.file);
    return end(state);
}

TEST_WITH(writes_bypass_the_writer_if_the_kernel_supports_it, begin_writes, end_writes)
{
    struct disk_write example = {.file = writes.file, .size = DISK_ALIGNMENT};
    struct background_write *probe = background_write_new(test.loop, NULL, NULL); /* qemu-user has no io_uring */
    bool possible = probe != NULL && os_disk_background_fd(&example) >= 0;
    background_write_free(probe);
    for (unsigned i = 0; i < BLOCKS; i++) {
        submit_write((uint8_t)i);
        test.stop_at = test.submitted;
        os_loop_run(test.loop);
    }
    if (possible) assert_in_range(writes.ran, 0, BLOCKS / 2); /* the file system may sometimes delay a write */
    if (!possible) assert_int_equal(writes.ran, BLOCKS);
    os_disk_queue_free(test.queue);
    for (unsigned i = 0; i < BLOCKS; i++) {
        static _Alignas(DISK_ALIGNMENT) uint8_t data[DISK_ALIGNMENT], expected[DISK_ALIGNMENT];
        size_t got;
        enum error error = disk_read(&test.disk.port, writes.file, i * DISK_ALIGNMENT, data, sizeof data, &got);
        assert_int_equal(error, ERR_OK);
        memset(expected, (int)i, sizeof expected);
        assert_memory_equal(data, expected, sizeof expected);
    }
}

/* Jobs that are submitted during a write run after it, with urgent jobs first. */
TEST_WITH(jobs_wait_for_a_write, begin_writes, end_writes)
{
    pthread_mutex_lock(&write_gate);
    submit_write(1);
    submit(100, false);
    submit_write(2);
    submit(101, true);
    pthread_mutex_unlock(&write_gate);
    os_disk_queue_free(test.queue);
    static const int order[] = {1, 2, 101, 100};
    assert_int_equal(test.done_count, 4);
    assert_memory_equal(test.done, order, sizeof order);
}

TEST_WITH(a_failed_write_reports_what_failed, begin_writes, end_writes)
{
    struct rlimit before, small = {.rlim_cur = DISK_ALIGNMENT};
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    small.rlim_max = before.rlim_max;
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &small), 0);
    submit_write(3);
    os_disk_queue_free(test.queue);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
    assert_int_equal(writes.failure.error, ERR_IO);
    assert_non_null(strstr(writes.failure.text, WRITTEN_FILE));
    assert_non_null(strstr(writes.failure.text, "File too large"));
}

static sem_t space_requested, space_gate;

static enum error hanging_free_space(struct disk *disk, const char *path, uint64_t *out)
{
    (void)disk;
    CHECK(!pthread_equal(pthread_self(), test.core));
    *out = (strlen(path) << 20) + 4096; /* the queue rounds this down to whole MiB */
    if (strcmp(path, ".") != 0) return ERR_OK;
    sem_post(&space_requested);
    while (sem_wait(&space_gate) != 0) {}
    return ERR_OK;
}

static bool proc_lacks_inodes(struct disk *disk, const char *path)
{
    (void)disk;
    return strcmp(path, "/proc") == 0;
}

TEST_WITH(an_idle_writer_measures_free_space_without_blocking_callers, begin, end)
{
    static const struct disk_operations hanging = {.free_space = hanging_free_space, .lacks_inodes = proc_lacks_inodes};
    test.disk.port.operations = &hanging;
    sem_init(&space_requested, 0, 0);
    sem_init(&space_gate, 0, 0);
    os_disk_queue_watch_space(test.queue, ".", "/proc");
    while (sem_wait(&space_requested) != 0) {}
    assert_false(os_disk_queue_space(test.queue).is_known);
    sem_post(&space_gate);
    while (sem_wait(&space_requested) != 0) {
    } /* the second measurement hangs, and the first result remains available */
    struct disk_space space = os_disk_queue_space(test.queue);
    assert_true(space.is_known && !space.is_shared && space.lacks_inodes);
    assert_int_equal(space.log_free_bytes, 1 << 20);
    assert_int_equal(space.snapshot_free_bytes, 5 << 20);
    for (int i = 0; i < 100; i++) sem_post(&space_gate);
    finish();
}

int main(void)
{
    return unit_run(own_directory_enter, own_directory_leave);
}
