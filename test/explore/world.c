#include "world.h"

#include "base/check.h"
#include "base/random.h"

size_t world_bytes(const struct bounds *bounds)
{
    return offsetof(struct world, messages) + bounds->messages * sizeof(uint32_t);
}

static const struct member_view *view_of(const struct explorer *explorer, const struct world *world, uint32_t id)
{
    return &catalog_member(explorer->catalog, world->members[id - 1])->view;
}

static bool has(node_set nodes, uint32_t id)
{
    return (nodes >> id & 1) != 0;
}

static bool are_connected(const struct world *world, uint32_t a, uint32_t b)
{
    return !has(world->unmet[a - 1], b) && !has(world->unmet[b - 1], a);
}

/* ---- the rules (dissertation, figure 3.2; raft.h) ---- */

/* Returns true if both logs are equal up to `index`. */
static bool agree(const struct log_view *a, const struct log_view *b, uint32_t index)
{
    return a->terms[index] == b->terms[index] && a->chains[index] == b->chains[index];
}

static bool logs_match(const struct log_view *a, const struct log_view *b)
{
    for (uint32_t index = 1; index <= a->last_index; index++) {
        if (a->terms[index] == b->terms[index] && a->chains[index] != b->chains[index]) return false;
    }
    return true;
}

static rule_set check_leaders(const struct explorer *explorer, const struct world *world)
{
    for (uint32_t id = 1; id <= explorer->bounds->nodes; id++) {
        const struct member_view *member = view_of(explorer, world, id);
        for (uint32_t index = 1; member->role == RAFT_LEADER && index <= world->past.commit; index++) {
            bool is_later = member->term > world->past.committed_in[index];
            if (is_later && member->log.terms[index] != world->past.terms[index]) return RULE(LEADER_COMPLETENESS);
        }
    }
    return 0;
}

/* Checks a leader whose commit index has just advanced. The leader may count a member that has since lost the entry, if
   it can't know that yet. */
static rule_set check_commit(const struct explorer *explorer, const struct world *world, uint32_t leader_id)
{
    const struct member_view *leader = view_of(explorer, world, leader_id);
    int voters = 0, holders = 0, recovered = 0;
    for (uint32_t id = 1; id <= explorer->bounds->nodes; id++) {
        if (!has(leader->voters, id)) continue;
        const struct member_view *voter = view_of(explorer, world, id);
        bool excused = world->past.corruptions > 0 && has(world->unmet[leader_id - 1], id);
        bool holds = agree(&voter->disk, &leader->log, leader->commit);
        voters++;
        holders += excused || holds;
        recovered += excused || (holds && !voter->recovering);
    }
    if (2 * holders <= voters) return RULE(DURABLE_COMMIT);
    return 2 * recovered <= voters ? RULE(RECOVERING) : 0;
}

static rule_set note_commit(struct world *world, const struct member_view *member)
{
    for (uint32_t index = 1; index <= member->commit; index++) {
        if (index > world->past.commit) {
            world->past.commit++;
            world->past.terms[index] = member->log.terms[index];
            world->past.committed_in[index] = member->term;
        }
        if (world->past.terms[index] != member->log.terms[index]) return RULE(STATE_MACHINE_SAFETY);
        if (member->role == RAFT_LEADER && member->term < world->past.committed_in[index]) {
            world->past.committed_in[index] = member->term;
        }
    }
    return 0;
}

/* A member may stop recovering only once its disk has every entry that was committed at the time of the corruption. If
   several members recover at once, the first corruption counts. */
static rule_set check_recovery(const struct explorer *explorer, struct world *world, const struct member_view *member)
{
    uint32_t recovering = 0;
    for (uint32_t id = 1; id <= explorer->bounds->nodes; id++) recovering += view_of(explorer, world, id)->recovering;
    uint8_t owed = world->past.owed;
    if (member->recovering) {
        if (recovering == 1) world->past.owed = world->past.commit;
        return 0;
    }
    if (recovering == 0) world->past.owed = 0;
    return member->disk.terms[owed] == world->past.terms[owed] ? 0 : RULE(RECOVERING);
}

