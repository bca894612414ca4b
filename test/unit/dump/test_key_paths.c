#include "dump/key_paths.h"

#include "../unit.h"
#include "base/types.h"

static const char *problem_of(const char *path)
{
    return key_path_problem(bytes_of_string(path));
}

TEST(a_path_stays_below_its_directory_and_has_one_spelling)
{
    const char *good[] = {"a", "a/b", "...", "..a", "a..", ".gitignore", "a.git/b", "-", " ", "a\nb", "a\\b", "\xff"};
    const char *bad[] = {"", "/", "/a", "a/", "a//b", ".", "./a", "a/.", "..", "../x", "a/../b", ".git", "a/.git/b"};
    for (size_t i = 0; i < ARRAY_COUNT(good); i++) assert_null(problem_of(good[i]));
    for (size_t i = 0; i < ARRAY_COUNT(bad); i++) assert_non_null(problem_of(bad[i]));
    assert_non_null(key_path_problem(bytes_of("a\0b", 3)));
    assert_non_null(problem_of(".coracle-export/prefix"));
    assert_non_null(problem_of("a/.coracle-incomplete-1"));
}

TEST(names_and_paths_may_be_as_long_as_their_limits)
{
    char path[KEY_PATH_BYTES_MAX + 1];
    memset(path, 'a', sizeof path);
    assert_null(key_path_problem(bytes_of(path, KEY_PATH_NAME_BYTES_MAX)));
    assert_non_null(key_path_problem(bytes_of(path, KEY_PATH_NAME_BYTES_MAX + 1)));

    for (size_t i = 100; i < sizeof path; i += 100) path[i] = '/';
    assert_null(key_path_problem(bytes_of(path, KEY_PATH_BYTES_MAX)));
    assert_non_null(key_path_problem(bytes_of(path, KEY_PATH_BYTES_MAX + 1)));
}

TEST(a_file_conflicts_with_a_directory_although_other_paths_are_between_them)
{
    struct key_paths paths = {0};
    assert_int_equal(key_paths_add(&paths, bytes_of_string("a")), 0);
    assert_int_equal(key_paths_add(&paths, bytes_of_string("a.txt")), 0);
    assert_int_equal(key_paths_add(&paths, bytes_of_string("a/b")), 1);
    assert_int_equal(key_paths_add(&paths, bytes_of_string("ab/c")), 0);
}

TEST(every_set_of_these_paths_has_the_conflicts_that_comparing_all_pairs_finds)
{
    const char *all[] = {"a",     "a-",      "a-/b", "a.b", "a.b/c", "a/b", "a/b-",
                         "a/b/c", "a/b/c/d", "a/c",  "a0",  "a0/b",  "b",   "b/a"};
    for (unsigned set = 0; set < 1u << ARRAY_COUNT(all); set++) {
        struct key_paths paths = {0};
        for (size_t i = 0; i < ARRAY_COUNT(all); i++) {
            if ((set >> i & 1) == 0) continue;
            size_t expected = 0;
            for (size_t j = 0; j < i && expected == 0; j++) {
                size_t size = strlen(all[j]);
                if ((set >> j & 1) && strncmp(all[i], all[j], size) == 0 && all[i][size] == '/') expected = size;
            }
            assert_int_equal(key_paths_add(&paths, bytes_of_string(all[i])), expected);
        }
    }
}
