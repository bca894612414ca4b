#include "node/tls_config.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/crypto/certificate.h"

#define SECONDS_PER_DAY 86400

static const struct tls_port_config *port_config(const struct config *config, enum tls_port port)
{
    return port == TLS_CLIENT_PORT ? &config->client_tls : &config->peer_tls;
}

/* Returns true if the node generates its own certificate. A configured certificate takes precedence. */
static bool uses_auto_tls(const struct config *config, enum tls_port port)
{
    const struct tls_port_config *given = port_config(config, port);
    return given->is_automatic && given->cert_file == NULL;
}

bool tls_config_is_enabled(const struct config *config, enum tls_port port)
{
    return port_config(config, port)->cert_file != NULL || uses_auto_tls(config, port);
}

bool tls_config_requires_certificates(const struct config *config, enum tls_port port)
{
    const struct tls_port_config *given = port_config(config, port);
    return given->client_cert_auth || given->ca_file != NULL;
}

bool tls_config_identifies_nodes(const struct config *config)
{
    const struct tls_port_config *given = &config->peer_tls;
    bool has_rule = given->allowed_names != NULL || given->allowed_hosts != NULL;
    bool accepts_any = uses_auto_tls(config, TLS_PEER_PORT) || given->is_optional;
    return tls_config_is_enabled(config, TLS_PEER_PORT) && tls_config_requires_certificates(config, TLS_PEER_PORT) &&
           has_rule && !accepts_any;
}

/* ---- self-signed certificates (auto_tls) ---- */

/* Returns "DATA/fixtures/client/NAME", as in etcd. The caller owns the path. */
static char *auto_certificate_path(const struct config *config, const char *name)
{
    return mem_format("%s/fixtures/client/%s", config->data_dir, name);
}

static bool auto_certificate_is_valid(const char *certificate_file, const char *key_file)
{
    struct certificate_pair pair;
    char text[ERROR_TEXT_BYTES];
    if (certificate_pair_read(certificate_file, key_file, &pair, text) != ERR_OK) return false;
    bool good = pair.certificate->end_s > (int64_t)time(NULL) + OS_TLS_WARNING_DAYS * SECONDS_PER_DAY;
    certificate_pair_free(&pair);
    return good;
}

/* Creates the parent directories of a file. */
static bool create_certificate_directory(char *file, char text[static ERROR_TEXT_BYTES])
{
    for (char *slash = file; (slash = strchr(slash + 1, '/')) != NULL;) {
        *slash = '\0';
        int outcome = mkdir(file, 0700), number = errno;
        if (outcome != 0 && number != EEXIST) {
            snprintf(text, ERROR_TEXT_BYTES, "can't create the directory %s for the self-signed certificate: %s", file,
                     strerror(number));
        }
        *slash = '/';
        if (outcome != 0 && number != EEXIST) return false;
    }
    return true;
}

static enum error generate_auto_certificate(const struct config *config, const struct member_urls *listen,
                                            const char *certificate_file, const char *key_file,
                                            char text[static ERROR_TEXT_BYTES])
{
    char host_name[ADDRESS_BYTES_MAX + 1] = "localhost";
    const char *hosts[MEMBER_URLS_MAX + 4] = {"localhost", "127.0.0.1", "::1"};
    size_t count = 3;
    if (gethostname(host_name, sizeof host_name - 1) == 0 && certificate_host_is_valid(host_name))
        hosts[count++] = host_name;
    for (uint32_t i = 0; i < listen->count; i++) {
        if (certificate_host_is_valid(listen->items[i].host)) hosts[count++] = listen->items[i].host;
    }
    const struct certificate_request request = {.common_name = "coracle",
                                                .hosts = hosts,
                                                .host_count = count,
                                                .uses = CERTIFICATE_SERVER | CERTIFICATE_CLIENT,
                                                .now_s = (int64_t)time(NULL),
                                                .days = 365 * config->self_signed_cert_years};
    struct certificate_pair pair;
    enum error error = certificate_create(&request, NULL, &pair, text);
    if (error != ERR_OK) return error;
    error = certificate_write_key(pair.key, key_file, true, text);
    if (error == ERR_OK) error = certificate_write(pair.certificate, certificate_file, true, text);
    certificate_pair_free(&pair);
    return error;
}

