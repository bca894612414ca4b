/* harness_network.c - messages in transit, as bytes, and connections that break. */
#include "base/check.h"
#include "base/mem.h"
#include "harness_internal.h"

/* ---- messages ---- */

void harness_add(struct harness *harness, const struct harness_frame *frame)
{
    MEM_GROW(harness->network, harness->network_count, harness->network_capacity);
    harness->network[harness->network_count++] = *frame;
}

struct harness_frame harness_take(struct harness *harness, uint32_t position)
{
    CHECK(position < harness->network_count);
    struct harness_frame frame = harness->network[position];
    harness->network_count--;
    memmove(harness->network + position, harness->network + position + 1,
            (harness->network_count - position) * sizeof harness->network[0]);
    return frame;
}

static bool is_rejection(const struct peer_message *message)
{
    switch (message->type) {
    case PEER_PREVOTE_REPLY:
    case PEER_VOTE_REPLY:
        return message->vote_reply.denied;
    case PEER_APPEND_REPLY:
        return message->append_reply.rejected;
    case PEER_SNAPSHOT_REPLY:
        return message->snapshot_reply.rejected;
    case PEER_READ_REPLY:
        return message->read_reply.rejected;
    case PEER_FORWARD_REPLY:
        return message->forward_reply.rejected;
    case PEER_MACHINE_REPLY:
        return message->machine_reply.rejected;
    default:
        return false;
    }
}

void harness_send(struct harness *harness, struct harness_member *member, const struct peer_message *message)
{
    CHECK(message->from == member->id && message->to >= 1 && message->to <= harness->options.count);
    if ((message->type == PEER_PING || message->type == PEER_HEALTH) && !harness->options.compares_health) return;
    harness_check_message(harness, member, message);
    bool lost = !member->links[message->to] || member->cuts[message->to];
    harness_print_message(harness, "->", message, lost ? " (lost)" : "");
    if (lost) return;
    struct buffer bytes = {0};
    peer_message_encode(message, &bytes);
    struct harness_frame frame = {.from = message->from,
                                  .to = message->to,
                                  .type = message->type,
                                  .rejected = is_rejection(message),
                                  .size = bytes.size,
                                  .bytes = bytes.data};
    harness_add(harness, &frame);
}

void harness_receive(struct harness *harness, const struct peer_message *message)
{
    struct harness_member *member = harness_member(harness, message->to);
    if (member->replog == NULL) return;
    harness_print_message(harness, "<-", message, "");
    member->effects.snapshot_chunk = false;
    struct replog_event event = {.type = REPLOG_MESSAGE, .message = message};
    harness_step(harness, member->id, &event);
    if (message->type == PEER_SNAPSHOT && member->effects.snapshot_chunk)
        harness_receive_chunk(harness, member, message);
    if (message->type != PEER_SNAPSHOT_REPLY) return;
    struct replog_event sent = {
        REPLOG_RAFT, .raft = {RAFT_SNAPSHOT_SENT, .snapshot_sent = {.peer = message->from,
                                                                    .index = message->snapshot_reply.last_index,
                                                                    .rejected = message->snapshot_reply.rejected}}};
    harness_step(harness, member->id, &sent);
}

void harness_receive_wire(struct harness *harness, const Coracle__Peer__Message *wire, struct bytes trailer)
{
    uint8_t protobuf[PEER_PROTOBUF_BYTES_MAX];
    struct peer_frame frame = {.kind = PEER_FRAME_MESSAGE,
                               .message = bytes_of(protobuf, coracle__peer__message__pack(wire, protobuf)),
                               .trailer = trailer};
    struct peer_message message;
    CHECK(peer_message_decode(&frame, &message) == ERR_OK);
    harness_receive(harness, &message);
    peer_message_release(&message);
}

/* Decodes the frame. The message's data points into the frame. */
static void read_frame(const struct harness_frame *frame, struct peer_message *out)
{
    struct peer_frame parsed;
    size_t size = 0;
    CHECK(peer_frame_next(bytes_of(frame->bytes, frame->size), &parsed, &size) == ERR_OK && size == frame->size);
    CHECK(peer_message_decode(&parsed, out) == ERR_OK);
}

