/*
 * debug.c - `coracle debug`: dumps a WAL segment, a snapshot or a state file as text, or prints where a
 * member's log ends.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "backup/etcd_import/etcd_data.h"
#include "backup/restore/snapshot_file.h"
#include "backup/salvage/node_data.h"
#include "base/arena.h"
#include "base/calendar.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/types.h"
#include "cli/backup/debug.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "kv/command.h"
#include "kv/kv_snapshot.h"
#include "replog/files/raft_state.h"
#include "replog/files/snapshot_format.h"

/* ==== formatting ==== */

/* Keys and values are truncated to this length. */
#define BYTES_SHOWN_MAX 64u

#define HEADER_BLOCKS (WAL_SEGMENT_HEADER_BYTES / WAL_BLOCK_BYTES)

struct debug_print {
    struct debug_print_options options;
    struct buffer *out;
    bool bad;
};

/* ---- Lines ---- */

static void debug_line_begin(struct debug_print *print, const char *name)
{
    buffer_append_format(print->out, print->options.json ? "{\"line\":\"%s\"" : "%s", name);
}

static void debug_line_end(struct debug_print *print)
{
    buffer_append_string(print->out, print->options.json ? "}\n" : "\n");
}

static void field_name(struct debug_print *print, const char *name)
{
    buffer_append_format(print->out, print->options.json ? ",\"%s\":" : " %s=", name);
}

static void field_number(struct debug_print *print, const char *name, uint64_t value)
{
    field_name(print, name);
    buffer_append_decimal(print->out, value);
}

static void field_bool(struct debug_print *print, const char *name, bool value)
{
    field_name(print, name);
    buffer_append_string(print->out, value ? "true" : "false");
}

/* Prints an ID in hexadecimal. In JSON it is a string, since some parsers lose precision on 64-bit integers. */
static void field_hex(struct debug_print *print, const char *name, uint64_t value)
{
    field_name(print, name);
    const char *quote = print->options.json ? "\"" : "";
    buffer_append_format(print->out, "%s%016" PRIx64 "%s", quote, value, quote);
}

static void field_chain(struct debug_print *print, const char *name, uint32_t value)
{
    field_name(print, name);
    const char *quote = print->options.json ? "\"" : "";
    buffer_append_format(print->out, "%s%08x%s", quote, value, quote);
}

/* Escapes everything but printable ASCII, so that a corrupt file can't send escape sequences to a terminal. */
static void field_bytes(struct debug_print *print, const char *name, struct bytes text)
{
    field_name(print, name);
    buffer_append_byte(print->out, '"');
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = text.data[i];
        if (c == '"' || c == '\\') {
            buffer_append_byte(print->out, '\\');
            buffer_append_byte(print->out, c);
        } else if (c < 0x20 || c >= 0x7f) {
            buffer_append_format(print->out, "\\u%04x", c);
        } else {
            buffer_append_byte(print->out, c);
        }
    }
    buffer_append_byte(print->out, '"');
}

static void field_beginning(struct debug_print *print, const char *name, struct bytes text)
{
    field_bytes(print, name, bytes_of(text.data, MIN(text.size, BYTES_SHOWN_MAX)));
}

static void field_text(struct debug_print *print, const char *name, const char *text)
{
    field_bytes(print, name, bytes_of_string(text));
}

static void print_failure(struct debug_print *print, uint64_t offset, const char *what)
{
    debug_line_begin(print, "corruption");
    field_number(print, "offset", offset);
    field_text(print, "what", what);
    debug_line_end(print);
    print->bad = true;
}

/* ---- A log segment ---- */

static const char *entry_type_name(enum entry_type type)
{
    static const char *const names[] = {
        [ENTRY_EMPTY] = "empty",
        [ENTRY_COMMAND] = "command",
        [ENTRY_MEMBERSHIP] = "membership",
    };
    return type < ARRAY_COUNT(names) && names[type] != NULL ? names[type] : "unknown";
}

