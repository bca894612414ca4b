/* Who is admitted, by which credential, and how the policy and the secret change. */
#include "replog/join/admission.h"

#include <stdio.h>

#include "../unit.h"

#define NOW_S 1000u

/* In these tests, one byte stands for an entire key. */
enum { KEY_A = 1, KEY_B, KEY_C, KEY_REMOVED, KEY_NEW, TOKEN, TOKEN_EXPIRED, TOKEN_FOREVER, SECRET, SECRET_2, SECRET_3 };
/* Members. This node is A. INVITED, LATE and PATIENT have join tokens. ADDED and RESTORED have no key. */
enum { A = 1, B, C, INVITED, LATE, PATIENT, ADDED, RESTORED, REMOVED, UNKNOWN };

static struct configuration members, settings, pods;
static struct admission_rules rules;

static struct public_key key_of(uint8_t number)
{
    return (struct public_key){{number}};
}

static void add(struct configuration *to, member_id id, const char *name, const char *host, uint8_t key, uint64_t ends)
{
    struct configured_member *member = &to->items[to->count++];
    *member = (struct configured_member){
        .id = id, .key = key_of(key), .join_token_expiry_s = ends, .peer_urls = member_urls_of(host, 6666)};
    snprintf(member->node_id, sizeof member->node_id, "%s", name);
}

static void begin(enum admission_policy policy, uint8_t secret)
{
    members = (struct configuration){.policy = policy, .secret_key = key_of(secret)};
    add(&members, A, "a", "a", KEY_A, 0);
    add(&members, B, "b", "b", KEY_B, 0);
    add(&members, C, "c", "c", KEY_C, 0);
    add(&members, REMOVED, "removed", "removed", KEY_REMOVED, 0);
    configuration_remove(&members, REMOVED);
    add(&members, INVITED, "", "invited", TOKEN, NOW_S + 1);
    add(&members, LATE, "", "late", TOKEN_EXPIRED, NOW_S);
    add(&members, PATIENT, "", "patient", TOKEN_FOREVER, 0);
    add(&members, ADDED, "", "added", 0, 0);
    add(&members, RESTORED, "restored", "restored", 0, 0);

    settings = pods = (struct configuration){0};
    add(&settings, B, "b", "b-moved", 0, 0);
    add(&pods, 0, "pod", "pod", 0, 0);
    rules = (struct admission_rules){.latest = &members,
                                     .committed = &members,
                                     .settings = &settings,
                                     .expected_nodes = &pods,
                                     .has_log = true,
                                     .now_s = NOW_S};
}

/* What a peer has proven. Its own key is KEY_NEW unless it has another. */
struct proven {
    uint8_t key, secret, token;
    const char *common_name, *at;
    bool node_certificate;
};

#define MEMBER(id, name)                                                                                               \
    {                                                                                                                  \
        .member = (id), .node_id = (name), .is_in_cluster = true                                                       \
    }
#define EMPTY(id, name)                                                                                                \
    {                                                                                                                  \
        .member = (id), .node_id = (name)                                                                              \
    }
#define ANYBODY                                                                                                        \
    {                                                                                                                  \
        0                                                                                                              \
    }

static struct admission_decision decide(struct proven proven, struct admission_claim claim)
{
    struct admission_evidence evidence = {.key = key_of(proven.key != 0 ? proven.key : KEY_NEW),
                                          .secret_key = key_of(proven.secret),
                                          .join_token_key = key_of(proven.token),
                                          .has_node_certificate = proven.node_certificate};
    if (proven.common_name != NULL)
        snprintf(evidence.common_name, sizeof evidence.common_name, "%s", proven.common_name);
    if (proven.at != NULL) evidence.found_at = member_urls_of(proven.at, 6666);
    struct admission_decision decision = admission_decide(&rules, &evidence, claim.member != 0 ? &claim : NULL);
    assert_int_equal(decision.error == ERR_OK, decision.credential != NOT_ADMITTED);
    return decision;
}

