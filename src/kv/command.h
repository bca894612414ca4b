/*
 * command.h - commands, the requests that change the replicated state, and their encoding in the log.
 *
 * The API parses a client's request into a struct command, and command_encode turns that into a log entry. Every member
 * decodes the entry into the same struct, and applies it (apply_command.c).
 *
 * To add a kind of command, give it a row in COMMAND_KINDS and a field in struct command. The compiler then names each
 * switch that needs a case: for its encoding (command.c), who may run it (permissions.c), its effect and cost
 * (apply_command.c), and how it is shown (api/audit/audit_fields.c, cli/backup/debug.c). Only the release check below
 * is left to you.
 *
 * The payload of an ENTRY_COMMAND, little-endian:
 *
 *     offset  size
 *          0  24  identity (replog/entry/entry.h)
 *         24  1   kind (enum command_kind); from 64: leases; 96: alarms; 97: backups; 98: quotas; 128: users
 *         25  1   flags: 1 want_previous, 2 keep_value, 4 keep_lease; 8 key_bound (grants only),
 *                 16 CLOCK_RESTARTED (clocks only), 128 has a user
 *         26  2   zero
 *         28  4   key length
 *         32  8   argument, see below
 *         40  …   key, then value; then, with flag 128, the u64 user ID, which isn't 0
 *
 *     kind              argument   key     value
 *     PUT               lease      key     value
 *     DELETE            0          key     range_end
 *     COMPACT           revision   none    none
 *     OWN_COMPACT       revision   none    none; from 0.9 on
 *     HISTORY_BUDGET    bytes      none    none
 *     CLOCK             second     none    none, or i64 step in seconds for CLOCK_STEPPED
 *     JUMP              wall clock none    none; from 0.6 on. The clock is in nanoseconds, and isn't negative
 *     TXN               0          none    a transaction (see below)
 *     LEASE_GRANT       ID         none    i64 TTL in seconds, above 0
 *     LEASE_REVOKE      ID         none    none
 *     LEASE_CHECKPOINT  0          none    for each lease: u64 ID, i64 remaining seconds, 0 or more
 *     ALARM             member     none    u64 type; u64 1 to raise it, 0 to disarm it
 *     BACKUP_EVENT      kind       target  the rest of the event (backup_registry.h)
 *     PREFIX_QUOTA      0          pattern u64 keys, u64 bytes; both 0 to remove the quota (prefix_quota.h)
 *     USERS             kind       name    the rest of the change (users.h)
 *
 * A member skips a command that is malformed or of an unknown kind. All members must agree on that, so a new kind or
 * flag is used only once the cluster's release (configuration.h) supports it, which keeps older members out. For
 * that, kv_before_append must return ERR_OLD_MEMBERS while replog_status().members->release is too low. JUMP needs no
 * such check: it only follows a restore whose snapshot older releases can't load.
 */
#ifndef CORACLE_KV_COMMAND_H
#define CORACLE_KV_COMMAND_H

#include "base/arena.h"
#include "base/error.h"
#include "kv/alarms.h"
#include "kv/backup_registry.h"
#include "kv/prefix_quota.h"
#include "kv/revision_times.h"
#include "kv/users.h"
#include "replog/entry/entry.h"
#include "store/store_request.h"

#define COMMAND_HEADER_BYTES 40u

enum command_property {
    /* It may put or delete keys, which creates one revision. The leader first records the time (revision_times.h). */
    COMMAND_CHANGES_KEYS = 1,
    /* It may add keys, values or leases, so it is subject to quotas, the NOSPACE alarm, and full memory or disks. */
    COMMAND_ADDS_DATA = 2,
    /* It is applied even while the CORRUPT alarm is raised. */
    COMMAND_PASSES_CORRUPT_ALARM = 4,
};

