/* snapshot_transfer.c - receives snapshots from the leader, and sends them to peers. snapshot_store.h has the protocol. */
#include <inttypes.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "replog/snapshot/snapshot_store_internal.h"

/* ---- Stats ---- */

/* Counts a transfer as in flight, and returns the peer's slot. `slots` is snapshot_stats.sent or .received. */
static struct snapshot_transfers *count_transfer_begin(struct snapshot_store *store, struct snapshot_transfers *slots,
                                                       member_id peer)
{
    struct snapshot_transfers *slot = NULL;
    for (struct snapshot_transfers *other = slots; other < slots + MEMBERS_MAX; other++) {
        if (other->peer == peer || other->peer == 0) { /* the unused slots are the last ones */
            slot = other;
            break;
        }
        if (!other->is_in_flight && (slot == NULL || other->began_at < slot->began_at)) slot = other;
    }
    CHECK(slot != NULL); /* this transfer has one of the MEMBERS_MAX senders, so fewer others are in flight */

    if (slot->peer != peer) *slot = (struct snapshot_transfers){.peer = peer};
    slot->is_in_flight = true;
    slot->began_at = store->callbacks.now(store->user);
    return slot;
}

/* Adds the duration of the transfer in flight to its slot and to `all`, and clears *counted. */
static void count_transfer_success(struct snapshot_store *store, struct snapshot_transfers **counted,
                                   struct duration_histogram *all)
{
    if (*counted == NULL) return;
    time_ns duration = store->callbacks.now(store->user) - (*counted)->began_at;
    duration_histogram_add(&(*counted)->successes, duration);
    duration_histogram_add(all, duration);
    (*counted)->is_in_flight = false;
    *counted = NULL;
}

/* Counts the transfer in flight as failed, if there is one, and clears *counted. */
static void count_transfer_failure(struct snapshot_transfers **counted)
{
    if (*counted == NULL) return;
    (*counted)->failure_count++;
    (*counted)->is_in_flight = false;
    *counted = NULL;
}

void snapshot_store_get_stats(const struct snapshot_store *store, struct snapshot_stats *out)
{
    *out = store->stats;
    out->is_installing = store->receive.state >= RECEIVE_VERIFYING && store->receive.state <= RECEIVE_RECEIVED;
}

/* ---- Receiving ---- */

/* The maximum number of received bytes that may be waiting to be written to disk. Only a sender that ignores
   SNAPSHOT_SEND_WINDOW exceeds this limit. */
#define INCOMING_BYTES_MAX (2 * SNAPSHOT_SEND_WINDOW)

static void send_snapshot_reply(struct snapshot_store *store, const struct peer_message *to, uint64_t offset,
                                bool rejected, enum error reason)
{
    struct peer_message message = {
        .type = PEER_SNAPSHOT_REPLY,
        .from = *store->config.self,
        .to = to->from,
        .term = to->term,
        .snapshot_reply = {.last_index = to->snapshot.last_index,
                           .last_term = to->snapshot.last_term,
                           .received_bytes = offset,
                           .rejected = rejected,
                           .reason = reason},
    };
    store->callbacks.send(store->user, &message);
}

static void reply_to_leader(struct snapshot_store *store, uint64_t offset, bool rejected, enum error reason)
{
    struct snapshot_receive *receive = &store->receive;
    struct peer_message to = {.type = PEER_SNAPSHOT,
                              .from = receive->leader,
                              .term = receive->leader_term,
                              .snapshot = {.last_index = receive->index, .last_term = receive->log_term}};
    send_snapshot_reply(store, &to, offset, rejected, reason);
}

/* Returns true if a snapshot at `index` would be redundant, because the current snapshot already covers that index. A
   snapshot at the same index isn't redundant if the current one needs replacement. */
static bool has_snapshot_at(const struct snapshot_store *store, raft_index index)
{
    return index < store->current.index || (index == store->current.index && !store->needs_replacement);
}

static void free_receive_state(struct snapshot_receive *receive)
{
    snapshot_reader_free(receive->reader);
    receive->reader = NULL;
    buffer_free(&receive->incoming);
    snapshot_task_end(&receive->task);
}

/* Cleans up after an incoming transfer. If a message of a different transfer arrived in the meantime, sends the
   deferred reply, which tells the sender at which offset to continue. */
