#include "api/status/load_report.h"

#include <inttypes.h>
#include <sys/param.h>

#include "api/rest/rest.h"
#include "api/status/load_cost.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/sort.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/coracle.pb-c.h"

#define SINCE_DEFAULT_S 6
#define LIMIT_DEFAULT 100
/* The timeline has this many clients. It shows each in the periods in which it may have had 1/TIMELINE_SHARE of a
   member's work. */
#define TIMELINE_CLIENTS_MAX 6u
#define TIMELINE_SHARE 64u
#define USAGE_FIELD_COUNT 4u /* of struct load_usage */
#define HIDDEN "(hidden)"

/* Returns NULL if the message is empty or malformed. */
static const void *unpack_message(const ProtobufCMessageDescriptor *type, struct bytes encoded, struct arena *arena)
{
    ProtobufCMessage *message;
    if (encoded.size == 0) return NULL;
    return protobuf_unpack(type, encoded, PROTOBUF_REQUEST_BYTES_MAX, arena, &message, NULL) == PROTOBUF_OK ? message
                                                                                                            : NULL;
}

static struct load_summary *new_summary(struct arena *arena)
{
    struct load_summary *summary = arena_alloc(arena, sizeof *summary);
    load_summary_clear(summary);
    return summary;
}

/* ---- one member's report ---- */

static void encode_usage(struct load_usage usage, uint64_t seconds, uint64_t out[static USAGE_FIELD_COUNT])
{
    const uint64_t fields[USAGE_FIELD_COUNT] = {usage.work, usage.apply_work, usage.wakeup_count, usage.round_count};
    for (size_t i = 0; i < USAGE_FIELD_COUNT; i++) out[i] = fields[i] / seconds;
}

/* Index 0 is the usage of all clients. A member that hasn't sent any is taken to have done only `work`. */
static struct load_usage decode_usage(const Coracle__LoadReport__Period *period, size_t index, uint64_t work)
{
    if (index >= period->n_usage_per_s / USAGE_FIELD_COUNT) return (struct load_usage){.work = work};
    const uint64_t *fields = period->usage_per_s + index * USAGE_FIELD_COUNT;
    return (struct load_usage){fields[0], fields[1], fields[2], fields[3]};
}

/* The prices aren't known yet, so this tries the lowest and the highest. */
static bool may_be_heavy(struct load_usage client, struct load_usage all)
{
    return client.work > all.work / TIMELINE_SHARE || load_cost_max(client) > load_cost_max(all) / TIMELINE_SHARE;
}

/* Appends a report with one period, which protobuf merges with what surrounds it. */
static void append_period(const struct load_summary *summary, uint64_t seconds, const char *client, struct buffer *out)
{
    uint64_t ids[TIMELINE_SHARE], work_per_s[TIMELINE_SHARE], usage_per_s[1 + TIMELINE_SHARE][USAGE_FIELD_COUNT];
    struct load_usage all = load_usage_of(summary->totals);
    encode_usage(all, seconds, usage_per_s[0]);

    const struct load_table *clients = &summary->tables[LOAD_BY_CLIENT];
    size_t count = 0;
    for (const struct load_row *row = clients->rows; row < clients->rows + clients->count; row++) {
        struct load_usage usage = load_usage_of(row->counts);
        bool is_shown = client[0] != '\0' ? load_client_matches(&row->client, client) : may_be_heavy(usage, all);
        if (!is_shown || count == TIMELINE_SHARE) continue;
        ids[count] = row->client.id;
        work_per_s[count++] = usage.work / seconds;
        encode_usage(usage, seconds, usage_per_s[count]);
    }

    Coracle__LoadReport__Period period = CORACLE__LOAD_REPORT__PERIOD__INIT, *periods = &period;
    period.work_per_s = load_summary_all_work(summary) / seconds;
    period.n_client_ids = period.n_client_work_per_s = count;
    period.client_ids = ids;
    period.client_work_per_s = work_per_s;
    period.n_usage_per_s = (1 + count) * USAGE_FIELD_COUNT;
    period.usage_per_s = (uint64_t *)usage_per_s;
    Coracle__LoadReport report = CORACLE__LOAD_REPORT__INIT;
    report.n_periods = 1;
    report.periods = &periods;
    protobuf_pack(&report.base, out);
}

