#include "backup/storage/s3_client.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <time.h>

#include "backup/storage/aws_provider.h"
#include "backup/storage/libcurl.h"
#include "backup/storage/s3_retry.h"
#include "backup/storage/s3_xml.h"
#include "base/calendar.h"
#include "base/check.h"
#include "base/digest.h"
#include "base/hex.h"
#include "base/mem.h"
#include "base/types.h"
#include "codec/base64.h"
#include "os/loop.h"

/* ---- signing requests ---- */

/*
 * Requests are signed with AWS Signature Version 4 ("Authenticating Requests: Using the Authorization Header").
 *
 * libcurl can sign requests too, but the version in Debian 12 always uses the local clock, which may be wrong.
 */

#define AWS_DATE_BYTES sizeof "20261225T140217Z"
#define AWS_HASH_BYTES 65u /* SHA-256 in hexadecimal */

struct aws_header {
    const char *name;  /* in lower case */
    const char *value; /* NULL if the header isn't sent */
};

struct aws_request {
    const char *method;
    const char *path, *query;         /* escaped; the parameters are sorted by name */
    const struct aws_header *headers; /* sorted by name */
    size_t header_count;
    const char *body_hash, *date; /* as in x-amz-content-sha256 and x-amz-date */
};

/* Writes the value of x-amz-date. */
static void aws_format_date(int64_t time_s, char out[static AWS_DATE_BYTES])
{
    struct tm fields;
    if (gmtime_r(&(time_t){time_s}, &fields) == NULL || strftime(out, AWS_DATE_BYTES, "%Y%m%dT%H%M%SZ", &fields) == 0) {
        strcpy(out, "19700101T000000Z");
    }
}

/* Also appends the names of the signed headers to `names`. */
static void hash_canonical_request(const struct aws_request *request, struct buffer *names,
                                   char out[static AWS_HASH_BYTES])
{
    struct buffer canonical = {0};
    buffer_append_format(&canonical, "%s\n%s\n%s\n", request->method, request->path, request->query);
    for (const struct aws_header *header = request->headers; header < request->headers + request->header_count;
         header++) {
        if (header->value == NULL) continue;
        buffer_append_format(&canonical, "%s:%s\n", header->name, header->value);
        buffer_append_format(names, "%s%s", names->size > 0 ? ";" : "", header->name);
    }
    buffer_append_byte(names, '\0');
    buffer_append_format(&canonical, "\n%s\n%s", (const char *)names->data, request->body_hash);

    uint8_t digest[SHA256_BYTES];
    digest_sha256(buffer_bytes(&canonical), digest);
    hex_encode(bytes_of(digest, sizeof digest), out);
    buffer_free(&canonical);
}

/* Appends the value of the Authorization header, and a NUL. */
static void aws_sign(const struct aws_request *request, const char *region, const struct aws_credentials *credentials,
                     struct buffer *out)
{
    struct buffer names = {0};
    char request_hash[AWS_HASH_BYTES], day[sizeof "20261225"], scope[128], string_to_sign[256];
    hash_canonical_request(request, &names, request_hash);
    snprintf(day, sizeof day, "%.8s", request->date);
    snprintf(scope, sizeof scope, "%s/%s/s3/aws4_request", day, region);
    snprintf(string_to_sign, sizeof string_to_sign, "AWS4-HMAC-SHA256\n%.16s\n%s\n%s", request->date, scope,
             request_hash);

    char first_key[sizeof "AWS4" + sizeof credentials->secret], signature[AWS_HASH_BYTES];
    uint8_t digest[SHA256_BYTES];
    snprintf(first_key, sizeof first_key, "AWS4%s", credentials->secret);
    struct hmac *hmac = hmac_new();
    struct bytes key = bytes_of_string(first_key);
    const char *messages[] = {day, region, "s3", "aws4_request", string_to_sign};
    for (size_t i = 0; i < ARRAY_COUNT(messages); i++) {
        struct bytes message = bytes_of_string(messages[i]);
        hmac_compute(hmac, key, &message, 1, digest);
        key = bytes_of(digest, sizeof digest);
    }
    hmac_free(hmac);
    hex_encode(bytes_of(digest, sizeof digest), signature);

    buffer_append_format(out, "AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%s%c",
                         credentials->key_id, scope, (const char *)names.data, signature, '\0');
    buffer_free(&names);
}

/* ---- the client ---- */

