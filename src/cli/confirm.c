#include "cli/confirm.h"

#include <strings.h>
#include <unistd.h>

#include "cli/cli.h"

int cli_confirm(FILE *input, const char *state)
{
    cli_flush();
    if (input == NULL || !isatty(fileno(input))) {
        return cli_fail(CLI_USAGE, "%s: can't prompt for confirmation; add --yes to proceed, or --dry-run to preview",
                        state);
    }

    char response[16] = "";
    fputs("Proceed? [y/N] ", stderr);
    if (fgets(response, sizeof response, input) != NULL &&
        (strcasecmp(response, "y\n") == 0 || strcasecmp(response, "yes\n") == 0))
        return CLI_OK;
    return cli_fail(CLI_FAILED, "%s", state);
}
