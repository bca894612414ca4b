/*
 * Child processes that run alongside the loop: how they and their descendants terminate, their environment, and spawn
 * errors.
 */
#include <stdlib.h>

#include <fcntl.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../unit.h"
#include "base/types.h"
#include "os/process.h"

struct run {
    struct os_loop *loop;
    int exit_code;
};

static void ended(void *user, int exit_code)
{
    struct run *run = user;
    run->exit_code = exit_code;
    loop_stop(os_loop_port(run->loop));
}

static enum error start(struct run *run, const char *script, char *const *variables, struct os_process **process)
{
    char *arguments[] = {"sh", "-c", (char *)script, NULL};
    run->exit_code = -1;
    return os_process_start(run->loop, arguments, variables, TIME_NS_NEVER, TIME_NS_NEVER, ended, run, process);
}

static int run_script(struct run *run, const char *script, int signal_number)
{
    /* Two variables replace existing ones. A variable with a similar name isn't replaced. */
    char *variables[] = {"CORACLE_A=new", "CORACLE_B=", NULL};
    struct os_process *process;
    assert_int_equal(start(run, script, variables, &process), ERR_OK);
    if (signal_number != 0) os_process_signal(process, signal_number);
    os_loop_run(run->loop);
    os_process_signal(process, SIGKILL); /* too late, the process has exited */
    os_process_free(process);
    return run->exit_code;
}

TEST(exit_codes_are_those_of_shells)
{
    struct run run = {.loop = os_loop_new(NULL, NULL)};
    assert_int_equal(run_script(&run, "exit 0", 0), 0);
    assert_int_equal(run_script(&run, "exit 7", 0), 7);
    assert_int_equal(run_script(&run, "sleep 100", SIGTERM), 128 + SIGTERM);
    os_loop_free(run.loop);
}

TEST(variables_override_our_environment)
{
    struct run run = {.loop = os_loop_new(NULL, NULL)};
    setenv("CORACLE_A", "old", 1);
    setenv("CORACLE_B", "old", 1);
    setenv("CORACLE_AB", "kept", 1);
    assert_int_equal(run_script(&run, "test \"$CORACLE_A,$CORACLE_B,$CORACLE_AB\" = new,,kept", 0), 0);
    assert_int_equal(run_script(&run, "test $(env | grep -c '^CORACLE_A=') = 1", 0), 0);
    os_loop_free(run.loop);
}

TEST(spawn_errors_are_explained)
{
    struct run run = {.loop = os_loop_new(NULL, NULL)};
    static const struct {
        char *program;
        enum error error;
    } cases[] = {{"no-such-program-anywhere", ERR_NO_FILE}, {"/etc/passwd", ERR_NO_PERMISSION}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        char *arguments[] = {cases[i].program, NULL}, *none[] = {NULL};
        struct os_process *process;
        assert_int_equal(
            os_process_start(run.loop, arguments, none, TIME_NS_NEVER, TIME_NS_NEVER, ended, &run, &process),
            cases[i].error);
    }
    os_loop_free(run.loop);
}

/* ---- a process and its children ---- */

/* All descendants inherit this descriptor, and may write their process ID to it. */
#define PID_PIPE 100

static int open_pid_pipe(void)
{
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    assert_int_equal(dup2(ends[1], PID_PIPE), PID_PIPE);
    close(ends[1]);
    fcntl(ends[0], F_SETFD, FD_CLOEXEC);
    return ends[0];
}

/* Waits until `count` processes have written their IDs. Returns the last ID. */
static pid_t wait_for(int pid_pipe, int count)
{
    char text[16] = {0};
    while (count > 0) {
        size_t size = 0;
        while (read(pid_pipe, &text[size], 1) == 1 && text[size] != '\n') size++;
        assert_true(size > 0 && size < sizeof text - 1);
        count--;
    }
    return (pid_t)strtol(text, NULL, 10);
}

static bool any_descendant_runs(int pid_pipe)
{
    char byte;
    fcntl(pid_pipe, F_SETFL, O_NONBLOCK);
    return read(pid_pipe, &byte, 1) != 0;
}

/* Three processes: the child, one in its own process group, and one in its own session. The child waits for the other
   two. */
#define FAMILY                                                                                                         \
    "timeout 600 sh -c \"$CHILD\" & setsid -w sh -c \"$CHILD\" & "                                                     \
    "echo $$ >/proc/self/fd/100; while :; do wait; done"
#define CHILD_THAT_ENDS "CHILD=echo $$ >/proc/self/fd/100; exec sleep 600"
#define CHILD_THAT_STAYS "CHILD=trap '' TERM; echo $$ >/proc/self/fd/100; while :; do sleep 1; done"

