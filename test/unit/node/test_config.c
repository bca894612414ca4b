/*
 * The configuration: precedence, the rule for paths, and invalid input. All problems are reported at once, each with
 * its field.
 */
#include <stdlib.h>
#include <unistd.h>

#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>

#include "../unit.h"
#include "base/mem.h"
#include "base/options.h"
#include "node/config.h"
#include "node/join.h"
#include "os/limits.h"
#include "own_directory.h"

#define ARGUMENTS_MAX 16

/* The words of a text that is split at '\n', so that a table can hold a command line or an environment. */
struct words {
    char text[1024];
    char *at[ARGUMENTS_MAX + 1];
    int count;
};

static struct words *split(struct words *words, const char *text)
{
    *words = (struct words){0};
    snprintf(words->text, sizeof words->text, "%s", text);
    for (char *word = strtok(words->text, "\n"); word != NULL; word = strtok(NULL, "\n")) {
        assert_true(words->count < ARGUMENTS_MAX);
        words->at[words->count++] = word;
    }
    return words;
}

/* Loads a configuration, and returns its problems as a string. The caller owns the string. */
static char *load(struct config *config, const char *arguments, const char *environment)
{
    struct words argument_words;
    struct words environment_words;
    struct buffer problems = {0};
    split(&argument_words, arguments);
    split(&environment_words, environment);
    bool good = config_load(config, argument_words.count, argument_words.at, environment_words.at, &problems);
    assert_int_equal(good, problems.size == 0);
    buffer_append_byte(&problems, '\0');
    return (char *)problems.data;
}

static void load_good(struct config *config, const char *arguments, const char *environment)
{
    char *problems = load(config, arguments, environment);
    assert_string_equal(problems, "");
    mem_free(problems);
}

/* ---- values and their sources ---- */

TEST(defaults_are_the_documented_ones)
{
    struct config config;
    load_good(&config, "--id=node-1", "");
    assert_string_equal(config.node_id, "node-1");
    assert_int_equal(config.api_port, 7777);
    assert_int_equal(config.rpc_port, 6666);
    assert_int_equal(config.cluster_mode, CLUSTER_MODE_STATIC);
    assert_int_equal(config.server.member.election_timeout, 1000 * TIME_NS_PER_MS);
    assert_int_equal(config.server.member.heartbeat_interval, 100 * TIME_NS_PER_MS);
    assert_int_equal(config.server.member.rpc_timeout, 1000 * TIME_NS_PER_MS);
    assert_int_equal(config.server.api_timeout, 7000 * TIME_NS_PER_MS);
    assert_int_equal(config.server.member.forward_timeout, 7000 * TIME_NS_PER_MS);
    assert_int_equal(config.server.member.connect_attempts_max, 5);
    assert_int_equal(config.server.value_bytes_max, 1536 * 1024);
    assert_int_equal(config.server.member.force_new_cluster, 0);
    assert_int_equal(config.server.member.force_new_cluster, 0);
    assert_int_equal(config.server.member.learns, 0);
    assert_int_equal(config.server.member.learners_max, 1);
    assert_int_equal(config.strict_reconfig_check, 1);
    assert_null(config.join);
    assert_null(config.cluster_config_path);
    assert_string_equal(config.log_directory, "node-1.coracle/member/log");
    assert_string_equal(config.log_metadata_file, "node-1.coracle/member/log/metadata");
    assert_string_equal(config.raft_state_file, "node-1.coracle/member/state");
    assert_string_equal(config.snapshot_directory, "node-1.coracle/member/snapshot");
    assert_string_equal(config.lock_file, "node-1.coracle/member/state.lock");
    config_free(&config);
}

