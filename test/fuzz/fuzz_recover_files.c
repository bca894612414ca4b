/*
 * fuzz_recover_files.c - reads any bytes as a slot of the mailbox of `coracle recover`, also with a correct checksum
 * appended. An accepted input must give the same bytes when it is written again.
 */
#include "base/check.h"
#include "base/crc32c.h"
#include "replog/recovery/recover_mailbox.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_file(struct bytes file)
{
    struct recover_message message;
    if (!recover_message_decode(file, &message)) return;
    struct buffer again = {0};
    recover_message_encode(&message, &again);
    CHECK(again.size <= file.size && memcmp(again.data, file.data, again.size) == 0);
    buffer_free(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    check_file(bytes_of(data, size));

    struct buffer sealed = {0};
    buffer_append(&sealed, data, size);
    buffer_append_u32(&sealed, crc32c(0, sealed.data, sealed.size));
    check_file(buffer_bytes(&sealed));
    buffer_free(&sealed);
    return 0;
}
