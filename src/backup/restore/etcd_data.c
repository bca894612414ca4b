#include "backup/restore/etcd_data.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/etcd/kv_codec.h"
#include "base/mem.h"
#include "base/random.h"
#include "codec/base64.h"
#include "etcd_files/bolt.h"
#include "etcd_files/etcd_wal.h"
#include "proto/binary.h"
#include "proto/etcd_files.pb-c.h"
#include "replog/files/disk_tools.h"
#include "store/store_leases.h"
#include "store/txn_cost.h"

/* ---- converting etcd's WAL entries to commands ---- */

#define REQUEST(name) ETCD_FILES__INTERNAL_RAFT_REQUEST__REQUEST_##name

struct etcd_data_reader {
    struct offline_log log;
    struct snapshot_header *header; /* the header of the snapshot that `log` was loaded from */
    struct arena arena;
    struct buffer text;  /* decoded data that the current command points to */
    uint64_t next_index; /* the index of the first WAL entry that the database doesn't include */
    snapshot_chunk_consumer *consume;
    void *user;
    char *error_text;
};

/* Returns the password hash from a WAL entry that adds a user or changes a password. Since etcd 3.5, the entry has the
   hash in base64. Earlier versions logged the plaintext password instead; such an entry can't be converted, and sets
   error_text. */
static struct bytes password_hash(struct etcd_data_reader *reading, struct bytes user, ProtobufCBinaryData password,
                                  ProtobufCBinaryData hash)
{
    struct bytes encoded = proto_bytes(hash);
    if (encoded.size == 0 && password.len > 0) {
        snprintf(reading->error_text, ERROR_TEXT_BYTES,
                 "the database lacks the newest password of the user \"%.*s\". Start this etcd again, and use a backup "
                 "from `etcdctl snapshot save`",
                 (int)(user.size < 100 ? user.size : 100), (const char *)user.data);
    }
    buffer_clear(&reading->text);
    return base64_decode_any(encoded, &reading->text) ? buffer_bytes(&reading->text) : encoded;
}

static void read_checkpoint(struct etcd_data_reader *reading, const Etcdserverpb__LeaseCheckpointRequest *request,
                            struct command *out)
{
    buffer_clear(&reading->text);
    for (size_t i = 0; i < request->n_checkpoints; i++) {
        buffer_append_u64(&reading->text, (uint64_t)request->checkpoints[i]->id);
        buffer_append_u64(&reading->text, (uint64_t)request->checkpoints[i]->remaining_ttl);
    }
    out->kind = COMMAND_LEASE_CHECKPOINT;
    out->checkpoint = buffer_bytes(&reading->text);
}

/* Returns false if the request isn't about roles. */
static bool read_role_change(const EtcdFiles__InternalRaftRequest *request, struct users_change *out)
{
    switch (request->request_case) {
    case REQUEST(AUTH_ROLE_ADD):
        *out = (struct users_change){ROLE_ADD, .name = proto_bytes(request->auth_role_add->name)};
        return true;
    case REQUEST(AUTH_ROLE_DELETE):
        *out = (struct users_change){ROLE_DELETE, .name = proto_bytes(request->auth_role_delete->role)};
        return true;
    case REQUEST(AUTH_ROLE_GRANT_PERMISSION): {
        const Authpb__Permission *permission = request->auth_role_grant_permission->perm;
        *out = (struct users_change){ROLE_GRANT, .name = proto_bytes(request->auth_role_grant_permission->name)};
        if (permission == NULL) return true;
        out->permission = (struct permission){.type = (enum permission_type)permission->permtype,
                                              .key = proto_bytes(permission->key),
                                              .range_end = proto_bytes(permission->range_end)};
        return true;
    }
    case REQUEST(AUTH_ROLE_REVOKE_PERMISSION):
        *out = (struct users_change){ROLE_REVOKE, .name = proto_bytes(request->auth_role_revoke_permission->role)};
        out->permission.key = proto_bytes(request->auth_role_revoke_permission->key);
        out->permission.range_end = proto_bytes(request->auth_role_revoke_permission->range_end);
        return true;
    default:
        return false;
    }
}

