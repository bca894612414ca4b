#include "kv/command.h"

#include "base/calendar.h"
#include "base/check.h"
#include "store/txn_evaluation.h"

#define KIND_OFFSET ENTRY_IDENTITY_BYTES
#define FLAGS_OFFSET (KIND_OFFSET + 1)
#define ZERO_OFFSET (KIND_OFFSET + 2)
#define KEY_BYTES_OFFSET (KIND_OFFSET + 4)
#define ARGUMENT_OFFSET (KIND_OFFSET + 8)

#define WANT_PREVIOUS 1u
#define KEEP_VALUE 2u
#define KEEP_LEASE 4u
#define KEY_BOUND 8u
#define AFTER_RESTART 16u
#define HAS_USER 128u

#define USER_BYTES 8u

#define TTL_BYTES 8u
#define CLOCK_STEP_BYTES 8u
#define ALARM_BYTES 16u
#define QUOTA_LIMIT_BYTES 16u
_Static_assert(QUOTA_LIMIT_BYTES <= ALARM_BYTES, "command_parts_of has this much scratch space");

_Static_assert(COMMAND_HEADER_BYTES + STORE_KEY_BYTES_MAX + 1536u * 1024 <= ENTRY_PAYLOAD_BYTES_MAX,
               "the largest key and etcd's largest request must fit into one entry");

/* ---- transactions ---- */

#define TXN_HEADER_BYTES 6u
#define COMPARE_HEADER_BYTES 22u
#define COMPARE_KEY_BYTES_OFFSET 10u
#define RANGE_HEADER_BYTES 60u
#define PUT_HEADER_BYTES 18u
#define DELETE_HEADER_BYTES 10u

#define FLAG_KEYS_ONLY 1u
#define FLAG_COUNT_ONLY 2u

static size_t txn_op_bytes(const struct txn_op *op)
{
    switch (op->kind) {
    case TXN_RANGE:
        return RANGE_HEADER_BYTES + op->range.key.size + op->range.range_end.size;
    case TXN_PUT:
        return PUT_HEADER_BYTES + op->put.key.size + op->put.value.size;
    case TXN_DELETE:
        return DELETE_HEADER_BYTES + op->delete.key.size + op->delete.range_end.size;
    case TXN_NESTED:
        return 1 + txn_format_bytes(&op->nested);
    }
    CHECK(false);
}

size_t txn_format_bytes(const struct txn *txn)
{
    size_t size = TXN_HEADER_BYTES;
    for (uint32_t i = 0; i < txn->compare_count; i++) {
        const struct txn_compare *compare = &txn->compares[i];
        size += COMPARE_HEADER_BYTES + compare->key.size + compare->range_end.size + compare->value.size;
    }
    for (uint32_t i = 0; i < txn->success_count; i++) size += txn_op_bytes(&txn->success[i]);
    for (uint32_t i = 0; i < txn->failure_count; i++) size += txn_op_bytes(&txn->failure[i]);
    return size;
}

/* ---- encoding transactions ---- */

static uint8_t *txn_put_u8(uint8_t *at, unsigned value)
{
    *at = (uint8_t)value;
    return at + 1;
}

static uint8_t *txn_put_u16(uint8_t *at, uint32_t value)
{
    CHECK(value <= UINT16_MAX);
    put_u16(at, (uint16_t)value);
    return at + 2;
}

static uint8_t *txn_put_size(uint8_t *at, size_t value)
{
    CHECK(value <= UINT32_MAX);
    put_u32(at, (uint32_t)value);
    return at + 4;
}

static uint8_t *txn_put_i64(uint8_t *at, int64_t value)
{
    put_u64(at, (uint64_t)value);
    return at + 8;
}

static uint8_t *txn_put_bytes(uint8_t *at, struct bytes bytes)
{
    if (bytes.size > 0) memcpy(at, bytes.data, bytes.size);
    return at + bytes.size;
}

static uint8_t *txn_encode_nested(const struct txn *txn, uint8_t *at);

static uint8_t *txn_encode_compare(const struct txn_compare *compare, uint8_t *at)
{
    at = txn_put_u8(at, compare->result);
    at = txn_put_u8(at, compare->target);
    at = txn_put_i64(at, compare->number);
    at = txn_put_size(at, compare->key.size);
    at = txn_put_size(at, compare->range_end.size);
    at = txn_put_size(at, compare->value.size);
    at = txn_put_bytes(at, compare->key);
    at = txn_put_bytes(at, compare->range_end);
    return txn_put_bytes(at, compare->value);
}