enum error tls_config_prepare_auto_certificate(const struct config *config, const struct member_urls *listen,
                                               char text[static ERROR_TEXT_BYTES])
{
    if (!uses_auto_tls(config, TLS_CLIENT_PORT)) return ERR_OK;
    char *certificate_file = auto_certificate_path(config, "cert.pem"),
         *key_file = auto_certificate_path(config, "key.pem");
    enum error error = ERR_OK;
    if (!auto_certificate_is_valid(certificate_file, key_file)) {
        error = create_certificate_directory(certificate_file, text)
                    ? generate_auto_certificate(config, listen, certificate_file, key_file, text)
                    : ERR_IO;
    }
    mem_free(certificate_file);
    mem_free(key_file);
    return error;
}

/* ---- loading ---- */

struct os_tls *tls_config_load(const struct config *config, enum tls_port port, bool allows_plaintext,
                               struct logger *logger, char text[static ERROR_TEXT_BYTES])
{
    static const enum os_tls_version versions[] = {[TLS_VERSION_1_2] = OS_TLS_1_2, [TLS_VERSION_1_3] = OS_TLS_1_3};
    const struct tls_port_config *given = port_config(config, port);
    bool automatic = port == TLS_CLIENT_PORT && uses_auto_tls(config, port);
    char *own[2] = {auto_certificate_path(config, "cert.pem"), auto_certificate_path(config, "key.pem")};
    const struct os_tls_settings settings = {
        .is_peer_port = port == TLS_PEER_PORT,
        .certificate_file = automatic ? own[0] : given->cert_file,
        .key_file = automatic ? own[1] : given->key_file,
        .client_certificate_file = given->client_cert_file,
        .client_key_file = given->client_key_file,
        .skips_verification = automatic,
        .allows_self_signed = given->is_optional,
        .allows_weak_keys = config->runs_as_etcd,
        .ca_file = given->ca_file,
        .crl_file = given->crl_file,
        .requires_certificates = tls_config_requires_certificates(config, port),
        .ignores_hosts = port == TLS_CLIENT_PORT || given->skips_client_san,
        .allowed_names = given->allowed_names,
        .allowed_hosts = given->allowed_hosts,
        .cipher_suites = config->cipher_suites,
        .version_min = versions[config->tls_min_version],
        .version_max = versions[config->tls_max_version],
        .protocols = "h2,http/1.1",
        .allows_plaintext = allows_plaintext,
        .failure_event = "rejected connection on client endpoint",
    };
    struct os_tls *tls = os_tls_new(&settings, logger, text);
    for (size_t i = 0; i < ARRAY_COUNT(own); i++) mem_free(own[i]);
    return tls;
}

/* ---- validation ---- */

/* Called for a port that has no certificate. Reports each other TLS setting given for that port, since it would appear
   to restrict access but have no effect. */
static void check_rules_need_certificate(const struct config *config, const struct tls_port_config *given,
                                         struct buffer *problems)
{
    const struct {
        const void *destination;
        bool is_set;
    } rules[] = {
        {&given->key_file, given->key_file != NULL},
        {&given->ca_file, given->ca_file != NULL},
        {&given->crl_file, given->crl_file != NULL},
        {&given->allowed_names, given->allowed_names != NULL},
        {&given->allowed_hosts, given->allowed_hosts != NULL},
        {&given->client_cert_auth, given->client_cert_auth},
        {&given->is_optional, given->is_optional},
        {&given->client_cert_file, given->client_cert_file != NULL},
        {&given->client_key_file, given->client_key_file != NULL},
    };
    char remedy[96];
    snprintf(remedy, sizeof remedy, "also set %s and %s", config_setting(config, &given->cert_file)->field,
             config_setting(config, &given->key_file)->field);
    for (size_t i = 0; i < ARRAY_COUNT(rules); i++) {
        if (!rules[i].is_set) continue;
        config_problem(config, problems, rules[i].destination, "requires a certificate for this node", remedy);
    }
}

