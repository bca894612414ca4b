#include "backup/archive/change_feed.h"

#include <sys/param.h>

#include "base/crc32c.h"
#include "base/protobuf_wire.h"

/* How long a new watch waits for the cluster to resend the last revision that was already seen. A compaction at exactly
   that revision may have dropped its events, in which case an idle cluster sends nothing. */
#define REPEAT_WAIT_MS 1000u

/* A backlog of fewer revisions is too small to burden etcd if it comes in one response. */
#define FRAGMENTED_BACKLOG_REVISIONS_MIN 64u

/* While a change file is written, read back, scrubbed and merged, up to about eight copies of it are in memory at once.
   So a file may take 3/32 of the memory. */
#define BUFFER_MEMORY_DIVISOR 32u
#define REVISION_MEMORY_DIVISOR 16u
#define BUFFER_BYTES_MAX ((uint64_t)16 << 20)
/* Twice the largest request that a node can accept. */
#define REVISION_BYTES_MAX ((uint64_t)128 << 20)

/* Fields of etcdserverpb.WatchResponse and ResponseHeader. */
enum { WATCH_HEADER = 1, WATCH_CANCELED = 4, WATCH_COMPACTED = 5, WATCH_FRAGMENT = 7, WATCH_EVENT = 11 };
enum { HEADER_CLUSTER = 1 };

struct feed_limits feed_limits_for_memory(uint64_t memory_bytes)
{
    return (struct feed_limits){.buffer_bytes = MIN(memory_bytes / BUFFER_MEMORY_DIVISOR, BUFFER_BYTES_MAX),
                                .revision_bytes = MIN(memory_bytes / REVISION_MEMORY_DIVISOR, REVISION_BYTES_MAX)};
}

static void drop_partial_revision(struct change_feed *feed)
{
    buffer_free(&feed->partial.records);
    feed->partial = (struct partial_revision){0};
}

void change_feed_free(struct change_feed *feed)
{
    drop_partial_revision(feed);
    buffer_free(&feed->records);
    buffer_free(&feed->lease_ids);
}

void change_feed_reset(struct change_feed *feed, enum feed_mode mode, const struct archive_position *position)
{
    change_feed_free(feed);
    change_feed_end_watch(feed);
    feed->skips = mode == FEED_SKIP;
    feed->compacted_repeat = 0;
    if (feed->skips) feed->failed = (struct failed_watches){0};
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
    bool has_waited = feed->watch_created_ms != 0 && poll.monotonic_ms >= feed->watch_created_ms + REPEAT_WAIT_MS &&
                      !feed->partial.is_repeat;
    bool is_in_doubt = status->state == FEED_FOLLOWING && revision == position->revision && !has_waited &&
                       (feed->watch_created_ms == 0 || feed->expects_repeat);
    if (feed->goal_revision == 0 && !is_in_doubt) {
        feed->goal_ms = poll.time_ms;
        feed->goal_revision = revision;
    }
    check_poll_goal(feed);
    if (has_waited && revision == position->revision) status->state = FEED_FOLLOWING;
}

void change_feed_note_users(struct change_feed *feed, uint64_t version, uint64_t asked_ms, uint64_t received_ms)
{
    struct feed_status *status = &feed->status;
    if (version != status->users.version) {
        status->previous_users = version > status->users.version ? status->users : (struct users_span){0};
        status->users = (struct users_span){.version = version, .from_ms = received_ms};
    }
    status->users.until_ms = asked_ms;
}

/* ---- the watch ---- */

/* Returns the failures at the feed's current position. Any progress makes older ones obsolete. */
static struct failed_watches *current_failures(struct change_feed *feed)
{
    uint64_t revision = feed->status.position.revision;
    if (feed->failed.revision != revision) feed->failed = (struct failed_watches){.revision = revision};
    return &feed->failed;
}

uint64_t change_feed_begin_watch(struct change_feed *feed)
{
    /* Revision 1 is the empty store, and has no events. */
    uint64_t revision = feed->status.position.revision;
    feed->expects_repeat = revision > 1 && revision != feed->compacted_repeat && revision != feed->oversized_revision;

    const struct failed_watches *failed = current_failures(feed);
    feed->was_far_behind = feed->status.cluster.revision >= revision + FRAGMENTED_BACKLOG_REVISIONS_MIN;
    feed->has_fragments = failed->without_fragments || (feed->was_far_behind && !failed->with_fragments);
    feed->fragments_until = MAX(feed->status.cluster.revision, revision + 1);
    return feed->expects_repeat ? revision : revision + 1;
}

void change_feed_end_watch(struct change_feed *feed)
{
    feed->may_watch = false;
    feed->goal_revision = feed->watch_created_ms = 0;
    drop_partial_revision(feed);
}

static void give_up_if_both_failed(struct change_feed *feed)
{
    if (!feed_is_active(feed) || !feed->failed.with_fragments || !feed->failed.without_fragments) return;

    /* If the response began with the revision that is only resent for comparison, a watch without it may succeed. */
    feed->oversized_revision = feed->status.position.revision + !feed->expects_repeat;
    if (!feed->expects_repeat) feed->status.state = FEED_TOO_LARGE;
}

