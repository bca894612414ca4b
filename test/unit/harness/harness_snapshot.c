/* harness_snapshot.c - creates snapshots, sends them in chunks, and installs them. */
#include <inttypes.h>

#include "base/check.h"
#include "harness_internal.h"

enum error harness_load(struct replog *replog, struct bytes file)
{
    struct snapshot_reader *reader = snapshot_reader_new();
    enum error error = ERR_OK;
    /* Feeds uneven pieces, as they come from a disk or a peer. */
    for (size_t at = 0, size = 1; at < file.size && error == ERR_OK; at += size, size = size * 3 % 5003 + 1) {
        if (size > file.size - at) size = file.size - at;
        snapshot_reader_feed(reader, bytes_of(file.data + at, size));
        struct snapshot_chunk chunk;
        while ((error = snapshot_reader_next(reader, &chunk)) == ERR_OK) {
            if (chunk.type == SNAPSHOT_CHUNK_HEADER) {
                error = replog_load_begin(replog, snapshot_reader_header(reader));
            } else if (chunk.type != SNAPSHOT_CHUNK_END) {
                error = replog_load_chunk(replog, chunk.type, chunk.payload);
            }
            if (error != ERR_OK) break;
        }
        if (error == ERR_NOT_READY) error = ERR_OK;
    }
    if (error == ERR_OK && !snapshot_reader_complete(reader)) error = ERR_CORRUPT_FILE;
    snapshot_reader_free(reader);
    return error;
}

void harness_copy_snapshot(struct bytes file, uint8_t type, const struct bytes *payload, unsigned times,
                           struct buffer *out)
{
    struct snapshot_reader *reader = snapshot_reader_new();
    struct snapshot_writer writer = {0};
    struct snapshot_chunk chunk;
    snapshot_reader_feed(reader, file);
    while (snapshot_reader_next(reader, &chunk) == ERR_OK) {
        bool chosen = chunk.type == type;
        if (chunk.type == SNAPSHOT_CHUNK_HEADER) {
            writer.snapshot_id = snapshot_reader_header(reader)->snapshot_id;
            snapshot_write_header(&writer, snapshot_reader_header(reader), out);
        } else if (chunk.type == SNAPSHOT_CHUNK_END) {
            snapshot_write_end(&writer, out);
        } else {
            struct bytes bytes = chosen && payload != NULL ? *payload : chunk.payload;
            for (unsigned i = 0; i < (chosen ? times : 1); i++) snapshot_write_chunk(&writer, chunk.type, bytes, out);
        }
    }
    CHECK(snapshot_reader_complete(reader));
    snapshot_reader_free(reader);
}

void harness_drop_making(struct harness_member *member)
{
    buffer_free(&member->making.bytes);
    member->making = (struct harness_making){0};
}

void harness_drop_receive(struct harness_member *member)
{
    buffer_free(&member->receive.bytes);
    member->receive = (struct harness_receive){0};
}

/* ---- creating ---- */

enum error harness_snapshot_begin(struct harness *harness, member_id id)
{
    struct harness_member *member = harness_member(harness, id);
    struct harness_making *making = &member->making;
    if (member->replog == NULL || making->active || member->receive.installing) return ERR_NOT_READY;
    uint64_t snapshot_id = random_mix(harness->now + (time_ns)id) | 1;
    enum error error = replog_snapshot_begin(member->replog, snapshot_id, &making->header);
    if (error != ERR_OK) return error;
    making->active = true;
    making->writer = (struct snapshot_writer){.snapshot_id = snapshot_id};
    snapshot_write_header(&making->writer, &making->header, &making->bytes);
    return ERR_OK;
}

bool harness_snapshot_step(struct harness *harness, member_id id)
{
    struct harness_member *member = harness_member(harness, id);
    struct harness_making *making = &member->making;
    CHECK(member->replog != NULL && making->active);
    /* As in snapshot_create.c, a snapshot waits for the log. */
    if (making->header.index > replog_consensus(member->replog).durable_index) return false;
    if (making->header.index > member->disk.last_index)
        harness_breach(harness, "%" PRIu64 " creates a snapshot of entries that aren't durable", id);

    bool done = false;
    replog_snapshot_next(member->replog, &making->writer, &making->bytes, &done);
    if (!done) return false;
    replog_snapshot_end(member->replog);
    snapshot_write_end(&making->writer, &making->bytes);
    struct log_disk *disk = &member->disk;
    raft_index index = making->header.index;
    harness_keep_snapshot(disk, &making->header, buffer_bytes(&making->bytes));
    harness_drop_making(member);
    member->snapshots_made++;
    raft_index keep_after = index > harness->options.log_tail ? index - harness->options.log_tail : 0;
    log_disk_rebase(disk, keep_after);
    harness_print(harness, "%" PRIu64 " has a snapshot up to %" PRIu64 ", its log begins at %" PRIu64, id, index,
                  disk->base_index + 1);
    struct replog_event saved = {.type = REPLOG_SNAPSHOT_SAVED, .snapshot_index = index};
    harness_step(harness, id, &saved);
    struct replog_event removed = {REPLOG_RAFT, .raft = {RAFT_LOG_REMOVED, .index = disk->base_index + 1}};
    harness_step(harness, id, &removed);
    return true;
}