#define SLOWEST_BYTES_PER_S 1024L /* an attempt times out if it stays below this rate */
#define CONNECT_TIMEOUT_MS_MAX 30000
#define REPORT_DELAY_MS 1000 /* retries that end sooner aren't reported */
#define REPORT_INTERVAL_MS 5000
#define CONTINUE_TIMEOUT_MS 250L /* for servers that ignore "Expect: 100-continue" */
#define RESPONSE_BYTES_MAX (8u << 20)
/* If the local clock differs from the server's by more than this, it counts as skewed, as in AWS's SDKs. Servers
   tolerate a difference of 5 to 15 minutes. */
#define CLOCK_SKEW_MS_MAX (4 * 60 * 1000)
#define MARKER_HEADER "x-amz-meta-coracle-upload"

struct s3_client {
    struct aws_url address;  /* the bucket's URL */
    char url[AWS_URL_BYTES]; /* `address` as a string */
    char region[AWS_REGION_BYTES], ca_bundle[PATH_MAX];
    _Atomic int64_t clock_offset_ms; /* the server's time minus the local time */
    atomic_bool has_found_server;    /* an S3 server has responded, so the endpoint is right */
    _Atomic int64_t slowest_listing_ms;

    struct storage_retries retries;
    pthread_mutex_t report_lock; /* guards the next two fields, and calls of retries.report */
    int64_t next_report_ms;
    unsigned reported_count; /* requests in flight whose retries have been reported */

    pthread_mutex_t lock; /* guards `idle`, the pool of unused libcurl handles; each keeps its connection open */
    CURL **idle;
    size_t idle_count, idle_capacity;
};

static bool allows_virtual_host(const struct aws_url *endpoint, const char *bucket)
{
    struct in_addr address;
    if (endpoint->host[0] == '[' || inet_pton(AF_INET, endpoint->host, &address) == 1) return false;
    /* A bucket name with dots can't be a host name under TLS, because a wildcard certificate covers only one DNS
       label. */
    if (strchr(bucket, '.') != NULL && (endpoint->is_https || strstr(bucket, "..") != NULL)) return false;
    size_t size = strspn(bucket, "abcdefghijklmnopqrstuvwxyz0123456789-.");
    return bucket[size] == '\0' && bucket[0] != '-' && strchr("-.", bucket[size - 1]) == NULL;
}

enum error s3_bucket_address(const struct aws_config *config, const char *bucket, struct aws_url *out, char *text)
{
    struct aws_url endpoint;
    bool is_custom;
    enum error error = aws_config_endpoint(config, AWS_SERVICE_S3, &endpoint, &is_custom, text);
    if (error != ERR_OK) return error;

    const char *style = aws_config_resolve(config, "AWS_S3_ADDRESSING_STYLE", "s3.addressing_style");
    if (style == NULL) style = aws_config_get(config, AWS_FILE_ANY, "addressing_style");
    if (style == NULL || strcmp(style, "auto") == 0) style = is_custom ? "path" : "virtual";
    if (strcmp(style, "path") != 0 && strcmp(style, "virtual") != 0) {
        return error_format(
            text, ERR_CONFIG,
            "AWS_S3_ADDRESSING_STYLE, or the profile's addressing_style, must be auto, path or virtual");
    }

    *out = endpoint;
    bool fits = strcmp(style, "virtual") == 0 && allows_virtual_host(&endpoint, bucket)
                    ? (size_t)snprintf(out->host, sizeof out->host, "%s.%s", bucket, endpoint.host) < sizeof out->host
                    : (size_t)snprintf(out->path, sizeof out->path, "%s/%s", endpoint.path, bucket) < sizeof out->path;
    return fits ? ERR_OK : error_format(text, ERR_CONFIG, "the endpoint's URL is too long; check AWS_ENDPOINT_URL");
}

static enum error read_s3_settings(struct s3_client *client, const char *bucket, char *text)
{
    struct aws_config config;
    struct aws_provider provider;
    enum error error = aws_config_load(&config, text);
    if (error == ERR_OK) error = aws_provider_choose(&config, &provider, text);
    if (error == ERR_OK) error = aws_config_region(&config, client->region, text);
    if (error == ERR_OK) error = s3_bucket_address(&config, bucket, &client->address, text);
    if (error == ERR_OK) {
        const char *ca_bundle = aws_config_resolve(&config, "AWS_CA_BUNDLE", "ca_bundle");
        snprintf(client->ca_bundle, sizeof client->ca_bundle, "%s", ca_bundle != NULL ? ca_bundle : "");
        aws_url_format(&client->address, client->url);
    }
    aws_config_free(&config);
    return error;
}

enum error s3_client_open(const char *bucket, struct storage_retries retries, struct s3_client **out, char *text)
{
    struct s3_client *client = mem_alloc_zero(sizeof *client);
    client->retries = retries;
    pthread_mutex_init(&client->report_lock, NULL);
    pthread_mutex_init(&client->lock, NULL);
    enum error error = read_s3_settings(client, bucket, text);
    if (error == ERR_OK) error = libcurl_load(text);
    if (error != ERR_OK) s3_client_close(client);
    *out = error == ERR_OK ? client : NULL;
    return error;
}

