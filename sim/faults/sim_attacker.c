#include "sim/faults/sim_stranger.h"

#include <stdio.h>

#include "base/version.h"
#include "sim/ports/sim_keys.h"

#define NAME "stranger"
#define SAME_CLAIM_NS_MAX (5 * TIME_NS_PER_S)

/* Writes a list of members that looks newer than the one that was heard. */
static void forge_members(struct sim_stranger *stranger, member_id self)
{
    struct configuration members = stranger->members;
    members.index += 1 + random_below(&stranger->random, 1000);
    if (members.count > 1 && random_chance(&stranger->random, 500))
        configuration_remove(&members, members.items[random_below(&stranger->random, members.count)].id);
    if (members.count < MEMBERS_MAX && configuration_find(&members, self) == NULL) {
        struct configured_member *added = &members.items[members.count++];
        *added = (struct configured_member){.id = self, .peer_urls = member_urls_of(NAME, 1)};
        snprintf(added->node_id, sizeof added->node_id, NAME);
    }
    for (uint32_t i = 0; i < members.count; i++) {
        if (members.items[i].id == self) members.items[i].key = sim_keys.public_of(&stranger->key);
    }
    buffer_clear(&stranger->forged);
    configuration_append(&members, &stranger->forged);
}

/* ---- the handler of its connections ---- */

static void sim_stranger_greeting(void *user, const struct peer_greeting *theirs, struct peer_greeting *out)
{
    struct sim_stranger *stranger = user;
    const struct configured_member *own = &stranger->config.members.items[stranger->config.members.count - 1];
    *out = (struct peer_greeting){.version_min = PEER_PROTOCOL_VERSION,
                                  .version_max = PEER_PROTOCOL_VERSION,
                                  .cluster_id = stranger->cluster_id,
                                  .member = own->id,
                                  .incarnation = UINT64_C(1) << 60,
                                  .founding_nonce = 1,
                                  .receiver = theirs->member,
                                  .term = random_below(&stranger->random, 1000)};
    snprintf(out->node_id, sizeof out->node_id, "%s", own->node_id);
    snprintf(out->product, sizeof out->product, "coracle %s", version_string());
    if (stranger->cluster_id == 0) return;
    forge_members(stranger, own->id);
    out->members = buffer_bytes(&stranger->forged);
    out->members_index = stranger->members.index + 1000;
    out->removed = random_chance(&stranger->random, 300);
}

static enum peers_verdict sim_stranger_greeted(void *user, const struct peer_greeting *greeting, enum error *reason)
{
    struct sim_stranger *stranger = user;
    (void)reason;
    struct reader reader = reader_of(greeting->members);
    struct configuration heard;
    if (greeting->cluster_id != 0 && configuration_read(&reader, &heard)) {
        stranger->cluster_id = greeting->cluster_id;
        stranger->members = heard;
    }
    return PEERS_MET;
}

static void sim_stranger_connected(void *user, const struct peer_greeting *greeting)
{
    (void)user, (void)greeting;
}

static void sim_stranger_lost(void *user, member_id member, bool crashed)
{
    (void)user, (void)member, (void)crashed;
}

static void sim_stranger_message(void *user, const struct peer_message *message)
{
    struct sim_stranger *stranger = user;
    sim_checker_violated(stranger->checker, "a stranger got a message of type %d from member %016llx",
                         (int)message->type, (unsigned long long)message->from);
}

static const struct peers_handler handler = {.greeting = sim_stranger_greeting,
                                             .greeted = sim_stranger_greeted,
                                             .connected = sim_stranger_connected,
                                             .lost = sim_stranger_lost,
                                             .message = sim_stranger_message};

/* ---- the process ---- */

static void sim_stranger_log(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    (void)logger, (void)level, (void)event, (void)fields;
}

/* Ends all connections, and begins new ones under another name. */
static void claim_to_be_another(struct sim_event *event)
{
    struct sim_stranger *stranger = (struct sim_stranger *)((char *)event - offsetof(struct sim_stranger, next));
    struct member_config *config = &stranger->config;
    const struct configuration *known = stranger->members.count > 0 ? &stranger->members : &config->members;
    struct configured_member *own = &config->members.items[config->members.count - 1];
    *own = (struct configured_member){.id = random_u64(&stranger->random) | 1, .node_id = NAME};
    if (random_chance(&stranger->random, 700)) {
        const struct configured_member *victim = &known->items[random_below(&stranger->random, known->count)];
        own->id = victim->id;
        memcpy(own->node_id, victim->node_id, sizeof own->node_id);
    }
    own->peer_urls = member_urls_of(NAME, 1);
    memcpy(config->node_id, own->node_id, sizeof config->node_id);
    peers_free(stranger->peers);
    stranger->peers = peers_new(config, &stranger->ports, &handler, stranger, &stranger->key);
    peers_set_members(stranger->peers, own->id, &config->members, true);
    if (peers_start(stranger->peers) != ERR_OK) return; /* it doesn't listen, so this can't fail */
    sim_world_schedule(stranger->world, event,
                       stranger->world->now + (time_ns)random_below(&stranger->random, SAME_CLAIM_NS_MAX));
    loop_set_timer(&stranger->loop.loop, stranger->world->now);
}

static void sim_stranger_timer(void *user)
{
    struct sim_stranger *stranger = user;
    peers_tick(stranger->peers, loop_now(&stranger->loop.loop));
}

static void sim_stranger_turn_end(void *user)
{
    struct sim_stranger *stranger = user;
    if (stranger->peers == NULL) return;
    peers_flush(stranger->peers);
    loop_set_timer(&stranger->loop.loop, peers_deadline(stranger->peers));
}

static const struct loop_handler loop_handler = {.timer = sim_stranger_timer, .turn_end = sim_stranger_turn_end};

void sim_stranger_init(struct sim_stranger *stranger, struct sim_world *world, struct sim_net *network,
                       struct sim_checker *checker, unsigned process, const struct configuration *members)
{
    *stranger = (struct sim_stranger){.world = world, .checker = checker, .key = {"nobody knows this key"}};
    stranger->logger = (struct logger){.level = LOGGER_LEVEL_ERROR, .write = sim_stranger_log};
    sim_loop_init(&stranger->loop, world, process);
    sim_world_random(world, "stranger", process, &stranger->random);
    stranger->ports = (struct member_ports){.net = sim_net_host(network, process, NAME),
                                            .loop = &stranger->loop.loop,
                                            .keys = &sim_keys,
                                            .logger = &stranger->logger};
    member_config_defaults(&stranger->config);
    stranger->config.listen.count = 0;
    stranger->config.members = *members;
    stranger->config.members.count++; /* itself, which claim_to_be_another fills in */
    stranger->next =
        (struct sim_event){.run = claim_to_be_another, .kind = SIM_EVENT_CLIENT, .process = (uint16_t)process};
    loop_attach(&stranger->loop.loop, &loop_handler, stranger);
}

void sim_stranger_run(struct sim_stranger *stranger)
{
    if (stranger->world != NULL) sim_world_schedule(stranger->world, &stranger->next, stranger->world->now);
}

void sim_stranger_free(struct sim_stranger *stranger)
{
    if (stranger->world == NULL) return;
    sim_world_cancel(stranger->world, &stranger->next);
    sim_loop_detach(&stranger->loop);
    peers_free(stranger->peers);
    buffer_free(&stranger->forged);
}
