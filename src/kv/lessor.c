#include "kv/lessor.h"

#include <sys/param.h>

#include "base/probe.h"
#include "kv/kv_internal.h"

/* A lease's remaining TTL is written to the log (checkpointed) at an interval of TTL / CHECKPOINT_PARTS. Once the
   lease has been renewed, the interval is TTL / CHECKPOINT_PARTS_RENEWED. It is never less than TTL /
   CHECKPOINT_PARTS_MAX. */
#define CHECKPOINT_PARTS 8
#define CHECKPOINT_PARTS_RENEWED 2
#define CHECKPOINT_PARTS_MAX 1024
/* For a lease inherited from an earlier leader, the checkpoint interval is at most 1/CHECKPOINT_PARTS_LED of the time
   that this member has been the leader. */
#define CHECKPOINT_PARTS_LED 3

_Static_assert(LESSOR_BATCH_LEASES_MAX <= LESSOR_ITERATION_VISITS_MAX,
               "one loop iteration must be able to fill a batch");
_Static_assert(LESSOR_BATCH_LEASES_MAX *COMMAND_CHECKPOINT_ITEM_BYTES < ENTRY_PAYLOAD_BYTES_MAX / 2,
               "a batch of checkpoints must fit into one entry");
_Static_assert(REPLOG_READS_LIMIT * 2 * COMMAND_CHECKPOINT_ITEM_BYTES < ENTRY_PAYLOAD_BYTES_MAX / 2,
               "all resets of a loop iteration must fit into one entry");
_Static_assert(LESSOR_REVOKES_IN_FLIGHT_MAX < REPLOG_REQUESTS_LIMIT,
               "revokes in flight must not push a client's command out of the deduplication window");

int64_t lessor_ttl_min_s(time_ns election_timeout)
{
    return (election_timeout + election_timeout / 2 + TIME_NS_PER_S - 1) / TIME_NS_PER_S;
}

/* ---- deadlines and checkpoint intervals ---- */

/* The lessor's clock stops while this process is paused, because no holder can renew then. */
static time_ns lessor_now(const struct kv *kv)
{
    return kv->time->now - kv->time->paused_total;
}

static time_ns deadline_after(time_ns from, int64_t seconds)
{
    if (seconds <= 0) return from;
    return seconds > LESSOR_TTL_MAX_S || seconds >= (TIME_NS_NEVER - from) / TIME_NS_PER_S
               ? TIME_NS_NEVER - 1
               : from + seconds * TIME_NS_PER_S;
}

static time_ns round_up_to_second(time_ns time)
{
    return time > TIME_NS_NEVER - TIME_NS_PER_S ? time : (time + TIME_NS_PER_S - 1) / TIME_NS_PER_S * TIME_NS_PER_S;
}

/* Returns the lease's remaining TTL as recorded in the log: the value of its last checkpoint, or the full TTL if it has
   none. */
static int64_t lease_recorded_s(const struct lease *lease)
{
    return lease->remaining_s > 0 && lease->remaining_s < lease->ttl_s ? lease->remaining_s : lease->ttl_s;
}

/* Returns the checkpoint interval under a stable leader, or 0 if the TTL is too short for checkpoints. */
static int64_t steady_interval_s(const struct lease *lease)
{
    if (lease->ttl_s < LESSOR_CHECKPOINT_TTL_MIN_S) return 0;
    int64_t interval = lease->ttl_s / (lease->renewed ? CHECKPOINT_PARTS_RENEWED : CHECKPOINT_PARTS);
    if (interval > LESSOR_CHECKPOINT_INTERVAL_MAX_S) interval = LESSOR_CHECKPOINT_INTERVAL_MAX_S;
    return MAX(interval, lease->ttl_s / CHECKPOINT_PARTS_MAX);
}

/* Returns the lease's checkpoint interval. For a lease inherited from an earlier leader, the interval starts short and
   grows with the time that this member has been the leader. With a fixed interval and frequent leader changes, no
   leader would last long enough to write a checkpoint. */
static int64_t checkpoint_interval_s(const struct kv *kv, const struct lease *lease)
{
    int64_t steady = steady_interval_s(lease);
    if (!lease->inherited) return steady;
    int64_t interval = (lessor_now(kv) - kv->lessor.since) / TIME_NS_PER_S / CHECKPOINT_PARTS_LED;
    if (interval < 1) interval = 1;
    return steady != 0 && steady < interval ? steady : interval;
}

/* Returns the lease's deadline without the grace period that a new leader adds. Checkpoints must exclude the grace
   period, or every leader change would extend the lease by another election timeout. */
