/*
 * etcd.h - the methods of the etcd v3 API: their table, and the dispatch of unary calls.
 *
 * A unary method takes one message and returns one. gRPC (server/http2_call.c) and the JSON gateway
 * (etcd/json_gateway.h) look up the method by its path, and start the call with the encoded request. The response is
 * ready either immediately or after an awaited request. etcd/stream.h is the interface of streaming methods. Each
 * service has a file named after it.
 */
#ifndef CORACLE_API_ETCD_ETCD_H
#define CORACLE_API_ETCD_ETCD_H

#include <protobuf-c/protobuf-c.h>

#include "api/api.h"
#include "api/etcd/etcd_error.h"
#include "api/etcd/kv_codec.h"
#include "base/arena.h"
#include "base/work.h"

struct etcd_call;

struct etcd_stream_kind;

/* The callers that may use a method while authentication is on. Permissions for individual keys are checked separately,
   by each method. */
enum etcd_callers { ETCD_FOR_ANYBODY, ETCD_FOR_USERS, ETCD_FOR_READERS_OF_ALL, ETCD_FOR_ROOT };

struct etcd_method {
    const char *path;                      /* gRPC's path: "/etcdserverpb.KV/Put" */
    const char *json_path;                 /* the gateway's path: "/v3/kv/put"; or NULL */
    const struct etcd_stream_kind *stream; /* NULL for a unary method */
    bool one_request;                      /* for a streaming method: the client sends only one message */
    bool one_response; /* for a streaming method: there is one response, so clients see the method as unary */
    /* The stream is endless, and a client can resume it at another member. A Lock isn't such a stream: ending it must
       delete its key, which an unavailable member can't do. */
    bool resumes;
    /* When a slow member sends the stream away, only its response ends, and it still executes requests until the client
       closes it. On a full link, the end of a stream takes seconds to reach the client. That only delays a watch. But a
       client keeps sending renewals to its keep-alive stream meanwhile, and its lease could expire if they were
       discarded. */
    bool lingers;
    /* For a unary method: streams a response that is too large to build at once. */
    const struct etcd_stream_kind *large;
    bool finish_missing_lease; /* call `finish` for ERR_LEASE_NOT_FOUND, too, instead of failing the call */
    bool for_witnesses;        /* a witness also serves this method */
    bool for_learners;         /* a learner also serves this method */
    enum api_needs needs;
    enum etcd_callers callers;
    bool errors_unknown; /* report replog errors as UNKNOWN, as etcd's Lock and Election do */
    const ProtobufCMessageDescriptor *request, *response; /* the types of the messages, for JSON */
    bool decodes_by_hand;                                 /* `begin` decodes call->received; call->request isn't set */
    /* Starts a unary call. Writes the response to call->out and returns API_DONE, or returns what the call waits
       for. */
    enum api_wait (*begin)(struct etcd_call *call);
    /* Called with the awaited result. NULL if the method never waits, or if its response is empty. */
    void (*finish)(struct etcd_call *call, const struct kv_result *result);
};

const struct etcd_method *etcd_method_of(struct bytes path);
/* Returns true if this member is unavailable, and sends the method's streams elsewhere. A learner doesn't: at a second
   site, its clients have no other member, and their watches continue once the link is back. */
bool etcd_ends_when_unavailable(const struct api *api, const struct etcd_method *method);
/* Returns true, and sets *out, if api_check_state rejects a call of this method. `waits_for_ready` is as in struct
   caller. */
bool etcd_rejects_for_state(const struct api *api, const struct etcd_method *method, bool waits_for_ready,
                            enum etcd_error *out);
/* Returns true if a slow member may send the call to another one: it is about keys or leases, and not about this member. */
bool etcd_is_sheddable(const struct etcd_method *method);
/* Returns true if the duration of a call depends on others or on the size of the store, as with a lock or a snapshot. */
bool etcd_is_open_ended(const struct etcd_method *method);
/* Returns true if the method belongs to the gRPC health service. */
bool etcd_is_check(const struct etcd_method *method);
/* Each of these returns true for one method: Authenticate and Watch. */
bool etcd_is_login(const struct etcd_method *method);
bool etcd_is_watch(const struct etcd_method *method);
/* Returns the method's index, which is below API_METHODS_MAX. etcd_method_at is the inverse, and returns NULL past the
   last method. */
