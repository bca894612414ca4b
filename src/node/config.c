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
#include "os/crypto/bcrypt.h"
#include "os/file.h"
#include "os/text_file.h"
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

/* clang-format off */

/* The offset of a member of struct config. It doesn't compile if the member has another type. */
#define OFFSET(name, type) _Generic(((struct config *)NULL)->name, type: offsetof(struct config, name))

/* Each row has one of these, which gives its kind and its destination. */
#define TEXT(name)    .kind = SETTING_IS_TEXT,    .offset = OFFSET(name, const char *)
#define PATH(name)    .kind = SETTING_IS_PATH,    .offset = OFFSET(name, const char *)
#define SWITCH(name)  .kind = SETTING_IS_SWITCH,  .offset = OFFSET(name, bool)
#define CHOICE(name)  .kind = SETTING_IS_CHOICE,  .offset = OFFSET(name, uint32_t) /* an enum */
#define PORT(name)    .kind = SETTING_IS_PORT,    .offset = OFFSET(name, uint16_t), .min = 1, .max = UINT16_MAX
#define NUMBER(name)  .kind = SETTING_IS_NUMBER,  .offset = OFFSET(name, uint32_t)
#define PERCENT(name) .kind = SETTING_IS_PERCENT, .offset = OFFSET(name, uint32_t)
#define BYTES(name)   .kind = SETTING_IS_BYTES,   .offset = OFFSET(name, uint64_t)
#define MILLIS(name)  .kind = SETTING_IS_MILLIS,  .offset = OFFSET(name, time_ns)
#define SECONDS(name) .kind = SETTING_IS_SECONDS, .offset = OFFSET(name, time_ns)

