#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/param.h>

#include "base/crc32c.h"
#include "base/digest.h"
#include "base/hex.h"
#include "base/mem.h"
#include "etcd_files/bolt.h"
#include "etcd_files/etcd_db.h"
#include "etcd_files/etcd_wal.h"
#include "etcd_files/key_sort.h"
#include "etcd_files/key_value.h"
#include "kv/alarms.h"
#include "kv/content_scrub.h"
#include "kv/kv.h"
#include "kv/kv_snapshot.h"
#include "kv/users.h"
#include "proto/binary.h"
#include "proto/etcd_files.pb-c.h"
#include "replog/core/dedup.h"
#include "store/item_sequence.h"
#include "store/key_index.h"
#include "store/range_evaluation.h"
#include "store/store_leases.h"

/* The size of a key in the bucket "key": revision, '_', sub revision. A tombstone has an additional 't'. */
#define REVISION_BYTES 17u

/* When etcd compacts at revision R, it can also drop tombstones that were written at R itself. Each leaves a gap in R's
   sub revisions (see etcd_db_importer.gaps). An import fails if there are more gaps than this. */
#define GAPS_MAX (1u << 20)

/* In key order, the versions are scattered over the file. So this many bytes of each are prefetched, this many versions
   before it is read. */
#define PREFETCH_BYTES 256u
#define PREFETCH_DISTANCE 8u

struct etcd_db_importer {
    struct bolt bolt;
    struct etcd_db_options options;
    snapshot_chunk_consumer *consume;
    etcd_db_member_visitor *visit_member; /* only for etcd_db_read_members */
    void *user;
    char *text; /* receives the error message */
    struct snapshot_header *header;
    uint64_t chunk_count;
    struct buffer payload; /* the payload of the next chunk */
    size_t omitted_bytes;  /* of the values that this payload lacks */

    struct store *leases; /* a store without keys */

    struct arena unpacked; /* holds the last unpacked message */

    /* The versions of the keys. Each item is a bolt_item.element, since the values stay in etcd's file until they are
       emitted. The keys are copied, because the sort reads them repeatedly, and the file may not fit into memory. */
    struct keyed_item *versions;
    size_t version_count, version_capacity;
    struct arena keys;

    /* The last change that was read. It starts as the compaction revision, or as 1 if nothing was compacted. */
    store_revision last_revision;
    uint32_t last_sub_revision;
    bool lacks_change; /* reported only at the end, since a corrupt page that follows is the better explanation */

    /* These validate what is emitted, so that a node will be able to load the imported snapshot. */
    struct item_sequence emitted;
    struct buffer emitted_key;

    /* The sub revisions that are missing from revision R, where R is the revision at which etcd last compacted. That
       compaction can drop the tombstones written at R. Coracle's store requires contiguous sub revisions, so a
       placeholder key is emitted for each gap. Sub revisions after the last one that etcd kept need no placeholder. */
    struct buffer gaps;
    struct reader gaps_left; /* the gaps that haven't been emitted yet */
    uint32_t next_at_floor;
    uint32_t absent_key; /* the number of the next placeholder key */

    struct alarms alarms;
    struct users *users;
    bool users_enabled;
    struct etcd_db_facts facts;
};

__attribute__((format(printf, 2, 3))) static enum error import_set_corrupt(struct etcd_db_importer *importer,
                                                                           const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(importer->text, ERROR_TEXT_BYTES, format, arguments);
    va_end(arguments);
    return ERR_CORRUPT_FILE;
}

static enum error import_report_bolt_error(struct etcd_db_importer *importer)
{
    const struct bolt *bolt = &importer->bolt;
    return import_set_corrupt(importer, "page %" PRIu64 ": %s", bolt->bad_page, bolt->corruption);
}

static enum error import_open_bolt(struct etcd_db_importer *importer, struct bytes file)
{
    enum error error = bolt_open(&importer->bolt, file);
    if (error == ERR_CORRUPT_FILE) import_report_bolt_error(importer);
    if (error == ERR_BAD_VERSION) import_set_corrupt(importer, "unsupported bbolt format version");
    return error;
}

static uint64_t get_big_endian(const uint8_t *data)
{
    return __builtin_bswap64(get_u64(data));
}

static bool bolt_key_equals(struct bytes key, const char *name)
{
    return bytes_equal(key, bytes_of_string(name));
}

