/*
 * etcd_restore.c - `etcdutl snapshot restore`, which takes the same flags as `coracle etcd`.
 */
#include <stdio.h>

#include "backup/etcd_import/etcd_data.h"
#include "backup/restore/restore.h"
#include "base/options.h"
#include "base/types.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/etcd/etcd_flags.h"
#include "cli/etcd/etcd_internal.h"

int etcd_restore_command(int argument_count, char **arguments)
{
    static const enum etcd_flag_number taken[] = {FLAG_NAME, FLAG_DATA_DIR, FLAG_INITIAL_CLUSTER, FLAG_ADVERTISE_PEER};
    static const char *const also[] = {"initial-cluster-token", "wal-dir"};
    struct etcd_given given;
    struct etcdutl_restore flags = {.bump = BUMP_NOT_GIVEN};
    bool mark_compacted = false;
    uint64_t map_bytes = 0;
    const char *format = NULL;
    struct option_row rows[ARRAY_COUNT(taken) + ARRAY_COUNT(also) + 7] = {
        OPT_NUMBER("bump-revision", &flags.bump, "N",
                   "Start at least N revisions above FILE's, and above the revisions of earlier restores. 0 keeps the "
                   "revisions and the older versions of keys. Use 0 only if nothing was written after FILE was saved, "
                   "as in a move from etcd. Use the same N for all members.",
                   .high = INT64_MAX),
        OPT_SWITCH("mark-compacted", &mark_compacted, NULL),
        OPT_SWITCH("skip-hash-check", &flags.skips_hash_check,
                   "Accept a member's database file, which has no checksum, and may lack the newest writes."),
        OPT_TEXT("root-password-file", &flags.root_password_file, "PATH",
                 "If the restored data would have authentication off, enable it, with this password for root."),
        OPT_SWITCH("without-users", &flags.without_users, "Drop all users and roles."),
        OPT_NUMBER("initial-memory-map-size", &map_bytes, NULL, NULL),
        OPT_TEXT("write-out", &format, "FORMAT", NULL),
    };
    size_t row_count = 7;
    etcd_given_begin(&given);
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        bool wanted = false;
        for (size_t j = 0; j < ARRAY_COUNT(taken); j++) wanted |= taken[j] == i;
        for (size_t j = 0; j < ARRAY_COUNT(also); j++) wanted |= strcmp(also[j], etcd_flags[i].name) == 0;
        given.values[i] = NULL; /* etcdutl ignores ETCD_ variables */
        if (!wanted) continue;
        rows[row_count++] = (struct option_row){.name = etcd_flags[i].name,
                                                .value = &given.values[i],
                                                .placeholder = "VALUE",
                                                .help = etcd_flags[i].effect == READ_HERE
                                                            ? etcd_flags[i].text
                                                            : "the value that the node will be started with"};
    }
    const struct option_table table = {
        .usage = "etcdutl snapshot restore FILE [flags]",
        .description = "Restores one member's data from a backup, like `coracle restore` but with\n"
                       "etcdutl's flags. Start the member with the same flags. FILE may also be the\n"
                       "data directory of a stopped etcd.\n\n"
                       "Unlike with etcd's tool, the revision jumps ahead by default, and all older\n"
                       "revisions are compacted. Clients thus notice the restore, and read again.\n",
        .rows = rows,
        .row_count = row_count,
        .positional_min = 1,
        .positional_max = 1};
    char text[ERROR_TEXT_BYTES];
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &flags.file, NULL);
    int exit_code = cli_exit_of_options(outcome);
    if (outcome == OPTIONS_OK && (snapshot_file_check_path(flags.file, text) != ERR_OK ||
                                  (!flags.skips_hash_check && etcd_data_check(flags.file, text) != ERR_OK))) {
        fprintf(stderr, "Error: %s\n", text);
        exit_code = CLI_FAILED;
    } else if (outcome == OPTIONS_OK) {
        exit_code = etcd_run_or_restore(&given, &flags);
    }
    etcd_given_free(&given);
    return exit_code;
}
