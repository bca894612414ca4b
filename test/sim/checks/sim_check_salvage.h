/*
 * sim_check_salvage.h - salvages the files of a stopped member (backup/salvage/salvage.h), and compares the result with what
 * the checker has seen.
 *
 * - The salvage changes no file, and its result is a snapshot that a member can load.
 * - A result without a reported loss has every committed entry that the member had acknowledged. If it comes from a
 *   snapshot, and its last entry is committed, it has the apply hash that the members had there.
 * - The same goes for the end of the log that `coracle debug log` prints.
 * - Crashes alone never make either of them report a loss. But a witness that has dropped entries may not have the data.
 *
 * The run isn't disturbed: the salvage meets no injected error, and its reads aren't counted.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_CHECK_SALVAGE_H
#define CORACLE_SIM_CHECKS_SIM_CHECK_SALVAGE_H

#include "replog/configuration/member_config.h"
#include "test/sim/checks/sim_checker.h"

struct sim_stopped_node {
    struct sim_checker *checker;
    unsigned number;
    struct sim_disk *disk;
    const struct member_config *config; /* for the paths */
    bool is_left_behind;                /* its files are from before the fork that the checker follows */
};

void sim_check_salvage(const struct sim_stopped_node *node);

#endif
