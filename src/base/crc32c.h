/*
 * crc32c.h - CRC-32C (Castagnoli), as defined in RFC 3720 appendix B.4.
 *
 * ISA-L computes it with the fastest instructions that the CPU supports.
 */
#ifndef CORACLE_BASE_CRC32C_H
#define CORACLE_BASE_CRC32C_H

#include <stddef.h>
#include <stdint.h>

/* Returns the checksum of `data`, continued from `seed`. A seed of 0 begins a new checksum.
   crc32c(crc32c(0, a), b) == crc32c(0, a followed by b). */
uint32_t crc32c(uint32_t seed, const void *data, size_t size);

#endif
