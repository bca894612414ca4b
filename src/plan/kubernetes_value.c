#include "plan/kubernetes_value.h"

#define ZLIB_CONST
#include <zlib.h>

#include "base/crc32c.h"

#define ENCRYPTED_PREFIX bytes_of_string("k8s:enc:")
#define FRAME_MAGIC bytes_of("\0k8s", 4)
enum { FRAME_ALGORITHM_AT = 4, FRAME_CHECKSUM_AT = 5, FRAME_BODY_AT = 9 };
enum { FRAME_STORED = 0, FRAME_DEFLATE = 1 };
/* The API server compresses less than 1.5 MiB, whose length takes at most three groups of seven bits. */
#define FRAME_LENGTH_BYTES_MAX 3u

/* The body is the length of the result, and a raw DEFLATE stream (RFC 1951). Returns nothing if it is malformed. */
static struct bytes inflate_body(struct bytes body, struct arena *arena)
{
    size_t size = 0, at = 0;
    do {
        if (at == body.size || at == FRAME_LENGTH_BYTES_MAX) return bytes_of(NULL, 0);
        size |= (size_t)(body.data[at] & 0x7f) << (7 * at);
    } while (body.data[at++] >= 0x80);

    uint8_t *plain = arena_alloc(arena, size);
    z_stream stream = {
        .next_in = body.data + at, .avail_in = (uInt)(body.size - at), .next_out = plain, .avail_out = (uInt)size};
    bool is_complete = inflateInit2(&stream, -MAX_WBITS) == Z_OK && inflate(&stream, Z_FINISH) == Z_STREAM_END &&
                       stream.avail_in == 0 && stream.avail_out == 0;
    inflateEnd(&stream);
    return bytes_of(plain, is_complete ? size : 0);
}

/* Returns nothing if the frame is corrupt, or of an unknown algorithm. */
static struct bytes open_frame(struct bytes frame, struct arena *arena)
{
    if (frame.size < FRAME_BODY_AT) return bytes_of(NULL, 0);
    struct bytes body = bytes_of(frame.data + FRAME_BODY_AT, frame.size - FRAME_BODY_AT);
    uint32_t checksum = crc32c(crc32c(0, frame.data, FRAME_CHECKSUM_AT), body.data, body.size);
    if (checksum != get_u32(frame.data + FRAME_CHECKSUM_AT)) return bytes_of(NULL, 0);

    if (frame.data[FRAME_ALGORITHM_AT] == FRAME_DEFLATE) return inflate_body(body, arena);
    return frame.data[FRAME_ALGORITHM_AT] == FRAME_STORED ? body : bytes_of(NULL, 0);
}

enum kubernetes_format kubernetes_unwrap(struct bytes value, struct arena *arena, struct bytes *content)
{
    if (bytes_has_prefix(value, ENCRYPTED_PREFIX)) return KUBERNETES_ENCRYPTED;
    if (bytes_has_prefix(value, FRAME_MAGIC)) value = open_frame(value, arena);

    *content = value;
    if (bytes_has_prefix(value, bytes_of_string("{"))) return KUBERNETES_JSON;
    if (bytes_has_prefix(value, bytes_of_string("\xd9\xd9\xf7"))) return KUBERNETES_CBOR; /* RFC 8949 §3.4.6 */
    if (!bytes_has_prefix(value, KUBERNETES_PROTOBUF_MAGIC)) return KUBERNETES_UNKNOWN_FORMAT;

    size_t magic_bytes = KUBERNETES_PROTOBUF_MAGIC.size;
    *content = bytes_of(value.data + magic_bytes, value.size - magic_bytes);
    return KUBERNETES_PROTOBUF;
}

bool kubernetes_value_has_magic(struct bytes value)
{
    return bytes_has_prefix(value, ENCRYPTED_PREFIX) || bytes_has_prefix(value, FRAME_MAGIC) ||
           bytes_has_prefix(value, KUBERNETES_PROTOBUF_MAGIC);
}

struct bytes kubernetes_encryption_header(struct bytes value)
{
    enum { FIELD_COUNT = 5 };
    if (!bytes_has_prefix(value, ENCRYPTED_PREFIX)) return bytes_of(NULL, 0);

    unsigned colon_count = 0;
    for (size_t i = 0; i < value.size; i++) {
        if (value.data[i] == ':' && ++colon_count == FIELD_COUNT) return bytes_of(value.data, i + 1);
    }
    return bytes_of(NULL, 0);
}
