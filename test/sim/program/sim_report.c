#include "test/sim/program/sim_report.h"

#include <inttypes.h>
#include <stdlib.h>

#include "cli/cli.h"
#include "codec/json.h"
#include "test/sim/program/commit.h"
#include "test/sim/program/sim_options.h"

const char *sim_report_commit(void)
{
    return CORACLE_COMMIT;
}

const char *sim_outcome_word(enum sim_run_outcome outcome)
{
    static const char *const words[] = {"clean", "violated", "stuck", "crashed"};
    return words[outcome];
}

/* ---- stats ---- */

static void add_counters(struct sim_run_report *sum, const struct sim_run_report *one)
{
    sum->events += one->events;
    sum->simulated += one->simulated;
    sum->writes += one->writes;
    sum->reads += one->reads;
    sum->unknown += one->unknown;
    sum->rejected += one->rejected;
    sum->keys += one->keys;
    sum->keys_undecided += one->keys_undecided;
    sum->contents_compared += one->contents_compared;
    sum->elections += one->elections;
    sum->checks += one->checks;
    sum->crashes += one->crashes;
    sum->power_losses += one->power_losses;
    sum->stops += one->stops;
    sum->failed_starts += one->failed_starts;
    for (unsigned i = 0; i < SIM_FAULT_COUNT; i++) sum->faults[i] += one->faults[i];
    for (unsigned i = 0; i < SIM_EXEMPTION_COUNT; i++) sum->exemptions[i] += one->exemptions[i];
    sum->seeds_without_exemption += one->seeds_without_exemption;
    sum->recoveries += one->recoveries;
    sum->majorities_served += one->majorities_served;
    sim_disk_counters_add(&sum->disks, &one->disks);
}

void sim_totals_add(struct sim_totals *totals, const struct sim_result *result)
{
    totals->seeds++;
    add_counters(&totals->sum, &result->report);
    for (unsigned i = 0; i < result->logged.count; i++) {
        sim_log_counts_add(&totals->logged, result->logged.entries[i].event, result->logged.entries[i].count);
    }
    for (unsigned i = 0; i < PROBE_COUNT; i++) {
        totals->probes[i] += result->probes[i];
        totals->probe_seeds[i] += result->probes[i] > 0;
    }
    totals->hash += result->report.trace_hash;
}

unsigned sim_totals_probes_missed(const struct sim_totals *totals)
{
    unsigned missed = 0;
    for (unsigned i = 0; probe_is_built() && i < PROBE_COUNT; i++) missed += totals->probes[i] == 0;
    return missed;
}

void sim_totals_missed(const struct sim_totals *totals, unsigned limit, struct buffer *out)
{
    unsigned missed = sim_totals_probes_missed(totals), named = 0;
    for (unsigned i = 0; i < PROBE_COUNT && named < missed && named < limit; i++) {
        if (totals->probes[i] != 0) continue;
        buffer_append_format(out, "%s%s", named > 0 ? ", " : "", probe_name((enum probe)i));
        named++;
    }
    if (named < missed) buffer_append_format(out, " and %u more", missed - named);
}

static double simulated_s(const struct sim_totals *totals)
{
    return (double)totals->sum.simulated / 1e9;
}

static double speed(const struct sim_totals *totals)
{
    return totals->seconds > 0 ? simulated_s(totals) / totals->seconds : 0;
}

static double core_speed(const struct sim_totals *totals)
{
    return totals->cpu_seconds > 0 ? simulated_s(totals) / totals->cpu_seconds : 0;
}

static uint64_t fault_count(const struct sim_totals *totals)
{
    uint64_t count = 0;
    for (unsigned i = 0; i < SIM_FAULT_COUNT; i++) count += totals->sum.faults[i];
    return count;
}

/* ---- progress ---- */

