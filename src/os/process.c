#include "os/process.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/types.h"
#include "os/child.h"
#include "os/file.h"

/*
 * The supervisor is a small process between this process (the parent) and the child. It ensures that the child
 * terminates on time, even if the parent hangs or is killed.
 *
 *     parent ── commands ──▶ supervisor ──▶ child ──▶ descendants
 *            ◀─ exit code ──
 *
 * It supervises the child and all its descendants, in any process group or session. Orphans are reparented to the
 * supervisor (PR_SET_CHILD_SUBREAPER) and remain supervised, except those that started their own session: they are
 * daemons, which detached on purpose.
 *
 * The supervisor sends SIGTERM to all supervised processes, and SIGKILL at `kill_at`, if
 * - `stop_at` has passed. The parent keeps extending this deadline, so it also expires if the parent hangs or is
 *   stopped;
 * - the command pipe reaches EOF, for example because the parent was killed;
 * - the child was killed by a signal, but left descendants behind.
 *
 * It then exits once no supervised process is left. If the child exits on its own, its descendants keep running.
 *
 * process.h says how a service differs.
 *
 * If the supervisor itself gets SIGKILL, the child is killed too, but its descendants aren't. The supervisor can't
 * signal other users' processes.
 */

struct supervisor_command {
    int signal_number;        /* the signal to forward to the child; 0 if this message sets the deadlines instead */
    time_ns stop_at, kill_at; /* CLOCK_MONOTONIC */
};

/* SIGCHLD only covers direct children, so the supervisor polls for other descendants at this interval. */
#define POLL_INTERVAL (100 * TIME_NS_PER_MS)
/* If a service exits by itself, its parent should soon know that. */
#define ORPHAN_GRACE TIME_NS_PER_S
/* The maximum number of processes or sessions that are tracked. */
#define IDS_MAX 4096u
/* The maximum number of steps when walking up a process's ancestors. A limit is needed because the walk restarts
   whenever an ancestor exits. */
#define STEPS_MAX 1000u

struct pid_set {
    pid_t list[IDS_MAX];
    size_t count;
};

struct supervisor {
    pid_t self, child;
    int exit_code;  /* -1 while the child runs */
    int command_fd; /* -1 after EOF on the command pipe */
    sigset_t sent;  /* signals that the parent has asked us to forward */
    bool stopping;  /* SIGTERM was sent to all supervised processes */
    time_ns stop_at, kill_at;
    time_ns grace; /* 0 unless the child is a service */
    bool outlives_parent;
    struct pid_set sessions; /* sessions in which a supervised process was seen */
};

static bool is_service(const struct supervisor *supervisor)
{
    return supervisor->grace != 0;
}

/* ---- the supervisor: finding the child's descendants ---- */

struct proc_stat {
    char state;
    int parent, session;
};

