#include "server/call_state.h"

#include "base/check.h"

#define TO(state) (1u << (state))

/* For each state, the states that may follow it. */
static const unsigned allowed_transitions[] = {
    /* A gRPC call may be rejected before it is authenticated, here and after a deferral. */
    [CALL_NEW] = TO(CALL_DEFERRED) | TO(CALL_AUTHENTICATING) | TO(CALL_FINISHED),

    [CALL_DEFERRED] = TO(CALL_AWAITS_SCHEDULER),

    /* The node may have become unable to serve the call again meanwhile. */
    [CALL_AWAITS_SCHEDULER] = TO(CALL_DEFERRED) | TO(CALL_AUTHENTICATING) | TO(CALL_FINISHED),

    /* A plain request with a small body is already complete, so it skips CALL_AWAITS_REQUEST. */
    [CALL_AUTHENTICATING] = TO(CALL_AWAITS_REQUEST) | TO(CALL_AWAITS_RESULT) | TO(CALL_STREAMING) | TO(CALL_FINISHED),

    /* A plain request starts over once its large body has arrived, since its credentials may have expired. */
    [CALL_AWAITS_REQUEST] =
        TO(CALL_AWAITS_RESULT) | TO(CALL_STREAMING) | TO(CALL_FINISHED) | TO(CALL_DEFERRED) | TO(CALL_AUTHENTICATING),

    /* A method may need several operations, one after the other. A large response is streamed. */
    [CALL_AWAITS_RESULT] = TO(CALL_AWAITS_RESULT) | TO(CALL_STREAMING) | TO(CALL_FINISHED),

    [CALL_STREAMING] = TO(CALL_LINGERING) | TO(CALL_FINISHED),

    [CALL_LINGERING] = TO(CALL_FINISHED),

    /* An HTTP/1.1 connection uses one struct for all of its requests. */
    [CALL_FINISHED] = TO(CALL_NEW),
};

void call_state_set(enum call_state *state, enum call_state next)
{
    CHECK(allowed_transitions[*state] & TO(next));
    *state = next;
}
