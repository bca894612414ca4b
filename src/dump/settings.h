/*
 * settings.h - makes a key of each setting of a .env, JSON, YAML or .properties file.
 *
 * Only the end of a file's name chooses its format. A scalar keeps its text, so 007 and 1.10 stay what they are, and
 * nothing is interpolated. The text must be UTF-8; a byte order mark and the kind of line ends make no difference. No
 * message quotes a value.
 */
#ifndef CORACLE_DUMP_SETTINGS_H
#define CORACLE_DUMP_SETTINGS_H

#include "dump/settings_output.h"

#define SETTINGS_ENDINGS_TEXT ".env, .json, .yaml, .yml or .properties"

/* Returns the size of the name's ending if that is one of those, in upper or lower case, and otherwise 0. */
size_t settings_ending_bytes(const char *name);
/* Given the key that such a file would have as a whole, returns what the keys of its settings begin with, apart from a
   slash: the key without the ending. */
struct bytes settings_stem(struct bytes key, const char *name);

/*
 * Adds the settings of `text`, from a file with such a name, to `dump`, which the caller then sorts. A slash follows
 * `stem`, unless that is empty or ends in one. Then the text can't be a single list or scalar, which would have the stem
 * as its key. Appends the reason for a failure to `problem`.
 */
bool settings_read(const char *name, struct bytes text, struct bytes stem, struct dump *dump, struct buffer *problem);

#endif
