/*
 * lifecycle.h - starts parts in the order of a table, and stops them in reverse. A failed start stops the parts that
 * had started.
 */
#ifndef CORACLE_NODE_LIFECYCLE_H
#define CORACLE_NODE_LIFECYCLE_H

#include "node/lifecycle_error.h"

struct lifecycle_component {
    const char *name;
    /* `text` gets the reason of a failure. After a failure, the part has nothing left to stop. */
    enum error (*start)(void *user, char text[static ERROR_TEXT_BYTES]);
    enum error (*stop)(void *user, char text[static ERROR_TEXT_BYTES]); /* NULL if there is nothing to do */
};

struct lifecycle {
    const struct lifecycle_component *components; /* each part comes after those that it needs; borrowed */
    uint32_t component_count;                     /* at most LIFECYCLE_COMPONENTS_MAX */
    void *user;
    uint32_t started_count;
};

/* Returns false if a part failed: then the parts before it were stopped again, and `error` has all failures. */
bool lifecycle_start(struct lifecycle *lifecycle, struct lifecycle_error *error);
/* Stops all parts that started, even if one of them fails to stop. A second call does nothing. */
bool lifecycle_stop(struct lifecycle *lifecycle, struct lifecycle_error *error);

#endif
