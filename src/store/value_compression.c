#include "store/value_compression.h"

#include <lz4.h>

#include "base/check.h"
#include "base/mem.h"

/* A block is kept if it is at most 1/N of the value. A base that fits only roughly would be inherited by all later
   versions and neighbors, instead of being replaced by a better one. So the limit is stricter with a base, and
   stricter still once that base has enough users to have paid for itself. */
#define GAIN_MIN_WITHOUT_BASE 2u
#define GAIN_MIN_WITH_BASE 5u
#define GAIN_MIN_WITH_AMORTIZED_BASE 10u
#define AMORTIZED_BASE_USERS 24u
/* A base may be at most this many times as large as a value that uses it. This bounds the memory that a value retains
   once the base's other users are gone. */
#define BASE_TO_VALUE_RATIO_MAX 2u

/* A long value is sampled before it is compressed. LZ4 finds fewer matches in a sample than in the entire value, so a
   sample need not reach GAIN_MIN_WITHOUT_BASE: text that halves has samples of about 0.6 times their size. */
#define SAMPLE_BYTES (8u * 1024)
#define SAMPLE_INTERVAL_BYTES (64u * 1024)
#define SAMPLED_VALUE_BYTES_MIN (2 * SAMPLE_INTERVAL_BYTES)
#define SAMPLE_BLOCK_BYTES_MAX (SAMPLE_BYTES * 3 / 4)

/* From the LZ4 Block Format Description. */
#define BLOCK_MATCH_BYTES_MIN 4u
#define BLOCK_LAST_LITERAL_BYTES_MIN 5u
#define BLOCK_BYTES_AFTER_LAST_MATCH_START 12u

struct value_base *value_base_new(struct bytes value)
{
    CHECK(value.size > 0 && value.size <= VALUE_BASE_BYTES_MAX);
    struct value_base *base = mem_alloc_bulk(sizeof *base + value.size);
    *base = (struct value_base){.size = (uint32_t)value.size};
    memcpy(base->data, value.data, value.size);
    return base;
}

void value_base_unref(struct value_base *base)
{
    if (--base->refs > 0) return;
    if (base->successor != NULL) base->successor->predecessor = NULL;
    if (base->predecessor != NULL) base->predecessor->successor = NULL;
    mem_free(base);
}

void value_base_set_successor(struct value_base *base, struct value_base *successor)
{
    CHECK(successor->predecessor == NULL);
    if (base->successor != NULL) base->successor->predecessor = NULL;
    base->successor = successor;
    successor->predecessor = base;
}

/* Without samples, LZ4 would get through more than half of a value that doesn't shrink before it gives up. */
static bool any_sample_shrinks(struct bytes value)
{
    char block[SAMPLE_BLOCK_BYTES_MAX];
    for (size_t offset = 0; offset + SAMPLE_BYTES <= value.size; offset += SAMPLE_INTERVAL_BYTES) {
        if (LZ4_compress_default((const char *)value.data + offset, block, SAMPLE_BYTES, sizeof block) > 0) return true;
    }
    return false;
}

bool value_may_compress(struct bytes value)
{
    if (value.size < VALUE_COMPRESSED_MIN || value.size > VALUE_COMPRESSED_MAX || bytes_look_random(value))
        return false;
    return value.size < SAMPLED_VALUE_BYTES_MIN || any_sample_shrinks(value);
}

static size_t gain_min(const struct value_base *base)
{
    if (base == NULL) return GAIN_MIN_WITHOUT_BASE;
    return base->stored_count < AMORTIZED_BASE_USERS ? GAIN_MIN_WITH_BASE : GAIN_MIN_WITH_AMORTIZED_BASE;
}

void value_compressor_free(struct value_compressor *compressor)
{
    mem_free(compressor->dictionary);
}

bool value_skips_neighbors(struct value_compressor *compressor)
{
    if (compressor->skip_count == 0) return false;
    compressor->skip_count--;
    return true;
}

void value_report_neighbors(struct value_compressor *compressor, bool fits)
{
    compressor->miss_count = fits ? 0 : compressor->miss_count + 1;
    /* The interval varies. A fixed one could fall in step with a load, and always pick its dissimilar values. */
    if (compressor->miss_count > VALUE_MISSES_TOLERATED)
        compressor->skip_count = 1 + (uint32_t)((compressor->miss_count - VALUE_MISSES_TOLERATED) % VALUE_SKIPS_MAX);
}

