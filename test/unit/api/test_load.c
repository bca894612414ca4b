/* The accounting for `coracle top`, from calls to the JSON response. */
#include "api/status/load_report.h"

#include "../unit.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "base/random.h"
#include "codec/json.h"

#define START_S INT64_C(1800000000)

struct watched {
    struct api api;
    time_ns now, cpu_time;
    struct arena arena;
};

static struct watched begin_member(void)
{
    return (struct watched){.api.load = load_new(0, START_S * TIME_NS_PER_S)};
}

static void end_member(struct watched *member)
{
    load_free(member->api.load);
    arena_free(&member->arena);
}

static void pass_seconds(struct watched *member, int seconds)
{
    member->now += seconds * TIME_NS_PER_S;
    load_advance(member->api.load, member->now, member->cpu_time);
}

static void serve_get(struct watched *member, const char *host, const char *program, const char *key, uint64_t work)
{
    struct load_call call = {0};
    load_call_begin(&call, member->api.load, load_client_new(bytes_of_string(host), bytes_of_string(program)),
                    member->now);
    struct load_step step = load_step_begin(member->api.load);
    load_describe(&call, LOAD_GET, bytes_of_string(key), bytes_of(NULL, 0));
    work_add(work);
    load_step_end(&call, step);
    assert_null(load_call_end(&call, member->now, TIME_NS_NEVER));
}

static void serve_puts(struct watched *member, const char *host, int count, uint64_t entry_bytes)
{
    for (int i = 0; i < count; i++) {
        struct load_call call = {0};
        load_call_begin(&call, member->api.load, load_client_new(bytes_of_string(host), bytes_of(NULL, 0)),
                        member->now);
        load_describe(&call, LOAD_PUT, bytes_of_string("/written/key"), bytes_of(NULL, 0));
        load_count_write(&call, entry_bytes, 1);
        load_call_end(&call, member->now, TIME_NS_NEVER);
    }
}

/* The response belongs to the first member. */
static const json_t *ask_members(struct watched *members, uint32_t count, uint32_t since_s, uint32_t until_s)
{
    struct buffer query = {0}, encoded[MEMBERS_MAX] = {0}, text = {0};
    struct load_report reports[MEMBERS_MAX];
    protobuf_append_number(&query, 1, since_s);
    protobuf_append_number(&query, 2, until_s);
    protobuf_append_number(&query, 4, 1000);
    for (uint32_t i = 0; i < count; i++) {
        load_report_encode(&members[i].api, buffer_bytes(&query), &encoded[i]);
        assert_true(encoded[i].size <= PEER_QUESTION_REPLY_BYTES_MAX);
        reports[i] = (struct load_report){"node", buffer_bytes(&encoded[i])};
    }
    load_report_write_json(buffer_bytes(&query), reports, count, &text);
    const json_t *response = json_parse(buffer_bytes(&text), &members[0].arena, NULL);

    buffer_free(&query);
    for (uint32_t i = 0; i < count; i++) buffer_free(&encoded[i]);
    buffer_free(&text);
    assert_non_null(response);
    return response;
}

static const json_t *look_back(struct watched *member, uint32_t since_s, uint32_t until_s)
{
    return ask_members(member, 1, since_s, until_s);
}

static const json_t *row_at(const json_t *response, const char *view, size_t index)
{
    return json_array_get(json_object_get(response, view), index);
}

static int64_t requests_in(const json_t *response, const char *view)
{
    int64_t sum = 0;
    for (size_t i = 0; row_at(response, view, i) != NULL; i++)
        sum += json_get_integer(row_at(response, view, i), "requests");
    return sum;
}

