/*
 * timeline.h - maps times to revisions and back, as far as the clocks behind the marks (revision_times.h) can be believed.
 * Pure, and not replicated.
 *
 * The reference is the present clock of the member that is asked. The recorded steps tell by how much the clock of each
 * segment differed from it. A segment that didn't differ is trusted. For any other one, nobody can tell which of the two
 * clocks was right, so each of its changes has a range of possible times. A time maps to a revision only if all
 * possibilities give the same one. So a clock that was wrong for a while spoils only that while.
 *
 * Across a restart the step isn't known. The clock before it is believed, unless it showed times that hadn't come yet, or
 * had gone back before and has caught up during the restart. A clock that is wrong and never corrected goes unnoticed.
 */
#ifndef CORACLE_KV_TIMELINE_H
#define CORACLE_KV_TIMELINE_H

#include "kv/revision_times.h"

/* Clocks that differ by less count as the same one. */
#define TIMELINE_TOLERANCE_S 4
/* A difference of up to REVISION_TIMES_SLACK_S is usually drift, or a pause of a virtual machine. It casts doubt only on
   this last part of a segment. */
#define TIMELINE_SMALL_STEP_WINDOW_S 600

/* Marks whose seconds have the same error. */
struct timeline_span {
    size_t first_marker, end_marker;
    int64_t low_s, high_s; /* what may have to be added to their seconds; both 0 if they are trusted */
    int64_t not_before;    /* a second before which none of their changes was made; 0 if only low_s is known */
};

/* Borrows `times`, and is valid until they change. */
struct timeline {
    const struct revision_times *times;
    store_revision compacted, current;
    struct timeline_span spans[2 * REVISION_TIMES_SEGMENTS_MAX]; /* newest first */
    uint32_t span_count;
    bool went_back; /* some span's clock was ahead of the present one */
};

/* The revisions that a time may stand for. They are equal if the time is unambiguous. */
struct revision_range {
    store_revision first, last;
};

/* `now` is the member's clock, and how it relates to the clock of the newest mark. O(segments · log marks). */
void timeline_init(struct timeline *timeline, const struct revision_times *times, struct clock_reading now,
                   store_revision compacted, store_revision current);

/* Returns the second in which the revision was made, or REVISION_TIMES_UNKNOWN if it has no mark that is trusted. */
int64_t timeline_second_of(const struct timeline *timeline, store_revision revision);
/* Returns the first second at which the state is known: 0 if that is so since the store was empty, and
   REVISION_TIMES_UNKNOWN if there is no such second yet. */
int64_t timeline_oldest_second(const struct timeline *timeline);
/* Returns the revisions at this second. Before timeline_oldest_second, an even older revision may be the right one. */
struct revision_range timeline_revisions_at(const struct timeline *timeline, int64_t second);

#endif
