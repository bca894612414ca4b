/* Where a peer is expected, and what the leader records after a move (replog/join/address_rule.h). */
#include "replog/join/address_rule.h"

#include <stdio.h>

#include "../unit.h"

enum { A = 1, B, C, UNLISTED };
#define INDEX 10

/* This node is A. The members are listed at the hosts a, b and c. */
static struct configuration latest, committed, settings;
static struct admission_rules rules;
static struct own_location own;
static struct dial_records dialed;
static struct peer_identity identities[UNLISTED + 1];
static struct peer_survey survey;

static struct member_url at(const char *host)
{
    return member_urls_of(host, 6666).items[0];
}

static int begin(void **unused)
{
    (void)unused;
    latest = (struct configuration){.count = 3, .index = INDEX};
    for (uint8_t id = A; id <= C; id++) {
        const char name[] = {(char)('a' + id - A), 0};
        latest.items[id - A] =
            (struct configured_member){.id = id, .node_id = {name[0]}, .key = {{id}}, .peer_urls = {1, {at(name)}}};
    }
    committed = latest;
    settings = (struct configuration){0};
    rules =
        (struct admission_rules){.latest = &latest, .committed = &committed, .settings = &settings, .has_log = true};
    own = (struct own_location){.member = A, .url = at("a")};
    dialed = (struct dial_records){0};
    survey = (struct peer_survey){0};
    return 0;
}

static void move_self(void)
{
    own = (struct own_location){.member = A, .state = LOCATION_MOVED, .url = at("new-a")};
}

static struct peer_identity *claiming(member_id id, const char *host, bool has_moved)
{
    identities[id] = (struct peer_identity){
        .hello = {.member = id, .peer_url = at(host), .has_moved = has_moved, .cluster_state = PEER_IN_CLUSTER}};
    return &identities[id];
}

static struct peer_identity *introduced(struct peer_identity *peer)
{
    peer->has_us_in_settings = true;
    return peer;
}

/* Returns the expected hosts, separated by spaces. */
static const char *expected(const struct peer_identity *peer)
{
    static char text[2048];
    struct expected_addresses addresses = address_rule_expect(&rules, &own, peer, &dialed);
    int size = 0;
    text[0] = 0;
    for (uint32_t i = 0; i < addresses.count; i++)
        size += snprintf(text + size, sizeof text - (size_t)size, "%s%s", size > 0 ? " " : "", addresses.items[i].host);
    return text;
}

TEST_WITH(a_clone_is_expected_only_at_the_listed_address, begin, NULL)
{
    assert_string_equal(expected(claiming(B, "b", false)), "b");
    assert_string_equal(expected(claiming(B, "clone", true)), "b");
    assert_string_equal(expected(claiming(B, "clone", false)), "b");
    assert_string_equal(expected(claiming(UNLISTED, "clone", true)), "");
    struct peer_identity *unlisted = claiming(UNLISTED, "new", false);
    assert_string_equal(expected(unlisted), "");
    unlisted->hello.cluster_state = PEER_JOINING;
    assert_string_equal(expected(unlisted), "new");
}

TEST_WITH(an_update_counts_before_it_is_committed_and_if_it_was_missed, begin, NULL)
{
    struct peer_identity *peer = claiming(B, "new-b", false);
    peer->hello.listed_index = INDEX;
    assert_string_equal(expected(peer), "b");
    peer->hello.listed_index = INDEX + 1;
    assert_string_equal(expected(peer), "b new-b");

    latest.items[1].peer_urls.items[0] = at("next-b");
    assert_string_equal(expected(claiming(B, "b", false)), "next-b b");
}

TEST_WITH(nodes_that_have_moved_accept_each_other, begin, NULL)
{
    own.state = LOCATION_CHECKING;
    assert_string_equal(expected(introduced(claiming(B, "new-b", true))), "b");
    move_self();
    assert_string_equal(expected(introduced(claiming(B, "new-b", true))), "b new-b");
    assert_string_equal(expected(introduced(claiming(B, "new-b", false))), "b");

    struct peer_identity *peer = claiming(B, "new-b", true);
    strcpy(peer->hello.node_id, "b");
    assert_string_equal(expected(peer), "b");
    settings = (struct configuration){.count = 1, .items = {{.node_id = "c", .peer_urls = {1, {at("new-b")}}}}};
    assert_string_equal(expected(peer), "b");
    strcpy(settings.items[0].node_id, "b");
    assert_string_equal(expected(peer), "b new-b");
    strcpy(peer->hello.node_id, "renamed");
    assert_string_equal(expected(peer), "b new-b");
}