static void finish_receive(struct snapshot_store *store)
{
    struct snapshot_receive *receive = &store->receive;
    struct peer_message waiting = receive->waiting;
    free_receive_state(receive);
    *receive = (struct snapshot_receive){0};
    if (waiting.from == 0) return;
    if (has_snapshot_at(store, waiting.snapshot.last_index)) {
        send_snapshot_reply(store, &waiting, waiting.snapshot.size_bytes, false, ERR_OK);
    } else {
        send_snapshot_reply(store, &waiting, 0, true, ERR_OK);
    }
}

/* Aborts the incoming transfer and reports `reason` to the leader. Pass ERR_OK if another transfer or a local snapshot
   has superseded this transfer; no reply is sent in that case. Once the state is released, aborting is fatal. */
static void abort_receive(struct snapshot_store *store, enum error reason)
{
    struct snapshot_receive *receive = &store->receive;
    if (replog_current(receive->replog)->released) {
        char text[ERROR_TEXT_BYTES];
        disk_text_format(text,
                         "%s: cannot load the leader's snapshot: %s; restart this member to recover its old state",
                         receive->task.path, error_text(reason));
        snapshot_fail(store, text);
        return;
    }
    count_transfer_failure(&receive->counted);
    if (!receive->aborted) receive->reason = reason;
    receive->aborted = true;
    if (receive->loading) replog_load_abort(receive->replog);
    receive->loading = false;
    if (receive->task.active) return; /* wait for the disk job; receive_task_done then calls this function again */
    receive->state = RECEIVE_DISCARDING;
    snapshot_task_submit(&receive->task, SNAPSHOT_DISCARD);
}

static void abort_corrupt_receive(struct snapshot_store *store, const char *what)
{
    struct snapshot_receive *receive = &store->receive;
    logger_error(store->config.logger, "received snapshot is corrupt", "file=%s offset=%" PRIu64 " cause=\"%s\"",
                 receive->task.path, (receive->reader != NULL ? snapshot_reader_offset(receive->reader) : 0), what);
    abort_receive(store, ERR_CORRUPT_FILE);
}

/* Returns true if the snapshot's header has the index and term that the leader's messages announced. */
static bool header_matches_transfer(const struct snapshot_receive *receive, const struct snapshot_header *header)
{
    return header->index == receive->index && header->term == receive->log_term;
}

/* Verifies received bytes. On failure, aborts the transfer and returns false. */
static bool verify_incoming(struct snapshot_store *store, struct bytes bytes)
{
    struct snapshot_receive *receive = &store->receive;
    snapshot_reader_feed(receive->reader, bytes);
    struct snapshot_chunk chunk;
    enum error error;
    while ((error = snapshot_reader_next(receive->reader, &chunk)) == ERR_OK) {
        if (chunk.type != SNAPSHOT_CHUNK_HEADER) continue;
        const struct snapshot_header *header = snapshot_reader_header(receive->reader);
        if (!header_matches_transfer(receive, header)) {
            abort_corrupt_receive(store, "its index or term differs from what the leader announced");
            return false;
        }
        if (header->cluster_id != replog_settings(receive->replog)->cluster_id) {
            logger_error(store->config.logger, "the leader's snapshot belongs to another cluster",
                         "cluster=%016" PRIx64, header->cluster_id);
            abort_receive(store, ERR_WRONG_CLUSTER);
            return false;
        }
    }
    if (error == ERR_BAD_VERSION) {
        logger_error(store->config.logger, "the leader's snapshot has an unsupported format version", "cause=\"%s\"",
                     snapshot_reader_corruption(receive->reader));
        abort_receive(store, ERR_BAD_VERSION);
        return false;
    }
    if (error != ERR_NOT_READY) {
        abort_corrupt_receive(store, snapshot_reader_corruption(receive->reader));
        return false;
    }
    if (receive->accepted + bytes.size == receive->total && !snapshot_reader_complete(receive->reader)) {
        abort_corrupt_receive(store, "unexpected end of file");
        return false;
    }
    return true;
}

static void write_incoming(struct snapshot_store *store)
{
    struct snapshot_receive *receive = &store->receive;
    if (receive->task.active || receive->incoming.size == 0) return;
    struct buffer written = receive->task.data;
    receive->task.data = receive->incoming;
    receive->incoming = written;
    buffer_clear(&receive->incoming);
    snapshot_task_submit(&receive->task, SNAPSHOT_WRITE);
}

