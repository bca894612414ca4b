/* Membership: a simulated cluster of three members, of which this node is node-1. */
#include <stdio.h>

#include "../harness/harness.h"
#include "../unit.h"
#include "disk_fixture.h"
#include "replog/host/member_internal.h"
#include "replog/join/membership.h"
#include "test/sim/ports/sim_keys.h"

#define STATE "/data/state"
#define CLUSTER 77

static const struct state_file_handler state_handler; /* for asynchronous saves, which these tests don't make */

static time_ns now_s;

static time_ns on_wall_clock(struct loop *loop)
{
    (void)loop;
    return now_s * TIME_NS_PER_S;
}

static const struct loop_operations loop_operations = {.now = on_wall_clock, .wall_clock = on_wall_clock};
static struct loop loop = {.operations = &loop_operations};

static struct disk_fixture fixture;
static const struct member_ports ports = {.loop = &loop, .keys = &sim_keys, .logger = &fixture.logger};
static struct member_config config;
static struct raft_state state;
static struct membership membership;

static void set_member(struct configured_member *member, unsigned number, unsigned host)
{
    char node_id[16];
    snprintf(node_id, sizeof node_id, "node-%u", number);
    char address[16];
    snprintf(address, sizeof address, "10.0.0.%u", host);
    *member = (struct configured_member){.peer_urls = member_urls_of(address, 6666)};
    configured_member_set_name(member, node_id);
}

static void configure(struct member_config *out, unsigned self)
{
    *out = (struct member_config){
        .members = {.count = 3}, .version = "1", .raft_state_file = STATE, .rpc_timeout = TIME_NS_PER_S};
    snprintf(out->node_id, sizeof out->node_id, "node-%u", self);
    for (unsigned i = 0; i < 3; i++) set_member(&out->members.items[i], i + 1, i + 1);
    if (self > 3) set_member(&out->members.items[2], self, self);
}

static void begin(void)
{
    disk_fixture_init(&fixture, 1);
    configure(&config, 1);
    state = (struct raft_state){.member = name_hash("node-1"), .incarnation = 1, .bootstrap_nonce = 1, .log_id = 1};
    snprintf(state.node_id, sizeof state.node_id, "node-1");
    membership = (struct membership){.config = &config, .ports = &ports, .state = &state};
    assert_int_equal(disk_make_directories(&fixture.disk.disk, "/data"), ERR_OK);
    membership.state_file =
        state_file_new(STATE, &fixture.disk.disk, &fixture.queue, &fixture.logger, &state_handler, NULL);
    membership_init(&membership);
}

/* Returns a member with these settings and this durable state, as a peer that was admitted by its key. */
static struct peer_identity peer_with(const struct member_config *from, const struct raft_state *saved)
{
    char text[ERROR_TEXT_BYTES] = "";
    struct state_file *file =
        state_file_new("/data/other", &fixture.disk.disk, &fixture.queue, &fixture.logger, &state_handler, NULL);
    assert_int_equal(state_file_save_now(file, saved, text), ERR_OK);
    struct raft_state copy = *saved;
    struct membership other = {.config = from, .ports = &ports, .state = &copy, .state_file = file};
    membership_init(&other);
    struct peer_identity peer = {.admitted = {.credential = ADMITTED_BY_KEY, .member = saved->member},
                                 .key = other.key,
                                 .hello = membership_hello(&other),
                                 .has_last_seen = saved->cluster_id != 0};
    state_file_free(file);
    return peer;
}

static void end(void)
{
    state_file_free(membership.state_file);
    disk_fixture_free(&fixture);
}

/* Returns another member with the same settings. */
static struct peer_identity peer_of(unsigned number, uint64_t cluster_id)
{
    struct member_config other_config;
    configure(&other_config, number);
    struct raft_state other_state = {
        .member = name_hash(other_config.node_id), .bootstrap_nonce = number, .cluster_id = cluster_id};
    other_state.key.bytes[0] = (uint8_t)number;
    snprintf(other_state.node_id, sizeof other_state.node_id, "%s", other_config.node_id);
    return peer_with(&other_config, &other_state);
}

