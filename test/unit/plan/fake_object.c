#include "fake_object.h"

#include <jansson.h>
#define ZLIB_CONST
#include <zlib.h>

#include "base/check.h"
#include "base/crc32c.h"

#define OLD_POLICY "coracle/old-reclaim-policy"
#define TIMESTAMP "2026-12-24T13:02:17Z"
#define TIMESTAMP_WITH_MICROSECONDS "2026-12-24T13:02:17.123456Z"
enum { FRAME_HEADER_BYTES = 9, OBJECT_BYTES_MAX = 4096 };

bool fake_is_readable(const struct fake_object *object)
{
    return object->encoding != AS_ENCRYPTED && object->encoding != AS_CBOR;
}

bool fake_has_kind(const struct fake_object *object, const char *kind)
{
    return strncmp(object->path, kind, strlen(kind)) == 0;
}

/* All tests use these two namespaces. */
static const char *namespace_of(const struct fake_object *object)
{
    return strstr(object->path, "/shop/") != NULL ? "shop" : strstr(object->path, "/blog/") != NULL ? "blog" : NULL;
}

/* ---- protobuf ---- */

static void put_varint(struct buffer *out, uint64_t number)
{
    for (; number >= 0x80; number >>= 7) buffer_append_byte(out, (uint8_t)(number | 0x80));
    buffer_append_byte(out, (uint8_t)number);
}

void fake_put_number(struct buffer *out, unsigned field, uint64_t number)
{
    put_varint(out, field << 3);
    put_varint(out, number);
}

static void put_bytes(struct buffer *out, unsigned field, struct bytes content)
{
    put_varint(out, field << 3 | 2);
    put_varint(out, content.size);
    buffer_append(out, content.data, content.size);
}

/* Kubernetes also writes the strings that are empty. */
void fake_put_text(struct buffer *out, unsigned field, const char *text)
{
    put_bytes(out, field, bytes_of_string(text != NULL ? text : ""));
}

void fake_put_message(struct buffer *out, unsigned field, struct buffer *message)
{
    put_bytes(out, field, buffer_bytes(message));
    buffer_free(message);
    *message = (struct buffer){0};
}

static void put_time(struct buffer *out, unsigned field)
{
    struct buffer time = {0};
    fake_put_number(&time, 1, FAKE_DELETION_S);
    fake_put_number(&time, 2, 0);
    fake_put_message(out, field, &time);
}

static void put_annotation(struct buffer *metadata, const char *key, const char *value)
{
    struct buffer entry = {0};
    fake_put_text(&entry, 1, key);
    fake_put_text(&entry, 2, value);
    fake_put_message(metadata, 12, &entry);
}

static void put_metadata(struct buffer *out, const struct fake_object *object)
{
    struct buffer metadata = {0}, part = {0};
    fake_put_text(&metadata, 1, strrchr(object->path, '/') + 1);
    fake_put_text(&metadata, 2, NULL);
    fake_put_text(&metadata, 3, namespace_of(object));
    fake_put_text(&metadata, 5, object->uid);
    fake_put_number(&metadata, 7, (uint64_t)object->generation);
    put_time(&metadata, 8);
    if (object->is_marked) put_time(&metadata, 9);
    if (object->old_policy != NULL) put_annotation(&metadata, OLD_POLICY, object->old_policy);
    put_annotation(&metadata, "note", "Delete");

    for (const struct fake_owner *owner = object->owners; owner < object->owners + FAKE_OWNERS_MAX; owner++) {
        if (owner->kind == NULL) continue;
        fake_put_text(&part, 1, owner->kind);
        fake_put_text(&part, 3, owner->name);
        fake_put_text(&part, 4, owner->uid);
        fake_put_text(&part, 5, owner->api_version);
        fake_put_number(&part, 6, true);
        fake_put_message(&metadata, 13, &part);
    }
    fake_put_text(&metadata, 14, "example.org/finalizer");
    fake_put_message(out, 1, &metadata);
}

