/*
 * history_generator.h - random histories for testing the linearizability checker. A history is correct, or contains a
 * deliberate mistake.
 *
 * A correct history comes from a sequential execution: each operation takes effect at one instant before its response,
 * which reports the state at that instant. A mistake changes the execution (a lost write, a stale read) or the finished
 * history. The result may still be valid by chance, so a test needs an independent oracle.
 */
#ifndef CORACLE_TEST_HISTORY_GENERATOR_H
#define CORACLE_TEST_HISTORY_GENERATOR_H

#include "base/random.h"
#include "test/sim/checks/sim_history.h"

#define HISTORY_KEYS_MAX 8u
#define HISTORY_CLIENTS_MAX 8u

struct history_generator {
    unsigned keys, clients, operations;
    unsigned unknown_per_mille; /* responses that are lost */
    unsigned rejected_per_mille;
    bool reports_revisions; /* gets return the mod revision, the create revision and the version */
    bool order_known;       /* the revision of every completed write is known */
    bool mistake;
};

/* Fills an empty history. */
void history_generate(const struct history_generator *generator, struct random *random, struct sim_history *out);

#endif
