/*
 * key_pages.h - a paginated iterator over the keys with a prefix at one revision, and a merge join of two such
 * iterators.
 */
#ifndef CORACLE_CLIENT_BLOCKING_KEY_PAGES_H
#define CORACLE_CLIENT_BLOCKING_KEY_PAGES_H

#include "client/blocking/observer.h"
#include "client/blocking/session.h"

/* Keys that are read instead of a cluster's; see archive_state_keys. */
struct archived_keys {
    const Etcdserverpb__RangeResponse *(*range)(struct archived_keys *keys, const Etcdserverpb__RangeRequest *request);
    bool (*has_values)(const struct archived_keys *keys, struct bytes prefix);
};

struct key_pages {
    struct session *session;
    /* If set, keys are read from this restored archive state instead of the cluster; borrowed. */
    struct archived_keys *archived;
    store_revision revision; /* the revision to read; if it is 0, the first page sets it to the current revision */
    uint64_t cluster_id;     /* from the first page that a cluster has sent; 0 until then */
    uint64_t count, consumed_count; /* total keys, known after the first page; keys consumed so far */
    bool failed;                    /* session_error has the reason */
    struct buffer next, end;
    struct arena arena; /* holds the current page */
    const Etcdserverpb__RangeResponse *page;
    size_t at;
    Etcdserverpb__RangeRequest request; /* the options of each page; its limit is for all pages together, or 0 */
    size_t limit, limit_max;            /* the maximum number of keys in the next page, and in any page */
    size_t page_bytes;                  /* the size that a page should have */
    /* A page that timed out or was too large is read again in smaller pages. This counts its keys that are still
       unread. */
    size_t suspect_count;
    bool retries_timeouts; /* off for a command that must end within its --timeout */
};

/* Creates an iterator. The session is borrowed, and may be used for other requests during the iteration. */
struct key_pages key_pages_of(struct session *session, struct bytes prefix, store_revision revision);
/* Like key_pages_of, for exactly this key, which isn't empty. */
struct key_pages key_pages_of_key(struct session *session, struct bytes key, store_revision revision);
/* Creates an iterator for a request that ascends by key. The first page has up to `limit_max` keys, so that a small range
   takes one request. No page exceeds a few times `page_bytes`, unless it has only one key. */
struct key_pages key_pages_of_request(struct session *session, const Etcdserverpb__RangeRequest *request,
                                      size_t limit_max, size_t page_bytes);
/* Returns the next key without consuming it, or NULL at the end or after a failure. The key is valid until the next
   page is fetched; key_pages_needs_page returns true before that happens. To retry after a failure, clear `failed`. */
const Mvccpb__KeyValue *key_pages_peek(struct key_pages *pages);
bool key_pages_needs_page(const struct key_pages *pages);
/* Fetches the next page, and consumes all its keys. Requires key_pages_needs_page. Returns NULL after a failure. The page
   is valid until the next one is fetched. */
const Etcdserverpb__RangeResponse *key_pages_take_page(struct key_pages *pages);
/* Consumes the key that key_pages_peek returned. */
void key_pages_advance(struct key_pages *pages);
/* Advances the merge join: consumes the lowest key of the two iterators. Sets *a and *b to that key's key-value pair in
   `first` and `second`, or to NULL if the iterator lacks the key. They are valid until either iterator is used again.
   Returns false at the end, or if either iterator has failed. */
bool key_pages_next_pair(struct key_pages *first, struct key_pages *second, const Mvccpb__KeyValue **a,
                         const Mvccpb__KeyValue **b);
/* Reports the progress of a merge join. */
void key_pages_report(const struct key_pages *first, const struct key_pages *second, const struct observer *observer,
                      const char *phase);
void key_pages_free(struct key_pages *pages);

#endif
