/*
 * limits_internal.h - the readers of /proc and of cgroups that limits.c shares with usage.c and heap.c.
 */
#ifndef CORACLE_OS_LIMITS_INTERNAL_H
#define CORACLE_OS_LIMITS_INTERNAL_H

#include "base/types.h"

#define MEMBERSHIP "/proc/self/cgroup"
#define CGROUPS "/sys/fs/cgroup"

/* Reads the first line of the file that begins with `label` into `line`. Returns false if there is none. */
bool limits_read_line(const char *directory, const char *name, const char *label, char *line, size_t capacity);
/* Returns the number after `label` in a file with lines such as "MemTotal:  4028 kB", in bytes, or `otherwise`. */
uint64_t limits_read_labeled_bytes(const char *directory, const char *name, const char *label, uint64_t otherwise);
uint64_t limits_remaining_of(uint64_t limit, uint64_t used);

#endif
