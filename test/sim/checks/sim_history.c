#include "test/sim/checks/sim_history.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "base/random.h"

void sim_history_free(struct sim_history *history)
{
    mem_free(history->operations);
    *history = (struct sim_history){0};
}

uint32_t sim_history_send(struct sim_history *history, enum sim_operation_kind kind, uint32_t client, uint32_t key,
                          uint64_t value, time_ns now)
{
    MEM_GROW(history->operations, history->count, history->capacity);
    history->operations[history->count] = (struct sim_operation){
        .kind = kind, .client = client, .key = key, .value = value, .sent = ++history->event_count, .sent_time = now};
    return history->count++;
}

struct sim_operation *sim_history_respond(struct sim_history *history, uint32_t number,
                                          enum sim_operation_outcome outcome, time_ns now)
{
    struct sim_operation *operation = &history->operations[number];
    operation->outcome = outcome;
    operation->responded = ++history->event_count;
    operation->responded_time = now;
    return operation;
}

void sim_history_inherit(struct sim_history *history, uint32_t key, uint64_t value, store_revision mod_revision,
                         store_revision create_revision, int64_t version)
{
    uint32_t number = sim_history_send(history, SIM_PUT, 0, key, value, 0);
    struct sim_operation *put = sim_history_respond(history, number, SIM_DONE, 0);
    put->revision = mod_revision;
    put->create_revision = create_revision;
    put->version = version;
}

/* ---- describing a violation ---- */

__attribute__((format(printf, 2, 3))) static void append_text(struct sim_verdict *verdict, const char *format, ...)
{
    size_t size = strlen(verdict->text);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(verdict->text + size, sizeof verdict->text - size, format, arguments);
    va_end(arguments);
}

static void append_operation(struct sim_verdict *verdict, const struct sim_operation *operation)
{
    static const char *const kinds[] = {"put", "get", "delete"};
    append_text(verdict, "\n  %.6f s client-%u %s key %u", (double)operation->sent_time / 1e9, operation->client + 1,
                kinds[operation->kind], operation->key);
    if (operation->kind == SIM_PUT) append_text(verdict, " = %llu", (unsigned long long)operation->value);
    if (operation->conditional) append_text(verdict, " if mod %lld", (long long)operation->expected);
    if (operation->outcome == SIM_UNKNOWN) {
        append_text(verdict, ": unknown");
        if (operation->revision != 0) append_text(verdict, ", but revision %lld", (long long)operation->revision);
        return;
    }
    append_text(verdict, ": at %.6f s", (double)operation->responded_time / 1e9);
    if (operation->outcome == SIM_REJECTED) {
        append_text(verdict, " rejected");
    } else if (operation->kind == SIM_GET && operation->value == 0) {
        append_text(verdict, " not found");
        if (operation->revision != 0) append_text(verdict, " at revision %lld", (long long)operation->revision);
    } else if (operation->kind == SIM_GET) {
        append_text(verdict, " %llu", (unsigned long long)operation->value);
        if (operation->mod_revision != 0) append_text(verdict, " mod %lld", (long long)operation->mod_revision);
        if (operation->create_revision != 0)
            append_text(verdict, " create %lld", (long long)operation->create_revision);
        if (operation->version != 0) append_text(verdict, " version %lld", (long long)operation->version);
        if (operation->revision != 0) append_text(verdict, " at revision %lld", (long long)operation->revision);
    } else {
        append_text(verdict, " revision %lld%s", (long long)operation->revision,
                    operation->kind == SIM_DELETE && !operation->existed ? ", key not found" : "");
    }
}

/* ---- revisions, over all keys ---- */

/* Returns true if the operation certainly changed something. */
static bool has_own_revision(const struct sim_operation *operation)
{
    if (operation->kind == SIM_GET) return false;
    if (operation->outcome == SIM_UNKNOWN) return operation->revision != 0;
    return operation->outcome == SIM_DONE && (operation->kind == SIM_PUT || operation->existed);
}

static bool has_revision(const struct sim_operation *operation)
{
    return has_own_revision(operation) || (operation->outcome == SIM_DONE && operation->kind == SIM_DELETE);
}

