#include "os/crypto/bcrypt.h"

#include <crypt.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <pthread.h>
#include <sys/param.h>
#include <sys/queue.h>

#include "base/check.h"
#include "base/hash_table.h"
#include "base/mem.h"
#include "base/random.h"
#include "os/thread.h"

#define BCRYPT_BYTES_MAX 72u
#define KEY_BYTES 32u
#define DIGEST_BYTES 16u
#define CACHE_SLOTS 32768u
/* The size of the table that counts recent failures per user and per client host; a power of two. Two users
   might share a counter by chance. A counter's index depends on a secret, so an attacker can't deliberately share a
   victim's counter. */
#define COUNTER_COUNT 4096u
/* All counters are halved each time this many passwords have been hashed. */
#define DECAY_INTERVAL_HASHES 1024u
/* A job's level is the sum of the logarithms of two 32-bit counters. */
#define COUNTER_LOG2_MAX 31u
#define LEVEL_COUNT (2 * COUNTER_LOG2_MAX + 1)
/* Wrong passwords get one in this many seconds of a core, after a burst that is enough for typing errors. */
#define GUESS_SHARE_PARTS 4
#define GUESS_BURST (2 * TIME_NS_PER_S)

struct password_job {
    TAILQ_ENTRY(password_job) in_queue;
    struct hash_link in_numbers;
    unsigned level;                /* its index in os_passwords.waiting */
    uint32_t *of_user, *of_origin; /* the user's and the client host's entries in os_passwords.counters */
    passwords_done done;
    void *user;
    uint64_t number;
    enum error error;
    time_ns cpu_time;
    bool compares; /* compares the password with `hash`; if false, makes a new hash */
    char hash[PASSWORD_HASH_BYTES];
    bool has_nul;                        /* which no password may contain */
    char password[BCRYPT_BYTES_MAX + 1]; /* bcrypt ignores the rest; padded with zeros, like `hash` */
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

    pthread_mutex_t mutex; /* protects all that follows */
    pthread_cond_t submitted;
    struct password_jobs waiting[LEVEL_COUNT], finished;
    struct hash_table numbers; /* the waiting jobs */
    bool takes_newest;
    uint8_t cache[CACHE_SLOTS][DIGEST_BYTES];
    uint32_t counters[COUNTER_COUNT];
    uint32_t hashes_since_decay;
    time_ns guesses_paid_at; /* until then, only jobs of level 0 start */
    bool stopping;
};

/* ---- fair scheduling ---- */

static uint32_t *hash_counter_of(struct os_passwords *passwords, uint64_t who)
{
    uint64_t secret;
    memcpy(&secret, passwords->key, sizeof secret);
    return &passwords->counters[random_mix(who ^ secret) % COUNTER_COUNT];
}

static unsigned log2_of_counter(uint32_t counter)
{
    return counter == 0 ? 0 : COUNTER_LOG2_MAX - (unsigned)__builtin_clz(counter);
}

/* Lower levels go first. The level rises each time the failures of the user, or of the host, double. */
static unsigned level_of_job(const struct password_job *job)
{
    return log2_of_counter(*job->of_user) + log2_of_counter(*job->of_origin);
}

static uint64_t hash_of_job(const struct hash_link *link, uint64_t seed)
{
    return random_mix(CONTAINER_OF(link, struct password_job, in_numbers)->number ^ seed);
}

static void enqueue_password_job(struct os_passwords *passwords, struct password_job *job)
{
    job->level = level_of_job(job);
    TAILQ_INSERT_TAIL(&passwords->waiting[job->level], job, in_queue);
    hash_table_insert(&passwords->numbers, &job->in_numbers, hash_of_job, 0);
}

static void dequeue_password_job(struct os_passwords *passwords, struct password_job *job)
{
    TAILQ_REMOVE(&passwords->waiting[job->level], job, in_queue);
    hash_table_remove(&passwords->numbers, &job->in_numbers, random_mix(job->number));
}

/* Returns NULL if no job below that level waits. A job whose level has risen while it waited queues again. */
static struct password_job *take_password_job(struct os_passwords *passwords, unsigned level_end)
{
    for (unsigned level = 0; level < level_end; level++) {
        struct password_jobs *jobs = &passwords->waiting[level];
        while (!TAILQ_EMPTY(jobs)) {
            struct password_job *job = passwords->takes_newest ? TAILQ_LAST(jobs, password_jobs) : TAILQ_FIRST(jobs);
            dequeue_password_job(passwords, job);
            if (level_of_job(job) <= level) {
                passwords->takes_newest = !passwords->takes_newest;
                return job;
            }
            enqueue_password_job(passwords, job);
        }
    }
    return NULL;
}

