#include "test/sim/faults/sim_insider.h"

#include "base/check.h"
#include "base/release.h"
#include "replog/peers/handshake_codec.h"
#include "test/sim/faults/sim_files.h"
#include "test/sim/ports/sim_keys.h"

#define INTERVAL_NS_MAX (600 * TIME_NS_PER_MS)
/* How far the index of a forged configuration is ahead of the victim's log. */
#define INDEX_LEAD 100000u

static void steal_key(struct sim_insider *insider, unsigned node)
{
    const struct sim_cluster *cluster = insider->cluster;
    const struct configured_member *entry = sim_cluster_entry(cluster, node);
    if (entry == NULL) return;
    for (unsigned i = 0; i < insider->stolen_count; i++) {
        if (insider->stolen[i].member != entry->id) continue;
        insider->stolen[i].vouchers = sim_cluster_members(cluster)->vouchers;
        return;
    }
    if (insider->stolen_count == SIM_INSIDER_KEYS_MAX) return;

    struct raft_state state;
    if (!sim_files_read_state(&cluster->nodes[node].disk, &state)) return;
    struct key_pair keys = {.private = state.key, .public = sim_keys.public_of(&state.key)};
    if (!public_key_equal(&keys.public, &entry->key)) return;

    insider->stolen[insider->stolen_count++] = (struct sim_stolen_key){.member = entry->id,
                                                                       .node = node,
                                                                       .cluster_id = state.cluster_id,
                                                                       .cluster_token = state.cluster_token,
                                                                       .bootstrap_nonce = state.bootstrap_nonce,
                                                                       .keys = keys};
}

/* ---- whose word a member must not take ---- */

static bool is_learner_to(const struct sim_cluster *cluster, const struct sim_stolen_key *key, unsigned victim)
{
    const struct replog *replog = sim_node_replog(&cluster->nodes[victim]);
    return replog != NULL && victim != key->node && configuration_is_learner(replog_members(replog), key->member);
}

static bool is_removed_to(struct sim_cluster *cluster, const struct sim_stolen_key *key, unsigned victim)
{
    struct replog_status status;
    if (configuration_find(sim_cluster_members(cluster), key->member) != NULL) return false;
    if (!sim_cluster_status(cluster, victim, &status)) return false;
    if (configuration_find(status.members, key->member) != NULL) sim_cluster_exempt(cluster, SIM_EXEMPT_MISSED_REMOVAL);
    return configuration_has_removed(status.members, key->member);
}

/* ---- forgeries ---- */

/* Half of the notices claim that the sender has forked. */
static void forge_notice(struct sim_insider *insider, const struct sim_stolen_key *key,
                         const struct replog_status *victim, struct buffer *out)
{
    struct handshake_message message = {.kind = HANDSHAKE_REJECT,
                                        .reject = {.reason = ERR_REMOVED,
                                                   .removed_member = victim->self,
                                                   .members_index = victim->raft.last_index + INDEX_LEAD}};
    message.reject.fork_id = victim->members->fork_id;
    if (!insider->is_exposed) message.reject.fork_id ^= (uint32_t)random_below(&insider->random, 2);
    message.reject.sender_url =
        member_urls_of(insider->cluster->nodes[key->node].settings.peer_host, SIM_RPC_PORT).items[0];
    handshake_encode(&message, out);
}

/* The configuration looks newer than the victim's. It lacks the victim, or makes the insider a voter, or both. */
static void forge_members(struct sim_insider *insider, const struct sim_stolen_key *key,
                          const struct replog_status *victim, struct buffer *out)
{
    struct handshake_message message = {.kind = HANDSHAKE_MEMBERS, .members = *victim->members};
    struct configuration *members = &message.members;
    members->index = victim->raft.last_index + INDEX_LEAD;

    uint64_t choice = random_below(&insider->random, 3);
    uint32_t slot = configuration_slot(members, key->member);
    if (choice != 0 && slot == MEMBERS_MAX && members->count < MEMBERS_MAX) {
        slot = members->count++;
        members->removed_count = 0;
        members->items[slot] = (struct configured_member){.id = key->member,
                                                          .node_id = "insider",
                                                          .key = key->keys.public,
                                                          .peer_urls = member_urls_of("insider", SIM_RPC_PORT)};
    }
    if (choice != 0 && slot < MEMBERS_MAX) members->items[slot].role = MEMBER_VOTER;
    if (choice != 1 && members->count > 1 && configuration_find(members, victim->self) != NULL)
        configuration_remove(members, victim->self);
    handshake_encode(&message, out);
}

