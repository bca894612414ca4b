#include "base/types.h"

#include "../unit.h"

TEST(host_names_are_valid)
{
    static const char *const names[] = {"a", "7", "default", "Node_1", "etcd-0.etcd.default.svc"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) assert_true(node_id_is_valid(bytes_of_string(names[i])));
}

TEST(what_a_shell_or_terminal_interprets_is_invalid)
{
    static const char *const names[] = {"", "-rf", "..", "_a", "a b", "a;b", "a,b", "a/b", "$(a)", "a\n", "a\x1b[8m"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) assert_false(node_id_is_valid(bytes_of_string(names[i])));
    assert_false(node_id_is_valid(bytes_of("a\0b", 3)));
    assert_false(node_id_is_valid(bytes_of_string("a\xc2\x9b")));
}

TEST(the_length_is_limited)
{
    char name[NODE_ID_BYTES_MAX + 1];
    memset(name, 'a', sizeof name);
    assert_true(node_id_is_valid(bytes_of(name, NODE_ID_BYTES_MAX)));
    assert_false(node_id_is_valid(bytes_of(name, NODE_ID_BYTES_MAX + 1)));
}
