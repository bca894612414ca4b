#include "replog/recovery/stale_disk.h"

#include <string.h>

#include "base/check.h"

/* If the list of past incarnations is full, the oldest one is dropped. It is marked as handled, so that a peer that
   still reports it isn't taken as evidence of a stale disk. */
void stale_disk_switch_incarnation(struct raft_state *state, uint64_t incarnation)
{
    uint64_t previous = state->incarnation;
    state->incarnation = incarnation;
    if (previous == 0) return;
    CHECK(state->past_incarnation_count <= RAFT_STATE_INCARNATIONS_MAX);
    if (state->past_incarnation_count == RAFT_STATE_INCARNATIONS_MAX) {
        stale_disk_mark_handled(state, state->past_incarnations[RAFT_STATE_INCARNATIONS_MAX - 1]);
    } else {
        state->past_incarnation_count++;
    }
    memmove(state->past_incarnations + 1, state->past_incarnations,
            (state->past_incarnation_count - 1) * sizeof state->past_incarnations[0]);
    state->past_incarnations[0] = previous;
}

void stale_disk_begin_incarnation(struct raft_state *state, uint64_t wall_clock_s, uint64_t random)
{
    stale_disk_switch_incarnation(state, incarnation_next(state->incarnation, wall_clock_s, random));
}

void stale_disk_mark_handled(struct raft_state *state, uint64_t incarnation)
{
    if (incarnation >= state->incarnations_handled_below) state->incarnations_handled_below = incarnation + 1;
}

bool stale_disk_knows_incarnation(const struct raft_state *state, uint64_t incarnation)
{
    if (incarnation == state->incarnation || incarnation < state->incarnations_handled_below) return true;
    for (uint32_t i = 0; i < state->past_incarnation_count; i++) {
        if (state->past_incarnations[i] == incarnation) return true;
    }
    return false;
}

const char *stale_disk_detect(const struct raft_state *state, const struct incarnation_record *files,
                              const struct incarnation_record *known)
{
    if (!stale_disk_knows_incarnation(state, known->incarnation)) return "a previous start of this member";
    /* If the peer's record describes this running process, it can't show that the disk was stale at startup. */
    if (known->incarnation >= files->incarnation) return NULL;
    if (known->term > files->term) return "a term in which it may have voted";
    if (known->term == files->term &&
        incarnation_log_is_newer(known->last_term, known->last_index, files->last_term, files->last_index)) {
        return "entries that it had acknowledged";
    }
    return NULL;
}