/* Unpacks a protobuf message. Returns NULL if it is malformed. The result is valid until another message is
   unpacked. */
static const void *import_unpack(struct etcd_db_importer *importer, const ProtobufCMessageDescriptor *type,
                                 struct bytes message)
{
    arena_reset(&importer->unpacked);
    return etcd_record_unpack(type, message, &importer->unpacked);
}

/* ---- reading buckets ---- */

typedef enum error (*item_handler)(struct etcd_db_importer *importer, const struct bolt_item *item);

/* Opens a cursor on a bucket. Returns ERR_NOT_FOUND if there is no such bucket. */
static enum error import_open_bucket(struct etcd_db_importer *importer, const char *name, struct bolt_cursor *cursor)
{
    struct bolt_bucket root = bolt_root(&importer->bolt);
    struct bolt_item item;
    bolt_cursor_open(cursor, &importer->bolt, &root);
    enum error error;
    while ((error = bolt_cursor_next(cursor, &item)) == ERR_OK) {
        if (!item.is_bucket || !bolt_key_equals(item.key, name)) continue;
        bolt_cursor_open(cursor, &importer->bolt, &item.bucket);
        break;
    }
    return error;
}

/* Calls `consume` for each item. A missing bucket is treated as empty, since old versions of etcd lack some buckets. */
static enum error import_bucket(struct etcd_db_importer *importer, const char *name, item_handler consume)
{
    struct bolt_cursor *cursor = mem_alloc(sizeof *cursor);
    struct bolt_item item;
    enum error error = import_open_bucket(importer, name, cursor);
    while (error == ERR_OK && (error = bolt_cursor_next(cursor, &item)) == ERR_OK) error = consume(importer, &item);
    mem_free(cursor);
    if (error == ERR_CORRUPT_FILE && importer->text[0] == '\0') return import_report_bolt_error(importer);
    return error == ERR_NOT_FOUND ? ERR_OK : error;
}

/* ---- emitting chunks ---- */

static enum error import_emit_chunk(struct etcd_db_importer *importer, uint8_t type, struct bytes payload)
{
    struct snapshot_chunk chunk = {.type = type, .payload = payload, .offset = importer->chunk_count++};
    return importer->consume(importer->user, importer->header, &chunk) ? ERR_OK : ERR_IO;
}

static enum error import_emit_payload(struct etcd_db_importer *importer, uint8_t type)
{
    enum error error =
        importer->payload.size == 0 ? ERR_OK : import_emit_chunk(importer, type, buffer_bytes(&importer->payload));
    buffer_clear(&importer->payload);
    importer->omitted_bytes = 0;
    return error;
}

/* ---- versions of keys ---- */

/* Decodes one version of a key from the bucket "key". Returns false if the element is malformed. *out points into the
   file. */
static bool import_read_version(const uint8_t *element, struct snapshot_item *out)
{
    struct bytes revision, message;
    bolt_element_get(element, &revision, &message);
    *out = (struct snapshot_item){.is_deletion = revision.size == REVISION_BYTES + 1};
    bool is_revision =
        revision.size == REVISION_BYTES || (out->is_deletion && revision.data[REVISION_BYTES] == (uint8_t)'t');
    if (!is_revision || revision.data[8] != (uint8_t)'_' || get_big_endian(revision.data + 9) > UINT32_MAX)
        return false;
    out->mod_revision = (store_revision)get_big_endian(revision.data);
    out->sub_revision = (uint32_t)get_big_endian(revision.data + 9);

    struct etcd_key_value kv;
    if (!etcd_key_value_read(message, &kv) || kv.has_wrong_wire_type) return false;
    out->key = kv.key;
    if (!out->is_deletion) {
        out->create_revision = (store_revision)kv.create_revision;
        out->version = (int64_t)kv.version;
        out->value = kv.value;
        out->lease = kv.lease;
    }
    return out->mod_revision > 1;
}

static enum error import_reject_history(struct etcd_db_importer *importer)
{
    return import_set_corrupt(importer, "the key history is inconsistent");
}

/* Adds to importer->gaps every sub revision that is missing between the previous change and this one. Must be called,
   in order, for each change that was made at the compaction revision. */