void s3_client_close(struct s3_client *client)
{
    for (size_t i = 0; i < client->idle_count; i++) libcurl.easy_cleanup(client->idle[i]);
    pthread_mutex_destroy(&client->report_lock);
    pthread_mutex_destroy(&client->lock);
    mem_free(client->idle);
    mem_free(client);
}

static CURL *client_take_handle(struct s3_client *client)
{
    pthread_mutex_lock(&client->lock);
    CURL *curl = client->idle_count > 0 ? client->idle[--client->idle_count] : libcurl.easy_init();
    pthread_mutex_unlock(&client->lock);
    CHECK(curl != NULL);
    return curl;
}

static void client_return_handle(struct s3_client *client, CURL *curl)
{
    libcurl.easy_reset(curl); /* keeps the connection */
    pthread_mutex_lock(&client->lock);
    MEM_APPEND(client->idle, client->idle_count, client->idle_capacity, curl);
    pthread_mutex_unlock(&client->lock);
}

/* Returns the Unix time, by the server's clock if the local clock was found to be wrong. */
static int64_t client_now_ms(const struct s3_client *client)
{
    return clock_wall_ms() + client->clock_offset_ms;
}

/* The state of one request across all its attempts. */
struct exchange {
    struct s3_client *client;
    CURL *curl;
    struct s3_request *request;
    char *text;
    char body_sha256[AWS_HASH_BYTES], body_md5[sizeof "1B2M2Y8AsgTpgAmY7PhCfg=="];
    uint64_t delivered_bytes; /* bytes passed to request->sink so far */
    struct s3_retry retry;
    bool is_reported; /* it counts in client->reported_count */

    /* These fields describe the current attempt. */
    struct aws_credentials credentials;
    int64_t clock_offset_ms;
    uint64_t sent_bytes, received_bytes;
    struct buffer response;  /* the response body, unless it goes to the sink */
    enum error local_error;  /* an error returned by request->source or request->sink */
    bool is_denied;          /* the server denied the request, so refreshed credentials may help */
    enum s3_failure failure; /* the kind of an ERR_NETWORK */
    bool has_timed_out;
};

static bool is_upload(const struct s3_request *request)
{
    return strcmp(request->method, "PUT") == 0 || strcmp(request->method, "POST") == 0;
}

static enum error hash_body(struct exchange *exchange)
{
    struct s3_request *request = exchange->request;
    struct digest *sha256 = digest_new_sha256();
    struct digest *md5 = strcmp(request->method, "PUT") == 0 ? digest_new_md5() : NULL;
    uint8_t piece[STORAGE_PIECE_BYTES];
    enum error error = ERR_OK;
    for (uint64_t done = 0; done < request->size_bytes; done += sizeof piece) {
        size_t size = MIN(sizeof piece, request->size_bytes - done);
        error = request->source->read(request->source, request->offset + done, piece, size, exchange->text);
        if (error != ERR_OK) break;
        digest_add(sha256, bytes_of(piece, size));
        if (md5 != NULL) digest_add(md5, bytes_of(piece, size));
    }

    digest_get(sha256, piece, SHA256_BYTES);
    hex_encode(bytes_of(piece, SHA256_BYTES), exchange->body_sha256);
    digest_free(sha256);
    if (md5 == NULL) return error;

    struct buffer base64 = {0};
    digest_get(md5, piece, MD5_BYTES);
    base64_encode(bytes_of(piece, MD5_BYTES), &base64);
    snprintf(exchange->body_md5, sizeof exchange->body_md5, "%.*s", (int)base64.size, (const char *)base64.data);
    buffer_free(&base64);
    digest_free(md5);
    return error;
}

/* Returns the value of a response header, or "" if it is missing or too long. The value is valid until another header
   is looked up. */
static const char *response_header(const struct exchange *exchange, const char *name)
{
    struct curl_header *header;
    bool found = libcurl.easy_header(exchange->curl, name, 0, CURLH_HEADER, -1, &header) == CURLHE_OK;
    return found && strlen(header->value) < S3_HEADER_BYTES ? header->value : "";
}

/* Gets the body's offset in the object, and the object's size, from Content-Range. Both are 0 for status 200. Returns
   false if the header is malformed. */
static bool response_range(const struct exchange *exchange, uint64_t *first, uint64_t *total)
{
    *first = *total = 0;
    return libcurl_status(exchange->curl) == 200 ||
           sscanf(response_header(exchange, "content-range"), "bytes %19" SCNu64 "-%*19[0-9]/%19" SCNu64, first,
                  total) == 2;
}

