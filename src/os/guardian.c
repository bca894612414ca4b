#define _GNU_SOURCE 1
#include "os/guardian.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "os/clock.h"

/* The system only reports the end of our own children, so the guardian looks again after this time. */
#define POLL_INTERVAL (100 * TIME_NS_PER_MS)
/* The most processes that are signalled at once, and the most sessions that they have. */
#define IDS_MAX 4096u
/* The most steps from a process up to us. A step is repeated if a process on the way has just ended. */
#define STEPS_MAX 1000u

struct pid_set {
    pid_t list[IDS_MAX];
    size_t count;
};

struct supervisor {
    pid_t self, child;
    int exit_code;  /* -1 while the program runs */
    int command_fd; /* -1 when the pipe of orders has ended */
    sigset_t sent;  /* signals that orders told us to pass on */
    bool stopping;  /* the whole program was told to end */
    time_ns stop_at, kill_at;
    struct pid_set sessions; /* sessions that a part of the program was in */
};

/* ---- all processes of the program ---- */

struct proc_stat {
    char state;
    int parent, session;
};

/* Returns false if there is no such process, or if we aren't allowed to see it. */
static bool read_proc_stat(pid_t pid, struct proc_stat *out)
{
    char path[32], text[512];
    snprintf(path, sizeof path, "/proc/%d/stat", (int)pid);
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return false;
    ssize_t size = read(file, text, sizeof text - 1);
    close(file);
    if (size <= 0) return false;
    text[size] = '\0';
    /* The format is "PID (NAME) STATE PARENT GROUP SESSION …". The name may contain brackets. */
    const char *behind = strrchr(text, ')');
    return behind != NULL && sscanf(behind, ") %c %d %*d %d", &out->state, &out->parent, &out->session) == 3;
}

static bool pid_set_contains(const struct pid_set *pid_set, pid_t id)
{
    for (size_t i = 0; i < pid_set->count; i++) {
        if (pid_set->list[i] == id) return true;
    }
    return false;
}

/* Returns false if the id is there already, or if there is no room. */
static bool pid_set_add(struct pid_set *pid_set, pid_t id)
{
    if (pid_set->count == IDS_MAX || pid_set_contains(pid_set, id)) return false;
    pid_set->list[pid_set->count++] = id;
    return true;
}

/* Returns true if the process is below us, but not below a daemon. */
static bool is_supervised(const struct supervisor *supervisor, pid_t pid, pid_t *session)
{
    struct proc_stat process;
    if (!read_proc_stat(pid, &process) || process.state == 'Z') return false;
    *session = process.session;
    pid_t at = pid;
    for (unsigned step = 0; step < STEPS_MAX && process.parent > 0; step++) {
        if (process.parent == supervisor->self)
            return at == supervisor->child || pid_set_contains(&supervisor->sessions, process.session);
        at = process.parent;
        if (read_proc_stat(at, &process)) continue;
        at = pid; /* its parent has just ended, so it has a new one */
        if (!read_proc_stat(at, &process)) return false;
    }
    return false;
}

/* Finds all processes of the program, and returns false if there are none. Remembers their sessions, because a process
   whose parent has ended may look like a daemon. */
static bool find_supervised(struct supervisor *supervisor, struct pid_set *out)
{
    out->count = 0;
    DIR *entries = opendir("/proc");
    struct dirent *entry;
    while (entries != NULL && (entry = readdir(entries)) != NULL) {
        pid_t pid = (pid_t)strtol(entry->d_name, NULL, 10), session;
        if (pid <= 0 || !is_supervised(supervisor, pid, &session)) continue;
        pid_set_add(out, pid);
        pid_set_add(&supervisor->sessions, session);
    }
    if (entries != NULL) closedir(entries);
    if (supervisor->exit_code < 0) pid_set_add(out, supervisor->child); /* finds the program even without /proc */
    return out->count > 0;
}

/* Repeats until no new process is found, because a process may start another one before it gets the signal. */
static void signal_supervised(struct supervisor *supervisor, int signal_number)
{
    struct pid_set found, done = {.count = 0};
    for (bool more = true; more;) {
        more = false;
        find_supervised(supervisor, &found);
        for (size_t i = 0; i < found.count; i++) {
            if (!pid_set_add(&done, found.list[i])) continue;
            kill(found.list[i], signal_number);
            more = true;
        }
    }
}

/* ---- signals and orders ---- */

static void wait_for_command_or_exit(const struct supervisor *supervisor)
{
    time_ns now = clock_now(), until = supervisor->kill_at;
    if (!supervisor->stopping && supervisor->stop_at < until) until = supervisor->stop_at;
    if (supervisor->exit_code >= 0 || until <= now) until = now + POLL_INTERVAL;
    struct timespec timeout = {.tv_sec = (until - now) / TIME_NS_PER_S, .tv_nsec = (until - now) % TIME_NS_PER_S};
    struct pollfd command_fd = {.fd = supervisor->command_fd, .events = POLLIN};
    sigset_t blocked;
    sigfillset(&blocked);
    sigdelset(&blocked, SIGCHLD);
    ppoll(&command_fd, 1, until == TIME_NS_NEVER ? NULL : &timeout, &blocked);
}

/* Returns true if a terminal sent the signal. A terminal sends Ctrl-C to all processes in its foreground: to us, and to
   the program too. */
