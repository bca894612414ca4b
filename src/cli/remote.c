#include "cli/remote.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/shell_word.h"
#include "cli/client_context.h"
#include "cli/commands.h"
#include "cli/remote_context.h"
#include "cli/run/local_cluster.h"
#include "cli/terminal.h"
#include "os/net/tls.h"

static const char default_endpoints[] = "127.0.0.1:7777";

/* What remote_choose_endpoints has read. Options borrow from it. */
static struct {
    struct local_cluster cluster;
    struct buffer endpoints, problems;
} local;

/* Returns the first of CORACLE_<name> and ETCDCTL_<name> that isn't empty, or NULL. */
static const char *getenv_connection_setting(const char *name)
{
    static const char *const prefixes[] = {"CORACLE_", "ETCDCTL_"};
    for (size_t i = 0; i < ARRAY_COUNT(prefixes); i++) {
        char full[64];
        snprintf(full, sizeof full, "%s%s", prefixes[i], name);
        const char *value = getenv(full);
        if (value != NULL && value[0] != '\0') return value;
    }
    return NULL;
}

struct remote_options remote_options_default(void)
{
    const char *endpoints = getenv_connection_setting("ENDPOINTS"),
               *trusts = getenv_connection_setting("INSECURE_SKIP_TLS_VERIFY");
    return (struct remote_options){
        .endpoints = endpoints != NULL ? endpoints : default_endpoints,
        .credentials = credentials_options_default(),
        .timeout_ms = REMOTE_TIMEOUT_MS,
        .tls = {.ca_file = getenv_connection_setting("CACERT"),
                .certificate = getenv_connection_setting("CERT"),
                .key = getenv_connection_setting("KEY"),
                .skips_verification = trusts != NULL && (strcmp(trusts, "true") == 0 || strcmp(trusts, "1") == 0)}};
}

const char *remote_stateful_set(void)
{
    const char *value = getenv("CORACLE_STATEFULSET");
    return value != NULL && value[0] != '\0' ? value : NULL;
}

static const char *getenv_context(void)
{
    const char *value = getenv("CORACLE_CONTEXT");
    return value != NULL && value[0] != '\0' ? value : NULL;
}

const char *remote_endpoints_variable(void)
{
    if (getenv_context() != NULL) return "CORACLE_CONTEXT";
    const char *value = getenv_connection_setting("ENDPOINTS");
    if (value == NULL) return NULL;
    return value == getenv("CORACLE_ENDPOINTS") ? "CORACLE_ENDPOINTS" : "ETCDCTL_ENDPOINTS";
}

static enum remote_origin use_local_cluster(struct remote_options *options)
{
    local_cluster_close(&local.cluster);
    buffer_free(&local.endpoints);
    buffer_free(&local.problems);
    if (!local_cluster_read(local_cluster_default_directory(), &local.cluster, &local.problems))
        return REMOTE_FROM_UNUSABLE_CLUSTER;

    local_cluster_append_endpoints(&local.cluster, false, &local.endpoints);
    options->endpoints = buffer_string(&local.endpoints);
    struct remote_tls *tls = &options->tls;
    if (tls->ca_file == NULL && !tls->skips_verification) tls->ca_file = local.cluster.ca_file;
    if (tls->certificate == NULL && tls->key == NULL) {
        tls->certificate = local.cluster.certificate;
        tls->key = local.cluster.key;
    }
    return REMOTE_FROM_LOCAL_CLUSTER;
}

/* Leaves only what the user has typed as flags. The endpoints may become NULL. */
static void forget_variables(struct remote_options *options)
{
    const struct remote_options preset = remote_options_default();
    struct remote_tls *tls = &options->tls;
    if (options->endpoints == preset.endpoints) options->endpoints = NULL;
    if (tls->ca_file == preset.tls.ca_file) tls->ca_file = NULL;
    if (tls->certificate == preset.tls.certificate) tls->certificate = NULL;
    if (tls->key == preset.tls.key) tls->key = NULL;
    if (preset.tls.skips_verification) tls->skips_verification = false;
    options->credentials =
        (struct credentials_options){.from[CREDENTIALS_FLAGS] = options->credentials.from[CREDENTIALS_FLAGS]};
}

