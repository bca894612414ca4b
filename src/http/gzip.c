#include "http/gzip.h"

#define ZLIB_CONST
#include <zlib.h>

#include "base/check.h"
#include "base/work.h"

#define GZIP_WINDOW_BITS (16 + MAX_WBITS) /* tells zlib to expect gzip's header */

size_t gzip_declared_bytes(struct bytes compressed)
{
    return compressed.size < sizeof(uint32_t) ? 0 : get_u32(compressed.data + compressed.size - sizeof(uint32_t));
}

bool gzip_decompress(struct bytes compressed, struct buffer *out)
{
    size_t size = gzip_declared_bytes(compressed);
    CHECK(compressed.size <= UINT32_MAX);
    buffer_reserve(out, size + 1); /* zlib rejects a null pointer, even for an empty result */
    z_stream stream = {.next_in = compressed.data,
                       .avail_in = (uInt)compressed.size,
                       .next_out = out->data + out->size,
                       .avail_out = (uInt)size};
    CHECK(inflateInit2(&stream, GZIP_WINDOW_BITS) == Z_OK);
    bool is_intact = inflate(&stream, Z_FINISH) == Z_STREAM_END && stream.avail_in == 0;
    inflateEnd(&stream);

    work_add(WORK_REQUEST + compressed.size + stream.total_out);
    if (is_intact) out->size += size;
    return is_intact;
}
