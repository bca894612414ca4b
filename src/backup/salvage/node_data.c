#include "backup/salvage/node_data.h"

#include <inttypes.h>
#include <sys/param.h>

#include "backup/restore/slots_file.h"
#include "backup/restore/snapshot_file.h"
#include "backup/salvage/found_snapshot.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/release.h"
#include "kv/kv.h"
#include "kv/kv_snapshot.h"
#include "node/data_dir.h"
#include "os/disk.h"
#include "port/disk.h"
#include "replog/configuration/incarnation.h"
#include "replog/core/replog.h"
#include "replog/files/disk_tools.h"
#include "replog/log/wal.h"
#include "replog/log/wal_salvage.h"

/* ---- reading a node's files ---- */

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

/* The log after a snapshot, as the node itself would find it at its next start. */
struct scanned_log {
    raft_index base_index, commit;
    struct entry **entries; /* entries[0] follows the base */
    size_t count, capacity;
    struct wal_scan_result result; /* uncertain also if the scan has failed */
};

struct node_data_reader {
    struct disk *disk;
    const struct config *config;
    const struct observer *observer;
    snapshot_chunk_consumer *consume; /* may be NULL */
    void *user;
    uint64_t emitted_key_count;
    struct node_data_report *report;
    struct raft_state identity; /* all zero if it can't be read */
    /* The member had found a loss, or runs on a copy, and was stopped before it had caught up. Its start may have
       removed all other evidence. */
    bool is_recovering, is_only_suspected;
    struct scanned_log scanned;
    /* These are used only if the scan has found that entries may be missing. */
    struct segment_file *segments;
    size_t segment_count, segment_capacity;
    struct wal_salvage *salvage;
    struct offline_log log; /* replays the salvaged entries, renumbered to skip the lost ones */
    uint64_t placeholder_count;
    uint64_t rejected_count; /* intact commands after a loss that the replay has rejected */
    raft_index first_rejected_index;
    enum error first_rejection;
};

/* ---- identity ---- */

/* Reads the node's identity from the raft state file, or else from the copy in the WAL's metadata. */
static void read_node_identity(struct node_data_reader *reading)
{
    struct buffer file = {0};
    struct raft_state state;
    struct wal_metadata metadata;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    slots_file_read(reading->disk, reading->config->raft_state_file, &file);
    if (raft_state_decode(buffer_bytes(&file), &state, &generation, corruption) == ERR_OK) {
        reading->identity = state;
        /* A node that has lost its identity writes such a state at its start. Its log has the old ID. */
        if (state.cluster_id == 0) reading->identity.log_id = 0;
        reading->is_recovering = state.recovering;
        reading->is_only_suspected = state.suspected;
    } else {
        buffer_clear(&file);
        slots_file_read(reading->disk, reading->config->log_metadata_file, &file);
        if (wal_metadata_decode(buffer_bytes(&file), &metadata, &generation, corruption) == ERR_OK) {
            reading->identity = metadata.identity;
            reading->identity.log_id = metadata.log_id;
        }
    }
    buffer_free(&file);
}

static bool identity_is_witness(const struct raft_state *identity)
{
    return identity->base.index > 0 || configuration_is_witness(&identity->members, identity->member);
}

bool node_data_is_witness(const struct config *config)
{
    struct os_disk disk;
    struct node_data_reader reading = {.disk = &disk.port, .config = config};
    os_disk_init(&disk);
    read_node_identity(&reading);
    os_disk_destroy(&disk);
    return identity_is_witness(&reading.identity);
}

/* ---- scanning the WAL ---- */

static void truncate_scanned_log(struct scanned_log *log, raft_index last_index)
{
    while (log->base_index + log->count > last_index) entry_unref(log->entries[--log->count]);
}

static void scanned_log_on_entry(void *user, struct entry *entry)
{
    struct scanned_log *log = user;
    truncate_scanned_log(log, entry_index(entry) - 1);
    CHECK(entry_index(entry) == log->base_index + log->count + 1);
    MEM_APPEND(log->entries, log->count, log->capacity, entry);
}

static void scanned_log_on_commit(void *user, raft_index commit, uint64_t uncompressed_bytes)
{
    (void)uncompressed_bytes;
    struct scanned_log *log = user;
    log->commit = commit;
}

/* Returns true if a snapshot that can't be used may have had entries that the scanned log lacks. A member that has got
   its snapshot from the leader can have such a log, without any gap in it. */
