#include "kv/revision_times.h"

#include <sys/param.h>

#include "base/calendar.h"

/* The byte offsets of the two fields of a marker, which is a (second, revision) pair. */
enum marker_field { MARKER_SECOND = 0, MARKER_REVISION = 8 };

/* ---- reading ---- */

static int64_t marker_get(const struct revision_times *times, size_t marker, enum marker_field field)
{
    return (int64_t)get_u64(times->markers.data + marker * REVISION_TIMES_MARKER_BYTES + field);
}

static size_t marker_lower_bound(const struct revision_times *times, size_t low, size_t high, enum marker_field field,
                                 int64_t value)
{
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (marker_get(times, middle, field) < value) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static size_t revision_times_count(const struct revision_times *times)
{
    return times->markers.size / REVISION_TIMES_MARKER_BYTES;
}

static int64_t revision_times_second(const struct revision_times *times, size_t marker)
{
    return marker_get(times, marker, MARKER_SECOND);
}

int64_t revision_times_last_second(const struct revision_times *times)
{
    size_t count = revision_times_count(times);
    return count > 0 ? marker_get(times, count - 1, MARKER_SECOND) : 0;
}

/* Returns the index after the segment's last marker. */
static size_t revision_times_segment_end(const struct revision_times *times, uint32_t segment)
{
    return segment + 1 < times->segment_count ? times->segments[segment + 1].first_marker : revision_times_count(times);
}

/* Returns the number of (second, revision) markers whose revision is below `revision`. O(log n). */
static size_t revision_times_count_below(const struct revision_times *times, store_revision revision)
{
    return marker_lower_bound(times, 0, revision_times_count(times), MARKER_REVISION, revision);
}

/* Returns the index of the first marker in [first, end) whose timestamp is at least `second`, or `end` if there is
   none. The range must be within one segment. O(log n). */
static size_t revision_times_find_second(const struct revision_times *times, size_t first, size_t end, int64_t second)
{
    return marker_lower_bound(times, first, end, MARKER_SECOND, second);
}

/* ---- changing ---- */

static void times_append_record(struct buffer *out, int64_t first, int64_t second)
{
    buffer_append_u64(out, (uint64_t)first);
    buffer_append_u64(out, (uint64_t)second);
}

static void times_begin_segment(struct revision_times *times, enum clock_change change, int64_t step_s)
{
    times->segments[times->segment_count++] = (struct time_segment){revision_times_count(times), change, step_s};
}

static void times_drop_oldest(struct revision_times *times, size_t count)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < times->segment_count; i++) {
        if (revision_times_segment_end(times, i) <= count) continue;
        struct time_segment segment = times->segments[i];
        segment.first_marker = segment.first_marker > count ? segment.first_marker - count : 0;
        times->segments[kept++] = segment;
    }
    times->segment_count = kept;
    buffer_consume(&times->markers, count * REVISION_TIMES_MARKER_BYTES);
}

bool revision_times_accept(const struct revision_times *times, int64_t second, store_revision compacted)
{
    int64_t last = revision_times_last_second(times);
    if (second > last) return true;
    bool is_far_behind = second > 0 && second + REVISION_TIMES_SLACK_S < last;
    return is_far_behind && marker_get(times, revision_times_count(times) - 1, MARKER_REVISION) < compacted;
}

