#include "plan/kubernetes_object.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/calendar.h"
#include "base/check.h"
#include "codec/json.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/kubernetes.pb-c.h"

#define RETAIN "Retain"
#define POLICY_FIELD "persistentVolumeReclaimPolicy"

/* ---- fields, by their names in either format ---- */

/* A message or a JSON object. Both are NULL if it is absent. */
struct part {
    const ProtobufCMessage *message;
    const json_t *json;
};

static bool part_exists(struct part part)
{
    return part.message != NULL || part.json != NULL;
}

/* Returns the address of the field's value, or of its element `index`. Returns NULL if there is none. */
static const void *message_value(const ProtobufCMessage *message, const char *name, size_t index)
{
    if (message == NULL) return NULL;
    const ProtobufCFieldDescriptor *field = protobuf_c_message_descriptor_get_field_by_name(message->descriptor, name);
    CHECK(field != NULL);
    const void *value = (const uint8_t *)message + field->offset;
    const void *quantifier = (const uint8_t *)message + field->quantifier_offset;

    if (protobuf_is_repeated(field)) {
        if (index >= *(const size_t *)quantifier) return NULL;
        return *(const uint8_t *const *)value + index * protobuf_value_bytes(field);
    }
    return field->type == PROTOBUF_C_TYPE_MESSAGE || *(const protobuf_c_boolean *)quantifier ? value : NULL;
}

static const json_t *json_value(const json_t *object, const char *name, size_t index)
{
    const json_t *value = json_object_get(object, name);
    if (json_is_array(value)) return json_array_get(value, index);
    return index == 0 && !json_is_null(value) ? value : NULL;
}

/* For a repeated field. */
static size_t part_count(struct part part, const char *name)
{
    size_t count = json_array_size(json_object_get(part.json, name));
    while (message_value(part.message, name, count) != NULL) count++;
    return count;
}

static struct part part_child(struct part part, const char *name, size_t index)
{
    const ProtobufCMessage *const *message = message_value(part.message, name, index);
    return (struct part){message != NULL ? *message : NULL, json_value(part.json, name, index)};
}

/* The result is valid as long as the part. */
static struct bytes part_text(struct part part, const char *name, size_t index)
{
    const ProtobufCBinaryData *binary = message_value(part.message, name, index);
    if (binary != NULL) return proto_bytes(*binary);

    const json_t *value = json_value(part.json, name, index);
    return bytes_of(json_string_value(value), json_string_length(value));
}

/* All numbers that are read have 32 bits in Kubernetes. */
static int64_t part_number(struct part part, const char *name, int64_t absent)
{
    const int64_t *number = message_value(part.message, name, 0);
    if (number != NULL) return (int32_t)*number;

    const json_t *value = json_value(part.json, name, 0);
    double real = json_number_value(value);
    return json_is_number(value) && real >= INT32_MIN && real <= INT32_MAX ? (int64_t)real : absent;
}

static int64_t part_time_s(struct part part, const char *name)
{
    struct part time = part_child(part, name, 0);
    if (time.message != NULL) return ((const Kubernetes__Time *)time.message)->seconds;

    int64_t second;
    return time.json != NULL && calendar_parse(part_text(part, name, 0), 0, &second) ? second : 0;
}

/* ---- reading ---- */

static struct bytes keep(struct bytes text, struct arena *arena)
{
    return bytes_of(arena_copy(arena, text.data, text.size), text.size);
}

static struct bytes read_old_policy(struct part metadata, struct arena *arena)
{
    struct part annotations = {.json = json_object_get(metadata.json, "annotations")};
    if (json_object_get(annotations.json, KUBERNETES_OLD_POLICY) != NULL)
        return keep(part_text(annotations, KUBERNETES_OLD_POLICY, 0), arena);

    for (size_t i = metadata.message != NULL ? part_count(metadata, "annotations") : 0; i-- > 0;) {
        struct part annotation = part_child(metadata, "annotations", i);
        if (bytes_equal(part_text(annotation, "key", 0), bytes_of_string(KUBERNETES_OLD_POLICY)))
            return keep(part_text(annotation, "value", 0), arena);
    }
    return bytes_of(NULL, 0);
}

