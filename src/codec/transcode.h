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
#include "codec/json.h"

/*
 * Appends the message as a JSON object. `message` may have at most PROTOBUF_DEPTH_MAX levels.
 *
 * If `message` fails protobuf_is_well_formed, returns false, leaves `out` unchanged, and appends an error message to
 * *problem (if not NULL).
 */
bool transcode_to_json(const ProtobufCMessageDescriptor *type, struct bytes message, struct buffer *out,
                       struct buffer *problem);

/*
 * Like transcode_to_json, but streams a message that is too large for memory. Each part must contain complete fields.
 * Only a repeated field may span parts, and no part may contain a field that sorts after an unfinished repeated field.
 * Zero the struct before the first part. transcode_parts_end closes the JSON object.
 */
struct transcode_parts {
    bool begun;
    const ProtobufCFieldDescriptor *list; /* the repeated field whose array is open, or NULL */
};
bool transcode_part_to_json(const ProtobufCMessageDescriptor *type, struct transcode_parts *parts, struct bytes part,
                            struct buffer *out, struct buffer *problem);
void transcode_parts_end(struct transcode_parts *parts, struct buffer *out);

/*
 * Converts the JSON object at the start of `text` to protobuf, and appends it to `out`. Fields keep their source order,
 * and each singular field occurs at most once. Sets *used_bytes to the length of the object. If `used_bytes` is NULL,
 * only whitespace may follow the object.
 *
 * If the text is invalid, returns false, leaves `out` unchanged, and appends an error message to *problem (if not
 * NULL).
 */
bool transcode_from_json(const ProtobufCMessageDescriptor *type, struct bytes text, size_t *used_bytes,
                         struct buffer *out, struct buffer *problem);

/* Like that, for a parsed text that a person has written. Rejects unknown names. `problem` must not be NULL. */
bool transcode_from_json_strictly(const ProtobufCMessageDescriptor *type, json_t *root, struct buffer *out,
                                  struct buffer *problem);

#endif
