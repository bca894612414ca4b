#include "os/net/tls_handshakes.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/hash_table.h"
#include "base/mem.h"
#include "base/random.h"
#include "os/thread.h"

#define WORKER_NICENESS 5
#define JOBS_MAX 2u
#define PEER_PORT_JOBS_MAX 1u   /* concurrent worker jobs for inbound handshakes on the peer port */
#define HANDSHAKES_MIN 8u       /* this many concurrent handshakes are allowed even if file descriptors are scarce */
#define LOG_INTERVAL_MS 1000    /* minimum interval between logged failures */
#define DROP_BYTES 4096         /* read size for draining a rejected peer */
#define TLS_HANDSHAKE_RECORD 22 /* RFC 8446 §5.1 */
/* A worker gets new work only once in a loop iteration, which takes long under load. So a job has several flights. */
#define JOB_FLIGHTS_MAX 16u
/* Started handshakes go first. The rest of a job is kept for new ones, or peers that send single bytes could starve
   them. */
#define JOB_STARTED_FLIGHTS_MAX 12u
/* An honest handshake holds 50 KiB while it waits for the peer, and on the peer port 70 KiB more if a record is
   incomplete. A peer that announces a huge message makes OpenSSL allocate up to 270 KiB. */
#define LARGE_HANDSHAKE_BYTES (150 * 1024)
/* A started handshake takes far more memory than one that waits. So a port with little memory starts only one of this
   many that it may hold. */
#define HANDSHAKES_PER_SLOT 32u

/* A peer's time is counted in ticks, so that a pause of this process doesn't count. */
#define TICK_MS 100u
#define FLIGHT_MS 10u /* the charge for each flight; otherwise a peer could send single bytes forever */
/* The grace period. With the shortest, a silent flood passes through the slots about as fast as workers can respond. */
#define GRACE_MS_MAX (HANDSHAKE_MS / 2u)
#define GRACE_MS_MIN 300u
#define GRACE_LOST_MS 20u       /* for each eviction */
#define GRACE_REGAINED_MS 5u    /* for each tick */
#define NEEDED_FORGOTTEN_MS 10u /* for each tick */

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

TAILQ_HEAD(handshake_list, tls_handshake);

/* A source address with at least one handshake in progress. */
struct handshake_source {
    struct hash_link in_sources;
    uint64_t hash; /* identifies the address */
    size_t count, started_count, stage_counts[STAGE_COUNT];
    struct handshake_list hellos;           /* its part of handshakes.hellos */
    TAILQ_ENTRY(handshake_source) in_turns; /* while it has hellos */
};

struct handshake_job {
    uv_work_t work;
    size_t count;
    struct tls_handshake *handshakes[JOB_FLIGHTS_MAX];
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
    bool is_started;
    uint32_t peer_ms;     /* how long the peer has made us wait */
    int64_t memory_bytes; /* what it has allocated and kept */
    time_ns cpu_time;
    TAILQ_ENTRY(tls_handshake) in_all, in_started, in_queue, in_source;
    uv_poll_t poll;
    enum connection_step step;
    char peer[NET_ADDRESS_TEXT_BYTES];
};

struct handshakes {
    struct os_loop *loop;
    struct logger *logger;
    struct connection_security *security;
    bool accepts;
    bool has_low_priority;
    size_t job_count_max;
    int reserved_fd_min; /* descriptors from this number up are reserved for other uses */

    struct handshake_list all, started;    /* oldest first, like all these lists */
    struct handshake_list hellos, flights; /* the QUEUED handshakes that aren't started, and those that are */
    struct hash_table sources;
    TAILQ_HEAD(, handshake_source) turns;
    size_t count, started_count, stage_counts[STAGE_COUNT];
    size_t job_count;
    bool starts_newest;
    uint32_t grace_ms;
    /* Twice the time that the slowest successful peer has recently taken. Evictions alone can't tell a slow crowd from
       a silent flood: they would shorten the grace period until no client of the crowd finishes. */
    uint32_t needed_ms;
    uint64_t seed;
    struct random random;

