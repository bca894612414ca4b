#include "backup/etcd_import/etcd_replay.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "api/etcd/kv_codec.h"
#include "backup/etcd_import/etcd_rules.h"
#include "backup/offline_log.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "codec/base64.h"
#include "etcd_files/etcd_db.h"
#include "kv/lessor.h"
#include "proto/binary.h"
#include "proto/etcd_files.pb-c.h"
#include "store/store_leases.h"
#include "store/txn_evaluation.h"

#define REQUEST(name) ETCD_FILES__INTERNAL_RAFT_REQUEST__REQUEST_##name

/* With its default election timeout, etcd raises shorter TTLs to this one. */
#define ETCD_LEASE_TTL_MIN_S 2

/* Why an entry fails the replay. Each text continues "entry 7 of its WAL". */
static const char UNDECODABLE[] = "can't be decoded";
static const char UNKNOWN_KIND[] = "has a kind of request that Coracle doesn't know";
static const char RELEASES_DIFFER[] = "has a request that some releases of etcd apply, and others reject";
static const char UNUSUAL_ARGUMENTS[] = "has a password without a hash, or an unusual permission or alarm";
static const char BEYOND_LIMITS[] = "has a request that exceeds a limit of Coracle";

struct etcd_replay {
    uint64_t cluster_id;
    struct offline_log log;
    struct snapshot_header *header; /* the header of the snapshot that `log` was loaded from */
    struct etcd_db_facts facts;
    /* Coracle's auth revision minus etcd's. Both count the same changes, but an import may start with a higher one. */
    uint64_t auth_revision_offset;
    bool had_both_alarms;
    uint64_t rejected_count;

    struct arena arena;    /* holds the current request */
    struct buffer decoded; /* other data that the current command points to */
    const char *problem;   /* why the current entry fails the replay, or NULL */
    char *error_text;
};

/* ---- converting requests to commands ---- */

/* Sets change->secret to the password's hash. Since etcd 3.5, the entry has the hash in base64. etcd 3.4 logs the password
   itself, even an empty one, and hashes it when it applies the entry. */
static enum etcd_verdict read_password_hash(struct etcd_replay *replay, ProtobufCBinaryData password,
                                            ProtobufCBinaryData hash, struct users_change *change)
{
    size_t size = base64_decoded_bytes(proto_bytes(hash));
    if (password.len > 0 || size == 0 || size == SIZE_MAX) return ETCD_UNCERTAIN;

    uint8_t *decoded = arena_alloc(&replay->arena, size);
    if (!base64_decode(proto_bytes(hash), decoded)) return ETCD_UNCERTAIN;
    change->secret = bytes_of(decoded, size);
    return ETCD_ACCEPTS;
}

static void read_checkpoint(struct etcd_replay *replay, const Etcdserverpb__LeaseCheckpointRequest *request,
                            struct command *out)
{
    buffer_clear(&replay->decoded);
    for (size_t i = 0; i < request->n_checkpoints; i++) {
        buffer_append_u64(&replay->decoded, (uint64_t)request->checkpoints[i]->id);
        buffer_append_u64(&replay->decoded, (uint64_t)request->checkpoints[i]->remaining_ttl);
    }
    out->kind = COMMAND_LEASE_CHECKPOINT;
    out->checkpoint = buffer_bytes(&replay->decoded);
}

/* Returns true if the role has a permission for this range, and another one that begins at the same key. When the range is
   granted again, etcd may then overlook the old permission, and keep both. */
static bool role_may_get_duplicate(const struct role *role, const struct permission *granted)
{
    uint32_t same_key_count = 0;
    for (uint32_t i = 0; i < role->count; i++) same_key_count += bytes_equal(role->permissions[i].key, granted->key);
    return same_key_count > 1 && role_find_permission(role, granted) != NULL;
}

static enum etcd_verdict read_permission_grant(const struct etcd_replay *replay,
                                               const EtcdFiles__AuthRoleGrantPermissionRequest *request,
                                               struct users_change *out)
{
    const Authpb__Permission *permission = request->perm;
    *out = (struct users_change){ROLE_GRANT, .name = proto_bytes(request->name)};
    const struct role *role = users_find_role(kv_users(replay->log.kv), out->name);
    if (permission == NULL || role == NULL) return ETCD_REJECTS;

