#include "json/json_tree.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <jansson.h>

#include "base/random.h"

static void test_values(void **state)
{
    (void)state;
    struct arena arena = {0};
    const struct json_value *root = json_parse(
        bytes_of_string(
            " {\"name\": \"a\\n\\u0062\", \"port\": 7777, \"low\": -9223372036854775807, \"high\": 1e19,\n"
            "  \"half\": 0.5, \"on\": true, \"off\": false, \"none\": null, \"list\": [1, [], {\"x\": 2}]} "),
        &arena, NULL);
    assert_non_null(root);
    assert_string_equal(json_get_text(root, "name"), "a\nb");
    assert_int_equal(json_get_integer(root, "port"), 7777);
    assert_int_equal(json_get_integer(root, "low"), -INT64_MAX);
    assert_true(json_get_flag(root, "on") && !json_get_flag(root, "off"));
    int64_t number;
    assert_false(json_to_integer(json_get(root, "high"), &number) || json_to_integer(json_get(root, "half"), &number));
    assert_int_equal(json_get(root, "none")->kind, JSON_TOKEN_NULL);

    const struct json_value *list = json_get(root, "list");
    assert_true(bytes_equal(list->source, bytes_of_string("[1, [], {\"x\": 2}]")));
    assert_string_equal(list->inside->text, "1");
    assert_null(list->inside->next->inside);
    assert_int_equal(json_get_integer(list->inside->next->next, "x"), 2);
    assert_null(list->inside->next->next->next);

    /* What isn't there, or has another type. */
    assert_string_equal(json_get_text(root, "port"), "");
    assert_string_equal(json_get_text(json_get(root, "gone"), "name"), "");
    assert_int_equal(json_get_integer(root, "name"), 0);
    assert_null(json_get(list, "x"));
    arena_free(&arena);
}

static void assert_problem(const char *text, const char *expected)
{
    struct arena arena = {0};
    struct buffer problem = {0};
    assert_null(json_parse(bytes_of_string(text), &arena, &problem));
    if (!bytes_equal(buffer_bytes(&problem), bytes_of_string(expected))) {
        fail_msg("%.*s, not %s", (int)problem.size, (const char *)problem.data, expected);
    }
    buffer_free(&problem);
    arena_free(&arena);
}

static void test_problems(void **state)
{
    (void)state;
    assert_problem("", "line 1, column 1: the JSON ends too early");
    assert_problem("{\"a\": 1,\n \"b\": }", "line 2, column 7: a value is expected");
    assert_problem("{\"a\": 1, \"a\": 2}", "line 1, column 14: a name comes twice in an object");
    assert_problem("[\"\\u0000\"]", "line 1, column 10: a string has a zero byte in it");
    assert_problem("{} {}", "line 1, column 4: something follows the value");
    assert_problem("{\"a\\u0000b\": 1}", "line 1, column 13: a name has a zero byte in it");

    struct arena arena = {0};
    struct buffer many = {0};
    for (unsigned i = 0; i <= JSON_TREE_NAMES_MAX; i++) buffer_append_format(&many, "%c\"%u\":0", i > 0 ? ',' : '{', i);
    buffer_append_byte(&many, '}');
    assert_null(json_parse(buffer_bytes(&many), &arena, NULL));
    buffer_free(&many);
    arena_free(&arena);
}

static void compare(const struct json_value *ours, json_t *theirs)
{
    size_t i;
    json_t *item;
    const struct json_value *inside = ours->inside;
    if (json_is_string(theirs)) assert_string_equal(ours->text, json_string_value(theirs));
    if (json_is_object(theirs)) {
        for (; inside != NULL; inside = inside->next) compare(inside, json_object_get(theirs, inside->name));
    }
    json_array_foreach(theirs, i, item)
    {
        compare(inside, item);
        inside = inside->next;
    }
    assert_null(inside);
}

/* Texts that are nearly valid: both libraries accept the same ones, and find the same in them. */
static void test_agrees_with_jansson(void **state)
{
    (void)state;
    static const char alphabet[] = "{}{}\"\"\"\"\"\",,::[]kv ab1\\nu0\n\x01\xc3\xa4\x80";
    struct random random;
    random_seed(&random, 5);
    int taken = 0;
    for (int round = 0; round < 100000; round++) {
        char text[64] = "{\"k\":\"a1\",\"v\":[\"b\xc3\xa4\\n\\u0041\",{\"k\":[]}]}";
        size_t size = strlen(text);
        for (uint64_t changes = random_below(&random, 4); changes > 0; changes--) {
            text[random_below(&random, size)] = alphabet[random_below(&random, sizeof alphabet - 1)];
        }
        json_error_t error;
        json_t *theirs = json_loadb(text, size, JSON_DECODE_ANY | JSON_REJECT_DUPLICATES, &error);
        struct arena arena = {0};
        const struct json_value *ours = json_parse(bytes_of(text, size), &arena, NULL);
        if ((ours != NULL) != (theirs != NULL)) fail_msg("%.*s: jansson: %s", (int)size, text, error.text);
        if (ours != NULL) compare(ours, theirs);
        taken += ours != NULL;
        arena_free(&arena);
        json_decref(theirs);
    }
    assert_in_range(taken, 25000, 80000);
}

int main(void)
{
    json_object_seed(1);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_values),
        cmocka_unit_test(test_problems),
        cmocka_unit_test(test_agrees_with_jansson),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