TEST(resources_directories_and_tenants_each_have_a_prefix)
{
    static const char *const cases[][2] = {
        {"/registry/pods/default/web", "/registry/pods/"},
        {"/registry/cilium.io/ciliumnodes/a", "/registry/cilium.io/ciliumnodes/"},
        {"/registry/services/specs/default/web", "/registry/services/specs/"},
        {"/apisix/routes/1", "/apisix/routes/"},
        {"/tenants/example.org/a/b", "/tenants/example.org/"},
        {"shop/17", "shop/"},
        {"cart:ann:17", "cart:ann:"},
        {"motto", "(top level)"},
        {"/", "(top level)"},
        {"\x1b[2J\"\n=\xff/x", "\\x1b[2J\\x22\\x0a\\x3d\\xff/"},
    };
    struct watched member = begin_member();
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        serve_get(&member, "a", "", cases[i][0], 0);
        pass_seconds(&member, 2);
        assert_string_equal(json_get_text(row_at(look_back(&member, 2, 0), "prefixes", 0), "prefix"), cases[i][1]);
    }
    end_member(&member);
}

TEST(a_spike_stays_visible_for_fifteen_minutes)
{
    struct watched member = begin_member();
    serve_get(&member, "spike", "", "/a/b", 5 * TIME_NS_PER_S);
    for (int i = 0; i < 450; i++) {
        serve_get(&member, "steady", "", "/a/b", 0);
        pass_seconds(&member, 2);
    }
    const json_t *all = look_back(&member, 900, 0);
    assert_int_equal(json_get_integer(all, "seconds"), 900);
    assert_int_equal(requests_in(all, "clients"), 451);
    assert_string_equal(json_get_text(row_at(all, "clients", 0), "host"), "spike");
    assert_int_equal(json_get_integer(row_at(all, "slowest", 0), "time"), START_S);
    assert_int_equal(requests_in(look_back(&member, 6, 0), "clients"), 3);
    assert_int_equal(requests_in(look_back(&member, 600, 300), "clients"), 150);

    pass_seconds(&member, 20);
    assert_string_equal(json_get_text(row_at(look_back(&member, 900, 0), "clients", 0), "host"), "steady");
    pass_seconds(&member, 900);
    assert_int_equal(requests_in(look_back(&member, 900, 0), "clients"), 0);
    end_member(&member);
}

TEST(in_a_crowd_counts_are_exact_or_marked_and_a_late_culprit_comes_first)
{
    enum { HOSTS = 5000, CALLS = 60000 };
    static int64_t sent[HOSTS];
    struct watched member = begin_member();
    for (uint64_t i = 0; i < CALLS; i++) {
        uint64_t host = random_mix(i) % HOSTS;
        if (i % 50 == 0) host = 1;
        if (i > CALLS / 2 && i % 5 == 1) host = 0;
        char name[16], key[32];
        text_format(name, sizeof name, "%d", (int)host);
        text_format(key, sizeof key, "/t/%s/x", name);
        serve_get(&member, name, "app", key, 0);
        sent[host]++;
        if (i % (CALLS / 4) == CALLS / 4 - 1) pass_seconds(&member, 8);
    }

    const json_t *response = look_back(&member, 60, 0), *row;
    assert_int_equal(requests_in(response, "clients"), CALLS);
    assert_int_equal(requests_in(response, "requests"), CALLS);
    assert_string_equal(json_get_text(row_at(response, "clients", 0), "host"), "*");
    assert_string_equal(json_get_text(row_at(response, "clients", 0), "program"), "app");
    assert_string_equal(json_get_text(row_at(response, "clients", 0), "mostly"), "get in /t/*");
    assert_string_equal(json_get_text(row_at(response, "clients", 1), "host"), "0");
    assert_true(json_get_integer(row_at(response, "clients", 1), "requests") > sent[0] * 9 / 10);
    assert_string_equal(json_get_text(row_at(response, "prefixes", 1), "prefix"), "/t/0/");
    for (size_t i = 1; (row = row_at(response, "clients", i)) != NULL; i++) {
        int64_t host, count = json_get_integer(row, "requests");
        if (!bytes_parse_decimal(bytes_of_string(json_get_text(row, "host")), HOSTS, &host)) continue;
        assert_true(json_get_flag(row, "estimated") ? count <= sent[host] : count == sent[host]);
    }
    end_member(&member);
}