/* Admitted by Key, Token, Secret, Certificate or Address; or rejected as unauthenticated (-), removed (r) or
   expired (x). */
static char outcome(struct proven proven, struct admission_claim claim)
{
    struct admission_decision decision = decide(proven, claim);
    if (decision.error == ERR_REMOVED) return 'r';
    if (decision.error == ERR_JOIN_TOKEN_EXPIRED) return 'x';
    return "-KTSCA"[decision.credential];
}

static void vouch(struct admission_evidence *evidence, uint8_t issuer, uint8_t key, member_id member, raft_index index)
{
    evidence->vouchers[evidence->voucher_count++] =
        (struct voucher_claim){.member = member, .index = index, .key = key_of(key), .issuer = key_of(issuer)};
}

static bool is_vouched(const struct admission_evidence *evidence, struct admission_claim claim)
{
    struct admission_decision decision = admission_decide(&rules, evidence, &claim);
    assert_int_equal(admission_is_voter(&rules, &decision), decision.error == ERR_OK);
    return decision.credential == ADMITTED_BY_VOUCHER;
}

TEST(a_voucher_counts_if_it_is_news_from_a_voter)
{
    begin(ADMISSION_CREDENTIALS, 0);
    members.index = 10;
    members.items[2].role = MEMBER_LEARNER;
    rules.stale = true;
    const struct {
        uint8_t issuer, key;
        member_id member;
        raft_index index;
        bool counts;
    } cases[] = {
        {KEY_B, KEY_NEW, UNKNOWN, 11, true},        {KEY_B, KEY_NEW, ADDED, 11, true},
        {KEY_B, KEY_NEW, UNKNOWN, 10, false},       {KEY_C, KEY_NEW, UNKNOWN, 11, false},
        {KEY_REMOVED, KEY_NEW, UNKNOWN, 11, false}, {KEY_NEW, KEY_NEW, UNKNOWN, 11, false},
        {KEY_B, SECRET, UNKNOWN, 11, false},        {KEY_B, KEY_NEW, REMOVED, 11, false},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct admission_evidence evidence = {.key = key_of(KEY_NEW)};
        vouch(&evidence, cases[i].issuer, cases[i].key, cases[i].member, cases[i].index);
        if (is_vouched(&evidence, (struct admission_claim)MEMBER(cases[i].member, "new")) != cases[i].counts)
            fail_msg("case %zu", i);
        assert_false(is_vouched(&evidence, (struct admission_claim)MEMBER(B, "b")));
    }
}

TEST(a_voucher_counts_only_in_its_own_fork)
{
    begin(ADMISSION_CREDENTIALS, 0);
    struct admission_claim claim = MEMBER(UNKNOWN, "new");
    struct admission_evidence of_original = {.key = key_of(KEY_NEW)}, of_fork = of_original;
    vouch(&of_original, KEY_B, KEY_NEW, UNKNOWN, 20);
    vouch(&of_fork, KEY_B, KEY_NEW, UNKNOWN, 20);
    of_fork.vouchers[0].fork_id = 7;
    assert_false(is_vouched(&of_fork, claim));

    members.fork_id = 7;
    assert_true(is_vouched(&of_fork, claim));
    assert_false(is_vouched(&of_original, claim));
    members.index = 20;
    assert_false(is_vouched(&of_fork, claim));
}

TEST(vouchers_form_a_chain_in_the_order_of_the_log)
{
    begin(ADMISSION_CREDENTIALS, 0);
    const uint8_t between = 99;
    struct admission_claim claim = MEMBER(UNKNOWN, "new");
    struct admission_evidence evidence = {.key = key_of(KEY_NEW)};
    vouch(&evidence, between, KEY_NEW, UNKNOWN, 20);
    vouch(&evidence, KEY_NEW, between, 99, 15);
    vouch(&evidence, KEY_B, between, 99, 25);
    assert_false(is_vouched(&evidence, claim));
    vouch(&evidence, KEY_B, between, 99, 15);
    assert_true(is_vouched(&evidence, claim));

    rules.only_pinned_keys = true;
    assert_false(is_vouched(&evidence, claim));
}

