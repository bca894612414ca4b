/*
 * membership_own_entry.c - builds the change that updates this member's entry in the configuration from its settings.
 */
#include "replog/join/membership.h"
#include "replog/join/membership_internal.h"

static bool member_urls_equal(const struct member_urls *a, const struct member_urls *b)
{
    if (a->count != b->count) return false;
    for (uint32_t i = 0; i < a->count; i++) {
        const struct member_url *left = &a->items[i], *right = &b->items[i];
        if (left->https != right->https || left->port != right->port || strcmp(left->host, right->host) != 0)
            return false;
    }
    return true;
}

/* Returns true if the client URLs of all initial members are known. With etcd's flags, they aren't. Each initial member
   then registers its own client URLs in the log, so that they are known even while that member is down. */
static bool all_have_client_urls(const struct configuration *initial_members)
{
    for (uint32_t i = 0; i < initial_members->count; i++) {
        if (initial_members->items[i].client_urls.count == 0) return false;
    }
    return true;
}

/* Returns true for etcd's default peer URL, http://localhost:2380, which other hosts can't reach. A node restored from
   a backup gets this URL if none was given. */
static bool is_etcd_default_peer_url(const struct member_url *url)
{
    return !url->https && url->port == 2380 && strcmp(url->host, "localhost") == 0;
}

bool membership_build_self_update(const struct membership *membership, struct member_change *out)
{
    const struct configured_member *own = member_config_self(membership->config);
    /* Until the log contains a configuration, the other members know only the details of this member that were recorded
       at bootstrap. In that case, compare the current settings with those details. */
    bool in_log = replog_members(membership->replog)->index > 0;
    const struct configuration *members = in_log ? replog_members(membership->replog) : &membership->state->members;
    const struct configured_member *listed = configuration_find(members, membership->state->member);
    if (listed == NULL) return false;
    bool clients_known = in_log ? member_urls_equal(&own->client_urls, &listed->client_urls)
                                : all_have_client_urls(replog_members(membership->replog));
    bool clients_differ = own->client_urls.count > 0 && !clients_known;
    bool keeps_urls = membership->config->members.assumed &&
                      !(members->count == 1 && is_etcd_default_peer_url(&listed->peer_urls.items[0]));
    bool needs_operator = members->count > 1 && member_urls_find_common(&own->peer_urls, &listed->peer_urls) == NULL;
    bool peers_differ = !keeps_urls && !needs_operator && !member_urls_equal(&own->peer_urls, &listed->peer_urls);
    bool key_differs = !public_key_equal(&membership->key, &listed->key);
    if (!clients_differ && !peers_differ && !key_differs && strcmp(own->node_id, listed->node_id) == 0) return false;
    *out = (struct member_change){.kind = MEMBER_UPDATE, .member = *own};
    out->member.id = listed->id;
    if (key_differs) out->member.key = membership->key;
    if (!peers_differ) out->member.peer_urls.count = 0;
    return true;
}