static void assert_verdict(const struct peer_identity *peer, enum handshake_state expected)
{
    struct peer_reject rejection = {0};
    assert_int_equal(membership_evaluate_peer(&membership, peer, &rejection), expected);
    assert_int_equal(rejection.reason, expected == HANDSHAKE_CLOSED ? ERR_WRONG_CLUSTER : ERR_OK);
}

TEST(test_initial_members_must_agree)
{
    begin();
    struct peer_identity empty = peer_of(2, 0);
    assert_verdict(&empty, HANDSHAKE_BOOTSTRAPPING);
    assert_false(disk_fixture_logged(&fixture, "a peer has different initial members, a different cluster token"));
    config.members.items[2].witness = true;
    assert_verdict(&empty, HANDSHAKE_CLOSED);
    set_member(&config.members.items[2], 4, 3);
    assert_verdict(&empty, HANDSHAKE_CLOSED);
    assert_true(disk_fixture_logged(&fixture, "a peer has different initial members, a different cluster token"));

    configure(&config, 1);
    config.secret = &(const struct private_key){"only this node has a secret"};
    membership_init(&membership);
    assert_verdict(&empty, HANDSHAKE_CLOSED);
    assert_int_equal(membership.members.policy, ADMISSION_CREDENTIALS);
    end();
}

/* The members may have changed since the bootstrap, so the settings don't have to agree. */
TEST(test_a_node_without_a_log_waits_for_members_and_last_seen)
{
    begin();
    struct peer_identity member = peer_of(2, CLUSTER);
    struct configuration members = config.members;
    set_member(&config.members.items[2], 4, 3);
    member.hello.cluster.members_index = 9;
    assert_verdict(&member, HANDSHAKE_WAITING);
    assert_true(membership_receive_configuration(&membership, &members));
    assert_verdict(&member, HANDSHAKE_WAITING);
    members.index = 9;
    assert_true(membership_receive_configuration(&membership, &members));
    assert_false(membership_receive_configuration(&membership, &members));
    assert_verdict(&member, HANDSHAKE_BOOTSTRAPPING);
    member.has_last_seen = false;
    assert_verdict(&member, HANDSHAKE_WAITING);
    end();
}

/* This node has an empty disk. Its cluster token may be for a new cluster, or for the one that node-2 is in. */
TEST(test_a_token_tells_clusters_apart)
{
    begin();
    membership_receive_configuration(&membership, &config.members);
    struct member_config other;
    configure(&other, 2);
    struct raft_state saved = {.member = name_hash("node-2"), .bootstrap_nonce = 2, .node_id = "node-2"};
    other.cluster_token = "the old one";
    struct peer_identity empty = peer_with(&other, &saved);
    other.cluster_token = "a change after the bootstrap has no effect";
    saved.cluster_id = CLUSTER;
    saved.cluster_token = name_hash("the old one");
    struct peer_identity member = peer_with(&other, &saved);

    static const char *const tokens[] = {"the old one", "a new one", NULL};
    for (size_t i = 0; i < ARRAY_COUNT(tokens); i++) {
        config.cluster_token = tokens[i];
        assert_verdict(&empty, i == 0 ? HANDSHAKE_BOOTSTRAPPING : HANDSHAKE_CLOSED);
        assert_verdict(&member, i == 0 ? HANDSHAKE_BOOTSTRAPPING : HANDSHAKE_CLOSED);
    }
    end();
}

