/*
 * sim_kv_client.h - sends a simulated client's single-key requests and parses the responses, over REST (sim_rest.h) or
 * the etcd API (client/client.h, sim_go_client.h). The etcd API returns more details and supports conditional puts.
 *
 * One request is in flight at a time. Responses are expressed in the terms of the history (sim_history.h).
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_KV_CLIENT_H
#define CORACLE_SIM_CLIENTS_SIM_KV_CLIENT_H

#include "client/client.h"
#include "test/sim/checks/sim_history.h"
#include "test/sim/clients/sim_rest.h"

enum sim_client_kind { SIM_CLIENT_REST, SIM_CLIENT_CORACLE, SIM_CLIENT_GO };

struct sim_request {
    enum sim_operation_kind kind;
    struct bytes key, value; /* copied */
    /* Makes a put happen only if `expected` is the key's mod revision, or is 0 and the key doesn't exist. Otherwise the
       request reads the key. Only over the etcd interface. */
    bool conditional;
    store_revision expected;
    time_ns timeout;
};

struct sim_response {
    enum sim_operation_outcome outcome;
    bool condition_failed; /* the conditional put failed; the other fields describe a get */
    bool existed;          /* get, delete: the key existed */
    struct bytes value;    /* get: valid until the callback returns */
    store_revision revision, mod_revision, create_revision; /* as in struct sim_operation */
    int64_t version;
    int status; /* of HTTP or gRPC */
    enum error error;
    const struct client_endpoint *endpoint; /* the node that responded, or was tried last */
    const char *problem;                    /* why the response is invalid, or NULL */
};

/* The callback may send the next request, but must not free the client. */
typedef void sim_response_callback(void *user, const struct sim_response *response);

struct sim_kv_client;

/* `net` and `loop` are borrowed. The endpoints are copied; `first` is the index of the first one to try. */
struct sim_kv_client *sim_kv_client_new(struct net *net, struct loop *loop, const struct client_endpoint *endpoints,
                                        uint32_t endpoint_count, uint32_t first, enum sim_client_kind kind);
/* Sets the user for all requests. Both strings are copied. */
void sim_kv_client_set_user(struct sim_kv_client *kv_client, const char *name, const char *password);
/* A request in flight gets no callback. */
void sim_kv_client_free(struct sim_kv_client *kv_client);
void sim_kv_client_send(struct sim_kv_client *kv_client, const struct sim_request *request,
                        sim_response_callback *callback, void *user);
/* Sets the user agent of all later requests over REST. The text is borrowed. */
void sim_kv_client_set_user_agent(struct sim_kv_client *kv_client, const char *user_agent);
/* Sends any other request over REST, in JSON. */
void sim_kv_client_post(struct sim_kv_client *kv_client, const char *path, const char *body, time_ns timeout,
                        sim_rest_done *done, void *user);
/* Must be called at the end of each loop iteration. Does the work that is due, and returns the deadline for the next
   call. */
time_ns sim_kv_client_process(struct sim_kv_client *kv_client);

/* Maps an error to the operation's outcome. Returns false, with SIM_UNKNOWN, if no server should return this error. */
bool sim_outcome_of_error(enum error error, enum sim_operation_outcome *outcome);
/* Reads the number after `name` in a flat JSON object. Returns false if there is none. */
bool sim_read_json_number(struct bytes body, const char *name, int64_t *out);

#endif