/* Starts reading the file from its beginning. `state` is RECEIVE_VERIFYING or RECEIVE_LOADING. */
static void begin_read_back(struct snapshot_receive *receive, enum snapshot_receive_state state)
{
    snapshot_reader_free(receive->reader);
    receive->reader = snapshot_reader_new();
    receive->state = state;
    receive->task.offset = 0;
    snapshot_task_submit(&receive->task, SNAPSHOT_READ);
}

static void begin_snapshot_load(struct snapshot_store *store)
{
    struct snapshot_receive *receive = &store->receive;
    if (store->create.state != CREATE_IDLE) {
        receive->state = RECEIVE_WAITING;
        snapshot_store_abort_create(store);
        return;
    }
    begin_read_back(receive, replog_can_release(receive->replog) ? RECEIVE_VERIFYING : RECEIVE_LOADING);
}

/* Frees a part of the old state. Starts loading once all of it is freed. */
static void continue_release(struct snapshot_receive *receive)
{
    if (replog_install_release(receive->replog)) {
        begin_read_back(receive, RECEIVE_LOADING);
    } else {
        snapshot_task_submit(&receive->task, SNAPSHOT_YIELD);
    }
}

/* Called once the file is durable and verified. Releases the old state if the snapshot is still needed. */
static void begin_release(struct snapshot_store *store)
{
    struct snapshot_receive *receive = &store->receive;
    if (!replog_install_prepare(receive->replog, receive->index, receive->log_term)) {
        /* The state machine hasn't validated the file, so it must not become current. */
        receive->redundant = true;
        abort_receive(store, ERR_OK);
        return;
    }
    logger_info(store->config.logger, "releasing the state to load the leader's snapshot", "index=%" PRIu64,
                receive->index);
    receive->state = RECEIVE_RELEASING;
    continue_release(receive);
}

static enum error load_received_chunk(struct snapshot_receive *receive, const struct snapshot_chunk *chunk)
{
    if (chunk->type == SNAPSHOT_CHUNK_END) return replog_load_validate(receive->replog);
    if (chunk->type != SNAPSHOT_CHUNK_HEADER) return replog_load_chunk(receive->replog, chunk->type, chunk->payload);

    const struct snapshot_header *header = snapshot_reader_header(receive->reader);
    if (!header_matches_transfer(receive, header)) return ERR_CORRUPT_FILE;
    receive->metadata.index = header->index;
    receive->metadata.term = header->term;
    receive->metadata.snapshot_id = header->snapshot_id;
    receive->chain = header->chain;
    mem_expect_bulk(receive->total);
    enum error error = replog_load_begin(receive->replog, header);
    receive->loading = true; /* replog_load_abort is required even if replog_load_begin failed (replog.h) */
    return error;
}

/* Verifies the buffer that was read back, and in RECEIVE_LOADING also loads it. */
static void continue_read_back(struct snapshot_store *store)
{
    struct snapshot_receive *receive = &store->receive;
    struct snapshot_task *task = &receive->task;
    task->offset += task->slice_bytes;
    snapshot_reader_feed(receive->reader, bytes_of(task->slice, task->slice_bytes));
    struct snapshot_chunk chunk;
    enum error error, rejected = ERR_OK;
    while ((error = snapshot_reader_next(receive->reader, &chunk)) == ERR_OK) {
        if (receive->state == RECEIVE_LOADING) rejected = load_received_chunk(receive, &chunk);
        if (rejected != ERR_OK) break;
    }
    if (rejected != ERR_OK) {
        logger_error(store->config.logger, "cannot load the received snapshot", "file=%s offset=%" PRIu64 " error=%s",
                     task->path, chunk.offset, error_code(rejected));
        abort_receive(store, rejected);
    } else if (error != ERR_NOT_READY) {
        abort_corrupt_receive(store, snapshot_reader_corruption(receive->reader));
    } else if (task->slice_bytes == SNAPSHOT_IO_BYTES) {
        snapshot_task_submit(task, SNAPSHOT_READ);
    } else if (!snapshot_reader_complete(receive->reader) || task->offset != receive->total) {
        abort_corrupt_receive(store, "unexpected end of file");
    } else if (receive->state == RECEIVE_VERIFYING) {
        begin_release(store);
    } else {
        receive->metadata.size_bytes = receive->total;
        receive->state = RECEIVE_SAVING;
        snapshot_task_save_metadata(task, &receive->metadata);
    }
}

