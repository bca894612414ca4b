/*
 * The explorer assumes that members with equal digests behave identically, and that member IDs don't matter. If that
 * were wrong, it would silently miss histories. These tests check both assumptions.
 */
// suite: nightly
#include <inttypes.h>
#include <stdlib.h>

#include "../unit/quick.h"
#include "../unit/unit.h"
#include "base/mem.h"
#include "raft_digest.h"
#include "search.h"

static const struct bounds wide[] = {
    {3, .terms = 4, .proposals = 2, .reads = 2, .messages = 6, .repeats = true, .transfers = true},
    {3, .terms = 3, .proposals = 1, .reads = 1, .crashes = 3, .corruptions = 2, .slow_disks = 3, .messages = 4},
    {3, .terms = 4, .proposals = 1, .crashes = 2, .corruptions = 1, .slow_disks = 1, .messages = 4, .witness = true},
    {4, .learners = 1, .terms = 3, .changes = 2, .crashes = 1, .messages = 6, .single_entries = true},
    {4, .spare = 1, .terms = 3, .changes = 2, .reads = 1, .slow_disks = 2, .messages = 6},
    {4, .terms = 3, .proposals = 1, .messages = 9},
    {3, .spare = 2, .terms = 3, .proposals = 1, .changes = 2, .crashes = 1, .messages = 4},
};

struct choice {
    struct random random;
    uint64_t weights;
    struct step step;
};

/* Chooses a step at random. Most possible steps are timeouts and crashes, which would keep the cluster from making
   progress. So deliveries and disk completions get a higher weight. */
static void choose_step(void *user, const struct step *step)
{
    struct choice *choice = user;
    enum input_kind kind = step->moves[0].input.kind;
    uint64_t weight = kind == INPUT_RESTART || kind == INPUT_TIMEOUT ? 1 : kind <= INPUT_WRITTEN ? 12 : 4;
    assert_int_equal(step->broken, 0);
    choice->weights += weight;
    if (random_below(&choice->random, choice->weights) < weight) choice->step = *step;
}

/* Messages that waited for the same save may leave in another order. */
static uint64_t sum_of_messages(const struct outcome *outcome)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < outcome->message_count; i++) sum += random_mix(outcome->messages[i]);
    return sum;
}

/* Steps the member, which has this number in the catalog. Returns its next number. */
static uint32_t compare(const struct explorer *explorer, struct member *member, uint32_t number, struct input input)
{
    struct outcome own, known = *catalog_step(explorer->reader, number, input);
    catalog_step_member(explorer->reader, member, number, input, &own);
    assert_int_equal(own.member, known.member);
    assert_int_equal(own.broken, known.broken);
    assert_memory_equal(own.read_indexes, known.read_indexes, sizeof own.read_indexes);
    assert_int_equal(own.message_count, known.message_count);
    assert_int_equal(sum_of_messages(&own), sum_of_messages(&known));
    return own.member;
}

static void compare_copy(const struct explorer *explorer, const struct member *member, uint32_t number,
                         struct input input)
{
    struct member *copy = member_copy(member);
    compare(explorer, copy, number, input);
    member_free(copy);
}

static bool has_message(const struct world *world, uint32_t message)
{
    for (uint32_t i = 0; i < world->message_count; i++) {
        if (world->messages[i] == message) return true;
    }
    return false;
}

/* Tries each message and each timer. A random walk follows only one of them, and never one that the catalog's member
   ignores. A member that hasn't moved since the `previous` world has already tried its timers and that world's
   messages. */
static void look_ahead(const struct explorer *explorer, const struct world *world, struct member *const *members,
                       const struct world *previous, const bool *has_moved)
{
    for (uint32_t i = 0; i < world->message_count; i++) {
        uint32_t to = catalog_message(explorer->catalog, world->messages[i])->to - 1u;
        if (!has_moved[to] && has_message(previous, world->messages[i])) continue;
        compare_copy(explorer, members[to], world->members[to], (struct input){INPUT_MESSAGE, world->messages[i]});
    }
    for (uint32_t i = 0; i < explorer->bounds->nodes; i++) {
        if (!has_moved[i]) continue;
        compare_copy(explorer, members[i], world->members[i], (struct input){.kind = INPUT_TIMEOUT});
        if (catalog_member(explorer->catalog, world->members[i])->view.role != RAFT_LEADER) continue;
        compare_copy(explorer, members[i], world->members[i], (struct input){.kind = INPUT_HEARTBEAT});
    }
}

