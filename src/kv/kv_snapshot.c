/* kv_snapshot.c - writes the state as a snapshot's chunks, and loads it from them. Format:
   replog/files/snapshot_format.h. */
#include "kv/kv_snapshot.h"

#include <sys/param.h>

#include "base/mem.h"
#include "base/probe.h"
#include "kv/kv_internal.h"

/* ---- writing a snapshot ---- */

static void kv_snapshot_capture(struct kv *kv, struct kv_snapshot *snapshot, struct snapshot_header *header)
{
    store_leases_encode(kv->store, &snapshot->leases);
    content_scrub_encode(&kv->scrub, &snapshot->scrub);
    alarms_encode(&kv->alarms, &snapshot->alarms);
    if (kv->users->revision > 1) users_encode(kv->users, &snapshot->users);
    revision_times_encode(&kv->times, &snapshot->times);
    backup_registry_encode(&kv->backups, &snapshot->backups);
    prefix_quotas_encode(&kv->prefix_quotas, &snapshot->prefix_quotas);
    buffer_append(&snapshot->secret, kv->users->secret.data, kv->users->secret.size);
    snapshot->jump_distance = kv->jump_distance;
    store_snapshot_begin(kv->store, &snapshot->keys);
    header->position = store_current_revision(kv->store);
    header->floor = store_compacted_revision(kv->store);
}

#define LEASES_BYTES_MAX (SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET / STORE_LEASE_ITEM_BYTES * STORE_LEASE_ITEM_BYTES)

/* Writes one chunk of leases. Returns false if none are left. */
static bool kv_snapshot_write_leases(struct kv_snapshot *snapshot, struct snapshot_writer *writer, struct buffer *out)
{
    struct buffer *leases = &snapshot->leases;
    size_t size = MIN(leases->size, LEASES_BYTES_MAX);
    if (size == 0) return false;
    leases->size -= size; /* write leases from the end of the buffer, since their order doesn't matter */
    snapshot_write_chunk(writer, KV_CHUNK_LEASES, bytes_of(leases->data + leases->size, size), out);
    return true;
}

_Static_assert(SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET % REVISION_TIMES_MARKER_BYTES == 0,
               "a marker must not span two chunks");
_Static_assert(sizeof(struct backup_registry) <= SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET,
               "the backup registry must fit into one chunk");
_Static_assert(PREFIX_QUOTAS_MAX *(PREFIX_QUOTA_PATTERN_BYTES_MAX + 32) <= SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET,
               "the prefix quotas must fit into one chunk");

/* Moves bytes from the front of `left` into one snapshot chunk. Returns false if `left` is empty. */
static bool kv_snapshot_write_part(struct snapshot_writer *writer, enum kv_chunk type, struct buffer *left,
                                   struct buffer *out)
{
    size_t size = MIN(left->size, SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET);
    if (size == 0) return false;
    snapshot_write_chunk(writer, type, bytes_of(left->data, size), out);
    buffer_consume(left, size);
    return true;
}

void kv_snapshot_write_jump(struct snapshot_writer *writer, int64_t distance, struct buffer *out)
{
    uint8_t payload[8];
    put_u64(payload, (uint64_t)distance);
    snapshot_write_chunk(writer, KV_CHUNK_JUMP, bytes_of(payload, sizeof payload), out);
}

