/*
 * history.h - decides whether a source still has the history that a mirror has followed. It only reads.
 *
 * A source that was wiped, restored from an older backup or replaced may have the same address, the same cluster id, and
 * soon a higher revision. Following it would destroy what may be the last copy of the lost keys. So the source must prove
 * itself, in these steps:
 *
 * 1. Its cluster id is that of the position, and its revision isn't lower.
 * 2. Its change at the position's revision has the position's fingerprint. That costs one short watch, and is enough.
 * 3. Otherwise, usually after a compaction, all keys of both clusters are read. A key that the source hasn't changed since
 *    the position must be in the destination, with the same value.
 * 4. A key that only the destination has was either deleted or lost, and a compaction leaves no trace of which. It wasn't
 *    lost if the source's history reaches the creation of the destination's newest key. So the source must still have that
 *    key, with its create revision, or the last change that was copied.
 *
 * Step 4 fails closed: it also rejects a source that has really deleted the newest key, and compacted the deletion.
 */
#ifndef CORACLE_BACKUP_MIRROR_HISTORY_H
#define CORACLE_BACKUP_MIRROR_HISTORY_H

#include "backup/mirror/position.h"
#include "backup/observer.h"

/* `status` must have a position. Returns the session whose request failed, or NULL. Then `reason` is unchanged if the source has proven
   itself; otherwise a clause that says why not was appended. */
struct session *mirror_history_check(struct session *source, struct session *destination,
                                     const struct mirror_status *status, const struct observer *observer,
                                     struct buffer *reason);

/* Returns the fingerprint of the last change at this revision, or 0 if the source doesn't send it in time. */
uint64_t mirror_history_last_change(struct session *source, store_revision revision);

/* Opens a watch of all keys. The caller frees it. */
struct session_stream *mirror_history_watch(struct session *source, store_revision start);

#endif
