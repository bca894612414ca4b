/*
 * cert_files.h - a directory with a CA and the certificates and keys that it has signed.
 *
 *      DIR/ca.crt, ca.key        the CA. Nodes and clients need ca.crt; ca.key is only needed for signing.
 *      DIR/NAME.crt, NAME.key    a node or a client
 *      DIR/NAME.context          all that a client needs (cert_contexts.h)
 *
 * A certificate that is still valid is kept, so every operation is idempotent. A renewed certificate has the same
 * public key as the old one, so only NAME.crt changes. Therefore a node that reloads the files never sees a mismatched
 * pair, and renewal works even if NAME.key is missing.
 *
 * Functions that return an exit code print the error if it isn't CLI_OK.
 */
#ifndef CORACLE_CLI_RUN_CERT_FILES_H
#define CORACLE_CLI_RUN_CERT_FILES_H

#include "os/crypto/certificate.h"

#define CERT_FILES_CA "ca"
#define CERT_FILES_ADMINISTRATOR "root" /* the root user's name */
#define CERT_FILES_CA_DAYS 3650

struct cert_files {
    const char *directory; /* borrowed */
    uint64_t days;         /* how long new certificates of nodes and clients are valid */
    int64_t now_s;         /* Unix time */
    bool renew;            /* replace existing certificates */
    bool json;             /* print errors as JSON */
    struct certificate_pair ca;
};

enum cert_outcome { CERT_KEPT, CERT_MADE, CERT_RENEWED };

struct cert_result {
    enum cert_outcome outcome;
    char *path; /* the certificate file's path */
    struct certificate *certificate;
    const char *context; /* the path of a client's context, or NULL; borrowed, and set by the caller */
};
void cert_result_free(struct cert_result *result);

/* Returns a path such as "DIR/NAME.crt", owned by the caller. */
char *cert_files_path(const char *directory, const char *name, const char *extension);

/* Loads the CA. The caller must free `ca` with certificate_pair_free, even after a failure. */
int cert_files_open(struct cert_files *files);
/* Creates the directory and the CA if they are missing, and loads the CA. With `renew`, also renews a CA that would
   expire before the new certificates. */
int cert_files_create(struct cert_files *files, struct cert_result *out);

/* Validates the arguments for cert_files_add_node, without writing anything. */
int cert_files_check_node(const char *name, const char *hosts);
/* A node's certificate covers its name, `hosts` ("HOST,HOST", or ""), and localhost. A renewed one also covers the
   hosts that it covered before. */
int cert_files_add_node(struct cert_files *files, const char *name, const char *hosts, struct cert_result *out);
int cert_files_add_client(struct cert_files *files, const char *name, struct cert_result *out);

#define CERT_FILES_NODE_USES (CERTIFICATE_SERVER | CERTIFICATE_CLIENT)
/* Calls `visit` for each certificate in the directory that is named after its subject, and has exactly these uses. Stops
   at the first exit code that isn't CLI_OK, and returns it. */
typedef int cert_files_visitor(void *user, const struct certificate *certificate);
int cert_files_for_each(const struct cert_files *files, unsigned uses, cert_files_visitor *visit, void *user);

#endif