TEST(the_specified_launch_line_is_understood)
{
    struct config config;
    load_good(&config,
              "--id=node-1\n--api-port=7777\n--rpc-port=6666\n--log-entry-path=D/log\n"
              "--log-metadata-path=D/log/metadata.json\n--raft-state-path=D/state/state.json\n--election-timeout=3000\n"
              "--heartbeat=500\n--rpc-timeout=1000\n--api-timeout=2000\n--api-fwd-timeout=1500\n"
              "--max-conn-retry-attempts=5\n--snapshot-path=D/snapshot\n--join-mode=cluster-file\n"
              "--cluster-config-path=D/cluster/config.json",
              "");
    assert_int_equal(config.cluster_mode, CLUSTER_MODE_CLUSTER_FILE);
    assert_string_equal(config.log_metadata_file, "D/log/metadata.json");
    assert_string_equal(config.raft_state_file, "D/state/state.json");
    assert_string_equal(config.cluster_config_path, "D/cluster/config.json");
    config_free(&config);
}

TEST(settings_of_the_members_are_understood)
{
    struct config config;
    load_good(&config,
              "--id=a\n--join=b:1,c:2\n--learner\n--max-learners=0\n--strict-reconfig-check=false\n"
              "--force-new-cluster",
              "");
    assert_string_equal(config.join, "b:1,c:2");
    assert_int_equal(config.server.member.learns, 1);
    assert_int_equal(config.server.member.learners_max, 0);
    assert_int_equal(config.strict_reconfig_check, 0);
    assert_int_equal(config.server.member.force_new_cluster, 1);
    config_free(&config);
    char *problems = load(&config, "--id=a\n--max-learners=3\n--learner=later\n--priority=101", "");
    assert_non_null(strstr(problems, "max_learners: is out of range (3, from --max-learners)"));
    assert_non_null(strstr(problems, "learner: "));
    assert_non_null(strstr(problems, "priority: is out of range (101, from --priority)"));
    mem_free(problems);
    config_free(&config);
}

/* Container engines keep the quotes in an environment file. Windows editors add a byte order mark and CRLF line
   endings. */
TEST(stray_quotes_and_whitespace_are_removed)
{
    struct config config;
    own_directory_write("c.json", "\xEF\xBB\xBF{\"api_port\": 1001,\r\n\"rpc_port\": 1002}\r\n");
    load_good(&config, "--config-file=c.json\n--data-dir='some where'\r", "NODE_ID=\"one\"\nCORACLE_LOG_LEVEL=warn\r");
    assert_string_equal(config.node_id, "one");
    assert_string_equal(config.data_dir, "some where");
    assert_int_equal(config.api_port, 1001);
    config_free(&config);
    own_directory_write("'old'", ""); /* the data of a node that was started like this before */
    load_good(&config, "--id=a\n--data-dir='old'", "");
    assert_string_equal(config.data_dir, "'old'");
    config_free(&config);
}

TEST(flag_beats_environment_beats_file_beats_default)
{
    own_directory_write(
        "c.json", "{\"node_id\": \"from-file\", \"api_port\": 1001, \"rpc_port\": 1002, "
                  "\"rpc_timeout_in_millis\": 1003, \"force_new_cluster\": true, \"max_request_bytes\": \"64KiB\"}");
    struct config config;
    load_good(&config, "--config-file=c.json\n--api-port=3001", "CORACLE_API_PORT=2001\nCORACLE_RPC_PORT=2002");
    assert_int_equal(config.api_port, 3001);
    assert_string_equal(config_value(&config, &config.api_port)->origin, "--api-port");
    assert_int_equal(config.rpc_port, 2002);
    assert_string_equal(config_value(&config, &config.rpc_port)->origin, "CORACLE_RPC_PORT");
    assert_int_equal(config.server.member.rpc_timeout, 1003 * TIME_NS_PER_MS);
    assert_string_equal(config_value(&config, &config.server.member.rpc_timeout)->origin, "c.json");
    assert_int_equal(config.server.member.connect_attempts_max, 5);
    assert_string_equal(config_value(&config, &config.server.member.connect_attempts_max)->origin, "default");
    assert_int_equal(config.server.member.force_new_cluster, 1);
    assert_int_equal(config.server.value_bytes_max, 65536);
    assert_string_equal(config.node_id, "from-file");
    config_free(&config);
}

