/*
 * etcdctl_make_mirror.c - `etcdctl make-mirror`: copies keys to another cluster, and then each of their changes.
 *
 * This command behaves like etcdctl's, and unlike `coracle mirror` (backup/mirror): it can rewrite a prefix, doesn't
 * record its progress in the destination, and doesn't detect other writers. The two commands share only the code that
 * batches writes. The writes are idempotent, so a transaction whose outcome is unknown is retried.
 */
#include "cli/call.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "backup/mirror/batch.h"
#include "cli/cli.h"
#include "cli/keys/watch.h"
#include "client/blocking/key_pages.h"
#include "store/store_request.h"

#define ATTEMPTS_MAX 5u
#define REPORT_INTERVAL (30 * TIME_NS_PER_S)

static struct {
    const char *prefix, *their_prefix, *user, *password;
    struct remote_tls tls;
    bool no_prefix, plain;
    uint64_t revision, operations_max;
} given = {.prefix = "", .plain = true, .operations_max = 128};

struct ctl_mirror {
    struct call_run *run;
    struct session *destination;
    struct watch_position written; /* of the last transaction in the destination */
    struct buffer key, end;        /* the bounds of the key range to mirror */
    struct buffer their_key;
    struct mirror_batch batch;
    int64_t revision; /* the source revision of the changes in the batch */
    uint64_t total;
    time_ns next_report;
};

/* Exits the process if the destination has been restored since the last transaction. It may then lack keys that were
   copied, and that no later change would bring back. */
static void make_mirror_check_destination(struct ctl_mirror *mirror, const Etcdserverpb__ResponseHeader *header)
{
    char reason[ERROR_TEXT_BYTES];
    if (!watch_position_is_continued(&mirror->written, header, reason)) {
        exit(cli_fail(CTL_FAILED,
                      "the destination was restored or replaced: %s; run make-mirror again to copy all keys", reason));
    }
    watch_position_advance(&mirror->written, header);
}

static enum error make_mirror_send_txn(struct ctl_mirror *mirror, const Etcdserverpb__TxnRequest *request)
{
    for (unsigned attempt = 1;; attempt++) {
        const Etcdserverpb__TxnResponse *response = session_call(mirror->destination, ETCD_TXN, &request->base, 0);
        if (response != NULL) {
            make_mirror_check_destination(mirror, response->header);
            return ERR_OK;
        }
        enum error error = session_error(mirror->destination);
        bool may_retry = error_may_retry(error) || error == ERR_TIMEOUT || error == ERR_LEADER_CHANGED;
        if (!may_retry || attempt == ATTEMPTS_MAX) return error;
    }
}

/* Writes `count` of the batched operations, starting at `first`, in one transaction. If that is too large for the
   destination, writes each half separately. Exits the process on failure. */
static void write_operations(struct ctl_mirror *mirror, size_t first, size_t count)
{
    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    request.success = mirror->batch.operations + first;
    request.n_success = count;
    enum error error = make_mirror_send_txn(mirror, &request);
    if ((error == ERR_TOO_LARGE || error == ERR_KEY_TOO_LARGE) && count > 1) {
        write_operations(mirror, first, count / 2);
        write_operations(mirror, first + count / 2, count - count / 2);
        return;
    }

    /* If a single put is too large, retry it with a condition that is always true. Coracle accepts its largest values
       only in a conditional write (docs/reference/etcd.md). */
    Etcdserverpb__Compare always = ETCDSERVERPB__COMPARE__INIT, *conditions[] = {&always};
    if (error == ERR_TOO_LARGE) {
        always.key = proto_binary(mirror_batch_key(&mirror->batch, first));
        always.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER;
        always.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
        always.version = -1;
        request.compare = conditions;
        request.n_compare = 1;
        error = make_mirror_send_txn(mirror, &request);
    }

    if (error == ERR_TOO_LARGE || error == ERR_KEY_TOO_LARGE) {
        struct buffer text = {0};
        mirror_batch_explain_too_large(&mirror->batch, first, &text);
        cli_fail(CTL_FAILED, "%.*s", (int)text.size, (const char *)text.data);
        buffer_free(&text);
        exit(CTL_FAILED);
    }
    if (error != ERR_OK) exit(cli_fail(CTL_FAILED, "the destination: %s", session_error_text(mirror->destination)));
}