void revision_times_record(struct revision_times *times, struct clock_reading reading, store_revision compacted,
                           store_revision current)
{
    int64_t distance_s = reading.second - revision_times_last_second(times);
    if (reading.change == CLOCK_CONTINUES) {
        if (!revision_times_accept(times, reading.second, compacted)) return;
        if (distance_s < 0) times_drop_oldest(times, revision_times_count(times));
    }

    if (times->segment_count == 0) {
        times_begin_segment(times, CLOCK_CONTINUES, 0);
    } else if (reading.change != CLOCK_CONTINUES) {
        if (times->segment_count == REVISION_TIMES_SEGMENTS_MAX)
            times_drop_oldest(times, times->segments[1].first_marker);
        times_begin_segment(times, reading.change, reading.change == CLOCK_STEPPED ? reading.step_s : distance_s);
    }

    /* If the revision hasn't changed since the last marker, that marker dates no revision, so replace it with the new
       one. The first marker of a segment is always kept. */
    size_t count = revision_times_count(times);
    if (count > times->segments[times->segment_count - 1].first_marker + 1 &&
        marker_get(times, count - 1, MARKER_REVISION) == current) {
        buffer_truncate(&times->markers, times->markers.size - REVISION_TIMES_MARKER_BYTES);
    }
    times_append_record(&times->markers, reading.second, current);
    if (revision_times_count(times) > REVISION_TIMES_MARKERS_MAX)
        times_drop_oldest(times, REVISION_TIMES_MARKERS_MAX / 8);
}

void revision_times_compact(struct revision_times *times, store_revision compacted)
{
    size_t below = revision_times_count_below(times, compacted);
    /* A marker holds the timestamp of the revisions after its own. Keep the newest marker below `compacted`, because it
       dates the revision `compacted`, which is still readable. */
    if (below > 1) times_drop_oldest(times, below - 1);
}

void revision_times_truncate(struct revision_times *times, store_revision current)
{
    size_t count = current < INT64_MAX ? revision_times_count_below(times, current + 1) : revision_times_count(times);
    buffer_truncate(&times->markers, count * REVISION_TIMES_MARKER_BYTES);
    while (times->segment_count > 0 && times->segments[times->segment_count - 1].first_marker >= count) {
        times->segment_count--;
    }
}

/* ---- snapshots ---- */

void revision_times_encode(const struct revision_times *times, struct buffer *out)
{
    for (uint32_t i = 0; i < times->segment_count; i++) {
        const struct time_segment *segment = &times->segments[i];
        if (segment->change != CLOCK_CONTINUES) times_append_record(out, -(int64_t)segment->change, segment->step_s);
        buffer_append(out, times->markers.data + segment->first_marker * REVISION_TIMES_MARKER_BYTES,
                      (revision_times_segment_end(times, i) - segment->first_marker) * REVISION_TIMES_MARKER_BYTES);
    }
}

static bool times_awaits_first_marker(const struct revision_times *times)
{
    return times->segment_count > 0 &&
           times->segments[times->segment_count - 1].first_marker == revision_times_count(times);
}

static bool times_decode_segment(struct revision_times *times, enum clock_change change, int64_t step_s)
{
    if (times_awaits_first_marker(times) || times->segment_count == REVISION_TIMES_SEGMENTS_MAX) return false;
    if (step_s < -CALENDAR_SECONDS_MAX || step_s > CALENDAR_SECONDS_MAX) return false;
    times_begin_segment(times, change, step_s);
    return true;
}

static bool times_decode_marker(struct revision_times *times, int64_t second, store_revision revision)
{
    size_t count = revision_times_count(times);
    int64_t previous_second = times_awaits_first_marker(times) ? 0 : revision_times_last_second(times);
    if (second <= previous_second || second > CALENDAR_SECONDS_MAX || count == REVISION_TIMES_MARKERS_MAX) return false;
    if (revision < (count > 0 ? marker_get(times, count - 1, MARKER_REVISION) : 1)) return false;
    if (times->segment_count == 0) times_begin_segment(times, CLOCK_CONTINUES, 0);
    times_append_record(&times->markers, second, revision);
    return true;
}

enum error revision_times_decode(struct revision_times *times, struct bytes payload)
{
    struct reader reader = reader_of(payload);
    while (reader_left(&reader) > 0) {
        int64_t first = (int64_t)reader_u64(&reader);
        int64_t second = (int64_t)reader_u64(&reader);
        if (reader.failed) return ERR_CORRUPT_FILE;
        bool is_segment = first == -(int64_t)CLOCK_STEPPED || first == -(int64_t)CLOCK_RESTARTED;
        bool valid = is_segment ? times_decode_segment(times, (enum clock_change)(-first), second)
                                : times_decode_marker(times, first, second);
        if (!valid) return ERR_CORRUPT_FILE;
    }
    return ERR_OK;
}

