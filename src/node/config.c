#include "node/config.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/logger.h"
#include "base/mem.h"
#include "base/options.h"
#include "os/crypto/bcrypt.h"
#include "os/file.h"
#include "replog/entry/entry.h"
#include "replog/files/disk_tools.h"

/* ---- the table of settings ---- */

#define KIB (UINT64_C(1) << 10)
#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)
#define HOUR_MS UINT64_C(3600000)

/* The highest allowed value of max_request_bytes. It is 1 MiB below the limit of a log entry, because the entry must
   hold not only the value, but also a key of up to 64 KiB and the command's framing. */
#define REQUEST_BYTES_HIGH (ENTRY_PAYLOAD_BYTES_MAX - 1024u * 1024)

/* Where a numeric setting's default is NULL in this table, the default usually comes from server_config_defaults. */
/* clang-format off */
const struct setting settings_table[SETTING_COUNT] = {
    [SETTING_NODE_ID] = {
        "node_id", "id", NULL, "NODE_ID", SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "Name of this node, as listed in the cluster configuration. Defaults to the host name, but a "
        "single-node cluster needs this setting or --single-node."},
    [SETTING_SINGLE_NODE] = {
        "single_node", "single-node", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Run a single node without any other setting, and print what to try next. The default name is \"one\"."},
    [SETTING_API_PORT] = {
        "api_port", "api-port", NULL, NULL, SETTING_IS_PORT, "7777", 1, 65535, NULL,
        "Port for client connections."},
    [SETTING_RPC_PORT] = {
        "rpc_port", "rpc-port", NULL, NULL, SETTING_IS_PORT, "6666", 1, 65535, NULL,
        "Port for peer connections."},
    [SETTING_LISTEN_HOST] = {
        "listen_host", "listen-host", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, "HOST",
        "Address to listen on, for both ports. Defaults to loopback, unless the cluster configuration lists "
        "another address for this node."},
    [SETTING_LISTEN_METRICS_URLS] = {
        "listen_metrics_urls", "listen-metrics-urls", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, "URL,…",
        "Comma-separated list of additional URLs (http://HOST:PORT) that serve only /metrics, /health, /livez "
        "and /readyz, so that Prometheus and probes need no certificate."},
    [SETTING_HOST_WHITELIST] = {
        "host_whitelist", "host-whitelist", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, "HOST,…",
        "Comma-separated list of Host headers to accept in HTTP requests without TLS; * accepts all. By "
        "default, a loopback listener accepts localhost, IP addresses and the node's own names, and other "
        "listeners accept all."},
    [SETTING_TRUSTED_PROXIES] = {
        "trusted_proxies", "trusted-proxies", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, "CIDR,…",
        "Comma-separated list of the IP addresses or CIDR ranges of reverse proxies. For their requests, the "
        "audit log and the budgets use the client that the proxy names. List no address that a client can have."},
    [SETTING_TRUSTED_PROXY_HEADER] = {
        "trusted_proxy_header", "trusted-proxy-header", NULL, NULL, SETTING_IS_CHOICE, "x-forwarded-for", 0, 0,
        "x-forwarded-for|forwarded",
        "The header to which the trusted proxies append their client's address. The other one is ignored."},
    [SETTING_CLUSTER_MODE] = {
        "cluster_mode", "join-mode", NULL, NULL, SETTING_IS_CHOICE, "static", 0, 0, "static|cluster-file|k8s",
        "How to discover the initial members: from a JSON file (static, or its alias cluster-file), or from "
        "Kubernetes downward API files (k8s)."},
    [SETTING_CLUSTER_CONFIG_PATH] = {
        "cluster_config_path", "cluster-config-path", NULL, "CLUSTER_CONFIG_PATH", SETTING_IS_PATH, NULL, 0, 0, NULL,
        "File (in mode k8s, directory) that lists the cluster's initial members. Without it or --join, this "
        "node forms a single-node cluster."},
    [SETTING_JOIN] = {
        "join", "join", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, "HOST:PORT,…",
        "Join an existing cluster through these comma-separated peer addresses (HOST:PORT of a member's "
        "rpc_port). Requires a join token or the cluster secret. If a member with the same name is down, this "
        "node replaces it. Keep this setting after joining: without it, the node listens only on loopback."},
    [SETTING_JOIN_TOKEN] = {
        "join_token", "join-token", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, "TOKEN",
        "Join token printed by `coracle member add`. It admits one node, expires after an hour, and may stay "
        "in the settings after use. Not needed with the cluster secret."},
    [SETTING_CLUSTER_SECRET_FILE] = {
        "cluster_secret_file", "cluster-secret-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "File whose first line is a secret of at least 32 characters, shared by all nodes. The secret admits "
        "new and wiped nodes. A cluster with a secret never admits a node by its address alone."},
    [SETTING_DATA_DIR] = {
        "data_dir", "data-dir", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Data directory. As in etcd, the files are stored in its subdirectory member/; the settings for the "
        "paths of the log, the state and the snapshots can move them elsewhere. Defaults to <id>.coracle or, "
        "if that doesn't exist, the systemd service's StateDirectory=."},
    [SETTING_LOG_ENTRY_PATH] = {
        "write_ahead_log_entry_path", "log-entry-path", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Directory for the write-ahead log's segments. Defaults to DATA/member/log."},
    [SETTING_LOG_METADATA_PATH] = {
        "write_ahead_log_metadata_path", "log-metadata-path", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "File that lists the write-ahead log's segments. Defaults to DATA/member/log/metadata."},
    [SETTING_RAFT_STATE_PATH] = {
        "raft_state_path", "raft-state-path", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "File that stores the term, the vote and the member's identity. Defaults to DATA/member/state."},
    [SETTING_SNAPSHOT_PATH] = {
        "snapshot_path", "snapshot-path", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Directory for snapshots. Defaults to DATA/member/snapshot."},
    [SETTING_ELECTION_TIMEOUT] = {
        "election_timeout_in_millis", "election-timeout", NULL, NULL, SETTING_IS_MILLIS, "1000", 20, HOUR_MS, NULL,
        "A follower starts an election after receiving nothing from the leader for a random time between one "
        "and two times this timeout."},
    [SETTING_HEARTBEAT] = {
        "heartbeat_interval_in_millis", "heartbeat", "heartbeat-interval", NULL, SETTING_IS_MILLIS, "100", 5,
        HOUR_MS, NULL,
        "Interval between an idle leader's heartbeats; at most a third of the election timeout."},
    [SETTING_RPC_TIMEOUT] = {
        "rpc_timeout_in_millis", "rpc-timeout", NULL, NULL, SETTING_IS_MILLIS, "1000", 10, HOUR_MS, NULL,
        "Timeout for the peer handshake, and for closing a peer connection that receives nothing. After such a "
        "silence, it is four times as long for that peer, until there has been none for a minute."},
    [SETTING_API_TIMEOUT] = {
        "api_timeout_in_millis", "api-timeout", NULL, NULL, SETTING_IS_MILLIS, NULL, 10, HOUR_MS, NULL,
        "Request timeout. A request that exceeds it fails with 504, or with 503 if there was no leader. "
        "By default, the client's own timeout applies. If the client sends none, the timeout is 5 s plus two "
        "election timeouts, as in etcd. A member that can't serve rejects requests sooner."},
    [SETTING_API_FWD_TIMEOUT] = {
        "api_fwd_timeout_in_millis", "api-fwd-timeout", NULL, NULL, SETTING_IS_MILLIS, NULL, 10, HOUR_MS, NULL,
        "How long a follower waits for the leader's response to a forwarded request. Defaults to the request "
        "timeout."},
    [SETTING_CONN_RETRY_ATTEMPTS] = {
        "max_conn_retry_attempts", "max-conn-retry-attempts", NULL, NULL, SETTING_IS_NUMBER, "5", 1, 1000, NULL,
        "Failed connection attempts before a peer is reported as unreachable. Attempts continue afterward, "
        "with backoff."},
    [SETTING_MAX_REQUEST_BYTES] = {
        "max_request_bytes", "max-request-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, KIB, REQUEST_BYTES_HIGH, NULL,
        "Maximum size of a request, and therefore of a value. Larger requests are rejected with 413. Use the "
        "same value on all nodes."},
    [SETTING_MAX_TXN_OPS] = {
        "max_txn_ops", "max-txn-ops", NULL, NULL, SETTING_IS_NUMBER, NULL, 1, UINT16_MAX, NULL,
        "Maximum number of operations, and of comparisons, in a transaction."},
    [SETTING_MAX_STREAMS] = {
        "max_concurrent_streams", "max-concurrent-streams", NULL, NULL, SETTING_IS_NUMBER, NULL, 1, 1000000, NULL,
        "Maximum number of concurrent requests and watches on one HTTP/2 connection."},
    [SETTING_SEGMENT_BYTES] = {
        "log_segment_bytes", "log-segment-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, 4 * MIB, 4 * GIB, NULL,
        "Size of a write-ahead log segment. The first few segments are smaller."},
    [SETTING_SNAPSHOT_LOG_BYTES] = {
        "snapshot_log_bytes", "snapshot-log-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, 64 * KIB, 1024 * GIB, NULL,
        "Create a snapshot once the log written since the last one exceeds both this size and "
        "snapshot_state_percent of the state's size."},
    [SETTING_SNAPSHOT_STATE_PERCENT] = {
        "snapshot_state_percent", "snapshot-state-percent", NULL, NULL, SETTING_IS_PERCENT, NULL, 1, 10000, NULL,
        "Create a snapshot once the log has grown by this percentage of the state's size, and by at least "
        "snapshot_log_bytes. A lower value makes restarts faster, but causes more disk writes. Sizes "
        "are uncompressed, but the state counts for at most twice its compressed size. Beyond 64 MiB of state, log "
        "that only adds large values doesn't count, since a snapshot would only copy them."},
    [SETTING_CACHE_BYTES] = {
        "log_cache_bytes", "log-cache-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, 64 * KIB, 64 * GIB, NULL,
        "How much of the log the leader caches in memory for lagging followers. The default is "
        "capped at a sixty-fourth of the process's memory limit."},
    [SETTING_LOG_TAIL_BYTES] = {
        "log_tail_bytes", "log-tail-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, 0, 1024 * GIB, NULL,
        "How much of the log to retain after a snapshot, so that lagging followers can catch up without one."},
    [SETTING_SCRUB_INTERVAL] = {
        "scrub_interval_in_millis", "scrub-interval", NULL, NULL, SETTING_IS_MILLIS, NULL, 0, 90 * 24 * HOUR_MS, NULL,
        "Interval between scrubs, which reread all files to detect corruption early. 0 disables scrubbing."},
    [SETTING_SCRUB_RATE] = {
        "scrub_bytes_per_second", "scrub-bytes-per-second", NULL, NULL, SETTING_IS_BYTES, NULL, 64 * KIB, 64 * GIB, NULL,
        "Maximum read rate of a scrub."},
    [SETTING_MEMORY_LIMIT] = {
        "memory_limit_bytes", "memory-limit-bytes", NULL, NULL, SETTING_IS_BYTES, "0", 0, 65536 * GIB, NULL,
        "The memory that this node may use, if that is less than its machine or container has. Data can fill "
        "three quarters of it. Set it if other services share the memory. 0 means all of it."},
    [SETTING_QUOTA] = {
        "quota_bytes", "quota-bytes", "quota-backend-bytes", NULL, SETTING_IS_BYTES, NULL, 0, 1024 * GIB, NULL,
        "Raise the NOSPACE alarm, and reject puts until it is disarmed, when keys, values and history are "
        "larger than this before compression. 0 disables the quota. Real memory is protected in any case."},
    [SETTING_HISTORY] = {
        "history_bytes", "history-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, MIB, 1024 * GIB, NULL,
        "Maximum uncompressed size of the history, which counts toward the quota. The smallest value among the "
        "members applies to the whole cluster. History is also compacted when memory or disk space is short."},
    [SETTING_COMPRESSION] = {
        "compression", "compression", NULL, NULL, SETTING_IS_CHOICE, "lz4", 0, 0, "lz4|off",
        "How this node compresses large values in memory and on disk. Clients see no difference, and the "
        "members of a cluster may differ. A node reads compressed files even if this is off."},
    [SETTING_COMPACTION_MODE] = {
        "auto_compaction_mode", "auto-compaction-mode", NULL, NULL, SETTING_IS_CHOICE, "periodic", 0, 0, "periodic|revision",
        "Whether auto_compaction_retention is a duration (periodic) or a number of revisions."},
    [SETTING_COMPACTION_RETENTION] = {
        "auto_compaction_retention", "auto-compaction-retention", NULL, NULL, SETTING_IS_TEXT, "0", 0, 0, "TIME|N",
        "How much history to retain: hours, a duration such as 30m, or a number of revisions. With 0, history "
        "is compacted automatically only once it is large, and the last ten minutes are retained."},
    [SETTING_MAX_CONNECTIONS] = {
        "max_connections", "max-connections", NULL, NULL, SETTING_IS_NUMBER, NULL, 1, 1000000, NULL,
        "Maximum number of client connections. By default, only memory and the open files limit bound them. At the "
        "limit, unauthenticated and silent connections are closed first."},
    [SETTING_CONNECTION_MEMORY] = {
        "connection_memory_bytes", "connection-memory-bytes", NULL, NULL, SETTING_IS_BYTES, NULL, 4 * MIB,
        1024 * GIB, NULL,
        "Limit for the estimated memory of all clients' connections, watches and buffers. Above it, new watches wait, "
        "and connections are closed. By default, the node measures its memory, and clients may use three quarters of "
        "the memory limit, minus the store."},
    [SETTING_IDLE_TIMEOUT] = {
        "idle_timeout_in_millis", "idle-timeout", NULL, NULL, SETTING_IS_MILLIS, NULL, 100, 24 * HOUR_MS, NULL,
        "Close a client connection that has been idle for this long."},
    [SETTING_WATCH_PROGRESS] = {
        "watch_progress_notify_interval_in_millis", "watch-progress-notify-interval", NULL, NULL, SETTING_IS_MILLIS, NULL,
        10, 24 * HOUR_MS, NULL,
        "Interval between progress notifications to idle watchers that requested them. Below one second, the "
        "node scans all connections at this interval."},
    [SETTING_SLOW_CALL] = {
        "slow_request_in_millis", "slow-request", NULL, NULL, SETTING_IS_MILLIS, NULL, 0, HOUR_MS, NULL,
        "Log requests that take at least this long as `request stats`, at most one per second. 0 disables this."},
    [SETTING_KEEPALIVE_INTERVAL] = {
        "grpc_keepalive_interval_in_millis", "grpc-keepalive-interval", NULL, NULL, SETTING_IS_MILLIS, NULL, 0, UINT32_MAX,
        NULL, "Ping an HTTP/2 client that has been silent for this long, so that proxies keep its connection. 0 disables this."},
    [SETTING_KEEPALIVE_TIMEOUT] = {
        "grpc_keepalive_timeout_in_millis", "grpc-keepalive-timeout", NULL, NULL, SETTING_IS_MILLIS, NULL, 0, UINT32_MAX,
        NULL, "Close the connection if such a ping has no response for this long. 0 disables the pings."},
    [SETTING_CONSOLE] = {
        "console", "console", NULL, NULL, SETTING_IS_SWITCH, "true", 0, 1, NULL,
        "Serve the web console at /console/ on api_port. It has the permissions of the signed-in user."},
    [SETTING_CORE_DUMPS] = {
        "core_dumps", "core-dumps", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Dump core after a crash, for debugging. A core dump contains the data, passwords and private keys."},
    [SETTING_CONFINE] = {
        "confine", "confine", NULL, NULL, SETTING_IS_SWITCH, "true", 0, 1, NULL,
        "Keep this process from running programs, tracing and mounting (seccomp). Unless core_dumps is on, also "
        "keep it from writing outside its own directories (Landlock)."},
    [SETTING_CERT_FILE] = {
        "cert_file", "cert-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "TLS certificate for client connections, followed by its intermediate certificates (PEM). If set, "
        "clients must use https://."},
    [SETTING_KEY_FILE] = {
        "key_file", "key-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Private key for cert_file."},
    [SETTING_CLIENT_CERT_AUTH] = {
        "client_cert_auth", "client-cert-auth", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Require client certificates issued by a CA in trusted_ca_file. With authentication enabled, the "
        "certificate's common name is the user name."},
    [SETTING_TRUSTED_CA_FILE] = {
        "trusted_ca_file", "trusted-ca-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "CA certificates for verifying clients. If set, all clients must present a certificate."},
    [SETTING_CLIENT_CRL_FILE] = {
        "client_crl_file", "client-crl-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Certificate revocation list for client certificates (PEM or DER)."},
    [SETTING_CLIENT_CERT_ALLOWED_HOSTNAME] = {
        "client_cert_allowed_hostname", "client-cert-allowed-hostname", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0,
        "HOST,…",
        "Accept only client certificates that are valid for one of these comma-separated hosts."},
    [SETTING_PEER_CERT_FILE] = {
        "peer_cert_file", "peer-cert-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "TLS certificate for peer connections, including outgoing ones unless peer_client_cert_file is set. "
        "Without it, peers use TLS with a self-signed certificate."},
    [SETTING_PEER_KEY_FILE] = {
        "peer_key_file", "peer-key-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Private key for peer_cert_file."},
    [SETTING_PEER_CLIENT_CERT_FILE] = {
        "peer_client_cert_file", "peer-client-cert-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Separate TLS certificate for outgoing peer connections, for CAs that issue single-purpose "
        "certificates. It must be valid for the same hosts as peer_cert_file."},
    [SETTING_PEER_CLIENT_KEY_FILE] = {
        "peer_client_key_file", "peer-client-key-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Private key for peer_client_cert_file."},
    [SETTING_PEER_CLIENT_CERT_AUTH] = {
        "peer_client_cert_auth", "peer-client-cert-auth", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Require peer certificates issued by a CA in peer_trusted_ca_file."},
    [SETTING_PEER_TRUSTED_CA_FILE] = {
        "peer_trusted_ca_file", "peer-trusted-ca-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "CA certificates for verifying peers. If set, all peers must present a certificate."},
    [SETTING_PEER_CRL_FILE] = {
        "peer_crl_file", "peer-crl-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Certificate revocation list for peer certificates (PEM or DER)."},
    [SETTING_PEER_CERT_ALLOWED_CN] = {
        "peer_cert_allowed_cn", "peer-cert-allowed-cn", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, "NAME,…",
        "Accept only peer certificates with one of these comma-separated common names."},
    [SETTING_PEER_CERT_ALLOWED_HOSTNAME] = {
        "peer_cert_allowed_hostname", "peer-cert-allowed-hostname", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, "HOST,…",
        "Accept only peer certificates that are valid for one of these comma-separated hosts."},
    [SETTING_PEER_SKIP_SAN] = {
        "peer_skip_client_san_verification", "peer-skip-client-san-verification", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Don't verify that a peer's certificate is valid for its address."},
    [SETTING_PEER_TLS_OPTIONAL] = {
        "peer_tls_optional", "peer-tls-optional", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Also accept peers with self-signed certificates. Use only while migrating a running cluster to "
        "CA-issued certificates."},
    [SETTING_AUTO_TLS] = {
        "auto_tls", "auto-tls", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Use TLS for clients with a generated self-signed certificate, unless cert_file is set. Clients can't "
        "verify it."},
    [SETTING_PEER_AUTO_TLS] = {
        "peer_auto_tls", "peer-auto-tls", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Allow https:// peer URLs without peer_cert_file. Peers then use self-signed certificates, as they do "
        "with http:// URLs."},
    [SETTING_SELF_SIGNED_CERT_VALIDITY] = {
        "self_signed_cert_validity", "self-signed-cert-validity", NULL, NULL, SETTING_IS_NUMBER, "1", 1, 99, NULL,
        "Validity of the auto_tls certificate, in years. It is regenerated at startup if it expires within 30 "
        "days."},
    [SETTING_TLS_MIN_VERSION] = {
        "tls_min_version", "tls-min-version", NULL, NULL, SETTING_IS_CHOICE, "TLS1.2", 0, 0, "TLS1.2|TLS1.3",
        "Minimum TLS version for clients. Peers always use TLS 1.3."},
    [SETTING_TLS_MAX_VERSION] = {
        "tls_max_version", "tls-max-version", NULL, NULL, SETTING_IS_CHOICE, "TLS1.3", 0, 0, "TLS1.2|TLS1.3",
        "Maximum TLS version for clients. Peers always use TLS 1.3."},
    [SETTING_CIPHER_SUITES] = {
        "cipher_suites", "cipher-suites", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, "SUITE,…",
        "Comma-separated list of TLS cipher suites for clients, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256."},
    [SETTING_CLUSTER_TOKEN] = {
        "initial_cluster_token", "initial-cluster-token", NULL, NULL, SETTING_IS_TEXT, NULL, 0, 0, NULL,
        "A name that all initial members of a cluster share. Use a new one when you recreate a cluster, so that "
        "its wiped nodes can't rejoin the previous cluster. Ignored if the node has data."},
    [SETTING_FORCE_NEW_CLUSTER] = {
        "force_new_cluster", "force-new-cluster", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Start as a fork: a cluster of one with this node's data, as with etcd. The other members stop serving when "
        "they hear of it, and writes that only they have are lost. `coracle recover --run` does the same, but first "
        "checks that this node has the newest data. Ignored if the previous start also had it."},
    [SETTING_LEARNER] = {
        "learner", "learner", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Join as a learner, which replicates all data but doesn't vote until `coracle member promote`. "
        "Ignored if the node is already a member."},
    [SETTING_SERVE_CLIENTS] = {
        "serve_clients", "serve-clients", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Serve clients even as a learner: serializable reads and watches are served locally, and other "
        "requests are forwarded to the leader. See docs/guides/second-site.md."},
    [SETTING_PRIORITY] = {
        "priority", "priority", NULL, NULL, SETTING_IS_NUMBER, "0", 0, 100, NULL,
        "Leader priority, from 0 to 100. Leadership moves to the healthy voter with the highest priority, at "
        "most once a minute."},
    [SETTING_AVOID_SLOW_MEMBERS] = {
        "avoid_slow_members", "avoid-slow-members", NULL, NULL, SETTING_IS_SWITCH, "true", 0, 1, NULL,
        "Move leadership and clients away from a member whose disk, CPU or network is much slower than the "
        "others'. If false, such a member is only reported. Set it alike on all members."},
    [SETTING_WITNESS] = {
        "witness", "witness", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Join as a witness: a lightweight tiebreaker for two or four data members that votes and keeps recent "
        "log entries, but stores no data and serves no clients. For an initial member, set \"witness\": true "
        "in the cluster configuration instead."},
    [SETTING_MAX_LEARNERS] = {
        "max_learners", "max-learners", NULL, NULL, SETTING_IS_NUMBER, "1", 0, 2, NULL,
        "Maximum number of learners in the cluster. Use the same value on all nodes."},
    [SETTING_STRICT_CHANGES] = {
        "strict_reconfig_check", "strict-reconfig-check", NULL, NULL, SETTING_IS_SWITCH, "true", 0, 1, NULL,
        "Reject membership changes unless a majority of the resulting voters has been connected for 5 s. Use "
        "the same value on all nodes."},
    [SETTING_UPGRADE_WAIT] = {
        "upgrade_wait_in_millis", "upgrade-wait", NULL, NULL, SETTING_IS_MILLIS, NULL, 0, 365 * 24 * HOUR_MS, NULL,
        "How long all members must run a new release before the upgrade is finalized, which enables its new "
        "formats and prevents downgrades. With 0, only `coracle upgrade finish` finalizes it. Use the same "
        "value on all nodes."},
    [SETTING_ROOT_PASSWORD_FILE] = {
        "root_password_file", "root-password-file", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Require authentication. While it is off, the node serves no data, and enables it with the first line of "
        "this file as root's password. If it is on already, the file changes nothing. Give it to all nodes."},
    [SETTING_AUTH_TOKEN] = {
        "auth_token", "auth-token", NULL, NULL, SETTING_IS_TEXT, "simple", 0, 0, "TYPE",
        "Type of auth tokens: simple, or jwt,sign-method=METHOD,priv-key=FILE,pub-key=FILE,ttl=10m. Use the "
        "same value on all nodes."},
    [SETTING_AUTH_TOKEN_TTL] = {
        "auth_token_ttl_in_seconds", "auth-token-ttl", NULL, NULL, SETTING_IS_NUMBER, "300", 1, 86400 * 365, NULL,
        "Seconds after its last use until a simple auth token expires."},
    [SETTING_BCRYPT_COST] = {
        "bcrypt_cost", "bcrypt-cost", NULL, NULL, SETTING_IS_NUMBER, "10", PASSWORDS_COST_MIN, PASSWORDS_COST_MAX, NULL,
        "bcrypt cost factor for hashing passwords. Each increment doubles the work."},
    [SETTING_AUDIT_LOG] = {
        "audit_log", "audit-log", NULL, NULL, SETTING_IS_PATH, NULL, 0, 0, NULL,
        "Audit log destination: a file, syslog, or syslog:SOCKET. Records one JSON line per change and per "
        "denied request that this node receives, with user, client address and key, but no values. Set it on "
        "all nodes. SIGUSR1 reopens the file."},
    [SETTING_AUDIT_READS] = {
        "audit_reads", "audit-reads", NULL, NULL, SETTING_IS_SWITCH, "false", 0, 1, NULL,
        "Also audit reads, watches, logins and other read-only requests."},
    [SETTING_AUDIT_LOG_BYTES] = {
        "audit_log_bytes", "audit-log-bytes", NULL, NULL, SETTING_IS_BYTES, "100MiB", 0, 1024 * GIB, NULL,
        "Rotate the audit log to FILE.1 at this size. 0 disables rotation."},
    [SETTING_AUDIT_LOG_KEEP] = {
        "audit_log_keep", "audit-log-keep", NULL, NULL, SETTING_IS_NUMBER, "9", 1, 1000, NULL,
        "Number of rotated audit log files to keep."},
    [SETTING_LOG_LEVEL] = {
        "log_level", "log-level", NULL, NULL, SETTING_IS_CHOICE, "info", 0, 0, "debug|info|warn|error",
        "Minimum level of the messages logged to stderr."},
    [SETTING_LOG_FORMAT] = {
        "log_format", "log-format", NULL, NULL, SETTING_IS_CHOICE, "text", 0, 0, "text|json|etcd|etcd-console",
        "Log format: plain text, one JSON object per line, or etcd's json or console format."},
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

static const struct {
    const char *suffix;
    uint64_t factor;
} size_units[] = {{"", 1}, {"KiB", KIB}, {"MiB", MIB}, {"GiB", GIB}};

static const char *parse_setting_number(const struct setting *setting, const char *text, uint64_t *number)
{
    bool (*parse)(const char *, uint64_t *) =
        setting->kind == SETTING_IS_BYTES ? options_parse_size : options_parse_number;
    if (parse(text, number)) return *number < setting->low || *number > setting->high ? "is out of range" : NULL;

    /* If the text is valid from its last digit on, the number only exceeds 64 bits. */
    size_t digits = strspn(text, "0123456789");
    return digits > 0 && parse(text + digits - 1, &(uint64_t){0}) ? "is out of range" : "is not an integer";
}

bool settings_parse_count(const char *text, uint64_t high, uint64_t *out)
{
    return options_parse_number(text, out) && *out <= high;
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
        if (*end == '\0') return "is not a valid choice";
        at = end + 1;
    }
}

const char *settings_parse(enum setting_id id, const char *text, uint64_t *number)
{
    const struct setting *setting = &settings_table[id];
    if (setting->kind == SETTING_IS_TEXT || setting->kind == SETTING_IS_PATH)
        return text[0] == '\0' ? "is empty" : NULL;
    if (setting->kind == SETTING_IS_SWITCH) return parse_setting_switch(text, number);
    if (setting->kind == SETTING_IS_CHOICE) return parse_setting_choice(setting->choices, text, number);

    return parse_setting_number(setting, text, number);
}

static void append_setting_size(struct buffer *out, uint64_t bytes)
{
    size_t unit = ARRAY_COUNT(size_units) - 1;
    while (unit > 0 && (bytes == 0 || bytes % size_units[unit].factor != 0)) unit--;
    buffer_append_format(out, "%" PRIu64 "%s", bytes / size_units[unit].factor, size_units[unit].suffix);
}

void settings_remedy(enum setting_id id, struct buffer *out)
{
    const struct setting *setting = &settings_table[id];
    static const char *const nouns[] = {
        [SETTING_IS_TEXT] = "a nonempty string",
        [SETTING_IS_PATH] = "a path",
        [SETTING_IS_PORT] = "a port",
        [SETTING_IS_MILLIS] = "milliseconds",
        [SETTING_IS_NUMBER] = "a number",
        [SETTING_IS_PERCENT] = "a percentage",
        [SETTING_IS_BYTES] = "bytes",
        [SETTING_IS_SWITCH] = "true or false",
        [SETTING_IS_CHOICE] = "one of ",
    };
    buffer_append_format(out, "give %s", nouns[setting->kind]);

    if (setting->kind == SETTING_IS_BYTES) {
        buffer_append_string(out, ", KiB, MiB or GiB, from ");
        append_setting_size(out, setting->low);
        buffer_append_string(out, " to ");
        append_setting_size(out, setting->high);
    } else if (setting->kind == SETTING_IS_CHOICE) {
        for (const char *at = setting->choices; *at != '\0'; at++)
            buffer_append_format(out, *at == '|' ? ", " : "%c", *at);
    } else if (setting->kind != SETTING_IS_SWITCH && !setting_kind_is_string(setting->kind)) {
        buffer_append_format(out, " from %" PRIu64 " to %" PRIu64, setting->low, setting->high);
        if (setting->kind == SETTING_IS_MILLIS) buffer_append_string(out, ", without a unit");
        if (setting->kind == SETTING_IS_PERCENT) buffer_append_string(out, ", without a percent sign");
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
    if (value->text == NULL) {
        config_add_problem(problems, "%s: %s (not set); %s", config_field(id), what, remedy);
    } else {
        const char *quote = setting_kind_is_string(settings_table[id].kind) || value->text[0] == '\0' ? "\"" : "";
        config_add_problem(problems, "%s: %s (%s%s%s, from %s); %s", config_field(id), what, quote, value->text, quote,
                           value->origin, remedy);
    }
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
    /* Copy before freeing, since `text` might point to the old value. */
    char *copy = from_outside ? settings_unquote(text) : mem_copy_string(text);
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
    bool good = os_file_read(path, 0, FILE_BYTES_MAX, out);
    if (!good) settings_file_unreadable(file, path, errno, problems);
    return good;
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
