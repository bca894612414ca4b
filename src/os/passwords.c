#define _GNU_SOURCE 1
#include "os/passwords.h"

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
/* Counts of recent hashes, by user and by machine. The number is a power of two. Two users may share a tally by chance,
   but nobody can choose whose tally to share. */
#define TALLIES_COUNT 4096u
/* After this number of hashes, all tallies are halved. So a count gets old by the work for others, not by time. */
#define TALLIES_HALVED_AFTER 1024u

struct job {
    TAILQ_ENTRY(job) in_queue;
    uint32_t *of_user, *of_origin; /* tallies */
    uint8_t digest[DIGEST_BYTES];
    passwords_done done;
    void *user;
    uint64_t number;
    enum error error;
    bool compares; /* compares the password with `hash`; if false, makes a new hash */
    char hash[PASSWORD_HASH_BYTES];
    size_t password_bytes;
    char password[]; /* ends with a zero */
};

TAILQ_HEAD(jobs, job);

struct os_passwords {
    struct passwords port;
    struct os_loop *loop;
    unsigned cost;
    uv_async_t finished_async;
    pthread_t threads[PASSWORDS_THREADS];
    size_t thread_count;
    uint8_t key[KEY_BYTES];
    uint8_t remembered[PASSWORDS_REMEMBERED][DIGEST_BYTES];
    size_t remembered_next;

    pthread_mutex_t mutex; /* protects all that follows */
    pthread_cond_t submitted;
    struct jobs waiting, finished;
    size_t waiting_count;
    uint32_t tallies[TALLIES_COUNT];
    uint32_t tallied; /* hashes since the tallies were halved */
    bool stopping;
};

/* ---- the order of hashing ---- */

static uint32_t *tally_of(struct os_passwords *passwords, uint64_t who)
{
    uint64_t secret;
    memcpy(&secret, passwords->key, sizeof secret);
    return &passwords->tallies[random_mix(who ^ secret) % TALLIES_COUNT];
}

static uint64_t tallied_for(const struct job *job)
{
    return (uint64_t)*job->of_user + *job->of_origin;
}

/* Returns the job with the lowest tallies, and the oldest one if several have the same. */
static struct job *choose_next(struct os_passwords *passwords)
{
    struct job *next = TAILQ_FIRST(&passwords->waiting), *job;
    TAILQ_FOREACH (job, &passwords->waiting, in_queue) {
        if (tallied_for(job) < tallied_for(next)) next = job;
    }
    return next;
}

static struct job *choose_last(struct os_passwords *passwords)
{
    struct job *last = TAILQ_FIRST(&passwords->waiting), *job;
    TAILQ_FOREACH (job, &passwords->waiting, in_queue) {
        if (tallied_for(job) >= tallied_for(last)) last = job;
    }
    return last;
}

static void tally(struct os_passwords *passwords, const struct job *job)
{
    if (passwords->tallied++ == TALLIES_HALVED_AFTER) {
        for (size_t i = 0; i < TALLIES_COUNT; i++) passwords->tallies[i] /= 2;
        passwords->tallied = 0;
    }
    ++*job->of_user;
    ++*job->of_origin;
}

/* ---- remembering correct passwords ---- */

/* bcrypt ignores the end of a longer password, so a longer password isn't remembered. */
static bool may_be_remembered(const struct job *job)
{
    return job->compares && job->password_bytes <= BCRYPT_BYTES_MAX;
}

static void digest(const struct os_passwords *passwords, struct job *job)
{
    uint8_t text[PASSWORD_HASH_BYTES + BCRYPT_BYTES_MAX];
    memcpy(text, job->hash, PASSWORD_HASH_BYTES); /* padded with zeros */
    memcpy(text + PASSWORD_HASH_BYTES, job->password, job->password_bytes);
    CHECK(HMAC(EVP_sha256(), passwords->key, KEY_BYTES, text, PASSWORD_HASH_BYTES + job->password_bytes, job->digest,
               NULL) != NULL);
    explicit_bzero(text, sizeof text);
}

static bool is_remembered(const struct os_passwords *passwords, const struct job *job)
{
    for (size_t i = 0; i < PASSWORDS_REMEMBERED; i++) {
        if (memcmp(passwords->remembered[i], job->digest, DIGEST_BYTES) == 0) return true;
    }
    return false;
}

static void remember(struct os_passwords *passwords, const struct job *job)
{
    memcpy(passwords->remembered[passwords->remembered_next], job->digest, DIGEST_BYTES);
    passwords->remembered_next = (passwords->remembered_next + 1) % PASSWORDS_REMEMBERED;
}

/* ---- hashing ---- */

static void forget(struct job *job)
{
    explicit_bzero(job->password, job->password_bytes);
    mem_free(job);
}

static enum error hash(struct job *job, unsigned cost)
{
    char setting[CRYPT_GENSALT_OUTPUT_SIZE];
    bool is_nobodys = strcmp(job->hash, "*") == 0, compares = job->compares && !is_nobodys;
    if (strlen(job->password) < job->password_bytes) return ERR_BAD_PASSWORD; /* no password has a zero in it */
    /* bcrypt ignores the bytes beyond this limit, and crypt refuses very long passwords. */
    if (job->password_bytes > BCRYPT_BYTES_MAX) job->password[BCRYPT_BYTES_MAX] = 0;
    if (!compares && crypt_gensalt_rn("$2b$", cost, NULL, 0, setting, (int)sizeof setting) == NULL) return ERR_INTERNAL;
    enum error error = ERR_INTERNAL;
    struct crypt_data *data = mem_alloc_zero(sizeof *data);
    const char *result = crypt_rn(job->password, compares ? job->hash : setting, data, (int)sizeof *data);
    if (result != NULL && compares) {
        /* The time that this comparison takes reveals nothing useful, since it compares hashes. */
        error = strcmp(result, job->hash) == 0 ? ERR_OK : ERR_BAD_PASSWORD;
    } else if (result != NULL) {
        CHECK(strlen(result) < sizeof job->hash);
        memcpy(job->hash, result, strlen(result) + 1);
        error = is_nobodys ? ERR_BAD_PASSWORD : ERR_OK;
    }
    explicit_bzero(data, sizeof *data);
    mem_free(data);
    return error;
}

