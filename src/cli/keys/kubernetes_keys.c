#include "cli/keys/kubernetes_keys.h"

#define NAMESPACE_NAME_BYTES_MAX 63u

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

bool kubernetes_is_in_namespace(const struct kubernetes_path *path, struct bytes name)
{
    return bytes_equal(kubernetes_has_kind(path, KUBERNETES_NAMESPACES) ? path->name : path->namespace, name);
}

bool kubernetes_is_defined_by(const struct kubernetes_path *path, struct bytes name)
{
    /* The name is "PLURAL.GROUP", and the kind is "GROUP/PLURAL/". */
    struct bytes plural = bytes_through(name, '.'), group = bytes_after(name, plural.size);
    return plural.size > 0 && path->kind.size == name.size + 1 && bytes_has_prefix(path->kind, group) &&
           path->kind.data[group.size] == '/' &&
           bytes_has_prefix(bytes_after(path->kind, group.size + 1), bytes_of(plural.data, plural.size - 1));
}

bool kubernetes_is_namespace_name(const char *name)
{
    size_t size = strlen(name);
    return size > 0 && size <= NAMESPACE_NAME_BYTES_MAX &&
           strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-") == size && name[0] != '-' && name[size - 1] != '-';
}