    out->permission = (struct permission){.type = (enum permission_type)permission->permtype,
                                          .key = proto_bytes(permission->key),
                                          .range_end = proto_bytes(permission->range_end)};
    bool is_certain = permission_is_valid(&out->permission) && !role_may_get_duplicate(role, &out->permission) &&
                      !replay->facts.has_redundant_permission;
    return is_certain ? ETCD_ACCEPTS : ETCD_UNCERTAIN;
}

static enum etcd_verdict read_role_change(const struct etcd_replay *replay,
                                          const EtcdFiles__InternalRaftRequest *request, struct users_change *out)
{
    switch (request->request_case) {
    case REQUEST(AUTH_ROLE_ADD):
        *out = (struct users_change){ROLE_ADD, .name = proto_bytes(request->auth_role_add->name)};
        return ETCD_ACCEPTS;
    case REQUEST(AUTH_ROLE_DELETE):
        *out = (struct users_change){ROLE_DELETE, .name = proto_bytes(request->auth_role_delete->role)};
        return ETCD_ACCEPTS;
    case REQUEST(AUTH_ROLE_GRANT_PERMISSION):
        return read_permission_grant(replay, request->auth_role_grant_permission, out);
    default:
        CHECK(request->request_case == REQUEST(AUTH_ROLE_REVOKE_PERMISSION));
        *out = (struct users_change){ROLE_REVOKE, .name = proto_bytes(request->auth_role_revoke_permission->role)};
        out->permission.key = proto_bytes(request->auth_role_revoke_permission->key);
        out->permission.range_end = proto_bytes(request->auth_role_revoke_permission->range_end);
        /* The import may have left this very permission out. */
        return replay->facts.has_redundant_permission ? ETCD_UNCERTAIN : ETCD_ACCEPTS;
    }
}

static enum etcd_verdict read_users_change(struct etcd_replay *replay, const EtcdFiles__InternalRaftRequest *request,
                                           struct users_change *out)
{
    switch (request->request_case) {
    case REQUEST(AUTH_ENABLE):
        *out = (struct users_change){.kind = USERS_ENABLE};
        return ETCD_ACCEPTS;
    case REQUEST(AUTH_DISABLE):
        *out = (struct users_change){.kind = USERS_DISABLE};
        return ETCD_ACCEPTS;
    case REQUEST(AUTH_USER_ADD): {
        const EtcdFiles__AuthUserAddRequest *add = request->auth_user_add;
        *out = (struct users_change){USER_ADD, .name = proto_bytes(add->name)};
        out->no_password = add->options != NULL && add->options->no_password;
        if (users_find(kv_users(replay->log.kv), out->name) != NULL) return ETCD_REJECTS;
        return out->no_password ? ETCD_ACCEPTS : read_password_hash(replay, add->password, add->hashedpassword, out);
    }
    case REQUEST(AUTH_USER_DELETE):
        *out = (struct users_change){USER_DELETE, .name = proto_bytes(request->auth_user_delete->name)};
        return ETCD_ACCEPTS;
    case REQUEST(AUTH_USER_CHANGE_PASSWORD): {
        const EtcdFiles__AuthUserChangePasswordRequest *change = request->auth_user_change_password;
        *out = (struct users_change){USER_PASSWORD, .name = proto_bytes(change->name)};
        if (users_find(kv_users(replay->log.kv), out->name) == NULL) return ETCD_REJECTS;
        return read_password_hash(replay, change->password, change->hashedpassword, out);
    }
    case REQUEST(AUTH_USER_GRANT_ROLE):
        *out = (struct users_change){USER_GRANT, .name = proto_bytes(request->auth_user_grant_role->user),
                                     .role = proto_bytes(request->auth_user_grant_role->role)};
        return ETCD_ACCEPTS;
    case REQUEST(AUTH_USER_REVOKE_ROLE):
        *out = (struct users_change){USER_REVOKE, .name = proto_bytes(request->auth_user_revoke_role->name),
                                     .role = proto_bytes(request->auth_user_revoke_role->role)};
        return ETCD_ACCEPTS;
    default:
        return read_role_change(replay, request, out);
    }
}

