#include "replog/join/address_rule.h"

#include "base/check.h"

static void expect_at(struct expected_addresses *expected, const struct member_url *url)
{
    for (uint32_t i = 0; i < expected->count; i++) {
        if (member_url_is_same_address(&expected->items[i], url)) return;
    }
    CHECK(expected->count < ARRAY_COUNT(expected->items));
    expected->items[expected->count++] = *url;
}

static void expect_as_listed(struct expected_addresses *expected, const struct configured_member *entry)
{
    if (entry == NULL) return;
    for (uint32_t i = 0; i < entry->peer_urls.count; i++) expect_at(expected, &entry->peer_urls.items[i]);
}

/* Returns an address in this node's settings that the peer claims, or at which it was found. NULL if there is none. */
static const struct member_url *find_in_settings(const struct configuration *settings, const struct peer_identity *peer,
                                                 const struct dial_records *dialed)
{
    if (configuration_find_address(settings, &peer->hello.peer_url) != NULL) return &peer->hello.peer_url;
    for (size_t i = 0; i < ARRAY_COUNT(dialed->items); i++) {
        const struct dial_record *record = &dialed->items[i];
        if (dial_record_shows(record, peer) && configuration_find_address(settings, &record->url) != NULL)
            return &record->url;
    }
    return NULL;
}

static void expect_with_log(const struct admission_rules *rules, const struct peer_identity *peer,
                            struct expected_addresses *expected)
{
    /* The latest configuration may yet be rolled back, so the committed one counts, too. */
    const struct peer_hello *hello = &peer->hello;
    const struct configured_member *entry = configuration_find(rules->latest, hello->member);
    expect_as_listed(expected, entry);
    expect_as_listed(expected, configuration_find(rules->committed, hello->member));
    if (expected->count == 0) expect_as_listed(expected, configuration_find(rules->latest, peer->admitted.member));

    bool is_new = hello->cluster_state != PEER_IN_CLUSTER && entry == NULL;
    if (is_new || hello->listed_index > rules->committed->index) expect_at(expected, &hello->peer_url);
}

static void expect_without_log(const struct admission_rules *rules, const struct peer_identity *peer,
                               const struct dial_records *dialed, struct expected_addresses *expected)
{
    const struct peer_hello *hello = &peer->hello;
    const struct member_url *in_settings = find_in_settings(rules->settings, peer, dialed);
    if (hello->cluster_state == PEER_IN_CLUSTER) {
        expect_as_listed(expected, configuration_find_address(rules->latest, &hello->peer_url));
        if (in_settings != NULL || rules->follows_callers) expect_at(expected, &hello->peer_url);
    } else {
        expect_as_listed(expected, configuration_find(rules->latest, hello->member));
        if (in_settings != NULL) expect_at(expected, in_settings);
    }
}

struct expected_addresses address_rule_expect(const struct admission_rules *rules, const struct peer_identity *peer,
                                              const struct dial_records *dialed)
{
    struct expected_addresses expected = {0};
    if (rules->has_log) {
        expect_with_log(rules, peer, &expected);
    } else {
        expect_without_log(rules, peer, dialed, &expected);
    }
    return expected;
}
