/* cluster_service.c - the Cluster service: lists and changes the membership. */
#include "api/etcd/etcd.h"
#include "api/handlers.h"
#include "codec/protobuf_message.h"
#include "proto/etcd/rpc.pb-c.h"

/* ---- members ---- */

/* The next three functions allocate their results in the call's arena. */
static char **url_texts(struct etcd_call *call, const struct member_urls *urls, size_t *count)
{
    char **texts = arena_alloc(&call->arena, urls->count * sizeof texts[0]);
    for (uint32_t i = 0; i < urls->count; i++) {
        struct buffer text = {0};
        member_url_append(&urls->items[i], &text);
        texts[i] = arena_copy(&call->arena, text.data, text.size);
        buffer_free(&text);
    }
    *count = urls->count;
    return texts;
}

static Etcdserverpb__Member *member_message(struct etcd_call *call, const struct configured_member *member)
{
    Etcdserverpb__Member *message = arena_alloc(&call->arena, sizeof *message);
    etcdserverpb__member__init(message);
    message->id = member->id;
    message->name = (char *)member->node_id;
    message->peerurls = url_texts(call, &member->peer_urls, &message->n_peerurls);
    if (member->node_id[0] != 0 && !member->witness) {
        message->clienturls = url_texts(call, api_client_urls(call->api->host, member), &message->n_clienturls);
    }
    message->islearner = member->role == MEMBER_LEARNER;
    return message;
}

static Etcdserverpb__Member **member_messages(struct etcd_call *call, size_t *count)
{
    const struct configuration *members = api_log(call->api)->members;
    call->api->refresh_member(call->api->user);
    Etcdserverpb__Member **messages = arena_alloc(&call->arena, members->count * sizeof messages[0]);
    for (uint32_t i = 0; i < members->count; i++) messages[i] = member_message(call, &members->items[i]);
    *count = members->count;
    return messages;
}

/* Responds with the list of members. All methods but MemberAdd share this function, because their responses have the
   same fields. The response headers of the Cluster service have no revision. */
static void members_finish(struct etcd_call *call, const struct kv_result *result)
{
    (void)result;
    Etcdserverpb__MemberListResponse response = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    response.members = member_messages(call, &response.n_members);
    etcd_append_header_at(call, 0);
    protobuf_pack(&response.base, call->out);
}

static enum api_wait member_list_begin(struct etcd_call *call)
{
    if (((const Etcdserverpb__MemberListRequest *)call->request)->linearizable) return API_READ;
    members_finish(call, NULL);
    return API_DONE;
}

/* ---- changes ---- */

static bool cluster_read_urls(const struct api *api, size_t count, char *const *texts, struct member_urls *out)
{
    if (count == 0 || count > MEMBER_URLS_MAX) return false;
    for (size_t i = 0; i < count; i++) {
        struct bytes text = bytes_trim(bytes_of_string(texts[i]), " \t\n\v\f\r");
        struct member_url url = {0};
        bool socket = member_socket_parse(text, &url);
        if (!socket && (strstr(texts[i], "://") == NULL || !member_url_parse(text, &url))) return false;
        if (url.https && !api->host->encrypts_members) return false;
        out->items[out->count++] = url;
    }
    return true;
}

static bool comes_before(const struct member_url *a, const struct member_url *b)
{
    char left[ADDRESS_TEXT_BYTES], right[ADDRESS_TEXT_BYTES];
    address_format(left, sizeof left, a->host, a->port);
    address_format(right, sizeof right, b->host, b->port);
    return a->https != b->https ? b->https : strcmp(left, right) < 0;
}

/* Sorts the URLs by their text. etcd does so for MemberAdd, but not for MemberUpdate. */
static void sort_urls(struct member_urls *urls)
{
    for (uint32_t i = 1; i < urls->count; i++) {
        for (uint32_t j = i; j > 0 && comes_before(&urls->items[j], &urls->items[j - 1]); j--) {
            struct member_url moved = urls->items[j];
            urls->items[j] = urls->items[j - 1];
            urls->items[j - 1] = moved;
        }
    }
}

