#include "backup/storage/s3_client.h"

#include <curl/curl.h>
#include <dlfcn.h>
#include <inttypes.h>
#include <nettle/base16.h>
#include <nettle/sha2.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "backup/storage/s3_xml.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/types.h"
#include "base/version.h"

#define ATTEMPTS_MAX 5
#define FIRST_PAUSE_MS 40 /* doubles with each attempt */
#define CONNECT_TIMEOUT_S 5L
#define STALL_TIMEOUT_S 10L /* an attempt ends if it is slower than SLOWEST_BYTES_PER_S for this time */
#define JOIN_TIMEOUT_S 300L /* the same for a POST: a server may need minutes to join the parts of an upload */
#define SLOWEST_BYTES_PER_S 1024L
#define CONTINUE_TIMEOUT_MS 250L /* for servers that don't answer "Expect: 100-continue" */
#define ANSWER_BYTES_MAX (8u << 20)
#define MARK_HEADER "x-amz-meta-coracle-upload"

#define LIBCURL_FUNCTIONS(X)                                                                                           \
    X(global_init)                                                                                                     \
    X(easy_init)                                                                                                       \
    X(easy_reset)                                                                                                      \
    X(easy_setopt)                                                                                                     \
    X(easy_perform) X(easy_getinfo) X(easy_header) X(easy_strerror) X(easy_cleanup) X(slist_append) X(slist_free_all)

static struct {
#define DECLARE(name) __typeof__(curl_##name) *name;
    LIBCURL_FUNCTIONS(DECLARE)
    char problem[256]; /* "" if the library is ready */
} libcurl;

#ifndef CORACLE_LINKS_LIBCURL
static void *find_function(void *library, const char *name)
{
    void *function = dlsym(library, name);
    if (function == NULL) snprintf(libcurl.problem, sizeof libcurl.problem, "it has no %s", name);
    return function;
}
#endif

static void load_libcurl(void)
{
#ifdef CORACLE_LINKS_LIBCURL
#define FIND(name) libcurl.name = curl_##name;
#else
    void *library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);
    if (library == NULL) {
        snprintf(libcurl.problem, sizeof libcurl.problem, "%s", dlerror());
        return;
    }
#define FIND(name) libcurl.name = find_function(library, "curl_" #name);
#endif
    LIBCURL_FUNCTIONS(FIND)
    if (libcurl.problem[0] == '\0' && libcurl.global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) {
        snprintf(libcurl.problem, sizeof libcurl.problem, "it doesn't start");
    }
}

struct s3_client {
    pthread_mutex_t lock; /* for the pool */
    CURL **idle;          /* each handle keeps its connection */
    size_t idle_count, idle_capacity;
    char url[512], region[64];
    const char *key_id, *secret, *token, *ca_bundle; /* in the environment; the last two may be NULL */
};

/* Returns the first of the variables that isn't empty, or NULL. */
static const char *setting(const char *name, const char *other_name)
{
    const char *value = getenv(name);
    if (value != NULL && value[0] != '\0') return value;
    return other_name == NULL ? NULL : setting(other_name, NULL);
}

static enum error find_url(struct s3_client *client, const char *bucket, char *text)
{
    const char *region = setting("AWS_REGION", "AWS_DEFAULT_REGION");
    if (region == NULL) region = "us-east-1";
    if (strlen(region) >= sizeof client->region || strpbrk(region, ":/@?# \r\n") != NULL) {
        return storage_fail(text, ERR_CONFIG, "AWS_REGION must be the name of a region, such as eu-west-1");
    }
    strcpy(client->region, region);
    const char *endpoint = setting("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL");
    if (endpoint == NULL) {
        const char *domain = strncmp(region, "cn-", 3) == 0 ? "amazonaws.com.cn" : "amazonaws.com";
        if (strchr(bucket, '.') == NULL) {
            snprintf(client->url, sizeof client->url, "https://%s.s3.%s.%s", bucket, region, domain);
        } else { /* Amazon's certificate doesn't cover such a host name */
            snprintf(client->url, sizeof client->url, "https://s3.%s.%s/%s", region, domain, bucket);
        }
        return ERR_OK;
    }
    int size = (int)strnlen(endpoint, 256);
    if ((strncmp(endpoint, "http://", 7) != 0 && strncmp(endpoint, "https://", 8) != 0) || size == 256 ||
        strpbrk(endpoint, "@?# \r\n") != NULL) {
        return storage_fail(text, ERR_CONFIG, "AWS_ENDPOINT_URL must have the form https://HOST[:PORT]");
    }
    snprintf(client->url, sizeof client->url, "%.*s/%s", size - (endpoint[size - 1] == '/'), endpoint, bucket);
    return ERR_OK;
}

