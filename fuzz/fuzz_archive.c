/*
 * An archive's file of changes, the names of its files, and --keep. The target adds the checksum, and before that puts
 * the input behind the head of a good file, too, since random bytes would never get past these. A file that is accepted
 * can be written again to the same bytes, and --keep never drops its newest full copy.
 */
#include <nettle/sha2.h>

#include "backup/archive/keep.h"
#include "base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct change_head head;

static void try_file(struct buffer *file)
{
    struct sha256_ctx sha;
    struct bytes records;
    sha256_init(&sha);
    sha256_update(&sha, file->size, file->data);
    sha256_digest(&sha, ARCHIVE_CHECKSUM_BYTES, head.checksum);
    buffer_append(file, head.checksum, ARCHIVE_CHECKSUM_BYTES);
    if (change_file_decode(buffer_bytes(file), &head, &records) != NULL) return;

    struct protobuf_reader reader = protobuf_reader_of(records);
    struct archive_change change = {.revision = head.revision_before};
    while (change_next(&reader, &change)) CHECK(change.key.size > 0 && change.revision > head.revision_before);
    CHECK(!reader.failed && change.revision == head.position.revision);
    reader = protobuf_reader_of(records);
    for (uint64_t id, ttl_s; change_next_lease(&reader, &id, &ttl_s);) CHECK(id != 0 && (int64_t)ttl_s > 0);

    struct buffer again = {0};
    change_file_encode(&head, records, &again);
    CHECK(bytes_equal(buffer_bytes(&again), buffer_bytes(file)));
    buffer_free(&again);

    struct keep keep;
    char name[TARGET_NAME_BYTES];
    if (head.copy_count == 0) return;
    archive_copy_name(&head.copies[head.copy_count - 1], name);
    CHECK(keep_read("1s,3m,4w", &keep));
    keep_apply(&keep, 60000, &head);
    CHECK(head.copy_count > 0 && head.copy_count < ARCHIVE_COPIES_MAX && head.oldest <= head.number);
    CHECK(!keep_is_obsolete(&head, name));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buffer file = {0};
    struct bytes records;
    change_file_decode(bytes_of(data, size), &head, &records);
    buffer_append(&file, data, size);
    buffer_append_byte(&file, '\0');
    struct keep keep;
    if (keep_read((const char *)file.data, &keep)) CHECK(keep.span_count > 0 && keep.spans[0].count > 0);
    archive_name_number(ARCHIVE_COPY, (const char *)file.data);
    file.size--;
    try_file(&file);

    head = (struct change_head){.number = 1, .oldest = 1, .line = 1, .revision_before = 1, .position.revision = 2};
    change_file_encode(&head, bytes_of(data, size), &file);
    file.size -= ARCHIVE_CHECKSUM_BYTES;
    try_file(&file);
    buffer_free(&file);
    return 0;
}
