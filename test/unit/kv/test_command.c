#include "kv/command.h"
#include "store/store.h"

#include "../commands.h"
#include "../unit.h"
#include "base/mem.h"
#include "base/random.h"

static struct command decoded(const struct entry *entry)
{
    struct command command;
    assert_int_equal(command_decode(entry, NULL, &command), ERR_OK);
    return command;
}

TEST(test_put)
{
    struct entry *entry = command_put(bytes_of_string("key"), bytes_of_string("value"), 77);
    struct command command = decoded(entry);
    assert_int_equal(command.kind, COMMAND_PUT);
    assert_int_equal(command.put.lease, 77);
    assert_true(bytes_equal(command.put.key, bytes_of_string("key")));
    assert_true(bytes_equal(command.put.value, bytes_of_string("value")));
    assert_int_equal(entry_identity(entry).origin, 0);
    entry_set_identity(entry, &(struct entry_identity){0x1111111111111111, 0x2222222222222222, 0x3333333333333333});
    command = decoded(entry);
    struct entry_identity identity = entry_identity(entry);
    assert_int_equal(identity.origin, 0x1111111111111111);
    assert_int_equal(identity.incarnation, 0x2222222222222222);
    assert_int_equal(identity.sequence, 0x3333333333333333);
    assert_int_equal(command.put.lease, 77);
    assert_true(bytes_equal(command.put.value, bytes_of_string("value")));
    entry_unref(entry);

    entry = command_put(bytes_of_string("k"), bytes_of(NULL, 0), 0);
    assert_int_equal(decoded(entry).put.value.size, 0);
    entry_unref(entry);
}

/* Checks the format byte by byte, because other members and later versions read it. */
TEST(test_bytes)
{
    static const uint8_t expected[] = {
        0x11, 0x22, 0x33, 0x44, 0x55, 0x66, 0x77, 0x88, /* origin */
        2,    0,    0,    0,    0,    0,    0,    0,    /* incarnation */
        3,    0,    0,    0,    0,    0,    0,    0,    /* sequence */
        1,    0,    0,    0,    3,    0,    0,    0,    /* put, key bytes */
        4,    0,    0,    0,    0,    0,    0,    0,    /* lease */
        'k',  'e',  'y',  'v',
    };
    struct entry *entry = command_put(bytes_of_string("key"), bytes_of_string("v"), 4);
    entry_set_identity(entry, &(struct entry_identity){0x8877665544332211, 2, 3});
    assert_true(bytes_equal(entry_payload_bytes(entry), bytes_of(expected, sizeof expected)));
    entry_unref(entry);
}

TEST(test_delete_and_compact)
{
    struct entry *entry = command_delete(bytes_of_string("key"));
    struct command command = decoded(entry);
    assert_int_equal(command.kind, COMMAND_DELETE);
    assert_true(bytes_equal(command.delete.key, bytes_of_string("key")));
    assert_int_equal(command.delete.range_end.size, 0);
    entry_unref(entry);

    entry = command_compact(INT64_MAX);
    command = decoded(entry);
    assert_int_equal(command.kind, COMMAND_COMPACT);
    assert_int_equal(command.compact, INT64_MAX);
    entry_unref(entry);
}

TEST(test_put_reserves_space)
{
    uint8_t *key, *value;
    struct entry *entry = command_new_put(2, 3, &key, &value);
    memcpy(key, "kk", 2);
    memcpy(value, "vvv", 3);
    struct command command = decoded(entry);
    assert_true(bytes_equal(command.put.key, bytes_of_string("kk")));
    assert_true(bytes_equal(command.put.value, bytes_of_string("vvv")));
    entry_unref(entry);
}

TEST(test_largest)
{
    size_t value_bytes = ENTRY_PAYLOAD_BYTES_MAX - COMMAND_HEADER_BYTES - STORE_KEY_BYTES_MAX;
    uint8_t *key, *value;
    struct entry *entry = command_new_put(STORE_KEY_BYTES_MAX, value_bytes, &key, &value);
    memset(key, 'k', STORE_KEY_BYTES_MAX);
    memset(value, 'v', value_bytes);
    struct command command = decoded(entry);
    assert_int_equal(command.put.key.size, STORE_KEY_BYTES_MAX);
    assert_int_equal(command.put.value.size, value_bytes);
    assert_int_equal(command.put.key.data[STORE_KEY_BYTES_MAX - 1], 'k');
    assert_int_equal(command.put.value.data[0], 'v');
    entry_unref(entry);
}

/* Checks that the first key lies within the payload, whatever the payload holds. */
static void check_first_key(const struct entry *entry)
{
    struct bytes payload = entry_payload_bytes(entry), key = command_first_key(entry);
    if (key.size == 0) return;
    assert_true(key.data >= payload.data && key.data + key.size <= payload.data + payload.size);
}

