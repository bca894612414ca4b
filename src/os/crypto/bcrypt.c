#include "os/crypto/bcrypt.h"

#include <crypt.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <pthread.h>
#include <sys/queue.h>
#include <sys/resource.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "os/thread.h"

#define BCRYPT_BYTES_MAX 72u
#define PRIORITY 10 /* a `nice` value */
#define KEY_BYTES 32u
#define DIGEST_BYTES 32u
/* The size of the table that counts recent password hashes per user and per client host; a power of two. Two users
   might share a counter by chance. A counter's index depends on a secret, so an attacker can't deliberately share a
   victim's counter. */
#define COUNTER_COUNT 4096u
/* All counters of recent hashes are halved each time this many passwords have been hashed. */
#define DECAY_INTERVAL_HASHES 1024u

struct password_job {
    TAILQ_ENTRY(password_job) in_queue;
    uint32_t *of_user, *of_origin; /* the user's and the client host's entries in os_passwords.counters */
    uint8_t digest[DIGEST_BYTES];
    passwords_done done;
    void *user;
    uint64_t number;
    enum error error;
    bool compares; /* compares the password with `hash`; if false, makes a new hash */
    char hash[PASSWORD_HASH_BYTES];
    size_t password_bytes;
    char password[]; /* NUL-terminated */
};

TAILQ_HEAD(password_jobs, password_job);

struct os_passwords {
    struct passwords port;
    struct os_loop *loop;
    unsigned cost;
    uv_async_t finished_async;
    pthread_t threads[PASSWORDS_THREADS];
    size_t thread_count;
    uint8_t key[KEY_BYTES];
    uint8_t cache[PASSWORDS_REMEMBERED][DIGEST_BYTES];
    size_t cache_next;

    pthread_mutex_t mutex; /* protects all that follows */
    pthread_cond_t submitted;
    struct password_jobs waiting, finished;
    size_t waiting_count;
    uint32_t counters[COUNTER_COUNT];
    uint32_t hashes_since_decay;
    bool stopping;
};

/* ---- fair scheduling ---- */

static uint32_t *hash_counter_of(struct os_passwords *passwords, uint64_t who)
{
    uint64_t secret;
    memcpy(&secret, passwords->key, sizeof secret);
    return &passwords->counters[random_mix(who ^ secret) % COUNTER_COUNT];
}

static uint64_t recent_hash_count(const struct password_job *job)
{
    return (uint64_t)*job->of_user + *job->of_origin;
}

/* Returns the job whose user and client host have had the fewest recent password hashes. Ties go to the oldest job. */
static struct password_job *highest_priority_job(struct os_passwords *passwords)
{
    struct password_job *next = TAILQ_FIRST(&passwords->waiting), *job;
    TAILQ_FOREACH (job, &passwords->waiting, in_queue) {
        if (recent_hash_count(job) < recent_hash_count(next)) next = job;
    }
    return next;
}

static struct password_job *lowest_priority_job(struct os_passwords *passwords)
{
    struct password_job *last = TAILQ_FIRST(&passwords->waiting), *job;
    TAILQ_FOREACH (job, &passwords->waiting, in_queue) {
        if (recent_hash_count(job) >= recent_hash_count(last)) last = job;
    }
    return last;
}

static void count_hash(struct os_passwords *passwords, const struct password_job *job)
{
    if (passwords->hashes_since_decay++ == DECAY_INTERVAL_HASHES) {
        for (size_t i = 0; i < COUNTER_COUNT; i++) passwords->counters[i] /= 2;
        passwords->hashes_since_decay = 0;
    }
    ++*job->of_user;
    ++*job->of_origin;
}

/* ---- the cache of verified passwords ---- */

/* Only verifications are cached, and only for passwords that bcrypt doesn't truncate. */
static bool is_cacheable(const struct password_job *job)
{
    return job->compares && job->password_bytes <= BCRYPT_BYTES_MAX;
}

static void compute_cache_digest(const struct os_passwords *passwords, struct password_job *job)
{
    uint8_t text[PASSWORD_HASH_BYTES + BCRYPT_BYTES_MAX];
    memcpy(text, job->hash, PASSWORD_HASH_BYTES); /* padded with zeros */
    memcpy(text + PASSWORD_HASH_BYTES, job->password, job->password_bytes);
    CHECK(HMAC(EVP_sha256(), passwords->key, KEY_BYTES, text, PASSWORD_HASH_BYTES + job->password_bytes, job->digest,
               NULL) != NULL);
    explicit_bzero(text, sizeof text);
}

static bool is_password_cached(const struct os_passwords *passwords, const struct password_job *job)
{
    for (size_t i = 0; i < PASSWORDS_REMEMBERED; i++) {
        if (memcmp(passwords->cache[i], job->digest, DIGEST_BYTES) == 0) return true;
    }
    return false;
}

