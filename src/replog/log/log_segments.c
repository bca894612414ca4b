/* log_segments.c - the list of the segments in use, and the index of their batches. */
#include "base/mem.h"
#include "replog/log/log_manager_internal.h"

char *log_segment_path(const struct log_manager *manager, struct log_file file)
{
    char name[LOG_SEGMENT_NAME_BYTES];
    log_segment_name(file, name);
    return path_join(manager->config.directory, name);
}

char *log_manager_segment_path(const struct log_manager *manager, struct log_file file)
{
    return log_segment_path(manager, file);
}

struct log_segment *log_add_segment(struct log_manager *manager, struct log_file file)
{
    MEM_GROW(manager->segments, manager->segment_count, manager->segment_capacity);
    struct log_segment *segment = &manager->segments[manager->segment_count++];
    *segment = (struct log_segment){.file = file};
    return segment;
}

struct log_segment_header log_next_header(const struct log_manager *manager, struct log_file file, uint64_t size_bytes)
{
    return (struct log_segment_header){
        .log_id = manager->log_id,
        .file = file,
        .size_bytes = size_bytes,
        .first_batch_number = manager->next_batch_number,
        .uncertain = manager->uncertain,
        .extent_known = manager->uncertain && manager->extent_known,
        .known_last_index = manager->uncertain ? manager->known_last_index : 0,
        .known_last_term = manager->uncertain ? manager->known_last_term : 0,
    };
}

void log_index_add(struct log_manager *manager, struct log_segment *segment, raft_index first_index, uint64_t offset,
                   uint64_t file_bytes)
{
    (void)manager;
    MEM_GROW(segment->batches, segment->batch_count, segment->batch_capacity);
    segment->batches[segment->batch_count++] =
        (struct log_batch_ref){.first_index = first_index,
                               .offset_units = (uint32_t)(offset / LOG_BATCH_ALIGNMENT),
                               .size_units = (uint32_t)(file_bytes / LOG_BATCH_ALIGNMENT)};
}

void log_index_cut(struct log_manager *manager, raft_index first_index)
{
    for (uint32_t i = manager->segment_count; i-- > 0;) {
        struct log_segment *segment = &manager->segments[i];
        while (segment->batch_count > 0 && segment->batches[segment->batch_count - 1].first_index >= first_index) {
            segment->batch_count--;
        }
        if (segment->batch_count > 0) break;
    }
}

raft_index log_index_first(const struct log_manager *manager, uint32_t segment)
{
    for (uint32_t i = segment; i < manager->segment_count; i++) {
        if (manager->segments[i].batch_count > 0) return manager->segments[i].batches[0].first_index;
    }
    return manager->last_index + 1;
}

bool log_manager_next_segment(const struct log_manager *manager, uint64_t after, struct log_segment_view *out)
{
    for (uint32_t i = 0; i < manager->segment_count; i++) {
        const struct log_segment *segment = &manager->segments[i];
        if (segment->file.number <= after) continue;
        *out = (struct log_segment_view){.log_id = manager->log_id,
                                         .file = segment->file,
                                         .used_bytes = segment->used_bytes,
                                         .corrupt = segment->corrupt,
                                         .headless = segment->headless,
                                         .unread = segment->unread};
        if (segment->unread) out->used_bytes = segment->size_bytes / LOG_BATCH_ALIGNMENT * LOG_BATCH_ALIGNMENT;
        return true;
    }
    return false;
}

uint64_t log_manager_bytes(const struct log_manager *manager)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < manager->segment_count; i++) bytes += manager->segments[i].size_bytes;
    return bytes;
}