static void read_volume(struct part stored, struct kubernetes_object *out, struct arena *arena)
{
    struct part spec = part_child(stored, "spec", 0), claim = part_child(spec, "claimRef", 0);
    out->volume = (struct kubernetes_volume){.policy = keep(part_text(spec, POLICY_FIELD, 0), arena),
                                             .old_policy = read_old_policy(part_child(stored, "metadata", 0), arena),
                                             .claim_namespace = keep(part_text(claim, "namespace", 0), arena),
                                             .claim_name = keep(part_text(claim, "name", 0), arena),
                                             .claim_uid = keep(part_text(claim, "uid", 0), arena)};
}

static void read_claim(struct part stored, struct kubernetes_object *out, struct arena *arena)
{
    out->volume_name = keep(part_text(part_child(stored, "spec", 0), "volumeName", 0), arena);
}

static void add_address(struct kubernetes_service *service, struct bytes address, struct arena *arena)
{
    if (address.size > 0 && !bytes_equal(address, bytes_of_string("None")))
        service->addresses[service->address_count++] = keep(address, arena);
}

static void add_port(struct kubernetes_service *service, int64_t port, struct arena *arena)
{
    char text[24];
    snprintf(text, sizeof text, "%" PRId64, port);
    if (port != 0) add_address(service, bytes_of_string(text), arena);
}

static void read_service(struct part stored, struct kubernetes_object *out, struct arena *arena)
{
    struct part spec = part_child(stored, "spec", 0);
    size_t address_count = part_count(spec, "clusterIPs"), port_count = part_count(spec, "ports");
    struct kubernetes_service *service = &out->service;
    service->addresses = arena_alloc(arena, (address_count + port_count + 2) * sizeof *service->addresses);

    add_address(service, part_text(spec, "clusterIP", 0), arena);
    for (size_t i = 0; i < address_count; i++) add_address(service, part_text(spec, "clusterIPs", i), arena);
    for (size_t i = 0; i < port_count; i++)
        add_port(service, part_number(part_child(spec, "ports", i), "nodePort", 0), arena);
    add_port(service, part_number(spec, "healthCheckNodePort", 0), arena);
}

static void read_stateful_set(struct part stored, struct kubernetes_object *out, struct arena *arena)
{
    struct part spec = part_child(stored, "spec", 0);
    struct part retention = part_child(spec, "persistentVolumeClaimRetentionPolicy", 0);
    struct kubernetes_stateful_set *set = &out->stateful_set;
    set->first_ordinal = part_number(part_child(spec, "ordinals", 0), "start", 0);
    set->replica_count = part_number(spec, "replicas", 1);
    set->deletes_claims_when_scaled = bytes_equal(part_text(retention, "whenScaled", 0), bytes_of_string("Delete"));

    set->claim_template_count = part_count(spec, "volumeClaimTemplates");
    set->claim_templates = arena_alloc(arena, set->claim_template_count * sizeof *set->claim_templates);
    for (size_t i = 0; i < set->claim_template_count; i++) {
        struct part metadata = part_child(part_child(spec, "volumeClaimTemplates", i), "metadata", 0);
        set->claim_templates[i] = keep(part_text(metadata, "name", 0), arena);
    }
}

static void read_lease(struct part stored, struct kubernetes_object *out, struct arena *arena)
{
    struct part spec = part_child(stored, "spec", 0);
    out->lease = (struct kubernetes_lease){.holder = keep(part_text(spec, "holderIdentity", 0), arena),
                                           .renewed_s = part_time_s(spec, "renewTime"),
                                           .duration_s = part_number(spec, "leaseDurationSeconds", 0)};
}

