/*
 * work.h - counts the work that is done for clients, so that no client delays the others for long.
 *
 * The parts that must behave the same in every simulation can't measure time. So the code that may do much for one
 * request counts its work: looks at keys and records, and bytes that are compared, copied or read. One unit is about a
 * nanosecond. Work that takes about as long for every request is counted once for each request (WORK_REQUEST).
 *
 * Code that must end soon calls work_done() when it begins, and ends when the counter has grown enough. server/scheduler.h
 * divides a turn of the loop that way.
 *
 * Each thread has its own counter, and only the growth of the counter means anything. The count isn't part of the
 * replicated state. The count may decide how far a slice of work gets, but never the final result, nor the effect of a
 * log entry.
 */
#ifndef CORACLE_BASE_WORK_H
#define CORACLE_BASE_WORK_H

#include <stddef.h>
#include <stdint.h>

/* A look at a key or record that isn't in the processor's cache. */
#define WORK_KEY_VISIT 32u
/* A comparison while sorting. Sorted items are soon in the cache, since they are looked at again and again. */
#define WORK_COMPARE 8u
/* A request and its answer, for all kinds of requests. */
#define WORK_REQUEST 2000u
#define WORK_BYTES_PER_UNIT 8u
/* For each byte of text that is read or written, or that is split into many small parts. */
#define WORK_JSON_BYTE 4u
#define WORK_PROTOBUF_BYTE 4u
/* What nghttp2 takes for any frame, and for a byte of a header block that is made to be slow. */
#define WORK_HTTP2_FRAME 100u
#define WORK_HPACK_BYTE 16u
/* For each frame and each open stream. nghttp2 finds streams by a fixed hash, so a client can choose ids that collide.
   That takes several times as long as this, but other clients are charged too. */
#define WORK_HTTP2_STREAM 4u
/* What jansson takes to build a tree and to free it. */
#define WORK_JSON_PARSE_BYTE 25u
#define WORK_JSON_PARSE_VALUE 400u

/* The work that may be done at once before other work has a turn: about a tenth of a turn. */
#define WORK_STEP_MAX 1000000u

extern _Thread_local uint64_t work_counter __attribute__((tls_model("initial-exec"))); /* one load, without a call */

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

/* For bytes that are compared or copied. */
static inline void work_add_bytes(uint64_t bytes)
{
    work_counter += bytes / WORK_BYTES_PER_UNIT;
}

#endif
