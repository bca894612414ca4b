#include <inttypes.h>
#include <stdlib.h>

#include "base/arena.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/sort.h"
#include "codec/protobuf_message.h"
#include "etcd_files/bolt.h"
#include "etcd_files/etcd_db.h"
#include "kv/alarms.h"
#include "kv/kv_snapshot.h"
#include "kv/prefix_quota.h"
#include "kv/users.h"
#include "proto/binary.h"
#include "proto/etcd_files.pb-c.h"
#include "store/store_leases.h"
#include "store/store_snapshot.h"

/* One step of the export reads or writes about STEP_BYTES, or processes at most STEP_VERSIONS key versions. */
#define STEP_BYTES (128u * 1024)
#define STEP_VERSIONS 8192u
/* In revision order, the versions are scattered over memory. Each is prefetched this many versions before it is
   written. */
#define PREFETCH_DISTANCE 8u

/* The location of one version of a key in the snapshot file, or in the store. */
struct exported_version {
    store_revision revision;
    uint32_t sub_revision;
    uint32_t item_bytes, key_bytes;
    uint32_t checksum; /* CRC-32C of the item, its key and its base, to verify them when they are reread */
    union {
        uint64_t item_at;
        const struct store_record *record;
    };
    uint64_t key_at;
    uint64_t message_bytes; /* the encoded size of the version as an mvccpb.KeyValue */
    bool is_deletion;
    /* The base of a compressed value, if an earlier item of the chunk contains it. Otherwise these are 0. */
    uint8_t base_slot;
    uint16_t base_bytes;
    uint64_t base_at;
};
_Static_assert(VALUE_BASE_BYTES_MAX <= UINT16_MAX, "the size of a base must fit into base_bytes");

enum export_phase { READ, SORT_LEASES, SORT_VERSIONS, MEASURE, WRITE, DONE };

struct etcd_db_writer {
    enum export_phase phase;
    char *path;
    uint64_t offset; /* the number of bytes read so far */
    struct snapshot_reader *reader;
    struct snapshot_header *header;
    struct buffer leases, users_payload;
    struct users *users;
    struct alarms alarms;
    uint32_t omitted_quota_count;

    struct arena arena;
    /* The most recent version whose snapshot item included its key. A snapshot item with same_key set omits its key,
       and shares the key of this version. */
    const struct exported_version *last_key;
    struct buffer key; /* a copy of the key bytes of the version `last_key` */
    struct pointer_array {
        const void **items, **scratch;
        size_t count, capacity;
    } versions, sorted_leases;
    struct sort_steps sort;

    size_t next; /* the next version to measure or to write; the leases are numbered after the versions */
    struct bolt_writer bolt;
    struct buffer item;
};

static void append_pointer(struct pointer_array *pointer_array, const void *pointer)
{
    MEM_APPEND(pointer_array->items, pointer_array->count, pointer_array->capacity, pointer);
}

static void free_pointers(struct pointer_array *pointer_array)
{
    mem_free(pointer_array->items);
    mem_free(pointer_array->scratch);
}

struct etcd_db_writer *etcd_db_writer_new(const char *snapshot_path)
{
    struct etcd_db_writer *writer = mem_alloc_zero(sizeof *writer);
    writer->path = mem_copy_string(snapshot_path != NULL ? snapshot_path : "the store");
    writer->reader = snapshot_reader_new();
    return writer;
}

void etcd_db_writer_free(struct etcd_db_writer *writer)
{
    if (writer == NULL) return;
    snapshot_reader_free(writer->reader);
    users_free(writer->users);
    free_pointers(&writer->versions);
    free_pointers(&writer->sorted_leases);
    arena_free(&writer->arena);
    bolt_writer_free(&writer->bolt);
    buffer_free(&writer->leases);
    buffer_free(&writer->users_payload);
    buffer_free(&writer->item);
    buffer_free(&writer->key);
    mem_free(writer->header);
    mem_free(writer->path);
    mem_free(writer);
}

bool etcd_db_writer_done(const struct etcd_db_writer *writer)
{
    return writer->phase == DONE;
}

uint32_t etcd_db_writer_omitted_quota_count(const struct etcd_db_writer *writer)
{
    return writer->omitted_quota_count;
}

uint64_t etcd_db_writer_file_bytes(const struct etcd_db_writer *writer)
{
    return bolt_writer_file_bytes(&writer->bolt);
}

