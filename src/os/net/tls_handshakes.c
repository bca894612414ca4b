#include "os/net/tls_handshakes.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netinet/in.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"

#define WORKER_NICENESS 5
#define JOBS_MAX 2u
#define PEER_PORT_JOBS_MAX 1u /* concurrent worker jobs for inbound handshakes on the peer port */
#define HANDSHAKES_MIN 8u     /* this many concurrent handshakes are allowed even if file descriptors are scarce */
#define LOG_INTERVAL_MS 1000  /* minimum interval between logged failures */
#define DROP_BYTES 4096       /* read size for draining a rejected peer */

/*
 * The states of a handshake:
 *
 *     WAITING (for the socket) --> QUEUED (for a worker) --> RUNNING --> done
 *       ^                                                      |
 *       +------------------------------------------------------+--> REJECTED (discards input) --> CLOSED
 */
enum tls_handshake_state { WAITING, QUEUED, RUNNING, REJECTED, CLOSED };

/* How far the remote side has got in the handshake. Only used for accepted connections. */
enum handshake_stage {
    STAGE_SILENT,    /* nothing has arrived */
    STAGE_HELLO,     /* the ClientHello is incomplete, or waits for a worker thread */
    STAGE_RESPONDED, /* we have responded to the ClientHello, and wait for the client */
    STAGE_COUNT,
};

struct source_address {
    uint8_t bytes[16];
};

/* A source address with at least one handshake in progress. */
struct handshake_source {
    struct source_address address;
    size_t count, stage_counts[STAGE_COUNT];
    LIST_ENTRY(handshake_source) in_all;
};

struct tls_handshake {
    struct handshakes *all;
    struct handshake_source *source;
    struct os_connection connection;
    enum tls_handshake_state state;
    enum handshake_stage stage;
    bool abandoned; /* canceled while running on a worker; closed when the job completes */
    handshake_done *done;
    void *user;
    uint64_t deadline_ms;
    TAILQ_ENTRY(tls_handshake) in_all;
    TAILQ_ENTRY(tls_handshake) in_queue;
    uv_poll_t poll;
    uv_work_t work;
    enum connection_step step;
    char peer[NET_ADDRESS_TEXT_BYTES];
};

struct handshakes {
    struct os_loop *loop;
    struct logger *logger;
    struct connection_security *security;
    bool accepts;
    bool has_low_priority;
    size_t count_max, job_count_max;
    int reserved_fd_min; /* descriptors from this number up are reserved for other uses */

    TAILQ_HEAD(, tls_handshake) all; /* oldest first, which is also deadline order */
    TAILQ_HEAD(, tls_handshake) queue;
    LIST_HEAD(, handshake_source) sources;
    size_t count, stage_counts[STAGE_COUNT];
    size_t job_count;
    enum handshake_stage last_job_stage;
    struct random random;

    size_t references; /* held by the creator, by the timer, and by each handshake */
    uv_timer_t timer;
    uint64_t logged_ms; /* when a failure was last logged; 0 if never */
    size_t unlogged_count;
};

static void start_handshake_jobs(struct handshakes *all);

static void handshakes_unref(struct handshakes *all)
{
    CHECK(all->references > 0);
    if (--all->references == 0) mem_free(all);
}

/* ---- counting by source and stage ---- */

/* All Unix socket peers count as one source. So does an IPv6 /64, which usually belongs to one host. */
static struct source_address source_address_of(int fd)
{
    struct source_address address = {0};
    struct sockaddr_storage peer = {0};
    socklen_t size = sizeof peer;
    if (getpeername(fd, (struct sockaddr *)&peer, &size) != 0) return address;
    if (peer.ss_family == AF_INET) {
        memcpy(address.bytes + 12, &((const struct sockaddr_in *)&peer)->sin_addr, 4);
    } else if (peer.ss_family == AF_INET6) {
        const struct in6_addr *v6 = &((const struct sockaddr_in6 *)&peer)->sin6_addr;
        size_t offset = IN6_IS_ADDR_V4MAPPED(v6) ? 12 : 0;
        memcpy(address.bytes + offset, v6->s6_addr + offset, offset > 0 ? 4 : 8);
    }
    return address;
}

