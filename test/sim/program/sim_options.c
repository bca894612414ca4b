#include "test/sim/program/sim_options.h"

#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

#include "cli/cli.h"

#define SEEDS_DEFAULT 100
#define SECONDS_DEFAULT 60
#define TWICE_EVERY_DEFAULT 10
#define TRACE_LIMIT_DEFAULT (64u * 1024 * 1024)
#define SEED_TIMEOUT_DEFAULT_S 900
#define JOBS_MAX 256u

static const char description[] =
    "Runs entire clusters of the production server in one process, on simulated disks, networks and\n"
    "clocks. Injects faults, and checks what clients and nodes see. The seed determines everything:\n"
    "cluster, load, faults and timing. The same seed and build always give the same run, so every\n"
    "failure is reproducible.\n\n"
    "Exit codes: 0 clean; 1 a probe was not reached (--require-probes), or interrupted; 2 invalid\n"
    "arguments; 3 a check was violated; 4 a healed cluster was stuck; 5 the process crashed.\n";

static const char examples[] =
    "  ./dev sim                                      100 seeds on all cores\n"
    "  ./dev sim --seed=17 --trace | less             all that happens in one\n"
    "  ./dev sim --seeds=1000 --faults=crashes,disk   only these kinds; -NAME leaves one out\n"
    "  ./dev sim --nodes=3 --load=0 --faults=none --defaults --draw=wide --seconds=3600\n"
    "                                                   an idle cluster, for speed\n"
    "  ./dev sim --mutant=list                        the bugs that can be put in on purpose\n";

/* Appends the names of faults, in lines of at most 100 columns. */
static void append_names(struct buffer *out)
{
    enum { INDENT = 11, COLUMNS = 100 };
    buffer_append_string(out, "\nFaults, by group:\n");
    for (unsigned group = 0; group < SIM_FAULT_GROUP_COUNT; group++) {
        size_t column = INDENT;
        buffer_append_format(out, "  %-8s ", sim_fault_group_name((enum sim_fault_group)group));
        for (unsigned fault = 0; fault < SIM_FAULT_COUNT; fault++) {
            if (sim_fault_group((enum sim_fault)fault) != (enum sim_fault_group)group) continue;
            const char *name = sim_fault_name((enum sim_fault)fault);
            if (column + 1 + strlen(name) > COLUMNS) {
                buffer_append_format(out, "\n%*s", INDENT, "");
                column = INDENT;
            }
            buffer_append_byte(out, ' ');
            buffer_append_string(out, name);
            column += 1 + strlen(name);
        }
        buffer_append_byte(out, '\n');
    }
    if (!mutant_is_built()) {
        buffer_append_string(out, "\nThis binary has neither probes nor mutants: ./dev sim builds one that has.\n");
    }
}

/* Reads "drawn", or a number within the limits. */
static bool read_drawn(const char *name, const char *text, uint64_t low, uint64_t high, bool *drawn, uint64_t *out,
                       struct buffer *problems)
{
    char *end = NULL;
    *drawn = strcmp(text, "drawn") == 0;
    if (*drawn) return true;
    if (text[0] >= '0' && text[0] <= '9' && strlen(text) < 10) *out = strtoull(text, &end, 10);
    if (end != NULL && *end == '\0' && *out >= low && *out <= high) return true;
    buffer_append_format(problems, "--%s: is neither a number from %llu to %llu nor \"drawn\" (\"%s\")\n", name,
                         (unsigned long long)low, (unsigned long long)high, text);
    return false;
}

static const char *const witness_words[] = {
    [SIM_WITNESS_DRAWN] = "drawn", [SIM_WITNESS_YES] = "yes", [SIM_WITNESS_NO] = "no"};

bool sim_options_parse_witness(const char *text, enum sim_witness *out)
{
    for (size_t i = 0; i < ARRAY_COUNT(witness_words); i++) {
        if (strcmp(text, witness_words[i]) != 0) continue;
        *out = (enum sim_witness)i;
        return true;
    }
    return false;
}

