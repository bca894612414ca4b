#include "cli/remote_context.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/shell_word.h"
#include "cli/cli.h"
#include "cli/client_context.h"
#include "os/file.h"

static struct applied_context {
    struct client_context context;
    const char *ca_file; /* the file with the CAs, which may be the context itself; or NULL */
} applied[REMOTE_SIDE_COUNT];
static struct buffer context_problems;

/* A context replaces the variable with each of these prefixes for each of these flags. */
static const char *const variable_prefixes[] = {"CORACLE_", "ETCDCTL_"};
static const char *const replaced_flags[] = {
    "endpoints", "user", "password", "password-file",           "auth-jwt-token",
    "cacert",    "cert", "key",      "insecure-skip-tls-verify"};
#define REPLACED_VARIABLE_COUNT (ARRAY_COUNT(variable_prefixes) * ARRAY_COUNT(replaced_flags))

static const char *replaced_variable(size_t index, char name[static 64])
{
    size_t count = ARRAY_COUNT(replaced_flags);
    return options_variable_name(variable_prefixes[index / count], replaced_flags[index % count], name);
}

static bool check_no_other_variable(void)
{
    struct buffer names = {0};
    for (size_t i = 0; i < REPLACED_VARIABLE_COUNT; i++) {
        char name[64];
        const char *value = getenv(replaced_variable(i, name));
        if (value != NULL && value[0] != '\0') buffer_append_format(&names, " %s", name);
    }
    bool good =
        names.size == 0 ||
        buffer_fail(&context_problems,
                    "CORACLE_CONTEXT is set beside variables that may belong to another cluster; run `unset%s`, "
                    "or use --context, which ignores them\n",
                    buffer_string(&names));
    buffer_free(&names);
    return good;
}

/* Returns true if each endpoint of `list` is in `own`. An invalid list is reported later. */
static bool are_own_endpoints(const char *list, const char *own)
{
    struct client_endpoint given[CLIENT_ENDPOINTS_MAX], known[CLIENT_ENDPOINTS_MAX];
    struct buffer ignored = {0};
    uint32_t given_count = client_endpoints_parse(list, CLIENT_PORT_DEFAULT, given, &ignored);
    uint32_t known_count = client_endpoints_parse(own, CLIENT_PORT_DEFAULT, known, &ignored);
    buffer_free(&ignored);

    for (uint32_t i = 0; i < given_count; i++) {
        uint32_t j = 0;
        while (j < known_count && (given[i].port != known[j].port || strcmp(given[i].host, known[j].host) != 0)) j++;
        if (j == known_count) return false;
    }
    return true;
}

/* Checks --endpoints. `options->secured` says whether the context's own endpoints use TLS. */
static bool check_typed_endpoints(const struct remote_options *options, const struct applied_context *source)
{
    const struct client_context *context = &source->context;
    bool uses_tls = remote_is_secured(options);
    bool is_verified = uses_tls && source->ca_file != NULL && options->tls.ca_file == source->ca_file &&
                       !options->tls.skips_verification;
    if (is_verified || (are_own_endpoints(options->endpoints, context->endpoints) && (uses_tls || !options->secured)))
        return true;

    return buffer_fail(&context_problems,
                       "--endpoints=%s isn't among the endpoints of the context %s (%s), and wouldn't be verified by a "
                       "CA of that context. For another cluster, %s\n",
                       options->endpoints, context->path, context->endpoints,
                       options->context_flag != NULL ? "leave out --context"
                                                     : "put `CORACLE_CONTEXT=` before the command");
}

