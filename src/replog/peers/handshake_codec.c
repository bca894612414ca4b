#include "replog/peers/handshake_codec.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/types.h"
#include "proto/peer.pb-c.h"

_Static_assert(CONFIGURATION_BYTES_MAX + 16 <= PEER_PROTOBUF_BYTES_MAX, "the largest message fits into a frame");

uint64_t peer_hello_cluster_id(const struct peer_hello *hello)
{
    return hello->cluster_state == PEER_IN_CLUSTER ? hello->cluster.id : 0;
}

uint32_t peer_hello_fork_id(const struct peer_hello *hello)
{
    return hello->cluster_state == PEER_IN_CLUSTER ? hello->cluster.fork_id : 0;
}

uint64_t peer_hello_nonce(const struct peer_hello *hello)
{
    if (hello->cluster_state == PEER_JOINING) return 0;
    return hello->cluster_state == PEER_IN_CLUSTER ? hello->cluster.nonce : hello->bootstrap.nonce;
}

/* ---- encoding ---- */

static ProtobufCBinaryData handshake_binary(const void *data, size_t size)
{
    return (ProtobufCBinaryData){.len = size, .data = (uint8_t *)data};
}

static ProtobufCBinaryData binary_of_text(const char *text)
{
    return handshake_binary(text, strlen(text));
}

static void append_handshake_frame(Coracle__Peer__Handshake *handshake, struct buffer *out)
{
    size_t size = coracle__peer__handshake__get_packed_size(handshake);
    uint8_t *packed = mem_alloc(size);
    coracle__peer__handshake__pack(handshake, packed);
    peer_handshake_frame_append(bytes_of(packed, size), out);
    mem_free(packed);
}

/* Appends a Handshake frame whose protobuf oneof is set to `message`. KIND and `field` are the name of the oneof's
   alternative, in upper and in lower case. */
#define APPEND_HANDSHAKE(KIND, field, message, out)                                                                    \
    do {                                                                                                               \
        Coracle__Peer__Handshake handshake = CORACLE__PEER__HANDSHAKE__INIT;                                           \
        handshake.kind_case = CORACLE__PEER__HANDSHAKE__KIND_##KIND;                                                   \
        handshake.field = (message);                                                                                   \
        append_handshake_frame(&handshake, out);                                                                       \
    } while (0)

static Coracle__Peer__Url *pack_url(const struct member_url *from, Coracle__Peer__Url *to)
{
    coracle__peer__url__init(to);
    to->host = binary_of_text(from->host);
    to->port = from->port;
    to->https = from->https;
    return to;
}

static Coracle__Peer__Proof *pack_proof(const struct proof *from, Coracle__Peer__Proof *to)
{
    if (public_key_is_none(&from->key)) return NULL;
    coracle__peer__proof__init(to);
    to->key = handshake_binary(from->key.bytes, KEY_BYTES);
    to->signature = handshake_binary(from->signature, KEY_SIGNATURE_BYTES);
    return to;
}

static void encode_authenticate(const struct peer_authenticate *from, struct buffer *out)
{
    Coracle__Peer__Authenticate to = CORACLE__PEER__AUTHENTICATE__INIT;
    Coracle__Peer__Proof member_key, cluster_secret, join_token;
    to.version_min = from->version_min;
    to.version_max = from->version_max;
    to.is_empty = from->is_empty;
    to.callee_name_hash = from->callee_name_hash;
    to.is_former_member = from->is_former_member;
    to.member_key = pack_proof(&from->proofs[PROOF_OF_MEMBER_KEY], &member_key);
    to.cluster_secret = pack_proof(&from->proofs[PROOF_OF_CLUSTER_SECRET], &cluster_secret);
    to.join_token = pack_proof(&from->proofs[PROOF_OF_JOIN_TOKEN], &join_token);
    ProtobufCBinaryData vouchers[VOUCHERS_MAX];
    to.vouchers = vouchers;
    to.n_vouchers = from->vouchers.count;
    for (size_t i = 0; i < to.n_vouchers; i++)
        vouchers[i] = handshake_binary(from->vouchers.items[i].der, from->vouchers.items[i].size);
    APPEND_HANDSHAKE(AUTHENTICATE, authenticate, &to, out);
}