static void append_report(const struct load *load, const Coracle__LoadQuery *query, struct arena *arena,
                          struct buffer *out)
{
    struct load_span span = load_find_span(load, query->since_s, query->until_s);
    struct load_summary *merged = new_summary(arena), *summary = new_summary(arena);
    for (uint64_t period = span.first; period <= span.last; period++) {
        load_read_period(load, &span, period, summary);
        load_summary_merge(merged, summary, query->client);
        append_period(summary, MIN(span.end_s - period * span.period_s, span.period_s), query->client, out);
    }

    struct buffer encoded = {0};
    load_summary_encode(merged, &encoded);
    Coracle__LoadReport report = CORACLE__LOAD_REPORT__INIT;
    report.summary = proto_binary(buffer_bytes(&encoded));
    report.seconds = (uint32_t)(span.end_s - span.begin_s);
    report.step_s = span.period_s;
    report.end_s = span.end_s;
    protobuf_pack(&report.base, out);
    buffer_free(&encoded);
}

void load_report_encode(struct api *api, struct bytes encoded_query, struct buffer *out)
{
    struct arena arena = {0};
    const Coracle__LoadQuery *query = unpack_message(&coracle__load_query__descriptor, encoded_query, &arena);
    bool is_valid = query != NULL && query->until_s < query->since_s && query->since_s <= LOAD_HISTORY_S;
    if (is_valid && api->load != NULL) append_report(api->load, query, &arena, out);
    arena_free(&arena);
}

/* ---- the response ---- */

struct cluster_load {
    struct arena arena;
    const Coracle__LoadQuery *query;
    const Coracle__LoadReport *reports[MEMBERS_MAX]; /* of the members that have responded */
    uint32_t report_count;
    uint32_t seconds; /* the most that a member has observed */
    struct load_summary *summary;
    struct buffer *out;
};

static const char *unless_hidden(const struct cluster_load *load, const char *key)
{
    return load->query->hides_prefixes && key[0] != '\0' ? HIDDEN : key;
}

static double ratio(uint64_t part, uint64_t total)
{
    return total > 0 ? (double)part / (double)total : 0;
}

/* Writes the fields that end each row, and closes it. */
static void write_counts(const struct cluster_load *load, const uint64_t *counts, bool is_estimate)
{
    static const char *const names[LOAD_COUNTER_COUNT] = {
        [LOAD_REQUESTS] = "requests",
        [LOAD_BYTES_RECEIVED] = "bytes_received",
        [LOAD_BYTES_SENT] = "bytes_sent",
        [LOAD_KEYS_VISITED] = "keys_visited",
        [LOAD_KEYS_RETURNED] = "keys_returned",
        [LOAD_EVENTS] = "events",
        [LOAD_LEASES] = "leases",
        [LOAD_ERRORS] = "errors",
    };
    json_append_format(load->out, ",'share':%.4g,'estimated':%hhd,'watches':%" PRIu64,
                       ratio(counts[LOAD_WORK], load_summary_all_work(load->summary)), is_estimate,
                       (counts[LOAD_WATCH_SECONDS] + load->seconds / 2) / MAX(load->seconds, 1));
    for (int i = LOAD_REQUESTS; i <= LOAD_ERRORS; i++)
        json_append_format(load->out, ",%s:%" PRIu64, names[i], counts[i]);
    json_append_format(load->out, "}");
}

static void write_client(const struct cluster_load *load, const struct load_client *client)
{
    json_append_format(load->out, ",'user':%s,'host':%s,'program':%s", client->user, client->host, client->program);
}