/* ---- hashing ---- */

static void wipe_and_free_job(struct password_job *job)
{
    explicit_bzero(job->password, job->password_bytes);
    mem_free(job);
}

static enum error run_bcrypt(struct password_job *job, unsigned cost)
{
    char setting[CRYPT_GENSALT_OUTPUT_SIZE];
    bool is_unknown_user = strcmp(job->hash, "*") == 0, compares = job->compares && !is_unknown_user;
    if (strlen(job->password) < job->password_bytes) return ERR_BAD_PASSWORD; /* passwords can't contain NUL */
    /* bcrypt ignores the bytes beyond this limit, and crypt rejects very long passwords. */
    if (job->password_bytes > BCRYPT_BYTES_MAX) job->password[BCRYPT_BYTES_MAX] = 0;
    if (!compares && crypt_gensalt_rn("$2b$", cost, NULL, 0, setting, (int)sizeof setting) == NULL) return ERR_INTERNAL;
    enum error error = ERR_INTERNAL;
    struct crypt_data *data = mem_alloc_zero(sizeof *data);
    const char *result = crypt_rn(job->password, compares ? job->hash : setting, data, (int)sizeof *data);
    if (result != NULL && compares) {
        /* A constant-time comparison isn't needed: both strings are hashes, so timing doesn't reveal the password. */
        error = strcmp(result, job->hash) == 0 ? ERR_OK : ERR_BAD_PASSWORD;
    } else if (result != NULL) {
        CHECK(strlen(result) < sizeof job->hash);
        memcpy(job->hash, result, strlen(result) + 1);
        error = is_unknown_user ? ERR_BAD_PASSWORD : ERR_OK;
    }
    explicit_bzero(data, sizeof *data);
    mem_free(data);
    return error;
}

static void complete_password_job(struct os_passwords *passwords, struct password_job *job, enum error error)
{
    job->error = error;
    TAILQ_INSERT_TAIL(&passwords->finished, job, in_queue);
    CHECK(uv_async_send(&passwords->finished_async) == 0);
}

static void *password_thread_main(void *user)
{
    struct os_passwords *passwords = user;
    setpriority(PRIO_PROCESS, 0, PRIORITY); /* on Linux this affects only the calling thread; errors are ignored */
    pthread_mutex_lock(&passwords->mutex);
    while (!passwords->stopping) {
        struct password_job *job = highest_priority_job(passwords);
        if (job == NULL) {
            pthread_cond_wait(&passwords->submitted, &passwords->mutex);
            continue;
        }
        TAILQ_REMOVE(&passwords->waiting, job, in_queue);
        passwords->waiting_count--;
        count_hash(passwords, job);
        pthread_mutex_unlock(&passwords->mutex);
        enum error error = run_bcrypt(job, passwords->cost);
        pthread_mutex_lock(&passwords->mutex);
        complete_password_job(passwords, job, error);
    }
    pthread_mutex_unlock(&passwords->mutex);
    return NULL;
}

/* Completes all queued jobs that check the same password against the same hash as the job that has just succeeded. Such
   duplicates occur because clients retry when a login is slow. */
static void complete_identical_jobs(struct os_passwords *passwords, const struct password_job *right)
{
    pthread_mutex_lock(&passwords->mutex);
    for (struct password_job *job = TAILQ_FIRST(&passwords->waiting), *next; job != NULL; job = next) {
        next = TAILQ_NEXT(job, in_queue);
        if (!is_cacheable(job) || memcmp(job->digest, right->digest, DIGEST_BYTES) != 0) continue;
        TAILQ_REMOVE(&passwords->waiting, job, in_queue);
        passwords->waiting_count--;
        complete_password_job(passwords, job, ERR_OK);
    }
    pthread_mutex_unlock(&passwords->mutex);
}

static void passwords_finished(uv_async_t *async)
{
    struct os_passwords *passwords = async->data;
    struct password_jobs finished = TAILQ_HEAD_INITIALIZER(finished);
    pthread_mutex_lock(&passwords->mutex);
    TAILQ_CONCAT(&finished, &passwords->finished, in_queue);
    pthread_mutex_unlock(&passwords->mutex);
    os_loop_note_event(passwords->loop);
    for (struct password_job *job; (job = TAILQ_FIRST(&finished)) != NULL;) {
        TAILQ_REMOVE(&finished, job, in_queue);
        if (job->error == ERR_OK && is_cacheable(job) && !is_password_cached(passwords, job)) {
            memcpy(passwords->cache[passwords->cache_next], job->digest, DIGEST_BYTES);
            passwords->cache_next = (passwords->cache_next + 1) % PASSWORDS_REMEMBERED;
            complete_identical_jobs(passwords, job);
        }
        job->done(job->user, job->number, job->error, job->hash);
        wipe_and_free_job(job);
    }
}

