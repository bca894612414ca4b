/* ---- Corruption found at run time ---- */
#include "replog/snapshot/snapshot_store_internal.h"

void snapshot_store_mark_bad(struct snapshot_store *store, uint64_t epoch, bool corrupt)
{
    if (store->failed || epoch != store->current.epoch || epoch == 0) return;
    store->needs_replacement = true;
    if (!corrupt) return;
    store->corrupt = true;
    snapshot_senders_reject(store);
}

bool snapshot_store_needs_replacement(const struct snapshot_store *store)
{
    return store->needs_replacement;
}

void snapshot_store_request_scrub(struct snapshot_store *store, uint64_t epoch)
{
    if (epoch == store->current.epoch) store->callbacks.suspect(store->user);
}