static void print_segment_header(struct debug_print *print, const uint8_t *block)
{
    struct wal_segment_header header = {0};
    struct wal_file file = print->options.file;
    enum error error = wal_segment_header_decode(block, &header);
    if (error == ERR_OK && wal_segment_header_is_stale(&header, header.log_id, file)) error = ERR_NO_FILE;
    debug_line_begin(print, "segment");
    if (error == ERR_OK) {
        field_number(print, "number", header.file.number);
        field_hex(print, "log_id", header.log_id);
        field_number(print, "size", header.size_bytes);
        field_number(print, "first_index", header.first_index);
        field_number(print, "previous_term", header.previous_term);
        field_chain(print, "previous_chain", header.previous_chain);
        field_number(print, "first_batch", header.first_batch_number);
        if (header.uncertain) {
            field_number(print, "known_last_index", header.known_last_index);
            field_number(print, "known_last_term", header.known_last_term);
            field_bool(print, "extent_known", header.extent_known);
        }
        if (file.number == 0) print->options.file = header.file;
    } else {
        const char *state = error == ERR_NO_FILE                       ? "untouched"
                            : error == ERR_BAD_VERSION                 ? "another version"
                            : wal_block_is_partial(file.number, block) ? "cut"
                                                                       : "corrupt";
        field_text(print, "header", state);
        print->bad = print->bad || error != ERR_NO_FILE;
    }
    debug_line_end(print);
    if (print->options.log_id == 0 && error != ERR_BAD_VERSION) print->options.log_id = header.log_id;
}

static void print_incomplete(struct debug_print *print, uint64_t offset, const struct wal_block_header *header,
                             const char *reason)
{
    debug_line_begin(print, "bad_batch");
    field_number(print, "offset", offset);
    field_number(print, "number", header->batch_number);
    field_number(print, "blocks", header->count);
    field_number(print, "last_index", header->last_index);
    field_number(print, "last_term", header->last_term);
    field_text(print, "reason", reason);
    debug_line_end(print);
    print->bad = true;
}

static void print_key(struct debug_print *print, struct bytes key)
{
    field_beginning(print, "key", key);
    field_number(print, "key_bytes", key.size);
}

/* Decodes the state machine command in a log entry, and appends its fields to the entry's output line. */
static void print_entry_command(struct debug_print *print, const struct entry *entry)
{
    struct arena arena = {0};
    struct command command;
    enum error error = command_decode(entry, &arena, &command);
    arena_free(&arena);
    if (error != ERR_OK) {
        field_text(print, "command", error == ERR_BAD_VERSION ? "of another version" : "malformed");
        return;
    }
    field_text(print, "command", command_kind_name(command.kind));
    switch (command.kind) {
    case COMMAND_PUT:
        print_key(print, command.put.key);
        field_beginning(print, "value", command.put.value);
        field_number(print, "value_bytes", command.put.value.size);
        break;
    case COMMAND_DELETE:
        print_key(print, command.delete.key);
        break;
    case COMMAND_COMPACT:
    case COMMAND_OWN_COMPACT:
        field_number(print, "revision", (uint64_t)command.compact);
        break;
    case COMMAND_CLOCK:
        field_text(print, "time", calendar_format(command.clock.second, (char[CALENDAR_TEXT_BYTES]){0}));
        if (command.clock.change == CLOCK_RESTARTED) field_text(print, "step", "unknown");
        if (command.clock.change == CLOCK_STEPPED) {
            field_number(print, command.clock.step_s < 0 ? "back_s" : "forward_s",
                         (uint64_t)llabs(command.clock.step_s));
        }
        break;
    case COMMAND_LEASE_GRANT:
        field_number(print, "lease", command.grant.id);
        break;
    case COMMAND_LEASE_REVOKE:
        field_number(print, "lease", command.revoke);
        break;
    case COMMAND_TXN:
    case COMMAND_HISTORY_BUDGET:
    case COMMAND_JUMP:
    case COMMAND_LEASE_CHECKPOINT:
    case COMMAND_ALARM:
    case COMMAND_BACKUP_EVENT:
    case COMMAND_PREFIX_QUOTA:
    case COMMAND_USERS:
        field_number(print, "bytes", entry_payload_bytes(entry).size - COMMAND_HEADER_BYTES);
    }
}