static enum error export_set_corrupt(const struct etcd_db_writer *writer, uint64_t offset, const char *what, char *text)
{
    return error_format(text, ERR_CORRUPT_FILE, "%.500s: offset %" PRIu64 ": %s", writer->path, offset, what);
}

/* ---- reading the snapshot ---- */

/* Converts a snapshot item to etcd's KeyValue, which points into `item` and `key`. For a tombstone, only the key is
   set. */
static Mvccpb__KeyValue export_key_value(const struct snapshot_item *item, struct bytes key)
{
    Mvccpb__KeyValue message = MVCCPB__KEY_VALUE__INIT;
    message.key = proto_binary(key);
    if (item->is_deletion) return message;
    message.create_revision = item->create_revision;
    message.mod_revision = item->mod_revision;
    message.version = item->version;
    message.value = proto_binary(item->value);
    message.lease = (int64_t)item->lease;
    return message;
}

static Mvccpb__KeyValue export_record(const struct store_record *record, struct bytes value)
{
    struct snapshot_item item = snapshot_item_of(record);
    item.value = value;
    return export_key_value(&item, store_record_key(record));
}

void etcd_db_writer_add_record(struct etcd_db_writer *writer, const struct store_record *record)
{
    /* Only the value's size is used, so it needn't be decompressed. */
    Mvccpb__KeyValue message = export_record(record, bytes_of(record, record->value_bytes));
    struct exported_version *version = arena_alloc(&writer->arena, sizeof *version);
    *version = (struct exported_version){.revision = record->mod_revision,
                                         .sub_revision = store_record_sub_revision(record),
                                         .is_deletion = store_record_is_tombstone(record),
                                         .record = record,
                                         .message_bytes = protobuf_c_message_get_packed_size(&message.base)};
    append_pointer(&writer->versions, version);
}

static bool export_index_keys(struct etcd_db_writer *writer, const struct snapshot_chunk *chunk)
{
    struct snapshot_item_reader reader;
    snapshot_item_reader_open(&reader, chunk->payload);
    struct snapshot_item item;
    while (snapshot_item_next(&reader, &item)) {
        struct exported_version *version = arena_alloc(&writer->arena, sizeof *version);
        const struct exported_version *key = writer->last_key;
        if (item.same_key && key == NULL) {
            reader.input.failed = true;
            break;
        }
        uint64_t payload_at = chunk->offset + SNAPSHOT_CHUNK_HEADER_BYTES;
        *version = (struct exported_version){
            .revision = item.mod_revision,
            .sub_revision = item.sub_revision,
            .is_deletion = item.is_deletion,
            .item_bytes = (uint32_t)item.bytes.size,
            .item_at = payload_at + (uint64_t)(item.bytes.data - chunk->payload.data),
        };
        if (item.same_key) {
            version->key_bytes = key->key_bytes;
            version->key_at = key->key_at;
        } else {
            version->key_bytes = (uint32_t)item.key.size;
            version->key_at = payload_at + (uint64_t)(item.key.data - chunk->payload.data);
            buffer_set(&writer->key, item.key);
            writer->last_key = version;
        }
        uint32_t checksum = crc32c(0, item.bytes.data, item.bytes.size);
        version->checksum = crc32c(checksum, writer->key.data, writer->key.size);
        if (item.base_slot > 0 && !item.contains_base) {
            struct bytes base = item.compressed.base;
            version->base_slot = item.base_slot;
            version->base_bytes = (uint16_t)base.size;
            version->base_at = payload_at + (uint64_t)(base.data - chunk->payload.data);
            version->checksum = crc32c(version->checksum, base.data, base.size);
        }
        Mvccpb__KeyValue message = export_key_value(&item, buffer_bytes(&writer->key));
        version->message_bytes = protobuf_c_message_get_packed_size(&message.base);
        append_pointer(&writer->versions, version);
    }
    return snapshot_item_reader_close(&reader);
}

