/*
 * env_watch.h - `coracle env --watch`: runs a program, and restarts it when its variables change.
 *
 * Nothing that happens in the store leaves the program stopped. It is only stopped for a state that is complete and valid.
 * A restarted program is *on trial* at first. If it fails then, it gets the last variables with which it has worked, and
 * the failed ones aren't tried again until the keys have had another state.
 *
 * The variables exist only in memory.
 */
#ifndef CORACLE_CLI_CONFIG_ENV_WATCH_H
#define CORACLE_CLI_CONFIG_ENV_WATCH_H

#include "cli/config/env_variables.h"

/* The command's help and the manual state it. */
#define ENV_TRIAL_TIME (10 * TIME_NS_PER_S)

/* Starts run->child with the variables of `first`, which run->session has just read. That session must catch signals.
   Each restart is delayed at random, by up to `splay`. Returns the program's exit code. */
int env_watch_run(struct call_run *run, const struct env_state *first, bool overrides, time_ns splay);

#endif
