/*
 * etcd_replay.h - applies the end of etcd's WAL to etcd's database.
 *
 * etcd commits to its database only ten times per second, so its WAL may have newer entries. Those entries are
 * replayed, whether or not the member knew that they were committed: another member may have acknowledged them. Applying
 * an entry that wasn't committed is safe as well, since no client was told that it failed.
 *
 * The result is what that etcd would have after a restart, or the replay fails. An entry has one of three outcomes:
 *
 * - It is applied, if every release of etcd applies it.
 * - It is skipped, if it changes nothing in any release: every release rejects it (etcd_rules.h), or it is a read, a
 *   login or a change of the membership.
 * - Anything else fails the replay: an entry on which the releases differ, one that exceeds a limit of Coracle, or one of
 *   an unknown kind. The way out is to start etcd again, which applies the entry by its own rules.
 *
 * A restarted etcd has faults of its own, which the replay shares. etcd 3.4 may apply a put that it had rejected for an
 * alarm, if nothing was written after the alarm was disarmed.
 *
 * The one difference is a lease with a TTL below etcd's minimum. That minimum depends on etcd's flags, so the lease gets the
 * default minimum.
 */
#ifndef CORACLE_BACKUP_ETCD_IMPORT_ETCD_REPLAY_H
#define CORACLE_BACKUP_ETCD_IMPORT_ETCD_REPLAY_H

#include "etcd_files/etcd_wal.h"
#include "replog/files/snapshot_format.h"

/*
 * Passes the result to `consume` as snapshot chunks, with the last term and index of the WAL. Sets *rejected_count to the
 * number of requests that were skipped because etcd rejects them.
 *
 * Errors, described in `text`: those of etcd_db_read; ERR_CORRUPT_FILE if the WAL doesn't continue the database;
 * ERR_BAD_VERSION if an entry fails the replay. ERR_IO, without a text, if `consume` returned false.
 */
enum error etcd_replay(struct bytes database, const struct etcd_wal *wal, snapshot_chunk_consumer *consume, void *user,
                       uint64_t *rejected_count, char text[static ERROR_TEXT_BYTES]);

#endif
