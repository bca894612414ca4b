/*
 * Reads any bytes as a file of two slots, of each kind. An accepted content must be the same after it is saved and read
 * again. The lowest bits of the first byte say whether the checksums of slots 0 and 1 are corrected, so that the input
 * gets past them.
 *
 * Input: 1 byte flags, 1 byte kind. Then for each slot a length of 2 bytes and the beginning of the slot; the rest of
 * it is zero.
 */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "cli/backup/debug.h"
#include "replog/files/raft_state.h"
#include "replog/files/snapshot_format.h"
#include "replog/log/wal_format.h"
#include "replog/peers/address_cache.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_raft_state(const struct raft_state *state, uint64_t generation)
{
    uint8_t slot[SLOT_BYTES];
    struct raft_state again;
    uint64_t again_generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    raft_state_encode(state, generation, slot);
    CHECK(raft_state_decode(bytes_of(slot, sizeof slot), &again, &again_generation, corruption) == ERR_OK);
    CHECK(memcmp(&again, state, sizeof again) == 0 && again_generation == generation);
}

static void check_address_cache(struct bytes file)
{
    struct address_cache cache = {0};
    address_cache_decode(&cache, file);
    for (size_t i = 0; i < ARRAY_COUNT(cache.items); i++)
        CHECK(memchr(cache.items[i].address, 0, sizeof cache.items[i].address) != NULL);

    const struct member_url url = {.host = "a", .port = 1};
    address_cache_put(&cache, &url, "::1", &(struct public_key){{1}});
    CHECK(strcmp(address_cache_find(&cache, &url)->address, "::1") == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint32_t magics[] = {RAFT_STATE_MAGIC, WAL_METADATA_MAGIC, SNAPSHOT_METADATA_MAGIC,
                                      ADDRESS_CACHE_MAGIC};
    uint8_t file[SLOT_COUNT * SLOT_BYTES] = {0};
    struct reader reader = reader_of(bytes_of(data, size));
    uint8_t flags = reader_u8(&reader);
    uint32_t magic = magics[reader_u8(&reader) % ARRAY_COUNT(magics)];
    for (size_t i = 0; i < SLOT_COUNT; i++) {
        uint8_t *slot = file + i * SLOT_BYTES;
        size_t length = reader_u16(&reader) % (SLOT_BYTES + 1);
        if (length > reader_left(&reader)) length = reader_left(&reader);
        struct bytes front = reader_bytes(&reader, length);
        if (front.size > 0) memcpy(slot, front.data, front.size);
        if (flags & 1u << i) {
            put_u32(slot + 4, magic);
            put_u32(slot, crc32c(0, slot + 4, SLOT_BYTES - 4));
        }
    }
    struct bytes bytes = bytes_of(file, flags & 4 ? sizeof file : (size_t)flags * 32);

    struct slot_content content;
    char corruption[SLOT_CORRUPTION_BYTES];
    enum error error = slot_choose(magic, 1, bytes, &content, corruption);
    CHECK(error == ERR_OK || error == ERR_NO_FILE || error == ERR_CORRUPT_FILE || error == ERR_BAD_VERSION);
    CHECK(error == ERR_OK || error == ERR_NO_FILE || corruption[0] != '\0');
    if (error == ERR_OK) CHECK(content.slot_good[0] || content.slot_good[1]);

    uint64_t generation;
    struct raft_state raft_state;
    struct wal_metadata log_metadata;
    struct snapshot_metadata snapshot_metadata;
    if (raft_state_decode(bytes, &raft_state, &generation, corruption) == ERR_OK) {
        check_raft_state(&raft_state, generation);
    }
    wal_metadata_decode(bytes, &log_metadata, &generation, corruption);
    snapshot_metadata_decode(bytes, &snapshot_metadata, &generation, corruption);
    check_address_cache(bytes);

    /* The address cache accepts only one size of payload, so also wrap the input in a slot of that size. */
    uint8_t wrapped[SLOT_BYTES];
    struct bytes payload = bytes_of(file, sizeof((struct address_cache *)NULL)->items);
    slot_encode(ADDRESS_CACHE_MAGIC, ADDRESS_CACHE_VERSION, 1, payload, wrapped);
    check_address_cache(bytes_of(wrapped, sizeof wrapped));

    struct buffer out = {0};
    struct debug_print_options options = {.kind = DEBUG_PRINT_STATE, .json = flags & 8};
    debug_print(&options, bytes, &out);
    buffer_free(&out);
    return 0;
}
