/*
 * Reading and changing the membership, with /v1/cluster/members and etcd's Cluster service. The cluster has the single
 * member node-1, whose log applies the changes.
 */
#include <stdio.h>

#include <jansson.h>

#include "../unit.h"
#include "api/etcd/etcd.h"
#include "fixture.h"

#define MEMBERS "/v1/cluster/members"

static struct fixture fixture;

static int setup(void **state)
{
    (void)state;
    fixture_open(&fixture);
    fixture.shows_log = true;
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    fixture_close(&fixture);
    return 0;
}

/* ---- requests and responses ---- */

/* Sends a request, and returns the response's object. The caller frees it with json_decref. */
static json_t *request_json(const char *line, const char *body, int status)
{
    fixture_request(&fixture, line, body);
    if (fixture_status(&fixture) != status) fail_msg("%s: %s", line, fixture_body(&fixture));
    json_t *object = json_loads(fixture_body(&fixture), JSON_REJECT_DUPLICATES, NULL);
    assert_non_null(object);
    return object;
}

static const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "";
}

static void assert_rejected(const char *line, const char *body, enum error error, const char *message)
{
    json_t *object = request_json(line, body, error_http_status(error));
    const json_t *problem = json_object_get(object, "error");
    assert_string_equal(text_of(problem, "code"), error_code(error));
    if (strstr(text_of(problem, "message"), message) == NULL) fail_msg("%s: %s", line, text_of(problem, "message"));
    json_decref(object);
}

/* Returns the member with this ID from a response. */
static const json_t *member_of(const json_t *object, const char *id)
{
    size_t i;
    const json_t *member;
    json_array_foreach (json_object_get(object, "members"), i, member) {
        if (strcmp(text_of(member, "member_id"), id) == 0) return member;
    }
    return NULL;
}

/* Adds a member, and copies its ID. */
static void add(const char *body, char id[static 17])
{
    json_t *object = request_json("POST " MEMBERS, body, 200);
    snprintf(id, 17, "%s", text_of(object, "member_id"));
    assert_non_null(member_of(object, id));
    json_decref(object);
}

static json_t *request_for_member(const char *method, const char *id, const char *rest, const char *body, int status)
{
    char line[128];
    snprintf(line, sizeof line, "%s " MEMBERS "/%s%s", method, id, rest);
    return request_json(line, body, status);
}

/* ---- REST ---- */

TEST_WITH(test_a_member_is_added_moved_and_removed, setup, teardown)
{
    char id[17];
    add("{\"peer_urls\":[\"http://10.0.0.4:6666\"]}", id);

    json_t *object = request_json("GET " MEMBERS, NULL, 200);
    assert_null(json_object_get(object, "member_id"));
    assert_int_equal(json_array_size(json_object_get(object, "members")), 2);
    const json_t *member = member_of(object, id);
    assert_string_equal(text_of(member, "node_id"), ""); /* empty until the member starts */
    assert_string_equal(text_of(member, "rpc_address"), "10.0.0.4:6666");
    assert_true(json_is_true(json_object_get(member, "joining")));
    assert_true(json_is_false(json_object_get(member, "learner")));
    json_decref(object);

    object = request_for_member("PUT", id, "", "{\"peer_urls\":[\"10.0.0.5:6667\"]}", 200);
    assert_string_equal(text_of(object, "member_id"), id);
    assert_string_equal(text_of(member_of(object, id), "rpc_address"), "10.0.0.5:6667");
    json_decref(object);

    object = request_for_member("DELETE", id, "", NULL, 200);
    assert_string_equal(text_of(object, "member_id"), id);
    assert_null(member_of(object, id));
    json_decref(object);
    object = request_for_member("DELETE", id, "", NULL, 404);
    json_decref(object);
}

TEST_WITH(test_a_successor_inherits_the_address, setup, teardown)
{
    char id[17];
    add("{\"replaces\":\"node-1\"}", id);
    json_t *object = request_json("GET " MEMBERS, NULL, 200);
    assert_string_equal(text_of(member_of(object, id), "rpc_address"), "10.0.0.1:6666");
    const json_t *old = json_array_get(json_object_get(object, "members"), 0);
    assert_string_equal(text_of(member_of(object, id), "replaces"), text_of(old, "member_id"));
    json_decref(object);
}