static enum etcd_verdict read_alarm_change(const Etcdserverpb__AlarmRequest *request, struct command *out)
{
    out->kind = COMMAND_ALARM;
    out->alarm_change.raised = request->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    out->alarm_change.alarm = (struct alarm){.member = request->memberid, .type = (uint64_t)request->alarm};
    bool is_known = alarm_type_is_known(out->alarm_change.alarm.type);
    return out->alarm_change.raised && !is_known ? ETCD_UNCERTAIN : ETCD_ACCEPTS;
}

/* etcd validates a put, delete or transaction before it logs the request. So one that Coracle finds invalid was valid for
   that etcd. */
static void read_key_change(struct etcd_replay *replay, const EtcdFiles__InternalRaftRequest *request,
                            struct command *out)
{
    enum etcd_error error;
    if (request->request_case == REQUEST(PUT)) {
        out->kind = COMMAND_PUT;
        error = etcd_read_put(proto_bytes(request->put), &out->put);
    } else if (request->request_case == REQUEST(DELETE_RANGE)) {
        out->kind = COMMAND_DELETE;
        error = etcd_read_delete(proto_bytes(request->delete_range), &out->delete);
    } else {
        out->kind = COMMAND_TXN;
        error = etcd_read_txn(proto_bytes(request->txn), ETCD_TXN_OPS_MAX_HIGH, UINT32_MAX, &replay->arena, &out->txn);
    }
    if (error != ETCD_ERROR_NONE) replay->problem = error == ETCD_ERROR_MALFORMED ? UNDECODABLE : BEYOND_LIMITS;
}

/* Converts a request that may change the state. Returns etcd's verdict on its arguments, and may set replay->problem. */
static enum etcd_verdict read_command(struct etcd_replay *replay, const EtcdFiles__InternalRaftRequest *request,
                                      struct command *out)
{
    *out = (struct command){.user = 0};
    switch (request->request_case) {
    case REQUEST(PUT):
    case REQUEST(DELETE_RANGE):
    case REQUEST(TXN):
        read_key_change(replay, request, out);
        return ETCD_ACCEPTS;
    case REQUEST(COMPACTION):
        out->kind = COMMAND_COMPACT;
        out->compact = request->compaction->revision;
        return out->compact > 0 ? ETCD_ACCEPTS : ETCD_REJECTS;
    case REQUEST(LEASE_GRANT):
        out->kind = COMMAND_LEASE_GRANT;
        out->grant.ttl_s = MAX(request->lease_grant->ttl, ETCD_LEASE_TTL_MIN_S);
        out->grant.id = (uint64_t)request->lease_grant->id;
        return out->grant.id != 0 && out->grant.ttl_s <= LESSOR_TTL_MAX_S ? ETCD_ACCEPTS : ETCD_REJECTS;
    case REQUEST(LEASE_REVOKE):
        out->kind = COMMAND_LEASE_REVOKE;
        out->revoke = (uint64_t)request->lease_revoke->id;
        return out->revoke != 0 && store_lease_find(kv_store(replay->log.kv), out->revoke) != NULL ? ETCD_ACCEPTS
                                                                                                   : ETCD_REJECTS;
    case REQUEST(ALARM):
        return read_alarm_change(request->alarm, out);
    case REQUEST(LEASE_CHECKPOINT):
        read_checkpoint(replay, request->lease_checkpoint, out);
        return ETCD_ACCEPTS;
    default:
        out->kind = COMMAND_USERS;
        return read_users_change(replay, request, &out->users);
    }
}

/* ---- entries that aren't commands ---- */

/* Returns true for the fields of InternalRaftRequest that change nothing that is imported. */
static bool is_harmless_field(uint32_t number)
{
    static const uint32_t harmless[] = {
        1,                            /* the request's ID */
        3,    1013, 1102, 1106, 1107, /* reads of keys, and of users and roles */
        1202,                         /* another read of a role */
        1012,                         /* a login */
        1300, 1301, 1302, 9900,       /* the membership, and the cluster's version */
    };
    for (size_t i = 0; i < ARRAY_COUNT(harmless); i++) {
        if (harmless[i] == number) return true;
    }
    return false;
}

/* A request of etcd's v2 API uses the field numbers differently, and has no header. etcd itself sends such requests for
   the membership, below the path /0. The keys of v2 clients are below /1, and Coracle has no place for them. */
