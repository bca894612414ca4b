/*
 * shell_word.h - quotes a name for a command that a message suggests, so that the command works when it is pasted.
 *
 * The result suits POSIX shells and fish. It has nothing that a terminal would act on, or that cli/terminal.h would escape.
 */
#ifndef CORACLE_BASE_SHELL_WORD_H
#define CORACLE_BASE_SHELL_WORD_H

#include "base/bytes.h"

/* Returns true if the text needs no quoting. The characters in `others` are also accepted. */
bool shell_is_plain(const char *text, const char *others);

/* Appends the text as one word, quoted if necessary. */
void shell_append_word(struct buffer *out, const char *text);

/* For an argument of printf: shell_word_of(path).text. A word that doesn't fit becomes a placeholder. */
struct shell_word {
    char text[1024];
};
struct shell_word shell_word_of(const char *text);

#endif
