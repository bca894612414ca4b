/*
 * response_text.h - formats etcd API responses exactly as etcdctl 3.7 does with -w json and -w fields, for scripts that
 * parse its output.
 *
 * This JSON differs from that of etcd's gateway (codec/transcode.h): integers and enums are JSON numbers, each result
 * in a transaction is wrapped in "Response", and lease responses inline the header's fields.
 */
#ifndef CORACLE_CLIENT_RESPONSE_TEXT_H
#define CORACLE_CLIENT_RESPONSE_TEXT_H

#include "client/methods.h"

/* Appends a response, or one of its submessages, as a JSON object. With `hex_ids`, ids are hexadecimal strings; etcdctl
   uses those only in member responses. */
void response_text_json(const ProtobufCMessage *response, bool hex_ids, struct buffer *out);

/* Appends a line of the form `"Name" : value` for each field. For a response that describes a single node, such as its
   status, `endpoint` is that node's address. Otherwise it is NULL. */
void response_text_fields(const ProtobufCMessage *response, const char *endpoint, bool hex_ids, struct buffer *out);

/* Appends text in quotes, as Go's %q does. */
void response_text_quote(struct bytes text, struct buffer *out);

#endif
