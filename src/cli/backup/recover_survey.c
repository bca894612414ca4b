#include "cli/backup/recover_survey.h"
#include "base/utf8.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "backup/restore/node_data.h"
#include "base/mem.h"
#include "base/types.h"
#include "cli/cluster/node_view.h"
#include "client/blocking/response_check.h"
#include "codec/json.h"
#include "os/overflow.h"

#define TOO_OLD "its version doesn't report its log position; use --data-dir"

/*
 * Finds or adds the member's sighting. Returns NULL if adding would exceed `count_max` sightings.
 *
 * The array has 2 * MEMBERS_MAX slots. Only survey_member passes that size as `count_max`; the other callers pass
 * MEMBERS_MAX. So enough slots remain for survey_member, which must not fail.
 */
static struct sighting *sighting_of(struct survey *survey, member_id member, uint32_t count_max)
{
    for (uint32_t i = 0; i < survey->sighting_count; i++) {
        if (survey->sightings[i].member == member) return &survey->sightings[i];
    }
    if (survey->sighting_count >= count_max) return NULL;
    survey->sightings[survey->sighting_count].member = member;
    return &survey->sightings[survey->sighting_count++];
}

struct sighting *survey_member(struct survey *survey, uint32_t position)
{
    return sighting_of(survey, survey->members.items[position].id, ARRAY_COUNT(survey->sightings));
}

/* Replaces each invalid member name with the member's ID, because names end up in commands that the operator pastes
   into a root shell. Release 0.4 accepted invalid names. */
static void survey_sanitize_members(struct configuration *members)
{
    for (uint32_t i = 0; i < members->count; i++) {
        struct configured_member *member = &members->items[i];
        if (member->node_id[0] != '\0' && !node_id_is_valid(bytes_of_string(member->node_id)))
            snprintf(member->node_id, sizeof member->node_id, "%016" PRIx64, member->id);
        utf8_sanitize(member->peer_urls.items[0].host);
    }
}

static void survey_record_node(struct survey *survey, const char *name, uint64_t cluster_id, bool is_empty)
{
    MEM_GROW(survey->nodes, survey->node_count, survey->node_capacity);
    struct found_node *node = &survey->nodes[survey->node_count++];
    *node = (struct found_node){.cluster_id = cluster_id, .is_empty = is_empty};
    snprintf(node->name, sizeof node->name, "%s", name);
}

/* Records a member's log position. If this log is the newest so far, `members` becomes the survey's member list.
   Returns the member's sighting, or NULL if the member belongs to another cluster or survey->sightings is full. */
static struct sighting *survey_record_log(struct survey *survey, uint64_t cluster_id, const struct sighting *found,
                                          const struct configuration *members)
{
    if (survey->cluster_id == 0) survey->cluster_id = cluster_id;
    if (survey->cluster_id != cluster_id) {
        survey->is_mixed = true;
        return NULL;
    }
    if (members->count > 0 && (survey->members.count == 0 || !survivor_is_newer(&survey->lister.data, &found->data))) {
        survey->members = *members;
        survey_sanitize_members(&survey->members);
        survey->lister = *found;
    }
    if (survivor_is_newer(&found->data, &survey->newest.data)) survey->newest = *found;
    return sighting_of(survey, found->member, MEMBERS_MAX);
}

/* ---- files ---- */

void survey_read_files(struct survey *survey, const struct config *config)
{
    const char *directory = config_text(config, SETTING_DATA_DIR);
    struct node_data_report report;
    char text[ERROR_TEXT_BYTES];
    os_overflow_enable(&(struct os_overflow_config){.directory = config->snapshot_directory});
    enum error error = node_data_read(config, NULL, NULL, NULL, &report, text);
    const struct raft_state *identity = &report.identity;
    struct sighting found = {.member = identity->member,
                             .data.is_recovering = identity->recovering,
                             .data.is_corrupt = report.missing.size > 0 && !report.lacks_state,
                             .data.lacks_state = report.lacks_state,
                             .data.last_term = report.last_term,
                             .data.last_index = report.last_index,
                             .commit_index = report.commit_index,
                             .revision = (uint64_t)report.revision};
    found.data.last_index = MAX(found.data.last_index, MAX(report.snapshot_index, identity->base.index));
    buffer_free(&report.missing);
    if ((error != ERR_OK && !report.lacks_state) || identity->cluster_id == 0 || identity->removed) {
        buffer_append_format(&survey->problems, "%s contains no member data\n", directory);
        /* Record the node as empty only if its files are missing. Unreadable files might still contain data. */
        if (error == ERR_NO_FILE && identity->node_id[0] != '\0')
            survey_record_node(survey, identity->node_id, 0, true);
        return;
    }
    found.is_empty = found.revision <= 1 && !found.data.is_corrupt && !found.data.lacks_state;
    survey_record_node(survey, identity->node_id, identity->cluster_id, found.is_empty);
    struct sighting *sighting = survey_record_log(survey, identity->cluster_id, &found, &identity->members);
    if (sighting == NULL || (sighting->directory != NULL && !survivor_is_newer(&found.data, &sighting->data))) return;
    mem_free(sighting->directory);
    *sighting = found;
    sighting->directory = mem_copy_string(directory);
}

