/*
 * text_file.h - reads a text file that a person may have saved: settings, lists, passwords, secrets, archive keys and
 * transactions. Some editors add a UTF-8 byte order mark and Windows line ends, and neither makes a difference here.
 *
 * Nothing else is changed, and no encoding is detected. Values and JWT keys must stay byte for byte, and use file.h.
 */
#ifndef CORACLE_OS_TEXT_FILE_H
#define CORACLE_OS_TEXT_FILE_H

#include "base/bytes.h"

/*
 * Replaces `out` with the text of a file, or of stdin if `path` is NULL. The other arguments and the errors are those of
 * os_file_read. After EFBIG, `out` has the text of the first bytes_max + 1 bytes.
 */
bool text_file_read(const char *path, int open_flags, size_t bytes_max, struct buffer *out);

/* Removes the mark and the line ends of Windows from a text that had to be read in another way. */
void text_file_normalize(struct buffer *text);

/* Returns the first line of a text, without its end. That is where a file has its password or secret. */
struct bytes text_file_first_line(struct bytes text);

/* If the text has a single line, returns that without its end and its byte order mark. Otherwise returns all of it. */
struct bytes text_file_only_line(struct bytes text);

/* For a message about a zero byte. Every other byte of ASCII text is one if it was saved as UTF-16. */
#define TEXT_FILE_HAS_ZERO_BYTE "has a zero byte; if it was saved as UTF-16, save it as UTF-8"

#endif
