/*
 * forced_start.h - the one-time settings force_start and force_new_cluster.
 *
 * Both override the rules that keep acknowledged writes, and both get left behind in unit files and settings files. A
 * restart during an outage looks exactly like another loss of quorum, so a setting takes effect only if it is new:
 *
 *     absent ──a start has it──▶ pending ──applied, or found void──▶ spent ──a start lacks it──▶ absent
 *
 * A spent setting is ignored with a warning. The raft state records that a setting is spent, together with its effect
 * and before the member acts on it. So after a crash the setting is either still pending, or spent and in effect.
 *
 * A wiped or rolled-back disk has lost that record. Therefore the other members are asked, too:
 *
 *   - The incarnation of a process that has either setting is marked (cluster/incarnation.h), and the other members
 *     persist it (stale_disk.h). If one of them reports a marked incarnation that this disk doesn't know, the setting is
 *     left over from that incarnation, and is void.
 *   - force_new_cluster first runs the member with its old configuration for FORCED_START_PROBE_TIMEOUTS. It is void if
 *     a leader appears, or if another member shows that this disk is stale. A copy that runs at another address
 *     skips this probe, so that it never contacts the cluster that it was taken from.
 *
 * What remains: if the disk has lost the record and no member that knows better is reachable, the setting looks new.
 */
#ifndef CORACLE_REPLOG_RECOVERY_FORCED_START_H
#define CORACLE_REPLOG_RECOVERY_FORCED_START_H

#include "base/logger.h"
#include "replog/files/raft_state.h"
#include "replog/member_config.h"

/* The length of the probe, in multiples of rpc_timeout. Every running member redials within this time. */
#define FORCED_START_PROBE_TIMEOUTS 5

/* Call it once the raft state is loaded, and save the state afterward. Clears the spent settings in `config`, and
   forgets those in `state` that `config` doesn't have. Returns true if `config` had either setting. */
bool forced_start_review(struct member_config *config, struct raft_state *state, struct logger *logger);

/* Returns the settings that are in effect in `config`, as SPENT_… bits. */
unsigned forced_start_settings(const struct member_config *config);
/* Spends those of `settings` that `config` has, clears them there, and logs `reason`. The caller saves the state. */
void forced_start_ignore(struct member_config *config, struct raft_state *state, struct logger *logger,
                         unsigned settings, const char *reason);

#endif
