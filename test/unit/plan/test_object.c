/* Reads stored Kubernetes objects in each encoding, and edits volumes. */
#include "../unit.h"
#include "fake_cluster.h"

static const enum fake_encoding readable_encodings[] = {AS_PROTOBUF, AS_JSON, AS_COMPRESSED_PROTOBUF,
                                                        AS_COMPRESSED_JSON};
#define FOR_EACH_READABLE(encoding)                                                                                    \
    for (const enum fake_encoding *encoding = readable_encodings;                                                      \
         encoding < readable_encodings + ARRAY_COUNT(readable_encodings); encoding++)

#define NO_ANNOTATION bytes_of(NULL, 0)
#define assert_text(found, expected) assert_true(bytes_equal(found, bytes_of_string(expected)))

static struct arena arena; /* has all values and results */

static struct bytes keep(struct buffer *buffer)
{
    struct bytes kept = bytes_of(arena_copy(&arena, buffer->data, buffer->size), buffer->size);
    buffer_free(buffer);
    return kept;
}

static struct bytes encode(struct fake_object object, enum fake_encoding encoding)
{
    struct buffer value = {0};
    object.encoding = encoding;
    fake_encode(&object, &value);
    return keep(&value);
}

static const struct kubernetes_object *read_as(const char *kind, struct bytes value)
{
    return kubernetes_read_object(bytes_of_string(kind), value, &arena);
}

static const struct kubernetes_object *store_and_read(struct fake_object object, enum fake_encoding encoding)
{
    struct bytes kind = kubernetes_split_path(bytes_of_string(object.path)).kind;
    return kubernetes_read_object(kind, encode(object, encoding), &arena);
}

static const struct fake_object bound_volume = {VOLUME,
                                                .uid = "volume-1",
                                                .policy = "Delete",
                                                .claim_namespace = "shop",
                                                .claim_name = "data",
                                                .claim_uid = "claim-1"};

/* ---- fields ---- */

TEST(metadata_has_the_uid_the_mark_and_the_owners)
{
    FOR_EACH_READABLE(encoding)
    {
        struct fake_object secret = {SECRET, .uid = "secret-1", .is_marked = true,
                                     .owners = {OWNED_BY_SET, OWNED_BY_WIDGET}};
        const struct kubernetes_object *object = store_and_read(secret, *encoding);
        assert_true(object->is_readable && object->is_marked && object->has_namespace);
        assert_text(object->uid, "secret-1");
        assert_int_equal(object->deletion_s, FAKE_DELETION_S);
        assert_int_equal(object->owner_count, 2);
        assert_text(object->owners[0].uid, "set-1");
        assert_text(object->owners[1].api_version, "example.org/v1");
        assert_text(object->owners[1].kind, "Widget");
        assert_text(object->owners[1].name, "first");

        object = store_and_read((struct fake_object){SHOP, .uid = "shop-1"}, *encoding);
        assert_true(object->is_readable && !object->is_marked && !object->has_namespace && object->owner_count == 0);
    }
}

TEST(only_the_objects_own_metadata_counts)
{
    const struct kubernetes_object *object =
        read_as("example.org/widgets/", bytes_of_string("{\"spec\":{\"metadata\":{\"uid\":\"b\",\"deletionTimestamp\":"
                                                        "\"2026-12-24T13:02:17Z\"},\"size\":123456789012345678901234},"
                                                        "\"metadata\":{\"uid\":\"a\",\"deletionTimestamp\":null}}"));
    assert_text(object->uid, "a");
    assert_false(object->is_marked);
}

TEST(a_volume_and_its_claim_name_each_other)
{
    FOR_EACH_READABLE(encoding)
    {
        const struct kubernetes_volume *volume = &store_and_read(bound_volume, *encoding)->volume;
        assert_text(volume->policy, "Delete");
        assert_null(volume->old_policy.data);
        assert_text(volume->claim_namespace, "shop");
        assert_text(volume->claim_name, "data");
        assert_text(volume->claim_uid, "claim-1");

        struct fake_object claim = {CLAIM, .uid = "claim-1", .volume_name = "disk"};
        assert_text(store_and_read(claim, *encoding)->volume_name, "disk");
    }
}

