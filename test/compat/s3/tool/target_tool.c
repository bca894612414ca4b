/*
 * target_tool.c - one call of backup/storage/target.h, for the tests with S3 servers.
 *
 *   target_tool TARGET KEY_FILE list PREFIX AFTER | create NAME FILE | read NAME FILE | remove NAME ""
 *   target_tool TARGET KEY_FILE read_all PREFIX ""   reads these files as one batch, and prints their contents
 *   target_tool TARGET KEY_FILE repeat "" ""         lists once for each line of input, and prints "CODE: TEXT"
 *
 * KEY_FILE may be "". A failure is printed as "CODE: TEXT". If AS_COMMAND is set, requests are retried as for a
 * restore, and the progress is printed as "retry: TEXT".
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "backup/storage/storage.h"
#include "backup/storage/target.h"
#include "base/check.h"
#include "base/mem.h"
#include "os/file.h"

static enum error read_all(struct target *target, const char *prefix, char *text)
{
    struct target_listing listing;
    enum error error = target_list(target, prefix, "", &listing, text);
    struct target_read *reads = mem_alloc_zero(listing.count * sizeof *reads);
    for (size_t i = 0; i < listing.count; i++) {
        strcpy(reads[i].name, listing.files[i].name);
        reads[i].bytes_max = listing.files[i].size_bytes;
    }
    target_read_all(target, reads, listing.count);
    for (size_t i = 0; i < listing.count; i++) {
        if (reads[i].content.size > 0) fwrite(reads[i].content.data, 1, reads[i].content.size, stdout);
        buffer_free(&reads[i].content);
        if (reads[i].error == ERR_OK) continue;
        error = reads[i].error;
        strcpy(text, reads[i].text);
    }
    mem_free(reads);
    mem_free(listing.files);
    return error;
}

static enum error repeat(struct target *target, char *text)
{
    for (char line[16]; fgets(line, sizeof line, stdin) != NULL;) {
        struct target_listing listing;
        enum error error = target_list(target, "", "", &listing, text);
        printf("%s: %s\n", error_code(error), error == ERR_OK ? "" : text);
        fflush(stdout);
        mem_free(listing.files);
    }
    return ERR_OK;
}

struct file_sink {
    struct storage_sink sink;
    int fd;
    uint64_t size_bytes;
};

static enum error write_piece(struct storage_sink *sink, struct bytes piece, char *text)
{
    struct file_sink *file = (struct file_sink *)sink;
    if (!os_write_all(file->fd, piece)) return storage_fail_system(text, "write");
    file->size_bytes += piece.size;
    return ERR_OK;
}

static enum error call(struct target *target, const char *verb, const char *first, const char *second, char *text)
{
    if (strcmp(verb, "create") == 0) return target_create_from_fd(target, first, open(second, O_RDONLY), text);
    if (strcmp(verb, "read_all") == 0) return read_all(target, first, text);
    if (strcmp(verb, "repeat") == 0) return repeat(target, text);
    if (strcmp(verb, "read") == 0) {
        struct file_sink file = {{write_piece}, open(second, O_WRONLY | O_CREAT | O_TRUNC, 0600), 0};
        return target_read_to_sink(target, first, UINT64_MAX, &file.sink, text);
    }
    if (strcmp(verb, "remove") == 0) return target_remove(target, first, text);
    struct target_listing listing;
    enum error error = target_list(target, first, second, &listing, text);
    for (size_t i = 0; i < listing.count; i++) {
        printf("%s %" PRIu64 "\n", listing.files[i].name, listing.files[i].size_bytes);
    }
    mem_free(listing.files);
    return error;
}

static void print_retry(void *unused, const char *text)
{
    (void)unused;
    fprintf(stderr, "retry: %s\n", text);
}

int main(int argument_count, char **arguments)
{
    CHECK(argument_count == 6);
    char text[ERROR_TEXT_BYTES];
    struct target *target;
    struct target_options options = {.key_file = arguments[2][0] != '\0' ? arguments[2] : NULL, .writes = true};
    const struct observer observer = {.warn = print_retry};
    if (getenv("AS_COMMAND") != NULL) options.retries = target_command_retries(&observer);
    enum error error = target_open(arguments[1], &options, &target, text);
    if (error == ERR_OK) error = call(target, arguments[3], arguments[4], arguments[5], text);
    target_close(target);
    if (error != ERR_OK) fprintf(stderr, "%s: %s\n", error_code(error), text);
    return error != ERR_OK;
}
