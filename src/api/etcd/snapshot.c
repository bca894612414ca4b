/*
 * Snapshot: creates a snapshot on this node and streams it, followed by its SHA-256. A caller who may read all keys,
 * but isn't root, gets a snapshot without users.
 *
 * Each download buffers two chunks: one queued for the client, and one being read. A chunk is about 256 KiB, or one
 * larger value. The download pins the snapshot file on disk, so it is aborted if the client averages less than
 * TAKEN_BYTES_PER_SECOND_MIN.
 */
#include "api/cluster_health.h"
#include "api/etcd/stream.h"
#include "api/handlers.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/etcd/rpc.pb-c.h"

/* The same size as etcd's. */
#define PIECE_BYTES (32u * 1024)

#define TAKEN_BYTES_PER_SECOND_MIN (128u * 1024)
/* The grace period before the minimum rate applies. */
#define SLOW_TIME_MAX (10 * TIME_NS_PER_S)

struct snapshot_call {
    struct etcd_stream stream;
    struct snapshot_download *download;
    struct api_snapshot_kind kind;
    bool is_complete;    /* only the SHA-256 is left */
    bool client_reports; /* the client reports the backup once its file is durable (backup_report.h) */
    uint64_t sent_bytes;
    time_ns began; /* 0 if the speed wasn't checked yet */
};

static void snapshot_on_request(struct etcd_stream *stream, const void *unpacked)
{
    struct snapshot_call *call = CONTAINER_OF(stream, struct snapshot_call, stream);
    const Etcdserverpb__SnapshotRequest *request = unpacked;
    call->kind.own_format = request->own_format;
    call->client_reports = request->client_reports;
    etcd_stream_submit(stream, &(struct awaited_request){.wait = API_SNAPSHOT});
}

static void send_piece(struct snapshot_call *call, struct bytes piece, uint64_t left_bytes)
{
    Etcdserverpb__SnapshotResponse response = ETCDSERVERPB__SNAPSHOT_RESPONSE__INIT;
    response.remaining_bytes = left_bytes;
    response.blob = proto_binary(piece);
    response.version = (char *)API_ETCD_STORAGE_VERSION;
    protobuf_pack(&response.base, etcd_stream_begin(&call->stream));
    etcd_stream_sent(&call->stream);
}

/* Records the backup for etcd's tools, which send no report. The call doesn't wait for the result, because a backup
   must succeed even if the cluster can't write. */
static void record_backup(struct etcd_stream *stream)
{
    if (!api_has_backup_registry(stream->api)) return;
    struct backup_event event = {.kind = BACKUP_EVENT_BACKUP_MADE, .time_s = api_backup_time_s(stream->api)};
    struct entry *command = command_encode(&(struct command){COMMAND_BACKUP_EVENT, .backup_event = event});
    etcd_stream_submit(stream, &(struct awaited_request){.wait = API_PROPOSE, .command = command});
}

static void snapshot_on_read(void *user, enum error error, struct bytes data, uint64_t left_bytes)
{
    struct snapshot_call *call = user;
    struct etcd_stream *stream = &call->stream;
    if (stream->finished) return;
    if (error != ERR_OK) {
        etcd_stream_finish(stream, GRPC_DATA_LOSS,
                           "coracle: the snapshot can't be read; the node is making another one");
        return;
    }
    if (call->is_complete) {
        send_piece(call, data, 0);
        if (!call->client_reports) record_backup(stream);
        etcd_stream_finish(stream, GRPC_OK, "");
        return;
    }
    for (size_t at = 0; at < data.size; at += PIECE_BYTES) {
        size_t size = data.size - at < PIECE_BYTES ? data.size - at : PIECE_BYTES;
        send_piece(call, bytes_of(data.data + at, size), left_bytes + (data.size - at - size));
    }
    call->sent_bytes += data.size;
    call->is_complete = left_bytes == 0;
    etcd_stream_await_drain(stream, ETCD_STREAM_WAITING_BYTES_MAX / 2);
}

static bool may_see_users(const struct etcd_stream *stream)
{
    struct caller caller = stream->caller;
    caller.quiet = true;
    return users_check_admin(kv_users(stream->api->kv), &caller) == ERR_OK;
}

static void snapshot_on_drained(struct etcd_stream *stream)
{
    const struct snapshot_call *call = CONTAINER_OF(stream, struct snapshot_call, stream);
    if (call->kind.has_users && !may_see_users(stream)) {
        etcd_stream_fail(stream, ETCD_ERROR_PERMISSION_DENIED);
    } else {
        stream->api->snapshots->next(call->download);
    }
}

static void snapshot_on_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result)
{
    (void)tag;
    struct snapshot_call *call = CONTAINER_OF(stream, struct snapshot_call, stream);
    const struct api *api = stream->api;
    enum error error = result->error;
    call->kind.has_users = may_see_users(stream);
    if (error == ERR_OK)
        error = api->snapshots->open(api->snapshots_host, call->kind, snapshot_on_read, call, &call->download);
    if (error == ERR_OK) {
        api->snapshots->next(call->download);
    } else {
        etcd_stream_fail(stream, etcd_error_of(error));
    }
}

static void snapshot_on_tick(struct etcd_stream *stream, time_ns now)
{
    struct snapshot_call *call = CONTAINER_OF(stream, struct snapshot_call, stream);
    size_t waiting = etcd_stream_waiting_bytes(stream);
    if (call->download == NULL || waiting == 0) return; /* the call waits for the disk */
    if (call->began == 0) call->began = now;
    uint64_t taken = call->sent_bytes > waiting ? call->sent_bytes - waiting : 0;
    time_ns time_max = SLOW_TIME_MAX + (time_ns)(taken / TAKEN_BYTES_PER_SECOND_MIN) * TIME_NS_PER_S;
    if (now - call->began < time_max) return;
    /* Unpin the snapshot now, because the call stays open until the client has read its queued output. */
    stream->api->snapshots->close(call->download);
    call->download = NULL;
    etcd_stream_finish(stream, GRPC_RESOURCE_EXHAUSTED,
                       "coracle: the snapshot was read too slowly; read at least 128 KiB per second");
}

static void snapshot_on_close(struct etcd_stream *stream)
{
    struct snapshot_call *call = CONTAINER_OF(stream, struct snapshot_call, stream);
    if (call->download != NULL) stream->api->snapshots->close(call->download);
}

const struct etcd_stream_kind etcd_snapshot = {.bytes = sizeof(struct snapshot_call),
                                               .request = snapshot_on_request,
                                               .result = snapshot_on_result,
                                               .drained = snapshot_on_drained,
                                               .tick = snapshot_on_tick,
                                               .close = snapshot_on_close};