static int by_revision(const void *a, const void *b)
{
    const struct sim_operation *left = *(const struct sim_operation *const *)a;
    const struct sim_operation *right = *(const struct sim_operation *const *)b;
    if (left->revision != right->revision) return left->revision < right->revision ? -1 : 1;
    bool left_own = has_own_revision(left), right_own = has_own_revision(right);
    if (left_own != right_own) return left_own ? -1 : 1;
    return left->sent < right->sent ? -1 : 1;
}

static int by_sent(const void *a, const void *b)
{
    const struct sim_operation *left = *(const struct sim_operation *const *)a;
    const struct sim_operation *right = *(const struct sim_operation *const *)b;
    return left->sent < right->sent ? -1 : 1;
}

static int by_responded(const void *a, const void *b)
{
    const struct sim_operation *left = *(const struct sim_operation *const *)a;
    const struct sim_operation *right = *(const struct sim_operation *const *)b;
    return left->responded < right->responded ? -1 : 1;
}

static void check_revisions(const struct sim_history *history, struct sim_verdict *verdict)
{
    const struct sim_operation **sent = mem_alloc((history->count + 1) * sizeof *sent);
    const struct sim_operation **responded = mem_alloc((history->count + 1) * sizeof *responded);
    uint32_t count = 0;
    for (uint32_t i = 0; i < history->count; i++) {
        if (has_revision(&history->operations[i])) sent[count++] = &history->operations[i];
    }
    memcpy(responded, sent, count * sizeof *sent);
    qsort(responded, count, sizeof *responded, by_revision);
    for (uint32_t i = 1; i < count && !verdict->violated; i++) {
        /* If several operations have one revision, at most one of them may have changed something. */
        const struct sim_operation *a = responded[i - 1], *b = responded[i];
        if (a->revision != b->revision || !has_own_revision(a) || !has_own_revision(b)) continue;
        verdict->violated = true;
        append_text(verdict, "two writes were acknowledged with the same revision:");
        append_operation(verdict, a);
        append_operation(verdict, b);
    }
    qsort(sent, count, sizeof *sent, by_sent);
    qsort(responded, count, sizeof *responded, by_responded);
    const struct sim_operation *highest = NULL;
    uint32_t first = 0; /* skip operations without a response */
    while (first < count && responded[first]->responded == 0) first++;
    for (uint32_t i = 0, j = first; i < count && !verdict->violated; i++) {
        for (; j < count && responded[j]->responded < sent[i]->sent; j++) {
            if (highest == NULL || responded[j]->revision > highest->revision) highest = responded[j];
        }
        if (highest == NULL) continue;
        if (sent[i]->revision > highest->revision) continue;
        if (sent[i]->revision == highest->revision && !has_own_revision(sent[i])) continue;
        verdict->violated = true;
        append_text(verdict, "a write's revision isn't above one that was acknowledged before the write was sent:");
        append_operation(verdict, highest);
        append_operation(verdict, sent[i]);
    }
    mem_free(sent);
    mem_free(responded);
}

/* ---- one key ---- */

/* An operation's invocation or response, in a list sorted by time. */
struct event {
    const struct sim_operation *operation;
    uint64_t at;
    struct event *response; /* for an invocation: its response, or NULL */
    bool is_response;
    uint8_t alike;       /* enum alike */
    uint32_t alike_rank; /* position among the operations of the same `alike` */
    struct event *previous, *next;
};

struct register_state {
    uint64_t value;          /* 0 if the key doesn't exist */
    store_revision revision; /* the mod revision, or a lower limit for it if revision_known isn't set */
    store_revision create;   /* the same for the create revision, from version 2 on */
    int64_t version;
    bool revision_known, create_known;
};

/*
 * These rules keep the search short without missing a solution:
 *
 *   - writes with a known revision happen in the order of their revisions;
 *   - a get that fits happens at once, because it changes nothing and delays no other operation;
 *   - puts of unknown outcome that no get saw are interchangeable, so they are tried in the order in which they were
 *     sent. The same applies to deletes of unknown outcome. Such a delete isn't tried at all if there is nothing to
 *     delete.
 */
enum alike { ALIKE_NONE, ALIKE_PUT, ALIKE_DELETE, ALIKE_COUNT };

struct step {
    struct event *event;
    struct register_state before;
    uint64_t before_set;
    uint32_t before_known;
};