TEST(first_keys_are_found_without_decoding)
{
    struct bytes key = bytes_of_string("first"), other = bytes_of_string("other");
    struct txn_compare compares[] = {{.key = key}, {.key = other}};
    struct txn_op op = {.kind = TXN_PUT, .put = {.key = other, .value = key}};
    struct entry *entries[] = {
        command_put(key, other, 7),
        command_delete(key),
        command_txn(&(struct txn){.compares = compares, .compare_count = 2, .success = &op, .success_count = 1}),
        command_txn(&(struct txn){.success = &op, .success_count = 1}),
        command_compact(7),
    };
    for (size_t i = 0; i < ARRAY_COUNT(entries); i++) {
        assert_true(bytes_equal(command_first_key(entries[i]), i < 3 ? key : bytes_of(NULL, 0)));
        entry_unref(entries[i]);
    }
}

/* Decodes an entry with this payload. If that succeeds, checks that encoding gives the same bytes again. */
static enum error decode_payload(const uint8_t *payload, size_t size)
{
    struct entry *entry = entry_new(ENTRY_COMMAND, size);
    if (size > 0) memcpy(entry_payload(entry), payload, size);
    check_first_key(entry);
    struct arena arena = {.chunks = NULL};
    struct command command;
    enum error error = command_decode(entry, &arena, &command);
    if (error == ERR_OK) {
        assert_int_equal(command_bytes(&command), size);
        struct entry *again = command_encode(&command);
        memcpy(entry_payload(again), payload, ENTRY_IDENTITY_BYTES);
        assert_memory_equal(entry_payload(again), payload, size);
        entry_unref(again);
    }
    arena_free(&arena);
    entry_unref(entry);
    return error;
}

static void set_payload(uint8_t *payload, uint8_t kind, uint32_t key_bytes, uint64_t argument)
{
    memset(payload, 0, COMMAND_HEADER_BYTES);
    payload[24] = kind;
    put_u32(payload + 28, key_bytes);
    put_u64(payload + 32, argument);
}

