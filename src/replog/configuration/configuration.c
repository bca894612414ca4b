#include "replog/configuration/configuration.h"

#include <string.h>

#include "base/check.h"
#include "base/random.h"

void configured_member_set_name(struct configured_member *member, const char *node_id)
{
    size_t size = strlen(node_id);
    CHECK(size <= NODE_ID_BYTES_MAX);
    memcpy(member->node_id, node_id, size + 1);
    member->id = name_hash(node_id);
}

bool member_url_is_host_byte(uint8_t c)
{
    return (c >= '0' && c <= '9') || (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || c == '-' || c == '.' ||
           c == '_';
}

bool member_url_is_valid(const struct member_url *url)
{
    bool is_printable = true, is_name = true;
    for (const char *at = url->host; *at != '\0'; at++) {
        is_printable &= *at > ' ' && *at <= '~';
        is_name &= member_url_is_host_byte((uint8_t)*at);
    }
    if (strchr(url->host, '/') != NULL) return is_printable && url->port == 0;
    return url->host[0] != '\0' && url->port != 0 && (is_name || address_is_ipv6(url->host));
}

bool member_url_parse(struct bytes text, struct member_url *out)
{
    char *host = out->host;
    out->https = bytes_skip_ignoring_case(&text, "https://");
    if (!out->https) bytes_skip_ignoring_case(&text, "http://");
    const uint8_t *colon = text.size > 0 ? memrchr(text.data, ':', text.size) : NULL;
    if (colon == NULL) return false;
    struct bytes name = bytes_of(text.data, (size_t)(colon - text.data));
    struct bytes digits = bytes_of(colon + 1, text.size - name.size - 1);
    bool bracketed = name.size >= 2 && name.data[0] == '[' && name.data[name.size - 1] == ']';
    if (bracketed) name = bytes_of(name.data + 1, name.size - 2);
    /* Leave space for the brackets and the port that are added when the address is displayed. */
    if (name.size == 0 || name.size > ADDRESS_BYTES_MAX - sizeof "[]:65535") return false;
    if (!address_parse_port(digits, &out->port)) return false;

    memcpy(host, name.data, name.size);
    host[name.size] = '\0';
    if (bracketed) return memchr(name.data, '\0', name.size) == NULL && address_is_ipv6(host);
    for (size_t i = 0; i < name.size; i++) {
        if (!member_url_is_host_byte(name.data[i])) return false;
    }
    return true;
}

bool member_socket_parse(struct bytes text, struct member_url *out)
{
    *out = (struct member_url){.https = bytes_skip_ignoring_case(&text, "unixs://")};
    if (!(out->https || bytes_skip_ignoring_case(&text, "unix://")) || text.size == 0 ||
        text.size > MEMBER_SOCKET_BYTES_MAX)
        return false;
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] <= ' ' || text.data[i] > '~') return false;
    }
    size_t before = memchr(text.data, '/', text.size) == NULL ? strlen("./") : 0;
    memcpy(out->host, "./", before);
    memcpy(out->host + before, text.data, text.size);
    return true;
}

void member_url_append(const struct member_url *url, struct buffer *out)
{
    char address[ADDRESS_TEXT_BYTES];
    bool socket = strchr(url->host, '/') != NULL, named = strncmp(url->host, "./", 2) == 0;
    address_format(address, sizeof address, url->host, url->port);
    static const char *const schemes[2][2] = {{"http", "https"}, {"unix", "unixs"}};
    buffer_append_format(out, "%s://%s", schemes[socket][url->https], address + (named ? 2 : 0));
}

struct member_urls member_urls_of(const char *host, uint16_t port)
{
    struct member_urls urls = {.count = 1, .items = {{.port = port}}};
    size_t size = strlen(host);
    CHECK(size <= ADDRESS_BYTES_MAX);
    memcpy(urls.items[0].host, host, size + 1);
    return urls;
}

bool member_url_is_same_address(const struct member_url *a, const struct member_url *b)
{
    return a->port == b->port && strcmp(a->host, b->host) == 0;
}

bool member_urls_contain(const struct member_urls *urls, const struct member_url *url)
{
    for (uint32_t i = 0; i < urls->count; i++) {
        if (member_url_is_same_address(&urls->items[i], url)) return true;
    }
    return false;
}

