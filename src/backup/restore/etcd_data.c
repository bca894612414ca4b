#include "backup/restore/etcd_data.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/etcd/request.h"
#include "backup/restore/offline_log.h"
#include "base/mem.h"
#include "base/protobuf.h"
#include "base/random.h"
#include "etcd_files/bolt.h"
#include "etcd_files/etcd_wal.h"
#include "replog/files/disk_tools.h"
#include "json/base64.h"

/* ---- a request in etcd's log as a command of ours ---- */

/* Fields of etcdserverpb.InternalRaftRequest. An entry has one of them. The fields about users begin at 1000. */
enum request_field {
    REQUEST_PUT = 4,
    REQUEST_DELETE_RANGE = 5,
    REQUEST_TXN = 6,
    REQUEST_COMPACTION = 7,
    REQUEST_LEASE_GRANT = 8,
    REQUEST_LEASE_REVOKE = 9,
    REQUEST_ALARM = 10,
    REQUEST_LEASE_CHECKPOINT = 11,
    REQUEST_HEADER = 100, /* has the sender */
};

struct reading {
    struct offline_log log;
    struct snapshot_header *header; /* of the snapshot that the log began with */
    struct arena arena;
    struct buffer text;  /* data that a command points to and that the request doesn't contain as such */
    uint64_t next_index; /* the first entry that the database doesn't have */
    snapshot_taker *take;
    void *user;
    char *error_text;
};

/* Since etcd 3.5, the log has a password's hash, in base64. Before that, it had the password itself, and each member
   made its own hash, which only its database has. */
static struct bytes password_hash(struct reading *reading, struct bytes message, uint32_t hash_field)
{
    struct bytes encoded = protobuf_bytes_in(message, hash_field), user = protobuf_bytes_in(message, 1);
    if (encoded.size == 0 && protobuf_bytes_in(message, 2).size > 0) {
        snprintf(
            reading->error_text, ERROR_TEXT_BYTES,
            "it doesn't have the newest password of the user \"%.*s\". Start this etcd once more, and use the file "
            "that `etcdctl snapshot save` makes",
            (int)(user.size < 100 ? user.size : 100), (const char *)user.data);
    }
    buffer_clear(&reading->text);
    return base64_decode_any(encoded, &reading->text) ? buffer_bytes(&reading->text) : encoded;
}

static void read_checkpoint(struct reading *reading, struct bytes message, struct command *out)
{
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field field;
    buffer_clear(&reading->text);
    while (protobuf_next(&reader, &field)) {
        if (field.tag != PROTOBUF_TAG(1, PROTOBUF_BYTES)) continue;
        buffer_append_u64(&reading->text, protobuf_number_in(field.bytes, 1));
        buffer_append_u64(&reading->text, protobuf_number_in(field.bytes, 2));
    }
    out->kind = COMMAND_LEASE_CHECKPOINT;
    out->checkpoint = buffer_bytes(&reading->text);
}

/* Returns false if the request isn't one of these. */
static bool read_users_change(struct reading *reading, uint32_t request, struct bytes message, struct users_change *out)
{
    static const struct {
        uint32_t request;
        enum users_change_kind kind;
    } kinds[] = {
        {1000, USERS_ENABLE},  {1011, USERS_DISABLE}, {1100, USER_ADD},    {1101, USER_DELETE},
        {1103, USER_PASSWORD}, {1104, USER_GRANT},    {1105, USER_REVOKE}, {1200, ROLE_ADD},
        {1201, ROLE_DELETE},   {1203, ROLE_GRANT},    {1204, ROLE_REVOKE},
    };
    size_t i = 0;
    while (i < ARRAY_COUNT(kinds) && kinds[i].request != request) i++;
    if (i == ARRAY_COUNT(kinds)) return false;
    *out = (struct users_change){.kind = kinds[i].kind, .name = protobuf_bytes_in(message, 1)};
    if (out->kind == USER_ADD) out->no_password = protobuf_number_in(protobuf_bytes_in(message, 3), 1) != 0;
    if (out->kind == USER_ADD) out->secret = password_hash(reading, message, 4);
    if (out->kind == USER_PASSWORD) out->secret = password_hash(reading, message, 3);
    if (out->kind == USER_GRANT || out->kind == USER_REVOKE) out->role = protobuf_bytes_in(message, 2);
    if (out->kind == ROLE_GRANT) {
        struct bytes permission = protobuf_bytes_in(message, 2);
        out->permission = (struct permission){.type = (enum permission_type)protobuf_number_in(permission, 1),
                                              .key = protobuf_bytes_in(permission, 2),
                                              .range_end = protobuf_bytes_in(permission, 3)};
    }
    if (out->kind == ROLE_REVOKE) {
        out->permission.key = protobuf_bytes_in(message, 2);
        out->permission.range_end = protobuf_bytes_in(message, 3);
    }
    return true;
}