unsigned sim_report_progress(const struct sim_totals *totals, uint64_t seeds_of, unsigned jobs, uint64_t failures,
                             struct buffer *out)
{
    unsigned lines = 2;
    buffer_append_format(out,
                         "%" PRIu64 " of %" PRIu64
                         " seed%s, %.0f simulated s in %.0f s (%.0f times as fast, %u job%s), %" PRIu64 " failed\n",
                         totals->seeds, seeds_of, cli_plural(seeds_of), simulated_s(totals), totals->seconds,
                         speed(totals), jobs, cli_plural(jobs), failures);
    buffer_append_format(out, "  %" PRIu64 " faults:", fault_count(totals));
    for (unsigned i = 0; i < SIM_FAULT_COUNT; i++) {
        if (totals->sum.faults[i] == 0) continue;
        buffer_append_format(out, " %s %" PRIu64, sim_fault_name((enum sim_fault)i), totals->sum.faults[i]);
    }
    buffer_append_byte(out, '\n');
    if (!probe_is_built()) return lines;
    unsigned missed = sim_totals_probes_missed(totals);
    buffer_append_format(out, "  %u of %u probes reached", PROBE_COUNT - missed, PROBE_COUNT);
    if (missed > 0) buffer_append_string(out, "; not yet: ");
    sim_totals_missed(totals, 4, out);
    buffer_append_byte(out, '\n');
    return lines + 1;
}

/* ---- the report ---- */

static int compare_logged(const void *a, const void *b)
{
    return strcmp(((const struct sim_log_count *)a)->event, ((const struct sim_log_count *)b)->event);
}

static void append_probes(const struct sim_totals *totals, struct buffer *out)
{
    buffer_append_string(out, "\ncoverage probes: hits, seeds, name, description\n");
    for (unsigned i = 0; probe_is_built() && i < PROBE_COUNT; i++) {
        buffer_append_format(out, "  %10" PRIu64 " %7" PRIu64 "  %-32s %s\n", totals->probes[i], totals->probe_seeds[i],
                             probe_name((enum probe)i), probe_text((enum probe)i));
    }
    struct sim_log_counts logged = totals->logged;
    qsort(logged.entries, logged.count, sizeof *logged.entries, compare_logged);
    buffer_append_string(out, "\nlog events: count, event\n");
    for (unsigned i = 0; i < logged.count; i++) {
        buffer_append_format(out, "  %10" PRIu64 "  %s\n", logged.entries[i].count, logged.entries[i].event);
    }
}