static void finish(struct os_passwords *passwords, struct job *job, enum error error)
{
    job->error = error;
    TAILQ_INSERT_TAIL(&passwords->finished, job, in_queue);
    CHECK(uv_async_send(&passwords->finished_async) == 0);
}

static void *hash_until_stopped(void *user)
{
    struct os_passwords *passwords = user;
    setpriority(PRIO_PROCESS, 0, PRIORITY); /* on Linux, of this thread only; a failure doesn't matter */
    pthread_mutex_lock(&passwords->mutex);
    while (!passwords->stopping) {
        struct job *job = choose_next(passwords);
        if (job == NULL) {
            pthread_cond_wait(&passwords->submitted, &passwords->mutex);
            continue;
        }
        TAILQ_REMOVE(&passwords->waiting, job, in_queue);
        passwords->waiting_count--;
        tally(passwords, job);
        pthread_mutex_unlock(&passwords->mutex);
        enum error error = hash(job, passwords->cost);
        pthread_mutex_lock(&passwords->mutex);
        finish(passwords, job, error);
    }
    pthread_mutex_unlock(&passwords->mutex);
    return NULL;
}

/* Ends all waiting jobs with the same correct password. There may be several, since a client that gets no answer soon
   asks again. */
static void finish_same(struct os_passwords *passwords, const struct job *right)
{
    pthread_mutex_lock(&passwords->mutex);
    for (struct job *job = TAILQ_FIRST(&passwords->waiting), *next; job != NULL; job = next) {
        next = TAILQ_NEXT(job, in_queue);
        if (!may_be_remembered(job) || memcmp(job->digest, right->digest, DIGEST_BYTES) != 0) continue;
        TAILQ_REMOVE(&passwords->waiting, job, in_queue);
        passwords->waiting_count--;
        finish(passwords, job, ERR_OK);
    }
    pthread_mutex_unlock(&passwords->mutex);
}

static void passwords_finished(uv_async_t *async)
{
    struct os_passwords *passwords = async->data;
    struct jobs finished = TAILQ_HEAD_INITIALIZER(finished);
    pthread_mutex_lock(&passwords->mutex);
    TAILQ_CONCAT(&finished, &passwords->finished, in_queue);
    pthread_mutex_unlock(&passwords->mutex);
    os_loop_note_event(passwords->loop);
    for (struct job *job; (job = TAILQ_FIRST(&finished)) != NULL;) {
        TAILQ_REMOVE(&finished, job, in_queue);
        if (job->error == ERR_OK && may_be_remembered(job) && !is_remembered(passwords, job)) {
            remember(passwords, job);
            finish_same(passwords, job);
        }
        job->done(job->user, job->number, job->error, job->hash);
        forget(job);
    }
}

/* Returns false if there is no room. */
static bool enqueue(struct os_passwords *passwords, struct job *job)
{
    if (passwords->waiting_count == PASSWORDS_WAITING_MAX) {
        struct job *last = choose_last(passwords);
        if (tallied_for(last) <= tallied_for(job)) return false;
        TAILQ_REMOVE(&passwords->waiting, last, in_queue);
        finish(passwords, last, ERR_OVERLOADED);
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
    struct job *job = mem_alloc_zero(sizeof *job + password.size + 1);
    job->done = question->done;
    job->user = question->user;
    job->number = question->number;
    job->password_bytes = password.size;
    if (password.size > 0) memcpy(job->password, password.data, password.size);
    if (hash.size > 0) memcpy(job->hash, hash.data, hash.size);
    job->compares = hash.size > 0;
    job->of_user = tally_of(passwords, name_hash(job->hash)); /* users have different hashes; unknown names share one */
    job->of_origin = tally_of(passwords, question->origin);
    if (may_be_remembered(job)) digest(passwords, job);
    bool is_known = may_be_remembered(job) && is_remembered(passwords, job);
    pthread_mutex_lock(&passwords->mutex);
    if (is_known) finish(passwords, job, ERR_OK);
    bool enqueued = is_known || enqueue(passwords, job);
    pthread_mutex_unlock(&passwords->mutex);
    if (!enqueued) forget(job);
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
        if (os_thread_start("passwords", hash_until_stopped, passwords, thread)) continue;
        os_passwords_free(passwords);
        return NULL;
    }
    return passwords;
}

struct passwords *os_passwords_port(struct os_passwords *passwords)
{
    return &passwords->port;
}

static void free_jobs(struct jobs *jobs)
{
    for (struct job *job; (job = TAILQ_FIRST(jobs)) != NULL;) {
        TAILQ_REMOVE(jobs, job, in_queue);
        forget(job);
    }
}

static void passwords_async_closed(uv_handle_t *handle)
{
    mem_free(handle->data);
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
    free_jobs(&passwords->waiting);
    free_jobs(&passwords->finished);
    pthread_mutex_destroy(&passwords->mutex);
    pthread_cond_destroy(&passwords->submitted);
    uv_close((uv_handle_t *)&passwords->finished_async, passwords_async_closed);
}