static const char *problem_of_v2_request(struct etcd_replay *replay, struct bytes data)
{
    const EtcdFiles__V2Request *request = etcd_record_unpack(&etcd_files__v2_request__descriptor, data, &replay->arena);
    if (request == NULL || request->header != NULL) return UNDECODABLE;

    bool is_read = bytes_equal(proto_bytes(request->method), bytes_of_string("QGET"));
    if (is_read || !bytes_has_prefix(proto_bytes(request->path), bytes_of_string("/1"))) return NULL;
    return "was written with etcd's v2 API, whose keys can't be moved. Stop the clients of that API";
}

/* Returns the entry's request if it may change the state. Otherwise returns NULL, and may set replay->problem. */
static const EtcdFiles__InternalRaftRequest *unpack_request(struct etcd_replay *replay,
                                                            const struct etcd_wal_entry *entry)
{
    if (entry->type != 0) return NULL;

    arena_reset(&replay->arena);
    const EtcdFiles__InternalRaftRequest *request =
        etcd_record_unpack(&etcd_files__internal_raft_request__descriptor, entry->data, &replay->arena);
    if (request == NULL) {
        replay->problem = problem_of_v2_request(replay, entry->data);
        return NULL;
    }
    for (unsigned i = 0; i < request->base.n_unknown_fields; i++) {
        if (!is_harmless_field(request->base.unknown_fields[i].tag)) replay->problem = UNKNOWN_KIND;
    }
    if (replay->problem != NULL || request->request_case == REQUEST(_NOT_SET)) return NULL;
    if (request->request_case != REQUEST(ALARM)) return request;

    bool changes_alarm = request->alarm->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE ||
                         request->alarm->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    return changes_alarm ? request : NULL;
}

/* ---- deciding about a command ---- */

static enum etcd_verdict judge_sender_and_alarms(struct etcd_replay *replay, const EtcdFiles__RequestHeader *header,
                                                 const struct command *command)
{
    const struct kv *kv = replay->log.kv;
    const struct users *users = kv_users(kv);
    if (alarms_any(kv_alarms(kv), ALARM_NO_SPACE) && alarms_any(kv_alarms(kv), ALARM_CORRUPT))
        replay->had_both_alarms = true;

    struct etcd_rules_input input = {.kv = kv,
                                     .has_inverted_permission = replay->facts.has_inverted_permission,
                                     .had_both_alarms = replay->had_both_alarms};
    if (header != NULL) {
        input.sender = users_find(users, proto_bytes(header->username));
        input.has_old_auth_revision = header->auth_revision < users->revision - replay->auth_revision_offset;
    }
    return etcd_rules_judge(&input, command);
}

static struct txn_op *ops_without_ranges(const struct txn_op *ops, uint32_t *count, struct arena *arena)
{
    struct txn_op *kept = arena_alloc(arena, (*count + 1) * sizeof kept[0]);
    uint32_t kept_count = 0;
    for (uint32_t i = 0; i < *count; i++) {
        if (ops[i].kind != TXN_RANGE) kept[kept_count++] = ops[i];
    }
    *count = kept_count;
    return kept;
}

static void note_write(void *user, const struct txn_op *op)
{
    bool *writes = user;
    if (op->kind == TXN_DELETE) {
        struct range_span span = range_span_of(op->delete.key, op->delete.range_end);
        if (range_span_is_empty(&span)) return;
    }
    *writes = true;
}

/* Returns false if the command would change nothing, even in the most lenient release of etcd. That release ignores a
   transaction's ranges, and so doesn't notice if one of them asks for a revision that is compacted. */
static bool may_change_state(struct etcd_replay *replay, const struct command *command)
{
    struct txn_op op;
    struct txn txn;
    if (!command_as_txn(command, &op, &txn)) return true;
    txn.success = ops_without_ranges(txn.success, &txn.success_count, &replay->arena);
    txn.failure = ops_without_ranges(txn.failure, &txn.failure_count, &replay->arena);

    const struct store *store = kv_store(replay->log.kv);
    bool writes = txn_visits(store, &txn) > TXN_VISITS_MAX; /* Coracle might not evaluate it */
    txn_visit_writes(store, &txn, note_write, &writes);
    return writes;
}