static void kv_snapshot_step(struct kv *kv, struct kv_snapshot *snapshot, struct snapshot_writer *writer,
                             struct buffer *out, bool *done)
{
    if (kv_snapshot_write_leases(snapshot, writer, out)) return;
    kv_snapshot_write_part(writer, KV_CHUNK_ALARMS, &snapshot->alarms, out);
    if (snapshot->omits_users) snapshot_write_chunk(writer, KV_CHUNK_USERS, bytes_of(NULL, 0), out);
    snapshot->omits_users = false;
    if (kv_snapshot_write_part(writer, KV_CHUNK_USERS, &snapshot->users, out)) return;
    if (kv_snapshot_write_part(writer, KV_CHUNK_TIMES, &snapshot->times, out)) return;
    kv_snapshot_write_part(writer, KV_CHUNK_BACKUPS, &snapshot->backups, out);
    kv_snapshot_write_part(writer, KV_CHUNK_PREFIX_QUOTAS, &snapshot->prefix_quotas, out);
    if (snapshot->scrub.size > 0) {
        snapshot_write_chunk(writer, KV_CHUNK_CONTENT_SCRUB, buffer_bytes(&snapshot->scrub), out);
        buffer_clear(&snapshot->scrub);
    } else {
        PROBE(SNAPSHOT_IN_STEPS);
    }
    buffer_clear(&snapshot->scratch);
    size_t target = SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET;
    if (kv->config.snapshot_step_bytes > 0) target = (size_t)kv->config.snapshot_step_bytes;
    snapshot->keys.overflows = kv->time->memory.overflows;
    store_snapshot_next(kv->store, &snapshot->keys, target, &snapshot->scratch);
    if (snapshot->scratch.size > 0) {
        snapshot_write_chunk(writer, KV_CHUNK_KEYS, buffer_bytes(&snapshot->scratch), out);
    }
    *done = snapshot->keys.done;
    if (*done && snapshot->secret.size > 0) {
        snapshot_write_chunk(writer, KV_CHUNK_TOKEN_SECRET, buffer_bytes(&snapshot->secret), out);
    }
    if (*done && snapshot->jump_distance != 0) kv_snapshot_write_jump(writer, snapshot->jump_distance, out);
    if (*done) kv_snapshot_write_part(writer, KV_CHUNK_REQUESTED_COMPACTION, &snapshot->requested_compaction, out);
}

static void kv_snapshot_release(struct kv *kv, struct kv_snapshot *snapshot)
{
    store_snapshot_end(kv->store, &snapshot->keys);
    kv->compaction_pending = true; /* compaction can now free the versions that the snapshot had pinned */
    buffer_free(&snapshot->scratch);
    buffer_free(&snapshot->leases);
    buffer_free(&snapshot->scrub);
    buffer_free(&snapshot->alarms);
    buffer_free(&snapshot->users);
    buffer_free(&snapshot->times);
    buffer_free(&snapshot->backups);
    buffer_free(&snapshot->prefix_quotas);
    buffer_free(&snapshot->secret);
    buffer_free(&snapshot->requested_compaction);
}

void kv_snapshot_begin(void *machine, struct snapshot_header *header)
{
    struct kv *kv = machine;
    kv->writes_snapshot = true;
    kv_snapshot_capture(kv, &kv->snapshot, header);

    /* Only a member's own snapshot has this chunk. A backup omits it. */
    if (kv->requested_compaction < header->floor)
        buffer_append_u64(&kv->snapshot.requested_compaction, (uint64_t)kv->requested_compaction);
}

void kv_snapshot_next(void *machine, struct snapshot_writer *writer, struct buffer *out, bool *done)
{
    kv_snapshot_step(machine, &((struct kv *)machine)->snapshot, writer, out, done);
}

void kv_snapshot_end(void *machine)
{
    struct kv *kv = machine;
    kv->writes_snapshot = false;
    kv_snapshot_release(kv, &kv->snapshot);
}

/* ---- loading a snapshot ---- */

void kv_load_begin(void *machine, const struct snapshot_header *header)
{
    struct kv *kv = machine;
    kv->load_scrub_seen = false;
    kv->load_jump_distance = 0;
    kv->load_requested_compaction = header->floor;
    content_scrub_init(&kv->load_scrub, &(struct content_scrub_limits){.interval = 0});
    kv->load_alarms = (struct alarms){.count = 0};
    memset(&kv->load_backups, 0, sizeof kv->load_backups);
    kv->load_store = store_new_seeded(kv_hash_seed(kv));
    store_set_compression(kv->load_store, kv->config.compresses);
    kv->loader = store_loader_new(kv->load_store, header->position, header->floor);
}

/* Loads the secret that signs auth tokens. An all-zero value, as found in a backup, means that there is no secret. */
static enum error kv_load_secret(struct kv *kv, struct bytes secret)
{
    bool is_set = false;
    for (size_t i = 0; i < secret.size; i++) is_set |= secret.data[i] != 0;
    bool has_valid_size = secret.size == USERS_SECRET_BYTES || secret.size == USERS_SECRET_BYTES_MAX;
    if (!has_valid_size || kv->load_secret.size > 0) return ERR_CORRUPT_FILE;
    if (is_set) buffer_append(&kv->load_secret, secret.data, secret.size);
    return ERR_OK;
}

