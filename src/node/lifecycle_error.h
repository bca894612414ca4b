/*
 * lifecycle_error.h - one error that carries the errors of all parts, and logs them all. (ContextLifecycleError)
 *
 * Starting and stopping continue after a part failed (to stop the others), so several parts may fail.
 */
#ifndef CORACLE_NODE_LIFECYCLE_ERROR_H
#define CORACLE_NODE_LIFECYCLE_ERROR_H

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

#endif