TEST(a_tenant_cannot_hide_behind_many_programs_and_prefixes)
{
    for (int variety = 50; variety <= 5000; variety *= 100) {
        struct watched member = begin_member();
        for (int i = 0; i < 5000; i++) {
            char key[32];
            text_format(key, sizeof key, "/shop/%d/x", i % variety);
            serve_get(&member, "hides", key, key, 0);
            if (i % 5 == 0) serve_get(&member, "honest", "", "/other/x", 0);
        }
        pass_seconds(&member, 2);
        const json_t *response = look_back(&member, 2, 0);
        assert_string_equal(json_get_text(row_at(response, "prefixes", 0), "prefix"),
                            variety == 50 ? "/shop/" : "/shop/*");
        assert_int_equal(json_get_flag(row_at(response, "prefixes", 0), "estimated"), variety > 50);
        if (variety > 50) assert_string_equal(json_get_text(row_at(response, "clients", 0), "host"), "hides");
        end_member(&member);
    }
}

TEST(a_client_dominates_only_a_busy_member_and_only_while_that_lasts)
{
    static const struct {
        int work_ms;
        bool dominates;
    } periods[] = {{10, false}, {10, false}, {1000, false}, {1000, true}, {10, false}};
    struct watched member = begin_member();
    for (size_t i = 0; i < ARRAY_COUNT(periods); i++) {
        uint64_t work = (uint64_t)periods[i].work_ms * TIME_NS_PER_MS;
        serve_get(&member, "a", "one", "/a/b", work);
        serve_get(&member, "a", "two", "/a/b", work);
        serve_get(&member, "b", "", "/a/b", work * 3 / 2);
        pass_seconds(&member, 2);
        assert_int_equal(load_find_dominant(member.api.load) != NULL, periods[i].dominates);
    }
    end_member(&member);
}

static double fraction_in(const json_t *object, const char *name)
{
    return strtod(json_number_text(json_object_get(object, name)), NULL);
}

/* The process uses a core, of which the only client that is counted explains a fifth. */
TEST(work_that_nobody_counts_is_busy_and_blames_no_bystander)
{
    struct watched member = begin_member();
    member.cpu_time = 60 * TIME_NS_PER_S; /* the startup */
    pass_seconds(&member, 2);
    for (int i = 0; i < 3; i++) {
        serve_get(&member, "bystander", "", "/a/b", 400 * TIME_NS_PER_MS);
        member.cpu_time += 2 * TIME_NS_PER_S;
        pass_seconds(&member, 2);
    }
    const json_t *response = look_back(&member, 8, 0);
    assert_float_equal(fraction_in(row_at(response, "members", 0), "busy"), 0.75, 0.01);
    assert_float_equal(fraction_in(row_at(response, "clients", 0), "share"), 0.2, 0.01);
    assert_float_equal(fraction_in(json_object_get(response, "total"), "share"), 0.2, 0.01);
    assert_null(load_find_dominant(member.api.load));

    /* Now the rest is measured, and turns out to be passwords. */
    struct load_client *culprit = load_client_new(bytes_of_string("culprit"), bytes_of_string(""));
    for (int i = 0; i < 2; i++) {
        serve_get(&member, "bystander", "", "/a/b", 400 * TIME_NS_PER_MS);
        load_count_cpu(member.api.load, culprit, LOAD_PASSWORD, 1500 * TIME_NS_PER_MS);
        member.cpu_time += 2 * TIME_NS_PER_S;
        pass_seconds(&member, 2);
    }
    load_client_unref(culprit);
    const struct load_dominant *dominant = load_find_dominant(member.api.load);
    assert_string_equal(dominant->client.host, "culprit");
    assert_true(dominant->shape == LOAD_PASSWORD && dominant->share_percent == 75);
    const json_t *first = row_at(look_back(&member, 4, 0), "clients", 0);
    assert_string_equal(json_get_text(first, "mostly"), "password hashing");
    assert_int_equal(json_get_integer(first, "requests"), 0);
    end_member(&member);
}

static void begin_three(struct watched members[static 3])
{
    for (int i = 0; i < 3; i++) {
        members[i] = begin_member();
        members[i].cpu_time = TIME_NS_PER_S; /* the startup */
        pass_seconds(&members[i], 2);
    }
}