static void count_hash(struct os_passwords *passwords, const struct password_job *job)
{
    if (passwords->hashes_since_decay++ == DECAY_INTERVAL_HASHES) {
        for (size_t i = 0; i < COUNTER_COUNT; i++) passwords->counters[i] /= 2;
        passwords->hashes_since_decay = 0;
    }
    /* New hashes can't be cached either. They share the counter of the empty hash. */
    *job->of_user += job->error != ERR_OK || !job->compares;
    if (job->error == ERR_OK) return;

    ++*job->of_origin;
    time_ns unpaid_from = clock_now() - GUESS_BURST;
    passwords->guesses_paid_at = MAX(passwords->guesses_paid_at, unpaid_from) + GUESS_SHARE_PARTS * job->cpu_time;
}

/* ---- hashing ---- */

static void wipe_and_free_job(struct password_job *job)
{
    explicit_bzero(job->password, sizeof job->password);
    mem_free(job);
}

/* `setting` has the method, the cost and the salt. A hash is a setting, too. */
static enum error compute_hash(const char *password, const char *setting, char out[static PASSWORD_HASH_BYTES])
{
    struct crypt_data data = {0};
    const char *result = crypt_rn(password, setting, &data, (int)sizeof data);
    if (result != NULL) text_format(out, PASSWORD_HASH_BYTES, "%s", result);
    explicit_bzero(&data, sizeof data);
    return result != NULL ? ERR_OK : ERR_INTERNAL;
}

static enum error run_bcrypt(struct password_job *job, unsigned cost)
{
    char setting[CRYPT_GENSALT_OUTPUT_SIZE];
    bool is_unknown_user = strcmp(job->hash, "*") == 0, compares = job->compares && !is_unknown_user;
    if (job->has_nul) return ERR_BAD_PASSWORD;
    if (!compares && crypt_gensalt_rn("$2b$", cost, NULL, 0, setting, (int)sizeof setting) == NULL) return ERR_INTERNAL;

    char hash[PASSWORD_HASH_BYTES];
    enum error error = compute_hash(job->password, compares ? job->hash : setting, hash);
    if (error != ERR_OK) return error;
    /* A constant-time comparison isn't needed: both strings are hashes, so timing doesn't reveal the password. */
    if (compares) return strcmp(hash, job->hash) == 0 ? ERR_OK : ERR_BAD_PASSWORD;
    memcpy(job->hash, hash, strlen(hash) + 1);
    return is_unknown_user ? ERR_BAD_PASSWORD : ERR_OK;
}

enum error os_password_hash(const char *password, unsigned cost, const uint8_t salt[static PASSWORDS_SALT_BYTES],
                            char out[static PASSWORD_HASH_BYTES])
{
    char setting[CRYPT_GENSALT_OUTPUT_SIZE];
    if (crypt_gensalt_rn("$2b$", cost, (const char *)salt, PASSWORDS_SALT_BYTES, setting, (int)sizeof setting) == NULL)
        return ERR_INTERNAL;
    return compute_hash(password, setting, out);
}

static void compute_cache_digest(const struct os_passwords *passwords, const struct password_job *job,
                                 uint8_t out[static EVP_MAX_MD_SIZE])
{
    uint8_t text[sizeof job->hash + sizeof job->password];
    memcpy(mempcpy(text, job->hash, sizeof job->hash), job->password, sizeof job->password);
    CHECK(HMAC(EVP_sha256(), passwords->key, KEY_BYTES, text, sizeof text, out, NULL) != NULL);
    explicit_bzero(text, sizeof text);
}

/* Sets job->error. Releases the mutex while it computes. */
static void run_password_job(struct os_passwords *passwords, struct password_job *job)
{
    uint8_t digest[EVP_MAX_MD_SIZE];
    pthread_mutex_unlock(&passwords->mutex);
    compute_cache_digest(passwords, job, digest);
    pthread_mutex_lock(&passwords->mutex);
    uint8_t *slot = passwords->cache[get_u64(digest + DIGEST_BYTES) % CACHE_SLOTS];
    if (!job->has_nul && memcmp(slot, digest, DIGEST_BYTES) == 0) return;

    pthread_mutex_unlock(&passwords->mutex);
    time_ns began = os_thread_cpu_time();
    job->error = run_bcrypt(job, passwords->cost);
    job->cpu_time = os_thread_cpu_time() - began;
    pthread_mutex_lock(&passwords->mutex);
    count_hash(passwords, job);
    if (job->compares && job->error == ERR_OK) memcpy(slot, digest, DIGEST_BYTES);
}

