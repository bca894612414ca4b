/*
 * server_config.h - the settings of one node, and its ports: the interfaces to the disk, the network and the event
 * loop. All parts of the node read them. src/node sets them from a file, the environment and the command line. The
 * simulator sets them from a seed.
 */
#ifndef CORACLE_SERVER_SERVER_CONFIG_H
#define CORACLE_SERVER_SERVER_CONFIG_H

#include "api/api.h"
#include "base/audit_sink.h"
#include "port/crypto.h"
#include "replog/configuration/member_config.h"
#include "server/trusted_proxies.h"

/* File descriptors that client connections can't use, reserved for files, peer connections and the event loop. */
#define OTHER_FILES_COUNT 128u

struct server_config {
    struct member_config member;      /* member.request_timeout is overwritten with api_timeout */
    struct member_urls listen;        /* where clients connect */
    struct member_urls listen_checks; /* addresses that serve only /metrics and the health checks */
    const char *host_whitelist;       /* allowed Host headers, separated by commas; borrowed; may be NULL */
    bool has_peer_ca;                 /* peers are verified against a CA */
    bool encrypts_members;            /* peer URLs may use https:// */
    bool certificates_name_users;     /* a certificate's common name is the name of its user */
    time_ns api_timeout;              /* the timeout of requests without a deadline */
    bool api_timeout_is_limit;        /* api_timeout also caps the deadlines of clients */
    uint64_t value_bytes_max;
    uint32_t txn_ops_max;
    uint32_t streams_max;        /* the maximum number of concurrent streams on a client's HTTP/2 connection */
    uint64_t quota_bytes;        /* store size that raises the NOSPACE alarm; 0 means no limit */
    uint64_t memory_limit_bytes; /* what the process may use; 0 if unknown */
    /* How much history is retained, by age and by number of revisions (kv/retention.h). The history's memory budget is
       set in `member`. */
    time_ns history_age;
    store_revision history_revisions;
    /* The limits for the content scrub. This setting is used only when a new cluster is created. Afterwards the limits
       are part of the replicated state. */
    struct content_scrub_limits content_scrub;
    uint64_t snapshot_step_bytes; /* bytes of a snapshot that are written per loop iteration */
    uint32_t connections_max;
    uint64_t connection_memory_max; /* a limit for the held memory of api/client_memory.h */
    time_ns idle_timeout;           /* how long a client connection may stay open without a request */
    time_ns watch_progress_interval;
    struct platform platform;
    bool has_console;                              /* serve the web console's pages */
    bool serves_as_learner;                        /* as a learner, accept all requests, like a follower */
    time_ns keepalive_interval, keepalive_timeout; /* of HTTP/2 pings to silent clients; 0 disables them */
    time_ns slow_call; /* requests that take this long are logged; 0 disables that logging */
    time_ns token_ttl; /* how long an auth token stays valid after its last use */
    bool audits_reads; /* the audit log also records read-only requests */
    /* If not NULL, the node serves no data while authentication is off, and enables it with this password for root.
       Borrowed. A witness ignores it. */
    const char *root_password;
    struct trusted_proxies trusted_proxies;
    bool is_closed;                 /* remote clients need credentials (remote_clients.c) */
    bool requires_certificates;     /* TLS lets only clients with a trusted certificate connect */
    enum api_login_need login_need; /* what follows from these two, the listen addresses and the proxies */
};

/* Sets every default that doesn't depend on the node. */
void server_config_defaults(struct server_config *config);

/* Returns true if `url` is http and `urls` also has its address with https. Such an address gets one listener, which
   accepts both TLS and plaintext. */
bool server_config_is_shared(const struct member_urls *urls, const struct member_url *url);
/* Returns true if server_config_is_shared holds for any of the URLs. */
bool server_config_shares_address(const struct member_urls *urls);

struct server_ports {
    struct disk *disk; /* for blocking I/O at startup, on the core thread */
    struct disk_queue *disk_queue;
    struct net *net;
    struct net *client_net; /* for clients' connections; NULL means `net` */
    /* Like client_net, with TLS. NULL if no client URL uses https. The functions of client_net also work on the
       connections that it accepts. */
    struct net *secured_client_net;
    struct loop *loop;
    const struct keys *keys;
    struct logger *logger;
    struct passwords *passwords; /* hashes passwords; if NULL, users with passwords can neither be created nor log in */
    struct signer *signer;       /* signs JWTs; NULL selects built-in auth tokens */
    struct audit_sink *audit;    /* NULL if there is no audit log */
    struct kv_memory_host memory; /* all zero if memory isn't guarded */
    /* Updates the operating system stats in `host`. May be NULL. */
    void (*refresh_host)(void *user, struct api_host *host);
    /* Returns the memory that the process has allocated, with the store. It is called for every request, so it must be
       cheap. If it is NULL, only the clients' estimates count (api/client_memory.h). */
    uint64_t (*allocated_bytes)(void *user);
    void *user; /* for these two */
};

#endif
