#include "codec/json.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/work.h"
#include "codec/base64.h"

/* ---- writing ---- */

static void append_argument(struct buffer *out, const char *conversion, va_list *arguments)
{
    if (strcmp(conversion, "%s") == 0) {
        const char *text = va_arg(*arguments, const char *);
        if (text != NULL) json_string_escape(out, bytes_of_string(text), true);
        if (text == NULL) buffer_append_string(out, "null");
    } else if (strcmp(conversion, "%.*s") == 0) {
        size_t size = (size_t)va_arg(*arguments, int);
        json_string_escape(out, bytes_of(va_arg(*arguments, const char *), size), true);
    } else if (strcmp(conversion, "%lu") == 0) { /* much faster than printf */
        buffer_append_decimal(out, va_arg(*arguments, unsigned long));
    } else if (strcmp(conversion, "%ld") == 0) {
        long number = va_arg(*arguments, long);
        if (number < 0) buffer_append_byte(out, '-');
        buffer_append_decimal(out, number < 0 ? -(uint64_t)number : (uint64_t)number);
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
    if (json_string_escape(out, data, false)) return;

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

/* A string of this size is long enough that jansson, which takes about 25 ns for each byte, isn't given it. */
#define LONG_STRING_BYTES 32u

static bool is_followed_by_colon(const struct reader *reader)
{
    const uint8_t *at = reader->at;
    while (at < reader->end && (*at == ' ' || *at == '\t' || *at == '\r' || *at == '\n')) at++;
    return at < reader->end && *at == ':';
}

/* Returns the next byte outside a string, or 0 at the end. A whole string is returned as one quote. If it is long, and
   isn't a member's name, *long_string is set to what is between its quotes; otherwise it is unchanged. This scanner
   doesn't validate. It finds the same strings as jansson up to the first syntax error, where jansson stops. */
static uint8_t next_outside_strings(struct reader *reader, struct bytes *long_string)
{
    uint8_t byte = reader_u8(reader);
    if (byte != '"') return byte;

    struct bytes content = reader_bytes(reader, json_string_end(bytes_of(reader->at, reader_left(reader))));
    byte = reader_u8(reader);
    if (content.size >= LONG_STRING_BYTES && !reader->failed && !is_followed_by_colon(reader)) *long_string = content;
    return byte;
}

/* Skips the first object or array and counts its values. Returns an error message if it exceeds a limit, else NULL. If
   `outline` isn't NULL, and the text has long strings, appends a copy of it in which they are replaced by a number. */
static const char *check_json_limits(struct reader *reader, size_t names_max, size_t *value_count,
                                     struct buffer *outline)
{
    const uint8_t *copied = reader->at;
    uint32_t name_counts[JSON_DEPTH_MAX];
    size_t depth = 0;
    while (!reader->failed) {
        struct bytes long_string = {0};
        uint8_t byte = next_outside_strings(reader, &long_string);
        if (long_string.size > 0 && outline != NULL) {
            buffer_append(outline, copied, (size_t)(long_string.data - 1 - copied));
            buffer_append_string(outline, " 0 "); /* the spaces keep it from joining a neighbor */
            copied = reader->at;
        }
        *value_count += byte == '{' || byte == '[' || byte == ',';
        if (byte == '{' || byte == '[') {
            if (depth == JSON_DEPTH_MAX) return "the JSON is nested too deeply";
            name_counts[depth++] = 0;
        } else if (byte == '}' || byte == ']') {
            if (depth-- <= 1) break;
        } else if (byte == ':' && depth > 0 && ++name_counts[depth - 1] > names_max) {
            return "an object has too many members";
        }
    }
    if (outline != NULL && outline->size > 0) buffer_append(outline, copied, (size_t)(reader->at - copied));
    return NULL;
}

size_t json_count_values(struct bytes text)
{
    struct reader reader = reader_of(text);
    size_t count = 0;
    work_add(text.size * WORK_JSON_BYTE);
    while (!reader.failed && check_json_limits(&reader, SIZE_MAX, &count, NULL) == NULL) continue;
    return count;
}

/* ---- exact numbers, and long strings ---- */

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

/* Returns NULL if the string is invalid. */
static json_t *long_string_value(struct bytes escaped, size_t flags)
{
    work_add(escaped.size * WORK_JSON_BYTE);
    if (json_verbatim_bytes(escaped) == escaped.size)
        return json_stringn_nocheck((const char *)escaped.data, escaped.size);

    struct buffer text = {0};
    bool is_valid =
        json_string_unescape(&text, escaped) && ((flags & JSON_ALLOW_NUL) || memchr(text.data, 0, text.size) == NULL);
    json_t *value = is_valid ? json_stringn_nocheck((const char *)text.data, text.size) : NULL;
    buffer_free(&text);
    return value;
}

/* The text from which jansson's tree gets its exact values. */
struct exact_source {
    struct reader text;
    size_t flags;     /* jansson's */
    bool is_verbatim; /* integers keep their text, too */
    bool was_outline; /* jansson has seen numbers in place of the long strings */
};

/* Finds the next number or long string in a text whose outline is valid, and returns it as a new value, without rounding
   it. Returns NULL if the string is invalid. */
static json_t *next_exact_value(struct exact_source *source)
{
    struct reader *reader = &source->text;
    for (uint8_t byte = 0; byte != '-' && (byte < '0' || byte > '9');) {
        struct bytes long_string = {0};
        byte = next_outside_strings(reader, &long_string);
        CHECK(!reader->failed);
        if (long_string.size > 0 && source->was_outline) return long_string_value(long_string, source->flags);
    }
    const uint8_t *begin = reader->at - 1;
    while (reader->at < reader->end && is_in_number(*reader->at)) reader->at++;
    struct bytes number = bytes_of(begin, (size_t)(reader->at - begin));

    bool negative;
    uint64_t magnitude;
    if (!source->is_verbatim && to_integer(number, &negative, &magnitude) && magnitude - negative <= INT64_MAX) {
        return json_integer((json_int_t)(negative ? -magnitude : magnitude));
    }
    struct buffer spelling = {0};
    buffer_append_byte(&spelling, SPELLING_MARKER);
    buffer_append(&spelling, number.data, number.size);
    json_t *value = json_stringn_nocheck((const char *)spelling.data, spelling.size);
    buffer_free(&spelling);
    return value;
}

/* Returns a new reference to `value`, with each number that jansson has seen replaced by the exact number or the long
   string from the source. This works because the traversal visits them in the order in which the text lists them. Returns
   NULL if a string is invalid. */
static json_t *restore_exact_values(json_t *value, struct exact_source *source)
{
    if (json_is_real(value)) return next_exact_value(source);

    for (size_t i = 0; i < json_array_size(value); i++) {
        if (json_array_set_new(value, i, restore_exact_values(json_array_get(value, i), source)) != 0) return NULL;
    }
    for (void *member = json_object_iter(value); member != NULL; member = json_object_iter_next(value, member)) {
        json_t *exact = restore_exact_values(json_object_iter_value(member), source);
        if (json_object_iter_set_new(value, member, exact) != 0) return NULL;
    }
    return json_incref(value);
}

/* ---- parsing ---- */

static void release_json_tree(void *tree)
{
    json_decref(tree);
}

static void explain_invalid_json(json_error_t error, struct buffer *problem)
{
    enum json_error_code code = json_error_code(&error);
    char *quote = strstr(error.text, " near '");
    if (quote != NULL && code != json_error_duplicate_key) *quote = '\0';
    const char *why = code == json_error_null_character ? "a string contains \\u0000" : error.text;
    buffer_append_format(problem, "line %d, column %d: %s", error.line, error.column, why);
}

static json_t *parse_within_limits(struct bytes text, size_t flags, bool is_verbatim, size_t values_max,
                                   size_t *used_bytes, struct arena *arena, struct buffer *problem)
{
    if (text.size == 0) text = bytes_of_string(""); /* jansson rejects NULL as a wrong argument */
    struct reader reader = reader_of(text);
    size_t value_count = 0;
    struct buffer outline = {0};
    const char *rejection = check_json_limits(&reader, is_verbatim ? SIZE_MAX : JSON_NAMES_MAX, &value_count, &outline);
    if (used_bytes != NULL) text.size = *used_bytes = text.size - reader_left(&reader);
    if (used_bytes == NULL && outline.size > 0) buffer_append(&outline, reader.at, reader_left(&reader));
    work_add(text.size * WORK_JSON_BYTE);
    if (value_count > values_max) rejection = "the JSON has too many values";
    /* Check for NUL bytes here, because jansson overlooks one that follows a number or a keyword. */
    if (memchr(text.data, 0, text.size) != NULL) rejection = "the JSON contains a NUL byte";
    if (rejection != NULL) {
        if (problem != NULL) buffer_append_string(problem, rejection);
        buffer_free(&outline);
        return NULL;
    }

    /* An invalid outline means a second parse, so it is used only if it saves at least half of the first. */
    flags |= JSON_DECODE_ANY | JSON_REJECT_DUPLICATES | JSON_DECODE_INT_AS_REAL; /* else huge integers fail */
    struct exact_source source = {.text = reader_of(text),
                                  .flags = flags,
                                  .is_verbatim = is_verbatim,
                                  .was_outline = outline.size > 0 && outline.size <= text.size / 2};
    struct bytes parsed = source.was_outline ? buffer_bytes(&outline) : text;
    work_add(parsed.size * WORK_JSON_PARSE_BYTE + value_count * WORK_JSON_PARSE_VALUE);
    json_error_t error;
    json_t *rounded = json_loadb((const char *)parsed.data, parsed.size, flags, &error);
    buffer_free(&outline);

    json_t *tree = rounded != NULL ? restore_exact_values(rounded, &source) : NULL;
    json_decref(rounded);
    if (tree != NULL) arena_adopt(arena, tree, release_json_tree);
    if (tree != NULL || problem == NULL) return tree;

    if (source.was_outline) { /* the error may be in a long string, and its line and column must be those of the text */
        work_add(text.size * WORK_JSON_PARSE_BYTE + value_count * WORK_JSON_PARSE_VALUE);
        json_decref(json_loadb((const char *)text.data, text.size, flags, &error));
    }
    explain_invalid_json(error, problem);
    return NULL;
}

json_t *json_parse(struct bytes text, struct arena *arena, struct buffer *problem)
{
    return parse_within_limits(text, 0, false, SIZE_MAX, NULL, arena, problem);
}

json_t *json_parse_request(struct bytes text, size_t *used_bytes, struct arena *arena, struct buffer *problem)
{
    return parse_within_limits(text, JSON_ALLOW_NUL, false, JSON_REQUEST_VALUES_MAX, used_bytes, arena, problem);
}

json_t *json_parse_data(struct bytes text, size_t *used_bytes, struct arena *arena, struct buffer *problem)
{
    return parse_within_limits(text, JSON_ALLOW_NUL, false, SIZE_MAX, used_bytes, arena, problem);
}

json_t *json_parse_verbatim(struct bytes text, struct arena *arena, struct buffer *problem)
{
    return parse_within_limits(text, JSON_ALLOW_NUL, true, SIZE_MAX, NULL, arena, problem);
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

void json_append_terminal_safe(struct buffer *out, struct bytes text)
{
    bool may_have_controls =
        text.size > 0 && (memchr(text.data, 0x7f, text.size) || memchr(text.data, 0xc2, text.size));
    if (!may_have_controls) {
        json_string_escape(out, text, true);
        return;
    }

    struct buffer quoted = {0};
    json_string_escape(&quoted, text, true);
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
            if (i > 0) {
                buffer_append_byte(out, ',');
                buffer_append_string(out, space);
            }
            if (member != NULL) {
                json_append_terminal_safe(out, bytes_of_string(json_object_iter_key(member)));
                buffer_append_byte(out, ':');
                buffer_append_string(out, space);
            }
            json_append_value(out, member != NULL ? json_object_iter_value(member) : json_array_get(value, i), space);
            member = json_object_iter_next((json_t *)value, member);
        }
        buffer_append_byte(out, json_is_object(value) ? '}' : ']');
    } else if (json_is_integer(value)) {
        json_append_format(out, "%ld", (long)json_integer_value(value));
    } else if (json_number_text(value) != NULL) {
        buffer_append_string(out, json_number_text(value));
    } else if (json_is_string(value)) {
        json_append_terminal_safe(out, json_bytes(value));
    } else {
        buffer_append_string(out, json_is_true(value) ? "true" : json_is_false(value) ? "false" : "null");
    }
}
