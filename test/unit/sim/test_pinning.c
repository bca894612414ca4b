/* Pinning keys must not deadlock. In each case, members lose their keys or miss the others' new ones, under each way of
   admission. The cluster must serve again: by itself, or after the operator has followed the guide. */
#include <stdlib.h>

#include "../quick.h"
#include "../unit.h"
#include "replog/files/slots.h"
#include "test/sim/clients/sim_join_tokens.h"
#include "test/sim/faults/sim_attacker.h"
#include "test/sim/sweeps/sim_script.h"

#define WITHIN (60 * TIME_NS_PER_S)
#define INITIAL_MEMBERS 3u

enum admission { ADDRESSES, SECRET, TOKENS, ADMISSION_COUNT };

static const struct private_key secret = {"the first secret"};

static struct sim_script script;
static struct sim_cluster *const cluster = &script.cluster;
static struct sim_fault_budget budget;
static struct sim_join_tokens tokens;
static struct sim_attacker attacker;
static enum admission admission;
static bool has_witness; /* then it is node 3 */
static struct public_key first_keys[INITIAL_MEMBERS];

static void expect(bool holds, const char *what)
{
    if (holds && !cluster->checker.violated) return;
    for (unsigned i = 0; i < cluster->node_count; i++)
        print_error("node-%u logged:\n%.*s", i + 1, (int)script.said[i].size, (const char *)script.said[i].data);
    fail_msg("admission %d, witness %d, seed %llu: %s", admission, has_witness, (unsigned long long)script.world.seed,
             cluster->checker.violated ? cluster->checker.text : what);
}

static void await(bool (*condition)(unsigned node), unsigned node, const char *what)
{
    time_ns end = script.world.now + WITHIN;
    while (script.world.now < end && !condition(node)) sim_script_run(&script, 50 * TIME_NS_PER_MS);
    expect(condition(node), what);
}

/* ---- observations ---- */

static const struct configured_member *entry_of(unsigned node)
{
    return configuration_find(sim_cluster_members(cluster), cluster->checker.nodes[node].self);
}

static bool is_pinned_voter(unsigned node)
{
    const struct configured_member *entry = entry_of(node);
    return entry != NULL && entry->role == MEMBER_VOTER && entry->replaces == 0 && entry->join_token_expiry_s == 0 &&
           !public_key_is_none(&entry->key);
}

static bool has_new_key(unsigned node)
{
    return is_pinned_voter(node) && !public_key_equal(&entry_of(node)->key, &first_keys[node]);
}

static bool has_left(unsigned node)
{
    return entry_of(node) == NULL;
}

static bool knows_no_secret(unsigned node)
{
    struct replog_status status;
    return sim_cluster_status(cluster, node, &status) && public_key_is_none(&status.members->secret_key);
}

static bool advises_recovery(unsigned node)
{
    static const char advice[] = "coracle recover";
    const struct buffer *said = &script.said[node];
    for (size_t at = 0; at + strlen(advice) <= said->size; at++) {
        if (memcmp(said->data + at, advice, strlen(advice)) == 0) return true;
    }
    return false;
}

/* Expects that all running nodes agree, and that the write from before the faults is still there. */
static void expect_service(void)
{
    expect(sim_script_settle(&script, true, WITHIN), "the nodes don't settle");
    sim_script_use_node(&script, sim_cluster_leader(cluster), false);
    expect(sim_script_put(&script, 1, 10) && sim_script_get(&script, 0), "the cluster doesn't serve");

    struct sim_verdict verdict;
    sim_history_check(&script.history, &verdict);
    expect(!verdict.violated, verdict.text);
}

/* ---- the operator, and faults ---- */

static void restart_all(void)
{
    for (unsigned i = 0; i < INITIAL_MEMBERS; i++) sim_cluster_crash(cluster, i, false, 100 * TIME_NS_PER_MS);
}