/* Prints the batch at `offset`. `content` is the concatenated payload of its blocks. */
static void print_batch(struct debug_print *print, uint64_t offset, const struct wal_block_header *header,
                        struct bytes content)
{
    struct wal_batch batch = {0};
    const char *reason;
    if (wal_batch_parse(&batch, content, header, &reason) != ERR_OK) {
        print_incomplete(print, offset, header, reason);
        wal_batch_free(&batch);
        return;
    }
    debug_line_begin(print, "batch");
    field_number(print, "offset", offset);
    field_number(print, "number", header->batch_number);
    field_number(print, "blocks", header->count);
    field_number(print, "first_index", batch.first_index);
    field_number(print, "last_index", batch.last_index);
    field_number(print, "last_term", batch.last_term);
    field_number(print, "commit", batch.commit);
    field_number(print, "records", batch.record_bytes);
    if (wal_content_is_compressed(content)) field_number(print, "compressed", content.size - WAL_BATCH_HEADER_BYTES);
    debug_line_end(print);
    for (uint32_t i = 0; print->options.entries && i < batch.entry_count; i++) {
        const struct entry *entry = batch.entries[i];
        debug_line_begin(print, "entry");
        field_number(print, "index", entry_index(entry));
        field_number(print, "term", entry_term(entry));
        field_text(print, "type", entry_type_name(entry_type_of(entry)));
        field_number(print, "payload", entry_payload_bytes(entry).size);
        if (entry_type_of(entry) == ENTRY_COMMAND) print_entry_command(print, entry);
        field_chain(print, "chain", entry_chain(entry));
        debug_line_end(print);
    }
    wal_batch_free(&batch);
}

static enum wal_block_state read_block(const struct debug_print *print, struct bytes file, uint32_t number,
                                       struct wal_block_header *header)
{
    return wal_block_verify(print->options.log_id, print->options.file, number,
                            file.data + (size_t)number * WAL_BLOCK_BYTES, header);
}

/* Prints the WAL batch that contains block number `first`, which must be a valid block. Returns the number of the block
   that follows the batch. If the batch is incomplete, returns the number of the block that follows its last readable
   one. */
static uint32_t print_batch_at(struct debug_print *print, struct bytes file, uint32_t first,
                               const struct wal_block_header *header)
{
    uint32_t count = (uint32_t)(file.size / WAL_BLOCK_BYTES), at = first;
    uint64_t offset = ((uint64_t)first - header->number) * WAL_BLOCK_BYTES;
    struct buffer content = {0};
    struct wal_block_header next = *header;
    bool goes_on = true;
    while (goes_on) {
        const uint8_t *block = file.data + (size_t)at * WAL_BLOCK_BYTES;
        buffer_append(&content, block + WAL_BLOCK_CONTENT_OFFSET, next.used_bytes);
        at++;
        goes_on = next.number + 1 < header->count && at < count &&
                  read_block(print, file, at, &next) == WAL_BLOCK_GOOD && next.number == at - first + header->number &&
                  next.batch_number == header->batch_number && next.count == header->count;
    }
    if (header->number > 0) {
        print_incomplete(print, offset, header, "its earlier blocks are missing or corrupt");
    } else if (at - first == header->count) {
        print_batch(print, offset, header, buffer_bytes(&content));
    } else {
        print_incomplete(print, offset, header,
                         at == count ? "the file is truncated" : "a block is missing or corrupt");
    }
    buffer_free(&content);
    return at;
}

/* Prints one line for a sequence of consecutive blocks that starts at block `first`, and whose blocks all have this
   `state`. `state` isn't WAL_BLOCK_GOOD. Returns the number of the block that follows the sequence. */