static enum error import_record_gaps(struct etcd_db_importer *importer, uint32_t sub_revision)
{
    if (sub_revision - importer->next_at_floor > GAPS_MAX - importer->gaps.size / sizeof(uint32_t)) {
        return import_set_corrupt(
            importer,
            "revision %" PRId64
            " is missing more than %u changes; compact to a later revision, and save a new snapshot",
            importer->header->floor, GAPS_MAX);
    }
    while (importer->next_at_floor < sub_revision) buffer_append_u32(&importer->gaps, importer->next_at_floor++);
    importer->next_at_floor = sub_revision + 1;
    return ERR_OK;
}

/* After the compaction revision, revisions must be consecutive, and so must the sub revisions of each revision. etcd's
   file is in that order. Must be called, in order, for each change after the compaction revision. */
static void import_follow_history(struct etcd_db_importer *importer, const struct snapshot_item *change)
{
    bool is_next = change->sub_revision == 0 ? change->mod_revision - 1 == importer->last_revision
                                             : change->mod_revision == importer->last_revision &&
                                                   change->sub_revision - 1 == importer->last_sub_revision;
    importer->last_revision = change->mod_revision;
    importer->last_sub_revision = change->sub_revision;
    if (!is_next) importer->lacks_change = true;
}

static enum error import_version(struct etcd_db_importer *importer, const struct bolt_item *item)
{
    struct snapshot_item version;
    if (item->is_bucket || !import_read_version(item->element, &version)) {
        return import_set_corrupt(importer, "record %zu of the key bucket is invalid", importer->version_count);
    }
    if (version.key.size > STORE_KEY_BYTES_MAX) {
        import_set_corrupt(importer,
                           "the key at revision %" PRId64
                           " has %zu bytes, but the maximum is %u; delete the key, compact, and save a new snapshot",
                           version.mod_revision, version.key.size, STORE_KEY_BYTES_MAX);
        return ERR_TOO_LARGE;
    }
    struct snapshot_header *header = importer->header;
    if (version.mod_revision > header->position) header->position = version.mod_revision;
    /* `etcdutl snapshot restore --bump-revision` stores an empty message, which only sets the revision. */
    if (item->value.size == 0 && !version.is_deletion) return ERR_OK;

    const char *key = arena_copy(&importer->keys, version.key.data, version.key.size);
    struct keyed_item kept = {.key = bytes_of(key, version.key.size), .item = item->element};
    MEM_APPEND(importer->versions, importer->version_count, importer->version_capacity, kept);
    if (version.mod_revision > header->floor) import_follow_history(importer, &version);
    return version.mod_revision == header->floor ? import_record_gaps(importer, version.sub_revision) : ERR_OK;
}

/* Reads the bucket "key", and raises header->position to the last revision. Sorts the versions by key, and those of one
   key from the newest to the oldest. */
static enum error import_versions(struct etcd_db_importer *importer)
{
    struct snapshot_header *header = importer->header;
    importer->last_revision = MAX(header->floor, 1);
    enum error error = import_bucket(importer, "key", import_version);
    if (error != ERR_OK) return error;
    if (importer->next_at_floor == 0 && header->floor > 1) buffer_append_u32(&importer->gaps, 0);
    if (header->floor > header->position) header->position = header->floor;
    if (importer->lacks_change || importer->last_revision != header->position) return import_reject_history(importer);

    /* The sort is stable, so the newest version must be first before it. */
    struct keyed_item *versions = importer->versions;
    for (size_t low = 0, high = importer->version_count; low + 1 < high; low++, high--) {
        struct keyed_item swapped = versions[low];
        versions[low] = versions[high - 1];
        versions[high - 1] = swapped;
    }
    key_sort(versions, importer->version_count);
    return ERR_OK;
}

/* Validates an item, and adds it to the next chunk. */
static enum error import_emit_item(struct etcd_db_importer *importer, struct snapshot_item *item)
{
    if (!item_sequence_add(&importer->emitted, buffer_bytes(&importer->emitted_key), item))
        return import_reject_history(importer);
    if (!item->same_key) buffer_set(&importer->emitted_key, item->key);

    if (importer->options.omits_values) {
        importer->omitted_bytes += item->value.size;
        item->value.size = 0;
    }
    snapshot_item_append(&importer->payload, item);
    bool is_full = importer->payload.size + importer->omitted_bytes >= SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET;
    return is_full ? import_emit_payload(importer, KV_CHUNK_KEYS) : ERR_OK;
}

/* Emits the placeholder keys that sort before the key of `next`, or all remaining ones if `next` is NULL. Each
   placeholder stands for a missing sub revision (see etcd_db_importer.gaps). */
