#include "http/grpc_frame.h"

#include "codec/utf8.h"
#include "http/http_text.h"

void grpc_frame_free(struct grpc_frame *frame)
{
    buffer_free(&frame->partial);
    frame->delivered = false;
}

void grpc_frame_prefix(uint8_t prefix[GRPC_PREFIX_BYTES], uint32_t length)
{
    prefix[0] = 0;
    put_u32(prefix + 1, __builtin_bswap32(length));
}

/* Returns the size of the first message in `bytes`, with its prefix; only the prefix size if that is incomplete. */
static size_t framed_bytes(struct bytes bytes)
{
    return GRPC_PREFIX_BYTES +
           (bytes.size < GRPC_PREFIX_BYTES ? 0 : (size_t)__builtin_bswap32(get_u32(bytes.data + 1)));
}

enum grpc_frame_result grpc_frame_next(struct grpc_frame *frame, struct bytes *input, size_t message_bytes_max,
                                       struct bytes *message)
{
    if (frame->delivered) grpc_frame_free(frame);
    for (;;) {
        bool is_buffered = frame->partial.size > 0;
        struct bytes known = is_buffered ? buffer_bytes(&frame->partial) : *input;
        size_t size = framed_bytes(known);
        if (known.size >= GRPC_PREFIX_BYTES) {
            frame->flag = known.data[0];
            frame->length = (uint32_t)(size - GRPC_PREFIX_BYTES);
            if (frame->flag > 1) return GRPC_FRAME_MALFORMED;
            if (frame->length > message_bytes_max) return GRPC_FRAME_TOO_LARGE;
            if (frame->flag == 1) return GRPC_FRAME_COMPRESSED;
        }
        if (known.size >= size) {
            *message = bytes_of(known.data + GRPC_PREFIX_BYTES, frame->length);
            if (!is_buffered) *input = http_skip(*input, size);
            frame->delivered = is_buffered;
            return GRPC_FRAME_MESSAGE;
        }

        size_t count = size - frame->partial.size < input->size ? size - frame->partial.size : input->size;
        if (count == 0) return GRPC_FRAME_MORE;
        buffer_append(&frame->partial, input->data, count);
        *input = http_skip(*input, count);
    }
}

size_t grpc_frame_missing_bytes(const struct grpc_frame *frame)
{
    return frame->partial.size == 0 ? 0 : framed_bytes(buffer_bytes(&frame->partial)) - frame->partial.size;
}

/* ---- the grpc-timeout and grpc-message headers ---- */

static const struct {
    uint8_t letter;
    time_ns unit;
} timeout_units[] = {
    {'n', 1},
    {'u', 1000},
    {'m', TIME_NS_PER_MS},
    {'S', TIME_NS_PER_S},
    {'M', 60 * TIME_NS_PER_S},
    {'H', 3600 * TIME_NS_PER_S},
};

#define TIMEOUT_NUMBER_MAX 99999999 /* at most 8 digits */

bool grpc_timeout_parse(struct bytes text, time_ns *out)
{
    uint64_t number;
    if (text.size < 2 || text.size > 9 || !http_length_of(bytes_of(text.data, text.size - 1), &number)) return false;
    for (size_t i = 0; i < ARRAY_COUNT(timeout_units); i++) {
        if (timeout_units[i].letter != text.data[text.size - 1]) continue;
        if (__builtin_mul_overflow(number, timeout_units[i].unit, out)) *out = TIME_NS_NEVER;
        return true;
    }
    return false;
}

void grpc_timeout_write(time_ns timeout, struct buffer *out)
{
    if (timeout < 0) timeout = 0;
    /* The first unit in which the timeout fits is the most precise. The number is rounded up, since a late deadline is
       better than an early one. */
    size_t i = 0;
    while (i + 1 < ARRAY_COUNT(timeout_units) && timeout / timeout_units[i].unit >= TIMEOUT_NUMBER_MAX) i++;
    time_ns number = timeout / timeout_units[i].unit + (timeout % timeout_units[i].unit != 0);
    buffer_append_decimal(out, (uint64_t)(number < TIMEOUT_NUMBER_MAX ? number : TIMEOUT_NUMBER_MAX));
    buffer_append_byte(out, timeout_units[i].letter);
}

void grpc_text_encode(struct bytes text, struct buffer *out)
{
    while (text.size > 0) {
        size_t size = utf8_character_bytes(text);
        if (size == 1 && text.data[0] >= ' ' && text.data[0] <= '~' && text.data[0] != '%') {
            buffer_append_byte(out, text.data[0]);
        } else if (size == 0) {
            buffer_append_string(out, "%EF%BF%BD");
            size = 1;
        } else {
            for (size_t i = 0; i < size; i++) buffer_append_format(out, "%%%02X", text.data[i]);
        }
        text = http_skip(text, size);
    }
}
