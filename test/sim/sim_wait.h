/*
 * sim_wait.h - runs the simulation until a condition holds, and reports a violated check or a missed deadline.
 */
#ifndef CORACLE_SIM_WAIT_H
#define CORACLE_SIM_WAIT_H

#include "test/sim/clients/sim_workload.h"
#include "test/sim/sim_cluster.h"
#include "test/sim/sim_run_report.h"

/* Liveness deadlines for a healed cluster, in simulated time: to elect a leader, to serve every read, and to converge.
   They are far longer than necessary. A cluster that misses one is reported as stuck. */
#define SIM_LEADER_WITHIN (60 * TIME_NS_PER_S)
#define SIM_QUIET_WITHIN (30 * TIME_NS_PER_S)
#define SIM_READ_WITHIN (300 * TIME_NS_PER_S)
#define SIM_WRITE_WITHIN (60 * TIME_NS_PER_S)
#define SIM_AGREE_WITHIN (60 * TIME_NS_PER_S)
#define SIM_WATCHED_WITHIN (60 * TIME_NS_PER_S)
#define SIM_DROPPED_WITHIN (60 * TIME_NS_PER_S)
/* How often a condition is evaluated. */
#define SIM_WAIT_POLL_INTERVAL (20 * TIME_NS_PER_MS)

/* All pointers are borrowed. */
struct sim_wait {
    struct sim_cluster *cluster;
    const struct sim_workload *workload;
    struct sim_run_report *report;
};

/* Runs until the condition holds, or a check is violated. Returns false if the time limit is reached first. */
bool sim_wait_until(const struct sim_wait *wait, time_ns limit, bool (*condition)(void *user), void *user);

/* Runs for this time, unless a check is violated first. */
void sim_wait_sleep(const struct sim_wait *wait, time_ns duration);

/* Runs until the condition holds. Returns false, with a report, if a check is violated or the time limit is reached.
   `failure_class` is that of a missed limit. */
__attribute__((format(printf, 6, 7))) bool sim_wait_require(const struct sim_wait *wait,
                                                            enum sim_failure_class failure_class, time_ns limit,
                                                            bool (*condition)(void *user), void *user,
                                                            const char *format, ...);

/* Returns true, with a report, if a check of the cluster or of the workload is violated. */
bool sim_wait_is_violated(const struct sim_wait *wait);

/* Reports a violation, with the state of each node. */
void sim_wait_report_violation(const struct sim_wait *wait, enum sim_failure_class failure_class, const char *text);

__attribute__((format(printf, 3, 4))) void
sim_wait_report_stuck(const struct sim_wait *wait, enum sim_failure_class failure_class, const char *format, ...);

/* Adds the state of each node to the report of a failure, as far as it fits. */
void sim_wait_describe_nodes(const struct sim_wait *wait);

#endif
