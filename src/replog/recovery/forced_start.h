/*
 * forced_start.h - ensures that the one-time settings force_start and force_new_cluster take effect only once.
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
 * - A process started with either setting marks its incarnation as forced (configuration/incarnation.h), and its peers
 *   persist that (stale_disk.h). If a peer reports a forced incarnation that this disk doesn't know, the setting is
 *   left over from that incarnation, and is void.
 * - With force_new_cluster, the member first runs with its old configuration for PEERS_RECONNECT_TIME. The
 *   setting is void if a leader appears, or if this disk proves stale or corrupt. So until then, it waives no rule. An
 *   intact copy that runs at another address skips this wait, so that it never contacts its original cluster.
 *
 * Remaining risk: if the disk has lost the record and no informed peer is reachable, the setting takes effect again.
 */
#ifndef CORACLE_REPLOG_RECOVERY_FORCED_START_H
#define CORACLE_REPLOG_RECOVERY_FORCED_START_H

#include "replog/configuration/member_config.h"
#include "replog/files/raft_state.h"

/* Enforces that force_start and force_new_cluster take effect only once. A setting that `state` records as already used
   (spent) is disabled in `config`. If the operator has removed a setting from `config`, its spent flag in `state` is
   cleared. Call this function after loading the raft state, and save the state afterward. Returns true if `config` had
   either setting. */
bool forced_start_review(struct member_config *config, struct raft_state *state, struct logger *logger);

/* Returns which of force_start and force_new_cluster are enabled in `config`, as SPENT_… bits. */
unsigned forced_start_settings(const struct member_config *config);
/* Disables force_start, force_new_cluster or both, without applying them. `settings` selects them with SPENT_… bits. If
   a selected setting is enabled, it is turned off in `config` and recorded as used in `state`, and `reason` is logged.
   The caller must save the raft state. */
void forced_start_ignore(struct member_config *config, struct raft_state *state, struct logger *logger,
                         unsigned settings, const char *reason);

#endif
