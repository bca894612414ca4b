#include "cluster.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "kv/kv_snapshot.h"
#include "kv/users.h"
#include "store/store_snapshot.h"
#include "world.h"

#define POLL_INTERVAL_MS 500u
/* A longer backlog is too large unless the watch asks for fragments. */
#define RESPONSE_REVISIONS_MAX 3u

/* Fields of etcdserverpb.WatchResponse, mvccpb.Event and mvccpb.KeyValue. */
enum {
    WATCH_HEADER = 1,
    WATCH_CANCELED = 4,
    WATCH_COMPACTED = 5,
    WATCH_FRAGMENT = 7,
    WATCH_EVENT = 11,
    HEADER_CLUSTER = 1
};
enum { EVENT_TYPE = 1, EVENT_PAIR = 2 };
enum { PAIR_KEY = 1, PAIR_CREATE_REVISION, PAIR_MOD_REVISION, PAIR_VERSION, PAIR_VALUE };

struct site sites[SITE_COUNT];
struct cluster clusters[CLUSTERS_MAX];
size_t cluster_count;

static struct bytes key_name(size_t key)
{
    static const char names[CLUSTER_KEY_COUNT + 1] = "abcdef";
    return bytes_of(&names[key], 1);
}

static struct bytes key_value(const struct key_state *key)
{
    return bytes_of(&key->value, sizeof key->value);
}

static bool has_changed(const struct cluster *cluster, uint64_t revision, size_t key)
{
    return cluster->revisions[revision].keys[key].mod_revision !=
           cluster->revisions[revision - 1].keys[key].mod_revision;
}

static void append_revision(struct cluster *cluster, const struct revision *next)
{
    cluster->revision++;
    MEM_GROW(cluster->revisions, cluster->revision, cluster->capacity);
    cluster->revisions[cluster->revision] = *next;
    cluster->revisions[cluster->revision].users = cluster->users;
    if (cluster->revision == 1) return;

    const struct store_record *previous;
    store_begin(cluster->store);
    for (size_t key = 0; key < CLUSTER_KEY_COUNT; key++) {
        if (!has_changed(cluster, cluster->revision, key)) continue;
        if (next->keys[key].version == 0) {
            store_delete(cluster->store, key_name(key), &previous);
        } else {
            store_put(cluster->store, key_name(key), key_value(&next->keys[key]), 0, &previous);
        }
    }
    CHECK((uint64_t)store_end(cluster->store) == cluster->revision);
}

void cluster_start(enum site_name site, uint64_t id, const struct cluster *source, uint64_t revision)
{
    CHECK(cluster_count < CLUSTERS_MAX);
    struct cluster *cluster = &clusters[cluster_count++];
    *cluster = (struct cluster){.id = id,
                                .site = site,
                                .started_at_ms = world.now_ms,
                                .ended_ms = WORLD_NEVER,
                                .users = 2,
                                .store = store_new()};
    append_revision(cluster, &(struct revision){0});
    while (source != NULL && cluster->revision < revision) {
        append_revision(cluster, &source->revisions[cluster->revision + 1]);
    }

    if (sites[site].cluster != NULL) sites[site].cluster->ended_ms = world.now_ms;
    sites[site].cluster = cluster;
    world_trace("cluster", "site %d now has cluster %016" PRIx64 " at revision %" PRIu64, site, id, cluster->revision);
}

void cluster_free_all(void)
{
    for (size_t i = 0; i < cluster_count; i++) {
        store_free(clusters[i].store);
        mem_free(clusters[i].revisions);
    }
}

void cluster_write(struct cluster *cluster, bool must_put)
{
    struct revision next = cluster->revisions[cluster->revision];
    uint64_t revision = cluster->revision + 1, first = world_between(0, CLUSTER_KEY_COUNT - 1);
    next.finished_ms = world.now_ms;
    for (uint64_t i = 0, count = world_between(1, 3); i < count; i++) {
        struct key_state *key = &next.keys[(first + i) % CLUSTER_KEY_COUNT];
        if (key->version != 0 && !(must_put && i == 0) && world_chance(250)) {
            *key = (struct key_state){0};
        } else {
            uint64_t create_revision = key->version == 0 ? revision : key->create_revision;
            *key = (struct key_state){random_u64(&world.random), create_revision, revision, key->version + 1};
        }
    }
    append_revision(cluster, &next);
}