static const char *const draw_words[] = {
    [SIM_DRAW_EITHER] = "either", [SIM_DRAW_NARROW] = "narrow", [SIM_DRAW_WIDE] = "wide"};

bool sim_options_parse_draw(const char *text, enum sim_draw *out)
{
    for (size_t i = 0; i < ARRAY_COUNT(draw_words); i++) {
        if (strcmp(text, draw_words[i]) != 0) continue;
        *out = (enum sim_draw)i;
        return true;
    }
    return false;
}

static void read_mutant(const char *name, struct sim_options *out, struct buffer *problems)
{
    if (!mutant_is_built()) {
        buffer_append_string(problems, "--mutant: this binary has none; ./dev sim builds one that has\n");
    } else if (strcmp(name, "list") == 0) {
        out->list_mutants = true;
    } else {
        out->mutant = mutant_find(name);
        if (out->mutant != MUTANT_NONE) return;
        buffer_append_format(problems, "--mutant: unknown mutant \"%s\"; --mutant=list lists them\n", name);
    }
}

static uint64_t read_seed(const char *text, struct buffer *problems)
{
    char *end = NULL;
    uint64_t seed = 0;
    if (text[0] >= '0' && text[0] <= '9' && strlen(text) < 20) seed = strtoull(text, &end, 10);
    if (end == NULL || *end != '\0')
        buffer_append_format(problems, "--seed: invalid number \"%s\"; expected digits only\n", text);
    return seed;
}

static uint64_t fresh_seed(void)
{
    uint32_t seed = 0;
    if (getrandom(&seed, sizeof seed, 0) != sizeof seed) seed = (uint32_t)getpid();
    /* Short enough to type, and far from the low seeds that run by default. */
    return 1000000 + (uint64_t)seed;
}

