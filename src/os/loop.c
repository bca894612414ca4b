#include "os/loop.h"

#include <signal.h>
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "os/thread.h"

#define FREE_WAIT_MS 500
#define FREE_STEP_MS 5

struct os_loop {
    struct loop port;
    uv_loop_t uv;
    uv_timer_t timer;
    uv_async_t keep_alive; /* a dummy handle: without an active handle, libuv's poll wouldn't block */
    uv_signal_t signals[3];

    const struct loop_handler *handler;
    void *user;
    void (*signalled)(void *user, int signal_number);
    void *signalled_user;
    bool handles_signals;

    time_ns now; /* cached time of this iteration; 0 until first read */
    time_ns deadline;
    bool timer_due; /* libuv's timer has fired for `deadline` */

    STAILQ_HEAD(, os_task) tasks;

    bool running;
    bool event_noted;
    bool stopping;
};

static struct os_loop *loop_of(struct loop *port)
{
    return CONTAINER_OF(port, struct os_loop, port);
}

static time_ns loop_port_now(struct loop *port)
{
    struct os_loop *loop = loop_of(port);
    if (loop->now != 0) return loop->now;

    time_ns now = (time_ns)uv_hrtime();
    if (loop->running) loop->now = now;
    return now;
}

static time_ns os_loop_precise_now(struct loop *port)
{
    (void)port;
    return (time_ns)uv_hrtime();
}
static time_ns loop_port_cpu_time(struct loop *port)
{
    (void)port;
    return os_process_cpu_time();
}
static time_ns loop_port_wall_clock(struct loop *port)
{
    (void)port;
    return clock_wall();
}

static void loop_timer_fired(uv_timer_t *timer)
{
    struct os_loop *loop = timer->data;
    loop->timer_due = true;
    /* libuv may run this callback just before it polls for I/O. uv_stop keeps that poll from blocking, which would
       delay the timer's handler. */
    uv_stop(&loop->uv);
}

static void loop_port_set_timer(struct loop *port, time_ns deadline)
{
    struct os_loop *loop = loop_of(port);
    if (deadline == loop->deadline) return;
    loop->deadline = deadline;
    loop->timer_due = false;
    if (deadline == TIME_NS_NEVER) {
        uv_timer_stop(&loop->timer);
        return;
    }
    if (deadline <= loop_port_now(port)) {
        /* The deadline has passed, so mark the timer as due directly. A libuv timer would wait at least a
           millisecond. */
        uv_timer_stop(&loop->timer);
        loop->timer_due = true;
        return;
    }
    /* libuv's timers use a cached clock with millisecond resolution. Round the absolute time up, so that the timer
       never fires before the deadline. */
    uint64_t deadline_ms = (uint64_t)deadline / TIME_NS_PER_MS + (deadline % TIME_NS_PER_MS != 0);
    uint64_t now_ms = uv_now(&loop->uv);
    CHECK(uv_timer_start(&loop->timer, loop_timer_fired, deadline_ms > now_ms ? deadline_ms - now_ms : 0, 0) == 0);
}

static void loop_port_attach(struct loop *port, const struct loop_handler *handler, void *user)
{
    struct os_loop *loop = loop_of(port);
    loop->handler = handler;
    loop->user = user;
}

static void loop_port_stop(struct loop *port)
{
    loop_of(port)->stopping = true;
}

void os_random(void *data, size_t size)
{
    if (uv_random(NULL, NULL, data, size, 0, NULL) == 0) return;

    /* libuv reads the device by itself if getrandom(2) is missing, but not if a sandbox denies it. */
    FILE *device = fopen("/dev/urandom", "re");
    CHECK(device != NULL && setvbuf(device, NULL, _IONBF, 0) == 0 && fread(data, 1, size, device) == size);
    fclose(device);
}

static void loop_port_entropy(struct loop *port, void *data, size_t size)
{
    (void)port;
    os_random(data, size);
}

static const struct loop_operations operations = {
    .now = loop_port_now,
    .precise_now = os_loop_precise_now,
    .wall_clock = loop_port_wall_clock,
    .cpu_time = loop_port_cpu_time,
    .set_timer = loop_port_set_timer,
    .attach = loop_port_attach,
    .stop = loop_port_stop,
    .entropy = loop_port_entropy,
};

static void loop_signal_arrived(uv_signal_t *handle, int signal_number)
{
    struct os_loop *loop = handle->data;
    os_loop_note_event(loop);
    loop->signalled(loop->signalled_user, signal_number);
}