TEST(the_original_images_variables_are_read)
{
    struct config config;
    load_good(&config, "", "NODE_ID=pod-0\nCLUSTER_CONFIG_PATH=/etc/podinfo\nRUNNING_IN_K8S_ENV=true");
    assert_string_equal(config.node_id, "pod-0");
    assert_string_equal(config.cluster_config_path, "/etc/podinfo");
    assert_int_equal(config.cluster_mode, CLUSTER_MODE_K8S);
    config_free(&config);

    load_good(&config, "", "NODE_ID=pod-0\nCORACLE_ID=ours\nRUNNING_IN_K8S_ENV=false");
    assert_string_equal(config.node_id, "ours");
    assert_int_equal(config.cluster_mode, CLUSTER_MODE_STATIC);
    config_free(&config);

    load_good(&config, "--join-mode=static", "NODE_ID=pod-0\nRUNNING_IN_K8S_ENV=1");
    assert_int_equal(config.cluster_mode, CLUSTER_MODE_STATIC);
    config_free(&config);
}

TEST(an_empty_variable_is_not_set)
{
    struct config config;
    load_good(&config, "--id=a", "CORACLE_API_PORT=\nNODE_ID=");
    assert_int_equal(config.api_port, 7777);
    config_free(&config);
}

TEST(a_kubernetes_service_link_is_no_port)
{
    struct config config;
    load_good(&config, "--id=a", "CORACLE_API_PORT=tcp://10.96.0.7:7777");
    assert_int_equal(config.api_port, 7777);
    buffer_append_byte(&config.warnings, '\0');
    assert_string_equal((char *)config.warnings.data,
                        "api_port: ignored CORACLE_API_PORT=tcp://10.96.0.7:7777, which is a Kubernetes or Docker "
                        "service link; set enableServiceLinks: false\n");
    config_free(&config);
}

TEST(flags_accept_values_in_both_forms)
{
    struct config config;
    load_good(&config, "--id\na\n--api-port\n1\n--heartbeat-interval=7\n--force-new-cluster\n--rpc-port=2", "");
    assert_int_equal(config.api_port, 1);
    assert_int_equal(config.server.member.heartbeat_interval, 7 * TIME_NS_PER_MS);
    assert_int_equal(config.server.member.force_new_cluster, 1);
    config_free(&config);
    load_good(&config, "--id=a\n--force-new-cluster=false", "");
    assert_int_equal(config.server.member.force_new_cluster, 0);
    config_free(&config);
}

TEST(every_setting_has_a_flag_a_variable_and_a_field)
{
    for (size_t i = 0; i < settings_count; i++) {
        const struct setting *setting = &settings_table[i];
        assert_non_null(setting->field);
        assert_non_null(setting->help);
        assert_ptr_equal(settings_find_field(setting->field), setting);
        char name[64];
        options_variable_name("CORACLE_", setting->flag, name);
        assert_int_equal(strncmp(name, "CORACLE_", 8), 0);
        for (const char *at = name; *at != '\0'; at++) assert_true(*at == '_' || (*at >= 'A' && *at <= 'Z'));
    }
    assert_null(settings_find_field("api_por"));
    assert_string_equal(settings_find_field("join_mode")->field, "cluster_mode"); /* the flag is called --join-mode */
}

/* The compiler checks a destination's type. This checks the rest of a row. */
TEST(every_row_has_its_own_destination_and_a_range_that_fits)
{
    struct config config;
    load_good(&config, "--id=a", ""); /* so each default is valid */
    for (size_t i = 0; i < settings_count; i++) {
        const struct setting *setting = &settings_table[i];
        assert_ptr_equal(config_setting(&config, config_destination(&config, setting)), setting);
        if (setting->kind == SETTING_IS_CHOICE) assert_true(setting->choices != NULL && setting->default_text != NULL);
        if (setting_kind_is_string(setting->kind) || setting->kind == SETTING_IS_SWITCH) continue;

        uint64_t fitting = UINT32_MAX;
        if (setting->kind == SETTING_IS_BYTES) fitting = UINT64_MAX;
        if (setting->kind == SETTING_IS_MILLIS) fitting = INT64_MAX / TIME_NS_PER_MS;
        assert_in_range(setting->max, setting->min + 1, fitting);
    }
    config_free(&config);
}

