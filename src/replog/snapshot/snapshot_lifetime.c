/* ---- Construction and destruction ---- */
#include "base/mem.h"
#include "replog/snapshot/snapshot_store_internal.h"

struct snapshot_store *snapshot_store_new(const struct snapshot_store_config *config,
                                          const struct snapshot_store_callbacks *callbacks, void *user)
{
    struct snapshot_store *store = mem_alloc_zero(sizeof *store);
    store->config = *config;
    store->callbacks = *callbacks;
    store->user = user;
    store->next_epoch = 1;
    store->create_finished = snapshot_receive_proceed;
    char *path = path_join(config->directory, "metadata");
    slot_file_init(&store->metadata_file, path, SNAPSHOT_METADATA_MAGIC, SNAPSHOT_METADATA_VERSION);
    mem_free(path);
    return store;
}

void snapshot_store_stop(struct snapshot_store *store)
{
    store->failed = true;
}

void snapshot_store_free(struct snapshot_store *store)
{
    if (store == NULL) return;
    snapshot_create_free(store);
    snapshot_receive_free(store);
    snapshot_senders_free(store);
    mem_free(store->removal.path);
    mem_free(store->olds);
    slot_file_free(&store->metadata_file);
    mem_free(store);
}

bool snapshot_store_idle(const struct snapshot_store *store)
{
    return !store->create.task.active && !store->receive.task.active && !store->removal.active &&
           snapshot_senders_idle(store);
}
