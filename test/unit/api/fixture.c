#include "fixture.h"

#include <stdlib.h>

#include "../commands.h"
#include "api/etcd/kv_codec.h"
#include "api/etcd/queue_index.h"
#include "api/etcd/watch_service.h"
#include "base/check.h"
#include "base/mem.h"

#define ELECTION_TIMEOUT TIME_NS_PER_S

/* ---- the log ---- */

static void step(struct fixture *fixture, struct replog_event event)
{
    event.now = 10 * ELECTION_TIMEOUT;
    replog_step(fixture->replog, &event, &fixture->effects);
}

/* Runs loop iterations until nothing more needs to be written. */
void fixture_end_iteration(struct fixture *fixture)
{
    struct raft_effects *effects = &fixture->effects.raft;
    uint64_t save, write;
    do {
        step(fixture, (struct replog_event){.type = REPLOG_FLUSH});
        save = effects->save.number;
        write = effects->write.entry_count > 0 ? effects->write.number : 0;
        replog_effects_clear(&fixture->effects);
        if (save != 0)
            step(fixture, (struct replog_event){REPLOG_RAFT, .raft = {RAFT_STATE_SAVED, .number = save},
                                                .saved_incarnation = 1});
        if (write != 0) step(fixture, (struct replog_event){REPLOG_RAFT, .raft = {RAFT_LOG_WRITTEN, .number = write}});
    } while (save != 0 || write != 0);
}

static void open_log(struct fixture *fixture)
{
    member_id self = name_hash("node-1");
    struct kv_config kv_config = {.content_scrub = CONTENT_SCRUB_LIMITS_DEFAULT};
    struct configuration members = {.count = 1, .items[0].peer_urls = member_urls_of("10.0.0.1", 6666)};
    configured_member_set_name(&members.items[0], "node-1");
    struct replog_config config = {
        .raft = {.self = self,
                 .members = &members,
                 .election_timeout = ELECTION_TIMEOUT,
                 .heartbeat_interval = ELECTION_TIMEOUT / 10,
                 .append_bytes_max = 1 << 20,
                 .inflight_bytes_max = 1 << 20,
                 .write_bytes_max = 4 << 20,
                 .unapplied_bytes_max = 64 << 20},
        .incarnation = 1,
        .snapshot_log_bytes_min = UINT64_MAX / 2,
        .apply_work_max = UINT64_MAX,
        .memory_budget = KV_HISTORY_BYTES_BUDGET,
        .requests_max = REPLOG_REQUESTS_LIMIT,
        .request_timeout = ELECTION_TIMEOUT,
        .learners_max = 1,
    };
    fixture->kv = kv_new(&kv_config, &logger_none);
    fixture->replog = replog_new(&config, &kv_machine, fixture->kv, &logger_none);
    replog_set_machine_number(fixture->replog, KV_HISTORY_BYTES_BUDGET);
    replog_boot(fixture->replog, &(struct raft_boot){.term = 2});
    step(fixture, (struct replog_event){.type = REPLOG_TICK});
    fixture_end_iteration(fixture);
    CHECK(replog_current(fixture->replog)->leader == self);
}

struct kv_result fixture_apply(struct fixture *fixture, struct entry *entry)
{
    if (entry_type_of(entry) == ENTRY_COMMAND) {
        struct arena arena = {.chunks = NULL};
        struct command command;
        command_decode(entry, &arena, &command);
        arena_free(&arena);
        fixture->proposed = command.kind;
    }
    bool fails = fixture->failing == 0 || fixture->failing == fixture->proposed;
    if (fixture->error != ERR_OK && fails) return (struct kv_result){.error = fixture->error};
    uint64_t request = ++fixture->requests;
    step(fixture,
         (struct replog_event){REPLOG_PROPOSE, .request = {.id = request, .proposal.entry = entry_ref(entry)}});
    fixture_end_iteration(fixture);
    kv_drain_results(fixture->kv, &fixture->results);
    CHECK(fixture->results.count == 1 && fixture->results.items[0].request == request);
    return fixture->results.items[0];
}