size_t etcd_method_number(const struct etcd_method *method);
/* Returns true if gRPC calls the method unary: it has one request and one response. */
static inline bool etcd_is_unary(const struct etcd_method *method)
{
    return method->stream == NULL || method->one_response;
}
/* Returns true for a valid Txn without writes. The call must have been zeroed before etcd_begin, and not be freed yet. */
bool etcd_is_read_only_txn(const struct etcd_call *call);
const struct etcd_method *etcd_method_at(size_t number);
/* Appends grpc-go's error message for an unknown method. */
void etcd_describe_unknown(struct bytes path, struct buffer *out);

#define ETCD_JSON_ROOT "/v3/"
/* Returns true if the path belongs to the gateway, even if there is no method at it. */
bool etcd_is_json_path(struct bytes path);
const struct etcd_method *etcd_method_of_json(struct bytes path);

/* One unary call in progress. Zero it before the first etcd_begin. The next call reuses its buffers. */
struct etcd_call {
    const struct etcd_method *method;
    struct api *api;
    struct buffer *out;                     /* receives the response; valid only in `begin` and `finish` */
    struct bytes received;                  /* the encoded request; valid only in `begin` */
    void *request;                          /* the unpacked request; valid only in `begin` */
    struct awaited_request awaited_request; /* the operation that the call is waiting for, or last waited for */
    enum api_wait next;                     /* `finish` sets this to make the call wait for another operation */
    struct buffer message;                  /* a copy of the encoded request, if `finish` needs it */
    struct buffer password;                 /* a copy, which the awaited request borrows */
    struct buffer password_hash;            /* the result of API_HASH_PASSWORD; allocated only if `password` is */
    struct arena arena;                     /* for the unpacked request, and the structs of the response */
    /* What a method's `begin` leaves for its `finish`. `method` selects the member, and most methods have none. The
       union isn't cleared between calls, so a method must set each field before it reads it. */
    union {
        struct {
            bool only_reads;
            bool is_confirmed; /* the read barrier has passed */
        } txn;
        struct {
            bool physical; /* respond only after this member has freed the compacted versions */
        } compact;
        struct api_lease lease_grant; /* as granted; the TTL may be more than the client asked for */
        struct {
            uint64_t id;
            bool wants_keys;
        } lease_time_to_live;
        struct {
            member_id id;
        } member_add;
        struct alarm alarm; /* the alarm to raise or clear, or the type to list; type 0 lists all */
        struct {
            uint64_t user_id; /* whose hash the password is compared with; 0 if there is no such user */
        } authenticate;
        struct {
            bool rechecks_caller; /* the caller was denied, and is checked again after a read barrier */
        } users_change;           /* for all methods that change users or roles */
    };
    /* Set by the server if the connection has too much output queued. A response above ETCD_SMALL_BYTES_MAX is then
       streamed, if the method supports that. */
    bool small_only;
    bool ignores_error;      /* call `finish` even if the awaited request failed */
    bool awaits_recheck;     /* the caller was denied, and will be authorized again after a read barrier */
    bool too_large;          /* the response is too large to build in one step */
    enum grpc_status status; /* the message in `out` is valid only with GRPC_OK */
    const char *text;        /* the error message; a static string, or a pointer into `problem` */
    struct buffer problem;
};

/* A response up to this size is sent immediately, even on a backlogged connection. */
#define ETCD_SMALL_BYTES_MAX 4096u
/* A response that exceeds one of these limits is streamed instead of being built in one step. A response with only one
   value may exceed the byte limit. */
#define ETCD_INLINE_BYTES_MAX (1024u * 1024)
#define ETCD_INLINE_KEYS_MAX 4096u
#define ETCD_INLINE_WORK_MAX (ETCD_INLINE_KEYS_MAX * WORK_KEY_VISIT)

/*
 * Starts a unary call. Returns API_DONE if the status, text and response are ready. Returns API_STREAM if the response
 * is too large to build at once; the server must then open a stream (etcd_stream_open) and pass it the same message.
 * Otherwise returns what the call waits for. `message` is borrowed until the function returns.
 */
enum api_wait etcd_begin(struct api *api, struct etcd_call *call, const struct etcd_method *method,
                         struct bytes message, struct buffer *out);
/* Continues a call with the result that it waited for. Returns the same values as etcd_begin; with API_STREAM, the
   request is in call->message. If the call's log entry was never submitted, frees it. */
