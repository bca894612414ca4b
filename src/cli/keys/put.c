/* put.c - `coracle put`: sets a key, optionally with a lease of its own (--ttl). */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cli/call.h"
#include "cli/cli.h"
#include "cli/keys/key_condition.h"
#include "cli/keys/key_requests.h"
#include "codec/json.h"
#include "store/store_request.h"

#define TTL_MAX_S 9000000000u /* etcd's limit */
/* The size limit of a value that is read from a file or stdin. No server can be configured to accept a larger value. */
#define VALUE_BYTES_MAX (64u * 1024 * 1024)

static struct put_options put_options;
static const char *file, *if_revision;
static uint64_t ttl_s;

/* Reads the value from the arguments, a file or stdin. In the last two cases, `value` points into `content`. On a read
   error, prints it and returns false. */
static bool read_put_value(struct call_run *run, struct buffer *content, struct bytes *value)
{
    *value = bytes_of(NULL, 0);
    if (run->argument_count > 1) {
        if (file != NULL) call_reject(run, CTL_BAD_ARGUMENTS, "specify the value either as an argument or with --file");
        *value = bytes_of_string(run->arguments[1]);
        return true;
    }
    if (file == NULL && put_options.ignore_value) return true;
    if (file == NULL && !run->as_etcdctl && isatty(STDIN_FILENO)) fputs("Type the value, then press Ctrl-D.\n", stderr);
    const char *path = file != NULL ? file : "-";
    if (!cli_read_file(path, VALUE_BYTES_MAX, content)) {
        run->exit_code = run->as_etcdctl ? CTL_BAD_ARGUMENTS : CLI_FAILED;
        return false;
    }
    *value = content->size > 0 ? buffer_bytes(content) : bytes_of("", 0);
    /* A pipe is also empty if the program before it has failed. */
    if (value->size == 0 && strcmp(path, "-") == 0) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "the value is missing; pass it as an argument or on stdin. For an empty value, pass \"\"");
    }
    return true;
}

/* Grants a lease of `ttl_s` seconds, and puts the key with it. Returns the same as key_condition_request_text. */
static const Etcdserverpb__PutResponse *put_with_lease(struct call_run *run, struct key_condition *condition,
                                                       Etcdserverpb__PutRequest *request)
{
    if (!call_connect(run, false)) return NULL;
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    grant.ttl = (int64_t)ttl_s;
    const Etcdserverpb__LeaseGrantResponse *lease = session_call(run->session, ETCD_LEASE_GRANT, &grant.base, 0);
    if (lease == NULL) {
        run->exit_code = remote_fail(run->session, "can't grant a lease");
        return NULL;
    }
    request->lease = lease->id;
    const Etcdserverpb__PutResponse *response = key_condition_request_text(run, condition, ETCD_PUT, &request->base);
    /* If the put failed, revoke the new lease, but only if the put was definitely rejected. After a failure with an
       unknown outcome the key might exist, and revoking the lease would delete it. */
    if (call_was_rejected(run) || run->exit_code == CLI_CONFLICT) {
        Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
        revoke.id = request->lease;
        session_call(run->session, ETCD_LEASE_REVOKE, &revoke.base, 0);
    }
    return response;
}

static int run_put(struct call_run *run)
{
    struct buffer content = {0}, out = {0};
    struct bytes value;
    Etcdserverpb__PutRequest *request = NULL;
    struct key_style style = call_key_style(run);
    range_check_ctl_key(run, &(struct range_options){0});
    if (run->as_etcdctl) put_drop_zero_lease(&put_options);
    if (!read_put_value(run, &content, &value)) return run->exit_code;
    if (ttl_s > 0 && (put_options.lease != NULL || put_options.ignore_lease))
        call_reject(run, CTL_BAD_ARGUMENTS, "--ttl, --lease and --ignore-lease are mutually exclusive");
    struct key_condition given, *condition = if_revision != NULL ? &given : NULL;
    if (condition != NULL) given = key_condition_parse(run, if_revision);
    if (condition != NULL && given.expected == 0 && (put_options.ignore_value || put_options.ignore_lease))
        call_reject(run, CTL_BAD_ARGUMENTS, "--if-revision=0 creates the key, so there is no value or lease to keep");
    if (run->problem.size == 0)
        request = put_request(&put_options, run->arguments[0], value, &run->arena, &run->problem);
    const Etcdserverpb__PutResponse *response =
        ttl_s > 0 ? put_with_lease(run, condition, request)
                  : key_condition_request_text(run, condition, ETCD_PUT, (ProtobufCMessage *)request);
    buffer_free(&content);
    if (response == NULL) return run->exit_code;
    if (style.json) {
        json_append_format(&out, "{'revision':%" PRId64 "}\n", response->header->revision);
        if (response->prev_kv != NULL) key_print(&style, response->prev_kv, &out);
    } else {
        key_print_put(&style, response, &out);
    }
    cli_print_and_free(&out);
    return run->exit_code;
}

static const struct option_row put_flags[] = {PUT_ROWS(&put_options)};

static const struct option_row own_put_flags[] = {
    OPT_TEXT("file", &file, "PATH", "Read the value from a file, which may be binary; \"-\" is stdin."),
    OPT_DURATION("ttl", &ttl_s, "SECONDS", "Delete the key after this time, unless it is put again. 0 means never.",
                 .unit = DURATION_S, .high = TTL_MAX_S),
    KEY_CONDITION_ROW(&if_revision),
};

const struct call put_calls[] = {
    {.usage = "put KEY [VALUE]",
     .summary = "set a key",
     .description =
         "Sets a key. Without VALUE, the value is read from stdin. \"ok\" means that the write is durable on\n"
         "a majority of the members.\n",
     .examples = "  coracle put message hello\n"
                 "  coracle put config/app --file=app.json\n"
                 "  date | coracle put now\n"
                 "  coracle put session/4711 alice --ttl=5m\n"
                 "  coracle put owner alice --if-revision=0\n"
                 "  coracle put session/4711 alice --lease=694d7c3a1f2b4e05\n"
                 "  coracle put -- --odd-key value\n",
     .flags = CALL_FLAGS(put_flags),
     .own_flags = CALL_FLAGS(own_put_flags),
     .own_json = true,
     .run = run_put},
    {0},
};
