/*
 * bucket.c - the storage backend for s3://BUCKET/PREFIX. The file NAME is the object PREFIX/NAME.
 *
 * Objects are created with "If-None-Match: *". A server that ignores this header would let archivers overwrite each
 * other's files. So before the first write, the backend tests the server with the empty object PREFIX/.write-test, and
 * rejects it if it fails.
 *
 * Each object has a random marker in its metadata. If a response is lost and the retry finds that the object exists,
 * the marker shows whether the caller created it.
 *
 * In a versioned bucket, and therefore with Object Lock, a removal only adds a delete marker. A lifecycle rule must
 * free the space.
 *
 * Files above 64 MiB use a multipart upload. If the process is killed during one, the parts remain until a lifecycle
 * rule removes them. Giving up on one request would waste all parts so far, and on a bad day a large file might never
 * get through. So these requests are retried for an hour, even if the caller would retry by itself.
 */
#include "backup/storage/storage.h"

#include <stdio.h>
#include <sys/param.h>

#include "backup/storage/s3_client.h"
#include "backup/storage/s3_xml.h"
#include "base/mem.h"
#include "base/types.h"
#include "os/crypto/crypto.h"

#define BUCKET_NAME_BYTES 64u
#define KEY_PREFIX_BYTES 512u
#define OBJECT_KEY_BYTES (KEY_PREFIX_BYTES + TARGET_NAME_BYTES)
#define PART_BYTES ((uint64_t)64 << 20)
#define PARTS_MAX 10000u /* S3's limit; larger files get larger parts */
#define PART_RETRY_MS (60 * 60 * 1000)
#define LISTED_FILES_MAX 10000000u
#define PAGES_MAX 100000u

struct bucket {
    struct storage storage;
    struct s3_client *client;
    char key_prefix[KEY_PREFIX_BYTES]; /* "" or ends with '/' */
    bool is_tested;                    /* the server is known to support conditional writes */
};

static const char *object_key_of(const struct bucket *bucket, const char *name, char key[static OBJECT_KEY_BYTES])
{
    snprintf(key, OBJECT_KEY_BYTES, "%s%.127s", bucket->key_prefix, name);
    return key;
}

/* Sends the request with `query`, and frees `query`. The caller must have added the parameters in order of name, as
   AWS's signature requires. */
static enum error send_with_query(struct bucket *bucket, struct s3_request *request, struct buffer *query, char *text)
{
    request->query = (const char *)query->data;
    enum error error = s3_client_send(bucket->client, request, text);
    buffer_free(query);
    return error;
}

struct paging {
    const char *key_prefix;
    struct target_listing *listing;
    char token[S3_CONTINUATION_TOKEN_BYTES];
};

static bool paging_accept(void *user, struct bytes body)
{
    struct paging *paging = user;
    return s3_xml_listing(body, paging->key_prefix, paging->listing, paging->token);
}

static enum error bucket_list(struct storage *storage, const char *prefix, const char *after,
                              struct target_listing *out, char *text)
{
    struct bucket *bucket = CONTAINER_OF(storage, struct bucket, storage);
    struct paging paging = {.key_prefix = bucket->key_prefix, .listing = out};
    for (unsigned page = 0; page < PAGES_MAX && out->count < LISTED_FILES_MAX; page++) {
        char key[OBJECT_KEY_BYTES];
        struct buffer query = {0};
        if (page > 0) storage_add_parameter(&query, "continuation-token", paging.token);
        storage_add_parameter(&query, "delimiter", "/");
        /* Request URL-encoded object names, since an unrelated object's name may have bytes that XML forbids. */
        storage_add_parameter(&query, "encoding-type", "url");
        storage_add_parameter(&query, "list-type", "2");
        storage_add_parameter(&query, "prefix", object_key_of(bucket, prefix, key));
        if (page == 0 && after[0] != '\0')
            storage_add_parameter(&query, "start-after", object_key_of(bucket, after, key));
        struct s3_request request = {
            .method = "GET", .key = "", .is_listing = true, .accept = paging_accept, .user = &paging};
        enum error error = send_with_query(bucket, &request, &query, text);
        if (error != ERR_OK || paging.token[0] == '\0') return error;
    }
    return error_format(text, ERR_IO, "the listing has too many objects; give the archive its own prefix");
}

