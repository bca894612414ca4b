/*
 * configuration.h - the members of the cluster, which of them vote, and what a quorum is (dissertation, figure 3.1;
 * learners: §4.2.1).
 *
 * All code that counts members uses this module. Pure.
 *
 * ---- Witnesses ----
 *
 * A witness is a member without data: it has the log and a vote, and applies nothing (replog/witness.c). All others are
 * data members. A member is one or the other for life. A cluster has at most one witness, beside one that replaces it.
 *
 * ---- Replacing a member ----
 *
 * A new member takes over the vote of the one that it replaces in one step of the log. From this entry on, until
 * another entry removes the old member, the configuration stands for two: one with the old member, and one with the new
 * member in its place. A quorum needs more than half of the voters in each of the two (joint consensus, §4.3). So the
 * old and the new member never count together. If the old one is dead, the others can do without it all the time: of
 * three members, the two that live are more than half of both.
 *
 * This is safe for clusters of any size. Two majorities of one configuration always have a member in
 * common. The configuration before the step is the first of the two, and the one after the removal is the second. So
 * a quorum of each configuration has a member in common with each quorum of the next one. Any other change in between
 * adds or removes one voter in both.
 */
#ifndef CORACLE_REPLOG_CLUSTER_CONFIGURATION_H
#define CORACLE_REPLOG_CLUSTER_CONFIGURATION_H

#include "base/bytes.h"
#include "base/key.h"
#include "base/types.h"
#include "replog/log/entry.h"

/* An address as in http://HOST:PORT or https://HOST:PORT. */
struct member_url {
    bool https; /* with TLS */
    uint16_t port;
    /* If the host contains a slash, it is the path of a Unix socket, and the port is 0. */
    char host[ADDRESS_BYTES_MAX + 1];
};

/* Reads "host:port" or "[v6]:port", with or without "http://" or "https://" before it. Returns false for anything else;
   then `out` may be partly filled. */
bool member_url_parse(struct bytes text, struct member_url *out);
/* Reads "unix://PATH", or "unixs://PATH" for TLS, for members on one machine. A path without a slash gets "./" before
   it. Returns false for anything else. */
#define MEMBER_SOCKET_BYTES_MAX 105u /* the size of a socket address in the system, without "./" and a zero byte */
bool member_socket_parse(struct bytes text, struct member_url *out);
/* Appends "http://host:port", "https://host:port", "unix://PATH" or "unixs://PATH", in the form that the two functions
   above read. */
void member_url_append(const struct member_url *url, struct buffer *out);
/* Returns true if a host name may contain this byte: a letter, a digit, '-', '.' or '_'. */
bool member_url_is_host_byte(uint8_t c);
/* Returns true if the URL has a port and a host name or IP address, or else the printable path of a Unix socket. */
bool member_url_is_valid(const struct member_url *url);

/* Several addresses of one member, in the order in which they are tried. */
#define MEMBER_URLS_MAX 4u
struct member_urls {
    uint32_t count;
    struct member_url items[MEMBER_URLS_MAX];
};
/* Returns a list with one http address. The host has at most ADDRESS_BYTES_MAX bytes. */
struct member_urls member_urls_of(const char *host, uint16_t port);
/* Returns the first address of `b` that is also in `a`, whatever the scheme, or NULL if there is none. */
const struct member_url *member_urls_find_common(const struct member_urls *a, const struct member_urls *b);

enum member_role {
    MEMBER_VOTER,
    MEMBER_LEARNER, /* has the log, but no vote (dissertation §4.2.1) */
    /* A learner that the leader makes a voter once it has caught up. Clients are told that it votes. */
    MEMBER_JOINING,
};

struct configured_member {
    member_id id;
    char node_id[NODE_ID_BYTES_MAX + 1]; /* "" if the member was added and hasn't started yet */
    enum member_role role;
    bool witness;
    member_id replaces; /* the member whose vote this one takes over; 0 if there is none */
    /* The member's pinned key, which is its identity (admission.h). Or the public half of a join token, with which a
       node may become this member until `token_ends`. None if the member was added without a token, or restored from a
       backup, and hasn't started yet. */
    struct public_key key;
    uint64_t join_token_expiry_s;   /* in seconds since 1970; 0 if the key isn't a token's */
    struct member_urls peer_urls;   /* where the other members find it; at least one */
    struct member_urls client_urls; /* where clients find it, for display; empty if unknown */
};

/* Returns false for a member that an operator has added, until a node has started as that member and registered its name. */
static inline bool configured_member_has_started(const struct configured_member *member)
{
    return member->node_id[0] != 0;
}

/* Gives a founder its name, which has at most NODE_ID_BYTES_MAX bytes, and an id that is derived from the name.
   Founders need each other's ids before they have met. A member that joins later gets a random id, whatever its name
   is. */
void configured_member_set_name(struct configured_member *member, const char *node_id);

/* The number of removed members that are remembered. Their ids are never used again: a request to add one of them must
   be an old request that was delayed. */
#define MEMBERS_REMOVED_MAX 16u

/* How a node whose key isn't pinned gets in (admission.h). A cluster's policy only changes toward CREDENTIALS. */
enum admission_policy {
    /* Written by release 0.4, or by a restore. Treated as CREDENTIALS until the first leader decides. */
    ADMISSION_UNDECIDED,
    ADMISSION_ADDRESSES,
    ADMISSION_CREDENTIALS,
};

