#include "peer_fixture.h"

#include "base/check.h"
#include "base/mem.h"
#include "replog/join/address_rule.h"
#include "replog/peers/peers_internal.h"

#include <stdio.h>

const struct private_key peer_fixture_own_key = {"the real node"}, peer_fixture_other_key = {"the other member"},
                         peer_fixture_unknown_key = {"an unknown node"}, peer_fixture_secret = {"the cluster secret"};

/* ---- the real node ---- */

static time_ns on_now(struct loop *loop)
{
    return ((struct peer_fixture *)loop)->world.now;
}

static void on_entropy(struct loop *loop, void *data, size_t size)
{
    (void)loop;
    memset(data, 1, size);
}

static const struct loop_operations loop_operations = {.now = on_now, .entropy = on_entropy};

static void on_log(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    (void)level;
    struct peer_fixture *fixture = CONTAINER_OF(logger, struct peer_fixture, logger);
    if (strncmp(event, "rejected ", strlen("rejected ")) != 0) return;
    snprintf(fixture->logged, sizeof fixture->logged, "%s: %s", event, fields);
    fixture->logged_count++;
}

static struct admission_decision on_admit(void *user, const struct admission_evidence *evidence,
                                          const struct admission_claim *claim)
{
    return admission_decide(&((struct peer_fixture *)user)->rules, evidence, claim);
}

static struct expected_addresses on_expect(void *user, const struct peer_identity *peer,
                                           const struct dial_records *dialed)
{
    struct peer_fixture *fixture = user;
    if (fixture->checks_addresses) return address_rule_expect(&fixture->rules, peer, dialed);

    /* Pretends that a dial has found the peer, but too long ago to admit it by that address. */
    struct member_url url = member_urls_of("anywhere", PEER_FIXTURE_PORT).items[0];
    fixture->peers->dialed.items[ARRAY_COUNT(dialed->items) - 1] = (struct dial_record){
        .url = url, .key = peer->key, .incarnation = peer->hello.incarnation, .found_at = INT64_MIN};
    return (struct expected_addresses){.count = 1, .items = {url}};
}

static void on_hello(void *user, struct peer_hello *out)
{
    *out = ((struct peer_fixture *)user)->hello;
}

static const struct configuration *on_members(void *user)
{
    return &((struct peer_fixture *)user)->members;
}

static void on_removal(void *user, struct peer_reject *rejection)
{
    rejection->members_index = on_members(user)->index;
}

static void on_last_seen(void *user, member_id receiver, struct peer_last_seen *out)
{
    (void)user, (void)receiver;
    *out = (struct peer_last_seen){.term = 1};
}

static void on_status(void *user, struct peer_status *out)
{
    (void)user;
    *out = (struct peer_status){.report = "report", .report_bytes = 6};
}

static enum handshake_state on_validate_peer(void *user, const struct peer_identity *peer,
                                             struct peer_reject *rejection)
{
    struct peer_fixture *fixture = user;
    CHECK(peer->admitted.credential != NOT_ADMITTED);
    fixture->verdict_count += peer->is_located;
    bool is_foreign = peer->hello.cluster_state == PEER_IN_CLUSTER && peer->hello.cluster.id != PEER_FIXTURE_CLUSTER;
    if (!is_foreign && fixture->verdict != HANDSHAKE_CLOSED) return fixture->verdict;
    rejection->reason = ERR_WRONG_CLUSTER;
    return HANDSHAKE_CLOSED;
}

static void on_rejected(void *user, const struct peer_identity *peer, const struct peer_reject *rejection)
{
    CHECK(peer->admitted.credential != NOT_ADMITTED && rejection->reason != ERR_OK);
    ((struct peer_fixture *)user)->rejected_count++;
}

static void on_connected(void *user, const struct peer_identity *peer, enum handshake_state state)
{
    struct peer_fixture *fixture = user;
    CHECK(state == HANDSHAKE_BOOTSTRAPPING || state == HANDSHAKE_ESTABLISHED);
    fixture->connected = *peer;
    fixture->connected_count++;
}

