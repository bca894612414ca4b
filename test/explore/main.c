/* coracle-explore, which `./dev explore` runs: flags, the predefined bounds, and the report. */
#include <inttypes.h>
#include <unistd.h>

#include "base/options.h"
#include "counterexample.h"
#include "search.h"
#include "test/sim/mutant.h"

enum { EXIT_CLEAN, EXIT_GAVE_UP, EXIT_USAGE, EXIT_BROKEN };

/* test/explore/README.md gives the purpose of each set of bounds. Each list ends with a zeroed element. */
static const struct bounds usual[] = {
    {3, .terms = 4, .messages = 1, .single_entries = true},
    {3, .terms = 3, .proposals = 1, .messages = 1},
    {3, .terms = 2, .messages = 2},
    {3, .terms = 2, .messages = 3, .prompt = true},
    {3, .terms = 1, .proposals = 1, .messages = 4, .repeats = true, .prompt = true},
    {3, .terms = 2, .proposals = 1, .reads = 1, .transfers = true, .messages = 1, .repeats = true},
    {3, .terms = 2, .crashes = 1, .slow_disks = 3, .messages = 1},
    {3, .terms = 2, .crashes = 1, .corruptions = 1, .messages = 1},
    {3, .terms = 1, .proposals = 1, .crashes = 1, .corruptions = 1, .messages = 1, .single_entries = true},
    {3, .witness = true, .terms = 3, .messages = 1},
    {3, .witness = true, .terms = 2, .crashes = 1, .corruptions = 1, .messages = 1},
    {3, .terms = 2, .changes = 2, .messages = 1},
    {3, .learners = 1, .terms = 2, .changes = 2, .messages = 1},
    {4, .spare = 1, .terms = 1, .changes = 2, .messages = 1},
    {0},
};
static const struct bounds larger[] = {
    {3, .terms = 4, .proposals = 1, .messages = 1},
    {3, .terms = 3, .messages = 2, .prompt = true},
    {3, .terms = 1, .proposals = 1, .messages = 12, .repeats = true, .prompt = true},
    {3, .terms = 3, .crashes = 1, .corruptions = 1, .messages = 1},
    {0},
};

#define RULE_ROW(name, flag, text) {flag, text},
static const struct {
    const char *name, *text;
} rules[] = {RULES(RULE_ROW)};

static struct bounds bounds = {.nodes = 3, .messages = 1};
static struct search_options options = {.frontier_bytes = 2ull << 30};
static uint64_t threads;
static bool is_long, no_symmetry;
static const char *rule_name, *mutant;