/* ---- nodes ---- */

static uint64_t survey_parse_id(const json_t *object, const char *name)
{
    return strtoull(json_get_text(object, name), NULL, 16);
}

static void survey_parse_address(const json_t *row, const char *name, struct member_urls *out)
{
    out->count = member_url_parse(bytes_of_string(json_get_text(row, name)), &out->items[0]) ? 1 : 0;
    if (out->count == 0) out->items[0] = (struct member_url){0};
}

/* Parses the member list. Returns the set of members that the node reports as reachable. */
static member_set survey_parse_members(const json_t *root, struct configuration *out)
{
    const json_t *rows = json_object_get(root, "members"), *row;
    member_set reached = 0;
    while (out->count < MEMBERS_MAX && (row = json_array_get(rows, out->count)) != NULL) {
        if (json_get_flag(row, "reachable")) reached |= 1u << out->count;
        struct configured_member *member = &out->items[out->count++];
        member->id = survey_parse_id(row, "member_id");
        member->witness = json_get_flag(row, "witness");
        member->replaces = survey_parse_id(row, "replaces");
        member->role = json_get_flag(row, "learner") || json_get_flag(row, "joining") ? MEMBER_LEARNER : MEMBER_VOTER;
        snprintf(member->node_id, sizeof member->node_id, "%s", json_get_text(row, "node_id"));
        survey_parse_address(row, "rpc_address", &member->peer_urls);
        survey_parse_address(row, "api_address", &member->client_urls);
        member->client_urls.items[0].https = json_get_flag(row, "api_tls");
    }
    return reached;
}

/* Records a running node's response. The response overrides what was read from the node's files, since the node might
   have been changing them. The exception is `lacks_state`: only the files show exactly where a witness's log begins. */
static void survey_record_response(struct survey *survey, uint64_t cluster_id, struct sighting found,
                                   const struct configuration *members, bool has_quorum)
{
    struct sighting *sighting = survey_record_log(survey, cluster_id, &found, members);
    if (sighting == NULL) return;
    survey->has_quorum |= has_quorum;
    bool is_witness = configuration_is_witness(&survey->members, found.member);
    found.data.lacks_state &= is_witness;
    if (is_witness) found.revision = 0; /* a witness applies no entries */
    if (sighting->directory != NULL) found.data.lacks_state = sighting->data.lacks_state;
    found.revision = MAX(found.revision, sighting->revision);
    found.directory = sighting->directory;
    *sighting = found;
}

/* Records a response of GET /v1/cluster. Returns NULL, or the reason why the response is unusable. */
static const char *survey_parse_status(struct survey *survey, const json_t *root)
{
    struct configuration members = {.count = 0};
    member_set reached = survey_parse_members(root, &members);
    if (members.count == 0 || survey_parse_id(root, "cluster_id") == 0) return "it isn't a member of a cluster yet";
    if (json_object_get(root, "last_term") == NULL) return TOO_OLD;
    struct sighting found = {.member = survey_parse_id(root, "member_id"),
                             .responded = true,
                             .data.is_recovering = json_get_flag(root, "recovering"),
                             .data.is_diverged = json_get_flag(root, "diverged"),
                             .data.last_term = (raft_term)json_get_integer(root, "last_term"),
                             .data.last_index = (raft_index)json_get_integer(root, "last_index"),
                             .commit_index = (raft_index)json_get_integer(root, "commit_index"),
                             .revision = (uint64_t)json_get_integer(root, "revision")};
    found.data.lacks_state =
        (raft_index)json_get_integer(root, "first_index") > (raft_index)json_get_integer(root, "snapshot_index") + 1;
    bool has_quorum = survey_parse_id(root, "leader_id") != 0 && configuration_is_quorum(&members, reached);
    /* A new store is at revision 1, but so is the store of a node that hasn't applied its log yet. So revision 1 proves
       nothing for a node without a quorum, or for a witness, which never applies its log. */
    found.is_empty = found.revision == 1 && has_quorum && !configuration_is_witness(&members, found.member);
    const struct configured_member *self = configuration_find(&members, found.member);
    survey_record_node(survey, self != NULL ? self->node_id : "", survey_parse_id(root, "cluster_id"), found.is_empty);
    survey_record_response(survey, survey_parse_id(root, "cluster_id"), found, &members, has_quorum);
    return NULL;
}

/* Returns true if no other member has the same client address. Members can share one because add_client_urls, when it
   has to guess, uses the default port for all members on a host. */
static bool has_own_address(const struct configuration *members, const struct configured_member *member)
{
    const struct member_url *own = &member->client_urls.items[0];
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member_url *url = &members->items[i].client_urls.items[0];
        if (&members->items[i] != member && url->port == own->port && strcmp(url->host, own->host) == 0) return false;
    }
    return true;
}

