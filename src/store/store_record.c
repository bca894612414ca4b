#include "store/store_record.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/work.h"

#define REFS_MAX ((1u << 23) - 1)
/* What precedes the block in a compressed record. */
#define BLOCK_HEADER_BYTES (sizeof(struct value_base *) + sizeof(uint32_t))
/* A comparison decompresses this many bytes at first, and COMPARE_PREFIX_GROWTH times more while they are equal. */
#define COMPARE_PREFIX_BYTES 256u
#define COMPARE_PREFIX_GROWTH 4u

_Static_assert(sizeof(struct store_record) == 24, "the record header must stay 24 bytes");
_Static_assert(_Alignof(max_align_t) >= STORE_RECORD_ALIGNMENT, "malloc must align records to STORE_RECORD_ALIGNMENT");

/* ---- the value ---- */

static const uint8_t *record_stored_value(const struct store_record *record)
{
    return store_record_key(record).data + record->key_bytes;
}

struct value_base *store_record_base(const struct store_record *record)
{
    struct value_base *base = NULL;
    if (record->is_compressed) memcpy(&base, record_stored_value(record), sizeof(struct value_base *));
    return base;
}

struct compressed_value store_record_compressed_value(const struct store_record *record)
{
    CHECK(record->is_compressed);
    const uint8_t *block = record_stored_value(record) + BLOCK_HEADER_BYTES;
    return (struct compressed_value){.size = record->value_bytes,
                                     .base = value_base_bytes(store_record_base(record)),
                                     .block = bytes_of(block, get_u32(block - sizeof(uint32_t)))};
}

size_t store_record_stored_value_bytes(const struct store_record *record)
{
    if (!record->is_compressed) return record->value_bytes;
    return BLOCK_HEADER_BYTES + store_record_compressed_value(record).block.size;
}

/* Like store_record_value, but returns at most the first `size_max` bytes. */
static struct bytes record_value_prefix(const struct store_record *record, size_t size_max, struct buffer *scratch)
{
    size_t size = MIN(size_max, record->value_bytes);
    if (!record->is_compressed) return bytes_of(record_stored_value(record), size);
    struct compressed_value value = store_record_compressed_value(record);
    if (value.block.size == 0) return bytes_of(value.base.data, size);

    buffer_clear(scratch);
    buffer_reserve(scratch, size);
    CHECK(value_decompress(&value, scratch->data, size));
    return bytes_of(scratch->data, size);
}

struct bytes store_record_value(const struct store_record *record, struct buffer *scratch)
{
    return record_value_prefix(record, SIZE_MAX, scratch);
}

void store_record_copy_value(const struct store_record *record, uint8_t *out)
{
    if (record->is_compressed) {
        struct compressed_value value = store_record_compressed_value(record);
        CHECK(value_decompress(&value, out, value.size));
    } else if (record->value_bytes > 0) {
        memcpy(out, record_stored_value(record), record->value_bytes);
    }
}

int store_record_compare_value(const struct store_record *record, struct bytes value)
{
    struct buffer scratch = {0};
    work_add_bytes(MIN(value.size, record->value_bytes));
    int order = bytes_compare(record_value_prefix(record, value.size + 1, &scratch), value);
    buffer_free(&scratch);
    return order;
}

int store_record_compare_values(const struct store_record *a, const struct store_record *b)
{
    struct buffer left_scratch = {0}, right_scratch = {0};
    struct bytes left, right;
    /* The steps and their cost don't depend on whether the values are compressed. So all members agree on whether a
       sort exceeds TXN_WORK_MAX. */
    for (size_t size = COMPARE_PREFIX_BYTES;; size *= COMPARE_PREFIX_GROWTH) {
        if (MAX(a->value_bytes, b->value_bytes) >= VALUE_COMPRESSED_MIN) {
            work_add_key_visits(1);
            work_add_bytes(MIN(size, MAX(a->value_bytes, b->value_bytes)));
            work_add(value_prefix_work(MIN(a->value_bytes, VALUE_COMPRESSED_MAX) +
                                       MIN(b->value_bytes, VALUE_COMPRESSED_MAX)));
        }
        left = record_value_prefix(a, size, &left_scratch);
        right = record_value_prefix(b, size, &right_scratch);
        if (left.size < size || !bytes_equal(left, right)) break;
    }

    int order = bytes_compare(left, right);
    buffer_free(&left_scratch);
    buffer_free(&right_scratch);
    return order;
}

uint32_t store_record_checksum(const struct store_record *record, uint32_t crc)
{
    struct bytes key = store_record_key(record);
    if (!record->is_compressed) return crc32c(crc, key.data, store_payload_bytes(record));

    struct buffer scratch = {0};
    struct bytes value = store_record_value(record, &scratch);
    crc = crc32c(crc32c(crc, key.data, key.size), value.data, value.size);
    buffer_free(&scratch);
    return crc;
}

