#include "cli/etcd/etcdctl_cells.h"

#include <stdarg.h>

#include "base/types.h"
#include "cli/cli.h"

void ctl_add_cell(struct ctl_cells *cells, const char *format, ...)
{
    struct buffer text = {0};
    va_list arguments;
    va_start(arguments, format);
    buffer_append_vformat(&text, format, arguments);
    va_end(arguments);
    buffer_append_byte(&text, '\0');
    char *cell = arena_alloc(&cells->arena, text.size);
    memcpy(cell, text.data, text.size);
    buffer_append(&cells->cells, &cell, sizeof cell);
    buffer_free(&text);
}

static const char *cell_at(const struct ctl_cells *cells, size_t i)
{
    const char *cell;
    memcpy(&cell, cells->cells.data + i * sizeof cell, sizeof cell);
    return cell;
}

static size_t columns_of(const char *text)
{
    size_t count = 0;
    for (; *text != '\0'; text++) count += ((uint8_t)*text & 0xc0) != 0x80;
    return count;
}

static void append_rule(const struct ctl_cells *cells, const size_t *widths, const char *const marks[3],
                        struct buffer *out)
{
    for (size_t i = 0; i < cells->column_count; i++) {
        buffer_append_string(out, marks[i > 0]);
        for (size_t j = 0; j < widths[i] + 2; j++) buffer_append_string(out, "─");
    }
    buffer_append_format(out, "%s\n", marks[2]);
}

static void append_table(const struct ctl_cells *cells, size_t cell_count, struct buffer *out)
{
    enum { COLUMNS_MAX = 16 };
    size_t widths[COLUMNS_MAX];
    for (size_t i = 0; i < cells->column_count; i++) {
        widths[i] = columns_of(cells->heads[i]);
        for (size_t j = i; j < cell_count; j += cells->column_count) {
            size_t width = columns_of(cell_at(cells, j));
            if (width > widths[i]) widths[i] = width;
        }
    }
    append_rule(cells, widths, (const char *const[]){"┌", "┬", "┐"}, out);
    for (size_t i = 0; i < cells->column_count; i++) {
        size_t space = widths[i] - columns_of(cells->heads[i]);
        buffer_append_format(out, "│%*s%s%*s", (int)(space / 2) + 1, "", cells->heads[i], (int)(space - space / 2) + 1,
                             "");
    }
    buffer_append_string(out, "│\n");
    append_rule(cells, widths, (const char *const[]){"├", "┼", "┤"}, out);
    for (size_t i = 0; i < cell_count; i++) {
        const char *cell = cell_at(cells, i);
        size_t column = i % cells->column_count;
        buffer_append_format(out, "│%*s%s ", (int)(widths[column] - columns_of(cell)) + 1, "", cell);
        if (column + 1 == cells->column_count) buffer_append_string(out, "│\n");
    }
    append_rule(cells, widths, (const char *const[]){"└", "┴", "┘"}, out);
}

void ctl_add_size(struct ctl_cells *cells, int64_t bytes)
{
    char text[CLI_SIZE_TEXT_BYTES];
    ctl_add_cell(cells, "%s", cli_size(bytes, text));
}

void ctl_print_cells(struct ctl_cells *cells, bool as_table)
{
    struct buffer out = {0};
    size_t count = cells->cells.size / sizeof(char *);
    if (as_table) {
        append_table(cells, count, &out);
    } else {
        for (size_t i = 0; i < count; i++) {
            bool last = (i + 1) % cells->column_count == 0;
            buffer_append_format(&out, "%s%s", cell_at(cells, i), last ? "\n" : ", ");
        }
    }
    cli_print_and_free(&out);
    buffer_free(&cells->cells);
    arena_free(&cells->arena);
}
