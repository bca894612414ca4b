/* A random store is written as etcd's database, and reads back unchanged. */
#include "etcd_files/etcd_db.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "../store/store_model.h"
#include "../unit.h"
#include "base/mem.h"
#include "etcd_files/bolt.h"
#include "kv/alarms.h"
#include "kv/kv_snapshot.h"
#include "kv/permissions.h"
#include "kv/users.h"
#include "os/disk.h"
#include "proto/binary.h"
#include "proto/etcd_files.pb-c.h"
#include "store/store_leases.h"
#include "store/store_snapshot.h"
#include "test/sim/checks/sim_check_store.h"

static struct os_disk disk;

/* ---- a snapshot file, and its database ---- */

static void append_chunk(struct snapshot_writer *writer, uint8_t type, struct buffer *payload, struct buffer *out)
{
    if (payload->size > 0) snapshot_write_chunk(writer, type, buffer_bytes(payload), out);
    buffer_clear(payload);
}

static struct buffer snapshot_of(struct store *store, const struct users *users, const struct alarms *alarms)
{
    struct snapshot_header header = {.snapshot_id = 77,
                                     .index = 1000,
                                     .term = 5,
                                     .position = store_current_revision(store),
                                     .floor = store_compacted_revision(store)};
    struct snapshot_writer writer = {.snapshot_id = 77};
    struct buffer out = {.data = NULL}, payload = {.data = NULL};
    snapshot_write_header(&writer, &header, &out);
    buffer_append_u64(&payload, 0); /* no sessions; these tests ignore them */
    append_chunk(&writer, SNAPSHOT_CHUNK_DEDUP, &payload, &out);
    store_leases_encode(store, &payload);
    append_chunk(&writer, KV_CHUNK_LEASES, &payload, &out);
    alarms_encode(alarms, &payload);
    append_chunk(&writer, KV_CHUNK_ALARMS, &payload, &out);
    users_encode(users, &payload);
    append_chunk(&writer, KV_CHUNK_USERS, &payload, &out);
    struct store_snapshot_writer keys;
    store_snapshot_begin(store, &keys);
    while (!keys.done) {
        store_snapshot_next(store, &keys, 5000, &payload);
        append_chunk(&writer, KV_CHUNK_KEYS, &payload, &out);
    }
    store_snapshot_end(store, &keys);
    snapshot_write_end(&writer, &out);
    buffer_free(&payload);
    return out;
}

static enum error convert(struct bytes snapshot, struct buffer *out, char text[static ERROR_TEXT_BYTES])
{
    char path[] = "/tmp/test_etcd_db.XXXXXX";
    int file = mkstemp(path);
    assert_true(file >= 0 && write(file, snapshot.data, snapshot.size) == (ssize_t)snapshot.size);
    close(file);
    struct etcd_db_writer *writer = etcd_db_writer_new(path);
    enum error error = ERR_OK;
    while (error == ERR_OK && !etcd_db_writer_done(writer)) error = etcd_db_writer_step(writer, &disk.port, out, text);
    if (error == ERR_OK) assert_int_equal(out->size, etcd_db_writer_file_bytes(writer));
    etcd_db_writer_free(writer);
    unlink(path);
    return error;
}

/* ---- the loaded store ---- */

struct loaded {
    struct store *store;
    struct store_loader *loader;
    struct alarms alarms;
    struct buffer users;
    struct snapshot_header header;
    bool ended;
};

