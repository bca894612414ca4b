/*
 * membership.h - how this node enters its cluster: what it sends in the handshake, how it evaluates its peers, and when
 * it bootstraps or joins.
 *
 * This module neither owns connections (see peers/peers.h) nor steps the replog. It evaluates only peers
 * that admission.h has admitted. A node enters its cluster in one of three ways:
 *
 * - It bootstraps the cluster together with the other initial members in its settings (bootstrap.h).
 * - It is an initial member whose disk was wiped. It rejoins with its old id, and catches up before it votes.
 * - It is new. Its Hello requests that it be added; or, if an operator has added it, it finds its entry in the
 *   configuration by its join token or peer URL. Its id is random, so if its disk is wiped, it returns as a new member
 *   that replaces the old one (membership_change.h).
 *
 * From then on, the log defines the members. Members also exchange their committed configurations in the handshake.
 * This lets a member find the others after a long outage, and tells a removed member that it was removed.
 *
 * test/unit/replog/node_scripts shows each case: bootstrap.txt, wiped_disk.txt, join_by_secret.txt, join_by_token.txt
 * and removed_member.txt.
 *
 * LISTENING FIRST
 *
 * Installers such as kubeadm start the first member with a list of only itself, and leave that list as it is when they
 * add the others. If that member's disk is wiped, its settings tell it to create a second cluster. The same goes for
 * several initial members that are wiped beside a later one. But the old peers keep dialing their addresses. So with
 * listens_first, a bootstrap waits for PEERS_CALL_TIME. lone_claim.h deals with callers that come later.
 *
 * A caller counts if it passes the peer TLS, has a log, and doesn't list another name at this address. It needn't be
 * admitted, nor admit this node: a cluster that demands a credential reveals nothing more, and is still this node's
 * cluster. But initial members that share a secret demand it, or anybody could keep them from ever bootstrapping.
 * After such a call, this process never creates a cluster, even if the calls stop. It rejoins as any wiped
 * member does, or waits. If its settings list no peers, it treats its callers like such peers. A restart listens again.
 *
 * The transcripts are in wiped_first_member*.txt.
 *
 * PHASES (membership_set_phase has the table)
 *
 *      BOOTSTRAPPING ──the initial members agree──▶ ENTERED ──membership_attach_log──▶ HAS_LOG
 *            │ the cluster exists without it          ▲
 *            ▼                                        │
 *         JOINING ──it finds its entry────────────────┘
 *
 * A process starts in ENTERED if its Raft state has a cluster ID. Otherwise its settings choose one of the other two.
 */
#ifndef CORACLE_REPLOG_JOIN_MEMBERSHIP_H
#define CORACLE_REPLOG_JOIN_MEMBERSHIP_H

#include "replog/core/membership_change.h"
#include "replog/core/replog.h"
#include "replog/files/raft_state_file.h"
#include "replog/join/admission.h"
#include "replog/join/bootstrap.h"
#include "replog/peers/peers.h"

enum membership_phase {
    MEMBERSHIP_BOOTSTRAPPING, /* an initial member without a cluster ID; its disk may have been wiped */
    MEMBERSHIP_JOINING,       /* a new node that hasn't been added yet */
    MEMBERSHIP_ENTERED,       /* the Raft state has the cluster ID, but the log isn't open yet */
    MEMBERSHIP_HAS_LOG,       /* the log defines the members */
};

/* What a node without data has heard before it takes part in a bootstrap. */
enum empty_start {
    EMPTY_START_NONE,      /* this node doesn't listen first, or has entered a cluster */
    EMPTY_START_LISTENING, /* no cluster has called yet */
    EMPTY_START_UNCALLED,  /* none has called for long enough */
    EMPTY_START_LISTED,    /* a cluster that lists this node has called */
};

/* The caller sets the first group of fields, whose pointers are borrowed, and zeroes the rest. */
struct membership {
    const struct member_config *config;
    const struct member_ports *ports;
    struct raft_state *state;
    struct state_file *state_file;

    enum membership_phase phase;
    const struct replog *replog; /* borrowed; set exactly in MEMBERSHIP_HAS_LOG */
    /* The members as far as this node knows them before it has a log. The list comes from the node's settings, from its
       Raft state file, or from a peer. */
    struct configuration members;
    struct public_key key; /* this node's public key */
    /* The public key that is derived from the cluster secret; it isn't itself secret. All zero if no cluster secret is
       configured. */
    struct public_key secret_key;
    bool has_received_members; /* `members` came from a peer that is in the cluster */
    bool has_changed;          /* `members` or `phase` has changed since the connections were last updated */
    bool has_users;            /* client authentication is enabled; kept up to date by struct member */
    /* True if this node was down, and so might have missed a change of the admission policy (admission.h). The struct
       member that owns this struct clears the flag. */
    bool stale;
    struct {
        enum error reason; /* the reason for the last rejection */
        time_ns since, last_at;
    } rejected; /* The current run of consecutive rejections by members. The reason is ERR_OK if there is none. */

