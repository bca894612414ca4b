/*
 * watch_cursor.h - gathers the contents of a batch: records of the history for the watchers of their keys.
 */
#ifndef CORACLE_STORE_WATCH_CURSOR_H
#define CORACLE_STORE_WATCH_CURSOR_H

#include "store/store_internal.h"
#include "store/treap.h"
#include "store/watch_event.h"
#include "store/watched_ranges.h"

/* ---- batches ---- */

/* A batch takes whole revisions until it reaches one of these limits, but always at least one revision. */
#define WATCH_BATCH_EVENTS_MAX 1024u
#define WATCH_BATCH_BYTES_MAX ((uint64_t)1 << 20) /* keys and values of events, each counted once */
#define WATCH_BATCH_MATCHES_MAX 65536u            /* pairs of an event and a watched key or range */

struct watch_group {
    struct watch_target *target;
    struct watcher *catch_up_ring; /* target->slice when the batch was sealed */
    uint32_t first;                /* position in `numbers` */
    uint32_t count;
};

struct watch_match {
    uint32_t group;
    uint32_t event;
};

struct watch_batch {
    struct watch_event *events; /* with a reference to each record */
    uint32_t event_count;
    uint32_t event_capacity;
    struct watch_match *matches; /* in the order of events, until the batch is sealed */
    uint32_t match_count;
    uint32_t match_capacity;
    struct watch_group *groups;
    uint32_t group_count;
    uint32_t group_capacity;
    uint32_t *numbers;
    uint32_t number_capacity;
    uint64_t bytes; /* keys and values of the events, and of the previous versions that are wanted */
};

/* Frees the arrays of an empty batch. */
void watch_batch_free(struct watch_batch *batch);
/* Empties the batch. Frees the memory if the batch was unusually large. */
void watch_batch_clear(struct watch_batch *batch);
/* Does the same in steps. Returns true once the batch is empty. Until then its groups and numbers stay. */
bool watch_batch_clear_step(struct watch_batch *batch);

uint64_t watch_batch_memory_bytes(const struct watch_batch *batch);

/* ---- the state of the registry ---- */

/* If a walk has at most this number of targets, it compares each record with them, and doesn't search all targets. */
#define FEW_TARGETS 4u

#define SEQUENCE_UNKNOWN UINT64_MAX
#define PIN_NONE UINT32_MAX

enum watcher_state {
    WATCHER_LIVE,     /* in target->live */
    WATCHER_FUTURE,   /* in a walk that waits until the live watchers reach it */
    WATCHER_BEHIND,   /* in a walk that takes its turns */
    WATCHER_PARKED,   /* in owner->parked */
    WATCHER_CANCELED, /* in no list */
    WATCHER_REMOVED,  /* removed during a batch; stays in its list until the batch ends */
};

struct watcher {
    TAILQ_ENTRY(watcher) in_list; /* `state` says which list */
    struct watch_target *target;
    union {
        struct watch_owner *owner;
        struct watcher *next_removed; /* if removed, since the owner may be gone */
    };
    void *user;
    union {
        struct watch_cursor *cursor; /* if in a walk, except while the slice of that walk is handed out */
        /* While the slice of its walk is handed out: the next watcher of the same target, in a ring. target->slice is
           the last one. */
        struct watcher *next_in_ring;
        store_revision next_revision; /* if parked */
    };
    /* While the slice of its walk is handed out: the number of its group's events that came before the watcher
       joined. */
    uint32_t skipped;
    uint8_t state;
    uint8_t state_before; /* before it was removed */
};

struct watch_cursor {
    struct treap_link by_revision;
    TAILQ_ENTRY(watch_cursor) in_queue; /* in hub->turns while the walk is in the tree and behind */
    struct watcher_list watchers;
    store_revision revision;  /* the revision that its watchers need next */
    uint64_t sequence;        /* the history slot where that revision begins, or SEQUENCE_UNKNOWN */
    enum watcher_state state; /* of all its watchers: WATCHER_BEHIND or WATCHER_FUTURE */
};

TAILQ_HEAD(watch_cursor_list, watch_cursor);

/* The phases of watch_next. */
enum watch_phase {
    WATCH_PHASE_IDLE,
    /* A batch for the live watchers. live_revision moves when it ends. */
    WATCH_PHASE_LIVE,
    WATCH_PHASE_CATCH_UP, /* a batch for `walk` */
    WATCH_PHASE_CANCEL,   /* tells the watchers of `walk` that history lacks what they need */
};

