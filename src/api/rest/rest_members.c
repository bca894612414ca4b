/*
 * rest_members.c - /v1/cluster/members: lists and changes the membership. A member is identified by its node_id, or by
 * its ID in hexadecimal.
 */
#include <inttypes.h>

#include "api/handlers.h"
#include "api/rest/rest.h"
#include "api/status/cluster_status.h"
#include "base/hex.h"
#include "base/release.h"
#include "codec/base64.h"
#include "codec/json.h"

/* ---- reading requests ---- */

/* Parses a member ID of exactly 16 hexadecimal digits. Returns 0 for anything else. */
static member_id members_read_id(struct bytes text)
{
    member_id id;
    return text.size == HEX_NUMBER_DIGITS && hex_decode_number(text, &id) ? id : 0;
}

static const struct configured_member *members_find_member(const struct api *api, struct bytes name)
{
    const struct configuration *members = api_log(api)->members;
    char text[NODE_ID_BYTES_MAX + 1] = "";
    if (name.size == 0 || name.size > NODE_ID_BYTES_MAX) return NULL;
    memcpy(text, name.data, name.size);
    const struct configured_member *found = configuration_find_name(members, text);
    return found != NULL ? found : configuration_find(members, members_read_id(name));
}

static enum error members_fail_unknown(const struct api *api, struct bytes name, struct buffer *why)
{
    const struct configuration *members = api_log(api)->members;
    buffer_append_format(why, "unknown member \"%.*s\"; the members are ", (int)name.size, (const char *)name.data);
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        buffer_append_string(why, i == 0 ? "" : ", ");
        if (member->node_id[0] != 0) buffer_append_string(why, member->node_id);
        if (member->node_id[0] == 0) buffer_append_format(why, "%016" PRIx64, member->id);
    }
    return ERR_NO_MEMBER;
}

/* Reads an array like ["http://10.0.0.4:6666"]. */
static enum error members_read_urls(const struct api *api, const json_t *array, struct member_urls *out,
                                    struct buffer *why)
{
    size_t count = json_array_size(array);
    bool good = count > 0 && count <= MEMBER_URLS_MAX;
    for (size_t i = 0; good && i < count; i++) {
        struct member_url url = {0};
        struct bytes text = json_bytes(json_array_get(array, i));
        good = text.data != NULL && member_url_parse(text, &url) && (!url.https || api->host->encrypts_members);
        if (good) out->items[out->count++] = url;
    }
    if (good) return ERR_OK;
    return rest_body_reject("peer_urls", "an array of one to four URLs like \"http://10.0.0.4:6666\"", why);
}

static enum error members_read_flag(const json_t *value, const char *name, bool *out, struct buffer *why)
{
    *out = json_is_true(value);
    return json_is_boolean(value) ? ERR_OK : rest_body_reject(name, "true or false", why);
}

static enum error read_replaced(const struct api *api, struct bytes text, const struct configured_member **out,
                                struct buffer *why)
{
    if (text.data == NULL) return rest_body_reject("replaces", "a member's name or id", why);
    *out = members_find_member(api, text);
    return *out != NULL ? ERR_OK : members_fail_unknown(api, text, why);
}

/* Reads the public key of a join token. */
static enum error read_token_key(struct bytes text, struct public_key *out, struct buffer *why)
{
    bool good = base64_decoded_bytes(text) == KEY_BYTES && base64_decode(text, out->bytes);
    return good ? ERR_OK : rest_body_reject("token_key", "32 bytes in base64", why);
}

