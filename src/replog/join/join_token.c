#include "replog/join/join_token.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/hex.h"

#define PREFIX_BYTES (sizeof JOIN_TOKEN_PREFIX - 1)
#define CHECKSUM_BYTES 4u

static uint32_t join_token_checksum(const struct join_token *token)
{
    return crc32c(crc32c(0, token->key.bytes, KEY_BYTES), token->members, token->member_count * sizeof(struct key_id));
}

void join_token_format(const struct join_token *token, char text[static JOIN_TOKEN_TEXT_BYTES])
{
    CHECK(token->member_count > 0 && token->member_count <= MEMBERS_MAX);
    uint8_t checksum[CHECKSUM_BYTES];
    put_u32(checksum, join_token_checksum(token));

    memcpy(text, JOIN_TOKEN_PREFIX, PREFIX_BYTES);
    char *end = hex_encode(bytes_of(token->key.bytes, KEY_BYTES), text + PREFIX_BYTES);
    for (uint32_t i = 0; i < token->member_count; i++) {
        end = hex_encode(bytes_of(token->members[i].bytes, KEY_ID_BYTES), end);
    }
    hex_encode(bytes_of(checksum, sizeof checksum), end);
}

bool join_token_add_member(struct join_token *token, struct bytes key_id)
{
    static const struct key_id none;
    struct key_id id;
    if (token->member_count == MEMBERS_MAX) return false;
    if (!hex_decode(key_id, id.bytes, KEY_ID_BYTES) || memcmp(&id, &none, sizeof id) == 0) return false;
    token->members[token->member_count++] = id;
    return true;
}

bool join_token_parse(struct bytes text, struct join_token *out)
{
    *out = (struct join_token){0};
    if (text.size < PREFIX_BYTES + 2 * (KEY_BYTES + KEY_ID_BYTES + CHECKSUM_BYTES)) return false;
    if (memcmp(text.data, JOIN_TOKEN_PREFIX, PREFIX_BYTES) != 0) return false;
    if (!hex_decode(bytes_of(text.data + PREFIX_BYTES, 2 * KEY_BYTES), out->key.bytes, KEY_BYTES)) return false;

    size_t offset = PREFIX_BYTES + 2 * KEY_BYTES, checksum_offset = text.size - 2 * CHECKSUM_BYTES;
    for (; offset + 2 * KEY_ID_BYTES <= checksum_offset; offset += 2 * KEY_ID_BYTES) {
        if (!join_token_add_member(out, bytes_of(text.data + offset, 2 * KEY_ID_BYTES))) return false;
    }

    uint8_t checksum[CHECKSUM_BYTES];
    return offset == checksum_offset &&
           hex_decode(bytes_of(text.data + offset, 2 * CHECKSUM_BYTES), checksum, sizeof checksum) &&
           get_u32(checksum) == join_token_checksum(out);
}

struct join_token_check join_token_verify(const struct public_key *key, const struct configuration *latest,
                                          const struct configuration *committed, uint64_t now_s)
{
    const struct configuration *both[] = {latest, committed};
    for (size_t i = 0; i < ARRAY_COUNT(both) && !public_key_is_none(key); i++) {
        for (uint32_t j = 0; j < both[i]->count; j++) {
            const struct configured_member *member = &both[i]->items[j];
            if (!public_key_equal(key, &member->key)) continue;
            uint64_t expiry_s = member->join_token_expiry_s;
            return (struct join_token_check){.member = member, .has_expired = expiry_s != 0 && expiry_s <= now_s};
        }
    }
    return (struct join_token_check){0};
}
