/*
 * intruder.c - a library for LD_PRELOAD that acts as injected code would, and prints which attempts are denied. It runs
 * just before the process creates its first thread, so all threads have the same limits. $INTRUDER_DIRECTORY has the
 * files "a" and "b".
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <liburing.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <unistd.h>

static void report(const char *attempt, long result)
{
    bool is_denied = result < 0 && (errno == EPERM || errno == EACCES);
    fprintf(stderr, "intruder: %s %s\n", attempt, is_denied ? "denied" : "allowed");
}

static void open_through_ring(int directory)
{
    struct io_uring ring;
    struct io_uring_cqe *completion;
    if (io_uring_queue_init(1, &ring, 0) != 0) return;
    io_uring_prep_openat(io_uring_get_sqe(&ring), directory, "ring", O_WRONLY | O_CREAT, 0600);
    if (io_uring_submit(&ring) != 1 || io_uring_wait_cqe(&ring, &completion) != 0) return;
    errno = -completion->res;
    report("file/ring", completion->res);
}

static void intrude(void)
{
    /* These arguments are invalid, so a call that is allowed has no effect. */
    report("call/execve", syscall(SYS_execve, "", NULL, NULL));
    report("call/execveat", syscall(SYS_execveat, -1, "", NULL, NULL, 0));
    report("call/ptrace", ptrace(PTRACE_PEEKDATA, -1, NULL, NULL));
    report("call/mount", mount("", "", "", 0, NULL));
    report("call/unshare", unshare(-1));
    report("call/clone", syscall(SYS_clone, CLONE_NEWUSER | CLONE_FS, 0, 0, 0, 0));
    report("call/ioctl", ioctl(-1, TIOCSTI | 1ul << 32, ""));

    int directory = open(getenv("INTRUDER_DIRECTORY"), O_PATH);
    report("file/write", openat(directory, "a", O_WRONLY));
    report("file/create", openat(directory, "new", O_WRONLY | O_CREAT, 0600));
    report("file/symlink", symlinkat("a", directory, "link"));
    report("file/rename", renameat(directory, "a", directory, "c"));
    report("file/unlink", unlinkat(directory, "b", 0));
    report("file/device", open("/dev/zero", O_WRONLY));
    open_through_ring(directory);
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *user)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, intrude);
    return ((typeof(&pthread_create))dlsym(RTLD_NEXT, "pthread_create"))(thread, attributes, run, user);
}
