/*
 * api.h - what all requests of clients share: the node as they see it, a call under way, and what a call can wait for.
 * api/routes.h finds the function that answers a request. (APIServer)
 *
 * The API does no I/O. A call begins with a parsed request. Either the answer is ready at once, or the call waits for
 * the replog and is finished with the result. Connections, timeouts and the order of answers belong to the server
 * (server/clients.h).
 */
#ifndef CORACLE_API_API_H
#define CORACLE_API_API_H

#include "api/backup_status.h"
#include "api/member_report.h"
#include "base/duration_histogram.h"
#include "base/shares.h"
#include "http/http1.h"
#include "kv/kv.h"
#include "replog/running_member.h"

/* etcd's limit for a request, and the room that JSON and base64 around it need. */
#define API_VALUE_BYTES_MAX_DEFAULT (1536u * 1024)

/* Counts the calls of one method of the etcd interface, for /metrics. server/client_http2.c and etcd/json.c do the counting. */
#define API_METHODS_MAX 64u
#define API_GRPC_STATUS_COUNT 17u /* of enum grpc_status */
struct api_method_calls {
    uint64_t started;
    uint64_t handled[API_GRPC_STATUS_COUNT];
    uint64_t messages_received, messages_sent;
    struct duration_histogram durations;
};

/* One of the node's two ports, as far as TLS is concerned. */
struct api_encryption {
    bool is_exposed;   /* other machines can connect to the port without TLS */
    bool is_unguarded; /* other machines need neither a certificate nor the cluster's secret there */
    bool has_certificate;
    double certificate_days_left;
    uint64_t certificates_rejected; /* how often changed certificate files were refused */
};
enum { API_CLIENT_PORT, API_MEMBER_PORT, API_PORT_COUNT };

/* The budgets that a node divides among all clients ('Budgets' in docs/OPERATIONS.md). */
enum api_budget {
    API_BUDGET_CONNECTIONS,
    API_BUDGET_MEMORY, /* of connections */
    API_BUDGET_REQUESTS,
    API_BUDGET_WATCHES,
    API_BUDGET_LEASES,
    API_BUDGET_LOGINS,
    API_BUDGET_QUOTA,
    API_BUDGET_COUNT
};

/* The node's own settings and figures, which some answers show. The host keeps them up to date. All pointers are
   borrowed. */
struct api_host {
    const char *version; /* "0.1.0" */
    const char *node_id;
    uint64_t value_bytes_max;
    uint32_t txn_ops_max;    /* limit for each list of a transaction */
    uint64_t quota_bytes;    /* limit for the store; 0 means no limit */
    bool quota_is_lowered;   /* the configured quota was larger, and doesn't fit into memory */
    int64_t lease_ttl_min_s; /* the shortest TTL that a lease is granted */
    uint64_t lease_ids;      /* counts the lease ids that this node has chosen */
    uint64_t member_ids;     /* counts the member ids that this node has chosen */
    const struct member_config *member_config;
    struct member_stats member;
    struct disk_space disk_space;
    struct replog_status log; /* if this member leads, log_peers has what it knows of its peers; see api.refresh_log */
    struct raft_peer_status log_peers[MEMBERS_MAX];
    uint32_t log_peer_count;
    bool shutting_down;
    time_ns wall_clock, wall_clock_start;  /* now, and when the node started; since 1970 */
    bool is_witness;                       /* the node has no data, and doesn't know the users */
    bool has_console;                      /* serves the pages in src/console */
    bool serves_as_learner;                /* a learner takes all requests, as a follower does */
    bool encrypts_members;                 /* members' addresses may begin with https:// */
    const struct member_urls *client_urls; /* where clients find this member, by its own settings; NULL if unknown */
    struct api_encryption encryption[API_PORT_COUNT];
    uint64_t open_connections;
    uint64_t machine; /* the same for all processes of one machine; 0 if unknown */
    struct safe_points safe_points;
    uint64_t open_files, open_files_max, resident_bytes, virtual_bytes;
    uint64_t thread_room; /* the threads that the process may still start, plus 1; 0 if there is no limit */
    double cpu_seconds;
    uint64_t client_bytes_sent, client_bytes_received;
    uint64_t requests_total, requests_failed;
    uint64_t over_budget[API_BUDGET_COUNT];         /* requests and connections that were refused, or ended */
    uint64_t logins_rejected;                       /* logins with a wrong password or an unknown user */
    struct api_method_calls calls[API_METHODS_MAX]; /* indexed by etcd_method_number */
    time_ns watch_progress_interval; /* between progress notifications to watchers that asked for them; 0 means never */
    uint64_t watch_memory_max;       /* limit for all watchers together, estimated; 0 means no limit */
    uint64_t watch_streams;          /* open streams */
    uint64_t watch_events;           /* events sent; each counts once for each watcher */
    uint64_t watch_ticks;            /* counts rounds of progress notifications */
};

