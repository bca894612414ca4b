#include "test/sim/ports/sim_net.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "test/sim/ports/sim_packets.h"

#define FIRST_FREE_PORT 40000u
/* The SYN retransmission interval, and the maximum connect timeout. */
#define SYN_RETRY_NS (1 * TIME_NS_PER_S)
#define CONNECT_NS_MAX (NET_CONNECT_MS * TIME_NS_PER_MS)
/* The maximum retransmission delay after a link heals. */
#define RESEND_NS_MAX (300 * TIME_NS_PER_MS)
/* One in SPIKE_ONE_IN deliveries takes up to SPIKE_NS_MAX. */
#define SPIKE_ONE_IN 200u
#define SPIKE_NS_MAX (20 * TIME_NS_PER_MS)
#define NS_PER_KB 8000 /* a gigabit link */
#define LOOKUP_TIMEOUT_NS (10 * TIME_NS_PER_S)

enum pipe_end { END_NONE, END_ORDERLY, END_RESET };

/* One direction of a connection: the bytes in flight to the stream that owns the pipe. */
struct pipe {
    struct sim_event event; /* the next arrival */
    struct sim_packets packets;
    time_ns last_sent;
    enum pipe_end end; /* after all bytes (orderly), or at end_at (reset) */
    time_ns end_at;
    bool stalled;        /* waits until a link opens or the power returns */
    struct sim_box *box; /* only on streams to the peer port, when it is first needed; otherwise NULL */
    struct sim_event box_event;
};

/* One end of a connection. */
struct net_stream {
    struct sim_connection *connection;
    uint16_t host;
    const struct net_stream_handler *handler;
    void *user;
    bool gone;   /* its owner closed it, or was notified that it is closed */
    bool zombie; /* its process has exited, but a handle may be left */
    bool connected;
    bool paused;
    struct pipe in;
    struct sim_event drained;
};

struct sim_connection {
    struct net_stream ends[2]; /* ends[0] is the connecting side */
    struct sim_net *network;
    uint64_t id; /* unique in the network */
    struct sim_event syn, established;
    time_ns begun_at, timeout_at;
    struct net_lookup lookup;
    time_ns looked_up_at;
    uint16_t port;
    bool accepted;
    bool rejected;
    bool orphan;    /* one end's host lost power, and the other end hasn't noticed */
    bool half_open; /* nothing passes any more */
    bool retired;
    LIST_ENTRY(sim_connection) in_network;
};

struct net_listener {
    struct sim_host *host;
    uint16_t port;
    const struct net_listener_handler *handler;
    void *user;
    bool zombie;
    LIST_ENTRY(net_listener) in_host;
};

static struct sim_host *host_of(struct net *net)
{
    return CONTAINER_OF(net, struct sim_host, net);
}

static unsigned side_of(const struct net_stream *stream)
{
    return stream == &stream->connection->ends[1];
}

static struct net_stream *other_of(struct net_stream *stream)
{
    return &stream->connection->ends[!side_of(stream)];
}

static bool passes(struct sim_net *network, unsigned from, unsigned to)
{
    return !network->links[from][to].blocked && network->hosts[to].has_power;
}

static time_ns latency(struct sim_net *network, unsigned from, unsigned to)
{
    struct sim_link *link = &network->links[from][to];
    time_ns result = link->latency + (time_ns)random_below(&network->random, (uint64_t)network->jitter + 1);
    if (random_below(&network->random, SPIKE_ONE_IN) == 0) {
        result += (time_ns)random_below(&network->random, (uint64_t)SPIKE_NS_MAX);
    }
    if (link->clogged_until > network->world->now) result += link->clog_latency;
    return result;
}

static bool is_peer_port(const struct sim_net *network, uint16_t port)
{
    return network->peer_port != 0 && port == network->peer_port;
}

/* ---- impaired links ---- */

static struct sim_impairment impairment_at(const struct net_stream *end)
{
    const struct sim_net *network = end->connection->network;
    const struct sim_impairment *impairment = &network->hosts[end->host].impairment;
    bool applies = impairment->includes_clients || is_peer_port(network, end->connection->port);
    return applies ? *impairment : (struct sim_impairment){0};
}

/* Returns the time that impairments add to the delivery of `size` bytes. The worse end counts. */
static time_ns impaired_latency(struct net_stream *from, struct net_stream *to, size_t size)
{
    struct sim_net *network = to->connection->network;
    struct sim_impairment out = impairment_at(from), in = impairment_at(to);
    time_ns now = network->world->now;
    time_ns sending = sim_impairment_take_bandwidth(&out, size, now, &network->hosts[from->host].sends_until);
    time_ns receiving = sim_impairment_take_bandwidth(&in, size, now, &network->hosts[to->host].receives_until);
    time_ns resending =
        sim_impairment_draw_losses(&network->random, MAX(out.loss_per_mille, in.loss_per_mille),
                                   from->host < SIM_NODES_MAX, to->in.packets.segment_count, now - to->in.last_sent);
    to->in.last_sent = now;
    return MAX(out.delay, in.delay) + MAX(sending, receiving) + resending;
}

