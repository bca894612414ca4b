/*
 * lease.c - `coracle lease grant`, `revoke`, `keepalive`, `ttl` and `list`.
 */
#include "cli/call.h"

#include <inttypes.h>
#include <stdio.h>

#include "cli/cli.h"
#include "cli/keys/key_requests.h"
#include "cli/terminal.h"

#define SECONDS_MAX 9000000000ull /* etcd's limit */
/* A lease is renewed this many times during its TTL. */
#define RENEWALS 3

static const char *wanted_id;
static bool with_keys, once;

/* Parses the first argument as a lease ID. Records a usage error if it is invalid. */
static int64_t parse_lease_argument(struct call_run *run)
{
    int64_t id = 0;
    if (!lease_id_read(run->arguments[0], &id)) {
        call_reject(run, CTL_BAD_ARGUMENTS, "invalid lease ID \"%s\"; use up to 16 hexadecimal digits",
                    run->arguments[0]);
    }
    return id;
}

/* ---- grant, revoke ---- */

static void fill_lease_grant(struct call_run *run, void *message)
{
    Etcdserverpb__LeaseGrantRequest *request = message;
    uint64_t ttl = 0;
    bool is_negative = run->as_etcdctl && run->arguments[0][0] == '-';
    bool is_number = run->as_etcdctl ? options_parse_number(run->arguments[0] + is_negative, &ttl)
                                     : duration_parse_or_number(run->arguments[0], DURATION_S, &ttl);
    if (is_negative) ttl = 0;
    /* When running as etcdctl, don't check the range: etcdctl accepts a TTL of 0, which etcd raises to its minimum. */
    if (!is_number || (!run->as_etcdctl && (ttl == 0 || ttl > SECONDS_MAX))) {
        call_reject(run, CTL_BAD_ARGUMENTS, "invalid TTL \"%s\"; use a number of seconds from 1 to %llu%s",
                    run->arguments[0], SECONDS_MAX, run->as_etcdctl ? "" : ", or a duration such as 5m");
    } else if (wanted_id != NULL && !lease_id_read(wanted_id, &request->id)) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "--id: invalid lease ID \"%s\"; use a nonzero number of up to 16 hexadecimal digits", wanted_id);
    }
    request->ttl = (int64_t)ttl;
}

static void print_lease_grant(struct call_run *run, const void *response, struct buffer *out)
{
    const Etcdserverpb__LeaseGrantResponse *lease = response;
    if (run->as_etcdctl) {
        buffer_append_format(out, "lease %016" PRIx64 " granted with TTL(%" PRId64 "s)\n", lease->id, lease->ttl);
    } else {
        buffer_append_format(out, "%016" PRIx64 "\n", lease->id);
    }
}

static void fill_lease_revoke(struct call_run *run, void *message)
{
    Etcdserverpb__LeaseRevokeRequest *request = message;
    request->id = parse_lease_argument(run);
}

static void print_lease_revoke(struct call_run *run, const void *response, struct buffer *out)
{
    (void)response;
    if (run->as_etcdctl) buffer_append_format(out, "lease %016" PRIx64 " ", parse_lease_argument(run));
    buffer_append_string(out, "revoked\n");
}

/* ---- ttl, list ---- */

static void fill_ttl(struct call_run *run, void *message)
{
    Etcdserverpb__LeaseTimeToLiveRequest *request = message;
    request->id = parse_lease_argument(run);
    request->keys = with_keys;
}

static void print_ttl_as_etcdctl(const Etcdserverpb__LeaseTimeToLiveResponse *lease, struct buffer *out)
{
    if (lease->grantedttl == 0 && lease->ttl == -1) {
        buffer_append_format(out, "lease %016" PRIx64 " already expired\n", lease->id);
        return;
    }
    buffer_append_format(out, "lease %016" PRIx64 " granted with TTL(%" PRId64 "s), remaining(%" PRId64 "s)", lease->id,
                         lease->grantedttl, lease->ttl);
    if (with_keys) buffer_append_string(out, ", attached keys([");
    for (size_t i = 0; i < lease->n_keys; i++) {
        if (i > 0) buffer_append_byte(out, ' ');
        buffer_append(out, lease->keys[i].data, lease->keys[i].len);
    }
    buffer_append_string(out, with_keys ? "])\n" : "\n");
}