static void put_volume_spec(struct buffer *spec, const struct fake_object *volume)
{
    struct buffer claim = {0};
    fake_put_text(spec, 3, "ReadWriteOnce");
    if (volume->claim_name != NULL) {
        fake_put_text(&claim, 1, "PersistentVolumeClaim");
        fake_put_text(&claim, 2, volume->claim_namespace);
        fake_put_text(&claim, 3, volume->claim_name);
        fake_put_text(&claim, 4, volume->claim_uid);
        fake_put_message(spec, 4, &claim);
    }
    fake_put_text(spec, 5, volume->policy);
    fake_put_text(spec, 6, "standard");
}

static void put_service_spec(struct buffer *spec, const struct fake_object *service)
{
    struct buffer port = {0};
    fake_put_number(&port, 3, 80);
    fake_put_number(&port, 5, (uint64_t)service->node_port);
    fake_put_message(spec, 1, &port);
    fake_put_text(spec, 3, service->address);
    fake_put_number(spec, 12, (uint64_t)service->health_port);
    if (service->address != NULL) fake_put_text(spec, 18, service->address);
    if (service->second_address != NULL) fake_put_text(spec, 18, service->second_address);
}

static void put_stateful_set_spec(struct buffer *spec, const struct fake_object *set)
{
    struct buffer part = {0}, metadata = {0};
    if (set->replicas >= 0) fake_put_number(spec, 1, (uint64_t)set->replicas);
    if (set->claim_template != NULL) {
        fake_put_text(&metadata, 1, set->claim_template);
        fake_put_message(&part, 1, &metadata);
        fake_put_message(spec, 4, &part);
    }
    fake_put_text(&part, 1, "Delete");
    fake_put_text(&part, 2, set->when_scaled);
    fake_put_message(spec, 10, &part);
    if (set->first_ordinal != 0) {
        fake_put_number(&part, 1, (uint64_t)set->first_ordinal);
        fake_put_message(spec, 11, &part);
    }
}

static void put_protobuf(struct buffer *out, const struct fake_object *object)
{
    struct buffer raw = {0}, part = {0};
    put_metadata(&raw, object);
    if (fake_has_kind(object, "persistentvolumes/")) put_volume_spec(&part, object);
    if (fake_has_kind(object, "persistentvolumeclaims/")) fake_put_text(&part, 3, object->volume_name);
    if (fake_has_kind(object, "services/specs/")) put_service_spec(&part, object);
    if (fake_has_kind(object, "statefulsets/")) put_stateful_set_spec(&part, object);
    if (fake_has_kind(object, "leases/")) {
        fake_put_text(&part, 1, object->holder);
        fake_put_number(&part, 2, (uint64_t)object->duration_s);
        put_time(&part, 4);
    }
    fake_put_message(&raw, 2, &part);
    fake_put_text(&part, 1, "Bound");
    fake_put_message(&raw, 3, &part);

    buffer_append(out, "k8s", 4);
    fake_put_text(&part, 1, "v1");
    fake_put_message(out, 1, &part);
    fake_put_message(out, 2, &raw);
    fake_put_text(out, 3, NULL);
    fake_put_text(out, 4, NULL);
}

/* ---- JSON ---- */

static json_t *number_unless(int number, int absent)
{
    return number != absent ? json_integer(number) : NULL;
}

