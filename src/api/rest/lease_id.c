#include "api/rest/lease_id.h"

#include <inttypes.h>

#include "http/http1.h"

#define HEXADECIMAL_DIGITS 16u

/* Accepts no leading zero, so that 0000000000000010, which is how a command prints the ID 16, isn't read as 10. */
static bool lease_id_from_decimal(struct bytes text, uint64_t *out)
{
    bool is_negative = text.size > 0 && text.data[0] == '-';
    struct bytes digits = is_negative ? http_skip(text, 1) : text;
    uint64_t magnitude;
    if (!http_length_of(digits, &magnitude) || digits.data[0] == '0') return false;
    if (magnitude > (uint64_t)INT64_MAX + is_negative) return false;
    *out = is_negative ? 0 - magnitude : magnitude;
    return true;
}

/* Returns 0 if the text isn't an ID as the commands print it. */
static uint64_t lease_id_from_hexadecimal(struct bytes text)
{
    if (text.size != HEXADECIMAL_DIGITS) return 0;
    uint64_t id = 0;
    for (size_t i = 0; i < text.size; i++) {
        int digit = http_hex_value(text.data[i]);
        if (digit < 0) return 0;
        id = id << 4 | (uint64_t)digit;
    }
    return id;
}

bool rest_parse_lease_id(struct bytes text, uint64_t *out, struct buffer *why)
{
    if (lease_id_from_decimal(text, out)) return true;

    uint64_t meant = lease_id_from_hexadecimal(text);
    if (meant == 0) return buffer_fail(why, "a lease ID must be a decimal number other than 0, as a grant returns it");
    return buffer_fail(why, "a lease ID must be decimal; the hexadecimal ID %016" PRIx64 " is %" PRId64, meant,
                       (int64_t)meant);
}