static void receive_task_done(struct snapshot_store *store)
{
    struct snapshot_receive *receive = &store->receive;
    struct snapshot_task *task = &receive->task;
    enum error error = task->outcome.error;

    bool may_run_out_of_space = receive->state == RECEIVE_RECEIVING || receive->state == RECEIVE_SEALING ||
                                (receive->state == RECEIVE_SAVING && task->save.create);
    if (error == ERR_NO_SPACE && may_run_out_of_space) {
        if (!receive->warned) {
            logger_warn(store->config.logger, "no disk space for the leader's snapshot", "cause=\"%s\"",
                        task->outcome.text);
        }
        receive->warned = true;
        if (replog_current(receive->replog)->released) {
            receive->state = RECEIVE_NEEDS_SPACE; /* snapshot_store_tick retries */
        } else {
            abort_receive(store, ERR_NO_SPACE);
        }
        return;
    }
    if (error != ERR_OK && (receive->state == RECEIVE_VERIFYING || receive->state == RECEIVE_LOADING)) {
        logger_error(store->config.logger, "cannot read the snapshot back for verification", "cause=\"%s\"",
                     task->outcome.text);
        abort_receive(store, ERR_CORRUPT_FILE);
        return;
    }
    if (error != ERR_OK) {
        snapshot_fail(store, task->outcome.text);
        return;
    }
    if (receive->aborted && receive->state != RECEIVE_DISCARDING) {
        abort_receive(store, receive->reason);
        return;
    }

    switch (receive->state) {
    case RECEIVE_RECEIVING:
        receive->written += task->data.size;
        if (receive->written < receive->total) {
            write_incoming(store);
            reply_to_leader(store, receive->written, false, ERR_OK);
            break;
        }
        /* All bytes are written. Don't acknowledge the last ones yet: the leader treats that acknowledgment as meaning
           that the snapshot is installed. */
        receive->state = RECEIVE_SEALING;
        snapshot_task_submit(task, SNAPSHOT_SEAL);
        break;
    case RECEIVE_SEALING:
        count_transfer_success(store, &receive->counted, &store->stats.all_received);
        buffer_free(&task->data);
        buffer_free(&receive->incoming);
        begin_snapshot_load(store);
        break;
    case RECEIVE_VERIFYING:
    case RECEIVE_LOADING:
        continue_read_back(store);
        break;
    case RECEIVE_RELEASING:
        continue_release(receive);
        break;
    case RECEIVE_SAVING:
        slot_file_saved(&store->metadata_file);
        receive->state = RECEIVE_RECEIVED;
        receive->loading = false; /* the `received` callback finishes the installation */
        snapshot_set_current(store, &receive->metadata);
        store->callbacks.received(store->user, receive->index, receive->log_term, receive->chain);
        break;
    case RECEIVE_DISCARDING:
        if (receive->reason != ERR_OK) reply_to_leader(store, 0, true, receive->reason);
        if (receive->redundant) reply_to_leader(store, receive->total, false, ERR_OK);
        finish_receive(store);
        break;
    case RECEIVE_IDLE:
    case RECEIVE_WAITING:
    case RECEIVE_NEEDS_SPACE:
    case RECEIVE_RECEIVED:
        CHECK(false);
    }
}

static void begin_receive(struct snapshot_store *store, const struct peer_snapshot *chunk)
{
    struct snapshot_receive *receive = &store->receive;
    receive->state = RECEIVE_RECEIVING;
    receive->index = chunk->last_index;
    receive->log_term = chunk->last_term;
    receive->total = chunk->size_bytes;
    receive->reader = snapshot_reader_new();
    receive->metadata = (struct snapshot_metadata){.epoch = store->next_epoch++};
    logger_info(store->config.logger, "receiving snapshot from the leader", "index=%" PRIu64 " bytes=%" PRIu64,
                chunk->last_index, chunk->size_bytes);
    snapshot_task_begin(&receive->task, store, receive_task_done, receive->metadata.epoch);
    receive->task.space_needed = chunk->size_bytes;
}

