#include "replog/files/raft_state.h"

#include "base/check.h"
#include "base/mem.h"

#define FIXED_BYTES 73u /* the payload's fixed-size fields, up to and including the node ID's length byte */
#define BASE_BYTES 20u
#define HAD_FORCE_FLAG 2u
#define IS_SUSPECTED 4u
#define BEGAN_EMPTY 16u
#define IS_DISPUTED 32u
#define PEER_RECORD_BYTES (5 * sizeof(uint64_t))
/* No member has this ID. The peer record with it holds the fork ID and the revocation count (raft_state.h). */
#define FORK_RECORD_ID 0u
#define MEMBER_BYTES_MAX                                                                                               \
    (8u + 1u + 8u + 1u + NODE_ID_BYTES_MAX + 2u + 1u + 2u + ADDRESS_BYTES_MAX + 2u + KEY_BYTES + 8u)
#define MEMBERS_BYTES_MAX                                                                                              \
    (8u + 4u + 1u + MEMBERS_MAX * MEMBER_BYTES_MAX + 2u + KEY_BYTES + MEMBERS_REMOVED_MAX * (8u + KEY_ID_BYTES))
#define INCARNATIONS_BYTES_MAX                                                                                         \
    (8u + 8u + 1u + RAFT_STATE_OTHERS_MAX * PEER_RECORD_BYTES + 8u + 1u + RAFT_STATE_INCARNATIONS_MAX * 8u)

_Static_assert(FIXED_BYTES + NODE_ID_BYTES_MAX + MEMBERS_BYTES_MAX + INCARNATIONS_BYTES_MAX + KEY_BYTES + BASE_BYTES +
                       RAFT_STATE_HEADROOM_BYTES <=
                   SLOT_PAYLOAD_BYTES_MAX,
               "the largest state fits a slot");

struct incarnation_record *raft_state_peer_record(struct raft_state *state, member_id member)
{
    struct peer_incarnation *slot_to_use = NULL;
    for (uint32_t i = 0; i < state->other_count; i++) {
        struct peer_incarnation *known = &state->others[i];
        if (known->member == member) return &known->record;
        if (configuration_find(&state->members, known->member) == NULL) slot_to_use = known;
    }
    if (state->other_count < RAFT_STATE_OTHERS_MAX) slot_to_use = &state->others[state->other_count++];
    if (slot_to_use == NULL) return NULL;
    *slot_to_use = (struct peer_incarnation){.member = member};
    return &slot_to_use->record;
}

static void append_state_members(const struct configuration *members, struct buffer *out)
{
    struct configuration *kept = mem_alloc(sizeof *kept);
    *kept = *members;
    kept->vouchers.count = kept->revocation_count = kept->fork_id = 0;
    for (uint32_t i = 0; i < kept->count; i++) {
        if (kept->items[i].peer_urls.count > 1) kept->items[i].peer_urls.count = 1;
        kept->items[i].client_urls.count = 0;
    }
    configuration_append(kept, out);
    mem_free(kept);
}

static void append_peer_record(const struct peer_incarnation *known, struct buffer *out)
{
    buffer_append_u64(out, known->member);
    buffer_append_u64(out, known->record.incarnation);
    buffer_append_u64(out, known->record.term);
    buffer_append_u64(out, known->record.last_term);
    buffer_append_u64(out, known->record.last_index);
}

static void append_incarnations(const struct raft_state *state, struct buffer *out)
{
    buffer_append_u64(out, state->cluster_token);
    buffer_append_u64(out, state->file_identity);

    /* The fork record displaces the record of a node that isn't a member, if it must. */
    uint32_t fork_and_revocations = configuration_encode_fork_and_revocations(&state->members);
    bool has_fork_record = fork_and_revocations != 0;
    bool is_full = has_fork_record && state->other_count == RAFT_STATE_OTHERS_MAX;
    buffer_append_byte(out, (uint8_t)(state->other_count + (has_fork_record && !is_full)));
    if (has_fork_record)
        append_peer_record(&(struct peer_incarnation){FORK_RECORD_ID, {.incarnation = fork_and_revocations}}, out);
    for (uint32_t i = 0; i < state->other_count; i++) {
        if (is_full && configuration_find(&state->members, state->others[i].member) == NULL) {
            is_full = false;
        } else {
            append_peer_record(&state->others[i], out);
        }
    }
    buffer_append_u64(out, state->incarnations_handled_below);
    buffer_append_byte(out, (uint8_t)state->past_incarnation_count);
    for (uint32_t i = 0; i < state->past_incarnation_count; i++) buffer_append_u64(out, state->past_incarnations[i]);
}