static void add_to_counts(struct tls_handshake *handshake)
{
    struct handshakes *all = handshake->all;
    struct source_address address = source_address_of(handshake->connection.fd);
    struct handshake_source *source;
    LIST_FOREACH (source, &all->sources, in_all) {
        if (memcmp(&source->address, &address, sizeof address) == 0) break;
    }
    if (source == NULL) {
        source = mem_alloc_zero(sizeof *source);
        source->address = address;
        LIST_INSERT_HEAD(&all->sources, source, in_all);
    }

    handshake->source = source;
    source->count++;
    source->stage_counts[handshake->stage]++;
    all->count++;
    all->stage_counts[handshake->stage]++;
}

static void remove_from_counts(struct tls_handshake *handshake)
{
    struct handshake_source *source = handshake->source;
    handshake->all->count--;
    handshake->all->stage_counts[handshake->stage]--;
    source->stage_counts[handshake->stage]--;
    if (--source->count > 0) return;
    LIST_REMOVE(source, in_all);
    mem_free(source);
}

static void advance_stage(struct tls_handshake *handshake, enum handshake_stage stage)
{
    if (stage <= handshake->stage) return;
    handshake->all->stage_counts[handshake->stage]--;
    handshake->source->stage_counts[handshake->stage]--;
    handshake->stage = stage;
    handshake->all->stage_counts[stage]++;
    handshake->source->stage_counts[stage]++;
}

/* ---- closing ---- */

static void handshake_poll_closed(uv_handle_t *handle)
{
    struct tls_handshake *handshake = handle->data;
    handshakes_unref(handshake->all);
    mem_free(handshake);
}

/* Removes the handshake from all lists. libuv still needs its memory until the poll handle is closed. */
static void unlink_handshake(struct tls_handshake *handshake)
{
    struct handshakes *all = handshake->all;
    CHECK(handshake->state != RUNNING && handshake->state != CLOSED);
    if (handshake->state == QUEUED) TAILQ_REMOVE(&all->queue, handshake, in_queue);
    TAILQ_REMOVE(&all->all, handshake, in_all);
    remove_from_counts(handshake);
    handshake->state = CLOSED;
    uv_close((uv_handle_t *)&handshake->poll, handshake_poll_closed);
}

static void close_handshake(struct tls_handshake *handshake)
{
    unlink_handshake(handshake);
    handshake->connection.operations->close(&handshake->connection);
}

static void log_handshake_failure(struct tls_handshake *handshake, const char *why)
{
    struct handshakes *all = handshake->all;
    uint64_t now_ms = uv_now(all->timer.loop);
    if (all->logged_ms != 0 && now_ms < all->logged_ms + LOG_INTERVAL_MS) {
        all->unlogged_count++;
        return;
    }
    logger_warn(all->logger, all->accepts ? all->security->failure_event : "TLS handshake failed",
                "%s=%s what=\"%s\" others=%zu", all->accepts ? "from" : "to", handshake->peer, why,
                all->unlogged_count);
    all->logged_ms = now_ms;
    all->unlogged_count = 0;
}

static void handshake_ready(uv_poll_t *poll, int status, int events);

static void poll_handshake(struct tls_handshake *handshake, int events)
{
    CHECK(uv_poll_start(&handshake->poll, events, handshake_ready) == 0);
}

static void fail_handshake(struct tls_handshake *handshake, enum connection_step step, const char *why)
{
    struct handshake_outcome outcome = {.step = step, .peer = handshake->peer, .why = why};
    handshake_done *done = handshake->done;
    handshake->done = NULL;
    if (why != NULL) log_handshake_failure(handshake, why);
    if (done != NULL) done(handshake->user, &outcome);
    if (handshake->all->accepts && why != NULL && shutdown(handshake->connection.fd, SHUT_WR) == 0) {
        handshake->state = REJECTED;
        poll_handshake(handshake, UV_READABLE);
    } else {
        close_handshake(handshake);
    }
}

/* ---- deadlines ---- */

static void arm_handshake_timer(struct handshakes *all);