void change_feed_handle_oversized_response(struct change_feed *feed)
{
    struct failed_watches *failed = current_failures(feed);
    failed->with_fragments |= feed->has_fragments;
    failed->without_fragments = true; /* such a response is never smaller than a fragment */
    give_up_if_both_failed(feed);
}

void change_feed_handle_slow_fragment(struct change_feed *feed)
{
    current_failures(feed)->with_fragments = true;
    give_up_if_both_failed(feed);
}

void change_feed_handle_lost_etcd_member(struct change_feed *feed)
{
    bool reads_backlog =
        feed->was_far_behind && feed->watch_created_ms != 0 && feed->status.position.revision < feed->fragments_until;
    if (feed_is_active(feed) && reads_backlog) feed->status.state = FEED_TOO_LARGE;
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

static void begin_revision(struct change_feed *feed, uint64_t revision)
{
    uint64_t last = feed->status.position.revision;
    bool is_repeat = feed->expects_repeat && revision == last;
    if (is_repeat || revision == last + 1) {
        feed->partial = (struct partial_revision){.revision = revision, .is_repeat = is_repeat};
    } else {
        feed->status.state = revision > last ? FEED_COMPACTED : FEED_OTHER_HISTORY;
    }
    feed->expects_repeat = is_repeat;
}

static void add_event(struct change_feed *feed, struct bytes event, const struct archive_change *change)
{
    struct partial_revision *partial = &feed->partial;
    partial->digest_of_all = crc32c(partial->digest_of_all, event.data, event.size);
    if (!change->is_deletion) partial->digest_of_puts = crc32c(partial->digest_of_puts, event.data, event.size);
    if (partial->is_repeat) return;

    if (partial->records.size + event.size > feed->limits.revision_bytes) {
        feed->status.state = FEED_TOO_LARGE;
        feed->oversized_revision = partial->revision;
        return;
    }
    change_append_event(&partial->records, event);
    if (change->lease != 0) buffer_append_u64(&feed->lease_ids, change->lease);
}

/* Moves the revision to the feed's records. *after_ms is the last such time that was recorded for this response. */
static void complete_revision(struct change_feed *feed, uint64_t seen_ms, uint64_t *after_ms)
{
    struct archive_position *position = &feed->status.position;
    const struct partial_revision *partial = &feed->partial;

    /* The digest identifies the revision if a later watch resends it. A compaction at this revision may drop its
       deletions but not its puts, so the digest covers only the puts if there are any. */
    uint32_t digest = partial->digest_of_puts != 0 ? partial->digest_of_puts : partial->digest_of_all;
    if (partial->is_repeat && position->digest != 0 && position->digest != digest) {
        feed->status.state = FEED_OTHER_HISTORY;
        return;
    }
    if (!partial->is_repeat && *after_ms != position->complete_until_ms) {
        *after_ms = position->complete_until_ms;
        change_append_times(&feed->records, *after_ms, seen_ms);
    }
    buffer_append(&feed->records, partial->records.data, partial->records.size);

    feed->status.state = FEED_FOLLOWING;
    feed->expects_repeat = false;
    position->revision = partial->revision;
    position->digest = digest;
    check_poll_goal(feed);
    drop_partial_revision(feed);
}

static void append_watch_events(struct change_feed *feed, struct bytes response, uint64_t seen_ms)
{
    struct protobuf_reader reader = protobuf_reader_of(response);
    struct archive_change change = {0};
    struct bytes event;
    uint64_t after_ms = UINT64_MAX;
    bool is_fragment = protobuf_number_in(response, WATCH_FRAGMENT) != 0;
    for (bool more = next_watch_event(&reader, &event, &change); more && feed_is_active(feed);) {
        if (feed->partial.revision == 0) {
            begin_revision(feed, change.revision);
        } else if (change.revision != feed->partial.revision) {
            complete_revision(feed, seen_ms, &after_ms);
        } else {
            add_event(feed, event, &change);
            more = next_watch_event(&reader, &event, &change);
            if (!more && !is_fragment && feed_is_active(feed)) complete_revision(feed, seen_ms, &after_ms);
        }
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
    bool has_caught_up = feed->has_fragments && status->position.revision >= feed->fragments_until;
    return feed_is_active(feed) && !has_caught_up ? FEED_WATCH_CONTINUES : FEED_WATCH_ENDS;
}

bool change_feed_is_full(const struct change_feed *feed)
{
    return feed->records.size >= feed->limits.buffer_bytes;
}

struct feed_status change_feed_take(struct change_feed *feed, struct buffer *records, uint64_t monotonic_ms)
{
    next_timestamp(feed, monotonic_ms);
    feed->status.is_full = change_feed_is_full(feed);
    struct feed_status status = feed->status;
    if (records != NULL) {
        *records = feed->records;
        feed->records = (struct buffer){0};
        feed->status.revision_before = status.position.revision;
    }
    return status;
}