/* ---- pipes ---- */

/* Schedules the next arrival at `to`. */
static void pipe_schedule(struct net_stream *to)
{
    struct pipe *pipe = &to->in;
    struct sim_world *world = to->connection->network->world;
    if (to->gone || to->zombie || to->paused || !to->connected || to->handler == NULL) return;
    time_ns at;
    if (pipe->end == END_RESET) {
        at = pipe->end_at;
    } else if (pipe->packets.segment_count > 0) {
        at = sim_packets_next_arrival(&pipe->packets);
    } else if (pipe->end == END_ORDERLY && sim_packets_queued(&pipe->packets) == 0) {
        at = pipe->end_at;
    } else {
        return;
    }
    pipe->stalled = false;
    if (sim_event_scheduled(&pipe->event) && pipe->event.at <= at) return;
    sim_world_schedule(world, &pipe->event, at);
}

static void connection_retire(struct sim_connection *connection)
{
    if (connection->retired) return;
    for (unsigned side = 0; side < 2; side++) {
        struct net_stream *end = &connection->ends[side];
        if (!end->gone || end->zombie) return;
    }
    if (sim_event_scheduled(&connection->syn)) return; /* the SYN is still in flight */
    struct sim_net *network = connection->network;
    connection->retired = true;
    sim_world_cancel(network->world, &connection->established);
    for (unsigned side = 0; side < 2; side++) {
        sim_world_cancel(network->world, &connection->ends[side].in.event);
        sim_world_cancel(network->world, &connection->ends[side].in.box_event);
        sim_world_cancel(network->world, &connection->ends[side].drained);
    }
    LIST_REMOVE(connection, in_network);
    LIST_INSERT_HEAD(&network->retired, connection, in_network);
}

/* Frees the closed connections. Must not be called from within a callback. */
static void free_retired_connections(struct sim_net *network)
{
    struct sim_connection *connection;
    while ((connection = LIST_FIRST(&network->retired)) != NULL) {
        LIST_REMOVE(connection, in_network);
        for (unsigned side = 0; side < 2; side++) {
            sim_packets_free(&connection->ends[side].in.packets);
            sim_box_free(connection->ends[side].in.box);
        }
        mem_free(connection);
    }
}

/* Transmits as many queued bytes as the window allows. */
static void pipe_transmit(struct net_stream *to)
{
    struct pipe *pipe = &to->in;
    struct net_stream *from = other_of(to);
    struct sim_net *network = to->connection->network;
    size_t queued = sim_packets_queued(&pipe->packets);
    struct sim_impairment out = impairment_at(from), in = impairment_at(to);
    size_t window = out.bytes_per_second + in.bytes_per_second > 0 ? SIM_NARROW_WINDOW_BYTES : SIM_NET_WINDOW_BYTES;
    if (queued == 0 || pipe->packets.in_flight >= window || !from->connected) return;
    if (queued > SIM_SMALL_PACKET_BYTES_MAX && (out.loses_large_packets || in.loses_large_packets)) return;

    size_t part = MIN(window - pipe->packets.in_flight, queued);
    time_ns at = network->world->now + latency(network, from->host, to->host);
    at += impaired_latency(from, to, part);
    if (at < pipe->packets.last_arrival) at = pipe->packets.last_arrival;
    at += (time_ns)(part * NS_PER_KB / 1024);
    sim_packets_send(&pipe->packets, at, part);
    pipe_schedule(to);
}

static void schedule_drained(struct net_stream *from)
{
    if (from->gone || from->zombie) return;
    sim_world_schedule(from->connection->network->world, &from->drained, from->connection->network->world->now);
}

/* Sends a reset to `to`. Bytes in flight are always lost if `lose` is set, otherwise at random. */
static void pipe_reset(struct net_stream *to, bool lose)
{
    if (to->gone || to->in.end == END_RESET) return;
    struct sim_net *network = to->connection->network;
    struct net_stream *from = other_of(to);
    struct pipe *pipe = &to->in;
    pipe->end = END_RESET;
    pipe->end_at = network->world->now + latency(network, from->host, to->host);
    if (lose || random_chance(&network->random, 500)) {
        sim_packets_clear(&pipe->packets);
    } else if (pipe->end_at < pipe->packets.last_arrival) {
        pipe->end_at = pipe->packets.last_arrival;
    }
    network->counters.resets++;
    pipe_schedule(to);
}

