#include "codec/kubernetes_object.h"

#include "base/calendar.h"
#include "codec/json.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/kubernetes.pb-c.h"

static struct kubernetes_metadata metadata_with_uid(struct bytes uid)
{
    struct kubernetes_metadata metadata = {.is_readable = false};
    if (uid.size == 0 || uid.size >= sizeof metadata.uid || memchr(uid.data, 0, uid.size) != NULL) return metadata;

    metadata.is_readable = true;
    memcpy(metadata.uid, uid.data, uid.size);
    return metadata;
}

static struct kubernetes_metadata read_protobuf_metadata(struct bytes message, struct arena *arena)
{
    static const struct kubernetes_metadata unreadable = {.is_readable = false};
    ProtobufCMessage *unpacked;
    if (protobuf_unpack(&kubernetes__envelope__descriptor, message, PROTOBUF_MEMORY_BYTES_MAX, arena, &unpacked,
                        NULL) != PROTOBUF_OK)
        return unreadable;

    const Kubernetes__Envelope *envelope = (const void *)unpacked;
    if (envelope->content_encoding.len > 0 || envelope->raw == NULL || envelope->raw->metadata == NULL)
        return unreadable;

    const Kubernetes__ObjectMeta *stored = envelope->raw->metadata;
    struct kubernetes_metadata metadata = metadata_with_uid(proto_bytes(stored->uid));
    metadata.is_marked = metadata.is_readable && stored->deletion_timestamp != NULL;
    if (metadata.is_marked) metadata.deletion_s = stored->deletion_timestamp->seconds;
    return metadata;
}

static struct kubernetes_metadata read_json_metadata(struct bytes text, struct arena *arena)
{
    const json_t *stored = json_object_get(json_parse_document(text, arena), "metadata");
    struct bytes deletion = json_bytes(json_object_get(stored, "deletionTimestamp"));

    struct kubernetes_metadata metadata = metadata_with_uid(json_bytes(json_object_get(stored, "uid")));
    metadata.is_marked = metadata.is_readable && deletion.data != NULL;
    if (metadata.is_marked && !calendar_parse(deletion, 0, &metadata.deletion_s)) metadata.deletion_s = 0;
    return metadata;
}

struct kubernetes_metadata kubernetes_read_metadata(struct bytes value)
{
    struct bytes magic = bytes_of("k8s", sizeof "k8s"); /* with the NUL */
    struct kubernetes_metadata metadata = {.is_readable = false};
    struct arena arena = {0};
    if (bytes_has_prefix(value, magic)) {
        metadata = read_protobuf_metadata(bytes_of(value.data + magic.size, value.size - magic.size), &arena);
    } else if (bytes_has_prefix(value, bytes_of_string("{"))) {
        metadata = read_json_metadata(value, &arena);
    }
    arena_free(&arena);
    return metadata;
}

struct bytes kubernetes_encryption_header(struct bytes value)
{
    enum { FIELD_COUNT = 5 };
    if (!bytes_has_prefix(value, bytes_of_string("k8s:enc:"))) return bytes_of(NULL, 0);

    unsigned colon_count = 0;
    for (size_t i = 0; i < value.size; i++) {
        if (value.data[i] == ':' && ++colon_count == FIELD_COUNT) return bytes_of(value.data, i + 1);
    }
    return bytes_of(NULL, 0);
}