TEST_WITH(test_a_successor_may_have_another_address, setup, teardown)
{
    char id[17];
    add("{\"replaces\":\"node-1\",\"peer_urls\":[\"10.0.0.4:6666\"]}", id);
    json_t *object = request_json("GET " MEMBERS, NULL, 200);
    assert_string_equal(text_of(member_of(object, id), "rpc_address"), "10.0.0.4:6666");
    json_decref(object);
}

TEST_WITH(test_promoting, setup, teardown)
{
    char id[17], line[128];
    add("{\"peer_urls\":[\"10.0.0.4:1\"],\"learner\":true}", id);
    json_t *object = request_json("GET " MEMBERS, NULL, 200);
    assert_true(json_is_true(json_object_get(member_of(object, id), "learner")));
    assert_null(json_object_get(member_of(object, id), "joining"));
    json_decref(object);
    snprintf(line, sizeof line, "POST " MEMBERS "/%s/promote", id);
    assert_rejected(line, NULL, ERR_LEARNER_BEHIND, "hasn't caught up");
    assert_rejected("POST " MEMBERS "/node-1/promote", NULL, ERR_NOT_A_LEARNER, "is already a voter");
    assert_rejected("POST " MEMBERS, "{\"peer_urls\":[\"10.0.0.5:1\"],\"learner\":true}", ERR_TOO_MANY_LEARNERS,
                    "max-learners");
}

TEST_WITH(test_members_that_block_an_upgrade, setup, teardown)
{
    char id[17];
    add("{\"peer_urls\":[\"10.0.0.4:1\"],\"learner\":true}", id);
    fixture.host.version = "0.3.1";
    assert_rejected("POST /v1/cluster/upgrade", NULL, ERR_OLD_MEMBERS,
                    " is unreachable: all members must be reachable");
    fixture.host.member.peers[0] =
        (struct peer_stats){.id = strtoull(id, NULL, 16), .reachable = true, .version = "0.2.4"};
    fixture.host.member.peer_count = 1;
    assert_rejected("POST /v1/cluster/upgrade", NULL, ERR_OLD_MEMBERS, " runs 0.2.4: all members must be reachable");
}

TEST_WITH(test_an_upgrade_is_finished, setup, teardown)
{
    fixture.host.version = "0.3.1";
    /* The leader itself runs an older release. */
    assert_rejected("POST /v1/cluster/upgrade", NULL, ERR_OLD_MEMBERS, "older release");
    assert_rejected("POST /v1/cluster/upgrade", "{\"release\":\"0.4\"}", ERR_OLD_MEMBERS, "older release");
    assert_rejected("POST /v1/cluster/upgrade", "{\"release\":\"new\"}", ERR_BAD_REQUEST, "a release like");
    assert_rejected("POST /v1/cluster/upgrade", "{\"version\":\"0.4\"}", ERR_BAD_REQUEST, "release");
    fixture.host.version = "0.0.9";
    json_t *object = request_json("POST /v1/cluster/upgrade", NULL, 200);
    assert_string_equal(text_of(object, "cluster_release"), "0.0");
    json_decref(object);
    json_decref(request_json("GET /v1/cluster/upgrade", NULL, 405));
}