static enum error kv_load_jump(struct kv *kv, struct bytes payload)
{
    if (payload.size != 8 || kv->load_jump_distance != 0) return ERR_CORRUPT_FILE;
    kv->load_jump_distance = (store_revision)get_u64(payload.data);
    return kv->load_jump_distance >= 2 && kv->load_jump_distance <= STORE_RESTORE_DISTANCE ? ERR_OK : ERR_CORRUPT_FILE;
}

static enum error kv_load_requested_compaction(struct kv *kv, struct bytes payload)
{
    if (payload.size != 8 || get_u64(payload.data) > INT64_MAX) return ERR_CORRUPT_FILE;
    /* The compacted revision may be lower than it was, if it was salvaged from a corrupt file. */
    kv->load_requested_compaction = MIN(kv->load_requested_compaction, (store_revision)get_u64(payload.data));
    return ERR_OK;
}

enum error kv_load_chunk(void *machine, uint8_t type, struct bytes payload)
{
    struct kv *kv = machine;
    if (type == KV_CHUNK_LEASES) return store_leases_decode(kv->load_store, payload);
    if (type == KV_CHUNK_ALARMS) return alarms_decode(&kv->load_alarms, payload);
    if (type == KV_CHUNK_TIMES) return revision_times_decode(&kv->load_times, payload);
    if (type == KV_CHUNK_BACKUPS) return backup_registry_decode(&kv->load_backups, payload);
    if (type == KV_CHUNK_PREFIX_QUOTAS) return prefix_quotas_decode(&kv->load_prefix_quotas, payload);
    if (type == KV_CHUNK_KEYS) return store_loader_feed(kv->loader, payload);
    if (type == KV_CHUNK_USERS) {
        buffer_append(&kv->load_users_chunks, payload.data, payload.size);
        return ERR_OK;
    }
    if (type == KV_CHUNK_TOKEN_SECRET) return kv_load_secret(kv, payload);
    if (type == KV_CHUNK_JUMP) return kv_load_jump(kv, payload);
    if (type == KV_CHUNK_REQUESTED_COMPACTION) return kv_load_requested_compaction(kv, payload);
    if (type != KV_CHUNK_CONTENT_SCRUB) return ERR_BAD_VERSION;
    if (kv->load_scrub_seen) return ERR_CORRUPT_FILE;
    kv->load_scrub_seen = true;
    return content_scrub_decode(&kv->load_scrub, payload);
}

enum error kv_load_finish(void *machine)
{
    struct kv *kv = machine;
    enum error error = store_loader_finish(kv->loader);
    kv->loader = NULL;
    revision_times_truncate(&kv->load_times, store_current_revision(kv->load_store));
    if (kv->load_users_chunks.size == 0) {
        kv->load_users = users_new();
    } else if (error == ERR_OK) {
        error = users_decode(buffer_bytes(&kv->load_users_chunks), &kv->load_users);
    }
    buffer_free(&kv->load_users_chunks);
    if (error == ERR_OK) kv->load_users->secret = kv->load_secret;
    if (error == ERR_OK) kv->load_secret = (struct buffer){0};
    return error;
}

void kv_load_abort(void *machine)
{
    struct kv *kv = machine;
    if (kv->loader != NULL) store_loader_free(kv->loader);
    store_free(kv->load_store);
    content_scrub_free(&kv->load_scrub);
    buffer_free(&kv->load_users_chunks);
    buffer_free(&kv->load_times.markers);
    kv->load_times.segment_count = 0;
    prefix_quotas_free(&kv->load_prefix_quotas);
    buffer_free(&kv->load_secret);
    users_free(kv->load_users);
    kv->load_users = NULL;
    kv->loader = NULL;
    kv->load_store = NULL;
}

