/*
 * replay.c - runs a fuzz target without libFuzzer, so that every test run can use it: `fuzz_NAME [FILE|DIRECTORY]...`
 *
 * Each file is one input. Then, for CORACLE_FUZZ_SECONDS, a seeded generator mutates these into further inputs. So all
 * runs have the same sequence of inputs. The current input is always in the file fuzz_NAME.input, which remains if the
 * target aborts. `fuzz_NAME fuzz_NAME.input` runs it again.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "base/random.h"

#define INPUT_BYTES_MAX (64u * 1024)
#define CHANGES_MAX 6u
/* The size of the random input that is always added. */
#define RANDOM_BYTES 256u
/* If an input takes longer, SIGALRM kills the process. */
#define INPUT_SECONDS_MAX 20u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct corpus {
    struct buffer *inputs;
    size_t count;
};

/* The file with the current input. Mapped memory survives the process and needs no system call. */
struct record {
    int file;
    uint8_t *data;
};

static void fail(const char *path)
{
    fprintf(stderr, "%s: %s\n", path, strerror(errno));
    exit(2);
}

static void record_open(struct record *record, const char *program)
{
    struct buffer path = {0};
    buffer_append_format(&path, "%s.input", program);
    buffer_append_byte(&path, 0);
    const char *name = (const char *)path.data;
    record->file = open(name, O_RDWR | O_CREAT | O_TRUNC, 0666);
    if (record->file < 0) fail(name);
    record->data = mmap(NULL, INPUT_BYTES_MAX, PROT_READ | PROT_WRITE, MAP_SHARED, record->file, 0);
    if (record->data == MAP_FAILED) fail(name);
    printf("the current input is in %s\n", name);
    fflush(stdout);
    buffer_free(&path);
}

static void run(struct record *record, struct bytes input)
{
    if (ftruncate(record->file, (off_t)input.size) != 0) fail("ftruncate");
    if (input.size > 0) memcpy(record->data, input.data, input.size);
    /* The copy has exactly the input's size, so that AddressSanitizer detects a read beyond it. */
    uint8_t *copy = mem_alloc(input.size);
    if (input.size > 0) memcpy(copy, input.data, input.size);
    alarm(INPUT_SECONDS_MAX);
    LLVMFuzzerTestOneInput(copy, input.size);
    mem_free(copy);
}

/* ---- the corpus ---- */

/* Adds an empty input with a capacity of INPUT_BYTES_MAX. */
static struct buffer *corpus_grow(struct corpus *corpus)
{
    corpus->inputs = mem_realloc(corpus->inputs, (corpus->count + 1) * sizeof *corpus->inputs);
    struct buffer *input = &corpus->inputs[corpus->count++];
    *input = (struct buffer){0};
    buffer_reserve(input, INPUT_BYTES_MAX);
    return input;
}

static void corpus_add_random(struct corpus *corpus, struct random *random)
{
    struct buffer *input = corpus_grow(corpus);
    while (input->size < RANDOM_BYTES) buffer_append_u64(input, random_u64(random));
}

static void corpus_add(struct corpus *corpus, const char *path)
{
    FILE *file = fopen(path, "rb");
    if (file == NULL) fail(path);
    struct buffer *input = corpus_grow(corpus);
    input->size = fread(input->data, 1, INPUT_BYTES_MAX, file);
    fclose(file);
}

static int is_visible(const struct dirent *entry)
{
    return entry->d_name[0] != '.';
}

/* Loads a file, or all files of a directory, sorted by name. */
static void corpus_load(struct corpus *corpus, const char *path)
{
    struct dirent **entries;
    int count = scandir(path, &entries, is_visible, alphasort);
    if (count < 0) {
        corpus_add(corpus, path);
        return;
    }
    struct buffer name = {0};
    for (int i = 0; i < count; i++) {
        buffer_clear(&name);
        buffer_append_format(&name, "%s/%s", path, entries[i]->d_name);
        buffer_append_byte(&name, 0);
        corpus_add(corpus, (const char *)name.data);
        free(entries[i]);
    }
    free(entries);
    buffer_free(&name);
}

