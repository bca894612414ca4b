#include "catalog.h"

#include <pthread.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_digest.h"
#include "replog/peers/peer_codec.h"

const member_id namings[NAMINGS][EXPLORE_NODES_MAX + 1] = {{0, 1, 2, 3, 4}, {0, 1, 3, 2, 4}, {0, 2, 1, 3, 4},
                                                           {0, 2, 3, 1, 4}, {0, 3, 1, 2, 4}, {0, 3, 2, 1, 4}};

/* ---- interned items. They never move, so other threads can read them while one thread adds ---- */

#define PAGE_ITEMS 4096u
#define PAGES_MAX 65536u

struct slot {
    uint64_t key;
    uint32_t number; /* 0 if the slot is free */
} __attribute__((packed));

struct intern_table {
    struct slot *slots;
    size_t slot_count; /* a power of two */
    uint32_t count;    /* items are numbered from 1 to count */
    char *pages[PAGES_MAX];
};

static inline void *intern_item(const struct intern_table *intern_table, uint32_t number, size_t item_bytes)
{
    return intern_table->pages[number / PAGE_ITEMS] + number % PAGE_ITEMS * item_bytes;
}

static inline struct slot *intern_slot(const struct intern_table *intern_table, uint64_t key)
{
    for (size_t at = key * 0x9e3779b97f4a7c15u >> 32;; at++) {
        struct slot *slot = &intern_table->slots[at & (intern_table->slot_count - 1)];
        if (slot->number == 0 || slot->key == key) return slot;
    }
}

static void intern_grow(struct intern_table *intern_table)
{
    struct slot *old = intern_table->slots;
    size_t old_count = intern_table->slot_count;
    intern_table->slot_count = old_count == 0 ? 1024 : 2 * old_count;
    intern_table->slots = mem_alloc_zero(intern_table->slot_count * sizeof old[0]);
    for (size_t i = 0; i < old_count; i++) {
        if (old[i].number != 0) *intern_slot(intern_table, old[i].key) = old[i];
    }
    mem_free(old);
}

/* Returns the number of the item with this key. If there is none, adds a zeroed one, and sets *added to it. */
static inline uint32_t intern_find_or_add(struct intern_table *intern_table, uint64_t key, size_t item_bytes,
                                          void **added)
{
    *added = NULL;
    if (2 * (size_t)intern_table->count >= intern_table->slot_count) intern_grow(intern_table);
    struct slot *slot = intern_slot(intern_table, key);
    if (slot->number != 0) return slot->number;
    *slot = (struct slot){key, ++intern_table->count};
    CHECK(slot->number / PAGE_ITEMS < PAGES_MAX);
    char **page = &intern_table->pages[slot->number / PAGE_ITEMS];
    if (*page == NULL) *page = mem_alloc_zero(PAGE_ITEMS * item_bytes);
    *added = intern_item(intern_table, slot->number, item_bytes);
    return slot->number;
}

static void intern_free(struct intern_table *intern_table)
{
    for (uint32_t page = 0; page <= intern_table->count / PAGE_ITEMS; page++) mem_free(intern_table->pages[page]);
    mem_free(intern_table->slots);
}

/* ---- members and messages ---- */

struct catalog {
    const struct bounds *bounds;
    pthread_mutex_t lock; /* protects lookups and insertions */
    struct intern_table members, messages;
};

const struct known_member *catalog_member(const struct catalog *catalog, uint32_t number)
{
    return intern_item(&catalog->members, number, sizeof(struct known_member));
}

const struct known_message *catalog_message(const struct catalog *catalog, uint32_t number)
{
    return intern_item(&catalog->messages, number, sizeof(struct known_message));
}

uint32_t catalog_member_count(const struct catalog *catalog)
{
    return catalog->members.count;
}

static uint32_t number_member(struct catalog *catalog, const struct member *member, uint32_t parent, struct input input)
{
    uint64_t digest = member_digest(member, namings[0]);
    void *added;
    pthread_mutex_lock(&catalog->lock);
    uint32_t number = intern_find_or_add(&catalog->members, digest, sizeof(struct known_member), &added);
    if (added != NULL) {
        struct known_member *known = added;
        *known = (struct known_member){.digests = {digest}, .parent = parent, .input = input};
        for (uint32_t i = 1; i < NAMINGS; i++) known->digests[i] = member_digest(member, namings[i]);
        member_inspect(member, &known->view);
    }
    pthread_mutex_unlock(&catalog->lock);
    return number;
}

static uint32_t number_message(struct catalog *catalog, const struct peer_message *message)
{
    uint64_t digest = raft_message_digest(message, namings[0]);
    struct buffer frame = {0};
    peer_message_encode(message, &frame);
    void *added;
    pthread_mutex_lock(&catalog->lock);
    uint32_t number = intern_find_or_add(&catalog->messages, digest, sizeof(struct known_message), &added);
    if (added != NULL) {
        struct known_message *known = added;
        *known = (struct known_message){
            .type = message->type, .from = (uint8_t)message->from, .to = (uint8_t)message->to, .frame = frame};
        for (uint32_t i = 0; i < NAMINGS; i++) known->digests[i] = raft_message_digest(message, namings[i]);
    } else {
        /* Only the first message with this digest is ever delivered, so a difference would otherwise go unnoticed. */
        CHECK(bytes_equal(buffer_bytes(&frame), buffer_bytes(&catalog_message(catalog, number)->frame)));
        buffer_free(&frame);
    }
    pthread_mutex_unlock(&catalog->lock);
    return number;
}