/* Returns false if the request changes nothing, or is invalid. etcd ignored such a request too. */
static bool read_request(struct reading *reading, uint32_t request, struct bytes message, struct command *out)
{
    *out = (struct command){.kind = COMMAND_PUT};
    switch (request) {
    case REQUEST_PUT:
        return etcd_read_put(message, &out->put) == ETCD_ERROR_NONE;
    case REQUEST_DELETE_RANGE:
        out->kind = COMMAND_DELETE;
        return etcd_read_delete(message, &out->delete) == ETCD_ERROR_NONE;
    case REQUEST_TXN:
        out->kind = COMMAND_TXN;
        return etcd_read_txn(message, ETCD_TXN_OPS_MAX_HIGH, &reading->arena, &out->txn) == ETCD_ERROR_NONE;
    case REQUEST_COMPACTION:
        out->kind = COMMAND_COMPACT;
        out->compact = (store_revision)protobuf_number_in(message, 1);
        return true;
    case REQUEST_LEASE_GRANT:
        out->kind = COMMAND_LEASE_GRANT;
        out->grant.ttl_s = (int64_t)protobuf_number_in(message, 1);
        out->grant.id = protobuf_number_in(message, 2);
        return true;
    case REQUEST_LEASE_REVOKE:
        out->kind = COMMAND_LEASE_REVOKE;
        out->revoke = protobuf_number_in(message, 1);
        return true;
    case REQUEST_ALARM:
        out->kind = COMMAND_ALARM;
        out->alarm_change.raised = protobuf_number_in(message, 1) == 1;
        out->alarm_change.alarm =
            (struct alarm){.member = protobuf_number_in(message, 2), .type = protobuf_number_in(message, 3)};
        return protobuf_number_in(message, 1) != 0;
    case REQUEST_LEASE_CHECKPOINT:
        read_checkpoint(reading, message, out);
        return true;
    default:
        out->kind = COMMAND_USERS;
        return read_users_change(reading, request, message, &out->users);
    }
}

static void apply_entry(struct reading *reading, const struct etcd_wal_entry *entry)
{
    struct protobuf_reader reader = protobuf_reader_of(entry->data);
    struct protobuf_field field;
    struct bytes request = {0}, sender = {0};
    uint32_t number = 0;
    while (protobuf_next(&reader, &field)) {
        if (protobuf_field_type(&field) != PROTOBUF_BYTES) continue;
        if (protobuf_field_number(&field) == REQUEST_HEADER) {
            sender = protobuf_bytes_in(field.bytes, 2);
        } else {
            number = protobuf_field_number(&field);
            request = field.bytes;
        }
    }
    struct command command;
    if (entry->type != 0 || reader.failed || !read_request(reading, number, request, &command)) return;
    offline_log_revision(&reading->log); /* applies all entries so far, so that the users are up to date */
    const struct user *user = users_find(kv_users(reading->log.kv), sender);
    command.user = user == NULL ? 0 : user->number;
    offline_log_apply_command(&reading->log, &command);
    arena_reset(&reading->arena);
}

/* ---- the database, and then the log ---- */

static bool load_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct reading *reading = user;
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

static enum error apply_log(struct reading *reading, struct bytes database, const struct etcd_wal *wal)
{
    enum error error = etcd_db_read(database, load_chunk, reading, reading->error_text);
    if (error != ERR_OK) return error;
    /* The first entry adds a member, so a database with keys has a higher index than 1. An index of 1 means that there
       is none. */
    if (reading->header->index == 1 && reading->header->position > 1) {
        snprintf(reading->error_text, ERROR_TEXT_BYTES,
                 "it doesn't say which entries of the log it has: it is damaged");
        return ERR_DAMAGED;
    }
    if (reading->next_index <= wal->snapshot_index) {
        snprintf(reading->error_text, ERROR_TEXT_BYTES,
                 "it ends at entry %" PRIu64 ", but the log says that it has all entries up to %" PRIu64
                 ": the member was stopped while it caught up. Use the data of another member",
                 reading->next_index - 1, wal->snapshot_index);
        return ERR_DAMAGED;
    }
    if (wal->count > 0 && wal->entries[0].index > reading->next_index) {
        snprintf(reading->error_text, ERROR_TEXT_BYTES,
                 "its log begins at entry %" PRIu64 ", but the database needs entry %" PRIu64, wal->entries[0].index,
                 reading->next_index);
        return ERR_DAMAGED;
    }
    for (size_t i = 0; i < wal->count; i++) {
        if (wal->entries[i].index >= reading->next_index) apply_entry(reading, &wal->entries[i]);
        if (reading->error_text[0] != '\0') return ERR_BAD_VERSION;
    }
    uint64_t id = random_mix(wal->checksum ^ random_mix(wal->count)) | 1;
    return offline_log_write(&reading->log, id, reading->take, reading->user);
}

/* ---- files ---- */

struct mapped_file {
    struct bytes bytes;
    int descriptor;
};

