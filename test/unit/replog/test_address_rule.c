/* Where a peer is expected (replog/join/address_rule.h). */
#include "replog/join/address_rule.h"

#include <stdio.h>

#include "../unit.h"

enum { A = 1, B, C, UNLISTED };
#define INDEX 10

/* This node is A. The members are listed at the hosts a, b and c. */
static struct configuration latest, committed, settings;
static struct admission_rules rules;
static struct dial_records dialed;
static struct peer_identity identities[UNLISTED + 1];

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
    dialed = (struct dial_records){0};
    return 0;
}

static struct peer_identity *claiming(member_id id, const char *host)
{
    identities[id] =
        (struct peer_identity){.hello = {.member = id, .peer_url = at(host), .cluster_state = PEER_IN_CLUSTER}};
    return &identities[id];
}

/* Returns the expected hosts, separated by spaces. */
static const char *expected(const struct peer_identity *peer)
{
    static char text[2048];
    struct expected_addresses addresses = address_rule_expect(&rules, peer, &dialed);
    int size = 0;
    text[0] = 0;
    for (uint32_t i = 0; i < addresses.count; i++)
        size += snprintf(text + size, sizeof text - (size_t)size, "%s%s", size > 0 ? " " : "", addresses.items[i].host);
    return text;
}

TEST_WITH(a_clone_is_expected_only_at_the_listed_address, begin, NULL)
{
    assert_string_equal(expected(claiming(B, "b")), "b");
    assert_string_equal(expected(claiming(B, "clone")), "b");
    struct peer_identity *unlisted = claiming(UNLISTED, "new");
    assert_string_equal(expected(unlisted), "");
    unlisted->hello.cluster_state = PEER_JOINING;
    assert_string_equal(expected(unlisted), "new");
}

TEST_WITH(an_update_counts_before_it_is_committed_and_if_it_was_missed, begin, NULL)
{
    struct peer_identity *peer = claiming(B, "new-b");
    peer->hello.listed_index = INDEX;
    assert_string_equal(expected(peer), "b");
    peer->hello.listed_index = INDEX + 1;
    assert_string_equal(expected(peer), "b new-b");

    latest.items[1].peer_urls.items[0] = at("next-b");
    assert_string_equal(expected(claiming(B, "b")), "next-b b");
}

TEST_WITH(settings_move_no_member, begin, NULL)
{
    settings = latest;
    settings.items[1].peer_urls.items[0] = at("new-b");
    struct peer_identity *peer = claiming(B, "new-b");
    assert_string_equal(expected(peer), "b");
    peer->hello.cluster_state = PEER_BOOTSTRAPPING;
    assert_string_equal(expected(peer), "b");
}

TEST_WITH(an_empty_node_expects_a_member_only_where_it_claims_to_be, begin, NULL)
{
    rules.has_log = false;
    assert_string_equal(expected(claiming(B, "b")), "b");
    struct peer_identity *peer = claiming(UNLISTED, "elsewhere");
    assert_string_equal(expected(peer), "");

    /* The settings have led to it. That may be another name of the member, or the address of a clone. */
    settings = (struct configuration){.count = 1, .items = {{.peer_urls = {1, {at("contact")}}}}};
    dialed.items[0] = (struct dial_record){.url = at("contact"), .key = peer->key};
    assert_string_equal(expected(peer), "elsewhere");
}