static void accept_snapshot_bytes(struct snapshot_store *store, const struct peer_message *message)
{
    const struct peer_snapshot *chunk = &message->snapshot;
    struct snapshot_receive *receive = &store->receive;
    if (receive->counted == NULL || receive->counted->peer != message->from) {
        count_transfer_failure(&receive->counted); /* a new leader continues the transfer of the previous one */
        receive->counted = count_transfer_begin(store, store->stats.received, message->from);
    }

    if (chunk->offset > receive->accepted) {
        send_snapshot_reply(store, message, receive->accepted, true, ERR_OK); /* a gap: the sender must rewind */
        return;
    }
    uint64_t end = chunk->offset + chunk->data.size;
    if (end <= receive->accepted) {
        send_snapshot_reply(store, message, receive->accepted, false, ERR_OK); /* a duplicate */
        return;
    }
    size_t known = (size_t)(receive->accepted - chunk->offset);
    struct bytes fresh = bytes_of(chunk->data.data + known, chunk->data.size - known);
    if (receive->incoming.size + fresh.size > INCOMING_BYTES_MAX) return;
    if (!verify_incoming(store, fresh)) return;
    buffer_append(&receive->incoming, fresh.data, fresh.size);
    receive->accepted = end;
    write_incoming(store);
}

void snapshot_store_receive(struct snapshot_store *store, struct replog *replog, const struct peer_message *message)
{
    const struct peer_snapshot *chunk = &message->snapshot;
    struct snapshot_receive *receive = &store->receive;
    if (store->failed || chunk->last_index == 0 || chunk->size_bytes == 0 || chunk->offset > chunk->size_bytes ||
        chunk->data.size > chunk->size_bytes - chunk->offset) {
        return;
    }
    if (receive->state == RECEIVE_IDLE) {
        if (has_snapshot_at(store, chunk->last_index)) {
            send_snapshot_reply(store, message, chunk->size_bytes, false, ERR_OK);
            return;
        }
        begin_receive(store, chunk);
    }
    bool same = receive->index == chunk->last_index && receive->log_term == chunk->last_term &&
                receive->total == chunk->size_bytes;
    if (!same || receive->aborted) {
        receive->waiting = *message;
        receive->waiting.snapshot.data = (struct bytes){0};
        if (receive->state == RECEIVE_RECEIVING && !receive->aborted) abort_receive(store, ERR_OK);
        return;
    }
    receive->replog = replog;
    receive->leader = message->from;
    receive->leader_term = message->term;
    /* Ignore the message if all bytes have already arrived. The leader gets its next reply when the snapshot is
       installed. */
    if (receive->state == RECEIVE_RECEIVING && receive->accepted < receive->total)
        accept_snapshot_bytes(store, message);
}

void snapshot_store_installed(struct snapshot_store *store, raft_term term)
{
    struct snapshot_receive *receive = &store->receive;
    CHECK(receive->state == RECEIVE_RECEIVED);
    receive->leader_term = term;
    reply_to_leader(store, receive->total, false, ERR_OK);
    finish_receive(store);
    snapshot_remove_old(store);
}

void snapshot_receive_proceed(struct snapshot_store *store)
{
    struct snapshot_receive *receive = &store->receive;
    if (receive->state == RECEIVE_IDLE || receive->aborted || store->failed) return;
    if (receive->state == RECEIVE_WAITING) {
        if (has_snapshot_at(store, receive->index)) {
            abort_receive(store, ERR_OK);
        } else {
            begin_snapshot_load(store);
        }
    } else if (receive->state == RECEIVE_RECEIVING && has_snapshot_at(store, receive->index)) {
        abort_receive(store, ERR_OK);
    }
}

void snapshot_receive_free(struct snapshot_store *store)
{
    /* Don't call replog_load_abort, because the replog might already have been freed. */
    store->receive.loading = false;
    free_receive_state(&store->receive);
}

/* ---- Sending ---- */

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
    count_transfer_failure(&sender->counted);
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
    if (!rejected) count_transfer_success(store, &sender->counted, &store->stats.all_sent);
    sender_stop(sender);
    logger_info(store->config.logger, rejected ? "snapshot transfer aborted" : "snapshot sent",
                "peer=%016" PRIx64 " index=%" PRIu64, sender->peer, index);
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
        logger_error(store->config.logger, "cannot read the snapshot to send it to a peer",
                     "epoch=%" PRIu64 " offset=%" PRIu64 " cause=\"%s\"", sender->snapshot.epoch, sender->read_offset,
                     sender->outcome.error != ERR_OK ? sender->outcome.text : "unexpected end of file");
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
        .snapshot = {.last_index = sender->snapshot.index,
                     .last_term = sender->snapshot.term,
                     .size_bytes = sender->snapshot.size_bytes,
                     .offset = sender->read_offset,
                     .data = bytes_of(sender->data, sender->read_got)},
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