static const struct kind_reader {
    const char *kind;
    const ProtobufCMessageDescriptor *type;
    void (*read_spec)(struct part stored, struct kubernetes_object *out, struct arena *arena);
} kind_readers[] = {
    {KUBERNETES_VOLUMES, &kubernetes__volume__descriptor, read_volume},
    {KUBERNETES_CLAIMS, &kubernetes__claim__descriptor, read_claim},
    {KUBERNETES_SERVICES, &kubernetes__service__descriptor, read_service},
    {KUBERNETES_STATEFUL_SETS, &kubernetes__stateful_set__descriptor, read_stateful_set},
    {KUBERNETES_LEASES, &kubernetes__lease__descriptor, read_lease},
    {NULL, &kubernetes__object__descriptor, NULL},
};

static bool read_metadata(struct part metadata, struct kubernetes_object *out, struct arena *arena)
{
    struct bytes uid = part_text(metadata, "uid", 0);
    if (uid.size == 0) return false;

    out->uid = keep(uid, arena);
    out->has_namespace = part_text(metadata, "namespace", 0).size > 0;
    out->is_marked = part_exists(part_child(metadata, "deletionTimestamp", 0));
    out->deletion_s = part_time_s(metadata, "deletionTimestamp");
    out->owner_count = part_count(metadata, "ownerReferences");
    out->owners = arena_alloc(arena, out->owner_count * sizeof *out->owners);
    for (size_t i = 0; i < out->owner_count; i++) {
        struct part owner = part_child(metadata, "ownerReferences", i);
        out->owners[i] = (struct kubernetes_owner){.api_version = keep(part_text(owner, "apiVersion", 0), arena),
                                                   .kind = keep(part_text(owner, "kind", 0), arena),
                                                   .name = keep(part_text(owner, "name", 0), arena),
                                                   .uid = keep(part_text(owner, "uid", 0), arena)};
    }
    return true;
}

/* Returns NULL if the message is malformed. */
static void *unpack_or_null(const ProtobufCMessageDescriptor *type, struct bytes message, struct arena *arena)
{
    ProtobufCMessage *unpacked;
    protobuf_unpack(type, message, PROTOBUF_MEMORY_BYTES_MAX, arena, &unpacked, NULL);
    return unpacked;
}

/* Returns the object, or NULL. */
static void *unpack_object(const ProtobufCMessageDescriptor *type, struct bytes content, struct arena *arena,
                           Kubernetes__Envelope **envelope)
{
    *envelope = unpack_or_null(&kubernetes__envelope__descriptor, content, arena);
    if (*envelope == NULL || (*envelope)->contentencoding.len > 0) return NULL;
    return unpack_or_null(type, proto_bytes((*envelope)->raw), arena);
}

const struct kubernetes_object *kubernetes_read_object(struct bytes kind, struct bytes value, struct arena *arena)
{
    const struct kind_reader *reader = kind_readers;
    while (reader->kind != NULL && !bytes_equal(kind, bytes_of_string(reader->kind))) reader++;

    struct arena scratch = {0};
    struct bytes content;
    struct part stored = {0};
    Kubernetes__Envelope *envelope;
    struct kubernetes_object *object = arena_alloc(arena, sizeof *object);
    memset(object, 0, sizeof *object);
    object->format = kubernetes_unwrap(value, &scratch, &content);
    if (object->format == KUBERNETES_PROTOBUF)
        stored.message = unpack_object(reader->type, content, &scratch, &envelope);
    if (object->format == KUBERNETES_JSON) stored.json = json_parse_document(content, &scratch);

    object->is_readable = read_metadata(part_child(stored, "metadata", 0), object, arena);
    if (object->is_readable && reader->read_spec != NULL) reader->read_spec(stored, object, arena);
    arena_free(&scratch);
    return object;
}

bool kubernetes_may_be_namespace(struct bytes value)
{
    /* With --storage-media-type=application/yaml, the fields are sorted, so each namespace begins like this. */
    if (bytes_has_prefix(value, bytes_of_string("apiVersion: v1\nkind: Namespace\n"))) return true;
    if (kubernetes_value_has_magic(value)) return true;

    struct arena arena = {0};
    const struct kubernetes_object *object = kubernetes_read_object(bytes_of(NULL, 0), value, &arena);
    bool may_be = object->is_readable || object->format == KUBERNETES_CBOR;
    arena_free(&arena);
    return may_be;
}