static size_t exchange_on_send(char *data, size_t one, size_t count, void *user)
{
    struct exchange *exchange = user;
    struct s3_request *request = exchange->request;
    size_t size = MIN(one * count, request->size_bytes - exchange->sent_bytes);
    if (size == 0) return 0;
    exchange->local_error = request->source->read(request->source, request->offset + exchange->sent_bytes,
                                                  (uint8_t *)data, size, exchange->text);
    exchange->sent_bytes += size;
    return exchange->local_error == ERR_OK ? size : CURL_READFUNC_ABORT;
}

/* Rewinds the request body. libcurl calls this to resend a request after the server has closed a reused connection. */
static int exchange_on_seek(void *user, curl_off_t offset, int origin)
{
    ((struct exchange *)user)->sent_bytes = (uint64_t)offset;
    return origin == SEEK_SET ? CURL_SEEKFUNC_OK : CURL_SEEKFUNC_CANTSEEK;
}

static size_t exchange_on_receive(char *data, size_t one, size_t count, void *user)
{
    struct exchange *exchange = user;
    struct storage_sink *sink = exchange->request->sink;
    size_t size = one * count;
    if (sink == NULL || libcurl_status(exchange->curl) / 100 != 2) {
        if (exchange->response.size + size > RESPONSE_BYTES_MAX) return 0;
        buffer_append(&exchange->response, data, size);
        return size;
    }
    uint64_t first, total;
    if (!response_range(exchange, &first, &total) || first > exchange->delivered_bytes) return 0;
    size_t known = MIN(size, exchange->delivered_bytes - first - exchange->received_bytes);
    exchange->received_bytes += size;
    exchange->delivered_bytes += size - known;
    exchange->local_error = sink->write(sink, bytes_of(data + known, size - known), exchange->text);
    return exchange->local_error == ERR_OK ? size : 0;
}

/* The caller frees the list. */
static struct curl_slist *build_signed_headers(const struct exchange *exchange)
{
    const struct s3_client *client = exchange->client;
    const struct s3_request *request = exchange->request;
    const char *session_token = exchange->credentials.session_token;
    char host[sizeof client->address.host + sizeof client->address.port], date[AWS_DATE_BYTES];
    snprintf(host, sizeof host, "%s%s", client->address.host, client->address.port);
    aws_format_date(client_now_ms(client) / 1000, date);
    const struct aws_header signed_headers[] = {
        {"content-md5", strcmp(request->method, "PUT") == 0 ? exchange->body_md5 : NULL},
        {"host", host},
        {"if-none-match", request->only_if_new ? "*" : NULL},
        {"x-amz-content-sha256", exchange->body_sha256},
        {"x-amz-date", date},
        {MARKER_HEADER, request->marker},
        {"x-amz-security-token", session_token[0] != '\0' ? session_token : NULL},
    };

    struct buffer path = {0}, authorization = {0};
    buffer_append_format(&path, "%s/%s%c", client->address.path, request->key, '\0');
    struct aws_request to_sign = {.method = request->method,
                                  .path = (const char *)path.data,
                                  .query = request->query != NULL ? request->query : "",
                                  .headers = signed_headers,
                                  .header_count = ARRAY_COUNT(signed_headers),
                                  .body_hash = exchange->body_sha256,
                                  .date = date};
    aws_sign(&to_sign, client->region, &exchange->credentials, &authorization);

    struct curl_slist *headers = NULL;
    for (size_t i = 0; i < ARRAY_COUNT(signed_headers); i++) {
        libcurl_add_header(&headers, signed_headers[i].name, signed_headers[i].value);
    }
    libcurl_add_header(&headers, "Authorization", (const char *)authorization.data);
    buffer_free(&authorization);
    buffer_free(&path);
    return headers;
}

/* Records a failure that a mistyped endpoint would cause, too. */
static void exchange_suspect_endpoint(struct exchange *exchange)
{
    if (!exchange->client->has_found_server) exchange->failure = S3_FAILURE_NO_SERVER;
}

static enum error exchange_perform(struct exchange *exchange)
{
    const struct s3_client *client = exchange->client;
    const struct s3_request *request = exchange->request;
    char range[32], text[ERROR_TEXT_BYTES];
    snprintf(range, sizeof range, "%" PRIu64 "-", exchange->delivered_bytes);
    struct buffer url = {0};
    buffer_append_format(&url, "%s/%s", client->url, request->key);
    if (request->query != NULL) buffer_append_format(&url, "?%s", request->query);
    struct curl_slist *headers = build_signed_headers(exchange);

