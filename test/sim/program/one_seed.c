/*
 * one_seed - runs one seed of the simulator.
 *
 * This is the smallest binary that contains the entire simulator and no real port. Use it with a debugger.
 * test/unit/layers/test_link_maps.py also compares its objects with the server's. For everything else, use `./dev sim`.
 *
 * Exit codes: 0 clean, 2 usage, 3 a check was violated, 4 stuck.
 */
#include <stdio.h>
#include <stdlib.h>

#include "test/sim/sim_run.h"

int main(int count, char **arguments)
{
    static struct sim_run_report report;
    struct sim_trace trace = {.out = stdout, .limit_bytes = UINT64_MAX};
    if (count < 2 || count > 3 || arguments[1][0] < '0' || arguments[1][0] > '9') {
        fputs("usage: one_seed SEED [SECONDS], with a trace on stdout\n", stderr);
        return 2;
    }
    struct sim_run_options options = {
        .seed = strtoull(arguments[1], NULL, 10),
        .duration = (count > 2 ? strtoll(arguments[2], NULL, 10) : 60) * TIME_NS_PER_S,
        .load = SIM_LOAD_DRAWN,
        .faults = SIM_FAULTS_ALL,
        .trace = &trace,
    };
    sim_run(&options, NULL, &report);
    printf("%s\n", report.outcome == SIM_RUN_CLEAN ? "clean" : report.text);
    return report.outcome == SIM_RUN_CLEAN ? 0 : report.outcome == SIM_RUN_VIOLATED ? 3 : 4;
}
