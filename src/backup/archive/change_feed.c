#include "backup/archive/change_feed.h"

#include "base/crc32c.h"
#include "base/protobuf_wire.h"

/* How long a new watch waits for the cluster to resend the last revision that was already seen. A compaction at exactly
   that revision may have dropped its events, in which case an idle cluster sends nothing. */
#define REPEAT_WAIT_MS 1000u

/* Fields of etcdserverpb.WatchResponse and ResponseHeader. */
enum { WATCH_HEADER = 1, WATCH_CANCELED = 4, WATCH_COMPACTED = 5, WATCH_EVENT = 11 };
enum { HEADER_CLUSTER = 1 };

void change_feed_free(struct change_feed *feed)
{
    buffer_free(&feed->records);
    buffer_free(&feed->lease_ids);
}

void change_feed_reset(struct change_feed *feed, enum feed_mode mode, const struct archive_position *position)
{
    change_feed_free(feed);
    change_feed_end_watch(feed);
    feed->skips = mode == FEED_SKIP;
    feed->compacted_repeat = 0;
    feed->status.state = mode == FEED_IDLE ? FEED_STOPPED : FEED_VERIFYING;
    feed->status.position = mode == FEED_IDLE ? (struct archive_position){0} : *position;
    feed->status.revision_before = feed->status.position.revision;
}

static bool feed_is_active(const struct change_feed *feed)
{
    return feed->status.state == FEED_VERIFYING || feed->status.state == FEED_FOLLOWING;
}

/* Converts `monotonic_ms` to a Unix timestamp for the archive. The results never decrease: if the clock offset is
   corrected slightly backward, they stay constant until the clock catches up. */
static uint64_t next_timestamp(struct change_feed *feed, uint64_t monotonic_ms)
{
    int64_t now_ms = (int64_t)monotonic_ms + feed->clock_offset_ms;
    uint64_t *cutoff_ms = &feed->status.position.cutoff_ms;
    if (now_ms > (int64_t)*cutoff_ms) *cutoff_ms = (uint64_t)now_ms;
    return *cutoff_ms;
}

/* ---- polls ---- */

static void check_poll_goal(struct change_feed *feed)
{
    struct archive_position *position = &feed->status.position;
    if (feed->goal_revision == 0 || position->revision < feed->goal_revision) return;
    feed->goal_revision = 0;
    if (feed->goal_ms > position->complete_until_ms) position->complete_until_ms = feed->goal_ms;
}

struct feed_poll change_feed_begin_poll(struct change_feed *feed, uint64_t monotonic_ms)
{
    return (struct feed_poll){monotonic_ms, next_timestamp(feed, monotonic_ms), feed->status.position.revision};
}

void change_feed_end_poll(struct change_feed *feed, struct feed_poll poll, uint64_t cluster_id, uint64_t revision,
                          uint64_t users)
{
    struct feed_status *status = &feed->status;
    struct archive_position *position = &status->position;
    status->cluster.id = cluster_id;
    status->cluster.revision = revision;
    status->cluster.users = users;
    status->cluster.monotonic_ms = poll.monotonic_ms;
    if (!feed_is_active(feed)) return;

    if (position->revision != 0 && (cluster_id != position->cluster_id || revision < poll.revision_min)) {
        status->state = FEED_OTHER_HISTORY;
        return;
    }
    if (feed->skips) {
        *position =
            (struct archive_position){.cluster_id = cluster_id, .revision = revision, .cutoff_ms = position->cutoff_ms};
        status->revision_before = revision;
        feed->skips = false;
    }
    feed->may_watch = true;
    if (users != 0) position->users = users;

    /* After a reconnect, the poll's revision may equal the archive's by coincidence, even though the cluster was
       restored. So don't count the archive as up to date until the new watch has had time to reveal a different
       history. */
    bool has_waited = feed->watch_created_ms != 0 && poll.monotonic_ms >= feed->watch_created_ms + REPEAT_WAIT_MS;
    bool is_in_doubt = status->state == FEED_FOLLOWING && revision == position->revision && !has_waited &&
                       (feed->watch_created_ms == 0 || feed->expects_repeat);
    if (feed->goal_revision == 0 && !is_in_doubt) {
        feed->goal_ms = poll.time_ms;
        feed->goal_revision = revision;
    }
    check_poll_goal(feed);
    if (has_waited && revision == position->revision) status->state = FEED_FOLLOWING;
}

/* ---- the watch ---- */

uint64_t change_feed_begin_watch(struct change_feed *feed)
{
    /* Revision 1 is the empty store, and has no events. */
    uint64_t revision = feed->status.position.revision;
    feed->expects_repeat = revision > 1 && revision != feed->compacted_repeat;
    return feed->expects_repeat ? revision : revision + 1;
}