/*
 * Reads the current snapshot, for a client that downloads it: either as etcd's database (etcd_files/etcd_db.h), or in
 * Coracle's own format (replog/snapshot/snapshot.h). The SHA-256 comes last, as a piece of its own.
 */
struct api_snapshot_kind {
    bool own_format;
    bool has_users; /* if false, users, roles and the hashes of passwords are left out */
};
struct snapshot_download; /* a snapshot that is being read; defined by the host */
/* `left_bytes` is the number of bytes that follow, without the SHA-256. The number may be too high until the part with
   the users was read. It is 0 only at the end. */
typedef void (*api_snapshot_reader)(void *user, enum error error, struct bytes data, uint64_t left_bytes);
struct api_snapshots {
    /* The snapshot's file is kept until `close`. For each `next`, `read` is called once, later, with the next piece,
       which is borrowed, or with an error. No more calls follow an error. Errors are ERR_NOT_READY if there is no good
       snapshot, and ERR_OVERLOADED. */
    enum error (*open)(void *host, struct api_snapshot_kind kind, api_snapshot_reader read, void *user,
                       struct snapshot_download **out);
    void (*next)(struct snapshot_download *copy);
    void (*close)(struct snapshot_download *copy);
};

struct audit;

struct api {
    /* Read-only. NULL while a new or wiped node waits for the other members. Until then, only the health checks,
       /version, and the host's figures in /metrics are available. */
    const struct replog *replog;
    struct kv *kv; /* also NULL until then */
    /* Set by the host, and never cleared: since its start, the node has applied a read index that a quorum confirmed
       (Raft dissertation §6.4). See api_check_state. A witness has no data, so it only needs a replog. */
    bool caught_up;
    struct api_host *host;
    struct audit *audit; /* NULL if there is no audit log */
    /* Updates resident_bytes and similar figures. Called before /metrics and /v1/cluster. */
    void (*refresh_host)(void *user);
    void (*refresh_member)(void *user); /* updates only host->member and wall_clock, which is quick */
    bool (*reaches_quorum)(void *user); /* see member_reaches_quorum; may be NULL, which means true */
    /* Updates host->log and log_peers. Called before each answer that shows them, if there is a log. */
    void (*refresh_log)(void *user);
    void *user;
    const struct api_snapshots *snapshots;
    void *snapshots_host;
    /* Both are called with `user`, above. `entropy` fills `data` with random bytes. `issue_auth_token` makes a token for the
       user with this number, and returns false if this member can only check tokens. */
    void (*entropy)(void *user, void *data, size_t size);
    bool (*issue_auth_token)(void *user, uint64_t number, struct buffer *out);
    struct largest_prefixes *largest_prefixes; /* for /metrics (usage.h); NULL if the host scans none */
    struct shares watch_shares;                /* bytes that watchers take, by owner (etcd/watch.h) */
    struct etcd_watch_message *watch_message; /* the message that is being made (etcd/watch.h); NULL if there is none */
};

/* What a route or a method needs before it can be served. The default is the strictest. */
enum api_needs {
    API_NEEDS_CATCH_UP, /* everything that shows or changes replicated state */
    API_NEEDS_LOG,      /* the node's status, which shows no keys, values, leases or users */
    API_NEEDS_NOTHING,
};

/*
 * Decides whether the node is in a state to serve a request. Every request passes this check before it begins.
 *
 * A node that has just started may have missed any change: `auth enable`, a new password, a revoked permission. A new or
 * wiped node even replays the log from before these changes. So its users can't be trusted until it has caught up
 * once. From then on it serves under the last rules that it has applied, also while it is cut off.
 *
 * Errors, which all mean that nothing was done:
 *   ERR_NO_LEADER, ERR_NOT_READY    the node waits for a leader, or for a replog or entries
 *   ERR_SHUTTING_DOWN, ERR_DIVERGED  the node will never catch up
 */
