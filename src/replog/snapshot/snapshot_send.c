#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "replog/snapshot/snapshot_store_internal.h"

static struct snapshot_sender *find_sender(struct snapshot_store *store, member_id peer)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (store->senders[i].peer == peer) return &store->senders[i];
    }
    return NULL;
}

static struct snapshot_sender *find_free_sender(struct snapshot_store *store)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (!store->senders[i].active && !store->senders[i].reading) return &store->senders[i];
    }
    return NULL;
}

static void sender_stop(struct snapshot_sender *sender)
{
    sender->active = false;
    sender->serial++;
    if (!sender->reading) {
        mem_free(sender->data);
        sender->data = NULL;
    }
    snapshot_remove_old(sender->store);
}

static void sender_end(struct snapshot_sender *sender, bool rejected)
{
    struct snapshot_store *store = sender->store;
    raft_index index = sender->snapshot.index;
    sender_stop(sender);
    logger_info(store->config.logger, rejected ? "sending a snapshot ended early" : "snapshot sent",
                "peer=%016llx index=%llu", (unsigned long long)sender->peer, (unsigned long long)index);
    store->callbacks.sent(store->user, sender->peer, index, rejected);
}

static void snapshot_send_read_run(struct disk_job *job, struct disk *disk)
{
    struct snapshot_sender *sender = CONTAINER_OF(job, struct snapshot_sender, job);
    enum error error =
        disk_read_file(disk, sender->path, sender->read_offset, sender->data, sender->read_bytes, &sender->read_got);
    disk_outcome_set(&sender->outcome, error, disk);
}

static void sender_pump(struct snapshot_sender *sender);

static void snapshot_send_read_done(struct disk_job *job)
{
    struct snapshot_sender *sender = CONTAINER_OF(job, struct snapshot_sender, job);
    struct snapshot_store *store = sender->store;
    sender->reading = false;
    mem_free(sender->path);
    sender->path = NULL;
    if (!sender->active) {
        sender_stop(sender);
        return;
    }
    if (sender->read_serial != sender->serial) { /* the send offset changed during the read */
        sender_pump(sender);
        return;
    }
    if (sender->outcome.error != ERR_OK || sender->read_got != sender->read_bytes) {
        logger_error(store->config.logger, "snapshot can't be read for a peer", "epoch=%llu offset=%llu cause=\"%s\"",
                     (unsigned long long)sender->snapshot.epoch, (unsigned long long)sender->read_offset,
                     sender->outcome.error != ERR_OK ? sender->outcome.text : "it ends early");
        sender_end(sender, true);
        store->callbacks.suspect(store->user);
        return;
    }
    sender->next = sender->read_offset + sender->read_got;
    struct peer_message message = {
        .type = PEER_SNAPSHOT,
        .from = *store->config.self,
        .to = sender->peer,
        .term = sender->term,
        .index = sender->snapshot.index,
        .log_term = sender->snapshot.term,
        .offset = sender->read_offset,
        .total = sender->snapshot.size_bytes,
        .data = bytes_of(sender->data, sender->read_got),
    };
    store->callbacks.send(store->user, &message);
    sender_pump(sender);
}

/* Reads the next chunk, if the flow-control window allows it. */
static void sender_pump(struct snapshot_sender *sender)
{
    struct snapshot_store *store = sender->store;
    if (!sender->active || sender->reading || store->failed || sender->next >= sender->snapshot.size_bytes) return;
    uint64_t unacknowledged = sender->next - sender->acked;
    if (sender->probing && unacknowledged > 0) return;
    if (unacknowledged + SNAPSHOT_SEND_BYTES > SNAPSHOT_SEND_WINDOW) return;

    uint64_t left = sender->snapshot.size_bytes - sender->next;
    sender->read_offset = sender->next;
    sender->read_bytes = left < SNAPSHOT_SEND_BYTES ? (size_t)left : SNAPSHOT_SEND_BYTES;
    sender->read_got = 0;
    sender->read_serial = sender->serial;
    sender->path = snapshot_path(store, sender->snapshot.epoch);
    if (sender->data == NULL) sender->data = mem_alloc(SNAPSHOT_SEND_BYTES);
    sender->reading = true;
    sender->job = (struct disk_job){.run = snapshot_send_read_run, .done = snapshot_send_read_done};
    disk_submit(store->config.queue, &sender->job);
}

/* Presumes that the unacknowledged chunks or their replies were lost, and resends one chunk to learn the peer's
   offset. */
static void retransmit_snapshot(struct snapshot_sender *sender)
{
    sender->silent_heartbeats = 0;
    sender->probing = true;
    sender->next = sender->acked;
    sender->serial++;
    sender_pump(sender);
}