static void notify_closed(struct net_stream *stream, enum net_close_reason reason)
{
    stream->gone = true;
    sim_world_cancel(stream->connection->network->world, &stream->drained);
    if (stream->handler != NULL && stream->handler->closed != NULL) stream->handler->closed(stream->user, reason);
}

static void receive_event(struct sim_event *event)
{
    struct net_stream *to = CONTAINER_OF(event, struct net_stream, in.event);
    struct sim_connection *connection = to->connection;
    struct sim_net *network = connection->network;
    struct net_stream *from = other_of(to);
    struct pipe *pipe = &to->in;
    time_ns now = network->world->now;
    free_retired_connections(network);
    if (to->gone || to->zombie || to->paused || connection->half_open) return;
    if (!passes(network, from->host, to->host)) {
        pipe->stalled = true;
        return;
    }
    if (pipe->end == END_RESET && pipe->end_at <= now) {
        notify_closed(to, NET_RESET);
        connection_retire(connection);
        return;
    }
    struct bytes arrived = sim_packets_arrived(&pipe->packets, now);
    if (arrived.size > 0) {
        size_t part = arrived.size;
        if (random_chance(&network->random, network->split_per_mille)) {
            part = (size_t)random_between(&network->random, 1, arrived.size);
        }
        const struct sim_host *host = &network->hosts[to->host];
        bool slow = host->slow_until > now;
        if (slow && part > host->slow_bytes) part = host->slow_bytes;
        struct bytes bytes = bytes_of(arrived.data, part);
        sim_world_fold_bytes(network->world, bytes.data, bytes.size);
        network->counters.chunks++;
        network->counters.bytes += part;
        to->handler->received(to->user, bytes);
        if (to->gone) {
            connection_retire(connection);
            return;
        }
        sim_packets_consume(&pipe->packets, part, now, slow, host->slow_gap, &network->random);
        if (sim_packets_queued(&pipe->packets) > 0) {
            pipe_transmit(to);
            if (sim_packets_queued(&pipe->packets) == 0) schedule_drained(from);
        }
        if (pipe->end == END_ORDERLY && pipe->end_at < pipe->packets.last_arrival)
            pipe->end_at = pipe->packets.last_arrival;
    } else if (pipe->end == END_ORDERLY && pipe->packets.segment_count == 0 && pipe->end_at <= now) {
        notify_closed(to, NET_CLOSED_BY_PEER);
        connection_retire(connection);
        return;
    }
    pipe_schedule(to);
}

static void drained_event(struct sim_event *event)
{
    struct net_stream *stream = CONTAINER_OF(event, struct net_stream, drained);
    free_retired_connections(stream->connection->network);
    if (stream->gone || stream->zombie || sim_packets_queued(&other_of(stream)->in.packets) > 0) return;
    if (stream->handler != NULL && stream->handler->drained != NULL) stream->handler->drained(stream->user);
}

/* ---- connecting ---- */

static void fail_connect(struct sim_connection *connection, time_ns at)
{
    connection->rejected = true;
    connection->network->counters.rejected++;
    sim_world_schedule(connection->network->world, &connection->established, at);
}

static void syn_event(struct sim_event *event)
{
    struct sim_connection *connection = CONTAINER_OF(event, struct sim_connection, syn);
    struct sim_net *network = connection->network;
    struct sim_world *world = network->world;
    struct net_stream *client = &connection->ends[0], *server = &connection->ends[1];
    free_retired_connections(network);
    if (client->gone) { /* the client closed the stream before the SYN arrived */
        connection_retire(connection);
        return;
    }
    bool hangs = network->links[client->host][server->host].hangs_until > world->now;
    if (hangs) {
        sim_world_schedule(world, &connection->syn, world->now + SYN_RETRY_NS);
        return;
    }
    if (!passes(network, client->host, server->host) || !passes(network, server->host, client->host)) {
        if (world->now >= connection->timeout_at) {
            fail_connect(connection, world->now);
        } else {
            sim_world_schedule(world, &connection->syn, world->now + SYN_RETRY_NS);
        }
        return;
    }
    time_ns back = world->now + latency(network, server->host, client->host);
    struct net_listener *listener;
    LIST_FOREACH (listener, &network->hosts[server->host].listeners, in_host) {
        if (listener->port == connection->port && !listener->zombie) break;
    }
    bool has_moved =
        is_peer_port(network, connection->port) && network->hosts[server->host].moved_at > connection->begun_at;
    if (listener == NULL || has_moved) {
        fail_connect(connection, back);
        return;
    }
    connection->accepted = true;
    network->counters.connections++;
    server->gone = false;
    server->connected = true;
    sim_world_schedule(world, &connection->established, back);
    listener->handler->accepted(listener->user, server, network->hosts[client->host].name);
    CHECK(server->gone || server->handler != NULL); /* the port requires that it was attached or closed */
    if (server->gone) connection_retire(connection);
}

