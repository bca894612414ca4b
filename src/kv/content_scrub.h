/*
 * content_scrub.h - compares the contents of the members' stores, a slice at a time.
 *
 * A hash of entries and results doesn't cover what is in memory. If a bit flipped there, or if a change went wrong
 * without a wrong result, the member would serve wrong data forever. So after each applied entry whose index is a
 * multiple of the interval, the next keys are read from the store, and their digest is added to the apply hash. The
 * sessions and the store's revisions and totals are short, so they are added each time. A member that differs is found
 * like any other divergence (divergence.c), at the latest when the scrub has covered the whole store once, which takes
 *
 *     interval × (keys / keys_max + total bytes / bytes_max + 1) applied entries
 *
 * Where a slice begins and ends depends only on the log and on the state at that index. So the limits and the cursor
 * are replicated state, and are part of the snapshot. Compactions, snapshots and restarts of a member don't affect the
 * scrub. Superseded versions aren't compared (store/store.h).
 *
 * The scrub runs only when entries are applied. If nothing is written, nothing is compared.
 *
 * Payload of KV_CHUNK_CONTENT_SCRUB:
 *     0  4  version (1)      4  4  interval     8  4  keys_max     12  4  bytes_max     16  …  the next key
 *
 * A snapshot without that chunk was made by a member that didn't know the scrub. The scrub is then off and stays off,
 * because the other members of that cluster can't be told when to begin.
 */
#ifndef CORACLE_KV_CONTENT_SCRUB_H
#define CORACLE_KV_CONTENT_SCRUB_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "store/store.h"

/* Replicated, because each of them changes the apply hash. */
struct content_scrub_limits {
    uint32_t interval;  /* applied entries between two slices; 0 means off */
    uint32_t keys_max;  /* keys in a slice; at least 1 unless off */
    uint32_t bytes_max; /* bytes of keys and values in a slice; the last key may exceed it; at least 1 unless off */
};

#define CONTENT_SCRUB_LIMITS_DEFAULT                                                                                   \
    ((struct content_scrub_limits){.interval = 256, .keys_max = 64, .bytes_max = 64u * 1024})

struct content_scrub {
    struct content_scrub_limits limits;
    struct buffer next_key; /* the cursor; empty means the first key */
};

void content_scrub_init(struct content_scrub *scrub, const struct content_scrub_limits *limits);
void content_scrub_free(struct content_scrub *scrub);

/* Returns true if a slice has to be read after the entry at this index. */
static inline bool content_scrub_is_due(const struct content_scrub *scrub, raft_index applied)
{
    return scrub->limits.interval > 0 && applied % scrub->limits.interval == 0;
}
/* Returns the digest of the next slice, and of the state that is read each time. Moves the cursor. */
uint64_t content_scrub_step(struct content_scrub *scrub, const struct store *store, uint64_t window_digest);

void content_scrub_encode(const struct content_scrub *scrub, struct buffer *out);
/* Replaces the limits and the cursor. Returns ERR_CORRUPT_FILE or ERR_BAD_VERSION if it can't; then they are unchanged. */
enum error content_scrub_decode(struct content_scrub *scrub, struct bytes payload);

#endif