static void encode_hello(const struct peer_hello *from, struct buffer *out)
{
    Coracle__Peer__Hello to = CORACLE__PEER__HELLO__INIT;
    Coracle__Peer__Url peer_url, client_urls[MEMBER_URLS_MAX], *client_url_list[MEMBER_URLS_MAX];
    to.member = from->member;
    to.node_id = binary_of_text(from->node_id);
    to.incarnation = from->incarnation;
    to.version = binary_of_text(from->version);
    to.peer_url = pack_url(&from->peer_url, &peer_url);
    to.listed_index = from->listed_index;
    to.client_urls = client_url_list;
    to.n_client_urls = from->client_urls.count;
    for (size_t i = 0; i < to.n_client_urls; i++) {
        client_url_list[i] = pack_url(&from->client_urls.items[i], &client_urls[i]);
    }

    Coracle__Peer__Bootstrapping bootstrapping = CORACLE__PEER__BOOTSTRAPPING__INIT;
    Coracle__Peer__Joining joining = CORACLE__PEER__JOINING__INIT;
    Coracle__Peer__InCluster in_cluster = CORACLE__PEER__IN_CLUSTER__INIT;
    switch (from->cluster_state) {
    case PEER_BOOTSTRAPPING:
        bootstrapping.nonce = from->bootstrap.nonce;
        bootstrapping.cluster_token = from->bootstrap.cluster_token;
        bootstrapping.settings_hash = from->bootstrap.settings_hash;
        to.cluster_state_case = CORACLE__PEER__HELLO__CLUSTER_STATE_BOOTSTRAPPING;
        to.bootstrapping = &bootstrapping;
        break;
    case PEER_JOINING:
        joining.role = from->join_role;
        to.cluster_state_case = CORACLE__PEER__HELLO__CLUSTER_STATE_JOINING;
        to.joining = &joining;
        break;
    case PEER_IN_CLUSTER:
        in_cluster.nonce = from->cluster.nonce;
        in_cluster.cluster_token = from->cluster.cluster_token;
        in_cluster.cluster_id = from->cluster.id;
        in_cluster.members_index = from->cluster.members_index;
        in_cluster.fork_id = from->cluster.fork_id;
        in_cluster.awaits_fork_id = from->cluster.awaits_fork_id;
        to.cluster_state_case = CORACLE__PEER__HELLO__CLUSTER_STATE_IN_CLUSTER;
        to.in_cluster = &in_cluster;
        break;
    }
    APPEND_HANDSHAKE(HELLO, hello, &to, out);
}

static void encode_peer_members(const struct configuration *from, struct buffer *out)
{
    struct buffer encoded = {0};
    configuration_append(from, &encoded);
    Coracle__Peer__Members to = CORACLE__PEER__MEMBERS__INIT;
    to.configuration = handshake_binary(encoded.data, encoded.size);
    APPEND_HANDSHAKE(MEMBERS, members, &to, out);
    buffer_free(&encoded);
}

static void encode_last_seen(const struct peer_last_seen *from, struct buffer *out)
{
    Coracle__Peer__LastSeen to = CORACLE__PEER__LAST_SEEN__INIT;
    to.term = from->term;
    to.known_incarnation = from->known.incarnation;
    to.known_term = from->known.term;
    to.known_last_term = from->known.last_term;
    to.known_last_index = from->known.last_index;
    to.compared = from->compared;
    APPEND_HANDSHAKE(LAST_SEEN, last_seen, &to, out);
}

static void encode_located(struct buffer *out)
{
    Coracle__Peer__Located to = CORACLE__PEER__LOCATED__INIT;
    APPEND_HANDSHAKE(LOCATED, located, &to, out);
}

