#include "test/sim/clients/sim_watchers.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "client/response_error.h"
#include "test/sim/clients/sim_kv_client.h"

#define COMPACT_TIMEOUT (3 * TIME_NS_PER_S)
/* The most revisions that a compaction leaves in the history. */
#define KEPT_REVISIONS_MAX 200u

static unsigned number_of(const struct sim_watcher *watcher)
{
    return watcher->caller.process - SIM_NODES_MAX + 1;
}

/* ---- the expected events ---- */

static bool is_wanted(const struct sim_watcher *watcher, const struct sim_change *change)
{
    if (change->now.revision < watcher->next) return false; /* the watch began later */
    if (sim_change_deletes(change) ? watcher->no_delete : watcher->no_put) return false;
    return sim_change_is_within(change, watcher->key, watcher->range_end);
}

/* Moves *at to the next change that the watcher must receive, and returns it. Returns NULL if there is none. */
static const struct sim_change *wanted_from(const struct sim_watcher *watcher, uint32_t *at)
{
    const struct sim_changes *changes = watcher->all->changes;
    while (*at < changes->count && !is_wanted(watcher, &changes->list[*at])) ++*at;
    return *at < changes->count ? &changes->list[*at] : NULL;
}

static const struct sim_change *next_wanted(struct sim_watcher *watcher)
{
    return wanted_from(watcher, &watcher->at);
}

static void resume_from(struct sim_watcher *watcher, store_revision next)
{
    watcher->next = next;
    watcher->at = sim_changes_from(watcher->all->changes, next);
}

/* ---- checking the events ---- */

static bool is_change(const Mvccpb__Event *event, const struct sim_change *change)
{
    bool deletes = event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
    return deletes == sim_change_deletes(change) && bytes_equal(proto_bytes(event->kv->key), sim_change_key(change)) &&
           sim_version_is(&change->now, event->kv, false);
}

/* Returns true if the event contains the correct version from before the change. */
static bool previous_is_right(const struct sim_watcher *watcher, const Mvccpb__Event *event,
                              const struct sim_change *change)
{
    const Mvccpb__KeyValue *received = event->prev_kv;
    bool created = change->now.version == 1;
    if (!watcher->wants_previous || created) return received == NULL;
    if (change->before.revision == 0) return true; /* the list doesn't contain it either */
    if (received == NULL) return watcher->all->changes->compacted >= change->now.revision;
    return bytes_equal(proto_bytes(received->key), sim_change_key(change)) &&
           sim_version_is(&change->before, received, false);
}

static void check_event(struct sim_watcher *watcher, const Mvccpb__Event *event)
{
    struct sim_checker *checker = watcher->all->checker;
    store_revision revision = event->kv->mod_revision;
    sim_world_fold(watcher->all->world, (uint64_t)revision);
    watcher->all->events++;
    if (sim_changes_is_in_gap(watcher->all->changes, revision)) {
        resume_from(watcher, revision + 1);
        return;
    }
    if (revision == watcher->all->changes->fork_revision) return; /* the jump deletes a key that nobody uses */
    const struct sim_change *change = next_wanted(watcher);
    int key_bytes = (int)(event->kv->key.len < 40 ? event->kv->key.len : 40);
    const char *key = (const char *)event->kv->key.data;
    if (change == NULL || change->now.revision > revision) {
        sim_checker_violated(checker, "client-%u's watch received revision %lld (key %.*s) twice or too early",
                             number_of(watcher), (long long)revision, key_bytes, key);
    } else if (change->now.revision < revision) {
        sim_checker_violated(checker, "client-%u's watch skipped revision %lld and received revision %lld",
                             number_of(watcher), (long long)change->now.revision, (long long)revision);
    } else if (!is_change(event, change)) {
        sim_checker_violated(checker, "client-%u's watch received a wrong event for revision %lld: %.*s",
                             number_of(watcher), (long long)revision, key_bytes, key);
    } else if (!previous_is_right(watcher, event, change)) {
        sim_checker_violated(checker, "client-%u's watch received a wrong prev_kv for revision %lld (key %.*s): %lld",
                             number_of(watcher), (long long)revision, key_bytes, key,
                             (long long)(event->prev_kv != NULL ? event->prev_kv->mod_revision : 0));
    }
    watcher->at++;
}

