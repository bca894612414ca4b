/*
 * Parses any bytes as a server's response to `coracle bench`. The body of an accepted response must lie within the
 * input, and the same response without its last byte must be incomplete.
 */
#include "base/check.h"
#include "client/generator_http1.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct generator_http1_response response;
    if (generator_http1_parse(bytes_of(data, size), &response) != ERR_OK) return 0;

    size_t head_bytes = (size_t)(response.body.data - data);
    CHECK(head_bytes <= size && response.body.size <= size - head_bytes);
    CHECK(generator_http1_parse(bytes_of(data, head_bytes + response.body.size - 1), &response) == ERR_NOT_READY);
    return 0;
}
