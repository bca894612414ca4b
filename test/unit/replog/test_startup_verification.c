/* Which peers a node trusts directly after startup (replog/join/startup_verification.h). */
#include "replog/join/startup_verification.h"

#include "../unit.h"

enum { SELF = 1, HONEST, LIAR, THIRD, FOURTH };
#define DEADLINE (5 * TIME_NS_PER_S)

struct scene {
    struct startup_verification verification;
    struct peer_survey survey;
    struct peer_identity peers[FOURTH + 1];
    struct admission_evidence evidence[FOURTH + 1];
    struct configuration reports[FOURTH + 1];
    struct configuration own, settings;
};

static struct configuration all_four(void)
{
    struct configuration members = {.count = 4, .policy = ADMISSION_CREDENTIALS};
    for (uint8_t id = SELF; id <= THIRD; id++)
        members.items[id - 1] = (struct configured_member){
            .id = id, .node_id = {(char)('a' + id)}, .key = {{id}}, .peer_urls = member_urls_of("host", id)};
    return members;
}

static struct surveyed_peer *surveyed(struct scene *scene, member_id id)
{
    return &scene->survey.items[id - HONEST];
}

/* Nothing listens at THIRD's address. The other two haven't been reached yet. */
static struct scene *scene_begin(void)
{
    static struct scene scene;
    startup_verification_free(&scene.verification);
    scene = (struct scene){.survey.count = 3, .own = all_four()};
    for (member_id id = HONEST; id <= THIRD; id++) surveyed(&scene, id)->id = id;
    surveyed(&scene, THIRD)->last_dial = DIAL_FOUND_NOTHING;
    return &scene;
}

/* Connects a peer, and returns the configuration that it reports. */
static struct configuration *report(struct scene *scene, uint8_t id, enum admission_credential credential)
{
    scene->reports[id] = scene->own;
    scene->reports[id].index = 9;
    scene->evidence[id] = (struct admission_evidence){.key = {{id}}, .found_at = member_urls_of("host", id)};
    scene->peers[id] = (struct peer_identity){.admitted = {.credential = credential, .member = id},
                                              .key = {{id}},
                                              .hello = {.member = id, .cluster_state = PEER_IN_CLUSTER},
                                              .members = &scene->reports[id],
                                              .evidence = &scene->evidence[id]};
    surveyed(scene, id)->identity = &scene->peers[id];
    startup_verification_begin(&scene->verification, DEADLINE);
    return &scene->reports[id];
}

static struct admission_rules rules_of(const struct scene *scene, bool has_log)
{
    return (struct admission_rules){
        .latest = &scene->own, .committed = &scene->own, .settings = &scene->settings, .has_log = has_log};
}

/* Records the reports of all connected peers, as each message from them does. */
static void receive_reports(struct scene *scene, const struct admission_rules *rules)
{
    for (member_id id = HONEST; id <= FOURTH && scene->verification.phase != VERIFICATION_DONE; id++) {
        if (surveyed(scene, id)->identity != NULL)
            startup_verification_record(&scene->verification, &scene->peers[id], rules);
    }
}

/* Adopts what it is told to, as the host does. */
static enum verification_phase advance(struct scene *scene, bool has_log, time_ns now)
{
    struct admission_rules rules = rules_of(scene, has_log);
    receive_reports(scene, &rules);
    while (startup_verification_take_news(&scene->verification, &rules, &scene->own) ||
           startup_verification_advance(&scene->verification, &scene->survey, &rules, now))
        continue;
    return scene->verification.phase;
}

static bool holds(struct scene *scene, member_id id, bool has_log)
{
    struct admission_rules rules = rules_of(scene, has_log);
    receive_reports(scene, &rules);
    return startup_verification_applies(&scene->verification, &scene->peers[id], has_log) &&
           startup_verification_blocks(&scene->verification, &scene->survey, &scene->peers[id], &rules);
}

