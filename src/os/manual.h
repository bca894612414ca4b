/*
 * manual.h - says where the manual is installed.
 *
 * A message names a page by its path in the repository, such as docs/guides/lost-quorum.md. The code that prints or
 * logs such a message adds the location, so that no message has to.
 */
#ifndef CORACLE_OS_MANUAL_H
#define CORACLE_OS_MANUAL_H

#include "base/bytes.h"

/* Looks for the manual beside `executable`, which is an absolute path, and then in the system's directories. Call it
   once, before any thread starts, and before the process is confined. */
void os_manual_locate(const char *executable);

/* Returns a static sentence without a period that says where docs/ is. Returns NULL if `message` names no page, or if
   os_manual_locate wasn't called, as in a program that embeds the library. */
const char *os_manual_hint(struct bytes message);

#endif
