/*
 * server_config.h - the settings of one node, and the ports that it runs on. All parts of the node read them. src/node
 * sets them from a file, the environment and the command line, and the simulator from a seed.
 */
#ifndef CORACLE_SERVER_SERVER_CONFIG_H
#define CORACLE_SERVER_SERVER_CONFIG_H

#include "api/api.h"
#include "base/audit_sink.h"
#include "port/crypto.h"
#include "replog/member_config.h"

/* File descriptors that clients' connections leave free, for the disk's files, members and the loop. */
#define OTHER_FILES_COUNT 128u

struct server_config {
    struct member_config member;      /* its request_timeout is api_timeout */
    struct member_urls listen;        /* where clients connect */
    struct member_urls listen_checks; /* where only /metrics and the health checks are answered */
    const char *host_whitelist;       /* allowed Host headers, separated by commas; borrowed; may be NULL */
    bool encrypts_members;            /* members' addresses may begin with https:// */
    bool certificates_name_users;     /* a certificate's common name is the name of its user */
    time_ns api_timeout;              /* for requests without a deadline */
    bool api_timeout_is_limit;        /* clients may not name a longer one */
    uint64_t value_bytes_max;
    uint32_t txn_ops_max;
    uint32_t streams_max;  /* limit for each HTTP/2 connection of a client */
    uint64_t quota_bytes;  /* limit for the store; above it the alarm NOSPACE is raised; 0 means no limit */
    bool quota_is_lowered; /* the configured quota was larger, and doesn't fit into memory */
    /* See kv/retention.h, also for the next field; member.offer says how much history this member can keep. */
    time_ns history_age;
    store_revision history_revisions;
    /* Used only for a new cluster. Afterwards the limits are replicated state, and not a setting of the node. */
    struct content_scrub_limits content_scrub;
    uint64_t snapshot_step_bytes; /* for a snapshot that is being made; one slice is made between two turns */
    uint32_t connections_max;
    uint64_t connection_memory_max; /* limit for all clients' buffers together */
    time_ns idle_timeout;           /* for a client's connection without a request */
    time_ns watch_progress_interval;
    bool has_console;       /* api_host */
    bool serves_as_learner; /* api_host */
    time_ns slow_call;      /* gRPC calls that take this long are logged; 0 means none */
    time_ns token_ttl;      /* how long a user's token is valid after its last use (identities.h) */
    bool audits_reads;      /* the audit log also has requests that change nothing */
};

/* Sets every default that doesn't depend on the node. */
void server_config_defaults(struct server_config *config);

/* Returns true if another one of the URLs has the same address with https. Such an address is opened once, with TLS, and
   has to accept both. */
bool server_config_is_shared(const struct member_urls *urls, const struct member_url *url);
/* Returns true if there is such an address. */
bool server_config_shares_address(const struct member_urls *urls);

struct server_ports {
    struct disk *disk; /* for the bootstrap, on the core thread */
    struct disk_queue *disk_queue;
    struct net *net;
    struct net *client_net; /* for clients' connections; NULL means `net` */
    /* The same with TLS, for addresses with https. NULL if there are none. Its streams may be used through
       client_net. */
    struct net *secured_client_net;
    struct loop *loop;
    const struct keys *keys;
    struct logger *logger;
    struct passwords *passwords; /* NULL: users with passwords can neither be created nor log in */
    struct signer *signer;       /* signs users' tokens; NULL means the cluster's own secret */
    struct audit_sink *audit;    /* NULL if there is no audit log */
    /* Adds the figures of the operating system. May be NULL. */
    void (*refresh_host)(void *user, struct api_host *host);
    void *refresh_user;
};

#endif
