/*
 * api.h - what all client requests share: the API's view of the node, a call (one client request in progress), and what
 * a call can wait for. api/routes.h maps requests to handlers.
 *
 * The API does no I/O. A call starts with a parsed request. It either responds immediately, or asks the server for an
 * asynchronous operation (struct awaited_request) and continues with the result. Connections, timeouts and the order of
 * responses belong to the server (server/connections.h).
 */
#ifndef CORACLE_API_API_H
#define CORACLE_API_API_H

#include <sys/queue.h>

#include "api/client_memory.h"
#include "api/status/backup_status.h"
#include "api/status/load.h"
#include "api/status/rejections.h"
#include "base/duration_histogram.h"
#include "http/http1.h"
#include "kv/kv.h"
#include "replog/host/member.h"

/* etcd's default for --max-request-bytes. */
#define API_VALUE_BYTES_MAX_DEFAULT (1536u * 1024)

/* Per-method gRPC counters for /metrics, updated by server/http2_call.c and etcd/json_gateway.c. */
#define API_METHODS_MAX 64u
#define API_GRPC_STATUS_COUNT 17u /* the number of values of enum grpc_status */
struct api_call_durations {
    struct duration_histogram succeeded, failed;
};
struct api_method_calls {
    uint64_t started;
    uint64_t handled[API_GRPC_STATUS_COUNT];
    uint64_t messages_received, messages_sent;
    struct api_call_durations durations; /* without those in api_host.read_only_txns */
};

/* Go's client names its version in each call, such as "3.7". Only "3.0" to "3.9" are counted, so that clients can't add
   series to /metrics at will. */
#define API_CLIENT_VERSION_COUNT 10u

/* The results of one check of /livez or /readyz. */
#define API_HEALTH_CHECK_COUNT 5u
struct api_health_results {
    uint64_t successes, errors;
    bool has_passed; /* the last time */
};

/* The TLS state of the client port or the peer port. */
struct api_encryption {
    bool is_exposed;   /* other hosts can connect without TLS */
    bool is_unguarded; /* other hosts can connect without a client certificate or the cluster secret */
    bool has_certificate;
    double certificate_days_left;
    uint64_t reloads_failed; /* how often reloading the certificate files failed */
    uint64_t handshakes_closed;
};
enum { API_CLIENT_PORT, API_MEMBER_PORT, API_PORT_COUNT };

/* Which clients a node serves only while authentication is on (server/remote_clients.c). Member reports have the number. */
enum api_login_need {
    API_LOGIN_NEEDED_BY_NONE,
    API_LOGIN_NEEDED_BY_FORWARDED, /* those of its proxies; other remote clients have certificates */
    API_LOGIN_NEEDED_BY_ALL_REMOTE,
};

/* What runs the node. Diagnostics suggest commands that fit it. */
struct platform {
    enum platform_kind {
        PLATFORM_UNKNOWN,
        PLATFORM_SYSTEMD,
        PLATFORM_KUBERNETES,    /* each member is a pod of the same name */
        PLATFORM_LOCAL_CLUSTER, /* `coracle cluster up` */
    } kind;
    char k8s_namespace[64]; /* "" if unknown */
    bool runs_as_etcd;      /* `coracle etcd`, which has other flags */
};

