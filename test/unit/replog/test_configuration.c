/* Voters and quorums, compared with a simple count, and the format in which members are stored. */
#include "replog/configuration/configuration.h"

#include <stdio.h>
#include <stdlib.h>

#include "../unit.h"
#include "base/mem.h"
#include "base/random.h"

static struct configuration members_of(uint32_t voters, uint32_t learners)
{
    struct configuration members = {.count = voters + learners};
    for (uint32_t i = 0; i < members.count; i++) {
        char node_id[16];
        snprintf(node_id, sizeof node_id, "node-%u", i + 1);
        configured_member_set_name(&members.items[i], node_id);
        members.items[i].role = i < voters ? MEMBER_VOTER : MEMBER_LEARNER;
    }
    return members;
}

TEST(test_members_are_found)
{
    struct configuration members = members_of(3, 1);
    const struct configured_member *second = &members.items[1];
    assert_ptr_equal(configuration_find(&members, second->id), second);
    assert_ptr_equal(configuration_find_name(&members, "node-2"), second);
    assert_int_equal(configuration_slot(&members, second->id), 1);
    assert_int_equal(configuration_set_of(&members, second->id), 2);
    assert_false(configuration_is_learner(&members, second->id));
    assert_true(configuration_is_learner(&members, members.items[3].id));

    assert_null(configuration_find(&members, 5));
    assert_null(configuration_find_name(&members, "node-5"));
    assert_int_equal(configuration_slot(&members, 5), MEMBERS_MAX);
    assert_int_equal(configuration_set_of(&members, 5), 0);
    assert_false(configuration_is_learner(&members, 5));
}

/* Checks every subset of the members, for all sizes of clusters, also with learners and with an even number of
   voters. */
TEST(test_a_quorum_is_more_than_half_of_the_voters)
{
    for (uint32_t voters = 1; voters <= MEMBERS_MAX; voters++) {
        for (uint32_t learners = 0; voters + learners <= MEMBERS_MAX; learners++) {
            struct configuration members = members_of(voters, learners);
            for (member_set set = 0; set < 1u << members.count; set++) {
                uint32_t votes = 0;
                for (uint32_t i = 0; i < voters; i++) votes += set >> i & 1;
                assert_int_equal(configuration_count_voters(&members, set), votes);
                assert_int_equal(configuration_is_quorum(&members, set), votes >= voters / 2 + 1);
            }
            for (uint32_t i = 0; i < members.count; i++)
                assert_int_equal(configuration_is_sole_voter(&members, members.items[i].id), voters == 1 && i == 0);
            assert_false(configuration_is_sole_voter(&members, 999));
        }
    }
}

static int descending(const void *a, const void *b)
{
    const raft_index *left = a, *right = b;
    return *left > *right ? -1 : *left < *right;
}

/* The quorum index is the median of the voters' indexes, in descending order. */
TEST(test_the_index_that_a_quorum_has_reached)
{
    struct random random;
    random_seed(&random, 1);
    for (int i = 0; i < 20000; i++) {
        uint32_t voters = (uint32_t)random_between(&random, 1, VOTERS_MAX);
        struct configuration members = members_of(voters, (uint32_t)random_below(&random, MEMBERS_MAX - voters + 1));
        raft_index reached[MEMBERS_MAX], sorted[MEMBERS_MAX];
        for (uint32_t j = 0; j < members.count; j++) reached[j] = random_below(&random, 10);
        for (uint32_t j = 0; j < voters; j++) sorted[j] = reached[j];
        qsort(sorted, voters, sizeof sorted[0], descending);
        assert_int_equal(configuration_quorum_index(&members, reached), sorted[voters / 2]);
    }
}

/* ---- members that left ---- */

TEST(test_a_removed_member_is_remembered)
{
    for (uint32_t position = 0; position < 4; position++) {
        struct configuration members = members_of(3, 1), before = members;
        member_id id = members.items[position].id;
        configuration_remove(&members, id);
        assert_int_equal(members.count, 3);
        assert_null(configuration_find(&members, id));
        for (uint32_t i = 0; i < 4; i++) {
            bool gone = i == position;
            assert_int_equal(configuration_has_removed(&members, before.items[i].id), gone);
            if (gone) continue;
            const struct configured_member *kept = configuration_find(&members, before.items[i].id);
            assert_int_equal(kept - members.items, i - (i > position));
            assert_memory_equal(kept, &before.items[i], sizeof *kept);
        }
    }
}

