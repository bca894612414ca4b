/*
 * store_request.h - requests to the store as plain data: ranges, puts, deletes, and transactions of these.
 *
 * The API converts a client's message into these structs, the log carries them (kv/command.h), and the store evaluates
 * them (range_evaluation.h, txn_evaluation.h). All views are borrowed. Ranges of keys have the same form as everywhere
 * in etcd:
 *
 *     range_end empty      only the key `key`
 *     range_end "\0"       all keys from `key` on; if `key` is "\0" too, all keys
 *     otherwise            key <= k < range_end; empty if key >= range_end
 */
#ifndef CORACLE_STORE_STORE_REQUEST_H
#define CORACLE_STORE_STORE_REQUEST_H

#include "base/bytes.h"
#include "base/types.h"

/* Appends the range_end for all keys that begin with `prefix`: the first key after them, or "\0" if there is none. */
static inline void range_append_prefix_end(struct bytes prefix, struct buffer *out)
{
    while (prefix.size > 0 && prefix.data[prefix.size - 1] == 0xff) prefix.size--;
    if (prefix.size == 0) {
        buffer_append_byte(out, 0);
        return;
    }
    buffer_append(out, prefix.data, prefix.size);
    out->data[out->size - 1]++;
}

/* Returns true if range_end is exactly "\0", which means unbounded. A longer key that starts with a zero byte is an
   ordinary end. */
static inline bool range_is_endless(struct bytes range_end)
{
    return range_end.size == 1 && range_end.data[0] == 0;
}

/* The same numbers as in etcd's RangeRequest. */
enum range_order { RANGE_ORDER_NONE = 0, RANGE_ASCENDING = 1, RANGE_DESCENDING = 2 };
enum range_target {
    RANGE_BY_KEY = 0,
    RANGE_BY_VERSION = 1,
    RANGE_BY_CREATE = 2,
    RANGE_BY_MOD = 3,
    RANGE_BY_VALUE = 4,
};

/* A key range as the half-open interval [first, end) that the store's functions accept. An empty `end` means
   unbounded. */
struct range_span {
    struct bytes first, end;
    bool one; /* only the key `first` */
};

struct range_request {
    struct bytes key, range_end;
    store_revision revision; /* 0 for the current revision */
    int64_t limit;           /* the maximum number of records to return; 0 or less for no limit */
    enum range_order order;
    enum range_target target;
    bool keys_only, count_only;
    bool serializable; /* the read may be served from local, possibly stale state; the store ignores this field */
    store_revision mod_min, mod_max, create_min, create_max; /* 0 if there is no bound */
};

struct put_request {
    struct bytes key, value;
    uint64_t lease; /* 0 if there is none */
    bool want_previous;
    bool keep_value; /* etcd's ignore_value: the key keeps its value */
    bool keep_lease; /* etcd's ignore_lease: the key keeps its lease */
};

struct delete_request {
    struct bytes key, range_end;
    bool want_previous;
};

/* The same numbers as in etcd's Compare. */
enum compare_result { COMPARE_EQUAL = 0, COMPARE_GREATER = 1, COMPARE_LESS = 2, COMPARE_NOT_EQUAL = 3 };
enum compare_target {
    COMPARE_VERSION = 0,
    COMPARE_CREATE = 1,
    COMPARE_MOD = 2,
    COMPARE_VALUE = 3,
    COMPARE_LEASE = 4,
};

struct txn_compare {
    enum compare_result result;
    enum compare_target target;
    struct bytes key, range_end;
    int64_t number;     /* the operand for all targets except VALUE */
    struct bytes value; /* the operand for VALUE */
};

enum txn_op_kind { TXN_RANGE = 1, TXN_PUT = 2, TXN_DELETE = 3, TXN_NESTED = 4 };

struct txn_op;

struct txn {
    struct txn_compare *compares;
    struct txn_op *success; /* executed if all compares hold */
    struct txn_op *failure; /* executed otherwise */
    uint32_t compare_count, success_count, failure_count;
};

struct txn_op {
    enum txn_op_kind kind;
    union {
        struct range_request range;
        struct put_request put;
        struct delete_request delete;
        struct txn nested;
    };
};

/* The maximum nesting depth of transactions, including the outermost one. etcd has no explicit depth limit, but its
   limit on the number of operations per transaction implies a similar one. */
#define TXN_DEPTH_MAX 130u

#endif
