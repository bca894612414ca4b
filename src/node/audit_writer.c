#include "node/audit_writer.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

#include "base/calendar.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/setting_names.h"
#include "codec/json.h"
#include "node/audit_reader.h"
#include "os/file.h"
#include "os/thread.h"

/* There are two buffers of this size: the queue, and the batch that is being written. */
#define QUEUE_BYTES_MAX (16u * 1024 * 1024)
/* The thread is woken early once the queue holds this much. */
#define WAKE_BYTES (1u * 1024 * 1024)
#define FLUSH_INTERVAL (250 * TIME_NS_PER_MS)
/* How long shutdown waits for a hung disk. */
#define CLOSE_TIMEOUT_S 3
/* After a log rotation tool moves the file, it has this long to send SIGUSR1. Meanwhile, lines are written to the moved
   file. */
#define MOVED_GRACE_PERIOD (3 * TIME_NS_PER_S)
/* The maximum number of bytes that an audit line needs in addition to its prefix and its fields. */
#define LINE_FRAME_BYTES_MAX 32u

#define SYSLOG "syslog"
#define SYSLOG_SOCKET "/dev/log"

/* The start of a line, up to and including the node's name. It is formatted once per second. */
struct line_prefix {
    time_t second;
    struct buffer text;
};
#define PREFIX_MILLIS_OFFSET (sizeof "{\"time\":\"2026-01-01T00:00:00." - 1)

#define TIME_TEXT_BYTES sizeof "2026-01-01T00:00:00.000Z"
#define MARKER_BYTES_MAX 64u

/* The reading of the earlier authors. The core thread sets READ_BACK_READING and READ_BACK_TAKEN. */
enum read_back { READ_BACK_IDLE, READ_BACK_READING, READ_BACK_READY, READ_BACK_TAKEN };

struct audit_writer {
    struct audit_sink sink;
    char *path; /* the path of the audit file, or of syslog's socket */
    char *node_id;
    bool is_syslog;
    uint64_t file_bytes_max; /* 0 means no limit */
    unsigned old_files_max;
    struct os_signal *signal;
    pthread_t thread;

    /* Used only by the core thread: */
    struct line_prefix prefix;
    uint64_t sequence;           /* the sequence number of the last line; dropped lines are numbered too */
    uint64_t found_bytes;        /* the file's size at startup */
    char since[TIME_TEXT_BYTES]; /* the marker's second line; constant once the reading back has begun */
    char *marker_path;           /* NULL until audit_writer_resume has succeeded */

    pthread_mutex_t mutex; /* protects this group of fields */
    pthread_cond_t wake;
    struct buffer queue;
    struct audit_sink_state state;
    uint64_t dropped; /* lines dropped after the queued ones, because the queue was full */
    /* Why lines might be missing from before this process started; NULL once the audit thread has recorded it. */
    const char *earlier_gap;
    bool reopens, stops;
    enum read_back read_back;

    struct audit_reader *reader; /* the audit thread's, but lent to the core thread during READ_BACK_READY */

    /* Used only by the audit thread: */
    int fd; /* -1 if it isn't open */
    bool is_regular;
    /* Whether to check for deletion, truncation and moves of the file. True for a regular file that wasn't already
       unlinked when it was opened. */
    bool is_watched;
    time_ns moved_at; /* when the open file was first found to be moved or deleted; 0 if it wasn't */
    bool is_torn;     /* the file ends with a partial line */
    bool is_unsynced;
    uint64_t file_bytes;
    uint64_t unreported;        /* the number of lost lines that haven't been reported in the audit log yet */
    const char *unreported_gap; /* the reason for a gap that the audit log doesn't report yet, or NULL */
    struct buffer batch;
};

static void audit_format_time(struct timespec time, char out[static TIME_TEXT_BYTES])
{
    struct tm parts;
    size_t size = strftime(out, TIME_TEXT_BYTES, "%Y-%m-%dT%H:%M:%S", gmtime_r(&time.tv_sec, &parts));
    text_format(out + size, TIME_TEXT_BYTES - size, ".%03ldZ", time.tv_nsec / 1000000);
}

