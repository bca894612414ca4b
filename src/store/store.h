/*
 * store.h - the in-memory multi-version (MVCC) key space, with etcd's data model.
 *
 * The store is deterministic: it reads no clock, and the same calls produce the same state on every member. Keys are
 * byte strings in memcmp order. Every transaction that changes something creates a revision. Old versions stay readable
 * until they are compacted.
 *
 *     index       a counted B+tree; each leaf slot points to a key's newest record
 *     records     one allocation per version, containing key and value; `previous` links to the next older version
 *     bases       large values that are similar share one base, and store only their difference (value_compression.h)
 *     history     the records in revision order, from the compacted revision on; used by watchers and compaction
 *     skip index  shortcuts into the long version chains of frequently updated keys
 *
 *     leaf slot ──> record(mod 9) ──previous──> record(mod 5) ──previous──> record(mod 2)
 *     history:  … 5 ─ 6 ─ 7 ─ 8 ─ 9   (the same records)
 *
 * A key with one version has less than 60 bytes of overhead: the record header (24 bytes, store_record.h), the
 * allocator's overhead, a leaf slot (10 bytes, with leaves about 85% full) and, until it is compacted, a history slot
 * (8 bytes).
 */
#ifndef CORACLE_STORE_STORE_H
#define CORACLE_STORE_STORE_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "store/store_record.h"

struct store;

/* Creates an empty store at revision 1. `seed` keys the hash functions against collision attacks, and affects no
   result. */
struct store *store_new_seeded(uint64_t seed);
/* Creates a store with a fixed hash seed. For tools and tests, which face no collision attacks. */
static inline struct store *store_new(void)
{
    return store_new_seeded(0);
}
/* Chooses whether values are compressed from now on (value_compression.h). A new store compresses. This affects no
   result, except that of store_memory_bytes, and the encoding of snapshots. */
void store_set_compression(struct store *store, bool compresses);
void store_free(struct store *store);
/* Frees the store in steps, each of which visits about `visits_max` keys or versions. Returns true once the store is
   freed. After the first step, only this function and store_free may be called. */
bool store_free_step(struct store *store, uint64_t visits_max);
/* Returns a new store with the revision and the compacted revision of `store`, but no keys, leases or history. It
   stands in for a store that is being replaced, and must not be changed. */
struct store *store_new_placeholder(const struct store *store);

/* ---- writes; a transaction creates one revision if it changes anything ---- */

/* Begins the transaction. Only one can be open at a time. Until store_end, reads see its changes. */
void store_begin(struct store *store);
/* Writes a key of 1 to STORE_KEY_BYTES_MAX bytes, with a value of at most UINT32_MAX bytes. Both are copied. Detaches
   the key from its old lease, and attaches it to `lease` if that exists (store_leases.h). If `previous` isn't NULL, it
   is set to the replaced version, borrowed until store_end, or to NULL if the key didn't exist. */
void store_put(struct store *store, struct bytes key, struct bytes value, uint64_t lease,
               const struct store_record **previous);
/* Like store_put, with the key's current value, or an empty one if it doesn't exist. A compressed value is copied as it
   is stored, and shares its base. */
void store_put_same_value(struct store *store, struct bytes key, uint64_t lease, const struct store_record **previous);
/* Deletes one key. Returns true if it existed. */
bool store_delete(struct store *store, struct bytes key, const struct store_record **previous);
/* Deletes all keys in [key, end), in key order. Returns the number of deleted keys. An empty `end` means up to the last
   key. */
uint64_t store_delete_range(struct store *store, struct bytes key, struct bytes end);
/* Commits the transaction. Returns the store's revision, which is incremented if anything changed. */
store_revision store_end(struct store *store);

/* ---- reads ---- */

store_revision store_current_revision(const struct store *store);
store_revision store_compacted_revision(const struct store *store);

#define STORE_PREFETCH_MAX 16u
/* Prefetches the memory needed to look up these keys, so that the cache misses of the following lookups overlap.
   Accepts at most STORE_PREFETCH_MAX keys. */
void store_prefetch(const struct store *store, const struct bytes *keys, unsigned count);

/*
 * Finds the key's version at `revision`. A revision of 0 or less reads the current state, including the open
 * transaction's changes. *out is borrowed until the next write to the store or the next store_compact_step.
 *
 * Errors: ERR_NOT_FOUND, ERR_COMPACTED (the revision is below the compacted one), ERR_FUTURE_REVISION.
 */
enum error store_get(const struct store *store, struct bytes key, store_revision revision,
                     const struct store_record **out);

