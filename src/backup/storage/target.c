#include "backup/storage/target.h"

#include <errno.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "backup/storage/aws_config.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/types.h"
#include "os/disk.h"
#include "os/thread.h"

#define CONCURRENT_READS_MAX 16u
#define COMMAND_RETRY_MS (5 * 60 * 1000)

struct target {
    char *location;
    struct storage *storage;
    bool has_key, is_directory;
};

/* Prefixes the error message with the operation, the file and the location. `name` may be NULL. */
static enum error add_target_context(const char *location, const char *verb, const char *name, enum error error,
                                     char *text)
{
    if (error == ERR_OK) return ERR_OK;
    char cause[ERROR_TEXT_BYTES];
    bool is_plain = name != NULL && (error == ERR_NO_FILE || error == ERR_EXISTS);
    snprintf(cause, sizeof cause, "%s", is_plain ? error_text(error) : text);
    if (name == NULL) return error_format(text, error, "can't %s the archive %.200s: %s", verb, location, cause);
    return error_format(text, error, "can't %s %s in the archive %.200s: %s", verb, name, location, cause);
}

static void warn_of_retry(void *observer, const char *text)
{
    if (text != NULL) observer_warn(observer, "%s", text);
}

struct storage_retries target_command_retries(const struct observer *observer)
{
    return (struct storage_retries){.duration_ms = COMMAND_RETRY_MS, .report = warn_of_retry, .user = (void *)observer};
}

enum error target_open(const char *location, const struct target_options *options, struct target **out,
                       char text[static ERROR_TEXT_BYTES])
{
    struct target *target = mem_alloc_zero(sizeof *target);
    target->location = mem_copy_string(location);
    enum error error = ERR_OK;
    if (strncmp(location, "s3://", 5) == 0) {
        error = bucket_open(location + 5, options->retries, &target->storage, text);
    } else if (location[0] == '\0' || strstr(location, "://") != NULL || strncmp(location, "s3:", 3) == 0) {
        error = error_format(text, ERR_CONFIG,
                             "this kind of target isn't supported; specify a directory or s3://BUCKET/PREFIX");
    } else {
        target->is_directory = true;
        error = directory_open(location, options->writes, options->defers_creation, &target->storage, text);
    }
    target->has_key = options->key_file != NULL;
    if (error == ERR_OK && target->has_key) error = encrypted_open(options->key_file, &target->storage, text);
    if (error != ERR_OK) target_close(target);
    *out = error == ERR_OK ? target : NULL;
    return add_target_context(location, "open", NULL, error, text);
}

struct target *target_of_storage(const char *location, struct storage *storage)
{
    struct target *target = mem_alloc(sizeof *target);
    *target = (struct target){.location = mem_copy_string(location), .storage = storage};
    return target;
}

bool target_lacks_directory(const struct target *target)
{
    return target->is_directory && access(target->location, F_OK) != 0 && errno == ENOENT;
}

enum error target_create_directory(struct target *target, char text[static ERROR_TEXT_BYTES])
{
    struct target *created;
    enum error error = target_open(target->location, &(struct target_options){.writes = true}, &created, text);
    target_close(created);
    return error;
}

bool target_is_in_memory(const struct target *target)
{
    return target->is_directory && os_disk_is_in_memory(target->location);
}

enum error target_pin(struct target *target, char text[static ERROR_TEXT_BYTES])
{
    if (target->storage->pin == NULL) return ERR_OK;
    return add_target_context(target->location, "open", NULL, target->storage->pin(target->storage, text), text);
}

void target_unpin(struct target *target)
{
    if (target->storage->unpin != NULL) target->storage->unpin(target->storage);
}

void target_close(struct target *target)
{
    if (target == NULL) return;
    if (target->storage != NULL) target->storage->close(target->storage);
    mem_free(target->location);
    mem_free(target);
}

static int compare_files(const void *a, const void *b)
{
    return strcmp(((const struct target_file *)a)->name, ((const struct target_file *)b)->name);
}

