#include "counterexample.h"

#include <inttypes.h>

#include "../unit/harness/harness.h"
#include "../unit/harness/script.h"
#include "base/mem.h"

struct writer {
    struct explorer explorer;
    struct move *moves;
    uint32_t move_count;
    /* The messages in flight in the harness. This includes the lost ones, which are never delivered. */
    uint32_t *network;
    uint32_t network_count, network_capacity;
    struct buffer text;
};

static const struct known_message *message_of(const struct writer *writer, uint32_t number)
{
    return catalog_message(writer->explorer.catalog, number);
}

static void add_message(struct writer *writer, uint32_t number)
{
    MEM_GROW(writer->network, writer->network_count, writer->network_capacity);
    writer->network[writer->network_count++] = number;
}

/* Forgets the messages between `a` and `b`, or between `a` and all others if `b` is 0. */
static void lose_between(struct writer *writer, uint32_t a, uint32_t b)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < writer->network_count; i++) {
        const struct known_message *message = message_of(writer, writer->network[i]);
        uint32_t other = message->from == a ? message->to : message->from;
        bool is_lost = (message->from == a || message->to == a) && (b == 0 || other == b);
        if (!is_lost) writer->network[kept++] = writer->network[i];
    }
    writer->network_count = kept;
}

static void write_delivery(struct writer *writer, uint32_t at)
{
    uint32_t number = writer->moves[at].input.argument, skip = 0, position = 0, copies = 0;
    const struct known_message *message = message_of(writer, number);
    for (uint32_t i = writer->network_count; i-- > 0;) {
        const struct known_message *other = message_of(writer, writer->network[i]);
        skip += other->from == message->from && other->to == message->to && other->type == message->type;
        if (writer->network[i] != number) continue;
        position = i;
        skip = 0;
        copies++;
    }
    bool comes_again = false;
    for (uint32_t i = at + 1; i < writer->move_count; i++) {
        comes_again |= writer->moves[i].input.kind == INPUT_MESSAGE && writer->moves[i].input.argument == number;
    }
    for (bool repeats = comes_again && copies == 1 && writer->explorer.bounds->repeats;; repeats = false) {
        buffer_append_format(&writer->text, "%s %u->%u %s 1", repeats ? "duplicate" : "deliver", message->from,
                             message->to, peer_message_type_name(message->type));
        buffer_append_format(&writer->text, skip > 0 ? " skip=%u\n" : "\n", skip);
        if (!repeats) break;
        add_message(writer, number);
    }
    memmove(writer->network + position, writer->network + position + 1,
            (--writer->network_count - position) * sizeof writer->network[0]);
}

static void write_change(struct writer *writer, const struct move *move, const struct member_view *leader)
{
    uint32_t voters = leader->voters ^ 1u << move->input.argument, learners = leader->learners & ~voters;
    char separator = ' ';
    buffer_append_format(&writer->text, "members %u", move->id);
    for (uint32_t id = 1; id <= EXPLORE_NODES_MAX; id++) {
        if (((voters | learners) >> id & 1) == 0) continue;
        buffer_append_format(&writer->text, (voters >> id & 1) != 0 ? "%c%u" : "%c(%u)", separator, id);
        separator = ',';
    }
    buffer_append_byte(&writer->text, '\n');
}

/* The harness connects a member as it starts, unless it is isolated. */
static void write_restart(struct writer *writer, const struct move *move, const struct member_view *member)
{
    struct buffer *text = &writer->text;
    enum corruption corruption = move->input.argument;
    buffer_append_format(text, "crash %u silently\n", move->id);
    if (corruption == CORRUPTION_WIPED) {
        buffer_append_format(text, "wipe %u\n", move->id);
    } else if (corruption != CORRUPTION_NONE) {
        buffer_append_format(text, "corrupt %u %u%s\n", move->id, member->disk.last_index,
                             corruption == CORRUPTION_UNKNOWN_END ? " unknown" : "");
    }
    buffer_append_format(text, "isolate %u\nstart %u\nheal\n", move->id, move->id);
    lose_between(writer, move->id, 0);
}