static void audit_append_prefix(struct line_prefix *prefix, const char *node_id, struct buffer *out)
{
    struct timespec now;
    CHECK(clock_gettime(CLOCK_REALTIME, &now) == 0);
    if (prefix->text.size == 0 || prefix->second != now.tv_sec) {
        char time[TIME_TEXT_BYTES];
        audit_format_time(now, time);
        prefix->second = now.tv_sec;
        buffer_clear(&prefix->text);
        json_append_format(&prefix->text, "{'time':%s,'node':%s", time, node_id);
    }
    long millis = now.tv_nsec / 1000000;
    for (size_t i = 3; i-- > 0; millis /= 10)
        prefix->text.data[PREFIX_MILLIS_OFFSET + i] = (uint8_t)('0' + millis % 10);
    buffer_append(out, prefix->text.data, prefix->text.size);
}

static void audit_record_gap(struct audit_writer *writer, const char *reason)
{
    writer->unreported_gap = reason;
    pthread_mutex_lock(&writer->mutex);
    writer->state.gap_count++;
    writer->state.gap_reason = reason;
    pthread_mutex_unlock(&writer->mutex);
}

/* ---- the file or socket (an int result is 0 or an errno value) ---- */

static int audit_open_socket(struct audit_writer *writer)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (strlen(writer->path) >= sizeof address.sun_path) return ENAMETOOLONG;
    strcpy(address.sun_path, writer->path);
    writer->fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    return writer->fd >= 0 && connect(writer->fd, (struct sockaddr *)&address, sizeof address) == 0 ? 0 : errno;
}

/* Returns true if the file ends with a partial line, as after a crash or a full disk. */
static bool ends_within_line(const char *path, off_t size)
{
    char last = '\n';
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return false;
    bool is_torn = pread(fd, &last, 1, size - 1) == 1 && last != '\n';
    close(fd);
    return is_torn;
}

/* Returns stdout or stderr if the path names it and it is a socket, as under systemd. Otherwise returns -1. */
static int find_standard_socket(const char *path)
{
    struct stat named, inherited;
    if (stat(path, &named) != 0 || !S_ISSOCK(named.st_mode)) return -1;
    for (int fd = STDOUT_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fstat(fd, &inherited) == 0 && inherited.st_dev == named.st_dev && inherited.st_ino == named.st_ino)
            return fd;
    }
    return -1;
}

static int audit_open_file(struct audit_writer *writer)
{
    struct stat status;
    int standard_socket = find_standard_socket(writer->path);
    if (standard_socket >= 0) {
        writer->fd = fcntl(standard_socket, F_DUPFD_CLOEXEC, 0); /* Linux can't open a socket through /proc/self/fd */
    } else {
        /* Without O_NONBLOCK, opening a FIFO would block until it has a reader. */
        writer->fd = open(writer->path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NONBLOCK | O_NOCTTY, 0600);
        if (writer->fd >= 0 && fcntl(writer->fd, F_SETFL, O_APPEND) != 0) return errno;
    }
    if (writer->fd < 0 || fstat(writer->fd, &status) != 0) return errno;
    writer->is_regular = S_ISREG(status.st_mode);
    writer->is_watched = writer->is_regular && status.st_nlink > 0;
    writer->moved_at = 0;
    writer->file_bytes = (uint64_t)status.st_size;
    writer->is_torn = writer->is_regular && status.st_size > 0 && ends_within_line(writer->path, status.st_size);
    return 0;
}

static int audit_sync_target(struct audit_writer *writer)
{
    bool syncs = writer->is_unsynced && writer->is_regular;
    writer->is_unsynced = false;
    int error = !syncs || fdatasync(writer->fd) == 0 ? 0 : errno;
    if (error != 0) audit_record_gap(writer, "fsync_failed");
    return error;
}

static void audit_close_target(struct audit_writer *writer)
{
    if (writer->fd < 0) return;
    audit_sync_target(writer);
    close(writer->fd);
    writer->fd = -1;
}

static int audit_open_target(struct audit_writer *writer)
{
    if (writer->fd >= 0) return 0;
    int error = writer->is_syslog ? audit_open_socket(writer) : audit_open_file(writer);
    if (error != 0) audit_close_target(writer);
    return error;
}

/* Returns false for symbolic links and special files, such as /dev/stdout, which must not be rotated. */
static bool may_rename(const char *path)
{
    struct stat status;
    return lstat(path, &status) != 0 || S_ISREG(status.st_mode);
}

/* Returns the name of the rotated file with this number, or of the current file for 0. The result points into
   `storage`. */