static void forge_hello(const struct sim_stolen_key *key, const struct replog_status *victim, struct buffer *out)
{
    struct handshake_message message = {.kind = HANDSHAKE_HELLO,
                                        .hello = {.member = key->member,
                                                  .node_id = "insider",
                                                  .incarnation = UINT64_C(1) << 60,
                                                  .peer_url = member_urls_of("insider", SIM_RPC_PORT).items[0],
                                                  .listed_index = victim->raft.last_index + INDEX_LEAD,
                                                  .cluster_state = PEER_IN_CLUSTER,
                                                  .cluster = {.nonce = key->bootstrap_nonce,
                                                              .cluster_token = key->cluster_token,
                                                              .id = key->cluster_id,
                                                              .members_index = victim->raft.last_index + INDEX_LEAD}}};
    text_format(message.hello.version, sizeof message.hello.version, "%s", version_string());
    handshake_encode(&message, out);
}

/* ---- inside a learner's connections ---- */

/* A member can't tell a learner's claim from a real fork. It reports a split instead of why it has no leader, and
   names the learner's address. Here only these claims stop, and the other forgeries continue. */
static void check_exposure(struct sim_insider *insider, const struct sim_node *learner, const struct sim_node *victim)
{
    if (insider->is_exposed || !insider->budget->ended || replog_current(sim_node_replog(victim))->leader != 0) return;
    struct obstacle obstacle = sim_node_obstacle(victim);
    if (obstacle.reason != OBSTACLE_SPLIT || strstr(obstacle.advice, learner->settings.peer_host) == NULL) return;

    sim_cluster_exempt(insider->cluster, SIM_EXEMPT_CLAIMED_FORK);
    insider->is_exposed = true;
}

static void forge_as_learner(struct sim_insider *insider, const struct sim_stolen_key *key, unsigned victim)
{
    struct sim_cluster *cluster = insider->cluster;
    struct replog_status status = replog_status(sim_node_replog(&cluster->nodes[victim]));
    struct buffer out = {0};
    if (random_chance(&insider->random, 500)) {
        forge_notice(insider, key, &status, &out);
    } else {
        forge_members(insider, key, &status, &out);
    }
    sim_world_note(cluster->world, victim, "gets a forgery in its connection with the learner node-%u", key->node + 1);
    sim_net_inject(cluster->network, key->node, victim, buffer_bytes(&out));
    buffer_free(&out);
    insider->forgeries++;
}

/* ---- on its own connection ---- */

static void forge_handshake(struct sim_insider *insider, bool is_client)
{
    struct sim_cluster *cluster = insider->cluster;
    const struct sim_stolen_key *key = insider->stream_key;
    unsigned victim = insider->stream_victim;
    bool is_learner = is_learner_to(cluster, key, victim);
    if (!is_learner && !is_removed_to(cluster, key, victim)) return; /* the victim has restarted meanwhile */

    struct proof_binding binding = {.signer_is_client = is_client};
    CHECK(net_exporter(insider->net, insider->stream, binding.exporter));
    struct handshake_message message = {.kind = HANDSHAKE_AUTHENTICATE,
                                        .authenticate = {.version_min = PEER_PROTOCOL_VERSION,
                                                         .version_max = PEER_PROTOCOL_VERSION,
                                                         .vouchers = key->vouchers}};
    message.authenticate.proofs[PROOF_OF_MEMBER_KEY] = proof_sign(&sim_keys, &key->keys, PROOF_OF_MEMBER_KEY, &binding);
    struct buffer out = {0};
    handshake_encode(&message, &out);

    struct replog_status status = replog_status(sim_node_replog(&cluster->nodes[victim]));
    bool says_hello = !is_learner && (!is_client || random_chance(&insider->random, 700));
    if (says_hello) forge_hello(key, &status, &out);
    if (says_hello && !is_client) {
        handshake_encode(&(struct handshake_message){.kind = HANDSHAKE_LOCATED}, &out);
        forge_members(insider, key, &status, &out);
    }
    if (!says_hello || !is_client) forge_notice(insider, key, &status, &out); /* otherwise it waits to be dialed back */

    sim_world_note(cluster->world, victim, "gets a forgery with the key of %s",
                   is_learner ? "a learner" : "a removed member");
    struct bytes frames = buffer_bytes(&out);
    net_write(insider->net, insider->stream, &frames, 1);
    buffer_free(&out);
    insider->forgeries++;
}

static void insider_connected(void *user)
{
    forge_handshake(user, true);
}

