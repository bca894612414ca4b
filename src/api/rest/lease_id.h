/*
 * lease_id.h - parses lease IDs as the REST API writes them. `coracle txn` reads the same format.
 *
 * An ID is a signed 64-bit number in decimal, as in etcd's JSON. etcd's clients may choose any ID but 0, so it can be
 * small or negative. In JSON it is a string, because many parsers round large numbers.
 */
#ifndef CORACLE_API_REST_LEASE_ID_H
#define CORACLE_API_REST_LEASE_ID_H

#include "base/bytes.h"

/* Returns false, and appends a message to `why`, if the text isn't an ID. The commands print IDs as 16 hexadecimal
   digits. These are rejected, since some of them are also decimal numbers, but the message has the ID in decimal. */
bool rest_parse_lease_id(struct bytes text, uint64_t *out, struct buffer *why);

#endif