void cluster_write_large(struct cluster *cluster)
{
    struct revision next = cluster->revisions[cluster->revision];
    uint64_t revision = cluster->revision + 1;
    next.finished_ms = world.now_ms;
    for (struct key_state *key = next.keys; key < next.keys + CLUSTER_KEY_COUNT; key++) {
        uint64_t create_revision = key->version == 0 ? revision : key->create_revision;
        *key = (struct key_state){random_u64(&world.random), create_revision, revision, key->version + 1};
    }
    append_revision(cluster, &next);
}

static bool is_large(const struct cluster *cluster, uint64_t revision)
{
    for (size_t key = 0; key < CLUSTER_KEY_COUNT; key++) {
        if (!has_changed(cluster, revision, key)) return false;
    }
    return true;
}

static void write_users_chunk(const struct cluster *cluster, struct snapshot_writer *writer, struct buffer *out)
{
    if (cluster->users == archive_users_version(false, 1, 0)) return;

    char name[24];
    struct buffer payload = {0};
    struct users *users = users_new();
    snprintf(name, sizeof name, "%" PRIu64, cluster->users);
    users_change(users, &(struct users_change){.kind = USER_ADD, .name = bytes_of_string(name), .no_password = true});
    users->revision = cluster->users / 2;
    users_encode(users, &payload);
    snapshot_write_chunk(writer, KV_CHUNK_USERS, buffer_bytes(&payload), out);
    users_free(users);
    buffer_free(&payload);
}

void cluster_encode_snapshot(struct cluster *cluster, struct buffer *out)
{
    store_compact(cluster->store, (store_revision)cluster->revision);
    struct snapshot_header header = {
        .snapshot_id = random_u64(&world.random) | 1,
        .cluster_id = cluster->id,
        .position = (int64_t)cluster->revision,
        .floor = store_compacted_revision(cluster->store),
    };
    struct buffer keys = {0};
    struct store_snapshot_writer items = {0};
    store_snapshot_begin(cluster->store, &items);
    while (!items.done) store_snapshot_next(cluster->store, &items, SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET, &keys);
    store_snapshot_end(cluster->store, &items);

    struct snapshot_writer writer = {.snapshot_id = header.snapshot_id};
    snapshot_write_header(&writer, &header, out);
    snapshot_write_chunk(&writer, SNAPSHOT_CHUNK_DEDUP, bytes_of("", 0), out);
    write_users_chunk(cluster, &writer, out);
    if (keys.size > 0) snapshot_write_chunk(&writer, KV_CHUNK_KEYS, buffer_bytes(&keys), out);
    snapshot_write_end(&writer, out);
    buffer_free(&keys);
}

/* ---- the history ---- */

bool cluster_shares_revision(const struct cluster *a, const struct cluster *b, uint64_t revision)
{
    return revision <= MIN(a->revision, b->revision) &&
           memcmp(a->revisions[revision].keys, b->revisions[revision].keys, sizeof a->revisions->keys) == 0;
}

bool cluster_had_state(const struct cluster *cluster, struct archive_state *state)
{
    uint64_t revision = (uint64_t)archive_state_point(state).revision;
    if (archive_state_point(state).cluster_id != cluster->id || revision > cluster->revision) return false;

    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = request.range_end = proto_binary(bytes_of("", 1));
    const Etcdserverpb__RangeResponse *response = archive_state_range(state, &request);
    size_t count = 0;
    for (size_t i = 0; i < CLUSTER_KEY_COUNT; i++) {
        const struct key_state *key = &cluster->revisions[revision].keys[i];
        if (key->version == 0) continue;
        if (count == response->n_kvs) return false;

        const Mvccpb__KeyValue *pair = response->kvs[count++];
        if (!bytes_equal(proto_bytes(pair->key), key_name(i)) ||
            !bytes_equal(proto_bytes(pair->value), key_value(key)) || (uint64_t)pair->version != key->version ||
            (uint64_t)pair->create_revision != key->create_revision ||
            (uint64_t)pair->mod_revision != key->mod_revision) {
            return false;
        }
    }
    return count == response->n_kvs;
}

static bool find_user(void *version, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    (void)header;
    if (chunk->type != KV_CHUNK_USERS) return true;

    struct users *users;
    CHECK(users_decode(chunk->payload, &users) == ERR_OK);
    if (users->users.count > 0) *(uint64_t *)version = strtoull(buffer_string(users->users.items[0]), NULL, 10);
    users_free(users);
    return true;
}

uint64_t cluster_users_of_state(struct archive_state *state)
{
    uint64_t version = UINT64_MAX;
    archive_state_write(state, find_user, &version, &(struct snapshot_summary){0});
    return version;
}