static const char *rotated_file_name(const struct audit_writer *writer, unsigned number, struct buffer *storage)
{
    buffer_set(storage, bytes_of_string(writer->path));
    if (number > 0) buffer_append_format(storage, ".%u", number);
    return buffer_string(storage);
}

/* Rotates the audit files: FILE becomes FILE.1, FILE.1 becomes FILE.2, and so on, stopping at the first unused number.
   Stopping there matters if FILE can't be renamed (as with `chattr +a`): otherwise each failed rotation would shift the
   old files again, and so delete the oldest. */
static int audit_rotate_file(struct audit_writer *writer)
{
    struct buffer from = {0}, to = {0};
    int error = 0;
    audit_close_target(writer);
    unsigned number = 1;
    while (number < writer->old_files_max && access(rotated_file_name(writer, number, &to), F_OK) == 0) number++;
    for (; number > 0 && error == 0; number--) {
        bool moved = rename(rotated_file_name(writer, number - 1, &from), rotated_file_name(writer, number, &to)) == 0;
        if (!moved && errno != ENOENT) error = errno;
    }
    buffer_free(&from);
    buffer_free(&to);
    return error != 0 ? error : audit_open_target(writer);
}

/* Returns the total size of the complete lines within the first `size` bytes. */
static size_t complete_lines_bytes(struct bytes lines, size_t size)
{
    const uint8_t *last = memrchr(lines.data, '\n', size);
    return last != NULL ? (size_t)(last + 1 - lines.data) : 0;
}

static size_t first_line_bytes(struct bytes lines)
{
    return (size_t)((const uint8_t *)memchr(lines.data, '\n', lines.size) + 1 - lines.data);
}

/* Sends the first line as one message (RFC 3164). */
static int audit_send_to_syslog(struct audit_writer *writer, struct bytes lines, size_t *consumed)
{
    char prefix[48];
    int prefix_bytes =
        snprintf(prefix, sizeof prefix, "<%d>coracle-audit[%d]: ", LOG_AUTHPRIV | LOG_INFO, (int)getpid());
    size_t size = first_line_bytes(lines);
    struct iovec parts[] = {{prefix, (size_t)prefix_bytes}, {(void *)lines.data, size - 1}};
    if (sendmsg(writer->fd, &(struct msghdr){.msg_iov = parts, .msg_iovlen = 2}, MSG_NOSIGNAL) < 0) return errno;
    *consumed = size;
    return 0;
}

/* Appends as many lines as fit below the file's size limit. Sets *consumed to the size of the lines that were written
   completely. */
static int audit_append_to_file(struct audit_writer *writer, struct bytes lines, size_t *consumed)
{
    size_t size = lines.size, done = 0;
    uint64_t max = writer->file_bytes_max;
    if (writer->is_regular && max > 0 && writer->file_bytes + size > max && may_rename(writer->path)) {
        size = writer->file_bytes < max ? complete_lines_bytes(lines, max - writer->file_bytes) : 0;
        if (size == 0 && writer->file_bytes > 0) return audit_rotate_file(writer);
        if (size == 0) size = first_line_bytes(lines);
    }
    if (writer->is_torn && write(writer->fd, "\n", 1) < 0) return errno;
    writer->file_bytes += writer->is_torn;
    writer->is_torn = false;
    writer->is_unsynced = true;
    int error = 0;
    while (done < size && error == 0) {
        ssize_t written = write(writer->fd, lines.data + done, size - done);
        if (written <= 0) error = written < 0 ? errno : EIO;
        if (written > 0) done += (size_t)written;
    }
    *consumed = complete_lines_bytes(lines, done);
    writer->file_bytes += *consumed;
    if (*consumed < done) { /* try to remove the partial line */
        off_t end = lseek(writer->fd, 0, SEEK_END);
        writer->is_torn = end < 0 || ftruncate(writer->fd, end - (off_t)(done - *consumed)) != 0;
    }
    return error;
}

/* On return, *lines holds the lines that weren't written. */
static int audit_write_lines(struct audit_writer *writer, struct bytes *lines)
{
    int error = 0;
    /* Retry once, in case the syslog daemon was restarted. */
    for (unsigned tries = 0; lines->size > 0 && tries < 2;) {
        size_t consumed = 0;
        error = audit_open_target(writer);
        if (error == 0)
            error = (writer->is_syslog ? audit_send_to_syslog : audit_append_to_file)(writer, *lines, &consumed);
        *lines = bytes_of(lines->data + consumed, lines->size - consumed);
        if (error == 0) continue;
        audit_close_target(writer);
        tries++;
    }
    return error;
}