const struct member_url *member_urls_find_common(const struct member_urls *a, const struct member_urls *b)
{
    for (uint32_t i = 0; i < b->count; i++) {
        if (member_urls_contain(a, &b->items[i])) return &b->items[i];
    }
    return NULL;
}

uint32_t configuration_slot(const struct configuration *members, member_id id)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->items[i].id == id) return i;
    }
    return MEMBERS_MAX;
}

const struct configured_member *configuration_find(const struct configuration *members, member_id id)
{
    uint32_t number = configuration_slot(members, id);
    return number < MEMBERS_MAX ? &members->items[number] : NULL;
}

const struct configured_member *configuration_find_name(const struct configuration *members, const char *node_id)
{
    for (uint32_t i = members->count; i > 0; i--) {
        if (strcmp(members->items[i - 1].node_id, node_id) == 0) return &members->items[i - 1];
    }
    return NULL;
}

const struct configured_member *configuration_find_address(const struct configuration *members,
                                                           const struct member_url *url)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (member_urls_contain(&members->items[i].peer_urls, url)) return &members->items[i];
    }
    return NULL;
}

const struct configured_member *configuration_successor(const struct configuration *members, member_id id)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->items[i].replaces == id) return &members->items[i];
    }
    return NULL;
}

member_set configuration_set_of(const struct configuration *members, member_id id)
{
    uint32_t number = configuration_slot(members, id);
    return number < MEMBERS_MAX ? 1u << number : 0;
}

bool configuration_is_voter(const struct configuration *members, member_id id)
{
    const struct configured_member *member = configuration_find(members, id);
    return member != NULL && member->role == MEMBER_VOTER;
}

bool configuration_is_learner(const struct configuration *members, member_id id)
{
    const struct configured_member *member = configuration_find(members, id);
    return member != NULL && member->role == MEMBER_LEARNER;
}

bool configuration_is_witness(const struct configuration *members, member_id id)
{
    const struct configured_member *member = configuration_find(members, id);
    return member != NULL && member->witness;
}

bool configuration_may_lead(const struct configuration *members, member_id id)
{
    return configuration_is_voter(members, id) && !configuration_is_witness(members, id);
}

uint32_t configuration_count_voters(const struct configuration *members, member_set set)
{
    uint32_t votes = 0;
    for (uint32_t i = 0; i < members->count; i++) votes += (set >> i & 1) && members->items[i].role == MEMBER_VOTER;
    return votes;
}

/* Returns true if `set` contains more than half of the voters in `electorate`. */
static bool has_majority(const struct configuration *members, member_set set, member_set electorate)
{
    return 2 * configuration_count_voters(members, set & electorate) > configuration_count_voters(members, electorate);
}

bool configuration_is_quorum(const struct configuration *members, member_set set)
{
    member_set replaced = 0, successors = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        if (member->role != MEMBER_VOTER || member->replaces == 0) continue;
        replaced |= configuration_set_of(members, member->replaces);
        successors |= 1u << i;
    }
    return has_majority(members, set, ~successors) && (replaced == 0 || has_majority(members, set, ~replaced));
}

bool configuration_is_sole_voter(const struct configuration *members, member_id id)
{
    return configuration_is_quorum(members, configuration_set_of(members, id));
}

raft_index configuration_quorum_index(const struct configuration *members, const raft_index *reached)
{
    raft_index highest = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        member_set at_least = 0;
        for (uint32_t j = 0; j < members->count; j++) at_least |= (member_set)(reached[j] >= reached[i]) << j;
        if (reached[i] > highest && configuration_is_quorum(members, at_least)) highest = reached[i];
    }
    return highest;
}

/* ---- forks ---- */

#define FORK_ID_MAX 4095u

void configuration_fork(struct configuration *members, uint64_t random)
{
    /* Neither 0 nor the present one. */
    members->fork_id = (uint16_t)((members->fork_id + random_mix(random) % (FORK_ID_MAX - 1)) % FORK_ID_MAX + 1);
}

/* ---- encoding ---- */

#define REVOCATION_COUNT_BITS 20

uint32_t configuration_encode_fork_and_revocations(const struct configuration *members)
{
    return (uint32_t)members->fork_id << REVOCATION_COUNT_BITS | members->revocation_count;
}

