#include "codec/json.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "base/work.h"
#include "codec/base64.h"

/* ---- writing ---- */

#define EACH_BYTE 0x0101010101010101u
#define HIGH_BITS 0x8080808080808080u

/* Returns the length of the prefix that needs no escaping in a JSON string: ASCII other than control characters, quotes
   and backslashes. */
static size_t plain_bytes(const uint8_t *at, size_t size)
{
    size_t i = 0;
    for (; size - i >= 8; i += 8) {
        uint64_t word = get_u64(at + i);
        uint64_t quote = word ^ EACH_BYTE * '"';
        uint64_t backslash = word ^ EACH_BYTE * '\\';
        /* Tests eight bytes at once: each subtraction sets the high bit of a byte that must be escaped. A borrow may
           also set it in later bytes, but only the first hit is used. */
        uint64_t hits = ((word - EACH_BYTE * 0x20) | (quote - EACH_BYTE) | (backslash - EACH_BYTE) | word) & HIGH_BITS;
        if (hits != 0) return i + (size_t)__builtin_ctzll(hits) / 8;
    }
    for (; i < size; i++) {
        if (at[i] < 0x20 || at[i] >= 0x80 || at[i] == '"' || at[i] == '\\') break;
    }
    return i;
}

/* Returns the letter after the backslash, or 0 if the byte has no short escape. */
static char short_escape(uint8_t byte)
{
    static const char letters[128] = {
        ['"'] = '"', ['\\'] = '\\', ['\b'] = 'b', ['\f'] = 'f', ['\n'] = 'n', ['\r'] = 'r', ['\t'] = 't'};
    return letters[byte];
}

size_t json_string_bytes(struct bytes text)
{
    size_t bytes = 2;
    size_t at = 0;
    while (at < text.size) {
        size_t run = plain_bytes(text.data + at, text.size - at);
        bytes += run;
        at += run;
        if (at == text.size) break;
        if (text.data[at] >= 0x80) {
            size_t size = utf8_character_bytes(bytes_of(text.data + at, text.size - at));
            if (size == 0) return 0;
            bytes += size;
            at += size;
        } else {
            bytes += short_escape(text.data[at]) != 0 ? 2 : 6;
            at++;
        }
    }
    return bytes;
}

/* A byte that isn't part of valid UTF-8 becomes U+FFFD if `is_lossy`. Otherwise it stops there, and returns false. */
static bool append_string(struct buffer *out, struct bytes text, bool is_lossy)
{
    static const char hex[] = "0123456789abcdef";
    buffer_reserve(out, text.size + 2);
    buffer_append_byte(out, '"');
    size_t at = 0;
    while (at < text.size) {
        size_t run = plain_bytes(text.data + at, text.size - at);
        buffer_append(out, text.data + at, run);
        at += run;
        if (at == text.size) break;
        uint8_t byte = text.data[at];
        if (byte >= 0x80) {
            size_t size = utf8_character_bytes(bytes_of(text.data + at, text.size - at));
            if (size == 0 && !is_lossy) return false;
            if (size > 0) {
                buffer_append(out, text.data + at, size);
            } else {
                buffer_append_string(out, "\xef\xbf\xbd");
                size = 1;
            }
            at += size;
            continue;
        }
        char escape = short_escape(byte);
        if (escape != 0) {
            char two[2] = {'\\', escape};
            buffer_append(out, two, sizeof two);
        } else {
            char six[6] = {'\\', 'u', '0', '0', hex[byte >> 4], hex[byte & 15]};
            buffer_append(out, six, sizeof six);
        }
        at++;
    }
    buffer_append_byte(out, '"');
    return true;
}

static void append_argument(struct buffer *out, const char *conversion, va_list *arguments)
{
    if (strcmp(conversion, "%s") == 0) {
        const char *text = va_arg(*arguments, const char *);
        if (text != NULL) append_string(out, bytes_of_string(text), true);
        if (text == NULL) buffer_append_string(out, "null");
    } else if (strcmp(conversion, "%.*s") == 0) {
        size_t size = (size_t)va_arg(*arguments, int);
        append_string(out, bytes_of(va_arg(*arguments, const char *), size), true);
    } else if (strcmp(conversion, "%lu") == 0) { /* much faster than printf */
        buffer_append_decimal(out, va_arg(*arguments, unsigned long));
    } else if (strcmp(conversion, "%hhd") == 0) {
        buffer_append_string(out, va_arg(*arguments, int) != 0 ? "true" : "false");
    } else if (strchr(conversion, 'g') != NULL) {
        buffer_append_format(out, conversion, va_arg(*arguments, double));
    } else if (strpbrk(conversion, "lz") != NULL) {
        buffer_append_format(out, conversion, va_arg(*arguments, long));
    } else {
        buffer_append_format(out, conversion, va_arg(*arguments, int));
    }
}

