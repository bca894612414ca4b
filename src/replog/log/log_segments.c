/* wal_segments.c - the WAL's segments: their list and batch index, preallocation, recycling, removal and reset. */
#include "base/mem.h"
#include "replog/log/wal_internal.h"

char *wal_segment_path(const struct wal *wal, struct wal_file file)
{
    char name[WAL_SEGMENT_NAME_BYTES];
    wal_segment_name(file, name);
    return path_join(wal->config.directory, name);
}

struct wal_segment *wal_add_segment(struct wal *wal, struct wal_file file)
{
    MEM_GROW(wal->segments, wal->segment_count, wal->segment_capacity);
    struct wal_segment *segment = &wal->segments[wal->segment_count++];
    *segment = (struct wal_segment){.file = file};
    return segment;
}

struct wal_segment_header wal_next_header(const struct wal *wal, struct wal_file file, uint64_t size_bytes)
{
    return (struct wal_segment_header){
        .log_id = wal->log_id,
        .file = file,
        .size_bytes = size_bytes,
        .first_batch_number = wal->next_batch_number,
        .uncertain = wal->uncertain,
        .extent_known = wal->uncertain && wal->extent_known,
        .known_last_index = wal->uncertain ? wal->known_last_index : 0,
        .known_last_term = wal->uncertain ? wal->known_last_term : 0,
    };
}

void wal_index_add(struct wal *wal, struct wal_segment *segment, raft_index first_index, uint64_t offset,
                   uint64_t file_bytes)
{
    (void)wal;
    MEM_GROW(segment->batches, segment->batch_count, segment->batch_capacity);
    segment->batches[segment->batch_count++] =
        (struct wal_batch_ref){.first_index = first_index,
                               .offset_units = (uint32_t)(offset / WAL_BATCH_ALIGNMENT),
                               .size_units = (uint32_t)(file_bytes / WAL_BATCH_ALIGNMENT)};
}

void wal_index_truncate(struct wal *wal, raft_index first_index)
{
    for (uint32_t i = wal->segment_count; i-- > 0;) {
        struct wal_segment *segment = &wal->segments[i];
        while (segment->batch_count > 0 && segment->batches[segment->batch_count - 1].first_index >= first_index) {
            segment->batch_count--;
        }
        if (segment->batch_count > 0) break;
    }
}

raft_index wal_index_first(const struct wal *wal, uint32_t segment)
{
    for (uint32_t i = segment; i < wal->segment_count; i++) {
        if (wal->segments[i].batch_count > 0) return wal->segments[i].batches[0].first_index;
    }
    return wal->last_index + 1;
}

bool wal_next_segment(const struct wal *wal, uint64_t after, struct wal_segment_view *out)
{
    for (uint32_t i = 0; i < wal->segment_count; i++) {
        const struct wal_segment *segment = &wal->segments[i];
        if (segment->file.number <= after) continue;
        *out = (struct wal_segment_view){.log_id = wal->log_id,
                                         .file = segment->file,
                                         .used_bytes = segment->used_bytes,
                                         .corrupt = segment->corrupt,
                                         .headless = segment->headless,
                                         .unread = segment->unread};
        if (segment->unread) out->used_bytes = segment->size_bytes / WAL_BATCH_ALIGNMENT * WAL_BATCH_ALIGNMENT;
        return true;
    }
    return false;
}

uint64_t wal_bytes(const struct wal *wal)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < wal->segment_count; i++) bytes += wal->segments[i].size_bytes;
    return bytes;
}
