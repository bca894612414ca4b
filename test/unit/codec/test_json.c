#include "codec/json.h"

#include <jansson.h>

#include "../unit.h"
#include "base/random.h"
#include "base/utf8.h"

static void assert_written(struct bytes text, const char *expected)
{
    struct buffer out = {0};
    json_append_format(&out, "%.*s", JSON_BYTES(text));
    if (!bytes_equal(buffer_bytes(&out), bytes_of_string(expected))) {
        fail_msg("%.*s is not %s", (int)out.size, (const char *)out.data, expected);
    }
    assert_int_equal(json_string_bytes(text), utf8_valid(text) ? out.size : 0);
    buffer_free(&out);
}

TEST(test_write_string)
{
    assert_written(bytes_of_string(""), "\"\"");
    assert_written(bytes_of_string("a"), "\"a\"");
    assert_written(bytes_of_string("a/b"), "\"a/b\"");
    assert_written(bytes_of_string("say \"hi\" \\ bye"), "\"say \\\"hi\\\" \\\\ bye\"");
    assert_written(bytes_of_string("\b\f\n\r\t"), "\"\\b\\f\\n\\r\\t\"");
    assert_written(bytes_of("\0\x01\x1f\x7f", 4), "\"\\u0000\\u0001\\u001f\x7f\"");
    assert_written(bytes_of_string("gr\xc3\xb6\xc3\x9f"
                                   "e \xf0\x9f\x98\x80"),
                   "\"gr\xc3\xb6\xc3\x9f"
                   "e \xf0\x9f\x98\x80\"");
    assert_written(bytes_of_string("a\xff"
                                   "b"),
                   "\"a\xef\xbf\xbd"
                   "b\"");
    assert_written(bytes_of_string("\xe2\x82"), "\"\xef\xbf\xbd\xef\xbf\xbd\"");
}

/* A byte that needs an escape is found at each position of a machine word, next to any other byte. */
TEST(test_write_every_position)
{
    static const uint8_t neighbours[] = {'a', ' ', '!', '#', '[', ']', 0x7f};
    static const uint8_t specials[] = {0, 1, 0x1f, '"', '\\', '\n', 0x80, 0xff};
    for (size_t n = 0; n < sizeof neighbours; n++) {
        for (size_t s = 0; s < sizeof specials; s++) {
            for (size_t size = 1; size <= 20; size++) {
                for (size_t at = 0; at < size; at++) {
                    uint8_t text[20];
                    memset(text, neighbours[n], size);
                    text[at] = specials[s];
                    struct buffer out = {0};
                    json_append_format(&out, "%.*s", JSON_BYTES(bytes_of(text, size)));
                    assert_true(out.size > size + 2);
                    assert_int_equal(json_string_bytes(bytes_of(text, size)), specials[s] >= 0x80 ? 0 : out.size);
                    buffer_free(&out);
                }
            }
        }
    }
}

TEST(data_is_a_string_or_else_base64)
{
    struct buffer out = {0};
    struct bytes key = bytes_of("a\0'", 3), value = bytes_of("ab\xff", 3);
    json_append_format(&out, "{");
    json_append_data(&out, "k", key);
    json_append_data(&out, "v", value);
    assert_string_equal(buffer_string(&out), "{\"k\":\"a\\u0000'\",\"v_base64\":\"YWL/\"");
    assert_int_equal(out.size, json_data_bytes("k", key) + json_data_bytes("v", value) + strlen("{,"));
    buffer_free(&out);
}

TEST(test_append_format)
{
    struct buffer out = {0};
    const char *volatile none = NULL; /* or the compiler warns about %s */
    json_append_format(&out, "{'a': %s, 'b': %s, 'c': [%hhd, %hhd]", "x\"y'", none, true, false);
    json_append_format(&out, ", 'd': [%d, %u, %ld, %llu, %.3g]}", -1, 2u, INT64_MIN, (unsigned long long)UINT64_MAX,
                       0.12345);
    json_append_format(&out, ", %s", "");
    buffer_append_byte(&out, '[');
    for (size_t i = 0; i < 3; i++) json_append_format(&out, ", %zu", i);
    assert_true(bytes_equal(buffer_bytes(&out),
                            bytes_of_string("{\"a\": \"x\\\"y'\", \"b\": null, \"c\": [true, false], \"d\": [-1, 2, "
                                            "-9223372036854775808, 18446744073709551615, 0.123]}, \"\"[0, 1, 2")));
    buffer_free(&out);
}

/* Jansson reads the written text back unchanged. */
TEST(test_write_then_jansson)
{
    struct random random;
    random_seed(&random, 3);
    for (int round = 0; round < 5000; round++) {
        uint8_t text[400];
        size_t size = random_below(&random, sizeof text + 1);
        for (size_t i = 0; i < size; i++) {
            text[i] = (uint8_t)random_below(&random, random_chance(&random, 300) ? 0x30 : 0x80);
        }
        struct buffer out = {0};
        buffer_append_byte(&out, '[');
        json_append_format(&out, "%.*s", JSON_BYTES(bytes_of(text, size)));
        buffer_append_byte(&out, ']');
        json_error_t error;
        json_t *array = json_loadb((const char *)out.data, out.size, JSON_ALLOW_NUL, &error);
        assert_non_null(array);
        json_t *value = json_array_get(array, 0);
        assert_int_equal(json_string_length(value), size);
        if (size > 0) assert_memory_equal(json_string_value(value), text, size);
        json_decref(array);
        buffer_free(&out);
    }
}

int main(void)
{
    json_object_seed(1);
    return unit_run(NULL, NULL);
}