static bool take(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct loaded *loaded = user;
    assert_false(loaded->ended);
    assert_true(chunk->payload.size <= SNAPSHOT_CHUNK_PAYLOAD_BYTES_MAX);
    if (chunk->type == SNAPSHOT_CHUNK_HEADER) {
        loaded->header = *header;
        loaded->store = store_new();
        loaded->loader = store_loader_new(loaded->store, header->position, header->floor);
    }
    if (chunk->type == KV_CHUNK_LEASES) assert_int_equal(store_leases_decode(loaded->store, chunk->payload), ERR_OK);
    if (chunk->type == KV_CHUNK_ALARMS) assert_int_equal(alarms_decode(&loaded->alarms, chunk->payload), ERR_OK);
    if (chunk->type == KV_CHUNK_USERS) buffer_append(&loaded->users, chunk->payload.data, chunk->payload.size);
    if (chunk->type == KV_CHUNK_KEYS) assert_int_equal(store_loader_feed(loaded->loader, chunk->payload), ERR_OK);
    if (chunk->type == SNAPSHOT_CHUNK_END) {
        assert_int_equal(store_loader_finish(loaded->loader), ERR_OK);
        loaded->ended = true;
    }
    return true;
}

static void load(struct bytes db, struct loaded *out)
{
    char text[ERROR_TEXT_BYTES];
    *out = (struct loaded){.ended = false};
    enum error error = etcd_db_read(db, take, out, text);
    if (error != ERR_OK) fail_msg("%s", text);
    assert_true(out->ended);
    store_verify(out->store);

    int64_t revision;
    assert_int_equal(etcd_db_read_revision(db, &revision, text), ERR_OK);
    assert_int_equal(revision, store_current_revision(out->store));
}

static void loaded_free(struct loaded *loaded)
{
    store_free(loaded->store);
    buffer_free(&loaded->users);
}

static void change(struct users *users, struct users_change change)
{
    assert_int_equal(users_change(users, &change), ERR_OK);
}

#define TEXT(text) bytes_of_string(text)

static struct users *some_users(void)
{
    struct users *users = users_new();
    change(users, (struct users_change){.kind = USER_ADD, .name = TEXT("root"), .secret = TEXT("$2a$hash")});
    change(users, (struct users_change){.kind = USER_ADD, .name = TEXT("gone"), .secret = TEXT("$2a$x")});
    change(users, (struct users_change){.kind = USER_DELETE, .name = TEXT("gone")});
    change(users, (struct users_change){.kind = USER_ADD, .name = TEXT("cert"), .no_password = true});
    change(users, (struct users_change){.kind = ROLE_ADD, .name = TEXT("r")});
    change(users, (struct users_change){.kind = ROLE_GRANT,
                                        .name = TEXT("r"),
                                        .permission = {PERMISSION_READ_WRITE, TEXT("a"), TEXT("b")}});
    change(users, (struct users_change){.kind = ROLE_GRANT,
                                        .name = TEXT("r"),
                                        .permission = {PERMISSION_READ, TEXT("k"), bytes_of("", 1)}});
    change(users, (struct users_change){.kind = ROLE_ADD, .name = TEXT("root")});
    change(users, (struct users_change){.kind = USER_GRANT, .name = TEXT("cert"), .role = TEXT("r")});
    change(users, (struct users_change){.kind = USER_GRANT, .name = TEXT("root"), .role = TEXT("root")});
    change(users, (struct users_change){.kind = USERS_ENABLE, .secret = TEXT("0123456789abcdef0123456789abcdef")});
    return users;
}

static void check_users(const struct users *users, struct bytes payload)
{
    struct users *got;
    assert_int_equal(users_decode(payload, &got), ERR_OK);
    assert_true(got->enabled);
    assert_int_equal(got->revision, users->revision);
    assert_int_equal(got->users.count, users->users.count);
    assert_int_equal(got->roles.count, users->roles.count);
    const struct user *root = users_find(got, TEXT("root")), *cert = users_find(got, TEXT("cert"));
    assert_true(bytes_equal(user_password_hash(root), TEXT("$2a$hash")) && user_has_role(root, TEXT("root")));
    assert_true(cert->no_password && user_has_role(cert, TEXT("r")) && !user_has_role(cert, TEXT("root")));
    struct caller caller = {.user = cert->id};
    assert_int_equal(permissions_check_write(got, &caller, TEXT("a1"), bytes_of(NULL, 0)), ERR_OK);
    assert_int_equal(permissions_check_write(got, &caller, TEXT("k"), bytes_of(NULL, 0)), ERR_DENIED);
    assert_int_equal(permissions_check_read(got, &caller, TEXT("k"), bytes_of("", 1)), ERR_OK);
    users_free(got);
}

