#include "dump/key_paths.h"

#include "base/check.h"

static const char *key_path_name_problem(struct bytes name)
{
    if (name.size == 0) return "has two slashes in a row";
    if (name.size > KEY_PATH_NAME_BYTES_MAX) return "has a name of more than 255 bytes";
    if (bytes_equal(name, bytes_of_string("."))) return "has the name \".\"";
    if (bytes_equal(name, bytes_of_string(".."))) return "has the name \"..\"";
    if (bytes_equal(name, bytes_of_string(".git"))) return "has the name \".git\", which an import skips";
    if (bytes_equal(name, bytes_of_string(CURRENT_LINK_STATE_NAME)) ||
        bytes_has_prefix(name, bytes_of_string(NEW_DIRECTORY_INCOMPLETE)))
        return "has a name that an export uses for its own files";
    return NULL;
}

const char *key_path_problem(struct bytes path)
{
    if (path.size == 0 || path.data[path.size - 1] == '/') return "ends in a slash";
    if (path.size > KEY_PATH_BYTES_MAX) return "has more than 2048 bytes after the prefix";
    if (memchr(path.data, 0, path.size) != NULL) return "has a zero byte";

    for (size_t begin = 0, end = 0; end <= path.size; end++) {
        if (end < path.size && path.data[end] != '/') continue;
        const char *problem = key_path_name_problem(bytes_of(path.data + begin, end - begin));
        if (problem != NULL) return problem;
        begin = end + 1;
    }
    return NULL;
}

size_t key_path_shared_bytes(struct bytes a, struct bytes b)
{
    size_t size = 0;
    while (size < a.size && size < b.size && a.data[size] == b.data[size]) size++;
    return size;
}

size_t key_paths_add(struct key_paths *paths, struct bytes path)
{
    struct bytes last = bytes_of(paths->last, paths->last_bytes);
    CHECK(path.size <= KEY_PATH_BYTES_MAX && bytes_compare(last, path) < 0);

    size_t shared_bytes = key_path_shared_bytes(last, path), conflict_bytes = 0;
    while (paths->file_count > 0 && paths->file_bytes[paths->file_count - 1] > shared_bytes) paths->file_count--;
    for (size_t i = 0; i < paths->file_count && conflict_bytes == 0; i++) {
        if (path.data[paths->file_bytes[i]] == '/') conflict_bytes = paths->file_bytes[i];
    }

    memcpy(paths->last, path.data, path.size);
    paths->last_bytes = path.size;
    paths->file_bytes[paths->file_count++] = (uint16_t)path.size;
    return conflict_bytes;
}