    CURL *curl = exchange->curl;
    LIBCURL_SET(curl, URL, buffer_string(&url));
    LIBCURL_SET(curl, CUSTOMREQUEST, request->method);
    LIBCURL_SET(curl, NOBODY, (long)(strcmp(request->method, "HEAD") == 0));
    if (is_upload(request)) LIBCURL_SET(curl, UPLOAD, 1L);
    LIBCURL_SET(curl, INFILESIZE_LARGE, (curl_off_t)request->size_bytes);
    /* Request a range even for an entire object. The response's Content-Range then gives the object's full size, which
       reveals a truncated body even if Content-Length matches that body. */
    if (request->sink != NULL) LIBCURL_SET(curl, RANGE, range);
    LIBCURL_SET(curl, HTTPHEADER, headers);
    LIBCURL_SET(curl, LOW_SPEED_LIMIT, SLOWEST_BYTES_PER_S);
    LIBCURL_SET(curl, LOW_SPEED_TIME, (long)(exchange->retry.timeout_ms / 1000));
    LIBCURL_SET(curl, EXPECT_100_TIMEOUT_MS, CONTINUE_TIMEOUT_MS);
    LIBCURL_SET(curl, READFUNCTION, exchange_on_send);
    LIBCURL_SET(curl, READDATA, exchange);
    LIBCURL_SET(curl, SEEKFUNCTION, exchange_on_seek);
    LIBCURL_SET(curl, SEEKDATA, exchange);
    LIBCURL_SET(curl, WRITEFUNCTION, exchange_on_receive);
    LIBCURL_SET(curl, WRITEDATA, exchange);
    struct libcurl_transfer transfer = {
        .server = client->url,
        .ca_bundle = client->ca_bundle,
        .connect_timeout_ms = (long)MIN(exchange->retry.timeout_ms / 2, CONNECT_TIMEOUT_MS_MAX),
    };
    enum error error = libcurl_perform(curl, &transfer, text);
    libcurl.slist_free_all(headers);
    buffer_free(&url);

    exchange->has_timed_out = transfer.has_timed_out;
    if (transfer.found_no_server) exchange_suspect_endpoint(exchange);
    if (exchange->local_error != ERR_OK) return exchange->local_error;
    return error == ERR_OK ? ERR_OK : error_format(exchange->text, error, "%s", text);
}

#define REMEDY_SPACE "free up space in the bucket, or lower --keep"
#define REMEDY_LOCKED "the object can be removed once its Object Lock retention has expired"
#define REMEDY_LATER "try again later"
#define REMEDY_KMS "enable the KMS key that encrypts the bucket's objects"

/* Classifies S3's error responses. The first row whose `message` occurs in the response's message applies. If there is
   none, the rows are matched by error code, and finally by HTTP status. */
