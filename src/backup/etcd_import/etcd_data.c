#include "backup/etcd_import/etcd_data.h"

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

#include "backup/etcd_import/etcd_members.h"
#include "backup/etcd_import/etcd_replay.h"
#include "base/digest.h"
#include "base/mem.h"
#include "etcd_files/bolt.h"
#include "replog/files/disk_tools.h"

/* etcd preallocates each file of its WAL with this size. */
#define ETCD_WAL_FILE_BYTES 64000000u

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

/* Returns MEMBER/wal for the path MEMBER/snap/db, and NULL for any other path. The caller frees the result. */
static char *wal_directory_beside(const char *database)
{
    static const char own[] = "/snap/db";
    size_t size = strlen(database), end = sizeof own - 1;
    if (size < end || strcmp(database + size - end, own) != 0) return NULL;
    return mem_format("%.*s/wal", (int)(size - end), database);
}

/* Returns the WAL directory that belongs to a member's database; the caller frees it. Returns NULL if the database
   isn't inside a data directory, neither as its path is written nor after resolving symbolic links. */
static char *find_wal_directory(const char *database)
{
    char *as_written = wal_directory_beside(database);
    if (as_written != NULL && access(as_written, F_OK) == 0) return as_written;
    mem_free(as_written);

    char *resolved = realpath(database, NULL);
    char *directory = resolved != NULL ? wal_directory_beside(resolved) : NULL;
    free(resolved);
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
    if (error == ERR_OK && wal->ends_inside_record && file.bytes.size < ETCD_WAL_FILE_BYTES) {
        error =
            error_format(what, ERR_CORRUPT_FILE,
                         "the file is truncated. If it is a copy, copy it again. Otherwise start etcd once, and retry");
    }
    if (what[0] != '\0') snprintf(text, ERROR_TEXT_BYTES, "%.300s: %.400s", path, what);
    unmap_file(&file);
    return error;
}

/* A WAL that ends before its database is usually a leftover, and the newest writes are in another one. */
static enum error check_wal_is_current(const char *directory, const struct etcd_wal *wal, struct bytes database,
                                       char text[static ERROR_TEXT_BYTES])
{
    struct etcd_db_facts facts;
    char ignored[ERROR_TEXT_BYTES]; /* whoever reads the database reports its errors */
    uint64_t last_index = etcd_wal_last(wal).index;
    if (etcd_db_read_facts(database, &facts, ignored) != ERR_OK || facts.consistent_index <= last_index) return ERR_OK;
    return error_format(text, ERR_NO_FILE,
                        "%.300s ends at entry %" PRIu64 ", but etcd's database has entry %" PRIu64
                        ". If etcd ran with --wal-dir, replace this directory with a symlink to that one. Otherwise "
                        "start etcd again, and retry",
                        directory, last_index, facts.consistent_index);
}

/* The caller has locked the database, so no etcd changes these files. */
static enum error read_etcd_wal(const char *directory, struct bytes database, struct etcd_wal *wal,
                                char text[static ERROR_TEXT_BYTES])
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
    return error == ERR_OK ? check_wal_is_current(directory, wal, database, text) : error;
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

enum error etcd_data_read(const char *database, const struct etcd_db_options *options, snapshot_chunk_consumer *consume,
                          void *user, uint64_t *size_bytes, uint64_t *rejected_count,
                          char text[static ERROR_TEXT_BYTES])
{
    struct mapped_file file, received = {.descriptor = -1};
    struct etcd_wal wal = {.entries = NULL};
    char what[ERROR_TEXT_BYTES] = "";
    *rejected_count = 0;
    text[0] = '\0';
    enum error error = map_file(database, &file, text);
    *size_bytes = file.bytes.size;
    char *directory = find_wal_directory(database);
    if (error == ERR_OK && directory != NULL) error = read_etcd_wal(directory, file.bytes, &wal, text);
    if (error == ERR_OK && directory != NULL) error = map_received_database(database, &wal, &received, text);
    if (error == ERR_OK) {
        struct bytes newest = received.bytes.size > 0 ? received.bytes : file.bytes;
        error = directory != NULL ? etcd_replay(newest, &wal, consume, user, rejected_count, what)
                                  : etcd_db_read_with(newest, options, consume, user, what);
    }
    if (what[0] != '\0') snprintf(text, ERROR_TEXT_BYTES, "%.300s: %.400s", database, what);
    etcd_wal_free(&wal);
    unmap_file(&received);
    unmap_file(&file);
    mem_free(directory);
    return error;
}

