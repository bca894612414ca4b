#include "cli/cluster/top_table.h"

#include <math.h>
#include <stdlib.h>
#include <sys/param.h>
#include <time.h>

#include "base/types.h"
#include "cli/screen.h"

#define CELL_BYTES 32
#define LABEL_BYTES 512
#define GAP_COLUMNS 2
/* Columns are left out to give names this much space. Longer names may be cut. */
#define NAME_COLUMNS_MIN 35
/* The largest number that top_format_quantity has a unit for. A server could send any. */
#define QUANTITY_MAX 999e12
/* Longer periods are shown in minutes. */
#define SHOWN_SECONDS_MAX 119

const char *const top_view_names[TOP_VIEW_COUNT] = {"clients", "prefixes", "requests", "slowest"};

enum top_unit { UNIT_SHARE, UNIT_COUNT, UNIT_RATE, UNIT_BYTES, UNIT_BYTE_RATE, UNIT_MS, UNIT_TIME };

struct top_column {
    const char *heading; /* padded to the column's width */
    const char *field;
    enum top_unit unit;
    int rank; /* the highest is left out first */
};

#define TOP_COLUMN_COUNT 9
static const struct top_column load_columns[TOP_COLUMN_COUNT] = {
    {"SHARE", "share", UNIT_SHARE, 0},
    {"REQ/s", "requests", UNIT_RATE, 1},
    {" IN/s", "bytes_received", UNIT_BYTE_RATE, 6},
    {"OUT/s", "bytes_sent", UNIT_BYTE_RATE, 2},
    {"KEYS/s", "keys_visited", UNIT_RATE, 3},
    {"WATCH", "watches", UNIT_COUNT, 5},
    {"EVENT/s", "events", UNIT_RATE, 7},
    {"LEASE/s", "leases", UNIT_RATE, 8},
    {"ERR/s", "errors", UNIT_RATE, 4},
};
static const struct top_column slowest_columns[TOP_COLUMN_COUNT] = {
    {"    TIME", "time", UNIT_TIME, 1},       {"TOTAL", "total_ms", UNIT_MS, 0},
    {"QUEUE", "queue_ms", UNIT_MS, 2},        {" RAFT", "consensus_ms", UNIT_MS, 3},
    {" WORK", "work_ms", UNIT_MS, 4},         {" SEND", "sending_ms", UNIT_MS, 5},
    {" KEYS", "keys_visited", UNIT_COUNT, 7}, {"RETURNED", "keys_returned", UNIT_COUNT, 8},
    {" SIZE", "bytes", UNIT_BYTES, 6},
};

/* ---- numbers ---- */

static double top_number(const json_t *object, const char *field)
{
    const char *fraction = json_number_text(json_object_get(object, field));
    double value = fraction != NULL ? strtod(fraction, NULL) : (double)json_get_integer(object, field);
    return fmin(fmax(value, 0), QUANTITY_MAX);
}

/* Writes at most four characters and the unit: "0.3", "17", "1.2k" or "340M". Returns `out`. The thresholds
   are where rounding would give "1000", "0" and "10". */
static const char *top_format_quantity(double value, const char *unit, char out[static CELL_BYTES])
{
    static const char *const prefixes[] = {"", "k", "M", "G", "T"};
    size_t power = 0;
    for (; value >= 999.5 && power + 1 < ARRAY_COUNT(prefixes); power++) value /= 1000;
    if (value > 0 && value < 0.05) {
        text_format(out, CELL_BYTES, "<.1%s", unit);
    } else {
        text_format(out, CELL_BYTES, value < 9.95 ? "%.2g%s%s" : "%.0f%s%s", round(value * 10) / 10, prefixes[power],
                    unit);
    }
    return out;
}

static const char *top_format_cell(const json_t *row, const struct top_column *column, double seconds,
                                   char out[static CELL_BYTES])
{
    double value = top_number(row, column->field);
    if (value == 0 && column->unit != UNIT_SHARE) return "-";
    switch (column->unit) {
    case UNIT_SHARE:
        text_format(out, CELL_BYTES, "%s%.0f%%", json_get_flag(row, "estimated") ? "~" : "", 100 * fmin(value, 1));
        break;
    case UNIT_COUNT:
        return top_format_quantity(value, "", out);
    case UNIT_RATE:
        return top_format_quantity(value / seconds, "", out);
    case UNIT_BYTES:
        return top_format_quantity(value, "B", out);
    case UNIT_BYTE_RATE:
        return top_format_quantity(value / seconds, "B", out);
    case UNIT_MS:
        return value < 999 ? top_format_quantity(value, "ms", out) : top_format_quantity(value / 1000, "s", out);
    case UNIT_TIME: {
        struct tm local = {0};
        localtime_r(&(time_t){(time_t)value}, &local);
        strftime(out, CELL_BYTES, "%T", &local);
        break;
    }
    }
    return out;
}

