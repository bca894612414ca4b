/*
 * membership.h - who is in the cluster (MembershipManager): what this node says in the handshake, what it concludes from
 * its peers, how it bootstraps or joins a cluster, and which members it waits for.
 *
 * This module keeps no connections (peer_connections.h does), and doesn't step the replog. It only sees peers that
 * admission.h has admitted. A node comes to its cluster in one of three ways:
 *
 *   - The node bootstraps the cluster, with the others that its settings name (bootstrap.h).
 *   - The node is an initial member whose disk was wiped. The node takes part again with its old id, and catches up
 *     before it votes.
 *   - The node is new. Its Hello asks any member to add it. Or, if an operator has added it, the node finds itself in the
 *     configuration by its token or its peer URL. Its id is random. So if its disk is wiped, the node comes back as
 *     another member, and replaces the first one.
 *
 * From then on the log says who the members are. Members also send their committed configuration in the handshake. So a
 * member that was away for a long time finds the others, and a removed member learns that it was removed.
 */
#ifndef CORACLE_REPLOG_CLUSTER_MEMBERSHIP_H
#define CORACLE_REPLOG_CLUSTER_MEMBERSHIP_H

#include "replog/cluster/bootstrap.h"
#include "replog/cluster/membership_change.h"
#include "replog/files/raft_state_file.h"
#include "replog/peers/peer_connections.h"
#include "replog/recovery/stale_disk.h"
#include "replog/replog.h"

/* Everything is borrowed. */
struct membership {
    const struct member_config *config;
    const struct member_ports *ports;
    struct raft_state *state;
    struct state_file *state_file;

    /* The members that this node knows of until it has a log: from its settings, its files, or a member. */
    struct configuration members;
    struct public_key key;        /* this node's own */
    struct public_key secret_key; /* of the common secret; none if there is none */
    bool has_received_members;    /* `members` is from a member */
    bool joins;                   /* this node is new, and isn't added yet */
    bool has_changed;             /* `members` or `joins` changed since peers were told */
    bool has_users;               /* see member_handler; the owner keeps it up to date */
    bool stale;                   /* see admission_rules; the owner clears it (startup_verification.h) */
    struct {
        enum error reason; /* the last one */
        time_ns since, last_at;
    } rejected; /* by members, with no success in between; the reason is ERR_OK if there was no rejection */

    struct incarnation_record
        files;               /* the first life of this process, with what the files had when it began to take part */
    struct bootstrap others; /* the others' Hello messages, and which of them are connected */
    uint64_t accounted_for;  /* the newest life of this member after which it has begun anew (stale_disk.h) */
    struct {
        member_id peer;
        uint64_t incarnation;
        /* The lives of this member that other members named, and with which it has compared itself. */
    } compared[RAFT_STATE_OTHERS_MAX];
    uint32_t compared_count;
    time_ns report_at; /* time of the next report on what this node waits for; set when the node begins to wait */
    time_ns leader_seen;
    time_ns advise_at;      /* earliest time of the next advice on unknown members */
    bool leaderless_logged; /* the missing leader was reported since `leader_seen` */
    time_ns distrusted_at;  /* when this node last rejected the key at a listed address; 0 if it never has */
};

/* Returns the hash of the configured token, or 0 if there is none. */
uint64_t membership_cluster_token_hash(const struct member_config *config);

/* Notes the members of the configuration as the founders of the cluster. */
void membership_record_initial_members(const struct configuration *members, struct raft_state *state);

/* Gives a new cluster the admission policy that follows from the settings. */
void membership_set_initial_policy(const struct member_config *config, const struct keys *keys,
                                   struct configuration *members);

/* Fills in membership->members, after the raft state was loaded. Founders get the addresses in the present settings.
   Logs a warning if the settings name other members. */
void membership_init(struct membership *membership);

/* In the following functions, `replog` is NULL if there is none yet. */

/* Returns the input of admission_decide, which is valid until the log's next event. */
struct admission_rules membership_rules(const struct membership *membership, const struct replog *replog);

/* These return what this node says in the handshake (peers_handler). All of it is durable. */
struct peer_hello membership_hello(const struct membership *membership, const struct replog *replog);
const struct configuration *membership_committed(const struct membership *membership, const struct replog *replog);
struct peer_history membership_history(struct membership *membership, member_id receiver, const struct replog *replog);