struct row {
    const char *expected; /* an outcome for each situation */
    struct proven proven;
    struct admission_claim claim;
};

static void check_rows(const struct row *rows, size_t count, void (*enter)(size_t situation))
{
    for (size_t i = 0; i < count; i++) {
        char outcomes[16] = "";
        for (size_t situation = 0; rows[i].expected[situation] != '\0'; situation++) {
            enter(situation);
            outcomes[situation] = outcome(rows[i].proven, rows[i].claim);
        }
        if (strcmp(outcomes, rows[i].expected) != 0) fail_msg("row %zu: %s, not %s", i, outcomes, rows[i].expected);
    }
}

/* ---- a node with a log ---- */

enum { OPEN, OPEN_WITH_USERS, UNDECIDED, CLOSED, CLOSED_WITH_SECRET, OPEN_STALE, SECRET_STALE, SITUATION_COUNT };

static void enter_with_log(size_t situation)
{
    bool is_open = situation == OPEN || situation == OPEN_WITH_USERS || situation == OPEN_STALE;
    bool has_secret = situation == CLOSED_WITH_SECRET || situation == SECRET_STALE;
    begin(is_open ? ADMISSION_ADDRESSES : ADMISSION_CREDENTIALS, has_secret ? SECRET : 0);
    if (situation == UNDECIDED) members.policy = ADMISSION_UNDECIDED;
    rules.has_users = situation == OPEN_WITH_USERS;
    rules.stale = situation >= OPEN_STALE;
}

