#include "test/sim/faults/sim_attacker.h"

#include <stdio.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/probe.h"
#include "base/release.h"
#include "proto/peer.pb-c.h"
#include "replog/join/membership.h"
#include "replog/peers/peers.h"
#include "test/sim/ports/sim_keys.h"

#define NAME "attacker"
#define MESSAGES_MAX 6u
#define FLOOD_PER_MILLE 5u
/* No run reaches this term by elections. */
#define FORGED_TERM_MIN 1000000u

struct sim_attack {
    struct sim_attacker *attacker;
    struct net_stream *stream;
    unsigned victim; /* the node at the other end */
    bool is_client;
    bool is_silent;
    bool was_at_address; /* the victim saw `key` at a member's address */
    struct private_key key;
    bool relays; /* `relayed` is sent first, unchanged */
    struct peer_authenticate relayed;
    struct buffer in;
    LIST_ENTRY(sim_attack) in_attacker;
};

static bool chance(struct sim_attacker *attacker, unsigned per_mille)
{
    return random_chance(&attacker->random, per_mille);
}

static uint64_t below(struct sim_attacker *attacker, uint64_t limit)
{
    return random_below(&attacker->random, limit);
}

static void fill(struct sim_attacker *attacker, uint8_t *bytes, size_t size)
{
    for (size_t i = 0; i < size; i++) bytes[i] = (uint8_t)random_u64(&attacker->random);
}

/* ---- cases in which an address is a valid credential ---- */

/* Returns true if the victim can learn the new policy from a voter that it knows, at an address that the attacker
   hasn't intercepted. Otherwise it may have queried all voters without result
   (replog/join/startup_verification.h). */
static bool has_informed_voter(const struct sim_attacker *attacker, unsigned victim, const struct configuration *known)
{
    for (unsigned i = 0; i < attacker->cluster->node_count; i++) {
        struct replog_status other;
        if (i == victim || (attacker->intercepted[victim] >> i & 1) || attacker->cluster->nodes[i].corrupt) continue;
        if (!sim_cluster_status(attacker->cluster, i, &other) || !configuration_is_voter(known, other.self)) continue;
        const struct configured_member *own = configuration_find(other.members, other.self);
        bool has_same_key = own != NULL && public_key_equal(&own->key, &configuration_find(known, other.self)->key);
        if (has_same_key && other.members->policy == ADMISSION_CREDENTIALS) return true;
    }
    return false;
}

/* Returns true if the node missed the change to CREDENTIALS while it was down, and must still be in startup
   verification. */
static bool is_stale(const struct sim_attacker *attacker, unsigned number, const struct configuration *known)
{
    const struct sim_node *node = &attacker->cluster->nodes[number];
    return known->policy == ADMISSION_ADDRESSES && node->started_under_credentials && !node->has_had_leader &&
           has_informed_voter(attacker, number, known);
}

static bool has_keyless_entry(const struct configuration *members)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (public_key_is_none(&members->items[i].key)) return true;
    }
    return false;
}

/* Returns true if the node must reject an unknown key, at whichever address it finds it. */
static bool must_distrust_addresses(const struct sim_attacker *attacker, unsigned number)
{
    const struct sim_cluster *cluster = attacker->cluster;
    const struct sim_node *node = &cluster->nodes[number];
    struct replog_status status;
    if (node->state != SIM_NODE_UP) return false;
    if (!sim_cluster_status(cluster, number, &status)) return node->has_secret || node->has_token;
    if (has_keyless_entry(replog_members(server_replog(node->server)))) return false;
    return status.members->policy == ADMISSION_CREDENTIALS || is_stale(attacker, number, status.members);
}

/* ---- forged messages ---- */

/* Each draw has its own statement, because the order within one statement depends on the compiler. */

static uint64_t forge_number(struct sim_attacker *attacker, uint64_t plausible)
{
    const uint64_t any = random_u64(&attacker->random);
    const uint64_t choices[] = {plausible, plausible, plausible, plausible + 1, plausible + 1000, 0, UINT64_MAX, any};
    return choices[below(attacker, ARRAY_COUNT(choices))];
}