    size_t references; /* held by the creator, by the timer, and by each handshake */
    uv_timer_t timer;
    uint64_t logged_ms; /* when a failure was last logged; 0 if never */
    size_t unlogged_count;
};

static _Atomic int64_t memory_bytes; /* of all handshakes in the process */

/* Charges the handshake for what this thread has allocated since mem_thread_bytes was `before_bytes`. */
static void count_handshake_memory(struct tls_handshake *handshake, int64_t before_bytes)
{
    int64_t kept_bytes = mem_thread_bytes() - before_bytes;
    handshake->memory_bytes += kept_bytes;
    atomic_fetch_add_explicit(&memory_bytes, kept_bytes, memory_order_relaxed);
}

uint64_t handshakes_memory_bytes(void)
{
    int64_t bytes = atomic_load_explicit(&memory_bytes, memory_order_relaxed);
    return (uint64_t)MAX(bytes, 0);
}

static void start_handshake_jobs(struct handshakes *all);

static void handshakes_unref(struct handshakes *all)
{
    CHECK(all->references > 0);
    if (--all->references > 0) return;
    hash_table_free(&all->sources);
    mem_free(all);
}

/* ---- counting by source and stage ---- */

static uint64_t hash_of_source(const struct hash_link *link, uint64_t seed)
{
    (void)seed;
    return CONTAINER_OF(link, struct handshake_source, in_sources)->hash;
}

static struct handshake_source *find_or_add_source(struct handshakes *all, const char *peer)
{
    uint64_t hash = random_mix(address_origin(peer) ^ all->seed);
    for (struct hash_link *link = hash_table_chain(&all->sources, hash); link != NULL; link = link->next) {
        if (hash_of_source(link, 0) == hash) return CONTAINER_OF(link, struct handshake_source, in_sources);
    }
    struct handshake_source *source = mem_alloc_zero(sizeof *source);
    source->hash = hash;
    TAILQ_INIT(&source->hellos);
    hash_table_insert(&all->sources, &source->in_sources, hash_of_source, 0);
    return source;
}

