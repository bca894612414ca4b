#include "test/sim/clients/sim_caller.h"

#include <stdio.h>
#include <string.h>

/* ---- a call ---- */

static void sim_caller_call_message(void *user, struct bytes message)
{
    buffer_append(&((struct sim_call *)user)->message, message.data, message.size);
}

static void sim_caller_call_closed(void *user, const struct client_outcome *outcome)
{
    struct sim_call *call = user;
    const ProtobufCMessage *response = NULL;
    if (outcome->error == ERR_OK) {
        arena_reset(&call->arena);
        response = client_unpack(client_method_row(call->method)->response, buffer_bytes(&call->message), &call->arena);
    }
    call->done(call->user, response, outcome);
}

static const struct client_handler call_handler = {.message = sim_caller_call_message,
                                                   .closed = sim_caller_call_closed};

void sim_call_send(struct sim_call *call, struct client *client, enum client_method method,
                   const ProtobufCMessage *request, time_ns timeout, sim_call_done *done, void *user)
{
    const struct client_method_row *row = client_method_row(method);
    call->method = method;
    call->done = done;
    call->user = user;
    const struct client_request options = {
        .path = row->path,
        .handler = &call_handler,
        .user = call,
        .timeout = timeout,
        .idempotent = (row->traits & CALL_IDEMPOTENT) != 0,
        .has_leader = (row->traits & CALL_NEEDS_LEADER) != 0 && call->go == NULL,
    };
    buffer_clear(&call->message);
    protobuf_pack(request, &call->message);
    if (call->go != NULL) {
        sim_go_call_open(call->go, &options, buffer_bytes(&call->message));
    } else {
        struct client_call *opened = client_open(client, &options);
        client_send(opened, buffer_bytes(&call->message));
        client_end(opened);
    }
    buffer_clear(&call->message);
}

void sim_call_free(struct sim_call *call)
{
    buffer_free(&call->message);
    arena_free(&call->arena);
}

/* ---- a process ---- */

static void plan_due(struct sim_event *event)
{
    struct sim_caller *caller = CONTAINER_OF(event, struct sim_caller, plan);
    caller->due(caller);
}

static void sim_caller_timer(void *user)
{
    (void)user; /* iteration_end does the work */
}

static void sim_caller_iteration_end(void *user)
{
    struct sim_caller *caller = user;
    struct sim_go_client *go = caller->call.go;
    if (caller->poll != NULL) {
        loop_set_timer(&caller->loop.loop, caller->poll(caller));
    } else {
        loop_set_timer(&caller->loop.loop, go != NULL ? sim_go_client_process(go) : client_process(caller->client));
    }
}

static const struct loop_handler loop_handler = {.timer = sim_caller_timer, .iteration_end = sim_caller_iteration_end};

void sim_caller_init(struct sim_caller *caller, struct sim_world *world, struct sim_net *network, unsigned process,
                     const struct client_endpoint *endpoints, uint32_t endpoint_count,
                     void (*due)(struct sim_caller *caller))
{
    char name[32];
    snprintf(name, sizeof name, "client-%u", process - SIM_NODES_MAX + 1);
    *caller = (struct sim_caller){.world = world, .process = process, .due = due};
    caller->net = sim_net_host(network, process, name);
    sim_loop_init(&caller->loop, world, process);
    sim_world_random(world, "caller", process, &caller->random);
    caller->plan = (struct sim_event){.run = plan_due, .kind = SIM_EVENT_CLIENT, .process = (uint16_t)process};
    uint32_t first = (uint32_t)random_below(&caller->random, endpoint_count);
    caller->client = client_new(caller->net, &caller->loop.loop, endpoints, endpoint_count, first);
    loop_attach(&caller->loop.loop, &loop_handler, caller);
}

void sim_caller_free(struct sim_caller *caller)
{
    sim_world_cancel(caller->world, &caller->plan);
    sim_loop_detach(&caller->loop);
    client_free(caller->client);
    sim_call_free(&caller->call);
}

void sim_caller_schedule(struct sim_caller *caller, time_ns in)
{
    sim_world_schedule(caller->world, &caller->plan, caller->world->now + in);
}
