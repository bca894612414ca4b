#include "backup/observer.h"

#include <stdarg.h>
#include <stdio.h>

void observer_progress(const struct observer *observer, const char *phase, enum progress_unit unit, uint64_t done,
                       uint64_t total)
{
    if (observer == NULL || observer->progress == NULL) return;
    observer->progress(observer->user, &(struct progress){.phase = phase, .unit = unit, .done = done, .total = total});
}

void observer_progress_end(const struct observer *observer)
{
    if (observer != NULL && observer->progress != NULL) observer->progress(observer->user, NULL);
}

void observer_warn(const struct observer *observer, const char *format, ...)
{
    if (observer == NULL || observer->warn == NULL) return;

    char text[2048];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    observer->warn(observer->user, text);
}
