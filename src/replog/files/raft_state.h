/*
 * raft_state.h - Raft's persistent state (term and vote) and the member's identity. They must be durable before the
 * member sends a message that depends on them.
 *
 * It is a two-slot file (slots.h) with magic "CRST" and version 5. The payload:
 *
 *      offset  size  field
 *           0     8  cluster ID; 0 until the cluster is bootstrapped (docs/design/recovery.md)
 *           8     8  member ID
 *          16     8  bootstrap nonce: random, generated with the file
 *          24     8  log ID: random, generated with the file
 *          32     8  term
 *          40     8  vote: member ID, or 0
 *          48     8  current incarnation (replog/configuration/incarnation.h)
 *          56     8  first term in which the member may vote; set if its record of votes was lost
 *          64     1  recovering: 1 until the member has caught up (replog/raft/raft.h)
 *          65     1  stopped: 1 after a clean shutdown, when the files reflect every message that the member sent
 *          66     1  removed: 1 if the member was permanently removed from the cluster
 *          67     1  flags: 2 if the last start had force_new_cluster (replog/recovery/fork.h); 4 if a recovering member
 *                    is only suspected; 16 for began_empty and 32 for is_disputed (replog/join/lone_claim.h).
 *                    Release 0.7 may have set 1 and 8, which are ignored
 *          68     4  progress of an unfinished upgrade (replog/core/finish_upgrade.c): seconds waited in the low
 *                    25 bits, and the new release modulo 128 above them; zero if there is none
 *          72     1  length of the node ID, followed by the node ID (at most 255 bytes)
 *
 * These variable-length parts follow:
 *
 * - The latest configuration known to be committed (replog/configuration/configuration.h). Each member has one peer URL,
 *   and no client URLs. The vouchers, the fork ID and the revocation count are left out. It is empty before
 *   bootstrap.
 * - u64 hash of the cluster token, or 0 if the cluster was bootstrapped without one.
 * - u64 identity of this file (port/disk.h), which reveals that the file was copied.
 * - u8 count of peer records (replog/recovery/stale_disk.h), each with u64 member ID, incarnation, term, last term and
 *   last index. A record with member ID 0 describes no peer: in place of an incarnation, it has the fork ID and the
 *   revocation count, encoded as in a configuration.
 * - u64 incarnation below which all of this member's own incarnations are handled, u8 count of its past incarnations,
 *   and a u64 for each, newest first.
 * - The member's private key (port/crypto.h).
 * - Only for a witness that has discarded entries, the last discarded entry: u64 index, u64 term, u32 chain.
 *
 * The previous release must be able to decode all this. Only then does it tell the operator that the cluster was
 * upgraded, instead of taking the file for corrupt.
 */
#ifndef CORACLE_REPLOG_FILES_RAFT_STATE_H
#define CORACLE_REPLOG_FILES_RAFT_STATE_H

#include "replog/configuration/configuration.h"
#include "replog/configuration/incarnation.h"
#include "replog/entry/entry.h"
#include "replog/files/slots.h"

#define RAFT_STATE_MAGIC 0x54535243u /* "CRST" */
#define RAFT_STATE_VERSION 5u

/* The number of bytes that must remain free in a slot (slots.h) even if the raft state has its maximum size. */
#define RAFT_STATE_HEADROOM_BYTES 64u

/* The maximum number of its own past incarnations (earlier runs of the process) that a member records in the raft
   state. */
#define RAFT_STATE_INCARNATIONS_MAX 32u
/* The maximum number of peers whose latest incarnation the raft state records: every member, plus a few joining
   nodes. */
#define RAFT_STATE_OTHERS_MAX (MEMBERS_MAX + 4u)

#define RAFT_STATE_UPGRADE_SECONDS (1u << 25) /* exclusive upper bound of upgrade_waited_s; more than a year */
#define RAFT_STATE_UPGRADE_RELEASES (1u << 7)

struct raft_state {
    uint64_t cluster_id;
    member_id member;
    uint64_t bootstrap_nonce;
    uint64_t log_id;
    raft_term term;
    member_id vote;
    uint64_t incarnation;
    raft_term no_vote_before_term;
    bool recovering;
    bool suspected; /* only together with `recovering` */
    bool stopped;
    bool removed;
    bool had_force_flag;
    bool began_empty; /* this node has created its cluster alone, on an empty disk, and hasn't forked it since */
    bool is_disputed; /* it ran alone, and has met the cluster that it belongs to; it doesn't serve until it forks */
    uint32_t upgrade_waited_s; /* seconds waited to finish an upgrade; below RAFT_STATE_UPGRADE_SECONDS */
    /* The release that the cluster is upgrading to, modulo RAFT_STATE_UPGRADE_RELEASES. If it changes, upgrade_waited_s
       restarts at 0. */
    uint32_t upgrade_release;
    char node_id[NODE_ID_BYTES_MAX + 1];
    struct configuration members; /* empty before bootstrap; only each member's first peer URL is saved */
    struct peer_incarnation {
        member_id member;
        struct incarnation_record record; /* the latest known incarnation of that member */
    } others[RAFT_STATE_OTHERS_MAX];
    uint32_t other_count;
    uint64_t cluster_token; /* hash of the cluster token; 0 if there is none */
    /* This member's incarnations below this number are handled: any state that they lost needs no further recovery. If
       a peer reports one of them, that isn't taken as a sign of a stale disk (stale_disk_mark_handled). */
    uint64_t incarnations_handled_below;
    uint64_t file_identity; /* disk_identity of the raft state file, used to detect a copy; 0 if unknown */
    uint64_t past_incarnations[RAFT_STATE_INCARNATIONS_MAX]; /* newest first */
    uint32_t past_incarnation_count;
    struct private_key key;
    struct log_position base;
};

/* Returns the mutable record of a peer's latest incarnation, creating it if necessary. If the table is full, the record
   of a node that isn't in the configuration is evicted. Returns NULL if none can be evicted. */
struct incarnation_record *raft_state_peer_record(struct raft_state *state, member_id member);

/* These encode and decode the raft state's payload alone, without a slot header. The WAL metadata (wal_format.h) stores
   its copy of the raft state in this form. Decoding returns false if the payload is malformed. */
void raft_state_append_payload(const struct raft_state *state, struct buffer *out);
bool raft_state_decode_payload(struct bytes payload, struct raft_state *out);
/* Returns true if both states have the same cluster, member, log ID, private key, configuration, had_force_flag,
   began_empty and is_disputed. Ignores the term, the vote, and other fields that change in normal operation. */
bool raft_state_same_identity(const struct raft_state *a, const struct raft_state *b);

/* Returns false for the state that a restore has written, until the first start. */
bool raft_state_has_key(const struct raft_state *state);

/* Encodes the state into the SLOT_BYTES at `slot`. */
void raft_state_encode(const struct raft_state *state, uint64_t generation, uint8_t *slot);
/* Decodes the newest good slot of the file. Errors: those of slot_choose, and ERR_CORRUPT_FILE if the payload is
   malformed. */
enum error raft_state_decode(struct bytes file, struct raft_state *out, uint64_t *generation, char *corruption);

/* Records the configuration in the Raft state as the cluster's initial members. */
void raft_state_record_initial_members(const struct configuration *members, struct raft_state *state);

#endif