#define BOUND_ROWS 16u
static const struct option_row rows[] = {
    OPT_NUMBER("nodes", &bounds.nodes, "N", "Nodes, including the spare ones.", .low = 2, .high = EXPLORE_NODES_MAX),
    OPT_NUMBER("spare", &bounds.spare, "N", "Nodes that aren't members at first.", .high = 2),
    OPT_NUMBER("learners", &bounds.learners, "N", "Members that don't vote at first.", .high = 2),
    OPT_SWITCH("witness", &bounds.witness, "One voter is a witness."),
    OPT_NUMBER("terms", &bounds.terms, "N", "The highest term. Required for custom bounds.", .high = EXPLORE_TERMS_MAX),
    OPT_NUMBER("proposals", &bounds.proposals, "N", "Commands in a log. Each leader may propose until its log has N.",
               .high = EXPLORE_PROPOSALS_MAX),
    OPT_NUMBER("changes", &bounds.changes, "N", "Changes of members in a log: a voter is added, promoted or removed.",
               .high = EXPLORE_CHANGES_MAX),
    OPT_NUMBER("reads", &bounds.reads, "N", "Linearizable reads, at any member.", .high = EXPLORE_READS_MAX),
    OPT_SWITCH("transfers", &bounds.transfers, "Leaders may be requested to transfer leadership."),
    OPT_NUMBER("crashes", &bounds.crashes, "N", "Restarts of a member, or of a connection.", .high = 9),
    OPT_NUMBER("corruptions", &bounds.corruptions, "N",
               "Crashes after which the disk lacks its last entry, or is wiped.", .high = 3),
    OPT_NUMBER("slow-disks", &bounds.slow_disks, "N",
               "Disks that may have I/O in flight during other events. A crash loses that I/O.",
               .high = EXPLORE_NODES_MAX),
    OPT_NUMBER("messages", &bounds.messages, "N",
               "Messages in flight at once. If there are more, any of them may be lost.", .low = 1,
               .high = EXPLORE_MESSAGES_MAX),
    OPT_SWITCH("repeats", &bounds.repeats, "A message may arrive any number of times."),
    OPT_SWITCH(
        "prompt", &bounds.prompt,
        "PreVotes get a response at once or never, and a message is lost as soon as its receiver would ignore it."),
    OPT_SWITCH("single-entries", &bounds.single_entries, "An append has one entry at most, as with large values."),

    OPT_SWITCH("long", &is_long, "Run the larger predefined bounds instead."),
    OPT_TEXT("rule", &rule_name, "NAME", "Check only this rule. `list` names them."),
    OPT_TEXT("mutant", &mutant, "NAME", "Switch on a planted bug of test/sim/mutant.h."),
    OPT_NUMBER("states", &options.states_max, "N", "Abort after N states. Each takes about 25 bytes of memory."),
    OPT_SIZE("frontier-memory", &options.frontier_bytes, "SIZE", "The rest of the frontier goes to a file in TMPDIR."),
    OPT_NUMBER("threads", &threads, "N", "By default one for each core.", .high = 64),
    OPT_SWITCH("no-symmetry", &no_symmetry, "Also visit states that differ only by the names of members."),
};

static const struct option_table table = {
    .usage = "./dev explore [flags]",
    .description =
        "Tries all orders of events in a small cluster, with the production Raft code, and checks each state.\n"
        "Without --terms it runs the predefined bounds, which take about five minutes on two cores.\n"
        "If a rule is broken, it prints a shortest counterexample as a script for test/unit/replog/scripts.\n"
        "Exit codes: 0 no rule is broken, 1 incomplete, 2 usage, 3 a rule is broken. See docs/contributing/tests.md.\n",
    .examples = "./dev explore --terms=2 --proposals=1 --crashes=1\n"
                "./dev explore --terms=1 --mutant=VOTES_TWICE\n",
    .rows = rows,
    .row_count = sizeof rows / sizeof rows[0],
};

static void print_bounds(void)
{
    printf("# ./dev explore");
    for (const struct option_row *row = rows; row < rows + BOUND_ROWS; row++) {
        if (row->kind == OPTION_SWITCH) {
            if (*(bool *)row->value) printf(" --%s", row->name);
        } else if (*(uint64_t *)row->value != (row->value == &bounds.nodes ? 3 : 0)) {
            printf(" --%s=%" PRIu64, row->name, *(uint64_t *)row->value);
        }
    }
    if (mutant != NULL) printf(" --mutant=%s", mutant);
    if (rule_name != NULL) printf(" --rule=%s", rule_name);
    printf("\n");
    fflush(stdout);
}

/* Explores within `bounds`, and adds to *states. All lines except the script's are comments, so that the output is a
   script, too. */