void remote_choose_endpoints(struct remote_options *options)
{
    const char *context = options->context_flag != NULL ? options->context_flag : getenv_context();
    if (context != NULL) {
        forget_variables(options);
        remote_context_apply(options, context, REMOTE_FIRST_CLUSTER);
        return;
    }

    /* The pointers are compared, because a flag counts even if it repeats the default. */
    if (options->endpoints == default_endpoints) {
        options->origin = local_cluster_is_selected() ? use_local_cluster(options) : REMOTE_FROM_DEFAULT;
    } else if (options->endpoints == getenv_connection_setting("ENDPOINTS")) {
        options->origin = REMOTE_FROM_VARIABLE;
        options->stateful_set = remote_stateful_set();
    }
}

struct remote_options remote_for_second_cluster(const struct remote_options *options, const char *endpoints)
{
    struct remote_options second = *options;
    remote_context_withdraw(&second);
    second.endpoints = endpoints;
    second.origin = REMOTE_FROM_ARGUMENT;
    second.stateful_set = NULL;
    if (client_context_has_suffix(endpoints)) {
        second.endpoints = NULL;
        second.context_flag = endpoints;
        second.tls = (struct remote_tls){0};
        second.credentials = (struct credentials_options){0};
        remote_context_apply(&second, endpoints, REMOTE_SECOND_CLUSTER);
        return second;
    }

    if (second.tls.ca_file == local.cluster.ca_file) second.tls.ca_file = NULL;
    if (second.tls.certificate == local.cluster.certificate) second.tls.certificate = NULL;
    if (second.tls.key == local.cluster.key) second.tls.key = NULL;
    return second;
}

void remote_keep_scheme(struct remote_options *options)
{
    options->secured = remote_is_secured(options);
    if (!options->secured) options->tls = (struct remote_tls){0};
}

bool remote_may_query(const struct remote_options *options, const char *address)
{
    struct remote_options there = *options;
    there.endpoints = address;
    there.secured = remote_is_secured(options);
    if (remote_is_secured(&there)) return true;
    if (there.secured) return false;
    struct credentials_choice who;
    struct buffer problem = {0};
    bool has_secret = credentials_choose(&options->credentials, &who, &problem) && (who.user.size > 0 || who.token);
    buffer_free(&problem);
    return !has_secret || !client_endpoints_have_scheme(options->endpoints, "unix://");
}

enum remote_format remote_format(const struct remote_options *options)
{
    if (options->write_out != NULL && strcmp(options->write_out, "json") == 0) return REMOTE_ETCD_JSON;
    if (!options->json) return REMOTE_TEXT;
    return options->own_json ? REMOTE_JSON : REMOTE_ETCD_JSON;
}

uint32_t remote_endpoints(const struct remote_options *options, struct client_endpoint *out)
{
    if (options->origin == REMOTE_FROM_UNUSABLE_CONTEXT) {
        remote_context_print_problems();
        return 0;
    }
    if (options->origin == REMOTE_FROM_UNUSABLE_CLUSTER) {
        cli_print_error(buffer_bytes(&local.problems));
        cli_error("without --endpoints, commands use the local cluster in %s", local_cluster_default_directory());
        return 0;
    }
    struct buffer problem = {0};
    uint32_t count = client_endpoints_parse(options->endpoints, CLIENT_PORT_DEFAULT, out, &problem);
    if (count == 0) {
        const char *origin = options->origin == REMOTE_FROM_VARIABLE ? remote_endpoints_variable() : "--endpoints";
        cli_fail(CLI_USAGE, "%s: %.*s", origin, (int)problem.size, (const char *)problem.data);
    }
    buffer_free(&problem);
    return count;
}