TEST(test_corrupt)
{
    uint8_t payload[COMMAND_HEADER_BYTES + 4] = {0};
    memcpy(payload + COMMAND_HEADER_BYTES, "kkvv", 4);
    static const struct {
        uint8_t kind;
        uint32_t key_bytes;
        uint64_t argument;
        size_t rest;
        enum error error;
    } samples[] = {
        {COMMAND_PUT, 2, 0, 4, ERR_OK},
        {COMMAND_PUT, 4, 9, 4, ERR_OK},
        {COMMAND_PUT, 5, 0, 4, ERR_CORRUPT_FILE},
        {COMMAND_PUT, 0, 0, 4, ERR_CORRUPT_FILE},
        {COMMAND_PUT, UINT32_MAX, 0, 4, ERR_CORRUPT_FILE},
        {COMMAND_DELETE, 4, 0, 4, ERR_OK},
        {COMMAND_DELETE, 3, 0, 4, ERR_OK}, /* the end of a range */
        {COMMAND_DELETE, 4, 1, 4, ERR_CORRUPT_FILE},
        {COMMAND_DELETE, 0, 0, 0, ERR_CORRUPT_FILE},
        {COMMAND_COMPACT, 0, 5, 0, ERR_OK},
        {COMMAND_COMPACT, 0, 0, 0, ERR_CORRUPT_FILE},
        {COMMAND_COMPACT, 0, 1ull << 63, 0, ERR_CORRUPT_FILE},
        {COMMAND_COMPACT, 1, 5, 1, ERR_CORRUPT_FILE},
        {COMMAND_COMPACT, 0, 5, 1, ERR_CORRUPT_FILE},
        {COMMAND_HISTORY_BUDGET, 0, 1ull << 63, 0, ERR_OK},
        {COMMAND_HISTORY_BUDGET, 0, 0, 0, ERR_CORRUPT_FILE},
        {COMMAND_HISTORY_BUDGET, 0, 5, 1, ERR_CORRUPT_FILE},
        {0, 2, 0, 4, ERR_CORRUPT_FILE},
        {COMMAND_TXN, 2, 0, 4, ERR_CORRUPT_FILE},
        {COMMAND_TXN, 0, 1, 4, ERR_CORRUPT_FILE},
        {COMMAND_TXN, 0, 0, 4, ERR_CORRUPT_FILE},         /* two thirds of a transaction's header */
        {COMMAND_LEASE_GRANT, 0, 7, 4, ERR_CORRUPT_FILE}, /* half a TTL */
        {COMMAND_LEASE_GRANT, 0, 0, 4, ERR_CORRUPT_FILE},
        {COMMAND_LEASE_REVOKE, 0, 7, 0, ERR_OK},
        {COMMAND_LEASE_REVOKE, 0, 0, 0, ERR_CORRUPT_FILE},
        {COMMAND_LEASE_REVOKE, 0, 7, 1, ERR_CORRUPT_FILE},
        {COMMAND_LEASE_CHECKPOINT, 0, 0, 0, ERR_OK},
        {COMMAND_LEASE_CHECKPOINT, 0, 0, 4, ERR_CORRUPT_FILE},
        {COMMAND_LEASE_CHECKPOINT, 0, 1, 0, ERR_CORRUPT_FILE},
        {COMMAND_CLOCK, 0, 1798207337, 0, ERR_OK},
        {COMMAND_CLOCK, 0, 0, 0, ERR_CORRUPT_FILE},
        {COMMAND_CLOCK, 0, 1ull << 62, 0, ERR_CORRUPT_FILE},
        {COMMAND_CLOCK, 0, 5, 1, ERR_CORRUPT_FILE},
        {COMMAND_JUMP, 0, 0, 0, ERR_OK},
        {COMMAND_JUMP, 0, INT64_MAX, 0, ERR_OK},
        {COMMAND_JUMP, 0, 1ull << 63, 0, ERR_CORRUPT_FILE},
        {COMMAND_JUMP, 0, 5, 1, ERR_CORRUPT_FILE},
        {9, 2, 0, 4, ERR_BAD_VERSION},
        {63, 2, 0, 4, ERR_BAD_VERSION},
        {67, 2, 0, 4, ERR_BAD_VERSION},
        {255, 2, 0, 4, ERR_BAD_VERSION},
    };
    for (size_t i = 0; i < sizeof samples / sizeof samples[0]; i++) {
        set_payload(payload, samples[i].kind, samples[i].key_bytes, samples[i].argument);
        enum error error = decode_payload(payload, COMMAND_HEADER_BYTES + samples[i].rest);
        if (error != samples[i].error) fail_msg("sample %zu: %s", i, error_code(error));
    }
    for (int flag = 1; flag < 256; flag *= 2) {
        set_payload(payload, COMMAND_PUT, 2, 0);
        payload[25] = (uint8_t)flag;
        assert_int_equal(decode_payload(payload, sizeof payload), flag <= 4 ? ERR_OK : ERR_CORRUPT_FILE);
        set_payload(payload, COMMAND_DELETE, 2, 0);
        payload[25] = (uint8_t)flag;
        assert_int_equal(decode_payload(payload, sizeof payload), flag == 1 ? ERR_OK : ERR_CORRUPT_FILE);
    }
    for (int at = 26; at < 28; at++) { /* reserved bytes */
        set_payload(payload, COMMAND_PUT, 2, 0);
        payload[at] = 1;
        assert_int_equal(decode_payload(payload, sizeof payload), ERR_CORRUPT_FILE);
    }
    set_payload(payload, COMMAND_PUT, 1, 0);
    for (size_t size = 0; size < COMMAND_HEADER_BYTES; size++)
        assert_int_equal(decode_payload(payload, size), ERR_CORRUPT_FILE);
    assert_int_equal(decode_payload(payload, COMMAND_HEADER_BYTES), ERR_CORRUPT_FILE);
    assert_int_equal(decode_payload(payload, COMMAND_HEADER_BYTES + 1), ERR_OK);
}

TEST(test_key_too_long)
{
    size_t size = COMMAND_HEADER_BYTES + STORE_KEY_BYTES_MAX + 1;
    uint8_t *payload = mem_alloc_zero(size);
    set_payload(payload, COMMAND_PUT, STORE_KEY_BYTES_MAX, 0);
    assert_int_equal(decode_payload(payload, size), ERR_OK);
    set_payload(payload, COMMAND_PUT, STORE_KEY_BYTES_MAX + 1, 0);
    assert_int_equal(decode_payload(payload, size), ERR_CORRUPT_FILE);
    mem_free(payload);
}

TEST(test_random_bytes)
{
    struct random random;
    random_seed(&random, 9);
    int taken = 0;
    for (int round = 0; round < 20000; round++) {
        uint8_t payload[100];
        size_t size = random_below(&random, sizeof payload);
        for (size_t i = 0; i < size; i++) payload[i] = (uint8_t)random_u64(&random);
        if (size >= 32 && random_chance(&random, 700)) {
            put_u32(payload + 24, 1 + (uint32_t)random_below(&random, 3));
            put_u32(payload + 28, (uint32_t)random_below(&random, 50));
        }
        taken += decode_payload(payload, size) == ERR_OK;
    }
    assert_in_range(taken, 500, 10000);
}