static void check_events(struct sim_watcher *watcher, const Etcdserverpb__WatchResponse *response)
{
    store_revision last = response->events[response->n_events - 1]->kv->mod_revision;
    for (size_t i = 0; i < response->n_events; i++) check_event(watcher, response->events[i]);
    if (response->fragment && watcher->fragments) return;
    const struct sim_change *change = next_wanted(watcher);
    if (response->fragment || response->header->revision < last || (change != NULL && change->now.revision == last)) {
        sim_checker_violated(watcher->all->checker, "client-%u's watch received only part of revision %lld",
                             number_of(watcher), (long long)last);
    }
    watcher->next = last + 1;
}

static void check_progress(struct sim_watcher *watcher, store_revision revision)
{
    const struct sim_change *change = next_wanted(watcher);
    watcher->all->notified++;
    if (change != NULL && change->now.revision <= revision) {
        sim_checker_violated(watcher->all->checker,
                             "client-%u's watch received progress to revision %lld before the event of revision %lld",
                             number_of(watcher), (long long)revision, (long long)change->now.revision);
    }
    if (revision + 1 < watcher->next) {
        sim_checker_violated(watcher->all->checker,
                             "client-%u's watch received progress to revision %lld after progress to %lld",
                             number_of(watcher), (long long)revision, (long long)watcher->next - 1);
    }
    watcher->next = revision + 1;
}

static void stop_watching(struct sim_watcher *watcher)
{
    if (watcher->stream != NULL) client_cancel(watcher->stream);
    watcher->stream = NULL;
    watcher->created = false;
}

static void check_cancellation(struct sim_watcher *watcher, const Etcdserverpb__WatchResponse *response)
{
    store_revision compacted = response->compact_revision;
    if (client_needs_auth_token(client_cancel_reason(response->cancel_reason))) {
        /* The stream was opened before there were users. */
        client_renew_auth_token(watcher->caller.client);
        stop_watching(watcher);
        return;
    }
    if (compacted <= watcher->next || compacted > watcher->all->changes->compacted) {
        sim_checker_violated(watcher->all->checker,
                             "client-%u's watch from revision %lld was canceled unexpectedly (compacted: %lld): %s",
                             number_of(watcher), (long long)watcher->next, (long long)compacted,
                             response->cancel_reason);
    }
    watcher->all->cancelled++;
    watcher->created = watcher->requested = false;
    resume_from(watcher, compacted);
}

/* Checks events, or a notification of progress. */
static void check_delivery(struct sim_watcher *watcher, const Etcdserverpb__WatchResponse *response)
{
    store_revision fork_revision = watcher->all->changes->fork_revision;
    size_t count = response->n_events;
    store_revision last = count > 0 ? response->events[count - 1]->kv->mod_revision : response->header->revision;
    if (watcher->next < fork_revision && last >= fork_revision) {
        sim_checker_violated(watcher->all->checker,
                             "client-%u's watch went from revision %lld across a fork to %lld, and wasn't canceled",
                             number_of(watcher), (long long)watcher->next, (long long)last);
    } else if (last < fork_revision) {
        /* A member that replays the fork's log hasn't reached the jump yet. The list lacks those changes. */
        if (!response->fragment && last >= watcher->next) resume_from(watcher, last + 1);
    } else if (count > 0) {
        check_events(watcher, response);
    } else {
        check_progress(watcher, last);
    }
}