TEST(a_derived_timeout_may_exceed_the_range_of_its_setting)
{
    struct config config;
    load_good(&config, "--id=a\n--election-timeout=3600000", "");
    assert_int_equal(config.server.api_timeout, 7205 * TIME_NS_PER_S);
    config_free(&config);
}

TEST(choices_have_the_order_of_their_enums)
{
    struct config config;
    load_good(
        &config,
        "--id=a\n--log-level=warn\n--log-format=etcd\n--trusted-proxy-header=forwarded\n--trusted-proxies=10.0.0.1",
        "");
    assert_int_equal(config.log_level, LOGGER_LEVEL_WARN);
    assert_int_equal(config.log_format, OS_LOG_ETCD);
    assert_int_equal(config.server.trusted_proxies.header, PROXY_HEADER_FORWARDED);
    assert_int_equal(config.server.trusted_proxies.count, 1);
    config_free(&config);
}

/* ---- bad input ---- */

struct bad_case {
    const char *arguments;
    const char *environment;
    const char *file; /* contents of c.json, or NULL if there is no file */
    const char *problems;
};

static const struct bad_case bad_cases[] = {
    {"", "", NULL,
     "node_id: is required (not set); give --id or NODE_ID, or --single-node to try Coracle with one node\n"},
    {"--id=a b", "", NULL,
     "node_id: is not a valid node name (\"a b\", from --id); use at most 255 ASCII letters, digits, '-', '_' and '.', "
     "beginning with a letter or digit\n"},
    {"--id=", "", NULL, "node_id: is empty (\"\", from --id); give a nonempty string\n"},
    {"--id=a\n--api-port=0", "", NULL, "api_port: is out of range (0, from --api-port); give a port from 1 to 65535\n"},
    {"--id=a\n--api-port=65536", "", NULL,
     "api_port: is out of range (65536, from --api-port); give a port from 1 to 65535\n"},
    {"--id=a\n--api-port=99999999999999999999", "", NULL,
     "api_port: is out of range (99999999999999999999, from --api-port); give a port from 1 to 65535\n"},
    {"--id=a\n--api-port=-1", "", NULL,
     "api_port: is not an integer (-1, from --api-port); give a port from 1 to 65535\n"},
    {"--id=a\n--api-port=0x10", "", NULL,
     "api_port: is not an integer (0x10, from --api-port); give a port from 1 to 65535\n"},
    {"--id=a\n--api-port= 80", "", NULL,
     "api_port: is not an integer ( 80, from --api-port); give a port from 1 to 65535\n"},
    {"--id=a", "CORACLE_RPC_TIMEOUT=1.5", NULL,
     "rpc_timeout_in_millis: is not an integer (1.5, from CORACLE_RPC_TIMEOUT); give milliseconds from 10 to 3600000, "
     "or a duration such as 5s\n"},
    {"--id=a\n--heartbeat=500\n--election-timeout=1000", "", NULL,
     "heartbeat_interval_in_millis: is more than a third of election_timeout_in_millis, 1000 (500, from --heartbeat); "
     "shorten it, or increase the election timeout; a tenth of the timeout is typical\n"},
    {"--id=a\n--memory-limit-bytes=64", "", NULL,
     "memory_limit_bytes: is less than 16MiB (64, from --memory-limit-bytes); give a size with a unit, such as 512MiB, "
     "or 0 for all of the memory\n"},
    {"--id=a\n--api-timeout=1000\n--api-fwd-timeout=1500", "", NULL,
     "api_fwd_timeout_in_millis: is more than api_timeout_in_millis, 1000 (1500, from --api-fwd-timeout); shorten it; "
     "the request would already have timed out\n"},
    {"--id=a\n--join-mode=consul", "", NULL,
     "cluster_mode: is not a valid choice (\"consul\", from --join-mode); give one of static, cluster-file, k8s\n"},
    {"--id=a\n--join-mode=k8s", "", NULL,
     "cluster_config_path: is required in mode k8s (not set); give the mount path of the downward API volume\n"},
    {"--id=a", "RUNNING_IN_K8S_ENV=perhaps", NULL,
     "cluster_mode: is neither true nor false (\"perhaps\", from RUNNING_IN_K8S_ENV); give true or false\n"},
    {"--id=a\n--force-new-cluster=yes", "", NULL,
     "force_new_cluster: is neither true nor false (yes, from --force-new-cluster); give true or false\n"},
    {"--id=a\n--max-request-bytes=65MiB", "", NULL,
     "max_request_bytes: is out of range (65MiB, from --max-request-bytes); give bytes, KiB, MiB or GiB, from 1KiB to "
     "64MiB\n"},
    {"--id=a\n--max-request-bytes=1MB", "", NULL,
     "max_request_bytes: is not an integer (1MB, from --max-request-bytes); give bytes, KiB, MiB or GiB, from 1KiB to "
     "64MiB\n"},
    {"--id=a\n--log-level=loud", "", NULL,
     "log_level: is not a valid choice (\"loud\", from --log-level); give one of debug, info, warn, error\n"},
    {"--id=a\n--log-level=", "", NULL,
     "log_level: is not a valid choice (\"\", from --log-level); give one of debug, info, warn, error\n"},
    /* flags */
    {"--id=a\n--api-prt=5", "", NULL, "--api-prt: unknown flag; did you mean --api-port?\n"},
    {"--id=a\n--node-id=a", "", NULL, "--node-id: unknown flag; did you mean --id?\n"},
    {"--id=a\n--chekc", "", NULL, "--chekc: unknown flag; did you mean --check?\n"},
    {"--id=a\n--frobnicate", "", NULL, "--frobnicate: unknown flag; see --help\n"},
    {"--id=a\nstray", "", NULL, "arguments: unexpected argument \"stray\"; usage: coracle serve --id=NAME [flags]\n"},
    {"--id=a\n--api-port", "", NULL, "--api-port: missing value; use --api-port=PORT\n"},
    {"--id=a\n--api-port\n--rpc-port=1", "", NULL, "--api-port: missing value; use --api-port=PORT\n"},
    {"--id=a\n--config-file", "", NULL, "--config-file: missing value; use --config-file=PATH\n"},
    /* the file */
    {"--id=a\n--config-file=missing.json", "", NULL,
     "config_file: can't be read (\"missing.json\": No such file or directory); give the path of a JSON file\n"},
    {"--id=a\n--config-file=c.json", "", "[1]",
     "config_file: isn't a JSON object (\"c.json\"); write {\"node_id\": …}\n"},
    {"--id=a\n--config-file=c.json", "", "{\"api_prot\": 1}",
     "api_prot: unknown field (in c.json); did you mean api_port?\n"},
    {"--id=a\n--config-file=c.json", "", "{\"heartbeats\": 1}",
     "heartbeats: unknown field (in c.json); did you mean heartbeat_interval_in_millis?\n"},
    {"--id=a\n--config-file=c.json", "", "{\"x\": 1}",
     "x: unknown field (in c.json); `coracle serve --print-config` shows all fields\n"},
    {"--id=a\n--config-file=c.json", "", "{\"api_port\": \"7777\"}",
     "api_port: has the wrong type (\"7777\", in c.json); give an integer, without quotes\n"},
    {"--id=a\n--config-file=c.json", "", "{\"api_port\": 1.5}",
     "api_port: has the wrong type (1.5, in c.json); give an integer, without quotes\n"},
    {"--id=a\n--config-file=c.json", "", "{\"api_port\": null}",
     "api_port: has the wrong type (null, in c.json); give an integer, without quotes\n"},
    {"--config-file=c.json", "", "{\"node_id\": 5}",
     "node_id: has the wrong type (5, in c.json); give a string\n"
     "node_id: is required (not set); give --id or NODE_ID, or --single-node to try Coracle with one node\n"},
    {"--id=a\n--config-file=c.json", "", "{\"force_new_cluster\": \"true\"}",
     "force_new_cluster: has the wrong type (\"true\", in c.json); give true or false, without quotes\n"},
    {"--id=a\n--config-file=c.json", "", "{\"log_cache_bytes\": []}",
     "log_cache_bytes: has the wrong type ([], in c.json); give an integer, or a string such as \"64MiB\"\n"},
    {"--id=a\n--config-file=c.json", "", "{\"api_port\": -5}",
     "api_port: is not an integer (-5, from c.json); give a port from 1 to 65535\n"},
    /* retention of history */
    {"--id=a\n--auto-compaction-retention=5x", "", NULL,
     "auto_compaction_retention: isn't a valid duration (\"5x\", from --auto-compaction-retention); give hours as a "
     "number, or a duration such as 30m or 1h30m, of at most ten years\n"},
    {"--id=a\n--auto-compaction-mode=revision\n--auto-compaction-retention=5m", "", NULL,
     "auto_compaction_retention: isn't a number of revisions (\"5m\", from --auto-compaction-retention); give an "
     "integer; durations require auto_compaction_mode periodic\n"},
    {"--id=a\n--auto-compaction-mode=hourly", "", NULL,
     "auto_compaction_mode: is not a valid choice (\"hourly\", from --auto-compaction-mode); give one of periodic, "
     "revision\n"},
    /* paths */
    {"--id=a\n--raft-state-path=D/x\n--log-metadata-path=D/x", "", NULL,
     "raft_state_path: has the same path as a file or directory of write_ahead_log_metadata_path (\"D/x\", from "
     "--raft-state-path); use a different path for each\n"},
    {"--id=a\n--log-entry-path=D\n--snapshot-path=D\n--log-metadata-path=D/metadata", "", NULL,
     "write_ahead_log_metadata_path: has the same path as a file or directory of snapshot_path (\"D/metadata\", from "
     "--log-metadata-path); use a different path for each\n"},
    {"--id=a\n--raft-state-path=D/log\n--log-entry-path=D/log/", "", NULL,
     "raft_state_path: has the same path as a file or directory of write_ahead_log_entry_path (\"D/log\", from "
     "--raft-state-path); use a different path for each\n"},
};