static json_t *json_spec(const struct fake_object *object)
{
    if (fake_has_kind(object, "persistentvolumes/")) {
        json_t *claim = object->claim_name == NULL ? NULL
                                                   : json_pack("{ss*ssss*}", "namespace", object->claim_namespace,
                                                               "name", object->claim_name, "uid", object->claim_uid);
        return json_pack("{so*ss*}", "claimRef", claim, "persistentVolumeReclaimPolicy", object->policy);
    }
    if (fake_has_kind(object, "services/specs/")) {
        return json_pack("{s[{siso*}]ss*s[s*s*]so*}", "ports", "port", 80, "nodePort",
                         number_unless(object->node_port, 0), "clusterIP", object->address, "clusterIPs",
                         object->address, object->second_address, "healthCheckNodePort",
                         number_unless(object->health_port, 0));
    }
    if (fake_has_kind(object, "statefulsets/")) {
        json_t *templates =
            object->claim_template != NULL ? json_pack("[{s{ss}}]", "metadata", "name", object->claim_template) : NULL;
        return json_pack("{so*so*s{ssss*}s{so*}}", "replicas", number_unless(object->replicas, -1),
                         "volumeClaimTemplates", templates, "persistentVolumeClaimRetentionPolicy", "whenDeleted",
                         "Delete", "whenScaled", object->when_scaled, "ordinals", "start",
                         number_unless(object->first_ordinal, 0));
    }
    if (fake_has_kind(object, "leases/")) {
        return json_pack("{ss*siss}", "holderIdentity", object->holder, "leaseDurationSeconds", object->duration_s,
                         "renewTime", TIMESTAMP_WITH_MICROSECONDS);
    }
    return json_pack("{ss*}", "volumeName", object->volume_name);
}

static void put_json(struct buffer *out, const struct fake_object *object)
{
    json_t *owners = json_array();
    for (const struct fake_owner *owner = object->owners; owner < object->owners + FAKE_OWNERS_MAX; owner++) {
        if (owner->kind == NULL) continue;
        json_array_append_new(owners, json_pack("{ssssssss}", "apiVersion", owner->api_version, "kind", owner->kind,
                                                "name", owner->name, "uid", owner->uid));
    }
    json_t *metadata = json_pack("{ssss*ss*siss*s{ss*ss}so}", "name", strrchr(object->path, '/') + 1, "namespace",
                                 namespace_of(object), "uid", object->uid, "generation", object->generation,
                                 "deletionTimestamp", object->is_marked ? TIMESTAMP : NULL, "annotations", OLD_POLICY,
                                 object->old_policy, "note", "Delete", "ownerReferences", owners);
    json_t *root = json_pack("{soso}", "metadata", metadata, "spec", json_spec(object));

    char text[OBJECT_BYTES_MAX];
    size_t size = json_dumpb(root, text, sizeof text, JSON_COMPACT);
    CHECK(size > 0 && size <= sizeof text);
    buffer_append(out, text, size);
    buffer_append_byte(out, '\n');
    json_decref(root);
}

/* ---- the layers around an object ---- */

void fake_put_frame(struct buffer *out, uint8_t algorithm, struct bytes body)
{
    const uint8_t start[] = {0, 'k', '8', 's', algorithm};
    buffer_append(out, start, sizeof start);
    buffer_append_u32(out, crc32c(crc32c(0, start, sizeof start), body.data, body.size));
    buffer_append(out, body.data, body.size);
}

void fake_put_deflated(struct buffer *out, struct bytes plain)
{
    enum { WINDOW_BITS = 9, MEMORY_LEVEL = 1 }; /* the least, since tests compress many small objects */
    z_stream stream = {.next_in = plain.data, .avail_in = (uInt)plain.size};
    CHECK(deflateInit2(&stream, 1, Z_DEFLATED, -WINDOW_BITS, MEMORY_LEVEL, Z_DEFAULT_STRATEGY) == Z_OK);
    put_varint(out, plain.size);

    stream.avail_out = (uInt)deflateBound(&stream, plain.size);
    buffer_reserve(out, stream.avail_out);
    stream.next_out = out->data + out->size;
    CHECK(deflate(&stream, Z_FINISH) == Z_STREAM_END);
    buffer_truncate(out, out->size + stream.total_out);
    deflateEnd(&stream);
}

void fake_encode(const struct fake_object *object, struct buffer *out)
{
    enum fake_encoding encoding = object->encoding;
    struct buffer plain = {0}, body = {0};
    (encoding == AS_JSON || encoding == AS_COMPRESSED_JSON ? put_json : put_protobuf)(&plain, object);

    if (encoding == AS_COMPRESSED_PROTOBUF || encoding == AS_COMPRESSED_JSON) {
        fake_put_deflated(&body, buffer_bytes(&plain));
        fake_put_frame(out, 1, buffer_bytes(&body));
    } else {
        /* Only the prefix of an unreadable value is real. The plain text follows, which nobody may search. */
        if (encoding == AS_ENCRYPTED) buffer_append_string(out, "k8s:enc:aescbc:v1:first:");
        if (encoding == AS_CBOR) buffer_append_string(out, "\xd9\xd9\xf7");
        buffer_append(out, plain.data, plain.size);
    }
    buffer_free(&plain);
    buffer_free(&body);
}

