#include "os/net/dial.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "os/thread.h"

/* The attempt to connect to one address. */
struct attempt {
    struct dial *dial;
    struct sockaddr_storage address;
    enum { ATTEMPT_CONNECTING, ATTEMPT_SECURING, ATTEMPT_OVER } state;
    uint64_t started_ms;
    int fd;                          /* while CONNECTING */
    uv_poll_t *poll;                 /* while CONNECTING */
    struct tls_handshake *handshake; /* while SECURING; owns the socket */
    int error_number;                /* why TCP has failed, or 0 */
    char *tls_error;                 /* why TLS has failed, or NULL */
    bool is_untrusted;
};

struct dial {
    struct dial_request request; /* owns `host`; `address` isn't valid */
    uv_timer_t *timer;           /* NULL once the dial is done or canceled */
    struct name_query query;
    enum net_lookup_state lookup;
    bool lacks_threads;
    struct attempt *attempts; /* in the order in which they start */
    size_t count, started_count;
    const struct attempt *winner;
};

static void dial_advance(struct dial *dial);
static void dial_timer_expired(uv_timer_t *timer);

/* ---- one address ---- */

static void free_handle(uv_handle_t *handle)
{
    mem_free(handle);
}

/* Returns the socket. libuv releases a descriptor at once, so another handle may watch it right away. */
static int attempt_take_socket(struct attempt *attempt)
{
    uv_close((uv_handle_t *)attempt->poll, free_handle);
    attempt->state = ATTEMPT_OVER;
    return attempt->fd;
}

static void attempt_fail(struct attempt *attempt, int error_number)
{
    close(attempt_take_socket(attempt));
    attempt->error_number = error_number;
}

void dial_cancel(struct dial *dial)
{
    if (dial->timer == NULL) return;
    uv_close((uv_handle_t *)dial->timer, free_handle);
    dial->timer = NULL;
    if (dial->lookup == NET_LOOKUP_PENDING) resolver_cancel(&dial->query);

    for (size_t i = 0; i < dial->started_count; i++) {
        struct attempt *attempt = &dial->attempts[i];
        if (attempt->state == ATTEMPT_CONNECTING) attempt_fail(attempt, ETIMEDOUT);
        if (attempt->state == ATTEMPT_SECURING) handshake_cancel(attempt->handshake);
    }
}

static void attempt_win(struct attempt *attempt, struct os_connection connection)
{
    struct dial *dial = attempt->dial;
    dial->winner = attempt;
    dial_cancel(dial);
    dial->request.done(dial->request.user, connection);
}

static void attempt_handshake_done(void *user, const struct handshake_outcome *outcome)
{
    struct attempt *attempt = user;
    attempt->state = ATTEMPT_OVER;
    if (outcome->step == CONNECTION_READY) {
        attempt_win(attempt, outcome->connection);
        return;
    }

    attempt->is_untrusted = outcome->step == CONNECTION_FAILED;
    attempt->tls_error =
        mem_copy_string(outcome->why != NULL ? outcome->why : "the connection was closed during the TLS handshake");
    dial_advance(attempt->dial);
}

static void attempt_secure(struct attempt *attempt, int fd)
{
    const struct dial_request *request = &attempt->dial->request;
    char peer[NET_ADDRESS_TEXT_BYTES];
    os_address_format(&attempt->address, peer);
    attempt->handshake =
        handshakes_begin(request->handshakes, fd, request->host, peer, attempt_handshake_done, attempt);
    if (attempt->handshake != NULL) {
        attempt->state = ATTEMPT_SECURING;
    } else {
        attempt->error_number = ENOMEM;
    }
}

static void attempt_socket_ready(uv_poll_t *poll, int status, int events)
{
    (void)status, (void)events;
    struct attempt *attempt = poll->data;
    struct dial *dial = attempt->dial;
    os_loop_note_event(dial->request.loop);

    int error_number = socket_connect_error(attempt->fd);
    if (error_number != 0) {
        attempt_fail(attempt, error_number);
    } else if (dial->request.handshakes != NULL) {
        attempt_secure(attempt, attempt_take_socket(attempt));
    } else {
        attempt_win(attempt, connection_plain(attempt_take_socket(attempt)));
        return;
    }
    dial_advance(dial);
}