static time_ns lease_guaranteed_until(const struct kv *kv, const struct lease *lease)
{
    return lease->inherited ? lease->deadline - kv->replog_config->raft.election_timeout : lease->deadline;
}

static time_ns checkpoint_due(const struct kv *kv, const struct lease *lease)
{
    int64_t interval = checkpoint_interval_s(kv, lease), recorded = lease_recorded_s(lease);
    if (interval == 0 || recorded <= interval || recorded > LESSOR_TTL_MAX_S) return TIME_NS_NEVER;
    return round_up_to_second(lease_guaranteed_until(kv, lease) - (recorded - interval) * TIME_NS_PER_S);
}

static time_ns lessor_next_due(const struct kv *kv, const struct lease *lease)
{
    return MIN(lease->deadline, checkpoint_due(kv, lease));
}

bool lessor_has_expired(const struct kv *kv, const struct lease *lease)
{
    return lease->deadline <= lessor_now(kv);
}

int64_t lessor_left_s(const struct kv *kv, const struct lease *lease)
{
    return lessor_has_expired(kv, lease) ? 0 : (lease->deadline - lessor_now(kv)) / TIME_NS_PER_S;
}

/* ---- leadership ---- */

/* Assigns deadlines to all leases. `is_restart` is true if the lessor has already run in this term, in which case
   checkpoints that it proposed then might still be in flight. */
static void lessor_start(struct kv *kv, raft_term term, bool is_restart)
{
    struct lessor *lessor = &kv->lessor;
    const struct store *store = kv->store;
    lessor->leads = true;
    lessor->term = term;
    lessor->since = lessor_now(kv);
    lessor->blocked = false;
    timer_stop(&lessor->backoff);
    time_ns base = lessor_now(kv) + kv->replog_config->raft.election_timeout;
    lease_queue_reserve(&lessor->queue, (uint32_t)store_lease_count(store));
    for (size_t position = 0; position < store_lease_count(store); position++) {
        struct lease *lease = store_lease_at(store, position);
        lease->revoke_proposed = false;
        lease->checkpointed = lease->remaining_s > 0 || is_restart;
        lease->renewed = false;
        lease->inherited = true;
        lease->deadline = lease->is_revoking ? lessor_now(kv) : deadline_after(base, lease_recorded_s(lease));
        PROBE(LEASES_TAKEN_OVER);
        lease_queue_add_unordered(&lessor->queue, lease, lessor_next_due(kv, lease));
    }
    lease_queue_order(&lessor->queue);
}

void lessor_stop(struct kv *kv)
{
    struct lessor *lessor = &kv->lessor;
    lessor->leads = false;
    lease_queue_free(&lessor->queue);
    buffer_free(&lessor->resets);
    lessor->revoke_count = 0;
    lessor->batch_index = 0;
    lessor->reset_index = 0;
}

static bool lessor_may_lead(const struct kv *kv, const struct raft_status *status)
{
    return status->may_serve && !kv->time->diverged;
}

bool lessor_is_deposed(const struct kv *kv, const struct raft_status *status)
{
    return kv->lessor.leads && (!lessor_may_lead(kv, status) || kv->lessor.term != status->term);
}

void lessor_try_start(struct kv *kv, const struct raft_status *status)
{
    struct lessor *lessor = &kv->lessor;
    /* Wait until an entry of the current term is applied. By then, every entry of an earlier leader that will ever be
       committed is applied too, so the leases in the store are up to date. */
    if (lessor_may_lead(kv, status) && !lessor->leads && kv->time->applied_term == status->term) {
        lessor_start(kv, status->term, lessor->term == status->term);
    }
}

/* ---- commands, as they are applied ---- */

void lessor_granted(struct kv *kv, uint64_t id)
{
    if (!kv->lessor.leads) return;
    struct lease *lease = store_lease_find(kv->store, id);
    lease->inherited = false;
    lease->deadline = deadline_after(lessor_now(kv), lease->ttl_s);
    lease_queue_add(&kv->lessor.queue, lease, lessor_next_due(kv, lease));
}

void lessor_revoking(struct kv *kv, uint64_t id)
{
    if (!kv->lessor.leads) return;
    struct lease *lease = store_lease_find(kv->store, id);
    if (lease != NULL && lease_queue_has(lease)) lease_queue_remove(&kv->lessor.queue, lease);
}

/* A large lease may still exist after a revoke, because one revoke deletes only a limited number of keys
   (store/store_leases.h). Such a lease is queued for another revoke immediately. */
