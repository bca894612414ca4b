/*
 * remote_context.h - combines a context (client_context.h) with the connection flags, so that the settings of two
 * clusters are never mixed.
 *
 * - Variables never combine with a context. --context ignores them, and CORACLE_CONTEXT beside one is an error.
 * - --endpoints must be among the context's own, or be verified by its CA. Otherwise a command that was meant for one
 *   cluster could send that cluster's password to another.
 * - --cert replaces the context's certificate, --user its user and password file, and --cacert its CA.
 */
#ifndef CORACLE_CLI_REMOTE_CONTEXT_H
#define CORACLE_CLI_REMOTE_CONTEXT_H

#include "cli/remote_options.h"

enum remote_side { REMOTE_FIRST_CLUSTER, REMOTE_SECOND_CLUSTER, REMOTE_SIDE_COUNT };

/* Reads the context `name`, and fills in what `options` lacks. That has only typed flags, and its endpoints may be NULL.
   On failure, its origin becomes REMOTE_FROM_UNUSABLE_CONTEXT. The options borrow from the context until the next call
   for the same side. */
void remote_context_apply(struct remote_options *options, const char *name, enum remote_side side);
void remote_context_print_problems(void);

/* With --context, changes this process's environment, so that its children get that context, and none of the CORACLE_
   variables that it has replaced. No other thread may be running yet. */
void remote_context_pass_on(const struct remote_options *options);

/* Removes the context, and all that it has filled in but the endpoints. */
void remote_context_withdraw(struct remote_options *options);

/* The certificate_reader of all commands. It reads a context if the path is that of an applied one, or has the suffix of
   one, and otherwise PEM. It reads the file again each time, so that a running command gets a renewed certificate. */
certificate_reader remote_context_read_pem;

#endif
