#include "backup/archive/archiver.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "backup/archive/chores.h"
#include "backup/archive/follower.h"
#include "base/mem.h"
#include "os/clock.h"
#include "os/logger.h"
#include "os/thread.h"

#define TICK_MS 20u
#define WRITE_INTERVAL_MS 900u
#define RETRY_PAUSE_MS 200u
#define END_MARK_INTERVAL_MS 10000u
/* How long another archiver may owe a file. */
#define TAKE_OVER_MS 3000u
/* How often one that stands by looks at the archive, if it is behind the cluster and if it isn't. */
#define LOOK_BEHIND_MS 1000u
#define LOOK_INTERVAL_MS 5000u
/* After a longer pause between two files, the archiver makes sure that it hasn't been replaced meanwhile. */
#define UNCHECKED_MS_MAX 2000u
/* The pause after a full copy is several times as long as the copy took, so that changes of users can't cause a steady
   load. */
#define COPY_PAUSE_MS_MIN 1000u
#define COPY_PAUSE_FACTOR 4u
#define COPY_RETRY_MS_MAX 60000u
#define COPY_LOOK_MS_MIN 5000u
#define SWEEP_PAUSE_MS 60000u
#define STOP_TIME (5 * TIME_NS_PER_S)
#define METRICS_INTERVAL TIME_NS_PER_S

/* Times are those of steady_ms, except for those in heads and safe_ms. */
struct archiver {
    const struct archiver_options *options;
    struct logger *logger;
    struct follower *follower;
    struct archive *archive;

    struct change_head head; /* of the newest file; all zero if there is none */
    struct change_head next; /* of the file that is being written */
    uint64_t next_number;
    bool begins_line; /* the next file does, for this cause: */
    enum line_cause cause;
    uint64_t written_ms, changed_ms; /* when the last file was begun, and the last one with changes */
    uint64_t marked_number, marked_ms;
    uint64_t copy_seen_ms;   /* when the newest copy was looked for */
    uint64_t lost_copy_file; /* the first_file of a listed copy that is gone, or 0 */

    struct chore copier, sweeper;
    bool has_copy; /* the copier's result waits to be listed */
    uint64_t copy_began_ms, copy_at_ms;
    uint64_t copy_retry_ms; /* the pause after the next failure */
    bool needs_sweep;
    uint64_t sweep_at_ms, bytes_since_sweep;

    /* Shared with the main thread. */
    atomic_bool stops, has_ended, has_failed, is_writing;
    _Atomic uint64_t safe_ms, revision, copy_ms, size_bytes, error_count;
};

static uint64_t steady_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_BOOTTIME, &now); /* unlike clock_now, this also counts while the machine sleeps */
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static void note_failure(struct archiver *archiver, const char *event)
{
    archiver->error_count++;
    logger_warn(archiver->logger, event, "reason=\"%s\"", archiver->archive->text);
}

/* Returns the newest copy of the head's line, or NULL. */
static const struct archive_copy *newest_copy(const struct change_head *head)
{
    const struct archive_copy *copy = head->copy_count > 0 ? &head->copies[head->copy_count - 1] : NULL;
    return copy != NULL && copy->line == head->line ? copy : NULL;
}

static bool wants_copy(const struct archiver *archiver, const struct change_head *head)
{
    const struct archive_copy *copy = newest_copy(head);
    return copy == NULL || copy->first_file == archiver->lost_copy_file || copy->users != head->position.users ||
           archive_now_ms() >= copy->began_ms + archiver->options->copy_interval_ms;
}

/* Returns true if the newest file has all that the cluster had at `position`. */
static bool is_up_to_date(const struct archiver *archiver, const struct archive_position *position)
{
    const struct archive_position *own = &archiver->head.position;
    return own->cluster_id == position->cluster_id && own->revision >= position->revision &&
           (own->users == position->users || position->users == 0);
}