static int explore(uint64_t *states)
{
    print_bounds();
    bounds.skips_invariants = !(options.rules & RULE(NO_ERROR));
    options.symmetric = !no_symmetry && world_is_symmetric(&bounds);
    struct catalog *catalog = catalog_new(&bounds);
    struct search_report report;
    search(&bounds, catalog, &options, &report);
    *states += report.states;
    const char *verdict = report.broken != 0 ? "A rule is broken" : report.is_complete ? "Complete" : "Given up";
    printf("# %s: %" PRIu64 " states, %u steps deep, %" PRIu64 " steps tried, %u states of single members, %.1f s",
           verdict, report.states, report.depth + (report.broken != 0), report.steps, catalog_member_count(catalog),
           report.seconds);
    if (report.spilled_bytes > 0) printf(", %" PRIu64 " KiB of frontier on disk", report.spilled_bytes / 1024);
    printf("\n");
    for (enum rule rule = 0; rule < RULE_COUNT; rule++) {
        if ((report.broken >> rule & 1) != 0) printf("# %s: %s\n", rules[rule].name, rules[rule].text);
    }
    if (report.broken != 0) {
        struct buffer script = {0};
        counterexample_write_script(&bounds, catalog, report.path, report.depth + 1, &script);
        fwrite(script.data, 1, script.size, stdout);
        buffer_free(&script);
    }
    catalog_free(catalog);
    return report.broken != 0 ? EXIT_BROKEN : report.is_complete ? EXIT_CLEAN : EXIT_GAVE_UP;
}

static int explore_prepared(void)
{
    uint64_t states = 0;
    for (const struct bounds *next = is_long ? larger : usual; next->terms != 0; next++) {
        bounds = *next;
        int code = explore(&states);
        if (code != EXIT_CLEAN) return code;
    }
    printf("# No rule is broken in any of %" PRIu64 " states\n", states);
    return EXIT_CLEAN;
}

/* Returns an error message if the flags are invalid, or NULL. */
static const char *validate_flags(void)
{
    for (enum rule rule = 0; rule < RULE_COUNT; rule++) {
        if (rule_name == NULL || strcmp(rule_name, rules[rule].name) == 0) options.rules |= (rule_set)(1u << rule);
    }
    if (options.rules == 0) return "unknown rule; --rule=list names them";
    if (mutant != NULL && !mutant_is_built()) return "this build has no planted bugs; use ./dev explore --mutant=NAME";
    if (mutant != NULL && mutant_find(mutant) == MUTANT_NONE)
        return "unknown planted bug; ./dev sim --mutant=list names them";
    if (mutant != NULL) mutant_switch_on(mutant_find(mutant));
    /* A build with planted bugs also counts coverage probes, in globals that aren't thread-safe. */
    options.threads =
        mutant_is_built() ? 1 : (uint32_t)(threads != 0 ? threads : (uint64_t)sysconf(_SC_NPROCESSORS_ONLN));
    options.progress = stderr;
    if (bounds.terms == 0) {
        struct bounds unchanged = {.nodes = 3, .messages = 1};
        return memcmp(&bounds, &unchanged, offsetof(struct bounds, single_entries) + 1) == 0
                   ? NULL
                   : "custom bounds need --terms";
    }
    if (is_long) return "--long runs predefined bounds, and can't be combined with --terms";
    if (bounds.corruptions > bounds.crashes) return "each disk corruption needs a crash; raise --crashes";
    if (bounds.spare + bounds.learners + bounds.witness >= bounds.nodes)
        return "no voter with data is left; raise --nodes";
    return NULL;
}

int main(int count, char **arguments)
{
    struct buffer problems = {0}, help = {0};
    enum options_outcome outcome = options_parse(&table, count - 1, arguments + 1, NULL, NULL, &problems, &help);
    if (outcome != OPTIONS_OK) {
        struct buffer *text = outcome == OPTIONS_HELP ? &help : &problems;
        fwrite(text->data, 1, text->size, outcome == OPTIONS_HELP ? stdout : stderr);
        buffer_free(&problems);
        buffer_free(&help);
        return outcome == OPTIONS_HELP ? EXIT_CLEAN : EXIT_USAGE;
    }
    if (rule_name != NULL && strcmp(rule_name, "list") == 0) {
        for (enum rule rule = 0; rule < RULE_COUNT; rule++) printf("%-21s %s\n", rules[rule].name, rules[rule].text);
        return EXIT_CLEAN;
    }
    const char *problem = validate_flags();
    if (problem != NULL) {
        fprintf(stderr, "coracle-explore: %s\n", problem);
        return EXIT_USAGE;
    }
    uint64_t states = 0;
    return bounds.terms == 0 ? explore_prepared() : explore(&states);
}