static void stop(unsigned node)
{
    cluster->nodes[node].stay_down = true;
    sim_cluster_crash(cluster, node, true, 0);
}

/* Waits until the fault budget allows the wipe. */
static void wipe(unsigned node)
{
    while (!sim_budget_wipe(&budget, node, 100 * TIME_NS_PER_MS)) {
        expect(script.world.now < 5 * WITHIN, "a member doesn't recover");
        expect_service();
    }
}

static void corrupt_slots(unsigned node, const char *path)
{
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
        sim_script_overwrite(&script, node, path, (uint64_t)slot * SLOT_BYTES, "corrupt", 7);
}

/* The log's metadata have a copy of the key, so they are lost, too. */
static void lose_raft_state(unsigned node)
{
    stop(node);
    corrupt_slots(node, "/data/state");
    corrupt_slots(node, "/data/log/metadata");
}

/* Forks the first node, which is the only intact one, and lets another node join it empty. */
static void fork_and_add(unsigned node)
{
    await(advises_recovery, 0, "no advice");
    cluster->checker.only_observes = cluster->operators_wait = true;
    cluster->nodes[0].has_force_flag = cluster->nodes[0].may_fork = true;
    sim_cluster_crash(cluster, 0, false, 0);
    expect(sim_script_settle(&script, false, WITHIN), "the fork doesn't serve");

    for (unsigned other = 1; other < INITIAL_MEMBERS; other++) stop(other);
    sim_cluster_follow_fork(cluster);
    cluster->operators_wait = false;
    sim_budget_new_node(&budget, node);
    sim_cluster_start(cluster, node);
    await(has_new_key, node, "the new key isn't pinned");
    expect_service();
}

static void remove_member(unsigned node)
{
    char body[64];
    snprintf(body, sizeof body, "{\"ID\":\"%llu\"}", (unsigned long long)entry_of(node)->id);
    sim_script_use_node(&script, sim_cluster_leader(cluster), false);
    sim_script_post(&script, "/v3/cluster/member/remove", body);
    expect(sim_script_await(&script) == 200, (const char *)script.response.data);
    await(has_left, node, "the member isn't removed");
    stop(node);
}

/* Bootstraps three members. Two more nodes may join. */
static void set_up(uint64_t seed)
{
    struct server_config config;
    sim_script_config(&config);
    config.member.steady_time = 0;
    if (admission != ADDRESSES) config.member.secret = &secret;
    sim_script_begin(&script, seed, &config, INITIAL_MEMBERS + 2);
    script.network.peer_port = SIM_RPC_PORT;
    sim_cluster_set_initial_members(cluster, INITIAL_MEMBERS);
    if (has_witness) sim_cluster_set_witness(cluster, 2);

    struct client_endpoint endpoints[INITIAL_MEMBERS + 2];
    for (unsigned i = 0; i < ARRAY_COUNT(endpoints); i++) {
        snprintf(endpoints[i].host, sizeof endpoints[i].host, "node-%u", i + 1);
        endpoints[i].port = SIM_API_PORT;
    }
    sim_budget_init(&budget, cluster);
    sim_budget_end(&budget); /* the cases inject their own faults */
    sim_join_tokens_init(&tokens, &budget, SIM_NODES_MAX + 1, endpoints, ARRAY_COUNT(endpoints));
    sim_attacker_init(&attacker, cluster, SIM_NODES_MAX + 2);
    attacker.intercepts_running = false;
    sim_script_start_all(&script);
    expect(sim_script_settle(&script, true, WITHIN), "no bootstrap");

    /* A cluster that drops its secret still requires credentials. */
    if (admission == TOKENS) {
        cluster->without_secret = UINT32_MAX;
        restart_all();
        for (unsigned i = 0; i < INITIAL_MEMBERS; i++) await(knows_no_secret, i, "the secret stays");
    }
    expect(sim_script_settle(&script, true, WITHIN) && sim_script_put(&script, 0, 10), "no first write");
    sim_script_run(&script, TIME_NS_PER_S);
    assert_int_equal(sim_cluster_members(cluster)->policy,
                     admission == ADDRESSES ? ADMISSION_ADDRESSES : ADMISSION_CREDENTIALS);
    for (unsigned i = 0; i < INITIAL_MEMBERS; i++) first_keys[i] = entry_of(i)->key;
}