static bool log_ends_before_snapshot(const struct node_data_reader *reading)
{
    struct snapshot_metadata snapshot;
    enum error error = found_snapshot_read_metadata(reading->disk, reading->config->snapshot_directory, &snapshot);
    if (error == ERR_CORRUPT_FILE) return reading->scanned.base_index == 0; /* there was one, up to an unknown index */

    const struct wal_scan_result *scan = &reading->scanned.result;
    return snapshot.epoch > 0 &&
           incarnation_log_is_newer(snapshot.term, snapshot.index, scan->last_term, scan->last_index);
}

/* Fills in reading->scanned. Only the node's own recovery decides whether a log is complete: it verifies each entry
   against the one before it, whereas the salvage takes whatever is readable. */
static void scan_log(struct node_data_reader *reading, struct log_position base)
{
    static const struct wal_replay_sink sink = {.entry = scanned_log_on_entry, .commit = scanned_log_on_commit};
    struct wal_config config = {.directory = reading->config->log_directory,
                                .metadata_file = reading->config->log_metadata_file,
                                .buffer_bytes = DISK_ALIGNMENT,
                                .disk = reading->disk,
                                .logger = &logger_none};
    struct wal *wal = wal_new(&config, &(struct wal_callbacks){0}, NULL);
    struct scanned_log *log = &reading->scanned;
    truncate_scanned_log(log, log->base_index);
    log->base_index = log->commit = base.index;

    char text[ERROR_TEXT_BYTES] = "the node's identity can't be read";
    uint64_t log_id = reading->identity.log_id;
    bool is_scanned = log_id != 0 && wal_inspect(wal, log_id, base, &sink, log, &log->result, text) == ERR_OK;
    wal_free(wal);

    if (!is_scanned) {
        log->result = (struct wal_scan_result){.outcome = WAL_UNCERTAIN};
        text_format(log->result.corruption, sizeof log->result.corruption, "%s", text);
    } else if (log_ends_before_snapshot(reading)) {
        log->result.outcome = WAL_UNCERTAIN;
        log->result.extent_known = false;
    }
    truncate_scanned_log(log, MAX(log->result.last_index, base.index));
}

/* ---- salvaging the WAL ---- */

