#include "backup/snapshot_download.h"

#include <stdio.h>

#include "base/digest.h"

/* The idle timeout. It is long because a node sends nothing while it sorts its keys for etcd's format. */
#define SILENCE_MAX (600 * TIME_NS_PER_S)
/* Progress is also reported while nothing arrives, so that a stall is visible. */
#define PROGRESS_INTERVAL (100 * TIME_NS_PER_MS)

/* The snapshot stream's last message is the SHA-256 of all earlier messages. Nothing identifies that message as the
   last one, so every message is compared with the digest of those before it. */
struct digest_check {
    struct digest *sha;
    bool matches; /* the latest message equals the SHA-256 of the earlier ones */
};

static void digest_check_add(struct digest_check *check, struct bytes piece)
{
    uint8_t digest[SHA256_BYTES] = {0};
    if (piece.size == sizeof digest) digest_get(check->sha, digest, sizeof digest);
    check->matches = bytes_equal(piece, bytes_of(digest, sizeof digest));
    digest_add(check->sha, piece);
}

/* Returns NULL if the stream has ended, a signal has arrived, or the idle timeout has expired. */
static const Etcdserverpb__SnapshotResponse *next_piece(struct session *session, struct session_stream *stream,
                                                        const struct observer *observer, uint64_t done_bytes,
                                                        uint64_t total_bytes)
{
    time_ns until = session_now(session) + SILENCE_MAX;
    for (;;) {
        const char *phase = done_bytes == 0 ? "waiting for the snapshot" : "downloading";
        observer_progress(observer, phase, PROGRESS_BYTES, done_bytes, total_bytes);
        const Etcdserverpb__SnapshotResponse *piece = session_stream_poll(stream);
        bool over = session_stream_ended(stream) || session_signal(session) != 0 || session_now(session) >= until;
        if (piece != NULL || over) return piece;
        session_wait(session, session_now(session) + PROGRESS_INTERVAL);
    }
}

enum error snapshot_download(struct session *session, struct snapshot_fetch *download)
{
    Etcdserverpb__SnapshotRequest request = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    request.own_format = !download->as_etcd;
    request.client_reports = true;
    request.accepts_stale = download->accepts_stale;
    struct digest_check check = {.sha = digest_new_sha256()};
    download->version[0] = download->text[0] = '\0';

    struct session_stream *stream = session_stream_open(session, ETCD_SNAPSHOT, &request.base);
    const Etcdserverpb__SnapshotResponse *response;
    bool written = true;
    uint64_t size_bytes = 0;
    download->total_bytes = 0;
    while (written &&
           (response = next_piece(session, stream, download->observer, size_bytes, download->total_bytes)) != NULL) {
        struct bytes piece = proto_bytes(response->blob);
        digest_check_add(&check, piece);
        size_bytes += piece.size;
        download->total_bytes = size_bytes + response->remaining_bytes;
        written = download->write(download->user, piece);
        if (response->version[0] != '\0') snprintf(download->version, SNAPSHOT_VERSION_BYTES, "%s", response->version);
        download->omitted_quota_count = response->omitted_quota_count;
        download->is_stale = response->is_stale;
    }
    observer_progress_end(download->observer);
    bool ended = session_stream_ended(stream);
    session_stream_free(stream);
    digest_free(check.sha);
    /* Send the cancellation now, since the caller may not use the session for minutes. Until etcd gets it, etcd keeps a
       read transaction open, behind which a defragmentation blocks all writes. */
    if (!ended) session_wait(session, session_now(session) + PROGRESS_INTERVAL);

    if (download->as_etcd && ended && session_error(session) == ERR_DENIED) {
        return error_format(download->text, ERR_DENIED,
                            "permission denied: a snapshot in etcd's format requires the root role. With the "
                            "permission to read all keys, `coracle backup` can save Coracle's format");
    }
    if (!written || (!ended && session_signal(session) != 0)) return ERR_IO;
    if (!ended) return error_format(download->text, ERR_TIMEOUT, "the node sent nothing for ten minutes");
    if (session_error(session) != ERR_OK) {
        session_explain_error(session, "can't download the snapshot", download->text);
        return session_error(session);
    }
    if (check.matches) return ERR_OK;
    return error_format(download->text, ERR_CORRUPT_FILE,
                        "the snapshot was corrupted in transit: its SHA-256 doesn't match");
}
