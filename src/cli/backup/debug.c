/*
 * debug.c - `coracle debug`: prints a file of the log, a snapshot or the state as text.
 */
#include "cli/cli.h"
#include "cli/commands.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "backup/restore/snapshot_file.h"
#include "base/options.h"
#include "base/types.h"
#include "cli/backup/debug_print.h"

static bool kind_parse(const char *name, enum debug_print_kind *out)
{
    static const struct {
        const char *name;
        enum debug_print_kind kind;
    } kinds[] = {{"log", DEBUG_PRINT_LOG}, {"snapshot", DEBUG_PRINT_SNAPSHOT}, {"state", DEBUG_PRINT_STATE}};
    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        if (strcmp(kinds[i].name, name) != 0) continue;
        *out = kinds[i].kind;
        return true;
    }
    return false;
}

/* Maps a snapshot, which may be too large for a copy in memory. Reads it first, since a mapped file that the disk can't
   read would end the program. If a saved copy is good, the bytes that follow its snapshot are left out. */
static bool map_snapshot(const char *path, struct bytes *out)
{
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    enum error error = snapshot_file_read(path, NULL, NULL, &summary, text);
    int file = open(path, O_RDONLY | O_CLOEXEC);
    off_t size = file < 0 ? 0 : lseek(file, 0, SEEK_END);
    void *data = size > 0 ? mmap(NULL, (size_t)size, PROT_READ, MAP_PRIVATE, file, 0) : NULL;
    if (file >= 0) close(file);
    if (file < 0 || data == MAP_FAILED || error == ERR_IO) {
        cli_fail(CLI_FAILED, "%s", text);
        return false;
    }
    *out = bytes_of(data, error == ERR_OK ? (size_t)summary.snapshot_bytes : (size_t)size);
    return true;
}

static int debug_print_file(const struct debug_print_options *options, const char *path)
{
    struct buffer content = {0}, out = {0};
    struct bytes file = {0};
    bool read_all =
        options->kind == DEBUG_PRINT_SNAPSHOT ? map_snapshot(path, &file) : cli_read_file(path, SIZE_MAX - 1, &content);
    if (options->kind != DEBUG_PRINT_SNAPSHOT) file = buffer_bytes(&content);
    bool good = (read_all || file.size > 0) && debug_print(options, file, &out);
    cli_print_and_free(&out);
    buffer_free(&content);
    return read_all && good ? CLI_OK : CLI_FAILED;
}

int debug_command(int argument_count, char **arguments)
{
    struct debug_print_options options = {0};
    const char *log_id = NULL;
    const struct option_row rows[] = {
        OPT_SWITCH("entries", &options.entries,
                   "For a log: also print each entry, with its command, key and value (the first 64 bytes of each) and "
                   "sizes."),
        OPT_TEXT("log-id", &log_id, "HEX",
                 "For a log whose header is damaged: the log's id, which is also in the raft state and the metadata."),
        OPT_SWITCH("json", &options.json, "Print a JSON object for each line."),
    };
    const struct option_table table = {
        .usage = "coracle debug log|snapshot|state FILE [flags]",
        .description =
            "Prints the content of a file with offsets, and finds damage. Nothing is changed; the node may run.\n"
            "  log       a segment of the write-ahead log (log-….seg)\n"
            "  snapshot  a snapshot, a backup or a saved copy (….snap)\n"
            "  state     the raft state, or the metadata of log or snapshots\n"
            "Exit code 0: all of it is good; 1: some of it isn't, or the file can't be read.\n",
        .examples = "  coracle debug state one.coracle/member/state\n"
                    "  coracle debug log one.coracle/member/log/log-0000000000000001.seg --entries\n",
        .rows = rows,
        .row_count = ARRAY_COUNT(rows),
        .positional_min = 2,
        .positional_max = 2,
    };
    const char *positional[2];
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, positional, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    if (!kind_parse(positional[0], &options.kind)) {
        return cli_fail(CLI_USAGE, "debug: \"%s\" isn't one of log, snapshot, state", positional[0]);
    }
    if (log_id != NULL) {
        char *end;
        options.log_id = strtoull(log_id, &end, 16);
        if (options.log_id == 0 || *end != '\0')
            return cli_fail(CLI_USAGE, "--log-id: isn't a valid id (\"%s\"); `coracle debug state` prints it", log_id);
    }
    const char *name = strrchr(positional[1], '/');
    wal_segment_name_parse(name == NULL ? positional[1] : name + 1, &options.file);
    return debug_print_file(&options, positional[1]);
}
