/*
 * watch_cursor.h - the watch registry's internal state, its cursors into the history, and the batches of events that
 * are gathered from them. Private to src/store; watch_registry.h has the overview.
 *
 * A batch stores each event once, and for each matching target a *group* of event numbers:
 *
 *     events:   0: put a   1: put b   2: delete a   3: put c
 *     groups:   target "a": 0 2        target [a, c): 0 1 2
 *     numbers:  [ 0 2 | 0 1 2 ]        the groups' event numbers, concatenated
 *
 * Groups are in the order in which their targets first matched.
 */
#ifndef CORACLE_STORE_WATCH_CURSOR_H
#define CORACLE_STORE_WATCH_CURSOR_H

#include "store/store_internal.h"
#include "store/treap.h"
#include "store/watch_event.h"
#include "store/watched_ranges.h"

/* ---- batches ---- */

/* Whole revisions are added to a batch until it reaches one of these limits. A batch has at least one revision. */
#define WATCH_BATCH_EVENTS_MAX 1024u
#define WATCH_BATCH_BYTES_MAX ((uint64_t)1 << 20) /* keys and values of events, each counted once */
#define WATCH_BATCH_MATCHES_MAX 65536u            /* pairs of an event and a watched key or range */

/* One huge revision can exceed those limits, and many overlapping ranges would then take memory for events × ranges. So
   above this many matches, and two for each event, further ones are only counted. They are found again on delivery. */
#define WATCH_BATCH_LISTED_MATCHES_MAX (4 * WATCH_BATCH_MATCHES_MAX)

struct watch_group {
    struct watch_target *target;
    struct watcher *catch_up_ring; /* target->catch_up_ring when the batch was sealed */
    uint32_t first;                /* position in `numbers` */
    uint32_t count;
    uint32_t listed_count; /* the group's first events, which are in `numbers`; the others are of the last revision */
    bool is_listed_enough; /* an event was listed after the batch had stopped listing */
};

struct watch_match {
    uint32_t group;
    uint32_t event;
};

struct watch_batch {
    struct watch_event *events; /* with a reference to each record */
    uint32_t event_count;
    uint32_t event_capacity;
    struct watch_match *matches; /* in event order; watch_batch_seal groups them */
    uint32_t match_count;
    uint32_t match_capacity;
    struct watch_group *groups;
    uint32_t group_count;
    uint32_t group_capacity;
    uint32_t *numbers;
    uint32_t number_capacity;
    uint32_t *piece;          /* the numbers of one piece that has unlisted events; or NULL */
    bool has_stopped_listing; /* see WATCH_BATCH_LISTED_MATCHES_MAX */
    uint64_t bytes;           /* size of the keys and values of the events, including previous versions */
};

/* Frees the arrays of an empty batch. */
void watch_batch_free(struct watch_batch *batch);
/* Empties the batch. Frees the memory if the batch was unusually large. */
void watch_batch_clear(struct watch_batch *batch);
/* Like watch_batch_clear, but in bounded steps. Returns true once the batch is empty. Groups and numbers stay valid
   until then. */
bool watch_batch_clear_step(struct watch_batch *batch);

/* Returns the numbers of `count` events of the group, from its event `first` on. They are valid until the next call. If
   `first` isn't listed, the previous call must have returned the events just before it. `count` is at most
   WATCH_PIECE_EVENTS_MAX. */
const uint32_t *watch_batch_numbers(struct watch_batch *batch, const struct watch_group *group, uint32_t first,
                                    uint32_t count);

uint64_t watch_batch_memory_bytes(const struct watch_batch *batch);

/* ---- the state of the registry ---- */

/* An optimization for catch-up batches. If a batch's watchers watch at most this many distinct keys or ranges, each
   change is compared with those directly, instead of being looked up in the index of all watched ranges. */
#define FEW_TARGETS 4u

#define SEQUENCE_UNKNOWN UINT64_MAX
#define PIN_NONE UINT32_MAX