static struct os_process *start_family(struct run *run, int pid_pipe, char *child)
{
    char *variables[] = {child, NULL};
    struct os_process *process;
    assert_int_equal(start(run, FAMILY, variables, &process), ERR_OK);
    close(PID_PIPE);
    wait_for(pid_pipe, 3);
    return process;
}

TEST(all_descendants_are_terminated)
{
    struct run run = {.loop = os_loop_new(NULL, NULL)};
    time_ns now = loop_now(os_loop_port(run.loop));
    static const struct {
        char *child;
        time_ns stop_in, kill_in;
        int signal_number, exit_code;
    } cases[] = {
        {CHILD_THAT_ENDS, 0, TIME_NS_PER_S * 1000, 0, 128 + SIGTERM},
        {CHILD_THAT_STAYS, 0, TIME_NS_PER_S / 5, 0, 128 + SIGTERM},
        {CHILD_THAT_STAYS, TIME_NS_PER_S * 1000, 0, 0, 128 + SIGKILL},
        {CHILD_THAT_ENDS, TIME_NS_PER_S * 1000, TIME_NS_PER_S * 1000, SIGTERM, 128 + SIGTERM},
        {CHILD_THAT_ENDS, TIME_NS_PER_S * 1000, TIME_NS_PER_S * 1000, SIGINT, 128 + SIGINT},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        int pid_pipe = open_pid_pipe();
        struct os_process *process = start_family(&run, pid_pipe, cases[i].child);
        now = loop_now(os_loop_port(run.loop));
        os_process_set_deadlines(process, now + cases[i].stop_in, now + cases[i].kill_in);
        if (cases[i].signal_number != 0) os_process_signal(process, cases[i].signal_number);
        os_loop_run(run.loop);
        assert_int_equal(run.exit_code, cases[i].exit_code);
        assert_false(any_descendant_runs(pid_pipe));
        os_process_free(process);
        close(pid_pipe);
    }
    os_loop_free(run.loop);
}

TEST(initial_deadlines_need_no_later_call)
{
    char *arguments[] = {"sleep", "600", NULL}, *none[] = {NULL};
    struct run run = {.loop = os_loop_new(NULL, NULL)};
    static const struct {
        time_ns stop_at, kill_at;
        int exit_code;
    } cases[] = {{0, TIME_NS_NEVER, 128 + SIGTERM}, {TIME_NS_NEVER, 0, 128 + SIGKILL}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct os_process *process;
        enum error error =
            os_process_start(run.loop, arguments, none, cases[i].stop_at, cases[i].kill_at, ended, &run, &process);
        assert_int_equal(error, ERR_OK);
        os_loop_run(run.loop);
        assert_int_equal(run.exit_code, cases[i].exit_code);
        os_process_free(process);
    }
    os_loop_free(run.loop);
}

TEST(all_descendants_die_with_the_parent)
{
    int pid_pipe = open_pid_pipe();
    pid_t we = fork();
    if (we == 0) {
        struct run run = {.loop = os_loop_new(NULL, NULL)};
        struct os_process *process = start_family(&run, pid_pipe, CHILD_THAT_STAYS);
        time_ns now = loop_now(os_loop_port(run.loop));
        os_process_set_deadlines(process, TIME_NS_NEVER, now + TIME_NS_PER_S / 5);
        raise(SIGKILL);
    }
    close(PID_PIPE);
    assert_int_equal(waitpid(we, NULL, 0), we);
    char byte;
    assert_int_equal(read(pid_pipe, &byte, 1), 0); /* returns 0 once no process has it open */
    close(pid_pipe);
}

TEST(a_process_that_is_left_on_purpose_keeps_running)
{
    static const struct {
        const char *script;
        int exit_code;
    } cases[] = {
        /* The child exits by itself. */
        {"sh -c 'echo $$ >/proc/self/fd/100; exec sleep 600' & exit 3", 3},
        /* A daemon. */
        {"(setsid sh -c 'echo $$ >/proc/self/fd/100; exec sleep 600' &) ; exec sleep 600", 128 + SIGTERM},
    };
    char *none[] = {NULL};
    struct run run = {.loop = os_loop_new(NULL, NULL)};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        int pid_pipe = open_pid_pipe();
        struct os_process *process;
        assert_int_equal(start(&run, cases[i].script, none, &process), ERR_OK);
        close(PID_PIPE);
        pid_t left = wait_for(pid_pipe, 1);
        if (cases[i].exit_code > 128) os_process_set_deadlines(process, 0, TIME_NS_NEVER);
        os_loop_run(run.loop);
        assert_int_equal(run.exit_code, cases[i].exit_code);
        assert_true(any_descendant_runs(pid_pipe));
        assert_int_equal(kill(left, SIGKILL), 0);
        os_process_free(process);
        close(pid_pipe);
    }
    os_loop_free(run.loop);
}
