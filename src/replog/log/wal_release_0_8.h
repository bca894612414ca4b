/*
 * wal_release_0_8.h - reads WAL metadata that release 0.8 wrote (wal_metadata.may_list_spare).
 *
 * That release listed a spare as soon as it was preallocated, and wrote a segment's header together with its first
 * batch. So the newest files in its list may have no header although nothing was lost. The first start of this release
 * takes them off the list. It can't tell them from a segment that was overwritten with zeros, and neither could 0.8.
 *
 * Release 0.8 can read this release's files, so a rollback needs no conversion. It accepts an unlisted spare.
 *
 * When no supported release writes such metadata any more, the scan's rules for segments without a header can go, too.
 */
#ifndef CORACLE_REPLOG_LOG_WAL_RELEASE_0_8_H
#define CORACLE_REPLOG_LOG_WAL_RELEASE_0_8_H

#include "replog/log/wal_survey.h"

/* Returns true if segment `number` must be treated as unlisted. Ask for the last listed segment first, and then for its
   predecessors, until a file is missing or the result is false. */
static inline bool wal_release_0_8_listed_early(const struct wal_metadata *metadata, uint64_t number,
                                                const struct wal_survey *survey)
{
    if (!metadata->may_list_spare || survey->has_header || survey->size_bytes < WAL_SEGMENT_BYTES_MIN) return false;
    if (number == metadata->last_segment) return true;

    /* An earlier file was no spare, but a crash may have torn its first write. */
    return survey->content == WAL_CONTENT_TORN || survey->content == WAL_CONTENT_WRITTEN;
}

#endif