/* A set of 64-bit hashes. */
struct hash_set {
    uint64_t *slots;
    size_t capacity, count;
};

/* Returns false if the set contained the hash already. */
static bool hash_set_add(struct hash_set *set, uint64_t hash)
{
    if (hash == 0) hash = 1;
    if (set->count * 2 >= set->capacity) {
        struct hash_set larger = {.capacity = set->capacity == 0 ? 256 : set->capacity * 4};
        larger.slots = mem_alloc_zero(larger.capacity * sizeof *larger.slots);
        for (size_t i = 0; i < set->capacity; i++) {
            if (set->slots[i] != 0) hash_set_add(&larger, set->slots[i]);
        }
        mem_free(set->slots);
        *set = larger;
    }
    size_t index = (size_t)(hash & (set->capacity - 1));
    while (set->slots[index] != 0) {
        if (set->slots[index] == hash) return false;
        index = (index + 1) & (set->capacity - 1);
    }
    set->slots[index] = hash;
    set->count++;
    return true;
}

/* Hashes the set of linearized operations and the resulting state. The parts get different salts, because event
   numbers, values and revisions are all small integers. */
static uint64_t hash_of(uint64_t set, const struct register_state *state)
{
    uint64_t value = random_mix(state->value ^ UINT64_C(0x7661) << 48);
    uint64_t revision = random_mix((uint64_t)state->revision ^ UINT64_C(0x7265) << 48);
    uint64_t create = random_mix((uint64_t)state->create ^ UINT64_C(0x6372) << 48);
    uint64_t version = random_mix((uint64_t)state->version ^ UINT64_C(0x7665) << 48);
    uint64_t known = (uint64_t)state->revision_known << 1 | (uint64_t)state->create_known;
    return random_mix(set ^ value ^ revision ^ create ^ version ^ known << 60);
}

/* Compares a reported revision (0: none) with `*least`, which is exact if `*known` is set, and otherwise a lower bound.
   On a match, the revision becomes known. */
static bool matches_revision(store_revision reported, store_revision *least, bool *known)
{
    if (reported == 0) return true;
    if (*known ? reported != *least : reported < *least) return false;
    *least = reported;
    *known = true;
    return true;
}

static bool apply_get(const struct sim_operation *get, struct register_state *state)
{
    if (get->value != state->value) return false;
    if (get->value == 0) return true;
    if (get->version != 0 && get->version != state->version) return false;
    if (!matches_revision(get->mod_revision, &state->revision, &state->revision_known)) return false;
    if (state->version == 1) return matches_revision(get->create_revision, &state->revision, &state->revision_known);
    return matches_revision(get->create_revision, &state->create, &state->create_known) &&
           state->create < state->revision;
}

/* Returns true if the condition holds. Then the revision that it expects becomes known. */
static bool condition_holds(const struct sim_operation *put, struct register_state *state)
{
    if (state->value == 0 || put->expected == 0) return state->value == 0 && put->expected == 0;
    return matches_revision(put->expected, &state->revision, &state->revision_known);
}

/* Returns true if the operation can happen in this state. Then *state becomes the state after it. */
static bool apply_operation(const struct sim_operation *operation, struct register_state *state)
{
    if (operation->kind == SIM_GET) return apply_get(operation, state);
    bool done = operation->outcome == SIM_DONE, exists = state->value != 0;
    if (operation->kind == SIM_DELETE) {
        if (done && operation->existed != exists) return false;
        if (!done && operation->revision != 0 && !exists) return false;
        if (!exists) {
            if (done && operation->revision < state->revision) return false;
            if (done) state->revision = operation->revision;
            return true;
        }
    }
    if (operation->conditional && !condition_holds(operation, state)) return false;
    /* The operation changes something, so it has a revision of its own. */
    store_revision least = state->revision + 1;
    bool known = operation->revision != 0;
    if (known && operation->revision < least) return false;
    struct register_state before = *state;
    *state = (struct register_state){.revision = known ? operation->revision : least, .revision_known = known};
    if (operation->kind == SIM_DELETE) {
        state->revision_known = true; /* no response reports it, so it needn't be tracked */
        return true;
    }
    state->value = operation->value;
    state->version = before.version + 1;
    if (operation->version != 0) { /* the key is inherited */
        state->version = operation->version;
        state->create = operation->create_revision;
        state->create_known = true;
    } else if (before.version == 1) {
        state->create = before.revision;
        state->create_known = before.revision_known;
    } else if (before.version > 1) {
        state->create = before.create;
        state->create_known = before.create_known;
    }
    return true;
}