static void encode_peer_status(const struct peer_status *from, struct buffer *out)
{
    Coracle__Peer__Status to = CORACLE__PEER__STATUS__INIT;
    to.report = handshake_binary(from->report, from->report_bytes);
    to.has_log = from->log.is_known;
    to.last_term = from->log.last_term;
    to.last_index = from->log.last_index;
    to.is_recovering = from->log.is_recovering;
    to.is_corrupt = from->log.is_corrupt;
    to.has_leader = from->log.has_leader;
    APPEND_HANDSHAKE(STATUS, status, &to, out);
}

static void encode_reject(const struct peer_reject *from, struct buffer *out)
{
    Coracle__Peer__Reject to = CORACLE__PEER__REJECT__INIT;
    to.reason = from->reason;
    to.removed_member = from->removed_member;
    to.members_index = from->members_index;
    to.fork_id = from->fork_id;
    Coracle__Peer__Url sender_url;
    if (from->sender_url.host[0] != 0) to.sender_url = pack_url(&from->sender_url, &sender_url);
    to.detail = binary_of_text(from->detail);
    APPEND_HANDSHAKE(REJECT, reject, &to, out);
}

void handshake_encode(const struct handshake_message *message, struct buffer *out)
{
    CHECK(message->kind < HANDSHAKE_UNKNOWN);
    if (message->kind == HANDSHAKE_AUTHENTICATE) encode_authenticate(&message->authenticate, out);
    if (message->kind == HANDSHAKE_HELLO) encode_hello(&message->hello, out);
    if (message->kind == HANDSHAKE_MEMBERS) encode_peer_members(&message->members, out);
    if (message->kind == HANDSHAKE_LAST_SEEN) encode_last_seen(&message->last_seen, out);
    if (message->kind == HANDSHAKE_LOCATED) encode_located(out);
    if (message->kind == HANDSHAKE_STATUS) encode_peer_status(&message->status, out);
    if (message->kind == HANDSHAKE_REJECT) encode_reject(&message->reject, out);
}

/* ---- decoding ---- */

/* Copies printable ASCII without spaces, and NUL-terminates it. Returns false for anything else. */
static bool decode_word(ProtobufCBinaryData from, char *out, size_t capacity)
{
    if (from.len >= capacity) return false;
    for (size_t i = 0; i < from.len; i++) {
        if (from.data[i] <= ' ' || from.data[i] > '~') return false;
        out[i] = (char)from.data[i];
    }
    out[from.len] = '\0';
    return true;
}

static bool decode_peer_url(const Coracle__Peer__Url *from, struct member_url *out)
{
    if (from == NULL || from->port > UINT16_MAX) return false;
    *out = (struct member_url){.https = from->https, .port = (uint16_t)from->port};
    return decode_word(from->host, out->host, sizeof out->host) && member_url_is_valid(out);
}

static bool decode_proof(const Coracle__Peer__Proof *from, struct proof *out)
{
    *out = (struct proof){0};
    if (from == NULL) return true;
    if (from->key.len != KEY_BYTES || from->signature.len != KEY_SIGNATURE_BYTES) return false;
    memcpy(out->key.bytes, from->key.data, KEY_BYTES);
    memcpy(out->signature, from->signature.data, KEY_SIGNATURE_BYTES);
    return !public_key_is_none(&out->key);
}

static bool decode_peer_vouchers(const Coracle__Peer__Authenticate *from, struct vouchers *out)
{
    if (from->n_vouchers > VOUCHERS_MAX) return false;
    *out = (struct vouchers){.count = (uint32_t)from->n_vouchers};
    for (size_t i = 0; i < from->n_vouchers; i++) {
        ProtobufCBinaryData der = from->vouchers[i];
        if (der.len == 0 || der.len > VOUCHER_BYTES_MAX) return false;
        out->items[i].size = (uint16_t)der.len;
        memcpy(out->items[i].der, der.data, der.len);
    }
    return true;
}

