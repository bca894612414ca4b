#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/crc32c.h"
#include "base/digest.h"
#include "base/hex.h"
#include "base/mem.h"
#include "base/sort.h"
#include "codec/protobuf_message.h"
#include "etcd_files/bolt.h"
#include "etcd_files/etcd_db.h"
#include "kv/alarms.h"
#include "kv/content_scrub.h"
#include "kv/kv.h"
#include "kv/kv_chunks.h"
#include "kv/users.h"
#include "proto/binary.h"
#include "proto/etcd_files.pb-c.h"
#include "replog/command_sessions.h"
#include "store/store_leases.h"
#include "store/store_snapshot.h"

/* The size of a revision as the key of a version: the number, '_', and the sub revision. A deletion has a 't' after
   it. */
#define REVISION_BYTES 17u

/* The most changes that one revision may lack; see `gaps`. */
#define GAPS_MAX (1u << 20)

/* What is needed to sort a version of a key. Its value stays in the file until the version is given out. */
struct version {
    const uint8_t *element;
    store_revision mod_revision;
    uint32_t sub_revision;
    uint32_t key_bytes;
    uint8_t key[];
};

struct importing {
    struct bolt bolt;
    snapshot_taker *take;
    void *user;
    char *text; /* of an error */
    struct snapshot_header *header;
    uint64_t chunk_count;
    struct buffer payload; /* of the next chunk */

    /* Loads everything before it is given out, so that no data are accepted that a node couldn't start with. */
    struct store *store;
    struct store_loader *loader;

    struct arena unpacked; /* the last message */

    const void **versions; /* struct version, in version_arena */
    size_t version_count, version_capacity;
    struct arena version_arena;

    /* The sub revisions that are missing at the compacted revision, up to the last change that is left. etcd may have
       dropped deletions there, but a store numbers the changes of a revision without gaps. */
    struct buffer gaps;
    struct reader gaps_left; /* those that give_gaps hasn't given out yet */
    uint32_t next_at_floor;
    uint32_t absent_key; /* the number of the next one */

    struct alarms alarms;
    struct users *users;
    bool users_enabled;
    uint64_t users_revision;
};

static enum error corrupt(struct importing *importing, const char *format, ...) __attribute__((format(printf, 2, 3)));

static enum error corrupt(struct importing *importing, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(importing->text, ERROR_TEXT_BYTES, format, arguments);
    va_end(arguments);
    return ERR_CORRUPT_FILE;
}

static enum error bolt_corrupt(struct importing *importing)
{
    const struct bolt *bolt = &importing->bolt;
    return corrupt(importing, "page %" PRIu64 ": %s", bolt->bad_page, bolt->corruption);
}

static enum error open_bolt(struct importing *importing, struct bytes file)
{
    enum error error = bolt_open(&importing->bolt, file);
    if (error == ERR_CORRUPT_FILE) bolt_corrupt(importing);
    if (error == ERR_BAD_VERSION) corrupt(importing, "this version of the bbolt format isn't supported");
    return error;
}

static uint64_t get_big_endian(const uint8_t *data)
{
    return __builtin_bswap64(get_u64(data));
}

static bool is_named(struct bytes key, const char *name)
{
    return bytes_equal(key, bytes_of_string(name));
}

/* Returns a struct of `type`, which lives until the next call, or NULL if the message is invalid. */
static const void *unpack(struct importing *importing, const ProtobufCMessageDescriptor *type, struct bytes message)
{
    ProtobufCMessage *unpacked;
    arena_reset(&importing->unpacked);
    enum protobuf_verdict verdict =
        protobuf_unpack(type, message, PROTOBUF_MEMORY_BYTES_MAX + message.size, &importing->unpacked, &unpacked, NULL);
    return verdict == PROTOBUF_GOOD ? unpacked : NULL;
}

/* ---- giving chunks out ---- */

static enum error give(struct importing *importing, uint8_t type, struct bytes payload)
{
    struct snapshot_chunk chunk = {.type = type, .payload = payload, .offset = importing->chunk_count++};
    return importing->take(importing->user, importing->header, &chunk) ? ERR_OK : ERR_IO;
}