static void expire_handshakes(uv_timer_t *timer)
{
    struct handshakes *all = timer->data;
    uint64_t now_ms = uv_now(timer->loop);
    os_loop_note_event(all->loop);
    for (struct tls_handshake *handshake = TAILQ_FIRST(&all->all), *next; handshake != NULL; handshake = next) {
        next = TAILQ_NEXT(handshake, in_all);
        if (handshake->deadline_ms > now_ms) break;
        if (handshake->state == RUNNING) continue; /* checked again when the worker is done */
        if (handshake->state == REJECTED) {
            close_handshake(handshake);
            continue;
        }
        if (handshake->state == QUEUED) TAILQ_REMOVE(&all->queue, handshake, in_queue);
        handshake->state = WAITING;
        uv_poll_stop(&handshake->poll);
        fail_handshake(handshake, CONNECTION_FAILED, "timed out after 10 s; the peer is too slow or sent nothing");
        if (handshake->state == REJECTED) close_handshake(handshake);
    }
    arm_handshake_timer(all);
}

static void arm_handshake_timer(struct handshakes *all)
{
    uint64_t now_ms = uv_now(all->timer.loop);
    struct tls_handshake *handshake;
    TAILQ_FOREACH (handshake, &all->all, in_all) {
        if (handshake->state == RUNNING) continue;
        uint64_t in_ms = handshake->deadline_ms > now_ms ? handshake->deadline_ms - now_ms : 0;
        uv_timer_start(&all->timer, expire_handshakes, in_ms, 0);
        return;
    }
}

/* ---- jobs ---- */

static void run_handshake_job(uv_work_t *job)
{
    static _Thread_local bool is_nice;
    struct tls_handshake *handshake = job->data;
    if (handshake->all->has_low_priority && !is_nice) {
        setpriority(PRIO_PROCESS, 0, WORKER_NICENESS); /* on Linux this changes only the calling thread */
        is_nice = true;
    }
    handshake->step = handshake->connection.operations->handshake(&handshake->connection);
}

static void complete_handshake(struct tls_handshake *handshake)
{
    struct handshake_outcome outcome = {
        .connection = handshake->connection, .step = CONNECTION_READY, .peer = handshake->peer};
    unlink_handshake(handshake); /* stops our polling, so that the `done` callback can poll the socket */
    handshake->done(handshake->user, &outcome);
}

static void handshake_job_done(uv_work_t *job, int status)
{
    struct tls_handshake *handshake = job->data;
    struct handshakes *all = handshake->all;
    CHECK(status == 0);
    os_loop_note_event(all->loop);
    all->job_count--;
    handshake->state = WAITING;
    if (handshake->abandoned) {
        close_handshake(handshake);
    } else if (handshake->step == CONNECTION_READY) {
        complete_handshake(handshake);
    } else if (handshake->step == CONNECTION_WAITS_FOR_HELLO) {
        poll_handshake(handshake, UV_READABLE);
    } else if (handshake->step == CONNECTION_WAITS_TO_READ) {
        advance_stage(handshake, STAGE_RESPONDED);
        poll_handshake(handshake, UV_READABLE);
    } else if (handshake->step == CONNECTION_WAITS_TO_WRITE) {
        poll_handshake(handshake, UV_WRITABLE);
    } else {
        fail_handshake(handshake, handshake->step, handshake->connection.operations->failure(&handshake->connection));
    }
    if (!uv_is_closing((uv_handle_t *)&all->timer)) arm_handshake_timer(all);
    start_handshake_jobs(all);
}

/* Chooses the next handshake for a worker thread: the first queued one from the source address with the fewest
   handshakes in progress. On a tie, it prefers a different stage than the previous job's, so that new ClientHellos and
   half-finished handshakes can't starve each other. */
static struct tls_handshake *next_handshake_job(const struct handshakes *all)
{
    struct tls_handshake *best = TAILQ_FIRST(&all->queue), *handshake;
    if (!all->accepts) return best;
    TAILQ_FOREACH (handshake, &all->queue, in_queue) {
        size_t count = handshake->source->count, best_count = best->source->count;
        bool is_other_stage = handshake->stage != all->last_job_stage && best->stage == all->last_job_stage;
        if (count < best_count || (count == best_count && is_other_stage)) best = handshake;
    }
    return best;
}

static void start_handshake_jobs(struct handshakes *all)
{
    while (all->job_count < all->job_count_max && !TAILQ_EMPTY(&all->queue)) {
        struct tls_handshake *handshake = next_handshake_job(all);
        all->last_job_stage = handshake->stage;
        TAILQ_REMOVE(&all->queue, handshake, in_queue);
        handshake->state = RUNNING;
        handshake->work.data = handshake;
        all->job_count++;
        CHECK(uv_queue_work(os_loop_uv(all->loop), &handshake->work, run_handshake_job, handshake_job_done) == 0);
    }
}

