#include "store/watch_hub.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"

static struct watch_cursor *cursor_of_link(const struct treap_link *link)
{
    return CONTAINER_OF((struct treap_link *)link, struct watch_cursor, by_revision);
}

static int compare_cursors(const struct treap_link *a, const struct treap_link *b)
{
    store_revision revision_a = cursor_of_link(a)->revision;
    store_revision revision_b = cursor_of_link(b)->revision;
    return (revision_a > revision_b) - (revision_a < revision_b);
}

static const struct treap_order cursor_order = {.compare = compare_cursors};

struct watch_cursor *watch_cursor_from(const struct watch_registry *registry, store_revision revision)
{
    struct watch_cursor *best = NULL;
    for (const struct treap_link *link = registry->cursors; link;) {
        struct watch_cursor *cursor = cursor_of_link(link);
        if (cursor->revision >= revision) {
            best = cursor;
            link = link->left;
        } else {
            link = link->right;
        }
    }
    return best;
}

struct watch_cursor *watch_cursor_new(struct watch_registry *registry, store_revision revision)
{
    struct watch_cursor *cursor = mem_alloc(sizeof *cursor);
    *cursor = (struct watch_cursor){.revision = revision, .sequence = SEQUENCE_UNKNOWN, .state = WATCHER_FUTURE};
    cursor->by_revision.priority = (uint32_t)random_mix(registry->index.seed ^ ++registry->priorities_drawn);
    TAILQ_INIT(&cursor->watchers);
    registry->cursor_count++;
    return cursor;
}

void watch_cursor_free(struct watch_registry *registry, struct watch_cursor *cursor)
{
    CHECK(TAILQ_EMPTY(&cursor->watchers));
    registry->cursor_count--;
    mem_free(cursor);
}

void watch_cursor_link(struct watch_registry *registry, struct watch_cursor *cursor)
{
    treap_insert(&registry->cursors, &cursor->by_revision, &cursor_order);
    if (cursor->state == WATCHER_BEHIND) TAILQ_INSERT_TAIL(&registry->catch_up_queue, cursor, in_queue);
}

void watch_cursor_unlink(struct watch_registry *registry, struct watch_cursor *cursor)
{
    treap_remove(&registry->cursors, &cursor->by_revision, &cursor_order);
    if (cursor->state == WATCHER_BEHIND) TAILQ_REMOVE(&registry->catch_up_queue, cursor, in_queue);
}