TEST(test_there_and_back)
{
    for (uint64_t seed = 1; seed <= 30; seed++) {
        struct random random;
        struct model model;
        struct store *store = store_new();
        random_seed(&random, seed);
        model_init(&model, &random, 1 + (uint32_t)random_below(&random, 60));
        for (uint64_t id = 1; id <= 9; id++) assert_int_equal(store_lease_grant(store, id << 50 | id, 60), ERR_OK);
        for (uint64_t id = 1; id < MODEL_LEASES; id++) assert_int_equal(store_lease_grant(store, id, 60), ERR_OK);
        store_lease_checkpoint(store, 3ull << 50 | 3, 17);
        uint64_t changes = random_below(&random, 400);
        for (uint64_t i = 0; i < changes; i++) model_change(&model, store, &random);
        if (seed % 4 != 0 && model.revision > 1) {
            model.compacted_revision = (store_revision)random_between(&random, 1, (uint64_t)model.revision);
            assert_int_equal(store_compact(store, model.compacted_revision), ERR_OK);
        }
        struct users *users = some_users();
        struct alarms alarms = {.count = 0};
        alarms_set(&alarms, (struct alarm){.member = 0xfedcba9876543210, .type = ALARM_NO_SPACE}, true);
        alarms_set(&alarms, (struct alarm){.member = 0x0123456789abcdff, .type = ALARM_NO_SPACE}, true);
        alarms_set(&alarms, (struct alarm){.member = 0x0123456789abcdff, .type = ALARM_CORRUPT}, true);
        struct buffer snapshot = snapshot_of(store, users, &alarms), db = {.data = NULL};
        char text[ERROR_TEXT_BYTES];
        if (convert(buffer_bytes(&snapshot), &db, text) != ERR_OK) fail_msg("%s", text);

        struct loaded loaded;
        load(buffer_bytes(&db), &loaded);
        assert_int_equal(loaded.header.index, 1000);
        assert_int_equal(loaded.header.term, 5);
        assert_int_equal(store_current_revision(loaded.store), model.revision);
        assert_int_equal(store_compacted_revision(loaded.store), model.compacted_revision);
        model_check(&model, loaded.store, &random, seed < 5);
        assert_int_equal(store_lease_count(loaded.store), 9 + MODEL_LEASES - 1);
        assert_int_equal(store_lease_find(loaded.store, 3ull << 50 | 3)->remaining_s, 0); /* see export_lease */
        assert_int_equal(loaded.alarms.count, alarms.count);
        assert_memory_equal(&loaded.alarms.items, &alarms.items, alarms.count * sizeof alarms.items[0]);
        check_users(users, buffer_bytes(&loaded.users));

        loaded_free(&loaded);
        buffer_free(&snapshot);
        buffer_free(&db);
        users_free(users);
        store_free(store);
        model_free(&model);
    }
}

/* A key whose lease doesn't exist belongs to no lease, so that a later lease with the same id doesn't get it. */
TEST(test_a_lease_that_is_gone)
{
    struct store *store = store_new();
    const struct store_record *record;
    store_begin(store);
    store_put(store, TEXT("key"), TEXT("value"), 7, &record);
    store_end(store);
    struct users *users = users_new();
    struct alarms alarms = {.count = 0};
    struct buffer snapshot = snapshot_of(store, users, &alarms), db = {.data = NULL};
    char text[ERROR_TEXT_BYTES];
    if (convert(buffer_bytes(&snapshot), &db, text) != ERR_OK) fail_msg("%s", text);
    struct loaded loaded;
    load(buffer_bytes(&db), &loaded);
    assert_int_equal(store_get(loaded.store, TEXT("key"), 0, &record), ERR_OK);
    assert_int_equal(store_record_compare_value(record, TEXT("value")), 0);
    assert_int_equal(store_record_lease(record), 0);
    loaded_free(&loaded);
    buffer_free(&snapshot);
    buffer_free(&db);
    users_free(users);
    store_free(store);
}

