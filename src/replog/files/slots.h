/*
 * slots.h - a small record in two checked slots. (Used by RaftStatePersistence, MetadataPersistence and
 * SnapshotMetadataPersistence)
 *
 * A file of 16384 bytes, two slots of 8192 each, preallocated:
 *
 *     offset  size  field
 *          0     4  crc32c of bytes 4..8191
 *          4     4  magic, one for each kind of file
 *          8     4  format version
 *         12     4  payload bytes
 *         16     8  generation: increases with each save
 *         24     …  payload, then zeros
 *
 * A save writes slot 0 and syncs, then slot 1 and syncs, with the same bytes, and only then counts. So if the member
 * has said anything that relies on a save, both slots hold that save. One good slot is therefore enough, and no such
 * save is ever lost. If the slots differ, a crash came between the two writes. The newer slot is then taken. Nothing
 * relied on it before the crash, so this is harmless. Before the member says anything that relies on it, its content
 * must be saved again, to both slots.
 */
#ifndef CORACLE_REPLOG_FILES_SLOTS_H
#define CORACLE_REPLOG_FILES_SLOTS_H

#include "base/bytes.h"
#include "base/error.h"

#define SLOT_BYTES 8192u
#define SLOT_COUNT 2u
#define SLOT_HEADER_BYTES 24u
#define SLOT_PAYLOAD_BYTES_MAX (SLOT_BYTES - SLOT_HEADER_BYTES)
#define SLOT_CORRUPTION_BYTES 256

/* Writes SLOT_BYTES to `slot`. The payload must fit. */
void slot_encode(uint32_t magic, uint32_t version, uint64_t generation, struct bytes payload, uint8_t *slot);

struct slot_content {
    uint32_t version;
    uint64_t generation;
    struct bytes payload; /* a view into the file's bytes */
    bool slot_good[SLOT_COUNT];
};

/*
 * Chooses the newest good slot from the file's bytes. Errors: ERR_NO_FILE if the file is empty or all zero (never
 * saved); ERR_CORRUPT_FILE if there is no good slot; ERR_BAD_VERSION if another version wrote it. `damage`
 * (SLOT_CORRUPTION_BYTES) describes for a person the slots that aren't good, with their offsets, also if the other one was
 * chosen. The text is "" if both are good.
 */
enum error slot_choose(uint32_t magic, uint32_t version, struct bytes file, struct slot_content *out, char *corruption);

#endif
