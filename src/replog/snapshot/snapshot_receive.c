#include "base/check.h"
#include "base/mem.h"
#include "replog/snapshot/snapshot_handler_internal.h"

/* The most bytes that wait for the disk. A correct sender keeps to its window, so more bytes come from a faulty one. */
#define INCOMING_BYTES_MAX (2 * SNAPSHOT_SEND_WINDOW)

static void reply(struct snapshot_handler *handler, const struct peer_message *to, uint64_t offset, bool rejected,
                  enum error reason)
{
    struct peer_message message = {
        .type = PEER_SNAPSHOT_REPLY,
        .from = *handler->config.self,
        .to = to->from,
        .term = to->term,
        .index = to->index,
        .log_term = to->log_term,
        .offset = offset,
        .rejected = rejected,
        .reason = (uint32_t)reason,
    };
    handler->handler.send(handler->user, &message);
}

static void reply_to_leader(struct snapshot_handler *handler, uint64_t offset, bool rejected, enum error reason)
{
    struct snapshot_receive *receive = &handler->receive;
    struct peer_message to = {
        .from = receive->leader, .term = receive->leader_term, .index = receive->index, .log_term = receive->log_term};
    reply(handler, &to, offset, rejected, reason);
}

/* Returns true if a snapshot with this index isn't needed. A damaged one may be replaced by one with the same index. */
static bool is_there(const struct snapshot_handler *handler, raft_index index)
{
    return index < handler->current.index || (index == handler->current.index && !handler->renewing);
}

static void abandon_load(struct snapshot_receive *receive)
{
    if (receive->loading) replog_load_abort(receive->replog);
    receive->loading = false;
}

static void release(struct snapshot_receive *receive)
{
    snapshot_reader_free(receive->reader);
    receive->reader = NULL;
    buffer_free(&receive->incoming);
    snapshot_task_end(&receive->task);
}

/* Ends the transfer. If another transfer's chunk arrived meanwhile, the reply tells its sender where to continue. */
static void receive_end(struct snapshot_handler *handler)
{
    struct snapshot_receive *receive = &handler->receive;
    struct peer_message waiting = receive->waiting;
    release(receive);
    *receive = (struct snapshot_receive){0};
    if (waiting.from == 0) return;
    if (is_there(handler, waiting.index)) {
        reply(handler, &waiting, waiting.total, false, ERR_OK);
    } else {
        reply(handler, &waiting, 0, true, ERR_OK);
    }
}

/* Gives up the transfer, and sends `reason` to the leader. With ERR_OK nothing is sent: another transfer or this
   member's own snapshot takes the place of this one. */
static void give_up(struct snapshot_handler *handler, enum error reason)
{
    struct snapshot_receive *receive = &handler->receive;
    if (!receive->given_up) receive->reason = reason;
    receive->given_up = true;
    abandon_load(receive);
    if (receive->task.active) return; /* give_up is called again when the task ends */
    receive->state = RECEIVE_DISCARDING;
    snapshot_task_submit(&receive->task, SNAPSHOT_DISCARD);
}

static void give_up_corrupt(struct snapshot_handler *handler, const char *what)
{
    struct snapshot_receive *receive = &handler->receive;
    logger_error(handler->config.logger, "received snapshot is damaged", "file=%s offset=%llu cause=\"%s\"",
                 receive->task.path,
                 (unsigned long long)(receive->reader != NULL ? snapshot_reader_offset(receive->reader) : 0), what);
    give_up(handler, ERR_CORRUPT_FILE);
}

/* Returns true if the file's header belongs to the snapshot that the messages announced. */
static bool header_fits(const struct snapshot_receive *receive, const struct snapshot_header *header)
{
    return header->index == receive->index && header->term == receive->log_term;
}

/* Checks received bytes. Returns false if the transfer was given up. */
static bool check_incoming(struct snapshot_handler *handler, struct bytes bytes)
{
    struct snapshot_receive *receive = &handler->receive;
    snapshot_reader_feed(receive->reader, bytes);
    struct snapshot_chunk chunk;
    enum error error;
    while ((error = snapshot_reader_next(receive->reader, &chunk)) == ERR_OK) {
        if (chunk.type == SNAPSHOT_CHUNK_HEADER && !header_fits(receive, snapshot_reader_header(receive->reader))) {
            give_up_corrupt(handler, "it is another snapshot than announced");
            return false;
        }
    }
    if (error == ERR_BAD_VERSION) {
        logger_error(handler->config.logger, "the leader's snapshot is of another version", "cause=\"%s\"",
                     snapshot_reader_corruption(receive->reader));
        give_up(handler, ERR_BAD_VERSION);
        return false;
    }
    if (error != ERR_NOT_READY) {
        give_up_corrupt(handler, snapshot_reader_corruption(receive->reader));
        return false;
    }
    if (receive->accepted + bytes.size == receive->total && !snapshot_reader_complete(receive->reader)) {
        give_up_corrupt(handler, "it ends early");
        return false;
    }
    return true;
}