uint64_t cluster_revision_before(const struct cluster *cluster, uint64_t time_ms)
{
    uint64_t revision = cluster->revision;
    while (revision > 1 && cluster->revisions[revision].finished_ms >= time_ms) revision--;
    return revision;
}

uint64_t cluster_superseded_ms(const struct cluster *cluster, uint64_t revision)
{
    return revision < cluster->revision ? cluster->revisions[revision + 1].finished_ms : WORLD_NEVER;
}

/* ---- the feed client ---- */

static void append_events(const struct cluster *cluster, uint64_t revision, bool omits_deletions, struct buffer *out)
{
    struct buffer pair = {0}, event = {0};
    for (size_t i = 0; i < CLUSTER_KEY_COUNT; i++) {
        const struct key_state *key = &cluster->revisions[revision].keys[i];
        if (!has_changed(cluster, revision, i) || (key->version == 0 && omits_deletions)) continue;

        buffer_clear(&pair);
        protobuf_append_bytes(&pair, PAIR_KEY, key_name(i));
        protobuf_append_number(&pair, PAIR_CREATE_REVISION, key->create_revision);
        protobuf_append_number(&pair, PAIR_MOD_REVISION, revision);
        protobuf_append_number(&pair, PAIR_VERSION, key->version);
        if (key->version != 0) protobuf_append_bytes(&pair, PAIR_VALUE, key_value(key));

        buffer_clear(&event);
        protobuf_append_number(&event, EVENT_TYPE, key->version == 0);
        protobuf_append_bytes(&event, EVENT_PAIR, buffer_bytes(&pair));
        protobuf_append_bytes(out, WATCH_EVENT, buffer_bytes(&event));
    }
    buffer_free(&pair);
    buffer_free(&event);
}

/* Adds a header to the other fields of a WatchResponse, and passes it to the feed. */
static void deliver_response(struct model_feed_client *feed_client, struct buffer *fields, uint64_t monotonic_ms)
{
    uint64_t cluster_id = feed_client->connected->id;
    protobuf_append_message_header(fields, WATCH_HEADER, protobuf_size_number(HEADER_CLUSTER, cluster_id));
    protobuf_append_number(fields, HEADER_CLUSTER, cluster_id);

    struct change_feed *feed = &feed_client->feed;
    enum feed_outcome outcome = change_feed_handle_response(feed, buffer_bytes(fields), monotonic_ms);
    CHECK(outcome == FEED_WATCH_CONTINUES || outcome == FEED_WATCH_ENDS);
    if (feed->partial.revision != 0) PROBE(REVISION_IN_FRAGMENTS);
    if (feed->status.state == FEED_TOO_LARGE) feed_client->failed_start_revision = feed->status.position.revision + 1;
    if (outcome == FEED_WATCH_ENDS) model_feed_client_disconnect(feed_client);
    buffer_free(fields);
}

static bool sends_fragments(const struct model_feed_client *feed_client)
{
    return feed_client->feed.has_fragments && !sites[feed_client->site].ignores_fragments;
}

/* Sends the unsent events in fragments that end after any event. If `lags` is set, some wait for a later tick. */
static void send_fragments(struct model_feed_client *feed_client, uint64_t monotonic_ms, bool lags)
{
    struct buffer *unsent = &feed_client->unsent;
    bool splits = sends_fragments(feed_client);
    while (unsent->size > 0) {
        struct protobuf_reader events = protobuf_reader_of(buffer_bytes(unsent));
        struct protobuf_field event;
        while (protobuf_next(&events, &event) && !(splits && world_chance(200))) continue;

        struct buffer fragment = {0};
        buffer_append(&fragment, unsent->data, (size_t)(events.at - unsent->data));
        buffer_consume(unsent, fragment.size);
        protobuf_append_number(&fragment, WATCH_FRAGMENT, unsent->size > 0);
        deliver_response(feed_client, &fragment, monotonic_ms);
        if (change_feed_is_full(&feed_client->feed) || (lags && world_chance(300))) return;
    }
}