static const struct s3_error_class {
    const char *message, *code;
    long status;
    enum error error;
    const char *remedy;    /* the advice for the operator; NULL means to check the credentials */
    bool is_worth_waiting; /* the condition may end within minutes */
} s3_error_classes[] = {
    /* Backblaze and others report these conditions with the code AccessDenied, so they are recognized by their
       message. */
    {"storage cap exceeded", NULL, 0, ERR_NO_SPACE, REMEDY_SPACE, false},
    {"cap exceeded", NULL, 0, ERR_NETWORK, "raise the account's cap", false},
    {"quota exceeded", "Quota", 507, ERR_NO_SPACE, REMEDY_SPACE, false},
    {"no space left", "NoSpace", 0, ERR_NO_SPACE, REMEDY_SPACE, false},
    {"storage limit", "StorageFull", 0, ERR_NO_SPACE, REMEDY_SPACE, false},
    {NULL, "InsufficientCapacity", 0, ERR_NO_SPACE, REMEDY_SPACE, false},
    {NULL, "InsufficientStorage", 0, ERR_NO_SPACE, REMEDY_SPACE, false},
    {"protected by object lock", "ObjectLocked", 0, ERR_IO, REMEDY_LOCKED, false},
    {"WORM protected", NULL, 0, ERR_IO, REMEDY_LOCKED, false},

    {NULL, "NoSuchBucket", 0, ERR_CONFIG, "create the bucket, or check its name", false},
    {NULL, "NoSuchKey", 0, ERR_NO_FILE, "", false},
    {NULL, "NoSuchUpload", 0, ERR_IO, "the server has dropped the upload; try again", false},
    {NULL, "PreconditionFailed", 412, ERR_EXISTS, "", false},
    {NULL, "AuthorizationHeaderMalformed", 301, ERR_CONFIG, "set AWS_REGION to the bucket's region", false},
    {NULL, "NotImplemented", 501, ERR_CONFIG, "use a server that supports conditional writes (If-None-Match)", false},
    {NULL, "InvalidObjectState", 0, ERR_CONFIG, "restore the object from its cold storage class", false},
    {NULL, "KMS.Disabled", 0, ERR_CONFIG, REMEDY_KMS, false},
    {NULL, "KMS.KMSInvalidState", 0, ERR_CONFIG, REMEDY_KMS, false},
    {NULL, "KMS.NotFound", 0, ERR_CONFIG, REMEDY_KMS, false},

    {NULL, "RequestTimeTooSkewed", 0, ERR_NETWORK, "correct this host's clock", false},
    {NULL, "RequestTimeout", 408, ERR_NETWORK, "check the network", true},
    {NULL, "IncompleteBody", 0, ERR_NETWORK, "check the network", true},
    {NULL, "SHA256Mismatch", 0, ERR_NETWORK, "check the network", true},
    {NULL, "BadDigest", 0, ERR_NETWORK, "check the network", true},
    {NULL, "InvalidDigest", 0, ERR_NETWORK, "check the network", true},
    {NULL, "SlowDown", 429, ERR_NETWORK, REMEDY_LATER, true},
    {NULL, "Throttl", 0, ERR_NETWORK, REMEDY_LATER, true},
    {NULL, "TemporaryRedirect", 0, ERR_NETWORK, "check AWS_REGION, or try again later if the bucket is new", true},
    {NULL, "ConditionalRequestConflict", 409, ERR_NETWORK, REMEDY_LATER, false},

    {NULL, "SignatureDoesNotMatch", 401, ERR_NO_PERMISSION, NULL, false},
    {NULL, "InvalidAccessKeyId", 0, ERR_NO_PERMISSION, NULL, false},
    {NULL, "UserNotFound", 0, ERR_NO_PERMISSION, NULL, false},
    {NULL, "Token", 0, ERR_NO_PERMISSION, NULL, false},
    {NULL, "AccessDenied", 403, ERR_NO_PERMISSION,
     "allow s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject, and with SSE-KMS also "
     "kms:GenerateDataKey and kms:Decrypt",
     false},
};

static struct s3_error_class look_up_s3_error(long status, const char *code, const char *message)
{
    const struct s3_error_class *end = s3_error_classes + ARRAY_COUNT(s3_error_classes);
    for (const struct s3_error_class *row = s3_error_classes; row < end; row++) {
        if (row->message != NULL && strcasestr(message, row->message) != NULL) return *row;
    }
    for (const struct s3_error_class *row = s3_error_classes; row < end; row++) {
        if (row->code != NULL && strstr(code, row->code) != NULL) return *row;
    }
    for (const struct s3_error_class *row = s3_error_classes; row < end; row++) {
        if (row->status == status) return *row;
    }
    if (status >= 500 || status / 100 == 2) {
        return (struct s3_error_class){.error = ERR_NETWORK, .remedy = "check the server", .is_worth_waiting = true};
    }
    return (struct s3_error_class){.error = ERR_CONFIG, .remedy = "check AWS_ENDPOINT_URL and AWS_REGION"};
}

static struct s3_error_class classify_s3_error(const struct s3_request *request, long status, const char *code,
                                               const char *message)
{
    /* A response to HEAD has no body, and therefore no error code, so classify it by status. Status 400 is treated as a
       denial, since that is how an expired AWS session token is reported. */
    bool is_head = strcmp(request->method, "HEAD") == 0;
    if (is_head && status == 404) return (struct s3_error_class){.error = ERR_NO_FILE};
    if (is_head && status == 400) return (struct s3_error_class){.error = ERR_NO_PERMISSION};

    /* ERR_NO_SPACE makes callers remove files, so report it only if a storage quota was exceeded. If the request isn't
       an upload, or the status is 429, the exceeded quota limits requests or traffic, not storage. */
    struct s3_error_class rejection = look_up_s3_error(status, code, message);
    if (rejection.error == ERR_NO_SPACE && (!is_upload(request) || status == 429)) {
        return (struct s3_error_class){
            .error = ERR_NETWORK, .remedy = "check the account's quotas", .is_worth_waiting = status == 429};
    }
    return rejection;
}

/* If the request was signed with a skewed clock, switches to the server's time and returns true. Servers use different
   error codes for clock skew, so only the response's Date header is checked. */
