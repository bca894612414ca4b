#include "base/types.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void host_names_are_valid(void **state)
{
    (void)state;
    static const char *const names[] = {"a", "7", "default", "Node_1", "etcd-0.etcd.default.svc"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) assert_true(node_id_is_valid(bytes_of_string(names[i])));
}

static void what_a_shell_or_terminal_interprets_is_invalid(void **state)
{
    (void)state;
    static const char *const names[] = {"", "-rf", "..", "_a", "a b", "a;b", "a,b", "a/b", "$(a)", "a\n", "a\x1b[8m"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) assert_false(node_id_is_valid(bytes_of_string(names[i])));
    assert_false(node_id_is_valid(bytes_of("a\0b", 3)));
    assert_false(node_id_is_valid(bytes_of_string("a\xc2\x9b")));
}

static void the_length_is_limited(void **state)
{
    (void)state;
    char name[NODE_ID_BYTES_MAX + 1];
    memset(name, 'a', sizeof name);
    assert_true(node_id_is_valid(bytes_of(name, NODE_ID_BYTES_MAX)));
    assert_false(node_id_is_valid(bytes_of(name, NODE_ID_BYTES_MAX + 1)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(host_names_are_valid),
        cmocka_unit_test(what_a_shell_or_terminal_interprets_is_invalid),
        cmocka_unit_test(the_length_is_limited),
    };
    return cmocka_run_group_tests_name("node_id", tests, NULL, NULL);
}
