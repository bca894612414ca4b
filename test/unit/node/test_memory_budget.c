/* The share of the available memory that a node uses, by default and with explicit settings. */
#include "node/config.h"

#include "../unit.h"
#include "node/context.h"
#include "node/memory_budget.h"
#include "own_directory.h"

#define MIB ((uint64_t)1 << 20)
#define GIB ((uint64_t)1 << 30)

static uint32_t warnings;

static void count_warning(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    (void)logger;
    (void)event;
    (void)fields;
    warnings += level == LOGGER_LEVEL_WARN;
}

/* `setting` is a flag, or NULL. */
static struct server_config share(char *setting, uint64_t limit_bytes)
{
    char id[] = "--id=a";
    char *arguments[] = {id, setting}, *none[] = {NULL};
    struct config config;
    struct configuration cluster = {.count = 1, .items = {{.node_id = "a"}}};
    cluster.items[0].witness = setting != NULL && strcmp(setting, "--witness") == 0;
    struct buffer problems = {0};
    struct server_config server;
    struct logger logger = {.level = LOGGER_LEVEL_DEBUG, .write = count_warning};
    assert_true(config_load(&config, setting != NULL ? 2 : 1, arguments, none, &problems));
    context_server_config(&config, &cluster, &(struct join_listen){0}, "0", &server);
    warnings = 0;
    memory_budget_apply(&config, limit_bytes, &server, &logger);
    config_free(&config);
    return server;
}

TEST(a_small_machine_gets_small_buffers)
{
    struct server_config server = share(NULL, GIB);
    assert_int_equal(server.memory_limit_bytes, GIB);
    assert_int_equal(server.member.unapplied_bytes_max, 32 * MIB);
    assert_int_equal(warnings, 0);
    /* The limits on uncompressed bytes aren't in the way of data that compresses well. */
    assert_true(server.quota_bytes > 100 * GIB && server.member.memory_budget > 100 * GIB);
}

TEST(a_large_machine_has_the_defaults)
{
    struct server_config defaults, server = share(NULL, 256 * GIB);
    server_config_defaults(&defaults);
    assert_int_equal(server.quota_bytes, defaults.quota_bytes);
    assert_int_equal(server.member.memory_budget, defaults.member.memory_budget);
    assert_int_equal(server.member.log_buffer_bytes, defaults.member.log_buffer_bytes);
    assert_int_equal(server.connection_memory_max, defaults.connection_memory_max);
}

TEST(the_lower_limit_applies)
{
    char limit[] = "--memory-limit-bytes=2GiB";
    assert_int_equal(share(limit, 6 * GIB).memory_limit_bytes, 2 * GIB);
    assert_int_equal(share(limit, 6 * GIB).member.unapplied_bytes_max, 64 * MIB);
    assert_int_equal(share(limit, GIB).memory_limit_bytes, GIB);
}

TEST(what_is_set_for_others_stays)
{
    char history[] = "--history-bytes=3GiB", connections[] = "--connection-memory-bytes=1GiB";
    char quota[] = "--quota-backend-bytes=8GiB";
    assert_int_equal(share(quota, 4 * GIB).quota_bytes, 8 * GIB);
    assert_int_equal(share(history, 4 * GIB).member.memory_budget, 3 * GIB);
    assert_int_equal(share(connections, 4 * GIB).connection_memory_max, GIB);
}

TEST(hardly_any_memory_is_worth_a_warning)
{
    assert_int_equal(share(NULL, 64 * MIB).memory_limit_bytes, 64 * MIB);
    assert_int_equal(warnings, 1);
    assert_int_equal(share(NULL, 64 * MIB).member.cache_bytes_max, MIB);
}

TEST(a_waiting_follower_has_space_for_its_entries)
{
    for (uint64_t limit_bytes = 64 * MIB; limit_bytes <= 4 * GIB; limit_bytes *= 2) {
        struct member_config member = share(NULL, limit_bytes).member;
        assert_true(member.unapplied_bytes_max + member.inflight_bytes_max <= limit_bytes / 16);
        assert_in_range(member.log_buffer_bytes, MIB / 4, limit_bytes / 256);
    }
}

TEST(a_witness_needs_little_memory)
{
    char witness[] = "--witness";
    struct server_config server = share(witness, 64 * MIB);
    assert_int_equal(warnings, 0);
    assert_int_equal(server.member.segment_bytes, 4 * MIB);
    assert_true(server.connection_memory_max + server.member.cache_bytes_max < 5 * MIB);
}

int main(void)
{
    return unit_run(own_directory_enter, own_directory_leave);
}
