#include "cli/table.h"

#include <sys/param.h>

#define COLUMNS_MAX 16u /* further tabs belong to the last cell */

struct table_cell {
    const char *text;
    int size_bytes, width;
    size_t row, column;
    bool ends_row;
};

/* Reads the cell that follows `cell`, which starts zeroed, and advances *at. Returns false at the end. */
static bool table_next_cell(const char **at, struct table_cell *cell)
{
    if (**at == '\0') return false;
    size_t column = cell->text == NULL || cell->ends_row ? 0 : cell->column + 1;
    *cell = (struct table_cell){.text = *at, .row = cell->row + cell->ends_row, .column = column};
    cell->size_bytes = (int)strcspn(*at, column + 1 < COLUMNS_MAX ? "\t\n" : "\n");
    for (int i = 0; i < cell->size_bytes; i++) cell->width += (*(*at)++ & 0xc0) != 0x80; /* counts UTF-8 characters */
    cell->ends_row = **at == '\0' || *(*at)++ == '\n';
    return true;
}

static void table_append_rule(struct buffer *out, const int *widths, const char *left, const char *middle,
                              const char *right)
{
    for (size_t i = 0; i < COLUMNS_MAX && widths[i] > 0; i++) {
        buffer_append_string(out, i == 0 ? left : middle);
        for (int j = 0; j < widths[i] + 2; j++) buffer_append_string(out, "─");
    }
    buffer_append_format(out, "%s\n", right);
}

static void table_append_cell(struct buffer *out, struct table_cell cell, const int *widths, enum table_style style)
{
    int padding = widths[cell.column] - cell.width;
    if (style == TABLE_BOXED) {
        int before = cell.row == 0 ? padding / 2 : padding;
        buffer_append_format(out, "│ %*s%.*s%*s ", before, "", cell.size_bytes, cell.text, padding - before, "");
        if (cell.ends_row) buffer_append_string(out, "│\n");
        if (cell.ends_row && cell.row == 0) table_append_rule(out, widths, "├", "┼", "┤");
    } else if (style == TABLE_PLAIN && !cell.ends_row) {
        buffer_append_format(out, "%.*s%*s  ", cell.size_bytes, cell.text, padding, "");
    } else if (style == TABLE_PLAIN || cell.row > 0) {
        buffer_append_format(out, "%.*s%s", cell.size_bytes, cell.text, cell.ends_row ? "\n" : ", ");
    }
}

void table_format(struct buffer *text, enum table_style style)
{
    int widths[COLUMNS_MAX] = {0};
    const char *at = buffer_string(text);
    for (struct table_cell cell = {0}; table_next_cell(&at, &cell);) {
        if (style == TABLE_BOXED || !cell.ends_row) widths[cell.column] = MAX(widths[cell.column], cell.width);
    }

    struct buffer out = {0};
    at = buffer_string(text);
    if (style == TABLE_BOXED) table_append_rule(&out, widths, "┌", "┬", "┐");
    for (struct table_cell cell = {0}; table_next_cell(&at, &cell);) table_append_cell(&out, cell, widths, style);
    if (style == TABLE_BOXED) table_append_rule(&out, widths, "└", "┴", "┘");
    buffer_free(text);
    *text = out;
}