static enum error give_payload(struct importing *importing, uint8_t type)
{
    enum error error = importing->payload.size == 0 ? ERR_OK : give(importing, type, buffer_bytes(&importing->payload));
    buffer_clear(&importing->payload);
    return error;
}

/* ---- versions of keys ---- */

/* Returns false if the element is invalid. The views in *out live until the next message is unpacked. */
static bool read_version(struct importing *importing, const uint8_t *element, struct snapshot_item *out)
{
    struct bytes revision, message;
    bolt_item_again(element, &revision, &message);
    *out = (struct snapshot_item){.is_deletion = revision.size == REVISION_BYTES + 1};
    bool is_revision =
        revision.size == REVISION_BYTES || (out->is_deletion && revision.data[REVISION_BYTES] == (uint8_t)'t');
    if (!is_revision || revision.data[8] != (uint8_t)'_' || get_big_endian(revision.data + 9) > UINT32_MAX)
        return false;
    out->mod_revision = (store_revision)get_big_endian(revision.data);
    out->sub_revision = (uint32_t)get_big_endian(revision.data + 9);

    const Mvccpb__KeyValue *kv = unpack(importing, &mvccpb__key_value__descriptor, message);
    if (kv == NULL) return false;
    out->key = proto_bytes(kv->key);
    if (!out->is_deletion) {
        out->create_revision = kv->create_revision;
        out->version = kv->version;
        out->value = proto_bytes(kv->value);
        out->lease = (uint64_t)kv->lease;
    }
    return out->mod_revision > 1;
}

static struct bytes key_of(const struct version *version)
{
    return bytes_of(version->key, version->key_bytes);
}

/* Orders by key, and the versions of one key from the newest to the oldest. */
static int compare_versions(const void *a, const void *b, const void *user)
{
    (void)user;
    const struct version *left = a, *right = b;
    int order = bytes_compare(key_of(left), key_of(right));
    if (order != 0) return order;
    if (left->mod_revision != right->mod_revision) return left->mod_revision > right->mod_revision ? -1 : 1;
    return left->sub_revision > right->sub_revision ? -1 : 1;
}

/* Notes a change of the compacted revision. Sub revisions between the last one and this one are gaps. */
static enum error note_gaps(struct importing *importing, uint32_t sub_revision)
{
    if (sub_revision - importing->next_at_floor > GAPS_MAX - importing->gaps.size / sizeof(uint32_t)) {
        return corrupt(importing,
                       "revision %" PRId64 " lacks more than %u changes. Compact a later one, and save again",
                       importing->header->floor, GAPS_MAX);
    }
    while (importing->next_at_floor < sub_revision) buffer_append_u32(&importing->gaps, importing->next_at_floor++);
    importing->next_at_floor = sub_revision + 1;
    return ERR_OK;
}

static enum error note_version(struct importing *importing, const struct bolt_item *item)
{
    struct snapshot_item version;
    if (item->is_bucket || !read_version(importing, item->element, &version)) {
        return corrupt(importing, "version %zu of the keys is invalid", importing->version_count);
    }
    if (version.key.size > STORE_KEY_BYTES_MAX) {
        corrupt(importing,
                "the key of revision %" PRId64 " has %zu bytes; at most %u are possible here. Delete it, compact, and "
                "save again",
                version.mod_revision, version.key.size, STORE_KEY_BYTES_MAX);
        return ERR_TOO_LARGE;
    }
    struct snapshot_header *header = importing->header;
    if (version.mod_revision > header->position) header->position = version.mod_revision;
    /* `etcdutl snapshot restore --bump-revision` stores an empty message, which only sets the revision. */
    if (item->value.size == 0 && !version.is_deletion) return ERR_OK;

    struct version *kept = arena_alloc(&importing->version_arena, sizeof *kept + version.key.size);
    *kept = (struct version){item->element, version.mod_revision, version.sub_revision, (uint32_t)version.key.size};
    if (version.key.size > 0) memcpy(kept->key, version.key.data, version.key.size);
    MEM_GROW(importing->versions, importing->version_count, importing->version_capacity);
    importing->versions[importing->version_count++] = kept;
    return version.mod_revision == header->floor ? note_gaps(importing, version.sub_revision) : ERR_OK;
}

