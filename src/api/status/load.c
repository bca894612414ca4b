#include "api/status/load.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"

#define SHORT_PERIOD_S 2u
#define LONG_PERIOD_S 20u
#define CACHE_ROWS 256u
/* A cache tag of 0 means that the row is unused, so all others have this bit. */
#define TAG_IN_USE (UINT64_C(1) << 63)
/* 2^64 divided by the golden ratio. Its multiples differ in many bits, so they make good seeds for a hash. */
#define SEED_STEP UINT64_C(0x9e3779b97f4a7c15)

/* What the model adds for the protocol and the system calls, which no step contains. A byte costs one unit. */
#define REQUEST_WORK 6000u
#define EVENT_WORK 1000u

/* A member is busy if it uses this part of a core. A client dominates it after this many short periods. Otherwise
   `coracle doctor` would blame the only client of an idle cluster, or one that has sent a single large request. */
#define BUSY_PERCENT 10u
#define DOMINANT_PERIODS_MIN 2u
/* Much CPU time belongs to no client, such as that for replication: a flood of writes explains about a third. A client
   that explains less than 1/DOMINANT_CPU_SHARE is a bystander, even if no other client is counted. */
#define DOMINANT_CPU_SHARE 4u

/* The periods of one length. */
struct periods {
    uint32_t period_s, closed_count;
    uint64_t period; /* the number of the open one */
    struct load_summary *open;
    struct closed_period {
        uint64_t period;
        struct buffer encoded;
    } closed[LOAD_PERIODS_MAX - 1]; /* indexed by the number modulo closed_count */
};

struct load {
    time_ns clock_offset; /* turns the monotonic time into Unix time */
    uint64_t start_s;
    time_ns cpu_time; /* of the process, when the open period began; 0 if unknown */
    struct periods recent, older;
    struct load_step counted;      /* by all steps so far */
    struct load_slow_request slow; /* the result of load_call_end */
    struct load_dominant dominant;
    uint32_t dominant_periods;
    /* A direct-mapped cache in front of recent.open, so that a repeated request costs one lookup, and no copy. */
    uint64_t cache_tags[CACHE_ROWS]; /* 0 if the row is unused */
    struct load_row *cache;
};

static uint64_t unix_second(const struct load *load, time_ns now)
{
    return (uint64_t)(now + load->clock_offset) / TIME_NS_PER_S;
}

static void periods_init(struct periods *periods, uint32_t period_s, uint32_t length_s, uint64_t second)
{
    *periods = (struct periods){.period_s = period_s, .closed_count = length_s / period_s, .period = second / period_s};
    CHECK(periods->closed_count <= ARRAY_COUNT(periods->closed));
    periods->open = mem_alloc(sizeof *periods->open);
    load_summary_clear(periods->open);
}

static void periods_free(struct periods *periods)
{
    for (uint32_t i = 0; i < periods->closed_count; i++) buffer_free(&periods->closed[i].encoded);
    mem_free(periods->open);
}

struct load *load_new(time_ns now, time_ns wall_clock)
{
    struct load *load = mem_alloc_zero(sizeof *load);
    load->clock_offset = MAX(wall_clock, LOAD_HISTORY_S * TIME_NS_PER_S) - now; /* no span may begin before 1970 */
    load->start_s = unix_second(load, now);
    periods_init(&load->recent, SHORT_PERIOD_S, LONG_PERIOD_S, load->start_s);
    periods_init(&load->older, LONG_PERIOD_S, LOAD_HISTORY_S, load->start_s);
    load->cache = mem_alloc(CACHE_ROWS * sizeof load->cache[0]);
    return load;
}

void load_free(struct load *load)
{
    periods_free(&load->recent);
    periods_free(&load->older);
    mem_free(load->cache);
    mem_free(load);
}

/* ---- periods ---- */

static void periods_advance(struct periods *periods, uint64_t second)
{
    if (second / periods->period_s == periods->period) return;
    struct closed_period *closed = &periods->closed[periods->period % periods->closed_count];
    struct buffer encoded = {0};
    load_summary_encode(periods->open, &encoded);
    buffer_free(&closed->encoded);
    buffer_set(&closed->encoded, buffer_bytes(&encoded)); /* the copy has no spare capacity */
    buffer_free(&encoded);
    closed->period = periods->period;

    load_summary_clear(periods->open);
    periods->period = second / periods->period_s;
}

