#include "cli/backup/snapshot_save.h"

#include "api/backup_status.h"
#include "cli/backup/new_file.h"
#include "cli/progress.h"
#include "cli/remote.h"

struct snapshot_saver {
    struct session *session;
    struct snapshot_download download;
};

static bool append_piece(void *user, struct bytes piece)
{
    return new_file_append(user, piece);
}

static int download_into(void *user, struct new_file *file)
{
    struct snapshot_saver *save = user;
    save->download.user = file;
    enum error error = snapshot_download(save->session, &save->download);
    if (error == ERR_OK) return CLI_OK;
    if (save->download.text[0] != '\0') return remote_fail_with(save->session, error, save->download.text);
    return session_signal(save->session) != 0 ? remote_fail(save->session, NULL) : CLI_FAILED;
}

/* The backup is good even if the cluster doesn't take the report. The doctor then warns too early, never too late. */
static void report_backup(struct session *session)
{
    struct buffer fields = {0};
    backup_report_encode(&(struct backup_report){.kind = BACKUP_REPORT_BACKUP_SAVED}, &fields);
    Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    session_call_extended(session, ETCD_AUTH_STATUS, &request.base, buffer_bytes(&fields), 0);
    buffer_free(&fields);
}

int snapshot_save(struct session *session, bool json, const char *path, bool as_etcd,
                  char version[static SNAPSHOT_VERSION_BYTES])
{
    struct snapshot_saver save = {
        .session = session,
        .download = {.as_etcd = as_etcd, .observer = cli_observer(), .write = append_piece},
    };
    int exit_code = new_file_create(path, json, download_into, &save);
    if (exit_code == CLI_OK) report_backup(session);
    memcpy(version, save.download.version, SNAPSHOT_VERSION_BYTES);
    return exit_code;
}