static enum api_wait member_add_begin(struct etcd_call *call)
{
    const Etcdserverpb__MemberAddRequest *request = call->request;
    struct member_change change = {
        .kind = MEMBER_ADD,
        .member = {.id = api_new_member_id(call->api), .role = request->islearner ? MEMBER_LEARNER : MEMBER_JOINING}};
    if (!cluster_read_urls(call->api, request->n_peerurls, request->peerurls, &change.member.peer_urls))
        return etcd_fail(call, ETCD_ERROR_BAD_MEMBER_URLS);
    sort_urls(&change.member.peer_urls);
    call->member_add.id = change.member.id;
    return api_propose_change(&call->awaited_request, &change);
}

static void member_add_finish(struct etcd_call *call, const struct kv_result *result)
{
    struct api *api = call->api;
    (void)result;
    const struct configured_member *added = configuration_find(api_log(api)->members, call->member_add.id);
    Etcdserverpb__MemberAddResponse response = ETCDSERVERPB__MEMBER_ADD_RESPONSE__INIT;
    if (added != NULL) response.member = member_message(call, added);
    response.members = member_messages(call, &response.n_members);
    etcd_append_header_at(call, 0);
    protobuf_pack(&response.base, call->out);
}

/* Proposes a change of an existing member. Rejects member ID 0 without proposing, because a log entry can't represent
   that ID. */
static enum api_wait propose_by_member_id(struct etcd_call *call, const struct member_change *change)
{
    if (change->member.id == 0) return etcd_fail(call, ETCD_ERROR_MEMBER_NOT_FOUND);
    return api_propose_change(&call->awaited_request, change);
}

static enum api_wait member_remove_begin(struct etcd_call *call)
{
    struct member_change change = {.kind = MEMBER_REMOVE,
                                   .member.id = ((const Etcdserverpb__MemberRemoveRequest *)call->request)->id};
    return propose_by_member_id(call, &change);
}

static enum api_wait member_update_begin(struct etcd_call *call)
{
    const Etcdserverpb__MemberUpdateRequest *request = call->request;
    struct member_change change = {.kind = MEMBER_UPDATE, .member.id = request->id};
    if (!cluster_read_urls(call->api, request->n_peerurls, request->peerurls, &change.member.peer_urls))
        return etcd_fail(call, ETCD_ERROR_BAD_MEMBER_URLS);
    return propose_by_member_id(call, &change);
}

static enum api_wait member_promote_begin(struct etcd_call *call)
{
    struct member_change change = {.kind = MEMBER_PROMOTE,
                                   .member.id = ((const Etcdserverpb__MemberPromoteRequest *)call->request)->id};
    return propose_by_member_id(call, &change);
}

/* ---- the service ---- */

/* Only root may change the membership. The table below still allows any caller, because the leader enforces that rule
   (replog/core/membership_change.c). */
#define MEMBER_METHOD(rpc, json, name, who, finished)                                                                  \
    {                                                                                                                  \
        ETCD_METHOD(etcdserverpb, "Cluster/" rpc, "cluster/member/" json, name),                                       \
            .callers = who, .begin = name##_begin, .finish = finished                                                  \
    }

static const struct etcd_method methods[] = {
    MEMBER_METHOD("MemberList", "list", member_list, ETCD_FOR_USERS, members_finish),
    MEMBER_METHOD("MemberAdd", "add", member_add, ETCD_FOR_ANYBODY, member_add_finish),
    MEMBER_METHOD("MemberRemove", "remove", member_remove, ETCD_FOR_ANYBODY, members_finish),
    MEMBER_METHOD("MemberUpdate", "update", member_update, ETCD_FOR_ANYBODY, members_finish),
    MEMBER_METHOD("MemberPromote", "promote", member_promote, ETCD_FOR_ANYBODY, members_finish),
};
const struct etcd_service etcd_cluster_service = {methods, ARRAY_COUNT(methods), .is_sheddable = false};
