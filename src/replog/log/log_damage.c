/* log_damage.c - segments that are found damaged while the member serves. */
#include "base/mem.h"
#include "replog/log/log_manager_internal.h"

uint32_t log_manager_corruption(const struct log_manager *manager, raft_index *until)
{
    uint32_t count = 0;
    *until = 0;
    for (uint32_t i = 0; i < manager->segment_count; i++) {
        if (!manager->segments[i].corrupt) continue;
        count++;
        *until = log_index_first(manager, i + 1) - 1;
    }
    return count;
}

void log_mark_corrupt(struct log_manager *manager, struct log_segment *segment, uint64_t offset, const char *why)
{
    if (segment->corrupt || manager->failed) return;
    segment->corrupt = true;
    char *path = log_segment_path(manager, segment->file);
    logger_error(manager->config.logger, "log segment is damaged", "file=%s offset=%llu cause=\"%s\"", path,
                 (unsigned long long)offset, why);
    mem_free(path);
    /* No new write goes to this segment. A write that is already running still does. */
    if (segment == &manager->segments[manager->segment_count - 1] && !manager->resetting) manager->roll = true;
    manager->handler.corrupt(manager->user);
    log_chores_step(manager);
}

void log_manager_mark_corrupt(struct log_manager *manager, uint64_t number, uint64_t offset, const char *why)
{
    for (uint32_t i = 0; i < manager->segment_count; i++) {
        if (manager->segments[i].file.number != number) continue;
        log_mark_corrupt(manager, &manager->segments[i], offset, why);
        return;
    }
}
