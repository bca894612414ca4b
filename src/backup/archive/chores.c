#include "backup/archive/chores.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "backup/archive/keep.h"
#include "backup/restore/snapshot_file.h"
#include "backup/snapshot_download.h"
#include "backup/storage/storage.h"
#include "base/mem.h"
#include "os/thread.h"

#define UPLOAD_PAUSE_S_MAX 32u

static bool fail(struct chore *chore, const char *event, const char *reason)
{
    chore->error_count++;
    logger_warn(chore->logger, event, "reason=\"%s\"", reason);
    return false;
}

static bool append_piece(void *user, struct bytes piece)
{
    const struct scratch_file *scratch = user;
    return storage_write_at(scratch->fd, (uint64_t)lseek(scratch->fd, 0, SEEK_END), piece);
}

/* The read makes the node catch up, and names its cluster. Returns NULL, or what went wrong. */
static const char *download(struct chore *chore, const struct scratch_file *scratch)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = client_binary(bytes_of_string("any"));
    request.count_only = true;
    const Etcdserverpb__RangeResponse *answer = session_ask(chore->session, ETCD_RANGE, &request.base, 0);
    if (answer == NULL) return session_error_text(chore->session);
    if (answer->header->cluster_id != chore->head.position.cluster_id) {
        return "the node belongs to another cluster";
    }
    chore->download = (struct snapshot_download){.write = append_piece, .user = (void *)scratch};
    if (snapshot_download(chore->session, &chore->download) == ERR_OK) return NULL;
    return chore->download.text[0] != '\0' ? chore->download.text
                                           : "the snapshot couldn't be saved in $TMPDIR or /var/tmp";
}

static const char *fetch(struct chore *chore, const struct scratch_file *scratch)
{
    struct archive_copy *copy = &chore->copy;
    struct snapshot_summary summary;
    *copy = (struct archive_copy){
        .line = chore->head.line,
        .first_file = chore->head.number + 1,
        .users = chore->head.position.users,
        .began_ms = archive_now_ms(),
    };
    const char *problem = download(chore, scratch);
    if (problem != NULL) return problem;
    copy->made_ms = archive_now_ms();
    if (snapshot_file_read(scratch->path, NULL, NULL, &summary, chore->archive->text) != ERR_OK) {
        return chore->archive->text;
    }
    if (!scratch_file_sum_up(scratch, copy)) return "the snapshot can't be read back";
    copy->id = get_u64(copy->checksum); /* so a file that has this name has this content */
    copy->revision = (uint64_t)summary.header.position;
    if (summary.lacks_users) {
        logger_warn(chore->logger, "the full copy has no users and roles",
                    "remedy=\"give the archiver the role root\"");
    }
    return copy->revision < chore->head.position.revision ? "the node is behind" : NULL;
}

static bool make_copy(struct chore *chore)
{
    static const char failed[] = "a full copy failed, and is tried again";
    struct archive *archive = chore->archive;
    struct scratch_file scratch;
    char name[TARGET_NAME_BYTES];
    if (scratch_file_open(&scratch, archive->text) != ERR_OK) return fail(chore, failed, archive->text);
    const char *problem = fetch(chore, &scratch);
    archive_copy_name(&chore->copy, name);
    for (unsigned pause_s = 1; problem == NULL; pause_s += pause_s < UPLOAD_PAUSE_S_MAX ? pause_s : 0) {
        enum error error = target_create_from_fd(archive->target, name, scratch.fd, archive->text);
        if (error == ERR_OK || error == ERR_EXISTS) break;
        fail(chore, failed, archive->text);
        sleep(pause_s);
    }
    close(scratch.fd);
    return problem == NULL || fail(chore, failed, problem);
}

static bool sweep(struct chore *chore)
{
    struct archive *archive = chore->archive;
    struct target_listing listing;
    uint64_t removed = 0;
    enum error error = target_list(archive->target, "", "", &listing, archive->text);
    chore->size_bytes = 0;
    for (size_t i = 0; i < listing.count && error == ERR_OK; i++) {
        const struct target_file *file = &listing.files[i];
        if (keep_is_obsolete(&chore->head, file->name)) {
            error = target_remove(archive->target, file->name, archive->text);
            removed++;
        } else if (archive_name_number(ARCHIVE_CHANGES, file->name) <= chore->head.number) {
            chore->size_bytes += file->size_bytes;
        }
    }
    mem_free(listing.files);
    if (error != ERR_OK) return fail(chore, "old files can't be removed", archive->text);
    if (removed > 0) logger_info(chore->logger, "removed old files", "count=%" PRIu64, removed);
    return true;
}

static void *chore_run(void *user)
{
    struct chore *chore = user;
    chore->succeeded = chore->session != NULL ? make_copy(chore) : sweep(chore);
    chore->is_done = true;
    return NULL;
}

void chore_start(struct chore *chore, const struct change_head *head)
{
    chore->head = *head;
    chore->is_done = false;
    chore->is_running = os_thread_start(chore->session != NULL ? "copy" : "sweep", chore_run, chore, &chore->thread);
    if (!chore->is_running) fail(chore, "a thread can't be started", OS_THREADS_REFUSED);
}

bool chore_has_ended(struct chore *chore)
{
    if (!chore->is_running || !chore->is_done) return false;
    pthread_join(chore->thread, NULL);
    chore->is_running = false;
    return true;
}

bool chore_abandon(struct chore *chore)
{
    if (!chore->is_running || chore_has_ended(chore)) return false;
    pthread_detach(chore->thread);
    return true;
}