static void write_request(const struct cluster_load *load, const char *name, const struct load_request *request)
{
    static const struct {
        const char *before, *after;
    } words[LOAD_SHAPE_COUNT] = {
        [LOAD_OTHER] = {" in ", ""},
        [LOAD_GET] = {"get in ", ""},
        [LOAD_LIST_ALL] = {"list of ", " without a limit"},
        [LOAD_LIST_KEYS] = {"list of keys in ", " without a limit"},
        [LOAD_LIST_PAGE] = {"list of ", " in pages"},
        [LOAD_COUNT_KEYS] = {"count of ", ""},
        [LOAD_PUT] = {"put in ", ""},
        [LOAD_DELETE] = {"delete in ", ""},
        [LOAD_DELETE_RANGE] = {"delete of a range in ", ""},
        [LOAD_TXN] = {"transaction in ", ""},
        [LOAD_WATCH] = {"watch in ", ""},
        [LOAD_PASSWORD] = {"", ""},
        [LOAD_HANDSHAKE] = {"", ""},
    };
    char text[2 * LOAD_NAME_BYTES + LOAD_KEY_BYTES];
    text_format(text, sizeof text, "%s%s%s%s", request->method,
                request->prefix[0] != '\0' ? words[request->shape].before : "", unless_hidden(load, request->prefix),
                words[request->shape].after);
    json_append_format(load->out, ",%s:%s", name, text);
}

static int compare_rows(const void *a, const void *b, const void *user)
{
    (void)user;
    const uint64_t *first = ((const struct load_row *)a)->counts, *second = ((const struct load_row *)b)->counts;
    enum load_counter by = first[LOAD_WORK] != second[LOAD_WORK] ? LOAD_WORK : LOAD_WATCH_SECONDS;
    return (first[by] < second[by]) - (first[by] > second[by]);
}

/* Adds the table's rows to the `count` that are in `rows`, and puts the heaviest first. Returns how many are shown. */
static uint32_t sort_rows(const struct cluster_load *load, const struct load_table *table, const struct load_row **rows,
                          uint32_t count)
{
    for (uint32_t i = 0; i < table->count; i++) rows[count++] = &table->rows[i];
    sort_pointers((const void **)rows, count, compare_rows, NULL);
    return MIN(count, load->query->limit);
}

/* Returns the CPU time per second in the period that is `age` from the end: that of one client, or the total if
   `client` is NULL. */
static uint64_t cost_in_period(const struct cluster_load *load, size_t age, const struct load_client *client)
{
    const Coracle__LoadReport__Period *periods[MEMBERS_MAX];
    struct load_member members[MEMBERS_MAX] = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < load->report_count; i++) {
        if (age > load->reports[i]->n_periods) continue;
        const Coracle__LoadReport__Period *period = load->reports[i]->periods[load->reports[i]->n_periods - age];
        members[count] = (struct load_member){decode_usage(period, 0, period->work_per_s), period->work_per_s, 1};
        periods[count++] = period;
    }

    struct load_price prices[MEMBERS_MAX];
    uint64_t all_ns = load_set_prices(members, count, prices), cost_ns = 0;
    if (client == NULL) return all_ns;
    for (uint32_t i = 0; i < count; i++) {
        for (size_t j = 0; j < MIN(periods[i]->n_client_ids, periods[i]->n_client_work_per_s); j++) {
            if (periods[i]->client_ids[j] != client->id) continue;
            cost_ns += load_cost_of(decode_usage(periods[i], 1 + j, periods[i]->client_work_per_s[j]), prices[i]);
        }
    }
    return cost_ns;
}

/* Writes the load in each period, in cores: that of one client, or the total if `client` is NULL. */
static void write_series(const struct cluster_load *load, const struct load_client *client)
{
    json_append_format(load->out, "[");
    for (size_t age = MIN(load->reports[0]->n_periods, LOAD_PERIODS_MAX); age > 0; age--)
        json_append_format(load->out, ",%.3g", ratio(cost_in_period(load, age, client), TIME_NS_PER_S));
    json_append_format(load->out, "]");
}

static void write_timeline(const struct cluster_load *load, const struct load_row **rows, uint32_t count)
{
    json_append_format(load->out, ",'timeline':{'step_seconds':%u,'end':%" PRIu64 ",'total':", load->reports[0]->step_s,
                       load->reports[0]->end_s);
    write_series(load, NULL);
    json_append_format(load->out, ",'clients':[");
    for (uint32_t i = 0; i < count; i++) {
        json_append_format(load->out, ",{'id':'%016" PRIx64 "','busy':", rows[i]->client.id);
        write_series(load, &rows[i]->client);
        json_append_format(load->out, "}");
    }
    json_append_format(load->out, "]}");
}