/* This node may be a clone with its original's settings and cache, and B would take its word. */
TEST_WITH(a_cached_old_name_in_the_settings_introduces_nobody, begin, NULL)
{
    settings = (struct configuration){.count = 1, .items = {{.node_id = "b", .peer_urls = {1, {at("b")}}}}};
    dialed.items[0] = (struct dial_record){.url = at("b")};
    struct peer_identity *peer = claiming(B, "new-b", false);
    assert_true(address_rule_expect(&rules, &own, peer, &dialed).is_in_settings);

    dialed.items[0].is_by_cache = true;
    assert_false(address_rule_expect(&rules, &own, peer, &dialed).is_in_settings);
}

/* B is the original, and would accept this clone. */
TEST_WITH(a_clone_avoids_a_member_that_has_missed_its_own_update, begin, NULL)
{
    move_self();
    assert_string_equal(expected(claiming(B, "b", true)), "");
}

TEST_WITH(a_member_without_an_address_must_have_moved, begin, NULL)
{
    latest.items[1].peer_urls.items[0] = member_url_unknown;
    assert_string_equal(expected(introduced(claiming(B, "new-b", true))), "new-b");
    assert_string_equal(expected(claiming(B, "new-b", true)), "");
    assert_string_equal(expected(introduced(claiming(B, "b", false))), "");

    /* The original of B, whose configuration has changed since these clones were made. */
    committed.index = 1;
    struct peer_identity *peer = claiming(B, "b", false);
    peer->hello.listed_index = peer->hello.cluster.members_index = INDEX - 1;
    assert_string_equal(expected(peer), "");
    peer->hello.listed_index = peer->hello.cluster.members_index = INDEX + 1;
    assert_string_equal(expected(peer), "b");
}

/* Returns true if a node believes a peer to have news. Each has the indexes {committed, latest}. */
static bool believes_news(const raft_index node[2], const raft_index other[2], bool has_forgotten)
{
    committed.index = node[0];
    latest.index = node[1];
    latest.items[1].peer_urls.items[0] = has_forgotten ? member_url_unknown : at("b");
    struct peer_identity *peer = claiming(B, "new-b", false);
    peer->hello.cluster.members_index = other[0];
    peer->hello.listed_index = other[1];
    return address_rule_match(&rules, &own, peer, &dialed) == ADDRESS_MISSED_UPDATE;
}

TEST_WITH(a_clone_and_a_forgotten_original_never_both_have_news, begin, NULL)
{
    static const raft_index indexes[][2] = {{1, 1}, {1, 2}, {1, 3}, {2, 2}, {2, 3}, {3, 3}};
    for (size_t i = 0; i < ARRAY_COUNT(indexes); i++) {
        for (size_t j = 0; j < ARRAY_COUNT(indexes); j++)
            assert_false(believes_news(indexes[i], indexes[j], true) && believes_news(indexes[j], indexes[i], false));
    }
}

TEST_WITH(members_may_swap_addresses, begin, NULL)
{
    dialed.items[0] = (struct dial_record){.url = at("b"), .key = {{77}}};
    assert_string_equal(expected(claiming(B, "c", true)), "b");
    dialed.items[0].key = latest.items[1].key;
    assert_string_equal(expected(claiming(B, "c", true)), "b");
    dialed.items[0].key = latest.items[2].key;
    assert_string_equal(expected(claiming(B, "c", true)), "b c");

    /* Neither a clone of B nor a clone of this node takes part. */
    assert_string_equal(expected(introduced(claiming(B, "clone", true))), "b");
    move_self();
    assert_string_equal(expected(claiming(B, "c", true)), "b");

    /* This node has taken B's address itself. */
    dialed.items[0].key = (struct public_key){0};
    own.url = at("b");
    assert_string_equal(expected(claiming(B, "a", true)), "b a");
}

TEST_WITH(a_member_may_swap_with_one_whose_key_is_not_recorded_yet, begin, NULL)
{
    dialed.items[0] = (struct dial_record){.url = at("b"), .key = {{77}}, .member = C};
    assert_string_equal(expected(claiming(B, "c", true)), "b");
    latest.items[2].node_id[0] = 0;
    assert_string_equal(expected(claiming(B, "c", true)), "b c");
    dialed.items[0].member = 0;
    assert_string_equal(expected(claiming(B, "c", true)), "b");
}

