#include "backup/salvage/log_remains.h"

#include <inttypes.h>

#include "backup/salvage/found_snapshot.h"
#include "base/mem.h"
#include "replog/log/wal_salvage.h"
#include "replog/recovery/own_files.h"

/* Each lost change is replaced by a put of this placeholder key, so that later changes keep their revision numbers. The
   key is deleted after the replay. */
static const char placeholder_key[] = "\0coracle lost\0\x9d\xe1\x1f\x52\xc4\x07\xb6\x3a";
#define PLACEHOLDER_KEY bytes_of(placeholder_key, sizeof placeholder_key - 1)
/* If more consecutive entries than this are lost, no placeholder puts are applied for them. */
#define PLACEHOLDERS_MAX 10000000u

struct segment_file {
    struct wal_file name;
    char *path;
};

struct log_remains {
    const struct member_files *files;
    const struct raft_state *identity;
    const struct observer *observer;
    struct salvage_report *report;
    uint64_t log_id; /* 0 until it is known */
    struct segment_file *segments;
    size_t segment_count, segment_capacity;
    struct wal_salvage *salvage;
    struct offline_log *log; /* replays the salvaged entries, renumbered to skip the lost ones */
    uint64_t placeholder_count;
    uint64_t rejected_count; /* intact commands after a loss that the replay has rejected */
    raft_index first_rejected_index;
    enum error first_rejection;
};

/* ---- salvaging the WAL ---- */

/* Also accepts segments that startup recovery has quarantined by adding a suffix to their name. */
static void visit_segment(void *user, const char *name)
{
    struct log_remains *remains = user;
    char *original = own_files_original_name(name);
    struct wal_file file;
    bool is_segment = wal_segment_name_parse(original, &file);
    mem_free(original);
    if (!is_segment) return;

    MEM_GROW(remains->segments, remains->segment_count, remains->segment_capacity);
    /* disk_list returns the names in the order of their segment numbers. */
    remains->segments[remains->segment_count++] =
        (struct segment_file){.name = file, .path = path_join(remains->files->log_directory, name)};
}

static enum error read_segment(struct disk *disk, const char *path, struct buffer *out)
{
    struct disk_file *file;
    struct disk_unreadable unreadable = {0};
    uint64_t size;
    enum error error = disk_open(disk, path, DISK_READ, &file);
    if (error != ERR_OK) return error;
    error = disk_size(disk, file, &size);
    if (error == ERR_OK) {
        size_t aligned = (size_t)(size + DISK_ALIGNMENT - 1) / DISK_ALIGNMENT * DISK_ALIGNMENT;
        out->data = mem_alloc_aligned(DISK_ALIGNMENT, aligned + DISK_ALIGNMENT);
        error = disk_read_tolerant(disk, file, 0, out->data, aligned, &out->size, &unreadable);
    }
    disk_close(disk, file);
    return error;
}

/* Salvages all entries after the snapshot's index, and sets the report's indexes. */
static void salvage_log(struct log_remains *remains, raft_index base_index)
{
    uint64_t *log_id = &remains->log_id, read_bytes = 0;
    wal_salvage_free(remains->salvage);
    remains->salvage = NULL;
    for (size_t i = 0; i < remains->segment_count; i++) {
        uint64_t estimated_bytes = i == 0 ? 0 : read_bytes / i * remains->segment_count;
        observer_progress(remains->observer, "reading the log", PROGRESS_BYTES, read_bytes, estimated_bytes);
        const struct segment_file *segment = &remains->segments[i];
        struct buffer file = {0};
        struct wal_segment_header header;
        if (read_segment(remains->files->disk, segment->path, &file) != ERR_OK) {
            buffer_append_format(&remains->report->missing, "log: %s can't be read: %s\n", segment->path,
                                 remains->files->disk->error_text);
        } else if (file.size >= WAL_BLOCK_BYTES) {
            if (*log_id == 0 && wal_segment_header_decode(file.data, &header) == ERR_OK) *log_id = header.log_id;
            if (remains->salvage == NULL) remains->salvage = wal_salvage_new(*log_id, base_index);
            wal_salvage_segment(remains->salvage, segment->name, buffer_bytes(&file));
            read_bytes += file.size;
        }
        mem_free(file.data);
    }
    if (remains->salvage == NULL) remains->salvage = wal_salvage_new(*log_id, base_index);

    remains->report->first_index = wal_salvage_first_index(remains->salvage);
    remains->report->last_index = wal_salvage_last_index(remains->salvage);
    remains->report->commit_index = wal_salvage_commit(remains->salvage);
}

/* ---- the state ---- */

static void open_offline_log(struct log_remains *remains, struct snapshot_header *header)
{
    const struct raft_state *identity = remains->identity;
    if (header->members.count == 0) header->members = identity->members;
    if (header->members.count == 0) header->members = (struct configuration){.count = 1, .items = {{.id = 1}}};
    if (header->cluster_id == 0) header->cluster_id = identity->cluster_id != 0 ? identity->cluster_id : 1;
    offline_log_open(remains->log, header);
}