/* The settings give node-2 another address, omit node-3, and name a node-4 instead. */
TEST(test_noted_members_rule)
{
    begin();
    const struct configuration *members = &membership.members;
    assert_int_equal(members->count, 3); /* from the settings, because none are saved yet */
    state.cluster_id = CLUSTER;
    raft_state_record_initial_members(&config.members, &state);
    set_member(&config.members.items[1], 2, 22);
    set_member(&config.members.items[2], 4, 4);
    membership_init(&membership);
    assert_int_equal(members->count, 3);
    assert_string_equal(members->items[1].peer_urls.items[0].host, "10.0.0.2"); /* settings move no member */
    assert_string_equal(members->items[2].node_id, "node-3");
    assert_string_equal(members->items[2].peer_urls.items[0].host, "10.0.0.3");
    /* Settings that name only this node, as flags do, don't change its address. */
    config.members.count = 1;
    config.members.assumed = true;
    set_member(&config.members.items[0], 1, 99);
    membership_init(&membership);
    assert_int_equal(members->count, 3);
    assert_string_equal(members->items[0].peer_urls.items[0].host, "10.0.0.1");
    assert_true(disk_fixture_logged(&fixture, "node=node-4"));
    assert_true(disk_fixture_logged(&fixture, "node=node-3"));
    end();
}

/* Members from the log are newer than all settings. */
TEST(test_later_members_rule_alone)
{
    begin();
    state.cluster_id = CLUSTER;
    raft_state_record_initial_members(&config.members, &state);
    state.members.index = 7;
    state.members.items[1].id = 222; /* it has replaced an initial member, and has the same name */
    set_member(&config.members.items[1], 2, 22);
    membership_init(&membership);
    assert_int_equal(membership.members.items[1].id, 222);
    assert_string_equal(membership.members.items[1].peer_urls.items[0].host, "10.0.0.2");
    end();
}

TEST(test_a_restarted_member_is_stale)
{
    begin();
    assert_false(membership_rules(&membership).stale);
    state.cluster_id = CLUSTER;
    raft_state_record_initial_members(&config.members, &state);
    state.past_incarnation_count = 1;
    membership_init(&membership);
    assert_false(membership_rules(&membership).stale); /* as a restore leaves it: no keys and no policy */
    state.members.policy = ADMISSION_ADDRESSES;
    membership_init(&membership);
    now_s += 3600;
    assert_true(membership_rules(&membership).stale);
    end();
}

static void meet(unsigned number, uint64_t cluster_id)
{
    struct peer_identity peer = peer_of(number, cluster_id);
    if (cluster_id != 0) membership_receive_configuration(&membership, &config.members);
    membership_connected(&membership, &peer);
}

/* Bootstraps a cluster if possible, and returns the state that a restart would load. */
static struct raft_state try_bootstrap(void)
{
    char text[ERROR_TEXT_BYTES] = "";
    assert_int_equal(membership_bootstrap_or_join(&membership, text), ERR_OK);
    struct raft_state saved = {.cluster_id = 0};
    enum error error = state_file_load(membership.state_file, &saved, text);
    assert_int_equal(error, state.cluster_id == 0 ? ERR_NO_FILE : ERR_OK);
    return saved;
}

TEST(test_the_bootstrap_is_durable)
{
    begin();
    meet(4, 0); /* node-4 isn't an initial member */
    meet(2, 0);
    assert_int_equal(try_bootstrap().cluster_id, 0);
    meet(3, 0);
    membership_lost(&membership, name_hash("node-2"));
    assert_int_equal(try_bootstrap().cluster_id, 0);
    meet(2, 0);
    struct raft_state saved = try_bootstrap();
    assert_true(saved.cluster_id != 0 && saved.cluster_id == state.cluster_id);
    assert_false(saved.recovering);
    assert_int_equal(saved.members.count, 3);
    assert_int_equal(saved.members.policy, ADMISSION_ADDRESSES);
    for (unsigned i = 0; i < 3; i++) {
        struct public_key key = i == 0 ? membership.key : peer_of(i + 1, 0).key;
        assert_true(public_key_equal(&saved.members.items[i].key, &key));
    }
    end();
}

