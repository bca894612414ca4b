#include "api/api.h"

#include "../unit.h"
#include "fixture.h"

static struct fixture fixture;

static int setup(void **state)
{
    (void)state;
    fixture_open(&fixture);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    fixture_close(&fixture);
    return 0;
}

static void assert_response(const char *line, enum api_wait wait, int status, const char *body)
{
    const char *response = fixture_request(&fixture, line, NULL);
    if (fixture_status(&fixture) != status || strcmp(fixture_body(&fixture), body) != 0) {
        fail_msg("%s\ngave %s\nnot %d %s", line, response, status, body);
    }
    assert_int_equal(fixture.wait, wait);
}

#define HEALTHY "{\"health\":\"true\",\"reason\":\"\"}"
#define UNHEALTHY(reason) "{\"health\":\"false\",\"reason\":\"" reason "\"}"

TEST_WITH(test_health, setup, teardown)
{
    assert_response("GET /health", API_READ, 200, HEALTHY);
    assert_response("GET /health?serializable=false", API_READ, 200, HEALTHY);
    assert_response("GET /health?serializable=true", API_DONE, 200, HEALTHY);
    fixture.error = ERR_TIMEOUT;
    assert_response("GET /health", API_READ, 503,
                    UNHEALTHY("RANGE ERROR:the request timed out; its outcome is unknown"));
    assert_response("GET /health?serializable=true", API_DONE, 200, HEALTHY);
}

TEST_WITH(test_health_without_leader, setup, teardown)
{
    fixture.host.log.raft.leader = 0;
    assert_response("GET /health", API_DONE, 503, UNHEALTHY("RAFT NO LEADER"));
    assert_response("GET /health?serializable=true", API_DONE, 200, HEALTHY);
}

TEST_WITH(test_health_alarms, setup, teardown)
{
    fixture.host.log.disk_full = true;
    assert_response("GET /health", API_DONE, 503, UNHEALTHY("ALARM NOSPACE"));
    assert_response("GET /health?serializable=true", API_DONE, 503, UNHEALTHY("ALARM NOSPACE"));
    assert_response("GET /health?exclude=NOSPACE", API_READ, 200, HEALTHY);
    assert_response("GET /health?exclude=CORRUPT", API_DONE, 503, UNHEALTHY("ALARM NOSPACE"));
    assert_response("GET /health?exclude=CORRUPT&exclude=NOSPACE", API_READ, 200, HEALTHY);
    assert_response("GET /health?exclude=CORRUPT&serializable=true&exclude=NOSPACE", API_DONE, 200, HEALTHY);
    assert_response("GET /health?exclude=&exclude", API_DONE, 503, UNHEALTHY("ALARM NOSPACE"));
    assert_response("GET /health?exclude=nospace", API_DONE, 503, UNHEALTHY("ALARM NOSPACE"));
    fixture.host.log.disk_full = false;
    fixture.host.log.diverged = true;
    assert_response("GET /health", API_DONE, 503, UNHEALTHY("ALARM CORRUPT"));
    assert_response("GET /health?exclude=NOSPACE", API_DONE, 503, UNHEALTHY("ALARM CORRUPT"));
    assert_response("GET /health?exclude=CORRUPT", API_READ, 200, HEALTHY);
}

TEST_WITH(test_health_during_startup_and_shutdown, setup, teardown)
{
    fixture.host.shutting_down = true;
    assert_response("GET /health", API_DONE, 503, UNHEALTHY("SHUTTING DOWN"));
    fixture.host.shutting_down = false;
    fixture.api.kv = NULL;
    assert_response("GET /health", API_DONE, 503, UNHEALTHY("WAITING FOR MEMBERS"));
    assert_response("GET /health?serializable=true", API_DONE, 503, UNHEALTHY("WAITING FOR MEMBERS"));
}

TEST_WITH(test_livez, setup, teardown)
{
    assert_response("GET /livez", API_DONE, 200, "ok\n");
    assert_response("GET /livez/", API_DONE, 200, "ok\n");
    assert_response("GET /livez?verbose", API_DONE, 200, "[+]serializable_read ok\nok\n");
    assert_response("GET /livez?exclude=serializable_read&verbose", API_DONE, 200, "ok\n");
    assert_response("GET /livez/serializable_read", API_DONE, 200, "ok\n");
    assert_response("GET /livez/serializable_read?verbose", API_DONE, 200, "[+]serializable_read ok\nok\n");
}

/* /livez fails only for a problem that a restart would fix, and never because of other members. */
TEST_WITH(test_livez_needs_no_cluster, setup, teardown)
{
    fixture.host.log.raft.leader = 0;
    fixture.host.log.raft.role = RAFT_FOLLOWER;
    fixture.host.log.disk_full = true;
    fixture.host.log.diverged = true;
    fixture.host.shutting_down = true;
    fixture.error = ERR_NO_LEADER;
    assert_response("GET /livez", API_DONE, 200, "ok\n");
    fixture.api.kv = NULL;
    assert_response("GET /livez", API_DONE, 200, "ok\n");
}