static enum error import_emit_gaps(struct etcd_db_importer *importer, const struct snapshot_item *next)
{
    enum error error = ERR_OK;
    while (error == ERR_OK && reader_left(&importer->gaps_left) > 0) {
        if (next != NULL && !snapshot_absent_key_is_next(&importer->absent_key, next->key)) break;
        uint8_t key[SNAPSHOT_ABSENT_KEY_BYTES];
        struct snapshot_item deletion = snapshot_absent_item(importer->absent_key++, importer->header->floor,
                                                             reader_u32(&importer->gaps_left), key);
        error = import_emit_item(importer, &deletion);
    }
    return error;
}

/* Returns the version at `index`, and prefetches later ones: first the element, which has the address of the record. */
static struct snapshot_item import_version_at(const struct etcd_db_importer *importer, size_t index)
{
    const struct keyed_item *versions = importer->versions + index;
    if (index + 2 * PREFETCH_DISTANCE < importer->version_count) {
        __builtin_prefetch(versions[2 * PREFETCH_DISTANCE].item);
        struct bytes revision, message;
        bolt_element_get(versions[PREFETCH_DISTANCE].item, &revision, &message);
        for (size_t at = 0; at < MIN(revision.size + message.size, PREFETCH_BYTES); at += CACHE_LINE_BYTES)
            __builtin_prefetch(revision.data + at);
    }

    struct snapshot_item version;
    import_read_version(versions[0].item, &version);
    return version;
}

/* Emits all versions in key order. Skips compacted versions that etcd hasn't deleted from its database yet. */
static enum error import_emit_keys(struct etcd_db_importer *importer)
{
    store_revision floor = importer->header->floor;
    struct bytes last_key = {0};
    bool past_floor = false; /* the current key's remaining versions are compacted */
    enum error error = ERR_OK;
    importer->emitted = (struct item_sequence){.revision = importer->header->position, .compacted_revision = floor};
    importer->gaps_left = reader_of(buffer_bytes(&importer->gaps));
    for (size_t i = 0; error == ERR_OK && i < importer->version_count; i++) {
        struct snapshot_item item = import_version_at(importer, i);
        bool is_other = i == 0 || !bytes_equal(last_key, item.key);
        if (is_other) past_floor = false;
        last_key = item.key;
        bool is_compacted = item.mod_revision < floor && (past_floor || item.is_deletion);
        past_floor = item.mod_revision <= floor;
        if (is_compacted) continue;
        if (is_other) {
            error = import_emit_gaps(importer, &item);
            if (error != ERR_OK) break;
            /* If the key's lease doesn't exist, detach the key from that lease. Otherwise the members could diverge
               when a lease with the same id is granted later: the key would belong to the new lease only on members
               that load a snapshot afterward. */
            if (store_lease_find(importer->leases, item.lease) == NULL) item.lease = 0;
        } else {
            item.same_key = true;
            item.key = bytes_of(NULL, 0);
        }
        error = import_emit_item(importer, &item);
    }
    if (error == ERR_OK) error = import_emit_gaps(importer, NULL);
    if (error == ERR_OK && !item_sequence_may_end(&importer->emitted)) error = import_reject_history(importer);
    return error == ERR_OK ? import_emit_payload(importer, KV_CHUNK_KEYS) : error;
}

/* ---- the other buckets ---- */

static enum error import_meta(struct etcd_db_importer *importer, const struct bolt_item *item)
{
    struct snapshot_header *header = importer->header;
    bool compacts =
        bolt_key_equals(item->key, "scheduledCompactRev") || bolt_key_equals(item->key, "finishedCompactRev");
    if (compacts && item->value.size >= 8) {
        /* Use the revision of a scheduled compaction, too, even if etcd hadn't finished that compaction. */
        store_revision revision = (store_revision)get_big_endian(item->value.data);
        if (revision > header->floor) header->floor = revision;
    }
    if (item->value.size != 8) return ERR_OK;
    if (bolt_key_equals(item->key, "consistent_index"))
        header->index = importer->facts.consistent_index = get_big_endian(item->value.data);
    if (bolt_key_equals(item->key, "term")) header->term = get_big_endian(item->value.data);
    return ERR_OK;
}

