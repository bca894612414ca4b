/*
 * snapshot_fixture.h - for tests of the snapshot store: a node with a store on a disk fixture, and a replog whose state
 * machine holds a string of bytes. The bytes identify the state, so that a test detects a mix of two states.
 */
#ifndef CORACLE_TEST_REPLOG_SNAPSHOT_FIXTURE_H
#define CORACLE_TEST_REPLOG_SNAPSHOT_FIXTURE_H

#include "replog/snapshot/snapshot_store.h"

#include <stdio.h>
#include <stdlib.h>

#include "../unit.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "disk_fixture.h"

#define DIRECTORY "/data/snapshot"
#define KIB 1024u
#define MIB (1024u * 1024)
#define LEADER 1
#define ENTRY_TERM 3

/* ---- the state machine ---- */

/* the machine's only type of chunk */
#define MACHINE_CHUNK 10

struct machine {
    struct buffer state;
    bool pinned;
    struct buffer pinned_state;
    size_t pinned_at;
    size_t chunk_bytes;
    bool loading;
    int64_t load_position;
    struct buffer load_state;
    enum error load_error;   /* the result for the next chunk */
    enum error finish_error; /* the result of validating the loaded state */
};

static inline uint64_t machine_apply(void *user, struct replog_entry *entry)
{
    (void)user;
    return entry->hash;
}

static inline void machine_snapshot_begin(void *user, struct snapshot_header *header)
{
    struct machine *machine = user;
    machine->pinned = true;
    machine->pinned_at = 0;
    buffer_clear(&machine->pinned_state);
    buffer_append(&machine->pinned_state, machine->state.data, machine->state.size);
    header->position = crc32c(0, machine->state.data, machine->state.size);
}

static inline void machine_snapshot_next(void *user, struct snapshot_writer *writer, struct buffer *out, bool *done)
{
    struct machine *machine = user;
    size_t left = machine->pinned_state.size - machine->pinned_at;
    size_t size = left < machine->chunk_bytes ? left : machine->chunk_bytes;
    snapshot_write_chunk(writer, MACHINE_CHUNK, bytes_of(machine->pinned_state.data + machine->pinned_at, size), out);
    machine->pinned_at += size;
    *done = machine->pinned_at == machine->pinned_state.size;
}

static inline void machine_snapshot_end(void *user)
{
    ((struct machine *)user)->pinned = false;
}

static inline bool machine_release(void *user)
{
    struct machine *machine = user;
    assert_false(machine->pinned);
    machine->state.size -= machine->state.size < 100 * KIB ? machine->state.size : 100 * KIB;
    return machine->state.size == 0;
}

static inline void machine_load_begin(void *user, const struct snapshot_header *header)
{
    struct machine *machine = user;
    assert_false(machine->pinned); /* the member makes no snapshot of its own while it installs one */
    machine->loading = true;
    machine->load_position = header->position;
    buffer_clear(&machine->load_state);
}

static inline enum error machine_load_chunk(void *user, uint8_t type, struct bytes payload)
{
    struct machine *machine = user;
    assert_int_equal(type, MACHINE_CHUNK);
    buffer_append(&machine->load_state, payload.data, payload.size);
    return machine->load_error;
}

static inline enum error machine_load_finish(void *user)
{
    const struct machine *machine = user;
    assert_int_equal(machine->load_position, crc32c(0, machine->load_state.data, machine->load_state.size));
    return machine->finish_error;
}

static inline void machine_load_take(void *user)
{
    struct machine *machine = user;
    struct buffer state = machine->state;
    machine->state = machine->load_state;
    machine->load_state = state;
    machine->loading = false;
}

static inline void machine_load_abandon(void *user)
{
    ((struct machine *)user)->loading = false;
}

static const struct replog_machine machine_functions = {
    .apply = machine_apply,
    .snapshot = {.begin = machine_snapshot_begin, .next = machine_snapshot_next, .end = machine_snapshot_end},
    .restore = {.release = machine_release,
                .begin = machine_load_begin,
                .chunk = machine_load_chunk,
                .finish = machine_load_finish,
                .commit = machine_load_take,
                .abort = machine_load_abandon},
};

/* ---- a node ---- */

struct mail {
    struct peer_message message; /* its data is a copy */
    struct mail *next;
};

struct node {
    struct disk_fixture disk_fixture;
    member_id self;
    time_ns now;
    struct snapshot_store *handler;
    struct replog *replog;
    struct machine machine; /* the log's state machine */
    struct replog_machine functions;
    struct mail *outbox;
    struct random random;
    unsigned made_count, not_made_count, failed_count, sent_count, rejected_count, received_count, installed_count,
        suspect_count;
    raft_index made_index, received_index, sent_index;
    uint64_t data_bytes_sent;
    char text[ERROR_TEXT_BYTES];
};

