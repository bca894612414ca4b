#define _GNU_SOURCE 1
#include "os/process.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "os/guardian.h"

struct os_process {
    uv_signal_t children; /* SIGCHLD */
    struct os_loop *loop;
    pid_t supervisor;
    int command_fd; /* a pipe to the supervisor */
    os_process_exited *ended;
    void *user;
    bool has_exited;
};

static size_t count_strings(char *const *list)
{
    size_t count = 0;
    while (list[count] != NULL) count++;
    return count;
}

static bool defines_variable(char *const *variables, const char *variable)
{
    size_t size = strcspn(variable, "=") + 1;
    for (; *variables != NULL; variables++) {
        if (strncmp(*variables, variable, size) == 0) return true;
    }
    return false;
}

static char **environment_with(char *const *variables)
{
    size_t count = count_strings(variables);
    char **all = mem_alloc((count + count_strings(environ) + 1) * sizeof *all);
    memcpy(all, variables, count * sizeof *all);
    for (char **inherited = environ; *inherited != NULL; inherited++) {
        if (!defines_variable(variables, *inherited)) all[count++] = *inherited;
    }
    all[count] = NULL;
    return all;
}

/* Returns 0, or the errno of the failed pipe, fork or exec. */
static int spawn_supervisor(struct os_process *process, char *const *arguments, char **environment)
{
    int failure[2], command_fd[2], reason = 0;
    if (pipe2(failure, O_CLOEXEC) != 0) return errno;
    if (pipe2(command_fd, O_CLOEXEC | O_NONBLOCK) != 0) {
        reason = errno;
        close(failure[0]);
        close(failure[1]);
        return reason;
    }
    /* Block all signals across the fork. Otherwise libuv's handler could run in the new process and wake the parent's
       loop. */
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    process->supervisor = fork();
    if (process->supervisor == 0) supervisor_run(arguments, environment, command_fd[0], failure[1]);
    if (process->supervisor < 0) reason = errno;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    process->command_fd = command_fd[1];
    close(command_fd[0]);
    close(failure[1]);
    /* EOF on this pipe means that exec succeeded. */
    ssize_t got = -1;
    while (reason == 0 && (got = read(failure[0], &reason, sizeof reason)) < 0 && errno == EINTR) continue;
    close(failure[0]);
    if (got > 0) waitpid(process->supervisor, NULL, 0);
    if (reason != 0) close(process->command_fd);
    return reason;
}

static void process_handle_closed(uv_handle_t *handle)
{
    mem_free(handle->data);
}

static void on_sigchld(uv_signal_t *children, int signal_number)
{
    (void)signal_number;
    struct os_process *process = children->data;
    int status;
    if (process->has_exited || waitpid(process->supervisor, &status, WNOHANG) != process->supervisor) return;
    os_loop_note_event(process->loop);
    process->has_exited = true;
    process->ended(process->user, WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status));
}

enum error os_process_start(struct os_loop *loop, char *const *arguments, char *const *variables,
                            os_process_exited *ended, void *user, struct os_process **out)
{
    struct os_process *process = mem_alloc_zero(sizeof *process);
    process->loop = loop;
    process->ended = ended;
    process->user = user;
    process->children.data = process;
    CHECK(uv_signal_init(os_loop_uv(loop), &process->children) == 0);
    /* Before the fork, so that no exit is missed. */
    CHECK(uv_signal_start(&process->children, on_sigchld, SIGCHLD) == 0);
    char **environment = environment_with(variables);
    int reason = spawn_supervisor(process, arguments, environment);
    mem_free(environment);
    if (reason == 0) {
        *out = process;
        return ERR_OK;
    }
    uv_close((uv_handle_t *)&process->children, process_handle_closed);
    return reason == ENOENT ? ERR_NO_FILE : reason == EACCES ? ERR_NO_PERMISSION : ERR_IO;
}

/* Sends a command, ignoring errors. The pipe can buffer hours of commands, and they don't matter once the child has
   exited. */
static void send_supervisor_command(struct os_process *process, struct supervisor_command command)
{
    ssize_t written = write(process->command_fd, &command, sizeof command);
    (void)written;
}

void os_process_signal(struct os_process *process, int signal_number)
{
    send_supervisor_command(process, (struct supervisor_command){.signal_number = signal_number});
}

void os_process_set_deadlines(struct os_process *process, time_ns stop_at, time_ns kill_at)
{
    send_supervisor_command(process, (struct supervisor_command){.stop_at = stop_at, .kill_at = kill_at});
}

void os_process_free(struct os_process *process)
{
    CHECK(process->has_exited);
    close(process->command_fd);
    uv_close((uv_handle_t *)&process->children, process_handle_closed);
}