TEST(bad_input_is_named_by_field)
{
    for (size_t i = 0; i < ARRAY_COUNT(bad_cases); i++) {
        const struct bad_case *bad = &bad_cases[i];
        if (bad->file != NULL) own_directory_write("c.json", bad->file);
        struct config config;
        char *problems = load(&config, bad->arguments, bad->environment);
        assert_string_equal(problems, bad->problems);
        mem_free(problems);
        config_free(&config);
    }
}

TEST(broken_json_is_named_with_its_line)
{
    own_directory_write("c.json", "{\"api_port\": 1,\n \"rpc_port\": }");
    struct config config;
    char *problems = load(&config, "--id=a\n--config-file=c.json", "");
    assert_non_null(strstr(problems, "config_file: is not valid JSON (\"c.json\", line 2, column "));
    mem_free(problems);
    config_free(&config);

    own_directory_write("c.json", "{\"api_port\": 1, \"api_port\": 2}");
    problems = load(&config, "--id=a\n--config-file=c.json", "");
    assert_non_null(strstr(problems, "duplicate object key"));
    mem_free(problems);
    config_free(&config);
}

TEST(all_problems_come_at_once)
{
    own_directory_write("c.json", "{\"aip_port\": 1, \"rpc_port\": \"x\"}");
    struct config config;
    char *problems = load(
        &config, "--config-file=c.json\n--electoin-timeout=5\nstray\n--api-port=0\n--join-mode=k8s\n--heartbeat=900",
        "CORACLE_LOG_FORMAT=xml");
    assert_string_equal(
        problems,
        "--electoin-timeout: unknown flag; did you mean --election-timeout?\n"
        "arguments: unexpected argument \"stray\"; usage: coracle serve --id=NAME [flags]\n"
        "aip_port: unknown field (in c.json); did you mean api_port?\n"
        "rpc_port: has the wrong type (\"x\", in c.json); give an integer, without quotes\n"
        "api_port: is out of range (0, from --api-port); give a port from 1 to 65535\n"
        "log_format: is not a valid choice (\"xml\", from CORACLE_LOG_FORMAT); give one of text, json, etcd, "
        "etcd-console\n"
        "node_id: is required (not set); give --id or NODE_ID, or --single-node to try Coracle with one node\n"
        "heartbeat_interval_in_millis: is more than a third of election_timeout_in_millis, 1000 (900, from "
        "--heartbeat); shorten it, or increase the election timeout; a tenth of the timeout is typical\n"
        "cluster_config_path: is required in mode k8s (not set); give the mount path of the downward API volume\n");
    mem_free(problems);
    config_free(&config);
}

