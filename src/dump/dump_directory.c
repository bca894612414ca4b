/* dump_directory.c - reads the files that file_list.h has chosen. */
#include "dump/dump.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "dump/file_list.h"
#include "dump/settings.h"
#include "os/file.h"

/* Replaces `content`. Returns NULL, or the reason for a failure. */
static const char *read_listed_file(const struct file_list *list, const struct listed_file *file,
                                    struct buffer *content)
{
    int fd = openat(list->root_fd, file->real_name, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY | O_NOFOLLOW);
    if (fd < 0) return strerror(errno);

    struct stat status;
    buffer_clear(content);
    const char *why = fstat(fd, &status) != 0                          ? strerror(errno)
                      : !S_ISREG(status.st_mode)                       ? DUMP_SPECIAL_FILE_TEXT
                      : !os_read_all(fd, DUMP_FILE_BYTES_MAX, content) ? strerror(errno)
                                                                       : NULL;
    close(fd);
    return why;
}

static void add_omission(struct dump *dump, const char *directory, struct bytes key, const struct listed_file *file)
{
    char *path = mem_format("%s%s%s", directory, strchr(directory, '\0')[-1] == '/' ? "" : "/", file->name);
    struct dump_omission omission = {.kind = file->litter,
                                     .path = arena_copy(&dump->arena, path, strlen(path)),
                                     .key = bytes_of(arena_copy(&dump->arena, key.data, key.size), key.size)};
    MEM_APPEND(dump->omissions, dump->omission_count, dump->omission_capacity, omission);
    mem_free(path);
}

static bool add_settings(struct dump *dump, const char *name, struct bytes key, struct bytes text, struct buffer *why)
{
    size_t first = dump->count;
    if (!settings_read(name, text, settings_stem(key, name), dump, why)) return false;

    const char *file = arena_copy(&dump->arena, name, strlen(name));
    for (size_t i = first; i < dump->count; i++) dump->entries[i].file = file;
    return true;
}

static bool add_file(struct dump *dump, const struct file_list *list, const struct listed_file *file, bool expands,
                     struct bytes key, struct buffer *content, struct buffer *problem)
{
    struct buffer why = {0};
    const char *error = read_listed_file(list, file, content);
    bool good = error == NULL || buffer_fail(&why, "%s", error);
    if (good && expands && settings_ending_bytes(file->name) > 0) {
        good = add_settings(dump, file->name, key, buffer_bytes(content), &why);
    } else if (good) {
        struct dump_entry *entry = dump_add(dump, key, buffer_bytes(content));
        entry->file =
            (const char *)entry->key.data + key.size - strlen(file->name); /* the copy ends with a zero byte */
    }

    if (!good) {
        buffer_append_quoted(problem, bytes_of_string(file->name));
        buffer_append_format(problem, ": %s", buffer_string(&why));
    }
    buffer_free(&why);
    return good;
}

static int compare_listed_files(const void *a, const void *b)
{
    return strcmp(((const struct listed_file *)a)->name, ((const struct listed_file *)b)->name);
}

static bool add_files(struct dump *dump, const char *path, struct file_list *list,
                      const struct dump_directory_options *options, struct buffer *problem)
{
    if (list->count > 0) qsort(list->files, list->count, sizeof *list->files, compare_listed_files);

    bool good = true;
    struct buffer key = {0}, content = {0};
    for (size_t i = 0; good && i < list->count; i++) {
        const struct listed_file *file = &list->files[i];
        buffer_set(&key, options->prefix);
        buffer_append_string(&key, file->name);
        if (file->litter != LITTER_NONE) {
            add_omission(dump, path, buffer_bytes(&key), file);
        } else {
            good = add_file(dump, list, file, options->expands, buffer_bytes(&key), &content, problem);
        }
        /* Files may have grown since they were listed, and settings take more than their file. */
        if (good && dump->arena.used_bytes + dump->count * DUMP_ENTRY_COST_BYTES > DUMP_BYTES_MAX)
            good = buffer_fail(problem, "it holds more than 2 GiB");
    }
    buffer_free(&key);
    buffer_free(&content);
    return good;
}

bool dump_read_directory(const char *path, const struct dump_directory_options *options, struct dump *dump,
                         struct buffer *problem)
{
    struct file_list list;
    struct buffer why = {0};
    bool good = file_list_build(&list, path, options, &why) && add_files(dump, path, &list, options, &why);

    /* If the files were replaced, that also explains any other failure. */
    bool is_current = list.root_fd < 0 || file_list_check_current(&list, problem);
    if (is_current) buffer_append(problem, why.data, why.size);
    buffer_free(&why);
    file_list_free(&list);
    return good && is_current && dump_sort(dump, problem);
}
