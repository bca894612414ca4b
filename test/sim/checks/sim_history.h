/*
 * sim_history.h - records clients' requests and responses, and checks that they are linearizable, with one register per
 * key.
 *
 * An operation is recorded when it is sent and when its response arrives. A completed operation took effect at one
 * instant in between, its linearization point. An operation without a response may take effect at any later time, or
 * never. A rejected operation has no effect. The history is linearizable (Herlihy and Wing 1990) if consistent
 * linearization points exist. The search handles each key separately, following Wing and Gong (1993), and memoizes the
 * sets of operations that it has tried (Lowe, 'Testing for linearizability', 2017).
 *
 * A key's state is its value, create revision, mod revision and version. Whichever of these a response contains must be
 * correct at the linearization point. A conditional put (compare and swap) takes effect only if its condition holds.
 * Otherwise it is recorded as a get, because it returned the key.
 *
 * Revisions order the writes of all keys. Each acknowledged write has a unique revision, higher than those of all
 * operations that completed before it was sent. This rule is checked across keys.
 *
 * If the revision of every write is known, including writes of unknown outcome (sim_contents.h finds them in a store's
 * history), the order of all writes is fixed. One pass over the history then decides linearizability for all keys
 * together: each operation gets the lowest revision that the operations completed before it allow.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_HISTORY_H
#define CORACLE_SIM_CHECKS_SIM_HISTORY_H

#include "base/types.h"

enum sim_operation_kind { SIM_PUT, SIM_GET, SIM_DELETE };
enum sim_operation_outcome { SIM_UNKNOWN, SIM_DONE, SIM_REJECTED };

struct sim_operation {
    enum sim_operation_kind kind;
    enum sim_operation_outcome outcome;
    uint32_t key;
    uint32_t client;
    uint64_t value; /* put: the number written, unique; get: the number read, or 0 if there was no such key */
    bool existed;   /* delete: the key existed */
    /* The put is done only if `expected` is the key's mod revision, or is 0 and the key doesn't exist. */
    bool conditional;
    store_revision expected;
    /* The revision of an acknowledged put or delete, or of one of unknown outcome that is known to have happened. For a
       get, the revision of the state that it saw, or 0 if the response didn't say. */
    store_revision revision;
    store_revision mod_revision, create_revision; /* get: as in the response; 0 if absent */
    int64_t version;                              /* get: likewise. A put has both only from sim_history_inherit */
    uint64_t sent, responded;                     /* event numbers, from 1; `responded` is 0 if there is no response */
    time_ns sent_time, responded_time;
};

struct sim_history {
    struct sim_operation *operations;
    uint32_t count, capacity;
    uint64_t event_count;
    bool order_known; /* every write that happened has its revision, and no other write happened */
};

void sim_history_free(struct sim_history *history);
/* Records that an operation is sent. Returns its number. */
uint32_t sim_history_send(struct sim_history *history, enum sim_operation_kind kind, uint32_t client, uint32_t key,
                          uint64_t value, time_ns now);
/* Records the response of an operation. The caller fills in its other fields. */
struct sim_operation *sim_history_respond(struct sim_history *history, uint32_t operation,
                                          enum sim_operation_outcome outcome, time_ns now);

/* Records a key that exists when the history begins, as a put that has completed. Call it before any operation is sent,
   in the order of the keys' mod revisions. */
void sim_history_inherit(struct sim_history *history, uint32_t key, uint64_t value, store_revision mod_revision,
                         store_revision create_revision, int64_t version);

struct sim_verdict {
    bool violated;
    uint32_t keys_undecided; /* their searches exceeded the limit; 0 if the order is known */
    char text[2048];         /* describes the violation */
};

/* The number of configurations that the search for one key may visit. */
#define SIM_HISTORY_SEARCH_MAX 2000000u

void sim_history_check(const struct sim_history *history, struct sim_verdict *verdict);

#endif
