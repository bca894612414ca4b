#include "os/loop.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "../unit.h"
#include "base/mem.h"
#include "base/random.h"

/* A loop whose handler records one word for each event, and may react to it. */
struct recorder {
    struct os_loop *loop;
    struct loop *port;
    char text[512];
    int iterations;
    int timers;
    void (*on_timer)(struct recorder *recorder);
    void (*on_iteration_end)(struct recorder *recorder);
};

static void record(struct recorder *recorder, const char *word)
{
    size_t size = strlen(recorder->text);
    snprintf(recorder->text + size, sizeof recorder->text - size, "%s%s", size > 0 ? " " : "", word);
}

static void timer(void *user)
{
    struct recorder *recorder = user;
    recorder->timers++;
    record(recorder, "timer");
    if (recorder->on_timer != NULL) recorder->on_timer(recorder);
}

static void iteration_end(void *user)
{
    struct recorder *recorder = user;
    recorder->iterations++;
    record(recorder, "end");
    if (recorder->on_iteration_end != NULL) recorder->on_iteration_end(recorder);
}

static const struct loop_handler handler = {.timer = timer, .iteration_end = iteration_end};

static void begin(struct recorder *recorder)
{
    *recorder = (struct recorder){.loop = os_loop_new(NULL, NULL)};
    recorder->port = os_loop_port(recorder->loop);
    loop_attach(recorder->port, &handler, recorder);
}

static void stop(struct recorder *recorder)
{
    loop_stop(recorder->port);
}

static void in_ms(struct recorder *recorder, int64_t ms)
{
    loop_set_timer(recorder->port, loop_now(recorder->port) + ms * TIME_NS_PER_MS);
}

/* Counts libuv's rounds, which shows how often the process woke up. */
static void count_round(uv_prepare_t *prepare)
{
    ++*(int *)prepare->data;
}

TEST(idle_loop_ends_no_iteration_and_does_not_wake_up)
{
    struct recorder recorder;
    begin(&recorder);
    int rounds = 0;
    uv_prepare_t prepare;
    uv_prepare_init(os_loop_uv(recorder.loop), &prepare);
    prepare.data = &rounds;
    uv_prepare_start(&prepare, count_round);
    recorder.on_timer = stop;
    in_ms(&recorder, 100);
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "end timer end");
    /* One round waits. The kernel's clock may be slightly ahead of libuv's, which adds another round. */
    assert_in_range(rounds, 1, 4);
    uv_close((uv_handle_t *)&prepare, NULL);
    os_loop_free(recorder.loop);
}

static void stop_on_first_iteration(struct recorder *recorder)
{
    if (recorder->iterations == 1) stop(recorder);
}

TEST(stop_ends_the_run_after_the_iteration)
{
    struct recorder recorder;
    begin(&recorder);
    /* Stopping before the run: the first iteration still ends. */
    stop(&recorder);
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "end");

    /* Stopping in iteration_end. The loop may run again afterwards. */
    recorder.text[0] = 0;
    recorder.iterations = 0;
    recorder.on_iteration_end = stop_on_first_iteration;
    loop_set_timer(recorder.port, 0);
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "end");

    /* A timer that was due at the stop fires in the next run. */
    recorder.text[0] = 0;
    recorder.on_iteration_end = NULL;
    recorder.on_timer = stop;
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "end timer end");
    os_loop_free(recorder.loop);
}

struct early {
    struct recorder *recorder;
    struct random random;
    time_ns deadline;
    int left;
};

static struct early early;

static void set_random_deadline(void)
{
    time_ns now = loop_now(early.recorder->port);
    /* Between 1 ms ago and 3 ms ahead, at any nanosecond. */
    early.deadline = now - TIME_NS_PER_MS + (time_ns)random_below(&early.random, 4 * (uint64_t)TIME_NS_PER_MS);
    loop_set_timer(early.recorder->port, early.deadline);
}

static void check_not_early(struct recorder *recorder)
{
    assert_true(loop_now(recorder->port) >= early.deadline);
    assert_true((time_ns)uv_hrtime() >= loop_now(recorder->port));
    if (--early.left == 0) {
        stop(recorder);
    } else {
        set_random_deadline();
    }
}

