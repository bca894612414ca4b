/*
 * coracle-archive-sim - runs the archiver on simulated targets, clusters and clocks (docs/contributing/tests.md).
 */
#include <inttypes.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "scenario.h"
#include "world.h"

/* A seed that runs longer is assumed to be in an infinite loop. */
#define SEED_TIME_S_MAX 600u

enum { EXIT_CLEAN, EXIT_VIOLATED, EXIT_USAGE };

static const char usage[] = "usage: ./dev sim --archive [FLAG]...\n"
                            "  --seeds=N          run N seeds (default 1000)\n"
                            "  --first=SEED       start with this seed (default 1)\n"
                            "  --seed=SEED        run one seed, and print its trace\n"
                            "  --twice            run each seed twice, and check that both runs are identical\n"
                            "  --keep-going       don't stop at the first seed that fails\n"
                            "  --require-probes   print how many seeds reached each coverage probe; fail if none did\n";

struct flags {
    uint64_t first, count;
    bool traces, twice, keeps_going, requires_probes;
};

static bool parse_number(const char *argument, const char *prefix, uint64_t *out)
{
    size_t size = strlen(prefix);
    if (strncmp(argument, prefix, size) != 0) return false;
    *out = strtoull(argument + size, NULL, 10);
    return argument[size] != '\0' && argument[size + strspn(argument + size, "0123456789")] == '\0';
}

static bool parse_flag(const char *argument, struct flags *flags)
{
    if (strcmp(argument, "--twice") == 0) return flags->twice = true;
    if (strcmp(argument, "--keep-going") == 0) return flags->keeps_going = true;
    if (strcmp(argument, "--require-probes") == 0) return flags->requires_probes = true;
    if (parse_number(argument, "--seed=", &flags->first)) {
        flags->count = 1;
        return flags->traces = true;
    }
    return parse_number(argument, "--seeds=", &flags->count) || parse_number(argument, "--first=", &flags->first);
}

/* Runs the seed in a child process, so that a crash can be reported with its seed. `result` is in shared memory. */
static bool run_seed(uint64_t seed, bool traces, struct run_result *result)
{
    *result = (struct run_result){0};
    fflush(stdout);
    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) {
        alarm(SEED_TIME_S_MAX);
        world = (struct world){.seed = seed, .traces = traces, .result = result};
        random_seed(&world.random, seed);
        scenario_run();
        exit(EXIT_CLEAN);
    }

    int status;
    CHECK(waitpid(child, &status, 0) == child);
    if (WIFSIGNALED(status)) printf("seed %" PRIu64 " crashed: %s\n", seed, strsignal(WTERMSIG(status)));
    return status == 0;
}

static bool is_reproducible(uint64_t seed, struct run_result *result)
{
    struct run_result first = *result;
    if (run_seed(seed, false, result) && memcmp(&first, result, sizeof first) == 0) return true;
    printf("seed %" PRIu64 " violated \"reproducible\": its second run differs\n", seed);
    return false;
}

/* Returns true if each probe was reached. */
static bool print_probes(const uint64_t seed_counts[static PROBE_COUNT])
{
#define PROBE_TEXT(name, text) text,
    static const char *const texts[] = {PROBES(PROBE_TEXT)};
    bool has_all = true;
    for (size_t i = 0; i < PROBE_COUNT; i++) {
        printf("%7" PRIu64 "  %s%s\n", seed_counts[i], seed_counts[i] == 0 ? "NEVER REACHED: " : "", texts[i]);
        has_all &= seed_counts[i] > 0;
    }
    return has_all;
}

int main(int argc, char **argv)
{
    struct flags flags = {.first = 1, .count = 1000};
    for (int i = 1; i < argc; i++) {
        if (parse_flag(argv[i], &flags)) continue;
        fputs(usage, stdout);
        return strcmp(argv[i], "--help") == 0 ? EXIT_CLEAN : EXIT_USAGE;
    }
    /* Each restore creates a scratch file, and allocates several large buffers. */
    if (access("/dev/shm", W_OK) == 0) setenv("TMPDIR", "/dev/shm", false);
    mallopt(M_MMAP_THRESHOLD, 16 << 20);
    mallopt(M_TRIM_THRESHOLD, 64 << 20);
    setvbuf(stdout, NULL, _IOLBF, 0);

    struct run_result *result = mmap(NULL, sizeof *result, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(result != MAP_FAILED);
    uint64_t seed_counts[PROBE_COUNT] = {0}, run_count = 0, failed_count = 0, simulated_ms = 0, claim_count = 0;
    time_t started_s = time(NULL);
    while (run_count < flags.count && (failed_count == 0 || flags.keeps_going)) {
        uint64_t seed = flags.first + run_count++;
        failed_count += !run_seed(seed, flags.traces, result) || (flags.twice && !is_reproducible(seed, result));
        simulated_ms += result->simulated_ms;
        claim_count += result->probes[PROBE_CLAIM_RESTORED];
        for (size_t i = 0; i < PROBE_COUNT; i++) seed_counts[i] += result->probes[i] > 0;
    }

    bool has_probes = !flags.requires_probes || print_probes(seed_counts);
    uint64_t elapsed_s = (uint64_t)(time(NULL) - started_s) + 1, simulated_s = simulated_ms / 1000;
    printf("%" PRIu64 " seeds, %" PRIu64 " simulated s in %" PRIu64 " s (%" PRIu64 " times as fast as real time)\n",
           run_count, simulated_s, elapsed_s, simulated_s / elapsed_s);
    printf("%" PRIu64 " failed; %" PRIu64 " safe revisions were restored\n", failed_count, claim_count);
    if (failed_count > 0 && !flags.traces) puts("`./dev sim --archive --seed=SEED` prints a seed's trace");
    return failed_count == 0 && has_probes ? EXIT_CLEAN : EXIT_VIOLATED;
}
