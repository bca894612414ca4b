/*
 * lessor.h - overview of leases, and the lessor, which expires them.
 *
 * A lease is a timer with keys attached, as in etcd's Lease API. Its holder renews it periodically. If the holder
 * stops, the lease expires and its keys are deleted. Applying the log must be deterministic, so it can't read a clock.
 * Leases are therefore split:
 *
 *     store/store_leases.h  replicated: ID, TTL, checkpoint and keys. Changed only by commands.
 *     lessor.c              leader only: deadlines on the monotonic clock. Proposes revokes and checkpoints.
 *     lease_requests.c      every member: renewals and time-to-live requests, which the leader serves.
 *
 * ---- Terms ----
 *
 *     deadline      when the leader considers the lease expired
 *     checkpoint    a log entry that records the remaining TTL of some leases
 *     reset         a checkpoint of 0, which restores the full TTL
 *     inherited     granted under an earlier leader, and not yet renewed under this one
 *     grace period  one election timeout, which a new leader adds to the deadline of an inherited lease
 *
 * ---- States, on the leader ----
 *
 *                  renewal
 *                 ┌───────┐
 *       grant     v       │  deadline passes             revoke is applied
 *     ─────────> ACTIVE ──┴─────────────────> EXPIRED ─────────────────────> deleted
 *                 │                                    │                        ^
 *                 │ a client's revoke is applied       │ if keys remain         │ the last revoke is applied
 *                 └────────────────────────────────────┴───────> REVOKING ──────┘
 *
 * An EXPIRED lease can't be renewed, but its keys stay visible until the revoke is applied. One revoke deletes at most
 * LEASE_REVOKED_KEYS_MAX keys. A lease that has more is REVOKING, and the leader proposes revokes until it is empty.
 *
 * ---- Algorithm ----
 *
 * The lessor starts once the leader has applied an entry of its own term. It sets each deadline to now + the
 * checkpointed TTL (or the full TTL) + the grace period, and builds a heap ordered by the next checkpoint or expiry. At
 * the end of each loop iteration, it proposes what is due. Followers have no deadlines.
 *
 * A renewal extends the deadline in the leader's memory, and normally writes nothing to the log. It is acknowledged
 * after a read barrier (Raft dissertation §6.4) that began after the renewal arrived.
 *
 * Without checkpoints, every leader change would restore the full TTL of every lease, and frequent elections would keep
 * leases alive forever. Checkpoints are batched at full seconds of the leader's clock, at these intervals:
 *
 * - An eighth of the TTL, if the lease hasn't been renewed under this leader.
 * - Half of the TTL since the last renewal otherwise, so a lease that is renewed in time is never checkpointed.
 * - At most LESSOR_CHECKPOINT_INTERVAL_MAX_S, or 1/1024 of the TTL if that is more.
 * - For an inherited lease, at most a third of the leader's tenure so far, but at least one second, because a new
 *   leader may soon be replaced. Leases with a TTL below LESSOR_CHECKPOINT_TTL_MIN_S are checkpointed only by this
 *   rule.
 *
 * If a checkpoint has been proposed or applied, a renewal first commits a reset. A holder that renews within half of
 * the TTL causes at most one reset per leader.
 *
 * ---- Why it is safe ----
 *
 * Guarantee: a lease doesn't expire until its TTL has elapsed since the grant, or since the leader received the last
 * renewal that it acknowledged. This holds across leader changes and pauses, provided that the members' clocks run at
 * the same rate.
 *
 * - The current leader extends the deadline before it acknowledges a renewal.
 * - The read barrier proves that no newer leader had been elected when the renewal arrived. Every later leader thus
 *   starts its timer after the renewal.
 * - A later leader counts from the full TTL or from a checkpoint. The reset removes any checkpoint from before the
 *   renewal, and later ones are computed from the extended deadline, rounded up.
 * - A lease is removed only by a committed revoke. A deposed leader can't commit one, and a new leader applies all
 *   entries of its predecessors before it serves a renewal.
 *
 * A lease can expire late. Each leader change adds the time without a leader, plus up to about a third of the old
 * leader's tenure, or one second if that is more. Checkpoints exclude the grace period, so it doesn't accumulate.
 * A long pause of the leader's process adds its length, as when the host of all members is migrated.
 *
 * ---- Limits ----
 *
 * In one loop iteration, the lessor visits at most LESSOR_ITERATION_VISITS_MAX leases, and proposes at most
 * LESSOR_ITERATION_REVOKES_MAX revokes and one batch of checkpoints. At most LESSOR_REVOKES_IN_FLIGHT_MAX revokes and
 * one batch are in flight. A rejected revoke is retried after a heartbeat interval, and a rejected checkpoint after its
 * own interval. Nothing is proposed while the disk is full.
 */
#ifndef CORACLE_KV_LESSOR_H
#define CORACLE_KV_LESSOR_H

#include "base/types.h"

#define LESSOR_ITERATION_VISITS_MAX 2048u
#define LESSOR_ITERATION_REVOKES_MAX 256u
#define LESSOR_BATCH_LEASES_MAX 2048u
#define LESSOR_CHECKPOINT_INTERVAL_MAX_S 60
#define LESSOR_CHECKPOINT_TTL_MIN_S 10

/* The maximum and minimum TTL that a lease is granted. The minimum is 1.5 election timeouts, which leaves time for a
   leader change between two renewals. */
#define LESSOR_TTL_MAX_S ((int64_t)9000000000)
int64_t lessor_ttl_min_s(time_ns election_timeout);

#endif