/* ---- databases as etcd leaves them ---- */

struct change {
    uint64_t revision, sub_revision;
    bool is_deletion;
    struct bytes message;
};

/* Returns a database with these versions of keys, compacted at `floor`. */
static struct buffer db_of(const struct change *changes, size_t count, uint64_t floor)
{
    struct bolt_writer writer = {.out = NULL};
    struct buffer db = {.data = NULL};
    for (unsigned pass = 0; pass < 2; pass++) {
        if (pass == 1) bolt_writer_begin_writing(&writer, &db);
        for (size_t i = 0; i < count; i++) {
            uint8_t key[18];
            put_u64(key, __builtin_bswap64(changes[i].revision));
            key[8] = '_';
            put_u64(key + 9, __builtin_bswap64(changes[i].sub_revision));
            key[17] = 't';
            struct bytes message = changes[i].message;
            uint8_t *at = bolt_writer_put(&writer, bytes_of(key, 17u + changes[i].is_deletion), message.size);
            if (at != NULL) memcpy(at, message.data, message.size);
        }
        bolt_writer_end_bucket(&writer, "key");
        uint64_t number = __builtin_bswap64(floor);
        uint8_t *at = bolt_writer_put(&writer, TEXT("scheduledCompactRev"), sizeof number);
        if (at != NULL) memcpy(at, &number, sizeof number);
        bolt_writer_end_bucket(&writer, "meta");
        bolt_writer_end(&writer);
    }
    bolt_writer_free(&writer);
    return db;
}

#define MESSAGE(text)                                                                                                  \
    {                                                                                                                  \
        (const uint8_t *)(text), sizeof(text) - 1                                                                      \
    }
#define DELETED(key) MESSAGE("\x0a\x01" key)
#define KEY(key, create, mod, version) MESSAGE("\x0a\x01" key "\x10" create "\x18" mod "\x20" version "\x2a\x01v")

/* Before etcd 3.6, a compaction drops the deletions of its own revision. A scheduled compaction may not have begun. */
TEST(test_what_a_compaction_left)
{
    static const struct change changes[] = {
        {2, 0, false, KEY("a", "\x02", "\x02", "\x01")}, {2, 1, false, KEY("d", "\x02", "\x02", "\x01")},
        {3, 0, false, KEY("b", "\x03", "\x03", "\x01")}, {3, 1, true, DELETED("d")},
        {4, 0, false, KEY("a", "\x02", "\x04", "\x02")}, {5, 2, false, KEY("c", "\x05", "\x05", "\x01")},
        {6, 0, false, KEY("c", "\x05", "\x06", "\x02")}, {7, 0, true, DELETED("a")},
    };
    struct loaded loaded;
    const struct store_record *record;
    struct buffer db = db_of(changes, ARRAY_COUNT(changes), 5);
    load(buffer_bytes(&db), &loaded);
    assert_int_equal(store_current_revision(loaded.store), 7);
    assert_int_equal(store_compacted_revision(loaded.store), 5);
    assert_int_equal(store_get(loaded.store, TEXT("a"), 5, &record), ERR_OK);
    assert_int_equal(record->mod_revision, 4);
    assert_null(store_record_previous(record));
    assert_int_equal(store_get(loaded.store, TEXT("a"), 0, &record), ERR_NOT_FOUND);
    assert_int_equal(store_count(loaded.store, TEXT("a"), bytes_of(NULL, 0)), 2);
    loaded_free(&loaded);
    buffer_free(&db);

    /* Revision 8 was the last one, and only deleted keys. */
    db = db_of(changes, 3, 8);
    load(buffer_bytes(&db), &loaded);
    assert_int_equal(store_current_revision(loaded.store), 8);
    assert_int_equal(store_count(loaded.store, bytes_of("", 1), bytes_of(NULL, 0)), 3);
    loaded_free(&loaded);
    buffer_free(&db);

    db = db_of(NULL, 0, 0);
    load(buffer_bytes(&db), &loaded);
    assert_int_equal(store_current_revision(loaded.store), 1);
    loaded_free(&loaded);
    buffer_free(&db);
}

