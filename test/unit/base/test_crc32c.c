#include "base/crc32c.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "../unit.h"
#include "base/random.h"

/* RFC 3720 appendix B.4, and the check value from CRC catalogs. */
TEST(known_values)
{
    uint8_t data[32];
    memset(data, 0, sizeof data);
    assert_true(crc32c(0, data, 32) == 0x8a9136aa);
    memset(data, 0xff, sizeof data);
    assert_true(crc32c(0, data, 32) == 0x62a8ab43);
    for (int k = 0; k < 32; k++) data[k] = (uint8_t)k;
    assert_true(crc32c(0, data, 32) == 0x46dd794e);
    for (int k = 0; k < 32; k++) data[k] = (uint8_t)(31 - k);
    assert_true(crc32c(0, data, 32) == 0x113fdb5c);
    assert_true(crc32c(0, "123456789", 9) == 0xe3069283);
    assert_true(crc32c(0, NULL, 0) == 0);
    assert_true(crc32c(0x12345678, NULL, 0) == 0x12345678);
}

/* Computes the checksum bit by bit, as it is defined. */
static uint32_t by_definition(uint32_t seed, const uint8_t *data, size_t size)
{
    uint32_t crc = ~seed;
    for (size_t i = 0; i < size; i++) {
        crc ^= data[i];
        for (int bit = 0; bit < 8; bit++) crc = crc >> 1 ^ (crc & 1 ? 0x82f63b78 : 0);
    }
    return ~crc;
}

TEST(equals_the_definition_at_every_size_and_alignment)
{
    struct random random;
    random_seed(&random, 1);
    for (size_t shift = 0; shift < 8; shift++) {
        /* The library has separate paths for short and long inputs, and for each remainder. */
        for (size_t size = 0; size < 13000; size += size < 1700 ? 1 : 997) {
            uint8_t *memory = malloc(shift + size + 1);
            for (size_t i = 0; i < shift + size; i++) memory[i] = (uint8_t)random_u64(&random);
            uint32_t seed = (uint32_t)random_u64(&random);
            uint32_t expected = by_definition(seed, memory + shift, size);
            assert_true(crc32c(seed, memory + shift, size) == expected);
            free(memory);
        }
    }
}

TEST(continues_at_every_split)
{
    uint8_t data[257];
    struct random random;
    random_seed(&random, 2);
    for (size_t i = 0; i < sizeof data; i++) data[i] = (uint8_t)random_u64(&random);
    uint32_t whole = crc32c(0, data, sizeof data);
    for (size_t split = 0; split <= sizeof data; split++) {
        assert_true(crc32c(crc32c(0, data, split), data + split, sizeof data - split) == whole);
    }
}

TEST(sizes_beyond_an_int_work)
{
    size_t part = 700u << 20, size = 3 * part;
    uint8_t *data = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    assert_true(data != MAP_FAILED);
    madvise(data, size, MADV_HUGEPAGE); /* saves page faults */
    data[0] = data[size - 1] = 1;       /* the other pages take no memory */

    uint32_t in_parts = 0;
    for (size_t offset = 0; offset < size; offset += part) in_parts = crc32c(in_parts, data + offset, part);
    assert_true(crc32c(0, data, size) == in_parts);
    munmap(data, size);
}

TEST(every_flipped_bit_shows)
{
    uint8_t data[64] = {0};
    uint32_t whole = crc32c(0, data, sizeof data);
    for (size_t bit = 0; bit < sizeof data * 8; bit++) {
        data[bit / 8] ^= (uint8_t)(1 << bit % 8);
        assert_true(crc32c(0, data, sizeof data) != whole);
        data[bit / 8] ^= (uint8_t)(1 << bit % 8);
    }
}
