/*
 * audit_fields.h - formats requests and commands as JSON fields for the audit log. Each field starts with a comma.
 * Values, passwords and password hashes are never written, and the size of the output is bounded.
 */
#ifndef CORACLE_API_AUDIT_AUDIT_FIELDS_H
#define CORACLE_API_AUDIT_AUDIT_FIELDS_H

#include <protobuf-c/protobuf-c.h>

#include "http/http1.h"
#include "kv/command.h"

/* Longer keys and names are truncated. */
#define AUDIT_TEXT_BYTES_MAX 1024u
/* A key list is split once its line reaches this size. */
#define AUDIT_LIST_BYTES_MAX 6000u

/* Appends the text as the JSON field "NAME", or as "NAME_base64" if it isn't UTF-8. If the text was truncated, also
   appends "NAME_bytes" with its full size. */
void audit_append_text(struct buffer *out, const char *name, struct bytes text);
/* Appends "key", and "range_end" if there is one. */
void audit_append_range(struct buffer *out, struct bytes key, struct bytes range_end);
void audit_append_number(struct buffer *out, const char *name, uint64_t number);
/* Writes the ID as a hexadecimal string, because many JSON parsers round large numbers. Omits an ID of 0. */
void audit_append_id(struct buffer *out, const char *name, uint64_t id);

/* Appends the field "method", with the HTTP method and path, to the buffer `method`. For a REST request, appends the
   key or prefix in the URL to `subject`. */
void audit_append_http(struct buffer *method, struct buffer *subject, const struct http1_request *request);
/* Appends the key, name or lease in the first field of an etcd request, if it has one. */
void audit_append_message(struct buffer *out, const ProtobufCMessageDescriptor *type, struct bytes message);

/* Returns the command's "action", or NULL if such commands are housekeeping that isn't logged. */
const char *audit_action_of(const struct command *command);
/* Appends the command's subject, such as its key. Appends nothing for a transaction. */
void audit_append_command(struct buffer *out, const struct command *command);

/* A callback for when an audit line has reached its size limit. It writes out the line, and starts the next one in the
   same buffer. */
struct audit_line_breaker {
    void (*next_line)(void *user);
    void *user;
};

/* The next two functions append a list of keys. If the line gets full, they end the list with the field "more", and
   continue it on a new line, which `breaker` starts. If `breaker` is NULL, they omit the rest of the list and return
   false. */
/* Appends the JSON field "keys": all keys and ranges that the transaction names, even in the branch that isn't
   executed. */
bool audit_append_txn(struct buffer *out, const struct txn *txn, const struct audit_line_breaker *breaker);
/* Appends the JSON field "changes": the keys that were put or deleted in revisions later than `after`. */
bool audit_append_changes(struct buffer *out, const struct store *store, store_revision after,
                          const struct audit_line_breaker *breaker);

/* Appends the action and the subject of a request to change the members. */
void audit_append_member_change(struct buffer *out, const struct entry *entry);

#endif