/* The other members bootstrapped the cluster with an earlier disk of this member. */
TEST(test_a_wiped_member_joins)
{
    begin();
    meet(2, CLUSTER);
    meet(3, CLUSTER);
    struct raft_state saved = try_bootstrap();
    assert_int_equal(saved.cluster_id, CLUSTER);
    assert_true(saved.recovering);
    assert_int_equal(saved.no_vote_before_term, 1);
    end();
}

/* This node is new. `members` may omit it, list it by its ID, or list it only by its address. */
static void begin_joining(struct configuration *members)
{
    begin();
    config.members.joins = true;
    state.member = 4444;
    membership_init(&membership);
    *members = config.members;
    members->index = 9;
    members->count = 3;
    set_member(&members->items[0], 5, 5);
}

static void receive_members(const struct configuration *members)
{
    struct peer_identity peer = peer_of(2, CLUSTER);
    assert_true(membership_receive_configuration(&membership, members));
    membership_connected(&membership, &peer);
}

/* An operator has added a member with this node's address. If that member is already running, this node doesn't take
   its ID. */
TEST(test_a_new_node_finds_itself_by_its_address)
{
    for (unsigned started = 0; started < 2; started++) {
        struct configuration members;
        begin_joining(&members);
        set_member(&members.items[0], 1, 1);
        members.items[0].id = 5555;
        if (!started) members.items[0].node_id[0] = 0;
        receive_members(&members);
        assert_int_equal(try_bootstrap().member, started ? 0 : 5555);
        end();
    }
}

TEST(test_a_rejected_joiner_keeps_trying)
{
    struct configuration members;
    char text[ERROR_TEXT_BYTES] = "";
    begin_joining(&members);
    struct peer_identity peer = peer_of(2, CLUSTER);
    for (unsigned second = 0; second <= 60; second++, now_s++) {
        membership_receive_rejection(&membership, &peer, &(struct peer_reject){.reason = ERR_NAME_IN_USE});
        assert_int_equal(membership_bootstrap_or_join(&membership, text), ERR_OK);
        assert_int_equal(membership_is_rejected_for(&membership, 3 * TIME_NS_PER_S), second >= 3);
    }
    now_s += PEERS_RECONNECT_TIME(membership.config->rpc_timeout) / TIME_NS_PER_S;
    assert_false(membership_is_rejected_for(&membership, 0));
    end();
}

/* An initial member was removed, and its disk is empty. The node may only return as another member. */
TEST(test_no_id_is_used_again)
{
    for (unsigned may_join = 0; may_join < 2; may_join++) {
        struct configuration members;
        begin();
        config.may_join = may_join == 1;
        members = config.members;
        set_member(&members.items[0], 5, 5);
        members.index = 9;
        receive_members(&members);
        char text[ERROR_TEXT_BYTES] = "";
        assert_int_equal(membership_bootstrap_or_join(&membership, text), ERR_OK);
        assert_int_equal(state.cluster_id, 0);
        assert_int_equal(state.member == name_hash("node-1"), may_join == 0);
        assert_int_equal(membership_is_joining(&membership), may_join == 1);
        assert_int_equal(membership_is_excluded(&membership), may_join == 0);
        end();
    }
}

/* ---- a member with a log ---- */

static struct harness *harness;

/* This node is member 1 of the members 1 to 3. */
static void begin_with_policy(uint16_t fork_id, enum admission_policy policy)
{
    begin();
    harness = harness_new(&(struct harness_options){.count = 3, .seed = 1});
    for (member_id id = 1; id <= 3; id++) {
        struct configuration *initial_members = &harness->members[id].initial_members;
        initial_members->fork_id = fork_id;
        initial_members->policy = policy;
        for (unsigned i = 0; i < 3; i++) {
            set_member(&initial_members->items[i], i + 1, i + 1);
            initial_members->items[i].id = i + 1;
        }
    }
    harness_elect(harness);
    state.member = 1;
    state.cluster_id = CLUSTER;
    membership_init(&membership);
    membership_attach_log(&membership, harness->members[1].replog);
}

static void begin_with_log(uint16_t fork_id)
{
    begin_with_policy(fork_id, ADMISSION_ADDRESSES);
}