/* Gives out the versions that were collected, after a store has accepted them. */
static enum error give_collected(struct importing *importing)
{
    enum error error = store_loader_feed(importing->loader, buffer_bytes(&importing->payload));
    return error == ERR_OK ? give_payload(importing, KV_CHUNK_KEYS) : error;
}

static enum error give_if_full(struct importing *importing)
{
    return importing->payload.size < SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET ? ERR_OK : give_collected(importing);
}

/* Gives out the gaps whose keys come before that of `next`, or all of them if it is NULL. */
static enum error give_gaps(struct importing *importing, const struct snapshot_item *next)
{
    enum error error = ERR_OK;
    while (error == ERR_OK && reader_left(&importing->gaps_left) > 0) {
        if (next != NULL && !snapshot_absent_key_is_next(&importing->absent_key, next->key)) break;
        snapshot_append_absent_key(&importing->payload, importing->absent_key++, importing->header->floor,
                                   reader_u32(&importing->gaps_left));
        error = give_if_full(importing);
    }
    return error;
}

/* Leaves out compacted versions, since etcd may not have removed all of them yet. */
static enum error give_versions(struct importing *importing)
{
    store_revision floor = importing->header->floor;
    struct bytes last_key = {0};
    bool ended = false; /* older versions of that key are compacted */
    enum error error = ERR_OK;
    importing->gaps_left = reader_of(buffer_bytes(&importing->gaps));
    for (size_t i = 0; error == ERR_OK && i < importing->version_count; i++) {
        const struct version *version = importing->versions[i];
        struct snapshot_item item;
        read_version(importing, version->element, &item);
        bool is_other = i == 0 || !bytes_equal(last_key, item.key);
        if (is_other) ended = false;
        last_key = key_of(version);
        bool is_compacted = item.mod_revision < floor && (ended || item.is_deletion);
        ended = item.mod_revision <= floor;
        if (is_compacted) continue;
        if (is_other) {
            error = give_gaps(importing, &item);
            if (error != ERR_OK) break;
            /* A later lease with the same id would get the key, but only on members that load a snapshot. */
            if (store_lease_find(importing->store, item.lease) == NULL) item.lease = 0;
        } else {
            item.same_key = true;
            item.key = bytes_of(NULL, 0);
        }
        snapshot_item_append(&importing->payload, &item);
        error = give_if_full(importing);
    }
    if (error == ERR_OK) error = give_gaps(importing, NULL);
    return error == ERR_OK ? give_collected(importing) : error;
}

static enum error give_keys(struct importing *importing)
{
    enum error error = give_versions(importing);
    if (error == ERR_IO) return error;
    enum error loaded = store_loader_finish(importing->loader);
    importing->loader = NULL;
    return loaded == ERR_OK ? error : corrupt(importing, "the versions of the keys contradict each other");
}

/* ---- the other buckets ---- */

typedef enum error (*item_taker)(struct importing *importing, const struct bolt_item *item);

/* Takes nothing if there is no such bucket, since old versions of etcd lack some. */
static enum error read_bucket(struct importing *importing, const char *name, item_taker take)
{
    struct bolt_bucket root = bolt_root(&importing->bolt);
    struct bolt_cursor *cursor = mem_alloc(sizeof *cursor);
    struct bolt_item item;
    bool found = false;
    bolt_cursor_open(cursor, &importing->bolt, &root);
    enum error error;
    while ((error = bolt_cursor_next(cursor, &item)) == ERR_OK) {
        found = item.is_bucket && is_named(item.key, name);
        if (found) break;
    }
    if (found) {
        struct bolt_bucket bucket = item.bucket;
        bolt_cursor_open(cursor, &importing->bolt, &bucket);
        while ((error = bolt_cursor_next(cursor, &item)) == ERR_OK) {
            error = take(importing, &item);
            if (error != ERR_OK) break;
        }
    }
    mem_free(cursor);
    if (error == ERR_CORRUPT_FILE && importing->text[0] == '\0') return bolt_corrupt(importing);
    return error == ERR_NOT_FOUND ? ERR_OK : error;
}

