/*
 * sim_first_member.h - takes a cluster's first member back to a time when it was alone, and checks that no split lasts
 * (replog/join/lone_claim.h).
 *
 * It runs on a new cluster, after the rest of the seed, which it therefore doesn't change. The cluster begins with one
 * member, whose settings never list another one, and grows. Then that member's disk is wiped, or replaced by a copy
 * from when it was the only voter, by files or by blocks. Its peers are reachable, cut off or down. In half of the
 * runs, nodes crash and links fail meanwhile. One client writes through the first member, and all others use its peers.
 *
 * - Once all nodes run and reach each other, the first member catches up, or stops as a second cluster.
 * - If it has served alone, it stops. Catching up would silently discard what it has acknowledged.
 * - If it can tell that its disk is empty or a copy, and its peers can reach it, it never serves alone.
 * - After a stop it serves no client, even if it restarts where no peer reaches it.
 * - The operator then takes one of the two ways on. With an empty disk, the node rejoins. As a fork, it has what it
 *   acknowledged alone, and keeps serving when the old members return.
 *
 * All checks of sim_checker.h, sim_contents.h and sim_history.h apply, except to the first member while it is alone. So
 * only the writes that it acknowledges in that time may be lost. sim_cluster.c reports any other node that stops as a
 * second cluster, in all runs.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_FIRST_MEMBER_H
#define CORACLE_SIM_FAULTS_SIM_FIRST_MEMBER_H

#include "test/sim/sim_run_report.h"

/* Runs in a new `world`, which is borrowed. The cluster grows to `node_count` voters, but at least to three. Adds the
   exemptions that were used, and any failure, to `report`. */
void sim_first_member_run(struct sim_world *world, unsigned node_count, struct sim_log_counts *logged,
                          struct sim_run_report *report);

#endif