TEST(timer_is_never_early_and_is_never_lost)
{
    struct recorder recorder;
    begin(&recorder);
    early = (struct early){.recorder = &recorder, .left = 300};
    random_seed(&early.random, 7);
    recorder.on_timer = check_not_early;
    set_random_deadline();
    os_loop_run(recorder.loop);
    assert_int_equal(recorder.timers, 300);
    os_loop_free(recorder.loop);
}

static void set_past_deadline_once(struct recorder *recorder)
{
    if (recorder->timers < 3) {
        loop_set_timer(recorder->port, loop_now(recorder->port) - 1);
    } else {
        stop(recorder);
    }
}

TEST(past_deadline_fires_in_the_next_iteration)
{
    struct recorder recorder;
    begin(&recorder);
    /* A timer that iteration_end sets fires without another event. A timer that the timer's callback sets doesn't fire
       in the same iteration. */
    recorder.on_iteration_end = set_past_deadline_once;
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "end timer end timer end timer end");

    recorder.text[0] = 0;
    recorder.timers = 0;
    recorder.on_iteration_end = NULL;
    recorder.on_timer = set_past_deadline_once;
    loop_set_timer(recorder.port, INT64_MIN);
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "end timer end timer end timer end");
    os_loop_free(recorder.loop);
}

static void stop_libuv(uv_timer_t *end)
{
    struct recorder *recorder = end->data;
    os_loop_note_event(recorder->loop);
    record(recorder, "stop");
    stop(recorder);
}

TEST(setting_the_timer_replaces_it_and_never_clears_it)
{
    struct recorder recorder;
    begin(&recorder);
    uv_timer_t end;
    uv_timer_init(os_loop_uv(recorder.loop), &end);
    end.data = &recorder;

    in_ms(&recorder, 1);
    loop_set_timer(recorder.port, TIME_NS_NEVER);
    uv_timer_start(&end, stop_libuv, 20, 0);
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "end stop end");

    recorder.text[0] = 0;
    in_ms(&recorder, 1);
    in_ms(&recorder, 60000);
    uv_timer_start(&end, stop_libuv, 20, 0);
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "end stop end");

    recorder.text[0] = 0;
    in_ms(&recorder, 60000);
    in_ms(&recorder, 1);
    recorder.on_timer = stop;
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "end timer end");

    uv_close((uv_handle_t *)&end, NULL);
    os_loop_free(recorder.loop);
}

static void pipe_ready(uv_poll_t *poll, int status, int events)
{
    struct recorder *recorder = poll->data;
    assert_int_equal(status, 0);
    assert_int_equal(events, UV_READABLE);
    os_loop_note_event(recorder->loop);
    record(recorder, "bytes");
    uv_poll_stop(poll);
}

TEST(waiting_bytes_go_before_an_overdue_timer)
{
    struct recorder recorder;
    begin(&recorder);
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    assert_int_equal(write(ends[1], "x", 1), 1);
    uv_poll_t poll;
    assert_int_equal(uv_poll_init(os_loop_uv(recorder.loop), &poll, ends[0]), 0);
    poll.data = &recorder;
    uv_poll_start(&poll, UV_READABLE, pipe_ready);
    loop_set_timer(recorder.port, loop_now(recorder.port) - TIME_NS_PER_S);
    recorder.on_timer = stop;
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "end bytes timer end");
    uv_close((uv_handle_t *)&poll, NULL);
    close(ends[0]);
    close(ends[1]);
    os_loop_free(recorder.loop);
}

static void clear_timer_when_bytes_come(uv_poll_t *poll, int status, int events)
{
    struct recorder *recorder = poll->data;
    pipe_ready(poll, status, events);
    in_ms(recorder, 60000);
    stop(recorder);
}

