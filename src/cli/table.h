/*
 * table.h - lays out text in columns that are as wide as their content, like Go's text/tabwriter.
 *
 * The text has one line per row, each with its newline, and tabs between the cells. The first row has the headings. To
 * give a column a minimum width, or to align it to the right, use a width in the format of its cells.
 */
#ifndef CORACLE_CLI_TABLE_H
#define CORACLE_CLI_TABLE_H

#include "base/bytes.h"

enum table_style {
    TABLE_PLAIN,  /* two spaces between columns. The last cell of a row may span the remaining ones. */
    TABLE_BOXED,  /* etcdctl's -w table */
    TABLE_COMMAS, /* etcdctl's -w simple, without the headings */
};

/* Replaces `text` with the table. */
void table_format(struct buffer *text, enum table_style style);

#endif
