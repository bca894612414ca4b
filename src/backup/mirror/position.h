/*
 * position.h - a mirror's position: which part of the source's history the destination has.
 *
 * The position is stored in a key of the destination, in the same transaction as the changes. So it is correct after
 * any crash, and `coracle compare` can read two live clusters at the same point of their history. It also has
 * fingerprints that identify the source's history (mirror.c). A cluster id isn't enough, since a wiped or restored etcd
 * keeps its id.
 *
 *     cluster 1f at revision 90 checked=57; phase=2 from=90 to=90 last=6d1e newest=88:a3f0 newest=71:5c02
 *
 * Release 0.4 wrote only the first five words, where revision 0 means that a full sync is in progress. Such a
 * position outlives an upgrade until the mirror next writes.
 */
#ifndef CORACLE_BACKUP_MIRROR_POSITION_H
#define CORACLE_BACKUP_MIRROR_POSITION_H

#include "base/types.h"
#include "client/blocking/session.h"

/* The key in the destination that stores the mirror's position. It is neither copied nor compared. */
#define MIRROR_KEY "coracle-mirror"
#define MIRROR_NEWEST_KEYS_MAX 8u
#define MIRROR_POSITION_BYTES 640u

/*
 * These values are part of the stored position. Each attempt reads the phase from there, and goes on like this:
 *
 *   FIRST_COPY  --> FOLLOWING     the full sync is complete
 *   FOLLOWING   --> LATER_COPY    the source has compacted changes that weren't copied, or the operator wants a sync
 *   LATER_COPY  --> FOLLOWING     the full sync is complete
 *   any phase   --> FIRST_COPY    the destination has no position, or the operator has accepted another source
 */
enum mirror_phase {
    MIRROR_FIRST_COPY = 0, /* the first full sync is in progress, so any key might still be missing */
    MIRROR_LATER_COPY = 1,
    MIRROR_FOLLOWING = 2,
};

/*
 * The destination's most recently created keys, newest first. Keys with a lease are excluded, since they are expected
 * to disappear. The create revision of the list's last entry is an upper bound for the create revisions of all other
 * keys without a lease. An entry with hash 0 is a sentinel: it represents no key, and only provides that upper bound.
 */
struct mirror_newest_keys {
    struct mirror_newest_key {
        store_revision created;
        uint64_t hash;
    } keys[MIRROR_NEWEST_KEYS_MAX];
    size_t count;
};

/* All revisions refer to the source cluster, except `others` and `checked_at`. */
struct mirror_position {
    uint64_t source_id;
    enum mirror_phase phase;
    store_revision from, to; /* each key in the destination matches the source at some revision in this range */
    uint64_t last_change;    /* the fingerprint of a change at revision `to`; 0 if none is known */
    struct mirror_newest_keys newest;
    /* A range of the destination's revisions that covers all writes by other clients; zero if there were none. */
    struct {
        store_revision first, last;
    } others;
    /* The destination's revision up to which `others` is complete; 0 if that is the revision of the position itself.
       Other clients may write between the mirror's last look at the destination and its transaction. */
    store_revision checked_at;
};

/* The current state of both clusters. */
struct mirror_status {
    uint64_t source_id, destination_id;
    store_revision source_revision, destination_revision;
    /* The source itself stores a mirror position, which names the destination as its source. */
    bool source_mirrors_destination;

    /* The destination's revision at which the position was written; 0 if there is no position. */
    store_revision written_at;
    /* The position stored in the destination; zeroed if there is none. It might refer to a different source cluster. */
    struct mirror_position position;
};

/* Queries both clusters, the source last. Returns NULL, or the session whose request failed. */
struct session *mirror_status_read(struct session *source, struct session *destination, struct mirror_status *out);

/* Sets status->written_at, and adds the revisions between position.checked_at and it to position.others. */
void mirror_status_set_written(struct mirror_status *status, store_revision written_at);

/* The only function that changes the phase of a position. CHECKs the transition. MIRROR_FIRST_COPY clears all other
   fields, since nothing that was copied before still counts. */
void mirror_position_set_phase(struct mirror_position *position, enum mirror_phase phase);
/* Extends position->others to the revisions from `first` to `last`, if there are any. No earlier call had later ones. */
void mirror_position_add_others(struct mirror_position *position, store_revision first, store_revision last);
/* Returns true if the destination has exactly the keys of revision `to`. */
bool mirror_position_is_exact(const struct mirror_position *position);
/* Formats the position as it is stored in the destination. Returns `out`. */
const char *mirror_position_format(const struct mirror_position *position, char out[static MIRROR_POSITION_BYTES]);
/* Returns false, and leaves `out` unchanged, if the text isn't a position. */
bool mirror_position_parse(struct bytes text, struct mirror_position *out);

bool mirror_owns_key(const Mvccpb__KeyValue *kv);

/* The results of mirror_hash and mirror_fingerprint are stored in the position, and are never 0. They detect accidents,
   not attacks. */
uint64_t mirror_hash(struct bytes bytes);
/* Hashes the key, the value, both revisions and the version. A put has the same fingerprint in a watch event and in a
   range response. */
uint64_t mirror_fingerprint(const Mvccpb__KeyValue *kv);

/* Updates the list of the most recently created keys after `kv` was put or deleted in the destination. */
void mirror_newest_keys_update(struct mirror_newest_keys *newest, const Mvccpb__KeyValue *kv, bool is_put);

#endif