/* Returns false if the request is neither about users nor about roles. */
static bool read_users_change(struct etcd_data_reader *reading, const EtcdFiles__InternalRaftRequest *request,
                              struct users_change *out)
{
    switch (request->request_case) {
    case REQUEST(AUTH_ENABLE):
        *out = (struct users_change){.kind = USERS_ENABLE};
        return true;
    case REQUEST(AUTH_DISABLE):
        *out = (struct users_change){.kind = USERS_DISABLE};
        return true;
    case REQUEST(AUTH_USER_ADD): {
        const EtcdFiles__AuthUserAddRequest *add = request->auth_user_add;
        *out = (struct users_change){USER_ADD, .name = proto_bytes(add->name)};
        out->no_password = add->options != NULL && add->options->no_password;
        out->secret = password_hash(reading, out->name, add->password, add->hashedpassword);
        return true;
    }
    case REQUEST(AUTH_USER_DELETE):
        *out = (struct users_change){USER_DELETE, .name = proto_bytes(request->auth_user_delete->name)};
        return true;
    case REQUEST(AUTH_USER_CHANGE_PASSWORD): {
        const EtcdFiles__AuthUserChangePasswordRequest *change = request->auth_user_change_password;
        *out = (struct users_change){USER_PASSWORD, .name = proto_bytes(change->name)};
        out->secret = password_hash(reading, out->name, change->password, change->hashedpassword);
        return true;
    }
    case REQUEST(AUTH_USER_GRANT_ROLE):
        *out = (struct users_change){USER_GRANT, .name = proto_bytes(request->auth_user_grant_role->user),
                                     .role = proto_bytes(request->auth_user_grant_role->role)};
        return true;
    case REQUEST(AUTH_USER_REVOKE_ROLE):
        *out = (struct users_change){USER_REVOKE, .name = proto_bytes(request->auth_user_revoke_role->name),
                                     .role = proto_bytes(request->auth_user_revoke_role->role)};
        return true;
    default:
        return read_role_change(request, out);
    }
}

/* Returns false if the request changes nothing or is invalid. etcd ignored such requests too. */
static bool convert_etcd_request(struct etcd_data_reader *reading, const EtcdFiles__InternalRaftRequest *request,
                                 struct command *out)
{
    *out = (struct command){.kind = COMMAND_PUT};
    switch (request->request_case) {
    case REQUEST(PUT):
        return etcd_read_put(proto_bytes(request->put), &out->put) == ETCD_ERROR_NONE;
    case REQUEST(DELETE_RANGE):
        out->kind = COMMAND_DELETE;
        return etcd_read_delete(proto_bytes(request->delete_range), &out->delete) == ETCD_ERROR_NONE;
    case REQUEST(TXN):
        out->kind = COMMAND_TXN;
        return etcd_read_txn(proto_bytes(request->txn), ETCD_TXN_OPS_MAX_HIGH, UINT32_MAX, &reading->arena,
                             &out->txn) == ETCD_ERROR_NONE;
    case REQUEST(COMPACTION):
        out->kind = COMMAND_COMPACT;
        out->compact = request->compaction->revision;
        return true;
    case REQUEST(LEASE_GRANT):
        out->kind = COMMAND_LEASE_GRANT;
        out->grant.ttl_s = request->lease_grant->ttl;
        out->grant.id = (uint64_t)request->lease_grant->id;
        return true;
    case REQUEST(LEASE_REVOKE):
        out->kind = COMMAND_LEASE_REVOKE;
        out->revoke = (uint64_t)request->lease_revoke->id;
        return true;
    case REQUEST(ALARM): {
        const Etcdserverpb__AlarmRequest *alarm = request->alarm;
        out->kind = COMMAND_ALARM;
        out->alarm_change.raised = alarm->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
        out->alarm_change.alarm = (struct alarm){.member = alarm->memberid, .type = (uint64_t)alarm->alarm};
        return alarm->action != ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET;
    }
    case REQUEST(LEASE_CHECKPOINT):
        read_checkpoint(reading, request->lease_checkpoint, out);
        return true;
    default:
        out->kind = COMMAND_USERS;
        return read_users_change(reading, request, &out->users);
    }
}

