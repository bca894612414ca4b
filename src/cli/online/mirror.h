/*
 * mirror.h - the position of a mirror. `coracle mirror` keeps it in a key of the destination, and writes it in the same
 * transaction as the changes. So the position is right after any crash, and `coracle compare` can read both clusters at
 * the same moment of their history while they go on.
 */
#ifndef CORACLE_CLI_ONLINE_MIRROR_H
#define CORACLE_CLI_ONLINE_MIRROR_H

#include "base/types.h"
#include "cli/online/remote.h"

/* This key is neither copied nor compared. */
#define MIRROR_KEY "coracle-mirror"

struct mirror_position {
    uint64_t source_id;             /* the id of the source cluster */
    store_revision source_revision; /* its last revision */
    uint64_t destination_id;
    store_revision destination_revision;

    /* The fields below are 0 unless the destination is a mirror of this source. */
    store_revision written_at; /* the destination's revision at which the position was written */
    store_revision copied;     /* all changes of the source up to this revision are there; 0 during a full copy */
    bool is_exact;             /* and no later ones */
};

/* Asks both clusters, the source last. Returns NULL, or the session whose request failed. */
struct session *mirror_position_read(struct session *source, struct session *destination, struct mirror_position *out);

bool mirror_owns_key(const Mvccpb__KeyValue *kv);

#endif
