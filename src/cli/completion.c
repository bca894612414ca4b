/*
 * completion.c - `coracle completion`: prints one of the shell completion scripts in completion/.
 */
#include "cli/cli.h"
#include "cli/commands.h"

#include <stdio.h>
#include <string.h>

#include "base/types.h"
#include "cli/completion.h" /* made of the scripts */

static const struct {
    const char *shell, *script;
} scripts[] = {{"bash", COMPLETION_BASH}, {"zsh", COMPLETION_ZSH}, {"fish", COMPLETION_FISH}};

int completion_command(int argument_count, char **arguments)
{
    const struct option_table table = {
        .usage = "coracle completion bash|zsh|fish",
        .description = "Prints a shell completion script for commands and flags. The packages already install it.\n",
        .examples = "  source <(coracle completion bash)      in ~/.bashrc\n"
                    "  source <(coracle completion zsh)       in ~/.zshrc, after compinit\n"
                    "  coracle completion fish | source       in ~/.config/fish/config.fish\n",
        .positional_min = 1,
        .positional_max = 1,
    };
    const char *shell;
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &shell, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    for (size_t i = 0; i < ARRAY_COUNT(scripts); i++) {
        if (strcmp(scripts[i].shell, shell) != 0) continue;
        fputs(scripts[i].script, stdout);
        return CLI_OK;
    }
    return cli_fail(CLI_USAGE, "completion: unsupported shell \"%s\"; use bash, zsh or fish", shell);
}