    struct bootstrap others; /* the other nodes' last Hello messages, and which nodes are connected */
    enum empty_start empty_start;
    struct timer listening; /* the end of EMPTY_START_LISTENING; set by the first membership_bootstrap_or_join */
    struct timer distrust;  /* runs after this node has failed to authenticate a peer found at a listed address */
};

static inline bool membership_is_joining(const struct membership *membership)
{
    return membership->phase == MEMBERSHIP_JOINING;
}

/* Initializes the phase and the members. Call it after the Raft state was loaded. The initial members get their
   addresses from the current settings. Logs a warning if the settings list different members. */
void membership_init(struct membership *membership);

/* Call it in MEMBERSHIP_ENTERED, once the log is open. */
void membership_attach_log(struct membership *membership, const struct replog *replog);

/* Call it before admission_decide, with the evidence of each peer, whether or not that will be admitted. */
void membership_notice_caller(struct membership *membership, const struct admission_evidence *evidence);

/* Returns this node's inputs to admission_decide. The result is valid until the next replog_step. */
struct admission_rules membership_rules(const struct membership *membership);

/* The Hello must be of this node's cluster. */
bool membership_is_of_other_fork(const struct membership *membership, const struct peer_hello *hello);

/* These return what this node sends in the handshake (peers_handler). They reveal only durable state. */
struct peer_hello membership_hello(const struct membership *membership);
const struct configuration *membership_committed(const struct membership *membership);

/* Implements peers_handler.evaluate, but never returns HANDSHAKE_ESTABLISHED. A connection reaches that state only
   through last_seen_compare. */
enum handshake_state membership_evaluate_peer(const struct membership *membership, const struct peer_identity *peer,
                                              struct peer_reject *rejection);

/* Processes the committed configuration that a peer has sent; if this node has a log, only a voter's. Returns true if it
   replaces this node's: it is newer, or this node has no log, and it is from another fork. If this node has a log, the
   caller must then pass it to the replicated log. */
bool membership_receive_configuration(struct membership *membership, const struct configuration *members);

/* Records that a peer rejected this node. A member with a log ignores the rejections of nodes without one. */
void membership_receive_rejection(struct membership *membership, const struct peer_identity *peer,
                                  const struct peer_reject *rejection);

/* Returns true, and the change in `out`, if this peer in HANDSHAKE_WAITING should be added to the cluster. The caller
   must propose the change with *requester as its requester (replog/core/replog.h). */
bool membership_build_join_request(const struct peer_identity *peer, const struct replog *replog,
                                   struct member_change *out, uint64_t *requester);
/* Returns true if this member's entry in the configuration differs from its settings, and fills `out` with the change
   that corrects it. The peer URLs change only if one address stays, or if there is no other member. */
bool membership_build_self_update(const struct membership *membership, struct member_change *out);

void membership_connected(struct membership *membership, const struct peer_identity *peer);
void membership_lost(struct membership *membership, member_id member);
/* Stores in `out` the nodes to connect to while this node has no log. If this node is joining and isn't connected to
   any cluster member, `out` also includes the addresses in its settings. These are a fallback: the member list that
   this node received might be outdated, for example if it came from a member that was removed long ago. */
void membership_contacts(const struct membership *membership, struct configuration *out);

/*
 * Bootstraps or joins the cluster if enough peers are known; otherwise does nothing. Once it has succeeded,
 * state->cluster_id is nonzero and saved to disk, and any snapshots from before are quarantined.
 *
 * Errors, described in `text`, are those of state_file_save_now and of the disk.
 */
enum error membership_bootstrap_or_join(struct membership *membership, char text[static ERROR_TEXT_BYTES]);

/* Returns when membership_bootstrap_or_join must be called although nothing has happened, or TIME_NS_NEVER. */
time_ns membership_deadline(const struct membership *membership);

/* ---- for host/obstacle.h ---- */

/* Returns true if members have been rejecting this node for at least `duration`, and still do. */
bool membership_is_rejected_for(const struct membership *membership, time_ns duration);
/* Returns true if a peer that is in a cluster is connected. */
bool membership_has_contact(const struct membership *membership);
/* Returns true if the cluster was bootstrapped without this node, and the node isn't configured to join it. */
bool membership_is_excluded(const struct membership *membership);

#endif
