#include "dump/import_plan.h"

#include "base/mem.h"
#include "client/blocking/key_pages.h"
#include "plan/kubernetes_undo.h"

static void note_leased_key(struct import_plan *plan, const Mvccpb__KeyValue *present, bool follows_leased_key)
{
    struct bytes key = key_plan_copy(&plan->changes, proto_bytes(present->key));
    if (!follows_leased_key)
        MEM_APPEND(plan->runs, plan->run_count, plan->run_capacity, (struct leased_run){.first = key});

    struct leased_run *run = &plan->runs[plan->run_count - 1];
    run->last = key;
    run->next_step = plan->changes.count;
    plan->leased_count++;
}

/* `entry` and `present` are the key's versions in the source and in the cluster. One of them may be NULL. */
static void plan_key(struct import_plan *plan, const struct dump_entry *entry, const Mvccpb__KeyValue *present)
{
    Mvccpb__KeyValue wanted = MVCCPB__KEY_VALUE__INIT;
    if (entry != NULL) {
        wanted.key = proto_binary(entry->key);
        wanted.value = proto_binary(entry->value);
    }
    key_plan_notice_kubernetes(&plan->changes, entry != NULL ? &wanted : NULL, present);

    if (present != NULL) {
        struct bytes key = key_plan_copy(&plan->changes, proto_bytes(present->key));
        MEM_APPEND(plan->keys, plan->key_count, plan->key_capacity, key);
    }
    if (present != NULL && present->mod_revision > plan->newest_revision) {
        plan->newest_revision = present->mod_revision;
        plan->newest_key = plan->keys[plan->key_count - 1];
    }
    if (entry != NULL || plan->deletes) {
        key_plan_key(&plan->changes, entry != NULL ? &wanted : NULL, present);
    } else {
        plan->kept_count++;
    }
}

/* A dump of only some of Kubernetes' keys, for a store that has no API server yet, is known by its values. */
static void find_kubernetes_key(struct import_plan *plan)
{
    const struct key_plan *changes = &plan->changes;
    for (size_t i = 0; i < changes->count && plan->kubernetes_key.size == 0; i++) {
        const struct key_step *step = &changes->steps[i];
        bool is_below_api = changes->api_prefix.size > 0 && bytes_has_prefix(step->key, changes->api_prefix);
        if (is_below_api || changes->second_api_prefix.size > 0 || kubernetes_value_has_magic(step->value))
            plan->kubernetes_key = step->key;
    }
}

bool import_plan_build(struct import_plan *plan, struct session *session, store_revision revision)
{
    struct key_plan *changes = &plan->changes;
    changes->is_import = true;
    if (!undo_kubernetes_find(changes, session, revision)) return false;

    struct key_pages pages = key_pages_of(session, changes->prefix, revision);
    const struct dump *source = plan->source;
    bool follows_leased_key = false;
    for (size_t next = 0;;) {
        const Mvccpb__KeyValue *present = key_pages_peek(&pages);
        const struct dump_entry *entry = next < source->count ? &source->entries[next] : NULL;
        if (pages.failed || (present == NULL && entry == NULL)) break;

        int order = entry == NULL ? 1 : present == NULL ? -1 : bytes_compare(entry->key, proto_bytes(present->key));
        bool is_leased = order > 0 && present->lease != 0;
        if (is_leased) {
            note_leased_key(plan, present, follows_leased_key);
        } else {
            plan_key(plan, order <= 0 ? entry : NULL, order >= 0 ? present : NULL);
        }
        follows_leased_key = is_leased;

        if (order <= 0) next++;
        if (order >= 0) key_pages_advance(&pages);
        observer_progress(changes->observer, "planning", PROGRESS_KEYS, pages.consumed_count, pages.count);
    }
    observer_progress_end(changes->observer);

    changes->cluster_id = pages.cluster_id;
    changes->now = pages.revision;
    find_kubernetes_key(plan);
    changes->api_prefix = bytes_of(NULL, 0); /* none of its keys may be written, so its rules don't apply */

    bool good = !pages.failed;
    key_pages_free(&pages);
    return good;
}

void import_plan_free(struct import_plan *plan)
{
    key_plan_free(&plan->changes);
    mem_free(plan->keys);
    mem_free(plan->runs);
}

size_t import_plan_bytes(const struct import_plan *plan)
{
    size_t bytes = 0;
    for (size_t i = 0; i < plan->changes.count; i++)
        bytes += plan->changes.steps[i].key.size + plan->changes.steps[i].value.size;
    return bytes;
}

struct bytes import_plan_first_key(const struct import_plan *plan)
{
    return plan->changes.prefix.size > 0 ? plan->changes.prefix : bytes_of("", 1);
}

void import_plan_set_conflict(struct import_plan *plan, struct bytes key, bool is_deletion)
{
    plan->conflict_key = key_plan_copy(&plan->changes, key);
    plan->conflict_is_deletion = is_deletion;
}