/* The node's settings and stats that responses include. The server keeps them up to date. All pointers are borrowed. */
struct api_host {
    const char *version; /* "0.1.0" */
    const char *node_id;
    uint64_t value_bytes_max;
    uint32_t txn_ops_max;    /* the maximum number of compares, or of operations in one branch, of a transaction */
    uint64_t quota_bytes;    /* the size limit of the store; 0 means no limit */
    int64_t lease_ttl_min_s; /* the minimum TTL of a lease */
    uint64_t lease_ids;      /* the number of lease IDs that this node has generated */
    uint64_t member_ids;     /* the number of member IDs that this node has generated */
    const struct member_config *member_config;
    struct member_stats member;
    struct disk_space disk_space;
    bool is_in_memory; /* files of the node are on tmpfs or ramfs */
    /* The replog's status; api.refresh_log updates it and log_peers, which is empty except on the leader. */
    struct replog_status log;
    struct raft_peer_status log_peers[MEMBERS_MAX];
    uint32_t log_peer_count;
    struct slow_members slow; /* api.refresh_host updates it */
    bool is_out_of_service;   /* member_is_out_of_service */
    bool is_disputed;         /* member_is_disputed */
    bool shutting_down;
    time_ns wall_clock, wall_clock_start; /* Unix time now, and at startup */
    bool is_witness;                      /* the node stores neither keys nor users */
    bool has_console;                     /* serves the pages in src/console */
    bool serves_as_learner;               /* a learner accepts all requests, like a follower */
    bool requires_auth;                   /* the node has a root password; see api_awaits_auth */
    enum api_login_need login_need;
    bool has_peer_ca;                      /* peers are verified against a CA */
    bool uses_jwt;                         /* auth tokens are JSON Web Tokens, signed with a key from a file */
    bool encrypts_members;                 /* peer URLs may use https:// */
    const struct member_urls *client_urls; /* advertised URLs from this node's settings; NULL if unknown */
    struct api_encryption encryption[API_PORT_COUNT];
    uint64_t open_connections;
    /* While this member sheds clients, the connections that it still serves. */
    struct staying_clients {
        uint32_t returned_count;  /* Go clients that seem to have no other endpoint (server/failover_check.h) */
        uint32_t unchecked_count; /* Go clients without a verdict */
        uint32_t other_count;
    } staying;
    uint64_t machine; /* identifies the computer that the node runs on; 0 if unknown */
    struct platform platform;
    struct safe_points safe_points;
    struct rejections rejections;
    uint64_t open_files, open_files_max, resident_bytes, virtual_bytes;
    /* The number of threads that the process may still start, plus 1; 0 if there is no limit. */
    uint64_t thread_headroom;
    double cpu_seconds;
    uint64_t client_bytes_sent, client_bytes_received;
    uint64_t requests_total, requests_failed;
    uint64_t health_successes, health_failures;     /* responses to /health */
    uint64_t logins_failed;                         /* logins with a wrong password or an unknown user */
    struct api_method_calls calls[API_METHODS_MAX]; /* per-method gRPC counters, indexed by etcd_method_number */
    struct api_call_durations read_only_txns;
    uint64_t calls_by_version[2][API_CLIENT_VERSION_COUNT]; /* indexed by etcd_is_unary, and by the minor version */
    struct api_health_results livez[API_HEALTH_CHECK_COUNT], readyz[API_HEALTH_CHECK_COUNT];
    /* The time between progress notifications, for watchers that request them; 0 means never. */
    time_ns watch_progress_interval;
    uint64_t watch_streams; /* the number of open Watch streams */
    uint64_t watch_events;  /* watch events sent; an event sent to n watchers counts n times */
    uint64_t watch_ticks;   /* seeds the jitter of progress notifications */
};

/*
 * Selects the format of a snapshot download: etcd's database (etcd_files/etcd_db.h) or Coracle's native format
 * (replog/files/snapshot_format.h). The SHA-256 follows as a separate last chunk.
 */
struct api_snapshot_kind {
    bool own_format;
    bool has_users; /* if false, users, roles and password hashes are omitted */
};
struct snapshot_download; /* defined by the server */
/* The output of one step of a download. */
struct api_snapshot_chunk {
    struct bytes data; /* may be empty; borrowed until the next step */
    /* The bytes that follow, excluding the SHA-256. For the native format, this is an estimate. */
    uint64_t left_bytes;
    int64_t grown_bytes;          /* by how much this step has changed the download's memory */
    bool is_digest;               /* this is the last chunk */
    uint32_t omitted_quota_count; /* prefix quotas that the format can't hold */
};
struct api_snapshots {
    /* `open` starts a download of the applied state. `next` does a step of work. Its errors are final, and those of
       kv_backup_error. */
    struct snapshot_download *(*open)(void *host, struct api_snapshot_kind kind);
    enum error (*next)(struct snapshot_download *download, struct api_snapshot_chunk *out);
    void (*close)(struct snapshot_download *download);
};