/* Prepares a response with the revisions up to `last`, or ends the watch if they can't be sent. */
static void begin_watch_response(struct model_feed_client *feed_client, uint64_t last, uint64_t monotonic_ms)
{
    const struct cluster *cluster = feed_client->connected;
    if (feed_client->watch_revision < cluster->compacted) {
        struct buffer response = {0};
        protobuf_append_number(&response, WATCH_CANCELED, 1);
        protobuf_append_number(&response, WATCH_COMPACTED, cluster->compacted);
        deliver_response(feed_client, &response, monotonic_ms);
        return;
    }

    uint64_t first = feed_client->watch_revision;
    for (; feed_client->watch_revision <= last; feed_client->watch_revision++) {
        uint64_t revision = feed_client->watch_revision;
        bool has_fragments = feed_client->feed.has_fragments;
        bool is_long = !has_fragments && revision > first + RESPONSE_REVISIONS_MAX;
        if (!sends_fragments(feed_client) && (is_large(cluster, revision) || is_long)) {
            PROBE(OVERSIZED_RESPONSE);
            if (has_fragments) feed_client->failed_start_revision = first;
            change_feed_handle_oversized_response(&feed_client->feed);
            model_feed_client_disconnect(feed_client);
            return;
        }
        /* A compaction in etcd drops the deletions of its own revision. */
        bool is_repeat = revision == feed_client->feed.status.position.revision;
        append_events(cluster, revision, is_repeat && revision == cluster->compacted, &feed_client->unsent);
    }
}

static void open_watch(struct model_feed_client *feed_client, uint64_t monotonic_ms)
{
    feed_client->watch_revision = change_feed_begin_watch(&feed_client->feed);
    if (feed_client->watch_revision == feed_client->failed_start_revision) {
        world_fail("harmless", "a watch asks again for revision %" PRIu64 ", which was too large",
                   feed_client->watch_revision);
    }
    deliver_response(feed_client, &(struct buffer){0}, monotonic_ms);
}

void model_feed_client_disconnect(struct model_feed_client *feed_client)
{
    change_feed_end_watch(&feed_client->feed);
    buffer_free(&feed_client->unsent);
    feed_client->connected = NULL;
    feed_client->has_response = false;
    feed_client->watch_revision = feed_client->poll_at_ms = 0;
}

static void exchange_poll(struct model_feed_client *feed_client, uint64_t monotonic_ms, bool lags)
{
    const struct cluster *cluster = feed_client->connected;
    if (!feed_client->has_response && monotonic_ms >= feed_client->poll_at_ms) {
        feed_client->poll_at_ms = monotonic_ms + POLL_INTERVAL_MS;
        feed_client->poll = change_feed_begin_poll(&feed_client->feed, monotonic_ms);
        feed_client->polled_revision = cluster->revision;
        feed_client->polled_users = cluster->users;
        feed_client->has_response = true;
    }
    if (!feed_client->has_response || (lags && world_chance(200))) return;
    feed_client->has_response = false;
    feed_client->feed.status.target_record =
        cluster->has_archive ? TARGET_RECORD_HAS_ARCHIVE : TARGET_RECORD_NO_ARCHIVE;
    change_feed_note_users(&feed_client->feed, feed_client->polled_users, feed_client->poll.monotonic_ms, monotonic_ms);
    change_feed_end_poll(&feed_client->feed, feed_client->poll, cluster->id, feed_client->polled_revision,
                         feed_client->polled_users);
}

void model_feed_client_tick(struct model_feed_client *feed_client, uint64_t monotonic_ms, bool lags)
{
    const struct site *site = &sites[feed_client->site];
    const struct cluster *cluster = world.now_ms < site->unreachable_until_ms ? NULL : site->cluster;
    bool has_ended = feed_client->feed.may_watch && feed_state_has_ended(feed_client->feed.status.state);
    if (feed_client->connected != cluster || has_ended || (lags && world_chance(5)))
        model_feed_client_disconnect(feed_client);
    feed_client->connected = cluster;
    if (cluster == NULL) return;

    exchange_poll(feed_client, monotonic_ms, lags);
    if (change_feed_is_full(&feed_client->feed)) {
        PROBE(WATCH_PAUSED);
        return;
    }
    if (feed_client->feed.may_watch && feed_client->watch_revision == 0) open_watch(feed_client, monotonic_ms);
    if (feed_client->watch_revision == 0) return;

    if (feed_client->unsent.size == 0 && feed_client->watch_revision <= cluster->revision) {
        /* Never delay the first response: change_feed.c treats a second of silence as a compaction at its position. */
        uint64_t first = feed_client->watch_revision - !feed_client->feed.expects_repeat;
        uint64_t last = lags && world_chance(300) ? world_between(first, cluster->revision) : cluster->revision;
        if (last >= feed_client->watch_revision) begin_watch_response(feed_client, last, monotonic_ms);
    }
    send_fragments(feed_client, monotonic_ms, lags);
}
