/*
 * lock_calls.c - lock and elect: a lock or the leadership, which only one client can have, for as long as its lease is
 * kept alive.
 */
#include "cli/call.h"

#include "cli/cli.h"
#include "cli/keys/campaign.h"

#define CTL_ELECTION_TTL_S 60u

static bool listens;
static uint64_t ttl_s = 10, wait_s;

static void print_holder(void *user, const Etcdserverpb__RangeResponse *response)
{
    struct call_run *run = user;
    struct key_style style = call_key_style(run);
    struct buffer out = {0};
    if (call_print_response(run, ETCD_RANGE, &response->base)) return;
    if (response->kvs[0]->value.len == 0 && !run->as_etcdctl) style.parts = KEY_ONLY;
    key_print_all(&style, response->kvs, response->n_kvs, &out);
    cli_print_and_free(&out);
}

/* Returns the exit code of the program that held the lock, or that of `coracle`. If there was no program, etcdctl fails
   with one code for all reasons, also if a signal came while it waited (codes above 128). */
static int lock_exit_code(const struct call_run *run, int exit_code)
{
    if (!run->as_etcdctl || run->program != NULL || exit_code == CLI_OK) return exit_code;
    return exit_code > 128 ? cli_fail(CTL_FAILED, "context canceled") : CTL_FAILED;
}

static int run_lock(struct call_run *run)
{
    struct campaign campaign = {
        .remote = &run->remote, .ttl_s = ttl_s, .wait_s = wait_s, .print = print_holder, .user = run};
    return lock_exit_code(run, campaign_lock(&campaign, run->arguments[0], run->program));
}

static int run_elect(struct call_run *run)
{
    struct campaign campaign = {.remote = &run->remote,
                                .ttl_s = run->as_etcdctl ? CTL_ELECTION_TTL_S : ttl_s,
                                .wait_s = wait_s,
                                .print = print_holder,
                                .user = run};
    if (listens != (run->argument_count == 1)) {
        call_reject(run, CTL_BAD_ARGUMENTS, "give either a VALUE to take part with, or --listen");
        call_connect(run, false);
        return run->exit_code;
    }
    return lock_exit_code(run, listens ? campaign_observe(&campaign, run->arguments[0])
                                       : campaign_elect(&campaign, run->arguments[0], run->arguments[1], run->program));
}

#define TTL_ROW                                                                                                        \
    OPT_NUMBER("ttl", &ttl_s, "SECONDS",                                                                               \
               "How long others have to wait if this machine fails. An etcd wants at least 2 by default.", .low = 1,   \
               .high = 86400)
#define WAIT_ROW                                                                                                       \
    OPT_NUMBER("wait", &wait_s, "SECONDS", "Give up after this time, with exit code 1. 0 means no limit.",             \
               .high = 1000000000)

static const struct option_row lock_flags[] = {TTL_ROW};
static const struct option_row own_lock_flags[] = {WAIT_ROW};
static const struct option_row elect_flags[] = {
    OPT_SWITCH("listen", &listens, "Only print each leader's key and value, until Ctrl-C, without taking part."),
};
static const struct option_row own_elect_flags[] = {TTL_ROW, WAIT_ROW};

const struct call lock_calls[] = {
    {.usage = "lock NAME",
     .program = "[COMMAND [ARGUMENT]...]",
     .summary = "hold a lock while a command runs, or until Ctrl-C",
     .description =
         "Waits for a lock, however long it takes, runs COMMAND while holding it, and exits with its exit\n"
         "code. Without a COMMAND it prints the lock's key and holds it until Ctrl-C.\n\n"
         "COMMAND's environment has:\n"
         "  CORACLE_LOCK_KEY        the key that stands for the lock\n"
         "  CORACLE_LOCK_REVISION   a fencing token: it grows with each owner. Pass it to the resource that\n"
         "                          the lock protects, which can then refuse requests with a smaller one.\n\n"
         "If the lock is lost, because no node could be reached in time, COMMAND and all processes that it\n"
         "started get SIGTERM, and SIGKILL before another client can get the lock. This also happens if\n"
         "coracle is killed. If somebody deletes the key, SIGTERM comes at once. If COMMAND ends by itself and\n"
         "leaves processes running, coracle doesn't wait for them.\n",
     .examples = "  coracle lock nightly-backup ./backup.sh --full\n"
                 "  coracle lock deploy --ttl=30 --wait=60 -- make deploy\n",
     .flags = CALL_FLAGS(lock_flags),
     .own_flags = CALL_FLAGS(own_lock_flags),
     .own_json = true,
     .run = run_lock},
    {.usage = "elect NAME [VALUE]",
     .program = "[COMMAND [ARGUMENT]...]",
     .summary = "take part in an election, or watch one",
     .description = "Takes part in an election, and waits until it wins. VALUE tells others who leads; it can be an\n"
                    "address. Then it runs COMMAND, as `coracle lock` does. Without a COMMAND it prints its key and\n"
                    "VALUE, and leads until Ctrl-C.\n",
     .examples = "  coracle elect scheduler 10.0.0.5:9000 ./scheduler\n"
                 "  coracle elect scheduler --listen\n",
     .flags = CALL_FLAGS(elect_flags),
     .own_flags = CALL_FLAGS(own_elect_flags),
     .own_json = true,
     .run = run_elect},
    {0},
};