/*
 * Each kind of command, with its number in the log, its name and its properties.
 *
 * Only the leader proposes HISTORY_BUDGET, OWN_COMPACT (retention.h), CLOCK (revision_times.h), JUMP (kv_awaits_jump)
 * and LEASE_CHECKPOINT. Like a client, it also proposes COMPACT if a retention period is configured, LEASE_REVOKE if a
 * lease has expired, and ALARM if the store is over its quota.
 */
/* clang-format off */
#define COMMAND_KINDS(X)                                                                                         \
    X(COMMAND_PUT,                1, "put",              COMMAND_CHANGES_KEYS | COMMAND_ADDS_DATA)               \
    X(COMMAND_DELETE,             2, "delete",           COMMAND_CHANGES_KEYS)                                   \
    X(COMMAND_COMPACT,            3, "compact",          0)                                                      \
    X(COMMAND_TXN,                4, "txn",              COMMAND_CHANGES_KEYS | COMMAND_ADDS_DATA)               \
    X(COMMAND_HISTORY_BUDGET,     5, "history_budget",   COMMAND_PASSES_CORRUPT_ALARM)                           \
    X(COMMAND_CLOCK,              6, "clock",            COMMAND_PASSES_CORRUPT_ALARM)                           \
    X(COMMAND_JUMP,               7, "jump",             COMMAND_PASSES_CORRUPT_ALARM)                           \
    X(COMMAND_OWN_COMPACT,        8, "own_compact",      0)                                                      \
    X(COMMAND_LEASE_GRANT,       64, "lease_grant",      COMMAND_ADDS_DATA)                                      \
    X(COMMAND_LEASE_REVOKE,      65, "lease_revoke",     COMMAND_CHANGES_KEYS)                                   \
    X(COMMAND_LEASE_CHECKPOINT,  66, "lease_checkpoint", COMMAND_PASSES_CORRUPT_ALARM)                           \
    X(COMMAND_ALARM,             96, "alarm",            COMMAND_PASSES_CORRUPT_ALARM)                           \
    X(COMMAND_BACKUP_EVENT,      97, "backup_event",     COMMAND_PASSES_CORRUPT_ALARM)                           \
    X(COMMAND_PREFIX_QUOTA,      98, "prefix_quota",     0)                                                      \
    X(COMMAND_USERS,            128, "users",            COMMAND_PASSES_CORRUPT_ALARM)
/* clang-format on */

enum command_kind {
#define COMMAND_ENUM(kind, number, name, properties) kind = (number),
    COMMAND_KINDS(COMMAND_ENUM)
#undef COMMAND_ENUM
};

#define COMMAND_CHECKPOINT_ITEM_BYTES 16u

/* A decoded command. It doesn't own the keys, values and arrays that it points to. */
struct command {
    enum command_kind kind;
    /* The ID of the user whose permissions are checked when the command is applied. While authentication is disabled,
       this field is 0, with one exception: in a lease grant, it identifies the client's host (caller_owner). */
    uint64_t user;
    union {
        struct put_request put;
        struct delete_request delete;
        struct txn txn;
        store_revision compact;  /* also for OWN_COMPACT: the oldest revision that stays readable */
        uint64_t history_budget; /* bytes, at least 1 */
        struct clock_reading clock;
        time_ns jump_at; /* the leader's wall clock */
        struct {
            uint64_t id;
            int64_t ttl_s;
            bool key_bound; /* revoke the lease when its last key is deleted (store/store_leases.h) */
        } grant;
        uint64_t revoke;         /* the lease's id */
        struct bytes checkpoint; /* items of COMMAND_CHECKPOINT_ITEM_BYTES, in the layout above */
        struct {
            struct alarm alarm;
            bool raised;
        } alarm_change;
        struct backup_event backup_event;
        struct prefix_quota prefix_quota;
        struct users_change users;
    };
};

/* Returns "put", "lease_grant" and so on, or NULL for an unknown kind. */
const char *command_kind_name(enum command_kind kind);
/* `kind` must be known. */
bool command_kind_has(enum command_kind kind, enum command_property property);