/* Returns the current number of live keys in [key, end). An empty `end` means unbounded. O(log n). */
uint64_t store_count(const struct store *store, struct bytes key, struct bytes end);
/* Like store_count, but also returns the uncompressed size of these keys and their values. O(log n). */
struct key_totals store_totals(const struct store *store, struct bytes key, struct bytes end);
/* Skips as many live keys from `key` on as fit into both totals of `skipped`, and returns the next live record. It is
   borrowed until the store changes. Returns NULL at the end of the store. O(log n). */
const struct store_record *store_skip(const struct store *store, struct bytes key, struct key_totals skipped);

/*
 * A cursor iterates over [key, end) in key order, in batches. The store may change between batches. With a revision of
 * 0 or less, each batch reads the then current state. Any other revision must be readable when the cursor is opened,
 * and must be pinned (store_pin) if a compaction can happen between batches.
 */
struct store_cursor {
    store_revision revision;
    struct buffer next; /* the key to continue from */
    struct buffer end;  /* empty: up to the last key */
    bool done;
};
void store_cursor_open(struct store_cursor *cursor, struct bytes key, struct bytes end, store_revision revision);
void store_cursor_close(struct store_cursor *cursor);
/* Moves the cursor past all keys that begin with `prefix`, which must be a prefix of the record that it returned last. */
void store_cursor_skip_prefix(struct store_cursor *cursor, struct bytes prefix);
/* Stores up to `max` (at least 1) records in `records`, and returns their number. The records are borrowed until the
   store changes. Sets cursor->done at the end of the range. Each call visits at most 8 × `max` keys, including deleted
   ones, so it may return fewer than `max` records, even 0, before the end. At the current revision, deleted keys are
   skipped without being visited. */
size_t store_cursor_next(const struct store *store, struct store_cursor *cursor, const struct store_record **records,
                         size_t max);

/* ---- history ---- */

/* Iterates over the committed changes after `revision`, in (mod_revision, sub_revision) order. Stores up to `max`
   borrowed records, and returns their number; 0 means that there are no more for now. *position is an opaque cursor
   that starts at 0, and stays valid across writes. Compacted changes are skipped silently; compare with
   store_compacted_revision to detect that. */
size_t store_history_next(const struct store *store, store_revision revision, uint64_t *position,
                          const struct store_record **records, size_t max);

/* These iterate over the history backward. store_history_end returns the starting position: just after the last change
   with a revision of at most `revision`. store_history_before returns the change just before `position` (borrowed), or
   NULL if that change is compacted. To get the next older change, decrement the position. */
uint64_t store_history_end(const struct store *store, store_revision revision);
const struct store_record *store_history_before(const struct store *store, uint64_t position);
/* Returns the key's last change at or before `revision`, which must be readable. The record is borrowed, and may be a
   tombstone. Returns NULL if there is none. */
const struct store_record *store_last_change(const struct store *store, struct bytes key, store_revision revision);

/*
 * Compacts the history, so that revisions below `revision` can no longer be read. Takes O(log n), and frees nothing:
 * store_compact_step later frees the versions that were superseded at or before `revision`, and the tombstones before
 * it. The changes of `revision` itself, including tombstones, stay until the next compaction, because a watcher may
 * start there. No transaction may be open.
 *
 * Errors: ERR_COMPACTED if `revision` isn't above the compacted revision; ERR_FUTURE_REVISION if it is above the
 * current one.
 */
enum error store_compact(struct store *store, store_revision revision);
/*
 * Advances the revision past all that a client may have seen before a restore or a recovery, and compacts everything
 * before it. No key changes. A client that continues from a lost revision then gets ERR_COMPACTED.
 *
 * Nothing in the store says how far earlier restores have jumped, so the new revision is taken from `wall_clock`: it is
 * STORE_JUMP_REVISIONS_PER_S for each second since 2020. That is above the revisions of every cluster that has jumped
 * earlier, unless it has changed faster than that on average. Revisions stay below 10^14 until 2051, so they are exact
 * even in Lua, which prints 14 digits, and no time_ns takes them to 2^53.
 *
 * If the store is ahead of that clock, the revision advances by `distance`, which is at least 2, and the result is
 * false. No transaction may be open. The caller must call watch_release_history.
 */
bool store_jump(struct store *store, time_ns wall_clock, store_revision distance);
#define STORE_JUMP_REVISIONS_PER_S 100000
/* The distances for a restore and for a recovery. The first takes 116 days at that rate. The second is much smaller, so
   that a restore of an older backup also gets past it. */