static void established_event(struct sim_event *event)
{
    struct sim_connection *connection = CONTAINER_OF(event, struct sim_connection, established);
    struct sim_net *network = connection->network;
    struct net_stream *client = &connection->ends[0];
    free_retired_connections(network);
    if (client->gone || client->zombie) return;
    if (connection->rejected) {
        notify_closed(client, connection->lookup.state > NET_LOOKUP_FOUND ? NET_NO_ADDRESS : NET_CONNECT_FAILED);
        connection_retire(connection);
        return;
    }
    if (!passes(network, connection->ends[1].host, client->host)) {
        sim_world_schedule(network->world, &connection->established, network->world->now + SYN_RETRY_NS);
        return;
    }
    client->connected = true;
    if (client->handler->connected != NULL) client->handler->connected(client->user);
    if (client->gone) return;
    struct net_stream *server = &connection->ends[1];
    if (sim_packets_queued(&server->in.packets) > 0) {
        pipe_transmit(server);
        if (sim_packets_queued(&server->in.packets) == 0) schedule_drained(client);
    }
    pipe_schedule(client);
}

static bool has_address(const struct sim_host *host, const char *name, uint16_t port)
{
    return host->present && strcmp(is_peer_port(host->network, port) ? host->peer_name : host->name, name) == 0;
}

/* Returns the host that the connection is for, or SIM_HOSTS_MAX. A host's own `name` serves as its IP address. */
static unsigned look_up(struct sim_connection *connection, enum sim_resolver resolver, const char *name,
                        const char *address)
{
    struct sim_net *network = connection->network;
    connection->looked_up_at = network->world->now;
    unsigned target = 0;
    for (; target < SIM_HOSTS_MAX; target++) {
        const struct sim_host *host = &network->hosts[target];
        if (address != NULL ? strcmp(host->name, address) == 0 : has_address(host, name, connection->port)) break;
    }
    if (address != NULL || connection->port != network->named_port) return target;

    struct net_lookup *lookup = &connection->lookup;
    if (resolver == SIM_DNS_HANGS || resolver == SIM_DNS_SLOW) {
        connection->looked_up_at += LOOKUP_TIMEOUT_NS;
        network->lookups_end_at = connection->looked_up_at;
    }
    if (resolver != SIM_DNS_WORKS && resolver != SIM_DNS_SLOW) {
        lookup->state = resolver == SIM_DNS_DENIES ? NET_LOOKUP_NO_RECORD : NET_LOOKUP_FAILED;
        return SIM_HOSTS_MAX;
    }
    /* A name that its host has given up keeps a record, which leads nowhere. */
    lookup->state = NET_LOOKUP_FOUND;
    if (target < SIM_HOSTS_MAX) text_format(lookup->address, sizeof lookup->address, "%s", network->hosts[target].name);
    return target;
}

static struct net_lookup operation_lookup(const struct net_stream *stream)
{
    const struct sim_connection *connection = stream->connection;
    bool is_pending = connection->network->world->now < connection->looked_up_at;
    struct net_lookup lookup = is_pending ? (struct net_lookup){.state = NET_LOOKUP_PENDING} : connection->lookup;
    lookup.failure = lookup.state > NET_LOOKUP_FOUND ? NET_NO_ADDRESS : NET_CONNECT_FAILED;
    return lookup;
}

static struct net_stream *operation_connect(struct net *net, const char *name, const char *address, uint16_t port,
                                            const struct net_stream_handler *handler, void *user)
{
    struct sim_host *host = host_of(net);
    struct sim_net *network = host->network;
    struct sim_connection *connection = mem_alloc_zero(sizeof *connection);
    connection->network = network;
    connection->id = ++network->last_connection_id;
    connection->port = port;
    LIST_INSERT_HEAD(&network->connections, connection, in_network);
    unsigned target = look_up(connection, host->resolver, name, address);
    bool unknown = target == SIM_HOSTS_MAX;
    if (unknown) target = host->number;
    if (!unknown && network->route != NULL && is_peer_port(network, port))
        target = network->route(network->route_user, host->number, target);
    unsigned numbers[2] = {host->number, target};
    for (unsigned side = 0; side < 2; side++) {
        struct net_stream *end = &connection->ends[side];
        end->connection = connection;
        end->host = (uint16_t)numbers[side];
        end->in.event =
            (struct sim_event){.run = receive_event, .kind = SIM_EVENT_RECEIVE, .process = (uint16_t)numbers[side]};
        end->drained =
            (struct sim_event){.run = drained_event, .kind = SIM_EVENT_DRAINED, .process = (uint16_t)numbers[side]};
    }
    connection->syn = (struct sim_event){.run = syn_event, .kind = SIM_EVENT_CONNECT, .process = (uint16_t)target};
    connection->established =
        (struct sim_event){.run = established_event, .kind = SIM_EVENT_CONNECTED, .process = (uint16_t)host->number};
    connection->ends[0].handler = handler;
    connection->ends[0].user = user;
    connection->ends[1].gone = true; /* until it is accepted */
    time_ns now = connection->looked_up_at;
    time_ns there = latency(network, host->number, target);
    connection->begun_at = network->world->now;
    connection->timeout_at =
        now + (time_ns)random_between(&network->random, (uint64_t)CONNECT_NS_MAX / 4, (uint64_t)CONNECT_NS_MAX);
    if (unknown) {
        fail_connect(connection, now + there);
    } else {
        sim_world_schedule(network->world, &connection->syn, now + there);
    }
    return &connection->ends[0];
}

