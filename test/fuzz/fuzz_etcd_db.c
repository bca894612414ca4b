/* Reads any bytes as the database of an etcd. If it is accepted, a store must be able to load its content. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "etcd_files/etcd_db.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool collect_content(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    unsigned *last_type = user;
    CHECK(header->floor <= header->position && *last_type != SNAPSHOT_CHUNK_END);
    *last_type = chunk->type;
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char text[ERROR_TEXT_BYTES];
    unsigned last_type = 0;
    enum error error = etcd_db_read(bytes_of(data, size), collect_content, &last_type, text);
    CHECK((error == ERR_OK) == (last_type == SNAPSHOT_CHUNK_END));
    CHECK((error == ERR_OK) == (text[0] == '\0'));
    return 0;
}