static void tear_down(void)
{
    sim_attacker_free(&attacker);
    sim_join_tokens_free(&tokens);
    sim_world_cancel(&script.world, &budget.poll);
    sim_budget_free(&budget);
    sim_script_end(&script);
}

static void run_everywhere(void (*story)(void))
{
    for (unsigned round = 0; round < 20 / quick_step(10); round++) {
        has_witness = round % 2 == 1;
        for (admission = 0; admission < ADMISSION_COUNT; admission++) {
            set_up(1 + round);
            story();
            tear_down();
        }
    }
}

/* ---- the cases ---- */

/* The first node is a data member, the last one may be the witness. */
static void wipe_initial_members(void)
{
    for (unsigned node = 0; node < INITIAL_MEMBERS; node += 2) {
        wipe(node);
        await(has_new_key, node, "the wiped member's key isn't pinned");
        expect_service();
        assert_int_equal(cluster->nodes[node].has_token, admission == TOKENS);
    }
}

TEST(test_a_wiped_initial_member_gets_back_in)
{
    run_everywhere(wipe_initial_members);
}

static void lose_two_raft_states(void)
{
    for (unsigned node = 1; node < INITIAL_MEMBERS; node++) lose_raft_state(node);
    for (unsigned node = 1; node < INITIAL_MEMBERS; node++) {
        sim_checker_corrupt(&cluster->checker, node, 1, true);
        sim_cluster_start(cluster, node);
    }
    fork_and_add(1);
}

TEST(test_a_majority_that_lost_its_raft_state_gets_back_in)
{
    run_everywhere(lose_two_raft_states);
}

static void wipe_one_and_lose_another(void)
{
    stop(1);
    stop(2);
    sim_disk_wipe(&cluster->nodes[2].disk);
    sim_checker_corrupt(&cluster->checker, 2, 1, true);
    sim_cluster_start(cluster, 2);
    fork_and_add(2);
}

TEST(test_a_wiped_member_joins_the_fork_of_the_last_intact_one)
{
    run_everywhere(wipe_one_and_lose_another);
}

static void replace_all_others(void)
{
    unsigned away = has_witness ? 2 : 0;
    stop(away);
    for (unsigned node = INITIAL_MEMBERS; node < cluster->node_count; node++) {
        sim_budget_new_node(&budget, node);
        sim_cluster_start(cluster, node);
        await(is_pinned_voter, node, "a new node doesn't join");
    }
    for (unsigned node = 0; node < INITIAL_MEMBERS; node++) {
        expect(sim_script_settle(&script, true, WITHIN), "no leader");
        if (node != away) remove_member(node);
    }

    sim_cluster_start(cluster, away);
    if (admission != SECRET) await(has_new_key, away, "the member that was away isn't replaced");
    expect_service();
    assert_int_equal(cluster->nodes[away].has_token, admission != SECRET);
}

TEST(test_a_member_that_was_away_while_all_others_were_replaced_gets_back_in)
{
    run_everywhere(replace_all_others);
}

/* The wiped node can't tell the members from impostors, and has to say so. */
static void wipe_the_only_node_with_a_secret(void)
{
    if (admission != TOKENS) return;
    cluster->without_secret = ~1u;
    wipe(0);
    await(has_new_key, 0, "the wiped member isn't replaced");
    expect_service();
}

TEST(test_a_wiped_member_whose_secret_nobody_shares_asks_for_a_token)
{
    run_everywhere(wipe_the_only_node_with_a_secret);
}