static enum error members_read_change(const struct api_call *call, struct bytes text, struct member_change *change,
                                      struct buffer *why)
{
    static const char *const adding[] = {"peer_urls", "learner",   "witness",    "replaces",
                                         "force",     "token_key", "token_ends", NULL};
    static const char *const updating[] = {"peer_urls", NULL};
    struct arena arena = {0};
    json_t *body, *value;
    const char *name;
    bool learner = false;
    int64_t join_token_expiry_s = 0;
    const struct configured_member *old = NULL; /* the member to replace */
    enum error error = rest_body_parse(call, text, &arena, &body, why);
    if (error == ERR_OK) error = rest_body_check_names(body, change->kind == MEMBER_ADD ? adding : updating, why);
    json_object_foreach (body, name, value) {
        if (error != ERR_OK) break;
        if (strcmp(name, "peer_urls") == 0) {
            error = members_read_urls(call->api, value, &change->member.peer_urls, why);
        } else if (strcmp(name, "replaces") == 0) {
            error = read_replaced(call->api, json_bytes(value), &old, why);
        } else if (strcmp(name, "token_key") == 0) {
            error = read_token_key(json_bytes(value), &change->member.key, why);
        } else if (strcmp(name, "token_ends") == 0) {
            error = rest_body_number(value, name, &join_token_expiry_s, why);
        } else if (strcmp(name, "witness") == 0) {
            error = members_read_flag(value, name, &change->member.witness, why);
        } else {
            error = members_read_flag(value, name, strcmp(name, "learner") == 0 ? &learner : &change->forced, why);
        }
    }
    if (old != NULL) change->member.replaces = old->id;
    if (old != NULL && change->member.peer_urls.count == 0) change->member.peer_urls = old->peer_urls;
    if (error == ERR_OK && change->member.peer_urls.count == 0) {
        error = rest_reject(why, ERR_BAD_REQUEST,
                            "\"peer_urls\" is missing: the URLs where other members can reach this one");
    }
    if (error == ERR_OK && learner && change->member.witness) {
        error = rest_reject(why, ERR_BAD_REQUEST, "a witness can't be a learner, because its only purpose is to vote");
    }
    change->member.role = learner ? MEMBER_LEARNER : MEMBER_JOINING;
    change->member.join_token_expiry_s = (uint64_t)join_token_expiry_s;
    arena_free(&arena);
    return error;
}

/* ---- requests ---- */

/* Appends the field that lists what a removed member's machine can still use against this cluster. */
static void append_survives_removal(const struct api *api, struct buffer *out)
{
    const struct configuration *members = api_log(api)->members;
    bool has_users = kv_users(api->kv)->enabled, uses_jwt = api->host->uses_jwt;
    const struct {
        const char *name;
        bool survives;
    } credentials[] = {
        {"address", api_trusts_addresses(api)},  {"cluster_secret", !public_key_is_none(&members->secret_key)},
        {"certificate", api->host->has_peer_ca}, {"jwt_key", has_users && uses_jwt},
        {"password_hashes", has_users},
    };

    json_append_format(out, ",'survives_removal':[");
    for (size_t i = 0; i < ARRAY_COUNT(credentials); i++) {
        if (credentials[i].survives) json_append_format(out, ",%s", credentials[i].name);
    }
    json_append_format(out, "]");
}

/* `changed` is the member that the request has added, changed or removed, or 0 if there is none. */
static enum api_wait reply_members(const struct api_call *call, member_id changed)
{
    const struct api *api = call->api;
    struct buffer body = {0};
    api->refresh_member(api->user);
    json_append_format(&body, "{");
    if (changed != 0) json_append_format(&body, "'member_id':'%016" PRIx64 "',", changed);
    char release[RELEASE_TEXT_BYTES];
    release_format(api_log(api)->members->release, release);
    json_append_format(&body, "'cluster_release':%s", release);
    append_survives_removal(api, &body);
    api_write_members(api, &body);
    json_append_format(&body, "}");
    return api_reply_json(call, &body);
}

/* Rejects a membership change. A caller who isn't root gets a permission error instead of `error`, because the message
   in `why` may reveal member names. */
static enum api_wait rest_reject_member_change(struct api_call *call, enum error error, struct buffer *why)
{
    enum error denied = permissions_check_admin(kv_users(call->api->kv), &call->awaited_request.caller);
    if (denied != ERR_OK) buffer_free(why);
    return api_fail(call, denied != ERR_OK ? denied : error, why);
}

/* Appends the names of the members that are unreachable or run an older release. */
static void explain_old_members(const struct api *api, struct buffer *why)
{
    const struct configuration *members = api_log(api)->members;
    uint32_t newest = release_of(api->host->version);
    for (uint32_t i = 0; i < api->host->member.peer_count; i++) {
        uint32_t release = release_of(api->host->member.peers[i].version);
        if (release > newest) newest = release;
    }
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        bool self = member->id == api_log(api)->self;
        const struct peer_stats *peer = api_find_peer(api->host, member->id);
        const char *version = self ? api->host->version : peer != NULL ? peer->version : "";
        bool reachable = self || (peer != NULL && peer->reachable);
        if (reachable && release_of(version) == newest) continue;
        buffer_append_format(why, "%s%s %s%s", why->size == 0 ? "" : ", ", member->node_id,
                             reachable ? "runs " : "is unreachable", reachable ? version : "");
    }
    if (why->size > 0) buffer_append_string(why, ": all members must be reachable and run the new release");
}

