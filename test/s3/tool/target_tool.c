/*
 * target_tool.c - one call of backup/storage/target.h, for test_target.py.
 *
 *   target_tool TARGET KEY_FILE list PREFIX AFTER | create NAME FILE | read NAME FILE | remove NAME ""
 *
 * KEY_FILE may be "". A failure is printed as "CODE: TEXT".
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

#include "backup/storage/target.h"
#include "base/check.h"
#include "base/mem.h"

static enum error call(struct target *target, const char *verb, const char *first, const char *second, char *text)
{
    if (strcmp(verb, "create") == 0) return target_create_from_fd(target, first, open(second, O_RDONLY), text);
    if (strcmp(verb, "read") == 0) return target_read_to_fd(target, first, open(second, O_RDWR | O_CREAT, 0600), text);
    if (strcmp(verb, "remove") == 0) return target_remove(target, first, text);
    struct target_listing listing;
    enum error error = target_list(target, first, second, &listing, text);
    for (size_t i = 0; i < listing.count; i++) {
        printf("%s %" PRIu64 "\n", listing.files[i].name, listing.files[i].size_bytes);
    }
    mem_free(listing.files);
    return error;
}

int main(int argument_count, char **arguments)
{
    CHECK(argument_count == 6);
    char text[ERROR_TEXT_BYTES];
    struct target *target;
    struct target_options options = {.key_file = arguments[2][0] != '\0' ? arguments[2] : NULL, .writes = true};
    enum error error = target_open(arguments[1], &options, &target, text);
    if (error == ERR_OK) error = call(target, arguments[3], arguments[4], arguments[5], text);
    target_close(target);
    if (error != ERR_OK) fprintf(stderr, "%s: %s\n", error_code(error), text);
    return error != ERR_OK;
}