/* Returns true if etcd has rejected the command because users or roles had changed since its sender was authenticated.
   The client has then repeated it, so applying both would shift all later revisions. */
static bool has_old_auth_revision(const struct kv *kv, const EtcdFiles__RequestHeader *header, const struct user *user,
                                  const struct command *command)
{
    const struct users *users = kv_users(kv);
    if (!users->enabled || user == NULL || header->auth_revision >= users->revision) return false;
    if (command->kind != COMMAND_LEASE_REVOKE)
        return command->kind == COMMAND_PUT || command->kind == COMMAND_DELETE || command->kind == COMMAND_TXN;

    const struct lease *lease = store_lease_find(kv_store(kv), command->revoke);
    return lease != NULL && lease->key_count > 0 && !user_has_role(user, bytes_of_string("root"));
}

/* etcd authorizes these commands before it logs them, if at all, and sends some of them itself, without a user. */
static bool is_applied_for_anyone(const struct command *command)
{
    return command->kind == COMMAND_LEASE_GRANT || command->kind == COMMAND_COMPACT || command->kind == COMMAND_ALARM;
}

/* Returns true if Coracle might reject the command for its size, or split it into several revisions. etcd does
   neither. */
static bool exceeds_apply_limits(const struct store *store, const struct command *command)
{
    if (command->kind == COMMAND_TXN) return txn_visits(store, &command->txn) > TXN_VISITS_MAX;
    const struct lease *lease = command->kind == COMMAND_LEASE_REVOKE ? store_lease_find(store, command->revoke) : NULL;
    return lease != NULL && lease->key_count > LEASE_REVOKED_KEYS_MAX;
}

static void fail_at_etcd_entry(struct etcd_data_reader *reading, const struct etcd_wal_entry *entry,
                               const char *problem)
{
    snprintf(reading->error_text, ERROR_TEXT_BYTES,
             "entry %" PRIu64
             " of its WAL %s. Start this etcd again, so that it applies the entry itself. Then stop it "
             "and retry, or use a backup from `etcdctl snapshot save`",
             entry->index, problem);
}

/* Returns false if the entry changes nothing, or if error_text was set. */
static bool convert_etcd_entry(struct etcd_data_reader *reading, const struct etcd_wal_entry *entry,
                               struct command *out)
{
    if (entry->type != 0) return false;
    arena_reset(&reading->arena);
    const EtcdFiles__InternalRaftRequest *request =
        etcd_record_unpack(&etcd_files__internal_raft_request__descriptor, entry->data, &reading->arena);
    if (request == NULL) {
        const EtcdFiles__RequestWithHeader *other =
            etcd_record_unpack(&etcd_files__request_with_header__descriptor, entry->data, &reading->arena);
        bool is_for_v2_store = other != NULL && other->header == NULL;
        if (!is_for_v2_store) fail_at_etcd_entry(reading, entry, "can't be decoded");
        return false;
    }
    if (!convert_etcd_request(reading, request, out)) return false;

    offline_log_revision(&reading->log); /* applies all entries so far, so that users and keys are up to date */
    const struct kv *kv = reading->log.kv;
    const EtcdFiles__RequestHeader *header = request->header;
    const struct user *user = header != NULL ? users_find(kv_users(kv), proto_bytes(header->username)) : NULL;
    if (has_old_auth_revision(kv, header, user, out)) return false;
    if (exceeds_apply_limits(kv_store(kv), out)) {
        fail_at_etcd_entry(reading, entry, "involves too many keys to be converted");
        return false;
    }

    out->user = user == NULL ? 0 : user->id;
    if (is_applied_for_anyone(out)) out->user = users_root(kv_users(kv));
    return true;
}

/* Each of etcd's entries becomes exactly one entry, so that the result has etcd's last term and index. */
static void apply_etcd_entry(struct etcd_data_reader *reading, const struct etcd_wal_entry *entry)
{
    struct command command;
    reading->log.term = MAX(reading->log.term, entry->term);
    if (convert_etcd_entry(reading, entry, &command)) {
        offline_log_apply_command(&reading->log, &command);
    } else {
        offline_log_apply(&reading->log, entry_new(ENTRY_EMPTY, 0), entry->term);
    }
}