bool kubernetes_volume_is_exposed(const struct kubernetes_volume *volume)
{
    return volume->policy.size > 0 && !bytes_equal(volume->policy, bytes_of_string(RETAIN));
}

/* ---- editing a volume ---- */

static void set_old_policy(Kubernetes__ObjectMeta *metadata, struct bytes old_policy, struct arena *arena)
{
    struct bytes name = bytes_of_string(KUBERNETES_OLD_POLICY);
    Kubernetes__Annotation **kept = arena_alloc(arena, (metadata->n_annotations + 1) * sizeof *kept);
    size_t count = 0;
    for (size_t i = 0; i < metadata->n_annotations; i++) {
        if (!bytes_equal(proto_bytes(metadata->annotations[i]->key), name)) kept[count++] = metadata->annotations[i];
    }

    if (old_policy.data != NULL) {
        Kubernetes__Annotation *added = kept[count++] = arena_alloc(arena, sizeof *added);
        kubernetes__annotation__init(added);
        added->has_key = added->has_value = true;
        added->key = proto_binary(name);
        added->value = proto_binary(old_policy);
    }
    metadata->annotations = kept;
    metadata->n_annotations = count;
}

static bool retain_protobuf(struct bytes content, struct bytes old_policy, struct arena *arena, struct buffer *out)
{
    Kubernetes__Envelope *envelope;
    Kubernetes__Volume *volume = unpack_object(&kubernetes__volume__descriptor, content, arena, &envelope);
    if (volume == NULL || volume->metadata == NULL || volume->spec == NULL) return false;

    set_old_policy(volume->metadata, old_policy, arena);
    volume->spec->has_persistentvolumereclaimpolicy = true;
    volume->spec->persistentvolumereclaimpolicy = proto_binary(bytes_of_string(RETAIN));

    struct buffer raw = {0};
    protobuf_pack(&volume->base, &raw);
    envelope->raw = proto_binary(buffer_bytes(&raw));
    buffer_append(out, KUBERNETES_PROTOBUF_MAGIC.data, KUBERNETES_PROTOBUF_MAGIC.size);
    protobuf_pack(&envelope->base, out);
    buffer_free(&raw);
    return true;
}

static int append_json_piece(const char *piece, size_t size, void *out)
{
    buffer_append(out, piece, size);
    return 0;
}

static bool set_old_policy_in_json(json_t *metadata, struct bytes old_policy)
{
    if (old_policy.data == NULL) {
        json_object_del(json_object_get(metadata, "annotations"), KUBERNETES_OLD_POLICY);
        return json_is_object(metadata);
    }

    if (!json_is_object(json_object_get(metadata, "annotations")))
        json_object_set_new(metadata, "annotations", json_object());
    return json_object_set_new(json_object_get(metadata, "annotations"), KUBERNETES_OLD_POLICY,
                               json_stringn((const char *)old_policy.data, old_policy.size)) == 0;
}

/* Unlike json_parse_document, this keeps integers exact, or fails. */
static bool retain_json(struct bytes content, struct bytes old_policy, struct buffer *out)
{
    json_t *volume = json_loadb((const char *)content.data, content.size, JSON_ALLOW_NUL, NULL);
    bool is_edited = set_old_policy_in_json(json_object_get(volume, "metadata"), old_policy) &&
                     json_object_set_new(json_object_get(volume, "spec"), POLICY_FIELD, json_string(RETAIN)) == 0;
    if (is_edited) CHECK(json_dump_callback(volume, append_json_piece, out, JSON_COMPACT) == 0);
    json_decref(volume);
    return is_edited;
}

bool kubernetes_retain_volume(struct bytes value, struct bytes old_policy, struct buffer *out)
{
    struct arena arena = {0};
    struct bytes content;
    enum kubernetes_format format = kubernetes_unwrap(value, &arena, &content);
    bool is_edited = format == KUBERNETES_PROTOBUF ? retain_protobuf(content, old_policy, &arena, out)
                                                   : format == KUBERNETES_JSON && retain_json(content, old_policy, out);
    arena_free(&arena);
    return is_edited;
}
