#include "replog/recovery/recover_request.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "replog/files/disk_tools.h"

#define REQUEST_MAGIC 0x51525243u /* "CRRQ" */
#define ID_DIGITS 16u

static const char *const state_codes[] = {
    [RECOVER_CHECKING] = "checking",     [RECOVER_DONE] = "done",           [RECOVER_INVALID] = "invalid",
    [RECOVER_HAS_QUORUM] = "has_quorum", [RECOVER_RESPONDS] = "responds",   [RECOVER_UNACCOUNTED] = "unaccounted",
    [RECOVER_NEWER_DATA] = "newer_data", [RECOVER_ELSEWHERE] = "elsewhere", [RECOVER_NEEDS_RESTORE] = "needs_restore",
};

/* ---- the formats ---- */

/* Copies the text, and terminates it. Returns false if it is too long, or could control a terminal. */
static bool decode_printable(struct bytes text, bool has_lines, char *out, size_t out_bytes)
{
    if (text.size >= out_bytes) return false;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t byte = text.data[i];
        if (has_lines ? (byte < ' ' && byte != '\n') || byte == 0x7f : byte <= ' ' || byte > '~') return false;
        out[i] = (char)byte;
    }
    out[text.size] = 0;
    return true;
}

void recover_request_encode(const struct recover_request *request, struct buffer *out)
{
    size_t begin = out->size;
    buffer_append_u32(out, REQUEST_MAGIC);
    buffer_append_u64(out, request->id);
    buffer_append_u64(out, request->cluster_id);
    buffer_append_u64(out, request->incarnation);
    buffer_append_u64(out, request->expires_s);
    buffer_append_u16(out, (uint16_t)strlen(request->gone));
    buffer_append_string(out, request->gone);
    buffer_append_u32(out, crc32c(0, out->data + begin, out->size - begin));
}

bool recover_request_decode(struct bytes file, struct recover_request *out)
{
    struct reader reader = reader_of(file);
    uint32_t magic = reader_u32(&reader);
    out->id = reader_u64(&reader);
    out->cluster_id = reader_u64(&reader);
    out->incarnation = reader_u64(&reader);
    out->expires_s = reader_u64(&reader);
    struct bytes gone = reader_bytes(&reader, reader_u16(&reader));
    uint32_t checksum = reader_u32(&reader);
    if (reader.failed || reader_left(&reader) > 0 || magic != REQUEST_MAGIC) return false;

    return checksum == crc32c(0, file.data, file.size - sizeof checksum) &&
           decode_printable(gone, false, out->gone, sizeof out->gone);
}

void recover_response_encode(const struct recover_response *response, struct buffer *out)
{
    buffer_append_format(out, "%016" PRIx64 " %s\n%s", response->id, state_codes[response->state], response->text);
}

bool recover_response_decode(struct bytes file, struct recover_response *out)
{
    const uint8_t *newline = file.size > 0 ? memchr(file.data, '\n', file.size) : NULL;
    if (newline == NULL) return false;
    size_t line_bytes = (size_t)(newline - file.data);
    char line[64];
    if (!decode_printable(bytes_of(file.data, line_bytes), true, line, sizeof line)) return false;
    if (strspn(line, "0123456789abcdef") != ID_DIGITS || line[ID_DIGITS] != ' ') return false;

    out->id = strtoull(line, NULL, 16);
    for (size_t state = 0; state < ARRAY_COUNT(state_codes); state++) {
        if (strcmp(line + ID_DIGITS + 1, state_codes[state]) != 0) continue;
        out->state = (enum recover_state)state;
        return decode_printable(bytes_of(newline + 1, file.size - line_bytes - 1), true, out->text, sizeof out->text);
    }
    return false;
}

/* ---- the files ---- */

char *recover_request_path(const char *raft_state_file)
{
    return mem_format("%s.recover", raft_state_file);
}

char *recover_response_path(const char *raft_state_file)
{
    return mem_format("%s.recovered", raft_state_file);
}

/* Frees `path` and `content`. */
static enum error replace_recover_file(struct disk *disk, char *path, struct buffer *content)
{
    char *temporary = mem_format("%s.new", path);
    struct disk_file *file;
    disk_remove(disk, temporary); /* creating it exclusively follows no symbolic link */
    enum error error = disk_open(disk, temporary, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, &file);
    if (error == ERR_OK) {
        error = disk_write(disk, file, 0, content->data, content->size);
        if (error == ERR_OK) error = disk_sync(disk, file);
        disk_close(disk, file);
    }
    if (error == ERR_OK) error = disk_rename(disk, temporary, path);
    if (error == ERR_OK) error = disk_sync_parent(disk, path);

    mem_free(temporary);
    mem_free(path);
    buffer_free(content);
    return error;
}

enum error recover_request_write(struct disk *disk, const char *raft_state_file, const struct recover_request *request)
{
    struct buffer content = {0};
    recover_request_encode(request, &content);
    return replace_recover_file(disk, recover_request_path(raft_state_file), &content);
}

enum error recover_response_write(struct disk *disk, const char *raft_state_file,
                                  const struct recover_response *response)
{
    struct buffer content = {0};
    recover_response_encode(response, &content);
    return replace_recover_file(disk, recover_response_path(raft_state_file), &content);
}

enum error recover_request_read(struct disk *disk, const char *raft_state_file, struct recover_request *out)
{
    uint8_t file[RECOVER_FILE_BYTES_MAX];
    size_t size = 0;
    char *path = recover_request_path(raft_state_file);
    enum error error = disk_read_file(disk, path, 0, file, sizeof file, &size);
    mem_free(path);
    return error == ERR_OK && !recover_request_decode(bytes_of(file, size), out) ? ERR_CORRUPT_FILE : error;
}

enum error recover_response_read(struct disk *disk, const char *raft_state_file, struct recover_response *out)
{
    uint8_t file[RECOVER_FILE_BYTES_MAX];
    size_t size = 0;
    char *path = recover_response_path(raft_state_file);
    enum error error = disk_read_file(disk, path, 0, file, sizeof file, &size);
    mem_free(path);
    return error == ERR_OK && !recover_response_decode(bytes_of(file, size), out) ? ERR_CORRUPT_FILE : error;
}

enum error recover_request_remove(struct disk *disk, const char *raft_state_file)
{
    char *path = recover_request_path(raft_state_file);
    enum error error = disk_remove(disk, path);
    if (error == ERR_OK) error = disk_sync_parent(disk, path);
    mem_free(path);
    return error;
}

bool recover_request_exists(struct disk *disk, const char *raft_state_file)
{
    struct recover_request request;
    enum error error = recover_request_read(disk, raft_state_file, &request);
    return error == ERR_OK || error == ERR_CORRUPT_FILE;
}
