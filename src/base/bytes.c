#include "base/bytes.h"

#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/work.h"

#define QUOTED_BYTES_MAX 100u

#define BUFFER_CAPACITY_MIN 64

/* Strings longer than this are compared in chunks of this size. A comparison that stops early is then charged
   (base/work.h) only for the chunks that it has read. */
#define COMPARED_BYTES_MAX 4096u

static int bytes_compare_long(const uint8_t *a, const uint8_t *b, size_t size)
{
    int order = 0;
    for (size_t at = 0; at < size && order == 0; at += COMPARED_BYTES_MAX) {
        size_t part = size - at < COMPARED_BYTES_MAX ? size - at : COMPARED_BYTES_MAX;
        order = memcmp(a + at, b + at, part);
        work_add_bytes(2 * part);
    }
    return order;
}

struct bytes bytes_trim(struct bytes text, const char *characters)
{
    size_t count = strlen(characters);
    while (text.size > 0 && memchr(characters, text.data[0], count) != NULL)
        text = bytes_of(text.data + 1, text.size - 1);
    while (text.size > 0 && memchr(characters, text.data[text.size - 1], count) != NULL) text.size--;
    return text;
}

bool bytes_skip_ignoring_case(struct bytes *text, const char *lower)
{
    size_t size = strlen(lower);
    if (text->size < size) return false;
    for (size_t i = 0; i < size; i++) {
        uint8_t c = text->data[i];
        if (c >= 'A' && c <= 'Z') c += 'a' - 'A';
        if (c != (uint8_t)lower[i]) return false;
    }
    *text = bytes_of(text->data + size, text->size - size);
    return true;
}

bool bytes_parse_decimal(struct bytes text, int64_t max, int64_t *out)
{
    int64_t number = 0;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t digit = (uint8_t)(text.data[i] - '0');
        if (digit > 9 || number > (max - digit) / 10) return false;
        number = number * 10 + digit;
    }
    *out = number;
    return text.size > 0;
}

int bytes_compare(struct bytes a, struct bytes b)
{
    size_t common = a.size < b.size ? a.size : b.size;
    int order = common == 0                    ? 0
                : common <= COMPARED_BYTES_MAX ? memcmp(a.data, b.data, common)
                                               : bytes_compare_long(a.data, b.data, common);
    if (order != 0) return order;
    return (a.size > b.size) - (a.size < b.size);
}

/* 128 random bytes have 101 distinct values on average, with a standard deviation below 4. Text, JSON and base64 have
   fewer than 70. */
#define RANDOMNESS_SAMPLES 128u
#define RANDOMNESS_DISTINCT_MIN 80

bool bytes_look_random(struct bytes bytes)
{
    uint64_t seen[4] = {0};
    size_t stride = bytes.size / RANDOMNESS_SAMPLES;
    for (size_t i = 0; stride > 0 && i < RANDOMNESS_SAMPLES; i++) {
        uint8_t byte = bytes.data[i * stride];
        seen[byte / 64] |= 1ull << (byte % 64);
    }

    int distinct = 0;
    for (size_t i = 0; i < 4; i++) distinct += __builtin_popcountll(seen[i]);
    return distinct >= RANDOMNESS_DISTINCT_MIN;
}

/* Each step of a hash waits for the previous one. So long input is hashed in independent lanes, which overlap. */
#define HASH_LANES 4u
#define HASH_LANES_BYTES_MIN 256u

uint64_t bytes_hash(struct bytes bytes, uint64_t seed)
{
    uint64_t hash = seed ^ bytes.size;
    size_t at = 0;
    if (bytes.size >= HASH_LANES_BYTES_MIN) {
        uint64_t lanes[HASH_LANES];
        for (size_t i = 0; i < HASH_LANES; i++) lanes[i] = random_mix(hash + i);
        while (at + sizeof lanes <= bytes.size) {
            for (size_t i = 0; i < HASH_LANES; i++, at += 8) lanes[i] = random_mix(lanes[i] ^ get_u64(bytes.data + at));
        }
        for (size_t i = 0; i < HASH_LANES; i++) hash = random_mix(hash ^ lanes[i]);
    }
    for (; at + 8 <= bytes.size; at += 8) hash = random_mix(hash ^ get_u64(bytes.data + at));
    uint64_t rest = 0;
    if (at < bytes.size) memcpy(&rest, bytes.data + at, bytes.size - at);
    return random_mix(hash ^ rest);
}

void buffer_free_memory(struct buffer *buffer)
{
    mem_free(buffer->data);
    *buffer = (struct buffer){0};
}

static void buffer_grow(struct buffer *buffer, size_t more)
{
    CHECK(more <= SIZE_MAX / 2 - buffer->size);
    size_t capacity = buffer->capacity * 2;
    if (capacity < buffer->size + more) capacity = buffer->size + more;
    if (capacity < BUFFER_CAPACITY_MIN) capacity = BUFFER_CAPACITY_MIN;
    buffer->data = mem_realloc(buffer->data, capacity);
    buffer->capacity = capacity;
    POISON(buffer->data + buffer->size, capacity - buffer->size);
}

void buffer_reserve(struct buffer *buffer, size_t more)
{
    if (more > buffer->capacity - buffer->size) buffer_grow(buffer, more);
    if (more > 0) UNPOISON(buffer->data + buffer->size, more);
}

void buffer_append(struct buffer *buffer, const void *data, size_t size)
{
    if (size == 0) return;
    buffer_reserve(buffer, size);
    memcpy(buffer->data + buffer->size, data, size);
    buffer->size += size;
}

void buffer_set(struct buffer *buffer, struct bytes bytes)
{
    buffer_clear(buffer);
    buffer_append(buffer, bytes.data, bytes.size);
}

