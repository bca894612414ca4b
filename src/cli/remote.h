/*
 * remote.h - the flags of commands that talk to nodes: which nodes, as which user, and with which certificates.
 */
#ifndef CORACLE_CLI_REMOTE_H
#define CORACLE_CLI_REMOTE_H

#include "base/options.h"
#include "cli/cli.h"
#include "cli/credentials.h"
#include "session/session.h"

struct os_tls;

/* A file is NULL if it isn't given. */
struct remote_tls {
    const char *ca_file; /* authorities that sign the nodes' certificates */
    const char *certificate, *key;
    bool skips_verification;
};

/* The flags of every command that talks to nodes. */
struct remote_options {
    struct remote_tls tls;
    bool secured; /* use TLS even if neither `endpoints` nor `tls` ask for it */
    const char *endpoints;
    struct credentials_options credentials;
    uint64_t timeout_ms;
    bool json;
    /* For commands that speak the etcd interface. */
    const char *write_out; /* NULL, or a value of etcdctl's -w */
    bool own_json;         /* --json prints a format of its own, not that of -w json */
};

/* The flags for the endpoints, and for the user. */
#define REMOTE_ENDPOINTS_ROW(options)                                                                                  \
    OPT_TEXT("endpoints", &(options)->endpoints, "HOST:PORT,…",                                                        \
             "Nodes to ask. If one is down, the next one is tried. The default port is 7777.", .is_common = true),     \
        CREDENTIALS_ROWS(&(options)->credentials), REMOTE_TLS_ROWS(&(options)->tls)
#define REMOTE_TLS_ROWS(tls)                                                                                           \
    OPT_TEXT("cacert", &(tls)->ca_file, "PATH",                                                                        \
             "Use TLS, and accept nodes whose certificate is signed by an authority in this file.",                    \
             .is_common = true),                                                                                       \
        OPT_TEXT("cert", &(tls)->certificate, "PATH", "Use TLS, and present this client certificate.",                 \
                 .is_common = true),                                                                                   \
        OPT_TEXT("key", &(tls)->key, "PATH", "The private key of --cert, unless it is in the same file.",              \
                 .is_common = true),                                                                                   \
        OPT_SWITCH("insecure-skip-verify", &(tls)->skips_verification,                                                 \
                   "Use TLS, but don't check the certificates of the nodes.",                                          \
                   .second_name = "insecure-skip-tls-verify", .is_common = true)
#define REMOTE_TIMEOUT_ROW(options)                                                                                    \
    OPT_NUMBER("timeout", &(options)->timeout_ms, "MS",                                                                \
               "Give up after this many milliseconds. Large writes get a second more for each 4 MiB.",                 \
               .is_common = true, .low = 1, .high = 3600000)
#define REMOTE_JSON_ROW(options) OPT_SWITCH("json", &(options)->json, "Print JSON, for programs.")

#define REMOTE_WRITE_OUT_ROW(options)                                                                                  \
    OPT_TEXT("write-out", &(options)->write_out, "FORMAT",                                                             \
             "\"json\": the whole answer as etcd's JSON, keys and values in base64; \"simple\": text.")

#define REMOTE_ENVIRONMENT_TEXT CLI_EXIT_TEXT "\n" REMOTE_FLAGS_TEXT
#define REMOTE_FLAGS_TEXT                                                                                              \
    "`coracle connection` explains the flags for nodes, users and TLS, such as --endpoints and --user.\n"

/* The defaults of --endpoints and --timeout. */
#define REMOTE_DEFAULT_ENDPOINTS "127.0.0.1:7777"
#define REMOTE_TIMEOUT_MS 5000u

/* Returns the defaults: CORACLE_ENDPOINTS, ETCDCTL_ENDPOINTS or 127.0.0.1:7777; 5 s; and the user that variables
   name. */
struct remote_options remote_options_default(void);

enum remote_format { REMOTE_TEXT, REMOTE_JSON, REMOTE_ETCD_JSON };
enum remote_format remote_format(const struct remote_options *options);

/* Returns true if connections use TLS. This is so if an endpoint begins with https://, or if none begins with http://
   or unix:// and there are flags for TLS. */
bool remote_is_secured(const struct remote_options *options);

/* Reads the certificates and keys that the options name. `protocol` is the ALPN name of the protocol on the connections.
   *out is NULL if the options don't ask for TLS. Returns false after printing what is wrong with certificates or
   keys. */
bool remote_tls_new(const struct remote_options *options, const char *protocol, struct os_tls **out);

/* Keeps this choice for the addresses that nodes report, which have no scheme. */
void remote_keep_scheme(struct remote_options *options);

/* Returns true if a command may also ask the node at `address`, which another node reported. A secret must not leave by
   a way that the user didn't choose. So if the endpoints use TLS, the address must do so, too. After a Unix socket, it
   must do so if there is a user or a token. */
bool remote_may_query(const struct remote_options *options, const char *address);

/* Reads the endpoints into `out`, which has room for CLIENT_ENDPOINTS_MAX, and returns their number. Returns 0 after
   printing what is wrong with them: then the command exits with CLI_USAGE. */
uint32_t remote_endpoints(const struct remote_options *options, struct client_endpoint *out);

/* Resolves the flags, and reads or prompts for the password. `out` borrows from `options`. Returns false after printing
   what is wrong: then the command exits with CLI_USAGE. */
bool remote_resolve(const struct remote_options *options, struct session_options *out);
/* Does that, and calls session_new. `options` is borrowed. Returns NULL after printing what is wrong. */
struct session *remote_connect(const struct remote_options *options, bool signals);

/* Prints why the last call of a session from remote_connect failed. If `what` isn't NULL, it comes first, and names what
   couldn't be done. Returns the command's exit code. */
int remote_fail(const struct session *session, const char *what);
/* Does the same for an unexpected response. If `text` is NULL, the error's own text is printed. */
int remote_fail_with(const struct session *session, enum error error, const char *text);

#endif