static enum error export_read_chunk(struct etcd_db_writer *writer, const struct snapshot_chunk *chunk, char *text)
{
    bool good = true;
    if (kv_chunk_marks_missing_users(chunk)) {
        return error_format(text, ERR_DENIED,
                            "this data lacks the cluster's users, so an etcd that is restored from it would be open to "
                            "every client; save it without --format=etcd, restore that with `coracle restore`, and "
                            "back up the restored cluster");
    }
    if (chunk->type == KV_CHUNK_LEASES) {
        buffer_append(&writer->leases, chunk->payload.data, chunk->payload.size);
    } else if (chunk->type == KV_CHUNK_USERS) {
        buffer_append(&writer->users_payload, chunk->payload.data, chunk->payload.size);
    } else if (chunk->type == KV_CHUNK_ALARMS) {
        good = alarms_decode(&writer->alarms, chunk->payload) == ERR_OK;
    } else if (chunk->type == KV_CHUNK_PREFIX_QUOTAS) {
        struct prefix_quotas quotas = {0};
        good = prefix_quotas_decode(&quotas, chunk->payload) == ERR_OK;
        writer->omitted_quota_count = quotas.count;
        prefix_quotas_free(&quotas);
    } else if (chunk->type == KV_CHUNK_KEYS) {
        good = export_index_keys(writer, chunk);
    } else if (chunk->type == KV_CHUNK_JUMP) {
        /* etcd's format can't say that, so etcd would use revisions again that the old cluster has used. */
        return error_format(
            text, ERR_UNSUPPORTED,
            "this cluster was restored or forked, and its revisions haven't jumped ahead yet; start it until it "
            "has a leader, and try again");
    }
    return good ? ERR_OK : export_set_corrupt(writer, chunk->offset, "invalid chunk", text);
}

static int export_compare_leases(const void *a, const void *b, const void *user)
{
    (void)user;
    uint64_t left = get_u64(a), right = get_u64(b);
    return left < right ? -1 : left > right;
}

static int export_compare_revisions(const void *a, const void *b, const void *user)
{
    (void)user;
    const struct exported_version *left = a, *right = b;
    if (left->revision != right->revision) return left->revision < right->revision ? -1 : 1;
    return left->sub_revision < right->sub_revision ? -1 : left->sub_revision > right->sub_revision;
}

static void export_begin_sort(struct etcd_db_writer *writer, struct pointer_array *pointer_array, sort_compare compare)
{
    pointer_array->scratch = mem_alloc((pointer_array->count + 1) * sizeof pointer_array->scratch[0]);
    writer->sort = (struct sort_steps){.array = pointer_array->items,
                                       .scratch = pointer_array->scratch,
                                       .count = pointer_array->count,
                                       .compare = compare};
}

/* Returns true when the sort is complete. */
static bool export_sort_step(struct etcd_db_writer *writer, struct pointer_array *pointer_array)
{
    bool done = sort_step(&writer->sort);
    pointer_array->items = writer->sort.array;
    pointer_array->scratch = writer->sort.scratch;
    return done;
}

static enum error export_finish_reading(struct etcd_db_writer *writer, char *text)
{
    if (!snapshot_reader_complete(writer->reader))
        return export_set_corrupt(writer, writer->offset, "the file is truncated", text);
    writer->header = mem_alloc(sizeof *writer->header);
    *writer->header = *snapshot_reader_header(writer->reader);
    writer->users = NULL;
    if (writer->users_payload.size > 0 &&
        users_decode(buffer_bytes(&writer->users_payload), &writer->users) != ERR_OK) {
        return export_set_corrupt(writer, 0, "invalid users and roles", text);
    }
    for (size_t at = 0; at + STORE_LEASE_ITEM_BYTES <= writer->leases.size; at += STORE_LEASE_ITEM_BYTES) {
        append_pointer(&writer->sorted_leases, writer->leases.data + at);
    }
    export_begin_sort(writer, &writer->sorted_leases, export_compare_leases);
    writer->phase = SORT_LEASES;
    return ERR_OK;
}

enum error etcd_db_writer_feed(struct etcd_db_writer *writer, struct bytes bytes, bool is_last,
                               char text[static ERROR_TEXT_BYTES])
{
    writer->offset += bytes.size;
    snapshot_reader_feed(writer->reader, bytes);
    enum error error;
    struct snapshot_chunk chunk;
    while ((error = snapshot_reader_next(writer->reader, &chunk)) == ERR_OK) {
        error = export_read_chunk(writer, &chunk, text);
        if (error != ERR_OK) return error;
    }
    if (error != ERR_NOT_READY) {
        export_set_corrupt(writer, snapshot_reader_offset(writer->reader), snapshot_reader_corruption(writer->reader),
                           text);
        return error;
    }
    return is_last ? export_finish_reading(writer, text) : ERR_OK;
}

static enum error export_read_step(struct etcd_db_writer *writer, struct disk *disk, struct disk_file *file, char *text)
{
    size_t got;
    buffer_clear(&writer->item);
    buffer_reserve(&writer->item, STEP_BYTES);
    enum error error = disk_read(disk, file, writer->offset, writer->item.data, STEP_BYTES, &got);
    if (error != ERR_OK) return error;
    return etcd_db_writer_feed(writer, bytes_of(writer->item.data, got), got < STEP_BYTES, text);
}

