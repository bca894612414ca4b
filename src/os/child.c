#include "os/child.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/limits.h"

/* ---- in the child, which shares the parent's memory, and so only makes system calls ---- */

static void child_reset_signals(void)
{
    for (int number = 1; number < NSIG; number++) {
        struct sigaction action;
        bool is_ignored_by_loop = number == SIGPIPE || number == SIGXFSZ;
        if (is_ignored_by_loop || (sigaction(number, NULL, &action) == 0 && action.sa_handler != SIG_IGN))
            signal(number, SIG_DFL);
    }
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
}

/* First moves each descriptor out of the way, since its number may be one that another must get. */
static bool child_arrange_descriptors(const struct os_child *child, int *failure_fd)
{
    int moved[OS_CHILD_FDS_MAX], first_free = (int)child->fd_count;
    for (unsigned i = 0; i < child->fd_count; i++) {
        int fd = child->fds[i] == OS_CHILD_NULL ? open("/dev/null", O_RDWR | O_CLOEXEC) : child->fds[i];
        moved[i] = fcntl(fd, F_DUPFD_CLOEXEC, first_free);
        if (moved[i] < 0) return false;
    }
    int moved_failure_fd = fcntl(*failure_fd, F_DUPFD_CLOEXEC, first_free);
    if (moved_failure_fd < 0) return false;
    *failure_fd = moved_failure_fd;

    for (unsigned i = 0; i < child->fd_count; i++) {
        if (dup2(moved[i], (int)i) < 0) return false;
    }
    /* libcurl's sockets lack FD_CLOEXEC. */
    for (int fd = first_free; fd < *failure_fd; fd++) close(fd);
    closefrom(*failure_fd + 1);
    return true;
}

__attribute__((noinline)) static _Noreturn void child_exec(const struct os_child *child, pid_t parent, int failure_fd)
{
    if (child->parent_death_signal != 0) {
        prctl(PR_SET_PDEATHSIG, child->parent_death_signal);
        if (getppid() != parent) _exit(1); /* it has exited already, so that signal won't come */
    }
    if (child->group == OS_CHILD_OWN_GROUP) setpgid(0, 0);
    if (child->group == OS_CHILD_OWN_SESSION) setsid();
    os_restore_core_dumps();

    bool has_directory = child->directory == NULL || chdir(child->directory) == 0;
    if (has_directory && (child->fd_count == 0 || child_arrange_descriptors(child, &failure_fd))) {
        child_reset_signals();
        execvpe(child->program != NULL ? child->program : child->arguments[0], child->arguments,
                child->environment != NULL ? child->environment : environ);
    }
    int reason = errno;
    _exit(write(failure_fd, &reason, sizeof reason) < 0 ? 126 : 127);
}

/* ---- in the parent ---- */

/* fork would copy the page tables of a large heap for each child. posix_spawn can set neither a limit nor the signal for
   the parent's death. */
static pid_t child_fork_and_exec(const struct os_child *child, int failure_fd)
{
    pid_t parent = getpid(), pid = vfork();              /* NOLINT(*.insecureAPI.vfork) */
    if (pid == 0) child_exec(child, parent, failure_fd); /* NOLINT(*.Vfork) */
    return pid;
}

int os_child_start(const struct os_child *child, pid_t *pid)
{
    int failure[2];
    if (pipe2(failure, O_CLOEXEC) != 0) return errno;

    /* None of this process's handlers may run in the child. */
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    *pid = child_fork_and_exec(child, failure[1]);
    int reason = *pid < 0 ? errno : 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);

    /* A successful exec closes the pipe. */
    close(failure[1]);
    if (*pid > 0 && TEMP_FAILURE_RETRY(read(failure[0], &reason, sizeof reason)) > 0) os_child_wait(*pid);
    close(failure[0]);
    return reason;
}

int os_child_exit_code(int status)
{
    return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

int os_child_wait(pid_t pid)
{
    int status;
    return TEMP_FAILURE_RETRY(waitpid(pid, &status, 0)) == pid ? os_child_exit_code(status) : -1;
}

static size_t count_strings(char *const *list)
{
    size_t count = 0;
    while (list[count] != NULL) count++;
    return count;
}

static bool defines_variable(char *const *variables, const char *variable)
{
    size_t size = strcspn(variable, "=");
    for (; *variables != NULL; variables++) {
        if (strcspn(*variables, "=") == size && strncmp(*variables, variable, size) == 0) return true;
    }
    return false;
}

char **os_child_environment(char *const *variables)
{
    size_t count = 0;
    char **all = mem_alloc((count_strings(variables) + count_strings(environ) + 1) * sizeof *all);
    for (char *const *variable = variables; *variable != NULL; variable++) {
        if (strchr(*variable, '=') != NULL) all[count++] = *variable;
    }
    for (char **inherited = environ; *inherited != NULL; inherited++) {
        if (!defines_variable(variables, *inherited)) all[count++] = *inherited;
    }
    all[count] = NULL;
    return all;
}
