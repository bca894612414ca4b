#include "backup/archive/follower.h"

#include <pthread.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "kv/lessor.h"
#include "store/store_leases.h"

#define TICK_INTERVAL (50 * TIME_NS_PER_MS)
#define PROBE_INTERVAL (500 * TIME_NS_PER_MS)
#define REOPEN_PAUSE (100 * TIME_NS_PER_MS)
/* An etcd logs this request, so it is sent less often. */
#define USERS_INTERVAL (2 * TIME_NS_PER_S)
#define STATUS_INTERVAL (60 * TIME_NS_PER_S)
#define REQUEST_TIMEOUT (10 * TIME_NS_PER_S)
/* How long a node may owe a response and send nothing. The time doubles until a node keeps to it. */
#define SILENCE_LIMIT_MIN TIME_NS_PER_S
#define SILENCE_LIMIT_MAX (64 * TIME_NS_PER_S)
#define LEASE_REQUESTS_MAX 64u
#define LEASE_WAIT_MS 100u
/* Known leases are forgotten, since they take memory, and since a client may use an id again. */
#define KNOWN_LEASES_MAX 100000u
#define KNOWN_LEASES_TIME (600 * TIME_NS_PER_S)

/* Consecutive permanent errors of one kind of call. */
struct rejection {
    time_ns first_at, last_at; /* both 0 if there is none */
    char text[ERROR_TEXT_BYTES / 2];
};

struct follower {
    struct session *session;
    struct client *client;
    struct logger *logger;

    /* Held during each tick and each callback. Other threads use only the fields up to `watch_rejection`. */
    pthread_mutex_t lock;
    struct change_feed feed;
    bool was_reset;              /* the watch and the probe are out of date */
    struct buffer report;        /* for the AuthStatus request */
    struct buffer leases_to_ask; /* u64 ids */
    uint32_t lease_requests;     /* in flight */
    uint64_t error_count;
    uint64_t log_start_revision;  /* see struct feed_status */
    bool has_asked_for_log_start; /* since the last reset, the request has had an outcome */
    struct rejection probe_rejection, watch_rejection;

    struct arena unpacked;      /* the last response */
    struct store *known_leases; /* has no keys */
    time_ns known_leases_until;
    struct client_call *watch, *probe, *users_request, *status_request, *log_start_request;
    time_ns watch_at, probe_at, users_at, status_at; /* when the next one may begin */
    struct feed_probe sent_probe;
    uint64_t users;
    bool has_asked_for_users; /* the request has had an outcome */
    bool is_at_leader;
    bool watch_is_over;                 /* its further messages don't count */
    time_ns waits_since, silence_limit; /* waits_since is 0 if the node owes nothing */
};

uint64_t follower_steady_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_BOOTTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static void note_failure(struct follower *follower, const char *event, struct bytes reason)
{
    follower->error_count++;
    logger_warn(follower->logger, event, "reason=\"%.*s\"", (int)reason.size,
                reason.size > 0 ? (const char *)reason.data : "");
}

static void note_rejection(struct follower *follower, struct rejection *rejection, struct bytes reason)
{
    rejection->last_at = session_now(follower->session);
    if (rejection->first_at == 0) rejection->first_at = rejection->last_at;
    snprintf(rejection->text, sizeof rejection->text, "%.*s", (int)reason.size,
             reason.size > 0 ? (const char *)reason.data : "");
}

static void clear_rejection(struct rejection *rejection)
{
    rejection->first_at = rejection->last_at = 0;
}

static struct client_call *send_request(struct follower *follower, enum client_method method,
                                        const ProtobufCMessage *request, const struct client_handler *handler)
{
    struct client_call *call =
        client_open(follower->client, &(struct client_request){
                                          .path = client_method_row(method)->path,
                                          .handler = handler,
                                          .user = follower,
                                          .timeout = method == ETCD_WATCH ? TIME_NS_NEVER : REQUEST_TIMEOUT,
                                          .idempotent = true,
                                          .has_leader = true,
                                      });
    struct buffer packed = {0};
    client_pack(request, &packed);
    if (method == ETCD_AUTH_STATUS) buffer_append(&packed, follower->report.data, follower->report.size);
    client_send(call, buffer_bytes(&packed));
    buffer_free(&packed);
    if (method != ETCD_WATCH) client_end(call);
    return call;
}