TEST_WITH(test_invalid_requests, setup, teardown)
{
    static const struct {
        const char *line, *body;
        enum error error;
        const char *message;
    } cases[] = {
        {"POST " MEMBERS, "", ERR_BAD_JSON, "the body is empty"},
        {"POST " MEMBERS, "{}", ERR_BAD_REQUEST, "\"peer_urls\" is missing"},
        {"POST " MEMBERS, "{\"peer_urls\":[]}", ERR_BAD_REQUEST, "one to four URLs"},
        {"POST " MEMBERS, "{\"peer_urls\":\"a:1\"}", ERR_BAD_REQUEST, "one to four URLs"},
        {"POST " MEMBERS, "{\"peer_urls\":[1]}", ERR_BAD_REQUEST, "one to four URLs"},
        {"POST " MEMBERS, "{\"peer_urls\":[\"a\"]}", ERR_BAD_REQUEST, "one to four URLs"},
        {"POST " MEMBERS, "{\"peer_urls\":[\"https://a:1\"]}", ERR_BAD_REQUEST, "one to four URLs"},
        {"POST " MEMBERS, "{\"peer_urls\":[\"a:1\",\"a:2\",\"a:3\",\"a:4\",\"a:5\"]}", ERR_BAD_REQUEST,
         "one to four URLs"},
        {"POST " MEMBERS, "{\"peer_url\":[\"a:1\"]}", ERR_BAD_REQUEST, "did you mean \"peer_urls\"?"},
        {"POST " MEMBERS, "{\"learner\":1}", ERR_BAD_REQUEST, "true or false"},
        {"POST " MEMBERS, "{\"replaces\":\"node-9\"}", ERR_NO_MEMBER,
         "unknown member \"node-9\"; the members are node-1"},
        {"POST " MEMBERS, "{\"peer_urls\":[\"10.0.0.1:6666\"]}", ERR_URL_IN_USE, "peer URL"},
        {"PUT " MEMBERS "/node-1", "{\"learner\":true}", ERR_BAD_REQUEST, "\"learner\""},
        {"PUT " MEMBERS "/node-9", "{\"peer_urls\":[\"a:1\"]}", ERR_NO_MEMBER, "the members are node-1"},
        {"DELETE " MEMBERS "/node-9", NULL, ERR_NO_MEMBER, "the members are node-1"},
        {"DELETE " MEMBERS "/node-1", NULL, ERR_LAST_VOTER, "would remove the last voter"},
        {"DELETE " MEMBERS "/node-1?force=true", NULL, ERR_LAST_VOTER, "would remove the last voter"},
        {"DELETE " MEMBERS "/node-1?force=yes", NULL, ERR_BAD_REQUEST, "force"},
        {"DELETE " MEMBERS "/%zz", NULL, ERR_BAD_REQUEST, ""},
        {"PUT " MEMBERS "/node-1?force=true", "{}", ERR_BAD_REQUEST, "unknown parameter \"force\""},
        {"DELETE " MEMBERS, NULL, ERR_BAD_METHOD, ""},
        {"GET " MEMBERS "/node-1", NULL, ERR_BAD_METHOD, ""},
        {"GET " MEMBERS "/node-1/promote", NULL, ERR_BAD_METHOD, ""},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++)
        assert_rejected(cases[i].line, cases[i].body, cases[i].error, cases[i].message);
    assert_int_equal(replog_members(fixture.replog)->index, 0); /* no rejected request has changed the members */
}

/* ---- etcd's service Cluster, as JSON ---- */

TEST_WITH(test_etcd_adds_updates_and_removes, setup, teardown)
{
    json_t *object = request_json("POST /v3/cluster/member/add", "{\"peerURLs\":[\"http://10.0.0.4:2380\"]}", 200);
    const json_t *added = json_object_get(object, "member");
    char id[32], body[128];
    snprintf(id, sizeof id, "%s", text_of(added, "ID"));
    assert_string_not_equal(id, "");
    assert_null(json_object_get(added, "name"));
    assert_null(json_object_get(added, "isLearner")); /* the member will be promoted automatically */
    assert_null(json_object_get(added, "clientURLs"));
    assert_string_equal(json_string_value(json_array_get(json_object_get(added, "peerURLs"), 0)),
                        "http://10.0.0.4:2380");
    assert_int_equal(json_array_size(json_object_get(object, "members")), 2);
    json_decref(object);

    snprintf(body, sizeof body, "{\"ID\":\"%s\",\"peerURLs\":[\"http://a:1\",\"http://b:2\"]}", id);
    object = request_json("POST /v3/cluster/member/update", body, 200);
    added = json_array_get(json_object_get(object, "members"), 1);
    assert_int_equal(json_array_size(json_object_get(added, "peerURLs")), 2);
    json_decref(object);

    snprintf(body, sizeof body, "{\"ID\":\"%s\"}", id);
    object = request_json("POST /v3/cluster/member/remove", body, 200);
    assert_int_equal(json_array_size(json_object_get(object, "members")), 1);
    json_decref(object);
    object = request_json("POST /v3/cluster/member/remove", body, 404);
    assert_string_equal(text_of(object, "message"), "etcdserver: member not found");
    json_decref(object);
}

TEST_WITH(test_etcd_lists, setup, teardown)
{
    for (unsigned linearizable = 0; linearizable <= 1; linearizable++) {
        json_t *object =
            request_json("POST /v3/cluster/member/list", linearizable ? "{\"linearizable\":true}" : "{}", 200);
        assert_int_equal(fixture.wait, linearizable ? API_READ : API_DONE);
        assert_null(json_object_get(json_object_get(object, "header"), "revision"));
        const json_t *member = json_array_get(json_object_get(object, "members"), 0);
        assert_string_equal(text_of(member, "name"), "node-1");
        json_decref(object);
    }
}