static uint8_t *txn_encode_range(const struct range_request *range, uint8_t *at)
{
    at = txn_put_u8(at, (range->keys_only ? FLAG_KEYS_ONLY : 0) | (range->count_only ? FLAG_COUNT_ONLY : 0));
    at = txn_put_u8(at, range->order);
    at = txn_put_u8(at, range->target);
    at = txn_put_i64(at, range->revision);
    at = txn_put_i64(at, range->limit);
    at = txn_put_i64(at, range->mod_min);
    at = txn_put_i64(at, range->mod_max);
    at = txn_put_i64(at, range->create_min);
    at = txn_put_i64(at, range->create_max);
    at = txn_put_size(at, range->key.size);
    at = txn_put_size(at, range->range_end.size);
    at = txn_put_bytes(at, range->key);
    return txn_put_bytes(at, range->range_end);
}

static uint8_t *txn_encode_put(const struct put_request *put, uint8_t *at)
{
    at = txn_put_u8(at, (put->want_previous ? WANT_PREVIOUS : 0) | (put->keep_value ? KEEP_VALUE : 0) |
                            (put->keep_lease ? KEEP_LEASE : 0));
    at = txn_put_i64(at, (int64_t)put->lease);
    at = txn_put_size(at, put->key.size);
    at = txn_put_size(at, put->value.size);
    at = txn_put_bytes(at, put->key);
    return txn_put_bytes(at, put->value);
}

static uint8_t *txn_encode_delete(const struct delete_request *delete, uint8_t *at)
{
    at = txn_put_u8(at, delete->want_previous ? WANT_PREVIOUS : 0);
    at = txn_put_size(at, delete->key.size);
    at = txn_put_size(at, delete->range_end.size);
    at = txn_put_bytes(at, delete->key);
    return txn_put_bytes(at, delete->range_end);
}

static uint8_t *txn_encode_op(const struct txn_op *op, uint8_t *at)
{
    at = txn_put_u8(at, op->kind);
    switch (op->kind) {
    case TXN_RANGE:
        return txn_encode_range(&op->range, at);
    case TXN_PUT:
        return txn_encode_put(&op->put, at);
    case TXN_DELETE:
        return txn_encode_delete(&op->delete, at);
    case TXN_NESTED:
        return txn_encode_nested(&op->nested, at);
    }
    CHECK(false);
}

static uint8_t *txn_encode_nested(const struct txn *txn, uint8_t *at)
{
    at = txn_put_u16(at, txn->compare_count);
    at = txn_put_u16(at, txn->success_count);
    at = txn_put_u16(at, txn->failure_count);
    for (uint32_t i = 0; i < txn->compare_count; i++) at = txn_encode_compare(&txn->compares[i], at);
    for (uint32_t i = 0; i < txn->success_count; i++) at = txn_encode_op(&txn->success[i], at);
    for (uint32_t i = 0; i < txn->failure_count; i++) at = txn_encode_op(&txn->failure[i], at);
    return at;
}

void txn_format_encode(const struct txn *txn, uint8_t *out)
{
    uint8_t *end = txn_encode_nested(txn, out);
    CHECK((size_t)(end - out) == txn_format_bytes(txn));
}

/* ---- decoding transactions ---- */

struct txn_decoder {
    struct reader reader;
    struct arena *arena;
    size_t unclaimed_bytes; /* input size, minus the minimum encoded size of all arrays allocated so far */
    bool invalid;           /* a decoded value was out of range */
};

static unsigned txn_read_u8(struct txn_decoder *decoder, unsigned max)
{
    unsigned value = reader_u8(&decoder->reader);
    if (value > max) decoder->invalid = true;
    return value;
}

static int64_t txn_read_i64(struct txn_decoder *decoder)
{
    return (int64_t)reader_u64(&decoder->reader);
}

static struct bytes txn_read_key(struct txn_decoder *decoder, uint32_t size)
{
    if (size == 0 || size > STORE_KEY_BYTES_MAX) decoder->invalid = true;
    return reader_bytes(&decoder->reader, size);
}