static enum error import_emit_leases(struct etcd_db_importer *importer)
{
    enum error error = store_leases_decode(importer->leases, buffer_bytes(&importer->payload));
    if (error != ERR_OK) return import_set_corrupt(importer, "duplicate or missing lease id");
    return import_emit_payload(importer, KV_CHUNK_LEASES);
}

static enum error import_lease(struct etcd_db_importer *importer, const struct bolt_item *item)
{
    const EtcdFiles__Lease *lease = import_unpack(importer, &etcd_files__lease__descriptor, item->value);
    if (lease == NULL || lease->remainingttl < 0 || lease->remainingttl > lease->ttl) {
        return import_set_corrupt(importer, "a lease is invalid");
    }
    buffer_append_u64(&importer->payload, (uint64_t)lease->id);
    buffer_append_u64(&importer->payload, (uint64_t)lease->ttl);
    buffer_append_u64(&importer->payload, (uint64_t)lease->remainingttl);
    if (importer->payload.size < SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET) return ERR_OK;
    return import_emit_leases(importer);
}

static enum error import_alarm(struct etcd_db_importer *importer, const struct bolt_item *item)
{
    const Etcdserverpb__AlarmMember *alarm =
        import_unpack(importer, &etcdserverpb__alarm_member__descriptor, item->key);
    if (alarm == NULL) return import_set_corrupt(importer, "an alarm is invalid");

    struct alarm imported = {.member = alarm->memberid, .type = (uint64_t)alarm->alarm};
    if (alarm_type_is_known(imported.type) && alarms_set(&importer->alarms, imported, true)) return ERR_OK;
    return error_format(importer->text, ERR_BAD_VERSION,
                        "etcd has an alarm of an unknown type, or more than %u alarms. Start it, run `etcdctl alarm "
                        "disarm`, and retry",
                        ALARMS_MAX);
}

/* ---- users and roles: rebuilt by replaying the changes that create them ---- */

static enum error import_users_change(struct etcd_db_importer *importer, const struct users_change *change)
{
    enum error error = users_change(importer->users, change);
    if (error == ERR_OK) return ERR_OK;
    return import_set_corrupt(importer, "can't import the user or role \"%.*s\": %s", (int)change->name.size,
                              (const char *)change->name.data, error_text(error));
}

/* etcd can store several permissions of a role for one range, which add up. Older releases also store invalid
   permissions, which allow nothing. */
static enum error import_permission(struct etcd_db_importer *importer, struct bytes role_name,
                                    const Authpb__Permission *stored)
{
    struct permission permission = {.type = (enum permission_type)stored->permtype,
                                    .key = proto_bytes(stored->key),
                                    .range_end = proto_bytes(stored->range_end)};
    if (!permission_is_valid(&permission)) {
        struct range_span span = range_span_of(permission.key, permission.range_end);
        if (range_span_is_empty(&span)) importer->facts.has_inverted_permission = true;
        importer->facts.has_redundant_permission = true;
        return ERR_OK;
    }

    const struct permission *earlier = role_find_permission(users_find_role(importer->users, role_name), &permission);
    if (earlier != NULL) {
        if (earlier->type != permission.type) permission.type = PERMISSION_READ_WRITE;
        importer->facts.has_redundant_permission = true;
    }
    return import_users_change(importer,
                               &(struct users_change){ROLE_GRANT, .name = role_name, .permission = permission});
}

static enum error import_role(struct etcd_db_importer *importer, const struct bolt_item *item)
{
    const Authpb__Role *role = import_unpack(importer, &authpb__role__descriptor, item->value);
    if (role == NULL) return import_set_corrupt(importer, "a role is invalid");

    enum error error = import_users_change(importer, &(struct users_change){.kind = ROLE_ADD, .name = item->key});
    for (size_t i = 0; error == ERR_OK && i < role->n_keypermission; i++) {
        error = import_permission(importer, item->key, role->keypermission[i]);
    }
    return error;
}

static enum error import_user(struct etcd_db_importer *importer, const struct bolt_item *item)
{
    const EtcdFiles__User *user = import_unpack(importer, &etcd_files__user__descriptor, item->value);
    if (user == NULL) return import_set_corrupt(importer, "a user is invalid");

    struct users_change add = {.kind = USER_ADD,
                               .name = item->key,
                               .secret = proto_bytes(user->password),
                               .no_password = user->options != NULL && user->options->no_password};
    enum error error = import_users_change(importer, &add);
    for (size_t i = 0; error == ERR_OK && i < user->n_roles; i++) {
        struct users_change grant = {.kind = USER_GRANT, .name = item->key, .role = proto_bytes(user->roles[i])};
        error = import_users_change(importer, &grant);
    }
    return error;
}