static void assert_etcd_rejects(const char *method, const char *body, int status, const char *message)
{
    char line[64];
    snprintf(line, sizeof line, "POST /v3/cluster/member/%s", method);
    fixture_request(&fixture, line, body);
    json_t *object = json_loads(fixture_body(&fixture), 0, NULL);
    assert_string_equal(text_of(object, "message"), message);
    assert_int_equal(json_integer_value(json_object_get(object, "code")), status);
    json_decref(object);
}

/* Clients compare these texts. */
TEST_WITH(test_etcd_errors, setup, teardown)
{
    static const char bad_urls[] = "etcdserver: given member URLs are invalid";
    assert_etcd_rejects("add", "{}", 3, bad_urls);
    assert_etcd_rejects("add", "{\"peerURLs\":[\"10.0.0.4:2380\"]}", 3, bad_urls);
    assert_etcd_rejects("add", "{\"peerURLs\":[\"http://10.0.0.4\"]}", 3, bad_urls);
    assert_etcd_rejects("update", "{\"ID\":\"1\",\"peerURLs\":[\"x\"]}", 3, bad_urls);
    assert_etcd_rejects("add", "{\"peerURLs\":[\"http://10.0.0.1:6666\"]}", 9, "etcdserver: Peer URLs already exists");
    assert_etcd_rejects("update", "{\"ID\":\"1\",\"peerURLs\":[\"http://a:1\"]}", 5, "etcdserver: member not found");
    assert_etcd_rejects("promote", "{\"ID\":\"1\"}", 5, "etcdserver: member not found");
    static const struct {
        enum error error;
        int status;
        const char *message;
    } cases[] = {
        {ERR_MEMBER_EXISTS, 9, "etcdserver: member ID already exist"},
        {ERR_NOT_A_LEARNER, 9, "etcdserver: can only promote a learner member"},
        {ERR_LEARNER_BEHIND, 9, "etcdserver: can only promote a learner member which is in sync with leader"},
        {ERR_TOO_MANY_LEARNERS, 9, "etcdserver: too many learner members in cluster"},
        {ERR_LAST_VOTER, 9, "etcdserver: re-configuration failed due to not enough started members"},
        {ERR_UNHEALTHY, 14, "etcdserver: unhealthy cluster"},
        {ERR_NO_LEADER, 14, "etcdserver: no leader"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        fixture.error = cases[i].error;
        assert_etcd_rejects("promote", "{\"ID\":\"1\"}", cases[i].status, cases[i].message);
    }
}

/* etcd's learners serve only status requests and serializable ranges. */
TEST_WITH(test_learners_reject_most, setup, teardown)
{
    static const struct {
        const char *path, *body;
        bool responded;
    } cases[] = {
        {"/v3/maintenance/status", "{}", true},
        {"/v3/kv/range", "{\"key\":\"YQ==\",\"serializable\":true}", true},
        {"/v3/kv/range", "{\"key\":\"YQ==\"}", false},
        {"/v3/kv/put", "{\"key\":\"YQ==\"}", false},
        {"/v3/cluster/member/list", "{}", false},
        {"/v3/lease/grant", "{\"TTL\":\"60\"}", false},
    };
    /* The only member of a cluster is never a learner, but these requests don't need other members. */
    struct configuration *members = (struct configuration *)(uintptr_t)replog_members(fixture.replog);
    members->items[0].role = MEMBER_LEARNER;
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        char line[64];
        snprintf(line, sizeof line, "POST %s", cases[i].path);
        json_t *object = request_json(line, cases[i].body, cases[i].responded ? 200 : 400);
        if (!cases[i].responded)
            assert_string_equal(text_of(object, "message"), "etcdserver: rpc not supported for learner");
        assert_int_equal(json_is_true(json_object_get(object, "isLearner")), i == 0);
        json_decref(object);
    }
}

TEST_WITH(test_a_status_has_an_error_until_the_member_has_caught_up, setup, teardown)
{
    fixture.api.caught_up = false;
    json_t *status = request_json("POST /v3/maintenance/status", "{}", 200);
    json_t *errors = json_object_get(status, "errors");
    assert_int_equal(json_array_size(errors), 1);
    assert_string_equal(json_string_value(json_array_get(errors, 0)), "the member is catching up");
    json_decref(status);

    fixture.api.caught_up = true;
    status = request_json("POST /v3/maintenance/status", "{}", 200);
    assert_null(json_object_get(status, "errors"));
    json_decref(status);
}

int main(void)
{
    json_object_seed(1);
    return unit_run(NULL, NULL);
}