/* ---- the audit thread ---- */

static uint64_t audit_count_lines(struct bytes lines)
{
    uint64_t count = 0;
    for (size_t at = 0; at < lines.size; count++) at += first_line_bytes(bytes_of(lines.data + at, lines.size - at));
    return count;
}

/* Writes a "lines_missing" line with the reason, or with the count if `reason` is NULL. */
static int audit_write_missing_line(struct audit_writer *writer, const char *reason)
{
    struct line_prefix prefix = {0};
    struct buffer line = {0};
    audit_append_prefix(&prefix, writer->node_id, &line);
    json_append_format(&line, ",'action':'lines_missing',");
    if (reason != NULL) {
        json_append_format(&line, "'reason':%s}\n", reason);
    } else {
        json_append_format(&line, "'count':%" PRIu64 "}\n", writer->unreported);
    }
    struct bytes left = buffer_bytes(&line);
    int error = audit_write_lines(writer, &left);
    buffer_free(&line);
    buffer_free(&prefix.text);
    return error;
}

static int audit_report_missing(struct audit_writer *writer)
{
    int error = writer->unreported_gap != NULL ? audit_write_missing_line(writer, writer->unreported_gap) : 0;
    if (error != 0) return error;
    writer->unreported_gap = NULL;

    error = writer->unreported > 0 ? audit_write_missing_line(writer, NULL) : 0;
    if (error == 0) writer->unreported = 0;
    return error;
}

/* Writes the audit lines in writer->batch, followed by a "lines_missing" line if `dropped` lines were lost after them.
   Stores the counts of written and lost lines in *out. */
static void audit_write_batch(struct audit_writer *writer, uint64_t dropped, bool syncs, struct audit_sink_state *out)
{
    struct bytes left = buffer_bytes(&writer->batch);
    int error = audit_open_target(writer);
    if (error == 0) error = audit_report_missing(writer);
    if (error == 0) error = audit_write_lines(writer, &left);
    out->lines_missing = audit_count_lines(left);
    out->lines_written = audit_count_lines(buffer_bytes(&writer->batch)) - out->lines_missing;
    writer->unreported += out->lines_missing + dropped;
    if (error == 0) error = audit_report_missing(writer);
    if (error == 0 && syncs) error = audit_sync_target(writer);
    snprintf(out->problem, sizeof out->problem, "%s", error != 0 ? strerror(error) : "");
    buffer_clear(&writer->batch);
}

/* Detects whether the audit file was deleted, truncated or moved, and if so records that lines may be missing. Closes a
   deleted or moved file, so that the next write recreates it. `may_move` is true after SIGUSR1, which announces a
   legitimate log rotation. */
static void audit_detect_tampering(struct audit_writer *writer, bool may_move, bool stops)
{
    struct stat own, named;
    if (writer->fd < 0 || !writer->is_watched || fstat(writer->fd, &own) != 0) return;
    if (own.st_nlink == 0) {
        audit_record_gap(writer, "file_deleted");
        audit_close_target(writer);
        return;
    }

    if ((uint64_t)own.st_size < writer->file_bytes) {
        audit_record_gap(writer, "file_truncated");
        writer->is_torn = own.st_size > 0 && ends_within_line(writer->path, own.st_size);
    }
    writer->file_bytes = (uint64_t)own.st_size;

    if (may_move || (stat(writer->path, &named) == 0 && named.st_dev == own.st_dev && named.st_ino == own.st_ino)) {
        writer->moved_at = 0;
        return;
    }
    if (writer->moved_at == 0) writer->moved_at = clock_now();
    if (!stops && clock_now() < writer->moved_at + MOVED_GRACE_PERIOD) return;
    audit_record_gap(writer, "file_moved");
    audit_close_target(writer);
}

/* Does the audit thread's part of the reading back. Returns true if the authors have just become ready. */
static bool audit_step_read_back(struct audit_writer *writer, enum read_back state)
{
    if (state == READ_BACK_TAKEN) {
        audit_reader_free(writer->reader);
        writer->reader = NULL;
    }
    if (state != READ_BACK_READING) return false;
    if (writer->reader == NULL) writer->reader = audit_reader_new(writer->path, writer->node_id, writer->since);
    return !audit_reader_step(writer->reader);
}

