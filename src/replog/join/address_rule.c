#include "replog/join/address_rule.h"

#include "base/check.h"

static bool is_listed_at(const struct configuration *members, member_id id, const struct member_url *url)
{
    const struct configured_member *entry = configuration_find(members, id);
    return entry != NULL && member_urls_contain(&entry->peer_urls, url);
}

static bool is_members_address(const struct admission_rules *rules, const struct member_url *url)
{
    return configuration_find_address(rules->latest, url) != NULL ||
           configuration_find_address(rules->committed, url) != NULL;
}

/* ---- where a peer is expected ---- */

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
    if (entry == NULL || !configured_member_has_address(entry)) return;
    for (uint32_t i = 0; i < entry->peer_urls.count; i++) expect_at(expected, &entry->peer_urls.items[i]);
}

/* The configuration gets the key of a new member only some time after that has joined. */
static bool has_dial_found(const struct dial_record *record, const struct configured_member *member)
{
    return configured_member_has_started(member) ? public_key_equal(&member->key, &record->key)
                                                 : member->id == record->member;
}

/* Returns true if the last dial of the member's listed address found another member there. */
static bool was_address_taken(const struct configuration *members, const struct configured_member *entry,
                              const struct dial_records *dialed)
{
    for (size_t i = 0; i < ARRAY_COUNT(dialed->items); i++) {
        const struct dial_record *record = &dialed->items[i];
        if (!member_urls_contain(&entry->peer_urls, &record->url) || public_key_is_none(&record->key)) continue;
        for (uint32_t j = 0; j < members->count; j++) {
            if (members->items[j].id != entry->id && has_dial_found(record, &members->items[j])) return true;
        }
    }
    return false;
}

/* Returns true if the settings put the peer at `url`. A node without a log goes by addresses alone. */
static bool is_set_at(const struct admission_rules *rules, const struct peer_hello *hello, const struct member_url *url)
{
    const struct configured_member *node = configuration_find_address(rules->settings, url);
    if (node == NULL) return false;
    if (!rules->has_log || node->node_id[0] == 0 || strcmp(node->node_id, hello->node_id) == 0) return true;

    /* The peer may have been renamed since this node read its settings. */
    const struct configured_member *entry = configuration_find(rules->latest, hello->member);
    return entry != NULL && strcmp(node->node_id, entry->node_id) == 0;
}

/* Returns the address at which the settings put the peer, or NULL. It may be another name of the claimed one. */
static const struct member_url *find_in_settings(const struct admission_rules *rules, const struct peer_identity *peer,
                                                 const struct dial_records *dialed)
{
    if (is_set_at(rules, &peer->hello, &peer->hello.peer_url)) return &peer->hello.peer_url;
    for (size_t i = 0; i < ARRAY_COUNT(dialed->items); i++) {
        const struct dial_record *record = &dialed->items[i];
        if (record->is_by_cache) continue; /* the peer may have left that name, and a clone's settings still have it */
        if (dial_record_shows(record, peer) && is_set_at(rules, &peer->hello, &record->url)) return &record->url;
    }
    return NULL;
}

/* Returns true if the peer takes itself for moved only because it has missed its own `member update`. It would then
   accept any node that has moved. If this node has, without such an update, it is a clone, and must stay away. */
static bool have_moved_apart(const struct admission_rules *rules, const struct own_location *own,
                             const struct peer_hello *hello)
{
    if (own->state != LOCATION_MOVED || is_listed_at(rules->latest, own->member, &own->url)) return false;
    return hello->has_moved && hello->listed_index == 0 && is_listed_at(rules->latest, hello->member, &hello->peer_url);
}

/* Clones and originals both keep changing their configurations, so each side may find the other's newer than its
   committed one. The side that has forgotten the other asks for more: the peer must have committed at least up to this
   node's latest configuration. That is then no news to the peer, so the two never both believe each other. */
static bool is_listed_by_newer(const struct admission_rules *rules, const struct peer_hello *hello, bool is_forgotten)
{
    if (is_forgotten && hello->cluster.members_index < rules->latest->index) return false;
    return hello->listed_index > rules->committed->index;
}

static bool has_swapped(const struct admission_rules *rules, const struct own_location *own,
                        const struct peer_hello *hello, const struct dial_records *dialed)
{
    const struct configured_member *entry = configuration_find(rules->latest, hello->member);
    if (entry == NULL || !hello->has_moved || !is_members_address(rules, &hello->peer_url)) return false;
    if (own->state == LOCATION_MOVED) {
        if (member_urls_contain(&entry->peer_urls, &own->url)) return true; /* with this node */
        if (!is_members_address(rules, &own->url)) return false;            /* this node may be a clone */
    }
    return was_address_taken(rules->latest, entry, dialed);
}

enum address_row address_rule_match(const struct admission_rules *rules, const struct own_location *own,
                                    const struct peer_identity *peer, const struct dial_records *dialed)
{
    const struct peer_hello *hello = &peer->hello;
    const struct configured_member *entry = configuration_find(rules->latest, hello->member);
    bool has_address = entry != NULL && configured_member_has_address(entry);
    bool is_forgotten = entry != NULL && !has_address;
    bool peer_has_log = hello->cluster_state == PEER_IN_CLUSTER;
    bool is_introduced = peer->has_us_in_settings || find_in_settings(rules, peer, dialed) != NULL;

    if (!rules->has_log) return ADDRESS_NO_LOG;
    if (rules->follows_moves) return ADDRESS_FOLLOWED;
    if (have_moved_apart(rules, own, hello)) return ADDRESS_MOVED_APART;
    if (!peer_has_log && !has_address) return ADDRESS_NEW_NODE;
    if (is_listed_by_newer(rules, hello, is_forgotten)) return ADDRESS_MISSED_UPDATE;
    if (peer_has_log && !hello->has_moved) return ADDRESS_STAYED;
    if (is_introduced && own->state == LOCATION_MOVED) return ADDRESS_MOVED_TOGETHER;
    if (is_introduced && is_forgotten) return ADDRESS_FORGOTTEN;
    if (has_swapped(rules, own, hello, dialed)) return ADDRESS_SWAPPED;
    return ADDRESS_UNEXPLAINED;
}