static void write_clients(const struct cluster_load *load)
{
    const struct load_table *table = &load->summary->tables[LOAD_BY_CLIENT];
    const struct load_row *rows[LOAD_ROWS_MAX];
    uint32_t count = sort_rows(load, table, rows, 0);
    json_append_format(load->out, ",'clients':[");
    for (uint32_t i = 0; i < count; i++) {
        const struct load_row *mostly = load_table_heaviest(&load->summary->tables[LOAD_BY_BOTH], &rows[i]->client);
        json_append_format(load->out, ",{'id':'%016" PRIx64 "'", rows[i]->client.id);
        write_client(load, &rows[i]->client);
        write_request(load, "mostly", mostly != NULL ? &mostly->request : &(struct load_request){0});
        write_counts(load, rows[i]->counts, load_row_is_estimate(table, rows[i]));
    }
    json_append_format(load->out, "]");
    if (load->report_count > 0) write_timeline(load, rows, MIN(count, TIMELINE_CLIENTS_MAX));
}

enum regrouping { BY_REQUEST, BY_PREFIX, BY_FIRST_SEGMENT };

/* Returns a table that sums the rows of another one. If that is lossy, any sum may lack a part, and is an estimate. */
static const struct load_table *regroup_rows(struct cluster_load *load, const struct load_table *from,
                                             enum regrouping by)
{
    struct load_table *table = arena_alloc(&load->arena, sizeof *table);
    load_table_clear(table, LOAD_BY_REQUEST);
    table->lossy_count = load_table_is_lossy(from);
    for (uint32_t i = 0; i < from->count; i++) {
        struct load_row row = from->rows[i];
        char *prefix = row.request.prefix;
        if (by == BY_FIRST_SEGMENT) prefix[load_first_segment_bytes(bytes_of_string(prefix))] = '\0';
        if (by != BY_REQUEST) {
            if (prefix[0] == '\0') continue;
            row.request.shape = LOAD_OTHER;
            row.request.method[0] = '\0';
        }
        row.kept_count = 0;
        load_request_set_id(&row.request);
        load_table_add(table, &row);
    }
    return table;
}

/* A tenant that spreads its work over many prefixes has no heavy row, so it gets a subtotal. If one prefix has
   half of that work, the subtotal would only repeat it. */
static bool needs_subtotal(const struct load_table *prefixes, const struct load_row *subtotal)
{
    for (const struct load_row *row = prefixes->rows; row < prefixes->rows + prefixes->count; row++) {
        if (row->counts[LOAD_WORK] < subtotal->counts[LOAD_WORK] / 2) continue;
        if (bytes_has_prefix(bytes_of_string(row->request.prefix), bytes_of_string(subtotal->request.prefix)))
            return false;
    }
    return true;
}

static bool is_row_of(const struct load_table *table, const struct load_row *row)
{
    for (uint32_t i = 0; i < table->count; i++) {
        if (row == &table->rows[i]) return true;
    }
    return false;
}

static void write_prefixes(struct cluster_load *load, const struct load_table *requests)
{
    const struct load_table *prefixes = regroup_rows(load, requests, BY_PREFIX);
    const struct load_table *subtotals = regroup_rows(load, requests, BY_FIRST_SEGMENT);
    const struct load_row *rows[2 * LOAD_ROWS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < subtotals->count; i++) {
        if (needs_subtotal(prefixes, &subtotals->rows[i])) rows[count++] = &subtotals->rows[i];
    }
    count = sort_rows(load, prefixes, rows, count);

    json_append_format(load->out, ",'prefixes':[");
    for (uint32_t i = 0; i < count; i++) {
        bool is_subtotal = is_row_of(subtotals, rows[i]);
        json_append_format(load->out, ",{'prefix':%s,'subtotal':%hhd", unless_hidden(load, rows[i]->request.prefix),
                           is_subtotal);
        write_counts(load, rows[i]->counts, load_table_is_lossy(requests));
    }
    json_append_format(load->out, "]");
}

static void write_requests(const struct cluster_load *load, const struct load_table *requests)
{
    const struct load_row *rows[LOAD_ROWS_MAX];
    uint32_t count = sort_rows(load, requests, rows, 0);
    json_append_format(load->out, ",'requests':[");
    for (uint32_t i = 0; i < count; i++) {
        json_append_format(load->out, ",{");
        write_request(load, "request", &rows[i]->request);
        write_counts(load, rows[i]->counts, load_row_is_estimate(requests, rows[i]));
    }
    json_append_format(load->out, "]");
}

