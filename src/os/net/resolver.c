#include "os/net/resolver.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "os/thread.h"

struct name_lookup {
    LIST_ENTRY(name_lookup) in_resolver;
    bool is_listed;
    LIST_HEAD(, name_query) queries;
    pthread_t thread;
    uv_async_t finished;
    uv_work_t pool_job;
    /* The thread uses only these. */
    int status;
    struct addrinfo *found;
    char host[];
};

static void lookup_unlist(struct name_lookup *lookup)
{
    if (lookup->is_listed) LIST_REMOVE(lookup, in_resolver);
    lookup->is_listed = false;
}

static void lookup_run(uv_work_t *job)
{
    struct name_lookup *lookup = job->data;
    struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    lookup->status = getaddrinfo(lookup->host, NULL, &hints, &lookup->found);
}

static void lookup_free(uv_handle_t *finished)
{
    mem_free(finished->data);
}

static void lookup_complete(uv_work_t *job, int job_status)
{
    (void)job_status;
    struct name_lookup *lookup = job->data;
    lookup_unlist(lookup);
    for (struct name_query *query; (query = LIST_FIRST(&lookup->queries)) != NULL;) {
        resolver_cancel(query);
        query->done(query->user, lookup->status, lookup->found);
    }
    if (lookup->status == 0) freeaddrinfo(lookup->found);
    uv_close((uv_handle_t *)&lookup->finished, lookup_free);
}

static void *lookup_thread_main(void *user)
{
    struct name_lookup *lookup = user;
    lookup_run(&lookup->pool_job);
    uv_async_send(&lookup->finished);
    return NULL;
}

static void lookup_on_finished(uv_async_t *finished)
{
    struct name_lookup *lookup = finished->data;
    CHECK(pthread_join(lookup->thread, NULL) == 0);
    lookup_complete(&lookup->pool_job, 0);
}

void resolver_submit(struct resolver *resolver, uv_loop_t *loop, const char *host, struct name_query *query)
{
    struct name_lookup *lookup = LIST_FIRST(resolver);
    while (lookup != NULL && strcmp(lookup->host, host) != 0) lookup = LIST_NEXT(lookup, in_resolver);

    if (lookup == NULL) {
        lookup = mem_alloc_zero(sizeof *lookup + strlen(host) + 1);
        memcpy(lookup->host, host, strlen(host) + 1);
        lookup->finished.data = lookup->pool_job.data = lookup;
        lookup->is_listed = true;
        LIST_INSERT_HEAD(resolver, lookup, in_resolver);
        CHECK(uv_async_init(loop, &lookup->finished, lookup_on_finished) == 0);

        /* getaddrinfo blocks for many seconds if DNS is down. In libuv's small pool, it would hold up TLS handshakes, so
           the pool is only the last resort. */
        if (!os_thread_start("resolver", lookup_thread_main, lookup, &lookup->thread))
            CHECK(uv_queue_work(loop, &lookup->pool_job, lookup_run, lookup_complete) == 0);
    }
    LIST_INSERT_HEAD(&lookup->queries, query, in_lookup);
}

void resolver_cancel(struct name_query *query)
{
    LIST_REMOVE(query, in_lookup);
}

void resolver_free(struct resolver *resolver)
{
    while (!LIST_EMPTY(resolver)) lookup_unlist(LIST_FIRST(resolver));
}