/* Each random walk has its own members, which are never copied. The catalog built its members from other histories, as
   copies, so only the digests are the same. Each input must have the same outcome for both. */
TEST(test_equal_digests_react_equally)
{
    for (const struct bounds *bounds = wide; bounds < wide + sizeof wide / sizeof wide[0]; bounds++) {
        struct choice choice;
        random_seed(&choice.random, (uint64_t)(bounds - wide));
        struct catalog *catalog = catalog_new(bounds);
        struct explorer explorer = {bounds, catalog, catalog_reader_new(catalog), choose_step, &choice};
        uint64_t compared = 0, by_another_path = 0, commits = 0;
        for (int walk = 0; walk < 1500; walk += (int)quick_step(25)) {
            struct member *members[EXPLORE_NODES_MAX];
            bool has_own_path[EXPLORE_NODES_MAX] = {0};
            for (uint32_t i = 0; i < bounds->nodes; i++) members[i] = member_new(bounds, i + 1);
            world_begin(&explorer, &choice.step);
            struct world previous = {0};
            for (int length = 0; length < 150; length++) {
                bool has_moved[EXPLORE_NODES_MAX] = {0};
                for (uint32_t i = 0; i < bounds->nodes; i++) has_moved[i] = length == 0;
                for (const struct move *move = choice.step.moves; move < choice.step.moves + choice.step.move_count;
                     move++) {
                    uint32_t after = compare(&explorer, members[move->id - 1], move->before, move->input);
                    has_moved[move->id - 1] = true;
                    compared++;
                    by_another_path += has_own_path[move->id - 1];
                    has_own_path[move->id - 1] |= catalog_member(catalog, after)->parent != move->before;
                }
                struct world world = choice.step.world;
                look_ahead(&explorer, &world, members, &previous, has_moved);
                previous = world;
                choice.weights = 0;
                world_expand(&explorer, &world);
                if (choice.weights == 0) break;
            }
            commits += choice.step.world.past.commit;
            for (uint32_t i = 0; i < bounds->nodes; i++) member_free(members[i]);
        }
        print_message("%" PRIu64 " inputs, %" PRIu64 " of them after a different history; %" PRIu64 " commits\n",
                      compared, by_another_path, commits);
        assert_true(by_another_path > compared / 2 && commits > 0);
        catalog_reader_free(explorer.reader);
        catalog_free(catalog);
    }
}

/* A plain search, without threads or levels. */
struct census {
    struct explorer explorer;
    bool symmetric;
    struct world *worlds;
    size_t count, capacity;
    uint64_t seen[1 << 20], classes[1 << 20], tried[1 << 20];
    uint64_t class_count;
    struct move *moves; /* each input that a state of a member can get, once */
    size_t move_count, move_capacity;
};

static bool add(uint64_t *set, uint64_t hash)
{
    size_t at = hash % (1 << 20);
    while (set[at] != 0 && set[at] != hash) at = (at + 1) % (1 << 20);
    bool is_new = set[at] == 0;
    set[at] = hash;
    return is_new;
}

static void note_move(struct census *census, uint32_t member, struct input input)
{
    if (!add(census->tried, DIGEST(member, input.kind, input.argument))) return;
    MEM_GROW(census->moves, census->move_count, census->move_capacity);
    census->moves[census->move_count++] = (struct move){.before = member, .input = input};
}

