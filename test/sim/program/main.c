/*
 * main.c - `./dev sim`: runs seeds, and reports the progress, what failed, and why.
 */
#include "cli/cli.h"
#include "cli/terminal.h"
#include "codec/json.h"

#include <errno.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/loop.h"
#include "test/sim/program/sim_options.h"
#include "test/sim/program/sim_seeds.h"
#include "test/sim/program/sim_state.h"

enum sim_exit { SIM_EXIT_VIOLATED = 3, SIM_EXIT_STUCK = 4, SIM_EXIT_CRASHED = 5 };

/* The number of seeds after which the state is saved. */
#define CHUNK_SEEDS 500u
#define SHOW_TERMINAL_S 0.25
#define SHOW_LINES_S 10.0

struct simulation {
    const struct sim_options *options;
    struct sim_seeds rows; /* of the seed file; empty if there is none */
    uint64_t count;        /* total number of jobs */
    uint64_t next, end;    /* the jobs that are still to begin; `end` moves down after a failure */
    struct sim_totals totals;
    struct sim_failure *failures;
    size_t failure_count, failure_capacity;
    double began, before, shown; /* real time; `before` is the total of earlier, interrupted runs */
    double cpu_before;           /* to be added: the CPU time of earlier processes, minus that of children that aren't
                                    ours */
    bool terminal;
    unsigned lines_shown;
};

static volatile sig_atomic_t interrupted;

static void sim_interrupt(int number)
{
    (void)number;
    interrupted = 1;
}

static double now_seconds(void)
{
    return (double)clock_now() / 1e9;
}