/* Queues the handshake for a worker thread, normally at the tail. During a flood (more than half of the handshake limit
   in use), a new ClientHello goes to the head, so that a legitimate client doesn't wait behind the backlog. The oldest
   handshakes in that backlog would be evicted anyway. */
static void enqueue_handshake(struct tls_handshake *handshake)
{
    struct handshakes *all = handshake->all;
    handshake->state = QUEUED;
    advance_stage(handshake, STAGE_HELLO);
    if (all->accepts && all->count > all->count_max / 2 && handshake->stage == STAGE_HELLO) {
        TAILQ_INSERT_HEAD(&all->queue, handshake, in_queue);
    } else {
        TAILQ_INSERT_TAIL(&all->queue, handshake, in_queue);
    }
    start_handshake_jobs(all);
}

/* Reads and discards what a rejected peer is still sending. */
static void drain_rejected_peer(struct tls_handshake *handshake)
{
    char dropped[DROP_BYTES];
    ssize_t size = recv(handshake->connection.fd, dropped, sizeof dropped, 0);
    if (size > 0 || (size < 0 && connection_would_block(errno))) return;
    close_handshake(handshake);
}

static void handshake_ready(uv_poll_t *poll, int status, int events)
{
    struct tls_handshake *handshake = poll->data;
    (void)events;
    os_loop_note_event(handshake->all->loop);
    if (handshake->state == REJECTED) {
        if (status < 0) {
            close_handshake(handshake);
        } else {
            drain_rejected_peer(handshake);
        }
        return;
    }
    uv_poll_stop(poll);
    enqueue_handshake(handshake); /* ignore `status`: if the socket has an error, the handshake job will detect it */
}

/* ---- eviction ---- */

/* Returns a weight for choose_victim, which evicts among the handshakes with the highest weight. The weight grows with
   the number of handshakes that have the same source address and stage. Ties are broken by the number of handshakes in
   that stage from all sources. */
static size_t eviction_weight(const struct tls_handshake *handshake)
{
    if (handshake->state == RUNNING) return 0;
    size_t group_count = handshake->source->stage_counts[handshake->stage];
    return group_count * (HANDSHAKES_MAX + 1) + handshake->all->stage_counts[handshake->stage];
}

/* Chooses a handshake to evict, preferring one that has already failed. Otherwise it finds the largest group of
   handshakes with the same source address and stage, and picks randomly from the older half. Always evicting the oldest
   would be worse: a flood that fills all slots within one round trip would then let no handshake finish. */
static struct tls_handshake *choose_victim(struct handshakes *all)
{
    struct tls_handshake *handshake;
    size_t weight_max = 0, candidate_count = 0;
    TAILQ_FOREACH (handshake, &all->all, in_all) {
        if (handshake->state == REJECTED) return handshake;
        size_t weight = eviction_weight(handshake);
        if (weight > weight_max) {
            weight_max = weight;
            candidate_count = 0;
        }
        candidate_count += weight == weight_max;
    }
    CHECK(weight_max > 0); /* some handshake isn't running, since there are more handshakes than worker jobs */

    uint64_t index = random_below(&all->random, (candidate_count + 1) / 2);
    TAILQ_FOREACH (handshake, &all->all, in_all) {
        if (eviction_weight(handshake) == weight_max && index-- == 0) break;
    }
    CHECK(handshake != NULL);
    return handshake;
}

/* Evicts a handshake to make space for the newly accepted socket `fd`, if there are too many handshakes or too few free
   descriptors. Returns the new socket's descriptor, which may have been renumbered. */
static int evict_if_full(struct handshakes *all, int fd)
{
    bool is_reserved = fd >= all->reserved_fd_min;
    if (all->count < (is_reserved ? HANDSHAKES_MIN : all->count_max)) return fd;

    struct tls_handshake *victim = choose_victim(all);
    if (victim->state != REJECTED) {
        struct handshake_outcome outcome = {.step = CONNECTION_FAILED, .peer = victim->peer};
        log_handshake_failure(victim, "too many handshakes are in progress; evicted this one for a new connection");
        victim->done(victim->user, &outcome);
    }
    close_handshake(victim);

    /* Move the new socket to the lower descriptor that the eviction has freed. Otherwise a flood would gradually use up
       the reserved descriptors. */
    int moved = is_reserved ? fcntl(fd, F_DUPFD_CLOEXEC, 0) : -1;
    if (moved < 0) return fd;
    close(moved < fd ? fd : moved);
    return moved < fd ? moved : fd;
}