static void write_incoming(struct snapshot_handler *handler)
{
    struct snapshot_receive *receive = &handler->receive;
    if (receive->task.active || receive->incoming.size == 0) return;
    struct buffer written = receive->task.data;
    receive->task.data = receive->incoming;
    receive->incoming = written;
    buffer_clear(&receive->incoming);
    snapshot_task_submit(&receive->task, SNAPSHOT_WRITE);
}

static void begin_load(struct snapshot_handler *handler)
{
    struct snapshot_receive *receive = &handler->receive;
    if (handler->make.state != MAKE_IDLE) {
        receive->state = RECEIVE_WAITING;
        snapshot_handler_abandon(handler);
        return;
    }
    snapshot_reader_free(receive->reader);
    receive->reader = snapshot_reader_new();
    receive->state = RECEIVE_LOADING;
    receive->task.offset = 0;
    snapshot_task_submit(&receive->task, SNAPSHOT_READ);
}

static enum error load_chunk(struct snapshot_receive *receive, const struct snapshot_chunk *chunk)
{
    if (chunk->type == SNAPSHOT_CHUNK_END) return ERR_OK;
    if (chunk->type != SNAPSHOT_CHUNK_HEADER) return replog_load_chunk(receive->replog, chunk->type, chunk->payload);

    const struct snapshot_header *header = snapshot_reader_header(receive->reader);
    if (!header_fits(receive, header)) return ERR_CORRUPT_FILE;
    receive->metadata.index = header->index;
    receive->metadata.term = header->term;
    receive->metadata.snapshot_id = header->snapshot_id;
    receive->chain = header->chain;
    enum error error = replog_load_begin(receive->replog, header);
    receive->loading = true; /* must be abandoned even after a failure (replog.h) */
    return error;
}

static void load_slice(struct snapshot_handler *handler)
{
    struct snapshot_receive *receive = &handler->receive;
    struct snapshot_task *task = &receive->task;
    task->offset += task->slice_bytes;
    snapshot_reader_feed(receive->reader, bytes_of(task->slice, task->slice_bytes));
    struct snapshot_chunk chunk;
    enum error error, rejected = ERR_OK;
    while ((error = snapshot_reader_next(receive->reader, &chunk)) == ERR_OK) {
        rejected = load_chunk(receive, &chunk);
        if (rejected != ERR_OK) break;
    }
    if (rejected != ERR_OK) {
        logger_error(handler->config.logger, "received snapshot can't be loaded", "file=%s offset=%llu error=%s",
                     task->path, (unsigned long long)chunk.offset, error_code(rejected));
        give_up(handler, rejected);
    } else if (error == ERR_BAD_VERSION) {
        give_up(handler, ERR_BAD_VERSION);
    } else if (error != ERR_NOT_READY) {
        give_up_corrupt(handler, snapshot_reader_corruption(receive->reader));
    } else if (task->slice_bytes == SNAPSHOT_SLICE_BYTES) {
        snapshot_task_submit(task, SNAPSHOT_READ);
    } else if (!snapshot_reader_complete(receive->reader) || task->offset != receive->total) {
        give_up_corrupt(handler, "it ends early");
    } else {
        receive->metadata.size_bytes = receive->total;
        receive->state = RECEIVE_SAVING;
        snapshot_task_save_metadata(task, &receive->metadata);
    }
}

static void receive_done(struct snapshot_handler *handler)
{
    struct snapshot_receive *receive = &handler->receive;
    struct snapshot_task *task = &receive->task;
    enum error error = task->outcome.error;

    bool may_lack_room = receive->state == RECEIVE_RECEIVING || receive->state == RECEIVE_SEALING ||
                         (receive->state == RECEIVE_SAVING && task->save.create);
    if (error == ERR_NO_SPACE && may_lack_room) {
        logger_warn(handler->config.logger, "no room for the leader's snapshot", "cause=\"%s\"", task->outcome.text);
        give_up(handler, ERR_NO_SPACE);
        return;
    }
    if (error != ERR_OK && receive->state == RECEIVE_LOADING) {
        logger_error(handler->config.logger, "snapshot can't be read back", "cause=\"%s\"", task->outcome.text);
        give_up(handler, ERR_CORRUPT_FILE);
        return;
    }
    if (error != ERR_OK) {
        snapshot_fail(handler, task->outcome.text);
        return;
    }
    if (receive->given_up && receive->state != RECEIVE_DISCARDING) {
        give_up(handler, receive->reason);
        return;
    }

    switch (receive->state) {
    case RECEIVE_RECEIVING:
        receive->written += task->data.size;
        if (receive->written < receive->total) {
            write_incoming(handler);
            reply_to_leader(handler, receive->written, false, ERR_OK);
            break;
        }
        /* The reply for the last bytes is sent only once the snapshot is installed. */
        receive->state = RECEIVE_SEALING;
        snapshot_task_submit(task, SNAPSHOT_SEAL);
        break;
    case RECEIVE_SEALING:
        buffer_free(&task->data);
        buffer_free(&receive->incoming);
        begin_load(handler);
        break;
    case RECEIVE_LOADING:
        load_slice(handler);
        break;
    case RECEIVE_SAVING:
        slot_file_saved(&handler->metadata_file);
        receive->state = RECEIVE_RECEIVED;
        receive->loading = false; /* the owner finishes the installation */
        snapshot_set_current(handler, &receive->metadata);
        handler->handler.received(handler->user, receive->index, receive->log_term, receive->chain);
        break;
    case RECEIVE_DISCARDING:
        if (receive->reason != ERR_OK) reply_to_leader(handler, 0, true, receive->reason);
        receive_end(handler);
        break;
    case RECEIVE_IDLE:
    case RECEIVE_WAITING:
    case RECEIVE_RECEIVED:
        CHECK(false);
    }
}