/* --help, --print-config and the manual list the settings in this order. */
const struct setting settings_table[] = {
    {.flag = "id", .field = "node_id", .environment = "NODE_ID",
     TEXT(node_id),
     .help = "Name of this node, as listed in the cluster configuration. Defaults to the host name, except in a "
             "single-node cluster. Such a cluster needs either this setting or --single-node, which names the node "
             "\"one\"."},

    {.flag = "single-node", .field = "single_node",
     SWITCH(single_node), .default_text = "false",
     .help = "Run a single node without any other setting, and print what to try next. The default name is \"one\". "
             "An empty data directory becomes a new store, without --init."},

    {.flag = "api-port", .field = "api_port",
     PORT(api_port), .default_text = "7777",
     .help = "Port for client connections."},

    {.flag = "rpc-port", .field = "rpc_port",
     PORT(rpc_port), .default_text = "6666",
     .help = "Port for peer connections."},

    {.flag = "listen-host", .field = "listen_host",
     TEXT(listen_host), .placeholder = "HOST",
     .help = "Address to listen on, for both ports. Defaults to loopback, unless the cluster configuration lists "
             "another address for this node."},

    {.flag = "trusted-network", .field = "trusted_network",
     SWITCH(trusted_network), .default_text = "false",
     .help = "Declare that every host which can reach this node may read and change all data. Without this setting, "
             "a node that listens beyond loopback needs TLS and credentials for its clients. A new member must then "
             "prove its identity too, for example with a join token; its address alone isn't enough. The setting "
             "doesn't switch off any protection that you have configured."},

    {.flag = "listen-metrics-urls", .field = "listen_metrics_urls",
     TEXT(listen_metrics_urls), .placeholder = "URL,…",
     .help = "Comma-separated list of additional URLs (http://HOST:PORT) that serve only /metrics, /health, /livez "
             "and /readyz, so that Prometheus and probes need no certificate."},

    {.flag = "host-whitelist", .field = "host_whitelist",
     TEXT(server.host_whitelist), .placeholder = "HOST,…",
     .help = "Comma-separated list of Host headers to accept in HTTP requests without TLS; * accepts all. By default, "
             "a loopback listener accepts localhost, IP addresses and the node's own names, and other listeners "
             "accept all."},

    {.flag = "trusted-proxies", .field = "trusted_proxies",
     TEXT(trusted_proxies), .placeholder = "CIDR,…",
     .help = "Comma-separated list of the IP addresses or CIDR ranges of reverse proxies. For a request from one of "
             "these proxies, the audit log and the per-client limits use the client address in the proxy's header. "
             "Don't list an address that a client could have, since that client could then claim any address."},

    {.flag = "trusted-proxy-header", .field = "trusted_proxy_header",
     CHOICE(server.trusted_proxies.header), .choices = "x-forwarded-for|forwarded", .default_text = "x-forwarded-for",
     .help = "The header to which the trusted proxies append their client's address. The node reads only this "
"header."},

    {.flag = "join-mode", .field = "cluster_mode",
     CHOICE(cluster_mode), .choices = "static|cluster-file|k8s", .default_text = "static",
     .help = "How to discover the initial members: from a JSON file (static, or its alias cluster-file), or from "
             "Kubernetes downward API files (k8s)."},

    {.flag = "cluster-config-path", .field = "cluster_config_path", .environment = "CLUSTER_CONFIG_PATH",
     PATH(cluster_config_path),
     .help = "File that lists the cluster's initial members. With --join-mode=k8s, this is a directory instead. A "
             "node with neither this setting nor --join is a single-node cluster, whose store you create with "
             "--init."},

    {.flag = "join", .field = "join",
     TEXT(join), .placeholder = "HOST:PORT,…",
     .help = "Join an existing cluster through these comma-separated peer addresses (HOST:PORT of a member's "
             "rpc_port). Requires a join token or the cluster secret. If a member with the same name is down, this "
             "node replaces it. Keep this setting after the node has joined. If the node restarts with neither this "
             "setting nor --listen-host, it listens only on loopback."},

    {.flag = "join-token", .field = "join_token",
     TEXT(join_token), .placeholder = "TOKEN", .is_secret = true,
     .help = "Join token printed by `coracle member add`. It admits one node, expires after an hour, and may stay in "
             "the settings after use. Not needed with the cluster secret."},

    {.flag = "cluster-secret-file", .field = "cluster_secret_file",
     PATH(cluster_secret_file),
     .help = "File whose first line is a secret of at least 32 characters, shared by all nodes. A node that knows "
             "the secret may join the cluster, or rejoin it after losing its data. A cluster with a secret never "
             "admits a node by its address alone."},

    {.flag = "data-dir", .field = "data_dir",
     PATH(data_dir),
     .help = "Data directory. As in etcd, the files are stored in its subdirectory member/; the settings for the "
             "paths of the log, the state and the snapshots can move them elsewhere. Defaults to <id>.coracle. "
             "Under systemd, the default is the service's StateDirectory=, unless <id>.coracle already exists."},

    {.flag = "log-entry-path", .field = "write_ahead_log_entry_path",
     PATH(log_entry_path),
     .help = "Directory for the write-ahead log's segments. Defaults to DATA/member/log."},

    {.flag = "log-metadata-path", .field = "write_ahead_log_metadata_path",
     PATH(log_metadata_path),
     .help = "File that lists the write-ahead log's segments. Defaults to DATA/member/log/metadata."},

    {.flag = "raft-state-path", .field = "raft_state_path",
     PATH(raft_state_path),
     .help = "File that stores the term, the vote and the member's identity. Defaults to DATA/member/state."},

    {.flag = "snapshot-path", .field = "snapshot_path",
     PATH(snapshot_path),
     .help = "Directory for snapshots. Defaults to DATA/member/snapshot."},

    {.flag = "election-timeout", .field = "election_timeout_in_millis",
     MILLIS(server.member.election_timeout), .min = 20, .max = HOUR_MS,
     .help = "How long a follower waits to hear from the leader before it starts an election. Each wait is "
             "random, between one and two times this value."},

    {.flag = "heartbeat", .field = "heartbeat_interval_in_millis", .second_flag = "heartbeat-interval",
     MILLIS(server.member.heartbeat_interval), .min = 5, .max = HOUR_MS,
     .help = "Interval between an idle leader's heartbeats; at most a third of the election timeout."},

    {.flag = "rpc-timeout", .field = "rpc_timeout_in_millis",
     MILLIS(server.member.rpc_timeout), .min = 10, .max = HOUR_MS,
     .help = "How long the node waits for a peer's handshake, or for data from a silent peer, before it closes "
             "the connection. After such a timeout, the node waits four times as long for that peer, until a "
             "minute passes without another timeout."},

    {.flag = "api-timeout", .field = "api_timeout_in_millis",
     MILLIS(server.api_timeout), .has_derived_default = true, .min = 10, .max = HOUR_MS,
     .help = "How long the node works on a request before the request fails with 504, or with 503 if there was no "
             "leader. By default, the client's own timeout applies. For a client that sends no timeout, the default "
             "is 5 s plus two election timeouts, as in etcd. A member that can't serve, for example because it is "
             "cut off from the leader, normally rejects requests before this time has passed."},

    {.flag = "api-fwd-timeout", .field = "api_fwd_timeout_in_millis",
     MILLIS(server.member.forward_timeout), .has_derived_default = true, .min = 10, .max = HOUR_MS,
     .help = "How long a follower waits for the leader's response to a forwarded request. Defaults to the request "
             "timeout."},

    {.flag = "max-conn-retry-attempts", .field = "max_conn_retry_attempts",
     NUMBER(server.member.connect_attempts_max), .min = 1, .max = 1000,
     .help = "Failed connection attempts before a peer is reported as unreachable. Attempts continue afterward, with "
             "backoff."},

    {.flag = "max-request-bytes", .field = "max_request_bytes",
     BYTES(server.value_bytes_max), .min = KIB, .max = REQUEST_BYTES_HIGH,
     .help = "Maximum size of a request, and therefore of a value. Larger requests are rejected with 413. Use the "
             "same value on all nodes."},

    {.flag = "max-txn-ops", .field = "max_txn_ops",
     NUMBER(server.txn_ops_max), .min = 1, .max = UINT16_MAX,
     .help = "Maximum number of operations, and of comparisons, in a transaction."},

    {.flag = "max-concurrent-streams", .field = "max_concurrent_streams",
     NUMBER(server.streams_max), .min = 1, .max = 1000000,
     .help = "Maximum number of concurrent requests and watches on one HTTP/2 connection."},

    {.flag = "log-segment-bytes", .field = "log_segment_bytes",
     BYTES(server.member.segment_bytes), .min = 4 * MIB, .max = 4 * GIB,
     .help = "Size of a write-ahead log segment. The first few segments are smaller."},

    {.flag = "snapshot-log-bytes", .field = "snapshot_log_bytes",
     BYTES(server.member.snapshot_log_bytes_min), .min = 64 * KIB, .max = 1024 * GIB,
     .help = "The least amount of log between two snapshots. The node creates a snapshot once the log has grown "
             "both by this size and by snapshot_state_percent of the stored data's size."},

    {.flag = "snapshot-state-percent", .field = "snapshot_state_percent",
     PERCENT(server.member.snapshot_state_percent), .min = 1, .max = 10000,
     .help = "How much the log must grow between two snapshots, as a percentage of the stored data's size. The log "
             "must also grow by snapshot_log_bytes. A lower percentage makes restarts faster, but causes more disk "
             "writes. Both sizes are measured before compression, except that the data's size is capped at twice "
             "its compressed size. With more than 64 MiB of data, log entries that just add large values don't "
             "count as growth, since a snapshot would merely copy those values."},

    {.flag = "log-cache-bytes", .field = "log_cache_bytes",
     BYTES(server.member.cache_bytes_max), .min = 64 * KIB, .max = 64 * GIB,
     .help = "How much of the log the leader caches in memory for lagging followers. The default is capped at a "
             "sixty-fourth of the process's memory limit."},

    {.flag = "log-tail-bytes", .field = "log_tail_bytes",
     BYTES(server.member.log_tail_bytes), .min = 0, .max = 1024 * GIB,
     .help = "How much of the log to retain after a snapshot, so that lagging followers can catch up from the log "
             "instead of a snapshot."},

    {.flag = "scrub-interval", .field = "scrub_interval_in_millis",
     MILLIS(server.member.scrub_interval), .min = 0, .max = 90 * 24 * HOUR_MS,
     .help = "Interval between scrubs, which reread all files to detect corruption early. 0 disables scrubbing."},

    {.flag = "scrub-bytes-per-second", .field = "scrub_bytes_per_second",
     BYTES(server.member.scrub_bytes_per_second), .min = 64 * KIB, .max = 64 * GIB,
     .help = "Maximum read rate of a scrub."},

    {.flag = "max-connections", .field = "max_connections",
     NUMBER(server.connections_max), .min = 1, .max = 1000000,
     .help = "Maximum number of client connections. By default, only memory and the open files limit bound them. At "
             "the limit, unauthenticated and silent connections are closed first."},

    {.flag = "memory-limit-bytes", .field = "memory_limit_bytes",
     BYTES(server.memory_limit_bytes), .default_text = "0", .min = 0, .max = 65536 * GIB,
     .help = "The memory that this node may use. Data can fill three quarters of this limit. Set a limit if other "
"services share the memory. With 0, the node may use all the memory of its machine or container."},

    {.flag = "quota-bytes", .field = "quota_bytes", .second_flag = "quota-backend-bytes",
     BYTES(server.quota_bytes), .min = 0, .max = 1024 * GIB,
     .help = "Maximum total size of keys, values and history, before compression. Above this size, the node "
             "raises the NOSPACE alarm, and puts are rejected until you disarm the alarm. 0 disables the quota. "
             "Even without a quota, the node rejects puts when its memory is full."},

    {.flag = "history-bytes", .field = "history_bytes",
     BYTES(server.member.memory_budget), .min = MIB, .max = 1024 * GIB,
     .help = "Maximum uncompressed size of the history, which is the older versions of all keys. Above this size, "
             "the cluster compacts the oldest part of the history. If memory or disk space is short, it compacts "
             "before this size is reached. If the members have different values, the smallest applies to the whole "
             "cluster. The history counts toward quota_bytes."},

    {.flag = "compression", .field = "compression",
     CHOICE(compression), .choices = "lz4|off", .default_text = "lz4",
     .help = "How this node compresses large values in memory and on disk. Clients see no difference, and the "
"members of a cluster may use different settings. A node reads compressed files even if this is off."},

    {.flag = "auto-compaction-mode", .field = "auto_compaction_mode",
     CHOICE(compaction_mode), .choices = "periodic|revision", .default_text = "periodic",
     .help = "Whether auto_compaction_retention is a duration (periodic) or a number of revisions."},

    {.flag = "auto-compaction-retention", .field = "auto_compaction_retention",
     TEXT(compaction_retention), .placeholder = "TIME|N", .default_text = "0",
     .help = "How much history to retain: a number of hours, or a duration such as 30m. With "
             "--auto-compaction-mode=revision, it is a number of revisions. With the default of 0, the cluster waits "
             "until the history is large. It then compacts up to half of the history, but keeps at least the last "
             "ten minutes. See docs/guides/storage.md."},

    {.flag = "connection-memory-bytes", .field = "connection_memory_bytes",
     BYTES(server.connection_memory_max), .min = 4 * MIB, .max = 1024 * GIB,
     .help = "A fixed limit on the memory for clients' connections, watches and buffers. Even without this setting, "
             "clients may use only three quarters of the node's memory limit, minus the size of the stored data: "
             "568 MiB with a limit of 1 GiB and 200 MiB of data. The node checks that automatic limit against "
             "measured memory use, and this setting against an estimate of the clients' memory. Above either limit, "
             "new watches wait, and the node closes connections."},

    {.flag = "idle-timeout", .field = "idle_timeout_in_millis",
     MILLIS(server.idle_timeout), .min = 100, .max = 24 * HOUR_MS,
     .help = "Close a client connection that has been idle for this long."},

    {.flag = "watch-progress-notify-interval", .field = "watch_progress_notify_interval_in_millis",
     MILLIS(server.watch_progress_interval), .min = 10, .max = 24 * HOUR_MS,
     .help = "Interval between progress notifications to idle watchers that requested them. An interval below one "
"second costs CPU time, because the node then scans all connections that often."},

    {.flag = "slow-request", .field = "slow_request_in_millis",
     MILLIS(server.slow_call), .min = 0, .max = HOUR_MS,
     .help = "Log requests that take at least this long as `request stats`, at most one per second. 0 disables this."},

    {.flag = "grpc-keepalive-interval", .field = "grpc_keepalive_interval_in_millis",
     MILLIS(server.keepalive_interval), .min = 0, .max = UINT32_MAX,
     .help = "Ping an HTTP/2 client that has been silent for this long, so that proxies keep its connection. 0 "
             "disables this."},

    {.flag = "grpc-keepalive-timeout", .field = "grpc_keepalive_timeout_in_millis",
     MILLIS(server.keepalive_timeout), .min = 0, .max = UINT32_MAX,
     .help = "Close an HTTP/2 connection if a keepalive ping gets no response for this long. 0 disables the pings."},

    {.flag = "console", .field = "console",
     SWITCH(server.has_console), .default_text = "true",
     .help = "Serve the web console at /console/ on api_port. The console has the permissions of the signed-in "
             "user."},

    {.flag = "core-dumps", .field = "core_dumps",
     SWITCH(core_dumps), .default_text = "false",
     .help = "Dump core after a crash, for debugging. A core dump contains the data, passwords and private keys."},

    {.flag = "confine", .field = "confine",
     SWITCH(confine), .default_text = "true",
     .help = "Sandbox the node, so that it can't run programs, trace processes or mount file systems (seccomp). "
             "Unless core_dumps is on, the node also can't write outside its own directories (Landlock)."},

    {.flag = "cert-file", .field = "cert_file",
     PATH(client_tls.cert_file),
     .help = "TLS certificate for client connections, followed by its intermediate certificates (PEM). If set, "
             "clients must use https://."},

    {.flag = "key-file", .field = "key_file",
     PATH(client_tls.key_file),
     .help = "Private key for cert_file."},

    {.flag = "client-cert-auth", .field = "client_cert_auth",
     SWITCH(client_tls.client_cert_auth), .default_text = "false",
     .help = "Require client certificates issued by a CA in trusted_ca_file. With authentication enabled, the "
             "certificate's common name is the user name."},

    {.flag = "trusted-ca-file", .field = "trusted_ca_file",
     PATH(client_tls.ca_file),
     .help = "CA certificates for verifying clients. If set, all clients must present a certificate."},

    {.flag = "client-crl-file", .field = "client_crl_file",
     PATH(client_tls.crl_file),
     .help = "Certificate revocation list for client certificates (PEM or DER)."},

    {.flag = "client-cert-allowed-hostname", .field = "client_cert_allowed_hostname",
     TEXT(client_tls.allowed_hosts), .placeholder = "HOST,…",
     .help = "Accept only client certificates that are valid for one of these comma-separated hosts."},

    {.flag = "peer-cert-file", .field = "peer_cert_file",
     PATH(peer_tls.cert_file),
     .help = "TLS certificate for peer connections, including outgoing ones unless peer_client_cert_file is set. "
             "By default, peers use TLS with self-signed certificates."},

    {.flag = "peer-key-file", .field = "peer_key_file",
     PATH(peer_tls.key_file),
     .help = "Private key for peer_cert_file."},

    {.flag = "peer-client-cert-file", .field = "peer_client_cert_file",
     PATH(peer_tls.client_cert_file),
     .help = "Separate TLS certificate for outgoing peer connections, for CAs that issue single-purpose certificates. "
             "It must be valid for the same hosts as peer_cert_file."},

    {.flag = "peer-client-key-file", .field = "peer_client_key_file",
     PATH(peer_tls.client_key_file),
     .help = "Private key for peer_client_cert_file."},

    {.flag = "peer-client-cert-auth", .field = "peer_client_cert_auth",
     SWITCH(peer_tls.client_cert_auth), .default_text = "false",
     .help = "Require peer certificates issued by a CA in peer_trusted_ca_file."},

    {.flag = "peer-trusted-ca-file", .field = "peer_trusted_ca_file",
     PATH(peer_tls.ca_file),
     .help = "CA certificates for verifying peers. If set, all peers must present a certificate."},

    {.flag = "peer-crl-file", .field = "peer_crl_file",
     PATH(peer_tls.crl_file),
     .help = "Certificate revocation list for peer certificates (PEM or DER)."},

    {.flag = "peer-cert-allowed-cn", .field = "peer_cert_allowed_cn",
     TEXT(peer_tls.allowed_names), .placeholder = "NAME,…",
     .help = "Accept only peer certificates with one of these comma-separated common names."},

    {.flag = "peer-cert-allowed-hostname", .field = "peer_cert_allowed_hostname",
     TEXT(peer_tls.allowed_hosts), .placeholder = "HOST,…",
     .help = "Accept only peer certificates that are valid for one of these comma-separated hosts."},

    {.flag = "peer-skip-client-san-verification", .field = "peer_skip_client_san_verification",
     SWITCH(peer_tls.skips_client_san), .default_text = "false",
     .help = "Don't verify that a peer's certificate is valid for its address."},

    {.flag = "peer-tls-optional", .field = "peer_tls_optional",
     SWITCH(peer_tls.is_optional), .default_text = "false",
     .help = "Also accept peers with self-signed certificates. Use only while migrating a running cluster to "
             "CA-issued certificates."},

    {.flag = "auto-tls", .field = "auto_tls",
     SWITCH(client_tls.is_automatic), .default_text = "false",
     .help = "Use TLS for clients with a generated self-signed certificate, unless cert_file is set. Clients "
             "can't verify a self-signed certificate."},

    {.flag = "peer-auto-tls", .field = "peer_auto_tls",
     SWITCH(peer_tls.is_automatic), .default_text = "false",
     .help = "Allow https:// peer URLs without peer_cert_file. Peers then use self-signed certificates, as they do "
             "with http:// URLs."},

    {.flag = "self-signed-cert-validity", .field = "self_signed_cert_validity",
     NUMBER(self_signed_cert_years), .default_text = "1", .min = 1, .max = 99,
     .help = "Validity of the auto_tls certificate, in years. At startup, the node replaces a certificate that "
             "expires within 30 days."},

    {.flag = "tls-min-version", .field = "tls_min_version",
     CHOICE(tls_min_version), .choices = "TLS1.2|TLS1.3", .default_text = "TLS1.2",
     .help = "Minimum TLS version for clients. Peers always use TLS 1.3."},

    {.flag = "tls-max-version", .field = "tls_max_version",
     CHOICE(tls_max_version), .choices = "TLS1.2|TLS1.3", .default_text = "TLS1.3",
     .help = "Maximum TLS version for clients. Peers always use TLS 1.3."},

    {.flag = "cipher-suites", .field = "cipher_suites",
     TEXT(cipher_suites), .placeholder = "SUITE,…",
     .help = "Comma-separated list of TLS cipher suites for clients, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256."},

    {.flag = "initial-cluster-token", .field = "initial_cluster_token",
     TEXT(server.member.cluster_token),
     .help = "A name that all initial members of a cluster share. Use a new one when you recreate a cluster, so that "
             "its wiped nodes can't rejoin the previous cluster. Ignored if the node has data."},

    {.flag = "force-new-cluster", .field = "force_new_cluster",
     SWITCH(server.member.force_new_cluster), .default_text = "false",
     .help = "Start as a fork: a cluster of one with this node's data, as with etcd. Writes that this node hasn't "
             "received are lost. Stop the other members first, since they may otherwise keep serving. If you leave "
             "this flag set, later starts don't fork again. `coracle recover --run` is a safer way to fork, because "
             "it first checks that this node has the newest data."},

    {.flag = "learner", .field = "learner",
     SWITCH(server.member.learns), .default_text = "false",
     .help = "Join as a learner, which replicates all data but doesn't vote until `coracle member promote`. Ignored "
             "if the node is already a member."},

    {.flag = "serve-clients", .field = "serve_clients",
     SWITCH(server.serves_as_learner), .default_text = "false",
     .help = "Serve clients even as a learner: serializable reads and watches are served locally, and other requests "
             "are forwarded to the leader. See docs/guides/witness.md."},

    {.flag = "priority", .field = "priority",
     NUMBER(server.member.priority), .default_text = "0", .min = 0, .max = 100,
     .help = "Leader priority. Leadership moves to the healthy voter with the highest priority, at most once a "
"minute."},

    {.flag = "avoid-slow-members", .field = "avoid_slow_members",
     SWITCH(server.member.avoids_slow_members),
     .help = "Move leadership and clients away from a member whose disk, CPU or network is much slower than the "
             "others'. If false, such a member is only reported. Use the same value on all members."},

    {.flag = "witness", .field = "witness",
     SWITCH(witness), .default_text = "false",
     .help = "Join as a witness: a lightweight tiebreaker for a cluster with two or four data members. A witness "
             "votes and keeps recent log entries, but stores no data and serves no clients. For an initial member, "
             "set \"witness\": true in the cluster configuration instead."},

    {.flag = "max-learners", .field = "max_learners",
     NUMBER(server.member.learners_max), .min = 0, .max = 2,
     .help = "Maximum number of learners in the cluster. Use the same value on all nodes."},

    {.flag = "strict-reconfig-check", .field = "strict_reconfig_check",
     SWITCH(strict_reconfig_check), .default_text = "true",
     .help = "Reject membership changes unless a majority of the resulting voters has been connected for 5 s. Use the "
             "same value on all nodes."},

    {.flag = "upgrade-wait", .field = "upgrade_wait_in_millis",
     MILLIS(server.member.upgrade_wait), .min = 0, .max = 365 * 24 * HOUR_MS,
     .help = "How long all members must run a new release before the upgrade is finalized, which enables its new "
             "formats and prevents downgrades. With 0, only `coracle upgrade finish` finalizes it. Use the same value "
             "on all nodes."},

    {.flag = "root-password-file", .field = "root_password_file",
     PATH(root_password_file),
     .help = "A file whose first line is root's initial password. The node uses this password to enable "
             "authentication, and serves no data until authentication is on. If authentication is already on, the "
             "file changes nothing. Use this setting on all nodes."},

    {.flag = "auth-token", .field = "auth_token",
     TEXT(auth_token), .placeholder = "TYPE", .default_text = "simple",
     .help = "Type of auth tokens: simple, or jwt,sign-method=METHOD,priv-key=FILE,pub-key=FILE,ttl=10m. Use the same "
             "value on all nodes."},

    {.flag = "auth-token-ttl", .field = "auth_token_ttl_in_seconds",
     SECONDS(server.token_ttl), .min = 1, .max = 86400 * 365,
     .help = "Seconds after its last use until a simple auth token expires."},

    {.flag = "bcrypt-cost", .field = "bcrypt_cost",
     NUMBER(bcrypt_cost), .default_text = "10", .min = PASSWORDS_COST_MIN, .max = PASSWORDS_COST_MAX,
     .help = "bcrypt cost factor for hashing passwords. Each increment doubles the work."},

    {.flag = "audit-log", .field = "audit_log",
     PATH(audit_log),
     .help = "Audit log destination: a file, syslog, or syslog:SOCKET. Records one JSON line per change and per "
             "denied request that this node receives, with user, client address and key, but no values. Set it on all "
             "nodes. SIGUSR1 reopens the file."},

    {.flag = "audit-reads", .field = "audit_reads",
     SWITCH(server.audits_reads), .default_text = "false",
     .help = "Also audit reads, watches, logins and other read-only requests."},

    {.flag = "audit-log-bytes", .field = "audit_log_bytes",
     BYTES(audit_log_bytes), .default_text = "100MiB", .min = 0, .max = 1024 * GIB,
     .help = "Rotate the audit log to FILE.1 at this size. 0 disables rotation."},

    {.flag = "audit-log-keep", .field = "audit_log_keep",
     NUMBER(audit_log_keep), .default_text = "9", .min = 1, .max = 1000,
     .help = "Number of rotated audit log files to keep."},

    {.flag = "log-level", .field = "log_level",
     CHOICE(log_level), .choices = "debug|info|warn|error", .default_text = "info",
     .help = "Minimum level of the messages logged to stderr."},

    {.flag = "log-format", .field = "log_format",
     CHOICE(log_format), .choices = "text|json|etcd|etcd-console", .default_text = "text",
     .help = "Log format: plain text, one JSON object per line, or etcd's json or console format."},
};
/* clang-format on */