void raft_state_append_payload(const struct raft_state *state, struct buffer *out)
{
    uint8_t payload[FIXED_BYTES + NODE_ID_BYTES_MAX] = {0};
    size_t id_bytes = strlen(state->node_id);
    CHECK(id_bytes >= 1 && id_bytes <= NODE_ID_BYTES_MAX);
    put_u64(payload, state->cluster_id);
    put_u64(payload + 8, state->member);
    put_u64(payload + 16, state->bootstrap_nonce);
    put_u64(payload + 24, state->log_id);
    put_u64(payload + 32, state->term);
    put_u64(payload + 40, state->vote);
    put_u64(payload + 48, state->incarnation);
    put_u64(payload + 56, state->no_vote_before_term);
    payload[64] = state->recovering;
    payload[65] = state->stopped;
    payload[66] = state->removed;
    payload[67] = (state->had_force_flag ? HAD_FORCE_FLAG : 0) |
                  (state->recovering && state->suspected ? IS_SUSPECTED : 0) | (state->began_empty ? BEGAN_EMPTY : 0) |
                  (state->is_disputed ? IS_DISPUTED : 0);
    put_u32(payload + 68, state->upgrade_release * RAFT_STATE_UPGRADE_SECONDS + state->upgrade_waited_s);
    payload[72] = (uint8_t)id_bytes;
    memcpy(payload + FIXED_BYTES, state->node_id, id_bytes);
    buffer_append(out, payload, FIXED_BYTES + id_bytes);
    append_state_members(&state->members, out);
    append_incarnations(state, out);
    buffer_append(out, state->key.bytes, KEY_BYTES);
    if (state->base.index == 0) return;
    buffer_append_u64(out, state->base.index);
    buffer_append_u64(out, state->base.term);
    buffer_append_u32(out, state->base.chain);
}

bool raft_state_has_key(const struct raft_state *state)
{
    return memcmp(&state->key, &(struct private_key){{0}}, sizeof state->key) != 0;
}

void raft_state_encode(const struct raft_state *state, uint64_t generation, uint8_t *slot)
{
    struct buffer all = {0};
    raft_state_append_payload(state, &all);
    slot_encode(RAFT_STATE_MAGIC, RAFT_STATE_VERSION, generation, buffer_bytes(&all), slot);
    buffer_free(&all);
}

/* Copies a nonempty string without NUL bytes to `out`, which must be zeroed and hold bytes_max + 1 bytes. */
static bool copy_valid_string(struct bytes text, size_t bytes_max, char *out)
{
    if (text.size == 0 || text.size > bytes_max || memchr(text.data, 0, text.size) != NULL) return false;
    memcpy(out, text.data, text.size);
    return true;
}

static bool read_incarnations(struct reader *reader, struct raft_state *out)
{
    out->cluster_token = reader_u64(reader);
    out->file_identity = reader_u64(reader);
    uint32_t count = reader_u8(reader);
    if (count > RAFT_STATE_OTHERS_MAX) return false;
    for (uint32_t i = 0; i < count; i++) {
        struct peer_incarnation known = {.member = reader_u64(reader)};
        known.record.incarnation = reader_u64(reader);
        known.record.term = reader_u64(reader);
        known.record.last_term = reader_u64(reader);
        known.record.last_index = reader_u64(reader);
        if (known.member == FORK_RECORD_ID) {
            configuration_decode_fork_and_revocations((uint32_t)known.record.incarnation, &out->members);
        } else {
            out->others[out->other_count++] = known;
        }
    }
    out->incarnations_handled_below = reader_u64(reader);
    out->past_incarnation_count = reader_u8(reader);
    if (out->past_incarnation_count > RAFT_STATE_INCARNATIONS_MAX) return false;
    for (uint32_t i = 0; i < out->past_incarnation_count; i++) out->past_incarnations[i] = reader_u64(reader);
    return !reader->failed;
}