TEST(limits_are_inclusive)
{
    struct config config;
    load_good(&config, "--id=a\n--api-port=65535\n--rpc-port=1\n--heartbeat=333\n--election-timeout=1000", "");
    config_free(&config);
    char *problems = load(&config, "--id=a\n--heartbeat=334\n--election-timeout=1000", "");
    assert_non_null(strstr(problems, "heartbeat_interval_in_millis"));
    mem_free(problems);
    config_free(&config);
    char id[8 + NODE_ID_BYTES_MAX] = "--id=";
    memset(id + 5, 'x', NODE_ID_BYTES_MAX);
    load_good(&config, id, "");
    config_free(&config);
    id[5 + NODE_ID_BYTES_MAX] = 'x';
    problems = load(&config, id, "");
    assert_non_null(strstr(problems, "node_id: is not a valid node name"));
    mem_free(problems);
    config_free(&config);
}

/* Accepts the same values as etcd. */
TEST(retention_takes_hours_durations_and_revisions)
{
    const uint64_t minute = 60000, hour = 60 * minute;
    static const struct {
        const char *text;
        double minutes; /* negative if the value is invalid */
    } cases[] = {{"0", 0},
                 {"1", 60},
                 {"72", 72 * 60},
                 {"30m", 30},
                 {"1h30m", 90},
                 {"1.5h", 90},
                 {"5m0s", 5},
                 {"0s", 0},
                 {".5m", 0.5},
                 {"1h1h", 120},
                 {"60000ms", 1},
                 {"60000000us", 1},
                 {"60000000µs", 1},
                 {"87600h", 87600 * 60},
                 {"87601h", -1},
                 {"87601", -1},
                 {"99999999999999999999", -1},
                 {"-1", -1},
                 {"-5m", -1},
                 {"5", 300},
                 {"5 m", -1},
                 {"m", -1},
                 {"1", 60},
                 {"1h30", -1},
                 {"1e3h", -1},
                 {"0x5m", -1},
                 {".m", -1},
                 {"1.2.3h", -1},
                 {"infh", -1}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        uint64_t ms = 0;
        bool good = settings_parse_duration(cases[i].text, 87600 * hour, &ms);
        assert_int_equal(good, cases[i].minutes >= 0);
        if (good) assert_int_equal(ms, (uint64_t)(cases[i].minutes * (double)minute));
    }
    uint64_t ms = 0;
    assert_true(settings_parse_duration("1ns", hour, &ms));
    assert_int_equal(ms, 1); /* not 0, which would mean off */

    struct config config;
    load_good(&config, "--id=a\n--auto-compaction-retention=1", "");
    assert_int_equal(config.server.history_age, hour * TIME_NS_PER_MS);
    config_free(&config);
    load_good(&config, "--id=a\n--auto-compaction-retention=1000\n--auto-compaction-mode=revision", "");
    assert_int_equal(config.server.history_revisions, 1000);
    config_free(&config);
}