static void print_ttl(struct call_run *run, const void *response, struct buffer *out)
{
    const Etcdserverpb__LeaseTimeToLiveResponse *lease = response;
    if (run->as_etcdctl) {
        print_ttl_as_etcdctl(lease, out);
    } else if (lease->grantedttl == 0) {
        run->exit_code = remote_fail_with(run->session, ERR_LEASE_NOT_FOUND, NULL);
    } else {
        buffer_append_format(out, "%" PRId64 " of %" PRId64 " s\n", lease->ttl, lease->grantedttl);
        for (size_t i = 0; i < lease->n_keys; i++) {
            terminal_append_name(out, proto_bytes(lease->keys[i]));
            buffer_append_byte(out, '\n');
        }
    }
}

static void print_lease_list(struct call_run *run, const void *response, struct buffer *out)
{
    const Etcdserverpb__LeaseLeasesResponse *list = response;
    if (run->as_etcdctl) buffer_append_format(out, "found %zu leases\n", list->n_leases);
    for (size_t i = 0; i < list->n_leases; i++) buffer_append_format(out, "%016" PRIx64 "\n", list->leases[i]->id);
}

/* ---- keepalive ---- */

/* Reports that the lease has expired or was revoked. Returns the exit code. */
static int report_lease_expired(const struct call_run *run, int64_t id)
{
    if (!run->as_etcdctl) return remote_fail_with(run->session, ERR_LEASE_NOT_FOUND, NULL);
    if (once) return cli_fail(CTL_UNREACHABLE, "etcdserver: requested lease not found");
    if (run->format == CALL_SIMPLE) printf("lease %016" PRIx64 " expired or revoked.\n", id);
    return CTL_OK;
}

static void print_renewal(struct call_run *run, const Etcdserverpb__LeaseKeepAliveResponse *lease)
{
    if (call_print_response(run, ETCD_LEASE_KEEP_ALIVE, &lease->base)) return;
    if (run->as_etcdctl) printf("lease %016" PRIx64 " keepalived with TTL(%" PRId64 ")\n", lease->id, lease->ttl);
    if (!run->as_etcdctl) printf("renewed: %" PRId64 " s\n", lease->ttl);
    fflush(stdout);
}

/* Keeps renewing the lease until it expires, it is revoked, or a signal arrives. Reopens the keep-alive stream if it
   breaks. */
static int renew_lease_forever(struct call_run *run, const Etcdserverpb__LeaseKeepAliveRequest *request)
{
    struct session *session = run->session;
    for (bool again = true; again;) {
        struct session_stream *stream = session_stream_open(session, ETCD_LEASE_KEEP_ALIVE, &request->base);
        const Etcdserverpb__LeaseKeepAliveResponse *lease = NULL;
        while (run->exit_code == CLI_OK && (lease = session_stream_next(stream)) != NULL && lease->ttl > 0) {
            print_renewal(run, lease);
            time_ns next = session_now(session) + (time_ns)lease->ttl * TIME_NS_PER_S / RENEWALS;
            while (run->exit_code == CLI_OK && session_now(session) < next && session_signal(session) == 0 &&
                   !session_stream_ended(stream)) {
                session_wait(session, next);
            }
            session_stream_send(stream, &request->base);
        }
        again = session_stream_is_resumable(stream) && session_signal(session) == 0;
        if (lease != NULL && lease->ttl <= 0) {
            run->exit_code = report_lease_expired(run, request->id);
        } else if (session_stream_ended(stream) && !again && run->exit_code == CLI_OK) {
            call_fail(run);
        }
        session_stream_free(stream);
    }
    return run->exit_code;
}

