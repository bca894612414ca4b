/*
 * password.h - reads passwords from places where others can't see them: a terminal without echo, or a file.
 */
#ifndef CORACLE_CLI_PASSWORD_H
#define CORACLE_CLI_PASSWORD_H

#include "base/bytes.h"

#define PASSWORD_BYTES_MAX 4096u

/*
 * Both functions store the password in `out`, with a zero byte at its end. If there is none, both print the reason and
 * return false.
 */

/* Asks on the terminal, even if stdin is something else. A new password has to be typed twice. `instead` names other
   ways to give the password, for the error message if there is no terminal. */
bool password_prompt(const char *user, bool is_new, const char *instead, struct buffer *out);
/* Reads the first line of a file. The path "-" means stdin. */
bool password_read(const char *path, struct buffer *out);

/* Warns on stderr that others can see the value of `flag`, and says what to use instead. */
void password_warn(const char *flag, const char *instead);

#endif
