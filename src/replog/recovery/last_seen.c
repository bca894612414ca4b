#include "replog/recovery/last_seen.h"

#include "base/check.h"
#include "replog/recovery/stale_disk.h"

/* ---- this member's records of its peers ---- */

/* Returns `recorded`, the saved record of the peer `member`, updated with the latest term and log position that the
   peer has reported in the same incarnation. */
static struct incarnation_record merge_peer_progress(struct incarnation_record recorded, member_id member,
                                                     const struct replog *replog)
{
    if (replog == NULL || recorded.incarnation == 0) return recorded;
    struct incarnation_record latest = replog_peer_incarnation_record(replog, member);
    if (latest.incarnation != recorded.incarnation || latest.term < recorded.term) return recorded;
    bool further =
        incarnation_log_is_newer(latest.last_term, latest.last_index, recorded.last_term, recorded.last_index);
    return latest.term > recorded.term || further ? latest : recorded;
}

void last_seen_update_records(struct last_seen_exchange *exchange, const struct replog *replog)
{
    struct raft_state *state = exchange->state;
    /* Mark this member's previous incarnations as handled: recovery restores whatever state they lost.
       Skip this if the Raft state that is being saved doesn't record yet that the member has entered recovery. */
    struct replog_status status = replog_status(replog);
    if (status.raft.recovering == state->recovering) stale_disk_mark_handled(state, exchange->accounted_for);
    for (uint32_t i = 0; i < state->other_count; i++) {
        state->others[i].record = merge_peer_progress(state->others[i].record, state->others[i].member, replog);
    }
}

static struct incarnation_record recorded_incarnation(const struct raft_state *state, member_id member)
{
    for (uint32_t i = 0; i < state->other_count; i++) {
        if (state->others[i].member == member) return state->others[i].record;
    }
    return (struct incarnation_record){0};
}

/* Returns the slot in exchange->compared for the peer `member`, creating it if needed. Each peer reports which
   incarnation of this node it last saw. The slot holds that incarnation once this node has checked its
   disk against the report, and 0 until then. */
static uint64_t *compared_incarnation_slot(struct last_seen_exchange *exchange, member_id member)
{
    for (uint32_t i = 0; i < exchange->compared_count; i++) {
        if (exchange->compared[i].peer == member) return &exchange->compared[i].incarnation;
    }
    uint32_t slot = exchange->compared_count < ARRAY_COUNT(exchange->compared) ? exchange->compared_count++ : 0;
    exchange->compared[slot].peer = member;
    exchange->compared[slot].incarnation = 0;
    return &exchange->compared[slot].incarnation;
}

struct peer_last_seen last_seen_build(struct last_seen_exchange *exchange, member_id receiver,
                                      const struct replog *replog)
{
    const struct raft_state *state = state_file_saved(exchange->state_file);
    return (struct peer_last_seen){.term = state->term,
                                   .known =
                                       merge_peer_progress(recorded_incarnation(state, receiver), receiver, replog),
                                   .compared = *compared_incarnation_slot(exchange, receiver)};
}

/* ---- the peers' records of this member ---- */

void last_seen_open_log(struct last_seen_exchange *exchange, const struct replog *replog)
{
    exchange->files = replog_own_incarnation_record(replog);
    exchange->files.incarnation = exchange->state->incarnation;
}

/* Detects that this member's disk was rolled back, by comparing its persisted state with `known`, a peer's record of
   this member. */
static void detect_stale_disk(struct last_seen_exchange *exchange, const struct incarnation_record *known,
                              const struct replog *replog, struct last_seen_comparison *out)
{
    /* The comparison is with what is on the disk. An incarnation that isn't saved yet would hide a rollback. */
    CHECK(known->incarnation != 0 && replog_incarnation(replog) == state_file_saved(exchange->state_file)->incarnation);

    struct raft_state *state = exchange->state;
    struct replog_status status = replog_status(replog);
    bool is_in_recovery = status.raft.recovering && status.raft.no_vote_before_term > 0 && !status.raft.suspected;
    /* Skip the check on a sole voter: it has no other member to catch up from. */
    bool votes_alone = configuration_is_sole_voter(replog_members(replog), state->member);
    if (!is_in_recovery && !votes_alone) out->forgotten = stale_disk_detect(state, &exchange->files, known);
    out->needs_new_incarnation = out->forgotten != NULL || known->incarnation > state->incarnation;
    out->known_incarnation = known->incarnation;
    if (!is_in_recovery && out->forgotten == NULL) return;
    if (known->incarnation > exchange->accounted_for) exchange->accounted_for = known->incarnation;
    exchange->files.term = UINT64_MAX; /* disables further checks; recovery restores all lost state */
}

struct last_seen_comparison last_seen_compare(struct last_seen_exchange *exchange, const struct peer_identity *peer,
                                              const struct replog *replog)
{
    struct last_seen_comparison comparison = {0};
    const struct peer_hello *hello = &peer->hello;
    const struct peer_last_seen *last_seen = &peer->last_seen;
    /* Defer the comparison until the peer's LastSeen message has arrived, and this member has saved its current
       incarnation number to disk. */
    if (!peer->has_last_seen || replog_incarnation(replog) != state_file_saved(exchange->state_file)->incarnation)
        return comparison;
    if (last_seen->known.incarnation != 0) {
        detect_stale_disk(exchange, &last_seen->known, replog, &comparison);
        if (comparison.needs_new_incarnation) return comparison;
        *compared_incarnation_slot(exchange, hello->member) = last_seen->known.incarnation;
    }
    CHECK(comparison.forgotten == NULL); /* a stale disk never completes a comparison */

    struct incarnation_record *recorded = raft_state_peer_record(exchange->state, hello->member);
    if (recorded == NULL) return comparison;
    bool may_record = recorded->incarnation == 0 || recorded->incarnation == last_seen->compared;
    if (recorded->incarnation != hello->incarnation && may_record) {
        *recorded = (struct incarnation_record){.incarnation = hello->incarnation, .term = last_seen->term};
        comparison.save = true;
    }
    comparison.is_complete =
        recorded_incarnation(state_file_saved(exchange->state_file), hello->member).incarnation == hello->incarnation &&
        last_seen->known.incarnation == state_file_saved(exchange->state_file)->incarnation;
    return comparison;
}
