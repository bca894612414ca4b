/*
 * settings_file.h - reads the files that a node's settings name: the config file, and those with the first members.
 */
#ifndef CORACLE_NODE_SETTINGS_FILE_H
#define CORACLE_NODE_SETTINGS_FILE_H

#include "codec/json_parse.h"

/* The field that names the file. Problems begin with it. */
enum settings_file { SETTINGS_FILE_CONFIG, SETTINGS_FILE_CLUSTER };

/* Reads a file of at most 1 MiB. Returns false after adding a problem. */
bool settings_file_read(enum settings_file file, const char *path, struct buffer *out, struct buffer *problems);

/* Adds the problem that the file can't be read. `failure` is an errno. */
void settings_file_unreadable(enum settings_file file, const char *path, int failure, struct buffer *problems);

/* Parses the text of a file, with or without a byte order mark. Returns NULL after adding a problem. The result is in
   `arena`. */
json_t *settings_file_parse(enum settings_file file, const char *path, struct bytes text, struct arena *arena,
                            struct buffer *problems);

#endif
