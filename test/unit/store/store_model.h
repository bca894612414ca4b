/*
 * store_model.h - a simple, slow model of the store: a list of all versions that were ever written.
 */
#ifndef CORACLE_TEST_STORE_MODEL_H
#define CORACLE_TEST_STORE_MODEL_H

#include "base/random.h"
#include "store/store.h"

#define MODEL_VALUE_BYTES_MAX 60u
#define MODEL_LEASES 3u /* lease IDs are below this; 0 means no lease */

struct model_version {
    uint32_t key; /* index into model.keys */
    bool is_tombstone;
    store_revision create_revision;
    store_revision mod_revision;
    int64_t version;
    uint64_t lease;
    uint32_t sub_revision;
    uint32_t value_bytes;
};

struct model {
    struct bytes *keys; /* sorted; owned, unless is_view */
    uint32_t key_count;
    struct model_version *versions; /* in the order of writing; owned, unless is_view */
    size_t version_count;
    size_t version_capacity;
    store_revision revision;
    store_revision compacted_revision;
    bool is_view;
};

/* Creates a model with `key_count` different random keys, many of which share a prefix. */
void model_init(struct model *model, struct random *random, uint32_t key_count);
void model_free(struct model *model);
/* Returns an older state of the model. The result is a view of `model`, which must outlive it and not change. */
struct model model_view_at(const struct model *model, size_t version_count, store_revision revision,
                           store_revision compacted_revision);

/* Runs one transaction of a few random changes on the model and the store. Also reads while the transaction is open. */
void model_change(struct model *model, struct store *store, struct random *random);
/* Writes the model's versions from number `from` on into a store that already has the earlier ones. */
void model_replay(const struct model *model, size_t from, struct store *store);

/* Returns the key's version at a revision, or NULL if the key doesn't exist then. */
const struct model_version *model_get(const struct model *model, uint32_t key, store_revision revision);
/* Returns the value of a version. The value depends only on the version's position in the history. */
struct bytes model_value(const struct model_version *version, uint8_t value[MODEL_VALUE_BYTES_MAX]);
void model_check_record(const struct model *model, const struct model_version *version,
                        const struct store_record *record);
/* Compares every kind of read on the store with the model, at all readable revisions if `thorough` is true, otherwise
   at some. */
void model_check(const struct model *model, const struct store *store, struct random *random, bool thorough);

#endif
