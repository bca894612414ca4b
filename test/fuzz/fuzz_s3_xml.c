/*
 * fuzz_s3_xml.c - reads any bytes as a response of S3.
 */
#include "backup/storage/s3_xml.h"
#include "backup/storage/storage.h"
#include "base/check.h"
#include "base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct target_listing listing = {0};
    char next[S3_CONTINUATION_TOKEN_BYTES], message[16];
    CHECK(s3_xml_listing(bytes_of(data, size), "one/", &listing, next) || listing.count == 0);
    for (size_t i = 0; i < listing.count; i++) CHECK(storage_name_matches(listing.files[i].name, "", ""));
    mem_free(listing.files);
    CHECK(s3_xml_text(bytes_of(data, size), "Message", message, sizeof message) || message[0] == '\0');
    for (const char *at = message; *at != '\0'; at++) CHECK(*at >= ' ' && *at <= '~');
    return 0;
}
