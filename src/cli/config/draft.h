/*
 * draft.h - a text that the user edits in $VISUAL or $EDITOR, in a private temporary directory.
 *
 * Only draft_remove deletes the file. If a signal ends the process while a draft exists, it first prints the draft's
 * notice, which tells the user where the text is. A process has at most one draft at a time.
 */
#ifndef CORACLE_CLI_CONFIG_DRAFT_H
#define CORACLE_CLI_CONFIG_DRAFT_H

#include "base/bytes.h"

struct draft {
    char *directory, *path; /* absolute */
    struct bytes original;  /* borrowed */
    struct buffer text;     /* set by draft_read */
    struct buffer notice;
};

/* Returns the editor's command line, or NULL if none is set and there is no terminal for vi. */
const char *draft_editor(void);

/* Writes `original` to a new file. Its name resembles the last part of `key`, so that the editor knows the syntax. On
   failure, prints the error and returns false. In both cases, the caller calls draft_free. */
bool draft_create(struct draft *draft, const char *key, struct bytes original);
/* Sets what a fatal signal prints. It isn't sanitized. */
void draft_set_notice(struct draft *draft, struct bytes notice);

/* Runs the editor, and returns its exit code. SIGINT and SIGQUIT are left to the editor. SIGTERM and SIGHUP are
   passed on to it, and set *signal_number, which is otherwise 0. */
int draft_run_editor(const struct draft *draft, const char *editor, int *signal_number);

/* Reads the file into `text`. A final newline that the editor has probably added is removed, also from the file: the
   original had none, or it was empty and the text is one line. On failure, prints the error and returns false. */
bool draft_read(struct draft *draft);

/* Deletes the file, and its directory unless the user has saved other files there. */
void draft_remove(struct draft *draft);
void draft_free(struct draft *draft);

#endif
