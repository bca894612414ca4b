#include "client/blocking/key_pages.h"

#include "store/store_request.h"

/* A range request can limit the number of keys but not their size, and the server builds the entire page in memory.
   So the first page requests few keys, and the size in bytes of each page determines how many keys the next one
   requests. */
#define PAGE_KEYS_MIN 8u
#define PAGE_KEYS_MAX 512u
#define PAGE_GROWTH_MAX 8u
#define PAGE_BYTES_WANTED (4u * 1024 * 1024)
/* Large values may follow small ones. A page of more than this many times the wanted size is abandoned unread. */
#define PAGE_EXCESS_MAX 4u

struct key_pages key_pages_of(struct session *session, struct bytes prefix, store_revision revision)
{
    struct key_pages pages = {.session = session,
                              .revision = revision,
                              .request = ETCDSERVERPB__RANGE_REQUEST__INIT,
                              .limit = PAGE_KEYS_MIN,
                              .limit_max = PAGE_KEYS_MAX,
                              .page_bytes = PAGE_BYTES_WANTED,
                              .retries_timeouts = true};
    if (prefix.size > 0) buffer_append(&pages.next, prefix.data, prefix.size);
    if (prefix.size == 0) buffer_append_byte(&pages.next, 0);
    range_append_prefix_end(prefix, &pages.end);
    return pages;
}

struct key_pages key_pages_of_key(struct session *session, struct bytes key, store_revision revision)
{
    struct key_pages pages = key_pages_of(session, key, revision);
    buffer_clear(&pages.end);
    return pages;
}

struct key_pages key_pages_of_request(struct session *session, const Etcdserverpb__RangeRequest *request,
                                      size_t limit_max, size_t page_bytes)
{
    struct key_pages pages = {.session = session,
                              .revision = request->revision,
                              .request = *request,
                              .limit = limit_max,
                              .limit_max = limit_max,
                              .page_bytes = page_bytes};
    buffer_set(&pages.next, proto_bytes(request->key));
    buffer_set(&pages.end, proto_bytes(request->range_end));
    return pages;
}

/* Returns how many more keys the request's limit allows. */
static uint64_t keys_left(const struct key_pages *pages)
{
    uint64_t limit = pages->request.limit > 0 ? (uint64_t)pages->request.limit : UINT64_MAX;
    return limit - min_u64(pages->consumed_count, limit);
}

static const Etcdserverpb__RangeResponse *request_range(struct key_pages *pages)
{
    Etcdserverpb__RangeRequest request = pages->request;
    request.key = proto_binary(buffer_bytes(&pages->next));
    request.range_end = proto_binary(buffer_bytes(&pages->end));
    request.revision = pages->revision;
    request.limit = (int64_t)min_u64(pages->limit, keys_left(pages));
    if (pages->archived != NULL) return pages->archived->range(pages->archived, &request);
    return session_call_limited(pages->session, request.serializable ? ETCD_RANGE_SERIALIZABLE : ETCD_RANGE,
                                &request.base, request.limit > 1 ? PAGE_EXCESS_MAX * pages->page_bytes : 0);
}

static void adapt_page_limit(struct key_pages *pages, size_t count, size_t bytes)
{
    pages->suspect_count -= count < pages->suspect_count ? count : pages->suspect_count;
    if (pages->suspect_count > 0) return;

    size_t limit = min_u64(count * pages->page_bytes / (bytes + 1), count * PAGE_GROWTH_MAX);
    pages->limit = limit > 0 ? min_u64(limit, pages->limit_max) : 1; /* values larger than a page are read one by one */
}

static bool may_be_too_large(const struct key_pages *pages)
{
    if (pages->archived != NULL || pages->limit == 1) return false;
    enum error error = session_error(pages->session);
    return error == ERR_TOO_LARGE || (error == ERR_TIMEOUT && pages->retries_timeouts);
}

/* Copies only the struct, not what it points to. */
static void *copy_message(const ProtobufCMessage *message, struct arena *arena)
{
    ProtobufCMessage *copy = (void *)arena_copy(arena, message, message->descriptor->sizeof_message);
    *copy = (ProtobufCMessage){.descriptor = message->descriptor};
    return copy;
}

