/*
 * libcurl.h - loads libcurl, and sets the options that requests to S3 and to credential endpoints share.
 *
 * The library is loaded with dlopen on first use, so that a node doesn't map it and its many dependencies. The static
 * binary links a minimal libcurl.
 */
#ifndef CORACLE_BACKUP_STORAGE_LIBCURL_H
#define CORACLE_BACKUP_STORAGE_LIBCURL_H

#include <curl/curl.h>

#include "base/error.h"

/* clang-format off */
#define LIBCURL_FUNCTIONS(X)                                                                                           \
    X(global_init) X(getdate) X(slist_append) X(slist_free_all) X(easy_init) X(easy_reset) X(easy_setopt)              \
    X(easy_perform) X(easy_getinfo) X(easy_header) X(easy_strerror) X(easy_cleanup) X(url) X(url_set) X(url_get)       \
    X(url_strerror) X(url_cleanup) X(free)
/* clang-format on */

#define LIBCURL_DECLARE(name) __typeof__(curl_##name) *name;
struct libcurl {
    LIBCURL_FUNCTIONS(LIBCURL_DECLARE)
};
/* Valid once libcurl_load has succeeded. */
extern struct libcurl libcurl;

#define LIBCURL_SET(curl, option, value) libcurl.easy_setopt(curl, CURLOPT_##option, value)

/* Thread-safe. ERR_CONFIG if the library is missing or too old. */
enum error libcurl_load(char *text);

/* Does nothing if `value` is NULL. */
void libcurl_add_header(struct curl_slist **headers, const char *name, const char *value);

struct libcurl_transfer {
    const char *server;      /* the name used in the error message */
    const char *ca_bundle;   /* replaces the system's CAs, unless it is "" */
    long connect_timeout_ms; /* 0 for the default of a few seconds */

    /* Details of a failure, which libcurl_perform sets. */
    bool has_timed_out;
    bool found_no_server; /* there was no connection, or the peer doesn't speak HTTP */
};

/* Sends the request that `curl` is configured for, without following redirects. Succeeds if a response arrives,
   whatever its status. Otherwise returns ERR_NETWORK, or ERR_CONFIG for an untrusted certificate. */
enum error libcurl_perform(CURL *curl, struct libcurl_transfer *transfer, char *text);

/* The status of the current response, or 0. */
long libcurl_status(CURL *curl);

#endif
