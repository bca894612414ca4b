/*
 * text_diff.h - unified diffs of two values, by the system's `diff`.
 *
 * The values reach `diff` through memory, never through a file on a disk, since they may be secrets.
 */
#ifndef CORACLE_CLI_CONFIG_TEXT_DIFF_H
#define CORACLE_CLI_CONFIG_TEXT_DIFF_H

#include "base/bytes.h"

/* Returns true if the value is UTF-8 without a zero byte. */
bool text_diff_is_text(struct bytes value);

/* Appends the hunks that turn `old` into `new`, without the two header lines. Both must be text. Returns false, and
   appends nothing, if `diff` isn't installed or has failed. */
bool text_diff_append(struct bytes old, struct bytes new, struct buffer *out);

#endif