/* Returns the CPU time of all exited children, including those of a shell that exec'd this process. */
static double cpu_seconds(void)
{
    struct rusage usage;
    getrusage(RUSAGE_CHILDREN, &usage);
    return (double)usage.ru_utime.tv_sec + (double)usage.ru_stime.tv_sec +
           (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
}

/* ---- choosing the seeds ---- */

static bool read_file(const char *path, struct buffer *out, struct buffer *problems)
{
    FILE *file = fopen(path, "r");
    char part[4096];
    size_t size = 0;
    if (file == NULL) {
        buffer_append_format(problems, "--seed-file: %s: %s\n", path, strerror(errno));
        return false;
    }
    while ((size = fread(part, 1, sizeof part, file)) > 0) buffer_append(out, part, size);
    bool good = ferror(file) == 0;
    if (!good) buffer_append_format(problems, "--seed-file: %s can't be read\n", path);
    fclose(file);
    return good;
}

/* Removes the rows for other mutants than the one that is switched on. Without a mutant, removes the rows for all
   mutants. */
static void keep_rows(struct sim_seeds *rows, enum mutant mutant)
{
    const char *name = mutant == MUTANT_NONE ? "" : mutant_name(mutant);
    size_t kept = 0;
    for (size_t i = 0; i < rows->count; i++) {
        if (strcmp(rows->seeds[i].mutant, name) == 0) rows->seeds[kept++] = rows->seeds[i];
    }
    rows->count = kept;
}

static bool read_seed_file(struct simulation *simulation, struct buffer *problems)
{
    struct buffer text = {0};
    const char *path = simulation->options->seed_file;
    bool good =
        read_file(path, &text, problems) && sim_seeds_read(buffer_bytes(&text), path, &simulation->rows, problems);
    buffer_free(&text);
    if (good) keep_rows(&simulation->rows, simulation->options->mutant);
    return good;
}

static struct sim_job job_of(const struct simulation *simulation, uint64_t number)
{
    const struct sim_options *options = simulation->options;
    struct sim_job job = {.run = options->run, .number = number};
    if (options->seed_file != NULL) {
        job.run = simulation->rows.seeds[number].run;
    } else {
        job.run.seed = options->first + number;
    }
    job.run.draw = sim_draw_resolve(&job.run); /* so that the replay names it, as a seed file must */
    job.twice = options->twice_every > 0 && (options->twice_every == 1 || number % options->twice_every == 0);
    return job;
}

/* ---- jobs and results ---- */

static bool next_job(void *user, struct sim_job *out)
{
    struct simulation *simulation = user;
    if (simulation->next >= simulation->end) return false;
    *out = job_of(simulation, simulation->next++);
    return true;
}

static void job_done(void *user, const struct sim_job *job, const struct sim_result *result)
{
    struct simulation *simulation = user;
    sim_totals_add(&simulation->totals, result);
    if (result->report.outcome == SIM_RUN_CLEAN) return;
    MEM_GROW(simulation->failures, simulation->failure_count, simulation->failure_capacity);
    simulation->failures[simulation->failure_count++] = (struct sim_failure){.job = *job, .report = result->report};
    /* Jobs in flight still finish, so the first failing seed is reported regardless of parallelism. */
    if (!simulation->options->keep_going) simulation->end = 0;
}

/* Appends the next line of `lines`, cut to `width`, since a longer line would wrap and count as two. */
static void append_cut(struct bytes *lines, size_t width, struct buffer *out)
{
    const uint8_t *end = memchr(lines->data, '\n', lines->size);
    size_t size = end == NULL ? lines->size : (size_t)(end - lines->data);
    buffer_append(out, lines->data, size < width ? size : width);
    buffer_append_byte(out, '\n');
    size += end != NULL;
    *lines = bytes_of(lines->data + size, lines->size - size);
}

static void show(struct simulation *simulation, double now)
{
    struct buffer progress = {0}, text = {0};
    struct winsize window = {0};
    if (simulation->lines_shown > 0) dprintf(STDERR_FILENO, "\033[%uA\033[J", simulation->lines_shown);
    unsigned lines = sim_report_progress(&simulation->totals, simulation->count, (unsigned)simulation->options->jobs,
                                         simulation->failure_count, &progress);
    size_t width = SIZE_MAX;
    if (simulation->terminal && ioctl(STDERR_FILENO, TIOCGWINSZ, &window) == 0 && window.ws_col > 1) {
        width = window.ws_col - 1u;
    }
    struct bytes left = buffer_bytes(&progress);
    while (left.size > 0) append_cut(&left, width, &text);
    if (simulation->terminal) simulation->lines_shown = lines;
    simulation->shown = now;
    fwrite(text.data, 1, text.size, stderr);
    buffer_free(&progress);
    buffer_free(&text);
}

static bool tick(void *user)
{
    struct simulation *simulation = user;
    double now = now_seconds();
    simulation->totals.seconds = simulation->before + now - simulation->began;
    if (!simulation->options->quiet) {
        if (now - simulation->shown >= (simulation->terminal ? SHOW_TERMINAL_S : SHOW_LINES_S)) show(simulation, now);
    }
    return !interrupted;
}

static const struct sim_jobs_handler handler = {.next = next_job, .done = job_done, .tick = tick};

/* ---- failures ---- */

static int by_number(const void *a, const void *b)
{
    uint64_t one = ((const struct sim_failure *)a)->job.number, other = ((const struct sim_failure *)b)->job.number;
    return one < other ? -1 : one > other;
}

/* Runs the seed again, to get the trace lines that led to the failure. */
static void explain(const struct sim_options *options, struct sim_failure *failure)
{
    struct sim_result *again = mem_alloc_zero(sizeof *again);
    struct buffer lines = {0};
    bool cut;
    struct sim_job job = failure->job;
    /* If only the second of two runs differs, no single trace shows the failure. */
    job.twice = false;
    sim_jobs_trace(&job, (unsigned)options->seed_timeout_s, NULL, 0, &lines, again, &cut);
    sim_trace_narrow(buffer_bytes(&lines), failure->report.text, &failure->trace);
    /* A process that crashed didn't report its configuration. */
    if (failure->report.drawn[0] == '\0') {
        memcpy(failure->report.drawn, again->report.drawn, sizeof failure->report.drawn);
    }
    buffer_free(&lines);
    mem_free(again);
}

static int exit_code_of(enum sim_run_outcome outcome)
{
    switch (outcome) {
    case SIM_RUN_CLEAN:
        return CLI_OK;
    case SIM_RUN_VIOLATED:
        return SIM_EXIT_VIOLATED;
    case SIM_RUN_STUCK:
        return SIM_EXIT_STUCK;
    case SIM_RUN_CRASHED:
        break;
    }
    return SIM_EXIT_CRASHED;
}

/* ---- the command ---- */

static bool run_seeds(struct simulation *simulation, struct buffer *problems)
{
    const struct sim_options *options = simulation->options;
    struct buffer words = {0};
    uint64_t finished = 0;
    bool good = true;
    simulation->terminal = isatty(STDERR_FILENO);
    buffer_append_format(&words, "--first=%llu --seeds=%llu ", (unsigned long long)options->first,
                         (unsigned long long)options->seeds);
    sim_options_replay(&options->run, options->mutant, &words);
    buffer_append_byte(&words, '\0');
    const char *text = (const char *)words.data;
    if (options->state_file != NULL) {
        good = sim_state_read(options->state_file, text, &finished, &simulation->totals, problems);
        simulation->before = simulation->totals.seconds;
    }
    simulation->cpu_before = simulation->totals.cpu_seconds - cpu_seconds();
    simulation->began = simulation->shown = now_seconds();
    while (good && finished < simulation->count && simulation->failure_count == 0 && !interrupted) {
        uint64_t left = simulation->count - finished;
        if (options->state_file != NULL && left > CHUNK_SEEDS) left = CHUNK_SEEDS;
        unsigned workers = left < options->jobs ? (unsigned)left : (unsigned)options->jobs;
        simulation->next = finished;
        simulation->end = finished + left;
        sim_jobs_run(workers, (unsigned)options->seed_timeout_s, &handler, simulation);
        finished += left;
        simulation->totals.seconds = simulation->before + now_seconds() - simulation->began;
        simulation->totals.cpu_seconds = simulation->cpu_before + cpu_seconds();
        if (options->state_file == NULL || simulation->failure_count > 0 || interrupted) continue;
        good = sim_state_write(options->state_file, text, finished, &simulation->totals);
        if (!good) buffer_append_format(problems, "--state: %s: %s\n", options->state_file, strerror(errno));
    }
    if (simulation->lines_shown > 0) dprintf(STDERR_FILENO, "\033[%uA\033[J", simulation->lines_shown);
    buffer_free(&words);
    return good;
}

static int report(struct simulation *simulation)
{
    const struct sim_options *options = simulation->options;
    struct buffer text = {0}, missed = {0};
    if (simulation->failure_count > 1) {
        qsort(simulation->failures, simulation->failure_count, sizeof *simulation->failures, by_number);
    }
    /* Without --keep-going, only the first failure is reported, since the others depend on how many jobs ran at
       once. */
    size_t reported = options->keep_going || simulation->failure_count == 0 ? simulation->failure_count : 1;
    bool explained = options->mutant == MUTANT_NONE || !options->quiet;
    if (reported > 0 && explained) explain(options, &simulation->failures[0]);
    int exit_code = reported > 0 ? exit_code_of(simulation->failures[0].report.outcome) : CLI_OK;
    bool unreached = options->require_probes && reported == 0 && sim_totals_probes_missed(&simulation->totals) > 0;
    if (unreached || (interrupted && reported == 0)) exit_code = CLI_FAILED;
    if (options->json) {
        sim_report_json(&simulation->totals, simulation->failures, reported, options->mutant, &text);
        cli_print_and_free(&text);
        return exit_code;
    }
    if (!options->quiet) sim_report_text(&simulation->totals, options->probes, &text);
    for (size_t i = 0; i < reported; i++) sim_report_failure(&simulation->failures[i], options->mutant, &text);
    if (reported > 0 && simulation->count > 1) sim_report_classes(simulation->failures, reported, &text);
    if (unreached) {
        sim_totals_missed(&simulation->totals, PROBE_COUNT, &missed);
        buffer_append_format(&text, "no seed reached %.*s\n", (int)missed.size, (const char *)missed.data);
        buffer_free(&missed);
    }
    if (interrupted) buffer_append_string(&text, "interrupted\n");
    cli_print_and_free(&text);
    return exit_code;
}

static int trace_seed(const struct simulation *simulation)
{
    const struct sim_options *options = simulation->options;
    struct sim_failure failure = {.job = job_of(simulation, 0)};
    struct sim_result *result = mem_alloc_zero(sizeof *result);
    struct buffer text = {0};
    bool cut = false;
    sim_jobs_trace(&failure.job, (unsigned)options->seed_timeout_s, stdout, options->trace_limit_bytes, NULL, result,
                   &cut);
    failure.report = result->report;
    int exit_code = exit_code_of(result->report.outcome);
    if (result->report.outcome != SIM_RUN_CLEAN) {
        sim_report_failure(&failure, options->mutant, &text);
    } else {
        buffer_append_format(&text, "seed %llu: clean, hash %016llx, commit %s; configuration: %s\n",
                             (unsigned long long)failure.job.run.seed, (unsigned long long)result->report.trace_hash,
                             sim_report_commit(), result->report.drawn);
    }
    cli_print_and_free(&text);
    mem_free(result);
    if (cut) {
        cli_fail(CLI_USAGE, "the trace exceeds its limit of %llu bytes; raise --trace-limit",
                 (unsigned long long)options->trace_limit_bytes);
    }
    return cut && exit_code == CLI_OK ? CLI_USAGE : exit_code;
}

static void list_mutants(void)
{
    for (unsigned i = 1; i < MUTANT_COUNT; i++) {
        printf("%-32s %s\n", mutant_name((enum mutant)i), mutant_text((enum mutant)i));
    }
}

int main(int argument_count, char **arguments)
{
    terminal_protect();
    json_parse_init(1);
    /* Each start of a node allocates megabytes. Keep what is freed, or the kernel must supply those pages again. */
    mallopt(M_MMAP_THRESHOLD, 32 << 20);
    mallopt(M_TRIM_THRESHOLD, 256 << 20);

    struct sim_options options;
    struct buffer problems = {0}, help = {0};
    enum options_outcome outcome = sim_options_read(argument_count - 1, arguments + 1, &options, &problems, &help);
    cli_print(buffer_bytes(&help));
    cli_print_error(buffer_bytes(&problems));
    buffer_free(&help);
    buffer_clear(&problems);
    if (outcome != OPTIONS_OK || options.list_mutants) {
        buffer_free(&problems);
        if (outcome == OPTIONS_OK) list_mutants();
        return outcome == OPTIONS_BAD ? CLI_USAGE : CLI_OK;
    }
    struct simulation *simulation = mem_alloc_zero(sizeof *simulation);
    simulation->options = &options;
    simulation->count = options.seeds;
    mutant_switch_on(options.mutant);
    int exit_code = CLI_USAGE;
    bool good = options.seed_file == NULL || read_seed_file(simulation, &problems);
    if (good && options.seed_file != NULL) simulation->count = simulation->rows.count;
    if (good && options.trace) {
        exit_code = trace_seed(simulation);
    } else if (good) {
        signal(SIGINT, sim_interrupt);
        signal(SIGTERM, sim_interrupt);
        good = run_seeds(simulation, &problems);
        if (good) exit_code = report(simulation);
    }
    cli_print_error(buffer_bytes(&problems));
    buffer_free(&problems);
    for (size_t i = 0; i < simulation->failure_count; i++) buffer_free(&simulation->failures[i].trace);
    mem_free(simulation->failures);
    sim_seeds_free(&simulation->rows);
    mem_free(simulation);
    return exit_code;
}
