#include "replog/files/raft_state.h"

#include <stdlib.h>

#include "../unit.h"
#include "replog/configuration/member_config.h"
#include "replog/log/wal_format.h"

static uint8_t file[SLOT_COUNT * SLOT_BYTES];
static char corruption[SLOT_CORRUPTION_BYTES];

static const struct raft_state example = {
    .cluster_id = 1,
    .member = 2,
    .bootstrap_nonce = 3,
    .log_id = 4,
    .term = 5,
    .vote = 6,
    .incarnation = 7,
    .no_vote_before_term = 8,
    .recovering = true,
    .node_id = "node-1",
    .key = {"the private key of the member.."},
};

static enum error decode(struct raft_state *out, uint64_t *generation)
{
    return raft_state_decode(bytes_of(file, sizeof file), out, generation, corruption);
}

TEST(state_is_laid_out_as_documented)
{
    raft_state_encode(&example, 9, file);
    assert_memory_equal(file + 4, "CRST", 4);
    const uint8_t *payload = file + SLOT_HEADER_BYTES;
    for (uint64_t i = 0; i < 8; i++) assert_true(get_u64(payload + i * 8) == i + 1);
    assert_true(get_u64(payload + 64) == 1);
    assert_int_equal(payload[72], 6);
    assert_memory_equal(payload + 73, "node-1", 6);
    /* No current or former members, no token, an unknown file identity, and no earlier incarnations. */
    static const uint8_t nothing[40] = {0};
    assert_int_equal(get_u32(file + 12), 79 + sizeof nothing + KEY_BYTES);
    assert_memory_equal(payload + 79, nothing, sizeof nothing);
    assert_memory_equal(payload + 79 + sizeof nothing, &example.key, KEY_BYTES);
}

TEST(the_flags_of_release_0_7_still_decode)
{
    enum { FLAGS_OFFSET = 67, USED_FORCE_START = 1, USED_FORCE_NEW_CLUSTER = 2, IS_SUSPECTED = 4, IS_SPLIT = 8 };
    static struct raft_state expected, read;
    struct buffer payload = {0};
    raft_state_append_payload(&example, &payload);
    for (uint8_t flags = 0; flags <= (USED_FORCE_START | USED_FORCE_NEW_CLUSTER | IS_SUSPECTED | IS_SPLIT); flags++) {
        expected = example;
        expected.had_force_flag = flags & USED_FORCE_NEW_CLUSTER;
        expected.suspected = flags & IS_SUSPECTED;
        payload.data[FLAGS_OFFSET] = flags;
        assert_true(raft_state_decode_payload(buffer_bytes(&payload), &read));
        assert_memory_equal(&read, &expected, sizeof read);
    }
    buffer_free(&payload);
}

/* Returns the maximum number of members, with names and hosts of the maximum length. */
static struct configuration most_members(void)
{
    struct configuration members = {.count = MEMBERS_MAX};
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        char node_id[NODE_ID_BYTES_MAX + 1] = "";
        memset(node_id, 'a' + (int)i, NODE_ID_BYTES_MAX);
        configured_member_set_name(&members.items[i], node_id);
        char host[ADDRESS_BYTES_MAX + 1] = "";
        memset(host, 'A' + (int)i, ADDRESS_BYTES_MAX);
        members.items[i].peer_urls = member_urls_of(host, (uint16_t)(60000 + i));
        members.items[i].peer_urls.items[0].https = i % 2 == 0;
        members.items[i].role = i == 7 ? MEMBER_LEARNER : i == 8 ? MEMBER_JOINING : MEMBER_VOTER;
        if (i >= 7) members.items[i].id = 12345 + i; /* not an initial member */
    }
    members.items[8].replaces = members.items[1].id;
    members.items[8].key = (struct public_key){"a token's public key"};
    members.items[8].join_token_expiry_s = 1800000000;
    members.index = 99;
    members.removed_count = MEMBERS_REMOVED_MAX;
    for (uint32_t i = 0; i < MEMBERS_REMOVED_MAX; i++) members.removed[i] = 777 + i;
    return members;
}

