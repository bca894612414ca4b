/*
 * peer_identity.h - the result of the handshake (handshake.h): a peer's identity, and the state of its connection.
 */
#ifndef CORACLE_REPLOG_PEERS_PEER_IDENTITY_H
#define CORACLE_REPLOG_PEERS_PEER_IDENTITY_H

#include "base/timer.h"
#include "replog/peers/handshake_codec.h"
#include "replog/peers/peer_evidence.h"

/* Ordered by progress, so states can be compared. */
enum handshake_state {
    HANDSHAKE_CLOSED,
    HANDSHAKE_CLOSING, /* the peer was rejected, and gets some time to read the reason */
    HANDSHAKE_CONNECTING,
    HANDSHAKE_AUTHENTICATING,
    HANDSHAKE_AWAITING_HELLO,
    HANDSHAKE_LOCATING, /* waiting until each side has found the other at its address */
    HANDSHAKE_WAITING,  /* the peer isn't a member yet, or this node hasn't learned or verified the member list yet */
    HANDSHAKE_BOOTSTRAPPING, /* both belong to the same cluster, but at least one has no log yet */
    HANDSHAKE_COMPARING,     /* waiting until each side has saved the other's incarnation number to disk */
    HANDSHAKE_ESTABLISHED,
};

/* An authenticated peer: a member, or a joining node with a credential. */
struct peer_identity {
    struct admission_decision admitted; /* the credential that admitted the peer, and as which member */
    struct public_key key;              /* the peer's public key */
    struct peer_hello hello;            /* the last Hello received; all zero before the first */
    bool has_last_seen;                 /* a LastSeen was received after that Hello */
    struct peer_last_seen last_seen;
    struct peer_log log;                 /* from the last Status */
    const struct configuration *members; /* the last configuration that the peer sent; may be NULL */
    /* The keys and credentials that the handshake has verified. Startup verification rechecks them against the
       configurations that other peers report. */
    const struct admission_evidence *evidence;
    struct member_url found_at; /* where this node has dialed the peer and found it; all zero if it hasn't */
    bool is_located;            /* both sides have accepted each other's address */
};

/* The result of the last lookup of a peer's host name. */
enum name_state {
    NAME_RESOLVES,
    NAME_DELETED,    /* DNS no longer has a record, as after a pod has stopped; its last address is dialed instead */
    NAME_UNRESOLVED, /* the resolver fails or hangs, or the name has never worked */
};

/* What was at an address when this node last dialed it. */
struct dial_record {
    struct member_url url; /* all zero if the record is unused */
    struct public_key key; /* all zero if nobody has responded yet */
    uint64_t incarnation;  /* 0 if no Hello followed */
    time_ns found_at, dialed_at;
    enum name_state name;
    struct timer backoff; /* no dial-back while it runs */
};
struct dial_records {
    struct dial_record items[4 * MEMBERS_MAX];
};

/* Returns an unused record if the address has none. */
static inline const struct dial_record *dial_records_find(const struct dial_records *dialed,
                                                          const struct member_url *url)
{
    static const struct dial_record unused;
    for (size_t i = 0; i < ARRAY_COUNT(dialed->items); i++) {
        if (member_url_is_same_address(&dialed->items[i].url, url)) return &dialed->items[i];
    }
    return &unused;
}

/* Returns true if the dial has found this very process at the record's address. */
static inline bool dial_record_shows(const struct dial_record *record, const struct peer_identity *peer)
{
    return public_key_equal(&record->key, &peer->key) && record->incarnation == peer->hello.incarnation;
}

/* Where a peer may be found (join/address_rule.h). */
struct expected_addresses {
    uint32_t count;
    struct member_url items[2 * MEMBER_URLS_MAX + 1];
};

/* The last time that a process with a member's key was kept out, because it wasn't at the member's address. */
struct copy_sighting {
    time_ns seen_at; /* 0 if never, or if that process has been found at the address since */
    uint64_t incarnation;
    char host[ADDRESS_BYTES_MAX + 1];
};

static inline struct admission_claim peer_claim_of(const struct peer_hello *hello)
{
    return (struct admission_claim){
        .member = hello->member, .node_id = hello->node_id, .is_in_cluster = hello->cluster_state == PEER_IN_CLUSTER};
}

/* Returns true if the peer's key identifies it, so that its name and address are only labels. */
static inline bool peer_is_known_member(const struct peer_identity *peer)
{
    return peer->admitted.credential == ADMITTED_BY_KEY || peer->admitted.credential == ADMITTED_BY_VOUCHER;
}

/* The maximum number of non-members: authenticated nodes that aren't in the configuration. */
#define PEERS_NON_MEMBERS_MAX 8u

/* The result of the last attempt to connect to a member's address. */
enum dial_result {
    DIAL_NOT_FINISHED,
    DIAL_FOUND_NOTHING,
    /* A node with an unknown key, which suggests that the member was replaced. Either this node has rejected it, or
       it is connected, and has its own item in the survey. */
    DIAL_FOUND_OTHER,
    /* Another member; or a node that this node has admitted, but whose handshake is still in progress or has failed.
       A real member may be behind that address. */
    DIAL_FOUND_PEER,
};

/* The connection state of all members, and of connected nodes that aren't members. It is valid until the next event on
   any connection. */
struct peer_survey {
    struct surveyed_peer {
        member_id id;
        const struct peer_identity *identity; /* NULL unless a connection is at HANDSHAKE_WAITING or beyond */
        enum dial_result last_dial;
        enum name_state name;
        bool is_kept_out_by_dns; /* it runs, but one side can't dial the other back */
    } items[MEMBERS_MAX + PEERS_NON_MEMBERS_MAX];
    uint32_t count;
};

/* Returns NULL unless the survey has an identified connection to this peer. */
static inline const struct peer_identity *peer_survey_find(const struct peer_survey *survey, member_id id)
{
    for (uint32_t i = 0; i < survey->count; i++) {
        if (survey->items[i].id == id) return survey->items[i].identity;
    }
    return NULL;
}

#endif