struct kv_outcome *fixture_take_outcome(struct fixture *fixture)
{
    if (fixture->results.count == 0) return NULL;
    struct kv_outcome *outcome = fixture->results.items[0].outcome;
    fixture->results.items[0].outcome = NULL;
    return outcome;
}

/* ---- the store ---- */

struct store *fixture_store(const struct fixture *fixture)
{
    return (struct store *)kv_store(fixture->kv);
}

void fixture_put(struct fixture *fixture, struct bytes key, struct bytes value)
{
    struct store *store = fixture_store(fixture);
    store_begin(store);
    store_put(store, key, value, 0, NULL);
    store_end(store);
}

void fixture_raise_alarm(struct fixture *fixture, struct alarm alarm)
{
    struct entry *entry = command_alarm(alarm.member, alarm.type, true);
    CHECK(fixture_apply(fixture, entry).count == 1);
    entry_unref(entry);
}

bool fixture_has_view(const struct fixture *fixture)
{
    /* The first handle is free again if nothing is pinned. */
    struct store *store = fixture_store(fixture);
    uint32_t pin = store_pin(store, store_current_revision(store));
    store_unpin(store, pin);
    return pin != 0;
}

void fixture_lose_views(struct fixture *fixture)
{
    struct store *store = fixture_store(fixture);
    size_t size = KV_VIEW_BYTES_MAX + 1;
    uint8_t *value = mem_alloc_zero(size);
    fixture_put(fixture, bytes_of_string("large"), bytes_of(value, size));
    mem_free(value);
    store_begin(store);
    store_delete(store, bytes_of_string("large"), NULL);
    store_end(store);
    store_compact(store, store_current_revision(store));
    while (store_compact_step(store, SIZE_MAX)) continue;
}

/* ---- the client ---- */

static void refresh_host(void *user)
{
    ((struct fixture *)user)->refreshed++;
}

static void refresh_log(void *user)
{
    struct fixture *fixture = user;
    if (fixture->shows_log) fixture->host.log = replog_status(fixture->replog);
}

void fixture_open(struct fixture *fixture)
{
    *fixture = (struct fixture){0};
    open_log(fixture);
    static const struct member_config member_config = {.rpc_timeout = TIME_NS_PER_S};
    fixture->host = (struct api_host){
        .member_config = &member_config,
        .version = "1.2.3",
        .node_id = "node-1",
        .value_bytes_max = API_VALUE_BYTES_MAX_DEFAULT,
        .txn_ops_max = ETCD_TXN_OPS_MAX_DEFAULT,
    };
    fixture->host.log = replog_status(fixture->replog);
    fixture->host.log.members = &fixture->members;
    fixture->api = (struct api){
        .kv = fixture->kv,
        .replog = fixture->replog,
        .caught_up = true,
        .host = &fixture->host,
        .refresh_host = refresh_host,
        .refresh_member = refresh_host,
        .refresh_log = refresh_log,
        .user = fixture,
    };
    client_memory_set_limit(&fixture->api.memory, (struct client_memory_limit){.configured_bytes = 1u << 30});
    fixture->parser = http1_parser_new(api_body_bytes_max(API_VALUE_BYTES_MAX_DEFAULT));
}

void fixture_close(struct fixture *fixture)
{
    http1_parser_free(fixture->parser);
    api_call_free(&fixture->call);
    buffer_free(&fixture->out);
    fixture->api.kv = fixture->kv; /* a test may have set it to NULL */
    etcd_watch_pump_free(&fixture->api);
    queue_indexes_free(&fixture->api);
    replog_free(fixture->replog);
    kv_results_free(&fixture->results);
    kv_free(fixture->kv);
    replog_effects_free(&fixture->effects);
}

/* Completes the request that the call waits for, and returns what the call waits for next. */
static enum api_wait complete_wait(struct fixture *fixture, enum api_wait wait)
{
    struct kv_result result = {.error = fixture->error};
    if (wait == API_SNAPSHOT && fixture->error == ERR_OK) {
        result.index = 9;
        result.revision = 7;
    }
    struct awaited_request awaited_request = api_take_awaited_request(&fixture->call.awaited_request, wait);
    if (wait == API_PROPOSE) result = fixture_apply(fixture, awaited_request.propose.command);
    api_drop_awaited_request(&awaited_request);
    return api_finish(&fixture->call, &result, &fixture->out);
}

