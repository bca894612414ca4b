#include "os/net/tls_reloader.h"

#include <pthread.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/types.h"
#include "os/net/tls_context.h"

#define SECONDS_PER_DAY 86400
#define FILES_COUNT 6u

/* File metadata for detecting changes to the certificate files. */
struct files_state {
    struct {
        uint64_t device, inode, size;
        struct timespec modified, changed;
    } files[FILES_COUNT];
};

struct tls_reloader {
    const struct os_tls_settings *settings;
    struct logger *logger;

    pthread_mutex_t lock;
    SSL_CTX *accepting, *dialing; /* protected by `lock` */

    struct os_tls_report report;
    int64_t warned_days; /* the days left until the certificate expires, as of the last expiry warning */

    /* tls_reloader_read writes only these: */
    struct files_state seen;
    /* False if a certificate file had been modified within two seconds of the last read. File timestamps are too coarse
       to show a second change that soon, so the next check rereads the files even if they look unchanged. */
    bool is_settled;
    bool has_changed, is_good, is_reported;
    struct tls_context loaded;
    char problem[ERROR_TEXT_BYTES];
};

static struct files_state stat_tls_files(const struct os_tls_settings *settings, bool *is_settled)
{
    const char *paths[FILES_COUNT] = {
        settings->certificate_file,        settings->key_file,       settings->ca_file, settings->crl_file,
        settings->client_certificate_file, settings->client_key_file};
    struct files_state state;
    struct timespec now;
    memset(&state, 0, sizeof state); /* zero the padding too, because these structs are compared with memcmp */
    clock_gettime(CLOCK_REALTIME, &now);
    *is_settled = true;
    for (size_t i = 0; i < FILES_COUNT; i++) {
        struct stat status;
        /* Check only regular files. A pipe can be read only once, so it must never trigger a reload. */
        if (paths[i] == NULL || stat(paths[i], &status) != 0 || !S_ISREG(status.st_mode)) continue;
        state.files[i].device = status.st_dev;
        state.files[i].inode = status.st_ino;
        state.files[i].size = (uint64_t)status.st_size;
        state.files[i].modified = status.st_mtim;
        state.files[i].changed = status.st_ctim;
        /* File timestamps are coarse. If a file changed within the last two seconds, another change might leave its
           timestamps the same. Clearing *is_settled makes the next check read the files again anyway. */
        int64_t age_s = (int64_t)now.tv_sec - status.st_ctim.tv_sec; /* negative after the clock was set back */
        if (age_s > -2 && age_s < 2) *is_settled = false;
    }
    return state;
}

void tls_reloader_read(struct tls_reloader *reloader)
{
    bool is_settled;
    struct files_state state = stat_tls_files(reloader->settings, &is_settled);
    reloader->has_changed = memcmp(&state, &reloader->seen, sizeof state) != 0;
    if (!reloader->has_changed && reloader->is_settled) return;
    reloader->seen = state;
    reloader->is_settled = is_settled;
    if (reloader->has_changed) reloader->is_reported = false;
    reloader->is_good = tls_context_load(reloader->settings, &reloader->loaded, reloader->problem);
}

static void warn_of_expiry(struct tls_reloader *reloader)
{
    int64_t ends_at = reloader->report.ends_at;
    if (ends_at == 0) return;
    int64_t seconds = ends_at - (int64_t)time(NULL);
    int64_t days = seconds < 0 ? -1 : seconds / SECONDS_PER_DAY;
    if (days >= OS_TLS_WARNING_DAYS) reloader->warned_days = INT64_MAX;
    if (days >= OS_TLS_WARNING_DAYS || days >= reloader->warned_days) return;
    reloader->warned_days = days;
    if (days < 0) {
        logger_error(reloader->logger, "certificate has expired",
                     "file=%s remedy=\"replace it and its key; no restart is needed\"",
                     reloader->settings->certificate_file);
    } else {
        logger_warn(reloader->logger, "certificate expires soon",
                    "file=%s days_left=%lld remedy=\"replace it and its key; no restart is needed\"",
                    reloader->settings->certificate_file, (long long)days);
    }
}

static void install_tls_context(struct tls_reloader *reloader, bool should_log)
{
    pthread_mutex_lock(&reloader->lock);
    SSL_CTX *before[] = {reloader->accepting, reloader->dialing};
    reloader->accepting = reloader->loaded.accepting;
    reloader->dialing = reloader->loaded.dialing;
    pthread_mutex_unlock(&reloader->lock);
    for (size_t i = 0; i < ARRAY_COUNT(before); i++) SSL_CTX_free(before[i]);
    reloader->loaded.accepting = reloader->loaded.dialing = NULL;
    if (reloader->loaded.ends_at != reloader->report.ends_at) reloader->warned_days = INT64_MAX;
    reloader->report.ends_at = reloader->loaded.ends_at;
    reloader->report.has_rejected = false;
    if (should_log && reloader->loaded.warning[0] != '\0')
        logger_warn(reloader->logger, "private key file is world-readable", "%s", reloader->loaded.warning);
}

void tls_reloader_apply(struct tls_reloader *reloader)
{
    if (reloader->is_good) {
        bool should_log = reloader->has_changed || reloader->report.has_rejected;
        install_tls_context(reloader, should_log);
        if (should_log) {
            const char *file = reloader->settings->certificate_file;
            logger_info(reloader->logger, "certificates were reloaded", "file=%s",
                        file != NULL ? file : reloader->settings->ca_file);
        }
    } else if (reloader->problem[0] != '\0' && reloader->is_settled && !reloader->is_reported) {
        /* Report the error only once the files have stopped changing. A certificate and its private key are replaced
           one after the other, so they briefly don't match. */
        reloader->is_reported = true;
        reloader->report.rejected_reloads++;
        reloader->report.has_rejected = true;
        logger_error(reloader->logger, "changed certificates were rejected, the old ones stay in use", "what=\"%s\"",
                     reloader->problem);
    }
    reloader->is_good = false;
    reloader->problem[0] = '\0';
    warn_of_expiry(reloader);
}

struct tls_reloader *tls_reloader_new(const struct os_tls_settings *settings, struct logger *logger,
                                      char text[static ERROR_TEXT_BYTES])
{
    struct tls_reloader *reloader = mem_alloc_zero(sizeof *reloader);
    reloader->settings = settings;
    reloader->logger = logger;
    reloader->warned_days = INT64_MAX;
    CHECK(pthread_mutex_init(&reloader->lock, NULL) == 0);

    reloader->seen = stat_tls_files(settings, &reloader->is_settled);
    if (!tls_context_load(settings, &reloader->loaded, text)) {
        tls_reloader_free(reloader);
        return NULL;
    }
    install_tls_context(reloader, true);
    warn_of_expiry(reloader);
    return reloader;
}

void tls_reloader_free(struct tls_reloader *reloader)
{
    if (reloader == NULL) return;
    SSL_CTX_free(reloader->accepting);
    SSL_CTX_free(reloader->dialing);
    pthread_mutex_destroy(&reloader->lock);
    mem_free(reloader);
}

SSL *tls_reloader_new_ssl(struct tls_reloader *reloader, bool dials)
{
    pthread_mutex_lock(&reloader->lock);
    SSL *ssl = SSL_new(dials ? reloader->dialing : reloader->accepting);
    pthread_mutex_unlock(&reloader->lock);
    return ssl;
}

struct os_tls_report tls_reloader_report(const struct tls_reloader *reloader)
{
    return reloader->report;
}