/* ---- the other operations ---- */

static enum error operation_listen(struct net *net, const char *name, uint16_t port,
                                   const struct net_listener_handler *handler, void *user, struct net_listener **out)
{
    struct sim_host *host = host_of(net);
    *out = NULL;
    if (port == 0) port = host->next_port++;
    struct net_listener *listener;
    LIST_FOREACH (listener, &host->listeners, in_host) {
        if (listener->port == port && !listener->zombie) {
            snprintf(net->error_text, sizeof net->error_text, "listen %s:%u: Address already in use", name, port);
            return ERR_ADDRESS_IN_USE;
        }
    }
    listener = mem_alloc_zero(sizeof *listener);
    listener->host = host;
    listener->port = port;
    listener->handler = handler;
    listener->user = user;
    LIST_INSERT_HEAD(&host->listeners, listener, in_host);
    *out = listener;
    return ERR_OK;
}

static uint16_t operation_listener_port(struct net_listener *listener)
{
    return listener->port;
}

static void operation_stop_listening(struct net_listener *listener)
{
    LIST_REMOVE(listener, in_host);
    mem_free(listener);
}

static void operation_attach(struct net_stream *stream, const struct net_stream_handler *handler, void *user)
{
    stream->handler = handler;
    stream->user = user;
    pipe_schedule(stream);
}

/* Sets *out to the rules of the middle box between the two ends. Returns false if no rule is active. */
static bool box_rules(struct sim_net *network, const struct net_stream *from, const struct net_stream *to,
                      struct sim_box_rules *out)
{
    const struct sim_link *link = &network->links[from->host][to->host];
    const struct sim_host *host = &network->hosts[from->host];
    *out = link->box_until > network->world->now ? link->box : (struct sim_box_rules){0};
    out->version_min = host->version_min;
    out->version_max = host->version_max;
    return link->box_until > network->world->now || host->version_max != 0;
}

static void box_event(struct sim_event *event)
{
    struct net_stream *to = CONTAINER_OF(event, struct net_stream, in.box_event);
    struct pipe *pipe = &to->in;
    struct sim_world *world = to->connection->network->world;
    if (to->gone || to->zombie || pipe->end != END_NONE) return;
    size_t before = pipe->packets.bytes.size;
    sim_box_release(pipe->box, world->now, false, &pipe->packets.bytes);
    if (pipe->packets.bytes.size > before) pipe_transmit(to);
    time_ns next = sim_box_deadline(pipe->box);
    if (next != TIME_NS_NEVER) sim_world_schedule(world, &pipe->box_event, next);
}

/* Passes bytes for `to` through the middle box. */
static void pass_box(struct net_stream *to, struct bytes bytes)
{
    struct sim_net *network = to->connection->network;
    struct pipe *pipe = &to->in;
    struct sim_box_rules rules;
    bool busy = box_rules(network, other_of(to), to, &rules);
    if (!busy && pipe->box == NULL) { /* the sender writes whole frames, so the box can start here */
        buffer_append(&pipe->packets.bytes, bytes.data, bytes.size);
        return;
    }
    if (pipe->box == NULL) {
        pipe->box = sim_box_new();
        pipe->box_event = (struct sim_event){.run = box_event, .kind = SIM_EVENT_OTHER, .process = SIM_NO_PROCESS};
    }
    sim_box_feed(pipe->box, &rules, &network->random, network->world->now, bytes, &pipe->packets.bytes,
                 &network->counters.box);
    time_ns next = sim_box_deadline(pipe->box);
    if (next != TIME_NS_NEVER) sim_world_schedule(network->world, &pipe->box_event, next);
}

