#include "backup/archive/follower.h"

#include <pthread.h>
#include <unistd.h>

#include "api/member_report.h"
#include "backup/archive/archive.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "kv/lessor.h"
#include "store/store_leases.h"

#define TURN_INTERVAL (50 * TIME_NS_PER_MS)
#define PROBE_INTERVAL (500 * TIME_NS_PER_MS)
#define REOPEN_PAUSE (100 * TIME_NS_PER_MS)
/* An etcd writes this question to its log, so it is asked less often. */
#define USERS_INTERVAL (2 * TIME_NS_PER_S)
#define STATUS_INTERVAL (60 * TIME_NS_PER_S)
#define QUESTION_TIMEOUT (10 * TIME_NS_PER_S)
/* How long a node may owe an answer and send nothing. The time doubles until a node keeps to it. */
#define PATIENCE_MIN TIME_NS_PER_S
#define PATIENCE_MAX (64 * TIME_NS_PER_S)
#define LEASE_QUESTIONS_MAX 64u
#define LEASE_WAIT_MS 100u
/* Known leases are forgotten, since they take memory, and since a client may use an id again. */
#define KNOWN_LEASES_MAX 100000u
#define KNOWN_LEASES_TIME (600 * TIME_NS_PER_S)

/* Fields of etcd's answers. */
enum { ANSWER_HEADER = 1, HEADER_CLUSTER = 1, HEADER_MEMBER = 2, HEADER_REVISION = 3 };
enum { WATCH_CANCELED = 4, WATCH_COMPACTED = 5, WATCH_REASON = 6, WATCH_EVENT = 11 };
enum { LEASE_ID = 2, LEASE_GRANTED_TTL = 4, AUTH_ENABLED = 2, AUTH_REVISION = 3, STATUS_LEADER = 4 };

struct follower {
    struct session *session;
    struct client *client;
    struct logger *logger;

    /* Held during each turn and each callback. The other thread changes only the fields up to `lease_questions`. */
    pthread_mutex_t lock;
    struct follower_news news;
    struct buffer records;
    struct buffer report; /* fields for the question about users */
    bool follows;
    bool starts_again;           /* the watch and the probe are out of date */
    struct buffer leases_to_ask; /* u64 ids */
    uint32_t lease_questions;    /* under way */
    struct store *known_leases;  /* has no keys */
    time_ns known_leases_until;

    struct client_call *watch, *probe, *users_question, *status_question;
    time_ns watch_at, probe_at, users_at, status_at; /* when the next one may begin */
    bool is_checked;                                 /* a probe has confirmed the cluster since the last watch ended */
    bool is_at_leader;
    bool watch_is_over;                    /* its further messages don't count */
    bool repeats;                          /* the watch begins with the revision that was seen last */
    bool asked_for_users;                  /* the question has had an outcome */
    uint64_t probe_ms, probe_revision_min; /* when the probe was sent, and what the watch had seen by then */
    uint64_t goal_ms, goal_revision;       /* the oldest answer that the watch hasn't reached; 0 if there is none */
    time_ns waits_since, patience;         /* waits_since is 0 if the node owes nothing */
};

/* The times of a line never go back. They stand still after a small step of the clock, and a large one ends the line. */
static uint64_t stamp(struct follower *follower)
{
    uint64_t now_ms = archive_now_ms(), *cut_ms = &follower->news.position.cut_ms;
    if (now_ms > *cut_ms || !follower->follows) *cut_ms = now_ms;
    if (now_ms + ARCHIVE_UNSEEN_MS_MAX < *cut_ms && follower->news.broken == LINE_FIRST)
        follower->news.broken = LINE_CLOCK;
    return *cut_ms;
}

static void note_failure(struct follower *follower, const char *event, struct bytes reason)
{
    follower->news.error_count++;
    logger_warn(follower->logger, event, "reason=\"%.*s\"", (int)reason.size,
                reason.size > 0 ? (const char *)reason.data : "");
}