/* Returns the method's response, which lives until the next call, or NULL if it is malformed. */
static const void *unpack_response(struct follower *follower, enum client_method method, struct bytes message)
{
    arena_reset(&follower->unpacked);
    return client_unpack(client_method_row(method)->response, message, &follower->unpacked);
}

/* ---- the probe ---- */

static void follower_probe_message(void *user, struct bytes message)
{
    struct follower *follower = user;
    const Etcdserverpb__RangeResponse *response = unpack_response(follower, ETCD_RANGE, message);
    uint64_t revision = response != NULL && response->header != NULL ? (uint64_t)response->header->revision : 0;
    pthread_mutex_lock(&follower->lock);
    clear_rejection(&follower->probe_rejection);
    if (revision == 0 || revision > ARCHIVE_REVISION_MAX) {
        note_failure(follower, "the cluster can't be read", bytes_of_string("its response has an impossible revision"));
    } else if (!follower->was_reset && follower->has_asked_for_users) {
        change_feed_end_probe(&follower->feed, follower->sent_probe, response->header->cluster_id, revision,
                              follower->users);
    }
    if (follower->feed.goal_revision == 0) {
        follower->waits_since = 0;
        follower->silence_limit = SILENCE_LIMIT_MIN;
    }
    pthread_mutex_unlock(&follower->lock);
}

static void follower_probe_closed(void *user, const struct client_outcome *outcome)
{
    struct follower *follower = user;
    pthread_mutex_lock(&follower->lock);
    follower->probe = NULL;
    if (outcome->error != ERR_OK) note_failure(follower, "the cluster can't be read", outcome->text);
    if (session_error_is_permanent(outcome->error, outcome->status)) {
        note_rejection(follower, &follower->probe_rejection, outcome->text);
        follower->waits_since = 0;
    }
    pthread_mutex_unlock(&follower->lock);
}

static void send_probe(struct follower *follower, time_ns now)
{
    static const struct client_handler handler = {.message = follower_probe_message, .closed = follower_probe_closed};
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(bytes_of_string("any"));
    request.count_only = true;
    follower->probe_at = now + PROBE_INTERVAL;
    follower->sent_probe = change_feed_begin_probe(&follower->feed, follower_steady_ms());
    follower->probe = send_request(follower, ETCD_RANGE, &request.base, &handler);
    if (follower->waits_since == 0) follower->waits_since = now;
}

/* ---- the choice of a member ---- */

static void follower_status_message(void *user, struct bytes message)
{
    struct follower *follower = user;
    const Etcdserverpb__StatusResponse *response = unpack_response(follower, ETCD_STATUS, message);
    if (response == NULL || response->header == NULL) return;
    follower->is_at_leader = response->header->member_id == response->leader;
}

static void follower_status_closed(void *user, const struct client_outcome *outcome)
{
    struct follower *follower = user;
    (void)outcome;
    follower->status_request = NULL;
}

/* The leader is the busiest member, so it is spared the watch if there is another endpoint. */
static void avoid_leader(struct follower *follower, time_ns now)
{
    static const struct client_handler handler = {.message = follower_status_message, .closed = follower_status_closed};
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    if (follower->is_at_leader) {
        client_next_endpoint(follower->client);
        follower->watch_is_over = true;
        follower->is_at_leader = false;
    }
    if (now < follower->status_at || follower->status_request != NULL || follower->watch == NULL) return;
    follower->status_at = now + STATUS_INTERVAL;
    follower->status_request = send_request(follower, ETCD_STATUS, &request.base, &handler);
}

/* ---- where the cluster's log began ---- */

static void follower_log_start_message(void *user, struct bytes message)
{
    struct follower *follower = user;
    const Etcdserverpb__StatusResponse *response = unpack_response(follower, ETCD_STATUS, message);
    if (response == NULL || response->header == NULL) return;
    uint64_t revision = (uint64_t)response->header->revision, index = response->raftindex;
    pthread_mutex_lock(&follower->lock);
    if (!follower->was_reset && index != 0 && revision > index) follower->log_start_revision = revision - index;
    pthread_mutex_unlock(&follower->lock);
}

static void follower_log_start_closed(void *user, const struct client_outcome *outcome)
{
    struct follower *follower = user;
    (void)outcome;
    pthread_mutex_lock(&follower->lock);
    follower->log_start_request = NULL;
    follower->has_asked_for_log_start = !follower->was_reset;
    pthread_mutex_unlock(&follower->lock);
}