/* Checks all rules that this member's step can affect, and updates the world's history. */
static rule_set check_rules(const struct explorer *explorer, struct world *world, uint32_t id,
                            const struct member_view *before)
{
    const struct member_view *member = view_of(explorer, world, id);
    bool leads = member->role == RAFT_LEADER, is_elected = leads && before->role != RAFT_LEADER;
    bool log_changed = memcmp(&member->log, &before->log, sizeof member->log) != 0;
    rule_set broken = 0;
    if (is_elected) {
        if (has(world->past.led_terms, member->term)) broken |= RULE(ELECTION_SAFETY);
        world->past.led_terms |= (uint8_t)(1u << member->term);
    }
    if (leads && !agree(&member->log, &before->log, before->log.last_index)) broken |= RULE(LEADER_APPEND_ONLY);
    for (uint32_t other = 1; log_changed && other <= explorer->bounds->nodes; other++) {
        const struct member_view *view = view_of(explorer, world, other);
        if (!logs_match(&member->log, &view->log) || !logs_match(&member->log, &view->disk))
            broken |= RULE(LOG_MATCHING);
    }
    if (member->recovering != before->recovering) broken |= check_recovery(explorer, world, member);
    bool commits = member->commit > before->commit;
    if (commits || log_changed) broken |= note_commit(world, member);
    if (commits && leads) broken |= check_commit(explorer, world, id);
    if (commits || log_changed || is_elected) broken |= check_leaders(explorer, world);
    return broken;
}

/* ---- one input at one member ---- */

static void send_message(const struct explorer *explorer, struct world *world, uint32_t number)
{
    const struct known_message *message = catalog_message(explorer->catalog, number);
    if (!are_connected(world, message->from, message->to)) return;
    for (uint32_t i = 0; i < world->message_count; i++) {
        if (world->messages[i] == number) return;
    }
    CHECK(world->message_count < sizeof world->messages / sizeof world->messages[0]);
    world->messages[world->message_count++] = number;
}

static bool is_ignored(const struct explorer *explorer, uint32_t member, struct input input)
{
    const struct outcome *outcome = catalog_step(explorer->reader, member, input);
    return outcome->member == member && outcome->message_count == 0 && outcome->broken == 0 && !outcome->completes_read;
}

/* Adds the move to the step. Returns false if the step has exceeded the bounds. */
static bool move(const struct explorer *explorer, struct step *step, uint32_t id, enum input_kind kind,
                 uint32_t argument)
{
    struct world *world = &step->world;
    struct input input = {kind, argument};
    const struct member_view *before = view_of(explorer, world, id);
    const struct outcome *outcome = catalog_step(explorer->reader, world->members[id - 1], input);
    CHECK(step->move_count < STEP_MOVES_MAX);
    step->moves[step->move_count++] = (struct move){id, world->members[id - 1], input};
    step->broken |= outcome->broken;
    if (outcome->member == 0) {
        step->is_last = true;
        if (step->broken != 0) explorer->on_step(explorer->user, step);
        return false;
    }
    world->members[id - 1] = outcome->member;
    for (uint32_t i = 0; i < outcome->message_count; i++) send_message(explorer, world, outcome->messages[i]);
    for (uint32_t read = 0; read < world->past.reads; read++) {
        if (outcome->read_indexes[read] == READ_WAITS) continue;
        if (outcome->read_indexes[read] < world->past.read_floors[read]) step->broken |= RULE(FRESH_READ);
        world->past.read_floors[read] = 0;
    }
    step->broken |= check_rules(explorer, world, id, before);
    return true;
}

/* ---- the end of a step: restoring the bounds ---- */

static struct step *copy_step(struct step *to, const struct step *from)
{
    return memcpy(to, from, offsetof(struct step, moves) + from->move_count * sizeof from->moves[0]);
}

/* Enumerates the subsets of messages of the largest size that the bounds allow. The first `kept` messages are already
   chosen, and the next is chosen from index `next` on. */
static void lose_messages(const struct explorer *explorer, const struct world *all, struct step *step, uint32_t kept,
                          uint32_t next)
{
    uint32_t wanted = (uint32_t)explorer->bounds->messages;
    if (kept == wanted) {
        step->world.message_count = (uint8_t)kept;
        explorer->on_step(explorer->user, step);
        return;
    }
    for (uint32_t i = next; i + wanted - kept <= all->message_count; i++) {
        step->world.messages[kept] = all->messages[i];
        lose_messages(explorer, all, step, kept + 1, i + 1);
    }
}

