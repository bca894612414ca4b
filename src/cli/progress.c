#include "cli/progress.h"

#include <stdio.h>
#include <unistd.h>

#include "os/clock.h"

#define REDRAW_INTERVAL (200 * TIME_NS_PER_MS)

static time_ns drawn_at;

static void progress_draw(void *user, const struct progress *progress)
{
    (void)user;
    if (progress == NULL) {
        if (drawn_at != 0) dprintf(STDERR_FILENO, "\n");
        drawn_at = 0;
    } else if (clock_now() >= drawn_at + REDRAW_INTERVAL && isatty(STDERR_FILENO)) {
        drawn_at = clock_now();
        dprintf(STDERR_FILENO, "\r%.1f of %.1f MB", (double)progress->done / 1e6, (double)progress->total / 1e6);
    }
}

static void progress_warn(void *user, const char *text)
{
    progress_draw(user, NULL);
    fprintf(stderr, "warning: %s\n", text);
}

const struct observer *cli_observer(void)
{
    static const struct observer observer = {.progress = progress_draw, .warn = progress_warn};
    return &observer;
}
