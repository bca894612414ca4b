/*
 * store_record.h - one version of a key, in a single allocation.
 *
 * Most records are a key's first version, the only change of their revision, and have no lease. They need only the
 * fixed header of 24 bytes. Other fields are optional, and are stored in 4-byte words between the header and the key:
 *
 *     header │ sub revision (1 word) │ origin (2 or 4 words) │ lease (2 words) │ key │ value
 *
 * The *origin* is the pair of version and create revision. A compressed record (value_compression.h) has this in place
 * of the value:
 *
 *     address of the base, or NULL │ size of the block (4 bytes) │ block
 *
 * A record is immutable, except for its link to the previous version and its reference count. The count isn't atomic:
 * only the core thread may use it. The store holds one reference. A caller that keeps a record across changes of the
 * store must take its own.
 */
#ifndef CORACLE_STORE_STORE_RECORD_H
#define CORACLE_STORE_STORE_RECORD_H

#include "base/bytes.h"
#include "base/types.h"
#include "store/value_compression.h"

#define STORE_KEY_BYTES_MAX 65536u

/* The smallest alignment that malloc guarantees. */
#define STORE_RECORD_ALIGNMENT 16u

/*
 * The fixed size that is charged for each record, in addition to its key and value, in the history budget and in
 * transaction limits. It approximates the header, the optional fields and the allocator's overhead. It is a constant
 * rather than a sizeof, because members of all releases must compute the same totals.
 */
#define STORE_RECORD_COST_BYTES 56u

struct store_record {
    /* The previous version's address / STORE_RECORD_ALIGNMENT; see store_record_previous. */
    uint64_t previous_address : 47;
    uint64_t key_bytes : 17;
    store_revision mod_revision;
    uint32_t value_bytes; /* uncompressed */
    uint32_t refs : 23;
    uint32_t is_compressed : 1;
    uint32_t number_words : 3; /* number of 4-byte words before the key */
    uint32_t is_tombstone : 1;
    uint32_t has_sub_revision : 1; /* otherwise the sub revision is 0 */
    /* If set, `tail` stores the version number and the difference mod_revision - create_revision, as 32 bits each. If
       neither this flag nor has_long_origin is set, the record is a key's first version or a tombstone. */
    uint32_t has_origin : 1;
    /* If set, `tail` stores the version number and create_revision as 64 bits each. It is set instead of has_origin if
       those values don't fit into 32 bits. */
    uint32_t has_long_origin : 1;
    uint32_t has_lease : 1;
    uint8_t tail[]; /* optional fields, key, value */
};

/* The number of some live keys, and the uncompressed size of these keys and their values. */
struct key_totals {
    uint64_t keys, bytes;
};

/* ---- fields ---- */

static inline struct bytes store_record_key(const struct store_record *record)
{
    return bytes_of(record->tail + 4u * record->number_words, record->key_bytes);
}

static inline bool store_record_is_tombstone(const struct store_record *record)
{
    return record->is_tombstone;
}

/* Returns the position of the change within its revision. */
static inline uint32_t store_record_sub_revision(const struct store_record *record)
{
    return record->has_sub_revision ? get_u32(record->tail) : 0;
}

/* Returns the number of puts since the key was created, including this one. Returns 0 for a tombstone. */
static inline int64_t store_record_version(const struct store_record *record)
{
    const uint8_t *origin = record->tail + 4u * record->has_sub_revision;
    if (record->has_origin) return get_u32(origin);
    if (record->has_long_origin) return (int64_t)get_u64(origin);
    return record->is_tombstone ? 0 : 1;
}

/* Returns the revision at which the key was created, or 0 for a tombstone. */
static inline store_revision store_record_create_revision(const struct store_record *record)
{
    const uint8_t *origin = record->tail + 4u * record->has_sub_revision;
    if (record->has_origin) return record->mod_revision - get_u32(origin + 4);
    if (record->has_long_origin) return (store_revision)get_u64(origin + 8);
    return record->is_tombstone ? 0 : record->mod_revision;
}

/* Returns the ID of the record's lease, or 0 if it has none. */
static inline uint64_t store_record_lease(const struct store_record *record)
{
    return record->has_lease ? get_u64(record->tail + 4u * record->number_words - 8) : 0;
}

/* Returns the key's previous version, or NULL. The store owns the link, and clears it when it frees that version. */
static inline struct store_record *store_record_previous(const struct store_record *record)
{
    return (struct store_record *)((uintptr_t)record->previous_address * STORE_RECORD_ALIGNMENT);
}

/* Returns the size that the record counts for in budgets and limits: its key, its value, and
   STORE_RECORD_COST_BYTES. */
static inline uint64_t store_record_bytes(const struct store_record *record)
{
    return (uint64_t)STORE_RECORD_COST_BYTES + record->key_bytes + record->value_bytes;
}

/* Returns the bytes of key and value. */
static inline uint64_t store_payload_bytes(const struct store_record *record)
{
    return (uint64_t)record->key_bytes + record->value_bytes;
}

/* Returns true if `a` precedes `b` in (mod_revision, sub_revision) order. */
static inline bool store_record_is_older(const struct store_record *a, const struct store_record *b)
{
    return a->mod_revision != b->mod_revision ? a->mod_revision < b->mod_revision
                                              : store_record_sub_revision(a) < store_record_sub_revision(b);
}

/* ---- the value. These functions abort if a compressed value has been corrupted in memory ---- */

/* Returns the value. A compressed value may be decompressed into `scratch`, which the caller frees. The view is valid
   until the record is freed, or `scratch` is changed. `scratch` may be NULL if the record isn't compressed. */
struct bytes store_record_value(const struct store_record *record, struct buffer *scratch);
/* Writes the value to `out`, which must have space for record->value_bytes. */
void store_record_copy_value(const struct store_record *record, uint8_t *out);
/* These compare values like bytes_compare. They take time in proportion to the common prefix, not to the whole value. */
int store_record_compare_value(const struct store_record *record, struct bytes value);
int store_record_compare_values(const struct store_record *a, const struct store_record *b);
/* Continues the CRC-32C `crc` with the key and then the value. */
uint32_t store_record_checksum(const struct store_record *record, uint32_t crc);

/* Returns the record's base, or NULL if it has none. The base is borrowed from the record. */
struct value_base *store_record_base(const struct store_record *record);
/* Requires record->is_compressed. */
struct compressed_value store_record_compressed_value(const struct store_record *record);
/* Returns the bytes that the value occupies in the record's allocation. That excludes the base. */
size_t store_record_stored_value_bytes(const struct store_record *record);

/* ---- allocation and references ---- */

struct store_record_numbers {
    store_revision create_revision; /* 0 in a tombstone */
    store_revision mod_revision;
    int64_t version; /* 0 for a tombstone */
    uint64_t lease;  /* 0 if there is none */
    uint32_t sub_revision;
};

/* Allocates a record with copies of key and value. The caller owns the only reference. */
struct store_record *store_record_alloc(struct bytes key, struct bytes value,
                                        const struct store_record_numbers *numbers);
/* Allocates a record for a value of `value_bytes`, with a copy of `block` and a reference to `base`, which may be NULL. */
struct store_record *store_record_alloc_compressed(struct bytes key, uint32_t value_bytes, struct value_base *base,
                                                   struct bytes block, const struct store_record_numbers *numbers);
void store_record_set_previous(struct store_record *record, struct store_record *previous);

/* Takes a reference. The count saturates at 2^23 - 1, after which the record is never freed. */
struct store_record *store_record_ref(struct store_record *record);
void store_record_unref(struct store_record *record);

#endif