static void make_mirror_flush(struct ctl_mirror *mirror)
{
    if (mirror->batch.count > 0) write_operations(mirror, 0, mirror->batch.count);
    mirror->total += mirror->batch.count;
    mirror_batch_clear(&mirror->batch);
}

/* Adds one change to the batch for the destination. The changes of one source revision are written as one transaction,
   unless they are too many or too large for one. */
static void make_mirror_copy_change(struct ctl_mirror *mirror, const Mvccpb__KeyValue *kv, bool is_put,
                                    int64_t revision)
{
    struct mirror_batch *batch = &mirror->batch;
    bool is_full =
        batch->count == given.operations_max || batch->bytes + kv->key.len + kv->value.len > MIRROR_BATCH_BYTES_MAX;
    if (revision != mirror->revision || is_full) make_mirror_flush(mirror);
    mirror->revision = revision;

    size_t prefix_bytes = strlen(given.prefix);
    buffer_set(&mirror->their_key, bytes_of_string(given.their_prefix));
    buffer_append(&mirror->their_key, kv->key.data + prefix_bytes, kv->key.len - prefix_bytes);
    mirror_batch_set(batch, batch->count, buffer_bytes(&mirror->their_key), is_put ? &kv->value : NULL);
}

/* Copies all keys at one revision, and returns that revision. Returns 0 after printing the reason of a failure. */
static int64_t make_mirror_copy_all(struct ctl_mirror *mirror)
{
    struct key_pages pages = key_pages_of(mirror->run->session, bytes_of_string(given.prefix), 0);
    for (const Mvccpb__KeyValue *kv; (kv = key_pages_peek(&pages)) != NULL; key_pages_advance(&pages)) {
        make_mirror_copy_change(mirror, kv, true, pages.revision);
    }
    key_pages_free(&pages);
    if (pages.failed) {
        call_fail(mirror->run);
        return 0;
    }
    make_mirror_flush(mirror);
    return pages.revision;
}

static int make_mirror_copy_events(void *user, const Etcdserverpb__WatchResponse *response)
{
    struct ctl_mirror *mirror = user;
    for (size_t i = 0; i < response->n_events; i++) {
        const Mvccpb__Event *event = response->events[i];
        make_mirror_copy_change(mirror, event->kv, event->type == MVCCPB__EVENT__EVENT_TYPE__PUT,
                                event->kv->mod_revision);
    }
    make_mirror_flush(mirror);
    return CLI_OK;
}

/* Prints the number of written keys every REPORT_INTERVAL. */
static time_ns make_mirror_report(void *user)
{
    struct ctl_mirror *mirror = user;
    time_ns now = session_now(mirror->run->session);
    if (mirror->next_report == 0) mirror->next_report = now + REPORT_INTERVAL;
    if (now >= mirror->next_report) {
        printf("%" PRIu64 "\n", mirror->total);
        fflush(stdout);
        mirror->next_report += REPORT_INTERVAL;
    }
    return mirror->next_report;
}

/* To etcdctl, these flags are the same whether they are empty or absent. */
static void make_mirror_drop_empty_flags(void)
{
    const char **flags[] = {&given.their_prefix, &given.password, &given.tls.ca_file, &given.tls.certificate,
                            &given.tls.key};
    for (size_t i = 0; i < ARRAY_COUNT(flags); i++) {
        if (*flags[i] != NULL && **flags[i] == '\0') *flags[i] = NULL;
    }
}

