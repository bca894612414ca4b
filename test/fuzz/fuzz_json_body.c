/*
 * fuzz_json_body.c - reads any bytes as the body of a put. Also sends them as key and value, and reads them back.
 */
#include <jansson.h>
#include <stdlib.h>

#include "api/routes.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "codec/base64.h"
#include "codec/json.h"
#include "test/unit/api/fixture.h"
#include "test/unit/commands.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Compares our tree with jansson's own, in which all numbers are doubles. Each number must be at the same position. */
static void compare_trees(json_t *exact, json_t *rounded)
{
    const char *spelling = json_number_text(exact), *name;
    json_t *member;
    if (json_is_real(rounded)) {
        CHECK(spelling != NULL || json_is_integer(exact));
        CHECK(json_real_value(rounded) == (spelling != NULL ? strtod(spelling, NULL) : json_number_value(exact)));
    } else if (!json_is_array(rounded) && !json_is_object(rounded)) {
        CHECK(spelling == NULL && json_equal(exact, rounded));
    }
    CHECK(json_array_size(exact) == json_array_size(rounded) && json_object_size(exact) == json_object_size(rounded));
    for (size_t i = 0; i < json_array_size(exact); i++)
        compare_trees(json_array_get(exact, i), json_array_get(rounded, i));
    json_object_foreach (exact, name, member) compare_trees(member, json_object_get(rounded, name));
}

/* Appends the digits before a number's exponent, without zeros at either end. */
static void append_significant_digits(struct bytes number, struct buffer *out)
{
    for (size_t i = 0; i < number.size && number.data[i] != 'e' && number.data[i] != 'E'; i++) {
        uint8_t c = number.data[i];
        if (c <= '9' && c >= (out->size > 0 ? '0' : '1')) buffer_append_byte(out, c);
    }
    while (out->size > 0 && out->data[out->size - 1] == '0') out->size--;
}

/* We accept what jansson accepts, and no string or number changes. The doubles show that sign and magnitude are right, and a lone number must keep every digit. */
static void check_numbers(struct bytes text)
{
    struct arena arena = {0};
    struct buffer problem = {0};
    json_t *exact = json_parse_request(text, NULL, &arena, &problem);
    bool is_over_limits = exact == NULL && strncmp(buffer_string(&problem), "line ", strlen("line ")) != 0;
    buffer_free(&problem);
    if (is_over_limits) return;

    json_t *rounded =
        json_loadb(text.size > 0 ? (const char *)text.data : "", text.size,
                   JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL | JSON_REJECT_DUPLICATES, NULL);
    CHECK((rounded != NULL) == (exact != NULL));
    if (exact == NULL) return;
    compare_trees(exact, rounded);

    if (json_is_real(rounded)) {
        struct buffer written = {0}, before = {0}, after = {0};
        json_append_value(&written, exact, "");
        append_significant_digits(text, &before);
        append_significant_digits(buffer_bytes(&written), &after);
        CHECK(bytes_equal(buffer_bytes(&before), buffer_bytes(&after)));
        buffer_free(&written);
        buffer_free(&before);
        buffer_free(&after);
    }
    json_decref(rounded);
    arena_free(&arena);
}

static struct bytes field_of(json_t *object, const char *plain, const char *base64, struct buffer *storage)
{
    json_t *value = json_object_get(object, plain);
    if (value != NULL) return bytes_of(json_string_value(value), json_string_length(value));
    value = json_object_get(object, base64);
    struct bytes text = bytes_of(json_string_value(value), json_string_length(value));
    size_t size = base64_decoded_bytes(text);
    CHECK(size != SIZE_MAX);
    buffer_reserve(storage, size + 1);
    CHECK(base64_decode(text, storage->data));
    return bytes_of(storage->data, size);
}

/* Reads a response, which must be a complete response with a JSON object. */
static json_t *read_response(const struct buffer *out, int status_min, int status_max)
{
    static const char length_name[] = "\r\nContent-Length: ";
    struct buffer text = {0};
    buffer_append(&text, out->data, out->size);
    buffer_append_byte(&text, '\0');
    const char *head = (const char *)text.data, *body = strstr(head, "\r\n\r\n"), *length = strstr(head, length_name);
    CHECK(memcmp(head, "HTTP/1.1 ", 9) == 0 && body != NULL && length != NULL && length < body);
    int status = atoi(head + 9);
    CHECK(status >= status_min && status <= status_max);
    size_t size = strtoul(length + strlen(length_name), NULL, 10);
    CHECK(size == text.size - 1 - (size_t)(body + 4 - head));
    json_t *object = json_loadb(body + 4, size, JSON_ALLOW_NUL, NULL);
    CHECK(object != NULL);
    buffer_free(&text);
    return object;
}