void change_feed_end_watch(struct change_feed *feed)
{
    feed->may_watch = false;
    feed->goal_revision = feed->watch_created_ms = 0;
}

static bool next_watch_event(struct protobuf_reader *reader, struct bytes *event, struct archive_change *change)
{
    struct protobuf_field field;
    while (protobuf_next(reader, &field)) {
        if (field.tag != PROTOBUF_TAG(WATCH_EVENT, PROTOBUF_BYTES)) continue;
        *event = field.bytes;
        reader->failed = !change_read_event(field.bytes, change);
        return !reader->failed;
    }
    return false;
}

static bool is_valid_watch_response(struct bytes response)
{
    struct protobuf_reader reader = protobuf_reader_of(response);
    struct archive_change change = {0};
    struct bytes event;
    while (next_watch_event(&reader, &event, &change)) continue;
    return !reader.failed;
}

static void append_watch_events(struct change_feed *feed, struct bytes response, uint64_t seen_ms)
{
    struct feed_status *status = &feed->status;
    struct archive_position *position = &status->position;
    struct protobuf_reader reader = protobuf_reader_of(response);
    struct archive_change change = {0};
    struct bytes event;
    uint64_t after_ms = UINT64_MAX;
    for (bool more = next_watch_event(&reader, &event, &change); more;) {
        uint64_t revision = change.revision;
        bool is_repeat = feed->expects_repeat && revision == position->revision;
        feed->expects_repeat = false;
        if (!is_repeat && revision != position->revision + 1) {
            status->state = revision > position->revision ? FEED_COMPACTED : FEED_OTHER_HISTORY;
            return;
        }
        if (!is_repeat && after_ms != position->complete_until_ms) {
            after_ms = position->complete_until_ms;
            change_append_times(&feed->records, after_ms, seen_ms);
        }

        /* Compute a digest of this revision's events, to recognize the revision if a later watch resends it. A
           compaction at this revision may drop its deletions but not its puts, so the digest covers only the puts if
           there are any. */
        uint32_t of_puts = 0, of_all = 0;
        for (; more && change.revision == revision; more = next_watch_event(&reader, &event, &change)) {
            of_all = crc32c(of_all, event.data, event.size);
            if (!change.is_deletion) of_puts = crc32c(of_puts, event.data, event.size);
            if (is_repeat) continue;
            change_append_event(&feed->records, event);
            if (change.lease != 0) buffer_append_u64(&feed->lease_ids, change.lease);
        }
        uint32_t digest = of_puts != 0 ? of_puts : of_all;
        if (is_repeat && position->digest != 0 && position->digest != digest) {
            status->state = FEED_OTHER_HISTORY;
            return;
        }

        status->state = FEED_FOLLOWING;
        position->revision = revision;
        position->digest = digest;
        check_poll_goal(feed);
    }
}

enum feed_outcome change_feed_handle_response(struct change_feed *feed, struct bytes response, uint64_t monotonic_ms)
{
    struct feed_status *status = &feed->status;
    if (!feed_is_active(feed)) return FEED_WATCH_ENDS;
    if (!is_valid_watch_response(response)) return FEED_WATCH_MALFORMED;

    uint64_t cluster_id = protobuf_number_in(protobuf_bytes_in(response, WATCH_HEADER), HEADER_CLUSTER);
    uint64_t compacted = protobuf_number_in(response, WATCH_COMPACTED);
    if (cluster_id != 0 && cluster_id != status->position.cluster_id) {
        status->state = FEED_OTHER_HISTORY;
    } else if (compacted == status->position.revision + 1 && feed->expects_repeat) {
        feed->compacted_repeat = status->position.revision;
        return FEED_WATCH_ENDS;
    } else if (compacted != 0) {
        status->state = FEED_COMPACTED;
    } else if (protobuf_number_in(response, WATCH_CANCELED) != 0) {
        return FEED_WATCH_REJECTED;
    } else {
        if (feed->watch_created_ms == 0) feed->watch_created_ms = monotonic_ms;
        if (!feed->expects_repeat) status->state = FEED_FOLLOWING;
        append_watch_events(feed, response, next_timestamp(feed, monotonic_ms));
    }
    return feed_is_active(feed) ? FEED_WATCH_CONTINUES : FEED_WATCH_ENDS;
}

struct feed_status change_feed_take(struct change_feed *feed, struct buffer *records, uint64_t monotonic_ms)
{
    next_timestamp(feed, monotonic_ms);
    feed->status.record_bytes = feed->records.size;
    struct feed_status status = feed->status;
    if (records != NULL) {
        *records = feed->records;
        feed->records = (struct buffer){0};
        feed->status.revision_before = status.position.revision;
    }
    return status;
}