static void sim_watchers_stream_message(void *user, struct bytes message)
{
    struct sim_watcher *watcher = user;
    struct sim_world *world = watcher->all->world;
    arena_reset(&watcher->arena);
    const Etcdserverpb__WatchResponse *response = (const Etcdserverpb__WatchResponse *)client_unpack(
        client_method_row(ETCD_WATCH)->response, message, &watcher->arena);
    if (response == NULL || response->header == NULL || (!watcher->created && !response->created)) {
        sim_checker_violated(watcher->all->checker, "client-%u's watch received a malformed response",
                             number_of(watcher));
        return;
    }
    store_revision revision = response->header->revision;
    if (revision > watcher->seen) watcher->seen = revision;
    sim_world_note(world, watcher->caller.process, "watch: %zu events, revision %lld%s%s%s, compacted %lld",
                   response->n_events, (long long)revision, response->created ? ", created" : "",
                   response->canceled ? ", canceled" : "", response->fragment ? ", a fragment" : "",
                   (long long)response->compact_revision);
    if (response->created) {
        watcher->created = true;
        if (watcher->next == 0) resume_from(watcher, revision + 1);
    }
    if (response->canceled) {
        check_cancellation(watcher, response);
    } else if (response->n_events > 0 || !response->created) {
        check_delivery(watcher, response);
    }
}

static void sim_watchers_stream_closed(void *user, const struct client_outcome *outcome)
{
    struct sim_watcher *watcher = user;
    enum sim_operation_outcome result;
    watcher->stream = NULL;
    watcher->switch_endpoint = true;
    if (sim_outcome_of_error(outcome->error, &result)) return;
    sim_checker_failed(watcher->all->checker, SIM_FAILURE_OUTAGE, "client-%u got gRPC status %d for a watch: %.*s",
                       number_of(watcher), (int)outcome->status,
                       (int)(outcome->text.size < 200 ? outcome->text.size : 200), (const char *)outcome->text.data);
}

static const struct client_handler stream_handler = {.message = sim_watchers_stream_message,
                                                     .closed = sim_watchers_stream_closed};

/* ---- requests ---- */

static void send_watch_request(struct sim_watcher *watcher, const Etcdserverpb__WatchRequest *request)
{
    struct buffer packed = {0};
    protobuf_pack(&request->base, &packed);
    client_send(watcher->stream, buffer_bytes(&packed));
    buffer_free(&packed);
}

static void request_progress(struct sim_watcher *watcher)
{
    Etcdserverpb__WatchProgressRequest progress = ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    request.progress_request = &progress;
    send_watch_request(watcher, &request);
}

static void create_watch(struct sim_watcher *watcher)
{
    if (watcher->switch_endpoint) client_next_endpoint(watcher->caller.client);
    watcher->switch_endpoint = false;
    watcher->requested = true;
    if (watcher->stream == NULL) {
        watcher->stream = client_open(watcher->caller.client, &(struct client_request){
                                                                  .path = client_method_row(ETCD_WATCH)->path,
                                                                  .handler = &stream_handler,
                                                                  .user = watcher,
                                                                  .timeout = TIME_NS_NEVER,
                                                                  .idempotent = true,
                                                                  .has_leader = true,
                                                              });
    }
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest__FilterType filters[2];
    create.key = proto_binary(watcher->key);
    create.range_end = proto_binary(watcher->range_end);
    create.start_revision = watcher->next;
    create.prev_kv = watcher->wants_previous;
    create.fragment = watcher->fragments;
    create.progress_notify = watcher->notifies;
    create.filters = filters;
    if (watcher->no_put) filters[create.n_filters++] = ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    if (watcher->no_delete) filters[create.n_filters++] = ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    send_watch_request(watcher, &request);
    if (watcher->next != 0) resume_from(watcher, watcher->next);
    /* The request may come before the watcher has received what it missed. */
    if (random_chance(&watcher->caller.random, 300)) request_progress(watcher);
    sim_world_note(watcher->all->world, watcher->caller.process, "watches \"%.*s\" from revision %lld on%s%s%s%s",
                   (int)watcher->key.size, (const char *)watcher->key.data, (long long)watcher->next,
                   watcher->no_put ? ", no puts" : "", watcher->no_delete ? ", no deletes" : "",
                   watcher->wants_previous ? ", previous values" : "", watcher->fragments ? ", fragments" : "");
}

