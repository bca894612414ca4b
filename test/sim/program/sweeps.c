/*
 * sweeps - runs the sweeps of docs/contributing/tests.md: each byte of the last batch torn, each byte of a small log,
 * raft state and snapshot flipped, each disk operation of a run failed once. Without --full, it runs an evenly spread
 * part of the cases.
 *
 * Exit codes: 0 clean, 2 usage, 3 a case failed, 5 the process crashed.
 */
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "test/sim/sweeps/sim_sweep.h"

#define EXIT_USAGE 2
#define EXIT_WRONG 3
#define EXIT_CRASHED 5
#define FAILURES_SHOWN 3

/* The last element is NULL. */
static const struct sim_sweep *const all_sweeps[] = {
    &sim_sweep_torn_one,
    &sim_sweep_torn_all,
    &sim_sweep_torn_sectors,
    &sim_sweep_torn_segment,
    &sim_sweep_torn_used,
    &sim_sweep_torn_used_segment,
    &sim_sweep_flip_log,
    &sim_sweep_flip_log_metadata,
    &sim_sweep_flip_state,
    &sim_sweep_flip_snapshot,
    &sim_sweep_flip_snapshot_metadata,
    &sim_sweep_flip_both,
    &sim_sweep_flip_leader_dies,
    &sim_sweep_flip_everywhere,
    &sim_sweep_flip_large,
    &sim_sweep_error_write,
    &sim_sweep_error_read,
    &sim_sweep_crash_one,
    &sim_sweep_crash_all,
    &sim_sweep_kill,
    &sim_sweep_fork,
    &sim_sweep_switch,
    NULL,
};

static const char usage[] = "usage: sweeps [NAME]... [options]\n"
                            "  --full      run all cases, not only a part of them\n"
                            "  --case N    run only this case; needs the name of one sweep\n"
                            "  --trace     print everything that happens (with --case)\n"
                            "  --quick     run a tenth of that part; setting CORACLE_TEST_QUICK does the same\n"
                            "  --part K/N  divide the cases into N shares, and run the K-th one (1/1)\n"
                            "sweeps:\n";

struct options {
    bool full, quick, trace, has_case;
    uint64_t number, part, parts;
    const char *names[32];
    unsigned name_count;
};

/* For the crash handler. This text is formatted before each case. */
static char crash_text[160];

static void crashed(int number)
{
    /* Only functions that a signal handler may call. */
    if (write(STDERR_FILENO, crash_text, strlen(crash_text)) < 0) _exit(EXIT_CRASHED);
    (void)number;
    _exit(EXIT_CRASHED);
}