struct configuration {
    struct configured_member items[MEMBERS_MAX];
    uint32_t count;
    member_id removed[MEMBERS_REMOVED_MAX];          /* ids of removed members, the newest first */
    struct key_id removed_keys[MEMBERS_REMOVED_MAX]; /* their keys, so that a removed member can be told; may be none */
    uint32_t removed_count;
    enum admission_policy policy;
    struct public_key secret_key; /* the public half of the cluster secret; none if the cluster has no secret */
    raft_index index;             /* of the log entry that made this configuration; 0 for the founders */
    /* Members write only what this release (base/release.h) can read, to their disks and to each other. A new cluster
       begins with the oldest release among its founders. After an upgrade, the release is raised once no member will go
       back to the previous one (finish_upgrade.c). 0 if releases aren't counted. */
    uint32_t release;
    /* The cluster exists already, and this node isn't added yet. The other members are only addresses to try, and their
       names and ids may be unknown. */
    bool joins;
    /* If the log has other peer URLs for this node, the log is right: no members were configured, or only by etcd's
       flags for a new cluster. */
    bool assumed;
};

/*
 * Appends the encoded configuration, without `joins` and `assumed`:
 *
 *     u64 index, u32 release
 *     u8 count, and for each member: u64 id, u8 role (+ 128: witness), u64 replaces, u8 length + name, peer URLs, client URLs
 *     u8 count, and for each removed member: u64 id
 *     if 128 was added to that count, for each member: its key (32 bytes), u64 end of the token
 *     if 64 was added to that count: u8 policy (never UNDECIDED), the secret's key, and each removed member's key id
 *
 * A list of URLs is a u8 count, and for each URL: u8 scheme (1: https), u16 length + host, u16 port.
 */
void configuration_append(const struct configuration *members, struct buffer *out);
/* The limit of what configuration_append writes. */
#define CONFIGURATION_BYTES_MAX                                                                                        \
    (8u + 4u + 3u + KEY_BYTES + (8u + KEY_ID_BYTES) * MEMBERS_REMOVED_MAX +                                            \
     MEMBERS_MAX * (20u + NODE_ID_BYTES_MAX + 2 * MEMBER_URLS_MAX * (5u + ADDRESS_BYTES_MAX) + KEY_BYTES + 8u))
/* Reads what configuration_append wrote. Returns false if it isn't valid. */
bool configuration_read(struct reader *reader, struct configuration *out);

/*
 * Changes of the members are entries of type ENTRY_MEMBERSHIP. Their payload:
 *
 *      0  24  the request's identity (replog/log/entry.h)
 *      24   …  the head: MEMBERSHIP_CONFIGURATION, or that of a request (membership_change.h)
 *          …  a configuration
 *
 * These functions write an entry without identity, and read one. membership_entry_read returns false if the entry is of
 * another type, or if it isn't valid.
 */
#define MEMBERSHIP_CONFIGURATION 0u
struct entry *membership_entry(struct bytes head, const struct configuration *members);
bool membership_entry_read(const struct entry *entry, uint8_t *head, size_t head_bytes, struct configuration *out);
/* These write and read the configuration that is in effect from this entry on. If there is none in the entry,
   configuration_of_entry returns false. Otherwise out->index is the entry's index. */
struct entry *configuration_entry(const struct configuration *members);
bool configuration_of_entry(const struct entry *entry, struct configuration *out);

/* These return the member with this id, or the newest one with this name, or NULL if there is none. */
const struct configured_member *configuration_find(const struct configuration *members, member_id id);
const struct configured_member *configuration_find_name(const struct configuration *members, const char *node_id);
/* Returns the new member that replaces this one, or NULL if there is none. */
const struct configured_member *configuration_successor(const struct configuration *members, member_id id);
/* Returns the member's position in `items`, or MEMBERS_MAX if it isn't there. */
uint32_t configuration_slot(const struct configuration *members, member_id id);

/* Removes a member, which must be in the configuration. */
void configuration_remove(struct configuration *members, member_id id);
bool configuration_has_removed(const struct configuration *members, member_id id);

/* A set of members: bit N stands for items[N]. */
typedef uint32_t member_set;
#define MEMBERS_ALL UINT32_MAX
/* Returns the set that contains only this member, or an empty set if the id isn't a member's. */
member_set configuration_set_of(const struct configuration *members, member_id id);
/* Returns false if the id isn't a member's. */
bool configuration_is_voter(const struct configuration *members, member_id id);
/* Returns true if clients are told that the member is a learner. Returns false if the id isn't a member's. */
bool configuration_is_learner(const struct configuration *members, member_id id);
/* Both return false if the id isn't a member's. Leadership may be handed to voters that have the data. */
bool configuration_is_witness(const struct configuration *members, member_id id);
bool configuration_may_lead(const struct configuration *members, member_id id);
/* Returns the number of voters in the set. */
uint32_t configuration_count_voters(const struct configuration *members, member_set set);
/* Returns true if more than half of the voters are in the set. See 'Replacing a member' for the other case. */
bool configuration_is_quorum(const struct configuration *members, member_set set);
/* Returns true if this member is the only voter, so that nobody else has the entries that it may lack. */
bool configuration_is_sole_voter(const struct configuration *members, member_id id);
/* Returns the highest index that a quorum has reached. reached[N] is the index of items[N]. */
raft_index configuration_quorum_index(const struct configuration *members, const raft_index *reached);

#endif