static bool txn_decoder_failed(const struct txn_decoder *decoder)
{
    return decoder->invalid || decoder->reader.failed;
}

/* Allocates an array of `count` elements, each of which occupies at least `bytes_each` bytes of the input. Fails if the
   input is too short to hold this array and all those allocated before it. This keeps a corrupt count from causing a
   huge allocation. */
static void *txn_alloc_array(struct txn_decoder *decoder, uint32_t count, size_t bytes_each, size_t element_bytes)
{
    if (count == 0) return NULL;
    if (count > decoder->unclaimed_bytes / bytes_each) {
        decoder->invalid = true;
        return NULL;
    }
    decoder->unclaimed_bytes -= count * bytes_each;
    return arena_alloc(decoder->arena, count * element_bytes);
}

static void txn_decode_compare(struct txn_decoder *decoder, struct txn_compare *out)
{
    struct reader *reader = &decoder->reader;
    *out = (struct txn_compare){.result = (enum compare_result)txn_read_u8(decoder, COMPARE_NOT_EQUAL)};
    out->target = (enum compare_target)txn_read_u8(decoder, COMPARE_LEASE);
    out->number = txn_read_i64(decoder);
    uint32_t key_bytes = reader_u32(reader), end_bytes = reader_u32(reader), value_bytes = reader_u32(reader);
    out->key = txn_read_key(decoder, key_bytes);
    out->range_end = reader_bytes(reader, end_bytes);
    out->value = reader_bytes(reader, value_bytes);
}

static void txn_decode_range(struct txn_decoder *decoder, struct range_request *out)
{
    struct reader *reader = &decoder->reader;
    unsigned flags = txn_read_u8(decoder, FLAG_KEYS_ONLY | FLAG_COUNT_ONLY);
    *out = (struct range_request){.keys_only = flags & FLAG_KEYS_ONLY, .count_only = flags & FLAG_COUNT_ONLY};
    out->order = (enum range_order)txn_read_u8(decoder, RANGE_DESCENDING);
    out->target = (enum range_target)txn_read_u8(decoder, RANGE_BY_VALUE);
    out->revision = txn_read_i64(decoder);
    out->limit = txn_read_i64(decoder);
    out->mod_min = txn_read_i64(decoder);
    out->mod_max = txn_read_i64(decoder);
    out->create_min = txn_read_i64(decoder);
    out->create_max = txn_read_i64(decoder);
    uint32_t key_bytes = reader_u32(reader), end_bytes = reader_u32(reader);
    out->key = txn_read_key(decoder, key_bytes);
    out->range_end = reader_bytes(reader, end_bytes);
}

static void txn_decode_put(struct txn_decoder *decoder, struct put_request *out)
{
    struct reader *reader = &decoder->reader;
    unsigned flags = txn_read_u8(decoder, WANT_PREVIOUS | KEEP_VALUE | KEEP_LEASE);
    *out = (struct put_request){
        .want_previous = flags & WANT_PREVIOUS, .keep_value = flags & KEEP_VALUE, .keep_lease = flags & KEEP_LEASE};
    out->lease = reader_u64(reader);
    uint32_t key_bytes = reader_u32(reader), value_bytes = reader_u32(reader);
    out->key = txn_read_key(decoder, key_bytes);
    out->value = reader_bytes(reader, value_bytes);
}

static void txn_decode_delete(struct txn_decoder *decoder, struct delete_request *out)
{
    struct reader *reader = &decoder->reader;
    *out = (struct delete_request){.want_previous = txn_read_u8(decoder, WANT_PREVIOUS) != 0};
    uint32_t key_bytes = reader_u32(reader), end_bytes = reader_u32(reader);
    out->key = txn_read_key(decoder, key_bytes);
    out->range_end = reader_bytes(reader, end_bytes);
}

static void txn_decode_nested(struct txn_decoder *decoder, unsigned depth, struct txn *out);

static void txn_decode_op(struct txn_decoder *decoder, unsigned depth, struct txn_op *out)
{
    out->kind = (enum txn_op_kind)txn_read_u8(decoder, TXN_NESTED);
    switch (out->kind) {
    case TXN_RANGE:
        txn_decode_range(decoder, &out->range);
        return;
    case TXN_PUT:
        txn_decode_put(decoder, &out->put);
        return;
    case TXN_DELETE:
        txn_decode_delete(decoder, &out->delete);
        return;
    case TXN_NESTED:
        txn_decode_nested(decoder, depth + 1, &out->nested);
        return;
    }
    decoder->invalid = true;
}