static int run_lease_keepalive(struct call_run *run)
{
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = parse_lease_argument(run);
    if (!call_connect(run, !run->as_etcdctl)) return run->exit_code;
    if (!once && session_can_serve(run->session)) return renew_lease_forever(run, &request);
    const Etcdserverpb__LeaseKeepAliveResponse *lease = call_request(run, ETCD_LEASE_KEEP_ALIVE, &request.base);
    if (lease != NULL && lease->ttl <= 0) return report_lease_expired(run, request.id);
    if (lease != NULL) print_renewal(run, lease);
    return run->exit_code;
}

/* ---- flags and help ---- */

static const struct option_row own_grant_flags[] = {
    OPT_TEXT("id", &wanted_id, "ID",
             "Use this lease ID, of up to 16 hexadecimal digits. By default the server chooses one."),
};
static const struct option_row ttl_flags[] = {
    OPT_SWITCH("keys", &with_keys, "Print the attached keys, too."),
};
static const struct option_row keepalive_flags[] = {
    OPT_SWITCH("once", &once, "Renew the lease once, and exit."),
};

const struct call lease_calls[] = {
    {.usage = "lease grant SECONDS",
     .summary = "create a lease",
     .description =
         "Creates a lease and prints its ID. After SECONDS without a renewal, the lease expires and its keys\n"
         "are deleted. SECONDS may have a unit, as in 5m.\n",
     .examples = "  lease=$(coracle lease grant 60)\n"
                 "  coracle put session/4711 alice --lease=$lease\n",
     .own_flags = CALL_FLAGS(own_grant_flags),
     CALL_REQUEST(ETCD_LEASE_GRANT, etcdserverpb__lease_grant_request),
     .fill = fill_lease_grant,
     .print = print_lease_grant},
    {.usage = "lease revoke ID",
     .names_cluster = true,
     .summary = "revoke a lease, and delete its keys",
     .description = "Revokes a lease, and deletes its keys.\n",
     .examples = "  coracle lease revoke 694d7c3a1f2b4e05\n",
     CALL_REQUEST(ETCD_LEASE_REVOKE, etcdserverpb__lease_revoke_request),
     .fill = fill_lease_revoke,
     .print = print_lease_revoke},
    {.usage = "lease keepalive ID",
     .ctl_usage = "lease keep-alive ID",
     .summary = "keep renewing a lease until Ctrl-C",
     .description = "Renews a lease periodically until Ctrl-C, so that it doesn't expire.\n",
     .examples = "  coracle lease keepalive 694d7c3a1f2b4e05\n",
     .flags = CALL_FLAGS(keepalive_flags),
     .run = run_lease_keepalive,
     .ctl_failure = CTL_UNREACHABLE},
    {.usage = "lease ttl ID",
     .ctl_usage = "lease timetolive ID",
     .summary = "show a lease's remaining time and its keys",
     .description = "Prints a lease's remaining and granted TTL, in seconds.\n",
     .examples = "  coracle lease ttl 694d7c3a1f2b4e05 --keys\n",
     .flags = CALL_FLAGS(ttl_flags),
     CALL_REQUEST(ETCD_LEASE_TIME_TO_LIVE, etcdserverpb__lease_time_to_live_request),
     .fill = fill_ttl,
     .print = print_ttl,
     .ctl_failure = CTL_UNREACHABLE},
    {.usage = "lease list",
     .ignores_more = true,
     .summary = "list all leases",
     .description = "Prints the IDs of all leases.\n",
     CALL_REQUEST(ETCD_LEASE_LEASES, etcdserverpb__lease_leases_request),
     .print = print_lease_list,
     .ctl_failure = CTL_UNREACHABLE},
    {0},
};