static const struct configuration *known_members(const struct sim_attacker *attacker)
{
    const struct configuration *committed = sim_cluster_members(attacker->cluster);
    return committed != NULL ? committed : &attacker->cluster->config.member.members;
}

static const struct configured_member *any_member(struct sim_attacker *attacker)
{
    const struct configuration *members = known_members(attacker);
    return &members->items[below(attacker, members->count)];
}

static struct member_url own_url(void)
{
    return member_urls_of(NAME, SIM_RPC_PORT).items[0];
}

static struct proof prove_own_key(const struct sim_attack *attack, enum proof_purpose purpose)
{
    struct key_pair pair = {.private = attack->key, .public = sim_keys.public_of(&attack->key)};
    struct proof_binding binding = {.signer_is_client = attack->is_client};
    CHECK(net_exporter(attack->attacker->net, attack->stream, binding.exporter));
    return proof_sign(&sim_keys, &pair, purpose, &binding);
}

/* Returns a valid proof of an unknown key, a replayed proof, a trusted key with a wrong signature, or no proof. */
static struct proof forge_proof(struct sim_attack *attack, enum proof_purpose purpose)
{
    struct sim_attacker *attacker = attack->attacker;
    struct proof proof = prove_own_key(attack, purpose);
    if (chance(attacker, purpose == PROOF_OF_MEMBER_KEY ? 700 : 200)) return proof;
    if (chance(attacker, purpose == PROOF_OF_MEMBER_KEY ? 100 : 700)) return (struct proof){0};
    if (chance(attacker, 500)) {
        const struct peer_authenticate *recorded = &attacker->recorded[below(attacker, SIM_ATTACKER_RECORDED_MAX)];
        return recorded->proofs[chance(attacker, 700) ? purpose : below(attacker, PROOF_PURPOSE_COUNT)];
    }
    proof.key = purpose == PROOF_OF_CLUSTER_SECRET ? known_members(attacker)->secret_key : any_member(attacker)->key;
    if (chance(attacker, 500)) memset(proof.signature, 0, sizeof proof.signature);
    return proof;
}

static void forge_authenticate(struct sim_attack *attack, struct peer_authenticate *out)
{
    out->version_min = out->version_max = PEER_PROTOCOL_VERSION;
    if (chance(attack->attacker, 100)) {
        out->version_min = (uint32_t)forge_number(attack->attacker, PEER_PROTOCOL_VERSION);
        out->version_max = (uint32_t)forge_number(attack->attacker, PEER_PROTOCOL_VERSION);
    }
    for (enum proof_purpose purpose = 0; purpose < PROOF_PURPOSE_COUNT; purpose++)
        out->proofs[purpose] = forge_proof(attack, purpose);
}

static void forge_hello(struct sim_attacker *attacker, const struct replog_status *victim, struct peer_hello *out)
{
    const struct configured_member *member = any_member(attacker);
    out->member = forge_number(attacker, member->id);
    snprintf(out->node_id, sizeof out->node_id, "%s", chance(attacker, 700) ? member->node_id : NAME);
    out->incarnation = forge_number(attacker, UINT64_C(1) << 60);
    snprintf(out->version, sizeof out->version, "%s", chance(attacker, 700) ? version_string() : "99.0.0");
    out->peer_url = chance(attacker, 500) ? member->peer_urls.items[0] : own_url();
    out->client_urls = member->client_urls;

    out->cluster_state = (enum peer_cluster_state)below(attacker, PEER_IN_CLUSTER + 1);
    if (out->cluster_state == PEER_JOINING) {
        out->join_role = (enum peer_join_role)below(attacker, PEER_JOINS_AS_WITNESS + 1);
    } else if (out->cluster_state == PEER_BOOTSTRAPPING) {
        out->bootstrap.nonce = forge_number(attacker, 1);
        out->bootstrap.cluster_token = forge_number(attacker, 0);
        out->bootstrap.settings_hash = forge_number(attacker, 0);
    } else {
        out->cluster.nonce = forge_number(attacker, 1);
        out->cluster.cluster_token = forge_number(attacker, 0);
        out->cluster.id = forge_number(attacker, victim->cluster_id);
        out->cluster.members_index = forge_number(attacker, known_members(attacker)->index);
    }
}