/* Maps a file and takes the lock that etcd uses, so that no etcd changes the file meanwhile. */
static enum error map_file(const char *path, struct mapped_file *out, char text[static ERROR_TEXT_BYTES])
{
    struct stat status;
    int file = open(path, O_RDONLY | O_CLOEXEC);
    *out = (struct mapped_file){.descriptor = file};
    bool good = file >= 0 && fstat(file, &status) == 0;
    if (good && flock(file, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
        snprintf(text, ERROR_TEXT_BYTES,
                 "%.500s is used by an etcd; stop it, or use the file that `etcdctl snapshot save` makes", path);
        return ERR_LOCKED;
    }
    if (good && status.st_size > 0) {
        void *data = mmap(NULL, (size_t)status.st_size, PROT_READ, MAP_PRIVATE, file, 0);
        good = data != MAP_FAILED;
        if (good) out->bytes = bytes_of(data, (size_t)status.st_size);
    }
    if (good) return ERR_OK;
    snprintf(text, ERROR_TEXT_BYTES, "%.500s: %s", path, strerror(errno));
    return ERR_IO;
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
    static const char *const places[] = {"member/snap/db", "snap/db"};
    if (is_database(path)) return mem_copy_string(path);
    for (size_t i = 0; i < ARRAY_COUNT(places); i++) {
        char *database = path_join(path, places[i]);
        if (is_database(database)) return database;
        mem_free(database);
    }
    return NULL;
}

/* Returns the directory of the log that belongs to a member's own database, owned by the caller. Returns NULL if the
   database is a file by itself. Links in the path are resolved first. */
static char *log_directory(const char *database)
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
    char *directory = log_directory(database);
    /* A backup has a SHA-256 at its end, which changes the size. */
    bool is_backup = stat(database, &status) != 0 || status.st_size % SNAPSHOT_COPY_ALIGNMENT != 0;
    bool lacks = directory == NULL && !is_backup;
    mem_free(directory);
    return lacks;
}

static int is_log_file(const struct dirent *entry)
{
    const char *dot = strrchr(entry->d_name, '.');
    return dot != NULL && strcmp(dot, ".wal") == 0;
}

/* Maps and reads the files of the log `directory`. */
static enum error read_log(const char *directory, struct mapped_file **files, size_t *file_count, struct etcd_wal *wal,
                           char text[static ERROR_TEXT_BYTES])
{
    struct dirent **names = NULL;
    int count = scandir(directory, &names, is_log_file, alphasort);
    enum error error = ERR_OK;
    if (count <= 0) {
        snprintf(
            text, ERROR_TEXT_BYTES,
            "the etcd's log, which has its newest writes, can't be read: %.400s: %s. If the etcd ran with --wal-dir, "
            "make a link at this path to that directory. If the log is lost, copy snap/db elsewhere, and use that file",
            directory, count < 0 ? strerror(errno) : "there is no file of the log");
        error = ERR_NO_FILE;
    }
    *files = mem_alloc_zero(((size_t)(count > 0 ? count : 0) + 1) * sizeof **files);
    for (int i = 0; i < count; i++) {
        char *path = path_join(directory, names[i]->d_name), what[ERROR_TEXT_BYTES] = "";
        if (error == ERR_OK) error = map_file(path, &(*files)[(*file_count)++], text);
        if (error == ERR_OK) error = etcd_wal_read(wal, (*files)[i].bytes, what);
        if (what[0] != '\0') snprintf(text, ERROR_TEXT_BYTES, "%.300s: %.400s", path, what);
        mem_free(path);
        free(names[i]);
    }
    free(names);
    return error;
}

enum error etcd_data_read(const char *database, snapshot_taker *take, void *user, uint64_t *size_bytes,
                          char text[static ERROR_TEXT_BYTES])
{
    struct mapped_file file, *files = NULL;
    size_t file_count = 0;
    struct etcd_wal wal = {.entries = NULL};
    char what[ERROR_TEXT_BYTES] = "";
    struct reading reading = {.take = take, .user = user, .error_text = what};
    text[0] = '\0';
    enum error error = map_file(database, &file, text);
    *size_bytes = file.bytes.size;
    char *directory = log_directory(database);
    if (error == ERR_OK && directory != NULL) error = read_log(directory, &files, &file_count, &wal, text);
    if (error == ERR_OK) {
        error = directory != NULL ? apply_log(&reading, file.bytes, &wal) : etcd_db_read(file.bytes, take, user, what);
    }
    if (what[0] != '\0') snprintf(text, ERROR_TEXT_BYTES, "%.300s: %.400s", database, what);
    offline_log_close(&reading.log);
    arena_free(&reading.arena);
    buffer_free(&reading.text);
    mem_free(reading.header);
    etcd_wal_free(&wal);
    for (size_t i = 0; i < file_count; i++) unmap_file(&files[i]);
    unmap_file(&file);
    mem_free(files);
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
    struct mapped_file file;
    uint8_t digest[32];
    enum error error = map_file(path, &file, text);
    struct bytes bytes = file.bytes;
    if (error == ERR_OK) error = etcd_db_check_digest(&bytes, digest, text);
    unmap_file(&file);
    return error;
}