/* Queues the job. If the queue is full, evicts a job of lower priority to make space. Returns false if the queue is
   full and has no such job. */
static bool enqueue_password_job(struct os_passwords *passwords, struct password_job *job)
{
    if (passwords->waiting_count == PASSWORDS_WAITING_MAX) {
        struct password_job *last = lowest_priority_job(passwords);
        if (recent_hash_count(last) <= recent_hash_count(job)) return false;
        TAILQ_REMOVE(&passwords->waiting, last, in_queue);
        complete_password_job(passwords, last, ERR_OVERLOADED);
    } else {
        passwords->waiting_count++;
    }
    TAILQ_INSERT_TAIL(&passwords->waiting, job, in_queue);
    return true;
}

static enum error passwords_port_ask(struct passwords *port, const struct password_request *question)
{
    struct os_passwords *passwords = CONTAINER_OF(port, struct os_passwords, port);
    struct bytes password = question->password, hash = question->hash;
    if (hash.size >= PASSWORD_HASH_BYTES) return ERR_INTERNAL;
    struct password_job *job = mem_alloc_zero(sizeof *job + password.size + 1);
    job->done = question->done;
    job->user = question->user;
    job->number = question->number;
    job->password_bytes = password.size;
    if (password.size > 0) memcpy(job->password, password.data, password.size);
    if (hash.size > 0) memcpy(job->hash, hash.data, hash.size);
    job->compares = hash.size > 0;
    job->of_user =
        /* The stored password hash identifies the user; all unknown users share one counter. */
        hash_counter_of(passwords, name_hash(job->hash));
    job->of_origin = hash_counter_of(passwords, question->origin);
    if (is_cacheable(job)) compute_cache_digest(passwords, job);
    bool is_known = is_cacheable(job) && is_password_cached(passwords, job);
    pthread_mutex_lock(&passwords->mutex);
    if (is_known) complete_password_job(passwords, job, ERR_OK);
    bool enqueued = is_known || enqueue_password_job(passwords, job);
    pthread_mutex_unlock(&passwords->mutex);
    if (!enqueued) wipe_and_free_job(job);
    pthread_cond_signal(&passwords->submitted);
    return enqueued ? ERR_OK : ERR_OVERLOADED;
}

static const struct passwords_operations operations = {.submit = passwords_port_ask};

struct os_passwords *os_passwords_new(struct os_loop *loop, unsigned cost)
{
    CHECK(cost >= PASSWORDS_COST_MIN && cost <= PASSWORDS_COST_MAX);
    struct os_passwords *passwords = mem_alloc_zero(sizeof *passwords);
    passwords->port.operations = &operations;
    passwords->loop = loop;
    passwords->cost = cost;
    loop_entropy(os_loop_port(loop), passwords->key, sizeof passwords->key);
    TAILQ_INIT(&passwords->waiting);
    TAILQ_INIT(&passwords->finished);
    CHECK(pthread_mutex_init(&passwords->mutex, NULL) == 0);
    CHECK(pthread_cond_init(&passwords->submitted, NULL) == 0);
    CHECK(uv_async_init(os_loop_uv(loop), &passwords->finished_async, passwords_finished) == 0);
    passwords->finished_async.data = passwords;
    for (; passwords->thread_count < PASSWORDS_THREADS; passwords->thread_count++) {
        pthread_t *thread = &passwords->threads[passwords->thread_count];
        if (os_thread_start("passwords", password_thread_main, passwords, thread)) continue;
        os_passwords_free(passwords);
        return NULL;
    }
    return passwords;
}

struct passwords *os_passwords_port(struct os_passwords *passwords)
{
    return &passwords->port;
}

static void free_password_jobs(struct password_jobs *jobs)
{
    for (struct password_job *job; (job = TAILQ_FIRST(jobs)) != NULL;) {
        TAILQ_REMOVE(jobs, job, in_queue);
        wipe_and_free_job(job);
    }
}

void os_passwords_free(struct os_passwords *passwords)
{
    if (passwords == NULL) return;
    pthread_mutex_lock(&passwords->mutex);
    passwords->stopping = true;
    pthread_mutex_unlock(&passwords->mutex);
    pthread_cond_broadcast(&passwords->submitted);
    for (size_t i = 0; i < passwords->thread_count; i++) {
        CHECK(pthread_join(passwords->threads[i], NULL) == 0);
    }
    free_password_jobs(&passwords->waiting);
    free_password_jobs(&passwords->finished);
    pthread_mutex_destroy(&passwords->mutex);
    pthread_cond_destroy(&passwords->submitted);
    uv_close((uv_handle_t *)&passwords->finished_async, os_free_handle_data);
}
