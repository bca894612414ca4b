/*
 * peer_questions.h - the calls that wait for the other members' responses to a question (API_ASK_PEERS).
 *
 * Questions bypass consensus, and are never repeated. They overlap, so a frozen member delays each call only once.
 * Their number bounds this member's memory, and the interval between them bounds the work of its peers.
 */
#ifndef CORACLE_SERVER_PEER_QUESTIONS_H
#define CORACLE_SERVER_PEER_QUESTIONS_H

#include "api/api.h"
#include "base/timer.h"

#define PEER_QUESTIONS_MAX 16u
#define PEER_QUESTIONS_INTERVAL (25 * TIME_NS_PER_MS)
#define PEER_QUESTIONS_TIMEOUT TIME_NS_PER_S

/* The owner sets the first two fields, and zeroes the rest. */
struct peer_questions {
    uint32_t (*send)(void *user, uint64_t number, struct bytes question, member_id *asked); /* as member_ask_peers */
    void *user;

    struct timer pause; /* no question is sent while it runs */
    uint32_t count;
    struct peer_question {
        uint64_t number;
        time_ns deadline;
        struct buffer text;
        bool is_sent;
        member_id awaited[MEMBERS_MAX];
        uint32_t awaited_count;
        struct buffer responses; /* api_append_peer_response */
    } items[PEER_QUESTIONS_MAX]; /* the oldest first */
};

void peer_questions_free(struct peer_questions *questions);

/* Queues a copy of the question. Returns ERR_OVERLOADED if PEER_QUESTIONS_MAX are in flight. */
enum error peer_questions_add(struct peer_questions *questions, uint64_t number, struct bytes text, time_ns now);
/* Copies a response, unless it is late, repeated, or from a member that wasn't asked. */
void peer_questions_receive(struct peer_questions *questions, uint64_t number, member_id from, struct bytes response);
/* Sends a question if one is due. Returns true with the result of a finished one; the caller frees out->outcome. Call
   it in each loop iteration until it returns false, and at peer_questions_deadline. */
bool peer_questions_poll(struct peer_questions *questions, time_ns now, struct kv_result *out);
time_ns peer_questions_deadline(const struct peer_questions *questions);

#endif