void sim_report_text(const struct sim_totals *totals, bool with_probes, struct buffer *out)
{
    const struct sim_run_report *sum = &totals->sum;
    const struct sim_disk_counters *disks = &sum->disks;
    buffer_append_format(out,
                         "%" PRIu64
                         " seed%s, %.0f simulated s in %.1f s (%.0f times as fast, %.0f for each core), %" PRIu64
                         " events, %" PRIu64 " checks; hash %016" PRIx64 ", commit %s\n",
                         totals->seeds, cli_plural(totals->seeds), simulated_s(totals), totals->seconds, speed(totals),
                         core_speed(totals), sum->events, sum->checks, totals->hash, sim_report_commit());
    buffer_append_format(out,
                         "  clients: %" PRIu64 " acknowledged writes of %" PRIu64 " keys, %" PRIu64 " reads, %" PRIu64
                         " outcomes unknown, %" PRIu64 " rejected; %" PRIu64 " keys undecided\n",
                         sum->writes, sum->keys, sum->reads, sum->unknown, sum->rejected, sum->keys_undecided);
    buffer_append_format(out,
                         "  nodes: %" PRIu64 " leaders elected, %" PRIu64 " kills, %" PRIu64 " power losses, %" PRIu64
                         " stops, %" PRIu64 " starts that failed\n",
                         sum->elections, sum->crashes, sum->power_losses, sum->stops, sum->failed_starts);
    buffer_append_format(out,
                         "  disks: %" PRIu64 " operations, %" PRIu64 " syncs, %" PRIu64
                         " failures; unsynced sectors: %" PRIu64 " kept, %" PRIu64 " lost, %" PRIu64 " older, %" PRIu64
                         " torn; %" PRIu64 " directory changes and %" PRIu64 " sizes lost\n",
                         disks->operations, disks->syncs, disks->failures, disks->sectors_kept, disks->sectors_lost,
                         disks->sectors_older, disks->sectors_cut, disks->directory_changes_lost, disks->sizes_lost);
    buffer_append_format(out, "  faults: %" PRIu64 "\n", fault_count(totals));
    for (unsigned i = 0; i < SIM_FAULT_COUNT; i++) {
        if (sum->faults[i] == 0) continue;
        buffer_append_format(out, "  %10" PRIu64 "  %-16s %s\n", sum->faults[i], sim_fault_name((enum sim_fault)i),
                             sim_fault_text((enum sim_fault)i));
    }
    buffer_append_format(out, "  liveness: %" PRIu64 " intact majorities served, %" PRIu64 " lost quorums recovered\n",
                         sum->majorities_served, sum->recoveries);
    buffer_append_format(out, "  seeds without any exemption: %" PRIu64 "\n", sum->seeds_without_exemption);
    buffer_append_string(out, "  exemptions from checks:\n");
    for (enum sim_exemption i = 0; i < SIM_EXEMPTION_COUNT; i++) {
        buffer_append_format(out, "  %10" PRIu64 "  %-19s %s\n", sum->exemptions[i], sim_exemption_name(i),
                             sim_exemption_text(i));
    }
    if (probe_is_built()) {
        unsigned missed = sim_totals_probes_missed(totals);
        buffer_append_format(out, "  probes: %u of %u reached", PROBE_COUNT - missed, PROBE_COUNT);
        if (missed > 0) buffer_append_string(out, "; not ");
        sim_totals_missed(totals, 8, out);
        buffer_append_byte(out, '\n');
    } else {
        buffer_append_string(out, "  this binary has neither probes nor mutants; ./dev sim builds one that has\n");
    }
    if (with_probes) append_probes(totals, out);
}

static void append_replay(const struct sim_failure *failure, enum mutant mutant, struct buffer *out)
{
    buffer_append_string(out, "./dev sim ");
    sim_options_replay(&failure->job.run, mutant, out);
    /* Only if the second run is the one that failed. */
    if (strncmp(failure->report.text, SIM_RUNS_DIFFER, strlen(SIM_RUNS_DIFFER)) == 0)
        buffer_append_string(out, " --twice");
}

void sim_report_failure(const struct sim_failure *failure, enum mutant mutant, struct buffer *out)
{
    const struct sim_run_report *report = &failure->report;
    if (failure->trace.size > 0) {
        buffer_append_string(
            out,
            "\nEvents before the failure: time, node, event (one column for each node; --trace prints all events)\n\n");
        buffer_append(out, failure->trace.data, failure->trace.size);
    }
    buffer_append_format(out, "\nseed %" PRIu64 " %s: %s\n", failure->job.run.seed, sim_outcome_word(report->outcome),
                         report->text);
    buffer_append_format(out, "class: %s\n", sim_failure_class_name(report->failure_class));
    buffer_append_format(out, "commit: %s\n", sim_report_commit());
    if (report->drawn[0] != '\0') buffer_append_format(out, "configuration: %s\n", report->drawn);
    buffer_append_string(out, "replay: ");
    append_replay(failure, mutant, out);
    buffer_append_byte(out, '\n');
}

void sim_report_classes(const struct sim_failure *failures, size_t failure_count, struct buffer *out)
{
    size_t counts[SIM_FAILURE_CLASS_COUNT] = {0};
    for (size_t i = 0; i < failure_count; i++) counts[failures[i].report.failure_class]++;

    buffer_append_string(out, "\nfailures by class:");
    for (enum sim_failure_class i = 0; i < SIM_FAILURE_CLASS_COUNT; i++)
        buffer_append_format(out, "%s %zu %s", i > 0 ? "," : "", counts[i], sim_failure_class_name(i));
    buffer_append_byte(out, '\n');
}