static void write_slow_request(const struct cluster_load *load, const struct load_slow_request *slow,
                               const char *node_id)
{
    static const char *const phases[LOAD_PHASE_COUNT] = {"queue_ms", "consensus_ms", "work_ms", "sending_ms"};
    const uint64_t *counts = slow->row.counts;
    json_append_format(load->out, ",{'time':%" PRIu64 ",'node_id':%s", slow->second, node_id);
    write_client(load, &slow->row.client);
    write_request(load, "request", &slow->row.request);
    json_append_format(load->out, ",'key':%s,'range_end':%s,'keys_visited':%" PRIu64 ",'keys_returned':%" PRIu64,
                       unless_hidden(load, slow->key), unless_hidden(load, slow->range_end), counts[LOAD_KEYS_VISITED],
                       counts[LOAD_KEYS_RETURNED]);
    json_append_format(load->out, ",'bytes':%" PRIu64 ",'failed':%hhd,'total_ms':%.6g",
                       counts[LOAD_BYTES_RECEIVED] + counts[LOAD_BYTES_SENT], (bool)(counts[LOAD_ERRORS] > 0),
                       ratio(slow->duration_ns, TIME_NS_PER_MS));
    for (int i = 0; i < LOAD_PHASE_COUNT; i++)
        json_append_format(load->out, ",%s:%.6g", phases[i], ratio(slow->phase_ns[i], TIME_NS_PER_MS));
    json_append_format(load->out, "}");
}

/* Merges the reports into load->summary, whose work is then the cost for the cluster. Writes a row for each member. */
static void merge_members(struct cluster_load *load, const struct load_report *reports, uint32_t count)
{
    struct load_summary *summaries[MEMBERS_MAX];
    struct load_member members[MEMBERS_MAX] = {0};
    json_append_format(load->out, ",'members':[");
    for (uint32_t i = 0; i < count; i++) {
        struct load_summary *summary = new_summary(&load->arena);
        const Coracle__LoadReport *report =
            unpack_message(&coracle__load_report__descriptor, reports[i].encoded, &load->arena);
        bool has_responded = report != NULL && load_summary_decode(proto_bytes(report->summary), i, summary);
        json_append_format(load->out, ",{'node_id':%s,'responded':%hhd", reports[i].node_id, has_responded);
        if (has_responded) {
            /* If the CPU time isn't known, the estimated work stands in for it. */
            uint64_t busy_ns = summary->cpu_ns > 0 ? summary->cpu_ns : summary->totals[LOAD_WORK];
            json_append_format(load->out, ",'seconds':%u,'busy':%.3g", report->seconds,
                               ratio(busy_ns, (uint64_t)report->seconds * TIME_NS_PER_S));
            summaries[load->report_count] = summary;
            members[load->report_count] =
                (struct load_member){load_usage_of(summary->totals), summary->cpu_ns, report->seconds};
            load->seconds = MAX(load->seconds, report->seconds);
            load->reports[load->report_count++] = report;
        }
        json_append_format(load->out, "}");
    }
    json_append_format(load->out, "]");

    struct load_price prices[MEMBERS_MAX];
    uint64_t all_ns = load_set_prices(members, load->report_count, prices);
    for (uint32_t i = 0; i < load->report_count; i++) {
        load_apply_price(summaries[i], prices[i]);
        load_summary_merge(load->summary, summaries[i], "");
    }
    load->summary->cpu_ns = all_ns;
}

void load_report_write_json(struct bytes encoded_query, const struct load_report *reports, uint32_t count,
                            struct buffer *out)
{
    struct cluster_load load = {.out = out};
    load.query = unpack_message(&coracle__load_query__descriptor, encoded_query, &load.arena);
    CHECK(load.query != NULL && count <= MEMBERS_MAX);
    load.summary = new_summary(&load.arena);
    json_append_format(out, "{");
    merge_members(&load, reports, count);
    json_append_format(out, ",'seconds':%u,'total':{", load.seconds);
    write_counts(&load, load.summary->totals, false);