/* Also accepts segments that startup recovery has quarantined by adding a suffix to their name. */
static void visit_segment(void *user, const char *name)
{
    struct node_data_reader *reading = user;
    const char *end = strstr(name, ".damaged-");
    size_t size = end == NULL ? strlen(name) : (size_t)(end - name);
    char own_name[WAL_SEGMENT_NAME_BYTES] = "";
    struct wal_file file;
    if (size >= sizeof own_name) return;
    memcpy(own_name, name, size);
    if (!wal_segment_name_parse(own_name, &file)) return;
    MEM_GROW(reading->segments, reading->segment_count, reading->segment_capacity);
    /* disk_list returns the names in the order of their segment numbers. */
    reading->segments[reading->segment_count++] =
        (struct segment_file){.name = file, .path = path_join(reading->config->log_directory, name)};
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

/* Salvages all entries after the snapshot's index. */
static void salvage_log(struct node_data_reader *reading, raft_index base_index)
{
    uint64_t *log_id = &reading->identity.log_id, read_bytes = 0;
    if (reading->segments == NULL) disk_list(reading->disk, reading->config->log_directory, visit_segment, reading);
    for (size_t i = 0; i < reading->segment_count; i++) {
        uint64_t estimated_bytes = i == 0 ? 0 : read_bytes / i * reading->segment_count;
        observer_progress(reading->observer, "reading the log", PROGRESS_BYTES, read_bytes, estimated_bytes);
        const struct segment_file *segment = &reading->segments[i];
        struct buffer file = {0};
        struct wal_segment_header header;
        if (read_segment(reading->disk, segment->path, &file) != ERR_OK) {
            buffer_append_format(&reading->report->missing, "log: %s can't be read: %s\n", segment->path,
                                 reading->disk->error_text);
        } else if (file.size >= WAL_BLOCK_BYTES) {
            if (*log_id == 0 && wal_segment_header_decode(file.data, &header) == ERR_OK) *log_id = header.log_id;
            if (reading->salvage == NULL) reading->salvage = wal_salvage_new(*log_id, base_index);
            wal_salvage_segment(reading->salvage, segment->name, buffer_bytes(&file));
            read_bytes += file.size;
        }
        mem_free(file.data);
    }
    if (reading->salvage == NULL) reading->salvage = wal_salvage_new(*log_id, base_index);
}

static struct log_position position_of_snapshot(const struct snapshot_header *header)
{
    return (struct log_position){.index = header->index, .term = header->term, .chain = header->chain};
}

/* Reads the entries after the snapshot, and sets the report's indexes. Sets reading->salvage if some may be missing. */
static void read_log(struct node_data_reader *reading, const struct snapshot_header *snapshot)
{
    struct node_data_report *report = reading->report;
    wal_salvage_free(reading->salvage);
    reading->salvage = NULL;
    scan_log(reading, position_of_snapshot(snapshot));
    if (reading->scanned.result.outcome != WAL_UNCERTAIN) {
        report->first_index = snapshot->index + 1;
        report->last_index = snapshot->index + reading->scanned.count;
        report->commit_index = reading->scanned.commit;
        return;
    }

    truncate_scanned_log(&reading->scanned, snapshot->index);
    salvage_log(reading, snapshot->index);
    report->first_index = wal_salvage_first_index(reading->salvage);
    report->last_index = wal_salvage_last_index(reading->salvage);
    report->commit_index = wal_salvage_commit(reading->salvage);
}

/* `index` must be within the report's indexes. */
static struct wal_salvaged log_entry_at(const struct node_data_reader *reading, raft_index index)
{
    if (reading->salvage != NULL) return *wal_salvage_entry(reading->salvage, index);
    return (struct wal_salvaged){.entry = reading->scanned.entries[index - reading->report->first_index],
                                 .whole = true};
}

/* ---- the state ---- */

static void open_offline_log(struct node_data_reader *reading, struct snapshot_header *header)
{
    struct raft_state *identity = &reading->identity;
    if (identity->member == 0) identity->member = header->members.count > 0 ? header->members.items[0].id : 1;
    if (configuration_find(&header->members, identity->member) == NULL) {
        header->members = (struct configuration){.count = 1, .items = {{.id = identity->member}}};
        memcpy(header->members.items[0].node_id, identity->node_id, sizeof identity->node_id);
    }
    if (header->cluster_id == 0) header->cluster_id = identity->cluster_id != 0 ? identity->cluster_id : 1;
    offline_log_open(&reading->log, header);
}

/* Returns false, with nothing loaded, if the snapshot is unusable. */
static bool load_found_snapshot(struct node_data_reader *reading, struct found_snapshot *snapshot)
{
    struct buffer missing = {0};
    open_offline_log(reading, &snapshot->header);
    enum error error = ERR_OK;
    if (snapshot->path != NULL)
        error = found_snapshot_load(reading->disk, snapshot, reading->log.replog, reading->observer, &missing);
    if (error == ERR_OK) {
        buffer_append(&reading->report->missing, missing.data, missing.size);
        reading->report->snapshot_index = snapshot->header.index;
        offline_log_begin(&reading->log, &snapshot->header);
    } else {
        buffer_append_format(&reading->report->missing, "snapshot: %s can't be used: %s\n", snapshot->path,
                             error_text(error));
        offline_log_close(&reading->log);
    }
    buffer_free(&missing);
    return error == ERR_OK;
}

/*
 * Chooses the snapshot on which the WAL is replayed, and loads it. The first choice is the newest intact snapshot, if
 * the WAL after it is complete, or at least reaches any newer corrupt snapshot. Otherwise, the order of preference is:
 * the readable part of that corrupt snapshot, the intact snapshot despite the gap, and an empty state.
 */
static void load_node_state(struct node_data_reader *reading)
{
    struct found_snapshot intact, corrupt, none = {.path = NULL};
    found_snapshot_search(reading->disk, reading->config->snapshot_directory, reading->identity.cluster_id,
                          reading->observer, &intact, &corrupt);
    read_log(reading, &intact.header);
    const struct node_data_report *report = reading->report;
    bool is_covered = report->first_index == intact.header.index + 1 && report->last_index >= corrupt.header.index;
    bool loaded = false;
    if (corrupt.path != NULL && reading->salvage != NULL && !is_covered) {
        loaded = load_found_snapshot(reading, &corrupt);
        if (loaded) read_log(reading, &corrupt.header);
    }
    if (!loaded && intact.path != NULL) loaded = load_found_snapshot(reading, &intact);
    if (!loaded) load_found_snapshot(reading, &none);
    found_snapshot_free(&intact);
    found_snapshot_free(&corrupt);
}

/* ---- replaying the WAL ---- */

/* Appends a best-effort description of a corrupt entry. Returns false if the entry appears to have changed no key. */
static bool describe_corrupt_entry(const struct entry *remains, struct buffer *out)
{
    if (entry_type_of(remains) != ENTRY_COMMAND) return false;
    struct arena arena = {.chunks = NULL};
    struct command command;
    enum error error = command_decode(remains, &arena, &command);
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

/* Reports unreadable entries, and applies placeholders for their changes. `remains` is the corrupt entry if there is
   exactly one, or NULL. */
static void report_lost_entries(struct node_data_reader *reading, raft_index first, raft_index last,
                                const struct entry *remains)
{
    struct buffer *out = &reading->report->missing;
    uint64_t count = last - first + 1;
    reading->report->entries_lost += count;
    store_revision revision = offline_log_revision(&reading->log) + 1;
    if (count == 1) {
        buffer_append_format(out, "log: entry %" PRIu64, first);
    } else {
        buffer_append_format(out, "log: entries %" PRIu64 " to %" PRIu64, first, last);
    }
    struct buffer what = {0};
    bool changed = remains == NULL || describe_corrupt_entry(remains, &what);
    if (changed && count == 1) buffer_append_format(out, " (revision %" PRId64 ")", revision);
    if (changed && count > 1) {
        buffer_append_format(out, " (revisions %" PRId64 " to %" PRId64 " at most)", revision,
                             (revision + (store_revision)count - 1));
    }
    buffer_append(out, what.data, what.size);
    buffer_append_byte(out, '\n');
    buffer_free(&what);
    if (!changed || count > PLACEHOLDERS_MAX) return;
    apply_synthetic_command(&reading->log, (struct command){COMMAND_PUT, .put = {.key = PLACEHOLDER_KEY}}, count);
    reading->placeholder_count += count;
}

/*
 * Reports each intact entry that doesn't continue the intact entry before it. A batch that had replaced the earlier
 * entries is then unreadable, so the salvage has found those of a deposed leader instead. They were never committed, and
 * their replacements may have been acknowledged.
 */
static void report_replaced_entries(struct node_data_reader *reading)
{
    const struct wal_salvage *salvage = reading->salvage;
    for (raft_index index = wal_salvage_first_index(salvage); index < wal_salvage_last_index(salvage); index++) {
        const struct wal_salvaged *item = wal_salvage_entry(salvage, index);
        const struct wal_salvaged *next = wal_salvage_entry(salvage, index + 1);
        if (!item->whole || !next->whole || entry_follows(next->entry, entry_chain(item->entry))) continue;
        buffer_append_format(&reading->report->missing,
                             "log: entries that had replaced those up to %" PRIu64
                             "; the old ones were never acknowledged, but are saved in their place\n",
                             index);
    }
}

/* Completes the report of a log that the scan has found uncertain. */
static void report_uncertain_log(struct node_data_reader *reading)
{
    const struct wal_scan_result *scan = &reading->scanned.result;
    struct node_data_report *report = reading->report;
    report_replaced_entries(reading);
    if (!scan->extent_known || scan->known_last_index > report->last_index)
        buffer_append_format(&report->missing, "log: entries after %" PRIu64 ", if there were any\n",
                             report->last_index);
    if (report->missing.size == 0)
        buffer_append_format(&report->missing, "log: possibly entries after %" PRIu64 " (%s)\n", scan->last_index,
                             scan->corruption);
}

/* After a loss, an intact command may fail although it once succeeded: its lease, its user or the end of an alarm may
   have been lost. Such commands are counted. */
static void replay_entry(struct node_data_reader *reading, const struct entry *entry)
{
    struct bytes payload = entry_payload_bytes(entry);
    struct entry *copy = entry_new(entry_type_of(entry), payload.size);
    if (payload.size > 0) memcpy(entry_payload(copy), payload.data, payload.size);
    offline_log_apply(&reading->log, copy, entry_term(entry));
    if (reading->report->missing.size == 0 || entry_type_of(entry) != ENTRY_COMMAND) return;

    offline_log_revision(&reading->log); /* applies the entry now */
    enum error error = kv_last_error(reading->log.kv);
    if (error == ERR_OK || reading->rejected_count++ > 0) return;
    reading->first_rejected_index = entry_index(entry);
    reading->first_rejection = error;
}

static void replay_log(struct node_data_reader *reading)
{
    struct node_data_report *report = reading->report;
    /* In a single-member cluster, every entry in the log counts as committed. In a larger cluster, rely on the commit
       index that the WAL recorded. */
    if (reading->identity.members.count <= 1) report->commit_index = report->last_index;
    if (report->first_index > report->snapshot_index + 1 && report->first_index <= report->last_index) {
        report_lost_entries(reading, report->snapshot_index + 1, report->first_index - 1, NULL);
    }
    for (raft_index index = report->first_index; index <= report->last_index; index++) {
        observer_progress(reading->observer, "replaying", PROGRESS_ENTRIES, index - report->first_index,
                          report->last_index + 1 - report->first_index);
        struct wal_salvaged item = log_entry_at(reading, index);
        if (item.whole) {
            replay_entry(reading, item.entry);
            continue;
        }
        raft_index last = index;
        while (item.entry == NULL && last < report->last_index && log_entry_at(reading, last + 1).entry == NULL) last++;
        report_lost_entries(reading, index, last, item.entry);
        index = last;
    }

    if (reading->rejected_count > 0) {
        buffer_append_format(&report->missing,
                             "log: later changes that fail without the missing data, and aren't saved: %" PRIu64
                             " (the first is entry %" PRIu64 ": %s)\n",
                             reading->rejected_count, reading->first_rejected_index,
                             error_text(reading->first_rejection));
    }
    offline_log_revision(&reading->log); /* applies pending entries */
    const struct users *users = kv_users(reading->log.kv);
    if (report->entries_lost > 0 && users_root(users) != 0 && !users->enabled)
        buffer_append_string(&report->missing, "log: possibly `auth enable`; authentication is off in this backup\n");
    if (reading->is_recovering && !reading->is_only_suspected) {
        buffer_append_string(&report->missing,
                             "log: entries that this member had lost, and hadn't fetched from the others yet\n");
    }
    if (reading->salvage != NULL) report_uncertain_log(reading);
}

/* Returns true if the node was a witness that dropped log entries without taking a snapshot of them
   (replog/host/member_internal.h). Its files then don't contain the data: replaying the remaining entries would
   produce a state that never existed. Before returning true, records the log's last term in the report. */
static bool lacks_state(const struct node_data_reader *reading)
{
    struct node_data_report *report = reading->report;
    const struct log_position *base = &reading->identity.base;
    raft_index first = report->first_index, last = report->last_index;
    bool is_complete = first <= report->snapshot_index + 1 && MAX(last, report->snapshot_index) >= base->index;
    if (is_complete || !identity_is_witness(&reading->identity)) return false;
    bool has_last = last >= first && log_entry_at(reading, last).whole;
    report->last_term = has_last ? entry_term(log_entry_at(reading, last).entry) : base->term;
    return true;
}

static bool forward_node_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct node_data_reader *reading = user;
    if (chunk->type == KV_CHUNK_KEYS) snapshot_count_keys(&reading->emitted_key_count, chunk->payload);
    observer_progress(reading->observer, "saving", PROGRESS_KEYS, reading->emitted_key_count,
                      store_key_count(kv_store(reading->log.kv)));
    return reading->consume(reading->user, header, chunk);
}

static enum error replay_and_write(struct node_data_reader *reading, char text[static ERROR_TEXT_BYTES])
{
    struct node_data_report *report = reading->report;
    replay_log(reading);
    struct offline_log *log = &reading->log;
    if (reading->placeholder_count > 0) {
        apply_synthetic_command(log, (struct command){COMMAND_DELETE, .delete = {.key = PLACEHOLDER_KEY}}, 1);
    }
    store_revision revision = report->revision = offline_log_revision(log);
    report->last_term = log->term;
    /* If anything was lost, the history may contain placeholder changes that never happened, so compact all of it. */
    if (report->missing.size > 0 && revision > 1) {
        apply_synthetic_command(log, (struct command){COMMAND_COMPACT, .compact = revision}, 1);
    }
    /* `coracle restore` derives the new cluster's id from this snapshot id. */
    uint64_t id = random_mix(log->chain ^ random_mix(reading->identity.log_id ^ log->next_index)) | 1;
    enum error error = log->next_index > 1 ? ERR_OK : ERR_NO_FILE;
    if (error == ERR_OK && reading->consume != NULL) error = offline_log_write(log, id, forward_node_chunk, reading);
    if (error == ERR_NO_FILE) {
        disk_text_format(text, "neither a snapshot in %s nor a log in %s can be read; check --data-dir",
                         reading->config->snapshot_directory, reading->config->log_directory);
    } else if (error != ERR_OK && error != ERR_IO) {
        disk_text_copy(text, error_text(error));
    }
    return error;
}

static void node_data_reader_free(struct node_data_reader *reading)
{
    truncate_scanned_log(&reading->scanned, reading->scanned.base_index);
    mem_free(reading->scanned.entries);
    wal_salvage_free(reading->salvage);
    offline_log_close(&reading->log);
    for (size_t i = 0; i < reading->segment_count; i++) mem_free(reading->segments[i].path);
    mem_free(reading->segments);
}

enum error node_data_read(const struct config *config, snapshot_chunk_consumer *consume, void *user,
                          const struct observer *observer, struct node_data_report *report,
                          char text[static ERROR_TEXT_BYTES])
{
    struct os_disk disk;
    struct node_data_reader reading = {
        .disk = &disk.port, .config = config, .observer = observer, .consume = consume, .user = user, .report = report};
    *report = (struct node_data_report){0};
    text[0] = '\0';
    os_disk_init(&disk);
    read_node_identity(&reading);
    report->identity = reading.identity;
    if (reading.identity.members.release > release_of(version_string())) {
        /* The replay would skip the commands that this release doesn't know. */
        char release[RELEASE_TEXT_BYTES];
        release_format(reading.identity.members.release, release);
        os_disk_destroy(&disk);
        return error_format(text, ERR_BAD_VERSION,
                            "these files are of release %s; read them with that release or a later one", release);
    }

    load_node_state(&reading);
    report->lacks_state = lacks_state(&reading);
    enum error error = report->lacks_state ? ERR_WITNESS : replay_and_write(&reading, text);
    observer_progress_end(observer);
    if (report->lacks_state) {
        disk_text_copy(text, "these are the files of a witness that has dropped part of its log, so they don't contain "
                             "the data. Use the files of a data member, a backup or an archive");
    }
    node_data_reader_free(&reading);
    os_disk_destroy(&disk);
    return error;
}

/* Returns false if the member may have acknowledged later entries. Its own cluster wouldn't count it then, either. */
static bool find_log_end(struct node_data_reader *reading, struct log_end *out)
{
    const struct raft_state *identity = &reading->identity;
    struct found_snapshot intact, corrupt;
    found_snapshot_search(reading->disk, reading->config->snapshot_directory, identity->cluster_id, NULL, &intact,
                          &corrupt);
    struct log_position snapshot = position_of_snapshot(&intact.header);
    found_snapshot_free(&intact);
    found_snapshot_free(&corrupt);
    scan_log(reading, identity->base.index > snapshot.index ? identity->base : snapshot);

    const struct wal_scan_result *scan = &reading->scanned.result;
    *out = (struct log_end){.cluster_id = identity->cluster_id,
                            .fork_id = identity->members.fork_id,
                            .term = scan->last_term,
                            .index = scan->last_index};
    return scan->outcome != WAL_UNCERTAIN && !reading->is_recovering;
}

enum error node_data_log_end(const struct config *config, struct log_end *out, char text[static ERROR_TEXT_BYTES])
{
    if (data_dir_is_file_locked(config->lock_file))
        return error_format(text, ERR_LOCKED, "%.500s is in use by a node; stop it first", config->data_dir);

    struct os_disk disk;
    struct node_data_reader reading = {.disk = &disk.port, .config = config};
    os_disk_init(&disk);
    read_node_identity(&reading);

    enum error error = ERR_OK;
    if (reading.identity.cluster_id == 0) {
        error = error_format(text, ERR_NO_FILE,
                             "no data of a member can be read in %.500s; check the path and your permissions",
                             config->data_dir);
    } else if (!find_log_end(&reading, out)) {
        const char *cause = reading.scanned.result.corruption;
        error =
            error_format(text, ERR_CORRUPT_FILE,
                         "the log in %.500s is incomplete or corrupt, or the member hadn't caught up after a loss "
                         "or a copy, so its end is unknown%s%s; `coracle backup --allow-corrupt` lists what is missing",
                         config->log_directory, cause[0] != 0 ? ": " : "", cause);
    }
    node_data_reader_free(&reading);
    os_disk_destroy(&disk);
    return error;
}