static bool is_busy(const struct member_view *member)
{
    return member->saves || member->writes;
}

/* Completes log reads, which never stay in flight. If `all` is true, completes saves and writes as well. */
static bool let_disk_work(const struct explorer *explorer, struct step *step, uint32_t id, bool all)
{
    while (true) {
        const struct member_view *member = view_of(explorer, &step->world, id);
        if (!member->reads_log && !(all && is_busy(member))) return true;
        enum input_kind kind = member->reads_log ? INPUT_LOG_READ : member->saves ? INPUT_SAVED : INPUT_WRITTEN;
        if (!move(explorer, step, id, kind, 0)) return false;
    }
}

static void finish(const struct explorer *explorer, struct step *step);

/* Branches on which busy disk completes its I/O. Returns false if no disk has to. */
static bool limit_busy_disks(const struct explorer *explorer, const struct step *step)
{
    node_set busy = 0;
    for (uint32_t id = 1; id <= explorer->bounds->nodes; id++) {
        busy |= (node_set)(is_busy(view_of(explorer, &step->world, id)) << id);
    }
    if ((uint64_t)__builtin_popcount(busy) <= explorer->bounds->slow_disks) return false;
    for (uint32_t id = 1; id <= explorer->bounds->nodes; id++) {
        struct step choice;
        if (has(busy, id) && let_disk_work(explorer, copy_step(&choice, step), id, true)) finish(explorer, &choice);
    }
    return true;
}

static uint32_t take_message(struct world *world, uint32_t position)
{
    uint32_t number = world->messages[position];
    world->messages[position] = world->messages[--world->message_count];
    return number;
}

static void deliver_now(const struct explorer *explorer, const struct step *step, uint32_t position)
{
    struct step choice;
    uint32_t number = take_message(&copy_step(&choice, step)->world, position);
    if (move(explorer, &choice, catalog_message(explorer->catalog, number)->to, INPUT_MESSAGE, number))
        finish(explorer, &choice);
}

/* Branches on all combinations of PreVotes and responses that can arrive now. Leaves `step` unchanged for the case that
   all are lost. The requests go to different members, so one order is enough. */
static void settle_prevotes(const struct explorer *explorer, struct step *step)
{
    struct world *world = &step->world;
    for (uint32_t i = world->message_count; i-- > 0;) {
        if (catalog_message(explorer->catalog, world->messages[i])->type != PEER_PREVOTE) continue;
        deliver_now(explorer, step, i);
        take_message(world, i);
    }
    for (uint32_t i = 0; i < world->message_count; i++) {
        if (catalog_message(explorer->catalog, world->messages[i])->type == PEER_PREVOTE_REPLY)
            deliver_now(explorer, step, i);
    }
    for (uint32_t i = world->message_count; i-- > 0;) {
        if (catalog_message(explorer->catalog, world->messages[i])->type == PEER_PREVOTE_REPLY) take_message(world, i);
    }
}

static void lose_ignored_messages(const struct explorer *explorer, struct world *world)
{
    uint8_t kept = 0;
    for (uint32_t i = 0; i < world->message_count; i++) {
        uint32_t number = world->messages[i];
        uint32_t receiver = world->members[catalog_message(explorer->catalog, number)->to - 1];
        if (!is_ignored(explorer, receiver, (struct input){INPUT_MESSAGE, number})) world->messages[kept++] = number;
    }
    world->message_count = kept;
}

static void finish(const struct explorer *explorer, struct step *step)
{
    const struct bounds *bounds = explorer->bounds;
    for (uint32_t id = 1; id <= bounds->nodes; id++) {
        if (!let_disk_work(explorer, step, id, bounds->slow_disks == 0)) return;
    }
    if (limit_busy_disks(explorer, step)) return;
    if (bounds->prompt) {
        settle_prevotes(explorer, step);
        lose_ignored_messages(explorer, &step->world);
    }
    if (step->world.message_count > bounds->messages) {
        struct world all = step->world;
        lose_messages(explorer, &all, step, 0, 0);
    } else {
        explorer->on_step(explorer->user, step);
    }
}

