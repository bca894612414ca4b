/*
 * test_etcd_config_file.c - the file of etcd's --config-file: keys become flags, and errors name their line.
 */

#include "../unit.h"
#include "base/mem.h"
#include "base/types.h"
#include "cli/etcd/etcd_config_file.h"

struct reading {
    struct etcd_file_value values[ETCD_FLAG_COUNT];
    struct buffer problems, warnings;
};

static int set_up(void **state)
{
    *state = mem_alloc_zero(sizeof(struct reading));
    return 0;
}

static int tear_down(void **state)
{
    struct reading *reading = *state;
    etcd_config_file_free(reading->values);
    buffer_free(&reading->problems);
    buffer_free(&reading->warnings);
    mem_free(reading);
    return 0;
}

static bool read_text(struct reading *reading, const char *text)
{
    bool good = etcd_config_file_parse(bytes_of_string(text), "e.yaml", reading->values, &reading->problems,
                                       &reading->warnings);
    buffer_append_byte(&reading->problems, '\0');
    buffer_append_byte(&reading->warnings, '\0');
    return good;
}

static const struct etcd_file_value *value_of(const struct reading *reading, const char *flag)
{
    unsigned i = 0;
    while (strcmp(etcd_flags[i].name, flag) != 0) i++;
    return &reading->values[i];
}

TEST_WITH(test_keys_of_all_kinds, set_up, tear_down)
{
    struct reading *reading = *state;
    bool good =
        read_text(reading, "# as RKE2 writes it\n"
                           "name: node-1\n"
                           "listen-client-urls: https://127.0.0.1:2379,https://10.0.0.1:2379\n"
                           "client-transport-security:\n"
                           "  cert-file: \"/tls/server.crt\"\n"
                           "  client-cert-auth: true\n"
                           "  allowed-hostname:\n"
                           "  - a\n"
                           "  - b\n"
                           "peer-transport-security: {client-cert-auth: true, allowed-cn: [c], trusted-ca-file: ~}\n"
                           "socket-options: {reuse-port: true}\n"
                           "log-outputs: [stderr, /var/log/etcd]\n"
                           "watch-progress-notify-interval: 5000000000\n"
                           "initial-cluster-token: null\n");
    assert_true(good);
    assert_string_equal(value_of(reading, "name")->text, "node-1");
    assert_string_equal(value_of(reading, "listen-client-urls")->text, "https://127.0.0.1:2379,https://10.0.0.1:2379");
    assert_string_equal(value_of(reading, "cert-file")->text, "/tls/server.crt");
    assert_string_equal(value_of(reading, "client-cert-auth")->text, "true");
    assert_string_equal(value_of(reading, "client-cert-allowed-hostname")->text, "a,b");
    assert_string_equal(value_of(reading, "peer-client-cert-auth")->text, "true");
    assert_string_equal(value_of(reading, "peer-client-cert-auth")->from,
                        "e.yaml:10: peer-transport-security.client-cert-auth");
    assert_string_equal(value_of(reading, "peer-cert-allowed-cn")->text, "c");
    assert_null(value_of(reading, "peer-trusted-ca-file")->text);
    assert_string_equal(value_of(reading, "socket-reuse-port")->text, "true");
    assert_string_equal(value_of(reading, "log-outputs")->text, "stderr,/var/log/etcd");
    assert_string_equal(value_of(reading, "watch-progress-notify-interval")->text, "5000000000ns");
    assert_null(value_of(reading, "initial-cluster-token")->text);
    assert_string_equal((char *)reading->warnings.data, "");
}

TEST_WITH(test_json_is_yaml, set_up, tear_down)
{
    struct reading *reading = *state;
    assert_true(read_text(reading, "{\"name\": \"a\", \"heartbeat-interval\": 100}"));
    assert_string_equal(value_of(reading, "heartbeat-interval")->text, "100");
}

TEST_WITH(test_nanoseconds_in_other_spellings, set_up, tear_down)
{
    struct reading *reading = *state;
    assert_true(read_text(reading, "watch-progress-notify-interval: 5e+09\ngrpc-keepalive-timeout: 20_000_000_000\n"));
    assert_string_equal(value_of(reading, "watch-progress-notify-interval")->text, "5000000000ns");
    assert_string_equal(value_of(reading, "grpc-keepalive-timeout")->text, "20000000000ns");
}

/* Keys that etcd doesn't know have no effect, as in etcd. */
TEST_WITH(test_unknown_keys_are_reported, set_up, tear_down)
{
    struct reading *reading = *state;
    assert_true(read_text(reading, "name: a\nexperimental-luck: true\nconfig-file: x\n"));
    assert_string_equal((char *)reading->warnings.data,
                        "e.yaml:2: experimental-luck has no effect: etcd has no such key\n"
                        "e.yaml:3: config-file has no effect: etcd has no such key\n");
}

TEST_WITH(test_tls_keys_count_only_where_etcd_reads_them, set_up, tear_down)
{
    struct reading *reading = *state;
    assert_true(read_text(reading, "cert-file: a\n"
                                   "peer-transport-security:\n"
                                   "  peer-client-cert-auth: true\n"
                                   "  name: b\n"));
    for (size_t i = 0; i < ETCD_FLAG_COUNT; i++) assert_null(reading->values[i].text);
    assert_string_equal(
        (char *)reading->warnings.data,
        "e.yaml:1: cert-file has no effect: etcd has no such key; did you mean client-transport-security.cert-file?\n"
        "e.yaml:3: peer-transport-security.peer-client-cert-auth has no effect: etcd has no such key; did you mean "
        "peer-transport-security.client-cert-auth?\n"
        "e.yaml:4: peer-transport-security.name has no effect: etcd has no such key\n");
}