static void txn_decode_nested(struct txn_decoder *decoder, unsigned depth, struct txn *out)
{
    struct reader *reader = &decoder->reader;
    *out = (struct txn){0};
    if (depth > TXN_DEPTH_MAX) decoder->invalid = true;
    if (txn_decoder_failed(decoder)) return;
    uint32_t compares = reader_u16(reader), success = reader_u16(reader), failure = reader_u16(reader);
    out->compares = txn_alloc_array(decoder, compares, COMPARE_HEADER_BYTES, sizeof out->compares[0]);
    for (; out->compare_count < compares && !txn_decoder_failed(decoder); out->compare_count++) {
        txn_decode_compare(decoder, &out->compares[out->compare_count]);
    }
    out->success = txn_alloc_array(decoder, success, 1 + TXN_HEADER_BYTES, sizeof out->success[0]);
    for (; out->success_count < success && !txn_decoder_failed(decoder); out->success_count++) {
        txn_decode_op(decoder, depth, &out->success[out->success_count]);
    }
    out->failure = txn_alloc_array(decoder, failure, 1 + TXN_HEADER_BYTES, sizeof out->failure[0]);
    for (; out->failure_count < failure && !txn_decoder_failed(decoder); out->failure_count++) {
        txn_decode_op(decoder, depth, &out->failure[out->failure_count]);
    }
}

enum error txn_format_decode(struct bytes bytes, struct arena *arena, struct txn *out)
{
    struct txn_decoder decoder = {.reader = reader_of(bytes), .arena = arena, .unclaimed_bytes = bytes.size};
    txn_decode_nested(&decoder, 1, out);
    return txn_decoder_failed(&decoder) || reader_left(&decoder.reader) > 0 ? ERR_CORRUPT_FILE : ERR_OK;
}

/* Returns the key of an encoded transaction's first compare, without decoding the rest. Returns an empty key if there
   is no compare, or if the input is truncated. */
static struct bytes txn_format_first_key(struct bytes bytes)
{
    struct bytes none = {0};
    if (bytes.size < TXN_HEADER_BYTES + COMPARE_HEADER_BYTES || get_u16(bytes.data) == 0) return none;
    uint32_t key_bytes = get_u32(bytes.data + TXN_HEADER_BYTES + COMPARE_KEY_BYTES_OFFSET);
    size_t rest = bytes.size - TXN_HEADER_BYTES - COMPARE_HEADER_BYTES;
    return key_bytes <= rest ? bytes_of(bytes.data + TXN_HEADER_BYTES + COMPARE_HEADER_BYTES, key_bytes) : none;
}

/* ---- commands ---- */

/* Indexed by kind. The name is NULL where no kind has that number. */
static const struct {
    const char *name;
    unsigned properties;
} command_kinds[] = {
#define COMMAND_ROW(kind, number, name, properties) [kind] = {name, properties},
    COMMAND_KINDS(COMMAND_ROW)
#undef COMMAND_ROW
};

const char *command_kind_name(enum command_kind kind)
{
    return (size_t)kind < ARRAY_COUNT(command_kinds) ? command_kinds[kind].name : NULL;
}

bool command_kind_has(enum command_kind kind, enum command_property property)
{
    CHECK(command_kind_name(kind) != NULL);
    return (command_kinds[kind].properties & property) != 0;
}

bool command_as_txn(const struct command *command, struct txn_op *op, struct txn *out)
{
    *out = (struct txn){.success = op, .success_count = 1};
    switch (command->kind) {
    case COMMAND_PUT:
        *op = (struct txn_op){.kind = TXN_PUT, .put = command->put};
        return true;
    case COMMAND_DELETE:
        *op = (struct txn_op){.kind = TXN_DELETE, .delete = command->delete};
        return true;
    case COMMAND_TXN:
        *out = command->txn;
        return true;
    case COMMAND_COMPACT:
    case COMMAND_OWN_COMPACT:
    case COMMAND_HISTORY_BUDGET:
    case COMMAND_CLOCK:
    case COMMAND_JUMP:
    case COMMAND_LEASE_GRANT:
    case COMMAND_LEASE_REVOKE:
    case COMMAND_LEASE_CHECKPOINT:
    case COMMAND_ALARM:
    case COMMAND_BACKUP_EVENT:
    case COMMAND_PREFIX_QUOTA:
    case COMMAND_USERS:
        break;
    }
    return false;
}