static bool decode_authenticate(const Coracle__Peer__Authenticate *from, struct peer_authenticate *out)
{
    out->version_min = from->version_min;
    out->version_max = from->version_max;
    out->is_empty = from->is_empty;
    out->callee_name_hash = from->callee_name_hash;
    out->is_former_member = from->is_former_member;
    return decode_peer_vouchers(from, &out->vouchers) &&
           decode_proof(from->member_key, &out->proofs[PROOF_OF_MEMBER_KEY]) &&
           decode_proof(from->cluster_secret, &out->proofs[PROOF_OF_CLUSTER_SECRET]) &&
           decode_proof(from->join_token, &out->proofs[PROOF_OF_JOIN_TOKEN]);
}

static bool decode_cluster_state(const Coracle__Peer__Hello *from, struct peer_hello *out)
{
    switch (from->cluster_state_case) {
    case CORACLE__PEER__HELLO__CLUSTER_STATE_BOOTSTRAPPING:
        out->cluster_state = PEER_BOOTSTRAPPING;
        out->bootstrap.nonce = from->bootstrapping->nonce;
        out->bootstrap.cluster_token = from->bootstrapping->cluster_token;
        out->bootstrap.settings_hash = from->bootstrapping->settings_hash;
        return true;
    case CORACLE__PEER__HELLO__CLUSTER_STATE_JOINING:
        if (from->joining->role > PEER_JOINS_AS_WITNESS) return false;
        out->cluster_state = PEER_JOINING;
        out->join_role = (enum peer_join_role)from->joining->role;
        return true;
    case CORACLE__PEER__HELLO__CLUSTER_STATE_IN_CLUSTER:
        out->cluster_state = PEER_IN_CLUSTER;
        out->cluster.nonce = from->in_cluster->nonce;
        out->cluster.cluster_token = from->in_cluster->cluster_token;
        out->cluster.id = from->in_cluster->cluster_id;
        out->cluster.members_index = from->in_cluster->members_index;
        out->cluster.fork_id = from->in_cluster->fork_id;
        out->cluster.awaits_fork_id = from->in_cluster->awaits_fork_id;
        return out->cluster.id != 0;
    default:
        return false;
    }
}

static bool decode_hello(const Coracle__Peer__Hello *from, struct peer_hello *out)
{
    *out = (struct peer_hello){
        .member = from->member, .incarnation = from->incarnation, .listed_index = from->listed_index};
    if (from->member == 0 || from->incarnation == 0 || from->n_client_urls > MEMBER_URLS_MAX) return false;
    if (!node_id_is_valid(bytes_of(from->node_id.data, from->node_id.len))) return false;
    memcpy(out->node_id, from->node_id.data, from->node_id.len);

    for (size_t i = 0; i < from->n_client_urls; i++) {
        if (!decode_peer_url(from->client_urls[i], &out->client_urls.items[out->client_urls.count++])) return false;
    }
    return decode_word(from->version, out->version, sizeof out->version) &&
           decode_peer_url(from->peer_url, &out->peer_url) && decode_cluster_state(from, out);
}

static bool decode_members(const Coracle__Peer__Members *from, struct configuration *out)
{
    struct reader reader = reader_of(bytes_of(from->configuration.data, from->configuration.len));
    if (!configuration_read(&reader, out) || reader_left(&reader) > 0) return false;
    for (uint32_t i = 0; i < out->count; i++) {
        if (out->items[i].peer_urls.count == 0) return false;
    }
    return out->count > 0;
}

static struct peer_last_seen decode_last_seen(const Coracle__Peer__LastSeen *from)
{
    return (struct peer_last_seen){.term = from->term,
                                   .known = {.incarnation = from->known_incarnation,
                                             .term = from->known_term,
                                             .last_term = from->known_last_term,
                                             .last_index = from->known_last_index},
                                   .compared = from->compared};
}