/* ---- names ---- */

/* What follows the numbers of a row. If the details don't fit beside the names, each gets a line of its own. */
struct top_label {
    char name[LABEL_BYTES], detail[LABEL_BYTES];
};

static struct top_label top_label_of(const json_t *row, enum top_view view)
{
    const char *user = json_get_text(row, "user"), *program = json_get_text(row, "program");
    char client[LABEL_BYTES];
    text_format(client, sizeof client, "%s%s%s%s%s", user, user[0] != '\0' ? "@" : "", json_get_text(row, "host"),
                program[0] != '\0' ? " " : "", program);

    struct top_label label = {0};
    if (view == TOP_CLIENTS) {
        text_format(label.name, LABEL_BYTES, "%s", client);
        text_format(label.detail, LABEL_BYTES, "%s", json_get_text(row, "mostly"));
    } else if (view == TOP_PREFIXES) {
        text_format(label.name, LABEL_BYTES, "%s%s", json_get_text(row, "prefix"),
                    json_get_flag(row, "subtotal") ? " (all)" : "");
    } else if (view == TOP_REQUESTS) {
        text_format(label.name, LABEL_BYTES, "%s", json_get_text(row, "request"));
    } else {
        const char *key = json_get_text(row, "key");
        text_format(label.name, LABEL_BYTES, "%s", client);
        text_format(label.detail, LABEL_BYTES, "%s%s, at %s%s%s", json_get_flag(row, "failed") ? "failed " : "",
                    json_get_text(row, "request"), json_get_text(row, "node_id"), key[0] != '\0' ? ", key " : "", key);
    }
    return label;
}

/* Moves `line` to `out`, cut to `columns`. All text from the server passes through here, so that it can't
   send escape sequences to the terminal. */
static void top_end_line(struct buffer *line, int columns, const char *style, struct buffer *out)
{
    while (line->size > 0 && line->data[line->size - 1] == ' ') line->size--;
    bool is_cut = line->size > (size_t)columns;
    size_t size = is_cut ? (size_t)columns - 1 : line->size;

    buffer_append_string(out, style);
    for (size_t i = 0; i < size; i++) {
        buffer_append_byte(out, line->data[i] >= ' ' && line->data[i] <= '~' ? line->data[i] : '?');
    }
    if (is_cut) buffer_append_string(out, "…");
    if (!is_cut && style[0] != '\0') buffer_append_format(out, "%*s", columns - (int)size, "");
    buffer_append_byte(out, '\n');
    buffer_free(line);
}

/* ---- the summary ---- */

static void top_append_duration(double seconds, struct buffer *out)
{
    if (seconds <= SHOWN_SECONDS_MAX) {
        buffer_append_format(out, "%.0f s", seconds);
    } else {
        buffer_append_format(out, "%.0f min", seconds / 60);
    }
}

int top_append_summary(const json_t *load, int64_t until_s, int columns, struct buffer *out)
{
    struct buffer line = {0}, missing = {0};
    const json_t *total = json_object_get(load, "total"), *member;
    double seconds = fmax(top_number(load, "seconds"), 1);
    char requests[CELL_BYTES], received[CELL_BYTES], sent[CELL_BYTES];
    if (until_s == 0) buffer_append_string(&line, "Last ");
    top_append_duration(top_number(load, "seconds"), &line);
    if (until_s > 0) {
        buffer_append_string(&line, ", until ");
        top_append_duration((double)until_s, &line);
        buffer_append_string(&line, " ago");
    }
    buffer_append_format(&line, ": %s requests/s, %s in, %s out",
                         top_format_quantity(top_number(total, "requests") / seconds, "", requests),
                         top_format_quantity(top_number(total, "bytes_received") / seconds, "B/s", received),
                         top_format_quantity(top_number(total, "bytes_sent") / seconds, "B/s", sent));
    top_end_line(&line, columns, "", out);

    size_t index;
    json_array_foreach (json_object_get(load, "members"), index, member) {
        const char *name = json_get_text(member, "node_id");
        if (json_get_flag(member, "responded")) {
            buffer_append_format(&line, "%s %s %.0f%%", line.size == 0 ? "Busy:" : ",", name,
                                 100 * top_number(member, "busy"));
        } else {
            buffer_append_format(&missing, "%s %s", missing.size == 0 ? "No response, so not counted:" : ",", name);
        }
    }
    if (line.size > 0)
        buffer_append_format(&line, "; %.0f%% of that is counted for clients", 100 * top_number(total, "share"));
    top_end_line(&line, columns, "", out);
    if (missing.size == 0) return 2;
    top_end_line(&missing, columns, "", out);
    return 3;
}

