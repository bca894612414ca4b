/*
 * slots.h - the format of a two-slot file, which stores a small record twice, with checksums. slot_file.h does the I/O.
 *
 * The file has two slots of 8192 bytes each:
 *
 *      offset  size  field
 *           0     4  CRC-32C of bytes 4..8191
 *           4     4  magic, which identifies the kind of file
 *           8     4  format version
 *          12     4  payload bytes
 *          16     8  generation: increases with each save
 *          24     …  payload, then zeros
 *        8191     1  flags, which depend on the kind of file. A reader ignores those that it doesn't know, so a new
 *                    flag needs no new format version.
 *
 * A save writes and syncs one slot, then writes and syncs the same bytes to the other, and is complete only then. Any
 * state that a sent message depends on is therefore in both slots, and losing one slot loses nothing.
 *
 * If two good slots differ, a crash occurred between the two writes, and the newer one is used. That is safe because no
 * message depended on the incomplete save. It must be saved again, to both slots, before a message depends on it.
 */
#ifndef CORACLE_REPLOG_FILES_SLOTS_H
#define CORACLE_REPLOG_FILES_SLOTS_H

#include "base/bytes.h"
#include "base/error.h"

#define SLOT_BYTES 8192u
#define SLOT_COUNT 2u
#define SLOT_HEADER_BYTES 24u
#define SLOT_PAYLOAD_BYTES_MAX (SLOT_BYTES - SLOT_HEADER_BYTES - 1)
#define SLOT_CORRUPTION_BYTES 256

/* Encodes a slot into the SLOT_BYTES at `slot`. The payload must not exceed SLOT_PAYLOAD_BYTES_MAX. */
void slot_encode(uint32_t magic, uint32_t version, uint64_t generation, struct bytes payload, uint8_t *slot);
/* Sets the flags of an encoded slot. */
void slot_set_flags(uint8_t *slot, uint8_t flags);

struct slot_content {
    uint32_t version;
    uint64_t generation;
    uint8_t flags;
    struct bytes payload; /* a view into the file's bytes */
    bool slot_good[SLOT_COUNT];
};

/*
 * Verifies both slots and chooses the newest good one. Errors: ERR_NO_FILE if the file is empty or all zero;
 * ERR_CORRUPT_FILE if no slot is good; ERR_BAD_VERSION for another format version. `corruption` (SLOT_CORRUPTION_BYTES)
 * receives a description of each bad slot, even on success, and is empty if both are good.
 */
enum error slot_choose(uint32_t magic, uint32_t version, struct bytes file, struct slot_content *out, char *corruption);

#endif