/* ---- the timeline: estimating clock errors ---- */

/* How far the leader's clock was behind the reference clock (this member's current wall clock) during one segment of
   the timestamps. Negative if it was ahead. */
struct clock_error {
    int64_t likely_s;
    int64_t low_s, high_s; /* bounds on the error; across a cluster restart, only one bound is known */
};

static bool clock_is_within(int64_t difference_s, int64_t limit_s)
{
    return difference_s > -limit_s && difference_s < limit_s;
}

/* Computes, for each segment of timestamps, how far the leader's clock had been set back in total when the segment
   began. Forward steps are subtracted from that total. */
static void timeline_find_deficits(const struct revision_times *times,
                                   int64_t deficits_s[static REVISION_TIMES_SEGMENTS_MAX])
{
    int64_t deficit_s = 0;
    for (uint32_t i = 0; i < times->segment_count; i++) {
        const struct time_segment *segment = &times->segments[i];
        if (segment->change == CLOCK_RESTARTED) {
            deficit_s = MAX(MAX(deficit_s, 0) - segment->step_s, 0);
        } else {
            deficit_s -= segment->step_s;
        }
        deficits_s[i] = deficit_s;
    }
}

/* Returns the wall clock's error before a step or restart, given its error afterward. */
static struct clock_error clock_error_before(struct clock_error after, enum clock_change change, int64_t step_s,
                                             int64_t deficit_s)
{
    int64_t sum_s = after.likely_s + step_s;
    if (change != CLOCK_RESTARTED) {
        if (clock_is_within(sum_s, TIMELINE_TOLERANCE_S)) return (struct clock_error){0};
        return (struct clock_error){sum_s, after.low_s + step_s, after.high_s + step_s};
    }

    /* Across a restart, sum_s includes the unknown downtime, so it is only an upper bound on the error. */
    if (sum_s <= -TIMELINE_TOLERANCE_S) {
        return (struct clock_error){sum_s, sum_s < -REVISION_TIMES_SLACK_S ? -CALENDAR_SECONDS_MAX : sum_s, sum_s};
    }
    bool has_caught_up = deficit_s >= TIMELINE_TOLERANCE_S && deficit_s < sum_s + TIMELINE_TOLERANCE_S;
    return has_caught_up ? (struct clock_error){deficit_s, deficit_s, MAX(sum_s, deficit_s)} : (struct clock_error){0};
}

static void timeline_add_spans(struct timeline *timeline, uint32_t segment, struct clock_error error)
{
    const struct revision_times *times = timeline->times;
    size_t first = times->segments[segment].first_marker, end = revision_times_segment_end(times, segment);

    size_t first_untrusted = end;
    if (!clock_is_within(error.likely_s, REVISION_TIMES_SLACK_S + 1)) {
        first_untrusted = first;
    } else if (error.likely_s != 0) {
        int64_t since = revision_times_second(times, end - 1) - TIMELINE_SMALL_STEP_WINDOW_S;
        first_untrusted = revision_times_find_second(times, first, end, since);
    }

    if (first_untrusted < end) {
        /* Clock steps are rounded to whole seconds, so widen each bound by one second. */
        struct timeline_span span = {first_untrusted, end, MIN(error.low_s - 1, 0), MAX(error.high_s + 1, 0), 0};
        /* If the clock was set back and later forward again, it was behind in between. The revisions of this span were
           therefore created later than their timestamps say, which gives a lower bound on their true time. */
        if (error.low_s > 0 && times->segments[segment].step_s < 0) {
            span.not_before = revision_times_second(times, first_untrusted) + error.low_s - 1;
        }
        timeline->spans[timeline->span_count++] = span;
        timeline->went_back |= error.likely_s < 0;
    }
    if (first < first_untrusted) {
        timeline->spans[timeline->span_count++] =
            (struct timeline_span){.first_marker = first, .end_marker = first_untrusted};
    }
}