/* Writes a command that names its keys as the transaction with the same effect, which may point to *op. Prefix quotas
   and the memory policy judge that. Returns false for other commands. */
bool command_as_txn(const struct command *command, struct txn_op *op, struct txn *out);
/* Returns true if the command might add keys or leases: it has COMMAND_ADDS_DATA, and isn't a transaction without
   puts. */
bool command_may_grow(const struct command *command);
/* Returns the size of the encoded payload in bytes. command_encode requires that this size is at most
   ENTRY_PAYLOAD_BYTES_MAX. */
size_t command_bytes(const struct command *command);
/* Returns a new log entry, which the caller owns, with copies of the keys and values. The replicated log fills in the
   entry's identity field later. */
struct entry *command_encode(const struct command *command);
/* Returns a new log entry for a put without flags. The caller owns the entry, and must copy the key to *key and the
   value to *value. */
struct entry *command_new_put(size_t key_bytes, size_t value_bytes, uint8_t **key, uint8_t **value);

/*
 * Decodes and fully validates an entry's command. The leader proposes only commands that pass this validation, and
 * every member skips committed entries that fail it. The code that applies a command may assume only what this function
 * has checked.
 *
 * The command's keys and values point into the entry. A transaction's arrays are allocated in the arena, which is reset
 * first.
 *
 * Errors: ERR_BAD_VERSION for an unknown entry type or command kind; ERR_CORRUPT_FILE if the command is malformed.
 * After ERR_CORRUPT_FILE, command->kind is the kind in the entry's header, or 0.
 */
enum error command_decode(const struct entry *entry, struct arena *arena, struct command *command);
/* Returns the command kind in the entry's header, without validating the entry. Returns 0 if the entry has no command
   header. */
enum command_kind command_kind_of(const struct entry *entry);
/* Returns true for a put that brings its own value. The entry needn't be valid. */
bool command_is_plain_put(const struct entry *entry);
/* Returns the first key that the command will look up, for prefetching. Returns an empty key if finding it would need a
   full decode. The entry needn't be valid. */
struct bytes command_first_key(const struct entry *entry);

/* ---- transactions ---- */

/*
 * The encoding of a transaction (store/store_request.h) in a COMMAND_TXN. Little-endian, without padding:
 *
 *     txn:      u16 compares, u16 operations on success, u16 operations on failure; then these, in that order
 *     compare:  u8 result, u8 target, i64 number, u32 key bytes, u32 range_end bytes, u32 value bytes;
 *               key, range_end, value
 *     op:       u8 kind (enum txn_op_kind), then
 *       range:  u8 flags (1 keys_only, 2 count_only), u8 order, u8 target, i64 revision, limit, mod_min, mod_max,
 *               create_min, create_max; u32 key bytes, u32 range_end bytes; key, range_end
 *       put:    u8 flags (1 want_previous, 2 keep_value, 4 keep_lease), u64 lease, u32 key bytes, u32 value bytes;
 *               key, value
 *       delete: u8 flags (1 want_previous), u32 key bytes, u32 range_end bytes; key, range_end
 *       nested: a txn
 *
 * An encoding is valid if and only if all enums and flags are in range, no key is empty or longer than
 * STORE_KEY_BYTES_MAX, nesting is at most TXN_DEPTH_MAX deep, and there are no trailing bytes.
 */

/* Returns the number of bytes that txn_format_encode writes. */
size_t txn_format_bytes(const struct txn *txn);
/* Writes exactly txn_format_bytes(txn) bytes to `out`. The transaction must be valid. */
void txn_format_encode(const struct txn *txn, uint8_t *out);
/* The keys and values are views into `bytes`; the arrays are allocated in the arena. Returns ERR_CORRUPT_FILE if
   `bytes` isn't valid. */
enum error txn_format_decode(struct bytes bytes, struct arena *arena, struct txn *out);

#endif
