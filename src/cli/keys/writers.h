/*
 * writers.h - finds out who made the changes of a history. Each member knows only the requests that it got, so all
 * members are asked (GET /v1/audit). Files of the audit log have what the members have forgotten.
 */
#ifndef CORACLE_CLI_KEYS_WRITERS_H
#define CORACLE_CLI_KEYS_WRITERS_H

#include "cli/call.h"
#include "codec/json.h"

struct writer {
    store_revision revision;
    int64_t second; /* of the change; 0 if it is unknown */
    char *text;     /* for people: "alice@10.0.0.7"; NULL if nobody is known */
    char *json;     /* an object with the fields of the audit log that say who it was */
};

struct writers;

/* `files` are paths with commas between them, or NULL. Returns NULL after printing that a file can't be opened. */
struct writers *writers_new(struct call_run *run, const char *files, bool queries_members);
void writers_free(struct writers *writers);

/* Looks for the writers of a page of changes, newest first, and forgets those of the page before. The session must be
   open. Returns false if no source of names exists. */
bool writers_look_up(struct writers *writers, const json_t *changes);
/* Returns NULL if the revision's writer is unknown. The result is valid until the next look-up. */
const struct writer *writers_find(struct writers *writers, store_revision revision);
/* Appends a line that says why, if writers_find has returned NULL. */
void writers_append_note(const struct writers *writers, struct buffer *out);

#endif