void configuration_decode_fork_and_revocations(uint32_t encoded, struct configuration *out)
{
    out->fork_id = (uint16_t)(encoded >> REVOCATION_COUNT_BITS);
    out->revocation_count = encoded % (1u << REVOCATION_COUNT_BITS);
}

static bool has_tail(const struct configuration *members)
{
    return members->fork_id != 0 || members->revocation_count > 0 || members->vouchers.count > 0;
}

static void encode_member_urls(const struct member_urls *urls, struct buffer *out)
{
    buffer_append_byte(out, (uint8_t)urls->count);
    for (uint32_t i = 0; i < urls->count; i++) {
        const struct member_url *url = &urls->items[i];
        buffer_append_byte(out, url->https);
        buffer_append_u16(out, (uint16_t)strlen(url->host));
        buffer_append_string(out, url->host);
        buffer_append_u16(out, url->port);
    }
}

/* A flag that is stored in the same byte as the number of removed members. If it is set, the encoded configuration
   includes the current members' public keys. */
#define KEYS_FOLLOW 128u
/* A flag that is stored in the same byte as the number of removed members. If it is set, the encoded configuration
   includes the admission policy. */
#define POLICY_FOLLOWS 64u
/* Likewise, for the fork ID, the revocation count and the vouchers. */
#define TAIL_FOLLOWS 32u
/* A flag bit in a member's encoded role. */
#define IS_WITNESS 128u

static void encode_admission_policy(const struct configuration *members, struct buffer *out)
{
    buffer_append_byte(out, (uint8_t)members->policy);
    buffer_append(out, members->secret_key.bytes, KEY_BYTES);
    for (uint32_t i = 0; i < members->removed_count; i++)
        buffer_append(out, members->removed_keys[i].bytes, KEY_ID_BYTES);
}

static void encode_vouchers(const struct vouchers *vouchers, struct buffer *out)
{
    buffer_append_byte(out, (uint8_t)vouchers->count);
    for (uint32_t i = 0; i < vouchers->count; i++) {
        buffer_append_u16(out, vouchers->items[i].size);
        buffer_append(out, vouchers->items[i].der, vouchers->items[i].size);
    }
}

void configuration_append(const struct configuration *members, struct buffer *out)
{
    bool any_key = false;
    buffer_append_u64(out, members->index);
    buffer_append_u32(out, members->release);
    buffer_append_byte(out, (uint8_t)members->count);
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        buffer_append_u64(out, member->id);
        buffer_append_byte(out, (uint8_t)(member->role | (member->witness ? IS_WITNESS : 0)));
        buffer_append_u64(out, member->replaces);
        buffer_append_byte(out, (uint8_t)strlen(member->node_id));
        buffer_append_string(out, member->node_id);
        encode_member_urls(&member->peer_urls, out);
        encode_member_urls(&member->client_urls, out);
        any_key |= !public_key_is_none(&member->key);
    }
    bool has_policy = members->policy != ADMISSION_UNDECIDED;
    uint32_t flags =
        (any_key ? KEYS_FOLLOW : 0) | (has_policy ? POLICY_FOLLOWS : 0) | (has_tail(members) ? TAIL_FOLLOWS : 0);
    buffer_append_byte(out, (uint8_t)(members->removed_count | flags));
    for (uint32_t i = 0; i < members->removed_count; i++) buffer_append_u64(out, members->removed[i]);
    for (uint32_t i = 0; i < members->count && any_key; i++) {
        buffer_append(out, members->items[i].key.bytes, KEY_BYTES);
        buffer_append_u64(out, members->items[i].join_token_expiry_s);
    }
    if (has_policy) encode_admission_policy(members, out);
    if (!has_tail(members)) return;
    buffer_append_u32(out, configuration_encode_fork_and_revocations(members));
    encode_vouchers(&members->vouchers, out);
}

/* `out` must have space for bytes_max + 1 bytes. */
static bool decode_member_text(struct reader *reader, size_t size, size_t bytes_max, char *out)
{
    struct bytes text = reader_bytes(reader, size);
    if (reader->failed || size > bytes_max || memchr(text.data, 0, size) != NULL) return false;
    memcpy(out, text.data, size);
    out[size] = 0;
    return true;
}