/* ---- JSON ---- */

static void append_failure(const struct sim_failure *failure, enum mutant mutant, struct buffer *out)
{
    struct buffer replay = {0};
    append_replay(failure, mutant, &replay);
    json_append_format(out, "{'seed': %" PRIu64 ", 'outcome': %s, 'class': %s, 'text': %s, 'drew': %s, 'replay': ",
                       failure->job.run.seed, sim_outcome_word(failure->report.outcome),
                       sim_failure_class_name(failure->report.failure_class), failure->report.text,
                       failure->report.drawn);
    json_append_format(out, "%.*s", JSON_BYTES(buffer_bytes(&replay)));
    buffer_append_string(out, ", \"trace\": ");
    json_append_lines(out, buffer_bytes(&failure->trace));
    buffer_append_byte(out, '}');
    buffer_free(&replay);
}

void sim_report_json(const struct sim_totals *totals, const struct sim_failure *failures, size_t failure_count,
                     enum mutant mutant, struct buffer *out)
{
    const struct sim_run_report *sum = &totals->sum;
    char hash[24];
    snprintf(hash, sizeof hash, "%016" PRIx64, totals->hash);
    json_append_format(out,
                       "{\n  'commit': %s,\n  'mutant': %s,\n  'seeds': %" PRIu64 ",\n  'hash': %s,\n"
                       "  'simulated_seconds': %.9g,\n  'seconds': %.9g,\n  'cpu_seconds': %.9g,\n"
                       "  'speed': %.9g,\n  'core_speed': %.9g",
                       sim_report_commit(), mutant == MUTANT_NONE ? NULL : mutant_name(mutant), totals->seeds, hash,
                       simulated_s(totals), totals->seconds, totals->cpu_seconds, speed(totals), core_speed(totals));
    const struct {
        const char *name;
        uint64_t value;
    } stats[] = {
        {"events", sum->events},
        {"checks", sum->checks},
        {"writes", sum->writes},
        {"reads", sum->reads},
        {"unknown", sum->unknown},
        {"rejected", sum->rejected},
        {"keys", sum->keys},
        {"keys_undecided", sum->keys_undecided},
        {"contents_compared", sum->contents_compared},
        {"elections", sum->elections},
        {"majorities_served", sum->majorities_served},
        {"recoveries", sum->recoveries},
        {"seeds_without_exemption", sum->seeds_without_exemption},
        {"kills", sum->crashes},
        {"power_losses", sum->power_losses},
        {"stops", sum->stops},
        {"failed_starts", sum->failed_starts},
        {"disk_operations", sum->disks.operations},
        {"syncs", sum->disks.syncs},
    };
    for (size_t i = 0; i < ARRAY_COUNT(stats); i++) {
        json_append_format(out, ",\n  %s: %" PRIu64, stats[i].name, stats[i].value);
    }
    buffer_append_string(out, ",\n  \"faults\": {");
    for (unsigned i = 0; i < SIM_FAULT_COUNT; i++) {
        json_append_format(out, ",\n    %s: %" PRIu64, sim_fault_name((enum sim_fault)i), sum->faults[i]);
    }
    buffer_append_string(out, "\n  },\n  \"exemptions\": {");
    for (enum sim_exemption i = 0; i < SIM_EXEMPTION_COUNT; i++) {
        json_append_format(out, ",\n    %s: %" PRIu64, sim_exemption_name(i), sum->exemptions[i]);
    }
    buffer_append_string(out, "\n  },\n  \"probes\": {");
    for (unsigned i = 0; probe_is_built() && i < PROBE_COUNT; i++) {
        json_append_format(out, ",\n    %s: %" PRIu64, probe_name((enum probe)i), totals->probes[i]);
    }
    buffer_append_string(out, "\n  },\n  \"failures\": [");
    for (size_t i = 0; i < failure_count; i++) {
        json_append_format(out, ",\n    ");
        append_failure(&failures[i], mutant, out);
    }
    buffer_append_string(out, "]\n}\n");
}
