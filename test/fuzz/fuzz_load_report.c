/* Reads any bytes as another member's query, report and summary. The response to the client must be valid JSON. */
#include "api/status/load_report.h"
#include "base/check.h"
#include "base/protobuf_wire.h"
#include "codec/json.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct api api = {.load = load_new(0, 0)};
    struct buffer own = {0}, wrapped = {0}, query = {0}, response = {0};
    load_report_encode(&api, bytes_of(data, size), &own);
    protobuf_append_bytes(&wrapped, 1, bytes_of(data, size));

    protobuf_append_number(&query, 4, LOAD_ROWS_MAX);
    protobuf_append_bytes(&query, 3, bytes_of("a", size % 2));
    struct load_report reports[] = {
        {"a", bytes_of(data, size)}, {"b", buffer_bytes(&wrapped)}, {"c", buffer_bytes(&own)}};
    load_report_write_json(buffer_bytes(&query), reports, ARRAY_COUNT(reports), &response);
    struct arena arena = {0};
    CHECK(json_parse(buffer_bytes(&response), &arena, NULL) != NULL);

    arena_free(&arena);
    buffer_free(&own);
    buffer_free(&wrapped);
    buffer_free(&query);
    buffer_free(&response);
    load_free(api.load);
    return 0;
}