/* ---- the possible steps ---- */

static struct step *begin(struct step *step, const struct world *world)
{
    step->world = *world;
    step->broken = 0;
    step->is_last = false;
    step->move_count = 0;
    return step;
}

/* An input that the member ignores is skipped, because every later state is also reachable without it. */
static void try_input(const struct explorer *explorer, struct step *step, uint32_t id, enum input_kind kind,
                      uint32_t argument)
{
    if (is_ignored(explorer, step->world.members[id - 1], (struct input){kind, argument})) return;
    if (move(explorer, step, id, kind, argument)) finish(explorer, step);
}

/* Drops the messages between `a` and any of `others`. */
static void cut(const struct explorer *explorer, struct world *world, uint32_t a, node_set others)
{
    uint8_t kept = 0;
    for (uint32_t i = 0; i < world->message_count; i++) {
        const struct known_message *message = catalog_message(explorer->catalog, world->messages[i]);
        bool is_lost =
            (message->from == a && has(others, message->to)) || (message->to == a && has(others, message->from));
        if (!is_lost) world->messages[kept++] = world->messages[i];
    }
    world->message_count = kept;
}

/* A hello carries the sender's durable term. */
static bool connect_pair(const struct explorer *explorer, struct step *step, uint32_t a, uint32_t b)
{
    struct world *world = &step->world;
    uint32_t to_a = HELLO(b, view_of(explorer, world, b)->disk_term, has(world->unmet[a - 1], b));
    uint32_t to_b = HELLO(a, view_of(explorer, world, a)->disk_term, has(world->unmet[b - 1], a));
    cut(explorer, world, a, (node_set)(1u << b));
    world->unmet[a - 1] &= (node_set) ~(1u << b);
    world->unmet[b - 1] &= (node_set) ~(1u << a);
    return move(explorer, step, a, INPUT_HELLO, to_a) && move(explorer, step, b, INPUT_HELLO, to_b);
}

static void forget_incarnation(const struct explorer *explorer, struct world *world, uint32_t id)
{
    for (uint32_t other = 1; other <= explorer->bounds->nodes; other++) {
        if (other == id) continue;
        world->unmet[other - 1] |= (node_set)(1u << id);
        world->unmet[id - 1] |= (node_set)(1u << other);
    }
    cut(explorer, world, id, world->unmet[id - 1]);
}

static void try_faults(const struct explorer *explorer, const struct world *world, uint32_t id)
{
    const struct bounds *bounds = explorer->bounds;
    bool may_crash = world->past.crashes < bounds->crashes;
    struct step step;
    for (uint32_t other = id + 1; other <= bounds->nodes; other++) {
        bool breaks = are_connected(world, id, other);
        if (breaks && !may_crash) continue;
        begin(&step, world)->world.past.crashes += breaks;
        if (connect_pair(explorer, &step, id, other)) finish(explorer, &step);
    }
    for (enum corruption corruption = CORRUPTION_NONE; may_crash && corruption <= CORRUPTION_WIPED; corruption++) {
        if (corruption != CORRUPTION_NONE && world->past.corruptions == bounds->corruptions) break;
        bool needs_entry = corruption == CORRUPTION_LAST_ENTRY || corruption == CORRUPTION_UNKNOWN_END;
        if (needs_entry && view_of(explorer, world, id)->disk.last_index == 0) continue;
        begin(&step, world)->world.past.crashes++;
        step.world.past.corruptions += corruption != CORRUPTION_NONE;
        forget_incarnation(explorer, &step.world, id);
        if (move(explorer, &step, id, INPUT_RESTART, corruption)) finish(explorer, &step);
    }
}

