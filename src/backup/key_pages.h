/*
 * key_pages.h - reads the keys below a prefix at one revision, page by page, and walks through two such lists side by side.
 */
#ifndef CORACLE_BACKUP_KEY_PAGES_H
#define CORACLE_BACKUP_KEY_PAGES_H

#include "backup/archive/point_in_time.h"
#include "session/session.h"

struct key_pages {
    struct session *session;
    struct archive_state *archived; /* if the caller sets it, the keys come from there; borrowed */
    store_revision revision;        /* 0 stands for the current one, until the first page has come */
    uint64_t count, consumed_count; /* all keys of the list, once the first page has come; those that were taken */
    bool failed;                    /* session_error says why */
    struct buffer next, end;
    struct arena arena; /* has the page */
    const Etcdserverpb__RangeResponse *page;
    size_t at;
    size_t limit;         /* the most keys in the next page */
    size_t suspect_count; /* this many of the next keys were in a page that timed out, and are read in small ones */
};

/* The session is borrowed, and may be used for other requests in between. */
struct key_pages key_pages_of(struct session *session, struct bytes prefix, store_revision revision);
/* Returns the next key without taking it, or NULL at the end or after a failure. The key is valid until the next page is
   read, which key_pages_needs_page predicts. To continue after a failure, clear `failed`. */
const Mvccpb__KeyValue *key_pages_peek(struct key_pages *pages);
bool key_pages_needs_page(const struct key_pages *pages);
/* Takes the key that key_pages_peek has returned. */
void key_pages_advance(struct key_pages *pages);
/* Takes the next key that is in either list. *a and *b get its versions, which are valid until the next call, or NULL if that
   list lacks the key. Returns false at the end, or if a list has failed. */
bool key_pages_next_pair(struct key_pages *first, struct key_pages *second, const Mvccpb__KeyValue **a,
                         const Mvccpb__KeyValue **b);
/* Reports how far the walk through both lists is. */
void key_pages_report(const struct key_pages *first, const struct key_pages *second, const struct observer *observer,
                      const char *phase);
void key_pages_free(struct key_pages *pages);

#endif