static enum error import_auth(struct etcd_db_importer *importer, const struct bolt_item *item)
{
    if (bolt_key_equals(item->key, "authEnabled"))
        importer->users_enabled = item->value.size == 1 && item->value.data[0] == 1;
    if (bolt_key_equals(item->key, "authRevision") && item->value.size == 8)
        importer->facts.auth_revision = get_big_endian(item->value.data);
    return ERR_OK;
}

static enum error import_users(struct etcd_db_importer *importer)
{
    importer->users = users_new();
    enum error error = import_bucket(importer, "auth", import_auth);
    if (error == ERR_OK) error = import_bucket(importer, "authRoles", import_role);
    if (error == ERR_OK) error = import_bucket(importer, "authUsers", import_user);
    if (error == ERR_OK && importer->users_enabled) {
        error = import_users_change(importer, &(struct users_change){.kind = USERS_ENABLE});
    }

    /* etcd starts with the auth revision 1. */
    importer->facts.auth_revision = MAX(importer->facts.auth_revision, 1);
    /* Keep etcd's auth revision if it is higher, since clients may have seen it. It can be higher because etcd also
       counted changes to users and roles that were later undone. */
    importer->users->revision = MAX(importer->users->revision, importer->facts.auth_revision);
    return error;
}

static enum error import_emit_users(struct etcd_db_importer *importer)
{
    enum error error = import_users(importer);
    if (error != ERR_OK || importer->users->revision == 1) return error;

    struct buffer payload = {0};
    users_encode(importer->users, &payload);
    for (size_t at = 0; error == ERR_OK && at < payload.size; at += SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET) {
        size_t left = payload.size - at;
        size_t size = left < SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET ? left : SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET;
        error = import_emit_chunk(importer, KV_CHUNK_USERS, bytes_of(payload.data + at, size));
    }
    buffer_free(&payload);
    return error;
}

/* ---- the import ---- */

enum error etcd_db_check_digest(struct bytes *file, uint8_t *digest, char text[static ERROR_TEXT_BYTES])
{
    size_t over = file->size % SNAPSHOT_COPY_ALIGNMENT;
    bool has_digest = over == SHA256_BYTES;
    if (over != 0 && !has_digest && bolt_has_magic(*file)) {
        return error_format(text, ERR_CORRUPT_FILE,
                            "the file is truncated: %zu bytes follow the last page, instead of a SHA-256 checksum",
                            over);
    }
    if (has_digest) file->size -= SHA256_BYTES;
    digest_sha256(*file, digest);
    const uint8_t *expected = file->data + file->size;
    if (!has_digest || memcmp(digest, expected, SHA256_BYTES) == 0) return ERR_OK;

    char expected_hex[HEX_TEXT_BYTES(SHA256_BYTES)], actual_hex[HEX_TEXT_BYTES(SHA256_BYTES)];
    hex_encode(bytes_of(expected, SHA256_BYTES), expected_hex);
    hex_encode(bytes_of(digest, SHA256_BYTES), actual_hex);
    return error_format(text, ERR_CORRUPT_FILE, "expected sha256 %s, got %s: the file is corrupt or truncated",
                        expected_hex, actual_hex);
}

/* Like etcd_db_check_digest, but uses what the caller knows. */
static enum error import_check_digest(struct etcd_db_importer *importer, struct bytes *file, uint8_t *digest)
{
    const uint32_t *crc = importer->options.verified_crc;
    bool is_verified = crc != NULL && file->size % SNAPSHOT_COPY_ALIGNMENT == SHA256_BYTES &&
                       crc32c(0, file->data, file->size) == *crc;
    if (!is_verified) return etcd_db_check_digest(file, digest, importer->text);

    file->size -= SHA256_BYTES;
    memcpy(digest, file->data + file->size, SHA256_BYTES);
    return ERR_OK;
}

static enum error import_emit_dedup(struct etcd_db_importer *importer)
{
    struct dedup_table none;
    dedup_init(&none, KV_HISTORY_BYTES_BUDGET);
    dedup_encode(&none, &importer->payload);
    dedup_free(&none);
    return import_emit_payload(importer, SNAPSHOT_CHUNK_DEDUP);
}

