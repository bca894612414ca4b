/*
 * store.h - the multi-version key space, in memory. (DataStore)
 *
 * Pure and deterministic: the same calls give the same state on every member. Keys are byte strings, ordered by
 * unsigned bytes. Every change has a revision. Older versions stay readable until they are compacted. This module reads
 * no clock.
 *
 * Structure:
 *
 *     index:     a counted B+tree; each leaf slot points to a key's newest record
 *     records:   one allocation each, with the key and the value inside; `previous` points to the key's older version
 *     history:   a ring of records in revision order, for everything from the compacted revision on;
 *                used by watchers and by compaction
 *     landmarks: short cuts to the old versions of keys that change all the time
 *
 *     leaf slot ──> record(mod 9) ──previous──> record(mod 5) ──previous──> record(mod 2)
 *     history:  … 5 ─ 6 ─ 7 ─ 8 ─ 9   (the same records)
 *
 * A key with one version needs less than 60 bytes, in addition to key and value: the record's header (24 bytes, see
 * store/store_record.h) and the allocator's overhead, a leaf slot (10 bytes, with leaves about 85 % full) and, until it
 * is compacted, a history slot (8 bytes).
 */
#ifndef CORACLE_STORE_STORE_H
#define CORACLE_STORE_STORE_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "store/store_record.h"

struct store;

/* `seed` prevents clients from choosing keys and leases that collide. The seed doesn't affect any result. */
struct store *store_new_seeded(uint64_t seed);
/* For tools and tests, where no client chooses keys that collide. */
static inline struct store *store_new(void)
{
    return store_new_seeded(0);
}
void store_free(struct store *store);

/* ---- changes: in a transaction, which makes one revision if it changes anything ---- */

/* Begins the transaction. Only one can be open at a time. Until store_end, reads see its changes. */
void store_begin(struct store *store);
/* The key must have 1 to STORE_KEY_BYTES_MAX bytes, the value at most UINT32_MAX. `previous` (may be NULL) gets the
   replaced version, borrowed until store_end, or NULL if there was none. The key is attached to the lease if that
   exists (store_leases.h), and detached from its old lease. */
void store_put(struct store *store, struct bytes key, struct bytes value, uint64_t lease,
               const struct store_record **previous);
/* Deletes one key. Returns true if it existed. */
bool store_delete(struct store *store, struct bytes key, const struct store_record **previous);
/* Deletes all keys in [key, end), in key order. Returns the number of deleted keys. An empty `end` means up to the last
   key. */
uint64_t store_delete_range(struct store *store, struct bytes key, struct bytes end);
/* Ends the transaction. Returns the store's revision after it, which is one higher if there was a change. */
store_revision store_end(struct store *store);

/* ---- reads ---- */

store_revision store_current_revision(const struct store *store);
store_revision store_compacted_revision(const struct store *store);

#define STORE_PREFETCH_MAX 16u
/* Makes the CPU fetch the memory that a look-up of each of these keys reads, for a caller that will soon look them up
   one by one. A look-up waits for memory several times; here all of them wait at the same time. At most
   STORE_PREFETCH_MAX keys. */
void store_prefetch(const struct store *store, const struct bytes *keys, unsigned count);

/*
 * Finds the key's version at `revision`. 0 or less means the present state, with the changes of the open transaction.
 * *out is borrowed until the next change or compaction step.
 * Errors: ERR_NOT_FOUND; ERR_COMPACTED, only if the revision is below the compacted one; ERR_FUTURE_REVISION.
 */
enum error store_get(const struct store *store, struct bytes key, store_revision revision,
                     const struct store_record **out);

/* Returns the number of live keys in [key, end) at present, in O(log n). An empty `end` means up to the last key. */
uint64_t store_count(const struct store *store, struct bytes key, struct bytes end);

/*
 * A cursor walks [key, end) in key order at one revision, in slices. The store may change between slices. If the
 * revision is 0 or less, each slice shows the state at its own time. If compaction may happen between slices, the
 * caller must hold a pin (below) for the revision. The caller must make sure that at the start the revision is neither
 * below the compacted one nor above the current one.
 */
struct store_cursor {
    store_revision revision;
    struct buffer next; /* the key to continue from */
    struct buffer end;  /* empty: up to the last key */
    bool done;
};
void store_cursor_open(struct store_cursor *cursor, struct bytes key, struct bytes end, store_revision revision);
void store_cursor_close(struct store_cursor *cursor);
/* Fills in up to `max` (at least 1) records, which are borrowed until the next change, and returns their number. Sets
   cursor->done at the end. The function looks at no more than 8 × max keys. So it may return fewer records than `max`,
   even 0, before the end. When reading the present state, deleted keys don't count towards this limit. */
size_t store_cursor_next(const struct store *store, struct store_cursor *cursor, const struct store_record **records,
                         size_t max);

/* ---- history ---- */