static inline void on_made(void *user, raft_index index, uint64_t size_bytes, time_ns began_at)
{
    (void)began_at;
    struct node *node = user;
    assert_int_equal(snapshot_store_current(node->handler)->index, index);
    assert_int_equal(snapshot_store_current(node->handler)->size_bytes, size_bytes);
    assert_int_equal(node->failed_count, 0);
    node->made_count++;
    node->made_index = index;
}

static inline void on_not_made(void *user, bool is_full, const char *text)
{
    (void)is_full;
    struct node *node = user;
    assert_true(text[0] != 0);
    node->not_made_count++;
    snprintf(node->text, sizeof node->text, "%s", text);
}

static inline void on_send(void *user, const struct peer_message *message)
{
    struct node *node = user;
    assert_int_equal(message->from, node->self);
    struct mail *mail = mem_alloc_zero(sizeof *mail);
    mail->message = *message;
    if (message->type == PEER_SNAPSHOT) {
        struct bytes data = message->snapshot.data;
        assert_in_range(data.size, 1, SNAPSHOT_SEND_BYTES);
        mail->message.snapshot.data.data = memcpy(mem_alloc(data.size), data.data, data.size);
        node->data_bytes_sent += data.size;
    }
    struct mail **at = &node->outbox;
    while (*at != NULL) at = &(*at)->next;
    *at = mail;
}

static inline void on_sent(void *user, member_id peer, raft_index index, bool rejected)
{
    struct node *node = user;
    assert_true(peer != 0);
    node->sent_count += !rejected;
    node->rejected_count += rejected;
    node->sent_index = index;
}

static inline void on_received(void *user, raft_index index, raft_term term, uint32_t chain)
{
    struct node *node = user;
    assert_int_equal(node->failed_count, 0);
    assert_true(node->machine.loading);
    assert_int_equal(term, ENTRY_TERM);
    assert_int_equal(replog_loaded_chain(node->replog), chain);
    node->received_count++;
    node->received_index = index;
}

static inline void on_failed(void *user, const char *text)
{
    struct node *node = user;
    node->failed_count++;
    snprintf(node->text, sizeof node->text, "%s", text);
}

static inline uint64_t on_entropy(void *user)
{
    return random_u64(&((struct node *)user)->random);
}

static inline void on_suspect(void *user)
{
    ((struct node *)user)->suspect_count++;
}

static inline time_ns on_now(void *user)
{
    return ((struct node *)user)->now;
}

static const struct snapshot_store_callbacks handler = {.made = on_made,
                                                        .not_made = on_not_made,
                                                        .send = on_send,
                                                        .sent = on_sent,
                                                        .received = on_received,
                                                        .failed = on_failed,
                                                        .entropy = on_entropy,
                                                        .now = on_now,
                                                        .suspect = on_suspect};

static inline void open_node(struct node *node)
{
    static const struct configuration members = {.count = 1, .items = {{.id = LEADER, .node_id = "five"}}};
    struct replog_config log_config = {.raft = {.self = LEADER,
                                                .members = &members,
                                                .election_timeout = 10,
                                                .heartbeat_interval = 1,
                                                .append_bytes_max = MIB,
                                                .inflight_bytes_max = MIB,
                                                .write_bytes_max = 4 << 20,
                                                .cache_bytes_max = MIB,
                                                .unapplied_bytes_max = MIB},
                                       .cluster_id = 7,
                                       .requests_max = 1,
                                       .apply_work_max = 1};
    node->machine.chunk_bytes = 200 * KIB;
    node->functions = machine_functions;
    node->replog = replog_new(&log_config, &node->functions, &node->machine, &logger_none);
    struct snapshot_store_config config = {.directory = DIRECTORY,
                                           .disk = &node->disk_fixture.disk.disk,
                                           .queue = &node->disk_fixture.queue,
                                           .logger = &node->disk_fixture.logger,
                                           .self = &node->self};
    node->handler = snapshot_store_new(&config, &handler, node);
    node->failed_count = 0;
}

static inline void close_node(struct node *node)
{
    snapshot_store_free(node->handler);
    replog_free(node->replog);
    buffer_free(&node->machine.state);
    buffer_free(&node->machine.pinned_state);
    buffer_free(&node->machine.load_state);
    node->machine = (struct machine){.pinned = false};
}

static inline void drop_mail(struct node *node)
{
    while (node->outbox != NULL) {
        struct mail *mail = node->outbox;
        node->outbox = mail->next;
        if (mail->message.type == PEER_SNAPSHOT) mem_free((void *)mail->message.snapshot.data.data);
        mem_free(mail);
    }
}

