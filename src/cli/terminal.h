/*
 * terminal.h - escapes control characters in output to a terminal, and manages the status line.
 *
 * Keys, values, names and error messages are untrusted. Escape sequences in them could move the cursor, hide text, or
 * inject input into the shell. Keys and values that go to a pipe or a file aren't changed. Other text from a server,
 * such as an error message, is sanitized even if it goes to a pipe or a file.
 */
#ifndef CORACLE_CLI_TERMINAL_H
#define CORACLE_CLI_TERMINAL_H

#include "base/bytes.h"

/* Replaces stdout and stderr, if they are terminals, with streams that escape control characters and invalid UTF-8 as
   \x1b. Newlines and tabs pass through. Code that needs to move the cursor writes to the file descriptor directly. */
void terminal_protect(void);

/* terminal_locate_pages prints a line on stderr that says where the manual is, if a message has named one of its pages.
   All text on stderr counts as a message. Since stdout also carries keys and values, a command passes the reports that
   it prints there to terminal_note_pages. */
void terminal_note_pages(struct bytes message);
void terminal_locate_pages(void);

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

/* Appends an untrusted name that will be printed on its own line of stdout. If stdout is a terminal, newlines are
   escaped as \x0a, so that one name can't look like two. */
void terminal_append_name(struct buffer *out, struct bytes name);
/* Prints the name as terminal_append_name formats it, followed by a newline. */
void terminal_print_name(const char *name);

#endif
