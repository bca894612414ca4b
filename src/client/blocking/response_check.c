#include "client/blocking/response_check.h"

#include "base/utf8.h"
#include "kv/lessor.h"
#include "store/store_request.h"

/* The maximum number of JSON values in a REST response, which limits its parsed tree to a few hundred MiB. Legitimate
   responses are paginated, and far smaller. */
#define RESPONSE_VALUES_MAX (1024u * 1024)

#define BAD_HEADER "its header is missing, or has an invalid revision"
#define BAD_KEY "it has a key that wasn't requested"
#define BAD_TTL "it has an invalid TTL"

static bool is_revision(int64_t revision)
{
    return revision >= 0 && revision < INT64_MAX;
}

static bool is_header(const Etcdserverpb__ResponseHeader *header)
{
    return header != NULL && is_revision(header->revision);
}

static bool is_in_range(ProtobufCBinaryData returned, ProtobufCBinaryData key, ProtobufCBinaryData range_end)
{
    struct bytes one = proto_bytes(returned), end = proto_bytes(range_end);
    struct bytes first = key.len > 0 ? proto_bytes(key) : bytes_of("", 1);
    if (end.size == 0) return bytes_equal(one, first);
    return bytes_compare(one, first) >= 0 && (range_is_endless(end) || bytes_compare(one, end) < 0);
}

static const char *check_range_response(const Etcdserverpb__RangeRequest *request,
                                        const Etcdserverpb__RangeResponse *response)
{
    if (!is_header(response->header)) return BAD_HEADER;
    if (response->more && response->n_kvs == 0 && !request->count_only)
        return "it indicates more keys, but contains none";

    bool ascends = request->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY &&
                   request->sort_order != ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    for (size_t i = 0; i < response->n_kvs; i++) {
        ProtobufCBinaryData key = response->kvs[i]->key;
        if (!is_in_range(key, request->key, request->range_end)) return BAD_KEY;
        if (ascends && i > 0 && bytes_compare(proto_bytes(response->kvs[i - 1]->key), proto_bytes(key)) >= 0)
            return "its keys are out of order";
    }
    return NULL;
}

static const char *check_watch_response(const Etcdserverpb__WatchCreateRequest *request,
                                        Etcdserverpb__WatchResponse *response)
{
    if (!response->canceled && !is_header(response->header)) return BAD_HEADER;

    utf8_sanitize(response->cancel_reason);
    for (size_t i = 0; i < response->n_events; i++) {
        const Mvccpb__Event *event = response->events[i];
        if (event->kv == NULL) return "an event has no key";
        if (!is_in_range(event->kv->key, request->key, request->range_end)) return BAD_KEY;
        if (event->kv->mod_revision == 0 || !is_revision(event->kv->mod_revision))
            return "an event has an invalid revision";
        if (event->type != MVCCPB__EVENT__EVENT_TYPE__PUT && event->type != MVCCPB__EVENT__EVENT_TYPE__DELETE)
            return "an event has an unknown type";
    }
    return NULL;
}

static void sanitize_all(char **texts, size_t count)
{
    for (size_t i = 0; i < count; i++) utf8_sanitize(texts[i]);
}

static void sanitize_member_list(Etcdserverpb__Member **members, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        utf8_sanitize(members[i]->name);
        sanitize_all(members[i]->peerurls, members[i]->n_peerurls);
        sanitize_all(members[i]->clienturls, members[i]->n_clienturls);
    }
}

static const char *check_status_response(Etcdserverpb__StatusResponse *response)
{
    utf8_sanitize(response->version);
    utf8_sanitize(response->storageversion);
    sanitize_all(response->errors, response->n_errors);
    if (response->downgradeinfo != NULL) utf8_sanitize(response->downgradeinfo->targetversion);

    /* Reject a database size that would overflow when `coracle endpoint status` multiplies it by 100 to print a
       percentage. */
    return response->dbsizeinuse >= 0 && response->dbsizeinuse <= INT64_MAX / 100 ? NULL
                                                                                  : "it has an invalid database size";
}

