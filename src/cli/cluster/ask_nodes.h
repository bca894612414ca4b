/*
 * ask_nodes.h - sends one REST request to several nodes at once, and waits for all answers.
 */
#ifndef CORACLE_CLI_CLUSTER_ASK_NODES_H
#define CORACLE_CLI_CLUSTER_ASK_NODES_H

#include "cli/remote.h"

struct node_response {
    enum error error;
    char *text; /* the body of the answer, or else the reason why there is none; owned */
    char endpoint[CLIENT_ENDPOINT_TEXT_BYTES];
};

/* Sends GET `path` to each endpoint of the options. Stores the answers in the same order, and returns their number.
   Returns 0 after printing what is wrong with the endpoints, the user or the certificates: then the command exits with
   CLI_USAGE. */
uint32_t query_nodes(const struct remote_options *options, const char *path,
                     struct node_response out[CLIENT_ENDPOINTS_MAX]);
/* Frees the texts. Answers that are all zeros are allowed. */
void node_responses_free(struct node_response *responses, uint32_t count);

#endif