void lessor_revoked(struct kv *kv, uint64_t id)
{
    struct lease *lease = store_lease_find(kv->store, id);
    if (!kv->lessor.leads || lease == NULL) return;
    lease->revoke_proposed = false;
    lease->deadline = lessor_now(kv);
    lease_queue_add(&kv->lessor.queue, lease, lease->deadline);
}

void lessor_checkpointed(struct kv *kv, uint64_t id)
{
    struct lessor *lessor = &kv->lessor;
    lessor->checkpoint_applied = kv->time->applied + 1;
    if (!lessor->leads) return;
    struct lease *lease = store_lease_find(kv->store, id);
    if (lease == NULL || !lease_queue_has(lease)) return;
    time_ns due = lessor_next_due(kv, lease);
    if (due < lease_queue_due(&lessor->queue, lease)) lease_queue_move(&lessor->queue, lease, due);
}

/* ---- renewals ---- */

/* The lease's position in lessor.queue isn't updated, which makes a renewal O(1). lessor_process_first corrects the
   position when the lease's old due time arrives. */
void lessor_extend(struct kv *kv, struct lease *lease)
{
    CHECK(kv->lessor.leads && !lessor_has_expired(kv, lease));
    lease->renewed = true;
    lease->inherited = false;
    time_ns deadline = deadline_after(lessor_now(kv), lease->ttl_s);
    if (deadline > lease->deadline) lease->deadline = deadline;
}

/*
 * The caller must have extended the lease's deadline already. Any checkpoint that is proposed after the reset (the
 * entry that restores the full TTL) is then computed from the new deadline.
 */
bool lessor_needs_reset(struct kv *kv, struct lease *lease, raft_index *index)
{
    struct lessor *lessor = &kv->lessor;
    *index = 0;
    if (lease->checkpointed) {
        PROBE(LEASE_CHECKPOINT_CLEARED);
        lease->checkpointed = false;
        buffer_append_u64(&lessor->resets, lease->id);
        buffer_append_u64(&lessor->resets, 0);
        return true;
    }
    if (lease->remaining_s == 0) return false;
    /* An earlier renewal has already requested that the full TTL be restored. Wait for that log entry, which is queued
       or in flight. */
    if (lessor->resets.size == 0) *index = lessor->reset_index;
    return true;
}

/* `items` has the same format as the value of COMMAND_LEASE_CHECKPOINT. */
static enum error lessor_propose_checkpoint(struct kv *kv, const struct buffer *items, struct replog_effects *effects)
{
    return kv_propose(kv, &(struct command){COMMAND_LEASE_CHECKPOINT, .checkpoint = buffer_bytes(items)}, effects);
}

bool lessor_propose_resets(struct kv *kv, enum error *error, struct replog_effects *effects)
{
    struct lessor *lessor = &kv->lessor;
    if (!lessor->leads || lessor->resets.size == 0) return false;
    *error = lessor_propose_checkpoint(kv, &lessor->resets, effects);
    if (*error == ERR_OK) {
        lessor->reset_index = effects->raft.proposed_index;
    } else {
        struct reader reader = reader_of(buffer_bytes(&lessor->resets));
        while (reader_left(&reader) > 0) {
            struct lease *lease = store_lease_find(kv->store, reader_u64(&reader));
            if (lease != NULL) lease->checkpointed = true;
            reader_u64(&reader);
        }
    }
    buffer_clear(&lessor->resets);
    return true;
}

/* ---- expiry and checkpoints ---- */

static bool lessor_propose_revoke(struct kv *kv, struct lease *lease, struct replog_effects *effects)
{
    struct lessor *lessor = &kv->lessor;
    if (kv_propose(kv, &(struct command){COMMAND_LEASE_REVOKE, .revoke = lease->id}, effects) != ERR_OK) return false;
    uint32_t position = (lessor->revokes_first + lessor->revoke_count++) % LESSOR_REVOKES_IN_FLIGHT_MAX;
    lessor->revokes[position] = (struct proposed_revoke){.lease = lease->id, .index = effects->raft.proposed_index};
    lease->revoke_proposed = true;
    lease_queue_remove(&lessor->queue, lease);
    return true;
}

static void lessor_add_checkpoint(struct kv *kv, struct lease *lease, struct buffer *batch)
{
    int64_t left = (lease_guaranteed_until(kv, lease) - lessor_now(kv) + TIME_NS_PER_S - 1) / TIME_NS_PER_S;
    if (left < 1) left = 1; /* a checkpoint of 0 would restore the full TTL */
    time_ns next = round_up_to_second(deadline_after(lessor_now(kv), checkpoint_interval_s(kv, lease)));
    /* Checkpoints never end, so they would use up the space that a full disk has left for deletes. */
    if (left < lease_recorded_s(lease) && !kv->time->disk_full) {
        buffer_append_u64(batch, lease->id);
        buffer_append_u64(batch, (uint64_t)left);
        lease->checkpointed = true;
    }
    lease_queue_move(&kv->lessor.queue, lease, MIN(lease->deadline, next));
}