/* Writes a configuration that looks newer, has the attacker in it, and may lack a member. */
static void forge_members(struct sim_attack *attack, struct configuration *out)
{
    struct sim_attacker *attacker = attack->attacker;
    *out = *known_members(attacker);
    out->index = forge_number(attacker, out->index + 1);
    out->policy = (enum admission_policy)below(attacker, ADMISSION_CREDENTIALS + 1);
    if (chance(attacker, 500)) out->secret_key = sim_keys.public_of(&attack->key);
    if (chance(attacker, 500) || out->count == MEMBERS_MAX) configuration_remove(out, any_member(attacker)->id);

    struct configured_member *added = &out->items[out->count++];
    *added = (struct configured_member){.key = sim_keys.public_of(&attack->key),
                                        .peer_urls = member_urls_of(NAME, SIM_RPC_PORT)};
    configured_member_set_name(added, NAME);
}

static void forge_handshake(struct sim_attack *attack, enum handshake_kind kind, const struct replog_status *victim,
                            struct buffer *out)
{
    struct sim_attacker *attacker = attack->attacker;
    struct handshake_message message;
    memset(&message, 0, sizeof message);
    message.kind = kind;
    switch (kind) {
    case HANDSHAKE_AUTHENTICATE:
        forge_authenticate(attack, &message.authenticate);
        break;
    case HANDSHAKE_HELLO:
        forge_hello(attacker, victim, &message.hello);
        handshake_encode(&message, out); /* without a Located, the victim would read no further */
        message = (struct handshake_message){.kind = HANDSHAKE_LOCATED};
        break;
    case HANDSHAKE_MEMBERS:
        forge_members(attack, &message.members);
        break;
    case HANDSHAKE_LAST_SEEN:
        message.last_seen.term = forge_number(attacker, FORGED_TERM_MIN);
        message.last_seen.known.incarnation = forge_number(attacker, UINT64_C(1) << 60);
        message.last_seen.known.term = forge_number(attacker, victim->raft.term);
        message.last_seen.known.last_term = forge_number(attacker, victim->raft.last_term);
        message.last_seen.known.last_index = forge_number(attacker, victim->raft.last_index);
        message.last_seen.compared = forge_number(attacker, 0);
        break;
    case HANDSHAKE_LOCATED:
        break;
    case HANDSHAKE_STATUS:
        message.status.report_bytes = (uint32_t)below(attacker, PEER_REPORT_BYTES_MAX + 1);
        fill(attacker, message.status.report, message.status.report_bytes);
        break;
    case HANDSHAKE_REJECT:
    case HANDSHAKE_UNKNOWN:
        message.kind = HANDSHAKE_REJECT;
        message.reject.reason = chance(attacker, 600) ? ERR_REMOVED : (enum error)below(attacker, ERROR_COUNT);
        message.reject.removed_member = forge_number(attacker, victim->self);
        message.reject.members_index = forge_number(attacker, victim->raft.last_index);
        snprintf(message.reject.detail, sizeof message.reject.detail, "%s", chance(attacker, 900) ? NAME : "\x1b[2J");
        break;
    }
    handshake_encode(&message, out);
}

/* peer_message_encode would leave out the fields that the message's type doesn't have. */
static void append_forged_frame(const Coracle__Peer__Message *message, struct bytes trailer, struct buffer *out)
{
    uint8_t protobuf[PEER_PROTOBUF_BYTES_MAX];
    size_t protobuf_bytes = coracle__peer__message__pack(message, protobuf), start = out->size;
    buffer_append_u32(out, (uint32_t)(protobuf_bytes + trailer.size));
    buffer_append_u32(out, 0); /* the checksum of all that follows */
    buffer_append_u32(out, (uint32_t)protobuf_bytes);
    buffer_append_u32(out, PEER_FRAME_MESSAGE);
    buffer_append(out, protobuf, protobuf_bytes);
    buffer_append(out, trailer.data, trailer.size);
    put_u32(out->data + start + 4, crc32c(0, out->data + start + 8, out->size - start - 8));
}