static void sim_net_operation_write(struct net_stream *stream, const struct bytes *parts, size_t part_count)
{
    struct net_stream *to = other_of(stream);
    struct sim_connection *connection = stream->connection;
    struct sim_net *network = connection->network;
    if (stream->zombie) return;
    CHECK(!stream->gone);
    if (stream->in.end == END_RESET) { /* deliver the pending reset, even if the stream is paused */
        stream->paused = false;
        pipe_schedule(stream);
        return;
    }
    if (connection->orphan) {
        /* The bytes are lost. The other host responds with a reset once it has power again. */
        if (network->hosts[to->host].has_power) pipe_reset(stream, true);
        return;
    }
    bool waits_for_accept = side_of(stream) == 0 && !connection->accepted;
    if (to->gone && !waits_for_accept) {
        /* The other end is closed. Its kernel sends a reset, after the data that it has already sent. */
        if (stream->in.end == END_NONE) pipe_reset(stream, false);
        return;
    }
    size_t before = to->in.packets.bytes.size;
    for (size_t i = 0; i < part_count; i++) {
        if (is_peer_port(network, connection->port) && !waits_for_accept) {
            pass_box(to, parts[i]);
        } else {
            buffer_append(&to->in.packets.bytes, parts[i].data, parts[i].size);
        }
    }
    if (to->in.packets.bytes.size > before) pipe_transmit(to);
}

static size_t operation_queued_bytes(const struct net_stream *stream)
{
    return sim_packets_queued(&other_of((struct net_stream *)stream)->in.packets);
}

static void operation_pause(struct net_stream *stream, bool paused)
{
    if (stream->zombie || stream->gone) return;
    stream->paused = paused;
    if (paused) {
        sim_world_cancel(stream->connection->network->world, &stream->in.event);
    } else {
        pipe_schedule(stream);
    }
}

static void detach_stream(struct net_stream *stream)
{
    struct sim_net *network = stream->connection->network;
    stream->gone = true;
    stream->zombie = false;
    sim_world_cancel(network->world, &stream->in.event);
    sim_world_cancel(network->world, &stream->drained);
}

static void sim_net_operation_close(struct net_stream *stream)
{
    struct net_stream *to = other_of(stream);
    struct sim_connection *connection = stream->connection;
    struct sim_net *network = connection->network;
    bool was_zombie = stream->zombie;
    detach_stream(stream);
    if (!was_zombie && !to->gone && !to->zombie && to->in.end == END_NONE && !connection->orphan) {
        to->in.end = END_ORDERLY;
        to->in.end_at = network->world->now + latency(network, stream->host, to->host);
        if (to->in.end_at < to->in.packets.last_arrival) to->in.end_at = to->in.packets.last_arrival;
        pipe_schedule(to);
    }
    connection_retire(connection);
}

static void operation_abort(struct net_stream *stream)
{
    struct net_stream *to = other_of(stream);
    bool was_zombie = stream->zombie;
    detach_stream(stream);
    if (!was_zombie && !stream->connection->orphan) pipe_reset(to, false);
    connection_retire(stream->connection);
}

static bool operation_exporter(const struct net_stream *stream, uint8_t out[static NET_EXPORTER_BYTES])
{
    /* The ID is repeated, so that every part of the value differs between connections. */
    for (unsigned i = 0; i < NET_EXPORTER_BYTES; i++) out[i] = (uint8_t)(stream->connection->id >> (i % 8 * 8));
    return true;
}

static const struct net_operations operations = {
    .listen = operation_listen,
    .listener_port = operation_listener_port,
    .stop_listening = operation_stop_listening,
    .connect = operation_connect,
    .lookup = operation_lookup,
    .attach = operation_attach,
    .write = sim_net_operation_write,
    .queued_bytes = operation_queued_bytes,
    .pause = operation_pause,
    .close = sim_net_operation_close,
    .abort = operation_abort,
    .exporter = operation_exporter,
};

/* ---- the network itself ---- */

void sim_net_init(struct sim_net *network, struct sim_world *world)
{
    memset(network, 0, sizeof *network);
    network->world = world;
    sim_world_random(world, "net", 0, &network->random);
    network->jitter = (time_ns)random_between(&network->random, 20, 1000) * 1000;
    network->split_per_mille = (unsigned)random_below(&network->random, 300);
    for (unsigned from = 0; from < SIM_HOSTS_MAX; from++) {
        for (unsigned to = 0; to < SIM_HOSTS_MAX; to++) {
            network->links[from][to].latency = (time_ns)random_between(&network->random, 20, 400) * 1000;
        }
    }
}