static uint32_t print_block_run(struct debug_print *print, struct bytes file, uint32_t first,
                                enum wal_block_state state)
{
    uint32_t count = (uint32_t)(file.size / WAL_BLOCK_BYTES), at = first + 1;
    struct wal_block_header header;
    while (at < count && read_block(print, file, at, &header) == state) at++;
    debug_line_begin(print, "blocks");
    field_number(print, "offset", (uint64_t)first * WAL_BLOCK_BYTES);
    field_number(print, "count", at - first);
    field_text(print, "state", wal_block_state_name(state));
    debug_line_end(print);
    if (state != WAL_BLOCK_UNWRITTEN) print->bad = true;
    return at;
}

static void print_log(struct debug_print *print, struct bytes file)
{
    uint32_t count = (uint32_t)(file.size / WAL_BLOCK_BYTES), written = 0, marked = 0;
    for (uint32_t i = 0; i < count; i++) {
        written += !wal_block_is_zero(file.data + (size_t)i * WAL_BLOCK_BYTES);
        marked += wal_block_has_end_marker(file.data + (size_t)i * WAL_BLOCK_BYTES);
    }
    if (count > 0) print_segment_header(print, file.data);
    for (uint32_t at = 1; at < count;) {
        struct wal_block_header header;
        enum wal_block_state state = read_block(print, file, at, &header);
        if (state == WAL_BLOCK_GOOD) {
            at = print_batch_at(print, file, at, &header);
        } else if (at < HEADER_BLOCKS && state == WAL_BLOCK_UNWRITTEN) {
            at++; /* the header's padding */
        } else {
            at = print_block_run(print, file, at, state);
        }
    }
    if (file.size % WAL_BLOCK_BYTES > 0) {
        debug_line_begin(print, "odd_bytes");
        field_number(print, "offset", (uint64_t)count * WAL_BLOCK_BYTES);
        field_number(print, "count", file.size % WAL_BLOCK_BYTES);
        debug_line_end(print);
        print->bad = true;
    }
    /* Accept the file as a WAL segment only if at least half of its written blocks have the end marker. In another kind
       of file, a few blocks may have the marker by chance. */
    if (count == 0 || marked * 2 < written) print_failure(print, 0, "not a WAL segment");
}

/* ---- A snapshot ---- */

static const char *chunk_type_name(uint8_t type)
{
    static const char *const names[UINT8_MAX + 1] = {
        [SNAPSHOT_CHUNK_HEADER] = "header",
        [SNAPSHOT_CHUNK_DEDUP] = "sessions",
        [KV_CHUNK_LEASES] = "leases",
        [KV_CHUNK_USERS] = "users",
        [KV_CHUNK_ALARMS] = "alarms",
        [KV_CHUNK_TIMES] = "times",
        [KV_CHUNK_BACKUPS] = "backups",
        [KV_CHUNK_PREFIX_QUOTAS] = "prefix quotas",
        [KV_CHUNK_KEYS] = "keys",
        [KV_CHUNK_CONTENT_SCRUB] = "content scrub",
        [KV_CHUNK_TOKEN_SECRET] = "secret of tokens",
        [KV_CHUNK_JUMP] = "pending jump",
        [KV_CHUNK_REQUESTED_COMPACTION] = "requested compaction",
        [SNAPSHOT_CHUNK_END] = "end",
    };
    return names[type] != NULL ? names[type] : "unknown";
}

static void field_urls(struct debug_print *print, const char *name, const struct member_urls *urls)
{
    struct buffer text = {0};
    for (uint32_t i = 0; i < urls->count; i++) {
        if (i > 0) buffer_append_byte(&text, ',');
        member_url_append(&urls->items[i], &text);
    }
    field_text(print, name, buffer_string(&text));
    buffer_free(&text);
}