enum watcher_state {
    WATCHER_LIVE,     /* in target->live */
    WATCHER_FUTURE,   /* in a cursor ahead of the live revision */
    WATCHER_BEHIND,   /* in a cursor that is catching up */
    WATCHER_PARKED,   /* in owner->parked */
    WATCHER_CANCELED, /* in no list */
    WATCHER_REMOVED,  /* removed during a batch; stays linked until the batch finishes */
};

struct watcher {
    TAILQ_ENTRY(watcher) in_list; /* `state` determines the list */
    struct watch_target *target;
    union {
        struct watch_owner *owner;
        /* In WATCHER_REMOVED, the link in registry->removed; it overwrites `owner`, which might already be freed. */
        struct watcher *next_removed;
    };
    void *user;
    union {
        /* The cursor that this watcher belongs to, in the states WATCHER_BEHIND and WATCHER_FUTURE. During a catch-up
           batch for that cursor, next_in_ring overwrites this field. */
        struct watch_cursor *cursor;
        /* During a catch-up batch for this watcher's cursor: the next watcher of the same key or range. These watchers
           form a circular list whose tail is target->catch_up_ring. */
        struct watcher *next_in_ring;
        store_revision next_revision; /* in WATCHER_PARKED, the revision that the watcher needs next */
    };
    /* During a catch-up batch: the number of matching events at the start of the batch that this watcher must skip.
       They precede the revision at which the watcher joined the batch. */
    uint32_t skipped;
    uint8_t state;
    uint8_t state_before; /* WATCHER_REMOVED: the previous state */
};

struct watch_cursor {
    struct treap_link by_revision;
    TAILQ_ENTRY(watch_cursor) in_queue; /* link in catch_up_queue, while the cursor is in the tree and behind */
    struct watcher_list watchers;
    store_revision revision;  /* the revision that its watchers need next */
    uint64_t sequence;        /* the history slot where that revision begins, or SEQUENCE_UNKNOWN */
    enum watcher_state state; /* shared by all its watchers: WATCHER_BEHIND or WATCHER_FUTURE */
};

TAILQ_HEAD(watch_cursor_list, watch_cursor);

/* The phases of watch_next. */
enum watch_phase {
    WATCH_PHASE_IDLE,
    /* A batch for the live watchers. live_revision advances when it finishes. */
    WATCH_PHASE_LIVE,
    WATCH_PHASE_CATCH_UP, /* a batch for registry->cursor */
    WATCH_PHASE_CANCEL,   /* cancels the watchers of registry->cursor, whose revision is compacted */
};

/* The watched keys and ranges of a catch-up batch, if there are at most FEW_TARGETS. */
struct few_targets {
    struct watch_target *targets[FEW_TARGETS];
    size_t count; /* FEW_TARGETS + 1 if there are too many */
};

struct watch_registry {
    struct store *store;
    struct watch_index index;
    struct watch_matches matches; /* scratch space */

    store_revision live_revision;
    uint64_t live_sequence; /* the history slot after live_revision */
    uint32_t live_count;
    uint32_t behind_count; /* watchers that are behind or parked */
    uint32_t watcher_count;
    uint32_t pin; /* pins pin_revision while there are live watchers; otherwise PIN_NONE */
    store_revision pin_revision;

    struct treap_link *cursors;              /* ordered by revision; excludes `cursor` below */
    struct watch_cursor_list catch_up_queue; /* cursors that are behind, served round-robin */
    uint32_t cursor_count;
    uint64_t priorities_drawn;