static inline void node_init(struct node *node, member_id self, uint64_t seed)
{
    memset(node, 0, sizeof *node);
    disk_fixture_init(&node->disk_fixture, seed);
    random_seed(&node->random, seed);
    node->self = self;
    open_node(node);
}

static inline void node_free(struct node *node)
{
    close_node(node);
    drop_mail(node);
    disk_fixture_free(&node->disk_fixture);
}

static inline void node_restart(struct node *node, bool power_loss)
{
    close_node(node);
    drop_mail(node);
    disk_fixture_restart(&node->disk_fixture, power_loss);
    open_node(node);
}

static inline raft_index applied(const struct node *node)
{
    return replog_current(node->replog)->applied;
}

/* Checks that `index` is applied and that the state machine holds its state. Loading has already checked that the state
   is intact. */
static inline void assert_state(const struct node *node, raft_index index)
{
    const struct buffer *state = &node->machine.state;
    assert_int_equal(applied(node), index);
    if (index == 0) return;
    struct random random;
    random_seed(&random, index);
    uint64_t noise = random_u64(&random);
    assert_memory_equal(state->data, &noise, state->size < 8 ? state->size : 8);
}

static inline enum error recover(struct node *node)
{
    struct snapshot_verdict verdict;
    struct snapshot_recovery *recovery;
    enum error error = snapshot_store_inspect(node->handler, node->replog, &verdict, &recovery, node->text);
    if (error == ERR_OK) error = snapshot_store_recover(recovery, &verdict, node->text);
    snapshot_recovery_free(recovery);
    if (error == ERR_OK && snapshot_verdict_has_none_left(&verdict))
        error = error_format(node->text, ERR_CORRUPT_FILE, "%s", verdict.corruption);
    replog_boot(node->replog, &(struct raft_boot){.term = ENTRY_TERM});
    if (error != ERR_OK) {
        assert_true(node->text[0] != 0);
        return error;
    }
    assert_int_equal(verdict.loaded.index, snapshot_store_current(node->handler)->index);
    assert_state(node, verdict.loaded.index);
    return ERR_OK;
}

static inline void start(struct node *node, member_id self, uint64_t seed)
{
    node_init(node, self, seed);
    assert_int_equal(recover(node), ERR_OK);
}

/* Sets a state that identifies the entry `index`. The index must not be lower than the last one. */
static inline void set_state(struct node *node, raft_index index, size_t size)
{
    uint32_t chain = replog_applied_chain(node->replog);
    for (raft_index next = applied(node) + 1; next <= index; next++) {
        struct entry *entry = entry_new(ENTRY_EMPTY, 0);
        entry_seal(entry, next, ENTRY_TERM, chain);
        chain = entry_chain(entry);
        replog_recover_entry(node->replog, entry);
    }
    replog_recover_commit(node->replog, index, 0);
    struct buffer *state = &node->machine.state;
    struct random random;
    random_seed(&random, index);
    buffer_clear(state);
    while (state->size < size) {
        uint64_t noise = random_u64(&random);
        buffer_append(state, &noise, size - state->size < 8 ? size - state->size : 8);
    }
}

/* Begins a snapshot of a new state. */
static inline void begin_make(struct node *node, raft_index index, size_t size)
{
    set_state(node, index, size);
    snapshot_store_create(node->handler, node->replog);
}

static inline void make(struct node *node, raft_index index, size_t size)
{
    unsigned before = node->made_count;
    begin_make(node, index, size);
    assert_true(snapshot_store_is_creating(node->handler));
    disk_fixture_run(&node->disk_fixture);
    assert_int_equal(node->made_count, before + 1);
    assert_int_equal(node->made_index, index);
    assert_false(snapshot_store_is_creating(node->handler));
    assert_true(snapshot_store_idle(node->handler));
    assert_false(node->machine.pinned);
}

static inline const char *current_path(struct node *node)
{
    static char path[64];
    char name[SNAPSHOT_NAME_BYTES];
    snapshot_name(snapshot_store_current(node->handler)->epoch, name);
    snprintf(path, sizeof path, "%s/%s", DIRECTORY, name);
    return path;
}

/* Changes the format version in a snapshot's header chunk, and updates that chunk's checksum. */
static inline void set_format_version(struct node *node, const char *path, uint32_t version)
{
    uint8_t chunk[1000], no_id[8] = {0};
    disk_fixture_read(&node->disk_fixture, path, 0, chunk, sizeof chunk);
    size_t size = 16 + get_u32(chunk + 4);
    assert_true(size <= sizeof chunk);
    put_u32(chunk + 20, version);
    put_u32(chunk, crc32c(crc32c(0, no_id, sizeof no_id), chunk + 4, size - 4));
    disk_fixture_write(&node->disk_fixture, path, 0, chunk, size);
}

#endif
