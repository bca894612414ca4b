/*
 * poison.h - tells AddressSanitizer which parts of a block aren't in use. In other builds, it compiles to nothing.
 *
 * The sanitizer only knows the bounds of malloc's blocks. So code that divides a block, or keeps spare capacity in it,
 * poisons what it hasn't handed out. A poisoned block may be freed or reallocated. Never poison the stack.
 */
#ifndef CORACLE_BASE_POISON_H
#define CORACLE_BASE_POISON_H

#ifdef CORACLE_ASAN
#include <sanitizer/asan_interface.h>
#define POISON_IS_ON 1
#define POISON(memory, size_bytes) __asan_poison_memory_region(memory, size_bytes)
#define UNPOISON(memory, size_bytes) __asan_unpoison_memory_region(memory, size_bytes)
#else
#define POISON_IS_ON 0
#define POISON(memory, size_bytes) ((void)0)
#define UNPOISON(memory, size_bytes) ((void)0)
#endif

/* An allocator leaves this much poisoned memory after each object, so that an overrun doesn't land in the next one. */
#define POISON_GAP_BYTES (POISON_IS_ON ? 16u : 0u)

#endif