static const struct row with_log[] = {
    /* A new key, and no credential. */
    {"-------", {0}, ANYBODY},
    {"-------", {0}, MEMBER(B, "b")},
    {"-------", {0}, EMPTY(ADDED, "new")},
    {"-------", {0}, EMPTY(RESTORED, "restored")},
    {"-------", {0}, EMPTY(UNKNOWN, "new")},

    /* A pinned key is for its member only. The member may not know its id yet. */
    {"KKKKKKK", {.key = KEY_B}, ANYBODY},
    {"KKKKKKK", {.key = KEY_B}, MEMBER(B, "b")},
    {"KKKKKKK", {.key = KEY_B}, EMPTY(UNKNOWN, "b")},
    {"KKKKKKK", {.key = KEY_B, .secret = SECRET_2, .token = TOKEN_EXPIRED}, MEMBER(B, "b")},
    {"-------", {.key = KEY_B}, MEMBER(C, "c")},
    {"-------", {.key = KEY_B}, EMPTY(C, "b")},
    {"-------", {.key = KEY_B}, EMPTY(UNKNOWN, "c")},
    {"-------", {.key = KEY_B}, MEMBER(UNKNOWN, "b")},
    {"-------", {.key = KEY_B}, EMPTY(ADDED, "b")},
    {"-------", {.secret = KEY_B}, MEMBER(B, "b")},

    /* A removed key is rejected as removed, at any address. */
    {"rrrrrrr", {.key = KEY_REMOVED}, ANYBODY},
    {"rrrrrrr", {.key = KEY_REMOVED}, MEMBER(REMOVED, "removed")},
    {"rrrrrrr", {.key = KEY_REMOVED, .at = "b"}, MEMBER(B, "b")},
    {"rrrrrrr", {.key = KEY_REMOVED, .at = "added"}, EMPTY(UNKNOWN, "new")},
    {"-------", {.token = KEY_REMOVED}, ANYBODY},
    {"-------", {.at = "removed"}, ANYBODY},

    /* A join token is valid for its entry only, and can't serve as a member key. */
    {"TTTTT--", {.token = TOKEN}, ANYBODY},
    {"TTTTT--", {.token = TOKEN}, EMPTY(UNKNOWN, "new")},
    {"TTTTT--", {.token = TOKEN}, MEMBER(INVITED, "new")},
    {"TTTTT--", {.token = TOKEN_FOREVER}, EMPTY(UNKNOWN, "new")},
    {"-------", {.token = TOKEN}, MEMBER(B, "b")},
    {"-------", {.token = TOKEN}, EMPTY(B, "b")},
    {"-------", {.token = TOKEN}, EMPTY(LATE, "new")},
    {"-------", {.token = TOKEN}, MEMBER(UNKNOWN, "new")},
    {"-------", {.token = KEY_NEW}, ANYBODY},
    {"-------", {.key = TOKEN}, ANYBODY},
    {"-------", {.key = TOKEN_EXPIRED}, ANYBODY},
    {"-------", {.key = TOKEN_FOREVER}, ANYBODY},
    {"-------", {.secret = TOKEN}, ANYBODY},
    {"xxxxxxx", {.token = TOKEN_EXPIRED}, ANYBODY},
    {"xxxxxxx", {.token = TOKEN_EXPIRED}, MEMBER(LATE, "new")},
    {"xxxxxxx", {.token = TOKEN_EXPIRED, .at = "late"}, EMPTY(UNKNOWN, "new")},

    /* The secret is for any node. */
    {"----S-S", {.secret = SECRET}, ANYBODY},
    {"----S-S", {.secret = SECRET}, EMPTY(B, "b")},
    {"----S-S", {.secret = SECRET}, EMPTY(UNKNOWN, "new")},
    {"-------", {.secret = SECRET_2}, ANYBODY},
    {"-------", {.key = SECRET}, ANYBODY},
    {"-------", {.token = SECRET}, ANYBODY},

    /* A certificate is for the member that it names, unless only nodes have one. */
    {"CCCCCCC", {.common_name = "b"}, ANYBODY},
    {"CCCCCCC", {.common_name = "b"}, MEMBER(B, "b")},
    {"CCCCCCC", {.common_name = "b"}, EMPTY(UNKNOWN, "b")},
    {"CCCCCCC", {.node_certificate = true}, EMPTY(UNKNOWN, "new")},
    {"-------", {.common_name = "b"}, MEMBER(C, "c")},
    {"-------", {.common_name = "b"}, MEMBER(C, "b")},
    {"-------", {.common_name = "b"}, MEMBER(B, "c")},
    {"-------", {.common_name = "b"}, EMPTY(ADDED, "b")},
    {"-------", {.common_name = "a-client"}, ANYBODY},
    {"-------", {.common_name = "removed"}, ANYBODY},
    {"-------", {.common_name = ""}, EMPTY(ADDED, "")},

    /* An address is for the member that is listed there, or for its successor. */
    {"A------", {.at = "b"}, ANYBODY},
    {"A------", {.at = "b"}, EMPTY(B, "b")},
    {"A------", {.at = "b"}, EMPTY(UNKNOWN, "b")},
    {"A------", {.at = "b"}, MEMBER(UNKNOWN, "successor")},
    {"A------", {.at = "b-moved"}, EMPTY(B, "b")},
    {"A------", {.at = "invited"}, EMPTY(UNKNOWN, "new")},
    {"A------", {.at = "pod"}, EMPTY(UNKNOWN, "pod")},
    {"-------", {.at = "b"}, MEMBER(C, "c")},
    {"-------", {.at = "b"}, EMPTY(UNKNOWN, "c")},
    {"-------", {.at = "b-moved"}, EMPTY(C, "c")},
    {"-------", {.at = "pod"}, EMPTY(UNKNOWN, "b")},
    {"-------", {.at = "pod"}, MEMBER(B, "pod")},
    {"-------", {.at = "elsewhere"}, ANYBODY},

    /* A member without a key gets the first one that is found at its address. */
    {"AAAAA--", {.at = "added"}, EMPTY(UNKNOWN, "new")},
    {"AAAAA--", {.at = "added"}, MEMBER(ADDED, "new")},
    {"AAAA---", {.at = "restored"}, MEMBER(RESTORED, "restored")},
    {"-------", {.at = "added"}, MEMBER(B, "b")},
    {"-------", {.at = "added"}, MEMBER(RESTORED, "restored")},
    {"A------", {.at = "added"}, MEMBER(UNKNOWN, "new")},
};