/* A tenant is a user with all its hosts or, without a user, a host with all its programs. */
static bool is_same_tenant(const struct load_client *a, const struct load_client *b)
{
    return a->user_id == b->user_id && (a->user_id != 0 || strcmp(a->host, b->host) == 0);
}

/* Returns the heaviest row of the tenant that has most of the work, and that tenant's work. Returns NULL if none has. */
static const struct load_row *find_majority(const struct load_summary *summary, uint64_t *work)
{
    const struct load_table *clients = &summary->tables[LOAD_BY_CLIENT];
    const struct load_row *end = clients->rows + clients->count;
    for (const struct load_row *first = clients->rows; first < end; first++) {
        const struct load_row *heaviest = first;
        *work = 0;
        for (const struct load_row *row = first; row < end; row++) {
            if (!is_same_tenant(&row->client, &first->client)) continue;
            *work += row->counts[LOAD_WORK];
            if (row->counts[LOAD_WORK] > heaviest->counts[LOAD_WORK]) heaviest = row;
        }

        /* A row whose host was folded away sums many small clients, none of which is to blame. */
        bool is_crowd = first->client.user_id == 0 && first->client.host[0] == '*';
        bool has_most = *work > summary->totals[LOAD_WORK] / 2 && *work > summary->cpu_ns / DOMINANT_CPU_SHARE;
        if (has_most && !is_crowd) return heaviest;
    }
    return NULL;
}

static void update_dominant(struct load *load, const struct load_summary *summary)
{
    uint64_t total = load_summary_all_work(summary), work = 0;
    bool is_busy = total >= SHORT_PERIOD_S * TIME_NS_PER_S / 100 * BUSY_PERCENT;
    const struct load_row *row = is_busy ? find_majority(summary, &work) : NULL;
    if (row == NULL || !is_same_tenant(&row->client, &load->dominant.client)) load->dominant_periods = 0;
    if (row == NULL) return;

    const struct load_row *mostly = load_table_heaviest(&summary->tables[LOAD_BY_BOTH], &row->client);
    load->dominant_periods++;
    load->dominant = (struct load_dominant){.client = row->client,
                                            .shape = mostly != NULL ? mostly->request.shape : LOAD_OTHER,
                                            .share_percent = (uint32_t)(100 * work / total)};
}

const struct load_dominant *load_find_dominant(const struct load *load)
{
    return load != NULL && load->dominant_periods >= DOMINANT_PERIODS_MIN ? &load->dominant : NULL;
}

static void evict_cached_row(struct load *load, size_t slot)
{
    if (load->cache_tags[slot] == 0) return;
    uint64_t *counts = load->cache[slot].counts;
    counts[LOAD_WORK] += counts[LOAD_REQUESTS] * REQUEST_WORK + counts[LOAD_EVENTS] * EVENT_WORK +
                         counts[LOAD_BYTES_RECEIVED] + counts[LOAD_BYTES_SENT] + counts[LOAD_APPLY_WORK];
    load_summary_add(load->recent.open, &load->cache[slot]);
    load->cache_tags[slot] = 0;
}

bool load_is_due(const struct load *load, time_ns now)
{
    return unix_second(load, now) / SHORT_PERIOD_S > load->recent.period;
}

void load_advance(struct load *load, time_ns now, time_ns cpu_time)
{
    if (!load_is_due(load, now)) return;
    if (load->cpu_time > 0) load->recent.open->cpu_ns = (uint64_t)(cpu_time - load->cpu_time);
    load->cpu_time = cpu_time;

    uint64_t second = unix_second(load, now);
    for (size_t slot = 0; slot < CACHE_ROWS; slot++) evict_cached_row(load, slot);
    update_dominant(load, load->recent.open);
    load_summary_merge(load->older.open, load->recent.open, "");
    periods_advance(&load->recent, second);
    periods_advance(&load->older, second);
}

