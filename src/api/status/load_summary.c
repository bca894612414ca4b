#include "api/status/load_summary.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/hex.h"
#include "codec/protobuf_message.h"
#include "proto/coracle.pb-c.h"

#define ANY "*"
#define ESCAPE_BYTES 4u /* as in "\x3d" */
/* A flood of new names folds a table all the time. So folding looks at samples, instead of sorting the rows. */
#define MEDIAN_SAMPLE_COUNT 15u
#define DIVERSITY_SAMPLE_COUNT 32u
/* A column is diverse if at most one in this many rows has the same text as its neighbor. */
#define DIVERSE_ROWS_PER_REPEAT 8u
/* The memory that decoding another member's summary may take. */
#define DECODED_BYTES_MAX (4 * PROTOBUF_REQUEST_BYTES_MAX)
/* Idle watches cause no work, but their owner should keep its row. */
#define WATCH_SECOND_WEIGHT 1000u

/* ---- names ---- */

void load_escape(struct bytes text, char *out, size_t out_bytes)
{
    size_t size = 0;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t byte = text.data[i];
        /* A client chooses these texts, and could forge fields of a log line with the other characters. */
        bool is_plain = byte >= ' ' && byte <= '~' && byte != '"' && byte != '\\' && byte != '=';
        if (size + (is_plain ? 1 : ESCAPE_BYTES) >= out_bytes) break;
        if (is_plain) {
            out[size++] = (char)byte;
            continue;
        }
        static const char digits[] = "0123456789abcdef";
        memcpy(out + size, (char[]){'\\', 'x', digits[byte >> 4], digits[byte & 0xf]}, ESCAPE_BYTES);
        size += ESCAPE_BYTES;
    }
    out[size] = '\0';
}

void load_client_set_id(struct load_client *client)
{
    uint64_t hash = bytes_hash(bytes_of(&client->user_id, sizeof client->user_id), 0);
    hash = bytes_hash(bytes_of_string(client->user), hash);
    client->id = bytes_hash(bytes_of_string(client->program), bytes_hash(bytes_of_string(client->host), hash));
}

void load_request_set_id(struct load_request *request)
{
    uint64_t hash = bytes_hash(bytes_of_string(request->method), request->shape);
    request->id = bytes_hash(bytes_of_string(request->prefix), hash);
}

size_t load_first_segment_bytes(struct bytes key)
{
    if (key.size < 2) return 0;
    const uint8_t *separator = memchr(key.data + 1, '/', key.size - 1);
    if (separator == NULL && key.data[0] != '/') separator = memchr(key.data + 1, ':', key.size - 1);
    return separator != NULL ? (size_t)(separator - key.data) + 1 : 0;
}

bool load_client_matches(const struct load_client *client, const char *text)
{
    if (text[0] == '\0' || strcmp(text, client->user) == 0 || strcmp(text, client->host) == 0) return true;
    if (strcmp(text, client->program) == 0) return true;
    char id[HEX_TEXT_BYTES(sizeof client->id)];
    if (strlen(text) != sizeof id - 1) return false;
    text_format(id, sizeof id, "%016" PRIx64, client->id);
    return strcmp(text, id) == 0;
}

/* ---- tables ---- */

void load_table_clear(struct load_table *table, enum load_grouping grouping)
{
    memset(table, 0, offsetof(struct load_table, index));
    memset(table->index, LOAD_ROWS_MAX, sizeof table->index);
    table->grouping = grouping;
}

static uint64_t row_id(const struct load_table *table, const struct load_row *row)
{
    return (table->grouping != LOAD_BY_REQUEST ? row->client.id : 0) +
           (table->grouping != LOAD_BY_CLIENT ? row->request.id : 0);
}

static uint64_t row_weight(const struct load_row *row)
{
    return row->counts[LOAD_WORK] + row->counts[LOAD_WATCH_SECONDS] * WATCH_SECOND_WEIGHT + row->missed_work;
}

/* Adds the row, which may be one of the table's unused ones. Returns false if it is new, and the table is full. */
static bool insert_row(struct load_table *table, const struct load_row *row, uint64_t missed_work)
{
    uint64_t id = row_id(table, row);
    size_t slot = id % sizeof table->index;
    for (; table->index[slot] != LOAD_ROWS_MAX; slot = (slot + 1) % sizeof table->index) {
        struct load_row *found = &table->rows[table->index[slot]];
        if (row_id(table, found) != id) continue;
        load_add_counts(found->counts, row->counts);
        found->kept_count += row->kept_count;
        return true;
    }
    if (table->count == LOAD_ROWS_MAX) return false;

    struct load_row *added = &table->rows[table->count];
    if (added != row) *added = *row;
    added->missed_work = missed_work;
    table->index[slot] = (uint8_t)table->count++;
    return true;
}

