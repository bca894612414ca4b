#include "test/sim/checks/sim_contents.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "store/store_leases.h"

#define BATCH_RECORDS 64

__attribute__((format(printf, 2, 3))) static void violated(struct sim_contents_verdict *verdict, const char *format,
                                                           ...)
{
    if (verdict->violated) return;
    verdict->violated = true;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(verdict->text, sizeof verdict->text, format, arguments);
    va_end(arguments);
}

/* ---- comparing two stores ---- */

struct record_text {
    char text[160];
};

static struct record_text text_of(const struct store_record *record)
{
    struct record_text out;
    struct bytes key = store_record_key(record);
    snprintf(out.text, sizeof out.text, "\"%.*s\" (mod %lld, create %lld, version %lld, lease %llu, %u bytes)",
             (int)(key.size < 60 ? key.size : 60), (const char *)key.data, (long long)record->mod_revision,
             (long long)store_record_create_revision(record), (long long)store_record_version(record),
             (unsigned long long)store_record_lease(record), record->value_bytes);
    return out;
}

static bool same_record(const struct store_record *a, const struct store_record *b)
{
    return bytes_equal(store_record_key(a), store_record_key(b)) && store_record_compare_values(a, b) == 0 &&
           a->mod_revision == b->mod_revision && store_record_create_revision(a) == store_record_create_revision(b) &&
           store_record_version(a) == store_record_version(b) && store_record_lease(a) == store_record_lease(b);
}

/* Iterates over a store's keys or its changes. iterator_next returns NULL at the end. */
struct iterator {
    const struct store *store;
    struct store_cursor cursor;
    bool history;
    uint64_t position;
    store_revision after;
    const struct store_record *records[BATCH_RECORDS];
    size_t count, next;
};

static const struct store_record *iterator_next(struct iterator *iterator)
{
    while (iterator->next == iterator->count) {
        if (!iterator->history && iterator->cursor.done) return NULL;
        iterator->next = 0;
        iterator->count = iterator->history
                              ? store_history_next(iterator->store, iterator->after, &iterator->position,
                                                   iterator->records, BATCH_RECORDS)
                              : store_cursor_next(iterator->store, &iterator->cursor, iterator->records, BATCH_RECORDS);
        if (iterator->history && iterator->count == 0) return NULL;
    }
    return iterator->records[iterator->next++];
}

static struct iterator iterate_keys(const struct store *store)
{
    struct iterator iterator = {.store = store};
    store_cursor_open(&iterator.cursor, bytes_of(NULL, 0), bytes_of(NULL, 0), 0);
    return iterator;
}

static struct iterator iterate_changes(const struct store *store, store_revision after)
{
    return (struct iterator){.store = store, .history = true, .after = after};
}

static void iterator_close(struct iterator *iterator)
{
    if (!iterator->history) store_cursor_close(&iterator->cursor);
}

static void compare_records(struct iterator *a, struct iterator *b, const char *what, uint64_t *count,
                            struct sim_contents_verdict *verdict)
{
    while (!verdict->violated) {
        const struct store_record *left = iterator_next(a), *right = iterator_next(b);
        if (left == NULL && right == NULL) break;
        ++*count;
        if (left != NULL && right != NULL && same_record(left, right)) continue;
        violated(verdict, "two members' stores differ: a %s is %s on one, and %s on the other", what,
                 left == NULL ? "missing" : text_of(left).text, right == NULL ? "missing" : text_of(right).text);
    }
    iterator_close(a);
    iterator_close(b);
}

void sim_contents_compare(const struct store *a, const struct store *b, struct sim_contents_verdict *verdict)
{
    if (store_current_revision(a) != store_current_revision(b)) {
        violated(verdict, "two members' stores are at revisions %lld and %lld", (long long)store_current_revision(a),
                 (long long)store_current_revision(b));
    }
    if (store_compacted_revision(a) != store_compacted_revision(b)) {
        violated(verdict, "two members' stores are compacted to revisions %lld and %lld",
                 (long long)store_compacted_revision(a), (long long)store_compacted_revision(b));
    }
    if (verdict->violated) return;
    struct iterator keys_a = iterate_keys(a), keys_b = iterate_keys(b);
    compare_records(&keys_a, &keys_b, "key", &verdict->keys, verdict);
    store_revision after = store_compacted_revision(a);
    struct iterator changes_a = iterate_changes(a, after), changes_b = iterate_changes(b, after);
    compare_records(&changes_a, &changes_b, "change", &verdict->changes, verdict);
}

/* ---- comparing a store with the history ---- */