/* Returns false if there is no such process, or if we aren't allowed to see it. */
static bool read_proc_stat(pid_t pid, struct proc_stat *out)
{
    char path[32], text[512];
    snprintf(path, sizeof path, "/proc/%d/stat", (int)pid);
    if (!os_file_read_text(path, text, sizeof text)) return false;
    /* The format is "PID (NAME) STATE PARENT GROUP SESSION …". The name may contain parentheses. */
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

/* Returns false if the id is already in the set, or if the set is full. */
static bool pid_set_add(struct pid_set *pid_set, pid_t id)
{
    if (pid_set->count == IDS_MAX || pid_set_contains(pid_set, id)) return false;
    pid_set->list[pid_set->count++] = id;
    return true;
}

/* Returns true if the process descends from the supervisor, and is neither a daemon nor a daemon's descendant. A daemon
   is an orphan that has started its own session. */
static bool is_supervised(const struct supervisor *supervisor, pid_t pid, pid_t *session)
{
    struct proc_stat process;
    if (!read_proc_stat(pid, &process) || process.state == 'Z') return false;
    *session = process.session;
    pid_t at = pid;
    for (unsigned step = 0; step < STEPS_MAX && process.parent > 0; step++) {
        if (process.parent == supervisor->self)
            return at == supervisor->child || is_service(supervisor) ||
                   pid_set_contains(&supervisor->sessions, process.session);
        at = process.parent;
        if (read_proc_stat(at, &process)) continue;
        at = pid; /* an ancestor has just exited, so start again from the process itself */
        if (!read_proc_stat(at, &process)) return false;
    }
    return false;
}

/* Finds all supervised processes, and returns false if there are none. Also records their session ids (setsid(2)). An
   orphan in a recorded session stays supervised, while an orphan in any other session is treated as a daemon. */
static bool find_supervised(struct supervisor *supervisor, struct pid_set *out)
{
    out->count = 0;
    /* A process without children has no descendants. Reading /proc takes milliseconds. */
    siginfo_t unused;
    if (waitid(P_ALL, 0, &unused, WEXITED | WNOHANG | WNOWAIT | __WALL) != 0 && errno == ECHILD) return false;

    DIR *entries = opendir("/proc");
    struct dirent *entry;
    while (entries != NULL && (entry = readdir(entries)) != NULL) {
        pid_t pid = (pid_t)strtol(entry->d_name, NULL, 10), session;
        if (pid <= 0 || !is_supervised(supervisor, pid, &session)) continue;
        pid_set_add(out, pid);
        pid_set_add(&supervisor->sessions, session);
    }
    if (entries != NULL) closedir(entries);
    /* Always include the direct child, even if /proc is unavailable. */
    if (supervisor->exit_code < 0) pid_set_add(out, supervisor->child);
    return out->count > 0;
}

/* Signals all supervised processes. Repeats until no new process is found, because a process may fork before it
   receives the signal. */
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

/* A service looks after its own descendants, for as long as it runs. */
static void deliver_signal(struct supervisor *supervisor, int signal_number)
{
    if (is_service(supervisor) && supervisor->exit_code < 0) {
        kill(supervisor->child, signal_number);
    } else {
        signal_supervised(supervisor, signal_number);
    }
}

/* ---- the supervisor: signals and commands ---- */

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

/* Returns true if the child has got the signal already, along with the rest of the process group. A terminal sends Ctrl-C
   that way. For a service, any sender counts, since many take a second SIGTERM for an order to quit at once. */
static bool was_sent_to_group(const struct supervisor *supervisor, int signal_number)
{
    sigset_t one;
    siginfo_t info;
    sigemptyset(&one);
    sigaddset(&one, signal_number);
    if (sigtimedwait(&one, &info, &(struct timespec){0}) != signal_number) return false;

    bool has_left_group = supervisor->exit_code < 0 && getpgid(supervisor->child) != getpgrp();
    return !has_left_group && (info.si_code == SI_KERNEL || is_service(supervisor));
}

static void read_commands(struct supervisor *supervisor)
{
    struct supervisor_command command;
    ssize_t got = -1;
    while (supervisor->command_fd >= 0 &&
           (got = read(supervisor->command_fd, &command, sizeof command)) == sizeof command) {
        if (command.signal_number != 0) {
            sigaddset(&supervisor->sent, command.signal_number);
            if (!was_sent_to_group(supervisor, command.signal_number))
                deliver_signal(supervisor, command.signal_number);
        } else if (!supervisor->stopping) {
            supervisor->stop_at = command.stop_at;
            supervisor->kill_at = command.kill_at;
        } else if (command.kill_at < supervisor->kill_at) {
            supervisor->kill_at = command.kill_at;
        }
    }
    if (got != 0) return;
    if (supervisor->outlives_parent) _exit(0);
    supervisor->command_fd = -1;
    supervisor->stop_at = 0;
}

/* Returns true if the supervisor has forwarded this signal to the child, or has received the signal itself. In the
   second case, the signal was sent to the whole process group. It might then have killed the child before the parent
   asked the supervisor to forward it. */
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
        supervisor->exit_code = os_child_exit_code(status);
        if (is_service(supervisor)) {
            bool was_asked = was_signal_sent(supervisor, SIGTERM) || was_signal_sent(supervisor, SIGINT);
            if (!was_asked) supervisor->grace = MIN(supervisor->grace, ORPHAN_GRACE);
            supervisor->stop_at = 0;
        } else if (was_signal_sent(supervisor, SIGTERM)) {
            supervisor->stopping = true; /* don't resend: some processes exit uncleanly on a second SIGTERM */
        } else if (WIFSIGNALED(status) || was_signal_sent(supervisor, SIGINT) || was_signal_sent(supervisor, SIGHUP)) {
            supervisor->stop_at = 0;
        }
    }
}

