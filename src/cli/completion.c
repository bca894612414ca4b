/*
 * completion.c - `coracle completion`: prints one of the shell completion scripts in completion/.
 */
#include "cli/cli.h"
#include "cli/commands.h"

#include "cli/completion.h" /* generated from the scripts at build time */

int completion_command(int argument_count, char **arguments)
{
    const struct option_table table = {
        .usage = "coracle completion bash|zsh|fish",
        .description = "Prints a shell completion script for commands and flags. The packages already install it.\n",
        .examples = "  source <(coracle completion bash)    # in ~/.bashrc\n"
                    "  source <(coracle completion zsh)     # in ~/.zshrc, after compinit\n"
                    "  coracle completion fish | source     # in ~/.config/fish/config.fish\n",
        .positional_min = 1,
        .positional_max = 1,
    };
    const char *shell;
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &shell, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    if (cli_print_completion(shell, COMPLETION_BASH, COMPLETION_ZSH, COMPLETION_FISH)) return CLI_OK;
    return cli_fail(CLI_USAGE, "completion: unsupported shell \"%s\"; use bash, zsh or fish", shell);
}