static void try_member(const struct explorer *explorer, const struct world *world, uint32_t id)
{
    const struct bounds *bounds = explorer->bounds;
    const struct member_view *member = view_of(explorer, world, id);
    bool leads = member->role == RAFT_LEADER;
    struct step step;
    if (leads || member->term < bounds->terms) try_input(explorer, begin(&step, world), id, INPUT_TIMEOUT, 0);
    if (leads) try_input(explorer, begin(&step, world), id, INPUT_HEARTBEAT, 0);
    if (member->saves) try_input(explorer, begin(&step, world), id, INPUT_SAVED, 0);
    if (member->writes) try_input(explorer, begin(&step, world), id, INPUT_WRITTEN, 0);
    if (member->may_propose) try_input(explorer, begin(&step, world), id, INPUT_PROPOSE, 0);
    if (world->past.reads < bounds->reads) {
        begin(&step, world)->world.past.read_floors[world->past.reads] = world->past.commit;
        try_input(explorer, &step, id, INPUT_READ, ++step.world.past.reads);
    }
    for (uint32_t other = 1; leads && other <= bounds->nodes; other++) {
        if (has(member->may_change, other)) try_input(explorer, begin(&step, world), id, INPUT_CHANGE, other);
        if (bounds->transfers && other != id) try_input(explorer, begin(&step, world), id, INPUT_TRANSFER, other);
    }
}

void world_expand(const struct explorer *explorer, const struct world *world)
{
    struct step step;
    for (uint32_t i = 0; i < world->message_count; i++) {
        begin(&step, world);
        if (!explorer->bounds->repeats) take_message(&step.world, i);
        try_input(explorer, &step, catalog_message(explorer->catalog, world->messages[i])->to, INPUT_MESSAGE,
                  world->messages[i]);
    }
    for (uint32_t id = 1; id <= explorer->bounds->nodes; id++) try_member(explorer, world, id);
    for (uint32_t id = 1; id <= explorer->bounds->nodes; id++) try_faults(explorer, world, id);
}

struct wanted_step {
    uint32_t position, count;
    struct step *out;
};

static void keep_wanted_step(void *user, const struct step *step)
{
    struct wanted_step *wanted = user;
    if (wanted->count++ == wanted->position) copy_step(wanted->out, step);
}

uint32_t world_step(const struct explorer *explorer, const struct world *world, uint32_t position, struct step *out)
{
    struct wanted_step wanted = {.position = position, .out = out};
    struct explorer finder = *explorer;
    finder.on_step = keep_wanted_step;
    finder.user = &wanted;
    world_expand(&finder, world);
    return wanted.count;
}

void world_begin(const struct explorer *explorer, struct step *out)
{
    *out = (struct step){0};
    uint32_t nodes = (uint32_t)explorer->bounds->nodes;
    for (uint32_t id = 1; id <= nodes; id++) {
        out->world.members[id - 1] = id;
        forget_incarnation(explorer, &out->world, id);
    }
    for (uint32_t a = 1; a <= nodes; a++) {
        for (uint32_t b = a + 1; b <= nodes; b++) CHECK(connect_pair(explorer, out, a, b));
    }
}

/* ---- hashes ---- */

bool world_is_symmetric(const struct bounds *bounds)
{
    bool are_alike = bounds->nodes - bounds->spare - bounds->learners >= 3 && !bounds->witness;
    return are_alike && bounds->changes == 0 && bounds->reads + bounds->corruptions <= 1;
}

uint64_t world_hash(const struct explorer *explorer, const struct world *world, bool symmetric)
{
    uint64_t sums[NAMINGS] = {0};
    uint32_t nodes = (uint32_t)explorer->bounds->nodes;
    for (uint32_t id = 1; id <= nodes; id++) {
        const uint64_t *digests = catalog_member(explorer->catalog, world->members[id - 1])->digests;
        for (uint32_t n = 0; n < NAMINGS; n++) sums[n] += digests[n];
        for (uint32_t other = 1; world->unmet[id - 1] != 0 && other <= nodes; other++) {
            for (uint32_t n = 0; has(world->unmet[id - 1], other) && n < NAMINGS; n++) {
                sums[n] += 1ull << (namings[n][id] * 8 + namings[n][other]);
            }
        }
    }
    for (uint32_t i = 0; i < world->message_count; i++) {
        const uint64_t *digests = catalog_message(explorer->catalog, world->messages[i])->digests;
        for (uint32_t n = 0; n < NAMINGS; n++) sums[n] += digests[n];
    }
    uint64_t least = sums[0];
    for (uint32_t n = 1; symmetric && n < NAMINGS; n++) least = sums[n] < least ? sums[n] : least;
    return bytes_hash(bytes_of(&world->past, sizeof world->past), least);
}
