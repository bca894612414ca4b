/*
 * top_table.h - formats a response of GET /v1/load as text. It does no I/O.
 *
 * The response is untrusted: any field may be missing or absurd, and only printable ASCII is copied from it.
 */
#ifndef CORACLE_CLI_CLUSTER_TOP_TABLE_H
#define CORACLE_CLI_CLUSTER_TOP_TABLE_H

#include "codec/json.h"

enum top_view { TOP_CLIENTS, TOP_PREFIXES, TOP_REQUESTS, TOP_SLOWEST, TOP_VIEW_COUNT };
/* These are also the names of the lists in the response. */
extern const char *const top_view_names[TOP_VIEW_COUNT];

struct top_layout {
    int columns;        /* if these are few, minor columns are left out, and names are cut */
    int lines;          /* for the rows, without the heading; one row is always shown */
    bool is_styled;     /* use the attributes of screen.h */
    bool has_selection; /* highlight the row `selected` */
    size_t selected;    /* the page with this row is shown */
};

/* Appends the period, which ended `until_s` ago, the totals, and the members. Returns the number of lines. */
int top_append_summary(const json_t *load, int64_t until_s, int columns, struct buffer *out);
void top_append_table(const json_t *load, enum top_view view, struct top_layout layout, struct buffer *out);

#endif