/* ---- writing the database, in two passes (bolt.h) ---- */

static void put_big_endian(uint8_t *at, uint64_t number)
{
    put_u64(at, __builtin_bswap64(number));
}

static void export_put(struct etcd_db_writer *writer, struct bytes key, struct bytes value)
{
    uint8_t *at = bolt_writer_put(&writer->bolt, key, value.size);
    if (at != NULL && value.size > 0) memcpy(at, value.data, value.size);
}

static void export_put_message(struct etcd_db_writer *writer, struct bytes key, const ProtobufCMessage *message)
{
    uint8_t *at = bolt_writer_put(&writer->bolt, key, protobuf_c_message_get_packed_size(message));
    if (at != NULL) protobuf_c_message_pack(message, at);
}

static void export_put_named(struct etcd_db_writer *writer, const char *name, struct bytes value)
{
    export_put(writer, bytes_of_string(name), value);
}

static void export_put_number(struct etcd_db_writer *writer, const char *name, uint64_t number)
{
    uint8_t value[8];
    put_big_endian(value, number);
    export_put_named(writer, name, bytes_of(value, sizeof value));
}

static int compare_buffers(const void *a, const void *b)
{
    return bytes_compare(buffer_bytes(a), buffer_bytes(b));
}

static void export_alarms(struct etcd_db_writer *writer)
{
    struct buffer keys[ARRAY_COUNT(writer->alarms.items)] = {{0}};
    uint32_t count = writer->alarms.count;
    for (uint32_t i = 0; i < count; i++) {
        Etcdserverpb__AlarmMember alarm = ETCDSERVERPB__ALARM_MEMBER__INIT;
        alarm.memberid = writer->alarms.items[i].member;
        alarm.alarm = (Etcdserverpb__AlarmType)writer->alarms.items[i].type;
        protobuf_pack(&alarm.base, &keys[i]);
    }
    /* Bbolt needs the keys in byte order, which differs from the order of alarms.items. */
    qsort(keys, count, sizeof keys[0], compare_buffers);
    for (uint32_t i = 0; i < count; i++) {
        export_put(writer, buffer_bytes(&keys[i]), bytes_of(NULL, 0));
        buffer_free(&keys[i]);
    }
    bolt_writer_end_bucket(&writer->bolt, "alarm");
}

static void export_role(struct etcd_db_writer *writer, const struct role *role)
{
    struct arena arena = {0};
    Authpb__Role message = AUTHPB__ROLE__INIT;
    message.name = proto_binary(buffer_bytes(&role->name));
    message.n_keypermission = role->count;
    message.keypermission = arena_alloc(&arena, role->count * sizeof message.keypermission[0]);
    for (uint32_t i = 0; i < role->count; i++) {
        Authpb__Permission *permission = message.keypermission[i] = arena_alloc(&arena, sizeof *permission);
        authpb__permission__init(permission);
        permission->permtype = (Authpb__Permission__Type)role->permissions[i].type;
        permission->key = proto_binary(role->permissions[i].key);
        permission->range_end = proto_binary(role->permissions[i].range_end);
    }
    export_put_message(writer, buffer_bytes(&role->name), &message.base);
    arena_free(&arena);
}

static void export_user(struct etcd_db_writer *writer, const struct user *user)
{
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    options.no_password = user->no_password;

    EtcdFiles__User message = ETCD_FILES__USER__INIT;
    message.name = proto_binary(buffer_bytes(&user->name));
    message.password = proto_binary(buffer_bytes(&user->password));
    message.options = &options;
    message.n_roles = user->roles.count;
    message.roles = mem_alloc((user->roles.count + 1) * sizeof message.roles[0]);
    for (uint32_t i = 0; i < user->roles.count; i++)
        message.roles[i] = proto_binary(buffer_bytes(user->roles.items[i]));
    export_put_message(writer, buffer_bytes(&user->name), &message.base);
    mem_free(message.roles);
}