static void unlink_event(struct event *event)
{
    event->previous->next = event->next;
    if (event->next != NULL) event->next->previous = event->previous;
}

static void relink_event(struct event *event)
{
    event->previous->next = event;
    if (event->next != NULL) event->next->previous = event;
}

static bool seen_by_get(const struct sim_operation *const *operations, uint32_t count, uint64_t value)
{
    for (uint32_t i = 0; i < count; i++) {
        if (operations[i]->kind == SIM_GET && operations[i]->value == value) return true;
    }
    return false;
}

static int by_event_time(const void *a, const void *b)
{
    const struct event *left = a, *right = b;
    return left->at < right->at ? -1 : left->at > right->at;
}

/* Appends all invocations and responses to the list at `head`. Returns the number of responses. */
static uint32_t list_events(const struct sim_operation *const *operations, uint32_t count, struct event *event_count,
                            struct event *head)
{
    uint32_t listed = 0, responses = 0, ranks[ALIKE_COUNT] = {0};
    for (uint32_t i = 0; i < count; i++) {
        const struct sim_operation *operation = operations[i];
        bool open = operation->outcome == SIM_UNKNOWN && operation->revision == 0;
        struct event sending = {.operation = operation, .at = operation->sent};
        if (open && operation->kind == SIM_DELETE) sending.alike = ALIKE_DELETE;
        if (open && operation->kind == SIM_PUT && !operation->conditional &&
            !seen_by_get(operations, count, operation->value)) {
            sending.alike = ALIKE_PUT;
        }
        if (sending.alike != ALIKE_NONE) sending.alike_rank = ranks[sending.alike]++;
        event_count[listed++] = sending;
        if (open) continue;
        /* An operation that has no response but is known to have happened did so before the end of the history. */
        uint64_t at = operation->outcome == SIM_UNKNOWN ? UINT64_MAX : operation->responded;
        event_count[listed++] = (struct event){.operation = operation, .at = at, .is_response = true};
        responses++;
    }
    qsort(event_count, listed, sizeof *event_count, by_event_time);
    struct event *last = head;
    for (uint32_t i = 0; i < listed; i++) {
        last->next = &event_count[i];
        event_count[i].previous = last;
        last = &event_count[i];
        for (uint32_t j = i + 1; !event_count[i].is_response && j < listed; j++) {
            if (event_count[j].operation == event_count[i].operation) {
                event_count[i].response = &event_count[j];
                break;
            }
        }
    }
    return responses;
}

enum search_result { SEARCH_FOUND, SEARCH_NONE, SEARCH_TOO_LONG };

