#include "kv/timeline.h"

#include "base/calendar.h"

static int64_t min_of(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t max_of(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

/* ---- judging the clocks ---- */

/* By how much the clock of a segment was behind the present one; negative if it was ahead. */
struct clock_error {
    int64_t likely_s;
    int64_t low_s, high_s; /* across a restart, only one bound is known */
};

static bool clock_is_within(int64_t difference_s, int64_t limit_s)
{
    return difference_s > -limit_s && difference_s < limit_s;
}

/* For each segment, finds by how much its clock had gone back before, and hadn't made that up. */
static void timeline_find_deficits(const struct revision_times *times,
                                   int64_t deficits_s[static REVISION_TIMES_SEGMENTS_MAX])
{
    int64_t deficit_s = 0;
    for (uint32_t i = 0; i < times->segment_count; i++) {
        const struct time_segment *segment = &times->segments[i];
        if (segment->change == CLOCK_RESTARTED) {
            deficit_s = max_of(max_of(deficit_s, 0) - segment->step_s, 0);
        } else {
            deficit_s -= segment->step_s;
        }
        deficits_s[i] = deficit_s;
    }
}

/* Returns the error of the clock before a change, given the error of the clock after it. */
static struct clock_error clock_error_before(struct clock_error after, enum clock_change change, int64_t step_s,
                                             int64_t deficit_s)
{
    int64_t sum_s = after.likely_s + step_s;
    if (change != CLOCK_RESTARTED) {
        if (clock_is_within(sum_s, TIMELINE_TOLERANCE_S)) return (struct clock_error){0};
        return (struct clock_error){sum_s, after.low_s + step_s, after.high_s + step_s};
    }

    /* The sum includes the unknown time that passed, so it is an upper bound. */
    if (sum_s <= -TIMELINE_TOLERANCE_S) {
        return (struct clock_error){sum_s, sum_s < -REVISION_TIMES_SLACK_S ? -CALENDAR_SECONDS_MAX : sum_s, sum_s};
    }
    bool has_caught_up = deficit_s >= TIMELINE_TOLERANCE_S && deficit_s < sum_s + TIMELINE_TOLERANCE_S;
    return has_caught_up ? (struct clock_error){deficit_s, deficit_s, max_of(sum_s, deficit_s)}
                         : (struct clock_error){0};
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
        /* Steps are rounded to seconds, hence the margins. */
        struct timeline_span span = {first_untrusted, end, min_of(error.low_s - 1, 0), max_of(error.high_s + 1, 0), 0};
        /* A clock that went back, and forward again, was wrong in between. Its own times are no possibility then. */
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

/* ---- questions ---- */

static bool span_is_trusted(const struct timeline_span *span)
{
    return span->low_s == 0 && span->high_s == 0;
}

/* Returns the newest revision that was made before the mark. The index after the last mark stands for now. */
static store_revision timeline_revision_before(const struct timeline *timeline, size_t marker)
{
    const struct revision_times *times = timeline->times;
    return marker < revision_times_count(times) ? revision_times_revision(times, marker) : timeline->current;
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
        size_t marker = span->first_marker > oldest ? span->first_marker : oldest;
        return revision_times_second(timeline->times, marker) + (below > 0 || marker > 0);
    }
    return REVISION_TIMES_UNKNOWN;
}

struct revision_range timeline_revisions_at(const struct timeline *timeline, int64_t second)
{
    const struct revision_times *times = timeline->times;
    /* The newest revision that was certainly made before the second, and the last one that may have been. */
    store_revision certain = timeline_revision_before(timeline, 0), possible = timeline->current;
    store_revision first_shown = INT64_MAX;
    for (uint32_t i = 0; i < timeline->span_count; i++) {
        const struct timeline_span *span = &timeline->spans[i];
        size_t first = span->first_marker, end = span->end_marker;

        size_t earlier_end = revision_times_find_second(times, first, end, second - span->high_s);
        if (earlier_end > first) certain = max_of(certain, timeline_revision_before(timeline, earlier_end));

        size_t later =
            second <= span->not_before ? first : revision_times_find_second(times, first, end, second - span->low_s);
        if (later < end) possible = min_of(possible, timeline_revision_before(timeline, later));

        /* If the clock went back, it has shown this second twice, and the present clock may be the wrong one. */
        size_t shown = revision_times_find_second(times, first, end, second);
        if (span->low_s < 0 && shown > first && shown < end) first_shown = timeline_revision_before(timeline, shown);
    }
    /* Marks that contradict each other leave everything between them in doubt. */
    return (struct revision_range){min_of(min_of(certain, possible), first_shown), max_of(certain, possible)};
}