TEST(every_policy_but_retain_exposes_a_volume)
{
    static const struct {
        const char *policy;
        bool is_exposed;
    } cases[] = {{"Delete", true}, {"Recycle", true}, {"Shred", true}, {"Retain", false}, {NULL, false}};
    FOR_EACH_READABLE(encoding)
    {
        for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
            struct fake_object stored = {VOLUME, .uid = "volume-1", .policy = cases[i].policy, .old_policy = "Delete"};
            const struct kubernetes_volume *volume = &store_and_read(stored, *encoding)->volume;
            assert_int_equal(kubernetes_volume_is_exposed(volume), cases[i].is_exposed);
            assert_text(volume->old_policy, "Delete");
        }
    }
}

static bool has_address(const struct kubernetes_service *service, const char *address)
{
    for (size_t i = 0; i < service->address_count; i++) {
        if (bytes_equal(service->addresses[i], bytes_of_string(address))) return true;
    }
    return false;
}

TEST(a_service_has_its_addresses_and_node_ports)
{
    FOR_EACH_READABLE(encoding)
    {
        struct fake_object stored = {SERVICE,
                                     .uid = "service-1",
                                     .address = "10.0.0.7",
                                     .node_port = 30080,
                                     .health_port = 31000,
                                     .second_address = "fd00::7"};
        const struct kubernetes_service *service = &store_and_read(stored, *encoding)->service;
        assert_true(has_address(service, "10.0.0.7") && has_address(service, "fd00::7"));
        assert_true(has_address(service, "30080") && has_address(service, "31000"));
        assert_false(has_address(service, "80"));

        struct fake_object headless = {SERVICE, .uid = "service-1", .address = "None"};
        assert_int_equal(store_and_read(headless, *encoding)->service.address_count, 0);
    }
}

TEST(a_stateful_set_has_its_ordinals_and_claim_templates)
{
    FOR_EACH_READABLE(encoding)
    {
        struct fake_object stored = {
            SET, .uid = "set-1", .replicas = 0, .first_ordinal = 5, .when_scaled = "Delete", .claim_template = "data"};
        const struct kubernetes_stateful_set *set = &store_and_read(stored, *encoding)->stateful_set;
        assert_true(set->replica_count == 0 && set->first_ordinal == 5 && set->deletes_claims_when_scaled);
        assert_int_equal(set->claim_template_count, 1);
        assert_text(set->claim_templates[0], "data");

        set = &store_and_read((struct fake_object){SET, .uid = "set-1", .replicas = -1}, *encoding)->stateful_set;
        assert_true(set->replica_count == 1 && set->first_ordinal == 0 && !set->deletes_claims_when_scaled);
    }
}

TEST(a_lease_has_its_holder_and_its_times)
{
    FOR_EACH_READABLE(encoding)
    {
        struct fake_object stored = {"leases/shop/lock", .uid = "lease-1", .holder = "manager", .duration_s = 137};
        const struct kubernetes_lease *lease = &store_and_read(stored, *encoding)->lease;
        assert_text(lease->holder, "manager");
        assert_int_equal(lease->duration_s, 137);
        assert_int_equal(lease->renewed_s, FAKE_DELETION_S);
    }
}

/* ---- values that can't be read ---- */

static void assert_unreadable(struct bytes value, enum kubernetes_format format)
{
    const struct kubernetes_object *object = read_as(KUBERNETES_VOLUMES, value);
    assert_int_equal(object->format, format);
    assert_true(!object->is_readable && object->uid.size == 0 && object->volume.policy.size == 0);

    struct buffer edited = {0};
    assert_false(kubernetes_retain_volume(value, bytes_of_string("Delete"), &edited));
    assert_int_equal(edited.size, 0);
}