/* Updates what the metrics say. Without a full copy, no change of a line is safe. */
static void publish(struct archiver *archiver, const struct archive_position *seen)
{
    const struct change_head *head = &archiver->head;
    const struct archive_copy *copy = newest_copy(head);
    uint64_t limit_ms = archive_now_ms() + ARCHIVE_UNSEEN_MS_MAX; /* later times come from a wrong clock */
    if (archiver->safe_ms > limit_ms) archiver->safe_ms = 0;
    if (copy == NULL || copy->first_file == archiver->lost_copy_file) return;
    bool is_same = is_up_to_date(archiver, seen) && seen->revision == head->position.revision;
    uint64_t safe_ms = is_same && seen->good_ms > head->position.good_ms ? seen->good_ms : head->position.good_ms;
    if (safe_ms > archiver->safe_ms && safe_ms <= limit_ms) archiver->safe_ms = safe_ms;
    archiver->revision = head->position.revision;
    archiver->copy_ms = copy->made_ms;
}

/* ---- chores ---- */

static void do_chores(struct archiver *archiver)
{
    uint64_t now_ms = steady_ms();
    if (chore_has_ended(&archiver->copier)) {
        archiver->has_copy = archiver->copier.succeeded;
        uint64_t pause_ms = COPY_PAUSE_FACTOR * (now_ms - archiver->copy_began_ms);
        if (archiver->has_copy) {
            archiver->copy_retry_ms = 0;
        } else {
            pause_ms = archiver->copy_retry_ms;
            if (pause_ms < COPY_RETRY_MS_MAX) archiver->copy_retry_ms = 2 * pause_ms + COPY_PAUSE_MS_MIN / 4;
        }
        archiver->copy_at_ms = now_ms + COPY_PAUSE_MS_MIN + pause_ms;
    }
    if (chore_has_ended(&archiver->sweeper)) {
        if (archiver->sweeper.succeeded) {
            archiver->size_bytes = archiver->sweeper.size_bytes + archiver->bytes_since_sweep;
        } else {
            archiver->needs_sweep = true;
            archiver->sweep_at_ms = now_ms + SWEEP_PAUSE_MS;
        }
    }
    if (!archiver->is_writing || archiver->begins_line) return;
    if (!archiver->copier.is_running && !archiver->has_copy && now_ms >= archiver->copy_at_ms &&
        wants_copy(archiver, &archiver->head)) {
        archiver->copy_began_ms = now_ms;
        archiver->copy_at_ms = now_ms + COPY_PAUSE_MS_MIN;
        chore_start(&archiver->copier, &archiver->head);
    }
    if (archiver->needs_sweep && !archiver->sweeper.is_running && now_ms >= archiver->sweep_at_ms) {
        archiver->needs_sweep = false;
        archiver->bytes_since_sweep = 0;
        chore_start(&archiver->sweeper, &archiver->head);
    }
}

/* Lists the copier's result once the changes have reached it. Drops it if it has come too late. Returns true if it was
   listed. */
static bool list_copy(struct archiver *archiver, struct change_head *head)
{
    struct archive_copy *copy = &archiver->copier.copy;
    if (!archiver->has_copy || head->copy_count == ARCHIVE_COPIES_MAX) return false;
    const struct archive_copy *newest = newest_copy(head);
    archiver->has_copy = copy->line == head->line && (newest == NULL || newest->first_file < copy->first_file);
    if (!archiver->has_copy || head->position.revision < copy->revision) return false;
    copy->listed_ms = head->position.cut_ms;
    copy->listed_revision = head->position.revision;
    head->copies[head->copy_count++] = *copy;
    archiver->has_copy = false;
    return true;
}

/* ---- writing ---- */

/* Creates the next file, however long that takes. Returns false if another archiver has created it. */
static bool create(struct archiver *archiver, struct bytes content)
{
    struct archive *archive = archiver->archive;
    char name[TARGET_NAME_BYTES];
    archive_name(ARCHIVE_CHANGES, archiver->next.number, name);
    for (bool may_be_own = false;; may_be_own = true) {
        enum error error = target_create(archive->target, name, content, archive->text);
        if (error == ERR_OK) return true;
        if (error == ERR_EXISTS && !may_be_own) return false;
        if (error == ERR_EXISTS) error = archive_read(archive, archiver->next.number, NULL);
        if (error == ERR_OK) return bytes_equal(buffer_bytes(&archive->content), content);
        if (error == ERR_DAMAGED) return false;
        note_failure(archiver, "changes can't be written, and wait");
        usleep(RETRY_PAUSE_MS * 1000);
    }
}

