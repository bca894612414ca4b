#include "replog/recovery/old_disk.h"

#include <string.h>

/* Adds a life in front of the older ones. */
static void remember(struct raft_state *state, uint64_t incarnation)
{
    if (state->life_count == RAFT_STATE_LIVES_MAX) {
        lives_account_for(state, state->lives[RAFT_STATE_LIVES_MAX - 1]);
    } else {
        state->life_count++;
    }
    memmove(state->lives + 1, state->lives, (state->life_count - 1) * sizeof state->lives[0]);
    state->lives[0] = incarnation;
}

void lives_begin(struct raft_state *state, uint64_t wall_clock_s, uint64_t random)
{
    uint64_t previous = state->incarnation;
    if (previous != 0) remember(state, previous);
    state->incarnation = incarnation_next(previous, wall_clock_s, random);
}

void lives_continue(struct raft_state *state, uint64_t incarnation)
{
    remember(state, state->incarnation);
    state->incarnation = incarnation;
}

void lives_account_for(struct raft_state *state, uint64_t incarnation)
{
    if (incarnation >= state->lives_from) state->lives_from = incarnation + 1;
}

bool lives_remembers(const struct raft_state *state, uint64_t incarnation)
{
    if (incarnation == state->incarnation || incarnation < state->lives_from) return true;
    for (uint32_t i = 0; i < state->life_count; i++) {
        if (state->lives[i] == incarnation) return true;
    }
    return false;
}

const char *lives_forgotten(const struct raft_state *state, const struct incarnation_record *files,
                            const struct incarnation_record *known)
{
    if (!lives_remembers(state, known->incarnation)) return "a start of this member";
    if (known->incarnation >= files->incarnation) return NULL; /* a life of this process */
    if (known->term > files->term) return "a term in which it may have voted";
    if (known->term == files->term &&
        incarnation_log_is_newer(known->last_term, known->last_index, files->last_term, files->last_index)) {
        return "entries that it had acknowledged";
    }
    return NULL;
}
