/*
 * terminal.h - keeps control characters away from terminals. Keys, values, names and error messages come from others,
 * and a terminal would obey what is in them: it would move the cursor, hide text, or send answers to the shell.
 *
 * Data that doesn't go to a terminal isn't changed. Other text from a server is sanitized wherever it goes.
 */
#ifndef CORACLE_CLI_TERMINAL_H
#define CORACLE_CLI_TERMINAL_H

#include "base/bytes.h"

/* From now on, what is written to stdout and stderr appears as text on a terminal: control characters, and bytes that
   aren't UTF-8, as \x1b. Line ends and tabs stay. A command that moves the cursor itself writes to the file
   descriptor. */
void terminal_protect(void);

/*
 * The status line is a temporary last line on stderr. It is erased before anything else is written to the terminal
 * through stdout or stderr, and when SIGINT, SIGTERM, SIGHUP or SIGQUIT arrives.
 *
 * terminal_status_columns returns how long the line may be now. It returns 0 if there must be none: stderr isn't a
 * terminal, TERM is "dumb", or the process runs in the background. terminal_show_status replaces the line with `text`,
 * which isn't sanitized.
 */
size_t terminal_status_columns(void);
void terminal_show_status(struct bytes text);
void terminal_clear_status(void);

/* Appends a name of others, which stands on a line of its own on stdout. On a terminal, line ends in the name are
   written as \x0a, too, so that one name can't look like two. */
void terminal_append_name(struct buffer *out, struct bytes name);
/* Prints such a line. */
void terminal_print_name(const char *name);

/* Returns true if a POSIX shell takes all bytes of the text literally, apart from those in `others`. */
bool terminal_is_plain_for_shell(const char *text, const char *others);
/* Appends the text as one word of a command that the operator may paste into a shell, in quotes if necessary. */
void terminal_append_shell_word(struct buffer *out, const char *text);

#endif