static void print_snapshot_header(struct debug_print *print, const struct snapshot_header *header)
{
    debug_line_begin(print, "snapshot");
    field_hex(print, "snapshot_id", header->snapshot_id);
    field_hex(print, "cluster_id", header->cluster_id);
    field_number(print, "index", header->index);
    field_number(print, "term", header->term);
    field_chain(print, "chain", header->chain);
    field_number(print, "revision", (uint64_t)header->position);
    field_number(print, "compacted_revision", (uint64_t)header->floor);
    field_hex(print, "apply_hash", header->apply_hash);
    debug_line_end(print);
    for (uint32_t i = 0; i < header->members.count; i++) {
        const struct configured_member *member = &header->members.items[i];
        debug_line_begin(print, "member");
        field_hex(print, "id", member->id);
        field_text(print, "node_id", member->node_id);
        field_urls(print, "peer_urls", &member->peer_urls);
        field_urls(print, "client_urls", &member->client_urls);
        field_bool(print, "learner", member->role == MEMBER_LEARNER);
        if (member->witness) field_bool(print, "witness", true);
        debug_line_end(print);
    }
}

static void print_snapshot(struct debug_print *print, struct bytes file)
{
    struct snapshot_reader *reader = snapshot_reader_new();
    struct snapshot_chunk chunk;
    enum error error;
    snapshot_reader_feed(reader, file);
    while ((error = snapshot_reader_next(reader, &chunk)) == ERR_OK) {
        if (chunk.type == SNAPSHOT_CHUNK_HEADER) print_snapshot_header(print, snapshot_reader_header(reader));
        debug_line_begin(print, "chunk");
        field_number(print, "offset", chunk.offset);
        field_text(print, "type", chunk_type_name(chunk.type));
        field_number(print, "payload", chunk.payload.size);
        debug_line_end(print);
    }
    uint64_t offset = snapshot_reader_offset(reader);
    if (error != ERR_NOT_READY) {
        print_failure(print, offset, snapshot_reader_corruption(reader));
    } else if (file.size > 0 && !snapshot_reader_complete(reader)) {
        print_failure(print, offset, "the file is truncated");
    }
    bool marked = file.size >= SNAPSHOT_CHUNK_HEADER_BYTES + sizeof(uint32_t) &&
                  get_u32(file.data + SNAPSHOT_CHUNK_HEADER_BYTES) == SNAPSHOT_MAGIC;
    if (!marked && offset == 0) print_failure(print, 0, "not a snapshot");
    snapshot_reader_free(reader);
}

/* ---- A two-slot state file ---- */

/* Prints each member as "node@host:port". */
static void print_state_members(struct debug_print *print, const struct raft_state *state)
{
    if (state->members.count == 0) return;
    struct buffer members = {0};
    for (uint32_t i = 0; i < state->members.count; i++) {
        const struct configured_member *member = &state->members.items[i];
        char address[ADDRESS_TEXT_BYTES];
        address_format(address, sizeof address, member->peer_urls.items[0].host, member->peer_urls.items[0].port);
        buffer_append_format(&members, "%s%s@%s", i == 0 ? "" : ",", member->node_id, address);
    }
    field_text(print, "members", buffer_string(&members));
    buffer_free(&members);
}

static void print_raft_state(struct debug_print *print, const struct raft_state *state)
{
    field_text(print, "node_id", state->node_id);
    field_hex(print, "member", state->member);
    field_hex(print, "cluster_id", state->cluster_id);
    field_hex(print, "bootstrap_nonce", state->bootstrap_nonce);
    field_hex(print, "log_id", state->log_id);
    field_number(print, "term", state->term);
    field_hex(print, "vote", state->vote);
    field_number(print, "incarnation", state->incarnation);
    field_number(print, "no_vote_before_term", state->no_vote_before_term);
    field_bool(print, "recovering", state->recovering);
    print_state_members(print, state);
}

