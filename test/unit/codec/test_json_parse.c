#include "codec/json.h"

#include "../unit.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/types.h"
#include "base/work.h"

static size_t allocation_count, live_count;

static void *counting_alloc(size_t size)
{
    allocation_count++;
    live_count++;
    return mem_alloc(size);
}

static void counting_free(void *memory)
{
    live_count -= memory != NULL;
    mem_free(memory);
}

static void assert_buffer(const struct buffer *buffer, const char *expected)
{
    if (!bytes_equal(buffer_bytes(buffer), bytes_of_string(expected))) {
        fail_msg("%.*s, not %s", (int)buffer->size, (const char *)buffer->data, expected);
    }
}

/* Parses a request, and compares the tree, or the reason why there is none. */
static void assert_parsed(struct bytes text, const char *expected)
{
    struct arena arena = {0};
    struct buffer out = {0};
    const json_t *tree = json_parse_request(text, NULL, &arena, &out);
    if (tree != NULL) json_append_value(&out, tree, "");
    assert_buffer(&out, expected);
    buffer_free(&out);
    arena_free(&arena);
    assert_int_equal(live_count, 0);
}

#define ASSERT_PARSED(text, expected) assert_parsed(bytes_of(text, sizeof(text) - 1), expected)

TEST(test_values)
{
    struct arena arena = {0};
    const json_t *root = json_parse(
        bytes_of_string(
            " {\"name\": \"a\\n\\u0062\", \"port\": 7777, \"low\": -9223372036854775808, \"high\": 1e19,\n"
            "  \"half\": 0.5, \"on\": true, \"off\": false, \"none\": null, \"list\": [1, [], {\"x\": 2}]} "),
        &arena, NULL);
    assert_string_equal(json_get_text(root, "name"), "a\nb");
    assert_int_equal(json_get_integer(root, "port"), 7777);
    assert_int_equal(json_get_integer(root, "low"), INT64_MIN);
    assert_true(json_get_flag(root, "on") && !json_get_flag(root, "off"));

    /* A number that isn't an int64_t is accepted neither as an integer nor as a string. */
    assert_string_equal(json_number_text(json_object_get(root, "high")), "1e19");
    assert_int_equal(json_get_integer(root, "high"), 0);
    assert_null(json_text(json_object_get(root, "half")));
    assert_null(json_bytes(json_object_get(root, "half")).data);

    /* Members that are missing, or have another type. */
    assert_string_equal(json_get_text(root, "port"), "");
    assert_string_equal(json_get_text(json_object_get(root, "gone"), "name"), "");
    assert_int_equal(json_get_integer(root, "name"), 0);

    struct buffer out = {0};
    json_append_value(&out, json_object_get(root, "list"), " ");
    assert_buffer(&out, "[1, [], {\"x\": 2}]");
    buffer_free(&out);

    arena_reset(&arena);
    assert_int_equal(live_count, 0);
    arena_free(&arena);
}

TEST(test_no_number_changes)
{
    ASSERT_PARSED("9007199254740993.0", "9007199254740993");
    ASSERT_PARSED("[1.50e2,-0,-0.0,9223372036854775807,-9223372036854775808]",
                  "[150,0,0,9223372036854775807,-9223372036854775808]");
    ASSERT_PARSED("[1.0000000000000000001,1e-400,0.1]", "[1.0000000000000000001,1e-400,0.1]");
    ASSERT_PARSED("[9223372036854775808,-9223372036854775809,18446744073709551616]",
                  "[9223372036854775808,-9223372036854775809,18446744073709551616]");
    ASSERT_PARSED("1e400", "line 1, column 5: real number overflow");

    /* Digits in strings and names, and the 'e' of a keyword, aren't mistaken for numbers. */
    ASSERT_PARSED("{\"9\":\"8\\\"7\",\"z\":[true,1,\"\\\\\",2.5,{\"-6\":false,\"a\":3}],\"b\":4}",
                  "{\"9\":\"8\\\"7\",\"z\":[true,1,\"\\\\\",2.5,{\"-6\":false,\"a\":3}],\"b\":4}");
}

static void assert_integer(const char *text, bool good, bool negative, uint64_t magnitude)
{
    bool got_negative;
    uint64_t got;
    if (json_integer_of_text(bytes_of_string(text), &got_negative, &got) != good) fail_msg("%s", text);
    if (good && (got_negative != negative || got != magnitude)) fail_msg("%s is not %lu", text, (unsigned long)got);
}

