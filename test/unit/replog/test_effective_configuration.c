/* A member learns a committed configuration from a peer. Are the later ones in its own log newer, or obsolete? */
#include "../harness/harness.h"
#include "../unit.h"

#define LAST_INDEX 6u

/* In these tests, configurations differ only in the key of member 3. One byte stands for that key. */
enum { OLD_KEY = 1, NEW_KEY, NEWEST_KEY };

static struct configuration members_at(raft_index index, uint8_t key)
{
    return (struct configuration){.index = index,
                                  .count = 3,
                                  .items = {{.id = 1, .role = MEMBER_VOTER},
                                            {.id = 2, .role = MEMBER_VOTER},
                                            {.id = 3, .role = MEMBER_VOTER, .key = {{key}}}}};
}

static struct raft *start_with(struct configuration committed)
{
    static struct logger logger = {.level = LOGGER_LEVEL_ERROR};
    struct raft_config config = {.self = 1,
                                 .members = &committed,
                                 .election_timeout = HARNESS_ELECTION_TIMEOUT,
                                 .heartbeat_interval = HARNESS_HEARTBEAT};
    return raft_new(&config, &(struct raft_boot){.term = 1}, &logger);
}

/* Appends a configuration with this key, or an empty entry if the key is 0. */
static void append(struct raft *raft, raft_index index, uint8_t key)
{
    struct configuration members = members_at(index, key);
    struct entry *entry = key != 0 ? configuration_entry(&members) : entry_new(ENTRY_EMPTY, 0);
    entry_seal(entry, index, 1, 0);
    raft_recover_entry(raft, entry);
}

static void learn(struct raft *raft, struct configuration members)
{
    struct raft_effects effects = {0};
    raft_step(raft, 0, &(struct raft_event){RAFT_MEMBERS_LEARNED, .members = &members}, &effects);
    raft_effects_free(&effects);
}

TEST(a_configuration_is_obsolete_unless_the_log_has_the_committed_one_before_it)
{
    const struct configuration committed = members_at(3, NEW_KEY);
    const struct {
        uint8_t keys[LAST_INDEX + 1]; /* by log index */
        uint8_t valid_key;
    } logs[] = {
        {{0}, NEW_KEY},
        {{[2] = OLD_KEY}, NEW_KEY},
        {{[3] = OLD_KEY}, NEW_KEY},
        {{[5] = OLD_KEY}, NEW_KEY},
        {{[1] = OLD_KEY, [5] = OLD_KEY}, NEW_KEY},
        {{[3] = NEW_KEY}, NEW_KEY},
        {{[3] = NEW_KEY, [5] = NEWEST_KEY}, NEWEST_KEY},
        {{[1] = OLD_KEY, [3] = NEW_KEY, [5] = NEWEST_KEY}, NEWEST_KEY},
    };
    for (size_t i = 0; i < ARRAY_COUNT(logs); i++) {
        /* 0 stands for a restart, after which the committed configuration comes from the Raft state file. */
        for (raft_index learned_after = 0; learned_after <= LAST_INDEX; learned_after++) {
            struct raft *raft = start_with(learned_after == 0 ? committed : members_at(0, OLD_KEY));
            for (raft_index index = 1; index <= LAST_INDEX; index++) {
                append(raft, index, logs[i].keys[index]);
                if (index == learned_after) learn(raft, committed);
            }
            uint8_t latest_key = raft_members(raft)->items[2].key.bytes[0];
            assert_int_equal(raft_members_are_obsolete(raft), latest_key == OLD_KEY);
            if (latest_key != OLD_KEY) assert_int_equal(latest_key, logs[i].valid_key);
            raft_free(raft);
        }
    }
}

TEST(an_entry_at_the_committed_index_is_obsolete_if_it_admits_other_peers)
{
    const struct configuration in_log = members_at(1, OLD_KEY);
    struct configuration moved = in_log, renamed = in_log, stricter = in_log, smaller = in_log;
    moved.items[1].peer_urls = member_urls_of("elsewhere", 6666);
    configured_member_set_name(&renamed.items[1], "other");
    renamed.items[1].id = in_log.items[1].id;
    stricter.policy = ADMISSION_CREDENTIALS;
    configuration_remove(&smaller, 3);

    const struct configuration *committed[] = {&in_log, &moved, &renamed, &stricter, &smaller};
    for (size_t i = 0; i < ARRAY_COUNT(committed); i++) {
        struct raft *raft = start_with(*committed[i]);
        append(raft, 1, OLD_KEY);
        assert_int_equal(raft_members_are_obsolete(raft), committed[i] != &in_log);
        raft_free(raft);
    }
}

TEST(later_configurations_count_again_once_the_log_is_corrected)
{
    struct raft *raft = start_with(members_at(1, NEW_KEY));
    append(raft, 1, 0);
    append(raft, 2, OLD_KEY);
    assert_true(raft_members_are_obsolete(raft));

    append(raft, 1, NEW_KEY);
    append(raft, 2, NEWEST_KEY);
    assert_false(raft_members_are_obsolete(raft));
    raft_recover_commit(raft, 1);
    assert_false(raft_members_are_obsolete(raft));
    assert_int_equal(raft_members(raft)->index, 2);
    raft_free(raft);
}