    enum watch_phase phase;
    struct watch_batch batch;
    uint64_t batch_number;
    bool gathering;              /* the batch isn't complete yet */
    struct few_targets targets;  /* used while gathering */
    bool has_previous;           /* the versions that batch_revision superseded are still readable */
    uint64_t gathering_watchers; /* number of watchers in the catch-up batch */
    /* If gathering a revision's events takes several loop iterations, this pin keeps compaction from freeing them in
       the meantime. PIN_NONE at all other times. */
    uint32_t gathering_pin;
    store_revision batch_revision;  /* the last revision of the batch */
    uint64_t batch_sequence;        /* the history slot after the batch */
    struct watch_cursor *cursor;    /* the batch's cursor, which is in neither the tree nor the queue */
    uint32_t group;                 /* index of the group that is being delivered */
    bool group_begun;               /* false until the group's first watcher is visited */
    struct watcher *next_live;      /* the group's next watcher, in a live batch */
    struct watcher *next_in_ring;   /* the group's next watcher, in a catch-up batch; NULL at the end */
    uint32_t group_skipped;         /* watcher.skipped of the previously visited watcher */
    struct watch_delivery delivery; /* the delivery that is being split into pieces */
    uint32_t delivered_count;       /* how many events of `delivery` have been returned so far */
    /* The value for watch_delivery.group. Deliveries with the same value must have the same events. So two watchers of
       the same key or range get different values if their `skipped` counts differ. */
    uint32_t delivery_group;
    struct watcher *removed;

    bool is_held;             /* see watch_hold_batches */
    bool has_waited;          /* it was held since the latest live batch began */
    bool was_live;            /* the phase of the latest batch */
    uint32_t catch_up_credit; /* loop iterations in which watchers that are behind go before new changes */
    uint64_t records_budget;
    uint64_t bytes_budget;
};

/* Allocates an empty, unlinked cursor. */
struct watch_cursor *watch_cursor_new(struct watch_registry *registry, store_revision revision);
/* Inserts the cursor into the tree and, if it is behind, at the tail of the catch-up queue. */
void watch_cursor_link(struct watch_registry *registry, struct watch_cursor *cursor);
/* Returns the first cursor in the tree at or above `revision`, or NULL. */
struct watch_cursor *watch_cursor_from(const struct watch_registry *registry, store_revision revision);
/* Removes the cursor from the tree and from the catch-up queue. */
void watch_cursor_unlink(struct watch_registry *registry, struct watch_cursor *cursor);
/* Frees an empty, unlinked cursor. */
void watch_cursor_free(struct watch_registry *registry, struct watch_cursor *cursor);

/* A catch-up batch scans one history record for every WATCH_WATCHERS_PER_RECORD of its watchers, within these bounds.
   Starting a batch takes time for each watcher, so a batch with more watchers scans more records to amortize that time.
   The batch's last revision is always completed, even beyond the maximum. */
#define WATCH_CATCH_UP_RECORDS_MIN 256u
#define WATCH_CATCH_UP_RECORDS_MAX 16384u
#define WATCH_WATCHERS_PER_RECORD 4u

/* Begins a batch. `cursor` must be unlinked, and is NULL in WATCH_PHASE_LIVE. */
void watch_batch_begin(struct watch_registry *registry, enum watch_phase phase, struct watch_cursor *cursor);
/* These begin a batch and gather its events. watch_gather_live does so for the live watchers. watch_gather_catch_up
   does so for the watchers of `cursor`, and absorbs any other cursor whose revision the batch reaches. If a revision
   has too many changes for one loop iteration, registry->gathering stays set, and the caller must continue with
   watch_gather_resume. */
void watch_gather_live(struct watch_registry *registry);
void watch_gather_catch_up(struct watch_registry *registry, struct watch_cursor *cursor);
/* Resumes gathering. Returns true once the batch is complete. */
bool watch_gather_resume(struct watch_registry *registry);
/* Finishes gathering events into the current batch. For a catch-up batch, deducts the scanned records and bytes from
   this loop iteration's catch-up budget. Also call this function to abort gathering. */
void watch_gather_end(struct watch_registry *registry);

/* Returns the highest revision that a watcher can no longer receive by going live. A new or resumed watcher that needs
   this revision or an earlier one must catch up from the history. The result is normally the live revision. During a
   live batch it is that batch's last revision, because no watcher can join a batch in progress. */
static inline store_revision watch_live_boundary(const struct watch_registry *registry)
{
    return registry->phase == WATCH_PHASE_LIVE ? registry->batch_revision : registry->live_revision;
}

#endif