static enum error import_emit_scrub(struct etcd_db_importer *importer)
{
    struct content_scrub scrub;
    content_scrub_init(&scrub, &CONTENT_SCRUB_LIMITS_DEFAULT);
    content_scrub_encode(&scrub, &importer->payload);
    content_scrub_free(&scrub);
    return import_emit_payload(importer, KV_CHUNK_CONTENT_SCRUB);
}

static enum error import_database(struct etcd_db_importer *importer, struct bytes file)
{
    struct snapshot_header *header = importer->header;
    uint8_t digest[SHA256_BYTES];
    enum error error = import_check_digest(importer, &file, digest);
    if (error != ERR_OK) return error;
    header->snapshot_id = get_u64(digest) | 1;
    error = import_open_bolt(importer, file);
    if (error == ERR_OK) error = import_bucket(importer, "meta", import_meta);
    if (error == ERR_OK) error = import_versions(importer);
    if (error == ERR_OK) error = import_emit_chunk(importer, SNAPSHOT_CHUNK_HEADER, bytes_of(NULL, 0));
    if (error == ERR_OK) error = import_emit_dedup(importer);
    if (error == ERR_OK) error = import_bucket(importer, "lease", import_lease);
    if (error == ERR_OK) error = import_emit_leases(importer);
    if (error == ERR_OK) error = import_bucket(importer, "alarm", import_alarm);
    if (error == ERR_OK) alarms_encode(&importer->alarms, &importer->payload);
    if (error == ERR_OK) error = import_emit_payload(importer, KV_CHUNK_ALARMS);
    if (error == ERR_OK) error = import_emit_users(importer);
    if (error == ERR_OK) error = import_emit_scrub(importer);
    if (error == ERR_OK) error = import_emit_keys(importer);
    return error == ERR_OK ? import_emit_chunk(importer, SNAPSHOT_CHUNK_END, bytes_of(NULL, 0)) : error;
}

enum error etcd_db_read(struct bytes file, snapshot_chunk_consumer *consume, void *user,
                        char text[static ERROR_TEXT_BYTES])
{
    return etcd_db_read_with(file, &(struct etcd_db_options){0}, consume, user, text);
}

enum error etcd_db_read_with(struct bytes file, const struct etcd_db_options *options, snapshot_chunk_consumer *consume,
                             void *user, char text[static ERROR_TEXT_BYTES])
{
    struct etcd_db_importer importer = {.options = *options, .consume = consume, .user = user, .text = text};
    importer.header = mem_alloc_zero(sizeof *importer.header);
    importer.header->index = importer.header->term = importer.header->position = 1;
    importer.leases = store_new();
    text[0] = '\0';
    enum error error = import_database(&importer, file);
    store_free(importer.leases);
    users_free(importer.users);
    buffer_free(&importer.payload);
    buffer_free(&importer.gaps);
    buffer_free(&importer.emitted_key);
    arena_free(&importer.unpacked);
    arena_free(&importer.keys);
    mem_free(importer.versions);
    mem_free(importer.header);
    return error;
}

static enum error import_member(struct etcd_db_importer *importer, const struct bolt_item *item)
{
    return importer->visit_member(importer->user, item->key, item->value, importer->text);
}

enum error etcd_db_read_members(struct bytes file, etcd_db_member_visitor *visit, void *user,
                                char text[static ERROR_TEXT_BYTES])
{
    struct etcd_db_importer importer = {.visit_member = visit, .user = user, .text = text};
    text[0] = '\0';
    enum error error = import_open_bolt(&importer, file);
    return error == ERR_OK ? import_bucket(&importer, "members", import_member) : error;
}

enum error etcd_db_read_facts(struct bytes file, struct etcd_db_facts *out, char text[static ERROR_TEXT_BYTES])
{
    struct etcd_db_importer importer = {.text = text, .header = mem_alloc_zero(sizeof *importer.header)};
    text[0] = '\0';
    enum error error = import_open_bolt(&importer, file);
    if (error == ERR_OK) error = import_bucket(&importer, "meta", import_meta);
    if (error == ERR_OK) error = import_users(&importer);
    *out = importer.facts;

    users_free(importer.users);
    arena_free(&importer.unpacked);
    mem_free(importer.header);
    return error;
}

/* ---- the revision ---- */

