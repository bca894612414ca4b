/*
 * export_watch.h - `coracle export --watch`: keeps DIRECTORY/current up to date, and runs a command for each new state.
 *
 * A watch only tells the export that something has changed. It then reads all keys again, at one revision, and never
 * applies events to its files. It also reads them again whenever the watch breaks. So there is nothing to resume, and
 * a failover, a compaction and a restore are all handled like a change.
 */
#ifndef CORACLE_CLI_CONFIG_EXPORT_WATCH_H
#define CORACLE_CLI_CONFIG_EXPORT_WATCH_H

#include "cli/call.h"
#include "dump/current_link.h"

/* Runs until a signal arrives, or an error occurs that a retry can't fix, which it prints. run->session must catch
   signals, and run->child is the command, if any. Returns the exit code. */
int export_watch_run(struct call_run *run, const struct export_source *source, const char *directory, mode_t file_mode);

/* Prints the line that reports an export to files, also without --watch. */
void export_print_summary(const struct call_run *run, const char *destination, const struct export_result *result);

#endif