static enum error bucket_read(struct storage *storage, const char *name, struct storage_sink *sink, char *text)
{
    struct bucket *bucket = CONTAINER_OF(storage, struct bucket, storage);
    char key[OBJECT_KEY_BYTES];
    struct s3_request request = {.method = "GET", .key = object_key_of(bucket, name, key), .sink = sink};
    return s3_client_send(bucket->client, &request, text);
}

static enum error test_conditional_writes(struct bucket *bucket, char *text)
{
    char key[OBJECT_KEY_BYTES];
    struct s3_request request = {
        .method = "PUT", .key = object_key_of(bucket, ".write-test", key), .only_if_new = true};
    enum error error = s3_client_send(bucket->client, &request, text);
    if (error == ERR_OK) error = s3_client_send(bucket->client, &request, text);
    if (error == ERR_OK) {
        return error_format(text, ERR_CONFIG,
                            "the server ignores If-None-Match, so archivers could overwrite each other's files; use a "
                            "server that supports conditional writes, or a directory");
    }
    bucket->is_tested = error == ERR_EXISTS;
    return bucket->is_tested ? ERR_OK : error;
}

static bool accept_upload_id(void *id, struct bytes body)
{
    return s3_xml_text(body, "UploadId", id, S3_CONTINUATION_TOKEN_BYTES);
}

static bool accept_completion(void *unused, struct bytes body)
{
    (void)unused;
    char etag[S3_HEADER_BYTES];
    return s3_xml_text(body, "ETag", etag, sizeof etag);
}

/* `single_put` is the request that would upload the file in one piece. */
static enum error upload_in_parts(struct bucket *bucket, const struct s3_request *single_put, char *text)
{
    char id[S3_CONTINUATION_TOKEN_BYTES];
    struct s3_request request = {.method = "POST",
                                 .key = single_put->key,
                                 .query = "uploads=",
                                 .marker = single_put->marker,
                                 .accept = accept_upload_id,
                                 .user = id};
    enum error error = s3_client_send(bucket->client, &request, text);
    if (error != ERR_OK) return error;