static void ignore_wakeup(uv_async_t *async)
{
    (void)async;
}

struct os_loop *os_loop_new(void (*signalled)(void *user, int signal_number), void *user)
{
    struct os_loop *loop = mem_alloc_zero(sizeof *loop);
    loop->port.operations = &operations;
    loop->deadline = TIME_NS_NEVER;
    STAILQ_INIT(&loop->tasks);
    loop->signalled = signalled;
    loop->signalled_user = user;

    signal(SIGPIPE, SIG_IGN);
    signal(SIGXFSZ, SIG_IGN);
    CHECK(uv_loop_init(&loop->uv) == 0);
    CHECK(uv_timer_init(&loop->uv, &loop->timer) == 0);
    loop->timer.data = loop;
    CHECK(uv_async_init(&loop->uv, &loop->keep_alive, ignore_wakeup) == 0);
    for (size_t i = 0; i < ARRAY_COUNT(loop->signals); i++) {
        CHECK(uv_signal_init(&loop->uv, &loop->signals[i]) == 0);
        loop->signals[i].data = loop;
    }
    return loop;
}

static void mask_termination_signals(int how)
{
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGHUP);
    pthread_sigmask(how, &signals, NULL);
}

void os_loop_defer_signals(void)
{
    mask_termination_signals(SIG_BLOCK);
}

void os_loop_poll(struct os_loop *loop)
{
    uv_run(&loop->uv, UV_RUN_NOWAIT);
}

void os_loop_catch_signals(struct os_loop *loop)
{
    if (loop->signalled == NULL || loop->handles_signals) return;
    loop->handles_signals = true;
    static const int numbers[ARRAY_COUNT(loop->signals)] = {SIGINT, SIGTERM, SIGHUP};
    for (size_t i = 0; i < ARRAY_COUNT(loop->signals); i++) {
        struct sigaction before;
        bool ignored = numbers[i] == SIGHUP && sigaction(SIGHUP, NULL, &before) == 0 && before.sa_handler == SIG_IGN;
        if (!ignored) CHECK(uv_signal_start(&loop->signals[i], loop_signal_arrived, numbers[i]) == 0);
    }
    mask_termination_signals(SIG_UNBLOCK);
}

struct os_signal {
    uv_signal_t handle;
    struct os_loop *loop;
    void (*arrived)(void *user, int signal_number);
    void *user;
};

static void os_signal_arrived(uv_signal_t *handle, int signal_number)
{
    struct os_signal *watcher = handle->data;
    os_loop_note_event(watcher->loop);
    watcher->arrived(watcher->user, signal_number);
}

struct os_signal *os_signal_new(struct os_loop *loop, int signal_number, void (*arrived)(void *user, int signal_number),
                                void *user)
{
    struct os_signal *watcher = mem_alloc(sizeof *watcher);
    *watcher = (struct os_signal){.handle.data = watcher, .loop = loop, .arrived = arrived, .user = user};
    CHECK(uv_signal_init(&loop->uv, &watcher->handle) == 0);
    CHECK(uv_signal_start(&watcher->handle, os_signal_arrived, signal_number) == 0);
    return watcher;
}

void os_free_handle_data(uv_handle_t *handle)
{
    mem_free(handle->data);
}

void os_signal_free(struct os_signal *watcher)
{
    uv_close((uv_handle_t *)&watcher->handle, os_free_handle_data);
}

struct os_ticker {
    uv_timer_t handle;
    struct os_loop *loop;
    void (*tick)(void *user);
    void *user;
};

static void os_ticker_expired(uv_timer_t *handle)
{
    struct os_ticker *ticker = handle->data;
    os_loop_note_event(ticker->loop);
    uv_stop(handle->loop); /* libuv runs timers before it waits for I/O, and this iteration must not wait */
    ticker->tick(ticker->user);
}

struct os_ticker *os_ticker_new(struct os_loop *loop, uint64_t interval_ms, void (*tick)(void *user), void *user)
{
    struct os_ticker *ticker = mem_alloc(sizeof *ticker);
    *ticker = (struct os_ticker){.handle.data = ticker, .loop = loop, .tick = tick, .user = user};
    CHECK(uv_timer_init(&loop->uv, &ticker->handle) == 0);
    CHECK(uv_timer_start(&ticker->handle, os_ticker_expired, interval_ms, interval_ms) == 0);
    return ticker;
}