static int ctl_make_mirror(struct call_run *run)
{
    make_mirror_drop_empty_flags();
    struct ctl_mirror mirror = {.run = run};
    struct remote_options there = {.endpoints = run->arguments[0],
                                   .timeout_ms = run->remote.timeout_ms,
                                   .tls = given.tls,
                                   .secured = !given.plain};
    there.tls.allows_weak_keys = true;
    if (given.no_prefix && given.their_prefix != NULL) {
        return cli_fail(CTL_BAD_ARGUMENTS, "--dest-prefix and --no-dest-prefix are mutually exclusive");
    }
    if (given.their_prefix == NULL) given.their_prefix = given.no_prefix ? "" : given.prefix;
    there.credentials.from[CREDENTIALS_ETCDCTL].user = given.user;
    there.credentials.from[CREDENTIALS_ETCDCTL].password = given.password;
    there.credentials.etcdctl_prompt = "Destination Password: ";
    mirror.destination = remote_connect(&there, false);
    if (mirror.destination == NULL || !call_connect(run, false)) return CTL_BAD_ARGUMENTS;
    session_set_background_work(run->session, make_mirror_report, &mirror);

    struct resumable_watch watch = {.session = run->session,
                                    .create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT,
                                    .print = make_mirror_copy_events,
                                    .user = &mirror};
    buffer_append(&mirror.key, given.prefix, given.prefix[0] != '\0' ? strlen(given.prefix) : 1);
    range_append_prefix_end(bytes_of_string(given.prefix), &mirror.end);
    watch.create.key = proto_binary(buffer_bytes(&mirror.key));
    watch.create.range_end = proto_binary(buffer_bytes(&mirror.end));
    watch.create.start_revision =
        (int64_t)given.revision > 1 ? (int64_t)given.revision : make_mirror_copy_all(&mirror) + 1;
    if (watch.create.start_revision > 1) watch_follow(&watch);
    session_free(mirror.destination);
    mirror_batch_free(&mirror.batch);
    buffer_free(&mirror.their_key);
    buffer_free(&mirror.key);
    buffer_free(&mirror.end);
    return CTL_FAILED; /* the command returns only after a failure */
}

static const struct option_row mirror_rows[] = {
    OPT_TEXT("prefix", &given.prefix, "PREFIX", "Copy only keys that begin with PREFIX."),
    OPT_TEXT("dest-prefix", &given.their_prefix, "PREFIX",
             "Replace --prefix with this prefix in the destination. By default, keys keep their names."),
    OPT_SWITCH("no-dest-prefix", &given.no_prefix, "Remove --prefix from the keys in the destination."),
    OPT_NUMBER("rev", &given.revision, "REVISION",
               "Copy only changes, from this revision on. 0 means to copy all keys first.", .is_signed = true,
               .high = INT64_MAX - 1),
    OPT_NUMBER("max-txn-ops", &given.operations_max, "N",
               "The maximum number of operations per transaction in the destination.", .low = 1, .high = 65535),
    OPT_TEXT("dest-cacert", &given.tls.ca_file, "PATH", "As --cacert, for the destination."),
    OPT_TEXT("dest-cert", &given.tls.certificate, "PATH", "As --cert, for the destination."),
    OPT_TEXT("dest-key", &given.tls.key, "PATH", "As --key, for the destination."),
    OPT_SWITCH("dest-insecure-transport", &given.plain, "As --insecure-transport, for the destination."),
    OPT_TEXT("dest-user", &given.user, "NAME[:PASSWORD]", "As --user, for the destination."),
    OPT_TEXT("dest-password", &given.password, "PASSWORD", "The password of --dest-user.", .is_secret = true),
};

const struct call ctl_mirror_calls[] = {
    {.usage = "make-mirror HOST:PORT",
     .summary = "copy keys to another cluster, and then each of their changes",
     .run = ctl_make_mirror,
     .ctl_flags = CALL_FLAGS(mirror_rows)},
    {0},
};