void buffer_append_string(struct buffer *buffer, const char *text)
{
    buffer_append(buffer, text, strlen(text));
}

void buffer_append_byte(struct buffer *buffer, uint8_t byte)
{
    buffer_reserve(buffer, 1);
    buffer->data[buffer->size++] = byte;
}

void buffer_append_vformat(struct buffer *buffer, const char *format, va_list arguments)
{
    /* Reserve space first, so that even an empty buffer has memory for vsnprintf's terminating NUL. */
    buffer_reserve(buffer, BUFFER_CAPACITY_MIN);
    size_t available = POISON_IS_ON ? BUFFER_CAPACITY_MIN : buffer->capacity - buffer->size;
    va_list again;
    va_copy(again, arguments);
    int length = vsnprintf((char *)buffer->data + buffer->size, available, format, arguments);
    CHECK(length >= 0);
    if ((size_t)length >= available) {
        available = (size_t)length + 1;
        buffer_reserve(buffer, available);
        vsnprintf((char *)buffer->data + buffer->size, available, format, again);
    }
    va_end(again);
    buffer->size += (size_t)length;
    POISON(buffer->data + buffer->size, available - (size_t)length);
}

bool buffer_fail(struct buffer *problem, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    buffer_append_vformat(problem, format, arguments);
    va_end(arguments);
    return false;
}

void buffer_append_format(struct buffer *buffer, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    buffer_append_vformat(buffer, format, arguments);
    va_end(arguments);
}

void buffer_append_decimal(struct buffer *buffer, uint64_t number)
{
    char digits[20]; /* the number of digits in UINT64_MAX */
    size_t at = sizeof digits;
    do {
        digits[--at] = (char)('0' + number % 10);
        number /= 10;
    } while (number != 0);
    buffer_append(buffer, digits + at, sizeof digits - at);
}

void buffer_append_quoted(struct buffer *buffer, struct bytes bytes)
{
    buffer_append_byte(buffer, '"');
    for (size_t i = 0; i < bytes.size && i < QUOTED_BYTES_MAX; i++) {
        uint8_t byte = bytes.data[i];
        if (byte >= 0x20 && byte < 0x7f && byte != '"' && byte != '\\') {
            buffer_append_byte(buffer, byte);
        } else {
            buffer_append_format(buffer, "\\x%02x", byte);
        }
    }
    buffer_append_string(buffer, bytes.size > QUOTED_BYTES_MAX ? "…\"" : "\"");
}

void buffer_append_for_url(struct buffer *buffer, struct bytes bytes)
{
    for (size_t i = 0; i < bytes.size; i++) {
        uint8_t byte = bytes.data[i];
        bool is_plain = (byte >= 'a' && byte <= 'z') || (byte >= 'A' && byte <= 'Z') || (byte >= '0' && byte <= '9') ||
                        (byte != 0 && strchr("-._~/", byte) != NULL);
        if (is_plain) {
            buffer_append_byte(buffer, byte);
        } else {
            buffer_append_format(buffer, "%%%02X", byte);
        }
    }
}

const char *buffer_string(struct buffer *buffer)
{
    buffer_reserve(buffer, 1);
    buffer->data[buffer->size] = '\0';
    return (const char *)buffer->data;
}

void buffer_consume(struct buffer *buffer, size_t size)
{
    CHECK(size <= buffer->size);
    if (size == 0) return;
    buffer->size -= size;
    memmove(buffer->data, buffer->data + size, buffer->size);
    POISON(buffer->data + buffer->size, size);
}

void buffer_append_u16(struct buffer *buffer, uint16_t value)
{
    buffer_append(buffer, &value, sizeof value);
}

void buffer_append_u32(struct buffer *buffer, uint32_t value)
{
    buffer_append(buffer, &value, sizeof value);
}

void buffer_append_u64(struct buffer *buffer, uint64_t value)
{
    buffer_append(buffer, &value, sizeof value);
}

/* Advances by `size` bytes and returns their address. If fewer remain, sets `failed` and returns NULL. */
static const uint8_t *reader_advance(struct reader *reader, size_t size)
{
    if (reader->failed || size > reader_left(reader)) {
        reader->failed = true;
        return NULL;
    }
    const uint8_t *at = reader->at;
    if (size > 0) reader->at += size;
    return at;
}

uint16_t reader_u16(struct reader *reader)
{
    const uint8_t *at = reader_advance(reader, 2);
    return at != NULL ? get_u16(at) : 0;
}

uint32_t reader_u32(struct reader *reader)
{
    const uint8_t *at = reader_advance(reader, 4);
    return at != NULL ? get_u32(at) : 0;
}

uint64_t reader_u64(struct reader *reader)
{
    const uint8_t *at = reader_advance(reader, 8);
    return at != NULL ? get_u64(at) : 0;
}

struct bytes reader_bytes(struct reader *reader, size_t size)
{
    const uint8_t *at = reader_advance(reader, size);
    return at != NULL ? bytes_of(at, size) : bytes_of(NULL, 0);
}

void text_vformat(char *out, size_t out_size, const char *format, va_list arguments)
{
    struct buffer text = {0};
    buffer_append_vformat(&text, format, arguments);
    size_t length = text.size < out_size ? text.size : out_size - 1;
    if (length > 0) memcpy(out, text.data, length);
    out[length] = '\0';
    buffer_free(&text);
}

void text_format(char *out, size_t out_size, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    text_vformat(out, out_size, format, arguments);
    va_end(arguments);
}

unsigned text_find(const char *word, const char *const *words, unsigned count)
{
    unsigned index = 0;
    while (index < count && strcmp(word, words[index]) != 0) index++;
    return index;
}