/* An archiver that was paused for long may have created a file whose number another one has used and removed since.
   Nobody reads that file. Old files are removed in order, so the file before it is gone as well. The first file has
   none before it, and must be the only one. */
static bool is_still_in_turn(struct archiver *archiver)
{
    struct archive *archive = archiver->archive;
    const struct change_head *head = &archiver->head;
    if (steady_ms() - archiver->written_ms <= UNCHECKED_MS_MAX) return true;
    for (;; usleep(RETRY_PAUSE_MS * 1000)) {
        enum error error = head->number == 0 ? archive_find_newest(archive) : archive_read(archive, head->number, NULL);
        if (error == ERR_DAMAGED) return false;
        if (error == ERR_OK && head->number == 0) return archive->last_number == archiver->next.number;
        if (error == ERR_OK) return memcmp(archive->head.checksum, head->checksum, ARCHIVE_CHECKSUM_BYTES) == 0;
        note_failure(archiver, "the archive can't be read");
    }
}

/* If somebody has emptied the target, or a disk was unmounted, new files can still be written, but nothing is safe. */
static void look_for_copy(struct archiver *archiver)
{
    const struct archive_copy *copy = newest_copy(&archiver->head);
    if (copy == NULL || steady_ms() - archiver->copy_seen_ms < COPY_LOOK_MS_MIN) return;
    archiver->copy_seen_ms = steady_ms();
    struct target_listing found;
    char name[TARGET_NAME_BYTES];
    if (target_list(archiver->archive->target, archive_copy_name(copy, name), "", &found, archiver->archive->text) !=
        ERR_OK) {
        note_failure(archiver, "the archive can't be read");
    } else if (found.count == 0 || found.files[0].size_bytes != copy->size_bytes) {
        archiver->lost_copy_file = copy->first_file;
        archiver->error_count++;
        logger_warn(archiver->logger, "the newest full copy was removed or cut; making a new one", "file=%s", name);
    }
    mem_free(found.files);
}

/* Notes the newest number, so that readers notice if the newest files are removed. */
static void mark_end(struct archiver *archiver)
{
    struct archive *archive = archiver->archive;
    char name[TARGET_NAME_BYTES];
    archiver->marked_ms = steady_ms();
    archive_name(ARCHIVE_END, archiver->head.number, name);
    enum error error = target_create(archive->target, name, bytes_of("", 0), archive->text);
    if (error == ERR_OK || error == ERR_EXISTS) {
        struct target_listing marks;
        error = target_list(archive->target, ARCHIVE_END, "", &marks, archive->text);
        for (size_t i = 0; i < marks.count && error == ERR_OK; i++) {
            uint64_t number = archive_name_number(ARCHIVE_END, marks.files[i].name);
            if (number == 0 || number >= archiver->head.number) continue;
            error = target_remove(archive->target, marks.files[i].name, archive->text);
        }
        mem_free(marks.files);
    }
    if (error != ERR_OK) note_failure(archiver, "the end of the archive can't be marked");
}

static void begin_line(struct archiver *archiver, enum line_cause cause)
{
    logger_line(archiver->logger, cause == LINE_FIRST ? LOGGER_LEVEL_INFO : LOGGER_LEVEL_WARN,
                "the archive begins anew, with a full copy", "reason=\"%s\"", line_cause_text(cause));
    archiver->begins_line = true;
    archiver->cause = cause;
    archiver->copy_at_ms = 0;
    uint64_t cut_ms = cause == LINE_CLOCK ? 0 : archiver->head.position.cut_ms;
    follower_follow(archiver->follower, &(struct archive_position){.cut_ms = cut_ms});
}

