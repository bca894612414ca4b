#include "kv/revision_times.h"

#include "base/calendar.h"

/* The offsets of a mark's fields. */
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

size_t revision_times_count(const struct revision_times *times)
{
    return times->markers.size / REVISION_TIMES_MARKER_BYTES;
}

int64_t revision_times_second(const struct revision_times *times, size_t marker)
{
    return marker_get(times, marker, MARKER_SECOND);
}

store_revision revision_times_revision(const struct revision_times *times, size_t marker)
{
    return marker_get(times, marker, MARKER_REVISION);
}

int64_t revision_times_last_second(const struct revision_times *times)
{
    size_t count = revision_times_count(times);
    return count > 0 ? marker_get(times, count - 1, MARKER_SECOND) : 0;
}

size_t revision_times_segment_end(const struct revision_times *times, uint32_t segment)
{
    return segment + 1 < times->segment_count ? times->segments[segment + 1].first_marker : revision_times_count(times);
}

size_t revision_times_count_below(const struct revision_times *times, store_revision revision)
{
    return marker_lower_bound(times, 0, revision_times_count(times), MARKER_REVISION, revision);
}

size_t revision_times_find_second(const struct revision_times *times, size_t first, size_t end, int64_t second)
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

    /* A mark after which nothing was changed is replaced, unless it tells when its segment began. */
    size_t count = revision_times_count(times);
    if (count > times->segments[times->segment_count - 1].first_marker + 1 &&
        marker_get(times, count - 1, MARKER_REVISION) == current) {
        times->markers.size -= REVISION_TIMES_MARKER_BYTES;
    }
    times_append_record(&times->markers, reading.second, current);
    if (revision_times_count(times) > REVISION_TIMES_MARKERS_MAX)
        times_drop_oldest(times, REVISION_TIMES_MARKERS_MAX / 8);
}

void revision_times_compact(struct revision_times *times, store_revision compacted)
{
    size_t below = revision_times_count_below(times, compacted);
    /* The last of these marks has the time of the compacted revision itself. */
    if (below > 1) times_drop_oldest(times, below - 1);
}

void revision_times_truncate(struct revision_times *times, store_revision current)
{
    size_t count = current < INT64_MAX ? revision_times_count_below(times, current + 1) : revision_times_count(times);
    times->markers.size = count * REVISION_TIMES_MARKER_BYTES;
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
