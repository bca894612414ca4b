/*
 * value_compression.h - compresses a value against a similar one.
 *
 * The versions of a key, and the values of neighboring keys, are often nearly the same. So one of them is kept
 * uncompressed as a *base*, and each of the others is an LZ4 *block* that uses the base as its dictionary:
 *
 *     /pods/a, revision 7 ── block ──┐
 *     /pods/a, revision 5 ───────────┼──> base
 *     /pods/b, revision 6 ── block ──┘
 *
 * A base is never compressed, so there are no chains: reading any version decompresses at most one block. A value that
 * fits none of its candidate bases becomes a new base, and has an empty block. A base is freed with the last record
 * that uses it, which may be long after the version that it came from was compacted. Backups leave such
 * bases out (backup_items.h).
 *
 *     size of the value               how it is stored
 *     below VALUE_COMPRESSED_MIN      as it is
 *     up to VALUE_BASE_BYTES_MAX      against a base, or as a new base
 *     up to VALUE_COMPRESSED_MAX      as a block without a base, if that halves it. LZ4 can't refer back further than
 *                                     64 KiB, so a base would be of no use
 *     larger, or looks random         as it is
 *
 * How a member stores a value isn't replicated state. Nothing that a client can observe may depend on it.
 *
 * Source: the LZ4 Block Format Description, and lz4.h of LZ4 1.9.4.
 */
#ifndef CORACLE_STORE_VALUE_COMPRESSION_H
#define CORACLE_STORE_VALUE_COMPRESSION_H

#include "base/bytes.h"

/* Sizes of values, in bytes; see the table above. The upper limit keeps one compression to a few milliseconds. */
#define VALUE_COMPRESSED_MIN 1024u
#define VALUE_BASE_BYTES_MAX 65535u
#define VALUE_COMPRESSED_MAX (4u * 1024 * 1024)

/* Only the core thread may use the counts and links. */
struct value_base {
    uint64_t refs;         /* records that use the base, in the store or outside of it */
    uint64_t stored_count; /* those of them that are in the store, which counts the base's memory while there is one */
    struct value_base *successor;   /* see value_base_set_successor; or NULL. Not a reference. */
    struct value_base *predecessor; /* the base whose successor this is, or NULL */
    uint64_t dictionary_number;     /* set each time a compressor indexes this base; 0 before that */
    uint32_t size;
    uint8_t data[];
};

static inline struct bytes value_base_bytes(const struct value_base *base)
{
    return base != NULL ? bytes_of(base->data, base->size) : bytes_of(NULL, 0);
}

/* Returns a base with a copy of `value` and no references. Pass it to store_record_alloc_compressed, which takes the
   first one. */
struct value_base *value_base_new(struct bytes value);

/* Drops a reference, and frees the base with the last one. */
void value_base_unref(struct value_base *base);

/* Records that a key has moved from `base` to the new base `successor`. Keys that share a base tend to change in the
   same way, like the pods of a deployment when they start. So the successor is the best candidate for their next
   versions. The link replaces an earlier one, and is cleared when either base is freed. */
void value_base_set_successor(struct value_base *base, struct value_base *successor);

/* A view of a compressed value. */
struct compressed_value {
    uint32_t size;      /* when decompressed */
    struct bytes base;  /* empty if the block has no base */
    struct bytes block; /* empty if the value equals the base */
};

/* Returns true if the value has a size that is compressed, and doesn't look random. A long value must also have a
   sample that shrinks. */
bool value_may_compress(struct bytes value);

/* Keeps LZ4's index of the base that was used last, because indexing is a third of a compression. Starts zeroed. A base
   must always be used with the same compressor. */
struct value_compressor {
    union LZ4_stream_u *dictionary; /* or NULL */
    uint64_t dictionary_number;
    uint64_t miss_count; /* consecutive values that were tried against a neighbor's base, and fit none */
    uint32_t skip_count; /* how many further values won't be tried */
};

void value_compressor_free(struct value_compressor *compressor);

/* A try that fails costs nearly as much as one that succeeds, and some data has no similar values at all. So after
   VALUE_MISSES_TOLERATED misses in a row, only some values are tried against their neighbors, until one of them fits.
   Call value_skips_neighbors once for each value that has a neighbor with a base. If it returns false, report whether
   the value fits one. */
#define VALUE_MISSES_TOLERATED 16u
#define VALUE_SKIPS_MAX 16u /* in a row; at most this many similar values become bases when the data changes */
bool value_skips_neighbors(struct value_compressor *compressor);
void value_report_neighbors(struct value_compressor *compressor, bool fits);

/* Compresses `value` against `base`, which may be NULL, and replaces the content of `block` with the result. Returns
   false if the block would be too large to be worth keeping. Requires value_may_compress(value). */
bool value_compress(struct value_compressor *compressor, struct bytes value, struct value_base *base,
                    struct buffer *block);
/* Like value_compress, but keeps the block if it is at most 1/`gain` of the value. */
bool value_compress_by(struct value_compressor *compressor, struct bytes value, struct value_base *base, size_t gain,
                       struct buffer *block);

/* Returns true if the sizes are within the limits above, and the block is valid, so that value_decompress succeeds. It
   decompresses nothing. Call it before using untrusted input. */
bool value_is_well_formed(const struct compressed_value *value);

/* LZ4 encodes the length of a run in one byte for each 255 bytes, and reads the entire length before it writes any of
   the run. So even the first byte of a value can be costly: for 1.5 MB of zeros, it takes 6 kB of input. Returns the
   most such work (base/work.h) for values of this total size, whether this member has compressed them or not. */
static inline uint64_t value_prefix_work(uint64_t value_bytes)
{
    return value_bytes / UINT8_MAX;
}

/* Writes the first `size` bytes of the value to `out`. `size` must not exceed value->size. Returns false if the block
   is corrupt; only decompressing the entire value validates the entire block. Never accesses memory outside the base,
   the block and `out`. */
bool value_decompress(const struct compressed_value *value, uint8_t *out, size_t size);

/* Returns the key up to and including its last slash, or the whole key if it has no slash. Only keys with the same
   scope may share a base. So no value is compressed against secrets below other prefixes
   (docs/design/security.md). */
struct bytes value_base_scope(struct bytes key);

#endif