static bool correct_clock(struct exchange *exchange)
{
    struct s3_client *client = exchange->client;
    time_t server_s = libcurl.getdate(response_header(exchange, "date"), NULL);
    if (server_s <= 0 || server_s > CALENDAR_SECONDS_MAX) return false;
    int64_t offset_ms = (int64_t)server_s * 1000 - clock_wall_ms();
    if (llabs(offset_ms - exchange->clock_offset_ms) <= CLOCK_SKEW_MS_MAX) return false;
    client->clock_offset_ms = offset_ms;
    return true;
}

/* Returns true if the server has rejected the request because the bucket is in another region, which it names. */
static bool find_bucket_region(const struct exchange *exchange, long status, const char *code,
                               char out[static S3_HEADER_BYTES])
{
    if (status != 301 && status != 307 && strcmp(code, "AuthorizationHeaderMalformed") != 0 &&
        strcmp(code, "IllegalLocationConstraintException") != 0) {
        return false;
    }
    strcpy(out, response_header(exchange, "x-amz-bucket-region"));
    if (out[0] == '\0') s3_xml_text(buffer_bytes(&exchange->response), "Region", out, S3_HEADER_BYTES);
    return aws_is_region_name(out) && strcmp(out, exchange->client->region) != 0;
}

static enum error explain_s3_error(struct exchange *exchange, long status)
{
    /* Use only the code and the message. The rest of the response may echo the request, including its session token. */
    char code[64], message[1024], region[S3_HEADER_BYTES], remedy[256];
    s3_xml_text(buffer_bytes(&exchange->response), "Code", code, sizeof code);
    s3_xml_text(buffer_bytes(&exchange->response), "Message", message, sizeof message);
    struct s3_error_class rejection = classify_s3_error(exchange->request, status, code, message);
    exchange->client->has_found_server = true;
    if (rejection.error == ERR_NO_FILE) return ERR_NO_FILE;
    if ((status == 400 || status == 401 || status == 403) && correct_clock(exchange)) {
        rejection = (struct s3_error_class){.error = ERR_NETWORK, .remedy = "correct this host's clock"};
    }
    snprintf(remedy, sizeof remedy, "check the credentials from %s", exchange->credentials.source);
    if (find_bucket_region(exchange, status, code, region)) {
        snprintf(remedy, sizeof remedy, "set AWS_REGION=%s, which is the bucket's region", region);
        rejection = (struct s3_error_class){.error = ERR_CONFIG, .remedy = remedy};
    }
    exchange->is_denied = rejection.error == ERR_NO_PERMISSION;
    exchange->failure = rejection.is_worth_waiting ? S3_FAILURE_TRANSIENT : S3_FAILURE_LASTING;

    aws_redact(message, sizeof message, exchange->credentials.secret);
    aws_redact(message, sizeof message, exchange->credentials.session_token);
    return error_format(exchange->text, rejection.error, "%s responded with %ld %s (%.300s); %s", exchange->client->url,
                        status, code, message[0] != '\0' ? message : "no reason given",
                        rejection.remedy != NULL ? rejection.remedy : remedy);
}

/* Returns ERR_NETWORK if another attempt may help. */
static enum error exchange_attempt(struct exchange *exchange)
{
    struct s3_request *request = exchange->request;
    exchange->clock_offset_ms = exchange->client->clock_offset_ms;
    exchange->sent_bytes = exchange->received_bytes = 0;
    buffer_clear(&exchange->response);
    int64_t began_ms = storage_monotonic_ms();
    enum error error = exchange_perform(exchange);
    if (error != ERR_OK) return error;

    long status = libcurl_status(exchange->curl);
    struct bytes response = buffer_bytes(&exchange->response);
    if (status == 416 && request->sink != NULL) return ERR_OK; /* no bytes are left, or the object is empty */
    char late_error[64]; /* an error that occurs after the server has sent status 200 appears only in the body */
    if (status / 100 != 2 || s3_xml_text(response, "Code", late_error, sizeof late_error)) {
        return explain_s3_error(exchange, status);
    }

    uint64_t first, total;
    if ((request->sink != NULL && (!response_range(exchange, &first, &total) || exchange->delivered_bytes < total)) ||
        (request->accept != NULL && !request->accept(request->user, response))) {
        exchange_suspect_endpoint(exchange);
        return error_format(exchange->text, ERR_NETWORK, "%s sent a truncated or malformed response; check the server",
                            exchange->client->url);
    }
    struct s3_client *client = exchange->client;
    int64_t duration_ms = storage_monotonic_ms() - began_ms;
    client->has_found_server = true;
    if (request->is_listing && duration_ms > client->slowest_listing_ms) client->slowest_listing_ms = duration_ms;
    strcpy(request->response_etag, response_header(exchange, "etag"));
    strcpy(request->response_marker, response_header(exchange, MARKER_HEADER));
    return ERR_OK;
}