static bool decode_member_urls(struct reader *reader, struct member_urls *out)
{
    out->count = reader_u8(reader);
    if (out->count > MEMBER_URLS_MAX) return false;
    for (uint32_t i = 0; i < out->count; i++) {
        struct member_url *url = &out->items[i];
        uint8_t scheme = reader_u8(reader);
        url->https = scheme == 1;
        if (!decode_member_text(reader, reader_u16(reader), ADDRESS_BYTES_MAX, url->host) || scheme > 1) return false;
        url->port = reader_u16(reader);
        if (url->host[0] == 0) return false;
    }
    return true;
}

static bool decode_admission_policy(struct reader *reader, struct configuration *out)
{
    uint8_t policy = reader_u8(reader);
    struct bytes secret_key = reader_bytes(reader, KEY_BYTES);
    struct bytes removed_keys = reader_bytes(reader, out->removed_count * KEY_ID_BYTES);
    if (reader->failed || (policy != ADMISSION_ADDRESSES && policy != ADMISSION_CREDENTIALS)) return false;

    out->policy = (enum admission_policy)policy;
    memcpy(out->secret_key.bytes, secret_key.data, KEY_BYTES);
    for (uint32_t i = 0; i < out->removed_count; i++) {
        memcpy(out->removed_keys[i].bytes, removed_keys.data + i * KEY_ID_BYTES, KEY_ID_BYTES);
    }
    return true;
}

static bool decode_vouchers(struct reader *reader, struct vouchers *out)
{
    uint32_t count = reader_u8(reader);
    if (count > VOUCHERS_MAX) return false;
    for (; out->count < count; out->count++) {
        struct voucher *voucher = &out->items[out->count];
        struct bytes der = reader_bytes(reader, reader_u16(reader));
        if (reader->failed || der.size == 0 || der.size > sizeof voucher->der) return false;
        voucher->size = (uint16_t)der.size;
        memcpy(voucher->der, der.data, der.size);
    }
    return !reader->failed;
}

bool configuration_read(struct reader *reader, struct configuration *out)
{
    *out = (struct configuration){.index = reader_u64(reader)};
    out->release = reader_u32(reader);
    uint32_t count = reader_u8(reader);
    if (reader->failed || count > MEMBERS_MAX) return false;
    for (uint32_t i = 0; i < count; i++) {
        struct configured_member *member = &out->items[i];
        member->id = reader_u64(reader);
        uint8_t role = reader_u8(reader);
        member->witness = role & IS_WITNESS;
        role &= (uint8_t)~IS_WITNESS;
        member->role = (enum member_role)role;
        member->replaces = reader_u64(reader);
        if (!decode_member_text(reader, reader_u8(reader), NODE_ID_BYTES_MAX, member->node_id)) return false;
        if (!decode_member_urls(reader, &member->peer_urls) || !decode_member_urls(reader, &member->client_urls))
            return false;
        if (member->id == 0 || role > MEMBER_JOINING || configuration_find(out, member->id) != NULL) return false;
        out->count++;
    }
    uint32_t removed = reader_u8(reader);
    bool any_key = false;
    out->removed_count = removed & ~(KEYS_FOLLOW | POLICY_FOLLOWS | TAIL_FOLLOWS);
    if (out->removed_count > MEMBERS_REMOVED_MAX) return false;
    for (uint32_t i = 0; i < out->removed_count; i++) out->removed[i] = reader_u64(reader);
    for (uint32_t i = 0; i < count && (removed & KEYS_FOLLOW) != 0; i++) {
        struct bytes key = reader_bytes(reader, KEY_BYTES);
        if (reader->failed) return false;
        memcpy(out->items[i].key.bytes, key.data, KEY_BYTES);
        out->items[i].join_token_expiry_s = reader_u64(reader);
        any_key |= !public_key_is_none(&out->items[i].key);
    }
    if (any_key != ((removed & KEYS_FOLLOW) != 0)) return false;
    if ((removed & POLICY_FOLLOWS) != 0 && !decode_admission_policy(reader, out)) return false;
    if ((removed & TAIL_FOLLOWS) == 0) return !reader->failed;
    configuration_decode_fork_and_revocations(reader_u32(reader), out);
    return decode_vouchers(reader, &out->vouchers) && has_tail(out);
}

