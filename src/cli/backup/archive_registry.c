#include "cli/backup/archive_registry.h"

#include "backup/storage/target.h"
#include "base/arena.h"
#include "cli/remote.h"
#include "codec/json.h"

#define BACKUPS_PATH "/v1/backups"

static void append_relative_time(struct buffer *out, const json_t *age)
{
    int64_t seconds = json_integer_value(age);
    if (!json_is_integer(age)) {
        buffer_append_string(out, "at a time in the future; check the members' clocks");
    } else if (seconds < 120) {
        buffer_append_format(out, "%lld s ago", (long long)seconds);
    } else if (seconds < 2 * 3600) {
        buffer_append_format(out, "%lld min ago", (long long)(seconds / 60));
    } else if (seconds < 2 * 86400) {
        buffer_append_format(out, "%lld hours ago", (long long)(seconds / 3600));
    } else {
        buffer_append_format(out, "%lld days ago", (long long)(seconds / 86400));
    }
}

static void append_problem_suffix(struct buffer *out, const json_t *object)
{
    const char *problem = json_get_text(object, "problem");
    buffer_append_format(out, "%s%s\n", problem[0] != '\0' ? ": " : "", problem);
}

static void append_archive_status(struct buffer *out, const json_t *archive)
{
    buffer_append_format(out, "%s\n  state  %s", json_get_text(archive, "target"), json_get_text(archive, "state"));
    const json_t *age = json_object_get(archive, "safe_age_seconds"), *drill = json_object_get(archive, "drill");
    if (age != NULL) {
        buffer_append_string(out, ", last safe ");
        append_relative_time(out, age);
    }
    append_problem_suffix(out, archive);

    if (drill == NULL) return;
    buffer_append_format(out, "  drill  %s ", json_get_flag(drill, "passed") ? "passed" : "failed");
    append_relative_time(out, json_object_get(drill, "age_seconds"));
    append_problem_suffix(out, drill);
}

static void print_backups(const json_t *root, bool json)
{
    struct buffer out = {0};
    const json_t *archives = json_object_get(root, "archives"), *backup = json_object_get(root, "last_backup");
    if (json) {
        json_append_value(&out, root, " ");
    } else {
        if (json_array_size(archives) == 0) buffer_append_string(&out, "archives: none\n");
        for (size_t i = 0; i < json_array_size(archives); i++) append_archive_status(&out, json_array_get(archives, i));
        buffer_append_string(&out, backup != NULL ? "last backup: " : "last backup: none");
        if (backup != NULL) append_relative_time(&out, json_object_get(backup, "age_seconds"));
    }
    buffer_append_byte(&out, '\n');
    cli_print_and_free(&out);
}

/* Prints the response, or why there is none, and frees the session and the arena. Returns the exit code. */
static int print_backups_and_disconnect(struct session *session, struct arena *arena, const json_t *root, bool json)
{
    int exit_code = root != NULL ? CLI_OK : remote_fail(session, NULL);
    if (root != NULL) print_backups(root, json);
    arena_free(arena);
    session_free(session);
    return exit_code;
}

int archive_list_command(int argument_count, char **arguments)
{
    struct remote_options remote = remote_options_default();
    const struct option_row rows[] = {REMOTE_ENDPOINTS_ROW(&remote), REMOTE_TIMEOUT_ROW(&remote),
                                      REMOTE_JSON_ROW(&remote)};
    const struct option_table table = {
        .usage = "coracle archive list [flags]",
        .description =
            "Lists the archives that the cluster remembers, with their restore drills, and its last backup.\n",
        .examples = "  coracle archive list\n",
        .rows = rows,
        .row_count = ARRAY_COUNT(rows),
        .environment = REMOTE_FLAGS_TEXT,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    struct session *session = remote_connect(&remote, false);
    if (session == NULL) return CLI_USAGE;

    struct arena arena = {0};
    return print_backups_and_disconnect(
        session, &arena, session_call_json(session, "GET", BACKUPS_PATH, "", "archives", &arena), remote.json);
}

/* `target` is a name from the list, also without its S3 server if that is unambiguous, or a target as its archiver on this
   machine was given it. */
static const json_t *request_forget_target(struct session *session, struct arena *arena, const char *target)
{
    const json_t *root = session_call_json(session, "GET", BACKUPS_PATH, "", "archives", arena);
    if (root == NULL) return NULL;
    char local[BACKUP_TARGET_BYTES];
    backup_target_name(target, local);
    const char *exact = NULL, *with_server = NULL;
    size_t size = strlen(target), server_count = 0;
    size_t index;
    const json_t *item;
    json_array_foreach (json_object_get(root, "archives"), index, item) {
        const char *listed = json_get_text(item, "target");
        if (strncmp(listed, target, size) != 0) continue;
        if (listed[size] == '\0') exact = listed;
        if (listed[size] == BACKUP_TARGET_SERVER_SEPARATOR && server_count++ == 0) with_server = listed;
    }
    const char *name = exact != NULL ? exact : server_count == 1 ? with_server : local;

    struct buffer path = {0};
    buffer_append_string(&path, BACKUPS_PATH "?target=");
    buffer_append_for_url(&path, bytes_of_string(name));
    buffer_append_byte(&path, '\0');
    root = session_call_json(session, "DELETE", (const char *)path.data, "", "archives", arena);
    buffer_free(&path);
    return root;
}

int archive_forget_command(int argument_count, char **arguments)
{
    struct remote_options remote = remote_options_default();
    const char *target = NULL;
    bool is_last_backup = false;
    const struct option_row rows[] = {
        OPT_SWITCH("last-backup", &is_last_backup, "Forget the last backup instead of an archive."),
        REMOTE_ENDPOINTS_ROW(&remote),
        REMOTE_TIMEOUT_ROW(&remote),
        REMOTE_JSON_ROW(&remote),
    };
    const struct option_table table = {
        .usage = "coracle archive forget [TARGET] [flags]",
        .description =
            "Makes the cluster forget an archive that is no longer in use, which ends its warnings and alerts.\n"
            "No file is deleted. TARGET is a name from `coracle archive list`, or a directory on this machine.\n"
            "Stop its archiver first, or it will report again. With authentication, this needs the role root.\n"
            "Prints what the cluster still remembers.\n",
        .examples = "  coracle archive forget s3://backups/coracle\n"
                    "  coracle archive forget --last-backup\n",
        .rows = rows,
        .row_count = ARRAY_COUNT(rows),
        .positional_max = 1,
        .environment = REMOTE_FLAGS_TEXT,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &target, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    if ((target != NULL) == is_last_backup || (target != NULL && target[0] == '\0')) {
        return cli_fail(CLI_USAGE, "give either a TARGET from `coracle archive list`, or --last-backup");
    }
    struct session *session = remote_connect(&remote, false);
    if (session == NULL) return CLI_USAGE;

    struct arena arena = {0};
    const json_t *root =
        is_last_backup ? session_call_json(session, "DELETE", BACKUPS_PATH "?last_backup=true", "", "archives", &arena)
                       : request_forget_target(session, &arena, target);
    return print_backups_and_disconnect(session, &arena, root, remote.json);
}
