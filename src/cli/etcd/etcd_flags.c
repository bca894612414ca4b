#include "cli/etcd/etcd_flags.h"

#include <stddef.h>
#include <strings.h>

#include "base/types.h"

#define NO_BBOLT "there is no bbolt database"
#define NO_TRACING "traces aren't exported"
#define COMPARED "members' data is compared continuously"
#define CHECKPOINTS "all members always know the leases' remaining TTLs"
#define NO_V2 "there is no v2 API"
#define NO_PROXY "proxy mode isn't supported"
#define NO_DISCOVERY "token-based discovery isn't supported"

const struct etcd_flag etcd_flags[] = {
    [FLAG_NAME] = {"name", READ_HERE, .text = "this node's name"},
    [FLAG_DATA_DIR] = {"data-dir", READ_HERE,
                       .text = "the data directory; files are stored in its member/ subdirectory"},
    [FLAG_LISTEN_CLIENT] = {"listen-client-urls", READ_HERE, .text = "URLs to listen on for clients"},
    [FLAG_LISTEN_CLIENT_HTTP] = {"listen-client-http-urls", READ_HERE,
                                 .text = "additional URLs to listen on for clients; each serves HTTP and gRPC"},
    [FLAG_LISTEN_PEER] = {"listen-peer-urls", READ_HERE, .text = "URLs to listen on for peers"},
    [FLAG_LISTEN_METRICS] = {"listen-metrics-urls", READ_HERE,
                             .text = "URLs that serve only /metrics and health checks"},
    [FLAG_ADVERTISE_CLIENT] = {"advertise-client-urls", READ_HERE, .text = "client URLs to advertise"},
    [FLAG_ADVERTISE_PEER] = {"initial-advertise-peer-urls", READ_HERE, .text = "peer URLs to advertise"},
    [FLAG_INITIAL_CLUSTER] = {"initial-cluster", READ_HERE, .text = "the members of a new cluster: NAME=URL,…"},
    [FLAG_INITIAL_STATE] = {"initial-cluster-state", READ_HERE,
                            .text = "new; or existing, for a node that was added with `member add`"},
    [FLAG_QUOTA] = {"quota-backend-bytes", FORWARDED, .text = "quota-bytes"},
    [FLAG_STREAMS] = {"max-concurrent-streams", FORWARDED, .text = "max-concurrent-streams"},
    [FLAG_PROGRESS] = {"watch-progress-notify-interval", FORWARDED,
                       .older = "experimental-watch-progress-notify-interval",
                       .text = "watch-progress-notify-interval"},
    [FLAG_SLOW_CALL] = {"warning-unary-request-duration", FORWARDED,
                        .older = "experimental-warning-unary-request-duration", .text = "slow-request"},
    [FLAG_KEEPALIVE_INTERVAL] = {"grpc-keepalive-interval", FORWARDED, .text = "grpc-keepalive-interval"},
    [FLAG_KEEPALIVE_TIMEOUT] = {"grpc-keepalive-timeout", FORWARDED, .text = "grpc-keepalive-timeout"},
    [FLAG_LOG_LEVEL] = {"log-level", FORWARDED, .text = "log-level"},
    [FLAG_LOG_FORMAT] = {"log-format", FORWARDED, .text = "log-format"},
    [FLAG_LOG_OUTPUTS] = {"log-outputs", READ_HERE, .older = "log-output",
                          .text = "stderr, stdout or a file; if there are several, the first one"},
    [FLAG_CONFIG_FILE] = {"config-file", READ_HERE,
                          .text = "a YAML file of settings; other flags and variables then have no effect"},
    [FLAG_FEATURES] = {"feature-gates", IGNORED, .text = "features can't be enabled or disabled"},
    [FLAG_SRV] = {"discovery-srv", READ_HERE, .text = "a domain whose SRV records name the members of a new cluster"},
    [FLAG_SRV_NAME] = {"discovery-srv-name", READ_HERE, .text = "use the SRV records of _etcd-server-NAME._tcp"},
    [FLAG_LEARNERS] = {"max-learners", FORWARDED, .older = "experimental-max-learners", .text = "max-learners"},
    {"peer-cert-file", FORWARDED, .text = "peer-cert-file", .condition = PEERS_HTTPS},
    {"peer-key-file", FORWARDED, .text = "peer-key-file", .condition = PEERS_HTTPS},
    {"peer-client-cert-file", FORWARDED, .text = "peer-client-cert-file", .condition = PEERS_HTTPS},
    {"peer-client-key-file", FORWARDED, .text = "peer-client-key-file", .condition = PEERS_HTTPS},

    {"wal-dir", FORWARDED, .text = "log-entry-path"},
    {"heartbeat-interval", FORWARDED, .text = "heartbeat"},
    {"election-timeout", FORWARDED, .text = "election-timeout"},
    {"max-txn-ops", FORWARDED, .text = "max-txn-ops"},
    {"max-request-bytes", FORWARDED, .text = "max-request-bytes"},
    {"auto-compaction-mode", FORWARDED, .text = "auto-compaction-mode"},
    {"auto-compaction-retention", FORWARDED, .older = "experimental-auto-compaction-retention",
     .text = "auto-compaction-retention"},
    {"initial-cluster-token", FORWARDED, .text = "initial-cluster-token"},
    {"strict-reconfig-check", FORWARDED, .text = "strict-reconfig-check", .is_switch = true},
    {"host-whitelist", FORWARDED, .text = "host-whitelist"},
    {"auth-token", FORWARDED, .text = "auth-token"},
    {"auth-token-ttl", FORWARDED, .text = "auth-token-ttl"},
    {"bcrypt-cost", FORWARDED, .text = "bcrypt-cost"},
    {"force-new-cluster", FORWARDED, .text = "force-new-cluster", .is_switch = true},
    {"tls-min-version", FORWARDED, .text = "tls-min-version"},
    {"tls-max-version", FORWARDED, .text = "tls-max-version"},
    {"cipher-suites", FORWARDED, .text = "cipher-suites"},
    {"self-signed-cert-validity", FORWARDED, .text = "self-signed-cert-validity"},
    {"cert-file", FORWARDED, .text = "cert-file", .condition = CLIENTS_HTTPS},
    {"key-file", FORWARDED, .text = "key-file", .condition = CLIENTS_HTTPS},
    {"client-cert-auth", FORWARDED, .text = "client-cert-auth", .is_switch = true, .condition = CLIENTS_HTTPS},
    {"trusted-ca-file", FORWARDED, .older = "ca-file", .text = "trusted-ca-file", .condition = CLIENTS_HTTPS},
    {"client-crl-file", FORWARDED, .text = "client-crl-file", .condition = CLIENTS_HTTPS},
    {"client-cert-allowed-hostname", FORWARDED, .text = "client-cert-allowed-hostname", .condition = CLIENTS_HTTPS},
    {"auto-tls", FORWARDED, .text = "auto-tls", .is_switch = true, .condition = CLIENTS_HTTPS},
    {"peer-client-cert-auth", FORWARDED, .text = "peer-client-cert-auth", .is_switch = true, .condition = PEERS_HTTPS},
    {"peer-trusted-ca-file", FORWARDED, .older = "peer-ca-file", .text = "peer-trusted-ca-file",
     .condition = PEERS_HTTPS},
    {"peer-crl-file", FORWARDED, .text = "peer-crl-file", .condition = PEERS_HTTPS},
    {"peer-cert-allowed-cn", FORWARDED, .text = "peer-cert-allowed-cn", .condition = PEERS_HTTPS},
    {"peer-cert-allowed-hostname", FORWARDED, .text = "peer-cert-allowed-hostname", .condition = PEERS_HTTPS},
    {"peer-skip-client-san-verification", FORWARDED, .older = "experimental-peer-skip-client-san-verification",
     .text = "peer-skip-client-san-verification", .is_switch = true, .condition = PEERS_HTTPS},
    {"peer-auto-tls", FORWARDED, .text = "peer-auto-tls", .is_switch = true, .condition = PEERS_HTTPS},

    {"client-cert-file", IGNORED, .text = "the node doesn't connect to itself"},
    {"client-key-file", IGNORED, .text = "the node doesn't connect to itself"},
    {"snapshot-count", IGNORED, .text = "snapshots are triggered by the size of the log"},
    {"snapshot-catchup-entries", IGNORED, .older = "experimental-snapshot-catchup-entries",
     .text = "the log keeps 64 MiB for members that lag"},
    {"max-snapshots", IGNORED, .text = "old files are removed once they are no longer needed",
     .notice = "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8"},
    {"max-wals", IGNORED, .text = "old files are removed once they are no longer needed"},
    {"initial-election-tick-advance", IGNORED, .text = "the first election is always fast", .is_switch = true},
    {"pre-vote", IGNORED, .text = "PreVote is always on", .is_switch = true},
    {"backend-bbolt-freelist-type", IGNORED, .older = "experimental-backend-bbolt-freelist-type", .text = NO_BBOLT},
    {"backend-batch-interval", IGNORED, .text = NO_BBOLT},
    {"backend-batch-limit", IGNORED, .text = NO_BBOLT},
    {"bootstrap-defrag-threshold-megabytes", IGNORED, .older = "experimental-bootstrap-defrag-threshold-megabytes",
     .text = "there is nothing to defragment", .notice = "Skipping defragmentation: there is nothing to defragment"},
    {"grpc-keepalive-min-time", IGNORED, .text = "the limit on pings can't be changed"},
    {"socket-reuse-port", IGNORED, .text = "only one process may listen on a port", .is_switch = true},
    {"socket-reuse-address", IGNORED, .text = "it is always on", .is_switch = true},
    {"raft-read-timeout", IGNORED, .text = "dead peers are detected by heartbeats"},
    {"raft-write-timeout", IGNORED, .text = "dead peers are detected by heartbeats"},
    {"logger", IGNORED, .text = "there is one logger"},
    {"enable-log-rotation", IGNORED, .text = "rotation is left to systemd or Kubernetes", .is_switch = true},
    {"log-rotation-config-json", IGNORED, .text = "rotation is left to systemd or Kubernetes"},
    {"cors", IGNORED, .text = "cross-origin requests can't change anything"},
    {"metrics", IGNORED, .text = "all metrics are always exported"},
    {"enable-pprof", IGNORED, .text = "there is no Go runtime to profile", .is_switch = true},
    {"enable-grpc-gateway", IGNORED, .text = "it is always on", .is_switch = true},
    {"corrupt-check-time", IGNORED, .older = "experimental-corrupt-check-time", .text = COMPARED},
    {"compact-hash-check-time", IGNORED, .older = "experimental-compact-hash-check-time", .text = COMPARED},
    {"compaction-batch-limit", IGNORED, .older = "experimental-compaction-batch-limit",
     .text = "compaction always runs in short steps"},
    {"compaction-sleep-interval", IGNORED, .older = "experimental-compaction-sleep-interval",
     .text = "compaction always runs in short steps"},
    {"downgrade-check-time", IGNORED, .older = "experimental-downgrade-check-time",
     .text = "there is no downgrade to check for"},
    {"warning-apply-duration", IGNORED, .older = "experimental-warning-apply-duration",
     .text = "slow applies are counted in metrics"},
    {"memory-mlock", IGNORED, .older = "experimental-memory-mlock", .text = "all data is held in memory",
     .is_switch = true},
    {"unsafe-no-fsync", IGNORED, .text = "writes are always fsynced", .is_switch = true},
    {"v2-deprecation", IGNORED, .text = "there is no v2 store",
     .notice =
         "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is enforced, ignoring "
         "user input"},
    {"enable-distributed-tracing", IGNORED, .older = "experimental-enable-distributed-tracing", .text = NO_TRACING,
     .is_switch = true},
    {"distributed-tracing-address", IGNORED, .older = "experimental-distributed-tracing-address", .text = NO_TRACING},
    {"distributed-tracing-service-name", IGNORED, .older = "experimental-distributed-tracing-service-name",
     .text = NO_TRACING},
    {"distributed-tracing-instance-id", IGNORED, .older = "experimental-distributed-tracing-instance-id",
     .text = NO_TRACING},
    {"distributed-tracing-sampling-rate", IGNORED, .older = "experimental-distributed-tracing-sampling-rate",
     .text = NO_TRACING},

    /* Flags that etcd has removed, but that still appear in manifests. */
    {"experimental-initial-corrupt-check", IGNORED, .text = COMPARED, .is_switch = true},
    {"experimental-compact-hash-check-enabled", IGNORED, .text = COMPARED, .is_switch = true},
    {"experimental-enable-lease-checkpoint", IGNORED, .text = CHECKPOINTS, .is_switch = true},
    {"experimental-enable-lease-checkpoint-persist", IGNORED, .text = CHECKPOINTS, .is_switch = true},
    {"experimental-stop-grpc-service-on-defrag", IGNORED, .text = "there is nothing to defragment", .is_switch = true},
    {"experimental-txn-mode-write-with-shared-buffer", IGNORED, .text = NO_BBOLT, .is_switch = true},
    {"enable-v2", IGNORED, .text = NO_V2, .is_switch = true},
    {"enable-v2v3", IGNORED, .older = "experimental-enable-v2v3", .text = NO_V2},
    {"debug", IGNORED, .text = "use --log-level=debug", .is_switch = true},
    {"log-package-levels", IGNORED, .text = "use --log-level"},
    {"proxy", REJECTED, .text = "list all nodes in the clients' endpoints", .is_switch = true},
    {"proxy-failure-wait", IGNORED, .text = NO_PROXY},
    {"proxy-refresh-interval", IGNORED, .text = NO_PROXY},
    {"proxy-dial-timeout", IGNORED, .text = NO_PROXY},
    {"proxy-write-timeout", IGNORED, .text = NO_PROXY},
    {"proxy-read-timeout", IGNORED, .text = NO_PROXY},

    {"discovery", REJECTED, .text = "etcd has also removed v2 discovery"},
    {"discovery-proxy", REJECTED, .text = "etcd has also removed v2 discovery"},
    {"discovery-fallback", IGNORED, .text = "a node that can't join the cluster keeps trying"},
    {"discovery-token", REJECTED, .text = "list the members in --initial-cluster or --discovery-srv"},
    {"discovery-endpoints", REJECTED, .text = "list the members in --initial-cluster or --discovery-srv"},
    {"discovery-insecure-transport", IGNORED, .text = NO_DISCOVERY, .is_switch = true},
    {"discovery-insecure-skip-tls-verify", IGNORED, .text = NO_DISCOVERY, .is_switch = true},
    {"discovery-cert", IGNORED, .text = NO_DISCOVERY},
    {"discovery-key", IGNORED, .text = NO_DISCOVERY},
    {"discovery-cacert", IGNORED, .text = NO_DISCOVERY},
    {"discovery-user", IGNORED, .text = NO_DISCOVERY, .is_secret = true},
    {"discovery-password", IGNORED, .text = NO_DISCOVERY, .is_secret = true},
    {"discovery-dial-timeout", IGNORED, .text = NO_DISCOVERY},
    {"discovery-request-timeout", IGNORED, .text = NO_DISCOVERY},
    {"discovery-keepalive-time", IGNORED, .text = NO_DISCOVERY},
    {"discovery-keepalive-timeout", IGNORED, .text = NO_DISCOVERY},
};

unsigned etcd_flag_find(struct bytes name)
{
    unsigned flag = 0;
    for (; flag < ETCD_FLAG_COUNT; flag++) {
        const char *older = etcd_flags[flag].older;
        if (bytes_equal(bytes_of_string(etcd_flags[flag].name), name)) break;
        if (older != NULL && bytes_equal(bytes_of_string(older), name)) break;
    }
    return flag;
}

const char *etcd_switch(const char *text)
{
    static const char *const yes[] = {"true", "t", "1", "yes", "y", "on"}, *const no[] = {"false", "f", "0",
                                                                                          "no",    "n", "off"};
    for (size_t i = 0; i < ARRAY_COUNT(yes); i++) {
        if (strcasecmp(text, yes[i]) == 0) return "true";
        if (strcasecmp(text, no[i]) == 0) return "false";
    }
    return NULL;
}