enum error target_list(struct target *target, const char *prefix, const char *after, struct target_listing *out,
                       char text[static ERROR_TEXT_BYTES])
{
    *out = (struct target_listing){0};
    enum error error = target->storage->list(target->storage, prefix, after, out, text);
    if (error != ERR_OK) {
        mem_free(out->files);
        *out = (struct target_listing){0};
    }
    if (out->count > 0) qsort(out->files, out->count, sizeof out->files[0], compare_files);
    size_t kept = 0;
    for (size_t i = 0; i < out->count; i++) {
        const char *previous = kept > 0 ? out->files[kept - 1].name : after;
        if (storage_name_matches(out->files[i].name, prefix, previous)) out->files[kept++] = out->files[i];
    }
    out->count = kept;
    return add_target_context(target->location, "list", NULL, error, text);
}

/* A sink that enforces the size limit, and passes the content to `buffer`, or to `next` if `buffer` is NULL. */
struct target_download {
    struct storage_sink sink;
    struct buffer *buffer;
    struct storage_sink *next;
    uint64_t size_bytes, bytes_max;
    bool lacks_key;
    uint8_t start[ENCRYPTED_MAGIC_BYTES];
};

static enum error download_write(struct storage_sink *sink, struct bytes piece, char *text)
{
    struct target_download *download = CONTAINER_OF(sink, struct target_download, sink);
    for (size_t i = 0; i < piece.size && download->size_bytes + i < sizeof download->start; i++) {
        download->start[download->size_bytes + i] = piece.data[i];
    }
    if (download->lacks_key && memcmp(download->start, ENCRYPTED_MAGIC, sizeof download->start) == 0) {
        return error_format(text, ERR_CONFIG, "the file is encrypted; pass the archive's key with --key-file");
    }
    if (piece.size > download->bytes_max - download->size_bytes) {
        return error_format(text, ERR_CORRUPT_FILE, "the file is larger than expected; it was replaced");
    }
    download->size_bytes += piece.size;
    if (download->buffer == NULL) return download->next->write(download->next, piece, text);
    buffer_append(download->buffer, piece.data, piece.size);
    return ERR_OK;
}

static enum error read_target_file(struct target *target, const char *name, struct target_download *download,
                                   char *text)
{
    CHECK(storage_name_matches(name, "", ""));
    download->lacks_key = !target->has_key;
    return target->storage->read(target->storage, name, &download->sink, text);
}

enum error target_read(struct target *target, const char *name, size_t bytes_max, struct buffer *out,
                       char text[static ERROR_TEXT_BYTES])
{
    struct target_download download = {.sink = {download_write}, .buffer = out, .bytes_max = bytes_max};
    enum error error = read_target_file(target, name, &download, text);
    if (error != ERR_OK) buffer_truncate(out, out->size - download.size_bytes);
    return add_target_context(target->location, "read", name, error, text);
}

struct target_read_batch {
    struct target *target;
    struct target_read *reads;
    size_t count;
    atomic_size_t next;
    /* A read that failed with ERR_NETWORK, or NULL; once set, the remaining reads fail at once. */
    const struct target_read *_Atomic unreachable;
};

static void *read_batch_work(void *user)
{
    struct target_read_batch *batch = user;
    for (size_t i; (i = atomic_fetch_add(&batch->next, 1)) < batch->count;) {
        struct target_read *read = &batch->reads[i];
        const struct target_read *unreachable = batch->unreachable;
        if (unreachable != NULL) {
            read->error = error_format(read->text, ERR_NETWORK, "%s", unreachable->text);
            continue;
        }
        read->error = target_read(batch->target, read->name, read->bytes_max, &read->content, read->text);
        if (read->error == ERR_NETWORK) batch->unreachable = read;
    }
    return NULL;
}

void target_read_all(struct target *target, struct target_read *reads, size_t count)
{
    struct target_read_batch batch = {.target = target, .reads = reads, .count = count};
    size_t worker_count = target->storage->allows_concurrent_reads ? MIN(count, CONCURRENT_READS_MAX) : 1;

    /* The calling thread is a worker, too. So the batch completes even if no thread can be started. */
    pthread_t threads[CONCURRENT_READS_MAX];
    size_t started = 0;
    while (started + 1 < worker_count && os_thread_start("archive-read", read_batch_work, &batch, &threads[started])) {
        started++;
    }
    read_batch_work(&batch);
    for (size_t i = 0; i < started; i++) CHECK(pthread_join(threads[i], NULL) == 0);
}

