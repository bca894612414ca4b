#include "volume.h"

#include <stdio.h>

#include "backup/storage/storage.h"
#include "base/check.h"
#include "base/mem.h"
#include "world.h"

#define LATE_WRITES_MAX 8u

struct handle {
    struct storage storage;
    struct volume_client *client;
    struct volume *pinned;
};

struct late_write {
    struct volume *volume; /* NULL if the slot is free */
    char name[TARGET_NAME_BYTES];
    struct buffer content;
    uint64_t at_ms, timeline_max;
};

struct volumes volumes;
static struct late_write late_writes[LATE_WRITES_MAX];

/* ---- objects ---- */

/* Returns the index of the first object that doesn't sort before the name. */
static size_t find_from(const struct volume *volume, const char *name)
{
    size_t low = 0, high = volume->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (strcmp(volume->objects[middle]->name, name) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct stored_object *find_object(const struct volume *volume, const char *name)
{
    size_t i = find_from(volume, name);
    return i < volume->count && strcmp(volume->objects[i]->name, name) == 0 ? volume->objects[i] : NULL;
}

struct stored_object *volume_put(struct volume *volume, const char *name, struct bytes content)
{
    if (find_object(volume, name) != NULL) return NULL;
    struct stored_object *object = mem_alloc(sizeof *object);
    *object = (struct stored_object){.object = archive_object_parse(name)};
    snprintf(object->name, sizeof object->name, "%s", name);
    buffer_append(&object->content, content.data, content.size);

    size_t i = find_from(volume, name);
    MEM_GROW(volume->objects, volume->count, volume->capacity);
    memmove(&volume->objects[i + 1], &volume->objects[i], (volume->count++ - i) * sizeof volume->objects[0]);
    volume->used_bytes += content.size;
    return volume->objects[i] = object;
}

void volume_delete(struct volume *volume, size_t index)
{
    struct stored_object *object = volume->objects[index];
    volume->used_bytes -= object->content.size;
    buffer_free(&object->content);
    mem_free(object);
    memmove(&volume->objects[index], &volume->objects[index + 1], (--volume->count - index) * sizeof object);
}

void volume_corrupt(struct volume *volume, struct stored_object *object)
{
    volume->is_tampered = true;
    if (object->content.size == 0) return;
    size_t offset = world_between(0, object->content.size - 1);
    if (world_chance(500)) {
        object->content.data[offset] ^= (uint8_t)(1u << world_between(0, 7));
    } else {
        volume->used_bytes -= object->content.size - offset;
        object->content.size = offset;
    }
}

struct volume *volume_new(struct volume *source)
{
    CHECK(volumes.count < VOLUMES_MAX);
    struct volume *volume = &volumes.items[volumes.count++];
    *volume = (struct volume){.capacity_bytes = UINT64_MAX};
    if (source == NULL) return volume;

    volume->is_tampered = source->is_tampered;
    volume->may_lack_objects = source->may_lack_objects = true;
    for (size_t i = 0; i < source->count; i++) {
        const struct stored_object *object = source->objects[i];
        volume_put(volume, object->name, buffer_bytes(&object->content));
    }
    return volume;
}

void volume_free_all(void)
{
    for (struct volume *volume = volumes.items; volume < volumes.items + volumes.count; volume++) {
        while (volume->count > 0) volume_delete(volume, volume->count - 1);
        mem_free(volume->objects);
    }
    for (size_t i = 0; i < LATE_WRITES_MAX; i++) buffer_free(&late_writes[i].content);
}

size_t volume_index(const struct volume *volume)
{
    return (size_t)(volume - volumes.items);
}

/* ---- calls ---- */

static struct volume *volume_of(const struct handle *handle)
{
    return handle->pinned != NULL ? handle->pinned : volumes.mounted;
}

static enum error fail_call(struct handle *handle, enum error error, char *text)
{
    handle->client->troubled_ms = world.now_ms;
    handle->client->failure_count++;
    return error_format(text, error, "%s", error_text(error));
}

/* Simulates the transit of a request or a response, which may block or fail. */
static enum error travel(struct handle *handle, char *text)
{
    struct volume_client *client = handle->client;
    if (client->is_instant) return ERR_OK;
    if (!client->is_dead && world.block(client->is_reader) > 0) {
        client->troubled_ms = world.now_ms;
        client->blocked_count++;
        if (client->is_dead) PROBE(KILLED_IN_CALL);
        if (volume_of(handle) != volumes.mounted) PROBE(SWAPPED_WHILE_PINNED);
    }
    if (client->is_dead) return fail_call(handle, ERR_IO, text);
    if (world.now_ms < volumes.outage_until_ms) return fail_call(handle, volumes.outage, text);
    return world_chance(volumes.error_rate) ? fail_call(handle, ERR_NETWORK, text) : ERR_OK;
}

static void list_range(const struct volume *volume, const char *prefix, const char *after, uint64_t salt, int part,
                       struct target_listing *out)
{
    size_t prefix_size = strlen(prefix);
    for (size_t i = find_from(volume, strcmp(after, prefix) > 0 ? after : prefix); i < volume->count; i++) {
        const struct stored_object *object = volume->objects[i];
        if (strncmp(object->name, prefix, prefix_size) != 0) break;
        if (salt == 0 || (int)(bytes_hash(bytes_of_string(object->name), salt) & 1) == part) {
            storage_add_file(out, object->name, object->content.size);
        }
    }
}

/* A listing isn't atomic. A bucket sends pages in the order of the names, and a directory has no order. */
static enum error volume_list(struct storage *storage, const char *prefix, const char *after,
                              struct target_listing *out, char *text)
{
    struct handle *handle = (struct handle *)storage;
    enum error error = travel(handle, text);
    if (error != ERR_OK) return error;

    const struct volume *volume = volume_of(handle);
    bool is_split = !handle->client->is_instant && world_chance(300);
    uint64_t salt = is_split && !volumes.is_bucket ? random_u64(&world.random) | 1 : 0;
    list_range(volume, prefix, after, salt, 0, out);
    if (!is_split || (volumes.is_bucket && out->count == 0)) return ERR_OK;

    char last[TARGET_NAME_BYTES];
    if (volumes.is_bucket) {
        out->count = world_between(1, out->count);
        after = memcpy(last, out->files[out->count - 1].name, sizeof last);
    }
    if ((error = travel(handle, text)) == ERR_OK) list_range(volume, prefix, after, salt, 1, out);
    return error;
}

static enum error volume_read(struct storage *storage, const char *name, struct storage_sink *sink, char *text)
{
    struct handle *handle = (struct handle *)storage;
    enum error error = travel(handle, text);
    if (error != ERR_OK) return error;

    const struct stored_object *object = find_object(volume_of(handle), name);
    return object == NULL ? ERR_NO_FILE : sink->write(sink, buffer_bytes(&object->content), text);
}

static enum error store_object(struct volume *volume, const char *name, struct bytes content, uint64_t timeline_max)
{
    if (find_object(volume, name) != NULL) return ERR_EXISTS;
    if (volume->used_bytes + content.size > volume->capacity_bytes) {
        volume->may_lack_objects = true;
        return ERR_NO_SPACE;
    }
    volumes.on_create(volume, volume_put(volume, name, content), timeline_max);
    return ERR_OK;
}

void volume_land_late_writes(void)
{
    for (struct late_write *write = late_writes; write < late_writes + LATE_WRITES_MAX; write++) {
        if (write->volume == NULL || world.now_ms < write->at_ms) continue;
        if (store_object(write->volume, write->name, buffer_bytes(&write->content), write->timeline_max) == ERR_OK) {
            world_trace("target", "%s lands late on volume %zu", write->name, volume_index(write->volume));
            PROBE(LATE_WRITE);
        }
        write->volume = NULL;
    }
}

static void delay_write(const struct handle *handle, const char *name, struct bytes content)
{
    struct late_write *write = &late_writes[world_between(0, LATE_WRITES_MAX - 1)];
    write->volume = volume_of(handle);
    write->at_ms = world.now_ms + world_intervals_ms(0, world_chance(500) ? 2 : 40);
    write->timeline_max = handle->client->timeline_max;
    snprintf(write->name, sizeof write->name, "%s", name);
    buffer_clear(&write->content);
    buffer_append(&write->content, content.data, content.size);
}

static enum error create_object(struct handle *handle, const char *name, struct bytes content, char *text)
{
    struct volume_client *client = handle->client;
    bool was_dead = client->is_dead;
    enum error error = travel(handle, text);
    if (error != ERR_OK && error != ERR_NO_PERMISSION && !was_dead && world_chance(300)) {
        delay_write(handle, name, content);
    }
    if (error != ERR_OK) return error;

    struct volume *volume = volume_of(handle);
    if (world_chance(volumes.lie_rate) && find_object(volume, name) == NULL) {
        PROBE(DROPPED_WRITE);
        world_trace("target", "%s is acknowledged, but dropped or corrupted", name);
        client->troubled_ms = world.now_ms;
        volume->is_tampered = true;
        if (world_chance(500)) volume_corrupt(volume, volume_put(volume, name, content));
        return ERR_OK;
    }
    error = store_object(volume, name, content, client->timeline_max);
    world_trace(client->name, "creates %s on volume %zu: %s", name, volume_index(volume), error_text(error));
    if (error == ERR_EXISTS && archive_object_parse(name).kind == OBJECT_CHANGES) PROBE(LOST_RACE);
    if (error == ERR_NO_SPACE) return fail_call(handle, error, text);
    return error == ERR_OK ? travel(handle, text) : error;
}

static enum error volume_create(struct storage *storage, const char *name, struct storage_source *source, char *text)
{
    uint8_t *data = mem_alloc(source->size_bytes);
    CHECK(source->read(source, 0, data, source->size_bytes, text) == ERR_OK);
    struct bytes content = bytes_of(data, source->size_bytes);
    enum error error = create_object((struct handle *)storage, name, content, text);
    world_digest(bytes_hash(content, error));
    mem_free(data);
    return error;
}

static enum error volume_remove(struct storage *storage, const char *name, char *text)
{
    struct handle *handle = (struct handle *)storage;
    enum error error = travel(handle, text);
    if (error != ERR_OK) return error;

    struct volume *volume = volume_of(handle);
    const struct stored_object *object = find_object(volume, name);
    if (object != NULL) {
        world_trace(handle->client->name, "removes %s from volume %zu", name, volume_index(volume));
        world_digest(bytes_hash(bytes_of_string(name), 0));
        if (object->object.kind == OBJECT_BASE_BACKUP) PROBE(BACKUP_EXPIRED);
        volume->removal_count += object->object.kind != OBJECT_END;
        volume_delete(volume, find_from(volume, name));
    }
    return travel(handle, text);
}

static enum error volume_pin(struct storage *storage, char *text)
{
    struct handle *handle = (struct handle *)storage;
    CHECK(handle->pinned == NULL);
    enum error error = travel(handle, text);
    if (error == ERR_OK) handle->pinned = volumes.mounted;
    return error;
}

static void volume_unpin(struct storage *storage)
{
    ((struct handle *)storage)->pinned = NULL;
}

static void volume_close(struct storage *storage)
{
    mem_free(storage);
}

struct target *volume_open(struct volume *volume, struct volume_client *client)
{
    struct handle *handle = mem_alloc(sizeof *handle);
    *handle = (struct handle){
        .storage = {.list = volume_list,
                    .read = volume_read,
                    .create = volume_create,
                    .remove = volume_remove,
                    .close = volume_close},
        .client = client,
        .pinned = volume,
    };
    if (volume == NULL && !volumes.is_bucket) {
        handle->storage.pin = volume_pin;
        handle->storage.unpin = volume_unpin;
    }
    return target_of_storage(WORLD_LOCATION, &handle->storage);
}
