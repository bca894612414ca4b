/*
 * fuzz_texts.c - reads any bytes as each kind of text that users write: settings (including etcd's), lists of members,
 * join tokens, endpoints, times, durations, transactions, provision files and seeds.
 *
 * If a reader rejects a text, it must give a reason.
 */
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "backup/timestamp.h"
#include "base/check.h"
#include "base/duration.h"
#include "cli/etcd/etcd_config_file.h"
#include "cli/keys/txn_json.h"
#include "cli/keys/txn_text.h"
#include "cli/users/provision_file.h"
#include "client/endpoints.h"
#include "node/config.h"
#include "node/join.h"
#include "node/join_k8s.h"
#include "replog/join/join_token.h"
#include "test/sim/program/sim_seeds.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Checks that problems were reported if and only if the text was rejected. Then clears them. */
static void check_problems(bool good, struct buffer *problems)
{
    CHECK(good == (problems->size == 0));
    buffer_clear(problems);
}

static void read_settings(struct bytes text, struct buffer *problems)
{
    int file = memfd_create("settings", 0);
    CHECK(file >= 0 && write(file, text.data, text.size) == (ssize_t)text.size);
    char flag[64];
    snprintf(flag, sizeof flag, "--config-file=/proc/self/fd/%d", file);
    char *arguments[] = {flag, NULL}, *environment[] = {NULL};
    struct config config;
    check_problems(config_load(&config, 1, arguments, environment, problems), problems);
    config_free(&config);
    close(file);
}

static void read_members(struct bytes text, struct buffer *problems)
{
    struct configuration cluster;
    CHECK(join_k8s_parse_size(text) <= VOTERS_MAX);
    check_problems(join_static_parse(text, "members.json", &cluster, problems), problems);
    CHECK(cluster.count <= VOTERS_MAX);
    check_problems(join_k8s_parse(text, bytes_of_string("default"), 0, 1, 2, &cluster, problems), problems);
    CHECK(cluster.count <= VOTERS_MAX);
    check_problems(join_k8s_parse(bytes_of_string("raft-cluster/id=\"a\"\nraft-cluster/size=\"1\"\n"
                                                  "raft-cluster/svcName=\"s\"\n"),
                                  text, 0, 1, 2, &cluster, problems),
                   problems);
}

/* A join token has exactly one encoding, and always names a member. */
static void read_join_token(struct bytes text)
{
    struct join_token token;
    char again[JOIN_TOKEN_TEXT_BYTES];
    if (!join_token_parse(text, &token)) return;
    join_token_format(&token, again);
    CHECK(bytes_equal(text, bytes_of_string(again)));
}

static void read_etcd_file(struct bytes text, struct buffer *problems)
{
    struct etcd_file_value values[ETCD_FLAG_COUNT] = {0};
    struct buffer warnings = {0};
    check_problems(etcd_config_file_parse(text, "etcd.yaml", values, problems, &warnings), problems);
    buffer_free(&warnings);
    etcd_config_file_free(values);
}

static void read_arguments(struct bytes text, struct buffer *problems)
{
    struct buffer copy = {0};
    if (text.size > 0) buffer_append(&copy, text.data, text.size);
    buffer_append_byte(&copy, 0);
    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    uint32_t count = client_endpoints_parse((const char *)copy.data, CLIENT_PORT_DEFAULT, endpoints, problems);
    CHECK(count <= CLIENT_ENDPOINTS_MAX);
    check_problems(count > 0, problems);
    int64_t seconds;
    check_problems(timestamp_parse((const char *)copy.data, INT32_MAX, &seconds, problems), problems);
    uint64_t whole_s, ms;
    if (duration_parse((const char *)copy.data, DURATION_S, &whole_s))
        CHECK(duration_parse((const char *)copy.data, DURATION_MS, &ms) && ms == whole_s * 1000);
    buffer_free(&copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes text = bytes_of(data, size);
    struct buffer problems = {0};
    read_settings(text, &problems);
    read_members(text, &problems);
    read_join_token(text);
    read_arguments(text, &problems);
    read_etcd_file(text, &problems);

    struct arena arena = {0};
    check_problems(txn_text_read(text, text.size % 2 == 0, &arena, &problems) != NULL, &problems);
    buffer_clear(&problems);
    check_problems(txn_json_read(text, &arena, &problems) != NULL, &problems);
    struct provision_file declared;
    bool is_valid = provision_file_parse(text, &arena, &declared, &problems);
    check_problems(is_valid, &problems);
    for (uint32_t i = 0; is_valid && i < declared.quota_count; i++)
        CHECK(prefix_quota_is_valid(&declared.quotas[i]) && prefix_quota_has_limit(&declared.quotas[i]));
    arena_free(&arena);

    struct sim_seeds seeds = {0};
    check_problems(sim_seeds_read(text, "seeds", &seeds, &problems), &problems);
    sim_seeds_free(&seeds);
    buffer_free(&problems);
    return 0;
}