TEST(test_nobody_replaces_a_member_that_left)
{
    struct configuration members = members_of(3, 2);
    members.items[3].replaces = members.items[0].id;
    members.items[4].replaces = members.items[1].id;
    configuration_remove(&members, members.items[0].id);
    assert_int_equal(members.items[2].replaces, 0);
    assert_int_equal(members.items[3].replaces, members.items[0].id);
}

/* Returns true if each quorum of `a` has a member in common with each quorum of `b`. Both list the same members, but
   maybe in other roles. */
static bool all_quorums_meet(const struct configuration *a, const struct configuration *b)
{
    for (member_set set = 0; set < 1u << a->count; set++) {
        for (member_set other = 0; configuration_is_quorum(a, set) && other < 1u << a->count; other++) {
            if ((set & other) == 0 && configuration_is_quorum(b, other)) return false;
        }
    }
    return true;
}

TEST(test_a_member_takes_over_the_vote_of_another)
{
    for (unsigned voters = 1; voters <= 7; voters++) {
        struct configuration before = members_of(voters, 1), change = before, after = before, all = before;
        struct configured_member *joiner = &change.items[voters];
        joiner->role = MEMBER_VOTER;
        joiner->replaces = change.items[0].id;
        after.items[0].role = MEMBER_LEARNER;
        after.items[voters].role = MEMBER_VOTER;
        all.items[voters].role = MEMBER_VOTER; /* as release 0.3 counts the voters */
        assert_true(all_quorums_meet(&before, &change));
        assert_true(all_quorums_meet(&change, &change));
        assert_true(all_quorums_meet(&change, &after));
        assert_true(all_quorums_meet(&change, &all));
        /* Without joint consensus, the old and the new majority could be disjoint. */
        assert_int_equal(all_quorums_meet(&before, &after), voters % 2 == 0);
        /* If only the replaced member is dead, as many others may fail as without the change. */
        member_set living = (1u << (voters + 1)) - 2;
        for (unsigned i = 1; i < voters; i++, living &= living - 1) {
            assert_int_equal(configuration_is_quorum(&change, living & ~(1u << voters)),
                             configuration_is_quorum(&before, living & ~(1u << voters)));
        }
    }
}

/* Only the newest ones are remembered, which limits the size of the configuration. */
TEST(test_the_oldest_are_forgotten)
{
    struct configuration members = members_of(1, 0);
    for (member_id id = 1; id <= 2 * MEMBERS_REMOVED_MAX; id++) {
        members.items[members.count++].id = id;
        configuration_remove(&members, id);
        assert_int_equal(members.removed_count, id < MEMBERS_REMOVED_MAX ? id : MEMBERS_REMOVED_MAX);
        for (member_id other = 1; other <= id; other++)
            assert_int_equal(configuration_has_removed(&members, other), other + MEMBERS_REMOVED_MAX > id);
    }
    assert_int_equal(members.removed[0], 2 * MEMBERS_REMOVED_MAX);
}

/* ---- as bytes ---- */

/* Returns members that use every feature of the format. */
static struct configuration diverse_members(void)
{
    struct configuration members = members_of(2, 1);
    members.index = 0x1122334455667788;
    members.items[0].peer_urls = member_urls_of("10.0.0.1", 6666);
    members.items[0].client_urls = member_urls_of("::1", UINT16_MAX);
    members.items[0].client_urls.items[0].https = true;
    members.items[1].peer_urls = member_urls_of("a", 1);
    members.items[1].peer_urls.items[1] = (struct member_url){.host = "b", .port = 2};
    members.items[1].peer_urls.count = 2;
    members.items[2] = (struct configured_member){.id = UINT64_MAX, .role = MEMBER_JOINING, .replaces = 5};
    members.removed_count = 2;
    members.removed[0] = 8;
    members.removed[1] = 7;
    members.items[0].key.bytes[KEY_BYTES - 1] = 1;
    members.items[2].key.bytes[0] = 2;
    members.items[2].join_token_expiry_s = 3;
    members.policy = ADMISSION_CREDENTIALS;
    members.secret_key.bytes[KEY_BYTES - 1] = 4;
    members.removed_keys[1].bytes[KEY_ID_BYTES - 1] = 5;
    return members;
}

