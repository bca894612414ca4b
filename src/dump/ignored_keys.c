#include "dump/ignored_keys.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "dump/file_tree.h"
#include "dump/settings.h"
#include "os/file.h"

struct key_search {
    const struct dump *keys;
    bool expands;
    struct buffer *path; /* of the current file or directory */
    struct buffer key;   /* the same */
    const struct dump_entry *found;
};

static void search_entry(struct key_search *search);

static bool search_name(void *user, const char *name)
{
    struct key_search *search = user;
    size_t path_bytes = search->path->size, key_bytes = search->key.size;
    buffer_append_string(search->path, name);
    buffer_append_string(&search->key, name);
    search_entry(search);
    if (search->found != NULL) return false;

    buffer_truncate(search->path, path_bytes);
    buffer_truncate(&search->key, key_bytes);
    return true;
}

/* A directory is entered only if there are keys below it, so neither a large one nor a cycle of links takes long. */
static void search_directory(struct key_search *search)
{
    if (search->key.data[search->key.size - 1] != '/') {
        buffer_append_byte(search->path, '/');
        buffer_append_byte(&search->key, '/');
    }
    const struct dump_entry *first = dump_find_prefix(search->keys, buffer_bytes(&search->key));
    if (first == NULL) return;

    int fd = open(buffer_string(search->path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if ((fd < 0 || !file_tree_list(fd, search_name, search)) && search->found == NULL) search->found = first;
    if (fd >= 0) close(fd);
}

static void search_settings(struct key_search *search)
{
    const char *path = buffer_string(search->path);
    struct bytes stem = settings_stem(buffer_bytes(&search->key), path);
    const struct dump_entry *first = dump_find_prefix(search->keys, stem);
    if (first == NULL) return;

    struct dump settings = {0};
    struct buffer text = {0}, problem = {0};
    bool is_read = os_file_read(path, O_NONBLOCK | O_NOCTTY, SETTINGS_FILE_BYTES_MAX, &text) &&
                   settings_read(path, buffer_bytes(&text), stem, &settings, &problem);
    if (!is_read) search->found = first;
    for (size_t i = 0; i < settings.count && search->found == NULL; i++)
        search->found = dump_find(search->keys, settings.entries[i].key);

    dump_free(&settings);
    buffer_free(&text);
    buffer_free(&problem);
}

static void search_entry(struct key_search *search)
{
    struct stat status;
    if (stat(buffer_string(search->path), &status) == 0 && S_ISDIR(status.st_mode)) {
        search_directory(search);
        return;
    }
    search->found = dump_find(search->keys, buffer_bytes(&search->key));
    if (search->found == NULL && search->expands && settings_ending_bytes(buffer_string(search->path)) > 0)
        search_settings(search);
}

const struct dump_entry *ignored_keys_find(const struct dump *source, const struct dump *keys, bool expands,
                                           struct buffer *path)
{
    struct key_search search = {.keys = keys, .expands = expands, .path = path};
    for (size_t i = 0; i < source->omission_count && keys->count > 0 && search.found == NULL; i++) {
        const struct dump_omission *omission = &source->omissions[i];
        if (omission->kind != LITTER_IGNORED) continue;

        buffer_set(path, bytes_of_string(omission->path));
        buffer_set(&search.key, omission->key);
        search_entry(&search);
    }
    buffer_free(&search.key);
    return search.found;
}