/* Returns false, with nothing loaded, if the snapshot is unusable. */
static bool load_found_snapshot(struct log_remains *remains, struct found_snapshot *snapshot)
{
    struct buffer missing = {0};
    open_offline_log(remains, &snapshot->header);
    enum error error = ERR_OK;
    if (snapshot->path != NULL)
        error = found_snapshot_load(remains->files->disk, snapshot, remains->log->replog, remains->observer, &missing,
                                    &remains->report->may_lack_auth);
    if (error == ERR_OK) {
        buffer_append(&remains->report->missing, missing.data, missing.size);
        remains->report->snapshot_index = snapshot->header.index;
        offline_log_begin(remains->log, &snapshot->header);
    } else {
        buffer_append_format(&remains->report->missing, "snapshot: %s can't be used: %s\n", snapshot->path,
                             error_text(error));
        offline_log_close(remains->log);
    }
    buffer_free(&missing);
    return error == ERR_OK;
}

/*
 * Chooses the snapshot on which the WAL is replayed, and loads it. The first choice is the newest intact snapshot, if
 * the WAL after it reaches any newer corrupt snapshot. Otherwise, the order of preference is:
 * the readable part of that corrupt snapshot, the intact snapshot despite the gap, and an empty state.
 */
static void load_node_state(struct log_remains *remains)
{
    struct found_snapshot intact, corrupt, none = {.path = NULL};
    found_snapshot_search(remains->files->disk, remains->files->snapshot_directory, remains->identity->cluster_id,
                          remains->observer, &intact, &corrupt);
    salvage_log(remains, intact.header.index);
    const struct salvage_report *report = remains->report;
    bool is_covered = report->first_index == intact.header.index + 1 && report->last_index >= corrupt.header.index;
    bool loaded = false;
    if (corrupt.path != NULL && !is_covered) {
        loaded = load_found_snapshot(remains, &corrupt);
        if (loaded) salvage_log(remains, corrupt.header.index);
    }
    if (!loaded && intact.path != NULL) loaded = load_found_snapshot(remains, &intact);
    if (!loaded) load_found_snapshot(remains, &none);
    found_snapshot_free(&intact);
    found_snapshot_free(&corrupt);
}

/* ---- replaying the WAL ---- */

/* Appends a best-effort description of a corrupt entry. Returns false if the entry appears to have changed no key. */
static bool describe_corrupt_entry(const struct entry *fragment, struct buffer *out)
{
    if (entry_type_of(fragment) != ENTRY_COMMAND) return false;
    struct arena arena = {.chunks = NULL};
    struct command command;
    enum error error = command_decode(fragment, &arena, &command);
    arena_free(&arena);
    if (command.kind == COMMAND_TXN) {
        buffer_append_string(out, "; it seems to have been a transaction");
        return true;
    }
    if (error != ERR_OK) return true;
    if (command.kind == COMMAND_PUT || command.kind == COMMAND_DELETE) {
        bool puts = command.kind == COMMAND_PUT;
        buffer_append_string(out, puts ? "; it seems to have put " : "; it seems to have deleted ");
        buffer_append_quoted(out, puts ? command.put.key : command.delete.key);
        return true;
    }
    return command_kind_has(command.kind, COMMAND_CHANGES_KEYS);
}

static void set_alarms(struct offline_log *log, const struct alarms *alarms, bool raised, uint64_t user)
{
    for (uint32_t i = 0; i < alarms->count; i++) {
        struct command command = {COMMAND_ALARM, .user = user, .alarm_change = {alarms->items[i], raised}};
        offline_log_apply_command(log, &command);
    }
}

/* Applies a command that the salvage itself has created, `count` times. Permissions and alarms must not reject it, so
   it runs as root, with the alarms temporarily cleared. */
static void apply_synthetic_command(struct offline_log *log, struct command command, uint64_t count)
{
    offline_log_revision(log); /* applies pending entries, so that users and alarms are up to date */
    struct alarms alarms = *kv_alarms(log->kv);
    command.user = users_root(kv_users(log->kv));
    set_alarms(log, &alarms, false, command.user);
    for (uint64_t i = 0; i < count; i++) offline_log_apply_command(log, &command);
    set_alarms(log, &alarms, true, command.user);
}

/* Reports unreadable entries, and applies placeholders for their changes. `fragment` is the corrupt entry if there is
   exactly one, or NULL. */
static void report_lost_entries(struct log_remains *remains, raft_index first, raft_index last,
                                const struct entry *fragment)
{
    struct buffer *out = &remains->report->missing;
    uint64_t count = last - first + 1;
    remains->report->entries_lost += count;
    store_revision revision = offline_log_revision(remains->log) + 1;
    if (count == 1) {
        buffer_append_format(out, "log: entry %" PRIu64, first);
    } else {
        buffer_append_format(out, "log: entries %" PRIu64 " to %" PRIu64, first, last);
    }
    struct buffer what = {0};
    bool changed = fragment == NULL || describe_corrupt_entry(fragment, &what);
    if (changed && count == 1) buffer_append_format(out, " (revision %" PRId64 ")", revision);
    if (changed && count > 1) {
        buffer_append_format(out, " (revisions %" PRId64 " to %" PRId64 " at most)", revision,
                             (revision + (store_revision)count - 1));
    }
    buffer_append(out, what.data, what.size);
    buffer_append_byte(out, '\n');
    buffer_free(&what);
    if (!changed || count > PLACEHOLDERS_MAX) return;
    apply_synthetic_command(remains->log, (struct command){COMMAND_PUT, .put = {.key = PLACEHOLDER_KEY}}, count);
    remains->placeholder_count += count;
}

