/*
 * address_cache.h - the IP address at which each peer's host name last worked, for use while DNS fails (RFC 8767).
 *
 * Every dial still looks the name up. If that fails or hangs, peers.c dials the cached address, and accepts only the key
 * that was found there before, because the address may have passed to another machine.
 *
 * A node may restart during an outage, so the cache is saved beside the raft state, as `state.addresses`. That is a
 * two-slot file (files/slots.h) with magic "CADR" and version 1, whose payload is `items`. Nothing waits for this file,
 * and no error in it stops the node. A copy of it matches no name, so that it doesn't lead a clone to the originals.
 */
#ifndef CORACLE_REPLOG_PEERS_ADDRESS_CACHE_H
#define CORACLE_REPLOG_PEERS_ADDRESS_CACHE_H

#include "replog/configuration/member_config.h"
#include "replog/files/slot_file.h"

#define ADDRESS_CACHE_MAGIC 0x52444143u /* "CADR" */
#define ADDRESS_CACHE_VERSION 1u

struct cached_address {
    uint8_t name[8]; /* a hash of the host name, the port, and the identity of the raft state file */
    struct public_key key;
    char address[NET_IP_TEXT_BYTES];
};

/* Zero-initialize. Without address_cache_load, it is kept only in memory. */
struct address_cache {
    struct cached_address items[MEMBERS_MAX * MEMBER_URLS_MAX]; /* the most recently used one comes first */
    uint64_t file_identity;
    bool has_changed, is_saving;
    struct slot_file file;
    struct slot_save save;
    struct disk_job job;
    enum error save_error;
};

/* Accepts any bytes. Leaves the cache unchanged if they are malformed. */
void address_cache_decode(struct address_cache *cache, struct bytes file);
/* Blocks. A file that is missing or corrupt leaves the cache empty. */
void address_cache_load(struct address_cache *cache, struct disk *disk, const char *raft_state_file);
/* The disk queue must be idle. */
void address_cache_free(struct address_cache *cache);
/* Returns NULL if the URL has no address. The result is valid until the next address_cache_put. */
const struct cached_address *address_cache_find(const struct address_cache *cache, const struct member_url *url);
void address_cache_put(struct address_cache *cache, const struct member_url *url, const char *address,
                       const struct public_key *key);
/* Starts a save if one is needed. After a failure, the next address_cache_put makes it try again. */
void address_cache_save(struct address_cache *cache, struct disk_queue *queue);

#endif
