/*
 * Commands that no member can read. Such commands are never proposed, whoever sends them. If such a command is in a log
 * anyway, all members skip it, continue, and agree.
 */

#include "../harness/requests.h"
#include "../quick.h"
#include "../txn_maker.h"
#include "../unit.h"
#include "base/mem.h"

#define TEXT(text) bytes_of_string(text)

static struct harness *new_harness(uint64_t seed)
{
    struct harness_options options = {.count = 3, .seed = seed, .any_commands = true};
    return harness_new(&options);
}

static void put(struct harness *harness, member_id id, const char *value)
{
    struct put_request request = {.key = TEXT("key"), .value = TEXT(value)};
    uint64_t number = harness_command(harness, id, command_put_request(&request));
    harness_stabilize(harness);
    requests_assert_done(harness, number, ERR_OK);
}

static struct replog_status status_of(const struct harness *harness, member_id id)
{
    struct replog_status status = replog_status(harness->members[id].replog);
    return status;
}

/* Checks that all three members serve, and have applied the same entries with the same results. */
static void assert_all_agree(struct harness *harness, const char *value)
{
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    struct replog_status first = status_of(harness, 1);
    for (member_id id = 1; id <= 3; id++) {
        struct replog_status status = status_of(harness, id);
        const struct store_record *record;
        assert_int_equal(status.raft.applied, first.raft.applied);
        assert_true(status.apply_hash == first.apply_hash);
        assert_false(status.diverged);
        assert_int_equal(store_get(kv_store(harness->members[id].kv), TEXT("key"), 0, &record), ERR_OK);
        assert_int_equal(store_record_compare_value(record, TEXT(value)), 0);
    }
}

/* ---- unreadable commands ---- */

static struct entry *with_payload(enum entry_type type, struct bytes payload)
{
    struct entry *entry = entry_new(type, payload.size);
    if (payload.size > 0) memcpy(entry_payload(entry), payload.data, payload.size);
    return entry;
}

static struct entry *with_byte(struct entry *entry, size_t offset, uint8_t value)
{
    entry_payload(entry)[offset] = value;
    return entry;
}

static void append(struct log_disk *disk, struct entry *entry)
{
    log_disk_append(disk, entry, log_disk_term_at(disk, disk->last_index));
}

#define UNREADABLE_COUNT 9

/* Returns an invalid command: a random transaction, an incomplete one, unknown kinds and flags, sizes that don't fit,
   or leases without a TTL. */
static struct entry *unreadable(unsigned number)
{
    struct txn_op op = {.kind = TXN_PUT, .put = {.key = TEXT("key"), .value = TEXT("bad")}};
    struct txn txn = {.success = &op, .success_count = 1};
    struct entry *entry, *cut;
    switch (number) {
    case 0:
        return command_txn_of_bytes(TEXT("garbage"));
    case 1:
        entry = command_txn(&txn);
        cut = with_payload(ENTRY_COMMAND, bytes_of(entry_payload(entry), entry_payload_bytes(entry).size - 1));
        entry_unref(entry);
        return cut;
    case 2:
        return with_byte(command_delete(TEXT("key")), 24, 200);
    case 3:
        return with_byte(command_delete(TEXT("key")), 24, 0);
    case 4:
        return with_byte(command_delete(TEXT("key")), 25, 0x80);
    case 5:
        return with_byte(command_delete(TEXT("key")), 28, 200);
    case 6:
        return command_lease_grant(7, -1);
    case 7:
        return command_lease_checkpoint(bytes_of("\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0", COMMAND_CHECKPOINT_ITEM_BYTES));
    default: /* an empty transaction */
        return command_txn_of_bytes(bytes_of(NULL, 0));
    }
}

/* The client gets an error, and the log doesn't get the command. */
TEST(test_none_is_proposed)
{
    struct harness *harness = new_harness(1);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    put(harness, leader, "before");
    raft_index last_index = status_of(harness, leader).raft.last_index;
    for (unsigned i = 0; i < UNREADABLE_COUNT; i++) {
        uint64_t own = harness_command(harness, leader, unreadable(i));
        uint64_t forwarded = harness_command(harness, follower, unreadable(i));
        harness_stabilize(harness);
        requests_assert_done(harness, own, ERR_BAD_REQUEST);
        requests_assert_done(harness, forwarded, ERR_BAD_REQUEST);
    }
    assert_int_equal(status_of(harness, leader).raft.last_index, last_index);
    put(harness, follower, "after");
    assert_all_agree(harness, "after");
    requests_end(harness);
}

