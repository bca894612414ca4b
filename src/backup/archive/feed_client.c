#include "backup/archive/feed_client.h"

#include <pthread.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "backup/archive/users_query.h"
#include "base/mem.h"
#include "kv/lessor.h"
#include "os/limits.h"
#include "store/store_leases.h"

/* While the feed is full, the watch is paused rather than closed, because etcd loads its entire backlog into memory for
   each new watch. After this long, the target is probably down, and the watch is closed so that etcd can free that
   memory. Once the feed has drained, a new watch resumes at the same revision. */
#define WATCH_PAUSE_MAX (120 * TIME_NS_PER_S)
/* etcd sends nothing while it loads a backlog. So a node may be silent for this much longer while the watch catches up.
   A node that is down is still detected, by the client's pings. */
#define CATCH_UP_SILENCE (60 * TIME_NS_PER_S)
/* A response may exceed the size of its events by this much. */
#define WATCH_RESPONSE_OVERHEAD_BYTES (1u << 20)

#define TICK_INTERVAL (50 * TIME_NS_PER_MS)
#define POLL_INTERVAL (500 * TIME_NS_PER_MS)
#define REOPEN_PAUSE (100 * TIME_NS_PER_MS)
#define REPORT_INTERVAL (2 * TIME_NS_PER_S)
#define STATUS_INTERVAL (60 * TIME_NS_PER_S)
#define REQUEST_TIMEOUT (10 * TIME_NS_PER_S)
/* How long a node may stay silent while a response is expected. The limit doubles after each timeout, and is reset by a
   response. */
#define SILENCE_LIMIT_MIN TIME_NS_PER_S
#define SILENCE_LIMIT_MAX (64 * TIME_NS_PER_S)
#define LEASE_REQUESTS_MAX 64u
#define LEASE_WAIT_MS 100u
#define USERS_WAIT_MS 200u
/* The cache of known leases is cleared regularly, to bound its memory and because clients may reuse lease ids. */
#define KNOWN_LEASES_MAX 100000u
#define KNOWN_LEASES_TIME (600 * TIME_NS_PER_S)

/* A series of consecutive permanent errors of one kind of request. */
struct permanent_error {
    time_ns first_at, last_at; /* both 0 if there is no such error */
    char text[ERROR_TEXT_BYTES / 2];
};

struct feed_client {
    struct session *session;
    struct client *client;
    struct logger *logger;

    /* Held during each tick and each callback. It protects the fields from `feed` to `watch_rejection`, which are the
       only ones that other threads use. */
    pthread_mutex_t lock;
    struct change_feed feed;
    bool was_reset;                /* the feed was reset, so the watch and the poll in flight are out of date */
    struct buffer report;          /* the archiver's encoded status report, appended to each report_request */
    struct buffer leases_to_query; /* u64 ids */
    uint32_t lease_requests;       /* LeaseTimeToLive requests in flight */
    bool reports_files;            /* the report's size isn't 0 */
    time_ns report_at;
    struct feed_poll sent_poll;
    bool wants_poll; /* the next poll is due at once */
    bool is_etcd;    /* the cluster doesn't know the method for reports */
    enum target_record target_record;
    uint64_t error_count;
    uint64_t log_start_revision; /* see struct feed_status */
    bool has_queried_log_start;  /* log_start_request has completed since the feed was last reset */
    struct permanent_error poll_rejection, watch_rejection;

    struct arena unpacked;      /* holds the last decoded response */
    struct store *known_leases; /* used as a set of lease ids */
    time_ns known_leases_until;
    struct client_call *watch, *poll, *report_request, *status_request, *log_start_request;
    time_ns watch_at, poll_at, status_at; /* earliest time of the next request */
    struct users_query users_query;
    bool poll_awaits_users; /* sent_poll has begun, and is sent once users_query has ended */
    bool is_at_leader;
    bool watch_is_over; /* further messages of the watch are ignored */
    bool watch_has_responded;
    time_ns watch_paused_since;         /* 0 unless the watch is paused */
    uint64_t catch_up_revision;         /* the cluster's revision when the watch was last opened or paused */
    time_ns waits_since, silence_limit; /* waits_since is 0 if no response is expected */
};

