/*
 * bytes.h - byte strings, growable buffers, and little-endian integers.
 *
 * `struct bytes` is a non-owning view, valid as long as the memory that it points to. `struct buffer` owns its memory.
 * All file and peer formats are little-endian.
 */
#ifndef CORACLE_BASE_BYTES_H
#define CORACLE_BASE_BYTES_H

#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/poison.h"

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

static inline bool bytes_has_prefix(struct bytes text, struct bytes prefix)
{
    return text.size >= prefix.size && bytes_equal(bytes_of(text.data, prefix.size), prefix);
}

/* Returns the text without any of these characters at its beginning and its end. */
struct bytes bytes_trim(struct bytes text, const char *characters);
/* Removes the prefix `lower` if the text begins with it in upper or lower case. Returns whether it did. */
bool bytes_skip_ignoring_case(struct bytes *text, const char *lower);
/* Returns false unless the text consists of decimal digits, and their value is at most `max`, which is at least 9. */
bool bytes_parse_decimal(struct bytes text, int64_t max, int64_t *out);

/* Compares in lexicographic order of unsigned bytes. If one string is a prefix of the other, the shorter one sorts
   first. */
int bytes_compare(struct bytes a, struct bytes b);

/* Hashes a key for an in-memory hash table. Keep `seed` secret, so that clients can't choose keys that collide. The
   hashes are never written to disk or sent over the network. */
uint64_t bytes_hash(struct bytes bytes, uint64_t seed);

/* Returns true if the bytes are probably encrypted or compressed, so that compressing them would be wasted time. Looks
   at only 128 bytes, and returns false for a shorter string. */
bool bytes_look_random(struct bytes bytes);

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

/* A growable byte buffer. A zeroed struct is a valid, empty buffer. Its spare capacity is poisoned (poison.h). */
struct buffer {
    uint8_t *data;
    size_t size;
    size_t capacity;
};

void buffer_free_memory(struct buffer *buffer);
static inline void buffer_free(struct buffer *buffer)
{
    if (buffer->data != NULL) buffer_free_memory(buffer); /* most buffers never allocate, so skip the function call */
}
/* Ensures capacity for `more` additional bytes. The caller may write them directly, and then raise `size`. */
void buffer_reserve(struct buffer *buffer, size_t more);
void buffer_append(struct buffer *buffer, const void *data, size_t size);
void buffer_append_string(struct buffer *buffer, const char *text);
void buffer_append_byte(struct buffer *buffer, uint8_t byte);
/* Appends printf-style formatted text, without a terminating NUL. */
void buffer_append_format(struct buffer *buffer, const char *format, ...) __attribute__((format(printf, 2, 3)));
void buffer_append_vformat(struct buffer *buffer, const char *format, va_list arguments)
    __attribute__((format(printf, 2, 0)));
/* Appends the reason for a failure in the same way, and returns false. */
bool buffer_fail(struct buffer *problem, const char *format, ...) __attribute__((format(printf, 2, 3)));
void buffer_append_decimal(struct buffer *buffer, uint64_t number);
/* Appends the first 100 bytes in human-readable form: quoted, with unprintable bytes escaped as \xNN. */
void buffer_append_quoted(struct buffer *buffer, struct bytes bytes);
/* Appends the bytes percent-encoded (RFC 3986 §2.1) for a URL path or query. Slashes aren't encoded. */
void buffer_append_for_url(struct buffer *buffer, struct bytes bytes);
/* Replaces the content with a copy of `bytes`, which must not point into the buffer. */
void buffer_set(struct buffer *buffer, struct bytes bytes);
/* Removes the first `size` bytes, moving the rest to the front. */
void buffer_consume(struct buffer *buffer, size_t size);
/* Returns the content as a NUL-terminated string, which is valid until the buffer changes. The NUL isn't counted in the
   buffer's size. */
const char *buffer_string(struct buffer *buffer);
/* Keeps the first `size` bytes, which may include reserved ones. The rest may no longer be accessed. */
static inline void buffer_truncate(struct buffer *buffer, size_t size)
{
    buffer->size = size;
    if (POISON_IS_ON && size < buffer->capacity) POISON(buffer->data + size, buffer->capacity - size);
}
static inline void buffer_clear(struct buffer *buffer)
{
    buffer_truncate(buffer, 0);
}
static inline struct bytes buffer_bytes(const struct buffer *buffer)
{
    return bytes_of(buffer->data, buffer->size);
}

/* A bounds-checked cursor over a byte string. A read past the end sets `failed`, and all later reads return zero, so a
   parser needs to check for failure only once, at the end. */
struct reader {
    const uint8_t *at;
    const uint8_t *end;
    bool failed;
};

static inline struct reader reader_of(struct bytes bytes)
{
    /* `data` may be NULL for an empty string, and pointer arithmetic on NULL is undefined. */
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

void buffer_append_u16(struct buffer *buffer, uint16_t value);
void buffer_append_u32(struct buffer *buffer, uint32_t value);
void buffer_append_u64(struct buffer *buffer, uint64_t value);

/* Returns the index of `word` in `words`, or `count` if it isn't there. */
unsigned text_find(const char *word, const char *const *words, unsigned count);

/* Replacements for snprintf and vsnprintf, for the deterministic modules, which must not call those functions. The
   result is truncated to fit, and NUL-terminated. */
void text_format(char *out, size_t out_size, const char *format, ...) __attribute__((format(printf, 3, 4)));
void text_vformat(char *out, size_t out_size, const char *format, va_list arguments)
    __attribute__((format(printf, 3, 0)));

#endif
