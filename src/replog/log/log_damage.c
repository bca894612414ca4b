/* ---- Corruption found at run time ---- */
#include "base/mem.h"
#include "replog/log/wal_internal.h"

uint32_t wal_corrupt_segments(const struct wal *wal, raft_index *until)
{
    uint32_t count = 0;
    *until = 0;
    for (uint32_t i = 0; i < wal->segment_count; i++) {
        if (!wal->segments[i].corrupt) continue;
        count++;
        *until = wal_index_first(wal, i + 1) - 1;
    }
    return count;
}

void wal_segment_mark_corrupt(struct wal *wal, struct wal_segment *segment, uint64_t offset, const char *why)
{
    if (segment->corrupt || wal->failed) return;
    segment->corrupt = true;
    char *path = wal_segment_path(wal, segment->file);
    logger_error(wal->config.logger, "log segment is damaged", "file=%s offset=%llu cause=\"%s\"", path,
                 (unsigned long long)offset, why);
    mem_free(path);
    /* Direct later appends to a new segment. An append that is in flight still goes to this one. */
    if (segment == &wal->segments[wal->segment_count - 1] && !wal->resetting) wal->roll = true;
    wal->callbacks.corrupt(wal->user);
    wal_schedule_maintenance(wal);
}

void wal_mark_corrupt(struct wal *wal, uint64_t number, uint64_t offset, const char *why)
{
    for (uint32_t i = 0; i < wal->segment_count; i++) {
        if (wal->segments[i].file.number != number) continue;
        wal_segment_mark_corrupt(wal, &wal->segments[i], offset, why);
        return;
    }
}