/* One request deleted a million keys, and the compaction dropped these deletions. The generated keys that replace them
   must differ from existing keys. */
TEST(test_many_dropped_deletions)
{
    enum { DELETIONS = 1000000 };
    static const struct change changes[] = {
        {2, 0, false, MESSAGE("\x0a\x05\x00\x00\x00\x00\x07\x10\x02\x18\x02\x20\x01\x2a\x01v")},
        {3, DELETIONS, false, KEY("b", "\x03", "\x03", "\x01")},
    };
    struct loaded loaded;
    struct buffer db = db_of(changes, ARRAY_COUNT(changes), 3);
    load(buffer_bytes(&db), &loaded);
    assert_int_equal(store_current_revision(loaded.store), 3);
    assert_int_equal(store_count(loaded.store, bytes_of("", 1), bytes_of(NULL, 0)), 2);
    const struct store_record *record;
    assert_int_equal(store_get(loaded.store, bytes_of("\0\0\0\0\x07", 5), 0, &record), ERR_OK);
    assert_int_equal(record->mod_revision, 2);
    loaded_free(&loaded);
    buffer_free(&db);
}

static bool take_anything(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    (void)user, (void)header, (void)chunk;
    return true;
}

static void expect_rejection(struct bytes db, const char *why)
{
    char text[ERROR_TEXT_BYTES];
    assert_int_equal(etcd_db_read(db, take_anything, NULL, text), ERR_CORRUPT_FILE);
    if (strstr(text, why) == NULL) fail_msg("\"%s\" doesn't contain \"%s\"", text, why);
}

TEST(test_what_is_rejected)
{
    static const struct change gap[] = {{2, 0, false, KEY("a", "\x02", "\x02", "\x01")},
                                        {4, 0, false, KEY("b", "\x04", "\x04", "\x01")}};
    struct buffer db = db_of(gap, 2, 0);
    expect_rejection(buffer_bytes(&db), "the key history is inconsistent");
    buffer_free(&db);

    /* Each of these gaps alone would be accepted. */
    static const struct change many_gaps[] = {{3, 1000000, false, KEY("a", "\x03", "\x03", "\x01")},
                                              {3, 2000000, false, KEY("b", "\x03", "\x03", "\x01")}};
    db = db_of(many_gaps, 2, 3);
    expect_rejection(buffer_bytes(&db), "compact to a later revision");
    buffer_free(&db);

    static const struct change wrong_wire_type[] = {
        {2, 0, false, MESSAGE("\x0a\x01k\x10\x02\x18\x02\x20\x01\x28\x01")}};
    db = db_of(wrong_wire_type, 1, 0);
    expect_rejection(buffer_bytes(&db), "record 0 of the key bucket is invalid");
    buffer_free(&db);

    /* An empty message only sets the revision, which then has no change unless it is compacted. */
    static const struct change bumped[] = {{2, 0, false, KEY("a", "\x02", "\x02", "\x01")}, {3, 0, false, MESSAGE("")}};
    db = db_of(bumped, 2, 2);
    expect_rejection(buffer_bytes(&db), "the key history is inconsistent");
    buffer_free(&db);

    static const struct change senseless[] = {{2, 0, false, MESSAGE("\xff\xff")}};
    db = db_of(senseless, 1, 0);
    expect_rejection(buffer_bytes(&db), "record 0 of the key bucket is invalid");

    /* A backup ends with a SHA-256. This one doesn't match. */
    for (unsigned i = 0; i < 32; i++) buffer_append_byte(&db, (uint8_t)i);
    expect_rejection(buffer_bytes(&db), "expected sha256 0001");
    expect_rejection(bytes_of(db.data, db.size - 1), "31 bytes follow the last page");
    buffer_free(&db);
    expect_rejection(TEXT("something else that somebody wrote"), "not an etcd database");
}