static void fill_from_context(struct remote_options *options, struct applied_context *source)
{
    struct client_context *context = &source->context;
    source->ca_file = context->ca != NULL ? context->path : client_context_path_of(context, context->ca_file);
    const struct remote_tls own = {.ca_file = source->ca_file,
                                   .certificate = context->certificate != NULL ? context->path : NULL};
    options->context = context;
    options->secured = remote_is_secured(&(struct remote_options){.endpoints = context->endpoints, .tls = own});

    struct remote_tls *tls = &options->tls;
    if (tls->ca_file == NULL) tls->ca_file = own.ca_file;
    if (tls->certificate == NULL && tls->key == NULL) tls->certificate = own.certificate;

    /* The context takes the rank of the variables, which it excludes. */
    struct credentials_options *credentials = &options->credentials;
    if (credentials->from[CREDENTIALS_FLAGS].user == NULL && credentials->from[CREDENTIALS_FLAGS].token == NULL) {
        credentials->from[CREDENTIALS_CORACLE].user = context->user;
        credentials->from[CREDENTIALS_CORACLE].password_file = client_context_path_of(context, context->password_file);
    }
}

void remote_context_apply(struct remote_options *options, const char *name, enum remote_side side)
{
    struct applied_context *source = &applied[side];
    if (side == REMOTE_FIRST_CLUSTER) buffer_free(&context_problems);
    client_context_free(&source->context);

    bool good = (options->context_flag != NULL || check_no_other_variable()) &&
                client_context_read(name, &source->context, &context_problems);
    if (good) fill_from_context(options, source);
    if (good && options->endpoints != NULL) good = check_typed_endpoints(options, source);
    if (!good) {
        options->endpoints = "";
        options->origin = REMOTE_FROM_UNUSABLE_CONTEXT;
        return;
    }

    options->origin = options->endpoints != NULL ? REMOTE_FROM_ARGUMENT : REMOTE_FROM_CONTEXT;
    if (options->endpoints == NULL) options->endpoints = source->context.endpoints;
    /* This is no error, because CI systems and Kubernetes hand out secrets with such permissions. */
    if (source->context.is_exposed) {
        cli_error("warning: other users can read or change the context, which has a private key; run chmod 600 %s",
                  shell_word_of(source->context.path).text);
    }
}

void remote_context_print_problems(void)
{
    cli_print_error(buffer_bytes(&context_problems));
}

void remote_context_pass_on(const struct remote_options *options)
{
    if (options->context_flag == NULL || options->context == NULL) return;

    char name[64], *path = os_absolute_path(options->context->path);
    /* The ETCDCTL_ variables stay. etcdctl knows no context, and without them it would write to 127.0.0.1:2379. */
    for (size_t i = 0; i < ARRAY_COUNT(replaced_flags); i++)
        unsetenv(options_variable_name("CORACLE_", replaced_flags[i], name));
    CHECK(setenv("CORACLE_CONTEXT", path, 1) == 0);
    mem_free(path);
}

void remote_context_withdraw(struct remote_options *options)
{
    for (const struct applied_context *source = applied; source < applied + REMOTE_SIDE_COUNT; source++) {
        if (options->context != &source->context) continue;
        if (options->tls.ca_file == source->ca_file) options->tls.ca_file = NULL;
        if (options->tls.certificate == source->context.path) options->tls.certificate = NULL;
        options->credentials.from[CREDENTIALS_CORACLE].user = NULL;
        options->credentials.from[CREDENTIALS_CORACLE].password_file = NULL;
        options->secured = false;
    }
    options->context = NULL;
    options->context_flag = NULL;
}

enum error remote_context_read_pem(const char *path, enum certificate_part part, struct certificate_file *out,
                                   char text[static ERROR_TEXT_BYTES])
{
    bool is_context = client_context_has_suffix(path);
    for (const struct applied_context *source = applied; source < applied + REMOTE_SIDE_COUNT; source++) {
        if (source->context.path == NULL || strcmp(source->context.path, path) != 0) continue;
        if (!source->context.is_regular) return client_context_parse_pem(&source->context, part, out, text);
        is_context = true;
    }
    return is_context ? client_context_read_pem(path, part, out, text) : certificate_file_read(path, out, text);
}