/* Returns true if Coracle can't log the command, or would apply only a part of it without an error. */
static bool exceeds_silent_limits(const struct kv *kv, const struct command *command)
{
    if (command->kind == COMMAND_LEASE_REVOKE)
        return store_lease_find(kv_store(kv), command->revoke)->key_count > LEASE_REVOKED_KEYS_MAX;
    if (command->kind == COMMAND_ALARM) return command->alarm_change.raised && kv_alarms(kv)->count == ALARMS_MAX;
    return command_bytes(command) > ENTRY_PAYLOAD_BYTES_MAX;
}

/* Returns true if etcd rejects a request wherever Coracle's store or users reject it with this error. */
static bool is_rejection_like_etcds(enum error error)
{
    switch (error) {
    case ERR_LEASE_NOT_FOUND:
    case ERR_LEASE_EXISTS:
    case ERR_KEY_MISSING:
    case ERR_COMPACTED:
    case ERR_FUTURE_REVISION:
    case ERR_NO_ROOT_USER:
    case ERR_NO_ROOT_ROLE:
    case ERR_USER_NOT_FOUND:
    case ERR_ROLE_EXISTS:
    case ERR_ROLE_NOT_FOUND:
    case ERR_ROLE_NOT_GRANTED:
    case ERR_PERMISSION_NOT_GRANTED:
    case ERR_NO_USER_NAME:
    case ERR_NO_ROLE_NAME:
    case ERR_INVALID_AUTH_CHANGE:
        return true;
    default:
        return false;
    }
}

/* Applies a command that has passed etcd's checks of permissions and alarms. */
static void apply_accepted_command(struct etcd_replay *replay, struct command *command)
{
    const struct kv *kv = replay->log.kv;
    if (kv_users(kv)->enabled) command->user = users_root(kv_users(kv));
    if (exceeds_silent_limits(kv, command)) {
        replay->problem = BEYOND_LIMITS;
        return;
    }

    offline_log_apply_command(&replay->log, command);
    offline_log_revision(&replay->log);
    enum error error = kv_last_error(kv);
    if (error == ERR_OK) return;

    replay->rejected_count++;
    if (!is_rejection_like_etcds(error)) replay->problem = BEYOND_LIMITS;
    bool is_rejected_for_range = error == ERR_COMPACTED || error == ERR_FUTURE_REVISION;
    if (command->kind == COMMAND_TXN && is_rejected_for_range && may_change_state(replay, command))
        replay->problem = RELEASES_DIFFER;
}

static void replay_request(struct etcd_replay *replay, const EtcdFiles__InternalRaftRequest *request)
{
    struct command command;
    enum etcd_verdict on_arguments = read_command(replay, request, &command);
    if (replay->problem != NULL) return;

    enum etcd_verdict on_sender = judge_sender_and_alarms(replay, request->header, &command);
    switch (MAX(on_arguments, on_sender)) {
    case ETCD_ACCEPTS:
        apply_accepted_command(replay, &command);
        break;
    case ETCD_UNCERTAIN:
        if (!may_change_state(replay, &command)) break;
        replay->problem = on_sender == ETCD_ACCEPTS ? UNUSUAL_ARGUMENTS : RELEASES_DIFFER;
        break;
    case ETCD_REJECTS:
        replay->rejected_count++;
        break;
    }
}

/* `request` is NULL if the entry has no command. */
static enum error fail_at_entry(const struct etcd_replay *replay, const struct etcd_wal_entry *entry,
                                const EtcdFiles__InternalRaftRequest *request)
{
    struct buffer details = {0};
    if (request != NULL) {
        const ProtobufCFieldDescriptor *kind =
            protobuf_c_message_descriptor_get_field(request->base.descriptor, (unsigned)request->request_case);
        struct bytes user = request->header != NULL ? proto_bytes(request->header->username) : bytes_of(NULL, 0);
        buffer_append_format(&details, " (%s%s", kind->name, user.size > 0 ? ", from the user " : "");
        if (user.size > 0) buffer_append_quoted(&details, bytes_of(user.data, MIN(user.size, 32)));
        buffer_append_byte(&details, ')');
    }

    /* etcd 3.4 records how far it has applied its log only together with a change. */
    error_format(replay->error_text, ERR_BAD_VERSION,
                 "entry %" PRIu64
                 " of its WAL %s%s. No file was changed. Start all members of etcd again, so that etcd "
                 "applies the entry itself; with etcd 3.4, also write any key. Then retry, or use a backup from "
                 "`etcdctl snapshot save`",
                 entry->index, replay->problem, buffer_string(&details));
    buffer_free(&details);
    return ERR_BAD_VERSION;
}