/* ---- tables ---- */

struct top_table {
    const struct top_column *columns;
    bool is_hidden[TOP_COLUMN_COUNT];
    int numbers_width, name_width, detail_width;
};

static bool top_is_column_empty(const json_t *rows, const struct top_column *column)
{
    for (size_t i = 0; i < json_array_size(rows); i++) {
        if (top_number(json_array_get(rows, i), column->field) > 0) return false;
    }
    return true;
}

/* Hides columns until the numbers take at most `width`. The columns of rank 0 and 1 always stay. */
static void top_hide_columns(struct top_table *table, const json_t *rows, int width, bool only_empty)
{
    for (int rank = TOP_COLUMN_COUNT - 1; rank > 1 && table->numbers_width > width; rank--) {
        size_t i = 0;
        while (table->columns[i].rank != rank) i++;
        if (table->is_hidden[i] || (only_empty && !top_is_column_empty(rows, &table->columns[i]))) continue;
        table->is_hidden[i] = true;
        table->numbers_width -= (int)strlen(table->columns[i].heading) + GAP_COLUMNS;
    }
}

static struct top_table top_fit_table(const json_t *rows, enum top_view view, int columns)
{
    struct top_table table = {.columns = view == TOP_SLOWEST ? slowest_columns : load_columns};
    for (size_t i = 0; i < TOP_COLUMN_COUNT; i++)
        table.numbers_width += (int)strlen(table.columns[i].heading) + GAP_COLUMNS;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        struct top_label label = top_label_of(json_array_get(rows, i), view);
        table.name_width = MAX(table.name_width, (int)strlen(label.name));
        table.detail_width = MAX(table.detail_width, (int)strlen(label.detail) + GAP_COLUMNS);
    }
    top_hide_columns(&table, rows, columns - MAX(table.name_width + table.detail_width, NAME_COLUMNS_MIN), true);
    top_hide_columns(&table, rows, columns - MIN(table.name_width, NAME_COLUMNS_MIN), false);
    return table;
}

/* Appends the headings if `row` is NULL. */
static void top_append_numbers(const struct top_table *table, const json_t *row, double seconds, struct buffer *line)
{
    for (size_t i = 0; i < TOP_COLUMN_COUNT; i++) {
        if (table->is_hidden[i]) continue;
        const struct top_column *column = &table->columns[i];
        char cell[CELL_BYTES];
        const char *text = row != NULL ? top_format_cell(row, column, seconds, cell) : column->heading;
        buffer_append_format(line, "%*s%*s", (int)strlen(column->heading), text, GAP_COLUMNS, "");
    }
}

void top_append_table(const json_t *load, enum top_view view, struct top_layout layout, struct buffer *out)
{
    static const char *const headings[][2] = {
        {"CLIENT", "MOSTLY"}, {"PREFIX", ""}, {"REQUEST", ""}, {"CLIENT", "REQUEST"}};
    const json_t *rows = json_object_get(load, top_view_names[view]);
    struct top_table table = top_fit_table(rows, view, layout.columns);
    int spare = layout.columns - table.numbers_width - table.name_width;
    bool wraps = headings[view][1][0] != '\0' && spare < MIN(table.detail_width, 2 * NAME_COLUMNS_MIN);

    struct buffer line = {0};
    top_append_numbers(&table, NULL, 1, &line);
    buffer_append_format(&line, "%-*s  %s", table.name_width, headings[view][0], wraps ? "" : headings[view][1]);
    top_end_line(&line, layout.columns, layout.is_styled ? SCREEN_BOLD : "", out);
    if (json_array_size(rows) == 0) buffer_append_string(out, "(none in this period)\n");

    size_t page_rows = (size_t)MAX(1, wraps ? layout.lines / 2 : layout.lines);
    size_t first = layout.selected - layout.selected % page_rows;
    for (size_t i = first; i < MIN(first + page_rows, json_array_size(rows)); i++) {
        struct top_label label = top_label_of(json_array_get(rows, i), view);
        top_append_numbers(&table, json_array_get(rows, i), fmax(top_number(load, "seconds"), 1), &line);
        buffer_append_format(&line, "%-*s  %s", table.name_width, label.name, wraps ? "" : label.detail);
        top_end_line(&line, layout.columns, layout.has_selection && i == layout.selected ? SCREEN_REVERSE : "", out);
        if (!wraps || label.detail[0] == '\0') continue;

        int indent = (int)strlen(table.columns[0].heading) + GAP_COLUMNS;
        buffer_append_format(&line, "%*s%s%s", indent, "", view == TOP_CLIENTS ? "mostly " : "", label.detail);
        top_end_line(&line, layout.columns, layout.is_styled ? SCREEN_DIM : "", out);
    }
}
