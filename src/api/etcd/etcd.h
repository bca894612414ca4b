/*
 * etcd.h - the methods of the etcd v3 interface, and how the unary ones are called.
 *
 * A unary method takes one message and returns one. gRPC (server/client_http2.c) and the JSON gateway (etcd/json.h) find
 * the method by its path and begin the call with the request's bytes. The answer's bytes are ready at once, or when the
 * replog has finished. etcd/stream.h has the methods that need more than that.
 *
 *     etcd/method.c       finds a method by its path
 *     etcd/request.c      reads and checks requests for keys
 *     etcd/encode.c       encodes answers for keys
 *     etcd/kv.c, etcd/lease.c, etcd/cluster.c, etcd/maintenance.c, etcd/auth.c, etcd/election.c, etcd/health.c: one
 *     service each
 */
#ifndef CORACLE_API_ETCD_ETCD_H
#define CORACLE_API_ETCD_ETCD_H

#include <protobuf-c/protobuf-c.h>

#include "api/api.h"
#include "api/etcd/encode.h"
#include "api/etcd/error.h"
#include "base/arena.h"
#include "base/work.h"

struct etcd_call;

struct etcd_stream_kind;

/* The callers that may use a method while authentication is on. The method itself checks permissions for keys later. */
enum etcd_callers { ETCD_FOR_ANYBODY, ETCD_FOR_USERS, ETCD_FOR_READERS_OF_ALL, ETCD_FOR_ROOT };

struct etcd_method {
    const char *path;                      /* gRPC's path: "/etcdserverpb.KV/Put" */
    const char *json_path;                 /* the gateway's path: "/v3/kv/put"; or NULL */
    const struct etcd_stream_kind *stream; /* NULL for a unary method */
    bool one_request;                      /* with a `stream`: the client sends only one message */
    bool one_response;                     /* like one_request, with one answer: clients see a unary method */
    const struct etcd_stream_kind *large;  /* without a `stream`: makes answers that are too large to be made at once */
    bool finish_missing_lease;             /* ERR_LEASE_NOT_FOUND is passed to `finish` like a success */
    bool for_witnesses;                    /* a witness answers it, too */
    bool for_learners;                     /* learners answer it, too */
    enum api_needs needs;
    enum etcd_callers callers;
    bool errors_unknown; /* errors of the replog have the status UNKNOWN, because etcd is a client of itself here */
    const ProtobufCMessageDescriptor *request, *response; /* the types of the messages, for JSON */
    bool decodes_by_hand;                                 /* `begin` reads call->received, rather than call->request */
    /* Begins the answer in call->out, and returns what the call waits for. Only for methods without a `stream`. */
    enum api_wait (*begin)(struct etcd_call *call);
    /* Called with the result. NULL if the method never waits, or if its answer is empty. */
    void (*finish)(struct etcd_call *call, const struct kv_result *result);
};

const struct etcd_method *etcd_method_of(struct bytes path);
/* Returns true, and sets *out, if api_check_state rejects a call of this method. */
bool etcd_rejects_for_state(const struct api *api, const struct etcd_method *method, enum etcd_error *out);
/* Returns true if the method only tells whether the node works. */
bool etcd_is_check(const struct etcd_method *method);
/* Returns the method's place in the table, which is below API_METHODS_MAX. etcd_method_at returns the method at a
   place, or NULL after the last one. */
size_t etcd_method_number(const struct etcd_method *method);
const struct etcd_method *etcd_method_at(size_t number);
/* Appends the message for a path that no method has, in grpc-go's words. */
void etcd_describe_unknown(struct bytes path, struct buffer *out);

#define ETCD_JSON_ROOT "/v3/"
/* Returns true if the path belongs to the gateway, even if there is no method at it. */
bool etcd_is_json_path(struct bytes path);
const struct etcd_method *etcd_method_of_json(struct bytes path);

/* One call under way. All zero before the first begin. The buffers are reused by the next call. */
struct etcd_call {
    const struct etcd_method *method;
    struct api *api;
    struct buffer *out;                     /* where the answer goes; only within `begin` and `finish` */
    struct bytes received;                  /* the request's bytes; only within `begin` */
    void *request;                          /* the unpacked request, in the arena; likewise */
    struct awaited_request awaited_request; /* the one that the call waits for, or the last one */
    enum api_wait next;                     /* set by `finish` if the call isn't over: what it waits for now */
    struct buffer message;                  /* the request, if `finish` needs it */
    struct buffer password;                 /* awaited_request.password points into it */
    struct arena arena;                     /* for the unpacked request, and the structs of the response */
    int64_t number;                         /* for the method's own use */
    /* Set by the host if enough answers wait for the client: larger answers are then sent in parts, if possible. */
    bool small_only;
    bool ignores_error;      /* `finish` is called also if what the call waits for has failed */
    bool awaits_recheck;     /* waits for a read barrier, and begins then */
    bool too_large;          /* the answer is too large to be made at once */
    enum grpc_status status; /* the answer's status; the message in `out` is valid only with GRPC_OK */
    const char *text;        /* the error's text; static, or in `problem` */
    struct buffer problem;
};