uint64_t feed_client_monotonic_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_BOOTTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static void feed_client_log_failure(struct feed_client *feed_client, const char *event, struct bytes reason)
{
    feed_client->error_count++;
    logger_warn(feed_client->logger, event, "reason=\"%.*s\"", (int)reason.size,
                reason.size > 0 ? (const char *)reason.data : "");
}

static void record_permanent_error(struct feed_client *feed_client, struct permanent_error *permanent_error,
                                   struct bytes reason)
{
    permanent_error->last_at = session_now(feed_client->session);
    if (permanent_error->first_at == 0) permanent_error->first_at = permanent_error->last_at;
    snprintf(permanent_error->text, sizeof permanent_error->text, "%.*s", (int)reason.size,
             reason.size > 0 ? (const char *)reason.data : "");
}

static void clear_permanent_error(struct permanent_error *permanent_error)
{
    permanent_error->first_at = permanent_error->last_at = 0;
}

static struct client_call *feed_client_send(struct feed_client *feed_client, enum client_method method,
                                            const ProtobufCMessage *request, const struct client_handler *handler)
{
    size_t watch_bytes_max = feed_client->feed.limits.revision_bytes + WATCH_RESPONSE_OVERHEAD_BYTES;
    struct client_call *call =
        client_open(feed_client->client, &(struct client_request){
                                             .path = client_method_row(method)->path,
                                             .handler = handler,
                                             .user = feed_client,
                                             .timeout = method == ETCD_WATCH ? TIME_NS_NEVER : REQUEST_TIMEOUT,
                                             .response_bytes_max = method == ETCD_WATCH ? watch_bytes_max : 0,
                                             .idempotent = true,
                                             .has_leader = true,
                                         });
    struct buffer packed = {0};
    protobuf_pack(request, &packed);
    if (method == ETCD_BACKUP_REPORT) buffer_append(&packed, feed_client->report.data, feed_client->report.size);
    client_send(call, buffer_bytes(&packed));
    buffer_free(&packed);
    if (method != ETCD_WATCH) client_end(call);
    return call;
}

/* Returns the decoded response, or NULL if it is malformed. The result is valid until another response is decoded. */
static const void *feed_client_unpack(struct feed_client *feed_client, enum client_method method, struct bytes message)
{
    arena_reset(&feed_client->unpacked);
    return client_unpack(client_method_row(method)->response, message, &feed_client->unpacked);
}

/* ---- the poll ---- */

static void end_poll(struct feed_client *feed_client, uint64_t cluster_id, uint64_t revision)
{
    const struct users_reading *users = &feed_client->users_query.reading;
    if (users->version != 0 && users->cluster_id != cluster_id) users_query_forget(&feed_client->users_query);
    change_feed_note_users(&feed_client->feed, users->version, users->asked_ms, users->received_ms);
    change_feed_end_poll(&feed_client->feed, feed_client->sent_poll, cluster_id, revision, users->version);
}

static void feed_client_poll_message(void *user, struct bytes message)
{
    struct feed_client *feed_client = user;
    const Etcdserverpb__RangeResponse *response = feed_client_unpack(feed_client, ETCD_RANGE, message);
    uint64_t revision = response != NULL && response->header != NULL ? (uint64_t)response->header->revision : 0;
    pthread_mutex_lock(&feed_client->lock);
    clear_permanent_error(&feed_client->poll_rejection);
    if (revision == 0 || revision > ARCHIVE_REVISION_MAX) {
        feed_client_log_failure(feed_client, "the cluster can't be read",
                                bytes_of_string("the response has an invalid revision"));
    } else if (!feed_client->was_reset) {
        end_poll(feed_client, response->header->cluster_id, revision);
    }
    if (feed_client->feed.goal_revision == 0) {
        feed_client->waits_since = 0;
        feed_client->silence_limit = SILENCE_LIMIT_MIN;
    }
    pthread_mutex_unlock(&feed_client->lock);
}

