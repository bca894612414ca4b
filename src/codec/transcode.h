/*
 * transcode.h - converts messages from JSON to protobuf's encoding and back. This works for any message, by its
 * descriptor, without a struct in between.
 *
 * Both directions follow protojson, with the settings of etcd's gateway.
 *
 * To JSON: names are those of the .proto file, and fields are in the order of their numbers. Fields with default values
 * are left out, except for members of a oneof. 64-bit numbers are strings, bytes are padded base64, and enums are
 * names, or numbers if they have no name.
 *
 * From JSON: names may be as in the .proto file or in camelCase. Unknown names are skipped, also those of enum values.
 * Numbers may be numbers or strings, also like 1e3, and are converted exactly. Enums may be names or numbers. base64
 * may be in either alphabet, with or without padding. null means that a field is absent, and isn't allowed in a list. A
 * field that comes twice, and two members of a oneof, are rejected. The limits of json_parse_request apply.
 *
 * The kinds of fields that etcd's messages have are supported. There are no maps, floats, fixed numbers or well-known
 * types.
 *
 * Source: protobuf.dev, 'ProtoJSON Format'; test/compat/etcd/wire compares with Go's protojson.
 */
#ifndef CORACLE_CODEC_TRANSCODE_H
#define CORACLE_CODEC_TRANSCODE_H

#include <protobuf-c/protobuf-c.h>

#include "base/bytes.h"

/*
 * Appends the message as a JSON object. `message` may have at most PROTOBUF_DEPTH_MAX levels.
 *
 * Returns false if `message` fails protobuf_is_well_formed. Then a sentence is appended to *problem, if that isn't NULL,
 * and `out` is unchanged.
 */
bool transcode_to_json(const ProtobufCMessageDescriptor *type, struct bytes message, struct buffer *out,
                       struct buffer *problem);

/*
 * Does the same for a message that is too large for memory, one part after the other. Each part has whole fields. Only
 * a list may be spread over several parts, and no part has a field that belongs after the end of an unfinished list.
 * The struct must be all zero before the first part. transcode_parts_end
 * closes the object.
 */
struct transcode_parts {
    bool begun;
    const ProtobufCFieldDescriptor *list; /* the list that is open; NULL if there is none */
};
bool transcode_part_to_json(const ProtobufCMessageDescriptor *type, struct transcode_parts *parts, struct bytes part,
                            struct buffer *out, struct buffer *problem);
void transcode_parts_end(struct transcode_parts *parts, struct buffer *out);

/*
 * Appends the JSON object at the beginning of `text` as protobuf. The result has each singular field at most once.
 * The fields are in the text's order. *used_bytes is set to the length of the object in the text. If `used_bytes` is
 * NULL, only white space may follow.
 *
 * Returns false if the text is invalid. Then a sentence for the client, which says what is wrong, is appended
 * to *problem, if that isn't NULL, and `out` is unchanged.
 */
bool transcode_from_json(const ProtobufCMessageDescriptor *type, struct bytes text, size_t *used_bytes,
                         struct buffer *out, struct buffer *problem);

#endif
