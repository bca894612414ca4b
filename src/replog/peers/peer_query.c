#include "replog/peers/peer_query.h"

#include "base/mem.h"
#include "base/timer.h"
#include "replog/peers/handshake_codec.h"
#include "replog/peers/peer_codec.h"

struct peer_query {
    struct member_ports ports;
    const struct private_key *secret;
    const struct configured_member *node;

    enum peer_query_result result;
    struct net_stream *stream; /* NULL once there is a result */
    struct timer timeout;
    struct proof_binding binding;
    bool is_authenticated; /* the node has proved that it has the secret */
    struct buffer in;
};

static void query_finish(struct peer_query *query, enum peer_query_result result)
{
    if (query->stream != NULL) net_abort(query->ports.net, query->stream);
    query->stream = NULL;
    query->result = result;
}

static struct proof query_sign(const struct peer_query *query, const struct private_key *key,
                               enum proof_purpose purpose)
{
    struct key_pair pair = {.private = *key, .public = query->ports.keys->public_of(key)};
    return proof_sign(query->ports.keys, &pair, purpose, &query->binding);
}

static void query_on_connected(void *user)
{
    struct peer_query *query = user;
    timer_set(&query->timeout, loop_now(query->ports.loop) + PEER_QUERY_TIMEOUT);
    query->binding.signer_is_client = true;
    if (!net_exporter(query->ports.net, query->stream, query->binding.exporter)) {
        query_finish(query, PEER_QUERY_FAILED);
        return;
    }

    struct private_key throwaway;
    loop_entropy(query->ports.loop, &throwaway, sizeof throwaway);
    struct handshake_message message = {
        .kind = HANDSHAKE_AUTHENTICATE,
        .authenticate = {.version_min = PEER_PROTOCOL_VERSION, .version_max = PEER_PROTOCOL_VERSION}};
    message.authenticate.proofs[PROOF_OF_MEMBER_KEY] = query_sign(query, &throwaway, PROOF_OF_MEMBER_KEY);
    message.authenticate.proofs[PROOF_OF_CLUSTER_SECRET] = query_sign(query, query->secret, PROOF_OF_CLUSTER_SECRET);

    struct buffer out = {0};
    handshake_encode(&message, &out);
    struct bytes part = buffer_bytes(&out);
    net_write(query->ports.net, query->stream, &part, 1);
    buffer_free(&out);
}

static bool proves_secret(const struct peer_query *query, const struct peer_authenticate *message)
{
    const struct proof *proof = &message->proofs[PROOF_OF_CLUSTER_SECRET];
    struct public_key expected = query->ports.keys->public_of(query->secret);
    struct proof_binding binding = query->binding;
    binding.signer_is_client = false;
    return public_key_equal(&proof->key, &expected) &&
           proof_verify(query->ports.keys, proof, PROOF_OF_CLUSTER_SECRET, &binding);
}

static enum peer_query_result query_receive_frame(struct peer_query *query, const struct peer_frame *frame)
{
    struct handshake_message message;
    if (frame->kind != PEER_FRAME_HANDSHAKE || handshake_decode(frame, &message) != ERR_OK) return PEER_QUERY_FAILED;
    if (!query->is_authenticated) {
        query->is_authenticated = message.kind == HANDSHAKE_AUTHENTICATE && proves_secret(query, &message.authenticate);
        return query->is_authenticated ? PEER_QUERY_PENDING : PEER_QUERY_FAILED;
    }

    /* A stale DNS record may lead to another node of the same cluster. */
    if (message.kind != HANDSHAKE_HELLO || strcmp(message.hello.node_id, query->node->node_id) != 0)
        return PEER_QUERY_FAILED;
    return message.hello.cluster_state == PEER_IN_CLUSTER ? PEER_QUERY_IN_CLUSTER : PEER_QUERY_EMPTY;
}

static void query_on_received(void *user, struct bytes bytes)
{
    struct peer_query *query = user;
    enum peer_query_result result = PEER_QUERY_PENDING;
    buffer_append(&query->in, bytes.data, bytes.size);
    while (result == PEER_QUERY_PENDING && query->in.size > 0) {
        struct peer_frame frame;
        size_t frame_bytes = 0;
        enum error error = peer_frame_next(buffer_bytes(&query->in), &frame, &frame_bytes);
        if (frame_bytes > PEER_FRAME_HEADER_BYTES + PEER_PROTOBUF_BYTES_MAX) error = ERR_BAD_FRAME;
        if (error == ERR_NOT_READY) break;
        result = error == ERR_OK ? query_receive_frame(query, &frame) : PEER_QUERY_FAILED;
        if (error == ERR_OK) buffer_consume(&query->in, frame_bytes);
    }
    if (result != PEER_QUERY_PENDING) query_finish(query, result);
}

static void query_on_closed(void *user, enum net_close_reason reason)
{
    struct peer_query *query = user;
    query->stream = NULL;
    query->result = reason == NET_NO_ADDRESS           ? PEER_QUERY_NO_ADDRESS
                    : reason == NET_CONNECTION_REFUSED ? PEER_QUERY_NOT_LISTENING
                                                       : PEER_QUERY_FAILED;
}

struct peer_query *peer_query_start(const struct member_ports *ports, const struct private_key *secret,
                                    const struct configured_member *node)
{
    static const struct net_stream_handler handler = {
        .connected = query_on_connected, .received = query_on_received, .closed = query_on_closed};
    struct peer_query *query = mem_alloc(sizeof *query);
    *query = (struct peer_query){.ports = *ports, .secret = secret, .node = node};
    const struct member_url *url = &node->peer_urls.items[0];
    query->stream = net_connect(ports->net, url->host, url->port, &handler, query);
    return query;
}

enum peer_query_result peer_query_poll(struct peer_query *query)
{
    if (query->result == PEER_QUERY_PENDING && timer_has_expired(query->timeout, loop_now(query->ports.loop)))
        query_finish(query, PEER_QUERY_FAILED);
    return query->result;
}

void peer_query_free(struct peer_query *query)
{
    if (query == NULL) return;
    if (query->stream != NULL) net_abort(query->ports.net, query->stream);
    buffer_free(&query->in);
    mem_free(query);
}