enum options_outcome sim_options_read(int argument_count, char **arguments, struct sim_options *out,
                                      struct buffer *problems, struct buffer *help)
{
    long cores = sysconf(_SC_NPROCESSORS_ONLN);
    uint64_t seconds = SECONDS_DEFAULT, seconds_mean = 0, number = 0;
    const char *seed = NULL, *draw = "either", *nodes = "drawn", *witness = "drawn", *load = "drawn", *mutant = NULL;
    bool once = false, twice = false, fresh = false, drawn;
    *out = (struct sim_options){
        .first = 1,
        .seeds = SEEDS_DEFAULT,
        .twice_every = TWICE_EVERY_DEFAULT,
        .trace_limit_bytes = TRACE_LIMIT_DEFAULT,
        .seed_timeout_s = SEED_TIMEOUT_DEFAULT_S,
        .faults_text = "all",
    };
    const struct option_row rows[] = {
        OPT_TEXT("seed", &seed, "N", "Run this seed only."),
        OPT_NUMBER("seeds", &out->seeds, "N", "Run N seeds.", .low = 1, .high = 100000000),
        OPT_NUMBER("first", &out->first, "N", "The first seed.", .high = UINT64_MAX / 2),
        OPT_SWITCH("fresh", &fresh, "Start at a random seed, which the report names."),
        OPT_TEXT("seed-file", &out->seed_file, "FILE", "Run the seeds listed there, each with its own settings."),
        OPT_NUMBER("seconds", &seconds, "N", "Maximum simulated seconds with load and faults.", .high = 100000000),
        OPT_NUMBER("seconds-mean", &seconds_mean, "N", "Draw the length of each run from its seed, with this mean.",
                   .low = 1, .high = 10000000),
        OPT_TEXT("draw", &draw, "WORD", "narrow: short runs with few kinds of faults; wide; either: 1 in 10 is wide."),
        OPT_TEXT("nodes", &nodes, "N", "Members of the cluster, 1 to 7; drawn: 1, 3 or 5."),
        OPT_TEXT("witness", &witness, "WORD", "Whether an initial member is a witness: yes, no, or drawn (1 in 3)."),
        OPT_TEXT("load", &load, "N", "Client operations per simulated second; drawn: 0 to 200."),
        OPT_NUMBER("writes", &out->run.writes_max, "N",
                   "End load and faults after N acknowledged writes. 0 means no limit."),
        OPT_TEXT("faults", &out->faults_text, "MIX", "Faults to inject: all, none, or names and groups from below."),
        OPT_SWITCH("defaults", &out->run.defaults,
                   "Use the default timeouts and limits of nodes, rather than drawn ones."),
        OPT_NUMBER("jobs", &out->jobs, "N", "Run N processes at a time. 0 means one per CPU.", .high = JOBS_MAX),
        OPT_SWITCH("twice", &twice, "Run each seed twice, and compare the trace hashes."),
        OPT_SWITCH("once", &once, "Run no seed twice. By default, every tenth seed runs twice."),
        OPT_SWITCH("keep-going", &out->keep_going, "Don't stop at the first seed that fails."),
        OPT_TEXT("mutant", &mutant, "NAME", "Plant a bug, to see which check finds it. \"list\" prints their names."),
        OPT_SWITCH("probes", &out->probes, "List the coverage probes, and how often each was reached."),
        OPT_SWITCH("require-probes", &out->require_probes, "Fail if no seed reached some coverage probe."),
        OPT_SWITCH("trace", &out->trace, "Print every event of one seed."),
        OPT_SIZE("trace-limit", &out->trace_limit_bytes, "BYTES", "Maximum size of a printed trace.", .low = 1),
        OPT_TEXT("state", &out->state_file, "FILE", "Save progress in FILE, and resume from it on the next run."),
        OPT_NUMBER("seed-timeout", &out->seed_timeout_s, "SECONDS", "Real time after which a seed counts as stuck.",
                   .low = 1, .high = 1000000),
        OPT_SWITCH("json", &out->json, "Print the report as JSON."),
        OPT_SWITCH("quiet", &out->quiet, "Print no progress, and report only failures."),
    };
    const struct option_table table = {
        .usage = "./dev sim [flags]",
        .description = description,
        .examples = examples,
        .rows = rows,
        .row_count = ARRAY_COUNT(rows),
    };
    size_t positional_count, problems_before = problems->size;
    uint64_t seeds_default = out->seeds, first_default = out->first;
    enum options_outcome outcome =
        options_parse(&table, argument_count, arguments, NULL, &positional_count, problems, help);
    if (outcome == OPTIONS_HELP) append_names(help);
    if (outcome == OPTIONS_HELP) return outcome;
    if (out->jobs == 0) out->jobs = cores > 0 && cores < (long)JOBS_MAX ? (uint64_t)cores : 1;