static void add_to_counts(struct tls_handshake *handshake)
{
    struct handshakes *all = handshake->all;
    struct handshake_source *source = handshake->source = find_or_add_source(all, handshake->peer);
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
    handshake->all->started_count -= handshake->is_started;
    source->started_count -= handshake->is_started;
    if (--source->count > 0) return;
    hash_table_remove(&handshake->all->sources, &source->in_sources, source->hash);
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

/* ---- queues ---- */

static void enqueue_handshake(struct tls_handshake *handshake)
{
    struct handshakes *all = handshake->all;
    struct handshake_source *source = handshake->source;
    handshake->state = QUEUED;
    advance_stage(handshake, STAGE_HELLO);
    TAILQ_INSERT_TAIL(handshake->is_started ? &all->flights : &all->hellos, handshake, in_queue);
    if (handshake->is_started) return;

    if (TAILQ_EMPTY(&source->hellos)) TAILQ_INSERT_TAIL(&all->turns, source, in_turns);
    TAILQ_INSERT_TAIL(&source->hellos, handshake, in_source);
}

static void dequeue_handshake(struct tls_handshake *handshake)
{
    struct handshakes *all = handshake->all;
    struct handshake_source *source = handshake->source;
    CHECK(handshake->state == QUEUED);
    TAILQ_REMOVE(handshake->is_started ? &all->flights : &all->hellos, handshake, in_queue);
    if (handshake->is_started) return;

    TAILQ_REMOVE(&source->hellos, handshake, in_source);
    TAILQ_REMOVE(&all->turns, source, in_turns);
    if (!TAILQ_EMPTY(&source->hellos)) TAILQ_INSERT_TAIL(&all->turns, source, in_turns);
}

static size_t slot_count(const struct handshakes *all)
{
    size_t max = all->security->handshakes_max;
    return max == 0 ? HANDSHAKES_MAX : MIN(MAX(max / HANDSHAKES_PER_SLOT, HANDSHAKES_MIN), HANDSHAKES_MAX);
}

/* A source gets no more slots than are still free, so a single host that floods leaves half of them to the others. */
static bool has_slot_for(const struct handshakes *all, const struct handshake_source *source)
{
    return !all->accepts || source->started_count + all->started_count < slot_count(all);
}

/* Returns the handshake to start next, or NULL if none may start. */
static struct tls_handshake *next_hello(const struct handshakes *all)
{
    struct tls_handshake *newest = TAILQ_LAST(&all->hellos, handshake_list);
    if (newest == NULL || (all->accepts && all->started_count >= slot_count(all))) return NULL;
    if (all->starts_newest && has_slot_for(all, newest->source)) return newest;

    const struct handshake_source *source;
    TAILQ_FOREACH (source, &all->turns, in_turns) {
        if (has_slot_for(all, source)) return TAILQ_FIRST(&source->hellos);
    }
    return NULL;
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
    if (handshake->state == QUEUED) dequeue_handshake(handshake);
    if (handshake->is_started) TAILQ_REMOVE(&all->started, handshake, in_started);
    TAILQ_REMOVE(&all->all, handshake, in_all);
    remove_from_counts(handshake);
    atomic_fetch_sub_explicit(&memory_bytes, handshake->memory_bytes, memory_order_relaxed);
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
    struct handshake_outcome outcome = {
        .step = step, .peer = handshake->peer, .why = why, .cpu_time = handshake->cpu_time};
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

/* Closes a handshake that takes too long, or whose slot is needed. */
static void cut_handshake_short(struct tls_handshake *handshake, const char *why)
{
    struct handshakes *all = handshake->all;
    if (handshake->state != REJECTED) {
        all->security->closed_handshake_count += all->accepts;
        log_handshake_failure(handshake, why);
        struct handshake_outcome outcome = {
            .step = CONNECTION_FAILED, .peer = handshake->peer, .why = why, .cpu_time = handshake->cpu_time};
        handshake->done(handshake->user, &outcome);
    }
    close_handshake(handshake);
}

static void evict_handshake(struct tls_handshake *handshake)
{
    struct handshakes *all = handshake->all;
    if (handshake->state != REJECTED) all->grace_ms = MAX(all->grace_ms - GRACE_LOST_MS, GRACE_MS_MIN);
    cut_handshake_short(handshake, "too many handshakes are in progress; evicted this one for a new connection");
}

/* ---- slow peers ---- */

/* Closes the handshake if that uses up its time. */
static void charge_peer_time(struct tls_handshake *handshake, uint32_t time_ms)
{
    handshake->peer_ms += time_ms;
    if (handshake->peer_ms <= HANDSHAKE_MS) return;
    cut_handshake_short(handshake, "timed out after 10 s; the peer is too slow or sent nothing");
}

static void handshakes_tick(uv_timer_t *timer)
{
    struct handshakes *all = timer->data;
    os_loop_note_event(all->loop);
    for (struct tls_handshake *handshake = TAILQ_FIRST(&all->all), *next; handshake != NULL; handshake = next) {
        next = TAILQ_NEXT(handshake, in_all);
        if (handshake->state == WAITING || handshake->state == REJECTED) charge_peer_time(handshake, TICK_MS);
    }
    all->grace_ms = MIN(all->grace_ms + GRACE_REGAINED_MS, GRACE_MS_MAX);
    all->needed_ms -= MIN(all->needed_ms, NEEDED_FORGOTTEN_MS);
    start_handshake_jobs(all);
    if (all->count == 0 && all->grace_ms == GRACE_MS_MAX && all->needed_ms <= GRACE_MS_MIN) uv_timer_stop(timer);
}

/* Frees a slot for the source whose turn it is, but not at the cost of one that has fewer. Returns false if it can't. */
static bool evict_slow_peer(struct handshakes *all)
{
    const struct handshake_source *next = TAILQ_FIRST(&all->turns);
    if (next == NULL) return false;

    /* A long grace period lets a crowd of slow, honest clients finish. The peer port has few honest connections, so if
       its slots are full, that is a flood, which must not keep the members apart. */
    uint32_t grace_ms = all->security->is_peer_port ? GRACE_MS_MIN : MAX(all->grace_ms, all->needed_ms);
    struct tls_handshake *handshake;
    TAILQ_FOREACH (handshake, &all->started, in_started) {
        bool is_slow = handshake->state == WAITING && handshake->peer_ms > grace_ms;
        if (handshake->state == REJECTED || (is_slow && handshake->source->started_count >= next->started_count)) break;
    }
    if (handshake != NULL) evict_handshake(handshake);
    return handshake != NULL;
}

/* ---- jobs ---- */

static void run_handshake_job(uv_work_t *work)
{
    static _Thread_local bool is_nice;
    const struct handshakes *all = work->data;
    struct handshake_job *job = CONTAINER_OF(work, struct handshake_job, work);
    if (all->has_low_priority && !is_nice) {
        setpriority(PRIO_PROCESS, 0, WORKER_NICENESS); /* on Linux this changes only the calling thread */
        is_nice = true;
    }
    for (size_t i = 0; i < job->count; i++) {
        struct tls_handshake *handshake = job->handshakes[i];
        time_ns began = os_thread_cpu_time();
        int64_t before_bytes = mem_thread_bytes();
        handshake->step = handshake->connection.operations->handshake(&handshake->connection);
        count_handshake_memory(handshake, before_bytes);
        handshake->cpu_time += os_thread_cpu_time() - began;
    }
}

static void complete_handshake(struct tls_handshake *handshake)
{
    struct handshake_outcome outcome = {.connection = handshake->connection,
                                        .step = CONNECTION_READY,
                                        .peer = handshake->peer,
                                        .cpu_time = handshake->cpu_time};
    handshake->all->needed_ms = MAX(handshake->all->needed_ms, MIN(2 * handshake->peer_ms, HANDSHAKE_MS));
    unlink_handshake(handshake); /* stops our polling, so that the `done` callback can poll the socket */
    handshake->done(handshake->user, &outcome);
}

/* The number of slots assumes that no handshake is large. While few are in use, a huge certificate chain is harmless. */
static bool holds_too_much_memory(const struct tls_handshake *handshake)
{
    const struct handshakes *all = handshake->all;
    return all->accepts && handshake->memory_bytes > LARGE_HANDSHAKE_BYTES && all->started_count > HANDSHAKES_MIN;
}

static void finish_flight(struct tls_handshake *handshake)
{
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

    if (handshake->state != CLOSED && holds_too_much_memory(handshake))
        cut_handshake_short(handshake, "too many handshakes are in progress; closed this unusually large one");
    if (handshake->state == WAITING) charge_peer_time(handshake, FLIGHT_MS);
}

static void handshake_job_done(uv_work_t *work, int status)
{
    struct handshakes *all = work->data;
    struct handshake_job *job = CONTAINER_OF(work, struct handshake_job, work);
    CHECK(status == 0);
    os_loop_note_event(all->loop);
    for (size_t i = 0; i < job->count; i++) finish_flight(job->handshakes[i]);
    mem_free(job);
    all->job_count--;
    start_handshake_jobs(all);
}

static void add_to_job(struct handshake_job *job, struct tls_handshake *handshake)
{
    struct handshakes *all = handshake->all;
    dequeue_handshake(handshake);
    uv_poll_stop(&handshake->poll);
    handshake->state = RUNNING;
    job->handshakes[job->count++] = handshake;
    if (handshake->is_started) return;

    handshake->is_started = true;
    TAILQ_INSERT_TAIL(&all->started, handshake, in_started);
    all->started_count++;
    handshake->source->started_count++;
    all->starts_newest = !all->starts_newest;
}

static void start_handshake_jobs(struct handshakes *all)
{
    for (; all->job_count < all->job_count_max; all->job_count++) {
        struct handshake_job job = {.work.data = all};
        while (job.count < JOB_STARTED_FLIGHTS_MAX && !TAILQ_EMPTY(&all->flights))
            add_to_job(&job, TAILQ_FIRST(&all->flights));
        while (job.count < JOB_FLIGHTS_MAX) {
            struct tls_handshake *hello = next_hello(all);
            if (hello == NULL && !evict_slow_peer(all)) break;
            if (hello != NULL) add_to_job(&job, hello);
        }
        if (job.count == 0) return;

        struct handshake_job *queued = memcpy(mem_alloc(sizeof job), &job, sizeof job);
        CHECK(uv_queue_work(os_loop_uv(all->loop), &queued->work, run_handshake_job, handshake_job_done) == 0);
    }
}

/* Reads and discards what a rejected peer is still sending. */
static void drain_rejected_peer(struct tls_handshake *handshake)
{
    char dropped[DROP_BYTES];
    ssize_t size = recv(handshake->connection.fd, dropped, sizeof dropped, 0);
    if (size > 0 || (size < 0 && connection_would_block(errno))) return;
    close_handshake(handshake);
}

/* A plaintext client may half-close behind its request, and still expect a response. A TLS client can't. */
static bool has_sent_plaintext(const struct tls_handshake *handshake)
{
    uint8_t first;
    return recv(handshake->connection.fd, &first, 1, MSG_PEEK) == 1 && first != TLS_HANDSHAKE_RECORD;
}

static void handshake_ready(uv_poll_t *poll, int status, int events)
{
    struct tls_handshake *handshake = poll->data;
    bool has_left = status < 0 || events & UV_DISCONNECT;
    os_loop_note_event(handshake->all->loop);
    if (handshake->state == REJECTED && !has_left) {
        drain_rejected_peer(handshake);
    } else if (handshake->state == REJECTED) {
        close_handshake(handshake);
    } else if (handshake->is_started) {
        uv_poll_stop(poll);
        enqueue_handshake(handshake); /* if the socket has an error, the worker will detect it */
    } else if (has_left && !has_sent_plaintext(handshake)) {
        fail_handshake(handshake, CONNECTION_FAILED, NULL);
    } else {
        poll_handshake(handshake, has_left ? 0 : UV_DISCONNECT);
        if (handshake->state == WAITING) enqueue_handshake(handshake);
    }
    start_handshake_jobs(handshake->all);
}

/* ---- eviction ---- */

/* Returns a weight for choose_victim, which evicts among the handshakes with the highest weight. The weight grows with
   the number of handshakes that have the same source address and stage. Ties are broken by the number of handshakes in
   that stage from all sources. */
static size_t eviction_weight(const struct tls_handshake *handshake)
{
    if (handshake->state == RUNNING) return 0;
    size_t group_count = handshake->source->stage_counts[handshake->stage];
    return group_count * (handshake->all->count + 1) + handshake->all->stage_counts[handshake->stage];
}

/* Chooses a handshake to evict, preferring one that has already failed. Otherwise it finds the largest group of
   handshakes with the same source address and stage, and picks randomly from the older half. Always evicting the oldest
   would be worse: a flood that fills all slots within one round trip would then let no handshake finish. Only the
   newest HANDSHAKES_MAX are considered, since a flood is among them. Returns NULL if all are running. */
static struct tls_handshake *choose_victim(struct handshakes *all)
{
    struct tls_handshake *handshake, *candidates[HANDSHAKES_MAX];
    size_t weight_max = 1, candidate_count = 0, seen_count = 0;
    TAILQ_FOREACH_REVERSE (handshake, &all->all, handshake_list, in_all) {
        if (seen_count++ == HANDSHAKES_MAX) break;
        if (handshake->state == REJECTED) return handshake;
        size_t weight = eviction_weight(handshake);
        if (weight > weight_max) {
            weight_max = weight;
            candidate_count = 0;
        }
        if (weight == weight_max) candidates[candidate_count++] = handshake;
    }
    return candidate_count > 0 ? candidates[random_between(&all->random, candidate_count / 2, candidate_count - 1)]
                               : NULL;
}

/* Evicts a handshake to make space for the newly accepted socket `fd`, if there are too many handshakes or too few free
   descriptors. Returns the new socket's descriptor, which may have been renumbered. */
static int evict_if_full(struct handshakes *all, int fd)
{
    bool is_reserved = fd >= all->reserved_fd_min;
    /* No honest crowd comes to the peer port, and a longer queue would only let a flood fill more socket buffers. */
    size_t count_max =
        all->security->is_peer_port ? HANDSHAKES_MAX : MAX(all->security->handshakes_max, HANDSHAKES_MAX);
    if (all->count < (is_reserved ? HANDSHAKES_MIN : count_max)) return fd;

    struct tls_handshake *victim = choose_victim(all);
    if (victim != NULL) evict_handshake(victim);

    /* Move the new socket to the lower descriptor that the eviction has freed. Otherwise a flood would gradually use up
       the reserved descriptors. */
    return is_reserved ? socket_lower_fd(fd) : fd;
}

/* ---- interface ---- */

struct tls_handshake *handshakes_begin(struct handshakes *handshakes, int fd, const char *host, const char *peer,
                                       handshake_done *done, void *user)
{
    CHECK(handshakes->accepts == (host == NULL));
    if (handshakes->accepts) fd = evict_if_full(handshakes, fd);
    int64_t before_bytes = mem_thread_bytes();
    struct os_connection connection = handshakes->security->secure(handshakes->security, fd, host);
    struct tls_handshake *handshake = mem_alloc_zero(sizeof *handshake);
    handshake->all = handshakes;
    handshake->connection = connection;
    handshake->done = done;
    handshake->user = user;
    handshake->poll.data = handshake;
    snprintf(handshake->peer, sizeof handshake->peer, "%s", peer);
    if (uv_poll_init(os_loop_uv(handshakes->loop), &handshake->poll, connection.fd) != 0) {
        connection.operations->close(&connection);
        mem_free(handshake);
        return NULL;
    }
    TAILQ_INSERT_TAIL(&handshakes->all, handshake, in_all);
    add_to_counts(handshake);
    count_handshake_memory(handshake, before_bytes);
    handshakes->references++;
    if (!uv_is_active((uv_handle_t *)&handshakes->timer))
        uv_timer_start(&handshakes->timer, handshakes_tick, TICK_MS, TICK_MS);
    if (handshakes->accepts) {
        poll_handshake(handshake, UV_READABLE | UV_DISCONNECT);
    } else {
        enqueue_handshake(handshake);
        start_handshake_jobs(handshakes);
    }
    return handshake;
}

void handshakes_limit_fds(struct handshakes *handshakes, int files_end)
{
    handshakes->reserved_fd_min = files_end - MIN(files_end / 4, (int)HANDSHAKE_RESERVED_FDS);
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
    all->grace_ms = GRACE_MS_MAX;
    all->job_count_max = all->accepts && all->security->is_peer_port ? PEER_PORT_JOBS_MAX : JOBS_MAX;
    all->has_low_priority = all->accepts && !all->security->is_peer_port;

    random_seed(&all->random, uv_hrtime());
    all->seed = random_below(&all->random, UINT64_MAX);
    all->references = 2;
    TAILQ_INIT(&all->all);
    TAILQ_INIT(&all->started);
    TAILQ_INIT(&all->hellos);
    TAILQ_INIT(&all->flights);
    TAILQ_INIT(&all->turns);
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
