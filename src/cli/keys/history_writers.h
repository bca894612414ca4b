/*
 * history_writers.h - finds the user who made each change. A member knows only the requests that it received itself, so all members are
 * queried (GET /v1/audit). Changes that the members no longer have in memory are looked up in the files given with
 * --audit-log.
 */
#ifndef CORACLE_CLI_KEYS_HISTORY_WRITERS_H
#define CORACLE_CLI_KEYS_HISTORY_WRITERS_H

#include "api/rest/history_page.h"
#include "cli/call.h"
#include "store/store.h"

struct writer {
    store_revision revision;
    int64_t second; /* Unix time of the change; 0 if unknown */
    char *text;     /* for display: "alice@10.0.0.7"; NULL if unknown */
    char *json;     /* a JSON object with the audit fields that identify the change's author */
};

struct writers;

/* `files` is a comma-separated list of paths, or NULL. If a file can't be read, prints the error and returns NULL. */
struct writers *writers_new(struct call_run *run, const char *files, bool queries_members);
void writers_free(struct writers *writers);
/* Looks up who made each change in a page (newest first), and discards the previous page's results. The session must be
   open. Returns false if there is no audit log to consult. */
bool writers_look_up(struct writers *writers, const Coracle__HistoryPage *page);
/* Returns the author of the revision, or NULL if unknown. The result is valid until the next writers_look_up. */
const struct writer *writers_find(struct writers *writers, store_revision revision);
/* If writers_find has returned NULL, appends an explanation of why the authors of some changes are unknown. */
void writers_append_note(const struct writers *writers, struct buffer *out);

#endif
