#include "node/settings_file.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define FILE_BYTES_MAX (1024u * 1024)

static const struct {
    const char *field, *what;
} settings_files[] = {
    [SETTINGS_FILE_CONFIG] = {"config_file", "the path of a JSON file"},
    [SETTINGS_FILE_CLUSTER] = {"cluster_config_path", "the file or directory that lists the members"},
};

void settings_file_unreadable(enum settings_file file, const char *path, int failure, struct buffer *problems)
{
    buffer_append_format(problems, "%s: can't be read (\"%s\": %s); give %s\n", settings_files[file].field, path,
                         strerror(failure), settings_files[file].what);
}

bool settings_file_read(enum settings_file file, const char *path, struct buffer *out, struct buffer *problems)
{
    char chunk[4096];
    size_t got;
    FILE *stream = fopen(path, "re");
    while (stream != NULL && out->size <= FILE_BYTES_MAX && (got = fread(chunk, 1, sizeof chunk, stream)) > 0) {
        buffer_append(out, chunk, got);
    }
    int failure = stream == NULL || ferror(stream) ? errno : out->size > FILE_BYTES_MAX ? EFBIG : 0;
    if (stream != NULL) fclose(stream);
    if (failure != 0) settings_file_unreadable(file, path, failure, problems);
    return failure == 0;
}

json_t *settings_file_parse(enum settings_file file, const char *path, struct bytes text, struct arena *arena,
                            struct buffer *problems)
{
    struct buffer why = {0};
    if (text.size > 3 && memcmp(text.data, "\xEF\xBB\xBF", 3) == 0) /* a byte order mark, from an editor of Windows */
        text = bytes_of(text.data + 3, text.size - 3);
    json_t *root = json_parse(text, arena, &why);
    if (root == NULL) {
        buffer_append_format(problems, "%s: is not valid JSON (\"%s\", %.*s); correct the file\n",
                             settings_files[file].field, path, (int)why.size, (const char *)why.data);
    }
    buffer_free(&why);
    return root;
}