    const struct load_table *requests = &load.summary->tables[LOAD_BY_REQUEST];
    if (load.query->client[0] != '\0') requests = regroup_rows(&load, &load.summary->tables[LOAD_BY_BOTH], BY_REQUEST);
    write_clients(&load);
    write_prefixes(&load, requests);
    write_requests(&load, requests);

    json_append_format(out, ",'slowest':[");
    for (uint32_t i = 0; i < load.summary->slowest_count; i++)
        write_slow_request(&load, &load.summary->slowest[i], reports[load.summary->slowest[i].source].node_id);
    json_append_format(out, "]}");
    arena_free(&load.arena);
}

/* ---- the route; call->key has the encoded query ---- */

static enum error check_load_caller(const struct api_call *call)
{
    if (call->api->host->is_witness) return ERR_WITNESS;
    return permissions_check_admin(kv_users(call->api->kv), &call->awaited_request.caller);
}

static enum api_wait finish_load(struct api_call *call, const struct kv_result *result)
{
    enum error error = result->error != ERR_OK ? result->error : check_load_caller(call);
    if (error != ERR_OK) return api_fail(call, error, NULL);

    struct buffer own = {0}, body = {0};
    load_report_encode(call->api, buffer_bytes(&call->key), &own);
    const struct replog_status *log = api_log(call->api);
    struct load_report reports[MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < log->members->count; i++) {
        const struct configured_member *member = &log->members->items[i];
        if (member->witness || member->node_id[0] == '\0') continue;
        struct bytes encoded = buffer_bytes(&own);
        if (member->id != log->self && !api_peer_response(result, member->id, &encoded)) encoded = bytes_of(NULL, 0);
        reports[count++] = (struct load_report){member->node_id, encoded};
    }

    load_report_write_json(buffer_bytes(&call->key), reports, count, &body);
    buffer_free(&own);
    work_add(body.size * WORK_JSON_BYTE);
    return api_reply_json(call, &body);
}

static bool read_load_query(struct bytes text, struct buffer *out, struct buffer *why)
{
    int64_t since_s = SINCE_DEFAULT_S, until_s = 0, limit = LIMIT_DEFAULT;
    bool hides_prefixes = false, ends_now = bytes_equal(http1_query_parameter(text, "until"), bytes_of_string("0"));
    if (!rest_read_number(text, "since", LOAD_HISTORY_S, &since_s, why) ||
        (!ends_now && !rest_read_number(text, "until", LOAD_HISTORY_S, &until_s, why)) ||
        !rest_read_number(text, "limit", REST_LIMIT_MAX, &limit, why) ||
        !rest_read_flag(text, "hide_prefixes", &hides_prefixes, why) || !rest_read_text(text, "client", out, why))
        return false;
    if (until_s >= since_s) return buffer_fail(why, "\"until\" must be less than \"since\"; both are seconds ago");

    /* A name may be given as it is, or as it is shown. */
    char client[LOAD_NAME_BYTES];
    if (strstr(buffer_string(out), "\\x") != NULL) {
        text_format(client, sizeof client, "%s", buffer_string(out));
    } else {
        load_escape(buffer_bytes(out), client, sizeof client);
    }
    if (json_string_bytes(bytes_of_string(client)) == 0) return buffer_fail(why, "\"client\" is not valid UTF-8");

    Coracle__LoadQuery query = CORACLE__LOAD_QUERY__INIT;
    query.since_s = (uint32_t)since_s;
    query.until_s = (uint32_t)until_s;
    query.client = client;
    query.limit = (uint32_t)limit;
    query.hides_prefixes = hides_prefixes;
    buffer_clear(out);
    protobuf_pack(&query.base, out);
    return true;
}

enum api_wait api_load(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    enum error error = check_load_caller(call);
    buffer_clear(&call->key);
    if (error == ERR_OK && !read_load_query(request->query, &call->key, &why)) error = ERR_BAD_REQUEST;
    if (error != ERR_OK) return api_fail(call, error, &why);

    load_set_method(call->awaited_request.caller.load, "/v1/load", true); /* waiting for a silent member isn't slow */
    call->awaited_request.ask_peers.question = buffer_bytes(&call->key);
    call->finish = finish_load;
    return API_ASK_PEERS;
}