static const struct {
    const char *name;
    bool believes_claim;
} address_rows[] = {
    [ADDRESS_NO_LOG] = {"no_log", false},
    [ADDRESS_FOLLOWED] = {"followed", true},
    [ADDRESS_MOVED_APART] = {"moved_apart", false},
    [ADDRESS_NEW_NODE] = {"new_node", true},
    [ADDRESS_MISSED_UPDATE] = {"missed_update", true},
    [ADDRESS_STAYED] = {"stayed", false},
    [ADDRESS_MOVED_TOGETHER] = {"moved_together", true},
    [ADDRESS_FORGOTTEN] = {"forgotten", true},
    [ADDRESS_SWAPPED] = {"swapped", true},
    [ADDRESS_UNEXPLAINED] = {"unexplained", false},
};

struct expected_addresses address_rule_expect(const struct admission_rules *rules, const struct own_location *own,
                                              const struct peer_identity *peer, const struct dial_records *dialed)
{
    const struct peer_hello *hello = &peer->hello;
    const struct member_url *in_settings = find_in_settings(rules, peer, dialed);
    enum address_row row = address_rule_match(rules, own, peer, dialed);
    struct expected_addresses expected = {.row = address_rows[row].name, .is_in_settings = in_settings != NULL};
    if (row == ADDRESS_MOVED_APART) return expected;

    /* The latest configuration may yet be rolled back, so the committed one counts, too. But clones must not use the
       address that they are about to forget. */
    const struct configured_member *entry = configuration_find(rules->latest, hello->member);
    expect_as_listed(&expected, entry);
    if (entry == NULL || configured_member_has_address(entry))
        expect_as_listed(&expected, configuration_find(rules->committed, hello->member));
    if (expected.count == 0) expect_as_listed(&expected, configuration_find(rules->latest, peer->admitted.member));

    if (row == ADDRESS_NO_LOG && in_settings != NULL) expect_at(&expected, in_settings);
    if (address_rows[row].believes_claim) expect_at(&expected, &hello->peer_url);
    return expected;
}

/* ---- recording a move ---- */

static void add_address(struct member_change *change, member_id id, const struct member_url *url)
{
    CHECK(change->address_count < ARRAY_COUNT(change->addresses));
    change->addresses[change->address_count++] = (struct member_address){.member = id, .url = *url};
}

/* Returns true if the change gives the member's address to another one, and doesn't say where the member is now. */
static bool displaces(const struct member_change *change, const struct configured_member *member)
{
    bool is_taken = false;
    for (uint32_t i = 0; i < change->address_count; i++) {
        if (change->addresses[i].member == member->id) return false;
        is_taken |= member_urls_contain(&member->peer_urls, &change->addresses[i].url);
    }
    return is_taken && configured_member_has_address(member);
}

bool address_rule_build_change(const struct admission_rules *rules, const struct own_location *own,
                               const struct peer_survey *survey, struct member_change *out)
{
    const struct configuration *members = rules->latest;
    *out = (struct member_change){.kind = MEMBERS_SET_ADDRESSES, .based_on = members->index};
    member_set located = configuration_set_of(members, own->member); /* the change leaves these a correct address */
    bool has_voter_stayed = false;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct peer_identity *peer = peer_survey_find(survey, members->items[i].id);
        if (peer == NULL) continue;
        const struct peer_hello *hello = &peer->hello;
        if (is_listed_at(members, hello->member, &peer->found_at)) {
            located |= 1u << i;
            has_voter_stayed |= members->items[i].role == MEMBER_VOTER; /* or its move is recorded already */
        } else if (hello->has_moved && member_url_is_same_address(&peer->found_at, &hello->peer_url)) {
            located |= 1u << i;
            add_address(out, hello->member, &hello->peer_url);
        }
    }

    /* A node without peers corrects its own entry (membership_build_self_update). */
    bool has_moved = own->state == LOCATION_MOVED && members->count > 1 &&
                     configuration_find(members, own->member) != NULL && !is_listed_at(members, own->member, &own->url);
    /* etcd's flags for the first start may be outdated, so their address counts only if it has led a dial here. The
       peers' addresses wait for that, too: clones that recorded only those would have news, and know the originals. */
    if (has_moved && rules->settings->assumed && !own->was_found) return false;
    if (has_moved) add_address(out, own->member, &own->url);

    bool is_swap = true;
    for (uint32_t i = 0; i < out->address_count; i++) is_swap &= is_members_address(rules, &out->addresses[i].url);
    bool may_be_clones = has_moved && !has_voter_stayed && !is_swap;
    bool forgets = may_be_clones && !rules->follows_moves;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        if (forgets && !(located >> i & 1)) add_address(out, member->id, &member_url_unknown);
        if (displaces(out, member)) return false; /* a swap is recorded once it is complete */
    }
    return out->address_count > 0;
}
