/*
 * position.h - the position of a mirror: which part of the source's history the destination has.
 *
 * It is kept in a key of the destination, and written in the same transaction as the changes. So it is right after any
 * crash, and `coracle compare` can read both clusters at the same point of their history while they go on. It also has
 * fingerprints by which history.h recognizes the source: a cluster id isn't enough, since an etcd keeps its id when it is
 * wiped or restored.
 *
 *     cluster 1f at revision 90; phase=2 from=90 to=90 last=6d1e newest=88:a3f0 newest=71:5c02
 *
 * Release 0.4 wrote only the part before the semicolon, where revision 0 means a full copy in progress.
 */
#ifndef CORACLE_BACKUP_MIRROR_POSITION_H
#define CORACLE_BACKUP_MIRROR_POSITION_H

#include "base/types.h"
#include "session/session.h"

/* This key is neither copied nor compared. */
#define MIRROR_KEY "coracle-mirror"
#define MIRROR_NEWEST_KEYS_MAX 8u
#define MIRROR_POSITION_BYTES 640u

/* The numbers are stored. */
enum mirror_phase {
    MIRROR_FIRST_COPY = 0, /* any key may still be missing */
    MIRROR_LATER_COPY = 1,
    MIRROR_FOLLOWING = 2,
};

/*
 * The most recently created keys of the destination, newest first. Keys with a lease don't count: they are meant to
 * disappear. No other key was created after the last entry. An entry with the hash 0 is only such a bound.
 */
struct mirror_newest_keys {
    struct mirror_newest_key {
        store_revision created;
        uint64_t hash;
    } keys[MIRROR_NEWEST_KEYS_MAX];
    size_t count;
};

/* All revisions are the source's, except those of `others`. */
struct mirror_position {
    uint64_t source_id;
    enum mirror_phase phase;
    store_revision from, to; /* each key is as it was at some revision in this range */
    uint64_t last_change;    /* the fingerprint of a change at revision `to`; 0 if none is known */
    struct mirror_newest_keys newest;
    /* A range of the destination's revisions that has all writes of other clients; zero if there were none. */
    struct {
        store_revision first, last;
    } others;
};

/* What the two clusters are at one moment. */
struct mirror_status {
    uint64_t source_id, destination_id;
    store_revision source_revision, destination_revision;
    bool source_mirrors_destination; /* the source has a position, too, which names the destination */

    store_revision written_at; /* the destination's revision at which the position was written; 0 if it has none */
    struct mirror_position position; /* zero if it has none. It may name another source */
};

/* Asks both clusters, the source last. Returns NULL, or the session whose request failed. */
struct session *mirror_status_read(struct session *source, struct session *destination, struct mirror_status *out);

/* Returns true if the destination has exactly the keys of revision `to`. */
bool mirror_position_is_exact(const struct mirror_position *position);
/* Returns `out`. */
const char *mirror_position_format(const struct mirror_position *position, char out[static MIRROR_POSITION_BYTES]);
/* Returns false, and leaves `out` alone, if the text isn't a position. */
bool mirror_position_parse(struct bytes text, struct mirror_position *out);

bool mirror_owns_key(const Mvccpb__KeyValue *kv);

/* Both hashes are stored, and are never 0. They guard against accidents, not against an attacker. */
uint64_t mirror_hash(struct bytes bytes);
/* Covers the key, the value, both revisions and the version. A put has the same one in an event and in a range. */
uint64_t mirror_fingerprint(const Mvccpb__KeyValue *kv);

/* Records that the destination gets this version of a key, or loses the key. */
void mirror_newest_keys_update(struct mirror_newest_keys *newest, const Mvccpb__KeyValue *kv, bool is_put);

#endif