/* Ends a period in which each member has used that much CPU time, and returns the response for it. */
static const json_t *end_period(struct watched members[static 3], const int cpu_ms[static 3])
{
    for (int i = 0; i < 3; i++) {
        members[i].cpu_time += cpu_ms[i] * TIME_NS_PER_MS;
        pass_seconds(&members[i], 2);
    }
    return ask_members(members, 3, 2, 0);
}

static void assert_client(const json_t *response, size_t rank, const char *host, double share)
{
    assert_string_equal(json_get_text(row_at(response, "clients", rank), "host"), host);
    assert_float_equal(fraction_in(row_at(response, "clients", rank), "share"), share, 0.01);

    const json_t *timeline = json_object_get(response, "timeline");
    double charted = strtod(json_number_text(row_at(row_at(timeline, "clients", rank), "busy", 0)), NULL);
    assert_float_equal(charted / strtod(json_number_text(row_at(timeline, "total", 0)), NULL), share, 0.01);
}

TEST(a_write_counts_for_all_members)
{
    struct watched members[3];
    begin_three(members);

    /* Small writes cost each member about 120 ms, most of which no model knows. The reader costs its member 40 ms. */
    serve_puts(&members[0], "writer", 1000, 100);
    serve_get(&members[1], "reader", "", "/a/b", 40 * TIME_NS_PER_MS);
    const json_t *response = end_period(members, (int[]){120, 160, 120});
    assert_client(response, 0, "writer", 0.875);
    assert_client(response, 1, "reader", 0.1);
    assert_string_equal(json_get_text(row_at(response, "prefixes", 0), "prefix"), "/written/");
    assert_float_equal(fraction_in(row_at(response, "requests", 0), "share"), 0.875, 0.01);

    /* Without any CPU time, the model alone counts large writes three times. */
    serve_puts(&members[0], "writer", 10, 2 * TIME_NS_PER_MS / LOAD_WRITE_BYTE_WORK);
    serve_get(&members[1], "reader", "", "/a/b", 40 * TIME_NS_PER_MS);
    response = end_period(members, (int[]){0, 0, 0});
    assert_client(response, 0, "writer", 0.6);
    assert_client(response, 1, "reader", 0.4);
    for (int i = 0; i < 3; i++) end_member(&members[i]);
}

TEST(a_light_writer_is_not_blamed_for_other_work)
{
    struct watched members[3];
    begin_three(members);

    /* All members are busy with snapshots. */
    serve_puts(&members[0], "writer", 4, 100);
    assert_client(end_period(members, (int[]){1500, 1500, 1500}), 0, "writer", 0);

    /* Small reads that come one at a time cost their member far more than the model says. A wake-up takes 40 us. */
    serve_puts(&members[0], "writer", 100, 100);
    for (int i = 0; i < 20000; i++) serve_get(&members[1], "reader", "", "/a/b", 0);
    const json_t *response = end_period(members, (int[]){36, 952, 32});
    assert_client(response, 0, "reader", 0.9);
    assert_client(response, 1, "writer", 0.075);
    for (int i = 0; i < 3; i++) end_member(&members[i]);
}

TEST(a_slow_request_says_where_its_time_went)
{
    struct watched member = begin_member();
    struct load_call call = {0};
    load_call_begin(&call, member.api.load, load_client_new(bytes_of_string("a"), bytes_of(NULL, 0)), 0);
    load_enter_phase(&call, LOAD_IN_CONSENSUS, 10);
    load_enter_phase(&call, LOAD_IN_QUEUE, 110);
    struct load_step step = load_step_begin(member.api.load);
    work_add(300);
    serve_get(&member, "b", "", "nested", 7777);
    load_step_end(&call, step);
    load_enter_phase(&call, LOAD_IN_SENDING, 130);
    const struct load_slow_request *slow = load_call_end(&call, 1130, 1000);
    assert_non_null(slow);
    assert_memory_equal(slow->phase_ns, ((uint64_t[]){30, 100, 300, 700}), sizeof slow->phase_ns);
    end_member(&member);
}
