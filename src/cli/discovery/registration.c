#include "cli/discovery/registration.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/mem.h"
#include "base/shell_word.h"
#include "cli/cli.h"
#include "cli/keys/keep_alive.h"
#include "kv/users.h"

#define RETRY_PAUSE_MIN (50 * TIME_NS_PER_MS)
#define RETRY_PAUSE_MAX (2 * TIME_NS_PER_S)
/* Requests go to an instance until its lease is revoked, so the first attempts soon move on from a node that hangs. */
#define REVOKE_TIMEOUT_MIN TIME_NS_PER_S
/* Without a watch, the key is read at this interval. */
#define WATCH_RETRY_PAUSE TIME_NS_PER_S

enum lease_state {
    LEASE_NONE,
    LEASE_UNKNOWN, /* a grant or a revoke was sent, and hasn't been confirmed */
    LEASE_KEPT,
};

/* What the user was last told. */
enum registration_report {
    REPORTED_NOTHING,
    REPORTED_REGISTERED,
    REPORTED_NO_LEASE,
    REPORTED_OTHER_LEASE,
    REPORTED_FAILURE,
    REPORTED_REJECTION,
};

struct registration {
    struct session *session;
    ProtobufCBinaryData key, value;
    struct shell_word name; /* the key, for messages */
    int64_t lease_id, ttl_s;
    bool is_wanted, has_had_key;
    time_ns removed_at;

    enum lease_state lease;
    struct keep_alive keep_alive; /* in LEASE_KEPT */

    bool needs_read;
    int64_t read_revision;          /* the key's mod revision at the last read; 0 if it was missing */
    struct session_stream *request; /* at most one is in flight */
    enum client_method method;
    time_ns sent_at, retry_at;
    uint32_t failure_count; /* in a row */

    struct session_stream *watch; /* it only shows that the key has changed, so it always starts at the present */
    time_ns watch_at;

    enum registration_report reported;
};

struct registration *registration_new(struct session *session, const char *key, const char *value, int64_t ttl_s)
{
    uint64_t number;
    os_random(&number, sizeof number);
    struct registration *registration = mem_alloc(sizeof *registration);
    *registration = (struct registration){.session = session,
                                          .key = proto_binary(bytes_of_string(key)),
                                          .value = proto_binary(bytes_of_string(value)),
                                          .name = shell_word_of(key),
                                          /* As long as the cluster's own IDs, which lease_id_read relies on. */
                                          .lease_id = (int64_t)(number >> 2 | UINT64_C(1) << 62),
                                          .ttl_s = ttl_s};
    return registration;
}

static void close_stream(struct session_stream **stream)
{
    session_stream_free(*stream);
    *stream = NULL;
}

void registration_free(struct registration *registration)
{
    keep_alive_end(&registration->keep_alive);
    close_stream(&registration->request);
    close_stream(&registration->watch);
    mem_free(registration);
}

static void registration_set_lease(struct registration *registration, enum lease_state state)
{
    keep_alive_end(&registration->keep_alive);
    registration->lease = state;
}

void registration_want(struct registration *registration, bool is_wanted)
{
    if (is_wanted == registration->is_wanted) return;
    registration->is_wanted = registration->needs_read = is_wanted;
    registration->retry_at = registration->watch_at = 0;
    registration->failure_count = 0;
    registration->reported = REPORTED_NOTHING;
    if (is_wanted) return;

    close_stream(&registration->request);
    close_stream(&registration->watch);
    if (registration->lease == LEASE_KEPT) registration_set_lease(registration, LEASE_UNKNOWN);
}

time_ns registration_removed_at(const struct registration *registration)
{
    return registration->removed_at;
}

bool registration_is_rejected(const struct registration *registration)
{
    return registration->reported == REPORTED_REJECTION && !registration->has_had_key;
}

/* Returns true unless that is what the user was last told. */
static bool registration_reports(struct registration *registration, enum registration_report report)
{
    bool is_new = registration->reported != report;
    registration->reported = report;
    return is_new;
}

static void registration_report_error(struct registration *registration, enum registration_report report)
{
    char text[SESSION_EXPLANATION_BYTES];
    if (!registration_reports(registration, report)) return;
    cli_error("can't %s %s: %s", registration->is_wanted ? "register" : "remove", registration->name.text,
              session_explain_error(registration->session, NULL, text));
}

/* ---- requests ---- */

/* Returns `least`, doubled for each failure, but at most `most`. */
static time_ns registration_back_off(const struct registration *registration, time_ns least, time_ns most)
{
    return MIN(least << MIN(registration->failure_count, 16), most);
}