/* Raises header->position to the revision of the newest change. The bucket "key" is sorted by revision. */
static enum error import_last_revision(struct etcd_db_importer *importer)
{
    struct bolt_cursor *cursor = mem_alloc(sizeof *cursor);
    struct bolt_item item;
    enum error error = import_open_bucket(importer, "key", cursor);
    if (error == ERR_OK) error = bolt_cursor_last(cursor, &item);
    mem_free(cursor);
    if (error != ERR_OK) return error == ERR_NOT_FOUND ? ERR_OK : import_report_bolt_error(importer);

    struct snapshot_item version;
    if (item.is_bucket || !import_read_version(item.element, &version))
        return import_set_corrupt(importer, "the last record of the key bucket is invalid");
    importer->header->position = version.mod_revision;
    return ERR_OK;
}

static enum error import_member_id(struct etcd_db_importer *importer, const struct bolt_item *item)
{
    importer->header->cluster_id = bytes_hash(item->key, importer->header->cluster_id);
    return ERR_OK;
}

/* Opens the file, and sets the header's revisions without reading all keys. */
static enum error import_revisions(struct etcd_db_importer *importer, struct bytes file)
{
    struct snapshot_header *header = importer->header;
    *header = (struct snapshot_header){.position = 1};
    importer->text[0] = '\0';
    enum error error = import_open_bolt(importer, file);
    if (error == ERR_OK) error = import_bucket(importer, "meta", import_meta);
    if (error == ERR_OK) error = import_last_revision(importer);

    /* If the newest changes were deletions, a compaction may have removed them. */
    if (header->floor > header->position) header->position = header->floor;
    return error;
}

enum error etcd_db_read_origin(struct bytes file, struct snapshot_header *out, char text[static ERROR_TEXT_BYTES])
{
    struct etcd_db_importer importer = {.text = text, .header = out};
    enum error error = import_revisions(&importer, file);
    if (error == ERR_OK) error = import_bucket(&importer, "members", import_member_id);
    if (error == ERR_OK && out->cluster_id == 0 && file.size >= BOLT_PAGE_BYTES) {
        out->cluster_id = get_u64(file.data + ETCD_DB_ORIGIN_OFFSET);
        out->members.fork_id = get_u16(file.data + ETCD_DB_ORIGIN_OFFSET + 8);
    }
    return error;
}

enum error etcd_db_read_revision(struct bytes file, int64_t *revision, char text[static ERROR_TEXT_BYTES])
{
    struct snapshot_header *header = mem_alloc(sizeof *header);
    enum error error = import_revisions(&(struct etcd_db_importer){.text = text, .header = header}, file);
    *revision = header->position;
    mem_free(header);
    return error;
}

/* ---- snapshot status ---- */

enum error etcd_db_describe(struct bytes file, struct etcd_db_status *out, char text[static ERROR_TEXT_BYTES])
{
    struct etcd_db_importer importer = {.text = text};
    *out = (struct etcd_db_status){.hash = 0};
    text[0] = '\0';
    enum error error = import_open_bolt(&importer, file);
    if (error != ERR_OK) return error;
    struct bolt_cursor *buckets = mem_alloc(sizeof *buckets), *items = mem_alloc(sizeof *items);
    struct bolt_bucket root = bolt_root(&importer.bolt);
    bolt_cursor_open(buckets, &importer.bolt, &root);
    struct bolt_item bucket, item;
    while (error == ERR_OK && (error = bolt_cursor_next(buckets, &bucket)) == ERR_OK) {
        out->hash = crc32c(out->hash, bucket.key.data, bucket.key.size);
        if (!bucket.is_bucket) continue;
        bolt_cursor_open(items, &importer.bolt, &bucket.bucket);
        while ((error = bolt_cursor_next(items, &item)) == ERR_OK) {
            out->hash = crc32c(out->hash, item.key.data, item.key.size);
            out->hash = crc32c(out->hash, item.value.data, item.value.size);
            bool is_version = bolt_key_equals(item.key, "storageVersion") && item.value.size < sizeof out->version;
            if (is_version) memcpy(out->version, item.value.data, item.value.size);
        }
        if (error == ERR_NOT_FOUND) error = ERR_OK;
    }
    out->size_bytes = importer.bolt.page_count * importer.bolt.page_bytes;
    mem_free(buckets);
    mem_free(items);
    return error == ERR_NOT_FOUND ? ERR_OK : import_report_bolt_error(&importer);
}
