/* Reads any bytes as the database of an etcd. If it is accepted, a store must be able to load its content. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "etcd_files/etcd_db.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct content {
    unsigned last_type;
    int64_t revision;
};

static bool collect_content(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct content *content = user;
    CHECK(header->floor <= header->position && content->last_type != SNAPSHOT_CHUNK_END);
    *content = (struct content){chunk->type, header->position};
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char text[ERROR_TEXT_BYTES];
    struct content content = {0};
    etcd_db_read_facts(bytes_of(data, size), &(struct etcd_db_facts){0}, text);
    enum error error = etcd_db_read(bytes_of(data, size), collect_content, &content, text);
    CHECK((error == ERR_OK) == (content.last_type == SNAPSHOT_CHUNK_END));
    CHECK((error == ERR_OK) == (text[0] == '\0'));

    int64_t revision;
    enum error revision_error = etcd_db_read_revision(bytes_of(data, size), &revision, text);
    CHECK(error != ERR_OK || (revision_error == ERR_OK && revision == content.revision));

    content = (struct content){0};
    CHECK(etcd_db_read_unvalidated(bytes_of(data, size), collect_content, &content, text) == ERR_OK || error != ERR_OK);
    return 0;
}
