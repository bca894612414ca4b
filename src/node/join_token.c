#include "node/join_token.h"

#include "base/check.h"
#include "base/crc32c.h"

#define PREFIX_BYTES (sizeof JOIN_TOKEN_PREFIX - 1)
#define CHECKSUM_BYTES 4u

static const char digits[] = "0123456789abcdef";

/* Returns the end of what it wrote. */
static char *write_hex(char *out, const uint8_t *data, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        *out++ = digits[data[i] >> 4];
        *out++ = digits[data[i] & 15];
    }
    return out;
}

/* Decodes 2 * size digits. */
static bool read_hex(const uint8_t *text, uint8_t *out, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        const char *high = memchr(digits, text[2 * i], 16), *low = memchr(digits, text[2 * i + 1], 16);
        if (high == NULL || low == NULL) return false;
        out[i] = (uint8_t)((high - digits) << 4 | (low - digits));
    }
    return true;
}

static uint32_t checksum_of(const struct join_credential *token)
{
    return crc32c(crc32c(0, token->key.bytes, KEY_BYTES), token->members, token->member_count * sizeof(struct key_id));
}

void join_token_format(const struct join_credential *token, char text[static JOIN_TOKEN_TEXT_BYTES])
{
    CHECK(token->member_count > 0 && token->member_count <= MEMBERS_MAX);
    uint8_t checksum[CHECKSUM_BYTES];
    put_u32(checksum, checksum_of(token));

    memcpy(text, JOIN_TOKEN_PREFIX, PREFIX_BYTES);
    char *end = write_hex(text + PREFIX_BYTES, token->key.bytes, KEY_BYTES);
    for (uint32_t i = 0; i < token->member_count; i++) end = write_hex(end, token->members[i].bytes, KEY_ID_BYTES);
    *write_hex(end, checksum, sizeof checksum) = '\0';
}

bool join_token_add_member(struct join_credential *token, struct bytes key_id)
{
    static const struct key_id none;
    struct key_id id;
    if (token->member_count == MEMBERS_MAX || key_id.size != 2 * KEY_ID_BYTES) return false;
    if (!read_hex(key_id.data, id.bytes, KEY_ID_BYTES) || memcmp(&id, &none, sizeof id) == 0) return false;
    token->members[token->member_count++] = id;
    return true;
}

bool join_token_parse(struct bytes text, struct join_credential *out)
{
    *out = (struct join_credential){0};
    if (text.size < PREFIX_BYTES + 2 * (KEY_BYTES + KEY_ID_BYTES + CHECKSUM_BYTES)) return false;
    if (memcmp(text.data, JOIN_TOKEN_PREFIX, PREFIX_BYTES) != 0) return false;
    if (!read_hex(text.data + PREFIX_BYTES, out->key.bytes, KEY_BYTES)) return false;

    size_t offset = PREFIX_BYTES + 2 * KEY_BYTES, checksum_offset = text.size - 2 * CHECKSUM_BYTES;
    for (; offset + 2 * KEY_ID_BYTES <= checksum_offset; offset += 2 * KEY_ID_BYTES) {
        if (!join_token_add_member(out, bytes_of(text.data + offset, 2 * KEY_ID_BYTES))) return false;
    }

    uint8_t checksum[CHECKSUM_BYTES];
    return offset == checksum_offset && read_hex(text.data + offset, checksum, sizeof checksum) &&
           get_u32(checksum) == checksum_of(out);
}
