#include "node/encryption.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/certificate.h"

#define SECONDS_PER_DAY 86400

/* The same settings, once for each port. SETTING_COUNT means that the port doesn't have this one. */
struct encryption_ids {
    enum setting_id certificate, key, wants, authorities, revocations, names, hosts, optional, automatic;
    enum setting_id dialling_certificate, dialling_key;
};

static const struct encryption_ids all_ids[] = {
    [ENCRYPTION_OF_CLIENTS] = {SETTING_CERT_FILE, SETTING_KEY_FILE, SETTING_CLIENT_CERT_AUTH, SETTING_TRUSTED_CA_FILE,
                               SETTING_CLIENT_CRL_FILE, SETTING_COUNT, SETTING_CLIENT_CERT_ALLOWED_HOSTNAME,
                               SETTING_COUNT, SETTING_AUTO_TLS, SETTING_COUNT, SETTING_COUNT},
    [ENCRYPTION_OF_MEMBERS] = {SETTING_PEER_CERT_FILE, SETTING_PEER_KEY_FILE, SETTING_PEER_CLIENT_CERT_AUTH,
                               SETTING_PEER_TRUSTED_CA_FILE, SETTING_PEER_CRL_FILE, SETTING_PEER_CERT_ALLOWED_CN,
                               SETTING_PEER_CERT_ALLOWED_HOSTNAME, SETTING_PEER_TLS_OPTIONAL, SETTING_PEER_AUTO_TLS,
                               SETTING_PEER_CLIENT_CERT_FILE, SETTING_PEER_CLIENT_KEY_FILE},
};

static const char *text_of(const struct config *config, enum setting_id id)
{
    return id != SETTING_COUNT ? config_text(config, id) : NULL;
}

static bool is_set(const struct config *config, enum setting_id id)
{
    return id != SETTING_COUNT && config_number(config, id) != 0;
}

/* Returns true if the node makes its own certificate. A certificate that is given comes first. */
static bool is_automatic(const struct config *config, enum encryption_port port)
{
    return is_set(config, all_ids[port].automatic) && config_text(config, all_ids[port].certificate) == NULL;
}

bool encryption_is_on(const struct config *config, enum encryption_port port)
{
    return config_text(config, all_ids[port].certificate) != NULL || is_automatic(config, port);
}

bool encryption_requires_certificates(const struct config *config, enum encryption_port port)
{
    const struct encryption_ids *ids = &all_ids[port];
    return is_set(config, ids->wants) || text_of(config, ids->authorities) != NULL;
}

bool encryption_knows_nodes(const struct config *config)
{
    const struct encryption_ids *ids = &all_ids[ENCRYPTION_OF_MEMBERS];
    bool has_rule = text_of(config, ids->names) != NULL || text_of(config, ids->hosts) != NULL;
    bool everybody = is_automatic(config, ENCRYPTION_OF_MEMBERS) || is_set(config, ids->optional);
    return encryption_is_on(config, ENCRYPTION_OF_MEMBERS) &&
           encryption_requires_certificates(config, ENCRYPTION_OF_MEMBERS) && has_rule && !everybody;
}

/* ---- certificates that the node makes itself ---- */

/* Returns "DATA/fixtures/client/cert.pem", as in etcd; owned by the caller. */
static char *automatic_path(const struct config *config, const char *name)
{
    struct buffer path = {0};
    buffer_append_format(&path, "%s/fixtures/client/%s", config_text(config, SETTING_DATA_DIR), name);
    buffer_append_byte(&path, '\0');
    return (char *)path.data;
}

static bool is_still_good(const char *certificate_file, const char *key_file)
{
    struct certificate_pair pair;
    char text[ERROR_TEXT_BYTES];
    if (certificate_pair_read(certificate_file, key_file, &pair, text) != ERR_OK) return false;
    bool good = pair.certificate->end_s > (int64_t)time(NULL) + OS_TLS_WARNING_DAYS * SECONDS_PER_DAY;
    certificate_pair_free(&pair);
    return good;
}

/* Makes the directories above a file. */
static bool make_directories(char *file, char text[static ERROR_TEXT_BYTES])
{
    for (char *slash = file; (slash = strchr(slash + 1, '/')) != NULL;) {
        *slash = '\0';
        int outcome = mkdir(file, 0700), number = errno;
        if (outcome != 0 && number != EEXIST) {
            snprintf(text, ERROR_TEXT_BYTES, "can't make the directory %s for this node's own certificate: %s", file,
                     strerror(number));
        }
        *slash = '/';
        if (outcome != 0 && number != EEXIST) return false;
    }
    return true;
}

