/*
 * settings_output.h - collects the settings of one file, within limits. The reader of a format appends a setting's name
 * to `key`, and calls settings_add. All functions append the reason for a failure to `problem`.
 */
#ifndef CORACLE_DUMP_SETTINGS_OUTPUT_H
#define CORACLE_DUMP_SETTINGS_OUTPUT_H

#include "dump/dump.h"

/* A file must be smaller than this. A YAML document must also be after its aliases are expanded. */
#define SETTINGS_FILE_BYTES_MAX ((size_t)16 << 20)
/* The limits for what one file gives. Long names above many settings could otherwise multiply its size. */
#define SETTINGS_COUNT_MAX 1000000u
#define SETTINGS_BYTES_MAX ((size_t)256 << 20)

struct settings_output {
    struct buffer key; /* begins as the stem (settings.h), with its slash */
    struct buffer *problem;

    /* The readers don't use these. */
    struct dump *dump;
    bool is_nested; /* the format is JSON or YAML */
    size_t stem_bytes, count, total_bytes;
};

/* `place` tells a person where the setting is, and is copied. */
bool settings_add(struct settings_output *out, struct bytes value, const char *place);
bool settings_add_at_line(struct settings_output *out, struct bytes value, size_t line);
/* For a document that is a list or a scalar. */
bool settings_add_document(struct settings_output *out, struct bytes value);

/* Returns false. */
bool settings_fail_at_line(struct settings_output *out, size_t line, const char *why);

#endif