void harness_snapshot_fail(struct harness *harness, member_id id)
{
    struct harness_member *member = harness_member(harness, id);
    CHECK(member->replog != NULL && member->making.active);
    replog_snapshot_end(member->replog);
    harness_drop_making(member);
    struct replog_event event = {.type = REPLOG_SNAPSHOT_FAILED};
    harness_step(harness, id, &event);
}

/* ---- sending and receiving ---- */

void harness_send_snapshot(struct harness *harness, struct harness_member *member, member_id to)
{
    const struct log_disk *disk = &member->disk;
    if (disk->snapshot.size == 0) return; /* the member will request the transfer again */
    if (harness->members[to].receive.installing) return;
    if (harness_find(harness, PEER_SNAPSHOT, member->id, to) < harness->network_count) return;
    if (harness_find(harness, PEER_SNAPSHOT_REPLY, to, member->id) < harness->network_count) return;
    struct peer_message message = {.type = PEER_SNAPSHOT,
                                   .from = member->id,
                                   .to = to,
                                   .term = member->status.raft.term,
                                   .snapshot = {.last_index = disk->snapshot_index,
                                                .last_term = disk->snapshot_term,
                                                .size_bytes = disk->snapshot.size}};
    struct peer_snapshot *chunk = &message.snapshot;
    while (chunk->offset < disk->snapshot.size) {
        size_t size = disk->snapshot.size - (size_t)chunk->offset;
        if (size > HARNESS_CHUNK_BYTES) size = HARNESS_CHUNK_BYTES;
        chunk->data = bytes_of(disk->snapshot.data + chunk->offset, size);
        harness_send(harness, member, &message);
        chunk->offset += size;
    }
}

static void reply_to_sender(struct harness *harness, struct harness_member *member, bool rejected)
{
    struct peer_message reply = {.type = PEER_SNAPSHOT_REPLY,
                                 .from = member->id,
                                 .to = member->receive.from,
                                 .term = member->status.raft.term,
                                 .snapshot_reply = {.last_index = member->receive.index,
                                                    .received_bytes = member->receive.bytes.size,
                                                    .rejected = rejected}};
    harness_send(harness, member, &reply);
}

/* Handles the end of a received snapshot: saves it, and installs it if it is still needed. */
static void received(struct harness *harness, struct harness_member *member)
{
    struct harness_receive *receive = &member->receive;
    if (member->making.active) harness_snapshot_fail(harness, member->id);
    bool needed = replog_install_prepare(member->replog, receive->index, receive->term);
    if (replog_can_release(member->replog) && !needed) {
        reply_to_sender(harness, member, false);
        harness_drop_receive(member);
        return;
    }
    while (replog_can_release(member->replog) && !replog_install_release(member->replog)) continue;
    enum error error = harness_load(member->replog, buffer_bytes(&receive->bytes));
    if (error != ERR_OK) {
        harness_breach(harness, "a received snapshot can't be loaded: %s", error_code(error));
        replog_load_abort(member->replog);
        return;
    }
    struct snapshot_header header = {
        .index = receive->index, .term = receive->term, .chain = replog_loaded_chain(member->replog)};
    harness_keep_snapshot(&member->disk, &header, buffer_bytes(&receive->bytes));
    if (needed) {
        receive->installing = true;
        return;
    }
    replog_load_abort(member->replog);
    reply_to_sender(harness, member, false);
    harness_drop_receive(member);
}

void harness_receive_chunk(struct harness *harness, struct harness_member *member, const struct peer_message *message)
{
    const struct peer_snapshot *chunk = &message->snapshot;
    struct harness_receive *receive = &member->receive;
    if (receive->installing) return;
    if (chunk->last_index <= member->disk.snapshot_index) {
        receive->from = message->from;
        receive->index = chunk->last_index;
        if (chunk->offset + chunk->data.size == chunk->size_bytes) reply_to_sender(harness, member, false);
        harness_drop_receive(member);
        return;
    }
    if (chunk->offset == 0) {
        harness_drop_receive(member);
        receive->from = message->from;
        receive->index = chunk->last_index;
        receive->term = chunk->last_term;
    }
    bool fits = receive->from == message->from && receive->index == chunk->last_index &&
                receive->term == chunk->last_term && receive->bytes.size == chunk->offset;
    if (!fits) {
        receive->from = message->from;
        receive->index = chunk->last_index;
        reply_to_sender(harness, member, true);
        harness_drop_receive(member);
        return;
    }
    buffer_append(&receive->bytes, chunk->data.data, chunk->data.size);
    if (receive->bytes.size == chunk->size_bytes) received(harness, member);
}

bool harness_complete_install(struct harness *harness, member_id id)
{
    struct harness_member *member = harness_member(harness, id);
    if (member->replog == NULL || !member->receive.installing || member->write.entry_count > 0) return false;
    log_disk_restart(&member->disk);
    enum error error = replog_install_finish(member->replog, harness->now + member->ahead, &member->effects);
    member->touched = true;
    member->receive.installing = false;
    if (error != ERR_OK) {
        harness_breach(harness, "a checked snapshot can't be installed: %s", error_code(error));
        return true;
    }
    member->snapshots_installed++;
    harness_print(harness, "%" PRIu64 " has installed the snapshot up to %" PRIu64, id, member->disk.snapshot_index);
    member->tampered = false;
    reply_to_sender(harness, member, false);
    harness_drop_receive(member);
    return true;
}
