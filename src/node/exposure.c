#include "node/exposure.h"

#include "base/mem.h"
#include "base/setting_names.h"
#include "base/shell_word.h"
#include "node/data_dir.h"

#define WAIVER                                                                                                         \
    "Or, if you trust every host that can reach this node, set CORACLE_TRUSTED_NETWORK=true on all nodes. See "        \
    "'" API_CLOSED_SECTION "' in docs/guides/troubleshooting.md"

static bool is_closed(const struct config *config)
{
    return !config->trusted_network && !config->runs_as_etcd;
}

static bool reaches_network(const struct member_urls *listen)
{
    for (uint32_t i = 0; i < listen->count; i++) {
        if (!join_host_is_loopback(listen->items[i].host)) return true;
    }
    return false;
}

static bool reaches_network_without_tls(const struct member_urls *listen)
{
    for (uint32_t i = 0; i < listen->count; i++) {
        if (!listen->items[i].https && !join_host_is_loopback(listen->items[i].host)) return true;
    }
    return false;
}

/* The node that is found at a member's address then has a CA's certificate for that address, too. */
static bool requires_peer_certificates(const struct config *config)
{
    const struct tls_port_config *tls = &config->peer_tls;
    return tls->cert_file != NULL && tls_config_requires_certificates(config, TLS_PEER_PORT) && !tls->is_optional;
}

static bool distrusts_addresses(const struct config *config, const struct member_urls *peer_listen)
{
    return is_closed(config) && reaches_network(peer_listen) && !requires_peer_certificates(config);
}

/* ---- before the start ---- */

static void add_exposure_problem(const struct config *config, const void *destination, const struct member_url *url,
                                 const char *remedy, struct buffer *problems)
{
    char address[ADDRESS_TEXT_BYTES];
    address_format(address, sizeof address, url->host, url->port);
    char *what = mem_format("is required, because other hosts can reach this node at %s", address);
    config_problem(config, problems, destination, what, remedy);
    mem_free(what);
}

/* Returns true if this node creates its store alone, or is told to. It then has nobody to recognize, and later members
   need a join token. */
static bool begins_alone(const struct config *config, const struct configuration *cluster)
{
    char text[ERROR_TEXT_BYTES];
    return data_dir_decide(config, cluster, REQUEST_START, text) == REJECT_NO_STORE;
}

/* Returns what the operator must add so that this node gets into its cluster, or NULL if it needs nothing. */
static const char *missing_peer_credential(const struct config *config, const struct configuration *cluster)
{
    if (config->cluster_secret_file != NULL) return NULL;

    enum start_files files = data_dir_files(config);
    if (files == FILES_RESTORED)
        return "the restored members don't know each other yet, so give all of them the same secret, or peer "
               "certificates. " WAIVER;
    if (!start_files_are_empty(files) || config->join_token != NULL || begins_alone(config, cluster)) return NULL;
    return "for a new cluster, give all nodes the same secret, or peer certificates. To enter a cluster that has "
           "neither, give a join token: from `coracle member replace NAME` if this node was a member, and otherwise "
           "from `coracle member add`. " WAIVER;
}

void exposure_check(const struct config *config, const struct configuration *cluster, const struct join_listen *listen,
                    struct buffer *problems)
{
    bool is_witness = configuration_find_name(cluster, config->node_id)->witness;
    if (is_closed(config) && !is_witness && reaches_network_without_tls(&listen->clients)) {
        struct shell_word id = shell_word_of(config->node_id);
        char *remedy =
            mem_format("turn on TLS with cert_file and key_file, and require credentials: client certificates "
                       "with trusted_ca_file, or authentication with root_password_file. For example, run `coracle "
                       "cert init %s=HOST` with this node's address, and add `--cert-file=certs/%s.crt "
                       "--key-file=certs/%s.key --trusted-ca-file=certs/ca.crt --client-cert-auth`. " WAIVER,
                       id.text, id.text, id.text);
        add_exposure_problem(config, &config->client_tls.cert_file, &listen->clients.items[0], remedy, problems);
        mem_free(remedy);
    }

    const char *remedy = distrusts_addresses(config, &listen->peers) ? missing_peer_credential(config, cluster) : NULL;
    if (remedy != NULL)
        add_exposure_problem(config, &config->cluster_secret_file, &listen->peers.items[0], remedy, problems);
}

/* ---- the running node ---- */

static enum api_login_need who_needs_login(const struct server_config *server)
{
    if (!server->is_closed) return API_LOGIN_NEEDED_BY_NONE;

    bool is_on_network = reaches_network(&server->listen), has_proxies = server->trusted_proxies.count > 0;
    if (is_on_network && server->requires_certificates)
        return has_proxies ? API_LOGIN_NEEDED_BY_FORWARDED : API_LOGIN_NEEDED_BY_NONE;
    return is_on_network || has_proxies ? API_LOGIN_NEEDED_BY_ALL_REMOTE : API_LOGIN_NEEDED_BY_NONE;
}

void exposure_apply(const struct config *config, struct server_config *server)
{
    server->is_closed = is_closed(config) && !member_config_self(&server->member)->witness;
    server->requires_certificates = tls_config_requires_certificates(config, TLS_CLIENT_PORT);
    server->login_need = who_needs_login(server);
    server->member.distrusts_addresses = distrusts_addresses(config, &server->member.listen);
}

void exposure_report(const struct config *config, const struct server_config *server,
                     struct api_encryption ports[static API_PORT_COUNT])
{
    bool is_plain = reaches_network_without_tls(&server->listen);
    bool accepts_anybody = server->requires_certificates ? is_plain : reaches_network(&server->listen);
    ports[API_CLIENT_PORT].is_exposed = is_plain;
    ports[API_CLIENT_PORT].is_unguarded = accepts_anybody && !server->is_closed;

    const struct member_config *member = &server->member;
    ports[API_MEMBER_PORT].is_unguarded = reaches_network(&member->listen) && member->secret == NULL &&
                                          !member->distrusts_addresses && !requires_peer_certificates(config);
}

void exposure_log_gaps(const struct config *config, const struct server_config *server, struct logger *logger)
{
    if (config->peer_tls.is_optional) {
        logger_warn(logger, "peer certificates are optional",
                    "remedy=\"remove %s once all members have their certificates\"",
                    setting_name(NAME_OF_PEER_TLS_OPTIONAL, config->runs_as_etcd));
    }
    if (!config->runs_as_etcd) return;

    if (reaches_network_without_tls(&server->listen)) {
        logger_warn(logger, "remote clients can connect without TLS",
                    "port=api_port remedy=\"give --cert-file and --key-file, or --auto-tls\"");
    }
    if (tls_config_is_enabled(config, TLS_PEER_PORT) && !config->peer_tls.is_optional &&
        !tls_config_requires_certificates(config, TLS_PEER_PORT)) {
        logger_warn(logger, "certificates of connecting peers aren't verified",
                    "remedy=\"give --peer-cert-file, --peer-key-file and --peer-trusted-ca-file\"");
    }
}