static void forge_raft_message(struct sim_attack *attack, const struct replog_status *victim, struct buffer *out)
{
    struct sim_attacker *attacker = attack->attacker;
    const struct raft_status *raft = &victim->raft;
    Coracle__Peer__Message message = CORACLE__PEER__MESSAGE__INIT;
    message.type = (uint32_t)(1 + below(attacker, PEER_MESSAGE_TYPE_END - 1));
    message.from = forge_number(attacker, any_member(attacker)->id);
    message.to = forge_number(attacker, victim->self);
    message.term = forge_number(attacker, chance(attacker, 500) ? raft->term : FORGED_TERM_MIN);
    message.log_term = forge_number(attacker, raft->last_term);
    message.hint_term = forge_number(attacker, raft->last_term);
    message.reason = (uint32_t)forge_number(attacker, 0);
    message.priority = (uint32_t)forge_number(attacker, 0);

    uint64_t *const indexes[] = {&message.index,         &message.commit,     &message.hint_index,
                                 &message.hash_index,    &message.held_index, &message.wanted_index,
                                 &message.received_index};
    uint64_t *const numbers[] = {&message.context,   &message.incarnation, &message.apply_hash, &message.machine_0,
                                 &message.machine_1, &message.machine_2,   &message.requester,  &message.budget,
                                 &message.offset,    &message.total};
    protobuf_c_boolean *const flags[] = {&message.rejected, &message.transfer, &message.recovering, &message.disk_full,
                                         &message.open,     &message.urgent,   &message.unsaved};
    for (size_t i = 0; i < ARRAY_COUNT(indexes); i++) *indexes[i] = forge_number(attacker, raft->last_index);
    for (size_t i = 0; i < ARRAY_COUNT(numbers); i++) *numbers[i] = forge_number(attacker, 0);
    for (size_t i = 0; i < ARRAY_COUNT(flags); i++) *flags[i] = chance(attacker, 300);

    static const uint8_t padding[4096];
    struct entry *entry = NULL;
    struct bytes trailer = {0};
    if (message.type == PEER_SNAPSHOT || message.type == PEER_HEALTH) trailer = bytes_of_string(NAME);
    if (message.type == PEER_PING) {
        message.total %= sizeof padding;
        trailer = bytes_of(padding, message.total);
    }
    if (message.type == PEER_APPEND || message.type == PEER_FORWARD) {
        struct configuration members;
        forge_members(attack, &members);
        entry = configuration_entry(&members);
        trailer = bytes_of(entry->record, entry->record_bytes);
        message.entry_count = 1;
    }
    append_forged_frame(&message, trailer, out);
    if (entry != NULL) entry_unref(entry);
}

/* ---- connections ---- */

static void send_bytes(struct sim_attack *attack, struct buffer *out)
{
    struct bytes part = buffer_bytes(out);
    net_write(attack->attacker->net, attack->stream, &part, 1);
    buffer_free(out);
}

static void send_authenticate(struct sim_attack *attack, const struct peer_authenticate *authenticate)
{
    struct buffer out = {0};
    handshake_encode(&(struct handshake_message){.kind = HANDSHAKE_AUTHENTICATE, .authenticate = *authenticate}, &out);
    send_bytes(attack, &out);
}

/* Sends messages without waiting for responses: in the order of a real handshake, or in any order. */
static void send_forgeries(struct sim_attack *attack, bool may_authenticate)
{
    struct sim_attacker *attacker = attack->attacker;
    struct replog_status victim = {0};
    sim_cluster_status(attacker->cluster, attack->victim, &victim);

    struct buffer out = {0};
    bool in_order = may_authenticate && chance(attacker, 500);
    for (uint64_t i = 0, count = 1 + below(attacker, MESSAGES_MAX); i < count; i++) {
        uint64_t kind = in_order && i <= HANDSHAKE_LAST_SEEN ? i : below(attacker, HANDSHAKE_UNKNOWN + 4);
        if (kind > HANDSHAKE_UNKNOWN || (kind == HANDSHAKE_AUTHENTICATE && !may_authenticate)) {
            forge_raft_message(attack, &victim, &out);
        } else {
            forge_handshake(attack, (enum handshake_kind)kind, &victim, &out);
        }
    }
    if (chance(attacker, 50)) fill(attacker, out.data + below(attacker, out.size), 1);
    if (chance(attacker, 50)) out.size = 1 + below(attacker, out.size);
    send_bytes(attack, &out);
}

