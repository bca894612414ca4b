/*
 * context_limits.h - what context.c calls to keep the node within the process's limits. `user` is the context.
 */
#ifndef CORACLE_NODE_CONTEXT_LIMITS_H
#define CORACLE_NODE_CONTEXT_LIMITS_H

#include "node/context_state.h"

/* A lower memory limit has no headroom for heap tuning. Prefaulting runs up to 32 MiB ahead of the heap. With huge
   pages, a single page fault takes 2 MiB. */
#define HEAP_TUNING_LIMIT_BYTES_MIN (512ull * 1024 * 1024)

enum error context_start_limits(void *user, char text[static ERROR_TEXT_BYTES]);
bool context_has_low_limit(const struct context *context);
void context_limit_handshakes(struct context *context, uint64_t limit_bytes);
struct memory_measurement context_measure_memory(void *user);
uint64_t context_allocated_bytes(void *user);
void context_release_memory(void *user);

#endif
