/*
 * ignored_keys.h - finds out whether a key belongs to an existing file that an import has left out because Git ignores it.
 *
 * Such a file is often a password that an earlier import has stored. Its owner sees it in the directory, and doesn't
 * expect --delete to remove its key.
 */
#ifndef CORACLE_DUMP_IGNORED_KEYS_H
#define CORACLE_DUMP_IGNORED_KEYS_H

#include "dump/dump.h"

/* Returns an entry of the sorted dump `keys` that such a file of `source` would give, and sets `path` to the file's.
   Returns NULL if there is none. What can't be read counts as giving all keys that it could give. With `expands`,
   the keys of a file's settings count, too. */
const struct dump_entry *ignored_keys_find(const struct dump *source, const struct dump *keys, bool expands,
                                           struct buffer *path);

#endif