enum { HISTORY_CHANGES_MAX = 8, HISTORY_KEYS = 3 };

/* Returns 1 now and then, and otherwise 0. */
static int64_t mistake(struct random *random)
{
    return random_below(random, 40) == 0;
}

/* Fills `items` with a history in the order of revisions. It may have a few mistakes. */
static void random_history(struct random *random, struct snapshot_item *items, size_t count)
{
    struct snapshot_item newest[HISTORY_KEYS] = {0};
    store_revision revision = 1;
    uint32_t sub_revision = 0;
    for (size_t i = 0; i < count; i++) {
        bool begins_revision = i == 0 || random_below(random, 2) == 0;
        revision += begins_revision + mistake(random);
        sub_revision = (begins_revision ? 0 : sub_revision + 1) + (uint32_t)mistake(random);

        size_t key = random_below(random, HISTORY_KEYS);
        struct snapshot_item *item = &items[i], *previous = &newest[key];
        bool exists = (previous->version > 0) != mistake(random);
        *item = (struct snapshot_item){.key = bytes_of(&"abc"[key], 1),
                                       .is_deletion = exists && random_below(random, 3) == 0,
                                       .mod_revision = revision,
                                       .sub_revision = sub_revision};
        if (!item->is_deletion) {
            item->create_revision = (exists ? previous->create_revision : revision) + mistake(random);
            item->version = previous->version + 1 + mistake(random) - mistake(random);
        }
        *previous = *item;
    }
}

static bool store_loads_history(const struct snapshot_item *items, size_t count)
{
    struct buffer payload = {0};
    for (unsigned key = 0; key < HISTORY_KEYS; key++) {
        bool same_key = false;
        for (size_t i = count; i-- > 0;) {
            struct snapshot_item item = items[i];
            if (item.key.data[0] != 'a' + key) continue;
            item.same_key = same_key;
            if (same_key) item.key = bytes_of(NULL, 0);
            snapshot_item_append(&payload, &item);
            same_key = true;
        }
    }
    struct store *store = store_new();
    struct store_loader *loader = store_loader_new(store, items[count - 1].mod_revision, 0);
    store_loader_feed(loader, buffer_bytes(&payload));
    bool loads = store_loader_finish(loader) == ERR_OK;
    store_free(store);
    buffer_free(&payload);
    return loads;
}

/* If the history is accepted, also checks that a store loads the result. */
static bool import_accepts_history(const struct snapshot_item *items, size_t count, uint64_t floor)
{
    struct change changes[HISTORY_CHANGES_MAX];
    uint8_t messages[HISTORY_CHANGES_MAX][16];
    for (size_t i = 0; i < count; i++) {
        Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;
        kv.key = proto_binary(items[i].key);
        kv.create_revision = items[i].create_revision;
        kv.version = items[i].version;
        changes[i] = (struct change){(uint64_t)items[i].mod_revision, items[i].sub_revision, items[i].is_deletion,
                                     bytes_of(messages[i], protobuf_c_message_pack(&kv.base, messages[i]))};
    }

    char text[ERROR_TEXT_BYTES];
    struct buffer db = db_of(changes, count, floor);
    bool accepts = etcd_db_read(buffer_bytes(&db), take_anything, NULL, text) == ERR_OK;
    if (accepts) {
        struct loaded loaded;
        load(buffer_bytes(&db), &loaded);
        loaded_free(&loaded);
    }
    buffer_free(&db);
    return accepts;
}