static void end_with_log(void)
{
    harness_free(harness);
    end();
}

static void assert_verdict_with(const struct peer_identity *peer, enum handshake_state expected, enum error reason)
{
    struct peer_reject rejection = {0};
    assert_int_equal(membership_evaluate_peer(&membership, peer, &rejection), expected);
    assert_int_equal(rejection.reason, reason);
}

TEST(test_a_member_validates_its_peers)
{
    begin_with_log(0);
    struct peer_identity member = peer_of(2, CLUSTER), foreign = peer_of(2, CLUSTER + 1), wiped = peer_of(2, 0);
    member.hello.member = foreign.hello.member = wiped.hello.member = 2;
    assert_verdict_with(&member, HANDSHAKE_COMPARING, ERR_OK);
    assert_verdict_with(&foreign, HANDSHAKE_CLOSED, ERR_WRONG_CLUSTER);

    /* Only the cluster token of the bootstrap counts. */
    config.cluster_token = "a later setting";
    assert_verdict_with(&wiped, HANDSHAKE_BOOTSTRAPPING, ERR_OK);
    wiped.hello.bootstrap.cluster_token = member_config_cluster_token_hash(&config);
    assert_verdict_with(&wiped, HANDSHAKE_CLOSED, ERR_WRONG_CLUSTER);

    /* An unknown member counts as removed, unless its configuration is newer. */
    member.hello.member = 4;
    assert_verdict_with(&member, HANDSHAKE_CLOSED, ERR_REMOVED);
    member.hello.cluster.members_index = 100;
    assert_verdict_with(&member, HANDSHAKE_COMPARING, ERR_OK);
    end_with_log();
}

TEST(test_a_joiner_is_proposed_according_to_its_credential)
{
    begin_with_log(0);
    struct peer_identity joiner = {.key = {{9}},
                                   .hello = {.member = 4,
                                             .node_id = "node-1",
                                             .peer_url = {.host = "10.0.0.2", .port = 6666},
                                             .cluster_state = PEER_JOINING}};
    assert_verdict_with(&joiner, HANDSHAKE_CLOSED, ERR_NAME_IN_USE);
    strcpy(joiner.hello.node_id, "node-4");
    assert_verdict_with(&joiner, HANDSHAKE_CLOSED, ERR_URL_IN_USE);
    joiner.hello.peer_url.port++;
    assert_verdict_with(&joiner, HANDSHAKE_WAITING, ERR_OK);

    /* A key or a token belongs to an entry, so it adds no further member. */
    for (enum admission_credential credential = ADMITTED_BY_KEY; credential <= ADMITTED_BY_ADDRESS; credential++) {
        struct member_change change;
        uint64_t requester;
        joiner.admitted.credential = credential;
        bool is_proposed = membership_build_join_request(&joiner, membership.replog, &change, &requester);
        assert_int_equal(is_proposed, credential != ADMITTED_BY_KEY && credential != ADMITTED_BY_JOIN_TOKEN);
        if (!is_proposed) continue;
        assert_true(public_key_equal(&change.member.key, &joiner.key));
        assert_int_equal(requester, credential == ADMITTED_BY_ADDRESS ? REPLOG_ANONYMOUS : 0);
    }
    end_with_log();
}

TEST(test_forks_reject_each_other)
{
    begin_with_log(0);
    struct peer_identity peer = peer_of(2, CLUSTER);
    peer.hello.member = 2;
    peer.hello.cluster.fork_id = 7;
    assert_verdict_with(&peer, HANDSHAKE_CLOSED, ERR_WRONG_CLUSTER);

    /* Indexes say nothing across forks: an unknown member wasn't removed, and a higher index is no news. */
    peer.hello.member = 4;
    assert_verdict_with(&peer, HANDSHAKE_CLOSED, ERR_WRONG_CLUSTER);
    struct configuration members = *membership_committed(&membership);
    members.index += 100;
    assert_true(membership_receive_configuration(&membership, &members));
    members.fork_id = 7;
    assert_false(membership_receive_configuration(&membership, &members));
    end_with_log();
}