/* Resends the first unacknowledged chunk, on the assumption that chunks or their replies were lost. The peer's reply
   then shows how many bytes the peer has received. */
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
        logger_error(store->config.logger, "a peer needs a snapshot, but this member has none", "peer=%016" PRIx64,
                     peer);
        return;
    }
    /* Don't send a corrupt snapshot. A replacement is being created, and Raft will request a transfer again. */
    if (store->corrupt) return;
    struct snapshot_sender *sender = find_sender(store, peer);
    /* A transfer is already in progress in this term, so at most retransmit. A transfer from an earlier term is
       restarted below instead, because the peer ignored its chunks after this member stepped down. */
    if (sender != NULL && sender->active && sender->term == term) {
        /* Don't count the time of this member's own disk. Retransmitting discards the read in flight, so a slow disk
           would never get to send anything. */
        if (sender->reading) return;
        if (++sender->silent_heartbeats >= SNAPSHOT_SEND_RETRY_HEARTBEATS) retransmit_snapshot(sender);
        return;
    }
    /* The peer has reported this snapshot as corrupt twice, so don't send it again. */
    if (sender != NULL && sender->rejected && sender->corrupt_epoch == store->current.epoch) return;
    /* Back off: a peer that lacks space or can't read the format would probably reject the next attempt, too. */
    if (sender != NULL && sender->rejected && ++sender->silent_heartbeats < SNAPSHOT_SEND_RETRY_HEARTBEATS) return;
    if (sender == NULL) sender = find_free_sender(store);
    CHECK(sender != NULL);                    /* there are at most MEMBERS_MAX - 1 peers */
    count_transfer_failure(&sender->counted); /* that of an earlier term */
    sender->counted = count_transfer_begin(store, store->stats.sent, peer);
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
    logger_info(store->config.logger, "sending snapshot", "peer=%016" PRIx64 " index=%" PRIu64 " bytes=%" PRIu64, peer,
                sender->snapshot.index, sender->snapshot.size_bytes);
    sender_pump(sender);
}

void snapshot_store_peer_lost(struct snapshot_store *store, member_id peer)
{
    struct snapshot_receive *receive = &store->receive;
    if (receive->leader == peer && receive->accepted < receive->total) count_transfer_failure(&receive->counted);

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
    const struct peer_snapshot_reply *reply = &message->snapshot_reply;
    struct snapshot_sender *sender = message->from == 0 ? NULL : find_sender(store, message->from);
    if (store->failed || sender == NULL || !sender->active) return;
    if (reply->last_index != sender->snapshot.index || reply->received_bytes > sender->snapshot.size_bytes) return;
    if (reply->rejected && reply->reason != ERR_OK) {
        logger_warn(store->config.logger, "peer rejected the snapshot",
                    "peer=%016" PRIx64 " index=%" PRIu64 " reason=%s", sender->peer, reply->last_index,
                    reply->reason < ERROR_COUNT ? error_code(reply->reason) : "unknown");
        bool current = sender->snapshot.epoch == store->current.epoch;
        /* If the peer reports this snapshot as corrupt for the first time, allow one more transfer. */
        bool is_first_corruption = reply->reason == ERR_CORRUPT_FILE && sender->corrupt_epoch != sender->snapshot.epoch;
        sender->rejected = !is_first_corruption;
        sender->corrupt_epoch = reply->reason == ERR_CORRUPT_FILE ? sender->snapshot.epoch : 0;
        sender->silent_heartbeats = 0;
        sender_end(sender, true);
        if (reply->reason == ERR_CORRUPT_FILE && current) store->callbacks.suspect(store->user);
        return;
    }
    sender->silent_heartbeats = 0;
    if (sender->probing && reply->received_bytes > sender->next) PROBE(SNAPSHOT_TRANSFER_RESUMED);
    sender->probing = false;
    if (reply->rejected || reply->received_bytes > sender->next) {
        sender->next = reply->received_bytes;
        sender->serial++;
    }
    if (reply->rejected || reply->received_bytes > sender->acked) sender->acked = reply->received_bytes;
    if (!reply->rejected && sender->acked == sender->snapshot.size_bytes) {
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