static void on_lost(void *user, member_id member, bool crashed)
{
    (void)member, (void)crashed;
    struct peer_fixture *fixture = user;
    CHECK(++fixture->lost_count <= fixture->connected_count);
}

static void on_message(void *user, const struct peer_message *message)
{
    struct peer_fixture *fixture = user;
    CHECK(fixture->connected_count > fixture->lost_count && message->to == fixture->hello.member);
    fixture->message_count++;
}

static const struct peers_handler handler = {.admit = on_admit,
                                             .expect = on_expect,
                                             .hello = on_hello,
                                             .members = on_members,
                                             .last_seen = on_last_seen,
                                             .status = on_status,
                                             .removal = on_removal,
                                             .evaluate = on_validate_peer,
                                             .rejected = on_rejected,
                                             .connected = on_connected,
                                             .lost = on_lost,
                                             .message = on_message};

static void configure(struct peer_fixture *fixture)
{
    struct member_config *config = &fixture->config;
    member_config_defaults(config);
    snprintf(config->node_id, sizeof config->node_id, "%s", fixture->self);
    config->listen = member_urls_of(fixture->self, PEER_FIXTURE_PORT);
    config->secret = &peer_fixture_secret;
    config->members.count = 2;
    for (unsigned host = HOST_SELF; host <= HOST_OTHER; host++) {
        const char *name = host == HOST_SELF ? fixture->self : fixture->other;
        configured_member_set_name(&config->members.items[host], name);
        config->members.items[host].peer_urls = member_urls_of(name, PEER_FIXTURE_PORT);
    }

    const struct keys *keys = fixture->ports.keys;
    fixture->members = config->members;
    fixture->members.items[HOST_SELF].key = keys->public_of(&peer_fixture_own_key);
    fixture->members.items[HOST_OTHER].key = keys->public_of(&peer_fixture_other_key);
    fixture->members.policy = ADMISSION_CREDENTIALS;
    fixture->members.secret_key = keys->public_of(&peer_fixture_secret);
    fixture->rules = (struct admission_rules){
        .latest = &fixture->members, .committed = &fixture->members, .settings = &config->members, .has_log = true};
    fixture->hello = fake_script_of(fixture->self, NULL).hello;
}

void peer_fixture_init(struct peer_fixture *fixture, const struct keys *keys, bool dials)
{
    bool is_first = (name_hash("node-1") < name_hash("node-2")) == dials;
    memset(fixture, 0, sizeof *fixture);
    fixture->self = is_first ? "node-1" : "node-2";
    fixture->other = is_first ? "node-2" : "node-1";
    fixture->loop.operations = &loop_operations;
    fixture->logger = (struct logger){.level = LOGGER_LEVEL_INFO, .write = on_log};
    fixture->verdict = HANDSHAKE_ESTABLISHED;

    sim_world_init(&fixture->world, 1);
    sim_net_init(&fixture->network, &fixture->world);
    struct net *net = sim_net_host(&fixture->network, HOST_SELF, fixture->self);
    sim_net_host(&fixture->network, HOST_OTHER, fixture->other);
    sim_net_host(&fixture->network, HOST_THIRD, "third");
    fixture->net_operations = *net->operations;
    net->operations = &fixture->net_operations;
    fixture->ports =
        (struct member_ports){.net = net, .loop = &fixture->loop, .keys = keys, .logger = &fixture->logger};
    configure(fixture);
}

void peer_fixture_start(struct peer_fixture *fixture)
{
    fixture->peers = peers_new(&fixture->config, &fixture->ports, &handler, fixture, &peer_fixture_own_key);
    /* A node dials all members that it knows at its start. Afterward, only the one with the smaller id dials. */
    struct configuration alone = fixture->members;
    alone.count = 1;
    peers_set_members(fixture->peers, fixture->hello.member, &alone, false);
    CHECK(peers_listen(fixture->peers) == ERR_OK);
    peers_start(fixture->peers);
    peers_set_members(fixture->peers, fixture->hello.member, &fixture->members, false);
}