TEST_WITH(test_the_last_key_counts_and_the_earlier_one_is_reported, set_up, tear_down)
{
    struct reading *reading = *state;
    assert_true(read_text(reading, "name: a\n"
                                   "client-transport-security: &tls {cert-file: c, key-file: k}\n"
                                   "peer-transport-security: {<<: *tls, key-file: own}\n"
                                   "name: b\n"
                                   "max-learners: 1\n"
                                   "experimental-max-learners: 2\n"));
    assert_string_equal(value_of(reading, "name")->text, "b");
    assert_string_equal(value_of(reading, "peer-cert-file")->text, "c");
    assert_string_equal(value_of(reading, "peer-key-file")->text, "own");
    assert_string_equal(value_of(reading, "max-learners")->text, "1");
    assert_string_equal((char *)reading->warnings.data,
                        "e.yaml:1: name has no effect: line 4 replaces it\n"
                        "e.yaml:6: experimental-max-learners has no effect: the file also has this setting under its "
                        "current name\n");
}

/* Reads and frees `text`. `problem` is a part of the expected message, or NULL if the text is within the limits. */
static void assert_limit(struct buffer *text, const char *problem)
{
    struct reading *reading;
    set_up((void **)&reading);
    assert_int_equal(read_text(reading, buffer_string(text)), problem == NULL);
    if (problem != NULL) assert_non_null(strstr((char *)reading->problems.data, problem));
    assert_true(reading->warnings.size < 64 * 1024);
    tear_down((void **)&reading);
    buffer_free(text);
}

TEST(test_depth_is_limited)
{
    static const size_t depths[] = {63, 64, 200000}; /* below the root */
    struct buffer text = {0};
    for (size_t i = 0; i < ARRAY_COUNT(depths); i++) {
        buffer_append_string(&text, "a: ");
        for (size_t j = 0; j < 2 * depths[i]; j++) buffer_append_byte(&text, j < depths[i] ? '[' : ']');
        assert_limit(&text, i == 0 ? NULL : "limit of 64 levels");
    }

    buffer_append_string(&text, "a0: &a0 {}\n");
    for (int i = 1; i < 100; i++) buffer_append_format(&text, "a%d: &a%d {<<: *a%d}\n", i, i, i - 1);
    assert_limit(&text, "limit of 64 levels");
}

TEST(test_aliases_count_toward_the_size)
{
    struct buffer text = {0};
    buffer_append_string(&text, "a0: &a0 {name: a}\n");
    for (int i = 1; i < 30; i++) buffer_append_format(&text, "a%d: &a%d {<<: [*a%d, *a%d]}\n", i, i, i - 1, i - 1);
    assert_limit(&text, "limit of 2 MiB");

    for (int i = 0; i < 20000; i++) buffer_append_format(&text, "a%d: &a%d x\nb%d: *a%d\n", i, i, i, i);
    assert_limit(&text, NULL);
}

TEST(test_directives_are_limited)
{
    struct buffer text = {0};
    for (int i = 0; i < 1000; i++) buffer_append_format(&text, "%%TAG !t%d! x\n", i);
    assert_limit(&text, "limit of 4 KiB");
}

TEST_WITH(test_an_empty_file_sets_nothing, set_up, tear_down)
{
    assert_true(read_text(*state, ""));
}

TEST(test_problems)
{
    static const struct {
        const char *text, *problem;
    } rows[] = {
        {"<<: 3", "e.yaml:1: <<: can only merge mappings; write <<: *ANCHOR\n"},
        {"a: *b", "e.yaml:1: the alias has no anchor before it; correct the file\n"},
        {"a: &a [*a]", "e.yaml:1: the alias is inside its own anchor; correct the file\n"},
        {"name: {a: b}", "e.yaml:1: name: is neither a string nor a list of strings; write KEY: VALUE\n"},
        {"log-outputs: [[a]]", "e.yaml:1: log-outputs: is neither a string nor a list of strings; write KEY: VALUE\n"},
        {"name: \"a\\0b\"", "e.yaml:1: name: is neither a string nor a list of strings; write KEY: VALUE\n"},
        {"\npeer-transport-security: x",
         "e.yaml:2: peer-transport-security: isn't a section; indent its keys below it\n"},
        {"ClientTLSInfo: {CRLFile: crl.der}\n",
         "e.yaml:1: ClientTLSInfo: is not supported; use the sections for transport security, and "
         "CORACLE_CLIENT_CRL_FILE or CORACLE_PEER_CRL_FILE\n"},
        {"client-transport-security:\n  allowed-cn: [a]\n",
         "e.yaml:2: client-transport-security.allowed-cn: is not supported; restrict clients with allowed-hostname, or "
         "with users that are named after their certificates\n"},
        {"- a", "e.yaml:1: isn't a YAML mapping; write one KEY: VALUE per line\n"},
        {"name: a\n\tb",
         "e.yaml:2: is not valid YAML (found a tab character that violates indentation); correct the file\n"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++) {
        struct reading *reading;
        set_up((void **)&reading);
        assert_false(read_text(reading, rows[i].text));
        assert_string_equal((char *)reading->problems.data, rows[i].problem);
        tear_down((void **)&reading);
    }
}