/* Such an entry may come from an older version without this check, or from a memory error before the checksum was
   computed. */
TEST(test_all_members_skip_it_in_a_log)
{
    struct harness *harness = new_harness(2);
    put(harness, harness_elect(harness), "before");
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    for (member_id id = 1; id <= 3; id++) harness_crash(harness, id, true);
    for (member_id id = 1; id <= 3; id++) {
        struct log_disk *disk = &harness->members[id].disk;
        for (unsigned i = 0; i < UNREADABLE_COUNT; i++) {
            struct entry *entry = unreadable(i);
            entry_set_identity(entry, &(struct entry_identity){1, 1, 1000 + i});
            append(disk, entry);
        }
        append(disk, with_payload(ENTRY_COMMAND, TEXT("short")));
        append(disk, command_delete(TEXT("key"))); /* it has no identity */
        append(disk, with_payload(ENTRY_MEMBERSHIP, TEXT("an identity, and then no configuration")));
    }
    for (unsigned start = 0; start < 2; start++) {
        member_id leader = harness_elect(harness);
        harness_run(harness, 3 * HARNESS_HEARTBEAT);
        for (member_id id = 1; id <= 3; id++) {
            assert_int_equal(status_of(harness, id).entries_skipped, UNREADABLE_COUNT + 3);
        }
        assert_all_agree(harness, start == 0 ? "before" : "after");
        put(harness, leader, "after");
        assert_all_agree(harness, "after");
        for (member_id id = 1; id <= 3 && start == 0; id++) harness_crash(harness, id, true);
    }
    requests_end(harness);
}

/* ---- random input ---- */

/* Returns a command of any kind. Most of them are valid. */
static struct entry *any_command(struct random *random, struct arena *arena)
{
    static const struct bytes keys[] = {
        {(const uint8_t *)"a", 1}, {(const uint8_t *)"b", 1}, {(const uint8_t *)"bc", 2}};
    struct txn_maker maker = {.random = random,
                              .arena = arena,
                              .keys = keys,
                              .key_count = ARRAY_COUNT(keys),
                              .revision_max = 100,
                              .lease_max = 5,
                              .list_max = 4,
                              .depth_max = 3,
                              .wild = random_below(random, 4) == 0};
    struct bytes key = keys[random_below(random, ARRAY_COUNT(keys))];
    uint64_t id = 1 + random_below(random, 5);
    uint8_t item[COMMAND_CHECKPOINT_ITEM_BYTES];
    struct txn txn;
    switch (random_below(random, 9)) {
    case 0:
        return command_put(key, TEXT("value"), random_below(random, 3));
    case 1:
        return command_delete(key);
    case 2:
        return command_compact((store_revision)(1 + random_below(random, 100)));
    case 3:
        return command_lease_grant(id, (int64_t)(1 + random_below(random, 1000)));
    case 4:
        return command_lease_revoke(id);
    case 5:
        put_u64(item, id);
        put_u64(item + 8, random_below(random, 100));
        return command_lease_checkpoint(bytes_of(item, sizeof item));
    case 6:
        return command_alarm(id, 1 + random_below(random, 3), false);
    default:
        txn = txn_maker_txn(&maker);
        return command_txn(&txn);
    }
}

/* Changes some bytes of the entry, or truncates it. The entry is moved. */
static struct entry *mutated(struct random *random, struct entry *entry)
{
    struct bytes payload = entry_payload_bytes(entry);
    size_t size = random_below(random, 4) == 0 ? random_below(random, (uint32_t)payload.size + 1) : payload.size;
    struct entry *other = with_payload(ENTRY_COMMAND, bytes_of(payload.data, size));
    entry_unref(entry);
    for (uint64_t changes = random_below(random, 4); changes > 0 && size > 0; changes--) {
        /* Half of the changes are in the header, after the identity. */
        size_t at = random_below(random, 2) == 0 ? 24 + random_below(random, 8) : random_below(random, (uint32_t)size);
        uint8_t value = (uint8_t)random_below(random, random_below(random, 2) == 0 ? 8 : 256);
        if (at < size) entry_payload(other)[at] = value;
    }
    return other;
}