TEST(test_the_import_accepts_the_histories_that_a_store_loads)
{
    enum { ROUNDS = 3000 };
    struct random random;
    random_seed(&random, 1);
    unsigned valid_count = 0;
    for (unsigned round = 0; round < ROUNDS; round++) {
        struct snapshot_item items[HISTORY_CHANGES_MAX];
        size_t count = 1 + random_below(&random, HISTORY_CHANGES_MAX);
        random_history(&random, items, count);
        bool is_valid = store_loads_history(items, count);
        assert_int_equal(import_accepts_history(items, count, 0), is_valid);
        valid_count += is_valid;

        /* A compaction may remove a mistake, but adds none. */
        uint64_t floor = 1 + random_below(&random, (uint64_t)items[count - 1].mod_revision + 1);
        assert_true(import_accepts_history(items, count, floor) || !is_valid);
    }
    assert_in_range(valid_count, ROUNDS / 4, ROUNDS * 3 / 4);
}

struct chunk_totals {
    size_t count, bytes;
};

static bool count_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    (void)header;
    struct chunk_totals *totals = user;
    totals->count++;
    totals->bytes += chunk->payload.size;
    return true;
}

TEST(test_omitted_values_leave_the_number_of_chunks_unchanged)
{
    enum { VERSION_COUNT = 100 };
    static const uint8_t value[10000];
    struct store *store = store_new();
    for (unsigned i = 0; i < VERSION_COUNT; i++) {
        store_begin(store);
        store_put(store, TEXT("key"), bytes_of(value, sizeof value), 0, NULL);
        store_end(store);
    }
    struct users *users = some_users();
    struct buffer snapshot = snapshot_of(store, users, &(struct alarms){.count = 0}), db = {0};
    char text[ERROR_TEXT_BYTES];
    assert_int_equal(convert(buffer_bytes(&snapshot), &db, text), ERR_OK);

    struct chunk_totals complete = {0}, omitted = {0};
    const struct etcd_db_options options = {.omits_values = true};
    assert_int_equal(etcd_db_read(buffer_bytes(&db), count_chunk, &complete, text), ERR_OK);
    assert_int_equal(etcd_db_read_with(buffer_bytes(&db), &options, count_chunk, &omitted, text), ERR_OK);
    assert_int_equal(omitted.count, complete.count);
    assert_int_equal(omitted.bytes, complete.bytes - VERSION_COUNT * sizeof value);

    buffer_free(&db);
    buffer_free(&snapshot);
    users_free(users);
    store_free(store);
}

TEST(test_corrupt_snapshots)
{
    struct store *store = store_new();
    struct random random;
    struct model model;
    random_seed(&random, 5);
    model_init(&model, &random, 50);
    for (unsigned i = 0; i < 300; i++) model_change(&model, store, &random);
    struct users *users = some_users();
    struct alarms alarms = {.count = 0};
    struct buffer snapshot = snapshot_of(store, users, &alarms);
    for (size_t at = 5; at < snapshot.size; at += 1999) {
        struct buffer db = {.data = NULL};
        char text[ERROR_TEXT_BYTES];
        snapshot.data[at] ^= 0x10;
        assert_int_equal(convert(buffer_bytes(&snapshot), &db, text), ERR_CORRUPT_FILE);
        assert_non_null(strstr(text, ": offset "));
        snapshot.data[at] ^= 0x10;
        assert_int_equal(convert(bytes_of(snapshot.data, at), &db, text), ERR_CORRUPT_FILE);
        buffer_free(&db);
    }
    buffer_free(&snapshot);
    users_free(users);
    model_free(&model);
    store_free(store);
}

static int begin(void **state)
{
    (void)state;
    os_disk_init(&disk);
    return 0;
}

static int end(void **state)
{
    (void)state;
    os_disk_destroy(&disk);
    return 0;
}

int main(void)
{
    return unit_run(begin, end);
}
