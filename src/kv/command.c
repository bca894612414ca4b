#include "kv/command.h"

#include "base/calendar.h"
#include "base/check.h"
#include "kv/txn_format.h"
#include "store/store.h"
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

_Static_assert(COMMAND_HEADER_BYTES + STORE_KEY_BYTES_MAX + 1536u * 1024 <= ENTRY_PAYLOAD_BYTES_MAX,
               "the largest key and etcd's largest request fit into one entry");

const char *command_kind_name(enum command_kind kind)
{
    switch (kind) {
    case COMMAND_PUT:
        return "put";
    case COMMAND_DELETE:
        return "delete";
    case COMMAND_COMPACT:
        return "compact";
    case COMMAND_TXN:
        return "txn";
    case COMMAND_HISTORY_BUDGET:
        return "history_budget";
    case COMMAND_CLOCK:
        return "clock";
    case COMMAND_LEASE_GRANT:
        return "lease_grant";
    case COMMAND_LEASE_REVOKE:
        return "lease_revoke";
    case COMMAND_LEASE_CHECKPOINT:
        return "lease_checkpoint";
    case COMMAND_ALARM:
        return "alarm";
    case COMMAND_BACKUP_EVENT:
        return "backup_event";
    case COMMAND_USERS:
        return "users";
    }
    return NULL;
}

/* ---- encoding ---- */

/* The parts of a payload behind its identity. */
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

/* Returns the parts of the command's payload. The values of a transaction, a backup event and a change of users aren't
   included, because they are written by their own formats. */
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
        return (struct command_parts){.argument = (uint64_t)command->compact};
    case COMMAND_HISTORY_BUDGET:
        return (struct command_parts){.argument = command->history_budget};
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

/* Returns true if there is a key exactly when there must be one, and if nothing else is present that may not be. */
static bool command_parts_match(const struct command_parts *parts, unsigned has, unsigned flags)
{
    return (parts->flags & ~flags) == 0 && (parts->key.size > 0) == ((has & HAS_KEY) != 0) &&
           (parts->value.size == 0 || (has & HAS_VALUE)) && (parts->argument == 0 || (has & HAS_ARGUMENT));
}

/* Returns true if each item has an id above 0, and no remaining time is negative. */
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
        out->compact = (store_revision)parts->argument;
        return corrupt_unless(command_parts_match(parts, HAS_ARGUMENT, 0) && out->compact > 0);
    case COMMAND_HISTORY_BUDGET:
        out->history_budget = parts->argument;
        return corrupt_unless(command_parts_match(parts, HAS_ARGUMENT, 0) && parts->argument != 0);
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
    case COMMAND_USERS:
        if (parts->flags != 0 || parts->argument < USERS_ENABLE || parts->argument > USERS_SECRET)
            return ERR_CORRUPT_FILE;
        out->users = (struct users_change){.kind = (enum users_change_kind)parts->argument, .name = parts->key};
        return users_change_decode(parts->value, &out->users);
    }
    return ERR_BAD_VERSION;
}

bool command_may_grow(const struct command *command)
{
    return command->kind == COMMAND_PUT || command->kind == COMMAND_LEASE_GRANT ||
           (command->kind == COMMAND_TXN && txn_may_put(&command->txn));
}

enum command_kind command_kind_of(const struct entry *entry)
{
    struct bytes payload = entry_payload_bytes(entry);
    bool has_kind = entry_type_of(entry) == ENTRY_COMMAND && payload.size >= COMMAND_HEADER_BYTES;
    return has_kind ? (enum command_kind)payload.data[KIND_OFFSET] : 0;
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
    if (command_kind_name(command->kind) == NULL) return ERR_BAD_VERSION; /* its layout may differ */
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