/* Returns records after `revision` in order of (mod_revision, sub_revision), borrowed, and their number; 0 if there are
   no more at present. `position` continues a walk, also after further changes: set it to 0 first, and the function
   advances it. The walk skips changes that were compacted, without an error; the caller must compare with
   store_compacted_revision to notice this. The changes of the open transaction aren't included. */
size_t store_history_next(const struct store *store, store_revision revision, uint64_t *position,
                          const struct store_record **records, size_t max);

/* These two walk backwards. store_history_end returns the place after the last change up to `revision`.
   store_history_before returns the change before a place, borrowed, or NULL if that is compacted. The next place is one less. */
uint64_t store_history_end(const struct store *store, store_revision revision);
const struct store_record *store_history_before(const struct store *store, uint64_t position);
/* Returns the key's last change up to `revision`, which must be readable: a version or a tombstone, borrowed. Returns NULL if
   there is none. */
const struct store_record *store_last_change(const struct store *store, struct bytes key, store_revision revision);

/*
 * Compacts the history: from now on nothing below `revision` can be read, and the history starts at `revision`.
 * store_compact_step frees the memory of everything that no revision shows any more, in slices: versions that were
 * superseded at or before `revision`, and tombstones before it. (A tombstone that a newer version superseded is freed
 * with that version's slot.) The changes at `revision` itself stay until the next compaction, even tombstones, since a
 * watcher may start there. Takes O(log n) and a bounded walk. No transaction may be open. Errors: ERR_COMPACTED if
 * `revision` isn't above the compacted one; ERR_FUTURE_REVISION if it is above the current one.
 */
enum error store_compact(struct store *store, store_revision revision);
/* Frees the memory of up to `max` history slots. Returns true if there is more to do. Pinned versions aren't freed and
   don't count as more to do; call this again after store_unpin. No transaction may be open. */
bool store_compact_step(struct store *store, size_t max);

/* Pins a revision, and returns the pin's handle. While the pin exists, all versions that are visible at `revision` or
   were superseded after it stay in memory, and so does the history from `revision` on. There may be several pins.
   `revision` must be neither below the compacted one nor above the current one. */
uint32_t store_pin(struct store *store, store_revision revision);
void store_unpin(struct store *store, uint32_t pin);

/*
 * Returns the bytes that a compaction at the current revision would release. This number is compared with the history
 * budget. The number is the sum, over all changes after the compacted revision, of
 *
 *     the bytes of the version that the change superseded, unless that is a tombstone,
 *     and the bytes of the change itself, if it is a tombstone
 *
 * where a record's bytes are STORE_RECORD_COST_BYTES + key + value. store_compact changes this number at once. The
 * number depends only on the changes and on the compacted revision, not on steps and pins, and is the same after a
 * snapshot was loaded. O(1).
 */
uint64_t store_history_bytes(const struct store *store);
/* Returns the lowest revision at which a compaction leaves at most `bytes` of history. Returns the compacted revision
   if there is no more than that already. O(log n). */
store_revision store_revision_within_budget(const struct store *store, uint64_t bytes);
/* Returns the bytes that all compactions of this store have released so far, counted in the same way. The number only
   grows. O(1). */
uint64_t store_compacted_bytes(const struct store *store);
/* Returns the value that store_compacted_bytes can reach before a compaction releases anything that is visible at
   `revision`. This revision must be readable now. If the number grows beyond this value, a pin at `revision` keeps the
   difference in memory. O(log n). */
uint64_t store_compacted_bytes_at(const struct store *store, store_revision revision);
/* Returns the bytes of the keys and values of all live versions. O(1). */
uint64_t store_live_bytes(const struct store *store);
/* Returns the number of changes that were ever made, whether they are still in the history or not. The number only
   grows. O(1). */
uint64_t store_change_count(const struct store *store);
/* Returns the number of live keys. O(1). */
uint64_t store_key_count(const struct store *store);
/* These return the number of puts, and of deleted keys, since the store was created or loaded. For metrics. */
uint64_t store_put_count(const struct store *store);
uint64_t store_delete_count(const struct store *store);
/* Returns an estimate of the memory that the store has allocated. O(1). */
uint64_t store_memory_bytes(const struct store *store);
/* Returns the same without compacted data that waits for store_compact_step or store_unpin. This leaves the live
   versions, the history, and the structures to find them. O(1). */
uint64_t store_used_bytes(const struct store *store);

/* ---- digests ---- */

/*
 * Returns the digest of the live keys from *next_key on; an empty *next_key means the first key. The digest ends after
 * `keys_max` keys, or with the key that brings the total size of keys and values to `bytes_max` or more. So a long
 * value is always covered as a whole. Both limits are at least 1. *next_key is set to the key to continue from, or is
 * empty at the end. No transaction may be open. Takes O(keys_max + log n) and the time to read the bytes, however many
 * dead keys lie in between.
 */
uint64_t store_digest(const struct store *store, struct buffer *next_key, uint32_t keys_max, uint64_t bytes_max);

/* Walks through everything and CHECKs the invariants (order, counts, chains, history, byte totals). For tests. O(n). */
void store_verify(const struct store *store);

#endif
