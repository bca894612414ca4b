/*
 * oracle.h - judges the archivers by true time and the clusters' histories. It reads archives with the shipping readers.
 *
 * A *claim* is a revision of a timeline that an archiver has reported as safe. These invariants end the run:
 *
 *   safe        A new claim restores exactly, and is a state of the archiver's own cluster. After the target was swapped
 *               or damaged, an archiver may go on claiming until its next audit and scrub are due.
 *   honest      A claim has every change that was made before safe_monotonic_ms.
 *   kept        A claim stays restorable from its volume while it is inside --keep, or its timeline has ended and isn't
 *               released. Claims that the simulator itself has destroyed are dropped.
 *   last copy   Once something can be restored from a volume, something always can.
 *   one cluster A timeline has one history, and only an archiver with --new-timeline begins another one.
 *   exact       Whatever a restore returns, a cluster had it. It has the revision that was asked for, or the state at the
 *               time that was asked for, as read on one of the clocks that an archiver has had.
 *   checked     `archive check` lists each claim, and only what restores. It finds no corruption that the simulator
 *               hasn't caused.
 */
#ifndef CORACLE_TEST_SIM_ARCHIVE_ORACLE_H
#define CORACLE_TEST_SIM_ARCHIVE_ORACLE_H

#include "process.h"

void oracle_free(void);

/* ---- what the oracle is told ---- */

void oracle_note_options(const struct archiver_options *options);
void oracle_note_clock(int64_t error_ms);
void oracle_note_clone(const struct volume *source, const struct volume *clone);
/* The volume was swapped or damaged under this process. */
void oracle_note_misled(struct process *process);
/* Drops the claims that the simulator has just destroyed. Drops all if a job may rely on an object that it verified
   before. */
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
/* Restores a claim, or some revision or time, from the mounted volume. Its calls block, so archivers run meanwhile. */
void oracle_restore_concurrently(void);

/* Returns true if a restore of the mounted volume's newest state has this cluster's revision, or a later one. */
bool oracle_restores_newest(const struct cluster *cluster, uint64_t revision);
/* Returns the scanned archive, which the caller closes, or NULL if the scan fails. */
struct archive *oracle_scan(struct volume *volume);

#endif