bool raft_state_decode_payload(struct bytes payload, struct raft_state *out)
{
    struct reader reader = reader_of(payload);
    *out = (struct raft_state){0};
    out->cluster_id = reader_u64(&reader);
    out->member = reader_u64(&reader);
    out->bootstrap_nonce = reader_u64(&reader);
    out->log_id = reader_u64(&reader);
    out->term = reader_u64(&reader);
    out->vote = reader_u64(&reader);
    out->incarnation = reader_u64(&reader);
    out->no_vote_before_term = reader_u64(&reader);
    uint8_t recovering = reader_u8(&reader), stopped = reader_u8(&reader), removed = reader_u8(&reader);
    uint8_t flags = reader_u8(&reader);
    out->had_force_flag = (flags & HAD_FORCE_FLAG) != 0;
    out->began_empty = (flags & BEGAN_EMPTY) != 0;
    out->is_disputed = (flags & IS_DISPUTED) != 0;
    uint32_t upgrade = reader_u32(&reader);
    out->upgrade_waited_s = upgrade % RAFT_STATE_UPGRADE_SECONDS;
    out->upgrade_release = upgrade / RAFT_STATE_UPGRADE_SECONDS;
    struct bytes id = reader_bytes(&reader, reader_u8(&reader));
    if (reader.failed || recovering > 1 || stopped > 1 || removed > 1 || out->member == 0) return false;
    if (!copy_valid_string(id, NODE_ID_BYTES_MAX, out->node_id)) return false;
    if (!configuration_read(&reader, &out->members) || !read_incarnations(&reader, out)) return false;
    out->recovering = recovering == 1;
    out->suspected = out->recovering && (flags & IS_SUSPECTED) != 0;
    out->stopped = stopped == 1;
    out->removed = removed == 1;
    struct bytes key = reader_bytes(&reader, KEY_BYTES);
    if (!reader.failed) memcpy(out->key.bytes, key.data, KEY_BYTES);
    if (reader_left(&reader) == BASE_BYTES) {
        out->base.index = reader_u64(&reader);
        out->base.term = reader_u64(&reader);
        out->base.chain = reader_u32(&reader);
        if (out->base.index == 0 || out->base.term == 0) return false;
    }
    return !reader.failed && reader_left(&reader) == 0;
}

void raft_state_record_initial_members(const struct configuration *members, struct raft_state *state)
{
    state->members = *members;
    state->members.assumed = false;
}

bool raft_state_same_identity(const struct raft_state *a, const struct raft_state *b)
{
    if (a->cluster_id != b->cluster_id || a->member != b->member || a->bootstrap_nonce != b->bootstrap_nonce ||
        a->log_id != b->log_id || a->had_force_flag != b->had_force_flag || a->began_empty != b->began_empty ||
        a->is_disputed != b->is_disputed || strcmp(a->node_id, b->node_id) != 0) {
        return false;
    }
    struct buffer members[2] = {{0}};
    append_state_members(&a->members, &members[0]);
    append_state_members(&b->members, &members[1]);
    bool same = bytes_equal(buffer_bytes(&members[0]), buffer_bytes(&members[1]));
    same &= memcmp(&a->key, &b->key, sizeof a->key) == 0;
    buffer_free(&members[0]);
    buffer_free(&members[1]);
    return same;
}

enum error raft_state_decode(struct bytes file, struct raft_state *out, uint64_t *generation, char *corruption)
{
    struct slot_content content;
    enum error error = slot_choose(RAFT_STATE_MAGIC, RAFT_STATE_VERSION, file, &content, corruption);
    if (error != ERR_OK) return error;
    if (!raft_state_decode_payload(content.payload, out)) {
        text_format(corruption, SLOT_CORRUPTION_BYTES, "malformed raft state at offset %zu",
                    (size_t)(content.payload.data - file.data));
        return ERR_CORRUPT_FILE;
    }
    *generation = content.generation;
    return ERR_OK;
}