enum error api_check_state(const struct api *api, enum api_needs needs);
/* Returns true if api_check_state fails now, but may succeed later. The host then holds the request for a while. */
bool api_is_worth_waiting(const struct api *api, enum api_needs needs);

/*
 * Returns the size of the largest body that a parser should accept: the largest value and key as base64, with JSON
 * around them. If JSON's escapes make a value longer than that, it must be sent as base64.
 */
size_t api_body_bytes_max(uint64_t value_bytes_max);

/* The most bytes that a request may take in the log. The limit is checked only before a request is proposed, so a
   member with a lower limit still applies requests that came through other members. */
#define API_COMMAND_BYTES_AROUND (512u * 1024)
static inline uint64_t api_command_bytes_max(const struct api_host *host)
{
    bool fits = host->value_bytes_max < ENTRY_PAYLOAD_BYTES_MAX - API_COMMAND_BYTES_AROUND;
    return fits ? host->value_bytes_max + API_COMMAND_BYTES_AROUND : ENTRY_PAYLOAD_BYTES_MAX;
}

/* The things that a call can wait for. */
enum api_wait {
    API_DONE,           /* nothing: the answer's body is in `out`, and its head where api_call.answer says */
    API_PROPOSE,        /* awaited_request.command, which the host has to propose */
    API_READ,           /* a linearizable read */
    API_SNAPSHOT,       /* a snapshot that contains everything that was acknowledged before */
    API_LEASE_RENEW,    /* the renewal of a lease by the leader */
    API_LEASE_TIME,     /* a lease's remaining time, from the leader */
    API_MOVE_LEADER,    /* another member to become the leader */
    API_HASH_PASSWORD,  /* a password's hash, which is the text in the result's outcome */
    API_CHECK_PASSWORD, /* the check of a password against a hash; ERR_BAD_PASSWORD if it doesn't match */
    API_YIELD,          /* a later turn, because other clients are waiting */
    API_STREAM,         /* nothing: the answer comes in pieces through call->carrier, and ends with its `finish` */
};

/*
 * What a call waits for: a request to the replicated log, or work that the host does, such as hashing a password. The
 * host checks the caller's permissions. If one is missing, the result is an error from kv/users.h. Code that answers
 * from the store must check the permissions of call->awaited_request.caller itself.
 */
struct awaited_request {
    enum api_wait wait;    /* neither API_DONE nor API_STREAM */
    struct entry *command; /* API_PROPOSE: moved */
    struct bytes key;      /* API_READ: the first key in the answer, if known; borrowed until the result */
    uint64_t lease;        /* API_LEASE_RENEW, API_LEASE_TIME */
    member_id member;      /* API_MOVE_LEADER: the new leader; for a call: the member that it changes */
    struct bytes password; /* API_HASH_PASSWORD, API_CHECK_PASSWORD: borrowed until the request was submitted */
    struct bytes hash;     /* API_CHECK_PASSWORD: likewise */
    uint64_t tag;          /* any value; returned with the result */
    struct caller
        caller;       /* who makes the call; set by the host before the call, checked when the request is submitted */
    time_ns deadline; /* the client's deadline; 0 or TIME_NS_NEVER if there is none */
    uint64_t work;    /* API_PROPOSE: of the command, set by the host (kv_admit) */
};
/* Makes the request propose this command. Returns API_PROPOSE. */
enum api_wait api_propose(struct awaited_request *awaited_request, const struct command *command);
/* Returns true if the transaction would look at too many keys, or if its answer would be too long. Returns false if the
   caller lacks the permission for the transaction, because the sizes of its keys must stay secret. */
bool api_txn_exceeds_limits(const struct api *api, const struct caller *caller, const struct txn *txn);
/* Makes the request change the members. The result's error is one from replog/cluster/membership_change.c. Returns
   API_PROPOSE. */
enum api_wait api_propose_change(struct awaited_request *awaited_request, const struct member_change *change);
/* Moves the request out of `from`, so that the host can submit it. `wait` is the value that the call returned. */
struct awaited_request api_take_awaited_request(struct awaited_request *from, enum api_wait wait);
/* Frees the request's command if nobody has taken it. */
void api_drop_awaited_request(struct awaited_request *awaited_request);

/*
 * Sends an answer that comes in pieces. The carrier is either a gRPC call, where each piece is a message, or the body
 * of an HTTP response. The host implements it. Only `hold` may bring the next event before it returns.
 */
