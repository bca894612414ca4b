/*
 * load_summary.h - the load of one period in fixed memory: its heaviest clients and requests, and its slowest requests.
 *
 * A table counts exactly until it is full. Then it uses Space-Saving (Metwally, Agrawal and El Abbadi, 2005) in batches
 * (Anderson et al., "A High-Performance Algorithm for Identifying Frequent Items in Data Streams", 2017): the rows below
 * a sampled median give way, and new rows start with that median as their possible error. So a heavy row gets in
 * however late it arrives, and stays.
 *
 * A row that gives way is folded into a more general one, as in Cormode et al., "Finding Hierarchical Heavy Hitters in
 * Data Streams", 2003. Totals therefore stay exact, and a tenant can't hide behind many hosts or prefixes:
 *
 *      put in "/shop/cart-17/"  ──▶  any prefix below "/shop/"  ──▶  any prefix
 *      ann at 10.0.0.5, curl    ──▶  any program                ──▶  any host   ──▶  any user
 *
 * "Any" is written as an asterisk. All texts are NUL-terminated, and escaped with load_escape.
 */
#ifndef CORACLE_API_STATUS_LOAD_SUMMARY_H
#define CORACLE_API_STATUS_LOAD_SUMMARY_H

#include "base/bytes.h"
#include "base/types.h"

#define LOAD_ROWS_MAX 192u
#define LOAD_SLOWEST_MAX 10u
#define LOAD_NAME_BYTES 48u
#define LOAD_KEY_BYTES 80u

struct load_client {
    uint64_t id;      /* a hash of the other fields; the same on all members */
    uint64_t user_id; /* 0 if there is no user */
    char user[LOAD_NAME_BYTES], host[LOAD_NAME_BYTES], program[LOAD_NAME_BYTES];
};

/* The values of the next four enumerations are sent to other members. */
enum load_shape {
    LOAD_OTHER, /* only the method is known */
    LOAD_GET,
    LOAD_LIST_ALL, /* without a limit */
    LOAD_LIST_KEYS,
    LOAD_LIST_PAGE,
    LOAD_COUNT_KEYS,
    LOAD_PUT,
    LOAD_DELETE,
    LOAD_DELETE_RANGE,
    LOAD_TXN,
    LOAD_WATCH,
    /* These two are measured CPU time, and no requests. */
    LOAD_PASSWORD,
    LOAD_HANDSHAKE,
    LOAD_SHAPE_COUNT
};

enum load_counter {
    LOAD_WORK,          /* in the units of base/work.h */
    LOAD_WATCH_SECONDS, /* open watches, multiplied by the time */
    LOAD_REQUESTS,
    LOAD_BYTES_RECEIVED, /* messages and bodies, without headers */
    LOAD_BYTES_SENT,
    LOAD_KEYS_VISITED,
    LOAD_KEYS_RETURNED,
    LOAD_EVENTS,
    LOAD_LEASES, /* grants and renewals */
    LOAD_ERRORS,
    /* The rest is only for load_cost.h. */
    LOAD_CONNECTIONS,
    LOAD_ROUNDS,     /* exchanges with the other members; a write counts as LOAD_WRITE_ROUNDS */
    LOAD_APPLY_WORK, /* the part of LOAD_WORK that every member does for a write */
    LOAD_COUNTER_COUNT
};

/* Where a request spends its time. */
enum load_phase {
    LOAD_IN_QUEUE,     /* it waits for the scheduler, for its login, or for the node to start */
    LOAD_IN_CONSENSUS, /* it waits for a commit or a read barrier */
    LOAD_IN_WORK,
    LOAD_IN_SENDING,
    LOAD_PHASE_COUNT
};

/* What identifies the rows of a table. */
enum load_grouping { LOAD_BY_CLIENT, LOAD_BY_REQUEST, LOAD_BY_BOTH, LOAD_GROUPING_COUNT };

struct load_request {
    uint64_t id; /* a hash of the other fields */
    enum load_shape shape;
    char method[LOAD_NAME_BYTES]; /* "" for the shapes that have a key */
    char prefix[LOAD_KEY_BYTES];  /* "" if the request has no key */
};

