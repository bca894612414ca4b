/*
 * sim_trace.h - stores the lines of a trace, and selects the lines that explain a failure.
 *
 * Every line has a time, a process and a text: a decision of a node, a message that it sent or received ("->", "<-"), a
 * disk operation ("disk:"), a response to a client, or an injected fault. Normal runs write no trace. A seed always
 * gives the same run, so a failed seed is run again with its trace on.
 *
 * Lines go to a file, up to a limit, or into a ring buffer that keeps the newest ones. The ring may be in memory that
 * is shared with another process, so that it survives a crash of this one.
 */
#ifndef CORACLE_SIM_TRACE_H
#define CORACLE_SIM_TRACE_H

#include <stdio.h>

#include "base/bytes.h"

struct sim_trace_ring {
    uint64_t capacity; /* size of data */
    uint64_t written;  /* total bytes written; only the last `capacity` bytes are still there */
    char data[];
};

struct sim_trace {
    FILE *out;                   /* NULL if there is none */
    uint64_t limit_bytes;        /* limit for `out` */
    uint64_t bytes;              /* bytes written to `out` */
    bool cut;                    /* the limit was reached: `out` gets no more lines */
    struct sim_trace_ring *ring; /* NULL if there is none */
};

/* Adds a line, which must not end with a newline. */
void sim_trace_add(struct sim_trace *trace, const char *line, size_t size);

/* Initializes a ring in `bytes` bytes of memory, including its header. */
void sim_trace_ring_init(struct sim_trace_ring *ring, size_t bytes);
/* Appends the ring's complete lines to `out`, oldest first. */
void sim_trace_ring_read(const struct sim_trace_ring *ring, struct buffer *out);

/* The kinds of things that a text can name: "node-2", "index 7", "last_index=7", "entries 5..9", "key 3", "term 4",
   "revision 8". */
enum sim_fact_kind { SIM_FACT_NODE, SIM_FACT_INDEX, SIM_FACT_KEY, SIM_FACT_TERM, SIM_FACT_REVISION, SIM_FACT_KINDS };
#define SIM_FACTS_MAX 24u
struct sim_facts {
    struct sim_fact {
        enum sim_fact_kind kind;
        uint64_t low, high;
    } facts[SIM_FACTS_MAX];
    unsigned count;
};
void sim_facts_of(struct bytes text, struct sim_facts *out);

/* The most lines that a narrowed trace has. */
#define SIM_NARROW_LINES 200u

/*
 * Appends the last lines of a trace that matter for a violation with this text. Lines that name the same index, key,
 * term or revision come first. Decisions of nodes and injected faults come next, then messages and disk operations of
 * the nodes in the text. Returns the number of lines.
 */
size_t sim_trace_narrow(struct bytes lines, const char *violation, struct buffer *out);

#endif
