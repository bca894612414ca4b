/*
 * `coracle member`: the requests that each command sends to a node, and how it handles the responses. The node is a
 * thread that returns canned responses.
 */
#include <stdlib.h>
#include <unistd.h>

#include <arpa/inet.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "../unit.h"
#include "base/types.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "http/grpc.h"

#define RESPONSES_MAX 8

/* ---- the node ---- */

struct response {
    int status;
    const char *body;
};

static struct {
    int listener;
    char endpoint[64];
    const struct response *responses;
    char requested[RESPONSES_MAX][512]; /* "POST /path {body}" */
    uint32_t request_count;
    pthread_t thread;
} node;

/* Removes the join token's key from a request, since it is random. */
static void redact_join_token(char *requested)
{
    char *token = strstr(requested, ",\"token_key\"");
    if (token != NULL) snprintf(token, 2, "}");
}

static void response(void *user, struct http2_stream *stream, const struct http1_request *request)
{
    static const char *const methods[] = {
        [HTTP1_GET] = "GET", [HTTP1_POST] = "POST", [HTTP1_PUT] = "PUT", [HTTP1_DELETE] = "DELETE"};
    const struct response *given = &node.responses[node.request_count];
    struct bytes path = request->path, query = request->query, body = request->body;
    (void)user;
    if (bytes_equal(path, bytes_of_string("/version"))) { /* the client only waits for this server's preface */
        http2_respond(stream, &(struct http_response){.status = 200, .content_type = "text/plain"}, bytes_of("", 0));
        return;
    }
    char *requested = node.requested[node.request_count++];
    snprintf(requested, sizeof node.requested[0], "%s %.*s%s%.*s%s%.*s", methods[request->method], (int)path.size,
             (const char *)path.data, query.size > 0 ? "?" : "", (int)query.size, (const char *)query.data,
             body.size > 0 ? " " : "", (int)body.size, (const char *)body.data);
    redact_join_token(requested);
    const struct http_response head = {
        .status = given->status, .content_type = "application/json", .body_bytes = strlen(given->body)};
    http2_respond(stream, &head, bytes_of_string(given->body));
}

static void respond_and_close(void *user, struct http2_stream *stream, uint32_t error)
{
    (void)user, (void)stream, (void)error;
}

/* Serves one connection at a time until all responses are sent. */
static void *serve(void *unused)
{
    static const struct grpc_handler handler = {.http_request = response, .closed = respond_and_close};
    struct http2_limits limits = http2_limits_default();
    while (node.responses[node.request_count].status != 0) {
        int connection = accept(node.listener, NULL, NULL);
        struct http2 *grpc = grpc_new(&limits, &handler, NULL, 0);
        uint8_t text[4096];
        for (ssize_t size; (size = read(connection, text, sizeof text)) > 0;) {
            struct buffer out = {0};
            http2_feed(grpc, bytes_of(text, (size_t)size), UINT64_MAX, 0);
            http2_out(grpc, &out, SIZE_MAX, 0);
            if (out.size > 0) assert_int_equal(write(connection, out.data, out.size), out.size);
            buffer_free(&out);
        }
        http2_free(grpc);
        close(connection);
    }
    return unused;
}

static int open_node(void **state)
{
    (void)state;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    node.listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(node.listener, (struct sockaddr *)&address, size), 0);
    assert_int_equal(listen(node.listener, 8), 0);
    assert_int_equal(getsockname(node.listener, (struct sockaddr *)&address, &size), 0);
    snprintf(node.endpoint, sizeof node.endpoint, "--endpoints=127.0.0.1:%u", ntohs(address.sin_port));
    return 0;
}

static int close_node(void **state)
{
    (void)state;
    return close(node.listener);
}

/* ---- the command ---- */

static char printed[2][4096]; /* output to stdout and stderr */

static void take_output(FILE *file, char *out)
{
    rewind(file);
    size_t size = fread(out, 1, sizeof printed[0] - 1, file);
    out[size] = 0;
    fclose(file);
}

static const char *command = "member";

/* Runs "coracle member WORD …" while the node returns these responses. Status 0 terminates the list. Returns the exit
   code. */
static int run(const char *line, const struct response *responses)
{
    char text[256], *words[16];
    int count = 0;
    snprintf(text, sizeof text, "%s", line);
    for (char *word = strtok(text, " "); word != NULL; word = strtok(NULL, " ")) words[count++] = word;
    words[count++] = node.endpoint;
    node.responses = responses;
    node.request_count = 0;
    assert_int_equal(pthread_create(&node.thread, NULL, serve, NULL), 0);

    FILE *files[] = {tmpfile(), tmpfile()};
    int kept[2];
    fflush(stdout);
    for (int i = 0; i < 2; i++) {
        kept[i] = dup(i + 1);
        dup2(fileno(files[i]), i + 1);
    }
    int exit_code = call_command(command, count, words);
    fflush(stdout);
    for (int i = 0; i < 2; i++) {
        dup2(kept[i], i + 1);
        close(kept[i]);
        take_output(files[i], printed[i]);
    }
    pthread_join(node.thread, NULL);
    return exit_code;
}