/* Returns false if the slot's magic number is unknown. */
static bool print_slot(struct debug_print *print, size_t offset, struct bytes slot)
{
    union {
        struct raft_state raft_state;
        struct wal_metadata log_metadata;
        struct snapshot_metadata snapshot_metadata;
    } content;
    uint64_t generation = 0;
    char corruption[SLOT_CORRUPTION_BYTES];
    uint32_t magic = slot.size >= 8 ? get_u32(slot.data + 4) : 0;
    enum error error;
    const char *kind;
    if (magic == WAL_METADATA_MAGIC) {
        kind = "WAL metadata";
        error = wal_metadata_decode(slot, &content.log_metadata, &generation, corruption);
    } else if (magic == SNAPSHOT_METADATA_MAGIC) {
        kind = "snapshot metadata";
        error = snapshot_metadata_decode(slot, &content.snapshot_metadata, &generation, corruption);
    } else {
        /* Anything else is decoded as Raft state. Its kind is reported as unknown unless the magic number matches. */
        kind = magic == RAFT_STATE_MAGIC ? "raft state" : "unknown";
        error = raft_state_decode(slot, &content.raft_state, &generation, corruption);
    }

    debug_line_begin(print, "slot");
    field_number(print, "offset", offset);
    field_text(print, "kind", kind);
    if (error != ERR_OK) {
        const char *state = error == ERR_NO_FILE ? "empty" : error == ERR_CORRUPT_FILE ? "corrupt" : error_code(error);
        field_text(print, "state", state);
        print->bad = true;
        debug_line_end(print);
        return magic == WAL_METADATA_MAGIC || magic == SNAPSHOT_METADATA_MAGIC || magic == RAFT_STATE_MAGIC;
    }
    field_text(print, "state", "good");
    field_number(print, "generation", generation);
    if (magic == WAL_METADATA_MAGIC) {
        field_hex(print, "log_id", content.log_metadata.log_id);
        field_number(print, "first_segment", content.log_metadata.first_segment);
        field_number(print, "last_segment", content.log_metadata.last_segment);
        const struct raft_state *identity = &content.log_metadata.identity;
        if (identity->member != 0) {
            field_text(print, "node_id", identity->node_id);
            field_hex(print, "cluster_id", identity->cluster_id);
            print_state_members(print, identity);
        }
    } else if (magic == SNAPSHOT_METADATA_MAGIC) {
        field_number(print, "epoch", content.snapshot_metadata.epoch);
        field_number(print, "index", content.snapshot_metadata.index);
        field_number(print, "term", content.snapshot_metadata.term);
        field_number(print, "size", content.snapshot_metadata.size_bytes);
        field_hex(print, "snapshot_id", content.snapshot_metadata.snapshot_id);
    } else {
        print_raft_state(print, &content.raft_state);
    }
    debug_line_end(print);
    return true;
}

static void print_state(struct debug_print *print, struct bytes file)
{
    bool known = false;
    for (size_t offset = 0; offset < SLOT_COUNT * SLOT_BYTES; offset += SLOT_BYTES) {
        size_t size = file.size > offset ? file.size - offset : 0;
        struct bytes slot = bytes_of(size > 0 ? file.data + offset : NULL, MIN(size, SLOT_BYTES));
        known = print_slot(print, offset, slot) || known;
    }
    if (!known) print_failure(print, 0, "not a Raft state, WAL metadata or snapshot metadata file");
    if (file.size > SLOT_COUNT * SLOT_BYTES) {
        print_failure(print, SLOT_COUNT * SLOT_BYTES, "trailing bytes after the slots");
    }
}

bool debug_print(const struct debug_print_options *options, struct bytes file, struct buffer *out)
{
    struct debug_print print = {.options = *options, .out = out};
    if (options->kind == DEBUG_PRINT_LOG) print_log(&print, file);
    if (options->kind == DEBUG_PRINT_SNAPSHOT) print_snapshot(&print, file);
    if (options->kind == DEBUG_PRINT_STATE) print_state(&print, file);
    return !print.bad;
}

/* ==== the command ==== */

/* Maps a snapshot file, which may be too large to copy into memory. First reads the file with ordinary reads to detect
   I/O errors, which would raise SIGBUS on a mapping. If the snapshot is valid, *out excludes any bytes that follow it
   in the file. */