static enum error take_meta(struct importing *importing, const struct bolt_item *item)
{
    struct snapshot_header *header = importing->header;
    bool compacts = is_named(item->key, "scheduledCompactRev") || is_named(item->key, "finishedCompactRev");
    if (compacts && item->value.size >= 8) {
        /* A scheduled compaction counts, even if the work isn't done. */
        store_revision revision = (store_revision)get_big_endian(item->value.data);
        if (revision > header->floor) header->floor = revision;
    }
    if (item->value.size != 8) return ERR_OK;
    if (is_named(item->key, "consistent_index")) header->index = get_big_endian(item->value.data);
    if (is_named(item->key, "term")) header->term = get_big_endian(item->value.data);
    return ERR_OK;
}

static enum error give_leases(struct importing *importing)
{
    enum error error = store_leases_decode(importing->store, buffer_bytes(&importing->payload));
    if (error != ERR_OK) return corrupt(importing, "two leases have the same id, or one has none");
    return give_payload(importing, KV_CHUNK_LEASES);
}

static enum error take_lease(struct importing *importing, const struct bolt_item *item)
{
    const EtcdFiles__Lease *lease = unpack(importing, &etcd_files__lease__descriptor, item->value);
    if (lease == NULL || lease->remainingttl < 0 || lease->remainingttl > lease->ttl) {
        return corrupt(importing, "a lease is invalid");
    }
    buffer_append_u64(&importing->payload, (uint64_t)lease->id);
    buffer_append_u64(&importing->payload, (uint64_t)lease->ttl);
    buffer_append_u64(&importing->payload, (uint64_t)lease->remainingttl);
    if (importing->payload.size < SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET) return ERR_OK;
    return give_leases(importing);
}

static enum error take_alarm(struct importing *importing, const struct bolt_item *item)
{
    const Etcdserverpb__AlarmMember *alarm = unpack(importing, &etcdserverpb__alarm_member__descriptor, item->key);
    if (alarm == NULL) return corrupt(importing, "an alarm is invalid");
    alarms_set(&importing->alarms, (struct alarm){.member = alarm->memberid, .type = (uint64_t)alarm->alarm}, true);
    return ERR_OK;
}

/* ---- users and roles: made anew by the changes that lead to them ---- */

static enum error change_users(struct importing *importing, const struct users_change *change)
{
    enum error error = users_change(importing->users, change);
    if (error == ERR_OK) return ERR_OK;
    return corrupt(importing, "users and roles, at \"%.*s\": %s", (int)change->name.size,
                   (const char *)change->name.data, error_text(error));
}

static enum error take_permission(struct importing *importing, struct bytes role, const Authpb__Permission *permission)
{
    if ((unsigned)permission->permtype > PERMISSION_READ_WRITE) return corrupt(importing, "a role is invalid");
    struct users_change grant = {.kind = ROLE_GRANT,
                                 .name = role,
                                 .permission = {.type = (enum permission_type)permission->permtype,
                                                .key = proto_bytes(permission->key),
                                                .range_end = proto_bytes(permission->range_end)}};
    return change_users(importing, &grant);
}

static enum error take_role(struct importing *importing, const struct bolt_item *item)
{
    const Authpb__Role *role = unpack(importing, &authpb__role__descriptor, item->value);
    if (role == NULL) return corrupt(importing, "a role is invalid");

    enum error error = change_users(importing, &(struct users_change){.kind = ROLE_ADD, .name = item->key});
    for (size_t i = 0; error == ERR_OK && i < role->n_keypermission; i++) {
        error = take_permission(importing, item->key, role->keypermission[i]);
    }
    return error;
}

static enum error take_user(struct importing *importing, const struct bolt_item *item)
{
    const EtcdFiles__User *user = unpack(importing, &etcd_files__user__descriptor, item->value);
    if (user == NULL) return corrupt(importing, "a user is invalid");

