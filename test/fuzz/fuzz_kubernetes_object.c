/* Reads any bytes as the value of a Kubernetes object of each kind, edits them as a volume, and splits them as a key. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/types.h"
#include "plan/kubernetes_object.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_owner_keys(const struct kubernetes_owner *owner)
{
    struct buffer key = {0};
    for (unsigned variant = 0; variant < KUBERNETES_OWNER_KEY_COUNT; variant++) {
        buffer_clear(&key);
        kubernetes_append_owner_key(&key, bytes_of_string("/r/"), bytes_of_string("shop"), owner, variant);
        CHECK(bytes_has_prefix(buffer_bytes(&key), bytes_of_string("/r/")) && key.size > owner->name.size);
    }
    buffer_free(&key);
}

static void check_same_metadata(const struct kubernetes_object *a, const struct kubernetes_object *b)
{
    CHECK(a->format == b->format && a->is_readable == b->is_readable && bytes_equal(a->uid, b->uid));
    CHECK(a->is_marked == b->is_marked && a->deletion_s == b->deletion_s && a->has_namespace == b->has_namespace);
    CHECK(a->owner_count == b->owner_count);
    for (size_t i = 0; i < a->owner_count; i++) {
        const struct kubernetes_owner *left = &a->owners[i], *right = &b->owners[i];
        CHECK(bytes_equal(left->api_version, right->api_version) && bytes_equal(left->kind, right->kind));
        CHECK(bytes_equal(left->name, right->name) && bytes_equal(left->uid, right->uid));
    }
}

static void check_reading(struct bytes value, struct arena *arena)
{
    const struct kubernetes_object *plain = kubernetes_read_object(bytes_of_string("secrets/"), value, arena);
    CHECK(plain->is_readable == (plain->uid.size > 0));
    CHECK(plain->is_readable || (!plain->is_marked && plain->owner_count == 0));
    CHECK(!plain->is_readable || plain->format == KUBERNETES_PROTOBUF || plain->format == KUBERNETES_JSON);
    for (size_t i = 0; i < plain->owner_count; i++) check_owner_keys(&plain->owners[i]);

    struct bytes header = kubernetes_encryption_header(value);
    CHECK(bytes_has_prefix(value, header) && (header.size == 0 || plain->format == KUBERNETES_ENCRYPTED));

    static const char *const kinds[] = {KUBERNETES_VOLUMES, KUBERNETES_CLAIMS, KUBERNETES_SERVICES,
                                        KUBERNETES_STATEFUL_SETS, KUBERNETES_LEASES};
    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        const struct kubernetes_object *object = kubernetes_read_object(bytes_of_string(kinds[i]), value, arena);
        if (object->is_readable) check_same_metadata(object, plain); /* its spec may be malformed for this kind */
    }
}

static void check_editing(struct bytes value, struct bytes old_policy, struct arena *arena)
{
    struct bytes kind = bytes_of_string(KUBERNETES_VOLUMES);
    const struct kubernetes_object *before = kubernetes_read_object(kind, value, arena);
    struct buffer edited = {0}, again = {0};
    bool is_edited = kubernetes_retain_volume(value, old_policy, &edited);
    CHECK(is_edited == (edited.size > 0));

    if (is_edited && before->is_readable) {
        const struct kubernetes_object *after = kubernetes_read_object(kind, buffer_bytes(&edited), arena);
        const struct kubernetes_volume *old = &before->volume, *new = &after->volume;
        check_same_metadata(before, after);
        CHECK(bytes_equal(new->policy, bytes_of_string("Retain")));
        CHECK(bytes_equal(new->old_policy, old_policy) && (new->old_policy.data == NULL) == (old_policy.data == NULL));
        CHECK(bytes_equal(old->claim_namespace, new->claim_namespace) && bytes_equal(old->claim_name, new->claim_name));
        CHECK(bytes_equal(old->claim_uid, new->claim_uid));

        CHECK(kubernetes_retain_volume(buffer_bytes(&edited), old_policy, &again));
        CHECK(bytes_equal(buffer_bytes(&again), buffer_bytes(&edited)));
    }
    buffer_free(&edited);
    buffer_free(&again);
}

static void check_key(struct bytes input)
{
    struct kubernetes_path path = kubernetes_split_path(input);
    CHECK(input.size - (path.kind.size + path.namespace.size + path.name.size) <=
          1); /* only a slash may be left over */

    struct buffer text = {0};
    kubernetes_append_key(&text, bytes_of(NULL, 0), &path);
    bool has_empty_namespace = path.namespace.size == 0 && text.size + 1 == input.size;
    CHECK(has_empty_namespace || bytes_equal(buffer_bytes(&text), input));
    buffer_clear(&text);
    if (kubernetes_append_definition_name(&text, &path)) CHECK(text.size + 1 == path.kind.size);
    buffer_free(&text);

    struct bytes set_name;
    int64_t ordinal;
    if (kubernetes_split_ordinal(input, &set_name, &ordinal)) CHECK(ordinal >= 0 && input.data[set_name.size] == '-');
}

/* A mutated frame would rarely pass its checksum, so the checksum is corrected. */
static struct bytes seal_frame(struct bytes input, struct arena *arena)
{
    enum { CHECKSUM_AT = 5, BODY_AT = 9 };
    if (input.size < BODY_AT || input.data[0] != 0) return input;

    uint8_t *frame = (uint8_t *)arena_copy(arena, input.data, input.size);
    put_u32(frame + CHECKSUM_AT, crc32c(crc32c(0, frame, CHECKSUM_AT), frame + BODY_AT, input.size - BODY_AT));
    return bytes_of(frame, input.size);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena arena = {0};
    struct bytes input = bytes_of(data, size), value = seal_frame(input, &arena);
    check_reading(value, &arena);
    check_editing(value, bytes_of_string("Delete"), &arena);
    check_editing(value, bytes_of(NULL, 0), &arena);
    if (size > 0) check_key(input);
    arena_free(&arena);
    return 0;
}