TEST(state_comes_back)
{
    struct raft_state longest = example;
    longest.recovering = false;
    memset(longest.node_id, 'n', NODE_ID_BYTES_MAX);
    struct raft_state bootstrapped = example;
    bootstrapped.members = (struct configuration){
        .count = 2,
        .items = {{.peer_urls = member_urls_of("localhost", 6666)}, {.peer_urls = member_urls_of("::1", 65535)}}};
    configured_member_set_name(&bootstrapped.members.items[0], "node-1");
    configured_member_set_name(&bootstrapped.members.items[1], "b");
    struct raft_state largest = longest;
    largest.stopped = true;
    largest.cluster_token = 6;
    largest.incarnations_handled_below = 5;
    largest.file_identity = 77;
    largest.past_incarnation_count = RAFT_STATE_INCARNATIONS_MAX;
    for (uint32_t i = 0; i < RAFT_STATE_INCARNATIONS_MAX; i++) largest.past_incarnations[i] = 1000 - i;
    largest.members = most_members();
    for (uint32_t i = 0; i < RAFT_STATE_OTHERS_MAX; i++) {
        struct incarnation_record *incarnation = raft_state_peer_record(&largest, 1000 + i);
        *incarnation = (struct incarnation_record){.incarnation = i, .term = 2, .last_term = 1, .last_index = 9};
    }
    largest.removed = true;
    largest.had_force_flag = true;
    const struct raft_state *examples[] = {&example, &longest, &bootstrapped, &largest};
    for (size_t i = 0; i < ARRAY_COUNT(examples); i++) {
        memset(file, 0, sizeof file);
        raft_state_encode(examples[i], 40 + i, file);
        raft_state_encode(examples[i], 40 + i, file + SLOT_BYTES);
        struct raft_state out;
        uint64_t generation;
        assert_int_equal(decode(&out, &generation), ERR_OK);
        assert_true(generation == 40 + i);
        assert_memory_equal(&out, examples[i], sizeof out);
        assert_string_equal(corruption, "");
    }
}

TEST(a_corrupt_slot_never_takes_back_a_vote)
{
    struct raft_state later = example;
    later.term = 6;
    later.vote = 77;
    raft_state_encode(&example, 1, file);
    raft_state_encode(&example, 1, file + SLOT_BYTES);
    /* A save is complete when both slots contain it. So the vote is known even if one slot is corrupt. */
    raft_state_encode(&later, 2, file);
    raft_state_encode(&later, 2, file + SLOT_BYTES);
    for (size_t at = 0; at < sizeof file; at++) {
        file[at] ^= 0x40;
        struct raft_state out;
        uint64_t generation;
        assert_int_equal(decode(&out, &generation), ERR_OK);
        assert_true(out.term == 6 && out.vote == 77 && generation == 2);
        file[at] ^= 0x40;
    }
}

TEST(invalid_payloads_are_corruption)
{
    uint8_t payload[200] = {0};
    raft_state_encode(&example, 1, file);
    memcpy(payload, file + SLOT_HEADER_BYTES, 79);
    static const struct {
        size_t offset;
        uint8_t value;
        size_t size;
    } changes[] = {
        {8, 0, 79},               /* no member ID */
        {64, 2, 79},              /* `recovering` is neither 0 nor 1 */
        {72, 0, 73},              /* no node ID */
        {72, 0, 79}, {72, 7, 79}, /* the length of the node ID doesn't match its text */
        {72, 5, 79}, {75, 0, 79}, /* a zero byte within the text */
        {0, 1, 78},  {0, 1, 72},  {0, 1, 0},
    };
    for (size_t i = 0; i < ARRAY_COUNT(changes); i++) {
        uint8_t changed[200];
        memcpy(changed, payload, sizeof changed);
        if (changes[i].size > 79) memset(changed + 79, 'x', changes[i].size - 79);
        changed[changes[i].offset] = changes[i].value;
        memset(file, 0, sizeof file);
        slot_encode(RAFT_STATE_MAGIC, RAFT_STATE_VERSION, 1, bytes_of(changed, changes[i].size), file);
        struct raft_state out;
        uint64_t generation;
        assert_int_equal(decode(&out, &generation), ERR_CORRUPT_FILE);
        assert_string_equal(corruption, "malformed raft state at offset 24");
    }
    struct raft_state out;
    uint64_t generation;
    memset(file, 0, sizeof file);
    assert_int_equal(decode(&out, &generation), ERR_NO_FILE);
    slot_encode(RAFT_STATE_MAGIC, RAFT_STATE_VERSION + 1, 1, bytes_of(payload, 79), file);
    assert_int_equal(decode(&out, &generation), ERR_BAD_VERSION);
}