    struct users_change add = {.kind = USER_ADD,
                               .name = item->key,
                               .secret = proto_bytes(user->password),
                               .no_password = user->options != NULL && user->options->no_password};
    enum error error = change_users(importing, &add);
    for (size_t i = 0; error == ERR_OK && i < user->n_roles; i++) {
        struct users_change grant = {.kind = USER_GRANT, .name = item->key, .role = proto_bytes(user->roles[i])};
        error = change_users(importing, &grant);
    }
    return error;
}

static enum error take_auth(struct importing *importing, const struct bolt_item *item)
{
    if (is_named(item->key, "authEnabled"))
        importing->users_enabled = item->value.size == 1 && item->value.data[0] == 1;
    if (is_named(item->key, "authRevision") && item->value.size == 8)
        importing->users_revision = get_big_endian(item->value.data);
    return ERR_OK;
}

static enum error give_users(struct importing *importing)
{
    importing->users = users_new();
    enum error error = read_bucket(importing, "auth", take_auth);
    if (error == ERR_OK) error = read_bucket(importing, "authRoles", take_role);
    if (error == ERR_OK) error = read_bucket(importing, "authUsers", take_user);
    if (error == ERR_OK && importing->users_enabled) {
        error = change_users(importing, &(struct users_change){.kind = USERS_ENABLE});
    }
    if (error != ERR_OK || importing->users->revision <= 1) return error;
    /* Clients may know a higher revision, since some of the changes that it counts are gone. */
    if (importing->users->revision < importing->users_revision) importing->users->revision = importing->users_revision;
    struct buffer payload = {0};
    users_encode(importing->users, &payload);
    for (size_t at = 0; error == ERR_OK && at < payload.size; at += SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET) {
        size_t left = payload.size - at;
        size_t size = left < SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET ? left : SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET;
        error = give(importing, KV_CHUNK_USERS, bytes_of(payload.data + at, size));
    }
    buffer_free(&payload);
    return error;
}

/* ---- all of it ---- */

enum error etcd_db_check_digest(struct bytes *file, uint8_t *digest, char text[static ERROR_TEXT_BYTES])
{
    size_t over = file->size % SNAPSHOT_COPY_ALIGNMENT;
    bool has_digest = over == SHA256_BYTES;
    if (over != 0 && !has_digest && bolt_has_magic(*file)) {
        snprintf(text, ERROR_TEXT_BYTES, "%zu bytes follow the last page, where a backup has its SHA-256: it was cut",
                 over);
        return ERR_CORRUPT_FILE;
    }
    if (has_digest) file->size -= SHA256_BYTES;
    digest_sha256(*file, digest);
    const uint8_t *expected = file->data + file->size;
    if (!has_digest || memcmp(digest, expected, SHA256_BYTES) == 0) return ERR_OK;

    char expected_hex[HEX_TEXT_BYTES(SHA256_BYTES)], actual_hex[HEX_TEXT_BYTES(SHA256_BYTES)];
    hex_encode(bytes_of(expected, SHA256_BYTES), expected_hex);
    hex_encode(bytes_of(digest, SHA256_BYTES), actual_hex);
    snprintf(text, ERROR_TEXT_BYTES, "expected sha256 %s, got %s: the file is corrupt or truncated", expected_hex,
             actual_hex);
    return ERR_CORRUPT_FILE;
}

static enum error give_sessions(struct importing *importing)
{
    struct sessions none;
    sessions_init(&none, KV_HISTORY_BYTES_BUDGET);
    sessions_encode(&none, &importing->payload);
    sessions_free(&none);
    return give_payload(importing, SNAPSHOT_CHUNK_SESSIONS);
}

static enum error give_scrub(struct importing *importing)
{
    struct content_scrub scrub;
    content_scrub_init(&scrub, &CONTENT_SCRUB_LIMITS_DEFAULT);
    content_scrub_encode(&scrub, &importing->payload);
    content_scrub_free(&scrub);
    return give_payload(importing, KV_CHUNK_CONTENT_SCRUB);
}

static void sort_versions(struct importing *importing)
{
    if (importing->next_at_floor == 0 && importing->header->floor > 1) buffer_append_u32(&importing->gaps, 0);
    if (importing->header->floor > importing->header->position) importing->header->position = importing->header->floor;
    sort_pointers(importing->versions, importing->version_count, compare_versions, NULL);
}