void timeline_init(struct timeline *timeline, const struct revision_times *times, struct clock_reading now,
                   store_revision compacted, store_revision current)
{
    *timeline = (struct timeline){.times = times, .compacted = compacted, .current = current};
    int64_t deficits_s[REVISION_TIMES_SEGMENTS_MAX];
    timeline_find_deficits(times, deficits_s);

    struct clock_error error = {0};
    struct time_segment next = {.change = now.change, .step_s = now.step_s};
    if (now.change == CLOCK_RESTARTED) next.step_s = now.second - revision_times_last_second(times);
    for (uint32_t i = times->segment_count; i-- > 0;) {
        error = clock_error_before(error, next.change, next.step_s, deficits_s[i]);
        timeline_add_spans(timeline, i, error);
        next = times->segments[i];
    }
}

/* ---- the timeline: queries ---- */

static bool span_is_trusted(const struct timeline_span *span)
{
    return span->low_s == 0 && span->high_s == 0;
}

/* Returns the revision that was current when the timestamp at index `marker` was recorded. If the index is past the
   last marker, returns the current revision. */
static store_revision timeline_revision_before(const struct timeline *timeline, size_t marker)
{
    const struct revision_times *times = timeline->times;
    return marker < revision_times_count(times) ? marker_get(times, marker, MARKER_REVISION) : timeline->current;
}

int64_t timeline_second_of(const struct timeline *timeline, store_revision revision)
{
    size_t below = revision_times_count_below(timeline->times, revision);
    for (uint32_t i = 0; i < timeline->span_count; i++) {
        if (timeline->spans[i].first_marker >= below) continue;
        if (!span_is_trusted(&timeline->spans[i])) break;
        return revision_times_second(timeline->times, below - 1);
    }
    return REVISION_TIMES_UNKNOWN;
}

int64_t timeline_oldest_second(const struct timeline *timeline)
{
    size_t below = revision_times_count_below(timeline->times, timeline->compacted);
    if (below == 0 && timeline_revision_before(timeline, 0) == 1) return 0;

    size_t oldest = below > 0 ? below - 1 : 0;
    for (uint32_t i = timeline->span_count; i-- > 0;) {
        const struct timeline_span *span = &timeline->spans[i];
        if (!span_is_trusted(span) || span->end_marker <= oldest) continue;
        size_t marker = MAX(span->first_marker, oldest);
        return revision_times_second(timeline->times, marker) + (below > 0 || marker > 0);
    }
    return REVISION_TIMES_UNKNOWN;
}

struct revision_range timeline_revisions_at(const struct timeline *timeline, int64_t second)
{
    const struct revision_times *times = timeline->times;
    /* `certain` is the newest revision known to have been created before `second`. `possible` is the newest revision
       that might have been. */
    store_revision certain = timeline_revision_before(timeline, 0), possible = timeline->current;
    store_revision first_shown = INT64_MAX;
    for (uint32_t i = 0; i < timeline->span_count; i++) {
        const struct timeline_span *span = &timeline->spans[i];
        size_t first = span->first_marker, end = span->end_marker;

        size_t earlier_end = revision_times_find_second(times, first, end, second - span->high_s);
        if (earlier_end > first) certain = MAX(certain, timeline_revision_before(timeline, earlier_end));

        size_t later =
            second <= span->not_before ? first : revision_times_find_second(times, first, end, second - span->low_s);
        if (later < end) possible = MIN(possible, timeline_revision_before(timeline, later));

        /* If the clock was set back, it showed `second` twice, and either occurrence might have been the correct one.
           Include the revision of the first occurrence in the result, too. */
        size_t shown = revision_times_find_second(times, first, end, second);
        if (span->low_s < 0 && shown > first && shown < end) first_shown = timeline_revision_before(timeline, shown);
    }
    /* If the recorded timestamps contradict each other, `certain` might be above `possible`. Every revision between the
       two is then a candidate. */
    return (struct revision_range){MIN(MIN(certain, possible), first_shown), MAX(certain, possible)};
}
