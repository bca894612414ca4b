/*
 * log_copy.h - the log of a member whose files were copied one after the other while it went on, as `cp -r` and
 * `kubeadm upgrade` do. A member can start from such a copy, and has at least what was acknowledged before the copy
 * began.
 *
 * While another process may be copying the files (disk_is_being_copied), no file of the log or of a snapshot disappears, gets
 * another name, or is used again. Files are only added, and written where nothing was before. Writes never wait. So each
 * copied file has at least what it had when the copy began, and perhaps some of what was written later:
 *
 *   raft state, metadata   One of the two slots is good. Either may be older or newer than the other files.
 *   snapshots              The one that counted when the copy began is complete. If the metadata name a newer one that
 *                          wasn't copied, or only in part, the older one is used.
 *   log                    It has everything after that snapshot, up to some entry that was written after the copy
 *                          began. After this entry, there may be gaps: later batches whose predecessors were written
 *                          after their place was read, a segment without its header, and missing segments.
 *
 * A crash leaves no such gaps, since a batch is only written once the one before it is durable. So elsewhere a gap means
 * that acknowledged entries may be lost, and the log is uncertain (wal_scan.h). This is also true for the copy of a
 * member with others: it takes what is missing from them, and votes only then (raft.h, 'Recovering').
 *
 * A member that votes alone has nobody to ask. Its log ends at the first gap, if all of this is true:
 *
 *   - The files are a copy that was made while the member ran (raft_state.h, file identity).
 *   - Batches are missing or torn. Damage isn't the work of a copy.
 *   - At most one later segment was copied. When the directory was listed, there was a segment in use, and at most one
 *     spare. All earlier segments were complete.
 *   - No segment's file is missing between the snapshot and the newest segment of the copy.
 *
 * What the copy has after the gap is moved aside, to files named *.incomplete-<n>.
 *
 * Files do disappear if the copy takes too long, or if the disk is nearly full, since the member must go on serving. If
 * each file was copied before it disappeared, the copy is good, even if its metadata no longer name these files.
 * Otherwise `cp` fails, and the copy must be made again. The member rejects such a copy if its files show the loss. They
 * don't if all of the newest segments are missing, because these might have been created after the listing.
 */
#ifndef CORACLE_REPLOG_LOG_LOG_COPY_H
#define CORACLE_REPLOG_LOG_LOG_COPY_H

#include "base/logger.h"
#include "port/disk.h"

/* Removes everything from `offset` on from the segment's file, after copying the file aside. If `offset` is 0, the file
   itself is moved aside. All of this is durable on return. */
enum error wal_truncate_copied_segment(struct disk *disk, const char *path, uint64_t offset, struct logger *logger);

#endif