/* ---- finding fields ---- */

static uint64_t read_varint(struct reader *reader)
{
    uint64_t number = 0;
    for (unsigned shift = 0;; shift += 7) {
        uint8_t byte = reader_u8(reader);
        number |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80) return number;
    }
}

bool fake_next_field(struct reader *message, struct fake_field *out)
{
    if (reader_left(message) == 0) return false;
    const uint8_t *start = message->at;
    uint64_t tag = read_varint(message), type = tag & 7;
    if (type == 0) read_varint(message);

    out->number = (unsigned)(tag >> 3);
    out->content = reader_bytes(message, type == 2 ? read_varint(message) : type == 1 ? 8 : type == 5 ? 4 : 0);
    out->encoded = bytes_of(start, (size_t)(message->at - start));
    CHECK(!message->failed);
    return true;
}

struct bytes fake_find_field(struct bytes message, unsigned number)
{
    struct bytes found = {0};
    struct reader reader = reader_of(message);
    for (struct fake_field field; fake_next_field(&reader, &field);) {
        if (field.number == number) found = field.content;
    }
    return found;
}

static bool is_text(struct bytes found, const char *expected)
{
    return expected == NULL ? found.data == NULL : found.data != NULL && bytes_equal(found, bytes_of_string(expected));
}

static bool protobuf_volume_has(struct bytes value, const char *policy, const char *old_policy)
{
    struct bytes raw = fake_find_field(bytes_of(value.data + 4, value.size - 4), 2), annotation = {0};
    struct reader metadata = reader_of(fake_find_field(raw, 1));
    for (struct fake_field field; fake_next_field(&metadata, &field);) {
        if (field.number != 12 || !is_text(fake_find_field(field.content, 1), OLD_POLICY)) continue;
        if (annotation.data != NULL) return false;
        annotation = fake_find_field(field.content, 2);
    }
    return is_text(fake_find_field(fake_find_field(raw, 2), 5), policy) && is_text(annotation, old_policy);
}

static bool is_json_text(const json_t *object, const char *name, const char *expected)
{
    const json_t *text = json_object_get(object, name);
    return is_text(bytes_of(json_string_value(text), json_string_length(text)), expected);
}

static bool json_volume_has(struct bytes value, const char *policy, const char *old_policy)
{
    json_t *volume = json_loadb((const char *)value.data, value.size, JSON_REJECT_DUPLICATES, NULL);
    const json_t *annotations = json_object_get(json_object_get(volume, "metadata"), "annotations");
    bool has = is_json_text(json_object_get(volume, "spec"), "persistentVolumeReclaimPolicy", policy) &&
               is_json_text(annotations, OLD_POLICY, old_policy);
    json_decref(volume);
    return has;
}

bool fake_volume_has(struct bytes value, const char *policy, const char *old_policy)
{
    uint8_t plain[OBJECT_BYTES_MAX];
    if (value.data[0] == 0) {
        struct reader body = reader_of(value);
        reader_bytes(&body, FRAME_HEADER_BYTES);
        value = bytes_of(plain, read_varint(&body));
        z_stream stream = {
            .next_in = body.at, .avail_in = (uInt)reader_left(&body), .next_out = plain, .avail_out = sizeof plain};
        CHECK(inflateInit2(&stream, -MAX_WBITS) == Z_OK && inflate(&stream, Z_FINISH) == Z_STREAM_END);
        inflateEnd(&stream);
    }
    if (value.data[0] == '{') return json_volume_has(value, policy, old_policy);
    return bytes_has_prefix(value, bytes_of("k8s", 4)) && protobuf_volume_has(value, policy, old_policy);
}
