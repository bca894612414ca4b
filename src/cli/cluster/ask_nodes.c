#include "cli/cluster/ask_nodes.h"
#include "codec/utf8.h"

#include "base/mem.h"
#include "cli/remote.h"
#include "cli/terminal.h"

struct node_clients {
    struct session *session;
    struct client *clients[CLIENT_ENDPOINTS_MAX];
    uint32_t count;
};

struct node_query {
    struct node_response *response;
    struct session *session;
    uint32_t *missing; /* number of answers that haven't come */
};

static char *copy_as_string(struct bytes text)
{
    char *copy = mem_alloc(text.size + 1);
    if (text.size > 0) memcpy(copy, text.data, text.size);
    copy[text.size] = '\0';
    return copy;
}

static void query_nodes_on_response(void *user, struct bytes body)
{
    ((struct node_query *)user)->response->text = copy_as_string(body);
}

static void query_nodes_on_close(void *user, const struct client_outcome *outcome)
{
    struct node_query *call = user;
    struct node_response *response = call->response;
    response->error = outcome->error;
    if (response->text == NULL) response->text = copy_as_string(outcome->text);
    if (response->error != ERR_OK) utf8_sanitize(response->text);
    client_endpoint_text(outcome->endpoint, response->endpoint);
    (*call->missing)--;
    session_wake(call->session);
}

static time_ns query_nodes_poll(void *user)
{
    struct node_clients *all = user;
    time_ns deadline = TIME_NS_NEVER;
    for (uint32_t i = 0; i < all->count; i++) {
        time_ns own = client_process(all->clients[i]);
        if (own < deadline) deadline = own;
    }
    return deadline;
}

uint32_t query_nodes(const struct remote_options *options, const char *path,
                     struct node_response out[CLIENT_ENDPOINTS_MAX])
{
    static const struct client_handler handler = {.message = query_nodes_on_response, .closed = query_nodes_on_close};
    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    struct node_clients all = {.session = remote_connect(options, false)};
    if (all.session == NULL) return 0;
    all.count = remote_endpoints(options, endpoints);
    uint32_t missing = all.count;
    struct node_query calls[CLIENT_ENDPOINTS_MAX];
    for (uint32_t i = 0; i < all.count; i++) {
        out[i] = (struct node_response){0};
        calls[i] = (struct node_query){&out[i], all.session, &missing};
        struct client_request request = {.method = "GET",
                                         .path = path,
                                         .handler = &handler,
                                         .user = &calls[i],
                                         .timeout = session_timeout(all.session),
                                         .once = true,
                                         .idempotent = true};
        all.clients[i] = session_connect(all.session, &endpoints[i], 1);
        client_end(client_open(all.clients[i], &request));
    }
    session_set_background_work(all.session, query_nodes_poll, &all);
    while (missing > 0) session_wait(all.session, TIME_NS_NEVER);
    for (uint32_t i = 0; i < all.count; i++) client_free(all.clients[i]);
    session_free(all.session);
    return all.count;
}

void node_responses_free(struct node_response *responses, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) mem_free(responses[i].text);
}
