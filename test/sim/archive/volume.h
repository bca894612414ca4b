/*
 * volume.h - in-memory targets. One volume at a time is mounted at the archive's location.
 *
 * Calls block (world.block), so other actors may run between a request and its effect, and in the middle of a listing.
 */
#ifndef CORACLE_TEST_SIM_ARCHIVE_VOLUME_H
#define CORACLE_TEST_SIM_ARCHIVE_VOLUME_H

#include "backup/archive/change_file.h"
#include "backup/storage/target.h"

#define VOLUMES_MAX 8u

struct stored_object {
    char name[TARGET_NAME_BYTES];
    struct archive_object object;
    struct buffer content;
};

struct volume {
    struct stored_object **objects; /* in the order of their names */
    size_t count, capacity;
    uint64_t used_bytes, capacity_bytes;
    uint64_t removal_count; /* of change files and base backups */
    bool is_tampered;       /* the simulator has added, changed or removed an object */
    /* The catalog may list missing objects. On a full volume, expired objects are removed before the catalog records
       that. After a swap with a snapshot, it may list a base backup that was written to the other volume. */
    bool may_lack_objects;
};

/* An actor that calls the target. */
struct volume_client {
    char name[16];
    bool is_dead;    /* all calls fail without effect */
    bool is_instant; /* calls neither block nor fail */
    bool is_reader;
    uint64_t timeline_max;  /* --new-timeline */
    uint64_t troubled_ms;   /* when a call was last slow, or failed */
    uint32_t blocked_count; /* calls during which time passed */
    uint32_t failure_count;
};

struct volumes {
    struct volume items[VOLUMES_MAX];
    size_t count;
    struct volume *mounted;
    bool is_bucket; /* there are no pins, and a listing comes in pages */

    /* Failure probabilities per call, in thousandths. */
    unsigned error_rate, lie_rate;
    enum error outage; /* the error of all calls until the outage ends */
    uint64_t outage_until_ms;
    uint64_t outage_after_download_ms; /* if set, an outage this long begins when a snapshot has been downloaded */

    /* Called when a client's object appears. */
    void (*on_create)(struct volume *volume, const struct stored_object *object, uint64_t timeline_max);
};

extern struct volumes volumes;

/* Returns a volume with the objects of `source`, which may be NULL. */
struct volume *volume_new(struct volume *source);
void volume_free_all(void);
size_t volume_index(const struct volume *volume);

/* Returns a target that follows the mounts if `volume` is NULL. It borrows the client. */
struct target *volume_open(struct volume *volume, struct volume_client *client);
/* Applies the failed writes that are now due to take effect. */
void volume_land_late_writes(void);

/* These modify a volume directly, bypassing the clients. volume_put returns NULL if the name is in use. */
struct stored_object *volume_put(struct volume *volume, const char *name, struct bytes content);
void volume_delete(struct volume *volume, size_t index);
/* Flips a bit, or truncates the object. */
void volume_corrupt(struct volume *volume, struct stored_object *object);

#endif
