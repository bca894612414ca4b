/*
 * archiver.h - the archiver's state machine. It decides when to write a change file, take over from another archiver,
 * take a base backup and expire old files, and which revision is safe. layout.h defines the terms, and
 * archiver_state.h the states.
 *
 * This core is deterministic. Time, randomness and the cluster are reached through struct archiver_port, and storage
 * through target.h. archiver_service.h connects the core to a real cluster; the simulator runs the same code.
 *
 * A revision is safe, which means restorable, if all of these hold:
 *
 *   1. The change file that contains it appeared in a listing of the target, and was read back.
 *   2. The cluster has confirmed that file's position as part of its own history.
 *   3. Since the last OPENING, a base backup of the same chain and every later change file have been read, and the
 *      periodic audits and scrubs (jobs.h) have found nothing missing or corrupt.
 *   4. Its age is known: one of this archiver's own polls has found the cluster at that revision or a lower one.
 *   5. No change of the users that the archiver knows of is missing from the base backups (archived_users.h).
 *
 * The archiver never writes to an archive that it hasn't verified. It pins the target, rereads the previous change
 * file, and only then creates the next one.
 *
 * An empty target may be a share that isn't mounted. So the archiver begins no archive there if the cluster has a
 * record of one, or if it has seen one itself. It waits until the archive is back, or the operator removes the record.
 *
 * An archive belongs to the cluster of its newest timeline. An archiver of any other cluster fails, unless
 * options.new_timeline names the next timeline and no archiver is writing the current one. The option takes a timeline
 * number so that it is harmless if it is left in a service file.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVER_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVER_H

#include "backup/archive/archiver_port.h"
#include "base/logger.h"

/* Three handles to the same storage location, one for each of the archiver's threads. */
struct archiver_targets {
    struct target *changes, *backups, *maintenance;
};

/* Takes ownership of the targets, and borrows the other arguments. Does no I/O. */
struct archiver *archiver_new(const struct archiver_options *options, struct archiver_targets targets,
                              struct archiver_port *port, struct logger *logger);
/* Requires that no background job is running or queued. */
void archiver_free(struct archiver *archiver);

/* Performs the work that is due, with a bounded number of blocking storage requests. Call it many times per second. The
   returned status is valid until the next archiver_step. */
const struct archiver_status *archiver_step(struct archiver *archiver);
/* Requests a shutdown. Later calls of archiver_step write a final change file, and enter ARCHIVER_STOPPED. */
void archiver_stop(struct archiver *archiver);

#endif
