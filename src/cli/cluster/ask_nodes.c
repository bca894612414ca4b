#include "cli/cluster/ask_nodes.h"
#include "codec/utf8.h"

#include "base/mem.h"
#include "cli/remote.h"
#include "cli/terminal.h"

struct asked {
    struct session *session;
    struct client *clients[CLIENT_ENDPOINTS_MAX];
    uint32_t count;
};

struct call {
    struct node_response *response;
    struct session *session;
    uint32_t *missing; /* number of answers that haven't come */
};

static char *copy_text(struct bytes text)
{
    char *copy = mem_alloc(text.size + 1);
    if (text.size > 0) memcpy(copy, text.data, text.size);
    copy[text.size] = '\0';
    return copy;
}

static void ask_nodes_answered(void *user, struct bytes body)
{
    ((struct call *)user)->response->text = copy_text(body);
}

static void ask_nodes_closed(void *user, const struct client_outcome *outcome)
{
    struct call *call = user;
    struct node_response *response = call->response;
    response->error = outcome->error;
    if (response->text == NULL) response->text = copy_text(outcome->text);
    if (response->error != ERR_OK) utf8_sanitize(response->text);
    client_endpoint_text(outcome->endpoint, response->endpoint);
    (*call->missing)--;
    session_wake(call->session);
}

static time_ns ask_nodes_turn(void *user)
{
    struct asked *asked = user;
    time_ns deadline = TIME_NS_NEVER;
    for (uint32_t i = 0; i < asked->count; i++) {
        time_ns own = client_turn(asked->clients[i]);
        if (own < deadline) deadline = own;
    }
    return deadline;
}

uint32_t ask_nodes(const struct remote_options *options, const char *path,
                   struct node_response out[CLIENT_ENDPOINTS_MAX])
{
    static const struct client_handler handler = {.message = ask_nodes_answered, .closed = ask_nodes_closed};
    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    struct asked asked = {.session = remote_connect(options, false)};
    if (asked.session == NULL) return 0;
    asked.count = remote_endpoints(options, endpoints);
    uint32_t missing = asked.count;
    struct call calls[CLIENT_ENDPOINTS_MAX];
    for (uint32_t i = 0; i < asked.count; i++) {
        out[i] = (struct node_response){0};
        calls[i] = (struct call){&out[i], asked.session, &missing};
        struct client_request request = {.method = "GET",
                                         .path = path,
                                         .handler = &handler,
                                         .user = &calls[i],
                                         .timeout = session_timeout(asked.session),
                                         .once = true,
                                         .idempotent = true};
        asked.clients[i] = session_connect(asked.session, &endpoints[i], 1);
        client_end(client_open(asked.clients[i], &request));
    }
    session_set_background_work(asked.session, ask_nodes_turn, &asked);
    while (missing > 0) session_wait(asked.session, TIME_NS_NEVER);
    for (uint32_t i = 0; i < asked.count; i++) client_free(asked.clients[i]);
    session_free(asked.session);
    return asked.count;
}

void node_responses_free(struct node_response *responses, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) mem_free(responses[i].text);
}