struct audit;

/* The Watch streams whose clients have just requested progress (etcd/watch_service.h). */
struct eager_watch_streams {
    LIST_HEAD(, watch_stream) list; /* the latest request is first */
    store_revision round_revision;  /* the revision of the last round of notifications */
    time_ns next_round_at;          /* the earliest time for another one */
};

struct api {
    /* The replicated log, read-only. NULL while a new or wiped node waits for the other members. Only the health
       checks, /version and the process metrics are available then. */
    const struct replog *replog;
    struct kv *kv; /* NULL while `replog` is NULL */
    /* True once the node has caught up after startup: it has applied the log up to a read index that a quorum confirmed
       (Raft dissertation §6.4). See api_check_state. Losing the quorum doesn't clear the flag. The server clears it
       only when a fork has removed this member, which then serves no more data. A witness has no data, so it counts as
       caught up from the time that it has a replog. */
    bool caught_up;
    struct api_host *host;
    struct audit *audit; /* NULL if there is no audit log */
    struct load *load;   /* NULL while there is no struct connections, which owns it */
    /* Updates resident_bytes and similar stats. Called before /metrics and /v1/cluster. */
    void (*refresh_host)(void *user);
    void (*refresh_member)(void *user); /* cheap: updates only host->member and wall_clock */
    bool (*reaches_quorum)(void *user); /* see member_reaches_quorum; may be NULL, which means true */
    /* Updates host->log and log_peers. Called before each response that uses them. Requires a replog. */
    void (*refresh_log)(void *user);
    void *user;
    const struct api_snapshots *snapshots;
    void *snapshots_host;
    /* These two callbacks get api.user as their first argument. `entropy` fills `data` with random bytes.
       `issue_auth_token` appends an auth token for the user whose ID is `number`, and returns false if this node has
       only a key for verifying tokens, not for signing them. */
    void (*entropy)(void *user, void *data, size_t size);
    bool (*issue_auth_token)(void *user, uint64_t number, struct buffer *out);
    /* The scan for the largest key prefixes, for /metrics (usage_report.h); NULL disables it. */
    struct largest_prefixes *largest_prefixes;
    struct client_memory memory;
    struct etcd_watch_message *watch_message; /* the watch response that is being encoded; may be NULL */
    struct eager_watch_streams eager_streams;
    struct queue_indexes *queue_indexes; /* of locks (etcd/queue_index.h); may be NULL */
};

/* The state that the node must have reached before it serves a route or a method. The default (0) is the strictest. */
enum api_needs {
    API_NEEDS_CATCH_UP, /* the node has caught up; for all requests that read or change replicated state */
    API_NEEDS_LOG,      /* the node has a replog; for status requests, which show no keys, values, leases or users */
    API_NEEDS_NOTHING,
};

struct etcd_method;
/* Counts a gRPC call in api_host.calls_by_version, if its headers name a version. */
void api_count_client_version(struct api_host *host, const struct etcd_method *method,
                              const struct http1_header *headers, size_t count);

/* Counts a call that is rejected at a limit. `call` may be NULL. */
void api_count_rejection(const struct api *api, const struct load_call *call, enum limit limit);

/* Returns false if the node has no replog yet, or has released its store in order to load a snapshot. */
bool api_has_store(const struct api *api);

/* Returns true if the node rejects all requests that need the cluster (replog_current.unavailable). */
bool api_is_unavailable(const struct api *api);

/* Returns true if the node requires authentication, has caught up, and authentication is off. The server is then
   enabling it (server_config.root_password). */
bool api_awaits_auth(const struct api *api);
#define API_AWAITS_AUTH_TEXT "the node has a root_password_file, and serves no data until authentication is on"

/* Returns true if the node has caught up, authentication is off, and all remote clients need a login. It isn't ready
   then, so a rolling upgrade or restart stops before the next node locks its clients out, too. */
