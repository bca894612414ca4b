/*
 * oracle.h - checks the archivers against true time and the clusters' histories. It reads archives with the production
 * code.
 *
 * A *claim* is a revision of a timeline that an archiver has reported as safe. A violation of these invariants fails
 * the run:
 *
 *   safe        A new claim restores exactly, and is a state of the archiver's own cluster. After the target was
 *               swapped or corrupted, an archiver may keep claiming until its next audit and scrub are due.
 *   honest      A claim includes every change that was committed before safe_monotonic_ms.
 *   kept        A claim stays restorable from its volume while it is within --keep, or while its timeline has ended
 *               and isn't released. Claims that the simulator itself has destroyed are dropped.
 *   last copy   Once something can be restored from a volume, something always can.
 *   one cluster A timeline has one history, and only an archiver with --new-timeline starts another one.
 *   exact       Every restored state is one that a cluster had. It has the requested revision, or is the state at the
 *               requested time according to the clock of one of the archivers.
 *   users       A restored revision has no user who was deleted before its commit.
 *   checked     `archive check` lists each claim, and only restorable ranges. It reports no corruption that the
 *               simulator didn't cause.
 *
 * cluster.c, process.c and scenario.c check two more invariants:
 *
 *   waits       An archiver begins no archive in an empty target while it knows that the cluster has a record.
 *   harmless    An archiver doesn't repeat a watch that failed for its size, unless it has to compare the histories
 *               again. It doesn't download a snapshot twice because the target has failed.
 */
#ifndef CORACLE_TEST_SIM_ARCHIVE_ORACLE_H
#define CORACLE_TEST_SIM_ARCHIVE_ORACLE_H

#include "process.h"

void oracle_free(void);

/* ---- notifications from the simulator ---- */

void oracle_note_options(const struct archiver_options *options);
void oracle_note_clock(int64_t error_ms);
void oracle_note_clone(const struct volume *source, const struct volume *clone);
/* Records that the volume was swapped or corrupted while this process was running. */
void oracle_note_misled(struct process *process);
/* Drops the claims that the simulator has just destroyed. Drops all claims if a job may still rely on its earlier
   verification of the object. */
void oracle_note_corruption(struct volume *volume, bool may_be_relied_on);
/* For volumes.on_create. */
void oracle_note_create(struct volume *volume, const struct stored_object *object, uint64_t timeline_max);

/* ---- checks ---- */

/* Call this after each step. */
void oracle_check_status(struct process *process);
/* Restores some claims of each volume from which objects were removed since the last call. */
void oracle_check_removals(void);
/* Restores many claims of each volume, and runs `archive check`. */
void oracle_check_all(void);
/* Restores a claim, or a random revision or time, from the mounted volume. Its calls block, so archivers run
   concurrently. */
void oracle_restore_concurrently(void);

/* Returns true if a restore of the mounted volume's newest state has this cluster's revision, or a later one. */
bool oracle_restores_newest(const struct cluster *cluster, uint64_t revision);
/* Returns the scanned archive, which the caller closes, or NULL if the scan fails. */
struct archive *oracle_scan(struct volume *volume);

#endif
