#include "backup/storage/libcurl.h"

#include <dlfcn.h>
#include <pthread.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/release.h"

#define CONNECT_TIMEOUT_MS 5000L
/* TCP keep-alive finds a dead connection long before a timeout of minutes would. */
#define KEEP_ALIVE_INTERVAL_S 5L

struct libcurl libcurl;
static char load_problem[256]; /* "" if the library is ready */

#ifndef CORACLE_LINKS_LIBCURL
static void *find_function(void *library, const char *name)
{
    void *function = dlsym(library, name);
    if (function == NULL) snprintf(load_problem, sizeof load_problem, "it lacks %s", name);
    return function;
}
#endif

static void load_library(void)
{
#ifdef CORACLE_LINKS_LIBCURL
#define FIND(name) libcurl.name = curl_##name;
#else
    void *library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);
    if (library == NULL) {
        snprintf(load_problem, sizeof load_problem, "%s", dlerror());
        return;
    }
#define FIND(name) libcurl.name = find_function(library, "curl_" #name);
#endif
    LIBCURL_FUNCTIONS(FIND)
    if (load_problem[0] == '\0' && libcurl.global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) {
        snprintf(load_problem, sizeof load_problem, "it can't be initialized");
    }
}

enum error libcurl_load(char *text)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, load_library);
    if (load_problem[0] == '\0') return ERR_OK;
    return error_format(text, ERR_CONFIG, "libcurl 7.87 or later can't be loaded (%s); install the package libcurl4",
                        load_problem);
}

void libcurl_add_header(struct curl_slist **headers, const char *name, const char *value)
{
    if (value == NULL) return;
    char *line = mem_format("%s: %s", name, value);
    *headers = libcurl.slist_append(*headers, line);
    CHECK(*headers != NULL);
    mem_free(line);
}

enum error libcurl_perform(CURL *curl, struct libcurl_transfer *transfer, char *text)
{
    const char *server = transfer->server;
    char details[CURL_ERROR_SIZE] = "";
    LIBCURL_SET(curl, HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    LIBCURL_SET(curl, USERAGENT, version_user_agent());
    if (transfer->ca_bundle[0] != '\0') {
        LIBCURL_SET(curl, CAINFO, transfer->ca_bundle);
        LIBCURL_SET(curl, CAPATH, NULL); /* Debian's libcurl would also trust the system's directory of CAs */
    }
    LIBCURL_SET(curl, NOSIGNAL, 1L);
    LIBCURL_SET(curl, CONNECTTIMEOUT_MS,
                transfer->connect_timeout_ms > 0 ? transfer->connect_timeout_ms : CONNECT_TIMEOUT_MS);
    LIBCURL_SET(curl, TCP_KEEPALIVE, 1L);
    LIBCURL_SET(curl, TCP_KEEPIDLE, KEEP_ALIVE_INTERVAL_S);
    LIBCURL_SET(curl, TCP_KEEPINTVL, KEEP_ALIVE_INTERVAL_S);
    LIBCURL_SET(curl, ERRORBUFFER, details);
    CURLcode code = libcurl.easy_perform(curl);
    LIBCURL_SET(curl, ERRORBUFFER, NULL);
    if (code == CURLE_OK) return ERR_OK;

    long sent_bytes = 0;
    libcurl.easy_getinfo(curl, CURLINFO_REQUEST_SIZE, &sent_bytes);
    transfer->has_timed_out = code == CURLE_OPERATION_TIMEDOUT;
    transfer->found_no_server =
        sent_bytes == 0 || code == CURLE_UNSUPPORTED_PROTOCOL || code == CURLE_WEIRD_SERVER_REPLY;

    const char *cause = details[0] != '\0' ? details : libcurl.easy_strerror(code);
    if (code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE) {
        return error_format(text, ERR_CONFIG, "%s: %s; set AWS_CA_BUNDLE to the server's CA certificate", server,
                            cause);
    }
    if (code == CURLE_URL_MALFORMAT) return error_format(text, ERR_CONFIG, "%s: %s; check the URL", server, cause);
    return error_format(text, ERR_NETWORK, "%s: %s; check the server and the network", server, cause);
}

long libcurl_status(CURL *curl)
{
    long status = 0;
    libcurl.easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
    return status;
}