/* ---- paths ---- */

static void check_path(const char *path, const char *file_name, const char *expected)
{
    char *resolved = config_resolve_path(path, file_name);
    assert_string_equal(resolved, expected);
    mem_free(resolved);
}

TEST(a_directory_gets_our_file_inside)
{
    assert_int_equal(mkdir("there", 0700), 0);
    own_directory_write("file", "x");
    check_path("there", "state", "there/state");
    check_path("there/", "state", "there/state");
    check_path("there//", "state", "there/state");
    check_path("not-there", "state", "not-there");
    check_path("not-there/", "state", "not-there/state");
    check_path("file", "state", "file");
    check_path("/", "state", "/state");
}

TEST(paths_that_can_be_used_are_left_as_they_were)
{
    struct config config;
    struct buffer problems = {0};
    load_good(&config, "--id=a\n--data-dir=deep/er/data", "");
    assert_true(config_check_paths(&config, &problems));
    assert_int_equal(problems.size, 0);
    assert_int_not_equal(access("deep", F_OK), 0);
    config_free(&config);
}

TEST(paths_that_cant_be_used_are_named)
{
    struct config config;
    struct buffer problems = {0};
    own_directory_write("file", "x");
    assert_int_equal(mkfifo("pipe", 0600), 0);
    load_good(&config,
              "--id=a\n--log-entry-path=file/log\n--snapshot-path=file\n--raft-state-path=pipe\n"
              "--log-metadata-path=fine/metadata",
              "");
    assert_false(config_check_paths(&config, &problems));
    buffer_append_byte(&problems, '\0');
    assert_string_equal(
        (char *)problems.data,
        "write_ahead_log_entry_path: can't be used: file/log: Not a directory (\"file/log\", from --log-entry-path); a "
        "component of the path is not a directory; choose another path\n"
        "raft_state_path: is not a regular file (\"pipe\", from --raft-state-path); choose another path\n"
        "snapshot_path: can't be used: file: Not a directory (\"file\", from --snapshot-path); a component of the path "
        "is not a directory; choose another path\n");
    assert_int_not_equal(access("fine", F_OK), 0);
    buffer_free(&problems);
    config_free(&config);
}

