/*
 * fuzz_gzip.c - decompresses any bytes, which must never give more than they declare. Then compresses them with zlib,
 * and expects them back.
 */
#define ZLIB_CONST
#include <zlib.h>

#include "base/check.h"
#include "http/gzip.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define DECLARED_BYTES_MAX (1024u * 1024)

static void compress_with_zlib(struct bytes input, struct buffer *out)
{
    z_stream stream = {.next_in = input.data, .avail_in = (uInt)input.size};
    CHECK(deflateInit2(&stream, Z_BEST_SPEED, Z_DEFLATED, 16 + MAX_WBITS, 1, Z_DEFAULT_STRATEGY) == Z_OK);
    stream.avail_out = (uInt)deflateBound(&stream, input.size);
    buffer_reserve(out, stream.avail_out);
    stream.next_out = out->data;
    CHECK(deflate(&stream, Z_FINISH) == Z_STREAM_END);
    out->size = stream.total_out;
    deflateEnd(&stream);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes input = bytes_of(data, size);
    struct buffer compressed = {0}, original = {0};
    if (gzip_declared_bytes(input) <= DECLARED_BYTES_MAX) {
        bool is_intact = gzip_decompress(input, &original);
        CHECK(original.size == (is_intact ? gzip_declared_bytes(input) : 0));
    }

    compress_with_zlib(input, &compressed);
    buffer_clear(&original);
    CHECK(gzip_decompress(buffer_bytes(&compressed), &original) && bytes_equal(buffer_bytes(&original), input));

    /* A trailer that declares less than the truth must not get past a limit. */
    if (size > 0) {
        put_u32(compressed.data + compressed.size - sizeof(uint32_t), (uint32_t)size - 1);
        CHECK(!gzip_decompress(buffer_bytes(&compressed), &original));
    }
    buffer_free(&compressed);
    buffer_free(&original);
    return 0;
}