/* Revokes or checkpoints the first lease in the queue, if it is due. Returns false if nothing more can be done in this
   loop iteration. */
static bool lessor_process_first(struct kv *kv, uint32_t *revokes, struct buffer *batch, struct replog_effects *effects)
{
    struct lessor *lessor = &kv->lessor;
    const struct lease_due *first = lease_queue_first(&lessor->queue);
    if (first == NULL || first->due > lessor_now(kv)) return false;
    struct lease *lease = first->lease;
    if (lessor_has_expired(kv, lease)) {
        lessor->blocked = lessor->revoke_count == LESSOR_REVOKES_IN_FLIGHT_MAX;
        if (lessor->blocked || *revokes == LESSOR_ITERATION_REVOKES_MAX) return false;
        bool rejected = !lessor_propose_revoke(kv, lease, effects);
        if (rejected) timer_set(&lessor->backoff, lessor_now(kv) + kv->replog_config->raft.heartbeat_interval);
        *revokes += 1;
        return !rejected;
    }
    if (checkpoint_due(kv, lease) > lessor_now(kv)) { /* the lease was renewed */
        lease_queue_move(&lessor->queue, lease, lessor_next_due(kv, lease));
        return true;
    }
    lessor->blocked = lessor->batch_index > kv->time->applied;
    if (lessor->blocked || batch->size == LESSOR_BATCH_LEASES_MAX * COMMAND_CHECKPOINT_ITEM_BYTES) return false;
    lessor_add_checkpoint(kv, lease, batch);
    return true;
}

static void lessor_propose_due(struct kv *kv, struct replog_effects *effects)
{
    struct lessor *lessor = &kv->lessor;
    struct buffer batch = {0};
    uint32_t revokes = 0, visits = 0;
    while (visits++ < LESSOR_ITERATION_VISITS_MAX && lessor_process_first(kv, &revokes, &batch, effects)) continue;
    /* A rejected proposal isn't retried. Each lease in it is checkpointed again after its next checkpoint interval. */
    if (batch.size > 0 && lessor_propose_checkpoint(kv, &batch, effects) == ERR_OK) {
        lessor->batch_index = effects->raft.proposed_index;
    }
    buffer_free(&batch);
}

void lessor_flush(struct kv *kv, struct replog_effects *effects)
{
    if (kv->lessor.leads && lessor_deadline(kv) <= kv->time->now) lessor_propose_due(kv, effects);
}

void lessor_after_apply(struct kv *kv)
{
    struct lessor *lessor = &kv->lessor;
    if (!lessor->leads) return;
    lessor->blocked = false;
    while (lessor->revoke_count > 0 && lessor->revokes[lessor->revokes_first].index <= kv->time->applied) {
        struct lease *lease = store_lease_find(kv->store, lessor->revokes[lessor->revokes_first].lease);
        if (lease != NULL && lease->revoke_proposed) { /* the revoke had no effect, and is proposed again */
            lease->revoke_proposed = false;
            lease_queue_add(&lessor->queue, lease, lessor_now(kv));
        } else if (lease == NULL || !lease->is_revoking) {
            lessor->expired++;
        }
        lessor->revokes_first = (lessor->revokes_first + 1) % LESSOR_REVOKES_IN_FLIGHT_MAX;
        lessor->revoke_count--;
    }
}

time_ns lessor_deadline(const struct kv *kv)
{
    const struct lessor *lessor = &kv->lessor;
    if (!lessor->leads || lessor->blocked || kv->time->disk_exhausted) return TIME_NS_NEVER;
    /* While the CORRUPT alarm is raised, lease revokes would be rejected, so don't propose any. */
    if (alarms_any(&kv->alarms, ALARM_CORRUPT)) return TIME_NS_NEVER;
    const struct lease_due *first = lease_queue_first(&lessor->queue);
    if (first == NULL) return TIME_NS_NEVER;
    time_ns due = timer_is_running(lessor->backoff, first->due) ? timer_deadline(lessor->backoff) : first->due;
    return MIN(due, TIME_NS_NEVER - kv->time->paused_total) + kv->time->paused_total;
}

void lessor_free(struct kv *kv)
{
    lease_queue_free(&kv->lessor.queue);
    buffer_free(&kv->lessor.resets);
}
