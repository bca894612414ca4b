/*
 * member_snapshots.c - handles the events of the snapshot store: installs a received snapshot, and removes the log that
 * a new one covers.
 */
#include "base/probe.h"
#include "replog/host/member.h"
#include "replog/host/member_internal.h"

#include <inttypes.h>

/* While a peer receives and loads a snapshot, the leader retains extra WAL so that the peer can catch up afterward. The
   size of that extra WAL is this number times the snapshot's size. */
#define LOG_FOR_LOADING 4u

/* Returns how many bytes of WAL from before the snapshot at `index` are retained for lagging peers. A peer that is
   further behind is sent the snapshot instead. While an active peer lags, more WAL is retained: the entries appended
   while it loads one snapshot must still exist afterward, or it would need one snapshot after another. */
static uint64_t member_log_tail_bytes(const struct member *member, raft_index index)
{
    if (member->is_witness || member->reserve.is_tight) return 0;
    uint64_t tail = member->config->log_tail_bytes;
    struct raft_peer_status peers[MEMBERS_MAX];
    uint32_t count = replog_peers(member->replog, peers);
    for (uint32_t i = 0; i < count; i++) {
        if (!peers[i].recently_active || peers[i].match >= index) continue;
        return tail + LOG_FOR_LOADING * snapshot_store_current(member->snapshots)->size_bytes;
    }
    return tail;
}

raft_index member_compact_log(struct member *member)
{
    raft_index index = min_u64(member_covered_index(member), replog_consensus(member->replog).applied);
    return member_remove_log(member, member_log_tail_bytes(member, index));
}

static void member_on_snapshot_made(void *user, raft_index index, uint64_t size_bytes, time_ns began_at)
{
    struct member *member = user;
    if (member->failed) return;
    member->stats.snapshots_made++;
    duration_histogram_add(&member->stats.snapshot_save, member_now(member) - began_at);
    disk_reserve_snapshot_ended(&member->reserve, true, member_now(member));
    member_step(member, &(struct replog_event){.type = REPLOG_SNAPSHOT_SAVED, .snapshot_index = index});
    raft_index first = member_compact_log(member);
    logger_info(member->ports.logger, "created a snapshot",
                "index=%" PRIu64 " bytes=%" PRIu64 " log_begins_at=%" PRIu64, index, size_bytes, first);
}

static void member_on_snapshot_aborted(void *user, bool is_full, const char *text)
{
    struct member *member = user;
    PROBE(SNAPSHOT_ABORTED);
    wal_release_space(member->wal); /* the snapshot may have failed because the disk is full */
    logger_warn(member->ports.logger, "aborted a snapshot", "cause=\"%s\"", text);
    disk_reserve_snapshot_ended(&member->reserve, false, member_now(member));
    repair_snapshot_failed(&member->repair, member_now(member));
    if (member->failed) return;
    member_step(member, &(struct replog_event){.type = REPLOG_SNAPSHOT_FAILED, .full = is_full});
}

static void member_on_snapshot_send(void *user, const struct peer_message *message)
{
    struct member *member = user;
    if (!member->failed) peers_send(member->peers, message);
}

static void member_on_snapshot_sent(void *user, member_id peer, raft_index index, bool rejected)
{
    struct member *member = user;
    if (member->failed) return;
    struct replog_event event = {
        REPLOG_RAFT,
        .raft = {RAFT_SNAPSHOT_SENT, .snapshot_sent = {.peer = peer, .index = index, .rejected = rejected}}};
    member_step(member, &event);
}

static void member_on_log_reset(void *user)
{
    struct member *member = user;
    if (member->failed) return;
    member->install_waits = false;
    if (replog_install_finish(member->replog, member_now(member), &member->effects) != ERR_OK) {
        member_fail(member, "failed to load a snapshot that had passed verification");
        return;
    }
    member->stepped = true;
    member->stats.snapshots_installed++;
    PROBE(SNAPSHOT_INSTALLED);
    snapshot_store_installed(member->snapshots, replog_consensus(member->replog).term);
    struct replog_status status = replog_status(member->replog);
    logger_info(member->ports.logger, "installed a snapshot from the leader", "index=%" PRIu64, status.snapshot_index);
}

void member_continue_install(struct member *member)
{
    if (member->write_number != 0) return;
    member->install_waits = false;
    const struct snapshot_metadata *snapshot = snapshot_store_current(member->snapshots);
    wal_reset(member->wal, snapshot->index, snapshot->term, replog_loaded_chain(member->replog), member_on_log_reset,
              member);
}

static void member_on_snapshot_received(void *user, raft_index index, raft_term term, uint32_t chain)
{
    struct member *member = user;
    (void)chain;
    if (member->failed) return;
    if (!replog_install_prepare(member->replog, index, term)) {
        if (member->is_witness) PROBE(WITNESS_FETCHED_SNAPSHOT);
        replog_load_abort(member->replog);
        snapshot_store_installed(member->snapshots, replog_consensus(member->replog).term);
        return;
    }
    member->install_waits = true;
    member_continue_install(member);
}

static uint64_t member_on_snapshot_entropy(void *user)
{
    struct member *member = user;
    uint64_t number = 0;
    while (number == 0) loop_entropy(member->ports.loop, &number, sizeof number);
    return number;
}

static time_ns member_on_snapshot_now(void *user)
{
    return member_now(user);
}

static void member_on_snapshot_suspect(void *user)
{
    struct member *member = user;
    scrub_suspect_snapshot(member->scrub, member_now(member));
}

const struct snapshot_store_callbacks member_snapshot_store_callbacks = {.made = member_on_snapshot_made,
                                                                         .not_made = member_on_snapshot_aborted,
                                                                         .send = member_on_snapshot_send,
                                                                         .sent = member_on_snapshot_sent,
                                                                         .received = member_on_snapshot_received,
                                                                         .failed = member_on_failed,
                                                                         .entropy = member_on_snapshot_entropy,
                                                                         .now = member_on_snapshot_now,
                                                                         .suspect = member_on_snapshot_suspect};
