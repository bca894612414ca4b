/* method_table.c - the list of the etcd services, and the lookup of a method by its gRPC path or its JSON path. */
#include "api/etcd/stream.h"
#include "base/check.h"
#include "codec/json.h"

/* Searched linearly, so the most frequently called methods come first. */
static const struct etcd_service *const services[] = {
    &etcd_kv_service,          &etcd_watch_service, &etcd_lease_service, &etcd_cluster_service,
    &etcd_maintenance_service, &etcd_auth_service,  &etcd_lock_service,  &etcd_health_service,
};

size_t etcd_method_number(const struct etcd_method *method)
{
    size_t first = 0;
    for (size_t i = 0; i < ARRAY_COUNT(services); i++) {
        /* If the method lies before this service's table in memory, the subtraction wraps around to a huge index, which
           fails the check below. */
        size_t index = ((uintptr_t)method - (uintptr_t)services[i]->methods) / sizeof *method;
        if (index < services[i]->count) return first + index;
        first += services[i]->count;
    }
    CHECK(false);
}

bool etcd_is_login(const struct etcd_method *method)
{
    return strcmp(method->path, "/etcdserverpb.Auth/Authenticate") == 0;
}

bool etcd_is_watch(const struct etcd_method *method)
{
    return method == etcd_watch_service.methods;
}

bool etcd_is_open_ended(const struct etcd_method *method)
{
    return method->stream != NULL && method->stream != &etcd_range_stream;
}

bool etcd_is_sheddable(const struct etcd_method *method)
{
    size_t number = etcd_method_number(method), i = 0;
    while (number >= services[i]->count) number -= services[i++]->count;
    return services[i]->is_sheddable;
}

const struct etcd_method *etcd_method_at(size_t number)
{
    for (size_t i = 0; i < ARRAY_COUNT(services); i++) {
        if (number < services[i]->count) return &services[i]->methods[number];
        number -= services[i]->count;
    }
    return NULL;
}

static const struct etcd_method *find_etcd_method(bool (*is_meant)(const struct etcd_method *method, struct bytes path),
                                                  struct bytes path)
{
    for (size_t i = 0; i < ARRAY_COUNT(services); i++) {
        for (size_t j = 0; j < services[i]->count; j++) {
            if (is_meant(&services[i]->methods[j], path)) return &services[i]->methods[j];
        }
    }
    return NULL;
}

/* Aliases: additional paths that etcd's JSON gateway accepts, each with the path that it stands for. */
static const struct {
    const char *path, *meant;
} json_aliases[] = {
    {"kv/lease/revoke", "lease/revoke"},
    {"kv/lease/timetolive", "lease/timetolive"},
    {"kv/lease/leases", "lease/leases"},
};

/* Removes the gateway's prefix. etcd still serves that of its version 3.3, which some clients use by default. */
static bool skip_json_root(struct bytes *path)
{
    static const char *const roots[] = {ETCD_JSON_ROOT, "/v3beta/"};
    for (size_t i = 0; i < ARRAY_COUNT(roots); i++) {
        struct bytes root = bytes_of_string(roots[i]);
        if (!bytes_has_prefix(*path, root)) continue;
        *path = bytes_of(path->data + root.size, path->size - root.size);
        return true;
    }
    return false;
}

bool etcd_is_json_path(struct bytes path)
{
    return skip_json_root(&path);
}

static bool has_path(const struct etcd_method *method, struct bytes path)
{
    return bytes_equal(path, bytes_of_string(method->path));
}

const struct etcd_method *etcd_method_of(struct bytes path)
{
    return find_etcd_method(has_path, path);
}

static bool has_json_path(const struct etcd_method *method, struct bytes below_root)
{
    return method->json_path != NULL &&
           bytes_equal(below_root, bytes_of_string(method->json_path + strlen(ETCD_JSON_ROOT)));
}

const struct etcd_method *etcd_method_of_json(struct bytes path)
{
    if (!skip_json_root(&path)) return NULL;
    for (size_t i = 0; i < ARRAY_COUNT(json_aliases); i++) {
        if (bytes_equal(path, bytes_of_string(json_aliases[i].path))) path = bytes_of_string(json_aliases[i].meant);
    }
    return find_etcd_method(has_json_path, path);
}

/* Returns the position of the last slash in "/package.Service/Method", or 0 if there is only the first one. */
static size_t last_slash(struct bytes path)
{
    size_t at = path.size;
    while (at > 0 && path.data[at - 1] != '/') at--;
    return at > 0 ? at - 1 : 0;
}

static bool is_in_service(const struct etcd_method *method, struct bytes service)
{
    struct bytes path = bytes_of_string(method->path);
    return bytes_equal(service, bytes_of(path.data, last_slash(path)));
}

void etcd_describe_unknown(struct bytes path, struct buffer *out)
{
    size_t slash = last_slash(path);
    if (slash == 0) {
        buffer_append_string(out, "malformed method name: ");
        json_append_format(out, "%.*s", JSON_BYTES(path));
        return;
    }
    struct bytes service = bytes_of(path.data + 1, slash - 1);
    if (find_etcd_method(is_in_service, bytes_of(path.data, slash)) != NULL) {
        buffer_append_string(out, "unknown method ");
        buffer_append(out, path.data + slash + 1, path.size - slash - 1);
        buffer_append_string(out, " for service ");
    } else {
        buffer_append_string(out, "unknown service ");
    }
    buffer_append(out, service.data, service.size);
}
