#include "server/peer_questions.h"

#include "base/check.h"
#include "base/mem.h"

static void remove_question(struct peer_questions *questions, uint32_t index)
{
    struct pending_question *question = &questions->items[index];
    buffer_free(&question->responses);
    questions->count--;
    memmove(question, question + 1, (questions->count - index) * sizeof *question);
}

void peer_questions_free(struct peer_questions *questions)
{
    while (questions->count > 0) remove_question(questions, questions->count - 1);
    mem_free(questions->items);
}

void peer_questions_add(struct peer_questions *questions, uint64_t number, struct bytes text, time_ns now)
{
    CHECK(text.size <= PEER_QUESTION_BYTES_MAX);
    struct pending_question question = {.number = number};
    question.awaited_count = questions->send(questions->user, number, text, question.awaited);
    question.deadline = question.awaited_count > 0 ? now + PEER_QUESTIONS_TIMEOUT : now;
    MEM_APPEND(questions->items, questions->count, questions->capacity, question);
}

void peer_questions_receive(struct peer_questions *questions, uint64_t number, member_id from, struct bytes response)
{
    for (uint32_t i = 0; i < questions->count; i++) {
        struct pending_question *question = &questions->items[i];
        if (question->number != number) continue;
        for (uint32_t slot = 0; slot < question->awaited_count; slot++) {
            if (question->awaited[slot] != from) continue;
            question->awaited[slot] = question->awaited[--question->awaited_count];
            api_append_peer_response(&question->responses, from, response);
            return;
        }
    }
}

static struct kv_result result_of_question(const struct pending_question *question)
{
    struct kv_outcome *outcome = mem_alloc_zero(sizeof *outcome);
    size_t size = question->responses.size;
    if (size > 0)
        outcome->text = bytes_of(memcpy(arena_alloc(&outcome->arena, size), question->responses.data, size), size);
    return (struct kv_result){.request = question->number, .outcome = outcome};
}

bool peer_questions_poll(struct peer_questions *questions, time_ns now, struct kv_result *out)
{
    for (uint32_t i = 0; i < questions->count; i++) {
        struct pending_question *question = &questions->items[i];
        if (question->awaited_count > 0 && now < question->deadline) continue;
        *out = result_of_question(question);
        remove_question(questions, i);
        return true;
    }
    return false;
}

time_ns peer_questions_deadline(const struct peer_questions *questions)
{
    time_ns deadline = TIME_NS_NEVER;
    for (uint32_t i = 0; i < questions->count; i++) deadline = time_earlier(deadline, questions->items[i].deadline);
    return deadline;
}
