/*
 * ---- the version of this binary ----
 *
 * Meson compiles it into a single object file (version.c.in), so a version change costs one compilation and a link. The
 * upgrade tests link the same objects as `coracle-next`, with the next release number. All strings are static.
 */
#ifndef CORACLE_BASE_VERSION_H
#define CORACLE_BASE_VERSION_H

/* Returns a version such as "0.5.0". */
const char *version_string(void);

/* Returns the value of HTTP's User-Agent header, such as "coracle/0.5.0" (RFC 9110 §10.1.5). */
const char *version_user_agent(void);

/* Returns the oldest release of a cluster that this binary can upgrade, such as "0.4" (OPERATIONS.md, "Upgrades"). */
const char *version_oldest_release(void);

#endif
