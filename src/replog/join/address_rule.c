#include "replog/join/address_rule.h"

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
        if (dial_record_shows(record, peer) && is_set_at(rules, &peer->hello, &record->url)) return &record->url;
    }
    return NULL;
}

static bool believes_claimed_address(const struct admission_rules *rules, const struct own_location *own,
                                     const struct peer_identity *peer, const struct dial_records *dialed)
{
    const struct peer_hello *hello = &peer->hello;
    const struct configured_member *entry = configuration_find(rules->latest, hello->member);
    bool is_forgotten = entry != NULL && !configured_member_has_address(entry);
    if (hello->cluster_state != PEER_IN_CLUSTER && (entry == NULL || is_forgotten)) return true;

    /* Clones and originals both keep changing their configurations, so each side may find the other's newer than its
       committed one. The side that has forgotten the other asks for more. */
    bool is_news = hello->listed_index > rules->committed->index &&
                   (!is_forgotten || hello->cluster.members_index > rules->latest->index);
    if (is_news) return true;
    if (!hello->has_moved && hello->cluster_state == PEER_IN_CLUSTER) return false; /* an empty node can't tell */
    if (rules->committed->release < ADDRESS_RULE_RELEASE) return true;

    bool is_introduced = peer->has_us_in_settings || find_in_settings(rules, peer, dialed) != NULL;
    if (is_introduced && (own->state == LOCATION_MOVED || is_forgotten)) return true;
    if (entry == NULL || !hello->has_moved || !is_members_address(rules, &hello->peer_url)) return false;

    /* A swap. A node at a new address may be a clone, and takes no part in it. */
    if (own->state != LOCATION_MOVED) return was_address_taken(rules->latest, entry, dialed);
    return member_urls_contain(&entry->peer_urls, &own->url) ||
           (is_members_address(rules, &own->url) && was_address_taken(rules->latest, entry, dialed));
}

/* Returns true if the peer takes itself for moved only because it has missed its own `member update`. It would then
   accept any node that has moved. If this node has, without such an update, it is a clone, and must stay away. */
static bool has_moved_separately(const struct admission_rules *rules, const struct own_location *own,
                                 const struct peer_hello *hello)
{
    return own->state == LOCATION_MOVED && !is_listed_at(rules->latest, own->member, &own->url) && hello->has_moved &&
           hello->listed_index == 0 && is_listed_at(rules->latest, hello->member, &hello->peer_url);
}

struct expected_addresses address_rule_expect(const struct admission_rules *rules, const struct own_location *own,
                                              const struct peer_identity *peer, const struct dial_records *dialed)
{
    const struct peer_hello *hello = &peer->hello;
    const struct member_url *in_settings = find_in_settings(rules, peer, dialed);
    struct expected_addresses expected = {
        .is_required = rules->has_log ? rules->committed->release >= ADDRESS_RULE_RELEASE : hello->locates,
        .is_in_settings = in_settings != NULL};
    if (has_moved_separately(rules, own, hello)) return expected;

    /* The latest configuration may yet be rolled back, so the committed one counts, too. But clones must not use the
       address that they are about to forget. */
    const struct configured_member *entry = configuration_find(rules->latest, hello->member);
    expect_as_listed(&expected, entry);
    if (entry == NULL || configured_member_has_address(entry))
        expect_as_listed(&expected, configuration_find(rules->committed, hello->member));
    if (expected.count == 0) expect_as_listed(&expected, configuration_find(rules->latest, peer->admitted.member));

    if (!rules->has_log && in_settings != NULL) expect_at(&expected, in_settings);
    if (rules->has_log && believes_claimed_address(rules, own, peer, dialed)) expect_at(&expected, &hello->peer_url);
    return expected;
}

/* ---- recording a move ---- */

static const struct peer_identity *find_identity(const struct peer_survey *survey, member_id id)
{
    for (uint32_t i = 0; i < survey->count; i++) {
        if (survey->items[i].id == id) return survey->items[i].identity;
    }
    return NULL;
}

static void add_address(struct member_change *change, member_id id, const struct member_url *url)
{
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
        const struct peer_identity *peer = find_identity(survey, members->items[i].id);
        if (peer == NULL) continue;
        const struct peer_hello *hello = &peer->hello;
        if (is_listed_at(members, hello->member, &peer->found_at)) {
            located |= 1u << i;
            has_voter_stayed |= !hello->has_moved && members->items[i].role == MEMBER_VOTER;
        } else if (hello->has_moved && member_url_is_same_address(&peer->found_at, &hello->peer_url)) {
            located |= 1u << i;
            add_address(out, hello->member, &hello->peer_url);
        }
    }

    /* etcd's flags for the first start may be outdated, so their address counts only if it has led a dial here. A node
       without peers corrects its own entry (membership_build_self_update). */
    bool has_moved = own->state == LOCATION_MOVED && members->count > 1 &&
                     (own->was_found || !rules->settings->assumed) &&
                     configuration_find(members, own->member) != NULL && !is_listed_at(members, own->member, &own->url);
    if (has_moved) add_address(out, own->member, &own->url);

    bool may_be_clones = has_moved && !has_voter_stayed && !is_members_address(rules, &own->url) &&
                         rules->committed->release >= ADDRESS_RULE_RELEASE;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        if (may_be_clones && !(located >> i & 1)) add_address(out, member->id, &member_url_unknown);
        if (displaces(out, member)) return false; /* a swap is recorded once it is complete */
    }
    return out->address_count > 0;
}

const struct configured_member *address_rule_find_violation(const struct configuration *members, member_id self,
                                                            const struct peer_survey *survey)
{
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        const struct peer_identity *peer = find_identity(survey, member->id);
        if (peer == NULL || !peer->hello.locates) continue;
        if (!is_listed_at(members, member->id, &peer->found_at) || !is_listed_at(members, self, &peer->found_us_at))
            return member;
    }
    return NULL;
}
