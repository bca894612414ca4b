#include "replog/files/slots.h"

#include "base/check.h"
#include "base/crc32c.h"

void slot_encode(uint32_t magic, uint32_t version, uint64_t generation, struct bytes payload, uint8_t *slot)
{
    CHECK(payload.size <= SLOT_PAYLOAD_BYTES_MAX);
    memset(slot, 0, SLOT_BYTES);
    put_u32(slot + 4, magic);
    put_u32(slot + 8, version);
    put_u32(slot + 12, (uint32_t)payload.size);
    put_u64(slot + 16, generation);
    if (payload.size > 0) memcpy(slot + SLOT_HEADER_BYTES, payload.data, payload.size);
    slot_set_flags(slot, 0);
}

void slot_set_flags(uint8_t *slot, uint8_t flags)
{
    slot[SLOT_BYTES - 1] = flags;
    put_u32(slot, crc32c(0, slot + 4, SLOT_BYTES - 4));
}

static bool slot_bytes_are_zero(struct bytes bytes)
{
    return bytes.size == 0 || (bytes.data[0] == 0 && memcmp(bytes.data, bytes.data + 1, bytes.size - 1) == 0);
}

/* Returns what is wrong with the slot at `offset`, or NULL if it is good. */
static const char *slot_fault(uint32_t magic, struct bytes file, size_t offset)
{
    if (file.size < offset + SLOT_BYTES) return "truncated";
    const uint8_t *slot = file.data + offset;
    if (slot_bytes_are_zero(bytes_of(slot, SLOT_BYTES))) return "empty";
    if (get_u32(slot) != crc32c(0, slot + 4, SLOT_BYTES - 4)) return "corrupt";
    if (get_u32(slot + 4) != magic) return "from another type of file";
    if (get_u32(slot + 8) == 0 || get_u32(slot + 12) > SLOT_PAYLOAD_BYTES_MAX) return "malformed";
    return NULL;
}

enum error slot_choose(uint32_t magic, uint32_t version, struct bytes file, struct slot_content *out, char *corruption)
{
    *out = (struct slot_content){0};
    corruption[0] = '\0';
    if (slot_bytes_are_zero(file)) return ERR_NO_FILE;

    const uint8_t *chosen = NULL;
    struct buffer text = {0};
    for (size_t i = 0; i < SLOT_COUNT; i++) {
        size_t offset = i * SLOT_BYTES;
        const char *fault = slot_fault(magic, file, offset);
        const uint8_t *slot = file.data + offset;
        out->slot_good[i] = fault == NULL;
        if (fault != NULL) {
            buffer_append_format(&text, "%sslot %zu at offset %zu is %s", text.size == 0 ? "" : "; ", i, offset, fault);
        } else if (chosen == NULL || get_u64(slot + 16) > get_u64(chosen + 16)) {
            chosen = slot; /* the highest generation wins */
        }
    }
    text_format(corruption, SLOT_CORRUPTION_BYTES, "%.*s", (int)text.size, (const char *)text.data);
    buffer_free(&text);
    if (chosen == NULL) return ERR_CORRUPT_FILE;

    out->version = get_u32(chosen + 8);
    out->generation = get_u64(chosen + 16);
    if (out->version != version) {
        text_format(corruption, SLOT_CORRUPTION_BYTES,
                    "the file has format version %u, but this binary reads version %u", out->version, version);
        return ERR_BAD_VERSION;
    }
    out->flags = chosen[SLOT_BYTES - 1];
    out->payload = bytes_of(chosen + SLOT_HEADER_BYTES, get_u32(chosen + 12));
    return ERR_OK;
}
