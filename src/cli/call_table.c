#include "cli/commands.h"

#include <stdio.h>

#include "base/check.h"
#include "cli/call.h"
#include "cli/cli.h"
#include "cli/remote_context.h"

static const struct call *const tables[] = {
    get_calls,         put_calls,    del_calls,    compact_calls, txn_calls,       watch_calls,  lease_calls,
    lock_calls,        user_calls,   role_calls,   auth_calls,    own_auth_calls,  alarm_calls,  hashkv_calls,
    move_leader_calls, member_calls, status_calls, doctor_calls,  compare_calls,   backup_calls, history_calls,
    undo_calls,        usage_calls,  mirror_calls, quota_calls,   provision_calls, top_calls,    import_calls,
    export_calls,      env_calls,    edit_calls,   register_calls};

#define GROUP_CALLS_MAX 16u
#define FLAGS_MAX 32u

static const struct call_group {
    const char *name, *summary, *about;
} groups[] = {
    {"lease", "manage leases, which delete their keys on expiry: grant, revoke, keepalive, ttl, list",
     "A lease expires unless it is renewed. Its keys are then deleted.\n"
     "As in etcd, lease IDs are hexadecimal, except in JSON, where they are decimal. If you pass an ID of\n"
     "more than 16 digits, it is read as decimal.\n"},
    {"user", "manage users, their passwords and their roles",
     "Once authentication is enabled (`coracle auth enable`), every request needs a user, and is\n"
     "limited to the permissions of that user's roles.\n"},
    {"role", "manage roles, which grant read or write access to keys",
     "A role defines which keys its users may read and write. Changing users, roles or members\n"
     "requires the root role.\n"},
    {"quota", "limit the keys below a prefix: set, list, remove",
     "A quota keeps one application from filling the store. Once a prefix has reached its quota, new keys\n"
     "below it are rejected. Deletes, small updates and writes to other prefixes continue.\n"},
    {"alarm", "list or disarm alarms, which block writes",
     "An alarm means that writes are rejected, or that one member can't store them.\n"},
    {"member", "list, add, remove, replace or promote members",
     "Members vote and store the data. A new node joins with the flags that `coracle member add` prints.\n"},
    {"upgrade", "finalize an upgrade, after which it can't be rolled back",
     "To upgrade, replace the binary on one node at a time. `coracle status` shows the progress.\n"},
    {"auth", "enable or disable authentication, show its status, or revoke auth tokens",
     "Without authentication, every client that can connect has full access. With it, every request\n"
     "needs a user: see `coracle user --help` and `coracle role --help`.\n"},
};

static bool usage_has_name(const char *usage, const char *name)
{
    size_t size = call_name_bytes(usage);
    return strlen(name) == size && memcmp(usage, name, size) == 0;
}

/* Finds a command by its `coracle` name or its etcdctl name. Returns NULL only for an unknown subcommand of a group. */
static const struct call *find_call(const char *name)
{
    for (size_t i = 0; i < ARRAY_COUNT(tables); i++) {
        for (const struct call *call = tables[i]; call->usage != NULL; call++) {
            if (usage_has_name(call->usage, name) || usage_has_name(call_usage(call, true), name)) return call;
        }
    }
    return NULL;
}

/* Saves the values of the static variables behind `flags` in `kept`. If `back` is set, restores the variables from
   `kept` instead. */
static void copy_flag_values(struct call_flags flags, uint64_t *kept, bool back)
{
    for (size_t i = 0; i < flags.count; i++) {
        size_t size = flags.rows[i].kind == OPTION_SWITCH ? sizeof(bool) : sizeof *kept;
        memcpy(back ? flags.rows[i].value : &kept[i], back ? &kept[i] : flags.rows[i].value, size);
    }
}

static int run_call(const struct call *call, int argument_count, char **arguments)
{
    struct call_run run = {.remote = remote_options_default()};
    const struct option_row common[] = {
        REMOTE_ENDPOINTS_ROW(&run.remote),
        REMOTE_TIMEOUT_ROW(&run.remote),
        REMOTE_JSON_ROW(&run.remote),
        REMOTE_WRITE_OUT_ROW(&run.remote),
    };
    struct call_flags flags = CALL_FLAGS(common);
    if (call->rest_timeout_ms != 0) {
        run.remote.timeout_ms = call->rest_timeout_ms;
        flags.count--;
    }
    if (call->prints_only_text) flags.count -= 2;
    /* Save the flags' default values, and restore them after the command, so that tests can run several commands in one
       process. */
    uint64_t kept[2][FLAGS_MAX];
    CHECK(call->flags.count <= FLAGS_MAX && call->own_flags.count <= FLAGS_MAX);
    copy_flag_values(call->flags, kept[0], false);
    copy_flag_values(call->own_flags, kept[1], false);
    if (call_read_arguments(&run, call, flags, argument_count, arguments)) {
        remote_choose_endpoints(&run.remote);
        if (call->shares_context && run.child != NULL) remote_context_pass_on(&run.remote);
        if (call->names_cluster) remote_announce_cluster(&run.remote);
        run.exit_code = call_execute(&run);
    }
    copy_flag_values(call->flags, kept[0], true);
    copy_flag_values(call->own_flags, kept[1], true);
    return call_finish(&run);
}

/* Runs the subcommand that the first argument names, or lists the group's subcommands. */
static int run_group(const struct call_group *group, int argument_count, char **arguments)
{
    struct cli_subcommand rows[GROUP_CALLS_MAX];
    char names[GROUP_CALLS_MAX][32];
    size_t row_count = 0, size = strlen(group->name);
    char name[64];
    snprintf(name, sizeof name, "%s %s", group->name, argument_count > 0 ? arguments[0] : "");
    const struct call *found = find_call(name);
    if (found != NULL) return run_call(found, argument_count - 1, arguments + 1);
    for (size_t i = 0; i < ARRAY_COUNT(tables); i++) {
        for (const struct call *call = tables[i]; call->usage != NULL; call++) {
            if (strncmp(call->usage, name, size + 1) != 0) continue;
            CHECK(row_count < GROUP_CALLS_MAX);
            snprintf(names[row_count], sizeof *names, "%.*s", (int)(call_name_bytes(call->usage) - size - 1),
                     call->usage + size + 1);
            rows[row_count] = (struct cli_subcommand){.name = names[row_count], .summary = call->summary};
            row_count++;
        }
    }
    return cli_run_subcommand(group->name, group->about, rows, row_count, argument_count, arguments);
}

static const struct call_group *find_group(const char *name)
{
    for (size_t i = 0; i < ARRAY_COUNT(groups); i++) {
        if (strcmp(groups[i].name, name) == 0) return &groups[i];
    }
    return NULL;
}

const char *call_summary(const char *command)
{
    const struct call_group *group = find_group(command);
    return group != NULL ? group->summary : find_call(command)->summary;
}

int call_command(const char *command, int argument_count, char **arguments)
{
    const struct call_group *group = find_group(command);
    return group != NULL ? run_group(group, argument_count, arguments)
                         : run_call(find_call(command), argument_count, arguments);
}