static void feed_client_poll_closed(void *user, const struct client_outcome *outcome)
{
    struct feed_client *feed_client = user;
    pthread_mutex_lock(&feed_client->lock);
    feed_client->poll = NULL;
    if (outcome->error != ERR_OK) feed_client_log_failure(feed_client, "the cluster can't be read", outcome->text);
    if (session_error_is_permanent(outcome->error, outcome->status)) {
        record_permanent_error(feed_client, &feed_client->poll_rejection, outcome->text);
        feed_client->waits_since = 0;
    }
    pthread_mutex_unlock(&feed_client->lock);
}

/* A poll first asks for the version of the users, so that its result covers all changes of them before its time, too. */
static void begin_poll(struct feed_client *feed_client, time_ns now)
{
    feed_client->poll_at = now + POLL_INTERVAL;
    feed_client->wants_poll = false;
    feed_client->poll_awaits_users = true;
    feed_client->sent_poll = change_feed_begin_poll(&feed_client->feed, feed_client_monotonic_ms());
    users_query_start(&feed_client->users_query, feed_client->is_etcd);
    if (feed_client->waits_since == 0) feed_client->waits_since = now;
}

static bool is_polling(const struct feed_client *feed_client)
{
    return feed_client->poll_awaits_users || feed_client->poll != NULL;
}

static void send_poll(struct feed_client *feed_client)
{
    static const struct client_handler handler = {.message = feed_client_poll_message,
                                                  .closed = feed_client_poll_closed};
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(bytes_of_string("any"));
    request.count_only = true;
    feed_client->poll_awaits_users = false;
    feed_client->poll = feed_client_send(feed_client, ETCD_RANGE, &request.base, &handler);
}

/* ---- choosing an endpoint ---- */

static void feed_client_status_message(void *user, struct bytes message)
{
    struct feed_client *feed_client = user;
    const Etcdserverpb__StatusResponse *response = feed_client_unpack(feed_client, ETCD_STATUS, message);
    if (response == NULL || response->header == NULL) return;
    feed_client->is_at_leader = response->header->member_id == response->leader;
}

static void feed_client_status_closed(void *user, const struct client_outcome *outcome)
{
    struct feed_client *feed_client = user;
    (void)outcome;
    feed_client->status_request = NULL;
}

static bool is_catching_up(const struct feed_client *feed_client)
{
    return feed_client->watch != NULL && feed_client->feed.status.position.revision < feed_client->catch_up_revision;
}

/* The leader is the busiest member, so the watch moves to another endpoint if there is one. It first catches up, or a
   second member would have to load the backlog. */
static void avoid_leader(struct feed_client *feed_client, time_ns now)
{
    static const struct client_handler handler = {.message = feed_client_status_message,
                                                  .closed = feed_client_status_closed};
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    if (feed_client->is_at_leader && !is_catching_up(feed_client)) {
        client_next_endpoint(feed_client->client);
        feed_client->watch_is_over = true;
        feed_client->is_at_leader = false;
    }
    if (now < feed_client->status_at || feed_client->status_request != NULL || feed_client->watch == NULL) return;
    feed_client->status_at = now + STATUS_INTERVAL;
    feed_client->status_request = feed_client_send(feed_client, ETCD_STATUS, &request.base, &handler);
}

/* ---- the revision at which the cluster's log began ---- */

static void feed_client_log_start_message(void *user, struct bytes message)
{
    struct feed_client *feed_client = user;
    const Etcdserverpb__StatusResponse *response = feed_client_unpack(feed_client, ETCD_STATUS, message);
    if (response == NULL || response->header == NULL) return;
    uint64_t revision = (uint64_t)response->header->revision, index = response->raftindex;
    pthread_mutex_lock(&feed_client->lock);
    if (!feed_client->was_reset && index != 0 && revision > index) feed_client->log_start_revision = revision - index;
    pthread_mutex_unlock(&feed_client->lock);
}

