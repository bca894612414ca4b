/*
 * etcdctl_mirror.c - `etcdctl make-mirror`: copies keys to another cluster, and then each of their changes.
 *
 * The same value can be written twice without harm, so a transaction whose outcome is unknown is sent again.
 */
#include "cli/calls/call.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cli/calls/watch_stream.h"
#include "cli/cli.h"
#include "store/store_request.h"

#define PAGE_KEYS 1000u
#define ATTEMPTS_MAX 5u
/* Limits the keys and values in one transaction; a larger pair gets its own. An etcd accepts requests of 1.5 MiB. */
#define TXN_BYTES_MAX (1024u * 1024)
#define REPORT_INTERVAL (30 * TIME_NS_PER_S)

static struct {
    const char *prefix, *their_prefix, *user, *password;
    struct remote_tls tls;
    bool no_prefix, plain;
    uint64_t revision, operations_max;
} given = {.prefix = "", .plain = true, .operations_max = 128};

struct mirror {
    struct call_run *run;
    struct session *destination;
    struct buffer key, end; /* of the range */
    /* Operations that aren't written to the destination yet. All of them are in the arena. */
    Etcdserverpb__RequestOp **operations;
    size_t operation_count, operation_bytes;
    struct arena arena;
    int64_t revision; /* the revision of the operations */
    uint64_t total;
    time_ns next_report;
};

static void flush(struct mirror *mirror)
{
    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    request.success = mirror->operations;
    request.n_success = mirror->operation_count;
    bool done = mirror->operation_count == 0;
    for (unsigned i = 0; i < ATTEMPTS_MAX && !done; i++) {
        done = session_ask(mirror->destination, ETCD_TXN, &request.base, 0) != NULL;
        enum error error = session_error(mirror->destination);
        if (!done && !error_may_retry(error) && error != ERR_TIMEOUT && error != ERR_LEADER_CHANGED) break;
    }
    if (!done) exit(cli_fail(CTL_FAILED, "the destination: %s", session_error_text(mirror->destination)));
    mirror->total += mirror->operation_count;
    mirror->operation_count = mirror->operation_bytes = 0;
    arena_reset(&mirror->arena);
}

/* Returns the key for the destination, with the other prefix. */
static ProtobufCBinaryData their_key(struct mirror *mirror, ProtobufCBinaryData key)
{
    size_t kept = key.len - strlen(given.prefix), before = strlen(given.their_prefix);
    ProtobufCBinaryData changed = {.len = before + kept, .data = arena_alloc(&mirror->arena, before + kept + 1)};
    memcpy(changed.data, given.their_prefix, before);
    memcpy(changed.data + before, key.data + strlen(given.prefix), kept);
    return changed;
}

/* Copies one change. Each revision is one transaction in the destination too, unless it is too large for one. */
static void copy(struct mirror *mirror, const Mvccpb__KeyValue *kv, bool is_put, int64_t revision)
{
    size_t bytes = kv->key.len + kv->value.len;
    bool is_full = mirror->operation_count == given.operations_max || mirror->operation_bytes + bytes > TXN_BYTES_MAX;
    if (revision != mirror->revision || is_full) flush(mirror);
    mirror->revision = revision;
    mirror->operation_bytes += bytes;
    if (mirror->operation_count == 0) {
        mirror->operations = arena_alloc(&mirror->arena, given.operations_max * sizeof *mirror->operations);
    }
    Etcdserverpb__RequestOp *operation = arena_alloc(&mirror->arena, sizeof *operation);
    etcdserverpb__request_op__init(operation);
    if (is_put) {
        Etcdserverpb__PutRequest *put = arena_alloc(&mirror->arena, sizeof *put);
        etcdserverpb__put_request__init(put);
        put->key = their_key(mirror, kv->key);
        put->value = kv->value;
        put->value.data = arena_alloc(&mirror->arena, kv->value.len + 1);
        if (kv->value.len > 0) memcpy(put->value.data, kv->value.data, kv->value.len);
        operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        operation->request_put = put;
    } else {
        Etcdserverpb__DeleteRangeRequest *delete = arena_alloc(&mirror->arena, sizeof *delete);
        etcdserverpb__delete_range_request__init(delete);
        delete->key = their_key(mirror, kv->key);
        operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        operation->request_delete_range = delete;
    }
    mirror->operations[mirror->operation_count++] = operation;
}

/* Copies all keys at one revision, and returns that revision. Returns 0 after printing the reason of a failure. */
static int64_t copy_all(struct mirror *mirror)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.limit = PAGE_KEYS;
    request.range_end = client_binary(buffer_bytes(&mirror->end));
    struct buffer next = {0};
    buffer_append(&next, mirror->key.data, mirror->key.size);
    for (bool more = true; more;) {
        request.key = client_binary(buffer_bytes(&next));
        const Etcdserverpb__RangeResponse *page = call_ask(mirror->run, ETCD_RANGE, &request.base);
        if (page == NULL) return 0;
        if (request.revision == 0) request.revision = page->header->revision;
        for (size_t i = 0; i < page->n_kvs; i++) copy(mirror, page->kvs[i], true, request.revision);
        more = page->more && page->n_kvs > 0;
        if (!more) break;
        ProtobufCBinaryData last = page->kvs[page->n_kvs - 1]->key;
        buffer_clear(&next);
        buffer_append(&next, last.data, last.len);
        buffer_append_byte(&next, '\0');
    }
    flush(mirror);
    buffer_free(&next);
    return request.revision;
}

