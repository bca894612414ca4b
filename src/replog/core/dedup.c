#include "replog/core/dedup.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/random.h"

#define DEDUP_VERSION 1u

void dedup_init(struct dedup_table *table, uint64_t machine_number)
{
    *table = (struct dedup_table){.machine_number = machine_number};
    table->slots = mem_alloc_zero(DEDUP_MEMBERS_MAX * sizeof table->slots[0]);
}

void dedup_free(struct dedup_table *table)
{
    mem_free(table->slots);
    *table = (struct dedup_table){0};
}

static struct dedup_window *dedup_find(const struct dedup_table *table, member_id member)
{
    for (uint32_t i = 0; i < table->count; i++) {
        if (table->slots[i].member == member) return &table->slots[i];
    }
    return NULL;
}

static bool window_has_bit(const struct dedup_window *window, uint64_t sequence)
{
    uint64_t bit = sequence % DEDUP_WINDOW;
    return (window->bits[bit / 64] >> (bit % 64)) & 1;
}

static bool window_contains(const struct dedup_window *window, uint64_t incarnation, uint64_t sequence)
{
    if (incarnation != window->incarnation) return incarnation < window->incarnation;
    if (sequence > window->highest) return false;
    return window->highest - sequence >= DEDUP_WINDOW || window_has_bit(window, sequence);
}

uint64_t dedup_incarnation(const struct dedup_table *table, member_id member)
{
    const struct dedup_window *window = dedup_find(table, member);
    return window == NULL ? 0 : window->incarnation;
}

bool dedup_contains(const struct dedup_table *table, member_id member, uint64_t incarnation, uint64_t sequence)
{
    const struct dedup_window *window = dedup_find(table, member);
    return window != NULL && window_contains(window, incarnation, sequence);
}

bool dedup_is_too_old(const struct dedup_table *table, member_id member, uint64_t incarnation, uint64_t sequence)
{
    const struct dedup_window *window = dedup_find(table, member);
    return window != NULL && window->incarnation == incarnation && sequence + DEDUP_WINDOW <= window->highest;
}

static void window_reset(struct dedup_window *window, uint64_t incarnation)
{
    window->incarnation = incarnation;
    window->highest = 0;
    memset(window->bits, 0, sizeof window->bits);
}

void dedup_retain(struct dedup_table *table, const struct configuration *members)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < table->count; i++) {
        if (configuration_find(members, table->slots[i].member) == NULL) continue;
        if (kept < i) table->slots[kept] = table->slots[i];
        kept++;
    }
    table->count = kept;
}

void dedup_reserve_slot(struct dedup_table *table, const struct configuration *members)
{
    if (table->count == DEDUP_MEMBERS_MAX) dedup_retain(table, members);
}

bool dedup_record(struct dedup_table *table, member_id member, uint64_t incarnation, uint64_t sequence)
{
    struct dedup_window *window = dedup_find(table, member);
    if (window == NULL) {
        CHECK(table->count < DEDUP_MEMBERS_MAX);
        window = &table->slots[table->count++];
        window->member = member;
        window_reset(window, incarnation);
    }
    if (window_contains(window, incarnation, sequence)) return false;
    if (incarnation > window->incarnation) window_reset(window, incarnation);
    /* Slide the window forward to `sequence`. The bitmap is circular, so clear each bit that now stands for a new
       sequence number. */
    while (window->highest < sequence) {
        window->highest++;
        if (sequence - window->highest >= DEDUP_WINDOW) window->highest = sequence - DEDUP_WINDOW;
        uint64_t bit = window->highest % DEDUP_WINDOW;
        window->bits[bit / 64] &= ~(1ull << (bit % 64));
    }
    uint64_t bit = sequence % DEDUP_WINDOW;
    window->bits[bit / 64] |= 1ull << (bit % 64);
    return true;
}

uint64_t dedup_digest(const struct dedup_table *table)
{
    uint64_t digest = random_mix(table->machine_number);
    for (uint32_t i = 0; i < table->count; i++) {
        const struct dedup_window *window = &table->slots[i];
        digest = random_mix(digest ^ window->member);
        digest = random_mix(digest ^ window->incarnation);
        digest = random_mix(digest ^ window->highest);
        digest = random_mix(digest ^ crc32c(0, window->bits, sizeof window->bits));
    }
    return digest;
}

void dedup_encode(const struct dedup_table *table, struct buffer *out)
{
    buffer_append_u32(out, DEDUP_VERSION);
    buffer_append_u32(out, table->count);
    buffer_append_u64(out, table->machine_number);
    for (uint32_t i = 0; i < table->count; i++) {
        const struct dedup_window *window = &table->slots[i];
        buffer_append_u64(out, window->member);
        buffer_append_u64(out, window->incarnation);
        buffer_append_u64(out, window->highest);
        buffer_append(out, window->bits, sizeof window->bits);
    }
}

enum error dedup_decode(struct dedup_table *table, struct bytes payload)
{
    struct reader reader = reader_of(payload);
    if (reader_u32(&reader) != DEDUP_VERSION) return reader.failed ? ERR_CORRUPT_FILE : ERR_BAD_VERSION;
    uint32_t count = reader_u32(&reader);
    table->machine_number = reader_u64(&reader);
    if (reader.failed || count > DEDUP_MEMBERS_MAX) return ERR_CORRUPT_FILE;
    for (uint32_t i = 0; i < count; i++) {
        struct dedup_window *window = &table->slots[i];
        window->member = reader_u64(&reader);
        window->incarnation = reader_u64(&reader);
        window->highest = reader_u64(&reader);
        struct bytes bits = reader_bytes(&reader, sizeof window->bits);
        if (reader.failed || window->member == 0) return ERR_CORRUPT_FILE;
        for (uint32_t j = 0; j < i; j++) {
            if (table->slots[j].member == window->member) return ERR_CORRUPT_FILE;
        }
        memcpy(window->bits, bits.data, bits.size);
    }
    if (reader_left(&reader) != 0) return ERR_CORRUPT_FILE;
    table->count = count;
    return ERR_OK;
}
