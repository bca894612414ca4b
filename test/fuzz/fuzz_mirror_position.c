/*
 * fuzz_mirror_position.c - reads any bytes as the position of a mirror. One that is accepted must survive being
 * written.
 */
#include "backup/mirror/position.h"
#include "base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct mirror_position position, again;
    char text[MIRROR_POSITION_BYTES], text_again[MIRROR_POSITION_BYTES];
    if (!mirror_position_parse(bytes_of(data, size), &position)) return 0;

    CHECK(position.from >= 0 && position.from <= position.to);
    CHECK(mirror_position_parse(bytes_of_string(mirror_position_format(&position, text)), &again));
    CHECK(strcmp(text, mirror_position_format(&again, text_again)) == 0);
    return 0;
}