/* What a row gives up when it is folded. Each round of fold_light_rows tries them in this order. */
enum fold_level { FOLD_SECOND_SEGMENT, FOLD_PREFIX, FOLD_PROGRAM, FOLD_HOST, FOLD_USER, FOLD_METHOD, FOLD_LEVEL_COUNT };

static void generalize_request(struct load_request *request, enum fold_level level)
{
    size_t kept = level == FOLD_SECOND_SEGMENT ? load_first_segment_bytes(bytes_of_string(request->prefix)) : 0;
    if (request->prefix[kept] != '\0') memcpy(request->prefix + kept, ANY, sizeof ANY);
    if (level == FOLD_METHOD) *request = (struct load_request){.method = ANY};
    load_request_set_id(request);
}

static void generalize_client(struct load_client *client, enum fold_level level)
{
    memcpy(level == FOLD_PROGRAM ? client->program : client->host, ANY, sizeof ANY);
    if (level == FOLD_USER) *client = (struct load_client){.user = ANY, .host = ANY, .program = ANY};
    load_client_set_id(client);
}

static const char *text_at_level(const struct load_row *row, enum fold_level level)
{
    const char *texts[FOLD_LEVEL_COUNT] = {row->request.prefix, row->request.prefix, row->client.program,
                                           row->client.host,    row->client.user,    row->request.method};
    return texts[level];
}

/* Returns true if few of the newest light rows have the same text at this level as their neighbor. */
static bool is_diverse(const struct load_table *table, enum fold_level level)
{
    uint32_t count = 0, same_count = 0;
    const char *previous = "";
    for (uint32_t i = table->count; i > 0 && count < DIVERSITY_SAMPLE_COUNT; i--) {
        if (row_weight(&table->rows[i - 1]) > table->folded_work) continue;
        const char *text = text_at_level(&table->rows[i - 1], level);
        same_count += strcmp(text, previous) == 0;
        previous = text;
        count++;
    }
    return same_count <= count / DIVERSE_ROWS_PER_REPEAT;
}

/* Generalizes the light rows by one level, and merges those that have become equal. */
static void fold_by_level(struct load_table *table, enum fold_level level)
{
    bool is_of_client = level >= FOLD_PROGRAM && level <= FOLD_USER;
    if (table->grouping == (is_of_client ? LOAD_BY_REQUEST : LOAD_BY_CLIENT)) return;

    struct load_row *end = table->rows + table->count;
    table->count = 0;
    memset(table->index, LOAD_ROWS_MAX, sizeof table->index);
    for (struct load_row *row = table->rows; row < end; row++) {
        uint64_t id = row_id(table, row);
        bool is_light = row_weight(row) <= table->folded_work;
        if (is_light && is_of_client) generalize_client(&row->client, level);
        if (is_light && !is_of_client) generalize_request(&row->request, level);
        if (row_id(table, row) != id) { /* a folded row is always an estimate */
            row->kept_count = 0;
            row->missed_work = MAX(row->missed_work, 1);
        }
        CHECK(insert_row(table, row, row->missed_work));
    }
}

static uint64_t sample_median_weight(const struct load_table *table)
{
    uint64_t sorted[MEDIAN_SAMPLE_COUNT];
    for (uint32_t i = 0; i < MEDIAN_SAMPLE_COUNT; i++) {
        uint64_t weight = row_weight(&table->rows[(i + 1) * LOAD_ROWS_MAX / (MEDIAN_SAMPLE_COUNT + 1)]);
        uint32_t slot = i;
        for (; slot > 0 && sorted[slot - 1] > weight; slot--) sorted[slot] = sorted[slot - 1];
        sorted[slot] = weight;
    }
    return sorted[MEDIAN_SAMPLE_COUNT / 2];
}

/* Folds the lighter half of a full table, only as far as is needed to free half of these rows. */
static void fold_light_rows(struct load_table *table)
{
    uint64_t median = sample_median_weight(table);
    table->folded_work = MAX(table->folded_work, median + 1);

    uint32_t light_count = 0;
    for (uint32_t i = 0; i < table->count; i++) light_count += row_weight(&table->rows[i]) <= table->folded_work;
    uint32_t wanted_count = LOAD_ROWS_MAX - light_count / 2;

    /* The first round spares what the rows have in common, such as the program of a fleet. */
    for (enum fold_level level = 0; level < FOLD_LEVEL_COUNT && table->count > wanted_count; level++) {
        if (is_diverse(table, level)) fold_by_level(table, level);
    }
    for (enum fold_level level = 0; level < FOLD_LEVEL_COUNT && table->count > wanted_count; level++)
        fold_by_level(table, level);
}