const size_t settings_count = ARRAY_COUNT(settings_table);

/* ---- the syntax of names and values ---- */

/* Returns true if `name` is the flag's name, with underscores in place of hyphens. */
static bool matches_flag_name(const char *name, const char *flag)
{
    while (*name != 0 && *name == (*flag == '-' ? '_' : *flag)) name++, flag++;
    return *name == 0 && *flag == 0;
}

const struct setting *settings_find_field(const char *name)
{
    for (size_t i = 0; i < settings_count; i++) {
        const struct setting *setting = &settings_table[i];
        if (strcmp(name, setting->field) == 0 || matches_flag_name(name, setting->flag)) return setting;
    }
    return NULL;
}

const char *settings_nearest_field(const char *name)
{
    struct nearest nearest = nearest_to(name, strlen(name));
    for (size_t i = 0; i < settings_count; i++) {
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

static bool parse_quantity(enum setting_kind kind, const char *text, uint64_t *number)
{
    if (kind == SETTING_IS_MILLIS) return duration_parse_or_number(text, DURATION_MS, number);
    if (kind == SETTING_IS_SECONDS) return duration_parse_or_number(text, DURATION_S, number);
    return kind == SETTING_IS_BYTES ? options_parse_size(text, number) : options_parse_number(text, number);
}

static const char *parse_setting_number(const struct setting *setting, const char *text, uint64_t *number)
{
    if (parse_quantity(setting->kind, text, number))
        return *number < setting->min || *number > setting->max ? "is out of range" : NULL;

    /* If the text is valid from its last digit on, the number only exceeds 64 bits. */
    size_t digits = strspn(text, "0123456789");
    return digits > 0 && parse_quantity(setting->kind, text + digits - 1, &(uint64_t){0}) ? "is out of range"
                                                                                          : "is not an integer";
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

const char *settings_parse(const struct setting *setting, const char *text, uint64_t *number)
{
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

void settings_remedy(const struct setting *setting, struct buffer *out)
{
    static const char *const nouns[] = {
        [SETTING_IS_TEXT] = "a nonempty string",
        [SETTING_IS_PATH] = "a path",
        [SETTING_IS_PORT] = "a port",
        [SETTING_IS_MILLIS] = "milliseconds",
        [SETTING_IS_SECONDS] = "a number",
        [SETTING_IS_NUMBER] = "a number",
        [SETTING_IS_PERCENT] = "a percentage",
        [SETTING_IS_BYTES] = "bytes",
        [SETTING_IS_SWITCH] = "true or false",
        [SETTING_IS_CHOICE] = "one of ",
    };
    buffer_append_format(out, "give %s", nouns[setting->kind]);

    if (setting->kind == SETTING_IS_BYTES) {
        buffer_append_string(out, ", KiB, MiB or GiB, from ");
        append_setting_size(out, setting->min);
        buffer_append_string(out, " to ");
        append_setting_size(out, setting->max);
    } else if (setting->kind == SETTING_IS_CHOICE) {
        for (const char *at = setting->choices; *at != '\0'; at++)
            buffer_append_format(out, *at == '|' ? ", " : "%c", *at);
    } else if (setting->kind != SETTING_IS_SWITCH && !setting_kind_is_string(setting->kind)) {
        buffer_append_format(out, " from %" PRIu64 " to %" PRIu64, setting->min, setting->max);
        if (setting->kind == SETTING_IS_MILLIS) buffer_append_string(out, ", or a duration such as 5s");
        if (setting->kind == SETTING_IS_SECONDS) buffer_append_string(out, ", or a duration such as 5m");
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

const struct setting *config_setting(const struct config *config, const void *destination)
{
    size_t offset = (size_t)((const char *)destination - (const char *)config), i = 0;
    while (i < settings_count && settings_table[i].offset != offset) i++;
    CHECK(i < settings_count);
    return &settings_table[i];
}

struct setting_value *config_value(const struct config *config, const void *destination)
{
    return &config->values[config_setting(config, destination) - settings_table];
}

void *config_destination(struct config *config, const struct setting *setting)
{
    return (char *)config + setting->offset;
}

bool config_is_valid(const struct config *config, const void *destination)
{
    return config_value(config, destination)->valid;
}

bool config_is_default(const struct config *config, const void *destination)
{
    return config_value(config, destination)->source == CONFIG_DEFAULT;
}

void config_problem(const struct config *config, struct buffer *problems, const void *destination, const char *what,
                    const char *remedy)
{
    const struct setting *setting = config_setting(config, destination);
    const struct setting_value *value = config_value(config, destination);
    if (value->text == NULL) {
        config_add_problem(problems, "%s: %s (not set); %s", setting->field, what, remedy);
    } else {
        struct buffer origin = {0};
        if (value->source == CONFIG_FLAG && config->front_end.append_origin != NULL) {
            config->front_end.append_origin(config->front_end.user, setting->flag, &origin);
        }
        const char *quote = setting_kind_is_string(setting->kind) || value->text[0] == '\0' ? "\"" : "";
        config_add_problem(problems, "%s: %s (%s%s%s, from %s); %s", setting->field, what, quote, value->text, quote,
                           origin.size > 0 ? buffer_string(&origin) : value->origin, remedy);
        buffer_free(&origin);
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

static void write_destination(void *destination, enum setting_kind kind, const struct setting_value *value)
{
    /* A number that is out of range might not fit. */
    uint64_t number = value->valid ? value->number : 0;
    switch (kind) {
    case SETTING_IS_TEXT:
    case SETTING_IS_PATH:
        *(const char **)destination = value->text;
        break;
    case SETTING_IS_SWITCH:
        *(bool *)destination = number != 0;
        break;
    case SETTING_IS_PORT:
        *(uint16_t *)destination = (uint16_t)number;
        break;
    case SETTING_IS_NUMBER:
    case SETTING_IS_PERCENT:
    case SETTING_IS_CHOICE:
        *(uint32_t *)destination = (uint32_t)number;
        break;
    case SETTING_IS_BYTES:
        *(uint64_t *)destination = number;
        break;
    case SETTING_IS_MILLIS:
        *(time_ns *)destination = (time_ns)number * TIME_NS_PER_MS;
        break;
    case SETTING_IS_SECONDS:
        *(time_ns *)destination = (time_ns)number * TIME_NS_PER_S;
        break;
    }
}

/* Returns a number or a switch as an operator would write it, and NULL for the other kinds. The caller owns the text. */
static char *format_destination(const void *destination, enum setting_kind kind)
{
    switch (kind) {
    case SETTING_IS_TEXT:
    case SETTING_IS_PATH:
    case SETTING_IS_CHOICE:
        break;
    case SETTING_IS_SWITCH:
        return mem_copy_string(*(const bool *)destination ? "true" : "false");
    case SETTING_IS_PORT:
        return mem_format("%" PRIu16, *(const uint16_t *)destination);
    case SETTING_IS_NUMBER:
    case SETTING_IS_PERCENT:
        return mem_format("%" PRIu32, *(const uint32_t *)destination);
    case SETTING_IS_BYTES:
        return mem_format("%" PRIu64, *(const uint64_t *)destination);
    case SETTING_IS_MILLIS:
        return mem_format("%" PRId64, *(const time_ns *)destination / TIME_NS_PER_MS);
    case SETTING_IS_SECONDS:
        return mem_format("%" PRId64, *(const time_ns *)destination / TIME_NS_PER_S);
    }
    return NULL;
}

void config_init(struct config *config)
{
    *config = (struct config){.values = mem_alloc_zero(settings_count * sizeof *config->values)};
    server_config_defaults(&config->server);

    for (size_t i = 0; i < settings_count; i++) {
        const struct setting *setting = &settings_table[i];
        snprintf(config->values[i].origin, sizeof config->values[i].origin, "default");
        if (setting->has_derived_default) continue;

        void *destination = config_destination(config, setting);
        char *text = setting->default_text != NULL ? mem_copy_string(setting->default_text)
                                                   : format_destination(destination, setting->kind);
        if (text != NULL) config_set(config, destination, text, CONFIG_DEFAULT, "default");
        mem_free(text);
    }
}

void config_set(struct config *config, void *destination, const char *text, enum config_source source,
                const char *origin)
{
    const struct setting *setting = config_setting(config, destination);
    struct setting_value *value = config_value(config, destination);
    bool from_outside = source == CONFIG_ENVIRONMENT || source == CONFIG_FLAG;
    /* Copy before freeing, since `text` might point to the old value. */
    char *copy = from_outside ? settings_unquote(text) : mem_copy_string(text);
    mem_free(value->text);
    value->text = copy;
    value->source = source;
    snprintf(value->origin, sizeof value->origin, "%s", origin);

    value->number = 0;
    value->valid = settings_parse(setting, value->text, &value->number) == NULL;
    write_destination(destination, setting->kind, value);
}

void config_derive_number(struct config *config, void *destination, uint64_t number, const char *origin)
{
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, number);
    config_set(config, destination, text, CONFIG_DERIVED, origin);

    /* The row's range binds only operators: two election timeouts may exceed the highest api_timeout_in_millis. */
    struct setting_value *value = config_value(config, destination);
    value->valid = true;
    write_destination(destination, config_setting(config, destination)->kind, value);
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
    for (size_t i = 0; config->values != NULL && i < settings_count; i++) mem_free(config->values[i].text);
    mem_free(config->values);
    mem_free(config->log_directory);
    mem_free(config->log_metadata_file);
    mem_free(config->raft_state_file);
    mem_free(config->snapshot_directory);
    mem_free(config->lock_file);
    mem_free(config->member_directory);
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
    bool good = text_file_read(path, 0, FILE_BYTES_MAX, out);
    if (!good) settings_file_unreadable(file, path, errno, problems);
    return good;
}

json_t *settings_file_parse(enum settings_file file, const char *path, struct bytes text, struct arena *arena,
                            struct buffer *problems)
{
    struct buffer why = {0};
    if (text.size > 0 && memchr(text.data, 0, text.size) != NULL) {
        buffer_append_format(problems, "%s: \"%s\" " TEXT_FILE_HAS_ZERO_BYTE "\n", settings_files[file].field, path);
        return NULL;
    }
    json_t *root = json_parse(text, arena, &why);
    if (root == NULL) {
        buffer_append_format(problems, "%s: is not valid JSON (\"%s\", %.*s); correct the file\n",
                             settings_files[file].field, path, (int)why.size, (const char *)why.data);
    }
    buffer_free(&why);
    return root;
}