/* ---- interface ---- */

struct tls_handshake *handshakes_begin(struct handshakes *handshakes, int fd, const char *host, const char *peer,
                                       handshake_done *done, void *user)
{
    CHECK(handshakes->accepts == (host == NULL));
    if (handshakes->accepts) fd = evict_if_full(handshakes, fd);
    struct os_connection connection = handshakes->security->secure(handshakes->security, fd, host);
    struct tls_handshake *handshake = mem_alloc_zero(sizeof *handshake);
    handshake->all = handshakes;
    handshake->connection = connection;
    handshake->done = done;
    handshake->user = user;
    handshake->deadline_ms = uv_now(handshakes->timer.loop) + HANDSHAKE_MS;
    handshake->poll.data = handshake;
    snprintf(handshake->peer, sizeof handshake->peer, "%s", peer);
    if (uv_poll_init(os_loop_uv(handshakes->loop), &handshake->poll, connection.fd) != 0) {
        connection.operations->close(&connection);
        mem_free(handshake);
        return NULL;
    }
    TAILQ_INSERT_TAIL(&handshakes->all, handshake, in_all);
    add_to_counts(handshake);
    handshakes->references++;
    if (!uv_is_active((uv_handle_t *)&handshakes->timer)) arm_handshake_timer(handshakes);
    if (handshakes->accepts) {
        poll_handshake(handshake, UV_READABLE);
    } else {
        enqueue_handshake(handshake);
    }
    return handshake;
}

void handshake_cancel(struct tls_handshake *handshake)
{
    handshake->done = NULL;
    if (handshake->state == RUNNING) {
        handshake->abandoned = true;
    } else {
        close_handshake(handshake);
    }
}

void handshakes_cancel_all(struct handshakes *handshakes, void *user)
{
    for (struct tls_handshake *handshake = TAILQ_FIRST(&handshakes->all), *next; handshake != NULL; handshake = next) {
        next = TAILQ_NEXT(handshake, in_all);
        if (handshake->user == user) handshake_cancel(handshake);
    }
}

struct handshakes *handshakes_new(struct os_loop *loop, struct logger *logger, struct connection_security *security,
                                  enum handshakes_direction direction)
{
    struct handshakes *all = mem_alloc_zero(sizeof *all);
    all->loop = loop;
    all->logger = logger;
    all->security = security;
    all->accepts = direction == HANDSHAKES_ACCEPTED;

    struct rlimit limit;
    size_t fd_count =
        getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur > INT_MAX ? INT_MAX : (size_t)limit.rlim_cur;
    size_t quarter = fd_count / 4;
    all->count_max = quarter > HANDSHAKES_MAX ? HANDSHAKES_MAX : quarter < HANDSHAKES_MIN ? HANDSHAKES_MIN : quarter;
    all->reserved_fd_min = (int)(fd_count - (quarter < HANDSHAKE_RESERVED_FDS ? quarter : HANDSHAKE_RESERVED_FDS));
    all->job_count_max = all->accepts && all->security->is_peer_port ? PEER_PORT_JOBS_MAX : JOBS_MAX;
    all->has_low_priority = all->accepts && !all->security->is_peer_port;

    random_seed(&all->random, uv_hrtime());
    all->references = 2;
    TAILQ_INIT(&all->all);
    TAILQ_INIT(&all->queue);
    CHECK(uv_timer_init(os_loop_uv(loop), &all->timer) == 0);
    all->timer.data = all;
    return all;
}

static void handshake_timer_closed(uv_handle_t *handle)
{
    handshakes_unref(handle->data);
}

void handshakes_free(struct handshakes *handshakes)
{
    for (struct tls_handshake *handshake = TAILQ_FIRST(&handshakes->all), *next; handshake != NULL; handshake = next) {
        next = TAILQ_NEXT(handshake, in_all);
        handshake_cancel(handshake);
    }
    uv_close((uv_handle_t *)&handshakes->timer, handshake_timer_closed);
    handshakes_unref(handshakes);
}