static bool awaits_log_start(const struct follower *follower)
{
    return follower->feed.status.state == FEED_COMPACTED && !follower->has_asked_for_log_start;
}

static void ask_for_log_start(struct follower *follower)
{
    static const struct client_handler handler = {.message = follower_log_start_message,
                                                  .closed = follower_log_start_closed};
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    follower->log_start_request = send_request(follower, ETCD_STATUS, &request.base, &handler);
}

/* ---- users and leases ---- */

static void follower_users_message(void *user, struct bytes message)
{
    struct follower *follower = user;
    const Etcdserverpb__AuthStatusResponse *response = unpack_response(follower, ETCD_AUTH_STATUS, message);
    /* An etcd's revision of the users stays the same when authentication is switched on. */
    follower->users = response != NULL ? 2 * response->authrevision + (response->enabled != 0) : 0;
}

static void follower_users_closed(void *user, const struct client_outcome *outcome)
{
    struct follower *follower = user;
    pthread_mutex_lock(&follower->lock);
    follower->users_request = NULL;
    if (!follower->has_asked_for_users) follower->probe_at = 0;
    follower->has_asked_for_users = true;
    if (outcome->error == ERR_DENIED) note_failure(follower, "changes of users can't be seen", outcome->text);
    pthread_mutex_unlock(&follower->lock);
}

static void ask_for_users(struct follower *follower, time_ns now)
{
    static const struct client_handler handler = {.message = follower_users_message, .closed = follower_users_closed};
    Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    follower->users_at = now + USERS_INTERVAL;
    follower->users_request = send_request(follower, ETCD_AUTH_STATUS, &request.base, &handler);
}

static void follower_lease_message(void *user, struct bytes message)
{
    struct follower *follower = user;
    const Etcdserverpb__LeaseTimeToLiveResponse *response = unpack_response(follower, ETCD_LEASE_TIME_TO_LIVE, message);
    uint64_t ttl_s = response != NULL ? (uint64_t)response->grantedttl : 0;
    pthread_mutex_lock(&follower->lock);
    if (follower->feed.status.state == FEED_FOLLOWING && ttl_s > 0 && ttl_s <= LESSOR_TTL_MAX_S) {
        change_append_lease(&follower->feed.records, (uint64_t)response->id, ttl_s);
    }
    pthread_mutex_unlock(&follower->lock);
}

static void follower_lease_closed(void *user, const struct client_outcome *outcome)
{
    struct follower *follower = user;
    pthread_mutex_lock(&follower->lock);
    follower->lease_requests--;
    if (outcome->error != ERR_OK) follower->known_leases_until = 0; /* so that the lease's next put asks again */
    pthread_mutex_unlock(&follower->lock);
}

static void collect_new_leases(struct follower *follower)
{
    for (struct reader ids = reader_of(buffer_bytes(&follower->feed.lease_ids)); reader_left(&ids) > 0;) {
        uint64_t id = reader_u64(&ids);
        if (store_lease_grant(follower->known_leases, id, 1) == ERR_OK) buffer_append_u64(&follower->leases_to_ask, id);
    }
    buffer_clear(&follower->feed.lease_ids);
}

static void ask_for_leases(struct follower *follower, time_ns now)
{
    static const struct client_handler handler = {.message = follower_lease_message, .closed = follower_lease_closed};
    struct buffer *ids = &follower->leases_to_ask;
    if (now >= follower->known_leases_until || store_lease_count(follower->known_leases) > KNOWN_LEASES_MAX) {
        store_free(follower->known_leases);
        follower->known_leases = store_new_seeded((uint64_t)now);
        follower->known_leases_until = now + KNOWN_LEASES_TIME;
    }
    for (; ids->size > 0 && follower->lease_requests < LEASE_REQUESTS_MAX; follower->lease_requests++) {
        Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
        ids->size -= sizeof(uint64_t);
        request.id = (int64_t)get_u64(ids->data + ids->size);
        send_request(follower, ETCD_LEASE_TIME_TO_LIVE, &request.base, &handler);
    }
}

/* ---- the watch ---- */

static bool is_backlogged(const struct follower *follower)
{
    return follower->feed.records.size + follower->leases_to_ask.size > FOLLOWER_BYTES_MAX;
}