bool api_rejects_all_remote_clients(const struct api *api);
#define API_CLOSED_SECTION "A node is closed to other hosts"
#define API_CLOSED_REMEDY                                                                                              \
    "run `coracle auth enable` on this node's host, or restart the node with root_password_file. "                     \
    "Or, if you trust every host that can reach it, restart it with CORACLE_TRUSTED_NETWORK=true. "                    \
    "See '" API_CLOSED_SECTION "' in docs/guides/troubleshooting.md"

/*
 * Checks whether the node's state allows serving a request. Every request passes this check before it starts.
 *
 * A node that has just started may have missed any change to authentication: `auth enable`, a new password, a revoked
 * permission. A new or wiped node even replays the log from before these changes. So the node's copy of the users and
 * roles can't be trusted until the node has caught up once. After that, the node enforces the last permissions that it
 * has applied, even while it is partitioned.
 *
 * Errors, which all mean that the request had no effect:
 *    ERR_NO_LEADER, ERR_NOT_READY     the node is waiting for a leader, a replog, entries or authentication
 *                                     (api_awaits_auth), or is loading a snapshot
 *    ERR_SHUTTING_DOWN, ERR_DIVERGED  the node will never catch up
 */
enum error api_check_state(const struct api *api, enum api_needs needs);
/* Returns true if api_check_state fails now, but may succeed later. The server then defers the request for a limited
   time, or until the node is unavailable. */
bool api_is_worth_waiting(const struct api *api, enum api_needs needs);

/*
 * Returns the size of the largest request body that an HTTP parser should accept: the largest value and key as base64,
 * with JSON around them. A value whose JSON escapes would exceed this size must be sent as base64.
 */
size_t api_body_bytes_max(uint64_t value_bytes_max);
/* Says why a member with a log is out of service. */
const char *api_out_of_service_text(const struct api *api);

/* A command in the replicated log may exceed the value size limit by this many bytes. Only the proposing member checks
   the size. So a member that is configured with a lower limit still applies the larger commands of other members. */
#define API_COMMAND_BYTES_AROUND (512u * 1024)
static inline uint64_t api_command_bytes_max(const struct api_host *host)
{
    bool fits = host->value_bytes_max < ENTRY_PAYLOAD_BYTES_MAX - API_COMMAND_BYTES_AROUND;
    return fits ? host->value_bytes_max + API_COMMAND_BYTES_AROUND : ENTRY_PAYLOAD_BYTES_MAX;
}

/* The things that a call can wait for. */
enum api_wait {
    API_DONE,           /* nothing: the response is complete, in api_call.out and api_call.response */
    API_PROPOSE,        /* the result of proposing a command */
    API_READ,           /* a linearizable read */
    API_SNAPSHOT,       /* a snapshot that contains all writes that were acknowledged before the request */
    API_LEASE_RENEW,    /* the renewal of a lease by the leader */
    API_LEASE_TIME,     /* a lease's remaining time, from the leader */
    API_MOVE_LEADER,    /* a leadership transfer */
    API_HASH_PASSWORD,  /* the hash of a password */
    API_CHECK_PASSWORD, /* the check of a password against a hash; ERR_BAD_PASSWORD if it doesn't match */
    API_ASK_PEERS,      /* the other data members' responses to a question; see api_peer_response */
    API_YIELD,          /* its next time slice: the call yields, so that other clients run first */
    API_SLEEP,          /* some time to pass */
    API_STREAM,         /* nothing: the response is streamed through call->transport */
    API_RECEIVE_BODY,   /* the request's large body, which its caller may send; see api_begin */
};

/* What ERR_BAD_AUTH_TOKEN means to a REST client whose credentials were accepted. It may not have sent a token. */
#define API_LOST_USER_TEXT "the user was deleted, or has got another password, since the request began"

/*
 * An asynchronous operation that a client's call waits for: a request to the replicated log, or server work such as
 * hashing a password. The server authorizes the operation; if it is denied, that error becomes its result (kv/users.h).
 * A handler that reads the store directly must check the permissions of call->awaited_request.caller itself.
 *
 * A handler finds the union of call->awaited_request zeroed. It fills in the member for the kind of wait, if there is
 * one, and returns that kind. Its caller stores the kind in `wait`.
 */