static struct os_tls_settings tls_settings(const struct remote_tls *given, const char *protocol)
{
    return (struct os_tls_settings){
        .certificate_file = given->certificate,
        /* One file may hold both the certificate and the key. */
        .key_file = given->key != NULL ? given->key : given->certificate,
        .ca_file = given->ca_file,
        .reader = remote_context_read_pem,
        .skips_verification = given->skips_verification,
        .allows_weak_keys = given->allows_weak_keys,
        .protocols = protocol,
    };
}

/* Prints why a client can't be set up, and which files come from variables: the user may have forgotten a variable. */
static void report_setup_failure(const struct remote_tls *tls, const char *text)
{
    cli_error("%s", text);
    const char *names[] = {"CACERT", "CERT", "KEY"}, *paths[] = {tls->ca_file, tls->certificate, tls->key};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        if (paths[i] != NULL && paths[i] == getenv_connection_setting(names[i]))
            cli_error("the path %s is from CORACLE_%s or ETCDCTL_%s", paths[i], names[i], names[i]);
    }
}

bool remote_tls_new(const struct remote_options *options, const char *protocol, struct os_tls **out)
{
    const struct os_tls_settings settings = tls_settings(&options->tls, protocol);
    char text[ERROR_TEXT_BYTES];
    *out = NULL;
    if (!remote_is_secured(options)) return true;
    *out = os_tls_new(&settings, &logger_none, text);
    if (*out == NULL) report_setup_failure(&options->tls, text);
    return *out != NULL;
}

static void withhold_descriptor(const char *path)
{
    int fd = -1;
    if (path == NULL) return;
    if (strcmp(path, "-") == 0 || strcmp(path, "/dev/stdin") == 0) fd = STDIN_FILENO;
    if (fd < 0 && sscanf(path, "/dev/fd/%9d", &fd) != 1 && sscanf(path, "/proc/self/fd/%9d", &fd) != 1) return;

    /* If the number wasn't inherited, it may be one of the event loop's by now, so it must stay open. */
    if (fd > STDERR_FILENO) {
        fcntl(fd, F_SETFD, FD_CLOEXEC);
        return;
    }
    int null = open("/dev/null", O_RDWR | O_CLOEXEC);
    if (null < 0 || dup2(null, fd) < 0) close(fd);
    if (null >= 0) close(null);
}

void remote_withhold_credentials(const struct remote_options *options)
{
    for (int i = 0; i < CREDENTIALS_SOURCE_COUNT; i++) withhold_descriptor(options->credentials.from[i].password_file);
    if (options->context != NULL) withhold_descriptor(options->context->path);
    withhold_descriptor(options->tls.certificate);
    withhold_descriptor(options->tls.key);
    prctl(PR_SET_DUMPABLE, 0); /* or a child could read this process's variables and memory; exec resets it */
}

/* ---- suggested commands ---- */

static void append_flag(const char *flag, const char *value, struct buffer *out)
{
    if (value == NULL) return;
    buffer_append_format(out, " --%s=", flag);
    shell_append_word(out, value);
}

/* Returns `path` if it comes from a flag, and otherwise NULL. As in remote_choose_endpoints, the pointers tell. */
static const char *path_from_flag(const char *path, const char *variable, const char *of_local_cluster)
{
    return path != getenv_connection_setting(variable) && path != of_local_cluster ? path : NULL;
}