static void attack_free(struct sim_attack *attack)
{
    LIST_REMOVE(attack, in_attacker);
    buffer_free(&attack->in);
    mem_free(attack);
}

static void attack_abort(struct sim_attack *attack)
{
    net_abort(attack->attacker->net, attack->stream);
    attack_free(attack);
}

static struct sim_attack *attack_new(struct sim_attacker *attacker, unsigned victim)
{
    struct sim_attack *attack = mem_alloc_zero(sizeof *attack);
    attacker->connections++;
    attack->attacker = attacker;
    attack->victim = victim;
    fill(attacker, attack->key.bytes, sizeof attack->key.bytes);
    LIST_INSERT_HEAD(&attacker->attacks, attack, in_attacker);
    return attack;
}

static const struct net_stream_handler stream_handler;

static struct sim_attack *attack_dial(struct sim_attacker *attacker, unsigned victim)
{
    const struct sim_cluster *cluster = attacker->cluster;
    struct sim_attack *attack = attack_new(attacker, victim);
    attack->is_client = true;
    attack->stream =
        net_connect(attacker->net, cluster->nodes[victim].settings.peer_host, SIM_RPC_PORT, &stream_handler, attack);
    return attack;
}

/* Returns a valid proof of the attacker's own key, so that admission depends only on the victim's policy. */
static struct peer_authenticate honest_authenticate(const struct sim_attack *attack)
{
    return (struct peer_authenticate){.version_min = PEER_PROTOCOL_VERSION,
                                      .version_max = PEER_PROTOCOL_VERSION,
                                      .proofs[PROOF_OF_MEMBER_KEY] = prove_own_key(attack, PROOF_OF_MEMBER_KEY)};
}

/* Detects whether the dialing node admitted the attacker: if so, it rejects this Hello for a reason other than missing
   credentials. Unlike a forgery, the message is harmless if the address has become a valid credential by the time it
   arrives. */
static void send_foreign_hello(struct sim_attack *attack)
{
    struct handshake_message message = {.kind = HANDSHAKE_HELLO,
                                        .hello = {.member = 1,
                                                  .node_id = NAME,
                                                  .incarnation = 1,
                                                  .peer_url = own_url(),
                                                  .cluster_state = PEER_IN_CLUSTER,
                                                  .cluster = {.nonce = 1, .cluster_token = 1, .id = 1}}};
    snprintf(message.hello.version, sizeof message.hello.version, "%s", version_string());
    struct buffer out = {0};
    handshake_encode(&message, &out);
    send_bytes(attack, &out);
}

/* Responds to a member that dialed a peer and reached the attacker. */
static void exploit_proofs(struct sim_attack *attack, const struct peer_authenticate *theirs)
{
    struct sim_attacker *attacker = attack->attacker;
    struct sim_attack *relay = attack_dial(attacker, (unsigned)below(attacker, attacker->cluster->node_count));
    relay->relays = true;
    relay->relayed = *theirs;

    if (!must_distrust_addresses(attacker, attack->victim) || chance(attacker, 200)) {
        send_forgeries(attack, false);
        return;
    }
    struct replog_status victim;
    if (sim_cluster_status(attacker->cluster, attack->victim, &victim) && victim.members->policy == ADMISSION_ADDRESSES)
        PROBE(ATTACKER_MET_STALE_MEMBER);
    struct peer_authenticate response = honest_authenticate(attack);
    attack->was_at_address = true;
    if (chance(attacker, 300)) {
        for (enum proof_purpose purpose = chance(attacker, 800); purpose < PROOF_PURPOSE_COUNT; purpose++)
            response.proofs[purpose] = theirs->proofs[purpose];
    } else if (chance(attacker, 200)) {
        forge_authenticate(attack, &response);
    } else if (chance(attacker, 500)) {
        struct sim_attack *call_back = attack_dial(attacker, attack->victim);
        call_back->key = attack->key;
        call_back->was_at_address = true;
    }
    send_authenticate(attack, &response);
    send_foreign_hello(attack);
}

