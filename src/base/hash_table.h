/*
 * hash_table.h - an intrusive hash table with chaining, which grows by one bucket at a time.
 *
 * An entry contains a struct hash_link, and belongs to the caller. The table knows neither keys nor equality: to find
 * an entry, the caller follows the chain of its hash and compares. Several entries may have the same key.
 *
 * The table uses linear hashing (Litwin, "Linear Hashing: A New Tool for File and Table Addressing", 1980). With n
 * buckets, and p the largest power of two that is at most n, an entry is in bucket hash mod 2p if that bucket exists,
 * and otherwise in bucket hash mod p. Adding bucket n splits only bucket n - p, so no insertion rehashes the table.
 * Only the array of buckets is reallocated when n passes a power of two.
 *
 * There are never more entries than buckets. An entry costs 8 bytes for its link, and 8 to 16 bytes in the array while
 * the table grows.
 *
 * The low bits of a hash choose the bucket. If clients choose the keys, the hash must depend on a seed that they don't
 * know (bytes_hash, random_mix). The order of entries follows from their hashes and from the calls that were made, and
 * never from addresses. Seeds differ between members, so replicated state must not depend on that order.
 */
#ifndef CORACLE_BASE_HASH_TABLE_H
#define CORACLE_BASE_HASH_TABLE_H

#include <stddef.h>
#include <stdint.h>

struct hash_link {
    struct hash_link *next; /* next in the chain; read-only for callers */
};

/* A zeroed struct is a valid, empty table. The struct may be moved. Callers may read `count`. */
struct hash_table {
    struct hash_link **buckets; /* the array's capacity is bucket_count, rounded up to a power of two */
    size_t bucket_count;
    size_t count; /* number of entries */
};

/* An iterator. Zero it before the first call of hash_table_next. */
struct hash_cursor {
    size_t next_bucket;
    struct hash_link *next;
};

/* Frees the buckets, and leaves an empty table. Doesn't touch the entries, which may have been freed already. */
void hash_table_free(struct hash_table *table);

/* Returns the head of the chain for this hash, or NULL. The chain may also contain entries with other hashes. Entries
   with equal hashes are ordered newest first. */
struct hash_link *hash_table_chain(const struct hash_table *table, uint64_t hash);

/* Inserts an entry that isn't in any table. The table borrows `link` until the entry is removed. `hash_of(link, seed)`
   must return an entry's hash. It is called for the new entry and, if a bucket is split, for that bucket's entries. An
   entry's hash must not change while it is in the table. */
void hash_table_insert(struct hash_table *table, struct hash_link *link,
                       uint64_t (*hash_of)(const struct hash_link *link, uint64_t seed), uint64_t seed);

/* Removes an entry, which must be in the table with this hash. Moves no other entry, and frees no memory. */
void hash_table_remove(struct hash_table *table, struct hash_link *link, uint64_t hash);

/* Merges buckets until there are at most two buckets per entry, or the table has its minimum size. If the table is
   empty, frees its memory. Takes time proportional to the number of entries removed since the table was last shrunk. */
void hash_table_shrink(struct hash_table *table);

/* Returns the next entry, or NULL after the last one. Between two calls, the caller may remove and free the entry that
   was returned last, but must not change the table in any other way. */
struct hash_link *hash_table_next(const struct hash_table *table, struct hash_cursor *cursor);

/* Returns the size of the array of buckets. */
size_t hash_table_memory_bytes(const struct hash_table *table);

#endif
