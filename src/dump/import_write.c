#include "dump/import_write.h"

#include <sys/param.h>

#include "dump/import_txn.h"
#include "store/store_record.h"

/* How often the transaction is sent, after lost responses and new plans. */
#define WRITE_TRIES 8
/* How often keys with a lease may break the conditions before these are narrowed. */
#define TRIES_PER_GUARD 2

/* ---- limits ---- */

/* The request is well-formed, so only the number of its operations can make it a bad one. */
static bool was_too_large(const struct session *session)
{
    enum error error = session_error(session);
    return error == ERR_TOO_LARGE || error == ERR_KEY_TOO_LARGE || error == ERR_BAD_REQUEST;
}

static enum import_outcome rehearse_with_guard(const struct import_plan *plan, struct session *session,
                                               enum import_guard guard)
{
    if (import_plan_bytes(plan) > DUMP_FILE_BYTES_MAX) return IMPORT_TOO_LARGE;

    /* A server checks the size of a request before the user's permissions, but the cost of its conditions after them. */
    bool good = import_txn_send(plan, session, guard, IMPORT_TXN_REHEARSAL) != NULL;
    if (!good && session_error(session) == ERR_DENIED)
        good = import_txn_send(plan, session, guard, IMPORT_TXN_CONDITIONS) != NULL;
    return good ? IMPORT_WRITTEN : was_too_large(session) ? IMPORT_TOO_LARGE : IMPORT_REQUEST_FAILED;
}

enum import_outcome import_plan_rehearse(const struct import_plan *plan, struct session *session)
{
    return rehearse_with_guard(plan, session, MAX(import_txn_widest_guard(plan), IMPORT_GUARD_PUTS));
}

static bool is_unfit_step(struct key_step *step, struct session *session)
{
    struct import_plan alone = {.changes = {.steps = step, .count = 1}};
    return rehearse_with_guard(&alone, session, IMPORT_GUARD_KEYS) == IMPORT_TOO_LARGE;
}

/* A request has the key twice, since it also has a condition. */
static size_t request_bytes_of_step(const struct key_step *step)
{
    return 2 * step->key.size + step->value.size;
}

struct key_step *import_plan_find_unfit_step(const struct import_plan *plan, struct session *session)
{
    struct key_step *largest = plan->changes.steps, *longest = largest;
    for (struct key_step *step = largest; step < plan->changes.steps + plan->changes.count; step++) {
        if (request_bytes_of_step(step) > request_bytes_of_step(largest)) largest = step;
        if (step->key.size > longest->key.size) longest = step;
    }
    if (longest->key.size > STORE_KEY_BYTES_MAX && is_unfit_step(longest, session)) return longest;
    return is_unfit_step(largest, session) ? largest : NULL;
}

/* ---- changes by other clients ---- */

static struct import_plan plan_with_same_source(const struct import_plan *plan)
{
    const struct key_plan *old = &plan->changes;
    return (struct import_plan){
        .changes = {.prefix = old->prefix,
                    .observer = old->observer,
                    .keeps_present_values = old->keeps_present_values},
        .source = plan->source,
        .deletes = plan->deletes,
    };
}

/* Returns true, and sets the conflict of `plan`, if a later plan shows a put or a deletion. */
static bool find_conflict(struct import_plan *plan, const struct import_plan *later)
{
    if (later->newest_revision > plan->changes.now) {
        import_plan_set_conflict(plan, later->newest_key, false);
        return true;
    }

    /* Without a put, the later plan can't have a key that the earlier one lacks. */
    size_t i = 0;
    while (i < plan->key_count && i < later->key_count && bytes_equal(plan->keys[i], later->keys[i])) i++;
    if (i < plan->key_count) import_plan_set_conflict(plan, plan->keys[i], true);
    return i < plan->key_count;
}

/* Returns true, with a new plan, if only keys with a lease have changed. `may_be_written` says that the response to an
   earlier attempt was lost. */
