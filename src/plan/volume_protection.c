#include "plan/volume_protection.h"

#include "client/blocking/key_pages.h"
#include "plan/object_table.h"

/* Adds a step to `writes` if the volume is exposed. Returns false if it can't be read or edited. */
static bool plan_protection(struct key_plan *writes, const Mvccpb__KeyValue *now, struct arena *scratch,
                            enum kubernetes_format *format)
{
    struct bytes value = proto_bytes(now->value);
    const struct kubernetes_object *object =
        kubernetes_read_object(bytes_of_string(KUBERNETES_VOLUMES), value, scratch);
    *format = object->format;
    if (!kubernetes_volume_is_exposed(&object->volume)) return object->is_readable;

    struct buffer edited = {0};
    bool is_edited = kubernetes_retain_volume(value, object->volume.policy, &edited);
    Mvccpb__KeyValue protected = *now;
    protected.value = proto_binary(buffer_bytes(&edited));
    if (is_edited) key_plan_key(writes, &protected, now);
    buffer_free(&edited);
    return is_edited;
}

static bool plan_protections(struct key_plan *writes, struct session *session, struct volume_protection *protection)
{
    struct buffer prefix = {0};
    struct arena scratch = {0};
    kubernetes_append_key(&prefix, writes->api_prefix,
                          &(struct kubernetes_path){.kind = bytes_of_string(KUBERNETES_VOLUMES)});
    struct key_pages pages = key_pages_of(session, buffer_bytes(&prefix), 0);

    protection->volume_count = protection->unreadable_count = 0;
    for (const Mvccpb__KeyValue *now; (now = key_pages_peek(&pages)) != NULL; key_pages_advance(&pages)) {
        enum kubernetes_format format;
        protection->volume_count++;
        if (!plan_protection(writes, now, &scratch, &format)) {
            protection->unreadable_count++;
            protection->unreadable_format = format;
        }
        arena_reset(&scratch);
    }

    writes->cluster_id = pages.cluster_id;
    bool good = !pages.failed;
    key_pages_free(&pages);
    arena_free(&scratch);
    buffer_free(&prefix);
    return good;
}

bool volume_protection_run(const struct key_plan *plan, struct session *session, struct volume_protection *protection)
{
    /* The controllers may still run, and change a volume between the read and the write. */
    for (bool is_finished = false; !is_finished;) {
        struct key_plan writes = {.api_prefix = plan->api_prefix, .includes_leased = true};
        bool good = plan_protections(&writes, session, protection) && key_plan_run(&writes, session, false);
        for (size_t i = 0; i < writes.done; i++) {
            protection->changed_count += key_step_writes(&writes.steps[i]);
            protection->unreadable_count += writes.steps[i].action == UNDO_TOO_LARGE;
        }
        is_finished = !writes.has_conflict;
        key_plan_free(&writes);
        if (!good) return false;
    }
    return true;
}
