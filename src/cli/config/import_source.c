#include "cli/config/import_source.h"

#include <errno.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/credentials.h"
#include "dump/settings.h"
#include "os/file.h"
#include "os/text_file.h"

/* This much is read first, to notice a device or a binary file early. */
#define HEAD_BYTES (64u * 1024)

#define EXPAND_NEEDS_NAME_TEXT                                                                                         \
    "--expand takes the format from a file's name, so save the settings in a file whose name ends "                    \
    "in " SETTINGS_ENDINGS_TEXT

static bool is_stdin(const char *path)
{
    return strcmp(path, "-") == 0;
}

/* Returns a name whose ending chooses the format of a SOURCE with settings, or NULL. In a directory, .env.local stays
   whole, because it would collide with .env and .env.example. */
static const char *settings_name_of(const char *path)
{
    if (settings_ending_bytes(path) > 0) return path;
    const char *slash = strrchr(path, '/');
    return strncasecmp(slash != NULL ? slash + 1 : path, ".env.", strlen(".env.")) == 0 ? ".env" : NULL;
}

enum import_source_kind import_source_kind_of(const char *path, bool expands)
{
    struct stat status;
    if (!is_stdin(path) && stat(path, &status) == 0 && S_ISDIR(status.st_mode)) return IMPORT_SOURCE_DIRECTORY;
    return expands && settings_name_of(path) != NULL ? IMPORT_SOURCE_SETTINGS : IMPORT_SOURCE_DUMP;
}

static bool has_zero_byte(const struct buffer *text)
{
    return text->size > 0 && memchr(text->data, 0, text->size) != NULL;
}

/* Reads less than `bytes_limit`, a power of two, so that the buffer never doubles beyond it. Returns 0 or an errno. */
static int read_below_limit(int fd, size_t bytes_limit, struct buffer *text)
{
    struct stat status;
    if (fstat(fd, &status) == 0 && S_ISREG(status.st_mode) && (uint64_t)status.st_size >= bytes_limit) return EFBIG;
    if (os_read_all(fd, HEAD_BYTES - 1, text)) return 0;
    if (errno != EFBIG) return errno;
    return has_zero_byte(text) || os_read_all(fd, bytes_limit - 1, text) ? 0 : errno;
}

static bool import_read_text(const char *path, size_t bytes_limit, struct buffer *text, struct buffer *problem)
{
    int fd = is_stdin(path) ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    int error = fd >= 0 ? read_below_limit(fd, bytes_limit, text) : errno;
    if (fd >= 0 && !is_stdin(path)) close(fd);

    if (error == EFBIG)
        return buffer_fail(problem, "it is too large; it must have less than %zu MiB", bytes_limit >> 20);
    if (error != 0) return buffer_fail(problem, "%s", strerror(error));
    return !has_zero_byte(text) || buffer_fail(problem, "it " TEXT_FILE_HAS_ZERO_BYTE);
}

static bool import_read_settings(const struct import_source_options *options, const char *path, struct dump *out,
                                 struct buffer *problem)
{
    struct buffer text = {0};
    bool good = import_read_text(path, SETTINGS_FILE_BYTES_MAX, &text, problem) &&
                settings_read(settings_name_of(path), buffer_bytes(&text), options->prefix, out, problem) &&
                dump_sort(out, problem);
    buffer_free(&text);
    return good;
}

/* Continues the message about a file that isn't a dump. Returns false. */
static bool import_suggest_expand(const struct import_source_options *options, const char *path, struct buffer *problem)
{
    if (settings_name_of(path) != NULL)
        return buffer_fail(problem, ". If the file has settings, add --expand to make a key of each");
    return options->expands && buffer_fail(problem, ". " EXPAND_NEEDS_NAME_TEXT);
}

/* Returns true for text that has something other than a JSON object or array, so that JSON's errors would mislead. */
static bool is_other_than_json(struct bytes text)
{
    text = bytes_trim(text, " \t\r\n");
    return text.size > 0 && text.data[0] != '{' && text.data[0] != '[';
}

static struct bytes prefix_of_dumps(const struct import_source_options *options)
{
    return options->from != NULL ? bytes_of_string(options->from) : options->prefix;
}

static bool import_read_dump(const struct import_source_options *options, const char *path, struct dump *out,
                             struct buffer *problem)
{
    struct buffer text = {0};
    bool good = import_read_text(path, DUMP_BYTES_MAX, &text, problem);
    if (good) text_file_normalize(&text);
    if (good && options->expands && is_other_than_json(buffer_bytes(&text)))
        good = buffer_fail(problem, EXPAND_NEEDS_NAME_TEXT);
    if (good && !dump_read_json(buffer_bytes(&text), out, problem))
        good = !out->is_json_dump && import_suggest_expand(options, path, problem);
    buffer_free(&text);
    if (!good) return false;

    if (!dump_move(out, prefix_of_dumps(options), options->prefix, problem)) {
        return buffer_fail(problem,
                           ". A dump has whole keys. Dump one prefix at a time, and name it as PREFIX, or with "
                           "--from=OLD to copy its keys to PREFIX");
    }
    return out->count == 0 || out->entries[0].key.size > 0 ||
           buffer_fail(problem, "it has a key that equals --from, which would become empty");
}

static bool import_check_has_keys(const struct import_source_options *options, const struct dump *source,
                                  struct buffer *problem)
{
    if (source->count > 0 || (options->path_count == 1 && !options->deletes)) return true;

    if (options->path_count > 1) {
        buffer_append_string(problem, "it has no keys, so the other sources would replace its values. If you want "
                                      "that, leave it out");
    } else {
        buffer_append_string(problem,
                             "it has no keys, so --delete would remove all. If you want that, use `coracle del "
                             "PREFIX --prefix`");
    }
    if (source->omission_count > 0)
        buffer_append_string(problem, ". It has files that are left out unless you add --all-files");
    return false;
}

static bool import_read_path(const struct import_source_options *options, const char *path, struct dump *out,
                             struct buffer *problem)
{
    enum import_source_kind kind = import_source_kind_of(path, options->expands);
    if (kind == IMPORT_SOURCE_DUMP) return import_read_dump(options, path, out, problem);
    if (kind == IMPORT_SOURCE_SETTINGS) return import_read_settings(options, path, out, problem);

    struct dump_directory_options directory = {.prefix = options->prefix,
                                               .takes_all_files = options->takes_all_files,
                                               .expands = options->expands,
                                               .secret_variables = credentials_variables};
    return dump_read_directory(path, &directory, out, problem);
}

static bool import_reject_partial_export(const struct dump *source, struct buffer *problem)
{
    buffer_append_string(problem, "it is an export of only ");
    buffer_append_quoted(problem, source->prefix);
    return buffer_fail(problem, ", so --delete would remove all other keys. Import it with that prefix");
}

bool import_source_read(const struct import_source_options *options, struct dump *out, struct buffer *problem)
{
    bool good = true, covers_prefix = false;
    for (size_t i = 0; good && i < options->path_count; i++) {
        const char *path = options->paths[i];
        buffer_clear(problem);
        buffer_append_format(problem, "%s: ", is_stdin(path) ? "stdin" : path);

        struct dump layer = {0};
        good = import_read_path(options, path, &layer, problem) && import_check_has_keys(options, &layer, problem) &&
               dump_check_layer(out, &layer, problem);
        covers_prefix |= layer.prefix.size <= prefix_of_dumps(options).size;
        if (good && options->deletes && !covers_prefix && i == options->path_count - 1)
            good = import_reject_partial_export(&layer, problem);

        if (good) dump_overlay(out, &layer);
        dump_free(&layer);
    }
    return good;
}