/* Searches for a linearization of one key's operations, which must be sorted by send time. */
static enum search_result search_linearization(const struct sim_operation *const *operations, uint32_t count)
{
    struct event *event_count = mem_alloc_zero((2 * (size_t)count + 1) * sizeof *event_count);
    struct step *steps = mem_alloc(((size_t)count + 1) * sizeof *steps);
    /* The operations with a known revision, sorted by it. The first `known` of them have happened. */
    const struct sim_operation **order = mem_alloc(((size_t)count + 1) * sizeof *order);
    uint32_t order_count = 0, known = 0, step_count = 0, used[ALIKE_COUNT] = {0};
    for (uint32_t i = 0; i < count; i++) {
        if (has_revision(operations[i])) order[order_count++] = operations[i];
    }
    qsort(order, order_count, sizeof *order, by_revision);
    struct hash_set seen = {0};
    struct event head = {0};
    uint32_t responses_left = list_events(operations, count, event_count, &head);
    struct register_state state = {.revision = 1};
    uint64_t set = 0;
    struct event *at = head.next;
    enum search_result result = SEARCH_FOUND;
    while (responses_left > 0) {
        if (!at->is_response) {
            const struct sim_operation *operation = at->operation;
            struct register_state after = state;
            uint64_t after_set = set ^ random_mix(operation->sent);
            store_revision next = known < order_count ? order[known]->revision : INT64_MAX;
            bool is_ordered = has_revision(operation);
            bool good = !is_ordered || operation->revision == next;
            if (at->alike != ALIKE_NONE && at->alike_rank != used[at->alike]) good = false;
            if (at->alike == ALIKE_DELETE && state.value == 0) good = false;
            good = good && apply_operation(operation, &after) && (is_ordered || after.revision <= next);
            if (good && hash_set_add(&seen, hash_of(after_set, &after))) {
                steps[step_count++] =
                    (struct step){.event = at, .before = state, .before_set = set, .before_known = known};
                state = after;
                set = after_set;
                known += is_ordered;
                used[at->alike] += at->alike != ALIKE_NONE;
                unlink_event(at);
                if (at->response != NULL) {
                    unlink_event(at->response);
                    responses_left--;
                }
                at = head.next;
            } else {
                at = at->next;
            }
            if (seen.count > SIM_HISTORY_SEARCH_MAX) {
                result = SEARCH_TOO_LONG;
                break;
            }
        } else {
            /* This response's operation isn't linearized yet, so an earlier choice was wrong: backtrack. Gets aren't
               choice points. */
            bool chosen = false;
            while (step_count > 0 && !chosen) {
                const struct step *step = &steps[--step_count];
                at = step->event;
                state = step->before;
                set = step->before_set;
                known = step->before_known;
                used[at->alike] -= at->alike != ALIKE_NONE;
                if (at->response != NULL) {
                    relink_event(at->response);
                    responses_left++;
                }
                relink_event(at);
                chosen = at->operation->kind != SIM_GET;
            }
            if (!chosen) {
                result = SEARCH_NONE;
                break;
            }
            at = at->next;
        }
    }
    mem_free(seen.slots);
    mem_free(order);
    mem_free(steps);
    mem_free(event_count);
    return result;
}

static void check_key(const struct sim_operation *const *all, uint32_t count, struct sim_verdict *verdict)
{
    const struct sim_operation **operations = mem_alloc((count + 1) * sizeof *operations);
    uint32_t kept = 0;
    /* True if responses reveal more about writes than their values. */
    bool reported = false;
    for (uint32_t i = 0; i < count; i++) {
        if (all[i]->kind == SIM_DELETE) reported |= all[i]->outcome == SIM_DONE || all[i]->revision != 0;
        reported |= all[i]->kind == SIM_GET && (all[i]->version != 0 || all[i]->create_revision != 0);
        reported |= all[i]->conditional;
    }
    for (uint32_t i = 0; i < count; i++) {
        bool matters = all[i]->outcome == SIM_DONE || (all[i]->outcome == SIM_UNKNOWN && all[i]->kind != SIM_GET);
        if (all[i]->outcome == SIM_UNKNOWN && all[i]->revision == 0 && all[i]->kind == SIM_PUT && !reported) {
            /* A put that no get saw can be treated as one that never happened. */
            matters = false;
            for (uint32_t j = 0; j < count && !matters; j++) {
                matters = all[j]->kind == SIM_GET && all[j]->outcome == SIM_DONE && all[j]->value == all[i]->value;
            }
        }
        if (matters) operations[kept++] = all[i];
    }
    switch (search_linearization(operations, kept)) {
    case SEARCH_FOUND:
        break;
    case SEARCH_TOO_LONG:
        verdict->keys_undecided++;
        break;
    case SEARCH_NONE: {
        verdict->violated = true;
        /* Find the shortest prefix of the history that isn't linearizable, for the report. */
        uint32_t shown = kept;
        uint64_t cut_at = 0;
        for (uint32_t i = 0; i < kept && shown == kept; i++) {
            /* The prefix ends at the response of operations[i]: operations completed later become unknown. */
            if (operations[i]->outcome != SIM_DONE) continue;
            struct sim_operation *copies = mem_alloc(kept * sizeof *copies);
            const struct sim_operation **prefix = mem_alloc(kept * sizeof *prefix);
            uint32_t prefix_count = 0;
            for (uint32_t j = 0; j < kept; j++) {
                if (operations[j]->sent > operations[i]->responded) continue;
                copies[prefix_count] = *operations[j];
                if (operations[j]->responded > operations[i]->responded) copies[prefix_count].outcome = SIM_UNKNOWN;
                if (copies[prefix_count].outcome == SIM_UNKNOWN && copies[prefix_count].kind == SIM_GET) continue;
                prefix[prefix_count] = &copies[prefix_count];
                prefix_count++;
            }
            if (search_linearization(prefix, prefix_count) == SEARCH_NONE &&
                (cut_at == 0 || operations[i]->responded < cut_at)) {
                cut_at = operations[i]->responded;
            }
            mem_free(copies);
            mem_free(prefix);
        }
        append_text(verdict, "the history of key %u is not linearizable:", operations[0]->key);
        uint32_t relevant = 0;
        for (uint32_t i = 0; i < kept; i++) relevant += cut_at == 0 || operations[i]->sent <= cut_at;
        for (uint32_t i = 0, n = 0; i < kept; i++) {
            if (cut_at != 0 && operations[i]->sent > cut_at) continue;
            if (n++ + 16 >= relevant) append_operation(verdict, operations[i]);
        }
        break;
    }
    }
    mem_free(operations);
}

