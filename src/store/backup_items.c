#include "store/backup_items.h"

#include "base/check.h"
#include "base/mem.h"

/* Two values that are each close to their old base may be twice as far from each other. So the limit is looser than the
   store's, by which both might become bases. */
#define GAIN_MIN 2u

/* Returns the slot of the base that replaces `source`, or 0 if there is none. */
static uint8_t find_replacement(const struct backup_items *items, struct bytes source)
{
    for (uint8_t slot = 1; slot < SNAPSHOT_BASE_SLOTS; slot++) {
        if (items->slots[slot].source == source.data) return slot;
    }
    return 0;
}

/* An item that was read from another chunk keeps its slot, for the same reason as in snapshot_item_append_compressed. */
static uint8_t choose_slot(struct backup_items *items, const struct snapshot_item *item)
{
    if (item->base_slot > 0) return item->base_slot;
    items->last_slot = (uint8_t)(items->last_slot % (SNAPSHOT_BASE_SLOTS - 1) + 1);
    return items->last_slot;
}

static void replace_base(struct backup_items *items, uint8_t slot, struct bytes source, struct bytes value)
{
    mem_free(items->slots[slot].base);
    items->slots[slot] = (struct backup_base){source.data, value_base_new(value), bytes_equal(source, value)};
    items->written.sources[slot] = NULL; /* the new base may have the address of the freed one */
}

static struct bytes decompress_item(struct backup_items *items, const struct snapshot_item *item)
{
    uint32_t size = item->compressed.size;
    buffer_reserve(&items->value, size);
    CHECK(value_decompress(&item->compressed, items->value.data, size));
    items->recompressed_bytes += size;
    return bytes_of(items->value.data, size);
}

void backup_items_append(struct backup_items *items, struct buffer *chunk, const struct snapshot_item *item)
{
    struct bytes source = item->compressed.base;
    if (!item->is_compressed || source.size == 0) {
        snapshot_item_append_compressed(chunk, &items->written, item);
        return;
    }

    struct snapshot_item rebased = *item;
    uint8_t slot = find_replacement(items, source);
    if (slot == 0 || !items->slots[slot].equals_source) {
        struct bytes value = rebased.value = decompress_item(items, item);
        if (value.size > VALUE_BASE_BYTES_MAX) { /* the format allows this, though no store does it */
            snapshot_item_append(chunk, &rebased);
            return;
        }

        if (slot == 0 ||
            !value_compress_by(&items->compressor, value, items->slots[slot].base, GAIN_MIN, &items->block)) {
            if (slot == 0) slot = choose_slot(items, item);
            replace_base(items, slot, source, value);
            buffer_clear(&items->block);
        }
        rebased.compressed.block = buffer_bytes(&items->block);
    }

    rebased.compressed.base = value_base_bytes(items->slots[slot].base);
    rebased.base_slot = slot;
    snapshot_item_append_compressed(chunk, &items->written, &rebased);
}

void backup_items_end(struct backup_items *items)
{
    for (uint8_t slot = 1; slot < SNAPSHOT_BASE_SLOTS; slot++) mem_free(items->slots[slot].base);
    value_compressor_free(&items->compressor);
    buffer_free(&items->value);
    buffer_free(&items->block);
    *items = (struct backup_items){0};
}