static void *password_thread_main(void *user)
{
    struct os_passwords *passwords = user;
    pthread_mutex_lock(&passwords->mutex);
    while (!passwords->stopping) {
        time_ns paid_at = passwords->guesses_paid_at;
        bool is_paced = clock_now() < paid_at;
        struct password_job *job = take_password_job(passwords, is_paced ? 1 : LEVEL_COUNT);
        if (job == NULL && is_paced) {
            struct timespec until = {.tv_sec = paid_at / TIME_NS_PER_S, .tv_nsec = paid_at % TIME_NS_PER_S};
            pthread_cond_clockwait(&passwords->submitted, &passwords->mutex, CLOCK_MONOTONIC, &until);
        } else if (job == NULL) {
            pthread_cond_wait(&passwords->submitted, &passwords->mutex);
        }
        if (job == NULL) continue;

        run_password_job(passwords, job);
        TAILQ_INSERT_TAIL(&passwords->finished, job, in_queue);
        CHECK(uv_async_send(&passwords->finished_async) == 0);
    }
    pthread_mutex_unlock(&passwords->mutex);
    return NULL;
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
        job->done(job->user, job->number, job->error, job->hash, job->cpu_time);
        wipe_and_free_job(job);
    }
}

static enum error passwords_port_ask(struct passwords *port, const struct password_request *question)
{
    struct os_passwords *passwords = CONTAINER_OF(port, struct os_passwords, port);
    struct bytes password = question->password, hash = question->hash;
    if (hash.size >= PASSWORD_HASH_BYTES) return ERR_INTERNAL;
    struct password_job *job = mem_alloc_zero(sizeof *job);
    job->done = question->done;
    job->user = question->user;
    job->number = question->number;
    job->has_nul = password.size > 0 && memchr(password.data, 0, password.size) != NULL;
    if (password.size > 0) memcpy(job->password, password.data, MIN(password.size, BCRYPT_BYTES_MAX));
    if (hash.size > 0) memcpy(job->hash, hash.data, hash.size);
    job->compares = hash.size > 0;
    /* The stored password hash identifies the user; all unknown users share one counter. */
    job->of_user = hash_counter_of(passwords, name_hash(job->hash));
    job->of_origin = hash_counter_of(passwords, question->origin);
    pthread_mutex_lock(&passwords->mutex);
    enqueue_password_job(passwords, job);
    pthread_mutex_unlock(&passwords->mutex);
    pthread_cond_signal(&passwords->submitted);
    return ERR_OK;
}

static bool passwords_port_cancel(struct passwords *port, uint64_t number)
{
    struct os_passwords *passwords = CONTAINER_OF(port, struct os_passwords, port);
    pthread_mutex_lock(&passwords->mutex);
    struct password_job *job = NULL;
    for (struct hash_link *link = hash_table_chain(&passwords->numbers, random_mix(number)); link != NULL;
         link = link->next) {
        struct password_job *other = CONTAINER_OF(link, struct password_job, in_numbers);
        if (other->number == number) job = other;
    }
    if (job != NULL) dequeue_password_job(passwords, job);
    pthread_mutex_unlock(&passwords->mutex);
    if (job == NULL) return false;
    wipe_and_free_job(job);
    return true;
}

static const struct passwords_operations operations = {.submit = passwords_port_ask, .cancel = passwords_port_cancel};

struct os_passwords *os_passwords_new(struct os_loop *loop, unsigned cost)
{
    CHECK(cost >= PASSWORDS_COST_MIN && cost <= PASSWORDS_COST_MAX);
    struct os_passwords *passwords = mem_alloc_zero(sizeof *passwords);
    passwords->port.operations = &operations;
    passwords->loop = loop;
    passwords->cost = cost;
    passwords->takes_newest = true;
    loop_entropy(os_loop_port(loop), passwords->key, sizeof passwords->key);
    for (unsigned i = 0; i < LEVEL_COUNT; i++) TAILQ_INIT(&passwords->waiting[i]);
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
    for (unsigned i = 0; i < LEVEL_COUNT; i++) free_password_jobs(&passwords->waiting[i]);
    hash_table_free(&passwords->numbers);
    free_password_jobs(&passwords->finished);
    pthread_mutex_destroy(&passwords->mutex);
    pthread_cond_destroy(&passwords->submitted);
    uv_close((uv_handle_t *)&passwords->finished_async, os_free_handle_data);
}