struct awaited_request {
    enum api_wait wait;    /* not API_DONE, API_STREAM or API_RECEIVE_BODY in a request that is submitted */
    bool ignores_deadline; /* on a stream: waits for the default timeout, whatever the call's deadline is */
    uint64_t tag;          /* any value; returned with the result */
    struct caller caller;  /* the client's identity; set by the server before the call starts */
    time_ns deadline;      /* the client's deadline; 0 or TIME_NS_NEVER if there is none */
    /* `wait` selects the member of the same name. API_SNAPSHOT and API_YIELD have none. The union must stay the last
       field, because api.c zeroes it by its offset. */
    union {
        struct {
            struct entry *command; /* moved with the request */
            uint64_t work;         /* its estimated cost in key visits; set by the server (kv_prepare_proposal) */
            /* From a closing stream: submit it only once the stream's previous proposal is known to have succeeded. It
               must be a transaction, whose first comparison is then completed by api_follow_revision. */
            bool follows_previous;
            /* From a closing stream: submit it after API_PROPOSAL_DELAY. It is submitted earlier if the node shuts down,
               or if too many such proposals wait. It can't be combined with follows_previous. */
            bool is_delayed;
        } propose;
        struct {
            struct bytes prefetch_key; /* a key that the caller may read, or empty; borrowed until the result */
        } read;
        struct {
            uint64_t id;
        } lease_renew, lease_time;
        struct {
            member_id target;
        } move_leader;
        struct {
            struct bytes password;   /* borrowed until the server has accepted the request */
            struct buffer *hash_out; /* receives the hash on success; borrowed until the result */
        } hash_password;
        struct {
            struct bytes password, hash; /* borrowed until the server has accepted the request */
            bool is_counted;             /* the metrics already have it as a failed login */
        } check_password;
        struct {
            struct bytes question; /* borrowed until the server has accepted the request */
        } ask_peers;
        struct {
            time_ns time;
        } sleep;
    };
};
#define API_PROPOSAL_DELAY (5 * TIME_NS_PER_S)
/* Encodes the command as a log entry, and stores it in `awaited_request`. Returns API_PROPOSE. */
enum api_wait api_propose(struct awaited_request *awaited_request, const struct command *command);

struct api_lease {
    uint64_t id;
    int64_t ttl_s;
};
/* Like api_propose, for a lease grant, which it also counts as load. Sets *lease to what is granted: an ID of 0 is
   replaced with a new one, and the TTL is raised to the minimum. store/store_leases.h explains `key_bound`. */
enum api_wait api_propose_grant(struct api *api, struct awaited_request *awaited_request, struct api_lease *lease,
                                bool key_bound);

/* A parsed request can take a hundred times its size. Up to this size that is harmless, and it is enough to log in. */
#define API_ANONYMOUS_BYTES_MAX (16u * 1024)
/* Call it before parsing a request. Above API_ANONYMOUS_BYTES_MAX, returns the error of permissions_identify, or
   ERR_TOO_LARGE on a node that has no users to check, such as a witness. */
enum error api_check_request_size(const struct api *api, const struct caller *caller, size_t request_bytes);
/* Returns false, and counts a rejection, if the JSON text has more values than this member has memory to parse. */
bool api_json_fits(const struct api *api, const struct caller *caller, struct bytes text);
#define API_JSON_UNFIT_TEXT "the JSON has too many values"
/* Returns the limit on the compares and operations of a transaction, with all nested ones. It follows the memory limit,
   so it may change between two calls. */
uint32_t api_txn_total_ops_max(const struct api *api);
/*
 * Returns the store if the caller has all permissions that the transaction needs, and otherwise NULL. Whatever looks at
 * the keys ahead of a request, to estimate its cost or to prefetch them, must get the store from here. With NULL, treat
 * the request as a cheap one: it is denied when it is executed or proposed.
 *
 * It isn't enough to keep an estimate out of the response. If an expensive request is denied later than a cheap one,
 * the order of two denials tells a client whether a range is empty, and a binary search then finds the name of each
 * key.
 */
