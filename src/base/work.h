/*
 * work.h - deterministic accounting of CPU time, so that no client delays the others for long.
 *
 * Deterministic modules can't read a clock. Instead, code that can be expensive for a single request counts its work:
 * key visits, and bytes compared, copied or read. One unit is about a nanosecond. The fixed overhead of a request is
 * charged once (WORK_REQUEST).
 *
 * Time-sliced code reads work_done() when it starts, and yields when the counter has advanced by its budget.
 * server/scheduler.h divides a loop iteration this way.
 *
 * Each thread has its own counter, and only differences are meaningful. The counter isn't replicated state. It may
 * determine how far one step gets, but never the final result or the effect of a log entry.
 */
#ifndef CORACLE_BASE_WORK_H
#define CORACLE_BASE_WORK_H

#include <stddef.h>
#include <stdint.h>

/* The cost of visiting one store key or record, assuming a CPU cache miss. */
#define WORK_KEY_VISIT 32u
/* The cost of one comparison during a sort. It is lower than a key visit, because the items being sorted are usually in
   the CPU cache. */
#define WORK_COMPARE 8u
/* The fixed overhead of any request and its response. */
#define WORK_REQUEST 2000u
/* The system call that sends to a client. */
#define WORK_SEND 10000u
#define WORK_BYTES_PER_UNIT 8u
/* The cost per byte of encoding or decoding JSON and protobuf. */
#define WORK_JSON_BYTE 4u
#define WORK_PROTOBUF_BYTE 4u
/* nghttp2's cost per frame, and its worst-case cost per byte of a header block. */
#define WORK_HTTP2_FRAME 100u
#define WORK_HPACK_BYTE 16u
/* An extra cost of each HTTP/2 frame, charged once for every open stream of the connection. nghttp2 finds a frame's
   stream in a hash table with a fixed hash function, so a client can slow that lookup down by choosing stream ids that
   collide. The real cost of such a client is several times this amount. The charge is kept lower because well-behaved
   clients pay it too. */
#define WORK_HTTP2_STREAM 4u
/* The cost of parsing JSON into a jansson tree and freeing the tree: per input byte, and per JSON value. */
#define WORK_JSON_PARSE_BYTE 25u
#define WORK_JSON_PARSE_VALUE 400u

/* The budget of one step of time-sliced work: about a tenth of a loop iteration's budget. */
#define WORK_STEP_MAX 1000000u

/* With the initial-exec model of thread-local storage, an access is a single load. */
extern _Thread_local uint64_t work_counter __attribute__((tls_model("initial-exec")));
/* How many keys the store has read for gets and ranges. Only `coracle top` uses it. */
extern _Thread_local uint32_t work_read_key_count __attribute__((tls_model("initial-exec")));

static inline uint64_t work_done(void)
{
    return work_counter;
}

static inline void work_add(uint64_t units)
{
    work_counter += units;
}

static inline void work_add_key_visits(uint64_t visit_count)
{
    work_counter += visit_count * WORK_KEY_VISIT;
}

/* Charges for comparing or copying `bytes` bytes. */
static inline void work_add_bytes(uint64_t bytes)
{
    work_counter += bytes / WORK_BYTES_PER_UNIT;
}

#endif
