/*
 * fuzz_key_paths.c - reads any bytes as a key, and as the entries of a manifest. An accepted path must stay below its
 * directory, and the conflicts among ascending paths must be those that comparing all pairs finds.
 */
#include "base/check.h"
#include "dump/file_tree.h"
#include "dump/key_paths.h"

#define PATHS_MAX 64u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool is_valid_path(struct bytes path)
{
    if (key_path_problem(path) != NULL) return false;

    struct buffer framed = {0};
    buffer_append_format(&framed, "/%.*s/", (int)path.size, (const char *)path.data);
    const char *text = buffer_string(&framed);
    CHECK(strlen(text) == path.size + 2);
    CHECK(strstr(text, "//") == NULL && strstr(text, "/./") == NULL && strstr(text, "/../") == NULL);
    buffer_free(&framed);
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    is_valid_path(bytes_of(data, size));
    CHECK(file_tree_count_files(bytes_of(data, size)) <= size);

    struct key_paths paths = {0};
    struct bytes added[PATHS_MAX];
    size_t count = 0;
    for (size_t begin = 0, end = 0; end < size && count < PATHS_MAX; end++) {
        if (data[end] != 0) continue;
        struct bytes path = bytes_of(data + begin, end - begin);
        begin = end + 1;
        if (!is_valid_path(path) || (count > 0 && bytes_compare(added[count - 1], path) >= 0)) continue;

        size_t expected = 0;
        for (size_t i = 0; i < count && expected == 0; i++) {
            if (bytes_has_prefix(path, added[i]) && path.data[added[i].size] == '/') expected = added[i].size;
        }
        CHECK(key_paths_add(&paths, path) == expected);
        added[count++] = path;
    }
    return 0;
}