TEST(the_first_peer_waits_for_all_that_can_be_reached)
{
    struct scene *scene = scene_begin();
    report(scene, LIAR, ADMITTED_BY_KEY);
    assert_int_equal(advance(scene, true, DEADLINE - 1), VERIFICATION_COLLECTING);
    assert_true(holds(scene, LIAR, true));

    report(scene, HONEST, ADMITTED_BY_KEY);
    assert_int_equal(advance(scene, true, 0), VERIFICATION_DONE);
    assert_false(holds(scene, LIAR, true));
}

TEST(a_silent_member_is_awaited_until_the_deadline)
{
    struct scene *scene = scene_begin();
    report(scene, HONEST, ADMITTED_BY_KEY);
    assert_int_equal(advance(scene, true, DEADLINE), VERIFICATION_DONE);
}

/* The informed member is gone again before the node could act on its report. */
TEST(a_report_outlasts_its_connection)
{
    struct scene *scene = scene_begin();
    configuration_remove(report(scene, HONEST, ADMITTED_BY_KEY), LIAR);
    assert_int_equal(advance(scene, true, 0), VERIFICATION_COLLECTING);
    surveyed(scene, HONEST)->identity = NULL;
    report(scene, LIAR, ADMITTED_BY_KEY)->index = 99;
    assert_int_equal(advance(scene, true, DEADLINE), VERIFICATION_DONE);
    assert_true(configuration_has_removed(&scene->own, LIAR));
}

TEST(a_dispute_outlasts_the_silence_of_either_side)
{
    struct scene *scene = scene_begin();
    configuration_remove(report(scene, LIAR, ADMITTED_BY_KEY), HONEST);
    configuration_remove(report(scene, HONEST, ADMITTED_BY_KEY), LIAR);
    assert_int_equal(advance(scene, true, DEADLINE), VERIFICATION_CHECKING);
    assert_true(holds(scene, LIAR, true) && holds(scene, HONEST, true) && scene->verification.disputed);

    /* A second dishonest peer doesn't change that. */
    configuration_remove(report(scene, THIRD, ADMITTED_BY_KEY), HONEST);
    configuration_remove(&scene->reports[HONEST], THIRD);
    assert_true(holds(scene, LIAR, true) && holds(scene, THIRD, true));

    surveyed(scene, HONEST)->identity = NULL;
    assert_int_equal(advance(scene, true, DEADLINE), VERIFICATION_CHECKING);
    assert_true(holds(scene, LIAR, true));
    assert_int_equal(scene->own.index, 0);
}

/* Three of five voters were removed while this node was away. */
TEST(removed_keys_do_not_outvote_an_informed_member)
{
    struct scene *scene = scene_begin();
    scene->own.items[scene->own.count++] = (struct configured_member){.id = FOURTH, .node_id = "f", .key = {{FOURTH}}};
    scene->survey.items[scene->survey.count++].id = FOURTH;
    struct configuration *honest = report(scene, HONEST, ADMITTED_BY_KEY);
    for (uint8_t id = LIAR; id <= FOURTH; id++) {
        configuration_remove(honest, id);
        configuration_remove(report(scene, id, ADMITTED_BY_KEY), HONEST);
    }
    assert_int_equal(advance(scene, true, DEADLINE), VERIFICATION_CHECKING);
    assert_int_equal(scene->own.index, 0);
    for (uint8_t id = LIAR; id <= FOURTH; id++) assert_true(holds(scene, id, true));
}

TEST(a_learner_disputes_nobody)
{
    struct scene *scene = scene_begin();
    scene->own.items[LIAR - 1].role = MEMBER_LEARNER;
    configuration_remove(report(scene, LIAR, ADMITTED_BY_KEY), HONEST);
    report(scene, HONEST, ADMITTED_BY_KEY)->index = 0;
    assert_int_equal(advance(scene, true, DEADLINE), VERIFICATION_DONE);
    assert_int_equal(scene->own.count, 4);
}