    out->one_seed = seed != NULL;
    bool many = out->seeds != seeds_default || out->first != first_default || fresh;
    if (out->one_seed && (many || out->seed_file != NULL)) {
        buffer_append_string(problems, "--seed: can't be used with --seeds, --first, --fresh or --seed-file\n");
    }
    if (out->seed_file != NULL && many) {
        buffer_append_string(problems, "--seed-file: can't be used with --seeds, --first or --fresh\n");
    }
    if (fresh) out->first = fresh_seed();
    if (out->one_seed) {
        out->first = read_seed(seed, problems);
        out->seeds = 1;
    }
    if (out->trace && (out->seeds != 1 || out->seed_file != NULL)) {
        buffer_append_string(problems, "--trace: needs a single seed; give --seed\n");
    }
    if (out->trace && out->json) buffer_append_string(problems, "--trace: can't be used with --json\n");
    if (once && twice) buffer_append_string(problems, "--once: can't be used with --twice\n");
    if (out->state_file != NULL && (out->seed_file != NULL || out->keep_going || fresh)) {
        buffer_append_string(problems, "--state: can't be used with --seed-file, --keep-going or --fresh\n");
    }
    if (once || out->trace) out->twice_every = 0;
    if (twice) out->twice_every = 1;
    if (!sim_options_parse_draw(draw, &out->run.draw)) {
        buffer_append_format(problems, "--draw: is neither narrow, wide nor either (\"%s\")\n", draw);
    }
    if (read_drawn("nodes", nodes, 1, VOTERS_MAX, &drawn, &number, problems)) {
        out->run.node_count = drawn ? 0 : (unsigned)number;
    }
    if (!sim_options_parse_witness(witness, &out->run.witness)) {
        buffer_append_format(problems, "--witness: is neither yes, no nor drawn (\"%s\")\n", witness);
    } else if (out->run.witness == SIM_WITNESS_YES && out->run.node_count == 1) {
        buffer_append_string(problems, "--witness: needs at least one data member; raise --nodes\n");
    }
    if (read_drawn("load", load, 0, 1000000, &drawn, &number, problems)) {
        out->run.load = drawn ? SIM_LOAD_DRAWN : (uint32_t)number;
    }
    char unknown[64];
    if (!sim_faults_parse(out->faults_text, &out->run.faults, unknown, sizeof unknown)) {
        buffer_append_format(problems, "--faults: \"%s\" is neither a fault nor a group of faults; --help lists them\n",
                             unknown);
    }
    if (mutant != NULL) read_mutant(mutant, out, problems);
    if ((out->probes || out->require_probes) && !probe_is_built()) {
        buffer_append_format(problems, "--%s: this binary has no probes; ./dev sim builds one that has\n",
                             out->probes ? "probes" : "require-probes");
    }
    out->run.duration = (time_ns)seconds * TIME_NS_PER_S;
    if (seconds_mean != 0) {
        out->run.duration = (time_ns)seconds_mean * TIME_NS_PER_S;
        out->run.duration_is_mean = true;
    }
    return problems->size == problems_before ? OPTIONS_OK : OPTIONS_BAD;
}

/* Appends the shortest list that gives the set: whole groups, and single faults of the other groups. */
static void append_faults(sim_fault_set set, struct buffer *out)
{
    if (set == SIM_FAULTS_ALL) return;
    buffer_append_string(out, " --faults=");
    if (set == 0) buffer_append_string(out, "none");
    const char *comma = "";
    for (unsigned group = 0; group < SIM_FAULT_GROUP_COUNT; group++) {
        sim_fault_set whole = sim_fault_group_set((enum sim_fault_group)group);
        bool all = (set & whole) == whole && whole != 0;
        if (all) {
            buffer_append_format(out, "%s%s", comma, sim_fault_group_name((enum sim_fault_group)group));
            comma = ",";
        }
        for (unsigned fault = 0; fault < SIM_FAULT_COUNT && !all; fault++) {
            if (!((set & whole) >> fault & 1)) continue;
            buffer_append_format(out, "%s%s", comma, sim_fault_name((enum sim_fault)fault));
            comma = ",";
        }
    }
}

void sim_options_replay(const struct sim_run_options *run, enum mutant mutant, struct buffer *out)
{
    buffer_append_format(out, "--seed=%llu", (unsigned long long)run->seed);
    if (run->draw != SIM_DRAW_EITHER) buffer_append_format(out, " --draw=%s", draw_words[run->draw]);
    unsigned long long seconds = (unsigned long long)(run->duration / TIME_NS_PER_S);
    if (run->duration_is_mean) {
        buffer_append_format(out, " --seconds-mean=%llu", seconds);
    } else if (seconds != SECONDS_DEFAULT) {
        buffer_append_format(out, " --seconds=%llu", seconds);
    }
    if (run->node_count != 0) buffer_append_format(out, " --nodes=%u", run->node_count);
    if (run->witness != SIM_WITNESS_DRAWN) buffer_append_format(out, " --witness=%s", witness_words[run->witness]);
    if (run->load != SIM_LOAD_DRAWN) buffer_append_format(out, " --load=%u", run->load);
    if (run->writes_max != 0) buffer_append_format(out, " --writes=%llu", (unsigned long long)run->writes_max);
    append_faults(run->faults, out);
    if (run->defaults) buffer_append_string(out, " --defaults");
    if (mutant != MUTANT_NONE) buffer_append_format(out, " --mutant=%s", mutant_name(mutant));
}