/* ---- loading the database, and replaying the WAL ---- */

static bool load_etcd_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct etcd_data_reader *reading = user;
    struct offline_log *log = &reading->log;
    enum error error = ERR_OK;
    if (chunk->type == SNAPSHOT_CHUNK_HEADER) {
        reading->header = mem_alloc(sizeof *reading->header);
        *reading->header = *header;
        reading->header->cluster_id = 1;
        reading->header->members = (struct configuration){.count = 1, .items = {{.id = 1}}};
        offline_log_open(log, reading->header);
        error = replog_load_begin(log->replog, reading->header);
    } else if (chunk->type == SNAPSHOT_CHUNK_END) {
        error = replog_load_finish(log->replog);
        if (error == ERR_OK) offline_log_begin(log, reading->header);
        reading->next_index = header->index + 1;
    } else {
        error = replog_load_chunk(log->replog, chunk->type, chunk->payload);
    }
    if (error != ERR_OK) snprintf(reading->error_text, ERROR_TEXT_BYTES, "%s", error_text(error));
    return error == ERR_OK;
}

static enum error replay_etcd_wal(struct etcd_data_reader *reading, struct bytes database, const struct etcd_wal *wal)
{
    enum error error = etcd_db_read(database, load_etcd_chunk, reading, reading->error_text);
    if (error != ERR_OK) return error;
    /* Detect a database that lacks its consistent index (the last Raft entry that it has applied). etcd_db_read reports
       a missing index as 1. A real index can't be 1 if the database has keys, because etcd's first entry always adds a
       member, not a key. */
    if (reading->header->index == 1 && reading->header->position > 1) {
        return error_format(reading->error_text, ERR_CORRUPT_FILE,
                            "the database is corrupt: it has no consistent index");
    }
    if (reading->next_index <= wal->snapshot_index) {
        return error_format(reading->error_text, ERR_CORRUPT_FILE,
                            "the database ends at entry %" PRIu64 ", but the WAL records a snapshot at entry %" PRIu64
                            ": the member was stopped while catching up. Use the data of another member",
                            reading->next_index - 1, wal->snapshot_index);
    }
    if (wal->count > 0 && wal->entries[0].index > reading->next_index) {
        return error_format(reading->error_text, ERR_CORRUPT_FILE,
                            "its WAL starts at entry %" PRIu64 ", but the database needs entry %" PRIu64,
                            wal->entries[0].index, reading->next_index);
    }
    for (size_t i = 0; i < wal->count; i++) {
        if (wal->entries[i].index >= reading->next_index) apply_etcd_entry(reading, &wal->entries[i]);
        if (reading->error_text[0] != '\0') return ERR_BAD_VERSION;
    }
    uint64_t id = random_mix(wal->checksum ^ random_mix(wal->count)) | 1;
    return offline_log_write(&reading->log, id, reading->consume, reading->user);
}

/* ---- files ---- */

struct mapped_file {
    struct bytes bytes;
    int descriptor;
};