/* Returns a copy of a response in `arena`, without unknown fields. */
static const Etcdserverpb__RangeResponse *copy_page(const Etcdserverpb__RangeResponse *response, struct arena *arena)
{
    Etcdserverpb__RangeResponse *page = copy_message(&response->base, arena);
    if (page->header != NULL) page->header = copy_message(&page->header->base, arena);
    page->kvs = arena_alloc(arena, page->n_kvs * sizeof page->kvs[0]);
    for (size_t i = 0; i < page->n_kvs; i++) {
        Mvccpb__KeyValue *kv = page->kvs[i] = copy_message(&response->kvs[i]->base, arena);
        kv->key.data = (uint8_t *)arena_copy(arena, kv->key.data, kv->key.len);
        kv->value.data = (uint8_t *)arena_copy(arena, kv->value.data, kv->value.len);
    }
    return page;
}

static void fetch_next_page(struct key_pages *pages)
{
    const Etcdserverpb__RangeResponse *response = request_range(pages);
    /* If the page timed out or was too large, retry with fewer keys. This happens if large values follow small ones. */
    while (response == NULL && may_be_too_large(pages)) {
        pages->suspect_count = pages->limit;
        pages->limit = pages->limit > PAGE_KEYS_MIN ? PAGE_KEYS_MIN : 1;
        response = request_range(pages);
    }
    pages->failed = response == NULL;
    if (pages->failed) return;
    /* Copy the response, since it is valid only until the next request on pages->session. */
    arena_reset(&pages->arena);
    pages->page = copy_page(response, &pages->arena);
    pages->at = 0;
    if (response->count > 0) pages->count = pages->consumed_count + (uint64_t)response->count;
    adapt_page_limit(pages, response->n_kvs, protobuf_c_message_get_packed_size(&response->base));
    if (pages->revision == 0 && response->header != NULL) pages->revision = response->header->revision;
    if (pages->cluster_id == 0 && response->header != NULL) pages->cluster_id = response->header->cluster_id;
    if (response->n_kvs == 0) return;
    buffer_set(&pages->next, proto_bytes(response->kvs[response->n_kvs - 1]->key));
    buffer_append_byte(&pages->next, 0);
}

bool key_pages_needs_page(const struct key_pages *pages)
{
    return pages->page == NULL || (pages->at == pages->page->n_kvs && pages->page->more && keys_left(pages) > 0);
}

const Etcdserverpb__RangeResponse *key_pages_take_page(struct key_pages *pages)
{
    fetch_next_page(pages);
    if (pages->failed) return NULL;
    pages->at = pages->page->n_kvs;
    pages->consumed_count += pages->page->n_kvs;
    return pages->page;
}

void key_pages_advance(struct key_pages *pages)
{
    pages->at++;
    pages->consumed_count++;
}

const Mvccpb__KeyValue *key_pages_peek(struct key_pages *pages)
{
    if (key_pages_needs_page(pages)) fetch_next_page(pages);
    return !pages->failed && pages->at < pages->page->n_kvs ? pages->page->kvs[pages->at] : NULL;
}

bool key_pages_next_pair(struct key_pages *first, struct key_pages *second, const Mvccpb__KeyValue **a,
                         const Mvccpb__KeyValue **b)
{
    *a = key_pages_peek(first);
    *b = first->failed ? NULL : key_pages_peek(second);
    if (first->failed || second->failed || (*a == NULL && *b == NULL)) return false;
    int order = *a == NULL ? 1 : *b == NULL ? -1 : bytes_compare(proto_bytes((*a)->key), proto_bytes((*b)->key));
    if (order > 0) *a = NULL;
    if (order < 0) *b = NULL;
    if (*a != NULL) key_pages_advance(first);
    if (*b != NULL) key_pages_advance(second);
    return true;
}

void key_pages_report(const struct key_pages *first, const struct key_pages *second, const struct observer *observer,
                      const char *phase)
{
    const struct key_pages *longer = first->count >= second->count ? first : second;
    observer_progress(observer, phase, PROGRESS_KEYS, longer->consumed_count, longer->count);
}

void key_pages_free(struct key_pages *pages)
{
    buffer_free(&pages->next);
    buffer_free(&pages->end);
    arena_free(&pages->arena);
}
