/*
 * peer_questions.h - the calls that wait for the other members' responses to a question (API_ASK_PEERS).
 *
 * Questions bypass consensus, and are never repeated. They overlap, so a frozen member delays each call only once.
 */
#ifndef CORACLE_SERVER_PEER_QUESTIONS_H
#define CORACLE_SERVER_PEER_QUESTIONS_H

#include "api/api.h"

#define PEER_QUESTIONS_TIMEOUT TIME_NS_PER_S

/* The owner sets the first two fields, and zeroes the rest. */
struct peer_questions {
    uint32_t (*send)(void *user, uint64_t number, struct bytes question, member_id *asked); /* as member_ask_peers */
    void *user;

    uint32_t count, capacity;
    struct pending_question {
        uint64_t number;
        time_ns deadline;
        member_id awaited[MEMBERS_MAX];
        uint32_t awaited_count;
        struct buffer responses; /* api_append_peer_response */
    } * items;                   /* the oldest first */
};

void peer_questions_free(struct peer_questions *questions);

/* Sends the question, which is borrowed. */
void peer_questions_add(struct peer_questions *questions, uint64_t number, struct bytes text, time_ns now);
/* Copies a response, unless it is late, repeated, or from a member that wasn't asked. */
void peer_questions_receive(struct peer_questions *questions, uint64_t number, member_id from, struct bytes response);
/* Returns true with the result of a finished question; the caller frees out->outcome. Call it in each loop iteration
   until it returns false, and at peer_questions_deadline. */
bool peer_questions_poll(struct peer_questions *questions, time_ns now, struct kv_result *out);
time_ns peer_questions_deadline(const struct peer_questions *questions);

#endif
