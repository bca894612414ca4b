#include "server/failover_check.h"

#include "base/check.h"

#define GONE_COUNT 2u
#define LOCAL_GONE_COUNT 5u
#define RETURNED_COUNT 8u
/* The client repeats a unary call after 25 ms, and reopens its keep-alive stream after 500 ms. */
#define UNARY_WAIT (200 * TIME_NS_PER_MS)
#define STREAM_WAIT (1200 * TIME_NS_PER_MS)
/* A new call that merely looks the same has about the same timeout. */
#define TIMEOUT_DIFFERENCE_MIN (TIME_NS_PER_MS / 2)

bool failover_check_wants_call(const struct failover_check *check)
{
    return check->phase == FAILOVER_IDLE && check->verdict != FAILOVER_NONE;
}

bool failover_check_is_closing(const struct failover_check *check)
{
    bool may_leave = check->gone_count > 0 || (check->returned_count == 0 && !check->is_local);
    return check->phase != FAILOVER_IDLE && !check->is_stream && may_leave;
}

void failover_check_begin(struct failover_check *check, struct call_fingerprint call, bool is_stream)
{
    CHECK(failover_check_wants_call(check));
    check->phase = FAILOVER_CONFIRMING;
    check->rejected = call;
    check->is_stream = is_stream;
}

/* grpc-timeout has eight digits, so from 100 s on, it is too coarse to tell the calls apart. */
static bool may_be_later(time_ns timeout, time_ns original)
{
    return timeout <= original - (original < 100 * TIME_NS_PER_S ? TIMEOUT_DIFFERENCE_MIN : 0);
}

bool failover_check_match(struct failover_check *check, struct call_fingerprint call)
{
    if (check->phase == FAILOVER_IDLE || call.hash != check->rejected.hash) return false;
    if (!may_be_later(call.timeout, check->rejected.timeout)) return false;
    check->phase = FAILOVER_IDLE;
    check->gone_count = 0;
    if (++check->returned_count == RETURNED_COUNT) check->verdict = FAILOVER_NONE;
    return true;
}

bool failover_check_poll(struct failover_check *check, bool awaits_ping, time_ns now)
{
    if (awaits_ping) return false;
    switch (check->phase) {
    case FAILOVER_IDLE:
        break;
    case FAILOVER_CONFIRMING:
        check->phase = FAILOVER_WAITING;
        check->wait_until = now + (check->is_stream ? STREAM_WAIT : UNARY_WAIT);
        break;
    case FAILOVER_WAITING:
        if (now < check->wait_until) break;
        check->phase = FAILOVER_FENCING;
        return true;
    case FAILOVER_FENCING:
        check->phase = FAILOVER_IDLE;
        check->returned_count = 0;
        if (check->is_stream) break;
        if (++check->gone_count >= (check->is_local ? LOCAL_GONE_COUNT : GONE_COUNT)) check->verdict = FAILOVER_OTHERS;
        break;
    }
    return false;
}
