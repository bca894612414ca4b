/*
 * process.h - a simulated archiver process: the production core and jobs, behind a simulated archiver_port.
 *
 * Its threads are actors that run to completion. A blocked actor stays on the call stack, and the others run nested
 * inside its call.
 */
#ifndef CORACLE_TEST_SIM_ARCHIVE_PROCESS_H
#define CORACLE_TEST_SIM_ARCHIVE_PROCESS_H

#include "backup/archive/archiver.h"
#include "backup/archive/jobs.h"
#include "cluster.h"
#include "volume.h"

struct machine {
    int64_t clock_error_ms;
    uint64_t booted_ms;
};

struct process {
    struct archiver_port port;
    struct logger logger;
    struct archiver_options options;
    const struct machine *machine;
    struct volume_client client;
    struct model_feed_client feed_client;
    struct archiver *archiver;
    struct archiver_status status; /* after the last step */
    uint64_t started_ms, paused_until_ms;

    bool is_stepping;
    struct archive_job *waiting_jobs[JOB_MAINTENANCE + 1];
    uint32_t running_job_count;
    const struct archive_job *maintenance; /* NULL until it is first started */

    /* State for the oracle. */
    bool is_misled; /* the target was swapped or corrupted, and the archiver may not have detected it yet */
    bool has_false_claim;
    uint64_t checked_timeline, checked_revision;
    const struct cluster *checked_cluster;
};

/* Copies the options, and borrows the machine. */
struct process *process_start(const char *name, const struct archiver_options *options, const struct machine *machine,
                              enum site_name site);
/* The process must not be busy. */
void process_free(struct process *process);
/* Returns true if one of its actors is blocked on the call stack. */
bool process_is_busy(const struct process *process);

/* Runs the feed client and one step of the core. Returns true if there is a new status. If `has_faults` is set,
   messages and jobs may be delayed. */
bool process_step(struct process *process, bool has_faults);
void process_run_jobs(struct process *process, bool has_faults);

#endif