/* Writes what the follower has. Returns false if it is another archiver's turn. */
static bool write_file(struct archiver *archiver, bool is_last)
{
    struct buffer records = {0}, content = {0};
    struct change_head *next = &archiver->next;
    const struct change_head *head = &archiver->head;
    uint64_t began_ms = steady_ms();
    struct follower_news news = follower_take(archiver->follower, &records);
    *next = *head;
    next->number = archiver->next_number;
    next->is_last = is_last;
    next->revision_before = news.revision_before;
    next->position = news.position;
    if (next->oldest == 0) next->oldest = next->number;
    if (archiver->begins_line) {
        next->line = next->number;
        next->cause = archiver->cause;
    }
    memset(next->previous, 0, sizeof next->previous);
    if (head->number + 1 == next->number) memcpy(next->previous, head->checksum, sizeof next->previous);
    bool lists_copy = list_copy(archiver, next);
    keep_apply(&archiver->options->keep, archiver->options->copy_interval_ms, next);
    change_file_encode(next, buffer_bytes(&records), &content);
    if (records.size > 0 || lists_copy) archiver->changed_ms = began_ms;
    buffer_free(&records);
    bool is_written = create(archiver, buffer_bytes(&content)) && is_still_in_turn(archiver);
    uint64_t size_bytes = content.size;
    buffer_free(&content);
    if (!is_written) return false;

    if (!archiver->is_writing) {
        logger_info(archiver->logger, "writing the archive", "file=%" PRIu64 " revision=%" PRIu64, next->number,
                    next->position.revision);
    }
    if (lists_copy) {
        logger_info(archiver->logger, "made a full copy", "revision=%" PRIu64 " bytes=%" PRIu64,
                    archiver->copier.copy.revision, archiver->copier.copy.size_bytes);
    }
    archiver->needs_sweep |=
        !archiver->is_writing || lists_copy || next->oldest != head->oldest || next->copy_count != head->copy_count;
    archiver->size_bytes += size_bytes;
    archiver->bytes_since_sweep += size_bytes;
    archiver->head = *next;
    archiver->next_number++;
    archiver->written_ms = began_ms;
    archiver->begins_line = false;
    archiver->is_writing = true;
    return true;
}

static bool is_file_due(const struct archiver *archiver, const struct follower_news *news)
{
    const struct archive_position *position = &news->position;
    uint64_t passed_ms = steady_ms() - archiver->written_ms;
    if (position->revision == 0) return false;
    if (archiver->begins_line) return true;
    bool has_changes = !is_up_to_date(archiver, position);
    if (news->broken != LINE_FIRST) return has_changes || position->good_ms > archiver->head.position.good_ms;
    if (archiver->has_copy && position->revision >= archiver->copier.copy.revision) return true;
    if (passed_ms < WRITE_INTERVAL_MS) return false;
    if (has_changes) return true;
    /* An archiver that has lost the cluster writes nothing, so that another one takes over. */
    if (position->good_ms <= archiver->head.position.good_ms) return false;
    /* The pauses grow with the time since the last change. During a copy, the files show others that it is being made. */
    return !archiver->is_writing || archiver->copier.is_running || passed_ms >= ARCHIVER_IDLE_MS ||
           passed_ms >= archiver->written_ms - archiver->changed_ms;
}

/* Continues the archive after the newest file that was found, until the archiver stops or it is another one's turn. */
static void write_files(struct archiver *archiver)
{
    const struct change_head *head = &archiver->head;
    archiver->next_number = archiver->archive->last_number + 1;
    archiver->begins_line = false;
    archiver->written_ms = archiver->changed_ms = 0;
    if (head->number == 0 || head->number != archiver->archive->last_number) {
        begin_line(archiver, head->number == 0 ? LINE_FIRST : LINE_DAMAGE);
    } else {
        follower_follow(archiver->follower, &head->position);
    }
    for (bool stops = false; !stops; usleep(TICK_MS * 1000)) {
        stops = archiver->stops;
        do_chores(archiver);
        struct follower_news news = follower_take(archiver->follower, NULL);
        bool is_last = stops && archiver->is_writing && news.position.revision != 0;
        if (is_last || is_file_due(archiver, &news)) {
            if (!write_file(archiver, is_last)) break;
        } else if (news.broken != LINE_FIRST) {
            begin_line(archiver, news.broken);
        }
        publish(archiver, &news.position);
        if (!archiver->is_writing || archiver->marked_number == head->number) continue;
        uint64_t now_ms = steady_ms();
        if (stops || now_ms - archiver->marked_ms >= END_MARK_INTERVAL_MS ||
            now_ms - archiver->written_ms >= UNCHECKED_MS_MAX) {
            archiver->marked_number = head->number;
            mark_end(archiver);
            look_for_copy(archiver);
        }
    }
    archiver->is_writing = false;
    follower_follow(archiver->follower, NULL);
}