/* Sends a command to the leader on behalf of a member that is down. Any admitted peer can do this. */
static void send_forward(struct harness *harness, member_id from, uint64_t sequence, struct entry *entry)
{
    uint64_t incarnation = harness->members[from].incarnation;
    if (entry_payload_bytes(entry).size >= COMMAND_HEADER_BYTES) {
        entry_set_identity(entry, &(struct entry_identity){from, incarnation, sequence});
    }
    struct peer_message message = {.type = PEER_FORWARD,
                                   .from = from,
                                   .to = harness_leader(harness),
                                   .forward = {.entry = entry, .incarnation = incarnation, .sequence = sequence}};
    harness_receive(harness, &message);
    harness_stabilize(harness);
    entry_unref(entry);
}

/* Any member may raise an alarm, which would then reject changes. */
static void disarm_all(struct harness *harness, member_id leader)
{
    const struct alarms *alarms = kv_alarms(harness->members[leader].kv);
    while (alarms->count > 0) {
        struct alarm alarm = alarms->items[0];
        uint64_t number = harness_command(harness, leader, command_alarm(alarm.member, alarm.type, false));
        harness_stabilize(harness);
        requests_assert_done(harness, number, ERR_OK);
    }
}

TEST(test_any_frame)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct harness *harness = new_harness(seed);
        struct random random;
        random_seed(&random, seed);
        struct arena arena = {0};
        member_id leader = harness_elect(harness), down = harness_follower(harness);
        put(harness, leader, "before");
        harness_crash(harness, down, true);
        for (uint64_t i = 0; i < 300; i++) {
            arena_reset(&arena);
            send_forward(harness, down, 1000 + i, mutated(&random, any_command(&random, &arena)));
        }
        disarm_all(harness, leader);
        harness_start(harness, down);
        harness_run(harness, 3000 * TIME_NS_PER_MS);
        put(harness, harness_leader(harness), "after");
        assert_all_agree(harness, "after");
        for (member_id id = 1; id <= 3; id++) assert_int_equal(status_of(harness, id).entries_skipped, 0);
        arena_free(&arena);
        requests_end(harness);
    }
}

/* The same commands in the members' logs, as an older version could have left them. Identities are random, too. */
TEST(test_any_log)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct harness *harness = new_harness(seed);
        struct random random;
        random_seed(&random, seed);
        struct arena arena = {0};
        put(harness, harness_elect(harness), "before");
        harness_run(harness, 3 * HARNESS_HEARTBEAT);
        for (member_id id = 1; id <= 3; id++) harness_crash(harness, id, true);
        for (uint64_t i = 0; i < 300; i++) {
            arena_reset(&arena);
            struct entry *entry = any_command(&random, &arena);
            entry_set_identity(entry,
                               &(struct entry_identity){random_below(&random, 50), random_below(&random, 3), 1000 + i});
            entry = mutated(&random, entry);
            struct bytes payload = entry_payload_bytes(entry);
            if (payload.size > 24 && entry_payload(entry)[24] == COMMAND_ALARM) entry_payload(entry)[24] = 0;
            for (member_id id = 1; id <= 3; id++) {
                append(&harness->members[id].disk, with_payload(ENTRY_COMMAND, payload));
            }
            entry_unref(entry);
        }
        put(harness, harness_elect(harness), "after");
        assert_all_agree(harness, "after");
        assert_true(status_of(harness, 1).entries_skipped > 10);
        assert_int_equal(harness_snapshot_begin(harness, 1), ERR_OK);
        while (!harness_snapshot_step(harness, 1)) continue; /* the file is also read back */
        arena_free(&arena);
        requests_end(harness);
    }
}