static void take_watch_message(struct follower *follower, struct bytes message)
{
    enum feed_outcome outcome = change_feed_take_response(&follower->feed, message, follower_steady_ms());
    collect_new_leases(follower);
    follower->watch_is_over = outcome != FEED_WATCH_CONTINUES || is_backlogged(follower);
    if (outcome == FEED_WATCH_MALFORMED) {
        note_failure(follower, "the watch ended", bytes_of_string("a message of the node is malformed"));
    } else if (outcome == FEED_WATCH_REJECTED) {
        const Etcdserverpb__WatchResponse *response = unpack_response(follower, ETCD_WATCH, message);
        struct bytes reason = bytes_of_string(response != NULL ? response->cancel_reason : "");
        note_failure(follower, "the node rejected the watch; the archiver must be allowed to read all keys", reason);
        note_rejection(follower, &follower->watch_rejection, reason);
        client_renew_token(follower->client);
        follower->watch_at = session_now(follower->session) + PROBE_INTERVAL;
    } else {
        clear_rejection(&follower->watch_rejection);
    }
}

static void follower_watch_message(void *user, struct bytes message)
{
    struct follower *follower = user;
    pthread_mutex_lock(&follower->lock);
    if (!follower->was_reset && !follower->watch_is_over) take_watch_message(follower, message);
    bool is_owed = follower->probe != NULL || follower->feed.goal_revision != 0;
    follower->waits_since = is_owed ? session_now(follower->session) : 0;
    pthread_mutex_unlock(&follower->lock);
}

static void follower_watch_closed(void *user, const struct client_outcome *outcome)
{
    struct follower *follower = user;
    pthread_mutex_lock(&follower->lock);
    follower->watch = NULL;
    follower->watch_is_over = true;
    follower->watch_at = session_now(follower->session) + REOPEN_PAUSE;
    note_failure(follower, "the watch ended", outcome->text);
    if (session_error_is_permanent(outcome->error, outcome->status)) {
        note_rejection(follower, &follower->watch_rejection, outcome->text);
    }
    pthread_mutex_unlock(&follower->lock);
}

static void open_watch(struct follower *follower)
{
    static const struct client_handler handler = {.message = follower_watch_message, .closed = follower_watch_closed};
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    create.key = create.range_end = proto_binary(bytes_of("", 1));
    create.start_revision = (int64_t)change_feed_begin_watch(&follower->feed);
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    follower->watch = send_request(follower, ETCD_WATCH, &request.base, &handler);
}

/* ---- ticks ---- */

static void cancel_call(struct client_call **call)
{
    if (*call != NULL) client_cancel(*call);
    *call = NULL;
}

/* The next watch begins after a new probe. */
static void close_watch(struct follower *follower)
{
    cancel_call(&follower->watch);
    cancel_call(&follower->probe);
    cancel_call(&follower->log_start_request);
    change_feed_end_watch(&follower->feed);
    if (follower->was_reset) follower->known_leases_until = 0;
    follower->was_reset = follower->watch_is_over = false;
    follower->waits_since = 0;
    follower->probe_at = follower->watch_at;
}

static time_ns follower_tick(void *user)
{
    struct follower *follower = user;
    time_ns now = session_now(follower->session);
    pthread_mutex_lock(&follower->lock);
    if (is_backlogged(follower)) follower->waits_since = 0;
    if (follower->waits_since != 0 && now > follower->waits_since + follower->silence_limit) {
        note_failure(follower, "the cluster doesn't respond; trying the next endpoint", bytes_of_string("silence"));
        if (follower->silence_limit < SILENCE_LIMIT_MAX) follower->silence_limit *= 2;
        client_next_endpoint(follower->client);
        cancel_call(&follower->users_request);
        follower->watch_is_over = true;
    }
    avoid_leader(follower, now);
    enum feed_state state = follower->feed.status.state;
    bool has_ended = follower->feed.may_watch && (state == FEED_COMPACTED || state == FEED_OTHER_HISTORY);
    if (follower->was_reset || follower->watch_is_over || has_ended) close_watch(follower);

    if (follower->users_request == NULL && now >= follower->users_at) ask_for_users(follower, now);
    if (follower->probe == NULL && now >= follower->probe_at) send_probe(follower, now);
    if (follower->feed.may_watch && follower->watch == NULL && !is_backlogged(follower)) open_watch(follower);
    if (follower->log_start_request == NULL && awaits_log_start(follower)) ask_for_log_start(follower);
    ask_for_leases(follower, now);
    pthread_mutex_unlock(&follower->lock);

    time_ns next = client_turn(follower->client);
    return next < now + TICK_INTERVAL ? next : now + TICK_INTERVAL;
}