/* ---- standing by ---- */

static enum error look(struct archiver *archiver)
{
    enum error error = archive_find_newest(archiver->archive);
    if (error == ERR_OK) archiver->head = archiver->archive->newest;
    return error;
}

/* Returns when no other archiver does its work, right after a look at the archive. */
static void stand_by(struct archiver *archiver)
{
    const struct change_head *head = &archiver->head;
    uint64_t looked_ms = 0, file_ms = steady_ms(), owed_ms = file_ms, number = 0;
    logger_info(archiver->logger, "another archiver writes; standing by", "target=%s", archiver->options->place);
    for (; !archiver->stops; usleep(TICK_MS * 1000)) {
        struct archive_position cluster = follower_take(archiver->follower, NULL).cluster;
        uint64_t now_ms = steady_ms();
        do_chores(archiver);
        publish(archiver, &cluster);
        bool is_owed = !is_up_to_date(archiver, &cluster) || cluster.revision != head->position.revision ||
                       wants_copy(archiver, head) || now_ms - file_ms > ARCHIVER_IDLE_MS;
        if (!is_owed) owed_ms = now_ms;
        if (now_ms - looked_ms < (is_owed ? LOOK_BEHIND_MS : LOOK_INTERVAL_MS)) continue;
        looked_ms = now_ms;
        if (look(archiver) != ERR_OK) {
            note_failure(archiver, "the archive can't be read");
            continue;
        }
        if (archiver->archive->last_number != number) file_ms = owed_ms = now_ms;
        number = archiver->archive->last_number;
        bool sees_cluster = cluster.good_ms + TAKE_OVER_MS > archive_now_ms();
        if (sees_cluster && (head->is_last || now_ms - owed_ms >= TAKE_OVER_MS)) return;
    }
}

static void *archiver_write(void *user)
{
    struct archiver *archiver = user;
    enum error error;
    while ((error = look(archiver)) == ERR_NETWORK || error == ERR_IO || error == ERR_NO_SPACE) {
        note_failure(archiver, "the archive can't be read");
        if (archiver->stops) break;
        usleep(RETRY_PAUSE_MS * 1000);
    }
    archiver->has_failed = error != ERR_OK;
    while (!archiver->has_failed && !archiver->stops) {
        write_files(archiver);
        if (!archiver->stops) stand_by(archiver);
    }
    archiver->has_ended = true;
    return NULL;
}

/* ---- the main thread ---- */

static void write_metrics(struct archiver *archiver, uint64_t started_ms, uint64_t errors)
{
    uint64_t now_ms = archive_now_ms(), safe_ms = archiver->safe_ms, since_ms = safe_ms != 0 ? safe_ms : started_ms;
    const struct {
        const char *name, *help;
        double value;
    } rows[] = {
        {"safe_age_seconds", "Age of the newest moment that can be restored.",
         now_ms > since_ms ? (double)(now_ms - since_ms) / 1000 : 0},
        {"safe_timestamp_seconds", "That moment, since 1970; 0 if there is none.", (double)safe_ms / 1000},
        {"safe_revision", "The newest revision that can be restored.", (double)archiver->revision},
        {"copy_timestamp_seconds", "When the newest full copy was made.", (double)archiver->copy_ms / 1000},
        {"size_bytes", "Size of all files; known while this archiver writes.", (double)archiver->size_bytes},
        {"writing", "1 if this archiver writes, 0 if it stands by.", archiver->is_writing},
        {"errors_total", "Failed calls to the cluster and the target.", (double)errors},
    };
    const char *path = archiver->options->metrics_file;
    char unfinished[4096];
    snprintf(unfinished, sizeof unfinished, "%s.tmp", path);
    FILE *file = fopen(unfinished, "we");
    for (size_t i = 0; file != NULL && i < ARRAY_COUNT(rows); i++) {
        const char *name = rows[i].name, *type = strstr(name, "_total") != NULL ? "counter" : "gauge";
        fprintf(file, "# HELP coracle_archive_%s %s\n# TYPE coracle_archive_%s %s\ncoracle_archive_%s %.16g\n", name,
                rows[i].help, name, type, name, rows[i].value);
    }
    if (file == NULL || fclose(file) != 0 || rename(unfinished, path) != 0) {
        logger_warn(archiver->logger, "the metrics can't be written", "file=%s reason=\"%s\"", path, strerror(errno));
    }
}

