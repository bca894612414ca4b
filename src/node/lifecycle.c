#include "node/lifecycle.h"

#include <stddef.h>
#include <stdio.h>

#include "base/check.h"

void lifecycle_error_add(struct lifecycle_error *error, const char *component, const char *action, enum error code,
                         const char *text)
{
    const uint32_t capacity = sizeof error->failures / sizeof error->failures[0];
    /* The array shouldn't fill up: it has two slots for each component, for a failed start and a failed stop. */
    if (error->failure_count == capacity) return;
    struct lifecycle_failure *failure = &error->failures[error->failure_count++];
    failure->component = component;
    failure->action = action;
    failure->error = code;
    snprintf(failure->text, sizeof failure->text, "%s", text[0] != '\0' ? text : error_text(code));
}

enum error lifecycle_error_code(const struct lifecycle_error *error)
{
    return error->failure_count > 0 ? error->failures[0].error : ERR_OK;
}

void lifecycle_error_log(const struct lifecycle_error *error, uint32_t first, struct logger *logger)
{
    for (uint32_t i = first; i < error->failure_count; i++) {
        const struct lifecycle_failure *failure = &error->failures[i];
        char event[64];
        snprintf(event, sizeof event, "could not %s %s", failure->action, failure->component);
        logger_error(logger, event, "cause=\"%s\"", failure->text);
    }
}

bool lifecycle_start(struct lifecycle *lifecycle, struct lifecycle_error *error)
{
    CHECK(lifecycle->started_count == 0 && lifecycle->component_count <= LIFECYCLE_COMPONENTS_MAX);
    for (uint32_t i = 0; i < lifecycle->component_count; i++) {
        const struct lifecycle_component *component = &lifecycle->components[i];
        char text[ERROR_TEXT_BYTES] = "";
        enum error failure = component->start(lifecycle->user, text);
        if (failure != ERR_OK) {
            lifecycle_error_add(error, component->name, "start", failure, text);
            lifecycle_stop(lifecycle, error);
            return false;
        }
        lifecycle->started_count++;
    }
    return true;
}

bool lifecycle_stop(struct lifecycle *lifecycle, struct lifecycle_error *error)
{
    bool good = true;
    while (lifecycle->started_count > 0) {
        const struct lifecycle_component *component = &lifecycle->components[--lifecycle->started_count];
        if (component->stop == NULL) continue;
        char text[ERROR_TEXT_BYTES] = "";
        enum error failure = component->stop(lifecycle->user, text);
        if (failure == ERR_OK) continue;
        lifecycle_error_add(error, component->name, "stop", failure, text);
        good = false;
    }
    return good;
}