/* Draws a new range, new options and a new start revision. */
static void draw_new_watch(struct sim_watcher *watcher)
{
    static const struct {
        struct bytes key, range_end;
    } ranges[] = {
        {{(const uint8_t *)"", 1}, {(const uint8_t *)"", 1}},           /* all keys */
        {{(const uint8_t *)"dir/", 4}, {(const uint8_t *)"dir0", 4}},   /* a prefix */
        {{(const uint8_t *)"k", 1}, {(const uint8_t *)"", 1}},          /* all keys from "k" on */
        {{(const uint8_t *)"lock/", 5}, {(const uint8_t *)"lock0", 5}}, /* several keys of one revision */
        {{(const uint8_t *)"lock/0", 6}, {NULL, 0}},                    /* one key */
    };
    struct random *random = &watcher->caller.random;
    size_t range = (size_t)random_below(random, ARRAY_COUNT(ranges) + 2);
    if (range >= ARRAY_COUNT(ranges)) range = 0;
    watcher->key = ranges[range].key;
    watcher->range_end = ranges[range].range_end;
    watcher->wants_previous = random_chance(random, 500);
    watcher->notifies = random_chance(random, 500);
    watcher->fragments = random_chance(random, 300);
    watcher->no_put = random_chance(random, 100);
    watcher->no_delete = !watcher->no_put && random_chance(random, 100);
    store_revision now = watcher->all->changes->revision;
    watcher->next = 0;
    store_revision oldest = MAX(1, watcher->all->changes->fork_revision - 1);
    if (random_chance(random, 500))
        watcher->next = (store_revision)random_between(random, (uint64_t)oldest, (uint64_t)now + 1);
    if (random_chance(random, 100)) watcher->next = now + (store_revision)random_below(random, 50);
    watcher->lists = random_chance(random, 300);
    stop_watching(watcher);
}

static void listed(void *user, store_revision revision)
{
    struct sim_watcher *watcher = user;
    watcher->all->listed += revision != 0;
    watcher->next = revision != 0 ? revision + 1 : 0;
    watcher->lists = watcher->listing = false;
}

static void on_compaction_response(void *user, const ProtobufCMessage *response, const struct client_outcome *outcome)
{
    struct sim_watcher *watcher = user;
    enum sim_operation_outcome result;
    watcher->in_flight = false;
    sim_world_note(watcher->all->world, watcher->caller.process, "compaction: %s", error_code(outcome->error));
    if (sim_outcome_of_error(outcome->error, &result) && (result != SIM_DONE || response != NULL)) return;
    if (outcome->error == ERR_COMPACTED) return;
    sim_checker_failed(watcher->all->checker, SIM_FAILURE_OUTAGE, "client-%u got gRPC status %d for a compaction: %.*s",
                       number_of(watcher), (int)outcome->status,
                       (int)(outcome->text.size < 200 ? outcome->text.size : 200), (const char *)outcome->text.data);
}

static void request_compaction(struct sim_watcher *watcher)
{
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    request.revision = watcher->seen - (store_revision)random_below(&watcher->caller.random, KEPT_REVISIONS_MAX);
    if (watcher->in_flight || request.revision <= 0) return;
    request.physical = random_chance(&watcher->caller.random, 300);
    watcher->in_flight = true;
    sim_call_send(&watcher->caller.call, watcher->caller.client, ETCD_COMPACT, &request.base, COMPACT_TIMEOUT,
                  on_compaction_response, watcher);
}

/* ---- watcher behavior ---- */