/* Nobody else can see that a service's processes are about to be stopped by force. */
static void warn_if_any_is_left(struct supervisor *supervisor, const char *text)
{
    struct pid_set left;
    if (is_service(supervisor) && find_supervised(supervisor, &left))
        os_write_all(STDERR_FILENO, bytes_of_string(text));
}

static void supervise(struct supervisor *supervisor)
{
    struct pid_set left;
    bool has_killed = false;
    while (supervisor->exit_code < 0 || (supervisor->stopping && find_supervised(supervisor, &left))) {
        wait_for_command_or_exit(supervisor);
        read_commands(supervisor);
        reap_children(supervisor);
        time_ns now = clock_now();
        if (!supervisor->stopping && now >= supervisor->stop_at) {
            supervisor->stopping = true;
            if (supervisor->exit_code >= 0)
                warn_if_any_is_left(supervisor, "coracle: the program has exited, and left processes behind; stopping "
                                                "them. A server must stay in the foreground\n");
            if (is_service(supervisor)) supervisor->kill_at = now + supervisor->grace;
            deliver_signal(supervisor, SIGTERM);
        }
        if (now < supervisor->kill_at) continue;
        if (!has_killed)
            warn_if_any_is_left(supervisor, "coracle: killing the processes that are left of the program. If a script "
                                            "starts the server, let it use exec\n");
        has_killed = true;
        signal_supervised(supervisor, SIGKILL);
    }
}

/* ---- the supervisor: startup ---- */

/* Renames the supervisor process, so that `killall coracle` doesn't kill it. It must survive to terminate the child. */
static void set_process_name(void)
{
    static const char name[] = "supervisor";
    prctl(PR_SET_NAME, name);
    size_t size = strlen(program_invocation_name);
    memset(program_invocation_name, 0, size);
    memcpy(program_invocation_name, name, size < sizeof name ? size : sizeof name - 1);
}

static void interrupt_ppoll(int signal_number)
{
    (void)signal_number;
}

/* What a supervisor runs, and how. */
struct supervision {
    struct os_child child;
    time_ns stop_at, kill_at, grace;
    bool outlives_parent;
};

/* Call it after fork, with all signals blocked. Exits with the child's exit code. `command_fd` is the read end of a
   non-blocking pipe. If the child can't be started, errno is written to `failure`; otherwise `failure` is closed. */
static _Noreturn void supervisor_run(const struct supervision *supervision, int command_fd, int failure)
{
    struct supervisor supervisor = {.self = getpid(),
                                    .exit_code = -1,
                                    .command_fd = command_fd,
                                    .stop_at = supervision->stop_at,
                                    .kill_at = supervision->kill_at,
                                    .grace = supervision->grace,
                                    .outlives_parent = supervision->outlives_parent};
    sigemptyset(&supervisor.sent);
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    signal(SIGCHLD, interrupt_ppoll); /* install a handler, so that SIGCHLD interrupts ppoll */
    int reason = os_child_start(&supervision->child, &supervisor.child);
    if (reason != 0) _exit(write(failure, &reason, sizeof reason) < 0 ? 126 : 127);
    pid_set_add(&supervisor.sessions, getsid(0));
    pid_set_add(&supervisor.sessions, supervisor.child); /* if the child calls setsid, its pid becomes its session id */
    close(failure);                                      /* the parent waits for EOF on this pipe */
    /* Close all other inherited descriptors. Otherwise the supervisor would keep sockets open after the parent closes
       them. */
    if (command_fd > STDERR_FILENO + 1) close_range(STDERR_FILENO + 1, (unsigned)command_fd - 1, 0);
    close_range((unsigned)command_fd + 1, ~0u, 0);
    set_process_name();
    supervise(&supervisor);
    _exit(supervisor.exit_code);
}

