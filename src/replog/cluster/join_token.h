/*
 * join_token.h - the text form of a join token, which `coracle member add` prints and `--join-token` takes.
 *
 * It is one word, so that it survives shells, YAML and a double click: "cjt1", followed by these in hexadecimal:
 *
 *     32 bytes        the token's private key
 *     16 bytes each   the key ids of 1 to MEMBERS_MAX members
 *      4 bytes        CRC-32C of the above, little-endian. It detects slips, not forgeries.
 *
 * A token is a secret: no message may quote it.
 */
#ifndef CORACLE_REPLOG_CLUSTER_JOIN_TOKEN_H
#define CORACLE_REPLOG_CLUSTER_JOIN_TOKEN_H

#include "replog/cluster/configuration.h"

struct join_token {
    struct private_key key; /* authenticates the joining node; members store only its public key */
    /* The members' keys when the token was created. They authenticate the cluster to the joining node. */
    struct key_id members[MEMBERS_MAX];
    uint32_t member_count;
};

#define JOIN_TOKEN_PREFIX "cjt1"
/* The size of the longest token, with its terminating zero. */
#define JOIN_TOKEN_TEXT_BYTES (sizeof JOIN_TOKEN_PREFIX + 2 * (KEY_BYTES + MEMBERS_MAX * KEY_ID_BYTES + 4u))

/* The token must have at least one member: without one, the joiner couldn't authenticate the cluster. */
void join_token_format(const struct join_token *token, char text[static JOIN_TOKEN_TEXT_BYTES]);
/* Returns false, and leaves `out` undefined, unless `text` is exactly what join_token_format writes. */
bool join_token_parse(struct bytes text, struct join_token *out);

/* Adds a member by its `key_id` in the REST API. Returns false if the id is invalid, or if the token is full. */
bool join_token_add_member(struct join_token *token, struct bytes key_id);

struct join_token_check {
    const struct configured_member *member; /* that the token was issued for; NULL if the token is unknown or used */
    bool has_expired;
};

/* Verifies a join token. `key` is the public key whose possession the peer has proven, or none. It is looked up in the
   latest configuration, then in the committed one. `now_s` is Unix time. The result points into a configuration. */
struct join_token_check join_token_verify(const struct public_key *key, const struct configuration *latest,
                                          const struct configuration *committed, uint64_t now_s);

#endif