#define STORE_RESTORE_DISTANCE 1000000000000
#define STORE_RECOVERY_DISTANCE (STORE_RESTORE_DISTANCE / 100)
/* Returns true if the history was last compacted by store_jump, also before a snapshot was saved and loaded. It is
   meant only for messages: it looks for the jump's placeholder, and misses it if a client has stored that key. */
bool store_begins_at_jump(const struct store *store);
/* Frees the memory of up to `max` compacted changes. Returns true if more can be freed now. Versions that a pin retains
   aren't freed, so after store_unpin, call this function again even if it had returned false. No transaction may be
   open. */
bool store_compact_step(struct store *store, size_t max);

/* Pins `revision`, which must be between the compacted and the current revision, and returns a handle for store_unpin.
   While the pin is held, compaction frees neither the versions that are visible at `revision` or later, nor the history
   from `revision` on. */
uint32_t store_pin(struct store *store, store_revision revision);
void store_unpin(struct store *store, uint32_t pin);
/* Returns true if a pin is below the compacted revision. */
bool store_pins_compacted(const struct store *store);

/*
 * Returns the size of the history: the bytes that compacting at the current revision would release. The history budget
 * (kv/retention.h) limits this value. It is the sum, over all changes after the compacted revision, of
 *
 *     the size of the version that the change superseded, unless that is a tombstone,
 *     plus the size of the change itself, if it is a tombstone
 *
 * where a record's size is STORE_RECORD_COST_BYTES + key + value. The value depends only on the changes and the
 * compacted revision, not on compaction steps or pins, so it is the same on every member and after loading a snapshot.
 * O(1).
 */
uint64_t store_history_bytes(const struct store *store);
/* Returns the lowest revision at which the store must be compacted so that store_history_bytes is at most `bytes`.
   Returns the compacted revision if the history is already that small. O(log n). */
store_revision store_revision_within_budget(const struct store *store, uint64_t bytes);
/* Returns the cumulative bytes of history that have been compacted, measured like store_history_bytes. O(1). */
uint64_t store_compacted_bytes(const struct store *store);
/*
 * Returns what store_compacted_bytes would be after compacting at `revision`, which must be readable. O(log n).
 *
 * Use it to measure how much compacted data a pin at `revision` retains: call it when pinning, and later subtract the
 * result from store_compacted_bytes.
 */
uint64_t store_compacted_bytes_at(const struct store *store, store_revision revision);
/* Returns the total size of the keys and values that currently exist, excluding old versions. O(1). */
uint64_t store_live_bytes(const struct store *store);
/* Returns a counter of changes, including compacted ones. It only grows. O(1). */
uint64_t store_change_count(const struct store *store);
/* Returns the number of live keys. O(1). */
uint64_t store_key_count(const struct store *store);
/* Returns the number of versions in memory, including tombstones. */
uint64_t store_version_count(const struct store *store);
/* These return the number of puts, and of deleted keys, since the store was created or loaded. For metrics. */
uint64_t store_put_count(const struct store *store);
uint64_t store_delete_count(const struct store *store);
/* Returns an estimate of the memory that the store would use without compression. This is the size that clients see,
   and that the quota limits. O(1). */
uint64_t store_logical_bytes(const struct store *store);
/* Returns an estimate of the memory that the store has allocated. It depends on the content of values, so clients may
   only see it rounded (docs/design/security.md). O(1). */
uint64_t store_memory_bytes(const struct store *store);
/* Returns store_logical_bytes minus compacted data that hasn't been freed yet. O(1). */
uint64_t store_used_bytes(const struct store *store);

/* ---- digests ---- */

/*
 * Returns a digest of a sequence of consecutive live keys, for comparison between members (kv/content_scrub.h).
 *
 * The digest covers each key's newest version with all its fields, and the key's lease. It excludes superseded versions
 * and tombstones, which each member frees at its own pace. It is therefore the same on all members at the same applied
 * index.
 *
 * The sequence starts at *next_key, or at the first key if that is empty. It ends after `keys_max` keys, or with the
 * key that brings the size of keys and values to at least `bytes_max`. Both limits must be at least 1. *next_key is set
 * to the key to continue from, or cleared at the end of the store. No transaction may be open. Takes O(keys_max + log
 * n) plus the time to read the bytes, regardless of the number of tombstones.
 */
uint64_t store_digest(const struct store *store, struct buffer *next_key, uint32_t keys_max, uint64_t bytes_max);

/* Aborts unless the counters and revisions fit together. For tests. It reads no record, so it suits every step. */
void store_check_invariants(const struct store *store);

#endif