TEST(test_a_node_with_a_log)
{
    for (size_t i = 0; i < ARRAY_COUNT(with_log); i++) assert_int_equal(strlen(with_log[i].expected), SITUATION_COUNT);
    check_rows(with_log, ARRAY_COUNT(with_log), enter_with_log);
}

/* Tries the evidence of every row with the claim of every other row. */
TEST(test_what_holds_for_all_combinations)
{
    for (size_t i = 0; i < SITUATION_COUNT * ARRAY_COUNT(with_log) * ARRAY_COUNT(with_log); i++) {
        enter_with_log(i % SITUATION_COUNT);
        struct proven proven = with_log[i / SITUATION_COUNT % ARRAY_COUNT(with_log)].proven;
        struct admission_claim claim = with_log[i / SITUATION_COUNT / ARRAY_COUNT(with_log)].claim;
        struct admission_decision decision = decide(proven, claim);
        if (decision.error != ERR_OK) continue;

        /* Only a credential for any node lets a peer choose among the members. */
        bool is_for_any = decision.credential == ADMITTED_BY_SECRET || proven.node_certificate;
        if (configuration_find(&members, claim.member) != NULL && !is_for_any)
            assert_int_equal(decision.member, claim.member);

        /* The handshake first checks without a claim. Neither a leader nor a looser policy locks out any peer. */
        assert_int_equal(decide(proven, (struct admission_claim)ANYBODY).error, ERR_OK);
        rules.stale = rules.has_users = false;
        members.policy = ADMISSION_ADDRESSES;
        assert_int_equal(decide(proven, claim).error, ERR_OK);
    }
}

TEST(test_a_node_that_distrusts_addresses_decides_all_else_alike)
{
    for (size_t i = 0; i < SITUATION_COUNT * ARRAY_COUNT(with_log); i++) {
        const struct row *row = &with_log[i / SITUATION_COUNT];
        char expected = row->expected[i % SITUATION_COUNT];
        enter_with_log(i % SITUATION_COUNT);
        rules.distrusts_addresses = true;
        assert_int_equal(outcome(row->proven, row->claim), expected == 'A' ? '-' : expected);
    }
}

TEST(test_a_token_is_used_up_once_a_key_is_committed)
{
    begin(ADMISSION_CREDENTIALS, 0);
    struct configuration committed = members;
    rules.committed = &committed;
    struct member_change start = {.kind = MEMBER_UPDATE, .member = {.id = INVITED, .node_id = "new", .key = {{99}}}};
    assert_int_equal(member_change_apply(&start, 1, &members), ERR_OK);
    const struct admission_claim claim = MEMBER(INVITED, "new");
    assert_int_equal(outcome((struct proven){.key = 99}, claim), 'K');
    assert_int_equal(outcome((struct proven){.token = TOKEN}, claim), 'T'); /* the entry may still be rolled back */

    committed = members;
    assert_int_equal(outcome((struct proven){.key = 99, .token = TOKEN}, claim), 'K');
    assert_int_equal(outcome((struct proven){.token = TOKEN}, claim), '-');
    assert_int_equal(outcome((struct proven){.token = TOKEN, .at = "invited"}, (struct admission_claim)ANYBODY), '-');
}

