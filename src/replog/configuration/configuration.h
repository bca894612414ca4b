/*
 * configuration.h - the cluster's members, which of them vote, and what counts as a quorum (Raft dissertation, figure
 * 3.1; learners: §4.2.1). Pure.
 *
 * All code that counts votes or acknowledgments uses this module. membership_change.h explains how the configuration
 * changes, including joint consensus.
 *
 * A witness is a member without data: it stores the log and votes, but applies nothing (replog/core/witness.c). All other
 * members are data members. A member never changes from one kind to the other. A cluster has at most one witness, plus
 * one that is replacing it.
 */
#ifndef CORACLE_REPLOG_CONFIGURATION_CONFIGURATION_H
#define CORACLE_REPLOG_CONFIGURATION_CONFIGURATION_H

#include "base/bytes.h"
#include "base/key.h"
#include "base/types.h"
#include "replog/entry/entry.h"

/* An address as in http://HOST:PORT or https://HOST:PORT. */
struct member_url {
    bool https;
    uint16_t port;
    /* If the host contains a slash, it is the path of a Unix socket, and the port is 0. */
    char host[ADDRESS_BYTES_MAX + 1];
};

/* Parses "host:port" or "[v6]:port", optionally prefixed with "http://" or "https://". Returns false for anything else;
   `out` might then be partly filled. */
bool member_url_parse(struct bytes text, struct member_url *out);
/* Parses "unix://PATH", or "unixs://PATH" for TLS. A path without a slash is prefixed with "./". Returns false for
   anything else. */
#define MEMBER_SOCKET_BYTES_MAX 105u /* the size of sun_path, minus "./" and the NUL */
bool member_socket_parse(struct bytes text, struct member_url *out);
/* Appends the URL in the form that the two functions above parse: "http://host:port", "https://host:port",
   "unix://PATH" or "unixs://PATH". */
void member_url_append(const struct member_url *url, struct buffer *out);
/* Returns true if a host name may contain this byte: a letter, a digit, '-', '.' or '_'. */
bool member_url_is_host_byte(uint8_t c);
/* Returns true if the URL has a port and a host name or IP address, or else the printable path of a Unix socket. */
bool member_url_is_valid(const struct member_url *url);

/* Returns true if host and port are equal. */
bool member_url_is_same_address(const struct member_url *a, const struct member_url *b);

/* The maximum length of a member's list of addresses. The addresses are tried in list order. */
#define MEMBER_URLS_MAX 4u
struct member_urls {
    uint32_t count;
    struct member_url items[MEMBER_URLS_MAX];
};
/* Returns a list with one http address. The host has at most ADDRESS_BYTES_MAX bytes. */
struct member_urls member_urls_of(const char *host, uint16_t port);
/* Returns the first address in `b` that is also in `a`, ignoring the scheme, or NULL if there is none. */
const struct member_url *member_urls_find_common(const struct member_urls *a, const struct member_urls *b);
bool member_urls_contain(const struct member_urls *urls, const struct member_url *url);

enum member_role {
    MEMBER_VOTER,
    MEMBER_LEARNER, /* receives the log, but doesn't vote (dissertation §4.2.1) */
    /* A learner that the leader promotes automatically once it has caught up. The API reports it as a voter. */
    MEMBER_JOINING,
};

struct configured_member {
    member_id id;
    char node_id[NODE_ID_BYTES_MAX + 1]; /* "" if the member was added and hasn't started yet */
    enum member_role role;
    bool witness;
    member_id replaces; /* the member that this one is replacing; 0 if none */
    /* The public key that identifies the member; a key recorded here is called *pinned* (admission.h). Until the member
       has started, this field holds the public key of its join token instead. It is all zero if the member was added
       without a join token, or restored from a backup. */
    struct public_key key;
    uint64_t join_token_expiry_s;   /* when the join token expires, in Unix time; 0 if `key` doesn't expire */
    struct member_urls peer_urls;   /* for connections from other members; at least one */
    struct member_urls client_urls; /* advertised to clients; empty if unknown */
};

/* Returns true once a node has started as this member and registered its name. Returns false for a member that an
   operator has only added so far. */
static inline bool configured_member_has_started(const struct configured_member *member)
{
    return member->node_id[0] != 0;
}

/* Sets an initial member's name (at most NODE_ID_BYTES_MAX bytes), and derives its id from the name, because initial
   members need each other's ids before they first connect. A member that joins later gets a random id instead. */
void configured_member_set_name(struct configured_member *member, const char *node_id);

/* The number of removed members that a configuration remembers. They are remembered so that a delayed duplicate of an
   add request can't bring one back. A genuine request never reuses a member ID. */
#define MEMBERS_REMOVED_MAX 16u

/* How a node is admitted if its public key isn't in the configuration yet (admission.h). Once a cluster's policy is
   ADMISSION_CREDENTIALS, it never changes again. */
