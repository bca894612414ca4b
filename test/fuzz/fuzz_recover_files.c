/*
 * fuzz_recover_files.c - reads any bytes as the request and as the response of `coracle recover`. An accepted input must
 * give the same bytes when it is written again. The input is also tried as a request's fields, between a correct magic
 * and checksum.
 */
#include "base/check.h"
#include "base/crc32c.h"
#include "replog/recovery/recover_request.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_file(struct bytes file)
{
    struct recover_request request;
    struct recover_response response;
    struct buffer again = {0};
    if (recover_request_decode(file, &request)) {
        recover_request_encode(&request, &again);
    } else if (recover_response_decode(file, &response)) {
        recover_response_encode(&response, &again);
    } else {
        return;
    }
    CHECK(bytes_equal(buffer_bytes(&again), file));
    buffer_free(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    check_file(bytes_of(data, size));

    struct buffer sealed = {0};
    buffer_append_string(&sealed, "CRRQ");
    buffer_append(&sealed, data, size);
    buffer_append_u32(&sealed, crc32c(0, sealed.data, sealed.size));
    check_file(buffer_bytes(&sealed));
    buffer_free(&sealed);
    return 0;
}
