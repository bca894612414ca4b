/*
 * load.h - counts who causes this member's load, for `coracle top`: by client and by request, for the last 15 minutes.
 *
 * The module only observes. The server reports work that is done, and no decision depends on what is counted here. Its
 * memory is usually below 1 MB, and at most 7 MB however many clients and keys there are.
 *
 *      call ──▶ cache ──▶ summary of 2 s ──▶ summary of 20 s       load_summary.h
 *                               ▼                  ▼
 *                          the last 10        the last 45          encoded; load_report.c merges them
 *
 * Work is in the units of base/work.h, about nanoseconds. For requests it is a model, since reading the CPU clock would
 * cost as much as a small request. Passwords, TLS handshakes and JWT signatures are measured, because their cost
 * depends on settings and keys. A request counts at the member that received it; load_cost.h adds what it costs the
 * others.
 *
 * Each period also has the process's CPU time, and shares are parts of that. So work that nobody counts, such as
 * snapshots, lowers all shares, and doesn't make a harmless client look like the cause.
 */
#ifndef CORACLE_API_STATUS_LOAD_H
#define CORACLE_API_STATUS_LOAD_H

#include "api/status/load_summary.h"
#include "base/work.h"
#include "store/txn_evaluation.h"

#define LOAD_HISTORY_S 900u
/* The most periods that a query can cover. */
#define LOAD_PERIODS_MAX 46u

/* What the model adds on each member for a write's log entry, besides applying it, and for each of its bytes. */
#define LOAD_WRITE_WORK 2000u
#define LOAD_WRITE_BYTE_WORK 2u
/* With its fsync and its commit, a write has about the overhead of this many read barriers. A large one is
   sent and stored in pieces. */
#define LOAD_WRITE_ROUNDS 6u
#define LOAD_ROUND_BYTES 32768u

struct load;

/* `now` is monotonic. The Unix time `wall_clock` aligns the periods of all members. */
struct load *load_new(time_ns now, time_ns wall_clock);
/* All calls must have ended. */
void load_free(struct load *load);
/* Returns true if a period has ended, so that load_advance must be called. Ask in each loop iteration. */
bool load_is_due(const struct load *load, time_ns now);
/* Closes the periods that have ended. `cpu_time` is what the process has used since it started, or 0 if that is unknown.
   The first period gets none of it, because that would include the startup. */
void load_advance(struct load *load, time_ns now, time_ns cpu_time);

/* ---- reading; only closed periods of 2 s are visible ---- */

/* The periods that cover a span of time. Period n begins at the Unix time n * period_s. */
struct load_span {
    uint32_t period_s;
    uint64_t first, last;
    uint64_t begin_s, end_s; /* the part of them that this member has observed, in Unix time */
};
/* Returns the span from `since_s` to `until_s` seconds ago. Requires until_s < since_s <= LOAD_HISTORY_S. */
struct load_span load_find_span(const struct load *load, uint32_t since_s, uint32_t until_s);
/* Replaces *out with the summary of one of the span's periods. */
void load_read_period(const struct load *load, const struct load_span *span, uint64_t period, struct load_summary *out);

struct load_dominant {
    struct load_client client;
    enum load_shape shape;  /* of its heaviest request */
    uint32_t share_percent; /* of this member's CPU time, with the user's other hosts, or the host's other programs */
};
/* Returns the client that has caused most of a busy member's work for the last seconds, or NULL. The result is borrowed
   until load_advance. `load` may be NULL. */
const struct load_dominant *load_find_dominant(const struct load *load);

/* ---- calls ---- */

/* These two functions return a new client with one reference, which a connection shares with its calls. They escape and
   copy the texts. */
struct load_client *load_client_new(struct bytes host, struct bytes program);
struct load_client *load_client_with_user(const struct load_client *client, uint64_t user_id, struct bytes user);
struct load_client *load_client_ref(struct load_client *client);
void load_client_unref(struct load_client *client);

/* Counts CPU time that another thread has spent on the client. `shape` is LOAD_PASSWORD or LOAD_HANDSHAKE. */
void load_count_cpu(struct load *load, struct load_client *client, enum load_shape shape, time_ns cpu_time);

