#include "etcd_files/key_sort.h"

#include "base/mem.h"
#include "base/types.h"

/* A digit has this many bytes of a key, padded with zeros. Its lowest byte says how many are not padding, so that "a"
   sorts before "a\0". */
#define DIGIT_KEY_BYTES 7u

static uint64_t digit_at(struct bytes key, size_t offset)
{
    uint8_t digit[sizeof(uint64_t)] = {0};
    size_t size = min_u64(key.size - offset, DIGIT_KEY_BYTES);
    if (size > 0) memcpy(digit, key.data + offset, size);
    return __builtin_bswap64(get_u64(digit)) | size;
}

/* Returns the length of the keys' common prefix, which is known to be at least `offset`. */
static size_t common_prefix_bytes(const struct keyed_item *items, size_t count, size_t offset)
{
    const uint8_t *first = items[0].key.data;
    size_t end = items[0].key.size;
    for (size_t i = 1; i < count && end > offset; i++) {
        const uint8_t *key = items[i].key.data;
        end = min_u64(end, items[i].key.size);
        if (end == offset || memcmp(first + offset, key + offset, end - offset) == 0) continue;
        for (end = offset; first[end] == key[end];) end++;
    }
    return end;
}

/* A stable merge sort. `scratch` holds count / 2 items. */
static void sort_by_digit(struct keyed_item *items, size_t count, struct keyed_item *scratch)
{
    if (count < 2) return;
    size_t half = count / 2;
    sort_by_digit(items, half, scratch);
    sort_by_digit(items + half, count - half, scratch);
    if (items[half - 1].digit <= items[half].digit) return;

    memcpy(scratch, items, half * sizeof items[0]);
    for (size_t left = 0, right = half, at = 0; left < half; at++) {
        bool takes_right = right < count && items[right].digit < scratch[left].digit;
        items[at] = takes_right ? items[right++] : scratch[left++];
    }
}

/* Sorts items whose keys are equal in their first `offset` bytes. A group with more than half of them is left to the
   next round of the loop, so the depth of the recursion is logarithmic. */
static void sort_from(struct keyed_item *items, size_t count, size_t offset, struct keyed_item *scratch)
{
    while (count > 1) {
        offset = common_prefix_bytes(items, count, offset);
        for (size_t i = 0; i < count; i++) items[i].digit = digit_at(items[i].key, offset);
        sort_by_digit(items, count, scratch);
        offset += DIGIT_KEY_BYTES;

        size_t large_begin = 0, large_count = 0;
        for (size_t begin = 0, end = 0; begin < count; begin = end) {
            while (end < count && items[end].digit == items[begin].digit) end++;
            if ((uint8_t)items[begin].digit < DIGIT_KEY_BYTES) continue; /* these keys have ended */
            if (end - begin <= count / 2) {
                sort_from(items + begin, end - begin, offset, scratch);
            } else {
                large_begin = begin;
                large_count = end - begin;
            }
        }
        items += large_begin;
        count = large_count;
    }
}

void key_sort(struct keyed_item *items, size_t count)
{
    struct keyed_item *scratch = mem_alloc((count / 2 + 1) * sizeof items[0]);
    sort_from(items, count, 0, scratch);
    mem_free(scratch);
}
