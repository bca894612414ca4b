#include "server/snapshot_download.h"

#include "base/digest.h"
#include "base/mem.h"
#include "base/work.h"
#include "etcd_files/etcd_db.h"
#include "kv/kv_snapshot.h"

#include <inttypes.h>
#include <sys/param.h>

struct snapshot_download {
    struct snapshot_downloads *downloads;
    LIST_ENTRY(snapshot_download) in_all;
    int64_t memory_bytes; /* what its steps have allocated and kept */
    enum { DOWNLOAD_READING, DOWNLOAD_CONVERTING, DOWNLOAD_COMPLETE } phase;
    struct kv_backup *backup;
    struct etcd_db_writer *etcd_db; /* NULL if the native format is sent */
    struct buffer data;
    size_t returned_bytes;       /* the part of `data` that the last step has returned */
    uint64_t offset, size_bytes; /* the bytes returned so far, and the expected total */
    struct digest *sha;
};

static void download_on_record(void *user, const struct store_record *record)
{
    etcd_db_writer_add_record(user, record);
}

static void update_backup_bytes(struct snapshot_downloads *downloads)
{
    int64_t largest_bytes = 0;
    const struct snapshot_download *download;
    LIST_FOREACH (download, &downloads->all, in_all) largest_bytes = MAX(largest_bytes, download->memory_bytes);
    downloads->api->memory.backup_bytes = (uint64_t)largest_bytes;
}

static struct snapshot_download *download_open(void *host, struct api_snapshot_kind kind)
{
    struct snapshot_downloads *downloads = host;
    const struct api *api = downloads->api;
    struct snapshot_download *download = mem_alloc(sizeof *download);
    *download = (struct snapshot_download){
        .downloads = downloads, .size_bytes = kv_snapshot_estimate_bytes(api->kv), .sha = digest_new_sha256()};
    LIST_INSERT_HEAD(&downloads->all, download, in_all);

    struct kv_backup_options options = {.has_users = kind.has_users};
    while (options.snapshot_id == 0) api->entropy(api->user, &options.snapshot_id, sizeof options.snapshot_id);
    if (!kind.own_format) {
        options.visit = download_on_record;
        options.user = download->etcd_db = etcd_db_writer_new(NULL);
    }
    download->backup = kv_backup_open(api->kv, &options, &download->data);

    uint32_t quota_count = kv_prefix_quotas(api->kv)->count;
    if (!kind.own_format && quota_count > 0) {
        logger_warn(downloads->logger, "a client is saving a snapshot in etcd's format, which omits prefix quotas",
                    "quotas=%" PRIu32 " remedy=\"%s\"", quota_count, "`coracle backup` keeps them");
    }
    return download;
}

static void download_step_native(struct snapshot_download *download)
{
    if (!kv_backup_next(download->backup, &download->data)) return;
    while ((download->offset + download->data.size) % SNAPSHOT_COPY_ALIGNMENT != 0)
        buffer_append_byte(&download->data, 0);
    download->phase = DOWNLOAD_COMPLETE;
}

static enum error download_step_etcd(struct snapshot_download *download)
{
    char text[ERROR_TEXT_BYTES];
    enum error error;
    if (download->phase == DOWNLOAD_READING) {
        bool is_last = kv_backup_next(download->backup, &download->data);
        error = etcd_db_writer_feed(download->etcd_db, buffer_bytes(&download->data), is_last, text);
        buffer_clear(&download->data);
        if (is_last) download->phase = DOWNLOAD_CONVERTING;
    } else {
        error = etcd_db_writer_step(download->etcd_db, NULL, &download->data, text);
        download->size_bytes = etcd_db_writer_file_bytes(download->etcd_db);
        if (etcd_db_writer_done(download->etcd_db)) download->phase = DOWNLOAD_COMPLETE;
    }
    return error;
}

static enum error download_next(struct snapshot_download *download, struct api_snapshot_chunk *out)
{
    *out = (struct api_snapshot_chunk){.is_digest = download->phase == DOWNLOAD_COMPLETE};
    enum error error = kv_backup_error(download->backup);
    if (error != ERR_OK) return error;
    bool overflows = replog_current(download->downloads->api->replog)->memory.overflows;
    work_add(overflows ? WORK_STEP_MAX * MEMORY_OVERFLOW_SLOWDOWN : WORK_STEP_MAX);

    buffer_consume(&download->data, download->returned_bytes);
    if (out->is_digest) {
        uint8_t digest[SHA256_BYTES];
        digest_get(download->sha, digest, sizeof digest);
        buffer_append(&download->data, digest, sizeof digest);
    } else if (download->etcd_db != NULL) {
        int64_t before_bytes = mem_thread_bytes();
        error = download_step_etcd(download);
        out->grown_bytes = mem_thread_bytes() - before_bytes;
        download->memory_bytes += out->grown_bytes;
        update_backup_bytes(download->downloads);
    } else {
        download_step_native(download);
    }

    out->data = buffer_bytes(&download->data);
    digest_add(download->sha, out->data);
    download->returned_bytes = out->data.size;
    download->offset += out->data.size;
    if (download->phase != DOWNLOAD_COMPLETE)
        out->left_bytes = MAX(download->size_bytes, download->offset + 1) - download->offset;
    if (download->etcd_db != NULL) out->omitted_quota_count = etcd_db_writer_omitted_quota_count(download->etcd_db);
    return error;
}

static void download_close(struct snapshot_download *download)
{
    LIST_REMOVE(download, in_all);
    update_backup_bytes(download->downloads);
    etcd_db_writer_free(download->etcd_db);
    kv_backup_close(download->backup);
    buffer_free(&download->data);
    digest_free(download->sha);
    mem_free(download);
}

const struct api_snapshots snapshot_downloads_functions = {
    .open = download_open, .next = download_next, .close = download_close};
