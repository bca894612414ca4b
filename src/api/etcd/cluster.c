/* cluster.c - the service Cluster: lists and changes the members. */
#include "api/etcd/etcd.h"
#include "api/handlers.h"
#include "base/protobuf.h"
#include "proto/etcd/rpc.pb-c.h"

/* ---- members ---- */

static void append_urls(struct buffer *out, uint32_t field, const struct member_urls *urls)
{
    for (uint32_t i = 0; i < urls->count; i++) {
        struct buffer text = {0};
        member_url_append(&urls->items[i], &text);
        protobuf_append_bytes_present(out, field, buffer_bytes(&text));
        buffer_free(&text);
    }
}

static void append_member(struct buffer *out, uint32_t field, const struct api_host *host,
                          const struct configured_member *member)
{
    struct buffer body = {0};
    protobuf_append_number(&body, 1, member->id);
    protobuf_append_bytes(&body, 2, bytes_of_string(member->node_id));
    append_urls(&body, 3, &member->peer_urls);
    if (member->node_id[0] != 0 && !member->witness) append_urls(&body, 4, api_client_urls(host, member));
    protobuf_append_number(&body, 5, member->role == MEMBER_LEARNER);
    protobuf_append_bytes_present(out, field, buffer_bytes(&body));
    buffer_free(&body);
}

/* Appends all members. The headers of this service's answers have no revision. */
static void append_members(struct api *api, uint32_t field, struct buffer *out)
{
    const struct configuration *members = api_log(api)->members;
    api->refresh_member(api->user);
    for (uint32_t i = 0; i < members->count; i++) append_member(out, field, api->host, &members->items[i]);
}

static void members_finish(struct etcd_call *call, const struct kv_result *result)
{
    (void)result;
    etcd_append_header_at(call, 0);
    append_members(call->api, 2, call->out);
}

static enum api_wait member_list_begin(struct etcd_call *call)
{
    if (((const Etcdserverpb__MemberListRequest *)call->request)->linearizable) return API_READ;
    members_finish(call, NULL);
    return API_DONE;
}

/* ---- changes ---- */

static struct bytes without_spaces(const char *text)
{
    static const char spaces[] = " \t\n\v\f\r";
    text += strspn(text, spaces);
    size_t size = strlen(text);
    while (size > 0 && strchr(spaces, text[size - 1]) != NULL) size--;
    return bytes_of(text, size);
}

static bool read_urls(const struct api *api, size_t count, char *const *texts, struct member_urls *out)
{
    if (count == 0 || count > MEMBER_URLS_MAX) return false;
    for (size_t i = 0; i < count; i++) {
        struct bytes text = without_spaces(texts[i]);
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

/* etcd sorts the URLs of a new member by their text, but not those of an update. */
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
    if (!read_urls(call->api, request->n_peerurls, request->peerurls, &change.member.peer_urls))
        return etcd_fail(call, ETCD_ERROR_BAD_MEMBER_URLS);
    sort_urls(&change.member.peer_urls);
    return api_propose_change(&call->awaited_request, &change);
}

static void member_add_finish(struct etcd_call *call, const struct kv_result *result)
{
    struct api *api = call->api;
    struct buffer *out = call->out;
    (void)result;
    const struct configured_member *added = configuration_find(api_log(api)->members, call->awaited_request.member);
    etcd_append_header_at(call, 0);
    if (added != NULL) append_member(out, 2, api->host, added);
    append_members(api, 3, out);
}

/* Proposes a change of a member. No member has the id 0, and the log can't represent it. */
static enum api_wait propose(struct etcd_call *call, const struct member_change *change)
{
    if (change->member.id == 0) return etcd_fail(call, ETCD_ERROR_MEMBER_NOT_FOUND);
    return api_propose_change(&call->awaited_request, change);
}

static enum api_wait member_remove_begin(struct etcd_call *call)
{
    struct member_change change = {.kind = MEMBER_REMOVE,
                                   .member.id = ((const Etcdserverpb__MemberRemoveRequest *)call->request)->id};
    return propose(call, &change);
}

static enum api_wait member_update_begin(struct etcd_call *call)
{
    const Etcdserverpb__MemberUpdateRequest *request = call->request;
    struct member_change change = {.kind = MEMBER_UPDATE, .member.id = request->id};
    if (!read_urls(call->api, request->n_peerurls, request->peerurls, &change.member.peer_urls))
        return etcd_fail(call, ETCD_ERROR_BAD_MEMBER_URLS);
    return propose(call, &change);
}

static enum api_wait member_promote_begin(struct etcd_call *call)
{
    struct member_change change = {.kind = MEMBER_PROMOTE,
                                   .member.id = ((const Etcdserverpb__MemberPromoteRequest *)call->request)->id};
    return propose(call, &change);
}

/* ---- the service ---- */

/* Only root may change the members. The leader judges that when it makes the change
   (replog/cluster/membership_change.c). */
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
const struct etcd_service etcd_cluster_service = {methods, ARRAY_COUNT(methods)};