TEST(a_duplicate_path_is_not_blamed_for_the_existing_file)
{
    struct config config;
    struct buffer problems = {0};
    char *text = load(&config, "--id=a\n--log-entry-path=same\n--log-metadata-path=same", "");
    assert_string_equal(
        text, "write_ahead_log_metadata_path: has the same path as a file or directory of write_ahead_log_entry_path "
              "(\"same\", from --log-metadata-path); use a different path for each\n");
    assert_true(config_check_paths(&config, &problems));
    assert_int_equal(problems.size, 0);
    mem_free(text);
    config_free(&config);
}

/* ---- printing ---- */

TEST(printing_shows_value_and_origin)
{
    struct config config;
    struct buffer text = {0};
    load_good(&config, "--id=a\n--api-port=81\n--raft-state-path=S/\n--force-new-cluster", "CORACLE_RPC_PORT=82");
    config_print(&config, &text);
    buffer_append_byte(&text, '\0');
    const char *printed = (const char *)text.data;
    assert_non_null(strstr(printed, "\"node_id\": {\"value\": \"a\", \"from\": \"--id\"}"));
    assert_non_null(strstr(printed, "\"api_port\": {\"value\": 81, \"from\": \"--api-port\"}"));
    assert_non_null(strstr(printed, "\"rpc_port\": {\"value\": 82, \"from\": \"CORACLE_RPC_PORT\"}"));
    assert_non_null(strstr(printed, "\"raft_state_path\": {\"value\": \"S/state\", \"from\": \"--raft-state-path\"}"));
    assert_non_null(strstr(printed, "\"force_new_cluster\": {\"value\": true, \"from\": \"--force-new-cluster\"}"));
    assert_non_null(strstr(printed, "\"cluster_config_path\": {\"value\": null, \"from\": \"default\"}"));
    buffer_free(&text);
    config_free(&config);
}

TEST(help_names_every_flag)
{
    struct buffer text = {0};
    config_help(&text);
    buffer_append_byte(&text, '\0');
    for (size_t i = 0; i < settings_count; i++) {
        char flag[64];
        snprintf(flag, sizeof flag, "  --%s", settings_table[i].flag);
        assert_non_null(strstr((const char *)text.data, flag));
    }
    buffer_free(&text);
}

TEST(asking_for_help_needs_nothing_else)
{
    struct config config;
    load_good(&config, "--help", "");
    assert_true(config.help);
    config_free(&config);
    load_good(&config, "--version", "CORACLE_API_PORT=x");
    assert_true(config.version);
    config_free(&config);
    load_good(&config, "--id=a\n--check\n--print-config", "");
    assert_true(config.check && config.print_config);
    config_free(&config);
}

int main(void)
{
    return unit_run(own_directory_enter, own_directory_leave);
}
