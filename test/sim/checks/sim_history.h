/*
 * sim_history.h - records what clients asked and were answered, and checks whether one register for each key can
 * explain it.
 *
 * An operation is recorded when it is sent and when its answer arrives. An answered operation happened at one moment in
 * between. An operation without an answer may have happened at any later moment, or never. If the answer says that
 * nothing was done, the operation didn't happen. The history is linearizable (Herlihy and Wing 1990) if such moments
 * exist. The search handles each key on its own, as Wing and Gong (1993) do, and remembers the sets of operations that
 * it has tried (Lowe, 'Testing for linearizability', 2017).
 *
 * A key's state is its value, create revision, mod revision and version. If an answer contains any of them, it must be
 * correct at that moment. A conditional put (compare and swap) happens only if its condition holds. If the condition
 * failed, the operation is recorded as a get, because it returned the key.
 *
 * Revisions order the writes of all keys. Each acknowledged write has a revision of its own, which is higher than those
 * of all operations that were answered before it was sent. This rule is checked over all keys.
 *
 * If the revision of every write is known, including the writes of unknown outcome (sim_contents.h finds them in a
 * store's history), the order of all writes is given. Then one pass over the history decides whether it is
 * linearizable, over all keys together and with revisions: each operation takes the lowest revision that the operations
 * answered before it allow.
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
       get, the revision of the state that it saw, or 0 if the answer didn't say. */
    store_revision revision;
    store_revision mod_revision, create_revision; /* get: as in the answer; 0 if it didn't say */
    int64_t version;                              /* the same */
    uint64_t sent, responded; /* positions among all requests and answers, from 1; answered 0: no answer */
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
/* Records the answer of an operation. The caller fills in its other fields. */
struct sim_operation *sim_history_respond(struct sim_history *history, uint32_t operation,
                                          enum sim_operation_outcome outcome, time_ns now);

struct sim_verdict {
    bool violated;
    uint32_t keys_undecided; /* their searches exceeded the limit; 0 if the order is known */
    char text[2048];         /* describes the violation */
};

/* The number of configurations that the search for one key may visit. */
#define SIM_HISTORY_SEARCH_MAX 2000000u

void sim_history_check(const struct sim_history *history, struct sim_verdict *verdict);

#endif
