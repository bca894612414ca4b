#define _GNU_SOURCE 1
#include "node/config.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/options.h"
#include "os/bcrypt.h"
#include "replog/cluster/configuration.h"
#include "replog/files/disk_tools.h"
#include "replog/log/entry.h"

/* ---- the table of settings ---- */

#define KIB (UINT64_C(1) << 10)
#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)
#define HOUR_MS UINT64_C(3600000)

/* One entry must hold the value, a key of up to 64 KiB, and the command's framing. */
#define REQUEST_BYTES_HIGH (ENTRY_PAYLOAD_BYTES_MAX - 1024u * 1024)

/* Most numeric settings without a default here get theirs from server_config_defaults. */
/* clang-format off */
const struct setting settings_table[SETTING_COUNT] = {
    [SETTING_NODE_ID] = {
        "node_id", "id", NULL, "NODE_ID", SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "The name of this node, one of those in the cluster configuration. By default the machine's name, but a node "
        "that is alone needs one."},
    [SETTING_API_PORT] = {
        "api_port", "api-port", NULL, NULL, SETTING_IS_PORT, "7777", 1, 65535, NULL,
        "Where clients connect."},
    [SETTING_RPC_PORT] = {
        "rpc_port", "rpc-port", NULL, NULL, SETTING_IS_PORT, "6666", 1, 65535, NULL,
        "Where the other nodes connect."},
    [SETTING_LISTEN_HOST] = {
        "listen_host", "listen-host", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "The address to listen on, for both ports. By default loopback, unless the cluster configuration names this "
        "node by another address."},
    [SETTING_LISTEN_METRICS_URLS] = {
        "listen_metrics_urls", "listen-metrics-urls", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "More addresses, which answer /metrics, /health, /livez and /readyz and nothing else: http://HOST:PORT, with commas between them. There "
        "Prometheus and probes need no certificate."},
    [SETTING_HOST_WHITELIST] = {
        "host_whitelist", "host-whitelist", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "The only names that HTTP requests without TLS may have as Host, separated by commas; * allows all. By default, a loopback address "
        "allows localhost, IP addresses and the node's own names, and other addresses allow all."},
    [SETTING_CLUSTER_MODE] = {
        "cluster_mode", "join-mode", NULL, NULL, SETTING_IS_CHOICE, "static", 0, 0, "static|cluster-file|k8s",
        "How the nodes find each other: a JSON file (static, also called cluster-file), or what Kubernetes' "
        "downward API puts into a directory (k8s)."},
    [SETTING_CLUSTER_CONFIG_PATH] = {
        "cluster_config_path", "cluster-config-path", NULL, "CLUSTER_CONFIG_PATH", SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The file, or in mode k8s the directory, that lists the cluster's members. Without it this node is alone."},
    [SETTING_JOIN] = {
        "join", "join", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "HOST:PORT of any member's rpc_port, or several with commas. A new node asks there to be added to the cluster, with its join token or the "
        "cluster secret. If a member with its name is gone, the new node replaces it. Keep this setting afterwards: "
        "without it, a node listens on this machine only."},
    [SETTING_JOIN_TOKEN] = {
        "join_token", "join-token", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "The token that `coracle member add` printed for this node. It admits one node, within an hour, and may stay in the settings afterwards. "
        "A node with the cluster secret needs none."},
    [SETTING_CLUSTER_SECRET_FILE] = {
        "cluster_secret_file", "cluster-secret-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "A file whose first line is a secret of at least 32 characters that all nodes share. It admits new and wiped nodes. A cluster with a "
        "secret admits no node by its address alone."},
    [SETTING_DATA_DIR] = {
        "data_dir", "data-dir", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The directory of the data, which are in its member/, as with etcd. The four paths below can put parts of "
        "them elsewhere. By default <id>.coracle, or, if that doesn't exist, the StateDirectory= of a systemd service."},
    [SETTING_LOG_ENTRY_PATH] = {
        "write_ahead_log_entry_path", "log-entry-path", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The directory of the write-ahead log's segments. By default DATA/member/log."},
    [SETTING_LOG_METADATA_PATH] = {
        "write_ahead_log_metadata_path", "log-metadata-path", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The file that lists the log's segments. By default DATA/member/log/metadata."},
    [SETTING_RAFT_STATE_PATH] = {
        "raft_state_path", "raft-state-path", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The file with term, vote and identity. By default DATA/member/state."},
    [SETTING_SNAPSHOT_PATH] = {
        "snapshot_path", "snapshot-path", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The directory of the snapshots. By default DATA/member/snapshot."},
    [SETTING_ELECTION_TIMEOUT] = {
        "election_timeout_in_millis", "election-timeout", NULL, NULL, SETTING_IS_MILLIS, "1000", 20, HOUR_MS, NULL,
        "A follower that hears nothing from the leader for this long, or up to twice as long, starts an election."},
    [SETTING_HEARTBEAT] = {
        "heartbeat_interval_in_millis", "heartbeat", "heartbeat-interval", NULL, SETTING_IS_MILLIS, "100", 5,
        HOUR_MS, NULL,
        "How often an idle leader sends a heartbeat; at most a third of the election timeout."},
    [SETTING_RPC_TIMEOUT] = {
        "rpc_timeout_in_millis", "rpc-timeout", NULL, NULL, SETTING_IS_MILLIS, "1000", 10, HOUR_MS, NULL,
        "How long to wait for the first message of a node after connecting, and how long a node may be silent before "
        "the connection is closed."},
    [SETTING_API_TIMEOUT] = {
        "api_timeout_in_millis", "api-timeout", NULL, NULL, SETTING_IS_MILLIS, NULL, 10, HOUR_MS, NULL,
        "A request that lasts longer is answered with 504, or with 503 if there was no leader. By default, as in etcd, 5 s and two election "
        "timeouts, or as long as the client itself says."},
    [SETTING_API_FWD_TIMEOUT] = {
        "api_fwd_timeout_in_millis", "api-fwd-timeout", NULL, NULL, SETTING_IS_MILLIS, NULL, 10, HOUR_MS, NULL,
        "How long a follower waits for the leader that it forwarded a request to. By default as long as for any request."},
    [SETTING_CONN_RETRY_ATTEMPTS] = {
        "max_conn_retry_attempts", "max-conn-retry-attempts", NULL, NULL, SETTING_IS_NUMBER, "5", 1, 1000, NULL,
        "Attempts before a node counts as unreachable. After that, attempts go on, less and less often."},
    [SETTING_MAX_REQUEST_BYTES] = {
        "max_request_bytes", "max-request-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, KIB, REQUEST_BYTES_HIGH, NULL,
        "The largest request, and so the largest value. Larger ones are answered with 413. Use the same limit on all nodes."},
    [SETTING_MAX_TXN_OPS] = {
        "max_txn_ops", "max-txn-ops", NULL, NULL, SETTING_IS_NUMBER, NULL, 1, UINT16_MAX, NULL,
        "How many operations, and how many conditions, a transaction may have."},
    [SETTING_MAX_STREAMS] = {
        "max_concurrent_streams", "max-concurrent-streams", NULL, NULL, SETTING_IS_NUMBER, NULL, 1, 1000000, NULL,
        "Requests and watches that a client may have under way on one HTTP/2 connection."},
    [SETTING_SEGMENT_BYTES] = {
        "log_segment_bytes", "log-segment-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, 4 * MIB, 4 * GIB, NULL,
        "The size of a full segment of the log. The first ones are smaller."},
    [SETTING_SNAPSHOT_LOG_BYTES] = {
        "snapshot_log_bytes", "snapshot-log-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, 64 * KIB, 1024 * GIB, NULL,
        "A snapshot is made when this much log was written since the last one, and more than snapshot_state_percent "
        "of the state's size."},
    [SETTING_SNAPSHOT_STATE_PERCENT] = {
        "snapshot_state_percent", "snapshot-state-percent", NULL, NULL, SETTING_IS_PERCENT, NULL, 1, 10000, NULL,
        "See snapshot_log_bytes. With a lower value, a start is faster, but more is written."},
    [SETTING_CACHE_BYTES] = {
        "log_cache_bytes", "log-cache-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, 64 * KIB, 64 * GIB, NULL,
        "How much of the log a leader keeps in memory for nodes that are behind."},
    [SETTING_LOG_TAIL_BYTES] = {
        "log_tail_bytes", "log-tail-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, 0, 1024 * GIB, NULL,
        "How much of the log is kept although a snapshot covers it, so that nodes that were away need no snapshot."},
    [SETTING_SCRUB_INTERVAL] = {
        "scrub_interval_in_millis", "scrub-interval", NULL, NULL, SETTING_IS_MILLIS, NULL, 0, 90 * 24 * HOUR_MS, NULL,
        "How often all files are read again to find damage early. 0 means never."},
    [SETTING_SCRUB_RATE] = {
        "scrub_bytes_per_second", "scrub-bytes-per-second", NULL, NULL, SETTING_IS_BYTES, NULL, 64 * KIB, 64 * GIB, NULL,
        "The rate at which files are read again to find damage."},
    [SETTING_QUOTA] = {
        "quota_bytes", "quota-bytes", "quota-backend-bytes", NULL, SETTING_IS_BYTES, NULL, 0, 1024 * GIB, NULL,
        "If keys, values and history take more memory than this, the alarm NOSPACE refuses puts until it is disarmed. 0 means "
        "no quota. At most a third of the memory that the process may use; a higher value is lowered."},
    [SETTING_HISTORY] = {
        "history_bytes", "history-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, MIB, 1024 * GIB, NULL,
        "How much history this node can keep, as part of the quota; the node with the smallest limit decides for the cluster. Unless set, at "
        "most a quarter of the memory that the process may use."},
    [SETTING_COMPACTION_MODE] = {
        "auto_compaction_mode", "auto-compaction-mode", NULL, NULL, SETTING_IS_CHOICE, "periodic", 0, 0, "periodic|revision",
        "Whether auto_compaction_retention is a time or a number of revisions."},
    [SETTING_COMPACTION_RETENTION] = {
        "auto_compaction_retention", "auto-compaction-retention", NULL, NULL, SETTING_IS_TEXT, "0", 0, 0, NULL,
        "How long history is kept, in hours or as 30m; or how many revisions are kept. 0 means that "
        "clients compact it; if none does, at least the last ten minutes are kept."},
    [SETTING_MAX_CONNECTIONS] = {
        "max_connections", "max-connections", NULL, NULL, SETTING_IS_NUMBER, NULL, 1, 1000000, NULL,
        "How many connections clients may have. Above that, those without credentials are closed first, then one of the user or machine that has the most."},
    [SETTING_CONNECTION_MEMORY] = {
        "connection_memory_bytes", "connection-memory-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, 4 * MIB,
        1024 * GIB, NULL,
        "Memory for all client connections together. Above it, the largest connection without credentials is closed first, then the largest one of the user or machine that uses the most. Unless set, at most an "
        "eighth of the memory limit."},
    [SETTING_IDLE_TIMEOUT] = {
        "idle_timeout_in_millis", "idle-timeout", NULL, NULL, SETTING_IS_MILLIS, NULL, 100, 24 * HOUR_MS, NULL,
        "A client's connection without a request for this long is closed."},
    [SETTING_WATCH_PROGRESS] = {
        "watch_progress_notify_interval_in_millis", "watch-progress-notify-interval", NULL, NULL, SETTING_IS_MILLIS, NULL,
        10, 24 * HOUR_MS, NULL,
        "How often a watcher without events is told the current revision, if it asked for that. With less "
        "than a second, the node checks all its connections that often."},
    [SETTING_SLOW_CALL] = {
        "slow_request_in_millis", "slow-request", NULL, NULL, SETTING_IS_MILLIS, NULL, 0, HOUR_MS, NULL,
        "A gRPC call that takes this long is logged as `request stats`, but at most one each second. 0 means that none is."},
    [SETTING_CONSOLE] = {
        "console", "console", NULL, NULL, SETTING_IS_SWITCH, "true", 0, 1, NULL,
        "Show the cluster and its keys to browsers, at /console/ on api_port. The pages have the rights of the user who signs in."},
    [SETTING_CERT_FILE] = {
        "cert_file", "cert-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The certificate that this node shows to clients, and after it those of its issuers, as PEM. With it, clients connect by https:// only."},
    [SETTING_KEY_FILE] = {
        "key_file", "key-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The private key of cert_file."},
    [SETTING_CLIENT_CERT_AUTH] = {
        "client_cert_auth", "client-cert-auth", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Refuse clients without a certificate of an authority in trusted_ca_file. With authentication on, a client is the user whom its certificate names."},
    [SETTING_TRUSTED_CA_FILE] = {
        "trusted_ca_file", "trusted-ca-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The authorities whose certificates clients need. If it is given, all clients need one."},
    [SETTING_CLIENT_CRL_FILE] = {
        "client_crl_file", "client-crl-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "A list of certificates that were revoked, as PEM or DER."},
    [SETTING_CLIENT_CERT_ALLOWED_HOSTNAME] = {
        "client_cert_allowed_hostname", "client-cert-allowed-hostname", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "Accept only clients whose certificate is for one of these hosts, with commas between them."},
    [SETTING_PEER_CERT_FILE] = {
        "peer_cert_file", "peer-cert-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The certificate that this node shows to the other nodes, also when it connects to them, unless peer_client_cert_file is given. Without "
        "one, nodes use TLS with a self-signed certificate."},
    [SETTING_PEER_KEY_FILE] = {
        "peer_key_file", "peer-key-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The private key of peer_cert_file."},
    [SETTING_PEER_CLIENT_CERT_FILE] = {
        "peer_client_cert_file", "peer-client-cert-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Another certificate for the connections that this node makes, where an authority issues certificates for one purpose only. It needs the "
        "same hosts."},
    [SETTING_PEER_CLIENT_KEY_FILE] = {
        "peer_client_key_file", "peer-client-key-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The private key of peer_client_cert_file."},
    [SETTING_PEER_CLIENT_CERT_AUTH] = {
        "peer_client_cert_auth", "peer-client-cert-auth", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Refuse nodes without a certificate of an authority in peer_trusted_ca_file."},
    [SETTING_PEER_TRUSTED_CA_FILE] = {
        "peer_trusted_ca_file", "peer-trusted-ca-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The authorities whose certificates the other nodes need. If it is given, all nodes need one."},
    [SETTING_PEER_CRL_FILE] = {
        "peer_crl_file", "peer-crl-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "The same as client_crl_file, for the other nodes."},
    [SETTING_PEER_CERT_ALLOWED_CN] = {
        "peer_cert_allowed_cn", "peer-cert-allowed-cn", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "Accept only nodes whose certificate has one of these common names, with commas between them."},
    [SETTING_PEER_CERT_ALLOWED_HOSTNAME] = {
        "peer_cert_allowed_hostname", "peer-cert-allowed-hostname", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "Accept only nodes whose certificate is for one of these hosts, with commas between them."},
    [SETTING_PEER_SKIP_SAN] = {
        "peer_skip_client_san_verification", "peer-skip-client-san-verification", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Also accept nodes that connect from an address that their certificate doesn't cover."},
    [SETTING_PEER_TLS_OPTIONAL] = {
        "peer_tls_optional", "peer-tls-optional", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Also accept nodes with a self-signed certificate: only while a running cluster moves to certificates of a CA."},
    [SETTING_AUTO_TLS] = {
        "auto_tls", "auto-tls", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Encrypt clients' connections with a certificate that the node makes and signs itself, unless cert_file is given. Clients can't verify it."},
    [SETTING_PEER_AUTO_TLS] = {
        "peer_auto_tls", "peer-auto-tls", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Allow https:// peer URLs without peer_cert_file. Nodes then use a self-signed certificate, as they do with http://."},
    [SETTING_SELF_SIGNED_CERT_VALIDITY] = {
        "self_signed_cert_validity", "self-signed-cert-validity", NULL, NULL, SETTING_IS_NUMBER, "1", 1, 99, NULL,
        "How many years the certificate of auto_tls is valid. One that has less than 30 days left is replaced at the start."},
    [SETTING_TLS_MIN_VERSION] = {
        "tls_min_version", "tls-min-version", NULL, NULL, SETTING_IS_CHOICE, "TLS1.2", 0, 0, "TLS1.2|TLS1.3",
        "The lowest version of TLS for clients. Members always use TLS 1.3."},
    [SETTING_TLS_MAX_VERSION] = {
        "tls_max_version", "tls-max-version", NULL, NULL, SETTING_IS_CHOICE, "TLS1.3", 0, 0, "TLS1.2|TLS1.3",
        "The highest version of TLS for clients. Members always use TLS 1.3."},
    [SETTING_CIPHER_SUITES] = {
        "cipher_suites", "cipher-suites", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "The cipher suites to choose from for clients: names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, with commas between them."},
    [SETTING_CLUSTER_TOKEN] = {
        "initial_cluster_token", "initial-cluster-token", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "A name for a new cluster, the same for all of its nodes. A node that was emptied and started with another one "
        "doesn't join the old cluster. No effect on a node that has data."},
    [SETTING_FORCE_START] = {
        "force_start", "force-start", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Don't wait for the other nodes if this node has lost its data. Writes that only it had are gone. Takes "
        "effect once, and again only after a start without it; see docs/OPERATIONS.md."},
    [SETTING_FORCE_NEW_CLUSTER] = {
        "force_new_cluster", "force-new-cluster", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Go on alone with the data of this node, because most of the others are gone for good. Start only one "
        "node with this. Takes effect once, and again only after a start without it; see docs/OPERATIONS.md."},
    [SETTING_LEARNER] = {
        "learner", "learner", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Join as a learner, which gets all data but no vote until `coracle member promote`. No effect on a node that is a member already."},
    [SETTING_SERVE_CLIENTS] = {
        "serve_clients", "serve-clients", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Serve clients also as a learner: answer serializable reads and watches from this node's copy, and pass all else on to the "
        "leader. See docs/SECOND-SITE.md."},
    [SETTING_PRIORITY] = {
        "priority", "priority", NULL, NULL, SETTING_IS_NUMBER, "0", 0, 100, NULL,
        "Who should lead, from 0 to 100. Leadership moves to the healthy voter with the highest priority, at most once a minute."},
    [SETTING_WITNESS] = {
        "witness", "witness", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Be the third vote beside two members, or the fifth beside four, on a small machine: keep the newest entries of the log, but no data, "
        "and serve no clients. Among founders, write \"witness\": true into the list instead."},
    [SETTING_MAX_LEARNERS] = {
        "max_learners", "max-learners", NULL, NULL, SETTING_IS_NUMBER, "1", 0, 2, NULL,
        "How many learners the cluster may have. Set it on all nodes alike."},
    [SETTING_STRICT_CHANGES] = {
        "strict_reconfig_check", "strict-reconfig-check", NULL, NULL, SETTING_IS_SWITCH, "true", 0, 1, NULL,
        "Refuse changes of the members unless a majority has been connected for 5 s. Set it on all nodes alike."},
    [SETTING_UPGRADE_WAIT] = {
        "upgrade_wait_in_millis", "upgrade-wait", NULL, NULL, SETTING_IS_MILLIS, NULL, 0, 365 * 24 * HOUR_MS, NULL,
        "How long all nodes must have run a new release before the cluster uses what is new in it. From then on, no node can go back. 0 means "
        "that it waits for `coracle upgrade finish`. Set it on all nodes alike."},
    [SETTING_AUTH_TOKEN] = {
        "auth_token", "auth-token", NULL, NULL, SETTING_IS_TEXT, "simple", 0, 0, NULL,
        "The kind of tokens that users get: simple, or jwt,sign-method=METHOD,priv-key=FILE,pub-key=FILE,ttl=10m. Set it on all nodes alike."},
    [SETTING_AUTH_TOKEN_TTL] = {
        "auth_token_ttl_in_seconds", "auth-token-ttl", NULL, NULL, SETTING_IS_NUMBER, "300", 1, 86400 * 365, NULL,
        "How long a simple token is good if nobody uses it, in seconds."},
    [SETTING_BCRYPT_COST] = {
        "bcrypt_cost", "bcrypt-cost", NULL, NULL, SETTING_IS_NUMBER, "10", PASSWORDS_COST_MIN, PASSWORDS_COST_MAX, NULL,
        "The cost of hashing a password. Each increase by 1 doubles the work."},
    [SETTING_AUDIT_LOG] = {
        "audit_log", "audit-log", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Write a line of JSON for each change and each refused request that this node gets: who, from where, and which key, but no value. "
        "A file, or syslog, or syslog:SOCKET. Set it on all nodes. SIGUSR1 opens the file again."},
    [SETTING_AUDIT_READS] = {
        "audit_reads", "audit-reads", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "The audit log also has reads, watches, logins, and other requests that change nothing."},
    [SETTING_AUDIT_LOG_BYTES] = {
        "audit_log_bytes", "audit-log-bytes", NULL, NULL, SETTING_IS_BYTES, "100MiB", 0, 1024 * GIB, NULL,
        "At this size the audit log becomes FILE.1, and a new file begins. 0 means never."},
    [SETTING_AUDIT_LOG_KEEP] = {
        "audit_log_keep", "audit-log-keep", NULL, NULL, SETTING_IS_NUMBER, "9", 1, 1000, NULL,
        "How many old files of the audit log are kept."},
    [SETTING_LOG_LEVEL] = {
        "log_level", "log-level", NULL, NULL, SETTING_IS_CHOICE, "info", 0, 0, "debug|info|warn|error",
        "The lowest level that is logged to stderr."},
    [SETTING_LOG_FORMAT] = {
        "log_format", "log-format", NULL, NULL, SETTING_IS_CHOICE, "text", 0, 0, "text|json|etcd|etcd-console",
        "Lines for people, or one JSON object a line; or what an etcd writes with --log-format=json or console."},
};
/* clang-format on */

/* Returns true if `name` is the flag's name, with underscores in place of hyphens. */
static bool matches_flag_name(const char *name, const char *flag)
{
    while (*name != 0 && *name == (*flag == '-' ? '_' : *flag)) name++, flag++;
    return *name == 0 && *flag == 0;
}

enum setting_id settings_find_field(const char *name)
{
    for (unsigned i = 0; i < SETTING_COUNT; i++) {
        const struct setting *setting = &settings_table[i];
        if (strcmp(name, setting->field) == 0 || matches_flag_name(name, setting->flag)) return (enum setting_id)i;
    }
    return SETTING_COUNT;
}

const char *settings_nearest_field(const char *name)
{
    struct nearest nearest = nearest_to(name, strlen(name));
    for (unsigned i = 0; i < SETTING_COUNT; i++) {
        const struct setting *setting = &settings_table[i];
        nearest_consider(&nearest, setting->field, setting->field);
        nearest_consider(&nearest, setting->flag, setting->field);
    }
    return nearest.best;
}

void settings_environment_name(const char *flag, char *out)
{
    static const char prefix[] = "CORACLE_";
    size_t used = sizeof prefix - 1;
    memcpy(out, prefix, used);
    CHECK(used + strlen(flag) < 64);
    for (; *flag != '\0'; flag++) {
        char c = *flag;
        out[used++] = c == '-' ? '_' : c >= 'a' && c <= 'z' ? (char)(c - 'a' + 'A') : c;
    }
    out[used] = '\0';
}

char *settings_unquote(const char *text)
{
    char *copy = mem_copy_string(text);
    size_t size = strlen(text);
    if (size > 0 && text[size - 1] == '\r') size--;
    bool quoted = size > 1 && (text[0] == '"' || text[0] == '\'') && text[size - 1] == text[0];
    if (size == strlen(text) && !quoted) return copy;
    if (access(text, F_OK) == 0) return copy;
    if (quoted) size -= 2;
    memmove(copy, text + quoted, size);
    copy[size] = '\0';
    return copy;
}

/* Parses digits and, for sizes, an optional unit. Returns false for anything else. Sets *overflow if the number doesn't
   fit into 64 bits. */
static bool parse_setting_number(const char *text, bool with_unit, uint64_t *number, bool *overflow)
{
    static const struct {
        const char *suffix;
        uint64_t factor;
    } units[] = {{"", 1}, {"KiB", KIB}, {"MiB", MIB}, {"GiB", GIB}};
    uint64_t value = 0;
    const char *at = text;
    *overflow = false;
    for (; *at >= '0' && *at <= '9'; at++) {
        if (__builtin_mul_overflow(value, 10u, &value) ||
            __builtin_add_overflow(value, (unsigned)(*at - '0'), &value)) {
            *overflow = true;
        }
    }
    if (at == text) return false;
    for (size_t i = 0; i < (with_unit ? ARRAY_COUNT(units) : 1); i++) {
        if (strcmp(at, units[i].suffix) != 0) continue;
        if (__builtin_mul_overflow(value, units[i].factor, &value)) *overflow = true;
        *number = value;
        return true;
    }
    return false;
}

bool settings_parse_count(const char *text, uint64_t high, uint64_t *out)
{
    bool overflow;
    return parse_setting_number(text, false, out, &overflow) && !overflow && *out <= high;
}

/* Returns the length of the time unit at the start of `text`, or 0 if there is none. Stores its value in nanoseconds in
   *ns. */
static size_t read_time_unit(const char *text, double *ns)
{
    /* "ms" must come before its prefix "m". */
    static const struct {
        const char *name;
        double ns;
    } units[] = {{"ns", 1}, {"us", 1e3}, {"µs", 1e3}, {"ms", 1e6}, {"s", 1e9}, {"m", 60e9}, {"h", 3600e9}};
    for (size_t i = 0; i < ARRAY_COUNT(units); i++) {
        size_t size = strlen(units[i].name);
        if (strncmp(text, units[i].name, size) != 0) continue;
        *ns = units[i].ns;
        return size;
    }
    return 0;
}

bool settings_parse_duration(const char *text, uint64_t high_ms, uint64_t *out_ms)
{
    uint64_t hours;
    if (settings_parse_count(text, high_ms / HOUR_MS, &hours)) {
        *out_ms = hours * HOUR_MS;
        return true;
    }
    double total_ns = 0;
    const char *at = text;
    do {
        size_t digits = strspn(at, "0123456789."), unit_size;
        double unit_ns;
        char *end;
        double count = digits > 0 ? strtod(at, &end) : 0;
        if (digits == 0 || end != at + digits) return false;
        unit_size = read_time_unit(end, &unit_ns);
        if (unit_size == 0) return false;
        total_ns += count * unit_ns;
        at = end + unit_size;
    } while (*at != '\0');
    double ms = total_ns / 1e6;
    if (ms > (double)high_ms) return false;
    *out_ms = (uint64_t)ms;
    if ((double)*out_ms < ms) *out_ms += 1;
    return true;
}

static const char *parse_setting_switch(const char *text, uint64_t *number)
{
    bool yes = strcmp(text, "true") == 0 || strcmp(text, "1") == 0;
    if (!yes && strcmp(text, "false") != 0 && strcmp(text, "0") != 0) return "is neither true nor false";
    *number = yes;
    return NULL;
}

static const char *parse_setting_choice(const char *choices, const char *text, uint64_t *number)
{
    size_t size = strlen(text);
    const char *at = choices;
    for (uint64_t i = 0;; i++) {
        const char *end = strchrnul(at, '|');
        if (size > 0 && size == (size_t)(end - at) && memcmp(at, text, size) == 0) {
            *number = i;
            return NULL;
        }
        if (*end == '\0') return "is not one of its values";
        at = end + 1;
    }
}

const char *settings_parse(enum setting_id id, const char *text, uint64_t *number)
{
    const struct setting *setting = &settings_table[id];
    bool overflow;
    switch (setting->kind) {
    case SETTING_IS_TEXT:
    case SETTING_IS_PATH:
        return text[0] == '\0' ? "is empty" : NULL;
    case SETTING_IS_SWITCH:
        return parse_setting_switch(text, number);
    case SETTING_IS_CHOICE:
        return parse_setting_choice(setting->choices, text, number);
    case SETTING_IS_PORT:
    case SETTING_IS_MILLIS:
    case SETTING_IS_NUMBER:
    case SETTING_IS_PERCENT:
    case SETTING_IS_BYTES:
        if (!parse_setting_number(text, setting->kind == SETTING_IS_BYTES, number, &overflow))
            return "is not a whole number";
        if (overflow || *number < setting->low || *number > setting->high) return "is out of range";
        return NULL;
    }
    return NULL;
}

static void append_setting_size(struct buffer *out, uint64_t bytes)
{
    if (bytes >= GIB && bytes % GIB == 0) {
        buffer_append_format(out, "%" PRIu64 "GiB", (bytes / GIB));
    } else if (bytes >= MIB && bytes % MIB == 0) {
        buffer_append_format(out, "%" PRIu64 "MiB", (bytes / MIB));
    } else if (bytes >= KIB && bytes % KIB == 0) {
        buffer_append_format(out, "%" PRIu64 "KiB", (bytes / KIB));
    } else {
        buffer_append_decimal(out, bytes);
    }
}

void settings_remedy(enum setting_id id, struct buffer *out)
{
    const struct setting *setting = &settings_table[id];
    const unsigned long long low = setting->low;
    const unsigned long long high = setting->high;
    switch (setting->kind) {
    case SETTING_IS_TEXT:
        buffer_append_string(out, "give a text");
        break;
    case SETTING_IS_PATH:
        buffer_append_string(out, "give a path");
        break;
    case SETTING_IS_PORT:
        buffer_append_format(out, "give a port from %llu to %llu", low, high);
        break;
    case SETTING_IS_MILLIS:
        buffer_append_format(out, "give milliseconds from %llu to %llu, without a unit", low, high);
        break;
    case SETTING_IS_NUMBER:
        buffer_append_format(out, "give a number from %llu to %llu", low, high);
        break;
    case SETTING_IS_PERCENT:
        buffer_append_format(out, "give per cent from %llu to %llu, without a sign", low, high);
        break;
    case SETTING_IS_BYTES:
        buffer_append_string(out, "give bytes, KiB, MiB or GiB, from ");
        append_setting_size(out, low);
        buffer_append_string(out, " to ");
        append_setting_size(out, high);
        break;
    case SETTING_IS_SWITCH:
        buffer_append_string(out, "give true or false");
        break;
    case SETTING_IS_CHOICE:
        buffer_append_string(out, "give one of ");
        for (const char *at = setting->choices; *at != '\0'; at++) {
            if (*at == '|') {
                buffer_append_string(out, ", ");
            } else {
                buffer_append_byte(out, (uint8_t)*at);
            }
        }
        break;
    }
}

/* ---- one node's values ---- */

void config_add_problem(struct buffer *problems, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    buffer_append_vformat(problems, format, arguments);
    va_end(arguments);
    buffer_append_byte(problems, '\n');
}

const char *config_field(enum setting_id id)
{
    return settings_table[id].field;
}

void config_problem(const struct config *config, struct buffer *problems, enum setting_id id, const char *what,
                    const char *remedy)
{
    const struct setting_value *value = &config->values[id];
    enum setting_kind kind = settings_table[id].kind;
    bool quoted = kind == SETTING_IS_TEXT || kind == SETTING_IS_PATH || kind == SETTING_IS_CHOICE;
    if (value->text == NULL) {
        config_add_problem(problems, "%s: %s (not set); %s", config_field(id), what, remedy);
    } else if (quoted || value->text[0] == '\0') {
        config_add_problem(problems, "%s: %s (\"%s\", from %s); %s", config_field(id), what, value->text, value->origin,
                           remedy);
    } else {
        config_add_problem(problems, "%s: %s (%s, from %s); %s", config_field(id), what, value->text, value->origin,
                           remedy);
    }
}

void config_warn(struct config *config, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    buffer_append_vformat(&config->warnings, format, arguments);
    va_end(arguments);
    buffer_append_byte(&config->warnings, '\n');
}

void config_record_given(struct config *config, const char *name, const char *value)
{
    struct buffer *given = &config->given;
    const uint8_t *line = given->size > 0 ? memrchr(given->data, '\n', given->size - 1) : NULL;
    size_t line_size = given->size - (line == NULL ? 0 : (size_t)(line + 1 - given->data));
    bool fits = line_size + strlen(name) + strlen(value) + sizeof " =\"\"" < LOGGER_FIELDS_BYTES_MAX;
    if (given->size > 0 && fits) given->data[given->size - 1] = ' ';
    const char *quote = value[0] == '\0' || strpbrk(value, " \"") != NULL ? "\"" : "";
    buffer_append_format(given, "%s=%s%s%s\n", name, quote, value, quote);
}

void config_set(struct config *config, enum setting_id id, const char *text, enum config_source source,
                const char *origin)
{
    struct setting_value *value = &config->values[id];
    bool from_outside = source == CONFIG_ENVIRONMENT || source == CONFIG_FLAG;
    char *copy = from_outside ? settings_unquote(text) : mem_copy_string(text); /* `text` may be the old value */
    mem_free(value->text);
    value->text = copy;
    value->source = source;
    snprintf(value->origin, sizeof value->origin, "%s", origin);
}

void config_derive_number(struct config *config, enum setting_id id, uint64_t number, const char *origin)
{
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, number);
    config_set(config, id, text, CONFIG_DERIVED, origin);
    config->values[id].number = number;
    config->values[id].valid = true;
}

bool config_is_directory(const char *path)
{
    struct stat about;
    return stat(path, &about) == 0 && S_ISDIR(about.st_mode);
}

char *config_data_directory(const char *directory)
{
    return path_join(directory, "member");
}

char *config_resolve_path(const char *path, const char *file_name)
{
    size_t size = strlen(path);
    if ((size > 0 && path[size - 1] == '/') || config_is_directory(path)) return path_join(path, file_name);
    return mem_copy_string(path);
}

void config_free(struct config *config)
{
    for (unsigned i = 0; i < SETTING_COUNT; i++) mem_free(config->values[i].text);
    mem_free(config->log_directory);
    mem_free(config->log_metadata_file);
    mem_free(config->raft_state_file);
    mem_free(config->snapshot_directory);
    mem_free(config->lock_file);
    buffer_free(&config->warnings);
    buffer_free(&config->given);
    *config = (struct config){0};
}

/* ---- files named by the settings ---- */

#define FILE_BYTES_MAX (1024u * 1024)

static const struct {
    const char *field, *what;
} settings_files[] = {
    [SETTINGS_FILE_CONFIG] = {"config_file", "the path of a JSON file"},
    [SETTINGS_FILE_CLUSTER] = {"cluster_config_path", "the file or directory that lists the members"},
};

void settings_file_unreadable(enum settings_file file, const char *path, int failure, struct buffer *problems)
{
    buffer_append_format(problems, "%s: can't be read (\"%s\": %s); give %s\n", settings_files[file].field, path,
                         strerror(failure), settings_files[file].what);
}

bool settings_file_read(enum settings_file file, const char *path, struct buffer *out, struct buffer *problems)
{
    char chunk[4096];
    size_t got;
    FILE *stream = fopen(path, "re");
    while (stream != NULL && out->size <= FILE_BYTES_MAX && (got = fread(chunk, 1, sizeof chunk, stream)) > 0) {
        buffer_append(out, chunk, got);
    }
    int failure = stream == NULL || ferror(stream) ? errno : out->size > FILE_BYTES_MAX ? EFBIG : 0;
    if (stream != NULL) fclose(stream);
    if (failure != 0) settings_file_unreadable(file, path, failure, problems);
    return failure == 0;
}

json_t *settings_file_parse(enum settings_file file, const char *path, struct bytes text, struct arena *arena,
                            struct buffer *problems)
{
    struct buffer why = {0};
    if (text.size > 3 && memcmp(text.data, "\xEF\xBB\xBF", 3) == 0) /* a byte order mark, as Windows editors write */
        text = bytes_of(text.data + 3, text.size - 3);
    json_t *root = json_parse(text, arena, &why);
    if (root == NULL) {
        buffer_append_format(problems, "%s: is not valid JSON (\"%s\", %.*s); correct the file\n",
                             settings_files[file].field, path, (int)why.size, (const char *)why.data);
    }
    buffer_free(&why);
    return root;
}