static void feed_client_log_start_closed(void *user, const struct client_outcome *outcome)
{
    struct feed_client *feed_client = user;
    (void)outcome;
    pthread_mutex_lock(&feed_client->lock);
    feed_client->log_start_request = NULL;
    feed_client->has_queried_log_start = !feed_client->was_reset;
    pthread_mutex_unlock(&feed_client->lock);
}

static bool awaits_log_start(const struct feed_client *feed_client)
{
    return feed_client->feed.status.state == FEED_COMPACTED && !feed_client->has_queried_log_start;
}

static void request_log_start(struct feed_client *feed_client)
{
    static const struct client_handler handler = {.message = feed_client_log_start_message,
                                                  .closed = feed_client_log_start_closed};
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    feed_client->log_start_request = feed_client_send(feed_client, ETCD_STATUS, &request.base, &handler);
}

/* ---- the report ---- */

static void feed_client_report_message(void *user, struct bytes message)
{
    struct feed_client *feed_client = user;
    bool has_archive = backup_response_decode(message).has_archive;
    pthread_mutex_lock(&feed_client->lock);
    feed_client->target_record = has_archive ? TARGET_RECORD_HAS_ARCHIVE : TARGET_RECORD_NO_ARCHIVE;
    pthread_mutex_unlock(&feed_client->lock);
}

static void feed_client_report_closed(void *user, const struct client_outcome *outcome)
{
    struct feed_client *feed_client = user;
    pthread_mutex_lock(&feed_client->lock);
    feed_client->report_request = NULL;
    if (outcome->error == ERR_OK || outcome->error == ERR_UNSUPPORTED) feed_client->is_etcd = outcome->error != ERR_OK;
    if (outcome->error == ERR_DENIED)
        feed_client_log_failure(feed_client, "can't detect changes of users and roles", outcome->text);

    /* If reports never reach the cluster, it has no record. */
    bool takes_no_reports = outcome->error == ERR_UNSUPPORTED || outcome->error == ERR_DENIED;
    if (takes_no_reports && feed_client->target_record == TARGET_RECORD_UNKNOWN)
        feed_client->target_record = TARGET_RECORD_NO_ARCHIVE;
    if (feed_client->target_record == TARGET_RECORD_UNKNOWN)
        feed_client_log_failure(feed_client, "the cluster's record of the archive can't be read", outcome->text);
    pthread_mutex_unlock(&feed_client->lock);
}

static void send_report(struct feed_client *feed_client, time_ns now)
{
    static const struct client_handler handler = {.message = feed_client_report_message,
                                                  .closed = feed_client_report_closed};
    Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    feed_client->report_at = now + REPORT_INTERVAL;
    feed_client->report_request = feed_client_send(feed_client, ETCD_BACKUP_REPORT, &request.base, &handler);
}

/* ---- leases ---- */

static void feed_client_lease_message(void *user, struct bytes message)
{
    struct feed_client *feed_client = user;
    const Etcdserverpb__LeaseTimeToLiveResponse *response =
        feed_client_unpack(feed_client, ETCD_LEASE_TIME_TO_LIVE, message);
    uint64_t ttl_s = response != NULL ? (uint64_t)response->grantedttl : 0;
    pthread_mutex_lock(&feed_client->lock);
    if (feed_client->feed.status.state == FEED_FOLLOWING && ttl_s > 0 && ttl_s <= LESSOR_TTL_MAX_S) {
        change_append_lease(&feed_client->feed.records, (uint64_t)response->id, ttl_s);
    }
    pthread_mutex_unlock(&feed_client->lock);
}

static void feed_client_lease_closed(void *user, const struct client_outcome *outcome)
{
    struct feed_client *feed_client = user;
    pthread_mutex_lock(&feed_client->lock);
    feed_client->lease_requests--;
    /* If the TTL query failed, clear the cache of known leases, so that the next put with this lease triggers another
       query. */
    if (outcome->error != ERR_OK) feed_client->known_leases_until = 0;
    pthread_mutex_unlock(&feed_client->lock);
}