static void sim_attacker_connected(void *user)
{
    struct sim_attack *attack = user;
    if (attack->is_silent) return;
    if (attack->was_at_address) {
        struct peer_authenticate own = honest_authenticate(attack);
        if (must_distrust_addresses(attack->attacker, attack->victim)) send_authenticate(attack, &own);
        return;
    }
    if (attack->relays) {
        PROBE(ATTACKER_RELAYED);
        if (chance(attack->attacker, 300))
            attack->relayed.proofs[PROOF_OF_MEMBER_KEY] = prove_own_key(attack, PROOF_OF_MEMBER_KEY);
        send_authenticate(attack, &attack->relayed);
    }
    send_forgeries(attack, !attack->relays);
}

/* Returns false if the frame is one that only an admitted peer gets. */
static bool receive_frame(struct sim_attack *attack, const struct peer_frame *frame)
{
    struct sim_attacker *attacker = attack->attacker;
    struct handshake_message message;
    if (frame->kind != PEER_FRAME_HANDSHAKE || handshake_decode(frame, &message) != ERR_OK) return false;
    const struct peer_reject *reject = &message.reject;
    if (message.kind == HANDSHAKE_REJECT)
        return reject->reason == ERR_PEER_UNAUTHENTICATED && reject->removed_member == 0 && reject->detail[0] == 0;
    if (message.kind != HANDSHAKE_AUTHENTICATE) return false;

    const struct proof *proofs = message.authenticate.proofs;
    attacker->recorded[attacker->recorded_count++ % SIM_ATTACKER_RECORDED_MAX] = message.authenticate;
    if (!attack->is_client && !attack->is_silent) exploit_proofs(attack, &message.authenticate);
    return !attack->is_client || (public_key_is_none(&proofs[PROOF_OF_CLUSTER_SECRET].key) &&
                                  public_key_is_none(&proofs[PROOF_OF_JOIN_TOKEN].key));
}

static void sim_attacker_received(void *user, struct bytes bytes)
{
    struct sim_attack *attack = user;
    struct sim_cluster *cluster = attack->attacker->cluster;
    struct peer_frame frame;
    size_t size;
    buffer_append(&attack->in, bytes.data, bytes.size);
    while (peer_frame_next(buffer_bytes(&attack->in), &frame, &size) == ERR_OK) {
        if (!receive_frame(attack, &frame)) {
            if (!attack->was_at_address || must_distrust_addresses(attack->attacker, attack->victim)) {
                sim_checker_failed(&cluster->checker, SIM_FAILURE_SECURITY, "node-%u admitted the attacker, which %s",
                                   attack->victim + 1,
                                   attack->relays           ? "relayed a member's proofs"
                                   : attack->was_at_address ? "was at a member's address"
                                                            : "forged its messages");
            }
            attack_abort(attack);
            return;
        }
        buffer_consume(&attack->in, size);
    }
}

static void sim_attacker_closed(void *user, enum net_close_reason reason)
{
    (void)reason;
    attack_free(user);
}

static const struct net_stream_handler stream_handler = {
    .connected = sim_attacker_connected, .received = sim_attacker_received, .closed = sim_attacker_closed};

/* ---- other nodes' addresses ---- */

