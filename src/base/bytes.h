/*
 * bytes.h - byte strings, growable buffers, and little-endian numbers.
 *
 * `struct bytes` is a view: it owns nothing and lives as long as what it points into.
 * `struct buffer` owns its memory. All file and peer formats are little-endian.
 */
#ifndef CORACLE_BASE_BYTES_H
#define CORACLE_BASE_BYTES_H

#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

struct bytes {
    const uint8_t *data;
    size_t size;
};

static inline struct bytes bytes_of(const void *data, size_t size)
{
    return (struct bytes){.data = data, .size = size};
}

static inline struct bytes bytes_of_string(const char *text)
{
    return (struct bytes){.data = (const uint8_t *)text, .size = strlen(text)};
}

static inline bool bytes_equal(struct bytes a, struct bytes b)
{
    return a.size == b.size && (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

/* Compares in lexicographic order of unsigned bytes. A prefix sorts first. */
int bytes_compare(struct bytes a, struct bytes b);

/* Hashes a key of a table in memory. Clients choose such keys, but can't choose colliding ones, since they don't know
   the seed. A hash is never stored or sent. */
uint64_t bytes_hash(struct bytes bytes, uint64_t seed);

static inline uint16_t get_u16(const uint8_t *p)
{
    uint16_t v;
    memcpy(&v, p, sizeof v);
    return v;
}
static inline uint32_t get_u32(const uint8_t *p)
{
    uint32_t v;
    memcpy(&v, p, sizeof v);
    return v;
}
static inline uint64_t get_u64(const uint8_t *p)
{
    uint64_t v;
    memcpy(&v, p, sizeof v);
    return v;
}
static inline void put_u16(uint8_t *p, uint16_t v)
{
    memcpy(p, &v, sizeof v);
}
static inline void put_u32(uint8_t *p, uint32_t v)
{
    memcpy(p, &v, sizeof v);
}
static inline void put_u64(uint8_t *p, uint64_t v)
{
    memcpy(p, &v, sizeof v);
}
_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "the formats are little-endian and read in place");

/* A growable byte buffer. All zero is a valid, empty buffer. */
struct buffer {
    uint8_t *data;
    size_t size;
    size_t capacity;
};

void buffer_free_memory(struct buffer *buffer);
static inline void buffer_free(struct buffer *buffer)
{
    if (buffer->data != NULL) buffer_free_memory(buffer); /* most buffers are empty */
}
/* Makes room for `more` further bytes. */
void buffer_reserve(struct buffer *buffer, size_t more);
void buffer_append(struct buffer *buffer, const void *data, size_t size);
void buffer_append_string(struct buffer *buffer, const char *text);
void buffer_append_byte(struct buffer *buffer, uint8_t byte);
/* Appends text in the manner of printf, without a copy. */
void buffer_append_format(struct buffer *buffer, const char *format, ...) __attribute__((format(printf, 2, 3)));
void buffer_append_vformat(struct buffer *buffer, const char *format, va_list arguments)
    __attribute__((format(printf, 2, 0)));
void buffer_append_decimal(struct buffer *buffer, uint64_t number);
/* Appends the bytes for people to read: in quotes, with unprintable bytes as \x.., and only the first hundred. */
void buffer_append_quoted(struct buffer *buffer, struct bytes bytes);
/* Appends the bytes percent-encoded (RFC 3986 §2.1), for a path or a query. Slashes stay. */
void buffer_append_for_url(struct buffer *buffer, struct bytes bytes);
/* Removes the first `size` bytes, moving the rest to the front. */
void buffer_consume(struct buffer *buffer, size_t size);
static inline void buffer_clear(struct buffer *buffer)
{
    buffer->size = 0;
}
static inline struct bytes buffer_bytes(const struct buffer *buffer)
{
    return bytes_of(buffer->data, buffer->size);
}

/* Reads a byte string with checks of its bounds. After a read past the end, `failed` is true and every further read
   returns zero. So a parser can check once, at its end. */
struct reader {
    const uint8_t *at;
    const uint8_t *end;
    bool failed;
};

static inline struct reader reader_of(struct bytes bytes)
{
    /* An empty string may have NULL for `data`, and nothing may be added to NULL. */
    return (struct reader){.at = bytes.data, .end = bytes.size == 0 ? bytes.data : bytes.data + bytes.size};
}
static inline size_t reader_left(const struct reader *reader)
{
    return (size_t)(reader->end - reader->at);
}
static inline uint8_t reader_u8(struct reader *reader)
{
    if (!reader->failed && reader->at != reader->end) return *reader->at++;
    reader->failed = true;
    return 0;
}
uint16_t reader_u16(struct reader *reader);
uint32_t reader_u32(struct reader *reader);
uint64_t reader_u64(struct reader *reader);
/* Returns a view of the next `size` bytes, or an empty one on failure. */
struct bytes reader_bytes(struct reader *reader, size_t size);

void buffer_append_u8(struct buffer *buffer, uint8_t value);
void buffer_append_u16(struct buffer *buffer, uint16_t value);
void buffer_append_u32(struct buffer *buffer, uint32_t value);
void buffer_append_u64(struct buffer *buffer, uint64_t value);

#endif
