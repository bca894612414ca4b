/*
 * progress.h - the commands' progress bar, and the output of warnings from the backup services. Both go to stderr.
 *
 *      downloading [======>        ]  45%  120 MB/268 MB  31 MB/s  0:05 left
 *
 * The bar is the terminal's status line (terminal.h): it is erased before any other output, and is never written to a
 * pipe or a file. Work that finishes within PROGRESS_DELAY shows no bar.
 */
#ifndef CORACLE_CLI_PROGRESS_H
#define CORACLE_CLI_PROGRESS_H

#include "base/bytes.h"
#include "base/types.h"
#include "client/blocking/observer.h"

#define PROGRESS_DELAY (300 * TIME_NS_PER_MS)
#define PROGRESS_REDRAW_INTERVAL (200 * TIME_NS_PER_MS)

/* Returns the process-wide observer, which draws the progress bar and prints warnings. It isn't thread-safe. */
const struct observer *cli_observer(void);

/* ---- the deterministic parts ---- */

/* Measures the rate, and decides when to draw. All zero means that no work is in progress. */
struct progress_meter {
    char phase[48];
    time_ns draw_at;
    time_ns sampled_at;
    uint64_t sampled_done;
    double recent_amount, recent_s; /* exponentially weighted sums of the work done and of the elapsed time */
};

/* Returns true if the bar should be redrawn at `now`, which must be positive. If so, sets *rate to the recent progress
   per second in this phase, or to a negative number if that isn't known yet. */
bool progress_meter_update(struct progress_meter *meter, const struct observer_progress *progress, time_ns now,
                           double *rate);

/* Appends the progress line: at most `columns` ASCII characters, without a newline. If the line is too long, the bar is
   dropped first, then the rate, then the amount. If the total is unknown, only the amount and the rate are shown. */
void progress_render(const struct observer_progress *progress, double rate, size_t columns, struct buffer *out);

#endif