/* Gets the key that was just put, like a client. */
static void get_back(struct api *api, const struct put_request *put)
{
    struct api_call call = {.keep_alive = true};
    struct buffer path = {0}, out = {0}, key_storage = {0}, value_storage = {0};
    buffer_append_string(&path, "/v1/data/");
    for (size_t i = 0; i < put->key.size; i++) buffer_append_format(&path, "%%%02x", put->key.data[i]);
    struct http1_request request = {.method = HTTP1_GET, .path = buffer_bytes(&path), .keep_alive = true};
    CHECK(api_begin(api, &call, &request, &out) == API_READ);
    struct kv_result result = {0};
    api_finish(&call, &result, &out);
    json_t *object = read_response(&out, 200, 200);
    CHECK(bytes_equal(field_of(object, "k", "k_base64", &key_storage), put->key));
    CHECK(bytes_equal(field_of(object, "v", "v_base64", &value_storage), put->value));
    json_decref(object);
    api_call_free(&call);
    buffer_free(&path);
    buffer_free(&out);
    buffer_free(&key_storage);
    buffer_free(&value_storage);
}

/* The fixture is replaced after this many puts, long before its history is compacted. LeakSanitizer would report
   compacted versions as leaks, because it can't follow the packed links between records. */
#define FIXTURE_PUTS_MAX 100

static void put_body(struct bytes body)
{
    static struct fixture fixture;
    static unsigned put_count;
    if (fixture.kv == NULL) fixture_open(&fixture);
    fixture.host.value_bytes_max = 100000;
    struct api_call call = {0};
    struct buffer out = {0};
    struct http1_request request = {
        .method = HTTP1_POST,
        .path = bytes_of_string("/v1/data"),
        .body = body,
        .keep_alive = true,
    };
    enum api_wait wait = api_begin(&fixture.api, &call, &request, &out);
    if (wait == API_DONE) {
        json_decref(read_response(&out, 400, 413));
    } else {
        CHECK(wait == API_PROPOSE);
        struct entry *entry = call.awaited_request.propose.command;
        struct command command;
        CHECK(command_decode(entry, NULL, &command) == ERR_OK);
        CHECK(command.kind == COMMAND_PUT && command.put.value.size <= fixture.host.value_bytes_max);
        CHECK(fixture_apply(&fixture, entry).error == ERR_OK);
        get_back(&fixture.api, &command.put);
        struct entry *delete = command_delete(command.put.key);
        fixture_apply(&fixture, delete);
        entry_unref(delete);
        put_count++;
    }
    api_call_free(&call);
    buffer_free(&out);
    if (put_count == FIXTURE_PUTS_MAX) {
        fixture_close(&fixture);
        fixture_open(&fixture);
        put_count = 0;
    }
}

static void write_and_read(struct bytes text)
{
    struct buffer out = {0};
    buffer_append_string(&out, "{\"a\":");
    size_t begin = out.size;
    json_append_format(&out, "%.*s", JSON_BYTES(text));
    size_t written = out.size - begin;
    buffer_append_byte(&out, '}');
    CHECK(json_string_bytes(text) == (utf8_valid(text) ? written : 0));
    json_t *object = json_loadb((const char *)out.data, out.size, JSON_ALLOW_NUL, NULL);
    CHECK(object != NULL);
    json_t *value = json_object_get(object, "a");
    if (utf8_valid(text)) {
        CHECK(bytes_equal(bytes_of(json_string_value(value), json_string_length(value)), text));
    }
    json_decref(object);

    buffer_clear(&out);
    base64_encode(text, &out);
    CHECK(base64_decoded_bytes(buffer_bytes(&out)) == text.size);
    uint8_t *decoded = mem_alloc(text.size + 1);
    CHECK(base64_decode(buffer_bytes(&out), decoded) && bytes_equal(bytes_of(decoded, text.size), text));
    /* Also decodes the input as base64. An accepted text must be the canonical encoding of its bytes. */
    size_t decoded_bytes = base64_decoded_bytes(text);
    if (decoded_bytes != SIZE_MAX && base64_decode(text, decoded)) {
        buffer_clear(&out);
        base64_encode(bytes_of(decoded, decoded_bytes), &out);
        CHECK(bytes_equal(buffer_bytes(&out), text));
    }
    mem_free(decoded);
    buffer_free(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static bool seeded;
    if (!seeded) json_parse_init(1);
    seeded = true;
    struct bytes input = bytes_of(data, size);
    check_numbers(input);
    put_body(input);
    write_and_read(input);
    return 0;
}