/* Works like peers_handler.judge, but never returns HANDSHAKE_ESTABLISHED: membership_compare_history decides on that. */
enum handshake_state membership_evaluate_peer(const struct membership *membership, const struct peer_identity *peer,
                                              const struct replog *replog, struct peer_reject *rejection);

/* Takes note of a peer's committed configuration. Returns true if it is newer than the one that this node knows. If there
   is a log, the caller has to pass it on. */
bool membership_receive_configuration(struct membership *membership, const struct configuration *members,
                                      const struct replog *replog);

/* A removal is final, so an address or a token isn't enough to announce it. */
bool membership_may_announce_removal(enum admission_credential credential);
/* Takes note of a peer's rejection of this node. Returns true if it proves that this member was removed. */
bool membership_receive_rejection(struct membership *membership, const struct peer_identity *peer,
                                  const struct peer_reject *rejection, const struct replog *replog);

/* Returns true, and the change in `out`, if a peer that membership_evaluate_peer lets wait is to be added to the cluster.
   *requester is for the change's event (replog/replog.h). */
bool membership_build_join_request(const struct peer_identity *peer, const struct replog *replog,
                                   struct member_change *out, uint64_t *requester);
/* Returns true if this member's entry in the log differs from its settings. Then `out` is the change that corrects the
   entry. */
bool membership_build_self_update(const struct membership *membership, const struct replog *replog,
                                  struct member_change *out);

/* The consequences of a member's History if both take part in the cluster (replog/recovery/stale_disk.h). */
struct membership_comparison {
    bool is_complete; /* both have durably noted each other's life */
    bool save;        /* the state has changed */
    /* This member had a life that its files don't know. The member must continue with the life after
       `known_incarnation`. If `forgotten` isn't NULL, it says what the files lack, and the member must behave as if its
       disk had been wiped. */
    bool needs_new_incarnation;
    uint64_t known_incarnation;
    const char *forgotten;
};
struct membership_comparison membership_compare_history(struct membership *membership, const struct peer_identity *peer,
                                                        const struct replog *replog);
/* Adds what is known of lives to membership->state. Call this before the state is saved. */
void membership_record_incarnations(struct membership *membership, const struct replog *replog);

void membership_connected(struct membership *membership, const struct peer_identity *peer);
void membership_lost(struct membership *membership, member_id member);
/* Returns the members to connect with before there is a log. If a node that wants to join is connected with none of
   them, the nodes in its settings are added. The known members may be outdated if they are from a node that was removed
   long ago. */
void membership_contacts(const struct membership *membership, struct configuration *out);

/* Founds the cluster, or joins it, once enough is known. Then state->cluster_id isn't 0 any more, and is durable.
   Errors, with `text`, are those of state_file_save_now; and for a new node that no member will add ERR_PEER_UNAUTHENTICATED (it has no
   credential), ERR_JOIN_TOKEN_EXPIRED, ERR_NAME_IN_USE, ERR_SUCCESSOR_EXISTS, ERR_URL_IN_USE and ERR_TOO_MANY_WITNESSES. The
   node retries for a while before it reports these. */
enum error membership_bootstrap_or_join(struct membership *membership, char text[static ERROR_TEXT_BYTES]);

/* These functions log at intervals what keeps this node from taking part. Before there is a replog, that is the members
   that the node hasn't met yet. For a recovering member, that is the members that it hasn't heard from yet, or a leader
   that the others elect without it. */
#define MEMBERSHIP_BOOTSTRAP_REPORT_INTERVAL (5 * TIME_NS_PER_S)
#define MEMBERSHIP_RECOVERING_REPORT_INTERVAL (30 * TIME_NS_PER_S)
/* Longer than an election takes. */
#define MEMBERSHIP_LEADERLESS_LOG_DELAY (10 * TIME_NS_PER_S)
void membership_log_bootstrap_status(struct membership *membership, time_ns now);
void membership_log_recovery_status(struct membership *membership, const struct replog *replog, time_ns now);
/* Logs an error if there has been no leader for MEMBERSHIP_LEADERLESS_LOG_DELAY, and logs when there is one again.
   If this member and its peers reject each other's keys meanwhile, logs how it can rejoin. */
void membership_log_leader_status(struct membership *membership, const struct replog *replog, const struct peers *peers,
                                  time_ns now);

#endif