void sim_net_free(struct sim_net *network)
{
    free_retired_connections(network);
    struct sim_connection *connection;
    while ((connection = LIST_FIRST(&network->connections)) != NULL) {
        sim_world_cancel(network->world, &connection->syn);
        for (unsigned side = 0; side < 2; side++) {
            connection->ends[side].gone = true;
            connection->ends[side].zombie = false;
        }
        connection_retire(connection);
    }
    free_retired_connections(network);
    for (unsigned host = 0; host < SIM_HOSTS_MAX; host++) {
        while (!LIST_EMPTY(&network->hosts[host].listeners)) {
            operation_stop_listening(LIST_FIRST(&network->hosts[host].listeners));
        }
    }
}

struct net *sim_net_host(struct sim_net *network, unsigned number, const char *name)
{
    CHECK(number < SIM_HOSTS_MAX);
    struct sim_host *host = &network->hosts[number];
    CHECK(!host->present);
    host->net.operations = &operations;
    host->network = network;
    host->number = number;
    snprintf(host->name, sizeof host->name, "%s", name);
    snprintf(host->peer_name, sizeof host->peer_name, "%s", name);
    host->present = true;
    host->has_power = true;
    host->next_port = FIRST_FREE_PORT;
    return &host->net;
}

/* Schedules the arrival of data that waited for links that are open again. */
static void resume_stalled_pipes(struct sim_net *network)
{
    time_ns now = network->world->now;
    struct sim_connection *connection;
    LIST_FOREACH (connection, &network->connections, in_network) {
        for (unsigned side = 0; side < 2; side++) {
            struct net_stream *to = &connection->ends[side];
            struct pipe *pipe = &to->in;
            if (!pipe->stalled || !passes(network, other_of(to)->host, to->host)) continue;
            time_ns at = now + (time_ns)random_below(&network->random, (uint64_t)RESEND_NS_MAX);
            sim_packets_delay(&pipe->packets, at);
            if (pipe->end != END_NONE && pipe->end_at < at) pipe->end_at = at;
            pipe_schedule(to);
        }
    }
}

void sim_net_move(struct sim_net *network, unsigned number, const char *peer_name)
{
    struct sim_host *host = &network->hosts[number];
    snprintf(host->peer_name, sizeof host->peer_name, "%s", peer_name);
    host->moved_at = network->world->now;
}

void sim_net_block(struct sim_net *network, unsigned from, unsigned to, bool blocked)
{
    network->links[from][to].blocked = blocked;
    if (!blocked) resume_stalled_pipes(network);
}

void sim_net_heal(struct sim_net *network)
{
    for (unsigned from = 0; from < SIM_HOSTS_MAX; from++) {
        for (unsigned to = 0; to < SIM_HOSTS_MAX; to++) {
            network->links[from][to].blocked = false;
            network->links[from][to].clogged_until = 0;
            network->links[from][to].hangs_until = 0;
            network->links[from][to].box_until = 0;
        }
        network->hosts[from].slow_until = 0;
        network->hosts[from].resolver = SIM_DNS_WORKS;
    }
    struct sim_connection *connection;
    LIST_FOREACH (connection, &network->connections, in_network) {
        for (unsigned side = 0; side < 2; side++) {
            struct net_stream *to = &connection->ends[side];
            struct pipe *pipe = &to->in;
            if (pipe->box == NULL || to->gone || to->zombie || pipe->end != END_NONE) continue;
            sim_box_release(pipe->box, network->world->now, true, &pipe->packets.bytes);
            pipe_transmit(to);
        }
    }
    resume_stalled_pipes(network);
}

void sim_net_clog(struct sim_net *network, unsigned from, unsigned to, time_ns extra, time_ns until)
{
    network->links[from][to].clog_latency = extra;
    network->links[from][to].clogged_until = until;
}

void sim_net_reset(struct sim_net *network, unsigned a, unsigned b)
{
    struct sim_connection *connection;
    LIST_FOREACH (connection, &network->connections, in_network) {
        struct net_stream *ends = connection->ends;
        bool between = (ends[0].host == a && ends[1].host == b) || (ends[0].host == b && ends[1].host == a);
        if (!between || !connection->accepted) continue;
        pipe_reset(&ends[0], true);
        pipe_reset(&ends[1], true);
    }
}

void sim_net_half_open(struct sim_net *network, unsigned a, unsigned b, unsigned per_mille)
{
    struct sim_connection *connection;
    LIST_FOREACH (connection, &network->connections, in_network) {
        struct net_stream *ends = connection->ends;
        bool between = (ends[0].host == a && ends[1].host == b) || (ends[0].host == b && ends[1].host == a);
        if (!between || !ends[0].connected || connection->half_open) continue;
        if (!random_chance(&network->random, per_mille)) continue;
        connection->half_open = true;
        network->counters.half_open++;
    }
}

void sim_net_hang(struct sim_net *network, unsigned from, unsigned to, time_ns until)
{
    network->links[from][to].hangs_until = until;
}