/* The state of a key at the current point of the iteration over the changes. */
struct key_facts {
    bool begun; /* a change of the key was seen */
    int64_t version;
    store_revision create;
    const struct sim_operation *newest; /* the acknowledged write with the highest revision */
    uint32_t deletes_next;              /* index in `deletes` */
    uint32_t unknown_deletes;           /* number of deletes of unknown outcome */
};

struct explain {
    const struct store *store;
    const struct sim_contents_reader *reader;
    struct sim_history *history;
    struct sim_contents_verdict *verdict;
    struct key_facts *keys;
    uint32_t key_count;
    uint32_t *put_of; /* by value: number of the operation plus 1 */
    uint64_t value_max;
    struct sim_operation **by_revision; /* acknowledged changes, sorted by revision */
    uint32_t by_revision_count;
    struct sim_operation **deletes; /* deletes of unknown outcome, sorted by key, then by send time */
    uint32_t delete_count;
};

static bool is_change(const struct sim_operation *operation)
{
    return operation->outcome == SIM_DONE &&
           (operation->kind == SIM_PUT || (operation->kind == SIM_DELETE && operation->existed));
}

static int compare_revisions(const void *a, const void *b)
{
    const struct sim_operation *left = *(struct sim_operation *const *)a, *right = *(struct sim_operation *const *)b;
    return left->revision < right->revision ? -1 : left->revision > right->revision;
}

static int compare_deletes(const void *a, const void *b)
{
    const struct sim_operation *left = *(struct sim_operation *const *)a, *right = *(struct sim_operation *const *)b;
    if (left->key != right->key) return left->key < right->key ? -1 : 1;
    return left->sent < right->sent ? -1 : 1;
}

static void explain_begin(struct explain *explain)
{
    const struct sim_history *history = explain->history;
    for (uint32_t i = 0; i < history->count; i++) {
        const struct sim_operation *operation = &history->operations[i];
        if (operation->key >= explain->key_count) explain->key_count = operation->key + 1;
        if (operation->kind == SIM_PUT && operation->value > explain->value_max) explain->value_max = operation->value;
    }
    explain->keys = mem_alloc_zero((explain->key_count + 1) * sizeof *explain->keys);
    explain->put_of = mem_alloc_zero((explain->value_max + 1) * sizeof *explain->put_of);
    explain->by_revision = mem_alloc((history->count + 1) * sizeof(struct sim_operation *));
    explain->deletes = mem_alloc((history->count + 1) * sizeof(struct sim_operation *));
    for (uint32_t i = 0; i < history->count; i++) {
        struct sim_operation *operation = &history->operations[i];
        struct key_facts *key = &explain->keys[operation->key];
        if (operation->kind == SIM_PUT) explain->put_of[operation->value] = i + 1;
        if (is_change(operation)) {
            explain->by_revision[explain->by_revision_count++] = operation;
            if (key->newest == NULL || operation->revision > key->newest->revision) key->newest = operation;
        }
        if (operation->kind == SIM_DELETE && operation->outcome == SIM_UNKNOWN) {
            explain->deletes[explain->delete_count++] = operation;
            key->unknown_deletes++;
        }
    }
    qsort(explain->by_revision, explain->by_revision_count, sizeof *explain->by_revision, compare_revisions);
    qsort(explain->deletes, explain->delete_count, sizeof *explain->deletes, compare_deletes);
    for (uint32_t i = explain->delete_count; i-- > 0;) explain->keys[explain->deletes[i]->key].deletes_next = i;
}

static void explain_end(struct explain *explain)
{
    mem_free(explain->keys);
    mem_free(explain->put_of);
    mem_free(explain->by_revision);
    mem_free(explain->deletes);
}

static bool is_foreign(const struct explain *explain, const struct store_record *record)
{
    return explain->reader->foreign != NULL && explain->reader->foreign(store_record_key(record));
}

/* Reads the key's number, and the value's number unless the record is a tombstone. Reports a violation and returns
   false if no client wrote them. */
static bool read_record(struct explain *explain, const struct store_record *record, uint32_t *key, uint64_t *value)
{
    *value = 0;
    bool good = explain->reader->key(store_record_key(record), key) && *key < explain->key_count;
    if (good && !store_record_is_tombstone(record)) {
        struct buffer scratch = {0};
        good = explain->reader->value(store_record_value(record, &scratch), value) && *value <= explain->value_max &&
               explain->put_of[*value] != 0 && explain->history->operations[explain->put_of[*value] - 1].key == *key;
        buffer_free(&scratch);
    }
    if (!good) violated(explain->verdict, "the store contains a record that no client wrote: %s", text_of(record).text);
    return good;
}