static void collect_new_leases(struct feed_client *feed_client)
{
    for (struct reader ids = reader_of(buffer_bytes(&feed_client->feed.lease_ids)); reader_left(&ids) > 0;) {
        uint64_t id = reader_u64(&ids);
        if (store_lease_grant(feed_client->known_leases, id, 1) == ERR_OK)
            buffer_append_u64(&feed_client->leases_to_query, id);
    }
    buffer_clear(&feed_client->feed.lease_ids);
}

static void request_lease_ttls(struct feed_client *feed_client, time_ns now)
{
    static const struct client_handler handler = {.message = feed_client_lease_message,
                                                  .closed = feed_client_lease_closed};
    struct buffer *ids = &feed_client->leases_to_query;
    if (now >= feed_client->known_leases_until || store_lease_count(feed_client->known_leases) > KNOWN_LEASES_MAX) {
        store_free(feed_client->known_leases);
        feed_client->known_leases = store_new_seeded((uint64_t)now);
        feed_client->known_leases_until = now + KNOWN_LEASES_TIME;
    }
    for (; ids->size > 0 && feed_client->lease_requests < LEASE_REQUESTS_MAX; feed_client->lease_requests++) {
        Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
        ids->size -= sizeof(uint64_t);
        request.id = (int64_t)get_u64(ids->data + ids->size);
        feed_client_send(feed_client, ETCD_LEASE_TIME_TO_LIVE, &request.base, &handler);
    }
}

/* ---- the watch ---- */

static bool is_backlogged(const struct feed_client *feed_client)
{
    return change_feed_is_full(&feed_client->feed) ||
           feed_client->leases_to_query.size >= feed_client->feed.limits.buffer_bytes;
}

static void handle_watch_message(struct feed_client *feed_client, struct bytes message)
{
    enum feed_outcome outcome = change_feed_handle_response(&feed_client->feed, message, feed_client_monotonic_ms());
    collect_new_leases(feed_client);
    feed_client->watch_is_over = outcome != FEED_WATCH_CONTINUES;
    feed_client->watch_has_responded = true;
    if (outcome == FEED_WATCH_MALFORMED) {
        feed_client_log_failure(feed_client, "the watch ended", bytes_of_string("the node sent a malformed message"));
    } else if (outcome == FEED_WATCH_REJECTED) {
        const Etcdserverpb__WatchResponse *response = feed_client_unpack(feed_client, ETCD_WATCH, message);
        struct bytes reason = bytes_of_string(response != NULL ? response->cancel_reason : "");
        feed_client_log_failure(feed_client,
                                "the node rejected the watch; the archiver must be allowed to read all keys", reason);
        record_permanent_error(feed_client, &feed_client->watch_rejection, reason);
        client_renew_auth_token(feed_client->client);
        feed_client->watch_at = session_now(feed_client->session) + POLL_INTERVAL;
    } else {
        clear_permanent_error(&feed_client->watch_rejection);
    }
}

static void feed_client_watch_message(void *user, struct bytes message)
{
    struct feed_client *feed_client = user;
    pthread_mutex_lock(&feed_client->lock);
    if (!feed_client->was_reset && !feed_client->watch_is_over) handle_watch_message(feed_client, message);
    bool awaits_response = is_polling(feed_client) || feed_client->feed.goal_revision != 0;
    feed_client->waits_since = awaits_response ? session_now(feed_client->session) : 0;
    pthread_mutex_unlock(&feed_client->lock);
}

