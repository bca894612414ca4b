#include "server/failover_check.h"

#include "base/check.h"

#define GONE_COUNT 2u
#define LOCAL_GONE_COUNT 5u
#define RETURNED_COUNT 8u
/* The client repeats a unary call after 25 ms, and reopens its keep-alive stream after 500 ms. */
#define UNARY_WAIT (200 * TIME_NS_PER_MS)
#define STREAM_WAIT (1200 * TIME_NS_PER_MS)
/* The client varies the 25 ms by a tenth. */
#define REPEAT_DELAY_MIN (20 * TIME_NS_PER_MS)
#define REPEAT_DELAY_MAX (35 * TIME_NS_PER_MS)
/* grpc-timeout has eight digits, so from this time on, it is too coarse to tell calls apart. */
#define COARSE_TIMEOUT (100 * TIME_NS_PER_S)
/* A new call that merely looks the same has about the same timeout. */
#define TIMEOUT_DIFFERENCE_MIN (TIME_NS_PER_MS / 2)

bool failover_check_wants_call(const struct failover_check *check)
{
    return check->phase == FAILOVER_IDLE && check->verdict != FAILOVER_NONE;
}

bool failover_check_is_closing(const struct failover_check *check)
{
    bool may_leave = check->gone_eighths >= 8 || (check->returned_count == 0 && !check->is_local);
    return check->phase != FAILOVER_IDLE && !check->is_stream && may_leave;
}

void failover_check_begin(struct failover_check *check, struct call_fingerprint call, bool is_stream, time_ns now)
{
    CHECK(failover_check_wants_call(check));
    check->phase = FAILOVER_CONFIRMING;
    bool polls = call.hash == check->rejected.hash && call.timeout >= COARSE_TIMEOUT && !is_stream;
    check->poll = polls ? POLL_DUE : POLL_NONE;
    check->has_early_call = false;
    check->rejected = call;
    check->is_stream = is_stream;
    check->rejected_at = now;
}

static void end_round_without_return(struct failover_check *check, uint32_t eighths)
{
    check->phase = FAILOVER_IDLE;
    check->returned_count = 0;
    check->gone_eighths += eighths;
    if (check->gone_eighths >= 8 * (check->is_local ? LOCAL_GONE_COUNT : GONE_COUNT)) check->verdict = FAILOVER_OTHERS;
}

bool failover_check_match(struct failover_check *check, struct call_fingerprint call, time_ns arrived_at)
{
    if (check->phase == FAILOVER_IDLE || call.hash != check->rejected.hash) return false;
    bool is_coarse = check->rejected.timeout >= COARSE_TIMEOUT;
    if (call.timeout > check->rejected.timeout - (is_coarse ? 0 : TIMEOUT_DIFFERENCE_MIN)) return false;

    if (check->poll == POLL_OVERDUE) {
        end_round_without_return(check, 1);
        return false;
    }
    if (check->poll == POLL_DUE && arrived_at < check->rejected_at + REPEAT_DELAY_MIN) {
        check->has_early_call = true;
        return true; /* if it were rejected, a client that polls in a loop would send the next one just in time */
    }
    check->phase = FAILOVER_IDLE;
    check->gone_eighths = 0;
    if (++check->returned_count == RETURNED_COUNT) check->verdict = FAILOVER_NONE;
    return true;
}

time_ns failover_check_deadline(const struct failover_check *check)
{
    bool is_timed = check->phase == FAILOVER_WAITING && check->poll == POLL_DUE;
    return is_timed ? check->confirmed_at + REPEAT_DELAY_MAX : TIME_NS_NEVER;
}

bool failover_check_poll(struct failover_check *check, bool awaits_ping, time_ns now)
{
    if (awaits_ping) return false;
    time_ns gone_at = check->confirmed_at + (check->is_stream ? STREAM_WAIT : UNARY_WAIT);
    switch (check->phase) {
    case FAILOVER_IDLE:
        break;
    case FAILOVER_CONFIRMING:
        check->phase = FAILOVER_WAITING;
        check->confirmed_at = now;
        break;
    case FAILOVER_WAITING:
        if (now < gone_at && now < failover_check_deadline(check)) break;
        check->fenced_at = now;
        check->phase = FAILOVER_FENCING;
        return true;
    case FAILOVER_FENCING:
        if (check->fenced_at < gone_at) {
            check->phase = FAILOVER_WAITING;
            check->poll = POLL_OVERDUE;
        } else {
            end_round_without_return(check, check->is_stream ? 0 : check->has_early_call ? 1 : 8);
        }
        break;
    }
    return false;
}