void remote_append_flags(const struct remote_options *options, struct buffer *out)
{
    struct remote_options typed = *options;
    remote_context_withdraw(&typed);
    const struct remote_tls *tls = &typed.tls;
    append_flag("context", options->context_flag, out);
    if (options->origin == REMOTE_FROM_ARGUMENT) append_flag("endpoints", options->endpoints, out);
    append_flag("cacert", path_from_flag(tls->ca_file, "CACERT", local.cluster.ca_file), out);
    append_flag("cert", path_from_flag(tls->certificate, "CERT", local.cluster.certificate), out);
    append_flag("key", path_from_flag(tls->key, "KEY", local.cluster.key), out);
    if (tls->skips_verification) buffer_append_string(out, " --insecure-skip-verify");

    const char *user = options->credentials.from[CREDENTIALS_FLAGS].user;
    if (user != NULL) {
        char *name = mem_format("%.*s", (int)strcspn(user, ":"), user); /* a password may follow the colon */
        append_flag("user", name, out);
        mem_free(name);
    }
    append_flag("password-file", options->credentials.from[CREDENTIALS_FLAGS].password_file, out);
}

void remote_append_etcdctl_flags(const struct remote_options *options, const char *endpoint, struct buffer *out)
{
    bool is_secured = remote_is_secured(options);
    char *url = mem_format("%s%s", is_secured && strstr(endpoint, "://") == NULL ? "https://" : "", endpoint);
    append_flag("endpoints", url, out);
    mem_free(url);
    if (is_secured) {
        append_flag("cacert", options->tls.ca_file, out);
        append_flag("cert", options->tls.certificate, out);
        append_flag("key", options->tls.key, out);
        if (options->tls.skips_verification) buffer_append_string(out, " --insecure-skip-tls-verify");
    }

    struct credentials_choice who;
    struct buffer problem = {0};
    if (credentials_choose(&options->credentials, &who, &problem) && who.user.data != NULL) {
        char *name = mem_format("%.*s", (int)who.user.size, (const char *)who.user.data);
        append_flag("user", name, out);
        mem_free(name);
    }
    buffer_free(&problem);
}

void remote_append_command(const struct remote_options *options, const char *command, const char *argument,
                           const char *flags, struct buffer *out)
{
    buffer_append_format(out, "coracle %s", command);
    bool looks_like_flag = argument[0] == '-';
    if (argument[0] != '\0' && !looks_like_flag) {
        buffer_append_byte(out, ' ');
        shell_append_word(out, argument);
    }
    if (flags != NULL) buffer_append_format(out, " %s", flags);
    remote_append_flags(options, out);
    if (looks_like_flag) {
        buffer_append_string(out, " -- ");
        shell_append_word(out, argument);
    }
}

/* Appends the clause that ends an error message. */
static void append_suggestion(const struct remote_options *options, const struct suggestion *suggestion,
                              struct buffer *out)
{
    buffer_append_format(out, "; %s`", suggestion->effect == NULL ? "see " : "");
    remote_append_command(options, suggestion->command, suggestion->argument, suggestion->flag, out);
    buffer_append_byte(out, '`');
    if (suggestion->effect != NULL) buffer_append_format(out, " %s", suggestion->effect);
}

/* ---- saying where a command goes, and as whom ---- */

void remote_append_cluster(const struct remote_options *options, struct buffer *out)
{
    buffer_append_string(out, options->endpoints);
    if (options->context != NULL) {
        buffer_append_format(out, " (context %s)", options->context->path);
    } else if (options->origin == REMOTE_FROM_VARIABLE) {
        buffer_append_format(out, " (from %s)", remote_endpoints_variable());
    } else if (options->origin == REMOTE_FROM_LOCAL_CLUSTER) {
        buffer_append_string(out, " (the local cluster)");
    }
}

static void print_cluster_line(const struct remote_options *options, FILE *stream)
{
    struct buffer cluster = {0};
    remote_append_cluster(options, &cluster);
    fprintf(stream, "Cluster: %s\n", buffer_string(&cluster));
    buffer_free(&cluster);
}

void remote_print_cluster(const struct remote_options *options)
{
    print_cluster_line(options, stdout);
}

void remote_announce_cluster(const struct remote_options *options)
{
    bool is_known = options->origin != REMOTE_FROM_UNUSABLE_CONTEXT && options->origin != REMOTE_FROM_UNUSABLE_CLUSTER;
    if (is_known && isatty(STDERR_FILENO)) print_cluster_line(options, stderr);
}

