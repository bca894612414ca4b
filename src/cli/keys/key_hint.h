/*
 * key_hint.h - suggests --prefix when `get` or `del` finds no key, but there are keys below it.
 */
#ifndef CORACLE_CLI_KEYS_KEY_HINT_H
#define CORACLE_CLI_KEYS_KEY_HINT_H

#include "cli/keys/history_query.h"

struct key_hint {
    const char *command, *effect;   /* such as "del" and "deletes" */
    store_revision revision;        /* at which the key was missing; 0 for the current one */
    struct archive_state *archived; /* where it was missing; NULL for the cluster; borrowed */
};

/* Counts the keys below the command's first argument, and prints the hint on stderr if there are any. It takes one
   request, which isn't sent for JSON output. If that fails, as for a user who may read only the key, nothing
   is printed. */
void key_hint_suggest_prefix(struct call_run *run, const struct key_hint *hint);

#endif