static void insider_received(void *user, struct bytes bytes)
{
    (void)user;
    (void)bytes;
}

static void insider_closed(void *user, enum net_close_reason reason)
{
    struct sim_insider *insider = user;
    (void)reason;
    insider->stream = NULL;
}

static const struct net_stream_handler stream_handler = {
    .connected = insider_connected, .received = insider_received, .closed = insider_closed};

static void hang_up(struct sim_insider *insider)
{
    if (insider->stream != NULL) net_abort(insider->net, insider->stream);
    insider->stream = NULL;
}

static void dial_victim(struct sim_insider *insider, const struct sim_stolen_key *key, unsigned victim)
{
    hang_up(insider);
    insider->stream_key = key;
    insider->stream_victim = victim;
    insider->stream = net_connect(insider->net, insider->cluster->nodes[victim].settings.peer_host, SIM_RPC_PORT,
                                  &stream_handler, insider);
}

static void insider_accepted(void *user, struct net_stream *stream, const char *peer)
{
    struct sim_insider *insider = user;
    hang_up(insider);
    insider->stream = stream;
    net_attach(insider->net, stream, &stream_handler, insider);
    const char *victim = insider->cluster->network->hosts[insider->stream_victim].name;
    if (strcmp(peer, victim) == 0) forge_handshake(insider, false);
}

/* ---- the process ---- */

/* Returns false if the victim may trust this key. */
static bool attack_with(struct sim_insider *insider, const struct sim_stolen_key *key, unsigned victim)
{
    struct sim_cluster *cluster = insider->cluster;
    bool is_learner = is_learner_to(cluster, key, victim);
    if (!is_learner && !is_removed_to(cluster, key, victim)) return false;

    bool learner_runs = is_learner && cluster->checker.nodes[key->node].self == key->member;
    if (learner_runs && random_chance(&insider->random, 700)) {
        check_exposure(insider, &cluster->nodes[key->node], &cluster->nodes[victim]);
        forge_as_learner(insider, key, victim);
    } else {
        dial_victim(insider, key, victim);
    }
    return true;
}

/* Prefers a member without a leader, because only such a member reads vouchers. */
static unsigned pick_victim(struct sim_insider *insider)
{
    const struct sim_cluster *cluster = insider->cluster;
    unsigned first = (unsigned)random_below(&insider->random, cluster->node_count);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        unsigned node = (first + i) % cluster->node_count;
        const struct replog *replog = sim_node_replog(&cluster->nodes[node]);
        if (replog != NULL && replog_current(replog)->leader == 0 && sim_cluster_entry(cluster, node) != NULL)
            return node;
    }
    return first;
}

static void insider_act(struct sim_event *event)
{
    struct sim_insider *insider = CONTAINER_OF(event, struct sim_insider, next);
    struct sim_cluster *cluster = insider->cluster;
    struct random *random = &insider->random;
    sim_world_schedule(cluster->world, event, cluster->world->now + (time_ns)random_below(random, INTERVAL_NS_MAX));
    for (unsigned i = 0; i < cluster->node_count; i++) steal_key(insider, i);
    if (insider->stolen_count == 0) return;

    unsigned victim = pick_victim(insider);
    unsigned first = (unsigned)random_below(random, insider->stolen_count);
    for (unsigned i = 0; i < insider->stolen_count && sim_cluster_entry(cluster, victim) != NULL; i++) {
        if (attack_with(insider, &insider->stolen[(first + i) % insider->stolen_count], victim)) return;
    }
}

void sim_insider_init(struct sim_insider *insider, const struct sim_fault_budget *budget)
{
    struct sim_cluster *cluster = budget->cluster;
    *insider = (struct sim_insider){.cluster = cluster, .budget = budget};
    insider->net = sim_net_host(cluster->network, SIM_PROCESS_INSIDER, "insider");
    static const struct net_listener_handler listener_handler = {.accepted = insider_accepted};
    struct net_listener *listener; /* freed with the network */
    CHECK(net_listen(insider->net, "insider", SIM_RPC_PORT, &listener_handler, insider, &listener) == ERR_OK);

    sim_world_random(cluster->world, "insider", 0, &insider->random);
    insider->next = (struct sim_event){.run = insider_act, .kind = SIM_EVENT_CLIENT, .process = SIM_PROCESS_INSIDER};
    sim_world_schedule(cluster->world, &insider->next, cluster->world->now);
}

void sim_insider_free(struct sim_insider *insider)
{
    if (insider->cluster == NULL) return;
    sim_world_cancel(insider->cluster->world, &insider->next);
    hang_up(insider);
}
