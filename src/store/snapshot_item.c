#include "store/snapshot_item.h"

#define FLAG_SAME_KEY 1u
#define FLAG_DELETION 2u

#define FIXED_BYTES_MAX (1u + 4u + 4u + 4u * 8u + 4u)
#define ABSENT_KEY_BYTES 5u

bool snapshot_item_next(struct reader *chunk, struct snapshot_item *out)
{
    if (chunk->failed || reader_left(chunk) == 0) return false;
    const uint8_t *begin = chunk->at;
    uint8_t flags = reader_u8(chunk);
    *out = (struct snapshot_item){.same_key = flags & FLAG_SAME_KEY, .is_deletion = flags & FLAG_DELETION};
    uint32_t key_bytes = out->same_key ? 0 : reader_u32(chunk);
    uint32_t value_bytes = out->is_deletion ? 0 : reader_u32(chunk);
    if (!out->is_deletion) out->create_revision = (store_revision)reader_u64(chunk);
    out->mod_revision = (store_revision)reader_u64(chunk);
    if (!out->is_deletion) {
        out->version = (int64_t)reader_u64(chunk);
        out->lease = reader_u64(chunk);
    }
    out->sub_revision = reader_u32(chunk);
    out->key = reader_bytes(chunk, key_bytes);
    out->value = reader_bytes(chunk, value_bytes);
    /* A store treats an item without a version as a deletion. */
    bool valid = (flags & ~(FLAG_SAME_KEY | FLAG_DELETION)) == 0 && (out->is_deletion || out->version != 0);
    chunk->failed = chunk->failed || !valid;
    out->bytes = bytes_of(begin, (size_t)(chunk->at - begin));
    return !chunk->failed;
}

void snapshot_item_append(struct buffer *chunk, const struct snapshot_item *item)
{
    buffer_reserve(chunk, FIXED_BYTES_MAX + item->key.size + item->value.size);
    uint8_t *at = chunk->data + chunk->size;
    *at++ = (uint8_t)((item->same_key ? FLAG_SAME_KEY : 0) | (item->is_deletion ? FLAG_DELETION : 0));
    if (!item->same_key) {
        put_u32(at, (uint32_t)item->key.size);
        at += 4;
    }
    if (!item->is_deletion) {
        put_u32(at, (uint32_t)item->value.size);
        put_u64(at + 4, (uint64_t)item->create_revision);
        at += 12;
    }
    put_u64(at, (uint64_t)item->mod_revision);
    at += 8;
    if (!item->is_deletion) {
        put_u64(at, (uint64_t)item->version);
        put_u64(at + 8, item->lease);
        at += 16;
    }
    put_u32(at, item->sub_revision);
    at += 4;
    chunk->size = (size_t)(at - chunk->data);
    buffer_append(chunk, item->key.data, item->key.size);
    buffer_append(chunk, item->value.data, item->value.size);
}

/* Returns the key with this number. The order of the keys is that of their numbers. The keys are short, since there may
   be a million. */
static struct bytes absent_key(uint32_t number, uint8_t key[static ABSENT_KEY_BYTES])
{
    key[0] = 0;
    put_u32(key + 1, __builtin_bswap32(number));
    return bytes_of(key, ABSENT_KEY_BYTES);
}

bool snapshot_absent_key_is_next(uint32_t *number, struct bytes next)
{
    uint8_t key[ABSENT_KEY_BYTES];
    int order = bytes_compare(absent_key(*number, key), next);
    if (order == 0) *number += 1;
    return order < 0;
}

void snapshot_append_absent_key(struct buffer *chunk, uint32_t number, store_revision revision, uint32_t sub_revision)
{
    uint8_t key[ABSENT_KEY_BYTES];
    struct snapshot_item deletion = {
        .is_deletion = true,
        .key = absent_key(number, key),
        .mod_revision = revision,
        .sub_revision = sub_revision,
    };
    snapshot_item_append(chunk, &deletion);
}