static enum error make_certificate(const struct config *config, const struct member_urls *listen,
                                   const char *certificate_file, const char *key_file,
                                   char text[static ERROR_TEXT_BYTES])
{
    char machine[ADDRESS_BYTES_MAX + 1] = "localhost";
    const char *hosts[MEMBER_URLS_MAX + 4] = {"localhost", "127.0.0.1", "::1"};
    size_t count = 3;
    if (gethostname(machine, sizeof machine - 1) == 0 && certificate_host_is_valid(machine)) hosts[count++] = machine;
    for (uint32_t i = 0; i < listen->count; i++) {
        if (certificate_host_is_valid(listen->items[i].host)) hosts[count++] = listen->items[i].host;
    }
    const struct certificate_request request = {.common_name = "coracle",
                                                .hosts = hosts,
                                                .host_count = count,
                                                .uses = CERTIFICATE_SERVER | CERTIFICATE_CLIENT,
                                                .now_s = (int64_t)time(NULL),
                                                .days = 365 * config_number(config, SETTING_SELF_SIGNED_CERT_VALIDITY)};
    struct certificate_pair pair;
    enum error error = certificate_make(&request, NULL, &pair, text);
    if (error != ERR_OK) return error;
    error = certificate_write_key(pair.key, key_file, true, text);
    if (error == ERR_OK) error = certificate_write(pair.certificate, certificate_file, true, text);
    certificate_pair_free(&pair);
    return error;
}

enum error encryption_prepare(const struct config *config, const struct member_urls *listen,
                              char text[static ERROR_TEXT_BYTES])
{
    if (!is_automatic(config, ENCRYPTION_OF_CLIENTS)) return ERR_OK;
    char *certificate_file = automatic_path(config, "cert.pem"), *key_file = automatic_path(config, "key.pem");
    enum error error = ERR_OK;
    if (!is_still_good(certificate_file, key_file)) {
        error = make_directories(certificate_file, text)
                    ? make_certificate(config, listen, certificate_file, key_file, text)
                    : ERR_IO;
    }
    mem_free(certificate_file);
    mem_free(key_file);
    return error;
}

/* ---- starting ---- */

struct os_tls *encryption_start(const struct config *config, enum encryption_port port, bool allows_plaintext,
                                struct logger *logger, char text[static ERROR_TEXT_BYTES])
{
    static const enum os_tls_version versions[] = {OS_TLS_1_2, OS_TLS_1_3};
    const struct encryption_ids *ids = &all_ids[port];
    bool automatic = port == ENCRYPTION_OF_CLIENTS && is_automatic(config, port);
    char *own[2] = {automatic_path(config, "cert.pem"), automatic_path(config, "key.pem")};
    const struct os_tls_settings settings = {
        .is_peer_port = port == ENCRYPTION_OF_MEMBERS,
        .certificate_file = automatic ? own[0] : text_of(config, ids->certificate),
        .key_file = automatic ? own[1] : text_of(config, ids->key),
        .dialling_certificate_file = text_of(config, ids->dialling_certificate),
        .dialling_key_file = text_of(config, ids->dialling_key),
        .skips_verification = automatic,
        .allows_self_signed = is_set(config, ids->optional),
        .authorities_file = text_of(config, ids->authorities),
        .revocations_file = text_of(config, ids->revocations),
        .requires_certificates = encryption_requires_certificates(config, port),
        .ignores_hosts = port == ENCRYPTION_OF_CLIENTS || is_set(config, SETTING_PEER_SKIP_SAN),
        .allowed_names = text_of(config, ids->names),
        .allowed_hosts = text_of(config, ids->hosts),
        .cipher_suites = config_text(config, SETTING_CIPHER_SUITES),
        .version_min = versions[config_number(config, SETTING_TLS_MIN_VERSION)],
        .version_max = versions[config_number(config, SETTING_TLS_MAX_VERSION)],
        .protocols = "h2,http/1.1",
        .allows_plaintext = allows_plaintext,
        .failure_event = "rejected connection on client endpoint",
    };
    struct os_tls *tls = os_tls_new(&settings, logger, text);
    for (size_t i = 0; i < ARRAY_COUNT(own); i++) mem_free(own[i]);
    return tls;
}