TEST(test_integers)
{
    assert_integer("0", true, false, 0);
    assert_integer("-0", true, false, 0);
    assert_integer("-0.00e5", true, false, 0);
    assert_integer("7", true, false, 7);
    assert_integer("-7", true, true, 7);
    assert_integer("18446744073709551615", true, false, UINT64_MAX);
    assert_integer("18446744073709551616", false, false, 0);
    assert_integer("-9223372036854775808", true, true, (uint64_t)1 << 63);
    assert_integer("9007199254740993", true, false, 9007199254740993);
    assert_integer("1.0", true, false, 1);
    assert_integer("1.5", false, false, 0);
    assert_integer("1.50e1", true, false, 15);
    assert_integer("1.55e1", false, false, 0);
    assert_integer("0.5e1", true, false, 5);
    assert_integer("0.05e2", true, false, 5);
    assert_integer("1e19", true, false, 10000000000000000000u);
    assert_integer("1e20", false, false, 0);
    assert_integer("100e-2", true, false, 1);
    assert_integer("10e-2", false, false, 0);
    assert_integer("120e-1", true, false, 12);
    assert_integer("1e99999999999999999999999", false, false, 0);
    assert_integer("1e-99999999999999999999999", false, false, 0);
    assert_integer("0e99999999999999999999999", true, false, 0);
    assert_integer("", false, false, 0);
    assert_integer(" 1", false, false, 0);
    assert_integer("1 ", false, false, 0);
    assert_integer("01", false, false, 0);
    assert_integer("0x1", false, false, 0);
    assert_integer("1e", false, false, 0);
}

TEST(test_strings)
{
    ASSERT_PARSED("[\"\\u00e9\\ud83d\\ude00\\/\"]", "[\"\xc3\xa9\xf0\x9f\x98\x80/\"]");
    ASSERT_PARSED("{\"\x7f\":\"\xc2\x9b\xc2\xa0\"}", "{\"\\u007f\":\"\\u009b\xc2\xa0\"}");
    ASSERT_PARSED("[\"a\\u0000b\"]", "[\"a\\u0000b\"]");

    struct arena arena = {0};
    struct buffer problem = {0};
    assert_null(json_parse(bytes_of_string("[\"\\u0000\"]"), &arena, &problem));
    assert_buffer(&problem, "line 1, column 9: a string contains \\u0000");
    buffer_free(&problem);
}

TEST(test_malformed)
{
    static const char *const texts[] = {
        "",
        " ",
        "{",
        "}",
        "[1,]",
        "[1 2]",
        "[1}",
        "{1:2}",
        "{\"a\"}",
        "{\"a\":1,}",
        "{'a':1}",
        "{} {}",
        "nul",
        "[truex]",
        "[01]",
        "[1.]",
        "[.5]",
        "[1e]",
        "[-]",
        "[+1]",
        "[NaN]",
        "[\"x\\",
        "[\"\\x\"]",
        "[\"\\u12\"]",
        "[\"\\ud83d\"]",
        "[\"\\ude00\"]",
        "[\"\3771\"]", /* the byte 0xff, and a digit */
        "[\"\n\"]",
        "{\"a\\u0000b\":1}",
    };
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
        struct arena arena = {0};
        if (json_parse_request(bytes_of_string(texts[i]), NULL, &arena, NULL) != NULL) fail_msg("%s", texts[i]);
    }
    ASSERT_PARSED("[1\0]", "the JSON contains a NUL byte");
    ASSERT_PARSED("{\"a\": 1,\n \"\xc3\xa9\": }", "line 2, column 7: unexpected token");
    ASSERT_PARSED("{\"a\": 1, \"a\": 2}", "line 1, column 12: duplicate object key near '\"a\"'");
}

TEST(test_reason_quotes_no_value)
{
    ASSERT_PARSED("{\"password\":\"secret", "line 1, column 19: premature end of input");
    ASSERT_PARSED("{\"password\":secret}", "line 1, column 18: invalid token");
    ASSERT_PARSED("{\"password\" \"secret\"}", "line 1, column 20: ':' expected");
}

/* The first text is accepted. The second one is rejected before jansson allocates anything. Frees both. */
static void assert_limit(struct buffer texts[2], const char *reason)
{
    struct arena arena = {0};
    assert_non_null(json_parse_request(buffer_bytes(&texts[0]), NULL, &arena, NULL));
    arena_free(&arena);

    allocation_count = 0;
    assert_parsed(buffer_bytes(&texts[1]), reason);
    assert_int_equal(allocation_count, 0);
    buffer_free(&texts[0]);
    buffer_free(&texts[1]);
}