static int copy_events(void *user, const Etcdserverpb__WatchResponse *response)
{
    struct mirror *mirror = user;
    for (size_t i = 0; i < response->n_events; i++) {
        const Mvccpb__Event *event = response->events[i];
        copy(mirror, event->kv, event->type == MVCCPB__EVENT__EVENT_TYPE__PUT, event->kv->mod_revision);
    }
    flush(mirror);
    return CLI_OK;
}

/* Prints the number of written keys every REPORT_INTERVAL. */
static time_ns report(void *user)
{
    struct mirror *mirror = user;
    time_ns now = session_now(mirror->run->session);
    if (mirror->next_report == 0) mirror->next_report = now + REPORT_INTERVAL;
    if (now >= mirror->next_report) {
        printf("%" PRIu64 "\n", mirror->total);
        fflush(stdout);
        mirror->next_report += REPORT_INTERVAL;
    }
    return mirror->next_report;
}

static int make_mirror(struct call_run *run)
{
    struct mirror mirror = {.run = run};
    struct remote_options there = {.endpoints = run->arguments[0],
                                   .timeout_ms = run->remote.timeout_ms,
                                   .tls = given.tls,
                                   .secured = !given.plain};
    if (given.no_prefix && given.their_prefix != NULL) {
        return cli_fail(CTL_BAD_ARGUMENTS, "give only one of --dest-prefix and --no-dest-prefix");
    }
    if (given.their_prefix == NULL) given.their_prefix = given.no_prefix ? "" : given.prefix;
    there.credentials.from[CREDENTIALS_ETCDCTL].user = given.user;
    there.credentials.from[CREDENTIALS_ETCDCTL].password = given.password;
    mirror.destination = remote_connect(&there, false);
    if (mirror.destination == NULL || !call_begin(run, false)) return CTL_BAD_ARGUMENTS;
    session_set_background_work(run->session, report, &mirror);

    struct watch watch = {.session = run->session,
                          .create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT,
                          .print = copy_events,
                          .user = &mirror};
    buffer_append(&mirror.key, given.prefix, given.prefix[0] != '\0' ? strlen(given.prefix) : 1);
    range_append_prefix_end(bytes_of_string(given.prefix), &mirror.end);
    watch.create.key = client_binary(buffer_bytes(&mirror.key));
    watch.create.range_end = client_binary(buffer_bytes(&mirror.end));
    watch.create.start_revision = given.revision > 1 ? (int64_t)given.revision : copy_all(&mirror) + 1;
    if (watch.create.start_revision > 1) watch_follow(&watch);
    session_free(mirror.destination);
    arena_free(&mirror.arena);
    buffer_free(&mirror.key);
    buffer_free(&mirror.end);
    return CTL_FAILED; /* the command ends only by a failure */
}

static const struct option_row mirror_rows[] = {
    OPT_TEXT("prefix", &given.prefix, "PREFIX", "Copy only keys that begin with PREFIX."),
    OPT_TEXT("dest-prefix", &given.their_prefix, "PREFIX",
             "Replace --prefix by this one in the destination. By default, keys keep their names."),
    OPT_SWITCH("no-dest-prefix", &given.no_prefix, "Remove --prefix from the keys in the destination."),
    OPT_NUMBER("rev", &given.revision, "REVISION",
               "Copy only changes, from this revision on. 0 means to copy all keys first.", .high = INT64_MAX - 1),
    OPT_NUMBER("max-txn-ops", &given.operations_max, "N",
               "The most keys that one transaction writes to the destination.", .low = 1, .high = 65535),
    OPT_TEXT("dest-cacert", &given.tls.authorities, "PATH", "As --cacert, for the destination."),
    OPT_TEXT("dest-cert", &given.tls.certificate, "PATH", "As --cert, for the destination."),
    OPT_TEXT("dest-key", &given.tls.key, "PATH", "As --key, for the destination."),
    OPT_SWITCH("dest-insecure-transport", &given.plain, "As --insecure-transport, for the destination."),
    OPT_TEXT("dest-user", &given.user, "NAME[:PASSWORD]", "As --user, for the destination."),
    OPT_TEXT("dest-password", &given.password, "PASSWORD", "The password of --dest-user."),
};

const struct call ctl_mirror_calls[] = {
    {.usage = "make-mirror HOST:PORT",
     .summary = "copy keys to another cluster, and then each of their changes",
     .run = make_mirror,
     .ctl_flags = CALL_FLAGS(mirror_rows)},
    {0},
};
