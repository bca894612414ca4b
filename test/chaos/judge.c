/*
 * judge.c - checks a history of real nodes' clients with the simulator's checker (test/sim/checks/sim_history.h).
 *
 *   chaos_judge < HISTORY
 *
 * HISTORY is one JSON object: {"operations": [{"kind": "put"|"get"|"delete", "outcome": "unknown"|"done"|"nothing",
 * "client": 1, "key": 1, "value": 1, "existed": true, "revision": 1, "sent": 1, "completed": 2, "at": 0.5, "until":
 * 0.7}, …]} as in test/compat/porcupine. Keys and values are numbers. "sent" and "completed" are positions in the total order
 * of all events, and each is unique. "at" and "until" are seconds, and only appear in messages. A field that the response
 * didn't contain is omitted, or 0. Prints the checker's report.
 *
 * Exit code: 0 correct, 1 undecided for some key, 2 not a history, 3 violated.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/types.h"
#include "codec/json.h"
#include "test/sim/checks/sim_history.h"

enum { RIGHT = 0, UNDECIDED = 1, NO_HISTORY = 2, VIOLATED = 3 };

/* Returns the index of the text in the list, or -1 if it isn't there. */
static int place_of(const char *text, const char *const *texts, int count)
{
    for (int i = 0; i < count; i++) {
        if (strcmp(text, texts[i]) == 0) return i;
    }
    return -1;
}

static time_ns seconds(const json_t *object, const char *name)
{
    const json_t *value = json_object_get(object, name);
    const char *spelling = json_number_text(value);
    return (time_ns)((spelling != NULL ? strtod(spelling, NULL) : json_number_value(value)) * 1e9);
}

/* Adds an operation. Operations must be sorted by the time of sending. Returns false if the object isn't an
   operation. */
static bool add_operation(struct sim_history *history, const json_t *object)
{
    static const char *const kinds[] = {"put", "get", "delete"};
    static const char *const outcomes[] = {"unknown", "done", "nothing"};
    int kind = place_of(json_get_text(object, "kind"), kinds, 3);
    int outcome = place_of(json_get_text(object, "outcome"), outcomes, 3);
    int64_t sent = json_get_integer(object, "sent"), completed = json_get_integer(object, "completed");
    if (kind < 0 || outcome < 0 || sent <= 0 || (completed <= sent && outcome != SIM_UNKNOWN)) return false;
    uint32_t number = sim_history_send(
        history, (enum sim_operation_kind)kind, (uint32_t)json_get_integer(object, "client"),
        (uint32_t)json_get_integer(object, "key"), (uint64_t)json_get_integer(object, "value"), seconds(object, "at"));
    struct sim_operation *operation = &history->operations[number];
    operation->sent = (uint64_t)sent;
    operation->outcome = (enum sim_operation_outcome)outcome;
    operation->responded = outcome == SIM_UNKNOWN ? 0 : (uint64_t)completed;
    operation->responded_time = seconds(object, "until");
    operation->revision = json_get_integer(object, "revision");
    operation->existed = json_get_flag(object, "existed");
    return true;
}

int main(void)
{
    struct arena arena = {0};
    struct buffer text = {0}, problem = {0};
    size_t got;
    do {
        buffer_reserve(&text, 1u << 16);
        got = fread(text.data + text.size, 1, 1u << 16, stdin);
        text.size += got;
    } while (got > 0);
    const json_t *operations = json_object_get(json_parse(buffer_bytes(&text), &arena, &problem), "operations");
    if (operations == NULL) {
        if (problem.size == 0) buffer_append_string(&problem, "there are no operations");
        fprintf(stderr, "chaos_judge: %.*s\n", (int)problem.size, (const char *)problem.data);
        return NO_HISTORY;
    }
    struct sim_history history = {0};
    size_t index;
    const json_t *operation;
    json_array_foreach (operations, index, operation) {
        if (add_operation(&history, operation)) continue;
        json_append_value(&problem, operation, " ");
        fprintf(stderr, "chaos_judge: this is no operation: %.*s\n", (int)problem.size, (const char *)problem.data);
        return NO_HISTORY;
    }
    arena_free(&arena);
    buffer_free(&text);

    struct sim_verdict verdict;
    sim_history_check(&history, &verdict);
    uint32_t count = history.count;
    sim_history_free(&history);
    if (verdict.violated) {
        printf("%s\n", verdict.text);
        return VIOLATED;
    }
    printf("%" PRIu32 " operations, %" PRIu32 " keys undecided\n", count, verdict.keys_undecided);
    return verdict.keys_undecided == 0 ? RIGHT : UNDECIDED;
}