static void registration_send(struct registration *registration, enum client_method method,
                              const ProtobufCMessage *request)
{
    time_ns timeout = session_timeout(registration->session);
    if (method == ETCD_LEASE_REVOKE) timeout = registration_back_off(registration, REVOKE_TIMEOUT_MIN, timeout);
    registration->request = session_call_begin(registration->session, method, request, timeout);
    registration->method = method;
    registration->sent_at = session_now(registration->session);
}

static void registration_read(struct registration *registration)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = registration->key;
    registration->needs_read = false;
    registration_send(registration, ETCD_RANGE, &request.base);
}

static void registration_grant(struct registration *registration)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.id = registration->lease_id;
    request.ttl = registration->ttl_s;
    registration_set_lease(registration, LEASE_UNKNOWN);
    registration_send(registration, ETCD_LEASE_GRANT, &request.base);
}

static void registration_put(struct registration *registration)
{
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    compare.key = registration->key;
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    compare.mod_revision = registration->read_revision;

    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = registration->key;
    put.value = registration->value;
    put.lease = registration->lease_id;
    Etcdserverpb__RequestOp operation = ETCDSERVERPB__REQUEST_OP__INIT;
    operation.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    operation.request_put = &put;

    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.n_compare = txn.n_success = 1;
    txn.compare = (Etcdserverpb__Compare *[]){&compare};
    txn.success = (Etcdserverpb__RequestOp *[]){&operation};
    registration->removed_at = TIME_NS_NEVER;
    registration_send(registration, ETCD_TXN, &txn.base);
}

static void registration_revoke(struct registration *registration)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = registration->lease_id;
    registration_send(registration, ETCD_LEASE_REVOKE, &request.base);
}

/* ---- responses ---- */

static void registration_on_lease_gone(struct registration *registration)
{
    registration_set_lease(registration, LEASE_NONE);
    registration->needs_read = registration->is_wanted;
    if (registration->removed_at == TIME_NS_NEVER) registration->removed_at = session_now(registration->session);
}

static void registration_on_registered(struct registration *registration)
{
    registration->has_had_key = true;
    registration->failure_count = 0;
    if (registration_reports(registration, REPORTED_REGISTERED)) cli_error("%s is registered", registration->name.text);
}

static void registration_on_occupied(struct registration *registration, int64_t lease_id)
{
    const char *name = registration->name.text;
    registration->failure_count = 0;
    if (lease_id == 0 && registration_reports(registration, REPORTED_NO_LEASE)) {
        cli_error("%s exists without a lease, so it isn't replaced; waiting until it is deleted", name);
    } else if (lease_id != 0 && registration_reports(registration, REPORTED_OTHER_LEASE)) {
        cli_error("%s is held by another lease, %016" PRIx64 "; waiting until the key is gone. Does another instance "
                  "have the same KEY?",
                  name, (uint64_t)lease_id);
    }
}

/* `found` is NULL if the key is missing. */
static void registration_on_read(struct registration *registration, const Mvccpb__KeyValue *found)
{
    bool is_own = found != NULL && found->lease == registration->lease_id;
    bool is_equal = found != NULL && bytes_equal(proto_bytes(found->value), proto_bytes(registration->value));
    bool takes_over = is_equal && found->lease != 0 && !registration->has_had_key;
    registration->has_had_key |= is_own;
    registration->read_revision = found != NULL ? found->mod_revision : 0;

    if (is_own && is_equal && registration->lease == LEASE_KEPT) {
        registration_on_registered(registration);
    } else if (found != NULL && !is_own && !takes_over) {
        registration_on_occupied(registration, found->lease);
    } else {
        if (registration->reported == REPORTED_REGISTERED) {
            cli_error("%s was %s; registering it again", registration->name.text,
                      found != NULL ? "changed" : "deleted, or its lease has expired");
            registration->reported = REPORTED_NOTHING;
        }
        (registration->lease == LEASE_KEPT ? registration_put : registration_grant)(registration);
    }
}

static void registration_on_granted(struct registration *registration, int64_t ttl_s, time_ns granted_at)
{
    keep_alive_begin(&registration->keep_alive, registration->session, registration->lease_id, ttl_s, granted_at);
    registration->lease = LEASE_KEPT;
    registration_put(registration);
}

