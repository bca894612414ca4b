#include "plan/object_table.h"

#include <stdlib.h>

#include "base/mem.h"

struct kubernetes_path undo_kubernetes_path(const struct key_plan *plan, struct bytes key)
{
    size_t size = plan->api_prefix.size;
    if (!bytes_has_prefix(key, plan->api_prefix)) return (struct kubernetes_path){.name = key};
    return kubernetes_split_path(bytes_of(key.data + size, key.size - size));
}

bool undo_kubernetes_is_chosen(const struct key_plan *plan, struct bytes key)
{
    if (plan->namespace_name == NULL) return (plan->is_exact ? bytes_equal : bytes_has_prefix)(key, plan->prefix);

    struct kubernetes_path path = undo_kubernetes_path(plan, key);
    return kubernetes_is_in_namespace(&path, bytes_of_string(plan->namespace_name));
}

/* ---- filling the table ---- */

static struct undo_object *append_object(struct object_table *table, struct bytes key)
{
    struct undo_object object = {.key = bytes_of(arena_copy(&table->arena, key.data, key.size), key.size)};
    object.path = undo_kubernetes_path(table->plan, object.key);
    object.is_chosen = undo_kubernetes_is_chosen(table->plan, object.key);
    MEM_APPEND(table->objects, table->count, table->capacity, object);
    return &table->objects[table->count - 1];
}

/* `same` is another version with the same value, or NULL. */
static struct object_version keep_version(struct object_table *table, const struct undo_object *object,
                                          const Mvccpb__KeyValue *version, const struct kubernetes_object *same)
{
    if (version == NULL) return (struct object_version){0};

    struct bytes value = proto_bytes(version->value);
    if (!object->is_chosen || object->has_same_value) value.size = 0;
    Mvccpb__KeyValue *stored = arena_alloc(&table->arena, sizeof *stored);
    mvccpb__key_value__init(stored);
    stored->key = proto_binary(object->key);
    stored->value = proto_binary(bytes_of(arena_copy(&table->arena, value.data, value.size), value.size));
    stored->create_revision = version->create_revision;
    stored->mod_revision = version->mod_revision;
    stored->lease = version->lease;

    if (same == NULL) same = kubernetes_read_object(object->path.kind, proto_bytes(version->value), &table->arena);
    return (struct object_version){.object = same, .stored = stored};
}

void object_table_add(struct object_table *table, const Mvccpb__KeyValue *then, const Mvccpb__KeyValue *now)
{
    struct undo_object *object = append_object(table, proto_bytes(then != NULL ? then->key : now->key));
    object->has_same_value =
        then != NULL && now != NULL && bytes_equal(proto_bytes(then->value), proto_bytes(now->value));
    object->then = keep_version(table, object, then, NULL);
    object->now = keep_version(table, object, now, object->has_same_value ? object->then.object : NULL);
    object->final = object->now.object;
}

static bool was_marked(const struct undo_object *object)
{
    return object != NULL && object->then.object != NULL && object->then.object->is_marked;
}

static enum object_fate fate_of(const struct object_table *table, const struct undo_object *object)
{
    const struct kubernetes_object *then = object->then.object, *now = object->now.object;
    if (then == NULL) return FATE_NEW;
    if (then->is_marked) return FATE_WAS_BEING_DELETED;
    if (!table->plan->is_exact &&
        (was_marked(object_table_namespace_of(table, object)) || was_marked(object_table_definition_of(table, object))))
        return FATE_WAS_BEING_DELETED;

    if (now == NULL) return FATE_MISSING;
    if (object->has_same_value) return FATE_UNCHANGED;
    if (!then->is_readable || !now->is_readable) return FATE_UNREADABLE;
    if (!bytes_equal(then->uid, now->uid)) return FATE_REPLACED;
    return now->is_marked ? FATE_MARKED : FATE_CHANGED;
}

void object_table_finish(struct object_table *table)
{
    for (size_t i = 0; i < table->count; i++) table->objects[i].fate = fate_of(table, &table->objects[i]);
}

void object_table_apply_plan(struct object_table *table)
{
    for (size_t i = 0; i < table->plan->count; i++) {
        const struct key_step *step = &table->plan->steps[i];
        struct undo_object *object = key_step_writes(step) ? object_table_find_key(table, step->key) : NULL;
        if (object == NULL) continue;

        object->is_written = step->action != UNDO_DELETE;
        object->final = object->is_written ? object->then.object : NULL;
    }
}

/* ---- what the cluster has afterward ---- */

static int compare_objects(const void *a, const void *b)
{
    return bytes_compare(((const struct undo_object *)a)->key, ((const struct undo_object *)b)->key);
}

static struct undo_object *search_objects(const struct object_table *table, size_t count, struct bytes key)
{
    if (count == 0) return NULL;
    return bsearch(&(struct undo_object){.key = key}, table->objects, count, sizeof *table->objects, compare_objects);
}

void object_table_forget_finals(struct object_table *table)
{
    for (size_t i = 0; i < table->count; i++) table->objects[i].final = NULL;
}

void object_table_add_final(struct object_table *table, size_t old_count, const Mvccpb__KeyValue *version)
{
    struct undo_object *object = search_objects(table, old_count, proto_bytes(version->key));
    if (object == NULL) {
        object_table_add(table, NULL, version);
    } else if (object->now.stored != NULL && object->now.stored->mod_revision == version->mod_revision) {
        object->final = object->now.object;
    } else {
        object->final = kubernetes_read_object(object->path.kind, proto_bytes(version->value), &table->arena);
    }
}

void object_table_finish_finals(struct object_table *table)
{
    if (table->count > 0) qsort(table->objects, table->count, sizeof *table->objects, compare_objects);
}

/* ---- finding objects ---- */

struct undo_object *object_table_find_key(const struct object_table *table, struct bytes key)
{
    return search_objects(table, table->count, key);
}

struct undo_object *object_table_find(const struct object_table *table, const char *kind, struct bytes namespace,
                                      struct bytes name)
{
    struct buffer key = {0};
    kubernetes_append_key(&key, table->plan->api_prefix,
                          &(struct kubernetes_path){bytes_of_string(kind), namespace, name});
    struct undo_object *object = object_table_find_key(table, buffer_bytes(&key));
    buffer_free(&key);
    return object;
}

struct undo_object *object_table_namespace_of(const struct object_table *table, const struct undo_object *object)
{
    if (object->path.namespace.size == 0) return NULL;
    return object_table_find(table, KUBERNETES_NAMESPACES, bytes_of(NULL, 0), object->path.namespace);
}

struct undo_object *object_table_definition_of(const struct object_table *table, const struct undo_object *object)
{
    struct buffer name = {0};
    struct undo_object *definition = NULL;
    if (kubernetes_append_definition_name(&name, &object->path))
        definition = object_table_find(table, KUBERNETES_DEFINITIONS, bytes_of(NULL, 0), buffer_bytes(&name));
    buffer_free(&name);
    return definition;
}

struct undo_object *object_table_claim_of(const struct object_table *table, const struct kubernetes_object *volume)
{
    if (volume == NULL || volume->volume.claim_name.size == 0) return NULL;
    return object_table_find(table, KUBERNETES_CLAIMS, volume->volume.claim_namespace, volume->volume.claim_name);
}

void object_table_free(struct object_table *table)
{
    mem_free(table->objects);
    arena_free(&table->arena);
}
