#include "kv/revision_times.h"

#include "base/calendar.h"

/* The offsets of a mark's fields. Both grow from mark to mark. */
enum field { SECOND = 0, REVISION = 8 };

static size_t count_of(const struct revision_times *times)
{
    return times->marks.size / REVISION_TIMES_MARK_BYTES;
}

static int64_t get(const struct revision_times *times, size_t mark, enum field field)
{
    return (int64_t)get_u64(times->marks.data + mark * REVISION_TIMES_MARK_BYTES + field);
}

/* Returns the number of marks whose field is below the value. */
static size_t count_below(const struct revision_times *times, enum field field, int64_t value)
{
    size_t low = 0, high = count_of(times);
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (get(times, middle, field) < value) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static void append(struct revision_times *times, int64_t second, store_revision revision)
{
    buffer_append_u64(&times->marks, (uint64_t)second);
    buffer_append_u64(&times->marks, (uint64_t)revision);
}

static int64_t last_second(const struct revision_times *times)
{
    return count_of(times) > 0 ? get(times, count_of(times) - 1, SECOND) : 0;
}

bool revision_times_accept(const struct revision_times *times, int64_t second, store_revision compacted)
{
    if (second > last_second(times)) return true;
    bool is_far_behind = second > 0 && second + REVISION_TIMES_SLACK_S < last_second(times);
    return is_far_behind && get(times, count_of(times) - 1, REVISION) < compacted;
}

void revision_times_note(struct revision_times *times, int64_t second, store_revision compacted, store_revision current)
{
    if (!revision_times_accept(times, second, compacted)) return;
    if (second < last_second(times)) buffer_clear(&times->marks);
    size_t count = count_of(times);
    if (count > 1 && get(times, count - 1, REVISION) == current) {
        times->marks.size -= REVISION_TIMES_MARK_BYTES; /* nothing was changed in the last second */
    } else if (count == REVISION_TIMES_MARKS_MAX) {
        buffer_consume(&times->marks, times->marks.size / 8);
    }
    append(times, second, current);
}

void revision_times_compact(struct revision_times *times, store_revision compacted)
{
    size_t below = count_below(times, REVISION, compacted);
    /* The last of these marks has the time of the compacted revision itself. */
    if (below > 1) buffer_consume(&times->marks, (below - 1) * REVISION_TIMES_MARK_BYTES);
}

void revision_times_cut(struct revision_times *times, store_revision current)
{
    if (current < INT64_MAX) times->marks.size = count_below(times, REVISION, current + 1) * REVISION_TIMES_MARK_BYTES;
}

enum error revision_times_decode(struct revision_times *times, struct bytes payload)
{
    struct reader reader = reader_of(payload);
    while (reader_left(&reader) > 0) {
        size_t count = count_of(times);
        int64_t second = (int64_t)reader_u64(&reader), revision = (int64_t)reader_u64(&reader);
        bool fits = second > last_second(times) && second <= CALENDAR_SECONDS_MAX &&
                    revision >= (count > 0 ? get(times, count - 1, REVISION) : 1);
        if (reader.failed || !fits || count == REVISION_TIMES_MARKS_MAX) return ERR_DAMAGED;
        append(times, second, revision);
    }
    return ERR_OK;
}

int64_t revision_times_of(const struct revision_times *times, store_revision revision)
{
    size_t below = count_below(times, REVISION, revision);
    return below > 0 ? get(times, below - 1, SECOND) : REVISION_TIMES_UNKNOWN;
}

int64_t revision_times_reach(const struct revision_times *times, store_revision compacted, store_revision current)
{
    size_t below = count_below(times, REVISION, compacted);
    if (below > 0) return get(times, below - 1, SECOND) + 1;
    bool has_marks = count_of(times) > 0;
    if ((has_marks ? get(times, 0, REVISION) : current) == 1) return 0;
    return has_marks ? get(times, 0, SECOND) : REVISION_TIMES_UNKNOWN;
}

store_revision revision_times_at(const struct revision_times *times, int64_t second, store_revision current)
{
    size_t below = count_below(times, SECOND, second);
    return below < count_of(times) ? get(times, below, REVISION) : current;
}