TEST(an_empty_node_holds_a_key_that_another_member_has_not_pinned)
{
    struct scene *scene = scene_begin();
    report(scene, LIAR, ADMITTED_BY_ADDRESS)->policy = ADMISSION_ADDRESSES;
    scene->evidence[LIAR].key.bytes[1] = 66;
    struct configuration *honest = report(scene, HONEST, ADMITTED_BY_ADDRESS);
    assert_int_equal(advance(scene, false, 0), VERIFICATION_CHECKING);
    assert_true(holds(scene, LIAR, false));
    assert_false(holds(scene, HONEST, false));

    honest->policy = ADMISSION_ADDRESSES; /* then a new key is normal */
    assert_false(holds(scene, LIAR, false));

    /* A member without a key vouches only for its own address. */
    honest->policy = ADMISSION_CREDENTIALS;
    honest->items[THIRD - 1].key = (struct public_key){{0}};
    scene->peers[LIAR].hello.member = THIRD;
    assert_true(holds(scene, LIAR, false));
}

TEST(whatever_was_revoked_is_held_in_any_state)
{
    for (enum peer_cluster_state cluster_state = PEER_BOOTSTRAPPING; cluster_state <= PEER_IN_CLUSTER;
         cluster_state++) {
        struct scene *scene = scene_begin();
        report(scene, LIAR, ADMITTED_BY_KEY);
        scene->peers[LIAR].hello.cluster_state = cluster_state;
        struct configuration *honest = report(scene, HONEST, ADMITTED_BY_KEY);
        honest->items[LIAR - 1].key.bytes[1] = 7; /* another key was pinned */
        struct admission_rules rules = rules_of(scene, true);
        assert_true(startup_verification_advance(&scene->verification, &scene->survey, &rules, 0));
        assert_true(holds(scene, LIAR, true));

        scene->own.secret_key = honest->secret_key = scene->evidence[LIAR].secret_key = (struct public_key){{50}};
        assert_false(holds(scene, LIAR, true));
        honest->secret_key.bytes[0]++; /* the secret was rotated */
        assert_true(holds(scene, LIAR, true));

        scene->own.index = honest->index; /* an outdated configuration invalidates no peer */
        assert_false(holds(scene, LIAR, true));
    }
}

/* The others may be removed members that keep running. */
TEST(an_empty_node_follows_one_peer_although_the_others_reject_it)
{
    struct scene *scene = scene_begin();
    report(scene, HONEST, ADMITTED_BY_ADDRESS);
    surveyed(scene, LIAR)->last_dial = surveyed(scene, THIRD)->last_dial = DIAL_FOUND_PEER;
    assert_int_equal(advance(scene, false, DEADLINE - 1), VERIFICATION_COLLECTING);
    assert_int_equal(advance(scene, false, DEADLINE), VERIFICATION_CHECKING);
    assert_false(holds(scene, HONEST, false));
}

TEST(an_empty_node_with_the_secret_need_not_wait)
{
    struct scene *scene = scene_begin();
    report(scene, HONEST, ADMITTED_BY_JOIN_TOKEN); /* its key may have been removed since the token was made */
    assert_true(holds(scene, HONEST, false));
    report(scene, HONEST, ADMITTED_BY_SECRET);
    assert_false(holds(scene, HONEST, false));
}

TEST(a_voter_that_is_down_may_know_a_newer_policy)
{
    struct scene *scene = scene_begin();
    struct configuration members = all_four();
    report(scene, HONEST, ADMITTED_BY_KEY);
    members.items[LIAR - 1].role = MEMBER_LEARNER;
    advance(scene, true, DEADLINE);
    assert_false(startup_verification_has_queried_all(&scene->verification, &scene->survey, &members, SELF));

    members.items[THIRD - 1].role = MEMBER_LEARNER;
    assert_true(startup_verification_has_queried_all(&scene->verification, &scene->survey, &members, SELF));

    /* Another node at its address says nothing about the voter, unless a restore has left it without a key. */
    members.items[THIRD - 1].role = MEMBER_VOTER;
    surveyed(scene, THIRD)->last_dial = DIAL_FOUND_OTHER;
    assert_false(startup_verification_has_queried_all(&scene->verification, &scene->survey, &members, SELF));
    members.items[THIRD - 1].key = (struct public_key){0};
    assert_true(startup_verification_has_queried_all(&scene->verification, &scene->survey, &members, SELF));
}