/* ---- allocation and references ---- */

/* Chooses which optional fields the record needs. A key's first version stores neither its version number nor its
   create revision: they are 1 and its mod revision. */
static void record_choose_layout(struct store_record *record, const struct store_record_numbers *numbers)
{
    record->is_tombstone = numbers->version == 0;
    bool is_first = numbers->version == 1 && numbers->create_revision == numbers->mod_revision;
    bool is_plain = is_first || (numbers->version == 0 && numbers->create_revision == 0);
    uint64_t age = (uint64_t)numbers->mod_revision - (uint64_t)numbers->create_revision;
    bool is_short = numbers->version >= 0 && numbers->version <= UINT32_MAX && age <= UINT32_MAX;
    record->has_sub_revision = numbers->sub_revision != 0;
    record->has_origin = !is_plain && is_short;
    record->has_long_origin = !is_plain && !is_short;
    record->has_lease = numbers->lease != 0;
    record->number_words = (uint32_t)(record->has_sub_revision + 2 * record->has_origin + 4 * record->has_long_origin +
                                      2 * record->has_lease) &
                           7u;
}

static void record_write_numbers(struct store_record *record, const struct store_record_numbers *numbers)
{
    uint8_t *at = record->tail;
    if (record->has_sub_revision) {
        put_u32(at, numbers->sub_revision);
        at += 4;
    }
    if (record->has_origin) {
        put_u32(at, (uint32_t)numbers->version);
        put_u32(at + 4, (uint32_t)(numbers->mod_revision - numbers->create_revision));
        at += 8;
    }
    if (record->has_long_origin) {
        put_u64(at, (uint64_t)numbers->version);
        put_u64(at + 8, (uint64_t)numbers->create_revision);
        at += 16;
    }
    if (record->has_lease) put_u64(at, numbers->lease);
}

/* Allocates a record with `stored_bytes` after its key, and sets *stored to their address. */
static struct store_record *record_alloc(struct bytes key, size_t value_bytes, size_t stored_bytes,
                                         const struct store_record_numbers *numbers, uint8_t **stored)
{
    CHECK(key.size <= STORE_KEY_BYTES_MAX && value_bytes <= UINT32_MAX);
    struct store_record fixed = {.key_bytes = key.size & 0x1ffffu,
                                 .mod_revision = numbers->mod_revision,
                                 .value_bytes = (uint32_t)value_bytes,
                                 .refs = 1};
    record_choose_layout(&fixed, numbers);
    struct store_record *record = mem_alloc_bulk(sizeof *record + 4u * fixed.number_words + key.size + stored_bytes);
    *record = fixed;
    if (record->number_words > 0) record_write_numbers(record, numbers);
    uint8_t *at = record->tail + 4u * record->number_words;
    if (key.size > 0) memcpy(at, key.data, key.size);
    *stored = at + key.size;
    return record;
}

struct store_record *store_record_alloc(struct bytes key, struct bytes value,
                                        const struct store_record_numbers *numbers)
{
    uint8_t *stored;
    struct store_record *record = record_alloc(key, value.size, value.size, numbers, &stored);
    if (value.size > 0) memcpy(stored, value.data, value.size);
    return record;
}

struct store_record *store_record_alloc_compressed(struct bytes key, uint32_t value_bytes, struct value_base *base,
                                                   struct bytes block, const struct store_record_numbers *numbers)
{
    uint8_t *stored;
    struct store_record *record = record_alloc(key, value_bytes, BLOCK_HEADER_BYTES + block.size, numbers, &stored);
    record->is_compressed = true;
    memcpy(stored, &base, sizeof(struct value_base *));
    put_u32(stored + sizeof(struct value_base *), (uint32_t)block.size);
    if (block.size > 0) memcpy(stored + BLOCK_HEADER_BYTES, block.data, block.size);
    if (base != NULL) base->refs++;
    return record;
}

void store_record_set_previous(struct store_record *record, struct store_record *previous)
{
    uint64_t address = (uintptr_t)previous / STORE_RECORD_ALIGNMENT;
    CHECK((uintptr_t)previous % STORE_RECORD_ALIGNMENT == 0 && address >> 47 == 0);
    record->previous_address = address & ((1ull << 47) - 1);
}

struct store_record *store_record_ref(struct store_record *record)
{
    CHECK(record->refs > 0);
    if (record->refs < REFS_MAX) record->refs++;
    return record;
}

void store_record_unref(struct store_record *record)
{
    CHECK(record->refs > 0);
    if (record->refs == REFS_MAX) return;
    record->refs--;
    if (record->refs > 0) return;

    struct value_base *base = store_record_base(record);
    if (base != NULL) value_base_unref(base);
    mem_free(record);
}
