/*
 * fixture.h - the API over the log and store of a cluster with one member, without disk or network, and one client.
 */
#ifndef CORACLE_TEST_API_FIXTURE_H
#define CORACLE_TEST_API_FIXTURE_H

#include "api/routes.h"

struct fixture {
    struct kv *kv;
    struct replog *replog;
    struct replog_effects effects;
    struct kv_results results; /* results of the last command */
    uint64_t requests;

    /* host.log shows the log's own status only if `shows_log` is set. Otherwise a test may set host.log, and `members`,
       which it points to. */
    struct configuration members;
    bool shows_log;
    struct api_host host;
    struct api api;
    struct http1_parser *parser;
    struct api_call call;
    struct buffer out;
    uint32_t refreshed; /* how many times the host's stats were refreshed */

    /* The result of the next proposal or read. If `failing` is set, only commands of that kind get this result. */
    enum error error;
    enum command_kind failing;
    /* The first wait of the last request. API_DONE if there was none. */
    enum api_wait wait;
    enum command_kind proposed; /* kind of the last command; 0 for none, or for a change of the members */
};

void fixture_open(struct fixture *fixture);
void fixture_close(struct fixture *fixture);

/* Sends raw bytes that hold one request, runs the log, and returns the complete response, NUL-terminated. JSON from
   REST ends with a newline, which is checked here and removed. */
const char *fixture_send(struct fixture *fixture, struct bytes request);
/* Sends a request line such as "GET /x", with a body if that isn't NULL. Returns the same as fixture_send. */
const char *fixture_request(struct fixture *fixture, const char *line, const char *body);
/* Returns the response's body. */
const char *fixture_body(const struct fixture *fixture);
int fixture_status(const struct fixture *fixture);

/* Proposes a command, and returns its result, or `error` if that is set. The fixture owns the outcome until the next
   command, or until the test takes it. */
struct kv_result fixture_apply(struct fixture *fixture, struct entry *entry);
struct kv_outcome *fixture_take_outcome(struct fixture *fixture);
/* Ends a loop iteration of the log. */
void fixture_end_iteration(struct fixture *fixture);

/* Returns the store. A test may change it without the log. */
struct store *fixture_store(const struct fixture *fixture);
void fixture_put(struct fixture *fixture, struct bytes key, struct bytes value);
void fixture_raise_alarm(struct fixture *fixture, struct alarm alarm);
/* Applies a change of the users, which must succeed. */
void fixture_change_users(struct fixture *fixture, const struct users_change *change);
/* Enables authentication with two users: root, and ann, whose role `all` may read and write all keys. Returns ann. */
struct caller fixture_enable_auth(struct fixture *fixture);
/* Returns true if a view keeps a revision readable. */
bool fixture_has_view(const struct fixture *fixture);
/* Compacts enough history to invalidate all views. */
void fixture_lose_views(struct fixture *fixture);

#endif