/* Finds the put that made this version, and sets its revision. */
static void explain_put(struct explain *explain, const struct store_record *record, uint64_t value)
{
    struct sim_operation *put = &explain->history->operations[explain->put_of[value] - 1];
    if (put->outcome == SIM_REJECTED) {
        violated(explain->verdict, "a put was rejected, but is in the store: value %llu, %s", (unsigned long long)value,
                 text_of(record).text);
    } else if (put->revision != 0 && put->revision != record->mod_revision) {
        violated(explain->verdict, "a put of value %llu has revision %lld, and is in the store: %s",
                 (unsigned long long)value, (long long)put->revision, text_of(record).text);
    }
    put->revision = record->mod_revision;
}

static void explain_delete(struct explain *explain, const struct store_record *record, uint32_t key)
{
    struct sim_operation wanted = {.revision = record->mod_revision}, *pointer = &wanted;
    struct sim_operation **found = bsearch(&pointer, explain->by_revision, explain->by_revision_count,
                                           sizeof *explain->by_revision, compare_revisions);
    if (found != NULL) {
        if ((*found)->kind == SIM_DELETE && (*found)->key == key) return;
        violated(explain->verdict, "this delete's revision was acknowledged to a different write: %s",
                 text_of(record).text);
        return;
    }
    /* A delete of unknown outcome made this change. If there are several, the first one sent is taken. If changes were
       compacted, an earlier delete may have made one of those. Then the revision stays unknown. */
    uint32_t *next = &explain->keys[key].deletes_next, count = explain->keys[key].unknown_deletes;
    if (count > 0 && *next < explain->delete_count && explain->deletes[*next]->key == key) {
        struct sim_operation *operation = explain->deletes[(*next)++];
        if (count == 1 || store_compacted_revision(explain->store) <= 1) operation->revision = record->mod_revision;
        return;
    }
    violated(explain->verdict, "the store contains a delete that no client sent: %s", text_of(record).text);
}

/* Compares all changes after the compacted revision, in order. */
static void explain_changes(struct explain *explain)
{
    store_revision compacted = store_compacted_revision(explain->store);
    store_revision revision = compacted < 1 ? 1 : compacted; /* the revision of an empty store */
    struct iterator iterator = iterate_changes(explain->store, compacted);
    const struct store_record *record;
    uint32_t acknowledged = 0;
    bool was_foreign = false;
    while (acknowledged < explain->by_revision_count && explain->by_revision[acknowledged]->revision <= revision) {
        acknowledged++;
    }
    while (!explain->verdict->violated && (record = iterator_next(&iterator)) != NULL) {
        uint32_t key;
        uint64_t value;
        explain->verdict->changes++;
        /* A revision has either one change of the history or any number of changes by other clients. */
        bool foreign = is_foreign(explain, record);
        if (foreign && was_foreign && record->mod_revision == revision) continue;
        was_foreign = foreign;
        if (record->mod_revision != revision + 1) {
            violated(explain->verdict, "no change has revision %lld; the next one is %s", (long long)revision + 1,
                     text_of(record).text);
            break;
        }
        revision = record->mod_revision;
        if (foreign) continue;
        if (!read_record(explain, record, &key, &value)) break;
        struct key_facts *facts = &explain->keys[key];
        bool complete = facts->begun || compacted <= 1;
        if (store_record_is_tombstone(record)) {
            if (complete && facts->version == 0) {
                violated(explain->verdict, "a delete has a revision at which the key wasn't there: %s",
                         text_of(record).text);
            }
            explain_delete(explain, record, key);
            facts->version = 0;
        } else {
            explain_put(explain, record, value);
            bool creates = facts->version == 0;
            store_revision create = creates ? revision : facts->create;
            int64_t version = creates ? 1 : facts->version + 1;
            if (complete &&
                (store_record_create_revision(record) != create || store_record_version(record) != version)) {
                violated(explain->verdict,
                         "the earlier changes imply create %lld and version %lld, but the store has %s",
                         (long long)create, (long long)version, text_of(record).text);
            }
            facts->create = store_record_create_revision(record);
            facts->version = store_record_version(record);
        }
        facts->begun = true;
        /* If the revision was acknowledged, it must belong to the same operation. */
        if (acknowledged < explain->by_revision_count && explain->by_revision[acknowledged]->revision == revision) {
            const struct sim_operation *write = explain->by_revision[acknowledged++];
            bool same = write->key == key && (write->kind == SIM_PUT ? write->value == value : value == 0);
            if (!same) {
                violated(explain->verdict,
                         "revision %lld was acknowledged to a write of key %u, and is in the store: %s",
                         (long long)revision, write->key, text_of(record).text);
            }
        }
    }
    if (explain->verdict->violated) return;
    if (revision != store_current_revision(explain->store)) {
        violated(explain->verdict, "the store is at revision %lld, and its last change has %lld",
                 (long long)store_current_revision(explain->store), (long long)revision);
    }
    if (acknowledged < explain->by_revision_count) {
        const struct sim_operation *lost = explain->by_revision[acknowledged];
        violated(explain->verdict, "a write of key %u was acknowledged with revision %lld, and the store is at %lld",
                 lost->key, (long long)lost->revision, (long long)revision);
    }
}

