#include "cli/discovery/url_probe.h"

#include <errno.h>
#include <strings.h>

#include "backup/storage/libcurl.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/release.h"

#define TCP_SCHEME "tcp://"

struct url_probe {
    /* The thread reads these, and writes `failure`. */
    char *url;
    bool only_connects;
    long timeout_ms;
    char failure[ERROR_TEXT_BYTES]; /* "" for a success */

    url_probe_done *done; /* NULL if it was abandoned */
    void *user;
};

static bool has_scheme(const char *url, const char *scheme)
{
    return strncasecmp(url, scheme, strlen(scheme)) == 0;
}

bool url_probe_validate(const char *url, struct buffer *problem)
{
    char text[ERROR_TEXT_BYTES], *port = NULL;
    bool is_tcp = has_scheme(url, TCP_SCHEME);
    if (!is_tcp && !has_scheme(url, "http://") && !has_scheme(url, "https://"))
        return buffer_fail(problem, "the URL must begin with http://, https:// or " TCP_SCHEME);
    if (libcurl_load(text) != ERR_OK) return buffer_fail(problem, "%s", text);

    /* libcurl would take the path of http:///health for a host. */
    CURLU *parsed = libcurl.url();
    CHECK(parsed != NULL);
    CURLUcode code = strstr(url, "://")[3] == '/'
                         ? CURLUE_NO_HOST
                         : libcurl.url_set(parsed, CURLUPART_URL, url, CURLU_NON_SUPPORT_SCHEME);
    if (code == CURLUE_OK && is_tcp) code = libcurl.url_get(parsed, CURLUPART_PORT, &port, 0);
    libcurl.free(port);
    libcurl.url_cleanup(parsed);
    return code == CURLUE_OK || buffer_fail(problem, "invalid URL: %s", libcurl.url_strerror(code));
}

static size_t discard_body(char *data, size_t size, size_t count, void *user)
{
    (void)data, (void)user;
    return size * count;
}

static void url_probe_describe(struct url_probe *probe, CURL *curl, CURLcode code)
{
    long status = libcurl_status(curl), reason = 0;
    libcurl.easy_getinfo(curl, CURLINFO_OS_ERRNO, &reason);
    if (code == CURLE_PEER_FAILED_VERIFICATION) {
        text_format(probe->failure, sizeof probe->failure,
                    "the system's CAs don't verify the certificate for this host. For a CA of your own, use "
                    "--check-command with curl");
    } else if (code != CURLE_OK) {
        bool has_reason = code == CURLE_COULDNT_CONNECT && reason != 0;
        text_format(probe->failure, sizeof probe->failure, "%s",
                    has_reason ? strerror((int)reason) : libcurl.easy_strerror(code));
    } else if (!probe->only_connects && status / 100 != 2) {
        text_format(probe->failure, sizeof probe->failure, "the response has status %ld", status);
    }
}

static void url_probe_run(void *user)
{
    struct url_probe *probe = user;
    CURL *curl = libcurl.easy_init();
    CHECK(curl != NULL);
    LIBCURL_SET(curl, URL, probe->url);
    LIBCURL_SET(curl, CONNECT_ONLY, (long)probe->only_connects);
    LIBCURL_SET(curl, NOPROXY, "*");
    LIBCURL_SET(curl, NOSIGNAL, 1L);
    LIBCURL_SET(curl, USERAGENT, version_user_agent());
    LIBCURL_SET(curl, TIMEOUT_MS, probe->timeout_ms);
    LIBCURL_SET(curl, WRITEFUNCTION, discard_body);
    url_probe_describe(probe, curl, libcurl.easy_perform(curl));
    libcurl.easy_cleanup(curl);
}

static void url_probe_free(struct url_probe *probe)
{
    mem_free(probe->url);
    mem_free(probe);
}

static void url_probe_finish(void *user)
{
    struct url_probe *probe = user;
    if (probe->done != NULL) probe->done(probe->user, probe->failure[0] != '\0' ? probe->failure : NULL);
    url_probe_free(probe);
}

struct url_probe *url_probe_start(struct os_loop *loop, const char *url, time_ns timeout, url_probe_done *done,
                                  void *user)
{
    bool is_tcp = has_scheme(url, TCP_SCHEME);
    struct url_probe *probe = mem_alloc(sizeof *probe);
    *probe =
        (struct url_probe){.url = is_tcp ? mem_format("http://%s", url + strlen(TCP_SCHEME)) : mem_copy_string(url),
                           .only_connects = is_tcp,
                           /* libcurl rounds, and mustn't give up before its caller's timeout. */
                           .timeout_ms = (long)(timeout / TIME_NS_PER_MS) + 2,
                           .done = done,
                           .user = user};
    if (os_loop_run_job(loop, url_probe_run, url_probe_finish, probe)) return probe;
    url_probe_free(probe);
    return NULL;
}

void url_probe_abandon(struct url_probe *probe)
{
    probe->done = NULL;
}