void load_table_add(struct load_table *table, const struct load_row *row)
{
    if (insert_row(table, row, table->folded_work)) return;
    fold_light_rows(table);
    insert_row(table, row, table->folded_work); /* fails only if another member's counts have overflowed a weight */
}

/* These two functions return what lossy_count and kept_count become if the table is merged into another one. */
static uint32_t lossy_count_of(const struct load_table *table)
{
    return table->lossy_count + (table->folded_work > 0);
}

static uint32_t kept_count_of(const struct load_table *table, const struct load_row *row)
{
    return row->kept_count + (table->folded_work > 0 && row->missed_work == 0);
}

bool load_table_is_lossy(const struct load_table *table)
{
    return lossy_count_of(table) > 0;
}

bool load_row_is_estimate(const struct load_table *table, const struct load_row *row)
{
    return kept_count_of(table, row) != lossy_count_of(table);
}

const struct load_row *load_table_heaviest(const struct load_table *table, const struct load_client *client)
{
    const struct load_row *heaviest = NULL;
    for (const struct load_row *row = table->rows; row < table->rows + table->count; row++) {
        if (row->client.id != client->id) continue;
        if (heaviest == NULL || row->counts[LOAD_WORK] > heaviest->counts[LOAD_WORK]) heaviest = row;
    }
    return heaviest;
}

/* ---- summaries ---- */

void load_summary_clear(struct load_summary *summary)
{
    memset(summary->totals, 0, sizeof summary->totals);
    summary->cpu_ns = 0;
    summary->slowest_count = 0;
    for (enum load_grouping by = 0; by < LOAD_GROUPING_COUNT; by++) load_table_clear(&summary->tables[by], by);
}

void load_summary_add(struct load_summary *summary, const struct load_row *row)
{
    load_add_counts(summary->totals, row->counts);
    for (enum load_grouping by = 0; by < LOAD_GROUPING_COUNT; by++) load_table_add(&summary->tables[by], row);
}

void load_summary_add_slow(struct load_summary *summary, const struct load_slow_request *slow)
{
    if (!load_summary_wants_slow(summary, slow->duration_ns)) return;
    if (summary->slowest_count < LOAD_SLOWEST_MAX) summary->slowest_count++;
    struct load_slow_request *slot = &summary->slowest[summary->slowest_count - 1];
    for (; slot > summary->slowest && slot[-1].duration_ns < slow->duration_ns; slot--) *slot = slot[-1];
    *slot = *slow;
}

void load_summary_merge(struct load_summary *summary, const struct load_summary *other, const char *client)
{
    load_add_counts(summary->totals, other->totals);
    summary->cpu_ns += other->cpu_ns;
    for (uint32_t i = 0; i < other->slowest_count; i++) {
        if (load_client_matches(&other->slowest[i].row.client, client))
            load_summary_add_slow(summary, &other->slowest[i]);
    }

    for (enum load_grouping by = 0; by < LOAD_GROUPING_COUNT; by++) {
        const struct load_table *table = &other->tables[by];
        summary->tables[by].lossy_count += lossy_count_of(table);
        for (uint32_t i = 0; i < table->count; i++) {
            struct load_row row = table->rows[i];
            row.kept_count = kept_count_of(table, &row);
            if (by == LOAD_BY_REQUEST || load_client_matches(&row.client, client))
                load_table_add(&summary->tables[by], &row);
        }
    }
}

/* ---- encoding; protobuf merges concatenated messages, so each row is packed by itself ---- */

/* The result borrows from the row. */
static Coracle__LoadRow row_message(const struct load_row *row, enum load_grouping grouping)
{
    Coracle__LoadRow message = CORACLE__LOAD_ROW__INIT;
    message.grouping = grouping;
    message.n_counts = LOAD_COUNTER_COUNT;
    message.counts = (uint64_t *)row->counts;
    if (grouping != LOAD_BY_REQUEST) {
        message.user_id = row->client.user_id;
        message.user = (char *)row->client.user;
        message.host = (char *)row->client.host;
        message.program = (char *)row->client.program;
    }
    if (grouping != LOAD_BY_CLIENT) {
        message.shape = row->request.shape;
        message.method = (char *)row->request.method;
        message.prefix = (char *)row->request.prefix;
    }
    return message;
}

