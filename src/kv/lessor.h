/*
 * lessor.h - expires leases. The lessor is the part of the leader that measures their time.
 *
 * The store knows leases without a clock (store/store_leases.h). Only a leader gives them deadlines, once it has
 * committed an entry of its own term and applied all entries before it. Followers have no deadlines. Only the leader
 * proposes checkpoints and revokes. If it was deposed meanwhile, they are never committed.
 *
 * ---- What a lease's holder can rely on ----
 *
 * A lease doesn't expire before its TTL has passed since the grant, or since the leader received the last renewal that
 * was acknowledged. This guarantee holds through any leader changes and pauses, as long as the members' clocks run
 * equally fast. A renewal is acknowledged only after a barrier that began after the renewal arrived, so every later
 * leader starts its clock later. And a new leader gives each lease the remaining time that the log has, or else the
 * whole TTL, plus one election timeout, counted from when the leader may serve.
 *
 * ---- The remaining time in the log ----
 *
 * Without checkpoints, each leader change would give every lease its whole TTL again. So the leader writes the
 * remaining time of leases to the log, many leases in one entry, at whole seconds of its clock. A lease that this
 * leader hasn't seen renewed is checkpointed each time an eighth of its TTL has passed. A renewed lease is checkpointed
 * only if half of its TTL passes without another renewal. The interval is never longer than
 * LESSOR_CHECKPOINT_INTERVAL_MAX_S, or a thousandth of the TTL if that is more. Leases with a TTL below
 * LESSOR_CHECKPOINT_TTL_MIN_S are checkpointed only by a new leader, as follows.
 *
 * A new leader may soon be replaced. So it checkpoints the leases that it took over, and that nobody has renewed since,
 * after one second, and then each time its time as the leader has grown by a third, until the intervals above are
 * shorter. So a lease ends even if the leader changes every few seconds. With each leader, the lease lives longer by
 * about a third of that leader's time, or a second if that is more, and by the time without a leader. The additional
 * election timeout isn't part of the remaining time in the log. Only the leader under which the lease expires adds it.
 *
 * A renewal needs no log entry, unless the log says, or may soon say, that less than the TTL is left. Then a reset (a
 * checkpoint with 0) must come first, or the next leader could let the lease expire early. Holders that renew before
 * half of the TTL has passed cause at most one reset for each leader.
 *
 * ---- Limits ----
 *
 * In one turn the lessor looks at no more than LESSOR_ITERATION_VISITS_MAX leases, revokes LESSOR_ITERATION_REVOKES_MAX, and
 * proposes one batch of checkpoints. No more than LESSOR_REVOKES_IN_FLIGHT_MAX revokes and one batch are under way at a
 * time. A revoke that is refused is proposed again soon, a checkpoint after its interval. Nothing is proposed while the
 * disk is full.
 */
#ifndef CORACLE_KV_LESSOR_H
#define CORACLE_KV_LESSOR_H

#include "base/types.h"

#define LESSOR_ITERATION_VISITS_MAX 2048u
#define LESSOR_ITERATION_REVOKES_MAX 256u
#define LESSOR_BATCH_LEASES_MAX 2048u
#define LESSOR_CHECKPOINT_INTERVAL_MAX_S 60
#define LESSOR_CHECKPOINT_TTL_MIN_S 10

/* The range of a grant's TTL. The minimum leaves room for a leader change between two renewals. */
#define LESSOR_TTL_MAX_S ((int64_t)9000000000)
int64_t lessor_ttl_min_s(time_ns election_timeout);

#endif