TEST_WITH(an_empty_node_follows_no_clone_that_its_settings_lack, begin, NULL)
{
    rules.has_log = false;
    assert_string_equal(expected(introduced(claiming(B, "new-b", true))), "b");
    assert_string_equal(expected(claiming(B, "new-b", false)), "b");
    settings = (struct configuration){.count = 1, .items = {{.peer_urls = {1, {at("new-b")}}}}};
    assert_string_equal(expected(claiming(B, "new-b", true)), "b new-b");
}

/* The peer is B, and claims to be at "new-b" unless a fact says otherwise. */
enum fact {
    WE_ARE_EMPTY = 1 << 0,
    WE_FOLLOW = 1 << 1,
    WE_MOVED = 1 << 2,
    EMPTY = 1 << 3,
    MOVED = 1 << 4,
    INTRODUCED = 1 << 5,
    FORGOTTEN = 1 << 6,
    HAS_NEWS = 1 << 7,
    AT_B = 1 << 8,
    AT_C = 1 << 9,
    C_IS_AT_B = 1 << 10,
};

static const struct peer_identity *arrange(unsigned facts)
{
    begin(NULL);
    rules.has_log = !(facts & WE_ARE_EMPTY);
    rules.follows_moves = facts & WE_FOLLOW;
    if (facts & WE_MOVED) move_self();
    if (facts & FORGOTTEN) latest.items[1].peer_urls.items[0] = member_url_unknown;
    if (facts & C_IS_AT_B) dialed.items[0] = (struct dial_record){.url = at("b"), .key = latest.items[2].key};

    struct peer_identity *peer = claiming(B, facts & AT_B ? "b" : facts & AT_C ? "c" : "new-b", facts & MOVED);
    peer->has_us_in_settings = facts & INTRODUCED;
    if (facts & HAS_NEWS) peer->hello.listed_index = peer->hello.cluster.members_index = INDEX + 1;
    if (facts & EMPTY) peer->hello.cluster_state = PEER_BOOTSTRAPPING;
    return peer;
}

TEST(the_first_row_that_applies_decides)
{
    static const struct {
        unsigned facts;
        enum address_row row;
        const char *hosts;
    } cases[] = {
        {WE_ARE_EMPTY | WE_FOLLOW | MOVED | INTRODUCED | HAS_NEWS, ADDRESS_NO_LOG, "b"},
        {WE_FOLLOW | MOVED, ADDRESS_FOLLOWED, "b new-b"},
        {WE_FOLLOW | WE_MOVED | MOVED | AT_B, ADDRESS_FOLLOWED, "b"},
        {WE_MOVED | MOVED | INTRODUCED | AT_B, ADDRESS_MOVED_APART, ""},
        {EMPTY | FORGOTTEN, ADDRESS_NEW_NODE, "new-b"},
        {HAS_NEWS, ADDRESS_MISSED_UPDATE, "b new-b"},
        {HAS_NEWS | FORGOTTEN, ADDRESS_MISSED_UPDATE, "new-b"},
        {AT_B, ADDRESS_STAYED, "b"},
        {WE_MOVED | INTRODUCED, ADDRESS_STAYED, "b"},
        {FORGOTTEN | INTRODUCED | AT_B, ADDRESS_STAYED, ""},
        {WE_MOVED | MOVED | INTRODUCED, ADDRESS_MOVED_TOGETHER, "b new-b"},
        {WE_MOVED | EMPTY | INTRODUCED, ADDRESS_MOVED_TOGETHER, "b new-b"},
        {MOVED | INTRODUCED | FORGOTTEN, ADDRESS_FORGOTTEN, "new-b"},
        {MOVED | AT_C | C_IS_AT_B, ADDRESS_SWAPPED, "b c"},
        {MOVED | AT_C, ADDRESS_UNEXPLAINED, "b"},
        {MOVED | C_IS_AT_B, ADDRESS_UNEXPLAINED, "b"},
        {EMPTY | AT_C | C_IS_AT_B, ADDRESS_UNEXPLAINED, "b"},
        {WE_MOVED | MOVED | AT_C | C_IS_AT_B, ADDRESS_UNEXPLAINED, "b"},
        {MOVED | INTRODUCED, ADDRESS_UNEXPLAINED, "b"},
        {MOVED | FORGOTTEN, ADDRESS_UNEXPLAINED, ""},
        {WE_MOVED | MOVED, ADDRESS_UNEXPLAINED, "b"},
    };
    unsigned seen = 0;
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        const struct peer_identity *peer = arrange(cases[i].facts);
        enum address_row row = address_rule_match(&rules, &own, peer, &dialed);
        if (row != cases[i].row) fail_msg("case %zu has row %d", i, row);
        assert_string_equal(expected(peer), cases[i].hosts);
        seen |= 1u << row;
    }
    assert_int_equal(seen, (2u << ADDRESS_UNEXPLAINED) - 1);
}