static void take_random_action(struct sim_watcher *watcher)
{
    struct random *random = &watcher->caller.random;
    bool hold = random_chance(random, 100);
    if (watcher->paused != hold) client_pause(watcher->caller.client, hold);
    watcher->paused = hold;
    switch (random_below(random, 12)) {
    case 0:
        if (!watcher->listing) draw_new_watch(watcher);
        break;
    case 1:
    case 2: /* resumes through another node */
        stop_watching(watcher);
        watcher->switch_endpoint = true;
        watcher->all->resumed++;
        break;
    case 3:
        if (watcher->all->compact) request_compaction(watcher);
        break;
    case 4:
    case 5:
    case 6:
    case 7:
        if (watcher->created && watcher->stream != NULL) request_progress(watcher);
        break;
    default:
        break;
    }
}

static void watcher_step(struct sim_caller *caller)
{
    struct sim_watcher *watcher = CONTAINER_OF(caller, struct sim_watcher, caller);
    if (watcher->all->active) take_random_action(watcher);
    if (watcher->stream == NULL) watcher->created = watcher->requested = false;
    if (watcher->lists && !watcher->listing) {
        watcher->listing = true;
        sim_listing_begin(&watcher->list, watcher->key, watcher->range_end, listed, watcher);
    }
    if (!watcher->lists && !watcher->requested) create_watch(watcher);
    sim_caller_schedule(caller, (time_ns)random_below(&caller->random, 2 * (uint64_t)TIME_NS_PER_S) + TIME_NS_PER_MS);
}

void sim_watchers_init(struct sim_watchers *watchers, struct sim_world *world, struct sim_net *network,
                       struct sim_checker *checker, const struct sim_changes *changes, unsigned process, unsigned count,
                       bool compact, const struct client_endpoint *endpoints, uint32_t endpoint_count)
{
    *watchers = (struct sim_watchers){
        .world = world, .checker = checker, .changes = changes, .count = count, .compact = compact};
    for (unsigned i = 0; i < count; i++) {
        struct sim_watcher *watcher = &watchers->watchers[i];
        watcher->all = watchers;
        watcher->list = (struct sim_listing){.caller = &watcher->caller, .checker = checker, .changes = changes};
        sim_caller_init(&watcher->caller, world, network, process + i, endpoints, endpoint_count, watcher_step);
        draw_new_watch(watcher);
    }
}

void sim_watchers_free(struct sim_watchers *watchers)
{
    for (unsigned i = 0; i < watchers->count; i++) {
        sim_caller_free(&watchers->watchers[i].caller);
        sim_listing_free(&watchers->watchers[i].list);
        arena_free(&watchers->watchers[i].arena);
    }
}

void sim_watchers_run(struct sim_watchers *watchers)
{
    watchers->active = true;
    for (unsigned i = 0; i < watchers->count; i++) sim_caller_schedule(&watchers->watchers[i].caller, 0);
}

void sim_watchers_quiet(struct sim_watchers *watchers)
{
    watchers->active = false;
    for (unsigned i = 0; i < watchers->count; i++) {
        struct sim_watcher *watcher = &watchers->watchers[i];
        if (watcher->paused) client_pause(watcher->caller.client, false);
        watcher->paused = false;
    }
}

void sim_watchers_end(struct sim_watchers *watchers)
{
    for (unsigned i = 0; i < watchers->count; i++) {
        sim_world_cancel(watchers->world, &watchers->watchers[i].caller.plan);
        stop_watching(&watchers->watchers[i]);
    }
}

bool sim_watchers_are_current(const struct sim_watchers *watchers)
{
    for (unsigned i = 0; i < watchers->count; i++) {
        const struct sim_watcher *watcher = &watchers->watchers[i];
        uint32_t at = watcher->at;
        if (watcher->stream == NULL || !watcher->created || wanted_from(watcher, &at) != NULL) return false;
    }
    return true;
}