static double now_seconds(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void print_usage(FILE *out)
{
    fputs(usage, out);
    for (unsigned i = 0; all_sweeps[i] != NULL; i++)
        fprintf(out, "  %-24s %s\n", all_sweeps[i]->name, all_sweeps[i]->what);
}

static bool parse_number(const char *text, char stop, uint64_t *out)
{
    char *end;
    if (text == NULL || text[0] < '0' || text[0] > '9') return false;
    *out = strtoull(text, &end, 10);
    return *end == stop;
}

static bool parse(int count, char **arguments, struct options *options)
{
    *options = (struct options){.part = 1, .parts = 1, .quick = getenv("CORACLE_TEST_QUICK") != NULL};
    for (int i = 1; i < count; i++) {
        const char *argument = arguments[i];
        if (strcmp(argument, "--full") == 0) {
            options->full = true;
        } else if (strcmp(argument, "--quick") == 0) {
            options->quick = true;
        } else if (strcmp(argument, "--trace") == 0) {
            options->trace = true;
        } else if (strcmp(argument, "--case") == 0) {
            options->has_case = true;
            if (i + 1 == count || !parse_number(arguments[++i], 0, &options->number)) {
                fputs("--case needs a number\n", stderr);
                return false;
            }
        } else if (strcmp(argument, "--part") == 0) {
            const char *slash = i + 1 == count ? NULL : strchr(arguments[++i], '/');
            if (slash == NULL || !parse_number(arguments[i], '/', &options->part) ||
                !parse_number(slash + 1, 0, &options->parts) || options->part < 1 || options->part > options->parts) {
                fputs("--part needs K/N\n", stderr);
                return false;
            }
        } else {
            unsigned sweep = 0;
            while (all_sweeps[sweep] != NULL && strcmp(all_sweeps[sweep]->name, argument) != 0) sweep++;
            if (all_sweeps[sweep] == NULL || options->name_count == ARRAY_COUNT(options->names)) {
                fprintf(stderr, "unknown flag or sweep: %s\n", argument);
                return false;
            }
            options->names[options->name_count++] = argument;
        }
    }
    if (options->has_case && options->name_count != 1) {
        fputs("--case needs the name of exactly one sweep\n", stderr);
        return false;
    }
    return true;
}

static bool is_chosen(const struct options *options, const struct sim_sweep *sweep)
{
    for (unsigned i = 0; i < options->name_count; i++) {
        if (strcmp(options->names[i], sweep->name) == 0) return true;
    }
    return options->name_count == 0;
}

static uint64_t run_sweep(const struct options *options, const struct sim_sweep *sweep)
{
    double start = now_seconds();
    void *state = NULL;
    char text[1200] = "";
    uint64_t count = sweep->begin(options->full, &state, text, sizeof text), failures = 0;
    uint64_t ran = 0, halted = 0, noticed = 0;
    if (count == 0) {
        printf("FAIL %s: setup failed: %s\n", sweep->name, text);
        failures = 1;
    }
    if (options->has_case && options->number >= count && count > 0) {
        fprintf(stderr, "%s has %" PRIu64 " cases\n", sweep->name, count);
        exit(EXIT_USAGE);
    }
    uint64_t stride = options->full ? 1 : sweep->stride;
    if (options->quick) stride *= 10;
    struct sim_trace trace = {.out = stdout, .limit_bytes = UINT64_MAX};
    for (uint64_t number = 0, round = 0; number < count; number += stride, round++) {
        if (options->has_case) number = options->number;
        if (!options->has_case && round % options->parts != options->part - 1) continue;
        struct sim_sweep_case one = {.number = number, .trace = options->trace ? &trace : NULL};
        snprintf(crash_text, sizeof crash_text,
                 "the process crashed; replay: ./dev sweeps %s --case %" PRIu64 " --trace%s\n", sweep->name, number,
                 options->full ? " --full" : "");
        sweep->run(state, &one);
        ran++;
        halted += one.halted;
        noticed += one.noticed;
        if (one.text[0] != 0 && ++failures <= FAILURES_SHOWN) {
            printf("FAIL %s: %s: %s\nreplay: ./dev sweeps %s --case %" PRIu64 " --trace%s\n", sweep->name, one.what,
                   one.text, sweep->name, number, options->full ? " --full" : "");
            fflush(stdout);
        }
        if (options->has_case) break;
    }
    if (state != NULL) sweep->end(state);
    printf("%s %-24s %7" PRIu64 " of %7" PRIu64 " cases, %" PRIu64 " wrong; %" PRIu64 " noticed, %" PRIu64
           " halted; %.1f s\n",
           failures == 0 ? "ok  " : "FAIL", sweep->name, ran, count, failures, noticed, halted, now_seconds() - start);
    fflush(stdout);
    return failures;
}

int main(int count, char **arguments)
{
    struct options options;
    if (count == 2 && strcmp(arguments[1], "--help") == 0) {
        print_usage(stdout);
        return 0;
    }
    if (!parse(count, arguments, &options)) {
        print_usage(stderr);
        return EXIT_USAGE;
    }
    signal(SIGABRT, crashed);
    signal(SIGSEGV, crashed);
    uint64_t failures = 0, sweeps = 0, failed = 0;
    for (unsigned i = 0; all_sweeps[i] != NULL; i++) {
        if (!is_chosen(&options, all_sweeps[i])) continue;
        uint64_t wrong = run_sweep(&options, all_sweeps[i]);
        failures += wrong;
        sweeps++;
        failed += wrong > 0;
    }
    printf("%" PRIu64 " passed, %" PRIu64 " failed\n", sweeps - failed, failed);
    return failures == 0 ? 0 : EXIT_WRONG;
}