struct follower *follower_new(struct session *session, struct logger *logger)
{
    const struct session_options *options = session_options_of(session);
    struct follower *follower = mem_alloc(sizeof *follower);
    *follower = (struct follower){
        .session = session,
        .client = session_connect(session, options->endpoints, options->endpoint_count),
        .status_at = options->endpoint_count > 1 ? 0 : TIME_NS_NEVER,
        .logger = logger,
        .known_leases = store_new(),
        .silence_limit = SILENCE_LIMIT_MIN,
    };
    pthread_mutex_init(&follower->lock, NULL);
    session_set_background_work(session, follower_tick, follower);
    return follower;
}

void follower_free(struct follower *follower)
{
    session_set_background_work(follower->session, NULL, NULL);
    client_free(follower->client);
    store_free(follower->known_leases);
    change_feed_free(&follower->feed);
    buffer_free(&follower->leases_to_ask);
    buffer_free(&follower->report);
    arena_free(&follower->unpacked);
    pthread_mutex_destroy(&follower->lock);
    mem_free(follower);
}

void follower_reset(struct follower *follower, enum feed_mode mode, const struct archive_position *position)
{
    pthread_mutex_lock(&follower->lock);
    change_feed_reset(&follower->feed, mode, position);
    buffer_free(&follower->leases_to_ask);
    follower->was_reset = true;
    follower->has_asked_for_log_start = false;
    follower->log_start_revision = 0;
    pthread_mutex_unlock(&follower->lock);
}

void follower_set_clock_offset(struct follower *follower, int64_t offset_ms)
{
    pthread_mutex_lock(&follower->lock);
    change_feed_set_clock_offset(&follower->feed, offset_ms);
    pthread_mutex_unlock(&follower->lock);
}

struct feed_status follower_take(struct follower *follower, struct buffer *records)
{
    pthread_mutex_lock(&follower->lock);
    for (uint32_t waited_ms = 0; records != NULL && waited_ms < LEASE_WAIT_MS; waited_ms++) {
        if (follower->lease_requests == 0 && follower->leases_to_ask.size == 0) break;
        pthread_mutex_unlock(&follower->lock);
        usleep(1000);
        pthread_mutex_lock(&follower->lock);
    }
    struct feed_status status = change_feed_take(&follower->feed, records, follower_steady_ms());
    status.log_start_revision = follower->log_start_revision;
    status.awaits_log_start = awaits_log_start(follower);
    pthread_mutex_unlock(&follower->lock);
    return status;
}

void follower_report(struct follower *follower, const struct backup_report *report)
{
    pthread_mutex_lock(&follower->lock);
    buffer_clear(&follower->report);
    backup_report_encode(report, &follower->report);
    pthread_mutex_unlock(&follower->lock);
}

void follower_report_now(struct follower *follower, const struct backup_report *report, time_ns timeout)
{
    time_ns until = session_now(follower->session) + timeout;
    follower_reset(follower, FEED_IDLE, NULL);
    follower_report(follower, report);
    cancel_call(&follower->users_request);
    follower->users_at = 0;
    while ((follower->users_at == 0 || follower->users_request != NULL) && session_now(follower->session) < until &&
           session_signal(follower->session) == 0) {
        session_wait(follower->session, session_now(follower->session) + TICK_INTERVAL);
    }
}

uint64_t follower_error_count(struct follower *follower)
{
    pthread_mutex_lock(&follower->lock);
    uint64_t count = follower->error_count;
    pthread_mutex_unlock(&follower->lock);
    return count;
}

bool follower_has_failed(struct follower *follower, char text[static ERROR_TEXT_BYTES])
{
    const struct rejection *rejections[] = {&follower->probe_rejection, &follower->watch_rejection};
    bool has_failed = false;
    pthread_mutex_lock(&follower->lock);
    for (size_t i = 0; i < ARRAY_COUNT(rejections) && !has_failed; i++) {
        has_failed = rejections[i]->last_at - rejections[i]->first_at >= SESSION_PERMANENT_ERROR_GRACE;
        if (!has_failed) continue;
        snprintf(text, ERROR_TEXT_BYTES,
                 "the cluster can't be read: %s; check the archiver's user, password and certificates",
                 rejections[i]->text);
    }
    pthread_mutex_unlock(&follower->lock);
    return has_failed;
}
