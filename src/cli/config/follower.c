#include "cli/config/follower.h"

#include <sys/param.h>

#include "cli/cli.h"
#include "cli/keys/key_requests.h"

/* The pause after each read of the keys. It limits the load from a busy prefix. */
#define READ_PAUSE TIME_NS_PER_S
/* A silent watch doesn't show that nothing has changed, since its node may be cut off. A linearizable read does. */
#define PROBE_INTERVAL (5 * TIME_NS_PER_S)
#define URGENT_PROBE_INTERVAL (400 * TIME_NS_PER_MS)
#define URGENT_PROBE_TIMEOUT (600 * TIME_NS_PER_MS)
/* A failover makes a watch or two fail. More than that is worth a message. */
#define WATCH_FAILURES_REPORTED 3u

void follower_init(struct follower *follower, const struct follower_options *options)
{
    struct call_run *run = options->run;
    *follower = (struct follower){.options = *options, .session = run->session};
    follower->prefixes = arena_alloc(&run->arena, options->prefix_count * sizeof *follower->prefixes);
    for (size_t i = 0; i < options->prefix_count; i++) {
        follower->prefixes[i] = (struct followed_prefix){.create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT};
        Etcdserverpb__WatchCreateRequest *create = &follower->prefixes[i].create;
        create->prev_kv = true;
        range_read(&(struct range_options){.prefix = true}, run->arguments + i, 1, &run->arena, &create->key,
                   &create->range_end, &run->problem);
    }
}

static void follower_close_streams(struct follower *follower)
{
    for (size_t i = 0; i < follower->options.prefix_count; i++) {
        session_stream_free(follower->prefixes[i].stream);
        follower->prefixes[i].stream = NULL;
    }
    follower->is_watching = false;
}

void follower_free(struct follower *follower)
{
    follower_close_streams(follower);
}

/* ---- when to read ---- */

void follower_read_again(struct follower *follower, time_ns at)
{
    follower->read_at = MAX(MIN(follower->read_at, at), follower->pause_ends_at);
}

void follower_pause(struct follower *follower)
{
    follower->pause_ends_at = session_now(follower->session) + READ_PAUSE;
    follower->read_at = MAX(follower->read_at, follower->pause_ends_at);
}

/* Schedules a read of the keys. That sees all changes, so the watches are closed until then. */
static void follower_invalidate(struct follower *follower, time_ns delay)
{
    follower_close_streams(follower);
    follower_read_again(follower, session_now(follower->session) + delay);
}

/* ---- reading ---- */

void follower_interrupt(struct follower *follower)
{
    follower->is_interrupted = true;
    session_abort_call(follower->session, ERR_SHUTTING_DOWN);
}

void follower_fail_read(struct follower *follower)
{
    struct session *session = follower->session;
    if (session_signal(session) != 0 || follower->is_interrupted) return;

    time_ns now = session_now(session);
    bool is_permanent = session_failed_permanently(session);
    follower->is_rejected = is_permanent && now >= follower->rejected_until;
    if (is_permanent) {
        follower->rejected_until = MIN(follower->rejected_until, now + SESSION_PERMANENT_ERROR_GRACE);
    } else if (follower->rejected_until != 0) {
        follower->rejected_until = TIME_NS_NEVER;
    }

    char text[SESSION_EXPLANATION_BYTES];
    follower->options.failed(follower->options.user, session_explain_error(session, "can't read the keys", text));
    follower_pause(follower);
    follower_invalidate(follower, 0);
}

static void follower_schedule_probe(struct follower *follower)
{
    time_ns interval = follower->options.is_urgent ? URGENT_PROBE_INTERVAL : PROBE_INTERVAL;
    follower->probe_at = session_now(follower->session) + interval;
}

/* An urgent follower soon gives up on its node, but gives the next one the usual time, in case all are slow. */
static const Etcdserverpb__RangeResponse *follower_send_probe(struct follower *follower)
{
    struct session *session = follower->session;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = follower->prefixes[0].create.key;
    request.count_only = true;
    if (follower->options.is_urgent && session_options_of(session)->endpoint_count > 1) {
        const Etcdserverpb__RangeResponse *response =
            session_call(session, ETCD_RANGE, &request.base, URGENT_PROBE_TIMEOUT);
        enum error error = session_error(session);
        if (response != NULL || (error != ERR_TIMEOUT && error != ERR_NETWORK)) return response;
        if (error == ERR_TIMEOUT) session_use_next_node(session);
        follower_invalidate(follower, 0);
    }
    return session_call(session, ETCD_RANGE, &request.base, 0);
}

