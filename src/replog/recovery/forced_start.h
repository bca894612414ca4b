/*
 * ---- One-time settings: force_start and force_new_cluster (forced_start.c) ----
 *
 * Both override the rules that protect acknowledged writes, and operators tend to leave them in unit files and config
 * files. A restart during an outage looks exactly like another loss of quorum, so a setting takes effect only once:
 *
 *      absent ──start with it──▶ pending ──applied, or found void──▶ spent ──start without it──▶ absent
 *
 * A spent setting is ignored with a warning. The raft state records it as spent atomically with its effect, before the
 * member acts on it. After a crash, the setting is therefore either still pending, or spent and in effect.
 *
 * A wiped or rolled-back disk has lost that record, so the peers are consulted, too:
 *
 * - A process started with either setting marks its incarnation as forced (cluster/incarnation.h), and its peers
 *   persist that (stale_disk.h). If a peer reports a forced incarnation that this disk doesn't know, the setting is
 *   left over from that incarnation, and is void.
 * - With force_new_cluster, the member first runs with its old configuration for FORCED_START_PROBE_TIMEOUTS. The
 *   setting is void if a leader appears, or if a peer shows that this disk is stale. A copy that runs at another
 *   address skips this probe, so that it never contacts its original cluster.
 *
 * Remaining risk: if the disk has lost the record and no informed peer is reachable, the setting takes effect again.
 */
#ifndef CORACLE_REPLOG_RECOVERY_FORCED_START_H
#define CORACLE_REPLOG_RECOVERY_FORCED_START_H

#include "base/logger.h"
#include "replog/files/raft_state.h"
#include "replog/member_config.h"

/* The duration of the probe, in multiples of rpc_timeout. Every running member reconnects within this time. */
#define FORCED_START_PROBE_TIMEOUTS 5

/* Disables the spent settings in `config`, and clears the spent flag in `state` for settings that `config` no longer
   has. Call it after loading the raft state, and save the state afterward. Returns true if `config` had either
   setting. */
bool forced_start_review(struct member_config *config, struct raft_state *state, struct logger *logger);

/* Returns the settings that are in effect in `config`, as SPENT_… bits. */
unsigned forced_start_settings(const struct member_config *config);
/* Marks those of `settings` that `config` has as spent, disables them in `config`, and logs `reason`. The caller saves
   the state. */
void forced_start_ignore(struct member_config *config, struct raft_state *state, struct logger *logger,
                         unsigned settings, const char *reason);

#endif