void peer_fixture_free(struct peer_fixture *fixture)
{
    peers_free(fixture->peers);
    sim_net_free(&fixture->network);
    sim_world_free(&fixture->world);
    for (unsigned i = 0; i < fixture->fake_count; i++) {
        buffer_free(&fixture->fakes[i]->received);
        mem_free(fixture->fakes[i]);
    }
}

void peer_fixture_refresh(struct peer_fixture *fixture)
{
    peers_set_members(fixture->peers, fixture->hello.member, &fixture->members, false);
    peers_refresh(fixture->peers);
    peer_fixture_settle(fixture);
}

void peer_fixture_run(struct peer_fixture *fixture, time_ns duration)
{
    for (time_ns until = fixture->world.now + duration; fixture->world.now < until;) {
        time_ns next = fixture->world.now + PEER_FIXTURE_STEP;
        while (sim_world_step(&fixture->world, next)) {}
        if (fixture->world.now >= peers_deadline(fixture->peers)) peers_tick(fixture->peers, fixture->world.now);
        peers_flush(fixture->peers);
        peers_check_invariants(fixture->peers);
    }
}

void peer_fixture_settle(struct peer_fixture *fixture)
{
    peer_fixture_run(fixture, 8 * PEER_FIXTURE_STEP);
}

/* ---- fake peers ---- */

struct fake_script fake_script_of(const char *node_id, const struct private_key *key)
{
    struct fake_script script = {.keys = {[PROOF_OF_MEMBER_KEY] = key},
                                 .hello = {.member = name_hash(node_id),
                                           .incarnation = 1,
                                           .version = "1.2.3",
                                           .peer_url = member_urls_of(node_id, PEER_FIXTURE_PORT).items[0],
                                           .cluster_state = PEER_IN_CLUSTER,
                                           .cluster = {.nonce = 1, .id = PEER_FIXTURE_CLUSTER}}};
    snprintf(script.hello.node_id, sizeof script.hello.node_id, "%s", node_id);
    return script;
}

struct handshake_message fake_authenticate(const struct fake_peer *fake, const struct fake_script *script)
{
    const struct keys *keys = fake->fixture->ports.keys;
    struct proof_binding binding = {.signer_is_client = fake->is_client};
    memcpy(binding.exporter, fake->exporter, sizeof binding.exporter);
    struct handshake_message message = {
        .kind = HANDSHAKE_AUTHENTICATE,
        .authenticate = {.version_min = PEER_PROTOCOL_VERSION, .version_max = PEER_PROTOCOL_VERSION}};
    for (enum proof_purpose purpose = 0; purpose < PROOF_PURPOSE_COUNT; purpose++) {
        if (script->keys[purpose] == NULL) continue;
        struct key_pair pair = {.private = *script->keys[purpose], .public = keys->public_of(script->keys[purpose])};
        message.authenticate.proofs[purpose] = proof_sign(keys, &pair, purpose, &binding);
    }
    return message;
}

void fake_send_bytes(struct fake_peer *fake, struct bytes bytes)
{
    if (fake->stream != NULL) net_write(fake->net, fake->stream, &bytes, 1);
}

void fake_send(struct fake_peer *fake, const struct handshake_message *message)
{
    struct buffer frame = {0};
    handshake_encode(message, &frame);
    if (message->kind == HANDSHAKE_HELLO && !fake->fixture->checks_addresses)
        handshake_encode(&(struct handshake_message){.kind = HANDSHAKE_LOCATED}, &frame);
    fake_send_bytes(fake, buffer_bytes(&frame));
    buffer_free(&frame);
}

static void fake_on_connected(void *user)
{
    struct fake_peer *fake = user;
    const struct fake_script *script = &fake->script;
    CHECK(net_exporter(fake->net, fake->stream, fake->exporter));
    if (script->keys[PROOF_OF_MEMBER_KEY] == NULL) return;
    struct handshake_message message = fake_authenticate(fake, script);
    fake_send(fake, &message);
    if (script->hello.member != 0)
        fake_send(fake, &(struct handshake_message){.kind = HANDSHAKE_HELLO, .hello = script->hello});
}