/* Returns true if the cluster serves a linearizable read. Also notices if it was restored. */
static bool follower_probe(struct follower *follower)
{
    follower->is_interrupted = false;
    const Etcdserverpb__RangeResponse *response = follower_send_probe(follower);
    follower_schedule_probe(follower);
    if (response == NULL) {
        follower_fail_read(follower);
        return false;
    }

    char reason[ERROR_TEXT_BYTES];
    if (!watch_position_is_continued(&follower->position, response->header, reason)) {
        cli_error("the cluster was restored or replaced: %s; reading its keys again", reason);
        follower->position = (struct watch_position){0};
        follower_invalidate(follower, 0);
    }
    watch_position_advance(&follower->position, response->header);
    return true;
}

bool follower_begin_read(struct follower *follower)
{
    follower_invalidate(follower, 0);
    if (!follower_probe(follower)) return false;
    follower->connection_number = session_connection_number(follower->session);
    return true;
}

void follower_end_read(struct follower *follower, uint64_t cluster_id, int64_t revision)
{
    follower->read = (struct watch_position){.cluster_id = cluster_id, .revision = revision};
    follower->position.revision = MAX(follower->position.revision, revision);
    follower->rejected_until = follower->read_at = TIME_NS_NEVER;
    follower->is_rejected = false;
    follower_pause(follower);

    for (size_t i = 0; i < follower->options.prefix_count; i++) {
        struct followed_prefix *prefix = &follower->prefixes[i];
        prefix->create.start_revision = revision + 1;
        Etcdserverpb__WatchRequest request = client_watch_request(&prefix->create);
        prefix->stream = session_stream_open(follower->session, ETCD_WATCH, &request.base);
    }
    follower->is_watching = true;
    follower_schedule_probe(follower);
}

/* ---- watching ---- */

/* Returns false for an event that certainly leaves the followed keys equal, such as a service's heartbeat. */
static bool event_may_matter(const Mvccpb__Event *event, bool includes_leased)
{
    const Mvccpb__KeyValue *before = event->prev_kv, *after = event->kv;
    bool is_put = event->type == MVCCPB__EVENT__EVENT_TYPE__PUT;
    bool was_followed = before != NULL ? includes_leased || before->lease == 0 : !is_put || after->version != 1;
    bool is_followed = is_put && (includes_leased || after->lease == 0);
    if (was_followed && is_followed && before != NULL)
        return !bytes_equal(proto_bytes(before->value), proto_bytes(after->value));
    return was_followed || is_followed;
}

/* A cluster that was restored since the read accepts the watch, although its revisions stand for other changes. Its
   nodes have restarted, so the connection is a new one. Behind a proxy it may not be, but the header may tell. */
static bool is_watching_what_was_read(const struct follower *follower, const Etcdserverpb__WatchResponse *created)
{
    char reason[ERROR_TEXT_BYTES];
    return session_connection_number(follower->session) == follower->connection_number &&
           watch_position_is_continued(&follower->read, created->header, reason);
}

static void follower_handle_broken_stream(struct follower *follower)
{
    char text[SESSION_EXPLANATION_BYTES];
    if (++follower->watch_failure_count == WATCH_FAILURES_REPORTED) {
        cli_error("%s; reading the keys every second instead",
                  session_explain_error(follower->session, "can't watch the keys", text));
    }
    follower_invalidate(follower, 0);
}

static void follower_handle_response(struct follower *follower, struct followed_prefix *prefix,
                                     const Etcdserverpb__WatchResponse *response)
{
    if (response->canceled && response->compact_revision == 0) {
        Etcdserverpb__WatchRequest request = client_watch_request(&prefix->create);
        session_record_cancellation(follower->session, ETCD_WATCH, &request.base, response->cancel_reason);
        follower_handle_broken_stream(follower);
        return;
    }

    follower->watch_failure_count = 0;
    bool is_stale = response->canceled || (response->created && !is_watching_what_was_read(follower, response));
    for (size_t i = 0; i < response->n_events && !is_stale; i++)
        is_stale = event_may_matter(response->events[i], follower->options.includes_leased);
    if (is_stale) follower_invalidate(follower, follower->options.settle_time);
}

static void follower_poll_stream(struct follower *follower, struct followed_prefix *prefix)
{
    const Etcdserverpb__WatchResponse *response;
    while (prefix->stream != NULL && (response = session_stream_poll(prefix->stream)) != NULL)
        follower_handle_response(follower, prefix, response);
    if (prefix->stream != NULL && session_stream_ended(prefix->stream)) follower_handle_broken_stream(follower);
}

void follower_wait(struct follower *follower, time_ns until)
{
    time_ns probe_at = follower->is_watching ? follower->probe_at : TIME_NS_NEVER;
    if (session_now(follower->session) >= probe_at) {
        follower_probe(follower);
    } else {
        session_wait(follower->session, MIN(until, probe_at));
    }
    for (size_t i = 0; i < follower->options.prefix_count; i++) follower_poll_stream(follower, &follower->prefixes[i]);
}
