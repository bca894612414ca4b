#include "backup/storage/aws_credentials.h"

#include <pthread.h>
#include <sys/param.h>

#include "backup/storage/storage.h"

#define REFRESH_AHEAD_MS (15 * 60 * 1000)
#define CHECK_INTERVAL_MS 1000 /* also the shortest pause between refreshes */
#define RETRY_PAUSE_MS_MAX 60000

/* Times named `_at_ms` are on the monotonic clock. */
static struct {
    pthread_mutex_t lock; /* guards the next three fields, and is never held for long */
    struct aws_credentials current;
    bool has_credentials;
    int64_t check_at_ms;

    pthread_mutex_t refresh_lock; /* guards the remaining fields; also required to write the ones above */
    uint64_t files_hash;          /* at the last attempt */
    int64_t refresh_ms;           /* Unix time at which a refresh is due */
    int64_t retry_at_ms, next_replacement_at_ms;
    enum error error; /* of the last attempt */
    char text[ERROR_TEXT_BYTES];
} cache = {.lock = PTHREAD_MUTEX_INITIALIZER, .refresh_lock = PTHREAD_MUTEX_INITIALIZER};

static bool cache_is_valid(int64_t now_ms)
{
    return cache.has_credentials && now_ms < cache.current.expires_ms;
}

static void cache_fetch(const struct aws_config *config, int64_t now_ms)
{
    struct aws_provider provider;
    struct aws_credentials fresh;
    cache.error = aws_provider_choose(config, &provider, cache.text);
    if (cache.error == ERR_OK) cache.error = aws_provider_fetch(&provider, config, &fresh, cache.text);
    if (cache.error != ERR_OK) return;

    /* Keep even credentials that appear expired: the local clock may be wrong, and the server decides. */
    int64_t half_life_ms = fresh.expires_ms / 2 - now_ms / 2;
    cache.refresh_ms = fresh.expires_ms - (half_life_ms > 0 ? MIN(half_life_ms, REFRESH_AHEAD_MS) : REFRESH_AHEAD_MS);
    pthread_mutex_lock(&cache.lock);
    cache.current = fresh;
    cache.has_credentials = true;
    pthread_mutex_unlock(&cache.lock);
}

/* Rereads the profile, and fetches credentials if a refresh is forced or due, or if the files have changed. The caller
   holds `refresh_lock`. */
static void cache_refresh(int64_t now_ms, bool is_forced)
{
    struct aws_config config;
    char text[ERROR_TEXT_BYTES];
    enum error load_error = aws_config_load(&config, text);
    bool is_due = cache.error != ERR_OK ? !cache_is_valid(now_ms) || storage_monotonic_ms() >= cache.retry_at_ms
                                        : !cache.has_credentials || now_ms >= cache.refresh_ms;
    if (load_error != ERR_OK) {
        cache.error = storage_fail(cache.text, load_error, "%s", text);
    } else if (is_forced || is_due || config.files_hash != cache.files_hash) {
        cache.files_hash = config.files_hash;
        cache_fetch(&config, now_ms);
        /* Each attempt on a hanging provider delays a request, so retry rarely while the credentials are far from
           expiry. */
        int64_t left_ms = cache_is_valid(now_ms) ? cache.current.expires_ms / 8 - now_ms / 8 : 0;
        cache.retry_at_ms = storage_monotonic_ms() + MIN(left_ms, RETRY_PAUSE_MS_MAX);
    }
    aws_config_free(&config);

    pthread_mutex_lock(&cache.lock);
    cache.check_at_ms = storage_monotonic_ms() + CHECK_INTERVAL_MS;
    pthread_mutex_unlock(&cache.lock);
}

enum error aws_credentials_get(int64_t now_ms, struct aws_credentials *out, char *text)
{
    pthread_mutex_lock(&cache.lock);
    bool is_valid = cache_is_valid(now_ms), is_checked = storage_monotonic_ms() < cache.check_at_ms;
    if (is_valid) *out = cache.current;
    pthread_mutex_unlock(&cache.lock);

    if (!is_valid) {
        pthread_mutex_lock(&cache.refresh_lock);
    } else if (is_checked || pthread_mutex_trylock(&cache.refresh_lock) != 0) {
        return ERR_OK;
    }
    if (storage_monotonic_ms() >= cache.check_at_ms) cache_refresh(now_ms, false);
    enum error error = cache_is_valid(now_ms) ? ERR_OK : cache.error;
    if (error == ERR_OK) {
        *out = cache.current;
    } else {
        storage_fail(text, error, "%s", cache.text);
    }
    pthread_mutex_unlock(&cache.refresh_lock);
    return error;
}

static bool cache_holds(const struct aws_credentials *credentials)
{
    return strcmp(cache.current.key_id, credentials->key_id) == 0 &&
           strcmp(cache.current.secret, credentials->secret) == 0 &&
           strcmp(cache.current.session_token, credentials->session_token) == 0;
}

enum error aws_credentials_replace(int64_t now_ms, const struct aws_credentials *credentials, bool *are_new, char *text)
{
    pthread_mutex_lock(&cache.refresh_lock);
    if (cache_holds(credentials)) {
        /* With a missing permission, every request is denied. Rate-limit the resulting calls to STS. */
        bool is_forced = storage_monotonic_ms() >= cache.next_replacement_at_ms;
        cache_refresh(now_ms, is_forced);
        if (is_forced) cache.next_replacement_at_ms = storage_monotonic_ms() + CHECK_INTERVAL_MS;
    }
    *are_new = !cache_holds(credentials);
    enum error error = *are_new ? ERR_OK : cache.error;
    if (error != ERR_OK) storage_fail(text, error, "the server rejected the credentials, and %s", cache.text);
    pthread_mutex_unlock(&cache.refresh_lock);
    return error;
}