static void write_move(struct writer *writer, uint32_t at)
{
    const struct move *move = &writer->moves[at];
    const struct member_view *member = &catalog_member(writer->explorer.catalog, move->before)->view;
    struct buffer *text = &writer->text;
    uint32_t id = move->id, argument = move->input.argument;
    switch ((enum input_kind)move->input.kind) {
    case INPUT_TIMEOUT:
        buffer_append_format(text, "hurry %u %" PRId64 "\n", id,
                             (int64_t)(2 * HARNESS_ELECTION_TIMEOUT / TIME_NS_PER_MS));
        break;
    case INPUT_HEARTBEAT:
        buffer_append_format(text, "hurry %u %" PRId64 "\n", id, (int64_t)(HARNESS_HEARTBEAT / TIME_NS_PER_MS));
        break;
    case INPUT_MESSAGE:
        write_delivery(writer, at);
        break;
    case INPUT_SAVED:
        buffer_append_format(text, "save %u\n", id);
        break;
    case INPUT_WRITTEN:
        buffer_append_format(text, "write %u\n", id);
        break;
    case INPUT_LOG_READ:
        buffer_append_format(text, "read-log %u\n", id);
        break;
    case INPUT_PROPOSE:
        buffer_append_format(text, "propose %u a\n", id);
        break;
    case INPUT_READ:
        buffer_append_format(text, "read %u\n", id);
        break;
    case INPUT_TRANSFER:
        buffer_append_format(text, "transfer %u %u\n", id, argument);
        break;
    case INPUT_CHANGE:
        write_change(writer, move, member);
        break;
    case INPUT_RESTART:
        write_restart(writer, move, member);
        break;
    case INPUT_HELLO: /* one command covers both sides; the lower ID moves first */
        if (id > HELLO_PEER(argument)) break;
        buffer_append_format(text, "connect %u %u\n", id, HELLO_PEER(argument));
        lose_between(writer, id, HELLO_PEER(argument));
        break;
    }
    const struct outcome *outcome = catalog_step(writer->explorer.reader, move->before, move->input);
    for (uint32_t i = 0; i < outcome->message_count; i++) add_message(writer, outcome->messages[i]);
}

static void write_cluster(const struct bounds *bounds, struct buffer *text)
{
    uint64_t initial_members = bounds->nodes - bounds->spare;
    buffer_append_format(text, "quietly cluster %" PRIu64, bounds->nodes);
    if (bounds->spare > 0) buffer_append_format(text, " initial=%" PRIu64, initial_members);
    if (bounds->learners > 0) buffer_append_format(text, " learners=%" PRIu64, bounds->learners);
    if (bounds->witness) buffer_append_format(text, " witness=%" PRIu64, initial_members - bounds->learners);
    buffer_append_string(text, bounds->single_entries ? " append=1\n" : "\n");
}

struct second_opinion {
    struct buffer commands, traced, violations;
};

static void run_in_harness(void *argument)
{
    struct second_opinion *opinion = argument;
    script_run((char *)opinion->commands.data, &opinion->traced, &opinion->violations);
}

void counterexample_write_script(const struct bounds *bounds, struct catalog *catalog, const uint32_t *path,
                                 uint32_t length, struct buffer *out)
{
    struct writer writer = {.explorer = {.bounds = bounds, .catalog = catalog, .reader = catalog_reader_new(catalog)},
                            .moves = mem_alloc(length * STEP_MOVES_MAX * sizeof writer.moves[0])};
    struct step step;
    world_begin(&writer.explorer, &step);
    for (uint32_t i = 0; i < length; i++) {
        struct world world = step.world;
        world_step(&writer.explorer, &world, path[i], &step);
        for (uint32_t j = 0; j < step.move_count; j++) writer.moves[writer.move_count++] = step.moves[j];
    }
    write_cluster(bounds, &writer.text);
    for (uint32_t at = 0; at < writer.move_count; at++) write_move(&writer, at);
    buffer_append_string(&writer.text, "----\n");

    struct second_opinion opinion = {0};
    buffer_append(&opinion.commands, writer.text.data, writer.text.size);
    buffer_append_byte(&opinion.commands, 0);
    if (!survives(run_in_harness, &opinion)) {
        buffer_append(out, writer.text.data, writer.text.size);
        buffer_append_string(out, "\n# The harness agrees: an assertion fails\n");
    } else {
        buffer_append(out, opinion.traced.data, opinion.traced.size);
        buffer_append_string(out, opinion.violations.size > 0 ? "# The harness agrees: "
                                                              : "# The harness sees no violation\n");
        if (opinion.violations.size > 0) buffer_append(out, opinion.violations.data, opinion.violations.size);
    }
    buffer_free(&opinion.commands);
    buffer_free(&opinion.traced);
    buffer_free(&opinion.violations);
    buffer_free(&writer.text);
    mem_free(writer.network);
    mem_free(writer.moves);
    catalog_reader_free(writer.explorer.reader);
}
