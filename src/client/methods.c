#include "client/methods.h"

#include "base/check.h"

#define METHOD_ROW(name, path, response, traits) [ETCD_##name] = {path, &response##__descriptor, traits},
static const struct client_method_row rows[ETCD_METHOD_COUNT] = {ETCD_METHODS(METHOD_ROW)};
#undef METHOD_ROW

const struct client_method_row *client_method_row(enum client_method method)
{
    CHECK((unsigned)method < ETCD_METHOD_COUNT);
    return &rows[method];
}

ProtobufCMessage *client_unpack(const ProtobufCMessageDescriptor *type, struct bytes message, struct arena *arena)
{
    ProtobufCMessage *unpacked;
    /* Don't limit the decoded size: the client itself requested this response. */
    enum protobuf_verdict verdict = protobuf_unpack(type, message, SIZE_MAX, arena, &unpacked, NULL);
    return verdict == PROTOBUF_OK ? unpacked : NULL;
}

Etcdserverpb__WatchRequest client_watch_request(Etcdserverpb__WatchCreateRequest *create)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = create;
    return request;
}

int64_t client_watch_next(int64_t start_revision, const Etcdserverpb__WatchResponse *response)
{
    if (response->n_events > 0) return response->events[response->n_events - 1]->kv->mod_revision + 1;
    if (response->canceled || (response->created && start_revision != 0)) return start_revision;
    /* The response is a progress notification, or confirms a new watch without a start revision. In both cases, the
       watch is up to date with the header's revision. */
    return response->header->revision + 1;
}