void harness_deliver(struct harness *harness, uint32_t position)
{
    struct harness_frame frame = harness_take(harness, position);
    struct peer_message message;
    read_frame(&frame, &message);
    if (message.type == PEER_PING)
        message.ping.sent_at -= harness->members[frame.from].ping_delay + harness->members[frame.to].ping_delay;
    harness_receive(harness, &message);
    peer_message_release(&message);
    mem_free(frame.bytes);
}

void harness_drop(struct harness *harness, uint32_t position)
{
    struct harness_frame frame = harness_take(harness, position);
    struct peer_message message;
    read_frame(&frame, &message);
    harness_print_message(harness, "->", &message, " (dropped)");
    peer_message_release(&message);
    mem_free(frame.bytes);
}

void harness_duplicate(struct harness *harness, uint32_t position)
{
    struct harness_frame copy = harness->network[position];
    copy.bytes = mem_alloc(copy.size);
    memcpy(copy.bytes, harness->network[position].bytes, copy.size);
    harness_add(harness, &copy);
}

uint32_t harness_find(const struct harness *harness, enum peer_message_type type, member_id from, member_id to)
{
    for (uint32_t i = 0; i < harness->network_count; i++) {
        const struct harness_frame *frame = &harness->network[i];
        if (frame->type == type && (from == 0 || frame->from == from) && (to == 0 || frame->to == to)) return i;
    }
    return harness->network_count;
}

uint32_t harness_drop_all(struct harness *harness, enum peer_message_type type, member_id from, member_id to)
{
    uint32_t dropped = 0;
    while (true) {
        uint32_t position = harness_find(harness, type, from, to);
        if (position == harness->network_count) return dropped;
        harness_drop(harness, position);
        dropped++;
    }
}

/* ---- connections ---- */

void harness_drop_between(struct harness *harness, member_id a, member_id b)
{
    for (uint32_t i = harness->network_count; i > 0; i--) {
        const struct harness_frame *frame = &harness->network[i - 1];
        bool between = (frame->from == a && frame->to == b) || (frame->from == b && frame->to == a);
        if (between) mem_free(harness_take(harness, i - 1).bytes);
    }
}

static void connect_side(struct harness *harness, struct harness_member *member, struct harness_member *peer)
{
    member->links[peer->id] = true;
    struct replog_event event = {
        REPLOG_RAFT,
        .raft = {RAFT_PEER_CONNECTED,
                 .connected = {.peer = peer->id, .incarnation = peer->incarnation, .term = peer->disk.term}},
        .peer_release = peer->config.release};
    harness_step(harness, member->id, &event);
}

void harness_lose_connection(struct harness *harness, member_id id, member_id peer, bool crashed)
{
    struct harness_member *member = harness_member(harness, id);
    if (member->replog == NULL || !member->links[peer]) return;
    member->links[peer] = false;
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_PEER_LOST, .lost = {.peer = peer, .crashed = crashed}}};
    harness_step(harness, id, &event);
}

void harness_connect(struct harness *harness, member_id a, member_id b)
{
    struct harness_member *first = harness_member(harness, a), *second = harness_member(harness, b);
    if (first->replog == NULL || second->replog == NULL || a == b) return;
    if (first->cuts[b] || second->cuts[a]) return; /* the handshake can't complete */
    harness_disconnect(harness, a, b);
    connect_side(harness, first, second);
    connect_side(harness, second, first);
}

void harness_disconnect(struct harness *harness, member_id a, member_id b)
{
    harness_drop_between(harness, a, b);
    harness_lose_connection(harness, a, b, false);
    harness_lose_connection(harness, b, a, false);
}

void harness_isolate(struct harness *harness, member_id id)
{
    for (member_id peer = 1; peer <= harness->options.count; peer++) {
        if (peer == id) continue;
        harness_drop_between(harness, id, peer);
        harness->members[id].cuts[peer] = true;
        harness->members[peer].cuts[id] = true;
    }
}

void harness_heal(struct harness *harness)
{
    for (member_id id = 1; id <= harness->options.count; id++) {
        memset(harness->members[id].cuts, 0, sizeof harness->members[id].cuts);
    }
    for (member_id a = 1; a <= harness->options.count; a++) {
        for (member_id b = a + 1; b <= harness->options.count; b++) harness_connect(harness, a, b);
    }
}