/* Turns the error of a credential provider into one of target.h. */
static enum error exchange_fail_credentials(struct exchange *exchange, enum error error)
{
    if (error == ERR_NETWORK) exchange_suspect_endpoint(exchange);
    return error == ERR_OVERLOADED ? ERR_NETWORK : error;
}

/* Makes an attempt. If the server denies it, and there are newer credentials, makes another one with those. */
static enum error exchange_attempt_with_credentials(struct exchange *exchange)
{
    for (bool may_replace = true;; may_replace = false) {
        exchange->failure = S3_FAILURE_TRANSIENT;
        exchange->is_denied = exchange->has_timed_out = false;
        enum error error = aws_credentials_get(client_now_ms(exchange->client), &exchange->credentials, exchange->text);
        if (error != ERR_OK) return exchange_fail_credentials(exchange, error);
        error = exchange_attempt(exchange);
        if (!exchange->is_denied || !may_replace) return error;

        bool are_new;
        enum error refresh_error =
            aws_credentials_replace(client_now_ms(exchange->client), &exchange->credentials, &are_new, exchange->text);
        if (refresh_error != ERR_OK) return exchange_fail_credentials(exchange, refresh_error);
        if (!are_new) return error;
    }
}

/* Reports the last failure, unless the client has just reported one. */
static void exchange_report_retry(struct exchange *exchange, int64_t now_ms)
{
    struct s3_client *client = exchange->client;
    if (client->retries.report == NULL) return;

    pthread_mutex_lock(&client->report_lock);
    if (now_ms >= client->next_report_ms) {
        client->next_report_ms = now_ms + REPORT_INTERVAL_MS;
        client->reported_count += !exchange->is_reported;
        exchange->is_reported = true;

        /* Leave out the remedy, which ends the message. The operator needn't act yet. */
        const char *remedy = strrchr(exchange->text, ';');
        char *line = mem_format("%.*s; retrying for up to %" PRId64 " s",
                                remedy != NULL ? (int)(remedy - exchange->text) : INT_MAX, exchange->text,
                                howmany(exchange->retry.give_up_ms - now_ms, 1000));
        client->retries.report(client->retries.user, line);
        mem_free(line);
    }
    pthread_mutex_unlock(&client->report_lock);
}

static void exchange_report_end(struct exchange *exchange)
{
    struct s3_client *client = exchange->client;
    if (!exchange->is_reported) return;

    pthread_mutex_lock(&client->report_lock);
    if (--client->reported_count == 0) client->retries.report(client->retries.user, NULL);
    pthread_mutex_unlock(&client->report_lock);
}

static enum error exchange_attempt_with_retries(struct exchange *exchange)
{
    int64_t report_at_ms = storage_monotonic_ms() + REPORT_DELAY_MS;
    for (;;) {
        uint64_t delivered_before = exchange->delivered_bytes;
        enum error error = exchange_attempt_with_credentials(exchange);
        if (error != ERR_NETWORK) return error;

        uint32_t random;
        os_random(&random, sizeof random);
        int64_t now_ms = storage_monotonic_ms();
        struct s3_retry *retry = &exchange->retry;
        if (exchange->delivered_bytes >= delivered_before + STORAGE_PIECE_BYTES) s3_retry_record_progress(retry);
        if (!s3_retry_record_failure(retry, exchange->failure, exchange->has_timed_out, now_ms, random)) return error;
        if (now_ms >= report_at_ms) exchange_report_retry(exchange, now_ms);
        poll(NULL, 0, (int)retry->pause_ms);
    }
}

static int64_t first_timeout_ms(const struct s3_client *client, const struct s3_request *request)
{
    /* Completing a multipart upload may take minutes. */
    if (strcmp(request->method, "POST") == 0) return S3_TIMEOUT_MS_MAX;
    int64_t expected_ms = request->is_listing ? client->slowest_listing_ms : 0;
    return MIN(MAX(2 * expected_ms, S3_FIRST_TIMEOUT_MS), S3_TIMEOUT_MS_MAX);
}

enum error s3_client_send(struct s3_client *client, struct s3_request *request, char *text)
{
    struct exchange exchange = {.client = client,
                                .request = request,
                                .text = text,
                                .retry = {.duration_ms = MAX(client->retries.duration_ms, request->retry_ms_min),
                                          .timeout_ms = first_timeout_ms(client, request)}};
    enum error error = hash_body(&exchange);
    if (error != ERR_OK) return error;

    exchange.curl = client_take_handle(client);
    error = exchange_attempt_with_retries(&exchange);
    exchange_report_end(&exchange);
    client_return_handle(client, exchange.curl);
    buffer_free(&exchange.response);
    return error;
}
