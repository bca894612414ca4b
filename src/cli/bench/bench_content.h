/*
 * bench_content.h - the values that the load generator writes, and the check that it reads the same ones.
 *
 * Key i of n is 16 hexadecimal digits, the same in every run. A value begins with the run's number and a generation (8
 * hexadecimal digits each). The rest of the value follows from these two and the key. So a value of any run can be
 * checked, and a value of this run must also have the right generation.
 *
 * Each key belongs to one lane, which has one request under way (bench_load.c). So the order of a key's writes is
 * known, except after a write whose outcome is unknown: then any generation of this run may be there. The order isn't
 * known either if requests share keys.
 */
#ifndef CORACLE_CLI_BENCH_BENCH_CONTENT_H
#define CORACLE_CLI_BENCH_BENCH_CONTENT_H

#include "base/bytes.h"
#include "base/types.h"

#define BENCH_KEY_BYTES 16u
#define BENCH_VALUE_BYTES_MIN 16u
#define BENCH_GENERATION_MAX 0x7fffffffu

struct bench_content {
    uint64_t key_count;
    uint32_t run;
    uint32_t value_bytes;
    /* The newest generation of each key. 0 if this run didn't write the key. The top bit is set if a write's outcome is
       unknown. */
    uint32_t *generations;
    uint64_t first_revision; /* gRPC: the revision of the first key that this run filled in; 0 if there is none */
    struct buffer leases;    /* gRPC: ids of the leases that this run was granted, a uint64_t each */
};

/* `run` is a number that distinguishes this run's values from those of other runs. */
void bench_content_init(struct bench_content *content, uint64_t key_count, uint32_t value_bytes, uint32_t run);
void bench_content_free(struct bench_content *content);

void bench_key(uint64_t number, char *out);

/* Writes a value of value_bytes bytes, with a new generation of the key, to `out`. Notes that this generation was
   written. */
void bench_content_next_value(struct bench_content *content, uint64_t number, char *out);
/* Does the same if several writes of the key are under way, in no known order. The caller chooses the generation, from
   1 to BENCH_GENERATION_MAX. */
void bench_content_shared_value(struct bench_content *content, uint64_t number, uint32_t generation, char *out);
/* Returns the generation that the value names, or 0 if this run didn't write the value. */
uint32_t bench_content_generation(const struct bench_content *content, struct bytes value);
/* Notes that the outcome of the key's last write is unknown: it may have happened, may happen later, or never. */
void bench_content_unknown(struct bench_content *content, uint64_t number);

enum bench_verdict {
    BENCH_GOOD,
    BENCH_FOREIGN, /* not a value of this key */
    BENCH_STALE,   /* a value of this key, but an acknowledged write is newer */
    BENCH_LOST,    /* missing, though a write was acknowledged */
};

/* Returns true if this run has put the key, or tried to. */
bool bench_content_is_written(const struct bench_content *content, uint64_t number);

/* Judges the value that was read. `value.data` is NULL if the key wasn't there. The value may be from another run if
   this run didn't write the key. */
enum bench_verdict bench_content_verify(const struct bench_content *content, uint64_t number, struct bytes value);

const char *bench_verdict_name(enum bench_verdict verdict);

#endif