/* An answer of this size is sent at once, even if enough answers wait for the client. */
#define ETCD_SMALL_BYTES_MAX 4096u
/* The limits for an answer that is made at once. A single larger value is allowed. */
#define ETCD_INLINE_BYTES_MAX (1024u * 1024)
#define ETCD_INLINE_KEYS_MAX 4096u
#define ETCD_INLINE_WORK_MAX (ETCD_INLINE_KEYS_MAX * WORK_KEY_VISIT)

/*
 * Begins a call. Returns API_DONE if the status, the text and the answer are ready, or else what the call waits for.
 * Returns API_STREAM if method->large has to answer this message (see etcd_stream_open). `message` is borrowed until
 * the function returns.
 */
enum api_wait etcd_begin(struct api *api, struct etcd_call *call, const struct etcd_method *method,
                         struct bytes message, struct buffer *out);
/* Continues a call that waited. Returns the same values as etcd_begin; with API_STREAM, call->message is the message to
   answer. If the host refused the call's command, the command is freed. */
enum api_wait etcd_finish(struct etcd_call *call, const struct kv_result *result, struct buffer *out);
void etcd_call_free(struct etcd_call *call);
size_t etcd_call_memory_bytes(const struct etcd_call *call);

/* ---- for the files that implement methods ---- */

/* Returns the header for an answer from this node's current state. */
struct etcd_header etcd_header_now(const struct api *api);
/* Returns the header for a result of this revision. */
struct etcd_header etcd_header_at(const struct api *api, store_revision revision);
/* Append such a header to the response. The other fields follow by protobuf_pack, from a struct without a header:
   concatenated messages are read as one. */
void etcd_append_header_now(struct etcd_call *call);
void etcd_append_header_at(struct etcd_call *call, store_revision revision);
/* Returns true if a serializable read needs no read barrier. It needs one for a revision that this member hasn't reached,
   which the client may have from another member. A diverged member needs one, too, and refuses it. */
bool etcd_may_read_locally(const struct api *api, store_revision revision);
enum api_wait etcd_fail(struct etcd_call *call, enum etcd_error error);
enum api_wait etcd_fail_with(struct etcd_call *call, enum grpc_status status, const char *text);
/* Fails a call with an error that etcd finds only when it applies the command. If an alarm refuses such commands, the
   call fails with the alarm's error instead. */
enum api_wait etcd_fail_at_apply(struct etcd_call *call, enum command_kind kind, enum etcd_error error);
/* Returns ERR_OK if the caller may use the method, or else an error from kv/users.h. */
enum error etcd_check_caller(const struct api *api, const struct etcd_method *method, const struct caller *caller);
/* Returns true if the caller lacks the permission for the method, as far as this member knows. The member may have missed
   a change of the users, so the caller is judged again after a read barrier. */
bool etcd_needs_auth_recheck(const struct api *api, const struct etcd_method *method, const struct caller *caller);
/* Returns true if this member is a learner. */
bool etcd_is_learner(const struct api *api);
/* Returns true if this member is a learner that wasn't told to serve clients. It refuses most methods, as in etcd. */
bool etcd_rejects_as_learner(const struct api *api);
/* Unpacks the message into the arena. Returns false if the call failed. */
bool etcd_unpack(struct etcd_call *call, struct bytes message, void **out);
/* For methods that only wait for a read barrier, and then answer in `finish`. call->message has the request. */
enum api_wait etcd_begin_read(struct etcd_call *call);
/* For methods whose answer only has a header, with the revision of the result. */
void etcd_finish_with_header(struct etcd_call *call, const struct kv_result *result);
/* Copies call->received to call->message, for `finish`. */
void etcd_keep_message(struct etcd_call *call);

/* ---- the services; the table of each is at the end of its file ---- */

struct etcd_service {
    const struct etcd_method *methods;
    size_t count;
};
extern const struct etcd_service etcd_kv_service;
extern const struct etcd_service etcd_watch_service;
extern const struct etcd_service etcd_lease_service;
extern const struct etcd_service etcd_cluster_service;
extern const struct etcd_service etcd_maintenance_service;
extern const struct etcd_service etcd_auth_service;
extern const struct etcd_service etcd_lock_service; /* has the services Lock and Election */
extern const struct etcd_service etcd_health_service;

/* Sets the types of a method's messages in its row of the table. */
#define ETCD_MESSAGES(package, name)                                                                                   \
    .request = &package##__##name##_request__descriptor, .response = &package##__##name##_response__descriptor
/* Sets a method's names and the types of its messages: ETCD_METHOD(etcdserverpb, "KV/Put", "kv/put", put). */
#define ETCD_METHOD(package, rpc, json, name)                                                                          \
    .path = "/" #package "." rpc, .json_path = ETCD_JSON_ROOT json, ETCD_MESSAGES(package, name)

#endif