TEST(test_limits)
{
    struct buffer deep[2] = {0}, names[2] = {0}, values[2] = {0}, sequence = {0};
    for (unsigned over = 0; over < 2; over++) {
        for (size_t i = 0; i < JSON_DEPTH_MAX + over; i++) buffer_append_string(&deep[over], i % 3 ? "[" : "{\"]\":");
        buffer_append_string(&deep[over], "\"[[{\"");
        for (size_t i = JSON_DEPTH_MAX + over; i-- > 0;) buffer_append_string(&deep[over], i % 3 ? "]" : "}");

        for (unsigned i = 0; i < JSON_NAMES_MAX + over; i++) {
            buffer_append_format(&names[over], "%c\"%u\":{\"a\":\":\"}", i > 0 ? ',' : '{', i);
        }
        buffer_append_byte(&names[over], '}');

        for (size_t i = 0; i < JSON_REQUEST_VALUES_MAX + over; i++) {
            buffer_append_string(&values[over], i > 0 ? ",0" : "[\",\"");
        }
        buffer_append_byte(&values[over], ']');
    }
    assert_limit(deep, "the JSON is nested too deeply");
    assert_limit(names, "an object has too many members");
    assert_limit(values, "the JSON has too many values");

    for (size_t i = 0; i < 100; i++) buffer_append_string(&sequence, "{\"a\":[1,\",\"]}\n");
    assert_int_equal(json_count_values(buffer_bytes(&sequence)), 300);
    buffer_free(&sequence);
}

/* Long strings bypass jansson's lexer. Texts made of random pieces must get the same verdict and tree as from it. */
TEST(test_long_strings_are_read_as_jansson_reads_them)
{
    static const char *const pieces[] = {
        "plain text that makes a string long", "0123456789abcdef", "\xc3\xa9", "\xe2\x82\xac", "\xf0\x9f\x98\x80",
        "\x7f", ":", "\\\"", "\\\\", "\\/", "\\b\\f\\n\\r\\t", "\\u00e9", "\\uFFFF", "\\ud83d\\uDE00", "\\u0000",
        "\",\"", "\",7,\"",
        /* The rest is rarely valid. */
        "\"", "\\", "\\x", "\\u12", "\\u12g4", "\\ud83d", "\\ude00", "\\ud83d\\u0041", "\n", "\x1f", "\xc3", "\xc0\xaf",
        "\xed\xa0\x80", "\xf4\x90\x80\x80", "\"1,\"", "\",1\"", "\",-\"", "\":\""};
    enum { VALID_PIECES = 17 };
    static const char *const frames[][2] = {{"[\"", "\"]"},        {"\"", "\" "},    {"{\"a\":[\"", "\"],\"b\":5}"},
                                            {"{\"", "\" :\"x\"}"}, {"[\"", "\"] x"}, {"[\"", ""}};
    struct random random;
    random_seed(&random, 1);
    struct buffer text = {0};
    unsigned valid_count = 0;
    for (unsigned round = 0; round < 20000; round++) {
        const char *const *frame = frames[random_below(&random, ARRAY_COUNT(frames))];
        buffer_set(&text, bytes_of_string(frame[0]));
        for (uint64_t left = random_below(&random, 16); left > 0; left--) {
            size_t choices = random_chance(&random, 100) ? ARRAY_COUNT(pieces) : VALID_PIECES;
            buffer_append_string(&text, pieces[random_below(&random, choices)]);
        }
        buffer_append_string(&text, frame[1]);

        struct arena arena = {0};
        bool allows_nul = round % 2 == 0;
        json_t *ours = allows_nul ? json_parse_request(buffer_bytes(&text), NULL, &arena, NULL)
                                  : json_parse(buffer_bytes(&text), &arena, NULL);
        json_t *theirs = json_loadb((const char *)text.data, text.size,
                                    JSON_DECODE_ANY | JSON_REJECT_DUPLICATES | (allows_nul ? JSON_ALLOW_NUL : 0), NULL);
        if (ours != theirs && !json_equal(ours, theirs)) fail_msg("%.*s", (int)text.size, (const char *)text.data);
        valid_count += ours != NULL;
        json_decref(theirs);
        arena_free(&arena);
    }
    assert_in_range(valid_count, 5000, 15000);
    assert_int_equal(live_count, 0);
    buffer_free(&text);
}

TEST(test_an_error_after_a_long_string_has_its_real_column)
{
    ASSERT_PARSED("[\"0123456789012345678901234567890123456789\",]", "line 1, column 45: unexpected token");
}

/* Otherwise a body with many requests would take quadratic time. */
TEST(test_cost_ends_with_the_first_value)
{
    struct arena arena = {0};
    struct buffer text = {0};
    for (size_t i = 0; i < 10000; i++) buffer_append_string(&text, " {\"a\":1}");

    size_t used;
    uint64_t before = work_done();
    assert_non_null(json_parse_request(buffer_bytes(&text), &used, &arena, NULL));
    assert_int_equal(used, 8);
    assert_in_range(work_done() - before, WORK_JSON_PARSE_VALUE, 1000);
    buffer_free(&text);
    arena_free(&arena);
}

int main(void)
{
    json_set_alloc_funcs(counting_alloc, counting_free);
    return unit_run(NULL, NULL);
}
