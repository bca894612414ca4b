/*
 * bench_content.h - generates the benchmark's keys and values, and verifies the values that are read back.
 *
 * Key i is 16 hexadecimal digits, the same in every run. A value begins with the run's ID and a generation number,
 * which counts the key's writes (8 hexadecimal digits each). The rest of the value is derived from these two numbers
 * and the key. So a value from any run can be verified, and a value from this run must also have the right generation.
 *
 * Each key is written by one lane, a sequential client with one request in flight (bench_generator.h). So the order of
 * a key's writes is known, with two exceptions: after a write whose outcome is unknown, and in the watch benchmark,
 * where lanes share keys. In these cases, any generation that this run has written is accepted.
 */
#ifndef CORACLE_CLI_BENCH_BENCH_CONTENT_H
#define CORACLE_CLI_BENCH_BENCH_CONTENT_H

#include "base/bytes.h"

#define BENCH_KEY_BYTES 16u
#define BENCH_VALUE_BYTES_MIN 16u
#define BENCH_GENERATION_MAX 0x7fffffffu

struct bench_content {
    uint64_t key_count;
    uint32_t run;
    uint32_t value_bytes;
    /* For each key, the generation (sequence number) of its latest write, or 0 if this run didn't write the key. The
       top bit is set if a write's outcome is unknown. */
    uint32_t *generations;
    uint64_t first_revision; /* gRPC: the revision of this run's first put in the fill phase, or 0 */
    struct buffer leases;    /* gRPC: ids of the leases that this run was granted, a uint64_t each */
};

/* `run` is a number that distinguishes this run's values from those of other runs. */
void bench_content_init(struct bench_content *content, uint64_t key_count, uint32_t value_bytes, uint32_t run);
void bench_content_free(struct bench_content *content);

void bench_key(uint64_t number, char *out);

/* Generates the key's next value, value_bytes long, in `out`. Increments the key's generation, which counts its
   writes. */
void bench_content_next_value(struct bench_content *content, uint64_t number, char *out);
/* Like bench_content_next_value, for a key with several unordered writes in flight. The caller chooses the generation,
   from 1 to BENCH_GENERATION_MAX. */
void bench_content_shared_value(struct bench_content *content, uint64_t number, uint32_t generation, char *out);
/* Returns the generation number at the start of the value, or 0 if this benchmark run didn't write the value. */
uint32_t bench_content_generation(const struct bench_content *content, struct bytes value);
/* Records that the outcome of the key's last write is unknown: the write might have been applied, might be applied
   later, or might never be. */
void bench_content_unknown(struct bench_content *content, uint64_t number);

enum bench_verdict {
    BENCH_GOOD,
    BENCH_FOREIGN, /* a value that no benchmark run wrote for this key */
    BENCH_STALE,   /* a value of this key, but an acknowledged write is newer */
    BENCH_LOST,    /* the key is missing, though a write was acknowledged */
};

/* Verifies a value that was read. `value.data` is NULL if the key was missing. If this run didn't write the key, a
   value from another run is accepted. */
enum bench_verdict bench_content_verify(const struct bench_content *content, uint64_t number, struct bytes value);

const char *bench_verdict_name(enum bench_verdict verdict);

#endif
