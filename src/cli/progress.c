#include "cli/progress.h"

#include <stdio.h>
#include <sys/param.h>

#include "cli/cli.h"
#include "cli/terminal.h"
#include "os/loop.h"

/* The time constant of the rate's moving average. */
#define RATE_WINDOW_S 5.0
#define BAR_CELLS_MIN 8u
#define BAR_CELLS_MAX 40u
/* The minimum width reserved for the numbers, so that the bar's length is stable while they change. */
#define NUMBERS_COLUMNS 50u
#define TIME_LEFT_S_MAX (100 * 3600)
#define FIELD_BYTES 96u

/* ---- the meter ---- */

bool progress_meter_update(struct progress_meter *meter, const struct observer_progress *progress, time_ns now,
                           double *rate)
{
    if (meter->draw_at == 0) meter->draw_at = now + PROGRESS_DELAY;
    bool is_new_phase = meter->sampled_at == 0 || progress->done < meter->sampled_done ||
                        strncmp(meter->phase, progress->phase, sizeof meter->phase - 1) != 0;
    if (is_new_phase) {
        *meter = (struct progress_meter){.draw_at = meter->draw_at, .sampled_at = now, .sampled_done = progress->done};
        snprintf(meter->phase, sizeof meter->phase, "%s", progress->phase);
    }
    if (now < meter->draw_at) return false;
    meter->draw_at = now + PROGRESS_REDRAW_INTERVAL;

    /* Update the rate only after a minimum interval, since shorter samples would make it erratic. */
    if (now - meter->sampled_at >= PROGRESS_REDRAW_INTERVAL / 2) {
        double elapsed_s = (double)(now - meter->sampled_at) / (double)TIME_NS_PER_S;
        double decay = RATE_WINDOW_S / (RATE_WINDOW_S + elapsed_s);
        meter->recent_amount = meter->recent_amount * decay + (double)(progress->done - meter->sampled_done);
        meter->recent_s = meter->recent_s * decay + elapsed_s;
        meter->sampled_at = now;
        meter->sampled_done = progress->done;
    }
    *rate = meter->recent_s > 0 ? meter->recent_amount / meter->recent_s : -1;
    return true;
}

/* ---- the line ---- */

/* Writes "31 MB", or a count such as "9500", "120k" or "1.2M". Returns `out`. */
static const char *format_quantity(enum progress_unit unit, double amount, char out[static CLI_SIZE_TEXT_BYTES])
{
    if (unit == PROGRESS_BYTES) return cli_size((int64_t)MIN(amount, 9e18), out);

    if (amount < 1e4) {
        snprintf(out, CLI_SIZE_TEXT_BYTES, "%.0f", amount);
    } else if (amount < 999500) {
        snprintf(out, CLI_SIZE_TEXT_BYTES, "%.0fk", amount / 1e3);
    } else {
        snprintf(out, CLI_SIZE_TEXT_BYTES, "%.1fM", amount / 1e6);
    }
    return out;
}

/* The text fields of the progress line. Each begins with the spaces that separate it from the previous one, and is
   empty if its value is unknown. */
struct progress_fields {
    char percent[FIELD_BYTES], amount[FIELD_BYTES], rate[FIELD_BYTES], time_left[FIELD_BYTES];
};

static void format_time_left(double seconds, char out[static FIELD_BYTES])
{
    if (seconds >= TIME_LEFT_S_MAX) return;
    unsigned s = (unsigned)(seconds + 0.999);
    if (s < 3600) {
        snprintf(out, FIELD_BYTES, "  %u:%02u left", s / 60, s % 60);
    } else {
        snprintf(out, FIELD_BYTES, "  %u:%02u:%02u left", s / 3600, s / 60 % 60, s % 60);
    }
}

static struct progress_fields format_fields(enum progress_unit unit, double done, double total, double rate)
{
    static const char *const nouns[] = {[PROGRESS_BYTES] = "",
                                        [PROGRESS_KEYS] = " keys",
                                        [PROGRESS_REVISIONS] = " revs",
                                        [PROGRESS_ENTRIES] = " entries"};
    struct progress_fields fields = {.percent = ""};
    char first[CLI_SIZE_TEXT_BYTES], second[CLI_SIZE_TEXT_BYTES];
    if (rate >= 0) snprintf(fields.rate, FIELD_BYTES, "  %s%s/s", format_quantity(unit, rate, first), nouns[unit]);
    if (total == 0) {
        snprintf(fields.amount, FIELD_BYTES, "  %s%s", format_quantity(unit, done, first), nouns[unit]);
        return fields;
    }

    snprintf(fields.percent, FIELD_BYTES, " %3u%%", (unsigned)(100 * done / total));
    snprintf(fields.amount, FIELD_BYTES, "  %s/%s%s", format_quantity(unit, done, first),
             format_quantity(unit, total, second), nouns[unit]);
    if (rate > 0) format_time_left((total - done) / rate, fields.time_left);
    return fields;
}

static size_t fields_columns(const struct progress_fields *fields)
{
    return strlen(fields->percent) + strlen(fields->amount) + strlen(fields->rate) + strlen(fields->time_left);
}

static void append_bar(double fraction, size_t cell_count, struct buffer *out)
{
    size_t filled = (size_t)(fraction * (double)cell_count);
    buffer_append_string(out, " [");
    for (size_t i = 0; i < cell_count; i++) buffer_append_byte(out, i < filled ? '=' : i == filled ? '>' : ' ');
    buffer_append_byte(out, ']');
}

void progress_render(const struct observer_progress *progress, double rate, size_t columns, struct buffer *out)
{
    /* The total might be an estimate that turns out too low, so raise it to at least the amount done. */
    double done = (double)progress->done, total = progress->total == 0 ? 0 : MAX((double)progress->total, done);
    struct progress_fields fields = format_fields(progress->unit, done, total, rate);
    size_t start = out->size, phase_columns = strlen(progress->phase);
    size_t beside_bar = phase_columns + strlen(" []") + MAX(fields_columns(&fields), NUMBERS_COLUMNS);

    buffer_append_string(out, progress->phase);
    if (total > 0 && beside_bar + BAR_CELLS_MIN <= columns) {
        append_bar(done / total, MIN(columns - beside_bar, BAR_CELLS_MAX), out);
    }
    if (phase_columns + fields_columns(&fields) > columns) fields.rate[0] = '\0';
    if (phase_columns + fields_columns(&fields) > columns) fields.amount[0] = '\0';
    if (phase_columns + fields_columns(&fields) > columns) fields.time_left[0] = '\0';
    buffer_append_format(out, "%s%s%s%s", fields.percent, fields.amount, fields.rate, fields.time_left);
    buffer_truncate(out, MIN(out->size, start + columns));
}

/* ---- the observer ---- */

static void progress_show(void *user, const struct observer_progress *progress)
{
    struct progress_meter *meter = user;
    if (progress == NULL) {
        *meter = (struct progress_meter){.draw_at = 0};
        terminal_clear_status();
        return;
    }

    double rate;
    if (!progress_meter_update(meter, progress, clock_now(), &rate)) return;
    size_t columns = terminal_status_columns();
    if (columns == 0) return;

    struct buffer line = {0};
    progress_render(progress, rate, columns, &line);
    terminal_show_status(buffer_bytes(&line));
    buffer_free(&line);
}

static void progress_warn(void *user, const char *text)
{
    (void)user;
    fprintf(stderr, "warning: %s\n", text);
}

const struct observer *cli_observer(void)
{
    static struct progress_meter meter;
    static const struct observer observer = {.progress = progress_show, .warn = progress_warn, .user = &meter};
    return &observer;
}