TEST(test_a_removal_counts_once_it_is_committed)
{
    begin(ADMISSION_CREDENTIALS, 0);
    struct configuration committed = members;
    rules.committed = &committed;
    configuration_remove(&members, B);
    configuration_remove(&members, INVITED);
    const struct admission_claim claim = MEMBER(B, "b");
    assert_int_equal(outcome((struct proven){.key = KEY_B}, claim), 'K');

    committed = members;
    assert_int_equal(outcome((struct proven){.key = KEY_B}, claim), 'r');
    assert_int_equal(decide((struct proven){.key = KEY_B}, claim).member, B);
    assert_int_equal(outcome((struct proven){.token = TOKEN}, (struct admission_claim)ANYBODY), '-');
}

TEST(test_the_clusters_secret_overrides_the_settings)
{
    const struct admission_claim claim = EMPTY(B, "b");
    begin(ADMISSION_ADDRESSES, 0);
    rules.own_secret_key = key_of(SECRET);
    assert_int_equal(outcome((struct proven){.secret = SECRET}, claim), 'S');
    assert_int_equal(outcome((struct proven){.at = "b"}, claim), '-');

    /* This node was restarted with an old secret, or with one that isn't in effect yet. */
    begin(ADMISSION_CREDENTIALS, SECRET_2);
    rules.own_secret_key = key_of(SECRET);
    assert_int_equal(outcome((struct proven){.secret = SECRET}, claim), '-');
    assert_int_equal(outcome((struct proven){.secret = SECRET_2}, claim), 'S');
}

/* ---- a node without a log ---- */

enum { HAS_NOTHING, HAS_SECRET, HAS_TOKEN, HAS_MEMBERS_WITH_SECRET };

static void enter_without_log(size_t situation)
{
    static const struct key_id in_token[] = {{{KEY_B}}, {{0}}};
    bool has_heard = situation == HAS_MEMBERS_WITH_SECRET;
    begin(ADMISSION_ADDRESSES, has_heard ? SECRET_2 : 0);
    members.count = 3;
    for (uint32_t i = 0; i < members.count && !has_heard; i++) members.items[i].key = key_of(0);
    rules.has_log = false;
    if (situation == HAS_SECRET || has_heard) rules.own_secret_key = key_of(SECRET);
    rules.join_token_members = in_token;
    rules.join_token_member_count = situation == HAS_TOKEN ? ARRAY_COUNT(in_token) : 0;
}

TEST(test_a_node_without_a_log)
{
    static const struct row rows[] = {
        {"----", {0}, ANYBODY},
        {"----", {0}, EMPTY(B, "b")},
        {"A---", {.at = "b"}, EMPTY(B, "b")},
        {"A---", {.at = "b"}, MEMBER(UNKNOWN, "any")},
        {"A---", {.at = "the-join-address"}, MEMBER(UNKNOWN, "any")},
        {"----", {.at = "b"}, EMPTY(C, "c")},
        {"-S-S", {.secret = SECRET}, MEMBER(UNKNOWN, "any")},
        {"----", {.secret = SECRET_2}, ANYBODY},
        {"A---", {.secret = SECRET_2, .at = "b"}, ANYBODY},
        {"A-TK", {.key = KEY_B, .at = "b"}, MEMBER(B, "b")},
        {"---K", {.key = KEY_B}, MEMBER(B, "b")},
        {"----", {.at = "b"}, MEMBER(C, "c")},
        {"---K", {.key = KEY_C}, MEMBER(C, "c")},
        {"----", {.secret = KEY_B}, ANYBODY},
        {"----", {.key = KEY_REMOVED}, ANYBODY},
        {"CCCC", {.common_name = "b"}, EMPTY(B, "b")},
        {"----", {.common_name = "b"}, EMPTY(C, "c")},
    };
    check_rows(rows, ARRAY_COUNT(rows), enter_without_log);

    /* Once there is a log, the keys in this node's token are out of date. */
    enter_without_log(HAS_TOKEN);
    rules.has_log = true;
    assert_int_equal(outcome((struct proven){.key = KEY_B}, (struct admission_claim)ANYBODY), '-');
}