static void fake_on_received(void *user, struct bytes bytes)
{
    buffer_append(&((struct fake_peer *)user)->received, bytes.data, bytes.size);
}

static void fake_on_drained(void *user)
{
    (void)user;
}

static void fake_on_closed(void *user, enum net_close_reason reason)
{
    (void)reason;
    ((struct fake_peer *)user)->stream = NULL;
}

static const struct net_stream_handler fake_handler = {
    .connected = fake_on_connected, .received = fake_on_received, .drained = fake_on_drained, .closed = fake_on_closed};

static struct fake_peer *add_fake(struct peer_fixture *fixture, unsigned host, const struct fake_script *script)
{
    CHECK(fixture->fake_count < PEER_FIXTURE_FAKES_MAX);
    struct fake_peer *fake = fixture->fakes[fixture->fake_count++] = mem_alloc_zero(sizeof *fake);
    fake->fixture = fixture;
    fake->net = &fixture->network.hosts[host].net;
    if (script != NULL) fake->script = *script;
    return fake;
}

struct fake_peer *fake_connect(struct peer_fixture *fixture, unsigned host, const struct fake_script *script)
{
    struct fake_peer *fake = add_fake(fixture, host, script);
    fake->is_client = true;
    fake->stream = net_connect(fake->net, fixture->self, PEER_FIXTURE_PORT, &fake_handler, fake);
    return fake;
}

static void fake_on_accepted(void *user, struct net_stream *stream, const char *address)
{
    (void)address;
    struct peer_fixture *fixture = user;
    struct fake_peer *fake = add_fake(fixture, HOST_OTHER, &fixture->listener_script);
    fixture->accepted_count++;
    fake->stream = stream;
    net_attach(fake->net, stream, &fake_handler, fake);
    fake_on_connected(fake);
}

void fake_listen(struct peer_fixture *fixture, const struct fake_script *script)
{
    static const struct net_listener_handler accepting = {.accepted = fake_on_accepted};
    struct net_listener *listener;
    if (script != NULL) fixture->listener_script = *script;
    struct net *net = &fixture->network.hosts[HOST_OTHER].net;
    CHECK(net_listen(net, fixture->other, PEER_FIXTURE_PORT, &accepting, fixture, &listener) == ERR_OK);
}

void fake_abort(struct fake_peer *fake)
{
    if (fake->stream != NULL) net_abort(fake->net, fake->stream);
    fake->stream = NULL;
}

/* Consumes the next complete frame from `left`. */
static bool take_frame(struct bytes *left, struct peer_frame *out)
{
    size_t frame_bytes;
    if (left->size == 0 || peer_frame_next(*left, out, &frame_bytes) != ERR_OK) return false;
    *left = bytes_of(left->data + frame_bytes, left->size - frame_bytes);
    return true;
}

unsigned fake_frame_count(const struct fake_peer *fake)
{
    unsigned count = 0;
    struct peer_frame frame;
    for (struct bytes left = buffer_bytes(&fake->received); take_frame(&left, &frame);) count++;
    return count;
}

unsigned fake_received(const struct fake_peer *fake, enum handshake_kind kind, struct handshake_message *out)
{
    unsigned count = 0;
    struct peer_frame frame;
    struct handshake_message message;
    for (struct bytes left = buffer_bytes(&fake->received); take_frame(&left, &frame);) {
        if (frame.kind != PEER_FRAME_HANDSHAKE) continue;
        CHECK(handshake_decode(&frame, &message) == ERR_OK);
        if (message.kind != kind) continue;
        if (out != NULL) *out = message;
        count++;
    }
    return count;
}

enum error fake_rejection(const struct fake_peer *fake)
{
    struct handshake_message message;
    return fake_received(fake, HANDSHAKE_REJECT, &message) > 0 ? message.reject.reason : ERR_OK;
}