void configuration_remove(struct configuration *members, member_id id)
{
    struct key_id key = key_id_of(&configuration_find(members, id)->key);
    members->count--;
    for (uint32_t i = 0, from = 0; i < members->count; i++, from++) {
        if (members->items[from].id == id) from++;
        members->items[i] = members->items[from];
        if (members->items[i].replaces == id) members->items[i].replaces = 0;
    }
    if (members->removed_count < MEMBERS_REMOVED_MAX) members->removed_count++;
    memmove(members->removed + 1, members->removed, (members->removed_count - 1) * sizeof members->removed[0]);
    memmove(members->removed_keys + 1, members->removed_keys,
            (members->removed_count - 1) * sizeof members->removed_keys[0]);
    members->removed[0] = id;
    members->removed_keys[0] = key;
    members->revocation_count++;
}

bool configuration_has_removed(const struct configuration *members, member_id id)
{
    for (uint32_t i = 0; i < members->removed_count; i++) {
        if (members->removed[i] == id) return true;
    }
    return false;
}

bool configuration_is_freshly_restored(const struct configuration *members)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (!public_key_is_none(&members->items[i].key)) return false;
    }
    return members->policy == ADMISSION_UNDECIDED;
}

void configuration_forget_removal(struct configuration *members, member_id id)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < members->removed_count; i++) {
        members->removed[kept] = members->removed[i];
        members->removed_keys[kept] = members->removed_keys[i];
        kept += members->removed[i] != id;
    }
    members->removed_count = kept;
}

/* ---- log entries ---- */

struct entry *membership_entry(struct bytes head, const struct configuration *members)
{
    static const uint8_t no_identity[ENTRY_IDENTITY_BYTES];
    struct buffer payload = {0};
    buffer_append(&payload, no_identity, sizeof no_identity);
    buffer_append(&payload, head.data, head.size);
    configuration_append(members, &payload);
    struct entry *entry = entry_new(ENTRY_MEMBERSHIP, payload.size);
    memcpy(entry_payload(entry), payload.data, payload.size);
    buffer_free(&payload);
    return entry;
}

bool membership_entry_read(const struct entry *entry, uint8_t *head, size_t head_bytes, struct configuration *out)
{
    struct reader reader = reader_of(entry_payload_bytes(entry));
    reader_bytes(&reader, ENTRY_IDENTITY_BYTES);
    for (size_t i = 0; i < head_bytes; i++) head[i] = reader_u8(&reader);
    return entry_type_of(entry) == ENTRY_MEMBERSHIP && configuration_read(&reader, out) && reader_left(&reader) == 0;
}

struct entry *configuration_entry(const struct configuration *members)
{
    static const uint8_t kind = MEMBERSHIP_CONFIGURATION;
    return membership_entry(bytes_of(&kind, 1), members);
}

#define RECOVERY_HEAD_BYTES 9u

struct entry *configuration_recovery_entry(const struct configuration *members, time_ns wall_clock)
{
    uint8_t head[RECOVERY_HEAD_BYTES] = {MEMBERSHIP_RECOVERY};
    put_u64(head + 1, wall_clock > 0 ? (uint64_t)wall_clock : 0);
    return membership_entry(bytes_of(head, sizeof head), members);
}

bool configuration_entry_is_recovery(const struct entry *entry, time_ns *wall_clock)
{
    struct reader reader = reader_of(entry_payload_bytes(entry));
    reader_bytes(&reader, ENTRY_IDENTITY_BYTES);
    if (reader_u8(&reader) != MEMBERSHIP_RECOVERY) return false;
    *wall_clock = (time_ns)reader_u64(&reader);
    return *wall_clock >= 0;
}

bool configuration_of_entry(const struct entry *entry, struct configuration *out)
{
    uint8_t head[RECOVERY_HEAD_BYTES];
    bool is_recovery = configuration_entry_is_recovery(entry, &(time_ns){0});
    if (!membership_entry_read(entry, head, is_recovery ? sizeof head : 1, out) || out->count == 0) return false;
    if (!is_recovery && head[0] != MEMBERSHIP_CONFIGURATION) return false;
    out->index = entry_index(entry);
    return true;
}

uint64_t configuration_cluster_id(const struct initial_member *initial_members, uint32_t count)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < count; i++)
        sum += random_mix(initial_members[i].member ^ random_mix(initial_members[i].nonce));
    uint64_t id = random_mix(sum + count);
    return id == 0 ? 1 : id;
}
