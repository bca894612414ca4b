/*
 * fork.h - restarts a member as a *fork*: a cluster of one, which continues with this member's data.
 *
 * A fork is the only way out of a lost quorum, and the only way to change the addresses of a majority. It breaks Raft's
 * guarantees, since the other members may have acknowledged entries that this one lacks. So only an operator can ask for
 * it: with `coracle recover --run`, which first compares the members' logs (host/recover_request.c), or with
 * --force-new-cluster, which asks nobody. Both set a flag in member_config for the next start.
 *
 * The fork keeps the cluster ID and the member's ID and key. It removes all other members, and draws a new *fork ID*.
 * Nodes with different fork IDs never exchange data (join/membership_handshake.c), and a removed member that meets the
 * fork stops serving (host/removal_notice.c).
 *
 * STEPS
 *
 * Both steps are taken after the log's replay, and before the node opens a port.
 *
 * 1. One save of the Raft state records the new configuration. A crash before that has changed nothing. After it, the
 *    member belongs to the fork.
 * 2. The same configuration is appended to the log, as an entry that also makes the revision jump. If a crash loses the
 *    entry, the next start finds a configuration that its log lacks, and repeats this step.
 *
 * Snapshots from before the fork stay in use, so a snapshot's fork ID doesn't tell whether it belongs to this history.
 * Instead, a node that joins sets its old snapshots aside (join/membership_quarantine.c), and a configuration that the
 * fork has dropped is never taken from one (core/replog_snapshot.c).
 *
 * A FORGOTTEN FLAG
 *
 * Operators leave --force-new-cluster in their unit files, where it would remove all members at each restart. So the
 * flag acts only if the previous start didn't have it (raft_state.had_force_flag). That is recorded even if the node
 * can't fork. Otherwise a wiped node with the flag would join its cluster, and fork at its next restart.
 */
#ifndef CORACLE_REPLOG_RECOVERY_FORK_H
#define CORACLE_REPLOG_RECOVERY_FORK_H

#include "replog/recovery/startup_recovery.h"

/* Returns true if the member's files may hold more than it could read, or if its state has diverged. */
bool fork_data_is_corrupt(const struct startup *startup, const struct replog *replog);

/* Returns the peer URLs at which a fork would list this member. `listed` is its present entry, and may be NULL. */
const struct member_urls *fork_peer_urls(const struct member_config *config, const struct configured_member *listed);

/*
 * Forks if that is wanted and possible, or completes a fork that a crash has interrupted. A witness can't fork, and
 * neither can a node whose log is empty or corrupt; such a node logs why, and starts as usual.
 *
 * Call it once for each start, before the first replog_step. `replog` is NULL if the node has no log. The entry's effects
 * are added to `effects`. Errors, described in `text`, are those of state_file_save_now.
 */
enum error fork_at_startup(const struct startup *startup, struct raft_state *state, struct replog *replog,
                           struct replog_effects *effects, char text[static ERROR_TEXT_BYTES]);

#endif