static bool is_following(const struct follower *follower)
{
    return follower->follows && !follower->starts_again && follower->news.broken == LINE_FIRST;
}

static struct client_call *ask(struct follower *follower, enum client_method method, const ProtobufCMessage *request,
                               const struct client_handler *handler)
{
    struct client_call *call =
        client_open(follower->client, &(struct client_request){
                                          .path = client_method_row(method)->path,
                                          .handler = handler,
                                          .user = follower,
                                          .timeout = method == ETCD_WATCH ? TIME_NS_NEVER : QUESTION_TIMEOUT,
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

/* ---- the probe ---- */

static void reach_goal(struct follower *follower)
{
    struct archive_position *position = &follower->news.position;
    if (follower->goal_revision == 0 || position->revision < follower->goal_revision) return;
    if (follower->goal_ms > position->good_ms) position->good_ms = follower->goal_ms;
    follower->goal_revision = 0;
    follower->patience = PATIENCE_MIN;
}

static void take_probe(struct follower *follower, const struct archive_position *cluster)
{
    struct follower_news *news = &follower->news;
    if (cluster->revision == 0 || cluster->revision >= INT64_MAX) {
        note_failure(follower, "the cluster can't be read", bytes_of_string("its response has an impossible revision"));
        return;
    }
    if (news->position.revision == 0) {
        if (!follower->asked_for_users) return;
        news->position.cluster_id = cluster->cluster_id;
        news->position.revision = news->revision_before = cluster->revision;
    }
    if (cluster->cluster_id != news->position.cluster_id || cluster->revision < follower->probe_revision_min) {
        news->broken = LINE_OTHER_CLUSTER;
        return;
    }
    follower->is_checked = true;
    if (cluster->users != 0) news->position.users = cluster->users;
    if (follower->goal_revision == 0) {
        follower->goal_ms = cluster->good_ms;
        follower->goal_revision = cluster->revision;
    }
    reach_goal(follower);
}

static void follower_probe_message(void *user, struct bytes message)
{
    struct follower *follower = user;
    struct bytes header = protobuf_bytes_in(message, ANSWER_HEADER);
    pthread_mutex_lock(&follower->lock);
    struct archive_position *cluster = &follower->news.cluster;
    cluster->cluster_id = protobuf_number_in(header, HEADER_CLUSTER);
    cluster->revision = protobuf_number_in(header, HEADER_REVISION);
    cluster->good_ms = follower->probe_ms;
    if (is_following(follower)) take_probe(follower, cluster);
    if (follower->goal_revision == 0) follower->waits_since = 0;
    pthread_mutex_unlock(&follower->lock);
}

static void follower_probe_closed(void *user, const struct client_outcome *outcome)
{
    struct follower *follower = user;
    pthread_mutex_lock(&follower->lock);
    follower->probe = NULL;
    if (outcome->error != ERR_OK) note_failure(follower, "the cluster can't be read", outcome->text);
    pthread_mutex_unlock(&follower->lock);
}

static void send_probe(struct follower *follower, time_ns now)
{
    static const struct client_handler handler = {.message = follower_probe_message, .closed = follower_probe_closed};
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = client_binary(bytes_of_string("any"));
    request.count_only = true;
    follower->probe_at = now + PROBE_INTERVAL;
    follower->probe_ms = stamp(follower);
    follower->probe_revision_min = follower->news.position.revision;
    follower->probe = ask(follower, ETCD_RANGE, &request.base, &handler);
    if (follower->waits_since == 0) follower->waits_since = now;
}

/* ---- the choice of a member ---- */

static void follower_status_message(void *user, struct bytes message)
{
    struct follower *follower = user;
    uint64_t member = protobuf_number_in(protobuf_bytes_in(message, ANSWER_HEADER), HEADER_MEMBER);
    follower->is_at_leader = member == protobuf_number_in(message, STATUS_LEADER);
}

static void follower_status_closed(void *user, const struct client_outcome *outcome)
{
    struct follower *follower = user;
    (void)outcome;
    follower->status_question = NULL;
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
    if (now < follower->status_at || follower->status_question != NULL || follower->watch == NULL) return;
    follower->status_at = now + STATUS_INTERVAL;
    follower->status_question = ask(follower, ETCD_STATUS, &request.base, &handler);
}

/* ---- users and leases ---- */

static void follower_users_message(void *user, struct bytes message)
{
    struct follower *follower = user;
    pthread_mutex_lock(&follower->lock);
    /* An etcd's revision of the users stays the same when authentication is switched on. */
    follower->news.cluster.users =
        2 * protobuf_number_in(message, AUTH_REVISION) + (protobuf_number_in(message, AUTH_ENABLED) != 0);
    pthread_mutex_unlock(&follower->lock);
}

static void follower_users_closed(void *user, const struct client_outcome *outcome)
{
    struct follower *follower = user;
    pthread_mutex_lock(&follower->lock);
    follower->users_question = NULL;
    if (!follower->asked_for_users) follower->probe_at = 0;
    follower->asked_for_users = true;
    if (outcome->error == ERR_DENIED) note_failure(follower, "changes of users can't be seen", outcome->text);
    pthread_mutex_unlock(&follower->lock);
}

static void ask_for_users(struct follower *follower, time_ns now)
{
    static const struct client_handler handler = {.message = follower_users_message, .closed = follower_users_closed};
    Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    follower->users_at = now + USERS_INTERVAL;
    follower->users_question = ask(follower, ETCD_AUTH_STATUS, &request.base, &handler);
}

static void follower_lease_message(void *user, struct bytes message)
{
    struct follower *follower = user;
    uint64_t ttl_s = protobuf_number_in(message, LEASE_GRANTED_TTL);
    pthread_mutex_lock(&follower->lock);
    if (follower->follows && ttl_s > 0 && ttl_s <= LESSOR_TTL_MAX_S) {
        change_append_lease(&follower->records, protobuf_number_in(message, LEASE_ID), ttl_s);
    }
    pthread_mutex_unlock(&follower->lock);
}

static void follower_lease_closed(void *user, const struct client_outcome *outcome)
{
    struct follower *follower = user;
    pthread_mutex_lock(&follower->lock);
    follower->lease_questions--;
    if (outcome->error != ERR_OK) follower->known_leases_until = 0; /* so that the lease's next put asks again */
    pthread_mutex_unlock(&follower->lock);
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
    for (; ids->size > 0 && follower->lease_questions < LEASE_QUESTIONS_MAX; follower->lease_questions++) {
        Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
        ids->size -= sizeof(uint64_t);
        request.id = (int64_t)get_u64(ids->data + ids->size);
        ask(follower, ETCD_LEASE_TIME_TO_LIVE, &request.base, &handler);
    }
}

/* ---- the watch ---- */

static bool next_event(struct protobuf_reader *reader, struct bytes *event, struct archive_change *change)
{
    struct protobuf_field field;
    while (protobuf_next(reader, &field)) {
        if (field.tag != PROTOBUF_TAG(WATCH_EVENT, PROTOBUF_BYTES)) continue;
        *event = field.bytes;
        reader->failed = !change_read_event(field.bytes, change);
        return !reader->failed;
    }
    return false;
}

/* Takes the events of a message, which has whole revisions. */
static void take_events(struct follower *follower, struct bytes message)
{
    struct archive_position *position = &follower->news.position;
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct archive_change change = {0};
    struct bytes event;
    uint64_t seen_ms = stamp(follower), after_ms = UINT64_MAX;
    for (bool more = next_event(&reader, &event, &change); more;) {
        uint64_t revision = change.revision;
        uint32_t digest = 0;
        bool is_repeat = follower->repeats && revision == position->revision;
        follower->repeats = false;
        if (!is_repeat && revision != position->revision + 1) {
            follower->news.broken = revision > position->revision ? LINE_COMPACTED : LINE_OTHER_CLUSTER;
            return;
        }
        if (!is_repeat && after_ms != position->good_ms) {
            after_ms = position->good_ms;
            change_append_times(&follower->records, after_ms, seen_ms);
        }
        for (; more && change.revision == revision; more = next_event(&reader, &event, &change)) {
            digest = crc32c(digest, event.data, event.size);
            if (is_repeat) continue;
            change_append_event(&follower->records, event);
            if (change.lease != 0 && store_lease_grant(follower->known_leases, change.lease, 1) == ERR_OK) {
                buffer_append_u64(&follower->leases_to_ask, change.lease);
            }
        }
        if (is_repeat && digest != position->digest) {
            follower->news.broken = LINE_OTHER_CLUSTER;
            return;
        }
        position->revision = revision;
        position->digest = digest;
        reach_goal(follower);
    }
}

static bool is_well_formed(struct bytes message)
{
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct archive_change change = {0};
    struct bytes event;
    while (next_event(&reader, &event, &change)) continue;
    return !reader.failed;
}

static void take_watch_message(struct follower *follower, struct bytes message)
{
    struct follower_news *news = &follower->news;
    uint64_t cluster_id = protobuf_number_in(protobuf_bytes_in(message, ANSWER_HEADER), HEADER_CLUSTER);
    uint64_t compacted = protobuf_number_in(message, WATCH_COMPACTED);
    follower->watch_is_over = true;
    if (!is_well_formed(message)) {
        note_failure(follower, "the watch ended", bytes_of_string("a message of the node is malformed"));
    } else if (cluster_id != 0 && cluster_id != news->position.cluster_id) {
        news->broken = LINE_OTHER_CLUSTER;
    } else if (compacted == news->position.revision + 1 && follower->repeats) {
        news->position.digest = 0; /* only the revision that was seen last is gone */
    } else if (compacted != 0) {
        news->broken = LINE_COMPACTED;
    } else if (protobuf_number_in(message, WATCH_CANCELED) != 0) {
        struct bytes reason = protobuf_bytes_in(message, WATCH_REASON);
        note_failure(follower, "the node refused the watch; the archiver must be allowed to read all keys", reason);
        client_renew_token(follower->client);
        follower->watch_at = session_now(follower->session) + PROBE_INTERVAL;
    } else {
        take_events(follower, message);
        follower->watch_is_over = follower->records.size + follower->leases_to_ask.size > FOLLOWER_BYTES_MAX;
    }
}

static void follower_watch_message(void *user, struct bytes message)
{
    struct follower *follower = user;
    pthread_mutex_lock(&follower->lock);
    if (is_following(follower) && !follower->watch_is_over) take_watch_message(follower, message);
    bool is_owed = follower->probe != NULL || follower->goal_revision != 0;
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
    pthread_mutex_unlock(&follower->lock);
}

/* The watch begins with the revision that was seen last. If that has other events now, the cluster was restored, even if
   it has the same id and a higher revision. */
static void open_watch(struct follower *follower)
{
    static const struct client_handler handler = {.message = follower_watch_message, .closed = follower_watch_closed};
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    follower->repeats = follower->news.position.digest != 0;
    create.key = create.range_end = client_binary(bytes_of("", 1));
    create.start_revision = (int64_t)follower->news.position.revision + !follower->repeats;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    follower->watch = ask(follower, ETCD_WATCH, &request.base, &handler);
}

/* ---- turns ---- */

static void cancel(struct client_call **call)
{
    if (*call != NULL) client_cancel(*call);
    *call = NULL;
}

/* Ends the watch. The next one begins after a new probe. */
static void start_again(struct follower *follower)
{
    cancel(&follower->watch);
    cancel(&follower->probe);
    if (follower->starts_again) follower->known_leases_until = 0;
    follower->starts_again = follower->watch_is_over = follower->is_checked = false;
    follower->goal_revision = 0;
    follower->waits_since = 0;
    follower->probe_at = follower->watch_at;
}

static time_ns follower_turn(void *user)
{
    struct follower *follower = user;
    time_ns now = session_now(follower->session);
    pthread_mutex_lock(&follower->lock);
    bool has_room = follower->records.size + follower->leases_to_ask.size <= FOLLOWER_BYTES_MAX;
    if (!has_room || follower->news.broken != LINE_FIRST) follower->waits_since = 0;
    if (follower->waits_since != 0 && now > follower->waits_since + follower->patience) {
        note_failure(follower, "the cluster doesn't answer; trying the next endpoint", bytes_of_string("silence"));
        if (follower->patience < PATIENCE_MAX) follower->patience *= 2;
        client_next_endpoint(follower->client);
        cancel(&follower->users_question);
        follower->watch_is_over = true;
    }
    avoid_leader(follower, now);
    if (follower->starts_again || follower->watch_is_over) start_again(follower);
    if (follower->users_question == NULL && now >= follower->users_at) ask_for_users(follower, now);
    if (follower->probe == NULL && now >= follower->probe_at) send_probe(follower, now);
    if (is_following(follower) && follower->is_checked && follower->watch == NULL && has_room) open_watch(follower);
    ask_for_leases(follower, now);
    pthread_mutex_unlock(&follower->lock);
    time_ns next = client_turn(follower->client);
    return next < now + TURN_INTERVAL ? next : now + TURN_INTERVAL;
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
        .patience = PATIENCE_MIN,
    };
    pthread_mutex_init(&follower->lock, NULL);
    session_set_background_work(session, follower_turn, follower);
    return follower;
}

void follower_free(struct follower *follower)
{
    session_set_background_work(follower->session, NULL, NULL);
    client_free(follower->client);
    store_free(follower->known_leases);
    buffer_free(&follower->records);
    buffer_free(&follower->leases_to_ask);
    buffer_free(&follower->report);
    pthread_mutex_destroy(&follower->lock);
    mem_free(follower);
}

void follower_follow(struct follower *follower, const struct archive_position *position)
{
    pthread_mutex_lock(&follower->lock);
    buffer_free(&follower->records);
    buffer_free(&follower->leases_to_ask);
    follower->follows = position != NULL;
    follower->starts_again = true;
    follower->news.broken = LINE_FIRST;
    if (position != NULL) follower->news.position = *position;
    follower->news.revision_before = follower->news.position.revision;
    pthread_mutex_unlock(&follower->lock);
}

void follower_report(struct follower *follower, uint64_t safe_ms, uint64_t size_bytes, uint64_t error_count)
{
    uint64_t now_ms = archive_now_ms(), age_s = now_ms > safe_ms ? (now_ms - safe_ms) / 1000 : 0;
    pthread_mutex_lock(&follower->lock);
    buffer_clear(&follower->report);
    protobuf_append_number(&follower->report, ARCHIVE_REPORT_AGE, safe_ms == 0 ? 1 : age_s + 2);
    protobuf_append_number(&follower->report, ARCHIVE_REPORT_SIZE, size_bytes);
    protobuf_append_number(&follower->report, ARCHIVE_REPORT_ERRORS, error_count);
    pthread_mutex_unlock(&follower->lock);
}

struct follower_news follower_take(struct follower *follower, struct buffer *records)
{
    pthread_mutex_lock(&follower->lock);
    for (uint32_t waited_ms = 0; records != NULL && waited_ms < LEASE_WAIT_MS; waited_ms++) {
        if (follower->lease_questions == 0 && follower->leases_to_ask.size == 0) break;
        pthread_mutex_unlock(&follower->lock);
        usleep(1000);
        pthread_mutex_lock(&follower->lock);
    }
    stamp(follower);
    struct follower_news news = follower->news;
    if (records != NULL) {
        *records = follower->records;
        follower->records = (struct buffer){0};
        follower->news.revision_before = news.position.revision;
    }
    pthread_mutex_unlock(&follower->lock);
    return news;
}
