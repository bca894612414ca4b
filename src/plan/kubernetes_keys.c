#include "plan/kubernetes_keys.h"

#include "base/types.h"

#define NAMESPACE_NAME_BYTES_MAX 63u
#define ORDINAL_DIGITS_MAX 10u /* it has 32 bits */

/* Returns the start of `text` up to and including the first `end`, or nothing if it has none. */
static struct bytes bytes_through(struct bytes text, char end)
{
    const uint8_t *found = text.size > 0 ? memchr(text.data, end, text.size) : NULL;
    return bytes_of(text.data, found != NULL ? (size_t)(found + 1 - text.data) : 0);
}

static struct bytes bytes_after(struct bytes whole, size_t offset)
{
    return bytes_of(whole.data + offset, whole.size - offset);
}

static struct bytes kind_of_path(struct bytes path)
{
    struct bytes first = bytes_through(path, '/');
    bool is_group = bytes_through(first, '.').size > 0;
    if (!is_group && !bytes_equal(first, bytes_of_string("services/"))) return first;

    struct bytes second = bytes_through(bytes_after(path, first.size), '/');
    return bytes_of(path.data, second.size > 0 ? first.size + second.size : 0);
}

struct kubernetes_path kubernetes_split_path(struct bytes path)
{
    struct bytes kind = kind_of_path(path);
    struct bytes rest = bytes_after(path, kind.size), namespace = bytes_through(rest, '/');
    struct bytes name = bytes_after(rest, namespace.size);

    /* No object has a slash in its name. Such a key belongs to another program, which has its own layout. */
    if (kind.size == 0 || bytes_through(name, '/').size > 0) return (struct kubernetes_path){.name = path};
    if (namespace.size > 0) namespace.size--;
    return (struct kubernetes_path){.kind = kind, .namespace = namespace, .name = name};
}

void kubernetes_append_key(struct buffer *out, struct bytes api_prefix, const struct kubernetes_path *path)
{
    buffer_append(out, api_prefix.data, api_prefix.size);
    buffer_append(out, path->kind.data, path->kind.size);
    buffer_append(out, path->namespace.data, path->namespace.size);
    if (path->namespace.size > 0) buffer_append_byte(out, '/');
    buffer_append(out, path->name.data, path->name.size);
}

bool kubernetes_is_in_namespace(const struct kubernetes_path *path, struct bytes name)
{
    return bytes_equal(kubernetes_has_kind(path, KUBERNETES_NAMESPACES) ? path->name : path->namespace, name);
}

bool kubernetes_is_container(const struct kubernetes_path *path)
{
    return kubernetes_has_kind(path, KUBERNETES_NAMESPACES) || kubernetes_has_kind(path, KUBERNETES_DEFINITIONS);
}

bool kubernetes_holds_data(const struct kubernetes_path *path)
{
    return kubernetes_is_container(path) || kubernetes_has_kind(path, KUBERNETES_CLAIMS) ||
           kubernetes_has_kind(path, KUBERNETES_VOLUMES);
}

bool kubernetes_append_definition_name(struct buffer *out, const struct kubernetes_path *path)
{
    /* The kind is "GROUP/PLURAL/", and the name is "PLURAL.GROUP". */
    struct bytes group = bytes_through(path->kind, '/');
    if (bytes_through(group, '.').size == 0) return false;

    buffer_append(out, path->kind.data + group.size, path->kind.size - group.size - 1);
    buffer_append_byte(out, '.');
    buffer_append(out, group.data, group.size - 1);
    return true;
}

static void append_lowercase(struct buffer *out, struct bytes kind)
{
    for (size_t i = 0; i < kind.size; i++) {
        uint8_t letter = kind.data[i];
        buffer_append_byte(out, letter >= 'A' && letter <= 'Z' ? (uint8_t)(letter - 'A' + 'a') : letter);
    }
}

static void append_plural(struct buffer *out, struct bytes kind)
{
    append_lowercase(out, kind);
    uint8_t last = kind.size > 1 ? kind.data[kind.size - 1] : 0, before = kind.size > 1 ? kind.data[kind.size - 2] : 0;
    if (last == 'y' && memchr("aeiou", before, 5) == NULL) {
        out->size--;
        buffer_append_string(out, "ie");
    } else if (last == 's' || last == 'x' || (last == 'h' && (before == 'c' || before == 's'))) {
        buffer_append_byte(out, 'e');
    }
    buffer_append_string(out, "s/");
}

/* Returns the path's kind if it isn't the plural, and otherwise NULL. */
static const char *irregular_kind_of(struct bytes kind)
{
    static const char *const kinds[][2] = {
        {"Endpoints", "services/endpoints/"},      {"Ingress", "ingress/"},          {"Node", KUBERNETES_NODES},
        {"ReplicationController", "controllers/"}, {"Service", KUBERNETES_SERVICES},
    };
    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        if (bytes_equal(kind, bytes_of_string(kinds[i][0]))) return kinds[i][1];
    }
    return NULL;
}

/* A built-in group has no dot, or ends with ".k8s.io". `group` includes its slash. */
static bool may_be_built_in(struct bytes group)
{
    struct bytes ending = bytes_of_string(".k8s.io/");
    if (bytes_through(group, '.').size == 0) return true;
    return group.size > ending.size && bytes_equal(bytes_after(group, group.size - ending.size), ending);
}

void kubernetes_append_owner_key(struct buffer *out, struct bytes api_prefix, struct bytes namespace,
                                 const struct kubernetes_owner *owner, unsigned variant)
{
    /* The first two variants are those of a custom kind. The others are those of a built-in one, or else of a custom kind
       that is its own plural, such as Redis. */
    struct bytes group = bytes_through(owner->api_version, '/');
    bool is_built_in = variant >= 2 && may_be_built_in(group), has_namespace = variant % 2 == 0;
    const char *irregular = is_built_in || group.size == 0 ? irregular_kind_of(owner->kind) : NULL;

    struct buffer kind = {0};
    if (!is_built_in) buffer_append(&kind, group.data, group.size);
    if (irregular != NULL) {
        buffer_append_string(&kind, irregular);
    } else if (variant >= 2 && !is_built_in) {
        append_lowercase(&kind, owner->kind);
        buffer_append_byte(&kind, '/');
    } else {
        append_plural(&kind, owner->kind);
    }
    kubernetes_append_key(
        out, api_prefix,
        &(struct kubernetes_path){buffer_bytes(&kind), has_namespace ? namespace : bytes_of(NULL, 0), owner->name});
    buffer_free(&kind);
}

bool kubernetes_split_ordinal(struct bytes pod_name, struct bytes *set_name, int64_t *ordinal)
{
    size_t at = pod_name.size;
    while (at > 0 && pod_name.data[at - 1] >= '0' && pod_name.data[at - 1] <= '9') at--;
    if (at < 2 || at == pod_name.size || pod_name.size - at > ORDINAL_DIGITS_MAX || pod_name.data[at - 1] != '-')
        return false;

    *set_name = bytes_of(pod_name.data, at - 1);
    for (*ordinal = 0; at < pod_name.size; at++) *ordinal = *ordinal * 10 + (pod_name.data[at] - '0');
    return true;
}

bool kubernetes_is_namespace_name(const char *name)
{
    size_t size = strlen(name);
    return size > 0 && size <= NAMESPACE_NAME_BYTES_MAX &&
           strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-") == size && name[0] != '-' && name[size - 1] != '-';
}