static void attempt_start(struct attempt *attempt, uint64_t now_ms)
{
    attempt->state = ATTEMPT_OVER;
    attempt->started_ms = now_ms;
    attempt->fd = socket_connect(&attempt->address);
    if (attempt->fd < 0) {
        attempt->error_number = errno;
        return;
    }

    attempt->poll = mem_alloc_zero(sizeof *attempt->poll);
    int status = uv_poll_init(attempt->dial->timer->loop, attempt->poll, attempt->fd);
    if (status != 0) {
        mem_free(attempt->poll);
        close(attempt->fd);
        attempt->error_number = -status;
        return;
    }
    attempt->poll->data = attempt;
    attempt->state = ATTEMPT_CONNECTING;
    CHECK(uv_poll_start(attempt->poll, UV_WRITABLE, attempt_socket_ready) == 0);
}

/* ---- the race ---- */

static size_t dial_count_in_state(const struct dial *dial, unsigned state)
{
    size_t count = 0;
    for (size_t i = 0; i < dial->started_count; i++) count += dial->attempts[i].state == state;
    return count;
}

/* Returns when the next address is due, or UINT64_MAX. */
static uint64_t dial_next_start_ms(const struct dial *dial)
{
    if (dial->started_count == dial->count || dial_count_in_state(dial, ATTEMPT_SECURING) > 0) return UINT64_MAX;
    if (dial->started_count == 0) return 0;
    const struct attempt *last = &dial->attempts[dial->started_count - 1];
    return last->state == ATTEMPT_OVER ? 0 : last->started_ms + DIAL_DELAY_MS;
}

static bool dial_has_failed(const struct dial *dial)
{
    return dial_count_in_state(dial, ATTEMPT_OVER) == dial->count;
}

/* Starts the attempts that are due, and sets the timer. Only the timer reports a failure, so this calls no callback. */
static void dial_advance(struct dial *dial)
{
    uint64_t now_ms = uv_now(dial->timer->loop);
    while (dial_next_start_ms(dial) <= now_ms) attempt_start(&dial->attempts[dial->started_count++], now_ms);

    uint64_t wake_ms = dial_has_failed(dial) ? now_ms : dial_next_start_ms(dial);
    for (size_t i = 0; i < dial->started_count; i++) {
        const struct attempt *attempt = &dial->attempts[i];
        if (attempt->state == ATTEMPT_CONNECTING) wake_ms = MIN(wake_ms, attempt->started_ms + NET_CONNECT_MS);
    }
    if (wake_ms == UINT64_MAX) {
        uv_timer_stop(dial->timer);
    } else {
        /* With 0, libuv would run this timer again and again, before it polls the socket that is overdue. */
        uint64_t least_ms = dial_has_failed(dial) ? 0 : 1;
        uv_timer_start(dial->timer, dial_timer_expired, MAX(wake_ms, now_ms + least_ms) - now_ms, 0);
    }
}

static void dial_timer_expired(uv_timer_t *timer)
{
    struct dial *dial = timer->data;
    os_loop_note_event(dial->request.loop);
    if (dial_has_failed(dial)) {
        dial_cancel(dial);
        dial->request.done(dial->request.user, (struct os_connection){.fd = -1});
        return;
    }

    for (size_t i = 0; i < dial->started_count; i++) {
        struct attempt *attempt = &dial->attempts[i];
        bool is_overdue =
            attempt->state == ATTEMPT_CONNECTING && uv_now(timer->loop) >= attempt->started_ms + NET_CONNECT_MS;
        /* After a pause of this process, the timer may fire before libuv delivers the result, so ask the socket. */
        if (is_overdue && !socket_connect_is_done(attempt->fd)) attempt_fail(attempt, ETIMEDOUT);
    }
    dial_advance(dial);
}

/* Keeps the resolver's order, except that the families alternate (RFC 8305 §4). */
static void dial_set_addresses(struct dial *dial, const struct os_addresses *addresses)
{
    bool is_taken[NET_ADDRESSES_MAX] = {0};
    sa_family_t last_family = AF_UNSPEC;
    dial->count = addresses->count;
    dial->attempts = mem_alloc_zero(MAX(dial->count, 1) * sizeof *dial->attempts);
    for (size_t i = 0; i < dial->count; i++) {
        size_t first = 0;
        while (is_taken[first]) first++;
        size_t next = first;
        while (next < dial->count && (is_taken[next] || addresses->at[next].ss_family == last_family)) next++;
        if (next == dial->count) next = first;

        is_taken[next] = true;
        last_family = addresses->at[next].ss_family;
        dial->attempts[i] = (struct attempt){.dial = dial, .address = addresses->at[next]};
    }
}