static enum api_wait finish_member_change(struct api_call *call, const struct kv_result *result)
{
    const struct api *api = call->api;
    struct buffer why = {0};
    if (result->error == ERR_OK) return reply_members(call, call->changed_member);
    if (result->error == ERR_OLD_MEMBERS) {
        api->refresh_member(api->user);
        explain_old_members(api, &why);
    }
    return api_fail(call, result->error, &why);
}

static enum api_wait propose_member_change(struct api_call *call, const struct member_change *change)
{
    call->finish = finish_member_change;
    call->changed_member = change->member.id;
    return api_propose_change(&call->awaited_request, change);
}

/* Changes, promotes or removes an existing member. */
static enum api_wait begin_member_change(struct api_call *call, const struct http1_request *request, struct bytes name,
                                         bool promotes)
{
    const struct api *api = call->api;
    struct buffer why = {0};
    struct member_change change = {.kind = promotes ? MEMBER_PROMOTE : MEMBER_UPDATE};
    enum error error = ERR_OK;
    if (request->method == HTTP1_DELETE && !promotes) {
        change.kind = MEMBER_REMOVE;
        if (!rest_read_flag(request->query, "force", &change.forced, &why)) error = ERR_BAD_REQUEST;
    } else if (request->method != (promotes ? HTTP1_POST : HTTP1_PUT)) {
        return api_fail_method(call, promotes ? "POST" : "PUT, DELETE");
    } else if (!promotes) {
        error = members_read_change(call, request->body, &change, &why);
    }
    const struct configured_member *member = members_find_member(api, name);
    if (error == ERR_OK && member == NULL) error = members_fail_unknown(api, name, &why);
    if (error != ERR_OK) return rest_reject_member_change(call, error, &why);
    change.member.id = member->id;
    return propose_member_change(call, &change);
}

enum api_wait api_member_change(struct api_call *call, const struct http1_request *request)
{
    static const char promote[] = "/promote";
    struct bytes path = api_path_below(request, "/v1/cluster/members/");
    size_t size = strlen(promote);
    bool promotes = path.size > size && memcmp(path.data + path.size - size, promote, size) == 0;
    struct buffer name = {0};
    enum api_wait wait = API_DONE;
    if (http1_percent_decode(bytes_of(path.data, path.size - (promotes ? size : 0)), &name)) {
        wait = begin_member_change(call, request, buffer_bytes(&name), promotes);
    } else {
        api_fail(call, ERR_BAD_REQUEST, NULL);
    }
    buffer_free(&name);
    return wait;
}

enum api_wait api_members(struct api_call *call, const struct http1_request *request)
{
    (void)request;
    return reply_members(call, 0);
}

enum api_wait api_member_add(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    struct member_change change = {.kind = MEMBER_ADD, .member.id = api_new_member_id(call->api)};
    enum error error = members_read_change(call, request->body, &change, &why);
    return error == ERR_OK ? propose_member_change(call, &change) : rest_reject_member_change(call, error, &why);
}

/* Reads a body like {"release": "0.5"}. If the body names no release, uses the release that this node runs. */
static enum error read_release(const struct api_call *call, struct bytes text, uint32_t *out, struct buffer *why)
{
    static const char *const names[] = {"release", NULL};
    *out = release_of(call->api->host->version);
    if (text.size == 0) return ERR_OK;

    struct arena arena = {0};
    json_t *body;
    enum error error = rest_body_parse(call, text, &arena, &body, why);
    if (error == ERR_OK) error = rest_body_check_names(body, names, why);
    if (error == ERR_OK && json_object_get(body, "release") != NULL) {
        const char *release = json_get_text(body, "release");
        *out = strlen(release) < RELEASE_TEXT_BYTES ? release_of(release) : 0;
        if (*out == 0) error = rest_body_reject("release", "a release like \"0.5\"", why);
    }
    arena_free(&arena);
    return error;
}

enum api_wait api_upgrade(struct api_call *call, const struct http1_request *request)
{
    struct member_change change = {.kind = MEMBERS_RAISE_RELEASE};
    struct buffer why = {0};
    enum error error = read_release(call, request->body, &change.release, &why);
    return error == ERR_OK ? propose_member_change(call, &change) : api_fail(call, error, &why);
}