static void export_users(struct etcd_db_writer *writer)
{
    const struct users *users = writer->users;
    uint8_t enabled = users != NULL && users->enabled;
    export_put_named(writer, "authEnabled", bytes_of(&enabled, 1));
    export_put_number(writer, "authRevision", users == NULL ? 1 : users->revision);
    bolt_writer_end_bucket(&writer->bolt, "auth");
    for (uint32_t i = 0; users != NULL && i < users->roles.count; i++) {
        export_role(writer, CONTAINER_OF(users->roles.items[i], struct role, name));
    }
    bolt_writer_end_bucket(&writer->bolt, "authRoles");
    for (uint32_t i = 0; users != NULL && i < users->users.count; i++) {
        export_user(writer, CONTAINER_OF(users->users.items[i], struct user, name));
    }
    bolt_writer_end_bucket(&writer->bolt, "authUsers");
}

static void export_lease(struct etcd_db_writer *writer, const uint8_t *lease)
{
    uint8_t id[8];
    put_big_endian(id, get_u64(lease));
    EtcdFiles__Lease message = ETCD_FILES__LEASE__INIT;
    message.id = (int64_t)get_u64(lease);
    /* Mask out the flag in the top bit (store/store_leases.h). */
    message.ttl = (int64_t)(get_u64(lease + 8) & INT64_MAX);
    /* The remaining TTL is left out. Unless lease checkpoints are enabled, etcd never clears it, and extends the lease
       by only that much at each renewal. The lease would then expire although its holder renews it in time. */
    export_put_message(writer, bytes_of(id, sizeof id), &message.base);
}

#define REVISION_BYTES 17u

static struct bytes revision_key(uint8_t key[static REVISION_BYTES + 1], store_revision revision, uint32_t sub_revision,
                                 bool is_deletion)
{
    put_big_endian(key, (uint64_t)revision);
    key[8] = '_';
    put_big_endian(key + 9, sub_revision);
    key[REVISION_BYTES] = 't';
    return bytes_of(key, REVISION_BYTES + is_deletion);
}

static void export_meta(struct etcd_db_writer *writer)
{
    const struct snapshot_header *header = writer->header;
    uint8_t key[REVISION_BYTES + 1];
    struct bytes floor = revision_key(key, header->floor, 0, false);
    export_put_number(writer, "consistent_index", header->index);
    if (header->floor > 0) export_put_named(writer, "finishedCompactRev", floor);
    if (header->floor > 0) export_put_named(writer, "scheduledCompactRev", floor);
    export_put_number(writer, "term", header->term);
    bolt_writer_end_bucket(&writer->bolt, "meta");
}

static enum error export_read_range(struct etcd_db_writer *writer, struct disk *disk, struct disk_file *file,
                                    uint64_t offset, uint32_t size)
{
    size_t got;
    buffer_reserve(&writer->item, size);
    enum error error = disk_read(disk, file, offset, writer->item.data + writer->item.size, size, &got);
    writer->item.size += got;
    return error;
}

static enum error export_version(struct etcd_db_writer *writer, const struct exported_version *version,
                                 struct disk *disk, struct disk_file *file, char *text)
{
    uint8_t key[REVISION_BYTES + 1];
    struct bytes revision = revision_key(key, version->revision, version->sub_revision, version->is_deletion);
    uint8_t *at = bolt_writer_put(&writer->bolt, revision, version->message_bytes);
    if (at == NULL) return ERR_OK;
    if (disk == NULL) {
        Mvccpb__KeyValue message = export_record(version->record, store_record_value(version->record, &writer->item));
        protobuf_c_message_pack(&message.base, at);
        return ERR_OK;
    }

    buffer_clear(&writer->item);
    enum error error = export_read_range(writer, disk, file, version->item_at, version->item_bytes);
    if (error == ERR_OK) error = export_read_range(writer, disk, file, version->key_at, version->key_bytes);
    if (error == ERR_OK && version->base_bytes > 0)
        error = export_read_range(writer, disk, file, version->base_at, version->base_bytes);
    if (error != ERR_OK) return error;
    if (writer->item.size != (size_t)version->item_bytes + version->key_bytes + version->base_bytes ||
        crc32c(0, writer->item.data, writer->item.size) != version->checksum) {
        return export_set_corrupt(writer, version->item_at, "the file has changed since it was verified", text);
    }

    struct bytes version_key = bytes_of(writer->item.data + version->item_bytes, version->key_bytes);
    struct snapshot_item_reader reader;
    snapshot_item_reader_open(&reader, bytes_of(writer->item.data, version->item_bytes));
    if (version->base_bytes > 0)
        reader.bases[version->base_slot] = bytes_of(version_key.data + version_key.size, version->base_bytes);
    struct snapshot_item item;
    bool is_valid = snapshot_item_next(&reader, &item);
    if (is_valid) {
        Mvccpb__KeyValue message = export_key_value(&item, version_key);
        protobuf_c_message_pack(&message.base, at);
    }
    snapshot_item_reader_close(&reader);
    return is_valid ? ERR_OK : export_set_corrupt(writer, version->item_at, "invalid item", text);
}

