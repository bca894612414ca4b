#include "replog/recovery/recover_mailbox.h"

#include "base/crc32c.h"
#include "base/mem.h"

const char *recover_state_name(enum recover_state state)
{
    static const char *const names[] = {
        [RECOVER_CHECKING] = "checking",       [RECOVER_CONFIRMING] = "confirming",
        [RECOVER_FORKING] = "forked",          [RECOVER_POSSIBLE] = "can_fork",
        [RECOVER_HAS_QUORUM] = "has_quorum",   [RECOVER_UNACCOUNTED] = "not_all_seen",
        [RECOVER_NEWER_DATA] = "newer_data",   [RECOVER_ELSEWHERE] = "recovered_elsewhere",
        [RECOVER_NEEDS_SPACE] = "needs_space", [RECOVER_NEEDS_RESTORE] = "needs_backup",
    };
    return names[state];
}

void recover_message_encode(const struct recover_message *message, struct buffer *out)
{
    size_t begin = out->size;
    buffer_append_u64(out, message->id);
    buffer_append_u64(out, message->challenge);
    buffer_append_byte(out, (uint8_t)message->state);
    buffer_append_byte(out, message->is_dry_run);
    buffer_append_u16(out, (uint16_t)strlen(message->text));
    buffer_append_string(out, message->text);
    buffer_append_u32(out, crc32c(0, out->data + begin, out->size - begin));
}

bool recover_message_decode(struct bytes slot, struct recover_message *out)
{
    struct reader reader = reader_of(slot);
    uint64_t id = reader_u64(&reader), challenge = reader_u64(&reader);
    uint8_t state = reader_u8(&reader), is_dry_run = reader_u8(&reader);
    struct bytes text = reader_bytes(&reader, reader_u16(&reader));
    size_t checked_bytes = slot.size - reader_left(&reader);
    uint32_t checksum = reader_u32(&reader);
    if (reader.failed || checksum != crc32c(0, slot.data, checked_bytes)) return false;
    if (state > RECOVER_NEEDS_RESTORE || is_dry_run > 1 || text.size >= sizeof out->text) return false;

    /* Root's terminal shows the text. */
    for (size_t i = 0; i < text.size; i++) {
        if ((text.data[i] < ' ' && text.data[i] != '\n') || text.data[i] == 0x7f) return false;
    }
    *out = (struct recover_message){
        .id = id, .challenge = challenge, .state = (enum recover_state)state, .is_dry_run = is_dry_run};
    memcpy(out->text, text.data, text.size);
    return true;
}

static enum error mailbox_open(struct disk *disk, const char *raft_state_file, unsigned flags, struct disk_file **out)
{
    char *path = mem_format("%s" RECOVER_MAILBOX_SUFFIX, raft_state_file);
    enum error error = disk_open(disk, path, flags | DISK_TRUSTED, out);
    mem_free(path);
    return error;
}

enum error recover_mailbox_write(struct disk *disk, const char *raft_state_file, enum recover_slot slot,
                                 const struct recover_message *message)
{
    struct disk_file *file;
    enum error error = mailbox_open(disk, raft_state_file, DISK_WRITE | DISK_CREATE, &file);
    if (error != ERR_OK) return error;

    struct buffer content = {0};
    recover_message_encode(message != NULL ? message : &(struct recover_message){0}, &content);
    while (content.size < RECOVER_SLOT_BYTES) buffer_append_byte(&content, 0);
    error = disk_write(disk, file, (uint64_t)slot * RECOVER_SLOT_BYTES, content.data, content.size);
    buffer_free(&content);
    disk_close(disk, file);
    return error;
}

enum error recover_mailbox_read(struct disk *disk, const char *raft_state_file, enum recover_slot slot,
                                struct recover_message *out)
{
    struct disk_file *file;
    enum error error = mailbox_open(disk, raft_state_file, DISK_READ, &file);
    if (error != ERR_OK) return error;

    uint8_t content[RECOVER_SLOT_BYTES];
    size_t size = 0;
    error = disk_read(disk, file, (uint64_t)slot * RECOVER_SLOT_BYTES, content, sizeof content, &size);
    disk_close(disk, file);
    return error == ERR_OK && !recover_message_decode(bytes_of(content, size), out) ? ERR_CORRUPT_FILE : error;
}

enum error recover_mailbox_exchange(struct disk *disk, const char *raft_state_file, struct recover_message *request,
                                    struct recover_message *response)
{
    recover_mailbox_read(disk, raft_state_file, RECOVER_RESPONSE, response);
    if (response->id == request->id) request->challenge = response->challenge;
    return recover_mailbox_write(disk, raft_state_file, RECOVER_REQUEST, request);
}