/* The record of one call, which the server embeds in its own. It is in use while `client` isn't NULL. */
struct load_call {
    struct load_client *client;
    struct load *load;
    const char *method; /* static */
    const char *error;  /* the static name of its last error, or NULL */
    bool is_open_ended; /* its duration depends on others, as that of a watch or a lock does; so it is never slow */
    bool has_requests;  /* load_count_request was called */
    bool has_key;
    uint8_t key_bytes, prefix_bytes, end_bytes;
    enum load_shape shape;
    enum load_phase phase;
    uint64_t target;                     /* a hash of the shape and the prefix */
    uint64_t sampled_period;             /* see load_watch_sample_s */
    uint64_t counts[LOAD_COUNTER_COUNT]; /* not yet in a summary */
    time_ns phase_began;
    uint64_t phase_ns[LOAD_PHASE_COUNT];
    uint8_t key[LOAD_KEY_BYTES], range_end[LOAD_KEY_BYTES];
};

/* With a thousand calls in flight, cache misses on their records cost more than all counting. */
static inline void load_call_prefetch(const struct load_call *call)
{
    const size_t cache_line_bytes = 64, used_bytes = offsetof(struct load_call, key) + cache_line_bytes;
    for (size_t offset = 0; offset < used_bytes; offset += cache_line_bytes)
        __builtin_prefetch((const char *)call + offset, 1);
}

/* Begins the record of a call that arrived at `began`, and takes over a reference to the client. */
void load_call_begin(struct load_call *call, struct load *load, struct load_client *client, time_ns began);
/* Counts the call. Returns its details if it has taken more than `slow_after`, and otherwise NULL. They are borrowed
   until the next call ends. */
const struct load_slow_request *load_call_end(struct load_call *call, time_ns now, time_ns slow_after);

/* The following functions do nothing if `call` is NULL. */

static inline void load_count(struct load_call *call, enum load_counter counter, uint64_t count)
{
    if (call != NULL) call->counts[counter] += count;
}

static inline void load_count_error(struct load_call *call, const char *name)
{
    load_count(call, LOAD_ERRORS, 1);
    if (call != NULL) call->error = name;
}

/* Counts a log entry, which visits that many keys when it is applied. */
static inline void load_count_write(struct load_call *call, uint64_t entry_bytes, uint64_t key_count)
{
    load_count(call, LOAD_ROUNDS, LOAD_WRITE_ROUNDS + entry_bytes / LOAD_ROUND_BYTES);
    load_count(call, LOAD_APPLY_WORK,
               LOAD_WRITE_WORK + entry_bytes * LOAD_WRITE_BYTE_WORK + key_count * WORK_KEY_VISIT);
}

/* Counts the keys that a transaction returns. */
void load_count_response(struct load_call *call, const struct txn_response *response);

static inline void load_set_method(struct load_call *call, const char *method, bool is_open_ended)
{
    if (call == NULL) return;
    call->method = method;
    call->is_open_ended = is_open_ended;
}

/* Counts one of a stream's many requests. Any other call counts as one request when it ends. */
static inline void load_count_request(struct load_call *call)
{
    load_count(call, LOAD_REQUESTS, 1);
    if (call != NULL) call->has_requests = true;
}

static inline void load_enter_phase(struct load_call *call, enum load_phase phase, time_ns now)
{
    if (call == NULL) return;
    call->phase_ns[call->phase] += (uint64_t)(now - call->phase_began);
    call->phase = phase;
    call->phase_began = now;
}

/*
 * These three functions say what the call does. A stream may call them again; what it has counted so far stays with the
 * earlier description.
 *
 * A key counts for its first two segments: "/apisix/routes/", "/tenants/acme/", "cart:ann:". Kubernetes' resources that
 * belong to an API group have three. A transaction counts for its first key.
 */
void load_describe(struct load_call *call, enum load_shape shape, struct bytes key, struct bytes range_end);
void load_describe_range(struct load_call *call, const struct range_request *range);
void load_describe_txn(struct load_call *call, const struct txn *txn);

/* Reports what an open-ended call has counted so far. Call it about once a second. */
void load_call_flush(struct load_call *call);
/* Returns the length of a period in seconds at the first call in each one, and otherwise 0. */
uint32_t load_watch_sample_s(struct load_call *call);

/* The work and the key visits between these two functions count for the call, except for those of nested steps. */
struct load_step {
    uint64_t work;
    uint32_t key_count; /* wraps */
};
struct load_step load_step_begin(const struct load *load); /* `load` may be NULL */
void load_step_end(struct load_call *call, struct load_step begun);

#endif