static void dial_host_resolved(void *user, int status, const struct addrinfo *found)
{
    struct dial *dial = user;
    os_loop_note_event(dial->request.loop);
    struct os_addresses addresses = {0};
    if (status == 0) os_addresses_resolved(found, dial->request.port, &addresses);

    bool has_no_record = status == EAI_NONAME || status == EAI_NODATA;
    dial->lookup = addresses.count > 0 ? NET_LOOKUP_FOUND : has_no_record ? NET_LOOKUP_NO_RECORD : NET_LOOKUP_FAILED;
    dial_set_addresses(dial, &addresses);
    dial_advance(dial);
}

struct dial *dial_start(const struct dial_request *request)
{
    uv_loop_t *loop = os_loop_uv(request->loop);
    struct dial *dial = mem_alloc_zero(sizeof *dial);
    dial->request = *request;
    dial->request.host = mem_copy_string(request->host);
    dial->timer = mem_alloc_zero(sizeof *dial->timer);
    dial->timer->data = dial;
    CHECK(uv_timer_init(loop, dial->timer) == 0);
    uv_update_time(loop); /* libuv's clock doesn't advance between a command's runs of the loop */

    struct os_addresses addresses;
    const char *target = request->address != NULL ? request->address : request->host;
    bool is_numeric = os_addresses_numeric(target, request->port, &addresses);
    dial->lacks_threads = (!is_numeric || request->handshakes != NULL) && !os_thread_start_pool(loop);
    if (!is_numeric && request->address == NULL && !dial->lacks_threads) {
        dial->lookup = NET_LOOKUP_PENDING;
        dial->query = (struct name_query){.done = dial_host_resolved, .user = dial};
        resolver_submit(request->resolver, loop, request->host, &dial->query);
        return dial;
    }

    if (!dial->lacks_threads) dial_set_addresses(dial, &addresses);
    dial_advance(dial);
    return dial;
}

void dial_free(struct dial *dial)
{
    if (dial == NULL) return;
    CHECK(dial->timer == NULL);
    for (size_t i = 0; i < dial->count; i++) mem_free(dial->attempts[i].tls_error);
    mem_free(dial->attempts);
    mem_free((char *)dial->request.host);
    mem_free(dial);
}

/* ---- the report ---- */

static void attempt_format_host(const struct attempt *attempt, char out[static NET_ADDRESS_TEXT_BYTES])
{
    os_address_format(&attempt->address, out);
    *strrchr(out, ':') = 0; /* without the port */
}

/* Returns the failure that tells the most: one of TLS, then a refused connection, then any other. */
static enum net_close_reason dial_failure(const struct dial *dial, char error_text[static ERROR_TEXT_BYTES])
{
    if (dial->lacks_threads) {
        snprintf(error_text, ERROR_TEXT_BYTES, "%s", OS_THREAD_START_FAILED);
        return NET_TLS_FAILED;
    }

    enum net_close_reason failure = dial->count == 0 ? NET_NO_ADDRESS : NET_CONNECT_FAILED;
    for (size_t i = 0; i < dial->started_count && failure != NET_UNTRUSTED; i++) {
        const struct attempt *attempt = &dial->attempts[i];
        if (attempt->tls_error != NULL) {
            snprintf(error_text, ERROR_TEXT_BYTES, "%s", attempt->tls_error);
            failure = attempt->is_untrusted ? NET_UNTRUSTED : NET_TLS_FAILED;
        } else if (attempt->error_number == ECONNREFUSED && failure == NET_CONNECT_FAILED) {
            failure = NET_CONNECTION_REFUSED;
        }
    }
    return failure;
}

static const char *attempt_outcome(const struct attempt *attempt)
{
    if (attempt->tls_error != NULL) return "TLS failed";
    if (attempt->state == ATTEMPT_SECURING) return "no response to TLS";
    bool is_silent = attempt->state == ATTEMPT_CONNECTING || attempt->error_number == ETIMEDOUT;
    return is_silent ? "no response" : uv_strerror(-attempt->error_number);
}

struct net_lookup dial_report(const struct dial *dial, char error_text[static ERROR_TEXT_BYTES])
{
    struct net_lookup report = {.state = dial->lookup, .failure = NET_CONNECT_FAILED};
    if (dial->winner == NULL) report.failure = dial_failure(dial, error_text);
    if (dial->lookup != NET_LOOKUP_FOUND) return report;
    if (dial->winner != NULL) {
        attempt_format_host(dial->winner, report.address);
        return report;
    }

    for (size_t i = 0; i < dial->started_count; i++) {
        char host[NET_ADDRESS_TEXT_BYTES];
        attempt_format_host(&dial->attempts[i], host);
        size_t size = strlen(report.tried);
        snprintf(report.tried + size, sizeof report.tried - size, "%s%s: %s", i > 0 ? ", " : "", host,
                 attempt_outcome(&dial->attempts[i]));
    }
    return report;
}