static void feed_client_watch_closed(void *user, const struct client_outcome *outcome)
{
    struct feed_client *feed_client = user;
    pthread_mutex_lock(&feed_client->lock);
    bool is_current = !feed_client->was_reset && !feed_client->watch_is_over;
    bool has_lost_connection = outcome->error == ERR_NETWORK || outcome->error == ERR_TIMEOUT;
    if (is_current && client_outcome_is_oversized(outcome)) {
        change_feed_handle_oversized_response(&feed_client->feed);
    } else if (is_current && has_lost_connection && feed_client->is_etcd) {
        change_feed_handle_lost_etcd_member(&feed_client->feed);
    }
    feed_client->watch = NULL;
    feed_client->watch_is_over = true;
    feed_client->watch_at = session_now(feed_client->session) + REOPEN_PAUSE;
    feed_client_log_failure(feed_client, "the watch ended", outcome->text);
    if (session_error_is_permanent(outcome->error, outcome->status)) {
        record_permanent_error(feed_client, &feed_client->watch_rejection, outcome->text);
    }
    pthread_mutex_unlock(&feed_client->lock);
}

static void feed_client_open_watch(struct feed_client *feed_client)
{
    static const struct client_handler handler = {.message = feed_client_watch_message,
                                                  .closed = feed_client_watch_closed};
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = create.range_end = proto_binary(bytes_of("", 1));
    create.start_revision = (int64_t)change_feed_begin_watch(&feed_client->feed);
    create.fragment = feed_client->feed.has_fragments;
    Etcdserverpb__WatchRequest request = client_watch_request(&create);
    feed_client->catch_up_revision = feed_client->feed.status.cluster.revision;
    feed_client->watch = feed_client_send(feed_client, ETCD_WATCH, &request.base, &handler);
}

static void pause_watch_while_backlogged(struct feed_client *feed_client, time_ns now)
{
    if (feed_client->watch == NULL || !feed_client->watch_has_responded) return;
    bool must_pause = is_backlogged(feed_client), is_paused = feed_client->watch_paused_since != 0;
    if (is_paused) feed_client->catch_up_revision = feed_client->feed.status.cluster.revision;

    if (must_pause != is_paused) {
        client_pause_call(feed_client->watch, must_pause);
        feed_client->watch_paused_since = must_pause ? now : 0;
    } else if (is_paused && now - feed_client->watch_paused_since > WATCH_PAUSE_MAX) {
        feed_client->watch_is_over = true;
    }
}

/* ---- ticks ---- */

static void cancel_call(struct client_call **call)
{
    if (*call != NULL) client_cancel(*call);
    *call = NULL;
}

/* Closes the watch. A new watch is opened only after a poll (a linearizable read) has confirmed the cluster's identity
   again. */
static void feed_client_close_watch(struct feed_client *feed_client)
{
    cancel_call(&feed_client->watch);
    cancel_call(&feed_client->poll);
    cancel_call(&feed_client->log_start_request);
    change_feed_end_watch(&feed_client->feed);
    if (feed_client->was_reset) feed_client->known_leases_until = 0;
    /* Another archiver may have seen a newer version. */
    if (feed_client->was_reset && feed_client->feed.status.position.users > feed_client->users_query.reading.version)
        users_query_forget(&feed_client->users_query);
    feed_client->poll_awaits_users = false;
    feed_client->was_reset = feed_client->watch_is_over = feed_client->watch_has_responded = false;
    feed_client->waits_since = feed_client->watch_paused_since = 0;
    feed_client->poll_at = feed_client->watch_at;
}

/* The first stall may come from the cost of fragments, so the backlog is requested once more without them. An etcd member
   that stalls then, too, is probably short of memory, and the remaining members must be spared. */
static void handle_stalled_backlog(struct feed_client *feed_client)
{
    if (feed_client->feed.has_fragments) {
        change_feed_handle_slow_fragment(&feed_client->feed);
    } else if (feed_client->is_etcd) {
        change_feed_handle_lost_etcd_member(&feed_client->feed);
    }
}