TEST(test_a_peer_that_is_too_old_for_a_rolling_upgrade_is_rejected)
{
    begin_with_log(0);
    config.oldest_peer_release = "0.9";
    struct peer_identity peer = peer_of(2, CLUSTER);
    peer.hello.member = 2;
    strcpy(peer.hello.version, "0.8.0");
    assert_verdict_with(&peer, HANDSHAKE_CLOSED, ERR_OLD_MEMBERS);
    strcpy(peer.hello.version, "0.9.0");
    assert_verdict_with(&peer, HANDSHAKE_COMPARING, ERR_OK);
    end_with_log();
}

TEST(test_a_peer_of_another_fork_is_rejected)
{
    begin_with_log(7);
    struct peer_identity peer = peer_of(2, CLUSTER);
    peer.hello.member = 2;
    assert_verdict_with(&peer, HANDSHAKE_CLOSED, ERR_WRONG_CLUSTER);
    peer.hello.cluster.fork_id = 7;
    assert_verdict_with(&peer, HANDSHAKE_COMPARING, ERR_OK);
    end_with_log();
}

TEST(test_a_restored_member_goes_with_any_fork_until_it_has_one)
{
    begin_with_policy(0, ADMISSION_UNDECIDED);
    struct peer_identity peer = peer_of(2, CLUSTER);
    peer.hello.member = 2;
    peer.hello.cluster.fork_id = 7;
    assert_verdict_with(&peer, HANDSHAKE_COMPARING, ERR_OK);
    end_with_log();

    begin_with_log(7);
    peer.hello.cluster.fork_id = 0;
    peer.hello.cluster.awaits_fork_id = true;
    assert_verdict_with(&peer, HANDSHAKE_COMPARING, ERR_OK);
    end_with_log();
}

static bool accepts_notice(const struct peer_identity *sender, const struct peer_reject *notice)
{
    static struct member member;
    member = (struct member){.config = &config,
                             .ports = ports,
                             .state = state,
                             .membership = membership,
                             .replog = harness->members[1].replog};
    member_peers_handler.rejected(&member, sender, notice);
    return member.removal_notice.lifetime.is_set;
}

TEST(test_who_may_announce_a_removal)
{
    begin_with_log(0);
    const struct member_url listed = configuration_find(replog_members(membership.replog), 2)->peer_urls.items[0];
    const struct member_url of_clone = member_urls_of("clone", 6666).items[0];
    const struct peer_identity voter = {.admitted = {.credential = ADMITTED_BY_KEY, .member = 2},
                                        .evidence = &(struct admission_evidence){.has_log = true},
                                        .found_at = listed};
    for (uint32_t fork_id = 0; fork_id <= 1; fork_id++) {
        struct peer_reject notice = {
            .reason = ERR_REMOVED, .removed_member = 1, .members_index = 10, .fork_id = fork_id, .sender_url = listed};
        assert_true(accepts_notice(&voter, &notice));

        struct peer_identity clone = voter, unlisted = voter, unpinned = voter;
        clone.found_at = of_clone;
        assert_false(accepts_notice(&clone, &notice));
        unlisted.admitted.member = 4;
        assert_false(accepts_notice(&unlisted, &notice));
        for (enum admission_credential other = ADMITTED_BY_JOIN_TOKEN; other <= ADMITTED_BY_ADDRESS; other++) {
            unpinned.admitted.credential = other;
            assert_false(accepts_notice(&unpinned, &notice));
        }

        struct peer_reject for_another = notice, from_elsewhere = notice;
        for_another.removed_member = 3;
        assert_false(accepts_notice(&voter, &for_another));
        from_elsewhere.sender_url = of_clone;
        assert_int_equal(accepts_notice(&voter, &from_elsewhere), fork_id == 0);
    }
    end_with_log();
}