/* Compares the newest state of each key. Nothing else is known about compacted changes. */
static void explain_keys(struct explain *explain)
{
    struct iterator iterator = iterate_keys(explain->store);
    const struct store_record *record;
    bool *live = mem_alloc_zero((explain->key_count + 1) * sizeof *live);
    while (!explain->verdict->violated && (record = iterator_next(&iterator)) != NULL) {
        uint32_t key;
        uint64_t value;
        explain->verdict->keys++;
        if (is_foreign(explain, record)) continue;
        if (!read_record(explain, record, &key, &value)) break;
        explain_put(explain, record, value);
        live[key] = true;
        const struct sim_operation *newest = explain->keys[key].newest;
        if (newest != NULL && newest->revision > record->mod_revision) {
            violated(explain->verdict,
                     "a write of key %u was acknowledged with revision %lld, and is lost: the store has %s", key,
                     (long long)newest->revision, text_of(record).text);
        }
    }
    iterator_close(&iterator);
    for (uint32_t key = 0; key < explain->key_count && !explain->verdict->violated; key++) {
        const struct key_facts *facts = &explain->keys[key];
        if (live[key] || facts->newest == NULL || facts->newest->kind == SIM_DELETE || facts->unknown_deletes > 0)
            continue;
        violated(explain->verdict,
                 "a put of key %u was acknowledged with revision %lld and never deleted, but the key is missing", key,
                 (long long)facts->newest->revision);
    }
    mem_free(live);
}

void sim_contents_explain(const struct store *store, const struct sim_contents_reader *reader,
                          struct sim_history *history, struct sim_contents_verdict *verdict)
{
    struct explain explain = {.store = store, .reader = reader, .history = history, .verdict = verdict};
    explain_begin(&explain);
    explain_changes(&explain);
    if (!verdict->violated) explain_keys(&explain);
    if (!verdict->violated && store_compacted_revision(store) <= 1) {
        /* If an operation made no change, it never happened or changed nothing. */
        for (uint32_t i = 0; i < history->count; i++) {
            struct sim_operation *operation = &history->operations[i];
            if (operation->kind == SIM_GET || operation->outcome != SIM_UNKNOWN || operation->revision != 0) continue;
            operation->outcome = SIM_REJECTED;
        }
        history->order_known = true;
    }
    explain_end(&explain);
}

/* ---- the contents of a fork ---- */

static int compare_mod_revisions(const void *a, const void *b)
{
    const struct store_record *left = *(const struct store_record *const *)a;
    const struct store_record *right = *(const struct store_record *const *)b;
    if (left->mod_revision != right->mod_revision) return left->mod_revision < right->mod_revision ? -1 : 1;
    return bytes_compare(store_record_key(left), store_record_key(right));
}

const struct store_record **sim_contents_by_revision(const struct store *store, size_t *count)
{
    const struct store_record **records = NULL, *record;
    size_t capacity = 0;
    *count = 0;
    struct iterator iterator = iterate_keys(store);
    while ((record = iterator_next(&iterator)) != NULL) {
        MEM_GROW(records, *count, capacity);
        records[(*count)++] = record;
    }
    iterator_close(&iterator);

    if (*count > 1) qsort(records, *count, sizeof *records, compare_mod_revisions);
    return records;
}

void sim_contents_inherit(const struct store *store, const struct sim_contents_reader *reader,
                          struct sim_history *before, struct sim_history *after, struct sim_contents_verdict *verdict)
{
    struct explain explain = {.store = store, .reader = reader, .history = before, .verdict = verdict};
    explain_begin(&explain);
    size_t count;
    const struct store_record **records = sim_contents_by_revision(store, &count);
    for (size_t i = 0; i < count; i++) {
        uint32_t key;
        uint64_t value;
        if (is_foreign(&explain, records[i]) || !read_record(&explain, records[i], &key, &value)) continue;
        sim_history_inherit(after, key, value, records[i]->mod_revision, store_record_create_revision(records[i]),
                            store_record_version(records[i]));
    }
    mem_free(records);
    explain_end(&explain);
}

uint64_t sim_contents_leases(const struct store *store)
{
    return store_lease_count(store);
}
