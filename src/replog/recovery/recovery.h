/*
 * recovery.h - makes a replog from the files, at a first start and at a restart.
 *
 * Order: lock; raft state; snapshot; log. All of this happens before the first message is sent, reads past the page
 * cache, and runs on the core thread, since the node doesn't serve yet.
 */
#ifndef CORACLE_REPLOG_RECOVERY_RECOVERY_H
#define CORACLE_REPLOG_RECOVERY_RECOVERY_H

#include "replog/files/raft_state_file.h"
#include "replog/log/wal.h"
#include "replog/member_config.h"
#include "replog/recovery/corruption.h"
#include "replog/snapshot/snapshot_store.h"

struct startup {
    struct member_config *config;        /* startup_recover_state clears spent one-time settings (forced_start.h) */
    const struct configuration *members; /* the members at the log's beginning, if no snapshot names them */
    const struct member_ports *ports;
    struct state_file *state_file;
    struct wal *wal;
    struct snapshot_store *snapshots;
    struct corruption_counts *corruption; /* counts the damage that is found */
    const struct replog_machine *functions;
    void *machine; /* the state machine of the new log */
};

/*
 * Loads or creates the raft state, and counts the start (a new incarnation), durably. If the raft state is damaged, or
 * missing although there is a log or a snapshot, it is made again from the identity in the log's metadata, and the
 * member must catch up first. If the identity is lost, too, the member waits for a cluster that the others have founded
 * (founding_nonce 0). Errors: ERR_CORRUPT_FILE if both are lost and there are no other members (no file is changed);
 * ERR_CONFIG if the data don't fit the configuration, for example if they belong to another node; ERR_REMOVED if this
 * member has left its cluster; ERR_BAD_VERSION if member_config_is_compatible rejects the cluster (no file is changed).
 */
enum error startup_recover_state(const struct startup *startup, struct raft_state *state,
                                 char text[static ERROR_TEXT_BYTES]);

/*
 * Recovers snapshot and log into a new replog (out, owned by the caller) of the cluster `state->cluster_id`. If the log
 * is uncertain, the raft state says so, durably, before anything is written over the log. Returns ERR_CORRUPT_FILE if
 * entries are lost and there is no other member to take them from.
 */
enum error startup_recover_log(const struct startup *startup, struct raft_state *state, struct replog **out,
                               char text[static ERROR_TEXT_BYTES]);

#endif