/* ---- the leader ---- */

static struct peer_identity *connect_from(member_id id, const char *host, bool has_moved)
{
    struct peer_identity *peer = claiming(id, host, has_moved);
    peer->found_at = at(host);
    survey.items[survey.count++] = (struct surveyed_peer){.id = id, .identity = peer};
    return peer;
}

/* Returns the listed hosts after the leader's change. */
static const char *recorded(void)
{
    static char text[2048];
    struct member_change change;
    if (!address_rule_build_change(&rules, &own, &survey, &change)) return "nothing";
    struct entry *entry = member_change_entry(&change);
    assert_true(member_change_read(entry, &change));
    entry_unref(entry);

    struct configuration next = latest;
    assert_int_equal(member_change_apply(&change, 1, &next), ERR_OK);
    snprintf(text, sizeof text, "%s %s %s", next.items[0].peer_urls.items[0].host,
             next.items[1].peer_urls.items[0].host, next.items[2].peer_urls.items[0].host);
    next.index++;
    assert_int_equal(member_change_apply(&change, 1, &next), ERR_BAD_REQUEST);
    return text;
}

TEST_WITH(nodes_that_have_moved_forget_the_absent_members, begin, NULL)
{
    move_self();
    connect_from(B, "new-b", true);
    assert_string_equal(recorded(), "new-a new-b unknown.invalid");
    rules.follows_moves = true;
    assert_string_equal(recorded(), "new-a new-b c");
    rules.follows_moves = false;
    connect_from(C, "new-c", true);
    assert_string_equal(recorded(), "new-a new-b new-c");
}

TEST_WITH(a_member_that_has_stayed_shows_that_these_are_no_clones, begin, NULL)
{
    move_self();
    connect_from(B, "b", false);
    assert_string_equal(recorded(), "new-a b c");
}

/* The others' move was recorded while this node was away. Forgetting C now would lock it out, since it has stayed. */
TEST_WITH(so_does_one_that_has_not_heard_that_its_move_is_recorded, begin, NULL)
{
    move_self();
    connect_from(B, "b", true);
    assert_string_equal(recorded(), "new-a b c");
}

TEST_WITH(a_cached_address_does_not_find_a_member_that_has_moved_away, begin, NULL)
{
    struct dial_record record = {.url = at("b"), .is_by_cache = true};
    assert_true(dial_record_shows(&record, claiming(B, "b", false)));
    assert_true(dial_record_shows(&record, claiming(B, "b", true)));
    assert_false(dial_record_shows(&record, claiming(B, "new-b", true)));
    record.is_by_cache = false;
    assert_true(dial_record_shows(&record, claiming(B, "new-b", true)));
}

/* An empty node can't tell whether it has moved. Its listed address may lead to an original. */
TEST_WITH(an_empty_clone_is_no_member_that_has_stayed, begin, NULL)
{
    move_self();
    connect_from(B, "new-b", false)->hello.cluster_state = PEER_BOOTSTRAPPING;
    assert_string_equal(recorded(), "new-a unknown.invalid unknown.invalid");
}

TEST_WITH(a_swap_forgets_nobody, begin, NULL)
{
    own = (struct own_location){.member = A, .state = LOCATION_MOVED, .url = at("b")};
    assert_string_equal(recorded(), "nothing");
    connect_from(B, "a", true);
    assert_string_equal(recorded(), "b a c");
}

/* C may have moved with them, and is accepted at another address only if it was forgotten. */
TEST_WITH(a_move_to_overlapping_addresses_is_no_swap_whoever_leads, begin, NULL)
{
    own = (struct own_location){.member = A, .state = LOCATION_MOVED, .url = at("b")};
    connect_from(B, "new-b", true);
    assert_string_equal(recorded(), "b new-b unknown.invalid");
}

TEST_WITH(outdated_flags_move_nobody, begin, NULL)
{
    struct peer_identity *peer = connect_from(B, "old-b", true);
    peer->found_at = at("b");
    move_self();
    settings.assumed = true;
    assert_string_equal(recorded(), "nothing");
    connect_from(C, "new-c", true);
    assert_string_equal(recorded(), "nothing");

    /* The peer that has found this node needn't be connected. It may be kept out until the move is recorded. */
    survey.count = 0;
    own.was_found = true;
    assert_string_equal(recorded(), "new-a unknown.invalid unknown.invalid");
}
