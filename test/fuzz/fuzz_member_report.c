/*
 * Reads any bytes as another member's report. An accepted report must fit into a Status message, and survive a round
 * trip.
 */
#include "api/status/member_report.h"
#include "base/check.h"
#include "replog/peers/handshake_codec.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct member_report report;
    if (!member_report_decode(bytes_of(data, size), &report)) return 0;
    struct buffer first = {0}, second = {0};
    member_report_encode(&report, &first);
    CHECK(first.size <= PEER_REPORT_BYTES_MAX && member_report_decode(buffer_bytes(&first), &report));
    member_report_encode(&report, &second);
    CHECK(bytes_equal(buffer_bytes(&first), buffer_bytes(&second)));
    buffer_free(&first);
    buffer_free(&second);
    return 0;
}