struct load_span load_find_span(const struct load *load, uint32_t since_s, uint32_t until_s)
{
    CHECK(until_s < since_s && since_s <= LOAD_HISTORY_S);
    uint64_t now_s = load->recent.period * SHORT_PERIOD_S;
    struct load_span span = {.period_s = since_s <= LONG_PERIOD_S ? SHORT_PERIOD_S : LONG_PERIOD_S};
    span.first = (now_s - since_s) / span.period_s;
    span.last = (now_s - until_s - 1) / span.period_s;
    span.end_s = MIN((span.last + 1) * span.period_s, now_s);
    span.begin_s = MIN(MAX(span.first * span.period_s, load->start_s), span.end_s);
    return span;
}

void load_read_period(const struct load *load, const struct load_span *span, uint64_t period, struct load_summary *out)
{
    const struct periods *periods = span->period_s == SHORT_PERIOD_S ? &load->recent : &load->older;
    const struct closed_period *closed = &periods->closed[period % periods->closed_count];
    load_summary_clear(out);
    if (period == periods->period) {
        load_summary_merge(out, periods->open, "");
    } else if (period == closed->period) {
        load_summary_decode(buffer_bytes(&closed->encoded), 0, out);
    }
}

/* ---- clients ---- */

struct shared_client {
    struct load_client client;
    uint32_t refs;
};

struct load_client *load_client_with_user(const struct load_client *client, uint64_t user_id, struct bytes user)
{
    struct shared_client *shared = mem_alloc(sizeof *shared);
    *shared = (struct shared_client){.client = *client, .refs = 1};
    shared->client.user_id = user_id;
    load_escape(user, shared->client.user, sizeof shared->client.user);
    load_client_set_id(&shared->client);
    return &shared->client;
}

struct load_client *load_client_new(struct bytes host, struct bytes program)
{
    struct load_client client = {0};
    load_escape(host, client.host, sizeof client.host);
    load_escape(program, client.program, sizeof client.program);
    return load_client_with_user(&client, 0, bytes_of(NULL, 0));
}

struct load_client *load_client_ref(struct load_client *client)
{
    CONTAINER_OF(client, struct shared_client, client)->refs++;
    return client;
}

void load_client_unref(struct load_client *client)
{
    struct shared_client *shared = CONTAINER_OF(client, struct shared_client, client);
    if (--shared->refs == 0) mem_free(shared);
}

/* ---- calls ---- */

void load_call_begin(struct load_call *call, struct load *load, struct load_client *client, time_ns began)
{
    CHECK(call->client == NULL);
    /* Compilers turn one larger memset into an instruction that is slow to start. */
    memset(call, 0, offsetof(struct load_call, counts));
    memset(call->counts, 0, LOAD_CONNECTIONS * sizeof call->counts[0]);
    memset(call->counts + LOAD_CONNECTIONS, 0, (LOAD_COUNTER_COUNT - LOAD_CONNECTIONS) * sizeof call->counts[0]);
    memset(call->phase_ns, 0, sizeof call->phase_ns);
    call->client = client;
    call->load = load;
    call->method = "(unknown)";
    call->phase_began = began;
}

static void make_row(const struct load_call *call, struct load_row *row)
{
    row->client = *call->client;
    row->missed_work = row->kept_count = 0;
    memcpy(row->counts, call->counts, sizeof row->counts);

    struct bytes prefix = bytes_of(call->key, call->prefix_bytes);
    if (call->has_key && prefix.size == 0) prefix = bytes_of_string("(top level)");
    const char *method = call->shape == LOAD_OTHER || !call->has_key ? call->method : "",
               *package_end = strrchr(method, '.');
    row->request.shape = call->shape;
    load_escape(bytes_of_string(package_end != NULL ? package_end + 1 : method), row->request.method, LOAD_NAME_BYTES);
    load_escape(prefix, row->request.prefix, LOAD_KEY_BYTES);
    load_request_set_id(&row->request);
}

static void report_counts(const struct load_call *call)
{
    struct load *load = call->load;
    uint64_t target =
        call->shape == LOAD_OTHER ? bytes_hash(bytes_of_string(call->method), call->target) : call->target;
    uint64_t tag = (call->client->id + target) | TAG_IN_USE;
    size_t slot = tag % CACHE_ROWS;
    if (load->cache_tags[slot] == tag) {
        load_add_counts(load->cache[slot].counts, call->counts);
        return;
    }
    evict_cached_row(load, slot);
    make_row(call, &load->cache[slot]);
    load->cache_tags[slot] = tag;
}