TEST(encrypted_values_and_cbor_are_recognized_but_not_read)
{
    assert_unreadable(encode(bound_volume, AS_ENCRYPTED), KUBERNETES_ENCRYPTED);
    assert_unreadable(encode(bound_volume, AS_CBOR), KUBERNETES_CBOR);

    assert_text(kubernetes_encryption_header(encode(bound_volume, AS_ENCRYPTED)), "k8s:enc:aescbc:v1:first:");
    assert_text(kubernetes_encryption_header(bytes_of_string("k8s:enc:aescbc:v1:first")), "");
    assert_text(kubernetes_encryption_header(encode(bound_volume, AS_JSON)), "");
}

TEST(malformed_values_are_unreadable)
{
    assert_unreadable(bytes_of(NULL, 0), KUBERNETES_UNKNOWN_FORMAT);
    assert_unreadable(bytes_of_string("10.0.0.1"), KUBERNETES_UNKNOWN_FORMAT);
    assert_unreadable(bytes_of_string("{\"metadata\":{\"uid\":7}}"), KUBERNETES_JSON);

    struct bytes json = encode(bound_volume, AS_JSON), protobuf = encode(bound_volume, AS_PROTOBUF);
    assert_unreadable(bytes_of(json.data, json.size - 2), KUBERNETES_JSON);
    assert_unreadable(bytes_of(protobuf.data, protobuf.size / 2), KUBERNETES_PROTOBUF);

    struct buffer encoded = {0};
    buffer_set(&encoded, protobuf);
    fake_put_text(&encoded, 3, "gzip");
    assert_unreadable(keep(&encoded), KUBERNETES_PROTOBUF);
}

/* ---- frames ---- */

enum { STORED, DEFLATE };

static struct bytes frame_of(uint8_t algorithm, struct bytes body)
{
    struct buffer frame = {0};
    fake_put_frame(&frame, algorithm, body);
    return keep(&frame);
}

static struct bytes deflated(struct bytes plain)
{
    struct buffer body = {0};
    fake_put_deflated(&body, plain);
    return keep(&body);
}

TEST(a_frame_from_gos_own_libraries_is_read)
{
    /* Made with compress/flate at level 1 and hash/crc32, which the API server uses. */
    static const uint8_t frame[] = {0x00, 0x6b, 0x38, 0x73, 0x01, 0x63, 0x87, 0x59, 0x82, 0xf5, 0x01, 0xdc, 0xc1, 0xb1,
                                    0x09, 0x80, 0x30, 0x10, 0x85, 0xe1, 0x5d, 0xfe, 0x5a, 0x0b, 0xdb, 0xb7, 0xcd, 0x93,
                                    0x04, 0x11, 0x22, 0x16, 0x46, 0x38, 0x38, 0x6e, 0x77, 0xf7, 0x90, 0x2f, 0xb9, 0xfa,
                                    0x74, 0xf3, 0x34, 0x4a, 0xde, 0xb3, 0x21, 0x8e, 0x7b, 0xdd, 0x58, 0x18, 0xde, 0xfb,
                                    0x78, 0x50, 0x62, 0x44, 0x44, 0xfc, 0x02, 0x55, 0xf5, 0x05, 0x00, 0x00, 0xff, 0xff};
    assert_text(read_as("secrets/", bytes_of(frame, sizeof frame))->uid, "go-1");
}

TEST(a_frame_may_hold_any_plain_format_but_no_other_frame)
{
    struct bytes stored = frame_of(STORED, encode(bound_volume, AS_PROTOBUF));
    assert_text(read_as(KUBERNETES_VOLUMES, stored)->volume.policy, "Delete");
    assert_unreadable(frame_of(DEFLATE, deflated(encode(bound_volume, AS_CBOR))), KUBERNETES_CBOR);
    assert_unreadable(frame_of(STORED, stored), KUBERNETES_UNKNOWN_FORMAT);
}

TEST(an_object_of_the_largest_size_is_inflated)
{
    struct buffer plain = {0};
    buffer_append_format(&plain, "{\"metadata\":{\"uid\":\"large\"}%*s}", 1536 * 1024 - 28, "");
    assert_int_equal(plain.size, 1536 * 1024);
    assert_text(read_as("secrets/", frame_of(DEFLATE, deflated(keep(&plain))))->uid, "large");
}