/* Parts of responses. */
#define MEMBER(id, name, rest)                                                                                         \
    "{\"node_id\":\"" name "\",\"member_id\":\"000000000000000" id "\",\"rpc_address\":\"10.0.0." id                   \
    ":6666\",\"api_address\":\"10.0.0." id ":7777\",\"key_id\":\"0123456789abcdef0123456789abcde" id "\"" rest "}"
#define MEMBERS(rows) "{\"member_id\":\"0000000000000004\",\"members\":[" rows "]}"

/* ---- the request of each command ---- */

TEST(each_command_is_one_request)
{
    static const struct {
        const char *line, *requested, *printed;
    } cases[] = {
        {"add 10.0.0.4:6666", "POST /v1/cluster/members {\"peer_urls\":[\"10.0.0.4:6666\"]}",
         "added 0000000000000004; start its node within an hour, on an empty data directory, with --join=10.0.0.1:6666 "
         "--join-token=cjt1"},
        {"add a:1,b:2 --learner --force",
         "POST /v1/cluster/members {\"peer_urls\":[\"a:1\",\"b:2\"],\"learner\":true,\"force\":true}",
         "added 0000000000000004; start its node within an hour, on an empty data directory, with --join=10.0.0.1:6666 "
         "--join-token=cjt1"},
        {"remove node-4", "DELETE /v1/cluster/members/node-4", "removed 0000000000000004\n"},
        {"remove 0000000000000004 --force", "DELETE /v1/cluster/members/0000000000000004?force=true",
         "removed 0000000000000004\n"},
        {"remove a/promote?x", "DELETE /v1/cluster/members/a%2Fpromote%3Fx", "removed 0000000000000004\n"},
        {"update node-4 10.0.0.5:1", "PUT /v1/cluster/members/node-4 {\"peer_urls\":[\"10.0.0.5:1\"]}",
         "changed 0000000000000004\n"},
        {"promote node-4", "POST /v1/cluster/members/node-4/promote", "promoted 0000000000000004\n"},
        {"promote node-4 --json", "POST /v1/cluster/members/node-4/promote",
         "{\"member_id\": \"0000000000000004\", \"members\": []}\n"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        bool adds = strncmp(cases[i].line, "add", 3) == 0; /* the command asks for the members first */
        static const struct response now = {200, MEMBERS(MEMBER("1", "node-1", ",\"reachable\":true"))},
                                     done = {200, MEMBERS()};
        assert_int_equal(
            run(cases[i].line, (struct response[]){adds ? now : done, adds ? done : (struct response){0}, {0}}),
            CLI_OK);
        assert_string_equal(node.requested[adds], cases[i].requested);
        assert_memory_equal(printed[0], cases[i].printed, strlen(cases[i].printed) + !adds); /* a token follows */
        assert_string_equal(printed[1], "");
    }
}

/* The joining node couldn't authenticate the cluster. */
TEST(no_member_is_added_without_a_key_id_for_its_token)
{
    static const struct response responses[] = {{200, MEMBERS("{\"node_id\":\"a\",\"key_id\":\"00\"}")}, {0}};
    assert_int_equal(run("add 10.0.0.4:6666", responses), CLI_FAILED);
    assert_string_equal(printed[0], "");
    assert_non_null(strstr(printed[1], "can't create a join token"));
}

TEST(an_upgrade_is_finished_by_one_request)
{
    static const struct response good[] = {{200, "{\"cluster_release\":\"0.3\",\"members\":[]}"}, {0}};
    static const struct response bad[] = {{409, "{\"error\":{\"code\":\"old_members\",\"message\":\"x is old\"}}"},
                                          {0}};
    command = "upgrade";
    assert_int_equal(run("finish", good), CLI_OK);
    assert_non_null(strstr(node.requested[0], "POST /v1/cluster/upgrade {\"release\":\"0."));
    assert_string_equal(printed[0], "the cluster is at release 0.3\n");
    assert_int_equal(run("finish", bad), CLI_FAILED);
    assert_non_null(strstr(printed[1], "x is old"));
    command = "member";
}

TEST(the_list_shows_each_role)
{
    static const struct response responses[] = {
        {200,
         MEMBERS(MEMBER("1", "node-1", ",\"is_leader\":true,\"reachable\":true") "," MEMBER(
             "2", "node-2",
             ",\"reachable\":true") "," MEMBER("3", "node-3",
                                               ",\"learner\":true") "," MEMBER("4", "node-4",
                                                                               ",\"joining\":true") "," MEMBER("5", "",
                                                                                                               ",\"join"
                                                                                                               "ing\":"
                                                                                                               "tru"
                                                                                                               "e"))},
        {0}};
    assert_int_equal(run("list", responses), CLI_OK);
    assert_string_equal(node.requested[0], "GET /v1/cluster/members");
    assert_string_equal(printed[0], "ID                NAME    STATE        REACHABLE  PEER ADDRESS   CLIENT ADDRESS\n"
                                    "0000000000000001  node-1  leader       yes        10.0.0.1:6666  10.0.0.1:7777\n"
                                    "0000000000000002  node-2  voter        yes        10.0.0.2:6666  10.0.0.2:7777\n"
                                    "0000000000000003  node-3  learner      no         10.0.0.3:6666  10.0.0.3:7777\n"
                                    "0000000000000004  node-4  catching up  no         10.0.0.4:6666  10.0.0.4:7777\n"
                                    "0000000000000005  -       not started  no         10.0.0.5:6666  10.0.0.5:7777\n");
}

TEST(rejections_are_passed_on)
{
    static const struct response unknown[] = {
        {404, "{\"error\":{\"code\":\"member_not_found\",\"message\":\"unknown member \\\"x\\\"\"}}"}, {0}};
    assert_int_equal(run("remove x", unknown), CLI_NOT_FOUND);
    assert_non_null(strstr(printed[1], "unknown member \"x\" (member_not_found, 127.0.0.1:"));
    static const struct response last[] = {
        {409, "{\"error\":{\"code\":\"last_voter\",\"message\":\"the cluster would end\"}}"}, {0}};
    assert_int_equal(run("remove node-1 --json", last), CLI_FAILED);
    assert_non_null(strstr(printed[0], "\"code\": \"last_voter\""));
}

TEST(wrong_arguments_send_no_request)
{
    static const char *const lines[] = {"add",     "remove",  "remove a b", "update a",
                                        "promote", "replace", "list a",     "add a:1 --forced"};
    for (size_t i = 0; i < ARRAY_COUNT(lines); i++) {
        assert_int_equal(run(lines[i], (struct response[]){{0}}), CLI_USAGE);
        assert_string_equal(printed[0], "");
        assert_string_not_equal(printed[1], "");
    }
}

/* ---- replace ---- */

#define OLD MEMBER("3", "node-3", "")
#define SUCCESSOR(name, rest) MEMBER("4", name, ",\"replaces\":\"0000000000000003\"" rest)

TEST(a_replacement_is_followed_to_its_end)
{
    static const struct response responses[] = {{200, MEMBERS(OLD)},
                                                {200, MEMBERS(OLD "," SUCCESSOR("", ",\"joining\":true"))},
                                                {200, MEMBERS(OLD "," SUCCESSOR("", ",\"joining\":true"))},
                                                {200, MEMBERS(OLD "," SUCCESSOR("node-3", ",\"joining\":true"))},
                                                {200, MEMBERS(OLD "," SUCCESSOR("node-3", ""))},
                                                {200, MEMBERS(MEMBER("4", "node-3", ""))},
                                                {0}};
    assert_int_equal(run("replace node-3 --with=10.0.0.4:6666", responses), CLI_OK);
    assert_string_equal(
        node.requested[1],
        "POST /v1/cluster/members {\"peer_urls\":[\"10.0.0.4:6666\"],\"replaces\":\"0000000000000003\"}");
    assert_string_equal(node.requested[5], "GET /v1/cluster/members");
    assert_string_equal(printed[1], "waiting for the new node: start it with its join token\n"
                                    "the new member is catching up\n"
                                    "the new member is a voter; removing the old one\n"
                                    "done: the old member has left\n");
}

/* The command was interrupted and runs again. No second member is added. */
TEST(a_replacement_that_has_begun_is_not_begun_again)
{
    static const struct response responses[] = {{200, MEMBERS(OLD "," SUCCESSOR("node-3", ",\"joining\":true"))},
                                                {200, MEMBERS(MEMBER("4", "node-3", ""))},
                                                {0}};
    assert_int_equal(run("replace node-3", responses), CLI_OK);
    assert_string_equal(node.requested[1], "GET /v1/cluster/members");
    assert_string_equal(printed[1], "done: the old member has left\n");
    assert_int_equal(run("replace node-9", (struct response[]){{200, MEMBERS(OLD)}, {0}}), CLI_NOT_FOUND);
    assert_non_null(strstr(printed[1], "member \"node-9\" not found"));
}

TEST(a_replacement_can_continue_in_the_background)
{
    static const struct response responses[] = {{200, MEMBERS(OLD)}, {200, MEMBERS(OLD "," SUCCESSOR("", ""))}, {0}};
    assert_int_equal(run("replace node-3 --detach", responses), CLI_OK);
    assert_string_equal(node.requested[1], "POST /v1/cluster/members {\"replaces\":\"0000000000000003\"}");
}

int main(void)
{
    return unit_run(open_node, close_node);
}