enum admission_policy {
    /* The configuration was written by release 0.4, or by a restore. Treated as CREDENTIALS until the first leader sets
       a policy. */
    ADMISSION_UNDECIDED,
    ADMISSION_ADDRESSES,
    ADMISSION_CREDENTIALS,
};

/* The credential for which a new member's entry waits. join/join_token.h has its text form, and verifies it. */
struct join_token {
    struct private_key key; /* authenticates the joining node; members store only its public key */
    /* The IDs of the members' public keys at the time when the token was created. The joining node uses them to
       authenticate the cluster. */
    struct key_id members[MEMBERS_MAX];
    uint32_t member_count;
};

struct configuration {
    struct configured_member items[MEMBERS_MAX];
    uint32_t count;
    member_id removed[MEMBERS_REMOVED_MAX]; /* ids of removed members, newest first */
    /* The IDs of the removed members' public keys, used to recognize those members if they connect. Some of these IDs
       might be all zero. */
    struct key_id removed_keys[MEMBERS_REMOVED_MAX];
    uint32_t removed_count;
    /* How often a machine has lost its membership while keeping its files: a member was removed, or its key was
       replaced. Secrets in the replicated state are valid for one value of this count (kv/users.h). */
    uint32_t revocation_count;
    /* Tells this history from others with the same cluster ID and keys; see recovery/fork.h. 0 at first. */
    uint16_t fork_id;
    enum admission_policy policy;
    /* The public key that is derived from the cluster secret; it isn't itself secret. All zero if the cluster has no
       secret. */
    struct public_key secret_key;
    /* For the keys that most recently became a voter's, oldest first. They admit those voters to a member that has
       missed the change (join/admission.h). */
    struct vouchers vouchers;
    raft_index index; /* the index of the log entry that holds this configuration; 0 for the initial configuration */
    /* The cluster's format version: members write, to disk and to each other, only what this release (base/release.h)
       can read. A new cluster starts at the oldest release that any initial member runs. After an upgrade, this field
       is raised once no member is expected to be downgraded (finish_upgrade.c). 0 if releases aren't tracked. */
    uint32_t release;
    /* True if this node is configured to join an existing cluster, and hasn't been added yet. Except for this node's
       own entry, `items` then holds only addresses to contact. The names and IDs of the nodes at those addresses might
       be unknown. */
    bool joins;
    /* True if this member list is only a default: no members were configured, or they came from etcd's
       --initial-cluster flags. If the log has different peer URLs for this node, the log takes precedence. */
    bool assumed;
};

/*
 * Appends the encoded configuration, without `joins` and `assumed`:
 *
 *      u64 index, u32 release
 *      u8 count; for each member:
 *          u64 id, u8 role (| 128: witness), u64 replaces, u8 length + name, peer URLs, client URLs
 *      u8 count | flags; for each removed member: u64 id
 *      with flag 128, for each member: its key (32 bytes), u64 expiry of the join token
 *      with flag 64: u8 policy (never UNDECIDED), the cluster secret's public key, each removed member's key id
 *      with flag 32, unless all are 0: u32 fork ID and revocation count; u8 count; for each voucher:
 *          u16 length + DER
 *
 * A list of URLs is a u8 count, and for each URL: u8 scheme (1: https), u16 length + host, u16 port.
 */
void configuration_append(const struct configuration *members, struct buffer *out);
/* The maximum size of an encoded configuration. */
#define CONFIGURATION_BYTES_MAX                                                                                        \
    (8u + 8u + 4u + VOUCHERS_MAX * (2u + VOUCHER_BYTES_MAX) + KEY_BYTES + (8u + KEY_ID_BYTES) * MEMBERS_REMOVED_MAX +  \
     MEMBERS_MAX * (20u + NODE_ID_BYTES_MAX + 2 * MEMBER_URLS_MAX * (5u + ADDRESS_BYTES_MAX) + KEY_BYTES + 8u))
/* Decodes the output of configuration_append. Returns false if it is invalid. */
bool configuration_read(struct reader *reader, struct configuration *out);

/* Only for codecs. In files and entries, fork_id and revocation_count share a u32: the fork ID has its top 12 bits. */
uint32_t configuration_encode_fork_and_revocations(const struct configuration *members);
void configuration_decode_fork_and_revocations(uint32_t encoded, struct configuration *out);

/*
 * Configurations and change requests are entries of type ENTRY_MEMBERSHIP, with this payload:
 *
 *      offset  size
 *           0    24  the proposal's identity (replog/entry/entry.h)
 *          24     …  a header: MEMBERSHIP_CONFIGURATION, or that of a change request (membership_change.h)
 *           …     …  an encoded configuration
 *
 * membership_entry returns a new entry without an identity, which the caller owns. membership_entry_read returns false
 * if the entry has another type or is invalid.
 */
