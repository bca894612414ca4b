/*
 * sim_slow_check.h - a run with slowness and no other fault, which checks what clients notice of it.
 *
 * The nodes have the default settings. After a quiet start, one of these lasts for 40 s, in any degree:
 *
 *      pattern      who is slow                      what must hold
 *      steady       one member                       all of the list below
 *      bursts       one member, for seconds          all but 1
 *      throttled    one member, for 1 s in 3 to 5    as above; and 1 from 25 s on, if its links have a long delay
 *      wandering    one member after another         5
 *      alike        all members, perhaps throttled   the term stays the same, and nobody sheds clients
 *
 * 1. From 10 s on, clients that know all endpoints get 99 % of their responses within 100 ms. That holds for the Go
 *    client and for Coracle's, each by itself. In the end, their watches are at most 2 s behind.
 * 2. They lose no lease and no watch (sim_session.h).
 * 3. Clients that know only the slow member are still served, unless its links can't carry the log.
 * 4. There are few new terms. Once a member that is very slow has lost leadership, it doesn't get it back, although it
 *    has the highest priority in some runs.
 * 5. At most a minority sheds clients.
 * 6. A Go client that knows only the slow member, and repeats one read without a deadline, isn't locked out.
 * 7. A leader that is stopped at the end passes over a member that is very slow.
 *
 * Some steady runs begin with minutes in which each new leader becomes slow, so that moves are futile. If all disks are
 * slow alike, all members but one may keep writing snapshots. A wandering fault ends with an election during which
 * all disks stall, and stall again, while a client keeps giving up its reads.
 *
 * The exemption `uneven-links` lowers the 99 % to 80 %, and treats the pattern `alike` as 4 and 5 do. If a member loses
 * a fifth of its packets and falls behind, 3 must hold only once the fault has ended. The read of 6 may then wait that
 * long, too, but its client must have a connection. If all have the same, mostly exhausted bandwidth, leadership may
 * move, and only former leaders may shed clients. If all links lose packets, leadership may move whenever the pause
 * between moves has ended, but 2 and 3 must hold, and watches must keep up.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_SLOW_CHECK_H
#define CORACLE_SIM_CHECKS_SIM_SLOW_CHECK_H

#include "test/sim/faults/sim_nemesis.h"

/* Adapts the options of the workload to a cluster with this many data members. It must know only those. */
void sim_slow_check_draw_workload(const struct sim_world *world, unsigned data_count,
                                  struct sim_workload_options *options);
/* Starts the nodes and the workload, and runs until the fault ends or the checker has a violation. The witness, if any,
   must be the last node. */
void sim_slow_check_run(struct sim_nemesis *nemesis);

#endif
