#include "cli/bench/bench_load.h"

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

struct bench_load {
    const struct bench_load_options *options;
    struct bench_load_result *result;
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

static void bench_load_interrupt(int signal_number)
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

const struct bench_load_options *load_options(const struct bench_load *load)
{
    return load->options;
}

/* ---- lanes ---- */

static bool is_each_key_once(const struct bench_load *load)
{
    return load->options->operation == BENCH_FILL || load->options->operation == BENCH_VERIFY;
}

/* Returns a random key that the lane owns: one whose number modulo lane_count is the lane's number. */
static uint64_t random_key(struct bench_load *load, const struct lane *lane)
{
    uint64_t stride = load->lane_count;
    CHECK(lane->number < load->options->content->key_count);
    uint64_t own = (load->options->content->key_count - lane->number + stride - 1) / stride;
    return lane->number + random_below(&load->random, own) * stride;
}

/* Prepares the lane's next put for BENCH_WATCH, with a random key. Other lanes might have puts of the same key in
   flight. */
static void choose_watched(struct bench_load *load, struct lane *lane)
{
    uint64_t watchers = load->options->watchers, keys = load->options->content->key_count;
    lane->is_put = true;
    lane->key = random_below(&load->random, keys);
    lane->unseen = 1 + watchers / keys + (lane->key < watchers % keys);
    if (lane->put > BENCH_GENERATION_MAX - load->lane_count) lane->put = lane->number;
    lane->put += load->lane_count;
}

/* Returns true if the duration or the request count is exhausted. Retries don't count as new requests. */
static bool bench_is_finished(const struct bench_load *load)
{
    return load->ending || (load->options->count > 0 && load->begun >= load->options->count);
}

/* Chooses the lane's next request. Returns false if there is none, and the lane is done. */
static bool choose_request(struct bench_load *load, struct lane *lane)
{
    const struct bench_load_options *options = load->options;
    if (lane->again) {
        lane->again = false;
        return !load->ending;
    }
    if (is_each_key_once(load)) {
        if (load->ending || lane->next_key >= options->content->key_count) return false;
        lane->key = lane->next_key;
        lane->next_key += load->lane_count;
        lane->is_put = options->operation == BENCH_FILL;
        return true;
    }
    if (bench_is_finished(load)) return false;
    load->begun++;
    if (options->operation == BENCH_WATCH) {
        choose_watched(load, lane);
        return true;
    }
    lane->key = random_key(load, lane);
    lane->is_put = options->operation == BENCH_PUT || options->operation == BENCH_TXN ||
                   (options->operation == BENCH_MIXED && random_below(&load->random, 100) >= options->read_percent);
    return true;
}

/* ---- pacing ---- */

static void lane_back_off(struct bench_load *load, struct lane *lane, time_ns pause)
{
    lane->state = LANE_BACKING_OFF;
    lane->resume_at = load->now + pause;
    load->backoff_count++;
}

static time_ns next_request_due(const struct bench_load *load)
{
    if (load->options->rate == 0) return load->start;
    return load->start + (time_ns)((double)load->begun * (double)TIME_NS_PER_S / (double)load->options->rate);
}

/* Adds the lane to the list of idle lanes. At the end of each loop iteration, idle lanes start the requests that are
   due. */
static void lane_set_free(struct bench_load *load, struct lane *lane)
{
    lane->state = LANE_FREE;
    lane->next_free = load->free_lanes;
    load->free_lanes = lane;
}

static void lane_start_request(struct bench_load *load, struct lane *lane)
{
    bool has_rate = load->options->rate > 0 && !lane->again;
    time_ns due = has_rate ? next_request_due(load) : load->now;
    if (due > load->now && !bench_is_finished(load)) {
        lane_set_free(load, lane);
        return;
    }
    if (!choose_request(load, lane)) {
        lane->state = LANE_DONE;
        load->done_count++;
        return;
    }
    lane->state = LANE_WAITING;
    lane->started = due;
    load->options->protocol->request(load, lane);
}

static void verify_value(struct bench_load *load, const struct lane *lane, struct bytes value)
{
    struct bench_load_result *result = load->result;
    enum bench_verdict verdict = bench_content_verify(load->options->content, lane->key, value);
    if (verdict == BENCH_GOOD) return;
    if (result->bad < BENCH_BAD_SHOWN) {
        result->bad_shown[result->bad].number = lane->key;
        result->bad_shown[result->bad].verdict = verdict;
    }
    result->bad++;
}

/* ---- watchers ---- */

void bench_watcher_created(struct bench_load *load)
{
    load->last_good = load->now;
    load->watchers_due--;
    load->result->watchers_made = load->now - load->start;
}

/* Counts one of the messages that the lane's put is waiting for: its response, or a watch event. After the last one,
   the lane becomes idle. */
static void put_seen(struct bench_load *load, struct lane *lane)
{
    load->last_good = load->now;
    if (--lane->unseen > 0) return;
    load->result->puts++;
    /* Leave the lane's next put to start_due_requests. A put that is queued here might stay unsent: only the connection
       that received this event is flushed next, and that might not be the lane's connection. */
    lane_set_free(load, lane);
}

void bench_event(struct bench_load *load, struct bytes value)
{
    struct bench_load_result *result = load->result;
    uint32_t put = bench_content_generation(load->options->content, value);
    if (load->preparing) {
        if (put == 0 || load->past_due == 0) return;
        load->past_due--;
        load->last_good = load->now;
        result->past_seen = load->now - load->start;
        return;
    }
    struct lane *lane = &load->lanes[put % load->lane_count];
    /* Ignore an event for another client's write, or for a put that was abandoned. */
    if (lane->state != LANE_WAITING || lane->put != put) return;
    result->good++;
    histogram_add(&result->latency, (uint64_t)(load->now - lane->started));
    put_seen(load, lane);
}

void bench_watcher_lost(struct bench_load *load)
{
    load->watcher_lost = true;
}

/* ---- responses ---- */

void bench_on_response(struct bench_load *load, struct lane *lane, struct bytes value)
{
    struct bench_load_result *result = load->result;
    if (load->options->operation == BENCH_WATCH) {
        put_seen(load, lane);
        return;
    }
    result->good++;
    result->missing += !lane->is_put && value.data == NULL;
    histogram_add(&result->latency, (uint64_t)(load->now - lane->started));
    load->last_good = load->now;
    if (load->options->operation == BENCH_VERIFY) verify_value(load, lane, value);
    lane_start_request(load, lane);
}

void bench_on_rejection(struct bench_load *load, struct lane *lane, int status)
{
    if (load->result->failed++ == 0) load->result->first_failed_status = status;
    if (lane->is_put) bench_content_unknown(load->options->content, lane->key);
    lane->again = is_each_key_once(load);
    lane_back_off(load, lane, FAILURE_PAUSE);
}

/* ---- connections ---- */

static void set_epoll_interest(struct bench_load *load, struct bench_connection *connection, uint32_t events,
                               int operation)
{
    struct epoll_event event = {.events = events, .data.ptr = connection};
    CHECK(epoll_ctl(load->epoll, operation, connection->link.fd, &event) == 0);
}

static void bench_disconnect(struct bench_load *load, struct bench_connection *connection)
{
    if (connection->link.fd < 0) return;
    connection->link.operations->close(&connection->link);
    load->closed_count++;
    load->ready_count -= connection->ready;
    connection->ready = false;
    if (!connection->connecting) load->options->protocol->close(connection);
    buffer_clear(&connection->out);
    connection->sent = 0;
}

/* Closes a failed connection, counts its requests in flight as broken, and schedules a reconnect to the next
   endpoint. */
static void connection_broke(struct bench_load *load, struct bench_connection *connection)
{
    if (!connection->connecting && connection->end_watcher > connection->first_watcher) load->watcher_lost = true;
    bench_disconnect(load, connection);
    connection->endpoint = (connection->endpoint + 1) % load->options->endpoint_count;
    connection->retry_at = load->now + RECONNECT_PAUSE;
    for (uint32_t i = 0; i < load->options->lanes; i++) {
        struct lane *lane = &connection->lanes[i];
        if (lane->state != LANE_WAITING) continue;
        load->result->broken++;
        if (lane->is_put) bench_content_unknown(load->options->content, lane->key);
        lane->again = is_each_key_once(load);
        lane_back_off(load, lane, RECONNECT_PAUSE);
    }
}

static void connect_endpoint(struct bench_load *load, struct bench_connection *connection)
{
    const struct sockaddr *address = (const struct sockaddr *)&load->addresses[connection->endpoint];
    connection->link = connection_plain(socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    connection->secured = false;
    if (connection->link.fd < 0) {
        perror("coracle: socket");
        exit(CLI_FAILED);
    }
    load->closed_count--;
    int on = 1;
    setsockopt(connection->link.fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    connection->connecting = true;
    if (connect(connection->link.fd, address, load->address_sizes[connection->endpoint]) != 0 && errno != EINPROGRESS) {
        connection_broke(load, connection);
        return;
    }
    connection->waits_to_send = false;
    set_epoll_interest(load, connection, EPOLLOUT, EPOLL_CTL_ADD);
}

/* Sends all requests that the connection's lanes queued in this iteration, usually in one system call. */
static void send_requests(struct bench_load *load, struct bench_connection *connection)
{
    if (connection->link.fd < 0 || connection->connecting) return;
    bool partial = false;
    for (;;) {
        /* One call of `gather` might yield only part of the pending output. */
        if (load->options->protocol->gather != NULL) load->options->protocol->gather(connection);
        size_t left = connection->out.size - connection->sent;
        if (left == 0) break;
        struct bytes rest = bytes_of(connection->out.data + connection->sent, left);
        ssize_t sent = connection->link.operations->send(&connection->link, &rest, 1);
        if (sent < 0 && errno != EAGAIN && errno != EINTR) {
            connection_broke(load, connection);
            return;
        }
        if (sent > 0) connection->sent += (size_t)sent;
        partial = connection->sent < connection->out.size;
        if (partial) break;
        buffer_clear(&connection->out);
        connection->sent = 0;
    }
    if (partial != connection->waits_to_send) {
        set_epoll_interest(load, connection, partial ? EPOLLIN | EPOLLOUT : EPOLLIN, EPOLL_CTL_MOD);
        connection->waits_to_send = partial;
    }
}

static void set_ready(struct bench_load *load, struct bench_connection *connection)
{
    load->ready_count += !connection->ready;
    connection->ready = true;
}

/* Continues the TLS handshake. Returns true when it is complete. */
static bool continue_handshake(struct bench_load *load, struct bench_connection *connection)
{
    if (!connection->secured) {
        struct connection_security *security = load->options->security;
        const char *host = load->options->endpoints[connection->endpoint].host;
        connection->link = security->secure(security, connection->link.fd, host);
        connection->secured = true;
    }
    switch (connection->link.operations->handshake(&connection->link)) {
    case CONNECTION_READY:
        return true;
    case CONNECTION_WAITS_TO_READ:
        set_epoll_interest(load, connection, EPOLLIN, EPOLL_CTL_MOD);
        return false;
    case CONNECTION_WAITS_TO_WRITE:
        set_epoll_interest(load, connection, EPOLLOUT, EPOLL_CTL_MOD);
        return false;
    default:
        connection_broke(load, connection);
        return false;
    }
}

static void bench_on_connected(struct bench_load *load, struct bench_connection *connection)
{
    int failure = 0;
    socklen_t size = sizeof failure;
    getsockopt(connection->link.fd, SOL_SOCKET, SO_ERROR, &failure, &size);
    if (failure != 0) {
        connection_broke(load, connection);
        return;
    }
    if (load->options->security != NULL && !continue_handshake(load, connection)) return;
    connection->connecting = false;
    if (!load->options->protocol->server_sends_first) set_ready(load, connection);
    set_epoll_interest(load, connection, EPOLLIN, EPOLL_CTL_MOD);
    load->options->protocol->open(load, connection);
    send_requests(load, connection);
}

static void bench_receive(struct bench_load *load, struct bench_connection *connection)
{
    ssize_t got = connection->link.operations->receive(&connection->link, load->received, RECEIVE_BYTES);
    if (got < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (got <= 0 || !load->options->protocol->receive(load, connection, bytes_of(load->received, (size_t)got))) {
        connection_broke(load, connection);
        return;
    }
    set_ready(load, connection); /* an HTTP/2 server sends its preface unprompted (RFC 9113 §3.4) */
}

static bool is_open(const struct bench_connection *connection)
{
    return connection->link.fd >= 0 && !connection->connecting;
}

static void handle_event(struct bench_load *load, struct bench_connection *connection, uint32_t events)
{
    if (connection->link.fd < 0) return; /* closed by an earlier event of this iteration */
    if (connection->connecting) {
        bench_on_connected(load, connection);
        events = 0;
    }
    if (events & (EPOLLIN | EPOLLHUP | EPOLLERR)) bench_receive(load, connection);
    while (is_open(connection) && connection->link.operations->pending(&connection->link))
        bench_receive(load, connection);
    send_requests(load, connection);
}

static void start_due_requests(struct bench_load *load)
{
    struct lane *begun = NULL;
    while (load->free_lanes != NULL && (next_request_due(load) <= load->now || bench_is_finished(load))) {
        struct lane *lane = load->free_lanes;
        load->free_lanes = lane->next_free;
        if (!is_open(lane->connection) && !load->ending) {
            lane_back_off(load, lane, 0);
            continue;
        }
        lane_start_request(load, lane);
        lane->next_free = begun;
        begun = lane;
    }
    /* Lanes can share a connection. The first send_requests for a connection sends all its queued requests, and later
       ones find nothing to send. */
    for (struct lane *next; begun != NULL; begun = next) {
        next = begun->next_free;
        send_requests(load, begun->connection);
    }
}

static void resume_after_backoff(struct bench_load *load)
{
    for (uint32_t i = 0; i < load->options->connection_count && load->closed_count > 0 && !load->ending; i++) {
        struct bench_connection *connection = &load->connections[i];
        if (connection->link.fd < 0 && load->now >= connection->retry_at) connect_endpoint(load, connection);
    }
    for (uint32_t i = 0; i < load->lane_count && load->backoff_count > 0 && !load->preparing; i++) {
        struct lane *lane = &load->lanes[i];
        if (lane->state != LANE_BACKING_OFF || lane->resume_at > load->now) continue;
        if (!is_open(lane->connection) && !load->ending) continue;
        load->backoff_count--;
        lane_start_request(load, lane);
        send_requests(load, lane->connection);
    }
}

/* ---- the main loop ---- */

static bool resolve_endpoints(struct bench_load *load)
{
    for (uint32_t i = 0; i < load->options->endpoint_count; i++) {
        const struct client_endpoint *endpoint = &load->options->endpoints[i];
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
        memcpy(&load->addresses[i], chosen->ai_addr, chosen->ai_addrlen);
        load->address_sizes[i] = chosen->ai_addrlen;
        freeaddrinfo(found);
    }
    return true;
}

struct bench_progress {
    time_ns next;
    uint64_t good;
};

static void show_progress(const struct bench_load *load, struct bench_progress *progress)
{
    if (!load->options->progress || load->now < progress->next) return;
    if (load->preparing) {
        dprintf(STDERR_FILENO,
                "\r%6.1f s  %u connections, %" PRIu64 " watchers and %" PRIu64 " past events still to come   ",
                (double)(load->now - load->start) / (double)TIME_NS_PER_S,
                load->options->connection_count - load->ready_count, load->watchers_due, load->past_due);
        progress->next = load->now + PROGRESS_INTERVAL;
        return;
    }
    double seconds = (double)(load->now - progress->next + PROGRESS_INTERVAL) / (double)TIME_NS_PER_S;
    dprintf(STDERR_FILENO, "\r%6.1f s  %9.0f/s  p50 %.3f ms  p99 %.3f ms  failed %" PRIu64 "  broken %" PRIu64 "   ",
            (double)(load->now - load->start) / (double)TIME_NS_PER_S,
            (double)(load->result->good - progress->good) / seconds,
            (double)histogram_percentile(&load->result->latency, 500000) / 1e6,
            (double)histogram_percentile(&load->result->latency, 990000) / 1e6, load->result->failed,
            load->result->broken);
    progress->good = load->result->good;
    progress->next = load->now + PROGRESS_INTERVAL;
}

static void start_clock(struct bench_load *load)
{
    load->cpu_start = cpu_now();
    load->now = load->start = load->last_good = clock_now();
}

/* Waits for socket events. If a lane is idle, waits only until the next request is due, and uses ppoll for that:
   epoll_wait's timeout in milliseconds is too coarse. */
static int wait_for_events(const struct bench_load *load, struct epoll_event *events)
{
    int timeout_ms = load->backoff_count > 0 || load->closed_count > 0 ? 2 : 100;
    if (load->free_lanes == NULL) return epoll_wait(load->epoll, events, EVENTS_MAX, timeout_ms);
    time_ns left = next_request_due(load) - clock_now();
    time_ns most = timeout_ms * TIME_NS_PER_MS;
    struct timespec timeout = {.tv_nsec = left < 0 ? 0 : left < most ? left : most};
    struct pollfd polled = {.fd = load->epoll, .events = POLLIN};
    ppoll(&polled, 1, &timeout, NULL);
    return epoll_wait(load->epoll, events, EVENTS_MAX, 0);
}

/* Runs one loop iteration. Returns false if all lanes are done or the run must abort. */
static bool bench_iterate(struct bench_load *load)
{
    const struct bench_load_options *options = load->options;
    struct epoll_event events[EVENTS_MAX];
    int count = wait_for_events(load, events);
    load->now = clock_now();
    if (options->duration > 0 && !load->preparing && load->now - load->start >= options->duration) load->ending = true;
    if (interrupted || load->now - load->last_good > SILENCE_MAX) return false;
    for (int i = 0; i < count; i++) handle_event(load, events[i].data.ptr, events[i].events);
    if (load->watcher_lost) return false;
    bool all_ready = load->ready_count == options->connection_count;
    if (load->preparing && all_ready && load->watchers_due == 0 && load->past_due == 0) {
        options->prepared(options->user);
        start_clock(load);
        load->preparing = false;
    }
    start_due_requests(load);
    if (load->backoff_count > 0 || load->closed_count > 0) resume_after_backoff(load);
    return load->done_count < load->lane_count;
}

static void start_connections(struct bench_load *load)
{
    const struct bench_load_options *options = load->options;
    load->connections = mem_alloc_zero(options->connection_count * sizeof *load->connections);
    load->lanes = mem_alloc_zero(load->lane_count * sizeof *load->lanes);
    for (uint32_t i = 0; i < load->lane_count; i++) {
        struct lane *lane = &load->lanes[i];
        *lane =
            (struct lane){.connection = &load->connections[i / options->lanes], .number = i, .next_key = i, .put = i};
        lane_back_off(load, lane, 0);
    }
    load->closed_count = options->connection_count;
    for (uint32_t i = 0; i < options->connection_count; i++) {
        struct bench_connection *connection = &load->connections[i];
        connection->link.fd = -1;
        connection->load = load;
        connection->lanes = &load->lanes[i * options->lanes];
        connection->endpoint = options->spread ? i % options->endpoint_count : 0;
        connection->first_watcher = options->watchers * i / options->connection_count;
        connection->end_watcher = options->watchers * (i + 1) / options->connection_count;
        connect_endpoint(load, connection);
    }
}

static void free_connections(struct bench_load *load)
{
    for (uint32_t i = 0; i < load->lane_count; i++) {
        const struct lane *lane = &load->lanes[i];
        if (lane->state == LANE_WAITING && lane->is_put) bench_content_unknown(load->options->content, lane->key);
        uint64_t lease = lane->caller.lease;
        if (lease != 0) buffer_append(&load->options->content->leases, &lease, sizeof lease);
    }
    for (uint32_t i = 0; i < load->options->connection_count; i++) {
        struct bench_connection *connection = &load->connections[i];
        bench_disconnect(load, connection);
        buffer_free(&connection->out);
        buffer_free(&connection->put);
        buffer_free(&connection->get);
        buffer_free(&connection->received);
    }
    mem_free(load->connections);
    mem_free(load->lanes);
}

bool bench_load_run(const struct bench_load_options *options, struct bench_load_result *out)
{
    struct bench_load load = {.options = options, .result = out};
    *out = (struct bench_load_result){0};
    load.lane_count = options->connection_count * options->lanes;
    CHECK(load.lane_count > 0);
    CHECK((options->operation == BENCH_WATCH) == (options->watchers > 0));
    CHECK(options->endpoint_count > 0 && options->endpoint_count <= CLIENT_ENDPOINTS_MAX);
    if (!resolve_endpoints(&load)) return false;
    load.epoll = epoll_create1(EPOLL_CLOEXEC);
    CHECK(load.epoll >= 0);
    load.received = mem_alloc(RECEIVE_BYTES);
    random_seed(&load.random, options->seed);
    /* The default timer slack would delay each paced request by up to 50 us. */
    if (options->rate > 0) prctl(PR_SET_TIMERSLACK, 1);
    interrupted = 0;
    struct sigaction action = {.sa_handler = bench_load_interrupt};
    struct sigaction before;
    sigaction(SIGINT, &action, &before);

    load.preparing = true;
    load.watchers_due = options->watchers;
    load.past_due = options->content->first_revision > 0 ? options->watchers : 0;
    start_clock(&load);
    struct bench_progress progress = {.next = load.start + PROGRESS_INTERVAL};
    start_connections(&load);
    while (bench_iterate(&load)) show_progress(&load, &progress);
    out->elapsed = clock_now() - load.start;
    out->cpu = cpu_now() - load.cpu_start;
    if (options->progress) dprintf(STDERR_FILENO, "\r\033[K");

    bool done = load.done_count == load.lane_count;
    free_connections(&load);
    mem_free(load.received);
    close(load.epoll);
    sigaction(SIGINT, &before, NULL);
    return done;
}