void sim_net_slow(struct sim_net *network, unsigned host, size_t bytes, time_ns gap, time_ns until)
{
    CHECK(bytes > 0);
    network->hosts[host].slow_bytes = bytes;
    network->hosts[host].slow_gap = gap;
    network->hosts[host].slow_until = until;
}

void sim_net_impair(struct sim_net *network, unsigned host, const struct sim_impairment *impairment)
{
    network->hosts[host].impairment = *impairment;
    struct sim_connection *connection;
    LIST_FOREACH (connection, &network->connections, in_network) {
        for (unsigned side = 0; side < 2; side++) {
            struct net_stream *to = &connection->ends[side];
            if (to->gone || sim_packets_queued(&to->in.packets) == 0) continue;
            pipe_transmit(to); /* large packets may pass again */
            if (sim_packets_queued(&to->in.packets) == 0) schedule_drained(other_of(to));
        }
    }
}

void sim_net_tamper(struct sim_net *network, unsigned from, unsigned to, const struct sim_box_rules *rules,
                    time_ns until)
{
    network->links[from][to].box = *rules;
    network->links[from][to].box_until = until;
}

void sim_net_inject(struct sim_net *network, unsigned from, unsigned to, struct bytes frames)
{
    struct sim_connection *connection;
    LIST_FOREACH (connection, &network->connections, in_network) {
        for (unsigned side = 0; side < 2 && is_peer_port(network, connection->port); side++) {
            struct net_stream *end = &connection->ends[side];
            if (end->host == from && other_of(end)->host == to && end->connected && !end->gone)
                sim_net_operation_write(end, &frames, 1);
        }
    }
}

void sim_net_host_down(struct sim_net *network, unsigned host, bool power_loss)
{
    struct sim_world *world = network->world;
    network->hosts[host].has_power = !power_loss;
    struct net_listener *listener;
    LIST_FOREACH (listener, &network->hosts[host].listeners, in_host) listener->zombie = true;
    for (struct sim_connection *connection = LIST_FIRST(&network->connections), *next; connection != NULL;
         connection = next) {
        next = LIST_NEXT(connection, in_network);
        for (unsigned side = 0; side < 2; side++) {
            struct net_stream *end = &connection->ends[side];
            struct net_stream *peer = other_of(end);
            if (end->host != host) continue;
            if (end->gone && !(side == 0 || connection->accepted)) continue; /* not accepted yet */
            /* Bytes that weren't handed to the network yet are lost, even if the process had closed the stream. */
            struct pipe *out = &peer->in;
            sim_packets_drop_queued(&out->packets);
            if (out->end == END_ORDERLY && out->end_at < out->packets.last_arrival)
                out->end_at = out->packets.last_arrival;
            if (!end->gone) {
                end->gone = true;
                end->zombie = true;
                sim_world_cancel(world, &end->in.event);
                sim_world_cancel(world, &end->drained);
                if (side == 0) sim_world_cancel(world, &connection->established);
                if (side == 0 && !connection->accepted) {
                    sim_world_cancel(world, &connection->syn);
                } else if (power_loss) {
                    connection->orphan = true;
                } else if (peer->in.end == END_NONE && random_chance(&network->random, 500)) {
                    out->end = END_ORDERLY;
                    out->end_at = world->now + latency(network, end->host, peer->host);
                    if (out->end_at < out->packets.last_arrival) out->end_at = out->packets.last_arrival;
                } else {
                    pipe_reset(peer, false);
                }
            }
            pipe_schedule(peer);
        }
    }
}

void sim_net_host_forget(struct sim_net *network, unsigned host)
{
    for (struct sim_connection *connection = LIST_FIRST(&network->connections), *next; connection != NULL;
         connection = next) {
        next = LIST_NEXT(connection, in_network);
        for (unsigned side = 0; side < 2; side++) {
            if (connection->ends[side].host == host) connection->ends[side].zombie = false;
        }
        connection_retire(connection);
    }
    while (!LIST_EMPTY(&network->hosts[host].listeners)) {
        operation_stop_listening(LIST_FIRST(&network->hosts[host].listeners));
    }
}

void sim_net_host_up(struct sim_net *network, unsigned host)
{
    bool had_power = network->hosts[host].has_power;
    network->hosts[host].has_power = true;
    if (had_power) return;
    /* A peer that sent data during the outage retransmits it and gets a reset, because the rebooted host doesn't know
       the stream. */
    struct sim_connection *connection;
    LIST_FOREACH (connection, &network->connections, in_network) {
        if (!connection->orphan) continue;
        for (unsigned side = 0; side < 2; side++) {
            struct net_stream *end = &connection->ends[side];
            if (other_of(end)->host == host && !end->gone && random_chance(&network->random, 700)) {
                pipe_reset(end, true);
            }
        }
    }
    resume_stalled_pipes(network);
}