/* Returns the state of a stream that has loaded `base` as its dictionary. */
static const LZ4_stream_t *compressor_dictionary(struct value_compressor *compressor, struct value_base *base)
{
    if (base->dictionary_number > 0 && base->dictionary_number == compressor->dictionary_number)
        return compressor->dictionary;

    if (compressor->dictionary == NULL) compressor->dictionary = mem_alloc(sizeof(LZ4_stream_t));
    LZ4_initStream(compressor->dictionary, sizeof(LZ4_stream_t));
    LZ4_loadDict(compressor->dictionary, (const char *)base->data, (int)base->size);
    base->dictionary_number = ++compressor->dictionary_number;
    return compressor->dictionary;
}

bool value_compress(struct value_compressor *compressor, struct bytes value, struct value_base *base,
                    struct buffer *block)
{
    return value_compress_by(compressor, value, base, gain_min(base), block);
}

bool value_compress_by(struct value_compressor *compressor, struct bytes value, struct value_base *base, size_t gain,
                       struct buffer *block)
{
    buffer_clear(block);
    if (base != NULL && base->size > BASE_TO_VALUE_RATIO_MAX * value.size) return false;
    if (bytes_equal(value, value_base_bytes(base))) return true;

    size_t size_max = value.size / gain;
    buffer_reserve(block, size_max);
    LZ4_stream_t stream;
    if (base != NULL) {
        stream = *compressor_dictionary(compressor, base);
    } else {
        LZ4_initStream(&stream, sizeof stream);
    }
    /* LZ4 stops, and returns 0, as soon as the output is full. */
    int size = LZ4_compress_fast_continue(&stream, (const char *)value.data, (char *)block->data, (int)value.size,
                                          (int)size_max, 1);
    buffer_truncate(block, (size_t)size);
    return size > 0;
}

/* Reads a length of an LZ4 sequence: four bits of the token and, if they are all set, further bytes at *offset. */
static size_t block_read_length(struct bytes block, size_t *offset, unsigned token_bits)
{
    size_t length = token_bits;
    for (bool more = token_bits == 15; more && *offset < block.size; (*offset)++) {
        length += block.data[*offset];
        more = block.data[*offset] == 255;
    }
    return length;
}

/* Checks the block against the format, including its "End of block conditions", in time proportional to the block's
   size. LZ4 1.9.4 itself accepts a match at offset 0, and may then leave that part of the output unwritten. This runs
   for every value of a snapshot, so it avoids the calls of struct reader. */
static bool block_is_valid(const struct compressed_value *value)
{
    struct bytes block = value->block;
    size_t output_bytes = 0;
    for (size_t offset = 0; offset < block.size;) {
        uint8_t token = block.data[offset++];
        size_t literal_bytes = block_read_length(block, &offset, token >> 4);
        offset += literal_bytes;
        output_bytes += literal_bytes;
        if (offset == block.size) return output_bytes == value->size; /* the last sequence has no match */
        if (offset + 2 > block.size || output_bytes + BLOCK_BYTES_AFTER_LAST_MATCH_START > value->size) return false;

        size_t distance = get_u16(block.data + offset);
        if (distance == 0 || distance > value->base.size + output_bytes) return false;
        offset += 2;
        output_bytes += BLOCK_MATCH_BYTES_MIN + block_read_length(block, &offset, token & 15);
        if (output_bytes + BLOCK_LAST_LITERAL_BYTES_MIN > value->size) return false;
    }
    return false;
}

bool value_is_well_formed(const struct compressed_value *value)
{
    if (value->size == 0 || value->size > VALUE_COMPRESSED_MAX || value->base.size > VALUE_BASE_BYTES_MAX) return false;
    if (value->block.size == 0) return value->base.size == value->size;
    return value->block.size <= value->size && block_is_valid(value);
}

bool value_decompress(const struct compressed_value *value, uint8_t *out, size_t size)
{
    CHECK(size <= value->size);
    if (value->block.size == 0) {
        memcpy(out, value->base.data, size);
        return true;
    }

    const char *block = (const char *)value->block.data, *base = (const char *)value->base.data;
    int block_size = (int)value->block.size, base_size = (int)value->base.size, wanted = (int)size;
    if (size < value->size) {
        return LZ4_decompress_safe_partial_usingDict(block, (char *)out, block_size, wanted, wanted, base, base_size) ==
               wanted;
    }
    return LZ4_decompress_safe_usingDict(block, (char *)out, block_size, wanted, base, base_size) == wanted;
}

struct bytes value_base_scope(struct bytes key)
{
    size_t size = key.size;
    while (size > 0 && key.data[size - 1] != '/') size--;
    return size > 0 ? bytes_of(key.data, size) : key;
}