static enum error read_all(struct importing *importing, struct bytes file)
{
    struct snapshot_header *header = importing->header;
    uint8_t digest[SHA256_BYTES];
    enum error error = etcd_db_check_digest(&file, digest, importing->text);
    if (error != ERR_OK) return error;
    header->snapshot_id = get_u64(digest) | 1;
    error = open_bolt(importing, file);
    if (error == ERR_OK) error = read_bucket(importing, "meta", take_meta);
    if (error == ERR_OK) error = read_bucket(importing, "key", note_version);
    if (error != ERR_OK) return error;
    sort_versions(importing);
    importing->loader = store_loader_new(importing->store, header->position, header->floor);
    error = give(importing, SNAPSHOT_CHUNK_HEADER, bytes_of(NULL, 0));
    if (error == ERR_OK) error = give_sessions(importing);
    if (error == ERR_OK) error = read_bucket(importing, "lease", take_lease);
    if (error == ERR_OK) error = give_leases(importing);
    if (error == ERR_OK) error = read_bucket(importing, "alarm", take_alarm);
    if (error == ERR_OK) alarms_encode(&importing->alarms, &importing->payload);
    if (error == ERR_OK) error = give_payload(importing, KV_CHUNK_ALARMS);
    if (error == ERR_OK) error = give_users(importing);
    if (error == ERR_OK) error = give_scrub(importing);
    if (error == ERR_OK) error = give_keys(importing);
    return error == ERR_OK ? give(importing, SNAPSHOT_CHUNK_END, bytes_of(NULL, 0)) : error;
}

enum error etcd_db_read(struct bytes file, snapshot_taker *take, void *user, char text[static ERROR_TEXT_BYTES])
{
    struct importing importing = {.take = take, .user = user, .text = text};
    importing.header = mem_alloc_zero(sizeof *importing.header);
    importing.header->index = importing.header->term = importing.header->position = 1;
    importing.store = store_new();
    text[0] = '\0';
    enum error error = read_all(&importing, file);
    if (importing.loader != NULL) store_loader_free(importing.loader);
    store_free(importing.store);
    users_free(importing.users);
    buffer_free(&importing.payload);
    buffer_free(&importing.gaps);
    arena_free(&importing.unpacked);
    arena_free(&importing.version_arena);
    mem_free(importing.versions);
    mem_free(importing.header);
    return error;
}

/* ---- the facts for etcdutl ---- */

enum error etcd_db_describe(struct bytes file, struct etcd_db_status *out, char text[static ERROR_TEXT_BYTES])
{
    struct importing importing = {.text = text};
    *out = (struct etcd_db_status){.hash = 0};
    text[0] = '\0';
    enum error error = open_bolt(&importing, file);
    if (error != ERR_OK) return error;
    struct bolt_cursor *buckets = mem_alloc(sizeof *buckets), *items = mem_alloc(sizeof *items);
    struct bolt_bucket root = bolt_root(&importing.bolt);
    bolt_cursor_open(buckets, &importing.bolt, &root);
    struct bolt_item bucket, item;
    while (error == ERR_OK && (error = bolt_cursor_next(buckets, &bucket)) == ERR_OK) {
        out->hash = crc32c(out->hash, bucket.key.data, bucket.key.size);
        if (!bucket.is_bucket) continue;
        bolt_cursor_open(items, &importing.bolt, &bucket.bucket);
        while ((error = bolt_cursor_next(items, &item)) == ERR_OK) {
            out->hash = crc32c(out->hash, item.key.data, item.key.size);
            out->hash = crc32c(out->hash, item.value.data, item.value.size);
            bool is_version = is_named(item.key, "storageVersion") && item.value.size < sizeof out->version;
            if (is_version) memcpy(out->version, item.value.data, item.value.size);
        }
        if (error == ERR_NOT_FOUND) error = ERR_OK;
    }
    out->size_bytes = importing.bolt.page_count * importing.bolt.page_bytes;
    mem_free(buckets);
    mem_free(items);
    return error == ERR_NOT_FOUND ? ERR_OK : bolt_corrupt(&importing);
}
