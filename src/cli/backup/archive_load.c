#include "cli/backup/archive_load.h"

#include "cli/cli.h"
#include "cli/progress.h"

struct archive *cli_archive_open(const char *place, const char *key_file)
{
    char text[ERROR_TEXT_BYTES];
    struct archive *archive = archive_open_to_read(place, key_file, cli_observer(), text);
    if (archive == NULL) cli_fail(CLI_FAILED, "%s", text);
    return archive;
}

struct archive_state *cli_archive_load(const char *place, const char *key_file, struct recovery_target moment)
{
    struct archive *archive = cli_archive_open(place, key_file);
    if (archive == NULL) return NULL;

    struct buffer problem = {0};
    struct archive_state *state = archive_state_load(archive, moment, &problem);
    if (state == NULL) cli_print_error(buffer_bytes(&problem));
    buffer_free(&problem);
    archive_close(archive);
    return state;
}
