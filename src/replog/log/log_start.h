/*
 * log_start.h - finds the segment with which a scan of the log may begin if a snapshot covers what lies before it.
 *
 * Segments that a snapshot covers are kept for a while, for members that lag (wal_remove_before). A start
 * doesn't need them, and needn't read them. These are the segments before a segment S for which all of this is true:
 *
 *   - The header of S is good, and doesn't say that the log was uncertain: its writer had the whole log.
 *   - The first entry of S is at or below the snapshot's last one, or comes right after it and continues it.
 *   - The first batch of S is good, and is the one that the header describes.
 *
 * The first batch of S replaced everything that the log held from the batch's first entry on. So no entry after the
 * snapshot's last one lies before S, and a scan from S on has the same result as a scan after the segments before S
 * were removed, which wal_scan.h allows here. If the log was uncertain, the segments before S might hold entries that
 * the writer of S didn't know of any more.
 *
 * The header alone isn't enough: it is written for the first batch, and counts for nothing if a crash tore that batch.
 */
#ifndef CORACLE_REPLOG_LOG_LOG_START_H
#define CORACLE_REPLOG_LOG_LOG_START_H

#include "replog/log/log_proof.h"

/* Returns true if the header (WAL_BLOCK_BYTES) lets a scan begin with this segment. wal_first_batch_matches_header then decides.
   `base` is the snapshot's last entry. */
bool wal_header_allows_scan_start(uint64_t log_id, struct wal_file file, struct log_position base, const uint8_t *block,
                                  struct wal_segment_header *out);

/* Returns true if the segment's first batch is good and is the one that the header describes. `data` has the segment's
   bytes from WAL_SEGMENT_HEADER_BYTES on, and must hold the whole batch. */
bool wal_first_batch_matches_header(const struct wal_segment_header *header, const uint8_t *data, size_t size);

#endif