/* ---- checking ---- */

/* Reports rules for a port without a certificate. These would keep nobody out, and look as if they did. */
static void check_needless(const struct config *config, const struct encryption_ids *ids, struct buffer *problems)
{
    const enum setting_id rules[] = {ids->key,         ids->authorities, ids->revocations, ids->names,
                                     ids->hosts,       ids->wants,       ids->optional,    ids->dialling_certificate,
                                     ids->dialling_key};
    char remedy[96];
    snprintf(remedy, sizeof remedy, "give %s and %s, too", config_field(ids->certificate), config_field(ids->key));
    for (size_t i = 0; i < ARRAY_COUNT(rules); i++) {
        if (rules[i] == SETTING_COUNT || config_text(config, rules[i]) == NULL) continue;
        bool is_switch = rules[i] == ids->wants || rules[i] == ids->optional;
        if (is_switch && !is_set(config, rules[i])) continue;
        config_problem(config, problems, rules[i], "needs a certificate for this node", remedy);
    }
}

/* Reports rules about certificates that nobody is asked for, which wouldn't keep anybody out either. */
static void check_rules(const struct config *config, enum encryption_port port, struct buffer *problems)
{
    const struct encryption_ids *ids = &all_ids[port];
    if (encryption_requires_certificates(config, port)) return;
    const enum setting_id rules[] = {ids->names, ids->hosts, ids->revocations};
    char remedy[96];
    snprintf(remedy, sizeof remedy, "give %s, too", config_field(ids->authorities));
    for (size_t i = 0; i < ARRAY_COUNT(rules); i++) {
        if (text_of(config, rules[i]) == NULL) continue;
        config_problem(config, problems, rules[i], "is a rule for certificates, but none is needed to connect", remedy);
    }
}

static void check_port(const struct config *config, enum encryption_port port, struct buffer *problems)
{
    const struct encryption_ids *ids = &all_ids[port];
    char text[ERROR_TEXT_BYTES];
    if (!encryption_is_on(config, port)) {
        check_needless(config, ids, problems);
        return;
    }
    check_rules(config, port, problems);
    if (is_automatic(config, port)) return; /* its certificate is made at the start */
    if (config_text(config, ids->key) == NULL) {
        config_problem(config, problems, ids->key, "is missing", "give the private key of the certificate");
        return;
    }
    bool certificate = text_of(config, ids->dialling_certificate) != NULL,
         key = text_of(config, ids->dialling_key) != NULL;
    if (certificate != key) {
        config_problem(config, problems, certificate ? ids->dialling_key : ids->dialling_certificate, "is missing",
                       "give both, the certificate and its private key");
        return;
    }
    struct os_tls *tls = encryption_start(config, port, false, &logger_none, text);
    if (tls == NULL) buffer_append_format(problems, "%s: %s\n", config_field(ids->certificate), text);
    os_tls_free(tls);
}

/* Checks the cipher suites without a certificate, which may be missing or made at the start. Returns false if it added
   a problem. */
static bool check_cipher_suites(const struct config *config, struct buffer *problems)
{
    const struct os_tls_settings settings = {.cipher_suites = config_text(config, SETTING_CIPHER_SUITES)};
    char text[ERROR_TEXT_BYTES];
    if (settings.cipher_suites == NULL) return true;
    struct os_tls *tls = os_tls_new(&settings, &logger_none, text);
    if (tls == NULL) buffer_append_format(problems, "%s: %s\n", config_field(SETTING_CIPHER_SUITES), text);
    os_tls_free(tls);
    return tls != NULL;
}

void encryption_check(const struct config *config, struct buffer *problems)
{
    if (!config->values[SETTING_TLS_MIN_VERSION].valid || !config->values[SETTING_TLS_MAX_VERSION].valid) return;
    if (config_number(config, SETTING_TLS_MIN_VERSION) > config_number(config, SETTING_TLS_MAX_VERSION)) {
        config_problem(config, problems, SETTING_TLS_MIN_VERSION, "is above tls_max_version", "lower it");
        return;
    }
    if (!check_cipher_suites(config, problems)) return; /* each port would report them again */
    check_port(config, ENCRYPTION_OF_CLIENTS, problems);
    check_port(config, ENCRYPTION_OF_MEMBERS, problems);
}
