#include <stdio.h>
#include <stdlib.h>

#include "base/types.h"
#include "cli/cli.h"
#include "cli/etcd/etcdctl_common.h"
#include "node/config.h"
#include "os/net/dns_srv.h"

/* ==== global flags ==== */

#define TIMEOUT_MS_MAX (24u * 3600 * 1000)

static struct {
    const char *endpoints, *format, *timeout, *user, *password, *token, *ignored, *domain, *service;
    struct remote_tls tls;
    bool hex, plain, plain_services, ignored_switch;
} given = {.endpoints = "127.0.0.1:2379", .format = "simple", .timeout = "5s", .plain = true, .plain_services = true};

#define IGNORED(flag) OPT_TEXT((flag), &given.ignored, "VALUE", NULL)

static const struct option_row rows[] = {
    OPT_TEXT("endpoints", &given.endpoints, "HOST:PORT,…", "Nodes to connect to.", .is_common = true),
    OPT_TEXT("write-out", &given.format, "FORMAT",
             "simple, fields, json, table or protobuf. Not every command supports every format.", .is_common = true),
    OPT_SWITCH("hex", &given.hex, "Print keys, values and IDs in hexadecimal.", .is_common = true),
    OPT_TEXT("command-timeout", &given.timeout, "DURATION", "Request timeout, such as 5s or 300ms.", .is_common = true),
    OPT_TEXT("user", &given.user, "NAME[:PASSWORD]",
             "User name for authentication. Prompts for the password if none is given.", .is_common = true),
    OPT_TEXT("password", &given.password, "PASSWORD", "The password of --user.", .is_common = true, .is_secret = true),
    OPT_TEXT("auth-jwt-token", &given.token, "TOKEN", "Authenticate with this token.", .is_common = true,
             .is_secret = true),
    REMOTE_TLS_ROWS(&given.tls),
    OPT_SWITCH("insecure-transport", &given.plain, "--insecure-transport=false uses TLS, even without other TLS flags.",
               .is_common = true),
    OPT_TEXT("discovery-srv", &given.domain, "DOMAIN",
             "Discover the endpoints from this domain's SRV records, _etcd-client-ssl._tcp and _etcd-client._tcp.",
             .is_common = true),
    OPT_TEXT("discovery-srv-name", &given.service, "NAME",
             "Append -NAME to the service name in SRV queries, as in _etcd-client-NAME._tcp.", .is_common = true),
    OPT_SWITCH("insecure-discovery", &given.plain_services,
               "--insecure-discovery=false uses only discovered endpoints with TLS.", .is_common = true),
    /* Accepted and ignored: settings of etcd's Go client that Coracle's client doesn't have. */
    IGNORED("dial-timeout"),
    IGNORED("keepalive-time"),
    IGNORED("keepalive-timeout"),
    IGNORED("max-request-bytes"),
    IGNORED("max-recv-bytes"),
    OPT_SWITCH("debug", &given.ignored_switch, NULL),
};

struct call_flags ctl_common_flags(void)
{
    return (struct call_flags)CALL_FLAGS(rows);
}

char **ctl_with_variables(struct arena *arena, int *count, char **arguments)
{
    char **all = arena_alloc(arena, (2 * ARRAY_COUNT(rows) + (size_t)*count + 1) * sizeof *all);
    int all_count = 0;
    for (size_t i = 0; i < 2 * ARRAY_COUNT(rows); i++) {
        const struct option_row *row = &rows[i / 2];
        const char *name = i % 2 == 0 ? row->name : row->second_name;
        struct buffer text = {0};
        if (name == NULL) continue;
        char variable[64];
        const char *value = getenv(options_variable_name("ETCDCTL_", name, variable));
        if (value != NULL && value[0] != '\0') {
            buffer_append_format(&text, "--%s=%s", name, value);
            all[all_count++] = arena_copy(arena, text.data, text.size);
        }
        buffer_free(&text);
    }
    memcpy(all + all_count, arguments, (size_t)*count * sizeof *all);
    *count += all_count;
    all[*count] = NULL;
    return all;
}

static void set_endpoints(struct remote_options *remote, const char *endpoints)
{
    remote->endpoints = endpoints;
    remote->tls = given.tls;
    remote->tls.allows_weak_keys = true;
    /* In etcdctl, unlike in `coracle`, --insecure-skip-tls-verify alone doesn't enable TLS. So clear that setting, and
       set it again only if the other flags enable TLS. */
    remote->tls.skips_verification = false;
    remote->tls.skips_verification = given.tls.skips_verification && remote_is_secured(remote);
}