TEST(a_corrupt_frame_is_unreadable)
{
    struct bytes frame = encode(bound_volume, AS_COMPRESSED_PROTOBUF);
    for (size_t i = 0; i < frame.size; i++) {
        uint8_t *corrupt = (uint8_t *)arena_copy(&arena, frame.data, frame.size);
        corrupt[i] ^= 1;
        assert_unreadable(bytes_of(corrupt, frame.size), KUBERNETES_UNKNOWN_FORMAT);
        assert_unreadable(bytes_of(frame.data, i), KUBERNETES_UNKNOWN_FORMAT);
    }
}

TEST(a_malformed_frame_is_unreadable_despite_its_checksum)
{
    struct bytes body = deflated(encode(bound_volume, AS_PROTOBUF));
    assert_unreadable(frame_of(DEFLATE + 1, body), KUBERNETES_UNKNOWN_FORMAT);
    assert_unreadable(frame_of(DEFLATE, bytes_of_string("\xff\xff\xff\x7f")), KUBERNETES_UNKNOWN_FORMAT);
    for (size_t size = 0; size < body.size; size++)
        assert_unreadable(frame_of(DEFLATE, bytes_of(body.data, size)), KUBERNETES_UNKNOWN_FORMAT);

    /* The copy has a byte more than the stream. Its first byte is the lowest part of the declared length. */
    uint8_t *copy = (uint8_t *)arena_copy(&arena, body.data, body.size);
    assert_unreadable(frame_of(DEFLATE, bytes_of(copy, body.size + 1)), KUBERNETES_UNKNOWN_FORMAT);
    for (int error = -1; error <= 1; error += 2) {
        copy[0] = (uint8_t)(body.data[0] + error);
        assert_unreadable(frame_of(DEFLATE, bytes_of(copy, body.size)), KUBERNETES_UNKNOWN_FORMAT);
    }
}

/* ---- editing ---- */

static struct bytes retain(struct bytes value, struct bytes old_policy)
{
    struct buffer edited = {0};
    assert_true(kubernetes_retain_volume(value, old_policy, &edited));
    return keep(&edited);
}

TEST(an_edit_adds_replaces_or_removes_the_annotation)
{
    FOR_EACH_READABLE(encoding)
    {
        struct bytes added = retain(encode(bound_volume, *encoding), bytes_of_string("Delete"));
        assert_true(fake_volume_has(added, "Retain", "Delete"));
        assert_int_equal(added.data[0], *encoding == AS_JSON || *encoding == AS_COMPRESSED_JSON ? '{' : 'k');

        assert_true(fake_volume_has(retain(added, bytes_of_string("Recycle")), "Retain", "Recycle"));
        assert_true(fake_volume_has(retain(added, bytes_of_string("")), "Retain", ""));
        assert_true(fake_volume_has(retain(added, NO_ANNOTATION), "Retain", NULL));
        assert_true(bytes_equal(retain(added, bytes_of_string("Delete")), added));
    }
}

/* Appends fields that no Kubernetes has, of each wire type. */
static void put_unknown_fields(struct buffer *out)
{
    fake_put_text(out, 900, "Delete");
    fake_put_number(out, 40, UINT64_MAX);
    buffer_append(out,
                  "\xc9\x02"
                  "64 bits.",
                  10);
    buffer_append(out,
                  "\xd5\x02"
                  "four",
                  6);
    fake_put_text(out, 900, "again");
}

/* The messages that an edit takes apart. */
enum level { ENVELOPE, OBJECT, METADATA, SPEC, INNERMOST, OPAQUE };

static enum level level_of_field(enum level parent, unsigned number)
{
    if (parent == ENVELOPE && number == 2) return OBJECT;
    if (parent == OBJECT && number <= 2) return number == 1 ? METADATA : SPEC;
    bool is_known_metadata = parent == METADATA && (number == 9 || number == 12 || number == 13);
    return is_known_metadata || (parent == SPEC && number == 4) ? INNERMOST : OPAQUE;
}

