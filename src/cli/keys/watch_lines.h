/*
 * watch_lines.h - `etcdctl watch -i`: several watches, which lines on stdin ask for.
 */
#ifndef CORACLE_CLI_KEYS_WATCH_LINES_H
#define CORACLE_CLI_KEYS_WATCH_LINES_H

#include "cli/call.h"
#include "cli/keys/watch_stream.h"

/* Runs until stdin ends, or a watch fails. Each watch prints as `like` does. Returns the exit code. */
int watch_interactive(struct call_run *run, const struct resumable_watch *like);

#endif
