#include "replog/peers/peer_probe.h"

#include "base/mem.h"
#include "replog/peers/handshake_codec.h"
#include "replog/peers/peer_codec.h"

struct peer_probe {
    struct member_ports ports;
    const struct private_key *secret;
    const struct configured_member *node;

    enum peer_probe_result result;
    struct net_stream *stream; /* NULL once there is a result */
    time_ns deadline;
    struct proof_binding binding;
    bool is_authenticated; /* the node has proved that it has the secret */
    struct buffer in;
};

static void probe_finish(struct peer_probe *probe, enum peer_probe_result result)
{
    if (probe->stream != NULL) net_abort(probe->ports.net, probe->stream);
    probe->stream = NULL;
    probe->result = result;
}

static struct proof probe_sign(const struct peer_probe *probe, const struct private_key *key,
                               enum proof_purpose purpose)
{
    struct key_pair pair = {.private = *key, .public = probe->ports.keys->public_of(key)};
    return proof_sign(probe->ports.keys, &pair, purpose, &probe->binding);
}

static void probe_on_connected(void *user)
{
    struct peer_probe *probe = user;
    probe->deadline = loop_now(probe->ports.loop) + PEER_PROBE_TIMEOUT;
    probe->binding.signer_is_client = true;
    if (!net_exporter(probe->ports.net, probe->stream, probe->binding.exporter)) {
        probe_finish(probe, PEER_PROBE_FAILED);
        return;
    }

    struct private_key throwaway;
    loop_entropy(probe->ports.loop, &throwaway, sizeof throwaway);
    struct handshake_message message = {
        .kind = HANDSHAKE_AUTHENTICATE,
        .authenticate = {.version_min = PEER_PROTOCOL_VERSION, .version_max = PEER_PROTOCOL_VERSION}};
    message.authenticate.proofs[PROOF_OF_MEMBER_KEY] = probe_sign(probe, &throwaway, PROOF_OF_MEMBER_KEY);
    message.authenticate.proofs[PROOF_OF_CLUSTER_SECRET] = probe_sign(probe, probe->secret, PROOF_OF_CLUSTER_SECRET);

    struct buffer out = {0};
    handshake_encode(&message, &out);
    struct bytes part = buffer_bytes(&out);
    net_write(probe->ports.net, probe->stream, &part, 1);
    buffer_free(&out);
}

static bool proves_secret(const struct peer_probe *probe, const struct peer_authenticate *message)
{
    const struct proof *proof = &message->proofs[PROOF_OF_CLUSTER_SECRET];
    struct public_key expected = probe->ports.keys->public_of(probe->secret);
    struct proof_binding binding = probe->binding;
    binding.signer_is_client = false;
    return public_key_equal(&proof->key, &expected) &&
           proof_verify(probe->ports.keys, proof, PROOF_OF_CLUSTER_SECRET, &binding);
}

static enum peer_probe_result probe_receive_frame(struct peer_probe *probe, const struct peer_frame *frame)
{
    struct handshake_message message;
    if (frame->kind != PEER_FRAME_HANDSHAKE || handshake_decode(frame, &message) != ERR_OK) return PEER_PROBE_FAILED;
    if (!probe->is_authenticated) {
        probe->is_authenticated = message.kind == HANDSHAKE_AUTHENTICATE && proves_secret(probe, &message.authenticate);
        return probe->is_authenticated ? PEER_PROBE_PENDING : PEER_PROBE_FAILED;
    }

    /* A stale DNS record may lead to another node of the same cluster. */
    if (message.kind != HANDSHAKE_HELLO || strcmp(message.hello.node_id, probe->node->node_id) != 0)
        return PEER_PROBE_FAILED;
    return message.hello.cluster_state == PEER_IN_CLUSTER ? PEER_PROBE_IN_CLUSTER : PEER_PROBE_EMPTY;
}

static void probe_on_received(void *user, struct bytes bytes)
{
    struct peer_probe *probe = user;
    enum peer_probe_result result = PEER_PROBE_PENDING;
    buffer_append(&probe->in, bytes.data, bytes.size);
    while (result == PEER_PROBE_PENDING && probe->in.size > 0) {
        struct peer_frame frame;
        size_t frame_bytes = 0;
        enum error error = peer_frame_next(buffer_bytes(&probe->in), &frame, &frame_bytes);
        if (frame_bytes > PEER_FRAME_HEADER_BYTES + PEER_PROTOBUF_BYTES_MAX) error = ERR_BAD_FRAME;
        if (error == ERR_NOT_READY) break;
        result = error == ERR_OK ? probe_receive_frame(probe, &frame) : PEER_PROBE_FAILED;
        if (error == ERR_OK) buffer_consume(&probe->in, frame_bytes);
    }
    if (result != PEER_PROBE_PENDING) probe_finish(probe, result);
}

static void probe_on_closed(void *user, enum net_close_reason reason)
{
    struct peer_probe *probe = user;
    probe->stream = NULL;
    probe->result = reason == NET_NO_ADDRESS           ? PEER_PROBE_NO_ADDRESS
                    : reason == NET_CONNECTION_REFUSED ? PEER_PROBE_NOT_LISTENING
                                                       : PEER_PROBE_FAILED;
}

struct peer_probe *peer_probe_start(const struct member_ports *ports, const struct private_key *secret,
                                    const struct configured_member *node)
{
    static const struct net_stream_handler handler = {
        .connected = probe_on_connected, .received = probe_on_received, .closed = probe_on_closed};
    struct peer_probe *probe = mem_alloc(sizeof *probe);
    *probe = (struct peer_probe){.ports = *ports, .secret = secret, .node = node, .deadline = TIME_NS_NEVER};
    const struct member_url *url = &node->peer_urls.items[0];
    probe->stream = net_connect(ports->net, url->host, url->port, &handler, probe);
    return probe;
}

enum peer_probe_result peer_probe_poll(struct peer_probe *probe)
{
    if (probe->result == PEER_PROBE_PENDING && loop_now(probe->ports.loop) >= probe->deadline)
        probe_finish(probe, PEER_PROBE_FAILED);
    return probe->result;
}

void peer_probe_free(struct peer_probe *probe)
{
    if (probe == NULL) return;
    if (probe->stream != NULL) net_abort(probe->ports.net, probe->stream);
    buffer_free(&probe->in);
    mem_free(probe);
}
