/*
 * world.h - true time, randomness, the trace and the coverage counters of one simulated run
 * (docs/contributing/tests.md).
 *
 * Each seed runs in a process of its own with one thread, so the simulator's modules keep their state in globals.
 */
#ifndef CORACLE_TEST_SIM_ARCHIVE_WORLD_H
#define CORACLE_TEST_SIM_ARCHIVE_WORLD_H

#include <stddef.h>

#include "base/random.h"

#define WORLD_START_MS UINT64_C(1800000000000)
#define WORLD_NEVER (UINT64_MAX / 2)
#define WORLD_LOCATION "/backup"

/* X(NAME, "what was reached") */
#define PROBES(X)                                                                                                      \
    X(CLAIM_RESTORED, "a revision that was reported safe was restored")                                                \
    X(STANDBY_CLAIM, "a standby archiver reported a revision as safe")                                                 \
    X(OLD_TIMELINE_RESTORED, "a revision of a timeline that has ended was restored, later than --keep")                \
    X(RESTORED_BY_TIME, "a point in time was restored")                                                                \
    X(RESTORED_BY_WRONG_CLOCK, "a point in time was restored after a clock had been wrong")                            \
    X(TIME_AMBIGUOUS, "a point in time was rejected as ambiguous")                                                     \
    X(RESTORE_BESIDE_REMOVAL, "a restore found that an object had been merged or expired under it")                    \
    X(RESTORED_FROM_OLDER_BACKUP, "a restore skipped a corrupt base backup")                                           \
    X(ARCHIVE_CHECKED, "`archive check` was compared with the claims")                                                 \
    X(CLAIM_WITHDRAWN, "an archiver withdrew its claim on destroyed data")                                             \
    X(TAKEOVER, "a standby archiver took over")                                                                        \
    X(ARCHIVE_BACK, "an archiver that had waited at an empty target found the archive again")                          \
    X(ARCHIVE_FORGOTTEN, "an operator removed the record of a lost archive")                                           \
    X(USERS_RESTORED, "a restore had the user of the chosen revision")                                                 \
    X(LOST_RACE, "two archivers tried to create the same change file")                                                 \
    X(STALE_FILE, "an archiver that was paused created a change file that was merged or expired")                      \
    X(LATE_WRITE, "a write that had failed took effect later")                                                         \
    X(DROPPED_WRITE, "the target acknowledged a write, and dropped or corrupted it")                                   \
    X(KILLED_IN_CALL, "an archiver was killed inside a call to the target")                                            \
    X(SWAPPED_WHILE_PINNED, "the target was swapped while it was pinned")                                              \
    X(MERGED, "change files were merged")                                                                              \
    X(BACKUP_EXPIRED, "a base backup was removed")                                                                     \
    X(CORRUPT_BOUNDARY, "retention kept an older base backup, because the boundary was corrupt")                       \
    X(FULL_TARGET_FREED, "a lower --keep freed a full target")                                                         \
    X(FULL_CATALOG, "a full catalog blocked base backups until a timeline was released")                               \
    X(SETTLED, "after the faults, old files expired and the others were merged")                                       \
    X(CLUSTER_REJECTED, "another cluster was rejected")                                                                \
    X(SAME_ID_REJECTED, "another history with the same cluster id was rejected")                                       \
    X(NEW_TIMELINE, "a new timeline began")                                                                            \
    X(TIMELINE_RELEASED, "an archiver ran with --expire-timeline")                                                     \
    X(CHAIN_AFTER_COMPACTION, "a chain started after a compaction")                                                    \
    X(CHAIN_AFTER_CORRUPTION, "a chain started after a corrupt change file")                                           \
    X(CHAIN_AFTER_CLOCK_STEP, "a chain started after a clock step")                                                    \
    X(CHAIN_AFTER_DOWNTIME, "a chain started after a downtime")                                                        \
    X(CHAIN_AFTER_LARGE_CHANGE, "a chain started after a change that was too large")                                   \
    X(REVISION_IN_FRAGMENTS, "a revision was split between two fragments")                                             \
    X(OVERSIZED_RESPONSE, "a response without fragments was too large")                                                \
    X(WATCH_PAUSED, "the watch was paused, because the feed was full")                                                 \
    X(DOWNLOAD_KEPT, "a snapshot was stored after an outage of the target, without a second download")                 \
    X(PROMPT_RETRY, "a missing base backup was taken soon after many attempts had failed")                             \
    X(PERMANENT_ERROR, "an archiver exited after a permanent error")                                                   \
    X(DAYS, "a run took more than a simulated day")

#define PROBE_ENUM(name, text) PROBE_##name,
enum probe { PROBES(PROBE_ENUM) PROBE_COUNT };
#define PROBE(name) (world.result->probes[PROBE_##name]++)

/* The result that a run returns to its parent process. */
struct run_result {
    uint64_t probes[PROBE_COUNT];
    uint64_t digest; /* of everything that the archivers did */
    uint64_t simulated_ms;
};

struct world {
    uint64_t seed;
    uint64_t now_ms;      /* the true Unix time */
    uint64_t interval_ms; /* the usual --interval, by which most durations are scaled */
    struct random random;
    bool traces;
    struct run_result *result;

    /* Called where an actor blocks. Other actors may run meanwhile, and faults may happen. Returns the time that
       passed. A reader blocks more often, since it makes few calls. */
    uint64_t (*block)(bool is_reader);
};

extern struct world world;

bool world_chance(unsigned per_mille);
/* Both bounds are included. */
uint64_t world_between(uint64_t low, uint64_t high);
/* Returns a duration between these multiples of world.interval_ms. */
uint64_t world_intervals_ms(uint64_t low, uint64_t high);

void world_digest(uint64_t value);
void world_trace(const char *actor, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Prints the violation, and exits with status 1. */
_Noreturn void world_fail(const char *invariant, const char *format, ...) __attribute__((format(printf, 2, 3)));

#endif