void load_count_cpu(struct load *load, struct load_client *client, enum load_shape shape, time_ns cpu_time)
{
    if (cpu_time == 0) return;
    report_counts(&(struct load_call){.client = client,
                                      .load = load,
                                      .method = shape == LOAD_PASSWORD ? "password hashing" : "TLS handshakes",
                                      .shape = shape,
                                      .target = shape,
                                      .counts[LOAD_WORK] = (uint64_t)cpu_time});
}

void load_count_response(struct load_call *call, const struct txn_response *response)
{
    load_count(call, LOAD_KEYS_RETURNED, response->record_count);
    for (uint32_t i = 0; i < response->response_count; i++) load_count_response(call, &response->responses[i]);
}

void load_call_flush(struct load_call *call)
{
    static const uint64_t none[LOAD_COUNTER_COUNT];
    if (call == NULL || !call->is_open_ended || memcmp(call->counts, none, sizeof none) == 0) return;
    report_counts(call);
    memset(call->counts, 0, sizeof call->counts);
}

uint32_t load_watch_sample_s(struct load_call *call)
{
    if (call == NULL || call->sampled_period == call->load->recent.period) return 0;
    call->sampled_period = call->load->recent.period;
    return SHORT_PERIOD_S;
}

static void make_slow_request(const struct load_call *call, time_ns now, uint64_t duration_ns,
                              struct load_slow_request *out)
{
    *out = (struct load_slow_request){.second = unix_second(call->load, now), .duration_ns = duration_ns};
    make_row(call, &out->row);
    load_escape(bytes_of(call->key, call->key_bytes), out->key, sizeof out->key);
    load_escape(bytes_of(call->range_end, call->end_bytes), out->range_end, sizeof out->range_end);

    /* The work was done while the call was in the queue or sending, so its time is taken from those. */
    uint64_t *phase_ns = memcpy(out->phase_ns, call->phase_ns, sizeof out->phase_ns);
    uint64_t from_sending = MIN(phase_ns[LOAD_IN_WORK], phase_ns[LOAD_IN_SENDING]);
    phase_ns[LOAD_IN_SENDING] -= from_sending;
    phase_ns[LOAD_IN_QUEUE] -= MIN(phase_ns[LOAD_IN_WORK] - from_sending, phase_ns[LOAD_IN_QUEUE]);
}

const struct load_slow_request *load_call_end(struct load_call *call, time_ns now, time_ns slow_after)
{
    struct load_slow_request *slow = &call->load->slow;
    call->counts[LOAD_REQUESTS] += !call->has_requests;
    report_counts(call);

    /* The clock doesn't advance within a loop iteration, so the work may be more than the time that has passed. */
    load_enter_phase(call, LOAD_IN_QUEUE, now);
    const uint64_t *phase_ns = call->phase_ns;
    uint64_t duration_ns =
        phase_ns[LOAD_IN_CONSENSUS] + MAX(phase_ns[LOAD_IN_QUEUE] + phase_ns[LOAD_IN_SENDING], phase_ns[LOAD_IN_WORK]);
    bool is_slow = !call->is_open_ended && duration_ns > (uint64_t)slow_after;
    if (is_slow || (!call->is_open_ended && load_summary_wants_slow(call->load->recent.open, duration_ns))) {
        make_slow_request(call, now, duration_ns, slow);
        load_summary_add_slow(call->load->recent.open, slow);
    }

    load_client_unref(call->client);
    call->client = NULL;
    return is_slow ? slow : NULL;
}

struct load_step load_step_begin(const struct load *load)
{
    if (load == NULL) return (struct load_step){0};
    return (struct load_step){work_done() - load->counted.work, work_read_key_count - load->counted.key_count};
}