enum api_wait etcd_finish(struct etcd_call *call, const struct kv_result *result, struct buffer *out);
void etcd_call_free(struct etcd_call *call);

/* ---- for the files that implement methods ---- */

/* Returns the response header for this node's current revision. */
struct etcd_header etcd_header_now(const struct api *api);
/* Returns the response header for the given revision. */
struct etcd_header etcd_header_at(const struct api *api, store_revision revision);
/* These two functions append the header to the response. The caller then appends the other fields with protobuf_pack,
   from a struct without a header. That works because protobuf merges concatenated messages. */
void etcd_append_header_now(struct etcd_call *call);
void etcd_append_header_at(struct etcd_call *call, store_revision revision);
/* Returns true if a serializable read at `revision` needs no read barrier. It needs one if this member hasn't applied
   that revision, because the client may have seen the revision on another member. It also needs one if this member has
   diverged: the barrier then fails, so no wrong data is returned. */
bool etcd_may_read_locally(const struct api *api, store_revision revision);
enum api_wait etcd_fail(struct etcd_call *call, enum etcd_error error);
/* Fails the call unless `error` is ERR_OK. Returns true if it failed the call. */
bool etcd_fail_if(struct etcd_call *call, enum error error);
enum api_wait etcd_fail_with(struct etcd_call *call, enum grpc_status status, const char *text);
/* Returns the message for a failed result: a static string, or one that replaces the contents of `text`. */
const char *etcd_explain_result(const struct kv_result *result, struct buffer *text);
/* Fails a call before proposing, with an error that etcd would return only when applying the command. etcd checks its
   alarms first. So if an alarm blocks commands of this `kind`, the alarm's error is returned instead. */
enum api_wait etcd_fail_at_apply(struct etcd_call *call, enum command_kind kind, enum etcd_error error);
/* Returns ERR_OK if the caller may use the method, or else an error from kv/users.h. */
enum error etcd_check_caller(const struct api *api, const struct etcd_method *method, const struct caller *caller);
/* Returns true if the caller lacks permission for the method according to this node's copy of the users and roles. That
   copy may be stale, so the call must then be authorized again after a read barrier. */
bool etcd_needs_auth_recheck(const struct api *api, const struct etcd_method *method, const struct caller *caller);
/* Returns true if this member is a learner. */
bool etcd_is_learner(const struct api *api);
/* Returns true if this member is a learner that isn't configured to serve clients. Such a learner rejects most methods,
   as in etcd. */
bool etcd_rejects_as_learner(const struct api *api);
/* Unpacks the message into call->arena. If the message is malformed or too large, fails the call and returns false. */
bool etcd_unpack(struct etcd_call *call, struct bytes message, void **out);
/* The `begin` of methods that wait for a read barrier and then respond in `finish`. Saves the request in
   call->message. */
enum api_wait etcd_begin_read(struct etcd_call *call);
/* The `finish` of methods whose response is only a header with the result's revision. */
void etcd_finish_with_header(struct etcd_call *call, const struct kv_result *result);
/* Copies call->received to call->message, for `finish`. */
void etcd_keep_message(struct etcd_call *call);

/* ---- the services; each one's method table is at the end of its file ---- */

struct etcd_service {
    const struct etcd_method *methods;
    size_t count;
    bool is_sheddable; /* see etcd_is_sheddable */
};
extern const struct etcd_service etcd_kv_service;
extern const struct etcd_service etcd_watch_service;
extern const struct etcd_service etcd_lease_service;
extern const struct etcd_service etcd_cluster_service;
extern const struct etcd_service etcd_maintenance_service;
extern const struct etcd_service etcd_auth_service;
extern const struct etcd_service etcd_lock_service; /* the Lock and Election services */
extern const struct etcd_service etcd_health_service;

/* Sets the types of a method's messages in its row of the table. */
#define ETCD_MESSAGES(package, name)                                                                                   \
    .request = &package##__##name##_request__descriptor, .response = &package##__##name##_response__descriptor
/* Sets a method's names and the types of its messages: ETCD_METHOD(etcdserverpb, "KV/Put", "kv/put", put). */
#define ETCD_METHOD(package, rpc, json, name)                                                                          \
    .path = "/" #package "." rpc, .json_path = ETCD_JSON_ROOT json, ETCD_MESSAGES(package, name)

#endif