static time_ns feed_client_tick(void *user)
{
    struct feed_client *feed_client = user;
    time_ns now = session_now(feed_client->session);
    pthread_mutex_lock(&feed_client->lock);
    if (is_backlogged(feed_client)) feed_client->waits_since = 0;
    pause_watch_while_backlogged(feed_client, now);
    time_ns silence_limit = feed_client->silence_limit + (is_catching_up(feed_client) ? CATCH_UP_SILENCE : 0);
    if (feed_client->waits_since != 0 && now > feed_client->waits_since + silence_limit) {
        feed_client_log_failure(feed_client, "the node isn't responding; trying the next endpoint",
                                bytes_of_string("timeout"));
        if (feed_client->silence_limit < SILENCE_LIMIT_MAX) feed_client->silence_limit *= 2;
        if (is_catching_up(feed_client) && !feed_client->was_reset) handle_stalled_backlog(feed_client);
        client_next_endpoint(feed_client->client);
        cancel_call(&feed_client->report_request);
        users_query_cancel(&feed_client->users_query);
        feed_client->watch_is_over = true;
    }
    avoid_leader(feed_client, now);
    bool has_ended = feed_client->feed.may_watch && feed_state_has_ended(feed_client->feed.status.state);
    if (feed_client->was_reset || feed_client->watch_is_over || has_ended) feed_client_close_watch(feed_client);

    if (feed_client->report_request == NULL && now >= feed_client->report_at) send_report(feed_client, now);
    if (!is_polling(feed_client) && (now >= feed_client->poll_at || feed_client->wants_poll))
        begin_poll(feed_client, now);
    if (feed_client->poll_awaits_users && !users_query_is_running(&feed_client->users_query)) send_poll(feed_client);
    if (feed_client->feed.may_watch && feed_client->watch == NULL && !is_backlogged(feed_client))
        feed_client_open_watch(feed_client);
    if (feed_client->log_start_request == NULL && awaits_log_start(feed_client)) request_log_start(feed_client);
    request_lease_ttls(feed_client, now);
    pthread_mutex_unlock(&feed_client->lock);

    time_ns next = client_process(feed_client->client);
    return next < now + TICK_INTERVAL ? next : now + TICK_INTERVAL;
}

/* ---- the interface ---- */

struct feed_client *feed_client_new(struct session *session, struct logger *logger)
{
    const struct session_options *options = session_options_of(session);
    struct feed_client *feed_client = mem_alloc(sizeof *feed_client);
    *feed_client = (struct feed_client){
        .session = session,
        .client = session_connect(session, options->endpoints, options->endpoint_count),
        .status_at = options->endpoint_count > 1 ? 0 : TIME_NS_NEVER,
        .logger = logger,
        .feed.limits = feed_limits_for_memory(os_memory_limit()),
        .known_leases = store_new(),
        .silence_limit = SILENCE_LIMIT_MIN,
    };
    feed_client->users_query =
        (struct users_query){.client = feed_client->client, .read_clock_ms = feed_client_monotonic_ms};
    pthread_mutex_init(&feed_client->lock, NULL);
    session_set_background_work(session, feed_client_tick, feed_client);
    return feed_client;
}

void feed_client_free(struct feed_client *feed_client)
{
    session_set_background_work(feed_client->session, NULL, NULL);
    client_free(feed_client->client);
    store_free(feed_client->known_leases);
    change_feed_free(&feed_client->feed);
    buffer_free(&feed_client->leases_to_query);
    buffer_free(&feed_client->report);
    arena_free(&feed_client->unpacked);
    pthread_mutex_destroy(&feed_client->lock);
    mem_free(feed_client);
}

void feed_client_reset(struct feed_client *feed_client, enum feed_mode mode, const struct archive_position *position)
{
    pthread_mutex_lock(&feed_client->lock);
    change_feed_reset(&feed_client->feed, mode, position);
    buffer_free(&feed_client->leases_to_query);
    feed_client->was_reset = true;
    feed_client->has_queried_log_start = false;
    feed_client->log_start_revision = 0;
    pthread_mutex_unlock(&feed_client->lock);
}

void feed_client_set_clock_offset(struct feed_client *feed_client, int64_t offset_ms)
{
    pthread_mutex_lock(&feed_client->lock);
    feed_client->feed.clock_offset_ms = offset_ms;
    pthread_mutex_unlock(&feed_client->lock);
}

static void sleep_unlocked(struct feed_client *feed_client)
{
    pthread_mutex_unlock(&feed_client->lock);
    usleep(1000);
    pthread_mutex_lock(&feed_client->lock);
}