void json_append_format(struct buffer *out, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    uint8_t last = out->size > 0 ? out->data[out->size - 1] : '[';
    if (*format == ',' && (last == '[' || last == '{')) format += strspn(format, ", ");
    for (;;) {
        size_t plain = strcspn(format, "%");
        buffer_reserve(out, plain);
        for (; plain > 0; plain--, format++) out->data[out->size++] = *format == '\'' ? '"' : (uint8_t)*format;
        if (*format == '\0') break;

        char conversion[16] = "";
        size_t size = strcspn(format, "sdugx") + 1;
        CHECK(size < sizeof conversion);
        append_argument(out, memcpy(conversion, format, size), &arguments);
        format += size;
    }
    va_end(arguments);
}

void json_append_base64(struct buffer *out, struct bytes bytes)
{
    buffer_append_byte(out, '"');
    base64_encode(bytes, out);
    buffer_append_byte(out, '"');
}

void json_append_name(struct buffer *out, const char *name, const char *suffix)
{
    bool is_first = out->size > 0 && out->data[out->size - 1] == '{';
    buffer_append_string(out, is_first ? "\"" : ",\"");
    buffer_append_string(out, name);
    buffer_append_string(out, suffix);
    buffer_append_string(out, "\":");
}

void json_append_data(struct buffer *out, const char *name, struct bytes data)
{
    size_t begin = out->size;
    json_append_name(out, name, "");
    if (append_string(out, data, false)) return;

    buffer_truncate(out, begin);
    json_append_name(out, name, "_base64");
    json_append_base64(out, data);
}

size_t json_data_bytes(const char *name, struct bytes data)
{
    size_t value_bytes = json_string_bytes(data);
    if (value_bytes == 0) value_bytes = strlen("_base64''") + base64_encoded_bytes(data.size);
    return strlen(name) + strlen("'':") + value_bytes;
}

void json_append_lines(struct buffer *out, struct bytes lines)
{
    buffer_append_byte(out, '[');
    for (const uint8_t *at = lines.data, *end = at + lines.size, *next; at < end; at = next + 1) {
        next = memchr(at, '\n', (size_t)(end - at));
        json_append_format(out, ", %.*s", (int)(next - at), (const char *)at);
    }
    buffer_append_byte(out, ']');
}

/* ---- setup of the parser ---- */

/* The first byte of a JSON string that holds a number's source text. No real string has it: 0xff is invalid UTF-8. */
#define SPELLING_MARKER 0xff

void json_parse_init(uint32_t seed)
{
    json_set_alloc_funcs(mem_alloc, mem_free);
    json_object_seed(seed);
}

/* ---- the limits ---- */

/* Returns the next byte outside a string, or 0 at the end. This scanner doesn't validate. It finds the same strings as
   jansson up to the first syntax error, where jansson stops. */
static uint8_t next_outside_strings(struct reader *reader)
{
    uint8_t byte = reader_u8(reader);
    if (byte != '"') return byte;

    while (!reader->failed && (byte = reader_u8(reader)) != '"') {
        if (byte == '\\') reader_u8(reader);
    }
    return byte;
}

/* Skips the first object or array and counts its values. Returns an error message if it exceeds a limit, else NULL. */
static const char *check_json_limits(struct reader *reader, size_t *value_count)
{
    uint16_t name_counts[JSON_DEPTH_MAX];
    size_t depth = 0;
    while (!reader->failed) {
        uint8_t byte = next_outside_strings(reader);
        *value_count += byte == '{' || byte == '[' || byte == ',';
        if (byte == '{' || byte == '[') {
            if (depth == JSON_DEPTH_MAX) return "the JSON is nested too deeply";
            name_counts[depth++] = 0;
        } else if (byte == '}' || byte == ']') {
            if (depth-- <= 1) break;
        } else if (byte == ':' && depth > 0 && ++name_counts[depth - 1] > JSON_NAMES_MAX) {
            return "an object has too many members";
        }
    }
    return NULL;
}

size_t json_count_values(struct bytes text)
{
    struct reader reader = reader_of(text);
    size_t count = 0;
    work_add(text.size * WORK_JSON_BYTE);
    while (!reader.failed && check_json_limits(&reader, &count) == NULL) continue;
    return count;
}

/* ---- exact numbers ---- */

static bool is_in_number(uint8_t byte)
{
    return (byte >= '0' && byte <= '9') || memchr("+-.eE", byte, 5) != NULL;
}

/* Multiplies *value by a power of ten. Returns false on overflow. */
static bool multiply_by_power_of_ten(uint64_t *value, int64_t power)
{
    for (; power > 0 && *value != 0; power--) {
        if (__builtin_mul_overflow(*value, 10u, value)) return false;
    }
    return true;
}

