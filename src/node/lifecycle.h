/*
 * lifecycle.h - starts a node's components in order, stops them in reverse, and collects their errors.
 *
 * If a component fails to start, those that have already started are stopped. Stopping continues after a failure, so
 * one lifecycle_error may hold several failures.
 */
#ifndef CORACLE_NODE_LIFECYCLE_H
#define CORACLE_NODE_LIFECYCLE_H

#include <stdint.h>

#include "base/error.h"
#include "base/logger.h"

#define LIFECYCLE_COMPONENTS_MAX 16u

struct lifecycle_failure {
    const char *component; /* the component's name; a static string */
    const char *action;    /* static: "start" or "stop" */
    enum error error;
    char text[ERROR_TEXT_BYTES];
};

/* Zero-initialize before use. */
struct lifecycle_error {
    struct lifecycle_failure failures[2 * LIFECYCLE_COMPONENTS_MAX];
    uint32_t failure_count;
};

void lifecycle_error_add(struct lifecycle_error *error, const char *component, const char *action, enum error code,
                         const char *text);

/* Returns the code of the first failure, or ERR_OK if there is none. */
enum error lifecycle_error_code(const struct lifecycle_error *error);

/* Logs each failure from index `first` on, in order, as "could not start network" with a `cause` field. */
void lifecycle_error_log(const struct lifecycle_error *error, uint32_t first, struct logger *logger);

struct lifecycle_component {
    const char *name;
    /* On failure, describes the error in `text`, and must leave nothing to be stopped. */
    enum error (*start)(void *user, char text[static ERROR_TEXT_BYTES]);
    enum error (*stop)(void *user, char text[static ERROR_TEXT_BYTES]); /* NULL if there is nothing to do */
};

struct lifecycle {
    const struct lifecycle_component *components; /* in dependency order; borrowed */
    uint32_t component_count;                     /* at most LIFECYCLE_COMPONENTS_MAX */
    void *user;
    uint32_t started_count;
};

/* Returns false if a component failed. The components before it are then stopped again, and `error` holds all
   failures. */
bool lifecycle_start(struct lifecycle *lifecycle, struct lifecycle_error *error);
/* Stops all started components, even if some fail to stop. A second call does nothing. */
bool lifecycle_stop(struct lifecycle *lifecycle, struct lifecycle_error *error);

#endif
