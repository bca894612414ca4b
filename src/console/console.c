#include "console/console.h"

#define ZLIB_CONST
#include <zlib.h>

#define GZIP_WINDOW_BITS (16 + MAX_WBITS) /* how zlib is told to expect gzip's header and trailer */

bool console_decompress(const struct console_file *file, uint8_t *out)
{
    z_stream stream = {.next_in = file->data, .avail_in = (uInt)file->size, .avail_out = (uInt)file->plain_bytes};
    stream.next_out = out;
    if (inflateInit2(&stream, GZIP_WINDOW_BITS) != Z_OK) return false;
    bool is_complete = inflate(&stream, Z_FINISH) == Z_STREAM_END;
    inflateEnd(&stream);
    return is_complete;
}
