/*
 * sort.h - wrappers of qsort for the deterministic modules, and an incremental sort for long arrays.
 *
 * qsort isn't stable. For a deterministic result, no two elements may compare equal.
 */
#ifndef CORACLE_BASE_SORT_H
#define CORACLE_BASE_SORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Compares two of the array's pointers. Returns a negative number if `a` sorts before `b`. */
typedef int (*sort_compare)(const void *a, const void *b, const void *user);

/* Sorts an array of `count` pointers. O(n log n). */
void sort_pointers(const void **array, size_t count, sort_compare compare, const void *user);
/* Sorts in ascending order. O(n log n). */
void sort_numbers(int64_t *array, size_t count);

/*
 * The state of an incremental sort of `count` pointers, which lets other work run between steps. The caller sets the
 * first five fields and zeroes the rest. `scratch` must hold `count` pointers. Steps swap the two arrays; after the
 * last step, `array` points to the sorted one.
 */
struct sort_steps {
    const void **array, **scratch;
    size_t count;
    sort_compare compare;
    const void *user;
    size_t run_size;    /* length of the sorted runs; 0 before the first step */
    size_t at;          /* number of pointers merged in the current pass */
    size_t left, right; /* pointers consumed from each of the two runs being merged */
};
/* A step stops after this many comparisons, or earlier once it has done WORK_STEP_MAX of work (base/work.h). A single
   comparison may exceed that limit. */
#define SORT_STEP_COMPARES 16384u
/* Runs one step. Returns true when the array is sorted. */
bool sort_step(struct sort_steps *steps);

#endif
