/*
 * A restore drill starts only if the host has enough memory and disk space for it and a node, and stops if either runs
 * low.
 */
#include <string.h>

#include "../unit.h"
#include "backup/restore/drill_budget.h"
#include "os/limits.h"

#define MB 1000000ull

static const struct drill_resources roomy = {
    .machine = {16000 * MB, 12000 * MB},
    .cgroup = {OS_NO_LIMIT, OS_NO_LIMIT},
    .process_free_bytes = OS_NO_LIMIT,
    .directory = "/var/tmp",
    .disk = {100000 * MB, 50000 * MB},
};

static struct drill_budget accepted(struct drill_resources resources, uint64_t input_bytes)
{
    struct drill_budget budget;
    char text[ERROR_TEXT_BYTES];
    assert_true(drill_budget_plan(&resources, input_bytes, &budget, text));
    return budget;
}

static void assert_rejected(struct drill_resources resources, uint64_t input_bytes, const char *reason)
{
    struct drill_budget budget;
    char text[ERROR_TEXT_BYTES];
    assert_false(drill_budget_plan(&resources, input_bytes, &budget, text));
    if (strstr(text, reason) == NULL) fail_msg("%s", text);
}

TEST(the_limits_leave_a_reserve_that_grows_with_the_data)
{
    assert_int_equal(accepted(roomy, 100 * MB).heap_max_bytes, 11000 * MB);
    assert_int_equal(accepted(roomy, 100 * MB).file_max_bytes, 49000 * MB);
    assert_int_equal(accepted(roomy, 1500 * MB).heap_max_bytes, 10500 * MB);
    assert_int_equal(accepted(roomy, 1500 * MB).file_max_bytes, 48500 * MB);
    assert_rejected(roomy, UINT64_MAX, "not enough memory");
}

TEST(each_limit_of_memory_counts)
{
    uint64_t needed = accepted(roomy, 100 * MB).memory_needed_bytes;
    struct drill_resources resources = roomy;
    resources.machine.free_bytes = needed + 1000 * MB;
    assert_int_equal(accepted(resources, 100 * MB).heap_max_bytes, needed);
    resources.machine.free_bytes--;
    assert_rejected(resources, 100 * MB, "but the host has");

    resources = roomy;
    resources.cgroup = (struct drill_pool){1600 * MB, needed + 200 * MB};
    assert_int_equal(accepted(resources, 100 * MB).heap_max_bytes, needed);
    resources.cgroup.free_bytes--;
    assert_rejected(resources, 100 * MB, "but its cgroup has");

    resources = roomy;
    resources.process_free_bytes = needed - 1;
    assert_rejected(resources, 100 * MB, "ulimit");
}

TEST(files_in_a_tmpfs_are_memory)
{
    struct drill_resources resources = roomy;
    resources.is_disk_in_memory = true;
    assert_int_equal(accepted(resources, 100 * MB).heap_max_bytes, 10800 * MB);
    resources.machine.free_bytes = accepted(roomy, 100 * MB).memory_needed_bytes + 1000 * MB;
    assert_rejected(resources, 100 * MB, "tmpfs");
}

TEST(a_node_keeps_its_share_of_the_disk)
{
    struct drill_resources resources = roomy;
    resources.disk.free_bytes = 1200 * MB;
    accepted(resources, 100 * MB);
    resources.disk.free_bytes--;
    assert_rejected(resources, 100 * MB, "not enough disk space");
}

TEST(a_running_drill_stops_when_half_of_a_reserve_is_gone)
{
    struct drill_resources resources = roomy;
    resources.machine.free_bytes = resources.disk.free_bytes = 500 * MB;
    assert_null(drill_resources_shortage(&resources));
    resources.disk.free_bytes--;
    assert_string_equal(drill_resources_shortage(&resources), "temporary disk space");
    resources.machine.free_bytes--;
    assert_string_equal(drill_resources_shortage(&resources), "memory");

    resources = roomy;
    resources.cgroup = (struct drill_pool){800 * MB, 49 * MB};
    assert_string_equal(drill_resources_shortage(&resources), "memory");
}
