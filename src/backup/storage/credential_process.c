#define _GNU_SOURCE 1
#include "backup/storage/credential_process.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include "backup/storage/storage.h"

#define POLL_INTERVAL_MS 5

/* Returns 0 or an errno. */
static int spawn_shell(const char *command, int output_fd, pid_t *pid)
{
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, output_fd, STDOUT_FILENO);
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
    posix_spawn_file_actions_addclosefrom_np(&actions, STDERR_FILENO + 1); /* libcurl's sockets lack FD_CLOEXEC */

    /* Reset the signal mask and dispositions, since the calling thread may block all signals. */
    sigset_t none, all;
    sigemptyset(&none);
    sigfillset(&all);
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setsigdefault(&attributes, &all);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP);

    char *arguments[] = {(char[]){"sh"}, (char[]){"-c"}, strdupa(command), NULL};
    int problem = posix_spawn(pid, "/bin/sh", &actions, &attributes, arguments, environ);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&actions);
    return problem;
}

/* Reads the available data from the pipe. Returns false at EOF. */
static bool drain_pipe(int fd, struct buffer *out)
{
    uint8_t piece[4096];
    ssize_t count = 1;
    while (out->size <= CREDENTIAL_PROCESS_OUTPUT_BYTES_MAX && (count = read(fd, piece, sizeof piece)) > 0) {
        buffer_append(out, piece, (size_t)count);
    }
    return count != 0;
}

/* Waits for the process to exit rather than for EOF: the command may leave a daemon behind that keeps the pipe open. */
static enum error collect_output(pid_t pid, int fd, unsigned timeout_ms, struct buffer *out, char *text)
{
    int64_t deadline_ms = storage_monotonic_ms() + timeout_ms;
    int status = 0; /* stays 0 if SIGCHLD is ignored; then only the output is checked */
    bool has_exited;
    for (;;) {
        has_exited = waitpid(pid, &status, WNOHANG) != 0;
        bool is_open = drain_pipe(fd, out);
        if (has_exited || out->size > CREDENTIAL_PROCESS_OUTPUT_BYTES_MAX || storage_monotonic_ms() >= deadline_ms)
            break;
        poll(&(struct pollfd){.fd = is_open ? fd : -1, .events = POLLIN}, 1, POLL_INTERVAL_MS);
    }
    if (!has_exited && kill(-pid, SIGKILL) == 0) TEMP_FAILURE_RETRY(waitpid(pid, NULL, 0));

    if (out->size > CREDENTIAL_PROCESS_OUTPUT_BYTES_MAX) {
        return storage_fail(text, ERR_CONFIG, "credential_process printed more than %u bytes; check the command",
                            CREDENTIAL_PROCESS_OUTPUT_BYTES_MAX);
    }
    if (!has_exited) {
        return storage_fail(text, ERR_NETWORK, "credential_process timed out after %g s; run it by hand to see why",
                            timeout_ms / 1000.0);
    }
    int code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    if (code == 126 || code == 127) {
        return storage_fail(text, ERR_CONFIG, "credential_process wasn't found or isn't executable; check the command");
    }
    if (code == 0) return ERR_OK;
    return storage_fail(text, ERR_NO_PERMISSION, "credential_process exited with status %d; run it by hand to see why",
                        code);
}

enum error credential_process_run(const char *command, unsigned timeout_ms, struct buffer *out, char *text)
{
    int fds[2];
    if (pipe2(fds, O_CLOEXEC) != 0) {
        return storage_fail(text, ERR_IO, "credential_process can't be started: %s", strerror(errno));
    }
    fcntl(fds[0], F_SETFL, O_NONBLOCK);
    pid_t pid;
    int problem = spawn_shell(command, fds[1], &pid);
    close(fds[1]);

    enum error error = problem == 0
                           ? collect_output(pid, fds[0], timeout_ms, out, text)
                           : storage_fail(text, problem == ENOENT || problem == EACCES ? ERR_CONFIG : ERR_IO,
                                          "credential_process can't be started with /bin/sh: %s", strerror(problem));
    close(fds[0]);
    return error;
}