void os_ticker_free(struct os_ticker *ticker)
{
    uv_close((uv_handle_t *)&ticker->handle, os_free_handle_data);
}

struct loop *os_loop_port(struct os_loop *loop)
{
    return &loop->port;
}

uv_loop_t *os_loop_uv(struct os_loop *loop)
{
    return &loop->uv;
}

void os_loop_note_event(struct os_loop *loop)
{
    loop->event_noted = true;
}

void os_loop_defer(struct os_loop *loop, struct os_task *task)
{
    if (task->queued) return;
    task->queued = true;
    STAILQ_INSERT_TAIL(&loop->tasks, task, in_loop);
}

static void run_timer(struct os_loop *loop)
{
    if (!loop->timer_due) return;
    /* Refresh the cached time, which may have been read before the deadline passed. */
    loop->now = (time_ns)uv_hrtime();
    CHECK(loop->deadline <= loop->now);
    loop->timer_due = false;
    loop->deadline = TIME_NS_NEVER;
    os_loop_note_event(loop);
    if (loop->handler != NULL && loop->handler->timer != NULL) loop->handler->timer(loop->user);
}

static void run_tasks(struct os_loop *loop)
{
    struct os_task *task = STAILQ_FIRST(&loop->tasks);
    STAILQ_INIT(&loop->tasks); /* tasks queued from now on run in the next iteration */
    while (task != NULL) {
        struct os_task *next = STAILQ_NEXT(task, in_loop); /* `run` may free the task */
        task->queued = false;
        os_loop_note_event(loop);
        task->run(task);
        task = next;
    }
}

static void end_loop_iteration(struct os_loop *loop)
{
    if (loop->event_noted) {
        loop->event_noted = false;
        if (loop->handler != NULL && loop->handler->iteration_end != NULL) loop->handler->iteration_end(loop->user);
    }
    loop->now = 0;
}

void os_loop_run(struct os_loop *loop)
{
    CHECK(!loop->running);
    loop->running = true;
    os_loop_catch_signals(loop);
    /* Refresh libuv's cached time, which isn't updated while the loop isn't running. */
    uv_update_time(&loop->uv);
    os_loop_note_event(loop);
    run_tasks(loop);
    end_loop_iteration(loop);
    while (!loop->stopping) {
        uv_run(&loop->uv, !STAILQ_EMPTY(&loop->tasks) || loop->timer_due ? UV_RUN_NOWAIT : UV_RUN_ONCE);
        run_timer(loop);
        run_tasks(loop);
        end_loop_iteration(loop);
    }
    loop->stopping = false;
    loop->running = false;
}

struct os_job {
    uv_work_t work;
    struct os_loop *loop;
    void (*run)(void *user), (*done)(void *user);
    void *user;
};

static void job_run(uv_work_t *work)
{
    struct os_job *job = work->data;
    job->run(job->user);
}

static void job_finish(uv_work_t *work, int status)
{
    (void)status;
    struct os_job *job = work->data;
    os_loop_note_event(job->loop);
    job->done(job->user);
    mem_free(job);
}

bool os_loop_run_job(struct os_loop *loop, void (*run)(void *user), void (*done)(void *user), void *user)
{
    if (!os_thread_start_pool(&loop->uv)) return false;
    struct os_job *job = mem_alloc(sizeof *job);
    *job = (struct os_job){.work.data = job, .loop = loop, .run = run, .done = done, .user = user};
    CHECK(uv_queue_work(&loop->uv, &job->work, job_run, job_finish) == 0);
    return true;
}

static _Atomic bool has_abandoned_work;

bool os_loop_has_abandoned_work(void)
{
    return has_abandoned_work;
}

void os_loop_free(struct os_loop *loop)
{
    CHECK(!loop->running);
    uv_close((uv_handle_t *)&loop->timer, NULL);
    uv_close((uv_handle_t *)&loop->keep_alive, NULL);
    for (size_t i = 0; i < ARRAY_COUNT(loop->signals); i++) uv_close((uv_handle_t *)&loop->signals[i], NULL);
    for (int waited_ms = 0; waited_ms <= FREE_WAIT_MS; waited_ms += FREE_STEP_MS) {
        uv_run(&loop->uv, UV_RUN_NOWAIT);
        run_tasks(loop);
        if (uv_loop_close(&loop->uv) == 0) {
            mem_free(loop);
            return;
        }
        uv_sleep(FREE_STEP_MS);
    }
    has_abandoned_work = true;
}