TEST(bytes_can_postpone_an_overdue_timer)
{
    struct recorder recorder;
    begin(&recorder);
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    assert_int_equal(write(ends[1], "x", 1), 1);
    uv_poll_t poll;
    assert_int_equal(uv_poll_init(os_loop_uv(recorder.loop), &poll, ends[0]), 0);
    poll.data = &recorder;
    uv_poll_start(&poll, UV_READABLE, clear_timer_when_bytes_come);
    loop_set_timer(recorder.port, loop_now(recorder.port) - TIME_NS_PER_S);
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "end bytes end");
    uv_close((uv_handle_t *)&poll, NULL);
    close(ends[0]);
    close(ends[1]);
    os_loop_free(recorder.loop);
}

static time_ns seen[2];

static void read_clock_twice(struct recorder *recorder)
{
    time_ns before = loop_now(recorder->port);
    uv_sleep(2);
    assert_true(loop_now(recorder->port) == before);
    if (recorder->iterations > 2) stop(recorder);
    seen[recorder->iterations > 2] = before;
    loop_set_timer(recorder->port, 0);
}

TEST(time_is_constant_only_within_an_iteration)
{
    struct recorder recorder;
    begin(&recorder);
    time_ns before = loop_now(recorder.port);
    uv_sleep(1);
    assert_true(loop_now(recorder.port) > before); /* the loop isn't running */
    recorder.on_iteration_end = read_clock_twice;
    os_loop_run(recorder.loop);
    assert_true(seen[0] > before);
    assert_true(seen[1] >= seen[0] + TIME_NS_PER_MS);
    os_loop_free(recorder.loop);
}

struct recorded_task {
    struct os_task task;
    struct recorder *recorder;
    const char *word;
    struct recorded_task *defers;
};

static void record_task(struct os_task *task)
{
    struct recorded_task *recorded = (struct recorded_task *)task;
    record(recorded->recorder, recorded->word);
    if (recorded->defers != NULL) os_loop_defer(recorded->recorder->loop, &recorded->defers->task);
    mem_free(recorded);
}

static struct recorded_task *new_task(struct recorder *recorder, const char *word)
{
    struct recorded_task *recorded = mem_alloc_zero(sizeof *recorded);
    *recorded = (struct recorded_task){.task = {.run = record_task}, .recorder = recorder, .word = word};
    return recorded;
}

static void defer_three(struct recorder *recorder)
{
    struct recorded_task *a = new_task(recorder, "a"), *b = new_task(recorder, "b"), *c = new_task(recorder, "c");
    a->defers = c;
    os_loop_defer(recorder->loop, &a->task);
    os_loop_defer(recorder->loop, &b->task);
    os_loop_defer(recorder->loop, &a->task); /* the second call has no effect */
    assert_true(a->task.queued);
    assert_false(c->task.queued);
}

static void defer_one_and_stop_later(struct recorder *recorder)
{
    if (recorder->iterations == 3) {
        os_loop_defer(recorder->loop, &new_task(recorder, "late")->task);
    } else if (recorder->iterations == 4) {
        stop(recorder);
    }
}

TEST(deferred_tasks_run_in_order_before_the_iteration_ends)
{
    struct recorder recorder;
    begin(&recorder);
    recorder.on_timer = defer_three;
    recorder.on_iteration_end = defer_one_and_stop_later;
    loop_set_timer(recorder.port, 0);
    os_loop_run(recorder.loop);
    /* If a task or iteration_end defers a task, it runs in the next iteration, which needs no other event. */
    assert_string_equal(recorder.text, "end timer a b end c end late end");
    os_loop_free(recorder.loop);
}

TEST(tasks_from_before_the_run_come_first)
{
    struct recorder recorder;
    begin(&recorder);
    os_loop_defer(recorder.loop, &new_task(&recorder, "a")->task);
    stop(&recorder);
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "a end");
    /* A task that is still waiting runs when the loop is freed, because its owner waits for it. */
    os_loop_defer(recorder.loop, &new_task(&recorder, "b")->task);
    os_loop_free(recorder.loop);
    assert_string_equal(recorder.text, "a end b");
}

