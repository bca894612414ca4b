/*
 * Verifying the source's history. These checks only read.
 *
 * A source that was wiped, restored from an older backup or replaced may have the same address, the same cluster id,
 * and soon a higher revision. Mirroring it would destroy what may be the last copy of the lost keys. So the source is
 * verified in these steps:
 *
 * 1. Its cluster id must match the position, and its revision must not be lower.
 * 2. If its change at the position's revision has the recorded fingerprint, it is verified. This costs one short watch.
 * 3. Otherwise, usually after a compaction, all keys of both clusters are compared. A key that is unchanged in the
 *    source since the position must have the same value in the destination.
 * 4. A key that only the destination has was either deleted or lost, and after a compaction the two cases are
 *    indistinguishable. It wasn't lost if the source's history includes the creation of the destination's newest key.
 *    So the source must still have that key with the same create revision, or the last change that was copied.
 *
 * Step 4 fails closed: it also rejects a source that really deleted the newest key, and compacted the deletion.
 */
#ifndef CORACLE_BACKUP_MIRROR_HISTORY_H
#define CORACLE_BACKUP_MIRROR_HISTORY_H

#include "backup/mirror/position.h"
#include "backup/observer.h"

/* Verifies the source against the position in `status`, which must exist. Returns the session whose request failed, or
   NULL. If the source fails verification, appends the cause to `reason`; otherwise leaves `reason` unchanged. */
struct session *mirror_history_check(struct session *source, struct session *destination,
                                     const struct mirror_status *status, const struct observer *observer,
                                     struct buffer *reason);

/* Returns the fingerprint of the last change at this revision, or 0 if the source doesn't send it in time. */
uint64_t mirror_history_last_change(struct session *source, store_revision revision);

/* Opens a watch of all keys. The caller frees it. */
struct session_stream *mirror_history_watch(struct session *source, store_revision start);

#endif