/* Each of etcd's entries becomes exactly one entry, so that the result has etcd's last term and index. */
static enum error replay_entry(struct etcd_replay *replay, const struct etcd_wal_entry *entry)
{
    replay->log.term = MAX(replay->log.term, entry->term);
    const EtcdFiles__InternalRaftRequest *request = unpack_request(replay, entry);
    if (request != NULL) replay_request(replay, request);
    if (replay->problem != NULL) return fail_at_entry(replay, entry, request);

    if (replay->log.next_index == entry->index) offline_log_apply(&replay->log, entry_new(ENTRY_EMPTY, 0), entry->term);
    return ERR_OK;
}

/* ---- the database ---- */

static bool load_etcd_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct etcd_replay *replay = user;
    struct offline_log *log = &replay->log;
    enum error error = ERR_OK;
    if (chunk->type == SNAPSHOT_CHUNK_HEADER) {
        replay->header = mem_alloc(sizeof *replay->header);
        *replay->header = *header;
        replay->header->cluster_id = replay->cluster_id;
        replay->header->members = (struct configuration){.count = 1, .items = {{.id = 1}}};
        offline_log_open(log, replay->header);
        error = replog_load_begin(log->replog, replay->header);
    } else if (chunk->type == SNAPSHOT_CHUNK_END) {
        error = replog_load_finish(log->replog);
        if (error == ERR_OK) offline_log_begin(log, replay->header);
    } else {
        error = replog_load_chunk(log->replog, chunk->type, chunk->payload);
    }
    if (error != ERR_OK) snprintf(replay->error_text, ERROR_TEXT_BYTES, "%s", error_text(error));
    return error == ERR_OK;
}

static enum error check_wal_continues_database(const struct etcd_replay *replay, const struct etcd_wal *wal)
{
    /* The consistent index is the last entry that the database includes. Without it, the entire WAL would be applied to
       the database again. */
    if (replay->facts.consistent_index == 0 && replay->header->position > 1)
        return error_format(replay->error_text, ERR_CORRUPT_FILE,
                            "the database is corrupt: it has no consistent index");

    raft_index next_index = replay->log.next_index;
    if (next_index <= wal->snapshot_index) {
        return error_format(replay->error_text, ERR_CORRUPT_FILE,
                            "the database ends at entry %" PRIu64 ", but the WAL records a snapshot at entry %" PRIu64
                            ": the member was stopped while catching up. Use the data of another member",
                            next_index - 1, wal->snapshot_index);
    }
    if (wal->count > 0 && wal->entries[0].index > next_index) {
        return error_format(replay->error_text, ERR_CORRUPT_FILE,
                            "its WAL starts at entry %" PRIu64 ", but the database needs entry %" PRIu64,
                            wal->entries[0].index, next_index);
    }
    return ERR_OK;
}

enum error etcd_replay(struct bytes database, const struct etcd_wal *wal, snapshot_chunk_consumer *consume, void *user,
                       uint64_t *rejected_count, char text[static ERROR_TEXT_BYTES])
{
    struct etcd_replay replay = {.cluster_id = wal->cluster_id != 0 ? wal->cluster_id : 1, .error_text = text};
    enum error error = etcd_db_read(database, load_etcd_chunk, &replay, text);
    if (error == ERR_OK) error = etcd_db_read_facts(database, &replay.facts, text);
    if (error == ERR_OK) error = check_wal_continues_database(&replay, wal);
    if (error == ERR_OK) replay.auth_revision_offset = kv_users(replay.log.kv)->revision - replay.facts.auth_revision;

    for (size_t i = 0; error == ERR_OK && i < wal->count; i++) {
        if (wal->entries[i].index == replay.log.next_index) error = replay_entry(&replay, &wal->entries[i]);
    }

    uint64_t snapshot_id = random_mix(wal->checksum ^ random_mix(wal->count)) | 1;
    if (error == ERR_OK) error = offline_log_write(&replay.log, snapshot_id, consume, user);
    *rejected_count = replay.rejected_count;

    offline_log_close(&replay.log);
    arena_free(&replay.arena);
    buffer_free(&replay.decoded);
    mem_free(replay.header);
    return error;
}
