/*
 * salvage.h - reads the data of a stopped member as snapshot chunks, even from corrupt files. No file is changed.
 *
 * The member's own inspection loads the files and judges them (replog/recovery/inspection.h). If it finds the snapshot
 * and the WAL complete, the result is the state that the member would have once its whole log is committed. Otherwise the
 * state is put together from whatever is readable (log_remains.h).
 *
 * The report lists the losses, and is empty only if the inspection has found none. After a loss, the result is
 * consistent, but differs from the state that the member had. So it must be restored as a new cluster, and never be used
 * as a member's data.
 */
#ifndef CORACLE_BACKUP_SALVAGE_SALVAGE_H
#define CORACLE_BACKUP_SALVAGE_SALVAGE_H

#include "backup/offline_log.h"
#include "backup/salvage/salvage_report.h"
#include "client/blocking/observer.h"
#include "replog/recovery/inspection.h"

/*
 * Reads the files, and passes the resulting snapshot to `consume`. Fills in `report`; the caller frees report->missing,
 * also after an error. `observer` may be NULL. If the member was stopped in the middle of a fork, the snapshot awaits the
 * jump of the revision (kv_awaits_jump). If report->may_lack_auth is set, it has the marker for missing users.
 *
 * Errors, described in `text`: ERR_NO_FILE if nothing can be read, ERR_WITNESS if a witness has dropped entries since its
 * snapshot, ERR_BAD_VERSION and ERR_NO_PERMISSION. If `consume` returns false, returns ERR_IO with an empty message.
 */
enum error salvage_read(const struct member_files *files, snapshot_chunk_consumer *consume, void *user,
                        const struct observer *observer, struct salvage_report *report,
                        char text[static ERROR_TEXT_BYTES]);

/* Finds the end of the member's log. Errors, described in `text`: ERR_NO_FILE if there is no identity, ERR_CORRUPT_FILE if
   its own cluster wouldn't count the member, ERR_NOT_READY in the middle of a fork, and those of inspect_log.
   Unless `members` is NULL, it gets the newest configuration, even if that isn't known to be committed. */
enum error salvage_log_end(const struct member_files *files, struct log_end *out, struct configuration *members,
                           char text[static ERROR_TEXT_BYTES]);

#endif