/* ---- the parent ---- */

struct os_process {
    uv_signal_t children; /* SIGCHLD */
    struct os_loop *loop;
    pid_t supervisor;
    int command_fd; /* a pipe to the supervisor */
    os_process_exited *ended;
    void *user;
    bool has_exited;
};

/* Returns 0, or the errno of the failed pipe, fork or exec. */
static int spawn_supervisor(struct os_process *process, const struct supervision *supervision)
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
    if (process->supervisor == 0) supervisor_run(supervision, command_fd[0], failure[1]);
    if (process->supervisor < 0) reason = errno;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    process->command_fd = command_fd[1];
    close(command_fd[0]);
    close(failure[1]);
    /* Wait for the child's exec. If it fails, its errno arrives on this pipe. EOF means that it succeeded. */
    ssize_t got = -1;
    while (reason == 0 && (got = read(failure[0], &reason, sizeof reason)) < 0 && errno == EINTR) continue;
    close(failure[0]);
    if (got > 0) waitpid(process->supervisor, NULL, 0);
    if (reason != 0) close(process->command_fd);
    return reason;
}

static void on_sigchld(uv_signal_t *children, int signal_number)
{
    (void)signal_number;
    struct os_process *process = children->data;
    int status;
    if (process->has_exited || waitpid(process->supervisor, &status, WNOHANG) != process->supervisor) return;
    os_loop_note_event(process->loop);
    process->has_exited = true;
    process->ended(process->user, os_child_exit_code(status));
}

static enum error start_process(struct os_loop *loop, struct supervision supervision, os_process_exited *ended,
                                void *user, struct os_process **out)
{
    struct os_process *process = mem_alloc_zero(sizeof *process);
    process->loop = loop;
    process->ended = ended;
    process->user = user;
    process->children.data = process;
    CHECK(uv_signal_init(os_loop_uv(loop), &process->children) == 0);
    /* Watch for SIGCHLD before the fork, so that no exit is missed. */
    CHECK(uv_signal_start(&process->children, on_sigchld, SIGCHLD) == 0);
    supervision.child.parent_death_signal = supervision.outlives_parent ? 0 : SIGKILL;
    int reason = spawn_supervisor(process, &supervision);
    if (reason == 0) {
        *out = process;
        return ERR_OK;
    }
    uv_close((uv_handle_t *)&process->children, os_free_handle_data);
    if (reason == E2BIG) return ERR_TOO_LARGE;
    return reason == ENOENT ? ERR_NO_FILE : reason == EACCES ? ERR_NO_PERMISSION : ERR_IO;
}

enum error os_process_start(struct os_loop *loop, char *const *arguments, char *const *variables, time_ns stop_at,
                            time_ns kill_at, os_process_exited *ended, void *user, struct os_process **out)
{
    char **environment = os_child_environment(variables);
    struct supervision supervision = {
        .child = {.arguments = arguments, .environment = environment}, .stop_at = stop_at, .kill_at = kill_at};
    enum error error = start_process(loop, supervision, ended, user, out);
    mem_free(environment);
    return error;
}

enum error os_process_start_service(struct os_loop *loop, const struct os_service *service, os_process_exited *ended,
                                    void *user, struct os_process **out)
{
    CHECK(service->grace > 0);
    struct supervision supervision = {.child = {.arguments = service->arguments, .environment = service->environment},
                                      .stop_at = TIME_NS_NEVER,
                                      .kill_at = TIME_NS_NEVER,
                                      .grace = service->grace,
                                      .outlives_parent = service->outlives_parent};
    return start_process(loop, supervision, ended, user, out);
}

/* Writes a message to the supervisor's pipe. Errors are ignored. The pipe has space for hours of messages, so a write
   fails only if the supervisor has exited, and the message is then unnecessary. */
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

void os_process_stop_service(struct os_process *process)
{
    os_process_set_deadlines(process, 0, TIME_NS_NEVER);
}

void os_process_free(struct os_process *process)
{
    CHECK(process->has_exited);
    close(process->command_fd);
    uv_close((uv_handle_t *)&process->children, os_free_handle_data);
}