static bool decode_status(const Coracle__Peer__Status *from, struct peer_status *out)
{
    if (from->report.len > PEER_REPORT_BYTES_MAX) return false;
    out->log = (struct peer_log){.is_known = from->has_log,
                                 .last_term = from->last_term,
                                 .last_index = from->last_index,
                                 .is_recovering = from->is_recovering,
                                 .is_corrupt = from->is_corrupt,
                                 .has_leader = from->has_leader};
    out->report_bytes = (uint32_t)from->report.len;
    if (from->report.len > 0) memcpy(out->report, from->report.data, from->report.len);
    return true;
}

static bool decode_reject(const Coracle__Peer__Reject *from, struct peer_reject *out)
{
    if (from->reason == ERR_OK || from->reason >= ERROR_COUNT || from->detail.len >= sizeof out->detail) return false;
    *out = (struct peer_reject){.reason = (enum error)from->reason,
                                .removed_member = from->removed_member,
                                .members_index = from->members_index,
                                .fork_id = from->fork_id};
    if (from->sender_url != NULL && !decode_peer_url(from->sender_url, &out->sender_url)) return false;
    for (size_t i = 0; i < from->detail.len; i++) {
        uint8_t c = from->detail.data[i];
        /* Replace quotes and unprintable bytes, because this text will be logged inside double quotes. */
        out->detail[i] = c >= ' ' && c <= '~' && c != '"' ? (char)c : '?';
    }
    return true;
}

static bool decode_handshake(const Coracle__Peer__Handshake *from, struct handshake_message *out)
{
    switch (from->kind_case) {
    case CORACLE__PEER__HANDSHAKE__KIND_AUTHENTICATE:
        out->kind = HANDSHAKE_AUTHENTICATE;
        return decode_authenticate(from->authenticate, &out->authenticate);
    case CORACLE__PEER__HANDSHAKE__KIND_HELLO:
        out->kind = HANDSHAKE_HELLO;
        return decode_hello(from->hello, &out->hello);
    case CORACLE__PEER__HANDSHAKE__KIND_MEMBERS:
        out->kind = HANDSHAKE_MEMBERS;
        return decode_members(from->members, &out->members);
    case CORACLE__PEER__HANDSHAKE__KIND_LAST_SEEN:
        out->kind = HANDSHAKE_LAST_SEEN;
        out->last_seen = decode_last_seen(from->last_seen);
        return true;
    case CORACLE__PEER__HANDSHAKE__KIND_LOCATED:
        out->kind = HANDSHAKE_LOCATED;
        return true;
    case CORACLE__PEER__HANDSHAKE__KIND_STATUS:
        out->kind = HANDSHAKE_STATUS;
        return decode_status(from->status, &out->status);
    case CORACLE__PEER__HANDSHAKE__KIND_REJECT:
        out->kind = HANDSHAKE_REJECT;
        return decode_reject(from->reject, &out->reject);
    default:
        out->kind = HANDSHAKE_UNKNOWN;
        return true;
    }
}

static void *handshake_unpack_alloc(void *context, size_t size)
{
    (void)context;
    return mem_alloc(size);
}

static void handshake_unpack_free(void *context, void *memory)
{
    (void)context;
    mem_free(memory);
}

enum error handshake_decode(const struct peer_frame *frame, struct handshake_message *out)
{
    if (frame->kind != PEER_FRAME_HANDSHAKE) return ERR_BAD_FRAME;
    ProtobufCAllocator allocator = {.alloc = handshake_unpack_alloc, .free = handshake_unpack_free};
    Coracle__Peer__Handshake *handshake =
        coracle__peer__handshake__unpack(&allocator, frame->message.size, frame->message.data);
    if (handshake == NULL) return ERR_BAD_FRAME;

    bool is_valid = decode_handshake(handshake, out);
    coracle__peer__handshake__free_unpacked(handshake, &allocator);
    return is_valid ? ERR_OK : ERR_BAD_FRAME;
}