TEST(without_a_handler_the_loop_still_runs)
{
    struct recorder recorder;
    begin(&recorder);
    loop_attach(recorder.port, NULL, NULL);
    uv_timer_t end;
    uv_timer_init(os_loop_uv(recorder.loop), &end);
    end.data = &recorder;
    uv_timer_start(&end, stop_libuv, 5, 0);
    loop_set_timer(recorder.port, 0);
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "stop");
    uv_close((uv_handle_t *)&end, NULL);
    os_loop_free(recorder.loop);
}

static struct recorder *signaled_recorder;

static void signaled(void *user, int number)
{
    assert_ptr_equal(user, &signaled_recorder);
    record(signaled_recorder, number == SIGTERM ? "TERM" : number == SIGINT ? "INT" : number == SIGHUP ? "HUP" : "?");
    if (number == SIGINT) stop(signaled_recorder);
}

static void raise_signals(struct recorder *recorder)
{
    if (recorder->iterations == 1) raise(SIGTERM);
    if (recorder->iterations == 2) raise(SIGHUP);
    if (recorder->iterations == 3) raise(SIGINT);
}

TEST(signals_arrive_as_events)
{
    signal(SIGHUP, SIG_DFL); /* nohup may have ignored this signal */
    struct recorder recorder = {.loop = os_loop_new(signaled, &signaled_recorder)};
    recorder.port = os_loop_port(recorder.loop);
    signaled_recorder = &recorder;
    loop_attach(recorder.port, &handler, &recorder);
    recorder.on_iteration_end = raise_signals;
    os_loop_run(recorder.loop);
    assert_string_equal(recorder.text, "end TERM end HUP end INT end");
    os_loop_free(recorder.loop);
}

TEST(an_ignored_hangup_stays_ignored)
{
    signal(SIGHUP, SIG_IGN);
    struct os_loop *loop = os_loop_new(signaled, NULL);
    assert_true(signal(SIGHUP, SIG_DFL) == SIG_IGN);
    os_loop_free(loop);
}

TEST(without_a_callback_signals_keep_their_effect)
{
    struct os_loop *loop = os_loop_new(NULL, NULL);
    struct sigaction action;
    assert_int_equal(sigaction(SIGTERM, NULL, &action), 0);
    assert_true(action.sa_handler == SIG_DFL);
    assert_int_equal(sigaction(SIGINT, NULL, &action), 0);
    assert_true(action.sa_handler == SIG_DFL);
    os_loop_free(loop);
}

TEST(writing_to_a_closed_pipe_is_an_error_and_no_signal)
{
    signal(SIGPIPE, SIG_DFL);
    struct os_loop *loop = os_loop_new(NULL, NULL);
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    close(ends[0]);
    assert_int_equal(write(ends[1], "x", 1), -1);
    assert_int_equal(errno, EPIPE);
    close(ends[1]);
    os_loop_free(loop);
}

TEST(entropy_fills_all_and_differs)
{
    struct os_loop *loop = os_loop_new(NULL, NULL);
    enum { SIZE = 100000 };
    uint8_t *a = mem_alloc_zero(SIZE), *b = mem_alloc_zero(SIZE);
    loop_entropy(os_loop_port(loop), a, 0);
    assert_int_equal(a[0], 0);
    loop_entropy(os_loop_port(loop), a, SIZE);
    loop_entropy(os_loop_port(loop), b, SIZE);
    /* The chance that 16 bytes are equal or all zero is only 2^-128. */
    static const uint8_t zero[16];
    for (size_t i = 0; i + 16 <= SIZE; i += 16) {
        assert_memory_not_equal(a + i, b + i, 16);
        assert_memory_not_equal(a + i, zero, 16);
    }
    mem_free(a);
    mem_free(b);
    os_loop_free(loop);
}

TEST(wall_clock_is_the_systems)
{
    struct os_loop *loop = os_loop_new(NULL, NULL);
    time_t before = time(NULL);
    time_ns at = loop_wall_clock(os_loop_port(loop));
    /* time() may be a tick behind the precise clock. */
    assert_in_range(at / TIME_NS_PER_S, before, time(NULL) + 1);
    os_loop_free(loop);
}
