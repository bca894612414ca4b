#include "cli/bench/bench_content.h"

#include "base/check.h"
#include "base/hex.h"
#include "base/mem.h"
#include "base/random.h"

#define UNKNOWN_BIT (BENCH_GENERATION_MAX + 1)

void bench_content_init(struct bench_content *content, uint64_t key_count, uint32_t value_bytes, uint32_t run)
{
    CHECK(key_count > 0 && value_bytes >= BENCH_VALUE_BYTES_MIN);
    *content = (struct bench_content){.key_count = key_count, .run = run, .value_bytes = value_bytes};
    content->generations = mem_alloc_zero(key_count * sizeof *content->generations);
}

void bench_content_free(struct bench_content *content)
{
    mem_free(content->generations);
    buffer_free(&content->leases);
    content->generations = NULL;
}

/* Parses the run ID and the generation number at the start of a value. */
static bool read_stamp(struct bytes value, uint32_t *run, uint32_t *generation)
{
    uint64_t stamp;
    if (value.size < BENCH_VALUE_BYTES_MIN || !hex_decode_number(bytes_of(value.data, HEX_NUMBER_DIGITS), &stamp))
        return false;
    *run = (uint32_t)(stamp >> 32);
    *generation = (uint32_t)stamp;
    return true;
}

void bench_key(uint64_t number, char *out)
{
    /* random_mix is a bijection, so different numbers give different keys. Consecutive numbers give keys in random
       order. */
    hex_encode_number(random_mix(number + 1), out);
}

/* Generates the value that is determined by a key, a run and a generation. The alphabet has 64 characters, so each
   consumes six random bits. */
static void generate_value(uint64_t number, uint32_t run, uint32_t generation, char *out, uint32_t size)
{
    static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    struct random random;
    hex_encode_number((uint64_t)run << 32 | generation, out);
    /* The seed includes the size, so that a truncated value doesn't pass as a valid shorter one. */
    random_seed(&random, random_mix(number) ^ random_mix((uint64_t)run << 32 | generation) ^ size);
    uint64_t bits = 0;
    for (uint32_t at = 16; at < size; at++) {
        if ((at - 16) % 10 == 0) bits = random_u64(&random);
        out[at] = letters[bits & 63];
        bits >>= 6;
    }
}

void bench_content_next_value(struct bench_content *content, uint64_t number, char *out)
{
    uint32_t *newest = &content->generations[number];
    ++*newest;
    generate_value(number, content->run, *newest & ~UNKNOWN_BIT, out, content->value_bytes);
}

void bench_content_shared_value(struct bench_content *content, uint64_t number, uint32_t generation, char *out)
{
    uint32_t newest = content->generations[number] & ~UNKNOWN_BIT;
    CHECK(generation > 0 && generation <= BENCH_GENERATION_MAX);
    content->generations[number] = (generation > newest ? generation : newest) | UNKNOWN_BIT;
    generate_value(number, content->run, generation, out, content->value_bytes);
}

uint32_t bench_content_generation(const struct bench_content *content, struct bytes value)
{
    uint32_t run;
    uint32_t generation;
    return read_stamp(value, &run, &generation) && run == content->run ? generation : 0;
}

void bench_content_unknown(struct bench_content *content, uint64_t number)
{
    content->generations[number] |= UNKNOWN_BIT;
}

/* Returns true if some benchmark run wrote this value for this key. If so, stores that run's ID in *run, and the
   value's generation in *generation. */
static bool is_value_of(uint64_t number, struct bytes value, uint32_t *run, uint32_t *generation)
{
    if (value.size > UINT32_MAX || !read_stamp(value, run, generation)) return false;
    char *expected = mem_alloc(value.size);
    generate_value(number, *run, *generation, expected, (uint32_t)value.size);
    bool same = memcmp(expected, value.data, value.size) == 0;
    mem_free(expected);
    return same;
}

enum bench_verdict bench_content_verify(const struct bench_content *content, uint64_t number, struct bytes value)
{
    uint32_t newest = content->generations[number] & ~UNKNOWN_BIT;
    bool unknown = (content->generations[number] & UNKNOWN_BIT) != 0;
    uint32_t run;
    uint32_t generation;
    if (value.data == NULL) return newest == 0 || unknown ? BENCH_GOOD : BENCH_LOST;
    if (!is_value_of(number, value, &run, &generation)) return BENCH_FOREIGN;
    if (newest == 0) return BENCH_GOOD;
    if (run != content->run) return unknown ? BENCH_GOOD : BENCH_STALE;
    if (generation > newest) return BENCH_FOREIGN;
    return generation == newest || unknown ? BENCH_GOOD : BENCH_STALE;
}

const char *bench_verdict_name(enum bench_verdict verdict)
{
    static const char *const names[] = {
        [BENCH_GOOD] = "good",
        [BENCH_FOREIGN] = "not what was written",
        [BENCH_STALE] = "older than an acknowledged write",
        [BENCH_LOST] = "lost",
    };
    return names[verdict];
}