TEST_WITH(test_readyz, setup, teardown)
{
    assert_response("GET /readyz", API_READ, 200, "ok\n");
    assert_response("GET /readyz?verbose", API_READ, 200,
                    "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\n"
                    "[+]not_shutting_down ok\nok\n");
    assert_response("GET /readyz?verbose&exclude=linearizable_read", API_DONE, 200,
                    "[+]data_corruption ok\n[+]serializable_read ok\n[+]non_learner ok\n[+]not_shutting_down ok\nok\n");
    assert_response("GET /readyz?verbose&exclude=unknown", API_READ, 200,
                    "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\n"
                    "[+]not_shutting_down ok\nok\n");
    assert_response("GET /readyz/linearizable_read?verbose", API_READ, 200, "[+]linearizable_read ok\nok\n");
    assert_response("GET /readyz/data_corruption", API_DONE, 200, "ok\n");
    /* `exclude` applies only to the list of all checks. A check that is requested by name always runs. */
    assert_response("GET /readyz/data_corruption?verbose&exclude=data_corruption", API_DONE, 200,
                    "[+]data_corruption ok\nok\n");
}

TEST_WITH(test_readyz_failures, setup, teardown)
{
    fixture.error = ERR_TIMEOUT;
    assert_response("GET /readyz", API_READ, 503,
                    "[+]data_corruption ok\n[+]serializable_read ok\n"
                    "[-]linearizable_read failed: the request timed out; its outcome is unknown\n"
                    "[+]non_learner ok\n[+]not_shutting_down ok\n");
    assert_response("GET /readyz?exclude=linearizable_read", API_DONE, 200, "ok\n");
    fixture.error = ERR_OK;

    fixture.host.log.raft.leader = 0; /* the check fails without waiting for a leader */
    assert_response("GET /readyz/linearizable_read", API_DONE, 503,
                    "[-]linearizable_read failed: no leader is known; retry later\n");
    fixture.host.log.raft.leader = 1;

    fixture.host.log.diverged = true;
    assert_response("GET /readyz/data_corruption", API_DONE, 503,
                    "[-]data_corruption failed: this node's data has diverged from its peers\n");
    assert_response("GET /readyz?exclude=data_corruption", API_READ, 200, "ok\n");
    fixture.host.log.diverged = false;

    fixture.members.count = 2;
    fixture.members.items[0] = (struct configured_member){.id = 5, .role = MEMBER_LEARNER};
    fixture.members.items[1] = (struct configured_member){.id = fixture.host.log.self};
    assert_response("GET /readyz/non_learner", API_DONE, 200, "ok\n");
    fixture.members.items[1].role = MEMBER_LEARNER;
    assert_response("GET /readyz/non_learner", API_DONE, 503, "[-]non_learner failed: the node is a learner\n");
    /* A new member's vote counts once the member that it replaces has left. */
    fixture.members.items[1] = (struct configured_member){.id = fixture.host.log.self, .role = MEMBER_JOINING};
    assert_response("GET /readyz/non_learner", API_DONE, 503, "[-]non_learner failed: the node is not a voter yet\n");
    fixture.members.items[1] = (struct configured_member){.id = fixture.host.log.self, .replaces = 5};
    assert_response("GET /readyz/non_learner", API_DONE, 503,
                    "[-]non_learner failed: the member that this node replaces hasn't left yet\n");
    fixture.members.count = 0;
    fixture.host.log.recovering = true;
    assert_response("GET /readyz/non_learner", API_DONE, 503,
                    "[-]non_learner failed: the node lost data, and doesn't vote until it has caught up\n");
    fixture.host.log.recovering = false;

    fixture.host.shutting_down = true;
    assert_response("GET /readyz?exclude=linearizable_read", API_DONE, 503,
                    "[+]data_corruption ok\n[+]serializable_read ok\n[+]non_learner ok\n"
                    "[-]not_shutting_down failed: the node is shutting down\n");
    fixture.host.shutting_down = false;

    fixture.api.kv = NULL;
    assert_response("GET /readyz/serializable_read", API_DONE, 503,
                    "[-]serializable_read failed: not ready: waiting for the other members\n");
}

TEST_WITH(test_readyz_names_the_obstacle, setup, teardown)
{
    fixture.host.log.raft.leader = 0;
    fixture.host.member.obstacle =
        (struct obstacle){OBSTACLE_DATA_LOST, .missing = "node-3", .advice = "Do this.", .command = "coracle recover"};
    assert_response("GET /readyz/linearizable_read", API_DONE, 503,
                    "[-]linearizable_read failed: no leader is known; retry later\n"
                    "reason: data_lost: no leader; a majority of the members may have lost data, and can't vote\n"
                    "missing: node-3\nadvice: Do this.\ncommand: coracle recover\n");
    assert_response("GET /livez", API_DONE, 200, "ok\n");
}

TEST_WITH(test_headers, setup, teardown)
{
    assert_string_equal(fixture_request(&fixture, "GET /livez", NULL),
                        "HTTP/1.1 200 OK\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: 3\r\n"
                        "X-Content-Type-Options: nosniff\r\n\r\nok\n");
    fixture.host.log.raft.leader = 0;
    assert_non_null(strstr(fixture_request(&fixture, "GET /readyz", NULL), "\r\nRetry-After: 1\r\n"));
    assert_non_null(strstr(fixture_request(&fixture, "GET /health", NULL), "\r\nRetry-After: 1\r\n"));
}