enum error target_read_to_sink(struct target *target, const char *name, uint64_t bytes_max, struct storage_sink *sink,
                               char text[static ERROR_TEXT_BYTES])
{
    struct target_download download = {.sink = {download_write}, .next = sink, .bytes_max = bytes_max};
    return add_target_context(target->location, "read", name, read_target_file(target, name, &download, text), text);
}

/* A source that is a local file. */
struct upload {
    struct storage_source source;
    int fd;
};

static enum error upload_read(struct storage_source *source, uint64_t offset, uint8_t *data, size_t size, char *text)
{
    struct upload *upload = CONTAINER_OF(source, struct upload, source);
    for (size_t done = 0; done < size;) {
        ssize_t count = pread(upload->fd, data + done, size - done, (off_t)(offset + done));
        if (count == 0) errno = ENODATA;
        if (count <= 0 && errno != EINTR) return storage_fail_system(text, "reading the temporary file");
        if (count > 0) done += (size_t)count;
    }
    return ERR_OK;
}

static enum error create_target_file(struct target *target, const char *name, struct storage_source *source, char *text)
{
    CHECK(storage_name_matches(name, "", ""));
    return target->storage->create(target->storage, name, source, text);
}

enum error target_create(struct target *target, const char *name, struct bytes content,
                         char text[static ERROR_TEXT_BYTES])
{
    struct storage_memory memory = storage_memory_of(content);
    return add_target_context(target->location, "create", name, create_target_file(target, name, &memory.source, text),
                              text);
}

enum error target_create_from_fd(struct target *target, const char *name, int fd, char text[static ERROR_TEXT_BYTES])
{
    struct stat status;
    enum error error = fstat(fd, &status) == 0 ? ERR_OK : storage_fail_system(text, "reading the temporary file");
    if (error == ERR_OK) {
        struct upload upload = {.source = {(uint64_t)status.st_size, upload_read}, .fd = fd};
        error = create_target_file(target, name, &upload.source, text);
    }
    return add_target_context(target->location, "create", name, error, text);
}

enum error target_remove(struct target *target, const char *name, char text[static ERROR_TEXT_BYTES])
{
    CHECK(storage_name_matches(name, "", ""));
    return add_target_context(target->location, "remove", name, target->storage->remove(target->storage, name, text),
                              text);
}

/* ---- the target's name in reports ---- */

static bool is_in_container(void)
{
    return getenv("KUBERNETES_SERVICE_HOST") != NULL || access("/.dockerenv", F_OK) == 0 ||
           access("/run/.containerenv", F_OK) == 0;
}

/* Appends the host and port of a custom S3 endpoint, because bucket names are globally unique only at Amazon. Invalid
   settings are ignored, since target_open reports them. */
static void append_s3_server(struct buffer *name)
{
    struct aws_config config;
    struct aws_url url;
    bool is_custom = false;
    char text[ERROR_TEXT_BYTES];
    if (aws_config_load(&config, text) == ERR_OK &&
        aws_config_endpoint(&config, AWS_SERVICE_S3, &url, &is_custom, text) == ERR_OK && is_custom) {
        buffer_append_format(name, "%c%s%s", BACKUP_TARGET_SERVER_SEPARATOR, url.host, url.port);
    }
    aws_config_free(&config);
}

const char *backup_target_name(const char *location, char out[static BACKUP_TARGET_BYTES])
{
    char host[HOST_NAME_MAX + 1] = "", directory[PATH_MAX] = "";
    struct buffer name = {0};
    if (strstr(location, "://") == NULL) {
        if (!is_in_container() && gethostname(host, sizeof host - 1) == 0) buffer_append_format(&name, "%s:", host);
        if (location[0] != '/' && getcwd(directory, sizeof directory) != NULL)
            buffer_append_format(&name, "%s/", directory);
    }
    buffer_append_string(&name, location);
    while (name.size > 1 && name.data[name.size - 1] == '/') name.size--;
    if (strncmp(location, "s3://", strlen("s3://")) == 0) append_s3_server(&name);

    snprintf(out, BACKUP_TARGET_BYTES, "%.*s", (int)name.size, (const char *)name.data);
    buffer_free(&name);
    return out;
}