const char *response_check(const ProtobufCMessage *request, ProtobufCMessage *response)
{
    const ProtobufCMessageDescriptor *type = response->descriptor;
    if (type == &etcdserverpb__range_response__descriptor) {
        return check_range_response((const Etcdserverpb__RangeRequest *)request,
                                    (Etcdserverpb__RangeResponse *)response);
    } else if (type == &etcdserverpb__watch_response__descriptor) {
        const Etcdserverpb__WatchRequest *watch = (const Etcdserverpb__WatchRequest *)request;
        return check_watch_response(watch->create_request, (Etcdserverpb__WatchResponse *)response);
    } else if (type == &etcdserverpb__txn_response__descriptor) {
        return is_header(((Etcdserverpb__TxnResponse *)response)->header) ? NULL : BAD_HEADER;
    } else if (type == &etcdserverpb__hash_kvresponse__descriptor) {
        return is_header(((Etcdserverpb__HashKVResponse *)response)->header) ? NULL : BAD_HEADER;
    } else if (type == &etcdserverpb__lease_grant_response__descriptor) {
        int64_t ttl_s = ((Etcdserverpb__LeaseGrantResponse *)response)->ttl;
        return ttl_s > 0 && ttl_s <= LESSOR_TTL_MAX_S ? NULL : BAD_TTL;
    } else if (type == &etcdserverpb__lease_keep_alive_response__descriptor) {
        return ((Etcdserverpb__LeaseKeepAliveResponse *)response)->ttl <= LESSOR_TTL_MAX_S ? NULL : BAD_TTL;
    } else if (type == &v3lockpb__lock_response__descriptor) {
        return ((V3lockpb__LockResponse *)response)->key.len > 0 ? NULL : "the lock has no key";
    } else if (type == &v3electionpb__campaign_response__descriptor) {
        const V3electionpb__LeaderKey *leader = ((V3electionpb__CampaignResponse *)response)->leader;
        return leader != NULL && leader->key.len > 0 ? NULL : "the leader has no key";
    } else if (type == &etcdserverpb__status_response__descriptor) {
        return check_status_response((Etcdserverpb__StatusResponse *)response);
    } else if (type == &etcdserverpb__member_list_response__descriptor) {
        Etcdserverpb__MemberListResponse *list = (Etcdserverpb__MemberListResponse *)response;
        sanitize_member_list(list->members, list->n_members);
    } else if (type == &etcdserverpb__member_add_response__descriptor) {
        Etcdserverpb__MemberAddResponse *added = (Etcdserverpb__MemberAddResponse *)response;
        if (added->member == NULL) return "it lacks the new member";
        sanitize_member_list(added->members, added->n_members);
    } else if (type == &etcdserverpb__downgrade_response__descriptor) {
        utf8_sanitize(((Etcdserverpb__DowngradeResponse *)response)->version);
    } else if (type == &etcdserverpb__snapshot_response__descriptor) {
        utf8_sanitize(((Etcdserverpb__SnapshotResponse *)response)->version);
    }
    return NULL;
}

/* JSON_DEPTH_MAX limits this recursion. */
static void sanitize_tree(json_t *value)
{
    /* The tree owns its strings, and sanitizing keeps their size. */
    if (json_text(value) != NULL) utf8_sanitize((char *)json_text(value));
    for (size_t i = 0; i < json_array_size(value); i++) sanitize_tree(json_array_get(value, i));

    const char *name;
    json_t *member;
    json_object_foreach (value, name, member) {
        bool is_data = json_text(member) != NULL && (strcmp(name, "k") == 0 || strcmp(name, "v") == 0);
        if (!is_data) sanitize_tree(member);
    }
}

const json_t *response_parse_json(const char *body, struct arena *arena)
{
    struct bytes text = bytes_of_string(body);
    bool is_within_limit = text.size <= RESPONSE_VALUES_MAX || json_count_values(text) <= RESPONSE_VALUES_MAX;
    json_t *root = is_within_limit ? json_parse(text, arena, NULL) : NULL;
    if (!json_is_object(root)) return NULL;

    sanitize_tree(root);
    return root;
}