enum error etcd_data_read_backup(const char *path, snapshot_chunk_consumer *consume, void *user,
                                 char text[static ERROR_TEXT_BYTES])
{
    struct mapped_file file;
    char what[ERROR_TEXT_BYTES] = "";
    text[0] = '\0';
    enum error error = map_file(path, &file, text);
    if (error == ERR_OK && file.bytes.size % SNAPSHOT_COPY_ALIGNMENT == 0) {
        error = error_format(what, ERR_CORRUPT_FILE,
                             "the file doesn't end with a SHA-256 checksum, so it is truncated, or it is a copy of a "
                             "member's database. Use a complete file from `etcdctl snapshot save`");
    }
    if (error == ERR_OK) error = etcd_db_read(file.bytes, consume, user, what);
    if (what[0] != '\0') snprintf(text, ERROR_TEXT_BYTES, "%.300s: %.400s", path, what);
    unmap_file(&file);
    return error;
}

enum error etcd_data_log_end(const char *data_dir, struct log_end *out, char text[static ERROR_TEXT_BYTES])
{
    char *database = path_join(data_dir, "member/snap/db"), *directory = path_join(data_dir, "member/wal");
    struct mapped_file locked;
    struct etcd_wal wal = {.entries = NULL};
    enum error error = map_file(database, &locked, text);
    if (error == ERR_OK) error = read_etcd_wal(directory, locked.bytes, &wal, text);
    struct etcd_wal_entry last = etcd_wal_last(&wal);
    *out = (struct log_end){.cluster_id = wal.cluster_id, .term = last.term, .index = last.index};
    etcd_wal_free(&wal);
    unmap_file(&locked);
    mem_free(database);
    mem_free(directory);
    return error;
}

enum error etcd_data_members(const char *data_dir, struct configuration *out, char text[static ERROR_TEXT_BYTES])
{
    char *database = path_join(data_dir, "member/snap/db"), *directory = path_join(data_dir, "member/wal");
    struct mapped_file file, received = {.descriptor = -1};
    struct etcd_wal wal = {.entries = NULL};
    char what[ERROR_TEXT_BYTES] = "";
    enum error error = map_file(database, &file, text);
    if (error == ERR_OK) error = read_etcd_wal(directory, file.bytes, &wal, text);
    if (error == ERR_OK) error = map_received_database(database, &wal, &received, text);
    if (error == ERR_OK)
        error = etcd_members_read(received.bytes.size > 0 ? received.bytes : file.bytes, &wal, out, what);
    if (what[0] != '\0') snprintf(text, ERROR_TEXT_BYTES, "%.300s: %.400s", database, what);
    etcd_wal_free(&wal);
    unmap_file(&received);
    unmap_file(&file);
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

enum error etcd_data_read_origin(const char *database, struct snapshot_header *out, char text[static ERROR_TEXT_BYTES])
{
    struct mapped_file file;
    enum error error = map_file(database, &file, text);
    if (error == ERR_OK) error = etcd_db_read_origin(file.bytes, out, text);
    unmap_file(&file);
    return error;
}

enum error etcd_data_check(const char *path, char text[static ERROR_TEXT_BYTES])
{
    struct stat status;
    if (stat(path, &status) == 0 && S_ISDIR(status.st_mode)) return ERR_OK;

    struct mapped_file file;
    uint8_t digest[SHA256_BYTES];
    enum error error = map_file(path, &file, text);
    struct bytes bytes = file.bytes;
    bool is_backup = bolt_has_magic(bytes) && bytes.size % SNAPSHOT_COPY_ALIGNMENT == SHA256_BYTES;
    if (error == ERR_OK && !is_backup && !snapshot_has_magic(bytes)) error = etcd_db_check_digest(&bytes, digest, text);
    if (error == ERR_OK && !is_backup && bolt_has_magic(bytes)) {
        error = error_format(text, ERR_CORRUPT_FILE,
                             "snapshot missing hash but --skip-hash-check=false: a member's database may lack the "
                             "newest writes, so restore from a backup, or from that member's data directory");
    }
    unmap_file(&file);
    return error;
}
