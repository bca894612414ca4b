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

/* The first release with a stored format. Every later one starts on its data. */
#define RELEASE_OLDEST_STORED "0.4"

/* Formats a release number as "0.5". `out` must hold RELEASE_TEXT_BYTES. */
#define RELEASE_TEXT_BYTES 24
void release_format(uint32_t release, char *out);

/*
 * ---- the version of this binary ----
 *
 * Meson compiles it into a single object file (version.c.in), so a version change costs one compilation and a link. The
 * upgrade tests link the same objects as `coracle-next`, with the next release number. All strings are static.
 */

/* Returns a version such as "0.5.0". */
const char *version_string(void);

/* Returns the value of HTTP's User-Agent header, such as "coracle/0.5.0" (RFC 9110 §10.1.5). */
const char *version_user_agent(void);

/* Returns the oldest release from which a cluster can be upgraded to this binary node by node, while it serves, such as
   "0.5" (docs/guides/upgrade.md). */
const char *version_oldest_rolling_release(void);

#endif
