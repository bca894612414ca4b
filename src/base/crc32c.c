#include "base/crc32c.h"

#include <isa-l/crc.h>

#define STEP_BYTES_MAX (1u << 30) /* ISA-L takes the size as an int */

uint32_t crc32c(uint32_t seed, const void *data, size_t size)
{
    const uint8_t *at = data;
    /* Read the last byte here, so that AddressSanitizer reports a `size` that runs past the buffer. It can't check the
       reads in ISA-L's assembly code. */
    if (size > 0) (void)*(const volatile uint8_t *)&at[size - 1];

    uint32_t crc = ~seed;
    while (size > 0) {
        size_t step = size < STEP_BYTES_MAX ? size : STEP_BYTES_MAX;
        crc = crc32_iscsi((unsigned char *)at, (int)step, crc);
        at += step;
        size -= step;
    }
    return ~crc;
}