void snapshot_store_send(struct snapshot_store *store, member_id peer, raft_term term)
{
    CHECK(peer != 0);
    if (store->failed) return;
    if (store->current.index == 0) {
        logger_error(store->config.logger, "a peer needs a snapshot and there is none", "peer=%016llx",
                     (unsigned long long)peer);
        return;
    }
    /* A replacement is being created, and Raft will request a transfer again. */
    if (store->corrupt) return;
    struct snapshot_sender *sender = find_sender(store, peer);
    /* A transfer from an earlier term must be restarted: the receiver ignored its chunks after this member stepped
       down. */
    if (sender != NULL && sender->active && sender->term == term) {
        if (++sender->silent_heartbeats >= SNAPSHOT_SEND_RETRY_HEARTBEATS) retransmit_snapshot(sender);
        return;
    }
    /* The peer has reported this snapshot as corrupt twice, so don't send it again. */
    if (sender != NULL && sender->rejected && sender->corrupt_epoch == store->current.epoch) return;
    /* Back off: a peer that lacks space or can't read the format would probably reject the next attempt, too. */
    if (sender != NULL && sender->rejected && ++sender->silent_heartbeats < SNAPSHOT_SEND_RETRY_HEARTBEATS) return;
    if (sender == NULL) sender = find_free_sender(store);
    CHECK(sender != NULL); /* there are at most MEMBERS_MAX - 1 peers */
    sender->store = store;
    sender->peer = peer;
    sender->term = term;
    sender->snapshot = store->current;
    sender->acked = 0;
    sender->next = 0;
    sender->serial++;
    sender->active = true;
    sender->probing = true;
    sender->silent_heartbeats = 0;
    sender->rejected = false;
    logger_info(store->config.logger, "snapshot is sent", "peer=%016llx index=%llu bytes=%llu",
                (unsigned long long)peer, (unsigned long long)sender->snapshot.index,
                (unsigned long long)sender->snapshot.size_bytes);
    sender_pump(sender);
}

void snapshot_store_peer_lost(struct snapshot_store *store, member_id peer)
{
    struct snapshot_sender *sender = peer == 0 ? NULL : find_sender(store, peer);
    if (sender == NULL) return;
    sender->rejected = false;
    if (sender->active) sender_stop(sender);
}

void snapshot_store_stop_sending(struct snapshot_store *store)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (store->senders[i].active) sender_stop(&store->senders[i]);
    }
}

void snapshot_store_handle_reply(struct snapshot_store *store, const struct peer_message *message)
{
    struct snapshot_sender *sender = message->from == 0 ? NULL : find_sender(store, message->from);
    if (store->failed || sender == NULL || !sender->active) return;
    if (message->index != sender->snapshot.index || message->offset > sender->snapshot.size_bytes) return;
    if (message->rejected && message->reason != ERR_OK) {
        logger_warn(store->config.logger, "a peer refuses the snapshot", "peer=%016llx index=%llu reason=%s",
                    (unsigned long long)sender->peer, (unsigned long long)message->index,
                    message->reason < ERROR_COUNT ? error_code((enum error)message->reason) : "unknown");
        bool current = sender->snapshot.epoch == store->current.epoch;
        /* Retry once after a report of corruption. */
        bool is_first_corruption =
            message->reason == ERR_CORRUPT_FILE && sender->corrupt_epoch != sender->snapshot.epoch;
        sender->rejected = !is_first_corruption;
        sender->corrupt_epoch = message->reason == ERR_CORRUPT_FILE ? sender->snapshot.epoch : 0;
        sender->silent_heartbeats = 0;
        sender_end(sender, true);
        if (message->reason == ERR_CORRUPT_FILE && current) store->callbacks.suspect(store->user);
        return;
    }
    sender->silent_heartbeats = 0;
    if (sender->probing && message->offset > sender->next) PROBE(SNAPSHOT_TRANSFER_RESUMED);
    sender->probing = false;
    if (message->rejected || message->offset > sender->next) {
        sender->next = message->offset;
        sender->serial++;
    }
    if (message->rejected || message->offset > sender->acked) sender->acked = message->offset;
    if (!message->rejected && sender->acked == sender->snapshot.size_bytes) {
        sender_end(sender, false);
    } else {
        sender_pump(sender);
    }
}

void snapshot_senders_reject(struct snapshot_store *store)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (store->senders[i].active) sender_end(&store->senders[i], true);
    }
}

bool snapshot_senders_idle(const struct snapshot_store *store)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (store->senders[i].reading) return false;
    }
    return true;
}

void snapshot_senders_free(struct snapshot_store *store)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        mem_free(store->senders[i].data);
        mem_free(store->senders[i].path);
    }
}