/*
 * Reports each intact entry that doesn't continue the intact entry before it. A batch that had replaced the earlier
 * entries is then unreadable, so the salvage has found those of a deposed leader instead. They were never committed, and
 * their replacements may have been acknowledged.
 */
static void report_replaced_entries(struct log_remains *remains)
{
    const struct wal_salvage *salvage = remains->salvage;
    for (raft_index index = wal_salvage_first_index(salvage); index < wal_salvage_last_index(salvage); index++) {
        const struct wal_salvaged *item = wal_salvage_entry(salvage, index);
        const struct wal_salvaged *next = wal_salvage_entry(salvage, index + 1);
        if (!item->whole || !next->whole || entry_follows(next->entry, entry_chain(item->entry))) continue;
        buffer_append_format(&remains->report->missing,
                             "log: entries that had replaced those up to %" PRIu64
                             "; the old ones were never acknowledged, but are saved in their place\n",
                             index);
        remains->report->may_lack_auth = true;
    }
}

/* After a loss, an intact command may fail although it once succeeded: its lease, its user or the end of an alarm may
   have been lost. Such commands are counted. */
static void replay_entry(struct log_remains *remains, const struct entry *entry)
{
    struct bytes payload = entry_payload_bytes(entry);
    struct entry *copy = entry_new(entry_type_of(entry), payload.size);
    if (payload.size > 0) memcpy(entry_payload(copy), payload.data, payload.size);
    offline_log_apply(remains->log, copy, entry_term(entry));
    if (remains->report->missing.size == 0 || entry_type_of(entry) != ENTRY_COMMAND) return;

    offline_log_revision(remains->log); /* applies the entry now */
    enum error error = kv_last_error(remains->log->kv);
    if (error == ERR_OK || remains->rejected_count++ > 0) return;
    remains->first_rejected_index = entry_index(entry);
    remains->first_rejection = error;
}

static void replay_log(struct log_remains *remains)
{
    struct salvage_report *report = remains->report;
    if (report->first_index > report->snapshot_index + 1 && report->first_index <= report->last_index) {
        report_lost_entries(remains, report->snapshot_index + 1, report->first_index - 1, NULL);
    }
    for (raft_index index = report->first_index; index <= report->last_index; index++) {
        observer_progress(remains->observer, "replaying", PROGRESS_ENTRIES, index - report->first_index,
                          report->last_index + 1 - report->first_index);
        struct wal_salvaged item = *wal_salvage_entry(remains->salvage, index);
        if (item.whole) {
            replay_entry(remains, item.entry);
            continue;
        }
        raft_index last = index;
        while (item.entry == NULL && last < report->last_index &&
               wal_salvage_entry(remains->salvage, last + 1)->entry == NULL)
            last++;
        report_lost_entries(remains, index, last, item.entry);
        index = last;
    }

    if (remains->rejected_count > 0) {
        buffer_append_format(&report->missing,
                             "log: later changes that fail without the missing data, and aren't saved: %" PRIu64
                             " (the first is entry %" PRIu64 ": %s)\n",
                             remains->rejected_count, remains->first_rejected_index,
                             error_text(remains->first_rejection));
    }
    report->may_lack_auth |= report->entries_lost > 0;
    report_replaced_entries(remains);
}

static void remove_placeholders(struct log_remains *remains)
{
    struct offline_log *log = remains->log;
    if (remains->placeholder_count > 0)
        apply_synthetic_command(log, (struct command){COMMAND_DELETE, .delete = {.key = PLACEHOLDER_KEY}}, 1);

    store_revision revision = offline_log_revision(log);
    if (revision > 1) apply_synthetic_command(log, (struct command){COMMAND_COMPACT, .compact = revision}, 1);
}

void log_remains_load(const struct member_files *files, const struct raft_state *identity,
                      const struct observer *observer, struct offline_log *log, struct salvage_report *report)
{
    struct log_remains remains = {.files = files,
                                  .identity = identity,
                                  .observer = observer,
                                  .report = report,
                                  .log_id = identity->log_id,
                                  .log = log};
    disk_list(files->disk, files->log_directory, visit_segment, &remains);
    load_node_state(&remains);
    replay_log(&remains);
    remove_placeholders(&remains);

    wal_salvage_free(remains.salvage);
    for (size_t i = 0; i < remains.segment_count; i++) mem_free(remains.segments[i].path);
    mem_free(remains.segments);
}