static void copy_with_unknown_fields(struct bytes message, enum level level, struct buffer *out)
{
    put_unknown_fields(out);
    struct reader reader = reader_of(message);
    for (struct fake_field field; fake_next_field(&reader, &field);) {
        struct buffer part = {0};
        if (level_of_field(level, field.number) == OPAQUE) {
            buffer_append(out, field.encoded.data, field.encoded.size);
        } else {
            copy_with_unknown_fields(field.content, level_of_field(level, field.number), &part);
            fake_put_message(out, field.number, &part);
        }
    }
}

/* Copies all fields but the policy and its annotation, sorted by number. Only repeated fields have an order that counts. */
static void copy_other_fields(struct bytes message, enum level level, struct buffer *out)
{
    for (unsigned number = 1; number <= 900; number++) {
        struct reader reader = reader_of(message);
        for (struct fake_field field; fake_next_field(&reader, &field);) {
            if (field.number != number || (level == SPEC && number == 5)) continue;
            if (level == METADATA && number == 12 &&
                bytes_equal(fake_find_field(field.content, 1), bytes_of_string(KUBERNETES_OLD_POLICY)))
                continue;

            struct buffer part = {0};
            if (level_of_field(level, number) == OPAQUE) {
                buffer_append(out, field.encoded.data, field.encoded.size);
            } else {
                copy_other_fields(field.content, level_of_field(level, number), &part);
                fake_put_message(out, number, &part);
            }
        }
    }
}

static struct bytes envelope_of(struct bytes value)
{
    return bytes_of(value.data + 4, value.size - 4);
}

static struct bytes other_fields_of(struct bytes value)
{
    struct buffer fields = {0};
    copy_other_fields(envelope_of(value), ENVELOPE, &fields);
    return keep(&fields);
}

TEST(an_edit_keeps_all_other_protobuf_fields_including_unknown_ones)
{
    struct fake_object volume = bound_volume;
    volume.is_marked = true;
    volume.owners[0] = OWNED_BY_WIDGET;
    volume.old_policy = "Recycle";
    struct buffer extended = {0};
    buffer_append(&extended, "k8s", 4);
    copy_with_unknown_fields(envelope_of(encode(volume, AS_PROTOBUF)), ENVELOPE, &extended);
    struct bytes before = keep(&extended);

    struct bytes after = retain(before, bytes_of_string("Delete"));
    assert_true(fake_volume_has(after, "Retain", "Delete"));
    assert_true(bytes_equal(other_fields_of(after), other_fields_of(before)));
    assert_true(bytes_equal(other_fields_of(retain(before, NO_ANNOTATION)), other_fields_of(before)));
}

TEST(an_edit_keeps_all_other_json_fields_including_unknown_ones)
{
#define OTHERS "\"large\":9007199254740993,\"text\":\"Delete \\\"\\u0000\xc3\xa4\",\"list\":[null,true,{}]"
    const char *before = "{\"metadata\":{\"uid\":\"a\"," OTHERS "},"
                         "\"spec\":{\"persistentVolumeReclaimPolicy\":\"Delete\"," OTHERS "}," OTHERS "}\n";
    const char *after =
        "{\"metadata\":{\"uid\":\"a\"," OTHERS ",\"annotations\":{\"coracle/old-reclaim-policy\":\"Delete\"}},"
        "\"spec\":{\"persistentVolumeReclaimPolicy\":\"Retain\"," OTHERS "}," OTHERS "}";
    assert_text(retain(bytes_of_string(before), bytes_of_string("Delete")), after);
}

TEST(an_edit_fails_rather_than_round_a_number)
{
    const char *value = "{\"metadata\":{\"uid\":\"a\"},\"spec\":{\"size\":123456789012345678901234}}";
    struct buffer edited = {0};
    assert_false(kubernetes_retain_volume(bytes_of_string(value), NO_ANNOTATION, &edited));
    assert_int_equal(edited.size, 0);
}