static void begin(struct snapshot_handler *handler, const struct peer_message *message)
{
    struct snapshot_receive *receive = &handler->receive;
    receive->state = RECEIVE_RECEIVING;
    receive->index = message->index;
    receive->log_term = message->log_term;
    receive->total = message->total;
    receive->reader = snapshot_reader_new();
    receive->metadata = (struct snapshot_metadata){.epoch = handler->next_epoch++};
    logger_info(handler->config.logger, "snapshot of the leader arrives", "index=%llu bytes=%llu",
                (unsigned long long)message->index, (unsigned long long)message->total);
    snapshot_task_begin(&receive->task, handler, receive_done, receive->metadata.epoch);
    receive->task.room_needed = message->total;
}

static void receive_chunk(struct snapshot_handler *handler, const struct peer_message *message)
{
    struct snapshot_receive *receive = &handler->receive;
    if (message->offset > receive->accepted) {
        reply(handler, message, receive->accepted, true, ERR_OK); /* bytes are missing: the sender must go back */
        return;
    }
    uint64_t end = message->offset + message->data.size;
    if (end <= receive->accepted) {
        reply(handler, message, receive->accepted, false, ERR_OK); /* these bytes are already there */
        return;
    }
    size_t known = (size_t)(receive->accepted - message->offset);
    struct bytes fresh = bytes_of(message->data.data + known, message->data.size - known);
    if (receive->incoming.size + fresh.size > INCOMING_BYTES_MAX) return;
    if (!check_incoming(handler, fresh)) return;
    buffer_append(&receive->incoming, fresh.data, fresh.size);
    receive->accepted = end;
    write_incoming(handler);
}

void snapshot_handler_chunk(struct snapshot_handler *handler, struct replog *replog, const struct peer_message *message)
{
    struct snapshot_receive *receive = &handler->receive;
    if (handler->failed || message->index == 0 || message->total == 0 || message->offset > message->total ||
        message->data.size > message->total - message->offset) {
        return;
    }
    if (receive->state == RECEIVE_IDLE) {
        if (is_there(handler, message->index)) {
            reply(handler, message, message->total, false, ERR_OK);
            return;
        }
        begin(handler, message);
    }
    bool same =
        receive->index == message->index && receive->log_term == message->log_term && receive->total == message->total;
    if (!same || receive->given_up) {
        receive->waiting = *message;
        receive->waiting.data = (struct bytes){0};
        if (receive->state == RECEIVE_RECEIVING && !receive->given_up) give_up(handler, ERR_OK);
        return;
    }
    receive->replog = replog;
    receive->leader = message->from;
    receive->leader_term = message->term;
    /* After the last byte, the reply waits for the installation. */
    if (receive->state == RECEIVE_RECEIVING && receive->accepted < receive->total) receive_chunk(handler, message);
}

void snapshot_handler_installed(struct snapshot_handler *handler, raft_term term)
{
    struct snapshot_receive *receive = &handler->receive;
    CHECK(receive->state == RECEIVE_RECEIVED);
    receive->leader_term = term;
    reply_to_leader(handler, receive->total, false, ERR_OK);
    receive_end(handler);
    snapshot_remove_old(handler);
}

void snapshot_receive_proceed(struct snapshot_handler *handler)
{
    struct snapshot_receive *receive = &handler->receive;
    if (receive->state == RECEIVE_IDLE || receive->given_up || handler->failed) return;
    if (receive->state == RECEIVE_WAITING) {
        if (is_there(handler, receive->index)) {
            give_up(handler, ERR_OK);
        } else {
            begin_load(handler);
        }
    } else if (receive->state == RECEIVE_RECEIVING && is_there(handler, receive->index)) {
        give_up(handler, ERR_OK);
    }
}

void snapshot_receive_free(struct snapshot_handler *handler)
{
    /* The replog may already be freed, and with it the state that was loaded beside its own. */
    handler->receive.loading = false;
    release(&handler->receive);
}
