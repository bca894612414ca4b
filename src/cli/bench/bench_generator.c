#include "cli/bench/bench_generator.h"

#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "cli/cli.h"
#include "os/loop.h"

#define EVENTS_MAX 256
#define RECEIVE_BYTES (256u * 1024)
#define RECONNECT_PAUSE (50 * TIME_NS_PER_MS)
/* The backoff after a rejected request, so that a cluster without a leader isn't flooded. */
#define FAILURE_PAUSE (5 * TIME_NS_PER_MS)
#define SILENCE_MAX (30 * TIME_NS_PER_S)
#define PROGRESS_INTERVAL (1 * TIME_NS_PER_S)

struct bench_generator {
    const struct bench_generator_options *options;
    struct bench_generator_result *result;
    struct sockaddr_storage addresses[CLIENT_ENDPOINTS_MAX];
    socklen_t address_sizes[CLIENT_ENDPOINTS_MAX];
    struct bench_connection *connections;
    struct lane *lanes;
    uint32_t lane_count;
    uint32_t backoff_count, done_count;
    uint32_t ready_count, closed_count; /* the numbers of ready and of closed connections */
    struct lane *free_lanes;
    int epoll;
    uint8_t *received;
    struct random random;
    uint64_t begun; /* the number of requests started */
    time_ns now;
    time_ns start, cpu_start;
    time_ns last_good;
    bool ending;                     /* start no new requests */
    uint64_t watchers_due, past_due; /* watchers still to be created, and historical events still to arrive */
    bool preparing;                  /* true until watchers_due and past_due are 0 and all connections are ready */
    bool watcher_lost;
};

static volatile sig_atomic_t interrupted;

static void bench_generator_interrupt(int signal_number)
{
    (void)signal_number;
    interrupted = 1;
}

