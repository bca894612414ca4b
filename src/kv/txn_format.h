/*
 * txn_format.h - the encoding of a transaction (store/store_request.h) in a COMMAND_TXN.
 *
 * Little-endian, without padding:
 *
 *     txn:      u16 compares, u16 operations on success, u16 operations on failure; then these, in that order
 *     compare:  u8 result, u8 target, i64 number, u32 key bytes, u32 range_end bytes, u32 value bytes;
 *               key, range_end, value
 *     op:       u8 kind (enum txn_op_kind), then
 *       range:  u8 flags (1 keys_only, 2 count_only), u8 order, u8 target, i64 revision, limit, mod_min, mod_max,
 *               create_min, create_max; u32 key bytes, u32 range_end bytes; key, range_end
 *       put:    u8 flags (1 want_previous, 2 keep_value, 4 keep_lease), u64 lease, u32 key bytes, u32 value bytes;
 *               key, value
 *       delete: u8 flags (1 want_previous), u32 key bytes, u32 range_end bytes; key, range_end
 *       nested: a txn
 *
 * The encoding is valid if and only if all numbers are in range, no key is empty or longer than STORE_KEY_BYTES_MAX,
 * the transaction isn't nested deeper than TXN_DEPTH_MAX, and nothing follows it.
 */
#ifndef CORACLE_KV_TXN_FORMAT_H
#define CORACLE_KV_TXN_FORMAT_H

#include "base/arena.h"
#include "base/error.h"
#include "store/store_request.h"

/* Returns the number of bytes that txn_format_encode writes. */
size_t txn_format_bytes(const struct txn *txn);
/* Writes txn_format_bytes to `out`. The transaction must be valid as above. */
void txn_format_encode(const struct txn *txn, uint8_t *out);
/* Returns the key of the first compare, without reading the rest. Returns an empty key if there is none, or if it is
   cut off. */
struct bytes txn_format_first_key(struct bytes bytes);
/* The keys and values are views into `bytes`; the arrays are allocated in the arena. Returns ERR_CORRUPT_FILE if `bytes`
   isn't valid. */
enum error txn_format_decode(struct bytes bytes, struct arena *arena, struct txn *out);

#endif