bool command_may_grow(const struct command *command)
{
    if (!command_kind_has(command->kind, COMMAND_ADDS_DATA)) return false;
    return command->kind != COMMAND_TXN || txn_may_put(&command->txn);
}

/* ---- encoding ---- */

/* The generic fields of a command's payload (see command.h). */
struct command_parts {
    uint8_t flags;
    uint64_t argument;
    struct bytes key, value;
};

static struct entry *command_entry_new(enum command_kind kind, uint64_t user, const struct command_parts *parts,
                                       size_t value_bytes)
{
    CHECK(parts->key.size <= STORE_KEY_BYTES_MAX && value_bytes <= ENTRY_PAYLOAD_BYTES_MAX);
    size_t bytes = COMMAND_HEADER_BYTES + parts->key.size + value_bytes;
    struct entry *entry = entry_new(ENTRY_COMMAND, bytes + (user != 0 ? USER_BYTES : 0));
    uint8_t *payload = entry_payload(entry);
    memset(payload, 0, COMMAND_HEADER_BYTES);
    payload[KIND_OFFSET] = (uint8_t)kind;
    payload[FLAGS_OFFSET] = parts->flags | (user != 0 ? HAS_USER : 0);
    if (user != 0) put_u64(payload + bytes, user);
    put_u32(payload + KEY_BYTES_OFFSET, (uint32_t)parts->key.size);
    put_u64(payload + ARGUMENT_OFFSET, parts->argument);
    return entry;
}

/* Returns the generic fields of a command. `numbers` is scratch space that the returned `value` may point into. For
   transactions, backup events and user changes, `value` is left empty, because they have their own encoders. */
static struct command_parts command_parts_of(const struct command *command, uint8_t numbers[static ALARM_BYTES])
{
    const struct put_request *put = &command->put;
    switch (command->kind) {
    case COMMAND_PUT:
        return (struct command_parts){(put->want_previous ? WANT_PREVIOUS : 0) | (put->keep_value ? KEEP_VALUE : 0) |
                                          (put->keep_lease ? KEEP_LEASE : 0),
                                      put->lease, put->key, put->value};
    case COMMAND_DELETE:
        return (struct command_parts){command->delete.want_previous ? WANT_PREVIOUS : 0, 0, command->delete.key,
                                      command->delete.range_end};
    case COMMAND_COMPACT:
    case COMMAND_OWN_COMPACT:
        return (struct command_parts){.argument = (uint64_t)command->compact};
    case COMMAND_HISTORY_BUDGET:
        return (struct command_parts){.argument = command->history_budget};
    case COMMAND_JUMP:
        return (struct command_parts){.argument = (uint64_t)command->jump_at};
    case COMMAND_CLOCK:
        put_u64(numbers, (uint64_t)command->clock.step_s);
        return (struct command_parts){
            .flags = command->clock.change == CLOCK_RESTARTED ? AFTER_RESTART : 0,
            .argument = (uint64_t)command->clock.second,
            .value = bytes_of(numbers, command->clock.change == CLOCK_STEPPED ? CLOCK_STEP_BYTES : 0)};
    case COMMAND_TXN:
        return (struct command_parts){0};
    case COMMAND_LEASE_GRANT:
        put_u64(numbers, (uint64_t)command->grant.ttl_s);
        return (struct command_parts){.flags = command->grant.key_bound ? KEY_BOUND : 0,
                                      .argument = command->grant.id,
                                      .value = bytes_of(numbers, TTL_BYTES)};
    case COMMAND_LEASE_REVOKE:
        return (struct command_parts){.argument = command->revoke};
    case COMMAND_LEASE_CHECKPOINT:
        return (struct command_parts){.value = command->checkpoint};
    case COMMAND_ALARM:
        put_u64(numbers, command->alarm_change.alarm.type);
        put_u64(numbers + 8, command->alarm_change.raised);
        return (struct command_parts){.argument = command->alarm_change.alarm.member,
                                      .value = bytes_of(numbers, ALARM_BYTES)};
    case COMMAND_BACKUP_EVENT:
        return (struct command_parts){.argument = command->backup_event.kind, .key = command->backup_event.target};
    case COMMAND_PREFIX_QUOTA:
        put_u64(numbers, command->prefix_quota.limit.keys);
        put_u64(numbers + 8, command->prefix_quota.limit.bytes);
        return (struct command_parts){.key = command->prefix_quota.pattern,
                                      .value = bytes_of(numbers, QUOTA_LIMIT_BYTES)};
    case COMMAND_USERS:
        return (struct command_parts){.argument = command->users.kind, .key = command->users.name};
    }
    CHECK(false);
}