static time_ns cpu_now(void)
{
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
    return ((time_ns)usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * TIME_NS_PER_S +
           ((time_ns)usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) * 1000;
}

const struct bench_generator_options *generator_options(const struct bench_generator *generator)
{
    return generator->options;
}

/* ---- lanes ---- */

static bool is_each_key_once(const struct bench_generator *generator)
{
    return generator->options->operation == BENCH_FILL || generator->options->operation == BENCH_VERIFY;
}

/* Returns a random key that the lane owns: one whose number modulo lane_count is the lane's number. */
static uint64_t random_key(struct bench_generator *generator, const struct lane *lane)
{
    uint64_t stride = generator->lane_count;
    CHECK(lane->number < generator->options->content->key_count);
    uint64_t own = (generator->options->content->key_count - lane->number + stride - 1) / stride;
    return lane->number + random_below(&generator->random, own) * stride;
}

/* Prepares the lane's next put for BENCH_WATCH, with a random key. Other lanes might have puts of the same key in
   flight. */
static void choose_watched(struct bench_generator *generator, struct lane *lane)
{
    uint64_t watchers = generator->options->watchers, keys = generator->options->content->key_count;
    lane->is_put = true;
    lane->key = random_below(&generator->random, keys);
    lane->unseen = 1 + watchers / keys + (lane->key < watchers % keys);
    if (lane->put > BENCH_GENERATION_MAX - generator->lane_count) lane->put = lane->number;
    lane->put += generator->lane_count;
}

/* Returns true if the duration or the request count is exhausted. Retries don't count as new requests. */
static bool bench_is_finished(const struct bench_generator *generator)
{
    return generator->ending || (generator->options->count > 0 && generator->begun >= generator->options->count);
}

/* Chooses the lane's next request. Returns false if there is none, and the lane is done. */
static bool choose_request(struct bench_generator *generator, struct lane *lane)
{
    const struct bench_generator_options *options = generator->options;
    if (lane->again) {
        lane->again = false;
        return !generator->ending;
    }
    if (is_each_key_once(generator)) {
        if (generator->ending || lane->next_key >= options->content->key_count) return false;
        lane->key = lane->next_key;
        lane->next_key += generator->lane_count;
        lane->is_put = options->operation == BENCH_FILL;
        return true;
    }
    if (bench_is_finished(generator)) return false;
    generator->begun++;
    if (options->operation == BENCH_WATCH) {
        choose_watched(generator, lane);
        return true;
    }
    lane->key = random_key(generator, lane);
    lane->is_put =
        options->operation == BENCH_PUT || options->operation == BENCH_TXN ||
        (options->operation == BENCH_MIXED && random_below(&generator->random, 100) >= options->read_percent);
    return true;
}

/* ---- pacing ---- */

static void lane_back_off(struct bench_generator *generator, struct lane *lane, time_ns pause)
{
    lane->state = LANE_BACKING_OFF;
    lane->resume_at = generator->now + pause;
    generator->backoff_count++;
}

static time_ns next_request_due(const struct bench_generator *generator)
{
    if (generator->options->rate == 0) return generator->start;
    return generator->start +
           (time_ns)((double)generator->begun * (double)TIME_NS_PER_S / (double)generator->options->rate);
}

/* Adds the lane to the list of idle lanes. At the end of each loop iteration, idle lanes start the requests that are
   due. */
static void lane_set_free(struct bench_generator *generator, struct lane *lane)
{
    lane->state = LANE_FREE;
    lane->next_free = generator->free_lanes;
    generator->free_lanes = lane;
}

static void lane_start_request(struct bench_generator *generator, struct lane *lane)
{
    bool has_rate = generator->options->rate > 0 && !lane->again;
    time_ns due = has_rate ? next_request_due(generator) : generator->now;
    if (due > generator->now && !bench_is_finished(generator)) {
        lane_set_free(generator, lane);
        return;
    }
    if (!choose_request(generator, lane)) {
        lane->state = LANE_DONE;
        generator->done_count++;
        return;
    }
    lane->state = LANE_WAITING;
    lane->started = due;
    generator->options->protocol->request(generator, lane);
}

static void verify_value(struct bench_generator *generator, const struct lane *lane, struct bytes value)
{
    struct bench_generator_result *result = generator->result;
    enum bench_verdict verdict = bench_content_verify(generator->options->content, lane->key, value);
    if (verdict == BENCH_GOOD) return;
    if (result->bad < BENCH_BAD_SHOWN) {
        result->bad_shown[result->bad].number = lane->key;
        result->bad_shown[result->bad].verdict = verdict;
    }
    result->bad++;
}

/* ---- watchers ---- */

void bench_watcher_created(struct bench_generator *generator)
{
    generator->last_good = generator->now;
    generator->watchers_due--;
    generator->result->watchers_made = generator->now - generator->start;
}

/* Counts one of the messages that the lane's put is waiting for: its response, or a watch event. After the last one,
   the lane becomes idle. */
static void put_seen(struct bench_generator *generator, struct lane *lane)
{
    generator->last_good = generator->now;
    if (--lane->unseen > 0) return;
    generator->result->puts++;
    /* Leave the lane's next put to start_due_requests. A put that is queued here might stay unsent: only the connection
       that received this event is flushed next, and that might not be the lane's connection. */
    lane_set_free(generator, lane);
}

void bench_event(struct bench_generator *generator, struct bytes value)
{
    struct bench_generator_result *result = generator->result;
    uint32_t put = bench_content_generation(generator->options->content, value);
    if (generator->preparing) {
        if (put == 0 || generator->past_due == 0) return;
        generator->past_due--;
        generator->last_good = generator->now;
        result->past_seen = generator->now - generator->start;
        return;
    }
    struct lane *lane = &generator->lanes[put % generator->lane_count];
    /* Ignore an event for another client's write, or for a put that was abandoned. */
    if (lane->state != LANE_WAITING || lane->put != put) return;
    result->good++;
    histogram_add(&result->latency, (uint64_t)(generator->now - lane->started));
    put_seen(generator, lane);
}

void bench_watcher_lost(struct bench_generator *generator)
{
    generator->watcher_lost = true;
}

/* ---- responses ---- */

void bench_on_response(struct bench_generator *generator, struct lane *lane, struct bytes value)
{
    struct bench_generator_result *result = generator->result;
    if (generator->options->operation == BENCH_WATCH) {
        put_seen(generator, lane);
        return;
    }
    result->good++;
    result->missing += !lane->is_put && value.data == NULL;
    histogram_add(&result->latency, (uint64_t)(generator->now - lane->started));
    generator->last_good = generator->now;
    if (generator->options->operation == BENCH_VERIFY) verify_value(generator, lane, value);
    lane_start_request(generator, lane);
}

void bench_on_rejection(struct bench_generator *generator, struct lane *lane, int status)
{
    if (generator->result->failed++ == 0) generator->result->first_failed_status = status;
    if (lane->is_put) bench_content_unknown(generator->options->content, lane->key);
    lane->again = is_each_key_once(generator);
    lane_back_off(generator, lane, FAILURE_PAUSE);
}

/* ---- connections ---- */

static void set_epoll_interest(struct bench_generator *generator, struct bench_connection *connection, uint32_t events,
                               int operation)
{
    struct epoll_event event = {.events = events, .data.ptr = connection};
    CHECK(epoll_ctl(generator->epoll, operation, connection->link.fd, &event) == 0);
}

static void bench_disconnect(struct bench_generator *generator, struct bench_connection *connection)
{
    if (connection->link.fd < 0) return;
    connection->link.operations->close(&connection->link);
    generator->closed_count++;
    generator->ready_count -= connection->ready;
    connection->ready = false;
    if (!connection->connecting) generator->options->protocol->close(connection);
    buffer_clear(&connection->out);
    connection->sent = 0;
}

/* Closes a failed connection, counts its requests in flight as broken, and schedules a reconnect to the next
   endpoint. */
static void connection_broke(struct bench_generator *generator, struct bench_connection *connection)
{
    if (!connection->connecting && connection->end_watcher > connection->first_watcher) generator->watcher_lost = true;
    bench_disconnect(generator, connection);
    connection->endpoint = (connection->endpoint + 1) % generator->options->endpoint_count;
    connection->retry_at = generator->now + RECONNECT_PAUSE;
    for (uint32_t i = 0; i < generator->options->lanes; i++) {
        struct lane *lane = &connection->lanes[i];
        if (lane->state != LANE_WAITING) continue;
        generator->result->broken++;
        if (lane->is_put) bench_content_unknown(generator->options->content, lane->key);
        lane->again = is_each_key_once(generator);
        lane_back_off(generator, lane, RECONNECT_PAUSE);
    }
}

static void connect_endpoint(struct bench_generator *generator, struct bench_connection *connection)
{
    const struct sockaddr *address = (const struct sockaddr *)&generator->addresses[connection->endpoint];
    connection->link = connection_plain(socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    connection->secured = false;
    if (connection->link.fd < 0) {
        perror("coracle: socket");
        exit(CLI_FAILED);
    }
    generator->closed_count--;
    int on = 1;
    setsockopt(connection->link.fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    connection->connecting = true;
    if (connect(connection->link.fd, address, generator->address_sizes[connection->endpoint]) != 0 &&
        errno != EINPROGRESS) {
        connection_broke(generator, connection);
        return;
    }
    connection->waits_to_send = false;
    set_epoll_interest(generator, connection, EPOLLOUT, EPOLL_CTL_ADD);
}

/* Sends all requests that the connection's lanes queued in this iteration, usually in one system call. */
static void send_requests(struct bench_generator *generator, struct bench_connection *connection)
{
    if (connection->link.fd < 0 || connection->connecting) return;
    bool partial = false;
    for (;;) {
        /* One call of `gather` might yield only part of the pending output. */
        if (generator->options->protocol->gather != NULL) generator->options->protocol->gather(connection);
        size_t left = connection->out.size - connection->sent;
        if (left == 0) break;
        struct bytes rest = bytes_of(connection->out.data + connection->sent, left);
        ssize_t sent = connection->link.operations->send(&connection->link, &rest, 1);
        if (sent < 0 && errno != EAGAIN && errno != EINTR) {
            connection_broke(generator, connection);
            return;
        }
        if (sent > 0) connection->sent += (size_t)sent;
        partial = connection->sent < connection->out.size;
        if (partial) break;
        buffer_clear(&connection->out);
        connection->sent = 0;
    }
    if (partial != connection->waits_to_send) {
        set_epoll_interest(generator, connection, partial ? EPOLLIN | EPOLLOUT : EPOLLIN, EPOLL_CTL_MOD);
        connection->waits_to_send = partial;
    }
}

void bench_on_ready(struct bench_generator *generator, struct bench_connection *connection)
{
    generator->ready_count += !connection->ready;
    connection->ready = true;
}

/* Continues the TLS handshake. Returns true when it is complete. */
static bool continue_handshake(struct bench_generator *generator, struct bench_connection *connection)
{
    if (!connection->secured) {
        struct connection_security *security = generator->options->security;
        const char *host = generator->options->endpoints[connection->endpoint].host;
        connection->link = security->secure(security, connection->link.fd, host);
        connection->secured = true;
    }
    switch (connection->link.operations->handshake(&connection->link)) {
    case CONNECTION_READY:
        return true;
    case CONNECTION_WAITS_TO_READ:
        set_epoll_interest(generator, connection, EPOLLIN, EPOLL_CTL_MOD);
        return false;
    case CONNECTION_WAITS_TO_WRITE:
        set_epoll_interest(generator, connection, EPOLLOUT, EPOLL_CTL_MOD);
        return false;
    default:
        connection_broke(generator, connection);
        return false;
    }
}

static void bench_on_connected(struct bench_generator *generator, struct bench_connection *connection)
{
    int failure = 0;
    socklen_t size = sizeof failure;
    getsockopt(connection->link.fd, SOL_SOCKET, SO_ERROR, &failure, &size);
    if (failure != 0) {
        connection_broke(generator, connection);
        return;
    }
    if (generator->options->security != NULL && !continue_handshake(generator, connection)) return;
    connection->connecting = false;
    set_epoll_interest(generator, connection, EPOLLIN, EPOLL_CTL_MOD);
    generator->options->protocol->open(generator, connection);
    send_requests(generator, connection);
}

static void bench_receive(struct bench_generator *generator, struct bench_connection *connection)
{
    ssize_t got = connection->link.operations->receive(&connection->link, generator->received, RECEIVE_BYTES);
    if (got < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (got <= 0 ||
        !generator->options->protocol->receive(generator, connection, bytes_of(generator->received, (size_t)got))) {
        connection_broke(generator, connection);
    }
}

static bool is_open(const struct bench_connection *connection)
{
    return connection->link.fd >= 0 && !connection->connecting;
}

static void handle_event(struct bench_generator *generator, struct bench_connection *connection, uint32_t events)
{
    if (connection->link.fd < 0) return; /* closed by an earlier event of this iteration */
    if (connection->connecting) {
        bench_on_connected(generator, connection);
        events = 0;
    }
    if (events & (EPOLLIN | EPOLLHUP | EPOLLERR)) bench_receive(generator, connection);
    while (is_open(connection) && connection->link.operations->pending(&connection->link))
        bench_receive(generator, connection);
    send_requests(generator, connection);
}

static void start_due_requests(struct bench_generator *generator)
{
    struct lane *begun = NULL;
    while (generator->free_lanes != NULL &&
           (next_request_due(generator) <= generator->now || bench_is_finished(generator))) {
        struct lane *lane = generator->free_lanes;
        generator->free_lanes = lane->next_free;
        if (!lane->connection->ready && !generator->ending) {
            lane_back_off(generator, lane, 0);
            continue;
        }
        lane_start_request(generator, lane);
        lane->next_free = begun;
        begun = lane;
    }
    /* Lanes can share a connection. The first send_requests for a connection sends all its queued requests, and later
       ones find nothing to send. */
    for (struct lane *next; begun != NULL; begun = next) {
        next = begun->next_free;
        send_requests(generator, begun->connection);
    }
}

static void resume_after_backoff(struct bench_generator *generator)
{
    for (uint32_t i = 0; i < generator->options->connection_count && generator->closed_count > 0 && !generator->ending;
         i++) {
        struct bench_connection *connection = &generator->connections[i];
        if (connection->link.fd < 0 && generator->now >= connection->retry_at) connect_endpoint(generator, connection);
    }
    for (uint32_t i = 0; i < generator->lane_count && generator->backoff_count > 0 && !generator->preparing; i++) {
        struct lane *lane = &generator->lanes[i];
        if (lane->state != LANE_BACKING_OFF || lane->resume_at > generator->now) continue;
        if (!lane->connection->ready && !generator->ending) continue;
        generator->backoff_count--;
        lane_start_request(generator, lane);
        send_requests(generator, lane->connection);
    }
}

/* ---- the main loop ---- */

static bool resolve_endpoints(struct bench_generator *generator)
{
    for (uint32_t i = 0; i < generator->options->endpoint_count; i++) {
        const struct client_endpoint *endpoint = &generator->options->endpoints[i];
        struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
        struct addrinfo *found;
        char port[8];
        snprintf(port, sizeof port, "%u", endpoint->port);
        int failure = getaddrinfo(endpoint->host, port, &hints, &found);
        if (failure != 0) return cli_error("%s: %s", endpoint->host, gai_strerror(failure));
        /* Prefer IPv4: "localhost" often resolves to ::1 first, where the node might not be listening. */
        const struct addrinfo *chosen = found;
        for (const struct addrinfo *at = found; at != NULL; at = at->ai_next) {
            if (at->ai_family != AF_INET) continue;
            chosen = at;
            break;
        }
        memcpy(&generator->addresses[i], chosen->ai_addr, chosen->ai_addrlen);
        generator->address_sizes[i] = chosen->ai_addrlen;
        freeaddrinfo(found);
    }
    return true;
}

struct bench_progress {
    time_ns next;
    uint64_t good;
};

static void show_progress(const struct bench_generator *generator, struct bench_progress *progress)
{
    if (!generator->options->progress || generator->now < progress->next) return;
    if (generator->preparing) {
        dprintf(STDERR_FILENO,
                "\r%6.1f s  %u connections, %" PRIu64 " watchers and %" PRIu64 " past events still to come   ",
                (double)(generator->now - generator->start) / (double)TIME_NS_PER_S,
                generator->options->connection_count - generator->ready_count, generator->watchers_due,
                generator->past_due);
        progress->next = generator->now + PROGRESS_INTERVAL;
        return;
    }
    double seconds = (double)(generator->now - progress->next + PROGRESS_INTERVAL) / (double)TIME_NS_PER_S;
    dprintf(STDERR_FILENO, "\r%6.1f s  %9.0f/s  p50 %.3f ms  p99 %.3f ms  failed %" PRIu64 "  broken %" PRIu64 "   ",
            (double)(generator->now - generator->start) / (double)TIME_NS_PER_S,
            (double)(generator->result->good - progress->good) / seconds,
            (double)histogram_percentile(&generator->result->latency, 500000) / 1e6,
            (double)histogram_percentile(&generator->result->latency, 990000) / 1e6, generator->result->failed,
            generator->result->broken);
    progress->good = generator->result->good;
    progress->next = generator->now + PROGRESS_INTERVAL;
}

static void start_clock(struct bench_generator *generator)
{
    generator->cpu_start = cpu_now();
    generator->now = generator->start = generator->last_good = clock_now();
}

/* Waits for socket events. If a lane is idle, waits only until the next request is due, and uses ppoll for that:
   epoll_wait's timeout in milliseconds is too coarse. */
static int wait_for_events(const struct bench_generator *generator, struct epoll_event *events)
{
    int timeout_ms = generator->backoff_count > 0 || generator->closed_count > 0 ? 2 : 100;
    if (generator->free_lanes == NULL) return epoll_wait(generator->epoll, events, EVENTS_MAX, timeout_ms);
    time_ns left = next_request_due(generator) - clock_now();
    time_ns most = timeout_ms * TIME_NS_PER_MS;
    struct timespec timeout = {.tv_nsec = left < 0 ? 0 : left < most ? left : most};
    struct pollfd polled = {.fd = generator->epoll, .events = POLLIN};
    ppoll(&polled, 1, &timeout, NULL);
    return epoll_wait(generator->epoll, events, EVENTS_MAX, 0);
}

/* Runs one loop iteration. Returns false if all lanes are done or the run must abort. */
static bool bench_iterate(struct bench_generator *generator)
{
    const struct bench_generator_options *options = generator->options;
    struct epoll_event events[EVENTS_MAX];
    int count = wait_for_events(generator, events);
    generator->now = clock_now();
    if (options->duration > 0 && !generator->preparing && generator->now - generator->start >= options->duration)
        generator->ending = true;
    if (interrupted || generator->now - generator->last_good > SILENCE_MAX) return false;
    for (int i = 0; i < count; i++) handle_event(generator, events[i].data.ptr, events[i].events);
    if (generator->watcher_lost) return false;
    bool all_ready = generator->ready_count == options->connection_count;
    if (generator->preparing && all_ready && generator->watchers_due == 0 && generator->past_due == 0) {
        options->prepared(options->user);
        start_clock(generator);
        generator->preparing = false;
    }
    start_due_requests(generator);
    if (generator->backoff_count > 0 || generator->closed_count > 0) resume_after_backoff(generator);
    return generator->done_count < generator->lane_count;
}

static void start_connections(struct bench_generator *generator)
{
    const struct bench_generator_options *options = generator->options;
    generator->connections = mem_alloc_zero(options->connection_count * sizeof *generator->connections);
    generator->lanes = mem_alloc_zero(generator->lane_count * sizeof *generator->lanes);
    for (uint32_t i = 0; i < generator->lane_count; i++) {
        struct lane *lane = &generator->lanes[i];
        *lane = (struct lane){
            .connection = &generator->connections[i / options->lanes], .number = i, .next_key = i, .put = i};
        lane_back_off(generator, lane, 0);
    }
    generator->closed_count = options->connection_count;
    for (uint32_t i = 0; i < options->connection_count; i++) {
        struct bench_connection *connection = &generator->connections[i];
        connection->link.fd = -1;
        connection->generator = generator;
        connection->lanes = &generator->lanes[i * options->lanes];
        connection->endpoint = options->spread ? i % options->endpoint_count : 0;
        connection->first_watcher = options->watchers * i / options->connection_count;
        connection->end_watcher = options->watchers * (i + 1) / options->connection_count;
        connect_endpoint(generator, connection);
    }
}

static void free_connections(struct bench_generator *generator)
{
    for (uint32_t i = 0; i < generator->lane_count; i++) {
        const struct lane *lane = &generator->lanes[i];
        if (lane->state == LANE_WAITING && lane->is_put) bench_content_unknown(generator->options->content, lane->key);
        uint64_t lease = lane->caller.lease;
        if (lease != 0) buffer_append(&generator->options->content->leases, &lease, sizeof lease);
    }
    for (uint32_t i = 0; i < generator->options->connection_count; i++) {
        struct bench_connection *connection = &generator->connections[i];
        bench_disconnect(generator, connection);
        buffer_free(&connection->out);
        buffer_free(&connection->put);
        buffer_free(&connection->get);
        buffer_free(&connection->received);
    }
    mem_free(generator->connections);
    mem_free(generator->lanes);
}

bool bench_generator_run(const struct bench_generator_options *options, struct bench_generator_result *out)
{
    struct bench_generator generator = {.options = options, .result = out};
    *out = (struct bench_generator_result){0};
    generator.lane_count = options->connection_count * options->lanes;
    CHECK(generator.lane_count > 0);
    CHECK((options->operation == BENCH_WATCH) == (options->watchers > 0));
    CHECK(options->endpoint_count > 0 && options->endpoint_count <= CLIENT_ENDPOINTS_MAX);
    if (!resolve_endpoints(&generator)) return false;
    generator.epoll = epoll_create1(EPOLL_CLOEXEC);
    CHECK(generator.epoll >= 0);
    generator.received = mem_alloc(RECEIVE_BYTES);
    random_seed(&generator.random, options->seed);
    /* The default timer slack would delay each paced request by up to 50 us. */
    if (options->rate > 0) prctl(PR_SET_TIMERSLACK, 1);
    interrupted = 0;
    struct sigaction action = {.sa_handler = bench_generator_interrupt};
    struct sigaction before;
    sigaction(SIGINT, &action, &before);

    generator.preparing = true;
    generator.watchers_due = options->watchers;
    generator.past_due = options->content->first_revision > 0 ? options->watchers : 0;
    start_clock(&generator);
    struct bench_progress progress = {.next = generator.start + PROGRESS_INTERVAL};
    start_connections(&generator);
    while (bench_iterate(&generator)) show_progress(&generator, &progress);
    out->elapsed = clock_now() - generator.start;
    out->cpu = cpu_now() - generator.cpu_start;
    if (options->progress) dprintf(STDERR_FILENO, "\r\033[K");

    bool done = generator.done_count == generator.lane_count;
    free_connections(&generator);
    mem_free(generator.received);
    close(generator.epoll);
    sigaction(SIGINT, &before, NULL);
    return done;
}