/* If a new record needs a slot, the record of a node that isn't a member is evicted. Members' records stay. */
TEST(records_of_non_members_are_evicted_first)
{
    struct raft_state known = {.members = {.count = 2, .items = {{.id = 1}, {.id = 2}}}};
    for (member_id id = 1; id <= RAFT_STATE_OTHERS_MAX; id++) raft_state_peer_record(&known, id)->term = id;
    raft_state_peer_record(&known, 100)->term = 100;
    assert_int_equal(known.other_count, RAFT_STATE_OTHERS_MAX);
    for (member_id id = 1; id <= 2; id++) assert_int_equal(raft_state_peer_record(&known, id)->term, id);
    assert_int_equal(raft_state_peer_record(&known, 100)->term, 100);
}

TEST(log_metadata_come_back)
{
    const struct wal_metadata metadata = {.log_id = 11, .first_segment = 22, .last_segment = 33};
    memset(file, 0, sizeof file);
    wal_metadata_encode(&metadata, 5, file);
    assert_memory_equal(file + 4, "CLMD", 4);
    assert_int_equal(get_u32(file + 12), 24);
    struct wal_metadata out;
    uint64_t generation;
    assert_int_equal(wal_metadata_decode(bytes_of(file, sizeof file), &out, &generation, corruption), ERR_OK);
    assert_memory_equal(&out, &metadata, sizeof out);
    assert_true(generation == 5);
    /* With a copy of the raft state: every byte can be read back, and the largest state fits. */
    struct wal_metadata with = metadata;
    with.identity = (struct raft_state){.cluster_id = 1,
                                        .member = 2,
                                        .bootstrap_nonce = 3,
                                        .log_id = 11,
                                        .term = 5,
                                        .vote = 6,
                                        .incarnation = 7,
                                        .no_vote_before_term = 8,
                                        .recovering = true,
                                        .members = most_members()};
    memset(with.identity.node_id, 'n', NODE_ID_BYTES_MAX);
    wal_metadata_encode(&with, 6, file);
    assert_int_equal(wal_metadata_decode(bytes_of(file, sizeof file), &out, &generation, corruption), ERR_OK);
    assert_memory_equal(&out, &with, sizeof out);
    for (size_t size = 0; size < 40; size++) {
        uint8_t payload[40] = {0};
        slot_encode(WAL_METADATA_MAGIC, WAL_METADATA_VERSION, 1, bytes_of(payload, size), file);
        assert_int_equal(wal_metadata_decode(bytes_of(file, sizeof file), &out, &generation, corruption),
                         size == 24 ? ERR_OK : ERR_CORRUPT_FILE);
    }
    file[30] ^= 1;
    assert_int_equal(wal_metadata_decode(bytes_of(file, sizeof file), &out, &generation, corruption), ERR_CORRUPT_FILE);
    memset(file, 0, sizeof file);
    assert_int_equal(wal_metadata_decode(bytes_of(file, sizeof file), &out, &generation, corruption), ERR_NO_FILE);
}

TEST(an_identity_is_what_lasts)
{
    struct raft_state a = {
        .cluster_id = 1, .member = 2, .bootstrap_nonce = 3, .log_id = 4, .node_id = "n", .members = {.count = 1}};
    a.members.items[0] = (struct configured_member){.id = 2, .node_id = "n", .peer_urls = member_urls_of("h", 5)};
    struct raft_state b = a;
    b.term = 9;
    b.vote = 9;
    b.incarnation = 9;
    b.no_vote_before_term = 9;
    b.recovering = true;
    assert_true(raft_state_same_identity(&a, &b));
    struct raft_state others[8];
    for (size_t i = 0; i < ARRAY_COUNT(others); i++) others[i] = a;
    others[0].cluster_id++;
    others[1].member++;
    others[2].bootstrap_nonce++;
    others[3].log_id++;
    others[4].members.items[0].peer_urls.items[0].port++;
    others[5].members.items[0].peer_urls.items[0].host[0]++;
    others[6].members.count = 0;
    others[7].members.items[0].node_id[0]++;
    for (size_t i = 0; i < ARRAY_COUNT(others); i++) assert_false(raft_state_same_identity(&a, &others[i]));
}