size_t command_bytes(const struct command *command)
{
    size_t user_bytes = command->user != 0 ? USER_BYTES : 0;
    if (command->kind == COMMAND_TXN) return COMMAND_HEADER_BYTES + txn_format_bytes(&command->txn) + user_bytes;
    uint8_t numbers[ALARM_BYTES];
    struct command_parts parts = command_parts_of(command, numbers);
    return COMMAND_HEADER_BYTES + parts.key.size + parts.value.size + user_bytes;
}

struct entry *command_encode(const struct command *command)
{
    uint8_t numbers[ALARM_BYTES];
    struct command_parts parts = command_parts_of(command, numbers);
    if (command->kind == COMMAND_TXN) {
        struct entry *entry = command_entry_new(COMMAND_TXN, command->user, &parts, txn_format_bytes(&command->txn));
        txn_format_encode(&command->txn, entry_payload(entry) + COMMAND_HEADER_BYTES);
        return entry;
    }
    struct buffer change = {0};
    if (command->kind == COMMAND_USERS) users_change_encode(&command->users, &change);
    if (command->kind == COMMAND_BACKUP_EVENT) backup_event_encode(&command->backup_event, &change);
    if (change.size > 0) parts.value = buffer_bytes(&change);
    struct entry *entry = command_entry_new(command->kind, command->user, &parts, parts.value.size);
    uint8_t *at = entry_payload(entry) + COMMAND_HEADER_BYTES;
    if (parts.key.size > 0) memcpy(at, parts.key.data, parts.key.size);
    if (parts.value.size > 0) memcpy(at + parts.key.size, parts.value.data, parts.value.size);
    buffer_free(&change);
    return entry;
}

struct entry *command_new_put(size_t key_bytes, size_t value_bytes, uint8_t **key, uint8_t **value)
{
    struct entry *entry =
        command_entry_new(COMMAND_PUT, 0, &(struct command_parts){.key.size = key_bytes}, value_bytes);
    *key = entry_payload(entry) + COMMAND_HEADER_BYTES;
    *value = *key + key_bytes;
    return entry;
}

/* ---- decoding ---- */

enum { HAS_KEY = 1, HAS_VALUE = 2, HAS_ARGUMENT = 4 };

/* Returns true if the fields match the layout of a command kind. A key must be present if and only if `has` contains
   HAS_KEY. A value requires HAS_VALUE, and an argument requires HAS_ARGUMENT. Only the bits in `flags` may be set. */
static bool command_parts_match(const struct command_parts *parts, unsigned has, unsigned flags)
{
    return (parts->flags & ~flags) == 0 && (parts->key.size > 0) == ((has & HAS_KEY) != 0) &&
           (parts->value.size == 0 || (has & HAS_VALUE)) && (parts->argument == 0 || (has & HAS_ARGUMENT));
}

/* Validates the items of a COMMAND_LEASE_CHECKPOINT: each must have a lease ID above 0, and a remaining TTL that isn't
   negative. */
static bool checkpoints_are_valid(struct bytes items)
{
    if (items.size % COMMAND_CHECKPOINT_ITEM_BYTES != 0) return false;
    for (size_t at = 0; at < items.size; at += COMMAND_CHECKPOINT_ITEM_BYTES) {
        if (get_u64(items.data + at) == 0 || get_u64(items.data + at + 8) > INT64_MAX) return false;
    }
    return true;
}

static enum error corrupt_unless(bool valid)
{
    return valid ? ERR_OK : ERR_CORRUPT_FILE;
}