void load_step_end(struct load_call *call, struct load_step begun)
{
    if (call == NULL) return;
    struct load_step ended = load_step_begin(call->load);
    uint64_t work = ended.work - begun.work;
    uint32_t key_count = ended.key_count - begun.key_count;
    call->load->counted.work += work;
    call->load->counted.key_count += key_count;
    call->counts[LOAD_WORK] += work;
    call->counts[LOAD_KEYS_VISITED] += key_count;
    call->phase_ns[LOAD_IN_WORK] += work;
}

/* ---- what a call does ---- */

/* Returns the offset behind the separator of the segment that begins at `from`, or `from` if there is none. */
static size_t next_segment(struct bytes key, size_t from)
{
    const uint8_t *separator = memchr(key.data + from, key.data[from - 1], key.size - from);
    return separator != NULL ? (size_t)(separator - key.data) + 1 : from;
}

/* Kubernetes stores "/registry/pods/…", but "/registry/cilium.io/ciliumnodes/…" and "/registry/services/specs/…". */
static bool is_kubernetes_group(struct bytes first, struct bytes second)
{
    if (!bytes_equal(first, bytes_of_string("/registry/")) && !bytes_equal(first, bytes_of_string("/kubernetes.io/")))
        return false;
    return memchr(second.data, '.', second.size) != NULL || bytes_equal(second, bytes_of_string("services/"));
}

static size_t prefix_bytes_of(struct bytes key, struct bytes range_end)
{
    size_t first = load_first_segment_bytes(key), second = first > 0 ? next_segment(key, first) : 0;
    if (second > first) {
        bool has_third = is_kubernetes_group(bytes_of(key.data, first), bytes_of(key.data + first, second - first));
        return has_third ? next_segment(key, second) : second;
    }
    /* A list of "/apisix/routes" is about that directory, although its separator is missing. */
    bool is_prefix = range_end.size == key.size && !range_is_endless(range_end);
    return is_prefix ? key.size : first;
}

void load_describe(struct load_call *call, enum load_shape shape, struct bytes key, struct bytes range_end)
{
    if (call == NULL) return;
    key.size = MIN(key.size, sizeof call->key);
    range_end.size = MIN(range_end.size, sizeof call->range_end);
    size_t prefix_bytes = prefix_bytes_of(key, range_end);
    uint64_t target = bytes_hash(bytes_of(key.data, prefix_bytes), (shape + 1) * SEED_STEP);
    if (call->has_key && target != call->target) load_call_flush(call);

    call->has_key = true;
    call->shape = shape;
    call->target = target;
    call->prefix_bytes = (uint8_t)prefix_bytes;
    call->key_bytes = (uint8_t)key.size;
    call->end_bytes = (uint8_t)range_end.size;
    if (key.size > 0) memcpy(call->key, key.data, key.size);
    if (range_end.size > 0) memcpy(call->range_end, range_end.data, range_end.size);
}

static enum load_shape shape_of_range(const struct range_request *range)
{
    if (range->range_end.size == 0) return LOAD_GET;
    if (range->count_only) return LOAD_COUNT_KEYS;
    if (range->limit > 0) return LOAD_LIST_PAGE;
    return range->keys_only ? LOAD_LIST_KEYS : LOAD_LIST_ALL;
}

void load_describe_range(struct load_call *call, const struct range_request *range)
{
    load_describe(call, shape_of_range(range), range->key, range->range_end);
}

void load_describe_txn(struct load_call *call, const struct txn *txn)
{
    struct bytes none = {0};
    const struct txn_op *op = txn->success_count > 0 ? txn->success : txn->failure_count > 0 ? txn->failure : NULL;
    if (op == NULL) {
        load_describe(call, LOAD_TXN, txn->compare_count > 0 ? txn->compares[0].key : none, none);
    } else if (op->kind == TXN_NESTED) {
        load_describe_txn(call, &op->nested);
    } else if (op->kind == TXN_RANGE && txn->compare_count == 0) {
        load_describe_range(call, &op->range);
    } else if (op->kind == TXN_RANGE) {
        load_describe(call, LOAD_TXN, op->range.key, op->range.range_end);
    } else if (op->kind == TXN_DELETE) {
        load_describe(call, LOAD_TXN, op->delete.key, op->delete.range_end);
    } else {
        load_describe(call, LOAD_TXN, op->put.key, none);
    }
}
