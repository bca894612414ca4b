/*
 * remote.h - the connection flags of client commands (endpoints, user, TLS), and the sessions created from them.
 *
 * If --context or CORACLE_CONTEXT selects a context, remote_context.h has the rules.
 *
 * Otherwise the endpoints come from the first of: --endpoints, CORACLE_ENDPOINTS, ETCDCTL_ENDPOINTS, the local cluster
 * in CORACLE_CLUSTER_DIR or ./local-cluster (run/local_cluster.h), and 127.0.0.1:7777. etcdctl has its own rules.
 */
#ifndef CORACLE_CLI_REMOTE_H
#define CORACLE_CLI_REMOTE_H

#include "base/options.h"
#include "cli/cli.h"
#include "cli/remote_options.h"
#include "client/blocking/session.h"

struct os_tls;

/* The connection flags: endpoints, credentials and TLS. */
#define REMOTE_ENDPOINTS_ROW(options)                                                                                  \
    OPT_TEXT("context", &(options)->context_flag, "NAME",                                                              \
             "A file with the endpoints, the CA and the credentials: its path, or its name in ~/.config/coracle.",     \
             .is_common = true),                                                                                       \
        OPT_TEXT("endpoints", &(options)->endpoints, "HOST:PORT,…",                                                    \
                 "Nodes to connect to. If one is down, the next one is tried. The default port is 7777.",              \
                 .is_common = true),                                                                                   \
        CREDENTIALS_ROWS(&(options)->credentials), REMOTE_TLS_ROWS(&(options)->tls)
#define REMOTE_TLS_ROWS(tls)                                                                                           \
    OPT_TEXT("cacert", &(tls)->ca_file, "PATH",                                                                        \
             "Use TLS, and verify the nodes' certificates against the CAs in this file.", .is_common = true),          \
        OPT_TEXT("cert", &(tls)->certificate, "PATH", "Use TLS, and present this client certificate.",                 \
                 .is_common = true),                                                                                   \
        OPT_TEXT("key", &(tls)->key, "PATH", "The private key of --cert, unless it is in the same file.",              \
                 .is_common = true),                                                                                   \
        OPT_SWITCH("insecure-skip-verify", &(tls)->skips_verification,                                                 \
                   "Use TLS, but don't verify the nodes' certificates.", .second_name = "insecure-skip-tls-verify",    \
                   .is_common = true)
#define REMOTE_TIMEOUT_ROW(options)                                                                                    \
    OPT_DURATION("timeout", &(options)->timeout_ms, "MS",                                                              \
                 "Request timeout in milliseconds. Large writes get an extra second per 4 MiB.", .unit = DURATION_MS,  \
                 .is_common = true, .low = 1, .high = 3600000)
#define REMOTE_JSON_ROW(options) OPT_SWITCH("json", &(options)->json, "Print the output as JSON.")

#define REMOTE_WRITE_OUT_ROW(options)                                                                                  \
    OPT_TEXT("write-out", &(options)->write_out, "FORMAT",                                                             \
             "\"json\": the full response in etcd's JSON format, with base64 keys and values; \"simple\": text.")

#define REMOTE_ENVIRONMENT_TEXT CLI_EXIT_TEXT "\n" REMOTE_FLAGS_TEXT
#define REMOTE_FLAGS_TEXT                                                                                              \
    "See `coracle connection` for the connection flags, such as --context, --endpoints and --user.\n"

/* The default of --timeout. */
#define REMOTE_TIMEOUT_MS 5000u

/* Returns the defaults: endpoints from CORACLE_ENDPOINTS, ETCDCTL_ENDPOINTS or 127.0.0.1:7777, a timeout of 5 s, and
   the credentials and TLS files from the environment. */
struct remote_options remote_options_default(void);

/* Call this once the flags are parsed. Sets `origin`, and applies the context. If nothing has set the endpoints, selects the local
   cluster, if there is one, with those of its TLS files that the user hasn't replaced. These strings are valid until
   the next call. An unusable cluster is reported only on connecting, because some commands can work without nodes. */
void remote_choose_endpoints(struct remote_options *options);

/* Returns the options for a second cluster. If `endpoints` (borrowed) is the path of a context, with its suffix, that
   context has all settings. Otherwise the cluster gets the user's flags, but nothing from the first cluster's context,
   and none of the local cluster's TLS files. */
struct remote_options remote_for_second_cluster(const struct remote_options *options, const char *endpoints);

/* For the help of a command that calls remote_for_second_cluster. */
#define REMOTE_SECOND_CLUSTER_TEXT                                                                                     \
    "The user and TLS flags apply to both clusters; prefix an address with http:// if that cluster has no\n"           \
    "TLS. A context applies to one cluster. ENDPOINTS may be the path of another, ending in .context.\n"

