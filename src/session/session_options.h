/*
 * Connection settings and credentials. All pointers are borrowed.
 */
#ifndef CORACLE_SESSION_SESSION_OPTIONS_H
#define CORACLE_SESSION_SESSION_OPTIONS_H

#include "client/endpoints.h"
#include "os/tls_settings.h"

#define SESSION_PASSWORD_FILE_BYTES_MAX 4096u

struct credentials {
    const char *user, *password; /* both NULL if there is no user */
    const char *password_file;   /* its first line is the password, which is reread for each login; may be NULL */
    const char *token;           /* an auth token; NULL if there is none */
};

struct session_options {
    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    uint32_t endpoint_count; /* at least 1 */
    struct credentials credentials;
    bool uses_tls;
    struct os_tls_settings tls;
    uint64_t timeout_ms;
    const void *context; /* opaque to the session; see session_options_of */
};

#endif