struct api_carrier {
    /* Returns a buffer. Append one piece to it, then call `sent` before any other function. */
    struct buffer *(*begin)(void *user);
    void (*sent)(void *user);
    /* Announces a message of `size_bytes` that is too large for memory, and is sent in parts. Until the message is
       complete, each piece is one of its parts. The parts are whole fields, in the order of their numbers. Only for
       messages, because the pieces of an HTTP body are parts anyway. */
    void (*announce)(void *user, uint64_t size_bytes);
    /* Ends the answer. `status` and `text` are for gRPC; an HTTP response just ends. */
    void (*finish)(void *user, int status, struct bytes text);
    void (*submit)(void *user, const struct awaited_request *request);
    /* Returns the bytes that were sent and wait for the client. */
    size_t (*waiting_bytes)(const void *user);
    /* Asks for one `drained` event once the waiting bytes have fallen to `bytes`. The event always comes later, even if
       they are that low already. */
    void (*await_drain)(void *user, size_t bytes);
    /* Reports the memory that the method holds, for the connection's account. */
    void (*report_memory)(void *user, size_t bytes);
    /* While `held` is true, further messages from the client wait. NULL for an HTTP response, because the whole request
       has arrived. */
    void (*hold)(void *user, bool held);
};

struct etcd_text_stream;
struct rest_write;

/* The revision that a REST request requires a key to have, or not to have. */
struct api_etag {
    bool given;
    bool any; /* "*": any revision, if the key exists */
    store_revision revision;
};
struct api_condition {
    struct api_etag match, none_match;
};

/* The state that a REST request reads: that at a second (kv/revision_times.h), that of a revision, or the current one. */
struct api_read_point {
    bool has_time;
    int64_t second;
    store_revision revision; /* 0 if none is given */
};

struct api_call;
/* Continues a call with the result that it waited for. Returns the same values as api_begin (api/routes.h). */
typedef enum api_wait api_finisher(struct api_call *call, const struct kv_result *result);

/* One request under way, with the buffers that its connection keeps. All zero before the first api_begin. */
struct api_call {
    struct api *api;
    struct buffer *out;   /* where the answer goes; only until api_begin or api_finish returns */
    api_finisher *finish; /* set by the handler if the call waits */
    uint32_t flags;       /* for the handler's own use */
    bool keep_alive;
    bool head;
    bool is_from_script; /* a page in a browser has sent the request, and not a person who could answer a dialog */
    bool only_checks;    /* answers only health and metrics; set once by the host */
    /* Where the answer's head goes. NULL means before the body, as in HTTP/1.1. Set once by the host. */
    struct http_response *response;
    struct awaited_request awaited_request; /* what the call waits for, if it does */
    struct etcd_call *etcd;                 /* for the JSON gateway; NULL before its first call on this connection */
    /* For answers in pieces. The host sets the first two fields once. `status` and `content_type` are set before the
       first piece, or before `finish` if there is none. */
    const struct api_carrier *carrier;
    void *carrier_user;
    struct etcd_text_stream *stream;
    int status;
    const char *content_type;
    struct api_condition condition;
    struct api_read_point past;
    struct rest_write *write; /* a write that takes more than one awaited request */
    struct usage_scan *usage; /* of GET /v1/usage */
    struct buffer key;        /* kept between calls on a connection, so that a get allocates nothing */
};

/* Events for an answer that comes in pieces: an awaited request has its result; the mark was reached; the connection is
   full (etcd/stream.h); about a second has passed. */
void api_stream_result(struct api_call *call, uint64_t tag, const struct kv_result *result);
void api_stream_drained(struct api_call *call);
void api_stream_full(struct api_call *call);
void api_stream_tick(struct api_call *call, time_ns now);
/* Returns true if the answer ends by itself, as fast as the client reads. */
bool api_stream_ends(const struct api_call *call);
/* Called when the node stops. Ends an answer that doesn't end by itself, and tells the client why. */
void api_stream_stop(struct api_call *call);
/* Called after the answer's `finish`, or when the client is gone. The host must drop the awaited requests that are
   under way. */
void api_stream_close(struct api_call *call);

/* Returns an id for a new member that was given none. */
member_id api_new_member_id(struct api *api);

/* Returns why a member's vote doesn't count yet, or NULL if it does, and the member that it replaces has left. Part of
   /readyz: whoever replaces machines one after the other waits for this before the next one goes. */
const char *api_vote_problem(const struct replog_status *log);

#endif
