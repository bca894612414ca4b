#include "server/peer_questions.h"

#include "base/check.h"
#include "base/mem.h"

static void remove_question(struct peer_questions *questions, uint32_t index)
{
    struct peer_question *question = &questions->items[index];
    buffer_free(&question->text);
    buffer_free(&question->responses);
    questions->count--;
    memmove(question, question + 1, (questions->count - index) * sizeof *question);
}

void peer_questions_free(struct peer_questions *questions)
{
    while (questions->count > 0) remove_question(questions, 0);
}

enum error peer_questions_add(struct peer_questions *questions, uint64_t number, struct bytes text, time_ns now)
{
    CHECK(text.size <= PEER_QUESTION_BYTES_MAX);
    if (questions->count == PEER_QUESTIONS_MAX) return ERR_OVERLOADED;

    struct peer_question *question = &questions->items[questions->count++];
    *question = (struct peer_question){.number = number, .deadline = now + PEER_QUESTIONS_TIMEOUT};
    buffer_set(&question->text, text);
    return ERR_OK;
}

void peer_questions_receive(struct peer_questions *questions, uint64_t number, member_id from, struct bytes response)
{
    for (uint32_t i = 0; i < questions->count; i++) {
        struct peer_question *question = &questions->items[i];
        if (question->number != number) continue;
        for (uint32_t slot = 0; slot < question->awaited_count; slot++) {
            if (question->awaited[slot] != from) continue;
            question->awaited[slot] = question->awaited[--question->awaited_count];
            api_append_peer_response(&question->responses, from, response);
            return;
        }
    }
}

static struct kv_result result_of_question(const struct peer_question *question)
{
    struct kv_outcome *outcome = mem_alloc_zero(sizeof *outcome);
    outcome->response.kind = TXN_NESTED;
    size_t size = question->responses.size;
    if (size > 0)
        outcome->text = bytes_of(memcpy(arena_alloc(&outcome->arena, size), question->responses.data, size), size);
    return (struct kv_result){.request = question->number, .outcome = outcome};
}

bool peer_questions_poll(struct peer_questions *questions, time_ns now, struct kv_result *out)
{
    for (uint32_t i = 0; i < questions->count; i++) {
        struct peer_question *question = &questions->items[i];
        if (!question->is_sent && !timer_is_running(questions->pause, now)) {
            question->is_sent = true;
            question->awaited_count =
                questions->send(questions->user, question->number, buffer_bytes(&question->text), question->awaited);
            timer_set(&questions->pause, now + PEER_QUESTIONS_INTERVAL);
        }

        bool is_complete = question->is_sent && question->awaited_count == 0;
        if (!is_complete && now < question->deadline) continue;
        *out = result_of_question(question);
        remove_question(questions, i);
        return true;
    }
    return false;
}

time_ns peer_questions_deadline(const struct peer_questions *questions)
{
    if (questions->count == 0) return TIME_NS_NEVER;
    time_ns timeout = questions->items[0].deadline;
    return questions->items[questions->count - 1].is_sent ? timeout : time_earlier(timeout, questions->pause.at);
}
