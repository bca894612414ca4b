/*
 * item_sequence.h - validates the items of a snapshot one by one, in constant memory.
 *
 * It checks the rules in store_snapshot.h that concern the order of the keys and the versions of each key. It doesn't
 * check that the revisions of all keys together are consecutive, since that takes an order by revision.
 */
#ifndef CORACLE_STORE_ITEM_SEQUENCE_H
#define CORACLE_STORE_ITEM_SEQUENCE_H

#include "store/snapshot_item.h"

/* The caller sets the snapshot's two revisions, and zeroes the rest. */
struct item_sequence {
    store_revision revision, compacted_revision;
    struct store_record_numbers last; /* of the last item; mod_revision is 0 before the first */
};

/* Returns false if the item is invalid, or can't follow the last one. `last_key` is the key of that last version, or
   empty if there is none. */
bool item_sequence_add(struct item_sequence *sequence, struct bytes last_key, const struct snapshot_item *item);
/* Returns true if the last item may be its key's oldest version in the snapshot, or if there was no item. */
bool item_sequence_may_end(const struct item_sequence *sequence);

#endif