struct load_row {
    struct load_client client;
    struct load_request request;
    uint64_t counts[LOAD_COUNTER_COUNT];
    uint64_t missed_work; /* the most that this table may have folded away before the row was added */
    uint32_t kept_count;  /* in how many of the lossy tables that were merged into this one the row was exact */
};

struct load_table {
    enum load_grouping grouping;
    uint32_t count;
    uint32_t lossy_count; /* how many of the tables that were merged into this one had folded rows */
    uint64_t folded_work; /* the last median; 0 if no row has been folded */
    uint8_t index[1024];  /* a hash table with linear probing; LOAD_ROWS_MAX marks a free slot */
    struct load_row rows[LOAD_ROWS_MAX];
};

struct load_slow_request {
    struct load_row row;
    char key[LOAD_KEY_BYTES], range_end[LOAD_KEY_BYTES];
    uint32_t source; /* set by load_summary_decode */
    uint64_t second; /* the Unix time at which it ended */
    uint64_t duration_ns, phase_ns[LOAD_PHASE_COUNT];
};

/* It takes 230 kB, of which only the rows in use are touched. Initialize it with load_summary_clear. */
struct load_summary {
    uint64_t totals[LOAD_COUNTER_COUNT];
    uint64_t cpu_ns; /* of the entire process; 0 if it isn't known */
    uint32_t slowest_count;
    struct load_slow_request slowest[LOAD_SLOWEST_MAX]; /* the slowest first */
    struct load_table tables[LOAD_GROUPING_COUNT];
};

/* Copies as much of the text as fits. Quotes, backslashes, '=' and all but printable ASCII become \xNN, so that the
   result can't disturb a terminal or forge a field of the log. */
void load_escape(struct bytes text, char *out, size_t out_bytes);
/* These two functions set the ID from the other fields. */
void load_client_set_id(struct load_client *client);
void load_request_set_id(struct load_request *request);
/* Returns the size of the key's first segment with its separator, or 0 if it has none: 6 for "/shop/cart". */
size_t load_first_segment_bytes(struct bytes key);

static inline void load_add_counts(uint64_t *restrict to, const uint64_t *restrict counts)
{
    for (int i = 0; i < LOAD_COUNTER_COUNT; i++) to[i] += counts[i];
}

void load_table_clear(struct load_table *table, enum load_grouping grouping);
/* Adds the row's counts and kept_count, in amortized constant time. */
void load_table_add(struct load_table *table, const struct load_row *row);
bool load_table_is_lossy(const struct load_table *table);
/* Returns true if the counts of one of the table's rows are only lower bounds. */
bool load_row_is_estimate(const struct load_table *table, const struct load_row *row);
/* Returns the client's row with the most work, or NULL if it has none. */
const struct load_row *load_table_heaviest(const struct load_table *table, const struct load_client *client);

/* Returns what a row's share is a part of: the CPU time, or the counted work if that is more. */
static inline uint64_t load_summary_all_work(const struct load_summary *summary)
{
    return summary->cpu_ns > summary->totals[LOAD_WORK] ? summary->cpu_ns : summary->totals[LOAD_WORK];
}

void load_summary_clear(struct load_summary *summary);
/* Adds the row to the totals, and to each table. */
void load_summary_add(struct load_summary *summary, const struct load_row *row);

static inline bool load_summary_wants_slow(const struct load_summary *summary, uint64_t duration_ns)
{
    return summary->slowest_count < LOAD_SLOWEST_MAX ||
           duration_ns > summary->slowest[LOAD_SLOWEST_MAX - 1].duration_ns;
}
void load_summary_add_slow(struct load_summary *summary, const struct load_slow_request *slow);

/* Adds another summary. Unless `client` is "", takes only the clients that have it as their user, host, program, or ID in 16 hex
   digits; the totals and the table by request are still those of all clients. */
void load_summary_merge(struct load_summary *summary, const struct load_summary *other, const char *client);
bool load_client_matches(const struct load_client *client, const char *text);

/* Appends a LoadSummary of proto/coracle.proto, at most 150 kB. */
void load_summary_encode(const struct load_summary *summary, struct buffer *out);
/* Replaces *out with the summary in the message, and marks its slow requests with `source`. If the message is malformed, *out is empty, and the result
   is false. */
bool load_summary_decode(struct bytes encoded, uint32_t source, struct load_summary *out);

#endif