static bool map_snapshot(const char *path, struct bytes *out)
{
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    enum error error = snapshot_file_read(path, NULL, NULL, &summary, text);
    int file = open(path, O_RDONLY | O_CLOEXEC);
    off_t size = file < 0 ? 0 : lseek(file, 0, SEEK_END);
    void *data = size > 0 ? mmap(NULL, (size_t)size, PROT_READ, MAP_PRIVATE, file, 0) : NULL;
    if (file >= 0) close(file);
    if (file < 0 || size < 0 || data == MAP_FAILED || error == ERR_IO)
        return error != ERR_OK ? cli_error("%s", text) : cli_error("%s can't be mapped into memory", path);
    *out = bytes_of(data, error == ERR_OK ? min_u64(summary.snapshot_bytes, (uint64_t)size) : (size_t)size);
    return true;
}

/* Well above what a node writes. */
#define SEGMENT_FILE_BYTES_MAX ((size_t)2 << 30)
#define SMALL_FILE_BYTES_MAX ((size_t)16 << 20)

static int debug_print_file(const struct debug_print_options *options, const char *path)
{
    struct buffer content = {0}, out = {0};
    struct bytes file = {0};
    struct stat status;
    size_t bytes_max = options->kind == DEBUG_PRINT_LOG ? SEGMENT_FILE_BYTES_MAX : SMALL_FILE_BYTES_MAX;
    if (options->kind != DEBUG_PRINT_SNAPSHOT && stat(path, &status) == 0 && (uint64_t)status.st_size > bytes_max)
        return cli_fail(CLI_FAILED, "%s is larger than %zu bytes, so it is no file of this kind", path, bytes_max);

    bool read_all =
        options->kind == DEBUG_PRINT_SNAPSHOT ? map_snapshot(path, &file) : cli_read_file(path, bytes_max, &content);
    if (options->kind != DEBUG_PRINT_SNAPSHOT) file = buffer_bytes(&content);
    bool good = (read_all || file.size > 0) && debug_print(options, file, &out);
    cli_print_and_free(&out);
    buffer_free(&content);
    return read_all && good ? CLI_OK : CLI_FAILED;
}

static enum error read_node_log_end(const char *directory, struct log_end *out, struct configuration *members,
                                    char text[static ERROR_TEXT_BYTES])
{
    struct config config;
    struct buffer problems = {0};
    char any[] = "--id=any", *arguments[] = {mem_format("--data-dir=%s", directory), any}, *no_environment[] = {NULL};
    enum error error =
        config_load(&config, ARRAY_COUNT(arguments), arguments, no_environment, &problems)
            ? node_data_log_end(&config, out, members, text)
            : error_format(text, ERR_NO_FILE, "%.500s has neither a node's data nor etcd's database", directory);
    buffer_free(&problems);
    config_free(&config);
    mem_free(arguments[0]);
    return error;
}

static void print_stored_member(struct debug_print *print, const struct configured_member *member)
{
    struct buffer urls = {0};
    for (uint32_t i = 0; i < member->peer_urls.count; i++) {
        if (i > 0) buffer_append_byte(&urls, ',');
        member_url_append(&member->peer_urls.items[i], &urls);
    }
    debug_line_begin(print, "member");
    field_bytes(print, "peer_urls", buffer_bytes(&urls));
    field_text(print, "name", member->node_id);
    debug_line_end(print);
    buffer_free(&urls);
}