struct catalog *catalog_new(const struct bounds *bounds)
{
    struct catalog *catalog = mem_alloc_zero(sizeof *catalog);
    catalog->bounds = bounds;
    pthread_mutex_init(&catalog->lock, NULL);
    for (uint32_t id = 1; id <= bounds->nodes; id++) {
        struct member *member = member_new(bounds, id);
        CHECK(number_member(catalog, member, 0, (struct input){.argument = id}) == id);
        member_free(member);
    }
    return catalog;
}

void catalog_free(struct catalog *catalog)
{
    for (uint32_t number = 1; number <= catalog->messages.count; number++) {
        struct known_message *known = intern_item(&catalog->messages, number, sizeof *known);
        buffer_free(&known->frame);
    }
    intern_free(&catalog->members);
    intern_free(&catalog->messages);
    pthread_mutex_destroy(&catalog->lock);
    mem_free(catalog);
}

/* ---- steps ---- */

#define MEMBERS_KEPT 1024u

struct catalog_reader {
    struct catalog *catalog;
    struct intern_table outcomes;
    struct step_result result;
    struct {
        uint32_t number;
        struct member *member;
    } kept[MEMBERS_KEPT];
};

struct catalog_reader *catalog_reader_new(struct catalog *catalog)
{
    struct catalog_reader *reader = mem_alloc_zero(sizeof *reader);
    reader->catalog = catalog;
    return reader;
}

void catalog_reader_free(struct catalog_reader *reader)
{
    for (uint32_t i = 0; i < MEMBERS_KEPT; i++) member_free(reader->kept[i].member);
    intern_free(&reader->outcomes);
    raft_effects_free(&reader->result.effects);
    mem_free(reader);
}

static void run(struct catalog_reader *reader, struct member *member, struct input input)
{
    struct peer_message message = {0};
    if (input.kind == INPUT_MESSAGE) {
        struct peer_frame frame;
        size_t size;
        CHECK(peer_frame_next(buffer_bytes(&catalog_message(reader->catalog, input.argument)->frame), &frame, &size) ==
              ERR_OK);
        CHECK(peer_message_decode(&frame, &message) == ERR_OK);
    }
    member_step(member, input, input.kind == INPUT_MESSAGE ? &message : NULL, &reader->result);
    peer_message_release(&message);
}

/* Returns a new member in the state with this number. */
static struct member *make_member(struct catalog_reader *reader, uint32_t number)
{
    if (reader->kept[number % MEMBERS_KEPT].number == number)
        return member_copy(reader->kept[number % MEMBERS_KEPT].member);
    const struct known_member *known = catalog_member(reader->catalog, number);
    if (known->parent == 0) return member_new(reader->catalog->bounds, known->input.argument);
    struct member *member = make_member(reader, known->parent);
    run(reader, member, known->input);
    return member;
}

void catalog_step_member(struct catalog_reader *reader, struct member *member, uint32_t number, struct input input,
                         struct outcome *out)
{
    run(reader, member, input);
    const struct raft_effects *effects = &reader->result.effects;
    *out = (struct outcome){.broken = reader->result.broken};
    if (reader->result.beyond_bounds) return;
    out->member = number_member(reader->catalog, member, number, input);
    CHECK(effects->message_count <= OUTCOME_MESSAGES_MAX);
    for (uint32_t i = 0; i < effects->message_count; i++) {
        out->messages[out->message_count++] = number_message(reader->catalog, &effects->messages[i]);
    }
    memset(out->read_indexes, READ_WAITS, sizeof out->read_indexes);
    for (uint32_t i = 0; i < effects->read_count; i++) {
        const struct raft_read_result *read = &effects->reads[i];
        out->completes_read |= read->error == ERR_OK;
        out->read_indexes[read->context - 1] = read->error == ERR_OK ? (uint8_t)read->index : READ_FAILED;
    }
}

const struct outcome *catalog_step(struct catalog_reader *reader, uint32_t number, struct input input)
{
    uint64_t key = (uint64_t)number << 32 | (uint64_t)input.argument << 4 | input.kind;
    void *added;
    uint32_t found = intern_find_or_add(&reader->outcomes, key, sizeof(struct outcome), &added);
    if (added == NULL) return intern_item(&reader->outcomes, found, sizeof(struct outcome));
    struct member *member = make_member(reader, number);
    if (reader->kept[number % MEMBERS_KEPT].number != number) {
        member_free(reader->kept[number % MEMBERS_KEPT].member);
        reader->kept[number % MEMBERS_KEPT].member = member_copy(member);
        reader->kept[number % MEMBERS_KEPT].number = number;
    }
    catalog_step_member(reader, member, number, input, added);
    member_free(member);
    return added;
}