const char *remote_append_identity(const struct remote_options *options, struct buffer *out)
{
    struct credentials_choice who;
    struct buffer problem = {0};
    credentials_choose(&options->credentials, &who, &problem);
    buffer_free(&problem);
    if (who.token != NULL) return "auth token";
    if (who.user.size > 0) {
        buffer_append(out, who.user.data, who.user.size);
        return "password";
    }
    if (options->tls.certificate == NULL || !remote_is_secured(options)) return NULL;

    struct certificate_file file;
    char text[ERROR_TEXT_BYTES];
    if (remote_context_read_pem(options->tls.certificate, CERTIFICATE_PART_CHAIN, &file, text) == ERR_OK) {
        if (file.certificate_count > 0) buffer_append_string(out, file.certificates[0]->common_name);
        certificate_file_free(&file);
    }
    return "certificate";
}

/* ---- sessions ---- */

bool remote_resolve(const struct remote_options *options, struct session_options *out)
{
    if (options->write_out != NULL && strcmp(options->write_out, "json") != 0 &&
        strcmp(options->write_out, "simple") != 0) {
        return cli_error("--write-out: unknown format \"%s\"; use json or simple", options->write_out);
    }
    if (options->tls.key != NULL && options->tls.certificate == NULL)
        return cli_error("--key is the private key of a TLS client certificate, and needs --cert");
    *out = (struct session_options){
        .uses_tls = remote_is_secured(options),
        .tls = tls_settings(&options->tls, "h2"),
        .timeout_ms = options->timeout_ms,
        .context = options,
    };
    out->endpoint_count = remote_endpoints(options, out->endpoints);
    if (out->endpoint_count == 0 || !credentials_find(&options->credentials, &out->credentials)) return false;
    out->credentials.stateful_set = options->stateful_set;
    return true;
}

struct session *remote_connect(const struct remote_options *options, bool signals)
{
    struct session_options resolved;
    char text[ERROR_TEXT_BYTES];
    if (!remote_resolve(options, &resolved)) return NULL;
    struct session *session = session_new(&resolved, signals, text);
    if (session == NULL) report_setup_failure(&options->tls, text);
    return session;
}

/* Says where the endpoints come from, unless the user has just typed them. */
static void print_endpoints_origin(const struct remote_options *options)
{
    if (options->origin == REMOTE_FROM_VARIABLE) {
        cli_error("the endpoints come from %s", remote_endpoints_variable());
    } else if (options->origin == REMOTE_FROM_CONTEXT) {
        cli_error("the endpoints come from the context %s", options->context->path);
    } else if (options->context != NULL && options->context_flag == NULL) {
        cli_error("the other settings come from CORACLE_CONTEXT, which is %s", options->context->path);
    } else if (options->origin == REMOTE_FROM_LOCAL_CLUSTER) {
        cli_error("the endpoints come from the local cluster in %s; start it with `coracle cluster up`, or name other "
                  "nodes with --endpoints",
                  local.cluster.directory);
    } else if (options->origin == REMOTE_FROM_DEFAULT) {
        cli_error("%s is the default, since this directory has no local cluster; name other nodes with --endpoints",
                  default_endpoints);
    }
}

int remote_print_failure(const struct remote_options *options, enum error error, const char *endpoint, const char *text,
                         const struct suggestion *suggestion)
{
    /* Omit the endpoint for a network error, whose message already names each endpoint that was tried. */
    bool is_unreachable = error == ERR_NETWORK || error == ERR_UNTRUSTED;
    const char *where = !is_unreachable && endpoint[0] != '\0' ? endpoint : NULL;
    bool json = remote_format(options) != REMOTE_TEXT;
    struct buffer message = {0};
    buffer_append_string(&message, text != NULL ? text : error_text(error));
    if (suggestion != NULL && suggestion->command != NULL) append_suggestion(options, suggestion, &message);
    int exit_code = cli_print_failure(json, error, where, buffer_string(&message));
    buffer_free(&message);
    if (is_unreachable && !json) print_endpoints_origin(options);
    return exit_code;
}

