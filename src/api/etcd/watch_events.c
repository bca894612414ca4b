#include "api/etcd/watch_events.h"

#include "api/etcd/kv_codec.h"
#include "base/mem.h"
#include "base/work.h"

struct watch_events {
    uint32_t refs;
    bool has_previous;
    struct store_record **records; /* with has_previous, each is followed by its previous version, or NULL */
    uint32_t record_count, record_capacity;
    uint64_t bytes;
};

struct watch_events *watch_events_new(bool has_previous)
{
    struct watch_events *events = mem_alloc(sizeof *events);
    *events = (struct watch_events){.refs = 1, .has_previous = has_previous};
    return events;
}

struct watch_events *watch_events_ref(struct watch_events *events)
{
    events->refs++;
    return events;
}

void watch_events_unref(struct watch_events *events)
{
    if (events == NULL || --events->refs > 0) return;
    for (uint32_t i = 0; i < events->record_count; i++) {
        if (events->records[i] != NULL) store_record_unref(events->records[i]);
    }
    mem_free(events->records);
    mem_free(events);
}

static void watch_events_add_record(struct watch_events *events, struct store_record *record)
{
    MEM_APPEND(events->records, events->record_count, events->record_capacity,
               record != NULL ? store_record_ref(record) : NULL);
}

void watch_events_add(struct watch_events *events, const struct watch_event *event, bool is_last)
{
    watch_events_add_record(events, event->record);
    if (events->has_previous) watch_events_add_record(events, event->previous);
    events->bytes += etcd_event_size(event->record, events->has_previous ? event->previous : NULL);
    if (!is_last) return;

    events->record_capacity = events->record_count;
    events->records = mem_realloc(events->records, events->record_count * sizeof events->records[0]);
}

static struct watch_event watch_events_at(const struct watch_events *events, uint32_t index)
{
    if (!events->has_previous) return (struct watch_event){.record = events->records[index]};
    return (struct watch_event){.record = events->records[2 * index], .previous = events->records[2 * index + 1]};
}

uint32_t watch_events_count(const struct watch_events *events)
{
    return events->has_previous ? events->record_count / 2 : events->record_count;
}

store_revision watch_events_revision(const struct watch_events *events, uint32_t index)
{
    return watch_events_at(events, index).record->mod_revision;
}

uint64_t watch_events_bytes(const struct watch_events *events)
{
    return events->bytes;
}

size_t watch_events_share_bytes(const struct watch_events *events)
{
    return events->record_capacity * sizeof events->records[0] / events->refs;
}

uint32_t watch_events_part_end(const struct watch_events *events, uint32_t first, uint64_t bytes_max)
{
    uint32_t end = first;
    for (uint64_t bytes = 0; end < watch_events_count(events); end++) {
        struct watch_event event = watch_events_at(events, end);
        bytes += etcd_event_size(event.record, event.previous);
        if (end > first && bytes > bytes_max) break;
    }
    return end;
}

void watch_events_encode(const struct watch_events *events, uint32_t first, uint32_t end, struct buffer *out)
{
    size_t size_before = out->size;
    for (uint32_t i = first; i < end; i++) {
        struct watch_event event = watch_events_at(events, i);
        etcd_append_event(out, event.record, event.previous);
    }
    work_add_key_visits(end - first);
    work_add_bytes(out->size - size_before);
}
