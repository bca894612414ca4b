/*
 * export_watch.h - `coracle export --watch`: keeps DIRECTORY/current up to date, and runs a command for each new state.
 *
 * follower.h says when the keys are read, and dump/current_link.h how the files are written.
 */
#ifndef CORACLE_CLI_CONFIG_EXPORT_WATCH_H
#define CORACLE_CLI_CONFIG_EXPORT_WATCH_H

#include "cli/call.h"
#include "dump/current_link.h"

/* The variable that tells both commands the directory of their version. */
#define EXPORT_VERSION_VARIABLE "CORACLE_EXPORT_DIRECTORY"

struct export_watch_options {
    const char *directory;
    mode_t file_mode;
    struct file_owner owner;
    const char *check_command; /* for the shell; may be NULL */
};

/* Runs until a signal arrives, or an error occurs that a retry can't fix, which it prints. run->session must catch
   signals, and run->child is the command, if any. Returns the exit code. */
int export_watch_run(struct call_run *run, const struct export_source *source,
                     const struct export_watch_options *options);

/* Prints the line that reports an export to files, also without --watch. */
void export_print_summary(const struct call_run *run, const char *destination, const struct export_result *result);

#endif