/* Writes the next batch of key versions to the bbolt bucket "key". Buckets must be written in name order, so the first
   call also writes the buckets that sort before "key", and the last call writes those that sort after it. */
static enum error export_versions_step(struct etcd_db_writer *writer, struct disk *disk, struct disk_file *file,
                                       char *text)
{
    if (writer->next == 0) {
        export_alarms(writer);
        export_users(writer);
        bolt_writer_end_bucket(&writer->bolt, "cluster");
    }
    const struct buffer *out = writer->bolt.out;
    size_t begin = out == NULL ? 0 : out->size, left = STEP_VERSIONS;
    for (; writer->next < writer->versions.count && left > 0; left--) {
        /* A record's address is in its version, so that is prefetched even earlier. */
        if (writer->next + 2 * PREFETCH_DISTANCE < writer->versions.count) {
            __builtin_prefetch(writer->versions.items[writer->next + 2 * PREFETCH_DISTANCE]);
            const struct exported_version *ahead = writer->versions.items[writer->next + PREFETCH_DISTANCE];
            if (disk == NULL && out != NULL) __builtin_prefetch(ahead->record);
        }
        enum error error = export_version(writer, writer->versions.items[writer->next], disk, file, text);
        if (error != ERR_OK) return error;
        writer->next++;
        if (out != NULL && out->size - begin >= STEP_BYTES) return ERR_OK;
    }
    if (writer->next < writer->versions.count) return ERR_OK;
    if (writer->next == writer->versions.count) bolt_writer_end_bucket(&writer->bolt, "key");
    for (left = STEP_VERSIONS; writer->next < writer->versions.count + writer->sorted_leases.count; left--) {
        if (left == 0) return ERR_OK;
        export_lease(writer, writer->sorted_leases.items[writer->next++ - writer->versions.count]);
    }
    bolt_writer_end_bucket(&writer->bolt, "lease");
    bolt_writer_end_bucket(&writer->bolt, "members");
    bolt_writer_end_bucket(&writer->bolt, "members_removed");
    export_meta(writer);
    bolt_writer_end(&writer->bolt);
    writer->next = 0;
    writer->phase = writer->phase == MEASURE ? WRITE : DONE;
    return ERR_OK;
}

static void export_meta_pages(struct etcd_db_writer *writer, struct buffer *out)
{
    size_t origin_at = out->size + ETCD_DB_ORIGIN_OFFSET;
    bolt_writer_begin_writing(&writer->bolt, out);
    put_u64(out->data + origin_at, writer->header->cluster_id);
    put_u16(out->data + origin_at + 8, writer->header->members.fork_id);
}

static enum error export_step(struct etcd_db_writer *writer, struct disk *disk, struct disk_file *file,
                              struct buffer *out, char *text)
{
    switch (writer->phase) {
    case READ:
        return export_read_step(writer, disk, file, text);
    case SORT_LEASES:
        if (!export_sort_step(writer, &writer->sorted_leases)) return ERR_OK;
        export_begin_sort(writer, &writer->versions, export_compare_revisions);
        writer->phase = SORT_VERSIONS;
        return ERR_OK;
    case SORT_VERSIONS:
        if (export_sort_step(writer, &writer->versions)) writer->phase = MEASURE;
        return ERR_OK;
    case MEASURE:
        return export_versions_step(writer, disk, file, text);
    case WRITE:
        if (writer->next == 0) {
            export_meta_pages(writer, out);
        } else {
            writer->bolt.out = out;
        }
        return export_versions_step(writer, disk, file, text);
    case DONE:
        break;
    }
    return ERR_OK;
}

enum error etcd_db_writer_step(struct etcd_db_writer *writer, struct disk *disk, struct buffer *out,
                               char text[static ERROR_TEXT_BYTES])
{
    struct disk_file *file;
    text[0] = '\0';
    if (disk == NULL) return export_step(writer, NULL, NULL, out, text);
    enum error error = disk_open(disk, writer->path, DISK_READ, &file);
    if (error == ERR_OK) {
        error = export_step(writer, disk, file, out, text);
        disk_close(disk, file);
    }
    if (error != ERR_OK && text[0] == '\0') return error_format(text, error, "%s", disk->error_text);
    return error;
}