bool ctl_use_endpoint(struct call_run *run, const char *endpoint)
{
    session_free(run->session);
    run->session = NULL;
    set_endpoints(&run->remote, endpoint);
    return call_connect(run, false);
}

/* Replaces the endpoints with those in the domain's etcd client SRV records. Plaintext nodes are used only if there are
   no TLS nodes and no flag requires TLS. Returns false if no endpoint is found. */
static bool ctl_discover_endpoints(struct arena *arena)
{
    static const char *const kinds[][2] = {{"etcd-client-ssl", "https"}, {"etcd-client", "http"}};
    bool wants_tls = !given.plain || given.tls.ca_file != NULL || given.tls.certificate != NULL;
    struct buffer found = {0};
    for (size_t i = 0; i < (given.plain_services && !wants_tls ? 2 : 1) && found.size == 0; i++) {
        char name[512], why[ERROR_TEXT_BYTES];
        struct os_srv nodes[CLIENT_ENDPOINTS_MAX];
        const char *service = given.service != NULL ? given.service : "";
        snprintf(name, sizeof name, "_%s%s%s._tcp.%s", kinds[i][0], service[0] != '\0' ? "-" : "", service,
                 given.domain);
        size_t count = os_srv_lookup(name, nodes, ARRAY_COUNT(nodes), why);
        for (size_t j = 0; j < count && j < ARRAY_COUNT(nodes); j++) {
            buffer_append_format(&found, "%s%s://%s:%u", j > 0 ? "," : "", kinds[i][1], nodes[j].host, nodes[j].port);
        }
    }
    if (found.size == 0) return false;
    given.endpoints = arena_copy(arena, found.data, found.size);
    buffer_free(&found);
    return true;
}

int ctl_apply_flags(struct call_run *run)
{
    struct remote_options *remote = &run->remote;
    bool has_unit = strspn(given.timeout, "0123456789.") < strlen(given.timeout);
    if (!has_unit || !settings_parse_duration(given.timeout, TIMEOUT_MS_MAX, &remote->timeout_ms)) {
        return cli_fail(CTL_FAILED, "--command-timeout: invalid duration \"%s\"; use one such as 5s or 300ms",
                        given.timeout);
    }
    run->format = text_find(given.format, call_format_names, CALL_FORMAT_COUNT);
    if (run->format == CALL_FORMAT_COUNT) {
        return cli_fail(CTL_BAD_FORMAT,
                        "--write-out: unknown format \"%s\"; use simple, fields, json, table or protobuf",
                        given.format);
    }
    if (given.domain != NULL && given.domain[0] != '\0' && !ctl_discover_endpoints(&run->arena)) {
        return cli_fail(CTL_FAILED,
                        "--discovery-srv: no usable SRV records in the domain %s; list the TLS records with "
                        "`host -t SRV _etcd-client-ssl._tcp.%s` (omit -ssl for the plaintext records)",
                        given.domain, given.domain);
    }
    run->hex = given.hex;
    remote->secured = !given.plain;
    set_endpoints(remote, given.endpoints);
    const char *preset = getenv("ETCDCTL_ENDPOINTS");
    remote->stateful_set = preset != NULL && strcmp(preset, given.endpoints) == 0 ? remote_stateful_set() : NULL;
    /* Store the credentials as if they came from environment variables. That suppresses the warning about secrets in
       the process list. */
    if (given.token != NULL && given.token[0] != '\0') {
        remote->credentials.from[CREDENTIALS_ETCDCTL].token = given.token;
    } else if (given.user != NULL && given.user[0] != '\0') {
        /* In the chart's pods, the variable has root's whole password file, of which only the first line counts. */
        size_t size = remote_stateful_set() != NULL ? strcspn(given.user, "\r\n") : strlen(given.user);
        remote->credentials.from[CREDENTIALS_ETCDCTL].user = arena_copy(&run->arena, given.user, size);
        if (given.password != NULL && given.password[0] != '\0')
            remote->credentials.from[CREDENTIALS_ETCDCTL].password = given.password;
        remote->credentials.etcdctl_prompt = "Password: ";
    }
    return CTL_OK;
}