static enum error command_decode_clock(const struct command_parts *parts, struct clock_reading *out)
{
    *out = (struct clock_reading){.second = (int64_t)parts->argument};
    if (out->second <= 0 || out->second > CALENDAR_SECONDS_MAX) return ERR_CORRUPT_FILE;
    if (parts->value.size != CLOCK_STEP_BYTES) {
        out->change = parts->flags & AFTER_RESTART ? CLOCK_RESTARTED : CLOCK_CONTINUES;
        return corrupt_unless(command_parts_match(parts, HAS_ARGUMENT, AFTER_RESTART));
    }
    out->change = CLOCK_STEPPED;
    out->step_s = (int64_t)get_u64(parts->value.data);
    return corrupt_unless(command_parts_match(parts, HAS_ARGUMENT | HAS_VALUE, 0) &&
                          out->step_s >= -CALENDAR_SECONDS_MAX && out->step_s <= CALENDAR_SECONDS_MAX);
}

static enum error command_decode_parts(const struct command_parts *parts, struct arena *arena, struct command *out)
{
    switch (out->kind) {
    case COMMAND_PUT:
        out->put = (struct put_request){.key = parts->key,
                                        .value = parts->value,
                                        .lease = parts->argument,
                                        .want_previous = parts->flags & WANT_PREVIOUS,
                                        .keep_value = parts->flags & KEEP_VALUE,
                                        .keep_lease = parts->flags & KEEP_LEASE};
        return corrupt_unless(
            command_parts_match(parts, HAS_KEY | HAS_VALUE | HAS_ARGUMENT, WANT_PREVIOUS | KEEP_VALUE | KEEP_LEASE));
    case COMMAND_DELETE:
        out->delete = (struct delete_request){
            .key = parts->key, .range_end = parts->value, .want_previous = parts->flags & WANT_PREVIOUS};
        return corrupt_unless(command_parts_match(parts, HAS_KEY | HAS_VALUE, WANT_PREVIOUS));
    case COMMAND_COMPACT:
    case COMMAND_OWN_COMPACT:
        out->compact = (store_revision)parts->argument;
        return corrupt_unless(command_parts_match(parts, HAS_ARGUMENT, 0) && out->compact > 0);
    case COMMAND_HISTORY_BUDGET:
        out->history_budget = parts->argument;
        return corrupt_unless(command_parts_match(parts, HAS_ARGUMENT, 0) && parts->argument != 0);
    case COMMAND_JUMP:
        out->jump_at = (time_ns)parts->argument;
        return corrupt_unless(command_parts_match(parts, HAS_ARGUMENT, 0) && out->jump_at >= 0);
    case COMMAND_CLOCK:
        return command_decode_clock(parts, &out->clock);
    case COMMAND_TXN:
        if (!command_parts_match(parts, HAS_VALUE, 0)) return ERR_CORRUPT_FILE;
        arena_reset(arena);
        return txn_format_decode(parts->value, arena, &out->txn);
    case COMMAND_LEASE_GRANT:
        if (!command_parts_match(parts, HAS_VALUE | HAS_ARGUMENT, KEY_BOUND) || parts->value.size != TTL_BYTES)
            return ERR_CORRUPT_FILE;
        out->grant.id = parts->argument;
        out->grant.ttl_s = (int64_t)get_u64(parts->value.data);
        out->grant.key_bound = parts->flags & KEY_BOUND;
        return corrupt_unless(out->grant.id != 0 && out->grant.ttl_s > 0);
    case COMMAND_LEASE_REVOKE:
        out->revoke = parts->argument;
        return corrupt_unless(command_parts_match(parts, HAS_ARGUMENT, 0) && parts->argument != 0);
    case COMMAND_LEASE_CHECKPOINT:
        out->checkpoint = parts->value;
        return corrupt_unless(command_parts_match(parts, HAS_VALUE, 0) && checkpoints_are_valid(parts->value));
    case COMMAND_ALARM:
        if (!command_parts_match(parts, HAS_VALUE | HAS_ARGUMENT, 0) || parts->value.size != ALARM_BYTES)
            return ERR_CORRUPT_FILE;
        out->alarm_change.alarm = (struct alarm){.member = parts->argument, .type = get_u64(parts->value.data)};
        uint64_t raised = get_u64(parts->value.data + 8);
        out->alarm_change.raised = raised == 1;
        return corrupt_unless(raised <= 1);
    case COMMAND_BACKUP_EVENT:
        if (parts->flags != 0) return ERR_CORRUPT_FILE;
        return backup_event_decode(parts->argument, parts->key, parts->value, &out->backup_event);
    case COMMAND_PREFIX_QUOTA:
        if (!command_parts_match(parts, HAS_KEY | HAS_VALUE, 0) || parts->value.size != QUOTA_LIMIT_BYTES)
            return ERR_CORRUPT_FILE;
        out->prefix_quota =
            (struct prefix_quota){parts->key, {get_u64(parts->value.data), get_u64(parts->value.data + 8)}};
        return corrupt_unless(prefix_quota_is_valid(&out->prefix_quota));
    case COMMAND_USERS:
        if (parts->flags != 0 || parts->argument < USERS_ENABLE || parts->argument > USERS_REVOKE_TOKENS)
            return ERR_CORRUPT_FILE;
        out->users = (struct users_change){.kind = (enum users_change_kind)parts->argument, .name = parts->key};
        return users_change_decode(parts->value, &out->users);
    }
    return ERR_BAD_VERSION;
}

