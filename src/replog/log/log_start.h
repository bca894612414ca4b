/*
 * ---- Skipping segments at startup ----
 *
 * Segments that a snapshot covers are retained for lagging peers (wal_remove_before), but recovery doesn't need to read
 * them. It may start at any segment S that meets these conditions:
 *
 * - The header of S is good and isn't marked uncertain, so its writer had the complete log.
 * - The first entry of S is at or below the snapshot's last entry, or directly continues it.
 * - The first batch of S is valid and matches the header. The header alone proves nothing if a crash tore that batch.
 *
 * That batch replaced everything from its first index on, so no entry after the snapshot is stored before S. Starting
 * at S is thus equivalent to having removed the earlier segments, which wal_scan.h allows. If S were marked uncertain,
 * the earlier segments might hold entries that its writer had lost track of.
 */
#ifndef CORACLE_REPLOG_LOG_LOG_START_H
#define CORACLE_REPLOG_LOG_LOG_START_H

#include "replog/log/log_proof.h"

/* Checks the first two conditions, and decodes the header block into *out. `base` is the snapshot's last entry. */
bool wal_header_allows_scan_start(uint64_t log_id, struct wal_file file, struct log_position base, const uint8_t *block,
                                  struct wal_segment_header *out);

/* Checks the third condition. `data` holds the segment from offset WAL_SEGMENT_HEADER_BYTES on, and must include the
   whole batch. */
bool wal_first_batch_matches_header(const struct wal_segment_header *header, const uint8_t *data, size_t size);

#endif
