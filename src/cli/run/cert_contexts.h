/*
 * cert_contexts.h - writes DIR/NAME.context (cli/client_context.h) for the clients in a directory of cert_files.h.
 *
 * A context is derived from ca.crt, NAME.crt, NAME.key and the endpoints. Root's context is where the directory
 * remembers the endpoints. If NAME.key has been removed, the key in the old context stays, and so do a user and a
 * password file that somebody has added.
 */
#ifndef CORACLE_CLI_RUN_CERT_CONTEXTS_H
#define CORACLE_CLI_RUN_CERT_CONTEXTS_H

#include "cli/run/cert_files.h"

struct configuration;

/* Returns the client addresses of `members`, or if that is NULL or has none, the endpoints of root's context. The caller frees the
   result. Returns NULL, with the reason in `why`, if neither has any. */
char *cert_contexts_endpoints(const struct cert_files *files, const struct configuration *members,
                              char why[static ERROR_TEXT_BYTES]);

/* Writes the context of the client `name`, and sets *path, which the caller frees, also after an error. Returns
   ERR_NOT_FOUND if the client's key isn't at hand, or the error of a file. */
enum error cert_contexts_write(const struct cert_files *files, const char *name, const char *endpoints, char **path,
                               char text[static ERROR_TEXT_BYTES]);

#endif