/* Reports settings that restrict which certificates are accepted, if the port doesn't require certificates at all. They
   would have no effect. */
static void check_rules_need_ca(const struct config *config, enum tls_port port, struct buffer *problems)
{
    const struct tls_port_config *given = port_config(config, port);
    if (tls_config_requires_certificates(config, port)) return;
    const char *const *rules[] = {&given->allowed_names, &given->allowed_hosts, &given->crl_file};
    char remedy[96];
    snprintf(remedy, sizeof remedy, "also set %s", config_setting(config, &given->ca_file)->field);
    for (size_t i = 0; i < ARRAY_COUNT(rules); i++) {
        if (*rules[i] == NULL) continue;
        config_problem(config, problems, rules[i], "has no effect, because certificates aren't required", remedy);
    }
}

/* Without a CA file, the system's CAs would be trusted, and anybody can get a certificate from one of those. etcd
   allows that, so `coracle etcd` must, too. */
static void check_auth_has_ca(const struct config *config, const struct tls_port_config *given, struct buffer *problems)
{
    if (!given->client_cert_auth || given->ca_file != NULL || config->runs_as_etcd) return;
    char remedy[96];
    snprintf(remedy, sizeof remedy, "also set %s", config_setting(config, &given->ca_file)->field);
    config_problem(config, problems, &given->client_cert_auth, "would accept certificates of any public CA", remedy);
}

static void check_tls_port(const struct config *config, enum tls_port port, struct buffer *problems)
{
    const struct tls_port_config *given = port_config(config, port);
    char text[ERROR_TEXT_BYTES];
    if (!tls_config_is_enabled(config, port)) {
        check_rules_need_certificate(config, given, problems);
        return;
    }
    check_rules_need_ca(config, port, problems);
    check_auth_has_ca(config, given, problems);
    /* There are no files to check, since the certificate is generated at startup. */
    if (uses_auto_tls(config, port)) return;
    if (given->key_file == NULL) {
        config_problem(config, problems, &given->key_file, "is missing", "give the private key of the certificate");
        return;
    }
    bool certificate = given->client_cert_file != NULL, key = given->client_key_file != NULL;
    if (certificate != key) {
        config_problem(config, problems, certificate ? &given->client_key_file : &given->client_cert_file, "is missing",
                       "give both the certificate and its private key");
        return;
    }
    struct os_tls *tls = tls_config_load(config, port, false, &logger_none, text);
    if (tls == NULL) buffer_append_format(problems, "%s: %s\n", config_setting(config, &given->cert_file)->field, text);
    os_tls_free(tls);
}

/* Validates the cipher suites without loading a certificate, since the certificate might not exist yet. If the suites
   are invalid, appends a message to `problems` and returns false. */
static bool check_cipher_suites(const struct config *config, struct buffer *problems)
{
    const struct os_tls_settings settings = {.cipher_suites = config->cipher_suites};
    char text[ERROR_TEXT_BYTES];
    if (settings.cipher_suites == NULL) return true;
    struct os_tls *tls = os_tls_new(&settings, &logger_none, text);
    if (tls == NULL)
        buffer_append_format(problems, "%s: %s\n", config_setting(config, &config->cipher_suites)->field, text);
    os_tls_free(tls);
    return tls != NULL;
}

void tls_config_check(const struct config *config, struct buffer *problems)
{
    if (!config_is_valid(config, &config->tls_min_version) || !config_is_valid(config, &config->tls_max_version))
        return;
    if (config->tls_min_version > config->tls_max_version) {
        config_problem(config, problems, &config->tls_min_version, "is above tls_max_version", "lower it");
        return;
    }
    /* If the cipher suites are invalid, skip the checks of the two ports, which would each report that error again. */
    if (!check_cipher_suites(config, problems)) return;
    check_tls_port(config, TLS_CLIENT_PORT, problems);
    check_tls_port(config, TLS_PEER_PORT, problems);
}