enum error s3_client_open(const char *bucket, struct s3_client **out, char *text)
{
    struct s3_client client = {.key_id = setting("AWS_ACCESS_KEY_ID", NULL),
                               .secret = setting("AWS_SECRET_ACCESS_KEY", NULL),
                               .token = setting("AWS_SESSION_TOKEN", NULL),
                               .ca_bundle = setting("AWS_CA_BUNDLE", NULL)};
    if (client.key_id == NULL || client.secret == NULL) {
        return storage_fail(text, ERR_CONFIG,
                            "there are no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and "
                            "AWS_ENDPOINT_URL if the server isn't Amazon's");
    }
    enum error error = find_url(&client, bucket, text);
    if (error != ERR_OK) return error;
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, load_libcurl);
    if (libcurl.problem[0] != '\0') {
        return storage_fail(text, ERR_CONFIG, "S3 needs libcurl 7.87 or later (%s); install the package libcurl4",
                            libcurl.problem);
    }
    *out = memcpy(mem_alloc(sizeof client), &client, sizeof client);
    pthread_mutex_init(&(*out)->lock, NULL);
    return ERR_OK;
}

void s3_client_close(struct s3_client *client)
{
    for (size_t i = 0; i < client->idle_count; i++) libcurl.easy_cleanup(client->idle[i]);
    pthread_mutex_destroy(&client->lock);
    mem_free(client->idle);
    mem_free(client);
}

/* A request, over all its attempts. */
struct exchange {
    struct s3_client *client;
    CURL *curl;
    struct s3_request *request;
    char *text;
    char body_hash[2 * SHA256_DIGEST_SIZE + 1];
    uint64_t delivered_bytes; /* to the sink */

    /* These fields describe the current attempt. */
    uint64_t sent_bytes, received_bytes;
    struct buffer answer;   /* unless it goes to the sink */
    enum error local_error; /* of the source or the sink */
    char curl_text[CURL_ERROR_SIZE];
};

static enum error hash_body(struct exchange *exchange)
{
    struct s3_request *request = exchange->request;
    struct sha256_ctx hash;
    uint8_t piece[STORAGE_PIECE_BYTES];
    sha256_init(&hash);
    for (uint64_t done = 0; done < request->size_bytes; done += sizeof piece) {
        size_t size = MIN(sizeof piece, request->size_bytes - done);
        enum error error = request->source->read(request->source, request->offset + done, piece, size, exchange->text);
        if (error != ERR_OK) return error;
        sha256_update(&hash, size, piece);
    }
    sha256_digest(&hash, SHA256_DIGEST_SIZE, piece);
    base16_encode_update(exchange->body_hash, SHA256_DIGEST_SIZE, piece);
    return ERR_OK;
}

static long answer_status(const struct exchange *exchange)
{
    long status = 0;
    libcurl.easy_getinfo(exchange->curl, CURLINFO_RESPONSE_CODE, &status);
    return status;
}

/* The value lives until the next call. Returns "" if the header is missing or too long. */
static const char *answer_header(const struct exchange *exchange, const char *name)
{
    struct curl_header *header;
    bool found = libcurl.easy_header(exchange->curl, name, 0, CURLH_HEADER, -1, &header) == CURLHE_OK;
    return found && strlen(header->value) < S3_HEADER_BYTES ? header->value : "";
}

/* Finds where the answer's body begins in the object, and the object's size. Without a range, that size is 0. */
static bool answer_range(const struct exchange *exchange, uint64_t *first, uint64_t *total)
{
    *first = *total = 0;
    return answer_status(exchange) == 200 || sscanf(answer_header(exchange, "content-range"),
                                                    "bytes %19" SCNu64 "-%*19[0-9]/%19" SCNu64, first, total) == 2;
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

/* libcurl sends a request again if the server has closed the kept connection. */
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
    if (sink == NULL || answer_status(exchange) / 100 != 2) {
        if (exchange->answer.size + size > ANSWER_BYTES_MAX) return 0;
        buffer_append(&exchange->answer, data, size);
        return size;
    }
    uint64_t first, total;
    if (!answer_range(exchange, &first, &total) || first > exchange->delivered_bytes) return 0;
    size_t known = MIN(size, exchange->delivered_bytes - first - exchange->received_bytes);
    exchange->received_bytes += size;
    exchange->delivered_bytes += size - known;
    exchange->local_error = sink->write(sink, bytes_of(data + known, size - known), exchange->text);
    return exchange->local_error == ERR_OK ? size : 0;
}

static void add_header(struct curl_slist **headers, const char *name, const char *value)
{
    if (value == NULL) return;
    struct buffer line = {0};
    buffer_append_format(&line, "%s: %s%c", name, value, '\0');
    *headers = libcurl.slist_append(*headers, (const char *)line.data);
    CHECK(*headers != NULL);
    buffer_free(&line);
}