static int debug_print_log_end(const struct debug_print_options *options, const char *directory, bool with_members)
{
    struct configuration members = {0}, *wanted = with_members ? &members : NULL;
    struct log_end end = {0};
    char text[ERROR_TEXT_BYTES];
    bool is_etcd = etcd_data_is_directory(directory);
    enum error error =
        is_etcd ? etcd_data_log_end(directory, &end, text) : read_node_log_end(directory, &end, wanted, text);
    if (error == ERR_OK && is_etcd && with_members) error = etcd_data_members(directory, &members, text);
    if (error != ERR_OK) return cli_fail(CLI_FAILED, "%s", text);

    struct buffer out = {0};
    struct debug_print print = {.options = *options, .out = &out};
    debug_line_begin(&print, "last_entry");
    field_hex(&print, "cluster_id", end.cluster_id);
    if (end.fork_id != 0) field_number(&print, "fork_id", end.fork_id);
    field_number(&print, "term", end.term);
    field_number(&print, "index", end.index);
    debug_line_end(&print);
    for (uint32_t i = 0; i < members.count; i++) print_stored_member(&print, &members.items[i]);
    cli_print_and_free(&out);
    return CLI_OK;
}

int debug_command(int argument_count, char **arguments)
{
    struct debug_print_options options = {0};
    const char *log_id = NULL;
    bool with_members = false;
    const struct option_row rows[] = {
        OPT_SWITCH("entries", &options.entries,
                   "For a WAL segment: also print each entry, with its command, key and value (the first 64 bytes of "
                   "each) and "
                   "sizes."),
        OPT_SWITCH("members", &with_members, "With a data directory, also print the cluster's members."),
        OPT_TEXT(
            "log-id", &log_id, "HEX",
            "The WAL's ID, for reading a segment whose header is corrupt. `coracle debug state` prints it as log_id."),
        OPT_SWITCH("json", &options.json, "Print a JSON object for each line."),
    };
    const struct option_table table = {
        .usage = "coracle debug log|snapshot|state FILE [flags]",
        .description =
            "Dumps a storage file with offsets, and reports corruption. It only reads, so the node may be\n"
            "running.\n"
            "  log       a segment of the write-ahead log (log-….seg)\n"
            "  snapshot  a snapshot or a backup (….snap)\n"
            "  state     the Raft state, or the WAL or snapshot metadata\n"
            "\n"
            "If FILE is the data directory of a stopped node or a stopped etcd, `log` prints the term and index\n"
            "of its last entry. To find the member that has every acknowledged write, stop all members, and run\n"
            "`log` on each. Choose the member with the highest term, and among equal terms, the one with the\n"
            "highest index. Compare only members with the same cluster_id and fork_id. The fork_id is printed\n"
            "only if the cluster was ever forked (see `coracle recover`) or restored.\n"
            "\n"
            "Exit code 0: the file is intact; 1: it is corrupt or unreadable.\n",
        .examples = "  coracle debug state one.coracle/member/state\n"
                    "  coracle debug log one.coracle/member/log/log-0000000000000001.seg --entries\n"
                    "  coracle debug log /var/lib/etcd\n",
        OPTION_ROWS(rows),
        .positional_min = 2,
        .positional_max = 2,
    };
    const char *positional[2];
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, positional, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    static const char *const kinds[] = {
        [DEBUG_PRINT_LOG] = "log", [DEBUG_PRINT_SNAPSHOT] = "snapshot", [DEBUG_PRINT_STATE] = "state"};
    options.kind = text_find(positional[0], kinds, ARRAY_COUNT(kinds));
    if (options.kind == ARRAY_COUNT(kinds)) {
        return cli_fail(CLI_USAGE, "debug: unknown file type \"%s\"; use log, snapshot or state", positional[0]);
    }
    if (log_id != NULL) {
        char *end;
        options.log_id = strtoull(log_id, &end, 16);
        if (options.log_id == 0 || *end != '\0')
            return cli_fail(CLI_USAGE, "--log-id: invalid ID \"%s\"; `coracle debug state` prints it", log_id);
    }
    struct stat status;
    if (options.kind == DEBUG_PRINT_LOG && stat(positional[1], &status) == 0 && S_ISDIR(status.st_mode))
        return debug_print_log_end(&options, positional[1], with_members);

    const char *name = strrchr(positional[1], '/');
    wal_segment_name_parse(name == NULL ? positional[1] : name + 1, &options.file);
    return debug_print_file(&options, positional[1]);
}