/* Updates the version of the users in `status` to one from after its changes. Otherwise the newest change file could have
   a new secret, but not show that a user was deleted just before it was written. */
static void refresh_users(struct feed_client *feed_client, struct feed_status *status)
{
    const struct feed_status *current = &feed_client->feed.status;
    uint64_t taken_ms = feed_client_monotonic_ms();
    for (uint32_t waited_ms = 0; waited_ms < USERS_WAIT_MS && current->users.until_ms <= taken_ms; waited_ms++) {
        feed_client->wants_poll = feed_client->sent_poll.monotonic_ms <= taken_ms;
        sleep_unlocked(feed_client);
    }
    if (current->state != FEED_FOLLOWING) return;

    status->position.users = current->position.users;
    status->previous_users = current->previous_users;
    status->users = current->users;
}

struct feed_status feed_client_read(struct feed_client *feed_client, struct buffer *records)
{
    pthread_mutex_lock(&feed_client->lock);
    for (uint32_t waited_ms = 0; records != NULL && waited_ms < LEASE_WAIT_MS; waited_ms++) {
        if (feed_client->lease_requests == 0 && feed_client->leases_to_query.size == 0) break;
        sleep_unlocked(feed_client);
    }
    struct feed_status status = change_feed_take(&feed_client->feed, records, feed_client_monotonic_ms());
    if (records != NULL && records->size > 0 && !feed_client->is_etcd) refresh_users(feed_client, &status);
    status.log_start_revision = feed_client->log_start_revision;
    status.awaits_log_start = awaits_log_start(feed_client);
    status.target_record = feed_client->target_record;
    pthread_mutex_unlock(&feed_client->lock);
    return status;
}

uint64_t feed_client_error_count(struct feed_client *feed_client)
{
    pthread_mutex_lock(&feed_client->lock);
    uint64_t count = feed_client->error_count;
    pthread_mutex_unlock(&feed_client->lock);
    return count;
}

void feed_client_report(struct feed_client *feed_client, const struct backup_report *report)
{
    pthread_mutex_lock(&feed_client->lock);
    buffer_clear(&feed_client->report);
    backup_report_encode(report, &feed_client->report);

    /* The cluster's record protects an archive only once it has a size, so that news doesn't wait. */
    if (report->size_bytes > 0 && !feed_client->reports_files) feed_client->report_at = 0;
    feed_client->reports_files = report->size_bytes > 0;
    pthread_mutex_unlock(&feed_client->lock);
}

void feed_client_report_now(struct feed_client *feed_client, const struct backup_report *report, time_ns timeout)
{
    time_ns until = session_now(feed_client->session) + timeout;
    feed_client_reset(feed_client, FEED_IDLE, NULL);
    feed_client_report(feed_client, report);
    cancel_call(&feed_client->report_request);
    feed_client->report_at = 0;
    while ((feed_client->report_at == 0 || feed_client->report_request != NULL) &&
           session_now(feed_client->session) < until && session_signal(feed_client->session) == 0) {
        session_wait(feed_client->session, session_now(feed_client->session) + TICK_INTERVAL);
    }
}

bool feed_client_has_failed(struct feed_client *feed_client, char text[static ERROR_TEXT_BYTES])
{
    const struct permanent_error *rejections[] = {&feed_client->poll_rejection, &feed_client->watch_rejection};
    bool has_failed = false;
    pthread_mutex_lock(&feed_client->lock);
    for (size_t i = 0; i < ARRAY_COUNT(rejections) && !has_failed; i++) {
        has_failed = rejections[i]->last_at - rejections[i]->first_at >= SESSION_PERMANENT_ERROR_GRACE;
        if (!has_failed) continue;
        snprintf(text, ERROR_TEXT_BYTES,
                 "the cluster can't be read: %s; check the archiver's user, password and certificates",
                 rejections[i]->text);
    }
    pthread_mutex_unlock(&feed_client->lock);
    return has_failed;
}
