/*
 * release.h - the version of this binary, and release numbers.
 *
 * A release number is 1000 * major + minor, so "0.5.1" is 5. The patch level is ignored, since all patches of a release
 * read and write the same formats.
 */
#ifndef CORACLE_BASE_RELEASE_H
#define CORACLE_BASE_RELEASE_H

#include <stdint.h>

/* Returns the release number of a version string, or 0 if the string doesn't begin with "MAJOR.MINOR". */
uint32_t release_of(const char *version);

/* Formats a release number as "0.5". `out` must hold RELEASE_TEXT_BYTES. */
#define RELEASE_TEXT_BYTES 24
void release_format(uint32_t release, char *out);

#endif
