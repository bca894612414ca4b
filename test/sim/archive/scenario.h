/*
 * scenario.h - one run: archivers, operators and faults, all drawn from world.seed.
 *
 * Each seed enables only some kinds of faults, so that rare ones aren't masked by frequent ones. After the faults have
 * ended, these invariants are added to those of oracle.h:
 *
 *   recovers   An archiver reports the cluster's recent changes as safe again, if the operator does what its messages
 *              say. On a full target, that takes only a lower --keep.
 *   settles    Files that are older than --keep expire, and the others are merged.
 */
#ifndef CORACLE_TEST_SIM_ARCHIVE_SCENARIO_H
#define CORACLE_TEST_SIM_ARCHIVE_SCENARIO_H

/* Call this at most once per process. Returns only if no invariant is violated. */
void scenario_run(void);

#endif