static void registration_on_response(struct registration *registration, const void *response)
{
    if (registration->method == ETCD_RANGE) {
        const Etcdserverpb__RangeResponse *range = response;
        registration_on_read(registration, range->n_kvs > 0 ? range->kvs[0] : NULL);
    } else if (registration->method == ETCD_LEASE_GRANT) {
        const Etcdserverpb__LeaseGrantResponse *grant = response;
        registration_on_granted(registration, grant->ttl, registration->sent_at);
    } else if (registration->method == ETCD_LEASE_REVOKE) {
        registration_on_lease_gone(registration);
    } else if (((const Etcdserverpb__TxnResponse *)response)->succeeded) {
        registration_on_registered(registration);
    } else {
        registration->needs_read = true;
    }
}

static void registration_on_failure(struct registration *registration)
{
    struct session *session = registration->session;
    enum error error = session_error(session);
    bool is_permanent = session_failed_permanently(session) || error == ERR_TOO_LARGE || error == ERR_BAD_REQUEST;
    bool may_be_failover = registration->failure_count == 0 && (error == ERR_TIMEOUT || error == ERR_LEADER_CHANGED);
    if (!may_be_failover) registration_report_error(registration, is_permanent ? REPORTED_REJECTION : REPORTED_FAILURE);

    if (error == ERR_TIMEOUT) session_use_next_node(session);
    registration->needs_read = registration->is_wanted;
    registration->retry_at =
        session_now(session) + registration_back_off(registration, RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
    registration->failure_count++;
}

static void registration_poll_request(struct registration *registration)
{
    struct session_stream *request = registration->request;
    if (request == NULL) return;
    const void *response = session_stream_poll(request);
    if (response == NULL && !session_stream_ended(request)) return;

    registration->request = NULL;
    enum error error = session_error(registration->session);
    if (response != NULL) {
        registration_on_response(registration, response);
    } else if (error == ERR_LEASE_EXISTS) {
        /* An earlier grant has worked, or a restore has brought the lease back. It may be about to expire. */
        time_ns ttl = registration->ttl_s * TIME_NS_PER_S;
        registration_on_granted(registration, registration->ttl_s, session_now(registration->session) - ttl);
    } else if (error == ERR_LEASE_NOT_FOUND) {
        registration_on_lease_gone(registration);
    } else {
        registration_on_failure(registration);
    }
    session_stream_free(request);
}

/* ---- the watch ---- */

static void registration_open_watch(struct registration *registration)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = registration->key;
    Etcdserverpb__WatchRequest request = client_watch_request(&create);
    registration->watch = session_stream_open(registration->session, ETCD_WATCH, &request.base);
}

/* Its creation counts as a change, too: the read then shows what has happened before. */
static void registration_poll_watch(struct registration *registration)
{
    if (registration->watch == NULL) return;
    const Etcdserverpb__WatchResponse *response;
    while ((response = session_stream_poll(registration->watch)) != NULL && !response->canceled)
        registration->needs_read |= response->created || response->n_events > 0;
    if (response == NULL && !session_stream_ended(registration->watch)) return;

    if (response != NULL) session_record_cancellation(registration->session, ETCD_WATCH, NULL, response->cancel_reason);
    /* The denial of a request doesn't say why. */
    if (strcmp(session_error_text(registration->session), ERROR_USER_DELETED_TEXT) == 0)
        registration_report_error(registration, REPORTED_REJECTION);
    close_stream(&registration->watch);
    registration->needs_read = true;
    registration->watch_at = session_now(registration->session) + WATCH_RETRY_PAUSE;
}

/* ---- each step ---- */

time_ns registration_step(struct registration *registration)
{
    keep_alive_receive(&registration->keep_alive);
    if (registration->lease == LEASE_KEPT && registration->keep_alive.is_gone) registration_on_lease_gone(registration);
    registration_poll_watch(registration);
    registration_poll_request(registration);

    time_ns now = session_now(registration->session), next = TIME_NS_NEVER;
    if (registration->is_wanted && registration->watch == NULL) {
        if (now >= registration->watch_at) registration_open_watch(registration);
        if (now < registration->watch_at) next = registration->watch_at;
    }
    bool has_work = registration->is_wanted ? registration->needs_read : registration->lease != LEASE_NONE;
    if (has_work && registration->request == NULL) {
        if (now >= registration->retry_at)
            (registration->is_wanted ? registration_read : registration_revoke)(registration);
        if (now < registration->retry_at) next = MIN(next, registration->retry_at);
    }
    time_ns renews_at = registration->lease == LEASE_KEPT ? keep_alive_send(&registration->keep_alive) : TIME_NS_NEVER;
    return MIN(next, renews_at);
}