static CURLcode perform(struct exchange *exchange)
{
    const struct s3_client *client = exchange->client;
    const struct s3_request *request = exchange->request;
    bool is_post = strcmp(request->method, "POST") == 0;
    char signing[128], range[32];
    snprintf(signing, sizeof signing, "aws:amz:%s:s3", client->region);
    snprintf(range, sizeof range, "%" PRIu64 "-", exchange->delivered_bytes);
    struct buffer url = {0};
    buffer_append_format(&url, "%s/%s", client->url, request->key);
    if (request->query != NULL) buffer_append_format(&url, "?%s", request->query);
    buffer_append_byte(&url, '\0');
    struct curl_slist *headers = NULL;
    add_header(&headers, "x-amz-content-sha256", exchange->body_hash); /* libcurl 7 doesn't add it by itself */
    add_header(&headers, "x-amz-security-token", client->token);
    add_header(&headers, MARK_HEADER, request->mark);
    add_header(&headers, "If-None-Match", request->only_if_new ? "*" : NULL);

#define SET(option, value) libcurl.easy_setopt(exchange->curl, CURLOPT_##option, value)
    libcurl.easy_reset(exchange->curl);
    SET(URL, url.data);
    SET(CUSTOMREQUEST, request->method);
    SET(NOBODY, (long)(strcmp(request->method, "HEAD") == 0));
    if (is_post || strcmp(request->method, "PUT") == 0) SET(UPLOAD, 1L);
    SET(INFILESIZE_LARGE, (curl_off_t)request->size_bytes);
    /* The answer to a range has the object's size, which shows if the answer's own length is wrong. */
    if (request->sink != NULL) SET(RANGE, range);
    SET(HTTPHEADER, headers);
    SET(HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    SET(USERAGENT, version_user_agent());
    SET(AWS_SIGV4, signing);
    SET(USERNAME, client->key_id);
    SET(PASSWORD, client->secret);
    if (client->ca_bundle != NULL) SET(CAINFO, client->ca_bundle);
    SET(NOSIGNAL, 1L);
    SET(CONNECTTIMEOUT, CONNECT_TIMEOUT_S);
    SET(LOW_SPEED_LIMIT, SLOWEST_BYTES_PER_S);
    SET(LOW_SPEED_TIME, is_post ? JOIN_TIMEOUT_S : STALL_TIMEOUT_S);
    SET(EXPECT_100_TIMEOUT_MS, CONTINUE_TIMEOUT_MS);
    SET(ERRORBUFFER, exchange->curl_text);
    SET(READFUNCTION, exchange_on_send);
    SET(READDATA, exchange);
    SET(SEEKFUNCTION, exchange_on_seek);
    SET(SEEKDATA, exchange);
    SET(WRITEFUNCTION, exchange_on_receive);
    SET(WRITEDATA, exchange);
    CURLcode code = libcurl.easy_perform(exchange->curl);
    SET(ERRORBUFFER, NULL);
    libcurl.slist_free_all(headers);
    buffer_free(&url);
    return code;
}

/* The first row that fits a refusal counts: by a part of its code, or by its status. */
static const struct refusal {
    const char *code;
    long status;
    enum error error;
    const char *remedy;
} refusals[] = {
    {"NoSuchBucket", 0, ERR_CONFIG, "create the bucket, or check its name"},
    {"NoSuchKey", 0, ERR_NO_FILE, ""},
    {"NoSuchUpload", 0, ERR_IO, "the server has dropped the upload; try again"},
    {"Quota", 507, ERR_NO_SPACE, "make room in the bucket, or keep less with --keep"},
    {"StorageFull", 0, ERR_NO_SPACE, "make room in the bucket, or keep less with --keep"},
    {"RequestTimeTooSkewed", 0, ERR_CONFIG, "set this machine's clock"},
    {"SignatureDoesNotMatch", 0, ERR_NO_PERMISSION, "check AWS_SECRET_ACCESS_KEY"},
    {"InvalidAccessKeyId", 0, ERR_NO_PERMISSION, "check AWS_ACCESS_KEY_ID"},
    {"UserNotFound", 0, ERR_NO_PERMISSION, "check AWS_ACCESS_KEY_ID"},
    {"Token", 0, ERR_NO_PERMISSION, "renew AWS_SESSION_TOKEN"},
    {"AuthorizationHeaderMalformed", 301, ERR_CONFIG, "set AWS_REGION to the bucket's region"},
    {"RequestTimeout", 408, ERR_NETWORK, "check the network"},
    {"IncompleteBody", 0, ERR_NETWORK, "check the network"},
    {"SHA256Mismatch", 0, ERR_NETWORK, "check the network"},
    {"SlowDown", 429, ERR_NETWORK, "try again later"},
    {"ConditionalRequestConflict", 409, ERR_NETWORK, "try again later"},
    {"PreconditionFailed", 412, ERR_EXISTS, ""},
    {"NotImplemented", 501, ERR_CONFIG, "use a server that has conditional writes (If-None-Match)"},
    {"AccessDenied", 403, ERR_NO_PERMISSION, "allow s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject"},
};

static enum error explain_refusal(struct exchange *exchange, long status)
{
    /* The rest of the answer may repeat the request, with its token. */
    char code[64], message[256];
    s3_xml_text(buffer_bytes(&exchange->answer), "Code", code, sizeof code);
    s3_xml_text(buffer_bytes(&exchange->answer), "Message", message, sizeof message);
    struct refusal found = {.error = ERR_CONFIG, .remedy = "check AWS_ENDPOINT_URL and AWS_REGION"};
    if (status >= 500 || status == 200) found = (struct refusal){.error = ERR_NETWORK, .remedy = "check the server"};
    if (status == 404 && strcmp(exchange->request->method, "HEAD") == 0) return ERR_NO_FILE;
    for (size_t i = ARRAY_COUNT(refusals); i-- > 0;) {
        if (strstr(code, refusals[i].code) != NULL || status == refusals[i].status) found = refusals[i];
    }
    return storage_fail(exchange->text, found.error, "%s answers %ld %s (%s); %s", exchange->client->url, status, code,
                        message[0] != '\0' ? message : "no reason given", found.remedy);
}

/* Returns ERR_NETWORK if another attempt may help. */
static enum error attempt(struct exchange *exchange)
{
    struct s3_request *request = exchange->request;
    const char *url = exchange->client->url;
    exchange->sent_bytes = exchange->received_bytes = 0;
    buffer_clear(&exchange->answer);
    CURLcode code = perform(exchange);
    if (exchange->local_error != ERR_OK) return exchange->local_error;
    const char *cause = exchange->curl_text[0] != '\0' ? exchange->curl_text : libcurl.easy_strerror(code);
    if (code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE) {
        return storage_fail(exchange->text, ERR_CONFIG, "%s: %s; name the server's authority in AWS_CA_BUNDLE", url,
                            cause);
    }
    if (code != CURLE_OK) {
        return storage_fail(exchange->text, ERR_NETWORK, "%s: %s; check the server and the network", url, cause);
    }
    long status = answer_status(exchange);
    struct bytes answer = buffer_bytes(&exchange->answer);
    if (status == 416 && request->sink != NULL) return ERR_OK; /* no byte is left, or the object is empty */
    char late_error[64]; /* a server that has begun to answer can't change its status */
    if (status / 100 != 2 || s3_xml_text(answer, "Code", late_error, sizeof late_error)) {
        return explain_refusal(exchange, status);
    }
    uint64_t first, total;
    if ((request->sink != NULL && (!answer_range(exchange, &first, &total) || exchange->delivered_bytes < total)) ||
        (request->accept != NULL && !request->accept(request->user, answer))) {
        return storage_fail(exchange->text, ERR_NETWORK,
                            "%s gives an answer that is cut or malformed; check the server", url);
    }
    strcpy(request->answer_etag, answer_header(exchange, "etag"));
    strcpy(request->answer_mark, answer_header(exchange, MARK_HEADER));
    return ERR_OK;
}

enum error s3_client_send(struct s3_client *client, struct s3_request *request, char *text)
{
    struct exchange exchange = {.client = client, .request = request, .text = text};
    enum error error = hash_body(&exchange);
    if (error != ERR_OK) return error;
    pthread_mutex_lock(&client->lock);
    exchange.curl = client->idle_count > 0 ? client->idle[--client->idle_count] : libcurl.easy_init();
    pthread_mutex_unlock(&client->lock);
    CHECK(exchange.curl != NULL);
    for (unsigned failures = 0;; failures++) {
        uint64_t delivered_before = exchange.delivered_bytes;
        error = attempt(&exchange);
        if (exchange.delivered_bytes >= delivered_before + STORAGE_PIECE_BYTES) failures = 0;
        if (error != ERR_NETWORK || failures + 1 == ATTEMPTS_MAX) break;
        usleep(1000u * FIRST_PAUSE_MS << failures);
    }
    pthread_mutex_lock(&client->lock);
    MEM_GROW(client->idle, client->idle_count, client->idle_capacity);
    client->idle[client->idle_count++] = exchange.curl;
    pthread_mutex_unlock(&client->lock);
    buffer_free(&exchange.answer);
    return error;
}
