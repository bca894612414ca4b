/*
 * sort.h - two sorts: the C library's, for layers that use nothing else of that library, and one in steps, for long
 * arrays.
 *
 * If the result must be the same everywhere, the order must not make any two elements equal.
 */
#ifndef CORACLE_BASE_SORT_H
#define CORACLE_BASE_SORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Returns a number below 0 if `a` comes first. `a` and `b` are elements of the array. */
typedef int (*sort_compare)(const void *a, const void *b, const void *user);

/* Sorts an array of `count` pointers. O(n log n). */
void sort_pointers(const void **array, size_t count, sort_compare compare, const void *user);
/* Sorts in ascending order. O(n log n). */
void sort_numbers(int64_t *array, size_t count);

/*
 * Sorts an array of `count` pointers in steps, so that other work can go on in between. The caller sets the first five
 * members and zeroes the others. `scratch` has room for `count` pointers. Steps exchange the two arrays; after the last
 * step, `array` is the sorted one.
 */
struct sort_steps {
    const void **array, **scratch;
    size_t count;
    sort_compare compare;
    const void *user;
    size_t run_size;    /* length of the runs that are sorted already; 0 before the first step */
    size_t at;          /* pointers that were merged into runs of twice run_size */
    size_t left, right; /* pointers taken from each of the two runs that are being merged */
};
/* A step ends after this number of comparisons, or earlier if they did WORK_STEP_MAX of work (base/work.h). A single
   comparison may exceed that. */
#define SORT_STEP_COMPARES 16384u
/* Returns true when the array is sorted. */
bool sort_step(struct sort_steps *steps);

#endif