/* Records that the node at this member's address has no log. Returns the note for the member. */
static const char *survey_record_empty_node(struct survey *survey, member_id member)
{
    const struct configured_member *listed = configuration_find(&survey->members, member);
    if (listed != NULL && has_own_address(&survey->members, listed))
        survey_record_node(survey, listed->node_id, 0, true);
    return "its node has no data, and is waiting for the others";
}

/* Returns true if a running node at this member's address has denied the request. A node without a leader can't tell a
   wrong password from a new one, and responds with ERR_NO_LEADER. */
static bool is_denied_by(const struct survey *survey, member_id member, enum error error)
{
    const struct configured_member *listed = configuration_find(&survey->members, member);
    bool is_denial = error == ERR_ANONYMOUS || error == ERR_BAD_PASSWORD || error == ERR_BAD_AUTH_TOKEN ||
                     error == ERR_STALE_AUTH_TOKEN || error == ERR_DENIED || error == ERR_NO_LEADER;
    return is_denial && listed != NULL && has_own_address(&survey->members, listed);
}

/* Queries the endpoints, and records the results. `members` has each endpoint's member ID, or is NULL if they are
   unknown. */
static bool survey_query_endpoints(struct survey *survey, const struct remote_options *options,
                                   const member_id *members)
{
    struct node_response responses[CLIENT_ENDPOINTS_MAX];
    uint32_t count = query_nodes(options, NODE_VIEW_PATH, responses);
    for (uint32_t i = 0; i < count; i++) {
        struct arena arena = {0};
        const char *why = responses[i].text;
        if (responses[i].error == ERR_NOT_READY && members != NULL) {
            why = survey_record_empty_node(survey, members[i]);
        } else if (responses[i].error == ERR_OK) {
            why = survey_parse_status(survey, response_parse_json(responses[i].text, &arena));
        }
        struct sighting *sighting = members != NULL ? sighting_of(survey, members[i], MEMBERS_MAX) : NULL;
        if (why != NULL && sighting != NULL) snprintf(sighting->note, sizeof sighting->note, "%s", why);
        if (sighting != NULL) sighting->denied = is_denied_by(survey, members[i], responses[i].error);
        if (why != NULL && members == NULL)
            buffer_append_format(&survey->problems, "%s: %s\n", responses[i].endpoint, why);
        arena_free(&arena);
    }
    node_responses_free(responses, count);
    return count > 0;
}

/* Fills in the members' missing client addresses from `listed`, or guesses them. A node's files contain no client
   addresses, and a running node might not know the addresses of members that it has never connected to. */
static void add_client_urls(struct configuration *members, const struct configuration *listed)
{
    for (uint32_t i = 0; i < members->count; i++) {
        struct configured_member *member = &members->items[i];
        const struct configured_member *known = configuration_find_name(listed, member->node_id);
        if (member->client_urls.count > 0) continue;
        member->client_urls = member_urls_of(member->peer_urls.items[0].host, CLIENT_PORT_DEFAULT);
        if (known != NULL && known->client_urls.count > 0) member->client_urls = known->client_urls;
    }
}

static bool survey_query_remaining(struct survey *survey, const struct remote_options *options)
{
    struct buffer endpoints = {0};
    member_id members[MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < survey->members.count; i++) {
        const struct member_url *url = &survey->members.items[i].client_urls.items[0];
        const struct sighting *sighting = sighting_of(survey, survey->members.items[i].id, MEMBERS_MAX);
        char address[ADDRESS_TEXT_BYTES];
        address_format(address, sizeof address, url->host, url->port);
        if (sighting == NULL || sighting->responded || url->port == 0 || url->host[0] == '\0') continue;
        if (!remote_may_query(options, address)) continue;
        buffer_append_format(&endpoints, "%s%s", count > 0 ? "," : "", address);
        members[count++] = sighting->member;
    }
    struct remote_options to_members = *options;
    remote_keep_scheme(&to_members);
    to_members.endpoints = buffer_string(&endpoints);
    bool good = count == 0 || survey_query_endpoints(survey, &to_members, members);
    buffer_free(&endpoints);
    return good;
}

bool survey_query(struct survey *survey, const struct remote_options *options, const struct configuration *listed)
{
    if (!survey_query_endpoints(survey, options, NULL)) return false;
    add_client_urls(&survey->members, listed);
    return survey_query_remaining(survey, options);
}

void survey_mark_wiped(struct survey *survey)
{
    for (uint32_t i = 0; i < survey->members.count; i++) {
        struct sighting *sighting = survey_member(survey, i);
        for (size_t j = 0; j < survey->node_count && !sighting_is_seen(sighting); j++) {
            const struct found_node *node = &survey->nodes[j];
            if (node->name[0] == '\0' || strcmp(node->name, survey->members.items[i].node_id) != 0) continue;
            sighting->is_wiped = true;
            snprintf(sighting->note, sizeof sighting->note, "%s",
                     node->cluster_id == 0 ? "its node has restarted without data"
                                           : "its node belongs to another cluster now");
        }
    }
}

void survey_free(struct survey *survey)
{
    for (uint32_t i = 0; i < survey->sighting_count; i++) mem_free(survey->sightings[i].directory);
    mem_free(survey->nodes);
    buffer_free(&survey->problems);
}