const struct store *api_store_if_permitted(const struct api *api, const struct caller *caller, const struct txn *txn);
/* Returns ERR_TOO_LARGE if the transaction would exceed the limits in txn_cost.h, and ERR_NO_MEMORY if its response
   would fail api_response_fits. Returns ERR_OK if the caller lacks a permission (api_store_if_permitted). */
enum error api_check_txn_limits(const struct api *api, const struct caller *caller, const struct txn *txn);
/* Authorizes a transaction without writes, runs it on the local store, and tells the audit log and the load about it.
   *out belongs to `arena`. Errors: those of kv/users.h, of txn_read, and of api_check_txn_limits. */
enum error api_read_txn(const struct api *api, const struct caller *caller, const struct txn *txn, struct arena *arena,
                        struct txn_response *out);
/* Returns false if this member has too little memory to encode the response, which takes up to four times its size. */
bool api_response_fits(const struct api *api, const struct txn_response *response);
#define API_RESPONSE_UNFIT_TEXT "response is too large for this member's memory limit; read fewer keys in one request"
/* Encodes the membership change as a log entry, and stores it in `awaited_request`. Returns API_PROPOSE. The errors
   that the proposal can fail with are in replog/core/membership_change.c. */
enum api_wait api_propose_change(struct awaited_request *awaited_request, const struct member_change *change);
/* Finds a member's response in the result of API_ASK_PEERS; `out` borrows from the result. Returns false if the member
   wasn't asked, or didn't respond in time (server/peer_questions.h). The result's error is ERR_OK even then. It is
   ERR_WITNESS on a witness. */
bool api_peer_response(const struct kv_result *result, member_id member, struct bytes *out);
/* Builds the text of such a result's outcome. */
void api_append_peer_response(struct buffer *responses, member_id member, struct bytes response);
/* Moves the awaited request out of `from`, so that the server can submit it. `wait` is the value that the handler
   returned. `from` keeps its common fields, and its union is zeroed. */
struct awaited_request api_take_awaited_request(struct awaited_request *from, enum api_wait wait);
/* Discards a request that won't be submitted: frees the command of a proposal, and zeroes the union. Has no effect
   after api_take_awaited_request. */
void api_drop_awaited_request(struct awaited_request *awaited_request);
/* Sets the number in the first comparison of a proposal with `follows_previous` to the previous proposal's revision. */
void api_follow_revision(struct awaited_request *awaited_request, store_revision revision);

/*
 * The transport of a streamed response, implemented by the server. The response is sent in pieces: either
 * as the messages of a gRPC call, or as parts of an HTTP response body. Of these functions, only `hold` may call back
 * into the streaming method before it returns.
 */
struct api_transport {
    /* `begin` returns a buffer. Append one piece of the response to it, then call `sent` before any other function of
       this struct. */
    struct buffer *(*begin)(void *user);
    void (*sent)(void *user);
    /* Starts a gRPC message of `size_bytes` that is too large to buffer. The message is then sent in several pieces.
       Each piece consists of complete protobuf fields, and the fields are in the order of their numbers. This function
       is NULL for an HTTP body, which has no message framing. */
    void (*announce)(void *user, uint64_t size_bytes);
    /* Completes the response. An HTTP body ignores `status` and `text`. It is called at most once. */
    void (*finish)(void *user, int status, struct bytes text);
    void (*submit)(void *user, const struct awaited_request *request);
    /* Returns the number of bytes queued for the client. */
    size_t (*waiting_bytes)(const void *user);
    /* Requests one `drained` event, to be delivered when at most `bytes` are queued for the client. The event is always
       asynchronous, even if the queue is already that short. */
    void (*await_drain)(void *user, size_t bytes);
    /* Reports roughly by how much the stream's memory has grown or shrunk, such as by a watch. The changes must add up
       to 0 when the stream is closed. The server ranks connections by them when memory is short. */
    void (*count_memory)(void *user, int64_t change_bytes);
    /* Pauses the delivery of client messages while `held` is true. This function is NULL for an HTTP response, because
       the request body has already arrived completely. */
    void (*hold)(void *user, bool held);
};