/* Maps a file, and takes a shared flock on it, which keeps etcd from opening the file in the meantime. */
static enum error map_file(const char *path, struct mapped_file *out, char text[static ERROR_TEXT_BYTES])
{
    struct stat status;
    int file = open(path, O_RDONLY | O_CLOEXEC);
    *out = (struct mapped_file){.descriptor = file};
    bool ok = file >= 0 && fstat(file, &status) == 0;
    if (ok && flock(file, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
        return error_format(text, ERR_LOCKED,
                            "%.500s is in use by an etcd; stop it, or use a backup from `etcdctl snapshot save`", path);
    }
    if (ok && status.st_size > 0) {
        void *data = mmap(NULL, (size_t)status.st_size, PROT_READ, MAP_PRIVATE, file, 0);
        ok = data != MAP_FAILED;
        if (ok) out->bytes = bytes_of(data, (size_t)status.st_size);
    }
    if (ok) return ERR_OK;
    return error_format(text, ERR_IO, "%.500s: %s", path, strerror(errno));
}

static void unmap_file(struct mapped_file *file)
{
    if (file->bytes.size > 0) munmap((void *)file->bytes.data, file->bytes.size);
    if (file->descriptor >= 0) close(file->descriptor);
}

static bool is_database(const char *path)
{
    uint8_t beginning[24];
    struct stat status;
    int file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    bool yes = file >= 0 && fstat(file, &status) == 0 && S_ISREG(status.st_mode) &&
               read(file, beginning, sizeof beginning) == sizeof beginning &&
               bolt_has_magic(bytes_of(beginning, sizeof beginning));
    if (file >= 0) close(file);
    return yes;
}

char *etcd_data_find(const char *path)
{
    static const char *const candidates[] = {"member/snap/db", "snap/db"};
    if (is_database(path)) return mem_copy_string(path);
    for (size_t i = 0; i < ARRAY_COUNT(candidates); i++) {
        char *database = path_join(path, candidates[i]);
        if (is_database(database)) return database;
        mem_free(database);
    }
    return NULL;
}

bool etcd_data_is_directory(const char *path)
{
    /* An etcd that is started on a node's data creates an empty database there, before it exits. */
    char *database = path_join(path, "member/snap/db"), *node_state = path_join(path, "member/state");
    bool is_etcd = is_database(database) && access(node_state, F_OK) != 0;
    mem_free(database);
    mem_free(node_state);
    return is_etcd;
}

/* Returns the WAL directory that belongs to a member's database; the caller frees it. Returns NULL if the database
   isn't inside a data directory. Resolves symbolic links first. */
static char *find_wal_directory(const char *database)
{
    static const char own[] = "/snap/db";
    char *member = realpath(database, NULL), *directory = NULL;
    size_t size = member == NULL ? 0 : strlen(member), end = sizeof own - 1;
    if (size >= end && strcmp(member + size - end, own) == 0) {
        member[size - end] = '\0';
        directory = path_join(member, "wal");
    }
    free(member);
    return directory;
}

bool etcd_data_lacks_log(const char *database)
{
    struct stat status;
    char *directory = find_wal_directory(database);
    /* Distinguish a backup from a member's database by size. A database's size is a multiple of
       SNAPSHOT_COPY_ALIGNMENT, and a backup has a SHA-256 appended to that. */
    bool is_backup = stat(database, &status) != 0 || status.st_size % SNAPSHOT_COPY_ALIGNMENT != 0;
    bool lacks = directory == NULL && !is_backup;
    mem_free(directory);
    return lacks;
}

static int is_wal_file(const struct dirent *entry)
{
    const char *dot = strrchr(entry->d_name, '.');
    return dot != NULL && strcmp(dot, ".wal") == 0;
}

static enum error read_etcd_wal_file(const char *path, struct etcd_wal *wal, char text[static ERROR_TEXT_BYTES])
{
    struct mapped_file file;
    char what[ERROR_TEXT_BYTES] = "";
    enum error error = map_file(path, &file, text);
    if (error == ERR_OK) error = etcd_wal_read(wal, file.bytes, what);
    if (what[0] != '\0') snprintf(text, ERROR_TEXT_BYTES, "%.300s: %.400s", path, what);
    unmap_file(&file);
    return error;
}

/* The caller has locked the database, so no etcd changes these files. */
static enum error read_etcd_wal(const char *directory, struct etcd_wal *wal, char text[static ERROR_TEXT_BYTES])
{
    struct dirent **names = NULL;
    int count = scandir(directory, &names, is_wal_file, alphasort);
    enum error error = ERR_OK;
    if (count <= 0) {
        error = error_format(
            text, ERR_NO_FILE,
            "etcd's WAL, which has its newest writes, can't be read: %.400s: %s. If etcd ran with --wal-dir, "
            "create a symlink from this path to that directory. If the WAL is lost, copy snap/db elsewhere, "
            "and use that file",
            directory, count < 0 ? strerror(errno) : "there are no WAL files");
    }
    for (int i = 0; i < count; i++) {
        char *path = path_join(directory, names[i]->d_name);
        if (error == ERR_OK) error = read_etcd_wal_file(path, wal, text);
        mem_free(path);
        free(names[i]);
    }
    free(names);
    return error;
}

/* Maps the database that the leader has sent, if the member was stopped before it had renamed that file to `db`. etcd
   would continue from it, too. Otherwise leaves *out unchanged. */
static enum error map_received_database(const char *database, const struct etcd_wal *wal, struct mapped_file *out,
                                        char text[static ERROR_TEXT_BYTES])
{
    char *directory = path_directory(database);
    char *path = mem_format("%s/%016" PRIx64 ".snap.db", directory, wal->snapshot_index);
    enum error error = is_database(path) ? map_file(path, out, text) : ERR_OK;
    mem_free(path);
    mem_free(directory);
    return error;
}

enum error etcd_data_read(const char *database, snapshot_chunk_consumer *consume, void *user, uint64_t *size_bytes,
                          char text[static ERROR_TEXT_BYTES])
{
    struct mapped_file file, received = {.descriptor = -1};
    struct etcd_wal wal = {.entries = NULL};
    char what[ERROR_TEXT_BYTES] = "";
    struct etcd_data_reader reading = {.consume = consume, .user = user, .error_text = what};
    text[0] = '\0';
    enum error error = map_file(database, &file, text);
    *size_bytes = file.bytes.size;
    char *directory = find_wal_directory(database);
    if (error == ERR_OK && directory != NULL) error = read_etcd_wal(directory, &wal, text);
    if (error == ERR_OK && directory != NULL) error = map_received_database(database, &wal, &received, text);
    if (error == ERR_OK) {
        struct bytes newest = received.bytes.size > 0 ? received.bytes : file.bytes;
        error = directory != NULL ? replay_etcd_wal(&reading, newest, &wal) : etcd_db_read(newest, consume, user, what);
    }
    if (what[0] != '\0') snprintf(text, ERROR_TEXT_BYTES, "%.300s: %.400s", database, what);
    offline_log_close(&reading.log);
    arena_free(&reading.arena);
    buffer_free(&reading.text);
    mem_free(reading.header);
    etcd_wal_free(&wal);
    unmap_file(&received);
    unmap_file(&file);
    mem_free(directory);
    return error;
}

enum error etcd_data_log_end(const char *data_dir, struct log_end *out, char text[static ERROR_TEXT_BYTES])
{
    char *database = path_join(data_dir, "member/snap/db"), *directory = path_join(data_dir, "member/wal");
    struct mapped_file locked;
    struct etcd_wal wal = {.entries = NULL};
    enum error error = map_file(database, &locked, text);
    if (error == ERR_OK) error = read_etcd_wal(directory, &wal, text);
    struct etcd_wal_entry last = etcd_wal_last(&wal);
    *out = (struct log_end){.cluster_id = wal.cluster_id, .term = last.term, .index = last.index};
    etcd_wal_free(&wal);
    unmap_file(&locked);
    mem_free(database);
    mem_free(directory);
    return error;
}

enum error etcd_data_describe(const char *database, struct etcd_db_status *out, char text[static ERROR_TEXT_BYTES])
{
    struct mapped_file file;
    char what[ERROR_TEXT_BYTES] = "";
    enum error error = map_file(database, &file, text);
    if (error == ERR_OK) error = etcd_db_describe(file.bytes, out, what);
    if (what[0] != '\0') snprintf(text, ERROR_TEXT_BYTES, "%.300s: %.400s", database, what);
    unmap_file(&file);
    return error;
}

enum error etcd_data_check(const char *path, char text[static ERROR_TEXT_BYTES])
{
    struct stat status;
    if (stat(path, &status) == 0 && S_ISDIR(status.st_mode)) return ERR_OK;

    struct mapped_file file;
    uint8_t digest[32];
    enum error error = map_file(path, &file, text);
    struct bytes bytes = file.bytes;
    if (error == ERR_OK) error = etcd_db_check_digest(&bytes, digest, text);
    unmap_file(&file);
    return error;
}
