#include "cli/confirm.h"

#include <strings.h>
#include <unistd.h>

#include "cli/cli.h"

int cli_confirm(const struct remote_options *cluster, FILE *input, const char *state)
{
    cli_flush();
    if (input == NULL || !isatty(fileno(input))) {
        return cli_fail(CLI_USAGE, "%s: can't prompt for confirmation; add --yes to proceed, or --dry-run to preview",
                        state);
    }

    struct buffer name = {0};
    remote_append_cluster(cluster, &name);
    fprintf(stderr, "Change the cluster at %s? [y/N] ", buffer_string(&name));
    buffer_free(&name);

    char response[16] = "";
    if (fgets(response, sizeof response, input) != NULL &&
        (strcasecmp(response, "y\n") == 0 || strcasecmp(response, "yes\n") == 0))
        return CLI_OK;
    return cli_fail(CLI_FAILED, "%s", state);
}