struct etcd_text_stream;
struct rest_write;

/* The ETag of an If-Match or If-None-Match header: a key's revision. */
struct api_etag {
    bool given;
    bool any; /* "*": any revision, if the key exists */
    store_revision revision;
};
struct api_condition {
    struct api_etag match, none_match;
};

/* The point in the store's history that a REST request reads: a Unix time (kv/revision_times.h), a revision, or, if
   neither is given, the present. */
struct api_read_point {
    bool has_time;
    int64_t second;
    store_revision revision; /* 0 if none is given */
};

struct api_call;
/* Continues a call with the result that it waited for. Returns the same values as api_begin (api/routes.h). */
typedef enum api_wait api_finisher(struct api_call *call, const struct kv_result *result);

/* One HTTP request in progress, with buffers that its connection reuses. Zero it before the first api_begin. */
struct api_call {
    struct api *api;
    struct buffer *out;   /* receives the response; valid only during api_begin and api_finish */
    const char *date;     /* the header Date of an HTTP/1.1 response, or NULL; set by the server, like `out` */
    api_finisher *finish; /* set by the handler if the call waits */
    uint32_t flags;       /* for the handler's own use */
    bool keep_alive;
    bool head;
    bool is_from_script; /* a script in a browser sent the request, so a 401 response must not trigger a login dialog */
    bool only_checks;    /* serve only health checks and metrics; set once by the server */
    /* Receives the response header. If NULL, an HTTP/1.1 header is written to `out`. Set once by the server. */
    struct http_response *response;
    struct awaited_request awaited_request; /* what the call waits for, if it does */
    struct etcd_call *etcd; /* the JSON gateway's state; NULL until this connection first uses the gateway */
    /* These six fields are for streamed responses. The server sets `transport` and `transport_user` once.
       `status` and `content_type` are set before the first piece of the response is sent, or before transport->finish
       if there are no pieces. */
    const struct api_transport *transport;
    void *transport_user;
    struct etcd_text_stream *stream;
    int status;
    const char *content_type;
    bool has_one_piece; /* the first piece is the entire body, so it needs no chunks */
    struct api_condition condition;
    struct api_read_point past;
    struct api_lease lease;   /* the lease that a REST request grants or names */
    struct rest_write *write; /* the state of a REST write that waits for several operations in sequence */
    struct usage_scan *usage; /* the scan in progress for GET /v1/usage */
    member_id changed_member; /* whom the proposed membership change is about; 0 for an upgrade */
    struct buffer key;        /* reused across a connection's requests, so that reading a key needs no allocation */
    struct buffer link;       /* the beginning of a link in the response (api_begin_link) */
};

/* Returns the header Retry-After for an HTTP status, or 0 if there is none. */
static inline uint32_t api_retry_after_s(int status)
{
    return status == 503 || status == 429;
}

/* These four functions deliver events to a streamed response (etcd/stream.h):
   - api_stream_result: an awaited request has completed;
   - api_stream_drained: the queued output has drained;
   - api_stream_full: the connection has too much output queued;
   - api_stream_tick: about a second has passed. */
void api_stream_result(struct api_call *call, uint64_t tag, const struct kv_result *result);
void api_stream_drained(struct api_call *call);
void api_stream_full(struct api_call *call);
void api_stream_tick(struct api_call *call, time_ns now);
/* Returns true if the streamed response is finite, unlike a watch. */
bool api_stream_ends(const struct api_call *call);
/* Called at shutdown. Aborts an unbounded stream with an error. */
void api_stream_stop(struct api_call *call);
/* Frees a streamed response. Called after api_transport.finish, or when the client has disconnected. The server must
   then cancel the stream's awaited requests that are still in flight. */
void api_stream_close(struct api_call *call);

/* Generates the ID of a new member. */
member_id api_new_member_id(struct api *api);

/* Returns a message that says why this member isn't a full voter yet, or NULL if it is one. A member that replaces
   another one isn't a full voter until the old member has left. /readyz includes this check, so that a rolling
   replacement waits before it removes the next host. */
const char *api_vote_problem(const struct replog_status *log);

#endif