static void *audit_writer_run(void *user)
{
    struct audit_writer *writer = user;
    time_ns due = 0;
    pthread_mutex_lock(&writer->mutex);
    for (bool stops = false; !stops;) {
        struct timespec until = {.tv_sec = due / TIME_NS_PER_S, .tv_nsec = due % TIME_NS_PER_S};
        enum read_back read_back = writer->read_back;
        if (!writer->stops && !writer->reopens && writer->queue.size < WAKE_BYTES && read_back != READ_BACK_READING) {
            pthread_cond_timedwait(&writer->wake, &writer->mutex, &until);
        }
        struct buffer empty = writer->batch;
        writer->batch = writer->queue;
        writer->queue = empty;
        uint64_t dropped = writer->dropped;
        bool reopens = writer->reopens;
        stops = writer->stops;
        writer->dropped = 0;
        writer->reopens = false;
        const char *earlier_gap = writer->earlier_gap;
        writer->earlier_gap = NULL;
        pthread_mutex_unlock(&writer->mutex);

        bool is_due = clock_now() >= due;
        if (is_due) due = clock_now() + FLUSH_INTERVAL;
        if (earlier_gap != NULL) audit_record_gap(writer, earlier_gap);
        audit_detect_tampering(writer, reopens, stops);
        if (reopens) audit_close_target(writer);
        struct audit_sink_state round;
        audit_write_batch(writer, dropped, is_due, &round);
        if (stops) audit_close_target(writer);
        bool has_authors = !stops && audit_step_read_back(writer, read_back);

        pthread_mutex_lock(&writer->mutex);
        if (has_authors) writer->read_back = READ_BACK_READY;
        writer->state.lines_written += round.lines_written;
        writer->state.lines_missing += round.lines_missing;
        memcpy(writer->state.problem, round.problem, sizeof round.problem);
    }
    pthread_mutex_unlock(&writer->mutex);
    audit_reader_free(writer->reader);
    return NULL;
}

/* ---- the core thread ---- */

static void audit_writer_on_write(struct audit_sink *sink, struct bytes fields, bool is_minor)
{
    struct audit_writer *writer = CONTAINER_OF(sink, struct audit_writer, sink);
    pthread_mutex_lock(&writer->mutex);
    size_t before = writer->queue.size;
    writer->sequence++;
    if (before + writer->prefix.text.size + fields.size + LINE_FRAME_BYTES_MAX >
        (is_minor ? QUEUE_BYTES_MAX / 2 : QUEUE_BYTES_MAX)) {
        writer->dropped++;
        writer->state.lines_missing++;
    } else {
        audit_append_prefix(&writer->prefix, writer->node_id, &writer->queue);
        json_append_format(&writer->queue, ",'seq':%lu", writer->sequence);
        buffer_append(&writer->queue, fields.data, fields.size);
        buffer_append(&writer->queue, "}\n", 2);
    }
    bool wakes = before < WAKE_BYTES && writer->queue.size >= WAKE_BYTES;
    pthread_mutex_unlock(&writer->mutex);
    if (wakes) pthread_cond_signal(&writer->wake);
}

static struct audit_sink_state audit_writer_on_state(struct audit_sink *sink)
{
    struct audit_writer *writer = CONTAINER_OF(sink, struct audit_writer, sink);
    pthread_mutex_lock(&writer->mutex);
    struct audit_sink_state state = writer->state;
    pthread_mutex_unlock(&writer->mutex);
    return state;
}

static void audit_writer_poll_authors(struct audit_sink *sink,
                                      void (*take)(void *user, const struct audit_authors *authors), void *user)
{
    struct audit_writer *writer = CONTAINER_OF(sink, struct audit_writer, sink);
    pthread_mutex_lock(&writer->mutex);
    if (writer->read_back == READ_BACK_READY) {
        take(user, audit_reader_authors(writer->reader));
        writer->read_back = READ_BACK_TAKEN;
    }
    pthread_mutex_unlock(&writer->mutex);
}

static void audit_signal_thread(struct audit_writer *writer, bool *flag)
{
    pthread_mutex_lock(&writer->mutex);
    *flag = true;
    pthread_cond_signal(&writer->wake);
    pthread_mutex_unlock(&writer->mutex);
}