/* ---- changes of the policy ---- */

#define AWAY UINT8_MAX

/* Lets a leader evaluate three members with these secrets. Returns true if it changed the configuration. */
static bool update(uint8_t first, uint8_t second, uint8_t third)
{
    const uint8_t secrets[] = {first, second, third};
    struct public_key keys[MEMBERS_MAX] = {{{0}}};
    member_set connected = 0;
    members.count = ARRAY_COUNT(secrets);
    for (uint32_t i = 0; i < members.count; i++) {
        keys[i] = key_of(secrets[i]);
        if (secrets[i] != AWAY) connected |= 1u << i;
    }
    struct member_change change;
    if (!admission_next_policy(&rules, keys, connected, &change)) return false;
    assert_int_equal(member_change_apply(&change, 1, &members), ERR_OK);
    assert_false(admission_next_policy(&rules, keys, connected, &change));
    return true;
}

static void assert_policy(enum admission_policy policy, uint8_t secret)
{
    assert_int_equal(members.policy, policy);
    assert_int_equal(members.secret_key.bytes[0], secret);
}

TEST(test_the_first_leader_decides)
{
    begin(ADMISSION_UNDECIDED, 0);
    assert_true(update(0, 0, AWAY));
    assert_policy(ADMISSION_ADDRESSES, 0);
    begin(ADMISSION_UNDECIDED, 0);
    rules.has_users = true;
    assert_true(update(0, 0, 0));
    assert_policy(ADMISSION_CREDENTIALS, 0);
}

TEST(test_the_first_secret_of_any_member_counts)
{
    begin(ADMISSION_ADDRESSES, 0);
    assert_false(update(0, AWAY, 0));
    assert_true(update(0, AWAY, SECRET));
    assert_policy(ADMISSION_CREDENTIALS, SECRET);
    assert_false(update(SECRET_2, 0, SECRET));
}

TEST(test_a_rolling_restart_rotates_the_secret_once)
{
    begin(ADMISSION_CREDENTIALS, SECRET);
    assert_false(update(SECRET, SECRET, AWAY));
    assert_false(update(SECRET, SECRET, SECRET_2));
    assert_false(update(SECRET, SECRET_2, SECRET_2));
    assert_false(update(AWAY, SECRET_2, 0));
    assert_true(update(AWAY, SECRET_2, SECRET_2));
    assert_false(update(SECRET_2, SECRET_2, SECRET_2));
    assert_policy(ADMISSION_CREDENTIALS, SECRET_2);
    assert_int_equal(outcome((struct proven){.secret = SECRET}, (struct admission_claim)ANYBODY), '-');
    assert_int_equal(outcome((struct proven){.secret = SECRET_2}, (struct admission_claim)ANYBODY), 'S');

    /* Old settings don't bring the old secret back, unless a quorum has them and no connected member has the new one. */
    assert_false(update(SECRET, SECRET, SECRET_2));
    assert_false(update(SECRET, 0, AWAY));

    /* Members that disagree don't make the secret flap. */
    assert_true(update(0, SECRET_3, SECRET));
    assert_false(update(SECRET, SECRET_3, 0));
}

TEST(test_the_policy_never_gets_looser)
{
    begin(ADMISSION_CREDENTIALS, SECRET);
    assert_false(update(0, 0, AWAY));
    assert_true(update(0, 0, 0));
    assert_policy(ADMISSION_CREDENTIALS, 0);

    begin(ADMISSION_ADDRESSES, 0);
    rules.has_users = true;
    assert_true(update(0, AWAY, AWAY));
    rules.has_users = false;
    assert_false(update(0, 0, 0));
    assert_policy(ADMISSION_CREDENTIALS, 0);
}
