/*
 * child.h - starts another program. Every program that Coracle runs is started here. For one that must not outlive its
 * purpose, and whose exit is reported on the loop, use process.h, which builds on this.
 *
 * The program finds none of this process's own state: no signal is blocked, those that Coracle handles or ignores have
 * their default action, and the limit for core dumps is the caller's. Signals that were ignored at startup, as under
 * nohup, stay ignored.
 */
#ifndef CORACLE_OS_CHILD_H
#define CORACLE_OS_CHILD_H

#include <sys/types.h>

#include "base/types.h"

#define OS_CHILD_FDS_MAX 4u
/* In os_child.fds, this stands for /dev/null. */
#define OS_CHILD_NULL (-1)

/* All pointers are borrowed, and the lists end with NULL. */
struct os_child {
    char *const *arguments;
    const char *program; /* NULL for arguments[0]. A name is searched in this process's PATH, not in `environment` */
    char *const *environment; /* NULL for this process's */
    const char *directory;    /* NULL for this process's working directory */
    /* The child's descriptors 0, 1, …; it gets no others. Without any, it inherits all that lack FD_CLOEXEC. */
    int fds[OS_CHILD_FDS_MAX];
    unsigned fd_count;
    enum { OS_CHILD_SAME_GROUP, OS_CHILD_OWN_GROUP, OS_CHILD_OWN_SESSION } group;
    int parent_death_signal; /* it gets this signal when the calling thread exits; 0 for none */
};

/* Returns once the program runs, with 0, or else with the errno of the failure. Any thread may call it. The caller must
   reap the child. */
int os_child_start(const struct os_child *child, pid_t *pid);

/* Reaps the child once it has exited, and returns its exit code. Returns -1 if that is lost, because SIGCHLD is ignored. */
int os_child_wait(pid_t pid);
/* Takes a status from waitpid. As in shells, the exit code is 128 plus the signal's number if a signal killed the child. */
int os_child_exit_code(int status);

/* Returns this process's environment with `variables` applied: "NAME=VALUE" sets one, and "NAME" unsets it. The result
   borrows the strings, and the caller frees it with mem_free. */
char **os_child_environment(char *const *variables);

#endif