TEST(test_every_field_comes_back)
{
    struct configuration all = diverse_members(), full = members_of(VOTERS_MAX, MEMBERS_MAX - VOTERS_MAX), out;
    full.removed_count = MEMBERS_REMOVED_MAX;
    for (uint32_t i = 0; i < MEMBERS_REMOVED_MAX; i++) full.removed[i] = UINT64_MAX - i;
    const struct configuration *const cases[] = {&all, &full, &(struct configuration){.index = 3}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer bytes = {0};
        configuration_append(cases[i], &bytes);
        size_t size = bytes.size;
        buffer_append_byte(&bytes, 'x'); /* this byte doesn't belong to the configuration */
        struct reader reader = reader_of(buffer_bytes(&bytes));
        assert_true(configuration_read(&reader, &out));
        assert_memory_equal(&out, cases[i], sizeof out);
        assert_int_equal(reader_left(&reader), bytes.size - size);
        buffer_free(&bytes);
    }
}

TEST(test_the_bytes_are_as_documented)
{
    struct configuration members = {
        .index = 9, .release = 7, .count = 1, .removed_count = 1, .removed = {6}, .revocation_count = 3};
    members.items[0] = (struct configured_member){
        .id = 5, .node_id = "n1", .role = MEMBER_LEARNER, .replaces = 4, .peer_urls = member_urls_of("h", 0x1a0a)};
    static const uint8_t expected[] = {
        9,  0, 0, 0, 0,   0,    0,    0, 7, 0, 0, 0, 1,                          /* index, release, count */
        5,  0, 0, 0, 0,   0,    0,    0, 1, 4, 0, 0, 0, 0, 0, 0, 0, 2, 'n', '1', /* the member */
        1,  0, 1, 0, 'h', 0x0a, 0x1a, 0,    /* its URLs: one for peers, none for clients */
        33, 6, 0, 0, 0,   0,    0,    0, 0, /* flag 32, and the removed member */
        3,  0, 0, 0, 0,                     /* the revocation count, and no vouchers */
    };
    struct buffer bytes = {0};
    configuration_append(&members, &bytes);
    assert_int_equal(bytes.size, sizeof expected);
    assert_memory_equal(bytes.data, expected, sizeof expected);
    buffer_free(&bytes);
}

/* Release 0.4 wrote keys, but no policy. The policy only adds a flag and a suffix to that. */
TEST(test_the_bytes_with_and_without_a_policy)
{
    enum { FLAGS = 37, KEY = 46, POLICY = KEY + KEY_BYTES + 8, GONE_KEY = POLICY + 1 + KEY_BYTES };
    uint8_t bytes[GONE_KEY + KEY_ID_BYTES] = {9,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              4,
                                              0,
                                              0,
                                              0,
                                              1, /* index, release, count */
                                              5,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              0,
                                              4,
                                              'n',
                                              ' ',
                                              '\'',
                                              '1', /* a name that 0.4 allowed */
                                              0,
                                              0,
                                              [FLAGS] = 128 + 1,
                                              6,
                                              [KEY] = 0xaa,
                                              [KEY + KEY_BYTES] = 77,
                                              [POLICY] = ADMISSION_CREDENTIALS,
                                              0xbb,
                                              [GONE_KEY] = 0xcc};
    for (unsigned has_policy = 0; has_policy < 2; has_policy++) {
        if (has_policy) bytes[FLAGS] += 64;
        struct bytes encoded = bytes_of(bytes, has_policy ? sizeof bytes : POLICY);
        struct configuration members;
        struct reader reader = reader_of(encoded);
        assert_true(configuration_read(&reader, &members) && reader_left(&reader) == 0);
        assert_true(members.items[0].key.bytes[0] == 0xaa && members.items[0].join_token_expiry_s == 77);
        assert_true(members.removed_count == 1 && members.removed[0] == 6);
        assert_int_equal(members.policy, has_policy ? ADMISSION_CREDENTIALS : ADMISSION_UNDECIDED);
        assert_int_equal(members.secret_key.bytes[0], has_policy ? 0xbb : 0);
        assert_int_equal(members.removed_keys[0].bytes[0], has_policy ? 0xcc : 0);

        struct buffer again = {0};
        configuration_append(&members, &again);
        assert_true(bytes_equal(buffer_bytes(&again), encoded));
        buffer_free(&again);
    }

    for (unsigned policy = 0; policy <= UINT8_MAX; policy++) {
        bytes[POLICY] = (uint8_t)policy;
        struct configuration members;
        struct reader reader = reader_of(bytes_of(bytes, sizeof bytes));
        assert_int_equal(configuration_read(&reader, &members), policy == 1 || policy == 2);
    }
}