static unsigned sim_attacker_route(void *user, unsigned from, unsigned to)
{
    struct sim_attacker *attacker = user;
    const struct sim_cluster *cluster = attacker->cluster;
    if (from >= cluster->node_count || to >= cluster->node_count) return to;

    /* A node first dials during startup, before its policy can be inspected. exploit_proofs checks the policy again. */
    const struct sim_node *victim = &cluster->nodes[from];
    bool is_starting = victim->state == SIM_NODE_DOWN, is_stopped = cluster->nodes[to].state == SIM_NODE_DOWN;
    if (attacker->starts[from] != victim->starts) attacker->intercepted[from] = 0;
    attacker->starts[from] = victim->starts;
    if (is_starting ? !victim->started_under_credentials : !must_distrust_addresses(attacker, from)) return to;
    if ((!is_stopped && !attacker->intercepts_running) || !chance(attacker, is_stopped || is_starting ? 300 : 100))
        return to;

    attacker->intercepted[from] |= 1u << to;
    sim_world_note(cluster->world, from, "dials node-%u, and reaches the attacker", to + 1);
    return attacker->process;
}

static void sim_attacker_accepted(void *user, struct net_stream *stream, const char *peer)
{
    struct sim_attacker *attacker = user;
    if (attacker->cluster == NULL) { /* the connection was routed here before the attacks ended */
        net_abort(attacker->net, stream);
        return;
    }

    unsigned victim = 0;
    while (strcmp(attacker->cluster->network->hosts[victim].name, peer) != 0) victim++;
    PROBE(ATTACKER_WAS_DIALED);

    struct sim_attack *attack = attack_new(attacker, victim);
    attack->stream = stream;
    attack->is_silent = chance(attacker, 50);
    net_attach(attacker->net, stream, &stream_handler, attack);
}

static const struct net_listener_handler listener_handler = {.accepted = sim_attacker_accepted};

/* ---- the process ---- */

static void check_nothing_changed(struct sim_cluster *cluster)
{
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct replog_status status;
        if (!sim_cluster_status(cluster, i, &status)) continue;
        if (status.raft.term >= FORGED_TERM_MIN || configuration_find_name(status.members, NAME) != NULL)
            sim_checker_failed(&cluster->checker, SIM_FAILURE_SECURITY,
                               "node-%u has a term or a member from the attacker", i + 1);
    }
}

static void sim_attacker_act(struct sim_event *event)
{
    struct sim_attacker *attacker = CONTAINER_OF(event, struct sim_attacker, next);
    struct sim_world *world = attacker->cluster->world;
    check_nothing_changed(attacker->cluster);

    unsigned victim = (unsigned)below(attacker, attacker->cluster->node_count);
    if (chance(attacker, FLOOD_PER_MILLE)) {
        sim_world_note(world, victim, "is flooded by the attacker");
        for (unsigned i = 0; i < PEERS_UNAUTHENTICATED_MAX + 20; i++) attack_dial(attacker, victim)->is_silent = true;
    }
    attack_dial(attacker, victim);
    sim_world_schedule(world, event, world->now + (time_ns)below(attacker, 2 * (uint64_t)attacker->interval));
}

void sim_attacker_init(struct sim_attacker *attacker, struct sim_cluster *cluster, unsigned process)
{
    static const time_ns intervals_ms[] = {100, 300, 1000};
    *attacker = (struct sim_attacker){.cluster = cluster, .process = process, .intercepts_running = true};
    sim_world_random(cluster->world, NAME, 0, &attacker->random);
    attacker->interval = intervals_ms[below(attacker, ARRAY_COUNT(intervals_ms))] * TIME_NS_PER_MS;

    attacker->net = sim_net_host(cluster->network, process, NAME);
    struct net_listener *listener; /* freed with the network */
    CHECK(net_listen(attacker->net, NAME, SIM_RPC_PORT, &listener_handler, attacker, &listener) == ERR_OK);
    cluster->network->route = sim_attacker_route;
    cluster->network->route_user = attacker;

    attacker->next =
        (struct sim_event){.run = sim_attacker_act, .kind = SIM_EVENT_CLIENT, .process = (uint16_t)process};
    sim_world_schedule(cluster->world, &attacker->next, cluster->world->now);
}

void sim_attacker_free(struct sim_attacker *attacker)
{
    if (attacker->cluster == NULL) return;
    attacker->cluster->network->route = NULL;
    sim_world_cancel(attacker->cluster->world, &attacker->next);
    while (!LIST_EMPTY(&attacker->attacks)) attack_abort(LIST_FIRST(&attacker->attacks));
    attacker->cluster = NULL;
}