/* Appends which cluster the options lead to: the endpoints, and the context or the variable that has selected them. */
void remote_append_cluster(const struct remote_options *options, struct buffer *out);
/* Prints that as a line of a plan, on stdout. */
void remote_print_cluster(const struct remote_options *options);
/* Prints it on stderr, if that is a terminal. This is for a change that has neither a plan nor a prompt. */
void remote_announce_cluster(const struct remote_options *options);

/* Appends the name of the user as whom the client presents itself, if it knows one. Returns what proves it: "password",
   "auth token" or "certificate", or NULL for an anonymous client. */
const char *remote_append_identity(const struct remote_options *options, struct buffer *out);

/* Returns "NAMESPACE/STATEFULSET" from CORACLE_STATEFULSET, or NULL. It describes the endpoints of the environment. */
const char *remote_stateful_set(void);

/* Returns the name of the environment variable that sets the endpoints or the context, or NULL. */
const char *remote_endpoints_variable(void);

enum remote_format { REMOTE_TEXT, REMOTE_JSON, REMOTE_ETCD_JSON };
enum remote_format remote_format(const struct remote_options *options);

/* Loads the certificates and keys that the options name. `protocol` is the ALPN protocol name. Sets *out to NULL if TLS
   isn't used; otherwise the caller frees it. On failure, prints the error and returns false. */
bool remote_tls_new(const struct remote_options *options, const char *protocol, struct os_tls **out);

/* Keeps children from inheriting a descriptor that has a credential, as with --password-file=/dev/fd/3. They could
   otherwise read the file again. Nor can they read this process through /proc. Stdin is replaced with /dev/null, so
   call this after connecting. */
void remote_withhold_credentials(const struct remote_options *options);

/* Records in `options` whether the current endpoints use TLS. Call it before replacing `endpoints` with addresses that
   nodes report: those have no scheme, and must use the same transport. */
void remote_keep_scheme(struct remote_options *options);

/* Returns true if the command may connect to `address`, which a node reported. Credentials must not be sent over a
   weaker transport than the user chose. So `address` must use TLS in two cases: --endpoints uses TLS, or --endpoints
   names Unix sockets and the command has credentials. */
bool remote_may_query(const struct remote_options *options, const char *address);

/*
 * A command that is suggested to the user must reach the same cluster as the one that suggests it. So it repeats the
 * connection flags that the user has typed, except for passwords and auth tokens. What came from the environment or
 * from the local cluster applies to the next command by itself.
 */

/* Appends these flags, each after a space, and quoted for a shell. */
void remote_append_flags(const struct remote_options *options, struct buffer *out);
/* Appends a complete command with these flags. `argument` isn't quoted yet, and is "" if there is none. `flags` are the
   command's own, already quoted, or NULL. */
void remote_append_command(const struct remote_options *options, const char *command, const char *argument,
                           const char *flags, struct buffer *out);
/* Appends the flags with which `coracle etcdctl` reaches this one endpoint. It doesn't read Coracle's variables, so these
   include what came from them. Its TLS flags take the path of a context, too. */
void remote_append_etcdctl_flags(const struct remote_options *options, const char *endpoint, struct buffer *out);

/* Parses the endpoints into `out`, which must hold CLIENT_ENDPOINTS_MAX, and returns their count. On failure, prints
   the error and returns 0; the command then exits with CLI_USAGE. */
uint32_t remote_endpoints(const struct remote_options *options, struct client_endpoint *out);

/* Resolves the flags, and reads or prompts for the password. `out` borrows from `options`. Returns false after printing
   what is wrong: then the command exits with CLI_USAGE. */
bool remote_resolve(const struct remote_options *options, struct session_options *out);
/* Calls remote_resolve and session_new. `options` must outlive the session. With `signals`, the session catches
   termination signals (see session_signal). On failure, prints the error and returns NULL. */
struct session *remote_connect(const struct remote_options *options, bool signals);

/* Prints the last error of a session from remote_connect, prefixed with `what` unless that is NULL. Returns the exit
   code. If a signal interrupted the request, prints nothing and returns 128 plus the signal's number. */
int remote_fail(const struct session *session, const char *what);
/* Like remote_fail, for an error that the caller found in a response. `text` defaults to error_text(error). */
int remote_fail_with(const struct session *session, enum error error, const char *text);
/* Like remote_fail_with, without a session. `endpoint` has reported the error, or is "". `suggestion` may be NULL. */
int remote_print_failure(const struct remote_options *options, enum error error, const char *endpoint, const char *text,
                         const struct suggestion *suggestion);

#endif
