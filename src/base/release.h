/*
 * release.h - releases as numbers: 1000 * major + minor, so "0.5.1" is 5.
 *
 * The patch number doesn't count, since all patches of a release read and write the same formats.
 */
#ifndef CORACLE_BASE_RELEASE_H
#define CORACLE_BASE_RELEASE_H

#include <stdint.h>

/* Returns 0 if the text doesn't begin with two numbers. */
uint32_t release_of(const char *version);

/* Writes a release as "0.5". `out` has RELEASE_TEXT_BYTES. */
#define RELEASE_TEXT_BYTES 24
void release_format(uint32_t release, char *out);

#endif