static void append_row_message(Coracle__LoadRow *row, struct buffer *out)
{
    Coracle__LoadSummary message = CORACLE__LOAD_SUMMARY__INIT;
    message.n_rows = 1;
    message.rows = &row;
    protobuf_pack(&message.base, out);
}

void load_summary_encode(const struct load_summary *summary, struct buffer *out)
{
    uint32_t lossy_counts[LOAD_GROUPING_COUNT];
    for (enum load_grouping by = 0; by < LOAD_GROUPING_COUNT; by++) {
        const struct load_table *table = &summary->tables[by];
        lossy_counts[by] = lossy_count_of(table);
        for (uint32_t i = 0; i < table->count; i++) {
            Coracle__LoadRow row = row_message(&table->rows[i], by);
            row.kept_count = kept_count_of(table, &table->rows[i]);
            append_row_message(&row, out);
        }
    }

    for (uint32_t i = 0; i < summary->slowest_count; i++) {
        const struct load_slow_request *slow = &summary->slowest[i];
        Coracle__LoadRow row = row_message(&slow->row, LOAD_BY_BOTH);
        row.key = (char *)slow->key;
        row.range_end = (char *)slow->range_end;
        row.second = slow->second;
        row.n_phase_ns = LOAD_PHASE_COUNT;
        row.phase_ns = (uint64_t *)slow->phase_ns;
        append_row_message(&row, out);
    }

    Coracle__LoadSummary message = CORACLE__LOAD_SUMMARY__INIT;
    message.n_totals = LOAD_COUNTER_COUNT;
    message.totals = (uint64_t *)summary->totals;
    message.cpu_ns = summary->cpu_ns;
    message.n_lossy_counts = LOAD_GROUPING_COUNT;
    message.lossy_counts = lossy_counts;
    protobuf_pack(&message.base, out);
}

/* `to` is an array of zeros. */
#define COPY_TEXT(to, from) memcpy(to, from, strnlen(from, sizeof(to) - 1))

static void decode_row(const Coracle__LoadRow *message, uint32_t source, struct load_summary *out)
{
    struct load_row row = {.client.user_id = message->user_id, .kept_count = message->kept_count};
    COPY_TEXT(row.client.user, message->user);
    COPY_TEXT(row.client.host, message->host);
    COPY_TEXT(row.client.program, message->program);
    load_client_set_id(&row.client);
    row.request.shape = message->shape < LOAD_SHAPE_COUNT ? message->shape : LOAD_OTHER;
    COPY_TEXT(row.request.method, message->method);
    COPY_TEXT(row.request.prefix, message->prefix);
    load_request_set_id(&row.request);
    for (size_t i = 0; i < message->n_counts && i < LOAD_COUNTER_COUNT; i++) row.counts[i] = message->counts[i];
    if (message->n_phase_ns == 0) {
        if (message->grouping < LOAD_GROUPING_COUNT) load_table_add(&out->tables[message->grouping], &row);
        return;
    }

    struct load_slow_request slow = {.row = row, .source = source, .second = message->second};
    COPY_TEXT(slow.key, message->key);
    COPY_TEXT(slow.range_end, message->range_end);
    for (size_t i = 0; i < message->n_phase_ns && i < LOAD_PHASE_COUNT; i++) {
        slow.phase_ns[i] = message->phase_ns[i];
        slow.duration_ns += message->phase_ns[i];
    }
    load_summary_add_slow(out, &slow);
}

bool load_summary_decode(struct bytes encoded, uint32_t source, struct load_summary *out)
{
    struct arena arena = {0};
    ProtobufCMessage *unpacked;
    load_summary_clear(out);
    bool is_valid = protobuf_unpack(&coracle__load_summary__descriptor, encoded, DECODED_BYTES_MAX, &arena, &unpacked,
                                    NULL) == PROTOBUF_OK;
    if (is_valid) {
        const Coracle__LoadSummary *message = (const Coracle__LoadSummary *)unpacked;
        for (size_t i = 0; i < message->n_totals && i < LOAD_COUNTER_COUNT; i++) out->totals[i] = message->totals[i];
        out->cpu_ns = message->cpu_ns;
        for (size_t i = 0; i < message->n_lossy_counts && i < LOAD_GROUPING_COUNT; i++)
            out->tables[i].lossy_count = message->lossy_counts[i];
        for (size_t i = 0; i < message->n_rows; i++) decode_row(message->rows[i], source, out);
    }
    arena_free(&arena);
    return is_valid;
}
