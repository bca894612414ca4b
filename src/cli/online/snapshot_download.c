#include "cli/online/snapshot_download.h"

#include <nettle/sha2.h>
#include <stdio.h>
#include <unistd.h>

#include "cli/cli.h"

#define PROGRESS_INTERVAL (200 * TIME_NS_PER_MS)
/* The longest silence of a node, which sends nothing while it writes its whole state and reads it back. */
#define SILENCE_MAX (600 * TIME_NS_PER_S)

struct saving {
    struct session *session;
    bool shows_progress;
    struct new_file *file;
    struct sha256_ctx sha, before; /* of all pieces, and of all but the last one */
    uint8_t last[SHA256_DIGEST_SIZE];
    bool last_is_digest; /* the last piece has the size of a SHA-256 */
    bool as_etcd;
    time_ns shown;
    char *version; /* of the server; empty if it sent none */
};

static void show_progress(struct saving *saving, uint64_t left_bytes, bool last)
{
    time_ns now = session_now(saving->session);
    if (!saving->shows_progress || !isatty(STDERR_FILENO)) return;
    if (!last && now < saving->shown + PROGRESS_INTERVAL) return;
    saving->shown = now;
    double done = (double)saving->file->size_bytes, all = done + (double)left_bytes;
    dprintf(STDERR_FILENO, "\r%.1f of %.1f MB%s", done / 1e6, all / 1e6, last ? "\n" : "");
}

static bool take_piece(struct saving *saving, struct bytes piece)
{
    saving->before = saving->sha;
    sha256_update(&saving->sha, piece.size, piece.data);
    saving->last_is_digest = piece.size == SHA256_DIGEST_SIZE;
    if (saving->last_is_digest) memcpy(saving->last, piece.data, SHA256_DIGEST_SIZE);
    return new_file_append(saving->file, piece);
}

/* Returns NULL if the stream ended, a signal came, or nothing came for too long. */
static const Etcdserverpb__SnapshotResponse *next_piece(struct session *session, struct session_stream *stream)
{
    time_ns until = session_now(session) + SILENCE_MAX;
    for (;;) {
        const Etcdserverpb__SnapshotResponse *piece = session_stream_take(stream);
        bool over = session_stream_ended(stream) || session_signal(session) != 0 || session_now(session) >= until;
        if (piece != NULL || over) return piece;
        session_wait(session, until);
    }
}

/* Takes all pieces; the last one is the SHA-256 of the others. */
static int receive(void *user, struct new_file *file)
{
    struct saving *saving = user;
    struct session *session = saving->session;
    saving->file = file;
    Etcdserverpb__SnapshotRequest request = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    request.own_format = !saving->as_etcd;
    struct session_stream *stream = session_stream_open(session, ETCD_SNAPSHOT, &request.base);
    const Etcdserverpb__SnapshotResponse *response;
    bool written = true;
    while (written && (response = next_piece(session, stream)) != NULL) {
        written = take_piece(saving, client_bytes(response->blob));
        if (response->version[0] != '\0') snprintf(saving->version, SNAPSHOT_VERSION_BYTES, "%s", response->version);
        show_progress(saving, response->remaining_bytes, false);
    }
    bool ended = session_stream_ended(stream);
    session_stream_free(stream);
    if (!written) return CLI_FAILED;
    if (!ended && session_signal(session) == 0) {
        return session_fail_with(session, ERR_TIMEOUT, "the node sent nothing for ten minutes");
    }
    if (!ended || session_error(session) != ERR_OK) {
        return session_fail(session, "the snapshot is incomplete");
    }
    show_progress(saving, 0, true);
    uint8_t digest[SHA256_DIGEST_SIZE];
    sha256_digest(&saving->before, SHA256_DIGEST_SIZE, digest);
    if (saving->last_is_digest && memcmp(digest, saving->last, SHA256_DIGEST_SIZE) == 0) return CLI_OK;
    return session_fail_with(session, ERR_DAMAGED, "the snapshot was damaged on its way: its SHA-256 doesn't match");
}

int snapshot_download(struct session *session, bool json, const char *path, bool as_etcd, char *version)
{
    struct saving saving = {.session = session, .shows_progress = !json, .as_etcd = as_etcd, .version = version};
    sha256_init(&saving.sha);
    version[0] = '\0';
    return new_file_make(path, json, receive, &saving);
}

int snapshot_download_into(struct session *session, struct new_file *file)
{
    char version[SNAPSHOT_VERSION_BYTES];
    struct saving saving = {.session = session, .version = version};
    sha256_init(&saving.sha);
    return receive(&saving, file);
}