/* Follows the cluster until the writer has ended. After a signal, the writer has some time for its last file. */
static bool follow(struct archiver *archiver, struct session *session, bool *must_exit, char *text)
{
    pthread_t writer;
    if (!os_thread_start("writer", archiver_write, archiver, &writer)) {
        snprintf(text, ERROR_TEXT_BYTES, OS_THREADS_REFUSED);
        return false;
    }
    uint64_t started_ms = archive_now_ms();
    time_ns stop_at = TIME_NS_NEVER, metrics_at = 0;
    while (!archiver->has_ended && clock_now() < stop_at) {
        session_wait(session, session_now(session) + 5 * TICK_MS * TIME_NS_PER_MS);
        if (session_signal(session) != 0 && !archiver->stops) stop_at = clock_now() + STOP_TIME;
        if (session_signal(session) != 0) archiver->stops = true;
        session_forget_signal(session);
        uint64_t errors = archiver->error_count + archiver->copier.error_count + archiver->sweeper.error_count +
                          follower_take(archiver->follower, NULL).error_count;
        follower_report(archiver->follower, archiver->safe_ms, archiver->size_bytes, errors);
        if (archiver->options->metrics_file == NULL || clock_now() < metrics_at) continue;
        metrics_at = clock_now() + METRICS_INTERVAL;
        write_metrics(archiver, started_ms, errors);
    }
    if (!archiver->has_ended) {
        snprintf(text, ERROR_TEXT_BYTES, "the last changes couldn't be written; the next archiver reads them again");
        *must_exit = true;
        return false;
    }
    pthread_join(writer, NULL);
    snprintf(text, ERROR_TEXT_BYTES, "%s", archiver->archive->text);
    bool copies = chore_abandon(&archiver->copier), sweeps = chore_abandon(&archiver->sweeper);
    *must_exit = copies || sweeps; /* harmless at any moment */
    return !archiver->has_failed;
}

bool archiver_run(const struct archiver_options *options, struct session *session, struct session *copy_session,
                  bool *must_exit, char text[static ERROR_TEXT_BYTES])
{
    struct archiver *archiver = mem_alloc_zero(sizeof *archiver);
    struct archive **archives[] = {&archiver->archive, &archiver->copier.archive, &archiver->sweeper.archive};
    struct target_options target = {.key_file = options->key_file, .writes = true};
    archiver->options = options;
    archiver->logger = os_logger_new(&(struct os_logger_options){.level = LOGGER_LEVEL_INFO, .fd = STDERR_FILENO});
    archiver->copier.logger = archiver->sweeper.logger = archiver->logger;
    archiver->copier.session = copy_session;
    archiver->follower = follower_new(session, archiver->logger);
    bool good = true;
    for (size_t i = 0; good && i < ARRAY_COUNT(archives); i++) {
        good = (*archives[i] = archive_open(options->place, &target, text)) != NULL;
    }
    *must_exit = false;
    good = good && follow(archiver, session, must_exit, text);
    if (*must_exit) return good;
    for (size_t i = 0; i < ARRAY_COUNT(archives); i++) archive_close(*archives[i]);
    follower_free(archiver->follower);
    os_logger_free(archiver->logger);
    mem_free(archiver);
    return good;
}