enum command_kind command_kind_of(const struct entry *entry)
{
    struct bytes payload = entry_payload_bytes(entry);
    bool has_kind = entry_type_of(entry) == ENTRY_COMMAND && payload.size >= COMMAND_HEADER_BYTES;
    return has_kind ? (enum command_kind)payload.data[KIND_OFFSET] : 0;
}

bool command_is_plain_put(const struct entry *entry)
{
    return command_kind_of(entry) == COMMAND_PUT && !(entry_payload_bytes(entry).data[FLAGS_OFFSET] & KEEP_VALUE);
}

enum error command_decode(const struct entry *entry, struct arena *arena, struct command *command)
{
    command->kind = 0;
    command->user = 0;
    if (entry_type_of(entry) != ENTRY_COMMAND) return ERR_BAD_VERSION;
    struct bytes payload = entry_payload_bytes(entry);
    if (payload.size < COMMAND_HEADER_BYTES) return ERR_CORRUPT_FILE;
    const uint8_t *at = payload.data;
    command->kind = (enum command_kind)at[KIND_OFFSET];
    if (command->kind == 0) return ERR_CORRUPT_FILE;
    /* Stop before checking the other fields: a command of an unknown kind might have a different layout. */
    if (command_kind_name(command->kind) == NULL) return ERR_BAD_VERSION;
    uint32_t key_bytes = get_u32(at + KEY_BYTES_OFFSET);
    size_t rest = payload.size - COMMAND_HEADER_BYTES;
    if (get_u16(at + ZERO_OFFSET) != 0 || key_bytes > STORE_KEY_BYTES_MAX || key_bytes > rest) return ERR_CORRUPT_FILE;
    if (at[FLAGS_OFFSET] & HAS_USER) {
        if (rest - key_bytes < USER_BYTES) return ERR_CORRUPT_FILE;
        rest -= USER_BYTES;
        command->user = get_u64(at + COMMAND_HEADER_BYTES + rest);
        if (command->user == 0) return ERR_CORRUPT_FILE;
    }
    struct command_parts parts = {.flags = at[FLAGS_OFFSET] & (uint8_t)~HAS_USER,
                                  .argument = get_u64(at + ARGUMENT_OFFSET),
                                  .key = bytes_of(at + COMMAND_HEADER_BYTES, key_bytes),
                                  .value = bytes_of(at + COMMAND_HEADER_BYTES + key_bytes, rest - key_bytes)};
    return command_decode_parts(&parts, arena, command);
}

struct bytes command_first_key(const struct entry *entry)
{
    struct bytes payload = entry_payload_bytes(entry), none = {0};
    if (entry_type_of(entry) != ENTRY_COMMAND || payload.size < COMMAND_HEADER_BYTES) return none;
    size_t rest = payload.size - COMMAND_HEADER_BYTES;
    struct bytes value = bytes_of(payload.data + COMMAND_HEADER_BYTES, rest);
    if (payload.data[KIND_OFFSET] == COMMAND_TXN) return txn_format_first_key(value);
    uint32_t key_bytes = get_u32(payload.data + KEY_BYTES_OFFSET);
    return key_bytes <= rest ? bytes_of(value.data, key_bytes) : none;
}