static bool terminal_sent(int signal_number)
{
    sigset_t one;
    siginfo_t info;
    sigemptyset(&one);
    sigaddset(&one, signal_number);
    return sigtimedwait(&one, &info, &(struct timespec){0}) == signal_number && info.si_code == SI_KERNEL;
}

static void read_commands(struct supervisor *supervisor)
{
    struct supervisor_command command;
    ssize_t got = -1;
    while (supervisor->command_fd >= 0 &&
           (got = read(supervisor->command_fd, &command, sizeof command)) == sizeof command) {
        if (command.signal_number != 0) {
            sigaddset(&supervisor->sent, command.signal_number);
            if (!terminal_sent(command.signal_number)) signal_supervised(supervisor, command.signal_number);
        } else if (!supervisor->stopping) {
            supervisor->stop_at = command.stop_at;
            supervisor->kill_at = command.kill_at;
        } else if (command.kill_at < supervisor->kill_at) {
            supervisor->kill_at = command.kill_at;
        }
    }
    if (got != 0) return;
    supervisor->command_fd = -1;
    supervisor->stop_at = 0;
}

/* Returns true if the signal was sent to us or the program. A signal to the whole process group may reach the program
   before our order does. */
static bool was_signal_sent(const struct supervisor *supervisor, int signal_number)
{
    sigset_t pending;
    sigpending(&pending);
    return sigismember(&supervisor->sent, signal_number) == 1 || sigismember(&pending, signal_number) == 1;
}

static void reap_children(struct supervisor *supervisor)
{
    int status;
    pid_t pid;
    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        if (pid != supervisor->child) continue;
        supervisor->exit_code = WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
        if (was_signal_sent(supervisor, SIGTERM)) {
            supervisor->stopping = true; /* some programs end at once on a second SIGTERM */
        } else if (WIFSIGNALED(status) || was_signal_sent(supervisor, SIGINT) || was_signal_sent(supervisor, SIGHUP)) {
            supervisor->stop_at = 0;
        }
    }
}

static void supervise(struct supervisor *supervisor)
{
    struct pid_set left;
    while (supervisor->exit_code < 0 || (supervisor->stopping && find_supervised(supervisor, &left))) {
        wait_for_command_or_exit(supervisor);
        read_commands(supervisor);
        reap_children(supervisor);
        time_ns now = clock_now();
        if (!supervisor->stopping && now >= supervisor->stop_at) {
            supervisor->stopping = true;
            signal_supervised(supervisor, SIGTERM);
        }
        if (now >= supervisor->kill_at) signal_supervised(supervisor, SIGKILL);
    }
}

/* ---- start ---- */

/* Closes all other files that this process has inherited. Otherwise a connection, for example, would stay open here
   after the program and our parent have closed it. */
static void close_all_but(int command_fd)
{
    if (command_fd > STDERR_FILENO + 1) close_range(STDERR_FILENO + 1, (unsigned)command_fd - 1, 0);
    close_range((unsigned)command_fd + 1, ~0u, 0);
}

/* Changes our name, so that killing all programs of the old name doesn't kill the guardian, which must end the
   processes that they leave. */
static void set_process_name(void)
{
    static const char name[] = "guardian";
    prctl(PR_SET_NAME, name);
    size_t size = strlen(program_invocation_name);
    memset(program_invocation_name, 0, size);
    memcpy(program_invocation_name, name, size < sizeof name ? size : sizeof name - 1);
}

static void interrupt_ppoll(int signal_number)
{
    (void)signal_number;
}

static _Noreturn void exit_with_errno(int failure)
{
    int reason = errno;
    if (write(failure, &reason, sizeof reason) < 0) _exit(126);
    _exit(127);
}

static _Noreturn void exec_child(char *const *arguments, char **environment, pid_t parent, int failure)
{
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) _exit(1);
    /* Resets the signals that we handle or ignore. Signals that our parent was told to ignore, as by nohup, stay
       ignored. */
    for (int number = 1; number < NSIG; number++) {
        struct sigaction action;
        bool ours = number == SIGPIPE || number == SIGXFSZ;
        if (ours || (sigaction(number, NULL, &action) == 0 && action.sa_handler != SIG_IGN)) signal(number, SIG_DFL);
    }
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    execvpe(arguments[0], arguments, environment);
    exit_with_errno(failure);
}

_Noreturn void supervisor_run(char *const *arguments, char **environment, int command_fd, int failure)
{
    struct supervisor supervisor = {.self = getpid(),
                                    .exit_code = -1,
                                    .command_fd = command_fd,
                                    .stop_at = TIME_NS_NEVER,
                                    .kill_at = TIME_NS_NEVER};
    sigemptyset(&supervisor.sent);
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    signal(SIGCHLD, interrupt_ppoll); /* it must interrupt ppoll */
    supervisor.child = fork();
    if (supervisor.child == 0) exec_child(arguments, environment, supervisor.self, failure);
    if (supervisor.child < 0) exit_with_errno(failure);
    pid_set_add(&supervisor.sessions, getsid(0));
    pid_set_add(&supervisor.sessions, supervisor.child); /* in case the program makes its own session */
    close(failure); /* our parent waits until the program and this process have both closed it */
    close_all_but(command_fd);
    set_process_name();
    supervise(&supervisor);
    _exit(supervisor.exit_code);
}