#define MEMBERSHIP_CONFIGURATION 0u
/* The header of the first configuration of a fork (recovery/fork.h), which may have lost later entries. This byte
   is followed by the time of the recovery: an i64 of nanoseconds since the Unix epoch, which isn't negative. */
#define MEMBERSHIP_RECOVERY 255u
struct entry *membership_entry(struct bytes head, const struct configuration *members);
bool membership_entry_read(const struct entry *entry, uint8_t *head, size_t head_bytes, struct configuration *out);
/* These encode and decode an entry that holds a new configuration. configuration_of_entry sets out->index to the
   entry's index, and returns false for any other kind of entry. */
struct entry *configuration_entry(const struct configuration *members);
bool configuration_of_entry(const struct entry *entry, struct configuration *out);
/* Like configuration_entry, with the header MEMBERSHIP_RECOVERY. */
struct entry *configuration_recovery_entry(const struct configuration *members, time_ns wall_clock);
/* `entry` must be one that configuration_of_entry accepts. If the result is true, *wall_clock is the recovery's time. */
bool configuration_entry_is_recovery(const struct entry *entry, time_ns *wall_clock);

/* These return the member with this id, or the most recently added one with this name, or NULL if there is none. */
const struct configured_member *configuration_find(const struct configuration *members, member_id id);
const struct configured_member *configuration_find_name(const struct configuration *members, const char *node_id);
/* Returns the first member that has this peer address, or NULL if there is none. */
const struct configured_member *configuration_find_address(const struct configuration *members,
                                                           const struct member_url *url);
/* Returns the member that is replacing the member `id`, or NULL if there is none. */
const struct configured_member *configuration_successor(const struct configuration *members, member_id id);
/* Returns the member's index in `items`, or MEMBERS_MAX if it isn't a member. */
uint32_t configuration_slot(const struct configuration *members, member_id id);

/* Removes a member, which must be in the configuration, and counts that as a revocation. */
void configuration_remove(struct configuration *members, member_id id);
bool configuration_has_removed(const struct configuration *members, member_id id);
/* Takes a member off the list of removed ones, if it is there. */
void configuration_forget_removal(struct configuration *members, member_id id);

/* Returns true if the configuration is still exactly as a restore wrote it, with no member's key and no policy. */
bool configuration_is_freshly_restored(const struct configuration *members);
/* Returns true if several members were restored, and their first leader has yet to draw a fork ID. Each restore of one
   backup derives the same cluster ID. Without a fork ID, a machine that has missed a second restore would be taken for
   a member, and its other log would stop the cluster. Until the ID is committed, a member goes with any. */
static inline bool configuration_awaits_fork_id(const struct configuration *members)
{
    return members->count > 1 && members->fork_id == 0 && configuration_is_freshly_restored(members);
}

/* Draws another fork_id, which always differs from the present one. */
void configuration_fork(struct configuration *members, uint64_t random);

/* A set of members: bit N represents items[N]. */
typedef uint32_t member_set;
#define MEMBERS_ALL UINT32_MAX
/* Returns the set that contains only the member `id`. The set is empty if the id is unknown. */
member_set configuration_set_of(const struct configuration *members, member_id id);
/* Returns false if the id is unknown. */
bool configuration_is_voter(const struct configuration *members, member_id id);
/* Returns true for MEMBER_LEARNER, but not for MEMBER_JOINING or an unknown id. */
bool configuration_is_learner(const struct configuration *members, member_id id);
/* Both return false if the id is unknown. Leadership may be transferred only to voters that aren't witnesses. */
bool configuration_is_witness(const struct configuration *members, member_id id);
bool configuration_may_lead(const struct configuration *members, member_id id);
/* Returns the number of voters in the set. */
uint32_t configuration_count_voters(const struct configuration *members, member_set set);
/* Returns true if the set contains a majority of the voters. During joint consensus, it must contain a majority of both
   the old and the new voters (membership_change.h). */
bool configuration_is_quorum(const struct configuration *members, member_set set);
/* Returns true if the member `id` is a quorum by itself. Such a member has no other voter to catch up from. */
bool configuration_is_sole_voter(const struct configuration *members, member_id id);
/* Returns the highest log index that a quorum has reached. reached[N] is the log index that the member items[N] has
   reached. */
raft_index configuration_quorum_index(const struct configuration *members, const raft_index *reached);

/* An initial member and its random bootstrap nonce (join/bootstrap.h). The cluster ID is derived from the list of all
   initial members. The order of the list doesn't matter, and the ID is never 0. */
struct initial_member {
    member_id member;
    uint64_t nonce;
};
uint64_t configuration_cluster_id(const struct initial_member *initial_members, uint32_t count);

#endif