/* Sends any message. Its numbers are close to meaningful ones, and its entries may continue the log or not. */
static void send_any(struct harness *harness, struct random *random, struct arena *arena, member_id from, member_id to)
{
    struct replog_status status = status_of(harness, to);
    const struct log_disk *disk = &harness->members[to].disk;
    uint64_t numbers[] = {
        0, 1, status.raft.commit, status.raft.last_index, status.raft.term, UINT64_MAX, random_u64(random)};
#define ANY_NUMBER (numbers[random_below(random, ARRAY_COUNT(numbers))] + random_below(random, 3) - 1)
    Coracle__Peer__Message message = {
        .base = PROTOBUF_C_MESSAGE_INIT(&coracle__peer__message__descriptor),
        .type = (uint32_t)(1 + random_below(random, PEER_MESSAGE_TYPE_END - 1)),
        .from = from,
        .to = to,
        .term = random_below(random, 20) == 0 ? ANY_NUMBER : status.raft.term + random_below(random, 2),
        .index = ANY_NUMBER,
        .log_term = ANY_NUMBER,
        .commit = ANY_NUMBER,
        .rejected = random_below(random, 2),
        .transfer = random_below(random, 2),
        .recovering = random_below(random, 2),
        .reason = (uint32_t)random_below(random, ERROR_COUNT),
        .hint_index = ANY_NUMBER,
        .hint_term = ANY_NUMBER,
        .context = ANY_NUMBER,
        .incarnation = ANY_NUMBER,
        .hash_index = ANY_NUMBER,
        .apply_hash = ANY_NUMBER,
        .machine_0 = ANY_NUMBER,
        .machine_1 = ANY_NUMBER,
        .machine_2 = ANY_NUMBER,
        .disk_full = random_below(random, 2)};
    if (message.type == PEER_GOODBYE || message.type == PEER_SNAPSHOT) return;
    if (message.type == PEER_FORWARD) {
        message.entry_count = 1;
    } else if (message.type == PEER_APPEND && disk->last_index > disk->base_index) {
        message.entry_count = (uint32_t)random_below(random, 4);
        message.index = disk->last_index - random_below(random, 3) % (disk->last_index - disk->base_index);
        message.log_term = entry_term(log_disk_entry(disk, message.index));
    }
    uint32_t chain = message.type == PEER_APPEND && disk->last_index > disk->base_index
                         ? entry_chain(log_disk_entry(disk, message.index))
                         : 0;
    struct buffer records = {0};
    for (uint32_t i = 0; i < message.entry_count; i++) {
        struct entry *entry = mutated(random, any_command(random, arena));
        if (entry_payload_bytes(entry).size >= COMMAND_HEADER_BYTES)
            entry_set_identity(entry, &(struct entry_identity){from, message.incarnation, message.context});
        raft_term term = random_below(random, 10) == 0 ? ANY_NUMBER : message.term;
        entry_seal(entry, message.index + 1 + i, term, chain);
        chain = entry_chain(entry);
        buffer_append(&records, entry->record, entry->record_bytes);
        entry_unref(entry);
    }
    harness_receive_wire(harness, &message, buffer_bytes(&records));
    buffer_free(&records);
}

TEST(test_any_message)
{
    for (uint64_t seed = 1; seed <= 300; seed += quick_step(3)) {
        struct harness *harness = new_harness(seed);
        struct random random;
        random_seed(&random, seed);
        struct arena arena = {0};
        member_id leader = harness_elect(harness), down = harness_follower(harness);
        put(harness, leader, "before");
        harness_crash(harness, down, true);
        for (uint64_t i = 0; i < 100; i++) {
            arena_reset(&arena);
            send_any(harness, &random, &arena, down, random_below(&random, 2) == 0 ? leader : 6 - leader - down);
            if (random_below(&random, 2) == 0) harness_stabilize(harness);
            if (random_below(&random, 10) == 0) harness_run(harness, random_below(&random, 1000) * TIME_NS_PER_MS);
        }
        /* Members also survive a restart with the logs that these messages have left. */
        for (member_id id = 1; id <= 3; id++) harness_crash(harness, id, true);
        harness_start_all(harness);
        harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
        arena_free(&arena);
        harness_free(harness);
    }
}

/* If members accepted the highest possible term, they could never elect a leader again. */
TEST(test_a_term_that_no_election_reached)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), down = harness_follower(harness);
    put(harness, leader, "before");
    harness_crash(harness, down, true);
    for (member_id id = 1; id <= 3; id++) {
        struct peer_message message = {
            .type = PEER_VOTE, .from = down, .to = id, .term = UINT64_MAX, .vote = {.is_transfer = true}};
        if (id != down) harness_receive(harness, &message);
    }
    harness_start(harness, down);
    harness_run(harness, 5 * HARNESS_ELECTION_TIMEOUT);
    put(harness, harness_leader(harness), "after");
    assert_all_agree(harness, "after");
    requests_end(harness);
}
