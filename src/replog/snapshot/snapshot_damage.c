/* snapshot_damage.c - what follows if the snapshot that counts is found damaged while the member serves. */
#include "replog/snapshot/snapshot_handler_internal.h"

void snapshot_handler_mark_bad(struct snapshot_handler *handler, uint64_t epoch, bool corrupt)
{
    if (handler->failed || epoch != handler->current.epoch || epoch == 0) return;
    handler->renewing = true;
    if (!corrupt) return;
    handler->corrupt = true;
    snapshot_senders_reject(handler);
}

bool snapshot_handler_renewing(const struct snapshot_handler *handler)
{
    return handler->renewing;
}

void snapshot_handler_suspect(struct snapshot_handler *handler, uint64_t epoch)
{
    if (epoch == handler->current.epoch) handler->handler.suspect(handler->user);
}
