/*
 * raft_state.h - the state that must be durable before a member sends a message: term, vote, and who the member is.
 * (RaftStateManager, RaftStatePersistence)
 *
 * One file in two slots (slots.h), magic "CRST", version 5. The payload:
 *
 *     offset  size  field
 *          0     8  cluster id; 0 while the cluster is being founded (docs/RECOVERY.md)
 *          8     8  member id
 *         16     8  founding nonce: random, made with the file
 *         24     8  log id: random, made with the file
 *         32     8  term
 *         40     8  vote: member id, or 0
 *         48     8  incarnation: number of the present life (replog/cluster/incarnation.h)
 *         56     8  the member doesn't vote before this term; set if it has lost its votes
 *         64     1  recovering: 1 until the member has caught up (replog/raft/raft.h, 'Recovering')
 *         65     1  stopped: 1 if that life ended in order, so that these files have everything it said
 *         66     1  removed: 1 if the member has left the cluster, for good
 *         67     1  spent one-time settings (replog/recovery/forced_start.h): 1 force_start, 2 force_new_cluster
 *         68     4  the wait of an unfinished upgrade (replog/cluster/finish_upgrade.c): the seconds that have passed in
 *                   the low 25 bits, and above them the new release, modulo 128; zero if there is none
 *         72     1  node id's length, then the node id (at most 255 bytes)
 *
 * Then the newest configuration that is known to be committed (replog/cluster/configuration.h). Each member has one
 * peer URL, at which it was last reached, and no client URL. There are no members before the cluster is founded.
 *
 * Then u64 token: the hash of the cluster's name, or 0 if the cluster was founded without one.
 *
 * Then what is known about lives (replog/recovery/stale_disk.h): u64 identity of the file itself (port/disk.h), so that a
 * copy of the file is recognised; u8 count of other members, and for each of them its newest known life, as u64 member
 * id, incarnation, term, last term, last index; u64 incarnation below which all of this member's own lives are
 * accounted for; u8 count of its own earlier lives from there on, and the u64 incarnation of each, the newest first.
 *
 * Then the member's private key (port/crypto.h).
 *
 * Then, if this is a witness that has dropped entries, its base (replog/witness_files.h): u64 index, u64 term, u32 chain.
 */
#ifndef CORACLE_REPLOG_FILES_RAFT_STATE_H
#define CORACLE_REPLOG_FILES_RAFT_STATE_H

#include "replog/cluster/configuration.h"
#include "replog/cluster/incarnation.h"
#include "replog/files/slots.h"
#include "replog/log/entry.h"

#define RAFT_STATE_MAGIC 0x54535243u /* "CRST" */
#define RAFT_STATE_VERSION 5u

/* Bytes of a slot that stay free beside the largest payload. */
#define RAFT_STATE_HEADROOM_BYTES 64u

/* The number of own lives that are remembered one by one. */
#define RAFT_STATE_INCARNATIONS_MAX 32u
/* The number of members whose newest life is remembered: those of the cluster, and some that may be about to join
   it. */
#define RAFT_STATE_OTHERS_MAX (MEMBERS_MAX + 4u)

#define RAFT_STATE_UPGRADE_SECONDS (1u << 25) /* more than a year */
#define RAFT_STATE_UPGRADE_RELEASES (1u << 7)

enum { SPENT_FORCE_START = 1, SPENT_FORCE_NEW_CLUSTER = 2 };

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
    bool stopped;
    bool removed;
    uint8_t spent_settings;    /* SPENT_… bits */
    uint32_t upgrade_waited_s; /* below RAFT_STATE_UPGRADE_SECONDS */
    uint32_t upgrade_release;  /* modulo RAFT_STATE_UPGRADE_RELEASES, so that the next upgrade starts its own wait */
    char node_id[NODE_ID_BYTES_MAX + 1];
    struct configuration members; /* empty before the founding; the file keeps the first peer URL of each */
    struct peer_incarnation {
        member_id member;
        struct incarnation_record record; /* the newest one that this member knows of */
    } others[RAFT_STATE_OTHERS_MAX];
    uint32_t other_count;
    uint64_t cluster_token;                                  /* of the founding; 0 if there is none */
    uint64_t incarnations_handled_below;                     /* all own lives below this one are accounted for */
    uint64_t file_identity;                                  /* 0 if unknown */
    uint64_t past_incarnations[RAFT_STATE_INCARNATIONS_MAX]; /* the newest first */
    uint32_t past_incarnation_count;
    struct private_key key;
    struct log_position base;
};

/* Returns the note on the newest life of another member, for reading or changing. Makes the note if there is none yet.
   If there is no room, the new note replaces the note on somebody who isn't a member. Returns NULL if there is no such
   note. */
struct incarnation_record *raft_state_peer_record(struct raft_state *state, member_id member);

/* Encode and decode the payload alone, for its copy in the log's metadata (log_metadata.h). Decoding returns false if
   the payload makes no sense. */
void raft_state_append_payload(const struct raft_state *state, struct buffer *out);
bool raft_state_decode_payload(struct bytes payload, struct raft_state *out);
/* Returns true if both are the same member of the same cluster, with the same log, members and spent settings.
   Ignores term, vote and everything that changes between two starts. */
bool raft_state_same_identity(const struct raft_state *a, const struct raft_state *b);

/* `slot` has SLOT_BYTES. */
void raft_state_encode(const struct raft_state *state, uint64_t generation, uint8_t *slot);
/* Decodes the slot that slot_choose chooses. Errors: those of slot_choose, and ERR_CORRUPT_FILE if the payload makes no
   sense. */
enum error raft_state_decode(struct bytes file, struct raft_state *out, uint64_t *generation, char *corruption);

#endif