/* Like json_integer_of_text, for a number that jansson has already validated. */
static bool to_integer(struct bytes number, bool *negative, uint64_t *magnitude)
{
    const uint8_t *at = number.data + (number.data[0] == '-'), *end = number.data + number.size, *point = NULL;
    int64_t zeros = 0; /* zeros not yet multiplied in; a negative exponent may cancel them */
    *magnitude = 0;
    for (; at < end && *at != 'e' && *at != 'E'; at++) {
        if (*at == '.') {
            point = at;
        } else if (*at == '0') {
            zeros++;
        } else {
            if (!multiply_by_power_of_ten(magnitude, zeros + 1) ||
                __builtin_add_overflow(*magnitude, *at - '0', magnitude))
                return false;
            zeros = 0;
        }
    }
    int64_t power = zeros - (point != NULL ? at - point - 1 : 0), exponent = 0, sign = 1;
    for (; at < end && exponent > INT32_MIN && exponent < INT32_MAX; at++) {
        if (*at == '-') sign = -1;
        if (*at >= '0' && *at <= '9') exponent = exponent * 10 + sign * (*at - '0');
    }
    *negative = number.data[0] == '-' && *magnitude != 0;

    /* A 64-bit number has at most 20 digits. Like protojson, reject any larger exponent, even in 0.00…1e25. */
    return *magnitude == 0 ||
           (exponent <= 20 && power + exponent >= 0 && multiply_by_power_of_ten(magnitude, power + exponent));
}

bool json_integer_of_text(struct bytes text, bool *negative, uint64_t *magnitude)
{
    for (size_t i = 0; i < text.size; i++) {
        if (!is_in_number(text.data[i])) return false;
    }
    work_add(WORK_JSON_PARSE_VALUE + text.size * WORK_JSON_PARSE_BYTE);
    json_t *number = json_loadb((const char *)text.data, text.size, JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL, NULL);
    bool is_number = number != NULL;
    json_decref(number);
    return is_number && to_integer(text, negative, magnitude);
}

/* Finds the next number in valid JSON text, and returns it as a new value without rounding it. */
static json_t *next_exact_number(struct reader *reader)
{
    for (uint8_t byte = 0; byte != '-' && (byte < '0' || byte > '9');) {
        byte = next_outside_strings(reader);
        CHECK(!reader->failed);
    }
    const uint8_t *begin = reader->at - 1;
    while (reader->at < reader->end && is_in_number(*reader->at)) reader->at++;
    struct bytes number = bytes_of(begin, (size_t)(reader->at - begin));

    bool negative;
    uint64_t magnitude;
    if (to_integer(number, &negative, &magnitude) && magnitude - negative <= INT64_MAX) {
        return json_integer((json_int_t)(negative ? -magnitude : magnitude));
    }
    struct buffer spelling = {0};
    buffer_append_byte(&spelling, SPELLING_MARKER);
    buffer_append(&spelling, number.data, number.size);
    json_t *value = json_stringn_nocheck((const char *)spelling.data, spelling.size);
    buffer_free(&spelling);
    return value;
}

/* Returns a new reference to `value`, with each number that jansson has rounded replaced by its exact value from
   `text`. This works because the traversal visits the numbers in the order in which the text lists them. */
static json_t *restore_exact_numbers(json_t *value, struct reader *text)
{
    if (json_is_real(value)) return next_exact_number(text);

    for (size_t i = 0; i < json_array_size(value); i++) {
        json_array_set_new(value, i, restore_exact_numbers(json_array_get(value, i), text));
    }
    for (void *member = json_object_iter(value); member != NULL; member = json_object_iter_next(value, member)) {
        json_object_iter_set_new(value, member, restore_exact_numbers(json_object_iter_value(member), text));
    }
    return json_incref(value);
}

/* ---- parsing ---- */

static void release_json_tree(void *tree)
{
    json_decref(tree);
}

static json_t *parse_within_limits(struct bytes text, size_t flags, size_t values_max, size_t *used_bytes,
                                   struct arena *arena, struct buffer *problem)
{
    if (text.size == 0) text = bytes_of_string(""); /* jansson rejects NULL as a wrong argument */
    struct reader reader = reader_of(text);
    size_t value_count = 0;
    const char *rejection = check_json_limits(&reader, &value_count);
    if (used_bytes != NULL) text.size = *used_bytes = text.size - reader_left(&reader);
    work_add(text.size * WORK_JSON_BYTE);
    if (value_count > values_max) rejection = "the JSON has too many values";
    /* Check for NUL bytes here, because jansson overlooks one that follows a number or a keyword. */
    if (memchr(text.data, 0, text.size) != NULL) rejection = "the JSON contains a NUL byte";
    if (rejection != NULL) {
        if (problem != NULL) buffer_append_string(problem, rejection);
        return NULL;
    }