    struct buffer query = {0}, parts = {0};
    buffer_append_string(&parts, "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
    uint64_t part_bytes = MAX(PART_BYTES, single_put->size_bytes / PARTS_MAX + 1);
    for (uint64_t offset = 0; error == ERR_OK && offset < single_put->size_bytes; offset += part_bytes) {
        char number[16];
        snprintf(number, sizeof number, "%u", (unsigned)(offset / part_bytes + 1));
        storage_add_parameter(&query, "partNumber", number);
        storage_add_parameter(&query, "uploadId", id);
        request = (struct s3_request){.method = "PUT",
                                      .key = single_put->key,
                                      .retry_ms_min = PART_RETRY_MS,
                                      .source = single_put->source,
                                      .offset = offset,
                                      .size_bytes = MIN(part_bytes, single_put->size_bytes - offset)};
        error = send_with_query(bucket, &request, &query, text);
        buffer_append_format(&parts, "<Part><PartNumber>%s</PartNumber><ETag>%s</ETag></Part>", number,
                             request.response_etag);
    }
    buffer_append_string(&parts, "</CompleteMultipartUpload>");
    if (error == ERR_OK) {
        struct storage_memory body = storage_memory_of(buffer_bytes(&parts));
        storage_add_parameter(&query, "uploadId", id);
        request = (struct s3_request){.method = "POST",
                                      .key = single_put->key,
                                      .only_if_new = true,
                                      .retry_ms_min = PART_RETRY_MS,
                                      .source = &body.source,
                                      .size_bytes = parts.size,
                                      .accept = accept_completion};
        error = send_with_query(bucket, &request, &query, text);
    }
    buffer_free(&parts);
    if (error != ERR_OK) {
        char ignored[ERROR_TEXT_BYTES];
        storage_add_parameter(&query, "uploadId", id);
        send_with_query(bucket, &(struct s3_request){.method = "DELETE", .key = single_put->key}, &query, ignored);
    }
    return error;
}

static enum error bucket_create(struct storage *storage, const char *name, struct storage_source *source, char *text)
{
    struct bucket *bucket = CONTAINER_OF(storage, struct bucket, storage);
    enum error error = bucket->is_tested ? ERR_OK : test_conditional_writes(bucket, text);
    if (error != ERR_OK) return error;
    char key[OBJECT_KEY_BYTES], marker[KEY_TEXT_BYTES];
    os_key_generate_text(marker);
    struct s3_request request = {.method = "PUT",
                                 .key = object_key_of(bucket, name, key),
                                 .only_if_new = true,
                                 .marker = marker,
                                 .source = source,
                                 .size_bytes = source->size_bytes};
    error = source->size_bytes > PART_BYTES ? upload_in_parts(bucket, &request, text)
                                            : s3_client_send(bucket->client, &request, text);
    /* These errors can also mean that the upload succeeded, but its response was lost, so that a retry failed. To find
       out, compare the random marker in the object's metadata with the one that this call generated. */
    if (error != ERR_EXISTS && error != ERR_IO) return error;
    request = (struct s3_request){.method = "HEAD", .key = key};
    enum error found = s3_client_send(bucket->client, &request, text);
    if (found == ERR_OK) return strcmp(request.response_marker, marker) == 0 ? ERR_OK : ERR_EXISTS;
    return found == ERR_NO_FILE ? error : found;
}

static enum error bucket_remove(struct storage *storage, const char *name, char *text)
{
    struct bucket *bucket = CONTAINER_OF(storage, struct bucket, storage);
    char key[OBJECT_KEY_BYTES];
    struct s3_request request = {.method = "DELETE", .key = object_key_of(bucket, name, key)};
    enum error error = s3_client_send(bucket->client, &request, text);
    return error == ERR_NO_FILE ? ERR_OK : error;
}

static void bucket_close(struct storage *storage)
{
    s3_client_close(CONTAINER_OF(storage, struct bucket, storage)->client);
    mem_free(storage);
}

/* Returns true if each path component is a valid file name (target.h). Such a path needs no escaping. */
static bool is_plain_path(const char *path)
{
    do {
        char part[TARGET_NAME_BYTES + 1];
        size_t size = strcspn(path, "/");
        snprintf(part, sizeof part, "%.*s", (int)MIN(size, TARGET_NAME_BYTES), path);
        if (!storage_name_matches(part, "", "")) return false;
        path += size + (path[size] == '/');
    } while (*path != '\0');
    return true;
}

enum error bucket_open(const char *path, struct storage_retries retries, struct storage **out, char *text)
{
    struct bucket bucket = {.storage = {.list = bucket_list,
                                        .read = bucket_read,
                                        .create = bucket_create,
                                        .remove = bucket_remove,
                                        .close = bucket_close,
                                        .allows_concurrent_reads = true}};
    char name[BUCKET_NAME_BYTES];
    size_t name_size = strcspn(path, "/");
    const char *prefix = path + name_size + (path[name_size] == '/');
    size_t prefix_size = strlen(prefix);
    if (!is_plain_path(path) || name_size >= sizeof name || prefix_size + 1 >= sizeof bucket.key_prefix) {
        return error_format(text, ERR_CONFIG,
                            "expected s3://BUCKET/PREFIX, with only letters, digits, '-', '_' and '.' between slashes");
    }
    snprintf(name, sizeof name, "%.*s", (int)name_size, path);
    memcpy(bucket.key_prefix, prefix, prefix_size);
    if (prefix_size > 0 && prefix[prefix_size - 1] != '/') bucket.key_prefix[prefix_size] = '/';
    enum error error = s3_client_open(name, retries, &bucket.client, text);
    if (error == ERR_OK) *out = memcpy(mem_alloc(sizeof bucket), &bucket, sizeof bucket);
    return error;
}