int remote_fail_with(const struct session *session, enum error error, const char *text)
{
    /* A script must not take this for an outage, which it would retry forever. */
    bool is_untrusted = error == ERR_NETWORK && session_is_untrusted(session);
    return remote_print_failure(session_options_of(session)->context, is_untrusted ? ERR_UNTRUSTED : error,
                                session_endpoint(session), text,
                                error == session_error(session) ? session_suggestion(session) : NULL);
}

int remote_fail(const struct session *session, const char *what)
{
    char message[SESSION_EXPLANATION_BYTES];
    if (session_signal(session) != 0) return 128 + session_signal(session);
    return remote_fail_with(session, session_error(session), session_explain_error(session, what, message));
}

/* ---- `coracle connection` ---- */

int connection_command(int argument_count, char **arguments)
{
    (void)argument_count, (void)arguments;
    struct remote_options options = remote_options_default();
    struct option_row rows[] = {REMOTE_ENDPOINTS_ROW(&options), REMOTE_TIMEOUT_ROW(&options)};
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++) rows[i].is_common = false;
    const struct option_table table = {
        .usage = "coracle COMMAND [flags]",
        .description = "All commands that connect to nodes accept these flags.\n",
        .environment =
            "A context is one file with all that a client needs; `coracle cert` writes one for each client.\n"
            "--context or CORACLE_CONTEXT selects it by a path, which has a slash or ends in .context. Any other\n"
            "NAME means NAME.context in $XDG_CONFIG_HOME/coracle, or else in ~/.config/coracle. --context ignores\n"
            "the variables below, and CORACLE_CONTEXT must not be set beside them. Beside a context, --endpoints\n"
            "must be among its own, or be verified by its CA. The COMMAND of lock, elect and watch gets\n"
            "--context as CORACLE_CONTEXT, with the context's own identity and not that of --user or --cert.\n"
            "It gets none of the CORACLE_ variables below, but keeps the ETCDCTL_ ones, which etcdctl needs.\n"
            "See docs/guides/certificates.md.\n\n"
            "Without a context, a flag that isn't given is read from the environment: --endpoints from\n"
            "CORACLE_ENDPOINTS or else ETCDCTL_ENDPOINTS, and likewise USER, PASSWORD, PASSWORD_FILE,\n"
            "AUTH_JWT_TOKEN, CACERT, CERT, KEY and INSECURE_SKIP_TLS_VERIFY.\n\n"
            "If neither a flag nor a variable sets the endpoints, commands use the local cluster\n"
            "(`coracle cluster`) and its certificates. They look for it in CORACLE_CLUSTER_DIR, or else in\n"
            "`./local-cluster`. A cluster in `./local-cluster` must belong to you, be writable only by you, and\n"
            "have only loopback addresses. Without a local cluster, commands use 127.0.0.1:7777.\n\n"
            "If CORACLE_STATEFULSET is set to \"NAMESPACE/NAME\", and the endpoints come from the environment,\n"
            "commands send credentials and requests only to pods of that StatefulSet.\n\n"
            "A connection uses TLS if its endpoint begins with https://, or if a TLS flag is set.\n",
        .examples = "  coracle status --context=certs/root.context\n"
                    "  coracle status --endpoints=10.0.0.1:7777,10.0.0.2:7777\n"
                    "  coracle get message --endpoints=https://db.example.org --cacert=ca.crt --user=alice\n",
        OPTION_ROWS(rows),
    };
    char help_flag[] = "--help";
    char *only_help[] = {help_flag, NULL};
    return cli_exit_of_options(cli_read_options(&table, 1, only_help, NULL, NULL));
}
