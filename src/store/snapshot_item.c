#include "store/snapshot_item.h"

#define FLAG_SAME_KEY 1u
#define FLAG_DELETION 2u
#define FLAG_COMPRESSED 4u

#define FIXED_BYTES_MAX (1u + 4u + 4u + 4u * 8u + 4u)

struct snapshot_item snapshot_item_of(const struct store_record *record)
{
    return (struct snapshot_item){
        .is_deletion = store_record_is_tombstone(record),
        .is_compressed = record->is_compressed,
        .create_revision = store_record_create_revision(record),
        .mod_revision = record->mod_revision,
        .version = store_record_version(record),
        .lease = store_record_lease(record),
        .sub_revision = store_record_sub_revision(record),
    };
}

void snapshot_item_reader_open(struct snapshot_item_reader *reader, struct bytes payload)
{
    *reader = (struct snapshot_item_reader){.input = reader_of(payload)};
}

bool snapshot_item_reader_close(struct snapshot_item_reader *reader)
{
    buffer_free(&reader->value);
    return !reader->input.failed;
}

/* Reads and decompresses a value of `value_bytes`. Returns false if it is malformed. */
static bool item_read_compressed_value(struct snapshot_item_reader *reader, uint32_t value_bytes,
                                       struct snapshot_item *out)
{
    struct reader *chunk = &reader->input;
    uint8_t slot = reader_u8(chunk);
    uint32_t base_bytes = reader_u32(chunk), block_bytes = reader_u32(chunk);
    if (slot >= SNAPSHOT_BASE_SLOTS || (slot == 0 && base_bytes > 0)) return false;
    if (base_bytes > 0) reader->bases[slot] = reader_bytes(chunk, base_bytes);
    if (slot > 0 && reader->bases[slot].size == 0) return false;

    out->is_compressed = true;
    out->base_slot = slot;
    out->contains_base = base_bytes > 0;
    out->compressed = (struct compressed_value){value_bytes, reader->bases[slot], reader_bytes(chunk, block_bytes)};
    reader->decompressed_bytes += value_bytes;
    if (chunk->failed || !value_is_well_formed(&out->compressed)) return false;
    if (reader->decompressed_bytes > SNAPSHOT_DECOMPRESSED_BYTES_MAX) return false;
    if (reader->keeps_compressed) return true;

    buffer_reserve(&reader->value, value_bytes);
    out->value = bytes_of(reader->value.data, value_bytes);
    return value_decompress(&out->compressed, reader->value.data, value_bytes);
}

bool snapshot_item_next(struct snapshot_item_reader *reader, struct snapshot_item *out)
{
    struct reader *chunk = &reader->input;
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
    /* Version 0 denotes a tombstone in the store, so it is invalid in a put. */
    bool valid =
        (flags & ~(FLAG_SAME_KEY | FLAG_DELETION | FLAG_COMPRESSED)) == 0 && (out->is_deletion || out->version != 0);
    if (flags & FLAG_COMPRESSED) {
        valid = valid && item_read_compressed_value(reader, value_bytes, out);
    } else {
        out->value = reader_bytes(chunk, value_bytes);
    }
    chunk->failed = chunk->failed || !valid;
    out->bytes = bytes_of(begin, (size_t)(chunk->at - begin));
    return !chunk->failed;
}

/* Appends everything that precedes the value. */
static void item_append_head(struct buffer *chunk, const struct snapshot_item *item, uint8_t flags, size_t value_bytes)
{
    buffer_reserve(chunk, FIXED_BYTES_MAX + item->key.size);
    uint8_t *at = chunk->data + chunk->size;
    *at++ = (uint8_t)(flags | (item->same_key ? FLAG_SAME_KEY : 0) | (item->is_deletion ? FLAG_DELETION : 0));
    if (!item->same_key) {
        put_u32(at, (uint32_t)item->key.size);
        at += 4;
    }
    if (!item->is_deletion) {
        put_u32(at, (uint32_t)value_bytes);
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
}

void snapshot_item_append(struct buffer *chunk, const struct snapshot_item *item)
{
    item_append_head(chunk, item, 0, item->value.size);
    buffer_append(chunk, item->value.data, item->value.size);
}

/* Returns the slot that has the base, or 0 if none does. */
static uint8_t written_base_slot(const struct snapshot_written_bases *bases, struct bytes base)
{
    for (uint8_t slot = 1; slot < SNAPSHOT_BASE_SLOTS; slot++) {
        if (bases->sources[slot] == base.data) return slot;
    }
    return 0;
}

void snapshot_item_append_compressed(struct buffer *chunk, struct snapshot_written_bases *bases,
                                     const struct snapshot_item *item)
{
    if (!item->is_compressed) {
        snapshot_item_append(chunk, item);
        return;
    }

    const struct compressed_value *value = &item->compressed;
    uint8_t slot = value->base.size > 0 ? written_base_slot(bases, value->base) : 0;
    size_t base_bytes = slot == 0 ? value->base.size : 0;
    if (base_bytes > 0) {
        /* An item that was read from another chunk keeps its slot. With other slots, a hostile chunk could make each of
           its items repeat a base. */
        bases->last_slot = (uint8_t)(bases->last_slot % (SNAPSHOT_BASE_SLOTS - 1) + 1);
        slot = item->base_slot > 0 ? item->base_slot : bases->last_slot;
        bases->sources[slot] = value->base.data;
    }

    item_append_head(chunk, item, FLAG_COMPRESSED, value->size);
    buffer_append_byte(chunk, slot);
    buffer_append_u32(chunk, (uint32_t)base_bytes);
    buffer_append_u32(chunk, (uint32_t)value->block.size);
    buffer_append(chunk, value->base.data, base_bytes);
    buffer_append(chunk, value->block.data, value->block.size);
}

/* Builds a placeholder key, whose deletion stands in for a lost change (see snapshot_absent_key_is_next). The key is a
   zero byte followed by `number` in big-endian order, so that placeholders sort by number. It is kept short because a
   snapshot may have a million placeholders. */
static struct bytes absent_key(uint32_t number, uint8_t key[static SNAPSHOT_ABSENT_KEY_BYTES])
{
    key[0] = 0;
    put_u32(key + 1, __builtin_bswap32(number));
    return bytes_of(key, SNAPSHOT_ABSENT_KEY_BYTES);
}

bool snapshot_absent_key_is_next(uint32_t *number, struct bytes next)
{
    uint8_t key[SNAPSHOT_ABSENT_KEY_BYTES];
    int order = bytes_compare(absent_key(*number, key), next);
    if (order == 0) *number += 1;
    return order < 0;
}

struct snapshot_item snapshot_absent_item(uint32_t number, store_revision revision, uint32_t sub_revision,
                                          uint8_t key[static SNAPSHOT_ABSENT_KEY_BYTES])
{
    return (struct snapshot_item){
        .is_deletion = true,
        .key = absent_key(number, key),
        .mod_revision = revision,
        .sub_revision = sub_revision,
    };
}

void snapshot_append_absent_key(struct buffer *chunk, uint32_t number, store_revision revision, uint32_t sub_revision)
{
    uint8_t key[SNAPSHOT_ABSENT_KEY_BYTES];
    struct snapshot_item deletion = snapshot_absent_item(number, revision, sub_revision, key);
    snapshot_item_append(chunk, &deletion);
}