void kv_load_commit(void *machine)
{
    struct kv *kv = machine;
    CHECK(!kv->lessor.leads); /* a running lessor would still point to the old store's leases */
    kv_expire_backups(kv, true);
    store_free(kv->store);
    content_scrub_free(&kv->scrub);
    kv->store = kv->load_store;
    kv->load_store = NULL;
    kv->changes_seen = store_change_count(kv->store);
    kv->store_number++;
    shares_free(&kv->lease_shares);
    shares_charge(&kv->lease_shares, 0, store_lease_count(kv->store));
    kv->scrub = kv->load_scrub;
    kv->alarms = kv->load_alarms;
    buffer_free(&kv->times.markers);
    kv->times = kv->load_times;
    kv->load_times = (struct revision_times){.markers = {0}};
    users_free(kv->users);
    kv->users = kv->load_users;
    kv->load_users = NULL;
    log_clock_reset(kv);
    kv->jump_distance = kv->load_jump_distance;
    kv->requested_compaction = kv->load_requested_compaction;
    kv->backups = kv->load_backups;
    prefix_quotas_free(&kv->prefix_quotas);
    kv->prefix_quotas = kv->load_prefix_quotas;
    kv->load_prefix_quotas = (struct prefix_quotas){0};
    if (kv->prefix_quotas.count > 0) PROBE(PREFIX_QUOTAS_LOADED);
    watch_registry_store_replaced(kv->watch_registry, kv->store);
    kv->compaction_pending = true; /* the snapshot might contain compacted versions */
}

/* ---- backups ---- */

struct kv_backup {
    struct kv *kv;
    LIST_ENTRY(kv_backup) in_kv;
    enum error error;     /* why it has expired */
    uint64_t store_bytes; /* when it began */
    struct kv_snapshot snapshot;
    struct snapshot_writer writer;
};

struct kv_backup *kv_backup_open(struct kv *kv, const struct kv_backup_options *options, struct buffer *out)
{
    struct kv_backup *backup = mem_alloc(sizeof *backup);
    *backup = (struct kv_backup){
        .kv = kv, .store_bytes = store_memory_bytes(kv->store), .writer = {.snapshot_id = options->snapshot_id}};
    LIST_INSERT_HEAD(&kv->open_backups, backup, in_kv);

    struct kv_snapshot *snapshot = &backup->snapshot;
    struct snapshot_header header;
    replog_snapshot_describe(kv->replog, options->snapshot_id, &header, &snapshot->scratch);
    kv_snapshot_capture(kv, snapshot, &header);
    snapshot_write_header(&backup->writer, &header, out);
    snapshot_write_chunk(&backup->writer, SNAPSHOT_CHUNK_DEDUP, buffer_bytes(&snapshot->scratch), out);

    snapshot->keys.is_backup = true;
    snapshot->keys.visit = options->visit;
    snapshot->keys.user = options->user;
    snapshot->omits_users = !options->has_users && snapshot->users.size > 0;
    if (snapshot->omits_users) buffer_clear(&snapshot->users);
    if (snapshot->secret.size > 0) memset(snapshot->secret.data, 0, snapshot->secret.size);
    return backup;
}

enum error kv_backup_error(const struct kv_backup *backup)
{
    return backup->error;
}

bool kv_backup_next(struct kv_backup *backup, struct buffer *out)
{
    CHECK(backup->error == ERR_OK && !backup->snapshot.keys.done);
    bool done = false;
    kv_snapshot_step(backup->kv, &backup->snapshot, &backup->writer, out, &done);
    if (done) snapshot_write_end(&backup->writer, out);
    return done;
}

static void kv_backup_release(struct kv_backup *backup)
{
    LIST_REMOVE(backup, in_kv);
    kv_snapshot_release(backup->kv, &backup->snapshot);
}

void kv_backup_close(struct kv_backup *backup)
{
    if (backup->error == ERR_OK) kv_backup_release(backup);
    mem_free(backup);
}

static bool kv_backup_retains_too_much(const struct kv_backup *backup)
{
    const struct kv *kv = backup->kv;
    uint64_t limit_bytes = kv->memory.measured.limit_bytes, margin_bytes = limit_bytes / KV_BACKUP_MARGIN_DIVISOR;
    if (limit_bytes == 0 || backup->snapshot.keys.compacted_revision == store_compacted_revision(kv->store))
        return false;
    return store_memory_bytes(kv->store) > MAX(limit_bytes - margin_bytes, backup->store_bytes + margin_bytes);
}

void kv_expire_backups(struct kv *kv, bool all)
{
    for (struct kv_backup *next, *backup = LIST_FIRST(&kv->open_backups); backup != NULL; backup = next) {
        next = LIST_NEXT(backup, in_kv);
        if (!all && !kv_backup_retains_too_much(backup)) continue;
        kv_backup_release(backup);
        backup->error = all ? ERR_NOT_READY : ERR_NO_MEMORY;
    }
}
