#include "cli/keys/holding.h"

#include "cli/cli.h"
#include "cli/program.h"

struct holder {
    const struct holding *holding;
    struct session_stream *watch; /* waits for the key's deletion */
    struct program program;
    bool lost;
    time_ns kill_at; /* as the program's guardian was told last */
};

/* Watches from the revision at which the key was made, so that nothing is missed when the stream has to be opened
   again. */
static void holder_watch_key(struct holder *run)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest__FilterType no_puts = ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    create.key = proto_binary(run->holding->key);
    create.start_revision = run->holding->revision;
    create.n_filters = 1;
    create.filters = &no_puts;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    run->watch = session_stream_open(run->holding->session, ETCD_WATCH, &request.base);
}

/* Returns true if the key was deleted. The lease shows the loss too, a little later. So it does no harm if the watch
   can't go on, for instance because its revision was compacted. */
static bool holder_key_was_deleted(struct holder *run)
{
    Etcdserverpb__WatchResponse *response;
    while (run->watch != NULL && (response = session_stream_poll(run->watch)) != NULL) {
        if (response->n_events > 0) return true;
    }
    if (run->watch != NULL && session_stream_ended(run->watch)) {
        bool again = session_stream_is_resumable(run->watch);
        session_stream_free(run->watch);
        run->watch = NULL;
        if (again) holder_watch_key(run);
    }
    return false;
}

static bool holder_check_loss(struct holder *run)
{
    if (!run->lost) run->lost = keep_alive_state(run->holding->keep_alive) != LEASE_KEPT || holder_key_was_deleted(run);
    return run->lost;
}

/* Tells the guardian when the program has to end, which depends on the lease. If the lock was just lost, the program
   has to end from now on. */
static void holder_update_deadlines(struct holder *run, bool just_lost)
{
    struct session *session = run->holding->session;
    time_ns stop_at = keep_alive_stop_at(run->holding->keep_alive),
            kill_at = keep_alive_kill_at(run->holding->keep_alive);
    if (just_lost) {
        time_ns now = session_now(session);
        if (now + kill_at - stop_at < kill_at) kill_at = now + kill_at - stop_at;
        stop_at = now;
    }
    if (!just_lost && kill_at == run->kill_at) return;
    run->kill_at = kill_at;
    os_process_set_deadlines(run->program.process, stop_at, kill_at);
}

static void holder_supervise_child(struct holder *run)
{
    const struct holding *holding = run->holding;
    struct program *program = &run->program;
    for (;;) {
        bool just_lost = !run->lost && holder_check_loss(run);
        if (just_lost) cli_fail(CLI_FAILED, "%s is lost: ending %s", holding->what, holding->command[0]);
        if (program->exited) break;
        if (just_lost || !run->lost) holder_update_deadlines(run, just_lost);
        subprocess_forward_signal(program);
        session_wait(holding->session, TIME_NS_NEVER);
    }
    program_free(program);
}

int holding_run(const struct holding *holding)
{
    struct holder run = {.holding = holding};
    if (holding->command != NULL &&
        !subprocess_start(&run.program, holding->session, holding->command, holding->variables)) {
        return CLI_FAILED;
    }
    holder_watch_key(&run);
    if (holding->command != NULL) {
        holder_supervise_child(&run);
    } else {
        while (session_signal(holding->session) == 0 && !holder_check_loss(&run))
            session_wait(holding->session, TIME_NS_NEVER);
        if (run.lost) cli_fail(CLI_FAILED, "%s is lost", holding->what);
    }
    session_stream_free(run.watch);
    return run.lost && run.program.exit_code == 0 ? CLI_FAILED : run.program.exit_code;
}