    json_error_t error;
    work_add(text.size * WORK_JSON_PARSE_BYTE + value_count * WORK_JSON_PARSE_VALUE);
    flags |= JSON_DECODE_ANY | JSON_REJECT_DUPLICATES | JSON_DECODE_INT_AS_REAL; /* else huge integers fail */
    json_t *rounded = json_loadb((const char *)text.data, text.size, flags, &error);
    if (rounded == NULL) {
        enum json_error_code code = json_error_code(&error);
        char *quote = strstr(error.text, " near '");
        if (quote != NULL && code != json_error_duplicate_key) *quote = '\0';
        const char *why = code == json_error_null_character ? "a string contains \\u0000" : error.text;
        if (problem != NULL) buffer_append_format(problem, "line %d, column %d: %s", error.line, error.column, why);
        return NULL;
    }

    reader = reader_of(text);
    json_t *tree = restore_exact_numbers(rounded, &reader);
    json_decref(rounded);
    arena_adopt(arena, tree, release_json_tree);
    return tree;
}

json_t *json_parse(struct bytes text, struct arena *arena, struct buffer *problem)
{
    return parse_within_limits(text, 0, SIZE_MAX, NULL, arena, problem);
}

json_t *json_parse_request(struct bytes text, size_t *used_bytes, struct arena *arena, struct buffer *problem)
{
    return parse_within_limits(text, JSON_ALLOW_NUL, JSON_REQUEST_VALUES_MAX, used_bytes, arena, problem);
}

json_t *json_parse_data(struct bytes text, size_t *used_bytes, struct arena *arena, struct buffer *problem)
{
    return parse_within_limits(text, JSON_ALLOW_NUL, SIZE_MAX, used_bytes, arena, problem);
}

json_t *json_parse_document(struct bytes text, struct arena *arena)
{
    if (text.size == 0) return NULL;
    json_t *tree = json_loadb((const char *)text.data, text.size, JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, NULL);
    if (tree != NULL) arena_adopt(arena, tree, release_json_tree);
    return tree;
}

/* ---- reading the tree ---- */

const char *json_number_text(const json_t *value)
{
    const char *text = json_string_value(value);
    return text != NULL && (uint8_t)text[0] == SPELLING_MARKER ? text + 1 : NULL;
}

const char *json_text(const json_t *value)
{
    return json_number_text(value) == NULL ? json_string_value(value) : NULL;
}

struct bytes json_bytes(const json_t *value)
{
    const char *text = json_text(value);
    return bytes_of(text, text != NULL ? json_string_length(value) : 0);
}

const char *json_get_text(const json_t *object, const char *name)
{
    const char *text = json_text(json_object_get(object, name));
    return text != NULL ? text : "";
}

int64_t json_get_integer(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

bool json_get_flag(const json_t *object, const char *name)
{
    return json_is_true(json_object_get(object, name));
}

/* Writes a JSON string, also escaping DEL and U+0080 to U+009F, which a terminal would treat as control codes. */
static void append_terminal_safe_string(struct buffer *out, struct bytes text)
{
    struct buffer quoted = {0};
    append_string(&quoted, text, true);
    for (const uint8_t *at = quoted.data; at < quoted.data + quoted.size; at++) {
        if (at[0] == 0x7f || (at[0] == 0xc2 && at[1] < 0xa0)) {
            at += at[0] == 0xc2;
            buffer_append_format(out, "\\u%04x", *at);
        } else {
            buffer_append_byte(out, *at);
        }
    }
    buffer_free(&quoted);
}

void json_append_value(struct buffer *out, const json_t *value, const char *space)
{
    if (json_is_object(value) || json_is_array(value)) {
        buffer_append_byte(out, json_is_object(value) ? '{' : '[');
        void *member = json_object_iter((json_t *)value);
        for (size_t i = 0; member != NULL || i < json_array_size(value); i++) {
            if (i > 0) buffer_append_format(out, ",%s", space);
            if (member != NULL) {
                append_terminal_safe_string(out, bytes_of_string(json_object_iter_key(member)));
                buffer_append_format(out, ":%s", space);
            }
            json_append_value(out, member != NULL ? json_object_iter_value(member) : json_array_get(value, i), space);
            member = json_object_iter_next((json_t *)value, member);
        }
        buffer_append_byte(out, json_is_object(value) ? '}' : ']');
    } else if (json_is_integer(value)) {
        buffer_append_format(out, "%" JSON_INTEGER_FORMAT, json_integer_value(value));
    } else if (json_number_text(value) != NULL) {
        buffer_append_string(out, json_number_text(value));
    } else if (json_is_string(value)) {
        append_terminal_safe_string(out, json_bytes(value));
    } else {
        buffer_append_string(out, json_is_true(value) ? "true" : json_is_false(value) ? "false" : "null");
    }
}
