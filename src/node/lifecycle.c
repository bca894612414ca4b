#include "node/lifecycle.h"

#include <stddef.h>

#include "base/check.h"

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