/* The targets of a batch, if there are only a few. Otherwise all targets must be searched. */
struct few_targets {
    struct watch_target *targets[FEW_TARGETS];
    size_t count; /* FEW_TARGETS + 1 if there are too many */
};

struct watch_registry {
    struct store *store;
    struct watch_index index;
    struct watch_matches matches; /* temporary */

    store_revision live_revision;
    uint64_t live_sequence; /* the history slot after live_revision */
    uint32_t live_count;
    uint32_t behind_count; /* watchers that are behind or parked */
    uint32_t watcher_count;
    uint32_t pin; /* exists while there are live watchers */
    store_revision pin_revision;

    struct treap_link *cursors;              /* by revision, without `walk` below */
    struct watch_cursor_list catch_up_queue; /* walks that are behind; the first one is served next */
    uint32_t cursor_count;
    uint64_t priorities_drawn;

    enum watch_phase phase;
    struct watch_batch batch;
    uint64_t batch_number;
    bool gathering;                 /* the batch isn't complete yet */
    struct few_targets targets;     /* used while gathering */
    bool has_previous;              /* the versions that the gathered revision replaced can be read */
    uint64_t gathering_watchers;    /* number of watchers, in WATCH_PHASE_CATCH_UP */
    uint32_t gathering_pin;         /* used if gathering takes several turns in WATCH_PHASE_CATCH_UP */
    store_revision batch_revision;  /* the last revision of the batch */
    uint64_t batch_sequence;        /* the history slot after the batch */
    struct watch_cursor *cursor;    /* the walk of the batch, which is neither in the tree nor in `turns` */
    uint32_t group;                 /* the group that is being handed out */
    bool group_begun;               /* false if the group is next */
    struct watcher *next_live;      /* the next watcher of that group, in WATCH_PHASE_LIVE */
    struct watcher *next_in_ring;   /* the same in WATCH_PHASE_CATCH_UP; NULL at the end of the group */
    uint32_t group_skipped;         /* `missed` of the watcher that was handed events last */
    struct watch_delivery delivery; /* the delivery that is being handed out in pieces */
    uint32_t delivered_count; /* number of its events that were handed out; if all were, there is no such delivery */
    /* The group number in deliveries. Watchers that joined later are in a group of their own. */
    uint32_t delivery_group;
    struct watcher *removed;

    uint64_t records_budget;
    uint64_t bytes_budget;
};

/* Makes a walk without watchers, which is in no list. */
struct watch_cursor *watch_cursor_new(struct watch_registry *registry, store_revision revision);
/* Puts the walk into the tree, and at the end of the turns if it is behind. */
void watch_cursor_link(struct watch_registry *registry, struct watch_cursor *cursor);
/* Returns the first walk at or above `revision`, or NULL. */
struct watch_cursor *watch_cursor_from(const struct watch_registry *registry, store_revision revision);
/* Removes the walk from the tree and from the turns. */
void watch_cursor_unlink(struct watch_registry *registry, struct watch_cursor *cursor);
/* Frees a walk without watchers, which must be in no list. */
void watch_cursor_free(struct watch_registry *registry, struct watch_cursor *cursor);

/* The number of records in a slice of history for a walk that is behind. The slice continues to the end of its last
   revision. A walk with many watchers gets a longer slice, with one record for every WATCH_WATCHERS_PER_RECORD
   watchers, since starting a slice costs time for each watcher. */
#define WATCH_CATCH_UP_RECORDS_MIN 256u
#define WATCH_CATCH_UP_RECORDS_MAX 16384u
#define WATCH_WATCHERS_PER_RECORD 4u

/* Begins a batch. `walk` must have been taken out before, and is NULL in WATCH_PHASE_LIVE. */
void watch_batch_begin(struct watch_registry *registry, enum watch_phase phase, struct watch_cursor *cursor);
/* These begin a batch and gather its events: for the live watchers, or for a walk and the walks that it reaches. If a
   revision has too many changes for one turn, hub->gathering stays set. */
void watch_gather_live(struct watch_registry *registry);
void watch_gather_catch_up(struct watch_registry *registry, struct watch_cursor *cursor);
/* Continues to gather. Returns true once the batch is complete. */
bool watch_gather_resume(struct watch_registry *registry);
/* Completes the batch. Call this also to give up. */
void watch_gather_end(struct watch_registry *registry);

#endif
