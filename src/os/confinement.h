/*
 * confinement.h - limits what this process may do, so that an attacker gains little from a memory bug
 * (docs/design/security.md).
 *
 * Call these functions before the process has a second thread or an io_uring. Later ones inherit the limits, which
 * can't be lifted. Each function sets no_new_privs, and returns NULL, or else why this system can't apply its limits.
 *
 * Confinement must not cause an outage. So a denied call only fails, an unknown one is allowed, and a child process
 * tries each step first: an outer sandbox may kill whoever asks for it.
 */
#ifndef CORACLE_OS_CONFINEMENT_H
#define CORACLE_OS_CONFINEMENT_H

#include "base/bytes.h"

/* Denies running programs, tracing, mounting, namespaces and changes to the kernel, with seccomp(2). Set
   `confines_writes` if os_confine_writes has succeeded. Before Linux 6.2, this then also denies the ways to truncate a
   file that Landlock misses, and with them io_uring. */
const char *os_confine_system_calls(bool confines_writes);

/* Each list is a sequence of NUL-terminated paths. Those that don't exist are ignored. */
struct os_writable_paths {
    struct buffer files;              /* files, and directories with all that is or will be below them */
    struct buffer socket_directories; /* only for creating and unlinking Unix sockets */
};

/* Denies writing, creating, renaming and deleting elsewhere, with landlock(7). A permission belongs to the inode, so a
   directory that replaces a listed one doesn't have it. Open files aren't affected. `paths` is borrowed. */
const char *os_confine_writes(const struct os_writable_paths *paths);

#endif