static void take_newline(struct buffer *complete_wait)
{
    buffer_append_byte(complete_wait, 0);
    const char *text = (const char *)complete_wait->data;
    complete_wait->size--;
    if (strstr(text, "\r\nContent-Type: application/json\r\n") == NULL) return;
    if (strcmp(strstr(text, "\r\n\r\n"), "\r\n\r\n") == 0) return; /* the response to a HEAD */
    CHECK(complete_wait->data[--complete_wait->size] == '\n');
}

const char *fixture_send(struct fixture *fixture, struct bytes request_bytes)
{
    http1_parser_feed(fixture->parser, request_bytes);
    struct http1_request request;
    CHECK(http1_parser_next(fixture->parser, &request) == ERR_OK);
    bool is_rest = request.path.size < 3 || memcmp(request.path.data, "/v3", 3) != 0;
    buffer_clear(&fixture->out);
    fixture->proposed = 0;
    fixture->wait = api_begin(&fixture->api, &fixture->call, &request, &fixture->out);
    CHECK(http1_parser_next(fixture->parser, &request) == ERR_NOT_READY); /* invalidates the request's views */
    if (fixture->wait == API_DONE) {
        CHECK(fixture->out.size > 0 && fixture->call.awaited_request.propose.command == NULL);
    } else {
        CHECK(fixture->out.size == 0);
        for (enum api_wait wait = fixture->wait; wait != API_DONE && wait != API_STREAM;)
            wait = complete_wait(fixture, wait);
    }
    if (is_rest) take_newline(&fixture->out);
    buffer_append_byte(&fixture->out, 0);
    return (const char *)fixture->out.data;
}

void fixture_change_users(struct fixture *fixture, const struct users_change *change)
{
    CHECK(users_change(kv_users(fixture->kv), change) == ERR_OK);
}

struct caller fixture_enable_auth(struct fixture *fixture)
{
    struct bytes root = bytes_of_string("root"), ann = bytes_of_string("ann"), all = bytes_of_string("all");
    struct bytes hash = bytes_of_string("hash"), zero = bytes_of("\0", 1);
    struct permission permission = {.type = PERMISSION_READ_WRITE, .key = zero, .range_end = zero};
    const struct users_change changes[] = {
        {.kind = USER_ADD, .name = root, .secret = hash},
        {.kind = ROLE_ADD, .name = root},
        {.kind = USER_GRANT, .name = root, .role = root},
        {.kind = USER_ADD, .name = ann, .secret = hash},
        {.kind = ROLE_ADD, .name = all},
        {.kind = ROLE_GRANT, .name = all, .permission = permission},
        {.kind = USER_GRANT, .name = ann, .role = all},
        {.kind = USERS_ENABLE},
    };
    for (size_t i = 0; i < ARRAY_COUNT(changes); i++) fixture_change_users(fixture, &changes[i]);
    return (struct caller){.user = users_find(kv_users(fixture->kv), ann)->id};
}

const char *fixture_request(struct fixture *fixture, const char *line, const char *body)
{
    struct buffer request = {0};
    buffer_append_format(&request, "%s HTTP/1.1\r\nHost: h\r\n", line);
    if (body != NULL) buffer_append_format(&request, "Content-Length: %zu\r\n", strlen(body));
    buffer_append_string(&request, "\r\n");
    if (body != NULL) buffer_append_string(&request, body);
    const char *complete_wait = fixture_send(fixture, buffer_bytes(&request));
    buffer_free(&request);
    return complete_wait;
}

const char *fixture_body(const struct fixture *fixture)
{
    const char *end = strstr((const char *)fixture->out.data, "\r\n\r\n");
    CHECK(end != NULL);
    return end + 4;
}

int fixture_status(const struct fixture *fixture)
{
    return atoi((const char *)fixture->out.data + strlen("HTTP/1.1 "));
}