static void corpus_free(struct corpus *corpus)
{
    for (size_t i = 0; i < corpus->count; i++) buffer_free(&corpus->inputs[i]);
    mem_free(corpus->inputs);
}

/* ---- new inputs ---- */

/* Replaces `old_size` bytes at `at` by `size` bytes from `source`, up to the capacity. `source` must not overlap
   `input`. */
static void replace_bytes(struct buffer *input, size_t at, size_t old_size, const uint8_t *source, size_t size)
{
    size_t capacity = INPUT_BYTES_MAX - (input->size - old_size);
    if (size > capacity) size = capacity;
    buffer_reserve(input, size);
    memmove(input->data + at + size, input->data + at + old_size, input->size - at - old_size);
    if (size > 0) memcpy(input->data + at, source, size);
    input->size = input->size - old_size + size;
}

static void mutate(struct buffer *input, const struct corpus *corpus, struct random *random)
{
    static const uint8_t edges[] = {0, 1, 0x7f, 0x80, 0xff, ' ', '\r', '\n', '"', '\\', '/', '%', '0', '9'};
    uint8_t drawn[8];
    put_u64(drawn, random_u64(random));
    size_t at = random_below(random, input->size + 1);
    size_t left = input->size - at;
    size_t some = random_below(random, (left < 64 ? left : 64) + 1);
    switch (random_below(random, 6)) {
    case 0: /* flip a bit */
        if (left > 0) input->data[at] ^= (uint8_t)(1u << random_below(random, 8));
        break;
    case 1: /* set a byte to a boundary value */
        replace_bytes(input, at, left > 0, &edges[random_below(random, sizeof edges)], 1);
        break;
    case 2: /* remove */
        replace_bytes(input, at, some, NULL, 0);
        break;
    case 3: /* replace or insert bytes */
        replace_bytes(input, at, random_chance(random, 500) ? some : 0, drawn, random_below(random, sizeof drawn + 1));
        break;
    default: { /* insert a part of another input */
        const struct buffer *other = &corpus->inputs[random_below(random, corpus->count)];
        size_t from = random_below(random, other->size + 1);
        size_t size = random_below(random, other->size - from + 1);
        replace_bytes(input, at, random_chance(random, 500) ? some : 0, other->data + from, size);
    }
    }
}

int main(int argument_count, char **arguments)
{
    const char *duration = getenv("CORACLE_FUZZ_SECONDS");
    time_t seconds = duration != NULL ? atoi(duration) : 0;
    struct corpus corpus = {0};
    for (int i = 1; i < argument_count; i++) corpus_load(&corpus, arguments[i]);
    struct record record;
    record_open(&record, arguments[0]);
    for (size_t i = 0; i < corpus.count; i++) run(&record, buffer_bytes(&corpus.inputs[i]));

    struct random random;
    random_seed(&random, 1);
    size_t read_count = corpus.count;
    corpus_add_random(&corpus, &random);
    struct buffer input = {0};
    uint64_t generated_count = 0;
    for (time_t end = time(NULL) + seconds; time(NULL) < end; generated_count++) {
        const struct buffer *from = &corpus.inputs[random_below(&random, corpus.count)];
        buffer_clear(&input);
        buffer_append(&input, from->data, from->size);
        for (uint64_t changes = random_below(&random, CHANGES_MAX) + 1; changes > 0; changes--) {
            mutate(&input, &corpus, &random);
        }
        run(&record, buffer_bytes(&input));
    }
    printf("%zu inputs of the corpus, %" PRIu64 " made of them, no failure\n", read_count, generated_count);
    buffer_free(&input);
    corpus_free(&corpus);
    return 0;
}