static void audit_writer_on_signal(void *user, int signal_number)
{
    struct audit_writer *writer = user;
    (void)signal_number;
    audit_signal_thread(writer, &writer->reopens);
}

const char *audit_writer_file(const struct config *config)
{
    const char *target = config->audit_log;
    if (target == NULL || strcmp(target, SYSLOG) == 0) return NULL;
    return strncmp(target, SYSLOG ":", sizeof SYSLOG) == 0 ? NULL : target;
}

static struct audit_writer *audit_writer_new(const struct config *config, const char *target)
{
    struct audit_writer *writer = mem_alloc_zero(sizeof *writer);
    writer->sink = (struct audit_sink){
        .write = audit_writer_on_write, .state = audit_writer_on_state, .poll_authors = audit_writer_poll_authors};
    bool names_socket = strncmp(target, SYSLOG ":", sizeof SYSLOG) == 0;
    writer->is_syslog = audit_writer_file(config) == NULL;
    writer->path = mem_copy_string(names_socket ? target + sizeof SYSLOG : writer->is_syslog ? SYSLOG_SOCKET : target);
    writer->node_id = mem_copy_string(config->node_id);
    writer->file_bytes_max = config->audit_log_bytes;
    writer->old_files_max = config->audit_log_keep;
    writer->fd = -1;
    /* Reserve both buffers now, so that the core thread never reallocates the queue. Untouched pages use no memory. */
    buffer_reserve(&writer->queue, QUEUE_BYTES_MAX);
    buffer_reserve(&writer->batch, QUEUE_BYTES_MAX);
    pthread_condattr_t attributes;
    CHECK(pthread_condattr_init(&attributes) == 0 && pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC) == 0);
    CHECK(pthread_cond_init(&writer->wake, &attributes) == 0 && pthread_mutex_init(&writer->mutex, NULL) == 0);
    pthread_condattr_destroy(&attributes);
    return writer;
}

static void audit_writer_free(struct audit_writer *writer)
{
    audit_close_target(writer);
    pthread_cond_destroy(&writer->wake);
    pthread_mutex_destroy(&writer->mutex);
    buffer_free(&writer->queue);
    buffer_free(&writer->batch);
    buffer_free(&writer->prefix.text);
    mem_free(writer->path);
    mem_free(writer->node_id);
    mem_free(writer->marker_path);
    mem_free(writer);
}

enum error audit_writer_open(const struct config *config, struct os_loop *loop, struct audit_sink **out,
                             char text[static ERROR_TEXT_BYTES])
{
    const char *target = config->audit_log;
    *out = NULL;
    /* Ignore SIGUSR1, so that a leftover logrotate rule can't kill a node that has no audit log. */
    signal(SIGUSR1, SIG_IGN);
    if (target == NULL) return ERR_OK;
    struct audit_writer *writer = audit_writer_new(config, target);
    int error = audit_open_target(writer);
    if (error != 0) {
        snprintf(text, ERROR_TEXT_BYTES,
                 "can't write the audit log to %s: %s; %sset %s to a file in a directory that this user can write to",
                 writer->path, strerror(error), writer->is_syslog ? "start a syslog daemon, or " : "",
                 setting_name(NAME_OF_AUDIT_LOG, config->runs_as_etcd));
        audit_writer_free(writer);
        return ERR_CONFIG;
    }
    writer->found_bytes = writer->file_bytes;
    if (!os_thread_start("coracle-audit", audit_writer_run, writer, &writer->thread)) {
        snprintf(text, ERROR_TEXT_BYTES, "%s", OS_THREAD_START_FAILED);
        audit_writer_free(writer);
        return ERR_OVERLOADED;
    }
    writer->signal = os_signal_new(loop, SIGUSR1, audit_writer_on_signal, writer);
    *out = &writer->sink;
    return ERR_OK;
}

/* ---- the marker file ---- */

/* Overwrites the marker file, which tells the next run whether the audit log was closed cleanly. A torn write is
   harmless, because invalid content is treated as a crash. Returns 0 or an errno value. */
