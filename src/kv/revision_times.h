/*
 * revision_times.h - in which second each revision was made, by the leader's clock. Replicated state.
 *
 * Before the first change of a second, the leader puts this second into the log (COMMAND_CLOCK; log_clock.c). Each member
 * then notes a mark: the second, and the revision that is the newest one so far. The revisions after it, up to that of the
 * next mark, were made in this second. The state "at" a second has all changes that were made before this second began.
 *
 * Clocks get set, and leaders change. So marks are grouped in segments. The marks of a segment come from one continuous
 * clock, and their seconds grow. Each segment records how its clock relates to that of the previous one. This state only
 * says what the clocks showed; revision_times.h decides which of them to believe.
 *
 * Release 0.4 knows no segments. Until its upgrade is finished, a cluster ignores a second that isn't after the last mark,
 * unless it is far behind and the history is compacted beyond that mark: then all marks are dropped.
 *
 * Times are only shown, and used to find a revision. Nothing is compacted by them (retention.h), so a wrong clock loses no
 * data. Marks go with the history that they describe.
 *
 * The payload of KV_CHUNK_TIMES is a sequence of records, each two i64. A mark is: seconds since 1970, revision. The first
 * mark of a segment may be preceded by: the negated enum clock_change, step in seconds.
 */
#ifndef CORACLE_KV_REVISION_TIMES_H
#define CORACLE_KV_REVISION_TIMES_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"

#define REVISION_TIMES_MARKER_BYTES 16u
/* Six days with a change in each second. Beyond that, the oldest eighth is dropped. */
#define REVISION_TIMES_MARKERS_MAX (512u * 1024)
/* Beyond that, the oldest segment is dropped with its marks. */
#define REVISION_TIMES_SEGMENTS_MAX 128u
/* By how much a time that somebody asks for may be ahead of the clock. */
#define REVISION_TIMES_SLACK_S 60
#define REVISION_TIMES_UNKNOWN INT64_MAX

/* How a reading of a clock relates to the previous one. The numbers are part of the snapshot format. */
enum clock_change {
    CLOCK_CONTINUES = 0,
    CLOCK_STEPPED = 1,   /* it differs by a known step: the clock was set, or the new leader's clock is another one */
    CLOCK_RESTARTED = 2, /* nobody measured the time in between, as after a restart of all members */
};

struct clock_reading {
    int64_t second; /* since 1970, from 1 to CALENDAR_SECONDS_MAX */
    enum clock_change change;
    int64_t step_s; /* for CLOCK_STEPPED: above 0 if it went forward; within ±CALENDAR_SECONDS_MAX */
};

struct time_segment {
    size_t first_marker;
    enum clock_change change; /* CLOCK_CONTINUES only in the first segment */
    /* For CLOCK_RESTARTED, the distance from the previous mark. That is the step plus the time that really passed. */
    int64_t step_s;
};

/* All zero means that there are no marks. Each segment has at least one mark. */
struct revision_times {
    struct buffer markers; /* as in the chunk */
    struct time_segment segments[REVISION_TIMES_SEGMENTS_MAX];
    uint32_t segment_count;
};

/* Returns true if this second would get a mark with CLOCK_CONTINUES. Here and below, `compacted` and `current` are the
   store's revisions. */
bool revision_times_accept(const struct revision_times *times, int64_t second, store_revision compacted);
/* Notes that the revisions after `current` are made at this reading. A change of the clock is always accepted. */
void revision_times_record(struct revision_times *times, struct clock_reading reading, store_revision compacted,
                           store_revision current);
/* Drops the marks that only describe revisions below `compacted`. */
void revision_times_compact(struct revision_times *times, store_revision compacted);
/* Drops the marks of revisions above `current`. Only a snapshot that has lost keys can have such marks. Also drops a
   last segment whose marks were never decoded. */
void revision_times_truncate(struct revision_times *times, store_revision current);

/* Appends the records, which may be split into chunks between any two. */
void revision_times_encode(const struct revision_times *times, struct buffer *out);
/* Appends the records of a chunk. Returns ERR_CORRUPT_FILE if they aren't in order, or too many. */
enum error revision_times_decode(struct revision_times *times, struct bytes payload);

size_t revision_times_count(const struct revision_times *times);
int64_t revision_times_second(const struct revision_times *times, size_t marker);
store_revision revision_times_revision(const struct revision_times *times, size_t marker);
/* Returns the second of the newest mark, or 0. */
int64_t revision_times_last_second(const struct revision_times *times);
/* Returns the index after the segment's last mark. */
size_t revision_times_segment_end(const struct revision_times *times, uint32_t segment);
/* Returns the number of marks whose revision is below this one. O(log n), as is the next function. */
size_t revision_times_count_below(const struct revision_times *times, store_revision revision);
/* Returns the first mark in [first, end) that isn't before the second, or `end`. These marks must be of one segment. */
size_t revision_times_find_second(const struct revision_times *times, size_t first, size_t end, int64_t second);

/* ---- the timeline ---- */

/*
 * revision_times.h - maps times to revisions and back, as far as the clocks behind the marks (revision_times.h) can be believed.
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
