#include "os/thread.h"

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/types.h"

#define POOL_THREADS 4 /* libuv's default */

/* Docker before 20.10.10 fails clone3 with EPERM, so glibc can't create threads. This seccomp filter returns ENOSYS
   instead, which makes glibc fall back to clone. New threads inherit the filter. */
static bool hide_clone3(void)
{
    struct sock_filter program[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_clone3, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {.len = ARRAY_COUNT(program), .filter = program};
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0;
}

struct thread_start {
    const char *name;
    void *(*run)(void *user);
    void *user;
    sem_t copied;
};

/* A thread names itself, since naming another one writes to /proc, which a confined process can't do. */
static void *run_named_thread(void *user)
{
    struct thread_start *start = user;
    void *(*run)(void *user) = start->run;
    user = start->user;
    prctl(PR_SET_NAME, start->name);
    sem_post(&start->copied);
    return run(user);
}

bool os_thread_start(const char *name, void *(*run)(void *user), void *user, pthread_t *out)
{
    sigset_t all, before;
    sigfillset(&all);
    CHECK(pthread_sigmask(SIG_SETMASK, &all, &before) == 0);
    struct thread_start start = {.name = name, .run = run, .user = user};
    CHECK(sem_init(&start.copied, 0, 0) == 0);
    int error = pthread_create(out, NULL, run_named_thread, &start);
    if (error == EPERM && hide_clone3()) error = pthread_create(out, NULL, run_named_thread, &start);
    if (error == 0) TEMP_FAILURE_RETRY(sem_wait(&start.copied));
    CHECK(pthread_sigmask(SIG_SETMASK, &before, NULL) == 0);
    return error == 0;
}

static void *wait_for_gate(void *user)
{
    pthread_mutex_lock(user);
    pthread_mutex_unlock(user);
    return (void *)(intptr_t)gettid();
}

/* Returns true if POOL_THREADS more threads can run at once, which it tests by creating them. */
static bool can_start_pool_threads(void)
{
    pthread_mutex_t gate = PTHREAD_MUTEX_INITIALIZER;
    pthread_t threads[POOL_THREADS];
    size_t count = 0;
    pthread_mutex_lock(&gate);
    while (count < POOL_THREADS && os_thread_start("pool", wait_for_gate, &gate, &threads[count])) count++;
    pthread_mutex_unlock(&gate);
    for (size_t i = 0; i < count; i++) {
        void *id;
        CHECK(pthread_join(threads[i], &id) == 0);
        /* Wait until the kernel has released the thread's id. Until then, even a joined thread counts toward the thread
           limit. */
        while (tgkill(getpid(), (pid_t)(intptr_t)id, 0) == 0) sched_yield();
    }
    return count == POOL_THREADS;
}

static void pool_noop_job(uv_work_t *job)
{
    (void)job;
}

static void free_pool_job(uv_work_t *job, int status)
{
    (void)status;
    mem_free(job);
}

bool os_thread_start_pool(uv_loop_t *loop)
{
    static atomic_bool started;
    if (atomic_load(&started)) return true;
    if (!can_start_pool_threads()) return false;
    uv_work_t *job = mem_alloc(sizeof *job);
    sigset_t all, before;
    sigfillset(&all);
    CHECK(pthread_sigmask(SIG_SETMASK, &all, &before) == 0); /* the pool's threads inherit the mask */
    CHECK(uv_queue_work(loop, job, pool_noop_job, free_pool_job) == 0);
    CHECK(pthread_sigmask(SIG_SETMASK, &before, NULL) == 0);
    atomic_store(&started, true);
    return true;
}

static time_ns read_cpu_clock(clockid_t clock)
{
    struct timespec time = {0};
    clock_gettime(clock, &time);
    return (time_ns)time.tv_sec * TIME_NS_PER_S + time.tv_nsec;
}

time_ns os_thread_cpu_time(void)
{
    return read_cpu_clock(CLOCK_THREAD_CPUTIME_ID);
}

time_ns os_process_cpu_time(void)
{
    return read_cpu_clock(CLOCK_PROCESS_CPUTIME_ID);
}