static int audit_write_marker(const char *path, const char *content)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0) return errno;
    errno = ENOSPC; /* the error to report after a short write, which doesn't set errno */
    ssize_t size = (ssize_t)strlen(content);
    int error = write(fd, content, (size_t)size) == size && ftruncate(fd, size) == 0 && fsync(fd) == 0 ? 0 : errno;
    close(fd);
    return error != 0 || os_sync_parent(AT_FDCWD, path) ? error : errno;
}

/* Reads the marker file of the previous run. Returns the reason why audit lines might be missing, or NULL if the audit
   log was closed cleanly or never used. Sets `since` only if the marker has that line. */
static const char *audit_read_marker(const char *path, uint64_t file_bytes, char since[static TIME_TEXT_BYTES])
{
    char content[MARKER_BYTES_MAX];
    if (!os_file_read_text(path, content, sizeof content)) return errno == ENOENT ? NULL : "unclean_stop";

    const char *newline = strchr(content, '\n');
    struct bytes time = newline != NULL ? bytes_of(newline + 1, strcspn(newline + 1, "\n")) : bytes_of(NULL, 0);
    int64_t second;
    if (time.size == TIME_TEXT_BYTES - 1 && calendar_parse(time, 0, &second))
        text_format(since, TIME_TEXT_BYTES, "%.*s", (int)time.size, (const char *)time.data);

    unsigned long long closed_bytes;
    if (strncmp(content, "off\n", strlen("off\n")) == 0) return "was_off";
    if (sscanf(content, "closed %llu", &closed_bytes) != 1) return "unclean_stop";
    return file_bytes < closed_bytes ? "file_shrank_while_stopped" : NULL;
}

enum error audit_writer_resume(struct audit_sink *sink, const struct config *config, char text[static ERROR_TEXT_BYTES])
{
    char *path = mem_format("%s.audit", config->raft_state_file);

    int error = 0;
    if (sink != NULL) {
        struct audit_writer *writer = CONTAINER_OF(sink, struct audit_writer, sink);
        struct timespec now;
        CHECK(clock_gettime(CLOCK_REALTIME, &now) == 0);
        audit_format_time(now, writer->since);
        const char *gap = audit_read_marker(path, writer->found_bytes, writer->since);
        pthread_mutex_lock(&writer->mutex);
        writer->earlier_gap = gap;
        if (!writer->is_syslog) writer->read_back = READ_BACK_READING;
        pthread_cond_signal(&writer->wake);
        pthread_mutex_unlock(&writer->mutex);

        char content[MARKER_BYTES_MAX];
        snprintf(content, sizeof content, "open\n%s\n", writer->since);
        error = audit_write_marker(path, content);
        if (error == 0) writer->marker_path = mem_copy_string(path);
    } else if (access(path, F_OK) == 0) {
        error = audit_write_marker(path, "off\n");
    }
    if (error != 0) snprintf(text, ERROR_TEXT_BYTES, "%.300s can't be written: %s", path, strerror(error));
    mem_free(path);
    return error != 0 ? ERR_IO : ERR_OK;
}

/* Records in the marker file that the audit log was closed cleanly. If lost lines haven't been reported yet, or the
   write fails, the marker keeps the value "open", so the next run reports a gap. */
static void audit_mark_closed(const struct audit_writer *writer)
{
    if (writer->marker_path == NULL || writer->unreported > 0 || writer->unreported_gap != NULL) return;
    char content[MARKER_BYTES_MAX];
    /* Record the size only for a regular file; /dev/stdout, for example, is a different file in each run. */
    bool keeps_size = writer->is_regular && may_rename(writer->path);
    snprintf(content, sizeof content, "closed %" PRIu64 "\n%s\n", (keeps_size ? writer->file_bytes : 0), writer->since);
    audit_write_marker(writer->marker_path, content);
}

bool audit_writer_close(struct audit_sink *sink)
{
    if (sink == NULL) return true;
    struct audit_writer *writer = CONTAINER_OF(sink, struct audit_writer, sink);
    os_signal_free(writer->signal);
    signal(SIGUSR1, SIG_IGN);
    audit_signal_thread(writer, &writer->stops);
    struct timespec until = {.tv_sec = time(NULL) + CLOSE_TIMEOUT_S + 1};
    if (pthread_timedjoin_np(writer->thread, NULL, &until) != 0) {
        pthread_detach(writer->thread); /* the thread still uses the writer, so leak it */
        return false;
    }
    audit_mark_closed(writer);
    audit_writer_free(writer);
    return true;
}
