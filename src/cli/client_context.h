/*
 * client_context.h - a context: one YAML file with all that a client needs for one cluster.
 *
 *      endpoints: https://10.0.0.1:7777,https://10.0.0.2:7777
 *      ca: |                    PEM; or ca_file: PATH
 *      certificate: |           PEM, with `key`
 *      key: |
 *      user: NAME               optional, with password_file: PATH
 *
 * A relative path starts in the context's directory. remote.h decides how a context combines with flags and variables,
 * and run/cert_contexts.h writes contexts.
 */
#ifndef CORACLE_CLI_CLIENT_CONTEXT_H
#define CORACLE_CLI_CLIENT_CONTEXT_H

#include "base/arena.h"
#include "os/crypto/certificate.h"

#define CLIENT_CONTEXT_SUFFIX ".context"

/* The fields are as the file has them, or NULL. `endpoints` is a valid list (client_endpoints_parse). */
struct client_context {
    const char *endpoints, *ca, *ca_file, *certificate, *key, *user, *password_file;
    const char *path;
    bool is_regular; /* otherwise it is a pipe, which can be read only once */
    bool is_exposed; /* it has a key, and every user of the machine may read or change it */
    struct arena arena;
};

bool client_context_has_suffix(const char *path);

/* `name` is a path if it has a slash or the suffix. Otherwise it stands for NAME.context in $XDG_CONFIG_HOME/coracle, or
   in ~/.config/coracle. On failure, appends lines to `problems`, which never quote a secret. The caller frees `out`,
   also after a failure. */
bool client_context_read(const char *name, struct client_context *out, struct buffer *problems);
void client_context_free(struct client_context *context);

/* Returns the path that the field `file` stands for, which belongs to the context, or NULL if `file` is NULL. */
const char *client_context_path_of(struct client_context *context, const char *file);

/* Parses one of the PEM fields. The errors are those of certificate_file_parse. */
enum error client_context_parse_pem(const struct client_context *context, enum certificate_part part,
                                    struct certificate_file *out, char text[static ERROR_TEXT_BYTES]);
/* A certificate_reader for the context at `path`. */
enum error client_context_read_pem(const char *path, enum certificate_part part, struct certificate_file *out,
                                   char text[static ERROR_TEXT_BYTES]);

/* Appends the fields as YAML. The PEM fields must have no control characters but newlines. */
void client_context_format(const struct client_context *context, struct buffer *out);

#endif