static bool plan_again(struct import_plan *plan, struct session *session, bool may_be_written, enum import_outcome *out)
{
    struct import_plan fresh = plan_with_same_source(plan);
    bool replaces = false;
    if (!import_plan_build(&fresh, session, 0)) {
        *out = may_be_written ? IMPORT_UNKNOWN : IMPORT_REQUEST_FAILED;
    } else if (fresh.changes.cluster_id != plan->changes.cluster_id) {
        *out = IMPORT_OTHER_CLUSTER;
    } else if (fresh.changes.count == 0 && (may_be_written || fresh.newest_revision <= plan->changes.now)) {
        *out = IMPORT_WRITTEN;
    } else if (find_conflict(plan, &fresh)) {
        *out = may_be_written ? IMPORT_UNKNOWN : IMPORT_CONFLICT;
    } else {
        replaces = true;
    }

    import_plan_free(replaces ? plan : &fresh);
    if (replaces) *plan = fresh;
    return replaces;
}

bool import_plan_is_current(struct import_plan *plan, struct session *session, enum import_outcome *out)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(import_plan_first_key(plan));
    request.count_only = true;
    const Etcdserverpb__RangeResponse *response = session_call(session, ETCD_RANGE, &request.base, 0);

    bool is_same = response != NULL && response->header->cluster_id == plan->changes.cluster_id &&
                   response->header->revision == plan->changes.now;
    return is_same || plan_again(plan, session, false, out);
}

/* Looks for a change between the plan and its transaction. */
static enum import_outcome verify_write(struct import_plan *plan, struct session *session)
{
    if (plan->written_revision - 1 <= plan->changes.now) return IMPORT_WRITTEN;

    struct import_plan before = plan_with_same_source(plan);
    bool is_read = import_plan_build(&before, session, plan->written_revision - 1);
    bool has_conflict = is_read && before.changes.count > 0 && find_conflict(plan, &before);
    import_plan_free(&before);
    return !is_read ? IMPORT_UNVERIFIED : has_conflict ? IMPORT_OVERTAKEN : IMPORT_WRITTEN;
}

/* ---- writing ---- */

static enum import_guard choose_guard(const struct import_plan *plan, int broken_count, bool was_large)
{
    if (broken_count >= 2 * TRIES_PER_GUARD) return IMPORT_GUARD_KEYS;
    if (broken_count >= TRIES_PER_GUARD) return IMPORT_GUARD_RANGES;
    return MAX(import_txn_widest_guard(plan), was_large ? IMPORT_GUARD_PUTS : IMPORT_GUARD_ALL);
}

enum import_outcome import_plan_write(struct import_plan *plan, struct session *session)
{
    if (import_plan_bytes(plan) > DUMP_FILE_BYTES_MAX) return IMPORT_TOO_LARGE;

    /* Sending the transaction again is safe: if it has been applied, its own steps break its conditions. */
    enum import_outcome outcome = IMPORT_BUSY;
    bool may_be_written = false, was_large = false;
    for (int tries = 0, broken_count = 0; tries < WRITE_TRIES; tries++) {
        enum import_guard guard = choose_guard(plan, broken_count, was_large);
        if (guard != IMPORT_GUARD_ALL && broken_count == 0 && !may_be_written) {
            if (!import_plan_is_current(plan, session, &outcome)) return outcome;
            guard = choose_guard(plan, broken_count, was_large); /* the plan may be a new one */
        }

        const Etcdserverpb__TxnResponse *response = import_txn_send(plan, session, guard, IMPORT_TXN_WRITE);
        if (response == NULL) {
            bool is_lost = session_error(session) == ERR_TIMEOUT || session_error(session) == ERR_LEADER_CHANGED;
            may_be_written |= is_lost;
            was_large |= was_too_large(session);
            /* It may fit without a condition for each key. */
            if (is_lost || (was_large && guard == IMPORT_GUARD_ALL)) continue;
            return may_be_written ? IMPORT_UNKNOWN : was_too_large(session) ? IMPORT_TOO_LARGE : IMPORT_REQUEST_FAILED;
        }
        if (response->header->cluster_id != plan->changes.cluster_id) return IMPORT_OTHER_CLUSTER;
        if (response->succeeded) {
            plan->written_revision = response->header->revision;
            return guard == IMPORT_GUARD_ALL ? IMPORT_WRITTEN : verify_write(plan, session);
        }

        if (!plan_again(plan, session, may_be_written, &outcome)) return outcome;
        broken_count++;
    }
    return may_be_written ? IMPORT_UNKNOWN : IMPORT_BUSY;
}