static void count_world(void *user, const struct step *step)
{
    struct census *census = user;
    const struct world *world = &step->world;
    for (uint32_t i = 0; i < step->move_count; i++) note_move(census, step->moves[i].before, step->moves[i].input);
    if (!add(census->seen, world_hash(&census->explorer, world, census->symmetric))) return;
    for (uint32_t i = 0; i < world->message_count; i++) { /* ignored messages appear in no step */
        uint32_t to = catalog_message(census->explorer.catalog, world->messages[i])->to;
        note_move(census, world->members[to - 1], (struct input){INPUT_MESSAGE, world->messages[i]});
    }
    census->class_count += add(census->classes, world_hash(&census->explorer, world, true));
    assert_true(census->count < 1 << 19);
    MEM_GROW(census->worlds, census->count, census->capacity);
    census->worlds[census->count++] = *world;
}

static struct census *take_census(const struct bounds *bounds, bool symmetric)
{
    struct catalog *catalog = catalog_new(bounds);
    struct census *census = mem_alloc_zero(sizeof *census);
    census->explorer = (struct explorer){bounds, catalog, catalog_reader_new(catalog), count_world, census};
    census->symmetric = symmetric;
    struct step first;
    world_begin(&census->explorer, &first);
    count_world(census, &first);
    for (size_t i = 0; i < census->count; i++) {
        struct world world = census->worlds[i];
        world_expand(&census->explorer, &world);
    }
    return census;
}

static void census_free(struct census *census)
{
    catalog_reader_free(census->explorer.reader);
    catalog_free(census->explorer.catalog);
    mem_free(census->worlds);
    mem_free(census->moves);
    mem_free(census);
}

/* Rebuilds the member from the inputs by which the catalog first reached it. */
static struct member *make_member(const struct explorer *explorer, uint32_t number)
{
    const struct known_member *known = catalog_member(explorer->catalog, number);
    if (known->parent == 0) return member_new(explorer->bounds, known->input.argument);
    struct member *member = make_member(explorer, known->parent);
    compare(explorer, member, known->parent, known->input);
    return member;
}

/* Random walks miss rare states. So within small bounds, each input that leads to a digest is followed by each input
   that a member with this digest can receive. */
TEST(test_all_paths_to_a_digest_behave_equally)
{
    static const struct bounds small[] = {
        {3, .terms = 2, .messages = 1},
        {3, .terms = 1, .crashes = 1, .slow_disks = 1, .messages = 1},
    };
    for (const struct bounds *bounds = small; bounds < small + sizeof small / sizeof small[0]; bounds++) {
        struct census *census = take_census(bounds, true);
        const struct move *end = census->moves + census->move_count;
        for (const struct move *first = census->moves; first < end; first++) {
            struct member *member = make_member(&census->explorer, first->before);
            uint32_t number = compare(&census->explorer, member, first->before, first->input);
            for (const struct move *second = census->moves; second < end; second++) {
                if (second->before == number) compare_copy(&census->explorer, member, number, second->input);
            }
            member_free(member);
        }
        census_free(census);
    }
}

/* With symmetry, the search must visit one world of each class. Neither threads nor the disk may change the count. */
TEST(test_search_counts_as_a_plain_one)
{
    static const struct bounds small[] = {
        {3, .terms = 1, .reads = 1, .messages = 1, .transfers = true},
        {3, .terms = 1, .crashes = 1, .slow_disks = 1, .messages = 1},
        {3, .terms = 1, .messages = 12, .repeats = true, .prompt = true},
    };
    for (const struct bounds *bounds = small; bounds < small + sizeof small / sizeof small[0]; bounds++) {
        assert_true(world_is_symmetric(bounds));
        struct census *census = take_census(bounds, false);
        assert_true(census->count > 5 * census->class_count);

        for (int symmetric = 0; symmetric <= 1; symmetric++) {
            struct search_options options = {UINT16_MAX, symmetric, .threads = 3, .frontier_bytes = 20000};
            struct search_report report;
            struct catalog *catalog = catalog_new(bounds);
            search(bounds, catalog, &options, &report);
            catalog_free(catalog);
            assert_true(report.is_complete && report.spilled_bytes > 0);
            assert_int_equal(report.states, symmetric ? census->class_count : census->count);
        }
        census_free(census);
    }
}