/* ---- all keys at once, when the order of the writes is known ---- */

/* The version of a key after a write of known revision. */
struct known_version {
    const struct sim_operation *write;
    store_revision create;
    int64_t version; /* 0 if the key was deleted */
};

struct known_order {
    struct known_version *versions; /* sorted by key, then revision */
    uint32_t count;
};

static int by_key_and_revision(const void *a, const void *b)
{
    const struct known_version *left = a, *right = b;
    if (left->write->key != right->write->key) return left->write->key < right->write->key ? -1 : 1;
    return left->write->revision < right->write->revision ? -1 : left->write->revision > right->write->revision;
}

/* Returns the position after the key's versions up to this revision. */
static uint32_t versions_up_to(const struct known_order *order, uint32_t key, store_revision revision)
{
    uint32_t low = 0, high = order->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        const struct sim_operation *write = order->versions[middle].write;
        if (write->key < key || (write->key == key && write->revision <= revision)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Returns the key's version at the revision, or NULL if it was never written before. */
static const struct known_version *version_at(const struct known_order *order, uint32_t key, store_revision revision)
{
    uint32_t index = versions_up_to(order, key, revision);
    if (index == 0 || order->versions[index - 1].write->key != key) return NULL;
    return &order->versions[index - 1];
}

static const struct known_version *version_after(const struct known_order *order, uint32_t key, store_revision revision)
{
    uint32_t index = versions_up_to(order, key, revision);
    return index < order->count && order->versions[index].write->key == key ? &order->versions[index] : NULL;
}

static void report_order_violation(struct sim_verdict *verdict, const struct sim_operation *operation,
                                   store_revision least, const struct sim_operation *because)
{
    verdict->violated = true;
    append_text(verdict,
                "an operation can't have happened at or after revision %lld, which was known before it was sent:",
                (long long)least);
    if (because != NULL) append_operation(verdict, because);
    append_operation(verdict, operation);
}

/* Returns the lowest revision, from `least` on, at which the operation can have happened, or 0 if there is none. */
static store_revision linearize_operation(const struct known_order *order, const struct sim_operation *operation,
                                          store_revision least)
{
    if (has_own_revision(operation)) return operation->revision > least ? operation->revision : 0;
    /* If the response to a get contains the revision of the state that it saw, this is the only possible one. */
    if (operation->kind == SIM_GET && operation->revision != 0) {
        if (operation->revision < least) return 0;
        least = operation->revision;
    }
    const struct known_version *version = version_at(order, operation->key, least);
    if (operation->kind == SIM_DELETE) { /* a delete that found nothing */
        if (operation->revision < least) return 0;
        version = version_at(order, operation->key, operation->revision);
        return version == NULL || version->version == 0 ? operation->revision : 0;
    }
    /* Values are unique, but a key may be missing several times. */
    for (;;) {
        bool there = version != NULL && version->version != 0;
        if (operation->value == 0 ? !there : there && version->write->value == operation->value) break;
        if (operation->kind == SIM_GET && operation->revision != 0) return 0;
        version = version_after(order, operation->key, least);
        if (version == NULL) return 0;
        least = version->write->revision;
    }
    if (operation->value == 0) return least;
    if (operation->mod_revision != 0 && operation->mod_revision != version->write->revision) return 0;
    if (operation->create_revision != 0 && operation->create_revision != version->create) return 0;
    if (operation->version != 0 && operation->version != version->version) return 0;
    return least;
}

static void check_order(const struct sim_history *history, struct sim_verdict *verdict)
{
    struct known_order order = {.versions = mem_alloc((history->count + 1) * sizeof *order.versions)};
    for (uint32_t i = 0; i < history->count; i++) {
        if (has_own_revision(&history->operations[i])) {
            order.versions[order.count++] = (struct known_version){.write = &history->operations[i]};
        }
    }
    qsort(order.versions, order.count, sizeof *order.versions, by_key_and_revision);
    for (uint32_t i = 0; i < order.count && !verdict->violated; i++) {
        struct known_version *version = &order.versions[i];
        const struct known_version *before =
            i > 0 && version[-1].write->key == version->write->key ? version - 1 : NULL;
        if (version->write->kind == SIM_DELETE) {
            if (before != NULL && before->version != 0) continue;
            verdict->violated = true;
            append_text(verdict, "a delete has a revision at which the key wasn't there:");
            if (before != NULL) append_operation(verdict, before->write);
            append_operation(verdict, version->write);
            continue;
        }
        bool creates = before == NULL || before->version == 0;
        const struct sim_operation *put = version->write;
        if (put->conditional && put->expected != (creates ? 0 : before->write->revision)) {
            verdict->violated = true;
            append_text(verdict, "a conditional put was applied although its condition was false:");
            if (before != NULL) append_operation(verdict, before->write);
            append_operation(verdict, put);
            continue;
        }
        version->create = creates ? version->write->revision : before->create;
        version->version = creates ? 1 : before->version + 1;
    }
    /* By event number: the number of the operation that was sent or completed then, plus 1. */
    uint32_t *operation_at = mem_alloc_zero((history->event_count + 1) * sizeof *operation_at);
    store_revision *placed = mem_alloc_zero((history->count + 1) * sizeof *placed);
    for (uint32_t i = 0; i < history->count; i++) {
        operation_at[history->operations[i].sent] = i + 1;
        if (history->operations[i].responded != 0) operation_at[history->operations[i].responded] = i + 1;
    }
    store_revision least = 1;
    const struct sim_operation *because = NULL;
    for (uint64_t event = 1; event <= history->event_count && !verdict->violated; event++) {
        if (operation_at[event] == 0) continue;
        uint32_t number = operation_at[event] - 1;
        const struct sim_operation *operation = &history->operations[number];
        if (operation->outcome != SIM_DONE && !has_own_revision(operation)) continue;
        if (event == operation->sent) {
            placed[number] = linearize_operation(&order, operation, least);
            if (placed[number] == 0) report_order_violation(verdict, operation, least, because);
        } else if (placed[number] > least) {
            least = placed[number];
            because = operation;
        }
    }
    mem_free(placed);
    mem_free(operation_at);
    mem_free(order.versions);
}

static int by_key(const void *a, const void *b)
{
    const struct sim_operation *left = *(const struct sim_operation *const *)a;
    const struct sim_operation *right = *(const struct sim_operation *const *)b;
    if (left->key != right->key) return left->key < right->key ? -1 : 1;
    return left->sent < right->sent ? -1 : 1;
}

void sim_history_check(const struct sim_history *history, struct sim_verdict *verdict)
{
    *verdict = (struct sim_verdict){0};
    check_revisions(history, verdict);
    const struct sim_operation **order = mem_alloc((history->count + 1) * sizeof *order);
    for (uint32_t i = 0; i < history->count; i++) order[i] = &history->operations[i];
    qsort(order, history->count, sizeof *order, by_key);
    for (uint32_t i = 0, end; i < history->count && !verdict->violated; i = end) {
        for (end = i; end < history->count && order[end]->key == order[i]->key; end++) {}
        check_key(order + i, end - i, verdict);
    }
    mem_free(order);
    if (!history->order_known || verdict->violated) return;
    check_order(history, verdict);
    verdict->keys_undecided = 0;
}
