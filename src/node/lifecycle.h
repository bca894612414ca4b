/*
 * lifecycle.h - starts parts in the order of a table, and stops them in reverse. A failed start stops the parts that
 * had started.
 */
#ifndef CORACLE_NODE_LIFECYCLE_H
#define CORACLE_NODE_LIFECYCLE_H

#include <stdint.h>

#include "base/error.h"
#include "base/logger.h"

#define LIFECYCLE_COMPONENTS_MAX 16u

struct lifecycle_failure {
    const char *component; /* static */
    const char *action;    /* static: "start" or "stop" */
    enum error error;
    char text[ERROR_TEXT_BYTES];
};

/* An error that is all zero has no failures. */
struct lifecycle_error {
    struct lifecycle_failure failures[2 * LIFECYCLE_COMPONENTS_MAX];
    uint32_t failure_count;
};

void lifecycle_error_add(struct lifecycle_error *error, const char *component, const char *action, enum error code,
                         const char *text);

/* Returns the code of the first failure, or ERR_OK if there is none. */
enum error lifecycle_error_code(const struct lifecycle_error *error);

/* Logs "could not start network", cause="…", for each failure from number `first` on, in the order in which they
   happened. */
void lifecycle_error_log(const struct lifecycle_error *error, uint32_t first, struct logger *logger);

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
