/*
 * settings_formats.h - the reader of each format of settings.h, and what they share.
 *
 * A reader gets valid UTF-8, whose lines end in LF. It appends a setting's name to `key`, and
 * calls settings_add. All functions append the reason for a failure to `problem`.
 */
#ifndef CORACLE_DUMP_SETTINGS_FORMATS_H
#define CORACLE_DUMP_SETTINGS_FORMATS_H

#include "dump/settings.h"

struct settings_output {
    struct buffer key; /* begins as the stem, with its slash */
    struct buffer *problem;

    /* Private to settings.c. */
    struct dump *dump;
    size_t stem_bytes, count, total_bytes;
};

bool settings_read_dotenv(const char *text, struct settings_output *out);
bool settings_read_properties(const char *text, struct settings_output *out);
bool settings_read_json(const char *text, struct settings_output *out);
bool settings_read_yaml(const char *text, struct settings_output *out);

/* `place` tells a person where the setting is, and is copied. */
bool settings_add(struct settings_output *out, struct bytes value, const char *place);
bool settings_add_at_line(struct settings_output *out, struct bytes value, size_t line);
/* For a document that is a list or a scalar. */
bool settings_add_document(struct settings_output *out, struct bytes value);

/* Returns false. */
bool settings_fail_at_line(struct settings_output *out, size_t line, const char *why);

#endif