static bool reads(struct bytes bytes)
{
    struct configuration out;
    struct reader reader = reader_of(bytes);
    return configuration_read(&reader, &out) && reader_left(&reader) == 0;
}

TEST(test_bytes_that_are_cut_short_are_rejected)
{
    struct configuration members = diverse_members();
    struct buffer bytes = {0};
    configuration_append(&members, &bytes);
    for (size_t size = 0; size <= bytes.size; size++) {
        uint8_t *copy = mem_alloc(size + 1); /* so that the sanitizer notices a read past the end */
        memcpy(copy + 1, bytes.data, size);
        assert_int_equal(reads(bytes_of(copy + 1, size)), size == bytes.size);
        mem_free(copy);
    }
    buffer_free(&bytes);
}

TEST(test_invalid_members_are_rejected)
{
    for (unsigned i = 0; i <= 9; i++) {
        struct configuration members = diverse_members();
        struct buffer bytes = {0};
        if (i == 1) members.items[1].id = members.items[0].id;
        if (i == 2) members.items[1].id = 0;
        if (i == 3) members.items[1].role = (enum member_role)(MEMBER_JOINING + 1);
        if (i == 4) members.items[1].peer_urls.items[0].host[0] = 0;
        configuration_append(&members, &bytes);
        size_t keys_bytes = members.count * (KEY_BYTES + sizeof(uint64_t));
        size_t policy_bytes = 1 + KEY_BYTES + members.removed_count * KEY_ID_BYTES;
        size_t gone_at = bytes.size - policy_bytes - keys_bytes - members.removed_count * sizeof(uint64_t) - 1;
        if (i == 5) bytes.data[12] = MEMBERS_MAX + 1;
        if (i == 6) bytes.data[gone_at] += (uint8_t)(MEMBERS_REMOVED_MAX + 1 - members.removed_count);
        if (i == 7) bytes.data[31] = 0; /* in the first member's name */
        if (i == 8) bytes.data[13 + 18 + 6] = MEMBER_URLS_MAX + 1;
        if (i == 9) bytes.data[13 + 18 + 6 + 1] = 2; /* neither http nor https */
        assert_int_equal(reads(buffer_bytes(&bytes)), i == 0);
        buffer_free(&bytes);
    }
}

/* Any bytes are rejected, or can be encoded to the same bytes again. */
TEST(test_any_bytes_are_rejected_or_mean_something)
{
    struct random random;
    random_seed(&random, 1);
    struct configuration members = diverse_members(), once, again;
    struct buffer good = {0};
    configuration_append(&members, &good);
    unsigned read = 0;
    for (unsigned i = 0; i < 20000; i++) {
        struct buffer bytes = {0}, written = {0};
        buffer_append(&bytes, good.data, good.size);
        for (uint64_t j = random_between(&random, 1, 3); j > 0; j--)
            bytes.data[random_below(&random, bytes.size)] = (uint8_t)random_u64(&random);
        struct reader reader = reader_of(buffer_bytes(&bytes));
        if (configuration_read(&reader, &once)) {
            read++;
            configuration_append(&once, &written);
            assert_int_equal(written.size, bytes.size - reader_left(&reader));
            struct reader second = reader_of(buffer_bytes(&written));
            assert_true(configuration_read(&second, &again));
            assert_memory_equal(&once, &again, sizeof once);
        }
        buffer_free(&written);
        buffer_free(&bytes);
    }
    assert_true(read > 1000);
    buffer_free(&good);
}
