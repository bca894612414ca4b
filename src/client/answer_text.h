/*
 * answer_text.h - writes answers of the etcd interface exactly as etcdctl 3.7 does, for scripts that read its output:
 * -w json and -w fields.
 *
 * This JSON differs from that of etcd's gateway (client_to_json): numbers and enums are numbers, each request of a
 * transaction is in a "Response", and answers about leases have the header's fields instead of a "header".
 */
#ifndef CORACLE_CLIENT_ANSWER_TEXT_H
#define CORACLE_CLIENT_ANSWER_TEXT_H

#include "client/methods.h"

/* Appends an answer, or a part of one, as a JSON object. If `hex_ids` is true, ids are hexadecimal strings. etcdctl
   writes them that way only in answers about members. */
void response_text_json(const ProtobufCMessage *response, bool hex_ids, struct buffer *out);

/* Appends a line "Name" : value for each field. `endpoint` is the node that answered if the answer is about one node,
   or else NULL. */
void response_text_fields(const ProtobufCMessage *response, const char *endpoint, bool hex_ids, struct buffer *out);

/* Appends text in quotes, as Go's %q does. */
void response_text_quote(struct bytes text, struct buffer *out);

#endif
