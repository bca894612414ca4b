#include "store/store_record.h"

#include "base/check.h"
#include "base/mem.h"

#define REFS_MAX ((1u << 24) - 1)

_Static_assert(sizeof(struct store_record) == 24, "the record header must stay 24 bytes");
_Static_assert(_Alignof(max_align_t) >= STORE_RECORD_ALIGNMENT, "malloc must align records to STORE_RECORD_ALIGNMENT");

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

struct store_record *store_record_alloc(struct bytes key, struct bytes value,
                                        const struct store_record_numbers *numbers)
{
    CHECK(key.size <= STORE_KEY_BYTES_MAX && value.size <= UINT32_MAX);
    struct store_record fixed = {.key_bytes = key.size & 0x1ffffu,
                                 .mod_revision = numbers->mod_revision,
                                 .value_bytes = (uint32_t)value.size,
                                 .refs = 1};
    record_choose_layout(&fixed, numbers);
    struct store_record *record = mem_alloc(sizeof *record + 4u * fixed.number_words + key.size + value.size);
    *record = fixed;
    if (record->number_words > 0) record_write_numbers(record, numbers);
    uint8_t *at = record->tail + 4u * record->number_words;
    if (key.size > 0) memcpy(at, key.data, key.size);
    if (value.size > 0) memcpy(at + key.size, value.data, value.size);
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
    if (record->refs == 0) mem_free(record);
}
